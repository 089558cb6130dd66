#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Measures the latency of the CSI controller's calls, and the driver's memory, on a cluster of its own. It needs root.

Memory is the proportional set size of the driver with all its child processes, sampled every 20 ms. It excludes the mount.
"""
import os
import statistics
import sys
import threading
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor

from harness import cl, keep_data_in, parser
from csi import Driver, capability

BURST = 100  # the number of calls that the external provisioner sends at once


def tree_kib(pid: int) -> int:
    try:
        own = next(int(line.split()[1]) for line in cl.read(f'/proc/{pid}/smaps_rollup').splitlines() if line.startswith('Pss:'))
        return own + sum(tree_kib(int(child)) for child in cl.read(f'/proc/{pid}/task/{pid}/children').split())
    except (OSError, StopIteration):
        return 0


def measure(title: str, driver: Driver, call: Callable[[int], object], numbers: Iterable[int], threads: int = 1) -> None:
    samples, done = [tree_kib(driver.proc.pid)], threading.Event()

    def sample() -> None:
        while not done.wait(0.02):
            samples.append(tree_kib(driver.proc.pid))

    def timed(n: int) -> float:
        start = time.perf_counter()
        call(n)
        return (time.perf_counter() - start) * 1000

    threading.Thread(target=sample, daemon=True).start()
    with ThreadPoolExecutor(threads) as pool:
        times = list(pool.map(timed, numbers))
    done.set()
    print('%-28s %6d %10.0f %10.0f %10.1f' % (title, len(times), statistics.median(times), max(times), max(samples) / 1024), flush=True)


def main() -> int:
    p = parser(__doc__)
    p.add_argument('--volumes', type=int, default=1000, metavar='N')
    args = p.parse_args()
    keep_data_in(args.data)
    with cl.Cluster() as c:
        root = c.start().mount().path + '/k8s'
        os.mkdir(root)
        with Driver(c.dir, root, '--controller') as d:
            def create(n: int, **fields: object) -> None:
                d.CreateVolume(name=f'v{n}', capacity_range={'required_bytes': 10 << 30}, volume_capabilities=[capability()], **fields)

            total = args.volumes + BURST
            print('%-28s %6s %10s %10s %10s' % ('', 'calls', 'median ms', 'max ms', 'peak MiB'))
            measure('CreateVolume', d, create, range(args.volumes))
            measure(f'CreateVolume, {BURST} at once', d, create, range(args.volumes, total), BURST)
            measure('ControllerExpandVolume', d,
                    lambda n: d.ControllerExpandVolume(volume_id=f'v{n}', capacity_range={'required_bytes': 20 << 30}), range(20))
            measure('CreateSnapshot', d, lambda n: d.CreateSnapshot(name=f's{n}', source_volume_id=f'v{n}'), range(20, 40))
            measure('CreateVolume from a snapshot', d,
                    lambda n: create(total + n, volume_content_source={'snapshot': {'snapshot_id': f's{n}'}}), range(20, 40))
            measure(f'The same, {BURST} at once', d,
                    lambda n: create(2 * total + n, volume_content_source={'snapshot': {'snapshot_id': 's20'}}), range(BURST), BURST)
            measure('DeleteVolume', d, lambda n: d.DeleteVolume(volume_id=f'v{n}'), range(total))
    return 0


if __name__ == '__main__':
    sys.exit(main())
