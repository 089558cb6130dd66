# SPDX-License-Identifier: Apache-2.0
"""Performs steps, which are system calls written as dictionaries, and reduces their results to what filesystems have in common.

A step names a method of Process in "do", and the caller in "user". Its "path" and "to" are relative to the top of the tree, or to the
descriptor "at". A step with "fd" and no path acts on that descriptor. The remaining keys are the method's arguments.
"""
import collections
import contextlib
import ctypes
import errno
import fcntl
import os
import stat
import struct
import zlib

from system import AT_FDCWD, checked, fallocate, libc

User = collections.namedtuple('User', 'uid gid groups umask')
OWNER, OTHER, TEAM = 2001, 2002, 2100
USERS = {'root': User(0, 0, [], 0o022), 'owner': User(OWNER, OWNER, [TEAM], 0o002), 'other': User(OTHER, OTHER, [], 0o022),
         'member': User(2003, 2003, [TEAM, OWNER], 0o077)}
ACCESS_ACL, DEFAULT_ACL = 'system.posix_acl_access', 'system.posix_acl_default'
AT_SYMLINK_NOFOLLOW, AT_EACCESS, AT_SYMLINK_FOLLOW = 0x100, 0x200, 0x400
AT_EMPTY_PATH, AT_STATX_DONT_SYNC, STATX_TYPE, STX_MODE_OFFSET = 0x1000, 0x4000, 1, 28
SPECIAL_TIMES = {'now': (0, (1 << 30) - 1), 'omit': (0, (1 << 30) - 2)}
RECENT_NS = 10 ** 18    # Steps set only earlier times, so a later one comes from the clock.


def become(user):
    os.seteuid(0)
    os.setgroups(user.groups)
    os.setegid(user.gid)
    os.seteuid(user.uid)
    os.umask(user.umask)


@contextlib.contextmanager
def acting_as(name):
    become(USERS[name])
    try:
        yield
    finally:
        become(USERS['root'])


def encode_acl(text):
    """@text is like "u::7,u:2002:5,g::0,m::5,o::0"."""
    tags = {'u': (1, 2), 'g': (4, 8), 'm': (16,), 'o': (32,)}
    entries = (entry.split(':') for entry in text.split(',') if entry)
    return struct.pack('<I', 2) + b''.join(struct.pack('<HHi', tags[tag][bool(who)], int(bits), int(who or -1))
                                           for tag, who, bits in entries)


def digest(data):
    return data if len(data) <= 60 else '%d bytes with CRC %08x' % (len(data), zlib.crc32(data))


def attributes(status):
    """The size of a directory is specific to each filesystem, and Tercet does not update access times."""
    return {'mode': stat.filemode(status.st_mode), 'links': status.st_nlink, 'uid': status.st_uid, 'gid': status.st_gid,
            'size': None if stat.S_ISDIR(status.st_mode) else status.st_size,
            'mtime': status.st_mtime_ns if status.st_mtime_ns < RECENT_NS else 'recent'}


def cached_type(fd):
    """Unlike fstat(), this does not refresh the kernel's attributes, which would hide stale ones."""
    status = ctypes.create_string_buffer(256)
    checked(libc.statx(fd, b'', AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_TYPE, status))
    return struct.unpack_from('H', status, STX_MODE_OFFSET)[0]


def attempt(function, *arguments, **options):
    try:
        return function(*arguments, **options)
    except OSError as error:
        return errno.errorcode[error.errno]


def outcome(result):
    return result if isinstance(result, str) and hasattr(errno, result) else 'success'


class Process:
    """A program that works below @top and keeps descriptors between steps."""

    def __init__(self, top):
        self.top, self.fds = top, {}

    def __enter__(self):
        return self

    def __exit__(self, *_):
        while self.fds:
            os.close(self.fds.popitem()[1])

    def locate(self, step, key='path'):
        """The path or descriptor that the step acts on, or None if it needs a descriptor that is not open."""
        if key not in step:
            return self.fds.get(step['fd'])
        if 'at' not in step:
            return os.path.join(self.top, step[key])
        return '/proc/self/fd/%d/%s' % (self.fds[step['at']], step[key]) if step['at'] in self.fds else None

    def perform(self, step):
        operands = [self.locate(step)] + ([self.locate(step, 'to')] if 'to' in step else [])
        if None in operands:
            return 'EBADF'
        arguments = {key: value for key, value in step.items() if key not in ('do', 'user', 'mount', 'path', 'to', 'at', 'fd')}
        with acting_as(step['user']):
            return attempt(getattr(self, step['do']), *operands, **arguments)

    mkdir, rmdir, unlink, chmod, truncate, fsync = os.mkdir, os.rmdir, os.unlink, os.chmod, os.truncate, os.fsync

    def open(self, path, flags, mode=0o666, keep=None):
        bits = os.O_NONBLOCK    # for FIFOs
        for name in flags.split('|'):
            bits |= getattr(os, 'O_' + name)
        fd = os.open(path, bits, mode)
        if keep in self.fds:
            self.close(self.fds[keep])
        if keep is None or stat.S_ISFIFO(cached_type(fd)):     # A pipe does not extend to other clients.
            os.close(fd)
        else:
            self.fds[keep] = fd

    def close(self, fd):
        self.fds = {slot: other for slot, other in self.fds.items() if other != fd}
        os.close(fd)

    def write(self, fd, text, repeat=1, offset=None):
        data = text.encode() * repeat
        return os.write(fd, data) if offset is None else os.pwrite(fd, data, offset)

    def locked_append(self, fd, **arguments):
        """posix.md promises the offset after an append only under a lock. Appends with pwrite(), which leaves it alone, take none."""
        fcntl.flock(fd, fcntl.LOCK_EX)
        result = attempt(self.write, fd, **arguments), self.seek(fd, 0, os.SEEK_CUR)
        fcntl.flock(fd, fcntl.LOCK_UN)
        return result

    def read(self, fd, size, offset=None):
        return digest(os.read(fd, size) if offset is None else os.pread(fd, size, offset))

    def seek(self, fd, offset, whence):
        return None if stat.S_ISDIR(cached_type(fd)) else os.lseek(fd, offset, whence)

    def set_append(self, fd, on):
        fcntl.fcntl(fd, fcntl.F_SETFL, os.O_APPEND if on else 0)

    def fallocate(self, fd, mode, offset, size):
        fallocate(fd, mode, offset, size)

    def stat(self, file, follow=True):
        return attributes(os.stat(file, follow_symlinks=follow))

    def access(self, path, mode):
        checked(libc.faccessat(AT_FDCWD, path.encode(), mode, AT_EACCESS))

    def list(self, directory):
        with os.scandir(directory) as entries:
            return sorted((entry.name, entry.is_dir(follow_symlinks=False), entry.is_symlink()) for entry in entries)

    def mkfifo(self, path, mode):
        os.mkfifo(path, mode)

    def symlink(self, path, target):
        os.symlink(target, path)

    def readlink(self, path):
        return os.readlink(path.encode())

    def link(self, path, to, follow=False):
        checked(libc.linkat(AT_FDCWD, path.encode(), AT_FDCWD, to.encode(), AT_SYMLINK_FOLLOW if follow else 0))

    def rename(self, path, to, flags=0):
        checked(libc.renameat2(AT_FDCWD, path.encode(), AT_FDCWD, to.encode(), flags))

    def chown(self, file, uid, gid, follow=True):
        os.chown(file, uid, gid, follow_symlinks=follow)

    def utimes(self, file, atime, mtime, follow=True):
        times = struct.pack('4q', *(part for time in (atime, mtime) for part in SPECIAL_TIMES.get(time) or divmod(time, 10 ** 9)))
        if isinstance(file, int):
            checked(libc.futimens(file, times))
        else:
            checked(libc.utimensat(AT_FDCWD, file.encode(), times, 0 if follow else AT_SYMLINK_NOFOLLOW))

    def setxattr(self, file, name, value, flags=0, follow=True):
        os.setxattr(file, name, value.encode(), flags, follow_symlinks=follow)

    def setacl(self, file, name, acl):
        os.setxattr(file, name, encode_acl(acl))

    def getxattr(self, file, name, follow=True):
        return os.getxattr(file, name, follow_symlinks=follow)

    def listxattr(self, file, follow=True):
        return sorted(os.listxattr(file, follow_symlinks=follow))

    def removexattr(self, file, name, follow=True):
        os.removexattr(file, name, follow_symlinks=follow)
