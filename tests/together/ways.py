# SPDX-License-Identifier: Apache-2.0
"""Every way of reading, writing and locking a file, behind one interface. tests/differential uses it too.

Nothing here calls fstat on the file or closes a duplicate of its descriptor, as Python's mmap module does. The first would refresh the
kernel's cached size and the second would write back mapped pages, and both would hide faults.
"""
import contextlib
import ctypes
import errno
import fcntl
import functools
import itertools
import mmap
import os
import struct
import tempfile

from cluster import BUILD, skip_part
from system import checked, closing, libc

ASYNCHRONOUS = ('aio', 'uring', 'uring-worker')
CALLS = ('plain', 'positioned', *ASYNCHRONOUS)      # These take a buffer or a vector, and RWF_ flags.
COPIES = ('sendfile', 'splice', 'copy_file_range')
WRITES = (*CALLS, *COPIES, 'mapping')
MAPPINGS = ('mapping', 'private-mapping')
READS = (*CALLS, *COPIES, *MAPPINGS)
LOCKS = ('flock', 'posix', 'ofd')
MAPPED_BYTES = 256 << 20    # Every mapping has this length, so that the file can grow into it.
PIPE_BYTES = 1 << 20
UNREAD = b'\xee'            # fills a buffer before a read, so that bytes which the kernel skips do not look like a hole
MS_SYNC = 4

libc.mmap64.restype = ctypes.c_ssize_t


@functools.cache
def async_library():
    library = ctypes.CDLL(BUILD + '/tests/together/libasync-io.so')
    library.transfer_aio.restype = library.transfer_uring.restype = library.truncate_uring.restype = ctypes.c_long
    return library


@functools.cache
def unavailable():
    """The ways that this build or machine lacks, which are reported as skipped. Containers often forbid io_uring."""
    try:
        async_library()
    except OSError as error:
        skip_part('asynchronous I/O requires a build with libaio-dev and liburing-dev: %s' % error)
        return set(ASYNCHRONOUS)
    missing = set()
    for way in ASYNCHRONOUS:
        with Descriptor(os.memfd_create('probe')) as probe:
            try:
                probe.read(way, 0, 1)
            except OSError as error:
                if error.errno not in (errno.ENOSYS, errno.EPERM):
                    raise
                skip_part('the kernel refuses %s: %s' % (way, error.strerror), machine=True)
                missing.add(way)
    return missing


def flag_bits(prefix, names):
    """@names is like "RDWR|APPEND"."""
    return sum(getattr(os, prefix + name) for name in names.split('|') if name)


def aligned_copy(data, skew):
    """A buffer that starts @skew bytes after a page boundary. That decides where the kernel splits a direct transfer."""
    view = memoryview(mmap.mmap(-1, skew + len(data), mmap.MAP_PRIVATE))[skew:]
    view[:] = data
    return view


def repeat(move, size):
    """Calls move(bytes done) until all is done or it returns 0. Like write(), this reports an error only if nothing was moved."""
    done = 0
    try:
        while done < size and (count := move(done)):
            done += count
    except OSError:
        if not done:
            raise
    return done


def copy(way, source, start, target, to, size):
    if way == 'copy_file_range':
        return repeat(lambda done: os.copy_file_range(source, target, size - done, start + done, to + done), size)
    if way == 'sendfile':
        os.lseek(target, to, os.SEEK_SET)
        return repeat(lambda done: os.sendfile(target, source, start + done, size - done), size)

    def through_pipe(done):
        outlet, inlet = os.pipe()
        with closing(outlet), closing(inlet):
            fcntl.fcntl(inlet, fcntl.F_SETPIPE_SZ, PIPE_BYTES)
            count = os.splice(source, inlet, size - done, offset_src=start + done)
            return count and os.splice(outlet, target, count, offset_dst=to + done)
    return repeat(through_pipe, size)


class Descriptor:
    """An open file and its mappings. copy_file_range needs a second file, which is made in @scratch on the same mount."""

    def __init__(self, fd, scratch=None):
        self.fd, self.scratch, self.mappings = fd, scratch, {}

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def close(self):
        while self.mappings:
            checked(libc.munmap(ctypes.c_void_p(self.mappings.popitem()[1]), ctypes.c_size_t(MAPPED_BYTES)))
        os.close(self.fd)

    def read(self, way, offset, size, segments=0, skew=0):
        """A mapping is read up to the first page that would raise SIGBUS."""
        if way in CALLS:
            buffer = aligned_copy(UNREAD * size, skew)
            return bytes(buffer[:self.call(way, False, buffer, segments, offset, 0)])
        with self.second_file(way) as other:
            if way in COPIES:
                count = copy(way, self.fd, offset, other, 0, size)
            else:
                count = self.touch(os.pwritev, other, offset, size, mmap.PROT_READ, way)
            return os.pread(other, count, 0)

    def write(self, way, offset, data, segments=0, skew=0, flags=''):
        """Returns the number of bytes written. A store into a mapping is not synced."""
        if way in CALLS:
            return self.call(way, True, aligned_copy(data, skew), segments, offset, flag_bits('RWF_', flags))
        with self.second_file(way) as other:
            size = os.write(other, data)
            if way in COPIES:
                return copy(way, other, 0, self.fd, offset, size)
            return self.touch(os.preadv, other, offset, size, mmap.PROT_READ | mmap.PROT_WRITE, way)

    def msync(self):
        for address in self.mappings.values():
            checked(libc.msync(ctypes.c_void_p(address), ctypes.c_size_t(MAPPED_BYTES), MS_SYNC))

    def lock(self, kind, on=True):
        """Waits for a lock on the whole file, which is exclusive unless the descriptor is read-only."""
        shared = fcntl.fcntl(self.fd, fcntl.F_GETFL) & os.O_ACCMODE == os.O_RDONLY
        if kind == 'flock':
            fcntl.flock(self.fd, fcntl.LOCK_UN if not on else fcntl.LOCK_SH if shared else fcntl.LOCK_EX)
        else:
            mode = fcntl.F_UNLCK if not on else fcntl.F_RDLCK if shared else fcntl.F_WRLCK
            fcntl.fcntl(self.fd, fcntl.F_OFD_SETLKW if kind == 'ofd' else fcntl.F_SETLKW, struct.pack('hhqqi4x', mode, 0, 0, 0, 0))

    @contextlib.contextmanager
    def locked(self, kind):
        """A @kind of None takes no lock."""
        with contextlib.ExitStack() as stack:
            if kind:
                self.lock(kind)
                stack.callback(self.lock, kind, False)
            yield

    def call(self, way, writes, buffer, segments, offset, flags):
        count = max(1, min(segments, len(buffer)))
        parts = [buffer[start:end] for start, end in itertools.pairwise(len(buffer) * i // count for i in range(count + 1))]
        iov = b''.join(struct.pack('PN', ctypes.addressof(ctypes.c_char.from_buffer(part)), len(part)) for part in parts)
        if way in ASYNCHRONOUS:
            arguments = writes, self.fd, iov, segments and count, ctypes.c_int64(offset), flags
            library = async_library()
            result = library.transfer_aio(*arguments) if way == 'aio' else library.transfer_uring(*arguments, way == 'uring-worker')
            if result < 0:
                raise OSError(-result, os.strerror(-result))
            return result
        if way == 'plain':
            os.lseek(self.fd, offset, os.SEEK_SET)
        if segments or flags:
            return (os.pwritev if writes else os.preadv)(self.fd, parts, -1 if way == 'plain' else offset, flags)
        arguments = self.fd, ctypes.byref(ctypes.c_char.from_buffer(buffer)), ctypes.c_size_t(len(buffer))
        if way == 'plain':
            result = (libc.write if writes else libc.read)(*arguments)
        else:
            result = (libc.pwrite64 if writes else libc.pread64)(*arguments, ctypes.c_int64(offset))
        checked(result)
        return result

    def second_file(self, way):
        if way != 'copy_file_range':
            return closing(os.memfd_create('buffer'))
        fd, path = tempfile.mkstemp(dir=self.scratch)
        os.unlink(path)
        return closing(fd)

    def touch(self, transfer, other, offset, size, protection, way):
        """The kernel copies between the mapping and the file @other, so that a bad page ends the copy and not the process."""
        assert offset + size <= MAPPED_BYTES
        if (protection, way) not in self.mappings:
            sharing = mmap.MAP_SHARED if way == 'mapping' else mmap.MAP_PRIVATE
            address = libc.mmap64(None, ctypes.c_size_t(MAPPED_BYTES), protection, sharing, self.fd, ctypes.c_int64(0))
            checked(address)
            self.mappings[protection, way] = address
        view = memoryview((ctypes.c_char * MAPPED_BYTES).from_address(self.mappings[protection, way]))
        try:
            return transfer(other, [view[offset:offset + size]], 0)
        except OSError as error:
            if error.errno != errno.EFAULT:
                raise
            return 0
