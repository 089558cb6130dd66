#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""A READ is in flight when the mount's daemon dies or loses its lease, and another client then changes the file.

The kernel's page cache must show the new content afterwards (FUSE.md 3.6 and 7.5).
"""
import contextlib, glob, os, signal, time
from concurrent.futures import ThreadPoolExecutor
import suite
from cluster import BUILD, Cluster, Mount, need_fuse, read, wait_until, write

suite.declare('ram long')

PAGE = os.sysconf('SC_PAGESIZE')
background = ThreadPoolExecutor(4).submit


@contextlib.contextmanager
def stopped(*pids):
    for pid in pids:
        os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        for pid in pids:
            os.kill(pid, signal.SIGCONT)


@contextlib.contextmanager
def shared_file(near, far, name, size):
    """A descriptor on each mount. One that is open for writing always uses the page cache."""
    write(far.path + name, b'x' * size)
    with open(near.path + name, 'r+b') as reader, open(far.path + name, 'r+b') as writer:
        os.posix_fadvise(reader.fileno(), 0, 0, os.POSIX_FADV_RANDOM)
        yield reader.fileno(), writer.fileno()


def resize(fd, old, new):
    if new < old:
        os.ftruncate(fd, new)
    else:
        os.pwrite(fd, b'x' * (new - old), old)
    os.fsync(fd)


def waits_for_page(mount):
    """Whether a thread of the daemon sleeps uninterruptibly, and keeps doing so."""
    def sleeping():
        for path in glob.glob('/proc/%d/task/*/stat' % mount.served_by()):
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                if ') D ' in read(path):
                    yield path
    before = set(sleeping())
    time.sleep(0.2)
    return bool(before & set(sleeping()))


def daemon_dies(near, change):
    with stopped(near.proc.pid):
        os.kill(near.served_by(), signal.SIGKILL)
        changing = background(change)
        time.sleep(0.3)  # The test is effective only if the change reaches the leader first.
    return changing


def lease_expires(near, change):
    with stopped(near.served_by()):
        changing = background(change)
        changing.result()
    return changing


def late_truncation(c, near, far, fault, sizes):
    """The kernel has taken the second size, and waits for the last page in order to zero the rest of it. Returns False if the size
    was updated before the READ had locked that page, in which case nothing has been tested."""
    first, second, third = sizes
    with shared_file(near, far, '/late-%d' % time.monotonic_ns(), first) as (reader, writer):
        resize(writer, first, second)
        with stopped(*(d.proc.pid for name, d in c.daemons.items() if name.startswith('storage'))):
            reading = background(os.pread, reader, first, 0)
            if not any(waits_for_page(near) for _ in range(5)):
                return False
            os.kill(near.served_by(), signal.SIGSTOP)
        fault(near, lambda: resize(writer, second, third)).result()
        for _ in range(3):
            data = os.pread(reader, PAGE, 0)
            assert data == b'x' * third, (fault.__name__, sizes, len(data), data.find(0))
            assert set(reading.result()) == set(b'x'), (fault.__name__, sizes)
            time.sleep(0.05)
    return True


def answered_twice(c, near, far):
    """The next daemon repeats a READ whose pages are up to date. Another READ holds up the invalidation before it gets to them."""
    with shared_file(near, far, '/twice', 64 * PAGE) as (reader, writer):
        with stopped(near.proc.pid):
            write(c.dir + '/die', '')
            assert os.pread(reader, 3, 32 * PAGE) == b'xxx'
            wait_until('the daemon dies', lambda: ') Z ' in read('/proc/%d/stat' % near.served_by()))
            reading, writing = background(os.pread, reader, 3, 0), background(os.pwrite, writer, b'new', 32 * PAGE)
            time.sleep(0.3)
        assert writing.result() == 3 and os.pread(reader, 3, 32 * PAGE) == b'new'
        assert reading.result() == b'xxx'


def main():
    need_fuse()
    with Cluster() as c:
        far, near = c.start().mount('far'), Mount(c, c.dir + '/near')
        near.args[:0] = ['env', 'LD_PRELOAD=%s/tests/integration/libdie-after-reply.so' % BUILD, 'TERCET_DIE=%s/die' % c.dir]
        c.mounts.append(near)
        near.mount()
        for fault, sizes in ((daemon_dies, (100, 200, 300)), (daemon_dies, (200, 100, 300)), (daemon_dies, (200, 300, 100)),
                             (lease_expires, (100, 200, 300))):
            assert any(late_truncation(c, near, far, fault, sizes) for _ in range(30)), 'the kernel never waited for the page'
        answered_twice(c, near, far)


if __name__ == '__main__':
    main()
