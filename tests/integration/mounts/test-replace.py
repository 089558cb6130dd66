#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests that a file has either its old or its new content if the client dies while replacing it without fsync, by rename or by truncation.
"""
import errno, os
import suite
from cluster import Cluster, need_fuse, wait_until

suite.declare('synced ram')

OLD, NEW = b'old\n' * 3000, b'new\n'
MANY = ['file%d' % i for i in range(12)]


def write(path, data):
    with open(path, 'wb') as f:
        f.write(data)


def saved(path):
    write(path, OLD)
    with open(path, 'rb') as f:
        os.fsync(f.fileno())


def content(path):
    with open(path, 'rb') as f:
        return f.read()


def renamed(d, other):
    """Through a temporary name, the names of both in one directory or in two; by the writer or by another mount."""
    os.mkdir(d + '/dir')
    saved(d + '/conf')
    saved(d + '/here')
    saved(d + '/there')
    write(d + '/conf.tmp', NEW)
    os.rename(d + '/conf.tmp', d + '/conf')
    write(d + '/dir/tmp', NEW)
    os.rename(d + '/dir/tmp', d + '/here')
    write(d + '/there.tmp', NEW)
    os.rename(other + '/there.tmp', other + '/there')
    return {'conf': [NEW], 'here': [NEW], 'there': [NEW]}


def anew(d, other):
    """Cut and written in place, as by `echo new >conf`. The daemon dies at once: nothing of it may have been told yet, or all. Between
    the two is a moment in which the file is empty: one of many may meet it."""
    for name in MANY:
        write('%s/%s' % (d, name), NEW)
    return {name: [OLD, NEW, b''] for name in MANY}


def killed(c, other, what):
    """@what works in a mount of its own, which is killed as soon as it has returned."""
    m = c.mount('hurt')
    expected, empty = what(m.path, other), 0
    m.kill()
    for name, contents in expected.items():
        is_now = wait_until('read of ' + name, lambda name=name: [content('%s/%s' % (other, name))], 60)[0]
        empty += not is_now
        # Promise: atomic-replace, rewrite-in-place
        assert is_now in contents, '%s: %s holds %d bytes: %r' % (what.__name__, name, len(is_now), is_now[:20])
    assert empty <= len(expected) // 2, '%s: %d of %d are empty' % (what.__name__, empty, len(expected))
    m.abort()
    print('ok: %s' % what.__name__)


def seen(a, b):
    """A cut is seen by others at once, whether anything follows it or not, and remains when it is closed."""
    saved(a + '/log')
    with open(a + '/log', 'wb') as f:
        assert os.stat(b + '/log').st_size == 0 and content(b + '/log') == b''
        f.write(NEW)
        f.flush()
        assert content(b + '/log') == NEW == content(a + '/log')
        f.truncate(0)
        assert os.stat(a + '/log').st_size == 0
    assert os.stat(b + '/log').st_size == 0
    print('ok: seen')


def room(d):
    """More than there is cannot be allocated; what is there already needs no room."""
    free = os.statvfs(d)
    with open(d + '/large', 'wb') as f:
        try:
            os.posix_fallocate(f.fileno(), 0, 2 * free.f_bavail * free.f_frsize)
            raise AssertionError('there is no such room')
        except OSError as e:
            assert e.errno == errno.ENOSPC, e
        assert os.fstat(f.fileno()).st_size == 0
        os.posix_fallocate(f.fileno(), 0, 1 << 20)
        assert os.fstat(f.fileno()).st_size == 1 << 20
    print('ok: room')


def main():
    need_fuse()
    with Cluster() as c:
        c.start()
        other = c.mount('other').path
        for name in MANY:
            saved('%s/%s' % (other, name))
        os.truncate(other + '/' + MANY[0], len(OLD))
        wait_until('cuts can be held', lambda: c.status_of(c.leader())['level'] >= 5)
        killed(c, other, renamed)
        killed(c, other, anew)
        seen(other, c.mount('third').path)
        room(other)


if __name__ == '__main__':
    main()
