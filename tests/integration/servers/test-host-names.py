#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests a cluster whose servers are configured by host name, in a private network.

Each host has its own address, but resolves its own name to 127.0.1.1, as Debian's installer arranges it. A name server that stops answering
must not stall anything, and a host whose address changes must be found again.
"""
import os, subprocess, sys
import suite
from cluster import BUILD, Cluster, Writer, need_fuse, skip, wait_until

suite.declare('heavy')

PRELOAD = os.path.join(BUILD, 'tests', 'integration', 'libhosts.so')
NAMES = ('meta-1', 'meta-2', 'meta-3', 'storage-1', 'storage-2', 'storage-3')


def network_of_our_own():
    """Start again where nothing but this test has a network."""
    if os.environ.get('TERCET_TEST_NETWORK') == 'own':
        subprocess.run(['ip', 'link', 'set', 'lo', 'up'], check=True)
        for i in range(1, 9):
            subprocess.run(['ip', 'addr', 'add', '10.99.0.%d/32' % i, 'dev', 'lo'], check=True)
        return
    if subprocess.run(['unshare', '-n', 'true'], stderr=subprocess.DEVNULL, check=False).returncode != 0:
        skip('a network namespace cannot be created', machine=True)
    os.environ['TERCET_TEST_NETWORK'] = 'own'
    os.execvp('unshare', ['unshare', '-n', sys.executable, *sys.argv])


class NamedCluster(Cluster):
    format_options = ('--plaintext',)

    def prepare(self):
        self.address = {n: '10.99.0.%d' % (i + 1) for i, n in enumerate(NAMES)}
        for n in (*NAMES, 'tercet', 'mnt'):
            self.hosts(n)

    def hosts(self, of, silent=()):
        """What machine @of thinks that the names mean."""
        path = '%s/hosts-%s' % (self.dir, of)
        with open(path + '.new', 'w', encoding='utf-8') as f:
            for n, address in self.address.items():
                f.write('%s %s\n' % (n, '?' if n in silent else '127.0.1.1' if n == of else address))
        os.rename(path + '.new', path)

    def endpoint(self, name, port):
        return 'tcp://%s:%d' % (name, port)

    def within(self, name):
        return ['env', 'LD_PRELOAD=' + PRELOAD, 'HOSTS=%s/hosts-%s' % (self.dir, name)]


def main():
    need_fuse()
    network_of_our_own()
    with NamedCluster() as c:
        m = c.start().mount()
        c.wait_healthy()
        w = Writer(m.path, 0.02)
        w.start()
        w.goes_on(20)
        print('ok: reached by their names')

        victim = next(n for n in NAMES[:3] if n != c.leader())
        c.daemons[victim].kill()
        for n in (*NAMES, 'tercet', 'mnt'):
            c.hosts(n, silent=(victim,))
        wait_until('its absence in status', lambda: c.status_of(victim) is None and c.leader(), 30)
        w.goes_on(50)
        c.daemons['storage-1'].kill()
        c.daemons['storage-1'].start()
        w.goes_on(50)
        print('ok: a name server is silent, longest write %.1f s' % w.reset())

        c.address[victim], c.address['storage-2'] = '10.99.0.7', '10.99.0.8'
        c.daemons['storage-2'].kill()
        for n in (*NAMES, 'tercet', 'mnt'):
            c.hosts(n)
        c.daemons['storage-2'].start()
        c.daemons[victim].start()
        c.wait_healthy(60)
        w.goes_on(20)
        print('ok: two machines moved')
        w.end()
        m.umount()
    return 0


if __name__ == '__main__':
    sys.exit(main())
