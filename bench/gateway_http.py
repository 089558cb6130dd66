#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Files through tercet-gateway beside the same through a mount: one download, one upload, and what many slow clients need.

  tools/bench-http [--data DIR] [--size MIB] [--rounds N] [--slow N] [--json]

A cluster of its own lies in DIR ($TMPDIR or /tmp by default). Each round reads a file that neither has read before, and writes
a new one with a sync at its end, through both in turn; the medians count. Slow clients send 1 KiB every 50 ms.
"""
import argparse
import json
import os
import random
import socket
import statistics
import sys
import tempfile
import time

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(HERE, '..', 'tests', 'integration'))
import cluster as cl  # type: ignore[import]  # noqa: E402
from gateway import Gateway  # type: ignore[import]  # noqa: E402

MIB = 1 << 20


def cpu(p: cl.Daemon) -> float:
    """Seconds of processor time that it has used."""
    with open('/proc/%d/stat' % p.proc.pid) as f:
        fields = f.read().rsplit(')', 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf('SC_CLK_TCK')


def memory(p: cl.Daemon, what: str) -> float:
    """MiB: VmRSS now, VmHWM at most."""
    with open('/proc/%d/status' % p.proc.pid) as f:
        return next(int(line.split()[1]) / 1024 for line in f if line.startswith(what))


def connect(g: Gateway, head: str) -> socket.socket:
    s = socket.create_connection(('127.0.0.1', g.port))
    s.settimeout(120)
    s.sendall((head + '\r\nHost: localhost\r\nConnection: close\r\n\r\n').encode())
    return s


def mount_read(path: str) -> None:
    buf = bytearray(MIB)
    fd = os.open(path, os.O_RDONLY)
    while os.readv(fd, [buf]):
        pass
    os.close(fd)


def mount_write(path: str, block: bytes, size: int) -> None:
    fd = os.open(path, os.O_WRONLY | os.O_CREAT)
    for _ in range(size):
        os.write(fd, block)
    os.fsync(fd)
    os.close(fd)


def http_read(g: Gateway, name: str, size: int) -> None:
    buf, got = bytearray(MIB), 0
    with connect(g, 'GET /files/%s HTTP/1.1' % name) as s:
        while n := s.recv_into(buf):
            got += n
    if got < size * MIB:
        raise RuntimeError('%s: %d bytes came' % (name, got))


def http_write(g: Gateway, name: str, block: bytes, size: int) -> None:
    with connect(g, 'PUT /files/%s HTTP/1.1\r\nContent-Length: %d' % (name, size * MIB)) as s:
        for _ in range(size):
            s.sendall(block)
        answer = s.recv(1000)
    if not answer.startswith(b'HTTP/1.1 201'):
        raise RuntimeError('%s: %r' % (name, answer))


def slow_clients(g: Gateway, n: int) -> dict[str, float]:
    before = memory(g, 'VmRSS')
    clients = [connect(g, 'PUT /files/slow-%d HTTP/1.1\r\nContent-Length: %d' % (i, MIB)) for i in range(n)]
    for _ in range(40):
        for s in clients:
            s.sendall(b'x' * 1024)
        time.sleep(0.05)
    now = memory(g, 'VmRSS')
    for s in clients:
        s.close()
    return {'clients': n, 'before_mib': before, 'with_them_mib': now}


def main() -> int:
    p = argparse.ArgumentParser(description=(__doc__ or '').split('\n')[0])
    p.add_argument('--data', default=os.environ.get('TMPDIR', '/tmp'), metavar='DIR')
    p.add_argument('--size', type=int, default=256, metavar='MIB')
    p.add_argument('--rounds', type=int, default=3, metavar='N')
    p.add_argument('--slow', type=int, default=200, metavar='N')
    p.add_argument('--json', action='store_true')
    args = p.parse_args()
    os.environ['TMPDIR'] = tempfile.tempdir = args.data
    block, rates = random.randbytes(MIB), {}  # type: ignore[var-annotated]
    with cl.Cluster(keys=False, trash=False) as c:
        writer, m, g = c.start().mount('writer'), c.mount(), Gateway(c)
        g.start()
        cl.wait_until('files are served', lambda: g.put('/files/first', b'x') == 201)
        c.wait_healthy()
        for i in range(args.rounds):
            for who in ('mount', 'gateway'):
                mount_write('%s/%s-%d' % (writer.path, who, i), block, args.size)
        cases = {('download', 'mount'): lambda i: mount_read('%s/mount-%d' % (m.path, i)),
                 ('download', 'gateway'): lambda i: http_read(g, 'gateway-%d' % i, args.size),
                 ('upload', 'mount'): lambda i: mount_write('%s/new-mount-%d' % (m.path, i), block, args.size),
                 ('upload', 'gateway'): lambda i: http_write(g, 'new-gateway-%d' % i, block, args.size)}
        for i in range(args.rounds):
            for (what, who), fn in cases.items():
                daemon, start = m if who == 'mount' else g, time.perf_counter()
                used = cpu(daemon)
                fn(i)
                took = time.perf_counter() - start
                rates.setdefault((what, who), []).append((args.size / took, 1000 * (cpu(daemon) - used) / args.size))
        out = []
        for what in ('download', 'upload'):
            rate = {who: statistics.median(r for r, _ in rates[what, who]) for who in ('mount', 'gateway')}
            used_by = {who: statistics.median(u for _, u in rates[what, who]) for who in ('mount', 'gateway')}
            out.append({'what': what, 'mib_s': rate, 'cpu_ms_per_mib': used_by, 'of_mount': rate['gateway'] / rate['mount']})
        slow = slow_clients(g, args.slow)
        slow['most_mib'] = memory(g, 'VmHWM')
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
