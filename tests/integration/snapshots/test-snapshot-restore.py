#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""tercet snapshot restore makes a directory equal to a snapshot, can be undone, and names whatever it could not restore."""
import ctypes
import fcntl
import json
import os
import random
import resource
import shutil
import signal
import socket
import stat
import struct
import subprocess
import sys

import suite
from bank import Bank, balances
from callers import tercet_as
from cluster import BUILD, Cluster, have_root, need_fuse, program, read, sh, wait_until, write

suite.declare('ram')

USER = 2001
MIB = 1 << 20
IOC_LAYERS = 0x80e074c5
ACL = struct.pack('<I', 2) + b''.join(struct.pack('<HHi', *e) for e in ((1, 7, -1), (2, 5, 2002), (4, 5, -1), (16, 5, -1), (32, 0, -1)))


def tercet(*args, status=0, user=None, **kw):
    p = tercet_as(user, *args, capture_output=True, timeout=120, **kw)
    assert p.returncode == status, p
    return p


def restore(d, name, *options, **kw):
    return json.loads(tercet('snapshot', 'restore', '--json', d, name, *options, **kw).stdout)


def as_predicted(d, name, **kw):
    """Rolls back, and checks that a dry run has foreseen the result."""
    plan, done = restore(d, name, '--dry-run', **kw), restore(d, name, **kw)
    assert {x['path'] for x in plan['missing']} == {x['path'] for x in done['missing']}, (plan, done)
    return done


def refused(d, name, **kw):
    return {x['path'] for x in as_predicted(d, name, status=1, **kw)['missing']}


def snapshot(d, name='s'):
    os.mkdir('%s/.snapshots/%s' % (d, name))
    return describe(d)


def describe(top):
    """Everything that a restore has to reproduce, by path."""
    found, first = {}, {}
    for path in sorted([top] + [os.path.join(d, n) for d, dirs, files in os.walk(top) for n in dirs + files]):
        st, name = os.lstat(path), path[len(top):]
        content = os.readlink(path) if stat.S_ISLNK(st.st_mode) else None
        if stat.S_ISREG(st.st_mode):
            with open(path, 'rb') as f:
                content = hash(f.read()), st.st_size and os.lseek(f.fileno(), 0, os.SEEK_HOLE)
        xattrs = {n: os.getxattr(path, n, follow_symlinks=False) for n in os.listxattr(path, follow_symlinks=False)}
        found[name] = (st.st_mode, st.st_uid, st.st_gid, st.st_mtime_ns, st.st_rdev, content, xattrs, first.setdefault(st.st_ino, name))
    return found


def assert_equal(top, expected):
    found = describe(top)
    assert found == expected, {n: (found.get(n), expected.get(n)) for n in {*found, *expected} if found.get(n) != expected.get(n)}


def is_clone(path):
    with open(path, 'rb') as f:
        return struct.unpack_from('<Q', fcntl.ioctl(f, IOC_LAYERS, bytes(224)))[0] > 1


def quotas(c):
    return {q['directory'] for q in json.loads(c.tercet('quota', 'list', '--json').stdout)}


@suite.case
def every_kind(c, d):
    sh('mkdir -p same/deep gone/below file-now renamed/inner; echo outside >../outside; mkdir ../elsewhere; echo one >gone/below/a;'
       'ln gone/below/a second; echo old >disguised; echo old >linked-out; echo x >dir-now; echo y >same/deep/f; echo z >renamed/inner/f;'
       'echo twin | tee twin1 >twin2; touch -r twin1 twin2; ln -s same symlink; mkfifo fifo; mkdir symlink-now; echo v >symlink-now/v;'
       'echo m >mode; echo x >xattr; truncate -s 3M sparse; echo data | dd of=sparse bs=1M seek=1 conv=notrunc', cwd=d)
    write(d + '/large', os.urandom(3 * MIB))
    with socket.socket(socket.AF_UNIX) as s:
        s.bind(d + '/socket')
    os.setxattr(d + '/xattr', 'user.kept', b'1')
    os.setxattr(d + '/gone', 'system.posix_acl_default', ACL)
    os.setxattr(d + '/mode', 'system.posix_acl_access', ACL)
    if have_root('owners and devices'):
        sh('mknod device c 1 3; chown -h 2001:2002 symlink second gone; chmod 6755 second', cwd=d)
    c.tercet('quota', 'set', d + '/renamed', '--bytes=1G')
    then = snapshot(d)
    inodes = {n: os.stat(d + n).st_ino for n in ('', '/same/deep/f', '/renamed', '/renamed/inner/f')}

    sh('touch -r disguised ../stamp; echo new >disguised; touch -r ../stamp disguised; echo new >linked-out; ln linked-out ../link;'
       'rm -rf gone file-now dir-now fifo socket device sparse symlink-now second; echo f >file-now; mkdir -p dir-now/x added/y;'
       'mv renamed added/y/; mkdir renamed; ln -f twin1 twin2; ln -sfn nowhere symlink; ln -s ../elsewhere symlink-now; chmod 600 mode;'
       'echo more >>large', cwd=d)
    os.setxattr(d + '/xattr', 'user.added', b'2')
    os.setxattr(d, 'system.posix_acl_default', ACL)
    now = describe(d)

    plan = restore(d, 's', '--dry-run')
    planned = {(x['action'], x['path'][len(d):]) for x in plan['changes']}
    assert {('restore', '/disguised'), ('delete', '/added'), ('move', '/renamed')} <= planned and ('restore', '/same/deep/f') not in planned
    assert_equal(d, now)
    assert os.listdir(d + '/.snapshots') == ['s']

    done = restore(d, 's')
    assert done['complete'] and all(done[k] == plan[k] for k in ('deleted', 'moved')), (done, plan)
    assert_equal(d, then)
    assert inodes == {n: os.stat(d + n).st_ino for n in inodes} and '/every-kind/renamed' in quotas(c)
    assert read(d + '/../link') == 'new\n' and not os.listdir(d + '/../elsewhere')
    assert is_clone(d + '/large') and is_clone(d + '/sparse')
    again = restore(d, 's', '--dry-run')['changes']
    assert {x['path'][len(d):] for x in again} <= {'/large', '/sparse'}, again

    tercet(*done['undo_command'].split()[1:])
    assert_equal(d, now)
    assert 'To undo' in tercet('snapshot', 'restore', d + '/same', done['undo_snapshot']).stdout  # an inherited snapshot
    assert 'is not in a snapshot' in tercet('snapshot', 'restore', d, 'none', status=1).stderr
    assert 'symbolic link' in tercet('snapshot', 'restore', d + '/symlink-now', 's', status=1).stderr
    assert 'not on a Tercet mount' in tercet('snapshot', 'restore', c.dir, 's', status=1).stderr
    for name in ('.', '..'):
        tercet('snapshot', 'restore', d, name, status=1)
    assert_equal(d, now)


@suite.case
def shuffled(c, d):
    """Random renames, links and deletions among few names, so that names and types collide."""
    rng = random.Random(1)

    def change(steps):
        for _ in range(steps):
            dirs = sorted(top for top, _, _ in os.walk(d))
            a, b = (rng.choice(dirs) + '/' + rng.choice('abc') for _ in range(2))
            try:
                rng.choice([lambda: os.mkdir(a)] * 3 + [lambda: os.rename(a, b)] * 6 +
                           [lambda: write(a, str(rng.random())), lambda: os.link(a, b), lambda: os.unlink(a), lambda: os.rmdir(a)])()
            except OSError:
                pass
    for n in range(3):
        change(40)
        then = snapshot(d, str(n))
        change(60)
        as_predicted(d, str(n))
        assert_equal(d, then)


@suite.case
def full_quota(c, d):
    """The file that grows comes before the ones that make room for it."""
    write(d + '/a', os.urandom(4 * MIB))
    write(d + '/b', os.urandom(MIB // 2))
    os.link(d + '/b', d + '/c')
    then = snapshot(d)
    write(d + '/a', b'small')
    write(d + '/b', os.urandom(3 * MIB))
    write(d + '/z', os.urandom(MIB))
    c.tercet('quota', 'set', d, '--bytes=%d' % (4 * MIB + MIB // 2), '--files=3')
    undo = restore(d, 's')['undo_snapshot']
    assert_equal(d, then)
    c.tercet('quota', 'set', d, '--bytes=2M')
    assert refused(d, undo) == {d} and 'was not rolled back' in tercet('snapshot', 'restore', d, undo, status=1).stdout
    assert_equal(d, then)
    assert '.tercet-restore' not in c.tercet('trash', 'list', d).stdout


@suite.case
def no_headroom(c, d):
    """Files that were renamed, swapped or rewritten come back under a full quota, also into a directory that was created again."""
    os.mkdir(d + '/sub')
    for name in ('renamed', 'one', 'two', 'sub/f'):
        write(d + '/' + name, os.urandom(MIB // 4))
    then, inodes = snapshot(d), [os.stat(d + name).st_ino for name in ('/renamed', '/one', '/two')]
    sh('mkdir new; mv renamed new/z; mv one x; mv two one; mv x two; rm -r sub; mkdir sub', cwd=d)
    write(d + '/sub/f', os.urandom(MIB // 4))
    c.tercet('quota', 'set', d, '--bytes=1M')
    now = describe(d)
    done = as_predicted(d, 's')
    assert inodes == [os.stat(d + name).st_ino for name in ('/renamed', '/one', '/two')]
    assert_equal(d, then)
    as_predicted(d, done['undo_snapshot'])
    assert_equal(d, now)

    # An open file continues to count after it has been replaced, which no plan can foresee.
    with open(d + '/sub/f', 'rb'):
        assert [x['path'] for x in restore(d, 's', status=1)['missing']] == [d + '/sub/f']
    assert describe(d)['/sub/f'] == now['/sub/f']


@suite.case
def link_into_quota(c, d):
    sh('mkdir a z; echo old >z/f; echo old >z/g', cwd=d)
    c.tercet('quota', 'set', d + '/z', '--bytes=1M')
    sh('ln z/f z/g a/', cwd=d)
    then = snapshot(d)
    sh('echo new >z/f; rm z/g', cwd=d)
    as_predicted(d, 's')
    assert_equal(d, then)
    assert not restore(d, 's', '--dry-run')['changes']


def settings_of(c, d):
    found = {q['directory'].split('/', 2)[2]: (q['hard_bytes'], q['soft_bytes'], q['hard_files'])
             for q in json.loads(c.tercet('quota', 'list', '--json').stdout) if q['directory'].startswith('/%s/' % os.path.basename(d))}
    return {name: (found.get(name), c.tercet('trash', 'keep', d + '/' + name).stdout,
                   c.tercet('snapshot', 'schedule', d + '/' + name).stdout.splitlines()[0]) for name in os.listdir(d)}


@suite.case
def settings(c, d):
    sh('mkdir deleted recreated changed plain; head -c 2M /dev/urandom >deleted/over-its-quota', cwd=d)
    for name in ('deleted', 'recreated', 'changed'):
        c.tercet('quota', 'set', d + '/' + name, '--bytes=1M', '--soft=512K', '--files=9')
        c.tercet('trash', 'keep', d + '/' + name, '30d')
        c.tercet('snapshot', 'schedule', d + '/' + name, 'monthly=3')
    then, wanted = snapshot(d), settings_of(c, d)
    assert wanted['deleted'][0] == (MIB, MIB // 2, 9) and '30 days' in wanted['deleted'][1] and '3' in wanted['deleted'][2], wanted
    sh('rm -r deleted recreated; mkdir recreated added; head -c 2M /dev/urandom >recreated/large', cwd=d)
    c.tercet('trash', 'empty', d)
    for name in ('changed', 'plain', 'added', '.'):
        c.tercet('quota', 'set', d + '/' + name, '--bytes=1G')
        c.tercet('trash', 'keep', d + '/' + name, '2d')
        c.tercet('snapshot', 'schedule', d + '/' + name, 'monthly=5')
    c.tercet('trash', 'keep', d, 'inherit')
    now, present = describe(d), settings_of(c, d)
    done = as_predicted(d, 's')
    assert_equal(d, then)
    assert settings_of(c, d) == wanted and '/settings' in quotas(c)
    assert 'itself keeps its present quota' in tercet('snapshot', 'restore', d, 's', '--dry-run').stderr
    tercet(*done['undo_command'].split()[1:])
    assert_equal(d, now)
    assert settings_of(c, d) == present


@suite.case
def incomplete(c, d):
    sh('mkdir mounted; echo old >f; echo old >mounted/f', cwd=d)
    snapshot(d)
    sh("mkdir -p 'new\n/keeps'; echo new | tee f >'new\n/keeps/f'; mkdir 'new\n/keeps/.snapshots/own'", cwd=d)
    c.tercet('key', 'add', 'guest', '--dir=/incomplete/share')
    write(d + '/share/f', 'kept')
    expected = {d + '/new\n/keeps', d + '/share'}
    mounts = have_root('a mount point in the tree')
    if mounts:
        sh('mount -t tmpfs none mounted && echo kept >mounted/g', cwd=d)
        expected.add(d + '/mounted')
    try:
        for options in (['--dry-run'], []):
            result = restore(d, 's', *options, status=1)
            assert not result['complete'] and {x['path'] for x in result['missing']} == expected, result
        assert "new\\012/keeps': has snapshots" in tercet('snapshot', 'restore', d, 's', status=1).stderr
        assert not mounts or os.listdir(d + '/mounted') == ['g']
    finally:
        if mounts:
            sh('umount mounted', cwd=d)
    assert read(d + '/f') == 'old\n' and read(d + '/share/f') == 'kept'


@suite.case
def ordinary_user(c, d):
    if not have_root('another user'):
        return
    sh('mkdir locked; echo old >locked/f; chmod 444 locked/f; chmod 555 locked; chown -R %d:%d .' % (USER, USER), cwd=d)
    os.setxattr(d + '/locked/f', 'user.note', b'1')
    then = snapshot(d)
    sh('echo new >locked/f; mkdir -p closed/x; chown -R %d closed; chmod 0 closed' % USER, cwd=d)
    now = describe(d)
    assert 'nothing was changed' in tercet('snapshot', 'restore', d, 's', user=USER + 1, status=1).stderr
    assert_equal(d, now)
    restore(d, 's', user=USER)
    assert_equal(d, then)
    write(d + '/roots', 'old')
    snapshot(d, 't')
    write(d + '/roots', 'new')
    assert [x['path'] for x in restore(d, 't', user=USER, status=1)['missing']] == [d + '/roots']
    assert sorted(os.listdir(d)) == ['locked', 'roots'] and read(d + '/roots') == 'new'


@suite.case
def colleagues(c, d):
    """A user deletes nothing that only root could create again, and so can always undo a rollback."""
    if not have_root('other users'):
        return
    sh('mkdir limited; echo mine >mine; chown -R %d:%d .; head -c 2M /dev/urandom >theirs; chown %d theirs' % (USER, USER, USER + 1), cwd=d)
    c.tercet('trash', 'keep', d + '/limited', '30d')
    then = snapshot(d)
    sh('mv theirs renamed; echo changed >mine; rmdir limited', cwd=d)
    now = describe(d)
    assert 'nothing would be changed' in tercet('snapshot', 'restore', '--dry-run', d, 's', user=USER + 1, status=1).stderr
    done = as_predicted(d, 's', user=USER)
    assert_equal(d, then)
    assert '30 days' in c.tercet('trash', 'keep', d + '/limited').stdout
    tercet(*done['undo_command'].split()[1:], user=USER)
    assert_equal(d, now)

    sh('mkdir limited; chown %d:%d limited' % (USER, USER), cwd=d)
    c.tercet('quota', 'set', d + '/limited', '--bytes=1M')
    snapshot(d, 't')
    sh('rmdir limited; mkdir added; echo new >new; chown %d:%d added; chown %d new' % (USER, USER, USER + 1), cwd=d)
    c.tercet('quota', 'set', d + '/added', '--bytes=1M')
    assert refused(d, 't', user=USER) == {d + '/limited', d + '/added', d + '/new'}
    assert read(d + '/new') == 'new\n' and '/colleagues/added' in quotas(c)


@suite.case
def deep(c, d):
    """The paths are longer than PATH_MAX, and there are more levels than descriptors."""
    def bottom(name, create):
        fd = os.open(d, os.O_RDONLY)
        for _ in range(70):
            if create:
                os.mkdir(name, dir_fd=fd)
            fd, parent = os.open(name, os.O_RDONLY, dir_fd=fd), fd
            os.close(parent)
        if create:
            os.symlink('end', 'link', dir_fd=fd)
        names = os.listdir(fd)
        os.close(fd)
        return names
    bottom('a' * 60, True)
    os.mkdir(d + '/.snapshots/s')
    os.rename(d + '/' + 'a' * 60, d + '/../moved-out')
    bottom('b' * 60, True)
    restore(d, 's', preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_NOFILE, (64, 64)))
    assert os.listdir(d) == ['a' * 60] and bottom('a' * 60, False) == ['link']


@suite.case
def interrupted(c, d):
    os.mkdir(d + '/sub')
    write(d + '/sub/f', 'old')
    then = snapshot(d)
    shutil.rmtree(d + '/sub')
    write(c.dir + '/gate', '')
    env = dict(os.environ, LD_PRELOAD=BUILD + '/tests/integration/libslow-sync.so', SLOW_SYNC=c.dir + '/gate')
    with subprocess.Popen([program('tercet'), 'snapshot', 'restore', d, 's'], env=env, stdout=subprocess.PIPE, text=True) as p:
        try:
            wait_until('the copy', lambda: os.path.isdir(d + '/sub') and os.listdir(d + '/sub'))
        finally:
            p.kill()
        assert 'before-restore-' in p.stdout.read()
    assert p.returncode == -signal.SIGKILL
    restore(d, 's')
    assert_equal(d, then)


@suite.case
def database(_, d):
    """A database that cannot be rolled back keeps its present log."""
    if not have_root('another user'):
        return
    Bank(d + '/db', 'wal').move(0, 1).crash()
    sh('chown -R {0}:{0} {1}; chown 0 {1}/db'.format(USER, d))
    snapshot(d)
    Bank(d + '/db', 'wal').run('pragma wal_checkpoint(truncate)').move(1, 5).crash()
    sh('chown {0}:{0} {1}/db-*'.format(USER, d))
    assert refused(d, 's', user=USER) == {d + '/db', d + '/db-wal', d + '/db-shm'}
    assert balances(d + '/db') == {0: 900, 5: 1100}
    restore(d, 's')
    assert balances(d + '/db') == {0: 900, 1: 1100}


@suite.case
def closed_first(c, d):
    """A directory that has been opened to others is closed again before a private file returns to it."""
    in_attrib, in_create = 0x4, 0x100
    os.chmod(d, 0o750)
    write(d + '/secret', 'text')
    snapshot(d)
    libc = ctypes.CDLL(None)
    openings = [lambda: os.chmod(d, 0o755), lambda: os.setxattr(d, 'system.posix_acl_access', ACL)]
    for open_up in openings + [lambda: os.chown(d, -1, 2002)] * (os.geteuid() == 0):
        os.unlink(d + '/secret')
        open_up()
        with open(libc.inotify_init1(os.O_NONBLOCK), 'rb', buffering=0) as events:
            assert libc.inotify_add_watch(events.fileno(), d.encode(), in_attrib | in_create) > 0
            as_predicted(d, 's')
            _, mask, _, name_length = struct.unpack_from('iIII', events.read(1 << 16))
        assert mask & in_attrib and name_length == 0, mask
        assert stat.S_IMODE(os.stat(d).st_mode) == 0o750 and read(d + '/secret') == 'text'


def main():
    need_fuse()
    with Cluster(metas=1) as c:
        os.chmod(c.dir, 0o755)
        m = c.start().mount('m', options='allow_other')
        for case in suite.chosen(every_kind, shuffled, full_quota, no_headroom, link_into_quota, settings, incomplete, ordinary_user,
                                 colleagues, deep, database, closed_first, interrupted):
            d = m.path + '/' + case.__name__.replace('_', '-')
            os.mkdir(d)
            case(c, d)
            print('ok:', case.__name__, flush=True)


if __name__ == '__main__':
    sys.exit(main())
