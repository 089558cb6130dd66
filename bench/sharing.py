#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Measures four clients that share files and directories, on Tercet and on other filesystems, and prints Markdown tables. Requires root.

  sharing.py                                                  every case on every filesystem
  sharing.py --link=1gbit --cases=one_file_4k,own_files       each client behind a rate-limited link of its own
  sharing.py --pause=2 --cases=shared_log tercet              writers that pause for 2 ms after each operation
  sharing.py before=tercet:OLD-BUILD after=tercet             two builds of Tercet

Each case runs one process on each mount, and the clients then check each other's work. A rate is the median of the runs, and includes
the time of each client's final fsync. The second table has the longest single operation and the smallest share of the operations that
a client got, each from the worst run. Filesystems are named as for peers.py. Tercet has keys, so it encrypts its connections.
The exit status is 1 if any case failed or had a wrong result.
"""
import argparse
import array
import contextlib
import multiprocessing
import os
import signal
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from multiprocessing.connection import Connection, wait
from multiprocessing.synchronize import Barrier

from filesystems import FILESYSTEMS, Filesystem
from fsops import Failed, create, run
from harness import parser
from peers import Run, cell, column, compare, number, print_heading, print_row, save_run
from sharing_cases import CASES, CLIENTS, PAGE, Case, RandomReads, WrongResult
from testbed import Testbed

PATIENCE_S = 120  # for the clients to finish after the measured time
QUIET_S, QUIET_SHARE = 0.5, 0.85  # The machine is quiet if its CPUs are idle for that share of this time.
ATTRIBUTE_CACHE_S = 1.1  # Some filesystems show another client's changes only after a second.


@dataclass
class Work:
    began: float
    ended: float
    latencies: array.array


def work(case: Case, barrier: Barrier, seconds: float, pause_s: float) -> Work:
    rest_s = case.idle_s if case.client not in case.measured else pause_s if case.writes else 0
    latencies = array.array('d')
    case.begin()
    barrier.wait()
    began = time.monotonic()
    while (before := time.monotonic()) < began + seconds or not latencies:
        case.step(len(latencies))
        latencies.append(time.monotonic() - before)
        if rest_s:
            time.sleep(rest_s)
    case.end()
    os.close(case.fd)
    return Work(began, time.monotonic(), latencies)


def client_main(case: Case, barrier: Barrier, a: argparse.Namespace, parent: Connection) -> None:
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # The parent ends this process.
    try:
        parent.send(work(case, barrier, a.seconds, a.pause / 1000))
    except (OSError, WrongResult) as e:
        parent.send(e)


def run_clients(cases: list[Case], a: argparse.Namespace) -> list[Work]:
    """Raises the first error that a client reports."""
    context = multiprocessing.get_context('fork')
    barrier, deadline = context.Barrier(len(cases)), time.monotonic() + a.seconds + PATIENCE_S
    results: dict[Connection, Work | None] = {}
    with contextlib.ExitStack() as stack:
        for case in cases:
            ours, theirs = context.Pipe(duplex=False)
            process = context.Process(target=client_main, args=(case, barrier, a, theirs))
            process.start()
            theirs.close()
            stack.callback(process.join, 5)
            stack.callback(process.kill)
            results[stack.enter_context(ours)] = None
        while waiting := [pipe for pipe, result in results.items() if not result]:
            if not wait(waiting, deadline - time.monotonic()):
                raise Failed(f'a client did not finish within {PATIENCE_S} s')
            pipe = next(pipe for pipe in waiting if pipe.poll())
            result = pipe.recv()
            if isinstance(result, Exception):
                raise result
            results[pipe] = result
    return [result for result in results.values() if result]


def check(cases: list[Case], steps: list[int]) -> None:
    with ThreadPoolExecutor(len(cases)) as pool:
        list(pool.map(lambda case: case.check(steps), cases))


def cpu_ticks() -> tuple[int, int]:
    """Returns the idle and the total CPU time of the machine."""
    with open('/proc/stat', encoding='ascii') as f:
        ticks = [int(word) for word in f.readline().split()[1:8]]
    return ticks[3], sum(ticks)


def await_quiet(seconds: float) -> None:
    """Gives the filesystem up to this long to finish the background work of the previous case."""
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        idle, total = cpu_ticks()
        time.sleep(QUIET_S)
        idle_after, total_after = cpu_ticks()
        if idle_after - idle >= QUIET_SHARE * (total_after - total):
            return


def run_case(fs: Filesystem, a: argparse.Namespace, name: str, directory: str) -> Run:
    cases = [CASES[name](f'{path}/{directory}', client) for client, path in enumerate(fs.paths)]
    os.mkdir(cases[0].top)
    cases[0].prepare(fs.bed.disks)
    await_quiet(3 * a.seconds)
    run(['sync', '-f', fs.bed.dir])  # Otherwise, this case would pay for what the servers did not sync in the previous one.
    before = fs.bed.counters()
    everyone = run_clients(cases, a)
    traffic = {counter: count - before[counter] for counter, count in fs.bed.counters().items()}
    steps = [len(w.latencies) for w in everyone]
    try:
        check(cases, steps)
    except (OSError, WrongResult):
        time.sleep(ATTRIBUTE_CACHE_S)
        check(cases, steps)
    measured = [everyone[client] for client in cases[0].measured]
    latencies = sorted(latency for w in measured for latency in w.latencies)
    return {'rate': cases[0].scale * len(latencies) / (max(w.ended for w in measured) - min(w.began for w in measured)),
            'median, ms': 1000 * latencies[len(latencies) // 2], '99th percentile, ms': 1000 * latencies[len(latencies) * 99 // 100],
            'longest, ms': 1000 * latencies[-1], 'smallest share, %': 100 * min(len(w.latencies) for w in measured) / len(latencies),
            **traffic}


def report_case(fs: Filesystem, a: argparse.Namespace, name: str, n: int) -> Run:
    """Prints one line of progress. A run that fails has the reason in place of its rate."""
    try:
        figures = run_case(fs, a, name, f'{name}-{n}')
        line = '; '.join(f'{key} {number(float(value))}' for key, value in figures.items() if not key.startswith(('client', 'server')))
    except WrongResult as e:
        figures, line = {'rate': 'wrong result'}, f'wrong result: {e}'
    except (OSError, EOFError, Failed) as e:
        figures, line = {'rate': 'failed'}, f'failed: {type(e).__name__}: {e}'
    print(f'{name:<21} {line}', file=sys.stderr, flush=True)
    return {f'{name}: {key}': value for key, value in figures.items()}


def measure(a: argparse.Namespace, label: str, kind: str) -> None:
    runs: list[Run] = [{} for _ in range(a.runs)]
    try:
        with Testbed(a.link, a.server_links, clients=CLIENTS) as bed:
            fs = FILESYSTEMS[kind](bed)
            create((f'{path}/connected{i}' for i, path in enumerate(fs.paths)), PAGE, sync=True)  # Connecting is not part of any case.
            for name in a.cases:
                for n, figures in enumerate(runs):
                    figures.update(report_case(fs, a, name, n))
    finally:
        for figures in filter(None, runs):
            save_run(a.results, label, figures)


def rate(runs: list[Run], name: str) -> str:
    """One failure disqualifies the case, whatever the other runs achieved."""
    return cell([run for run in runs if isinstance(run.get(name + ': rate'), str)] or runs, name + ': rate')


def worst(runs: list[Run], name: str) -> str:
    runs = [run for run in runs if name + ': rate' in run]
    if not runs or any(isinstance(run[name + ': rate'], str) for run in runs):
        return '–'
    longest = number(max(float(run[name + ': longest, ms']) for run in runs)) + ' ms'
    share = min(float(run[name + ': smallest share, %']) for run in runs)
    return longest if len(CASES[name].measured) == 1 else f'{longest}, {share:.0f}%'


def print_tables(columns: dict[str, list[Run]]) -> None:
    names = [name for name in reversed(CASES) if any(name + ': rate' in run for runs in columns.values() for run in runs)]
    print_heading('Four clients', list(columns))
    for name in names:
        print_row(CASES[name].title, (rate(runs, name) for runs in columns.values()))
    if 'random_reads' in names:
        print_row('Their 99th percentile, ms (lower is better)',
                  (cell(runs, 'random_reads: 99th percentile, ms') for runs in columns.values()))
    print()
    print_heading('Longest operation, smallest share', list(columns))
    for name in names:
        print_row(CASES[name].title.rpartition(',')[0], (worst(runs, name) for runs in columns.values()))


def case_names(text: str) -> list[str]:
    names = list(dict.fromkeys(text.split(',')))
    for name in names:
        if name not in CASES:
            raise argparse.ArgumentTypeError(f'unknown case {name!r}; expected some of ' + ', '.join(CASES))
    return names


def arguments() -> argparse.Namespace:
    p = parser(__doc__)
    p.add_argument('--cases', type=case_names, default=list(CASES), metavar='A,B', help='default: ' + ', '.join(CASES))
    p.add_argument('--seconds', type=float, default=3, help='the duration of each run of a case (default: %(default)s)')
    p.add_argument('--runs', type=int, default=3, help='runs of each case; 0 only prints the saved results (default: %(default)s)')
    p.add_argument('--pause', type=float, default=0, metavar='MS', help='make the writers pause after each operation')
    p.add_argument('--size', type=int, default=RandomReads.mib, metavar='MIB', help='of the file for random_reads (default: %(default)s)')
    p.add_argument('--link', metavar='RATE', help='put each client behind a link of its own, for example of 1gbit or 100mbit')
    p.add_argument('--server-links', action='store_true', help='put every server behind such a link, too')
    p.add_argument('--results', metavar='DIR', help='keep the figures here as JSON; the tables include earlier runs with the same label')
    p.add_argument('columns', nargs='*', type=column, metavar='[LABEL=]FILESYSTEM[:BUILD]', help='default: all except local')
    a = p.parse_args()
    a.columns = a.columns or [column(kind) for kind in FILESYSTEMS if kind != 'local']
    if not (a.seconds > 0 and a.size > 0 and a.runs >= 0 and a.pause >= 0):
        p.error('--seconds and --size must be positive, and --runs and --pause must not be negative')
    if a.server_links and not a.link:
        p.error('--server-links requires --link=RATE')
    if os.geteuid() != 0:
        p.error('network namespaces and mounts require root')
    return a


def main() -> int:
    a = arguments()
    RandomReads.mib = a.size
    return compare(a, lambda label, kind: measure(a, label, kind), print_tables)


if __name__ == '__main__':
    sys.exit(main())
