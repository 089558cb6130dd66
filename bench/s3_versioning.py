#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""What versioning costs: the Raft log entries of an upload, and the time for one page of a listing among many rows.

Two buckets get the same keys. In the versioned one, each key has two versions, and --rows delete markers lie before and after them.
Each page is read from a gateway that has just started (cold), and then repeatedly (warm). The table gives medians, with their ratios to
ListObjects in the unversioned bucket. Its last line is for a bucket in which a mount has written a file.
"""
import argparse
import statistics
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from harness import cl, keep_data_in, parser
from s3 import Client, S3Gateway, make_key
from s3_versions import set_versioning

BATCH, STREAMS = 1000, 16
COUNTED_UPLOADS, WARM_READS = 20, 15
OBJECTS, VERSIONS = {'list-type': '2'}, {'versions': '', 'key-marker': 'k'}


def count_entries(c: cl.Cluster, client: Client) -> None:
    """The count is for one upload at a time, and includes the later release of its lease and any periodic entries."""
    def committed() -> int:
        time.sleep(2)
        return int(c.status_of('meta-1')['commit'])

    print('| Log entries per upload | New key | Existing key |\n|---|---:|---:|')
    for bucket in 'unversioned', 'versioned':
        client.put(f'/{bucket}/y', b'data')
        counts = [committed()]
        for _ in range(2):
            for i in range(COUNTED_UPLOADS):
                client.put(f'/{bucket}/y{i}', b'data')
            counts.append(committed())
        print('|', bucket, *(f'| {(b - a) / COUNTED_UPLOADS:.2f}' for a, b in zip(counts, counts[1:])), '|', flush=True)


def fill(client: Client, options: argparse.Namespace) -> None:
    def add_markers(first: int) -> None:
        keys = [f'{"az"[i % 2]}/{i:09d}' for i in range(first, min(first + BATCH, options.rows))]
        assert len(client.delete_many('versioned', keys).findall('Deleted/DeleteMarker')) == len(keys)

    start = time.monotonic()
    paths = [f'/{bucket}/k{i:09d}' for bucket in ('unversioned', 'versioned', 'versioned') for i in range(options.page)]
    with ThreadPoolExecutor(STREAMS) as pool:
        list(pool.map(client.put, paths))
        list(pool.map(add_markers, range(0, options.rows, BATCH)))
    print(f'Filled in {time.monotonic() - start:.0f} s.', file=sys.stderr, flush=True)


def time_pages(client: Client, bucket: str, query: dict[str, str], page: int) -> tuple[float, float]:
    """Returns the cold and the warm time, in milliseconds."""
    client.gateway.stop()
    client = Client(client.gateway.start_serving(client.key), client.key)
    times = []
    for _ in range(1 + WARM_READS):
        start = time.monotonic()
        response = client.request('GET', '/' + bucket, query={'max-keys': str(page), **query})
        times.append((time.monotonic() - start) * 1000)
        assert response.expect().body.count(b'<ETag>') == page
    return times[0], statistics.median(times[1:])


def compare_listings(c: cl.Cluster, client: Client, options: argparse.Namespace) -> None:
    cases = {'ListObjects, unversioned': ('unversioned', OBJECTS), 'ListObjects beside the markers': ('versioned', OBJECTS),
             'ListObjectVersions': ('versioned', VERSIONS)}
    samples: dict[str, list[tuple[float, float]]] = {name: [] for name in cases}
    for _ in range(options.rounds):
        for name, (bucket, query) in cases.items():
            samples[name].append(time_pages(client, bucket, query, options.page))
    cl.write(c.mount().path + '/versioned/written', 'data')
    samples['ListObjectVersions, mixed'] = [time_pages(client, 'versioned', VERSIONS, options.page) for _ in range(options.rounds)]

    medians = [[statistics.median(column) for column in zip(*rounds)] for rounds in samples.values()]
    print(f'\n| {options.page} items among {options.rows} rows | Cold, ms | Warm, ms |\n|---|---:|---:|')
    for name, row in zip(samples, medians):
        print('|', name, *(f'| {ms:.1f} ({ms / base:.2f})' for ms, base in zip(row, medians[0])), '|')


def main() -> None:
    p = parser(__doc__)
    p.add_argument('--rows', type=int, default=1_000_000, help='delete markers; 0 only counts log entries (default: %(default)s)')
    p.add_argument('--page', type=int, default=1000, help='items in a page (default: %(default)s)')
    p.add_argument('--rounds', type=int, default=5)
    options = p.parse_args()
    keep_data_in(options.data)
    with cl.Cluster(1, 1, cluster_conf='n=1\nw=1\nr=1') as c:
        key = make_key(c.start(), 'bench', '--role=write')
        client = Client(S3Gateway(c).start_serving(key), key)
        for bucket in 'unversioned', 'versioned':
            client.request('PUT', '/' + bucket).expect()
        set_versioning(client, 'versioned').expect()
        count_entries(c, client)
        if options.rows:
            fill(client, options)
            compare_listings(c, client, options)


if __name__ == '__main__':
    main()
