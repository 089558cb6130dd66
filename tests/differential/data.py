#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Reads and writes a shared file in every way that Linux offers, and compares each result with that on a local file."""
import collections
import functools
import itertools
import json
import sys
import time
import traceback

import testbed
import ways
from data_draws import FEATURES, Scenarios
from data_steps import OBSERVER, Difference, Run, Skipped
from shrink import shrink

Failure = collections.namedtuple('Failure', 'steps symptom detail')
Scenario = collections.namedtuple('Scenario', 'steps error help')
SCENARIOS = {
    'seeds': Scenario(Scenarios.shared, None, 'seeds without failures'),
    'quota': Scenario(Scenarios.quota, 'EDQUOT', 'seeds below a quota'),
    'lost-lock': Scenario(Scenarios.lost_lock, 'EIO', 'seeds in which a mount stalls and loses its locks'),
    'full-disk': Scenario(Scenarios.full_disk, 'ENOSPC', 'seeds in which the disks fill up'),
    'degraded': Scenario(Scenarios.shared, None, 'seeds that run after the leader and a storage node have been killed'),
}
COVERAGE_STEPS = 1000   # A run of this length must have seen each way succeed, and the error of each of its scenarios.


class Comparison:
    def __init__(self, bed):
        self.bed, self.numbers, self.counts = bed, itertools.count(), collections.Counter()

    def run(self, make_steps):
        """Performs make_steps(run) on new files. Returns a Failure at the first difference."""
        done = []
        with testbed.watchdog(self.bed) as progress, Run(self.bed, str(next(self.numbers)), self.counts) as run:
            for step in itertools.chain(make_steps(run), ({'do': 'check', 'mount': mount} for mount in (OBSERVER, 1, 0))):
                progress()
                done.append(step)
                try:
                    run.perform(step)
                except Skipped:
                    done.pop()
                except Difference as difference:
                    return Failure(done, *difference.args)
                except OSError as error:
                    return Failure(done, error.strerror, traceback.format_exc(limit=-3))
        return None

    def report(self, title, failure, seconds):
        def reproduce(steps):
            nonlocal failure
            again = self.run(lambda _: steps)
            if not again or again.symptom != failure.symptom:
                return None
            failure = again
            return again.steps

        print('FAILED: %s, step %d: %s: %s' % (title, len(failure.steps), failure.symptom, failure.detail), flush=True)
        end, last = time.monotonic() + seconds, failure.steps[-1].get('slot')
        shrink(failure.steps, reproduce, lambda: time.monotonic() > end or not all(m.alive() for m in self.bed.cluster.mounts),
               guess=[step for step in failure.steps if step.get('slot', step.get('keep', last)) == last])
        print('Steps for --replay:', *map(json.dumps, failure.steps), 'The last one gives: %s' % (failure.detail,), sep='\n', flush=True)

    def check_coverage(self, options):
        results = collections.Counter(result for _, _, result in self.counts.elements())
        print('%d steps: %s' % (results.total(), ', '.join('%d %s' % (count, result) for result, count in results.most_common())))
        missing = {(do, way) for do, choices in (('read', ways.READS), ('write', ways.WRITES)) for way in choices
                   if options.seeds and way not in {*options.without, *ways.unavailable()} and not self.counts[do, way, 'success']}
        missing |= {scenario.error for name, scenario in SCENARIOS.items() if getattr(options, name)} - {None, *results}
        assert results.total() < COVERAGE_STEPS or not missing, 'never seen: %s' % missing


def runs(bed, options):
    """Yields a title and the argument of Comparison.run() for each run."""
    def draw(name, seed, run):
        return SCENARIOS[name].steps(Scenarios('%s %d' % (name, seed), options.without, run), options.steps)

    for path in options.replay:
        yield path, lambda _: testbed.read_steps(path)
    for name in SCENARIOS:
        if name == 'degraded' and options.degraded:
            bed.cluster.degrade()
        for seed in getattr(options, name):
            yield '--%s=%d' % (name, seed), functools.partial(draw, name, seed)


def main():
    parser = testbed.argument_parser(__doc__)
    for name, scenario in SCENARIOS.items():
        parser.add_argument('--' + name, dest=name, type=testbed.seed_range, default=[], metavar='FIRST[-LAST]', help=scenario.help)
    parser.add_argument('--without', nargs='+', choices=FEATURES, default=[], metavar='FEATURE', help='leave out some of: %(choices)s')
    testbed.add_step_options(parser, steps=120)
    options = parser.parse_args()
    if not any(getattr(options, name) for name in ('replay', *SCENARIOS)):
        parser.error('expected --replay or one of --' + ', --'.join(SCENARIOS))
    failures = 0
    with testbed.started(options, mounts='ABC') as bed:
        comparison = Comparison(bed)
        for title, make_steps in runs(bed, options):
            if failure := comparison.run(make_steps):
                comparison.report(title, failure, options.shrink)
                failures += 1
                assert options.keep_going, title + ' failed'
        comparison.check_coverage(options)
    return 1 if failures else 0


if __name__ == '__main__':
    sys.exit(main())
