#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests an archive of tools/portable in a root with glibc 2.28, a shell and the basic utilities, but with none of Tercet's dependencies.

    TERCET_BUILD=DIR tests/portable/test-archive.py ARCHIVE

The servers run on the host, from the build in DIR. It needs root and micromamba. `tools/test-release portable` runs it.
"""
import os
import re
import subprocess
import sys
import tempfile

sys.path.append(os.path.dirname(os.path.abspath(__file__)) + '/../integration')
from cluster import Cluster, Mount, Writer, isolate_mounts, make_tree, program, read, same_tree, sh, write  # noqa: E402
from keys import add  # noqa: E402

# These programs find their own libraries in /opt/base, where the dynamic linker does not look for others.
BASE = ['bash', 'coreutils', 'diffutils', 'gawk', 'grep', 'sed', 'util-linux', 'sysroot_linux-64=2.28']
LAYOUT = '''
mkdir -p dev proc tmp run/mount etc/logrotate.d etc/tercet usr/sbin usr/local var/log mnt
chmod 1777 tmp
cp -a opt/base/x86_64-conda-linux-gnu/sysroot/lib64 lib64
ln -s ../opt/base/bin usr/bin; ln -s usr/bin bin; ln -s usr/sbin sbin; ln -s ../proc/self/mounts etc/mtab
printf 'root:x:0:0::/:/bin/bash\\nanna:x:1000:1000::/:/bin/bash\\n' >etc/passwd
echo '127.0.0.1 localhost' >etc/hosts
mount --bind . .; cd "$PWD"; mount -t proc proc proc; mount --rbind /dev dev
'''
LIST = 'ls -AR /usr/local /usr/sbin /etc/logrotate.d | grep -v ^/'


def conda(path, *packages):
    subprocess.run(['micromamba', 'create', '-q', '-y', '-p', path, '--override-channels', '-c', 'conda-forge', *packages], check=True)


class Root:
    def __init__(self, path, archive):
        self.path = path
        conda(path + '/opt/base', *BASE)
        sh('set -e' + LAYOUT, cwd=path)
        os.mkdir(path + '/a download')
        subprocess.run(['tar', '-xf', archive, '-C', path + '/a download', '--strip-components=1'], check=True)

    def sh(self, command, status=0):
        r = subprocess.run(['chroot', self.path, '/bin/env', '-i', 'PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin',
                            'bash', '-eo', 'pipefail', '-c', command], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                           stderr=subprocess.STDOUT, text=True, timeout=300)
        assert r.returncode == status, (command, r.returncode, r.stdout)
        return r.stdout

    def refuses(self, command, reason, status=1):
        before = self.sh(LIST)
        assert reason in (output := self.sh(command, status)), output
        assert self.sh(LIST) == before


def licenses(root, archive):
    top = root.path + '/a download'
    rows = re.findall(r'(?m)^\| (\S+) \| \d\S* \| (\S+) \| (.*) \|$', read(top + '/README.md'))
    sources = re.search(r'`(\S+-library-sources.tar.gz)`', read(top + '/README.md'))[1]
    published = subprocess.check_output(['tar', '-tf', os.path.join(os.path.dirname(archive), sources)], text=True)
    assert {'fuse3', 'openssl', 'zeromq3'} <= {row[0] for row in rows}, rows
    for name, license, form in rows:
        assert os.listdir('%s/share/doc/tercet-client/licenses/%s' % (top, name))
        assert 'GPL' not in license or os.path.exists(top + '/lib/tercet/' + form), name
        assert not re.search('GPL|MPL', license) or re.search(r'/%s_.*\.orig\.tar' % name, published), name


def install(root):
    assert 'version 2.28' in root.sh('/lib64/libc.so.6')
    root.refuses("chroot --userspec=anna:1000 / '/a download/install'", 'only root')
    root.refuses("'/a download/install' --prefix=here", 'absolute path', 2)
    for foreign, reason in ('/sbin/mount.tercet', 'another installation'), ('/usr/local/bin/tercet', 'not part of a portable client'):
        root.sh('mkdir -p /usr/local/bin; echo other >' + foreign)
        root.refuses("'/a download/install'", reason)
        root.sh('rm ' + foreign)
    root.refuses("'/a download/install' --prefix=/usr/", 'package manager', 2)
    root.sh('mkdir -p /data/{bin,lib} /opt/linked; ln -s /data/bin /opt/linked; echo other >/data/bin/tercet')
    root.refuses("'/a download/install' --prefix=/opt/linked", 'links to another tree')
    root.sh("rm /opt/linked/bin; ln -s /data/lib /opt/linked; '/a download/install' --prefix=/opt/linked; /data/lib/tercet/uninstall")
    assert sh('find data opt/linked -type f', cwd=root.path) == 'data/bin/tercet\n'
    root.sh('mkdir /small; mount -t tmpfs -o size=1M tmpfs /small')
    root.refuses("'/a download/install' --prefix=/small", 'No space left')
    assert not sh('find small -type f', cwd=root.path)
    root.sh("'/a download/install' --prefix='/opt/the client'; /sbin/mount.tercet --help; '/opt/the client/lib/tercet/uninstall'")
    root.sh("umask 077; '/a download/install'; chroot --userspec=anna:1000 / tercet --version")


def use(root, c):
    servers = ','.join(re.findall(r'\[meta\.\d\]\nendpoint=tcp://(.*)', read(c.conf))).replace('127.0.0.1', 'localhost')
    sh('cp -p %s %s/etc/tercet/key' % (add(c, 'portable')[0], root.path))
    inside, outside = root.path + '/mnt/tercet', c.mount().path
    root.sh('tercet mount %s /mnt/tercet; tercet status; umount /mnt/tercet; mount -a; mountpoint /mnt/tercet' % servers.split(',')[0])
    make_tree(outside + '/tree', 100)
    root.sh('cp -a /mnt/tercet/tree /mnt/tercet/copy; tercet snapshot create /mnt/tercet/copy one; rm /mnt/tercet/tree/sparse')
    root.sh('tercet trash restore /mnt/tercet/tree/sparse; diff -r --no-dereference /mnt/tercet/{tree,copy/.snapshots/one}')
    same_tree(outside + '/tree', outside + '/copy')
    root.sh('mkdir -m 777 /mnt/tercet/all; chroot --userspec=anna:1000 / bash -ec "echo hello >/mnt/tercet/all/anna"')
    assert os.stat(outside + '/all/anna').st_uid == 1000
    root.sh('echo a long password | tercet gateway user anna --users=/tmp/users; grep -F \'$y$\' /tmp/users')
    for command in ('init /tmp/disk', 'join m1', 'leave', 'set-address', 'node fast 1 none', 'rebuild m1 /tmp/disk', 'recover',
                    'meta load /tmp/dump', 'meta recover --id=1'):
        root.refuses('tercet ' + command, 'run this command on a server')

    writer = Writer(inside + '/all', 0.05)
    writer.start()
    for name in c.leader(), 'storage-1':
        c.daemons[name].kill()
    writer.goes_on()
    assert '--upgrade' in root.sh("'/a download/install'")
    programs = 'for p in /proc/[0-9]*; do [ "$p/root" -ef / ] && readlink $p/exe || :; done'
    assert '/tercet-fuse\n' not in root.sh(programs)
    root.sh('tercet mount --upgrade /mnt/tercet')
    assert root.sh(programs).count('/tercet-fuse\n') == 1  # The supervisor keeps its deleted file.
    writer.goes_on()
    writer.end()

    root.refuses('/usr/local/lib/tercet/uninstall', 'unmount these')
    root.sh("umount /mnt/tercet; '/a download/sbin/tercet-fuse' --background %s:/all /mnt/tercet" % servers)
    assert root.sh("cat /mnt/tercet/anna; '/a download/bin/tercet' umount /mnt/tercet >/dev/null") == 'hello\n'


def uninstall(root):
    write(root.path + '/usr/local/bin/other', 'kept')
    root.sh('/usr/local/lib/tercet/uninstall; test -s /etc/tercet/key')
    assert sh('find usr/local usr/sbin etc/logrotate.d ! -type d', cwd=root.path).split() == ['usr/local/bin/other']


def emulated(archive, work):
    """The arm64 programs run under qemu-user, with nothing but their own glibc 2.28."""
    conda(work + '/base', 'sysroot_linux-aarch64=2.28')
    subprocess.run(['tar', '-xf', archive, '-C', work, '--strip-components=1'], check=True)
    sysroot = work + '/base/aarch64-conda-linux-gnu/sysroot'
    qemu = ['qemu-aarch64-static', '-cpu', 'neoverse-n1', '-L', sysroot, '-E', 'LD_LIBRARY_PATH=%s/lib64' % sysroot]
    with Cluster() as c:
        c.start()
        native, mount = c.mount(), Mount(c, c.dir + '/arm64')
        at = mount.args.index(program('tercet-fuse'))
        mount.args[at:at + 1] = [*qemu, work + '/sbin/tercet-fuse']
        c.mounts.append(mount)
        mount.mount()
        make_tree(mount.path + '/arm64', 30)
        make_tree(native.path + '/amd64', 30)
        subprocess.run([*qemu, work + '/bin/tercet', 'snapshot', 'create', mount.path + '/amd64', 'one'], check=True)
        same_tree(native.path + '/arm64', mount.path + '/amd64/.snapshots/one')


def main(archive):
    isolate_mounts()
    if archive.endswith('-arm64.tar.gz'):
        with tempfile.TemporaryDirectory(prefix='tercet-portable-') as work:
            return emulated(archive, work)
    path = tempfile.mkdtemp(prefix='tercet-portable-')
    os.chmod(path, 0o755)
    try:
        root = Root(path, archive)
        licenses(root, archive)
        install(root)
        with Cluster() as c:
            c.start()
            try:
                use(root, c)
            finally:
                subprocess.run(['umount', '-ifl', path + '/mnt/tercet'], stderr=subprocess.DEVNULL)
        uninstall(root)
    finally:
        subprocess.run(['umount', '-l', path])
        subprocess.run(['rm', '-r', '--one-file-system', path])


if __name__ == '__main__':
    main(sys.argv[1])
