#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests that three machines with two small disks each build, rebuild and delete 4+2 stripes (PROTOCOL 23.7 to 23.10).

The fragment files alone must yield the data. The servers have the lowest memory limit. The argument ext4 selects real filesystems.
"""
import collections
import itertools
import os
import pathlib
import random
import re
import shutil
import subprocess
import time

import suite
import small_disks
from cluster import isolate_mounts, need_fuse, same_tree, sh, skip_part, wait_until, write
from fragments import BLOCK, SPAN_BLOCKS, UNSTRIPED_BLOCKS, blocks_of, fragment_files, read_stripes, replica_bytes
from released import FOURTH, released_build
from six_disks import NODES, SixDisks

suite.declare('heavy long', runs={'ext4': ''})

MIB = 1 << 20
DISK_MIB, MEMORY_MIB = 600, 96
PATIENCE = 180
SOURCE = pathlib.Path(__file__).resolve().parents[3]
TREE = '/usr/include/rocksdb'  # The build needs these headers, of which several exceed 64 KiB.
PAIRS = list(itertools.combinations(NODES, 2))
NOBODY = {'user': 65534, 'group': 65534, 'extra_groups': [], 'cwd': '/'}


def eventually(check, *args):
    """Waits until the assertions of @check hold, and otherwise fails with them."""
    def holds():
        try:
            return [check(*args)]
        except AssertionError:
            return None
    try:
        return wait_until(check.__name__, holds, PATIENCE, 0.5)[0]
    except TimeoutError:
        return check(*args)


def noise(seed, size):
    return random.Random(seed).randbytes(size)


class Archive(SixDisks):
    """@expected has, for each inode, the pairs of a block's number and data that its stripes must contain."""

    def __init__(self):
        super().__init__(DISK_MIB, extra_conf='[limits]\nmemory_max=%dM\n' % MEMORY_MIB)
        self.expected = {}

    def expect(self, path, *contents):
        blocks = set()
        for content in map(blocks_of, contents):
            blocks |= {(n, data) for n, data in content.items() if len(content) - n // SPAN_BLOCKS * SPAN_BLOCKS > UNSTRIPED_BLOCKS}
        self.expected[os.stat(path).st_ino] = blocks

    def store(self, path, size):
        content = noise(os.path.basename(path), size)
        write(path, content)
        self.expect(path, content)

    def files(self):
        return fragment_files(self.disks)

    def compare(self, stripes, lost=()):
        found = collections.defaultdict(set)
        for stripe in stripes:
            found[stripe.key.inode] |= {(number, data) for number, _, data in stripe.decode(lost)}
        for inode in found.keys() | self.expected.keys():
            wrong = sorted(number for number, _ in found[inode] ^ self.expected.get(inode, set()))
            assert not wrong, 'without the disks %s, %d blocks of inode %d differ, from %d on' % (lost, len(wrong), inode, wrong[0])

    def settled(self):
        """Returns the stripes, which must be complete and have each expected block once, and nothing else."""
        files = self.files()
        stripes = read_stripes(files)
        incomplete = {stripe.key: list(stripe.fragments) for stripe in stripes if not stripe.is_complete()}
        assert not incomplete and len(files) == sum(stripe.k + stripe.m for stripe in stripes), (len(files), incomplete)
        surplus = collections.Counter({inode: -len(blocks) for inode, blocks in self.expected.items()})
        for stripe in stripes:
            surplus[stripe.key.inode] += len(stripe.versions)
        assert not any(surplus.values()), 'blocks by inode: %s too many, %s too few' % (+surplus, -surplus)
        self.compare(stripes)
        return stripes

    def verify(self, losses=((1, 4), (2, 5), (3, 6))):
        stripes = eventually(self.settled)
        for lost in losses:
            self.compare(stripes, lost)
        eventually(self.reports)
        eventually(self.sealed)
        assert self.peak_mib() <= MEMORY_MIB, self.peak_mib()
        return stripes

    def sealed(self):
        """Only the end of a file, which may be too short for a stripe, still takes space on the three replicas."""
        for inode in filter(self.expected.get, self.expected):
            assert (held := replica_bytes(self.disks.values(), inode)) <= 3 * UNSTRIPED_BLOCKS * BLOCK, (inode, held)

    def reports(self):
        for n, node in self.nodes().items():
            held = sum(os.path.getsize(file.path) for file in self.files() if file.disk == n)
            assert node.get('fragment_bytes') == (held or None) and node['used'] >= held, (held, node)


@suite.step
def migrate(c, a, b):
    """The class comes last. A file that is striped while it is being written could keep a small remainder without a stripe."""
    originals = c.dir + '/originals'
    os.mkdir(originals)
    shutil.copytree(TREE, originals + '/tree')
    subprocess.run(['tar', '-C', SOURCE, '-cf', originals + '/tercet.tar', 'src'], check=True)
    for name, size in {'large': 17 * MIB + 1234, 'short-tail': 8 * MIB + 65536, 'at-limit': 65536, 'above-limit': 65537}.items():
        write(originals + '/' + name, noise(name, size))
    sh('chmod a+rx %s && chmod -R a+rX %s && mkdir -m 777 %s' % (c.dir, originals, a))
    sh('cd %s && cp -r tree large %s && sync -f %s' % (originals, a, a), **NOBODY)
    sh('cd %s && cp tercet.tar short-tail *-limit %s' % (originals, b))
    write(a + '/../no-class', noise(0, MIB))
    same_tree(originals, b)
    for path in filter(pathlib.Path.is_file, pathlib.Path(originals).rglob('*')):
        c.expect(a / path.relative_to(originals), path.read_bytes())
    assert sum(map(bool, c.expected.values())) > 4, TREE + ' has no file above 64 KiB'
    c.migrate(a)
    stripes = c.verify(PAIRS)
    same_tree(originals, c.mount('cold').path + '/archive')
    c.mounts.pop().umount()
    large = os.stat(a + '/large')
    assert {(stripe.k, stripe.m) for stripe in stripes if stripe.key.inode == large.st_ino} == {(4, 2)}
    ratio = sum(os.stat(file.path).st_blocks * 512 for file in c.files() if file.key.inode == large.st_ino) / large.st_size
    assert 1.5 <= ratio <= 1.53, ratio
    print('%d of %d files have %d stripes; a large one takes %.3f times its size'
          % (len({stripe.key.inode for stripe in stripes}), len(c.expected), len(stripes), ratio))


@suite.step
def replace_machine(c, a, b):
    def contents(stripes):
        return {(stripe.key, index): data for stripe in stripes for (_, index), data in stripe.fragments.items()}
    before = contents(eventually(c.settled))
    c.replace_disks([2, 5])
    c.wait_healthy(PATIENCE)
    after = contents(c.verify())
    assert after == before, after.keys() ^ before.keys()


@suite.step
def write_with_server_down(c, a, b):
    with c.stopped([3, 6], 'meta-3'):
        c.store(b + '/degraded', 3 * MIB)
        same_tree(c.dir + '/originals/large', c.mount('cold').path + '/archive/large')
        c.mounts.pop().umount()
        refused_by_older_release(c)
    c.verify()


def refused_by_older_release(c):
    old = released_build(FOURTH)
    if not old:
        skip_part('this clone cannot build release 0.3.0')
        return
    before = sorted(fragment_files({3: c.disks[3]}))
    r = subprocess.run([old + '/tools/tercet-storage', '--config=' + c.conf, '--id=3'], capture_output=True, text=True, timeout=60)
    assert r.returncode == 78 and 'newer' in r.stderr, r
    assert before and sorted(fragment_files({3: c.disks[3]})) == before


def overwrite(path, offset, data):
    with open(path, 'r+b', buffering=0) as f:
        os.pwrite(f.fileno(), data, offset)
        os.fsync(f.fileno())


@suite.step
def change_files(c, a, b):
    """Each change makes more than a quarter of a stripe dead, so that no dead block may remain."""
    old, new = noise('degraded', 3 * MIB), noise(1, 2 * MIB)
    os.truncate(b + '/large', 10 * MIB)
    overwrite(a + '/large', 0, new)
    c.expect(a + '/large', new + noise('large', 10 * MIB)[len(new):])
    os.mkdir(a + '/.snapshots/before')
    overwrite(a + '/degraded', 0, new)
    c.expect(a + '/degraded', old, new)
    c.tercet('clone', b + '/tercet.tar', b + '/clone')
    overwrite(b + '/clone', 0, new)
    c.expect(b + '/clone', new)  # It shares the rest.
    c.verify()
    assert pathlib.Path(b, '.snapshots/before/degraded').read_bytes() == old


@suite.step
def fill_holder(c, a, b):
    """Only the first machine has full disks. Every class command makes the encoders try again."""
    os.unlink(a + '/short-tail')
    before = {file.key for file in c.files()}
    for n in 1, 4:
        small_disks.fill(c.disks[n] + '/filler')
    wait_until('full nodes', lambda: all('full' in c.nodes()[n]['flags'] for n in (1, 4)), PATIENCE)
    c.store(a + '/waiting', 3 * MIB)
    for _ in range(5):
        c.must('class', 'set', 'archive', a)
        time.sleep(1)
    attempts = {file.key for file in c.files()} - before
    assert len(attempts) <= 1, attempts
    assert 'short-tail' in c.tercet('trash', 'list', a).stdout
    for n in 1, 4:
        os.unlink(c.disks[n] + '/filler')
    c.verify()


@suite.step
def delete_files(c, a, b):
    def space_is_back():
        c.tercet('trash', 'empty', os.path.dirname(a))
        assert not c.files(), {file.key for file in c.files()}
        assert not any(node['used'] for node in c.nodes().values()), c.nodes()
        for n in NODES:  # A deleted file keeps its space while it is open.
            assert not re.search(r'/s[-0-9a-f]+\.\w+ \(deleted\)', sh('ls -l /proc/%d/fd' % c.storage(n).proc.pid)), n
    os.rmdir(a + '/.snapshots/before')
    os.unlink(a + '/../no-class')
    shutil.rmtree(a)
    eventually(space_is_back)
    c.expected.clear()
    c.verify()


def main():
    need_fuse()
    isolate_mounts()
    with Archive() as c:
        c.start().add_archive()
        a, b = (c.mount(name).path + '/archive' for name in 'ab')
        for part in suite.chosen(migrate, replace_machine, write_with_server_down, change_files, fill_holder, delete_files):
            began = time.monotonic()
            part(c, a, b)
            print('ok: %s, %.0f s' % (part.__name__, time.monotonic() - began), flush=True)


main()
