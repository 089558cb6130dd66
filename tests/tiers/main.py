# SPDX-License-Identifier: Apache-2.0
"""Selects, builds and runs the tests for tools/test, which documents the arguments. The current directory is the source root."""
import argparse
import collections
import json
import math
import os
import re
import subprocess
import sys
import time
from pathlib import Path

import builds
import declare
import plan
import record
import summary
import table
from builds import Test
from jobs import CLEANUP_SECONDS, Result, Scheduler
from table import Invalid

BEGAN = time.monotonic()
CI = os.environ.get('CI') == 'true'
BUILD = builds.VARIANTS['optimized'].directory
LOGS = Path(BUILD, 'test-logs')
PIECE_MINUTES = 25
UNFINISHED, INTERRUPTED = 75, 130  # exit statuses
LOG_LINES = 100
MESON_OPTIONS_WITH_VALUES = ['--gdb-path', '--logbase', '--maxfail', '--num-processes', '--repeat', '--setup', '--test-args',
                             '--timeout-multiplier', '--wrapper']


def without_project(name: str) -> str:
    return name.rpartition(':')[2]


def parse_arguments() -> tuple[argparse.Namespace, list[str]]:
    """Also returns the options that only Meson knows."""
    parser = argparse.ArgumentParser(prog='tools/test', usage='%(prog)s [--ci | --full] [OPTION...] [SUBJECT | TEST...]; see --help',
                                     add_help=False, allow_abbrev=False)
    mode = parser.add_mutually_exclusive_group()
    for name in 'quick', 'ci', 'full', 'declare':
        mode.add_argument('--' + name, dest='mode', action='store_const', const=name, default='quick')
    parser.add_argument('--minutes', type=float)
    parser.add_argument('--piece', dest='minutes', action='store_const', const=PIECE_MINUTES)
    parser.add_argument('--list', action='store_true')
    parser.add_argument('--suite', action='append', default=[], type=without_project)
    parser.add_argument('--no-suite', action='append', default=[], type=without_project)
    parser.add_argument('names', nargs='*', type=without_project)
    for option in MESON_OPTIONS_WITH_VALUES:
        parser.add_argument(option, *['-t'] * (option == '--timeout-multiplier'), dest='for_meson', action='append', default=[],
                            type=(option + '={}').format)
    args, others = parser.parse_known_intermixed_args()
    args.names += [without_project(word) for word in others if not word.startswith('-')]  # those after an unknown option
    others = [word for word in others if word.startswith('-')] + args.for_meson
    args.selects = bool(args.names or args.suite or args.no_suite)
    if args.minutes is not None and (args.mode != 'full' or args.selects or others or os.environ.get('TERCET_RERUN')):
        parser.error('a piece continues the whole of --full, so it takes neither other arguments nor TERCET_RERUN')
    if args.minutes is not None and not 0 < args.minutes < math.inf:
        parser.error('--minutes expects a positive number')
    if args.mode == 'ci' and args.selects:
        parser.error('--ci selects its own tests; leave it out to run others')
    if others and (args.mode != 'quick' or args.list):
        parser.error(f'{others[0]} is unknown, or is an option of meson test, which knows no tiers')
    if args.list and args.mode == 'declare':
        parser.error('--declare cannot be combined with --list')
    return args, others


def core_count() -> int:
    text = os.environ.get('TERCET_TEST_JOBS') or str(len(os.sched_getaffinity(0)))
    if not re.fullmatch('[1-9][0-9]{0,3}', text):
        raise Invalid('TERCET_TEST_JOBS must be a number of cores')
    return int(text)


def tier_of(test: Test, rows: table.Table) -> str:
    """A test without a row runs only if it is selected or with all others. The lint fails until it has one."""
    return rows[test.title].tier if test.title in rows else 'full'


def select(args: argparse.Namespace, tests: list[Test], rows: table.Table) -> list[Test]:
    """The tests that the arguments name. A tier can be named like a suite."""
    suites = {test.title: {*test.suites, tier_of(test, rows)} for test in tests}
    subjects = table.subjects()
    named: set[str] = set()
    for name in args.names:
        found = {test.title for test in tests if name in (test.name, test.title)}
        if not found and name in subjects:
            found = {test.title for test in tests if table.belongs_to(name, subjects[name], test.name, test.suites)}
        if not found:
            raise Invalid(f'there is no test or subject {name!r}. The subjects are {", ".join(subjects)}. '
                          'tools/test --full --list shows the tests; those of the sanitizer builds need --full.')
        named |= found
    if unknown := {*args.suite, *args.no_suite}.difference(*suites.values()):
        raise Invalid(f'there is no suite {min(unknown)!r}; the suites are {", ".join(sorted(set().union(*suites.values())))}')
    return [test for test in tests if (test.title in named or not args.names) and (suites[test.title] & set(args.suite) or not args.suite)
            and not suites[test.title] & set(args.no_suite)]


class Run:
    """Collects the results of the jobs, and shows each when it arrives."""

    def __init__(self, rows: table.Table, total: int, recorder: record.Recorder | None):
        self.rows, self.total, self.recorder = rows, total, recorder
        self.steps: list[Result] = []
        self.tests: list[Result] = []
        self.judged: list[tuple[Result, str, str]] = []

    def finished(self, result: Result) -> None:
        name = result['name']
        is_step = name.startswith(table.STEP)
        kind, why = summary.verdict(result, CI, self.rows[name].needs if name in self.rows and not is_step else None)
        (self.steps if is_step else self.tests).append(result)
        if not is_step or kind != 'passed':
            self.judged.append((result, kind, why))
        print(f'{summary.clock(time.monotonic() - BEGAN):>6} [{len(self.tests):{len(str(self.total))}}/{self.total}] '
              f'{kind.upper() if kind == "failed" else kind:7} {name} ({result["duration"]:.1f} s)', flush=True)
        if kind == 'failed':
            for stream in 'stdout', 'stderr':
                print(*('    ' + line for line in result[stream].splitlines()[-LOG_LINES:]), sep='\n', flush=True)
        if self.recorder and not is_step:
            self.recorder.add({'test': name, 'verdict': kind, 'cpu': 0 if summary.was_reused(result) else summary.cpu_seconds(result)})

    def fail(self, name: str, why: str) -> None:
        self.judged.append(({'name': name, 'result': 'FAIL'}, 'failed', why))

    def passed(self) -> dict[str, Result]:
        return {result['name']: result for result, kind, _ in self.judged if kind == 'passed'}


def run_with_meson(tests: list[Test], options: list[str], cores: int, recorder: record.Recorder) -> int:
    """Options such as --gdb and --repeat belong to meson test. They can change what a test checks, so only failures are recorded."""
    logs = Path(BUILD, 'meson-logs')
    for old in logs.glob('selected*.json'):  # Meson appends the name of a wrapper.
        old.unlink()
    status = subprocess.run(['ninja', '-C', BUILD, '-j', str(cores)]).returncode or subprocess.run(
        ['meson', 'test', '-C', BUILD, '--no-rebuild', '--print-errorlogs', '--logbase', 'selected', '--num-processes', str(cores),
         '--timeout-multiplier', '4', *options, *(test.name for test in tests)],
        env={**os.environ, 'CK_TIMEOUT_MULTIPLIER': '4'}).returncode
    results = [json.loads(line) for path in logs.glob('selected*.json') for line in path.read_text(encoding='utf-8').splitlines()]
    judged = [(result, *summary.verdict(result, CI)) for result in results]
    failed = [result['name'].rpartition(' / ')[2] for result, kind, _ in judged if kind == 'failed']
    if (status or not judged) and not failed:
        raise Invalid(f'the build or meson test ended with status {status}' if status else 'no test was run')
    for name in failed:
        recorder.add({'test': name, 'verdict': 'failed'})
    return not summary.print_totals(judged)


def list_tests(tests: list[Test], rows: table.Table) -> None:
    for test in tests:
        print(f'{tier_of(test, rows):8}{rows[test.title].seconds if test.title in rows else "-":>6}  {test.title}')


def print_report(run: Run, rows: table.Table, tiers: list[str]) -> None:
    summary.print_costs(run.steps, run.tests)
    used = os.times()
    print(f'\nThis run took {summary.clock(time.monotonic() - BEGAN)}, and used {sum(used[:4]) / 60:.1f} CPU minutes. '
          f'The output of each test is in {LOGS}.')
    for title, included, minutes in table.budgets():
        if included == tiers:
            print(f'{title} declares {table.seconds(rows, tiers) / 60:.1f} of its {minutes} CPU minutes, '
                  'for a cold start on the reference machine.')
    measured = {name: summary.cpu_seconds(result) for name, result in run.passed().items() if not summary.was_reused(result)}
    if names := declare.understated(rows, measured):
        print('These tests cost far more than they declare; tools/test --declare TEST measures one again:', ', '.join(names))
    if len(tiers) == 3:
        print(f'tests/tiers/counter is {table.counter()}. Add one for each issue, so that the next slice and new seeds run.')


def main() -> int:
    args, for_meson = parse_arguments()
    rows, cores = table.read(), core_count()
    tiers = [] if args.selects else {'quick': ['quick'], 'ci': ['quick', 'ci', table.current_slice()]}.get(args.mode, [])
    whole = args.mode == 'full' and not args.selects
    if args.mode != 'quick' and not args.list and subprocess.run(['tools/install-deps', '--tests']).returncode:
        raise Invalid('the packages for the tests could not be installed')
    if args.selects or args.mode == 'declare':
        os.environ['TERCET_RERUN'] = '1'
    record.delete_unused()
    recorder = record.Recorder()
    if args.minutes and recorder.obstacle:
        raise Invalid(f'a piece could not be resumed, because {recorder.obstacle}')

    known: list[Test] = []
    for variant in builds.VARIANTS if args.mode in ('full', 'declare') else ['optimized']:
        directory = builds.VARIANTS[variant].directory
        print(f'Configuring {directory}...', file=sys.stderr, flush=True)
        built = builds.last_build(directory)
        builds.configure(variant, strict=CI or args.mode != 'quick')
        if not args.list:
            builds.discard_stale_outputs(directory, built, recorder.times)
        known += builds.tests_of(variant)
    titles = collections.Counter(test.title for test in known)
    if twice := [title for title, count in titles.items() if count > 1]:
        raise Invalid('two tests are named ' + twice[0])
    tests = [test for test in select(args, known, rows) if tier_of(test, rows) in tiers or not tiers]
    if args.list:
        list_tests(tests, rows)
        return 0
    if args.mode == 'declare':
        tests = [test for test in tests if not test.is_repeat and (args.selects or test.title not in rows)]
        if not (factor := declare.scale(rows, record.measured_costs())):
            raise Invalid('the speed of this machine is not known yet; run tools/test first')
    elif not tests:
        raise Invalid('no test was selected')
    if for_meson:
        return run_with_meson(tests, for_meson, cores, recorder)

    # A declared test that this build lacks must not vanish in silence.
    absent = [name for name, row in rows.items() if (whole or row.tier in tiers) and name not in titles and not name.startswith(table.STEP)]
    selected = len(tests)
    if whole:
        recorder.add({'expected': [*titles, *absent]})
        if not recorder.obstacle and not os.environ.get('TERCET_RERUN'):
            tests = [test for test in tests if not recorder.record.passed(test.title)]
        if len(tests) < selected:
            print(f'{selected - len(tests)} tests have already passed on this tree. TERCET_RERUN=1 runs them again.')

    # Declaring finds out what a test needs, so it holds no test to its present row.
    run = Run({} if args.mode == 'declare' else rows, len(tests) + len(absent), recorder)
    for name in absent:
        run.finished({'name': name, 'result': 'SKIP', 'stdout': 'SKIP: this build has no such test', 'stderr': '', 'duration': 0})
    limit = args.minutes * 60 if args.minutes else math.inf
    scheduler = Scheduler(cores, LOGS, BEGAN + limit * 0.9, BEGAN + max(limit * 0.9, limit - CLEANUP_SECONDS))
    print(f'Building and running {len(tests)} tests on {cores} cores...', flush=True)
    scheduler.run(plan.jobs_for(tests, rows, cores), run.finished)
    recorder.flush()

    print_report(run, rows, tiers)
    remaining = run.total - len(run.tests)
    resumable = bool(args.minutes) and not recorder.obstacle and not scheduler.interrupted
    if args.mode == 'declare':
        declare.update(rows, known, run.passed(), factor)
        for problem in table.over_budget(table.read()):
            run.fail('budget', problem)
    if whole:
        print(f'Results are not recorded, because {recorder.obstacle}.' if recorder.obstacle else recorder.record.describe())
    if remaining and resumable:
        print(f'This piece is over, and {remaining} tests remain. Run the same command again.')
    elif remaining:
        run.fail(f'{remaining} tests', 'the run ended before they did')
    if not summary.print_totals(run.judged, selected - len(tests)):
        return INTERRUPTED if scheduler.interrupted else 1
    return UNFINISHED if remaining else 0


if __name__ == '__main__':
    try:
        sys.exit(main())
    except Invalid as error:
        print(f'tools/test: {error}', file=sys.stderr, flush=True)
        print('0 passed, 1 failed, 0 skipped')
        sys.exit(1)
    except KeyboardInterrupt:
        sys.exit(INTERRUPTED)
