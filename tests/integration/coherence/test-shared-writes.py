#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Ordinary users on three mounts write to one file as fast as they can, so that they take turns (PROTOCOL 3.11), while daemons die.

With the argument "third", one of the mounts runs release 0.2.0.
"""
import errno
import fcntl
import itertools
import mmap
import multiprocessing
import os
import signal
import sys

import suite
from cluster import Cluster, Mount, need_fuse, need_root, read, wait_until
from released import THIRD, format_with, need_release, with_programs_of

suite.declare('ram', runs={'': 'workers', 'third': 'heavy'})

WRITERS = 3
RECORD = 1000  # Neighboring records share a block.
ROUNDS = 100   # of each writer, before and after each fault
QUOTA = 3000 * RECORD


def record(k, n):
    return (b'%d %d ' % (k, n)).ljust(RECORD - 1, b'.') + b'\n'


def content(path):
    with open(path, 'rb') as f:
        return f.read()


class Append:
    flags = os.O_WRONLY | os.O_APPEND

    def step(self, fd, k, n):
        assert os.write(fd, record(k, n)) == RECORD

    def check(self, data, counts):
        lines = data.splitlines(keepends=True)
        assert len(lines) == sum(counts)
        for k, count in enumerate(counts):
            assert [line for line in lines if line.startswith(b'%d ' % k)] == [record(k, n) for n in range(count)]


class Interleave:
    """The descriptors are readable, so the daemons also follow the size while their own writes extend the file."""
    flags = os.O_RDWR

    def step(self, fd, k, n):
        assert os.pwrite(fd, record(k, n), (n * WRITERS + k) * RECORD) == RECORD
        if n % 64 == 0:
            assert os.pread(fd, RECORD, (n * WRITERS + k) * RECORD) == record(k, n)

    def check(self, data, counts):
        rows = (record(k, n) if n < counts[k] else bytes(RECORD) for n in range(max(counts)) for k in range(WRITERS))
        assert data == b''.join(rows).rstrip(b'\0')


class Count:
    flags = os.O_RDWR

    def step(self, fd, k, n):
        fcntl.lockf(fd, fcntl.LOCK_EX)
        os.pwrite(fd, b'%10d' % (int(os.pread(fd, 10, 0) or 0) + 1), 0)
        fcntl.lockf(fd, fcntl.LOCK_UN)

    def check(self, data, counts):
        assert int(data) == sum(counts)


def write_on(case, path, k, state):
    """state[k] counts this writer's steps, and state[-1] tells it to stop. So does a full quota."""
    os.setgid(2000 + k)
    os.setuid(2000 + k)
    fd = os.open(path, case.flags)
    try:
        for n in itertools.takewhile(lambda _: not state[-1], itertools.count()):
            case.step(fd, k, n)
            state[k] = n + 1
    except OSError as e:
        if e.errno != errno.EDQUOT:
            raise
    os.fsync(fd)


def share(c, case, name, faults=(), until_full=False):
    paths = [os.path.join(m.path, name) for m in c.mounts]
    os.close(os.open(paths[0], os.O_CREAT | os.O_WRONLY))
    os.chmod(paths[0], 0o666)
    state = memoryview(mmap.mmap(-1, 8 * (WRITERS + 1))).cast('Q')
    writers = [multiprocessing.get_context('fork').Process(target=write_on, args=(case, paths[k], k, state)) for k in range(WRITERS)]

    def all_advance():
        goals = [n + ROUNDS for n in state[:WRITERS]]
        wait_until('progress of every writer', lambda: all(n >= goal for n, goal in zip(state, goals)) or
                   not all(w.is_alive() for w in writers), timeout=120, every=0.01)
        assert all(w.is_alive() for w in writers), name

    try:
        for writer in writers:
            writer.start()
        if until_full:
            wait_until('a full quota', lambda: not any(w.is_alive() for w in writers), timeout=120)
        else:
            all_advance()
        for fault in faults:
            fault()
            all_advance()
    finally:
        state[-1] = 1
        for writer in writers:
            writer.join()
    assert [w.exitcode for w in writers] == [0] * WRITERS, name
    for path in paths:
        case.check(content(path), list(state[:WRITERS]))
    print('ok:', name, list(state[:WRITERS]), flush=True)
    return paths[0]


def with_faults(c):
    def kill_leader():
        leader = c.daemons[c.leader()]
        leader.kill()
        leader.start()

    def kill_daemon():
        os.kill(wait_until('a daemon', c.mounts[1].served_by), signal.SIGKILL)

    for case in Append(), Interleave(), Count():
        share(c, case, type(case).__name__, [kill_daemon, kill_leader])
    os.mkdir(c.mounts[0].path + '/limited')
    c.tercet('quota', 'set', c.mounts[0].path + '/limited', f'--bytes={QUOTA}')
    assert len(read(share(c, Append(), 'limited/log', until_full=True))) == QUOTA
    share(c, Interleave(), 'degraded', [c.daemons['storage-1'].kill])


def with_third_release(c, build):
    c.start(format=False)
    format_with(c, build)
    old = Mount(c, os.path.join(c.dir, 'old'))
    with_programs_of(old, build)
    c.mounts.append(old.mount())
    for name in 'ab':
        c.mount(name)
    for case in Append(), Interleave(), Count():
        share(c, case, type(case).__name__)


def main():
    need_fuse()
    need_root('writers that are other users')
    build = need_release(THIRD) if sys.argv[1:] == ['third'] else None
    with Cluster() as c:
        os.chmod(c.dir, 0o711)
        if build:
            with_third_release(c, build)
            return
        c.start()
        for name in 'abc':
            c.mount(name)
        with_faults(c)


if __name__ == '__main__':
    main()
