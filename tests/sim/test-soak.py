#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests soak.py and test-replay.py with shell scripts in place of the simulators."""
import pathlib
import re
import signal
import subprocess
import sys
import tempfile
import time
import unittest

import soak

HERE = pathlib.Path(__file__).resolve().parent
PASSES = 'echo "seed=1 ok trace=0123456789abcdef"'
HANGS = 'sleep 1000 & echo $! >>"$0.pids"; wait'
ROUND = sum(mode.seeds for mode in soak.MODES)


def wait_until(condition):
    for _ in range(6000):
        if condition():
            return
        time.sleep(0.01)
    raise AssertionError('timed out')


def has_exited(pid):
    try:
        return pathlib.Path(f'/proc/{pid}/stat').read_text().split()[2] == 'Z'
    except (FileNotFoundError, ProcessLookupError):
        return True


class Soak(unittest.TestCase):
    def build(self, scripts=None):
        """Returns a build directory whose simulators record their command lines, and pass unless `scripts` says otherwise."""
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        build = pathlib.Path(directory.name)
        (build / 'tests/sim').mkdir(parents=True)
        for name in soak.SIMULATORS:
            path = build / 'tests/sim' / name
            path.write_text(f'#!/bin/sh\necho "$0 $*" >>{build}/calls\n{(scripts or {}).get(name, PASSES)}\n')
            path.chmod(0o755)
        return build

    def run_script(self, name, *args):
        return subprocess.run([sys.executable, '-B', HERE / name, *args], capture_output=True, text=True)

    def calls(self, build):
        return sorted((build / 'calls').read_text().splitlines())

    def assert_children_killed(self, build):
        for pid in (build / 'tests/sim/sim-life.pids').read_text().split():
            wait_until(lambda: has_exited(pid))

    def test_every_simulator_has_a_mode(self):
        programs = re.findall(r"executable\(\s*'([^']+)'", (HERE / 'meson.build').read_text())
        self.assertEqual(sorted(name for name in programs if not name.startswith('test-')), soak.SIMULATORS)

    def test_rounds_are_deterministic_and_stay_in_their_range(self):
        build = self.build()
        r = self.run_script('soak.py', build, '--first-seed=5000', '--rounds=2', '--jobs=8')
        self.assertEqual(r.returncode, 0, r.stdout)
        calls = self.calls(build)
        self.assertEqual(calls, sorted(' '.join(run.command) for first in (5000, 6000) for run in soak.round_of(build, first)))
        self.assertEqual(len(set(calls)), 2 * ROUND)
        self.assertIn(f'{2 * ROUND} seeds were run, and 0 failed', r.stdout)
        self.assertNotIn('scripted case', r.stdout)
        for first in range(0, 1000000, 1000):
            self.assertTrue(all(first <= run.seed < first + 1000 for run in soak.round_of('', first)))

    def test_rounds_reach_every_remainder(self):
        runs = [run for first in range(0, 200000, 1000) for run in soak.round_of('', first)]
        for mode in soak.MODES:
            for n in 3, 5, 7, 16:
                self.assertEqual({run.seed % n for run in runs if run.mode == mode}, set(range(n)), mode.name)

    def test_minutes_complete_the_first_round(self):
        build = self.build()
        self.assertEqual(self.run_script('soak.py', build, '--first-seed=1', '--minutes=0', '--jobs=8').returncode, 0)
        self.assertEqual(len(self.calls(build)), ROUND)

    def test_continues_after_every_kind_of_failure(self):
        scripts = {'sim-owners': 'echo "seed=1 FAILED trace=0123456789abcdef lost a write"; exit 1', 'sim-verdict': 'kill -KILL $$',
                   'sim-versions': 'exit 0', 'sim-gateway': ''}
        build = self.build(scripts)
        (build / 'tests/sim/sim-gateway').unlink()
        r = self.run_script('soak.py', build, '--first-seed=1', '--rounds=1', '--jobs=8')
        self.assertEqual(r.returncode, 1)
        self.assertEqual(sorted(re.findall(r'^FAILED: (.*)', r.stdout, re.M)),
                         sorted(' '.join(run.command) for run in soak.round_of(build, 1) if run.mode.command[0] in scripts))
        for text in f'{ROUND} seeds were run', 'lost a write', 'signal 9', 'without reporting', 'cannot be started', 'scripted case':
            self.assertIn(text, r.stdout)

    def test_kills_a_hung_simulator_and_its_children(self):
        build = self.build({'sim-life': HANGS})
        r = self.run_script('soak.py', build, '--first-seed=1', '--rounds=1', '--jobs=8', '--timeout=2')
        self.assertEqual(r.returncode, 1)
        self.assertRegex(r.stdout, r'FAILED: \S+/sim-life --seed=\d+\n  killed after 2 s')
        self.assertIn(f'{ROUND} seeds were run', r.stdout)
        self.assert_children_killed(build)

    def test_summarizes_when_interrupted(self):
        build = self.build({'sim-life': HANGS})
        pids = build / 'tests/sim/sim-life.pids'
        with subprocess.Popen([sys.executable, '-B', HERE / 'soak.py', build, '--first-seed=1', '--minutes=10', '--jobs=2'],
                              stdout=subprocess.PIPE, text=True) as process:
            try:
                wait_until(lambda: pids.exists() and pids.read_text())
            finally:
                process.send_signal(signal.SIGTERM)
            self.assertIn('Seeds that were run', process.stdout.read())
        self.assertEqual(process.returncode, 1)
        self.assert_children_killed(build)

    def test_refuses_invalid_arguments(self):
        for args in '--rounds=1', '--first-seed=1', '--first-seed=1 --rounds=0', '--first-seed=-1 --rounds=1', \
                '--first-seed=1 --rounds=1 --minutes=1', '--first-seed=1 --rounds=1 --jobs=0':
            self.assertEqual(self.run_script('soak.py', 'missing', *args.split()).returncode, 2, args)

    def test_replay_notices_different_and_missing_traces(self):
        a = self.build({'sim-verdict': 'exit 0'})
        b = self.build({'sim-verdict': 'exit 0', 'sim-owners': PASSES.replace('0123', '3210')})
        r = self.run_script('test-replay.py', a, b)
        self.assertEqual(r.returncode, 1)
        self.assertEqual(set(re.findall(r'^not ok \d+ - (\S+)', r.stdout, re.M)), {'owners', 'verdict'})


if __name__ == '__main__':
    unittest.main()
