#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""A mirror beside rsync, in a cluster of its own with three metadata servers and three storage nodes.

The tree has empty files, 1000 in each directory. It grows to each of the sizes in --files. At each size and in each round, 4 KiB are
written to randomly chosen files, and `tercet mirror run` brings a local copy up to date; the medians of the rounds are printed. In the
last round, `rsync -aHAX --delete` does the same for a copy of its own, from the live tree. The CPU time is that of the command and of
all daemons together, and the requests are the reads that the metadata servers served.
"""
import os
import random
import resource
import statistics
import subprocess
import time

from harness import cl, cpu_of, keep_data_in, parser

PER_DIRECTORY = 1000


def path_of(top: str, number: int) -> str:
    directory = number // PER_DIRECTORY
    return f'{top}/{directory // 32}/{directory}/file{number % PER_DIRECTORY}'


def grow(top: str, first: int, end: int) -> None:
    for number in range(first, end):
        if number % PER_DIRECTORY == 0:
            os.makedirs(os.path.dirname(path_of(top, number)))
        os.mknod(path_of(top, number))


def reads(c: cl.Cluster) -> float:
    lines = c.tercet('metrics').stdout.splitlines()
    return sum(float(line.split()[-1]) for line in lines if line.startswith('tercet_member_requests_total') and '"read"' in line)


def cpu(c: cl.Cluster) -> float:
    children = resource.getrusage(resource.RUSAGE_CHILDREN)
    return children.ru_utime + children.ru_stime + cpu_of([*c.daemons.values(), *c.mounts])


def measure(c: cl.Cluster, command: list[str]) -> tuple[float, float, float]:
    """Seconds, CPU seconds and requests."""
    requests, used, began = reads(c), cpu(c), time.monotonic()
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
    return time.monotonic() - began, cpu(c) - used, reads(c) - requests


def change(top: str, numbers: list[int]) -> None:
    for number in numbers:
        with open(path_of(top, number), 'ab', buffering=0) as f:
            f.write(os.urandom(4096))
            os.fsync(f.fileno())
    os.sync()  # The mirror syncs its destination, which must not pay for what the setup has written.


def report(size: int, tool: str, rounds: list[tuple[float, float, float]]) -> None:
    seconds, used, requests = map(statistics.median, zip(*rounds))
    print(f'{size:9} {tool:8} {seconds:9.2f} {used:9.2f} {requests:9.0f}', flush=True)


def main() -> None:
    p = parser(__doc__)
    p.add_argument('--files', default='1000,1000000', help='sizes of the tree, in ascending order (default: %(default)s)')
    p.add_argument('--changes', type=int, default=100, help='files changed in each round (default: %(default)s)')
    p.add_argument('--rounds', type=int, default=3, help='at each size (default: %(default)s)')
    p.add_argument('--copies', metavar='DIR', help="directory for both copies (default: the cluster's)")
    args = p.parse_args()
    keep_data_in(args.data)
    rnd, have = random.Random(1), 0
    with cl.Cluster(cluster_conf='pg_count=64') as c:
        top, copies = c.start().mount().path + '/tree', args.copies or c.dir
        os.mkdir(top)
        c.tercet('mirror', 'add', 'bench', top, copies + '/mirror', '--every=manual')
        mirror = [cl.program('tercet'), '--config=' + c.conf, 'mirror', 'run', 'bench']
        rsync = ['rsync', '-aHAX', '--delete']
        print(f'{"files":>9} {"tool":8} {"seconds":>9} {"CPU":>9} {"requests":>9}')
        for size in map(int, args.files.split(',')):
            grow(top, have, size)
            have = size
            report(size, 'initial', [measure(c, mirror)])
            rounds = []
            for n in range(args.rounds):
                if n == args.rounds - 1:
                    subprocess.run([*rsync, copies + '/mirror/tree/', copies + '/rsync/'], check=True)
                change(top, rnd.sample(range(size), args.changes))
                rounds.append(measure(c, mirror))
            report(size, 'mirror', rounds)
            report(size, 'rsync', [measure(c, [*rsync, top + '/', copies + '/rsync/'])])
        cl.same_tree(copies + '/mirror/tree', copies + '/rsync')


if __name__ == '__main__':
    main()
