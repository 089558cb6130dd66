#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests `tercet ready` against real daemons: before formatting, right after a daemon has died or lost its data, and without a quorum.

tests/unit/admin/test-tolerance.c covers the faults that the leader reports."""
import concurrent.futures, json, os, shutil, signal

import suite
from cluster import Cluster, wait_until

suite.declare('heavy')


def ready(c, name, *options):
    return c.tercet('ready', *name.split('-'), *options, check=False)


def await_ready(c, *names):
    with concurrent.futures.ThreadPoolExecutor() as pool:
        list(pool.map(lambda name: wait_until(name + ' is ready', lambda: ready(c, name).returncode == 0, 120), names))


def refused(c, *names):
    """Each of these daemons must be refused at the first attempt, in one line."""
    with concurrent.futures.ThreadPoolExecutor() as pool:
        for p in pool.map(lambda name: ready(c, name), names):
            assert p.returncode == 1 and ' is not ready: it ' in p.stdout and p.stdout.count('\n') == 1, p


def await_reason(c, name, words):
    wait_until('%s %s' % (name, words), lambda: words in ready(c, name).stdout, 60)


def move(c):
    """`tercet meta move` records a second name of a server, as the manifests' Job does, but not the address of another one."""
    def listed():
        return wait_until('the status', lambda: [server['endpoint'] for server in c.status_of(c.leader())['group']])

    before = listed()
    renamed = before[0].replace('127.0.0.1', 'localhost')
    for arguments in (['2', renamed], ['4', renamed]):
        assert c.tercet('meta', 'move', *arguments, check=False).returncode == 1
    assert c.tercet('meta', 'move', '2', check=False).returncode == 0 and listed() == before
    wait_until('the move', lambda: c.tercet('meta', 'move', '1', renamed), 60)
    wait_until('the new name', lambda: listed() == [renamed] + before[1:])


def main():
    # The leader takes ten minutes to notice a dead storage node, so its report stays as good as it was.
    with Cluster(cluster_conf='pg_count=64\nnode_suspect_ms=1min\nnode_down_ms=10min') as c:
        for arguments in ([], ['meta'], ['gateway', '1'], ['meta', '0'], ['meta', 'x'], ['storage', '1', '2'], ['meta', str(2**32 + 1)]):
            p = c.tercet('ready', *arguments, check=False)
            assert p.returncode == 2 and ('expected' in p.stdout or 'missing argument' in p.stdout), p
        metas, nodes = ['meta-1', 'meta-2', 'meta-3'], ['storage-1', 'storage-2', 'storage-3']
        for name in metas + nodes[:2]:
            c.daemons[name].start()
        await_reason(c, 'meta-1', 'is waiting for `tercet format`')
        wait_until('format', c.formatted, 60, 0.2)
        await_ready(c, *metas)
        await_reason(c, 'storage-1', 'is waiting for the other storage nodes')
        await_reason(c, 'storage-3', 'is not registered')
        await_reason(c, 'meta-4', 'is not a member')
        c.daemons['storage-3'].start()
        await_ready(c, *nodes)
        wait_until('JSON', lambda: json.loads(ready(c, 'storage-1', '--json').stdout) == {'ready': True, 'reason': None}, 60)

        # A daemon that is gone or stalled is not ready from the first moment, and the others stay ready.
        follower = next(name for name in metas if name != c.leader())
        c.daemons[follower].signal(signal.SIGSTOP)
        c.daemons['storage-3'].kill()
        refused(c, follower, 'storage-3')
        await_ready(c, *(name for name in metas + nodes[:2] if name != follower))
        c.daemons[follower].signal(signal.SIGCONT)

        # The leader's report is about the previous process, and the new one has lost its data.
        os.rename(c.data('storage-3'), c.data('kept'))
        os.mkdir(c.data('storage-3'))
        c.daemons['storage-3'].start()
        wait_until('the new process', lambda: c.daemons['storage-3'].said('tercet-storage started'))
        refused(c, 'storage-3')
        c.daemons['storage-3'].kill()
        shutil.rmtree(c.data('storage-3'))
        os.rename(c.data('kept'), c.data('storage-3'))
        c.daemons['storage-3'].start()
        await_ready(c, 'storage-3', follower)

        move(c)
        for name in metas[:2]:
            c.daemons[name].kill()
        await_reason(c, 'meta-3', 'to elect a leader')


main()
