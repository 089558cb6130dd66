#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""The daemon never waits for one of its callers, and loses no data when it cannot inspect them (docs/internals/FUSE.md 11)."""
import concurrent.futures
import contextlib
import ctypes
import errno
import fcntl
import itertools
import mmap
import os
import signal
import struct
import subprocess
import sys
import time

import suite
from callers import run_as, tercet
from cluster import (BUILD, SANITIZER_REPORTS, Cluster, fails_with, isolate_mounts, may_fail_with, need_fuse, need_root, program,
                     read, skip_part, wait_until, write)

sys.path.append(os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'together'))
import ways  # noqa: E402

suite.declare('ram')

PAGE = 4096
USER = 2001
MANY_GROUPS = range(1500000000, 1500000000 + 10000)  # They make /proc/TID/status longer than 100 KB.
LOCKED_BY_EXEC = 'stat syscall ns root fd fdinfo'
CALL_32 = BUILD + '/tests/integration/call-32'
libc = ctypes.CDLL(None, use_errno=True)


class Hosts(Cluster):
    """A mount's name selects what its daemon can see."""

    def within(self, name):
        old_proc = ['env', 'LD_PRELOAD=%s/tests/integration/libold-proc.so' % BUILD]
        return {'locking': [*old_proc, 'EXEC_LOCKS=' + self.dir], 'linux-5.10': [*old_proc, 'OLD_RELEASE=5.10.0'],
                'other-namespace': ['unshare', '--pid', '--fork', '--kill-child'],
                'no-ptrace': ['setpriv', '--bounding-set=-sys_ptrace'],
                'no-ptrace-or-handles': ['setpriv', '--bounding-set=-sys_ptrace,-dac_read_search']}.get(name, [])

    def mounted(self, name):
        path = os.path.join(self.dir, name)
        return next((mount for mount in self.mounts if mount.path == path), None) or self.mount(name)


@contextlib.contextmanager
def opened(path, flags):
    fd = os.open(path, flags, 0o644)
    try:
        yield fd
    finally:
        os.close(fd)


def block(letter):
    return ways.aligned_copy(letter.encode() * PAGE, 0)


def blocks(path):
    """One letter for each block of the file."""
    return read(path)[::PAGE]


def append(path, letter):
    with opened(path, os.O_WRONLY | os.O_APPEND) as fd:
        os.write(fd, block(letter))
        os.fsync(fd)


def can_preload():
    if SANITIZER_REPORTS:
        skip_part('a sanitized daemon cannot preload a library', machine=True)
    return not SANITIZER_REPORTS


# ---- callers that block /proc ----

@contextlib.contextmanager
def in_exec(c, names=LOCKED_BY_EXEC):
    """The mount "locking" cannot read these files of the calling thread meanwhile. Yields a test of whether it has tried."""
    lock = '%s/%d' % (c.dir, os.getpid())
    write(lock, names)
    try:
        yield lambda: os.path.exists(lock + '.hit')
    finally:
        for path in filter(os.path.exists, (lock, lock + '.hit')):
            os.remove(path)


def finishes(fn):
    """Runs @fn in a child. If the mount hangs, even SIGKILL cannot end that, so the failure is reported without waiting for it."""
    pid = os.fork()
    if pid == 0:
        try:
            fn()
            os._exit(0)
        except BaseException:
            sys.excepthook(*sys.exc_info())
            os._exit(1)
    ended = wait_until(fn.__name__, lambda: os.waitid(os.P_PID, pid, os.WEXITED | os.WNOHANG), 120)
    assert ended.si_code == os.CLD_EXITED and ended.si_status == 0, ended


@suite.case
def exec_beside_changes(c, far):
    """A program closes a descriptor and a dirty mapping in execve(), while another client revokes its names and its last page."""
    near = c.mounted('near')

    def run(n):
        os.open(near.path + '/exec/log', os.O_RDONLY)
        with opened('%s/exec/%d/mapped' % (near.path, n), os.O_RDWR) as fd:
            mapping = mmap.mmap(fd, 1)
        mapping[0:1] = b'x'
        read(near.path + '/exec/log')
        os.stat('%s/exec/%d/other' % (near.path, n))
        os.chdir('%s/exec/%d/work' % (near.path, n))
        os.write(started[1], b'.')
        os.execv('/bin/true', ['true'])

    def rounds():
        for n in range(20):
            child = os.fork() or run(n)
            os.read(started[0], 1)
            changes = [lambda: os.rmdir('%s/exec/%d/other' % (far.path, n)), lambda: append(far.path + '/exec/log', 'b')]
            for change in changes[::1 if n % 2 else -1]:
                change()
            assert os.waitpid(child, 0)[1] == 0
            assert read('%s/exec/%d/mapped' % (far.path, n)) == 'x'

    for n, name in itertools.product(range(20), ('work', 'other')):
        os.makedirs('%s/exec/%d/%s' % (far.path, n, name))
        write('%s/exec/%d/mapped' % (far.path, n), '.')
    write(far.path + '/exec/log', 'short')
    started = os.pipe()
    finishes(rounds)


@suite.case
def blocked_proc(c, far):
    """Whichever files of a caller block, its own requests and other clients' changes complete."""
    if not can_preload():
        return
    mine, theirs = c.mounted('locking').path + '/blocked', far.path + '/blocked'

    def revoked():
        for n, names in enumerate((LOCKED_BY_EXEC, LOCKED_BY_EXEC + ' status schedstat comm')):
            os.makedirs('%s/%d/other' % (theirs, n))
            write('%s/%d/log' % (theirs, n), 'short')
            with in_exec(c, names), opened('%s/%d/log' % (mine, n), os.O_RDONLY) as fd:
                os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_RANDOM)
                assert os.read(fd, PAGE) == b'short'
                append('%s/%d/log' % (theirs, n), 'b')
                assert os.read(fd, 1) == b'b'
                os.stat('%s/%d/other' % (mine, n))
                os.rmdir('%s/%d/other' % (theirs, n))
                assert os.listdir('%s/%d' % (mine, n)) == ['log']

    def written():
        with opened(mine + '/file', os.O_WRONLY | os.O_CREAT | os.O_DIRECT) as fd:
            append(theirs + '/file', 'b')
            with in_exec(c) as tried:
                assert fails_with(errno.EIO, os.pwritev, fd, [block('a')], 0, os.RWF_APPEND) and tried()
                append(theirs + '/file', 'b')
                run_as(lambda: os.pwritev(fd, [block('a')], 0, os.RWF_APPEND))  # Other callers are still inspected.
        assert blocks(theirs + '/file') == 'bba'

    def confined():
        """A caller whose mounts cannot be read may have a read-only one."""
        locks = 'echo "%s" >%s/$$ && exec "$@"' % (LOCKED_BY_EXEC + ' ', c.dir)
        change = ['snapshot', 'schedule', mine, 'off']
        with subprocess.Popen(['sh', '-c', locks, 'sh', program('tercet'), *change], stderr=subprocess.PIPE, text=True) as command:
            said = command.stderr.read()
        assert command.returncode == 1 and os.path.exists('%s/%d.hit' % (c.dir, command.pid)), said
        os.remove('%s/%d' % (c.dir, command.pid))
        tercet(*change)

    for part in revoked, written, confined:
        finishes(part)


# ---- long files ----

@suite.case
def many_groups(c, far):
    path = c.mounted('near').path + '/setgid'

    def mode_after_fallocate(groups):
        write(path, '')
        os.chown(path, 0, MANY_GROUPS[-1])
        os.chmod(path, 0o2666)
        with opened(path, os.O_WRONLY) as fd:
            run_as(lambda: os.posix_fallocate(fd, 0, PAGE), USER, groups)
        return os.stat(path).st_mode & 0o7777

    assert (mode_after_fallocate(MANY_GROUPS), mode_after_fallocate(MANY_GROUPS[:-1])) == (0o2666, 0o666)
    meta = c.daemons[next(name for name in c.daemons if name.startswith('meta-'))]
    meta.signal(signal.SIGSTOP)
    try:
        pid = os.fork()
        if pid == 0:
            os.setgroups(MANY_GROUPS)
            while True:  # It blocks once the leases have expired.
                os.access(path + '-absent', os.F_OK)
                time.sleep(0.1)
        wait_until('the call blocks', lambda: waits_for_daemon(pid), 60)
        os.kill(pid, signal.SIGKILL)
        wait_until('the killed process ends', lambda: os.waitpid(pid, os.WNOHANG)[0], 60)
    finally:
        meta.signal(signal.SIGCONT)


def waits_for_daemon(pid):
    def switches():
        return [line for line in read('/proc/%d/status' % pid).splitlines() if 'ctxt_switches' in line or line.startswith('State')]

    before = switches()
    time.sleep(1)
    return switches() == before and 'running' not in before[0]


# ---- system calls that cannot be read ----

def blind_mounts(c):
    return c.mounted('other-namespace'), c.mounted('no-ptrace'), c.mounted('no-ptrace-or-handles')


# Promise: uninspected-callers
@suite.case
def unseen_undo(c, far):
    """The kernel undoes a write that it has not sent by truncating the file to its outdated size."""
    for n, (mount, late) in enumerate(itertools.product(blind_mounts(c), (False, True))):
        mine, theirs = '%s/undo-%d' % (mount.path, n), '%s/undo-%d' % (far.path, n)
        with opened(mine, os.O_WRONLY | os.O_CREAT | (0 if late else os.O_DIRECT)) as fd:
            fcntl.fcntl(fd, fcntl.F_SETFL, os.O_DIRECT)
            for letter in 'bc':
                append(theirs, letter)
                assert libc.write(fd, None, ctypes.c_size_t(PAGE)) == -1 and ctypes.get_errno() == errno.EFAULT
                os.lseek(fd, os.path.getsize(theirs), os.SEEK_SET)
        assert blocks(theirs) == 'bc', mine


@suite.case
def unseen_append(c, far):
    """An append at the kernel's outdated size is refused, and succeeds when it is repeated. So does an overwrite that looks the same."""
    for n, (mount, direct) in enumerate(itertools.product(blind_mounts(c), (0, os.O_DIRECT))):
        mine, theirs = '%s/append-%d' % (mount.path, n), '%s/append-%d' % (far.path, n)
        with opened(mine, os.O_WRONLY | os.O_CREAT | direct) as fd:
            for _ in range(3):
                append(theirs, 'b')
                assert fails_with(errno.EIO, os.pwritev, fd, [block('a')], 0, os.RWF_APPEND)
                os.pwritev(fd, [block('a')], 0, os.RWF_APPEND)
            append(theirs, 'b')
            assert fails_with(errno.EIO, os.pwrite, fd, block('c'), 6 * PAGE) and blocks(theirs) == 'bababab'
            os.pwrite(fd, block('c'), 6 * PAGE)
        assert blocks(theirs) == 'bababac', mine

    with opened(mine, os.O_WRONLY | os.O_TRUNC | os.O_DIRECT) as fd:  # The kernel sends this call in several parts.
        write(theirs, 'b' * 1024 * PAGE)
        assert fails_with(errno.EIO, os.pwritev, fd, [ways.aligned_copy(b'a' * 768 * PAGE, 0)], 0, os.RWF_APPEND)
    assert blocks(theirs) == 'b' * 1024


@contextlib.contextmanager
def stopped_daemon(mount):
    """Yields the daemon's process ID. It is the child of the supervisor, which under unshare(1) is itself a child."""
    supervisor = mount.served_by() if mount.args[0] == 'unshare' else mount.proc.pid
    daemon = int(read('/proc/%d/task/%d/children' % (supervisor, supervisor)).split()[0])
    os.kill(daemon, signal.SIGSTOP)
    try:
        wait_until('the daemon stops', lambda: 'stopped' in read('/proc/%d/status' % daemon), 60)
        yield daemon
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.kill(daemon, signal.SIGCONT)


def start_blocked(pool, call, fd):
    """Returns the future of call(fd) once a thread sleeps in a system call on that descriptor."""
    def blocked():
        return any(read('/proc/self/task/%s/syscall' % tid).split()[1:2] == [hex(fd)] for tid in os.listdir('/proc/self/task')
                   if int(tid) != os.getpid())

    future = pool.submit(call, fd)
    wait_until('the call blocks', blocked, 60)
    return future


def write_bad_buffer(fd):
    """The kernel undoes this write, which it never sends, because it reaches beyond the cached size."""
    assert libc.pwrite(fd, None, ctypes.c_size_t(PAGE), ctypes.c_int64(1 << 20)) == -1 and ctypes.get_errno() == errno.EFAULT


def refused_append(fd, data=None):
    assert fails_with(errno.EIO, os.pwritev, fd, [data or block('c')], 0, os.RWF_APPEND)
    os.pwritev(fd, [block('c')], 0, os.RWF_APPEND)


def refused_overwrite(fd):
    assert fails_with(errno.EIO, os.pwrite, fd, block('c'), 2 * PAGE)
    os.pwrite(fd, block('c'), 2 * PAGE)


def calls_across_takeover(mount, far, prefix, disturbance):
    """Each call is the first on its file that the new daemon sees. Only those that would destroy the other client's block fail."""
    calls = [(write_bad_buffer, os.O_DIRECT, 'b', 'aab'), (refused_append, os.O_DIRECT, 'b', 'aabc'), (refused_append, 0, 'b', 'aabc'),
             (lambda fd: os.pwrite(fd, block('c'), PAGE), 0, 'b', 'acb'), (lambda fd: os.ftruncate(fd, PAGE), 0, 'b', 'a'),
             (lambda fd: os.pwrite(fd, block('c'), 0), 0, '', 'ca'), (lambda fd: os.ftruncate(fd, 0), 0, '', ''),
             (lambda fd: os.pwritev(fd, [block('c')], 0, os.RWF_APPEND), os.O_DIRECT, '', 'aac'), (refused_overwrite, 0, 'b', 'aac')]
    names = ['/%s-%d' % (prefix, n) for n in range(len(calls))]
    with contextlib.ExitStack() as stack, concurrent.futures.ThreadPoolExecutor(len(calls)) as pool:
        fds = [stack.enter_context(opened(mount.path + name, os.O_WRONLY | os.O_CREAT | call[1])) for name, call in zip(names, calls)]
        for name, fd, (_, _, theirs, _) in zip(names, fds, calls):
            os.writev(fd, [block('a')] * 2)
            if theirs:
                append(far.path + name, theirs)
        with disturbance:
            with stopped_daemon(mount) as daemon:
                futures = [start_blocked(pool, call[0], fd) for fd, call in zip(fds, calls)]
                os.kill(daemon, signal.SIGKILL)
            concurrent.futures.wait(futures)
        found = [blocks(far.path + name) for name in names]
        assert found == [call[-1] for call in calls], found
        for future in futures:
            future.result()


@contextlib.contextmanager
def covered(mount):
    subprocess.run(['mount', '-t', 'tmpfs', 'cover', mount.path], check=True)
    try:
        yield
    finally:
        subprocess.run(['umount', mount.path], check=True)


@suite.case
def unseen_across_takeover(c, far):
    """On a covered mount, the daemon can neither ask the kernel for a size nor complete an update."""
    mount = c.mounted('other-namespace')
    calls_across_takeover(mount, far, 'takeover', contextlib.nullcontext())
    calls_across_takeover(mount, far, 'covered-takeover', covered(mount))


@suite.case
def unseen_extension(c, far):
    """The daemon cannot lower the kernel's size on a covered mount, but the repeated call must succeed."""
    mount = c.mounted('other-namespace')
    with opened(mount.path + '/extended', os.O_WRONLY | os.O_CREAT | os.O_DIRECT) as fd, covered(mount):
        os.ftruncate(fd, 4 * PAGE)
        os.truncate(far.path + '/extended', PAGE)
        wait_until('the truncation is accepted', lambda: not may_fail_with(errno.EIO, os.ftruncate, fd, 4 * PAGE), 60)
    assert os.path.getsize(far.path + '/extended') == 4 * PAGE


@suite.case
def unseen_lock_holders(c, far):
    """These calls ask for the attributes while they hold the lock of the file or the root, so the size update must not wait for it."""
    mount = c.mounted('no-ptrace-or-handles')
    with opened(mount.path + '/held', os.O_WRONLY | os.O_CREAT) as fd:
        append(far.path + '/held', 'b')
        assert os.lseek(fd, 0, os.SEEK_END) == PAGE
        append(far.path + '/held', 'b')
        os.setxattr(fd, 'user.name', b'value')
        append(far.path + '/held', 'b')
        os.rename(far.path + '/held', far.path + '/held-old')
        os.unlink(mount.path + '/held-old')
    assert not mount.said('stopped waiting for a call')


@suite.case
def unseen_overtaken(c, far):
    """An append has taken its offset, and waits for a page of its buffer while the kernel's size is updated."""
    mount, slow = c.mounted('other-namespace'), c.mounted('near')
    for name, flags in ('/overtaken-direct', os.O_WRONLY | os.O_DIRECT), ('/overtaken', os.O_RDWR):
        write(far.path + name + '-buffer', 'c' * PAGE)
        with opened(mount.path + name, flags | os.O_CREAT) as fd, opened(slow.path + name + '-buffer', os.O_RDONLY) as source:
            with mmap.mmap(source, PAGE, prot=mmap.PROT_READ) as data, concurrent.futures.ThreadPoolExecutor() as pool:
                with stopped_daemon(slow):
                    future = start_blocked(pool, lambda fd: refused_append(fd, data), fd)
                    append(far.path + name, 'b')
                    assert os.fstat(fd).st_size == PAGE
                future.result()
        assert blocks(far.path + name) == 'bc'


def vector_of(data, length):
    return struct.pack('PN', ctypes.addressof(ctypes.c_char.from_buffer(data)), length)


@suite.case
def overtaken_beside_async_write(c, far):
    """An earlier asynchronous write, which holds no lock, waits for a storage node during the update and ends before the append arrives."""
    if 'aio' in ways.unavailable():
        return
    slow, storage, first, found = c.mounted('no-ptrace'), c.daemons['storage-1'], block('w'), []
    for name in 'other-namespace', 'near':
        mine, theirs, buffer = '%s/beside-%s' % (c.mounted(name).path, name), '%s/beside-%s' % (far.path, name), '/buffer-' + name
        write(far.path + buffer, 'c' * PAGE)
        write(theirs, 'a' * PAGE)
        with opened(mine, os.O_WRONLY | os.O_DIRECT) as fd, opened(slow.path + buffer, os.O_RDONLY) as source:
            append(theirs, 'b')
            with mmap.mmap(source, PAGE, access=mmap.ACCESS_COPY) as data, concurrent.futures.ThreadPoolExecutor() as pool:
                vectors = vector_of(first, PAGE // 2), vector_of(data, PAGE)
                # On older kernels, close() waits for the inode's lock, so the reader stays open until the append can continue.
                with contextlib.ExitStack() as readers, stopped_daemon(slow):
                    storage.signal(signal.SIGSTOP)
                    try:
                        future = start_blocked(pool, lambda fd: ways.async_library().overwrite_and_append(fd, *vectors), fd)
                        assert os.fstat(readers.enter_context(opened(mine, os.O_RDONLY))).st_size == 2 * PAGE
                    finally:
                        storage.signal(signal.SIGCONT)
                    wait_until('the asynchronous write', lambda: blocks(theirs) == 'wb', 60)
                found.append((future.result() - PAGE // 2, blocks(theirs)))
    assert found == [(-1, 'wb'), (PAGE, 'wbc')], found


@suite.case
def unseen_truncate_after_refusal(c, far):
    """A program removes its records after a refused append, whoever else has written to the file."""
    mine, theirs = c.mounted('other-namespace').path + '/quota/log', far.path + '/quota/log'
    os.mkdir(far.path + '/quota')
    c.tercet('quota', 'set', far.path + '/quota', '--bytes=1M')
    with opened(mine, os.O_WRONLY | os.O_CREAT | os.O_APPEND) as fd:
        for fill in (lambda: os.write(fd, b'a' * 256 * PAGE), lambda: write(theirs, 'b' * 256 * PAGE),
                     lambda: (os.write(fd, b'a' * 128 * PAGE), os.utime(fd, (1, 1)), os.write(fd, b'a' * 128 * PAGE))):
            fill()
            assert fails_with(errno.EDQUOT, os.write, fd, b'a')
            os.ftruncate(fd, 0)
            assert blocks(theirs) == ''
        write(theirs, 'b' * 256 * PAGE)
        if 'aio' not in ways.unavailable():  # The kernel undoes only an asynchronous append.
            data = block('a')
            assert ways.async_library().transfer_aio(True, fd, vector_of(data, PAGE), 0, ctypes.c_int64(0), 0) == -errno.EDQUOT
    assert blocks(theirs) == 'b' * 256


@suite.case
def unseen_ordinary_calls(c, far):
    """Nothing is refused unless it would destroy what another client has written beyond the kernel's size."""
    mine, theirs = c.mounted('other-namespace').path + '/ordinary', far.path + '/ordinary'
    with opened(mine, os.O_RDWR | os.O_CREAT) as fd, opened(theirs, os.O_WRONLY) as other:
        for size in 2, 1, 2, 2, 0, 2, 0:
            os.ftruncate(fd, size * PAGE)
            assert len(os.pread(fd, 4 * PAGE, 0)) == size * PAGE
        for offset in 0, 1, 0, 1:
            os.pwrite(fd, block('a'), offset * PAGE)
        os.ftruncate(fd, 0)
    with opened(mine, os.O_WRONLY) as fd, opened(theirs, os.O_WRONLY) as other:
        for n in range(3):  # Each client fills the holes that the other leaves.
            os.pwrite(other, block('b'), (2 * n + 1) * PAGE)
            os.pwrite(fd, block('a'), 2 * n * PAGE)
    assert blocks(theirs) == 'ababab'
    with opened(mine, os.O_RDWR) as fd:
        for change in lambda: os.pwrite(fd, block('c'), 6 * PAGE), lambda: os.ftruncate(fd, 7 * PAGE):
            append(theirs, 'b')
            fcntl.flock(fd, fcntl.LOCK_EX)
            change()
            fcntl.flock(fd, fcntl.LOCK_UN)
    assert blocks(theirs) == 'abababc'
    with opened(mine, os.O_WRONLY) as fd:
        os.truncate(theirs, PAGE)
        os.ftruncate(fd, 7 * PAGE)  # This is the kernel's size, but nothing is lost.
        append(theirs, 'b')
        os.fstat(fd)
        os.pwrite(fd, block('c'), 7 * PAGE)
    assert blocks(theirs) == 'a' + '\0' * 6 + 'c'


@suite.case
def uring_truncate(c, far):
    """A worker of io_uring has no system call, so its truncation to the kernel's outdated size looks like an undo."""
    mine, theirs = c.mounted('near').path + '/uring', far.path + '/uring'
    if 'uring' in ways.unavailable():
        return
    with opened(mine, os.O_WRONLY | os.O_CREAT) as fd:
        def truncate(size):
            return ways.async_library().truncate_uring(fd, ctypes.c_int64(size * PAGE))

        if truncate(0) == -errno.EINVAL:
            skip_part('IORING_OP_FTRUNCATE needs Linux 6.9', machine=True)
            return
        for size in 2, 1, 2, 0:
            assert (truncate(size), os.path.getsize(theirs)) == (0, size * PAGE)
        append(theirs, 'b')
        assert (truncate(0), blocks(theirs)) == (-errno.EIO, 'b')
        assert (truncate(0), blocks(theirs)) == (0, '')
        os.write(fd, block('a'))
        os.truncate(theirs, 0)
        assert (truncate(1), blocks(theirs)) == (0, '\0')


@suite.case
def programs_of_32_bits(c, far):
    mine, theirs = c.mounted('near').path + '/narrow', far.path + '/narrow'

    def call(name):
        return subprocess.run([CALL_32, name], stdout=fd).returncode

    with opened(os.devnull, os.O_WRONLY) as fd:
        if call('append') != 0:
            skip_part('this kernel does not run 32-bit x86 programs', machine=True)
            return
    with opened(mine, os.O_WRONLY | os.O_CREAT | os.O_DIRECT) as fd:
        append(theirs, 'b')
        assert (call('fault'), blocks(theirs)) == (errno.EFAULT, 'b')
        for _ in range(2):
            append(theirs, 'b')
            assert call('append') == 0
        assert blocks(theirs) == 'bbaba'
        assert call('truncate') == 0
        append(theirs, 'b')
        assert (call('truncate'), blocks(theirs)) == (0, '')


@suite.case
def old_kernel(c, far):
    if not can_preload():
        return
    mount = c.mounted('linux-5.10')
    assert mount.said('supports Linux 5.12 or later')
    with opened(mount.path + '/old', os.O_WRONLY | os.O_CREAT | os.O_DIRECT) as fd:
        for _ in range(3):
            append(far.path + '/old', 'b')
            os.pwritev(fd, [block('a')], 0, os.RWF_APPEND)
    assert blocks(far.path + '/old') == 'bababa'


CASES = [exec_beside_changes, blocked_proc, unseen_undo, unseen_append, unseen_across_takeover, unseen_extension, unseen_lock_holders,
         unseen_overtaken, overtaken_beside_async_write, unseen_truncate_after_refusal, unseen_ordinary_calls, uring_truncate,
         programs_of_32_bits, old_kernel, many_groups]


def main():
    need_fuse()
    need_root('using namespaces and other users')
    isolate_mounts()
    with Hosts(metas=1, storages=1, cluster_conf='n=1\nw=1\nr=1\npg_count=16') as c:
        c.start()
        far = c.mount('far')
        for case in suite.chosen(*CASES):
            print(case.__name__, flush=True)
            case(c, far)


if __name__ == '__main__':
    main()
