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


def seeds_of(mode, first):
    """The modes start at different seeds, because a seed draws the same swarm in each of them."""
    start = first + soak.MODES.index(mode)
    return range(start, start + max(mode.seeds // 2, 1))


def main(build_a, build_b, first='1'):
    runs = [soak.run_of(build, mode, seed) for mode in soak.MODES for seed in seeds_of(mode, int(first)) for build in (build_b, build_a)]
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
