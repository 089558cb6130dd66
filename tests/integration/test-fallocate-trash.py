#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Space that only the trash holds is available to fallocate, and to the writes that follow."""
import errno, os, subprocess
from cluster import Cluster, fails_with, need_fuse, need_root, wait_until, write

MIB = 1 << 20


class SmallDisks(Cluster):
    def prepare(self):
        for i in 1, 2, 3:
            os.makedirs(self.data('storage-%d' % i))
            subprocess.run(['mount', '-t', 'tmpfs', '-o', 'size=200M', 'tmpfs', self.data('storage-%d' % i)], check=True)

    def __exit__(self, *exception):
        for i in 1, 2, 3:
            subprocess.run(['umount', '-l', self.data('storage-%d' % i)])
        return super().__exit__(*exception)


def free(path):
    st = os.statvfs(path)
    return st.f_bavail * st.f_frsize


def main():
    need_fuse()
    need_root('disks of a fixed size')
    with SmallDisks(metas=1) as c:
        top = c.start().mount().path
        c.wait_healthy()
        size = free(top) * 3 // 5 // MIB * MIB
        data = os.urandom(MIB) * (size // MIB)
        write(top + '/old', data)
        wait_until('the space to be taken', lambda: free(top) < size)
        os.unlink(top + '/old')
        with open(top + '/new', 'wb', 0) as f:
            assert fails_with(errno.ENOSPC, os.posix_fallocate, f.fileno(), 0, 3 * size)
            os.posix_fallocate(f.fileno(), 0, size)
            assert f.write(data) == size
            os.fsync(f.fileno())
    print('ok: %d MiB are allocated and written in the space of the trash' % (size // MIB))


if __name__ == '__main__':
    main()
