#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""An operation acts only on what its permission check covered, and repeating that check refuses nothing that the kernel allows.

tests/differential has the races between two mounts. This test adds the callers that it lacks: descriptors that outlive a chown, user
namespaces, libtercet, and a daemon that cannot see its callers.
"""
import collections
import ctypes
import errno
import multiprocessing
import os

import suite
import library
from callers import run_as
from cluster import Cluster, fails_with, may_fail_with, need_fuse, need_root, read, sh, write

suite.declare()

USER, OTHER, TEAM = 2001, 2002, 3000
ACL = 'system.posix_acl_access'
CLONE_NEWUSER = 0x10000000
ROUNDS = 150
processes = multiprocessing.get_context('fork')


class Machines(Cluster):
    def within(self, name):
        return ['unshare', '--pid', '--fork', '--kill-child'] if name == 'blind' else []


def make(path, mode, uid, gid=None):
    os.mkdir(path) if path.endswith('/') else write(path, 'text')
    os.chown(path, uid, uid if gid is None else gid)
    os.chmod(path, mode)
    return path.rstrip('/')


@suite.case
def former_owner(here, there):
    """For a descriptor, the kernel checks the owner that it saw last."""
    sh('setfacl -m u:%d:rwx %s' % (OTHER, make(here + '/acl', 0o644, 0)))
    acl = os.getxattr(here + '/acl', ACL)
    for change in (lambda fd: os.chmod(fd, 0o4755), lambda fd: os.chown(fd, -1, TEAM), lambda fd: os.utime(fd, (1, 1)),
                   lambda fd: os.setxattr(fd, ACL, acl)):
        fd = os.open(make(here + '/taken', 0o644, USER), os.O_WRONLY)
        os.chown(there + '/taken', 0, 0)
        before = os.stat(there + '/taken')
        assert run_as(lambda: fails_with(errno.EPERM, change, fd), USER, [TEAM])
        assert os.stat(there + '/taken') == before
        os.close(fd)


@suite.case
def former_group(here, there):
    fd = os.open(make(here + '/regrouped', 0o755, USER), os.O_WRONLY)
    os.chown(there + '/regrouped', -1, 0)
    run_as(lambda: os.chmod(fd, 0o2755), USER)
    assert os.stat(there + '/regrouped').st_mode & 0o7777 == 0o755
    os.close(fd)


@suite.case
def allowed_by_group_or_acl(here, _):
    target = make(here + '/target/', 0o777, 0)
    by_group, by_acl = make(here + '/group/', 0o770, OTHER, TEAM), make(here + '/named/', 0o700, OTHER)
    program = make(here + '/program', 0o755, USER, TEAM)
    sh('setfacl -m u:%d:rwx %s' % (USER, by_acl))
    run_as(lambda: (os.rename(by_group, target + '/a'), os.rename(by_acl, target + '/b'), os.chmod(program, 0o2755)), USER, [TEAM])
    assert sorted(os.listdir(target)) == ['a', 'b'] and os.stat(program).st_mode & 0o7777 == 0o2755


def in_user_namespace(fn):
    """Runs @fn as the root of a rootless container that has USER and OTHER."""
    barrier = processes.Barrier(2, timeout=60)

    def child():
        assert ctypes.CDLL(None).unshare(CLONE_NEWUSER) == 0
        barrier.wait()
        barrier.wait()
        os.setgid(0)
        os.setuid(0)
        fn()

    process = processes.Process(target=child)
    process.start()
    barrier.wait()
    for name in 'uid_map', 'gid_map':
        with open('/proc/%d/%s' % (process.pid, name), 'w') as f:
            f.write('0 %d 1\n1 %d 1\n' % (USER, OTHER))
    barrier.wait()
    process.join()
    assert process.exitcode == 0


@suite.case
def allowed_by_capability(here, there):
    file = make(make(here + '/tmp/', 0o1777, 0) + '/file', 0o600, OTHER)
    in_user_namespace(lambda: (os.chmod(file, 0o640), os.chown(file, 1, 0), os.rename(file, file + '2'), os.unlink(file + '2')))
    assert os.listdir(there + '/tmp') == []

    # The capabilities do not apply to an owner who is not in the namespace.
    fd = os.open(make(file, 0o644, OTHER), os.O_WRONLY)
    os.chown(there + '/tmp/file', 0, 0)
    in_user_namespace(lambda: fails_with(errno.EPERM, os.chmod, fd, 0o4755))
    assert os.stat(there + '/tmp/file').st_mode & 0o7777 == 0o644
    os.close(fd)


def together(*racers):
    """Each racer gets an iterator over the rounds, which they begin at the same moment. Returns their results."""
    barrier, results = processes.Barrier(len(racers), timeout=120), [processes.Queue() for _ in racers]
    rounds = (n for n in range(ROUNDS) if barrier.wait() >= 0)
    for racer, result in zip(racers, results):
        processes.Process(target=lambda: result.put(racer(rounds)), daemon=True).start()
    return [result.get(timeout=300) for result in results]


@suite.case
def private_creates(*tops):
    def creator(top, uid):
        def create(n):
            os.close(os.open('%s/private%d' % (top, n), os.O_CREAT | os.O_RDWR, 0o600))
        return lambda rounds: run_as(lambda: [may_fail_with(errno.EACCES, create, n) for n in rounds], uid)

    refused = together(*map(creator, tops, (USER, OTHER)))
    assert collections.Counter(map(sum, zip(*refused))) == {1: ROUNDS}


@suite.case
def library_deletes(c, mount):
    """Root replaces the user's file in a sticky directory while the user deletes it. Root's file must survive either order."""
    top = make(mount + '/library/', 0o1777, 0)
    for n in range(ROUNDS):
        make('%s/%d' % (top, n), 0o644, USER)
        make('%s/new%d' % (top, n), 0o644, 0)

    def delete(rounds):
        with library.connect(c, 'uid=%d,gid=%d' % (USER, USER)) as fs:
            return [may_fail_with(errno.EPERM, fs.unlink, '/library/%d' % n) for n in rounds]

    together(delete, lambda rounds: [os.rename('%s/new%d' % (top, n), '%s/%d' % (top, n)) for n in rounds])
    assert [read('%s/%d' % (top, n)) for n in range(ROUNDS)] == ['text'] * ROUNDS


need_fuse()
need_root('acting as several users')
with Machines(metas=1) as c:
    os.chmod(c.dir, 0o755)
    other = c.start().mount('other').path
    for name in 'normal', 'blind':
        top = make('%s/%s/' % (c.mount(name).path, name), 0o777, 0)
        for test in suite.chosen(former_owner, former_group, allowed_by_group_or_acl, allowed_by_capability, private_creates):
            print(name, test.__name__, flush=True)
            test(top, '%s/%s' % (other, name))
    library_deletes(c, other)
