#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Commands and gateway routes ride out elections, make each change once, and return only when their result is usable.

    test-elections.py [ROUNDS]      ROUNDS: also run that many rounds while leaders are killed at random moments
"""
import contextlib, json, math, os, random, select, socket, sys, threading
from concurrent.futures import ThreadPoolExecutor

import suite
from cluster import EMULATED, Cluster, need_fuse, wait_until
from gateway import Gateway
from keys import add, listed

suite.declare()


def ok(c, *args):
    p = c.tercet(*args, check=False)
    assert p.returncode == 0, (args, p.stdout)
    return p.stdout


def together(*jobs):
    with ThreadPoolExecutor(4 if EMULATED else len(jobs)) as pool:  # More commands would starve the servers of the one slow CPU.
        for job in [pool.submit(j) for j in jobs]:
            job.result()


def leader_doc(c):
    """Without any waiting: the command that returned before has promised a leader that serves."""
    status = c.status()
    docs = [m['status'] for m in status['members'] if m['id'] == status['leader']]
    assert docs and docs[0]['lease'] and not docs[0].get('loading'), status
    return docs[0]


def generations(c, name):
    return [k['newest'] for k in listed(c)['keys'] if k['name'] == name]


def key_made_once(c, name, *options):
    for verb, generation in ('add', 1), ('renew', 2):
        path = add(c, name, *options, verb=verb)[0]
        assert generations(c, name) == [generation], (verb, listed(c))
        ok(c, '--key=' + path, 'names')


def one_round(c, g, top, n):
    """Everything that needs the leader, at the same time."""
    def http(method, path):
        status, _, body = g.curl(path, '-X', method)
        if status == 202:  # the job outlasts the request
            url = json.loads(body)['href']
            body = wait_until(url, lambda: (job := g.json(url))['state'] != 'running' and job, 60, 0.2)
            status = body['status']
        assert status == 200, (path, status, body)

    def quota():
        ok(c, 'quota', 'set', top + '/dir', '--bytes=1G')
        assert json.loads(ok(c, 'quota', 'list', '--json'))
        ok(c, 'quota', 'remove', top + '/dir')

    def maintenance():
        ok(c, 'node', 'maintenance', '1', 'on')
        http('POST', '/api/v1/nodes/1/maintenance/stop')

    commands = [('names',), ('names', 'behind'), ('node', 'list'), ('usage', top), ('clean',), ('key', 'list'),
                ('meta', 'dump', c.dir + '/dump'), ('tradeoffs',), ('key', 'add', 'share%d' % n, '--dir=/share%d' % n)]
    together(quota, maintenance, lambda: key_made_once(c, 'key%d' % n), lambda: http('GET', '/api/v1/nodes'),
             lambda: http('GET', '/api/v1/mounts'), *(lambda a=a: ok(c, *a) for a in commands))


def at_random(c, g, top, rounds):
    def disturb():
        rnd = random.Random(1)
        while not done.wait(rnd.uniform(0.05, 3)):
            if rnd.random() < 0.5:
                c.tercet('meta', 'transfer', check=False)
            else:
                victim = c.daemons[c.leader()]
                victim.kill()
                victim.start()
    done = threading.Event()
    with ThreadPoolExecutor(1) as pool:
        job = pool.submit(disturb)
        try:
            for n in range(rounds):
                one_round(c, g, top, 100 + n)
        finally:
            done.set()
        job.result()


@suite.case
def elections(rounds):
    # An election then takes longer than a command's first attempt.
    with Cluster(cluster_conf='pg_count=16\n', extra_conf='[raft]\nelection_ms=700\n') as c:
        c.start(format=False)
        ok(c, 'format')
        assert leader_doc(c)['pg_count'] == 16
        m = c.mount()
        os.mkdir(m.path + '/dir')
        g = Gateway(c)
        g.start()
        wait_until('the gateway', lambda: g.ask('GET', '/health') == 200)
        victim = c.daemons[c.leader()]
        victim.kill()
        victim.start()
        one_round(c, g, m.path, 0)
        together(lambda: ok(c, 'meta', 'transfer'), lambda: one_round(c, g, m.path, 1))
        if rounds:
            at_random(c, g, m.path, rounds)
        m.umount()
        g.kill()
        print('ok: commands and routes while the leader is killed and transferred')

        before = leader_doc(c)['term']
        c.restore(c.dir + '/dump')
        assert leader_doc(c)['term'] > before
        ok(c, 'meta', 'dump', c.dir + '/again')
        target = leader_doc(c)['id'] % 3 + 1
        ok(c, 'meta', 'transfer', str(target))
        assert leader_doc(c)['id'] == target
        ok(c, 'meta', 'remove', str(target))
        assert target not in [x['id'] for x in leader_doc(c)['members']]
        print('ok: a leader serves when load, transfer and remove return')

        def fails(*args):
            p = c.tercet(*args, check=False)
            assert p.returncode == 1 and 'lead' in p.stdout and 'tercet status' in p.stdout, (args, p.stdout)
        c.kill_all()
        together(*(lambda a=a: fails(*a) for a in (
            ('names',), ('names', 'synced'), ('node', 'list'), ('node', 'drain', '1'), ('node', 'maintenance', '1', 'on'),
            ('key', 'add', 'x'), ('quota', 'list'), ('meta', 'transfer'), ('meta', 'dump', c.dir + '/none'), ('scrub',))))
        assert not os.path.exists(c.dir + '/none')
        print('ok: without servers they fail and say why')


class LosesAnswer:
    """A relay to the only metadata server. It drops the first answer that comes once @changed() holds.

    Each request has a connection of its own, which is encrypted. Asking @changed() takes time, so it is asked only where the client
    has sent more bytes than a status request takes.
    """

    def __init__(self, c, changed):
        self.changed, self.lost, self.sent, self.status_bytes = changed, False, [], math.inf
        self.port = int(c.status()['members'][0]['endpoint'].rsplit(':', 1)[1])
        self.listener = socket.create_server(('127.0.0.1', 0))
        self.options = '--servers=127.0.0.1:%d' % self.listener.getsockname()[1], '--key=' + c.key
        threading.Thread(target=self.accept, daemon=True).start()
        ok(c, 'names', *self.options)
        self.status_bytes = self.sent[-1]  # an earlier request may have timed out, and been sent twice

    def accept(self):
        while True:
            client = self.listener.accept()[0]
            self.sent.append(0)
            threading.Thread(target=self.relay, args=(client, len(self.sent) - 1), daemon=True).start()

    def relay(self, client, n):
        with contextlib.suppress(OSError), client, socket.create_connection(('127.0.0.1', self.port)) as server:
            while data := (source := select.select([client, server], [], [])[0][0]).recv(65536):
                if source is client:
                    self.sent[n] += len(data)
                    server.sendall(data)
                elif self.sent[n] > self.status_bytes and not self.lost and self.changed():
                    self.lost = True
                    return
                else:
                    client.sendall(data)


@suite.case
def lost_answers():
    """The change is made, and its answer never arrives."""
    def key(name, verb, generation):
        relay = LosesAnswer(c, lambda: generations(c, name) == [generation])
        path = add(c, name, *relay.options, verb=verb)[0]
        assert relay.lost and generations(c, name) == [generation]
        ok(c, '--key=' + path, 'names')

    def quota():
        relay = LosesAnswer(c, lambda: not json.loads(ok(c, 'quota', 'list', '--json')))
        ok(c, 'quota', 'remove', m.path, *relay.options)
        assert relay.lost

    with Cluster(metas=1, storages=1, cluster_conf='n=1\nw=1\nr=1\npg_count=1\n') as c:
        m = c.start().mount()
        add(c, 'old')
        ok(c, 'quota', 'set', m.path, '--bytes=1G')
        together(lambda: key('new', 'add', 1), lambda: key('old', 'renew', 2), quota)
        m.umount()
        print('ok: a change whose answer is lost is made once, and succeeds')


need_fuse()
lost_answers()
elections(int(sys.argv[1]) if sys.argv[1:] else 0)
