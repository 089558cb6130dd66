#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Readers with long-lived descriptors race with a writer that changes the size of the file, on another mount and on the same one.

The file never contains a zero byte, so a reader must never get one. While the file only grows, a read must also reach at least the
size that was complete before it began. The exception is a read that overlaps a truncate on its own mount: the kernel then zeroes
the rest of the last page while the reader may be copying it, as it does on ext4.

    test-size-races.py [CHANGES]
"""
import ctypes, errno, mmap, multiprocessing, os, random, signal, sys, tempfile, threading
import suite
from cluster import Cluster, need_fuse, wait_until

suite.declare('ram long')

CHANGES = int(sys.argv[1]) if sys.argv[1:] else 150


def read_on(path, state, seed, same_mount):
    """@state holds the size that every read must reach, whether to stop, and the numbers of truncates begun and completed."""
    rnd, fd = random.Random(seed), os.open(path, os.O_RDWR)  # a descriptor for writing always uses the page cache
    while not state[1]:
        least, completed = state[0], state[3]
        offset = rnd.choice((0, rnd.randrange(max(least, 20000))))
        length = rnd.choice((4096, 30000, 400000))
        data = os.pread(fd, length, offset)
        if same_mount and state[2] != completed:
            continue
        assert b'\0' not in data, 'zeros from %d on, in %d bytes at %d' % (offset + data.index(b'\0'), len(data), offset)
        assert len(data) == length or offset + len(data) >= least, 'the file ended at %d, not at %d' % (offset + len(data), least)
        os.sched_yield()


def truncate_and_extend(fd, rnd, size, state):
    new = rnd.randrange(size + 1)
    state[2] += 1
    os.ftruncate(fd, new)
    state[3] += 1
    return new + os.pwrite(fd, b'x' * rnd.choice((1, 3000, 300000)), new)


def append(fd, rnd, size, state):
    state[0] = size + os.pwrite(fd, b'x' * rnd.choice((1, 100, 5000)), size)
    return state[0]


@suite.case
def race(near, far, change, kills=0):
    name = '/%s-%s-%d' % (change.__name__, os.path.basename(far.path), kills)
    print('race:', name[1:], flush=True)
    fd, rnd, size = os.open(far.path + name, os.O_WRONLY | os.O_CREAT), random.Random(1), 0
    state = memoryview(mmap.mmap(-1, 32)).cast('Q')
    readers = [multiprocessing.get_context('fork').Process(target=read_on, args=(near.path + name, state, k, near is far))
               for k in range(2)]
    try:
        for reader in readers:
            reader.start()
        for n in range(1, CHANGES + 1):
            size = change(fd, rnd, size, state)
            if kills and n % (CHANGES // kills) == 0:
                os.statvfs(near.path)  # the previous daemon has taken over
                os.kill(wait_until('a daemon', near.served_by), signal.SIGKILL)
            assert os.stat(near.path + name).st_size == size
    finally:
        state[1] = 1
        os.close(fd)
        for reader in readers:
            reader.join()
    assert [reader.exitcode for reader in readers] == [0, 0], name


@suite.case
def sendfile_follows(near, far):
    """sendfile never asks for the size, so it depends on the mount's polls. The writer does not pause, and so keeps its lease."""
    stop = threading.Event()
    with open(far.path + '/log', 'ab', buffering=0) as log, open(near.path + '/log', 'rb') as reader, tempfile.TemporaryFile() as copy:
        def write_on():
            while not stop.wait(0.002):
                log.write(b'x' * 100)

        writer, offset = threading.Thread(target=write_on), 0
        writer.start()
        try:
            for _ in range(max(CHANGES // 25, 1)):
                offset += wait_until('more of the log', lambda: os.sendfile(copy.fileno(), reader.fileno(), offset, 1 << 20))
        finally:
            stop.set()
            writer.join()
        assert os.pread(copy.fileno(), offset + 1, 0) == b'x' * offset


def store_and_extend(path, stop, writes):
    """Leaves the number of its last round in each of 64 pages, and one more byte in the file for each round."""
    fd, rounds = os.open(path, os.O_RDWR), 0
    with mmap.mmap(fd, 64 * mmap.PAGESIZE) as mapping:
        while not stop.is_set():
            rounds += 1
            if writes:  # This mount then has the write lease, and otherwise usually only a read lease.
                os.pwrite(fd, b'x', 1)
            mapping[::mmap.PAGESIZE] = bytes([rounds % 256]) * 64
            os.ftruncate(fd, len(mapping) + rounds)
        mapping.flush()


@suite.case
def truncate_with_dirty_pages(near, far):
    """The kernel blocks writeback during a truncation, which may be waiting for a recall that needs that writeback."""
    context = multiprocessing.get_context('fork')
    for writes in (False, True):
        name, stop = '/mapped-%s' % writes, context.Event()
        with open(far.path + name, 'wb') as file:
            file.truncate(64 * mmap.PAGESIZE)
        storer = context.Process(target=store_and_extend, args=(near.path + name, stop, writes))
        storer.start()
        try:
            for _ in range(max(CHANGES // 15, 1)):
                size = os.stat(far.path + name).st_size
                wait_until('another round', lambda: os.stat(far.path + name).st_size > size)
                os.chmod(far.path + name, 0o644)
        finally:
            stop.set()
            storer.join()
        assert storer.exitcode == 0
        assert not near.said('session expired'), 'a recall was never acknowledged'
        with open(far.path + name, 'rb') as file:
            data = file.read()
        assert data[:64 * mmap.PAGESIZE:mmap.PAGESIZE] == bytes([len(data) % 256]) * 64, 'stores were lost'


def truncate_repeatedly(path, stop, by_path, failures):
    """Keeps the first 64 pages dirty, and truncates the file to the size that it has. Counts the calls that fail with EINTR."""
    libc, fd = ctypes.CDLL(None, use_errno=True), os.open(path, os.O_RDWR)
    size = ctypes.c_long(os.fstat(fd).st_size)
    with mmap.mmap(fd, 64 * mmap.PAGESIZE) as mapping:
        while not stop.is_set():
            mapping[::mmap.PAGESIZE] = b'm' * 64
            while libc.truncate(path.encode(), size) if by_path else libc.ftruncate(fd, size):
                assert ctypes.get_errno() == errno.EINTR, os.strerror(ctypes.get_errno())
                failures.value += 1


@suite.case
def truncate_to_same_size(near, far):
    """The kernel itself writes back nothing after such a truncation, so the recall has to finish between the calls."""
    context = multiprocessing.get_context('fork')
    for by_path in (False, True):
        name, stop, failures = '/same-size-%s' % by_path, context.Event(), context.Value('i')
        with open(far.path + name, 'wb', buffering=0) as file:
            file.truncate(66 * mmap.PAGESIZE)
            storer = context.Process(target=truncate_repeatedly, args=(near.path + name, stop, by_path, failures))
            storer.start()
            try:
                with open(near.path + name, 'rb', buffering=0) as reader:
                    wait_until('the stores', lambda: os.pread(reader.fileno(), 1, 0) == b'm')
                    for n in range(1, max(CHANGES // 30, 1) + 1):
                        os.pwrite(file.fileno(), bytes([n % 256]), 65 * mmap.PAGESIZE)
                        assert os.pread(reader.fileno(), 1, 65 * mmap.PAGESIZE) == bytes([n % 256])
            finally:
                stop.set()
                storer.join()
        assert (storer.exitcode, failures.value) == (0, 0) and not near.said('session expired')


def main():
    need_fuse()
    with Cluster() as c:
        c.start()
        near, far = c.mount('near'), c.mount('far')
        for change in (truncate_and_extend, append):
            race(near, far, change)
            race(near, near, change)
            race(near, far, change, kills=3)
        sendfile_follows(near, far)
        truncate_with_dirty_pages(near, far)
        truncate_to_same_size(near, far)


if __name__ == '__main__':
    main()
