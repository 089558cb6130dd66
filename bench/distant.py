#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Checks that Tercet works over long round trips, and prints how many seconds each step takes. Requires root.

  distant.py --rtt=100                      a cluster that spans sites, with 100 ms between any two processes
  distant.py --rtt=100 --vpn                servers on one network, and clients and commands 100 ms away from them
  distant.py --rtt=200 --election-ms=1000   with a longer election timeout

Three servers and two clients use keys and otherwise the default settings. The script fails if a result is wrong, if a command fails, if
there is an election that it did not cause, or if `tercet status` reports a problem while all daemons are running.
"""
import contextlib
import json
import os
import shlex
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from filesystems import Tercet
from fsops import run
from harness import cl, keep_data_in, parser
from testbed import Testbed

COMMANDS = ['status', 'node list', 'meta list', 'client list', 'ok-to-stop storage.1', 'ready meta.1', 'ready storage.1', 'events',
            'metrics', 'clock show', 'key list', 'usage $A/tree', 'quota set $A/tree --bytes=1G', 'snapshot create $A/tree first',
            'clone $A/large $A/clone', 'trash list $A', 'locate $A/large', 'verify $A/large', 'scrub $A/large', 'meta backup']
# The title of each step and its shell command. $A and $B are the two mounts, and $L is a local directory.
WORK = {
    'copy a tree in': 'cp -a $L/tree $A && sync $A/tree',
    'compare it on the other client': 'diff -r --no-dereference $L/tree $B/tree',
    'write 32 MiB': 'cp $L/large $A && sync $A/large',
    'read them on the other client': 'cmp $L/large $B/large',
    'git init and commit': 'git init -q $A/repo; cd $A/repo; echo >f; git add f; git -c user.name=a -c user.email=a@b commit -qm f',
    'rm -rf': 'rm -rf $A/repo; test ! -e $B/repo',
    '10 alternating appends': 'for i in 1 2 3 4 5; do echo $i >>$A/log; echo $i >>$B/log; done; test $(wc -l <$A/log) = 10',
    '10 locked increments': '''echo 0 >$A/n
        for m in $A $B; do for i in 1 2 3 4 5; do flock $m/n sh -c 'echo $(($(cat $0) + 1)) 1<>$0' $m/n; done & done
        wait; test $(cat $B/n) = 10''',
}
SAVE = 'echo $$ | dd of=$A/saved$$ conv=fsync status=none'


@contextlib.contextmanager
def timed(title: str) -> Iterator[None]:
    began = time.monotonic()
    yield
    print(f'{time.monotonic() - began:7.2f}  {title}', flush=True)


class Trial:
    def __init__(self, fs: Tercet) -> None:
        self.fs, self.cluster = fs, fs.cluster
        self.faults: list[str] = []
        self.tercet = shlex.join([*fs.bed.clients[0].enter, cl.program('tercet')])
        os.environ.update(fs.environment, A=fs.paths[0], B=fs.paths[1], L=fs.bed.directory('local'))

    def step(self, title: str, command: str) -> None:
        with timed(title):
            try:
                cl.sh('set -e; ' + command)
            except AssertionError as e:
                self.faults.append(f'{title}: {e}')

    def term(self) -> int:
        return cl.wait_until('a leader', lambda: self.cluster.status_of(self.cluster.leader())['term'])

    @contextlib.contextmanager
    def same_leader(self, during: str) -> Iterator[None]:
        before = self.term()
        yield
        if self.term() != before:
            self.faults.append(f'there was an election during {during}:\n' + self.cluster.tercet('events').stdout)

    def watch_health(self, done: threading.Event) -> None:
        while not done.wait(1):
            problems = json.loads(cl.sh(f'{self.tercet} --json status 2>/dev/null || :'))['problems']
            self.faults += [f'status reported {p}' for p in problems if cl.is_ongoing(p)]

    def work(self) -> None:
        cl.make_tree(os.environ['L'] + '/tree', files=40)
        cl.write(os.environ['L'] + '/large', os.urandom(32 << 20))
        done = threading.Event()
        with self.same_leader('ordinary work'), ThreadPoolExecutor() as pool:
            watcher = pool.submit(self.watch_health, done)
            try:
                with timed('unmount and mount'):
                    self.fs.remount()
                for title, command in WORK.items():
                    self.step(title, command)
                self.step('a synced create', SAVE)
                for command in COMMANDS:
                    self.step('tercet ' + command, f'{self.tercet} {command}')
            finally:
                done.set()
            watcher.result()

    def lose(self, daemon: str, with_disk: bool = False) -> None:
        self.cluster.daemons[daemon].kill()
        if with_disk:
            run(['find', self.cluster.data(daemon), '-mindepth', '1', '-delete'])
        self.step(f'a synced create after {daemon} is killed', SAVE)
        with self.same_leader(f'the absence and return of {daemon}'):
            self.step('write and read 4 MiB', 'head -c 4M $L/large >$A/part$$; cmp -n 4M $L/large $B/part$$')
            self.step('tercet node list', f'{self.tercet} node list')
            with timed('its rebuild on an empty disk' if with_disk else 'from its start to a healthy cluster'):
                self.cluster.daemons[daemon].start()
                self.cluster.wait_healthy(300)

    def failures(self) -> None:
        for _ in range(3):
            self.lose(self.cluster.leader())
        self.lose('storage-2')
        self.lose('storage-3', with_disk=True)
        self.step('tercet meta transfer', f'{self.tercet} meta transfer {int(self.cluster.leader()[-1]) % 3 + 1}')


def main() -> int:
    p = parser(__doc__)
    p.add_argument('--rtt', type=float, default=100, metavar='MS', help='the round-trip time (default: 100)')
    p.add_argument('--vpn', action='store_true', help='add no latency between the servers')
    p.add_argument('--election-ms', type=int, metavar='MS', help='the election timeout, instead of the default')
    a = p.parse_args()
    if os.geteuid() != 0:
        p.error('network namespaces and mounts require root')
    keep_data_in(a.data)
    with Testbed('1gbit', clients=2, rtt_ms=a.rtt) as bed:
        if a.vpn:  # The servers share the switch's namespace, and this rule precedes the one that delays packets.
            run('ip rule add pref 15 iif lo lookup local')
        with timed('start, format and mount'):
            trial = Trial(Tercet(bed, f'[raft]\nelection_ms={a.election_ms}' if a.election_ms else ''))
        try:
            trial.work()
            trial.failures()
        finally:
            for fault in dict.fromkeys(trial.faults):
                print('distant.py:', fault, file=sys.stderr)
    return int(bool(trial.faults))


if __name__ == '__main__':
    sys.exit(main())
