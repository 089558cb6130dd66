#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Generates the manual page of a subcommand from its --help output: man-of-help.py PROGRAM VERB > tercet-VERB.1"""
import re
import subprocess
import sys


def troff(text: str) -> str:
    """Escapes @text for troff, so that no line is taken for a request and no hyphen becomes a line break."""
    text = text.replace('\\', '\\e').replace('-', '\\-')
    return re.sub(r"^([.'])", r'\\&\1', text, flags=re.M)


def page(program: str, verb: str) -> str:
    text = subprocess.run([program, verb, '--help'], capture_output=True, text=True, check=True).stdout
    verbs = subprocess.run([program, '--help'], capture_output=True, text=True, check=True).stdout
    version = subprocess.run([program, '--version'], capture_output=True, text=True, check=True).stdout.split()[1]
    short = re.search(r'^  %s +(.*)' % verb, verbs, re.M)
    usage, rest = text.split('\n\n', 1)
    summary, rest = rest.split('\n\nOptions:\n', 1)
    options, examples = rest.split('\n\nExamples:\n', 1)
    if not short:
        raise ValueError('--help does not list ' + verb)
    name = 'tercet-' + verb
    lines = ['.\\" Made by tools/man-of-help.py', '.TH %s 1 "" "Tercet %s" "Tercet"' % (name.upper(), version), '.SH NAME',
             '%s \\- %s' % (troff(name), troff(short.group(1))), '.SH SYNOPSIS', '.B ' + troff(usage.replace('usage: ', '')),
             '.SH DESCRIPTION', troff(summary), '.SH OPTIONS']
    for line in options.rstrip().split('\n'):
        option = re.match(r'  +(-.*?)  +(.*)', line)
        lines += ['.TP', '.B ' + troff(option.group(1)), troff(option.group(2))] if option else [troff(line.strip())]
    lines += ['.SH EXAMPLES', '.nf', *(troff(line.strip()) for line in examples.splitlines()), '.fi']
    return '\n'.join(lines + ['.SH SEE ALSO', '.BR tercet (1)', ''])


if __name__ == '__main__':
    sys.stdout.write(page(sys.argv[1], sys.argv[2]))
