#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Drills for recoveries that replace no server, such as from a failed disk. After the guide's commands, all files must be intact.

    test-drill-disks.py replace | corrupt | power | lost-key
"""
import glob
import os
import sys

import suite
from cluster import wait_until
from drill import Drill

suite.declare('heavy', runs={'replace': '', 'corrupt': '', 'power': '', 'lost-key': ''})

SERVERS = 'm1', 'm2', 'm3'


def replace():
    """A storage node's disk is swapped, then replaced by one at another path, and then a metadata server gets a new disk."""
    section = 'operating.md', 'Replace a disk'
    with Drill() as d:
        d.make_files()
        writer = d.start_writer()
        for same_path in True, False:
            old = d.status('m1')['stores'][1]['store']
            if same_path:
                d['m1'].sh('tercet node maintenance 2 on')  # It then needs the command's confirmation.
                d.guide(*section, blocks=[1])
                d['m2'].mount_disk()
                writer.continues()
                d.guide(*section, blocks=[2])
                d['m1'].sh('tercet node maintenance 2 off')
            else:
                d['m2'].mount_disk(at='/srv/disk2')
                d.guide(*section, blocks=[0])
            wait_until('the old disk is forgotten', lambda: old not in [node['store'] for node in d.status('m1')['stores']], 120)
            d.wait_healthy('m1')
        d.guide(*section, blocks=[3])
        d['m3'].mount_disk(at='/var/lib/tercet')
        d.guide(*section, blocks=[4])
        wait_until('it has been rebuilt', lambda: d['m3'].attempt('tercet ok-to-stop m1')[0] == 0, 120)
        d.destroy('m1')
        d.verify()


def corrupt():
    """Every block of one node's data files is damaged."""
    with Drill() as d:
        d.make_files()
        d.start_writer()
        files = []

        def flushed():
            files[:] = [path for path in glob.glob(d['m2'].disks['/srv/disk1'] + '/data/**', recursive=True)
                        if os.path.isfile(path) and os.path.getsize(path) >= 1 << 20]
            return files
        wait_until('the node has written its chunks', flushed, 120)
        for path in files:
            with open(path, 'r+b') as f:
                for at in range(100, 1 << 20, 1 << 16):
                    f.seek(at)
                    f.write(b'corrupt')
        d['m1'].sh('tercet mount m2 /mnt/tercet; mkdir /mnt/tercet/home')
        d.guide('operating.md', 'Scrubbing and corruption', on='m1')
        wait_until('the repair is reported', lambda: d.status('m1')['stores'][1]['scrub']['repaired'], 60)
        d.destroy('m1')
        d.verify()


def power():
    """A planned reboot of one server, and then a power failure of all hosts."""
    section = 'operating.md', 'Stop and start servers'
    with Drill() as d:
        d.make_files()
        writer = d.start_writer()
        d.guide(*section, blocks=[0], on='m1')
        d['m2'].end()
        writer.continues()
        d['m2'].boot()
        d.guide(*section, blocks=[1], on='m1')
        d.wait_healthy('m1')
        for name in ('c1',) + SERVERS:
            d[name].end()
        for name in 'c1', 'm3', 'm1', 'm2':
            d[name].boot()
        d.wait_healthy('m1')
        d.verify()


def lost_key():
    with Drill() as d:
        d.make_files()
        d.start_writer()
        for name in SERVERS:
            d[name].sh('rm /etc/tercet/key')
        d.guide('security.md', 'Replace a lost cluster key')
        assert d['m2'].sh('cat /etc/tercet/key') != d.key
        d.verify()


{'replace': replace, 'corrupt': corrupt, 'power': power, 'lost-key': lost_key}[sys.argv[1]]()
