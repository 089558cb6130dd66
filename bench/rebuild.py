#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""How long until a dead storage node's copies are made on others.

    tools/bench-rebuild [--mib=N] [--stores=N] [--file-mib=N] [--small-files=N] [--dir=DIR] [--load] [--json]

Starts a cluster of its own, writes N MiB (default 256), kills a storage node, and measures: until it is noticed, until
everything has all its copies, and, beside it, how long the disk takes to copy as many bytes as were copied (each of
the two in a file of its own, synced). --small-files writes N files of 1 KiB instead, three fifths of which the dead node
holds. `cpu_s` is the CPU time of all servers during the rebuild. --load keeps a writer with fsync running and shows its times before, until the death is noticed, while copies are made, after.
"""
import argparse, json, os, sys, threading, time

import harness
from cluster import Cluster, need_fuse, wait_until
from fsops import write_file


def nodes(c):
    return json.loads(c.tercet('node', 'list', '--json').stdout)


def whole(d):
    pgs = d['pgs']
    return pgs['healthy'] == pgs['total'] and d['placement']['idle']


def disk_copy(path, size):
    """Seconds to read and write @size bytes in 1 MiB pieces, synced."""
    src, dst = os.path.join(path, 'copy.a'), os.path.join(path, 'copy.b')
    write_file(src, size >> 20)
    begin = time.monotonic()
    with open(src, 'rb') as a, open(dst, 'wb') as b:
        while chunk := a.read(1 << 20):
            b.write(chunk)
        b.flush()
        os.fsync(b.fileno())
    took = time.monotonic() - begin
    os.unlink(src)
    os.unlink(dst)
    return took


def write_small_files(top: str, count: int) -> None:
    data = os.urandom(1024)
    for i in range(count):
        if i % 1000 == 0:
            os.mkdir(f'{top}/{i // 1000}')
        fd = os.open(f'{top}/{i // 1000}/{i}', os.O_WRONLY | os.O_CREAT)
        os.write(fd, data)
        os.close(fd)


class Writer:
    def __init__(self, path):
        self.path, self.times, self.stop = path, [], threading.Event()
        self.thread = threading.Thread(target=self.run)
        self.thread.start()

    def run(self):
        with open(self.path, 'wb') as f:
            while not self.stop.wait(0.005):
                begin = time.monotonic()
                f.write(b'x' * 65536)
                f.flush()
                os.fsync(f.fileno())
                self.times.append((begin, time.monotonic() - begin))

    def ms(self, since, until):
        """Median and 99th percentile of writes begun in that time."""
        t = sorted(d for b, d in self.times if since <= b < until)
        return [round(1000 * t[min(len(t) - 1, len(t) * q // 100)], 1) for q in (50, 99)] if t else None


def main():
    p = argparse.ArgumentParser()
    p.add_argument('--mib', type=int, default=256)
    p.add_argument('--file-mib', type=int, default=16)
    p.add_argument('--small-files', type=int, default=0)
    p.add_argument('--stores', type=int, default=5)
    p.add_argument('--dir', help='where the cluster lies (TMPDIR by default)')
    p.add_argument('--load', action='store_true')
    p.add_argument('--json', action='store_true')
    a = p.parse_args()
    if a.dir:
        os.environ['TMPDIR'] = a.dir
    need_fuse()
    out = {'mib': a.mib, 'stores': a.stores}
    with Cluster(storages=a.stores, keys=False, trash=False) as c:
        m = c.start().mount()
        if a.small_files:
            out = {'small_files': a.small_files, 'stores': a.stores}
            write_small_files(m.path, a.small_files)
            m.umount()  # flushes them
            m = c.mount()
        for i in range(0 if a.small_files else max(1, a.mib // a.file_mib)):
            write_file('%s/f%04d' % (m.path, i), a.file_mib)
        wait_until('rest', lambda: whole(nodes(c)), 60)
        writer, begun = (Writer(m.path + '/load') if a.load else None), time.monotonic()
        time.sleep(3 if a.load else 0)
        before = {n['node']: n['used'] for n in nodes(c)['nodes']}
        survivors = [d for name, d in c.daemons.items() if name != 'storage-1']
        cpu = harness.cpu_of(survivors)
        c.daemons['storage-1'].kill()
        dead = time.monotonic()
        wait_until('noticed', lambda: next(n for n in nodes(c)['nodes'] if n['node'] == 1)['state'] == 'down', 30, 0.02)
        noticed = time.monotonic()
        out['noticed_s'] = round(noticed - dead, 2)
        wait_until('copied', lambda: (lambda d: next(n for n in d['nodes'] if n['node'] == 1)['pgs'] == 0 and whole(d))(nodes(c)),
                   600, 0.25 if a.small_files else 0.05)
        end = time.monotonic()
        out['whole_s'] = round(end - dead, 2)
        out['cpu_s'] = round(harness.cpu_of(survivors) - cpu, 2)
        if a.small_files:
            out['copied_chunks'] = before[1] // 4096
        out['copied_mib'] = before[1] >> 20
        out['copy_s'] = round(disk_copy(c.dir, before[1]), 2)
        out['over_s'] = round(out['whole_s'] - out['copy_s'], 2)
        if writer:
            time.sleep(5)
            for name, since, until in (('before', begun, dead), ('unnoticed', dead, noticed), ('copying', noticed, end), ('after', end + 1, end + 5)):
                out['p50_p99_ms_' + name] = writer.ms(since, until)
            writer.stop.set()
            writer.thread.join()
        m.umount()
    print(json.dumps(out) if a.json else '\n'.join('%-14s %s' % kv for kv in out.items()))
    return 0


if __name__ == '__main__':
    sys.exit(main())
