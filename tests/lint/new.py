#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Runs the external linters on the files that were added after the first release, and prints the results as TAP.

    new.py SOURCE-ROOT BUILD-ROOT [LAST-EXEMPT-COMMIT]

A linter that is not installed is skipped, except with CI=true, where it fails.
"""
import os
import re
import shutil
import subprocess
import sys
from typing import Callable

import linters

RELEASED = 'eb08b9e'
DASHBOARD = 'src/gateway/web/'
RENAMES = ['--find-renames=40%', '-l0', '--diff-filter=R', '--name-status']
LINES_SHOWN = 50


def git(*args: str) -> list[str]:
    return [line for line in subprocess.check_output(['git', *args], text=True).split('\n') if line]


def added_since(commit: str) -> list[str]:
    """Includes files that are not committed yet. Renames are followed commit by commit, so a moved file stays an old one."""
    old = set(git('ls-tree', '-r', '--name-only', commit))
    for line in git('log', '--reverse', '--format=', *RENAMES, commit + '..HEAD') + git('diff', *RENAMES, 'HEAD'):
        _, source, target = line.split('\t')
        if source in old:
            old.add(target)
    present = git('ls-files', '--cached', '--others', '--exclude-standard')
    return [path for path in present if path not in old and os.path.isfile(path) and not os.path.islink(path)]


def written_in(paths: list[str], suffixes: tuple[str, ...], interpreter: bytes) -> list[str]:
    """Selects scripts by their suffix, or by the interpreter in their first line."""
    def has_shebang(path: str) -> bool:
        with open(path, 'rb') as f:
            return bool(re.match(rb'#!.*\b%s\b' % interpreter, f.readline(200)))

    return [path for path in paths if path.endswith(suffixes) or has_shebang(path)]


def checks(paths: list[str], build: str) -> dict[str, Callable[[], list[str]]]:
    """Maps the name of each linter's program to a function that runs it on those of the files that it applies to."""
    def ending(*suffixes: str) -> list[str]:
        return [path for path in paths if path.endswith(suffixes)]

    python = written_in(paths, ('.py',), b'python3')
    return {
        'flake8': lambda: linters.flake8(python),
        'mypy': lambda: linters.mypy([path for path in python if not path.startswith('tests/')]),
        'shellcheck': lambda: linters.shellcheck(written_in(paths, ('.sh', '.bash'), b'(ba|da)?sh')),
        'eslint': lambda: linters.eslint(ending('.js')),
        'tsc': lambda: linters.tsc([path for path in ending('.js', '.d.ts') if path.startswith(DASHBOARD)]),
        linters.CLANG_TIDY: lambda: linters.clang_tidy(build, ending('.c'), ending('.h')),
    }


def main(source: str, build: str, exempt: str = RELEASED) -> int:
    os.chdir(source)
    try:
        wanted = checks(added_since(exempt), build)
    except subprocess.CalledProcessError:
        print('1..0 # SKIP this clone does not have the history of the project')
        return 0
    failed = False
    print(f'1..{len(wanted)}')
    for n, (name, check) in enumerate(wanted.items(), 1):
        missing = f'{name} is not installed: tools/install-deps --tests'
        if not shutil.which(name) and os.environ.get('CI') != 'true':
            print(f'ok {n} - {name} # SKIP {missing}')
            continue
        lines = check() if shutil.which(name) else [missing]
        failed |= bool(lines)
        print('not ok' if lines else 'ok', n, '-', name)
        for line in lines[:LINES_SHOWN]:
            print('#', line)
            print(line, file=sys.stderr)  # meson shows only stderr
    return int(failed)


if __name__ == '__main__':
    sys.exit(main(*sys.argv[1:]))
