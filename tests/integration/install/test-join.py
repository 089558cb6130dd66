#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests servers with several disks, and joins during which the leader fails or another server takes the ID."""
import json

import suite
from cluster import wait_until
from drill import MOUNT, Drill

suite.declare('heavy')

SERVERS = 'm1', 'm2', 'm3'
# Holds up the start of each storage node while /run/hold exists.
GATE = '''mkdir -p /run/gate; cat >/run/gate/systemctl <<'END'
#!/bin/sh
case "$*" in *enable*storage@*) [ -e "/etc/test-units/$4" ] || { touch /run/held; while [ -e /run/hold ]; do sleep 0.1; done; } ;; esac
exec /usr/sbin/systemctl "$@"
END
chmod +x /run/gate/systemctl; touch /run/hold; rm -f /run/held'''


class Fresh(Drill):
    def set_up(self, *_):
        for name in SERVERS:
            self.add(name)
            for n in 2, 3:
                self[name].sh('mkdir -p /srv/disk%d' % n)
                self[name].mount_disk(at='/srv/disk%d' % n)


@suite.case
def several_disks():
    """The first server alone has enough disks for the placement groups, whose replicas must still end up on three servers."""
    disks = '/srv/disk1 /srv/disk2 /srv/disk3'
    with Fresh() as d:
        m1, m2, m3 = (d[name] for name in SERVERS)
        m1.sh('touch /srv/disk3/letter')
        assert 'it contains letter' in m1.sh('tercet init ' + disks, 1) and 'given twice' in m1.sh('tercet init /srv/disk1 /srv/disk1/', 2)
        m1.sh('rm /srv/disk3/letter')
        planned = json.loads(m1.sh('tercet init --dry-run --json ' + disks))['text']
        m1.sh('test ! -e /etc/tercet')

        said = m1.sh('tercet init ' + disks)
        assert '2 more servers' in said and 'can lose them' in said and ':7203 (/srv/disk3)' in said, said
        assert m1.sh('cat /etc/tercet/tercet.conf') == planned and m1.sh('tercet init ' + disks) == said
        assert [disk['node'] for disk in json.loads(m1.sh('tercet init --json ' + disks))['storage']] == [1, 2, 3]
        for host in m2, m3:
            host.sh('ssh m1 cat /etc/tercet/key | tercet key install')
        said = m2.sh('tercet join m1 /srv/disk1 /srv/disk2')
        assert '1 more server is' in said and 'can lose them' in said, said
        m1.sh('tercet status', 1)
        m2.sh('tercet mount m1 ' + MOUNT)
        d.make_files(on='m2')

        said = m3.sh('tercet join m1 ' + disks)
        assert 'The cluster is ready' in said, said
        d.destroy('m1')
        d.make_files('later', on='m2')
        d.verify(on='m2')


def held_join(host, disks):
    """Starts a join, and returns when it has chosen its IDs."""
    host.sh(GATE)
    join = host.start('PATH=/run/gate:$PATH; echo $$ >/run/join.pid; exec tercet join m1 ' + disks)
    wait_until('the join has planned', lambda: host.attempt('test -e /run/held')[0] == 0, 120)
    return join


def nodes(host):
    """The IDs of the storage nodes that run there, which must also be those that start at boot."""
    running = host.sh("ps -eo args | sed -n 's/^[^ ]*tercet-storage .*--id=//p' | sort -n").split()
    assert running == host.sh("ls /etc/test-units | sed -n 's/^tercet-storage@//p' | sort -n").split()
    return [int(n) for n in running]


def contested_ids(interrupt):
    with Drill(clients=0) as d:
        m1, m2, m3 = (d[name] for name in SERVERS)
        for host in m2, m3:
            host.sh('mkdir /srv/disk3')
            host.mount_disk(at='/srv/disk2')
            host.mount_disk(at='/srv/disk3')

        # Another server takes the ID, and then the only server that the command was told of fails.
        join = held_join(m2, '/srv/disk2')
        m3.sh('tercet join m1 /srv/disk2')
        m1.sh('systemctl stop tercet-meta@1')
        m2.sh('rm /run/hold')
        said = join.communicate(timeout=300)[0]
        assert join.returncode == 0 and 'storage node 5 ' in said and nodes(m2) == [2, 5], said
        m1.sh('systemctl start tercet-meta@1')

        # Without a quorum, the command cannot learn that its ID is taken.
        join = held_join(m2, '/srv/disk3')
        m3.sh('tercet join m1 /srv/disk3')
        m1.sh('systemctl stop tercet-meta@1')
        m3.sh('systemctl stop tercet-meta@3')
        wait_until('no leader', lambda: not json.loads(m2.attempt('tercet status --json 2>/dev/null')[1]).get('leader'), 120)
        m2.sh('rm /run/hold')
        wait_until('the daemon runs', lambda: m2.attempt('systemctl is-active tercet-storage@6')[0] == 0, 120)
        if interrupt:
            m2.sh('kill $(cat /run/join.pid)')
        said = join.communicate(timeout=300)[0]
        assert join.returncode != 0 and ('interrupted' if interrupt else 'storage node 6 was stopped') in said, said
        assert nodes(m2) == [2, 5]
        m1.sh('systemctl start tercet-meta@1')
        m3.sh('systemctl start tercet-meta@3')
        m2.sh('tercet join m1 /srv/disk3')
        assert nodes(m2) == [2, 5, 7] and nodes(m3) == [3, 4, 6]
        d.wait_healthy('m1')


@suite.case
def failed_join():
    contested_ids(interrupt=False)


@suite.case
def interrupted_join():
    contested_ids(interrupt=True)


several_disks()
failed_join()
interrupted_join()
