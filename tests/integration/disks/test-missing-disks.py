#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests storage nodes that start before their disks are mounted.

They must wait, report the missing disk, and resume once it is mounted. A node whose disk is lost starts empty only when an operator says
so.
"""
import os, shutil, sys
import suite
from cluster import Cluster, make_tree, need_fuse, same_tree, wait_until

suite.declare('heavy')


def stores(c):
    """Node -> id of its store."""
    return {s['node']: s['store'] for s in c.status_of(c.leader())['stores'] if s['state'] != 'replaced'}


def waiting(c):
    """Nodes that wait with an empty directory, and what is said about them."""
    return {n['node']: n['what'] + ': ' + n['cure'] for n in c.status_of(c.leader())['newcomers']}


def main():
    need_fuse()
    with Cluster(metas=1, cluster_conf='pg_count=64\nrebuild_after_ms=3600000\n') as c:
        nodes = ['storage-1', 'storage-2', 'storage-3']
        tree = make_tree(c.dir + '/source', files=100)
        m = c.start().mount()
        shutil.copytree(tree, m.path + '/tree', symlinks=True)
        m.umount()
        c.wait_healthy(60)
        before = stores(c)

        for name in nodes:
            c.daemons[name].kill()
            os.rename(c.data(name), c.data(name) + '.disk')
            os.mkdir(c.data(name))
        for name in nodes:
            c.daemons[name].start()
        wait_until('all wait', lambda: len(waiting(c)) == 3, 60)
        for node, text in waiting(c).items():
            assert 'started with an empty data directory ' + c.data('storage-%d' % node) in text and 'its disk is mounted' in text, text
        r = c.tercet('node', 'replace', '1', check=False)
        assert r.returncode == 1 and 'keep the old disk' in r.stdout, r.stdout
        assert stores(c) == before
        print('ok: without their disks they wait')

        pids = [c.daemons[name].proc.pid for name in nodes]
        for name in nodes:  # as if it was mounted over the directory
            os.rename(c.data(name), c.data(name) + '.below')
            os.rename(c.data(name) + '.disk', c.data(name))
        c.wait_healthy(60)
        assert stores(c) == before and not waiting(c)
        assert [c.daemons[name].proc.pid for name in nodes] == pids and all(c.daemons[name].alive() for name in nodes)
        m.mount()
        same_tree(tree, m.path + '/tree')
        m.umount()
        print('ok: with them they go on, and nothing is missing')

        r = c.tercet('node', 'replace', '2', check=False)
        assert r.returncode == 1 and 'is up' in r.stdout, r.stdout
        c.daemons['storage-2'].kill()
        wait_until('it is down', lambda: [s for s in c.status_of(c.leader())['stores'] if s['node'] == 2 and s['state'] == 'down'], 30)
        r = c.tercet('node', 'replace', '2', check=False)
        assert r.returncode == 1 and 'node 2 is not waiting with an empty data directory' in r.stdout, r.stdout
        shutil.rmtree(c.data('storage-2'))
        os.mkdir(c.data('storage-2'))
        c.daemons['storage-2'].start()
        wait_until('it waits', lambda: 'tercet node replace 2' in waiting(c)[2], 60)
        assert stores(c) == before
        c.tercet('node', 'replace', '2')
        c.wait_healthy(60)
        assert stores(c)[2] != before[2]
        c.daemons['storage-1'].kill()
        m.mount()
        same_tree(tree, m.path + '/tree')
        m.umount()
        print('ok: a lost disk is replaced by an operator\'s word')
    return 0


if __name__ == '__main__':
    sys.exit(main())
