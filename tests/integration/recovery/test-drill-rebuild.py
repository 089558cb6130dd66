#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Drills for "Rebuild from the data disks": all system disks are lost, and the guide's commands bring the cluster back.

    test-drill-rebuild.py moved     two disks per host, all in other hosts at other addresses
    test-drill-rebuild.py missing   the old addresses, a missing disk that turns up later, a corrupt backup and an interruption
    test-drill-rebuild.py single    only one data disk of three is left
    test-drill-rebuild.py running   the cluster is still running, at addresses that the command line does not name
"""
import glob
import json
import os
import re
import shutil
import signal
import sys

import suite
from cluster import read, wait_until, write
from drill import MOUNT, Drill, drop_log

suite.declare('heavy', runs={'moved': '', 'missing': '', 'single': '', 'running': ''})

PAGE = 'recover-metadata.md'
REBUILD = 'Rebuild from the data disks'


def fsynced(d, writer):
    """Returns a record of what the writer has fsynced so far."""
    record = d.dir + '/before-the-backup'
    write(record, ''.join(line for line in read(writer.record).splitlines(True) if line.endswith('\n')))
    return record


def back_up(d, writer):
    record = fsynced(d, writer)
    assert 'storage nodes 1, 2, 3' in d.guide('backup-and-recovery.md', 'Back up the metadata', blocks=[0], on='m1')
    return record


def lose_everything(d):
    """Returns the data disks."""
    d['c1'].end()
    return [d.destroy(name) for name in ('m1', 'm2', 'm3')]


def verify(d, record, server):
    shutil.copy(record, d.writers[0].record)  # What the writer created after the backup is not promised to survive.
    d['c1'].boot()
    d['c1'].sh('tercet mount %s %s' % (server, MOUNT))
    for checksums in d.checksums, record:
        wrong = d.wrong_files(checksums)
        assert not wrong, wrong


def in_mount(host, script):
    return host.sh('set -e; cd %s\n%s' % (MOUNT, script))


def settings(host):
    return in_mount(host, 'tercet quota list home --json | grep hard_; tercet trash keep home\n'
                          'tercet snapshot schedule planned | grep -o "keeping 4 weekly"')


def has_chunk_files(d, ino):
    return any(re.match('[0-9a-f]+-0*%x-' % ino, os.path.basename(path)) for path in glob.glob(d.pool + '/*/data/*/*'))


def moved(d):
    m1, c1 = d['m1'], d['c1']
    second = [d.new_disk() for _ in range(3)]
    for name, disk in zip(('m1', 'm2', 'm3'), second):
        d[name].mount_disk(disk, '/srv/disk2')
        d[name].sh('tercet join m1 /srv/disk2')
    d.wait_healthy('m1')
    d.make_files()
    m1.sh('tercet mount m1 ' + MOUNT)
    in_mount(m1, """mkdir home planned work scratch
        tercet quota set home --bytes=1M --files=50; tercet trash keep home 7d; tercet trash keep scratch off
        tercet snapshot schedule planned weekly=4
        echo trashed >home/trashed; echo 'as in the snapshots' >work/file; echo 'only in the snapshots' >work/old
        echo 0123456789 >changed; echo deleted >deleted; echo renamed >renamed; head -c 1048576 /dev/urandom >scratch/purged
        sync home/* work/* changed deleted renamed scratch/*
        tercet snapshot create work kept; tercet snapshot create work deleted-later
        rm home/trashed work/old; echo 'as in the backup   ' | dd of=work/file conv=notrunc,fsync; sync home work""")
    in_mount(c1, 'cksum changed scratch/purged')  # This ends m1's write leases, so the backup has the sizes of these files.
    purged = int(in_mount(m1, 'stat -c %i scratch/purged'))
    wait_until('chunk files', lambda: has_chunk_files(d, purged), 120)
    before = settings(m1)
    writer = d.start_writer()
    record = back_up(d, writer)
    in_mount(m1, """head -c 1048576 /dev/urandom >created; echo abcdefghijklmnop | dd of=changed conv=notrunc,fsync
        rm deleted scratch/purged; mv renamed elsewhere; sync created . scratch
        tercet snapshot remove work deleted-later; tercet snapshot create work taken-later; tercet quota remove home""")
    created = int(in_mount(m1, 'stat -c %i created'))
    wait_until('chunk files', lambda: has_chunk_files(d, created), 120)
    wait_until('the deleted data is gone', lambda: not has_chunk_files(d, purged), 120, 0.3)
    writer.continues()
    disks = lose_everything(d)
    for disk in disks:
        drop_log(disk)  # The changes since the backup stand for those of the last seconds.

    for name, i in ('m4', 1), ('m5', 2), ('m6', 0):  # Their first disk is the old second one, which has no backups.
        d.add(name, disk=second[i], key=name != 'm4').mount_disk(disks[i], '/srv/disk2')
    m4, hosts = d['m4'], {'m1': 'm4', 'm2': 'm5', 'm3': 'm6', 'disk1': 'disk1 /srv/disk2'}
    assert 'requires its key' in m4.sh('tercet rebuild m4,m5,m6 /srv/disk1', 1)
    m4.take_key(d.key)
    assert 'not the data directory of a storage node' in m4.sh('tercet rebuild m4,m5,m6 /mnt', 1)
    assert 'not among' in m4.sh('tercet rebuild m5,m6 /srv/disk1', 2)
    said = d.guide(PAGE, REBUILD, blocks=[0], replace=hosts)
    assert 'on: m5, m6' in said and 'found 6 data disks' in said and ' ago (' in said and 'Nothing has been restored yet' in said, said
    assert json.loads(m4.attempt('tercet status --json 2>/dev/null')[1])['leader'] is None
    assert 'has been rebuilt' in d.guide(PAGE, REBUILD, blocks=[1], replace=hosts)
    assert '/scratch/purged' in d.accept_restore('m4')
    d.wait_healthy('m4')
    verify(d, record, 'm4')

    m4.sh('tercet mount m4 ' + MOUNT)
    assert settings(m4) == before, (settings(m4), before)
    assert 'quota exceeded' in c1.sh('dd if=/dev/zero of=%s/home/big bs=1M count=3 conv=fsync' % MOUNT, 1)
    assert in_mount(m4, 'rm home/big; tercet trash restore home/trashed >/dev/null; cat home/trashed') == 'trashed\n'
    assert in_mount(c1, 'ls work/.snapshots') == 'kept\n'
    in_mount(c1, "echo 'after the rebuild  ' | dd of=work/file conv=notrunc,fsync; tercet snapshot create work new; rm work/file")
    assert in_mount(c1, 'cd work/.snapshots; cat kept/file kept/old new/file') == \
        'as in the snapshots\nonly in the snapshots\nafter the rebuild  \n'

    # What the plan and the guide say about changes after the backup.
    assert in_mount(c1, 'test ! -e created; test ! -e elsewhere; cat renamed deleted changed') == 'renamed\ndeleted\nabcdefghijk'
    in_mount(c1, 'head -c 1048576 /dev/zero | cmp - scratch/purged')
    in_mount(m4, 'cd lost+found; test $(wc -c <inode-{0}) = 1048576; tercet trash keep . off; rm inode-{0}'.format(created))
    wait_until('the data of the lost file is gone', lambda: not has_chunk_files(d, created), 120, 0.3)

    assert 'no backup is restored' in d.guide(PAGE, REBUILD, blocks=[1], replace=hosts)
    d.start_writer()
    d.destroy('m4')
    d.add('m4', disk=second[1], key=True).mount_disk(disks[1], '/srv/disk2')  # It has lost only its system disk.
    assert 'rejoin' in d.guide(PAGE, 'If a disk is missing', blocks=[0], replace={**hosts, 'On m3': 'On m4'})
    d.wait_healthy('m4')
    d.verify()


def corrupt(path):
    with open(path, 'r+b') as f:
        f.seek(os.path.getsize(path) // 2)
        f.write(b'corrupt!')


def interrupt(host, command):
    """Kills @command as soon as it has formatted this host's metadata server."""
    proc = host.start("sh -c 'echo $$ >/run/rebuild.pid; exec %s'" % command)
    log = '/proc/%d/root/run/units/tercet-meta@1.log' % host.pid
    wait_until('the load has begun', lambda: 'msg="formatted"' in read(log) or proc.poll() is not None, 120, 0.01)
    host.attempt('kill -%d $(cat /run/rebuild.pid)' % signal.SIGKILL)
    proc.communicate(timeout=120)


def missing(d):
    c1 = d['c1']
    d.make_files()
    in_mount(c1, 'mkdir work; echo one >work/file; sync work/file; tercet snapshot create work kept; tercet snapshot create work doomed')
    writer = d.start_writer()
    record = back_up(d, writer)
    in_mount(c1, 'echo x >in-the-newest; sync in-the-newest .')
    d['m1'].sh('tercet meta backup')
    wait_until('it is in the log too', lambda: d['m2'].attempt('grep -rqs in-the-newest /srv/disk1/backup-log')[0] == 0, 60)
    writer.continues()

    # Only storage node 3 learns that a snapshot is deleted, and its disk will be the missing one.
    for n in 1, 2:
        d['m%d' % n].sh('systemctl stop tercet-storage@%d' % n)
    maps = [d['m3'].disks['/srv/disk1'] + '/map.%d' % i for i in (0, 1)]
    seen = max(os.stat(path).st_mtime_ns for path in maps)
    in_mount(c1, 'tercet snapshot remove work doomed')
    wait_until('node 3 has the map', lambda: max(os.stat(path).st_mtime_ns for path in maps) > seen, 60)
    d['m3'].sh('tercet meta backup', 1)  # it has only one copy; node 3 acknowledges it long after saving the map
    disks = lose_everything(d)

    # The first disk has no backups, as if it had joined after the last one.
    shutil.rmtree(disks[0] + '/backup')
    m1, m2 = d.add('m1', disk=disks[0], key=True), d.add('m2', disk=disks[1], key=True)
    assert 'on the other hosts first' in m1.sh('tercet rebuild m1,m2 /srv/disk1', 1)
    assert '--without-quorum' in m2.sh('tercet rebuild m2 /srv/disk1 --yes', 1)
    assert 'not prepared: m1' in m2.sh('tercet rebuild m1,m2 /srv/disk1 --yes', 1)
    plan = json.loads(m1.sh('tercet rebuild m1,m2 /srv/disk1 --json'))
    assert (plan['state'], plan['missing_nodes'], plan['snapshots']) == ('planned', [3], True), plan
    newest = max(glob.glob(disks[1] + '/backup/meta-*'))
    assert newest.endswith('0%d' % plan['backup']['index'])

    corrupt(newest)
    said = d.guide(PAGE, REBUILD, blocks=[1], replace={'m1,m2,m3': 'm1,m2', '--yes': ''})
    assert 'skipping the backup' in said and 'storage node 3 is missing' in said, said
    interrupt(m1, 'tercet rebuild m1,m2 /srv/disk1 --yes')
    m1.end()
    m1.boot()
    d.guide(PAGE, REBUILD, blocks=[1], replace={'m1,m2,m3': 'm1,m2'})
    verify(d, record, 'm1')
    assert in_mount(c1, 'cat in-the-newest work/.snapshots/kept/file work/.snapshots/doomed/file') == 'x\none\none\n'

    d.start_writer()
    d.add('m3', disk=disks[2], key=True)
    assert 'rejoin' in d.guide(PAGE, 'If a disk is missing', blocks=[0])
    d.accept_restore('m1')
    d.wait_healthy('m1')
    assert not glob.glob(disks[2] + '/damaged*')
    assert in_mount(c1, 'ls work/.snapshots') == 'kept\n'
    d.destroy('m2')
    d.verify()


def single(d):
    d['m3'].sh('systemctl stop tercet-storage@3')  # Every acknowledged write is then on the disk that survives.
    d.make_files()
    writer = d.start_writer()
    record = fsynced(d, writer)
    assert 'storage nodes 1, 2.' in d['m1'].sh('tercet meta backup', 1)
    writer.continues()
    disk, copy = lose_everything(d)[0], d.new_disk()
    m1 = d.add('m1', disk=disk, key=True)
    m1.sh('cp -a /srv/disk1/. ' + copy)
    d.add('m2', disk=copy, key=True).sh('tercet rebuild m1,m2 /srv/disk1')
    assert 'are copies of one storage node' in m1.sh('tercet rebuild m1,m2 /srv/disk1 --without-quorum --yes', 1)
    d.destroy('m2')
    assert '`tercet recover`' in d.guide(PAGE, 'If a disk is missing', blocks=[1])
    d.add('m4', key=True)
    d.add('m5', key=True)
    d.guide('recover-majority.md', 'Recover from the loss of a majority')
    d.accept_restore('m1')
    d.wait_healthy('m1')
    verify(d, record, 'm1')
    d.start_writer()
    d.destroy('m1')
    d.verify()


def running(d):
    m1 = d['m1']
    d.make_files(count=5)
    m1.sh('tercet meta backup; tercet meta dump %s/dump' % d.dir)
    d.make_files('later', count=5)
    copy = d.new_disk()
    d['m3'].sh('systemctl stop tercet-storage@3; cp -a /srv/disk1/. %s; systemctl start tercet-storage@3' % copy)
    m4, rebuild = d.add('m4', disk=copy, key=True), 'tercet rebuild m4 /srv/disk1 --without-quorum'
    for command in rebuild + ' --yes', 'tercet join m1 /srv/disk1':
        assert 'is a copy of storage node 3, which is running' in m4.sh(command, 1)
    m4.sh('test ! -e /etc/tercet/tercet.conf')

    # The real disk moves, and its new host is prepared for a rebuild while the cluster is out of reach.
    m4.mount_disk(d.destroy('m3'))
    m4.sh('for i in 1 2; do ip route add blackhole 10.202.0.$i; done')
    assert 'Nothing has been restored yet' in m4.sh(rebuild)
    m4.sh('for i in 1 2; do ip route del blackhole 10.202.0.$i; done')
    assert 'the cluster is running' in m4.sh('tercet meta load %s/dump' % d.dir, 1)
    assert 'the cluster is running' in m4.sh('tercet meta recover --id=1 --yes-i-lose-data', 1)
    assert 'Nothing to recover' in m4.sh('tercet recover')
    said = m4.sh(rebuild + ' --yes')
    assert 'no backup is restored' in said, said
    m4.sh(re.search('tercet join .* --replace=.*', said).group())
    d.wait_healthy('m1')
    d.destroy('m1')
    d.verify()


def main():
    with Drill() as d:
        {'moved': moved, 'missing': missing, 'single': single, 'running': running}[sys.argv[1]](d)


main()
