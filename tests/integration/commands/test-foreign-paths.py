#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Every command that takes a path on a mount refuses one that is on another filesystem, and changes nothing there or in the cluster."""
import contextlib
import json
import os
import sys
import suite
from callers import tercet
from cluster import Cluster, need_fuse, need_root, program, sh, write
from powerfs import PowerFs

suite.declare()

# {d} is a foreign directory with the file f, and {m} is a directory on the Tercet mount.
COMMANDS = '''
snapshot create {d} new
snapshot remove {d} theirs
snapshot restore {d} theirs
snapshot list {d}
snapshot schedule {d}
snapshot schedule {d} daily=1
trash list {d}
trash restore {d}/gone
trash restore {m}/gone --to={d}
trash empty {d}
trash keep {d} 1d
versions {d}/f
versions {d}/f --restore=1h
clone {d} {m}/new
clone {d}/f {m}/new
clone {m} {d}/new
clone {m}/f {d}/new
clone {d}/f {d}/new
usage {d}
quota set {d} --bytes=1G
quota remove {d}
scrub {d}
scrub {d}/f
locate {d}/f
explain {d}/f
verify {d}/f
'''.strip().splitlines()


def check(c, d, m):
    os.makedirs(d + '/.snapshots/theirs', exist_ok=True)
    write(d + '/f', 'data')
    before = sh('find %s/ %s | sort' % (d, m))
    for line in COMMANDS:
        r = c.tercet(*line.format(d=d, m=m).split(), check=False)
        assert r.returncode == 1 and 'is not on a Tercet mount' in r.stdout, (d, line, r.stdout)
    for command in (['umount'], ['mount', '--upgrade']):  # These take a mount point.
        assert 'Tercet' in tercet(*command, d, status=1), (d, command)
    assert sh('find %s/ %s | sort' % (d, m)) == before


def upgrade_all(c, count):
    """`mount --upgrade --all` tries every mount once. Its mount table is forged, and lists plain directories, each of them twice."""
    dirs = ['%s/plain/%d' % (c.dir, i) for i in range(count)]
    for d in dirs:
        os.makedirs(d)
    write(c.dir + '/table', 2 * ''.join('1 1 0:%d / %s rw - fuse.tercet tercet rw\n' % row for row in enumerate(dirs)))
    said = tercet('-m', 'sh', '-c', 'mount --bind "$1" /proc/$$/mountinfo && exec "$0" mount --upgrade --all', program('tercet'),
                  c.dir + '/table', command='unshare', status=1)
    assert said.count('cannot be upgraded') == count, said


def bind_mounts(c, top):
    """A bind mount of the same filesystem is not foreign, so commands that walk a tree include what is below it."""
    sub = top + '/tree/sub'
    os.makedirs(sub)
    for name in ('kept', 'deleted'):
        write(sub + '/' + name, 'data')
    os.unlink(sub + '/deleted')
    sh('sync %s && mount -i --bind %s %s' % (sub, sub, sub))
    try:
        assert sub + '/kept' in c.tercet('lock', 'show', '--recursive', top + '/tree').stdout
        c.tercet('trash', 'restore', top + '/tree')
        assert sorted(os.listdir(sub)) == ['deleted', 'kept']
    finally:
        sh('umount -i ' + sub)


def main():
    need_fuse()
    need_root('mounting tmpfs')
    with Cluster(metas=1) as c, contextlib.ExitStack() as cleanup:
        top = c.start().mount('m').path
        m = top + '/ours'
        for path in (m, top + '/below', c.dir + '/local'):
            os.mkdir(path)
        write(m + '/f', 'data')
        write(m + '/gone', 'data')
        os.mkdir(m + '/.snapshots/s')
        os.unlink(m + '/gone')
        os.symlink(c.dir + '/local', top + '/link')
        sh('mount -t tmpfs -o size=1m none %s/below' % top)
        cleanup.callback(sh, 'umount -l %s/below' % top)
        other = PowerFs(c.dir + '/fuse')
        cleanup.callback(other.close)
        os.mkdir(other.path + '/d')
        for d in (c.dir + '/local', top + '/link', top + '/below', other.path + '/d'):
            check(c, d, m)
        bind_mounts(c, top)
        upgrade_all(c, 200)
        with Cluster(metas=1) as second:  # These commands send inode numbers to the cluster of the configuration.
            d = second.start().mount('m').path
            write(d + '/f', 'data')
            for line in COMMANDS[COMMANDS.index('usage {d}'):]:
                r = c.tercet(*line.format(d=d).split(), check=False)
                assert r.returncode == 1 and 'different Tercet cluster' in r.stdout, (line, r.stdout)
        assert not json.loads(c.tercet('quota', 'list', '--json').stdout)
    print('ok')


if __name__ == '__main__':
    sys.exit(main())
