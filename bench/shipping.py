#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""What shipping the metadata log to the storage nodes costs, and how far the shipped log lags behind.

Two clusters run side by side on the same disk, one of them with `[backup] interval = 0`, which disables shipping. Each round runs
bench-meta's mutations against both, in alternating order. The result is the median of the rounds' ratios, with its quartiles. The lag is
then measured under the same load: the time from the fsync of a new directory until all three storage nodes have its name.
"""
import glob
import json
import os
import statistics
import subprocess
import threading
import time

import harness
from harness import cl

MUTATIONS = ('mkdir', 'create', 'rename', 'unlink', 'rmdir')
TAIL_BYTES = 2 << 20


def load(c: cl.Cluster, clients: int, depth: int, ops: int) -> tuple[float, float]:
    """Returns the mutations per second, and the servers' CPU seconds."""
    before = harness.cpu_of(list(c.daemons.values()))
    out = subprocess.run([os.path.join(cl.BUILD, 'bench', 'bench-meta'), f'--clients={clients}', f'--depth={depth}',
                          f'--ops={ops // clients}', *harness.meta_endpoints(c.conf)], capture_output=True, text=True, check=True).stdout
    rates = [row['per_s'] for row in map(json.loads, out.splitlines()) if row['op'] in MUTATIONS]
    return statistics.harmonic_mean(rates), harness.cpu_of(list(c.daemons.values())) - before


def spread(ratios: list[float]) -> str:
    low, middle, high = statistics.quantiles(ratios)
    return f'{middle:.3f} ({low:.3f} to {high:.3f})'


def compare(on: cl.Cluster, off: cl.Cluster, rounds: int, clients: int, depth: int, ops: int) -> None:
    runs = [{c: load(c, clients, depth, ops) for c in ((on, off) if i % 2 else (off, on))} for i in range(rounds)]
    print(f'{clients} clients, depth {depth}: {statistics.median(run[off][0] for run in runs):.0f} mutations/s without shipping; '
          f'with it, throughput {spread([run[on][0] / run[off][0] for run in runs])}, '
          f'CPU time {spread([run[on][1] / run[off][1] for run in runs])}', flush=True)


def has_name(directory: str, name: str) -> bool:
    for path in sorted(glob.glob(directory + '/backup-log/log-*'))[-2:]:
        with open(path, 'rb') as f:
            f.seek(max(0, os.path.getsize(path) - TAIL_BYTES))
            if name.encode() in f.read():
                return True
    return False


def lag(c: cl.Cluster, samples: int, ops: int) -> None:
    stop, lags = threading.Event(), []

    def keep_loading() -> None:
        while not stop.is_set():
            load(c, 4, 16, ops)
    top = os.open(c.mount().path, os.O_RDONLY)
    thread = threading.Thread(target=keep_loading)
    thread.start()
    try:
        for i in range(samples):
            name = f'lag-probe-{i:04}'
            os.mkdir(name, dir_fd=top)
            os.fsync(top)
            began = time.monotonic()
            for node in 1, 2, 3:
                cl.wait_until('the shipped name', lambda: has_name(c.data(f'storage-{node}'), name), 60, 0.02)
            lags.append(time.monotonic() - began)
    finally:
        stop.set()
        thread.join()
        os.close(top)
    print(f'lag under load: median {statistics.median(lags):.2f} s, longest {max(lags):.2f} s of {samples}')


def main() -> None:
    p = harness.parser(__doc__)
    p.add_argument('--rounds', type=int, default=12)
    p.add_argument('--ops', type=int, default=10000, help='operations of each kind in a round with four clients')
    args = p.parse_args()
    harness.keep_data_in(args.data)
    with cl.Cluster(keys=False) as on, cl.Cluster(keys=False, extra_conf='[backup]\ninterval = 0\n') as off:
        on.start()
        off.start()
        compare(on, off, args.rounds, 1, 1, args.ops // 10)
        compare(on, off, args.rounds, 4, 16, args.ops)
        lag(on, 30, args.ops)


if __name__ == '__main__':
    main()
