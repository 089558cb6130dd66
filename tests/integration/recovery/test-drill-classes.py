#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests that layouts survive every command that restores metadata or abandons nodes (PROTOCOL 23.6).

The backup and the dump predate all classes, and nodes 4 and 5 too. Those are the only hard disks, and hold all layouts.
"""
import contextlib
import json
import shlex
import shutil
from collections.abc import Iterator

import suite
from classes import ADD, DISKS, Classes
from cluster import skip_part, wait_until
from drill import Drill, drop_log
from released import FOURTH, released_build

suite.declare('heavy')

HOSTS = 'm1', 'm2', 'm3'
LEAP = 1 << 20


def classes_of(d: Drill) -> Classes:
    return Classes('/etc/tercet/tercet.conf', lambda args: d['m1'].args(shlex.join(args)))


def nodes_follow(d: Drill) -> None:
    def current() -> bool:
        status = d.status('m1')
        return all(node.get('map_epoch') == status['map_epoch'] for node in status['stores'])
    wait_until("the nodes have the leader's map", current, 120, 0.3)


@contextlib.contextmanager
def survives(d: Drill, name: str) -> Iterator[None]:
    """Adds a class. The block must then restore the metadata, with that class and all earlier ones."""
    classes = classes_of(d)
    nodes_follow(d)
    request = json.dumps({'op': ADD, 'name': name, 'k': 1, 'm': 1, 'disks': DISKS.index('hdd')})
    wait_until('the leader has reached both hard disks, and accepts the class', lambda: classes.run(request) == 'OK', 120, 0.3)
    classes.resume()
    nodes_follow(d)
    before = classes.dump()
    yield
    after = classes.dump()
    assert after.pop('paused') and not before.pop('paused'), name
    for old, new in zip(before['layouts'], after['layouts']):
        for was, group in zip(old['groups'], new['groups']):
            assert group.pop('epoch') >= was.pop('epoch') + LEAP, name
    assert after == before, (name, before, after)
    print('ok:', name, flush=True)


def reinstall(d: Drill, hard_disks: bool, backup: str = '') -> None:
    """All hosts lose their system disks, and are prepared for a rebuild. With @backup, that is all the metadata that is left."""
    disks = {name: list(d[name].disks.values()) for name in HOSTS}
    for name in HOSTS:
        d.destroy(name)
        for disk in disks[name] if backup else []:
            drop_log(disk, backups=True)
            shutil.copytree(backup, disk + '/backup')
    for name in HOSTS:
        d.add(name, disk=disks[name][0], key=True)
        if hard_disks and name != 'm1':
            d[name].mount_disk(disks[name][1], '/srv/disk2')
    for name in 'm2', 'm3':
        d[name].sh('tercet rebuild m1,m2,m3 ' + ' '.join(d[name].disks))


def load_and_recover(d: Drill, dump: str) -> None:
    with survives(d, 'load'):
        for i, name in enumerate(HOSTS, 1):
            d[name].sh('systemctl stop tercet-meta@%d; find /var/lib/tercet/meta* -mindepth 1 -delete' % i)
        for i, name in enumerate(HOSTS, 1):
            d[name].sh('systemctl start tercet-meta@%d' % i)
        if old := released_build(FOURTH):
            said = d['m1'].sh('%s/tools/tercet meta load %s' % (old, dump), 1)
            assert 'cannot list the metadata backups' in said, said
        else:
            skip_part('this clone cannot build release 0.3.0')
        d['m1'].sh('tercet meta load --as-dumped --placement=own ' + dump)
    with survives(d, 'meta-recover'):
        for i, name in enumerate(HOSTS, 1):
            d[name].sh('systemctl stop tercet-meta@%d' % i)
        d['m1'].sh('tercet meta recover --id=1 --yes-i-lose-data && systemctl start tercet-meta@1')


def lose_hard_disks(d: Drill) -> None:
    with survives(d, 'rebuild-with-log'):
        d['m1'].sh('tercet meta backup')
        reinstall(d, hard_disks=False)
        said = d['m1'].sh('tercet rebuild m1,m2,m3 /srv/disk1 --yes', 1)
        assert '32 of 32 holder groups' in said, said
        said = d['m1'].sh('tercet rebuild m1,m2,m3 /srv/disk1 --yes --without-quorum')
        assert '32 holder groups' in said and 'stays unavailable' in said, said
    classes = classes_of(d)
    classes.resume('QUORUM_LOST')
    plan = json.loads(d['m1'].sh('tercet recover --json'))
    assert plan['holder_groups'] == {'total': 32, 'without_quorum': 32} and not plan['placement_groups']['without_quorum'], plan
    said = d['m1'].sh('tercet recover --lost=4,5 --yes-i-lose-data')
    assert '32 of 32 holder groups' in said, said
    after = classes.dump()
    assert after['paused'] and sorted(node['node'] for node in after['nodes']) == [1, 2, 3], after
    assert [group['holders'] for layout in after['layouts'] for group in layout['groups']] == [[None, None]] * 32, after
    assert 'Nothing to recover' in d['m1'].sh('tercet recover')
    status, said = d['m1'].attempt('tercet status')
    assert status != 0 and 'holder group' in said, said
    assert 'add disks of the kind' in said and 'nodes that are down' not in said and 'tercet class resume' in said, said
    classes.resume()
    print('ok: recover --lost')


def join_suggests_coding() -> None:
    with Drill(clients=0, settings='pg_count = 8') as d:
        d.wait_healthy('m1')
        for name in HOSTS:
            d[name].mount_disk(at='/srv/disk2')
            said = d[name].sh('tercet join m1 /srv/disk2')
            assert ('tercet class add' in said) == (name == 'm3'), said  # Only the sixth disk allows a safe code.
        advice = next(line for line in said.splitlines() if 'tercet class add' in line)
        wait_until('the advice shows the code', lambda: '4+2' in d['m3'].attempt(advice)[1], 60, 0.3)


def main() -> None:
    with Drill(clients=0, settings='pg_count = 8') as d:
        backup, dump = d.dir + '/backup', d.dir + '/dump'
        d.wait_healthy('m1')
        d['m1'].sh('set -e; tercet meta backup; cp -a /srv/disk1/backup %s; tercet meta dump %s' % (backup, dump))
        d['m1'].sh('set -e; for n in 1 2 3; do tercet node kind $n ssd; done')
        d['m1'].sh('tercet class edit default --disks=ssd')
        for node, name in (4, 'm2'), (5, 'm3'):
            d[name].mount_disk(at='/srv/disk2')
            d[name].sh('tercet join m1 /srv/disk2 && tercet node kind %d hdd' % node)
        with survives(d, 'rebuild-without-log'):
            reinstall(d, hard_disks=True, backup=backup)
            d['m1'].sh('tercet rebuild m1,m2,m3 /srv/disk1 --yes')
        load_and_recover(d, dump)
        lose_hard_disks(d)
    join_suggests_coding()


main()
