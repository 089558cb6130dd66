#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Counts the bytes that a stream puts on its client's link, for a matrix of write sizes, link speeds and round trips.

Each case writes a new file through a fresh mount, so the client knows nothing about the link, and syncs it. The file is as large as the
link carries in --seconds, and at least 16 MiB. The client gets so little memory that this exceeds its write buffer. The last column of a
row is a cold read of its last file. The counts are those of the client's network interface, and include all headers. This needs root.
"""
import os
import re
import time

from filesystems import Tercet
from fsops import MIB, Failed, seconds
from harness import cl, keep_data_in, parser
from testbed import Testbed

DATA = os.urandom(32 * MIB)


def piece(offset: int, size: int) -> memoryview:
    start = offset % (16 * MIB)
    return memoryview(DATA)[start:start + size]


def write(path: str, total: int, size: int) -> None:
    with open(path, 'xb', buffering=0) as f:
        for offset in range(0, total, size):
            f.write(piece(offset, min(size, total - offset)))
        os.fsync(f.fileno())


def read(path: str, total: int, size: int) -> None:
    with open(path, 'rb') as f:
        for offset in range(0, total, size):
            if f.read(size) != piece(offset, min(size, total - offset)):
                raise Failed(f'{path} has wrong data at offset {offset}')


def crossed(bed: Testbed, received: bool) -> int:
    """Waits until the link is nearly idle, because data for the last replica may follow an fsync."""
    count = 0
    while (now := cl.traffic(bed.clients[0].pid)[0 if received else 1]) > count + 20000:
        count = now
        time.sleep(0.2)
    return now


def row(mbit: int, rtt_ms: float, sizes: list[int], duration: float) -> str:
    total = max(16, int(mbit / 8 * duration)) * MIB
    cells = []
    with Testbed(link=f'{mbit}mbit', rtt_ms=rtt_ms) as bed:
        fs = Tercet(bed)
        cl.write(fs.cluster.conf, re.sub(r'client_memory_max.*\n', '', cl.read(fs.cluster.conf)) + '\n[limits]\nclient_memory_max=96M\n')
        for work, size in [*((write, size) for size in sizes), (read, sizes[-1])]:
            fs.remount()
            before = crossed(bed, work is read)
            took = seconds(work, f'{fs.path}/{size}', total, size)
            cells.append(f'{(crossed(bed, work is read) - before) / total:.2f} ({total * 8 / took / 1e4 / mbit:3.0f}%)')
    return f'{mbit:6} {rtt_ms:4g}' + ''.join(f'{cell:>13}' for cell in cells)


def main() -> None:
    p = parser(__doc__)
    p.add_argument('--sizes', default='512,10240,65536,1000000,1048576,16777216', help='of the writes, in bytes, up to 16 MiB')
    p.add_argument('--mbit', default='10,50,100,1000', help='speeds of the link, in Mbit/s')
    p.add_argument('--rtt', default='0,5,50', help='round trips, in ms')
    p.add_argument('--seconds', type=float, default=2)
    a = p.parse_args()
    keep_data_in(a.data)
    sizes = [int(size) for size in a.sizes.split(',')]
    print('Bytes on the link per byte, and the useful share of its speed')
    print('Mbit/s   ms' + ''.join(f'{size:13}' for size in sizes) + f'{"read":>13}')
    for mbit in a.mbit.split(','):
        for rtt in a.rtt.split(','):
            print(row(int(mbit), float(rtt), sizes, a.seconds), flush=True)


if __name__ == '__main__':
    main()
