#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Checks that docs/reference names every command, setting, mount option, route, error code and metric that the source defines.

    reference.py [SOURCE_ROOT]      prints TAP
"""
import glob
import os
import re
import sys
from typing import NamedTuple


class Check(NamedTuple):
    what: str
    page: str
    sources: str  # a glob
    defined: str  # a regular expression whose group is a name in the source
    documented: str  # a regular expression that the page must match, with %s for the name
    at_least: int  # with fewer names, the expression no longer fits the source


CHECKS = [
    Check('commands', 'commands.md', 'src/cli/*/cmd_*.c', r'struct family \w+ = \{\s+\.name = "([\w-]+)"', r'`tercet %s\b', 25),
    Check('failure codes', 'commands.md', 'src/common/config/failure.h', r'X\(\w+, "(\w+)"', r'\| (?:`\w+`, )*`%s`', 20),
    Check('configuration keys', 'configuration.md', 'src/common/config/config.c', r'CONFIG_\w+, AT\(config_\w+, (\w+?)(?:_ms)?\)',
          r'\| (?:`\w+`, )?`%s(?:_ms)?`', 28),
    Check('mount options', 'configuration.md', 'src/fuse/options.c', r'cmp\(word, "(\w+=)', r'\| `%s`', 8),
    Check('routes', 'http-api.md', 'src/gateway/**/*.c', r'\{"[A-Z]+", "(/[\w/-]+)", ROLE_', r'[ `]%s(?:[`?]|/?[A-Z])|:7480%s', 30),
    Check('error codes', 'http-api.md', 'src/gateway/**/*.c', r'\b[45]\d\d, "(?!bad_)([a-z_]+)"', r'\| \d{3} \|.*`%s`', 60),
    Check('metrics', 'metrics.md', 'src/**/metrics*.c', r'metrics_family\(m, (?:\w+ \? )?"(\w+)"', r'`%s`', 20),
    Check('metrics defined in tables', 'metrics.md', 'src/admin/metrics/metrics*.c',
          r'"((?:store|clock|mount|snapshot|file|read_vote)_\w+)"[,:]', r'`%s`', 18),
]


def read(path: str) -> str:
    with open(path, encoding='utf-8') as f:
        return f.read()


def problems(check: Check) -> list[str]:
    names = {name.rstrip('/') for path in glob.glob(check.sources, recursive=True)
             for name in re.findall(check.defined, read(path))}
    page = read('docs/reference/' + check.page)
    found = [f'{check.page} does not mention {name}' for name in sorted(names)
             if not re.search(check.documented.replace('%s', re.escape(name)), page)]
    if len(names) < check.at_least:
        found.append(f'found only {len(names)} {check.what} in {check.sources}')
    return found


def main() -> int:
    os.chdir(sys.argv[1] if len(sys.argv) > 1 else '.')
    failed = False
    print(f'1..{len(CHECKS)}')
    for n, check in enumerate(CHECKS, 1):
        found = problems(check)
        print('not ok' if found else 'ok', n, '-', check.what)
        for line in found:
            print('#', line)
        failed = failed or bool(found)
    return int(failed)


if __name__ == '__main__':
    sys.exit(main())
