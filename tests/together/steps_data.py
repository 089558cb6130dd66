# SPDX-License-Identifier: Apache-2.0
"""Steps that open a file by name, read or change its content, and close it."""
import errno
import os
import time

import allowances
import system
from compare import read_file, same_content
from generate import LARGEST
from model import FILE, READ, WRITE
from rig import PATIENCE
from run import ALWAYS, payload, step
from system import KEEP_SIZE, PUNCH_HOLE, ZERO_RANGE, closing
from verdict import Refused, expect, require


def open_existing(run, mount, user, path, flags):
    access = {os.O_RDONLY: READ, os.O_WRONLY: WRITE, os.O_RDWR: READ | WRITE}[flags & os.O_ACCMODE]
    with run.call(user, run.model.may_access(user, path, access)):
        return os.open(run.at(mount, path), flags)


def open_or_create(run, mount, user, path, flags):
    node = run.entry(path, FILE)
    if node:
        fd = open_existing(run, mount, user, path, flags)
        if flags & os.O_TRUNC:
            run.truncate(node, 0)
        return fd, node
    with run.call(user, run.model.may_change_entry(user, path), run.quota_errors([path], entries=1)):
        fd = os.open(run.at(mount, path), flags | os.O_CREAT | os.O_EXCL, 0o664)
    node = run.model.create(path, FILE, 0o664, user)
    node.inode = os.fstat(fd).st_ino
    return fd, node


def write_all(run, fd, node, offset, data):
    """An @offset of None appends. A write may be short, but one that returns an error must have changed nothing."""
    node.mtime = None
    while data:
        at = len(node.data) if offset is None else offset
        try:
            with run.call(may_fail=run.growth_errors(node, at + len(data))):
                written = os.write(fd, data) if offset is None else os.pwrite(fd, data, at)
        except Refused:
            same_content(read_file('/proc/self/fd/%d' % fd), node, 'a refused write is readable', run.model.names_of(node))
            expect(run.growth_errors(node, at + 1), 'a write that fits in part was refused', run.model.names_of(node))
            raise
        node.write(at, data[:written])
        data, offset = data[written:], None if offset is None else at + written


def until_size_is_known(handle, attempt):
    """Call attempt(), which uses the kernel's size of the file that @handle has open, and returns nothing if that is too small."""
    deadline, result = time.monotonic() + PATIENCE / 4, attempt()
    if allowances.CACHED_SIZE.covers(not result and handle.changed_elsewhere):
        while not (result := attempt()) and time.monotonic() < deadline:
            time.sleep(0.05)
    return result


def copy_range(run, source_fd, source, fd, node, start, to, size, call='copy_file_range', handle=None):
    def attempt():
        if call == 'sendfile':
            os.lseek(fd, to, os.SEEK_SET)
            return os.sendfile(fd, source_fd, start, size)
        return os.copy_file_range(source_fd, fd, size, start, to)

    node.mtime, node.sharing = None, max(node.sharing, source.sharing + 1)
    source.sharing += 1
    while size:
        wanted = source.data[start:start + size]
        with run.call(may_fail=run.growth_errors(node, to + len(wanted))):
            copied = until_size_is_known(handle, attempt) if handle and wanted else attempt()
        expect(min(1, len(wanted)) <= copied <= len(wanted), call + ' returned a wrong count', '%d of %d bytes' % (copied, len(wanted)))
        if not copied:
            break
        node.write(to, wanted[:copied])
        start, to, size = start + copied, to + copied, size - copied


@step('data', 12, path='target', how=['in place'] * 4 + ['fsync', 'fsync', 'append', 'replace', 'replace'])
def write(run, mount, user, path, offset, size, seed, how):
    require(how != 'append' or not run.entry(path, FILE) or len(run.model.find(path).data) < LARGEST)
    fd, node = open_or_create(run, mount, user, path, os.O_WRONLY | {'append': os.O_APPEND, 'replace': os.O_TRUNC}.get(how, 0))
    with closing(fd):
        write_all(run, fd, node, {'append': None, 'replace': 0}.get(how, offset), payload(seed, size))
        if how == 'fsync':
            os.fsync(fd)


@step('data', 5, ALWAYS, path='source')
def read(run, mount, user, path):
    node = run.existing(path, FILE)
    with run.call(user, run.model.may_access(user, path, READ)):
        content = read_file(run.at(mount, path))
    same_content(content, node, 'wrong content', path)


@step('data', 5, ALWAYS, path='file', size='new_size')
def truncate(run, mount, user, path, size):
    node = run.existing(path, FILE)
    require(node.unsynced is None)
    with run.call(user, run.model.may_access(user, path, WRITE), run.growth_errors(node, size)):
        os.truncate(run.at(mount, path), size)
    run.truncate(node, size)


FALLOCATE_MODES = {'allocate': 0, 'punch': PUNCH_HOLE | KEEP_SIZE, 'zero': ZERO_RANGE, 'zero within': ZERO_RANGE | KEEP_SIZE}


@step('data', 3, path='file', how=list(FALLOCATE_MODES))
def fallocate(run, mount, user, path, offset, size, how):
    node, mode = run.existing(path, FILE), FALLOCATE_MODES[how]
    end = min(offset + size, len(node.data)) if mode & KEEP_SIZE else offset + size
    with closing(open_existing(run, mount, user, path, os.O_WRONLY)) as fd, run.call(may_fail=run.growth_errors(node, end)):
        system.fallocate(fd, mode, offset, size)
    start = len(node.data) if how == 'allocate' else offset
    node.write(start, bytes(max(0, end - start)))


@step('data', 1, ALWAYS, path='source')
def seek_holes(run, mount, path):
    """Whatever SEEK_DATA skips must be zeros."""
    node, offset = run.existing(path, FILE), 0
    require(node.unsynced is None)
    with closing(os.open(run.at(mount, path), os.O_RDONLY)) as fd:
        while offset < len(node.data):
            try:
                data = os.lseek(fd, offset, os.SEEK_DATA)
            except OSError as error:
                if error.errno != errno.ENXIO:
                    raise
                data = len(node.data)
            expect(node.data.count(0, offset, data) == data - offset, 'data in a hole', '%s: bytes %d to %d' % (path, offset, data))
            offset = os.lseek(fd, data, os.SEEK_HOLE) if data < len(node.data) else data


@step('copies', 3, path='target')
def copy(run, mount, user, source, path):
    """Copy a whole file as cp does, which makes a clone if the file is large."""
    original = run.existing(source, FILE)
    require(run.entry(path, FILE) is not original)
    with closing(open_existing(run, mount, user, source, os.O_RDONLY)) as source_fd:
        fd, node = open_or_create(run, mount, user, path, os.O_WRONLY | os.O_TRUNC)
        with closing(fd):
            copy_range(run, source_fd, original, fd, node, 0, 0, 1 << 30)


@step('copies', 2, start='offset', path='target', to='offset')
def copy_part(run, mount, user, source, start, path, to, size):
    original = run.existing(source, FILE)
    require(run.entry(path, FILE) is not original)
    with closing(open_existing(run, mount, user, source, os.O_RDONLY)) as source_fd:
        fd, node = open_or_create(run, mount, user, path, os.O_WRONLY)
        with closing(fd):
            copy_range(run, source_fd, original, fd, node, start, to, size)
