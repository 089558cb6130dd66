#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Form of the pages: lines that fit a screen, links that lead somewhere, and the length of the manual. One complaint a line.

    docs.py [PAGE...]      all pages without an argument; run it in the root of the source
"""
import functools
import glob
import os
import re
import sys

COLUMNS_MAX = 120  # of a line that can be wrapped: not of tables and code
PAGE_WORDS_MAX = 2_200  # of each page of the guide, which should have about 2,000
RELEASE_LINES_MAX = 90  # of the newest entry in the changelog, which becomes the release notes: two screens

LINK = re.compile(r'\[([^][]*)\]\(([^()\s]+)\)')
PAGE_NAMED = re.compile(r'\bdocs/[\w/-]+\.md\b')
FILE_NAMED = re.compile(r'\b(?:src|tests|tools)/[\w./-]+\.(?:c|h|py)\b')
COMMENT = re.compile(r' ?<!--.*?-->')  # Readers do not see it, so it counts toward neither the columns nor the words.


def read(path: str) -> list[str]:
    with open(path, encoding='utf-8', errors='replace') as f:
        return f.read().split('\n')


@functools.lru_cache(maxsize=None)
def anchors(path: str) -> frozenset[str]:
    """What GitHub calls the headings of a page."""
    found: set[str] = set()
    for line in read(path):
        m = re.match(r'#+\s+(.*)', line)
        if m:
            text = re.sub(r'[^\w\- ]', '', LINK.sub(r'\1', m.group(1)).strip().lower()).replace(' ', '-')
            n = 0
            while f'{text}-{n}' in found if n else text in found:
                n += 1
            found.add(f'{text}-{n}' if n else text)
    return frozenset(found)


def check_form(path: str, lines: list[str]) -> list[str]:
    bad = []
    fenced = False
    for n, line in enumerate(lines, 1):
        fenced ^= line.lstrip().startswith('```')
        line = COMMENT.sub('', line)
        if len(line) > COLUMNS_MAX and not fenced and not re.match(r' {4}| *\|', line):
            bad.append(f'{path}:{n}: {len(line)} columns, more than {COLUMNS_MAX}')
    return bad


def check_links(path: str, lines: list[str]) -> list[str]:
    bad = []
    for n, line in enumerate(lines, 1):
        for _, target in LINK.findall(re.sub(r'`[^`]+`', '', line)):
            file, _, anchor = target.partition('#')
            if re.match(r'[a-z]+:', target):
                continue
            there = os.path.normpath(os.path.join(os.path.dirname(path), file)) if file else path
            if not os.path.exists(there):
                bad.append(f'{path}:{n}: {target}: no such file')
            elif anchor and there.endswith('.md') and anchor not in anchors(there):
                bad.append(f'{path}:{n}: {target}: no such heading')
    return bad


def check_names(path: str, lines: list[str], named: re.Pattern[str] = PAGE_NAMED) -> list[str]:
    """Pages that comments, helps and manuals send people to; files of the source that pages name."""
    return [f'{path}:{n}: {file}: no such file' for n, line in enumerate(lines, 1)
            for file in named.findall(line) if not os.path.exists(file)]


def check_length() -> list[str]:
    """Counts the words of each page of the guide, as `wc -w` does, but without comments."""
    pages = sorted(glob.glob('docs/guide/**/*.md', recursive=True))
    words = {path: sum(len(COMMENT.sub('', line).split()) for line in read(path)) for path in pages}
    return [f'{path}: {n} words, more than {PAGE_WORDS_MAX}; remove a subject or give it a page of its own'
            for path, n in words.items() if n > PAGE_WORDS_MAX]


def check_changelog() -> list[str]:
    """The newest entry must fit on two screens."""
    entries = re.split(r'(?m)^## ', '\n'.join(read('CHANGELOG.md')))[1:]
    if not entries:
        return ['CHANGELOG.md: no entry for a release']
    lines = entries[0].strip().split('\n')
    if len(lines) <= RELEASE_LINES_MAX:
        return []
    return [f'CHANGELOG.md: {lines[0]} has {len(lines)} lines, more than {RELEASE_LINES_MAX}; move details to the manual']


def check_feature_level() -> list[str]:
    """The guide must name the level at which the source formats new clusters."""
    levels = dict(re.findall(r'\b(LEVEL_\w+) = (\w+),', '\n'.join(read('src/common/wire/schema.h'))))
    level = levels['LEVEL_FORMATTED']
    while level in levels:
        level = levels[level]
    if re.findall(r'(\d+), at which new clusters start', ' '.join(read('docs/guide/upgrading.md'))) == [level]:
        return []
    return [f'docs/guide/upgrading.md: the table of feature levels must say "{level}, at which new clusters start"']


def check_problem_codes() -> list[str]:
    """The reference must list exactly the codes that the source defines, each once."""
    defined = re.findall(r'P\(PROBLEM_\w+, "(\w+)"', '\n'.join(read('src/common/status/problems.h')))
    section = '\n'.join(read('docs/reference/status.md')).partition('\n## Problems\n')[2].partition('\n## ')[0]
    listed = [code for cell in re.findall(r'^\| (`[^|]+) \|', section, re.M) for code in re.findall(r'`(\w+)`', cell)]
    return [f'docs/reference/status.md: {code} is listed {listed.count(code)} and defined {defined.count(code)} times'
            for code in sorted({*defined, *listed}) if listed.count(code) != 1 or defined.count(code) != 1]


def check_protocol() -> list[str]:
    """Comments cite rules by number, so each chapter must number them without gaps, and the index must lead to all of them."""
    index = 'docs/internals/PROTOCOL.md'
    bad = []
    for chapter, path in enumerate(sorted(glob.glob('docs/internals/protocol/*.md')), 1):
        lines = read(path)
        rules = re.findall(r'^## (\d+\.\d+) ', '\n'.join(lines), re.M)
        if not lines[0].startswith(f'# {chapter}. ') or rules != [f'{chapter}.{n + 1}' for n in range(len(rules))]:
            bad.append(f'{path}: expected chapter {chapter}, with rules numbered consecutively from {chapter}.1')
        span = ' to '.join(rules[:1] + rules[1:][-1:]) or chapter
        row = f'| [{lines[0][2:]}](protocol/{os.path.basename(path)}) | {span} |'
        if row not in read(index):
            bad.append(f'{index}: missing row: {row}')
    return bad


def main() -> int:
    pages = sys.argv[1:] or sorted(glob.glob('*.md') + glob.glob('docs/**/*.md', recursive=True) +
                                   glob.glob('tests/**/*.md', recursive=True))
    bad = []
    for path in pages:
        lines = read(path)
        bad += check_form(path, lines) + check_links(path, lines) + check_names(path, lines) + check_names(path, lines, FILE_NAMED)
    if not sys.argv[1:]:
        bad += check_length() + check_changelog() + check_feature_level() + check_problem_codes() + check_protocol()
        for top in ('src', 'tests', 'tools', 'bench', 'docs/man'):
            for base, _, names in os.walk(top):
                for name in names:
                    if re.search(r'\.(c|h|py|[0-9])$|^[^.]+$', name):
                        bad += check_names(os.path.join(base, name), read(os.path.join(base, name)))
    print(*bad, sep='\n', end='\n' if bad else '')
    return 1 if bad else 0


if __name__ == '__main__':
    sys.exit(main())
