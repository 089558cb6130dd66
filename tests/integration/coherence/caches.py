# SPDX-License-Identifier: Apache-2.0
"""Everything that the kernel caches for a mount, one class each, for test-kernel-caches.py.

A cache has a directory of its own, which it reaches through two mounts: `near` is the mount under test, and `far` makes the changes.
`hold` opens whatever a long-running program would keep, `change` moves the directory to its next state, and `look` uses the cache
and returns what `expected` must equal. A look also fills the cache again.
"""
import contextlib, fcntl, mmap, os, stat, struct, tempfile
from cluster import wait_until

MIB = 1 << 20
SIZE = 3 * 65536  # several pages of any size


def put(path, data, mode='wb'):
    with open(path, mode) as f:
        f.write(data)


class Cache:
    def __init__(self, near, far):
        name = type(self).__name__
        self.near, self.far = os.path.join(near, name), os.path.join(far, name)
        self.here, self.there = self.near + '/f', self.far + '/f'
        self.n, self.held = 0, contextlib.ExitStack()
        os.mkdir(self.far)
        self.make()
        self.hold()

    def make(self):
        put(self.there, self.content())

    def content(self):
        return bytes([ord('a') + self.n % 26]) * SIZE

    def open(self, path, flags):
        fd = os.open(path, flags)
        self.held.callback(os.close, fd)
        return fd

    def hold(self):
        self.fd = self.open(self.here, os.O_RDONLY)

    def advance(self):
        self.n += 1
        self.change()

    def change(self):
        put(self.there, self.content(), 'r+b')

    def expected(self):
        return self.content()


# ---- pages ----

class PagesOfOpenFile(Cache):
    def look(self):
        return os.pread(self.fd, SIZE, 0)


class PagesOfWrittenFile(PagesOfOpenFile):
    """The pages were filled by a write, and the mount has had the write lease."""

    def hold(self):
        self.fd = self.open(self.here, os.O_RDWR)
        os.pwrite(self.fd, self.content(), 0)
        os.fsync(self.fd)


class PagesOfClosedFile(Cache):
    """The file is opened again without a lookup of its name."""

    def hold(self):
        self.path = '/proc/self/fd/%d' % self.open(self.here, os.O_PATH)

    def look(self):
        with open(self.path, 'rb') as f:
            return f.read()


class PagesOfTruncatedFile(PagesOfOpenFile):
    def content(self):
        return bytes(SIZE) if self.n % 2 else super().content()

    def change(self):
        if self.n % 2:
            os.truncate(self.there, 0)
            os.truncate(self.there, SIZE)
        else:
            super().change()


# ---- mappings ----

class SharedMapping(Cache):
    access, flags = mmap.ACCESS_READ, os.O_RDONLY

    def hold(self):
        self.map = self.held.enter_context(mmap.mmap(self.open(self.here, self.flags), SIZE, access=self.access))

    def look(self):
        return self.map[:]


class PrivateMapping(SharedMapping):
    access = mmap.ACCESS_COPY


class WrittenMapping(SharedMapping):
    """The near mount stores into the first third, and the far mount writes the rest. Both must see both."""
    access, flags = mmap.ACCESS_WRITE, os.O_RDWR

    def change(self):
        with open(self.there, 'r+b') as f:
            f.seek(SIZE // 3)
            f.write(self.content()[SIZE // 3:])

    def look(self):
        self.map[:SIZE // 3] = self.content()[:SIZE // 3]
        self.map.flush()
        with open(self.there, 'rb') as f:
            return self.map[:], f.read()

    def expected(self):
        return self.content(), self.content()


# ---- size ----

class GrowingSize(Cache):
    def content(self):
        return b''.join(bytes([ord('a') + k % 26]) * 5000 for k in range(self.n + 1))

    def change(self):
        put(self.there, self.content()[-5000:], 'ab')

    def look(self):
        return os.pread(self.fd, MIB, 0)


class SizeForSeek(GrowingSize):
    def look(self):
        return os.lseek(self.fd, 0, os.SEEK_END)

    def expected(self):
        return len(self.content())


class SizeForAppend(GrowingSize):
    """The append goes to the true end, and sendfile on the same mount then includes it."""

    def hold(self):
        super().hold()
        self.appender = self.open(self.here, os.O_WRONLY | os.O_APPEND)

    def look(self):
        self.n += 1
        os.write(self.appender, self.content()[-5000:])
        os.fsync(self.appender)
        return transferred(by_sendfile, self.fd)


def by_sendfile(source, target, offset):
    return os.sendfile(target, source, offset, MIB)


def by_copy_file_range(source, target, offset):
    return os.copy_file_range(source, target, MIB, offset)


def by_splice(source, target, offset):
    r, w = os.pipe()
    with open(r, 'rb', buffering=0) as out, open(w, 'wb', buffering=0):
        n = os.splice(source, w, 4096, offset_src=offset)
        return n and os.write(target, out.read(n))


def transferred(call, source, directory=None):
    """What @call copies from @source until it reports the end of the file."""
    with tempfile.TemporaryFile(dir=directory) as target:
        offset = 0
        while n := call(source, target.fileno(), offset):
            offset += n
        target.seek(0)
        return target.read()


class SizeForSendfile(GrowingSize):
    """These calls never ask for the size. Taking a lock updates it."""
    call = staticmethod(by_sendfile)

    def copy(self):
        return transferred(self.call, self.fd, self.near)

    def look(self):
        fcntl.lockf(self.fd, fcntl.LOCK_SH)
        try:
            return self.copy()
        finally:
            fcntl.lockf(self.fd, fcntl.LOCK_UN)


class SizeForCopyFileRange(SizeForSendfile):
    call = staticmethod(by_copy_file_range)


class SizeForSplice(SizeForSendfile):
    call = staticmethod(by_splice)


class SizeWithoutLock(SizeForCopyFileRange):
    """Without a lock, the mount updates the size by itself after a moment."""

    def look(self):
        with contextlib.suppress(TimeoutError):
            wait_until('the new size', lambda: self.copy() == self.content(), 10)
        return self.copy()


class SizeForWriteback(GrowingSize):
    """The kernel cuts a mapped page at its size when it writes the page back. The store goes to the byte that was appended last."""

    def make(self):
        put(self.there, bytes(4096))

    def hold(self):
        self.fd = self.open(self.here, os.O_RDWR)
        self.map = self.held.enter_context(mmap.mmap(self.fd, 4096))
        os.truncate(self.here, 1)

    def change(self):
        put(self.there, b'?', 'ab')

    def look(self):
        self.map[self.n] = self.expected()
        self.map.flush()
        with open(self.there, 'rb') as f:
            return f.read()[-1]

    def expected(self):
        return self.n + 1


class ShrinkingSize(Cache):
    """The read ends before the old size, so the kernel does not ask. It sends several READs, of which more than one is short."""
    first, step = 6 * MIB, 150001

    def content(self):
        return b'x' * (self.first if self.n == 0 else self.first // 4 - self.n * self.step)

    def change(self):
        os.truncate(self.there, len(self.content()))

    def hold(self):
        super().hold()
        self.before = self.first

    def look(self):
        data = os.pread(self.fd, max(len(self.content()), self.before // 2 if self.before == self.first else self.before), 0)
        self.before = len(self.content())
        return data


class ShrinkingWithinPage(ShrinkingSize):
    first, step = 4000, 50


# ---- attributes ----

class AttributesByName(Cache):
    def change(self):
        os.chmod(self.there, 0o700 + self.n)
        os.utime(self.there, (0, self.n))

    def make(self):
        super().make()
        self.change()

    def hold(self):
        self.target = self.here

    def look(self):
        st = os.stat(self.target)
        return stat.S_IMODE(st.st_mode), st.st_mtime

    def expected(self):
        return 0o700 + self.n, self.n


class AttributesByHandle(AttributesByName):
    """The kernel refers to the inode, but the daemon sees neither a lookup nor an open."""

    def hold(self):
        self.target = self.open(self.here, os.O_PATH)


class AttributesOfOpenFile(AttributesByName):
    def hold(self):
        self.target = self.open(self.here, os.O_RDONLY)


class AttributesOfDirectory(AttributesByHandle):
    def make(self):
        os.mkdir(self.there)
        self.change()


class AccessControlList(Cache):
    NAME = 'system.posix_acl_access'

    def expected(self):
        nobody = 0xffffffff
        entries = [(0x01, 6, nobody), (0x02, 4, 1000 + self.n), (0x04, 4, nobody), (0x10, 4, nobody), (0x20, 0, nobody)]
        return struct.pack('<I', 2) + b''.join(struct.pack('<HHI', *entry) for entry in entries)

    def make(self):
        super().make()
        self.change()

    def change(self):
        os.setxattr(self.there, self.NAME, self.expected())

    def look(self):
        return os.getxattr(self.fd, self.NAME)


# ---- directory entries and open directories ----

class ReplacedEntry(Cache):
    def hold(self):
        self.directory = self.open(self.near, os.O_PATH)

    def change(self):
        put(self.there + '.new', self.content())
        os.rename(self.there + '.new', self.there)

    def look(self):
        with open(os.open('f', os.O_RDONLY, dir_fd=self.directory), 'rb') as f:
            return f.read()


class MovedEntry(ReplacedEntry):
    """Each change ends a positive entry and a negative one."""

    def make(self):
        put(self.far + '/0', b'')

    def change(self):
        os.rename('%s/%d' % (self.far, self.n - 1), '%s/%d' % (self.far, self.n))

    def look(self):
        return [k for k in range(self.n + 2) if os.access(str(k), os.F_OK, dir_fd=self.directory)]

    def expected(self):
        return [self.n]


class SymbolicLink(ReplacedEntry):
    def make(self):
        os.symlink('0', self.there)

    def change(self):
        os.symlink(str(self.n), self.there + '.new')
        os.rename(self.there + '.new', self.there)

    def look(self):
        return int(os.readlink('f', dir_fd=self.directory))

    def expected(self):
        return self.n


class OpenDirectory(MovedEntry):
    def hold(self):
        self.directory = self.open(self.near, os.O_RDONLY | os.O_DIRECTORY)

    def look(self):
        return [int(name) for name in os.listdir(self.directory)]


ALL = [PagesOfOpenFile, PagesOfWrittenFile, PagesOfClosedFile, PagesOfTruncatedFile, SharedMapping, PrivateMapping, WrittenMapping,
       GrowingSize, SizeForSeek, SizeForAppend, SizeForSendfile, SizeForCopyFileRange, SizeForSplice, SizeWithoutLock, SizeForWriteback,
       ShrinkingSize, ShrinkingWithinPage, AttributesByName, AttributesByHandle, AttributesOfOpenFile, AttributesOfDirectory,
       AccessControlList, ReplacedEntry, MovedEntry, SymbolicLink, OpenDirectory]
