# SPDX-License-Identifier: Apache-2.0
"""Reads and checks the declarations of the tests: their tiers and costs in table.txt, their subjects, and the counter."""
import re
from pathlib import Path
from typing import Iterable, NamedTuple

HERE = Path(__file__).resolve().parent
TABLE = HERE / 'table.txt'
QUICK_MINUTES, CI_MINUTES = 14, 55
SLICES = [f'slice-{n}' for n in range(13)]
TIERS = ['quick', 'ci', *SLICES, 'full']
STEP = 'step: '  # begins the name of a row that is not a test
QUICK_BUILD, OTHER_BUILD, RUNNER = STEP + 'quick build', STEP + 'rest of the build', STEP + 'runner'
VARIANTS = {'asan', 'rules'}  # A test that needs one of these builds runs in it. Every other need is the name of a release.
ROW = re.compile(r'(\S+) +(\d{1,5}\.\d) +(-|\w+(?:,\w+)*) +(\S.*?) *')


class Invalid(Exception):
    """Its message is all that the user needs to see."""


class Row(NamedTuple):
    tier: str
    seconds: float
    needs: frozenset[str]


Table = dict[str, Row]


def release_step(name: str) -> str:
    return f'{STEP}release {name}'


def significant_lines(path: Path) -> Iterable[tuple[int, str]]:
    return ((n, line) for n, line in enumerate(path.read_text(encoding='utf-8').split('\n'), 1) if line.strip() and line[0] != '#')


def read() -> Table:
    table: Table = {}
    for n, line in significant_lines(TABLE):
        match = ROW.fullmatch(line)
        if not match or match[1] not in TIERS or not float(match[2]):
            raise Invalid(f'{TABLE}:{n}: expected a tier ({", ".join(TIERS)}), CPU seconds such as 0.5, the needs or "-", and a name')
        if match[4] in table:
            raise Invalid(f'{TABLE}:{n}: {match[4]} has another row')
        table[match[4]] = Row(match[1], float(match[2]), frozenset(match[3].split(',')) - {'-'})
    steps = [QUICK_BUILD, OTHER_BUILD, RUNNER, *(release_step(need) for row in table.values() for need in row.needs - VARIANTS)]
    for step in steps:
        if step not in table:
            raise Invalid(f'{TABLE}: there is no row for "{step}"')
    return table


def write(table: Table) -> None:
    comment = [line for line in TABLE.read_text(encoding='utf-8').split('\n') if line.startswith('#')]
    rows = [f'{row.tier:8}{row.seconds:6.1f}  {",".join(sorted(row.needs)) or "-":9} {name}'
            for name, row in sorted(table.items(), key=lambda item: (not item[0].startswith(STEP), item[0]))]
    TABLE.write_text('\n'.join([*comment, *rows, '']), encoding='utf-8')


def counter() -> int:
    text = (HERE / 'counter').read_text(encoding='utf-8').strip()
    if not re.fullmatch('0|[1-9][0-9]{0,3}', text):
        raise Invalid(f'{HERE}/counter: expected a number below 10000')
    return int(text)


def current_slice() -> str:
    return SLICES[counter() % len(SLICES)]


def seconds(table: Table, tiers: Iterable[str]) -> float:
    """The declared cost of a cold run of these tiers. A release counts once if any of their tests needs it."""
    names = {name for name, row in table.items() if row.tier in tiers}
    names |= {release_step(need) for name in names for need in table[name].needs - VARIANTS}
    return sum(table[name].seconds for name in names)


def budgets() -> list[tuple[str, list[str], int]]:
    """The title, the tiers and the CPU minutes of each run that has a budget."""
    return [('tools/test', ['quick'], QUICK_MINUTES), *((f'.ci/run with {name}', ['quick', 'ci', name], CI_MINUTES) for name in SLICES)]


def default_tier(table: Table, name: str, row: Row, suites: set[str]) -> str:
    """The tier of a new test. A cluster test joins a slice that has room, preferably one that builds its releases anyway."""
    def rank(tier: str) -> tuple[bool, int, float]:
        before, after = (seconds(rows, ['quick', 'ci', tier]) for rows in (table, {**table, name: row._replace(tier=tier)}))
        return after > CI_MINUTES * 60, round(after - before - row.seconds), after

    if row.needs & VARIANTS:
        return 'full'
    if 'integration' not in suites:
        return 'ci'
    return min(SLICES, key=rank)


def subjects() -> dict[str, list[str]]:
    found: dict[str, list[str]] = {}
    for _, line in significant_lines(HERE / 'subjects.txt'):
        subject, *patterns = line.split()
        found.setdefault(subject, []).extend(patterns)
    return found


def belongs_to(subject: str, patterns: list[str], name: str, suites: set[str]) -> bool:
    return subject in suites or any('-' + pattern in '-' + name.replace(' ', '-') for pattern in patterns)


def over_budget(table: Table) -> list[str]:
    problems = [f'{name} needs a build that only the tier "full" has' for name, row in table.items()
                if row.needs & VARIANTS and row.tier != 'full']
    problems += [f'"{step}" must be in the tier "{tier}", which runs it'
                 for step, tier in ((QUICK_BUILD, 'quick'), (RUNNER, 'quick'), (OTHER_BUILD, 'ci')) if table[step].tier != tier]
    return problems + [f'{title} declares {seconds(table, tiers) / 60:.2f} CPU minutes, but its budget is {minutes}; '
                       'make tests cheaper, or move some to another tier'
                       for title, tiers, minutes in budgets() if seconds(table, tiers) > minutes * 60]
