#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests what data.py accepts after a failed write, and what logs.py accepts as a log, without a cluster."""
import itertools
import unittest

import testbed  # noqa: F401
from data_steps import Difference, check_failed_write
from logs import check_records


class FailedWrite(unittest.TestCase):
    def judge(self, offset, right, wrong):
        for content in right:
            check_failed_write(content, b'abcd', offset, b'XY')
        for content in wrong:
            with self.subTest(content), self.assertRaises(Difference):
                check_failed_write(content, b'abcd', offset, b'XY')

    def test_within_the_file(self):
        self.judge(1, [b'abcd', b'aXcd', b'abYd', b'aXYd'], [b'', b'aXY', b'abcd\0', b'Xbcd', b'abcY', b'aYcd', b'a\0cd'])

    def test_beyond_the_end(self):
        self.judge(5, [b'abcd', b'abcd\0X', b'abcd\0\0Y'], [b'abc', b'abcd\0', b'abcdXY', b'abcd\0Y', b'abcd\0XY\0'])


class Log(unittest.TestCase):
    def test_only_interleavings_are_accepted(self):
        accepted = set()
        for parts in itertools.product([b'a1', b'a2', b'b1', b'a', b'1', b''], repeat=4):
            try:
                check_records(b''.join(parts), [[b'a1', b'a2'], [b'b1']])
            except Difference:
                continue
            accepted.add(b''.join(parts))
        self.assertEqual(accepted, {b'a1a2b1', b'a1b1a2', b'b1a1a2'})


if __name__ == '__main__':
    unittest.main()
