#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests the declarations and the selection of cases on sample scripts, and that the build knows every real script.

It also tests the shared helpers on which the verdict of many scripts depends.
"""
import errno, json, os, pathlib, shutil, subprocess, sys, tempfile, unittest

from cluster import BUILD, fails_with, may_fail_with
from declarations import TOP, scripts
from history import Appends, crew

SAMPLE = '''import os, sys
import suite
suite.declare('ram', runs={'': 'synced sanitized',
                           'old release': 'heavy serial'})
@suite.case
def first(): print('first')
@suite.case
def apart(): print('apart')
@suite.case_after('first')
def second(): print('second')
@suite.case_after('second')
def third(): print('third')
@suite.step
def story(): print('story')
@suite.case
def outer(): apart()
@suite.case
def forgotten(): pass
if sys.argv[1:]:
    print(*sys.argv[1:], os.environ['TERCET_DATA_IN_RAM'])
    sys.exit()
first()
apart()
for part in suite.chosen(second, third, story, outer):
    part()
sys.exit(int(os.environ.get('STATUS', 0)))
'''


class Test(unittest.TestCase):
    def setUp(self):
        self.top = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name in 'run', 'suite.py', 'declarations.py', 'meson_tests.py':
            shutil.copy(TOP / name, self.top)
        (self.top / 'topic').mkdir()
        (self.top / 'topic/suite.py').symlink_to('../suite.py')
        (self.top / 'topic/test-sample.py').write_text(SAMPLE)

    def output(self, command, status=0, **environment):
        done = subprocess.run([sys.executable, *command.split()], cwd=self.top, env={**os.environ, 'TC_CASE': '', **environment},
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        self.assertEqual(done.returncode, status, done.stdout)
        return done.stdout

    def test_selection(self):
        for case, expected in {'': 'first apart second third story apart', 'apart': 'apart', 'third': 'first second third',
                               'story': 'first apart second third story', 'outer': 'apart'}.items():
            self.assertEqual(self.output('topic/test-sample.py', TC_CASE=case).split(), expected.split())
        self.assertRegex(self.output('run sample apart'), '^apart\npassed: sample apart')
        self.assertRegex(self.output('run sample', TC_CASE='old-release'), '^old release 1\npassed')
        self.assertIn('2 passed, 0 failed', self.output('run topic'))

    def test_every_case(self):
        self.assertEqual(self.output('run sample --list').split()[1::2],
                         'first apart second third story outer forgotten old-release'.split())
        self.assertRegex(self.output('run --each', 1), '(?s)without running the case forgotten.*7 passed, 1 failed')

    def test_wrong_selection(self):
        self.assertRegex(self.output('run sample first typo', 2), '^tests/integration/run: .*its cases are first, apart')
        self.assertIn('its cases are first, apart', self.output('topic/test-sample.py', 1, TC_CASE='typo'))
        self.assertIn('needs other arguments', self.output('topic/test-sample.py', 1, TC_CASE='old-release'))
        self.assertIn('no script or subject', self.output('run typo', 2))

    def test_exit_status(self):
        self.assertIn('0 passed, 1 failed', self.output('run sample first', 1, STATUS='3'))
        self.assertIn('0 passed, 0 failed, 1 skipped', self.output('run sample first', 77, STATUS='77'))

    def test_tags(self):
        (self.top / 'test-story.py').write_text("import suite\nsuite.declare('long', subject='topic')\n")
        tests = [line.split('|') for line in self.output('meson_tests.py').splitlines()]
        self.assertEqual([(test[0], test[3], test[5]) for test in tests], [
            ('integration-story', 'integration topic', 'parallel'), ('integration-sample-old-release', 'integration heavy topic', 'serial'),
            ('integration-sample', 'integration topic', 'parallel'), ('integration-synced-sample', 'integration heavy topic', 'parallel'),
            ('sanitized-sample', 'sanitized topic', 'parallel')])
        self.assertIn('1 passed', self.output('run story main'))

    def test_wrong_declarations(self):
        for text, error in {'': 'exactly one call', "suite.declare('ful')": 'unknown tag ful', 'suite.declare(TAGS)': 'literal',
                            'suite.declare(runs={})': 'at least one run',
                            "suite.declare()\n@suite.case_after('b')\ndef a(): pass": 'a needs b',
                            'suite.declare()\n@suite.case()\ndef a(): pass': 'directly above'}.items():
            (self.top / 'topic/test-wrong.py').write_text(text)
            self.assertRegex(self.output('meson_tests.py', 1), 'test-wrong.py: .*' + error)

    def test_build_knows_every_script(self):
        tests = json.loads(pathlib.Path(BUILD, 'meson-info/intro-tests.json').read_text())
        known = {os.path.realpath(word) for test in tests for word in test['cmd']}
        missing = [name for name, script in scripts().items()
                   if str(script.path) not in known and any('sanitized-only' not in run.tags for run in script.runs)]
        self.assertEqual(missing, [], 'run meson setup --reconfigure')


class Refusals(unittest.TestCase):
    def test_success_raises_even_if_the_result_is_discarded(self):
        with self.assertRaisesRegex(AssertionError, 'expected EPERM, but the call succeeded'):
            fails_with(errno.EPERM, os.stat, '/')
        self.assertFalse(may_fail_with(errno.EPERM, os.stat, '/'))

    def test_only_the_given_error_is_accepted(self):
        for helper in fails_with, may_fail_with:
            self.assertTrue(helper(errno.EBADF, os.fstat, -1))
            self.assertRaises(AssertionError, helper, errno.EPERM, os.fstat, -1)


class WorkersWithoutMount(unittest.TestCase):
    """A worker must not mistake the directory below a mount point for the filesystem, or it reports data loss that did not happen."""

    def setUp(self):
        self.mount = self.enterContext(tempfile.TemporaryDirectory())

    def test_nothing_is_created(self):
        os.utime(self.mount, (1, 1))
        for worker in crew([self.mount], 1):
            self.assertTrue(fails_with(errno.ENOTCONN, worker.begin))
            self.assertFalse(worker.made)
        self.assertEqual(os.stat(self.mount).st_mtime, 1)

    def test_files_are_not_reported_as_empty(self):
        worker = Appends([self.mount], 'appends', 1)
        worker.files[0].update(sure=1, tried=1)
        self.assertTrue(fails_with(errno.ENOTCONN, worker.verify))


if __name__ == '__main__':
    unittest.main()
