#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests the health verdict on three separate hosts: status, ok-to-stop, /health and the metrics must agree on whether any machine can fail.

Also runs the guide's rolling restart under a writer, with slower failure detection than the default."""
import json
import shutil

import suite
from cluster import program, wait_until
from drill import Drill, python

suite.declare('heavy')

SETTINGS = 'pg_count = 32\nnode_heartbeat_ms = 500\nnode_suspect_ms = 2s\nnode_down_ms = 4s'
GET = '''
import http.client, sys
c = http.client.HTTPConnection('127.0.0.1', 7480, timeout=60)
c.request('GET', sys.argv[1])
r = c.getresponse()
print(r.status, r.read().decode())
'''


class WithGateway(Drill):
    def fill(self):
        super().fill()
        shutil.copy(program('tercet-gateway'), self.bin)


def get(d, path):
    code, body = d['m1'].sh(python(GET, path)).split(' ', 1)
    return int(code), body


def status(d):
    return json.loads(d['m1'].attempt('tercet status --json 2>/dev/null')[1])


def leader(d):
    s = status(d)
    return next((m['status'] for m in s['members'] if m['id'] == s['leader']), {})


def await_verdict(d, tolerant, words):
    def agree():
        code, text = d['m1'].attempt('tercet status')
        return (code == (0 if tolerant else 1) and text.split('\n')[0].endswith('Status: HEALTHY') == tolerant and words in text and
                get(d, '/health?fault_tolerant')[0] == (200 if tolerant else 503) and
                '\ntercet_fault_tolerant %d\n' % tolerant in get(d, '/metrics')[1])
    wait_until('the verdict "%s"' % words, agree, 120, 0.5)
    wait_until('the gateway serves', lambda: get(d, '/health')[0] == 200 and
               json.loads(get(d, '/health')[1]) == {'serves': True, 'fault_tolerant': tolerant}, 60)


@suite.step
def rolling_restart(d, writer):
    for i in 1, 2, 3:
        d.guide('upgrading.md', 'Perform a rolling upgrade', on='m%d' % i,
                replace={'tercet-meta@1': 'tercet-meta@%d' % i, 'tercet-storage@1': 'tercet-storage@%d' % i})
    writer.continues()
    await_verdict(d, True, 'any one machine can fail')
    assert leader(d)['failure_detection'] == {'heartbeat_ms': 500, 'suspect_ms': 2000, 'down_ms': 4000}
    assert 'not safe' in d['c1'].sh('tercet ok-to-stop m2 m3', 1)
    assert 'this host matches no server' in d['c1'].sh('tercet ok-to-stop', 1)
    assert get(d, '/api/v1/ok-to-stop?hosts=10.202.0.2,10.202.0.3')[0] == 409
    assert get(d, '/api/v1/ok-to-stop?hosts=m9')[0] == 400 and get(d, '/api/v1/ok-to-stop')[0] == 400
    wait_until('one host may stop', lambda: get(d, '/api/v1/ok-to-stop?hosts=10.202.0.2')[0] == 200, 60)
    print('ok: a rolling restart', flush=True)


@suite.step
def node_stops(d, writer):
    """The leader still shows the node as up when the next question comes."""
    d['m3'].sh('tercet ok-to-stop --wait; systemctl stop tercet-storage@3; ! tercet ok-to-stop m2')
    wait_until('the node is down', lambda: [s for s in leader(d)['stores'] if s['node'] == 3 and s['state'] == 'down'], 60)
    await_verdict(d, False, '10.202.0.1 or 10.202.0.2 could block reads and writes, because storage node 3 is down')
    d['c1'].sh('tercet ok-to-stop m3 --timeout=60s')
    d['m3'].sh('systemctl start tercet-storage@3')
    d.guide('operating.md', 'Stop and start servers', on='m1')
    writer.continues()
    print('ok: a storage node stops', flush=True)


@suite.step
def server_is_cut_off(d, writer):
    """m3 answers the command on c1, but cannot talk to the other servers."""
    d['m3'].sh('ip route add blackhole 10.202.0.1; ip route add blackhole 10.202.0.2')
    wait_until('the warning', lambda: 'server 3 is running, but the leader cannot reach it' in d['c1'].attempt('tercet status')[1], 60, 0.5)
    assert 'metadata server 3 (10.202.0.3) does not respond to the leader' in d['c1'].sh('tercet ok-to-stop meta.2', 1)
    d['m3'].sh('ip route del blackhole 10.202.0.1; ip route del blackhole 10.202.0.2')
    writer.continues()
    print('ok: a metadata server is cut off', flush=True)


@suite.step
def followers_are_cut_off(d, writer):
    await_verdict(d, True, 'any one machine can fail')
    first = status(d)['leader']
    a, b = (i for i in (1, 2, 3) if i != first)
    d['m%d' % a].sh('ip route add blackhole 10.202.0.%d' % b)

    def refused():
        """If a busy host has caused an election, the link that is cut may be the leader's own."""
        if status(d)['leader'] != first:
            d['m1'].attempt('tercet meta transfer %d' % first)
        code, text = d['c1'].attempt('tercet ok-to-stop m%d' % first)
        return code == 1 and 'unable to elect a leader' in text and 'cannot reach' in text
    wait_until('the reason', refused, 120, 0.5)
    await_verdict(d, False, 'cannot reach')
    d['m%d' % a].sh('ip route del blackhole 10.202.0.%d' % b)
    await_verdict(d, True, 'any one machine can fail')
    writer.continues()
    print('ok: the followers are cut off from each other', flush=True)


@suite.step
def client_loses_leader(d, writer):
    def diagnosed():
        address = '10.202.0.%d' % (status(d)['leader'] or 1)
        d['c1'].sh('ip route add blackhole ' + address)
        text = d['c1'].attempt('tercet status')[1]
        d['c1'].sh('ip route del blackhole ' + address)
        assert 'meta add' not in text, text
        return 'this host cannot reach the leader' in text and 'between this host and tcp://' + address in text
    wait_until('the diagnosis', diagnosed, 120, 0.5)
    writer.continues()
    print('ok: a client cannot reach the leader', flush=True)


@suite.step
def client_reboots(d):
    d['c1'].end()
    wait_until('the notice', lambda: leader(d)['silent_sessions'], 60, 1)
    d['c1'].boot()
    d['c1'].sh('mount /mnt/tercet')
    wait_until('the notice is gone', lambda: leader(d)['silent_sessions'] == [], 60, 0.5)
    assert d['m1'].sh('tercet key list').count('c1:/mnt/tercet') == 1
    print('ok: a client that is back is not reported as silent', flush=True)


@suite.step
def two_servers(d):
    await_verdict(d, True, 'any one machine can fail')
    d['m1'].sh('tercet meta remove 3')
    await_verdict(d, False, 'only two metadata servers vote')
    print('ok: two metadata servers are not healthy', flush=True)


def main():
    with WithGateway(settings=SETTINGS) as d:
        d['m1'].sh('setsid tercet-gateway --config=/etc/tercet/tercet.conf >/run/units/gateway.log 2>&1 &')
        for name in 'm2', 'm3':
            d[name].sh('sed -i "/^.cluster.$/a %s" /etc/tercet/tercet.conf' % SETTINGS.replace('\n', '\\\\n'))
        d.make_files()
        writer = d.start_writer()
        wait_until('the gateway', lambda: d['m1'].attempt(python(GET, '/health'))[0] == 0, 60)
        rolling_restart(d, writer)
        node_stops(d, writer)
        server_is_cut_off(d, writer)
        followers_are_cut_off(d, writer)
        client_loses_leader(d, writer)
        client_reboots(d)
        two_servers(d)
        d.verify()


main()
