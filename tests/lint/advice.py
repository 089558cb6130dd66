#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Checks that a test follows the suggested action for every problem code, and that the page lists the codes that need real daemons.

    advice.py      in the source root; prints one complaint per line
"""
import glob
import re
import sys
from dataclasses import dataclass, replace
from pathlib import Path

HEADER = 'src/common/status/problems.h'
PAGE = 'docs/internals/testing/advice.md'
SECTION = '\n## Codes that need real daemons\n'
NO_ADVICE = {'other'}  # It stands for a problem that an older release reports without a code, whose own text is passed on.


@dataclass(frozen=True)
class Codes:
    defined: set[str]
    simulated: set[str]
    on_daemons: set[str]
    listed: set[str]


def read(pattern: str) -> str:
    return '\n'.join(Path(path).read_text(encoding='utf-8') for path in sorted(glob.glob(pattern, recursive=True)))


def simulated_in(source: str, macro: str) -> set[str]:
    code = re.sub(r'/\*.*?\*/|^#define .*?$', '', source, flags=re.DOTALL | re.MULTILINE)
    return {name.lower() for name in re.findall(rf'\b{macro}\(([A-Z_]+)[,)]', code)}


def cured_in(source: str) -> set[str]:
    code = re.sub(r'""".*?"""|^\s*#.*?$', '', source, flags=re.DOTALL | re.MULTILINE)
    return set(re.findall(r"\bcures\('(\w+)'", code))


def collect() -> Codes:
    rows = read(PAGE).partition(SECTION)[2].partition('\n## ')[0]
    return Codes(defined=set(re.findall(r'\bP\(PROBLEM_\w+, "(\w+)"', read(HEADER))) - NO_ADVICE,
                 simulated=simulated_in(read('tests/sim/cases/test-cases-advice*.c'), 'FOLLOW')
                 | simulated_in(read('tests/sim/programs/life_troubles.c'), 'CODE'),
                 on_daemons=cured_in(read('tests/integration/**/test-*.py')),
                 listed=set(re.findall(r'`(\w+)`', ' '.join(re.findall(r'^\|([^|]*)', rows, flags=re.MULTILINE)))))


def complaints(c: Codes) -> list[str]:
    need_daemons = c.on_daemons - c.simulated
    checks = [(f'{HEADER}: no test follows the advice for %s; see {PAGE}', c.defined - c.simulated - c.on_daemons),
              (f'{HEADER}: a test follows the advice for %s, which is not a problem code', (c.simulated | c.on_daemons) - c.defined),
              (f'{PAGE}: %s is tested only with real daemons, so add it to the list', (need_daemons & c.defined) - c.listed),
              (f'{PAGE}: %s is listed, but is not tested with real daemons alone', c.listed - need_daemons)]
    return [text % code for text, codes in checks for code in sorted(codes)]


def finds_mistakes() -> bool:
    good = Codes(defined={'a', 'b'}, simulated=simulated_in('FOLLOW(A, "x") /* FOLLOW(C, "x") */', 'FOLLOW'),
                 on_daemons=cured_in("cures('b', c)\n# cures('c', c)\n"), listed={'b'})
    mistakes = [replace(good, defined={'a', 'b', 'c'}), replace(good, simulated={'a', 'c'}), replace(good, listed=set()),
                replace(good, listed={'a', 'b'})]
    return not complaints(good) and all(len(complaints(mistake)) == 1 for mistake in mistakes)


def main() -> int:
    bad = complaints(collect()) + ([] if finds_mistakes() else ['tests/lint/advice.py: it misses a mistake in its own examples'])
    for line in bad:
        print(line)
    return int(bool(bad))


if __name__ == '__main__':
    sys.exit(main())
