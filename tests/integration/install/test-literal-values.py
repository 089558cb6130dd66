#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Release 0.3.0 took "${" literally in the cluster's name, in a zone and in the gateway's root. Such a configuration still works.

The cluster is created with "$${", which stores what that release stored.
"""
import json
import os
import subprocess

import suite
from cluster import Cluster, need_fuse, program, read, wait_until, write
from gateway import Gateway

suite.declare('ram')

NAME, ZONE, ROOT = 'a${TC_NAME}', 'rack${TC_RACK}', '/b${TC_ROOT}'


def refused(c: Cluster, daemon: str, text: str, words: str, option: str = '--id=1', status: int = 78) -> None:
    write(c.dir + '/other.conf', text)
    done = subprocess.run([program(daemon), '--config=%s/other.conf' % c.dir, option], capture_output=True, text=True, timeout=60)
    assert done.returncode == status and words in done.stderr, done


def serves(c: Cluster) -> None:
    gateway = Gateway(c)
    c.start(format=False)
    wait_until('the file below the root', lambda: gateway.request('GET', '/files/file')[::2] == (200, b'kept'), 60)
    assert c.status_of('meta-1')['name'] == NAME
    assert [node['zone'] for node in json.loads(c.tercet('node', 'list', '--json').stdout)['nodes']] == [ZONE]
    c.tercet('format', '--if-needed')
    for name in gateway.name, 'storage-1', 'meta-1':
        c.daemons[name].stop()
    del c.daemons[gateway.name]


def main() -> None:
    need_fuse()
    with Cluster(1, 1, 'zone=%s\n[gateway]\nroot=%s\n' % (ZONE, ROOT), 'n=1\nw=1\nr=1\npg_count=16') as c:
        literal = read(c.conf).replace('name=test', 'name = "%s"' % NAME)
        write(c.conf, literal.replace('${', '$${'))
        c.start(format=False)
        refused(c, 'tercet', literal, 'variable TC_NAME is not set; set the variable', 'format', 1)
        assert not c.status_of('meta-1')['formatted']
        print('ok: a new cluster does not get a name that cannot be expanded')

        for name in 'storage-1', 'meta-1':
            c.daemons[name].stop()
        mount = c.start().mount()
        os.mkdir(mount.path + ROOT)
        write(mount.path + ROOT + '/file', 'kept')
        mount.umount()
        for name in 'storage-1', 'meta-1':
            c.daemons[name].stop()

        write(c.conf, literal)
        serves(c)
        assert c.daemons['meta-1'].said('used as written')
        print('ok: the values are literal while their variables are not set')

        os.environ['TC_NAME'] = 'expanded'
        serves(c)
        del os.environ['TC_NAME']
        print('ok: the name is recognized although its variable is set')

        refused(c, 'tercet-meta', literal.replace('TC_NAME', 'TC_OTHER'), 'belongs to cluster')
        refused(c, 'tercet-storage', literal.replace('TC_RACK', 'TC_OTHER'), 'variable TC_OTHER is not set')
        print('ok: an unset variable neither renames the cluster nor moves a node to another zone')

        escaped = literal.replace('${', '$${')
        refused(c, 'tercet-meta', escaped.replace('$${TC_NAME', '${TC_NAME'), 'write $${', '--check-config', 1)
        for line in 'root=' + ROOT, 'root=/${TC_ROOT', 's3_public_dir=' + ROOT:
            refused(c, 'tercet-gateway', escaped.replace('root=/b$${TC_ROOT}', line), 'write $${', '--check-config')
        print('ok: --check-config fails for a value that cannot be expanded')


if __name__ == '__main__':
    main()
