# SPDX-License-Identifier: Apache-2.0
"""A QEMU guest without a network device. Its changes to the disk survive a reboot, but never reach the image."""
import base64, functools, os, select, shutil, subprocess

from cluster import need_root, read, skip, write
from machines import ENDS

QEMU = ['qemu-system-x86_64', '-nodefaults', '-nic', 'none', '-display', 'none']
KVM = ['-accel', 'kvm', '-cpu', 'host', '-smp', '2']
# With -icount, the guest's clock advances by 4 ns per instruction, so leases do not expire because emulation is slow.
# Westmere has AES instructions, but neither AVX nor fast string operations, which are expensive to emulate.
EMULATION = ['-accel', 'tcg', '-cpu', 'Westmere', '-icount', 'shift=2,sleep=on']
BOOT = 'root=/dev/nvme0n1 rootwait rw rootflags=noinit_itable init=/lib/systemd/systemd console=ttyS0 loglevel=5 panic=-1'
# Hardening, accounting, tracing, self-tests and clearing huge pages are expensive to emulate.
FASTER = ('mitigations=off nokaslr norandmaps init_on_alloc=0 hardened_usercopy=off randomize_kstack_offset=off audit=0 '
          'cryptomgr.notests transparent_hugepage=never nowatchdog cgroup_disable=memory,cpu,io psi=0 lsm=capability '
          'initcall_blacklist=ftrace_check_for_weak_functions,tracer_init_tracefs,trace_eval_init,slab_sysfs_init')
SLOWDOWN_MAX = 30  # seconds on a busy host for each second in the guest


class GuestError(Exception):
    """The guest has crashed or does not respond."""


def need_qemu():
    need_root('making a root filesystem')
    if os.uname().machine != 'x86_64':
        skip('the guests require an x86-64 host', machine=True)
    for program in QEMU[0], '/sbin/depmod', '/sbin/mke2fs', 'systemctl', 'dh':
        if not shutil.which(program):
            skip('%s is not installed: run tools/install-deps --kernel' % program)


@functools.cache
def kvm_works(kernel):
    """Some virtual machines have a /dev/kvm that cannot run a kernel, so this tries one. Without a disk, it exits at once."""
    try:
        probe = subprocess.run([*QEMU, *KVM, '-m', '512', '-no-reboot', '-serial', 'stdio', '-kernel', kernel + '/vmlinuz',
                                '-append', 'earlyprintk=ttyS0 panic=-1'], stdin=subprocess.DEVNULL, capture_output=True, timeout=3)
    except subprocess.TimeoutExpired as timeout:
        probe = timeout
    return b'Linux version' in (probe.stdout or b'')


class Guest:
    def __init__(self, kernel, image, console, memory='4G'):
        self.emulated = not kvm_works(kernel)
        self.start(console, [*QEMU, *(EMULATION if self.emulated else KVM), '-m', memory, '-kernel', kernel + '/vmlinuz',
                             '-append', BOOT + ' ' + FASTER, '-drive', 'file=%s,format=raw,if=none,id=root,snapshot=on' % image,
                             '-device', 'nvme,drive=root,serial=root', '-serial', 'file:' + console, '-serial', 'stdio'])

    def start(self, console, command):
        """@command runs QEMU with the guest's console in the file @console, and with test-agent on its standard input and output."""
        self.console = console
        write(console, '')  # QEMU may exit before it creates the file
        self.qemu = subprocess.Popen([*ENDS, *command], stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0, start_new_session=True)

    def __enter__(self):
        try:
            self.wait_for_boot()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *exception):
        with self.qemu:
            self.qemu.kill()

    def cpu_seconds(self):
        return sum(map(int, read('/proc/%d/stat' % self.qemu.pid).split()[13:15])) / os.sysconf('SC_CLK_TCK')

    def fail(self, what):
        with open(self.console, errors='replace') as console:
            raise GuestError('%s; its console ends with:\n%s' % (what, console.read()[-20000:]))

    def send(self, command, timeout):
        self.qemu.stdin.write(b'%d %s\n' % (timeout, base64.b64encode(command.encode())))

    def receive(self, timeout):
        line = bytearray()
        while not line.endswith(b'\n'):
            if not select.select([self.qemu.stdout], [], [], timeout * SLOWDOWN_MAX)[0]:
                self.fail('the guest does not respond')
            line += self.qemu.stdout.read(1) or self.fail('QEMU has exited')
        return line

    def wait_for_boot(self):
        while not self.receive(20).endswith(b'ready\n'):
            pass

    def run(self, command, timeout=120):
        """Returns the exit status and the output of a shell command. The timeout is in the guest's time."""
        self.send(command, timeout)
        status, _, output = self.receive(timeout).partition(b' ')
        if not status.isdigit():
            self.fail('the guest has restarted')
        return int(status), base64.b64decode(output).decode(errors='replace')

    def sh(self, command):
        status, output = self.run(command)
        assert status == 0, 'command failed with %d: %s\n%s' % (status, command, output)
        return output

    def reboot(self):
        self.send('systemctl start --no-block --job-mode=replace-irreversibly reboot.target', 60)
        self.wait_for_boot()
