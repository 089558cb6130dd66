# SPDX-License-Identifier: Apache-2.0
"""The cases of sharing.py: what each of four clients does in a directory that all of them have mounted, and how the result is checked."""
import contextlib
import fcntl
import mmap
import os
import random
import time
from concurrent.futures import ThreadPoolExecutor

from fsops import BLOCKS, MIB, create, drop_cache, run, write_file

CLIENTS = 4
PAGE = BLOCKS[0][:4096]
SAMPLES = 8  # how many of each client's files or blocks are read back


class WrongResult(Exception):
    pass


def expect(condition: bool, problem: str) -> None:
    if not condition:
        raise WrongResult(problem)


def put(path: str, data: bytes, sync: bool = False) -> None:
    with open(path, 'wb', buffering=0) as f:
        f.write(data)
        if sync:
            os.fsync(f.fileno())


def get(path: str) -> bytes:
    with open(path, 'rb') as f:
        return f.read()


def stamp(client: int, i: int) -> bytes:
    return b'%d %013d\n' % (client, i)


def small_file(client: int, i: int) -> bytes:
    return (stamp(client, i) + PAGE)[:len(PAGE)]


def sample(count: int) -> set[int]:
    """Evenly spaced numbers below @count, including the first and the last."""
    return {(count - 1) * i // (SAMPLES - 1) for i in range(SAMPLES)}


class Case:
    """One client's part in a case. Each client runs begin(), then step() repeatedly, and then end(), in a process of its own.

    Before that, client 0 runs prepare(). Afterwards, each client runs check() with the number of steps that every client has taken.
    """
    title = ''
    scale = 1.0  # converts steps per second to the unit in the title
    measured: tuple[int, ...] = tuple(range(CLIENTS))  # the other clients take a step every idle_s
    idle_s = 0.05
    writes = True  # whether the measured clients are writers, to which --pause applies

    def __init__(self, top: str, client: int) -> None:
        self.top, self.client, self.file = top, client, top + '/file'
        self.other = (client + 1) % CLIENTS  # the client whose work this one checks

    def prepare(self, disks: list[str]) -> None:
        """@disks are the servers' data directories."""
        create([self.file])

    def begin(self) -> None:
        self.fd = os.open(self.top, os.O_RDONLY)

    def step(self, i: int) -> None:
        raise NotImplementedError

    def end(self) -> None:
        os.fsync(self.fd)

    def check(self, steps: list[int]) -> None:
        """Raises WrongResult. Cases that only read check each read in step() instead."""


class OneDirectory(Case):
    title = 'Creates in one directory, per second'

    def directory(self, client: int) -> str:
        return self.top

    def prepare(self, disks: list[str]) -> None:
        pass

    def step(self, i: int) -> None:
        put(f'{self.directory(self.client)}/{self.client}-{i}', small_file(self.client, i))

    def check(self, steps: list[int]) -> None:
        directory = self.directory(self.other)
        names = [f'{k}-{i}' for k in range(CLIENTS) if self.directory(k) == directory for i in range(steps[k])]
        expect(sorted(os.listdir(directory)) == sorted(names), 'the directory does not list exactly the files that were created')
        chosen = sample(steps[self.other])
        with ThreadPoolExecutor(SAMPLES) as pool:  # CephFS can take seconds to open each file that another client has just renamed.
            contents = list(pool.map(get, (f'{directory}/{self.other}-{i}' for i in chosen)))
        expect(contents == [small_file(self.other, i) for i in chosen], 'a file has the wrong contents')


class OwnDirectories(OneDirectory):
    title = 'Creates in separate directories, per second'

    def directory(self, client: int) -> str:
        return f'{self.top}/{client}'

    def begin(self) -> None:
        os.mkdir(self.directory(self.client))
        self.fd = os.open(self.directory(self.client), os.O_RDONLY)


class Maildir(OneDirectory):
    title = 'Maildir deliveries, per second'

    def directory(self, client: int) -> str:
        return self.top + '/new'

    def prepare(self, disks: list[str]) -> None:
        os.mkdir(self.top + '/tmp')
        os.mkdir(self.top + '/new')

    def step(self, i: int) -> None:
        name = f'{self.client}-{i}'
        put(f'{self.top}/tmp/{name}', small_file(self.client, i), sync=True)
        os.rename(f'{self.top}/tmp/{name}', f'{self.top}/new/{name}')

    def check(self, steps: list[int]) -> None:
        super().check(steps)
        expect(not os.listdir(self.top + '/tmp'), 'a delivered message is still in tmp')


class OwnFiles(Case):
    title, size = 'Separate files, 1 MiB writes, MB/s', MIB
    scale = size / 1e6

    def path(self, client: int) -> str:
        return f'{self.file}{client}'

    def offset(self, client: int, i: int) -> int:
        return (client << 32) + i * self.size

    def begin(self) -> None:
        self.fd, self.block = os.open(self.path(self.client), os.O_RDWR | os.O_CREAT, 0o644), bytearray(BLOCKS[0][:self.size])

    def step(self, i: int) -> None:
        mark = stamp(self.client, i)
        self.block[:len(mark)] = mark
        expect(os.pwrite(self.fd, self.block, self.offset(self.client, i)) == self.size, 'a write was short')

    def check(self, steps: list[int]) -> None:
        with open(self.path(self.other), 'rb') as f:
            for i in sample(steps[self.other]):
                mark = stamp(self.other, i)
                expect(os.pread(f.fileno(), self.size, self.offset(self.other, i)) == mark + BLOCKS[0][len(mark):self.size],
                       'a block has the wrong contents')


class OwnFilesSmallWrites(OwnFiles):
    title, size = 'Separate files, 4 KiB writes, MB/s', len(PAGE)
    scale = size / 1e6


class OneFile(OwnFiles):
    """Each client writes its own range of one file, as a parallel checkpoint does."""
    title = 'Own ranges of one file, 1 MiB writes, MB/s'

    def path(self, client: int) -> str:
        return self.file


class OneFileSmallWrites(OneFile):
    title, size = 'Own ranges of one file, 4 KiB writes, MB/s', len(PAGE)
    scale = size / 1e6


class SharedLog(Case):
    title = 'Appends to one log, per second'

    @staticmethod
    def line(client: int, i: int) -> bytes:
        return b'%d %097d\n' % (client, i)

    def begin(self) -> None:
        self.fd = os.open(self.file, os.O_WRONLY | os.O_APPEND)

    def step(self, i: int) -> None:
        os.write(self.fd, self.line(self.client, i))

    def check(self, steps: list[int]) -> None:
        if self.client == 1:
            lines = sorted(get(self.file).splitlines(keepends=True), key=lambda line: line[0])  # keeps each client's order
            expect(lines == [self.line(k, i) for k in self.measured for i in range(steps[k])],
                   f'the log has {len(lines)} lines after {sum(steps[k] for k in self.measured)} appends, or they are out of order')


class FollowedLog(SharedLog):
    """One client appends, and the others look for new lines ten times a second, as `tail -f` does."""
    title = 'Appends to a log that three clients follow, per second'
    measured, idle_s = (0,), 0.1

    def begin(self) -> None:
        self.fd = os.open(self.file, os.O_RDONLY if self.client else os.O_WRONLY | os.O_APPEND)

    def step(self, i: int) -> None:
        if self.client:
            os.fstat(self.fd)
            os.read(self.fd, MIB)
        else:
            super().step(i)


class LockedCounter(Case):
    title = 'Increments of a counter under a lock, per second'

    def begin(self) -> None:
        self.fd = os.open(self.file, os.O_RDWR)

    def step(self, i: int) -> None:
        fcntl.lockf(self.fd, fcntl.LOCK_EX)
        text = os.pread(self.fd, 10, 0) or b'0'
        expect(text.strip().isdigit(), f'the counter reads {text!r}')
        os.pwrite(self.fd, b'%10d' % (int(text) + 1), 0)
        fcntl.lockf(self.fd, fcntl.LOCK_UN)

    def check(self, steps: list[int]) -> None:
        text = get(self.file)
        expect(text == b'%10d' % sum(steps), f'the counter reads {text.strip()!r} after {sum(steps)} increments')


class ReadsAlone(Case):
    """Three clients read the same unchanged files over and over, as web servers do."""
    title = 'Cached small files read, per second'
    measured, writes = (1, 2, 3), False
    files = [small_file(0, i) for i in range(200)]

    def prepare(self, disks: list[str]) -> None:
        for i, data in enumerate(self.files):
            put(f'{self.top}/old{i}', data)

    def begin(self) -> None:
        super().begin()
        for i in range(len(self.files)):
            ReadsAlone.step(self, i)

    def step(self, i: int) -> None:
        if self.client:
            i %= len(self.files)
            expect(get(f'{self.top}/old{i}') == self.files[i], 'a file has the wrong contents')


class ReadsBesideUploads(ReadsAlone):
    """Meanwhile, the fourth client adds up to 20 files a second to the same directory."""
    title = 'Cached small files read beside uploads, per second'

    def step(self, i: int) -> None:
        if self.client:
            super().step(i)
        else:
            put(f'{self.top}/new{i}', PAGE)

    def check(self, steps: list[int]) -> None:
        expect(len(os.listdir(self.top)) == len(self.files) + steps[0], 'the directory has the wrong number of files')


class RandomReads(Case):
    """One client reads a file that another wrote, with O_DIRECT. The servers' page cache starts without the file."""
    title = 'Random 4 KiB reads by one client, per second'
    measured, writes = (1,), False
    mib = 256

    def prepare(self, disks: list[str]) -> None:
        write_file(self.file, self.mib)
        run(['sync', '-f', *disks])
        for directory, _, names in (entry for disk in disks for entry in os.walk(disk)):
            for name in names:
                with contextlib.suppress(FileNotFoundError):  # The servers may delete files meanwhile.
                    if os.path.isfile(path := os.path.join(directory, name)):
                        drop_cache(path)

    def begin(self) -> None:
        self.fd = os.open(self.file, os.O_RDONLY | os.O_DIRECT) if self.client in self.measured else os.open(self.top, os.O_RDONLY)
        self.buffer, self.random = mmap.mmap(-1, len(PAGE)), random.Random(time.time_ns())

    def step(self, i: int) -> None:
        if self.client in self.measured:
            block, offset = self.random.randrange(self.mib), self.random.randrange(0, MIB, len(PAGE))
            expect(os.preadv(self.fd, [self.buffer], block * MIB + offset) == len(PAGE) and
                   self.buffer[:] == BLOCKS[block % len(BLOCKS)][offset:offset + len(PAGE)], 'a block has the wrong contents')


# The cases that write the most come last, so that the servers' background work disturbs no other case.
CASES: dict[str, type[Case]] = {
    'random_reads': RandomReads, 'reads_alone': ReadsAlone, 'reads_beside_uploads': ReadsBesideUploads, 'locked_counter': LockedCounter,
    'shared_log': SharedLog, 'followed_log': FollowedLog, 'maildir': Maildir, 'one_directory': OneDirectory,
    'own_directories': OwnDirectories, 'one_file_4k': OneFileSmallWrites, 'own_files_4k': OwnFilesSmallWrites, 'one_file_1m': OneFile,
    'own_files': OwnFiles}
