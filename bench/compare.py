#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Builds beside each other, on a machine that others use, too: each has a cluster (three members, three stores) and a mount, and
they take turns with the same work. Printed are medians of the rounds: the rate, its ratio to the first build's, and for each
operation the processor time and the context switches of mount, stores and members.

  compare.py [--data DIR] [--rounds N] [--work seq,append,rread,sqlite,mail] LABEL=BUILD[:MOUNT-OPTIONS]...
"""
import argparse
import contextlib
import mmap
import os
import random
import sqlite3
import statistics
import sys
import tempfile
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', 'integration'))
import cluster as cl  # noqa: E402

MIB = 1 << 20
TICK = os.sysconf('SC_CLK_TCK')


def usage(daemons):
    """Microseconds of processor time, and context switches."""
    cpu = switches = 0
    for d in daemons:
        proc = '/proc/%d' % (isinstance(d, cl.Mount) and d.served_by() or d.proc.pid)  # 0.1.0 has no supervisor
        with open(proc + '/stat') as f:
            fields = f.read().rsplit(')', 1)[1].split()
        cpu += (int(fields[11]) + int(fields[12])) * 1e6 / TICK
        for task in os.listdir(proc + '/task'):
            with open('%s/task/%s/status' % (proc, task)) as f:
                switches += sum(int(line.split()[1]) for line in f if 'ctxt_switches' in line)
    return cpu, switches


def write_file(path, mib):
    blocks = [random.randbytes(MIB) for _ in range(4)]
    with open(path, 'wb', buffering=0) as f:
        for i in range(mib):
            f.write(blocks[i % 4])
        os.fsync(f.fileno())


def seq(path, seconds):
    """256 MiB in sequence, then fsync; operations are MiB."""
    write_file(path + '/seq', 256)
    return 256


def append(path, seconds):
    """200 bytes appended, then fsync."""
    n, end, record = 0, time.perf_counter() + seconds, random.randbytes(200)
    with open(path + '/log', 'ab', buffering=0) as f:
        while time.perf_counter() < end:
            f.write(record)
            os.fsync(f.fileno())
            n += 1
    return n


def rread(path, seconds):
    """4 KiB read past the mount's page cache, at random places of 256 MiB, one at a time."""
    if not os.path.exists(path + '/rread'):
        write_file(path + '/rread', 256)
        return rread(path, seconds) and 0
    fd, n, buf = os.open(path + '/rread', os.O_RDONLY | os.O_DIRECT), 0, mmap.mmap(-1, 4096)
    end = time.perf_counter() + seconds
    while time.perf_counter() < end:
        os.preadv(fd, [buf], random.randrange(256 * MIB // 4096) * 4096)
        n += 1
    os.close(fd)
    return n


def sqlite(path, seconds):
    """Transactions that insert one row."""
    db, n, end = sqlite3.connect(path + '/db', isolation_level=None), 0, time.perf_counter() + seconds
    db.execute('CREATE TABLE IF NOT EXISTS t (a INTEGER PRIMARY KEY, b TEXT)')
    while time.perf_counter() < end:
        db.execute('INSERT INTO t (b) VALUES (?)', ('x' * 100,))
        n += 1
    db.close()
    return n


def mail(path, seconds):
    """A file of 4 KiB is made, written and synced."""
    d, n, end, text = tempfile.mkdtemp(dir=path), 0, time.perf_counter() + seconds, random.randbytes(4096)
    while time.perf_counter() < end:
        with open('%s/%d' % (d, n), 'wb', buffering=0) as f:
            f.write(text)
            os.fsync(f.fileno())
        n += 1
    return n


def measure(c, work, seconds):
    groups = c.parts
    before, begun = [usage(g) for g in groups], time.perf_counter()
    n = work(c.mounts[0].path, seconds)
    took, after = time.perf_counter() - begun, [usage(g) for g in groups]
    if not n:
        return None
    return [n / took] + [(a[k] - b[k]) / n for k in (0, 1) for a, b in zip(after, before)]


def start(stack, what):
    build, _, options = what.partition(':')
    cl.BUILD = os.path.abspath(build)
    c = stack.enter_context(cl.Cluster(3, 3, keys=False))  # the other filesystems do not encrypt either
    c.start()
    c.parts = ([c.mount(options=options)], [d for n, d in c.daemons.items() if n.startswith('storage')],
               [d for n, d in c.daemons.items() if n.startswith('meta')])
    c.wait_healthy()
    return c


def compare(clusters, name, rounds, seconds):
    work, results = globals()[name], {label: [] for label in clusters}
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


def main():
    p = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    p.add_argument('--data', default=tempfile.gettempdir())
    p.add_argument('--rounds', type=int, default=7)
    p.add_argument('--seconds', type=float, default=2)
    p.add_argument('--work', default='seq,append,rread,sqlite,mail')
    p.add_argument('builds', nargs='+', metavar='LABEL=BUILD')
    a = p.parse_args()
    os.environ['TMPDIR'] = tempfile.tempdir = a.data
    with contextlib.ExitStack() as stack:
        clusters = {label: start(stack, what) for label, what in (b.split('=', 1) for b in a.builds)}
        for name in a.work.split(','):
            compare(clusters, name, a.rounds, a.seconds)


if __name__ == '__main__':
    main()
