#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests that `tercet usage` agrees with a walk of the tree after files are written, linked, truncated, moved and deleted, and after a
change of leaders.
"""
import json, os, stat, sys
import suite
from cluster import Cluster, make_tree, need_fuse, wait_until

suite.declare('ram')


def usage(c, *dirs):
    return [(d['bytes'], d['files'], d['directories']) for d in json.loads(c.tercet('usage', '--json', *dirs).stdout)]


def walked(top):
    seen, total, files, dirs = set(), 0, 0, 0
    for d, names, others in os.walk(top):
        for name in names + others:
            st = os.lstat(os.path.join(d, name))
            if stat.S_ISDIR(st.st_mode):
                dirs += 1
            elif st.st_ino not in seen:
                seen.add(st.st_ino)
                files += 1
                total += st.st_size if stat.S_ISREG(st.st_mode) else 0
    return total, files, dirs


def same(c, *tops):
    """Sizes are committed a moment after the writing."""
    wait_until('sums as they are', lambda: usage(c, *tops) == [walked(t) for t in tops], 30, 0.2)


def main():
    need_fuse()
    with Cluster(metas=3, storages=3) as c:
        c.start()
        m = c.mount()
        a, b = m.path + '/a', m.path + '/b'
        os.mkdir(b)
        wait_until('counted', lambda: 'in 0 files and 0 directories' in c.tercet('usage', b).stdout)
        make_tree(a, files=300)
        same(c, m.path, a, b)
        with open(a + '/grows', 'wb') as f:
            f.write(b'x' * 100000)
            os.fsync(f.fileno())
            same(c, a)
            f.truncate(5)
        for i in range(3):
            os.link(a + '/grows', '%s/link%d' % (b, i))
        same(c, m.path, a)
        os.unlink(a + '/grows')     # what is left is counted where it has names
        same(c, m.path, a, b)
        os.mkdir(b + '/deep')
        os.rename(a, b + '/deep/a')
        same(c, m.path, b, b + '/deep', b + '/deep/a')
        leader = c.leader()
        c.daemons[leader].kill()
        same(c, m.path, b, b + '/deep')
        c.daemons[leader].start()
        for wrong, why in ((b + '/none', 'No such file'), (b + '/link0', 'not a directory'), ('/proc', 'not on a Tercet mount')):
            r = c.tercet('usage', wrong, check=False)
            assert r.returncode == 1 and why in r.stdout, r.stdout
        os.unlink(b + '/link1')
        same(c, m.path, b)
    return 0


if __name__ == '__main__':
    sys.exit(main())
