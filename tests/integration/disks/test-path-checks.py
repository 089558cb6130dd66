#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""`tercet scrub PATH` and `tercet verify PATH` read everything that is stored for a path and nothing else, or say what they left out.

With the argument `previous`, the servers and the mount are those of the previous release.
"""
import glob
import itertools
import json
import os
import random
import shutil
import subprocess
import sys
from pathlib import Path

import suite
from cluster import BUILD, Cluster, Mount, have_root, isolate_mounts, need_fuse, program, wait_until
from fragments import fragment_files, replica_bytes
from released import PREVIOUS, format_with, need_release, with_programs_of
from released_classes import add_class, disks
from s3 import Client, S3Gateway, make_key
from s3_versions import mark_deleted, set_versioning, upload

suite.declare(runs={'': '', 'previous': ''})

KIB, MIB = 1 << 10, 1 << 20
COMMANDS = 'scrub', 'verify'
FRESH_BLOCKS = itertools.count(1)  # A repaired block stays in the journal for a while, and is not read from its file.
MANY = 150  # more than a page of HISTORY_LIST


def ask(c, status, *args):
    done = c.tercet('--json', *map(str, args), check=False, timeout=300)
    assert done.returncode == status, (args, done.stdout)
    return json.loads(done.stdout)


def put(path, size=256 * KIB, at=0, flags=0):
    """Returns the inode number."""
    path.parent.mkdir(parents=True, exist_ok=True)
    fd = os.open(path, os.O_WRONLY | os.O_CREAT | flags)
    os.pwrite(fd, random.randbytes(size), at)
    os.fsync(fd)
    os.close(fd)
    return path.stat().st_ino


def snapshot(directory, name):
    (directory / '.snapshots' / name).mkdir()


def flip(path, block=0):
    with open(path, 'r+b') as f:
        byte = os.pread(f.fileno(), 1, block * 4 * KIB)[0]
        os.pwrite(f.fileno(), bytes([byte ^ 1]), block * 4 * KIB)


def chunk_file(c, ino, index=0):
    pattern = '%s/data/*/[0-9a-f]*-%x-%x-*' % (c.data('storage-2'), ino, index)
    path, = wait_until('the chunk file ' + pattern, lambda: [p for p in glob.glob(pattern) if os.path.getsize(p)], 60)
    return path


def counts(**places):
    return dict.fromkeys(('live', 'snapshot', 'trash', 'version'), 0) | places


def both_find(c, path, expected, others=()):
    """@expected maps each file's name and place to its inode. Corruption in the inodes @others must go unnoticed."""
    wait_until('all replicas', lambda: c.tercet('verify', str(path), timeout=300), 300)
    for ino in others:
        flip(chunk_file(c, ino))
    for command in reversed(COMMANDS):
        block = next(FRESH_BLOCKS)
        for ino in expected.values():
            flip(chunk_file(c, ino), block)
        if command == 'verify':
            doc = ask(c, 1, 'verify', path)
            named = {(str(path), 'live')} if doc.get('damaged') else set()
            assert named | {(f['file'], f['place']) for f in doc['bad_files']} == {(str(p), place) for p, place in expected}, doc
            assert not doc['alike']
            wait_until('the repairs', lambda: c.tercet('verify', str(path)), 60)
        else:
            doc = ask(c, 0, 'scrub', path)
            assert (doc['found'], doc['repaired'], doc['left']) == (len(expected), len(expected), 0), doc
        assert not doc['left_out'], doc
    for ino in others:
        flip(chunk_file(c, ino))


@suite.case
def history(c, mount):
    home = mount / 'home'
    top = home / 'top'
    c.tercet('trash', 'keep', str(mount), 'off')
    found = {(home / '.snapshots/first/top/earlier', 'snapshot'): put(top / 'earlier')}
    snapshot(home, 'first')
    shutil.rmtree(top)  # The snapshot has another directory at this path.

    found[top / 'sub/live', 'live'] = put(top / 'sub/live')
    os.link(top / 'sub/live', top / 'sub/second-name')
    found[top / 'clone', 'live'] = put(home / 'source', MIB)
    c.tercet('clone', str(home / 'source'), str(top / 'clone'))
    for directory, name in (home, 'above'), (top, 'own'), (top / 'sub', 'below'):
        ino = put(top / 'sub' / name)
        snapshot(directory, name)
        (top / 'sub' / name).unlink()
        found[(top / 'sub/.snapshots/below' if name == 'below' else top / '.snapshots' / name / 'sub') / name, 'snapshot'] = ino
    found[top / 'moved-in/.snapshots/elsewhere/old', 'snapshot'] = put(home / 'away/old')
    others = [put(home / 'neighbor')]
    snapshot(home, 'elsewhere')
    (home / 'away/old').unlink()
    (home / 'away').rename(top / 'moved-in')
    os.sync()

    c.tercet('trash', 'keep', str(mount), '1d')
    found[top / 'deleted', 'trash'] = put(top / 'deleted')
    (top / 'deleted').unlink()
    found[top / 'sub/tree/deep/file', 'trash'] = put(top / 'sub/tree/deep/file')
    shutil.rmtree(top / 'sub/tree')
    found[top / 'truncated', 'trash'] = put(top / 'truncated')
    os.truncate(top / 'truncated', 0)
    others.append(put(home / 'deleted-neighbor'))
    (home / 'deleted-neighbor').unlink()
    both_find(c, top, found, others)
    for command in COMMANDS:
        assert ask(c, 0, command, top)['checked'] == counts(live=3, snapshot=5, trash=3)
        assert ask(c, 0, command, '--no-history', top)['checked'] == counts(live=3)
        assert ask(c, 0, command, top / '.snapshots/own')['checked'] == counts(live=3)
    print('ok: the history of a directory')

    file = mount / 'single/file'
    found = {(file.parent / '.snapshots/s/file', 'snapshot'): put(file)}
    others = [put(file.parent / 'other')]
    snapshot(file.parent, 's')
    (file.parent / 'other').unlink()
    file.rename(mount / 'renamed')
    found[file, 'trash'] = put(file)
    file.unlink()
    found[file, 'live'] = put(file)
    both_find(c, file, found, others)
    print('ok: the history of a file')


@suite.case
def shadowed(c, mount):
    """A nearer snapshot has the same name, and the path of the directory has changed since the farther one was taken."""
    home = mount / 'shadows'
    top = home / 'renamed'
    c.tercet('trash', 'keep', str(mount), 'off')
    (home / 'top').mkdir(parents=True)
    snapshot(home / 'top', 'daily')
    ino = put(home / 'top/file')
    snapshot(home, 'daily')
    (home / 'top/file').unlink()
    both_find(c, home / 'top', {(home / '.snapshots/daily/top/file', 'snapshot'): ino})
    (home / 'top').rename(top)
    both_find(c, top, {(top / '.snapshots/daily (shadowed)/file', 'snapshot'): ino})
    c.tercet('trash', 'keep', str(mount), '1d')
    print('ok: a shadowed snapshot')


@suite.case
def shared(c, mount):
    """Chunks that snapshots and clones share are read once, and listings continue after their first page."""
    top = mount / 'shared'
    put(top / 'image', 4 * MIB)
    for i in range(3):
        snapshot(top, 's%d' % i)
        put(top / 'image', MIB, MIB)
    c.tercet('clone', str(top / 'image'), str(top / 'copy'))
    wait_until('all replicas', lambda: c.tercet('verify', str(top)))
    assert ask(c, 0, 'verify', top)['copies_read'] == ask(c, 0, 'scrub', top)['blocks_read'] == 3 * 256 * (4 + 3)

    top = mount / 'many'
    for i in range(MANY):
        put(top / ('f%d' % i), 10)
    snapshot(top, 'all')
    for i in range(MANY):
        put(top / ('f%d' % i), 10)
        (top / ('f%d' % i)).unlink()
    for i in range(MANY):
        put(top / 'counter', 10)
        snapshot(top, 'n%d' % i)
    wait_until('all replicas', lambda: c.tercet('verify', str(top), timeout=300), 300)
    assert ask(c, 0, 'scrub', top)['checked'] == counts(live=1, snapshot=2 * MANY - 1, trash=MANY)
    print('ok: shared data and long listings')


@suite.case
def versions(c, mount):
    key = make_key(c, 'owner', '--role=write', '--directory=/s3')
    gateway = S3Gateway(c).start_serving(key)
    client, bucket = Client(gateway, key), mount / 's3/vault'
    client.request('PUT', '/vault').expect()
    set_versioning(client, 'vault').expect()
    inos = {}
    for name in 'dir/key', 'dir/pruned/key', 'other':
        upload(client, '/vault/' + name, random.randbytes(256 * KIB))
        inos[name] = (bucket / name).stat().st_ino
    upload(client, '/vault/dir/key', b'newer')
    mark_deleted(client, '/vault/dir/pruned/key')
    for i in range(MANY + 1):
        upload(client, '/vault/other', b'%d' % i)
    for path, names in (mount / 's3', list(inos)), (bucket / 'dir', ['dir/key', 'dir/pruned/key']), (bucket / 'dir/key', ['dir/key']):
        both_find(c, path, {(bucket / name, 'version'): inos[name] for name in names}, [inos[n] for n in inos if n not in names])
    assert ask(c, 0, 'scrub', bucket / 'other')['checked'] == counts(live=1, version=MANY + 1)

    file = mount / 'dropped/tree/deep/file'  # The gateway deletes a tree whole, so its directories keep their entries.
    ino = put(file)
    assert gateway.request('DELETE', '/files/dropped/tree?recursive')[0] == 204
    both_find(c, mount / 'dropped', {(file, 'trash'): ino})
    gateway.stop()
    print('ok: noncurrent versions, and a tree that was deleted whole')


@suite.case
def share(c, mount):
    """The snapshots above a share do not contain it."""
    c.tercet('key', 'add', 'tenant', '--dir=/tenant')
    file = mount / 'tenant/file'
    ino = put(file)
    snapshot(mount, 'root')
    file.unlink()
    both_find(c, file.parent, {(file, 'trash'): ino})
    (mount / '.snapshots/root').rmdir()
    print('ok: a share')


def coded(c, path):
    """Creates a file that exists only in stripes, and returns its fragments."""
    ino = put(path, 2 * MIB)
    c.tercet('class', 'set', 'archive', str(path.parent), '--wait', timeout=300)
    wait_until('the stubs', lambda: replica_bytes(disks(c).values(), ino) == 0, 180)
    return [f.path for f in fragment_files(disks(c)) if f.key.inode == ino]


def trailers(c, file):
    """The data stays readable even if all trailers are corrupt."""
    def paths():
        return [f.path for f in fragment_files(disks(c)) if f.key.inode == file.stat().st_ino]

    intact = {Path(path).read_bytes() for path in paths()}
    for command in COMMANDS:
        for path in paths():
            flip(path, os.path.getsize(path) // (4 * KIB) - 1)
        if command == 'scrub':
            doc = ask(c, 0, command, file)
            assert (doc['found'], doc['repaired'], doc['undecodable_bytes']) == (3, 3, 0), doc
        else:
            doc = ask(c, 1, command, file)
            assert (doc['storage']['bad_fragments'], doc['storage']['unreadable_bytes'], doc['lost']) == (3, 0, 0), doc
        assert {Path(path).read_bytes() for path in paths()} == intact
    ask(c, 0, 'verify', file)


@suite.case
def fragments(c, mount, has_history):
    top = mount / 'archive'
    add_class(c, BUILD)
    files = [coded(c, top / name) for name in ('live', 'old')]
    if has_history:
        snapshot(top, 's')
        put(top / 'old', 4 * KIB, flags=os.O_TRUNC)
    intact = Path(files[0][0]).read_bytes()
    flip(files[0][0])
    flip(files[1][1])
    doc = ask(c, 0, 'scrub', top)
    assert (doc['fragments_read'], doc['found'], doc['repaired']) == (6, 2, 2), doc
    assert any(Path(f.path).read_bytes() == intact for f in fragment_files(disks(c)))
    assert ask(c, 0, 'scrub', top)['found'] == 0
    if has_history:
        trailers(c, top / 'live')

    for path in coded(c, top / 'lost'):
        flip(path)
    doc = ask(c, 1, 'scrub', '--no-wait', top)
    assert [f['file'] for f in doc['bad_files']] == [str(top / 'lost')] and doc['left'] == 3 and doc['undecodable_bytes'], doc
    assert [f['file'] for f in ask(c, 1, 'verify', top)['bad_files']] == [str(top / 'lost')]
    print('ok: fragments')


@suite.case
def old_servers(c, mount):
    put(mount / 'old/file')
    wait_until('all replicas', lambda: c.tercet('verify', str(mount / 'old')))
    for command in COMMANDS:
        assert [x['code'] for x in ask(c, 0, command, mount / 'old')['left_out']] == 2 * ['version_mismatch']
        text = c.tercet(command, str(mount / 'old/file')).stdout
        assert 'NOT CHECKED: its snapshots, trash and versions' in text and 'on storage nodes older than 0.5.0' in text, text
    assert ask(c, 0, 'verify', mount / 'old')['copies_from_memory'] == 3 * 64
    print('ok: servers of the previous release')


@suite.case
def names(c, mount):
    top = mount / 'names'
    put(top / 'file')
    os.mkfifo(top / 'fifo')
    (top / 'link').symlink_to(mount)
    (mount / 'shortcut').symlink_to(top)
    fd = os.open(top, os.O_RDONLY)
    for _ in range(20):  # The path exceeds PATH_MAX.
        os.mkdir(250 * 'd', dir_fd=fd)
        parent, fd = fd, os.open(250 * 'd', os.O_RDONLY, dir_fd=fd)
        os.close(parent)
    os.close(os.open('deep', os.O_CREAT, dir_fd=fd))
    os.close(fd)
    wait_until('all replicas', lambda: c.tercet('verify', str(top)))
    for command in COMMANDS:
        assert ask(c, 0, command, mount / 'shortcut')['checked'] == counts(live=2)
        assert 'not a regular file' in c.tercet(command, str(top / 'fifo'), check=False).stdout
    print('ok: links, special files and long paths')


def left_out(doc):
    return {os.path.basename(x['path']): x['code'] for x in doc['left_out']}


@suite.case
def obstacles(c, mount):
    top = mount / 'obstacles'
    for name in 'closed/file', 'covered/file', 'covered-file', 'private', 'z':
        put(top / name)
    wait_until('all replicas', lambda: c.tercet('verify', str(top)))
    subprocess.run(['mount', '-t', 'tmpfs', 'tmpfs', top / 'covered'], check=True)
    subprocess.run(['mount', '--bind', c.conf, top / 'covered-file'], check=True)
    for command in COMMANDS:
        doc = ask(c, 1, command, top)
        assert left_out(doc) == {'covered': 'refused', 'covered-file': 'refused'} and doc['checked'] == counts(live=3), doc
    subprocess.run(['umount', top / 'covered', top / 'covered-file'], check=True)

    (top / 'closed').chmod(0o700)
    (top / 'private').chmod(0o600)
    os.chmod(c.dir, 0o755)
    shutil.chown(c.key, user=65534)
    binary = shutil.copy(program('tercet'), c.dir)
    for command in COMMANDS:
        done = subprocess.run([binary, '--config=' + c.conf, '--json', command, top], user=65534, group=65534, extra_groups=[],
                              capture_output=True, check=False, timeout=120)
        doc = json.loads(done.stdout)
        assert left_out(doc) == {'closed': 'permission_denied', 'private': 'permission_denied'}, done
        assert done.returncode == 1 and doc['checked'] == counts(live=3), done
    shutil.chown(c.key, user=0)
    print('ok: other mounts and missing permissions')


@suite.case
def deleted_chunk_file(c, mount):
    """The node still has the file open, and could read it until its next restart."""
    file = mount / 'unlinked/file'
    ino = put(file)
    wait_until('all replicas', lambda: c.tercet('verify', str(file)))
    os.unlink(chunk_file(c, ino))
    doc = ask(c, 0, 'scrub', file)
    assert (doc['found'], doc['repaired']) == (64, 64), doc
    assert Path(chunk_file(c, ino)).read_bytes() == file.read_bytes()
    print('ok: a chunk file that was deleted')


@suite.case
def journal(c, mount):
    """A node serves recent writes from memory, while their only copy on its disk is in the journal."""
    file = mount / 'recent/file'
    put(file)
    wait_until('all replicas', lambda: c.tercet('verify', str(file)))
    assert ask(c, 0, 'verify', file)['copies_from_memory'] == 0
    put(file, 4 * KIB)
    wait_until('all replicas', lambda: c.tercet('verify', str(file)))
    block = file.read_bytes()[:4 * KIB]
    assert ask(c, 0, 'verify', file)['copies_from_memory'] == 3
    assert '3 block replicas may have come from journals' in c.tercet('verify', str(file)).stdout
    path, = wait_until('the record', lambda: [p for p in Path(c.data('storage-2')).glob('journal/*.seg') if block in p.read_bytes()])
    flip(path, -(-path.read_bytes().index(block) // (4 * KIB)))
    doc = ask(c, 0, 'scrub', file)
    assert (doc['found'], doc['repaired']) == (1, 1), doc
    assert ask(c, 0, 'scrub', file)['found'] == 0
    assert doc['index_files_left_out'] is True, doc
    assert "Not checked: the nodes' index files" in c.tercet('scrub', str(file)).stdout
    print('ok: a corrupt journal record')


@suite.case
def failing_node(c, mount):
    top = mount / 'failing'
    path = chunk_file(c, put(top / 'file'))
    (top / 'file').unlink()
    node = c.daemons['storage-2']
    node.stop()
    assert ask(c, 1, 'scrub', top)['unanswered']
    assert ask(c, 1, 'verify', top)['bad_files'][0]['unanswered']

    os.unlink(path)
    os.mkdir(path)  # The node cannot open it, which is not a corrupt block.
    node.start()
    put(mount / 'probe')
    wait_until('node 2 to return', lambda: c.tercet('verify', str(mount / 'probe')), 60)
    assert 'INCOMPLETE' in c.tercet('scrub', str(top), check=False).stdout
    print('ok: a node that is down, or cannot open a chunk')


def main():
    need_fuse()
    previous = need_release(PREVIOUS) if sys.argv[1:] == ['previous'] else None
    root = have_root('other mounts and users')
    if root:
        isolate_mounts()
    with Cluster(metas=1, cluster_conf='pg_count=16') as c:
        mount = Mount(c, os.path.join(c.dir, 'mnt'), 'allow_other' if root else '')
        c.mounts.append(mount)
        for daemon in [*c.daemons.values(), mount] if previous else ():
            with_programs_of(daemon, previous)
        c.start(format=not previous)
        if previous:
            format_with(c, previous)
        c.wait_healthy()
        top = Path(mount.mount().path)
        if previous:
            old_servers(c, top)
            fragments(c, top, False)
            return
        for case in history, shadowed, shared, versions, share, names, deleted_chunk_file, journal:
            case(c, top)
        if root:
            obstacles(c, top)
        fragments(c, top, True)
        failing_node(c, top)


if __name__ == '__main__':
    main()
