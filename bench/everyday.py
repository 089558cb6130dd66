#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Times everyday commands over a network with latency, on Tercet and other filesystems, and prints a Markdown table. Requires root.

  everyday.py                                              all filesystems, with 5 ms between any two processes
  everyday.py --rtt=0 old=tercet:OLD-BUILD new=tercet      two builds of Tercet on loopback
  everyday.py --trace=DIR --cases=grep,chmod tercet        also counts round trips, and lists each of them in DIR/CASE.txt

The commands work on a copy of eleven packages of the system's Python library, which are about 300 small files in 40 directories. Each
case starts on a fresh mount. Tercet uses keys. round_trips.py describes how round trips are counted.
"""
import argparse
import collections
import os
import shlex
import subprocess
import sys
import time

from filesystems import FILESYSTEMS, Filesystem, Tercet, output
from harness import cl, parser
from peers import Run, column, compare, print_table, save_run
from round_trips import awaited_requests, critical_path
from testbed import Testbed

PYTHON = '/usr/bin/python3'
PACKAGES = 'asyncio concurrent email html http importlib json logging multiprocessing urllib xml'
GIT = 'git -c user.name=bench -c user.email=bench@example.org -c gc.auto=0'
IMPORTS = 'import asyncio, http.server, logging.handlers, urllib.request, xml.dom.minidom, json'
SAVES = '''import os
for i in range(20):
    with open("tree/json/.new", "w") as f:
        f.write("x" * 3000)
        f.flush()
        os.fsync(f.fileno())
    os.rename("tree/json/.new", "tree/json/saved")'''
UNTAR = 'tar xf "$L/tree.tar" && sync tree'
RSYNC = 'rsync -a "$L/tree/" synced && sync synced'
CLONE = f'{GIT} clone -q --no-hardlinks "$L/repo" repo && sync repo'
TREE, SYNCED = f'test -e tree || ({UNTAR})', f'test -e synced || ({RSYNC})'

# The title, the preparation, the timed command and a check of its result. $L is a local directory.
CASES = {
    'tar': ('`tar x`', '', UNTAR, ''),
    'ls': ('`ls -lR`', TREE, 'ls -lR tree', ''),
    'grep': ('`grep -r`', TREE, 'grep -rc import tree', ''),
    'cp': ('`cp -a` to a local disk', TREE, 'cp -a tree "$L/out"', 'diff -r "$L/out" "$L/tree" && rm -r "$L/out"'),
    'import': ('Python imports', TREE, f'PYTHONPATH="$PWD/tree" {PYTHON} -B -c "{IMPORTS}"', ''),
    'rsync': ('`rsync` into the mount', '', RSYNC, ''),
    'chmod': ('`chmod -R`', SYNCED, 'chmod -R g+w synced && sync synced', 'test -z "$(find synced ! -perm -g+w)"'),
    'rm': ('`rm -rf`', SYNCED, 'rm -rf synced && sync .', 'test ! -e synced'),
    'clone': ('`git clone`', '', CLONE, ''),
    'commit': ('`git commit`', f'test -e repo || ({CLONE}); sleep 1; {GIT} -C repo status',
               f'echo >>repo/json/tool.py && {GIT} -C repo commit -qam change', ''),
    'save': ('20 saves', TREE, f'{PYTHON} -c {shlex.quote(SAVES)}', ''),
    'sqlite': ('20 SQLite transactions', '', 'sqlite3 db "create table t(a);' + 'insert into t values(1);' * 19 + '"', ''),
}


def shell(command: str, cwd: str, local: str) -> None:
    subprocess.run(['timeout', '900', 'sh', '-ec', command], check=True, cwd=cwd, env=os.environ | {'L': local}, stdout=subprocess.DEVNULL)


def make_sources(local: str) -> None:
    library = output(PYTHON, '-c', 'import sysconfig; print(sysconfig.get_path("stdlib"))').strip()
    shell(f'mkdir tree; (cd {shlex.quote(library)}; cp -a {PACKAGES} "$L/tree"); tar cf tree.tar tree; cp -a tree repo; cd repo; '
          f'git init -q; git add -f .; {GIT} commit -qm first; git gc -q', local, local)


def count_round_trips(log: str, start_ns: int, end_ns: int, report: str) -> int:
    path = critical_path(awaited_requests(log, start_ns, end_ns))
    kinds = collections.Counter(r.kind for r in path for _ in range(r.round_trips))
    lines = [f'{(r.sent_ns - start_ns) / 1e6:8.1f} ms + {(r.answered_ns - r.sent_ns) / 1e6:5.1f} {r.round_trips} {r.kind} {r.details}\n'
             for r in path]
    cl.write(report + '.txt', ', '.join(f'{kind} {n}' for kind, n in kinds.most_common()) + '\n' + ''.join(lines))
    cl.write(report + '.log', log)
    return kinds.total()


def run_case(fs: Filesystem, name: str, top: str, trace: str | None) -> Run:
    title, prepare, command, check = CASES[name]
    local, log = fs.bed.directory('local'), os.path.join(fs.bed.dir, 'output')
    shell(prepare, top, local)
    if trace:
        os.truncate(log, 0)
    fs.remount()
    os.stat(top)
    start_ns = time.clock_gettime_ns(time.CLOCK_BOOTTIME)
    shell(command, top, local)
    end_ns = time.clock_gettime_ns(time.CLOCK_BOOTTIME)
    figures: Run = {title + ', s': (end_ns - start_ns) / 1e9}
    if trace and 'mod=trace' in (text := cl.read(log)):  # Releases before 0.4.0 write no trace.
        figures[title + ', round trips'] = count_round_trips(text[text.rindex('type=SESSION_OPEN'):], start_ns, end_ns, f'{trace}/{name}')
    shell(check, top, local)
    return figures


def measure(a: argparse.Namespace, label: str, kind: str) -> None:
    with Testbed(rtt_ms=a.rtt) as bed:
        make_sources(bed.directory('local'))
        fs = FILESYSTEMS[kind](bed)
        if a.trace and isinstance(fs, Tercet):
            os.makedirs(a.trace, exist_ok=True)
            cl.write(fs.cluster.conf, cl.read(fs.cluster.conf) + '[log]\nlevel=debug\n')
        for n in range(a.runs):
            top, figures = f'{fs.path}/run{n}', {}
            os.mkdir(top)
            for name in a.cases:
                figures.update(run_case(fs, name, top, a.trace))
            save_run(a.results, label, figures)


def case_list(text: str) -> list[str]:
    if not set(text.split(',')) <= set(CASES):
        raise argparse.ArgumentTypeError('expected some of ' + ','.join(CASES))
    return [name for name in CASES if name in text.split(',')]


def main() -> int:
    p = parser(__doc__)
    p.add_argument('--rtt', type=float, default=5, metavar='MS', help='the round-trip time between any two processes (default: 5)')
    p.add_argument('--cases', type=case_list, default=list(CASES), help='default: ' + ','.join(CASES))
    p.add_argument('--trace', metavar='DIR', help="count Tercet's round trips, and keep the traces of the last run here")
    p.add_argument('--runs', type=int, default=1, help='runs on each filesystem; the table shows medians (default: 1)')
    p.add_argument('--results', metavar='DIR', help='keep the figures here; the table includes those of earlier runs with the same label')
    p.add_argument('columns', nargs='*', type=column, metavar='[LABEL=]FILESYSTEM[:BUILD]', help='default: tercet moosefs cephfs glusterfs')
    a = p.parse_args()
    a.columns = a.columns or [column(kind) for kind in ('tercet', 'moosefs', 'cephfs', 'glusterfs')]
    if os.geteuid() != 0:
        p.error('network namespaces and mounts require root')
    return compare(a, lambda label, kind: measure(a, label, kind), print_table)


if __name__ == '__main__':
    sys.exit(main())
