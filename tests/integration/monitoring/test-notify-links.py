#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""While the link of one metadata server is half broken, the other two still send notifications."""
import contextlib
import json
import os

import suite
from cluster import read, wait_until, write
from drill import Drill

suite.declare('heavy')

TARGETS = 8  # They make the list of announced problems exceed one packet.


class Notifying(Drill):
    programs = Drill.programs + ('tercet-notify',)


def told(d, change):
    """The targets that were told of this change of storage node 2."""
    found = set()
    for i in range(TARGETS):
        for line in read('%s/told-%d' % (d.dir, i)).splitlines():
            with contextlib.suppress(ValueError):  # It is still being written.
                if any(p['code'] == 'node_down' and p['subject']['id'] == 2 for p in json.loads(line)[change]):
                    found.add(i)
    return found


def outage_is_announced(d):
    for i in range(TARGETS):
        write('%s/told-%d' % (d.dir, i), '')
    d['m2'].sh('systemctl stop tercet-storage@2')
    wait_until('the outage reaches every target', lambda: len(told(d, 'new')) == TARGETS, 180, 0.5)


def end_outage(d):
    d['m2'].sh('systemctl start tercet-storage@2')
    wait_until('its end reaches every target', lambda: len(told(d, 'resolved')) == TARGETS, 180, 0.5)


@suite.case
def large_packets(d):
    d.on_switch('ip link set port3 mtu 1500')
    outage_is_announced(d)
    d.on_switch('ip link set port3 mtu 9000')
    end_outage(d)
    print('ok: one server loses large packets')


@suite.case
def one_direction(d):
    d['m3'].sh('ip route add blackhole %s' % d['m1'].address)
    outage_is_announced(d)
    d['m3'].sh('ip route del blackhole %s' % d['m1'].address)
    end_outage(d)
    print('ok: what one server sends to another is lost')


def main():
    with Notifying(clients=0) as d:
        # The commands fail on m3, so every message must come from one of the others.
        for i in range(TARGETS):
            write('%s/tell-%d' % (d.dir, i), '#!/bin/sh\n[ $(hostname) != m3 ] && printf "%%s\\n" "$(cat)" >>%s/told-%d\n' % (d.dir, i))
            os.chmod('%s/tell-%d' % (d.dir, i), 0o755)
        write(d.dir + '/targets', ''.join(f'[t{i}]\ncommand = {d.dir}/tell-{i}\nformat = json\ndelay = 2s\n' for i in range(TARGETS)))
        for host in d.hosts.values():
            host.sh('ip link set eth0 mtu 9000 gso_max_segs 1; install -m 600 %s/targets /etc/tercet/notify.conf' % d.dir)
            d.on_switch('ip link set port%s mtu 9000' % host.address.split('.')[-1])
        d['m1'].attempt('tercet meta transfer 1')
        outage_is_announced(d)
        end_outage(d)
        large_packets(d)
        one_direction(d)


main()
