#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""A READ is in flight when the mount's daemon dies or loses its lease, and another client then changes the file.

The kernel's page cache must show the new content afterwards (FUSE.md 3.6 and 7.5). A direct READ must not deliver its data to pages of a
mapping that have been invalidated meanwhile (3.2.1).
"""
import collections, contextlib, ctypes, errno, glob, itertools, mmap, os, signal, struct, sys, threading, time
from concurrent.futures import ThreadPoolExecutor
import suite
from cluster import BUILD, Cluster, Mount, need_fuse, read, skip_part, wait_until, write

sys.path.append(os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'together'))
import ways  # noqa: E402

suite.declare('ram long')

PAGE = os.sysconf('SC_PAGESIZE')
SIZE = 2 << 20  # The kernel splits a direct read of this size.
SYS_EXIT = 60 if os.uname().machine == 'x86_64' else 93  # It ends only the calling thread.
libc = ctypes.CDLL(None, use_errno=True)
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
def storage_stopped(c):
    with contextlib.ExitStack() as stack:
        for name, daemon in c.daemons.items():
            if name.startswith('storage'):
                stack.callback(daemon.signal, signal.SIGCONT)
                daemon.signal(signal.SIGSTOP)
        yield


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
        with storage_stopped(c):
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


@suite.case
def late_truncations(c, near, far):
    for fault, sizes in ((daemon_dies, (100, 200, 300)), (daemon_dies, (200, 100, 300)), (daemon_dies, (200, 300, 100)),
                         (lease_expires, (100, 200, 300))):
        assert any(late_truncation(c, near, far, fault, sizes) for _ in range(30)), 'the kernel never waited for the page'


@suite.case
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


def read_once(way, fd, buffer):
    """Returns the count or a negative errno value. Python's own functions would hide EINTR."""
    address = ctypes.addressof(ctypes.c_char.from_buffer(buffer))
    iov, offset = struct.pack('PN', address, len(buffer)), ctypes.c_int64(0)
    if way == 'aio':
        return ways.async_library().transfer_aio(False, fd, iov, 0, offset, 0)
    if way in ways.ASYNCHRONOUS:
        return ways.async_library().transfer_uring(False, fd, iov, 0, offset, 0, way == 'uring-worker')
    if way == 'preadv':
        count = libc.preadv64(fd, iov, 1, offset)
    else:
        count = libc.pread64(fd, ctypes.c_void_p(address), ctypes.c_size_t(len(buffer)), offset)
    return count if count >= 0 else -ctypes.get_errno()


def groups_of_ways():
    """A descriptor that appends bypasses the page cache even without O_DIRECT. The synchronous ways come first, because the rings of the
    others stay mapped, and the kernel then cannot continue any read of this process through its page cache."""
    yield ['pread', 'preadv', 'appending']
    yield ['preadv', *sorted(set(ways.ASYNCHRONOUS) - ways.unavailable())]


def has_ring():
    return any(ring in read('/proc/self/maps') for ring in ('/[aio]', '[io_uring]'))


@contextlib.contextmanager
def aio_read(fd, buffer, offset, submit=lambda call: call()):
    """Submits a read, and yields a function that waits for its result."""
    def result():
        assert aio.io_getevents(context, 1, 1, event, None) == 1
        return struct.unpack_from('16xq', event)[0]

    aio, context, event = ways.async_library(), ctypes.c_void_p(), ctypes.create_string_buffer(32)
    address = ctypes.addressof(ctypes.c_char.from_buffer(buffer))
    request = ctypes.create_string_buffer(struct.pack('20xIQQq16x', fd, address, len(buffer), offset))  # struct iocb
    assert aio.io_setup(1, ctypes.byref(context)) == 0
    assert submit(lambda: aio.io_submit(context, 1, ctypes.byref(ctypes.pointer(request)))) == 1
    yield result
    assert aio.io_destroy(context) == 0


def in_new_thread(function, *args):
    with ThreadPoolExecutor(1) as pool:
        return pool.submit(function, *args).result()


class Transfer(collections.namedtuple('Transfer', 'way source data mapping mine theirs')):
    """A descriptor of a file that is not cached, its data, a mapping of another file, and two clients' descriptors of that."""

    def write_elsewhere(self):
        os.pwrite(self.theirs, b'y', SIZE)

    def resize_here(self):
        os.ftruncate(self.mine, 4 * SIZE + 3 - os.fstat(self.mine).st_size)

    def read_again_if_refused(self, buffer, attempts):
        while (count := read_once(self.way, self.source, buffer)) != SIZE:
            attempts -= 1
            assert attempts > 0, (self.way, count)
            assert count == -errno.EINTR or (self.way == 'appending' and count > 0), (self.way, count)
        assert buffer[:] == self.data, '%s: the buffer lacks the data' % self.way

    def read_into_mapping(self, attempts=100):
        """Only the ways that the kernel cannot continue through its page cache may need to be repeated."""
        continues = self.way in ('pread', 'preadv') and not has_ring()
        self.read_again_if_refused(self.mapping, 1 if continues else attempts)
        # This is MS_SYNC. mmap.flush() would block the other threads, including the one that resumes the storage nodes.
        assert libc.msync(ctypes.byref(ctypes.c_char.from_buffer(self.mapping)), ctypes.c_size_t(SIZE), 4) == 0
        assert os.pread(self.theirs, SIZE, 0) == self.data, '%s: the file lacks the data' % self.way  # Promise: direct-read-into-mapping

    def read_into_memory(self, attempts=100):
        """Only a read whose buffer the daemon cannot see may need to be repeated."""
        unknown = self.way in ways.ASYNCHRONOUS or (self.way == 'preadv' and has_ring())
        with mmap.mmap(-1, SIZE) as memory:
            self.read_again_if_refused(memory, attempts if unknown else 1)

    def read_beside_aio(self):
        """The thread sleeps in a preadv() of the file while its asynchronous read is answered, which must not report the end."""
        with mmap.mmap(-1, PAGE) as first, aio_read(self.source, first, PAGE) as result:
            self.read_into_memory()
            count = result()
            assert count == -errno.EINTR or (count == PAGE and first[:] == self.data[PAGE:2 * PAGE]), count

    def read_by_exited_thread(self, submit=in_new_thread):
        with aio_read(self.source, self.mapping, 0, submit) as result:
            count = result()
            assert count == -errno.EINTR or (count == SIZE and self.mapping[:] == self.data), count


@contextlib.contextmanager
def transfer(near, far, way):
    name, data = '/pinned-%d' % time.monotonic_ns(), os.urandom(SIZE)
    with open(far.path + name + '-source', 'wb', buffering=0) as f:
        f.write(data)
        os.fsync(f.fileno())
    flags = os.O_RDWR | os.O_APPEND if way == 'appending' else os.O_RDONLY | os.O_DIRECT
    with open(os.open(near.path + name + '-source', flags), 'rb') as source, open(far.path + name, 'w+b') as theirs:
        resize(theirs.fileno(), SIZE, SIZE + 1)
        with open(near.path + name, 'r+b') as mine, mmap.mmap(mine.fileno(), SIZE) as mapping:
            yield Transfer(way, source.fileno(), data, mapping, mine.fileno(), theirs.fileno())


def is_resident(buffer):
    pages = ctypes.create_string_buffer(len(buffer) // PAGE)
    assert libc.mincore(ctypes.byref(ctypes.c_char.from_buffer(buffer)), ctypes.c_size_t(len(buffer)), pages) == 0
    return any(page & 1 for page in pages.raw)


def keeps_sleeping(thread):
    def switches():
        status = read('/proc/self/task/%d/status' % thread)
        return 'State:\tR' not in status and status[status.index('voluntary_ctxt_switches'):]
    before = switches()
    time.sleep(0.05)
    return before and before == switches()


def invalidated_during(c, near, far, way, reader, fault, pool=None):
    """The read waits for the storage nodes until @fault has made the daemon drop the mapping's pages. Returns False if they stayed, in
    which case nothing has been tested. That happens if the kernel has written them back, because that data must be stored first."""
    with transfer(near, far, way) as t, ThreadPoolExecutor(1) as new_pool:
        pool = pool or new_pool
        t.mapping[:] = bytes(SIZE)
        thread, dropped = pool.submit(threading.get_native_id).result(), False
        with storage_stopped(c):
            reading = pool.submit(reader, t)
            wait_until('the read waits', lambda: keeps_sleeping(thread))
            faulting = background(fault, t)
            with contextlib.suppress(TimeoutError):
                dropped = wait_until('the pages are dropped', lambda: not is_resident(t.mapping), 5)
        faulting.result()
        reading.result()
    return dropped


def until_effective(attempt, *args):
    assert any(attempt(*args) for _ in range(5)), 'the pages were never dropped'


@suite.case
def recall_during_direct_read(c, near, far, read_ways):
    for way, reader in itertools.product(read_ways, (Transfer.read_into_mapping, Transfer.read_into_memory)):
        until_effective(invalidated_during, c, near, far, way, reader, Transfer.write_elsewhere)
    if 'aio' in read_ways:
        until_effective(invalidated_during, c, near, far, 'preadv', Transfer.read_beside_aio, Transfer.write_elsewhere)
        until_effective(invalidated_during, c, near, far, 'aio', Transfer.read_by_exited_thread, Transfer.write_elsewhere)


@suite.case
def submitter_exits_first(c, near, far):
    """The thread that submits an asynchronous read has gone before the daemon sees the READ, so its process is unknown."""
    def submit(call):
        with stopped(near.served_by()):
            thread, result = in_new_thread(lambda: (threading.get_native_id(), call()))
            wait_until('the thread has gone', lambda: not os.path.exists('/proc/self/task/%d' % thread))
        return result

    until_effective(invalidated_during, c, near, far, 'aio', lambda t: t.read_by_exited_thread(submit), Transfer.write_elsewhere)


@suite.case
def main_thread_exits(c, near, far):
    """The submitting thread remains as a zombie, which has no mappings. This runs in a child process, whose exit status is the result."""
    def check(t, result, main):
        wait_until('the main thread exits', lambda: ') Z ' in read('/proc/self/task/%d/stat' % main))
        os.write(ready, b'.')
        count = result()
        os._exit(not (count == -errno.EINTR or (count == SIZE and t.mapping[:] == t.data)))

    waiting, ready = os.pipe()
    with transfer(near, far, 'aio') as t, open(waiting, 'rb') as pipe:
        t.mapping[:] = bytes(SIZE)
        with storage_stopped(c):
            if (child := os.fork()) == 0:
                try:
                    with aio_read(t.source, t.mapping, 0) as result:
                        threading.Thread(target=check, args=(t, result, os.getpid())).start()
                        libc.syscall(SYS_EXIT, 0)
                finally:
                    os._exit(2)
            os.close(ready)
            assert pipe.read(1)
            writing = background(t.write_elsewhere)
            time.sleep(0.3)  # The test is effective only if the pages are dropped meanwhile.
        writing.result()
        assert os.waitpid(child, 0)[1] == 0, 'the read has lost its data'


@suite.case
def unrelated_reads(c, near, far, read_ways):
    """A read into ordinary memory is not refused after the invalidation of a dirty mapping, or during that of a clean one."""
    for way in read_ways:
        with transfer(near, far, way) as t:
            assert t.mapping[0] == 0
            reading = background(t.read_into_memory, 1)
            t.write_elsewhere()
            reading.result()
            for run in (lambda function, *args: function(*args), in_new_thread) * 2:
                t.mapping[0] = 1
                t.write_elsewhere()
                run(t.read_into_memory, 1)


@suite.case
def takeover_during_direct_read(c, near, far):
    until_effective(invalidated_during, c, near, far, 'pread', Transfer.read_into_mapping,
                    lambda _: os.kill(near.served_by(), signal.SIGKILL))


@suite.case
def direct_reads_beside_writer(c, near, far, read_ways):
    """Pages are also invalidated before the READ arrives, and while it is being answered. An undisturbed read is never refused."""
    for way in read_ways:
        with transfer(near, far, way) as t:
            t.read_into_mapping(attempts=1)
            t.mapping[:] = bytes(SIZE)
            reading = background(t.read_into_mapping)
            while not reading.done():
                t.write_elsewhere()
            reading.result()


@suite.case
def direct_reads_beside_resizes(c, near, far, read_ways):
    """The kernel drops all pages by itself after a local truncation. No read fails, and those that can continue keep their data."""
    for way in read_ways:
        continues = way in ('pread', 'preadv') and not has_ring()
        for _ in range(8 if continues else 1):
            with transfer(near, far, way) as t:
                t.mapping[:] = bytes(SIZE)
                reading = background(t.read_into_mapping if continues else t.read_into_memory, 1)
                while not reading.done():
                    t.resize_here()
                reading.result()
                t.resize_here()
                t.read_into_mapping(attempts=1)


@suite.case
def read_after_resize(c, near, far):
    """A truncation that has returned does not send its thread's reads through the page cache."""
    with transfer(near, far, 'pread') as t, mmap.mmap(t.source, SIZE, access=mmap.ACCESS_COPY) as source:
        t.resize_here()
        t.read_into_mapping()
        assert not is_resident(source)


@suite.case
def uninspected_reader(c, near, far):
    """Its mappings are unknown, like those of a loop device's thread, so another file's invalidation must not fail its read."""
    until_effective(invalidated_during, c, near, far, 'appending', Transfer.read_into_memory, Transfer.write_elsewhere)


@suite.case
def mapped_by_another_thread(c, near, far):
    """The reading thread has just been found to have no mappings."""
    with ThreadPoolExecutor(1) as pool:
        with transfer(near, far, 'pread') as earlier:
            earlier.mapping[0] = 1
            earlier.mapping.close()
            earlier.write_elsewhere()
            pool.submit(earlier.read_into_memory).result()
        until_effective(invalidated_during, c, near, far, 'pread', Transfer.read_into_mapping, Transfer.write_elsewhere, pool)


@suite.case
def mapped_without_request(c, near, far):
    """The reading thread has just been found to have no mappings, and then maps cached pages of a file that is already open."""
    def reader(t):
        with mmap.mmap(t.mine, SIZE) as mapping:
            t._replace(mapping=mapping).read_into_mapping()

    with transfer(near, far, 'pread') as t, transfer(near, far, 'pread') as earlier, ThreadPoolExecutor(1) as pool:
        earlier.mapping.close()
        t.mapping[0] = 1
        t.mapping.close()
        t.write_elsewhere()
        os.pread(t.mine, SIZE, 0)
        pool.submit(earlier.read_into_memory).result()
        thread = pool.submit(threading.get_native_id).result()
        with storage_stopped(c):
            reading = pool.submit(reader, t)
            wait_until('the read waits', lambda: keeps_sleeping(thread))
            writing = background(t.write_elsewhere)
            time.sleep(0.3)  # The test is effective only if the pages are dropped meanwhile.
        writing.result()
        reading.result()


class Hosts(Cluster):
    def within(self, name):
        return ['unshare', '--pid', '--fork', '--kill-child'] if name == 'uninspected' else []


def main():
    need_fuse()
    with Hosts() as c:
        far, near = c.start().mount('far'), Mount(c, c.dir + '/near')
        near.args[:0] = ['env', 'LD_PRELOAD=%s/tests/integration/libdie-after-reply.so' % BUILD, 'TERCET_DIE=%s/die' % c.dir]
        c.mounts.append(near)
        near.mount()
        fresh = c.mount('fresh')  # After a takeover, a daemon must assume that any mapping has been written back before.
        late_truncations(c, near, far)
        answered_twice(c, near, far)
        takeover_during_direct_read(c, near, far)
        mapped_by_another_thread(c, fresh, far)
        mapped_without_request(c, fresh, far)
        read_after_resize(c, fresh, far)
        for read_ways in groups_of_ways():
            recall_during_direct_read(c, near, far, read_ways)
            direct_reads_beside_writer(c, fresh, far, read_ways)
            direct_reads_beside_resizes(c, fresh, far, read_ways)
            unrelated_reads(c, fresh, far, read_ways)
        if 'aio' not in ways.unavailable():
            submitter_exits_first(c, fresh, far)
            main_thread_exits(c, fresh, far)
        if os.geteuid() == 0:
            uninspected_reader(c, c.mount('uninspected'), far)
        else:
            skip_part('a daemon in another PID namespace requires root', machine=True)


if __name__ == '__main__':
    main()
