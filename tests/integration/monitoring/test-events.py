#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests the event history of a real cluster: what is recorded, the filters, the HTTP route, and that it survives failovers and restarts."""
import glob
import json
import os
import pathlib
import time

import suite
from cluster import Cluster, need_fuse, wait_until
from gateway import Gateway
from keys import add

suite.declare()

NODE_DOWN, NODE_BACK = 'is down', 'is back'


def history(c, *options):
    return json.loads(c.tercet('events', '--json', *options).stdout)


def recorded(c, words, *options, stored=True):
    """Waits for an event with these words, and returns the first."""
    def find():
        return next((e for e in history(c, *options)['events'] if words in e['text'] and e['stored'] == stored), None)
    return wait_until('the event "%s"' % words, find, 90, 0.3)


@suite.step
def commands(c, top):
    key = add(c, 'night-shift', '--admin')[0]
    os.mkdir(top + '/<b>\x1b[2J')
    c.tercet('quota', 'set', '--key=' + key, top + '/<b>\x1b[2J', '--bytes=1G')
    assert c.tercet('node', 'drain', '9', check=False).returncode == 1
    c.tercet('names', 'synced')
    recorded(c, 'command with the cluster key: switch to synchronous metadata', '--type=command')
    texts = [e['text'] for e in history(c, '--type=command')['events']]
    assert texts[0] == 'command with the cluster key: add key night-shift', texts
    assert texts[1].startswith('command with key night-shift: set the quota of ') and '<b>' in texts[1], texts
    assert not any('drain' in text for text in texts) and '\x1b' not in c.tercet('events').stdout, texts
    print('ok: commands are recorded with their key, and refused ones are not')


@suite.step
def corruption(c, top):
    data = os.urandom(1 << 20)
    with open(top + '/large', 'wb') as f:
        f.write(data)
        os.fsync(f.fileno())

    def chunk_file():
        return next((p for p in glob.glob(c.data('storage-*') + '/data/*/*') if pathlib.Path(p).read_bytes() == data), None)
    with open(wait_until('a chunk file', chunk_file, 60, 0.3), 'r+b') as f:
        f.write(b'corrupt!')
    c.tercet('scrub', top + '/large')
    found, repaired = recorded(c, 'found 1 corrupt block'), recorded(c, 'repaired 1 corrupt block')
    assert found['type'] == 'corruption' and found['node'] == repaired['node'], (found, repaired)
    print('ok: corruption')


@suite.step
def failures(c):
    assert 'the cluster was down' not in c.tercet('events').stdout
    since = '--since=@%d' % time.time()
    leader = c.leader()
    c.daemons['storage-2'].kill()
    recorded(c, NODE_DOWN, since, '--node=2')
    c.daemons[leader].kill()
    wait_until('the leader is reported', lambda: [e for e in history(c, since, '--type=meta')['events']
                                                  if e['server'] == int(leader[-1]) and NODE_DOWN in e['text']], 60, 0.3)
    recorded(c, 'became the leader', since, '--type=election')
    recorded(c, 'rebuild started: the replicas of storage node 2', since)
    recorded(c, 'rebuild ended', since)
    c.daemons['storage-2'].start()
    recorded(c, NODE_BACK, since, '--node=2')
    print('ok: failures, an election and a rebuild')

    second = c.leader()
    c.daemons[second].kill()
    survivor = ({'meta-1', 'meta-2', 'meta-3'} - {leader, second}).pop()
    lost = 'metadata server %s has no leader' % survivor[-1]
    recorded(c, lost, since, stored=False)
    assert 'no leader' in history(c)['note'] and 'rebuild ended' in c.tercet('events').stdout
    c.daemons[leader].start()
    c.daemons[second].start()
    recorded(c, lost, since)
    print('ok: the history is readable without a quorum, and the outage is stored afterwards')


@suite.step
def restart(c):
    before = [e for e in history(c)['events'] if e['stored']]
    since = '--since=@%d' % time.time()
    c.kill_all()
    assert c.tercet('events', check=False).returncode == 1
    c.start(format=False)
    c.wait_healthy()
    recorded(c, 'the cluster was down', since, '--severity=error')
    after = history(c)
    assert after['persistent'] and all(e in after['events'] for e in before), (before, after)
    print('ok: %d events survive a restart of the whole cluster' % len(before))


@suite.step
def filters(c):
    gateway = Gateway(c)
    gateway.start_healthy()
    events = history(c)['events']
    assert [e['time'] for e in events] == sorted(e['time'] for e in events)
    commands_only = [e for e in events if e['type'] == 'command']
    assert history(c, '--type=command,backup', '--severity=info', '--limit=2000')['total'] >= len(commands_only) >= 3
    assert history(c, '--type=command', '--limit=2')['events'] == commands_only[-2:]
    assert gateway.json('/api/v1/events?type=command&limit=2&since=1%20day%20ago') == history(c, '--type=command', '--limit=2')
    assert {e['severity'] for e in history(c, '--severity=warning')['events']} == {'warning', 'error'}
    assert c.tercet('events', '--until=2001-01-01').stdout.startswith('No events match.\n')
    for name, value in ('since', 'soon'), ('type', 'node,'), ('severity', 'loud'), ('limit', '-1'), ('node', 'x'):
        assert c.tercet('events', '--%s=%s' % (name, value), check=False).returncode == 2, name
        assert gateway.ask('GET', '/api/v1/events?%s=%s' % (name, value)) == 400, name
    print('ok: filters, in the command and over HTTP')


def main():
    need_fuse()
    with Cluster(storages=4, cluster_conf='pg_count=32\nrebuild_after_ms=3000') as c:
        c.start()
        c.wait_healthy()
        m = c.mount()
        commands(c, m.path)
        corruption(c, m.path)
        m.umount()
        c.mounts.clear()
        failures(c)
        restart(c)
        filters(c)


main()
