#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests file handles, as NFS servers use them.

A handle must stay valid for as long as its file exists: on every mount, even one that has never looked the file up, and after a remount. On
the mount of a subdirectory, no handle may lead above that directory.
"""
import errno, os, sys
import suite
from cluster import Cluster, need_fuse
from handles import content, handle_of, opened, place

suite.declare('sanitized ram')


def main():
    need_fuse()
    with Cluster() as c:
        c.start()
        a, b = c.mount('a'), c.mount('b')
        os.makedirs(a.path + '/top/dir/sub')
        os.makedirs(a.path + '/elsewhere/deep')
        for name in ('top/dir/sub/file', 'elsewhere/file', 'gone'):
            with open(a.path + '/' + name, 'w') as f:
                f.write(name)
        names = ('top/dir/sub/file', 'top/dir/sub', 'top/dir', 'elsewhere', 'elsewhere/deep', 'gone', '.')
        h = {name: handle_of(a.path + '/' + name) for name in names}

        # On a mount that has not looked at any of them, and on one that begins anew.
        for m in (a, b, a):
            assert content(m.path, h['top/dir/sub/file']) == 'top/dir/sub/file'
            assert place(m.path, h['top/dir/sub']) == (m.path + '/top/dir/sub', ['file'])
            assert place(m.path, h['elsewhere/deep']) == (m.path + '/elsewhere/deep', [])
            assert place(m.path, h['.'])[0] == m.path
            if m is b:
                a.umount()
                a.mount()

        # Through a handle it is the file: written here, read there; moved, it stays good.
        fd = opened(b.path, h['top/dir/sub/file'], os.O_WRONLY | os.O_TRUNC)
        os.write(fd, b'new')
        os.close(fd)
        os.rename(a.path + '/top/dir/sub/file', a.path + '/top/file')
        assert content(a.path, h['top/dir/sub/file']) == 'new'
        os.rename(a.path + '/top/file', a.path + '/top/dir/sub/file')

        # Removed: stale, on the mount that did it and on others, though one has it open.
        with open(b.path + '/gone'):
            os.unlink(a.path + '/gone')
            assert opened(a.path, h['gone']) == -errno.ESTALE
        assert opened(b.path, h['gone']) == -errno.ESTALE

        # A subdirectory: what is in it, and no directory that is not.
        b.umount()
        b.args.remove('--config=' + c.conf)
        servers = ','.join(line.split('//')[1].strip() for line in open(c.conf) if line.startswith('endpoint='))
        b.args[-1:-1] = ['-o', 'key=' + c.key, ','.join(servers.split(',')[:3]) + ':/top']
        b.mount()
        assert place(b.path, h['top/dir/sub']) == (b.path + '/dir/sub', ['file'])
        assert content(b.path, h['top/dir/sub/file']) == 'new'
        for name in ('elsewhere', 'elsewhere/deep'):
            assert opened(b.path, h[name]) == -errno.ESTALE, name
        assert place(b.path, handle_of(b.path))[0] == b.path
        inside = handle_of(b.path + '/dir/sub/file')
        assert content(a.path, inside) == 'new'
        for m in (a, b):
            m.umount()
    return 0


if __name__ == '__main__':
    sys.exit(main())
