#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Makes the same random calls through a mount and through libtercet, on two identical trees and as several users.

Every result, every errno value and the trees afterwards must be equal, so the kernel is the reference for path resolution and
permissions. The library always applies fs.protected_symlinks and fs.protected_hardlinks. If this machine has disabled one of them, the
kernel is no reference for the calls that it affects, so PROTECTED states their results.

    test-library-errors.py [FIRST_SEED LAST_SEED]
"""
import collections
import contextlib
import ctypes
import errno
import os
import random
import stat
import struct
import sys

import suite
import library
from cluster import Cluster, need_fuse, need_root, read

suite.declare('ram')

CALLS_PER_TREE = 250
USERS = (0, 1000, 1001)     # each is in the group of the same number
NAMES = ['file', 'private', 'setuid', 'acl', 'dir', 'dir/file', 'dir/sub', 'dir/sub/new', 'dir/new', 'empty', 'empty/new', 'new', 'new/new',
         'closed', 'closed/file', 'sticky', 'sticky/file', 'sticky/link', 'sticky/new', 'setgid/new', 'acl-dir/new', 'to-file', 'to-dir',
         'to-dir/file', 'to-dir/../file', 'to-file-slash', 'dangling', 'loop', 'chain0', 'chain1', 'hard', 'file/new', 'dir/.', 'dir/..',
         'dir//sub/../file', 'closed/.', 'closed/../file', 'n' * 255, 'n' * 256, 'n' * 256 + '/new', './' * 2048 + 'file']
MODES = [0o600, 0o644, 0o666, 0o755, 0o777, 0o4777, 0o2777]
FLAGS = [os.O_CREAT, os.O_CREAT, os.O_EXCL, os.O_TRUNC, os.O_APPEND, os.O_DIRECTORY, os.O_NOFOLLOW, os.O_SYNC]
KERNEL_PROTECTS = {name: read('/proc/sys/fs/protected_' + name) == '1\n' for name in ('symlinks', 'hardlinks') if os.geteuid() == 0}
PROTECTED = [  # the sysctl, the user, the call and its result
    ('symlinks', 0, ('stat', ['sticky/link'], (0,)), 'EACCES'),
    ('symlinks', 1000, ('open', ['sticky/link'], (os.O_RDONLY, 0, 0)), 'EACCES'),
    ('symlinks', 1000, ('chmod', ['sticky/link'], (0o644,)), 'EACCES'),
    ('symlinks', 1001, ('listdir', ['sticky/link'], ()), 'ENOTDIR'),      # The owner of the link may follow it.
    ('symlinks', 1000, ('stat', ['sticky/link/below'], (0,)), 'ENOTDIR'),  # Only the last component is protected.
    ('symlinks', 1000, ('symlink', ['indirect'], ('sticky/link',)), 0),
    ('symlinks', 1000, ('stat', ['indirect'], (0,)), 'EACCES'),
    ('symlinks', 0, ('symlink', ['sticky/trusted'], ('../file',)), 0),    # Its owner also owns the directory.
    ('symlinks', 1000, ('chmod', ['sticky/trusted'], (0o644,)), 0),
    *(('hardlinks', 1001, ('link', [name, 'new'], ()), 'EPERM') for name in ('file', 'setuid', 'acl', 'to-file')),
    *(('hardlinks', 1000, ('link', [name, 'new%d' % n], ()), 0) for n, name in enumerate(('dir/file', 'setuid', 'acl'))),
    ('hardlinks', 0, ('link', ['private', 'new'], ()), 0),
]
libc = ctypes.CDLL(None, use_errno=True)


def acl(user):
    """Grants everything to the owner and to @user, and nothing to anyone else."""
    entries = [(1, 7, -1), (2, 7, user), (4, 0, -1), (16, 7, -1), (32, 0, -1)]
    return struct.pack('<I', 2) + b''.join(struct.pack('<HHi', *entry) for entry in entries)


def make_tree(top):
    for name, mode, owner in (('', 0o777, 0), ('dir', 0o755, 1000), ('dir/sub', 0o777, 1001), ('empty', 0o755, 1001),
                              ('closed', 0o700, 1000), ('sticky', 0o1777, 0), ('setgid', 0o2777, 1001), ('acl-dir', 0o700, 0)):
        os.mkdir(path := os.path.join(top, name))
        os.chown(path, owner, owner)
        os.chmod(path, mode)
    for name, mode, owner in (('file', 0o644, 1000), ('private', 0o600, 1001), ('setuid', 0o6777, 1000), ('acl', 0o600, 0),
                              ('dir/file', 0o666, 0), ('closed/file', 0o666, 1000), ('sticky/file', 0o666, 1000)):
        with open(path := os.path.join(top, name), 'w') as file:
            file.write(name)
        os.chown(path, owner, owner)
        os.chmod(path, mode)
    links = {'to-file': 'file', 'to-dir': 'dir/sub/', 'to-file-slash': 'file/', 'dangling': 'dir/sub/new', 'loop': 'loop',
             'sticky/link': '../file'} | {'chain%d' % n: 'chain%d' % (n + 1) if n < 40 else 'file' for n in range(41)}
    for name, target in links.items():
        os.symlink(target, os.path.join(top, name))
    os.lchown(top + '/sticky/link', 1001, 1001)
    os.link(top + '/file', top + '/hard')
    os.setxattr(top + '/acl', 'system.posix_acl_access', acl(1000))
    os.setxattr(top + '/acl-dir', 'system.posix_acl_access', acl(1001))
    os.setxattr(top + '/acl-dir', 'system.posix_acl_default', acl(1000))


def checked(result):
    if result < 0:
        raise OSError(ctypes.get_errno(), 'failed')


class Kernel:
    """The system calls, with the signatures of library.Connection."""

    def __getattr__(self, name):
        return getattr(os, name)

    def stat(self, path, flags):
        return os.stat(path, follow_symlinks=not flags)

    def chown(self, path, uid, gid, flags):
        os.chown(path, *(-1 if n == library.ID_KEEP else n for n in (uid, gid)), follow_symlinks=not flags)

    def link(self, path, new_path):
        checked(libc.link(path.encode(), new_path.encode()))

    def rename(self, path, new_path, flags):
        checked(libc.renameat2(-100, path.encode(), -100, new_path.encode(), flags))

    def utimens(self, path, atime, mtime, flags):
        special = {library.TIME_NOW: (0, (1 << 30) - 1), library.TIME_KEEP: (0, (1 << 30) - 2)}
        times = struct.pack('4q', *(part for time in (atime, mtime) for part in special.get(time, divmod(time, 10 ** 9))))
        checked(libc.utimensat(-100, path.encode(), times, 0x100 if flags else 0))


def summary(status):
    explicit = [time if time < 10 ** 18 else 'recent' for time in (status.st_atime_ns, status.st_mtime_ns)]
    return oct(status.st_mode), status.st_nlink, status.st_uid, status.st_gid, status.st_size, explicit


def attempt(function, *arguments):
    try:
        return function(*arguments) or 0
    except OSError as error:
        return errno.errorcode[error.errno]


def use_file(fs, path, flags, mode, offset):
    fd = fs.open(path, flags, mode)
    results = [attempt(fs.pwrite, fd, b'data', offset), attempt(fs.pread, fd, 100, offset)]
    results += [attempt(fs.ftruncate, fd, offset + 2)] if offset % 2 else []
    results += [summary(fs.fstat(fd)), attempt(fs.fsync, fd)]
    fs.close(fd)
    return results


def perform(fs, top, name, paths, arguments):
    paths = [top + '/' + path for path in paths]
    if name == 'open':
        return attempt(use_file, fs, *paths, *arguments)
    if name == 'symlink':
        return attempt(fs.symlink, *arguments, *paths)
    shown = {'stat': summary, 'listdir': sorted}.get(name, lambda result: result)
    return attempt(lambda: shown(getattr(fs, name)(*paths, *arguments)))


def draw(chooser):
    def path():
        return chooser.choice(NAMES) + ('/' if chooser.random() < 0.12 else '')

    pick = chooser.choice
    flags = pick([os.O_RDONLY, os.O_WRONLY, os.O_RDWR]) | sum(set(chooser.sample(FLAGS, pick([0, 1, 1, 2]))))
    flags &= ~os.O_DIRECTORY if flags & os.O_CREAT else ~0      # Kernels differ in what they make of both.
    offset = pick([0, 0, 3, 3, 5000, -1])
    opening = ('open', [path()], (flags, pick(MODES), offset))
    renaming = ('rename', [path(), path()], (pick([0, 0, library.NOREPLACE, library.EXCHANGE]),))
    return pick([opening] * 4 + [renaming] * 4 + [
        ('stat', [path()], (pick([0, 1]),)), ('listdir', [path()], ()), ('readlink', [path()], ()), ('mkdir', [path()], (pick(MODES),)),
        ('rmdir', [path()], ()), ('unlink', [path()], ()), ('link', [path(), path()], ()), ('truncate', [path()], (offset,)),
        ('symlink', [path()], (pick(['file', 'nowhere', '', 't' * 4096]),)), ('chmod', [path()], (pick(MODES),)),
        ('chown', [path()], (pick(USERS), pick([*USERS, library.ID_KEEP]), pick([0, 1]))),
        ('chown', [path()], (library.ID_KEEP, pick(USERS), 0)),
        ('utimens', [path()], (pick([7, library.TIME_NOW, library.TIME_KEEP]), pick([10 ** 17 + 1, library.TIME_NOW]), pick([0, 1])))])


def ends_in_foreign_link(path, user):
    """Whether the last component leads through another user's symbolic link in a sticky directory."""
    for _ in range(41):
        path = path.rstrip('/')
        if not os.path.islink(path):
            break
        if os.lstat(path).st_uid != user and os.stat(os.path.dirname(path)).st_mode & stat.S_ISVTX:
            return True
        path = os.path.join(os.path.dirname(path), os.readlink(path))
    return False


def needs_disabled_protection(path, user, name):
    if name == 'link' and not KERNEL_PROTECTS['hardlinks'] and os.path.lexists(path) and user not in (0, os.lstat(path).st_uid):
        return True
    follows = name not in ('rename', 'unlink', 'rmdir', 'mkdir', 'symlink')
    return follows and not KERNEL_PROTECTS['symlinks'] and ends_in_foreign_link(path, user)


def comparable(top, user, name, paths, arguments):
    """Excludes paths that have come to lead out of the tree, and O_CREAT in sticky directories, which depends on a sysctl."""
    real = [os.path.realpath(os.path.join(top, path)) for path in paths if len(path) < 4096]
    if not all((path + '/').startswith(top + '/') for path in real) or needs_disabled_protection(top + '/' + paths[0], user, name):
        return False
    with contextlib.suppress(OSError, IndexError):
        if name == 'open' and arguments[0] & os.O_CREAT and os.path.lexists(os.path.join(top, paths[0])):
            return not any(os.stat(os.path.dirname(path)).st_mode & stat.S_ISVTX for path in (real[0], os.path.join(top, paths[0])))
    return True


@contextlib.contextmanager
def acting_as(user):
    os.setegid(user)
    os.seteuid(user)
    try:
        yield
    finally:
        os.seteuid(0)
        os.setegid(0)


def content(top):
    found = {}
    for directory, directories, files in os.walk(top):
        for path in (os.path.join(directory, name) for name in directories + files):
            status = os.lstat(path)
            found[os.path.relpath(path, top)] = summary(status), read(path) if stat.S_ISREG(status.st_mode) else None
    return found


def compare(seed, mount, connections, outcomes):
    chooser = random.Random(seed)
    theirs, ours = '%s/kernel%d' % (mount, seed), '/library%d' % seed
    make_tree(theirs)
    make_tree(mount + ours)
    for _ in range(CALLS_PER_TREE):
        user, call = chooser.choice(USERS), draw(chooser)
        if not comparable(theirs, user, *call):
            continue
        with acting_as(user):
            expected = perform(Kernel(), theirs, *call)
        got = perform(connections[user], ours, *call)
        assert got == expected, 'seed %d, uid %d: %.700s gave %s, but %s on the mount' % (seed, user, call, got, expected)
        outcomes[expected if isinstance(expected, str) and expected.isupper() else 'success'] += 1
    got, expected = content(mount + ours), content(theirs)
    assert got == expected, (seed, [(name, got.get(name), expected.get(name)) for name in got | expected
                                    if got.get(name) != expected.get(name)])


def compare_read_only(mount, fs):
    chooser = random.Random(0)
    for _ in range(CALLS_PER_TREE):
        call = draw(chooser)
        if comparable(mount + '/fixed', 0, *call):
            got, expected = perform(fs, '/fixed', *call), perform(Kernel(), mount + '/fixed', *call)
            assert got == expected, '%.700s gave %s, but %s on the read-only mount' % (call, got, expected)


def check_protections(mount, connections):
    make_tree(mount + '/kernel')
    make_tree(mount + '/library')
    for sysctl, user, call, expected in PROTECTED:
        got = perform(connections[user], '/library', *call)
        assert got == expected, (user, call, got)
        if KERNEL_PROTECTS[sysctl]:
            with acting_as(user):
                assert perform(Kernel(), mount + '/kernel', *call) == expected, (user, call)


def main():
    need_fuse()
    need_root('acting as several users')
    first, last = map(int, sys.argv[1:] or (1, 4))
    os.umask(0o022)
    os.setgroups([])
    outcomes = collections.Counter()
    with Cluster(cluster_conf='pg_count=16') as c, contextlib.ExitStack() as stack:
        os.chmod(c.dir, 0o755)
        mount = c.start().mount().path
        connections = {user: stack.enter_context(library.connect(c, 'uid=%d,gid=%d' % (user, user))) for user in USERS}
        check_protections(mount, connections)
        for seed in range(first, last + 1):
            compare(seed, mount, connections, outcomes)
        make_tree(mount + '/fixed')
        compare_read_only(c.mount('read-only', 'ro').path, stack.enter_context(library.connect(c, 'ro')))
    print(dict(outcomes))
    assert set(outcomes) >= {'success', 'EACCES', 'EPERM', 'ENOENT', 'EEXIST', 'ENOTDIR', 'EISDIR', 'ENOTEMPTY', 'ELOOP', 'EINVAL',
                             'EBUSY', 'ENAMETOOLONG'}


if __name__ == '__main__':
    main()
