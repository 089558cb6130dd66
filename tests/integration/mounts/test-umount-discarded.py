#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests `tercet umount` after write-back has discarded the data of a closed file, because the storage nodes' disks were full.

Each mount loses one file. Unless an application has been told, the command must fail, whatever has happened since.
"""
import errno, fcntl, os, signal, subprocess, sys
import suite
import small_disks
from cluster import Cluster, isolate_mounts, may_fail_with, need_fuse, need_root, program, sh, wait_until, write

suite.declare()

TERCET_IOC_SYNC = ord('t') << 8 | 0xc0


class OwnDisks(Cluster):
    def prepare(self):
        self.disks = [self.data('storage-%d' % i) for i in (1, 2, 3)]
        for disk in self.disks:
            os.makedirs(disk)
            small_disks.mount(disk, 200)

    def __exit__(self, *exception):
        for disk in self.disks:
            subprocess.run(['umount', '-l', disk], check=False)
        return super().__exit__(*exception)


def tercet(*args):
    r = subprocess.run([program('tercet'), *args], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=90, check=False)
    return r.returncode, r.stdout


def reports_full(path, call):
    fd = os.open(path, os.O_RDONLY)
    try:
        return may_fail_with(errno.ENOSPC, lambda: call(fd))
    finally:
        os.close(fd)


def sync_fails(m):
    return reports_full(m.path, lambda fd: fcntl.ioctl(fd, TERCET_IOC_SYNC))


def umount_fails(m, *options):
    status, said = tercet('umount', *options, m.path)
    assert status == 1 and 'could not be saved' in said and not m.is_mounted(), (m.path, status, said)
    assert m.proc.wait(60) == 1 and not m.said('all written data is durable'), m.path


def lose_files(c, mounts, reader):
    """Afterwards, the mounts no longer have the write leases."""
    stores = [d for name, d in c.daemons.items() if name.startswith('storage')]
    for m in mounts:
        m.lost = '/lost-' + os.path.basename(m.path)
        write(m.path + m.lost, b'')
    for d in stores:
        d.signal(signal.SIGSTOP)
    for disk in c.disks:
        st = os.statvfs(disk)
        sh('fallocate -l %d %s/other' % (st.f_bavail * st.f_bsize - 1000000, disk))
    for m in mounts:
        with open(m.path + m.lost, 'wb') as f:
            f.write(os.urandom(4 << 20))
    for d in stores:
        d.signal(signal.SIGCONT)
    for m in mounts:
        wait_until('the discard', lambda m=m: m.said('was discarded'), 60)
        with open(reader.path + m.lost, 'rb') as f:
            may_fail_with(errno.ENOSPC, lambda f=f: f.read(1))


def main():
    need_fuse()
    need_root('disks of a fixed size')
    isolate_mounts()
    with OwnDisks(metas=1) as c:
        c.start()
        c.wait_healthy()
        plain, told, synced, busy, upgraded, outage = mounts = [c.mount(n) for n in ('plain', 'told', 'synced', 'busy', 'new', 'outage')]
        exited, closed = c.mount('exited'), c.mount('closed')
        lose_files(c, mounts + [exited, closed], c.mount('reader'))
        umount_fails(plain)

        # The kernel drops the error when it closes the output of a process that exits.
        subprocess.run([sys.executable, '-c', 'import os; os.open(%r, os.O_WRONLY); os._exit(0)' % (exited.path + exited.lost)], check=True)
        umount_fails(exited)
        assert may_fail_with(errno.ENOSPC, lambda: os.close(os.open(closed.path + closed.lost, os.O_WRONLY)))
        assert tercet('umount', closed.path) == (0, '') and closed.proc.wait(60) == 0

        assert reports_full(told.path + told.lost, os.fsync)
        assert tercet('umount', told.path) == (0, '') and told.proc.wait(60) == 0

        # A sync of the whole mount fails only once, and does not hide the loss from an unmount that cannot wait for the daemon.
        assert sync_fails(synced) and not sync_fails(synced)
        umount_fails(synced, '--lazy')

        with open(busy.path + busy.lost):
            status, said = tercet('umount', busy.path)
            assert status == 1 and 'cannot unmount' in said and 'could not be saved' in said, said
        umount_fails(busy)

        status, said = tercet('mount', '--upgrade', upgraded.path)
        assert status == 1 and 'could not be saved' in said, said
        assert tercet('mount', '--upgrade', upgraded.path)[0] == 0
        umount_fails(upgraded)

        for d in c.daemons.values():
            d.kill()
        umount_fails(outage)


if __name__ == '__main__':
    main()
