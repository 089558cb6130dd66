#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests `tools/quickstart --keys` with the real programs. Files are accessible through the mount and the gateway, a client without a key is
refused, and the data survives a restart.
"""
import os
import re
import subprocess
import tempfile
import types
import urllib.request

import suite
from cluster import BUILD, free_ports, need_fuse, program, read, wait_until, write
from s3 import Client, Key

suite.declare()

QUICKSTART = os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', '..', 'tools', 'quickstart')


def run(*args: str) -> tuple[int, str]:
    r = subprocess.run(args, env={**os.environ, 'TERCET_BUILD': BUILD}, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                       timeout=300, check=False)
    return r.returncode, r.stdout


def quickstart(top: str, *args: str) -> str:
    status, said = run(QUICKSTART, *args, '--data', top + '/data', '--mount', top + '/mnt')
    assert status == 0, said
    return said


def use(top: str, port: int) -> None:
    tercet = program('tercet'), '--config=' + top + '/data/tercet.conf'
    assert 'Every connection requires a key.' in quickstart(top, '--keys')
    write(top + '/mnt/f', 'kept')
    status, said = run(*tercet, '--key=none', 'status')
    assert status == 1 and 'this cluster requires a key' in said, said
    status, said = run(*tercet, 'key', 'list')
    assert status == 0 and 'gateway' in said and 'Plaintext: never.' in said, said
    quickstart(top, 'stop')
    assert os.listdir(top + '/mnt') == []
    quickstart(top)  # it has keys now, said or not
    assert read(top + '/mnt/f') == 'kept'
    wait_until('the gateway', lambda: urllib.request.urlopen(f'http://127.0.0.1:{port}/files/f', timeout=60).read() == b'kept')
    key = Key(*re.findall(r'ACCESS_KEY\w*=(\S+)', read(top + '/data/s3.env')))
    client = Client(types.SimpleNamespace(s3_port=int(read(top + '/data/run/s3.port')), tls=False), key)
    client.request('PUT', '/docs').expect()
    client.put('/docs/f', b'object')
    assert read(top + '/mnt/s3/docs/f') == 'object'


def main() -> None:
    need_fuse()
    with tempfile.TemporaryDirectory(prefix='tercet-test-') as top:
        port = free_ports(1)[0]
        os.makedirs(top + '/data/run')
        write(top + '/data/run/gateway.port', str(port))  # somebody may use the usual one
        try:
            use(top, port)
        finally:
            quickstart(top, 'stop')


main()
