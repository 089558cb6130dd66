#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests scheduled snapshots on real daemons, whose clocks are set to just before a full hour.

A snapshot must be taken on the hour, even if the leader dies. After all metadata servers have been down for a week, only one more is taken,
and none that the schedule retains is deleted. When a storage node is nearly full, the oldest scheduled snapshots are deleted to free space.
"""
import json, os, re, subprocess, sys, time
import suite
from callers import tercet_as
from clocks import ServerClocks
from cluster import Cluster, need_fuse, program, wait_until

suite.declare()

USER = 1234
WEEK = 7 * 86400


def snapshot(*args, user=None):
    return tercet_as(user, 'snapshot', *args, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=60)


def said(*args, **kw):
    r = snapshot(*args, **kw)
    assert r.returncode == 0, (args, r.stdout)
    return r.stdout


def refused(code, words, *args, **kw):
    r = snapshot(*args, **kw)
    assert r.returncode == code and words in r.stdout, (args, r.returncode, r.stdout)


def words(d):
    """What is typed wrong changes nothing."""
    for code, why, args in ((2, 'expected hourly', ['hurly=4']), (2, 'number', ['hourly=x']), (2, 'number', ['hourly=-1']),
                            (2, 'number', ['daily=5000']), (2, 'leave out', ['daily=0']), (2, 'twice', ['daily=1', 'daily=2']),
                            (2, 'or just off', ['off', 'daily=1']), (2, 'more', ['daily=4000', 'weekly=4000'])):
        refused(code, why, 'schedule', d, *args)
    assert 'has no snapshot schedule' in said('schedule', d)
    refused(1, 'No such file', 'schedule', d + '/not', 'daily=1')
    refused(1, 'not on a Tercet mount', 'schedule', '/', 'daily=1')
    refused(1, 'only its owner', 'schedule', d, 'daily=1', user=USER + 1)
    assert 'keeping 7 daily, all weekly' in said('schedule', d, 'daily=7,weekly=all')
    said('schedule', d, 'monthly', user=USER)
    assert json.loads(said('schedule', d, '--json'))['monthly'] == 'all'
    said('schedule', d, 'off', user=USER)
    assert json.loads(said('schedule', d, '--json')) == {}


def full():
    """Small stores: what a scheduled snapshot keeps alone makes way, and neither the newest one nor those made by hand."""
    with Cluster(metas=1, storages=3) as c:
        small = [c.data('storage-%d' % i) for i in (1, 2, 3)]
        clocks = ServerClocks(c)
        try:
            for d in small:
                subprocess.run(['mount', '-t', 'tmpfs', '-o', 'size=240M', 'tmpfs', d], check=True)
            m = c.start().mount('m').path
            subprocess.run([program('tercet'), 'trash', 'keep', m, 'off'], check=True, stdout=subprocess.DEVNULL)

            def fill(name, mib):
                with open(m + '/' + name, 'wb') as f:
                    for _ in range(mib):
                        f.write(os.urandom(1 << 20))
                    f.flush()
                    os.fsync(f.fileno())

            def names():
                return [s['name'] for s in json.loads(said('list', m, '--json'))]
            said('create', m, 'mine')
            said('schedule', m, 'hourly')
            fill('large', 122)  # nearly full, however small the journals are
            clocks.advance(3600)
            wait_until('the first', lambda: len(names()) == 2, 60)
            oldest = names()[1]
            os.unlink(m + '/large')
            clocks.advance(3600)
            wait_until('the next instead of the first', lambda: len(names()) == 2 and oldest not in names(), 120)
            assert names()[0] == 'mine'
            fill('new', 110)  # there would be no room for both
        finally:
            for mount in c.mounts:
                mount.abort()
            for d in c.daemons.values():
                d.kill()
            for d in small:
                subprocess.run(['umount', d], stderr=subprocess.DEVNULL)
    print('ok: room')


def main():
    need_fuse()
    with Cluster() as c:
        clocks = ServerClocks(c)
        os.chmod(c.dir, 0o755)
        m = c.start().mount('m', options='allow_other').path
        d = m + '/home'
        os.mkdir(d)
        os.chown(d, USER, USER)
        words(d)

        def listed():
            return json.loads(said('list', d, '--json'))

        def remaining():
            return 3600 - clocks.now() % 3600
        with open(d + '/f', 'w') as f:
            f.write('then')
        out = said('schedule', d, 'hourly=3', 'daily=2')
        assert re.search(r'next snapshot at 20\d\d-\d\d-\d\d \d\d:\d\d:00 \S+; keeping 3 hourly, 2 daily$', out.strip()), out
        said('create', d, 'by hand')
        assert [s['name'] for s in listed()] == ['by hand']
        clocks.advance(int(remaining()) - 10)
        wait_until('the hour', lambda: remaining() > 3000 or remaining() < 1, 60, 0.05)
        c.daemons[c.leader()].kill()
        wait_until('a snapshot', lambda: len(listed()) == 2, 60)
        first = listed()[1]
        assert re.fullmatch(r'20\d\d-\d\d-\d\d_\d\d0\d', first['name']) and first['scheduled'] and first['own'], first
        assert first['until'] > first['made'] and 'until' not in listed()[0]
        with open(d + '/f', 'w') as f:
            f.write('later')
        assert open('%s/.snapshots/%s/f' % (d, first['name'])).read() == 'then'
        clocks.advance(WEEK)
        clocks.confirm()
        wait_until('one more', lambda: len(listed()) == 3, 90)
        time.sleep(3)
        assert len(listed()) == 3, listed()
        assert listed()[2]['made'] - first['made'] >= WEEK - 5
        assert not [p for p in c.problems() if 'late' in p['what']]
        print(said('list', d))
        said('schedule', d, 'off')
        assert len(listed()) == 3 and 'until' not in listed()[1]
    full()
    print('ok')


if __name__ == '__main__':
    sys.exit(main())
