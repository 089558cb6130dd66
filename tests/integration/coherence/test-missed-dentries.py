#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""A name that another client has changed is gone even on Linux 6.19 to 7.1, whose notification misses a dentry that is being added.

A preloaded library makes every notification miss. On an affected kernel, the test also provokes the real race.
"""
import contextlib, glob, itertools, os, re, signal, time

import suite
from cluster import BUILD, Cluster, Mount, have_root, need_fuse, read, write, write_tree

suite.declare('ram')

AFFECTED = (6, 19) <= tuple(map(int, re.findall(r'\d+', os.uname().release)[:2])) <= (7, 1)
WAYS_TO_CACHE = {
    'lookup': lambda top: os.stat(top + '/old'),
    'listing': lambda top: (read(top + '/old'), time.sleep(0.35), os.listdir(top)),  # Only files with a lease get a dentry.
    'create': lambda top: (os.unlink(top + '/old'), write(top + '/old', '')),
    'rename': lambda top: os.rename(top + '/moved', top + '/old'),
}
CHANGES = {
    'rename': lambda top: os.rename(top + '/old', top + '/new'),
    'replace': lambda top: os.rename(top + '/other', top + '/old'),
}


def inode_of(path):
    with contextlib.suppress(FileNotFoundError):
        return os.lstat(path).st_ino
    return None


def imitated(near, far):
    """Returns the cases that left a stale name. Each has its own directory, which caches no names for a while after a recall."""
    for way, change in itertools.product(WAYS_TO_CACHE, CHANGES):
        top = '/%s-%s' % (way, change)
        write_tree(far + top, {'old': '', 'other': '', 'moved': ''})
        WAYS_TO_CACHE[way](near + top)
        CHANGES[change](far + top)
        if inode_of(near + top + '/old') != inode_of(far + top + '/old'):
            yield top


def stopped_child(policy, priority, work):
    """Returns a process that calls @work on the first CPU once it gets SIGCONT."""
    if pid := os.fork():
        os.waitpid(pid, os.WUNTRACED)
        return pid
    try:
        os.sched_setaffinity(0, [min(os.sched_getaffinity(0))])
        os.sched_setscheduler(0, policy, os.sched_param(priority))
        os.kill(os.getpid(), signal.SIGSTOP)
        work()
    finally:
        os._exit(0)


def occupy_cpu():
    end = time.monotonic() + 0.1  # This is within the client's margin for a thread to run again.
    while time.monotonic() < end:
        pass


def real(c, near, far):
    """A real-time process keeps a thread from processing the reply to its LOOKUP. The cluster and the test have a higher priority."""
    for pid in os.getpid(), *(d.proc.pid for d in c.daemons.values()), *(m.served_by() for m in c.mounts):
        for task in glob.glob('/proc/%d/task/*' % pid):
            with contextlib.suppress(ProcessLookupError):
                os.sched_setscheduler(int(os.path.basename(task)), os.SCHED_RR, os.sched_param(2))
    for top in ('/race%d' % n for n in range(10)):
        write_tree(far + top, {'old': ''})
        os.stat(c.mounts[1].path + top + '/old')  # This ends the creator's delegations, whose recall would delay the lookup.
        directory = os.open(near.path + top, os.O_PATH)
        looker = stopped_child(os.SCHED_OTHER, 0, lambda fd=directory: os.open('old', os.O_PATH, dir_fd=fd))
        rival = stopped_child(os.SCHED_FIFO, 1, occupy_cpu)
        time.sleep(0.35)  # The directory's attributes expire, so the next call caches them for the whole round.
        os.access('absent', os.F_OK, dir_fd=directory)
        near.signal(signal.SIGSTOP)
        os.kill(looker, signal.SIGCONT)
        time.sleep(0.03)
        os.kill(rival, signal.SIGCONT)
        near.signal(signal.SIGCONT)
        time.sleep(0.03)
        CHANGES['rename'](far + top)
        for pid in looker, rival:
            os.waitpid(pid, 0)
        if os.access('old', os.F_OK, dir_fd=directory):
            yield top
        os.close(directory)


def main():
    need_fuse()
    with Cluster(metas=1, storages=1, cluster_conf='n=1\nw=1\nr=1\npg_count=16') as c:
        far, near = c.start().mount('far').path, Mount(c, c.dir + '/imitated')
        near.args[:0] = ['env', 'LD_PRELOAD=%s/tests/integration/liblockless-notify.so' % BUILD]
        c.mounts.append(near)
        stale = list(imitated(near.mount().path, far))
        if AFFECTED and have_root('real-time scheduling'):
            stale += real(c, c.mount('real'), far)
        assert not stale, stale


main()
