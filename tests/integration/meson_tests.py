#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Prints the tests that the scripts declare, for meson.build, in the order in which they start.

Each line is NAME|SCRIPT|ARGUMENTS|SUITES|ENVIRONMENT|SCHEDULING.
"""
import sys

sys.dont_write_bytecode = True  # Configuring a build must not change the source tree.
from declarations import TOP, Invalid, scripts  # noqa: E402

SYNCED = {'TERCET_MOUNT_OPTIONS': 'names=synced', 'TERCET_BRIEF': '1', 'TERCET_DATA_IN_RAM': '1'}
WORKERS = {'TERCET_MOUNT_OPTIONS': 'workers=2', 'TERCET_BRIEF': '1', 'TERCET_DATA_IN_RAM': '1'}
SANITIZED = {'TERCET_SANITIZED': '1', 'TERCET_BRIEF': '1'}


def configurations(tags):
    """The prefix of the name, the suites and the additional environment of each test that a run with these tags stands for."""
    if 'sanitized-only' not in tags:
        yield 'integration', ['integration', *tags & {'heavy'}], {}
    if 'synced' in tags:
        yield 'integration-synced', ['integration', 'heavy'], SYNCED
    if 'workers' in tags:
        yield 'integration-workers', ['integration', 'heavy'], WORKERS
    if tags & {'sanitized', 'sanitized-only'}:
        yield 'sanitized', ['sanitized'], SANITIZED


def main():
    runs = [(script, run) for script in scripts().values() for run in script.runs]
    runs.sort(key=lambda pair: ('long' not in pair[1].tags, 'heavy' not in pair[1].tags))
    names = set()
    for script, run in runs:
        for prefix, suites, environment in configurations(run.tags):
            name = '-'.join([prefix, script.name, *run.arguments])
            script.require(name not in names, 'two tests are named ' + name)
            names.add(name)
            print(name, script.path.relative_to(TOP), ' '.join(run.arguments), ' '.join([*suites, script.subject]),
                  ' '.join(map('='.join, (environment | run.environment).items())), 'serial' if 'serial' in run.tags else 'parallel',
                  sep='|')


if __name__ == '__main__':
    try:
        main()
    except Invalid as error:
        sys.exit(str(error))
