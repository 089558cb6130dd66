#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""A flipped bit in a RocksDB table costs only its block, and corrupt files stay until the other replicas are enough (PROTOCOL 4.15)."""
import errno
import glob
import json
import os
import random

import suite
from cluster import Cluster, is_ongoing, need_fuse, wait_until

suite.declare()

FILES = 100  # of 48 KiB, so that their data is kept in the index and overflows its write buffer


def content(i):
    return random.Random(i).randbytes(48 << 10)


def write_files(m, numbers):
    for i in numbers:
        with open('%s/%d' % (m.path, i), 'wb') as f:
            f.write(content(i))
    m.umount()
    m.mount()


def write_clean_files(c, m):
    """One replica can restore two others only if all have acknowledged the file (PROTOCOL 7), which a slow node would prevent."""
    c.tercet('replicas', '3', '--write=3', '--yes', '--wait')
    write_files(m, range(FILES))
    c.tercet('replicas', '3', '--write=2', '--yes', '--wait')
    c.wait_healthy()


def check_files(m):
    m.umount()
    m.mount()
    for i in range(FILES):
        with open('%s/%d' % (m.path, i), 'rb') as f:
            assert f.read() == content(i), i


def nodes(c):
    return {n['node']: n for n in (c.status_of('meta-1') or {}).get('stores', []) if n['state'] != 'replaced'}


def problem(c, code, node):
    return next((p for p in c.problems() if p['code'] == code and 'node %d' % node in p['what']), None)


def tables(c, node):
    return [t for t in glob.glob(c.data('storage-%d' % node) + '/kv/*.sst') if os.path.getsize(t) > 1 << 20]


def flip(path, at):
    with open(path, 'r+b') as f:
        f.seek(at)
        byte = f.read(1)[0]
        f.seek(at)
        f.write(bytes([byte ^ 1]))


def start_of_a_file(table):
    """This leaves a gap between two of the first chunks, where a whole chunk may have been lost without a trace (PROTOCOL 4.15)."""
    with open(table, 'rb') as f:
        data = f.read()
    return sorted(at for i in range(FILES) if (at := data.find(content(i)[2 << 10:][:32])) >= 0)[1]


def wait_salvaged(c, node):
    def salvaged():
        c.tercet('scrub', '--no-wait', 'node', str(node), check=False)
        return nodes(c).get(node, {}).get('scrub', {}).get('aside')
    wait_until('the salvage on node %d' % node, salvaged, 120, 0.5)


def corrupt_tables(c, *victims):
    """Corrupts the first block of a table, which has the rows of chunks, and a block of packed data."""
    for node in victims:
        c.daemons['storage-%d' % node].stop()
        table = min(tables(c, node))
        flip(table, 10)
        flip(table, start_of_a_file(table))
    for node in victims:
        c.daemons['storage-%d' % node].start()
    for node in victims:
        wait_salvaged(c, node)


def wait_restored(c, ids):
    wait_until('the repair', lambda: not any(map(is_ongoing, c.problems())), 120, 0.5)
    assert {node: n['store'] for node, n in nodes(c).items()} == ids


@suite.step
def while_a_node_is_down(c, ids):
    c.daemons['storage-3'].stop()
    corrupt_tables(c, 2)
    wait_until('the gaps in status', lambda: problem(c, 'node_index_gaps', 2), 60, 0.5)
    wait_until('a quorum', lambda: c.status_of('meta-1')['pgs']['unavailable'] == 0, 60, 0.5)
    assert json.loads(c.tercet('damaged', '--json', check=False).stdout)['nodes_with_gaps'] == [2]
    assert 'keep the files' in problem(c, 'node_quarantine', 2)['cure']
    refusal = c.tercet('clean', 'node', '2', check=False)
    assert refusal.returncode == 1 and 'last replica' in refusal.stdout, refusal
    assert glob.glob(c.data('storage-2') + '/damaged-*')
    c.daemons['storage-3'].start()
    wait_restored(c, ids)
    wait_until('the advice to clean', lambda: '`tercet clean node 2` now' in problem(c, 'node_quarantine', 2)['cure'], 60, 0.5)
    c.tercet('clean', 'node', '2')
    assert not glob.glob(c.data('storage-2') + '/damaged-*')
    print('ok: a corrupt table while a node is down')


@suite.step
def on_two_nodes(c, m, ids):
    corrupt_tables(c, 1, 3)
    wait_restored(c, ids)
    check_files(m)
    print('ok: corrupt tables on two nodes')


@suite.step
def corrupt_manifest(c, ids):
    top = c.data('storage-2')
    c.daemons['storage-3'].stop()
    c.daemons['storage-2'].stop()
    flip(glob.glob(top + '/kv/MANIFEST-*')[0], 20)
    c.daemons['storage-2'].start()
    waiting = wait_until('the standby in status', lambda: problem(c, 'node_empty', 2), 60, 0.5)
    assert 'is corrupt' in waiting['what'] and 'Keep the old disk and its files' in waiting['cure'], waiting
    assert glob.glob(top + '/kv/*.sst') and not glob.glob(top + '/damaged*')
    c.daemons['storage-3'].start()
    wait_until('the replacement', lambda: c.tercet('node', 'replace', '2', check=False) and nodes(c)[2]['store'] != ids[2], 120, 0.5)
    wait_until('the quarantine', lambda: nodes(c)[2]['scrub']['aside'], 60, 0.5)
    print('ok: a corrupt manifest')


def is_readable(m, i):
    try:
        with open('%s/%d' % (m.path, i), 'rb') as f:
            assert f.read() == content(i), i
    except OSError as e:
        assert e.errno == errno.EIO, e
        return False
    return True


def wait_checkpoint(c, m):
    """Overwrites a file until the journal no longer has what was written before, because a replay would restore that."""
    segments = glob.glob(c.data('storage-1') + '/journal/*.seg')
    with open(m.path + '/filler', 'wb') as f:
        def trimmed():
            os.pwrite(f.fileno(), b'x' * (4 << 20), 0)
            os.fsync(f.fileno())
            return not any(map(os.path.exists, segments))
        wait_until('a checkpoint', trimmed, 120, 0.05)


@suite.case
def the_only_replica(c):
    """Bad sectors take the rows of some files together with their data, so only the metadata knows that they existed."""
    m = c.start().mount()
    write_files(m, range(FILES))
    wait_checkpoint(c, m)
    c.daemons['storage-1'].stop()
    with open(min(tables(c, 1)), 'r+b') as f:
        f.write(bytes(512 << 10))
    c.daemons['storage-1'].start()
    wait_salvaged(c, 1)

    def damaged():
        report = json.loads(c.tercet('damaged', '--json', check=False).stdout)
        return report.get('complete') and {int(f['path'][1:]) for f in report['files'] if f['path'] != '/filler'}
    lost = wait_until('the names of the lost files', damaged, 60, 0.5)
    assert lost == {i for i in range(FILES) if not is_readable(m, i)}
    write_files(m, lost)
    check_files(m)
    print('ok: the only replica loses rows and data')


def main():
    need_fuse()
    with Cluster(1, 3, cluster_conf='pg_count=64', extra_conf='[limits]\nmemory_max=96M\n') as c:
        m = c.start().mount()
        c.wait_healthy()
        ids = {node: n['store'] for node, n in nodes(c).items()}
        write_clean_files(c, m)
        wait_until('the tables', lambda: all(tables(c, node) for node in ids), 120, 0.5)
        while_a_node_is_down(c, ids)
        on_two_nodes(c, m, ids)
        corrupt_manifest(c, ids)
    with Cluster(1, 1, cluster_conf='pg_count=64\nn=1\nw=1\nr=1', extra_conf='[limits]\nmemory_max=96M\n') as c:
        the_only_replica(c)


if __name__ == '__main__':
    main()
