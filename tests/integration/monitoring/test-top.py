#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests that `tercet top` and the gateway say who is causing load, and that an election's event says what preceded it."""
import json
import os
import shutil
import signal
import subprocess
import time

import suite
from cluster import Cluster, need_fuse, need_root, program, wait_until
from gateway import MIB, Gateway
from keys import add

suite.declare()

FINDER, REMOVER, WRITER = 61001, 61002, 61003
ODD = 'x\x1b[2J\u202e'


class Top:
    """Follows `tercet top --json`."""

    def __init__(self, c, *options):
        self.process = subprocess.Popen([program('tercet'), 'top', '--config=' + c.conf, '--json', '--by=user', *options],
                                        stdout=subprocess.PIPE)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.terminate()
        self.process.communicate()

    def sample(self):
        return json.loads(self.process.stdout.readline())

    def until(self, what, find):
        return wait_until(what, lambda: find(self.sample()), 60, 0)


def start_as(uid, directory, script):
    return subprocess.Popen(['sh', '-c', script], cwd=directory, user=uid, group=uid, extra_groups=[], start_new_session=True)


def stop(process):
    os.killpg(process.pid, signal.SIGKILL)
    process.wait()


def home(top, name, uid):
    os.mkdir(top + '/' + name)
    os.chown(top + '/' + name, uid, uid)
    return top + '/' + name


def rows(sample, table, **wanted):
    return [row for row in sample[table] or [] if all(row.get(key) == value for key, value in wanted.items())]


def screen_with(c, by, *words):
    """Waits for a screen that has these words. The command fails during an election."""
    def find():
        text = c.tercet('top', '--count=1', '--by=' + by, check=False).stdout
        return all(word in text for word in words) and text
    return wait_until('the screen by ' + by, find, 60, 0.1)


@suite.case
def three_users(c, top):
    finder, remover, writer = home(top, 'find', FINDER), home(top, 'rm', REMOVER), home(top, 'dd', WRITER)
    for i in range(100):
        os.makedirs('%s/tree/%d' % (finder, i))
    jobs = [start_as(FINDER, finder, 'while find tree >/dev/null; do sleep 0.2; done'),
            start_as(REMOVER, remover, 'while mkdir t t/a t/b && touch t/a/1 t/b/2 && rm -rf t; do sleep 0.1; done'),
            start_as(WRITER, writer, 'while dd if=/dev/zero of=image bs=64k count=4 conv=notrunc status=none; do sleep 0.1; done')]
    try:
        with Top(c) as t:
            for uid, name, path in (FINDER, 'find', '/find'), (REMOVER, 'rm', '/rm'), (WRITER, 'dd', '/dd'):
                t.until(name, lambda s: rows(s, 'users', uid=uid) and rows(s, 'programs', uid=uid, program=name) and
                        any(d.get('path', '').startswith(path) for d in s['directories']))
            t.until('the small directories are summed up',
                    lambda s: [d for d in rows(s, 'directories', path='/find/tree') for u in rows(s, 'users', uid=FINDER)
                               if d['operations'] > u['operations'] / 2])
            t.until("the mount's share of the leader", lambda s: any(0 < (m['leader_share'] or 0) <= (s['leader_busy'] or 0)
                                                                     for m in s['mounts']))
            for by, words in ('mount', ['LEADER%']), ('user', [str(FINDER)]), ('program', ['dd ', str(WRITER)]), ('directory', ['/dd ']):
                screen_with(c, by, *words)
            needs_admin_key(c)
    finally:
        for job in jobs:
            stop(job)
    print('ok: users, programs and directories')


def needs_admin_key(c):
    key = '--key=' + add(c, 'viewer')[0]
    with Top(c, key) as t:
        sample = t.until('the users', lambda s: s['users'] and s)
    assert sample['programs'] is None and sample['directories'] is None, sample
    assert not any('path' in row for row in sample['users'] + sample['slow_steps']), sample
    refused = c.tercet('top', key, '--count=1', '--by=directory', check=False)
    assert refused.returncode == 1 and 'admin key' in refused.stdout, refused
    assert c.tercet('top', '--by=host', check=False).returncode == 2


@suite.case_after('three_users')
def rates(c, top):
    """The rows of each report describe one interval, so they agree with each other and with the size of dd's blocks at any speed."""
    job = start_as(WRITER, top + '/dd', 'while dd if=/dev/zero of=image bs=4k count=20000 conv=notrunc status=none; do :; done')
    try:
        with Top(c) as t:
            s = t.until('dd alone', lambda s: [u['uid'] for u in rows(s, 'users')] == [WRITER] and s['users'][0]['written'] > 100 * 4096 and
                        [p.get('program') for p in s['programs']] == ['dd'] and s)
    finally:
        stop(job)
    user, dd, directory = s['users'][0], rows(s, 'programs', program='dd')[0], rows(s, 'directories', path='/dd')[0]
    assert abs(directory['written'] - user['written']) < 1 and user['read'] == 0 and 0 <= user['waiting'] <= 1, s
    assert dd['written'] >= 0.9 * user['written'] and 0.45 <= user['written'] / 4096 / user['operations'] <= 1, s
    print('ok: rates')


@suite.case
def names_stay_text(c, top):
    directory = home(top, ODD, WRITER)
    shutil.copy(shutil.which('dash') or '/bin/bash', c.dir + '/' + ODD)
    job = subprocess.Popen([c.dir + '/' + ODD, '-c', 'while echo x >file; do sleep 0.1; done'], cwd=directory, start_new_session=True)
    try:
        with Top(c) as t:
            t.until('the odd names', lambda s: rows(s, 'programs', program=ODD) and rows(s, 'directories', path='/' + ODD))
            for by in 'program', 'directory':
                screen = screen_with(c, by, 'x?[2J?')
                assert '\x1b' not in screen and '\u202e' not in screen, screen
    finally:
        stop(job)
    print('ok: names stay text')


@suite.case
def gateway_users(g):
    def uploads():
        assert g.ask('PUT', '/files/upload', b'x' * MIB, User_Agent='uploader/1.0') in (201, 204)
        document = g.json('/api/v1/top')
        return [p for p in rows(document, 'programs', program='uploader') if p['written'] > 0 and 'gateway' in p['mount']]
    wait_until('the gateway reports its users', uploads, 60, 0.3)
    print('ok: the gateway')


@suite.case
def elections(c):
    def recorded(words, since):
        def find():
            events = json.loads(c.tercet('events', '--json', '--type=election', '--since=@%d' % since, check=False).stdout or '{}')
            return [e for e in events.get('events', []) if e['stored'] and any(w in e['text'] for w in words)]
        wait_until('an election after: %s' % words, find, 60, 0.3)

    since, old = time.time(), c.leader()
    c.tercet('meta', 'transfer', str(int(old[-1]) % 3 + 1))
    recorded(['after metadata server %s had transferred the leadership' % old[-1]], since)
    since, old = time.time(), c.leader()
    c.daemons[old].kill()
    recorded(['after metadata server %s had stopped responding' % old[-1]], since)
    print('ok: the causes of elections')


def main():
    need_fuse()
    need_root('running programs as other users')
    with Cluster() as c:
        c.start()
        c.wait_healthy()
        os.chmod(c.dir, 0o755)
        m = c.mount(options='allow_other')
        three_users(c, m.path)
        rates(c, m.path)
        names_stay_text(c, m.path)
        g = Gateway(c)
        g.start_healthy()
        gateway_users(g)
        m.umount()
        c.mounts.clear()
        elections(c)


main()
