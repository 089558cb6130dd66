#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests tests/reuse.py: a test is omitted only if it has passed with the same inputs."""
import os
import subprocess
import sys
import tempfile
from pathlib import Path

REUSE = Path(__file__).resolve().parents[1] / 'reuse.py'


def script(body):
    Path('program').write_text('#!/bin/sh\ntouch ran\n' + body)
    Path('program').chmod(0o755)


def runs(*args, status=0, output=None, **env):
    Path('ran').unlink(missing_ok=True)
    r = subprocess.run([sys.executable, '-B', REUSE, './program', *args], capture_output=True, text=True,
                       env={**os.environ, 'TERCET_CACHE': 'cache', 'TERCET_RERUN': '', **env})
    assert r.returncode == status and output in (None, r.stdout) and ('REUSED' in r.stderr) != Path('ran').exists(), r
    return Path('ran').exists()


def changed_inputs():
    script('echo 1..1; echo ok 1')
    assert runs(output='1..1\nok 1\n') and not runs(output='1..1\nok 1\n')
    assert runs('--seed=2') and runs(TC_SEEDS='9') and runs(TERCET_RULES_OFF='RECALL') and runs(TERCET_RERUN='1')
    for text in 'one', 'two':
        Path('input').write_text(text)
        assert runs('input') and not runs('input')
    script('echo another program')
    assert runs() and not runs()


def changed_library():
    def compile_c(source, *options):
        subprocess.run(['cc', '-xc', '-', *options], input=source, text=True, check=True)

    compile_c('int f(void) { return 0; }', '-shared', '-o', 'libf.so')
    compile_c('#include <stdio.h>\nint f(void); int main(void) { return fopen("ran", "w") ? f() : 9; }',
              '-o', 'program', '-L.', '-lf', '-Wl,-rpath,' + os.getcwd())
    assert runs() and not runs()
    compile_c('char larger[9999] = "x"; int f(void) { return 1; }', '-shared', '-o', 'libf.so')
    assert runs(status=1)


def failures():
    for body, status in (('exit 3', 3), ('kill -KILL $$', 137), ('echo not ok 1', 0), ('echo 1..2; echo ok 1', 0), ('echo ok 1', 0),
                         ('echo "Bail out!"', 0), ('echo SKIP: no tool', 0), ('echo SKIP: no tool >&2', 0)):
        script(body)
        assert runs(status=status) and runs(status=status), body


def broken_cache():
    script('true')
    assert runs()
    for entry in Path('cache/passed').iterdir():
        entry.write_text('"cut sho')
    assert runs() and not runs()
    assert runs(TERCET_CACHE='/dev/null') and runs(TERCET_CACHE='/dev/null')


with tempfile.TemporaryDirectory() as directory:
    os.chdir(directory)
    changed_inputs()
    changed_library()
    failures()
    broken_cache()
