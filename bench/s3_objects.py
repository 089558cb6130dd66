#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Large and small objects through Tercet's S3 API, beside a mount of the same cluster and beside SeaweedFS.

Every system has three replicas on this machine and listens only on loopback. A write to the mount includes its fsync. SeaweedFS (the
program `weed`) is measured as it comes, when it acknowledges writes without syncing them, and with its fsync option.
The table gives the median of the rounds, and in parentheses the CPU time that the servers and the gateway or FUSE client used.

--memory instead uploads and downloads one object of --large MiB, lists --count keys in one directory, and prints the gateway's peak memory.
"""
import argparse
import contextlib
import json
import os
import statistics
import subprocess
import time
import types
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor

from harness import cl, cpu_of, keep_data_in, memory_mib, parser, pid_of
from s3 import Client, Key, S3Gateway, make_key

MIB = 1 << 20
PART = os.urandom(8 * MIB)  # the part size of aws-cli
SMALL = os.urandom(4096)
STREAMS, SMALL_STREAMS = 4, 16
UNSIGNED = 'UNSIGNED-PAYLOAD'


def in_parallel(streams: int, work: Callable[[int], object], items: Iterable[int]) -> list[object]:
    with ThreadPoolExecutor(streams) as pool:
        return list(pool.map(work, items))


class Objects:
    def __init__(self, client: Client) -> None:
        self.client = client
        client.request('PUT', '/bench').expect()

    def write(self, name: str, parts: int) -> None:
        url, _, headers = self.client.prepare('PUT', '/bench/' + name, form=UNSIGNED, content_length=str(parts * len(PART)))
        self.client.send('PUT', url, (PART for _ in range(parts)), headers).expect()

    def write_parts(self, name: str, parts: int) -> None:
        key, numbers = '/bench/' + name, range(1, parts + 1)
        upload = self.client.create_upload(key)
        etags = in_parallel(STREAMS, lambda n: self.client.put_part(key, upload, n, PART, form=UNSIGNED), numbers)
        self.client.complete(key, upload, dict(zip(numbers, etags))).expect()

    def read(self, name: str, parts: int) -> None:
        url, _, headers = self.client.prepare('GET', '/bench/' + name)
        with contextlib.closing(self.client.connect()) as connection:
            connection.request('GET', url, headers=headers)
            response, buffer = connection.getresponse(), bytearray(MIB)
            assert sum(iter(lambda: response.readinto(buffer), 0)) == parts * len(PART)

    def write_small(self, name: str) -> None:
        self.client.put('/bench/' + name, SMALL)

    def read_small(self, name: str) -> None:
        assert self.client.get('/bench/' + name) == SMALL


class Files:
    """It reads through a second mount, whose cache is empty."""

    def __init__(self, writer: str, reader: str) -> None:
        self.writer, self.reader = writer + '/', reader + '/'

    def store(self, name: str, pieces: list[bytes]) -> None:
        with open(self.writer + name, 'wb', buffering=0) as f:
            for piece in pieces:
                assert f.write(piece) == len(piece)
            os.fsync(f.fileno())

    def write(self, name: str, parts: int) -> None:
        self.store(name, [PART] * parts)

    write_parts = write

    def read(self, name: str, parts: int) -> None:
        with open(self.reader + name, 'rb', buffering=0) as f:
            buffer = bytearray(MIB)
            assert sum(iter(lambda: f.readinto(buffer) or 0, 0)) == parts * len(PART)

    def write_small(self, name: str) -> None:
        self.store(name, [SMALL])

    def read_small(self, name: str) -> None:
        with open(self.reader + name, 'rb') as f:
            assert f.read() == SMALL


System = tuple[Objects | Files, list[cl.Daemon]]


def start_gateway(c: cl.Cluster) -> tuple[S3Gateway, Objects]:
    key = make_key(c, 'bench', '--role=write')
    gateway = S3Gateway(c).start_serving(key)
    return gateway, Objects(Client(gateway, key))


@contextlib.contextmanager
def tercet(mounted: bool) -> Iterator[System]:
    with cl.Cluster(trash=False) as c:
        c.start().wait_healthy()
        if mounted:
            yield Files(c.mount('a').path, c.mount('b').path), [*c.daemons.values(), *c.mounts]
        else:
            yield start_gateway(c)[1], list(c.daemons.values())


@contextlib.contextmanager
def seaweedfs(weed: str, fsync: bool) -> Iterator[System]:
    with cl.Cluster(0, 0, keys=False) as c:  # only for its directory and for stopping the daemons
        key, ports = Key('bench', 'bench-secret-key'), iter(cl.free_ports(12))
        master, master_grpc, filer, filer_grpc, s3_port = (next(ports) for _ in range(5))
        address = f'-master=127.0.0.1:{master}.{master_grpc}'
        cl.write(c.dir + '/s3.json', json.dumps({'identities': [
            {'name': 'bench', 'credentials': [{'accessKey': key.id, 'secretKey': key.secret}], 'actions': ['Admin', 'Read', 'Write']}]}))

        def run(name: str, port: int, grpc: int, *args: str) -> None:
            os.mkdir(f'{c.dir}/{name}')
            command = [weed, '-logtostderr', name.split('-')[0], *['-ip=127.0.0.1'] * (name != 's3'), '-ip.bind=127.0.0.1',
                       f'-port={port}', f'-port.grpc={grpc}', *args]
            c.daemons[name] = cl.Daemon(name, command, f'{c.dir}/log/{name}')
            c.daemons[name].start()
        run('master', master, master_grpc, f'-mdir={c.dir}/master', '-defaultReplication=002', '-telemetry=false', '-peers=none')
        for i in range(3):
            run(f'volume-{i}', next(ports), next(ports), f'-dir={c.dir}/volume-{i}', '-max=100', address)
        run('filer', filer, filer_grpc, f'-defaultStoreDir={c.dir}/filer', '-defaultReplicaPlacement=002', address,
            f'-localSocket={c.dir}/filer.sock')
        run('s3', s3_port, next(ports), f'-filer=127.0.0.1:{filer}.{filer_grpc}', '-port.iceberg=0', f'-localSocket={c.dir}/s3.sock',
            f'-config={c.dir}/s3.json')
        client = Client(types.SimpleNamespace(s3_port=s3_port, tls=False), key)
        objects = cl.wait_until('SeaweedFS', lambda: Objects(client), 120, 0.5)
        if fsync:
            said = subprocess.run([weed, 'shell', address, f'-filer=127.0.0.1:{filer}.{filer_grpc}'], text=True,
                                  input='fs.configure -locationPrefix=/buckets/ -fsync -apply\n',
                                  capture_output=True, check=True, timeout=60).stdout
            assert '"fsync"' in said, said
        cl.wait_until('a volume', lambda: client.request('PUT', '/bench/first', SMALL).status == 200, 120, 0.5)
        yield objects, list(c.daemons.values())


def measure(system: System, options: argparse.Namespace) -> list[str]:
    target, daemons = system
    parts, count = options.large * MIB // len(PART), options.count
    phases: list[tuple[Callable[[int], object], float, str]] = [
        (lambda r: target.write(f'large{r}', parts), options.large, 'MiB'),
        (lambda r: target.write_parts(f'parts{r}', parts), options.large, 'MiB'),
        (lambda r: target.read(f'large{r}', parts), options.large, 'MiB'),
        (lambda r: in_parallel(SMALL_STREAMS, lambda i: target.write_small(f'small{r}-{i}'), range(count)), count, 'object'),
        (lambda r: in_parallel(SMALL_STREAMS, lambda i: target.read_small(f'small{r}-{i}'), range(count)), count, 'object'),
    ]
    cells = []
    for work, amount, unit in phases:
        rates, costs = [], []
        for r in range(options.rounds):
            os.sync()  # what one system left in the page cache must not slow the next round
            cpu, start = cpu_of(daemons), time.monotonic()
            work(r)
            rates.append(amount / (time.monotonic() - start))
            costs.append((cpu_of(daemons) - cpu) * 1000 / amount)
        cells.append(f'{statistics.median(rates):.0f} ({statistics.median(costs):.2f} ms/{unit})')
    return cells


def measure_memory(options: argparse.Namespace) -> None:
    with cl.Cluster(1, 1, cluster_conf='n=1\nw=1\nr=1', trash=False) as c:
        gateway, objects = start_gateway(c.start())
        parts, top = options.large * MIB // len(PART), c.mount().path + '/bench/many/'

        def report(what: str) -> None:
            print(f'{what}: peak {memory_mib(pid_of(gateway), "VmHWM"):.0f} MiB', flush=True)
        objects.write_parts('large', parts)
        objects.read('large', parts)
        report(f'upload and download of {options.large} MiB')
        os.mkdir(top)
        for i in range(options.count):
            os.mknod(f'{top}{i:016d}')
        start = time.monotonic()
        assert len(objects.client.keys('bench', prefix='many/')) == options.count
        passes = gateway.metric('directory_passes_total')
        report(f'listing of {options.count} keys in {time.monotonic() - start:.0f} s and {passes:.0f} passes')


def main() -> None:
    p = parser(__doc__)
    p.add_argument('systems', nargs='*', default=['mount', 's3'], help='mount, s3, seaweedfs or seaweedfs-fsync (default: mount s3)')
    p.add_argument('--large', type=int, default=256, metavar='MIB', help='a multiple of 8 (default: %(default)s)')
    p.add_argument('--count', type=int, default=1000, help='objects of 4 KiB (default: %(default)s)')
    p.add_argument('--rounds', type=int, default=3)
    p.add_argument('--weed', default='weed', metavar='PROGRAM')
    p.add_argument('--memory', action='store_true')
    options = p.parse_args()
    keep_data_in(options.data)
    if options.memory:
        return measure_memory(options)
    systems = {'mount': lambda: tercet(True), 's3': lambda: tercet(False), 'seaweedfs': lambda: seaweedfs(options.weed, False),
               'seaweedfs-fsync': lambda: seaweedfs(options.weed, True)}
    if not set(options.systems) <= set(systems):
        p.error('the systems are ' + ', '.join(systems))
    print('| System | PUT, MiB/s | Multipart, MiB/s | GET, MiB/s | Small PUT/s | Small GET/s |\n|---|---|---|---|---|---|')
    for name in options.systems:
        with systems[name]() as system:
            print('|', ' | '.join([name, *measure(system, options)]), '|', flush=True)


if __name__ == '__main__':
    main()
