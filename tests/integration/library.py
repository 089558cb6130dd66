# SPDX-License-Identifier: Apache-2.0
"""libtercet for tests, through ctypes. A failed call raises OSError, as the functions of the module os do."""
import contextlib
import ctypes
import functools
import os
from ctypes import c_char_p, c_int, c_int64, c_size_t, c_ssize_t, c_uint32, c_uint64, c_void_p

from cluster import BUILD

PATH = os.path.join(BUILD, 'src', 'lib', 'libtercet.so')
NOFOLLOW, NOREPLACE, EXCHANGE = 1, 1, 2
ID_KEEP, TIME_KEEP, TIME_NOW = 2 ** 32 - 1, 2 ** 64 - 1, 2 ** 64 - 2

# The arguments that follow the connection. This is a second copy of the ABI on purpose: changing the header must break the tests.
ARGUMENTS = {
    'disconnect': (), 'stat': (c_char_p, c_void_p, c_uint32), 'chown': (c_char_p, c_uint32, c_uint32, c_uint32),
    'utimens': (c_char_p, c_uint64, c_uint64, c_uint32), 'chmod': (c_char_p, c_uint32), 'truncate': (c_char_p, c_int64),
    'statfs': (c_char_p, c_void_p), 'mkdir': (c_char_p, c_uint32), 'rmdir': (c_char_p,), 'unlink': (c_char_p,),
    'rename': (c_char_p, c_char_p, c_uint32), 'link': (c_char_p, c_char_p), 'symlink': (c_char_p, c_char_p),
    'readlink': (c_char_p, c_void_p, c_size_t), 'open': (c_char_p, c_int, c_uint32), 'close': (c_int,),
    'pread': (c_int, c_void_p, c_size_t, c_int64), 'pwrite': (c_int, c_void_p, c_size_t, c_int64), 'fsync': (c_int,),
    'fstat': (c_int, c_void_p), 'ftruncate': (c_int, c_int64), 'readdir': (c_int, c_void_p),
}


class Stat(ctypes.Structure):
    _fields_ = ([('st_' + name, c_uint64) for name in ('ino', 'size', 'blocks', 'rdev', 'atime_ns', 'mtime_ns', 'ctime_ns')]
                + [('st_' + name, c_uint32) for name in ('mode', 'nlink', 'uid', 'gid')] + [('reserved', c_uint64 * 7)])


class Statfs(ctypes.Structure):
    _fields_ = [(name, c_uint64) for name in ('bytes_total', 'bytes_free', 'files_total', 'files_free', 'bytes_used')]
    _fields_ += [('reserved', c_uint64 * 3)]


class Dirent(ctypes.Structure):
    _fields_ = [('ino', c_uint64), ('type', c_uint32), ('reserved', c_uint32), ('name', ctypes.c_char * 256)]


@functools.cache
def load():
    library = ctypes.CDLL(PATH)
    library.tercet_connect.argtypes = (c_char_p, c_char_p, c_void_p, c_char_p, c_size_t)
    library.tercet_version.restype = c_char_p
    for name, arguments in ARGUMENTS.items():
        function = getattr(library, 'tercet_' + name)
        function.argtypes = (c_void_p, *arguments)
        function.restype = c_ssize_t if name in ('readlink', 'pread', 'pwrite') else c_int
    return library


def encoded(value):
    return os.fsencode(value) if isinstance(value, str) else value


class Connection:
    """A function that has no method here is called with its C arguments: fs.rename('a', 'b', 0)."""

    def __init__(self, source, options):
        self.handle, message = c_void_p(), ctypes.create_string_buffer(1024)
        result = load().tercet_connect(encoded(source), encoded(options), ctypes.byref(self.handle), message, len(message))
        if result < 0:
            raise OSError(-result, os.fsdecode(message.value))

    def __enter__(self):
        return self

    def __exit__(self, kind, *_):
        if kind is None:    # After a failure, the cluster may be unable to answer.
            self.disconnect()

    def call(self, name, *arguments):
        result = getattr(load(), 'tercet_' + name)(self.handle, *map(encoded, arguments))
        if result < 0:
            raise OSError(-result, '%s: %s' % (name, os.strerror(-result)))
        return result

    def __getattr__(self, name):
        return functools.partial(self.call, name)

    def stat(self, path, flags=0):
        self.call('stat', path, ctypes.byref(result := Stat()), flags)
        return result

    def fstat(self, fd):
        self.call('fstat', fd, ctypes.byref(result := Stat()))
        return result

    def statfs(self, path):
        self.call('statfs', path, ctypes.byref(result := Statfs()))
        return result

    def readlink(self, path):
        self.call('readlink', path, buffer := ctypes.create_string_buffer(4096), len(buffer))
        return os.fsdecode(buffer.value)

    def pread(self, fd, count, offset):
        return ctypes.string_at(buffer := ctypes.create_string_buffer(count), self.call('pread', fd, buffer, count, offset))

    def pwrite(self, fd, data, offset):
        return self.call('pwrite', fd, bytes(data), len(data), offset)

    def entries(self, fd):
        while self.call('readdir', fd, ctypes.byref(entry := Dirent())):
            yield entry

    @contextlib.contextmanager
    def opened(self, path, flags=os.O_RDONLY, mode=0o666):
        fd = self.open(path, flags, mode)
        try:
            yield fd
        finally:
            self.close(fd)

    def listdir(self, path):
        with self.opened(path, os.O_DIRECTORY) as fd:
            return [os.fsdecode(entry.name) for entry in self.entries(fd)]

    def read_file(self, path):
        with self.opened(path) as fd:
            return self.pread(fd, self.fstat(fd).st_size + 1, 0)

    def write_file(self, path, data):
        with self.opened(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC) as fd:
            assert self.pwrite(fd, data, 0) == len(data)


def connect(cluster, options='', root='/'):
    return Connection(root, 'config=%s,%s' % (cluster.conf, options))
