#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests that storage nodes report their devices and SMART verdicts, with a stand-in for smartctl that passes, fails, or hangs."""
import json
import os

import suite
from advice import cures
from cluster import LET_GO, Cluster, have_root, read, skip, wait_until, write

suite.declare()

# The output of `smartctl --json --info --health` from smartmontools 7.3, without some of the disk's properties.
OUTPUT = '''{
  "json_format_version": [1, 0],
  "smartctl": {"version": [7, 3], "svn_revision": "5338", "exit_status": %d},
  "device": {"name": "/dev/sda", "info_name": "/dev/sda [SAT]", "type": "sat", "protocol": "ATA"},
  "model_family": "Seagate Enterprise Capacity 3.5 HDD",
  "model_name": "ST4000NM0035-1V4107",
  "serial_number": "ZC11ABCD",
  "firmware_version": "TN04",
  "user_capacity": {"blocks": 7814037168, "bytes": 4000787030016},
  "smart_support": {"available": true, "enabled": true},
  "smart_status": {"passed": %s}
}'''
SCRIPTS = {1: "cat <<'END'\n%s\nEND" % (OUTPUT % (0, 'true')), 2: "cat <<'END'\n%s\nEND\nexit 8" % (OUTPUT % (8, 'false')),
           3: 'while kill -0 $PPID; do sleep 1; done'}


class Disks(Cluster):
    def within(self, name):
        if name == 'storage-4':  # It finds what tercet-smart.service saves, in a /run of its own.
            return ['unshare', '--mount', 'sh', '-ec', LET_GO + 'mount -t tmpfs tmpfs /run; mkdir /run/tercet-smart; '
                    'for d in $(ls /sys/block); do printf %s "$0" >/run/tercet-smart/$d.json; done; exec "$@"', OUTPUT % (0, 'true')]
        return ['env', 'PATH=%s/%s:%s' % (self.dir, name, os.environ['PATH'])] if name.startswith('storage') else []


def nodes(c):
    return {n['node']: n for n in json.loads(c.tercet('node', 'list', '--json').stdout)['nodes']}


saved = have_root('a private /run')
with Disks(metas=1, storages=3 + saved, cluster_conf='pg_count=16') as c:
    number = os.stat(c.dir).st_dev
    if not os.path.exists('/sys/dev/block/%d:%d' % (os.major(number), os.minor(number))) or os.path.exists('/run/tercet-smart'):
        skip('the temporary directory is not on a block device, or this host has real verdicts', machine=True)
    for i, script in SCRIPTS.items():
        os.mkdir('%s/storage-%d' % (c.dir, i))
        with open(os.open('%s/storage-%d/smartctl' % (c.dir, i), os.O_WRONLY | os.O_CREAT, 0o755), 'w') as f:
            f.write('#!/bin/sh\necho "$*" >>"$0.calls"\n%s\n' % script)
    text = read(c.conf).replace('[storage.1]\n', '[storage.1]\nfast=%s/fast\n' % c.dir)
    os.mkdir(c.dir + '/fast')
    with open(c.conf, 'w') as f:
        f.write(text)
    c.start()
    wait_until('the verdicts', lambda: [(n.get('smart'), n['state'], bool(n['disks'])) for n in nodes(c).values()] ==
               [('passed', 'up', True), ('failing', 'up', True), (None, 'up', True)] + [('passed', 'up', True)] * saved, 50)
    first, second = nodes(c)[1], nodes(c)[2]
    disk = second['disks'][0]
    assert first['fast_device'] == first['device'] and second['device'].startswith('/dev/') and 'fast_device' not in second, (first, second)
    assert (disk['model'], disk['serial'], disk['smart']) == ('ST4000NM0035-1V4107', 'ZC11ABCD', 'failing'), disk
    calls = read(c.dir + '/storage-1/smartctl.calls').splitlines()
    assert sorted(calls) == sorted('--json --info --health --nocheck=standby ' + d['device'] for d in first['disks']), calls

    problem, = [p for p in c.problems() if p['code'] == 'node_smart_failing']
    assert problem['subject']['id'] == 2 and 'ZC11ABCD' in problem['what'] and disk['device'] in problem['cure'], problem
    for command in (('status',), ('node', 'list')):
        rows = [line.split() for line in c.tercet(*command, check=False).stdout.partition('\nDevices\n')[2].splitlines()]
        assert ['2', 'data', second['device'], disk['device'], 'FAILING', 'ST4000NM0035-1V4107', '(ZC11ABCD)'] in rows, rows
        assert ['3', 'data', second['device'], disk['device'], '-', '-'] in rows and ['1', 'fast'] in [row[:2] for row in rows], rows
    metrics = [line for line in c.tercet('metrics').stdout.splitlines() if line.startswith('tercet_store_smart_failing')]
    assert [(line.split('"')[1], line[-1]) for line in metrics] == [('1', '0'), ('2', '1')] + [('4', '0')] * saved, metrics
    assert c.daemons['storage-3'].stop() == 0
    print('ok: devices and verdicts are reported, and a smartctl that hangs does not hold up its node')

    def answers(status):
        c.daemons['storage-2'].stop()  # A node asks only once an hour.
        write(c.dir + '/storage-2/smartctl', "#!/bin/sh\ncat <<'END'\n%s\nEND\n" % (OUTPUT % (0, status)))
        c.daemons['storage-2'].start()

    answers('false, "nvme": {"value": 2, "temperature_above_or_below_threshold": true}')
    problem, = wait_until('the warning', lambda: [p for p in c.problems() if p['code'] == 'node_temperature'], 60)
    assert problem['severity'] == 'warning' and 'ZC11ABCD' in problem['what'] and 'fans' in problem['cure'], problem
    assert 'node_smart_failing' not in [p['code'] for p in c.problems()] and 'HOT/COLD' in c.tercet('node', 'list').stdout
    assert nodes(c)[2]['smart'] == 'temperature'
    cures('node_temperature', c, lambda advice: (advice.says('airflow'), answers('true, "nvme": {"value": 0}')), beside='node_down')
    wait_until('the cooled disk', lambda: nodes(c)[2].get('smart') == 'passed', 60)
    assert 'node_temperature' not in [p['code'] for p in c.problems()]
    print('ok: a disk that is only too hot is not one to replace')
