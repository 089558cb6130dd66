# SPDX-License-Identifier: Apache-2.0
"""Converts measured CPU time into the costs that table.txt declares, which are those of the reference machine."""
import statistics

import summary
import table
from builds import Test
from jobs import Result

SAMPLES = 10


def scale(rows: table.Table, measured: dict[str, float]) -> float | None:
    """How many times as much CPU time the reference machine needs, judged by the tests that take long enough to be compared."""
    ratios = [rows[name].seconds / cpu for name, cpu in measured.items() if name in rows and rows[name].seconds >= 1 and cpu]
    return statistics.median(ratios) if len(ratios) >= SAMPLES else None


def understated(rows: table.Table, measured: dict[str, float]) -> list[str]:
    """The tests that cost more than twice what they declare, and enough to matter."""
    factor = scale(rows, measured) or 0
    return [name for name, cpu in measured.items() if name in rows and cpu * factor > 2 * rows[name].seconds + 5]


def update(rows: table.Table, tests: list[Test], passed: dict[str, Result], factor: float) -> None:
    """Writes the rows of the tests that have passed, and deletes those of tests that no longer exist. A test keeps its tier."""
    names = {test.title for test in tests}
    rows = {name: row for name, row in rows.items() if name in names or name.startswith(table.STEP)}
    for test in tests:
        if result := passed.get(test.title):
            needs = summary.releases_used(result) | ({test.variant} & table.VARIANTS)
            row = table.Row('', max(0.1, round(summary.cpu_seconds(result) * factor, 1)), needs)
            if unknown := [need for need in needs - table.VARIANTS if table.release_step(need) not in rows]:
                raise table.Invalid(f'{table.TABLE}: add a row for "{table.release_step(unknown[0])}", which {test.title} needs')
            tier = rows[test.title].tier if test.title in rows else table.default_tier(rows, test.title, row, test.suites)
            rows[test.title] = row._replace(tier=tier)
            print(f'Declared {test.title}: {row.seconds} CPU seconds, in the tier {tier}.')
    table.write(rows)
