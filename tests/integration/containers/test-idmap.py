#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Pods with user namespaces share a volume through ID-mapped mounts, and the daemon's own checks apply to their mapped identities.

With the argument "previous", it checks takeovers from and by 0c7550b instead. With "fourth" it is d21ffa7, which has no ID mappings.
"""
import ctypes
import errno
import fcntl
import functools
import json
import multiprocessing
import os
import re
import shutil
import signal
import struct
import subprocess
import sys

import suite
import released
from callers import enter_container, run_as, tercet
from cluster import (BUILD, SANITIZER_REPORTS, Cluster, Mount, fails_with, may_fail_with, need_fuse, need_root, program, read, sh, skip,
                     skip_part, write)

suite.declare(runs={'': '', 'fourth': 'heavy', 'previous': 'heavy'})

NODE_OPTIONS = 'snapdir=none,containers=restricted'
USER, OTHER, TEAM, UNMAPPED = 2001, 2002, 3000, 70000
FIRST, SECOND = 100000, 200000  # the host's IDs for the roots of two pods
ACL = 'system.posix_acl_access'
OPEN_TREE, MOVE_MOUNT, MOUNT_SETATTR = 428, 429, 442
AT_FDCWD, AT_EMPTY_PATH, OPEN_TREE_CLONE, MOVE_FROM_FD, MOUNT_ATTR_IDMAP, MNT_DETACH = -100, 0x1000, 1, 4, 0x100000, 2
IOC_REPLACE = ord('t') << 8 | 0xc2
TRASH_LIST, MESSAGE_SIZE = 24, 16312
IOC_MESSAGE = 3 << 30 | MESSAGE_SIZE << 16 | ord('t') << 8 | 0xc3
ON_HOST = os.readlink('/proc/self/ns/pid') == 'pid:[4026531836]'
LIBC = ctypes.CDLL(None, use_errno=True)
KERNEL = tuple(map(int, re.findall(r'\d+', os.uname().release)[:2]))


class Nodes(Cluster):
    def within(self, name):
        if name.startswith('blind'):
            return ['unshare', '--pid', '--fork', '--kill-child']
        preload = name == 'linux-6.12' and not SANITIZER_REPORTS
        return ['env', 'LD_PRELOAD=%s/tests/integration/libold-kernel.so' % BUILD] if preload else []


def checked(result):
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result


@functools.cache
def user_namespace(base):
    with subprocess.Popen(['unshare', '--user', 'sh', '-c', 'echo; cat'], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        holder.stdout.readline()
        for name in 'uid_map', 'gid_map':
            with open('/proc/%d/%s' % (holder.pid, name), 'w') as f:
                f.write('0 %d 2500\n2500 %d 63036\n' % (base, base + 5000))
        return os.open('/proc/%d/ns/user' % holder.pid, os.O_RDONLY)


def mapped_tree(source, base):
    tree = checked(LIBC.syscall(OPEN_TREE, AT_FDCWD, source.encode(), OPEN_TREE_CLONE))
    attr = struct.pack('4Q', MOUNT_ATTR_IDMAP, 0, 0, user_namespace(base))
    checked(LIBC.syscall(MOUNT_SETATTR, tree, b'', AT_EMPTY_PATH, attr, ctypes.c_size_t(len(attr))))
    return tree


def can_map(path):
    os.stat(path)  # This waits for INIT.
    return not run_as(lambda: may_fail_with(errno.EINVAL, mapped_tree, path, FIRST))


def enter_mapped(volume, base=FIRST, keep_unmapped=False):
    """Moves into an ID-mapped bind of @volume, in a new mount namespace."""
    enter_container([(volume, BOX + '.unmapped', 'rw')])
    os.chmod(BOX + '.unmapped', os.stat(BOX + '.unmapped').st_mode)  # The daemon has now seen the namespace without the mapping.
    checked(LIBC.syscall(MOVE_MOUNT, mapped_tree(BOX + '.unmapped', base), b'', AT_FDCWD, BOX.encode(), MOVE_FROM_FD))
    if not keep_unmapped:
        checked(LIBC.umount2((BOX + '.unmapped').encode(), MNT_DETACH))
    os.chdir(BOX)


def as_member(fn, uid, base=FIRST, groups=()):
    def member():
        checked(LIBC.setns(user_namespace(base), 0))
        os.setuid(0)  # Only a change from this user drops the capabilities.
        os.setgroups(groups)
        os.setgid(uid)
        os.setuid(uid)
        return fn()
    return run_as(member)


def in_pod(volume, uid, fn, base=FIRST, groups=()):
    return run_as(lambda: enter_mapped(volume, base) or as_member(fn, uid, base, groups))


def make(path, mode, uid, gid=None):
    os.mkdir(path) if path.endswith('/') else write(path, 'text')
    os.chown(path, uid, uid if gid is None else gid)
    os.chmod(path, mode)
    return path.rstrip('/')


def facts(path):
    st = os.stat(path)
    return st.st_uid, st.st_gid, st.st_mode & 0o7777


# ---- These run in an ID-mapped bind. @there leads to the same directory through another client. ----

def owners(there):
    as_member(lambda: (make('dir/', 0o700, USER), make('dir/file', 0o2750, USER, TEAM), os.symlink('x', 'link'), os.utime('dir', (1, 1)),
                       sh('setfacl -m u:%d:rx dir' % OTHER)), USER, groups=[TEAM])
    assert facts(there + '/dir/file') == (USER, TEAM, 0o2750) and os.lstat(there + '/link').st_uid == USER
    assert struct.pack('I', OTHER) in os.getxattr(there + '/dir', ACL)
    assert as_member(lambda: (os.listdir('dir'), fails_with(errno.EACCES, read, 'dir/file')), OTHER) == (['file'], True)
    as_member(lambda: (os.chown('dir/file', OTHER, 0), os.chmod('dir/file', 0o2755)), 0)
    assert facts(there + '/dir/file') == (OTHER, 0, 0o2755)


def names(there):
    make(there + '/tmp/', 0o1777, 1)
    make(there + '/team/', 0o770, OTHER, TEAM)
    make(there + '/tmp/mine', 0o666, USER)
    make(there + '/tmp/theirs', 0o666, OTHER)
    as_member(lambda: (os.unlink('tmp/mine'), os.rename('team', 'tmp/team')), USER, groups=[TEAM])
    assert as_member(lambda: fails_with(errno.EPERM, os.unlink, 'tmp/theirs'), USER)
    as_member(lambda: os.unlink('tmp/theirs'), 0)
    assert os.listdir(there + '/tmp') == ['team']


def refusal(change, fd):
    try:
        return change(fd)
    except OSError as error:
        return error.errno


def former_owner(there):
    """The guard refuses these until the kernel has the new owner. If that is unmapped, the kernel's own error can be EOVERFLOW."""
    acl = os.getxattr(there + '/dir', ACL)
    for uid, new_owner in (USER, OTHER), (0, UNMAPPED):
        for change in lambda fd: os.chmod(fd, 0o4755), lambda fd: os.chown(fd, -1, uid), lambda fd: os.setxattr(fd, ACL, acl):
            make(there + '/taken', 0o644, USER)
            with open('taken', 'wb') as f:
                os.chown(there + '/taken', new_owner, new_owner)
                error = as_member(lambda: refusal(change, f.fileno()), uid)
                assert error == errno.EPERM or (error, new_owner) == (errno.EOVERFLOW, UNMAPPED), (error, uid, new_owner)
            assert facts(there + '/taken') == (new_owner, new_owner, 0o644)


def privileges(there):
    for uid in USER, 0:
        for change in lambda fd: os.write(fd, b'x'), lambda fd: os.truncate(fd, 1), lambda fd: os.posix_fallocate(fd, 0, 9):
            make(there + '/program', 0o6777, 0)
            as_member(lambda: change(os.open('program', os.O_WRONLY)), uid)
            assert facts(there + '/program') == (0, 0, 0o777)
    os.setxattr(there + '/program', 'trusted.secret', b'x')
    assert as_member(lambda: os.listxattr('program'), 0) == [] and os.listxattr(there + '/program') == ['trusted.secret']


def use_volume(mount, other, name, keep_unmapped=False):
    """Returns the users whom the trash names for the deletions."""
    def run():
        there = '/proc/self/fd/%d' % os.open(other + '/' + name, os.O_RDONLY)
        enter_mapped(mount + '/' + name, keep_unmapped=keep_unmapped)
        for test in owners, names, former_owner, privileges:
            test(there)
    print(name, flush=True)
    make('%s/%s/' % (other, name), 0o777, 0)
    run_as(run)
    return {it['path']: it.get('by_uid') for it in json.loads(tercet('trash', 'list', '--json', '%s/%s/tmp' % (other, name)))['removed']}


# ---- whole mounts ----

def mapped_root_is_not_root(mount):
    def attempts():
        assert fails_with(errno.EPERM, fcntl.ioctl, os.open('.', os.O_RDONLY), IOC_REPLACE)
        assert fails_with(errno.EPERM, os.mkdir, '.snapshots/new') and fails_with(errno.EPERM, os.rmdir, '.snapshots/s')
        assert fails_with(errno.EACCES, os.listdir, 'closed/open/.snapshots/s')
        for args in ('trash', 'list', '.'), ('trash', 'keep', '.', '100d'), ('snapshot', 'schedule', '.', 'hourly=24'):
            assert 'not permitted' in tercet(*args, status=1), args
    make(make(mount + '/closed/', 0o700, UNMAPPED) + '/open/', 0o755, 0)
    os.mkdir(mount + '/.snapshots/s')
    os.chmod(mount + '/closed', 0o755)
    in_pod(mount, 0, attempts)
    os.rmdir(mount + '/.snapshots/s')


def own_trash(mount):
    def restore():
        write('file', 'text')
        os.mkdir('.snapshots/own')
        os.unlink('file')
        tercet('trash', 'restore', 'file')
        assert read('file') == read('.snapshots/own/file') == 'text'
    home = make(mount + '/home/', 0o755, USER)
    in_pod(home, USER, restore)
    in_pod(home, OTHER, lambda: tercet('trash', 'keep', '.', '100d', status=1))
    in_pod(home, USER, lambda: os.rmdir('.snapshots/own'))


def hidden_mount(mount):
    """A user's ID on the host may belong to someone else in the filesystem. Detaching the mount does not make it theirs."""
    def run():
        enter_mapped(make(mount + '/namesake/', 0o777, FIRST + USER))
        checked(LIBC.umount2(BOX.encode(), MNT_DETACH))
        request = bytearray(MESSAGE_SIZE)
        struct.pack_into('I', request, 0, TRASH_LIST)
        assert as_member(lambda: fails_with(errno.EPERM, fcntl.ioctl, os.open('.', os.O_RDONLY), IOC_MESSAGE, request), USER)
    run_as(run)


def changed_user(mount, other):
    """A thread that was root a moment ago is guarded as soon as it acts as a user."""
    def run():
        fd = os.open(make(mount + '/switch', 0o644, USER), os.O_WRONLY)
        os.chown(other + '/switch', 0, 0)
        os.utime(mount, (1, 1))
        LIBC.setfsuid(USER)
        return fails_with(errno.EPERM, os.chmod, fd, 0o4755)
    assert run_as(run)


def racing_creates(mount, other):
    """The CREATE of a pod's root names user 0, but must not open the private file that a user outside the pod has just made."""
    processes = multiprocessing.get_context('fork')
    barrier = processes.Barrier(2, timeout=60)

    def create(top, uid):
        def attempt(n):
            barrier.wait()
            assert os.stat(os.open('%s/%d' % (top, n), os.O_CREAT | os.O_RDWR, 0o600)).st_uid == uid
        for n in range(60):
            may_fail_with(errno.EACCES, attempt, n)
    volume = make(mount + '/race/', 0o777, 0)
    rival = processes.Process(target=run_as, args=(lambda: create(other + '/race', UNMAPPED), UNMAPPED))
    rival.start()
    in_pod(volume, 0, lambda: create('.', 0))
    rival.join()
    assert rival.exitcode == 0


def current(c):
    plain = c.mount('plain', 'idmap=auto').path
    node, trusted = c.mount('node', NODE_OPTIONS + ',idmap=on' * (not ON_HOST)), c.mount('trusted', 'idmap=on').path
    assert can_map(node.path) and not can_map(plain)
    assert not can_map(c.mount('off', NODE_OPTIONS + ',idmap=off').path)
    assert not can_map(c.mount('blind-node', NODE_OPTIONS + ',idmap=auto').path)
    assert 'expected auto, on or off' in tercet('-o', 'idmap=yes', BOX, command=program('tercet-fuse'), status=2)

    assert use_volume(node.path, plain, 'pod') == {'mine': USER, 'theirs': 0}
    assert in_pod(trusted + '/pod', USER, lambda: (facts('dir'), read('dir/file')), SECOND) == ((USER, USER, 0o750), 'text')
    os.kill(node.served_by(), signal.SIGKILL)
    use_volume(node.path, plain, 'taken-over-and-mounted-twice', keep_unmapped=True)
    old = c.mount('linux-6.12', 'idmap=on').path
    assert use_volume(old, plain, 'unreported-mapping') == {'mine': USER, 'theirs': 0}
    assert use_volume(c.mount('blind', 'idmap=on').path, plain, 'unknown-callers') == {'mine': None, 'theirs': None}
    mapped_root_is_not_root(trusted)
    hidden_mount(trusted)
    for mount in node.path, old:
        changed_user(mount, plain)
    racing_creates(node.path, plain)
    if KERNEL >= (6, 15):
        own_trash(trusted)
    else:
        skip_part('using the trash through an ID-mapped mount requires Linux 6.15', machine=True)
    if not SANITIZER_REPORTS:
        assert 'not permitted' in in_pod(old + '/pod', USER, lambda: tercet('trash', 'list', 'dir', status=1))


def takeovers(c, release):
    old, new, installed = released.need_release(release) + '/tools/tercet-fuse', program('tercet-fuse'), c.dir + '/tercet-fuse'

    def install(source):
        os.rename(shutil.copy(source, installed + '.new'), installed)

    def mount_with(source, name):
        install(source)
        c.mounts.append(Mount(c, c.dir + '/' + name, NODE_OPTIONS))
        c.mounts[-1].args[0] = installed
        path = c.mounts[-1].mount().path
        os.listdir(path)
        return path

    if release == released.FOURTH:
        path = mount_with(old, 'old')
        for source in new, old:
            install(source)
            tercet('mount', '--upgrade', path)
            assert not can_map(path)
    if not ON_HOST:
        skip('idmap=auto requires the initial PID namespace', machine=True)
    if release != released.FOURTH:
        for name, first, second in ('old', old, new), ('new', new, old):
            path = mount_with(first, name)
            install(second)
            tercet('mount', '--upgrade', path)
            in_pod(path, 0, lambda: make(name, 0o600, USER))
            assert os.stat(path + '/' + name).st_uid == USER
        return
    path = mount_with(new, 'new')
    for source, status in (old, 1), (new, 0):
        install(source)
        tercet('mount', '--upgrade', path, status=status)
        in_pod(path, 0, lambda: make('file', 0o600, USER))
    assert 'needs different FUSE features' in read(c.mounts[-1].log)


need_fuse()
need_root('an ID-mapped mount')
if KERNEL < (6, 12):
    skip('ID-mapped mounts of FUSE filesystems require Linux 6.12', machine=True)
user_namespace(FIRST)
with Nodes(metas=1) as cluster:
    os.chmod(cluster.dir, 0o755)
    BOX = make(cluster.dir + '/box/', 0o755, 0)
    if sys.argv[1:]:
        takeovers(cluster.start(), released.RELEASES[sys.argv[1]])
    else:
        current(cluster.start())
