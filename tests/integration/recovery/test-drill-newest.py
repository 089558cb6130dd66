#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Every restore uses the newest metadata that exists anywhere (PROTOCOL 17.8). No backup is taken by hand in these drills.

    test-drill-newest.py lost          `rebuild`, `meta load` of an old dump, and `recover` from a server that was behind
    test-drill-newest.py rolled-back   all system disks return to an earlier image
"""
import glob
import json
import os
import sys

import suite
from advice import cures
from cluster import sh, wait_until
from drill import MOUNT, Drill, python

suite.declare('heavy', runs={'lost': '', 'rolled-back': ''})

PAGE = 'recover-metadata.md'
SERVERS = ('m1', 'm2', 'm3')
CHANGES = '''
import os, sqlite3, sys
os.chdir(sys.argv[1])
name = sys.argv[2]
db = sqlite3.connect('accounts.db')
db.execute('create table if not exists t(a)')
db.executemany('insert into t values(?)', [(name * 20,)] * 500)
db.commit()
db.close()
os.mkdir(name)
for i in range(12):
    with open('%s/%d' % (name, i), 'wb') as f:
        f.write(os.urandom(20000))
os.truncate(name + '/0', 5000)
os.rename(name + '/1', name + '/renamed')
os.link(name + '/2', name + '/linked')
os.unlink(name + '/3')
os.chown(name + '/4', 1000, 1000)
for i in range(int(sys.argv[3])):
    os.setxattr(name + '/5', 'user.large', bytes([i % 256]) * 60000)
'''
DESCRIBE = ('cd %s; find . -path ./lost+found -prune -o ! -name . -printf "%%p %%i %%n %%s %%m %%U %%T@\\n" | sort; '
            'find . -type f | sort | xargs sha256sum; getfattr -Rd . | sha256sum' % MOUNT)


def change(d, name, large=0):
    """Returns a description of all files, once the storage nodes have the log that leads to them."""
    c1 = d['c1']
    c1.sh(python(CHANGES, MOUNT, name, large))
    c1.sh('umount {0}; mount {0}; mkdir {0}/{1}-is-complete; sync {0}'.format(MOUNT, name))
    state = c1.sh(DESCRIBE)
    c1.sh('umount ' + MOUNT)
    for host in SERVERS:
        wait_until('the log is on ' + host, lambda: d[host].attempt('grep -rqs %s-is-complete /srv/disk1/backup*' % name)[0] == 0, 60)
    return state


def check(d, state):
    d['c1'].sh('mount ' + MOUNT)
    assert d['c1'].sh(DESCRIBE) == state, (d['c1'].sh(DESCRIBE), state)


def corrupt_log(disk):
    """Damages the first record of the largest segment, so the replay has to continue from another node."""
    with open(max(glob.glob(disk + '/backup-log/log-*'), key=os.path.getsize), 'r+b') as f:
        f.seek(60)
        f.write(b'corrupt!')


def lost(d):
    d.wait_healthy('m1')
    wait_until('status shows the log', lambda: 'up to date on 3 storage nodes' in d['m1'].attempt('tercet status')[1], 60, 0.3)
    state = change(d, 'first', large=100)  # This fills more than one segment, with batches of the largest size.
    disks = {name: d.destroy(name) for name in SERVERS}
    corrupt_log(disks['m1'])
    for name, disk in disks.items():
        d.add(name, disk=disk, key=True)
    said = d.guide(PAGE, 'Rebuild from the data disks')
    assert 'cannot be restored' not in said, said
    d.wait_healthy('m1')
    check(d, state)

    d['m1'].sh('tercet meta dump /var/backups/dump')
    state = change(d, 'second')
    for name in SERVERS:
        d[name].sh('systemctl stop tercet-meta@{0}; find /var/lib/tercet/meta-{0} -mindepth 1 -delete'.format(name[1]))
    for name in SERVERS:
        d[name].sh('systemctl start tercet-meta@' + name[1])
    assert 'which is loaded instead' in d['m1'].sh('tercet meta load /var/backups/dump')
    d.wait_healthy('m1')
    check(d, state)

    d['m1'].sh('systemctl stop tercet-meta@1')
    state = change(d, 'third')
    for name in 'm2', 'm3':
        d[name].sh('systemctl stop tercet-meta@' + name[1])
    d['m1'].sh('systemctl start tercet-meta@1')
    assert 'newer than this server' in d['m1'].sh('tercet recover --yes-i-lose-data')
    check(d, state)
    assert d['m1'].sh('ls /var/lib/tercet/meta-1/superseded | cut -d- -f1') == 'kv\nlog\n'


def restart_all(d, while_off):
    for name in SERVERS:
        d[name].sh('systemctl stop tercet-meta@' + name[1])
    for name in SERVERS:
        d[name].end()
        while_off(d[name])
    for name in SERVERS:
        d[name].boot()


def rolled_back(d):
    m1, images = d['m1'], {name: d.new_disk() for name in SERVERS}
    change(d, 'first')
    restart_all(d, lambda host: sh('cp -a %s/. %s' % (host.system, images[host.name])))
    d.wait_healthy('m1')
    d['c1'].sh('mount ' + MOUNT)
    state = change(d, 'second')
    restart_all(d, lambda host: setattr(host, 'system', images[host.name]))

    wait_until('status objects', lambda: 'Data is unavailable: the metadata is out of date' in m1.attempt('tercet status')[1], 60, 0.3)
    problems = [p for p in json.loads(m1.sh('tercet status --json', 1))['problems'] if p['severity'] != 'info']
    assert len(problems) == 1 and '`tercet recover`' in problems[0]['cure'], problems
    assert 'out of date' in m1.sh('tercet rebuild m1,m2,m3 /srv/disk1 --yes', 1)
    m1.sh('tercet meta dump /var/backups/outdated')
    m1.sh('tercet recover --yes-i-lose-data', 1)  # The other two still run.

    heading = 'If the system disks were rolled back'

    def follow(advice):
        advice.says('stop all metadata servers but one')
        d.guide(PAGE, heading, blocks=[0])
        wait_until('the plan', lambda: 'The recovery will' in m1.attempt(advice.command())[1], 60, 0.3)
        d.guide(PAGE, heading, blocks=[1])
    cures('metadata_outdated', m1, follow)
    for n in '2', '3':
        d.guide(PAGE, heading, blocks=[2], replace={'m2': 'm' + n, '2': n})
    d.wait_healthy('m1')
    check(d, state)
    d.make_files(count=6)
    d.destroy('m1')
    d.verify()


def main():
    with Drill() as d:
        {'lost': lost, 'rolled-back': rolled_back}[sys.argv[1]](d)


main()
