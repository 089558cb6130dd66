#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""The totals of tools/test: skips are counted, and CI accepts only those that the machine forces."""
import contextlib, io, os, subprocess, sys, tempfile

TESTS = os.path.join(os.path.dirname(os.path.abspath(__file__)), '..')
sys.path.insert(0, TESTS + '/tiers')
import summary  # noqa: E402

PASSED, FAILED, SKIPPED = '1 passed, 0 failed, 0 skipped', '0 passed, 1 failed, 0 skipped', '0 passed, 0 failed, 1 skipped'
# the result, the test's output, the last line by hand and in CI
CASES = (
    ('OK', 'ok: a SKIP in the middle of a line', PASSED, PASSED),
    ('FAIL', 'SKIP (machine): one part needs root', FAILED, FAILED),
    ('TIMEOUT', '', FAILED, FAILED),
    ('SKIP', 'SKIP (machine): needs root', SKIPPED, SKIPPED),
    ('SKIP', 'SKIP: prometheus is not installed', SKIPPED, FAILED),
    ('SKIP', '', SKIPPED, FAILED),
    ('SKIP', '1..0 # SKIP this clone is shallow', SKIPPED, FAILED),
    ('OK', 'ok: first part\nSKIP (machine): one part needs Linux 6.6\n', SKIPPED, SKIPPED),
    ('OK', 'SKIP (machine): one part needs root\nSKIP: another needs wget\n', SKIPPED, FAILED),
    ('OK', 'ok 1 - form\nok 2 - spelling # SKIP codespell is not installed\n', SKIPPED, FAILED),
)


def totals(tests, ci=False):
    with contextlib.redirect_stdout(io.StringIO()) as out:
        summary.print_costs([], tests)
        succeeded = summary.print_totals([(test, *summary.verdict(test, ci)) for test in tests])
    return succeeded, out.getvalue()


for result, output, *wanted in CASES:
    for ci, want in zip((False, True), wanted):
        succeeded, out = totals([{'name': 'a test', 'result': result, 'stdout': output, 'duration': 9, 'stderr': 'CPU time: 3.0 s\n'}], ci)
        assert out.endswith('\n' + want + '\n') and '0:09    0:03  a test' in out, (result, output, ci, out)
        assert succeeded == (' 0 failed' in want), (result, output, ci, out)


def excerpt(stdout, stderr='', result='FAIL', copies=1):
    """Returns the lines that the summary shows below the names of the failed tests."""
    test = {'name': 'a test', 'result': result, 'stdout': stdout, 'duration': 9, 'stderr': stderr + '\nCPU time: 3.0 s\n'}
    _, out = totals([test] * copies)
    assert out.endswith('\n0 passed, %d failed, 0 skipped\n' % copies) and out.count('a test: ' + result) == copies, out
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
MEASURE = os.path.join(TESTS, 'measure.py')
for niceness in '0', '5':
    for script, status in (':', 0), ('exit 77', 77), ('kill -KILL $$', 137), ('(true &) | cat; exit 1', 1):
        r = subprocess.run([sys.executable, MEASURE, niceness, 'sh', '-c', 'echo out; ' + script], capture_output=True, text=True)
        assert (r.returncode, r.stdout) == (status, 'out\n') and r.stderr.startswith('\nCPU time: '), r
