#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests that holes, confined keys, clones and lost+found work for files whose data is only in stripes (PROTOCOL 23.14)."""
import json
import os
import pathlib
import random
import subprocess

import suite
from cluster import Cluster, need_fuse, program, wait_until
from fragments import fragment_files, replica_bytes

suite.declare('heavy')

MIB = 1 << 20
DATA = random.Random(1).randbytes(MIB)


def disks(c):
    return {n: c.data('storage-%d' % n) for n in (1, 2, 3)}


def put(path, data, *offsets):
    with open(os.open(path, os.O_WRONLY | os.O_CREAT), 'wb') as f:
        for offset in offsets:
            os.pwrite(f.fileno(), data, offset)
        os.fsync(f.fileno())


def get(path):
    return pathlib.Path(path).read_bytes()


def seal(c, m):
    """Also empties the caches of the mount."""
    m.umount()
    c.tercet('class', 'edit', 'archive', '--after=0', '--yes', '--wait', timeout=180)
    wait_until('the replicas have no bytes', lambda: replica_bytes(disks(c).values()) == 0, 180, 0.2)
    m.mount()


def extents(path):
    found, at = [], 0
    with open(path, 'rb') as f:
        while at < os.path.getsize(path):
            start = os.lseek(f.fileno(), at, os.SEEK_DATA)
            at = os.lseek(f.fileno(), start, os.SEEK_HOLE)
            found.append((start, at))
    return found


@suite.case
def holes_and_clones(c, m):
    path, clone, offsets = m.path + '/sparse', m.path + '/clone', (8192, 7 * MIB + 4096, 100 * MIB)
    put(path, DATA, *offsets, 8 * MIB)
    expected = [(8192, MIB + 8192), (7 * MIB + 4096, 9 * MIB), (100 * MIB, 101 * MIB)]
    seal(c, m)
    assert extents(path) == expected, extents(path)
    assert os.stat(path).st_blocks * 512 == 4 * MIB - 4096, os.stat(path)
    c.tercet('clone', path, clone)
    subprocess.run(['fallocate', '--punch-hole', '--offset=8M', '--length=64K', path], check=True)
    seal(c, m)
    assert extents(path) == [expected[0], (7 * MIB + 4096, 8 * MIB), (8 * MIB + 65536, 9 * MIB), expected[2]], extents(path)
    os.unlink(path)
    seal(c, m)
    assert extents(clone) == expected, extents(clone)
    os.truncate(clone, 9 * MIB)
    assert get(clone) == bytes(8192) + DATA + bytes(6 * MIB - 4096) + DATA[:-4096] + DATA
    os.unlink(clone)
    wait_until('no fragment is left', lambda: not fragment_files(disks(c)), 180, 0.2)


@suite.case
def confined_key(c, m):
    key = pathlib.Path(c.dir, 'share.key')
    key.touch(0o600)
    key.write_bytes(subprocess.check_output([program('tercet'), '--config=' + c.conf, 'key', 'add', 'share', '--dir=/share'], timeout=60))
    share = c.mount('share', options='key=%s' % key)
    put(share.path + '/file', DATA, 0)
    seal(c, share)
    assert get(share.path + '/file') == get(m.path + '/share/file') == DATA
    share.umount()


@suite.case
def lost_and_found(c, m):
    for name in 'same', 'extended':
        put(m.path + '/' + name, DATA, 0)
    m.umount()
    c.tercet('meta', 'dump', c.dir + '/dump')
    put(m.mount().path + '/extended', DATA, 9 * MIB)
    put(m.path + '/created', DATA[17:], 0)
    seal(c, m)
    m.umount()
    c.empty_members()
    c.tercet('meta', 'load', c.dir + '/dump', '--as-dumped', timeout=180)
    files = json.loads(c.tercet('salvage', '--json', timeout=180).stdout)['files']
    assert sorted(f['reason'] for f in files) == ['modified', 'nameless'], files
    resumed = c.tercet('class', 'resume', '--yes', check=False, timeout=180)
    assert resumed.returncode == 0 and 'No file is unreadable' in resumed.stdout, resumed.stdout
    c.tercet('scrub', timeout=180)
    c.tercet('salvage', '--accept', timeout=180)
    c.tercet('scrub', timeout=180)
    seal(c, m.mount())
    for f in files:
        assert get(m.path + f.get('copy', f['path'])) == (DATA[17:] if f['reason'] == 'nameless' else DATA + bytes(8 * MIB) + DATA), f
    assert get(m.path + '/same') == DATA
    subprocess.run(['find', m.path, '-type', 'f', '-delete'], check=True)
    wait_until('no fragment is left', lambda: not fragment_files(disks(c)), 180, 0.2)


def main():
    need_fuse()
    with Cluster(metas=1, trash=False, cluster_conf='pg_count=4') as c:
        m = c.start().mount()
        c.wait_healthy()
        c.tercet('class', 'add', 'archive', '--code=2+1', '--after=0', '--yes')
        c.tercet('class', 'set', 'archive', m.path)
        for case in suite.chosen(holes_and_clones, confined_key, lost_and_found):
            case(c, m)
            print('ok:', case.__name__, flush=True)


if __name__ == '__main__':
    main()
