#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests storage nodes whose disks have free space but few inodes, as after `mkfs.ext4 -T largefile4`.

When the inodes run out, df and status must report the cluster as full, and deleting files must make it writable again. Daemons must also
work with a low limit on open files, and report a limit that is too low.
"""
import errno, os, random, resource, subprocess, sys
import suite
from cluster import Cluster, need_fuse, need_root, skip, wait_until

suite.declare('heavy')

MIB = 1 << 20


def fill(path, data):
    """Files of 4 MiB until one is refused. Returns how many there are."""
    for i in range(200):
        try:
            with open('%s/f%d' % (path, i), 'wb', buffering=0) as f:
                f.write(data)
                os.fsync(f.fileno())
        except OSError as e:
            assert e.errno == errno.ENOSPC, e
            os.unlink('%s/f%d' % (path, i))
            return i
    raise AssertionError('never full')


def few_descriptors(c):
    d = c.daemons['storage-1']
    p = subprocess.run(['sh', '-c', 'ulimit -n 200; exec "$@"', 'sh', *d.args], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                       stderr=subprocess.STDOUT, text=True, timeout=30)
    assert p.returncode == 1 and 'the limit on open files is 200, but at least' in p.stdout, (p.returncode, p.stdout)
    for d in c.daemons.values():        # the hard limit, as a container may have it
        d.args = ['sh', '-c', 'ulimit -n 512; exec "$@"', 'sh', *d.args]


def main():
    need_fuse()
    need_root('mounting small filesystems')
    if resource.getrlimit(resource.RLIMIT_NOFILE)[1] < 512:
        skip('the limit on open files is below 512', machine=True)
    data = random.Random(7).randbytes(4 * MIB)
    with Cluster(1, 3) as c:
        small = [c.data('storage-%d' % i) for i in (1, 2, 3)]
        try:
            for d in small:
                subprocess.run(['mount', '-t', 'tmpfs', '-o', 'size=2G,nr_inodes=520', 'tmpfs', d], check=True)
            few_descriptors(c)
            c.start().wait_healthy()  # df counts the stores that have spoken
            m = c.mount()
            wait_until('df', lambda: os.statvfs(m.path).f_bfree)
            st = os.statvfs(m.path)
            free = st.f_bavail * st.f_frsize // MIB
            assert 200 < free < 520, free
            n = fill(m.path, data)
            print('%d MiB free, %d files of 4 MiB' % (free, n))
            assert 4 * n > free - 40, (n, free)
            wait_until('status names it', lambda: [p for p in c.problems() if 'inodes' in p['what']], 30)
            for i in range(n):
                with open('%s/f%d' % (m.path, i), 'rb') as f:
                    assert f.read() == data, i
                os.unlink('%s/f%d' % (m.path, i))
            c.tercet('trash', 'empty', m.path)
            # The first df may have come before the nodes created their reserve and backups, so this compares with what has fitted.
            wait_until('room comes back', lambda: os.statvfs(m.path).f_bavail * st.f_frsize // MIB > 4 * n - 12, 60)
            assert all(d.alive() for d in c.daemons.values())
            for d in small:
                assert not os.path.exists(d + '/disk-error')
            m.umount()
            print('ok: few inodes, few descriptors')
        finally:
            c.kill_all()
            for d in small:
                subprocess.run(['umount', '-l', d], stderr=subprocess.DEVNULL)
    return 0


if __name__ == '__main__':
    sys.exit(main())
