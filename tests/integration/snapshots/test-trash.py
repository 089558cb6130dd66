#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests the trash on real mounts.

One command must restore a deleted directory completely, with its names, owners, modes, times, extended attributes, links and data. Ordinary
users can see and restore only their own files. The trash must survive leader changes, a restart of all daemons, the load of a dump and the
death of a mount, and it must give up space when a storage node needs it for new writes.
"""
import contextlib, json, os, shutil, stat, subprocess, time
import suite
from callers import tercet_as
from cluster import Cluster, need_fuse, need_root, repeats, sh, wait_until
from gateway import Gateway

suite.declare()

USER = 1234


def describe(top):
    """Everything that can be seen of a tree, but for inode numbers: these only say which names are one file."""
    seen, out = {}, {}
    for path, dirs, files in os.walk(top):
        for name in ['.', *dirs, *files]:
            full = os.path.normpath(os.path.join(path, name))
            if name != '.' and os.path.isdir(full) and not os.path.islink(full):
                continue
            s, rel = os.lstat(full), os.path.relpath(full, top)
            it = [stat.filemode(s.st_mode), s.st_uid, s.st_gid, s.st_mtime_ns,
                  {a: os.getxattr(full, a, follow_symlinks=False) for a in os.listxattr(full, follow_symlinks=False)}]
            if stat.S_ISLNK(s.st_mode):
                it.append(os.readlink(full))
            elif stat.S_ISREG(s.st_mode):
                with open(full, 'rb') as f:
                    it += [s.st_size, s.st_nlink, f.read()]
                if s.st_nlink > 1:
                    seen.setdefault(s.st_ino, set()).add(rel)
            out[rel] = it
    return out, sorted(map(sorted, seen.values()))


def trash(*args, user=None, check=True):
    r = tercet_as(user, 'trash', *args, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=300)
    assert not check or r.returncode == 0, (args, r.stdout)
    return r


def listed(path, *args):
    return {i['path']: i for i in json.loads(trash('list', path, '--json', *args).stdout)['removed']}


def refused(words, *args, **kw):
    r = trash(*args, check=False, **kw)
    assert r.returncode == 1 and words in r.stdout, (args, r.returncode, r.stdout)


def includes(most=repeats(1200)):
    """What is in /usr/include, but for the largest directories there if all that would take minutes."""
    size = {n: sum(1 + len(f) for _, _, f in os.walk('/usr/include/' + n)) for n in os.listdir('/usr/include')}
    while sum(size.values()) > most and not os.environ.get('TERCET_ALL_INCLUDES'):
        del size[max(size, key=size.get)]
    return ' '.join('/usr/include/' + n for n in sorted(size))


@suite.case
def wrong_folder(c):
    """The tree of /usr/include, removed on another mount than it is restored on."""
    m = c.mount('behind', options='names=behind')
    top = m.path + '/include'
    os.mkdir(top)
    sh('cp -a %s %s' % (includes(), top), timeout=550)
    some = os.path.join(top, 'stdio.h')
    os.link(some, top + '/a second name')
    os.chown(some, USER, USER)
    os.setxattr(top, 'user.note', b'mine')
    os.mkdir(top + '/empty', 0o700)
    open(top + '/.keep', 'w').close()
    sh('sync -f %s' % m.path)
    time.sleep(1.1)                         # an empty file is kept only if it is a second old
    os.utime(top, ns=(10**18, 10**18 + 5))
    before = describe(top)
    other = c.mount('other')
    sh('rm -rf %s/include' % other.path)
    assert not os.path.exists(top)
    what = listed(m.path)['include']
    assert what['type'] == 'directory' and abs(what['files'] - sum(1 for v in before[0].values() if v[0][0] != 'd')) == 0, what
    print(trash('restore', top).stdout.strip())
    after = describe(top)
    assert after[1] == before[1], 'hard links'
    for name in sorted(set(before[0]) | set(after[0])):
        assert after[0].get(name) == before[0].get(name), (name, str(before[0].get(name))[:300], str(after[0].get(name))[:300])
    assert os.path.exists(other.path + '/include/stdio.h')
    sh('cmp /usr/include/stdlib.h %s/stdlib.h' % top)
    other.umount()
    m.umount()
    print('ok: %d names are back' % len(before[0]))


@suite.case
def names(m):
    """A name that is taken again, a parent that is gone, too, an older state of a file."""
    d = m.path + '/names'
    os.makedirs(d + '/sub/deep')
    for i in range(3):
        with open(d + '/f.new', 'w') as f:
            f.write('state %d' % i)
            f.flush()
            os.fsync(f.fileno())
        os.rename(d + '/f.new', d + '/f')
        time.sleep(1.1)
    with open(d + '/sub/deep/g', 'w') as f:
        f.write('g')
        f.flush()
        os.fsync(f.fileno())
    refused('already exists', 'restore', d + '/f')
    trash('restore', d + '/f', '--to=' + d + '/f.old')
    assert open(d + '/f.old').read() == 'state 1' and open(d + '/f').read() == 'state 2'
    oldest = [i for i in json.loads(trash('list', d, '--json').stdout)['removed'] if i['path'] == 'f']
    trash('restore', d + '/f', '--id=%d' % oldest[-1]['id'], '--to=' + d + '/f.older')
    assert open(d + '/f.older').read() == 'state 0'
    time.sleep(1.1)
    shutil.rmtree(d + '/sub')
    refused('sub was deleted too', 'restore', d + '/sub/deep/g')
    trash('restore', d + '/sub/deep/g', '--to=' + d)
    assert open(d + '/g').read() == 'g'
    trash('restore', d + '/sub')
    assert os.listdir(d + '/sub/deep') == []
    refused('not in the trash', 'restore', d + '/never')
    assert trash('list', d, '--since=x', check=False).returncode == 2
    assert trash('burn', d, check=False).returncode == 2
    refused('is not on a Tercet mount', 'list', '/')
    print('ok: names that are taken, parents that are gone')


@suite.case
def users(m):
    """Only the owner of a directory and root; nobody sees names that he could not have read."""
    d = m.path + '/home'
    os.mkdir(d)
    os.chown(d, USER, USER)
    os.mkdir(d + '/theirs', 0o700)          # root's
    for name in ('mine', 'theirs/secret'):
        with open(d + '/' + name, 'w') as f:
            f.write(name)
            f.flush()
            os.fsync(f.fileno())
    time.sleep(1.1)
    os.unlink(d + '/mine')
    os.unlink(d + '/theirs/secret')
    assert set(listed(d)) == {'mine', 'theirs/secret'}
    heading, *rows = trash('list', d).stdout.splitlines()[:3]
    assert {row[heading.index('PATH'):] for row in rows} == {'mine', 'theirs/secret'}, (heading, rows)
    assert 'secret' not in trash('list', d, user=USER).stdout and 'mine' in trash('list', d, user=USER).stdout
    refused('only its owner', 'list', d, user=USER + 1)
    refused('only its owner', 'restore', d + '/mine', user=USER + 1)
    refused('only its owner', 'keep', d, '7d', user=USER + 1)
    trash('restore', d + '/mine', user=USER)
    assert open(d + '/mine').read() == 'mine'
    assert '7 days' in trash('keep', d, '7d', user=USER).stdout
    trash('keep', d, 'off')
    os.unlink(d + '/mine')
    assert set(listed(d)) == {'theirs/secret'}
    trash('keep', d, 'inherit')
    for name, owner in ('a', USER), ('b', 0), ('c', USER):  # One refused directory does not keep the others from being emptied.
        os.mkdir(f'{d}/{name}', 0o755)
        os.chown(f'{d}/{name}', owner, owner)
        os.mkfifo(f'{d}/{name}/f')
        os.unlink(f'{d}/{name}/f')
    refused('1 entry was not deleted', 'empty', d, user=USER)
    assert set(listed(d)) == {'theirs/secret', 'b/f'}
    trash('empty', d)
    assert not listed(d)
    print('ok: users')


@suite.case
def lasts(c, m):
    """Leaders change, all daemons restart, the mount that removed it dies."""
    with open(m.path + '/precious', 'wb') as f:
        f.write(b'x' * 3000000)
        f.flush()
        os.fsync(f.fileno())
    time.sleep(1.1)
    os.unlink(m.path + '/precious')
    m.abort()
    c.daemons[c.leader(120)].kill()
    m = c.mount('again')
    assert 'precious' in listed(m.path)
    for d in c.daemons.values():
        d.kill()
    for d in c.daemons.values():
        d.start()
    c.leader(120)
    trash('restore', m.path + '/precious')
    with open(m.path + '/precious', 'rb') as f:
        assert f.read() == b'x' * 3000000
    os.unlink(m.path + '/precious')
    print('ok: it lasts')
    return m


@suite.case_after('lasts')
def dumped(c, m):
    """A dump has the trash, too."""
    c.tercet('meta', 'dump', c.dir + '/dump')
    m.abort()
    c.restore(c.dir + '/dump')
    m = c.mount('loaded')
    trash('restore', m.path + '/precious')
    with open(m.path + '/precious', 'rb') as f:
        assert f.read() == b'x' * 3000000
    print('ok: dump and load')


@suite.case
def over_http(c, m):
    """The gateway lists and restores, and removes a directory whole."""
    g = Gateway(c)
    g.start_healthy()
    assert g.put('/files/web/a/deep/f', b'x' * 5000) == 201 and g.put('/files/web/b', b'y') == 201
    time.sleep(1.1)  # what lived for less than a second may be gone for good
    assert g.ask('DELETE', '/files/web/a?recursive') == 204 and g.ask('DELETE', '/files/web/b') == 204
    assert not os.path.exists(m.path + '/web/a')
    page = g.json('/files/web/?removed')
    assert {e['name']: e['type'] for e in page['entries']} == {'a': 'directory', 'b': 'file'} and page['keep_seconds'] == 86400, page
    assert g.ask('POST', '/files/web/a?restore') == 201 and g.ask('POST', page['entries'][1]['href'] + '?restore') in (201, 404)
    with open(m.path + '/web/a/deep/f') as f:
        assert f.read() == 'x' * 5000
    assert g.ask('POST', '/files/web/never?restore') == 404
    g.stop()
    print('ok: gateway')


@contextlib.contextmanager
def small_stores(size):
    """A cluster whose stores have @size MiB, and its mount."""
    with Cluster(metas=1, storages=3) as c:
        small = [c.data('storage-%d' % i) for i in (1, 2, 3)]
        try:
            for d in small:
                subprocess.run(['mount', '-t', 'tmpfs', '-o', 'size=%dM' % size, 'tmpfs', d], check=True)
            m = c.start().mount()
            c.wait_healthy()
            yield c, m
            m.umount()
        finally:
            for m in c.mounts:
                m.abort()
            for d in c.daemons.values():
                d.kill()
            for d in small:
                subprocess.run(['umount', d], stderr=subprocess.DEVNULL)


def written(path, data):
    with open(path, 'wb') as f:
        f.write(data)
        f.flush()
        os.fsync(f.fileno())


@suite.case
def full():
    """Small stores, on which the trash has taken most: three times their size is written and removed, and nobody hears of it."""
    data, size = os.urandom(4 << 20), 200
    with small_stores(size) as (_, m):
        os.mkdir(m.path + '/docs')
        for name in ('letter', 'docs/letter'):  # they are the oldest entries, and must outlast the churn
            written(m.path + '/' + name, data[:4096])
            os.unlink(m.path + '/' + name)
        for i in range(3 * size // 4):
            written('%s/f%d' % (m.path, i), data)
            os.unlink('%s/f%d' % (m.path, i))
        left = listed(m.path)
        assert len(left) < size // 4 and {'letter', 'docs/letter'} <= set(left), sorted(left)
    print('ok: %d MiB written to stores of %d, %d files are still to be had' % (3 * size, size, len(left)))


@suite.case
def new_cluster():
    """A mount that connected before the storage nodes did has a trash from the first file that it can write."""
    with Cluster(metas=1, storages=3) as c:
        c.daemons['meta-1'].start()
        wait_until('format', c.formatted, 60, 0.2)
        m = c.mount()
        for i in 1, 2, 3:
            c.daemons['storage-%d' % i].start()
        for name in 'first', 'second':
            written(m.path + '/' + name, b'text')
            os.unlink(m.path + '/' + name)
        assert set(listed(m.path)) == {'first', 'second'}, listed(m.path)
    print('ok: the first files of a new cluster are kept')


@suite.case
def nearly_full():
    """Another program makes a store nearly full, which costs nothing. Writes then displace about as much of the trash as they take."""
    data = os.urandom(4 << 20)
    with small_stores(480) as (c, m):
        def free():
            return next(s['free'] for s in c.status_of('meta-1')['stores'] if s['node'] == 1) >> 20
        for i in range(40):
            written('%s/f%d' % (m.path, i), data)
        time.sleep(1.1)  # they are worth keeping
        wait_until('not nearly full yet', lambda: free() > 130)
        for i in range(40):
            os.unlink('%s/f%d' % (m.path, i))
        wait_until('all in the trash', lambda: len(listed(m.path)) == 40)
        with open(c.data('storage-1') + '/other', 'wb') as other:
            def lacks():
                other.write(bytes(min(max((free() - 110) // 3, 1), 16) << 20))
                other.flush()
                return free() < 118  # nearly full: below a quarter
            wait_until('nearly full', lacks, 90, 0.8)
        time.sleep(2)  # some would have gone by now
        assert len(listed(m.path)) == 40
        for i in range(8):
            written('%s/new%d' % (m.path, i), data)
        wait_until('some of it goes', lambda: len(listed(m.path)) < 40)
        time.sleep(3)  # more would have gone by now
        left = len(listed(m.path))
        assert left >= 30, left
        assert [p['severity'] for p in c.problems() if p['code'] == 'expired_early'] == ['warning']
        wait_until('the event', lambda: 'because writes needed the space on storage node 1' in c.tercet('events', '--type=expiry').stdout)
        assert 'tercet_early_expiry_timestamp_seconds{cause="trash_space"} 1' in c.tercet('metrics').stdout
    print('ok: %d of 40 files stay in the trash of a store that was nearly full' % left)


if __name__ == '__main__':
    need_fuse()
    need_root('giving files to other users')
    with Cluster(metas=3, storages=3) as c:
        os.chmod(c.dir, 0o755)
        m = c.start().mount(options='allow_other')
        names(m)
        users(m)
        over_http(c, m)
        wrong_folder(c)
        if suite.selected(lasts):
            m = lasts(c, m)
        dumped(c, m)
    new_cluster()
    full()
    nearly_full()
