#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Checks two real mounts and the gateway against a model, with all features and faults at once. See README.md."""
import argparse
import collections
import functools
import importlib
import json
import os
import signal
import sys
import tempfile
import time

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(1, os.path.join(HERE, '..', 'integration'))

import allowances  # noqa: E402
import system  # noqa: E402
from cluster import SKIP, need_fuse  # noqa: E402
from generate import generate, optional_features  # noqa: E402
from rig import AMPLE, MIB, Rig  # noqa: E402
from run import KINDS, Run  # noqa: E402
from shrink import related, shrink  # noqa: E402

for module in ('access classes cluster data eviction handles http library mirror names races recovery rollback s3 snapshots space trash '
               'versions write_once').split():
    importlib.import_module('steps_' + module)


def lines(steps):
    return ''.join(json.dumps(step) + '\n' for step in steps)


def load(path):
    with open(path) as file:
        return [json.loads(line) for line in file if line.strip() and not line.startswith('#')]


def save(path, failure, steps):
    os.makedirs(os.path.dirname(path), exist_ok=True)
    with open(path, 'w') as file:
        file.write(''.join('# %s\n' % line for line in str(failure).splitlines()) + lines(steps))


class Session:
    """Plays lists of steps, and replaces the cluster when it is asked to or has to."""

    def __init__(self, options):
        self.options, self.rig, self.counts = options, None, collections.Counter()

    def discard(self, keep_logs_in=None):
        rig, self.rig = self.rig, None
        if rig:
            rig.destroy(keep_logs_in)

    def play(self, steps_for):
        if not self.rig:
            self.rig = Rig()
            self.rig.boot()
        run = Run(self.rig)
        umask = os.umask(0)
        try:
            return run, run.play(steps_for(run))
        finally:
            os.umask(umask)

    def test(self, name, steps_for):
        """Returns whether it passed. Every test has a new cluster, so that it fails the same way when it is run alone."""
        started = time.monotonic()
        run, failure = self.play(steps_for)
        self.counts += run.counts
        print('%s: %s after %d steps, %.0f s' % (name, 'FAILED' if failure else 'passed', len(run.steps), time.monotonic() - started))
        if not failure:
            self.discard()
            return True
        path = os.path.join(self.options.out, name)
        save(path + '.steps', failure, run.steps)
        self.discard(path + '.logs')
        print('%s\nat %sreplay: %s --replay %s.steps' % (failure, lines(run.steps[-1:]), sys.argv[0], path))
        if self.options.shrink:
            steps = self.shrink(path + '.short.steps', failure, run.steps, related(run.steps, run.footprints))
            print('shrunk to %d steps:\n%s' % (len(steps), lines(steps)), end='')
        return False

    def shrink(self, path, failure, steps, guess):
        """Attempts share a cluster while it is intact, because starting one takes longer than most attempts."""
        def reproduce(candidate):
            run, again = self.play(lambda run: candidate)
            if run.disk == 'full' or self.rig.classes or self.rig.crashed() or self.rig.free_space() < AMPLE + 100 * MIB:
                self.discard()
            else:
                self.rig.revive()
                self.rig.restore_redundancy()
            if not again or again.symptom != failure.symptom:
                return None
            save(path, again, run.steps)
            return run.steps
        deadline = time.monotonic() + self.options.shrink
        steps = shrink(steps, reproduce, lambda: time.monotonic() > deadline, guess)
        self.discard()
        return steps


def seed_list(text):
    bounds = [[int(number) for number in part.split('-', 1)] for part in text.split(',')]
    return [seed for bound in bounds for seed in range(bound[0], bound[-1] + 1)]


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument('--seeds', type=seed_list, default=[], metavar='LIST', help='seeds to run, such as 7 or 1-20,35')
    parser.add_argument('--steps', type=int, default=200, metavar='N', help='steps for each seed (default: 200)')
    parser.add_argument('--minutes', type=float, default=float('inf'), metavar='N', help='start no further seed after this time')
    features = {'nargs': '+', 'default': [], 'choices': optional_features(), 'metavar': 'FEATURE'}
    parser.add_argument('--only', **features, help='use these optional features and no others: %(choices)s')
    parser.add_argument('--balanced', dest='only', action='store_const', const=optional_features(), help='use every feature, evenly')
    parser.add_argument('--without', **features, help='leave out these features')
    parser.add_argument('--replay', nargs='+', default=[], metavar='FILE', help='run saved steps')
    parser.add_argument('--shrink', type=int, default=0, metavar='SECONDS', help='time to spend on shrinking each failure')
    parser.add_argument('--out', default=os.path.join(tempfile.gettempdir(), 'tercet-together-%d' % os.getpid()), metavar='DIR',
                        help='where the steps and logs of failures are saved (default: a new temporary directory)')
    options = parser.parse_args()
    if not options.seeds and not options.replay:
        parser.error('expected --seeds or --replay')
    try:
        options.replay = {os.path.basename(path).removesuffix('.steps'): load(path) for path in options.replay}
    except (OSError, ValueError) as error:
        parser.error('cannot read the steps to replay: %s' % error)
    return options


def main():
    options = parse_options()
    sys.stdout.reconfigure(line_buffering=True)
    need_fuse()
    try:
        system.isolate()
    except PermissionError:
        print('SKIP (machine): needs root, to act as other users and to mount a tmpfs')
        return SKIP
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    session, results, deadline = Session(options), [], time.monotonic() + options.minutes * 60
    try:
        for name, steps in options.replay.items():
            results.append(session.test(name + '-replay', lambda run: steps))
        for seed in options.seeds:
            if time.monotonic() < deadline:
                steps_for = functools.partial(generate, seed=seed, count=options.steps, only=options.only, without=options.without)
                results.append(session.test('seed-%d' % seed, steps_for))
    finally:
        session.discard()
    print('done:', ', '.join('%s %d' % count for count in sorted(session.counts.items())))
    print('allowances used:', ', '.join('%s %d' % (name, allowance.uses) for name, allowance in allowances.listed().items()))
    if options.seeds:
        print('never done:', ', '.join(sorted(set(KINDS) - set(session.counts))) or '-')
    print('%d passed, %d failed' % (results.count(True), results.count(False)))
    return 0 if all(results) else 1


if __name__ == '__main__':
    sys.exit(main())
