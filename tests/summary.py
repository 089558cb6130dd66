#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Prints the end of a run of tools/test: the slowest tests, the time of each stage, the skipped and failed tests, and the totals.

    summary.py RESULTS-DIRECTORY TOTAL-SECONDS [BUDGET-SECONDS]

The directory has a file "stages", with the name, seconds, CPU seconds and exit status of a stage on each line, and meson's
JSON log NAME.json for each stage that ran tests. Times are only reported, and never fail a run.

A test counts as skipped if it left out anything at all: it exited with 77, or printed "SKIP: reason" or TAP's
"# SKIP reason". With CI=true that is a failure, unless every reason is marked "SKIP (machine)".
"""
import json
import os
import re
import sys
from typing import Any

SKIP = re.compile(r'^(?:(?:ok\b|1\.\.0).*?# *)?SKIP\b(?P<machine> \(machine\))?:? *(?P<why>.*)', re.M)
CPU = re.compile(r'^CPU time: ([\d.]+) s$', re.M)  # from measure.py
SLOWEST = 10


def verdict(test: dict[str, Any], ci: bool) -> tuple[str, str]:
    """Returns "passed", "failed" or "skipped", and the reason."""
    if test['result'] not in ('OK', 'EXPECTEDFAIL', 'SKIP'):
        return 'failed', test['result']
    skips = list(SKIP.finditer('%s\n%s' % (test.get('stdout') or '', test.get('stderr') or '')))
    if not skips and test['result'] != 'SKIP':
        return 'passed', ''
    why = '; '.join(dict.fromkeys(skip['why'] for skip in skips)) or 'no reason was given'
    if ci and not (skips and all(skip['machine'] for skip in skips)):
        return 'failed', 'CI does not allow this skip: ' + why
    return 'skipped', why


def tests_of(directory: str, stage: str) -> list[dict[str, Any]]:
    log = os.path.join(directory, stage + '.json')
    if not os.path.exists(log):
        return []
    with open(log, encoding='utf-8') as f:
        return [json.loads(line) for line in f]


def results_of(directory: str, stage: str, status: str, ci: bool) -> list[tuple[str, str]]:
    """Returns a verdict and a description for each test of the stage, and for a failure that no test accounts for."""
    results = []
    for test in tests_of(directory, stage):
        result, why = verdict(test, ci)
        results.append((result, '%s (%s): %s' % (test['name'], stage, why)))
    if status != '0' and not any(result == 'failed' for result, _ in results):
        results.append(('failed', '%s: exit status %s' % (stage, status)))
    return results


def clock(seconds: float) -> str:
    return '%d:%02d' % divmod(round(seconds), 60)


def print_table(title: str, rows: list[tuple[float, float, str]]) -> None:
    if rows:
        print('\nElapsed     CPU  ' + title)
    for elapsed, cpu, name in rows:
        print('%7s %7s  %s' % (clock(elapsed), clock(cpu), name))


def print_times(directory: str, stages: list[list[str]], total: int, budget: int) -> None:
    tests = [(test['duration'], float(cpu[-1]), '%s (%s)' % (test['name'], stage)) for stage, *_ in stages
             for test in tests_of(directory, stage) if (cpu := CPU.findall(test.get('stderr') or ''))]
    print_table('The longest tests', sorted(tests, reverse=True)[:SLOWEST])
    print_table('The tests that used the most CPU time', sorted(tests, key=lambda row: -row[1])[:SLOWEST])
    rows = [(float(elapsed), float(cpu), name) for name, elapsed, cpu, _ in stages]
    print_table('Stages, which overlap (minutes:seconds)', [*rows, (total, sum(row[1] for row in rows), 'total')])
    if budget:
        print('\nThis is %s %s the budget of %s for a cold build on two cores.' % (
            clock(abs(total - budget)), 'OVER' if total > budget else 'under', clock(budget)))


def main() -> int:
    directory, total, *budget = sys.argv[1:]
    with open(os.path.join(directory, 'stages'), encoding='utf-8') as f:
        stages = [line.rstrip('\n').split('\t') for line in f]
    results = [r for name, _, _, status in stages for r in results_of(directory, name, status, os.environ.get('CI') == 'true')]
    if not results:
        results.append(('failed', 'no test was run'))
    print_times(directory, stages, int(total), int(budget[0]) if budget else 0)
    by = {kind: [text for result, text in results if result == kind] for kind in ('passed', 'failed', 'skipped')}
    for kind in ('skipped', 'failed'):
        if by[kind]:
            print('\n%s:' % kind.capitalize(), *by[kind], sep='\n  ')
    print('\n' + ', '.join('%d %s' % (len(texts), kind) for kind, texts in by.items()))
    return 1 if by['failed'] else 0


if __name__ == '__main__':
    sys.exit(main())
