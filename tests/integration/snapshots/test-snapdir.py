#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests trees that contain a directory called .snapshots. A mount with snapdir= can store them, and on any other mount, copying them must
not create snapshots.
"""
import errno
import json
import os
import subprocess
import sys
import suite
from callers import tercet
from cluster import Cluster, fails_with, need_fuse, program, read, same_tree, sh, wait_until, write
from gateway import Gateway

suite.declare('ram')

COPIES = {
    'cp': 'cp -a {tree} {to}',
    'cp-into': 'mkdir {to} && cp -a {tree}/. {to}',
    'rsync': 'rsync -a {tree}/ {to}/',
    'tar': 'mkdir {to} && tar -C {tree} -cf - . | tar -C {to} -xf -',
    'git': 'git clone -q {tree}.git {to} && rm -rf {to}/.git',
}


def make_source(tree):
    os.makedirs(tree + '/.snapshots/1/snapshot')
    os.makedirs(tree + '/pkg/.snapshots/case')
    os.chmod(tree + '/.snapshots/1', 0o777)
    for name in ('.snapshots/1/snapshot/file', 'pkg/.snapshots/TestFoo', 'pkg/.snapshots/case/out', 'pkg/code'):
        write(tree + '/' + name, name)
    git = 'git --git-dir={0}.git --work-tree={0} -c user.name=t -c user.email=t@t'.format(tree)
    sh('git init -q --bare {0}.git && {1} add -A && {1} commit -qm tree'.format(tree, git), cwd=tree)


def snapshots(path):
    return [it['name'] for it in json.loads(tercet('snapshot', 'list', '--json', path))]


def refused(plain, tree):
    for name, command in COPIES.items():
        to = plain.path + '/refused-' + name
        assert subprocess.run(command.format(tree=tree, to=to), shell=True, capture_output=True, timeout=120).returncode != 0, name
        assert snapshots(to) == [] and (not os.path.exists(to + '/pkg') or snapshots(to + '/pkg') == []), name
        sh('rm -rf ' + to)
    assert plain.said('snapdir=NAME') and plain.said('program=rsync')
    mine = plain.path + '/mine'
    os.mkdir(mine)
    sh('mkdir {0}/.snapshots/shell && mkdir -p {0}/.snapshots/parents'.format(mine))
    os.mkdir(mine + '/.snapshots/script', 0o755)
    assert snapshots(mine) == ['shell', 'parents', 'script']


def stored(m, tree):
    for name, command in COPIES.items():
        to = '%s/%s-%s' % (m, os.path.basename(m), name)
        sh(command.format(tree=tree, to=to))
        same_tree(tree, to)
        assert snapshots(to) == [], name


def main():
    need_fuse()
    with Cluster(metas=1) as c:
        plain, renamed, hidden = c.start().mount('plain'), c.mount('renamed', 'snapdir=.past'), c.mount('hidden', 'snapdir=none')
        tree = c.dir + '/tree'
        make_source(tree)
        refused(plain, tree)  # Promise: snapdir-name
        stored(renamed.path, tree)
        stored(hidden.path, tree)

        d = renamed.path + '/renamed-cp'
        assert d + '/.past/s' in tercet('snapshot', 'create', d, 's')
        os.unlink(d + '/pkg/code')
        tercet('trash', 'empty', d)
        assert '/.past/s/' in tercet('versions', d + '/pkg/code')
        tercet('mount', '--upgrade', renamed.path)  # The next daemon has the same option.
        same_tree(tree, d + '/.past/s')
        for name in ('.snapshots', 'none', '.past'):
            assert fails_with(errno.ENOENT, os.stat, hidden.path + '/mine/' + name)
        assert 'snapdir=none' in tercet('snapshot', 'create', hidden.path + '/mine', 'x', status=1)

        # Elsewhere a stored directory hides the snapshot directory.
        d = plain.path + '/renamed-cp'
        assert os.listdir(d + '/.snapshots') == ['1'] and read(d + '/pkg/.snapshots/TestFoo') == 'pkg/.snapshots/TestFoo'
        for verb, name in (('create', '2'), ('remove', '1')):
            assert 'hides its snapshots' in tercet('snapshot', verb, d, name, status=1)
        assert os.listdir(d + '/.snapshots') == ['1'] and snapshots(d) == ['s']
        g = Gateway(c)
        g.start()
        wait_until('gateway', lambda: g.request('GET', '/files/renamed-cp/pkg/.snapshots/TestFoo')[2] == b'pkg/.snapshots/TestFoo', 60)

        for value in ('', '.', '..', 'a/b', 'x' * 256):
            r = subprocess.run([program('tercet-fuse'), '--config=' + c.conf, '-o', 'snapdir=' + value, c.dir + '/none'],
                               capture_output=True, text=True, timeout=60)
            assert r.returncode == 2 and 'expected a file name' in r.stderr, r
    print('ok')


if __name__ == '__main__':
    sys.exit(main())
