#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Space that only the trash holds is available to fallocate, to the writes that follow, and to uploads."""
import errno, os, subprocess
import suite
from cluster import Cluster, fails_with, may_fail_with, need_fuse, need_root, wait_until, write
from gateway import Gateway

suite.declare()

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
            assert fails_with(errno.ENOSPC, os.posix_fallocate, f.fileno(), 0, 5 * size)
            os.posix_fallocate(f.fileno(), 0, size)  # Promise: fallocate
            assert fails_with(errno.ENOSPC, os.posix_fallocate, f.fileno(), 0, 3 * size)
            assert f.write(data) == size
            os.fsync(f.fileno())
        # A nearly full cluster drops the file from the trash. Its space also counts until the storage nodes have freed it.
        wait_until('the space to be taken', lambda: free(top) < size)
        os.unlink(top + '/new')
        with open(top + '/last', 'wb', 0) as f:
            def freed():
                assert fails_with(errno.ENOSPC, os.posix_fallocate, f.fileno(), 0, 5 * size)  # This refreshes the mount's figures.
                assert not may_fail_with(errno.ENOSPC, os.posix_fallocate, f.fileno(), 0, size)
                return free(top) > size
            wait_until('the space to be freed', freed, 60, 0.01)
        assert size >= 64 * MIB, 'the gateway checks for space only before large uploads'
        g = Gateway(c)
        g.start_healthy()
        assert g.put('/files/upload', data) == 201
        wait_until('the space to be taken', lambda: free(top) < size)
        os.unlink(top + '/upload')
        assert g.put('/files/upload', data) == 201
    print('ok: %d MiB are allocated and written in the space of the trash' % (size // MIB))


if __name__ == '__main__':
    main()
