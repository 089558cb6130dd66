#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Drills for the commands that refuse to lower the promise of a storage class (PROTOCOL 6.14). Each server has two disks.

    test-drill-promises.py leave    servers are replaced and leave, also while another is down
    test-drill-promises.py fast     two nodes come to share an SSD
"""
import os
import shutil
import sys
from typing import Any

import suite
from cluster import sh, skip, wait_until
from drill import MOUNT, Drill, Host

suite.declare('heavy', runs={'leave': '', 'fast': ''})

PARTITION_SECTORS = 2000000


class CodedDrill(Drill):
    """All files have the code 4+2."""

    def __init__(self, servers: int) -> None:
        super().__init__(servers=servers, settings='pg_count = 8')

    def new_disk(self, size: str = '32G') -> Any:
        """On small disks, the journals make the servers unequal."""
        return super().new_disk(size)

    def encode(self) -> None:
        for name, host in self.hosts.items():
            if name != 'c1':
                host.mount_disk(at='/srv/disk2')
                host.sh('tercet join m1 /srv/disk2')
        self.wait_healthy('m1')
        self.make_files()
        self['m1'].sh('tercet class add archive --code=4+2 --after=0 && tercet mount m1 ' + MOUNT)
        self['m1'].sh('tercet class set archive {0} --wait && umount {0}'.format(MOUNT))
        self.wait_healthy('m1')


def refuses(host: Host, command: str, words: str) -> None:
    state = 'cat /etc/tercet/tercet.conf /run/units/*.pid'
    before, said = host.sh(state), host.sh(command, 1, 60)
    assert words in said and 'nothing was changed' in said and host.sh(state) == before, said


def leave() -> None:
    with CodedDrill(7) as d:
        d.encode()
        d.destroy('m6')
        wait_until('the nodes of m6 are down', lambda: d['m1'].attempt('tercet node list')[1].count(' down ') == 2, 60, 0.5)
        refuses(d['m7'], 'tercet leave --survive=1', 'while other storage nodes are down')
        d.add('m8', key=True).sh('tercet join m1 /srv/disk1 --replace=m6')
        d.wait_healthy('m1')
        d['m8'].sh('tercet leave')
        refuses(d['m7'], 'tercet leave', '`tercet leave --survive=1`')
        refuses(d['m7'], 'tercet leave --survive=2', '1 machine instead of 2')
        d['m7'].sh('tercet leave --survive=1')
        d.wait_healthy('m1')
        d.verify()


def add_partitions(d: Drill, host: Host) -> None:
    """Mounts two partitions of one disk at /srv/ssd1 and /srv/ssd2."""
    device = sh('truncate -s 2G {0} && losetup --find --show --partscan {0}'.format(d.new_disk() + '/image')).strip()
    try:
        for i in 1, 2:
            disk, partition = d.new_disk(), f'{device}p{i}'
            sh(f'addpart {device} {i} {2048 + (i - 1) * PARTITION_SECTORS} {PARTITION_SECTORS}')
            sh(f'mkfs.ext4 -q {partition} && mount {partition} {disk}')
            host.sh(f'mkdir /srv/ssd{i}')
            host.mount_disk(disk, f'/srv/ssd{i}')
    finally:
        sh('losetup --detach ' + device)  # It stays until the last partition is unmounted.


def fast() -> None:
    if not all(map(shutil.which, ('losetup', 'addpart', 'mkfs.ext4'))):
        skip('losetup, addpart or mkfs.ext4 is missing')
    if not os.path.exists('/dev/loop-control'):
        skip('there are no loop devices', machine=True)
    with CodedDrill(3) as d:
        m3 = d['m3']
        d.encode()
        add_partitions(d, m3)
        m3.sh('tercet node fast 3 /srv/ssd1')
        d.wait_healthy('m1')
        for arguments in '/srv/ssd1', '/srv/ssd2', '/srv/ssd2 --force', '/srv/ssd2 --survive=2':
            refuses(m3, 'tercet node fast 6 ' + arguments, '1 disk instead of 2')
        for n in 1, 2:
            d[f'm{n}'].sh(f'systemctl stop tercet-meta@{n}')
        wait_until('no leader', lambda: 'no metadata leader' in m3.attempt('tercet node fast 6 /srv/ssd2 --force')[1])
        refuses(m3, 'tercet node fast 6 /srv/ssd2 --force', 'no metadata leader')
        for n in 1, 2:
            d[f'm{n}'].sh(f'systemctl start tercet-meta@{n}')
        d.wait_healthy('m1')

        m3.sh('mkdir /srv/ssd3')
        m3.mount_disk(at='/srv/ssd3')
        m3.sh('tercet node fast 6 /srv/ssd3')
        d.wait_healthy('m1')
        m3.mount_disk(at='/srv/ssd3')
        wait_until('node 6 waits', lambda: 'are missing' in m3.sh('cat /run/units/tercet-storage@6.log'))
        refuses(m3, 'tercet node fast 6 /srv/ssd2 --rebuild', '--survive=1')
        m3.sh('tercet node fast 6 /srv/ssd2 --rebuild --survive=1')
        advice = 'tercet class edit archive --survive=1'
        wait_until('status advises', lambda: advice in m3.attempt('tercet status')[1], 60, 0.5)
        m3.sh(advice)
        d.wait_healthy('m1')
        d.verify()


{'leave': leave, 'fast': fast}[sys.argv[1]]()
