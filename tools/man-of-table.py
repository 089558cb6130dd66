#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Generates manual pages from the table of commands, which `tercet help --table` prints.

    man-of-table.py TABLE TEMPLATE             tercet(1)
    man-of-table.py TABLE TEMPLATE COMMAND     tercet-COMMAND(1)

The commands take the place of the template's lines between @notes and @end. There, "@on NAME" starts a note in troff, which is added to
the chapter, command or subcommand with that name.
"""
import json
import re
import sys
from typing import Any

Entry = dict[str, Any]
COMMON = ('json', 'servers')  # The template describes these options.


def troff(text: str) -> str:
    """Escapes @text for troff, so that no line is taken for a request and no hyphen becomes a line break."""
    text = text.replace('\\', '\\e').replace('-', '\\-')
    text = re.sub(r'`([^`]*)`', r'\\fB\1\\fR', text)
    text = re.sub(r"^([.'])", r'\\&\1', text, flags=re.M)
    return re.sub(r'^( .*\n)', r'\1.br\n', text, flags=re.M)  # An indented line is an item of a list.


def synopsis(text: str) -> str:
    """Sets literal words in bold and placeholders in italics."""
    return re.sub(r'[A-Z]+|[a-z-][a-z0-9=-]*', lambda m: '\\f%s%s\\fR' % ('I' if m[0].isupper() else 'B', troff(m[0])), text)


def sentence(text: str) -> str:
    return troff(text[0].upper() + text[1:] + '.')


def options(family: Entry, command: Entry) -> list[str]:
    lines = []
    for option in family['options']:
        if option['name'] in command['obeys'] and option['name'] not in COMMON:
            value = '=' + option['value'] if option['value'] else ''
            names = ['-' + option['letter']] * bool(option['letter']) + ['--' + option['name'] + value]
            alias = '; also --' + option['alias'] if option['alias'] and option['alias'] not in option['text'] else ''
            default = ' (default: %s)' % option['default'] if option['default'] else ''
            lines += ['.TP', synopsis(', '.join(names)), troff(option['text'] + alias + default)]
    return ['.RS', *lines, '.RE'] if lines else []


def describe(family: Entry, notes: dict[str, str]) -> list[str]:
    """The section of a command. It removes the notes that it uses from @notes."""
    lines = [troff(family['summary']).replace('\n\n', '\n.PP\n'), troff(family['notes'] or ''), notes.pop(family['name'], '')]
    if family['synonyms']:
        pairs = (pair.split('=') for pair in family['synonyms'].split())
        lines += ['Other spellings: %s.' % ', '.join('\\fB%s\\fR for \\fB%s\\fR' % (troff(a), troff(b)) for a, b in pairs)]
    for command in family['commands']:
        lines += ['.TP' if command['brief'] else '.PP', synopsis(command['usage'])]
        lines += [sentence(command['brief'])] if command['brief'] else []
        lines += [notes.pop(family['name'] + ' ' + command['words'], ''), *options(family, command)]
    return [line for line in lines + ['.PP', 'Examples:', '.RS', '.nf', troff(family['examples']), '.fi', '.RE'] if line]


def page(table_path: str, template: str, name: str | None) -> str:
    with open(table_path, encoding='utf-8') as source:
        table = json.load(source)
    head, body, tail = re.split(r'^@(?:notes|end)\n', template, flags=re.M)
    parts = re.split(r'^@on (.*)\n', body, flags=re.M)
    notes = {key: text.rstrip('\n') for key, text in zip(parts[1::2], parts[2::2])}
    if name:
        family = next(family for family in table if family['name'] == name)
        title = next(line for line in head.split('\n') if line.startswith('.TH')).replace('TERCET', 'TERCET-' + name.upper())
        return '\n'.join([title, '.SH NAME', troff('tercet-%s - %s' % (name, family['brief'])), '.SH DESCRIPTION',
                          *describe(family, notes), '.SH SEE ALSO', '.BR tercet (1)', ''])
    lines, chapter = [], None
    for family in table:
        if family['chapter'] != chapter:
            chapter = family['chapter']
            lines += ['.SH ' + chapter.upper(), *([notes.pop(chapter)] if chapter in notes else [])]
        lines += ['.SS ' + troff('tercet ' + family['name']), *describe(family, notes)]
    if notes:
        raise ValueError('the template has notes on commands that do not exist: ' + ', '.join(notes))
    return head + '\n'.join(lines) + '\n' + tail


if __name__ == '__main__':
    with open(sys.argv[2], encoding='utf-8') as f:
        sys.stdout.write(page(sys.argv[1], f.read(), sys.argv[3] if len(sys.argv) > 3 else None))
