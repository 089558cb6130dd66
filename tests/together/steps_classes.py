# SPDX-License-Identifier: Apache-2.0
"""Steps for storage classes. Clients must not notice them, and the fragment files must decode to what the model has."""
import collections
import os

import allowances
from compare import same_filesystem
from fragments import BLOCK, UNSTRIPED_BLOCKS, fragment_files, read_stripes, replica_bytes
from model import DIRECTORY, FILE
from rig import AMPLE
from run import eventually, step
from system import launch
from verdict import expect, require

NAMES = ['archive', 'bulk']


@step('classes', 1, name=NAMES, k=[1, 2])
def define_class(run, name, k):
    """Adds a class with the code k+1, or changes its code. The whole filesystem inherits the first class."""
    rig = run.rig
    require(rig.classes.get(name) != k)
    rig.revive()
    rig.revive_storage()
    rig.restore_redundancy()
    run.tercet('class', 'edit' if name in rig.classes else 'add', name, '--code=2+1' if k == 2 else '--replicas=2', '--after=0', '--yes')
    if not rig.classes:
        run.tercet('class', 'set', name, rig.clients['A'].path)
    rig.classes[name] = k


@step('classes', 1, path='directory', name=NAMES + [''])
def set_class(run, mount, path, name):
    run.existing(path, DIRECTORY)
    require(name in run.rig.classes if name else run.rig.classes)
    run.tercet('class', *(['set', name] if name else ['unset']), run.at(mount, path))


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


@step('classes', 1.5)
def read_sealed(run):
    """Waits for the migration, so that the following steps meet stubs. A new mount then reads everything, because it has no cache."""
    rig = run.rig
    require(rig.classes and rig.free_space() >= AMPLE)
    rig.revive()
    rig.restore_redundancy()
    run.tercet('class', 'set', min(rig.classes), rig.clients['A'].path, '--wait')
    mount = rig.mount_with('cold', wait=True)
    same_filesystem(os.path.join(mount.path, run.top), run.model)
    launch(mount.umount)


def unsealed(run):
    """Counts the blocks of each file that its replicas still store."""
    disks, held = [run.rig.data('storage-%d' % n) for n in (1, 2, 3)], {}
    for path in run.model.paths(FILE):
        count = replica_bytes(disks, os.stat(run.at('A', path)).st_ino) // BLOCK // len(disks)
        if count and not allowances.SMALL_REMAINDERS.covers(count <= UNSTRIPED_BLOCKS):
            held[path] = count
    return held


@step('classes', 0)
def check_stripes(run):
    """Follows check_all on both mounts, which flushes all data. Nodes that are short of space may write no stripes."""
    read_sealed(run)

    def sealed():
        for find, symptom in (unstriped, 'blocks are in no stripe'), (unsealed, 'replicas keep the bytes of striped blocks'):
            try:
                found = find(run)
            except FileNotFoundError as error:      # A node has just deleted it.
                found = error
            expect(not found, symptom, found)
    eventually(sealed, allowances.BACKGROUND_MIGRATION.covers)
