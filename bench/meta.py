#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Metadata operations per second and their latency, by number of clients, beside what the machine itself needs for
one fdatasync and one round trip.

  tools/bench-meta [--data DIR] [--clients 1,4,8] [--depth 1,16] [--ops N] [--json]

Starts a cluster of its own under --data (default: $TMPDIR or /tmp) with tools/quickstart, without a mount: the
clients are the client library itself (bench/bench-meta.c), a process each, each in a directory of its own. A
mutation cannot be faster than one round trip and one fdatasync of the leader's and a follower's journal side by side;
"of limit" is that sum divided by the measured median, for one operation at a time: 1.00 would be perfect. But here three members
sync the same disk at the same moment, and the way has two round trips, client to leader and leader to follower: "of way" counts these.
"""
import argparse, json, os, shutil, signal, statistics, subprocess, sys, tempfile, threading, time

from harness import meta_endpoints

HERE = os.path.dirname(os.path.abspath(__file__))
BUILD = os.environ.get('TERCET_BUILD') or os.path.join(HERE, '..', 'build')
BENCH = os.path.join(BUILD, 'bench')


def die(text):
    print('bench-meta: ' + text, file=sys.stderr)
    sys.exit(1)


def run(*args):
    r = subprocess.run(args, capture_output=True, text=True)
    if r.returncode:
        die('%s: %s' % (os.path.basename(args[0]), (r.stderr or r.stdout).strip()[-500:]))
    return r.stdout


def fdatasync_us(directory, n=300):
    """Median of an append of 512 bytes and its fdatasync into a file whose blocks are there, as a journal's are."""
    path = os.path.join(directory, 'fdatasync')
    fd = os.open(path, os.O_CREAT | os.O_RDWR)
    try:
        os.write(fd, bytes(1 << 20))
        os.fsync(fd)
        took = []
        for i in range(n):
            start = time.perf_counter()
            os.pwrite(fd, b'x' * 512, i * 512)
            os.fdatasync(fd)
            took.append((time.perf_counter() - start) * 1e6)
        return statistics.median(took)
    finally:
        os.close(fd)
        os.unlink(path)


def group_sync_us(directory, n=200):
    """The same for three members on this disk that sync at the same moment: until the leader and one other are done."""
    files = [open(os.path.join(directory, 'fdatasync%d' % i), 'w+b', buffering=0) for i in range(3)]
    start, end, took, waited = threading.Barrier(4), threading.Barrier(4), [0.0] * 3, []

    def member(i):
        for k in range(n):
            start.wait()
            began = time.perf_counter()
            os.pwrite(files[i].fileno(), b'x' * 512, k * 512)
            os.fdatasync(files[i].fileno())
            took[i] = (time.perf_counter() - began) * 1e6
            end.wait()
    for f in files:
        f.write(bytes(1 << 20))
        os.fsync(f.fileno())
    threads = [threading.Thread(target=member, args=(i,)) for i in range(3)]
    for t in threads:
        t.start()
    for k in range(n):
        start.wait()
        end.wait()
        waited.append(max(took[0], min(took[1:])))
    for t in threads:
        t.join()
    for f in files:
        f.close()
        os.unlink(f.name)
    return statistics.median(waited)


def round_trip_us():
    """Median of a message and its answer between two processes of ours."""
    for word in run(os.path.join(BENCH, 'env-rtt'), '3000').replace('=', ' ').split('p50')[1:]:
        return float(word.split()[0])
    return 0.0


def leader(data):
    status = json.loads(subprocess.run([os.path.join(BUILD, 'tools', 'tercet'), 'status', '--json',
                                        '--config=' + os.path.join(data, 'tercet.conf')],
                                       capture_output=True, text=True).stdout)
    with open(os.path.join(data, 'run', 'meta-%d.pid' % status['leader'])) as f:
        return int(f.read())


def main():
    p = argparse.ArgumentParser(prog='bench-meta', description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    p.add_argument('--data', default=os.environ.get('TMPDIR', '/tmp'))
    p.add_argument('--clients', default='1,4,8')
    p.add_argument('--depth', default='1,16')
    p.add_argument('--ops', type=int, default=1000, help='operations of each kind, all clients together')
    p.add_argument('--json', action='store_true')
    args = p.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # so that everything is undone
    work = tempfile.mkdtemp(prefix='tercet-bench-', dir=args.data)
    data = os.path.join(work, 'data')
    quickstart = [os.path.join(HERE, '..', 'tools', 'quickstart')]
    where = ['--data', data, '--mount', os.path.join(work, 'mnt')]
    rows = []
    try:
        run(*quickstart, 'start', '--no-mount', *where)
        sync, group, trip = fdatasync_us(work), group_sync_us(work), round_trip_us()
        pid = leader(data)
        for clients in args.clients.split(','):
            for depth in args.depth.split(','):
                out = run(os.path.join(BENCH, 'bench-meta'), '--clients=' + clients, '--depth=' + depth,
                          '--ops=%d' % max(1, args.ops // int(clients)), '--pid=%d' % pid, *meta_endpoints(data + '/tercet.conf'))
                rows += [json.loads(line) for line in out.splitlines()]
    finally:
        subprocess.run(quickstart + ['destroy'] + where, capture_output=True)
        shutil.rmtree(work, ignore_errors=True)
    limit = {op: sync + trip for op in ('mkdir', 'create', 'rename', 'unlink', 'rmdir')}
    for r in rows:
        bound = limit.get(r['op'], trip)
        one = r['clients'] == r['depth'] == 1
        r['of_limit'] = bound / r['p50_us'] if one else None
        r['of_way'] = (group + 2 * trip if r['op'] in limit else trip) / r['p50_us'] if one else None
    if args.json:
        print(json.dumps({'fdatasync_us': sync, 'group_fdatasync_us': group, 'round_trip_us': trip, 'rows': rows}, indent=1))
        return
    print('one fdatasync %.0f us (of three at once, until two are done: %.0f us), one round trip %.0f us' % (sync, group, trip))
    print('%-8s %7s %5s %9s %9s %9s %9s %11s %8s %7s' % ('', 'clients', 'depth', 'per s', 'p50 us', 'p99 us', 'max us',
                                                         'leader us', 'of limit', 'of way'))
    for r in rows:
        print('%-8s %7d %5d %9.0f %9.0f %9.0f %9.0f %11.1f %8s %7s' % (
            r['op'], r['clients'], r['depth'], r['per_s'], r['p50_us'], r['p99_us'], r['max_us'], r['leader_cpu_us'],
            *('%.2f' % r[k] if r[k] else '' for k in ('of_limit', 'of_way'))))


if __name__ == '__main__':
    main()
