#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""`tercet damaged` names exactly the files and ranges that have no intact replica: under each hard link, in clones, snapshots and the
trash, but not where another replica or a newer version has the data. It tells lost data from data on a node that is down,
and from unconfirmed data, which `tercet damaged accept` makes readable."""
import ctypes
import ctypes.util
import errno
import glob
import json
import os
import pathlib
import shutil
import struct
import sys

import suite
from cluster import Cluster, fails_with, need_fuse, wait_until
from gateway import Gateway

suite.declare()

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


def lose_rows(directory, keys):
    """Overwrites rows in the index of a stopped node."""
    rocks, error = ctypes.CDLL(ctypes.util.find_library('rocksdb')), ctypes.c_char_p()

    def call(name, *args):
        function = getattr(rocks, 'rocksdb_' + name)
        function.restype = ctypes.c_void_p
        result = function(*args)
        assert not error.value, error.value
        return ctypes.c_void_p(result)
    db = call('open', call('options_create'), (directory + '/kv').encode(), ctypes.byref(error))
    for key in keys:
        call('put', db, call('writeoptions_create'), key, ctypes.c_size_t(len(key)), b'junk', ctypes.c_size_t(4), ctypes.byref(error))
    call('flush', db, call('flushoptions_create'), ctypes.byref(error))
    call('close', db)


def accept(c, *args, code=None):
    done = c.tercet('damaged', 'accept', '--json', *args, check=False)
    doc = json.loads(done.stdout[done.stdout.index('{'):])  # An error message precedes the document.
    assert doc.get('code') == code and bool(done.returncode) == bool(code), done
    return doc


def accepts_the_survivor(c, mount):
    """Node 3 misses the writes and gets a new disk, and node 1 loses its rows, so only node 2 knows the files."""
    top, data = pathlib.Path(mount.path, 'late'), os.urandom(CHUNK // 4)
    c.daemons['storage-3'].stop()
    top.mkdir()
    put(top / 'file', data, CHUNK - BLOCK)
    c.tercet('snapshot', 'create', top, 'old')
    c.tercet('clone', top / 'file', top / 'clone')
    put(top / 'file', b'new', CHUNK)
    for name in ('file2', 'rotten'):
        put(top / name, data)
    ino = {name: (top / name).stat().st_ino for name in ('file', 'file2', 'rotten')}
    keys = [struct.pack('>cHQII', b'c', chunk['pg'], ino[name], chunk['index'], 0)
            for name in ino for chunk in json.loads(c.tercet('locate', '--json', top / name, check=False).stdout)['chunks']]
    want = {name: (top / name).read_bytes() for name in ('file', 'clone', '.snapshots/old/file')}
    (top / 'file2').unlink()
    flip(c, ino['rotten'], 0, nodes=(1, 2))
    tables = set(glob.glob(c.data('storage-1') + '/kv/*.sst'))
    c.tercet('verify', top / 'rotten', check=False)  # A failed repair starts a checkpoint, so the journal cannot restore the rows.
    wait_until('a checkpoint', lambda: set(glob.glob(c.data('storage-1') + '/kv/*.sst')) - tables)
    accept(c, '--all', '--yes', code='unreachable')
    mount.umount()
    c.daemons['storage-1'].stop()
    lose_rows(c.data('storage-1'), keys)
    c.daemons['storage-1'].start()
    shutil.rmtree(c.data('storage-3'))
    c.daemons['storage-3'].start()
    mount.mount()

    def listed():
        c.tercet('node', 'replace', '3', '--no-wait', check=False)
        doc = damaged(c)
        return doc['complete'] and len(doc['files']) == 5 and sum(f['size'] - f['unconfirmed_bytes'] for f in doc['files']) == BLOCK
    wait_until('the unconfirmed ranges', listed, 60, 0.2)
    wait_until('the advice', lambda: any(p['code'] == 'pgs_moving' and 'tercet damaged' in p['cure'] for p in c.status()['problems']))
    said = c.tercet('damaged', check=False).stdout
    assert 'tercet damaged accept' in said and said.count(': lost') == 1, said
    assert 'read as zeros' in c.tercet('damaged', 'accept', '/late/', check=False).stdout
    for path in ('/lat', ''):
        accept(c, path, '--yes', code='not_found')
    accept(c, '--all', '--yes', top, code='usage')
    plan = accept(c, '/late/file', code='confirmation_required')
    assert ranges(plan) == {('/late/' + name, False): [(0, CHUNK - BLOCK, False), (CHUNK - BLOCK, len(data), False)] for name in want}, plan
    assert fails_with(errno.EIO, (top / 'file').read_bytes)
    accept(c, '/late/file', '--yes')
    assert all((top / name).read_bytes() == content for name, content in want.items())
    assert set(ranges(damaged(c))) == {('/late/file2', True), ('/late/rotten', False)}
    flip(c, ino['rotten'], BLOCK, nodes=(2,))  # Only the repair finds this.
    accept(c, '--all', '--yes', code='corrupt')
    assert ranges(damaged(c)) == {('/late/rotten', False): [(0, 2 * BLOCK, True)]} and fails_with(errno.EIO, (top / 'rotten').read_bytes)
    wait_until('the rebuild', lambda: not c.status_of('meta-1')['pgs']['moving'], 60)


def names_a_growing_file(c, mount):
    """While the file is open, only the storage nodes know its synced size."""
    with open(mount.path + '/growing', 'wb', buffering=0) as f:
        f.write(os.urandom(CHUNK + CHUNK // 4))
        os.fsync(f.fileno())
        flip(c, os.fstat(f.fileno()).st_ino, CHUNK + BLOCK)
        c.tercet('scrub', check=False, timeout=120)
        file, = [file for file in damaged(c)['files'] if file['path'] == '/growing']
        assert [(r['offset'], r['length'], r['lost']) for r in file['ranges']] == [(CHUNK + BLOCK, BLOCK, True)], file
        assert CHUNK + 2 * BLOCK <= file['size'] <= CHUNK + CHUNK // 4, file


def main():
    need_fuse()
    with Cluster(metas=1, cluster_conf='pg_count=16\nrebuild_after_ms=3600000') as c:
        c.start()
        mount = c.mount()
        top = mount.path
        home = top + '/home'
        os.makedirs(home + '/sub')
        os.makedirs(home + '/a/b')
        wait_until('the storage nodes', lambda: damaged(c)['complete'])
        assert damaged(c) == dict(files=[], corrupt_chunks=0, unanswered_nodes=[], nodes_with_gaps=[], truncated=False, complete=True)
        sizes = {'sub/big': 2 * CHUNK, 'deleted': CHUNK // 4, 'renamed': CHUNK // 4, ODD: CHUNK // 4 + 100, 'repairable': CHUNK // 4}
        sizes['a/b/c'] = CHUNK // 4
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
        shutil.rmtree(home + '/a')
        c.tercet('snapshot', 'create', home, 'first')
        os.rename(home + '/renamed', home + '/sub/moved')
        for i in range(SNAPSHOTS):
            c.tercet('snapshot', 'create', home + '/sub', f's{i}')
        c.tercet('snapshot', 'create', top + '/many', 'unrelated')

        faults = [(ino['sub/big'], 10), (ino['sub/big'], CHUNK + BLOCK), (ino['sub/big'], CHUNK + 2 * BLOCK), (ino['deleted'], BLOCK),
                  (ino['renamed'], 0), (ino[ODD], CHUNK // 4), (ino['a/b/c'], 0)]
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
        want['/home/a/b/c', True] = first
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
        accepts_the_survivor(c, mount)
        names_a_growing_file(c, mount)
    return 0


if __name__ == '__main__':
    sys.exit(main())
