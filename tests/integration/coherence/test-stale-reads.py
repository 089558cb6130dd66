#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests that a read never returns data that a completed write has replaced, while programs on two mounts use the same blocks."""
import contextlib, mmap, os, signal, struct, subprocess, sys, threading, time
import suite
from cluster import Cluster, need_fuse, wait_until

suite.declare('workers ram')

BLOCK = 4096
WHOLE, SHARED = 2, 2        # slots: blocks written whole, by both mounts in turn; parts of one block, each mount's own
SECONDS = 1.5


class Slots:
    """One writer for each slot: it counts. What is finished and what is begun, seen by all processes."""

    def __init__(self):
        self.numbers = memoryview(mmap.mmap(-1, BLOCK)).cast('Q')   # each is stored at once; struct.pack_into() clears first

    def get(self, slot, begun):
        return self.numbers[2 * slot + begun]

    def set(self, slot, begun, n):
        self.numbers[2 * slot + begun] = n


def place(slot):
    """Offset and length of a slot in the file."""
    return (slot * BLOCK, BLOCK) if slot < WHOLE else (WHOLE * BLOCK + (slot - WHOLE) * 1000, 8)


class Program:
    """Opens, does one thing and closes, or keeps its descriptor."""

    def __init__(self, path, io, keep):
        self.path, self.io, self.keep, self.fd = path, io, keep, None

    def opened(self):
        if self.fd is None:
            self.fd = os.open(self.path, os.O_RDWR | (os.O_DIRECT if self.io == 'direct' else 0))
        return self.fd

    def done(self):
        if not self.keep:
            os.close(self.fd)
            self.fd = None

    def write(self, slot, n):
        off, size = place(slot)
        assert os.pwrite(self.opened(), struct.pack('<Q', n) * (size // 8), off) == size
        self.done()

    def read(self, slot):
        off, _ = place(slot)
        if self.io == 'mapped':
            with mmap.mmap(self.opened(), (WHOLE + 1) * BLOCK, mmap.MAP_SHARED, mmap.PROT_READ) as m:
                value = m[off:off + 8]
        else:
            value = os.pread(self.opened(), 8, off)
        self.done()
        return struct.unpack('<Q', value)[0]


def write_on(program, slots, slot, end):
    n = 0
    while time.monotonic() < end:
        n += 1
        slots.set(slot, 1, n)
        program.write(slot, n)
        slots.set(slot, 0, n)


def read_on(program, slots, end):
    slot = 0
    while time.monotonic() < end:
        slot = (slot + 1) % (WHOLE + SHARED)
        least = slots.get(slot, 0)
        value = program.read(slot)
        if not least <= value <= slots.get(slot, 1):
            raise AssertionError('slot %d: %d was finished before the read began, which found %d' % (slot, least, value))


@suite.case
def contest(mounts, io, keep):
    slots, end = Slots(), time.monotonic() + SECONDS
    name = '/%s-%s' % (io, keep)
    with open(mounts[0] + name, 'wb') as f:
        f.write(bytes((WHOLE + 1) * BLOCK))
    jobs = [(write_on, Program(mounts[s % 2] + name, 'cached' if io == 'mapped' else io, keep), slots, s, end)
            for s in range(WHOLE + SHARED)]
    jobs += [(read_on, Program(m + name, io, keep), slots, end) for m in mounts]
    children = []
    for fn, *args in jobs:
        pid = os.fork()
        if pid == 0:
            try:
                fn(*args)
                os._exit(0)
            except BaseException as e:
                print('%s: %r' % (name, e), file=sys.stderr, flush=True)
                os._exit(1)
        children.append(pid)
    failed = [os.waitpid(pid, 0)[1] for pid in children]
    assert not any(failed), 'a stale read: io %s, %s' % (io, 'descriptors kept' if keep else 'opened for each')  # Promise: same-state


@suite.case
def dropped(a, b):
    """A page is dropped while its write waits for the lease, and read anew: not with the old bytes."""
    with open(a.path + '/dropped', 'wb') as f:
        f.write(b'old!' * 1024)
    here, there = os.open(a.path + '/dropped', os.O_RDWR), os.open(b.path + '/dropped', os.O_RDONLY)
    appends = os.open(a.path + '/dropped', os.O_RDWR | os.O_APPEND)
    assert os.pread(there, 4, 0) == os.pread(here, 4, 0) == b'old!'
    b.signal(signal.SIGSTOP)    # it does not give its lease back
    try:
        writer = threading.Thread(target=os.pwrite, args=(here, b'new!' * 1024, 0))
        writer.start()
        wait_until('the page has the new bytes', lambda: os.pread(here, 4, 0) == b'new!')
        mapping = mmap.mmap(appends, BLOCK, mmap.MAP_PRIVATE, mmap.PROT_READ)     # drops the file's pages (docs/internals/FUSE.md 3.1)
        reader = threading.Thread(target=os.pread, args=(here, 4, 0))
        reader.start()
        reader.join(0.3)        # it may wait for the write
    finally:
        b.signal(signal.SIGCONT)
    mapping.close()     # this closes a descriptor, which waits for the write on Linux 6.1 and 6.12
    writer.join()
    reader.join()
    assert os.pread(here, 4, 0) == os.pread(there, 4, 0) == b'new!', 'a page read under a write kept the old bytes'
    for fd in here, there, appends:
        os.close(fd)


@suite.case
def partly(a, b):
    """Both write other parts of a page that both have cached, and one is asked for its lease while its write waits."""
    with open(a.path + '/partly', 'wb') as f:
        f.write(bytes(BLOCK))
    here, there = os.open(a.path + '/partly', os.O_RDWR), os.open(b.path + '/partly', os.O_RDWR)
    for i in range(1, 9):
        assert os.pread(there, BLOCK, 0) == os.pread(here, BLOCK, 0)
        a.signal(signal.SIGSTOP)
        try:
            ts = [threading.Thread(target=os.pwrite, args=args) for args in ((there, b'%08d' % i, 0), (here, b'%08d' % i, 100))]
            ts[0].start()
            ts[0].join(0.05)    # its request is first
            ts[1].start()
            ts[1].join(0.02)
        finally:
            a.signal(signal.SIGCONT)
        for t in ts:
            t.join()
        for fd in here, there:
            page = os.pread(fd, BLOCK, 0)
            assert page[:8] == page[100:108] == b'%08d' % i, 'round %d: %r' % (i, page[:108])
    os.close(here)
    os.close(there)


@suite.case
def emptied(a, b):
    """A file that was read since another mount wrote it is emptied, and written less than a page: the write ends."""
    with open(a.path + '/emptied', 'wb') as f:
        f.write(bytes(BLOCK))
    here = os.open(a.path + '/emptied', os.O_RDWR)      # before others write: its reads go through the cache
    with open(b.path + '/emptied', 'r+b') as f:
        f.write(b'theirs')
    assert os.pread(here, 6, 0) == b'theirs'
    os.ftruncate(here, 0)       # the page that comes now is locked while its write is not answered
    writer = threading.Thread(target=os.pwrite, args=(here, b'ours', 0), daemon=True)
    writer.start()
    writer.join(20)
    assert not writer.is_alive(), 'a write waits for its own page'
    assert open(b.path + '/emptied', 'rb').read() == b'ours'
    os.close(here)


@suite.case
def removed(a, b):
    """What was written last reaches who still has the file open: beside log rotation, and a save by rename."""
    for how in 'rotated', 'replaced':
        log = a.path + '/log'
        with open(log, 'wb') as f:
            f.write(b'o' * 100)
        there = os.open(b.path + '/log', os.O_RDONLY)
        assert os.pread(there, 200, 95) == b'o' * 5
        with open(log, 'ab') as f:
            f.write(b'written last')
        if how == 'rotated':
            os.rename(log, log + '.1')
            os.remove(log + '.1')
        else:
            with open(log + '.new', 'wb') as f:
                f.write(b'another')
            os.rename(log + '.new', log)
            assert open(b.path + '/log', 'rb').read() == b'another'
        assert os.fstat(there).st_size == 112 and os.pread(there, 200, 95) == b'ooooowritten last', how
        os.close(there)


@suite.case
def killed(c, a):
    """Whoever opens or empties a file while its pages are awaited by others can be killed, or need not be."""
    with open(a.path + '/awaited', 'wb') as f:
        f.write(b'x' * (1 << 20))
    a.umount()
    a.mount()
    stores = [d for name, d in c.daemons.items() if name.startswith('storage')]
    with contextlib.ExitStack() as s:
        for d in stores:
            d.signal(signal.SIGSTOP)
            s.callback(d.signal, signal.SIGCONT)
        for _ in range(3):
            p = subprocess.Popen(['cat', a.path + '/awaited'], stdout=subprocess.DEVNULL)
            wait_until('it waits for pages', lambda: open('/proc/%d/stat' % p.pid).read().rpartition(')')[2].split()[0] == 'D')
            p.kill()
            p.wait(20)
        subprocess.run(['truncate', '-s', '0', a.path + '/awaited'], check=True, timeout=20)
        assert open(a.path + '/awaited', 'rb').read() == b''


@suite.case
def durable(a):
    """What one write was asked to make durable is there when the mount has died, appended or not."""
    for flags in 0, os.O_APPEND:
        fd = os.open('%s/durable%d' % (a.path, flags), os.O_CREAT | os.O_RDWR | flags)
        os.fsync(fd)
        os.pwritev(fd, [b'durable'], 0, os.RWF_DSYNC)
        a.kill()
        with contextlib.suppress(OSError):
            os.close(fd)
        a.abort()
        a.mount()
        assert open('%s/durable%d' % (a.path, flags), 'rb').read() == b'durable', 'lost: flags %d' % flags  # Promise: fsync-durable


def main():
    need_fuse()
    with Cluster() as c:
        c.start()
        a, b = c.mount('a'), c.mount('b')
        dropped(a, b)
        partly(a, b)
        emptied(a, b)
        removed(a, b)
        for io in 'cached', 'direct', 'mapped':
            for keep in False, True:
                contest((a.path, b.path), io, keep)
        for name in c.daemons:
            with open('%s/log/%s' % (c.dir, name), errors='replace') as f:
                assert 'a lease recall was not acknowledged' not in f.read(), 'a recall waited for a page that waited for it'
        killed(c, a)
        durable(a)
    return 0


if __name__ == '__main__':
    sys.exit(main())
