#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Storage nodes accept the synthetic index of bench/fill-index, so that bench/capacity.py completes each of its steps."""
import os
import subprocess
import sys

import suite
from cluster import need_fuse

suite.declare('heavy ram')

SCRIPT = os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', '..', 'bench', 'capacity.py')


def measure(*options):
    table = subprocess.run([sys.executable, SCRIPT, *options], stdout=subprocess.PIPE, text=True, check=True).stdout
    print(table)
    return table


@suite.case
def large_chunks():
    table = measure('--terabytes=0.001', '--idle=0')
    assert table.startswith('953 chunks') and '| Check the index of one node in a scrub | ' in table


@suite.case
def small_chunks():
    table = measure('--rebuild=100')
    assert table.startswith('100 chunks') and '| Rebuild on a new node | ' in table


need_fuse()
large_chunks()
small_chunks()
