#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Compares the performance of two or more builds, in a way that tolerates other load on the machine.

  compare.py [--data DIR] [--keys] [--rounds N] [--work seq,read,append,rread,sqlite,mail,creates,tree] LABEL=BUILD[:MOUNT-OPTIONS]...

Each build gets a cluster of three metadata servers, three storage nodes and a mount, and the builds take turns with the same workload. The
output has the medians of the rounds: the rate, the CPU time per operation of all daemons, the mount, the mount's event loop, the storage
nodes and the metadata servers, and the context switches of all daemons. Ratios are to the first build. The CPU time includes what the last
replica does after the workload has ended. Give the mounts the option busy_poll=0, or their waiting counts as CPU time.
"""
import contextlib
import glob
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


def switches_of(daemons: list[cl.Daemon]) -> int:
    switches = 0
    for d in daemons:
        for task in glob.glob('/proc/%d/task/*/status' % pid_of(d)):
            with contextlib.suppress(FileNotFoundError, ProcessLookupError), open(task) as f:
                switches += sum(int(line.split()[1]) for line in f if 'ctxt_switches' in line)
    return switches


def usage(c: cl.Cluster) -> list[float]:
    """Returns the CPU times in microseconds, in the order of the output, and then the context switches."""
    mount, storage, meta = (cpu_of(part) * 1e6 for part in c.parts)
    pid = pid_of(c.mounts[0])
    loop = int(cl.read(f'/proc/{pid}/task/{pid}/schedstat').split()[0]) / 1e3
    return [mount + storage + meta, mount, loop, storage, meta, sum(map(switches_of, c.parts))]


def settle(c: cl.Cluster) -> None:
    """Waits until the storage nodes are idle. An fsync does not wait for the last replica."""
    for _ in range(30):
        before = cpu_of(c.parts[1])
        time.sleep(0.05)
        if cpu_of(c.parts[1]) - before < 0.002:
            return


def drop_cached(files: list[str]) -> None:
    for file in files:
        with contextlib.suppress(FileNotFoundError), open(file, 'rb') as f:
            os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def make_cold(c: cl.Cluster, name: str) -> None:
    """Writes a file of 256 MiB if it does not exist, and drops it from the page caches of the client and the storage nodes."""
    path = os.path.join(c.mounts[0].path, name)
    if not os.path.exists(path):
        write_file(path, 256)
        time.sleep(2.5)  # The write lease is returned, and the nodes update their indexes.
    chunks = [os.path.join(d, f) for node in c.parts[1] for d, _, files in os.walk(c.data(node.name) + '/data') for f in files]
    drop_cached([path, *chunks])


def seq(path: str, seconds: float) -> int:
    """Writes a new file of 256 MiB for each of the @seconds, and syncs it. Each MiB counts as an operation."""
    size = max(int(256 * seconds), 1)
    write_file(tempfile.mkdtemp(dir=path) + '/seq', size)
    return size


def read(path: str, seconds: float) -> int:
    """Reads a file of 256 MiB that is in no page cache. Each MiB counts as an operation."""
    piece, n = bytearray(MIB), 0
    with open(path + '/read', 'rb', buffering=0) as f:
        while f.readinto(piece):
            n += 1
    return n


def append(path: str, seconds: float) -> int:
    """Appends records of 200 bytes, and syncs each."""
    record = random.randbytes(200)
    with synced_log(path + '/log') as write:
        return repeat(seconds, lambda _: write(record))


def rread(path: str, seconds: float) -> int:
    """Reads random 4 KiB blocks of a 256 MiB file with O_DIRECT, one at a time."""
    fd, buf = os.open(path + '/read', os.O_RDONLY | os.O_DIRECT), mmap.mmap(-1, 4096)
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
    if work in (read, rread):
        make_cold(c, 'read')
    if work is seq:  # The page cache must not grow, because a virtual machine's fresh memory is much slower.
        drop_cached(glob.glob(c.mounts[0].path + '/*/seq'))
    before, begun = usage(c), time.perf_counter()
    n = work(c.mounts[0].path, seconds)
    took = time.perf_counter() - begun
    settle(c)
    return [n / took] + [(a - b) / n for a, b in zip(usage(c), before)]


def start(stack: contextlib.ExitStack, what: str, keys: bool) -> cl.Cluster:
    build, _, options = what.partition(':')
    cl.BUILD = os.path.abspath(build)
    c = stack.enter_context(cl.Cluster(3, 3, keys=keys))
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
        rate, cpu, _, loop = (statistics.median(r[k] / f[k] for r, f in zip(rows, first)) for k in range(4))
        print(f'{name:7} {label:8} {m[0]:8.1f}/s x{rate:.2f}  us: all {m[1]:6.0f} x{cpu:.2f}  mount {m[2]:6.0f}  '
              f'loop {m[3]:6.0f} x{loop:.2f}  storage {m[4]:6.0f}  metadata {m[5]:6.0f}  switches {m[6]:5.1f}', flush=True)


def main() -> None:
    p = parser(__doc__)
    p.add_argument('--keys', action='store_true', help='encrypt all connections, as a cluster from tercet init does')
    p.add_argument('--rounds', type=int, default=7)
    p.add_argument('--seconds', type=float, default=2)
    p.add_argument('--work', default='seq,read,append,rread,sqlite,mail,creates,tree')
    p.add_argument('builds', nargs='+', metavar='LABEL=BUILD')
    a = p.parse_args()
    keep_data_in(a.data)
    with contextlib.ExitStack() as stack:
        clusters = {label: start(stack, what, a.keys) for label, what in (b.split('=', 1) for b in a.builds)}
        for name in a.work.split(','):
            compare(clusters, name, a.rounds, a.seconds)


if __name__ == '__main__':
    main()
