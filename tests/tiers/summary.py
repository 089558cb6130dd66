# SPDX-License-Identifier: Apache-2.0
"""Judges the results of tools/test, and prints the end of a run: the most expensive jobs, the skipped and failed ones, and the totals.

Times are only reported, and never fail a run. Each failed test is followed by the few lines of its output that name the failing case or
assertion.

A test counts as skipped if it left out anything at all: it exited with 77, or printed "SKIP: reason" or TAP's
"# SKIP reason". With CI=true that is a failure, unless every reason is marked "SKIP (machine)".
"""
import re
from typing import Any

SKIP = re.compile(r'^(?:(?:ok\b|1\.\.0).*?# *)?SKIP\b(?P<machine> \(machine\))?:? *(?P<why>.*)', re.M)
CPU = re.compile(r'^CPU time: ([\d.]+) s$', re.M)  # from measure.py
RELEASE = re.compile(r'^Using the release (\w+)\.$', re.M)  # from integration/released.py
SLOWEST = 8
# A failed TAP case with its diagnostics, a simulator's verdict, an assertion in C, or a sanitizer's report
FAILURE = re.compile(r'^not ok\b.*(?:\n#.*){0,2}|^(?:Bail out!|replay: |SUMMARY: ).*'
                     r'|^.*(?:\bFAIL(?:ED)?\b|level=fatal|: (?:runtime )?error: ).*', re.M)
TRACEBACK = re.compile(r'^Traceback \(most recent call last\):\n(?P<frames>(?: .*\n)+)(?P<error>.*)', re.M)
FRAME = re.compile(r'^  File "(?:.*/)?(.*)", line (\d+).*(?:\n {4}(.*))?', re.M)
# CI keeps only the end of the log, so the excerpts must not push the names of the failed tests out of it.
EXCERPT_LINES, ALL_EXCERPT_LINES, EXCERPT_COLUMNS = 6, 24, 240


def releases_used(test: dict[str, Any]) -> frozenset[str]:
    return frozenset(RELEASE.findall(test.get('stderr') or ''))


def verdict(test: dict[str, Any], ci: bool, needs: frozenset[str] | None = None) -> tuple[str, str]:
    """Returns "passed", "failed" or "skipped", and the reason. @needs are the builds that the test has declared, if it has a row."""
    if test['result'] not in ('OK', 'EXPECTEDFAIL', 'SKIP'):
        return 'failed', test['result']
    if needs is not None and (undeclared := releases_used(test) - needs):
        return 'failed', 'its row in tests/tiers/table.txt does not say that it needs the release ' + min(undeclared)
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


def was_reused(test: dict[str, Any]) -> bool:
    return 'REUSED: ' in (test.get('stderr') or '')


def cpu_seconds(test: dict[str, Any]) -> float:
    return float(['0', *CPU.findall(test.get('stderr') or '')][-1])


def clock(seconds: float) -> str:
    return '%d:%02d' % divmod(round(seconds), 60)


def print_times(title: str, tests: list[dict[str, Any]]) -> None:
    if tests:
        print('\nElapsed     CPU  ' + title)
    for test in tests:
        print('%7s %7s  %s' % (clock(test['duration']), clock(cpu_seconds(test)), test['name']))


def print_costs(steps: list[dict[str, Any]], tests: list[dict[str, Any]]) -> None:
    print_times('The longest tests', sorted(tests, key=lambda test: -test['duration'])[:SLOWEST])
    print_times('The tests that used the most CPU time', sorted(tests, key=cpu_seconds, reverse=True)[:SLOWEST])
    print_times('The builds', steps)
    if reused := sum(map(was_reused, tests)):
        print('\n%d deterministic tests are unchanged since they passed, and were not run again. TERCET_RERUN=1 runs them.' % reused)


def print_totals(judged: list[tuple[dict[str, Any], str, str]], passed_before: int = 0) -> bool:
    """Takes each test with its verdict and the reason, and returns whether none failed."""
    by: dict[str, list[list[str]]] = {'passed': [], 'failed': [], 'skipped': []}
    for test, kind, why in judged:
        by[kind].append(['%s: %s' % (test['name'], why), *(excerpt(test) if why == test['result'] else [])])
    for kind in ('skipped', 'failed'):
        if by[kind]:
            lines = max(1, min(EXCERPT_LINES, ALL_EXCERPT_LINES // len(by[kind])))
            print('\n%s:' % kind.capitalize(), *('\n      '.join(text[:1 + lines]) for text in by[kind]), sep='\n  ')
    print('\n%d passed, %d failed, %d skipped' % (len(by['passed']) + passed_before, len(by['failed']), len(by['skipped'])))
    return not by['failed']
