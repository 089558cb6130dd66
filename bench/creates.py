#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Measures file creation where it is hardest to make fast: below a quota, and in a directory that several clients share.

  bench/creates.py [--data DIR] [--files N] [--rounds N] [--cases NAME,...] [--json]

It starts its own cluster in DIR ($TMPDIR or /tmp by default) with four mounts. In each case, one process per client creates its
part of the files, writes 4 KiB to each, and syncs the directory at the end. The cases alternate, and the median of the rounds counts.
Besides the rate, it reports what each create cost: the CPU time of all daemons, and the leader's requests, recalls and log entries.
"""
import json
import os
import statistics
import sys
import time
from concurrent.futures import ProcessPoolExecutor
from typing import NamedTuple

from harness import cl, cpu_of, keep_data_in, parser

CLIENTS = 4
COUNTERS = ('requests', 'recalls', 'proposals')


class Case(NamedTuple):
    title: str
    clients: int
    shared: bool = False
    quota: bool = False
    compare_with: str = ''


CASES = {
    'free': Case('one client, no quota', 1),
    'quota': Case('one client, below a quota', 1, quota=True, compare_with='free'),
    'separate': Case('four clients, separate directories', CLIENTS),
    'shared': Case('four clients, one directory', CLIENTS, shared=True, compare_with='separate'),
}


def create(directory: str, prefix: int, count: int) -> None:
    data = os.urandom(4096)
    for n in range(count):
        with open(f'{directory}/f{prefix}-{n}', 'wb', 0) as f:
            f.write(data)
    fd = os.open(directory, os.O_RDONLY)
    os.fsync(fd)
    os.close(fd)


def counters(c: cl.Cluster) -> dict[str, int]:
    return c.status_of(c.leader())['counters']


def run(c: cl.Cluster, pool: ProcessPoolExecutor, case: Case, name: str, files: int) -> dict[str, float]:
    paths = [os.path.join(mount.path, 'quota' if case.quota else 'free', name if case.shared else f'{name}-{n}')
             for n, mount in enumerate(c.mounts[:case.clients])]
    for path in paths:
        os.makedirs(path, exist_ok=True)
    daemons = [*c.daemons.values(), *c.mounts]
    each = files // case.clients
    before, cpu, start = counters(c), cpu_of(daemons), time.perf_counter()
    list(pool.map(create, paths, range(case.clients), [each] * case.clients))
    took, cpu, after = time.perf_counter() - start, cpu_of(daemons) - cpu, counters(c)
    total = each * case.clients
    assert sum(len(os.listdir(path)) for path in paths[:1 if case.shared else None]) == total
    time.sleep(2)  # The clients flush their data and return their write leases, which must not slow down the next case.
    return {'per_second': total / took, 'cpu_us': cpu * 1e6 / total, **{k: (after[k] - before[k]) / total for k in COUNTERS}}


def main() -> int:
    p = parser(__doc__)
    p.add_argument('--files', type=int, default=4000, metavar='N', help='files per case and round (default: %(default)s)')
    p.add_argument('--rounds', type=int, default=3, metavar='N')
    p.add_argument('--cases', default=','.join(CASES), metavar='NAME,...', help='default: %(default)s')
    p.add_argument('--json', action='store_true')
    args = p.parse_args()
    names = args.cases.split(',')
    if args.files < CLIENTS or args.rounds < 1 or not set(names) <= set(CASES):
        p.error(f'expected at least {CLIENTS} files, at least one round, and cases out of {", ".join(CASES)}')
    keep_data_in(args.data)
    with cl.Cluster() as c, ProcessPoolExecutor(CLIENTS) as pool:
        c.start()
        top = [c.mount(f'mnt{n}') for n in range(CLIENTS)][0].path
        for kind in 'free', 'quota':
            os.mkdir(os.path.join(top, kind))
        c.tercet('quota', 'set', top + '/quota', '--bytes=10G', '--files=1000000')
        rounds = [{name: run(c, pool, CASES[name], f'{name}{n}', args.files) for name in names} for n in range(args.rounds)]
    results = {name: {key: statistics.median(r[name][key] for r in rounds) for key in rounds[0][name]} for name in names}
    if args.json:
        print(json.dumps(results))
        return 0
    print('%-36s %9s %6s %8s %9s %8s %8s' % ('', 'creates/s', 'ratio', 'CPU (us)', 'requests', 'recalls', 'entries'))
    for name, r in results.items():
        other = results.get(CASES[name].compare_with)
        ratio = '%.2f' % (r['per_second'] / other['per_second']) if other else '-'
        requests, recalls, entries = (r[counter] for counter in COUNTERS)
        print('%-36s %9.0f %6s %8.0f %9.2f %8.2f %8.2f' % (CASES[name].title, r['per_second'], ratio, r['cpu_us'], requests, recalls,
                                                           entries))
    return 0


if __name__ == '__main__':
    sys.exit(main())
