# SPDX-License-Identifier: Apache-2.0
"""Steps for mirrors. Each mount sends the whole tree to a destination of its own, on the machine's disk."""
import errno
import json
import os
import tempfile

from compare import read_xattrs, same_tree
from model import ROOT, join
from run import step
from verdict import expect, require


def same_copy(top, tree):
    same_tree(top, tree)
    pairs = {(node, os.lstat(path).st_ino) for path, node in tree.walk(top)}
    expect(len(pairs) == len(tree.links()) == len({inode for _, inode in pairs}), 'wrong hard links in a mirror', top)


def can_store(directory, xattrs):
    """ext4, for example, has only one block for all extended attributes of a file."""
    with tempfile.TemporaryFile(dir=directory) as file:
        try:
            for name, value in xattrs.items():
                os.setxattr(file.fileno(), name, value)
        except OSError as error:
            if error.errno not in (errno.ENOSPC, errno.E2BIG):
                raise
            return False
    return True


def run_with_refusals(run, name, top, refused):
    """The run has to fail, name each of the @refused nodes, and copy everything but some of their attributes."""
    result, copies = run.rig.tercet_as(ROOT, 'mirror', 'run', name), {}
    expect(result.returncode == 1, 'a mirror reported success although its destination refuses a file', result.stdout)
    tree = run.model.root.copy(copies)
    for node in refused:
        paths = [path for path, other in run.model.root.walk() if other is node]
        expect(any(' %s was copied without' % (path or '.') in result.stdout for path in paths), 'a mirror did not name a file',
               (paths, result.stdout))
        copies[node].xattrs = read_xattrs(join(top, paths[0]))
    same_copy(top, tree)


@step('mirrors', 5)
def run_mirror(run, mount):
    name = run.top + mount
    destination = join(run.rig.dir, 'mirror-' + name)
    refused = [node for node in run.model.root.links() if node.xattrs and not can_store(run.rig.dir, node.xattrs)]
    if mount not in run.mirrored:
        run.tercet('mirror', 'add', name, run.at(mount, ''), destination, '--every=manual')
    run.mirrored[mount] = not refused
    if refused:
        run_with_refusals(run, name, join(destination, 'tree'), refused)
        return
    report = json.loads(run.tercet('mirror', 'run', '--json', name))
    expect(not report['repaired'], 'a mirror had to repair its copy', report)
    same_copy(join(destination, 'tree'), run.model.root)


@step('mirrors', 1)
def verify_mirror(run, mount):
    """The copy still equals the mirror's snapshot, whatever has happened to the live tree since."""
    require(run.mirrored.get(mount))
    run.tercet('mirror', 'verify', run.top + mount)
