# SPDX-License-Identifier: Apache-2.0
"""Steps for mirrors. Each mount sends the whole tree to a destination of its own, on the machine's disk."""
import json
import os

from compare import same_tree
from model import join
from run import expect, require, step


def same_copy(top, tree):
    same_tree(top, tree)
    pairs = {(node, os.lstat(path).st_ino) for path, node in tree.walk(top)}
    expect(len(pairs) == len(tree.links()) == len({inode for _, inode in pairs}), 'wrong hard links in a mirror', top)


@step('mirrors', 5)
def run_mirror(run, mount):
    name = run.top + mount
    destination = join(run.rig.dir, 'mirror-' + name)
    if mount not in run.mirrored:
        run.tercet('mirror', 'add', name, run.at(mount, ''), destination, '--every=manual')
    report = json.loads(run.tercet('mirror', 'run', '--json', name))
    expect(not report['repaired'], 'a mirror had to repair its copy', report)
    run.mirrored.add(mount)
    same_copy(join(destination, 'tree'), run.model.root)


@step('mirrors', 1)
def verify_mirror(run, mount):
    """The copy still equals the mirror's snapshot, whatever has happened to the live tree since."""
    require(mount in run.mirrored)
    run.tercet('mirror', 'verify', run.top + mount)
