#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Drills for storage nodes that keep their journal and index on a fast device, following "An SSD in front of spinning disks" in the guide.

    test-drill-fast.py guide    the guide's commands, bad arguments, and the loss of either device
    test-drill-fast.py hosts    both devices move to other hosts with `join --replace` and `rebuild`, and a host leaves
"""
import json
import os
import sys

import suite
from cluster import wait_until
from drill import MOUNT, Drill

suite.declare('heavy', runs={'guide': '', 'hosts': ''})

PAGE, SETUP, FAILURE = 'tuning.md', 'An SSD in front of spinning disks', 'If one of the two devices fails'
CONF = '/etc/tercet/tercet.conf'


class FastDrill(Drill):
    """Every server has an SSD. m1 and m2 use theirs."""

    def set_up(self, servers, clients, init, join, settings):
        super().set_up(1, 0, '--fast=/srv/ssd', '', settings)
        self.add('m2', key=True)
        self.guide(PAGE, SETUP, blocks=[0])
        self.add('m3', key=True).sh('tercet join m1 /srv/disk1')
        self.add('c1').take_key(self['m1'].sh('tercet key add c1 2>/dev/null'))
        self['c1'].sh('tercet mount m1 ' + MOUNT)
        self.make_files()

    def add(self, name, **options):
        host = super().add(name, **options)
        if name != 'c1':
            host.sh('mkdir /srv/ssd')
            host.mount_disk(self.new_disk('512M'), '/srv/ssd')
        return host


def journals(host):
    return host.sh('find /srv -name "damaged-*" -prune -o -name journal -print | cut -d/ -f3').split()


def refuses(host, command, words, status=1):
    state = 'cat %s /run/units/*.pid 2>&1 || :' % CONF
    before, said = host.sh(state), host.sh(command, status)
    assert words in said and host.sh(state) == before, said


def bad_arguments(host):
    host.sh('mkdir "/srv/ssd/a #b"; touch /srv/ssd/file')
    for arguments, words in (('3 /srv/absent', 'No such file'), ('3 /srv/ssd/file', 'not a directory'), ('3 /opt', 'root filesystem'),
                             ('3 /tmp', 'cannot hold data'), ('3 /srv/disk1', 'need at least'), ('3 "/srv/ssd/a #b"', 'special characters'),
                             ('2 /srv/ssd', 'not on this host'), ('3 /srv/ssd --rebuild', 'has not lost')):
        refuses(host, 'tercet node fast ' + arguments, words)
    refuses(host, 'tercet node fast 3', 'NODE DIR|none', 2)
    refuses(host, 'tercet node drain 3 --dry-run', 'only to fast', 2)
    refuses(host, 'tercet node fast 3 /srv/ssd --dry-run', 'fast = /srv/ssd', 0)
    refuses(host, 'tercet join m1 /srv/disk1 --fast=/srv/ssd', 'tercet node fast 3')
    refuses(host, 'tercet join m1 /srv/disk2 --fast=/srv/absent', 'mount the fast device')
    host.sh('rm -r /srv/ssd/*')
    refuses(host, 'tercet join m1 /srv/ssd --fast=/srv/ssd', 'outside the data directory')


def guide(d):
    m1, m2, m3 = d['m1'], d['m2'], d['m3']
    assert [journals(host) for host in (m1, m2, m3)] == [['ssd'], ['ssd'], ['disk1']]
    d.start_writer()
    bad_arguments(m3)
    d.guide(PAGE, SETUP, blocks=[1])
    assert journals(m3) == ['ssd']
    assert json.loads(m3.sh('tercet node fast 3 /srv/ssd --json')) == {'node': 3, 'ok': True}
    m3.sh('mount --bind /srv/ssd /srv/disk2; tercet node fast 3 /srv/disk2')  # the same directory under another name
    d.guide(PAGE, SETUP, blocks=[2])
    assert journals(m3) == ['disk1'] and not os.listdir(m3.disks['/srv/ssd']) and 'fast' not in m3.sh('cat ' + CONF)
    d.wait_healthy('m1')

    m2.mount_disk(d.new_disk('512M'), '/srv/ssd')
    wait_until('node 2 waits', lambda: 'are missing' in m2.sh('cat /run/units/tercet-storage@2.log'))
    refuses(m2, 'tercet node fast 2 none', '--rebuild')
    refuses(m3, 'tercet node fast 3 /srv/ssd', '--force')
    d.guide(PAGE, FAILURE, blocks=[0])
    d.wait_healthy('m1')
    d.guide(PAGE, FAILURE, blocks=[1])
    assert journals(m2) == ['ssd'] and 'damaged' not in m2.sh('ls /srv/disk1')

    m2.mount_disk(at='/srv/disk2')
    m2.sh('tercet join m1 /srv/disk2 --fast=/srv/ssd')
    d.wait_healthy('m1')
    m2.mount_disk()
    wait_until('the old half is reported', lambda: 'tercet clean node 2' in m1.attempt('tercet clean')[1], 120)
    assert journals(m2) == ['ssd'] * 3
    d.wait_healthy('m1')    # It may already run the command that status suggests.
    d.guide(PAGE, FAILURE, blocks=[1])
    assert journals(m2) == ['ssd'] * 2
    m1.end()
    d.verify()


def hosts(d):
    first, second = d['m1'].disks['/srv/ssd'], d['m2'].disks['/srv/ssd']
    m4 = d.add('m4', disk=d.destroy('m2'), key=True)
    refuses(m4, 'tercet join m1 /srv/disk1 --replace=m2', 'are missing')
    m4.mount_disk(second, '/srv/ssd')
    m4.sh('tercet join m1 /srv/disk1 --replace=m2 && tercet meta backup')
    assert journals(m4) == ['ssd']

    d['c1'].end()
    m5, m6, m7 = (d.add(new, disk=d.destroy(old), key=True) for old, new in (('m1', 'm5'), ('m4', 'm6'), ('m3', 'm7')))
    m5.mount_disk(first, '/srv/ssd')
    m6.mount_disk(second, '/srv/disk2')
    rebuild = 'tercet rebuild m5,m6,m7 /srv/disk1'
    refuses(m6, rebuild, 'are missing')
    m5.sh(rebuild)
    m6.sh(rebuild + ' --fast=/srv/disk2')
    m7.sh(rebuild + ' --yes')
    assert [journals(host) for host in (m5, m6, m7)] == [['ssd'], ['disk2'], ['disk1']]
    d.add('m8', key=True).sh('tercet join m5 /srv/disk1')
    assert 'journal and index in /srv/disk2 are no longer used' in m6.sh('tercet leave')
    d['c1'].boot()
    d['c1'].sh('tercet mount m5 ' + MOUNT)
    d.verify()


def main():
    with FastDrill() as d:
        {'guide': guide, 'hosts': hosts}[sys.argv[1]](d)
    return 0


if __name__ == '__main__':
    sys.exit(main())
