#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Checks that every promise of docs/reference/posix.md has a name, and that a test cites it (docs/internals/TESTING.md).

    promises.py [SOURCE_ROOT]      prints TAP
"""
import glob
import os
import re
import sys
from collections.abc import Iterator

PAGE = 'docs/reference/posix.md'
LAST_SECTION = '\n## Conformance\n'  # It reports results, and promises nothing.
NAME = re.compile(r'<!-- promise: ([a-z0-9-]+) -->')
MARK_AT_END = re.compile(r'<!-- (promise: [a-z0-9-]+|caveat) -->( \|)?$')
CITATION = re.compile(r'(?:#|\*) Promise: ([\w-]+(?:, [\w-]+)*)')


def statements(page: str) -> Iterator[tuple[int, str]]:
    """The last line of each paragraph, list item and table row, with its number."""
    lines = page.partition(LAST_SECTION)[0].split('\n')
    for n, (line, following) in enumerate(zip(lines, lines[1:] + ['']), 1):
        is_text = line and not line.startswith(('#', '<!--', '|-')) and not following.startswith('|-')
        if is_text and (not following or following.lstrip().startswith(('- ', '|'))):
            yield n, line


def complaints(page: str, tests: dict[str, str]) -> list[str]:
    """@tests maps the path of each test to its text."""
    names = NAME.findall(page)
    cited = {(path, name) for path, text in tests.items() for found in CITATION.findall(text) for name in found.split(', ')}
    bad = [f'{PAGE}:{n}: end this with <!-- promise: NAME --> or <!-- caveat -->' for n, line in statements(page)
           if not MARK_AT_END.search(line)]
    bad += [f'{PAGE}: two promises are named {name}' for name in sorted(set(names)) if names.count(name) > 1]
    bad += [f'{PAGE}: no test cites the promise {name}' for name in sorted(set(names) - {name for _, name in cited})]
    return bad + [f'{path}: there is no promise {name}' for path, name in sorted(cited) if name not in names]


def finds_mistakes() -> bool:
    page = '# Title\n\nOne\nparagraph. <!-- promise: a -->\n\n- Item. <!-- caveat -->\n\n| Head |\n|---|\n| Row <!-- promise: b --> |\n'
    tests = {'a.py': '# Promise: a', 'b.c': '/* Promise: a, b */'}
    mistakes = [(page + '| Row |\n', tests), (page.replace('- Item.', '- First.\n- Item.'), tests), (page + '\nText.\n', tests),
                (page.replace('caveat', 'promise: a'), tests), (page, {'a.py': tests['a.py']}), (page, {**tests, 'c.py': '# Promise: c'})]
    return not complaints(page, tests) and all(len(complaints(*mistake)) == 1 for mistake in mistakes)


def read(path: str) -> str:
    with open(path, encoding='utf-8') as f:
        return f.read()


def main() -> int:
    os.chdir(sys.argv[1] if len(sys.argv) > 1 else '.')
    paths = [path for kind in ('c', 'py') for path in glob.glob(f'tests/**/*.{kind}', recursive=True) if not path.startswith('tests/lint/')]
    bad = complaints(read(PAGE), {path: read(path) for path in paths})
    works = finds_mistakes()
    print('1..2', *(f'# {line}' for line in bad), sep='\n')
    print('not ok' if bad else 'ok', '1 - every promise has a test')
    print('ok' if works else 'not ok', '2 - the check finds each kind of mistake')
    return 1 if bad or not works else 0


if __name__ == '__main__':
    sys.exit(main())
