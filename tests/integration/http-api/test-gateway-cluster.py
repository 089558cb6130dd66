#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests the gateway's API for cluster administration.

It covers every status document, the operator's actions and their background jobs, invalid requests, the legacy routes, two gateways at
once, and servers that are killed.
"""
import glob
import json
import os
import subprocess
import sys
import time

import suite
from cluster import Cluster, Daemon, free_ports, program, wait_until

suite.declare('long')


class Gateway(Daemon):
    def __init__(self, cluster):
        self.port = free_ports(1)[0]
        self.url = 'http://127.0.0.1:%d' % self.port
        args = [program('tercet-gateway'), '--config=' + cluster.conf, '--listen=127.0.0.1:%d' % self.port]
        super().__init__('gateway-%d' % self.port, args, os.path.join(cluster.dir, 'log', 'gateway-%d' % self.port))
        cluster.daemons[self.name] = self

    def curl(self, path, *args, data=None):
        """Status and document (text, if it is none)."""
        p = subprocess.run(['curl', '-sS', '--path-as-is', '--max-time', '60', '-w', '\n%{http_code}', *args, self.url + path], input=data,
                           capture_output=True, timeout=90)
        if p.returncode:
            raise ConnectionError((path, args, p.stderr))
        body, _, status = p.stdout.rpartition(b'\n')
        try:
            return int(status), json.loads(body)
        except ValueError:
            return int(status), body

    def get(self, path):
        status, doc = self.curl(path)
        assert status == 200, (path, status, doc)
        return doc


def shape(doc):
    """Keys and types, all the way down."""
    if isinstance(doc, dict):
        return {k: shape(v) for k, v in doc.items()}
    if isinstance(doc, list):
        return [shape(v) for v in doc]
    return type(doc).__name__


@suite.case
def documents(c, g):
    """What commands print is what the gateway serves."""
    for path, command in (('/api/v1/status', ('status',)), ('/api/v1/nodes', ('node', 'list')), ('/api/v1/members', ('meta', 'list'))):
        wait_until(path, lambda: shape(g.get(path)) == shape(json.loads(c.tercet(*command, '--json').stdout)))
    assert sorted(n['node'] for n in g.get('/api/v1/nodes')['nodes']) == [1, 2, 3, 4]
    leader = c.leader()
    assert ['meta-%d' % m['id'] for m in g.get('/status')['members'] if m['is_leader']] == [leader]
    mounts = g.get('/api/v1/mounts')
    assert mounts['count'] == 1 and mounts['mounts'][0]['kind'] == 'gateway', mounts
    assert mounts['mounts'][0]['client'].endswith(':%d' % g.port), mounts


def server(g, kind, number):
    return next(s for s in g.get('/health/status')['servers'] if (s['kind'], s['id']) == (kind, number))


@suite.case
def deaths(c, g):
    """A store and the leader die: since when, and that they did, is known; also to the next leader."""
    before = server(g, 'store', 2)['failures_last_hour']
    c.daemons['storage-2'].kill()
    down = wait_until('the store is down', lambda: (lambda s: s['state'] == 'down' and s)(server(g, 'store', 2)))
    assert down['failures_last_hour'] == before + 1 and not down['since_at_least'] and down['since'] and down['last_heard'], down
    c.daemons['storage-2'].start()
    wait_until('it is up', lambda: server(g, 'store', 2)['state'] == 'up')
    assert server(g, 'store', 2)['failures_last_hour'] == before + 1
    leader = c.leader()
    c.daemons[leader].kill()
    assert job(g, post(g, '/api/v1/nodes/4/maintenance'))[0] == 200     # whoever leads next hears of it
    assert job(g, post(g, '/api/v1/nodes/4/maintenance/stop'))[0] == 200
    number = int(leader[5:])
    wait_until('another leads', lambda: g.get('/api/v1/members')['leader'] not in (None, number))
    down = wait_until('the member is down', lambda: (lambda s: s['failures_last_hour'] and s)(server(g, 'member', number)))
    assert down['state'] == 'down' and not down['since_at_least'], down
    c.daemons[leader].start()
    wait_until('it follows', lambda: server(g, 'member', number)['state'] == 'follower')


def job(g, answer):
    """The end of what was begun: at once, or by asking for the job."""
    status, doc = answer
    if status != 202:
        return status, doc
    assert g.get(doc['href'])['id'] == doc['id']
    done = wait_until(doc['what'], lambda: (lambda j: j['state'] != 'running' and j)(g.get(doc['href'])), 90)
    return done['status'], done['result']


def node(g, number):
    return next(n for n in g.get('/api/v1/nodes')['nodes'] if n['node'] == number)


def post(g, path, *args):
    return g.curl(path, '-X', 'POST', *args)


def refused(g, path, status, error, *args):
    got, doc = post(g, path, *args)
    assert (got, doc['error']) == (status, error) and doc['message'] and doc['cure'], (path, got, doc)


@suite.case
def nodes(c, g):
    """What operators say about storage nodes."""
    status, doc = post(g, '/api/v1/nodes/4/maintenance')
    assert status == 200 and 'is in maintenance' in doc['message'], doc
    wait_until('maintenance is seen', lambda: node(g, 4)['admin'] == 'maintenance')
    refused(g, '/api/v1/nodes/3/drain', 409, 'too_few')
    assert post(g, '/api/v1/nodes/4/maintenance/stop')[0] == 200
    wait_until('its end is seen', lambda: node(g, 4)['admin'] == 'in')
    answer = post(g, '/api/v1/nodes/4/drain')
    assert answer[0] == 202 and answer[1]['what'] == 'drain node 4', answer
    status, doc = job(g, answer)
    assert status == 200 and doc['end'] and doc['done'] == doc['of'] > 0, doc
    assert node(g, 4)['pgs'] == 0
    refused(g, '/api/v1/nodes/4/maintenance', 409, 'is_drained')
    assert post(g, '/api/v1/nodes/4/drain/stop')[0] == 200
    assert job(g, post(g, '/api/v1/nodes/4/add'))[0] == 200
    assert node(g, 4)['pgs'] > 0
    refused(g, '/api/v1/nodes/4/remove', 409, 'in_use')
    refused(g, '/api/v1/nodes/4/replace', 409, 'in_use')
    refused(g, '/api/v1/nodes/9/drain', 404, 'no_node')
    refused(g, '/api/v1/nodes/9/scrub', 404, 'no_node')
    for bad in ('0/drain', 'x/drain', '4', '4/fly', '4/drain/', '99999999999999999999/drain', '%34/drain'):
        refused(g, '/api/v1/nodes/' + bad, 404, 'not_found')


@suite.case
def members(c, g):
    """The lead is handed over, and all write out what their logs hold."""
    before = g.get('/api/v1/members')['leader']
    status, doc = job(g, post(g, '/api/v1/members/transfer'))
    assert status == 200 and doc['member'] != before, doc
    wait_until('the new leader has heard the old one',      # it hands over to none that has not answered it
               lambda: any(m['id'] == before and m['match'] > 0 for m in c.status_of('meta-%d' % doc['member'])['members']))
    status, doc = job(g, post(g, '/api/v1/members/%d/transfer' % before))
    assert status == 200 and doc['member'] == before, doc
    c.wait_healthy()    # to a new leader each store is down until its next heartbeat, and one that is down is not asked for its copies
    refused(g, '/api/v1/members/9/promote', 409, 'refused')
    refused(g, '/api/v1/members/9/fly', 404, 'not_found')
    for path in ('/checkpoint', '/api/v1/checkpoint'):
        status, doc = job(g, post(g, path))
        assert status == 200 and doc['complete'] and len(doc['members']) == 3, doc
        assert all(m['done'] and m['index'] > 0 and m['micros'] >= 0 for m in doc['members']), doc
    assert all(m['index'] > 0 for m in g.get('/api/v1/checkpoint')['members'])


def put(g, path, data):
    status, doc = g.curl('/files/' + path, '-T', '-', data=data)
    assert status in (201, 204), (path, status, doc)


def verified(g, name):
    status, doc = job(g, g.curl('/api/v1/verify/' + name))
    assert status == 200, (name, status, doc)
    return doc


def alike(g, name):
    """A file is written when two stores have it; the third may be slow."""
    return wait_until('three copies of ' + name, lambda: (lambda d: d['alike'] and d)(verified(g, name)), 90)


@suite.case
def copies(c, g):
    """Where the copies of a file are, and whether they are alike; wrong names and bodies."""
    data = os.urandom(3 << 20)
    put(g, 'd/a%20%25b', data)
    doc = g.get('/api/v1/explain/d/a%20%25b')
    assert doc['file'] == '/d/a %b' and doc['size'] == len(data) and doc['waiting'] == 0 and doc['next'] is None, doc
    assert [k['index'] for k in doc['chunks']] == [0, 1, 2] and all(len(k['copies']) == 3 for k in doc['chunks'])
    assert [k['index'] for k in g.get('/api/v1/explain/d/a%20%25b?from=2')['chunks']] == [2]
    doc = alike(g, 'd/a%20%25b')
    assert doc['copies_read'] == 3 * len(data) // 4096 and not doc['problems'], doc
    assert doc['left_out_count'] == 1 and [(x['path'], x['code']) for x in doc['left_out']] == [('/d/a %b', 'refused')], doc
    assert all('would be rebuilt' in fate['text'] for fate in g.get('/api/v1/explain/d/a%20%25b')['if_died'])  # on the fourth node
    body = json.dumps({'file_path': 'd/a %b'})
    status, old = job(g, post(g, '/repair/verify', '-H', 'Content-Type: application/json', '-d', body))
    assert status == 200 and old == doc, old
    for path, status in (('explain/d', 409), ('verify/', 409), ('explain/none', 404), ('explain/d/a%2Fb', 400), ('verify/../x', 400),
                         ('explain/d?from=x', 400)):
        assert g.curl('/api/v1/' + path)[0] == status, path
    for body, status in (('{', 400), ('', 400), ('[]', 400), ('{"file_path": 3}', 400), ('{"file_path": "../x"}', 400),
                         ('{"file_path": "none"}', 404),
                         (json.dumps({'file_path': 'x' * 70000}), 413), ('x' * 3000000, 413)):
        got = g.curl('/repair/verify', '--data-binary', '@-', data=body.encode())
        assert got[0] == status, (body[:50], got)


@suite.case_after('copies')
def damage(c, g):
    """A bit that turned on one disk is found by a verify, repaired by the stores, and counted."""
    put(g, 'whole', os.urandom(1 << 20))
    alike(g, 'whole')
    doc = g.get('/api/v1/explain/whole')
    number = next(x['node'] for x in doc['chunks'][0]['copies'] if x['node'] != 2)  # which is killed later, and may lose its counts
    files = glob.glob(c.data('storage-%d' % number) + '/data/*/*')
    path = next(p for p in files if int(os.path.basename(p).split('-')[1], 16) == doc['inode'] and os.path.getsize(p) >= 1 << 20)
    with open(path, 'r+b') as f:
        f.seek(70000)
        byte = f.read(1)[0]
        f.seek(70000)
        f.write(bytes([byte ^ 1]))
    status, found = job(g, post(g, '/repair/verify', '-d', '{"file_path": "/whole"}'))
    assert status == 200 and (found['damaged'], found['lost'], found['alike']) == (1, 0, False), found
    assert found['problems'][0]['node'] == number, found
    alike(g, 'whole')
    wait_until('counted', lambda: (lambda d: (d['found'], d['repaired'], d['left']) == (1, 1, 0))(g.get('/repair/status')))


@suite.case
def recovery(c, g):
    """All stores compare; one that was away, or in maintenance, is recovered."""
    status, doc = job(g, post(g, '/recovery/sync'))
    assert status == 200 and doc['message'] == 'no replicas are missing' and len(doc['stores']) == 4 and doc['behind'] == 0, doc
    assert post(g, '/api/v1/nodes/2/maintenance')[0] == 200
    c.daemons['storage-2'].kill()
    wait_until('it is down', lambda: node(g, 2)['state'] == 'down')
    refused(g, '/recover/2', 409, 'is_down')
    refused(g, '/recover/9', 404, 'no_node')
    refused(g, '/recover/x', 404, 'no_node')
    for i in range(4):
        put(g, 'missed/%d' % i, os.urandom(3 << 20))  # so many chunks that node 2 has some
    doc = g.get('/recovery/status')
    assert doc['recovering'] and doc['groups']['lacking_a_copy'] > 0 and [s['node'] for s in doc['stores'] if 'error' in s] == [2], doc
    assert not all(verified(g, 'missed/%d' % i)['alike'] for i in range(4))
    c.daemons['storage-2'].start()
    wait_until('it is up', lambda: node(g, 2)['state'] == 'up')
    status, doc = job(g, post(g, '/recover/2'))
    assert status == 200 and doc['node'] == 2 and doc['behind'] == 0, doc
    assert node(g, 2)['admin'] == 'in'
    for i in range(4):
        wait_until('alike', lambda: verified(g, 'missed/%d' % i)['alike'])
    wait_until('all is there', lambda: not g.get('/recovery/status')['recovering'])


@suite.case
def scrubs(c, g):
    status, doc = job(g, post(g, '/api/v1/scrub'))
    assert status == 200 and len(doc['stores']) == 4 and len(doc['members']) == 3 and not any(s['running'] for s in doc['stores']), doc
    assert job(g, post(g, '/api/v1/nodes/1/scrub'))[0] == 200
    assert post(g, '/api/v1/nodes/1/scrub/stop')[0] == 200 and post(g, '/api/v1/scrub/stop')[0] == 200
    assert shape(g.get('/api/v1/scrub')['stores'][0]) == shape(json.loads(c.tercet('scrub', '--stop', '--json').stdout)['stores'][0])
    doc = g.get('/repair/status')
    assert (doc['found'], doc['left'], len(doc['stores'])) == (1, 0, 4) and doc['stores'][0]['last_scrub'], doc


@suite.case
def origins(c, g):
    """Each command line of old, but for host and port."""
    def sh(line):
        p = subprocess.run(line.replace('$H', g.url), shell=True, cwd=c.dir, capture_output=True, text=True, timeout=90)
        assert p.returncode == 0, (line, p)
        return p.stdout
    with open(os.path.join(c.dir, 'my-test-file.txt'), 'w') as f:
        f.write('my test\n')
    assert sum(m['is_leader'] for m in json.loads(sh('curl $H/status'))['members']) == 1
    sh('curl -X POST --data-binary @my-test-file.txt $H/upload/my-first-file.txt')
    assert 'my-first-file.txt' in sh('curl $H/files')
    assert sh('curl $H/upload/my-first-file.txt') == 'my test\n'
    alike(g, 'my-first-file.txt')
    verify = '''curl -X POST -H "Content-Type: application/json" -d '{"file_path":"my-first-file.txt"}' $H/repair/verify'''
    assert json.loads(sh(verify))['alike']
    sh('curl -X DELETE $H/upload/my-first-file.txt')
    assert 'my-first-file.txt' not in sh('curl $H/files')
    assert 'stores' in json.loads(sh('curl $H/recovery/status'))
    answer = json.loads(sh('curl -X POST $H/recovery/sync'))
    assert 'stores' in answer or answer['what'] == 'resynchronize all replicas', answer
    assert len(json.loads(sh('curl $H/health/status'))['servers']) == 7
    assert json.loads(sh('curl $H/repair/status'))['left'] == 0
    answer = json.loads(sh('curl -X POST $H/checkpoint'))
    assert 'members' in job(g, (202 if 'href' in answer else 200, answer))[1], answer       # on a slow disk it becomes a job
    answer = json.loads(sh('curl -X POST $H/recover/1'))
    assert answer.get('node') == 1 or answer['what'] == 'recover node 1', answer
    assert json.loads(sh('curl $H/health'))['serves']


@suite.case
def two(c, g):
    """Any gateway does; a job is known to the one that began it."""
    wait_until('it has told twice what it does', lambda: g.get('/api/v1/mounts')['mounts'][0].get('operations', -1) >= 0)
    other = Gateway(c)
    other.start()
    wait_until('health', lambda: other.curl('/health')[0] == 200)
    status, doc = post(other, '/api/v1/nodes/4/drain')
    assert status == 202, doc
    assert g.curl(doc['href'])[0] == 404
    wait_until('both see it', lambda: node(g, 4)['drain']['of'] > 0 and node(other, 4)['drain']['of'] > 0)
    assert other.stop() == 0
    assert post(g, '/api/v1/nodes/4/drain/stop')[0] == 200
    wait_until('it takes part', lambda: node(g, 4)['admin'] == 'in')


def main():
    with Cluster(storages=4, cluster_conf='pg_count=64\n') as c:
        c.start()
        g = Gateway(c)
        g.start()
        wait_until('health', lambda: g.curl('/health')[0] == 200)
        c.wait_healthy()
        for what, args in suite.chosen((documents, (c, g)), (nodes, (c, g)), (members, (c, g)), (copies, (c, g)), (damage, (c, g)),
                                       (recovery, (c, g)), (scrubs, (c, g)), (origins, (c, g)), (two, (c, g)), (deaths, (c, g))):
            began = time.monotonic()
            what(*args)
            print('%s: ok (%.1f s)' % (what.__name__, time.monotonic() - began), flush=True)
        assert g.stop() == 0
    return 0


sys.exit(main())
