#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Runs steps on two mounts at the same moment. The results and the final tree must be possible in a local directory."""
import collections
import multiprocessing
import os
import random
import sys
import time

import testbed
import linearizability
import orders
import trees
from calls import Process, attempt
from race_cases import CASES, random_case


def serve(connection, barrier):
    while True:
        top, steps, delay = connection.recv()
        history = []
        with Process(top) as process:
            barrier.wait()
            time.sleep(delay)
            for step in steps:
                start = time.monotonic()
                result = process.perform(step)
                history.append(linearizability.Call(start, time.monotonic(), step, result))
        connection.send(history)


class Racers:
    """One process for each mount, because threads would share their credentials."""

    def __init__(self, mounts):
        context = multiprocessing.get_context('fork')
        self.mounts, self.connections, self.barrier = mounts, [], context.Barrier(len(mounts))
        self.rounds = self.overlaps = 0
        for _ in mounts:
            ours, theirs = context.Pipe()
            context.Process(target=serve, args=(theirs, self.barrier), daemon=True).start()
            theirs.close()
            self.connections.append(ours)

    def race(self, case, chooser, local):
        """Returns a description of what is wrong, or None. @chooser varies the delegations, the caches and the timing."""
        entries, *programs = case
        self.rounds += 1
        tops = ['%s/%d' % (mount, self.rounds) for mount in self.mounts]
        trees.build(chooser.choice(tops), entries)
        for top in chooser.sample(tops, chooser.choice([0, 1, 2, 2])):
            for path in (step[key] for steps in programs for step in steps for key in ('path', 'to') if key in step):
                os.path.lexists(os.path.join(top, path))
        for connection, top, steps in zip(self.connections, tops, programs):
            connection.send((top, steps, chooser.choice([0, 0, chooser.random() / 500])))
        histories = [connection.recv() for connection in self.connections]
        self.overlaps += max(history[0].start for history in histories) < min(history[-1].end for history in histories)
        first, second = (attempt(trees.describe, top) for top in tops)
        if first != second:
            reasons = ['the mounts show different trees:', str(first), str(second)]
        else:
            reasons = orders.objections(local + '/trial', entries, histories, first)
        if not reasons:
            return None
        initial = ', '.join('%s %o %d:%d' % entry for entry in entries)
        return '\n  '.join([*reasons, 'initial tree: ' + initial]) + linearizability.describe(histories)


def main():
    parser = testbed.argument_parser(__doc__)
    parser.add_argument('--cases', nargs='*', choices=CASES, default=CASES, metavar='NAME', help='named races (default: all)')
    parser.add_argument('--seeds', type=testbed.seed_range, default=[], metavar='FIRST[-LAST]', help='random races')
    parser.add_argument('--rounds', type=int, default=10, help='how often each race is run')
    parser.add_argument('--self-check', action='store_true', help='race in the local directory, where a failure is a fault of this test')
    options = parser.parse_args()
    cases = {name: CASES[name] for name in options.cases} | {'seed %d' % seed: random_case(random.Random(seed)) for seed in options.seeds}
    failures = collections.Counter()
    with testbed.started(options) as bed:
        racers = Racers([bed.local] * 2 if options.self_check else bed.mounts)
        for name, case in cases.items():
            chooser = random.Random(name)
            for _ in range(options.rounds):
                with testbed.watchdog(bed):
                    if problem := racers.race(case, chooser, bed.local):
                        failures[name] += 1
                        if failures[name] == 1:
                            print('FAILED: %s: %s' % (name, problem), flush=True)
        print('%d rounds, of which %d overlapped in time' % (racers.rounds, racers.overlaps))
        assert racers.overlaps, 'nothing raced'
    for name, count in failures.items():
        print('%s failed in %d of %d rounds' % (name, count, options.rounds))
    return 1 if failures else 0


if __name__ == '__main__':
    sys.exit(main())
