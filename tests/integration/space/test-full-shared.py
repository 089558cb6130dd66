#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests metadata servers and storage nodes that share one disk, as with quickstart, while another program repeatedly fills it completely.

Operations that need space must fail at once. Reading, deleting, truncating and renaming must keep working, even after the daemons have
restarted on the full disk, and everything must work again once there is free space.

    test-full-shared.py [ext4|xfs|btrfs]
"""
import errno, os, random, subprocess, sys
import suite
import small_disks
from cluster import Cluster, make_tree, may_fail_with, need_fuse, need_root, same_tree, sh, wait_until

suite.declare('heavy', runs={'': '', 'ext4': ''})

MIB = 1 << 20


class SharedDisk(Cluster):
    def prepare(self):
        os.mkdir(self.dir + '/data')
        small_disks.mount(self.dir + '/data', 900)

    def fill(self):
        """To the last byte, whoever frees something meanwhile."""
        small_disks.fill(self.dir + '/data/other')

    def room(self):
        os.unlink(self.dir + '/data/other')


def refused(c, command, undo):
    """Told so, and soon: the limit is for a hang. What was removed before may still be going and make room: that is taken, too."""
    def once():
        c.fill()
        p = subprocess.run(command, shell=True, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                           timeout=60)
        assert not p.returncode or 'No space left on device' in p.stdout, (command, p.returncode, p.stdout)
        return p.returncode or sh(undo, 60)
    wait_until('refused: ' + command, once, 30)


def works(c, m, n):
    """On a full disk, the @n-th time."""
    refused(c, 'mkdir %s/new' % m.path, 'rmdir %s/new' % m.path)
    refused(c, 'echo new > %s/new' % m.path, 'rm %s/new' % m.path)
    refused(c, 'ln %s/grows %s/new' % (m.path, m.path), 'rm %s/new' % m.path)
    refused(c, 'dd if=/dev/urandom of=%s/grows bs=1M count=40 conv=notrunc,fsync' % m.path, 'truncate -s 6M %s/grows' % m.path)
    same_tree(c.dir + '/tree', m.path + '/tree')
    sh('mv %s/name%d %s/name%d' % (m.path, n, m.path, n + 1), 60)
    sh('truncate -s 100 %s/cut%d' % (m.path, n), 60)
    sh('rm %s/film%d' % (m.path, n), 60)
    assert os.listdir(m.path + '/small%d' % n)
    sh('rm -r %s/small%d' % (m.path, n), 60)


def main():
    need_fuse()
    need_root('mounting small filesystems')
    rnd = random.Random(5)
    with SharedDisk(3, 3) as c:
        try:
            m = c.start().mount(options='names=synced')  # else some more names are taken
            c.wait_healthy()
            make_tree(c.dir + '/tree', 200)
            sh('cp -a %s/tree %s/' % (c.dir, m.path))
            for name in ('name0', 'cut0', 'cut1', 'cut2', 'film0', 'film1', 'film2', 'grows'):
                with open('%s/%s' % (m.path, name), 'wb') as f:
                    f.write(rnd.randbytes(6 * MIB))
            for i in range(3):
                make_tree('%s/small%d' % (m.path, i), 60, i)
            sh('find %s -type f -exec sync {} +' % m.path)  # syncfs(2) does not wait, and unwritten data would be discarded.
            for i in range(3):
                c.fill()
                if i == 2:              # every one of them starts on the full disk
                    for d in c.daemons.values():
                        d.kill()
                        d.start()
                    c.leader(60)
                works(c, m, i)
                print('ok: full, time %d' % (i + 1))
            for d in c.daemons.values():
                assert d.alive(), d.name
            c.fill()
            c.room()
            c.wait_healthy(60)          # each server measures its disk at a time of its own
            wait_until('room is seen', lambda: subprocess.run(['mkdir', m.path + '/after'], stderr=subprocess.DEVNULL,
                                                              timeout=60).returncode == 0, 30)
            sh('cp -a %s/tree %s/after/' % (c.dir, m.path), 120)
            c.wait_healthy(60)
            with open(m.path + '/grows') as f:  # If dd has left an error behind, the unmount would report it.
                may_fail_with(errno.ENOSPC, os.fsync, f.fileno())
            m.umount()
            m.mount()
            same_tree(c.dir + '/tree', m.path + '/tree')
            same_tree(c.dir + '/tree', m.path + '/after/tree')
            print('ok: room again')
            m.umount()
        finally:
            c.kill_all()
            subprocess.run(['umount', '-l', c.dir + '/data'], stderr=subprocess.DEVNULL)
    return 0


if __name__ == '__main__':
    sys.exit(main())
