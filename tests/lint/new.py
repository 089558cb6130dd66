#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Checks of files that are newer than release 0.1.0: flake8 for Python, mypy for Python that is no test, clang-tidy for C.
TAP on stdout.

    new.py SOURCE-ROOT BUILD-ROOT
"""
import os
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

RELEASED = 'eb08b9e'
C_TESTS_SINCE = 'ae601a4'  # clang-tidy would take minutes for the older tests
RENAMES = ['--find-renames=40%', '-l0', '--diff-filter=R', '--name-status']
FLAKE8 = ['flake8', '--max-line-length=140', '--extend-ignore=E401']
MYPY = ['mypy', '--no-error-summary', '--ignore-missing-imports', '--disallow-untyped-defs', '--scripts-are-modules']
TIDY = '-*,bugprone-*,clang-analyzer-*,clang-diagnostic-reserved-*,' + ','.join('-' + check for check in (
    'bugprone-reserved-identifier',  # -Wreserved-identifier does the same, without searching the system headers
    'bugprone-dangling-handle', 'clang-analyzer-*cplusplus.*', 'clang-analyzer-webkit.*',  # for C++
    'clang-analyzer-*osx.*', 'clang-analyzer-fuchsia.*', 'clang-analyzer-optin.mpi.*',  # for other platforms
    'bugprone-easily-swappable-parameters',  # most pairs of numbers
    'bugprone-narrowing-conversions', 'bugprone-misplaced-widening-cast',  # gcc's -Wconversion looks at them
    'bugprone-sizeof-expression', 'bugprone-branch-clone', 'bugprone-not-null-terminated-result',  # taken for mistakes
    'clang-analyzer-security.insecureAPI.strcpy',  # lint.py has the list of banned calls
    'clang-analyzer-security.insecureAPI.DeprecatedOrUnsafeBufferHandling',  # wants Annex K, which glibc has not
    # The following checks are newer than clang-tidy 14.
    'bugprone-casting-through-void', 'bugprone-multi-level-implicit-pointer-conversion',  # container_of() and free(list)
    'bugprone-assignment-in-if-condition', 'bugprone-inc-dec-in-conditions',  # ordinary C
    'clang-analyzer-optin.core.EnumCastOutOfRange',  # enums serve as bit masks
    'clang-analyzer-unix.StdCLibraryFunctions',  # does not know that poll() reports no events for descriptor -1
))
# The analyser gives up on a function after so many steps: four times faster than by default.
STEPS = ['-extra-arg=' + arg for arg in ('-Xclang', '-analyzer-config', '-Xclang', 'max-nodes=40000')]


def is_python(path: str) -> bool:
    if path.endswith('.py'):
        return True
    if '.' in os.path.basename(path):
        return False
    with open(path, 'rb') as f:
        return b'python3' in f.readline()


def run(command: list[str]) -> list[str]:
    """What it complains of."""
    if not shutil.which(command[0]):
        return []
    r = subprocess.run(command, capture_output=True, text=True)
    if r.returncode == 0 and 'warning:' not in r.stdout:
        return []
    return r.stdout.split('\n') + r.stderr.split('\n')[-5:]


def tidy(build: str, path: str) -> list[str]:
    said = run(['clang-tidy', '--quiet', '-p', build, '-checks=' + TIDY, *STEPS, '-extra-arg=-Wreserved-identifier', path])
    return [line for line in said if 'warning:' in line or 'error:' in line]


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


def main() -> int:
    os.chdir(sys.argv[1])
    try:
        new, new_tests = added_since(RELEASED), added_since(C_TESTS_SINCE)
    except subprocess.CalledProcessError:
        print('1..0 # SKIP this clone does not have the history of the project')
        return 0
    python = [path for path in new if is_python(path)]
    c = [path for path in new if path.endswith('.c') and (path.startswith('src/') or path in new_tests)]
    with ThreadPoolExecutor(os.cpu_count()) as pool:
        results = {
            'flake8': run([*FLAKE8, *python]),
            'mypy': run([*MYPY, *(path for path in python if not path.startswith('tests/'))]),
            'clang-tidy': [line for lines in pool.map(lambda path: tidy(sys.argv[2], path), c) for line in lines],
        }
    print(f'1..{len(results)}')
    for n, (name, lines) in enumerate(results.items(), 1):
        print('not ok' if lines else 'ok', n, '-', name, '' if shutil.which(name) else f'# SKIP {name} is not installed')
        for line in filter(None, lines[:50]):
            print('#', line)
    print(*(line for lines in results.values() for line in lines[:50]), sep='\n', file=sys.stderr)  # meson shows only stderr
    return 1 if any(results.values()) else 0


sys.exit(main())
