#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Unit tests of the parts that reach a verdict: the model, the linearizability check and the shrinker. They need no cluster."""
import pathlib
import re
import unittest

import allowances
from bucket import ANONYMOUS, COMPLIANCE, DAY, Access, Bucket, Change, Retention, Sighting, Version
from linearizability import Call, linearizable
from model import DIRECTORY, FILE, READ, ROOT, USERS, WRITE, Deleted, Model, Node, Quota, Usage
from shrink import related, shrink
from verdict import Failure

ANN, BOB, EVE = USERS['ann'], USERS['bob'], USERS['eve']


class ModelTest(unittest.TestCase):
    def setUp(self):
        self.model = Model()
        self.home = self.model.create('home', DIRECTORY, 0o777, ROOT)
        self.file = self.model.create('home/f', FILE, 0o640, ANN, b'hello')

    def test_gaps_read_as_zeros(self):
        self.file.write(7, b'!')
        self.assertEqual(self.file.data, b'hello\0\0!')
        self.file.truncate(2)
        self.file.truncate(4)
        self.file.write(100, b'')
        self.assertEqual(self.file.data, b'he\0\0')

    def test_snapshot_is_frozen_and_keeps_hard_links(self):
        self.model.attach('home/g', self.file)
        self.home.snapshots['s'] = self.home.copy()
        self.file.write(0, b'J')
        self.assertEqual(self.model.find('home/g').data, b'Jello')
        self.assertEqual(self.model.find('home/.snapshots/s/f').data, b'hello')
        self.assertIs(self.model.find('home/.snapshots/s/f'), self.model.find('home/.snapshots/s/g'))
        self.assertIsNone(self.model.find('home/.snapshots/other/f'))

    def test_owner_group_and_others(self):
        def allowed(access):
            return [name for name, user in USERS.items() if self.model.may_access(user, 'home/f', access)]
        self.assertEqual(allowed(READ), ['root', 'ann', 'bob'])
        self.assertEqual(allowed(READ | WRITE), ['root', 'ann'])
        self.file.mode = 0o066
        self.assertEqual(allowed(READ), ['root', 'bob', 'eve'])
        self.home.mode = 0o776
        self.assertEqual(allowed(READ), ['root'])

    def test_sticky_directory_protects_entries(self):
        self.assertTrue(self.model.may_change_entry(BOB, 'home/f'))
        self.home.mode = 0o1777
        self.assertFalse(self.model.may_change_entry(BOB, 'home/f'))
        self.assertTrue(self.model.may_change_entry(BOB, 'home/new'))
        self.assertTrue(self.model.may_change_entry(ANN, 'home/f'))

    def test_moving_a_directory_elsewhere_needs_write_access_to_it(self):
        self.model.create('home/d', DIRECTORY, 0o755, ANN)
        self.assertTrue(self.model.may_move(EVE, 'home/d', 'home/e'))
        self.assertFalse(self.model.may_move(EVE, 'home/d', 'e'))

    def test_setgid_directory_passes_on_its_group(self):
        self.home.mode, self.home.gid = 0o2777, ANN.gid
        made = self.model.create('home/d', DIRECTORY, 0o755, EVE)
        self.assertEqual((made.uid, made.gid, made.mode), (EVE.uid, ANN.gid, 0o2755))

    def test_a_file_with_names_elsewhere_may_count_there(self):
        self.model.attach('link', self.file)
        self.assertEqual(self.model.usage(self.home), (Usage(0, 0, 0), Usage(5, 1, 0)))
        self.assertEqual(self.model.usage(self.model.root), (Usage(5, 1, 1),) * 2)

    def test_quota_is_exact(self):
        self.home.quota = Quota(10, 2)
        quotas = self.model.quotas('home/new')
        self.assertFalse(self.model.may_exceed(quotas, 5, 1))
        self.assertTrue(self.model.may_exceed(quotas, size=6))
        self.assertTrue(self.model.may_exceed(quotas, entries=2))
        self.assertFalse(self.model.quotas('home'))

    def test_restore_may_not_skip_a_required_entry(self):
        self.home.trash = [Deleted(name, Node(FILE, 0), required, step) for step, (name, required) in
                           enumerate([('x', True), ('x', True), ('y', True), ('x', False)])]
        self.assertEqual([entry.step for entry in self.model.restorable('home/x')], [3, 1])

    def test_a_version_that_is_missing_from_the_trash_is_noticed(self):
        self.home.trash = [Deleted('x', Node(FILE, 0, data=bytes(size)), required, step) for step, (size, required) in
                           enumerate([(1, True), (2, False), (3, True), (3, True)])]
        for sizes, step in ([1, 2, 3, 3], None), ([1, 3, 3], None), ([1, 2, 3], 3), ([3, 3], 0), ([3, 3, 1], 2), ([], 0):
            missing = self.model.missing_from_trash(self.home, [('x', FILE, size) for size in sizes] + [('y', FILE, 3)])
            self.assertEqual(missing and missing.step, step, sizes)

    def test_a_deleted_open_file_counts_against_its_quota(self):
        self.home.quota = Quota(10, 2)
        path = self.model.names_of(self.file)[0]
        self.model.charge(path)
        self.model.detach(path)
        self.assertEqual([usage.bytes for usage in self.model.charged(self.home)], [5, 5])
        self.model.uncharge(self.home)
        self.assertEqual([usage.bytes for usage in self.model.charged(self.home)], [0, 5])

    def test_failed_fsync_leaves_old_or_new_bytes(self):
        self.assertFalse(self.file.admits(b'helLO'))
        self.file.unsynced = b'helLO!!'
        for content in (b'hello', b'helLO!!', b'helLo', b'hello\0!'):
            self.assertTrue(self.file.admits(content), content)
        for content in (b'hell', b'Hello', b'hel\0\0', b'helLO!!\0'):
            self.assertFalse(self.file.admits(content), content)


class BucketTest(unittest.TestCase):
    """The key d/b has one version, in a private directory of a public bucket."""
    CLOSED, OPEN, EVERYBODY = Access(1, 0o700), Access(2, 0o755), {'ann', 'bob', 'eve', ANONYMOUS}

    def setUp(self):
        self.bucket = Bucket()
        self.bucket.grant('acl', True)
        self.show(Change(histories={'d/b': [[b'one']]}, kept=True), [('1', b'one')])
        self.bucket.remember(1)

    def show(self, change, versions, directory=CLOSED, mode=0o644, readers=frozenset()):
        present = {'d/b': Sighting('d/b', (directory,), Access(9, mode), self.bucket.grants, readers)} if versions[0][1] else {}
        self.bucket.update(change, {'d/b': [Version(*one) for one in versions]}, {'d': directory} if present else {}, present, 0)

    def fails(self, symptom, function, *args, **options):
        with self.assertRaises(Failure) as caught:
            function(*args, **options)
        self.assertEqual(caught.exception.symptom, symptom)

    def test_an_empty_change_admits_nothing(self):
        self.fails('changed', self.show, Change(symptom='changed'), [('2', None), ('1', b'one')])
        self.fails('changed', self.show, Change(symptom='changed'), [('1', b'one')], mode=0o600)
        self.fails('a version has changed', self.show, Change(), [('1', b'two')])
        self.fails('wrong lock', self.show, Change(), [('1', b'one', None, True)])

    def test_no_step_loses_a_version(self):
        self.fails('a version has disappeared', self.show, Change(anywhere=True), [('2', b'two')])

    def test_a_new_version_needs_the_default_retention(self):
        self.bucket.default, change = COMPLIANCE, Change(keys=['d/b'], kept=True)
        for lock in None, Retention(COMPLIANCE, DAY - 60):
            self.fails('a new version lacks the default retention', self.show, change, [('2', b'two', lock), ('1', b'one')])
        self.show(change, [('2', b'two', Retention(COMPLIANCE, DAY)), ('1', b'one')])

    def test_a_restore_into_a_new_directory_must_stay_private(self):
        self.show(Change(keys=['d/b']), [('2', None), ('1', b'one')])
        change, versions = Change(keys=['d/b'], restores=True), [('3', b'one'), ('2', None), ('1', b'one')]
        self.fails('a restore made content readable by more people', self.show, change, versions, self.OPEN, readers=self.EVERYBODY)
        self.show(change, versions, self.OPEN, 0o600)

    def test_opening_a_directory_applies_to_what_returns_there(self):
        self.show(Change(keys=['d/b']), [('2', None), ('1', b'one')])
        self.show(Change(keys=['d/b'], restores=True), [('3', b'one'), ('2', None), ('1', b'one')], Access(1, 0o755),
                  readers=self.EVERYBODY)

    def test_a_restore_yields_what_the_key_held(self):
        self.bucket.check_restored('d/b', self.bucket.moments[0])
        self.show(Change(keys=['d/b'], kept=True), [('2', b'two'), ('1', b'one')])
        self.fails('a restore did not yield what the key held then', self.bucket.check_restored, 'd/b', self.bucket.moments[0])

    def test_posix_acl(self):
        access = Access(1, 0o644, users=((ANN.uid, 0), (BOB.uid, 6)), group=0, gid=EVE.gid)
        self.assertEqual([access.grants(user, READ) for user in (ANN, BOB, EVE)], [False, True, False])
        self.assertFalse(access.grants(BOB, WRITE))


class LinearizabilityTest(unittest.TestCase):
    def check(self, *histories):
        """A request is the value to write, or None to read."""
        return linearizable([[Call(*call) for call in history] for history in histories], 'old',
                            lambda value, request: (request, None) if request else (value, value))

    def test_a_read_during_a_write_sees_either_value(self):
        for value in ('old', 'new'):
            self.assertTrue(self.check([(0, 3, 'new', None)], [(1, 2, None, value)]))

    def test_stale_read(self):
        self.assertFalse(self.check([(0, 1, 'new', None)], [(2, 3, None, 'old')]))

    def test_read_from_the_future(self):
        self.assertFalse(self.check([(2, 3, 'new', None)], [(0, 1, None, 'new')]))

    def test_a_value_does_not_come_back(self):
        self.assertFalse(self.check([(0, 9, 'new', None)], [(1, 2, None, 'new')], [(3, 4, None, 'old')]))

    def test_overlapping_writes_have_one_order(self):
        for value in 'ab':
            self.assertTrue(self.check([(0, 2, 'a', None), (4, 5, None, value)], [(1, 3, 'b', None), (4, 5, None, value)]))
        self.assertFalse(self.check([(0, 2, 'a', None), (4, 5, None, 'a')], [(1, 3, 'b', None), (4, 5, None, 'b')]))


class ShrinkTest(unittest.TestCase):
    STEPS = [{'do': 'kind%d' % (n % 7), 'n': n, 'user': 'ann'} for n in range(100)]

    def setUp(self):
        self.attempts = 0

    def needs(self, *numbers):
        def reproduce(steps):
            self.attempts += 1
            return steps if set(numbers) <= {step['n'] for step in steps} else None
        return reproduce

    def test_keeps_only_what_is_needed(self):
        short = shrink(self.STEPS, self.needs(3, 40, 41, 99))
        self.assertEqual([(step['n'], step['user']) for step in short], [(3, 'root'), (40, 'root'), (41, 'root'), (99, 'root')])
        self.assertLess(self.attempts, len(self.STEPS))

    def test_related_steps(self):
        footprints = {'mkdir d': ('d', ''), 'write e': ('e', ''), 'write f': ('f', 'd'), 'kill': ('', ''), 'copy f g': ('fg', 'd'),
                      'write f again': ('f', 'd'), 'read g': ('g', 'd')}
        self.assertEqual(related(list(footprints), [(set(a), set(b)) for a, b in footprints.values()]),
                         ['mkdir d', 'write f', 'kill', 'copy f g', 'read g'])

    def test_a_wrong_guess_does_no_harm(self):
        self.assertEqual([step['n'] for step in shrink(self.STEPS, self.needs(3, 99), guess=self.STEPS[-2:])], [3, 99])

    def test_follows_a_failure_that_comes_earlier(self):
        def reproduce(steps):
            numbers = [step['n'] for step in steps]
            return steps[:numbers.index(50) + 1] if 10 in numbers and 50 in numbers else None
        self.assertEqual([step['n'] for step in shrink(self.STEPS, reproduce)], [10, 50])

    def test_changes_nothing_if_the_failure_does_not_recur(self):
        self.assertEqual(shrink(self.STEPS, lambda steps: None), self.STEPS)

    def test_stops_in_time_with_steps_that_still_fail(self):
        short = shrink(self.STEPS, self.needs(3, 99), lambda: self.attempts >= 5)
        self.assertEqual(self.attempts, 5)
        self.assertTrue(self.needs(3, 99)(short))


class AllowancesTest(unittest.TestCase):
    def test_the_list_has_exactly_those_that_are_granted(self):
        sources = [path.read_text() for path in pathlib.Path(__file__).parent.glob('*.py') if path.name != 'allowances.py']
        self.assertEqual(set(re.findall(r'allowances\.([A-Z_]+)\.covers', ''.join(sources))), set(allowances.listed()))


if __name__ == '__main__':
    unittest.main()
