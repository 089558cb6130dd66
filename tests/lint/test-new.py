#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests new.py on a small repository: each linter finds a planted fault in a new file but not in an old one, and a linter that
crashes, is killed or is missing cannot pass."""
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from unittest import mock

import linters
from linters import CLANG_TIDY

HERE = os.path.dirname(os.path.abspath(__file__))
LINTERS = ['flake8', 'mypy', 'shellcheck', 'eslint', 'tsc', CLANG_TIDY]
MACRO = '#define TWICE_@(x) x * 2\n'
# Each row has a file name, faulty content, and the linter that must report it. "@" stands for "old" or "new".
FAULTS = [
    ('tests/@.py', 'import os\n', 'flake8'),
    ('tools/@-python', '#!/usr/bin/env python3\nn: int = "one"\n', 'mypy'),
    ('tools/@-shell', '#!/bin/sh\nrm $1\n', 'shellcheck'),
    ('debian/@.postinst', '#!/bin/sh\nrm $1\n', 'shellcheck'),
    ('src/@.bash', '# shellcheck shell=bash\nrm $1\n', 'shellcheck'),
    ('tests/@.js', 'undeclared();\n', 'eslint'),
    ('src/gateway/web/@-unused.js', 'const unused = 1;\nexport {};\n', 'eslint'),
    ('src/gateway/web/@-type.js', '/** @type {number} */\nexport const n = "one";\n', 'tsc'),
    ('src/gateway/web/@-untyped.js', 'export const twice = n => 2 * n;\n', 'tsc'),
    ('src/@-null.c', 'int f(void)\n{\n    int *p = 0;\n    return *p;\n}\n', CLANG_TIDY),
    ('src/@-variadic.c', '#include <stdarg.h>\nint f(int n, ...)\n{\n    va_list a;\n    va_start(a);\n    return n;\n}\n', CLANG_TIDY),
    ('tests/@-macro.c', MACRO, CLANG_TIDY),
    ('src/@-included.h', MACRO, CLANG_TIDY),
    ('src/@-alone.h', MACRO, CLANG_TIDY),  # No new C file includes it.
]


def write(path, text):
    os.makedirs(os.path.dirname(path), exist_ok=True)
    with open(path, 'w') as f:
        f.write(text)


def plant(age):
    for name, text, _ in FAULTS:
        write(name.replace('@', age), text.replace('_@', '_' + age))


def make_repository():
    """The old files are committed and tagged, and the new ones are untracked."""
    plant('old')
    for args in (['init', '-q'], ['add', '.'], ['commit', '-qm', 'old'], ['tag', 'old']):
        subprocess.run(['git', '-c', 'user.name=test', '-c', 'user.email=test@example.org', *args], check=True)
    plant('new')
    write('src/user.c', '#include "old-included.h"\n#include "new-included.h"\n')
    write('build/compile_commands.json', json.dumps([{'directory': os.path.abspath('build'), 'file': '../src/user.c',
                                                      'command': 'cc -std=gnu23 -c ../src/user.c'}]))


def check(**env):
    """Runs new.py. Returns what it printed for each linter, beginning with "ok" or "not ok"."""
    r = subprocess.run([sys.executable, '-B', HERE + '/new.py', '.', 'build', 'old'], capture_output=True, text=True,
                       env={**os.environ, **env})
    results = {m[1]: m[0] for m in re.finditer(r'^(?:not )?ok \d+ - (\S+).*\n(?:#.*\n)*', r.stdout, re.M)}
    assert list(results) == LINTERS, r
    assert r.returncode == any(text.startswith('not ok') for text in results.values()), r
    return results


def failing(results):
    return [name for name, text in results.items() if text.startswith('not ok')]


def broken_linters():
    def install(name, script):
        write('fake/' + name, '#!/bin/sh\n%s\n' % script)
        os.chmod('fake/' + name, 0o755)

    path = os.path.abspath('fake')
    write('.git/info/exclude', 'fake\n')
    for name in LINTERS:
        install(name, 'exit 0')
    os.symlink(shutil.which('git'), 'fake/git')
    assert failing(check(PATH=path)) == []
    for script, reason in (('kill -KILL $$', 'SIGKILL'), ('exit 3', 'status 3'), ('echo gibberish >&2; exit 1', 'gibberish')):
        for name in LINTERS:
            install(name, script)
        results = check(PATH=path)
        assert failing(results) == LINTERS and all(reason in text for text in results.values()), results
    for name in LINTERS:
        install(name, 'exit 0')
    install(CLANG_TIDY, 'case "$*" in *user.c) kill -KILL $$; esac')  # one run among several
    assert failing(check(PATH=path)) == [CLANG_TIDY]
    for name in LINTERS:
        os.remove('fake/' + name)
    assert failing(check(PATH=path, CI='true')) == LINTERS
    assert all('# SKIP' in text for text in check(PATH=path, CI='').values())


def planted_faults():
    results = check()
    assert 'Parsing error' not in results['eslint'] and 'clang-diagnostic-error' not in results[CLANG_TIDY], results
    for name, _, linter in FAULTS:
        if '# SKIP' in results[linter]:
            print('SKIP: %s is not installed: tools/install-deps --tests' % linter)
        else:
            assert name.replace('@', 'new') in results[linter], (name, results[linter])
        assert name.replace('@', 'old') not in results[linter], (name, results[linter])


def recorded_passes():
    """A source that has passed is not analyzed again, but any change that could introduce a finding is noticed."""
    def tidy(flags='', headers=('src/kept.h',)):
        write('build/compile_commands.json', json.dumps([{'directory': os.path.abspath('build'), 'file': '../src/kept.c',
                                                          'command': 'cc %s -c ../src/kept.c' % flags}]))
        return linters.clang_tidy('build', ['src/kept.c'], list(headers))

    fault = MACRO.replace('@', 'kept')
    write('src/kept.h', '')
    write('src/kept.c', '#include "kept.h"\n#ifdef FAULTY\n%s#endif\n' % fault)
    assert not tidy()
    with mock.patch.object(linters, 'execute', side_effect=AssertionError('the source was analyzed again')):
        assert not tidy()
    assert tidy('-DFAULTY') and tidy('-DFAULTY')
    write('src/kept.h', fault)
    assert tidy() and not tidy(headers=[]) and tidy()
    write('src/kept.c', fault)
    assert tidy(headers=[])


with tempfile.TemporaryDirectory() as directory:
    os.chdir(directory)
    os.environ.update(TERCET_CACHE=directory + '/.git/cache', TERCET_RERUN='')
    make_repository()
    broken_linters()
    planted_faults()
    if shutil.which(CLANG_TIDY):
        recorded_passes()
