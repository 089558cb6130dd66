#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Measures how long a snapshot and `tercet usage` take with few files and with a million, and how long a snapshot stalls writers.

  million.py [--data DIR] [--files N] [--snapshots N] [--under COMMAND]

It starts its own cluster of three metadata servers and three storage nodes, and creates empty files in slices, with 1000 in each directory.
After the first directory and after the last, it takes snapshots of the whole tree: while it is idle, while two mounts append to files in
it, and while they create files in it. The stall of a snapshot is the longest call of a writer that overlapped it. For comparison, the same
figure is given for equally long intervals without a snapshot.

Each slice and each measurement is a process that runs under COMMAND. On a shared machine, `flock FILE` lets other jobs run in between.
"""
import argparse
import itertools
import json
import multiprocessing
import os
import shlex
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from multiprocessing.connection import Connection

from harness import cl, keep_data_in, parser

PER_DIRECTORY = 1000
SLICE = 250  # directories
MAKERS = 2
PAUSE = 0.001  # of a writer, between two calls
APART = 0.5  # from one snapshot to the next
AFTER = 0.05  # A writer may notice this much later that the snapshot has recalled its lease.

Span = tuple[float, float]
Work = Callable[[str], Iterator[None]]


def fill(path: str) -> None:
    os.makedirs(path)
    fd = os.open(path, os.O_RDONLY)
    for i in range(PER_DIRECTORY):
        os.close(os.open('file%d' % i, os.O_CREAT | os.O_WRONLY, dir_fd=fd))
    os.fsync(fd)
    os.close(fd)


def make(top: str, first: str, end: str) -> None:
    with multiprocessing.Pool(MAKERS) as pool:
        pool.map(fill, ['%s/%d/%d' % (top, i // 32, i) for i in range(int(first), int(end))], 1)


def append(path: str) -> Iterator[None]:
    """4 KiB to each of eight files in turn, never synced."""
    fds = [os.open('%s/%d' % (path, i), os.O_CREAT | os.O_WRONLY | os.O_APPEND) for i in range(8)]
    record = os.urandom(4096)
    for fd in itertools.cycle(fds):
        os.write(fd, record)
        yield


def create(path: str) -> Iterator[None]:
    """Files of 4 KiB."""
    record = os.urandom(4096)
    for i in itertools.count():
        with open('%s/%d' % (path, i), 'wb', buffering=0) as f:
            f.write(record)
        yield


def timed(fn: Callable[..., object], *args: object) -> Span:
    began = time.monotonic()
    fn(*args)
    return began, time.monotonic()


def writer(work: Work, top: str, pipe: Connection) -> None:
    calls, steps = [], work(tempfile.mkdtemp(dir=top))
    while not pipe.poll(PAUSE):
        calls.append(timed(next, steps))
    pipe.send(calls)


def longest(calls: list[Span], began: float, ended: float) -> float:
    return max((b - a for a, b in calls if a < ended + AFTER and b > began), default=0)


def say(what: str, seconds: list[float]) -> None:
    print('  %-46s median %6.1f ms, longest %6.1f ms' % (what, 1000 * statistics.median(seconds), 1000 * max(seconds)), flush=True)


def snapshots(top: str, n: int) -> list[Span]:
    spans = []
    for _ in range(n):
        time.sleep(APART)
        spans.append(timed(os.mkdir, '%s/.snapshots/%d' % (top, time.monotonic_ns())))
    return spans


def beside(work: Work, tops: tuple[str, ...], n: int) -> None:
    pipes = [multiprocessing.Pipe() for _ in tops]
    writers = [multiprocessing.Process(target=writer, args=(work, top, pipe[1]), daemon=True) for top, pipe in zip(tops, pipes)]
    for w, pipe in zip(writers, pipes):
        w.start()
        pipe[1].close()  # so that its death is noticed
    spans, calls = snapshots(tops[0], n), []
    time.sleep(APART)
    for w, pipe in zip(writers, pipes):
        pipe[0].send(None)
        calls += pipe[0].recv()
        w.join()
    say('a snapshot while two mounts ' + work.__name__, [b - a for a, b in spans])
    say('  writers wait (%d calls a second)' % (len(calls) / (max(calls)[1] - min(calls)[0])), [longest(calls, a, b) for a, b in spans])
    say('  and between the snapshots', [longest(calls, a + APART / 2 + b - a, b + APART / 2 + b - a) for a, b in spans])


def measure(conf: str, n: str, *tops: str) -> None:
    def usage() -> bytes:
        return subprocess.check_output([cl.program('tercet'), '--config=' + conf, 'usage', '--json', tops[0]])
    print('%(files)d files in %(directories)d directories' % json.loads(usage())[0], flush=True)
    say('tercet usage, the whole command', [b - a for a, b in (timed(usage) for _ in range(int(n)))])
    say('a snapshot while nobody writes', [b - a for a, b in snapshots(tops[0], int(n))])
    for work in (append, create):
        beside(work, tops, int(n))
    for name in os.listdir(tops[0] + '/.snapshots'):
        os.rmdir('%s/.snapshots/%s' % (tops[0], name))


def main() -> None:
    p = parser(__doc__)
    p.add_argument('--files', type=int, default=1000000)
    p.add_argument('--snapshots', type=int, default=20)
    p.add_argument('--under', type=shlex.split, default=[])
    p.add_argument('--step', nargs='+', help=argparse.SUPPRESS)
    a = p.parse_args()
    if a.step:
        steps: dict[str, Callable[..., None]] = {'make': make, 'measure': measure}
        steps[a.step[0]](*a.step[1:])
        return

    def step(*args: object) -> None:
        subprocess.run([*a.under, sys.executable, __file__, '--step', *map(str, args)], check=True)
    keep_data_in(a.data)
    with cl.Cluster(3, 3, keys=False, trash=False) as c:
        c.start()
        tops = [c.mount(name).path + '/tree' for name in 'ab']
        c.wait_healthy()
        os.mkdir(tops[0])
        os.mkdir(tops[0] + '/.snapshots/first')  # it raises the cluster's level
        os.rmdir(tops[0] + '/.snapshots/first')
        made = 0
        for directories in (1, a.files // PER_DIRECTORY):
            for first in range(made, directories, SLICE):
                step('make', tops[0], first, min(first + SLICE, directories))
            made = directories
            step('measure', c.conf, a.snapshots, *tops)


if __name__ == '__main__':
    main()
