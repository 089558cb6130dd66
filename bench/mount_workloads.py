# SPDX-License-Identifier: Apache-2.0
"""What tools/bench measures. Each workload works in a new directory of a target, yields (row, unit, value) where more is
better, and leaves nothing but files that its next round uses again."""
import os
import random
import shutil
import sqlite3
import subprocess
import time
from dataclasses import dataclass
from typing import Callable, Iterable, Iterator

BLOCK = 4096
MIB = 1 << 20
PROCESSES = 8

Row = tuple[str, str, float]


@dataclass
class Target:
    name: str
    dir: str
    drop: bool  # before a read, its pages are dropped


@dataclass
class Sizes:
    size: int  # MiB of the sequential file
    files: int
    blocks: int  # operations of 4 KiB
    source: str  # a local directory with real files


class Failed(Exception):
    pass


def pattern(n: int, seed: int) -> bytes:
    return random.Random(seed).randbytes(n)


def write_all(fd: int, data: bytes) -> None:
    view = memoryview(data)
    while view:
        view = view[os.write(fd, view):]


def drop_cache(target: Target, fd: int) -> None:
    if target.drop:
        os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_DONTNEED)


def seconds(work: Callable[[], object]) -> float:
    start = time.perf_counter()
    work()
    return time.perf_counter() - start


def together(work: Callable[[int], None]) -> float:
    """Seconds that PROCESSES processes take, each for its part, from the moment when all are there."""
    ready, go = os.pipe()
    pids = []
    for part in range(PROCESSES):
        pid = os.fork()
        if pid == 0:
            status = 1
            try:
                os.close(go)
                os.read(ready, 1)
                work(part)
                status = 0
            finally:
                os._exit(status)
        pids.append(pid)
    os.close(ready)
    time.sleep(0.05)
    start = time.perf_counter()
    os.close(go)
    failed = [pid for pid in pids if os.waitpid(pid, 0)[1]]
    if failed:
        raise Failed('%d of %d processes failed' % (len(failed), PROCESSES))
    return time.perf_counter() - start


def run(command: list[str]) -> None:
    r = subprocess.run(command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
    if r.returncode:
        raise Failed('%s: %s' % (' '.join(command[:3]), r.stderr.strip()[-300:]))


# ---- data ----


def sequential(target: Target, sizes: Sizes) -> Iterator[Row]:
    """A new file written in 1 MiB pieces and synced; read back from the start."""
    path = os.path.join(target.dir, 'sequential')
    piece = pattern(MIB, 1)
    start = time.perf_counter()
    fd = os.open(path, os.O_CREAT | os.O_RDWR | os.O_TRUNC, 0o644)
    for _ in range(sizes.size):
        write_all(fd, piece)
    os.fsync(fd)
    yield 'sequential write + fsync', 'MiB/s', sizes.size / (time.perf_counter() - start)
    drop_cache(target, fd)
    os.close(fd)
    fd = os.open(path, os.O_RDONLY)
    start = time.perf_counter()
    n = 0
    while True:
        data = os.read(fd, MIB)
        if not data:
            break
        n += len(data)
    yield 'sequential read', 'MiB/s', n / MIB / (time.perf_counter() - start)
    os.close(fd)
    if n != sizes.size * MIB:
        raise Failed('%s: read %d bytes of %d' % (path, n, sizes.size * MIB))
    os.unlink(path)


def blocks(target: Target, sizes: Sizes) -> Iterator[Row]:
    """4 KiB reads, then 4 KiB writes each followed by fsync, at random places of a file of 16 MiB; a log that is synced."""
    path = os.path.join(target.dir, 'blocks')
    fd = os.open(path, os.O_CREAT | os.O_RDWR, 0o644)
    if os.fstat(fd).st_size != 16 * MIB:
        for i in range(16):
            write_all(fd, pattern(MIB, i))
        os.fsync(fd)
    places = random.Random(7)
    drop_cache(target, fd)
    start = time.perf_counter()
    for _ in range(sizes.blocks):
        os.pread(fd, BLOCK, places.randrange(16 * MIB // BLOCK) * BLOCK)
    yield '4 KiB random read', 'ops/s', sizes.blocks / (time.perf_counter() - start)
    block = pattern(BLOCK, 3)
    start = time.perf_counter()
    for _ in range(sizes.blocks):
        os.pwrite(fd, block, places.randrange(16 * MIB // BLOCK) * BLOCK)
        os.fsync(fd)
    yield '4 KiB write + fsync', 'ops/s', sizes.blocks / (time.perf_counter() - start)
    os.close(fd)
    path = os.path.join(target.dir, 'log')
    fd = os.open(path, os.O_CREAT | os.O_WRONLY | os.O_APPEND, 0o644)
    start = time.perf_counter()
    for i in range(sizes.blocks):
        os.write(fd, b'%08d a line of the log of some program, of which none may be lost\n' % i)
        os.fsync(fd)
    yield 'append a line + fsync', 'ops/s', sizes.blocks / (time.perf_counter() - start)
    os.close(fd)
    os.unlink(path)


def sqlite(target: Target, sizes: Sizes) -> Iterator[Row]:
    """Transactions of one row each, with sqlite's own settings."""
    path = os.path.join(target.dir, 'db.sqlite')
    db = sqlite3.connect(path, isolation_level=None)
    db.execute('create table t(id integer primary key, v text)')
    start = time.perf_counter()
    for _ in range(sizes.blocks):
        db.execute('begin')
        db.execute('insert into t(v) values(?)', ('x' * 100,))
        db.execute('commit')
    yield 'sqlite transaction', 'ops/s', sizes.blocks / (time.perf_counter() - start)
    if db.execute('select count(*) from t').fetchone()[0] != sizes.blocks:
        raise Failed(path + ' lacks rows')
    db.close()
    os.unlink(path)


# ---- names ----


def create(names: Iterable[str], data: bytes) -> None:
    for name in names:
        fd = os.open(name, os.O_CREAT | os.O_EXCL | os.O_WRONLY, 0o644)
        os.write(fd, data)
        os.close(fd)


def each(names: Iterable[str], work: Callable[[str], None]) -> None:
    for name in names:
        work(name)


def files(target: Target, sizes: Sizes) -> Iterator[Row]:
    """Small files in one directory: made with 1 KiB in each, looked at, renamed, removed."""
    top = os.path.join(target.dir, 'files')
    os.mkdir(top)
    names = [os.path.join(top, 'f%05d' % i) for i in range(sizes.files)]
    data = pattern(1024, 5)
    yield 'create small files', 'ops/s', sizes.files / seconds(lambda: create(names, data))
    yield 'stat', 'ops/s', sizes.files / seconds(lambda: [os.stat(name) for name in names])
    yield 'rename', 'ops/s', sizes.files / seconds(lambda: each(names, lambda name: os.rename(name, name + '.r')))
    yield 'unlink', 'ops/s', sizes.files / seconds(lambda: each(names, lambda name: os.unlink(name + '.r')))
    os.rmdir(top)


def parallel(target: Target, sizes: Sizes) -> Iterator[Row]:
    """The same by eight processes at once: in a directory for each, and all in one."""
    data = pattern(1024, 6)
    per = max(1, sizes.files // 2)
    for row, shared in (('in eight directories', False), ('in one directory', True)):
        top = os.path.join(target.dir, 'parallel')
        parts = [os.path.join(top, 'all' if shared else 'd%d' % part) for part in range(PROCESSES)]
        for part in set(parts):
            os.makedirs(part)
        names = [[os.path.join(parts[part], 'f%d-%05d' % (part, i)) for i in range(per)] for part in range(PROCESSES)]

        def make(part: int, names: list[list[str]] = names) -> None:
            create(names[part], data)

        def remove(part: int, names: list[list[str]] = names) -> None:
            each(names[part], os.unlink)

        yield '8 processes create ' + row, 'ops/s', PROCESSES * per / together(make)
        yield '8 processes unlink ' + row, 'ops/s', PROCESSES * per / together(remove)
        shutil.rmtree(top)


def gather(tree: str, limit: int, to: str) -> None:
    """The first @limit files below @tree, copied into the new directory @to."""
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


def tree(target: Target, sizes: Sizes) -> Iterator[Row]:
    """Real files copied from the local disk with cp -a, added to git, removed with rm -rf."""
    n = sum(len(names) for _, _, names in os.walk(sizes.source))
    copy = os.path.join(target.dir, 'tree')
    git = ['git', '-c', 'safe.directory=*', '-c', 'gc.auto=0', '-C', copy]
    yield 'cp -a', 'files/s', n / seconds(lambda: run(['cp', '-a', sizes.source, copy]))
    if shutil.which('git'):
        run(['git', 'init', '-q', copy])
        yield 'git add', 'files/s', n / seconds(lambda: run([*git, 'add', '-A']))
        shutil.rmtree(os.path.join(copy, '.git'))
    yield 'rm -rf', 'files/s', n / seconds(lambda: run(['rm', '-rf', copy]))


WORKLOADS: dict[str, Callable[[Target, Sizes], Iterator[Row]]] = {
    'sequential': sequential,
    'blocks': blocks,
    'files': files,
    'parallel': parallel,
    'tree': tree,
    'sqlite': sqlite,
}
