#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""After an older dump is loaded, every file that may differ is named, and no data is deleted before the operator accepts."""
import json
import os
import sqlite3
import stat
import subprocess

import suite
from bank import Bank, balances
from cluster import Cluster, need_fuse, need_root, wait_until

suite.declare()

MIB = 1 << 20
USER = 4321
NODES = 'storage-1', 'storage-2', 'storage-3'


def put(path, data, mode='wb'):
    with open(path, mode) as f:
        f.write(data)
        f.flush()
        os.fsync(f.fileno())


def get(path):
    with open(path, 'rb') as f:
        return f.read()


def add_rows(path, n=1000):
    """Returns the number of rows."""
    db = sqlite3.connect(path)
    try:
        db.execute('create table if not exists t(a)')
        db.executemany('insert into t values(?)', [('x' * 100,)] * n)
        db.commit()
        assert db.execute('pragma integrity_check').fetchone() == ('ok',)
        return db.execute('select count(*) from t').fetchone()[0]
    finally:
        db.close()


def salvage(c, *args):
    return json.loads(c.tercet('salvage', '--json', *args, timeout=180).stdout)


def chunks(c):
    s = c.status()
    leader = next((m['status'] for m in s['members'] if m['answers'] and m['status']['id'] == s['leader']), {})
    return [node['chunks'] for node in leader.get('stores', [])]


def await_chunks(c, n):
    wait_until('%d chunks on each node' % n, lambda: chunks(c) == [n] * len(NODES), 180, 0.2)


def load(c):
    c.empty_members()
    return c.tercet('meta', 'load', c.dir + '/dump', '--as-dumped', timeout=180).stdout


@suite.step
def nothing_differs(c, m):
    put(m.path + '/same', b'same')
    m.umount()
    c.tercet('meta', 'dump', c.dir + '/dump')
    assert 'may differ' not in load(c)
    c.wait_healthy()
    assert salvage(c, '--accept') == {'state': 'none', 'files': [], 'deleted_files': 0}
    assert os.listdir(m.mount().path) == ['same']


def lose_changes(c, m):
    """Returns the content of the file that the dump does not know."""
    os.chdir(m.path)
    os.mkdir('lost+found', 0o700)
    os.chown('lost+found', USER, USER)
    os.mkdir('many')
    add_rows('accounts.db')
    for name in 'overwritten', 'shortened', 'deleted', 'truncated', 'deleted-later':
        put(name, b'a' * 20000)
    put('sparse', b'a')
    os.truncate('sparse', 5 * MIB)
    os.chdir('/')
    m.umount()
    c.tercet('meta', 'dump', c.dir + '/dump')

    os.chdir(m.mount().path)
    add_rows('accounts.db')
    put('overwritten', b'b' * 10, 'r+b')
    put('shortened', b'short')
    os.truncate('truncated', 4096)
    created = os.urandom(2 * MIB + 17)
    put('created', created)
    for i in range(300):  # more than one page of chunks, and more than one entry
        with open('many/%d' % i, 'w', encoding='ascii') as f:
            f.write(str(i))
    await_chunks(c, 8 + 3 + 300)
    os.unlink('deleted')  # Trims are applied in order, so this is the last one.
    os.chdir('/')
    m.umount()
    await_chunks(c, 7 + 3 + 300)
    return created


def without_quorum(c, m):
    """The cluster holds everything while it cannot compare."""
    for name in NODES[1:]:
        c.daemons[name].kill()
    assert 'IS NOT COMPLETE: too few storage nodes' in load(c)
    assert any('cannot be compared' in p['what'] for p in c.problems())
    os.unlink(m.mount().path + '/deleted-later')
    assert 'lost+found.1' not in os.listdir(m.path)  # This mount caches the directory.
    c.daemons['meta-1'].kill()
    for name in ('meta-1',) + NODES[1:]:
        c.daemons[name].start()


def check_findings(c, m, created):
    report = salvage(c)
    nameless = [f['path'] for f in report['files'] if f['reason'] == 'nameless']
    named = {f['path']: f for f in report['files'] if f['reason'] != 'nameless'}
    assert {path: f['reason'] for path, f in named.items()} == {
        '/accounts.db': 'modified', '/overwritten': 'modified', '/shortened': 'modified', '/deleted': 'missing',
        '/truncated': 'missing'}, named
    assert report['state'] == 'waiting' and get(m.path + named['/overwritten']['copy']) == get(m.path + '/overwritten')
    assert sorted(get(m.path + path) for path in nameless) == sorted([created] + [b'%d' % i for i in range(300)])
    assert get(m.path + named['/shortened']['copy']) == b'short'
    put(c.dir + '/copy.db', get(m.path + named['/accounts.db']['copy']))
    assert add_rows(c.dir + '/copy.db', 0) == 2000
    return report


@suite.step
def findings(c, m):
    created = lose_changes(c, m)
    without_quorum(c, m)
    report = check_findings(c, m, created)
    assert 'accounts.db  (newer version: ' in c.tercet('salvage').stdout
    assert any('--accept' in p['cure'] and p['severity'] == 'warning' for p in c.problems())

    lost = m.path + '/lost+found.1'
    assert os.listdir(m.path + '/lost+found') == [] and len(os.listdir(lost)) == 304
    assert (os.stat(lost).st_mode, os.stat(lost).st_uid) == (stat.S_IFDIR | 0o700, 0)
    for path, status in (m.path, 0), (lost, 2):
        assert subprocess.run(['ls', path], user=USER, capture_output=True, check=False).returncode == status

    c.tercet('scrub', timeout=180)
    await_chunks(c, 310)
    put(m.path + '/shortened', b'after the restore', 'r+b')
    await_chunks(c, 311)  # Each generation of a chunk counts.
    assert [f['path'] for f in salvage(c, '--accept')['files']] == [f['path'] for f in report['files']]
    await_chunks(c, 310)  # the file that was deleted after the restore
    c.wait_healthy()
    put(m.path + '/accounts.db', b'garbage')
    c.tercet('scrub', timeout=180)
    m.umount()
    m.mount()
    copies = {f['path']: get(m.path + f.get('copy', f['path'])) for f in report['files']}
    assert created in copies.values() and copies['/shortened'] == b'short' and copies['/accounts.db'] == get(c.dir + '/copy.db')

    for name in os.listdir(lost):
        os.unlink(lost + '/' + name)
    await_chunks(c, 6)


@suite.step
def databases(c, m):
    """Each database has a journal in the dump. Two of these are deleted afterwards, and two are in use when their process crashes."""
    top, other = m.path + '/banks', c.mount('other')
    os.mkdir(top)
    c.tercet('trash', 'keep', top, '1d')  # The nodes keep the data of deleted journals.
    committed, hot = Bank(top + '/committed').begin(0, 1), Bank(top + '/hot').run('pragma cache_size=1').begin(0, 1)
    closed, live = (Bank(top + name, 'wal').move(0, 1) for name in ('/closed', '/live'))
    for name in os.listdir(other.path + '/banks'):  # This ends the write leases, so that no size is recovered after the restore.
        get(other.path + '/banks/' + name)
    other.umount()
    c.tercet('meta', 'dump', c.dir + '/dump')

    committed.run('commit').move(1, 5).close()
    closed.close()
    Bank(closed.path, 'wal').move(1, 5).close()
    live.run('pragma wal_checkpoint').move(1, 5).run('update t set pad = zeroblob(9000)').crash()
    hot.run('update t set money = 0').crash()
    m.umount()
    assert 'Outdated SQLite journals' in load(c)
    m.mount()
    files = {os.path.basename(f['path']): f for f in salvage(c, '--accept')['files']}
    assert {name for name, f in files.items() if f['reason'] == 'journal'} == {
        'committed-journal.stale', 'closed-wal.stale', 'closed-shm.stale'}, files
    both = {0: 900, 5: 1100}
    assert [balances(bank.path) for bank in (committed, closed, live, hot)] == [both, both, both, {}]
    assert balances(m.path + files['committed']['copy']) == both


def main():
    need_fuse()
    need_root('another user')
    with Cluster(metas=1, trash=False, cluster_conf='pg_count=4') as c:
        os.chmod(c.dir, 0o755)
        m = c.start().mount(options='allow_other')
        for case in suite.chosen(nothing_differs, findings, databases):
            case(c, m)
            print('ok:', case.__name__, flush=True)


if __name__ == '__main__':
    main()
