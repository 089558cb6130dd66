#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Follows the guide's recipe for database failover, with a client that freezes under load and later resumes.

The old server keeps running and trying to write. Each new server must have every row that any server has acknowledged, and must pass
the database's own consistency check. Failovers alternate between eviction and the expiry of the lock.
"""
import argparse
import contextlib
import glob
import itertools
import json
import os
import pwd
import shutil
import signal
import subprocess
import threading
import time

import suite
from cluster import Cluster, Daemon, isolate_mounts, need_fuse, skip, wait_until
from manual import sections

suite.declare('heavy ram long', runs={'postgresql': '', 'mariadb': ''})

MOUNT, START = sections('docs/guide/recipes.md')['Database failover']
USER = pwd.getpwnam('nobody')
PATH = ':'.join([*sorted(glob.glob('/usr/lib/postgresql/*/bin'), reverse=True), '/usr/sbin', '/usr/bin'])


def as_user(script):
    return ['setpriv', '--reuid=%d' % USER.pw_uid, '--regid=%d' % USER.pw_gid, '--clear-groups', 'env', '-iC/', 'PATH=' + PATH,
            'sh', '-c', script]


class PostgreSQL:
    program = 'postgres'
    options = '-k {run} -c listen_addresses= -c shared_buffers=1MB -c dynamic_shared_memory_type=sysv'
    create = 'initdb --data-checksums --wal-segsize=1 {data}'
    client = 'psql -XAtq -v ON_ERROR_STOP=1 -h {run} postgres'
    prepare = 'create extension amcheck;'
    checkpoint = 'checkpoint;'
    check = ("select * from verify_heapam('test.t');"
             "select count(bt_index_parent_check(indexrelid, true, true)) from pg_index where indrelid = 'test.t'::regclass;")
    clean = ['2']


class MariaDB:
    program = 'mariadbd'
    options = '--no-defaults --socket={run}/socket --tmpdir={run} --skip-networking --innodb-log-file-size=8M --innodb-buffer-pool-size=16M'
    create = 'mariadb-install-db --no-defaults --datadir={data} --skip-test-db --skip-name-resolve --innodb-log-file-size=8M ' \
             '--auth-root-socket-user=nobody'
    client = 'mariadb --no-defaults --socket={run}/socket --user=nobody --skip-reconnect -BNn'
    prepare = ''
    checkpoint = 'flush tables test.t for export; unlock tables;'
    check = 'check table test.t extended;'
    clean = ['test.t', 'check', 'status', 'OK']


class Host:
    """A mount and a database server. The server has its own process IDs and shared memory, as it would on another machine."""

    def __init__(self, c, db, name, options):
        self.db, self.mount = db, c.mount(name, options)
        run = self.mount.path + '-run'
        os.mkdir(run)
        os.chown(run, USER.pw_uid, USER.pw_gid)
        command, = (line for line in START.splitlines() if db.program in line)
        command = command.replace('/mnt/db', self.mount.path).replace(db.program, db.program + ' ' + db.options.format(run=run))
        self.server = Daemon(name, ['setpriv', '--pdeathsig=KILL', 'unshare', '--ipc', '--pid', '--kill-child', 'sh', '-c', '"$@"; exit',
                                    'sh', *as_user('ulimit -c 0; ' + command)], '%s/log/%s-%s' % (c.dir, db.program, name))
        self.client = as_user('exec ' + db.client.format(run=run))

    def try_sql(self, text, timeout=240):
        return subprocess.run(self.client, input=text, text=True, capture_output=True, timeout=timeout)

    def sql(self, text):
        result = self.try_sql(text)
        assert result.returncode == 0, result.stderr
        return result.stdout.split()

    def serves(self):
        assert self.server.alive(), 'the database server has exited'
        return self.try_sql('select 1;').returncode == 0

    def verify(self, writers):
        wait_until('the database starts', self.serves, 240, 0.5)
        acknowledged = {n for w in writers for n in w.rows}
        missing = acknowledged - set(map(int, self.sql('select n from test.t where body = repeat(md5(concat(n)), 20);')))
        assert not missing, '%d of %d acknowledged rows are missing' % (len(missing), len(acknowledged))
        report = self.sql(self.db.check)
        assert report == self.db.clean, report
        return len(acknowledged)

    def stop(self):
        self.server.kill()
        wait_until('the unmount', lambda: subprocess.run(['umount', self.mount.path], capture_output=True).returncode == 0, 120)
        self.mount.proc.wait(120)


class Inserter(threading.Thread):
    """Commits one row after another, until the first error. The checkpoints make the server write to its tables as well as its log."""
    numbers = itertools.count()

    def __init__(self, host):
        super().__init__(daemon=True)
        self.host, self.rows = host, []
        self.start()

    def run(self):
        with contextlib.suppress(BrokenPipeError), subprocess.Popen(self.host.client, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                                                    stderr=subprocess.DEVNULL, bufsize=0) as p:
            for n in self.numbers:
                before = self.host.db.checkpoint if n % 23 == 0 else ''
                p.stdin.write(f"{before} insert into test.t values ({n}, repeat(md5('{n}'), 20)); select {n};\n".encode())
                if p.stdout.readline() != b'%d\n' % n:
                    break
                self.rows.append(n)
                time.sleep(0.02)

    def commit(self, count):
        goal = len(self.rows) + count
        wait_until('more commits', lambda: len(self.rows) >= goal or not self.is_alive(), 240)
        assert self.is_alive(), 'an insert failed on the active server'


def session_of(c, mount):
    return next(str(s['id']) for s in json.loads(c.tercet('--json', 'client', 'list').stdout)['clients'] if s['mount'] == mount.path)


def fail_over(c, old, new, writers, evict):
    """Returns how many rows the old server acknowledged that it was sent after the new one had started."""
    stale = writers[-1]
    new.server.start()
    stale.commit(20)
    assert not new.serves(), 'the standby did not wait'
    session = evict and wait_until('the session is listed', lambda: session_of(c, old.mount))
    old.mount.signal(signal.SIGSTOP)
    if evict:
        c.tercet('client', 'evict', session, timeout=240)
    new.verify(writers)
    writers.append(Inserter(new))
    writers[-1].commit(20)

    assert old.server.alive()
    old.mount.signal(signal.SIGCONT)
    stale.join(10)  # A server may retry a failed write instead of reporting it.
    with contextlib.suppress(subprocess.TimeoutExpired):
        old.try_sql(old.db.checkpoint, 5)
    writers[-1].commit(20)
    old.stop()
    stale.join()
    old.mount.mount()
    return sum(n > writers[-1].rows[0] for n in stale.rows)


def main():
    databases = {'postgresql': PostgreSQL, 'mariadb': MariaDB}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument('database', choices=databases)
    parser.add_argument('failovers', type=int, nargs='?', default=2)
    parser.add_argument('--unfenced', action='store_true', help='use neither the mount option nor eviction, to see the test fail')
    args = parser.parse_args()
    db = databases[args.database]
    need_fuse()
    isolate_mounts()
    if not all(shutil.which(name, path=PATH) for name in (db.program, db.client.split()[0])):
        skip('%s is not installed: tools/install-deps --tests' % db.__name__)
    with Cluster(metas=1) as c, contextlib.ExitStack() as cleanup:
        os.chmod(c.start().dir, 0o755)
        active, standby = (Host(c, db, name, '' if args.unfenced else MOUNT.split()[-1]) for name in 'ab')
        for host in active, standby:
            cleanup.callback(host.server.kill)
        os.chown(active.mount.path, USER.pw_uid, USER.pw_gid)
        created = subprocess.run(as_user(db.create.format(data=active.mount.path + '/data')), text=True, capture_output=True)
        assert created.returncode == 0, created
        active.server.start()
        wait_until('the database starts', active.serves, 240, 0.5)
        active.sql(db.prepare + 'create schema test; create table test.t (n int primary key, body varchar(640) unique);')
        writers, late = [Inserter(active)], 0
        for n in range(args.failovers):
            evict = n % 2 == 0 and not args.unfenced
            late += fail_over(c, active, standby, writers, evict)
            active, standby = standby, active
            print('failover %d, by %s' % (n + 1, 'eviction' if evict else 'expiry'), flush=True)
        active.stop()  # Its cache could hide what the last old server did to the files.
        writers[-1].join()
        standby.server.start()
        rows = standby.verify(writers)
        assert not late, 'servers that had been replaced acknowledged %d rows' % late
        standby.stop()
        print('ok: %s has all %d acknowledged rows after %d failovers' % (db.__name__, rows, args.failovers))


main()
