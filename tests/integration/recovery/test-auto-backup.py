#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests scheduled metadata backups with real daemons: the configuration, the files on the data disks, the status and the metrics.

    test-auto-backup.py            with today's programs
    test-auto-backup.py second     while the storage nodes are upgraded from ae601a4
"""
import glob
import os
import stat
import sys
from concurrent.futures import ThreadPoolExecutor

import suite
from cluster import BUILD, Cluster, need_fuse, read, wait_until, write
from released import SECOND, need_release, with_programs_of

suite.declare('heavy', runs={'': '', 'second': ''})

NODES = ('storage-1', 'storage-2', 'storage-3')
REQUESTS = 8
EVERY_SECOND = '[backup]\ninterval = 1s\n'


def backups(c, node):
    return sorted(glob.glob(c.data(node) + '/backup/meta-*'))


def state(c):
    return next((m['status']['backup'] for m in c.status()['members'] if m['answers'] and 'backup' in m['status']), {})


def fsync(directory):
    fd = os.open(directory, os.O_RDONLY)
    os.fsync(fd)
    os.close(fd)


def await_current(c):
    wait_until('a current backup on all nodes', lambda: (s := state(c)).get('current') and s['copies'] == 3, 90, 0.3)


@suite.step
def scheduled(c, m):
    for name in 'first', 'second', 'third':
        os.mkdir(m.path + '/' + name)
        fsync(m.path)
        await_current(c)
    m.umount()
    await_current(c)
    for node in NODES:
        wait_until('two generations', lambda: len(backups(c, node)) == 2)
        assert stat.S_IMODE(os.stat(c.data(node) + '/backup').st_mode) == 0o700


@suite.step
def stale(c, m):
    m.mount()
    for node in NODES:
        c.daemons[node].kill()
    os.mkdir(m.path + '/unsaved')
    fsync(m.path)
    wait_until('a warning', lambda: state(c).get('stale'), 90, 0.3)
    wait_until('all nodes count as down', lambda: state(c).get('copies') == 0, 90, 0.3)
    r = c.tercet('meta', 'backup', check=False)
    assert r.returncode == 1 and 'no backup was taken' in r.stdout, r.stdout
    wait_until('it is in the status', lambda: 'the metadata has no backup' in c.tercet('status', check=False).stdout, 90, 0.3)
    wait_until('it is in the metrics', lambda: 'tercet_backup_stale 1\n' in c.tercet('metrics', check=False).stdout, 90, 0.3)
    for node in NODES:
        c.daemons[node].start()
    await_current(c)
    wait_until('the metric is cleared', lambda: 'tercet_backup_stale 0\n' in c.tercet('metrics', check=False).stdout, 90, 0.3)
    wait_until('the status shows it', lambda: 'on 3 storage nodes' in c.tercet('status', check=False).stdout, 90, 0.3)
    m.umount()


@suite.step
def concurrent_requests(c):
    """As from cron on every server. No request may displace the answer to another, which would then be carried out again."""
    def taken():
        return sum(read(c.daemons['meta-%d' % i].log).count('backed up the metadata') for i in (1, 2, 3))

    c.wait_healthy(60)
    await_current(c)
    before = taken()
    with ThreadPoolExecutor(REQUESTS) as pool:
        list(pool.map(lambda _: c.tercet('meta', 'backup'), range(REQUESTS)))
    assert taken() - before <= 3 * REQUESTS, taken() - before  # This allows for scheduled backups and elections.


@suite.step
def loaded_as_a_dump(c, m):
    c.wait_healthy(60)
    wait_until('a backup on request', lambda: c.tercet('meta', 'backup', check=False).returncode == 0, 90, 0.3)
    c.empty_members()
    c.tercet('meta', 'load', backups(c, 'storage-2')[-1])
    m.mount()
    assert sorted(os.listdir(m.path)) == ['first', 'second', 'third', 'unsaved']
    m.umount()


def old_nodes(c, build):
    """They are sent nothing, and the missing backup does not hold up a rolling upgrade, which waits for a healthy status."""
    plain = c.dir + '/without-backup.conf'
    write(plain, read(c.conf).replace(EVERY_SECOND, ''))
    for node in NODES:
        with_programs_of(c.daemons[node], build)
        c.daemons[node].args[1] = '--config=' + plain
    c.start()
    wait_until('a notice', lambda: any('has no backup' in p['what'] for p in c.problems()), 90, 0.3)
    for node in NODES:
        c.wait_healthy()
        assert not os.path.exists(c.data(node) + '/backup')
        c.daemons[node].stop()
        with_programs_of(c.daemons[node], BUILD)
        c.daemons[node].start()
        wait_until('a backup on the upgraded node', lambda: backups(c, node), 90, 0.3)
    await_current(c)

    c.daemons[NODES[0]].stop()  # A node that holds backups can be rolled back.
    with_programs_of(c.daemons[NODES[0]], build)
    c.daemons[NODES[0]].start()
    wait_until('it reports no backup', lambda: state(c).get('copies') == 2, 90, 0.3)
    c.wait_healthy()
    assert backups(c, NODES[0])


def main():
    need_fuse()
    build = need_release(SECOND) if sys.argv[1:] == ['second'] else None
    with Cluster(cluster_conf='pg_count=32', extra_conf=EVERY_SECOND) as c:
        if build:
            old_nodes(c, build)
            return
        m = c.start().mount()
        scheduled(c, m)
        stale(c, m)
        concurrent_requests(c)
        loaded_as_a_dump(c, m)


main()
