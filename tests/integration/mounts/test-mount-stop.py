#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Stops a mount that is in use with SIGTERM, as systemd and container engines do.

It saves every write that it has acknowledged, or else reports what was lost and fails. It never leaves a dead mount behind, and a new mount
replaces one that was killed.
"""
import contextlib, errno, itertools, mmap, os, re, signal, subprocess, sys
from concurrent.futures import ThreadPoolExecutor

import suite
from cluster import BUILD, Cluster, Mount, fails_with, need_fuse, read, wait_until, write

suite.declare('ram')

BLOCK = 'x' * 65536
MAPPER = '''
import itertools, mmap, os, resource, sys
resource.setrlimit(resource.RLIMIT_CORE, (0, 0))  # It ends with SIGBUS.
pages = mmap.mmap(os.open(sys.argv[1], os.O_RDWR), 0)
for n in itertools.count():
    pages[::4096] = b'A' * 256
    if n == 0:
        pages.flush()
        print(flush=True)
'''


class TimedMount(Mount):
    """A mount whose clock can be moved forward, so that the test need not wait for its time limit."""

    def __init__(self, c, name):
        super().__init__(c, os.path.join(c.dir, name))
        self.uptime = self.path + '.uptime'
        self.args = ['env', 'LD_PRELOAD=%s/tests/integration/libfake-clock.so' % BUILD, 'FAKE_UPTIME=' + self.uptime, *self.args]
        c.mounts.append(self)
        self.mount()

    def ask_to_stop(self):
        self.proc.terminate()
        wait_until('the signal', lambda: self.said('shutdown requested'))

    def run_out_of_time(self):
        write(self.uptime, ' ' * 31)
        return self.proc.wait(60)


@contextlib.contextmanager
def paused(c, kind=''):
    daemons = [d for name, d in c.daemons.items() if name.startswith(kind)]
    for d in daemons:
        d.signal(signal.SIGSTOP)
    yield
    for d in daemons:
        d.signal(signal.SIGCONT)


def write_unsynced(path, text):
    with open(path, 'w') as f:
        f.write(text)


def create_files(directory, done):
    with contextlib.suppress(OSError):
        for n in itertools.count():
            write_unsynced('%s/%d' % (directory, n), str(n))
            done.append(n)


def extend_file(path, done):
    with contextlib.suppress(OSError), open(path, 'wb', 0) as f:
        while True:
            done.append(f.write(b'x' * 100))


@suite.case
def busy(c, reader):
    """The writers continue until they get an error."""
    m, files, writes = c.mount('busy'), [], []
    os.mkdir(m.path + '/files')
    with ThreadPoolExecutor(2) as pool:
        try:
            pool.submit(create_files, m.path + '/files', files)
            pool.submit(extend_file, m.path + '/stream', writes)
            wait_until('the writers', lambda: len(files) > 50 and len(writes) > 50)
            assert m.stop() == 0 and not m.is_mounted()
        finally:
            m.abort()
    assert [read('%s/files/%d' % (reader.path, n)) for n in files] == [str(n) for n in files]
    assert read(reader.path + '/stream').startswith('x' * sum(writes))


@suite.case
def changes_are_refused(c, reader):
    """A mount that is still flushing accepts no further changes. In particular, it does not truncate a file that it cannot write again."""
    m = c.mount('flushing')
    write(m.path + '/old', 'old')
    fd = os.open(m.path + '/new', os.O_CREAT | os.O_WRONLY)
    with paused(c, 'storage'):
        os.write(fd, BLOCK.encode())
        m.proc.terminate()
        wait_until('the signal', lambda: m.said('shutdown requested'))
        assert fails_with(errno.ENOTCONN, os.write, fd, b'late')
        assert fails_with(errno.ENOTCONN, os.open, m.path + '/old', os.O_WRONLY | os.O_TRUNC)
        assert fails_with(errno.ENOTCONN, os.open, m.path + '/old', os.O_RDWR)  # Its cached pages could be mapped and changed.
        assert fails_with(errno.ENOTCONN, os.mkdir, m.path + '/late')
    assert m.proc.wait(60) == 0 and not m.is_mounted()
    with contextlib.suppress(OSError):
        os.close(fd)
    assert (read(reader.path + '/old'), read(reader.path + '/new')) == ('old', BLOCK)


@suite.case
def mapping(c, reader):
    """Only the kernel has the data, and the mount has no write lease."""
    write(reader.path + '/mapped', BLOCK)
    m = c.mount('mapping')
    with contextlib.suppress(OSError), open(m.path + '/mapped', 'r+b', 0) as f, mmap.mmap(f.fileno(), 0) as pages:
        pages[:6] = b'stored'
        m.stop()
    assert m.proc.returncode == 0 and read(reader.path + '/mapped') == 'stored' + BLOCK[6:]


@suite.case
def busy_mapping(c, reader):
    """The program dirties each page again as soon as it has been written back. After the msync, the mount has the write lease."""
    write(reader.path + '/hot', BLOCK * 16)
    m = c.mount('hot')
    with subprocess.Popen([sys.executable, '-c', MAPPER, m.path + '/hot'], stdout=subprocess.PIPE) as mapper:
        try:
            assert mapper.stdout.readline()
            assert m.stop() == 0 and not m.is_mounted()
        finally:
            m.abort()
            mapper.kill()
    assert read(reader.path + '/hot').count('A') == 256


@suite.case
def lazy(c, reader):
    """After a lazy unmount, open files work until they are closed. The kernel usually drops the last RELEASE."""
    m = c.mount('lazy')
    with open(m.path + '/lazy', 'wb', 0) as f:
        subprocess.run(['umount', '-il', m.path], check=True)
        f.write(b'late')
    assert m.proc.wait(60) == 0 and not m.said('writing device')
    assert read(reader.path + '/lazy') == 'late'


@suite.case
def killed(c):
    """The kernel still has the attributes of the dead mount's root, so stat() alone does not reveal it."""
    m = c.mount('killed')
    os.stat(m.path)
    m.kill()
    m.start()
    wait_until('the new mount', lambda: m.said('msg="mounted"'))
    assert m.stop() == 0 and not m.is_mounted()


@suite.case
def outage(c):
    idle, losing = TimedMount(c, 'idle'), TimedMount(c, 'losing')
    write(idle.path + '/synced', BLOCK)
    wait_until('the size', lambda: os.statvfs(idle.path + '/synced').f_blocks)
    with paused(c, 'storage'):
        write_unsynced(losing.path + '/unsaved', BLOCK)
        ino = os.stat(losing.path + '/unsaved').st_ino
        with paused(c, 'meta'):
            assert os.statvfs(idle.path).f_blocks  # It has never fetched the figures of the root.
            idle.ask_to_stop()
            losing.ask_to_stop()
            assert idle.run_out_of_time() == 0 and not idle.said('lost')
            assert losing.run_out_of_time() == 1
    assert not idle.is_mounted() and not losing.is_mounted()
    assert re.search(r'were lost" ino=%d\b' % ino, read(losing.log)) and losing.said('they are lost" files=1 ')


def main():
    need_fuse()
    with Cluster() as c:
        reader = c.start().mount('reader')
        for case in suite.chosen(busy, changes_are_refused, mapping, busy_mapping, lazy):
            case(c, reader)
        killed(c)
        outage(c)


if __name__ == '__main__':
    sys.exit(main())
