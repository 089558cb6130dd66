#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Checks that every option of every simulator takes effect or is refused. An option in --help without a case here fails the test.

    test-options.py FILE...

The files are the simulators and any other inputs of the test, which tests/reuse.py must know.
"""
import functools
import os
import re
import subprocess
import sys
import unittest

import soak

PATHS = {os.path.basename(path): os.path.abspath(path) for path in sys.argv[1:]}
SMALL = '--time=1 --metas=1 --clients=1 --actors=1'
PLAIN = f'sim {SMALL} --faults=none'
SWARM = f'sim --swarm --seed=10 {SMALL}'
FAILING = 'sim --time=1 --metas=1 --stores=0 --clients=1 --faults=none'  # Files cannot be written without storage nodes.

# The swarm prints its configuration, in which each of these options must appear under the second name. The swarm never draws these values.
SETTINGS = {'--metas=2': 'metas', '--stores=6': 'stores', '--clients=5': 'clients', '--actors=5': 'actors', '--ttl-ms=2700': 'ttl-ms',
            '--strike=2': 'strike', '--hurt=2': 'hurt', '--change=2': 'change', '--move=2': 'move', '--cut=2': 'cut',
            '--keep-entries=25': 'keep'}
# The fault that a rate needs without the swarm.
FAULT_OF = {'strike': 'all', 'hurt': 'damage', 'change': 'members', 'move': 'move', 'cut': 'cut'}
# Each of these must change the trace, with and without the swarm. The value is what both runs need for that.
# A flag changes nothing in a seed that draws it anyway, so choose other seeds if the swarm's draws change.
FLAGS = {'--seed=12': '', '--time=2': '', '--lockers': '', '--kernel': '', '--distant': '', '--behind': '', '--keys': '',
         '--snapshots': '', '--trash': '', '--clones': '', '--backups': '', '--quota': '', '--relaxed': '--seed=6', '--work=walks': '',
         '--evict': '--seed=7', '--relay': '--seed=7', '--workers': '--seed=7',
         '--outlive': '--clients=2 --faults=kill-client --strike=1 --time=3',
         '--faults=net': '--strike=1 --faults=clock', '--rules-off=PREVOTE': '--metas=3'}
# These have tests of their own.
OTHERS = {'swarm', 'restores', 'runs', 'minutes', 'keep-going', 'expect-failure', 'coverage', 'require-coverage', 'verbose', 'messages',
          'list-rules'}
COMMON = {'seed', 'runs', 'time', 'verbose'}
CUSTODY = {'faults', 'without', 'classes', 'exhaustive', 'keep-going', 'coverage', 'require-coverage'}
CONTRADICTIONS = [
    'sim --runs=2 --minutes=1', 'sim --list-rules --swarm', 'sim --hurt=2', 'sim --change=2', 'sim --move=2', 'sim --cut=2',
    'sim --faults=none --strike=2', 'sim --swarm --faults=none --cut=2', 'sim --swarm --faults=replicas --hurt=2',
    'sim --faults=replicas,rot', 'sim --clones --work=names', 'sim --relaxed --work=scans', 'sim --actors=2 --work=scans',
    'sim --swarm --work=none --lockers', 'sim --swarm --actors=20', 'sim --metas=0', 'sim --time=0', 'sim --runs=0', 'sim --strike=0',
    'sim --stores=0 --faults=classes', 'sim --stores=0 --faults=move', 'sim --stores=0 --faults=machine', 'sim --faults=kinds',
    *(f'sim --stores=0 --clients=0 {option}' for option in ('--faults=evict', '--kernel', '--work=names')),
    'sim-custody --faults=rot --without=full', 'sim-life --time=7', 'sim-owners --time=0',
    *(f'sim --restores {option}' for option in '--keys --work=names --lockers --clones --relaxed --quota --backups'.split())]


@functools.cache
def run(command):
    simulator, *options = command.split()
    r = subprocess.run([PATHS[simulator], *options], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors='replace')
    return soak.Result(command, r.returncode, r.stdout)


def options_of(simulator):
    """Maps the name of each option to the form of its value in --help: '', '=N' or '=LIST', followed by the valid names."""
    return dict(re.findall(r'^  --([\w-]+)(.*)$', run(f'{simulator} --help').output, re.M))


def name_of(option):
    return option[2:].split('=')[0]


def shortest(simulator):
    return f'{simulator} --time={0 if simulator == "sim-life" else 1}'


class Options(unittest.TestCase):
    def traces(self, command):
        self.assertTrue(soak.traces(run(command)), f'{command}: {run(command).output[-2000:]}')
        return soak.traces(run(command))

    def assert_changes(self, command, option):
        with self.subTest(command=command, option=option):
            self.assertNotEqual(self.traces(command.strip()), self.traces(f'{command} {option}'))

    def assert_refused(self, command):
        with self.subTest(command=command):
            self.assertEqual(run(command).status, 2)
            self.assertRegex(run(command).output, r'^sim[\w-]*: ')

    def configuration(self, command):
        """Returns what the swarm has chosen, as a set of values for each name."""
        line = re.search(r'^seed=\d+ swarm (.*)', run(command).output, re.M)[1]
        return {name: set(value.split(',')) for name, value in re.findall(r'(\S+)=(\S+)', line)}

    def test_every_option_has_a_case(self):
        tested = {'sim': {*map(name_of, [*SETTINGS, *FLAGS]), *OTHERS}, 'sim-custody': COMMON | CUSTODY}
        for simulator in soak.SIMULATORS:
            self.assertEqual(set(options_of(simulator)), tested.get(simulator, COMMON), simulator)

    def test_malformed_arguments_are_refused(self):
        wrong = {'': ['=1'], '=N': ['', '=', '=1x', '=-1', '=+1', '=0x1', '=1.5', '=' + '9' * 19, '=' + '9' * 30],
                 '=LIST': ['', '=', '=,', '=nonsense', '=all,nonsense', '=all,']}
        for simulator in soak.SIMULATORS:
            for argument in '--nonsense', '--see=1', 'stray', '-v':
                self.assert_refused(f'{simulator} {argument}')
            for name, form in options_of(simulator).items():
                for value in wrong[form.split(' ')[0]] if simulator in ('sim', 'sim-custody', 'sim-owners') else ['=x']:
                    self.assert_refused(f'{simulator} --{name}{value}')

    def test_options_without_effect_are_refused(self):
        for command in CONTRADICTIONS:
            self.assert_refused(command)

    def test_sizes_that_cannot_work_are_refused(self):
        for size in '--stores=1', '--stores=2', '--clients=0':
            self.assert_refused(f'{PLAIN} {size}')
        for size in '--stores=0', '--stores=1', '--stores=2', '--clients=0', '--stores=0 --clients=0':
            self.assert_refused(f'sim --swarm --time=1 --faults=none {size}')
        for size in '--stores=3', '--stores=0 --work=names', '--stores=0 --clients=0':
            self.assertEqual(run(f'sim --time=1 --faults=none {size}').status, 0, size)

    def test_settings(self):
        for option, name in SETTINGS.items():
            self.assert_changes(f'sim {SMALL} --faults={FAULT_OF.get(name, "none")}' + ' --stores=4' * (name == 'move'), option)
        chosen = self.configuration(f'sim --swarm --time=1 --work=none {" ".join(set(SETTINGS) - {"--actors=5"})}')
        chosen['actors'] = self.configuration(f'{SWARM} --actors=5')['actors']
        self.assertEqual({name: chosen[name] for name in SETTINGS.values()}, {n: {o.split('=')[1]} for o, n in SETTINGS.items()})

    def test_flags(self):
        for command in PLAIN, f'{SWARM} --faults=none':
            for option, needed in FLAGS.items():
                self.assert_changes(f'{command} {needed}'.strip(), option)
        self.assert_changes(PLAIN, '--swarm')
        self.assert_changes(PLAIN, '--restores')

    def test_swarm_adds_every_fault_and_work(self):
        drawn = self.configuration(SWARM)
        for option, apart in ('faults', {'replicas'}), ('work', {'scans'}):
            names = set(options_of('sim')[option].split()[-1].split(',')) - {'all', 'none'}
            for named in names - apart, apart:
                chosen = self.configuration(f'{SWARM} --{option}={",".join(sorted(named))}')
                self.assertLessEqual(named, chosen[option])
                self.assertEqual({**chosen, option: None}, {**drawn, option: None})
            self.assertEqual(self.configuration(f'sim --swarm --time=1 --{option}=none')[option], {'none'})
        self.assertEqual(self.configuration(f'{SWARM} --faults=host --faults=evict')['faults'], drawn['faults'] | {'host', 'evict'})
        self.assertEqual(self.configuration(f'{SWARM} --work=scans')['work'], drawn['work'] | {'scans'})

    def test_swarm_drops_drawn_faults_that_conflict(self):
        conflicting = {'rot', 'damage', 'sync', 'mounts'}
        self.assertTrue(self.configuration(SWARM)['faults'] & conflicting, 'choose a seed that draws one of these')
        for named in 'replicas', 'mounts':
            self.assertFalse(self.configuration(f'{SWARM} --faults={named}')['faults'] & (conflicting - {named}))

    def test_output(self):
        self.assertIn('PREVOTE', run('sim --list-rules').output)
        sizes = [len(run(f'{PLAIN} {option}'.strip()).output) for option in ('', '--verbose', '--messages')]
        self.assertTrue(sizes[0] < sizes[1] < sizes[2], sizes)
        for command in PLAIN, shortest('sim-custody'):
            self.assertGreater(len(run(f'{command} --coverage').output), len(run(command).output))
            self.assertEqual([run(command + option).status for option in ('', ' --coverage', ' --require-coverage')], [0, 0, 1])

    def test_number_of_runs(self):
        self.assertEqual(self.traces(f'{PLAIN} --runs=2'), self.traces(PLAIN) + self.traces(f'{PLAIN} --seed=2'))
        self.assertEqual([run(f'{FAILING} {option}').status for option in ('--runs=2', '--expect-failure')], [1, 0])
        self.assertIn('runs=1 failed=1', run(f'{FAILING} --runs=2').output)
        self.assertIn('runs=2 failed=2', run(f'{FAILING} --runs=2 --keep-going').output)
        with subprocess.Popen([PATHS['sim'], *PLAIN.split()[1:], '--minutes=60'], stdout=subprocess.PIPE, text=True,
                              preexec_fn=os.setpgrp) as process:
            lines = [process.stdout.readline() for _ in range(2)]
            soak.kill(process)
        self.assertRegex(lines[1], '^seed=2 ok')

    def test_replay_command_repeats_the_failure(self):
        command = f'{FAILING} --behind --strike=1 --faults=net --runs=2 --keep-going'
        replays = re.findall(r'^replay: .*/(sim .*)', run(command).output, re.M)
        self.assertEqual([trace for replay in replays for trace in self.traces(replay)], self.traces(command))

    def test_other_simulators(self):
        for simulator in set(soak.SIMULATORS) - {'sim'}:
            with self.subTest(simulator=simulator):
                command = shortest(simulator)
                second = f'{command} --seed=2 --verbose'
                self.assertEqual(self.traces(f'{command} --runs=2'), self.traces(command) + self.traces(second))
                self.assertNotEqual(self.traces(command), self.traces(second))
                self.assertGreater(len(run(second).output), len(run(f'{command} --runs=2').output))
                if simulator != 'sim-life':  # Its --time=0 omits the story, whose result would be a second trace.
                    self.assert_changes(command, '--time=2')
        self.assertEqual(len(self.traces(shortest('sim-life'))), 1)

    def test_custody(self):
        command = 'sim-custody --time=3 --faults=all'
        for option in '--classes', '--without=all':
            self.assert_changes(command, option)
        self.assertEqual(self.traces(f'{command} --without=all'), self.traces('sim-custody --time=3 --faults=none'))
        self.assertEqual(self.traces(f'{command} --exhaustive --keep-going'), self.traces(command))  # They only observe.


if __name__ == '__main__':
    unittest.main(argv=sys.argv[:1])
