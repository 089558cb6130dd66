#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Drills for changing the addresses of servers with the commands of docs/guide/operating.md. All files must be intact afterwards.

    test-drill-addresses.py one | all | swapped
"""
import sys

import suite
from cluster import wait_until
from drill import Drill

suite.declare('heavy', runs={'one': '', 'all': '', 'swapped': ''})

SERVERS = 'm1', 'm2', 'm3'
SECTION = 'operating.md', 'Change an address'


def check_addresses(d):
    """The cluster and every server's configuration have the current addresses, and no others."""
    endpoints = ['tcp://%s:7101' % d[name].address for name in SERVERS]
    for name in SERVERS:
        wait_until(name + ' has updated its configuration',
                   lambda: sorted(d[name].sh("grep -o 'tcp.*:7101' /etc/tercet/tercet.conf").split()) == sorted(endpoints), 60)
    d.wait_healthy('m1')
    status = d.status('m1')
    assert sorted(member['endpoint'] for member in status['members']) == sorted(endpoints), status
    assert [node['zone'] for node in status['stores']] == [d[name].address for name in SERVERS], status


def one():
    """A server that joined moves and is rebooted first; then the first server moves while it leads, and moves back."""
    with Drill() as d:
        m1, m3 = d['m1'], d['m3']
        d.make_files()
        writer = d.start_writer()
        assert 'is not an address of this host' in m3.sh('tercet set-address 10.202.0.33', 1)
        assert 'Run this command on the server' in d.add('m4').sh('tercet set-address', 1)
        d.change_address('m3', '10.202.0.33')
        m3.end()
        m3.boot()
        assert 'run `tercet set-address`' in m3.sh('tail -n 1 /run/units/tercet-storage@3.log')
        before = m3.sh('cat /etc/tercet/tercet.conf')
        assert 'tcp://10.202.0.33:7201' in m3.sh('tercet set-address --dry-run') and m3.sh('cat /etc/tercet/tercet.conf') == before
        assert 'Warning' not in d.guide(*SECTION)
        check_addresses(d)

        m1.sh('tercet meta transfer 1 || tercet meta list | grep " 1 .* leader"')
        d.change_address('m1', '10.202.0.11')
        m1.sh('tercet set-address & while [ -e /etc/test-units/tercet-storage@1 ] && kill -0 $!; do sleep 0.05; done; kill -9 $! || :')
        d.guide(*SECTION, replace={'m3': 'm1'})
        writer.continues()
        check_addresses(d)

        m1.sh('ip addr add 10.202.0.1/24 dev eth0')  # this time the old address remains
        d.flush_arp()
        d['m2'].sh('systemctl stop tercet-meta@2')
        wait_until('a server is missing', lambda: m1.attempt('tercet meta list | grep -q DOWN')[0] == 0)
        wait_until('a restart is refused', lambda: 'have to restart' in m1.attempt('tercet set-address 10.202.0.1 --dry-run')[1], 60)
        d['m2'].sh('systemctl start tercet-meta@2')
        d.wait_healthy('m1')
        m1.sh('tercet set-address 10.202.0.1')
        d.change_address('m1', '10.202.0.1')
        check_addresses(d)
        d.destroy('m2')
        d.verify()


def everything():
    """The client's mount does not survive this, but all that it had fsynced does."""
    with Drill() as d:
        d.make_files()
        d.start_writer()
        d['c1'].end()
        for i, name in enumerate(SERVERS):
            d.change_address(name, '10.202.0.%d' % (41 + i))
        d['c1'].boot()
        said = d.guide('operating.md', 'Move all servers to another network')
        assert 'no quorum yet' in said, said
        check_addresses(d)
        d.start_writer()
        d.destroy('m2')
        d.verify()


def swapped():
    """Two servers boot with each other's addresses, and then all three move on by one."""
    with Drill() as d:
        d.make_files(count=5)
        check_addresses(d)
        for names in ('m2', 'm3'), SERVERS:
            hosts = [d[name] for name in names]
            for host in hosts:
                host.end()
            for host, address in zip(hosts, [host.address for host in hosts[1:] + hosts[:1]]):
                host.address = address
                d.publish(host)
            for host in hosts:
                host.boot()
            for host in hosts:
                status, said = host.attempt('tercet set-address')
                assert status == 0 or 'run this command again' in said, said
                print(said, end='', flush=True)
                host.sh('tercet-meta --check-config')
            for host in hosts:
                wait_until('a repeated run succeeds', lambda: host.attempt('tercet set-address')[0] == 0, 180)
            check_addresses(d)
        d.verify()


{'one': one, 'all': everything, 'swapped': swapped}[sys.argv[1]]()
