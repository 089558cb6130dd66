#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Runs workload.py on Tercet and on other filesystems, one after the other, and prints the results as a Markdown table. Requires root.

  peers.py --scale=0.5                                       loopback and the machine's own disk
  peers.py --link=1gbit --phases=seq --scale=0.25            the client behind a rate-limited link
  peers.py --link=1gbit --server-links --phases=seq          each server behind a link of its own, too
  peers.py --link=1gbit --rtt=20 --phases=seq                a round trip of 20 ms between any two processes
  peers.py --spinning --phases=seq --scale=0.25              each replica on a modelled spinning disk
  peers.py --spinning --fast --phases=append,sqlite tercet   the same with a fast device in front of each disk
  peers.py --runs=3 before=tercet:OLD-BUILD after=tercet     two builds of Tercet

A FILESYSTEM is tercet, moosefs, moosefs-synced, cephfs, glusterfs or local (one disk, as a limit). Tercet's programs come from BUILD,
$TERCET_BUILD or ./build. Metadata stays on the machine's own disk wherever a filesystem keeps it apart. Options that are not listed here go
to workload.py and must be written as --option=VALUE. Cold reads drop the page cache of the whole machine, unless you give --drop-cmd=''.
"""
import argparse
import contextlib
import glob
import itertools
import json
import os
import select
import signal
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterable

from filesystems import FILESYSTEMS, Filesystem
from fsops import Failed
from harness import cl, keep_data_in, parser
from testbed import Testbed, stop

WORKLOAD = os.path.join(os.path.dirname(os.path.realpath(__file__)), 'workload.py')
NOISY = 1.3  # runs that differ by more than this factor are shown with their range

Run = dict[str, float | str]  # maps the title of a row to its figure, or to the reason why there is none


def run_workload(fs: Filesystem, options: list[str], result: str) -> None:
    """The workload asks for each remount through a pipe, so that the client daemons remain children of this process."""
    with contextlib.ExitStack() as stack:
        (requests, ask), (replies, reply) = os.pipe(), os.pipe()
        for fd in (requests, ask, replies, reply):
            stack.callback(os.close, fd)
        remount = f'echo >/proc/{os.getpid()}/fd/{ask} && read line </proc/{os.getpid()}/fd/{replies}'
        workload = subprocess.Popen([sys.executable, WORKLOAD, '--dir=' + fs.path, '--json=' + result, '--remount-cmd=' + remount,
                                     *options], stdout=sys.stderr, process_group=0)
        stack.callback(stop, workload)
        while workload.poll() is None:
            if select.select([requests], [], [], 0.5)[0]:
                os.read(requests, 1)
                fs.remount()
                os.write(reply, b'\n')
        if workload.returncode:
            raise Failed(f'workload.py exited with status {workload.returncode}')


def figures_of(result: str) -> Run:
    figures: Run = {}
    for name, record in json.loads(cl.read(result))['results'].items():
        figures[f'{name}, {record["unit"]}' if record['unit'] else name] = record['value']
        if record.get('p99_us'):
            figures[name + ', 99th percentile, ms'] = record['p99_us'] / 1000
    return figures


def save_run(results: str, label: str, figures: Run) -> None:
    paths = (os.path.join(results, f'{label}.{n}.json') for n in itertools.count(1))
    cl.write(next(path for path in paths if not os.path.exists(path)), json.dumps(figures, indent=1))


def load_runs(results: str, label: str) -> list[Run]:
    return [json.loads(cl.read(path)) for path in sorted(glob.glob(glob.escape(f'{results}/{label}.') + '[0-9]*.json'))]


def measure(a: argparse.Namespace, options: list[str], label: str, kind: str) -> None:
    with Testbed(a.link, a.server_links, a.spinning, a.prefill, a.fast, keys=not a.no_keys, rtt_ms=a.rtt) as bed:
        fs = FILESYSTEMS[kind](bed)
        for _ in range(a.runs):
            before, figures = bed.counters(), {}
            if a.command:
                subprocess.run(a.command, shell=True, env=os.environ | fs.environment, check=True)
            else:
                run_workload(fs, options, bed.dir + '/result.json')
                figures = figures_of(bed.dir + '/result.json')
            figures.update({name: count - before[name] for name, count in bed.counters().items()})
            save_run(a.results, label, figures)


def number(value: float) -> str:
    return f'{value:,.0f}' if value >= 100 or value == int(value) else f'{value:.1f}' if value >= 10 else f'{value:.2f}'


def cell(runs: list[Run], row: str) -> str:
    found = [run[row] for run in runs if row in run]
    values = [value for value in found if not isinstance(value, str)]
    if not values:
        return str(found[0]) if found else '–'
    spread = f' ({number(min(values))}–{number(max(values))})' if max(values) > NOISY * min(values) else ''
    return number(statistics.median(values)) + spread


def print_heading(title: str, labels: list[str]) -> None:
    print(f'| {title} '.rstrip() + ' | ' + ' | '.join(labels) + ' |\n|---|' + '---:|' * len(labels))


def print_row(title: str, cells: Iterable[str]) -> None:
    print(f'| {title} | ' + ' | '.join(cells) + ' |')


def print_table(columns: dict[str, list[Run]]) -> None:
    print_heading('', list(columns))
    for row in dict.fromkeys(row for runs in columns.values() for run in runs for row in run):
        print_row(row, (cell(runs, row) for runs in columns.values()))
    print_row('runs', (str(len(runs)) for runs in columns.values()))


def column(text: str) -> tuple[str, str, str]:
    """The label, the filesystem and the build directory."""
    label, _, rest = text.rpartition('=')
    kind, _, build = rest.partition(':')
    if kind not in FILESYSTEMS:
        raise argparse.ArgumentTypeError(f'unknown filesystem {kind!r}; expected one of ' + ', '.join(FILESYSTEMS))
    return label or FILESYSTEMS[kind].title or FILESYSTEMS[kind].__name__, kind, os.path.abspath(build or cl.BUILD)


def arguments() -> tuple[argparse.Namespace, list[str]]:
    p = parser(__doc__)
    p.add_argument('--link', metavar='RATE', help="limit the client's link in each direction, for example to 1gbit")
    p.add_argument('--server-links', action='store_true', help='put every server behind such a link, too')
    p.add_argument('--rtt', type=float, default=0, metavar='MS', help='add this round-trip time between any two processes')
    p.add_argument('--spinning', action='store_true', help='keep each replica on a modelled spinning disk of 4 GiB')
    p.add_argument('--fast', action='store_true', help="keep Tercet's journals and indexes on the machine's own disk")
    p.add_argument('--prefill', action='store_true', help='allocate the 12 GiB of memory for those disks before measuring')
    p.add_argument('--no-keys', action='store_true', help='run Tercet without encryption, as the other filesystems do')
    p.add_argument('--runs', type=int, default=1, help='runs on each filesystem; the table shows medians (default: 1)')
    p.add_argument('--results', metavar='DIR', help='keep the figures here; the table includes those of earlier runs with the same label')
    p.add_argument('--command', help='run this shell command instead of the workload, with $MOUNT and $TERCET_CONFIG set')
    p.add_argument('columns', nargs='*', type=column, metavar='[LABEL=]FILESYSTEM[:BUILD]', help='default: tercet moosefs cephfs glusterfs')
    a, options = p.parse_known_args()
    a.columns = a.columns or [column(kind) for kind in ('tercet', 'moosefs', 'cephfs', 'glusterfs')]
    if a.server_links and not a.link:
        p.error('--server-links requires --link=RATE')
    if a.no_keys and a.link:
        p.error('--no-keys cannot be combined with --link, because Tercet requires keys outside loopback')
    if a.rtt < 0:
        p.error('--rtt must not be negative')
    if os.geteuid() != 0:
        p.error('network namespaces and mounts require root')
    return a, options


def compare(a: argparse.Namespace, measure_one: Callable[[str, str], None], show: Callable[[dict[str, list[Run]]], None]) -> int:
    """Calls @measure_one with the label and the filesystem of each column, and @show with all saved runs.

    Returns the exit status, which is 0 only if every run has all of its figures.
    """
    keep_data_in(a.data)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    complete = True
    with tempfile.TemporaryDirectory() as scratch:
        a.results = a.results or scratch
        os.makedirs(a.results, exist_ok=True)
        for label, kind, cl.BUILD in a.columns if a.runs else []:
            print(f'---- {label} ----', file=sys.stderr, flush=True)
            try:
                FILESYSTEMS[kind].check_installed()
                measure_one(label, kind)
            except (Failed, OSError, subprocess.SubprocessError) as e:
                print(f'{os.path.basename(sys.argv[0])}: {label} was not measured: {e}', getattr(e, 'stderr', None) or '', file=sys.stderr)
                complete = False
        columns = {label: load_runs(a.results, label) for label, _, _ in a.columns}
    show(columns)
    return int(not complete or any(isinstance(value, str) for runs in columns.values() for run in runs for value in run.values()))


def main() -> int:
    a, options = arguments()
    return compare(a, lambda label, kind: measure(a, options, label, kind), print_table)


if __name__ == '__main__':
    sys.exit(main())
