#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""The metadata servers' clocks are a year ahead for a moment (PROTOCOL 9.9).

The trash and the scheduled snapshots survive, the status reports the wrong time, and `tercet clock reset` ends it. When the year has really
passed, `tercet clock confirm` lets the retentions end.
"""
import json
import os
import sys

import suite
from clocks import ServerClocks
from cluster import Cluster, have_root, need_fuse, read, wait_until, write

suite.declare()

YEAR = 365 * 86400
TOLERANCE = 300  # Below five minutes, the cluster time does not count as ahead.


def codes(c):
    return {p['code'] for p in json.loads(c.tercet('status', '--json', check=False).stdout)['problems']}


def is_dated(path, now):
    """Whether a write to the file gives it timestamps near this time."""
    write(path, 'new')
    st = os.stat(path)
    return abs(st.st_mtime - now) < TOLERANCE and abs(st.st_ctime - now) < TOLERANCE


def main():
    need_fuse()
    with Cluster(1, 3, cluster_conf='pg_count=16') as c:
        clocks = ServerClocks(c)
        m = c.start().mount().path

        def snapshots():
            return [s['name'] for s in json.loads(c.tercet('snapshot', 'list', m, '--json').stdout)]

        def trash():
            return c.tercet('trash', 'list', m).stdout

        def next_snapshot(seconds):
            before = set(snapshots())
            clocks.advance(seconds)
            return wait_until('a scheduled snapshot', lambda: set(snapshots()) - before, 60).pop()

        c.tercet('trash', 'keep', m, '30d')
        c.tercet('snapshot', 'schedule', m, 'hourly=1')
        retained = next_snapshot(3600)
        clocks.confirm()
        write(m + '/thesis', 'text')
        os.unlink(m + '/thesis')
        wait_until('the trash', lambda: 'thesis' in trash())

        wrong = next_snapshot(YEAR)
        assert 'expiry_delayed' in codes(c) and snapshots() == [retained, wrong]
        assert not is_dated(m + '/file', clocks.now() - YEAR)
        write(m + '/draft', 'first')
        os.unlink(m + '/draft')
        wait_until('the trash', lambda: 'draft' in trash())
        mirrored = have_root("a mirror's snapshot")
        if mirrored:
            os.mkdir(m + '/home')
            c.tercet('mirror', 'add', 'home', m + '/home', c.dir + '/copy', '--every=1h', '--without=xattrs')
            c.tercet('mirror', 'run', 'home')
        clocks.advance(-YEAR)
        wait_until('the warning', lambda: 'clock_ahead' in codes(c))
        for refused in ['confirm', '--yes'], ['reset']:
            assert c.tercet('clock', *refused, check=False).returncode == 1
        assert abs(json.loads(c.tercet('clock', '--json').stdout)['ahead_s'] - YEAR) < 600
        print(c.tercet('clock').stdout)
        c.tercet('clock', 'reset', '--yes')
        assert not codes(c) & {'clock_ahead', 'expiry_delayed'}
        assert ('mirror_late' in codes(c)) == mirrored
        if mirrored:
            said = c.tercet('mirror', 'status', check=False)
            assert said.returncode == 1 and 'home: late' in said.stdout and 'in the future' in said.stdout, said.stdout
            c.tercet('mirror', 'run', 'home')
            assert 'mirror_late' not in codes(c) and 'home: ok' in c.tercet('mirror', 'status').stdout
            c.tercet('mirror', 'remove', 'home')
        wait_until('the client follows', lambda: is_dated(m + '/file', clocks.now()))
        assert 'thesis' in trash() and retained in snapshots()
        write(m + '/draft', 'second')
        os.unlink(m + '/draft')
        c.tercet('trash', 'restore', m + '/draft')
        assert read(m + '/draft') == 'second'
        until = '--until=@%d' % (clocks.now() + TOLERANCE)
        events = wait_until('the event',
                            lambda: [e for e in c.tercet('events', until).stdout.splitlines() if 'reset the cluster time' in e])
        print(events)

        later = next_snapshot(3600)  # The schedule does not wait for a year.
        clocks.confirm()
        last = next_snapshot(YEAR)
        assert 'thesis' in trash() and later in snapshots()
        clocks.confirm()
        wait_until('the expiry', lambda: 'thesis' not in trash())
        assert last in snapshots()
    print('ok')


if __name__ == '__main__':
    sys.exit(main())
