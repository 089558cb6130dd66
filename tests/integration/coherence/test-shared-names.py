#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""What one client does to a name does not disturb the path walks, mounts and file offsets of another."""
import contextlib
import errno
import fcntl
import itertools
import os
import signal
import time
from concurrent.futures import ThreadPoolExecutor

import suite
import library
from cluster import Cluster, fails_with, have_root, may_fail_with, need_fuse, read, sh, wait_until, write, write_tree
from gateway import Gateway

suite.declare('ram')


@suite.case
def lock_files(a, b):
    def cycle(top):
        for _ in range(300):
            os.close(os.open(top + '/lock', os.O_CREAT | os.O_RDWR))
            may_fail_with(errno.ENOENT, os.unlink, top + '/lock')

    with ThreadPoolExecutor() as pool:
        list(pool.map(cycle, (a, b)))


@suite.case
def replaced_files(a, b):
    def replace(times):
        for _ in range(times):
            write(b + '/new', 'text')
            os.rename(b + '/new', b + '/file')

    replace(1)
    with ThreadPoolExecutor() as pool:
        replacing = pool.submit(replace, 100)
        while not replacing.done():
            assert read(a + '/file') == 'text'
        replacing.result()


@suite.case
def renamed_file(a, b):
    write(b + '/first', 'text')
    fd = os.open(a, os.O_RDONLY)
    os.stat('first', dir_fd=fd)
    os.rename(b + '/first', b + '/second')
    os.rename('second', 'third', src_dir_fd=fd, dst_dir_fd=fd)
    os.close(fd)
    assert os.listdir(b) == ['third']


@suite.case
def append_offsets(a, b):
    fds = [os.open(top + '/log', os.O_CREAT | os.O_WRONLY | os.O_APPEND) for top in (a, b)]
    for n, lock in enumerate([fcntl.flock] * 6 + [fcntl.lockf] * 6):
        fd = fds[n % 2]
        lock(fd, fcntl.LOCK_EX)
        os.write(fd, bytes(100))
        assert os.lseek(fd, 0, os.SEEK_CUR) == 100 * (n + 1)  # Promise: append-at-end
        lock(fd, fcntl.LOCK_UN)
    os.write(fds[0], bytes(100))    # Without a lock, the kernel learns of the other client's change from this write.
    os.write(fds[0], bytes(100))
    assert os.lseek(fds[0], 0, os.SEEK_CUR) == 1400
    os.truncate(b + '/log', 0)
    fcntl.flock(fds[0], fcntl.LOCK_EX)
    os.write(fds[0], bytes(100))
    assert os.lseek(fds[0], 0, os.SEEK_CUR) == 100
    for fd in fds:
        os.close(fd)


@contextlib.contextmanager
def mounted(arguments, path):
    sh('mount -i %s %s' % (arguments, path))
    try:
        yield
    finally:
        sh('umount -i -l %s || :' % path)


@suite.case
def nested_mounts(a, b):
    if not have_root('mounting a tmpfs'):
        return
    for n, attempt in enumerate((lambda top: os.rmdir(top + '/project'), lambda top: os.rename(top + '/other', top + '/project'),
                                 lambda top: os.rename(top + '/project', top + '/other'))):
        write_tree('%s/%d' % (b, n), {'project/scratch/hidden': '', 'other/file': ''})
        scratch = '%s/%d/project/scratch' % (a, n)
        with mounted('-t tmpfs -o size=1m none', scratch):
            write(scratch + '/work', 'text')
            assert fails_with(errno.ENOTEMPTY, attempt, '%s/%d' % (b, n))
            assert os.listdir(scratch) == ['work']


@suite.case
def mounts_on_files(a, b):
    """Containers mount single files, such as .env, into a project directory. Each of these attempts leaves that name as it is."""
    if not have_root('bind-mounting a file'):
        return
    gateway = Gateway(c)
    gateway.start_healthy()

    def url(path):
        return '/files/' + os.path.relpath(path, c.mounts[1].path)

    def exceeds_quota(top):
        return fails_with(errno.EDQUOT, os.rename, top + '/file', top + '/full/file')

    def enters_quota_with_links(top):
        return fails_with(errno.EXDEV, os.rename, top + '/linked', top + '/full/linked')

    def creates_directory(top):
        return gateway.ask('MKCOL', url(top + '/file')) == 405

    def renames_onto_itself(top):
        with library.connect(c) as fs:
            return fs.rename(*('/' + os.path.relpath(top + name, c.mounts[1].path) for name in ('/linked', '/link')), 0) == 0

    write(c.dir + '/local', 'mounted')
    for attempt, name in ((exceeds_quota, 'file'), (enters_quota_with_links, 'linked'), (creates_directory, 'file'),
                          (renames_onto_itself, 'linked')):
        top = '/' + attempt.__name__
        write_tree(b + top, {'file': 'hidden', 'linked': 'hidden', 'full/file2': ''})
        os.link(b + top + '/linked', b + top + '/link')
        c.tercet('quota', 'set', b + top + '/full', '--files=1')
        with mounted('--bind %s/local' % c.dir, '%s%s/%s' % (a, top, name)):
            assert read('%s%s/%s' % (a, top, name)) == 'mounted'
            assert attempt(b + top)
            assert read('%s%s/%s' % (a, top, name)) == 'mounted', attempt.__name__


@suite.case
def nested_mounts_after_takeover(a, _):
    """A new daemon does not know where the kernel has its directories, and must not take them for moved."""
    if not have_root('mounting a tmpfs'):
        return
    write_tree(a, {'project/scratch/hidden': '', 'file': ''})
    with mounted('-t tmpfs -o size=1m none', a + '/project/scratch'):
        os.kill(c.mounts[0].served_by(), signal.SIGKILL)
        os.listdir(a)
        time.sleep(0.3)     # The dentry expires.
        assert fails_with(errno.EEXIST, os.mkdir, a + '/project')
        time.sleep(0.3)
        os.rename(a + '/file', a + '/project/file')
        assert os.listdir(a + '/project/scratch') == []


@suite.case
def cached_names_in_a_busy_directory(a, b):
    """A's creates hold the kernel's lock on the directory while B recalls names that A has cached, or the whole lease."""
    def create(top, stop):
        for k in itertools.takewhile(lambda _: not stop, itertools.count()):
            os.mkdir('%s/busy%d' % (top, k))

    for n, (make, remove) in enumerate(((lambda path: write(path, ''), os.unlink), (os.mkdir, os.rmdir)) * 6):
        near, far, stop = '%s/%d' % (a, n), '%s/%d' % (b, n), []     # A directory caches no names for a while after a recall.
        os.mkdir(far)
        make(far + '/name')
        os.stat(near + '/name')
        with ThreadPoolExecutor() as pool:
            creating = pool.submit(create, near, stop)
            try:
                while not os.path.exists(near + '/busy0') and not creating.done():
                    os.stat(near + '/name')
                remove(far + '/name')
                assert not os.path.lexists(near + '/name')
            finally:
                stop.append(True)
            creating.result()


@suite.case
def deliveries(a, b):
    """A's kernel moves a cached dentry into a directory from which B takes the file at once."""
    def take(top):
        wait_until('the delivery', lambda: not may_fail_with(errno.ENOENT, os.rename, top + '/new/mail', top + '/taken'))

    for n in range(10):
        near, far = '%s/%d' % (a, n), '%s/%d' % (b, n)
        write_tree(near, {'tmp/mail': 'text', 'new/other': ''})
        with ThreadPoolExecutor() as pool:
            renaming = pool.submit(os.rename, near + '/tmp/mail', near + '/new/mail')
            take(far)
            assert not os.path.lexists(near + '/new/mail')
            renaming.result()
        assert not os.path.lexists(near + '/new/mail') and read(near + '/taken') == 'text'


@suite.case
def creates_in_turns(a, b):
    """Both clients create files as fast as they can, and compete for every tenth name."""
    def create(top):
        made = []
        for n in range(600):
            name = '%s-%d' % ('both' if n % 10 == 0 else 'a' if top == a else 'b', n)
            if not may_fail_with(errno.EEXIST, lambda: os.close(os.open(top + '/' + name, os.O_CREAT | os.O_EXCL))):
                made.append(name)
        return made

    with ThreadPoolExecutor() as pool:
        made = sorted(itertools.chain(*pool.map(create, (a, b))))
    assert len(made) == 2 * 540 + 60 and sorted(os.listdir(a)) == sorted(os.listdir(b)) == made


def inodes_used(top):
    usage = os.statvfs(top)
    return usage.f_files - usage.f_ffree


@suite.case
def referenced_files(a, b):
    """An O_PATH descriptor refers to a file without opening it, exactly as a bind mount does."""
    time.sleep(1)   # The result of statvfs is cached briefly.
    before = inodes_used(b)
    write(a + '/ours', 'old')
    write(b + '/theirs', 'old')
    write(a + '/alias', 'old')
    fds = [os.open(a + name, os.O_PATH) for name in ('/ours', '/theirs')]
    assert read(a + '/theirs') == 'old'
    sh('sed -i s/old/new/ %s/ours && rm %s/ours %s/theirs' % (a, a, a))
    os.rename(b + '/alias', b + '/renamed')     # This leaves an outdated dentry, which must not keep the file.
    os.unlink(a + '/renamed')
    time.sleep(7)   # The leader asks for deleted inodes after 5 seconds.
    for fd in fds:
        assert read('/proc/self/fd/%d' % fd) == 'old'  # Promise: deleted-file-readable
        os.close(fd)
    wait_until('the files are reclaimed', lambda: inodes_used(b) == before, 120)


TESTS = (referenced_files, lock_files, replaced_files, renamed_file, append_offsets, nested_mounts,
         mounts_on_files, nested_mounts_after_takeover, cached_names_in_a_busy_directory, deliveries,
         creates_in_turns)

need_fuse()
with Cluster(metas=1, trash=False) as c:    # The trash would keep deleted files alive, and so hide the races with their deletion.
    mounts = c.start().mount('a').path, c.mount('b').path
    for test in suite.chosen(*TESTS):
        print(test.__name__, flush=True)
        os.mkdir('%s/%s' % (mounts[0], test.__name__))
        test(*('%s/%s' % (mount, test.__name__) for mount in mounts))
