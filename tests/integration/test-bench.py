#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""bench/peers.py runs on limited links and modelled disks, the data really passes through them, and nothing is left behind."""
import contextlib
import glob
import json
import os
import shutil
import subprocess
import sys
import tempfile

from cluster import need_fuse, need_root, read, skip, wait_until

PEERS = os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'bench', 'peers.py')
MIB = 8


def mentions(command_line, path):
    with contextlib.suppress(OSError), open(command_line, 'rb') as f:
        return os.fsencode(path) in f.read()
    return False


need_fuse()
need_root('creating namespaces and loop devices')
if not all(map(shutil.which, ('tc', 'mkfs.ext4'))):
    skip('tc or mkfs.ext4 is not installed')
if not os.path.exists('/dev/loop-control'):
    skip('there are no loop devices', machine=True)
if subprocess.run(['unshare', '--net', 'sh', '-ec', 'ip link add br0 type bridge; ip link add v0 type veth peer name v1; '
                   'tc qdisc add dev v0 root tbf rate 1gbit burst 512kb latency 20ms'], check=False).returncode:
    skip('rate-limited links cannot be created', machine=True)

with tempfile.TemporaryDirectory() as top:
    table = subprocess.run([sys.executable, PEERS, '--data=' + top, '--results=%s/results' % top, '--link=1gbit', '--server-links',
                            '--spinning', '--phases=seq', '--scale=%f' % (MIB / 1024), '--limit-factor=5', '--drop-cmd=', 'tercet'],
                           stdout=subprocess.PIPE, text=True, check=True).stdout
    print(table)
    assert '| seq_write, MB/s | ' in table and '| runs | 1 |' in table
    figures = json.loads(read(top + '/results/Tercet.1.json'))
    assert figures['client, MB sent'] > MIB and figures['client, MB received'] > MIB, figures
    for row in ('server %d, MB received', 'disk %d, MB written'):
        assert sum(figures[row % i] for i in (1, 2, 3)) > 2 * MIB, figures  # at least a write quorum
    assert top not in read('/proc/self/mountinfo')
    wait_until('the end of every daemon', lambda: not any(mentions(path, top) for path in glob.glob('/proc/[0-9]*/cmdline')), 60)
    assert set(os.listdir(top)) <= {'results', 'tercet-test-ports'}, os.listdir(top)
