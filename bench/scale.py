#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Measures what changes when a cluster has many clients and storage nodes.

  bench/scale.py [--data DIR] [--sizes MOUNTSxNODES,...] [--phases NAME,...] [--seconds S] [--kills N] [--json]

For each size it starts a cluster with keys and three metadata servers in DIR ($TMPDIR or /tmp by default), in a network namespace of
its own, which requires root. The phases are:

  mount     all clients mount at once and sync a file; afterwards they write enough files to connect to every storage node
  idle      the CPU time of each kind of daemon, and the TCP payload that it sends
  paced     each client creates ten files of 4 KiB per second in a directory of its own
  creates   the same, as fast as possible
  few       the same, on only five of the clients, if there are more
  changes   one client overwrites a file, or adds a file to a directory, that all clients have cached
  failover  the leader is killed while one client creates and syncs files, and another makes changes that need every client's leases

The cost of a create includes writing its data and returning its lease, and excludes what the idle cluster uses in the same time.
When the daemons outnumber the CPUs, each client of a larger cluster runs more slowly and so fills its batches less. The paced phase
has no such effect, because its clients do the same at every size: a cost that grows there would also grow on separate machines.

The servers run at a higher priority, in place of the CPUs that they would have to themselves. Otherwise a hundred busy client
processes keep the leader from running for longer than its election timeout.

Other clients read back what was written, and the run fails if a session expires or a storage node is declared down.
"""
import collections
import contextlib
import ctypes
import json
import multiprocessing
import os
import re
import signal
import statistics
import sys
import time
from collections.abc import Callable, Iterator

import failover
from fsops import Failed, create, repeat, run, seconds, together
from harness import cl, cpu_of, keep_data_in, parser, pid_of
from testbed import CLONE_NEWNET

PACED_PER_SECOND = 10
SETTLE_S = 2.5  # Clients write their data after a second, and return an unused write lease a little later.
FEW = 5
FIRST_COMPARISON_S = 32
CHANGES = 9
NICE = {'meta': -15, 'storage': -5}
KINDS = ('leader', 'followers', 'storage nodes', 'clients')

Figures = dict[str, float]


def content(client: int, n: int) -> bytes:
    return b'%7d %7d ' % (client, n) * 256


def expect(path: str, data: bytes) -> None:
    with open(path, 'rb') as f:
        if f.read() != data:
            raise Failed(path + ' has the wrong content')


def expect_names(directory: str, names: set[str]) -> None:
    if set(os.listdir(directory)) != names:
        raise Failed(directory + ' has the wrong entries')


def bytes_sent() -> dict[int, int]:
    """The TCP payload that each process has sent on the connections that it has open."""
    sent: dict[int, int] = collections.Counter()
    for pid, count in re.findall(r'pid=(\d+).* bytes_sent:(\d+)', cl.sh('ss --tcp --info --processes --numeric --oneline')):
        sent[int(pid)] += int(count)
    return sent


class Bench:
    def __init__(self, c: cl.Cluster, mounts: int, duration: float, kills: int) -> None:
        self.c, self.duration, self.kills = c, duration, kills
        self.tops = [os.path.join(c.dir, f'mnt{k}') for k in range(mounts)]
        self.started = time.monotonic()
        self.idle_cpu = dict.fromkeys(KINDS, 0.0)

    def daemons(self) -> dict[str, list[cl.Daemon]]:
        leader = self.c.daemons[self.c.leader()]
        metas, nodes = ([d for name, d in self.c.daemons.items() if name.startswith(kind)] for kind in ('meta', 'storage'))
        return dict(zip(KINDS, ([leader], [d for d in metas if d is not leader], nodes, self.c.mounts)))

    def counter(self, name: str) -> int:
        status = self.c.status()
        return next(member['status']['counters'][name] for member in status['members'] if member['id'] == status['leader'])

    @contextlib.contextmanager
    def cpu_used(self) -> Iterator[Figures]:
        """When the block ends, the result has the CPU seconds that each kind of daemon has used beyond its idle consumption."""
        daemons = self.daemons()
        used, start = {kind: cpu_of(daemons[kind]) for kind in KINDS}, time.monotonic()
        yield used
        took = time.monotonic() - start
        if self.daemons() != daemons:
            raise Failed('the leader changed during a measurement')
        used.update({kind: cpu_of(daemons[kind]) - used[kind] - self.idle_cpu[kind] * took for kind in KINDS})

    def mount(self) -> Figures:
        def work(k: int) -> None:
            os.mkdir(f'{self.tops[k]}/client{k}')
            create((f'{self.tops[k]}/client{k}/{n}' for n in range(2 * len(self.c.daemons))), content(k, 0))

        leader = self.daemons()['leader']
        before = cpu_of(leader)
        self.c.mounts += [cl.Mount(self.c, top) for top in self.tops]
        for mount in self.c.mounts:
            mount.start()
        for mount in self.c.mounts:
            cl.wait_until('the mount of ' + mount.path, mount.is_mounted, 60)
        together(len(self.tops), lambda k: create([f'{self.tops[k]}/first{k}'], content(k, 0), sync=True))
        used = cpu_of(leader) - before
        together(len(self.tops), work)
        time.sleep(SETTLE_S + 3)  # The storage nodes merge their journals once they have been idle for two seconds.
        return {'CPU of the leader, ms per client': 1000 * used / len(self.tops)}

    def idle(self) -> Figures:
        daemons = self.daemons()
        if len(daemons['storage nodes']) > 3:  # Their first comparison connects the nodes to their peers, which must not fall into a phase.
            time.sleep(max(0, self.started + FIRST_COMPARISON_S - time.monotonic()))
        before, start = bytes_sent(), time.monotonic()
        with self.cpu_used() as used:
            time.sleep(self.duration)
        took, after = time.monotonic() - start, bytes_sent()
        self.idle_cpu = {kind: used[kind] / took for kind in KINDS}
        figures = {}
        for kind, members in daemons.items():
            each = 'the leader' if kind == 'leader' else 'each ' + kind[:-1]
            figures[f'CPU of {each}, % of a core'] = 100 * self.idle_cpu[kind] / len(members)
            figures[f'sent by {each}, kB/s'] = sum(after[pid] - before[pid] for pid in map(pid_of, members)) / took / len(members) / 1000
        return figures

    def create_files(self, name: str, clients: int, pause: float = 0) -> Figures:
        counts = multiprocessing.RawArray('q', clients)
        directories = [f'{top}/client{k}/{name}' for k, top in enumerate(self.tops[:clients])]

        def work(k: int) -> None:
            def step(n: int) -> None:
                create([f'{directories[k]}/{n}'], content(k, n))
                if pause:
                    time.sleep(pause)
            time.sleep(pause * k / clients)
            counts[k] = repeat(self.duration, step)
            fd = os.open(directories[k], os.O_RDONLY)
            os.fsync(fd)
            os.close(fd)

        for directory in directories:
            os.mkdir(directory)
        entries = self.counter('proposals')
        with self.cpu_used() as used:
            took = together(clients, work)
            time.sleep(SETTLE_S)
        total, entries = sum(counts), self.counter('proposals') - entries
        for k, count in enumerate(counts):
            directory = f'{self.tops[k - 1]}/client{k}/{name}'
            expect_names(directory, set(map(str, range(count))))
            for n in {0, count // 2, count - 1}:
                expect(f'{directory}/{n}', content(k, n))
        return {'files per second': total / took, 'log entries per file': entries / total,
                **{f'CPU of the {kind}, us per file': 1e6 * used[kind] / total for kind in KINDS}}

    def paced(self) -> Figures:
        return self.create_files('paced', len(self.tops), 1 / PACED_PER_SECOND)

    def creates(self) -> Figures:
        return self.create_files('creates', len(self.tops))

    def few(self) -> Figures:
        return self.create_files('few', FEW) if len(self.tops) > FEW else {}

    def time_changes(self, what: str, check: Callable[[str, bool], None], change: Callable[[str], None]) -> Figures:
        """Each change has a directory of its own, because the leader stops granting read leases on what changes often."""
        leader = self.daemons()['leader']
        times, cpu, recalls = [], [], []
        for n in range(CHANGES):
            paths = [f'{top}/{what}{n}' for top in self.tops]
            os.mkdir(paths[0])
            create([paths[0] + '/old'], content(0, 0), sync=True)
            for path in paths[1:]:
                check(path, False)
            recalled, used = self.counter('recalls'), cpu_of(leader)
            times.append(seconds(change, paths[0]))
            cpu.append(cpu_of(leader) - used)
            recalls.append(self.counter('recalls') - recalled)
            for path in paths[1:]:
                check(path, True)
        return {f'{what}, median ms': 1000 * statistics.median(times), f'{what}, longest ms': 1000 * max(times),
                f'{what}, recalls': statistics.median(recalls), f'{what}, CPU of the leader, us': 1e6 * statistics.median(cpu)}

    def changes(self) -> Figures:
        def overwrite(path: str) -> None:
            with open(path + '/old', 'r+b', 0) as f:
                f.write(content(0, 1))
                os.fsync(f.fileno())
        return {**self.time_changes('file', lambda path, changed: expect(path + '/old', content(0, changed)), overwrite),
                **self.time_changes('directory', lambda path, changed: expect_names(path, {'old', 'new'} if changed else {'old'}),
                                    lambda path: create([path + '/new']))}

    def failover(self) -> Figures:
        def labeller(top: str) -> failover.Step:
            """Extended attributes are never written back, so a new leader first collects the leases of all clients."""
            return lambda n: os.setxattr(top, 'user.n', b'%d' % n)

        top = self.tops[0] + '/client0'
        loops = {'create': failover.Loop(failover.creator, top), 'synchronous change': failover.Loop(labeller, self.tops[-1])}
        try:
            for loop in loops.values():
                loop.advance(1)
            kills = [failover.kill_leader(self.c, loops) for _ in range(self.kills)]
        finally:
            for loop in loops.values():
                loop.process.kill()
                loop.process.join()
        created, labelled = (int(loop.shared[failover.FINISHED]) for loop in loops.values())
        for n in range(created):
            expect(f'{self.tops[-1]}/client0/files/{n}', failover.block(n))
        if int(os.getxattr(self.tops[0], 'user.n')) < labelled - 1:
            raise Failed('a change was lost in a failover')
        figures = {}
        for name in loops:
            stalls = [kill[name] for kill in kills]
            figures.update({name + ', median stall in s': statistics.median(stalls), name + ', longest stall in s': max(stalls)})
        return figures

    def check_logs(self) -> None:
        for daemon in self.c.daemons.values():
            for words in 'expiring a client session', 'storage node is down':
                if words in cl.read(daemon.log):
                    raise Failed(f'{daemon.name} logged "{words}"')


PHASES = ('mount', 'idle', 'paced', 'creates', 'few', 'changes', 'failover')


class Cluster(cl.Cluster):
    def within(self, name: str) -> list[str]:
        return ['nice', '-n', str(NICE.get(name.split('-')[0], 0))]


@contextlib.contextmanager
def cluster(nodes: int) -> Iterator[cl.Cluster]:
    with Cluster(storages=nodes) as c:
        c.start(format=False)
        cl.wait_until('the storage nodes', lambda: all(d.said('listening') for d in c.daemons.values()), 120)
        cl.wait_until('format', c.formatted, 60, 0.2)
        c.wait_healthy()
        yield c


def enter_namespaces() -> None:
    cl.isolate_mounts()
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET) != 0:
        raise Failed('cannot create a network namespace: ' + os.strerror(ctypes.get_errno()))
    run('ip link set lo up')


def main() -> int:
    p = parser(__doc__)
    p.add_argument('--sizes', default='5x3,50x30', metavar='MOUNTSxNODES,...', help='default: %(default)s')
    p.add_argument('--phases', default=','.join(PHASES), metavar='NAME,...', help='default: %(default)s; the first two always run')
    p.add_argument('--seconds', type=float, default=3, metavar='S', help='length of each phase from idle to few (default: %(default)s)')
    p.add_argument('--kills', type=int, default=3, metavar='N', help='default: %(default)s')
    p.add_argument('--json', action='store_true')
    args = p.parse_args()
    if not re.fullmatch(r'\d+x\d+(,\d+x\d+)*', args.sizes):
        p.error('expected sizes such as 5x3,50x30')
    sizes = {size: [int(n) for n in size.split('x')] for size in args.sizes.split(',')}
    if any(mounts < 2 or nodes < 3 for mounts, nodes in sizes.values()):
        p.error('expected at least two mounts and three storage nodes')
    phases = {'mount', 'idle', *args.phases.split(',')}
    if not phases <= set(PHASES) or not args.seconds > 0 or args.kills < 1:
        p.error(f'expected a positive length, at least one kill, and phases out of {", ".join(PHASES)}')
    keep_data_in(args.data)
    enter_namespaces()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    results = {}
    for size, (mounts, nodes) in sizes.items():
        with cluster(nodes) as c:
            bench = Bench(c, mounts, args.seconds, args.kills)
            results[size] = {f'{phase}: {row}': value for phase in PHASES if phase in phases
                             for row, value in getattr(bench, phase)().items()}
            bench.check_logs()
    if args.json:
        print(json.dumps(results))
        return 0
    print('%-56s' % 'mounts x storage nodes', *('%9s' % size for size in results))
    for row in max(results.values(), key=len):
        print('%-56s' % row, *('%9.*f' % (0 if r[row] >= 100 else 2, r[row]) if row in r else '%9s' % '-' for r in results.values()))
    return 0


if __name__ == '__main__':
    sys.exit(main())
