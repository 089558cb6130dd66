#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Runs every simulator in every mode with new seeds, and ends with the seeds that were run and the command of each failure.

It builds nothing, and continues after failures, crashes and hangs. One round gives a few seeds to every mode. The seeds depend only on
--first-seed, and N rounds use only the 1000 * N seeds that start there. The exit status is 0 only if all seeds passed.
"""
import argparse
import collections
import contextlib
import itertools
import os
import re
import shlex
import signal
import subprocess
import sys
import tempfile
import time
import zlib

SEEDS_PER_ROUND = 1000
TIMEOUT_S = 600  # Only a hang reaches this, even under a sanitizer on a busy machine.
CLIENT_FAULTS = '--faults=kill-client,kill-meta,net,pause'

# `seeds` is the number of seeds per round. The most expensive modes come first, so that a round does not end with idle cores.
Mode = collections.namedtuple('Mode', 'name seeds command')
MODES = [Mode(name, seeds, command.split()) for name, seeds, command in (
    ('life', 1, 'sim-life'),
    ('swarm', 6, 'sim --swarm --time=8'),
    ('classes', 3, 'sim --swarm --time=6 --faults=classes --relaxed'),
    ('kernel', 2, 'sim --swarm --time=4 --kernel --evict --lockers'),
    ('quota', 2, 'sim --swarm --time=4 --behind --quota --keys'),
    ('backups', 2, 'sim --swarm --time=4 --backups --snapshots --clones --trash'),
    ('outlive', 2, f'sim --time=6 --behind --outlive {CLIENT_FAULTS}'),
    ('scans', 2, 'sim --time=12 --behind --work=scans'),
    ('walks', 2, f'sim --time=14 --behind --outlive --work=walks {CLIENT_FAULTS}'),
    ('outages', 2, f'sim --time=8 --behind --outlive --work=outages {CLIENT_FAULTS},cut'),
    ('distant', 2, 'sim --time=10 --distant --relay --faults=net,partition,pause,kill-store,kill-client'),
    ('host', 2, 'sim --time=12 --snapshots --clones --faults=host,kill-meta'),
    ('evictions', 2, 'sim --time=8 --faults=evict,kill-meta,kill-store'),
    ('replicas', 2, 'sim --time=6 --stores=5 --faults=replicas,net,partition,power,kill-store,kill-client,kill-meta'),
    ('restores', 2, 'sim --time=12 --restores --behind'),
    ('restores-placement', 2, 'sim --time=12 --restores --stores=5 --faults=classes,move,replicas,net,kill-store'),
    ('gateway', 2, 'sim-gateway --time=4'),
    ('gateway-names', 4, 'sim-gateway-names --time=4'),
    ('custody', 6, 'sim-custody'),
    ('custody-classes', 4, 'sim-custody --classes'),
    ('verdict', 4, 'sim-verdict --time=5'),
    ('versions', 4, 'sim-versions --time=6'),
    ('owners', 4, 'sim-owners --time=15'),
    ('life-outages', 2, 'sim-life --time=0'),
)]
SIMULATORS = sorted({mode.command[0] for mode in MODES})
ADVICE = '''Add --verbose to a command to see its log. Turn each failing seed into a scripted case before you fix the fault, because the
next change to the code alters what the seed does. docs/internals/testing/simulator.md explains how.'''

Run = collections.namedtuple('Run', 'mode seed command')
# `status` is the exit status, the negated number of a signal, or the reason why there is neither.
Result = collections.namedtuple('Result', 'run status output')
signals_received = []


def run_of(build, mode, seed):
    return Run(mode, seed, [os.path.join(build, 'tests/sim', mode.command[0]), *mode.command[1:], f'--seed={seed}'])


def round_of(build, first):
    """Simulators choose their faults by remainders of the seed, so the seeds must not have the same offset in every round."""
    for mode in MODES:
        start = first + zlib.crc32(f'{mode.name} {first}'.encode()) % (SEEDS_PER_ROUND - mode.seeds + 1)
        yield from (run_of(build, mode, seed) for seed in range(start, start + mode.seeds))


def kill(process):
    """A simulator runs its seed in a child process, so its whole process group must be killed."""
    with contextlib.suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()


def execute(runs, jobs, timeout=TIMEOUT_S):
    """Yields the result of each run as soon as it has ended. A run is taken from the iterable only when it can start."""
    runs, active = iter(runs), {}
    try:
        while True:
            if signals_received:
                raise KeyboardInterrupt
            while len(active) < jobs and (run := next(runs, None)):
                log = tempfile.TemporaryFile('w+', errors='replace')
                try:
                    process = subprocess.Popen(run.command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, preexec_fn=os.setpgrp)
                    active[process] = run, log, time.monotonic() + timeout
                except OSError as error:
                    log.close()
                    yield Result(run, f'cannot be started: {error.strerror}', '')
            if not active:
                return
            time.sleep(0.02)
            for process, (run, log, deadline) in list(active.items()):
                status = process.poll()
                if status is None and time.monotonic() < deadline:
                    continue
                kill(process)
                del active[process]
                with log:
                    log.seek(0)
                    yield Result(run, f'killed after {timeout} s without a result' if status is None else status, log.read())
    finally:
        for process in active:
            kill(process)


def traces(result):
    return re.findall(r'^seed=\d+ .*?\btrace=([0-9a-f]{16})', result.output, re.M)


def failure(result):
    """Returns why the run failed, or None if it passed."""
    if result.status == 0:
        return None if traces(result) else 'exited without reporting a result'
    if isinstance(result.status, str):
        return result.status
    reported = re.findall(r'^seed=\d+ .*FAILED.*|.*(?:[Aa]ssertion|Sanitizer|runtime error).*', result.output, re.M)
    how = f'killed by signal {-result.status}' if result.status < 0 else f'exit status {result.status}'
    return f'{how}: {(reported or result.output.splitlines()[-1:] or ["no output"])[0][:400]}'


def ranges(seeds):
    groups = ([seed for _, seed in group] for _, group in itertools.groupby(enumerate(sorted(seeds)), lambda pair: pair[1] - pair[0]))
    return ' '.join(f'{group[0]}-{group[-1]}' if len(group) > 1 else str(group[0]) for group in groups)


def print_summary(seeds, failures):
    print('\nSeeds that were run:')
    for mode in MODES:
        print(f'  {mode.name} ({len(seeds[mode.name])}): {ranges(seeds[mode.name]) or "-"}')
    print(f'\nsoak: {sum(map(len, seeds.values()))} seeds were run, and {len(failures)} failed.')
    for command, why in sorted(failures):
        print(f'\nFAILED: {command}\n  {why}')
    if failures:
        print('\n' + ADVICE)


def at_least(minimum, kind=int):
    def number(text):
        if not minimum <= kind(text) < 2**62:
            raise ValueError(text)
        return kind(text)
    return number


def parse_arguments():
    parser = argparse.ArgumentParser(description=__doc__, allow_abbrev=False)
    parser.add_argument('build', metavar='BUILD-DIR')
    parser.add_argument('--first-seed', type=at_least(0), required=True, metavar='S')
    length = parser.add_mutually_exclusive_group(required=True)
    length.add_argument('--minutes', type=at_least(0, float), metavar='M', help='start no seed after this time, except in the first round')
    length.add_argument('--rounds', type=at_least(1), metavar='N')
    parser.add_argument('--jobs', type=at_least(1), default=len(os.sched_getaffinity(0)), metavar='J', help='default: all cores')
    parser.add_argument('--timeout', type=at_least(1), default=TIMEOUT_S, metavar='SECONDS', help='a seed that takes longer has hung')
    return parser.parse_args()


def planned_runs(args):
    end = time.monotonic() + 60 * (args.minutes or 0)
    for n in range(args.rounds) if args.rounds else itertools.count():
        for run in round_of(args.build, args.first_seed + n * SEEDS_PER_ROUND):
            if n and not args.rounds and time.monotonic() >= end:
                return
            yield run


def defer_signals():
    """The simulators are in process groups of their own, so execute() must get the chance to kill them."""
    for number in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
        signal.signal(number, lambda received, _: signals_received.append(received))


def main():
    args = parse_arguments()
    seeds, failures, interrupted = collections.defaultdict(list), [], False
    defer_signals()
    try:
        with contextlib.closing(execute(planned_runs(args), args.jobs, args.timeout)) as results:
            for result in results:
                command, why = shlex.join(result.run.command), failure(result)
                seeds[result.run.mode.name].append(result.run.seed)
                print(f'{"FAILED" if why else "ok":6} {command}', flush=True)
                if why:
                    failures.append((command, why))
    except KeyboardInterrupt:
        interrupted = True
        print('soak: interrupted; the seeds that were still running are not counted.')
    print_summary(seeds, failures)
    return int(interrupted or bool(failures))


if __name__ == '__main__':
    sys.exit(main())
