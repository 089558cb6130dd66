#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests a mount whose daemon is suspended with dirty data, as on a laptop.

Other clients read one of its files and write another. When the daemon resumes, it must keep all of its changes to files that no other
client has written. The same holds for its unsent metadata operations.
"""
import contextlib, errno, itertools, os, signal, threading, time
import suite
from cluster import Cluster, fails_with, need_fuse, wait_until

suite.declare('ram')

FILES = ['list', 'letter', 'notes']


def save(path, text):
    with open(path, 'w') as f:
        f.write(text)


def content(path):
    with open(path) as f:
        return f.read()


@contextlib.contextmanager
def asleep(mount, files):
    """The mount stands still with a change of each file that it has not begun to write out: it waits a second for that."""
    while True:
        began = time.monotonic()
        for name, f in files.items():
            save('%s/%s' % (mount.path, name), 'second')
            if name == 'list':  # else what follows a cut leaves as soon as that is committed
                os.fsync(f.fileno())
            f.seek(6)
            f.write(' line\n')
        mount.signal(signal.SIGSTOP)
        if time.monotonic() < began + 0.8:
            break
        mount.signal(signal.SIGCONT)
    try:
        yield
    finally:
        mount.signal(signal.SIGCONT)


def sync(path):
    fd = os.open(path, os.O_RDONLY)
    try:
        os.fsync(fd)
    finally:
        os.close(fd)


def suspend_with_unsent_operations(c, mount, name):
    """Returns False if the host was so slow that the mount lost its delegation first. It is then running again."""
    def change():
        os.mkdir(top + '/first')
        time.sleep(0.2)  # This batch is in flight, so the following operations are not sent.
        os.rename(top + '/part', top + '/whole')
        os.chmod(top + '/contested', 0o600)
        os.chmod(top + '/private', 0o600)

    top, servers = '%s/%s' % (mount.path, name), [d for n, d in c.daemons.items() if n.startswith('meta')]
    os.mkdir(top)
    for file in ('part', 'contested', 'private'):
        save('%s/%s' % (top, file), file)
        sync('%s/%s' % (top, file))
    for server in servers:
        server.signal(signal.SIGSTOP)
    thread = threading.Thread(target=change)
    thread.start()
    thread.join(1.5)
    completed = not thread.is_alive()
    if completed:
        mount.signal(signal.SIGSTOP)
    for server in servers:
        server.signal(signal.SIGCONT)
    thread.join()
    return completed


def metadata(c, a, d):  # Promise: disconnected-metadata
    name = next(name for name in map('job{}'.format, itertools.count()) if suspend_with_unsent_operations(c, d, name))
    theirs, ours = '%s/%s' % (a.path, name), '%s/%s' % (d.path, name)
    try:
        assert 'part' in os.listdir(theirs)
        os.chmod(theirs + '/contested', 0o640)
        sync(theirs)
    finally:
        d.signal(signal.SIGCONT)
    wait_until('the event', lambda: 'attribute change of /%s/contested' % name in c.tercet('events').stdout)
    fails_with(errno.EIO, os.chmod, ours + '/whole', 0o444)
    fails_with(errno.EIO, sync, d.path + '/letter')
    sync(d.path + '/letter')
    for top in (theirs, ours):
        assert sorted(os.listdir(top)) == ['contested', 'first', 'private', 'whole'], os.listdir(top)
        assert [os.stat('%s/%s' % (top, file)).st_mode & 0o777 for file in ('contested', 'private')] == [0o640, 0o600]
        assert content(top + '/whole') == 'part'


def main():
    need_fuse()
    with Cluster() as c:
        c.start()
        a, d = c.mount('a'), c.mount('d')
        for name in FILES:
            save('%s/%s' % (d.path, name), 'first')
            with open('%s/%s' % (d.path, name)) as f:
                os.fsync(f.fileno())
        files = {name: open('%s/%s' % (d.path, name), 'r+', buffering=1) for name in FILES}
        with asleep(d, files):
            began = time.monotonic()
            content(a.path + '/notes')
            print('read what a silent mount was writing after %.1f s' % (time.monotonic() - began), flush=True)
            save(a.path + '/list', 'theirs')
            with open(a.path + '/list') as f:
                os.fsync(f.fileno())
        for name in ['letter', 'notes']:  # Promise: disconnected-data
            os.fsync(files[name].fileno())
            for m in (d, a):
                assert content('%s/%s' % (m.path, name)) == 'second line\n', (m.path, name, content('%s/%s' % (m.path, name)))
        try:
            os.fsync(files['list'].fileno())
            raise AssertionError('a file that was written elsewhere meanwhile: no error')
        except OSError as e:
            assert e.errno == errno.EIO, e
        wait_until('the file that was written elsewhere', lambda: content(d.path + '/list') == 'theirs')
        assert content(a.path + '/list') == 'theirs'
        for f in files.values():
            with contextlib.suppress(OSError):
                f.close()
        save(d.path + '/list', 'third')
        assert content(a.path + '/list') == 'third'
        metadata(c, a, d)


if __name__ == '__main__':
    main()
