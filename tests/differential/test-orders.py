#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests the verdicts of orders.py on fixed histories, without a cluster."""
import os
import tempfile
import unittest

import testbed
import orders
import trees
from calls import Process
from linearizability import Call
from race_cases import CASES, SHARED, both, by, entry, opening, rename, step


def accepted(case, results, outcome, starts=(0, 0)):
    """The final tree is what the steps in @outcome lead to. The calls of both clients overlap if their @starts are equal."""
    entries, *programs = case
    histories = [[Call(start, start + 1, *pair) for pair in zip(steps, answers, strict=True)]
                 for steps, answers, start in zip(programs, results, starts)]
    with tempfile.TemporaryDirectory(prefix='tercet-test-') as top, Process(top + '/final') as process:
        os.chmod(top, 0o755)
        trees.build(process.top, entries)
        for one in outcome:
            process.perform(one)
        return not orders.objections(top + '/trial', entries, histories, trees.describe(process.top))


class Verdicts(unittest.TestCase):
    private = [SHARED], *both(opening('a', 'RDWR|CREAT', 0o600))

    def test_only_one_user_opens_a_private_file(self):
        self.assertTrue(accepted(self.private, [[None], ['EACCES']], self.private[1]))
        self.assertTrue(accepted(self.private, [['EACCES'], [None]], self.private[2]))
        self.assertFalse(accepted(self.private, [[None], [None]], self.private[1]))

    def test_the_tree_must_fit_the_results(self):
        self.assertFalse(accepted(self.private, [[None], ['EACCES']], self.private[2]))

    def test_a_completed_call_comes_first(self):
        self.assertFalse(accepted(self.private, [['EACCES'], [None]], self.private[2], starts=(0, 5)))

    def test_a_create_does_not_fail_because_of_a_delete(self):
        case = CASES['create-delete']
        self.assertTrue(accepted(case, [[None] * 8, [None] * 7 + ['ENOENT']], case[1]))
        self.assertFalse(accepted(case, [[None] * 8, [None] * 6 + ['ENOENT'] * 2], case[1]))

    def test_a_resolved_file_can_lose_its_name(self):
        case = [SHARED, entry('a'), entry('b')], by('owner', rename('b', 'a')), by('owner', step('link', 'a', to='c'))
        self.assertTrue(accepted(case, [[None], ['ENOENT']], case[1]))


if __name__ == '__main__':
    testbed.need_root('acting as several users')
    unittest.main()
