#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests a storage node whose journal and index are on a fast device. The data directory and the directory on that device are its "halves".
The node holds the only replica, so nothing can hide what it loses.

    test-fast.py flushes      synced appends do not reach the data disk
    test-fast.py halves       a missing or stale half is neither served nor quarantined
    test-fast.py moves [N]    N moves are interrupted by SIGKILL (default: 12)
    test-fast.py full         small files fill the fast device, and deleting them frees it
    test-fast.py third        release 0.2.0 refuses the node until its journal has moved back
"""
import errno
import glob
import os
import random
import re
import shutil
import subprocess
import sys
import time

import suite
from cluster import BUILD, Cluster, fails_with, isolate_mounts, may_fail_with, need_fuse, read, sh, skip, wait_until, write
from released import THIRD, need_release, with_programs_of

suite.declare('heavy', runs={'flushes': '', 'halves': '', 'moves': '', 'full': '', 'third': ''})

MIB = 1 << 20


class OneNode(Cluster):
    def __init__(self):
        super().__init__(1, 1, cluster_conf='n=1\nw=1\nr=1\npg_count=16')
        self.node, self.disk, self.ssd = self.daemons['storage-1'], self.data('storage-1'), self.data('ssd')
        self.files, self.devices = {}, []
        os.mkdir(self.ssd)
        self.configure(self.ssd)

    def __exit__(self, *error):
        for path in self.devices:
            sh('umount -l ' + path)
        return super().__exit__(*error)

    def make_ext4(self, path, size):
        sh('truncate -s {1} {0}.img && mkfs.ext4 -q -m0 -b4096 -E lazy_itable_init=0,lazy_journal_init=0 {0}.img'.format(path, size))
        if subprocess.run(['mount', '-o', 'loop', path + '.img', path]).returncode:
            skip('the kernel cannot mount ext4 from a loop device', machine=True)
        self.devices.append(path)

    def configure(self, fast):
        write(self.conf, re.sub('(?m)^fast=.*\n', '', read(self.conf)) + ('fast=%s\n' % fast if fast else ''))

    def boot(self):
        self.top = self.start().mount().path
        self.add_files()

    def start_node(self, until='registered'):
        self.node.start()
        wait_until('the node logs "%s"' % until, lambda: self.node.said(until), 60)

    def add_files(self):
        for size in (300, 70000, MIB // 2):
            name = '/file%d' % len(self.files)
            self.files[name] = os.urandom(size)
            write(self.top + name, self.files[name])

    def verify(self):
        client = self.mount('second')
        for name, data in self.files.items():
            with open(client.path + name, 'rb') as f:
                assert f.read() == data, name
        client.umount()
        assert not glob.glob(self.disk + '/damaged*')


def flushes(c):
    c.make_ext4(c.disk, '512M')
    device = os.stat(c.disk).st_dev

    def count():
        return int(read('/sys/dev/block/%d:%d/stat' % (os.major(device), os.minor(device))).split()[15])

    def append(name, n):
        c.files[name] = os.urandom(n * 4096)
        sh('sync -f ' + c.disk)
        before = count()
        with open(c.top + name, 'ab', buffering=0) as f:
            for i in range(n):
                f.write(c.files[name][i * 4096:(i + 1) * 4096])
                os.fsync(f.fileno())
        return count() - before

    c.boot()
    began = time.monotonic()
    with_fast = append('/with', 1000)
    periods = 1 + (time.monotonic() - began) // 10  # The remaining flushes are periodic, so a slow machine causes more of them.
    c.node.kill()
    c.configure(None)
    c.start_node()
    without = append('/without', 100)
    print('flushes: %d for 1000 appends with a fast device, %d for 100 without' % (with_fast, without))
    assert with_fast <= 20 * periods and without >= 100


def halves(c):
    def contents():
        return sh('find %s %s -type f -exec cksum {} + | sort' % (c.disk, c.ssd))

    c.boot()
    os.mkdir(c.ssd + '.empty')
    sh('cp -a {0} {0}.old; cp -a {1} {1}.old'.format(c.disk, c.ssd))
    c.add_files()
    for half, suffix, words in ((c.ssd, '.empty', 'are missing'), (c.ssd, '.old', 'are older'), (c.disk, '.old', 'are newer')):
        assert c.node.stop() == 0
        os.rename(half, half + '.own')
        os.rename(half + suffix, half)
        before = contents()
        c.start_node(until=words)
        assert c.node.stop() == 0
        c.start_node(until='tercet node fast 1 DIR --rebuild')
        assert contents() == before and not c.node.said('serving')
        if suffix == '.empty':
            said = c.tercet('node', 'fast', '1', 'none', '--rebuild', '--no-systemd', check=False)
            assert said.returncode == 1 and 'Keep both' in said.stdout and contents() == before, said.stdout
        sh('mount --bind {0}.own {0}'.format(half))
        wait_until('the node resumes', lambda: c.node.said('registered'), 60)
        c.verify()
        c.node.stop()
        sh('umount {0} && rm -r {0} && mv {0}.own {0}'.format(half))
    c.start_node()


def moves(c, count='12'):
    places, rnd = [c.ssd, c.ssd + '2', None], random.Random(1)
    os.mkdir(places[1])

    def journals():
        return glob.glob(c.disk + '/journal') + glob.glob(c.ssd + '*/*/journal')

    c.boot()
    home, interrupted, longest = c.ssd, 0, 0.05
    while interrupted < int(count):
        c.node.kill()
        c.configure(rnd.choice([place for place in places if place != home]))
        c.node.start()
        wait_until('the move begins', lambda: c.node.said('moving the journal'), 60, 0.001)
        time.sleep(rnd.uniform(0, longest))
        c.node.kill()
        hit = len(journals()) == 2
        interrupted += hit
        longest *= 0.6 if not hit and not journals()[0].startswith((home or c.disk) + '/') else 1.1  # It follows the length of a move.
        home = rnd.choice(places)
        c.configure(home)
        c.start_node()
        assert [path.startswith((home or c.disk) + '/') for path in journals()] == [True], journals()
        c.add_files()


def full(c):
    def fill():
        for i in range(len(os.listdir(c.top + '/small')), 4000):
            write('%s/small/%d' % (c.top, i), os.urandom(60000))

    def is_full():
        """A compaction can take the last of the space for a moment."""
        assert fails_with(errno.ENOSPC, fill)
        said = c.tercet('status', check=False).stdout
        return 'the fast device of storage node 1' in said and 'tercet node fast 1 DIR' in said and shutil.disk_usage(c.top).free < 16 * MIB

    c.make_ext4(c.ssd, '160M')
    c.make_ext4(c.disk, '1G')
    c.boot()
    assert shutil.disk_usage(c.top).free > 700 * MIB
    write(c.top + '/large', os.urandom(MIB) * 170)
    os.mkdir(c.top + '/small')
    wait_until('the node stays full', is_full, 300)
    assert len(os.listdir(c.top + '/small')) > 500
    c.node.kill()
    c.start_node()
    c.verify()
    shutil.rmtree(c.top + '/small')
    wait_until('the trash gives way to a write', lambda: not may_fail_with(errno.ENOSPC, write, c.top + '/more', os.urandom(20 * MIB)), 120)
    c.add_files()
    c.tercet('trash', 'empty', c.top)  # Files that were deleted after the shortage had ended are still in the trash.
    wait_until('the space is free again', lambda: shutil.disk_usage(c.top).free > 500 * MIB, 120)


def third(c):
    release = need_release(THIRD)
    c.boot()
    c.node.stop()
    c.configure(None)
    with_programs_of(c.node, release)
    c.start_node(until='written by a newer version')
    assert c.node.proc.wait(60) == 78
    for build, until in ((BUILD, 'registered'), (release, 'serving'), (BUILD, 'registered')):
        c.node.stop()
        with_programs_of(c.node, build)
        c.start_node(until)


def main():
    need_fuse()
    isolate_mounts()
    with OneNode() as c:
        {case.__name__: case for case in (flushes, halves, moves, full, third)}[sys.argv[1]](c, *sys.argv[2:])
        c.verify()
    return 0


if __name__ == '__main__':
    sys.exit(main())
