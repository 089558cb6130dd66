#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""A rebuild and a scrub on modelled spinning disks that a client is saturating. Requires root.

One thread overwrites a large file and another appends synced records, while one node is rebuilt from an empty disk and then all are
scrubbed. The exit status is 1 if the cluster records a warning after the emptied node has returned, such as a failed disk.
"""
import json
import os
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from filesystems import Tercet
from fsops import BLOCKS, run, seconds, synced_log, write_file
from harness import cl, keep_data_in, parser
from testbed import Testbed

REWRITTEN_MIB, IDLE_S, PATIENCE = 64, 20, 1800


def rewrite(path: str, stop: threading.Event) -> int:
    """Returns the MiB written."""
    written = 0
    while not stop.is_set():
        with open(path, 'r+b') as f:
            for i in range(REWRITTEN_MIB):
                f.write(BLOCKS[i % len(BLOCKS)])
            os.fsync(f.fileno())
        written += REWRITTEN_MIB
    return written


def append(path: str, stop: threading.Event) -> float:
    """Returns the longest latency."""
    longest = 0.0
    with synced_log(path) as write:
        while not stop.is_set():
            longest = max(longest, seconds(write, b'x' * 200))
    return longest


def under_load(title: str, top: str, work: Callable[[], object]) -> None:
    stop, began = threading.Event(), time.monotonic()
    with ThreadPoolExecutor(2) as pool:
        written, longest = pool.submit(rewrite, top + '/rewritten', stop), pool.submit(append, top + '/log', stop)
        try:
            took = seconds(work)
        finally:
            stop.set()
    print(f'| {title} | {took:.0f} | {written.result() / (time.monotonic() - began):.0f} | {longest.result():.1f} |', flush=True)


def warnings(c: cl.Cluster) -> list[str]:
    return [event['text'] for event in json.loads(c.tercet('events', '--json', '--severity=warning').stdout)['events']]


def empty_one_node(c: cl.Cluster) -> None:
    c.daemons['storage-3'].kill()
    run(['find', c.data('storage-3'), '-mindepth', '1', '-delete'])
    c.daemons['storage-3'].start()
    time.sleep(3)  # for the leader to notice


def main() -> int:
    p = parser(__doc__)
    p.add_argument('--size', type=int, default=512, metavar='MIB', help='of the data to rebuild and scrub (default: %(default)s)')
    args = p.parse_args()
    keep_data_in(args.data)
    with Testbed(spinning=True) as bed:
        fs = Tercet(bed)
        c = fs.cluster
        write_file(fs.path + '/data', args.size)
        write_file(fs.path + '/rewritten', REWRITTEN_MIB)
        print('| Background work | Seconds | Overwrites, MiB/s | Longest synced append, seconds |\n|---|---:|---:|---:|')
        under_load('None', fs.path, lambda: time.sleep(10))
        empty_one_node(c)
        expected = len(warnings(c))
        under_load('Rebuild', fs.path, lambda: c.wait_healthy(PATIENCE))
        under_load('Scrub', fs.path, lambda: c.tercet('scrub', timeout=PATIENCE))
        time.sleep(2 * IDLE_S)  # for the last merges and the filesystem's own writeback
        before = bed.counters()
        time.sleep(IDLE_S)
        flushes = sum(count - before[name] for name, count in bed.counters().items() if name.endswith('flushes'))
        unexpected = warnings(c)[expected:]
        print(f'Flushes of three idle disks in {IDLE_S} s: {flushes}', f'Warnings: {len(unexpected)}', *unexpected, sep='\n')
    return 1 if unexpected else 0


if __name__ == '__main__':
    sys.exit(main())
