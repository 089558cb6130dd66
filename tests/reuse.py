#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Runs a deterministic test for tools/test, unless exactly the same test has passed before. In that case it repeats the test's output.

    reuse.py PROGRAM [ARGUMENT...]

A test is the same if its program, the files among its arguments, their shared libraries, the other arguments and the test settings in the
environment are. A test that reads anything else, or that depends on the real clock, must not be run this way.
"""
import os
import re
import subprocess
import sys
import threading

import pass_cache

SETTINGS = re.compile(r'TC_|CK_|TERCET_\w+_OFF|[A-Z]+SAN_OPTIONS|LD_')
NOT_PASSED = re.compile(r'^(not ok|Bail out!)|\bSKIP\b', re.M)  # A program that prints TAP exits with 0 after a failure too.


def is_complete(output: str) -> bool:
    """TAP output must have as many results as its plan announces."""
    plan = re.search(r'^1\.\.(\d+)', output, re.M)
    return len(re.findall(r'^ok \d', output, re.M)) == (int(plan[1]) if plan else 0)


def relay(source, target, lines: list[str]) -> None:
    for line in source:
        print(line, end='', file=target, flush=True)  # A test that times out must still show how far it got.
        lines.append(line)


def main(command: list[str]) -> int:
    assert os.path.isfile(command[0]) and not any(map(os.path.isdir, command)), 'the inputs of this test are unknown'
    inputs = [[pass_cache.program(os.path.abspath(word)) if os.path.isfile(word) else word for word in command],
              {name: value for name, value in os.environ.items() if SETTINGS.match(name)}]
    if isinstance(output := pass_cache.find(inputs), str):
        print(output, end='')
        print('REUSED: the same test has passed before', file=sys.stderr)
        return 0
    lines, messages = [], []
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, encoding='utf-8', errors='replace') as test:
        errors = threading.Thread(target=relay, args=(test.stderr, sys.stderr, messages))
        errors.start()
        relay(test.stdout, sys.stdout, lines)
        errors.join()
    output = ''.join(lines)
    if test.returncode == 0 and is_complete(output) and not NOT_PASSED.search(output + '\n' + ''.join(messages)):
        pass_cache.record(inputs, output)
    return test.returncode if test.returncode >= 0 else 128 - test.returncode


if __name__ == '__main__':
    sys.exit(main(sys.argv[1:]))
