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
import mmap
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
AT_EMPTY_PATH, AT_STATX_DONT_SYNC, STATX_BASIC_STATS, STX_UID_OFFSET = 0x1000, 0x4000, 0x7ff, 20
MAPPED_BYTES, MS_SYNC = 2 << 20, 4
Cached = collections.namedtuple('Cached', 'uid gid mode')
SPECIAL_TIMES = {'now': (0, (1 << 30) - 1), 'omit': (0, (1 << 30) - 2)}
RECENT_NS = 10 ** 18    # Steps set only earlier times, so a later one comes from the clock.

libc.mmap64.restype = ctypes.c_ssize_t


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


def cached(file, follow=True):
    """Unlike stat(), this does not refresh the kernel's attributes, which would hide stale ones."""
    status = ctypes.create_string_buffer(256)
    at, path = (file, b'') if isinstance(file, int) else (AT_FDCWD, file.encode())
    checked(libc.statx(at, path, AT_EMPTY_PATH | AT_STATX_DONT_SYNC | (0 if follow else AT_SYMLINK_NOFOLLOW), STATX_BASIC_STATS, status))
    return Cached(*struct.unpack_from('IIH', status, STX_UID_OFFSET))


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
        self.top, self.fds, self.mappings = top, {}, {}
        self.appending = set()  # the descriptors that were opened with O_APPEND

    def __enter__(self):
        return self

    def __exit__(self, *_):
        while self.fds:
            self.close(next(iter(self.fds.values())))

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
        arguments = {key: value for key, value in step.items() if key not in ('do', 'user', 'mount', 'path', 'to', 'at', 'fd', 'at_once')}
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
        if keep is None or stat.S_ISFIFO(cached(fd).mode):     # A pipe does not extend to other clients.
            os.close(fd)
        else:
            self.fds[keep] = fd
            self.appending |= {fd} if 'APPEND' in flags else set()

    def close(self, fd):
        self.fds = {slot: other for slot, other in self.fds.items() if other != fd}
        self.appending.discard(fd)
        if fd in self.mappings:
            checked(libc.munmap(self.mappings.pop(fd), ctypes.c_size_t(MAPPED_BYTES)))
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

    def store(self, fd, text, repeat, offset):
        """Leaves dirty pages in a shared mapping. Filesystems differ in when a store sets the modification time, so this sets it first.

        Python's mmap module is of no use here, because it closes a duplicate of the descriptor, which writes the pages back.
        """
        data = text.encode() * repeat
        if fd not in self.mappings:
            address = libc.mmap64(None, ctypes.c_size_t(MAPPED_BYTES), mmap.PROT_READ | mmap.PROT_WRITE, mmap.MAP_SHARED, fd,
                                  ctypes.c_int64(0))
            checked(address)
            self.mappings[fd] = ctypes.c_void_p(address)
        if os.fstat(fd).st_size < offset + len(data):
            os.ftruncate(fd, offset + len(data))
        os.utime(fd)
        ctypes.memmove(self.mappings[fd].value + offset, data, len(data))

    def msync(self, fd):
        if fd in self.mappings:
            checked(libc.msync(self.mappings[fd], ctypes.c_size_t(MAPPED_BYTES), MS_SYNC))

    def read_extents(self, fd):
        """Reads only what SEEK_DATA finds, like cp. It does not call fstat(), which could write dirty pages back."""
        content, position = bytearray(), os.lseek(fd, 0, os.SEEK_CUR)
        while (start := attempt(os.lseek, fd, len(content), os.SEEK_DATA)) != 'ENXIO':
            content += bytes(start - len(content)) + os.pread(fd, os.lseek(fd, start, os.SEEK_HOLE) - start, start)
        os.lseek(fd, position, os.SEEK_SET)
        return digest(bytes(content).rstrip(b'\0'))

    def read_blocks(self, fd):
        """Takes a file without blocks for one large hole, like tar --sparse."""
        status = os.fstat(fd)
        return digest(os.pread(fd, status.st_size if status.st_blocks else 0, 0).rstrip(b'\0'))

    def read(self, fd, size, offset=None):
        return digest(os.read(fd, size) if offset is None else os.pread(fd, size, offset))

    def seek(self, fd, offset, whence):
        return None if stat.S_ISDIR(cached(fd).mode) else os.lseek(fd, offset, whence)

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
