#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Data through a mount: sequential, random 4 KiB with and without sync, small files, on a disk and in memory; processor time
of the daemons per MiB; the rate of a scrub. One storage node alone (n = 1) beside a cluster of three.

  tools/bench-data [--data DIR]... [--size MIB] [--seconds S] [--keys [--only WORDS]] [--json]

Each DIR gets a cluster of its own, with tests/integration/cluster.py; by default one in $TMPDIR or /tmp and one in
/dev/shm. Beside every rate stands what the directory itself does with the same calls ("of local").

With --keys, what keys cost: two clusters of three stores, one in plaintext, take short turns until each has had S seconds of a
case. The ratio of the rates is the median over the pairs of turns, with its 95 % interval. Processor time is that of all daemons
and the mount. --only chooses cases by their names.
"""
import argparse, functools, json, os, random, statistics, subprocess, sys, tempfile, time

from fsops import MIB, drop_cache, read_file, seconds as timed, write_file
from harness import cl, cpu_of, keep_data_in

TURN_S, TURNS_MIN = 0.02, 8  # short, so that both clusters meet the same machine; a sequential turn is the whole file
SETTLE_S = 2.5  # a mount that has just written still holds its lease to write, and reads in another way


def sequential_write(path, size):
    return size / timed(write_file, path + '/seq', size), 'MiB/s', size


def sequential_read(path, size):
    drop_cache(path + '/seq')
    return size / timed(read_file, path + '/seq', size), 'MiB/s', size


@functools.cache
def places(path, seed):
    """The same for each directory, and others in each turn."""
    return random.Random(seed)


def random_write(path, size, seconds, sync):
    fd = os.open(path + '/seq', os.O_RDWR)
    rnd, block, n = places(path, 1), random.randbytes(4096), 0
    start = time.perf_counter()
    while time.perf_counter() < start + seconds:
        os.pwrite(fd, block, rnd.randrange(size * 256) * 4096)
        if sync:
            os.fdatasync(fd)
        n += 1
    os.fsync(fd)
    took = time.perf_counter() - start
    os.close(fd)
    return n / took, 'IO/s', n / 256


def random_read(path, size, seconds):
    fd = os.open(path + '/seq', os.O_RDONLY)
    rnd, n = places(path, 2), 0
    os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_RANDOM)
    os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_DONTNEED)
    start = time.perf_counter()
    while time.perf_counter() < start + seconds:
        os.pread(fd, 4096, rnd.randrange(size * 256) * 4096)
        n += 1
    took = time.perf_counter() - start
    os.close(fd)
    return n / took, 'IO/s', n / 256


def small_files(path, seconds, sync):
    d = tempfile.mkdtemp(dir=path)
    data, n = random.randbytes(10000), 0
    start = time.perf_counter()
    while time.perf_counter() < start + seconds:
        with open(d + '/%d' % n, 'wb') as f:
            f.write(data)
            if sync:
                f.flush()
                os.fsync(f.fileno())
        n += 1
    os.sync()
    return n / (time.perf_counter() - start), 'files/s', n * 10000 / MIB


def cases(size, seconds):
    return [('sequential write, fsync at the end', lambda p: sequential_write(p, size)),
            ('sequential read, cold', lambda p: sequential_read(p, size)),
            ('random write 4 KiB', lambda p: random_write(p, size, seconds, False)),
            ('random write 4 KiB, fdatasync each', lambda p: random_write(p, size, seconds, True)),
            ('random read 4 KiB, one at a time', lambda p: random_read(p, size, seconds)),
            ('small files (10 kB)', lambda p: small_files(p, seconds, False)),
            ('small files (10 kB), fsync each', lambda p: small_files(p, seconds, True))]


def measure(where, n, size, seconds, out):
    keep_data_in(where)
    extra = '' if n == 3 else '[cluster]\nname=one\nn=1\nw=1\nr=1\n'
    local = tempfile.mkdtemp(dir=where)
    with cl.Cluster(1, n, keys=False, trash=False) as c:
        if extra:
            with open(c.conf) as f:
                text = f.read()
            with open(c.conf, 'w') as f:
                f.write(text.replace('[cluster]\nname=test\n', extra))
        m = c.start().mount()
        c.wait_healthy()
        daemons = list(c.daemons.values()) + [m]
        stores = [d for name, d in c.daemons.items() if name.startswith('storage')]
        for name, fn in cases(size, seconds):
            before, s_before = cpu_of(daemons), cpu_of(stores)
            rate, unit, mib = fn(m.path)
            used, s_used = cpu_of(daemons) - before, cpu_of(stores) - s_before
            base, _, _ = fn(local)
            out.append({'where': where, 'stores': n, 'what': name, 'rate': rate, 'unit': unit, 'of_local': rate / base,
                        'cpu_ms_per_mib': 1000 * used / mib, 'stores_cpu_ms_per_mib': 1000 * s_used / mib})
            show(out[-1])
        before, start = cpu_of(stores), time.perf_counter()
        docs = json.loads(c.tercet('scrub', '--json', '--rate=100000', timeout=600).stdout)['stores']
        took, mib = time.perf_counter() - start, sum(d['bytes'] for d in docs) / MIB
        out.append({'where': where, 'stores': n, 'what': 'scrub, all stores, unlimited', 'rate': mib / took, 'unit': 'MiB/s',
                    'of_local': 0, 'cpu_ms_per_mib': 1000 * (cpu_of(stores) - before) / mib,
                    'stores_cpu_ms_per_mib': 1000 * (cpu_of(stores) - before) / mib})
        show(out[-1])
        m.umount()
    cl.shutil.rmtree(local)


def in_turns(fn, runs, seconds):
    """For each of the two @runs the rates, turn by turn, and the milliseconds of processor time for a MiB; and the rates' unit."""
    time.sleep(SETTLE_S)
    for m, _ in runs:  # to warm up
        fn(m.path)
    rates, mibs, before = ([], []), [0, 0], [cpu_of(daemons) for _, daemons in runs]
    end = time.perf_counter() + 2 * seconds
    while len(rates[0]) < TURNS_MIN or time.perf_counter() < end:
        for i in (0, 1) if len(rates[0]) % 2 else (1, 0):
            rate, unit, mib = fn(runs[i][0].path)
            rates[i].append(rate)
            mibs[i] += mib
    return rates, [1000 * (cpu_of(daemons) - b) / mib for (_, daemons), b, mib in zip(runs, before, mibs)], unit


def median_within(values):
    """The median, and the ends of its 95 % interval: by their ranks, whatever the distribution is."""
    values = sorted(values)
    rank = max(0, int(len(values) / 2 - 0.98 * len(values) ** 0.5))
    return statistics.median(values), values[rank], values[-1 - rank]


def price_of_keys(where, a, out):
    keep_data_in(where)
    with cl.Cluster(1, 3, keys=False, trash=False) as plain, cl.Cluster(1, 3, trash=False) as keyed:
        runs = []
        for c in (plain, keyed):
            c.start().wait_healthy()
            m = c.mount(options='key=' + client_key(c) if c is keyed else '')
            sequential_write(m.path, a.size)
            runs.append((m, list(c.daemons.values()) + [m]))
        for name, fn in cases(a.size, TURN_S):
            if a.only not in name:
                continue
            rates, cpu, unit = in_turns(fn, runs, a.seconds)
            rate, low, high = median_within(k / p for p, k in zip(*rates))
            r = {'where': where, 'what': name, 'rate_with_keys': rate, 'interval': [low, high], 'cpu_with_keys': cpu[1] / cpu[0],
                 'turns': len(rates[0]), 'unit': unit, 'rates': [statistics.median(x) for x in rates], 'cpu_ms_per_mib': cpu}
            out.append(r)
            if not quiet:
                print('%-10s %-35s %6.0f, with keys %6.0f %-7s %4.2f (%4.2f to %4.2f)  CPU ms/MiB: %6.2f, with keys %6.2f  %4.2f' %
                      (where, name, *r['rates'], unit, rate, low, high, *r['cpu_ms_per_mib'], r['cpu_with_keys']), flush=True)
        for m, _ in runs:
            m.umount()


def client_key(c):
    path = c.dir + '/bench.key'
    with open(os.open(path, os.O_WRONLY | os.O_CREAT, 0o600), 'w') as f:
        subprocess.run([cl.program('tercet'), '--config=' + c.conf, 'key', 'add', 'bench'], stdout=f, stderr=subprocess.DEVNULL, check=True)
    return path


def show(r):
    if not quiet:
        print('%-10s %d stores  %-38s %9.1f %-8s %5.2f of local  CPU ms/MiB: %6.2f, stores %6.2f' %
              (r['where'], r['stores'], r['what'], r['rate'], r['unit'], r['of_local'], r['cpu_ms_per_mib'],
               r['stores_cpu_ms_per_mib']), flush=True)


def main():
    global quiet
    p = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    p.add_argument('--data', action='append', metavar='DIR')
    p.add_argument('--size', type=int, default=256, metavar='MIB')
    p.add_argument('--seconds', type=float, default=3)
    p.add_argument('--keys', action='store_true')
    p.add_argument('--only', default='', metavar='WORDS')
    p.add_argument('--json', action='store_true')
    a = p.parse_args()
    quiet, out = a.json, []
    for where in a.data or [tempfile.gettempdir(), '/dev/shm']:
        if a.keys:
            price_of_keys(where, a, out)
        for n in () if a.keys else (1, 3):
            measure(where, n, a.size, a.seconds, out)
    if a.json:
        print(json.dumps(out, indent=1))
    return 0


if __name__ == '__main__':
    sys.exit(main())
