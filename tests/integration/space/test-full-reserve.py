#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""A metadata server and a storage node restart on a disk that root has filled. Their reserved space lets them serve reads and deletions,
and they do not give up all of it for that.

    test-full-reserve.py [ext4|xfs|btrfs]
"""
import glob
import os
import subprocess
import sys

import suite
import small_disks
from cluster import Cluster, need_fuse, need_root, read, sh, wait_until, write

suite.declare('heavy', runs={'ext4': '', 'xfs': '', 'btrfs': ''})

PIECES = 16


class OneDisk(Cluster):
    def prepare(self):
        os.mkdir(self.dir + '/data')
        small_disks.mount(self.dir + '/data', 1000)  # The 5% that ext4 keeps for root exceed one reserve.


def pieces(c):
    return [len(glob.glob(c.data(name) + '/ballast/[0-9]*')) for name in c.daemons]


def main():
    need_fuse()
    need_root('mounting small filesystems')
    with OneDisk(1, 1, cluster_conf='n=1\nw=1\nr=1\npg_count=16') as c:
        try:
            m = c.start().mount()
            write(m.path + '/kept', 'text')
            sh('head -c 3M /dev/urandom >{0}/large && sync {0}/kept {0}/large'.format(m.path))
            wait_until('both reserves', lambda: pieces(c) == [PIECES, PIECES])
            m.umount()
            for d in c.daemons.values():
                d.kill()
            small_disks.fill(c.dir + '/data/other')
            for d in c.daemons.values():
                d.start()
            c.leader(60)
            m.mount()
            assert read(m.path + '/kept') == 'text'
            sh('mv {0}/kept {0}/renamed && rm {0}/large && sync {0}'.format(m.path), 60)
            print('pieces left:', pieces(c))
            assert all(pieces(c)) and not c.daemons['storage-1'].said('the database is read-only')
            os.unlink(c.dir + '/data/other')
            wait_until('both reserves again', lambda: pieces(c) == [PIECES, PIECES], 90)
            m.umount()
        finally:
            c.kill_all()
            subprocess.run(['umount', '-l', c.dir + '/data'], stderr=subprocess.DEVNULL)
    return 0


if __name__ == '__main__':
    sys.exit(main())
