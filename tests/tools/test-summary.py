#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""The totals of tools/test: skips are counted, and CI accepts only those that the machine forces."""
import json, os, subprocess, sys, tempfile

SUMMARY = os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', 'summary.py')
PASSED, FAILED, SKIPPED = '1 passed, 0 failed, 0 skipped', '0 passed, 1 failed, 0 skipped', '0 passed, 0 failed, 1 skipped'
# meson's result (None: it ran no test), the test's output, the stage's exit status, the last line by hand and in CI
CASES = (
    ('OK', 'ok: a SKIP in the middle of a line', 0, PASSED, PASSED),
    ('FAIL', 'SKIP (machine): one part needs root', 1, FAILED, FAILED),
    ('TIMEOUT', '', 1, FAILED, FAILED),
    ('SKIP', 'SKIP (machine): needs root', 0, SKIPPED, SKIPPED),
    ('SKIP', 'SKIP: prometheus is not installed', 0, SKIPPED, FAILED),
    ('SKIP', '', 0, SKIPPED, FAILED),
    ('SKIP', '1..0 # SKIP this clone is shallow', 0, SKIPPED, FAILED),
    ('OK', 'ok: first part\nSKIP (machine): one part needs Linux 6.6\n', 0, SKIPPED, SKIPPED),
    ('OK', 'SKIP (machine): one part needs root\nSKIP: another needs wget\n', 0, SKIPPED, FAILED),
    ('OK', 'ok 1 - form\nok 2 - spelling # SKIP codespell is not installed\n', 0, SKIPPED, FAILED),
    ('OK', '', 1, '1 passed, 1 failed, 0 skipped', '1 passed, 1 failed, 0 skipped'),
    (None, '', 1, FAILED, FAILED),
    (None, '', 0, FAILED, FAILED),
)

for result, output, status, *wanted in CASES:
    with tempfile.TemporaryDirectory() as directory:
        with open(directory + '/stages', 'w') as f:
            f.write('some tests\t61\t7\t%d\n' % status)
        if result:
            with open(directory + '/some tests.json', 'w') as f:
                json.dump({'name': 'a test', 'result': result, 'stdout': output, 'duration': 9, 'stderr': 'CPU time: 3.0 s\n'}, f)
        for ci, want in zip(('', 'true'), wanted):
            r = subprocess.run([sys.executable, SUMMARY, directory, '62', '60'], env={**os.environ, 'CI': ci},
                               capture_output=True, text=True)
            assert r.stdout.endswith('\n' + want + '\n') and '1:01    0:07  some tests' in r.stdout, (result, output, ci, r)
            assert '0:02 OVER the budget' in r.stdout and ('0:09    0:03  a test' in r.stdout) == bool(result), r
            assert r.returncode == (0 if ' 0 failed' in want else 1), (result, output, ci, r)


def excerpt(stdout, stderr='', result='FAIL', copies=1):
    """Returns the lines that the summary shows below the names of the failed tests."""
    test = {'name': 'a test', 'result': result, 'stdout': stdout, 'duration': 9, 'stderr': stderr + '\nCPU time: 3.0 s\n'}
    with tempfile.TemporaryDirectory() as directory:
        with open(directory + '/stages', 'w') as stages, open(directory + '/tests.json', 'w') as log:
            stages.write('tests\t61\t7\t1\n')
            log.write((json.dumps(test) + '\n') * copies)
        out = subprocess.run([sys.executable, SUMMARY, directory, '62'], capture_output=True, text=True).stdout
    assert out.endswith('\n0 passed, %d failed, 0 skipped\n' % copies) and out.count('(tests): ' + result) == copies, out
    return [line.strip() for line in out.split('\nFailed:\n')[1].splitlines() if line.startswith('    ')]


with tempfile.TemporaryDirectory() as directory:
    with open(directory + '/test-x.py', 'w') as f:
        f.write('def check(blocks):\n    assert blocks == 96, blocks\ncheck(104)\n')
    traceback = subprocess.run([sys.executable, f.name], capture_output=True, text=True).stderr
NOISE = 'ok 1 - fine\nlevel=warn msg="a write failed"\n' * 20
for lines in (['not ok 2 - form', '# a.c:1: too long'], ['seed=3 FAILED stale read', 'replay: sim --seed=3'],
              ['level=fatal mod=assert at=a.c:1'], ['SUMMARY: AddressSanitizer: heap-use-after-free a.c:1']):
    got = excerpt(NOISE + '\n'.join(lines) + '\n' + NOISE)
    assert got == lines, got
got = excerpt(NOISE, NOISE + traceback + NOISE)
assert got == ['test-x.py:2: assert blocks == 96, blocks', 'AssertionError: 104'], got
got = excerpt('1\n2\n3\n4\n', 'waiting\n', 'TIMEOUT')
assert got == ['2', '3', '4', 'waiting'], got
for copies, total in (1, 6), (8, 24), (30, 30):
    got = excerpt(''.join('not ok %d - %s end\n' % (n, 'x' * 999) for n in range(50)), copies=copies)
    assert len(got) == total and all(len(line) == 240 and line.endswith(' end') for line in got), got

# Every test runs under measure.py, which must pass on its verdict.
MEASURE = os.path.join(os.path.dirname(SUMMARY), 'measure.py')
for niceness in '0', '5':
    for script, status in (':', 0), ('exit 77', 77), ('kill -KILL $$', 137), ('(true &) | cat; exit 1', 1):
        r = subprocess.run([sys.executable, MEASURE, niceness, 'sh', '-c', 'echo out; ' + script], capture_output=True, text=True)
        assert (r.returncode, r.stdout) == (status, 'out\n') and r.stderr.startswith('\nCPU time: '), r
