#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""The gateway's peak memory and responsiveness while thousands of clients upload slowly over S3.

Each client sends one piece a second, and starts again on a new connection after any response. Meanwhile, another client alternates between
HeadBucket and a small upload. A keepalive that comes too late suspends the gateway's session, which its log shows.
"""
import argparse
import collections
import contextlib
import re
import resource
import socket
import statistics
import time
from concurrent.futures import ThreadPoolExecutor

from harness import cl, cpu_of, keep_data_in, memory_mib, parser
from s3 import Client, S3Gateway, make_key


class Upload:
    def __init__(self, client: Client, number: int, args: argparse.Namespace) -> None:
        self.left = args.size << 10
        connection = client.connect()
        if args.reuse:
            connection.request('HEAD', client.presign('HEAD', '/bench'))
            connection.getresponse().read()
        if not connection.sock:
            connection.connect()
        self.socket = connection.sock
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, args.rate << 10)  # The senders share the gateway's TCP memory.
        url = client.presign('PUT', f'/bench/{number}')
        self.socket.sendall(f'PUT {url} HTTP/1.1\r\nHost: {client.host}\r\nContent-Length: {self.left}\r\n\r\n'.encode())
        self.socket.setblocking(False)

    def advance(self, piece: bytes) -> str | None:
        """Returns the outcome once there is one."""
        try:
            with contextlib.suppress(BlockingIOError):
                return self.socket.recv(1000)[9:12].decode() or 'closed'
            with contextlib.suppress(BlockingIOError):
                self.left -= self.socket.send(piece[:self.left])
            return None
        except ConnectionError:
            return 'reset'


def upload_slowly(client: Client, args: argparse.Namespace) -> dict[str, int]:
    uploads = [Upload(client, i, args) for i in range(args.uploads)]
    outcomes: collections.Counter[str] = collections.Counter()
    piece, end = b'x' * (args.rate << 10), time.monotonic() + args.seconds
    while (began := time.monotonic()) < end:
        for i, upload in enumerate(uploads):
            if outcome := upload.advance(piece):
                outcomes[outcome] += 1
                upload.socket.close()
                uploads[i] = Upload(client, i, args)
        time.sleep(max(0, began + 1 - time.monotonic()))
    for upload in uploads:
        upload.socket.close()
    return dict(outcomes)


def measure(gateway: S3Gateway, client: Client, args: argparse.Namespace) -> None:
    latencies = collections.defaultdict(list)
    with ThreadPoolExecutor(1) as pool:
        load = pool.submit(upload_slowly, client, args)
        while not load.done():
            for method, path, body in ('HEAD', '/bench', b''), ('PUT', '/bench/small', bytes(4096)):
                began = time.monotonic()
                status = client.request(method, path, body).status
                latencies[method, status].append(1000 * (time.monotonic() - began))
            time.sleep(0.2)
    log = cl.read(gateway.log)
    print(f'outcomes of the uploads: {load.result()}; {gateway.metric("received_bytes_total") / (1 << 20):.0f} MiB received')
    print(f'peak memory: {memory_mib(gateway.proc.pid, "VmHWM"):.0f} MiB; CPU time: {cpu_of([gateway]):.1f} s')
    print(f'suspensions: {log.count("client suspended")}')
    print('longest slow turn of the loop:', max(re.findall(r'slow (?:step|turn).*?elapsed_ms=([\d.]+)', log), key=float, default='-'), 'ms')
    for (method, status), ms in latencies.items():
        print(f'{method} with status {status}: {len(ms)} times, median {statistics.median(ms):.0f} ms, longest {max(ms):.0f} ms')


def main() -> None:
    p = parser(__doc__)
    p.add_argument('--uploads', type=int, default=4000, help='concurrent uploads (default: %(default)s)')
    p.add_argument('--rate', type=int, default=8, metavar='KIB', help='KiB per second of each (default: %(default)s)')
    p.add_argument('--size', type=int, default=8192, metavar='KIB', help='size of each (default: %(default)s)')
    p.add_argument('--seconds', type=int, default=45, help='duration (default: %(default)s)')
    p.add_argument('--reuse', action='store_true', help='first send another request on each connection')
    args = p.parse_args()
    keep_data_in(args.data)
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    with cl.Cluster(1, 3, cluster_conf='pg_count=64') as c:
        key = make_key(c.start(), 'bench', '--role=write', '--directory=/s3')
        gateway = S3Gateway(c).start_serving(key)
        client = Client(gateway, key)
        client.request('PUT', '/bench').expect()
        measure(gateway, client, args)


if __name__ == '__main__':
    main()
