#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests a storage node whose heartbeats reach the metadata servers, but which nobody can connect to, as with a firewall or a wrong address.

explain, locate and verify must report this instead of hanging, and status must name the node that mounts cannot reach. Without a
configuration file, the commands must find the metadata servers through the mount.
"""
import json, os, re, socket, subprocess, sys
import suite
from cluster import Cluster, free_ports, need_fuse, program, wait_until

suite.declare('heavy')

MIB = 1 << 20


def behind_a_wall(c, n):
    """Storage node @n listens elsewhere than it says: where it says somebody accepts, and never answers."""
    wall = socket.socket()
    wall.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    with open(c.conf) as f:
        text = f.read()
    port = int(re.search(r'\[storage\.%d\]\nendpoint=tcp://127\.0\.0\.1:(\d+)' % n, text).group(1))
    with open(c.conf, 'w') as f:
        f.write(text.replace('[storage.%d]\n' % n, '[storage.%d]\nlisten=tcp://127.0.0.1:%d\n' % (n, free_ports(1)[0])))
    wall.bind(('127.0.0.1', port))
    wall.listen(64)
    return wall


def main():
    need_fuse()
    with Cluster(metas=1, storages=3, keys=False) as c:  # a mount without a configuration finds no key
        c.start().wait_healthy()        # a node that was never reached gets no groups
        c.daemons['storage-3'].kill()
        wall = behind_a_wall(c, 3)
        c.daemons['storage-3'].start()
        m = c.mount()
        path = m.path + '/file'
        data = os.urandom(3 * MIB)
        with open(path, 'wb') as f:
            f.write(data)
            f.flush()
            os.fsync(f.fileno())
        for verb, status in (('explain', 0), ('locate', 1), ('verify', 1)):
            r = c.tercet(verb, path, check=False)
            assert r.returncode == status and 'UNREACHABLE from this host' in r.stdout, (verb, r.returncode, r.stdout)
        v = json.loads(c.tercet('verify', '--json', path, check=False).stdout)
        assert v['unanswered'] == 3 and v['damaged'] == v['lost'] == 0, v

        wait_until('status says who cannot be reached', lambda: [p for p in c.problems()
                                                                 if '1 client cannot reach storage node 3' in p['what']], 60, 0.3)
        m.umount()

        # Without a configuration the mount says who the members are.
        with open(c.conf) as f:
            member = re.search(r'\[meta\.1\]\nendpoint=tcp://(\S+)', f.read()).group(1)
        m.args = [program('tercet-fuse'), member + ':/', m.path]
        m.mount()
        if not os.path.exists('/etc/tercet/tercet.conf'):
            r = subprocess.run([program('tercet'), 'explain', path], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                               timeout=60)
            assert r.returncode == 0 and 'inode' in r.stdout, r
            r = subprocess.run([program('tercet'), 'status', m.path], capture_output=True, text=True, timeout=60)
            assert member in r.stdout, r
        m.umount()
        wall.close()
    print('ok: a storage node that nobody can reach is named')
    return 0


if __name__ == '__main__':
    sys.exit(main())
