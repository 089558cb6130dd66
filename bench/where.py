#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Profiles where each daemon spends its CPU time during one kind of operation.

  where.py [--data DIR] [--work create,append,rread,large,sqlite] [--seconds N] [--behind]

It starts its own cluster of three metadata servers and three storage nodes. For the mount, the leader, a follower and a storage node, it
prints the voluntary context switches and the CPU time per operation. If perf is installed, it also prints which code used that time.
"""
import collections
import os
import shutil
import subprocess
import tempfile

import compare
import fsops
from harness import cl, keep_data_in, parser, pid_of

NETWORK = ('tcp', 'inet', 'sock', 'skb', 'net', 'ip_', 'dev_', 'loopback', 'qdisc')
SLEEP = ('epoll', 'eventfd', 'schedule', 'futex', 'poll', 'wake', 'idle', 'irq', 'switch')


def create(path: str, seconds: float) -> int:
    """Files, one after the other."""
    top = tempfile.mkdtemp(dir=path)
    return fsops.repeat(seconds, lambda n: fsops.create(['%s/%d' % (top, n)]))


def large(path: str, seconds: float) -> int:
    """32 MiB in sequence, then fsync; operations are MiB."""
    fsops.write_file(path + '/large', 32)
    return 32


def threads(pid: int) -> dict[str, tuple[str, int, float]]:
    """Returns the kind, the voluntary context switches and the CPU time in microseconds of each thread of @pid."""
    found = {}
    for task in os.listdir('/proc/%d/task' % pid):
        top = '/proc/%d/task/%s/' % (pid, task)
        with open(top + 'status') as f, open(top + 'schedstat') as g, open(top + 'comm') as h:
            slept = next(int(line.split()[1]) for line in f if line.startswith('voluntary'))
            found[task] = 'ZeroMQ' if h.read().startswith('ZMQ') else 'own', slept, int(g.read().split()[0]) / 1000
    return found


def kind(symbol: str, dso: str) -> str:
    if 'zmq' in dso:
        return 'libzmq'
    if 'tercet' in dso:
        return 'own code'
    if 'rocksdb' in dso:
        return 'rocksdb'
    if 'kernel' not in dso and 'kallsyms' not in dso and 'unknown' not in dso:
        return 'libc'
    if any(part in symbol for part in NETWORK):
        return 'network'
    return 'sleeping and waking' if any(part in symbol for part in SLEEP) else 'other kernel'


def shares(data: str) -> str:
    """Returns the five largest categories of the samples in the perf file @data, with their percentages."""
    p = subprocess.run(['perf', 'report', '-i', data, '--no-children', '--sort=sym,dso', '--stdio', '-F', 'overhead,sym,dso', '-t', ';'],
                       capture_output=True, text=True)
    found: dict[str, float] = collections.defaultdict(float)
    for line in p.stdout.splitlines():
        part = line.split(';')
        if len(part) == 3 and part[0].strip().endswith('%'):
            found[kind(part[1], part[2])] += float(part[0].strip().rstrip('%'))
    return ', '.join('%s %.0f%%' % row for row in sorted(found.items(), key=lambda row: -row[1])[:5])


def look(c: cl.Cluster, name: str, seconds: float, scratch: str) -> None:
    work = globals().get(name) or getattr(compare, name)
    path = c.mounts[0].path
    leader = c.leader()
    who = {'mount': pid_of(c.mounts[0]), 'leader': c.daemons[leader].proc.pid,
           'a follower': next(d.proc.pid for n, d in c.daemons.items() if n.startswith('meta') and n != leader),
           'a store': c.daemons['storage-1'].proc.pid}
    while not work(path, seconds):
        pass
    work(path, seconds)
    before = {w: threads(pid) for w, pid in who.items()}
    n = work(path, seconds)
    after = {w: threads(pid) for w, pid in who.items()}
    perfs = [subprocess.Popen(['perf', 'record', '-q', '-F', '2000', '-o', '%s/%s' % (scratch, w), '-p', str(pid), 'sleep', str(seconds)],
                              stderr=subprocess.DEVNULL)
             for w, pid in who.items()] if shutil.which('perf') else []
    while any(p.poll() is None for p in perfs):
        work(path, 0.5)
    print('%s: %d operations' % (name, n))
    for w in who:
        sums: dict[tuple[str, str], float] = collections.defaultdict(float)
        for task, (thread, slept, used) in after[w].items():
            was = before[w].get(task, (thread, 0, 0))
            sums[thread, 'slept'] += slept - was[1]
            sums[thread, 'us'] += used - was[2]
        print('  %-10s own threads slept %5.1f times, %6.0f us; ZeroMQ\'s %5.1f times, %6.0f us; %s' %
              (w, sums['own', 'slept'] / n, sums['own', 'us'] / n, sums['ZeroMQ', 'slept'] / n, sums['ZeroMQ', 'us'] / n,
               shares('%s/%s' % (scratch, w)) if perfs else 'no perf here'), flush=True)


def main() -> None:
    p = parser(__doc__)
    p.add_argument('--work', default='create,append,rread,large')
    p.add_argument('--seconds', type=float, default=3)
    p.add_argument('--behind', action='store_true', help='the mount has names=behind')
    a = p.parse_args()
    keep_data_in(a.data)
    with tempfile.TemporaryDirectory() as scratch, cl.Cluster(3, 3, keys=False, trash=False) as c:
        c.start().mount(options='names=behind' if a.behind else '')
        c.wait_healthy()
        for name in a.work.split(','):
            look(c, name, a.seconds, scratch)


if __name__ == '__main__':
    main()
