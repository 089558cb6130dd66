# SPDX-License-Identifier: Apache-2.0
"""An emulated arm64 machine with Debian 13's kernel and libraries, and with test-agent as its only service."""
import glob, lzma, os, shutil

import image, kernels
from builds import TREE, UNIT, SetupError, contained
from cluster import BUILD, read, write, write_tree
from guest import FASTER, Guest
from packages import SOURCE, run

VERSION = '6.12'
FLAVORS = {'16k': 'arm64-16k', '4k': 'arm64'}
# The unit tests need libsubunit, because check does.
BASE = ['base-files', 'base-passwd', 'bash', 'dash', 'coreutils', 'diffutils', 'findutils', 'grep', 'sed', 'util-linux', 'mount', 'fuse3',
        'attr', 'busybox-static', 'libc-bin', 'libsubunit0']
MODULES = ['virtio_pci', 'virtio_blk', 'virtio_net', 'virtio_console', 'crc32c_generic', 'ext4', 'fuse']
# It has AES instructions and 16 KiB pages, but neither pointer authentication nor SVE, which are expensive to emulate.
CPU = 'neoverse-n1'


def base_system(debs, work):
    """Returns a directory with the libraries that @debs depend on. It is kept until their dependencies change."""
    depends = sorted({relation.strip() for deb in debs for relation in run('dpkg-deb', '-f', deb, 'Depends').split(',')
                      if 'lib' in relation and 'tercet' not in relation})
    base, recipe = BUILD + '/debian', '\n'.join(BASE + depends)
    if not os.path.exists(base + '.recipe') or read(base + '.recipe') != recipe:
        write(base + '.recipe', '')
        shutil.rmtree(base, ignore_errors=True)
        include = BASE + [image.names_in(relation)[0] for relation in depends]
        if not contained(work, 'mmdebstrap', '--quiet', '--variant=extract', '--skip=check/qemu', '--architectures=arm64',
                         '--aptopt=Acquire::Retries "3"', '--include=' + ','.join(include), kernels.RELEASES[VERSION], base):
            raise SetupError("cannot download the guest's Debian packages")
        write(base + '.recipe', recipe)
    return base


def make_initramfs(kernel, base, work):
    top = work + '/initramfs'
    for directory in 'bin', 'dev', 'modules', 'root':
        os.makedirs('%s/%s' % (top, directory))
    shutil.copy(base + '/usr/bin/busybox', top + '/bin')
    shutil.copy(SOURCE + '/tests/arm64/init', top)
    release, = os.listdir(kernel + '/lib/modules')
    plan = run('/sbin/modprobe', '-C', '/dev/null', '-d', kernel, '-S', release, '--show-depends', '-a', *MODULES).splitlines()
    for i, path in enumerate(dict.fromkeys(line.removeprefix('insmod ').strip() for line in plan if line.startswith('insmod '))):
        with lzma.open(path) as module:
            write('%s/modules/%02d-%s' % (top, i, os.path.basename(path).removesuffix('.xz')), module.read())
    run('cpio', '-o', '-H', 'newc', '-O', top + '.cpio', input='\n'.join(glob.glob('**', root_dir=top, recursive=True)), cwd=top)
    return top + '.cpio'


def make_disk(base, debs, with_unit_tests, work):
    root = work + '/root'
    run('cp', '-a', base, root)
    for deb in debs:
        run('bash', '-o', 'pipefail', '-c', 'dpkg-deb --fsys-tarfile "$0" | tar -C "$1" -x --keep-directory-symlink', deb, root)
    if with_unit_tests:
        shutil.copytree(UNIT, root + TREE)
    accounts = {'etc/' + name: read('%s/usr/share/base-passwd/%s.master' % (root, name)) for name in ('passwd', 'group')}
    write_tree(root, {**accounts, **{name: text for name, text in image.SETTINGS.items() if name.count('/') == 1}})
    shutil.copy(SOURCE + '/tests/kernel/test-agent', root + '/usr/sbin')
    return image.pack(root)


class System:
    """The files from which any number of guests can boot."""

    def __init__(self, pages, debs, with_unit_tests, work):
        self.pages, self.work = pages, work
        self.kernel = kernels.fetch(VERSION, FLAVORS[pages])
        self.base = base_system(debs, work)
        self.initramfs = make_initramfs(self.kernel, self.base, work)
        self.disk = make_disk(self.base, debs, with_unit_tests, work)


class ArmGuest(Guest):
    """It has one CPU, because emulated CPUs wait for each other on a busy host. @tap is the host's interface that eth0 is connected to.

    Without one, its clock counts instructions, so that the deadlines in tests do not expire because emulation is slow.
    """

    def __init__(self, system, name, tap=None, cpu=CPU):
        self.system = system
        if tap:
            machine = ['-netdev', 'tap,id=lan,ifname=%s,script=no,downscript=no' % tap, '-device', 'virtio-net-pci,netdev=lan,romfile=']
        else:
            machine = ['-icount', 'shift=1,sleep=on', '-nic', 'none']
        console = '%s/console-%s' % (system.work, name)
        self.start(console, [
            'qemu-system-aarch64', '-nodefaults', '-display', 'none', '-no-reboot', '-M', 'virt', '-accel', 'tcg', '-cpu', cpu,
            *machine, '-m', '3G', '-kernel', system.kernel + '/vmlinuz', '-initrd', system.initramfs,
            '-append', 'console=ttyAMA0 loglevel=5 panic=-1 oops=panic ' + FASTER, '-serial', 'file:' + console,
            '-drive', 'file=%s,format=raw,if=virtio,snapshot=on' % system.disk,
            # Unlike a virtual console, this port does not drop output that the host is slow to read.
            '-chardev', 'stdio,id=agent,signal=off', '-device', 'virtio-serial-pci', '-device', 'virtserialport,chardev=agent'])

    def wait_for_boot(self):
        super().wait_for_boot()
        found = self.sh('uname -m; getconf PAGESIZE').split()
        assert found == ['aarch64', str(int(self.system.pages[:-1]) << 10)], found
