#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""A quota stays exact while clients hold credits (PROTOCOL 15.5), and a directory that two clients change stays coherent (3.10)."""
import errno
import itertools
import json
import os
import sys
from concurrent.futures import ThreadPoolExecutor

import suite
from cluster import Cluster, fails_with, need_fuse, read, wait_until

suite.declare('ram')

MIB = 1 << 20


def put(path, data):
    """It does not sync, so the create may still be pending afterwards."""
    with open(path, 'wb') as f:
        f.write(data)


def with_quota(c, name, *limits):
    """Returns the paths of a new directory through both mounts."""
    paths = [os.path.join(m.path, name) for m in c.mounts]
    os.mkdir(paths[0])
    c.tercet('quota', 'set', paths[0], *limits)
    return paths


def listed(c, name):
    return next(q for q in json.loads(c.tercet('quota', 'list', '--json').stdout) if q['directory'] == '/' + name)


def fill(directory):
    """Creates files until the quota refuses one, and returns their number."""
    for n in itertools.count():
        try:
            os.close(os.open(f'{directory}/{n}', os.O_CREAT | os.O_WRONLY))
        except OSError as e:
            assert e.errno == errno.EDQUOT, e
            return n


@suite.case
def last_file(c):
    a, b = with_quota(c, 'files', '--files=1100')
    os.mkdir(a + '/idle')  # This client now holds a credit, which the other one needs in the end.
    os.mkdir(b + '/busy')
    assert fill(b + '/busy') == 1098
    assert fails_with(errno.EDQUOT, os.mkdir, a + '/idle/more')
    assert listed(c, 'files')['files'] == 1098
    print('ok: a file quota admits exactly its limit, although another client holds a credit')


@suite.case
def last_byte(c):
    a, b = with_quota(c, 'bytes', '--bytes=100M')
    os.mkdir(a + '/d')
    sizes = [0, 1, 4096, 4097, 300000]  # Some exceed what a new file may hold before the leader knows of it.
    for size in sizes:
        put(f'{a}/d/{size}', b'x' * size)
    put(a + '/d/deleted', b'y' * 4000)
    os.unlink(a + '/d/deleted')
    with open(b + '/rest', 'wb', 0) as f:
        os.ftruncate(f.fileno(), 100 * MIB - sum(sizes) - 1)
        f.seek(0, os.SEEK_END)
        assert f.write(b'zz') == 1
        assert fails_with(errno.EDQUOT, f.write, b'z')
    assert all(os.path.getsize(f'{b}/d/{size}') == size for size in sizes)
    wait_until('the usage of the full quota', lambda: listed(c, 'bytes')['bytes'] == 100 * MIB)
    print('ok: a byte quota admits exactly its limit, although another client holds a credit')


@suite.case
def shared(c):
    count = 60
    a, b = (os.path.join(m.path, 'shared') for m in c.mounts)
    os.mkdir(a)

    def create(here, there, prefix):
        for n in range(count):
            name = f'/{prefix}{n}'
            assert not os.path.exists(there + name)
            before = os.stat(there).st_mtime_ns
            put(here + name, name.encode())
            assert os.path.exists(there + name) and os.stat(there).st_mtime_ns > before
    with ThreadPoolExecutor() as pool:
        list(pool.map(create, (a, b), (b, a), 'ab'))
    assert len(os.listdir(a)) == len(os.listdir(b)) == 2 * count
    assert read(b + '/a0') == read(a + '/a0')
    print('ok: two clients that create files in one directory see each create at once')


def main():
    need_fuse()
    with Cluster(cluster_conf='pg_count=64') as c:
        c.start()
        c.mount('a')
        c.mount('b')
        for case in suite.chosen(last_byte, last_file, shared):
            case(c)
    return 0


if __name__ == '__main__':
    sys.exit(main())
