# SPDX-License-Identifier: Apache-2.0
"""Steps on descriptors, mappings and locks that stay open while other clients change the file and daemons fail.

None of them calls fstat before it reads, because that would refresh what the kernel has cached.
"""
import errno
import fcntl
import mmap
import os
import struct

from compare import same_bytes, same_content
from generate import BLOCK
from model import FILE, Deleted
from run import ALWAYS, Handle, payload, step
from steps_data import copy_range, open_existing, open_or_create, until_size_is_known, write_all
from system import closing
from verdict import expect, require

WHOLE_FILE = 'flock'    # in place of the number of a byte that is locked with fcntl


def set_lock(fd, what, mode, wait=False):
    if what == WHOLE_FILE:
        operation = {'shared': fcntl.LOCK_SH, 'exclusive': fcntl.LOCK_EX, None: fcntl.LOCK_UN}[mode]
        fcntl.flock(fd, operation | (0 if wait else fcntl.LOCK_NB))
    else:
        kind = {'shared': fcntl.F_RDLCK, 'exclusive': fcntl.F_WRLCK, None: fcntl.F_UNLCK}[mode]
        fcntl.fcntl(fd, fcntl.F_OFD_SETLKW if wait else fcntl.F_OFD_SETLK, struct.pack('hhqqi4x', kind, os.SEEK_SET, what, 1, 0))


@step('handles', 5, path='file', slot='free_slot')
def hold(run, mount, user, path, slot):
    node = run.existing(path, FILE)
    require(slot not in run.handles)
    run.handles[slot] = Handle(open_existing(run, mount, user, path, os.O_RDWR), node, mount, node.data)


@step('handles', 1.5)
def release(run, slot):
    """Unlocks explicitly, because other mounts may see a lock for a moment after the close that ends it."""
    handle = run.handle(slot)
    for what in handle.locks:
        set_lock(handle.fd, what, None)
    run.handles.pop(slot).close()


@step('handles', 5, ALWAYS)
def read_held(run, slot, beyond):
    """Ask for the whole file and @beyond bytes more in one call."""
    handle = run.handle(slot)
    node = handle.node
    content = os.pread(handle.fd, len(node.unsynced or node.data) + beyond, 0)
    same_content(content, node, 'wrong content through an open descriptor', run.model.names_of(node))
    handle.last_read = node.data


@step('handles', 4)
def write_held(run, slot, offset, size, seed):
    handle = run.handle(slot)
    write_all(run, handle.fd, handle.node, offset, payload(seed, size))


@step('handles', 1.5, size='new_size')
def truncate_held(run, slot, size):
    handle = run.handle(slot)
    with run.call(may_fail=run.growth_errors(handle.node, size)):
        os.ftruncate(handle.fd, size)
    if size == 0 and handle.node.data and not run.model.names_of(handle.node):
        for tree in [entry.node for entry in run.model.all_deleted()]:     # In a tree that was deleted whole, it still has its name.
            tree.trash += [Deleted(entry.name, handle.node.copy(), False, len(run.steps))
                           for entry in tree.trash if entry.node is handle.node and entry.whole]
    run.truncate(handle.node, size)


@step('handles', 1)
def fsync_held(run, slot):
    os.fsync(run.handle(slot).fd)


@step('handles', 1, ALWAYS)
def stat_held(run, slot):
    handle = run.handle(slot)
    node, status = handle.node, os.fstat(handle.fd)
    expect(len(node.data) <= status.st_size <= len(node.unsynced or node.data), 'wrong size of an open file',
           '%d instead of %d' % (status.st_size, len(node.data)))


@step('copies', 1, path='target', call=['copy_file_range', 'sendfile'])
def copy_held(run, slot, user, path, call):
    handle = run.handle(slot)
    require(run.entry(path, FILE) is not handle.node)
    fd, node = open_or_create(run, handle.mount, user, path, os.O_WRONLY | os.O_TRUNC)
    with closing(fd):
        copy_range(run, handle.fd, handle.node, fd, node, 0, 0, 1 << 30, call, handle)


def copy_out(view, fd):
    try:
        return os.pwrite(fd, view, 0) == len(view)
    except OSError as error:
        if error.errno != errno.EFAULT:
            raise
        return False


@step('mappings', 3, store=[False, True])
def use_mapping(run, slot, offset, size, seed, store):
    """Read a shared mapping that lasts as long as its descriptor, and optionally store into it and msync.

    The kernel does the copying, so that a page that cannot be faulted in causes an error instead of SIGBUS.
    """
    handle = run.handle(slot)
    node = handle.node
    require(node.data)
    if not handle.mapping:
        handle.mapping = mmap.mmap(handle.fd, len(node.data))
    end = min(len(node.data), len(handle.mapping))
    start = offset % end
    size = min(size, end - start, 32 * BLOCK)
    with memoryview(handle.mapping) as whole, whole[start:start + size] as view, closing(os.memfd_create('buffer')) as buffer:
        expect(until_size_is_known(handle, lambda: copy_out(view, buffer)), 'a mapping faults within the file', 'from byte %d' % start)
        same_bytes(os.pread(buffer, size, 0), node.data[start:start + size], 'wrong content in a mapping', 'from byte %d' % start)
        if store:
            os.pwrite(buffer, payload(seed, size), 0)
            expect(os.preadv(buffer, [view], 0) == size, 'cannot store into a mapping', 'from byte %d' % start)
            handle.mapping.flush()
            node.write(start, payload(seed, size))


@step('locks', 6, what=[0, 0, 1, WHOLE_FILE], mode=['shared', 'exclusive', 'exclusive'])
def toggle_lock(run, slot, what, mode):
    handle = run.handle(slot)
    if handle.locks.pop(what, None):
        return set_lock(handle.fd, what, None)
    others = [other.locks[what] for other in run.handles.values() if other.node is handle.node and what in other.locks]
    conflict = bool(others) and 'exclusive' in (mode, *others)
    with run.call(may_fail=[errno.EAGAIN] if conflict else []):
        set_lock(handle.fd, what, mode)
    expect(not conflict, 'conflicting locks', '%s lock granted beside %s' % (mode, others))
    handle.locks[what] = mode
