#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Root in a container that was given one directory by a bind mount reaches no other directory through the ioctls of the mount.

The requests name a neighbouring volume by its inode numbers. Inside the volume every command keeps working. With the argument
"second", the commands are those of ae601a4."""
import errno
import fcntl
import json
import os
import struct
import sys
import suite
import released
from callers import run_as, tercet
from cluster import Cluster, fails_with, may_fail_with, need_fuse, need_root, read, sh, write
from mount_message import send

suite.declare(runs={'': '', 'second': 'heavy'})

TRASH_LIST, TRASH, CLONE_TREE = 24, 44, 47  # message types
RESTORE, DROP = 1, 2
REFUSALS = errno.EROFS, errno.EINVAL
IOC_PROOF = 2 << 30 | 40 << 16 | ord('t') << 8 | 0xc7
IOC_REPLACE = ord('t') << 8 | 0xc2
USER = 2001


class Boxed(Cluster):
    """The daemon of the mount "blind" runs in a PID namespace of its own, where /proc tells it nothing about its callers."""

    def within(self, name):
        return ['unshare', '--pid', '--fork', '--kill-child'] if name == 'blind' else []


def accepted(path, kind, fields, proof=b'', refusals=REFUSALS):
    """Whether the mount carries out the request on the directory @path."""
    try:
        return send(path, kind, fields, proof)[0] == 0
    except OSError as e:
        assert e.errno in refusals, e
        return False


def fill(volume):
    """Returns the inode numbers and trash IDs by which requests can name the contents of @volume."""
    os.makedirs(volume + '/a/tree/sub')
    os.makedirs(volume + '/a/gone/deep')
    os.mkdir(volume + '/b')
    for name in ('a/tree/sub/file', 'a/gone/deep/file', 'a/one', 'a/two'):
        write(volume + '/' + name, name)
    os.mkdir(volume + '/.snapshots/s')
    facts = {name: os.stat(volume + '/' + name).st_ino for name in ('.', 'a', 'a/tree', 'a/gone', '.snapshots/s/a')}
    sh('cd %s/a && rm -r one two gone' % volume)
    return facts | {it['path']: it['id'] for it in json.loads(tercet('trash', 'list', '--json', volume + '/a'))['removed']}


def attempts(box, facts, proof=b'', refusals=REFUSALS):
    """The requests for the volume of @facts that the mount carries out when they are made on @box."""
    requests = {
        'list': (TRASH_LIST, {2: facts['.'], 3: 0}),
        'list of a deleted directory': (TRASH_LIST, {2: facts['a/gone'], 3: 0, 4: True}),
        'restore': (TRASH, {2: RESTORE, 3: 0, 4: facts['a'], 5: facts['one'], 7: 'taken'}),
        'drop': (TRASH, {2: DROP, 3: 0, 8: [facts['a'], facts['two']]}),
        'clone': (CLONE_TREE, {2: facts['a/tree'], 3: 0, 4: 'copy'}),
        'clone of a snapshot': (CLONE_TREE, {2: facts['.snapshots/s/a'], 3: 0, 4: 'copy'}),
    }
    return [name for name, request in requests.items() if accepted(box, *request, proof=proof, refusals=refusals)]


def neighbours(m, box):
    mine, theirs = fill(m + '/v/mine'), fill(m + '/v/theirs')
    binds = [(m + '/v/mine', box, 'rw')]
    parent = os.stat(m + '/v').st_ino

    def outside():
        done = attempts(box, theirs)
        done += ['list of ancestor %d' % ino for ino in (parent, 1) if accepted(box, TRASH_LIST, {2: ino, 3: 0})]
        fd = os.open(box, os.O_RDONLY)
        if not may_fail_with(errno.EPERM, fcntl.ioctl, fd, IOC_REPLACE):
            done.append('upgrade')
        return done
    done = run_as(outside, binds=binds)
    assert not done, 'the container reached its neighbour: %s' % done

    def altered_proof():
        proof = bytearray(40)
        fcntl.ioctl(os.open(box, os.O_RDONLY), IOC_PROOF, proof)
        return attempts(box, theirs, struct.pack('Q', theirs['.']) + bytes(proof[8:]))
    assert run_as(altered_proof, binds=binds) == []
    read_only = run_as(lambda: attempts(box, mine), binds=[(m + '/v/mine', box, 'ro')])
    assert read_only == ['list', 'list of a deleted directory'], read_only
    assert len(run_as(lambda: attempts(box, mine), binds=binds)) == 6  # The same requests are valid for its own volume.
    left = json.loads(tercet('trash', 'list', '--json', m + '/v/theirs/a'))['removed']
    assert sorted(it['path'] for it in left) == ['gone', 'one', 'two']


def chrooted(m, box):
    """A chroot hides the bind from the caller's mount table, whether it leads into the bind or away from it."""
    facts = fill(m + '/jailed')

    def changes(root):
        os.chdir(box + '/a')
        os.chroot(root)
        return [name for name in attempts('.', facts) if name in ('restore', 'drop', 'clone')]
    for root in box + '/a', '/usr':
        done = run_as(lambda: changes(root), binds=[(m + '/jailed', box, 'ro')])
        assert not done, (root, done)
    assert run_as(lambda: changes(box + '/a'), binds=[(m + '/jailed', box, 'rw')]) == ['restore', 'drop', 'clone']


def private_parent(m):
    """Owning a directory is not enough to name it by its number. The caller must be able to reach it."""
    facts = fill(m + '/closed/own')
    os.mkdir(m + '/open')
    sh('chown -R %d %s/closed/own %s/open && chmod 700 %s/closed' % (USER, m, m, m))
    assert run_as(lambda: attempts(m + '/open', facts), USER) == []


def commands(top, command):
    """Each names a directory that is not below the one that it changes."""
    def run(*args):
        return tercet(*args, command=command)
    run('clone', top + '/a/tree', top + '/b/clone')
    run('clone', top + '/a/.snapshots/s', top + '/b/then')
    run('trash', 'restore', top + '/a/one', '--to=' + top + '/b')
    run('trash', 'restore', top + '/a/gone/deep/file', '--to=' + top + '/b')
    assert [read(top + '/b/' + name) for name in ('clone/sub/file', 'then/two', 'one', 'file')] == [
        'a/tree/sub/file', 'a/two', 'a/one', 'a/gone/deep/file']
    if not command:  # A deleted tree is merged into the directory that has taken its name.
        sh('rm -r a/tree && mkdir -p a/tree/sub', cwd=top)
        run('trash', 'restore', top + '/a/tree')
        assert read(top + '/a/tree/sub/file') == 'a/tree/sub/file'
    run('trash', 'keep', top + '/a', '2d')
    run('snapshot', 'schedule', top + '/a', 'off')
    run('versions', top + '/a/two')
    listed = run('trash', 'list', top)
    assert 'a/two' in listed, listed
    run('trash', 'empty', top)
    assert json.loads(run('trash', 'list', '--json', top))['removed'] == []


def restricted(m, box):
    """With containers=restricted, a container can look at its snapshots and its trash, but only the host can change them."""
    facts = fill(m + '/tenant')

    def changes():
        for args in (('trash', 'keep', box, '100d'), ('snapshot', 'schedule', box, 'hourly=24'), ('clone', box + '/a', box + '/b/a')):
            assert 'not permitted' in tercet(*args, status=1), args
        assert fails_with(errno.EPERM, os.mkdir, box + '/.snapshots/more') and fails_with(errno.EPERM, os.rmdir, box + '/.snapshots/s')
        assert read(box + '/.snapshots/s/a/one') == 'a/one'
        return attempts(box, facts, refusals=(*REFUSALS, errno.EPERM))

    def in_chroot():
        os.chroot(box + '/a')  # This hides the read-only bind from the caller's mount table.
        return attempts('/', facts, refusals=(*REFUSALS, errno.EPERM))
    assert run_as(changes, binds=[(m + '/tenant', box, 'rw')]) == ['list', 'list of a deleted directory']
    assert run_as(in_chroot, binds=[(m + '/tenant', box, 'ro')]) == ['list of a deleted directory']
    commands(m + '/tenant', None)
    os.rmdir(m + '/tenant/.snapshots/s')


def main():
    need_fuse()
    need_root('a mount namespace')
    command = released.need_release(released.SECOND) + '/tools/tercet' if sys.argv[1:] == ['second'] else None
    with Boxed(metas=1) as c:
        os.chmod(c.dir, 0o755)
        m, box = c.start().mount('m').path, c.dir + '/box'
        neighbours(m, box)
        chrooted(m, box)
        private_parent(m)
        fill(m + '/host')
        commands(m + '/host', command)
        fill(m + '/guest')
        run_as(lambda: commands(box, command), binds=[(m + '/guest', box, 'rw')])
        if not command:
            restricted(c.mount('restricted', 'containers=restricted').path, box)
            blind = c.mount('blind', 'idmap=auto').path
            theirs = fill(blind + '/third')
            fill(blind + '/unseen')
            assert run_as(lambda: attempts(box, theirs), binds=[(blind + '/unseen', box, 'rw')]) == []
            run_as(lambda: commands(box, None), binds=[(blind + '/unseen', box, 'rw')])
    print('ok')


if __name__ == '__main__':
    sys.exit(main())
