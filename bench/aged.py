#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Ages a cluster, and checks that no operation stalls it or costs more per item than it does in a cluster of a tenth of the size.

  aged.py [--data DIR] [--scale FACTOR] [--only-larger] [--trickle SECONDS]

The larger cluster has a million files, 300,000 of them in one directory, 1,000 snapshots with changes between them, 200,000 entries in the
trash, 1,000 quotas, a tree 1,000 levels deep and a sparse image of 1 TiB. --scale multiplies all of these. Each cluster has three metadata
servers and three storage nodes, with the default settings. While everyday tools and `tercet` subcommands run (see aged_cases.py), a
bystander on another mount creates, writes and syncs a small file ten times a second.

The cost of an operation is the CPU time of all processes until the cluster is quiet again, less that of an idle cluster. RocksDB's
compactions count only for the bulk operations, because any that coincide with a small one are owed to earlier writes. The exit status
is 1 if any of these happens:

  - A step of a daemon takes more than 50 ms of CPU time, or exceeds the work budget.
  - There is an election other than that of `tercet meta transfer`.
  - The bystander waits for more than half a second.
  - An operation costs more than twice as much per item at the larger size. The noise of 0.3 CPU seconds is allowed for.
  - With one change every ten seconds, a server would write 1 GB a day or more. A server is a metadata server and a storage node, so
    this is a third of what the block device of DIR receives, which must be otherwise idle. It is extrapolated from --trickle seconds, and
    includes four checkpoints an hour but no metadata backups.
"""
import itertools
import os
import sys
from collections.abc import Iterator
from functools import partial

from aged_cases import NOT_RUN, Case, Cases, Size
from aged_meter import Meter, Result
from harness import cl, keep_data_in, parser

STEP_MS_MAX = 50
WAIT_MAX = 0.5
RATIO_MAX = 2
NOISE = 0.3  # CPU seconds
GB_PER_DAY_MAX = 1
DAY = 86400


def faults_of(name: str, result: Result) -> list[str]:
    faults = [f'{name}: {line}' for line in result.slow_steps[:3]]
    if result.elections > (name == 'meta transfer'):
        faults.append(f'{name}: {result.elections} elections')
    if result.wait > WAIT_MAX:
        faults.append(f'{name}: the bystander waited for {result.wait:.2f} s')
    return faults


def trickle(cases: Cases, meter: Meter, seconds: int) -> list[str]:
    def written_by(changes: int, after_each: str) -> int:
        os.sync()
        before = meter.bytes_written()
        for i in range(changes):
            cl.write(cases.a + '/changing', f'trickle {i}')
            cases.shell(after_each)
        meter.settle()
        os.sync()
        return meter.bytes_written() - before

    meter.bystander.end()
    written_by(4, 'tercet meta checkpoint')  # These still write what came before.
    changes = max(seconds // 10, 1)
    quiet, hour = written_by(changes, 'sleep 10'), written_by(4, 'tercet meta checkpoint')
    for_changes, for_checkpoints = quiet * DAY / 10 / changes / 3e9, hour * 24 / 3e9
    text = f'each server writes {for_changes:.2f} GB a day for the changes, and {for_checkpoints:.2f} GB for checkpoints'
    print('With one change every ten seconds,', text, flush=True)
    return [text] if for_changes + for_checkpoints >= GB_PER_DAY_MAX else []


def run(size: Size, trickle_seconds: int, faults: list[str]) -> dict[str, Result]:
    results = {}
    print(f'\n{size}\n{"":44}{"items":>9}{"seconds":>9}{"CPU s":>9}{"wait s":>8}{"slow steps":>12}', flush=True)
    with cl.Cluster() as c:
        c.start().wait_healthy()
        cases, meter = Cases(c, size), Meter(c, STEP_MS_MAX)

        def measure(*stages: Iterator[Case]) -> None:
            for name, items, operation in itertools.chain(*stages):
                if isinstance(operation, str):
                    operation = partial(cases.shell, operation)
                r = results[name] = meter.measure(items, operation)
                if items < size.trash:
                    r.cpu = max(r.cpu - r.compaction, 0)
                print(f'{name:44}{items:9}{r.seconds:9.2f}{r.cpu:9.2f}{r.wait:8.2f}{len(r.slow_steps):12}', flush=True)
                for fault in faults_of(name, r):
                    faults.append(fault)
                    print('  FAULT', fault, flush=True)
        measure(cases.aging(), cases.everyday(), cases.commands(), cases.servers())
        if trickle_seconds:
            faults += trickle(cases, meter, trickle_seconds)
            meter.start_bystander()
        measure(cases.deleting())
        meter.bystander.end()
    return results


def compare(small: dict[str, Result], large: dict[str, Result]) -> list[str]:
    faults = []
    print(f'\n{"CPU time per item, in microseconds":44}{"smaller":>10}{"larger":>10}{"ratio":>7}')
    for name, b in large.items():
        a = small[name]
        if max(a.cpu, b.cpu) > NOISE:
            print(f'{name:44}{a.cpu / a.items * 1e6:10.0f}{b.cpu / b.items * 1e6:10.0f}{b.cpu / b.items / max(a.cpu / a.items, 1e-9):7.2f}')
        if b.cpu > RATIO_MAX * a.cpu * b.items / a.items + NOISE:
            faults.append(f'{name}: {b.cpu:.2f} CPU seconds for {b.items} items, but {a.cpu:.2f} for {a.items}')
    return faults


def main() -> int:
    p = parser(__doc__)
    p.add_argument('--scale', type=float, default=1, metavar='FACTOR', help='of the larger cluster (default: %(default)s)')
    p.add_argument('--only-larger', action='store_true', help='omit the smaller cluster and the comparison')
    p.add_argument('--trickle', type=int, default=120, metavar='SECONDS', help='0 omits this part (default: %(default)s)')
    a = p.parse_args()
    keep_data_in(a.data)
    faults: list[str] = []
    small = None if a.only_larger else run(Size().scaled(a.scale / 10), 0, faults)
    large = run(Size().scaled(a.scale), a.trickle, faults)
    faults += compare(small, large) if small else []
    print('\nNot run:', NOT_RUN, *faults, f'{len(faults)} faults', sep='\n')
    return bool(faults)


if __name__ == '__main__':
    sys.exit(main())
