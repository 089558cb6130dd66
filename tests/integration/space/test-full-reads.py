#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests reads after writes have been lost because the storage nodes' disks are full.

While the disks stay full, both mounts must read everything that was fsynced before, and neither may read bytes that only its own kernel
has. The files cover every way in which a storage node stores data.
"""
import concurrent.futures, errno, mmap, os, random, subprocess
import suite
import small_disks
from cluster import Cluster, may_fail_with, need_fuse, need_root, sh, wait_until, write

suite.declare('long')

MIB = 1 << 20
LARGE = 24 * MIB  # rewriting the clone and the file in the snapshot would need more than the nodes have left


class OwnDisks(Cluster):
    def prepare(self):
        self.disks = [self.data('storage-%d' % i) for i in (1, 2, 3)]
        for disk in self.disks:
            os.makedirs(disk)
            small_disks.mount(disk, 400)

    def __exit__(self, *exception):
        for disk in self.disks:
            subprocess.run(['umount', '-l', disk])
        return super().__exit__(*exception)

    def fill(self, disk):
        """Another program leaves less than a node reserves."""
        st = os.statvfs(disk)
        sh('fallocate -l %d %s/other' % (st.f_bavail * st.f_bsize - 8 * MIB, disk))


def content(path):
    with open(path, 'rb') as f:
        return f.read()


def write_in_vain(fd, offset):
    os.pwrite(fd, b'L' * 20000, offset)
    return may_fail_with(errno.ENOSPC, lambda: os.fsync(fd))


def store_in_vain(fd, offset):
    with mmap.mmap(fd, 0) as m:
        m[offset:offset + 20000] = b'L' * 20000
        return may_fail_with(errno.ENOSPC, m.flush)


def main():
    need_fuse()
    need_root('disks of a fixed size')
    with OwnDisks() as c:
        c.start()
        a, b = c.mount('a').path, c.mount('b').path
        data = random.Random(1).randbytes(LARGE)
        os.mkdir(a + '/d')
        files = {'small': data[:1000], 'medium': data[:100001], 'd/in-snapshot': data, 'sparse': data[:5000] + bytes(MIB)}
        for name, saved in files.items():
            write(a + '/' + name, saved.rstrip(b'\0'))
        os.truncate(a + '/sparse', len(files['sparse']))
        os.mkdir(a + '/d/.snapshots/s')
        c.tercet('clone', a + '/d/in-snapshot', a + '/clone')
        write(a + '/probe', b'')
        files['clone'] = data
        writes = {'small': (write_in_vain, 1000), 'medium': (write_in_vain, 100001), 'd/in-snapshot': (write_in_vain, 5000),
                  'clone': (write_in_vain, MIB), 'sparse': (store_in_vain, 65536)}
        fds = {name: os.open(a + '/' + name, os.O_RDWR) for name in [*files, 'probe']}

        for disk in c.disks[:2]:  # the third node accepts the writes, so the replicas differ
            c.fill(disk)
        wait_until('full disks', lambda: write_in_vain(fds['probe'], os.fstat(fds['probe']).st_size), 120)
        with concurrent.futures.ThreadPoolExecutor(len(writes)) as pool:  # each waits a few seconds for free space
            refused = {name: pool.submit(how, fds[name], offset) for name, (how, offset) in writes.items()}
        assert all(r.result() for r in refused.values()), {name: r.result() for name, r in refused.items()}

        for name, saved in files.items():
            start, end = writes[name][1], writes[name][1] + 20000
            seen = content(a + '/' + name)
            assert seen[:start] == saved[:start] and seen[end:len(saved)] == saved[end:], name + ': fsynced data has changed'
            assert content(b + '/' + name) == seen, name + ': the mounts disagree'
            assert content(a + '/' + name) == seen, name + ': it changed between two reads'
            files[name] = seen
        for fd in fds.values():
            os.close(fd)

        for disk in c.disks[:2]:
            os.unlink(disk + '/other')
        fresh = c.mount('fresh').path
        for name, seen in files.items():
            assert content(fresh + '/' + name) == seen, name + ': it changed when there was free space again'


if __name__ == '__main__':
    main()
