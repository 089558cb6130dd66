#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Compares the speed of clones with that of full copies, on its own cluster of three metadata servers, three storage nodes and a mount.

  clones.py [--data DIR] [--mib N] [--tree DIR] [--rounds N]

Each row alternates between the two in every round, and shows their medians in milliseconds and the ratio. A copy is timed until it is
synced. A full copy is `cp --reflink=never`.
"""
import itertools
import os
import statistics
import time

from harness import cl, keep_data_in, parser

SMALL_FILES = 100
NUMBERS = itertools.count()


def seconds(top: str, command: str) -> float:
    """Returns how long @command takes in @top. NEW in the command is replaced with an unused file name."""
    start = time.monotonic()
    cl.sh(command.replace('NEW', 'new%d' % next(NUMBERS)), timeout=3600, cwd=top)
    return time.monotonic() - start


def row(what: str, top: str, rounds: int, plain: str, shared: str) -> None:
    times = []
    for _ in range(rounds):
        times.append((seconds(top, plain), seconds(top, shared)))
        cl.sh('rm -rf new*; sync .', timeout=3600, cwd=top)
    a, b = (statistics.median(column) for column in zip(*times))
    print('%-44s plain %8.0f  clone %8.0f  ratio %.3f' % (what, a * 1000, b * 1000, b / a), flush=True)


def main() -> None:
    p = parser(__doc__)
    p.add_argument('--mib', type=int, default=1024)
    p.add_argument('--tree', default='/usr/include')
    p.add_argument('--rounds', type=int, default=3)
    a = p.parse_args()
    keep_data_in(a.data)
    os.environ['TREE'], os.environ['TERCET'] = os.path.abspath(a.tree), cl.program('tercet')
    copy = 'cp -r --reflink=%s source NEW && find NEW -type f -exec sync {} +'
    with cl.Cluster(3, 3, trash=False) as c:
        top = c.start().mount().path
        c.wait_healthy()
        cl.sh('head -c %dM /dev/urandom >source && sync source && "$TERCET" clone source clone' % a.mib, cwd=top)
        row('cp of %d MiB' % a.mib, top, a.rounds, copy % 'never', copy % 'auto')
        read = 'dd if=%s of=/dev/null bs=1M iflag=direct status=none'
        row('reading it', top, a.rounds, read % 'source', read % 'clone')
        cl.sh('rm source clone; mkdir source; for i in $(seq %d); do head -c 1M /dev/urandom >source/$i; done; sync source/*' % SMALL_FILES,
              cwd=top)
        row('cp of %d files of 1 MiB' % SMALL_FILES, top, a.rounds, copy % 'never', copy % 'auto')
        cl.sh('rm -r source; cp -a "$TREE" source; find source -type f -exec sync {} +', timeout=3600, cwd=top)
        files = sum(len(names) for _, _, names in os.walk(a.tree))
        row('tercet clone of %d files' % files, top, a.rounds, copy % 'never', '"$TERCET" clone source NEW')


if __name__ == '__main__':
    main()
