#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests that quotas are exact.

Ten mounts fill one quota concurrently, while mounts and the metadata leader are killed. Used and reserved space must never exceed the
limit, the last byte must be writable, the usage must equal the sum of the sizes, and no acknowledged write may be missing.

Once the quota is full, every way to enlarge a file must fail, while deleting, truncating, overwriting and moving still work, and df must
show the quota. A quota also applies to mounts that were writing before it was set, and a mount of the first release cannot exceed it.
"""
import errno, json, mmap, os, sys, threading, time
import suite
from advice import Advice, cures
from cluster import Cluster, Mount, need_fuse, skip, wait_until
from released import released_build
from typing import Any, Callable

suite.declare('ram long')

MOUNTS = 10
LIMIT = 24 << 20


def quotas(c: Cluster) -> dict[str, dict[str, int]]:
    return {q['directory']: q for q in json.loads(c.tercet('quota', 'list', '--json').stdout)}


def refused(what: Callable[..., Any], *args: Any, code: int = errno.EDQUOT) -> None:
    try:
        what(*args)
    except OSError as e:
        assert e.errno == code, e
    else:
        raise AssertionError('there was room: %s' % (args,))


def write(path: str, data: bytes, at: int | None = None, flags: int = 0) -> int:
    fd = os.open(path, os.O_CREAT | os.O_RDWR | flags, 0o644)
    try:
        return os.pwrite(fd, data, os.fstat(fd).st_size if at is None else at)
    finally:
        os.close(fd)


def total(top: str) -> int:
    return sum(os.stat(os.path.join(d, n)).st_size for d, _, names in os.walk(top) for n in names)


class Filler(threading.Thread):
    """Makes files until one byte finds no room. Whoever was told that a write is done finds it later."""

    def __init__(self, mount: Mount, number: int) -> None:
        super().__init__(daemon=True)
        self.mount, self.number, self.error = mount, number, None
        self.sizes: dict[str, int] = {}

    def run(self) -> None:
        size, n = 1 << 20, 0
        while size:
            name = '%d-%d' % (self.number, n)
            n += 1
            try:
                done = write(os.path.join(self.mount.path, 'q', name), b'x' * (size >> n % 4 or 1))
                self.sizes[name] = done
            except OSError as e:
                if e.errno != errno.EDQUOT:
                    self.error = e
                    return
                size >>= 2


@suite.step
def fill(c: Cluster, mounts: list[Mount]) -> None:
    q = mounts[0].path + '/q'
    os.mkdir(q)
    c.tercet('quota', 'set', q, '--bytes=%d' % LIMIT)
    fillers = [Filler(m, i) for i, m in enumerate(mounts)]
    for f in fillers:
        f.start()
    most = 0

    def look() -> None:
        nonlocal most
        now = quotas(c)['/q']
        most = max(most, now['bytes'] + now['reserved'])
        assert now['bytes'] + now['reserved'] <= LIMIT, now
    wait_until('a part', lambda: look() or most > LIMIT // 4, 60)
    leader = c.leader()
    for m in mounts[-3:]:
        m.kill()
    c.daemons[leader].kill()
    c.leader()
    look()
    c.daemons[leader].start()
    while any(f.is_alive() for f in fillers[:-3]):
        look()
        time.sleep(0.1)
    assert not [f.error for f in fillers[:-3] if f.error], [f.error for f in fillers]
    for f in fillers[:-3]:
        for name, size in f.sizes.items():
            assert os.stat(os.path.join(q, name)).st_size == size, name
    for n in range(LIMIT):  # what the killed ones may have had
        try:
            write(q + '/last', b'y')
        except OSError as e:
            assert e.errno == errno.EDQUOT, e
            break
    assert total(q) == LIMIT, total(q)
    wait_until('the sum of sizes', lambda: quotas(c)['/q']['bytes'] == LIMIT and not quotas(c)['/q']['reserved'], 60, 0.3)
    print('ok: %d files of %d mounts fill a quota to the last byte' % (len(os.listdir(q)), len(mounts)))


def map_beyond(path: str, size: int) -> None:
    """A mapping overwrites, and never extends."""
    with open(path, 'r+b') as f, mmap.mmap(f.fileno(), 0) as m:
        m[:4] = b'mmap'
        m.flush()
    assert os.stat(path).st_size == size


def allocate(path: str, end: int) -> None:
    fd = os.open(path, os.O_RDWR)
    try:
        os.posix_fallocate(fd, 0, end)
    finally:
        os.close(fd)


@suite.step
def full(top: str) -> None:
    q = top + '/q'
    some = next(p for p in (os.path.join(q, n) for n in sorted(os.listdir(q))) if os.stat(p).st_size >= 70000)
    size = os.stat(some).st_size
    began = time.monotonic()
    refused(write, some, b'z')
    refused(write, q + '/more', b'z')
    refused(write, some, b'z', None, os.O_APPEND)
    refused(write, some, mmap.mmap(-1, 4096), (size + 4095) & ~4095, os.O_DIRECT)
    refused(allocate, some, size + 1)
    refused(os.truncate, some, size + 1)
    assert time.monotonic() - began < 20, 'a full quota takes long to say so'
    write(some, b'over', 5)
    write(some, mmap.mmap(-1, 4096), 4096, os.O_DIRECT)
    allocate(some, size)
    map_beyond(some, size)
    st = os.statvfs(q)
    assert st.f_blocks * st.f_frsize == LIMIT and st.f_bavail == 0, st
    assert os.statvfs(top).f_bavail > 0
    os.truncate(some, 50000)
    os.rename(some, some + '.moved')
    print('ok: nothing grows in a full quota, all else works')


@suite.step
def moves(c: Cluster, top: str) -> None:
    q = top + '/q'
    with open(top + '/large', 'wb') as f:
        f.truncate(LIMIT)
    refused(os.rename, top + '/large', q + '/large')
    os.mkdir(top + '/tree')
    os.rename(top + '/large', top + '/tree/large')
    refused(os.rename, top + '/tree', q + '/tree')
    refused(os.link, top + '/tree/large', q + '/link', code=errno.EXDEV)  # Promise: exdev
    for n in os.listdir(q):
        os.unlink(os.path.join(q, n))
    wait_until('room', lambda: quotas(c)['/q']['bytes'] == 0, 30, 0.2)
    write(top + '/tree/large', b'just written', 5)  # its writer may write more than there is room, until he is asked
    os.rename(top + '/tree', q + '/tree')
    assert quotas(c)['/q']['bytes'] == LIMIT
    refused(write, q + '/tree/new', b'z')
    os.rename(q + '/tree', top + '/tree')
    print('ok: moves across a border')


@suite.step
def files(c: Cluster, top: str) -> None:
    q = top + '/q'
    c.tercet('quota', 'set', q, '--bytes=0', '--files=5')
    os.mkdir(q + '/d')
    for i in range(4):
        write('%s/d/%d' % (q, i), b'')
    refused(write, q + '/d/4', b'')
    refused(os.mkdir, q + '/e')
    os.unlink(q + '/d/0')
    os.mkdir(q + '/e')
    c.tercet('quota', 'set', q, '--bytes=1G', '--soft-files=2')
    wait_until('a warning', lambda: any('/q' in p['what'] for p in c.problems()), 20, 0.3)
    named = [p for p in c.problems() if p['code'].startswith('quota_')]
    assert named and all(p['subject']['kind'] == 'directory' and p['subject']['name'] in p['what'] for p in named), named
    c.tercet('quota', 'remove', q)
    os.mkdir(q + '/f')
    assert quotas(c) == {}
    assert 'has no quota' in c.tercet('quota', 'remove', q, check=False).stdout
    print('ok: numbers of files')


@suite.step
def behind(c: Cluster, mounts: list[Mount]) -> None:
    """Two mounts make names and write, each in a directory of its own, when it gets a quota: from the answer on that holds."""
    top = mounts[0].path + '/b'
    os.mkdir(top)
    go_on = [True]

    def work(m: Mount) -> None:
        own = '%s/b/%s' % (m.path, os.path.basename(m.path))
        os.mkdir(own)
        n = 0
        while go_on[0]:
            try:
                write('%s/%d' % (own, n), b'w' * 30000)
            except OSError as e:
                assert e.errno == errno.EDQUOT, e
            n += 1
    workers = [threading.Thread(target=work, args=(m,)) for m in mounts[:2]]
    for w in workers:
        w.start()
    try:
        wait_until('names', lambda: sum(len(f) for _, _, f in os.walk(top)) > 50)
        c.tercet('quota', 'set', top, '--files=1')
        made = sum(len(d) + len(f) for _, d, f in os.walk(top))
        time.sleep(0.5)
        assert made == sum(len(d) + len(f) for _, d, f in os.walk(top))
    finally:
        go_on[0] = False
        for w in workers:
            w.join()
    c.tercet('quota', 'remove', top)
    print('ok: a quota for a directory in which mounts work')


@suite.case
def old_mount(c: Cluster, new: Mount) -> None:
    build = released_build()
    if not build:
        skip('this clone does not have the history from which to build the mount of 0.1.0')
    q = new.path + '/q'
    os.mkdir(q)
    old = Mount(c, os.path.join(c.dir, 'old'))
    old.args = [os.path.join(build, 'tools', 'tercet-fuse') if a.endswith('/tercet-fuse') else a for a in old.args]
    c.mounts.append(old)
    old.mount()
    write(old.path + '/q/old', b'old')
    p = c.tercet('quota', 'set', q, '--bytes=1M', check=False)
    assert p.returncode == 1 and 'older version' in p.stdout, p
    old.umount()
    c.tercet('quota', 'set', q, '--bytes=1M')
    old.mount()
    refused(write, old.path + '/q/g', b'x', code=errno.EROFS)
    refused(write, old.path + '/q/old', b'x', code=errno.EROFS)
    write(old.path + '/elsewhere', b'x')
    with open(old.path + '/q/old', 'rb') as f:
        assert f.read() == b'old'
    os.unlink(old.path + '/q/old')

    def upgrade(advice: Advice) -> None:
        advice.says('upgrade the client')
        old.umount()
        old.args = Mount(c, old.path).args
        write(old.mount().path + '/q/g', b'x')
    assert 'older version' in cures('client_old_version', c, upgrade).what
    old.umount()
    print('ok: a mount of the released version')


def main() -> int:
    need_fuse()
    with Cluster() as c:
        c.start()
        c.wait_healthy()
        mounts = [c.mount('m%d' % i) for i in range(MOUNTS)]
        fill(c, mounts)
        full(mounts[0].path)
        moves(c, mounts[0].path)
        files(c, mounts[0].path)
        behind(c, mounts)
        for m in mounts[1:-3]:
            m.umount()
    with Cluster(metas=1, keys=False) as c:  # 0.1.0 has no keys
        old_mount(c, c.start().mount())
    return 0


if __name__ == '__main__':
    sys.exit(main())
