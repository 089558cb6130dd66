#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests that a mount survives the death and the upgrade of its FUSE daemon.

The daemon is killed while programs read, write, and hold locks and mappings, and none of them may notice.
"""
import fcntl, os, signal, sqlite3, subprocess, sys, threading, time
import suite
from cluster import Cluster, Mount, make_tree, need_fuse, program, repeats, same_tree, sh, wait_until

suite.declare('synced workers ram')


def kill(m):
    """Returns when another daemon is there."""
    was = wait_until('a daemon', m.served_by, 10, 0.01)
    os.kill(was, signal.SIGKILL)
    wait_until('another daemon', lambda: m.served_by() not in (0, was), 10, 0.01)


KILLS = 12  # a busy machine would come to no end


class Killer(threading.Thread):
    """Kills the daemon again and again, until told to stop."""

    def __init__(self, m, pause=0.7):
        super().__init__(daemon=True)
        self.m, self.pause, self.n, self.ending, self.error = m, pause, 0, threading.Event(), None

    def less_than(self, n):
        if self.error:
            raise self.error
        return self.n < n

    def run(self):
        try:
            while not self.ending.wait(self.pause) and self.n < KILLS:
                kill(self.m)
                self.n += 1
                if self.n % 3:  # else it dies while it takes over, on a slow machine
                    os.statvfs(self.m.path)
        except Exception as e:  # told to who waits
            self.error = e

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.ending.set()
        self.join()
        if self.error:
            raise self.error
        assert self.n > 0


@suite.case
def idle(m):
    os.makedirs(m.path + '/d/e')
    with open(m.path + '/d/f', 'w') as f:
        f.write('content')
    gone = open(m.path + '/d/gone', 'w+')
    gone.write('removed')
    gone.flush()
    os.unlink(m.path + '/d/gone')
    listing = os.scandir(m.path + '/d')
    with open(m.path + '/d/f') as f:
        assert f.read(3) == 'con'
        kill(m)
        assert f.read() == 'tent'
    assert sorted(e.name for e in listing) == ['e', 'f']
    listing.close()
    gone.seek(0)
    assert gone.read() == 'removed'
    gone.close()
    with open(m.path + '/d/f') as f:
        assert f.read() == 'content'


@suite.case
def unsaved(m, other):
    """What write() had taken, in one piece or many, aligned or not; its time; appends."""
    data = os.urandom(3 << 20)
    with open(m.path + '/large', 'wb') as f, open(m.path + '/small', 'wb', 0) as s, open(m.path + '/log', 'a') as log:
        f.write(data)
        for at in range(0, 300000, 1000):
            s.write(data[at:at + 1000])
            log.write('%d\n' % at)
            log.flush()
        os.utime(m.path + '/small', (1e9, 1e9))
        kill(m)
        log.write('end\n')
    for path in m.path, other.path:
        with open(path + '/large', 'rb') as f:
            assert f.read() == data
        with open(path + '/small', 'rb') as f:
            assert f.read() == data[:300000]  # Promise: unsynced-data
        assert os.stat(path + '/small').st_mtime == 1e9
        with open(path + '/log') as f:
            assert f.read() == ''.join('%d\n' % at for at in range(0, 300000, 1000)) + 'end\n'


@suite.case
def locked(m, other):
    """Locks hold: those that the mount keeps itself, and those that others have asked for."""
    files = [open('%s/%s' % (m.path, name), 'w+') for name in ('range', 'whole')]
    fcntl.lockf(files[0], fcntl.LOCK_EX, 10, 5)
    fcntl.flock(files[1], fcntl.LOCK_EX)

    def held(path):
        with open(path + '/range', 'r+') as a, open(path + '/whole', 'r+') as b:
            for lock in lambda: fcntl.lockf(a, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, 7), lambda: fcntl.flock(b, fcntl.LOCK_EX | fcntl.LOCK_NB):
                try:
                    lock()
                    return False
                except BlockingIOError:
                    pass
            fcntl.lockf(a, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, 100)
        return True

    kill(m)
    assert held(other.path)
    kill(m)
    assert held(other.path)
    for f in files:
        f.close()
    assert not held(other.path)


@suite.case
def mapped(m, other):
    """What is written to a mapping, before and after."""
    with open(m.path + '/map', 'w+b') as f:
        f.truncate(1 << 20)
        # A child: whoever touches a page that is being written waits, and cannot be told to stop.
        code = ('import mmap, sys, os\nf = open(sys.argv[1], "r+b")\np = mmap.mmap(f.fileno(), 1 << 20)\n'
                'p[0:5] = b"first"\np.flush()\nprint(1, flush=True)\nsys.stdin.readline()\n'
                'assert p[0:5] == b"first"\np[9000:9006] = b"second"\np.flush()\n')
        child = subprocess.Popen([sys.executable, '-c', code, m.path + '/map'], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert child.stdout.readline() == b'1\n'
        kill(m)
        child.communicate(b'\n', timeout=60)
        assert child.returncode == 0
    with open(other.path + '/map', 'rb') as f:
        data = f.read()
    assert data[:5] == b'first' and data[9000:9006] == b'second' and len(data) == 1 << 20


@suite.case
def copied(m, source):
    with Killer(m) as k:
        n = 0
        while k.less_than(3):
            n += 1
            sh('cp -a %s %s/copy%d' % (source, m.path, n))
    for i in range(n):
        same_tree(source, '%s/copy%d' % (m.path, i + 1))


@suite.case
def committed(m):
    repo = m.path + '/repo'
    git = 'git -C %s -c user.name=t -c user.email=t@t -c gc.auto=0 ' % repo
    sh('git init -q ' + repo)
    with Killer(m) as k:
        n = 0
        while k.less_than(3):
            n += 1
            with open('%s/f%d' % (repo, n), 'w') as f:
                f.write('%d\n' % n * 100)
            sh(git + 'add -A')
            sh(git + 'commit -qm %d' % n)
    assert sh(git + 'fsck --full 2>&1').strip() in ('', 'notice: HEAD points to an unborn branch')
    assert int(sh(git + 'rev-list --count HEAD')) == n
    assert sh(git + 'status --porcelain') == ''


@suite.case
def cloned(m):
    with Killer(m) as k:
        n = 0
        while k.less_than(3):
            n += 1
            sh('git clone -q --no-local %s/repo %s/clone%d' % (m.path, m.path, n))
            assert sh('git -C %s/clone%d status --porcelain' % (m.path, n)) == ''


@suite.case
def removed(m, source):
    for k in range(6):
        sh('cp -a %s %s/gone%d' % (source, m.path, k))
    with Killer(m, 0.4) as k:
        n = 0
        while k.less_than(3):
            sh('rm -r %s/gone%d' % (m.path, n % 6))
            assert not os.path.exists('%s/gone%d' % (m.path, n % 6))
            sh('cp -a %s %s/gone%d' % (source, m.path, n % 6))
            n += 1
    for k in range(6):
        same_tree(source, '%s/gone%d' % (m.path, k))


@suite.case
def transactions(m):
    db = sqlite3.connect(m.path + '/db', timeout=60)
    db.execute('create table t (n integer primary key, v text)')
    with Killer(m) as k:
        n = 0
        while k.less_than(3):
            with db:
                for _ in range(20):
                    n += 1
                    db.execute('insert into t values (?, ?)', (n, 'x' * (n % 1000)))
    assert db.execute('select count(*), sum(length(v)) from t').fetchone() == (n, sum(i % 1000 for i in range(1, n + 1)))
    assert db.execute('pragma integrity_check').fetchone() == ('ok',)
    db.close()


@suite.case
def names(m):
    """Each is made, moved and removed once."""
    d = m.path + '/names'
    os.mkdir(d)
    with Killer(m) as k:
        n = 0
        while k.less_than(3):
            n += 1
            os.close(os.open('%s/a%d' % (d, n), os.O_CREAT | os.O_EXCL))
            os.rename('%s/a%d' % (d, n), '%s/b%d' % (d, n))
            os.mkdir('%s/d%d' % (d, n))
            os.symlink('x', '%s/d%d/l' % (d, n))
            os.unlink('%s/d%d/l' % (d, n))
            os.rmdir('%s/d%d' % (d, n))
    assert len(os.listdir(d)) == n


def upgrade(path, status):
    r = subprocess.run([program('tercet'), 'mount', '--upgrade', path], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                       timeout=60)
    assert r.returncode == status, r
    return r.stdout


@suite.case
def upgraded(c):
    """The installed program is another version; one that cannot go on; and is gone."""
    installed = c.dir + '/tercet-fuse'
    with open(program('tercet-fuse'), 'rb') as f:
        data = f.read()
    version = subprocess.run([program('tercet-fuse'), '--version'], stdout=subprocess.PIPE, text=True, check=True).stdout
    version = version.strip().split(' ', 1)[1]
    newer = '9' + version[1:]

    def install(content):
        with open(installed + '.new', 'wb') as f:
            f.write(content)
        os.chmod(installed + '.new', 0o755)
        os.rename(installed + '.new', installed)

    install(data)
    m = Mount(c, c.dir + '/u')
    m.args = [installed if a == program('tercet-fuse') else a for a in m.args]
    c.mounts.append(m)
    m.mount()
    with open(m.path + '/used', 'w+') as f:
        f.write('before')
        install(data.replace(version.encode() + b'\0', newer.encode() + b'\0'))
        assert 'version %s (previously %s' % (newer, version) in upgrade(m.path, 0)
        f.write(', after')
        f.flush()
        for content in b'#!/bin/sh\nexit 3\n', b'nothing that runs':
            install(content)
            assert 'cannot take over this mount' in upgrade(m.path, 1)
        f.seek(0)
        assert f.read() == 'before, after'
    m.umount()
    assert 'is not a Tercet mount point' in upgrade(c.dir, 1)


def main():
    need_fuse()
    with Cluster() as c:
        c.start()
        a, b = c.mount('a'), c.mount('b')
        source = make_tree(c.dir + '/source', repeats(200))
        for part, *args in suite.chosen((idle, a), (unsaved, a, b), (locked, a, b), (mapped, a, b), (names, a), (copied, a, source),
                                        (upgraded, c), (committed, a), (cloned, a), (removed, a, source), (transactions, a)):
            began = time.monotonic()
            part(*args)
            print(part.__name__, round(time.monotonic() - began, 1), flush=True)
        a.umount()
        b.umount()
    return 0


if __name__ == '__main__':
    sys.exit(main())
