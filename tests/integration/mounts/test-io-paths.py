#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""The paths on which the kernel acts on its cached size, in circumstances that tests/differential does not draw: a daemon that cannot see
its callers, a mount that has been moved or detached, mappings under byte-range locks, and the writeback of their pages.
"""
import concurrent.futures
import contextlib
import ctypes
import errno
import fcntl
import itertools
import mmap
import multiprocessing
import os
import signal
import struct
import subprocess
import sys
import time

import suite
from callers import run_as
from cluster import Cluster, Mount, fails_with, isolate_mounts, may_fail_with, need_fuse, need_root, sh, wait_until, write

sys.path.append(os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'together'))
import ways  # noqa: E402

suite.declare('long')

MIB = 1 << 20
USER = 2001
libc = ctypes.CDLL(None, use_errno=True)


@contextlib.contextmanager
def opened(path, flags, **options):
    fd = os.open(path, flags, 0o644, **options)
    try:
        yield fd
    finally:
        os.close(fd)


def content(path):
    with open(path, 'rb') as f:
        return f.read()


def blind_mount(c, name):
    """The daemon has a PID namespace of its own, as in a container, so it learns nothing about its callers."""
    mount = Mount(c, os.path.join(c.dir, name))
    mount.args = ['unshare', '--pid', '--fork', '--kill-child', *mount.args]
    c.mounts.append(mount)
    mount.mount()
    return mount


def refused_direct_writes(mine, theirs, blind):
    """Both paths lead to one file below a quota of 5 MiB. The first part of each refused call fits."""
    data = os.urandom(4 * MIB)
    with opened(mine, os.O_WRONLY | os.O_CREAT | os.O_DIRECT) as fd:
        with open(theirs, 'r+b') as f:
            f.write(data)
        assert fails_with(errno.EDQUOT, os.pwrite, fd, mmap.mmap(-1, 2 * MIB), 4 * MIB)
        assert content(theirs) == data, 'the failed write left %d bytes' % os.path.getsize(theirs)

        os.fstat(fd)
        os.truncate(theirs, 100)
        assert fails_with(errno.EDQUOT, os.pwrite, fd, mmap.mmap(-1, MIB), 6 * MIB)
        assert content(theirs) == data[:100], 'the failed write restored the old size'  # Promise: failed-write, quota-write

        os.ftruncate(fd, 0)
        write(theirs, data)
        # The kernel sends exactly the request with which it undoes a write, so only the system call shows the difference.
        if blind:
            assert fails_with(errno.EIO, os.ftruncate, fd, 0) and content(theirs) == data
        os.ftruncate(fd, 0)
        assert content(theirs) == b''


def truncate_after_short_append(mine, theirs):
    """Mail servers and Redis remove a partial record this way."""
    write(theirs, bytes(5 * MIB - 8192))
    with opened(mine, os.O_WRONLY | os.O_APPEND) as fd:
        assert 0 < os.write(fd, b'x' * 65536) < 65536
        os.ftruncate(fd, 5 * MIB - 8192)
        assert content(theirs) == bytes(5 * MIB - 8192)
        os.write(fd, b'x' * 65536)
        assert fails_with(errno.EDQUOT, os.write, fd, b'x')
        os.ftruncate(fd, 0)
        assert content(theirs) == b''


@suite.case
def failed_writes(c, near, far):
    for n, mount in enumerate((near, blind_mount(c, 'blind'))):
        os.mkdir('%s/quota-%d' % (far.path, n))
        c.tercet('quota', 'set', '%s/quota-%d' % (far.path, n), '--bytes=5M')
        paths = ['%s/quota-%d/file' % (m.path, n) for m in (mount, far)]
        refused_direct_writes(*paths, blind=mount is not near)
        truncate_after_short_append(*paths)


@suite.case
def bad_buffer(c, near, far):
    """The kernel undoes this write without having sent it."""
    with opened(near.path + '/fault', os.O_WRONLY | os.O_CREAT | os.O_DIRECT) as fd:
        write(far.path + '/fault', b'theirs')
        assert libc.write(fd, None, ctypes.c_size_t(4096)) == -1 and ctypes.get_errno() == errno.EFAULT
    assert content(far.path + '/fault') == b'theirs'
    for way, flag in itertools.product(sorted(set(ways.ASYNCHRONOUS) - ways.unavailable()), (os.O_DIRECT, os.O_APPEND)):
        name, library = '/fault-%s-%d' % (way, flag), ways.async_library()
        with opened(near.path + name, os.O_WRONLY | os.O_CREAT | flag) as fd:
            write(far.path + name, b'theirs')
            arguments = True, fd, struct.pack('PN', 4096, 4096), 0, ctypes.c_int64(0), 0
            result = library.transfer_aio(*arguments) if way == 'aio' else library.transfer_uring(*arguments, way == 'uring-worker')
        assert (result, content(far.path + name)) == (-errno.EFAULT, b'theirs'), (name, result)


def iovec(data):
    """Returns a struct iovec, and the aligned buffer that it points to."""
    buffer = ways.aligned_copy(data, 0)
    return struct.pack('PN', ctypes.addressof(ctypes.c_char.from_buffer(buffer)), len(data)), buffer


@suite.case
def overwrite_beside_append(c, near, far):
    """By the time that the daemon looks at the thread which submitted an asynchronous overwrite, that thread is appending."""
    first, last = iovec(b'H' * 4096), iovec(b'b' * 4096)
    for n in range(0 if 'aio' in ways.unavailable() else 20):
        with opened('%s/header-%d' % (near.path, n), os.O_RDWR | os.O_CREAT | os.O_DIRECT) as fd:
            os.write(fd, ways.aligned_copy(b'a' * 4096, 0))
            assert ways.async_library().overwrite_and_append(fd, first[0], last[0]) == 8192
        assert content('%s/header-%d' % (far.path, n))[::4096] == b'Hb'


@suite.case
def permissions_of_growing_file(c, near, far):
    """An update of the size makes the kernel discard the attributes that it is waiting for, including the mode."""
    def may_open():
        return not may_fail_with(errno.EACCES, content, '/proc/self/fd/%d' % reader)

    with opened(far.path + '/private', os.O_WRONLY | os.O_CREAT) as writer, opened(near.path + '/private', os.O_RDONLY) as reader:
        for mode in (0o644, 0o600) * 3:
            os.fchmod(writer, mode)
            os.write(writer, b'more')
            assert run_as(may_open, USER) == (mode == 0o644), oct(mode)


def follows_size(root, far, name):
    """The file shrinks and grows under a descriptor and a mapping in the directory @root."""
    with opened(far.path + '/' + name, os.O_RDWR | os.O_CREAT) as writer, opened(name, os.O_RDWR, dir_fd=root) as fd:
        os.ftruncate(writer, 4096)
        with mmap.mmap(fd, 4096) as mapping, open(os.memfd_create('copy')) as copy:
            for size in (100, 1100, 300, 4000):
                os.ftruncate(writer, size)
                fcntl.flock(fd, fcntl.LOCK_EX)
                assert os.sendfile(copy.fileno(), fd, 0, 8192) == size, name
                mapping[size - 5:size] = b'store'
                fcntl.flock(fd, fcntl.LOCK_UN)
                mapping.flush()
                assert os.pread(writer, 10, size - 5) == b'store', name
        os.ftruncate(writer, 10)
        fcntl.flock(fd, fcntl.LOCK_EX)
        fcntl.fcntl(fd, fcntl.F_SETFL, os.O_APPEND)
        os.write(fd, b'x')
        assert os.lseek(fd, 0, os.SEEK_CUR) == 11, name


@suite.case
def moved_mount(c, near, far):
    mount = c.mount('old/mount')
    os.rename(c.dir + '/old', c.dir + '/new')
    mount.path = c.dir + '/new/mount'
    successor = c.mount('old/mount')
    with opened(mount.path, os.O_RDONLY) as root:
        follows_size(root, far, 'moved')
        os.kill(mount.served_by(), signal.SIGKILL)
        follows_size(root, far, 'taken-over')
    mount.stop()
    assert not mount.is_mounted() and successor.is_mounted()


@suite.case
def detached_mount(c, near, far):
    mount = c.mount('detached')
    with opened(mount.path, os.O_PATH) as root:
        sh('mount -t tmpfs cover ' + mount.path)
        try:
            follows_size(root, far, 'covered')
        finally:
            sh('umount ' + mount.path)
        subprocess.run(['umount', '-i', '-l', mount.path], check=True)
        successor = c.mount('detached')
        follows_size(root, far, 'detached')
        mount.stop()
    assert successor.is_mounted()


@suite.case
def bound_mount(c, near, far):
    """Only a bind mount is left, and stat gives the daemon no descriptor to borrow."""
    mount, bound = c.mount('original'), c.dir + '/bound'
    sh('mkdir {1} && mount -i --bind {0} {1} && umount -i {0}'.format(mount.path, bound))
    try:
        write(far.path + '/bound', bytes(10000))
        with opened(bound + '/bound', os.O_RDONLY):
            os.truncate(far.path + '/bound', 100)
            assert sh('stat -c %%s %s/bound' % bound).strip() == '100'
    finally:
        sh('umount -i ' + bound)
    assert not mount.said('cannot update the file size')


def run_together(*jobs):
    """Each job is a function and its arguments, to which a barrier is added."""
    context = multiprocessing.get_context('fork')
    ready = context.Barrier(len(jobs))
    workers = [context.Process(target=job[0], args=(*job[1:], ready), daemon=True) for job in jobs]
    for worker in workers:
        worker.start()
    wait_until('the workers', lambda: not any(worker.is_alive() for worker in workers), 500)
    assert [worker.exitcode for worker in workers] == [0] * len(jobs)


@suite.case
def slow_followers(c, near, far):
    """Readers of low priority are delayed inside the kernel while they hold the last page of a log."""
    line, lines, writers = b'x' * 100 + b'\n', 500, (near, near, far)

    def append(mount, ready):
        with opened(mount.path + '/log', os.O_WRONLY | os.O_APPEND) as fd:
            ready.wait()
            for _ in range(lines):
                os.write(fd, line)
                time.sleep(0.0001)

    def follow(ready):
        seen = b''
        os.nice(19)
        with opened(near.path + '/log', os.O_RDONLY) as fd:
            ready.wait()
            while len(seen) < len(line) * lines * len(writers):
                seen += os.read(fd, 65536)
                time.sleep(0.0001)
        assert seen == line * lines * len(writers), '%d zeros' % seen.count(0)

    write(near.path + '/log', b'')
    run_together(*[(append, mount) for mount in writers], *[(follow,)] * 4)


@suite.case
def mapping_follows_fstat(c, near, far):
    """The kernel raises its size only at the end of a write, but fstat reports each part that the daemon has accepted."""
    path, total = near.path + '/growing', 32 * MIB

    def extend(ready):
        with opened(path, os.O_WRONLY) as fd:
            ready.wait()
            for _ in range(8):
                os.write(fd, b'x' * (total // 8))

    def touch_the_end(ready):
        with ways.Descriptor(os.open(path, os.O_RDONLY)) as reader:
            ready.wait()
            size = 0
            while size < total:
                size = os.fstat(reader.fd).st_size
                assert not size or reader.read('mapping', size - 1, 1) == b'x', size

    write(path, b'')
    run_together((extend,), (touch_the_end,))


def count_under_locks(path, slot, rounds, ready):
    """Increments a counter of its own and a common one, which share a page but not a lock."""
    with opened(path, os.O_RDWR) as fd:
        counters = memoryview(mmap.mmap(fd, 4096)).cast('Q')
        assert counters[slot] == 0
        ready.wait()
        for _ in range(rounds):
            fcntl.lockf(fd, fcntl.LOCK_EX, 8, 8 * slot)
            counters[slot] += 1
            fcntl.lockf(fd, fcntl.LOCK_EX, 8, 0)
            counters[0] += 1
            fcntl.lockf(fd, fcntl.LOCK_UN, 8, 0)
            counters[slot] += 1
            fcntl.lockf(fd, fcntl.LOCK_UN, 8, 8 * slot)


@suite.case
def stores_to_one_page(c, near, far):
    rounds, mounts = 60, (near, near, far, far)
    write(near.path + '/counters', bytes(4096))
    run_together(*[(count_under_locks, m.path + '/counters', n, rounds) for n, m in enumerate(mounts, 1)])
    counters = list(memoryview(content(far.path + '/counters')).cast('Q')[:5])
    assert counters == [4 * rounds] + [2 * rounds] * 4, counters  # Promise: unlock-flushes, mapped-stores


@suite.case
def stores_under_concurrent_locks(c, near, far):
    """Both clients have the page cached, and both hold their locks while they store."""
    write(near.path + '/page', b'....')
    with opened(near.path + '/page', os.O_RDWR) as a, opened(far.path + '/page', os.O_RDWR) as b:
        with mmap.mmap(a, 4) as first, mmap.mmap(b, 4) as second:
            assert first[:] == second[:] == b'....'
            fcntl.lockf(a, fcntl.LOCK_EX, 2, 0)
            first[0:1] = b'a'
            fcntl.lockf(b, fcntl.LOCK_EX, 2, 2)
            second[2:3] = b'c'
            first[1:2] = b'b'
            second[3:4] = b'd'
            for fd in (a, b):
                fcntl.lockf(fd, fcntl.LOCK_UN)
            for fd, mapping in ((a, first), (b, second)):
                fcntl.lockf(fd, fcntl.LOCK_SH)
                assert mapping[:] == b'abcd', mapping[:]


@suite.case
def mapped_after_locking(c, near, far):
    """The locks are taken through descriptors that cannot be mapped, while both clients have the page cached."""
    paths = [mount.path + '/late' for mount in (near, far)]
    write(paths[0], b'..')
    with contextlib.ExitStack() as stack:
        lockers = [stack.enter_context(opened(path, os.O_WRONLY)) for path in paths]
        assert [content(path) for path in paths] == [b'..'] * 2
        for n, fd in enumerate(lockers):
            fcntl.fcntl(fd, fcntl.F_OFD_SETLKW, struct.pack('hhqqi4x', fcntl.F_WRLCK, os.SEEK_SET, n, 1, 0))
        mappings = [stack.enter_context(mmap.mmap(stack.enter_context(opened(path, os.O_RDWR)), 2)) for path in paths]
        mappings[0][0:1], mappings[1][1:2] = b'a', b'b'
        for mapping in mappings:
            mapping.flush()
    assert [content(path) for path in paths] == [b'ab'] * 2


@suite.case
def locks_beyond_the_end(c, near, far):
    """SQLite reserves a database this way, and other clients keep reading. Neither may lose its cached pages to the other."""
    def both_have_the_page():
        assert [os.pread(fd, 4, 0) for fd in (a, b)] == [b'data'] * 2
        return is_cached(a) and is_cached(b)

    write(near.path + '/reserved', b'data')
    with opened(near.path + '/reserved', os.O_RDWR) as a, opened(far.path + '/reserved', os.O_RDWR) as b:
        fcntl.lockf(a, fcntl.LOCK_EX, 1, (1 << 30) + 1)
        fcntl.lockf(b, fcntl.LOCK_SH, 510, (1 << 30) + 2)
        wait_until('both clients cache the page', both_have_the_page, 60)


def is_cached(fd):
    """Python's mmap module would close a duplicate of the descriptor, which releases the process's locks."""
    libc.mmap.restype = ctypes.c_void_p
    resident, one = ctypes.c_ubyte(), ctypes.c_size_t(1)
    address = ctypes.c_void_p(libc.mmap(None, one, mmap.PROT_READ, mmap.MAP_SHARED, fd, ctypes.c_long(0)))
    assert libc.mincore(address, one, ctypes.byref(resident)) == 0 and libc.munmap(address, one) == 0
    return bool(resident.value & 1)


@contextlib.contextmanager
def sparse_mapping(path, size):
    with opened(path, os.O_RDWR | os.O_CREAT) as fd:
        os.ftruncate(fd, size)
        with mmap.mmap(fd, size) as mapping:
            yield fd, mapping


def read_directly(source, mapping, disturb, mount, disturbers=1):
    """Calls @disturb again and again during the read. A deadlock can only be ended by aborting the mount."""
    def disturber():
        while not reading.done():
            disturb()

    with opened(source, os.O_RDONLY | os.O_DIRECT) as fd, concurrent.futures.ThreadPoolExecutor() as pool:
        reading = pool.submit(os.preadv, fd, [mapping], 0)
        disturbing = [pool.submit(disturber) for _ in range(disturbers)]
        if concurrent.futures.wait([reading, *disturbing], 60).not_done:
            mount.abort()
        assert reading.result() == len(mapping)
        for future in disturbing:
            future.result()


@suite.case
def direct_read_into_mapping(c, near, far):
    """The pages are pinned meanwhile. If they were invalidated, the data would go to pages that no longer belong to the file."""
    data = b'x' * 8 * MIB
    write(far.path + '/source', data)
    for n, source in enumerate((far, near) * 2):
        with sparse_mapping('%s/pinned%d' % (near.path, n), len(data)) as (fd, mapping):
            read_directly(source.path + '/source', mapping,
                          lambda: (os.fstat(fd), os.lseek(fd, 0, os.SEEK_HOLE), os.utime(fd, (1, 1))), near)
            mapping.flush()
        assert content('%s/pinned%d' % (far.path, n)) == data


@suite.case
def direct_read_during_recalls(c, near, far):
    """The read must end, and deliver its data although the pages of its buffer are invalidated."""
    write(far.path + '/recalled-source', b'x' * 8 * MIB)
    for n in range(4):
        name = '/recalled%d' % n
        with sparse_mapping(near.path + name, 8 * MIB) as (_, mapping), opened(far.path + name, os.O_WRONLY) as theirs:
            read_directly(near.path + '/recalled-source', mapping, lambda: (os.pwrite(theirs, b'y', 9 * MIB), time.sleep(0.02)), near)
            assert mapping[:] == b'x' * 8 * MIB


@suite.case
def direct_read_during_msync(c, near, far):
    """A store or an msync keeps a page locked until an earlier writeback of that page has been answered."""
    def store_and_sync():
        ctypes.memset(address, data[0], len(data))
        assert libc.msync(address, ctypes.c_size_t(len(data)), 4) == 0  # MS_SYNC; mmap.flush() would block the other threads.

    data = b'x' * 8 * MIB
    write(far.path + '/synced-source', data)
    with sparse_mapping(near.path + '/synced', len(data)) as (_, mapping):
        address = ctypes.c_void_p(ctypes.addressof(ctypes.c_char.from_buffer(mapping)))
        for _ in range(4):
            read_directly(near.path + '/synced-source', mapping, store_and_sync, near, disturbers=2)
    assert content(far.path + '/synced') == data


@suite.case
def writeback_keeps_pages(c, near, far):
    """A daemon that may not open files by handle has to use another way. The root directory is locked during the rename."""
    weak = Mount(c, c.dir + '/weak')
    weak.args = ['setpriv', '--bounding-set=-dac_read_search', *weak.args]
    c.mounts.append(weak)
    for mount in (near, weak.mount()):
        name = '/kept-' + os.path.basename(mount.path)
        write(mount.path + name, 'old')
        with sparse_mapping(mount.path + name + '.new', MIB) as (fd, mapping):
            mapping[:3] = b'new'
            assert os.fstat(fd).st_blocks > 0 and is_cached(fd)
            assert (os.lseek(fd, 0, os.SEEK_DATA), os.lseek(fd, 0, os.SEEK_HOLE)) == (0, mmap.PAGESIZE) and is_cached(fd)
            mapping[:3] = b'NEW'
            os.rename(mount.path + name + '.new', mount.path + name)
            assert is_cached(fd)
            os.utime(fd, (1, 1))
            os.mkdir(mount.path + '/.snapshots' + name)
            assert is_cached(fd) and content(far.path + name)[:3] == b'NEW'
    weak.umount()


def collects_stores(root, far, name):
    """Each call depends on a store that is still in a dirty page. @root is a descriptor of the mount's root."""
    def path(suffix):
        return '/proc/self/fd/%d/%s' % (root, suffix)

    write(path(name), 'old')
    with sparse_mapping(path(name + '.new'), MIB) as (fd, mapping):
        mapping[MIB // 2] = 1
        assert os.lseek(fd, MIB // 2, os.SEEK_DATA) == MIB // 2 and os.lseek(fd, MIB // 2, os.SEEK_HOLE) > MIB // 2
        mapping[:4] = b'time'
        os.utime(fd, (1, 1))
        mapping.flush()
        assert os.fstat(fd).st_mtime == 1, 'the store has replaced the time that was set after it'
        mapping[:4] = b'move'
        os.rename(path(name + '.new'), path(name))
        assert os.fstat(fd).st_mtime != 1, 'the rename has left the store in its page'
        mapping[:4] = b'snap'
        os.mkdir(path('.snapshots/' + name))
        assert content('%s/.snapshots/%s/%s' % (far.path, name, name))[:4] == b'snap'


@suite.case
def stores_without_path(c, near, far):
    """No path leads the daemon to its mount, and it cannot borrow a descriptor from its callers either."""
    mount = blind_mount(c, 'pathless')
    with opened(mount.path, os.O_PATH) as root:
        sh('mount -t tmpfs cover ' + mount.path)
        try:
            collects_stores(root, far, 'stores-covered')
        finally:
            sh('umount ' + mount.path)
        subprocess.run(['umount', '-i', '-l', mount.path], check=True)
        collects_stores(root, far, 'stores-detached')


@suite.case
def writeback_beside_stalled_read(c, near, far):
    """Nothing waits for a page that is locked under a READ."""
    with opened(far.path + '/stalled', os.O_WRONLY | os.O_CREAT) as fd:
        os.pwrite(fd, b'x', 8 * MIB)
        os.ftruncate(fd, 16 * MIB)
        os.fsync(fd)
    os.mkdir(near.path + '/unrelated')
    nodes = [daemon for name, daemon in c.daemons.items() if name.startswith('storage')]
    with opened(near.path + '/stalled', os.O_RDWR) as fd, concurrent.futures.ThreadPoolExecutor() as pool:
        os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_RANDOM)
        assert os.pread(fd, 1, 0) == os.pread(fd, 1, 15 * MIB) == bytes(1)
        try:
            for node in nodes:
                node.signal(signal.SIGSTOP)
            os.posix_fadvise(fd, 8 * MIB, 1, os.POSIX_FADV_WILLNEED)
            pool.submit(os.fstat, fd).result(60)
            pool.submit(os.mkdir, near.path + '/unrelated/.snapshots/stalled').result(60)
        finally:
            for node in nodes:
                node.signal(signal.SIGCONT)
        assert os.pread(fd, 1, 8 * MIB) == b'x'


@suite.case
def stores_across_takeover(c, near, far):
    """The next daemon answers before it has invalidated the last of the dirty pages."""
    with sparse_mapping(near.path + '/inherited', 8 * MIB) as (fd, mapping):
        mapping[:] = b'x' * len(mapping)
        os.kill(near.served_by(), signal.SIGKILL)
        assert os.lseek(fd, len(mapping) - 1, os.SEEK_DATA) == len(mapping) - 1


# The first case precedes all asynchronous I/O, because it tests a read that the kernel continues through its page cache (FUSE.md 3.2.1).
CASES = [direct_read_during_recalls,
         failed_writes, bad_buffer, overwrite_beside_append, permissions_of_growing_file, moved_mount, detached_mount, bound_mount,
         slow_followers, mapping_follows_fstat, stores_to_one_page, stores_under_concurrent_locks, mapped_after_locking,
         locks_beyond_the_end, direct_read_into_mapping, direct_read_during_msync, writeback_keeps_pages,
         stores_without_path, writeback_beside_stalled_read, stores_across_takeover]


def main():
    need_fuse()
    need_root('using namespaces and another user')
    isolate_mounts()
    with Cluster() as c:
        c.start()
        near, far = c.mount('near'), c.mount('far')
        for case in suite.chosen(*CASES):
            print(case.__name__, flush=True)
            case(c, near, far)


if __name__ == '__main__':
    main()
