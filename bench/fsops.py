# SPDX-License-Identifier: Apache-2.0
"""The file operations that the benchmarks are built from. They work on any filesystem and need only the standard library."""
import contextlib
import os
import random
import shutil
import sqlite3
import subprocess
import time
import traceback
from collections.abc import Callable, Iterable, Iterator

MIB = 1 << 20
BLOCKS = [os.urandom(MIB) for _ in range(4)]


class Failed(Exception):
    pass


def seconds(work: Callable[..., object], *args: object) -> float:
    start = time.perf_counter()
    work(*args)
    return time.perf_counter() - start


def repeat(duration: float, step: Callable[[int], object]) -> int:
    """Calls step(0), step(1) and so on for @duration seconds, and returns the number of calls."""
    n, end = 0, time.perf_counter() + duration
    while time.perf_counter() < end:
        step(n)
        n += 1
    return n


def each(work: Callable[[str], object], names: Iterable[str]) -> None:
    for name in names:
        work(name)


def together(processes: int, work: Callable[[int], object]) -> float:
    """Runs work(0), work(1) and so on in one process each. Returns the seconds from their common start until the last has finished."""
    ready, go = os.pipe()
    pids = []
    for part in range(processes):
        pid = os.fork()
        if pid == 0:
            status = 1
            try:
                os.close(go)
                os.read(ready, 1)
                work(part)
                status = 0
            except Exception:
                traceback.print_exc()
            finally:
                os._exit(status)
        pids.append(pid)
    os.close(ready)
    time.sleep(0.05)
    start = time.perf_counter()
    os.close(go)
    failed = [pid for pid in pids if os.waitpid(pid, 0)[1]]
    if failed:
        raise Failed('%d of %d processes failed' % (len(failed), processes))
    return time.perf_counter() - start


def run(command: str | list[str], env: dict[str, str] | None = None) -> None:
    """A string is run by the shell."""
    r = subprocess.run(command, shell=isinstance(command, str), env=env, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
    if r.returncode:
        raise Failed('%s: %s' % (command if isinstance(command, str) else ' '.join(command[:3]), r.stderr.strip()[-300:]))


def write_file(path: str, mib: int) -> float:
    """Writes random data in pieces of 1 MiB and syncs it. Returns the seconds that the final fsync and close took."""
    fd = os.open(path, os.O_CREAT | os.O_WRONLY | os.O_TRUNC, 0o644)
    for i in range(mib):
        view = memoryview(BLOCKS[i % len(BLOCKS)])
        while view:
            view = view[os.write(fd, view):]
    return seconds(os.fsync, fd) + seconds(os.close, fd)


def read_file(path: str, mib: int) -> None:
    """Reads the file in pieces of 1 MiB, and checks its length."""
    buf, total = bytearray(MIB), 0
    with open(path, 'rb', buffering=0) as f:
        while n := f.readinto(buf):
            total += n
    if total != mib * MIB:
        raise Failed('%s: read %d bytes of %d' % (path, total, mib * MIB))


def synced_writes(path: str, more: Callable[[], bool]) -> list[float]:
    """Overwrites and syncs random blocks of 4 KiB for as long as more() is true. Returns the seconds that each took."""
    took: list[float] = []
    blocks = os.path.getsize(path) // 4096
    with open(path, 'r+b', buffering=0) as f:
        while not took or more():
            took.append(seconds(os.pwrite, f.fileno(), os.urandom(4096), 4096 * random.randrange(blocks)) + seconds(os.fsync, f.fileno()))
    return took


def lasting(duration: float) -> Callable[[], bool]:
    end = time.monotonic() + duration
    return lambda: time.monotonic() < end


def drop_cache(path: str) -> None:
    with open(path, 'rb', buffering=0) as f:
        os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def create(paths: Iterable[str], data: bytes = b'', sync: bool = False) -> None:
    for path in paths:
        fd = os.open(path, os.O_CREAT | os.O_EXCL | os.O_WRONLY, 0o644)
        if data:
            os.write(fd, data)
        if sync:
            os.fsync(fd)
        os.close(fd)


@contextlib.contextmanager
def synced_log(path: str) -> Iterator[Callable[[bytes], None]]:
    """Yields a function that appends a record and syncs it."""
    with open(path, 'ab', buffering=0) as f:
        def append(record: bytes) -> None:
            f.write(record)
            os.fsync(f.fileno())
        yield append


@contextlib.contextmanager
def sqlite_table(path: str) -> Iterator[Callable[[int], object]]:
    """Yields a function that inserts one row in a transaction of its own, with SQLite's default settings."""
    with contextlib.closing(sqlite3.connect(path, isolation_level=None)) as db:
        db.execute('create table if not exists t(id integer primary key, v text)')
        yield lambda _: db.execute('insert into t(v) values(?)', ('x' * 100,))


def sqlite_transactions(path: str, count: int) -> float:
    """Returns the seconds that @count transactions take in a new database, which is checked afterwards."""
    with sqlite_table(path) as insert:
        took = seconds(lambda: [insert(i) for i in range(count)])
    with contextlib.closing(sqlite3.connect(path)) as db:
        if db.execute('select count(*) from t').fetchone()[0] != count or db.execute('pragma integrity_check').fetchone()[0] != 'ok':
            raise Failed(path + ' is corrupt or lacks rows')
    return took


def gather(tree: str, limit: int, to: str) -> None:
    """Copies the first @limit regular files below @tree into the new directory @to."""
    left = limit
    os.mkdir(to)
    for top, dirs, names in os.walk(tree):
        dirs.sort()
        paths = [os.path.join(top, name) for name in sorted(names)]
        for path in [path for path in paths if os.path.isfile(path) and not os.path.islink(path)][:left]:
            copy = os.path.join(to, os.path.relpath(path, tree))
            os.makedirs(os.path.dirname(copy), exist_ok=True)
            shutil.copy2(path, copy)
            left -= 1
        if not left:
            return
    if left == limit:
        raise Failed(tree + ' has no files: name another directory with --tree')
