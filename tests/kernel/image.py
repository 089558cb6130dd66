# SPDX-License-Identifier: Apache-2.0
"""Makes a guest's root filesystem from the files of Debian packages that are installed on this host.

This needs no download, and the guest gets the same libraries that the build was linked against.
"""
import glob, os, re, shutil, stat

from cluster import BUILD, read, write_tree
from packages import SOURCE, make_packages, run

HERE = os.path.dirname(os.path.abspath(__file__))
OMITTED = re.compile(r'/usr/share/(doc|info|locale|man)/|/(dev|proc|sys|run|tmp)/|.*(?<!libc_nonshared)(?<!libgcc)\.a$')
# Maintainer scripts or the administrator create these files, so no package lists them.
GENERATED = ['/etc/pam.d/common-*', '/usr/lib/ssl/*.cnf', '/usr/lib/python3*/**/*.pyc']
SETTINGS = {
    'etc/fstab': '',
    'etc/hostname': 'guest\n',
    'etc/hosts': '127.0.0.1 localhost\n::1 localhost\n127.0.1.1 guest\n',
    'etc/machine-id': '1' * 32 + '\n',
    'etc/nsswitch.conf': 'passwd: files\ngroup: files\nhosts: files\n',
    'etc/sysctl.d/debian.conf': 'fs.protected_symlinks = 1\nfs.protected_hardlinks = 1\n',
    'etc/tmpfiles.d/fuse.conf': 'z /dev/fuse 0666\n',  # there is no udev
    'var/lib/dpkg/info/format': '1\n',
}
# These units only cost time here.
MASKED = ['getty.target', 'systemd-logind.service', 'ldconfig.service', 'systemd-journal-catalog-update.service',
          'systemd-tmpfiles-clean.timer', 'modprobe@.service', 'tmp.mount', 'dev-hugepages.mount', 'dev-mqueue.mount',
          'sys-kernel-debug.mount', 'sys-kernel-tracing.mount', 'systemd-binfmt.service', 'systemd-random-seed.service',
          'systemd-sysusers.service', 'systemd-update-utmp.service', 'systemd-update-utmp-runlevel.service', 'systemd-update-done.service']


def names_in(relation):
    """The package names in a field such as Depends, without versions and architectures."""
    return re.findall(r'(?:^|[,|])\s*([\w.+-]+)', relation)


def with_dependencies(wanted):
    """The essential packages, those of @wanted that are installed, and all that they depend on."""
    fields = ('${db:Status-Status}', '${Architecture}', '${Package}', '${binary:Package}', '${Essential}', '${Provides}',
              '${Pre-Depends},${Depends}')
    providers, depends, pending, found = {}, {}, list(wanted), set()
    for line in run('dpkg-query', '-W', '-f', '\t'.join(fields) + '\n').splitlines():
        status, architecture, name, package, essential, provides, relation = line.split('\t')
        if status in ('not-installed', 'config-files') or architecture not in ('all', 'amd64'):
            continue
        providers[name], depends[package] = package, relation.split(',')
        for virtual in names_in(provides):
            providers.setdefault(virtual, package)
        if essential == 'yes':
            pending.append(name)
    while pending:
        package = next((providers[name] for name in names_in(pending.pop()) if name in providers), None)
        if package and package not in found:
            found.add(package)
            pending += depends[package]
    return sorted(found)


def copy(top, paths, destination):
    """Copies exactly @paths, which are relative to @top, with their owners and modes."""
    os.makedirs(destination, exist_ok=True)
    run('bash', '-o', 'pipefail', '-c', 'tar -C "$0" -b 512 -c --no-recursion --null -T - | tar -C "$1" -b 512 -x', top, destination,
        input='\0'.join(sorted(path for path in paths if os.path.lexists(os.path.join(top, path)))))


def copy_packages(packages, root):
    paths = [path for path in run('dpkg-query', '-L', *packages).splitlines() if path.startswith('/') and not OMITTED.match(path)]
    paths += [path for pattern in GENERATED for path in glob.glob(pattern, recursive=True) if '-packages/' not in path]
    paths += [path for package in packages for path in glob.glob('/var/lib/dpkg/info/%s.list' % package)]
    real = {directory: os.path.realpath(directory) for directory in set(map(os.path.dirname, paths))}  # /bin is /usr/bin
    copy('/', {'.' + os.path.join(real[directory], name) for directory, name in map(os.path.split, paths)}, root)
    for link in filter(os.path.islink, glob.glob('/usr/bin/*')):
        if os.readlink(link).startswith('/etc/alternatives/') and os.path.exists(root + os.path.realpath(link)):
            os.symlink(os.path.realpath(link), root + link)
    write_tree(root, {'var/lib/dpkg/status': run('dpkg-query', '-s', *packages)})


def configure(root):
    write_tree(root, {**SETTINGS, **{'etc/' + name: read('/usr/share/base-passwd/%s.master' % name) for name in ('passwd', 'group')}})
    for directory in 'mnt', 'srv', 'var/lib/dpkg/updates':
        os.makedirs(os.path.join(root, directory), exist_ok=True)
    os.mknod(root + '/dev/null', stat.S_IFCHR | 0o666, os.makedev(1, 3))
    shutil.copy(HERE + '/test-agent', root + '/usr/sbin')
    shutil.copy(HERE + '/test-agent.service', root + '/etc/systemd/system')
    run('systemctl', '--root', root, 'enable', 'test-agent.service', 'remote-fs.target')
    run('systemctl', '--root', root, 'mask', *MASKED)


def make_root(work, kernel, packages=()):
    """Returns a directory with systemd, the modules of @kernel, the host's @packages and Tercet's packages."""
    root = work + '/root'
    ours = make_packages(work)
    needed = [relation for deb in ours for relation in run('dpkg-deb', '-f', deb, 'Depends').split(',') if 'tercet' not in relation]
    copy_packages(with_dependencies(['systemd', 'kmod', 'mawk', *needed, *packages]), root)
    run('cp', '-a', kernel + '/lib/modules', root + '/usr/lib')
    configure(root)
    for deb in ours:
        shutil.move(deb, root + '/root')
    run('chroot', root, 'sh', '-ec', 'ldconfig; systemd-sysusers; dpkg --force-unsafe-io -i /root/*.deb; ldconfig',
        env={'PATH': '/usr/sbin:/usr/bin'})
    return root


def add_tests(root, source, build, releases):
    """Copies the source tree to the guest's directory @source, and the programs of the build and the cached @releases to @build."""
    copy(SOURCE, run('git', '-c', 'safe.directory=*', 'ls-files', '-co', '--exclude-standard', cwd=SOURCE).splitlines(), root + source)
    patterns = ('tools/*', 'src/lib/*.so*', 'tests/integration/*', 'tests/together/*', 'tests/tools/*', 'tests/powerfs/*',
                'tests/differential/*', 'src/csi/*.descriptors')
    copy(BUILD, [path for pattern in patterns for path in glob.glob(pattern, root_dir=BUILD)], root + build)
    for entry in releases:
        shutil.copytree(entry, '%s%s/releases/%s' % (root, build, os.path.basename(entry)), symlinks=True)
    run('chroot', root, '/usr/bin/python3', '-m', 'compileall', '-q', '-x', '/test-', source + '/tests')


def pack(root):
    """Replaces the directory with a sparse disk image, and returns its path."""
    run('/sbin/mke2fs', '-q', '-t', 'ext4', '-O', '^metadata_csum', '-E', 'lazy_journal_init', '-d', root, root + '.img', '16G')
    shutil.rmtree(root)
    return root + '.img'
