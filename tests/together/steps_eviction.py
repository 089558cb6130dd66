# SPDX-License-Identifier: Apache-2.0
"""Evicts a third client that holds a lock and has buffered data, or takes its volume, and checks that it can change nothing more."""
import contextlib
import errno
import fcntl
import json
import os

from cluster import may_fail_with
from compare import read_file, same_content
from generate import BLOCK
from model import FILE
from mount_message import BUSY, CLAIM, RELEASE, SHARE, change_owner
from rig import PATIENCE
from run import payload, step
from system import KEEP_SIZE, PUNCH_HOLE, closing, fallocate, launch
from verdict import expect, require


def evict(run, client):
    sessions = json.loads(run.tercet('client', 'list', '--json'))['clients']
    run.tercet('client', 'evict', str(max(session['id'] for session in sessions if session['mount'] == client.path)))


def try_to_change(fd, path):
    """A call that precedes the client's next session may be buffered, so only the sync after it has to fail."""
    for call, *args in ((os.pwrite, fd, b'late', 0), (fallocate, fd, PUNCH_HOLE | KEEP_SIZE, 0, BLOCK), (os.ftruncate, fd, 1)):
        with contextlib.suppress(OSError):
            call(*args)
    expect(may_fail_with(errno.EIO, os.fsync, fd), 'an evicted client can sync', path)
    expect(may_fail_with(errno.EROFS, os.unlink, path), 'an evicted client can delete', path)


@step('eviction', 0.5, path='file', fault='maybe_fault')
def evict_writer(run, mount, path, offset, seed, fault):
    """The buffered write lies within one block, so the eviction keeps either all of it or none."""
    node = run.existing(path, FILE)
    require(node.data and node.unsynced is None and not any(handle.locks for handle in run.handles.values() if handle.node is node))
    start = offset % len(node.data)
    data = payload(seed, min(BLOCK - start % BLOCK, len(node.data) - start))
    client = run.rig.mount_with('evicted', wait=True)
    there = os.path.join(client.path, run.top, path)
    fd = os.open(there, os.O_RDWR)
    try:
        fcntl.flock(fd, fcntl.LOCK_EX)
        os.pwrite(fd, data, start)
        if fault:
            run.rig.inject(fault, mount, 0)
        evict(run, client)
        with closing(os.open(run.at(mount, path), os.O_RDONLY)) as successor:
            fcntl.flock(successor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            node.write(start, data if os.pread(successor, len(data), start) == data else node.data[start:start + len(data)])
            try_to_change(fd, there)
            fcntl.flock(successor, fcntl.LOCK_UN)
        same_content(read_file(there), node, 'an evicted client reads wrong content', path)
    finally:
        with contextlib.suppress(OSError):
            os.close(fd)
    launch(client.umount, PATIENCE)
    same_content(read_file(run.at(mount, path)), node, 'an evicted client has changed a file', path)


@step('eviction', 0.5, path='file', fault='maybe_fault')
def move_volume(run, mount, path, offset, seed, fault):
    """A third client owns the whole tree, and releases it with a lock and buffered data. The tree is shared again afterwards."""
    node = run.existing(path, FILE)
    require(node.data and node.unsynced is None and not any(handle.locks for handle in run.handles.values() if handle.node is node))
    start = offset % len(node.data)
    data = payload(seed, min(BLOCK - start % BLOCK, len(node.data) - start))
    client = run.rig.mount_with('former', wait=True)
    old, new = os.path.join(client.path, run.top), run.at(mount, '')
    claims = change_owner(old, CLAIM), change_owner(new, CLAIM)
    expect(claims == (0, BUSY), 'a volume does not have exactly one owner', claims)
    with closing(os.open(os.path.join(old, path), os.O_RDWR)) as fd:
        fcntl.flock(fd, fcntl.LOCK_EX)
        os.pwrite(fd, data, start)
        node.write(start, data)
        if fault:
            run.rig.inject(fault, mount, 0)
        expect(change_owner(old, RELEASE) == change_owner(new, CLAIM) == change_owner(new, SHARE) == 0, 'a volume does not move', path)
        with closing(os.open(run.at(mount, path), os.O_RDONLY)) as successor:
            fcntl.flock(successor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            fcntl.flock(successor, fcntl.LOCK_UN)
        for call, *args in (os.pwrite, fd, b'late', 0), (os.ftruncate, fd, 1), (os.unlink, os.path.join(old, path)):
            expect(may_fail_with(errno.EROFS, call, *args), 'a former owner can ' + call.__name__, path)
    same_content(read_file(os.path.join(old, path)), node, 'a former owner reads wrong content', path)
    launch(client.umount, PATIENCE)
    same_content(read_file(run.at(mount, path)), node, 'a former owner has changed a file', path)
