#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Drills for replacing and retiring servers with the commands of docs/guide/operating.md. All files must be intact afterwards.

    test-drill-servers.py another-address | same-address | surviving-disk | five | retire
"""
import sys

import suite
from cluster import wait_until
from drill import Drill, address_of

suite.declare('heavy', runs={'another-address': '', 'same-address': '', 'surviving-disk': '', 'five': '', 'retire': ''})

SECTION = 'operating.md', 'Replace a failed server'
RESTORED = 'Redundancy is restored'


def hosts_of(d, on):
    """The addresses of the metadata servers, and of the storage nodes by ID."""
    def host(daemon):
        return daemon['endpoint'].split('/')[-1].split(':')[0]
    status = d.status(on)
    return sorted(map(host, status['members'])), {node['node']: host(node) for node in status['stores']}


def another_address():
    """The lost server had two disks, and its successor has one. Later it turns up again."""
    with Drill() as d:
        d['m1'].mount_disk(at='/srv/disk2')
        d['m1'].sh('tercet join m2 /srv/disk2')
        d.make_files()
        writer = d.start_writer()
        m4 = d.add('m4', key=True)
        assert 'is still running' in m4.sh('tercet join m2 /srv/disk1 --replace=m1', 1)
        assert 'has no server at' in m4.sh('tercet join m2 /srv/disk1 --replace=10.202.0.77', 1)
        m4.sh('scp -p m3:/etc/tercet/tercet.conf /etc/tercet')
        assert 'If this host is a clone' in m4.sh('tercet join m2 /srv/disk1', 1)
        m4.sh('rm /etc/tercet/tercet.conf')
        d['m1'].end()
        assert 'already runs metadata server 2' in d['m2'].sh('tercet join m3 /srv/disk1 --replace=m1', 1)
        plan = m4.sh('tercet join m2 /srv/disk1 --replace=m1 --dry-run')
        for step in 'add metadata server 4', 'remove metadata server 1', 'rebuild storage node 1', 'the data of storage node 4':
            assert step in plan, plan
        m4.sh('test ! -e /etc/tercet/tercet.conf; rm -r /etc/tercet')
        assert RESTORED in d.guide(*SECTION)
        expected = [address_of(m) for m in ('m2', 'm3', 'm4')], {1: m4.address, 2: address_of('m2'), 3: address_of('m3')}
        assert hosts_of(d, 'm4') == expected
        assert RESTORED in m4.sh('tercet join m2 /srv/disk1 --replace=m1')
        d['m1'].boot()
        wait_until('the old node is turned away', lambda: 'removed or replaced' in d['m1'].sh('cat /run/units/tercet-storage@1.log'), 60)
        writer.continues()
        assert hosts_of(d, 'm4') == expected
        d.destroy('m2')
        d.verify()


def same_address():
    """The command is killed again and again. The lost server was in maintenance."""
    with Drill() as d:
        d.make_files()
        d.start_writer()
        d['m2'].sh('tercet node maintenance 1 on')
        d.destroy('m1')
        m1 = d.add('m1', key=True)
        for sign in '/etc/tercet/tercet.conf', '/var/lib/tercet/meta-1', '/srv/disk1/identity.0':
            m1.sh('tercet join m2 /srv/disk1 --replace=m1 & until [ -e %s ]; do sleep 0.05; done; kill -9 $! || :' % sign)
        assert RESTORED in d.guide(*SECTION, replace={'m4': 'm1'})
        assert hosts_of(d, 'm1') == ([address_of('m%d' % i) for i in (1, 2, 3)], {i: address_of('m%d' % i) for i in (1, 2, 3)})
        assert {node['admin'] for node in d.status('m1')['stores']} == {'in'}
        d.destroy('m3')
        d.verify()


def surviving_disk():
    with Drill() as d:
        d.make_files()
        d.start_writer()
        store = d.status('m2')['stores'][0]['store']
        m4 = d.add('m4', disk=d.destroy('m1'))
        assert 'tercet rebuild' in m4.sh('tercet init /srv/disk1', 1)
        m4.take_key(d.key)
        assert '`tercet join m2 /srv/disk1 --replace=%s`' % address_of('m1') in m4.sh('tercet join m2 /srv/disk1', 1)
        assert RESTORED in d.guide(*SECTION)
        node = d.status('m4')['stores'][0]
        assert node['store'] == store and m4.address in node['endpoint'], node
        d.destroy('m3')
        d.verify()


def five():
    """Two of five servers are lost, and are replaced one after the other. With three lost, the command refuses."""
    with Drill(servers=5, init='--copies=5', join='--metadata') as d:
        d.make_files()
        writer = d.start_writer()
        d.destroy('m1')
        d.destroy('m5')
        writer.continues()
        d['m3'].sh('systemctl stop tercet-storage@3')
        wait_until('the data has no quorum', lambda: d.status('m2')['pgs']['unavailable'], 60)
        assert 'have no quorum' in d.add('m6', key=True).sh('tercet join m2 /srv/disk1 --replace=m1', 1)
        d['m3'].sh('systemctl start tercet-storage@3')
        wait_until('the data has a quorum', lambda: not d.status('m2')['pgs']['unavailable'], 60)
        said = d.guide(*SECTION, replace={'m4': 'm6'})
        assert RESTORED not in said and '--replace=' + address_of('m5') in said, said
        d.add('m7')
        assert RESTORED in d.guide(*SECTION, replace={'m4': 'm7', 'm1': 'm5'})
        d.destroy('m2')
        d.destroy('m3')
        d.verify()


def retire():
    with Drill() as d:
        d.make_files()
        d.start_writer()
        d.add('m4', key=True).mount_disk(at='/srv/disk2')
        assert '7201, 7202' in d.guide('operating.md', 'Add a server or a disk', blocks=[0], on='m4')
        said = d.guide('operating.md', 'Remove a server', blocks=[0])
        assert 'cannot tolerate the failure' in said and 'The cluster is ready' in said, said
        d.destroy('m1')
        d.destroy('m2')
        d.verify()


{'another-address': another_address, 'same-address': same_address, 'surviving-disk': surviving_disk, 'five': five,
 'retire': retire}[sys.argv[1]]()
