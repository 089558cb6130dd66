#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""No tier runs the platform and release tests, so this checks that their runners still find the modules that they import."""
import ast, os, subprocess, sys

TESTS = os.path.join(os.path.dirname(os.path.abspath(__file__)), '..')
RUNNERS = ('arm64/runner.py', 'conformance/run.py', 'kernel/runner.py', 'portable/test-archive.py', 'release/acceptance.py',
           's3-tests/run.py')


def imports_of(path):
    """Returns the script up to its last import, and sets what the interpreter sets for a script."""
    with open(path, encoding='utf-8') as f:
        body = ast.parse(f.read()).body
    last = max(n for n, statement in enumerate(body) if isinstance(statement, (ast.Import, ast.ImportFrom)))
    start = 'import sys; __file__ = sys.argv[0] = %r; sys.path[0] = %r' % (path, os.path.dirname(path))
    return '\n'.join([start, *map(ast.unparse, body[:last + 1])])


def main():
    environment = {name: value for name, value in os.environ.items() if name != 'PYTHONPATH'}
    for runner in RUNNERS:
        program = imports_of(os.path.normpath(os.path.join(TESTS, runner)))
        result = subprocess.run([sys.executable, '-B', '-c', program], env=environment, capture_output=True, text=True)
        assert result.returncode == 0, 'tests/%s cannot start: %s' % (runner, result.stdout + result.stderr)


if __name__ == '__main__':
    main()
