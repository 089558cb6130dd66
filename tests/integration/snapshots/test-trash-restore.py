#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""A restore is complete or names what is missing: interrupted deletions, merging into directories that exist, paths inside deleted
trees, shared directories, and the space of a deep tree. TERCET_MERGE_FILES sets the size of the merged directory.

With the argument "journals", it tests hot and spent SQLite journals instead."""
import json
import os
import pty
import shutil
import sqlite3
import struct
import subprocess
import sys
import time

import suite
from bank import Bank, balances
from callers import tercet_as
from cluster import Cluster, need_fuse, need_root, read_tree, sh, wait_until, write
from gateway import Gateway

suite.declare('ram', runs={'': '', 'journals': ''})

ALICE, BOB, TEAM = 2001, 2002, 3000


def trash(*args, user=None, status=0, **kw):
    r = tercet_as(user, 'trash', *args, **{'stdin': subprocess.DEVNULL, **kw}, capture_output=True, timeout=600)
    assert r.returncode == status, (args, r.returncode, r.stdout, r.stderr)
    return r


def restore(*args, **kw):
    return json.loads(trash('restore', '--json', *args, **kw).stdout)


def listed(path, **kw):
    return sorted(i['path'] for i in json.loads(trash('list', path, '--json', **kw).stdout)['removed'])


def fill(top, files, owner=None):
    for name, text in files.items():
        os.makedirs(os.path.dirname(top + '/' + name), exist_ok=True)
        with open(top + '/' + name, 'w') as f:
            f.write(text)
        if owner:
            os.chown(top + '/' + name, owner, owner)
    return files


@suite.case
def young(m, other):
    """Data that was never written out is kept, with its size."""
    sh('cd %s && echo data >f && rm f' % m.path)
    assert trash('restore', m.path + '/f').stdout.endswith('/f: 5 B\n')
    with open(other.path + '/f') as f:
        assert f.read() == 'data\n'
    sh('cd %s && mkdir young && cd young && echo one >f && echo two >g && mv g f && : >lock && rm lock' % m.path)
    assert listed(m.path + '/young') == ['f']
    restore(m.path + '/young/f', '--to=' + m.path + '/young/old')
    assert read_tree(other.path + '/young') == {'f': 'two\n', 'old': 'one\n'}


@suite.case
def interrupted(m):
    """A program creates files during rm -rf, and creates a directory again that was deleted already."""
    top = m.path + '/project'
    files = fill(top, {'%s/f%d' % (d, i): d + str(i) for d in ('src', 'lib/deep') for i in range(10)})
    for i in range(5):
        os.unlink(top + '/src/f%d' % i)
    shutil.rmtree(top + '/lib')
    files.update(fill(top, {'src/f0': 'newer', 'lib/deep/log': 'log'}))
    shutil.rmtree(top)
    done = restore(top)
    assert read_tree(top) == files
    assert (done['files'], done['bytes'], done['older']) == (len(files), sum(map(len, files.values())), 1), done


@suite.case
def database(m):
    """The journal of a committed transaction does not come back, because SQLite would roll that transaction back."""
    top = m.path + '/database'
    os.mkdir(top)
    db = sqlite3.connect(top + '/db', isolation_level=None)
    db.executescript('create table t (n); insert into t values (1); insert into t values (2)')
    db.close()
    write(top + '/travel-journal', 'no database')
    shutil.rmtree(top)
    assert '-journal' in trash('restore', top).stdout
    assert sorted(os.listdir(top)) == ['db', 'travel-journal']
    db = sqlite3.connect(top + '/db')
    assert db.execute('select count(*) from t').fetchone() == (2,)
    db.close()


def crash_in_transaction(path):
    """Leaves a database with one committed transaction, and with part of another that did not fit into the cache."""
    Bank(path).move(0, 1).run('pragma cache_size=1', 'begin', 'update t set money = money + 1').crash()
    assert os.path.exists(path + '-journal')


def delete(top, names, how):
    for name in names:
        os.unlink(f'{top}/{name}')
    if how == 'deleted':
        os.rmdir(top)


@suite.case
def hot_journals(c, m, other):
    """The journal of a crashed transaction comes back, whichever client has deleted it and in whichever order."""
    orders = ('db-journal', 'db'), ('db', 'db-journal')
    trials = [(via, names, how) for via in (m, other) for names in orders for how in ('deleted', 'emptied')]
    for i, (via, names, how) in enumerate([*trials, (other, ['db-journal'], 'interrupted')]):
        os.mkdir(top := f'{m.path}/hot-{i}')
        crash_in_transaction(top + '/db')
        size = sum(os.path.getsize(f'{top}/{name}') for name in names)
        delete(f'{via.path}/hot-{i}', names, how)
        if how == 'deleted':
            item, = (e for e in json.loads(trash('list', m.path, '--json').stdout)['removed'] if e['path'] == f'hot-{i}')
            assert (item['files'], item['bytes']) == (2, size), item
        restore(top)
        assert balances(top + '/db') == {0: 900, 1: 1100}, (via.path, names, how)
    os.mkdir(top := m.path + '/hot-web')
    crash_in_transaction(top + '/db')
    g = Gateway(c)
    g.start_healthy()
    assert [g.ask('DELETE', '/files/hot-web' + name) for name in ('/db-journal', '/db', '')] == [204] * 3
    g.stop()
    restore(top)
    assert balances(top + '/db') == {0: 900, 1: 1100}


@suite.case
def spent_journals(m, other):
    """A journal stays in the trash if it was committed, or if its database has been modified or replaced since."""
    def committed(top, uri='file:%s/db'):
        db = sqlite3.connect(uri % top, uri=True, isolation_level=None)
        db.execute('pragma cache_size=1')
        db.execute('begin')
        db.execute('update t set money = case id when 2 then 900 when 3 then 1100 else 1000 end')
        write(top.replace(m.path, other.path) + '/neighbor', 'The committing client loses its cache of the directory.')
        db.execute('commit')
        db.close()

    def unlocked(top):
        committed(top, 'file:%s/db?nolock=1')

    def modified(top):
        crash_in_transaction(top + '/db')
        os.unlink(top + '/db-journal')
        shutil.copyfile(top + '/good', top + '/db')

    def replaced(top):
        crash_in_transaction(top + '/db')
        os.unlink(top + '/db-journal')
        os.rename(top + '/good', top + '/db')

    for prepare in committed, unlocked, modified, replaced:
        for how in 'deleted', 'emptied', 'kept':
            name = f'/spent-{prepare.__name__}-{how}'
            os.mkdir(top := m.path + name)
            Bank(top + '/good').move(2, 3).close()
            Bank(top + '/db').close()
            prepare(top)
            delete(other.path + name, [n for n in os.listdir(top) if how != 'kept' or n != 'db'], how)
            restore(top)
            assert not os.path.exists(top + '/db-journal') and balances(top + '/db') == {2: 900, 3: 1100}, name


@suite.case
def write_ahead_logs(m):
    """A log that its database has outlived stays in the trash. One with transactions that the database lacks comes back."""
    for how in 'deleted', 'emptied':
        top = '%s/logs-%s' % (m.path, how)
        os.mkdir(top)
        Bank(top + '/closed', 'wal').move(0, 1).close()
        Bank(top + '/closed').move(1, 5).close()
        Bank(top + '/crashed', 'wal').move(0, 1).crash()
        for name in sorted(os.listdir(top), reverse=True):
            os.unlink(top + '/' + name)
        if how == 'deleted':
            os.rmdir(top)
        restore(top)
        assert 'closed-wal' not in os.listdir(top) and 'closed-wal' in listed(top)
        assert (balances(top + '/closed'), balances(top + '/crashed')) == ({0: 900, 5: 1100}, {0: 900, 1: 1100})


@suite.case
def temporary_names(m):
    """Only the exact name of an unfinished restore is not kept, and a truncate of such a file does not leak its version."""
    top, exact = m.path + '/temporary', '.tercet-restore-0123456789abcdef'
    os.mkdir(top)
    write(top + '/.tercet-restore-notes-2026-1.txt', 'mine')
    os.unlink(top + '/.tercet-restore-notes-2026-1.txt')
    sh('echo x >{0}; sync {0}; : >{0}'.format(top + '/' + exact))
    names = listed(top)
    assert names == [exact, '.tercet-restore-notes-2026-1.txt'], names


@suite.case
def merged(m):
    top = m.path + '/merged'
    fill(top, {'on purpose': 'x', 'edited': 'old', 'new': 'new'})
    os.unlink(top + '/on purpose')
    os.rename(top + '/new', top + '/edited')
    since = int(time.time()) + 1
    files = fill(top, {'f%d' % i: str(i) for i in range(int(os.environ.get('TERCET_MERGE_FILES', 150)))})
    files.update(fill(top, {'a/b/c': 'c', 'a/b/d': 'd', 'kept/e': 'e'}), edited='new')
    os.mkdir(top + '/kept/.snapshots/s')
    wait_until('the next second', lambda: time.time() > since + 0.1)
    sh('cd %s && rm -rf a f* kept/e' % top, timeout=600)
    files.update(fill(top, {'a/b/d': 'mine', 'f1': 'mine'}))
    began = time.time()
    done = restore(top, '--since=' + time.strftime('%Y-%m-%d %H:%M:%S', time.localtime(since)), status=1)
    print('merged %d files in %.1f s' % (done['files'], time.time() - began))
    assert sorted(p['path'] for p in done['missing']) == [top + '/a/b/d', top + '/f1'] and done['files'] == len(files) - 3, done
    assert read_tree(top) == files
    for name in ('a/b/d', 'f1'):
        os.rename(top + '/' + name, m.path + '/moved')
    trash('restore', top + '/a/b/d')  # it is in the deleted directory a, and another a exists
    trash('restore', '.', cwd=top)
    assert read_tree(top) == {**files, 'a/b/d': 'd', 'f1': '1', 'on purpose': 'x'}
    assert listed(top) == ['edited']
    assert 'not in the trash' in trash('restore', top, status=1).stderr


@suite.case
def deleted_whole(c, m):
    """The gateway deletes a tree in one step. Its parts can be listed, restored and merged all the same."""
    top = m.path + '/web'
    files = fill(top, {'a': 'a', 'sub/b': 'b', 'sub/c': 'c', 'sub/deep/d': 'd'})
    g = Gateway(c)
    g.start_healthy()
    assert g.ask('DELETE', '/files/web?recursive') == 204
    g.stop()
    assert listed(top + '/sub') == ['b', 'c', 'deep']
    restore(top + '/sub/b', '--to=' + m.path + '/b')
    with open(m.path + '/b') as f:
        assert f.read() == files.pop('sub/b')
    files.update(fill(top, {'sub/new': 'new'}))
    restore(top)
    assert read_tree(top) == files and 'web' not in listed(m.path)


@suite.case
def shared(m):
    team, sticky, acl, hidden, home = (m.path + '/' + n for n in ('team', 'sticky', 'acl', 'private/open', 'alice'))
    for path, mode in ((team, 0o2770), (sticky, 0o1777), (acl, 0o755), (hidden, 0o777)):
        os.makedirs(path)
        os.chown(path, 0, TEAM)
        os.chmod(path, mode)
        for name, owner in (('a1', ALICE), ('a2', ALICE), ('a3', ALICE), ('secret', BOB)):
            fill(path, {name: name}, owner)
            os.unlink(path + '/' + name)
    os.chmod(m.path + '/private', 0o700)
    os.mkdir(home)
    os.chown(home, ALICE, ALICE)
    entries = ((1, 7, -1), (2, 7, ALICE), (4, 5, -1), (16, 7, -1), (32, 5, -1))
    trash('list', acl, user=ALICE, status=1)
    os.setxattr(acl, 'system.posix_acl_access', struct.pack('<I', 2) + b''.join(struct.pack('<HHi', *e) for e in entries))
    alice = {'user': ALICE, 'groups': [TEAM]}
    for path in (team, sticky, acl):
        assert listed(path, **alice) == ['a1', 'a2', 'a3']
        trash('restore', path + '/secret', status=1, **alice)
        trash('restore', path + '/a1', '--to=' + m.path, status=1, **alice)
        trash('restore', path + '/a1', '--to=%s/%s' % (home, os.path.basename(path)), **alice)
        trash('restore', path + '/a2', **alice)
        trash('keep', path, 'off', status=1, **alice)
        trash('empty', path, **alice)
        assert listed(path) == ['secret'] and read_tree(path) == {'a2': 'a2'}
    os.unlink(sticky + '/a2')
    r = trash('restore', sticky, status=1, **alice)
    assert '1 deleted entry of other users' in r.stderr and 'secret' not in r.stderr and read_tree(sticky) == {'a2': 'a2'}
    trash('list', team, user=ALICE, status=1)
    fill(home, {'mine': 'mine', 'dropbox/f': 'f', 'readonly/f': 'f'}, ALICE)
    os.chmod(home + '/dropbox', 0o733)
    os.unlink(home + '/mine')
    os.unlink(home + '/dropbox/f')
    assert [p['path'] for p in restore(home, status=1, **alice)['missing']] == [home + '/dropbox'] and os.path.exists(home + '/mine')
    trash('list', '.', cwd=hidden, status=1, **alice)
    assert len(listed(hidden)) == 4


@suite.case
def asks_on_a_terminal(m):
    top = m.path + '/asks'
    fill(top, {'f': 'f'})
    os.unlink(top + '/f')
    for answer, status, left in ((b'\n', 1, ['f']), (b'y\n', 0, [])):
        master, terminal = pty.openpty()
        os.write(master, answer)
        assert '[y/N]' in trash('empty', cwd=top, stdin=terminal, status=status).stderr and listed(top) == left
        os.close(master)
        os.close(terminal)


@suite.case
def deep(m, other):
    """Every level is known to another client, and one of them stays open. The file at the bottom is released all the same."""
    def inodes():
        s = os.statvfs(m.path)
        return s.f_files - s.f_ffree
    before = inodes()
    fill(m.path, {'deep/' + 'd/' * 40 + 'f': 'data'})
    assert len(read_tree(other.path + '/deep')) == 1
    held = os.open(other.path + '/deep/d', os.O_RDONLY)
    shutil.rmtree(m.path + '/deep')
    wait_until('the tree is counted', lambda: inodes() >= before + 42)
    began = time.time()
    trash('empty', m.path)
    wait_until('all but the open directory are released', lambda: inodes() <= before + 1, 120)
    print('released 42 levels in %.1f s' % (time.time() - began))
    os.close(held)


def main():
    need_fuse()
    need_root('giving files to other users')
    with Cluster(metas=1, storages=3) as c:
        os.chmod(c.dir, 0o755)
        m, other = c.start().mount(options='allow_other'), c.mount('other')
        if sys.argv[1:] == ['journals']:
            hot_journals(c, m, other)
            spent_journals(m, other)
            return
        deep(m, other)
        young(m, other)
        for case in suite.chosen(interrupted, database, write_ahead_logs, temporary_names, merged, shared, asks_on_a_terminal):
            case(m)
            print('ok:', case.__name__)
        deleted_whole(c, m)


if __name__ == '__main__':
    main()
