#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests mirrors through ssh, to a directory and to a second cluster, whose snapshots the sender must not be able to displace."""
import glob
import json
import os
import random
import shutil
import signal
import sqlite3
import subprocess
import threading

import suite
from cluster import Cluster, program, read, sh, wait_until, write, write_tree
from mirrors import MIB, MirrorCluster, Sshd, judge, put

suite.declare('heavy ram')


@suite.step
def loses_connection(c, sshd):
    far = c.far + "/it's here"
    sshd.authorize()
    source, _ = c.add('remote', sshd.option, '--rate=256K', '--after=echo done >>log', destination='backup:' + far)
    put(source + '/file', random.Random(1).randbytes(24 * MIB))
    with subprocess.Popen(c.command('mirror', 'run', 'remote'), stderr=subprocess.PIPE, text=True) as sender:
        wait_until('data arrives', lambda: any(map(os.path.getsize, glob.glob(far + '/state/new/*'))), 120)
        os.kill(int(read('/proc/%d/task/%d/children' % (sender.pid, sender.pid))), signal.SIGKILL)
        assert 'was closed' in sender.communicate(timeout=120)[1] and sender.returncode == 1
    assert os.listdir(far + '/tree') == []
    c.add('remote', sshd.option, '--after=echo done >>log; test ! -e fail', destination='backup:' + far)
    result = c.run('remote')
    assert result['resumed'] and result['data_bytes'] < 24 * MIB, result
    judge(source, far + '/tree')
    assert read(far + '/log') == 'done\n' * 2  # for the resumed snapshot, and for the current one
    write(far + '/fail', '')
    c.refuses('the --after command failed', 'mirror', 'run', 'remote')
    os.unlink(far + '/fail')
    assert c.ask('mirror', 'verify', 'remote')['entries'] == 2
    write(sshd.dir + '/authorized_keys', '')
    c.refuses('check that ssh can log in', 'mirror', 'run', 'remote')
    print('ok: loses_connection', flush=True)


class Bank(threading.Thread):
    """Moves money between accounts, in transactions that each rewrite several pages."""

    def __init__(self, path):
        super().__init__(daemon=True)
        self.path, self.transfers, self.ending = path, 0, threading.Event()

    def run(self):
        db, rnd = sqlite3.connect(self.path), random.Random(1)
        with db:
            db.execute('CREATE TABLE account (id INTEGER PRIMARY KEY, balance INTEGER, note BLOB)')
            db.executemany('INSERT INTO account VALUES (?, 0, randomblob(900))', [(i,) for i in range(200)])
            db.execute('CREATE INDEX by_balance ON account (balance)')
        while not self.ending.wait(0.1):
            with db:
                for amount in 7, -7:
                    db.execute('UPDATE account SET balance = balance + ?, note = randomblob(900) WHERE id = ?',
                               (amount, rnd.randrange(200)))
            self.transfers += 1
        db.close()


def received(far):
    return sorted(name for name in os.listdir(far + '/.snapshots') if name.startswith('received.'))


@suite.step
def second_cluster(c, sshd, top):
    """The forced command overrides the path, the retention and the command that the sender asks for."""
    far = top + '/db'
    sshd.authorize(program('tercet'), 'mirror', 'serve', far, '--keep=7d')
    source, _ = c.add('db', sshd.option, '--keep=1s', '--after=touch %s/ran' % c.far, destination='backup:%s/elsewhere' % c.far)
    write_tree(source, {'dir/file': 'text'})
    for name in 'received.2001-01-01T000000Z', 'received.2002-01-01T000000Z', 'by-hand':
        os.mkdir(far + '/.snapshots/' + name)
    bank = Bank(source + '/bank.db')
    bank.start()
    for _ in range(10):
        before = bank.transfers
        wait_until('a transaction', lambda: bank.transfers > before, 120)
        assert not c.run('db')['repaired']
    bank.ending.set()
    bank.join(120)
    # The snapshot of 2002 was the newest until a moment ago, so it has not expired.
    assert len(received(far)) == 11 and received(far)[0].startswith('received.2002') and os.path.isdir(far + '/.snapshots/by-hand')
    os.rmdir(far + '/.snapshots/' + received(far)[0])
    assert not os.path.exists(c.far + '/ran') and not os.path.exists(c.far + '/elsewhere')
    states = set()
    for name in received(far):
        copy = shutil.copytree('%s/.snapshots/%s/tree' % (far, name), c.far + '/' + name)
        assert sh('sqlite3 %s/bank.db "PRAGMA integrity_check; SELECT sum(balance) FROM account"' % copy) == 'ok\n0\n'
        states.add(sh('cksum <%s/bank.db' % copy))
    assert len(states) == 10
    c.run('db')
    judge(source, far + '/tree')
    c.ask('mirror', 'verify', 'db')

    # A source that is wiped takes nothing from the earlier snapshots, and one that has a `.snapshots` cannot reach them.
    earlier = received(far)
    sh('rm -r %s/*' % source)
    c.run('db')
    other = c.mount('other', 'snapdir=.other').path
    os.makedirs(other + '/db/sub/.snapshots/' + earlier[0])
    c.refuses("sub/.snapshots was not copied: it has the name of the destination's snapshot directory", 'mirror', 'run', 'db')
    assert os.listdir(far + '/tree') == ['sub'] and os.listdir(far + '/tree/sub') == [] and set(earlier) < set(received(far))
    assert read('%s/.snapshots/%s/tree/dir/file' % (far, earlier[0])) == 'text'
    assert json.loads(read('%s/.snapshots/%s/settings.json' % (far, earlier[0])))['directories'][0]['path'] == '.'
    print('ok: second_cluster', flush=True)


@suite.step
def limits_snapshots(c, sshd, top):
    """A run whose --after command fails is completed again at every connection, which must not take snapshots without end."""
    far = top + '/limited'
    sshd.authorize(program('tercet'), 'mirror', 'serve', far, '--after=false')
    c.add('limited', sshd.option, destination='backup:' + far)
    for year in range(3000, 3999):
        os.mkdir('%s/.snapshots/received.%d-01-01T000000Z' % (far, year))
    c.refuses('the --after command failed', 'mirror', 'run', 'limited')
    c.refuses('already has 1000 snapshots', 'mirror', 'run', 'limited')
    assert len(received(far)) == 1000
    print('ok: limits_snapshots', flush=True)


with MirrorCluster() as first:
    server = Sshd(first)
    loses_connection(first, server)
    with Cluster(metas=1, cluster_conf='pg_count=8') as second:
        second_cluster(first, server, second.start().mount().path)
        limits_snapshots(first, server, second.mounts[0].path)
