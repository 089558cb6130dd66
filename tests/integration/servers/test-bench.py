#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""bench/peers.py runs on limited links and modelled disks, the data really passes through them, and nothing is left behind.

bench/sharing.py runs every case with each client behind its own link, and its checks notice a lost operation.
bench/everyday.py counts round trips from a trace, in which a real mount needs far fewer than one for each file.
"""
import contextlib
import glob
import json
import os
import shutil
import subprocess
import sys
import tempfile

import suite
from cluster import need_fuse, need_root, read, skip, wait_until

BENCH = os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', '..', 'bench')
sys.path.append(BENCH)
from round_trips import awaited_requests, critical_path  # noqa: E402
from sharing_cases import CASES, CLIENTS, Case, WrongResult  # noqa: E402

suite.declare('heavy')

MIB = 8


def mentions(command_line, path):
    with contextlib.suppress(OSError), open(command_line, 'rb') as f:
        return os.fsencode(path) in f.read()
    return False


def run_script(name, top, *options):
    table = subprocess.run([sys.executable, os.path.join(BENCH, name), '--data=' + top, '--results=%s/results' % top, *options, 'tercet'],
                           stdout=subprocess.PIPE, text=True, check=True).stdout
    print(table)
    assert top not in read('/proc/self/mountinfo')
    wait_until('the end of every daemon', lambda: not any(mentions(path, top) for path in glob.glob('/proc/[0-9]*/cmdline')), 60)
    assert set(os.listdir(top)) <= {'results', 'tercet-test-ports'}, os.listdir(top)
    return table, json.loads(read(top + '/results/Tercet.1.json'))


def notices_a_lost_operation(kind, top):
    cases = [kind(top, client) for client in range(CLIENTS)]
    cases[0].prepare([])
    for case in cases:
        case.begin()
        for i in range(3):
            case.step(i)
        os.close(case.fd)
    for case in cases:
        case.check([3] * CLIENTS)
    try:
        for case in cases:
            case.check([4] + [3] * (CLIENTS - 1))
    except WrongResult:
        return True
    return False


for name, kind in CASES.items():
    with tempfile.TemporaryDirectory() as top:
        assert kind.check is Case.check or notices_a_lost_operation(kind, top), name

# Two parallel reads count once, with their handshakes. Nothing waits for the last request.
TRACE = ''.join('mod=trace msg="%s" type=%s from=%d to=%d%s\n' % line for line in [
    ('reply', 'MAKE', 10, 20, ' server=0 logged=1'), ('wait', 'create', 10, 20, ''),
    ('reply', 'READ', 21, 30, ' server=a logged=0'), ('reply', 'READ', 21, 31, ' server=b logged=0'),
    ('reply', 'READ', 31, 36, ' server=a logged=0'), ('wait', 'read', 21, 36, ''), ('reply', 'COMMIT', 40, 50, ' server=0 logged=1')])
assert [r.round_trips for r in critical_path(awaited_requests(TRACE, 0, 60))] == [2, 5, 1]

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
    table, figures = run_script('peers.py', top, '--link=1gbit', '--server-links', '--spinning', '--phases=seq',
                                '--scale=%f' % (MIB / 1024), '--limit-factor=5', '--drop-cmd=')
    assert '| seq_write, MB/s | ' in table and '| runs | 1 |' in table
    assert figures['client, MB sent'] > MIB and figures['client, MB received'] > MIB, figures
    for row in ('server %d, MB received', 'disk %d, MB written'):
        assert sum(figures[row % i] for i in (1, 2, 3)) > 2 * MIB, figures  # at least a write quorum

with tempfile.TemporaryDirectory(dir='/dev/shm') as top:  # The script syncs this filesystem, so it must not be that of other tests.
    table, figures = run_script('sharing.py', top, '--link=1gbit', '--pause=10', '--seconds=0.1', '--runs=1', '--size=2')
    for name, kind in CASES.items():
        assert '| %s | ' % kind.title in table and figures[name + ': rate'] > 0, name
        assert 0 < figures[name + ': smallest share, %'] <= 100 / len(kind.measured), name
    assert figures['shared_log: rate'] <= CLIENTS * 100, 'the writers did not pause'
    for client in range(1, CLIENTS + 1):
        assert figures['own_files: client %d, MB sent' % client] > 1, figures

if not os.path.exists('/dev/net/tun'):
    skip('there is no TUN device for adding latency', machine=True)
with tempfile.TemporaryDirectory(dir='/dev/shm') as top:
    table, figures = run_script('everyday.py', top, '--cases=cp', '--trace=%s/results' % top)
    assert 3 <= figures['`cp -a` to a local disk, round trips'] <= 150, read(top + '/results/cp.txt')
