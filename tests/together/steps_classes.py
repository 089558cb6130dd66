# SPDX-License-Identifier: Apache-2.0
"""Steps for storage classes. Clients must not notice them, and the fragment files must decode to what the model has."""
import collections
import contextlib
import json
import os

import allowances
from classes import ADD, EDIT, SET, Classes
from cluster import wait_until
from fragments import BLOCK, UNSTRIPED_BLOCKS, fragment_files, read_stripes
from model import DIRECTORY, FILE
from rig import AMPLE, PATIENCE
from run import expect, require, step
from system import closing, launch

NAMES = ['archive', 'bulk']


def change(rig, *also_fine, **request):
    """The leader refuses until it has heard from the servers that were just started."""
    wait_until('the leader accepts %s' % request, lambda: launch(Classes(rig.conf).run, json.dumps(request)) in ('OK', *also_fine),
               PATIENCE)


def assign(rig, directory, name):
    with closing(os.open(directory, os.O_RDONLY)) as fd:
        os.fsync(fd)
        change(rig, op=SET, name=name, ino=os.fstat(fd).st_ino)


@step('classes', 1, name=NAMES, k=[1, 2])
def define_class(run, name, k):
    """Adds a class with the code k+1, or changes its code. The whole filesystem inherits the first class."""
    rig = run.rig
    require(rig.classes.get(name) != k)
    rig.revive()
    rig.restore_redundancy()
    change(rig, 'EXIST', op=EDIT if name in rig.classes else ADD, name=name, k=k, m=1)
    if not rig.classes:
        assign(rig, rig.clients['A'].path, name)
    rig.classes[name] = k


@step('classes', 1, path='directory', name=NAMES + [''])
def set_class(run, mount, path, name):
    run.existing(path, DIRECTORY)
    require(name in run.rig.classes if name else run.rig.classes)
    assign(run.rig, run.at(mount, path), name)


def unstriped(run):
    """Counts the blocks of each file that no complete stripe yields. Copies share blocks, so the inode of a stripe does not matter."""
    disks = {n: run.rig.data('storage-%d' % n) for n in (1, 2, 3)}
    found, lacking = collections.defaultdict(list), {}
    for stripe in read_stripes(fragment_files(disks)):
        if stripe.is_complete():
            blocks = stripe.decode()
            expect(all(stripe.decode([n]) == blocks for n in disks), 'the parity of a stripe is wrong', stripe.key)
            for number, _, data in blocks:
                found[number].append(data)
    run.counts['(striped blocks)'] = sum(map(len, found.values()))
    for path in run.model.paths(FILE, snapshots=True):
        node = run.model.find(path)
        blocks = [node.data[at:at + BLOCK].rstrip(b'\0') for at in range(0, len(node.data), BLOCK)]
        count = sum(not any(data.startswith(block) for data in found[number]) for number, block in enumerate(blocks) if block)
        if count and not allowances.SMALL_REMAINDERS.covers(count <= UNSTRIPED_BLOCKS * (node.sharing + 1)):
            lacking[path] = count
    return lacking


@step('classes', 0)
def check_stripes(run):
    """Follows check_all on both mounts, which flushes all data. Nodes that are short of space write no stripes."""
    rig = run.rig
    require(rig.classes and rig.free_space() >= AMPLE)
    rig.revive()
    rig.restore_redundancy()
    assign(rig, rig.clients['A'].path, min(rig.classes))    # With two replicas, the nodes have passed over data that a code cannot shrink.
    with contextlib.suppress(TimeoutError):
        wait_until('the stripes', lambda: not unstriped(run), PATIENCE, 0.5)
        return
    lacking = unstriped(run)
    expect(not lacking, 'blocks are in no stripe', lacking)
