#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""A mount logs each operation that has waited for long with the reason, and logs its end."""
import fcntl
import glob
import os
import re
import signal
from concurrent.futures import ThreadPoolExecutor

import suite
from cluster import Cluster, need_fuse, read, wait_until, write

suite.declare()


def reported(mount, operation, reason):
    pattern = r'msg="slow operation" op=%s ino=\d+ pid=\d+ uid=%d seconds=\d+ waiting_for="%s' % (operation, os.geteuid(), reason)
    wait_until('a report of the ' + operation, lambda: re.search(pattern, read(mount.log)), 120)


def has_stopped(daemon):
    """On a busy machine, its other threads keep serving until the one that takes the signal gets to run."""
    return all('State:\tT' in read(path) for path in glob.glob('/proc/%d/task/*/status' % daemon.proc.pid))


need_fuse()
with ThreadPoolExecutor(4) as pool, Cluster(metas=1) as c, Cluster(metas=1) as leaderless:
    writer, mount, cut_off = c.start().mount('writer'), c.mount(), leaderless.start().mount()
    write(writer.path + '/old', 'text')
    write(writer.path + '/lock', '')
    writer.umount()
    holder, waiter = (os.open(mount.path + '/lock', os.O_RDONLY) for _ in range(2))
    fcntl.flock(holder, fcntl.LOCK_EX)
    os.listdir(cut_off.path)

    stopped = [c.daemons['storage-%d' % i] for i in (1, 2, 3)] + [leaderless.daemons['meta-1']]
    for daemon in stopped:
        daemon.signal(signal.SIGSTOP)
    wait_until('the daemons have stopped', lambda: all(map(has_stopped, stopped)), 120)
    calls = [pool.submit(fcntl.flock, waiter, fcntl.LOCK_EX), pool.submit(read, mount.path + '/old'),
             pool.submit(write, mount.path + '/new', 'text'), pool.submit(write, cut_off.path + '/new', 'text')]
    reported(mount, 'lock', 'a file lock that another process holds')
    reported(mount, 'read', 'data from the storage nodes')
    reported(mount, 'fsync', 'the storage nodes to acknowledge writes')
    reported(cut_off, r'\w+', 'a connection to the metadata leader')

    for daemon in stopped:
        daemon.signal(signal.SIGCONT)
    fcntl.flock(holder, fcntl.LOCK_UN)
    assert [call.result(120) for call in calls] == [None, 'text', None, None]
    wait_until('the end of each wait is logged', lambda: read(mount.log).count('slow operation finished') >= 3)
