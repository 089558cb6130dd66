#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Checks that a seed produces the same run in two builds, such as those of GCC and Clang, and prints the results as TAP.

    test-replay.py BUILD-A BUILD-B [FIRST-SEED]

Every mode of soak.py is compared. Only the traces count, so a seed that fails in the same way in both builds passes here. If they
differ, compare the output of both commands with --verbose (for sim, --messages), and look for an unspecified order of evaluation or an
uninitialized value just before the first difference.
"""
import collections
import contextlib
import os
import shlex
import sys

import soak

# Runs are shortened to save time, except in the modes that would then not reach their subject.
SECONDS_MAX = 3
FULL_LENGTH = {'walks', 'restores', 'life-outages'}
# This test does not look for memory errors, so AddressSanitizer need not spend time on recording allocations.
FAST_ASAN = 'detect_leaks=0:malloc_context_size=0:quarantine_size_mb=1'


def runs_of(mode, first, builds):
    """The modes start at different seeds, because a seed draws the same swarm in each of them."""
    start = first + soak.MODES.index(mode)
    if mode.name not in FULL_LENGTH:
        mode = mode._replace(command=[f'--time={SECONDS_MAX}' if word.startswith('--time=') else word for word in mode.command])
    return [soak.run_of(build, mode, seed) for seed in range(start, start + max(mode.seeds // 2, 1)) for build in builds]


def main(build_a, build_b, first='3'):
    os.environ['ASAN_OPTIONS'] = f'{os.environ.get("ASAN_OPTIONS", "")}:{FAST_ASAN}'
    runs = [run for mode in soak.MODES for run in runs_of(mode, int(first), (build_b, build_a))]
    pairs, failed, n = collections.defaultdict(list), False, 0
    soak.defer_signals()
    print(f'1..{len(runs) // 2}')
    with contextlib.closing(soak.execute(runs, len(os.sched_getaffinity(0)))) as results:
        for result in results:
            pair = pairs[result.run.mode.name, result.run.seed]
            pair.append(result)
            if len(pair) < 2:
                continue
            same = soak.traces(pair[0]) == soak.traces(pair[1]) != [] and pair[0].status == pair[1].status
            failed, n = failed or not same, n + 1
            print('ok' if same else 'not ok', n, '-', result.run.mode.name, 'seed', result.run.seed, flush=True)
            for r in [] if same else pair:
                print(f'# {shlex.join(r.run.command)}: trace={",".join(soak.traces(r)) or "-"} {soak.failure(r) or "passed"}')
    return int(failed)


if __name__ == '__main__':
    sys.exit(main(*sys.argv[1:]) if len(sys.argv) in (3, 4) else __doc__)
