#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Compares writes below a quota with the same writes without one: contended files, and small writes near the limit.

  tools/bench-quota [--data DIR] [--rounds N] [--seconds N] [--json]

It starts its own cluster in DIR ($TMPDIR or /tmp by default) with two mounts. Each case alternates between a directory with a quota
and one without, and the median of the rounds counts. A case that is not finished after --seconds is stopped, and is marked with ">".
"""
import json
import os
import statistics
import sys
import threading
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from harness import cl, keep_data_in, parser

KIB, MIB, GIB = 1 << 10, 1 << 20, 1 << 30


class Case(NamedTuple):
    name: str
    quota: int
    writers: int
    writes: int
    size: int
    stride: int = 0  # the distance between the offsets of the writes; 0: they are appended
    reader: bool = False
    pause: float = 0.002


CASES = [
    Case('A appends 20 x 1 MiB, B reads', 500 * MIB, 1, 20, MIB, reader=True),
    Case('A and B append 20 x 1 MiB', 500 * MIB, 2, 20, MIB),
    Case('A and B append 20 x 64 KiB', 40 * MIB, 2, 20, 64 * KIB),
    Case('A and B write 30 x 64 KiB, rising', 40 * MIB, 2, 30, 64 * KIB, stride=64 * KIB),
    Case('A and B write 20 x 4 KiB, sparse', 200 * GIB, 2, 20, 4 * KIB, stride=128 * MIB),
    Case('2000 x 80 bytes, 3 MiB left', 3 * MIB, 1, 2000, 80, pause=0),
    Case('10000 x 1 byte, up to the limit', 10000, 1, 10000, 1, pause=0),
]


def write(case: Case, path: str, number: int, stop: threading.Event) -> None:
    fd = os.open(path, os.O_WRONLY | (0 if case.stride else os.O_APPEND))
    data = bytes(case.size)
    for n in range(case.writes):
        if stop.is_set():
            break
        os.pwrite(fd, data, (n * case.writers + number) * case.stride)
        if case.pause:
            time.sleep(case.pause)
    os.close(fd)


def follow(path: str, stop: threading.Event) -> None:
    with open(path, 'rb', 0) as f:
        while not stop.wait(0.001):
            f.read(MIB)


def run(case: Case, paths: list[str], limit: float) -> float:
    """Seconds until all writes have returned, or @limit. @paths lead to one file through both mounts."""
    open(paths[0], 'wb').close()
    stop = threading.Event()
    timer = threading.Timer(limit, stop.set)
    with ThreadPoolExecutor() as pool:
        if case.reader:
            pool.submit(follow, paths[1], stop)
        start = time.perf_counter()
        timer.start()
        try:
            for writer in [pool.submit(write, case, paths[n], n, stop) for n in range(case.writers)]:
                writer.result()
            took = time.perf_counter() - start
        finally:
            timer.cancel()
            stop.set()
    os.unlink(paths[0])
    return min(took, limit)


def medians(rounds: int, kinds: Iterable[str], measure: Callable[[str], float]) -> dict[str, float]:
    times = [{kind: measure(kind) for kind in kinds} for _ in range(rounds)]
    return {kind: statistics.median(t[kind] for t in times) for kind in kinds}


def main() -> int:
    p = parser(__doc__)
    p.add_argument('--rounds', type=int, default=3, metavar='N')
    p.add_argument('--seconds', type=float, default=10, metavar='N')
    p.add_argument('--json', action='store_true')
    args = p.parse_args()
    keep_data_in(args.data)
    results = {}
    with cl.Cluster(trash=False) as c:
        c.start()
        tops = [c.mount(name).path for name in 'ab']
        for kind in 'free', 'quota':
            os.mkdir(os.path.join(tops[0], kind))
        for case in CASES:
            c.tercet('quota', 'set', tops[0] + '/quota', '--bytes=%d' % case.quota)
            results[case.name] = medians(args.rounds, ('free', 'quota'),
                                         lambda kind: run(case, [os.path.join(top, kind, 'f') for top in tops], args.seconds))
    if args.json:
        print(json.dumps(results))
        return 0
    print('%-36s %10s %10s %8s' % ('seconds', 'no quota', 'quota', 'ratio'))
    for name, took in results.items():
        ratio = ('>' if took['quota'] >= args.seconds else '') + '%.1f' % (took['quota'] / took['free'])
        print('%-36s %10.2f %10.2f %8s' % (name, took['free'], took['quota'], ratio))
    return 0


if __name__ == '__main__':
    sys.exit(main())
