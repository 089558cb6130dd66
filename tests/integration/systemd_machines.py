# SPDX-License-Identifier: Apache-2.0
"""Test machines that run systemd, and that a test can boot, reboot and power off.

Each is a container on an in-memory overlay of this system, with the units and programs of the build. machines.py provides the network
between them.
"""
import contextlib
import glob
import os
import re
import shutil
import subprocess
import time
from cluster import BUILD, program, read, skip, wait_until, write
from machines import ENDS, Lan, Machine

UNITS = os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'packaging', 'systemd')

# This script holds what survives a reboot: the changes to the machine's system, and its data disk.
HOLD = '''set -e
mount --make-rprivate /
{let_go}mount -t tmpfs tmpfs {dir}/own
mkdir {dir}/own/upper {dir}/own/work {dir}/own/root {dir}/own/disk1
mount -t tmpfs -o size=256M tmpfs {dir}/own/disk1
mkdir -p {dir}/own/upper/etc {dir}/own/upper/root
: > {dir}/own/upper/etc/fstab
: > {dir}/own/upper/etc/machine-id
printf '127.0.0.1 localhost\\n127.0.1.1 m{number}\\n{hosts}' > {dir}/own/upper/etc/hosts
echo m{number} > {dir}/own/upper/etc/hostname
touch {dir}/ready
exec sleep infinity
'''
# This script boots a container on this host's files, as a container manager would (systemd.io/CONTAINER_INTERFACE).
BOOT = '''set -e
mount -t overlay -o lowerdir={system},upperdir={dir}/own/upper,workdir={dir}/own/work overlay {dir}/own/root
cd {dir}/own/root
for d in proc sys dev run tmp; do [ $d = run ] || mount -t tmpfs tmpfs $d; done
mount -t proc proc proc
mount -t sysfs sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
for d in null zero full random urandom tty fuse; do touch dev/$d; mount --bind /dev/$d dev/$d; done
mkdir dev/pts dev/shm
mount -t devpts -o newinstance,ptmxmode=0666 devpts dev/pts
ln -s pts/ptmx dev/ptmx; ln -s /proc/self/fd dev/fd
mount -t tmpfs tmpfs run
mkdir -p run/disk1 srv/disk1 old
mount --bind {dir}/own/disk1 run/disk1
[ "$1" = without ] || mount --bind run/disk1 srv/disk1
[ -e root/booted ] || {{
    rm -rf etc/systemd/system/* lib/systemd/system/multi-user.target.wants/* etc/tercet var/lib/tercet var/log/journal
    for u in udevd networkd resolved timesyncd; do ln -s /dev/null etc/systemd/system/systemd-$u.service; done
    mkdir etc/systemd/system/multi-user.target.wants
    ln -s /lib/systemd/system/remote-fs.target etc/systemd/system/multi-user.target.wants/
    cp {bin}/* usr/sbin/
    cp {units}/* lib/systemd/system/
    mv usr/sbin/tercet-generator lib/systemd/system-generators/
    touch root/booted
}}
hostname m{number}
pivot_root . old
umount -l /old
mount --make-rshared /
exec env -i container=tercet PATH=/usr/sbin:/usr/bin:/sbin:/bin /lib/systemd/systemd --system --unit=multi-user.target
'''


def cgroups():
    """Returns the mount point of the cgroup v2 hierarchy, or None."""
    with open('/proc/self/mounts', encoding='utf-8') as f:
        return next((line.split()[1] for line in f if line.split()[2] == 'cgroup2'), None)


class Booted(Machine):
    system = '/'

    def begin(self, values):
        for name, text in (('hold', HOLD), ('boot', BOOT)):
            with open('%s/%s' % (self.dir, name), 'w', encoding='utf-8') as f:
                f.write(text.format(units=self.lan.dir + '/units', system=self.system, **values))
        self.group = '%s/tercet-test-%d-%s' % (cgroups(), os.getpid(), os.path.basename(self.dir))
        os.mkdir(self.group)
        self.proc = None
        self.holder = subprocess.Popen(ENDS + ['unshare', '--mount', 'sh', self.dir + '/hold'])
        wait_until('a machine', lambda: os.path.exists(self.dir + '/ready') or self.holder.poll() is not None, 20)
        assert self.holder.poll() is None
        self.boot()

    def boot(self, disk=True):
        command = ('echo $$ > %s/cgroup.procs; exec nsenter -t %d -m unshare --net --mount --pid --uts --ipc --cgroup --fork --kill-child '
                   'sh %s/boot %s' % (self.group, self.holder.pid, self.dir, 'with' if disk else 'without'))
        with open(self.dir + '/console', 'ab') as log:
            self.proc = subprocess.Popen(ENDS + ['sh', '-c', command], stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        wait_until('a process', lambda: self.first() or self.proc.poll() is not None, 20)
        if self.proc.poll() is None:
            self.pid = self.first()
            self.lan.connect(self)
            wait_until('it has booted', self.is_up, 60)

    def first(self):
        """Returns the pid of the machine's init process, or 0 if there is none."""
        try:
            with open('/proc/%d/task/%d/children' % (self.proc.pid, self.proc.pid), encoding='ascii') as f:
                return int((f.read().split() or [0])[0])
        except FileNotFoundError:
            return 0

    def is_up(self):
        assert self.proc.poll() is None, open(self.dir + '/console', encoding='utf-8', errors='replace').read()[-3000:]
        return subprocess.run(self.args('systemctl is-active multi-user.target'), capture_output=True, check=False).returncode == 0

    def reboot(self):
        """Reboots with systemctl, and returns how many seconds the shutdown took."""
        began = time.monotonic()
        subprocess.run(self.args('systemctl reboot'), capture_output=True, check=False)   # it may be gone before it answers
        self.proc.wait(90)
        down = time.monotonic() - began
        self.boot()
        return down

    def cut(self):
        if self.proc and self.proc.poll() is None:
            self.proc.kill()
            self.proc.wait()

    def forget_groups(self):
        for at, _, _ in os.walk(self.group, topdown=False):
            with contextlib.suppress(OSError):   # until its last process has ended
                os.rmdir(at)
        return not os.path.exists(self.group)

    def end(self):
        self.cut()
        self.holder.kill()
        self.holder.wait()
        wait_until('its control groups are gone', self.forget_groups, 20)


class BootedLan(Lan):
    kind = Booted

    def __init__(self, n):
        if not cgroups():
            skip('systemd requires cgroup v2', machine=True)
        if self.kind.system and not os.path.exists('/lib/systemd/systemd'):
            skip('systemd is not installed')
        super().__init__(n)

    def fill(self):
        """Installs the systemd units, with the paths that the programs have on the machines."""
        shutil.copy(program('tercet-generator'), self.bin)
        shutil.copy(program('tercet-notify'), self.bin)
        os.mkdir(self.dir + '/units')
        for unit in glob.glob(UNITS + '/tercet-smart.*'):
            shutil.copy(unit, self.dir + '/units')
        for kind in ('meta', 'storage'):
            unit = 'tercet-%s@.service' % kind
            shutil.copy('%s/tools/%s' % (BUILD, unit), self.dir + '/units')
            with open(self.dir + '/units/' + unit, 'r+', encoding='utf-8') as f:
                text = re.sub('(?m)^ExecStart=.*/tercet-', 'ExecStart=/usr/sbin/tercet-', f.read())
                f.seek(0)
                f.write(text)
                f.truncate()
        for unit in glob.glob(BUILD + '/tools/tercet-mirror*.service') + glob.glob(UNITS + '/tercet-mirror*.timer'):
            text = re.sub(r'(?m)^ExecStart=\S*/tercet ', 'ExecStart=/usr/sbin/tercet ', read(unit))
            write(self.dir + '/units/' + os.path.basename(unit), text)
