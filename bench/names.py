#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Measures the CPU time that the client and the metadata leader spend on metadata operations in directories of different sizes.

  tools/bench-names [--data DIR] [--sizes N,N] [--ops N] [--json]
  tools/bench-names --behind [--data DIR] [--files N] [--rounds N] [--json]

It starts its own cluster in DIR ($TMPDIR or /tmp by default), with a directory of N files for each size. Each directory is listed twice,
with a stat() of every entry, and then some files are deleted and created again, one at a time. Finally eight threads create files, first in
one shared directory and then in one directory each. Compare only the lines of a single run.

With --behind, it instead runs programs such as cp, tar and git on two mounts, one with asynchronous and one with synchronous metadata. The
mounts take turns, and the best round of each counts.
"""
import argparse
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from fsops import create, each, run, seconds, sqlite_transactions
from harness import cl, cpu_of, keep_data_in, meta_endpoints, parser


def fill(c: cl.Cluster, name: str, size: int) -> None:
    """Creates a directory of @size files with many concurrent requests, which a mount would not send for one directory."""
    run([os.path.join(cl.BUILD, 'bench', 'bench-meta'), '--fill=' + name, '--depth=128', '--ops=%d' % size, *meta_endpoints(c.conf)])


def look(path: str) -> None:
    with os.scandir(path) as entries:
        for e in entries:
            e.stat(follow_symlinks=False)


def together(top: str, directories: int, ops: int) -> float:
    """Returns how many files per second eight threads create in so many @directories."""
    paths = ['%s-%d' % (top, i) for i in range(directories)]
    for path in paths:
        os.mkdir(path)
    start = time.perf_counter()
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda i: create('%s/%d-%d' % (paths[i % directories], i, k) for k in range(ops // 8)), range(8)))
    return ops // 8 * 8 / (time.perf_counter() - start)


def source(path: str, files: int) -> None:
    """Files as in a source tree: 20 to a directory, 1 to 12 KiB."""
    for i in range(files):
        where = os.path.join(path, 'd%02d' % (i // 400), 'e%02d' % (i // 20 % 20))
        os.makedirs(where, exist_ok=True)
        with open(os.path.join(where, 'f%d' % i), 'wb') as f:
            f.write(os.urandom(512) * (2 + i % 23))


def creates(path: str, processes: int, files: int) -> None:
    """Files of 4 KiB, each process in a directory of its own."""
    code = ('import os,sys\nos.mkdir(sys.argv[1])\nfor i in range(int(sys.argv[2])):\n'
            ' with open("%s/%d" % (sys.argv[1], i), "wb") as f: f.write(bytes(4096))')
    parts = [subprocess.Popen([sys.executable, '-c', code, '%s/p%d' % (path, i), str(files // processes)]) for i in range(processes)]
    if any(p.wait() for p in parts):
        raise RuntimeError('a process that makes files has failed')


def programs(top: str, local: str, files: int) -> dict[str, float]:
    """Runs each program in the new directory @top, and returns the seconds that each took."""
    took = {}

    def timed(what: str, fn: Callable[[], object]) -> None:
        took[what] = seconds(fn)

    os.mkdir(top)
    timed('cp -a', lambda: run(['cp', '-a', local, top + '/copy']))
    timed('tar x', lambda: run(['tar', 'xf', local + '.tar', '-C', top]))
    timed('rm -rf', lambda: run(['rm', '-rf', top + '/copy']))
    run(['git', 'init', '-q', top + '/tree'])
    timed('git add', lambda: run(['git', '-C', top + '/tree', 'add', '.']))
    os.mkdir(top + '/one')
    timed('create, 1 process', lambda: creates(top + '/one', 1, files))
    os.mkdir(top + '/eight')
    timed('create, 8 processes', lambda: creates(top + '/eight', 8, files))
    made = ['%s/one/p0/%d' % (top, i) for i in range(files)]
    timed('rename', lambda: each(lambda n: os.rename(n, n + 'x'), made))
    timed('unlink', lambda: each(lambda n: os.unlink(n + 'x'), made))
    took['sqlite transactions'] = sqlite_transactions(top + '/db', 200)
    return took


def behind(args: argparse.Namespace) -> int:
    best: dict[str, dict[str, float]] = {'today': {}, 'behind': {}}
    with cl.Cluster(keys=False, trash=False) as c, tempfile.TemporaryDirectory() as local:
        source(local + '/tree', args.files)
        run(['tar', 'cf', local + '/tree.tar', '-C', local, 'tree'])
        c.start()
        mounts = {'today': c.mount('today', 'names=synced'), 'behind': c.mount('behind', 'names=behind')}
        for n in range(args.rounds):
            for how, m in mounts.items():
                top = '%s/%s%d' % (m.path, how, n)
                for what, took in programs(top, local + '/tree', args.files).items():
                    best[how][what] = min(took, best[how].get(what, took))
                shutil.rmtree(top)
        for m in mounts.values():
            m.umount()
    if args.json:
        print(json.dumps(best))
        return 0
    print('%-22s %10s %10s %7s' % ('%d files, seconds' % args.files, 'today', 'behind', 'ratio'))
    for what, took in best['today'].items():
        print('%-22s %10.2f %10.2f %7.2f' % (what, took, best['behind'][what], best['behind'][what] / took))
    return 0


def main() -> int:
    p = parser(__doc__)
    p.add_argument('--sizes', default='1000,100000', metavar='N,N')
    p.add_argument('--ops', type=int, default=500, metavar='N')
    p.add_argument('--json', action='store_true')
    p.add_argument('--behind', action='store_true', help='programs, with names=behind and names=synced')
    p.add_argument('--files', type=int, default=2000, metavar='N')
    p.add_argument('--rounds', type=int, default=2, metavar='N')
    args = p.parse_args()
    keep_data_in(args.data)
    if args.behind:
        return behind(args)
    rows: list[dict[str, Any]] = []
    with cl.Cluster(keys=False, trash=False) as c:
        m = c.start().mount()
        leader = c.daemons[c.leader()]
        for size in map(int, args.sizes.split(',')):
            path = os.path.join(m.path, 'd%d' % size)
            fill(c, os.path.basename(path), size)
            some = ['%s/f%d' % (path, i) for i in range(size - min(args.ops, size // 2), size)]
            steps: list[tuple[str, int, Callable[[], object]]] = [
                ('list', size, lambda: look(path)), ('list again', size, lambda: look(path)),
                ('unlink', len(some), lambda: each(os.unlink, some)), ('create', len(some), lambda: create(some))]
            for what, n, fn in steps:
                before = cpu_of([m]), cpu_of([leader])
                took = seconds(fn)
                rows.append({'what': what, 'files': size, 'us': took * 1e6 / n, 'mount_us': (cpu_of([m]) - before[0]) * 1e6 / n,
                             'leader_us': (cpu_of([leader]) - before[1]) * 1e6 / n})
        at_once = [together(os.path.join(m.path, 'together%d' % n), n, args.ops) for n in (1, 8)]
        m.umount()
    if args.json:
        print(json.dumps({'rows': rows, 'eight_in_one_per_s': at_once[0], 'eight_in_eight_per_s': at_once[1]}))
        return 0
    print('%-11s %8s %12s %16s %17s' % ('each name', 'files', 'takes, us', 'of the mount, us', 'of the leader, us'))
    for r in rows:
        print('%-11s %8d %12.1f %16.1f %17.1f' % tuple(r.values()))
    print('eight threads make %.0f files a second in one directory, %.0f in eight: %.1f times as many' %
          (*at_once, at_once[1] / at_once[0]))
    return 0


sys.exit(main())
