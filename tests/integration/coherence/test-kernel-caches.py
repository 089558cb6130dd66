#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests every cache of the kernel (caches.py) against every event that can make it stale, on two real mounts (docs/internals/FUSE.md 8).

For each event all caches are filled, the event happens, and the far mount changes everything, during the event where that is
possible. The near mount must then see each change. It must also see further changes that follow a look immediately, while the
short-lived caches of names and attributes are certainly filled.
"""
import errno, fcntl, glob, os, signal, subprocess, time
import suite
import caches
from cluster import Cluster, fails_with, need_fuse, program, wait_until

suite.declare('ram long')

TERCET_IOC_SYNC = ord('t') << 8 | 0xc0


class Scene:
    def __init__(self, cluster, near, far, name):
        self.c, self.near, self.far, self.name = cluster, near, far, name
        self.near_dir, self.far_dir = os.path.join(near.path, name), os.path.join(far.path, name)
        os.mkdir(self.far_dir)
        self.caches = [kind(self.near_dir, self.far_dir) for kind in caches.ALL]
        self.made, self.wrong = time.time(), 0

    def fail(self, what):
        print('WRONG:', what, flush=True)
        self.wrong += 1

    def check(self, cache, when):
        seen, expected = cache.look(), cache.expected()
        if seen != expected:
            self.fail('%s, %s, %s: saw %s, expected %s' % (self.name, type(cache).__name__, when, brief(seen), brief(expected)))

    def check_all(self, when):
        for cache in self.caches:
            self.check(cache, when)

    def change_all(self):
        for cache in self.caches:
            cache.advance()

    def wait_for_near_mount(self):
        """Reading a new file needs a lease, which the mount takes only after it has dropped what it cached before."""
        caches.put(self.far_dir + '/marker', b'new')
        wait_until('the near mount', lambda: open(self.near_dir + '/marker', 'rb').read() == b'new', 60)

    def run(self, event):
        try:
            self.check_all('before')
            event(self)
            self.check_all('after the event')
            for cache in self.caches:
                self.check(cache, 'before a later change')
                cache.advance()
                self.check(cache, 'after a later change')
        finally:
            for cache in self.caches:
                cache.held.close()
        return self.wrong


def brief(value):
    if isinstance(value, tuple):
        return '(%s)' % ', '.join(map(brief, value))
    return '%d bytes of %r' % (len(value), bytes(sorted(set(value)))) if isinstance(value, bytes) else repr(value)


@suite.case
def recall(s):
    s.change_all()


@suite.case
def failed_write(s):
    """A quota cuts a write short at the end of each file, refuses the rest, and refuses a new name in each directory."""
    s.c.tercet('quota', 'set', s.far_dir, '--bytes=1', '--files=1')
    for path in glob.glob(s.near_dir + '/*/f'):
        if os.path.isfile(path):
            with open(path, 'r+b', buffering=0) as f:
                before = os.stat(path)
                start = max(0, before.st_size - caches.SIZE)
                fits, excess = os.pread(f.fileno(), caches.SIZE, start), b'!' * (caches.MIB // 2)
                assert not fits or os.pwrite(f.fileno(), fits + excess, start) == len(fits)
                refused(lambda: os.pwrite(f.fileno(), excess, start + len(fits)))
                os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))
    for cache in s.caches:
        refused(lambda: os.mkdir(cache.near + '/1'))
    s.c.tercet('quota', 'remove', s.far_dir)


def refused(call):
    assert fails_with(errno.EDQUOT, call), 'the quota did not refuse it'


@suite.case
def crash(s):
    was = s.near.served_by()
    os.kill(was, signal.SIGKILL)
    s.change_all()
    wait_until('another daemon', lambda: s.near.served_by() not in (0, was))


@suite.case
def upgrade(s):
    subprocess.run([program('tercet'), 'mount', '--upgrade', s.near.path], check=True, stdout=subprocess.DEVNULL, timeout=120)


@suite.case
def leader_change(s):
    leader = s.c.daemons[s.c.leader()]
    leader.kill()
    s.change_all()
    leader.start()


@suite.case
def suspend(s):
    """The far mount takes the leases without an acknowledgement."""
    s.near.signal(signal.SIGSTOP)
    try:
        s.change_all()
    finally:
        s.near.signal(signal.SIGCONT)
    s.wait_for_near_mount()


@suite.case
def trash_restore(s):
    """The far mount deletes every file, and a command on the near mount restores it. A restored directory would be a new one."""
    for path in glob.glob(s.far_dir + '/*/*'):
        near = path.replace(s.far_dir, s.near_dir)
        if os.path.isdir(path):
            continue
        wait_until('a file old enough for the trash', lambda: time.time() > s.made + 1.5)
        os.unlink(path)
        if os.path.lexists(near):
            s.fail('%s is still there' % near)
        s.c.tercet('trash', 'restore', near)
    s.check_all('after the restore')
    s.change_all()


@suite.case
def metadata_restore(s):
    """The restore undoes changes of attributes, names and sizes that the near mount has cached."""
    kinds = (caches.AttributesByName, caches.AccessControlList, caches.MovedEntry, caches.GrowingSize)
    for mount in (s.near, s.far):
        fd = os.open(mount.path, os.O_RDONLY)
        fcntl.ioctl(fd, TERCET_IOC_SYNC)
        os.close(fd)
    s.c.tercet('meta', 'dump', s.c.dir + '/dump')
    for cache in (cache for cache in s.caches if isinstance(cache, kinds) and not isinstance(cache, caches.SizeForAppend)):
        cache.advance()
        s.check(cache, 'before the restore')
        cache.n -= 1
    s.c.restore(s.c.dir + '/dump')
    s.wait_for_near_mount()
    try:  # The byte that it stored last is beyond the restored end of the file.
        os.fsync(next(cache for cache in s.caches if isinstance(cache, caches.SizeForWriteback)).fd)
        s.fail('fsync does not report the write that the restore has undone')
    except OSError as e:
        assert e.errno == errno.EIO, e


EVENTS = [recall, failed_write, crash, upgrade, leader_change, suspend, trash_restore, metadata_restore]


def main():
    need_fuse()
    wrong = 0
    with Cluster() as c:
        c.start()
        near, far = c.mount('near'), c.mount('far')
        for event in suite.chosen(*EVENTS):
            wrong += Scene(c, near, far, event.__name__).run(event)
            print('done:', event.__name__, flush=True)
        assert not wrong, '%d looks were wrong' % wrong


if __name__ == '__main__':
    main()
