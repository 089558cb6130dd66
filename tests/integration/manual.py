# SPDX-License-Identifier: Apache-2.0
"""Extracts commands, configuration and tables from the manual, so that tests run what the reader sees."""
import os
import re

SOURCE = os.path.abspath(os.path.join(os.path.dirname(__file__), '..', '..'))


def sections(page, language='sh', omit=()):
    """Maps each heading to the code blocks in @language below it, except for those that begin with a string in @omit."""
    with open(os.path.join(SOURCE, page), encoding='utf-8') as f:
        text = f.read()
    found, heading = {}, None
    for title, marked, block in re.findall(r'(?ms)^#+ ([^\n]*)|^```(\w*)\n(.*?)^```', text):
        heading = title or heading
        if marked == language and not block.startswith(omit):
            found.setdefault(heading, []).append(block)
    return found


def cells(page, corner):
    """Maps (row, column) to the text of that cell, for all tables whose first heading is @corner."""
    with open(os.path.join(SOURCE, page), encoding='utf-8') as f:
        tables = re.findall(r'(?m)^\| %s \|.*\n(?:\|.*\n)+' % re.escape(corner), f.read())
    found = {}
    for table in tables:
        head, _, *rows = ([cell.strip() for cell in line.strip('|').split('|')] for line in table.splitlines())
        for row in rows:
            found.update({(row[0], column): text for column, text in zip(head[1:], row[1:], strict=True)})
    return found
