#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests servers that change their addresses as pods do, while DNS still gives the previous ones. It runs in a private network.

All metadata servers use one port and all storage nodes another, so a previous address can lead to another daemon. Each process has its own
view of DNS (hosts.c). The times from a correct answer to recovery are printed, but nothing depends on them.
"""
import os, re, subprocess, sys, time
import suite
from cluster import BUILD, Cluster, Writer, need_fuse, program, sh, skip, wait_until

suite.declare('heavy')

PRELOAD = os.path.join(BUILD, 'tests', 'integration', 'libhosts.so')


def own_network():
    if os.environ.get('TERCET_TEST_NETWORK') != 'own':
        if subprocess.run(['unshare', '-n', 'true'], stderr=subprocess.DEVNULL, check=False).returncode != 0:
            skip('a network namespace cannot be created', machine=True)
        os.environ['TERCET_TEST_NETWORK'] = 'own'
        os.execvp('unshare', ['unshare', '-n', sys.executable, *sys.argv])
    sh('ip link set lo up && ip addr add 10.99.0.254/32 dev lo && ip route add 10.99.0.0/24 dev lo')  # Unused addresses drop packets.


class Pods(Cluster):
    format_options = ('--plaintext',)
    used = 0

    def __init__(self, domain='pods', cluster_conf='', **options):
        self.domain, self.address = domain, {}
        super().__init__(cluster_conf='pg_count=64\n' + cluster_conf, **options)
        for name in self.daemons:
            self.move(name)
        self.publish()

    def endpoint(self, name, port):
        return 'tcp://%s.%s.svc.cluster.test:%d' % (name, self.domain, 7101 if name.startswith('meta') else 7201)

    def within(self, name):
        return ['env', 'LD_PRELOAD=' + PRELOAD, 'HOSTS=%s/hosts-%s' % (self.dir, name), 'TERCET_MACHINE=node-1']

    def move(self, name):
        """Gives @name a new address, and returns the previous one."""
        Pods.used += 1
        previous, self.address[name] = self.address.get(name), '10.99.0.%d' % Pods.used
        sh('ip addr add %s/32 dev lo' % self.address[name])
        return previous

    def publish(self, *viewers, wrong=None):
        """Updates DNS for @viewers, or for everyone, except for the answers in @wrong. An empty answer means that there is no such host."""
        for viewer in viewers or (*self.daemons, 'tercet', 'mnt'):
            path = '%s/hosts-%s' % (self.dir, viewer)
            with open(path + '.new', 'w', encoding='utf-8') as f:
                for name, address in (self.address | (wrong or {})).items():
                    if address:
                        f.write('%s.%s.svc.cluster.test %s\n' % (name, self.domain, address))
            os.rename(path + '.new', path)

    def await_log(self, name, words):
        wait_until('"%s" from %s' % (words, name), lambda: self.daemons[name].said(words) or not self.daemons[name].alive(), 60)
        assert self.daemons[name].alive(), name + ' has exited'

    def start_writer(self):
        path = self.mount().path
        self.wait_healthy()
        writer = Writer(path, 0.02)
        writer.start()
        writer.goes_on()
        return writer

    def recovers(self, what, writer):
        """Makes DNS right, and waits until the mount writes and every daemon reaches every other."""
        began = time.monotonic()
        self.publish()
        writer.goes_on(1)
        writes = time.monotonic() - began
        wait_until('all links', self.connected, 60, 0.1)
        assert all(d.alive() for d in self.daemons.values())
        links = time.monotonic() - began
        print('ok: %s; the mount writes after %.1f s, and all links work after %.1f s' % (what, writes, links), flush=True)

    def connected(self):
        leader = next((m['status'] for m in self.status()['members'] if m['answers'] and m['status']['role'] == 'leader'), None)
        links = [link for m in leader['members'] for link in m.get('links', leader['links'])]
        return (not leader['unreachable'] and all(s['state'] == 'up' for s in leader['stores']) and
                all(link['state'] == 'up' and link['silent_ms'] < 1000 for link in links))


def late_start(c):
    """Daemons wait for their own names, and `format --wait` for theirs."""
    c.publish(wrong={'meta-1': '10.99.0.200', 'storage-1': '', 'storage-2': '10.99.0.201'})
    supervised = ['env', 'NOTIFY_SOCKET=%s/notify' % c.dir, *c.daemons['storage-1'].args]  # `systemctl start` must not hang.
    refused = subprocess.run(supervised, stderr=subprocess.PIPE, check=False, timeout=60)
    assert refused.returncode == 1 and b'no such host' in refused.stderr, refused
    c.start(format=False)
    command = [*c.within('tercet'), program('tercet'), '--config=' + c.conf, 'format', '--wait=60']
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as formatting:
        try:
            c.await_log('meta-1', 'resolves to 10.99.0.200, which is not an address of this host')
            c.await_log('storage-1', 'does not resolve: no such host')
            c.await_log('storage-2', 'waiting for DNS')
            assert c.daemons['storage-2'].stop() == 0
            began = time.monotonic()
            c.publish()
            c.daemons['storage-2'].start()
            assert formatting.wait(90) == 0
        finally:
            formatting.kill()
    print('ok: a late start; the cluster is formatted after %.1f s' % (time.monotonic() - began), flush=True)


def one_node(c):
    wait_until('one machine', lambda: c.status()['tolerance']['summary'] == 'all daemons run on one machine')

    def tables():
        found = [line for line in c.tercet('status', check=False).stdout.split('\n') if re.match(r'  (ID +ADDRESS|\d +tcp:)', line)]
        return len(found) == 8 and found
    rows = wait_until('both tables', tables)
    assert len({row.index(' %s ' % row.split()[2]) for row in rows}) == 1, rows
    command = [arg.replace('=node-1', '=a b') for arg in c.daemons['meta-1'].args]
    refused = subprocess.run(command, stderr=subprocess.PIPE, check=False, timeout=60)
    assert refused.returncode == 78 and b'TERCET_MACHINE must be' in refused.stderr, refused
    print('ok: pods on one node', flush=True)


def swapped(c, writer):
    """Two metadata servers and two storage nodes come back at each other's addresses."""
    names = 'meta-1', 'meta-2', 'storage-1', 'storage-2'
    for name in names:
        c.daemons[name].kill()
    c.address.update(zip(names, [c.address[names[i]] for i in (1, 0, 3, 2)]))
    c.publish(*names)
    for name in names:
        c.daemons[name].start()
    wait_until('the wrong server in the status', lambda: sum('another metadata server responds' in p['what'] for p in c.problems()) == 2)
    c.recovers('swapped addresses', writer)


def vanished(c, writer):
    """Running daemons get other addresses. Their connections are not closed, but nothing arrives any more."""
    for name in c.leader(), 'storage-1', 'storage-2':
        sh('ip addr del %s/32 dev lo' % c.move(name))
    time.sleep(1)
    c.recovers('addresses that vanish', writer)
    assert '*:7' not in sh('ss -Hltn') and '0.0.0.0:7' not in sh('ss -Hltn')


@suite.case
def own_cluster():
    with Pods() as c:
        late_start(c)
        writer = c.start_writer()
        one_node(c)
        swapped(c, writer)
        vanished(c, writer)
        writer.end()


@suite.case
def other_cluster(keys=False):
    """The previous addresses of replaced servers lead to another cluster. Without keys, its daemons answer every request."""
    with Pods(keys=keys) as c, Pods('other', 'n=1\nw=1\nr=1', metas=1, storages=1, keys=keys) as other:
        other.start()
        writer = c.start().start_writer()
        other.wait_healthy()
        other.kill_all()
        for name in 'meta-1', 'storage-1', 'storage-2':
            c.daemons[name].kill()
        other.address = {name: c.move(name) for name in other.daemons}
        other.publish()
        other.start(format=False).leader()
        other.await_log('storage-1', 'registered')
        c.daemons['storage-2'].start()  # It asks the first metadata server first.
        c.await_log('storage-2', 'registered')
        if not keys:
            wait_until('the other cluster in the status', lambda: any('a server of another cluster' in p['what'] for p in c.problems()))
        c.daemons['storage-3'].kill()
        for name in 'meta-1', 'storage-1':
            c.publish(name)
            c.daemons[name].start()
        wait_until('the return of storage-1', lambda: c.daemons['storage-1'].said('registered'))
        began = time.monotonic()
        c.publish()
        writer.goes_on(1)
        print('ok: another cluster, %s keys; the mount writes after %.1f s' % ('with' if keys else 'without', time.monotonic() - began))
        writer.end()


@suite.case
def other_key():
    other_cluster(keys=True)


def main():
    need_fuse()
    own_network()
    for case in suite.chosen(own_cluster, other_cluster, other_key):
        case()
    return 0


if __name__ == '__main__':
    sys.exit(main())
