#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests racks as failure domains, and that reads use the nearest replica, by counting the bytes on the links of separate hosts."""
import suite
from cluster import traffic, wait_until
from drill import MOUNT, Drill

suite.declare('heavy')

SIZE = 8 << 20
LITTLE = SIZE // 20  # block versions, heartbeats and the Raft log


def read_through_new_mount(d, name, checksum, options=''):
    """Returns the bytes that each host has received and sent meanwhile."""
    d[name].sh('mount -t tercet %s 10.202.0.1:/ %s' % (options, MOUNT))
    before = {n: traffic(host.pid) for n, host in d.hosts.items()}
    assert d[name].sh('cksum <%s/file' % MOUNT) == checksum
    moved = {n: [now - then for now, then in zip(traffic(host.pid), before[n])] for n, host in d.hosts.items()}
    d[name].sh('umount ' + MOUNT)
    print(name, options, moved, flush=True)
    return moved


def zones(d):
    return {node['endpoint'][len('tcp://10.202.0.'):]: node['zone'] for node in d.status('m1')['stores'] if node['state'] != 'replaced'}


def await_status(d, words):
    wait_until(words, lambda: words in d['m1'].sh('tercet status || :'), 180, 1)


def set_up(d):
    assert 'invalid zone' in d['m1'].sh("tercet init /srv/disk1 '--zone=rack 1'", 2)
    assert 'nothing was changed' in d['m1'].sh('tercet init /srv/disk1 --zone=rack2', 1)
    m2, m3 = d.add('m2', key=True), d.add('m3', key=True)
    for bad in '', 'a,b', 'x' * 64:
        assert 'invalid zone' in m2.sh('tercet join m1 /srv/disk1 --zone=' + bad, 2)
    m2.sh('tercet join m1 /srv/disk1 --zone rack2')
    assert 'a zone of its own' not in m3.sh('tercet join m1 /srv/disk1 --zone=rack3')
    m3.mount_disk(at='/srv/disk2')
    assert 'nothing was changed' in m3.sh('tercet join m1 /srv/disk2 --zone=rack1', 1)
    assert 'zone = rack3' in m3.sh('tercet join m1 /srv/disk2 --dry-run').split('/srv/disk2')[-1]
    assert zones(d) == {'1:7201': 'rack1', '2:7201': 'rack2', '3:7201': 'rack3'}
    d.wait_healthy('m1')


@suite.step
def reads(d):
    """A near replica that stalls is rightly bypassed, as happens on a loaded test machine, so each case gets several attempts."""
    c1 = d.add('c1', key=True)
    c1.sh('tercet mount m1 {0}; head -c {1} /dev/urandom >{0}/file; sync {0}/file'.format(MOUNT, SIZE))
    checksum = c1.sh('cksum <{0}/file; umount {0}'.format(MOUNT))
    moved = read_through_new_mount(d, 'c1', checksum)
    assert moved['c1'][0] > SIZE and sum(moved[name][1] > LITTLE for name in ('m1', 'm2', 'm3')) > 1
    assert any(read_through_new_mount(d, 'm2', checksum)['m2'][0] < LITTLE for _ in range(10))
    assert any(max(moved['m1'][1], moved['m2'][1]) < LITTLE and moved['m3'][1] > SIZE
               for moved in (read_through_new_mount(d, 'c1', checksum, '-o zone=rack3') for _ in range(10)))
    read_through_new_mount(d, 'c1', checksum, '-o zone=nowhere,log=/run/mount.log')
    assert "no storage node is in this client's zone" in c1.sh('cat /run/mount.log')


@suite.step
def other_endpoints(d):
    """The machine is also recognized by its host name, a secondary address and an IPv6 address."""
    m2, checksum = d['m2'], d['c1'].sh('mount {0}; cksum <{0}/file; umount {0}'.format(MOUNT))
    addresses = ['m2', '10.202.0.22']
    m2.sh('ip addr add 10.202.0.22/24 dev eth0')
    if all(d[name].attempt('ip addr add fd00::%s/64 dev eth0 nodad' % name[1])[0] == 0 for name in ('m1', 'm2', 'm3')):
        addresses.append('[fd00::2]')
    for address in addresses + [m2.address]:
        endpoint = 'tcp://%s:7201' % address
        m2.sh("sed -i 's|tcp://.*:7201|%s|' /etc/tercet/tercet.conf; systemctl restart tercet-storage@2" % endpoint)
        wait_until(endpoint, lambda: any(node['endpoint'] == endpoint and node['state'] == 'up' for node in d.status('m1')['stores']), 60)
        assert any(read_through_new_mount(d, 'm2', checksum)['m2'][0] < LITTLE for _ in range(10)), endpoint


@suite.step
def grow_and_replace(d):
    m4 = d.add('m4', key=True)
    m4.sh('tercet join m1 /srv/disk1 --zone=rack3')
    await_status(d, 'any one machine can fail, and so can any one zone')
    d.destroy('m4')
    d.add('m5', key=True).sh('tercet join m1 /srv/disk1 --replace=m4')
    assert zones(d)['5:7201'] == 'rack3'
    assert 'a zone of its own' in d.add('m6', key=True).sh('tercet join m1 /srv/disk1')
    d['m6'].sh("sed -i 's/^zone = .*/zone = rack1/' /etc/tercet/tercet.conf; systemctl restart tercet-storage@5")
    wait_until('the new zone', lambda: zones(d)['6:7201'] == 'rack1', 60)
    await_status(d, 'any one machine can fail, and so can any one zone')


with Drill(servers=1, clients=0, init='--zone=rack1', settings='pg_count = 16') as drill:
    set_up(drill)
    reads(drill)
    other_endpoints(drill)
    grow_and_replace(drill)
