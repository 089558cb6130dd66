#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Start-up, replica comparison, scrub and memory of storage nodes whose index is that of a large, full disk.

Three nodes share one synthetic index through hard links, so it needs about 0.2% of --terabytes in free space. There are no chunk files:
the scrub is measured only up to the end of its index check, and the search for orphaned files has nothing to list. CPU time and bytes
read are totals of the three nodes, and include their heartbeats.

--rebuild fills the nodes with files of 1 KiB instead, and moves all of one node's replicas to a new node. That is much quicker to set up
than rebuild.py --small-files, but the metadata leader has no inodes to look up.
"""
import contextlib
import json
import os
import shutil
import subprocess
import time
from collections.abc import Iterator
from typing import Any

import harness
import cluster as cl

NODES = ['storage-1', 'storage-2', 'storage-3']
SPARE = 'storage-4'
PG_COUNT = 4096
PATIENCE = 7200


def bytes_read(daemon: cl.Daemon) -> int:
    """From files, whether or not they were cached."""
    return int(cl.read(f'/proc/{daemon.proc.pid}/io').split()[1])


def usage(c: cl.Cluster) -> dict[int, tuple[float, int]]:
    nodes = [d for name, d in c.daemons.items() if 'storage' in name and d.alive()]
    return {d.proc.pid: (harness.cpu_seconds(d.proc.pid), bytes_read(d)) for d in nodes}


@contextlib.contextmanager
def measured(c: cl.Cluster, title: str) -> Iterator[None]:
    before, began = usage(c), time.monotonic()
    yield
    seconds, after = time.monotonic() - began, usage(c)
    cpu, read = (sum(now[i] - before.get(pid, (0, 0))[i] for pid, now in after.items()) for i in (0, 1))
    peak = max(harness.memory_mib(pid, 'VmHWM') for pid in after)
    print(f'| {title} | {seconds:.1f} | {cpu:.2f} | {read / 1e6:.1f} | {peak:.0f} |', flush=True)


def link_or_copy(source: str, target: str) -> None:
    if source.endswith('.sst'):
        os.link(source, target)
    else:
        shutil.copy(source, target)


def fill(c: cl.Cluster, generator: str, chunks: int, *options: str) -> None:
    index = c.data(NODES[0]) + '/kv'
    for name in NODES:
        c.daemons[name].stop()
    subprocess.run([generator, c.data(NODES[0]), str(chunks), str(PG_COUNT), *options], check=True)
    for name in NODES[1:]:
        shutil.rmtree(c.data(name) + '/kv')
        shutil.copytree(index, c.data(name) + '/kv', copy_function=link_or_copy)
    print(f'{chunks} chunks, {sum(entry.stat().st_size for entry in os.scandir(index)) / 1e9:.2f} GB of index\n')
    print('| Step | Seconds | CPU seconds | MB read | Peak memory of a node, MiB |\n|---|---:|---:|---:|---:|')


def start(c: cl.Cluster, names: list[str]) -> None:
    for name in names:
        c.daemons[name].start()
    cl.wait_until('start', lambda: all(c.daemons[name].said('serving') for name in names), PATIENCE, 0.01)


def node_list(c: cl.Cluster) -> Any:
    return json.loads(c.tercet('node', 'list', '--json').stdout)


def await_comparison(c: cl.Cluster) -> None:
    time.sleep(1)  # for the first heartbeats to arrive
    cl.wait_until('comparison', lambda: all(n['state'] == 'up' and not n['behind'] for n in node_list(c)['nodes']), PATIENCE, 0.5)


def measure_large_disk(c: cl.Cluster, idle_seconds: int) -> None:
    with measured(c, 'Start three nodes'):
        start(c, NODES)
    with measured(c, 'Compare after the start'):
        await_comparison(c)
    with measured(c, 'Idle'):
        time.sleep(idle_seconds)
    c.daemons[NODES[2]].kill()
    mount = c.mount()
    cl.write_tree(mount.path, {str(i): 'missed' for i in range(1000)})
    mount.umount()
    with measured(c, 'Restart a node that missed 1,000 small files'):
        start(c, NODES[2:])
        await_comparison(c)
    with measured(c, 'Check the index of one node in a scrub'):
        c.tercet('scrub', '--no-wait', 'node', '1')
        cl.wait_until('the first missing chunk file', lambda: c.daemons[NODES[0]].said('checksum mismatch'), PATIENCE, 0.1)


def measure_rebuild(c: cl.Cluster, chunks: int) -> None:
    def rebuilt() -> bool:
        doc = node_list(c)
        return doc['pgs']['healthy'] == PG_COUNT and [n['pgs'] for n in doc['nodes'] if n['node'] == 4] == [PG_COUNT]

    start(c, NODES)
    await_comparison(c)
    c.daemons[NODES[2]].kill()
    cl.wait_until('the node is down', lambda: any(n['state'] == 'down' for n in node_list(c)['nodes']))
    with measured(c, 'Rebuild on a new node'):
        start(c, [SPARE])
        cl.wait_until('rebuild', rebuilt, PATIENCE, 0.25)
    cl.wait_until('all chunks are counted', lambda: [n['used'] for n in node_list(c)['nodes'] if n['node'] == 4] == [chunks * 4096])


def main() -> None:
    p = harness.parser(__doc__)
    p.add_argument('--terabytes', type=float, default=8, help='of data on each node (default: %(default)s)')
    p.add_argument('--rebuild', type=int, metavar='CHUNKS', help='measure the rebuild of so many small chunks instead')
    p.add_argument('--generator', default=cl.BUILD + '/bench/fill-index', help='needed if TERCET_BUILD is an earlier release')
    p.add_argument('--idle', type=int, default=60, metavar='SECONDS', help='how long the idle cluster is watched (default: %(default)s)')
    args = p.parse_args()
    harness.keep_data_in(args.data)
    cl.need_fuse()
    with cl.Cluster(metas=1, storages=4, cluster_conf=f'pg_count={PG_COUNT}') as c:
        spare = c.daemons.pop(SPARE)
        c.start()
        c.daemons[SPARE] = spare
        cl.wait_until('placement', lambda: node_list(c)['pgs']['healthy'] == PG_COUNT)
        await_comparison(c)
        if args.rebuild:
            fill(c, args.generator, args.rebuild, 'small')
            measure_rebuild(c, args.rebuild)
        else:
            fill(c, args.generator, int(args.terabytes * 1e12) >> 20)
            measure_large_disk(c, args.idle)


if __name__ == '__main__':
    main()
