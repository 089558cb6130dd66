# SPDX-License-Identifier: Apache-2.0
"""Support for the compatibility tests of erasure-coded and compressed data. The cluster has three storage nodes, and the code is 2+1."""
import json
import os
import random
import re
from collections.abc import Callable
from pathlib import Path

from cluster import BUILD, Cluster, Mount, wait_until, write
from fragments import BLOCK, Stripe, blocks_of, fragment_files, read_stripes, replica_bytes
from released import run_tercet, tercet

# The random part fills both data fragments. The rest compresses well, which also keeps the stored data small.
CONTENT = random.Random(26).randbytes(3 * BLOCK) + b''.join(b'block %09d\n' % n * (BLOCK // 16) for n in range(3, 256))


def disks(c: Cluster) -> dict[str, str]:
    return {name: c.data(name) for name in c.daemons if name.startswith('storage-')}


def add_class(c: Cluster, build: str) -> None:
    """This raises the feature level to 26."""
    c.wait_healthy()
    tercet(c, build, 'class', 'add', 'archive', '--code=2+1', '--after=0', '--yes')


def sealed(c: Cluster, path: str) -> Stripe:
    """Asserts that the file's data exists only in one compressed stripe, and returns that."""
    inode = os.stat(path).st_ino
    wait_until('the replicas of %s to give up their data' % path, lambda: replica_bytes(disks(c).values(), inode) == 0, 180)
    stripe: Stripe
    [stripe] = read_stripes(file for file in fragment_files(disks(c)) if file.key.inode == inode)
    assert (stripe.k, stripe.m) == (2, 1) and stripe.is_complete(), vars(stripe)
    assert stripe.frames and sum(stripe.frames) < len(CONTENT) // 10, stripe.frames
    assert {number: data for number, _, data in stripe.decode()} == blocks_of(CONTENT)
    return stripe


def start_coded(c: Cluster, build: str, top: str) -> None:
    """Fills the new directory @top, and waits until the storage nodes have sealed its files."""
    os.mkdir(top)
    for name in 'kept', 'changed':
        write(top + '/' + name, CONTENT)
    tercet(c, build, 'class', 'set', 'archive', top, '--wait')
    for name in 'kept', 'changed':
        sealed(c, top + '/' + name)


def read_without_a_node(c: Cluster, mount: Mount, name: str) -> None:
    """The node has the first data fragment, so the read needs the parity. The mount starts again, to lose its cache."""
    path = '%s/%s/kept' % (mount.path, name)
    [node] = [c.daemons[disk] for disk, index in sealed(c, path).fragments if index == 0]
    mount.umount()
    node.kill()
    mount.mount()
    assert Path(path).read_bytes() == CONTENT
    node.start()
    wait_until('the node to return', lambda: node.said('registered'), 60)
    c.wait_healthy()


def verify_once(c: Cluster, build: str, path: str) -> None:
    tercet(c, build, 'verify', path)


def verify_after_rollback(c: Cluster, build: str, path: str) -> None:
    """If both the command and the storage nodes are of 0.4.0, a node's fragments can look unavailable shortly after its restart.

    The current command does not have that bug, so it must succeed at once. The old one must also succeed, and may report no other
    state of a fragment until then.
    """
    def verified() -> bool:
        p = run_tercet(c, build, 'verify', path)
        if p.returncode:
            assert set(re.findall(r'\d \((\w+)\)', p.stdout)) == {'unavailable'}, (p.stdout, p.stderr)
        return p.returncode == 0
    verify_once(c, BUILD, path)
    wait_until('the old command to verify %s' % path, verified)


def continue_coded(c: Cluster, build: str, top: str, verify: Callable[[Cluster, str, str], None] = verify_once) -> None:
    """Reads, verifies and changes the sealed files."""
    assert json.loads(tercet(c, build, 'class', 'get', '--json', top + '/kept'))['class'] == 'archive'
    for name in 'kept', 'changed':
        sealed(c, top + '/' + name)
        assert Path(top, name).read_bytes() == CONTENT, name
        verify(c, build, top + '/' + name)
    with open(top + '/changed', 'r+b', buffering=0) as f:
        os.pwrite(f.fileno(), b'later', 70000)
        os.fsync(f.fileno())
        os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        assert f.read() == CONTENT[:70000] + b'later' + CONTENT[70005:]
