#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests relayed writes (PROTOCOL 4.11) on real daemons, with the client and each storage node on its own host.

A busy machine makes receipts late, and the client then sends some data twice. Byte counts are therefore taken from the best of several
attempts. tests/sim/cases/test-cases-relay.c checks how long failures stall a writer.
"""
import json
import os
import random
import signal
import subprocess
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'chaos'))
import suite  # noqa: E402
from cluster import BUILD, Cluster, Mount, need_fuse, need_root, program, traffic, wait_until, write  # noqa: E402
from network import Network  # noqa: E402
from released import FIRST, SECOND, need_release, with_programs_of  # noqa: E402

suite.declare(runs={'routes': '', 'limits': 'heavy', 'first': 'heavy', 'second': 'heavy'})

MIB = 1 << 20
DATA = random.Random(1).randbytes(12 * MIB)


class Hosts(Cluster):
    """The mount named "beside" shares the host of storage node 1. Commands and the metadata server run on the host "admin"."""

    def __init__(self, storages=3, **options):
        self.net, self.endpoints, self.files = Network(), {}, {}
        try:
            super().__init__(metas=1, storages=storages, cluster_conf='pg_count=16', **options)
        except BaseException:
            self.net.close()
            raise

    @staticmethod
    def host_of(name):
        return {'beside': 'storage-1', 'tercet': 'admin', 'meta-1': 'admin'}.get(name, name)

    def endpoint(self, name, port):
        return self.endpoints.setdefault(name, 'tcp://%s:%d' % (self.net.add(self.host_of(name)), port))

    def within(self, name):
        return self.net.within(self.host_of(name))

    def __exit__(self, *exception):
        try:
            return super().__exit__(*exception)
        finally:
            self.net.close()

    def add_key(self, name, *options):
        path = os.path.join(self.dir, name + '.key')
        command = [*self.within('tercet'), program('tercet'), '--config=' + self.conf, 'key', 'add', name, *options]
        write(path, subprocess.check_output(command, stderr=subprocess.DEVNULL, text=True, timeout=60))
        os.chmod(path, 0o600)
        return path

    def drive(self, key, node, *args):
        driver = os.path.join(BUILD, 'tests', 'integration', 'relay-driver')
        return subprocess.check_output([*self.within('tercet'), driver, key, self.endpoints['storage-%d' % node], *map(str, args)],
                                       text=True, timeout=300)

    def stats(self, node):
        return json.loads(self.drive(self.key, node))['stats']

    def write_file(self, m, flags=0, midway=None):
        """Returns how many bytes the mount's host has sent for each byte of the file."""
        def sent():
            return traffic(m.proc.pid)[1]
        name, before = 'file%d' % len(self.files), sent()
        self.files[name] = data = DATA[len(self.files):] + DATA[:len(self.files)]
        fd = os.open(os.path.join(m.path, name), os.O_WRONLY | os.O_CREAT | os.O_EXCL | flags)
        for at in range(0, len(data), MIB):
            if midway and at == len(data) // 2:
                midway()
            assert os.write(fd, data[at:at + MIB]) == MIB
        os.fsync(fd)
        os.close(fd)
        return (sent() - before) / len(data)

    def expect_copies(self, m, copies, what):
        ratios = [self.write_file(m)]
        while ratios[-1] > 1.2 * copies:
            assert len(ratios) < 15, (what, ratios)
            time.sleep(len(ratios))  # a path on which a receipt was late is avoided for a while
            ratios.append(self.write_file(m))
        print('ok: %s; bytes sent per byte:' % what, *('%.2f' % r for r in ratios))

    def check_files(self, m):
        """Reads them through a new mount, which has nothing cached."""
        m.umount()
        m.mount()
        for name, data in self.files.items():
            with open(os.path.join(m.path, name), 'rb') as f:
                assert f.read() == data, name


def routes():
    with Hosts() as c:
        c.start().wait_healthy()
        m = c.mount(options='key=' + c.add_key('client'))
        c.expect_copies(m, 1, 'a remote client')
        c.expect_copies(c.mount('beside'), 1, 'a client on a storage server')
        relayed = [c.stats(node)['relayed_bytes'] for node in (1, 2, 3)]
        assert all(relayed), relayed
        assert c.write_file(m, os.O_SYNC) >= 2
        print('ok: synchronous writes are direct')
        # In a stream every node is the relay of some chunks and a recipient of the others.
        for name, stop, resume in (('storage-1', lambda d: d.signal(signal.SIGSTOP), lambda d: d.signal(signal.SIGCONT)),
                                   ('storage-2', lambda d: d.kill(), lambda d: d.start())):
            c.write_file(m, midway=lambda: stop(c.daemons[name]))
            c.expect_copies(m, 1, name + ' has failed')
            resume(c.daemons[name])
            c.wait_healthy()
        for a, b in ((1, 2), (2, 3), (3, 1)):
            c.net.deafen('storage-%d' % a, 'storage-%d' % b)
        assert c.write_file(m) > 1.5
        print('ok: the nodes cannot reach each other')
        c.check_files(m)


def limits():
    with Hosts(storages=4, extra_conf='[limits]\nmemory_max=256M\n') as c:
        c.start().wait_healthy()
        reader, project = c.add_key('reader', '--read-only'), c.add_key('project', '--dir=/project')
        inside, m = c.mount('inside', options='key=' + project), c.mount()
        for path in (inside.path + '/own', m.path + '/other'):
            write(path, '')
        own, other = os.stat(m.path + '/project/own').st_ino, os.stat(m.path + '/other').st_ino
        assert c.drive(reader, 1, other, 1).split() == ['PERM', 'PERM']
        assert c.drive(project, 1, other, 1).split() == ['ACCES', 'PERM']
        assert c.stats(1)['relayed_bytes'] == 0
        print('ok: nothing is relayed for a key that may not write it, and no client may relay')

        def relays_twice():
            """It skips a node to which it has no connection yet."""
            before = c.stats(1)['relayed_bytes']
            assert c.drive(project, 1, own, 1).split() == ['OK', 'PERM']
            relayed = c.stats(1)['relayed_bytes'] - before
            assert relayed <= 2 * MIB, relayed
            return relayed == 2 * MIB
        wait_until('a chunk is relayed to both other replicas', relays_twice, 60, 0.5)
        print('ok: data goes only to the other replicas, and once to each')

        assert c.drive(project, 1, own, 40).split() == ['OK', 'PERM']
        unclaimed = [c.stats(node)['unclaimed_bytes'] for node in (2, 3, 4)]
        assert max(unclaimed) <= 6 * MIB < c.stats(1)['relayed_bytes'] / 3, unclaimed
        wait_until('unclaimed data expires', lambda: not any(c.stats(node)['unclaimed_bytes'] for node in (2, 3, 4)), 60, 0.5)
        assert not any(c.stats(node)['written_bytes'] for node in (2, 3, 4))
        print('ok: unclaimed data is limited, expires and is never written:', unclaimed)
        c.expect_copies(inside, 1, 'a key for one directory')
        c.check_files(inside)


def mixed(commit):
    """A rolling upgrade of the storage nodes under a new client, and then an old client."""
    old = need_release(commit)

    class Old(Hosts):
        def tercet(self, *args, check=True, timeout=60):
            return subprocess.run([*self.within('tercet'), old + '/tools/tercet', '--config=' + self.conf, *args], stdin=subprocess.DEVNULL,
                                  stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=check, timeout=timeout)

    with Old(keys=commit != FIRST) as c:
        for d in c.daemons.values():
            with_programs_of(d, old)
        c.start().wait_healthy()
        m = c.mount()
        for node, copies in ((1, 3), (2, 2), (3, 1)):
            assert c.write_file(m) >= 1
            d = c.daemons['storage-%d' % node]
            d.stop()
            with_programs_of(d, BUILD)
            d.start()
            c.wait_healthy()
            c.expect_copies(m, copies, '%d of 3 nodes are upgraded' % node)
        c.check_files(m)
        earlier = Mount(c, os.path.join(c.dir, 'earlier'))
        c.mounts.append(earlier)
        with_programs_of(earlier, old)
        assert c.write_file(earlier.mount()) >= 2
        c.check_files(earlier)
        print('ok: a client of', commit)


if __name__ == '__main__':
    need_fuse()
    need_root('network namespaces')
    {'routes': routes, 'limits': limits, 'first': lambda: mixed(FIRST), 'second': lambda: mixed(SECOND)}[sys.argv[1]]()
