# SPDX-License-Identifier: Apache-2.0
"""Performs the steps of data.py on the mounts and on a local twin of each file, and judges the results.

A step names a method of Run in "do", and most name a descriptor in "slot". A step that makes no sense in the current state is skipped, so
any part of a list can be replayed. Whole files are compared through the last mount, the observer, because reading them through another one
would refresh what its kernel has cached. Each departure from the local result is a statement of docs/reference/posix.md.
"""
import contextlib
import dataclasses
import fcntl
import mmap
import os
import random
import signal
import time

import system
import testbed
import ways
from calls import USERS, attempt, outcome

OBSERVER = 2
REQUEST_PAGES = 256     # The kernel splits a call whose buffers span more pages.
NO_ZEROS = b'\1' + bytes(range(1, 256))


class Difference(Exception):
    """Its arguments are a symptom, which the shrinker preserves, and the details."""


class Skipped(Exception):
    pass


def require(condition):
    if not condition:
        raise Skipped()


def expect(condition, symptom, detail):
    if not condition:
        raise Difference(symptom, detail)


def payload(seed, size):
    return random.Random(seed).randbytes(size).translate(NO_ZEROS)


def same(got, wanted, symptom, offset=0):
    if got == wanted:
        return
    detail = '%s instead of %s' % tuple('%d bytes' % len(x) if isinstance(x, bytes) else x for x in (got, wanted))
    if isinstance(got, bytes) and isinstance(wanted, bytes) and (wrong := [i for i, (a, b) in enumerate(zip(got, wanted)) if a != b]):
        detail += '; %d differ between offsets %d and %d, and %d of those are zeros' % (
            len(wrong), offset + wrong[0], offset + wrong[-1], sum(not got[i] for i in wrong))
    raise Difference(symptom, detail)


def check_failed_write(got, old, offset, data):
    """The file was @old before a write of @data failed. Each byte in that range is old or new, and nothing else has changed."""
    symptom, end = 'a failed call changed the file outside its range', offset + len(data)
    expect(len(got) == len(old) or max(len(old), offset) < len(got) <= end, symptom, 'its size went from %d to %d' % (len(old), len(got)))
    old = old.ljust(len(got), b'\0')
    same(got, old[:offset] + got[offset:end] + old[end:], symptom)
    for at in range(offset, min(end, len(got)), mmap.PAGESIZE):
        new = data[at - offset:at - offset + mmap.PAGESIZE]
        found, before = got[at:at + len(new)], old[at:at + len(new)]
        expect(found in (before, new) or all(byte in pair for byte, *pair in zip(found, before, new)),
               'a failed call left bytes that are neither old nor new', 'in the page after offset %d' % at)


def may_be_split(way, size, segments=0, skew=0, **_):
    return way not in ways.CALLS or -(-(skew + size) // mmap.PAGESIZE) + segments >= REQUEST_PAGES


def stops_at_cached_size(way, flags):
    """Whether the kernel ends this read at its own size of the file without asking. @flags are those of the open."""
    return way not in ways.CALLS or way in ways.ASYNCHRONOUS and 'APPEND' in flags and 'RDWR' in flags and 'DIRECT' not in flags


def appends_at_cached_size(way, flags='', **_):
    """The kernel does not pass RWF_APPEND on, and only a synchronous caller can be asked. posix.md demands a lock or fstat here."""
    return way in ways.ASYNCHRONOUS and 'APPEND' in flags


@dataclasses.dataclass(eq=False)
class File:
    name: str
    twin: int                       # a descriptor of the local file
    limit: int | None = None        # of the quota on its directory, in which it is alone
    stored_by: 'Slot | None' = None     # has stored into a mapping without msync, under a lock of the kind @stored_under
    stored_under: str | None = None

    def size(self):
        return os.fstat(self.twin).st_size

    def content(self):
        return os.pread(self.twin, self.size(), 0)

    def exceeds_quota(self, end):
        return self.limit is not None and end > max(self.limit, self.size())


@dataclasses.dataclass(eq=False)
class Slot:
    file: File
    mount: int
    flags: str                      # as it was opened
    real: ways.Descriptor
    twin: ways.Descriptor
    known_size: int                 # The kernel must know that the file is at least this large.
    held: str | None = None         # the kind of lock that it keeps across steps
    lost: bool = False

    def appends(self):
        return bool(fcntl.fcntl(self.twin.fd, fcntl.F_GETFL) & os.O_APPEND)


class Run:
    def __init__(self, bed, name, counts):
        self.bed, self.counts, self.files, self.slots, self.full = bed, counts, {}, {}, False
        self.current_lock = None    # the kind of lock under which the current step runs
        self.tops, self.local = [os.path.join(mount, name) for mount in bed.mounts], os.path.join(bed.local, name)
        for top in (self.tops[0], self.local):
            os.mkdir(top)
            os.chmod(top, 0o777)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        if self.full:
            self.bed.cluster.free_disk()
        for slot in self.slots.values():
            attempt(slot.real.close)
            slot.twin.close()
        for file in self.files.values():
            os.close(file.twin)
            os.unlink(os.path.join(self.local, file.name))
            attempt(os.unlink, self.path(OBSERVER, file))

    def perform(self, step):
        arguments = {key: value for key, value in step.items() if key not in ('do', 'slot', 'lock', 'user')}
        require(step.get('way') not in ways.unavailable())
        if 'slot' not in step:
            return getattr(self, step['do'])(**arguments)
        require(step['slot'] in self.slots)
        slot = self.slots[step['slot']]
        file, size, lock = slot.file, slot.file.size(), step.get('lock')
        require(not lock or not any(other.held or other.lost for other in self.slots_of(file)))
        self.collect_stores(file, slot.mount, slot.real)
        if file.stored_by and 'APPEND' in slot.flags and not testbed.MAPS_APPENDING_FILES:
            file.stored_by.real.msync()
        with system.acting_as(USERS[step.get('user', 'root')]), slot.real.locked(lock):
            if lock:
                self.size_is_known(slot)
            self.current_lock = lock or slot.held
            result = getattr(self, step['do'])(slot, **arguments)
        for other in self.slots_of(file):
            follows = other.mount == slot.mount and other.known_size == size
            other.known_size = file.size() if follows else min(other.known_size, file.size())
        self.counts[step['do'], step.get('way'), outcome(result)] += 1

    def path(self, mount, file):
        return os.path.join(self.tops[mount], file.name, 'file')

    def slots_of(self, file):
        return [slot for slot in self.slots.values() if slot.file is file]

    def size_is_known(self, slot):
        slot.known_size = slot.file.size()

    def collect_stores(self, file, mount, descriptor):
        """Stores without msync are promised only to the next holder of the lock, so another mount takes it before it uses the file."""
        if file.stored_by and file.stored_by.mount != mount:
            require(not any(slot.held for slot in self.slots_of(file)))
            with descriptor.locked(file.stored_under):
                file.stored_by = None

    def observe(self, file, mount=OBSERVER):
        with open(self.path(mount, file), 'rb', buffering=0) as stream:
            self.collect_stores(file, mount, ways.Descriptor(stream.fileno()))
            return stream.read()

    def until_size_is_known(self, slot, offset, size, call):
        """A call may stop at an end of the file that another client has moved, but must pass it without further help."""
        deadline = time.monotonic() + testbed.SIZE_POLL_SECONDS
        while True:
            result = attempt(call)
            count = len(result) if isinstance(result, bytes) else result
            if isinstance(count, str) or count >= size or offset + count < slot.known_size or time.monotonic() > deadline:
                return result
            time.sleep(0.05)

    def mappable(self, slot, way, offset, size):
        """The part of @size that a mapping may touch."""
        require(offset < slot.file.size() and (way != 'mapping' or 'APPEND' not in slot.flags or testbed.MAPS_APPENDING_FILES))
        return min(size, slot.file.size() - offset)

    def refused(self, slot, result, error):
        same(result, error, 'a call had to fail')
        same(self.observe(slot.file), slot.file.content(), 'a failed call changed the file')
        return result

    # Steps on descriptors

    def open(self, keep, mount, file, flags):
        """The twin does without O_DIRECT, for which local filesystems demand alignment."""
        require(keep not in self.slots and (file in self.files or not self.full))
        local = os.path.join(self.local, file)
        if file not in self.files:
            os.mkdir(os.path.join(self.tops[mount], file))
            self.files[file] = File(file, os.open(local, os.O_RDWR | os.O_CREAT))
        file, bits = self.files[file], ways.flag_bits('O_', flags)
        real = ways.Descriptor(os.open(self.path(mount, file), bits | os.O_CREAT, 0o644), self.tops[mount])
        self.slots[keep] = Slot(file, mount, flags, real, ways.Descriptor(os.open(local, bits & ~os.O_DIRECT), self.local), file.size())

    def close(self, slot):
        self.slots = {number: other for number, other in self.slots.items() if other is not slot}
        slot.twin.close()
        result = attempt(slot.real.close)
        expect(result is None or slot.lost and result == 'EIO', 'close failed', result)

    def set_flags(self, slot, flags):
        fcntl.fcntl(slot.real.fd, fcntl.F_SETFL, ways.flag_bits('O_', flags))
        fcntl.fcntl(slot.twin.fd, fcntl.F_SETFL, ways.flag_bits('O_', flags) & ~os.O_DIRECT)

    def stat(self, slot, seek=False):
        require(not slot.lost)
        same(os.lseek(slot.real.fd, 0, os.SEEK_END) if seek else os.fstat(slot.real.fd).st_size, slot.file.size(), 'wrong size')
        self.size_is_known(slot)

    def fsync(self, slot):
        same(attempt(os.fsync, slot.real.fd), 'EIO' if slot.lost else None, 'wrong result of fsync')

    def drop_pages(self, slot):
        os.posix_fadvise(slot.real.fd, 0, 0, os.POSIX_FADV_DONTNEED)

    def read(self, slot, way, offset, size, **how):
        require(not slot.lost and not (self.full and way == 'copy_file_range'))
        if way in ways.MAPPINGS:
            size = self.mappable(slot, way, offset, size)
        wanted = attempt(slot.twin.read, way, offset, size, **how)
        if stops_at_cached_size(way, slot.flags) and not isinstance(wanted, str):
            got = self.until_size_is_known(slot, offset, len(wanted), lambda: slot.real.read(way, offset, size, **how))
        else:
            got = attempt(slot.real.read, way, offset, size, **how)
        same(got, wanted, 'wrong result of a read', offset)
        if not stops_at_cached_size(way, slot.flags) and isinstance(got, bytes) and len(got) < size:
            self.size_is_known(slot)
        return got

    def write(self, slot, way, offset, size, seed, msync=True, **how):
        file, mapped = slot.file, way == 'mapping'
        if mapped:
            size = self.mappable(slot, way, offset, size)
            require(msync or self.current_lock and not self.full)
        if appends_at_cached_size(way, **how) and not (slot.appends() or slot.lost or self.current_lock):
            self.stat(slot)
        data = payload(seed, size)
        start = file.size() if way in ways.CALLS and (slot.appends() or 'APPEND' in how.get('flags', '')) else offset
        error = 'EIO' if slot.lost else 'EDQUOT' if file.exceeds_quota(start + size) else 'ENOSPC' if self.full else None
        old = file.content() if error else None
        if self.full:
            self.bed.cluster.shrink_disk()
        wanted = attempt(slot.twin.write, way, offset, data, **how)
        if mapped and not slot.lost and not self.full:
            got = self.until_size_is_known(slot, offset, size, lambda: slot.real.write(way, offset, data))
        else:
            got = attempt(slot.real.write, way, offset, data, **how)
        late_error = None
        if mapped and wanted == size:
            if msync:
                late_error = attempt(slot.real.msync)
            else:
                file.stored_by, file.stored_under = slot, self.current_lock
        if not error or isinstance(wanted, str):
            if not (self.full and way == 'copy_file_range' and got == 'ENOSPC'):    # Its source could not be written.
                same(late_error or got, wanted, 'wrong result of a write')
            return got
        if slot.lost:
            self.set_content(file, old)
            return self.refused(slot, 'EIO' if mapped and got == 0 else late_error or got, error)   # SIGBUS is a refusal too.
        if self.full:
            late_error = self.sync_on_full_disk(slot) or late_error
        expect({outcome(got), outcome(late_error)} <= {'success', error}, 'wrong error', '%s, and then %s' % (got, late_error))
        synchronous = 'SYNC' in slot.flags + how.get('flags', '')
        partial = late_error or may_be_split(way, size, **how) or file.stored_by or self.full and synchronous
        self.settle_write(file, old, start, data, 0 if late_error or got == error else got, partial)  # Promise: failed-write
        if error == 'EDQUOT':
            expect(file.size() <= max(file.limit, len(old)), 'the quota was exceeded', file.size())
            if way in ways.ASYNCHRONOUS and 'APPEND' in slot.flags and got == error:
                return got      # The kernel would turn a short count into EIO.
            if not fcntl.fcntl(slot.real.fd, fcntl.F_GETFL) & os.O_DIRECT and way != 'copy_file_range':
                # Promise: quota-write
                same(got, max(0, max(file.limit, len(old)) - start) or error, 'a write did not stop exactly at the quota')
        return late_error or got

    def settle_write(self, file, old, start, data, written, partial):
        """The first @written bytes were reported as written. Unless the call may be @partial, no others are."""
        self.set_content(file, old)
        os.pwrite(file.twin, data[:written], start)
        found = self.observe(file)
        check_failed_write(found, file.content(), start + written, data[written:])
        if not partial:
            same(found, file.content(), 'a failed call changed the file')
        self.set_content(file, found)

    def set_content(self, file, content):
        os.pwrite(file.twin, content, 0)
        os.ftruncate(file.twin, len(content))

    def sync_on_full_disk(self, slot):
        """Each descriptor of the mount may report the loss once."""
        results = {attempt(os.fsync, other.real.fd) for other in [slot, *self.slots_of(slot.file)] if other.mount == slot.mount}
        expect(results <= {None, 'ENOSPC'}, 'wrong result of fsync', results)
        return 'ENOSPC' if 'ENOSPC' in results else None

    def resize(self, slot, end, function, *arguments):
        require(not self.full)
        got = attempt(function, slot.real.fd, *arguments)
        if 'RDONLY' not in slot.flags and (slot.lost or slot.file.exceeds_quota(end)):
            return self.refused(slot, got, 'EIO' if slot.lost else 'EDQUOT')
        same(got, attempt(function, slot.twin.fd, *arguments), 'wrong result')
        return got

    def truncate(self, slot, size):
        return self.resize(slot, size, os.ftruncate, size)

    def allocate(self, slot, offset, size):
        return self.resize(slot, offset + size, system.fallocate, 0, offset, size)

    def punch(self, slot, offset, size):
        return self.resize(slot, 0, system.fallocate, system.PUNCH_HOLE | system.KEEP_SIZE, offset, size)

    def hold_lock(self, slot, kind):
        require(self.slots_of(slot.file) == [slot] and not slot.held and not slot.lost)
        slot.real.lock(kind)
        slot.held = kind

    # Other steps

    def check(self, mount):
        for file in self.files.values():
            same(self.observe(file, mount), file.content(), 'wrong content of file %s' % file.name)

    def pause(self, seconds):
        time.sleep(seconds)

    def set_quota(self, file, spare):
        require(file in self.files and not self.full)
        file = self.files[file]
        file.limit = file.size() + spare
        self.bed.cluster.command('quota', 'set', '--bytes=%d' % file.limit, os.path.dirname(self.path(OBSERVER, file)))

    def fill_disk(self):
        require(not self.full and not any(file.limit for file in self.files.values()))
        for slot in self.slots.values():
            self.fsync(slot)
        self.check(OBSERVER)
        self.full = True
        self.bed.cluster.fill_disk()

    def free_disk(self):
        require(self.full)
        self.full = False
        self.bed.cluster.free_disk()

    def lose_locks(self, mount, size, seed):
        """While the daemon of @mount stalls, the observer takes each of its locks and rewrites the file with at least @size bytes."""
        holders, client = [slot for slot in self.slots.values() if slot.mount == mount and slot.held], self.bed.cluster.mounts[mount]
        require(holders)
        with contextlib.ExitStack() as stack:
            client.signal(signal.SIGSTOP)
            stack.callback(client.signal, signal.SIGCONT)
            for slot in holders:
                data = payload(seed, max(size, slot.file.size()))
                with ways.Descriptor(os.open(self.path(OBSERVER, slot.file), os.O_RDWR)) as successor, successor.locked(slot.held):
                    same(successor.write('plain', 0, data), len(data), 'wrong result of a write')
                    os.fsync(successor.fd)
                self.set_content(slot.file, data)
                slot.held, slot.lost, slot.file.stored_by = None, True, None
