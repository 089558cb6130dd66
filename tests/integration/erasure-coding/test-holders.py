#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests that the node commands and the status see the nodes that are only in holder groups.

Each of three machines has an SSD for the placement groups and two spinning disks for a 4+2 class. The first has a third one.
"""
import json
import os
import re
import shutil

import suite
from classes import Classes
from cluster import Cluster, read, wait_until, write

suite.declare()

GROUPS = 16
KINDS = {n: 'ssd' if n <= 3 else 'hdd' for n in range(1, 11)}


def machine(number):
    return 'm%d' % ((int(number) - 1) % 3 + 1)


class Machines(Cluster):
    def within(self, name):
        return ['env', 'TERCET_MACHINE=' + machine(name.split('-')[1])] if '-' in name else []


def listing(c):
    return json.loads(c.tercet('node', 'list', '--json').stdout)


def nodes(c):
    return {n['node']: n for n in listing(c)['nodes'] if n['state'] != 'replaced'}


def refused(c, command, text):
    r = c.tercet(*command.split(), check=False)
    assert r.returncode != 0 and text in r.stdout, (command, r.stdout)
    return r.stdout


def await_redundancy(c):
    c.wait_healthy()
    wait_until('permission to stop a machine', lambda: c.tercet('ok-to-stop', 'm2', check=False).returncode == 0, 60)


def kill(c, *numbers):
    for n in numbers:
        c.daemons['storage-%d' % n].kill()
    wait_until('the failure of the nodes', lambda: all(nodes(c)[n]['state'] == 'down' for n in numbers), 60)


def set_kinds(c):
    for n, kind in KINDS.items():
        c.tercet('node', 'kind', str(n), kind)
    wait_until('the kinds', lambda: {n: node.get('kind') for n, node in nodes(c).items()} == KINDS)
    table = c.tercet('node', 'list').stdout
    assert re.findall(r' (ssd|hdd) ', table) == list(KINDS.values()), table
    refused(c, 'node kind 11 ssd', 'there is no storage node 11')
    refused(c, 'node kind 1 tape', 'ssd')


def drain_and_remove(c, classes):
    refused(c, 'node remove 10', 'holder groups')
    refused(c, 'node drain 1', 'the class default needs 3 ssd nodes, and only 2 would remain')
    c.tercet('node', 'drain', '10')
    groups = classes.dump()['layouts'][0]['groups']
    assert not any(10 in g['holders'] + g['next'] for g in groups), groups
    c.tercet('node', 'remove', '10')
    c.daemons.pop('storage-10').kill()
    refused(c, 'node drain 4', 'the class archive needs 6 hdd nodes, and only 5 would remain')
    await_redundancy(c)
    said = refused(c, 'ok-to-stop storage.4 storage.5 storage.6', '%d of %d holder groups' % (GROUPS, GROUPS))
    assert 'placement groups' not in said, said


def lose_and_replace(c, classes):
    kill(c, 4)
    refused(c, 'node kind 4 ssd', 'is down')
    refused(c, 'ok-to-stop m2', 'storage node 4 (m1) is down')
    status = c.status()
    assert status['tolerance']['level'] == 'at_risk' and 'holders_degraded' in [p['code'] for p in status['problems']], status
    assert 'node remove' not in json.dumps(status['problems']), status['problems']

    kill(c, 5, 6)
    refused(c, 'status', 'Some data is unavailable')
    shutil.rmtree(c.data('storage-4'))
    os.mkdir(c.data('storage-4'))
    c.daemons['storage-4'].start()
    wait_until('the empty node', lambda: 'node_empty' in [p['code'] for p in c.problems()], 60)
    refused(c, 'node replace 4', 'some holder groups cannot be rebuilt')
    c.daemons['storage-5'].start()
    wait_until('node 5', lambda: nodes(c)[5]['state'] == 'up', 60)
    c.tercet('node', 'replace', '4')
    groups = classes.dump()['layouts'][0]['groups']
    assert all(4 in g['holders'] and not g['next'] for g in groups), groups
    c.daemons['storage-6'].start()
    await_redundancy(c)


def main():
    with Machines(storages=len(KINDS), cluster_conf='pg_count=%d\nrebuild_after_ms=3600000' % GROUPS) as c:
        write(c.conf, re.sub(r'\[storage\.(\d+)\]', lambda m: '%s\nzone=%s' % (m[0], machine(m[1])), read(c.conf)))
        c.start()
        wait_until('all nodes', lambda: [n['state'] for n in nodes(c).values()] == ['up'] * len(KINDS), 60)
        c.wait_healthy()
        set_kinds(c)
        assert 'holder_groups' not in listing(c)
        classes = Classes(c.conf)
        c.tercet('class', 'add', 'archive', '--code=4+2', '--disks=hdd', '--yes')
        c.tercet('class', 'edit', 'default', '--disks=ssd')
        wait_until('nodes with only holder groups', lambda: all(n['pgs'] == n.get('holder_groups') for n in nodes(c).values()
                                                                if n['kind'] == 'hdd'), 60)
        await_redundancy(c)
        drain_and_remove(c, classes)
        lose_and_replace(c, classes)
    print('ok: drain, remove, replace, ok-to-stop and the status see holder groups')


main()
