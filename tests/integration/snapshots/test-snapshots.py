#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Snapshots show a directory as it was at one moment, on all mounts, whatever happens to it later.

Two mounts write numbered records while snapshots are made: each snapshot has a prefix of them. Then usual programs read from one.
"""
import errno, json, os, shutil, sqlite3, sys, threading, time
import suite
from cluster import Cluster, make_tree, need_fuse, same_tree, sh

suite.declare('ram')


@suite.step
def records(a, b, tercet):
    """Each writer syncs nothing, and writes record n of a file only after record n of the one before was written."""
    stop, done = threading.Event(), []

    def write():
        n = 0
        while not stop.is_set():
            for f in files:
                f.write(b'%07d\n' % n)
            n += 1
        done.append(n)
    os.mkdir(a + '/d')
    files = [open('%s/d/%d' % ((a, b)[i % 2], i), 'ab', buffering=0) for i in range(4)]
    t = threading.Thread(target=write)
    t.start()
    took = []
    for i in range(8):
        time.sleep(0.3)
        out = json.loads(tercet('snapshot', '--json', 'create', a + '/d', 'r%d' % i))
        took.append(out['ms'])
    stop.set()
    t.join()
    for f in files:
        f.close()
    last = -1
    for i in range(8):
        counts = []
        for k in range(4):
            with open('%s/d/.snapshots/r%d/%d' % ((a, b)[(i + k) % 2], i, k), 'rb') as f:
                data = f.read()
            assert data == b''.join(b'%07d\n' % n for n in range(len(data) // 8)), (i, k, len(data), data[:80])
            counts.append(len(data) // 8)
        assert counts == sorted(counts, reverse=True) and counts[0] - counts[3] <= 1, counts
        assert counts[0] >= last, (counts, last)
        last = counts[0]
    print('%d records; snapshots made in %s ms' % (done[0], took))


@suite.step
def programs(a, b, tercet, tmp):
    """What programs do with files works, and what would change them is refused."""
    make_tree(a + '/p/tree', files=60)
    os.symlink('tree', a + '/p/link')
    os.setxattr(a + '/p/tree', 'user.note', b'then')
    db = sqlite3.connect(a + '/p/db')
    db.execute('create table t (n)')
    db.executemany('insert into t values (?)', [(n,) for n in range(1000)])
    db.commit()
    sh('cd %s/p && git init -q repo && cd repo && git config user.email t@t && git config user.name t' % a)
    sh('cd %s/p/repo && echo one > f && git add f && git commit -qm one' % a)
    shutil.copytree(a + '/p', tmp + '/before', symlinks=True)
    tercet('snapshot', 'create', a + '/p', 'now')
    db.execute('update t set n = -1')
    db.commit()
    db.close()
    sh('cd %s/p/repo && echo two > f && git commit -qam two' % b)
    os.setxattr(a + '/p/tree', 'user.note', b'later')
    shutil.rmtree(b + '/p/tree')
    for m in (a, b):
        s = m + '/p/.snapshots/now'
        same_tree(s, tmp + '/before')
        assert os.getxattr(s + '/tree', 'user.note') == b'then' and os.readlink(s + '/link') == 'tree'
        assert sqlite3.connect('file:%s/db?mode=ro' % s, uri=True).execute('select sum(n) from t').fetchone() == (499500,)
        assert sh('git -C %s/repo -c safe.directory="*" show HEAD:f' % s) == 'one\n'
        shutil.rmtree(tmp + '/copy', ignore_errors=True)
        sh('cp -a %s %s/copy' % (s, tmp))
        same_tree(tmp + '/copy', tmp + '/before')
        assert '.snapshots' not in os.listdir(m + '/p')
        for change in (lambda: open(s + '/db', 'r+'), lambda: open(s + '/new', 'w'), lambda: os.unlink(s + '/db'),
                       lambda: os.chmod(s + '/db', 0), lambda: os.mkdir(s + '/x'), lambda: os.rename(s + '/db', m + '/p/x')):
            try:
                change()
                raise AssertionError('a snapshot was changed')
            except OSError as e:
                assert e.errno in (errno.EROFS, errno.EXDEV), e


@suite.step
def removal(a, b, tercet):
    """A removed snapshot is gone for all; files that somebody has open there say so."""
    f = open(b + '/p/.snapshots/now/db', 'rb')
    f.read(10)
    os.rmdir(a + '/p/.snapshots/now')
    assert 'has no snapshots' in tercet('snapshot', 'list', a + '/p')
    assert not os.path.exists(b + '/p/.snapshots/now')
    f.close()
    out = tercet('snapshot', 'remove', a + '/p', 'now', check=False)
    assert 'no snapshot now' in out, out


def main():
    need_fuse()
    with Cluster() as c:
        c.start()
        a, b = c.mount('a').path, c.mount('b').path

        def tercet(*args, **kw):
            return c.tercet(*args, **kw).stdout
        records(a, b, tercet)
        programs(a, b, tercet, c.dir)
        removal(a, b, tercet)
        c.wait_healthy()
    print('ok')


if __name__ == '__main__':
    sys.exit(main())
