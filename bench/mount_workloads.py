# SPDX-License-Identifier: Apache-2.0
"""The workloads of tools/bench, which compares a mount with other filesystems.

Each workload runs in a new directory of a target, and yields (row, unit, value), where a higher value is better. It leaves behind only the
files that its next round reuses.
"""
import os
import random
import shutil
import time
from dataclasses import dataclass
from typing import Callable, Iterator

from fsops import MIB, create, drop_cache, each, read_file, run, seconds, sqlite_transactions, synced_log, together, write_file

BLOCK = 4096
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


def pattern(n: int, seed: int) -> bytes:
    return random.Random(seed).randbytes(n)


# ---- data ----


def sequential(target: Target, sizes: Sizes) -> Iterator[Row]:
    """A new file written in 1 MiB pieces and synced; read back from the start."""
    path = os.path.join(target.dir, 'sequential')
    yield 'sequential write + fsync', 'MiB/s', sizes.size / seconds(write_file, path, sizes.size)
    if target.drop:
        drop_cache(path)
    yield 'sequential read', 'MiB/s', sizes.size / seconds(read_file, path, sizes.size)
    os.unlink(path)


def blocks(target: Target, sizes: Sizes) -> Iterator[Row]:
    """4 KiB reads, then 4 KiB writes each followed by fsync, at random places of a file of 16 MiB; a log that is synced."""
    path = os.path.join(target.dir, 'blocks')
    if not os.path.exists(path):
        write_file(path, 16)
    fd = os.open(path, os.O_RDWR)
    places = random.Random(7)
    if target.drop:
        drop_cache(path)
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
    with synced_log(path) as append:
        line = b'%08d a line of the log of some program, of which none may be lost\n'
        yield 'append a line + fsync', 'ops/s', sizes.blocks / seconds(lambda: [append(line % i) for i in range(sizes.blocks)])
    os.unlink(path)


def sqlite(target: Target, sizes: Sizes) -> Iterator[Row]:
    """Transactions of one row each, with sqlite's own settings."""
    path = os.path.join(target.dir, 'db.sqlite')
    yield 'sqlite transaction', 'ops/s', sizes.blocks / sqlite_transactions(path, sizes.blocks)
    os.unlink(path)


# ---- names ----


def files(target: Target, sizes: Sizes) -> Iterator[Row]:
    """Small files in one directory: made with 1 KiB in each, looked at, renamed, removed."""
    top = os.path.join(target.dir, 'files')
    os.mkdir(top)
    names = [os.path.join(top, 'f%05d' % i) for i in range(sizes.files)]
    data = pattern(1024, 5)
    yield 'create small files', 'ops/s', sizes.files / seconds(lambda: create(names, data))
    yield 'stat', 'ops/s', sizes.files / seconds(lambda: [os.stat(name) for name in names])
    yield 'rename', 'ops/s', sizes.files / seconds(lambda: each(lambda name: os.rename(name, name + '.r'), names))
    yield 'unlink', 'ops/s', sizes.files / seconds(lambda: each(lambda name: os.unlink(name + '.r'), names))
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
            each(os.unlink, names[part])

        yield '8 processes create ' + row, 'ops/s', PROCESSES * per / together(PROCESSES, make)
        yield '8 processes unlink ' + row, 'ops/s', PROCESSES * per / together(PROCESSES, remove)
        shutil.rmtree(top)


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
