#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Checks that every test has a row in tests/tiers/table.txt and a subject, and that the declared costs fit the budgets. It prints TAP.

    tiers.py BUILD-ROOT
"""
import subprocess
import sys
from pathlib import Path

TESTS = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(TESTS / 'tiers'))
import builds  # noqa: E402
import table  # noqa: E402


def all_tests(build: str) -> dict[str, set[str]]:
    """Maps the name of each test to its suites. The cluster tests include those that only the AddressSanitizer build defines."""
    declared = subprocess.check_output([sys.executable, TESTS / 'integration/meson_tests.py'], text=True)
    tests = {fields[0]: set(fields[3].split()) for fields in (line.split('|') for line in declared.splitlines())}
    return tests | {test.name: test.suites for test in builds.tests_of('optimized', build)}


def main(build: str) -> int:
    rows, subjects, tests = table.read(), table.subjects(), all_tests(build)
    table.counter()
    has_everything = any(target['name'] == 'tercet-csi' for target in builds.introspect(build, 'targets'))  # It is optional.
    obsolete = [name for name, row in rows.items() if name not in tests and not name.startswith(table.STEP)
                and has_everything and not row.needs & table.VARIANTS]
    checks = {
        'rows': [f'{name} has no row in tests/tiers/table.txt; run tools/test --declare' for name in tests if name not in rows]
        + [f'{name} has a row in tests/tiers/table.txt, but is no test; run tools/test --declare' for name in obsolete],
        'budgets': table.over_budget(rows),
        'subjects': [f'{name} has no subject; add it to tests/tiers/subjects.txt' for name, suites in tests.items()
                     if not any(table.belongs_to(subject, patterns, name, suites) for subject, patterns in subjects.items())],
    }
    print(f'1..{len(checks)}')
    for n, (check, problems) in enumerate(checks.items(), 1):
        print('not ok' if problems else 'ok', n, '-', check)
        for problem in problems:
            print('#', problem)
    return int(any(checks.values()))


if __name__ == '__main__':
    sys.exit(main(sys.argv[1]))
