#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""`tercet damaged` names exactly the files and ranges that have no intact replica: under each hard link, in clones, snapshots and the
trash, but not where another replica or a newer version has the data. It tells lost data from data on a node that is down."""
import glob
import json
import os
import sys

from cluster import Cluster, need_fuse, wait_until
from gateway import Gateway

BLOCK, CHUNK = 4096, 1 << 20
ODD = 'odd \x1b[2J\nname'
SNAPSHOTS = 40  # With two names in each, they need more than one page of the search.


def put(path, data, at=0):
    fd = os.open(path, os.O_WRONLY | os.O_CREAT)
    os.pwrite(fd, data, at)
    os.fsync(fd)
    os.close(fd)


def flip(c, ino, offset, nodes=(1, 2, 3)):
    """Corrupts one byte of a file on the given nodes. A second call undoes it."""
    for node in nodes:
        pattern = '%s/data/*/*-%x-%x-0.*' % (c.data('storage-%d' % node), ino, offset // CHUNK)
        path, = wait_until('a chunk file', lambda: [p for p in glob.glob(pattern) if os.path.getsize(p) > offset % CHUNK])
        with open(path, 'r+b') as f:
            f.seek(offset % CHUNK)
            byte = f.read(1)[0]
            f.seek(offset % CHUNK)
            f.write(bytes([byte ^ 1]))


def damaged(c):
    done = c.tercet('damaged', '--json', check=False)
    doc = json.loads(done.stdout)
    assert done.returncode == (1 if doc['files'] or not doc['complete'] else 0), done
    return doc


def ranges(doc):
    found = {(f['path'], f['in_trash']): [(r['offset'], r['length'], r['lost']) for r in f['ranges']] for f in doc['files']}
    assert len(found) == len(doc['files']), doc
    return found


def main():
    need_fuse()
    with Cluster(metas=1, cluster_conf='pg_count=16\nrebuild_after_ms=3600000') as c:
        c.start()
        top = c.mount().path
        home = top + '/home'
        os.makedirs(home + '/sub')
        assert damaged(c) == dict(files=[], corrupt_chunks=0, unanswered_nodes=[], nodes_with_gaps=[], truncated=False, complete=True)
        sizes = {'sub/big': 2 * CHUNK, 'deleted': CHUNK // 4, 'renamed': CHUNK // 4, ODD: CHUNK // 4 + 100, 'repairable': CHUNK // 4}
        for name, size in sizes.items():
            put(f'{home}/{name}', os.urandom(size))
        ino = {name: os.stat(f'{home}/{name}').st_ino for name in sizes}
        os.mkdir(top + '/many')
        for i in range(1200):  # The search needs several pages.
            os.mknod(f'{top}/many/{i}')
        os.link(home + '/sub/big', top + '/link')
        c.tercet('clone', home + '/sub/big', top + '/clone')
        put(top + '/clone', os.urandom(BLOCK), CHUNK + BLOCK)  # The clone no longer needs one of the blocks.
        os.unlink(home + '/deleted')
        c.tercet('snapshot', 'create', home, 'first')
        os.rename(home + '/renamed', home + '/sub/moved')
        for i in range(SNAPSHOTS):
            c.tercet('snapshot', 'create', home + '/sub', f's{i}')
        c.tercet('snapshot', 'create', top + '/many', 'unrelated')

        faults = [(ino['sub/big'], 10), (ino['sub/big'], CHUNK + BLOCK), (ino['sub/big'], CHUNK + 2 * BLOCK), (ino['deleted'], BLOCK),
                  (ino['renamed'], 0), (ino[ODD], CHUNK // 4)]
        for fault in faults:
            flip(c, *fault)
        flip(c, ino['repairable'], 0, nodes=(1, 2))
        c.tercet('scrub', check=False, timeout=120)
        big, first = [(0, BLOCK, True), (CHUNK + BLOCK, 2 * BLOCK, True)], [(0, BLOCK, True)]
        live = {'/home/sub/big': big, '/link': big, '/clone': [(0, BLOCK, True), (CHUNK + 2 * BLOCK, BLOCK, True)],
                '/home/sub/moved': first, '/home/' + ODD: [(CHUNK // 4, 100, True)], '/home/.snapshots/first/sub/big': big,
                '/home/.snapshots/first/renamed': first, '/home/.snapshots/first/' + ODD: [(CHUNK // 4, 100, True)]}
        for i in range(SNAPSHOTS):
            live.update({f'/home/sub/.snapshots/s{i}/big': big, f'/home/sub/.snapshots/s{i}/moved': first})
        want = {(path, False): r for path, r in live.items()} | {('/home/deleted', True): [(BLOCK, BLOCK, True)]}
        doc = damaged(c)
        assert ranges(doc) == want and doc['complete'], sorted(set(map(str, ranges(doc).items())) ^ set(map(str, want.items())))
        assert all(f.get('snapshot', '') == f['path'].partition('/.snapshots/')[2].split('/')[0] for f in doc['files']), doc
        said = c.tercet('damaged', check=False).stdout
        assert '/link\n  bytes 0 to 4095 (4 KiB): lost' in said.replace('4.0 KiB', '4 KiB') and '\x1b' not in said, said
        wait_until('a problem', lambda: any('tercet damaged' in p['cure'] for p in c.status()['problems']))
        gateway = Gateway(c)
        gateway.start()
        job = wait_until('the gateway', lambda: (r := gateway.curl('/api/v1/damaged'))[0] in (200, 202) and json.loads(r[2]))
        if 'href' in job:
            job = wait_until('its job', lambda: gateway.json(job['href']).get('result'))
        assert ranges(job) == want
        status, _, body = gateway.request('GET', '/files/link')
        assert status == 500 and b'tercet damaged' in body, body
        assert gateway.ask('GET', '/files/link', Range='bytes=%d-%d' % (BLOCK, CHUNK)) == 206

        c.daemons['storage-3'].stop()
        doc = damaged(c)
        assert doc['unanswered_nodes'] == [3] and not doc['complete'], doc
        assert ranges(doc)['/link', False] == [(at, n, False) for at, n, _ in big], doc
        c.daemons['storage-3'].start()
        wait_until('the same list after a restart', lambda: ranges(damaged(c)) == want, 60, 0.5)

        for fault in faults:  # The disk of one node returns the right bytes again.
            flip(c, *fault, nodes=(2,))
        c.tercet('scrub', check=False, timeout=120)
        wait_until('no damaged files', lambda: not damaged(c)['files'], 60, 0.5)
    return 0


if __name__ == '__main__':
    sys.exit(main())
