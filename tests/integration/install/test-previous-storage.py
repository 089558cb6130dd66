#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Storage nodes of the previous release take over from this one after a crash, and work beside it, while blocks are corrupt.

The metadata servers stay at the previous release, so the cluster keeps its feature level.
"""
import errno
import glob
import os
import random
import re
import shutil
from pathlib import Path

import suite
from cluster import BUILD, Cluster, need_fuse, wait_until
from fragments import BLOCK, fragment_files, replica_bytes
from released import PREVIOUS, format_with, need_release, with_programs_of
from released_classes import add_class, disks

suite.declare('heavy ram')

MIB = 1 << 20
CARRIED = re.compile(rb'\x01\x02\x01\x00\x00\x03\x00\x00')  # the head of a record that carries one block (DISK_FORMAT.md)


def crash_into(c, build, names=None):
    nodes = [c.daemons[name] for name in names or disks(c)]
    for node in nodes:
        node.kill()
    for node in nodes:
        with_programs_of(node, build)
        node.start()
    wait_until('the registrations', lambda: all(node.said('registered') for node in nodes), 60)


def flip(path, block):
    """A second call undoes the first."""
    with open(path, 'r+b', buffering=0) as f:
        os.pwrite(f.fileno(), bytes([os.pread(f.fileno(), 1, block * BLOCK)[0] ^ 1]), block * BLOCK)
        os.fsync(f.fileno())


def put(path, data):
    with open(os.open(path, os.O_WRONLY | os.O_CREAT), 'wb', buffering=0) as f:
        f.write(data)
        os.fsync(f.fileno())


def unreadable(path, content):
    """Returns the numbers of the blocks that fail with EIO. All others must be right."""
    failed = set()
    with open(path, 'rb', buffering=0) as f:
        os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_RANDOM)
        for block in range(len(content) // BLOCK):
            try:
                assert os.pread(f.fileno(), BLOCK, block * BLOCK) == content[block * BLOCK:(block + 1) * BLOCK], block
            except OSError as e:
                assert e.errno == errno.EIO, e
                failed.add(block)
    return failed


def carried_write(c, old, top):
    """A write waits for a snapshot's unreadable block, and a checkpoint has passed its first record."""
    before, block = random.Random(1).randbytes(MIB), random.Random(2).randbytes(BLOCK)
    os.mkdir(top + '/held')
    put(top + '/held/file', before)
    pattern = '/data/*/*-%x-*' % os.stat(top + '/held/file').st_ino
    files = [wait_until('the chunk file', lambda disk=disk: glob.glob(disk + pattern))[0] for disk in disks(c).values()]
    wait_until('the chunk', lambda: all(Path(path).read_bytes() == before for path in files))
    os.mkdir(top + '/held/.snapshots/s')
    for path in files:
        flip(path, 0)
    put(top + '/held/file', block)

    def is_carried():
        put(top + '/filler', os.urandom(8 * MIB))
        return all(any(CARRIED.search(Path(path).read_bytes()) for path in glob.glob(disk + '/journal/*.seg'))
                   for disk in disks(c).values())
    wait_until('the carried write', is_carried, 180)
    crash_into(c, old)
    assert not unreadable(top + '/held/file', block + before[BLOCK:])
    for path in files:
        flip(path, 0)
    wait_until('the snapshot', lambda: not unreadable(top + '/held/.snapshots/s/file', before), 120)
    crash_into(c, BUILD)
    assert not unreadable(top + '/held/file', block + before[BLOCK:])


class Coded:
    """A file in one stripe of the code 2+1. Its fragments have 32 rows."""

    def __init__(self, c, path):
        self.c, self.path, self.content = c, path, random.Random(path).randbytes(64 * BLOCK)
        put(path, self.content)
        self.inode = os.stat(path).st_ino
        c.tercet('class', 'set', 'archive', os.path.dirname(path), '--wait', timeout=300)
        wait_until('the stubs', lambda: replica_bytes(disks(c).values(), self.inode) == 0, 180)
        self.fragments = sorted(self.files(), key=lambda file: not Path(file.path).read_bytes().startswith(self.content[:BLOCK]))

    def files(self):
        return [file for file in fragment_files(disks(self.c)) if file.key.inode == self.inode]

    def scrub(self):
        self.c.tercet('scrub', check=False, timeout=300)

    def await_repair(self):
        self.scrub()
        wait_until('the repair', lambda: self.c.tercet('verify', self.path, check=False).returncode == 0, 120)
        assert not unreadable(self.path, self.content)


def fragment_with_a_hole(c, old, top):
    """The previous release must not take the zeros in the hole for data, and repairs the fragment once the read error has passed."""
    coded = Coded(c, top + '/hole')
    first, _, gone = coded.fragments
    flip(first.path, 5)
    c.daemons[gone.disk].kill()
    shutil.rmtree(c.data(gone.disk))
    os.mkdir(c.data(gone.disk))
    c.daemons[gone.disk].start()

    def is_rebuilt():
        return any(file.disk == gone.disk and file.key == gone.key for file in coded.files())
    # The new node takes over by itself as soon as the old one counts as down, and the command is refused from then on.
    wait_until('the replacement', lambda: is_rebuilt() or c.tercet('node', 'replace', gone.disk[-1], '--no-wait'), 120)
    wait_until('the fragment with a hole', is_rebuilt, 120)
    assert 5 in unreadable(coded.path, coded.content)
    crash_into(c, old)
    assert 5 in unreadable(coded.path, coded.content)
    flip(first.path, 5)
    coded.await_repair()
    crash_into(c, BUILD)


def mixed_nodes(c, old, top):
    """All three fragments have a bad block. The old node supplies no part of its own, so the repair needs its upgrade."""
    coded = Coded(c, top + '/mixed')
    laggard = [coded.fragments[2].disk]
    crash_into(c, old, laggard)
    for row, file in enumerate(coded.fragments):
        flip(file.path, row)
    coded.scrub()
    assert len(unreadable(coded.path, coded.content)) < 64
    crash_into(c, BUILD, laggard)
    coded.await_repair()


def main():
    need_fuse()
    old = need_release(PREVIOUS)
    with Cluster(metas=1, cluster_conf='pg_count=16') as c:
        for daemon in c.daemons.values():
            with_programs_of(daemon, old)
        c.start(format=False)
        format_with(c, old)
        add_class(c, old)
        crash_into(c, BUILD)
        assert not any(c.daemons[name].said('corrupt') for name in disks(c))
        top = c.mount().path
        carried_write(c, old, top)
        os.mkdir(top + '/archive')
        fragment_with_a_hole(c, old, top + '/archive')
        mixed_nodes(c, old, top + '/archive')
        c.wait_healthy()
    print('ok')


if __name__ == '__main__':
    main()
