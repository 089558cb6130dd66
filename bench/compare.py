#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Compares the performance of two or more builds, in a way that tolerates other load on the machine.

  compare.py [--data DIR] [--rounds N] [--work seq,append,rread,sqlite,mail,creates,tree] LABEL=BUILD[:MOUNT-OPTIONS]...

Each build gets a cluster of three metadata servers, three storage nodes and a mount, and the builds take turns with the same workload. The
output has the medians of the rounds: the rate, its ratio to that of the first build, and the CPU time and context switches per operation of
the mount, the storage nodes ("stores") and the metadata servers ("members").
"""
import contextlib
import mmap
import os
import random
import statistics
import tempfile
import time
from collections.abc import Callable

from fsops import MIB, create, repeat, run, sqlite_table, synced_log, write_file
from harness import cl, cpu_of, keep_data_in, parser, pid_of

Work = Callable[[str, float], int]


def usage(daemons: list[cl.Daemon]) -> tuple[float, int]:
    """Returns the CPU time of @daemons in microseconds, and the number of their context switches."""
    switches = 0
    for d in daemons:
        proc = '/proc/%d' % pid_of(d)
        for task in os.listdir(proc + '/task'):
            with contextlib.suppress(FileNotFoundError, ProcessLookupError), open('%s/task/%s/status' % (proc, task)) as f:
                switches += sum(int(line.split()[1]) for line in f if 'ctxt_switches' in line)
    return cpu_of(daemons) * 1e6, switches


def seq(path: str, seconds: float) -> int:
    """Writes 256 MiB sequentially and syncs them. Each MiB counts as an operation."""
    write_file(path + '/seq', 256)
    return 256


def append(path: str, seconds: float) -> int:
    """Appends records of 200 bytes, and syncs each."""
    record = random.randbytes(200)
    with synced_log(path + '/log') as write:
        return repeat(seconds, lambda _: write(record))


def rread(path: str, seconds: float) -> int:
    """Reads random 4 KiB blocks of a 256 MiB file with O_DIRECT, one at a time."""
    if not os.path.exists(path + '/rread'):
        write_file(path + '/rread', 256)
        return rread(path, seconds) and 0
    fd, buf = os.open(path + '/rread', os.O_RDONLY | os.O_DIRECT), mmap.mmap(-1, 4096)
    n = repeat(seconds, lambda _: os.preadv(fd, [buf], random.randrange(256 * MIB // 4096) * 4096))
    os.close(fd)
    return n


def sqlite(path: str, seconds: float) -> int:
    """Transactions that insert one row."""
    with sqlite_table(path + '/db') as insert:
        return repeat(seconds, insert)


def mail(path: str, seconds: float) -> int:
    """A file of 4 KiB is made, written and synced."""
    d, text = tempfile.mkdtemp(dir=path), random.randbytes(4096)
    return repeat(seconds, lambda n: create(['%s/%d' % (d, n)], text, sync=True))


def creates(path: str, seconds: float) -> int:
    """Files of 4 KiB are created without a sync."""
    d, text = tempfile.mkdtemp(dir=path), random.randbytes(4096)
    return repeat(seconds, lambda n: create(['%s/%d' % (d, n)], text))


def tree(path: str, seconds: float) -> int:
    """The kernel's headers are copied, listed, read and deleted."""
    run('cp -a /usr/include/linux "$T" && ls -lR "$T" && grep -rc define "$T" && rm -r "$T"', os.environ | {'T': path + '/tree'})
    return 1


def measure(c: cl.Cluster, work: Work, seconds: float) -> list[float]:
    groups = c.parts
    before, begun = [usage(g) for g in groups], time.perf_counter()
    n = work(c.mounts[0].path, seconds)
    took, after = time.perf_counter() - begun, [usage(g) for g in groups]
    if not n:
        return []
    return [n / took] + [(a[k] - b[k]) / n for k in (0, 1) for a, b in zip(after, before)]


def start(stack: contextlib.ExitStack, what: str) -> cl.Cluster:
    build, _, options = what.partition(':')
    cl.BUILD = os.path.abspath(build)
    c = stack.enter_context(cl.Cluster(3, 3, keys=False))  # the other filesystems do not encrypt either
    c.start()
    c.parts = ([c.mount(options=options)], [d for n, d in c.daemons.items() if n.startswith('storage')],
               [d for n, d in c.daemons.items() if n.startswith('meta')])
    c.wait_healthy()
    return c


def compare(clusters: dict[str, cl.Cluster], name: str, rounds: int, seconds: float) -> None:
    work = globals()[name]
    results: dict[str, list[list[float]]] = {label: [] for label in clusters}
    for i in range(rounds + 1):  # the first does not count
        for label in list(clusters)[::1 if i % 2 else -1]:
            r = measure(clusters[label], work, seconds)
            if i:
                results[label].append(r)
    first = next(iter(results.values()))
    for label, rows in results.items():
        m = [statistics.median(column) for column in zip(*rows)]
        ratio = statistics.median(r[0] / f[0] for r, f in zip(rows, first))
        print('%-7s %-8s %8.1f/s  x%.2f  us: mount %6.0f stores %6.0f members %6.0f  switches: mount %5.1f stores %5.1f members %5.1f' %
              (name, label, m[0], ratio, *m[1:]), flush=True)


def main() -> None:
    p = parser(__doc__)
    p.add_argument('--rounds', type=int, default=7)
    p.add_argument('--seconds', type=float, default=2)
    p.add_argument('--work', default='seq,append,rread,sqlite,mail,creates,tree')
    p.add_argument('builds', nargs='+', metavar='LABEL=BUILD')
    a = p.parse_args()
    keep_data_in(a.data)
    with contextlib.ExitStack() as stack:
        clusters = {label: start(stack, what) for label, what in (b.split('=', 1) for b in a.builds)}
        for name in a.work.split(','):
            compare(clusters, name, a.rounds, a.seconds)


if __name__ == '__main__':
    main()
