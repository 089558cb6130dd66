#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Checks the promises of docs/reference/posix.md that no test of a larger subject covers, on two mounts of one cluster."""
import contextlib
import ctypes
import errno
import fcntl
import glob
import json
import mmap
import os
import shutil
import signal
import stat
import struct
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor, wait

import suite
from callers import run_as
from cluster import Cluster, fails_with, isolate_mounts, may_fail_with, need_fuse, read, sh, skip_part, wait_until, write, write_tree
from file_changes import AT_FDCWD, RENAME_EXCHANGE, checked, libc
from gateway import Gateway

suite.declare('ram')

PAGE, MIB, USER = 4096, 1 << 20, 2001


@contextlib.contextmanager
def opened(path, flags=os.O_RDWR):
    fd = os.open(path, flags, 0o644)
    try:
        yield fd
    finally:
        os.close(fd)


@contextlib.contextmanager
def stopped(*daemons):
    for daemon in daemons:
        daemon.signal(signal.SIGSTOP)
    try:
        yield
    finally:
        for daemon in daemons:
            daemon.signal(signal.SIGCONT)


def are_blocked(*futures):
    """A slow machine can only make this true, so it cannot fail a correct run."""
    return not wait(futures, 0.5).done


# ---- durability and failures ----

def nodes_that_have(c, marker):
    return sum(subprocess.run(['grep', '-rqsF', marker, c.data('storage-%d' % n)]).returncode == 0 for n in (1, 2, 3))


@suite.case
def data_reaches_the_disks(c, a, b):
    marker = os.urandom(16).hex()
    with open(a + '/unsynced', 'w') as f:
        f.write(marker)
    wait_until('the flush that nobody has asked for', lambda: nodes_that_have(c, marker) >= 2)  # Promise: unsynced-data


@suite.case
def only_fsync_waits(c, a, b):
    """One replica is not enough for any of the calls that make data durable."""
    def msync():
        mapping[0] = 1
        checked(libc.msync(ctypes.byref(ctypes.c_char.from_buffer(mapping)), ctypes.c_size_t(PAGE), 4))  # MS_SYNC

    flags = {'fsync': 0, 'fdatasync': 0, 'msync': 0, 'O_SYNC': os.O_SYNC, 'O_DSYNC': os.O_DSYNC}
    write_tree(a, dict.fromkeys(flags, 'x' * PAGE))
    with contextlib.ExitStack() as stack:
        fds = {name: stack.enter_context(opened(a + '/' + name, os.O_RDWR | flag)) for name, flag in flags.items()}
        mapping, pool = stack.enter_context(mmap.mmap(fds['msync'], PAGE)), stack.enter_context(ThreadPoolExecutor(len(flags)))
        assert mapping[:1] == b'x'
        with stopped(c.daemons['storage-1'], c.daemons['storage-2']):
            for name in 'fsync', 'fdatasync':
                os.pwrite(fds[name], bytes(PAGE), 0)
            assert pool.submit(libc.syncfs, fds['fsync']).result(60) == 0  # Promise: sync-does-not-wait
            syncs = [pool.submit(os.fsync, fds['fsync']), pool.submit(os.fdatasync, fds['fdatasync']), pool.submit(msync),
                     *(pool.submit(os.pwrite, fds[name], bytes(PAGE), 0) for name in ('O_SYNC', 'O_DSYNC'))]
            assert are_blocked(*syncs)  # Promise: fsync-durable, two-replicas-down
        for future in syncs:
            future.result(60)


@suite.case
def synchronous_metadata(c, a, b):
    """Each client has a new directory to itself, in which asynchronous metadata would need no server."""
    mounts = [c.mount(option, option) for option in ('names=sync', 'dirsync', 'sync')]
    gateway = Gateway(c)
    gateway.start_healthy()

    def through_gateway(path):
        assert gateway.ask('MKCOL', '/files' + path) == 201

    makers = [through_gateway, *(lambda path, top=mount.path: os.mkdir(top + path) for mount in mounts)]
    for n, make in enumerate(makers):
        for path in ['/own%d' % n] + ['/own%d/%d' % (n, k) for k in range(20)]:
            make(path)
    with ThreadPoolExecutor(len(makers)) as pool:
        with stopped(*(c.daemons['meta-%d' % n] for n in (1, 2, 3))):
            calls = [pool.submit(make, '/own%d/last' % n) for n, make in enumerate(makers)]
            assert are_blocked(*calls)  # Promise: sync-metadata
        for future in calls:
            future.result(60)
    gateway.stop()
    for mount in mounts:
        mount.umount()


@suite.case
def no_quorum(c, a, b):
    impatient, patient = c.mount('impatient', 'wait=1s'), c.mount('patient', 'names=sync')
    leader = c.leader()
    write(patient.path + '/open', 'old')
    with opened(patient.path + '/open') as fd, ThreadPoolExecutor() as pool:
        # Promise: no-quorum, blocked-operations
        with stopped(*(c.daemons[name] for name in ('meta-1', 'meta-2', 'meta-3') if name != leader)):
            calls = [pool.submit(os.mkdir, patient.path + '/resumed')]
            assert fails_with(errno.ETIMEDOUT, os.mkdir, impatient.path + '/abandoned')
            time.sleep(2)
            calls += [pool.submit(os.pwrite, fd, b'new', 0), pool.submit(os.pread, fd, 1, MIB)]
            assert are_blocked(*calls)
        assert [future.result(60) for future in calls] == [None, 3, b'']
    assert read(c.mounts[1].path + '/open') == 'new' and os.path.isdir(c.mounts[1].path + '/resumed')
    impatient.umount()
    patient.umount()


@suite.case
def strict_pages(c, a, b):
    strict = c.mount('strict', 'pages=strict')
    write(c.mounts[1].path + '/cached', 'old' * PAGE)
    with opened(strict.path + '/cached', os.O_RDONLY) as fd, opened(c.mounts[1].path + '/cached') as writer, ThreadPoolExecutor() as pool:
        assert [os.pread(fd, 3, 0) for _ in range(3)] == [b'old'] * 3
        with stopped(strict):
            os.pwrite(writer, b'new', 0)
            reader = pool.submit(os.pread, fd, 3, 0)
            assert are_blocked(reader), reader.result()  # Promise: strict-pages
        assert reader.result(60) == b'new'
    strict.umount()


def truncate_once(fd):
    """Truncates to one page, and returns the error or 0. Python would repeat the call after EINTR."""
    return ctypes.get_errno() if libc.ftruncate(fd, ctypes.c_int64(PAGE)) else 0


def cached_pages(mapping):
    pages = ctypes.create_string_buffer(len(mapping) // PAGE)
    checked(libc.mincore(ctypes.byref(ctypes.c_char.from_buffer(mapping)), ctypes.c_size_t(len(mapping)), pages))
    return sum(page & 1 for page in pages.raw)


@suite.case
def pages_in_outage(c, a, b):
    """No page outlives its lease. A truncation fails only if it blocks the invalidation of dirty pages. On older kernels it may not,
    because their writeback copies a page and cleans it at once."""
    def write_on():
        while not done.wait(0.05):
            os.pwrite(fds['written'], b'o', 0)

    names, size, done = ('unsent', 'sent', 'repeated', 'clean', 'written'), 64 * PAGE, threading.Event()
    for name in names:
        write('%s/%s' % (b, name), 'o' * size)
    with contextlib.ExitStack() as stack, ThreadPoolExecutor(8) as pool:
        fds = {name: stack.enter_context(opened('%s/%s' % (a, name))) for name in names}
        maps = {name: stack.enter_context(mmap.mmap(fds[name], size)) for name in names}
        assert all(mapping[:] == b'o' * size for mapping in maps.values())
        os.ftruncate(fds['sent'], size)  # This takes the write lease, so the next truncation is sent at once.
        os.pwrite(fds['written'], b'o', 0)
        for name in names[:3]:
            maps[name][::PAGE] = b'm' * 64
        with stopped(*(c.daemons['meta-%d' % n] for n in (1, 2, 3))):
            calls = {name: pool.submit(truncate_once, fds[name]) for name in ('unsent', 'sent', 'clean')}
            calls['repeated'], writer = pool.submit(os.ftruncate, fds['repeated'], PAGE), pool.submit(write_on)
            try:
                for name in names:  # Promise: strict-pages
                    wait_until('the invalidation of "%s"' % name, lambda: cached_pages(maps[name]) <= (name == 'written'), 20)
            finally:
                done.set()
            later = pool.submit(os.pwrite, fds['sent'], b'w', 2 * PAGE)
        errors = calls['unsent'].result(60), calls['sent'].result(60)
        assert errors[0] in (0, errno.EINTR) and errors[1] in (0, errno.ETIMEDOUT, errno.EINTR), errors  # Promise: truncate-interrupted
        assert [call.result(60) for call in (calls['clean'], calls['repeated'], later, writer)] == [0, None, 1, None]
        page = 'm' + 'o' * (PAGE - 1)
        expected = {'unsent': page * 64 if errors[0] else page, 'repeated': page, 'clean': 'o' * PAGE,
                    'sent': page + '\0' * PAGE + 'w' if errors[1] != errno.EINTR else page * 2 + 'w' + (page * 62)[1:]}
        for name, content in expected.items():
            assert os.pread(fds[name], 2 * size, 0).decode() == content and os.fstat(fds[name]).st_size == len(content), name
            assert read('%s/%s' % (b, name)) == content, name


@suite.case
def bulk_writeback_in_outage(c, a, b):
    """An invalidation would send one request for each dirty page, which takes too long. They must have been written back before."""
    def daemon_reads():
        return int(read('/proc/%d/io' % c.mounts[0].served_by()).split('syscr:')[1].split()[0])

    def reads_in_outage(path):
        write(path, 'o' * pages * PAGE)
        with opened(path) as fd, mmap.mmap(fd, 0) as mapping:
            os.fsync(fd)
            mapping[::PAGE] = b'm' * pages
            with stopped(*(c.daemons['meta-%d' % n] for n in (1, 2, 3))):
                before = daemon_reads()
                wait_until('the invalidation', lambda: cached_pages(mapping) == 0, 20)
                count = daemon_reads() - before
            os.fsync(fd)
        assert read(path.replace(a, b)) == ('m' + 'o' * (PAGE - 1)) * pages
        return count

    pages = 512
    # A stalled machine can make the daemon miss its chance, so it gets several.
    assert any(reads_in_outage('%s/%d' % (a, n)) < pages // 2 for n in range(4))  # Promise: strict-pages


def take_over(mount):
    old = mount.served_by()
    os.kill(old, signal.SIGKILL)
    wait_until('the next daemon', lambda: mount.served_by() not in (0, old))


@suite.case
def pages_in_takeover(c, a, b):
    """No page outlives its lease if a daemon takes over during the outage. The stores survive, even a second takeover."""
    names, size, page = ('stored', 'sent', 'read'), 64 * PAGE, 'm' + 'o' * (PAGE - 1)
    for name in names:
        write('%s/%s' % (b, name), 'o' * size)
    with contextlib.ExitStack() as stack, ThreadPoolExecutor(8) as pool:
        fds = {name: stack.enter_context(opened('%s/%s' % (a, name))) for name in names}
        maps = {name: stack.enter_context(mmap.mmap(fds[name], size)) for name in names}
        os.ftruncate(fds['sent'], size)
        os.posix_fadvise(fds['read'], 0, 0, os.POSIX_FADV_RANDOM)
        assert os.pread(fds['read'], size, PAGE) == b'o' * (size - PAGE)
        for name in ('stored', 'sent'):
            maps[name][::PAGE] = b'm' * 64
        with stopped(*(c.daemons['meta-%d' % n] for n in (1, 2, 3)), *(c.daemons['storage-%d' % n] for n in (1, 2, 3))):
            truncation, reader = pool.submit(truncate_once, fds['sent']), pool.submit(os.pread, fds['read'], 1, 0)
            assert are_blocked(reader)  # Its READ keeps the first page locked.
            take_over(c.mounts[0])
            for name in names:  # Promise: strict-pages
                wait_until('the invalidation of "%s"' % name, lambda: cached_pages(maps[name]) == 0, 20)
            calls = [pool.submit(os.fsync, fds['stored']), pool.submit(os.pread, fds['stored'], 2, PAGE),
                     pool.submit(os.pwrite, fds['stored'], b'w', 1), pool.submit(os.pwrite, fds['sent'], b'w', 2 * PAGE)]
            take_over(c.mounts[0])
            assert are_blocked(*calls)
        error = truncation.result(60)
        assert error in (0, errno.ETIMEDOUT, errno.EINTR), error  # Promise: truncate-interrupted
        assert [call.result(60) for call in (reader, *calls)] == [b'o', None, b'mo', 1, 1]
        intact, truncated = page * 2 + 'w' + (page * 62)[1:], page + '\0' * PAGE + 'w'
        expected = {'stored': ['mw' + (page * 64)[2:]],
                    'sent': {0: [truncated], errno.EINTR: [intact]}.get(error, [intact, truncated])}
        for name, allowed in expected.items():
            content = os.pread(fds[name], 2 * size, 0).decode()
            assert content in allowed and os.fstat(fds[name]).st_size == len(content) and read('%s/%s' % (b, name)) == content, name


@suite.case
def write_order_in_takeover(c, a, b):
    """A daemon that takes over applies a large write after the mapped page that its predecessor acknowledged earlier."""
    size = 200 * PAGE  # Such a request is too large to be copied to a new record.
    write(b + '/file', 'o' * size)
    with opened(a + '/file') as fd, mmap.mmap(fd, size) as mapping, ThreadPoolExecutor(1) as pool:
        assert mapping[:1] == b'o'
        os.pwrite(fd, b'o', size - 1)  # The next write need not ask for the file's capabilities first.
        os.fsync(fd)
        mapping[:1] = b'm'
        with stopped(*(c.daemons['meta-%d' % n] for n in (1, 2, 3))):
            take_over(c.mounts[0])
            wait_until('the invalidation', lambda: cached_pages(mapping) == 0, 20)
            writer = pool.submit(os.pwrite, fd, b'w' * size, 0)
            assert are_blocked(writer)
            take_over(c.mounts[0])
        assert writer.result(60) == size
        os.fsync(fd)
    assert read(b + '/file') == 'w' * size


# ---- locks ----

@suite.case
def directory_locks(c, a, b):
    # Promise: directory-locks
    with opened(a, os.O_RDONLY) as first, opened(a, os.O_RDONLY) as second, opened(b, os.O_RDONLY) as elsewhere:
        fcntl.flock(first, fcntl.LOCK_EX)
        assert fails_with(errno.EAGAIN, fcntl.flock, second, fcntl.LOCK_EX | fcntl.LOCK_NB)
        fcntl.flock(elsewhere, fcntl.LOCK_EX | fcntl.LOCK_NB)


@suite.case
def deadlock_despite_signals(c, a, b):
    """Two OFD locks form a cycle between the mounts, while signals restart both waits."""
    def lock(fd, command, kind, byte):
        checked(libc.fcntl(fd, command, struct.pack('hhqqi4x', kind, os.SEEK_SET, byte, 1, 0)))

    def take_other(fd, own):
        threads.append(threading.get_native_id())
        is_victim = may_fail_with(errno.EDEADLK, lock, fd, fcntl.F_OFD_SETLKW, fcntl.F_WRLCK, 1 - own)
        lock(fd, fcntl.F_OFD_SETLK, fcntl.F_UNLCK, own)
        return is_victim

    def have_ended():
        for thread in threads:
            libc.tgkill(os.getpid(), thread, signal.SIGUSR1)
        return all(future.done() for future in waits)

    threads = []
    signal.signal(signal.SIGUSR1, lambda *_: None)
    signal.siginterrupt(signal.SIGUSR1, False)
    with opened(a + '/file', os.O_RDWR | os.O_CREAT) as first, opened(b + '/file') as second, ThreadPoolExecutor(2) as pool:
        for own, fd in enumerate((first, second)):
            lock(fd, fcntl.F_OFD_SETLK, fcntl.F_WRLCK, own)
        waits = [pool.submit(take_other, fd, own) for own, fd in enumerate((first, second))]
        try:
            wait_until('the end of the deadlock', have_ended, 60, 0.15)
        finally:
            lock(first, fcntl.F_OFD_SETLK, fcntl.F_UNLCK, 0)
        assert sorted(future.result() for future in waits) == [False, True]  # Promise: deadlock


@suite.case
def locks_are_not_listed(c, a, b):
    def is_listed(fd):
        st = os.fstat(fd)
        return ' %02x:%02x:%d ' % (os.major(st.st_dev), os.minor(st.st_dev), st.st_ino) in read('/proc/locks')

    with opened(a + '/file', os.O_RDWR | os.O_CREAT) as fd, opened(a, os.O_RDONLY) as directory:
        fcntl.flock(directory, fcntl.LOCK_EX)
        fcntl.flock(fd, fcntl.LOCK_EX)
        fcntl.lockf(fd, fcntl.LOCK_EX)
        wait_until("the directory's lock to be listed", lambda: is_listed(directory))
        assert not is_listed(fd)  # Promise: proc-locks


# ---- reading and writing ----

@suite.case
def size_after_append(c, a, b):
    updates = (os.fstat, lambda fd: os.pread(fd, 1, os.fstat(writer).st_size - 1), lambda fd: fcntl.flock(fd, fcntl.LOCK_SH),
               lambda fd: fcntl.lockf(fd, fcntl.LOCK_SH))
    with opened(b + '/log', os.O_WRONLY | os.O_CREAT | os.O_APPEND) as writer, opened(a + '/log') as fd, opened('/dev/null') as null:
        for n, update in enumerate(updates, 1):
            os.write(writer, bytes(5000))
            update(fd)
            assert os.sendfile(null, fd, 0, MIB) == 5000 * n, n  # Promise: size-after-append
        os.write(writer, bytes(5000))
        wait_until('the size to follow by itself', lambda: os.sendfile(null, fd, 0, MIB) == 25000)


@suite.case
def offset_after_fstat(c, a, b):
    flags = os.O_WRONLY | os.O_CREAT | os.O_APPEND
    with opened(a + '/log', flags) as first, opened(b + '/log', flags) as second:
        for n, fd in enumerate([first, second] * 3, 1):
            os.fstat(fd)
            os.write(fd, bytes(100))
            assert os.lseek(fd, 0, os.SEEK_CUR) == 100 * n  # Promise: append-at-end


@suite.case
def largest_atomic_appends(c, a, b):
    def append(top, letter, segments):
        with opened(top + '/log', os.O_WRONLY | os.O_APPEND) as fd:
            for _ in range(6):
                assert os.writev(fd, [bytearray(letter * size) for size in segments]) == sum(segments)

    for segments in [MIB - PAGE], [3000] * 128:
        write(a + '/log', '')
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(append, (a, b, a, b), (b'1', b'2', b'3', b'4'), [segments] * 4))
        log, size = read(b + '/log'), sum(segments)
        records = sorted(log[at:at + size] for at in range(0, len(log), size))
        assert records == [letter * size for letter in '1234' for _ in range(6)], 'an append was torn'  # Promise: atomic-append


@suite.case
def noappend(c, a, b):
    rwf_noappend = 0x20
    write(a + '/log', 'old')
    with opened(a + '/log', os.O_WRONLY | os.O_APPEND) as fd:
        if may_fail_with(errno.EOPNOTSUPP, os.pwritev, fd, [b'new'], 0, rwf_noappend):
            assert read(b + '/log') == 'old'  # The flag appeared in Linux 6.9.
        else:
            assert read(b + '/log') == 'oldnew'  # Promise: noappend


@suite.case
def trash_keeps_data(c, a, b):
    def is_stored(ino):
        return any(int(os.path.basename(path).split('-')[1], 16) == ino for path in glob.glob(c.data('storage-*/data/*/*-*')))

    os.mkdir(a + '/brief')
    c.tercet('trash', 'keep', a + '/brief', '1s')
    paths = a + '/kept', a + '/brief/expired'
    for path in paths:
        write(path, os.urandom(MIB))
    kept, expired = (os.stat(path).st_ino for path in paths)
    wait_until('both chunk files', lambda: is_stored(kept) and is_stored(expired))
    for path in paths:
        os.unlink(path)
    wait_until('the expired file to free its space', lambda: not is_stored(expired), 120)
    assert is_stored(kept)  # Promise: trash-uses-space


@suite.case
def smallest_clone(c, a, b):
    write(a + '/source', os.urandom(MIB))
    sh('cp source copy && cmp source copy', cwd=a)
    chunks = json.loads(c.tercet('--json', 'locate', a + '/copy', check=False).stdout)['chunks']
    assert ['of_inode' in chunk for chunk in chunks] == [True], chunks  # Promise: cp-clones


# ---- names and attributes ----

@suite.case
def access_acl(c, a, b):
    owner, user, group, mask, other, nobody = 1, 2, 4, 16, 32, 0xffffffff
    entries = (owner, 6, nobody), (user, 4, USER), (group, 0, nobody), (mask, 4, nobody), (other, 0, nobody)
    write(a + '/file', 'text')
    os.setxattr(a + '/file', 'system.posix_acl_access', struct.pack('I', 2) + b''.join(struct.pack('HHI', *entry) for entry in entries))
    assert [run_as(lambda: os.access(b + '/file', os.R_OK), uid) for uid in (USER, USER + 1)] == [True, False]  # Promise: local-features


@suite.case
def reads_keep_the_access_time(c, a, b):
    write(a + '/file', 'text')
    os.utime(a + '/file', (1, 2))  # Even relatime would update this one.
    assert read(a + '/file') == read(b + '/file') == 'text'
    assert [os.stat(top + '/file').st_atime for top in (a, b)] == [1, 1]  # Promise: no-atime


@suite.case
def future_mtime(c, a, b):
    """cp -p and tar do this with a file that is dated in the future. All clients show the time of the utimes as its ctime."""
    future = time.time_ns() + 10**17
    with opened(a + '/file', os.O_WRONLY | os.O_CREAT) as fd:
        os.write(fd, b'text')
        os.utime(fd, ns=(future, future))
    times = {(st.st_mtime_ns, st.st_ctime_ns) for st in [os.stat(top + '/file') for top in (a, b, a)]}
    assert len(times) == 1 and all(mtime == future and ctime < future - 10**16 for mtime, ctime in times), times  # Promise: same-state


def listed_parent(path):
    """Python hides "..", so this takes it from the second entry that getdents64() returns."""
    entries = ctypes.create_string_buffer(PAGE)
    with opened(path, os.O_RDONLY) as fd:
        assert libc.getdents64(fd, entries, ctypes.c_size_t(PAGE)) > 0
    ino, name = struct.unpack_from('Q11x3s', entries, struct.unpack_from('16xH', entries)[0])
    assert name == b'..\0', name
    return ino


@suite.case
def parent_of_moved_directory(c, a, b):
    def check(*paths):
        for path in [top + path for top in (a, b) for path in paths]:
            assert listed_parent(path) == os.stat(os.path.dirname(path)).st_ino, path  # Promise: same-state

    write_tree(a, {'old/moved/file': '', 'old/other/file': '', 'new/file': ''})
    check('/old/moved', '/old/other')
    os.rename(a + '/old/moved', a + '/new/moved')
    check('/new/moved')
    checked(libc.renameat2(AT_FDCWD, os.fsencode(b + '/new/moved'), AT_FDCWD, os.fsencode(b + '/old/other'), RENAME_EXCHANGE))
    check('/new/moved', '/old/other')


@suite.case
def snapshot_files(c, a, b):
    # Promise: snapshot-files
    write(a + '/file', 'text')
    os.chmod(a + '/file', 0o646)
    paths = ['%s/.snapshots/%s/file' % (b, name) for name in 'xy']
    for name, path in zip('xy', paths):
        c.tercet('snapshot', 'create', a, name)
        assert stat.S_IMODE(os.stat(path).st_mode) == 0o646
        for call, *args in (os.open, path, os.O_WRONLY), (os.truncate, path, 0), (os.chmod, path, 0), (os.utime, path), (os.unlink, path):
            assert fails_with(errno.EROFS, call, *args)
    numbers = {os.stat(path).st_ino for path in paths}
    assert len(numbers) == 2 and min(numbers) > 2**53, numbers


@suite.case
def setgid_after_a_change(c, a, b):
    def append(path):
        with opened(path, os.O_WRONLY | os.O_APPEND) as fd:
            os.write(fd, b'x')

    write(a + '/file', 'text')
    os.chown(a + '/file', USER, 0)
    for change in append, lambda path: os.truncate(path, 1), lambda path: os.chown(path, USER, -1):
        for before, after in (0o2666, 0o2666), (0o2676, 0o676):
            os.chmod(a + '/file', before)
            run_as(lambda: change(a + '/file'), USER)
            assert stat.S_IMODE(os.stat(b + '/file').st_mode) == after, (change, oct(before))  # Promise: setgid-kept


@suite.case
def chown_without_ids(c, a, b):
    write(a + '/file', 'text')
    os.chmod(a + '/file', 0o6755)
    os.chown(a + '/file', -1, -1)
    assert [stat.S_IMODE(os.stat(top + '/file').st_mode) for top in (a, b)] == [0o6755] * 2  # Promise: chown-nothing


@suite.case
def running_program(c, a, b):
    # Promise: etxtbsy
    shutil.copy(shutil.which('sh'), a + '/sh')
    with subprocess.Popen([a + '/sh', '-c', 'read -r line'], stdin=subprocess.PIPE):
        assert fails_with(errno.ETXTBSY, os.open, a + '/sh', os.O_WRONLY)
        os.close(os.open(b + '/sh', os.O_WRONLY))


@suite.case
def mount_point_is_renamed_or_deleted(c, a, b):
    changes = (lambda top: os.rename(top + '/parent/point', top + '/parent/new'), lambda top: os.rename(top + '/parent', top + '/new'),
               lambda top: os.rmdir(top + '/parent/point'))
    for n, change in enumerate(changes):
        point = '%s/%d/parent/point' % (a, n)
        os.makedirs(point)
        sh('mount -t tmpfs -o size=1m nested ' + point)
        change('%s/%d' % (b, n))
        assert not os.path.exists(point) and point not in read('/proc/self/mountinfo'), n  # Promise: mount-point-detached


@suite.case
def notifications(c, a, b):
    in_create = 0x100
    with open(libc.inotify_init1(os.O_NONBLOCK), 'rb', 0) as events:
        checked(libc.inotify_add_watch(events.fileno(), os.fsencode(a), in_create))
        write(b + '/theirs', '')
        assert os.listdir(a) == ['theirs']
        write(a + '/ours', '')
        assert events.read(PAGE)[16:].rstrip(b'\0') == b'ours'  # Promise: inotify


@suite.case
def unsupported_operations(c, a, b):
    # Promise: unsupported
    def allocate(mode):
        checked(libc.fallocate64(fd, mode, ctypes.c_int64(PAGE), ctypes.c_int64(PAGE)))

    ficlone, rename_whiteout, statx_btime = 0x40049409, 4, 0x800
    keep_size, punch_hole, collapse_range, zero_range, insert_range, unshare_range = 1, 2, 8, 16, 32, 64
    write(a + '/file', bytes(4 * PAGE))
    with opened(a + '/file') as fd, opened(a + '/clone', os.O_WRONLY | os.O_CREAT) as clone:
        assert fails_with(errno.EOPNOTSUPP, fcntl.ioctl, clone, ficlone, fd)
        for mode in 0, keep_size, keep_size | punch_hole, zero_range, keep_size | zero_range:
            allocate(mode)
        for mode in collapse_range, insert_range, unshare_range:
            assert fails_with(errno.EOPNOTSUPP, allocate, mode)
    assert fails_with(errno.EOPNOTSUPP, os.open, a, os.O_TMPFILE | os.O_WRONLY)
    path, status = os.fsencode(a + '/file'), ctypes.create_string_buffer(256)
    assert fails_with(errno.EINVAL, lambda: checked(libc.renameat2(AT_FDCWD, path, AT_FDCWD, path + b'2', rename_whiteout)))
    checked(libc.statx(AT_FDCWD, path, 0, statx_btime, status))
    assert not struct.unpack_from('I', status)[0] & statx_btime
    if not shutil.which('chattr'):
        return skip_part('chattr is not installed')
    assert subprocess.run(['chattr', '+i', path], stderr=subprocess.DEVNULL).returncode != 0


CASES = [data_reaches_the_disks, directory_locks, deadlock_despite_signals, locks_are_not_listed, size_after_append, offset_after_fstat,
         largest_atomic_appends, noappend, access_acl, reads_keep_the_access_time, future_mtime, parent_of_moved_directory,
         setgid_after_a_change, chown_without_ids, running_program, mount_point_is_renamed_or_deleted, notifications,
         unsupported_operations, smallest_clone, trash_keeps_data, snapshot_files, strict_pages, only_fsync_waits, synchronous_metadata,
         no_quorum, pages_in_outage, bulk_writeback_in_outage, pages_in_takeover, write_order_in_takeover]


def main():
    need_fuse()
    isolate_mounts()
    with Cluster(cluster_conf='pg_count=16') as c:
        os.chmod(c.dir, 0o755)
        mounts = c.start().mount('a'), c.mount('b')
        for case in suite.chosen(*CASES):
            print(case.__name__, flush=True)
            a, b = ('%s/%s' % (mount.path, case.__name__) for mount in mounts)
            os.mkdir(a)
            case(c, a, b)


if __name__ == '__main__':
    main()
