#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests clock monitoring in a real cluster, with mock time servers on loopback that are correct, slow, silent, wrong or refusing.

A server whose clock is wrong must be named, a leader whose clock is off by minutes must transfer the leadership, and a new leader must
raise no false warning.
"""
import json, os, sys, time, urllib.request

import suite
from clocks import TimeServer
from cluster import BUILD, Cluster, Daemon, free_ports, program, wait_until

suite.declare('ram')

SHIM = os.path.join(BUILD, 'tests', 'integration', 'libfake-clock.so')


def fake(daemon, seconds):
    daemon.args = ['env', 'LD_PRELOAD=' + SHIM, 'FAKE_CLOCK=%d' % seconds,
                   'ASAN_OPTIONS=verify_asan_link_order=0:' + os.environ.get('ASAN_OPTIONS', '')] + daemon.args


def clocks(c):
    """By kind and id."""
    return {(x['kind'], x['id']): x for x in c.status()['clocks']}


def warnings(c):
    return sorted(p['what'] for p in c.problems() if p['what'].startswith('the clock of'))


def with_servers():
    ports = free_ports(5)
    right, late = TimeServer(ports[0]), TimeServer(ports[1], late=0.2)
    silent, liar, closed = TimeServer(ports[2], silent=True), TimeServer(ports[3], off=-100.0), TimeServer(ports[4], kiss=b'DENY')
    servers = [right, late, silent, liar, closed]
    with Cluster(extra_conf='[time]\nservers = %s\n' % ', '.join(s.name for s in servers)) as c:
        fake(c.daemons['storage-2'], 7)
        fake(c.daemons['meta-3'], -300)
        c.start()
        wait_until('another leads', lambda: c.leader() != 'meta-3', 60)     # it hands over, and the next has yet to hear the stores
        wait_until('all know the time', lambda: len(clocks(c)) == 6 and all(x['source'] == 'servers' for x in clocks(c).values()), 60)
        wanted = ['the clock of metadata server 3 is 300 s behind the time servers',
                  'the clock of storage node 2 is 7.0 s ahead of the time servers']
        # On a busy machine, one measurement can be off by a tenth of a second. A later one corrects it.
        wait_until('both are named', lambda: [w[:len(x)] for w, x in zip(warnings(c), wanted, strict=True)] == wanted, 90)
        for who, x in clocks(c).items():
            off = {('member', 3): -300, ('store', 2): 7}.get(who, 0)
            assert abs(x['offset'] - off) <= x['error'] + 0.05 and x['error'] < 0.5, (who, x)
            assert x['synchronized'] == (off == 0) and x['off'] == (off != 0), (who, x)

        def liar_named():       # it is not from its answer until the end of that round, which the silent one makes long
            text = json.dumps(c.problems())
            assert right.name not in text and late.name not in text, text
            return liar.name + ' disagrees with the other' in text
        wait_until('the liar is named', liar_named, 60)
        wait_until('the silent one is named', lambda: silent.name + ' does not respond' in json.dumps(c.problems()), 60)
        assert closed.name + ' refuses' in json.dumps(c.problems())
        assert len(closed.askers) == 6, 'who refused was asked again'
        wait_until('queries from new ports', lambda: len({port for _, port in right.askers}) > 6, 60)
        wait_until('the table shows the offset',
                   lambda: all(map(c.tercet('status', check=False).stdout.count, ('storage node 2', ' 7.0 s', ' servers '))), 90)
        gateway(c)


def gateway(c):
    port = free_ports(1)[0]
    g = c.daemons['gateway'] = Daemon('gateway', [program('tercet-gateway'), '--config=' + c.conf, '--listen=127.0.0.1:%d' % port],
                                      os.path.join(c.dir, 'log', 'gateway'))
    g.start()

    def ask():
        with urllib.request.urlopen('http://127.0.0.1:%d/api/v1/time' % port, timeout=10) as answer:
            return json.load(answer)
    doc = wait_until('the gateway tells', lambda: [x for x in ask()['clocks'] if x['kind'] == 'store'] and ask(), 30)
    assert {(x['kind'], x['id']) for x in doc['clocks']} == set(clocks(c)), doc
    with urllib.request.urlopen('http://127.0.0.1:%d/metrics' % port, timeout=10) as answer:
        metrics = answer.read().decode()
    name = 'tercet_clock_offset_seconds{server="storage-2",source="servers"} '
    off = [float(line[len(name):]) for line in metrics.splitlines() if line.startswith(name)]
    assert len(off) == 1 and 6.5 < off[0] < 7.5, metrics
    assert 'tercet_clock_synchronized{server="meta-3",source="servers"} 0' in metrics, metrics


def without():
    """No server is named: the members' clocks are compared."""
    with Cluster() as c:
        fake(c.daemons['meta-2'], 300)
        fake(c.daemons['storage-1'], -5)
        c.start()

        def hands_over():
            if c.daemons['meta-2'].said('clock is off by minutes'):
                return True
            if c.leader() != 'meta-2':      # at first, and if an election took the lead from it
                c.tercet('meta', 'transfer', '2', check=False)
            return False
        wait_until('it leads, and hands over', hands_over, 90, 0.1)
        wait_until('another leads', lambda: c.leader() != 'meta-2', 60)
        wait_until('both are named', lambda: len(warnings(c)) == 2, 60)
        expected = ['the clock of metadata server 2 is 300 s ahead of the other servers',
                    'the clock of storage node 1 is 5.0 s behind the other servers']
        for other in ('1', '3', '1'):       # whoever leads: no other is ever named
            wait_until('transfer', lambda: c.leader() == 'meta-' + other or
                       (c.tercet('meta', 'transfer', other, check=False), False)[1], 60, 0.1)
            end = time.monotonic() + 3
            while time.monotonic() < end:
                assert set(warnings(c)) <= set(expected), warnings(c)
                time.sleep(0.2)
        wait_until('both are named again', lambda: warnings(c) == expected, 60)
        assert not [n for n in ('meta-1', 'meta-3') if c.daemons[n].said('clock is off by minutes')], 'the lead goes to and fro'


def own_state(c):
    return c.status_of('meta-1')['time']


def main():
    """Beside the clusters a member alone: its only server falls silent."""
    port, nobody = free_ports(2)
    server = TimeServer(port)
    with Cluster(extra_conf='[time]\nservers = %s, 127.0.0.1:%d\n' % (server.name, nobody)) as lone:
        began = time.monotonic()
        lone.daemons['meta-1'].start()
        wait_until('it knows the time', lambda: own_state(lone)['source'] == 'servers', 60)
        assert [s['state'] for s in own_state(lone)['servers']] == ['good', 'silent']
        server.silent = True
        with_servers()
        without()
        wait_until('it goes on without', lambda: own_state(lone)['source'] in ('alone', 'kernel'), 120, 0.5)
        assert len(server.askers) <= 1 + (time.monotonic() - began) / 15, 'RFC 4330 allows one query in 15 s'
    print('ok')
    return 0


if __name__ == '__main__':
    sys.exit(main())
