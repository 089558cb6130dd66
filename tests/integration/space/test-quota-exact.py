#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""A quota admits exactly what fits, also when the metadata cluster does not know a size yet: after a truncate, before a restore, and
for deleted files that are still open. A write that fits in part is a short write, and writers take turns with other clients."""
import errno, json, mmap, os, subprocess, sys, tempfile, threading
import suite
from callers import run_as
from cluster import Cluster, fails_with, have_root, need_fuse, wait_until

suite.declare('ram')

MIB = 1 << 20
LIMIT = 3 * MIB
MOST = 2500000  # fits once


class Quota:
    """A new directory with a quota; `a` and `b` are its paths on the two mounts."""

    def __init__(self, c, name, limit=LIMIT):
        self.c, self.name = c, name
        self.a, self.b = (os.path.join(m.path, name) for m in c.mounts[:2])
        os.mkdir(self.a)
        c.tercet('quota', 'set', self.a, '--bytes=%d' % limit)

    def listed(self):
        return next(q for q in json.loads(self.c.tercet('quota', 'list', '--json').stdout) if q['directory'] == '/' + self.name)

    def shows(self, named, deleted):
        def figures():
            now, df = self.listed(), os.statvfs(self.b)
            used = (df.f_blocks - df.f_bfree) * df.f_frsize
            return (now['bytes'], now['deleted_bytes']) == (named, deleted) and abs(used - named - deleted) <= df.f_frsize
        wait_until('%d named and %d deleted bytes in %s' % (named, deleted, self.name), figures, 25, 0.2)

    def has_room(self, size, where=None):
        """Exactly @size more bytes fit."""
        path = (where or self.a) + '/probe'
        with open(path, 'xb', 0) as f:
            if size:
                assert f.write(bytes(size + 1)) == size
            assert fails_with(errno.EDQUOT, f.write, b'x')
        os.unlink(path)


def put(path, size):
    with open(path, 'wb') as f:
        f.write(b'x' * size)


@suite.case
def restores(c):
    q = Quota(c, 'restores')
    for name, file in ('f', 'f'), ('d', 'd/f'):
        os.makedirs(os.path.dirname(q.a + '/' + file), exist_ok=True)
        put(q.a + '/' + file, 1)
        os.stat(q.b + '/' + file)  # commits one byte, so that the trash keeps the file
        with open(q.a + '/' + file, 'ab') as f:
            f.write(bytes(MOST - 1))
        subprocess.run(['rm', '-r', q.a + '/' + name], check=True)
        put(q.a + '/g', MOST)
        p = c.tercet('trash', 'restore', q.a + '/' + name, check=False)
        assert p.returncode == 1 and 'quota' in p.stdout.lower(), p
        os.unlink(q.a + '/g')
        c.tercet('trash', 'restore', q.a + '/' + name)
        assert os.stat(q.b + '/' + file).st_size == MOST
        q.has_room(LIMIT - MOST)
        os.unlink(q.a + '/' + file)

    with open(q.a + '/small', 'wb', 0) as f:  # its size fits into the other quota, and its reach would not
        tight = Quota(c, 'restores/tight', 1000)
        f.write(b'x')
        os.stat(q.b + '/small')
        f.write(bytes(2000))
        assert fails_with(errno.EDQUOT, os.rename, q.a + '/small', tight.a + '/small')
        f.truncate(1000)
        os.rename(q.a + '/small', tight.a + '/small')
    print('ok: restores and moves')


@suite.case
def truncates(c):
    q = Quota(c, 'truncates')
    for top in q.a, q.b:
        put(q.a + '/log', MOST)
        os.stat(q.b + '/log')
        with open(top + '/log', 'r+b', 0) as f:
            f.truncate(0)
            q.has_room(LIMIT)
    put(q.a + '/log', MOST)
    os.stat(q.b + '/log')
    with open(q.a + '/log', 'r+b', 0) as f:
        f.truncate(0)
        assert fails_with(errno.EDQUOT, f.truncate, LIMIT + 1)
        assert fails_with(errno.EDQUOT, os.posix_fallocate, f.fileno(), LIMIT, 1)
        os.posix_fallocate(f.fileno(), 0, MOST)
        q.has_room(LIMIT - MOST, q.b)
        f.truncate(0)
        q.shows(0, 0)
    print('ok: truncating an open file')


@suite.case
def short_writes(c):
    q = Quota(c, 'short', 100000)
    data = mmap.mmap(-1, 128 << 10)
    data.write(b'n' * len(data))
    put(c.mounts[0].path + '/source', 2 * MIB)
    for flags in 0, os.O_DIRECT, os.O_APPEND:
        put(q.a + '/f', 8192)
        fd = os.open(q.a + '/f', os.O_RDWR | flags)
        if flags == os.O_DIRECT:  # all or nothing, because the kernel would turn a short write into EIO
            assert fails_with(errno.EDQUOT, os.pwrite, fd, data, 8192) and os.fstat(fd).st_size == 8192
            assert os.pwrite(fd, memoryview(data)[:100000 - 8192], 8192) == 100000 - 8192
        else:
            assert os.pwrite(fd, data, 8192) == 100000 - 8192, flags
        assert fails_with(errno.EDQUOT, os.pwrite, fd, data, 100000)  # Promise: quota-write
        os.close(fd)
        c.tercet('quota', 'set', q.a, '--bytes=200000')
        os.truncate(q.a + '/f', 200000)  # uncovers whatever the page cache has kept of the rest
        for top in q.a, q.b:
            with open(top + '/f', 'rb') as f:
                assert f.read() == b'x' * 8192 + b'n' * (100000 - 8192) + bytes(100000), (flags, top)
        os.unlink(q.a + '/f')
        c.tercet('quota', 'set', q.a, '--bytes=100000')
    with open(c.mounts[0].path + '/source', 'rb') as source, open(q.a + '/copy', 'wb') as f:
        assert os.copy_file_range(source.fileno(), f.fileno(), 2 * MIB) == 100000
        assert fails_with(errno.EDQUOT, os.copy_file_range, source.fileno(), f.fileno(), 2 * MIB)
    print('ok: short writes')


@suite.case
def deleted_files(c):
    q = Quota(c, 'deleted')
    with tempfile.TemporaryFile(dir=q.a, buffering=0) as f:
        assert f.write(bytes(LIMIT + 1)) == LIMIT
        assert fails_with(errno.EDQUOT, f.write, b'x')
        q.shows(0, LIMIT)
        q.has_room(0, q.b)
    q.has_room(LIMIT)

    for cached_on in q.a, q.b:  # nobody has it open
        put(q.a + '/f', MOST)
        with open(cached_on + '/f', 'rb') as f:
            f.read()
        os.unlink(q.a + '/f')
        q.has_room(LIMIT)
    put(q.b + '/f', MOST)  # the other mount still has the write lease
    os.unlink(q.a + '/f')
    q.has_room(LIMIT)

    os.mkdir(q.a + '/d')
    put(q.a + '/d/f', MOST)
    with open(q.b + '/d/f', 'rb') as reader:
        put(c.mounts[0].path + '/large', MOST)
        assert fails_with(errno.EDQUOT, os.rename, c.mounts[0].path + '/large', q.a + '/d/f')
        put(q.a + '/new', 0)
        os.rename(q.a + '/new', q.a + '/d/f')
        os.unlink(q.a + '/d/f')
        os.rmdir(q.a + '/d')
        leader = c.leader()
        c.daemons[leader].kill()
        c.leader()
        q.has_room(LIMIT - MOST)
        c.daemons[leader].start()
        q.shows(0, MOST)
        assert len(reader.read()) == MOST
    q.shows(0, 0)

    put(q.a + '/f', 1)  # a descriptor that does not open the file is a way back to it
    os.stat(q.b + '/f')
    handle = os.open(q.a + '/f', os.O_PATH)
    os.unlink(q.a + '/f')
    with open('/proc/self/fd/%d' % handle, 'r+b', 0) as f:
        assert f.write(bytes(LIMIT + 1)) == LIMIT
    os.close(handle)
    print('ok: deleted files')


@suite.case
def turns(c):
    """Each append extends the file by more than a grant reaches, and the other mount is always waiting for the lease."""
    q = Quota(c, 'turns', 40 * MIB)
    put(q.a + '/f', 0)
    done, finished = threading.Event(), []

    def follow():
        with open(q.b + '/f', 'rb', 0) as f:
            while not done.is_set():
                f.read(MIB)

    def append(top):
        with open(top + '/f', 'ab', 0) as f:
            for _ in range(20):
                f.write(bytes(256 << 10))
            assert fails_with(errno.EDQUOT, f.truncate, 41 * MIB)
        finished.append(top)

    threads = [threading.Thread(target=follow)] + [threading.Thread(target=append, args=(top,)) for top in (q.a, q.b)]
    for t in threads:
        t.start()
    for t in threads[1:]:
        t.join()
    done.set()
    threads[0].join()
    assert len(finished) == 2 and os.stat(q.a + '/f').st_size == 10 * MIB
    print('ok: writers take turns')


@suite.case
def soft_limits(c):
    q = Quota(c, 'soft')
    for limits in ['--soft=4M'], ['--bytes=1M', '--soft=2M'], ['--files=5', '--soft-files=6']:
        p = c.tercet('quota', 'set', q.a, *limits, check=False)
        assert p.returncode == 1 and 'above the hard limit' in p.stdout, p
    assert (q.listed()['hard_bytes'], q.listed()['soft_bytes']) == (LIMIT, 0)
    c.tercet('quota', 'set', q.a, '--bytes=0', '--soft=4M')
    print('ok: a soft limit is not above the hard one')


@suite.case
def setgid(c):
    path = c.mounts[0].path + '/setgid'
    put(path, 1)
    os.chown(path, 0, 3000)
    with open(path, 'r+b') as f:
        for groups, mode in ([], 0o666), ([3001], 0o666), ([3001, 3000], 0o2666):
            os.chmod(path, 0o6666)
            run_as(lambda: os.posix_fallocate(f.fileno(), 0, os.lseek(f.fileno(), 0, os.SEEK_END) + 1), 2001, groups)
            assert os.stat(c.mounts[1].path + '/setgid').st_mode & 0o7777 == mode, groups
    print('ok: fallocate clears setgid for a user outside the group')


def main():
    need_fuse()
    with Cluster() as c:
        c.start()
        c.wait_healthy()
        c.mount('a', 'allow_other' if os.geteuid() == 0 else '')
        c.mount('b')
        if have_root('changing the user'):
            setgid(c)
        for case in suite.chosen(restores, truncates, short_writes, turns, soft_limits, deleted_files):
            case(c)
    return 0


if __name__ == '__main__':
    sys.exit(main())
