#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Measures how fast six storage nodes on this machine write, rebuild and recode stripes, and how much memory they need for it.

  migrate   gives a directory of large files a 4+2 class
  rebuild   replaces two disks, and ends when their fragments are back; their replicas are rebuilt at the same time
  recode    changes the code to 3+2, and ends when the old fragments are gone

The rate is in MiB of files per second, or of lost fragments for the rebuild. It includes the time that the nodes take to find the work.
The CPU time is that of all storage nodes, and the memory is the highest peak (VmHWM) among them. A peak above the limit makes the exit
status 1. The cluster needs about seven times the size of the files.
"""
import os
import sys
import time
from collections.abc import Callable

import harness
from cluster import need_fuse, wait_until
from fragments import fragment_files
from fsops import write_file
from six_disks import NODES, SixDisks

FILE_MIB = 32


def measure(c: SixDisks, name: str, mib: float, done: Callable[[], bool]) -> float:
    """Prints a row of the table, and returns the peak memory."""
    daemons = [c.storage(n) for n in NODES]
    began, cpu = time.monotonic(), harness.cpu_of(daemons)
    wait_until(name, done, 600 + mib, 0.2)
    seconds, cpu = time.monotonic() - began, harness.cpu_of(daemons) - cpu
    peak = max(harness.memory_mib(daemon.proc.pid, 'VmHWM') for daemon in daemons)
    print(f'{name:8} {mib:8.0f} {seconds:8.1f} {mib / seconds:8.1f} {1000 * cpu / mib:11.1f} {peak:9.0f}', flush=True)
    return peak


def rest(c: SixDisks) -> None:
    """Waits for the end of other work, and resets the peaks."""
    c.wait_healthy(600)
    for n in NODES:
        with open(f'/proc/{c.storage(n).proc.pid}/clear_refs', 'w') as f:
            f.write('5')


def main() -> int:
    parser = harness.parser(__doc__)
    parser.add_argument('--mib', type=int, default=1024, help='size of the files (default: %(default)s)')
    parser.add_argument('--memory-max', type=int, default=512, metavar='MIB', help='limit of each server (default: %(default)s)')
    options = parser.parse_args()
    harness.keep_data_in(options.data)
    need_fuse()
    files = max(1, options.mib // FILE_MIB)
    mib = files * FILE_MIB
    with SixDisks(extra_conf=f'[limits]\nmemory_max={options.memory_max}M\n') as c:
        def complete() -> bool:
            return len({(file.key, file.position) for file in fragment_files(c.disks)}) >= mib * 3 // 2

        c.start().add_archive()
        top = c.mount().path + '/archive'
        os.mkdir(top)
        for i in range(files):
            write_file(f'{top}/{i}', FILE_MIB)
        old = c.classes.dump()['layouts'][0]['id']
        print('              MiB  seconds    MiB/s  CPU ms/MiB  peak MiB')
        rest(c)
        c.classes.set('archive', top)
        peaks = [measure(c, 'migrate', mib, complete)]
        rest(c)
        c.replace_disks([2, 5])
        peaks.append(measure(c, 'rebuild', max(1, mib * 3 // 2 - len(fragment_files(c.disks))), complete))
        rest(c)
        c.classes.edit('archive', 3, 2, disks='hdd')
        peaks.append(measure(c, 'recode', mib, lambda: all(file.key.layout != old for file in fragment_files(c.disks))))
    return int(max(peaks) > options.memory_max)


if __name__ == '__main__':
    sys.exit(main())
