#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Measures how long applications stall when the leader of the metadata cluster is killed.

  bench/failover.py [--data DIR] [--kills N] [--verbose] [--json]

It starts its own cluster in DIR ($TMPDIR or /tmp by default) with one mount, on which three processes run in a loop:

  create   creates a file, writes 4 KiB, syncs it and renames it
  append   appends 128 bytes to a log and syncs it
  read     reads 4 KiB at a random offset with O_DIRECT

The leader is killed with SIGKILL and restarted once creates succeed again. For each kill, the longest operation of each loop counts.
A fourth loop syncs a local file in DIR, which shows whether the machine or its disk stalled. A hundred kills take about four minutes.
"""
import json
import mmap
import multiprocessing
import os
import random
import statistics
import sys
import time
from collections.abc import Callable
from typing import Any

from harness import cl, keep_data_in, parser

BLOCK, BLOCKS = 4096, 2048
PAUSE = 0.01
LONGEST, FINISHED = 0, 1  # indexes into the array that a loop shares with the main process

Step = Callable[[int], None]


def block(n: int) -> bytes:
    return b'%015d ' % n * (BLOCK // 16)


def creator(top: str) -> Step:
    os.mkdir(top + '/files')

    def step(n: int) -> None:
        with open(f'{top}/files/new{n}', 'wb', 0) as f:
            f.write(block(n))
            os.fsync(f.fileno())
        os.rename(f'{top}/files/new{n}', f'{top}/files/{n}')
    return step


def appender(top: str) -> Step:
    fd = os.open(top + '/appended', os.O_CREAT | os.O_WRONLY | os.O_APPEND, 0o644)

    def step(n: int) -> None:
        os.write(fd, block(n)[:128])
        os.fsync(fd)
    return step


def reader(top: str) -> Step:
    with open(top + '/large', 'wb') as f:
        f.write(b''.join(map(block, range(BLOCKS))))
        f.flush()
        os.fsync(f.fileno())
    fd, buffer = os.open(top + '/large', os.O_RDONLY | os.O_DIRECT), mmap.mmap(-1, BLOCK)

    def step(_: int) -> None:
        n = random.randrange(BLOCKS)
        assert os.preadv(fd, [buffer], n * BLOCK) == BLOCK and buffer[:] == block(n), f'block {n} has the wrong content'
    return step


def repeat(prepare: Callable[[str], Step], top: str, shared: Any) -> None:
    step = prepare(top)
    while True:
        start = time.monotonic()
        step(int(shared[FINISHED]))
        shared[LONGEST] = max(shared[LONGEST], time.monotonic() - start)
        shared[FINISHED] += 1
        time.sleep(PAUSE)


class Loop:
    def __init__(self, prepare: Callable[[str], Step], top: str):
        self.shared = multiprocessing.RawArray('d', 2)
        self.process = multiprocessing.Process(target=repeat, args=(prepare, top, self.shared))
        self.process.start()

    def advance(self, steps: int) -> None:
        goal = self.shared[FINISHED] + steps
        cl.wait_until('progress', lambda: self.shared[FINISHED] >= goal or not self.process.is_alive(), 60, 0.05)
        assert self.process.is_alive(), 'an operation failed'


def kill_leader(c: cl.Cluster, loops: dict[str, Loop]) -> dict[str, float]:
    leader = c.daemons[c.leader()]
    time.sleep(random.uniform(0.5, 1))  # The kill falls anywhere between two heartbeats and between two keepalives.
    for loop in loops.values():
        loop.shared[LONGEST] = 0
    leader.kill()
    loops['create'].advance(20)
    for loop in loops.values():
        loop.advance(2)
    longest = {name: loop.shared[LONGEST] for name, loop in loops.items()}
    leader.start()
    cl.wait_until('the restarted server', lambda: (c.status_of(leader.name) or {}).get('leader'), 60, 0.3)
    return longest


def main() -> int:
    p = parser(__doc__)
    p.add_argument('--kills', type=int, default=100, metavar='N')
    p.add_argument('--verbose', action='store_true', help='print the stalls of each kill')
    p.add_argument('--json', action='store_true')
    args = p.parse_args()
    if args.kills < 1:
        p.error('expected at least one kill')
    keep_data_in(args.data)
    kills = []
    with cl.Cluster() as c:
        c.start()
        top = c.mount().path
        loops = {'create': Loop(creator, top), 'append': Loop(appender, top), 'read': Loop(reader, top), 'local': Loop(appender, c.dir)}
        try:
            for loop in loops.values():
                loop.advance(1)
            for _ in range(args.kills):
                kills.append(kill_leader(c, loops))
                if args.verbose:
                    print(' '.join(f'{name}={seconds:.3f}' for name, seconds in kills[-1].items()), file=sys.stderr)
        finally:
            for loop in loops.values():
                loop.process.kill()
    stalls = {name: sorted(kill[name] for kill in kills) for name in loops}
    if args.json:
        print(json.dumps(stalls))
        return 0
    print('%-24s %8s %8s %8s' % (f'stall in {args.kills} kills (s)', 'median', 'p90', 'worst'))
    for name, s in stalls.items():
        print('%-24s %8.3f %8.3f %8.3f' % (name, statistics.median(s), s[len(s) * 9 // 10], s[-1]))
    return 0


if __name__ == '__main__':
    sys.exit(main())
