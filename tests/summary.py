#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Prints the end of a run of tools/test: the slowest tests, the time of each stage, the skipped and failed tests, and the totals.

    summary.py RESULTS-DIRECTORY TOTAL-SECONDS [BUDGET-SECONDS]

The directory has a file "stages", with the name, seconds, CPU seconds and exit status of a stage on each line, and meson's
JSON log NAME.json for each stage that ran tests. Times are only reported, and never fail a run. Each failed test is followed by
the few lines of its output that name the failing case or assertion.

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
# A failed TAP case with its diagnostics, a simulator's verdict, an assertion in C, or a sanitizer's report
FAILURE = re.compile(r'^not ok\b.*(?:\n#.*){0,2}|^(?:Bail out!|replay: |SUMMARY: ).*'
                     r'|^.*(?:\bFAIL(?:ED)?\b|level=fatal|: runtime error: ).*', re.M)
TRACEBACK = re.compile(r'^Traceback \(most recent call last\):\n(?P<frames>(?: .*\n)+)(?P<error>.*)', re.M)
FRAME = re.compile(r'^  File "(?:.*/)?(.*)", line (\d+).*(?:\n {4}(.*))?', re.M)
# CI keeps only the end of the log, so the excerpts must not push the names of the failed tests out of it.
EXCERPT_LINES, ALL_EXCERPT_LINES, EXCERPT_COLUMNS = 6, 24, 240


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


def excerpt(test: dict[str, Any]) -> list[str]:
    """Returns the lines that say why the test failed, the most useful first, or else the last lines that it printed."""
    streams = [CPU.sub('', test.get(name) or '') for name in ('stdout', 'stderr')]
    output = '\n'.join(streams)
    lines = []
    for traceback in reversed(list(TRACEBACK.finditer(output))):
        frames = ['%s:%s: %s' % frame for frame in FRAME.findall(traceback['frames'])]
        in_test = [frame for frame in frames if frame.startswith('test-')]
        lines += [*in_test[-1:], *frames[-1:], traceback['error']]
    lines += '\n'.join(FAILURE.findall(output)).splitlines()
    if not lines or test['result'] == 'TIMEOUT':
        lines += [line for stream in streams for line in stream.strip().splitlines()[-EXCERPT_LINES // 2:] if line]
    half = EXCERPT_COLUMNS // 2  # An assertion has its place at the start and its values at the end.
    return [line if len(line) <= EXCERPT_COLUMNS else line[:half] + '...' + line[3 - half:] for line in dict.fromkeys(lines)]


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
        details = excerpt(test) if why == test['result'] else []
        results.append((result, '\n'.join(['%s (%s): %s' % (test['name'], stage, why), *details])))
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
    if reused := sum('REUSED: ' in (test.get('stderr') or '') for stage, *_ in stages for test in tests_of(directory, stage)):
        print('\n%d deterministic tests are unchanged since they passed, and were not run again. TERCET_RERUN=1 runs them.' % reused)
    if budget:
        print('\nThis is %s %s the budget of %s for two cores with warm caches.' % (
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
            lines = max(1, min(EXCERPT_LINES, ALL_EXCERPT_LINES // len(by[kind])))
            print('\n%s:' % kind.capitalize(), *('\n      '.join(text.split('\n')[:1 + lines]) for text in by[kind]), sep='\n  ')
    print('\n' + ', '.join('%d %s' % (len(texts), kind) for kind, texts in by.items()))
    return 1 if by['failed'] else 0


if __name__ == '__main__':
    sys.exit(main())
