#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests snapshots on a machine with many users. Nobody may read through a snapshot what they could not reach when it was taken, and the
different paths to a directory in a snapshot must not disturb each other.
"""
import base64
import ctypes
import errno
import io
import json
import os
import signal
import subprocess
import sys
import tarfile
import suite
from callers import run_as, tercet
from cluster import Cluster, fails_with, may_fail_with, need_fuse, need_root, program, read, sh, wait_until, write
from gateway import Gateway
from handles import handle_of, place

suite.declare('ram')

ALICE, BOB, CAROL, STAFF, GUESTS = 2001, 2002, 2003, 3001, 3002


def readable(path, uid=0, groups=(), binds=()):
    return run_as(lambda: not may_fail_with(errno.EACCES, read, path), uid, groups, binds)


def report_in(parent, setup='true'):
    """Creates @parent/report/notes for Alice, and then runs @setup in @parent."""
    os.makedirs(parent + '/report')
    write(parent + '/report/notes', 'secret')
    sh('chown -R %d . && %s' % (ALICE, setup), cwd=parent)


@suite.case
def moved_out(a, b):
    top = a + '/moved'
    report_in(top + '/private', 'chmod 700 .')
    os.mkdir(top + '/public')
    os.chmod(top + '/public', 0o1777)
    os.mkdir(top + '/.snapshots/night')
    os.mkdir(top + '/private/report/.snapshots/own')
    os.unlink(top + '/private/report/notes')
    os.rename(top + '/private/report', top + '/public/report')
    for m in (a, b):
        for name in ('night', 'own'):
            notes = '%s/moved/public/report/.snapshots/%s/notes' % (m, name)
            assert [readable(notes, uid) for uid in (0, BOB, ALICE, BOB)] == [True, False, True, False], notes
    report = top + '/public/report'
    tercet('trash', 'empty', report)
    assert '.snapshots' in run_as(lambda: tercet('versions', report + '/notes'), ALICE)
    assert '.snapshots' not in run_as(lambda: tercet('versions', report + '/notes', status=1), BOB)
    for source in ('/.snapshots/night', '/.snapshots/night/notes'):
        assert 'Permission denied' in run_as(lambda: tercet('clone', report + source, top + '/public/copy', status=1), BOB)
    # A refusal does not detach the directory from those who work in it, and their cached attributes let nobody else in.
    os.chdir(report + '/.snapshots/night')
    assert read('notes') == 'secret' and not readable('notes', BOB) and not readable(report + '/.snapshots/night/notes', BOB)
    assert os.getcwd() == report + '/.snapshots/night'
    os.chdir('/')
    assert fails_with(errno.EOPNOTSUPP, os.getxattr, report + '/.snapshots/own', 'tercet.ancestors')


@suite.case
def exchanged(a):
    """The directory that is the target of RENAME_EXCHANGE moves as well."""
    top = a + '/exchanged'
    report_in(top + '/private', 'chmod 700 .')
    os.mkdir(top + '/empty')
    os.mkdir(top + '/.snapshots/s')
    assert readable(top + '/private/report/.snapshots/s/notes', ALICE)
    assert ctypes.CDLL(None).renameat2(-100, (top + '/empty').encode(), -100, (top + '/private/report').encode(), 2) == 0
    assert not readable(top + '/empty/.snapshots/s/notes', BOB)


@suite.case
def opened_later(a, b):
    """Each home is opened to everybody after the snapshots. The users who could read the file before are listed."""
    users = {'owner': (ALICE, ()), 'bob': (BOB, ()), 'staff': (CAROL, (GUESTS + 1, STAFF)), 'guest': (CAROL, (GUESTS,))}
    homes = {
        'chmod 700 .': ['owner'],
        'chgrp %d . && chmod 750 .' % STAFF: ['owner', 'staff'],
        'chgrp %d . && chmod 705 .' % GUESTS: ['owner', 'bob', 'staff'],
        'chmod 700 . && setfacl -m u:%d:x,g:%d:x .' % (BOB, GUESTS): ['owner', 'bob', 'guest'],
        'setfacl -m u:%d:-,g:%d:r .' % (BOB, STAFF): ['owner', 'guest'],
        'chmod 700 . && setfacl -m u:%d:x,m:r .' % BOB: ['owner'],
    }
    for i, setup in enumerate(homes):
        report_in('%s/homes/%d' % (a, i), setup)
        os.mkdir('%s/homes/%d/report/.snapshots/own' % (a, i))
    os.mkdir(a + '/homes/.snapshots/all')

    def readers(path):
        return [name for name, who in users.items() if readable(path, *who)]
    for i, expected in enumerate(homes.values()):
        assert readers('%s/homes/%d/report/notes' % (a, i)) == expected  # The kernel agrees with the table.
        sh('setfacl -b . && chmod 755 .', cwd='%s/homes/%d' % (a, i))
        for m, name in ((a, 'own'), (b, 'all')):
            assert readers('%s/homes/%d/report/.snapshots/%s/notes' % (m, i, name)) == expected, (i, name)


@suite.case
def by_acl(a):
    """A user whom only an ACL admits to a directory can read its snapshots, but not take one."""
    top = a + '/acl'
    report_in(top, 'chmod 700 . && setfacl -m u:%d:rwx .' % BOB)
    os.mkdir(top + '/.snapshots/s')
    assert run_as(lambda: (os.listdir(top + '/.snapshots'), read(top + '/.snapshots/s/report/notes')), BOB) == (['s'], 'secret')
    assert run_as(lambda: fails_with(errno.EACCES, os.mkdir, top + '/.snapshots/mine'), BOB)


@suite.case
def volumes(c, a):
    """A container reaches its volume although the parent is closed. It does not see what was moved in from a neighbour."""
    top, box = a + '/volumes', c.dir + '/box'
    for name in ('mine/stays', 'mine/from', 'theirs'):
        report_in(top + '/' + name)
    os.chmod(top, 0o700)
    os.mkdir(top + '/.snapshots/s')
    os.rename(top + '/mine/from/report', top + '/mine/inside')
    os.rename(top + '/theirs/report', top + '/mine/gift')
    os.chmod(top, 0o710)
    binds = [(top + '/mine', box, 'rw')]
    for uid in (0, BOB):
        seen = [readable('%s/%s/.snapshots/s/notes' % (box, name), uid, binds=binds) for name in ('stays/report', 'inside', 'gift')]
        assert seen == [True, True, False], (uid, seen)
    assert readable(top + '/mine/gift/.snapshots/s/notes')
    assert readable(box + '/notes', BOB, binds=[(top + '/mine/stays/report/.snapshots/s', box, 'ro')])

    sub = c.mount('sub')
    sub.umount()
    servers = [line.split('//')[1].strip() for line in open(c.conf) if line.startswith('endpoint=')]
    sub.args[1:-1] = ['-o', 'key=' + c.key, servers[0] + ':/volumes/mine']
    sub.mount()
    seen = [readable('%s/%s/.snapshots/s/notes' % (sub.path, name), BOB) for name in ('stays/report', 'inside', 'gift')]
    assert seen == [True, True, False]
    sh('diff -r %s/.snapshots/s %s/.snapshots/s/mine' % (sub.path, top))


@suite.case_after('moved_out volumes')
def through_gateway(c, a):
    """Uses the trees of volumes() and moved_out()."""
    users = c.dir + '/users'
    for name, directory in (('mine', '/volumes/mine'), ('moved', '/moved/public/report'), ('all', '/')):
        subprocess.run([program('tercet'), 'gateway', '--users=' + users, 'user', name, '--role=write', '--directory=' + directory],
                       input='a-secret\n', text=True, check=True, capture_output=True)
    g = Gateway(c, '--users=' + users)
    g.start()

    def request(user, method, path, **headers):
        login = base64.b64encode(user.encode() + b':a-secret').decode()
        return g.request(method, '/files' + path, Authorization='Basic ' + login, **headers)
    wait_until('gateway', lambda: request('all', 'GET', '/volumes/mine/gift/.snapshots/s/notes')[2] == b'secret', 60)
    for name, allowed in (('stays/report', True), ('inside', True), ('gift', False)):
        assert request('mine', 'GET', '/%s/.snapshots/s/notes' % name)[0] == (200 if allowed else 404), name
        sh('echo more >>%s/volumes/mine/%s/notes' % (a, name))
        assert (b'.snapshots' in request('mine', 'GET', '/%s/notes?versions' % name)[2]) == allowed, name
        with tarfile.open(fileobj=io.BytesIO(request('mine', 'GET', '/%s/.snapshots/?archive=tar' % name)[2])) as archive:
            assert ('.snapshots/s/notes' in archive.getnames()) == allowed, name
        for i, (source, notes) in enumerate((('.snapshots/s', 'notes'), ('.snapshots', 's/notes'))):
            copy = 'copy-%s-%d' % (name[0], i)
            request('mine', 'COPY', '/%s/%s' % (name, source), Destination='/files/' + copy)
            assert os.path.exists('%s/volumes/mine/%s/%s' % (a, copy, notes)) == allowed, (name, source)
    assert [request('moved', 'GET', '/.snapshots/%s/notes' % name)[0] for name in ('night', 'own')] == [404, 404]


@suite.case
def two_paths(a, b):
    home = a.path + '/home'
    for u in range(4):
        os.makedirs('%s/u%d/a/b/c/d/e/f/g' % (home, u))
        write('%s/u%d/a/b/c/d/e/f/g/leaf' % (home, u), 'x')
    os.mkdir(home + '/.snapshots/s')
    look = 'ls -lR %s/u?/.snapshots %s/u?/a/b/.snapshots/s' % (home, home)
    assert len(sh("find %s/.snapshots/s -name leaf -print -exec sh -c '%s >/dev/null' ';'" % (home, look)).split()) == 4
    # Three paths to one directory, and what lies above it on each.
    paths = {'/.snapshots/s/u1/a/b': ['b'], '/u1/.snapshots/s/a/b': ['b'], '/u1/a/b/.snapshots/s': ['s']}
    fds = {path: os.open(home + path, os.O_RDONLY) for path in paths}
    assert len({os.fstat(fd).st_ino for fd in fds.values()}) == 1

    def undisturbed():
        sh(look)
        for path, fd in fds.items():
            os.fchdir(fd)
            assert (os.getcwd(), os.listdir('..'), read('c/d/e/f/g/leaf')) == (home + path, paths[path], 'x'), path
        os.chdir('/')
    undisturbed()
    daemon = a.served_by()
    os.kill(daemon, signal.SIGKILL)
    wait_until('takeover', lambda: a.served_by() not in (0, daemon))
    undisturbed()
    for fd in fds.values():
        os.close(fd)
    # The other mount has seen nothing in the snapshot. The kernel must know .snapshots, because it finds names by listing directories.
    for snapdir, rest in (('/.snapshots', '/s/u2/a/b'), ('/u2/.snapshots', '/s/a/b'), ('/u2/a/b/.snapshots', '/s')):
        fd = os.open(b.path + '/home' + snapdir, os.O_RDONLY)
        assert place(b.path, handle_of(home + snapdir + rest)) == (b.path + '/home' + snapdir + rest, ['c'])
        os.close(fd)
    for tool in ('cp', 'rsync'):
        sh('{0} -a {1}/u3/.snapshots/s/ {0} && diff -r {0} {1}/u3'.format(tool, home), cwd=os.path.dirname(a.path))
    assert json.loads(tercet('clone', '--json', home + '/u3/.snapshots/s', home + '/again'))['files'] == 1


@suite.case
def deep(a):
    """Entry points on both sides of the largest depth that a node ID can hold."""
    top = a + '/deep'
    os.makedirs(top + '/d' * 70)
    write(top + '/d' * 70 + '/leaf', 'x')
    os.mkdir(top + '/.snapshots/s')
    for depth in (62, 63, 64, 70, 1):
        assert read(top + '/d' * depth + '/.snapshots/s' + '/d' * (70 - depth) + '/leaf') == 'x'


def main():
    need_fuse()
    need_root('acting as several users')
    with Cluster(metas=1) as c:
        os.chmod(c.dir, 0o755)
        a, b = c.start().mount('a'), c.mount('b')
        moved_out(a.path, b.path)
        exchanged(a.path)
        opened_later(a.path, b.path)
        by_acl(a.path)
        volumes(c, a.path)
        through_gateway(c, a.path)
        two_paths(a, b)
        deep(a.path)
    print('ok')


if __name__ == '__main__':
    sys.exit(main())
