#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Compares downloads and uploads through tercet-gateway with the same transfers through a mount, and measures the gateway's memory with
many slow clients.

  tools/bench-http [--data DIR] [--size MIB] [--rounds N] [--slow N] [--json]

It starts its own cluster in DIR ($TMPDIR or /tmp by default). In each round, the gateway and the mount each read a file that they have not
read before, and write and sync a new one. The medians of the rounds count. Each slow client sends 1 KiB every 50 ms.
"""
import json
import socket
import statistics
import sys
import time
from typing import Any

from fsops import BLOCKS, MIB, read_file, write_file
from harness import cl, cpu_of, keep_data_in, memory_mib, parser
from gateway import Gateway  # in tests/integration, which harness has made importable


def connect(g: Gateway, head: str) -> socket.socket:
    s = socket.create_connection(('127.0.0.1', g.port))
    s.settimeout(120)
    s.sendall((head + '\r\nHost: localhost\r\nConnection: close\r\n\r\n').encode())
    return s


def http_read(g: Gateway, name: str, size: int) -> None:
    buf, got = bytearray(MIB), 0
    with connect(g, 'GET /files/%s HTTP/1.1' % name) as s:
        while n := s.recv_into(buf):
            got += n
    if got < size * MIB:
        raise RuntimeError('%s: %d bytes came' % (name, got))


def http_write(g: Gateway, name: str, size: int) -> None:
    with connect(g, 'PUT /files/%s HTTP/1.1\r\nContent-Length: %d' % (name, size * MIB)) as s:
        for i in range(size):
            s.sendall(BLOCKS[i % len(BLOCKS)])
        answer = s.recv(1000)
    if not answer.startswith(b'HTTP/1.1 201'):
        raise RuntimeError('%s: %r' % (name, answer))


def slow_clients(g: Gateway, n: int) -> dict[str, float]:
    before = memory_mib(g.proc.pid, 'VmRSS')
    clients = [connect(g, 'PUT /files/slow-%d HTTP/1.1\r\nContent-Length: %d' % (i, MIB)) for i in range(n)]
    for _ in range(40):
        for s in clients:
            s.sendall(b'x' * 1024)
        time.sleep(0.05)
    now = memory_mib(g.proc.pid, 'VmRSS')
    for s in clients:
        s.close()
    return {'clients': n, 'before_mib': before, 'with_them_mib': now}


def main() -> int:
    p = parser(__doc__)
    p.add_argument('--size', type=int, default=256, metavar='MIB')
    p.add_argument('--rounds', type=int, default=3, metavar='N')
    p.add_argument('--slow', type=int, default=200, metavar='N')
    p.add_argument('--json', action='store_true')
    args = p.parse_args()
    keep_data_in(args.data)
    rates: dict[tuple[str, str], list[tuple[float, float]]] = {}
    with cl.Cluster(trash=False) as c:
        writer, m, g = c.start().mount('writer'), c.mount(), Gateway(c)
        g.start()
        cl.wait_until('files are served', lambda: g.put('/files/first', b'x') == 201)
        c.wait_healthy()
        for i in range(args.rounds):
            for who in ('mount', 'gateway'):
                write_file('%s/%s-%d' % (writer.path, who, i), args.size)
        cases = {('download', 'mount'): lambda i: read_file('%s/mount-%d' % (m.path, i), args.size),
                 ('download', 'gateway'): lambda i: http_read(g, 'gateway-%d' % i, args.size),
                 ('upload', 'mount'): lambda i: write_file('%s/new-mount-%d' % (m.path, i), args.size),
                 ('upload', 'gateway'): lambda i: http_write(g, 'new-gateway-%d' % i, args.size)}
        for i in range(args.rounds):
            for (what, who), fn in cases.items():
                daemon, start = m if who == 'mount' else g, time.perf_counter()
                used = cpu_of([daemon])
                fn(i)
                took = time.perf_counter() - start
                rates.setdefault((what, who), []).append((args.size / took, 1000 * (cpu_of([daemon]) - used) / args.size))
        out: list[dict[str, Any]] = []
        for what in ('download', 'upload'):
            rate = {who: statistics.median(r for r, _ in rates[what, who]) for who in ('mount', 'gateway')}
            used_by = {who: statistics.median(u for _, u in rates[what, who]) for who in ('mount', 'gateway')}
            out.append({'what': what, 'mib_s': rate, 'cpu_ms_per_mib': used_by, 'of_mount': rate['gateway'] / rate['mount']})
        slow = slow_clients(g, args.slow)
        slow['most_mib'] = memory_mib(g.proc.pid, 'VmHWM')
        for mount in (writer, m):
            mount.umount()
    if args.json:
        print(json.dumps({'streams': out, 'slow': slow}))
        return 0
    for r in out:
        print('%-8s  gateway %6.0f MiB/s, mount %6.0f MiB/s: %.2f of the mount; processor time %.1f and %.1f ms/MiB' %
              (r['what'], r['mib_s']['gateway'], r['mib_s']['mount'], r['of_mount'],
               r['cpu_ms_per_mib']['gateway'], r['cpu_ms_per_mib']['mount']))
    print('%d slow uploads: %.0f MiB before, %.0f with them; %.0f at most in all of this' %
          (slow['clients'], slow['before_mib'], slow['with_them_mib'], slow['most_mib']))
    return 0


sys.exit(main())
