#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Follows a cluster with a storage class through its life, with its owner's commands, on servers with two small ext4 disks each.

  life        Three servers that are 90% full get a class. They then lose a disk, fragments and the power, grow to five servers, change
              the code, retire a server, and are rebuilt from their data disks.
  old-backup  After the migration and a lost disk, the only metadata that is left is a backup that predates the class.

A client writes files and commits to a database meanwhile. After each step, a new mount verifies them, and all snapshots and clones.
"""
import argparse
import fcntl
import itertools
import json
import math
import os
import random
import shutil
import struct
import time

import suite
from cluster import is_ongoing, read, sh, skip, wait_until
from drill import MOUNT, Drill, Writer, drop_log
from fragments import allocated, fragment_files, read_stripes, replica_bytes

suite.declare('heavy long', runs={'': '', 'old-backup': ''})

MIB = 1 << 20
DISKS = '/srv/disk1 /srv/disk2'
SHUTDOWN, WITHOUT_FLUSHING = 0x8004587d, struct.pack('I', 2)  # EXT4_IOC_SHUTDOWN

# Each transaction moves money between accounts and counts itself. The record has the count after each commit.
BANK = '''
import os, random, sqlite3, sys, time
db, record = sqlite3.connect(os.path.dirname(sys.argv[1]) + '/data/bank'), open(sys.argv[2], 'a', buffering=1)
while not os.path.exists(sys.argv[2] + '.stop'):
    with db:
        for amount in 100, -100:
            db.execute('update accounts set money = money + ? where rowid = ?', (amount, random.randint(1, 1000)))
        (count,), = db.execute('update commits set count = count + 1 returning count')
    print(count, file=record)
    time.sleep(0.25)
'''
NEW_BANK = '''create table commits as select 0 as count; create table accounts as select 0 as money, hex(randomblob(1500))
    from generate_series(1, 1000)'''
AUDIT = 'pragma integrity_check; select sum(money) from accounts; select count from commits'


class Story(Drill):
    def __init__(self, options):
        self.long, self.random = options.long, random.Random(options.seed)
        self.disk_mib, self.file_mib, self.patience = (1024, 64, 1800) if self.long else (320, 8, 300)
        self.banks = []
        super().__init__(settings='' if self.long else 'pg_count = 64')

    def new_ext4(self):
        disk = self.new_disk('1M')
        sh('umount {0} && mkfs.ext4 -q -b 4096 {0}.image {1}M && mount -o loop,discard {0}.image {0}'.format(disk, self.disk_mib))
        return disk

    def add(self, name, disks=None, key=False):
        if name.startswith('c'):
            return super().add(name)
        first, second = disks or (self.new_ext4(), self.new_ext4())
        host = super().add(name, disk=first, key=key)
        host.mount_disk(second, '/srv/disk2')
        return host

    def servers(self):
        return sorted(name for name in self.hosts if name.startswith('m'))

    def disks(self):
        return {disk: disk for name in self.servers() for disk in self[name].disks.values()}

    def admin(self, command, on='m1'):
        return self[on].sh('tercet ' + command, timeout=self.patience)

    def client(self, command):
        return self['c1'].sh('set -e; cd %s; %s' % (MOUNT, command), timeout=self.patience)

    def record(self, *directories):
        with open(self.checksums, 'a') as f:
            f.write(self.client('sync -f .; for f in $(find %s -type f ! -path data/bank); do echo $PWD/$f $(stat -c %%s $f) '
                                '$(sha256sum <$f | cut -c-64); done' % ' '.join(directories)))

    def write_noise(self, path, mib, at_mib=0):
        self.client('mkdir -p %s; dd if=/dev/urandom of=%s bs=1M count=%d seek=%d conv=fsync,notrunc'
                    % (os.path.dirname(path), path, mib, at_mib))

    def start_writers(self):
        self.banks.append(Writer(self['c1'], 'bank%d' % len(self.banks), BANK))
        self.start_writer()

    def stop_writers(self):
        for writer in self.banks + self.writers:
            writer.stop()

    def verify(self):
        self.stop_writers()
        super().verify()
        committed = max((int(count) for bank in self.banks for count in read(bank.record).split()), default=0)
        verdict, money, count = self.client('sqlite3 data/bank "%s"' % AUDIT).split()
        assert (verdict, money) == ('ok', '0') and int(count) >= committed, (verdict, money, count, committed)

    def until(self, what, condition, every=0.5):
        try:
            return wait_until(what, condition, self.patience, every)
        except TimeoutError:
            print(self['m1'].attempt('tercet status; tercet class list; tercet node list')[1])
            raise

    def healthy(self):
        def problems():
            return json.loads(self['m1'].attempt('tercet status --json')[1])['problems']
        self.until('a healthy cluster', lambda: not any(map(is_ongoing, problems())))

    def migrate(self, directory):
        """The disks must confirm what the command says."""
        self.admin('class set archive %s/%s --wait' % (MOUNT, directory))
        inodes = [int(inode) for inode in self.client('find %s -name "large*" -printf "%%i "' % directory).split()]
        assert inodes
        self.until('the replicas give up their bytes', lambda: not any(replica_bytes(self.disks(), inode) for inode in inodes))

    def stripes_are_complete(self):
        return all(stripe.is_complete() for stripe in read_stripes(fragment_files(self.disks())))


def make_data(d):
    """The snapshot, the clone and the live file each have blocks of their own."""
    for name in d.servers():
        d.admin('join m1 /srv/disk2', on=name)
    d.healthy()
    d.admin('mount m1 ' + MOUNT)
    d.make_files('data/small')
    d.write_noise('data/set/large', 2 * d.file_mib + 1)
    d.client('tar -cf data/set/source.tar -C /usr/include rocksdb; sqlite3 data/bank "%s"' % NEW_BANK)
    d.client('tercet snapshot create data first; tercet clone data/set data/clone')
    d.write_noise('data/set/large', 2, at_mib=1)
    d.write_noise('data/clone/large', 2, at_mib=7)
    d.record('data/set', 'data/clone', 'data/.snapshots/first')


def fill(d):
    """df lags behind the writes, so each round takes only a part of what it shows."""
    def lacking_mib():
        time.sleep(2)
        used, available = map(int, d.client('df --output=used,avail -m . | tail -1').split())
        return 0.9 * (used + available) - used
    numbers = itertools.count()
    while (mib := lacking_mib()) > 0:
        d.write_noise('data/bulk/large%d' % next(numbers), math.ceil(0.7 * mib))
    d.record('data/bulk')
    print(d.client('df -h .') + sh('df -h ' + ' '.join(d.disks())))


def add_class(d):
    before = replica_bytes(d.disks())
    assert '4+2' in (said := d.admin('class add archive --dry-run')), said
    d.admin('class add archive --code=4+2 --after=2s')
    d.migrate('data')
    d.until('the space is free', lambda: replica_bytes(d.disks()) + allocated(f.path for f in fragment_files(d.disks())) < 0.6 * before)
    print(d.admin('class list'))


def delete_bulk(d):
    """The short form continues with little data."""
    d.client('tercet trash keep data/bulk off; rm -r data/bulk')
    sh('sed -i /bulk/d ' + d.checksums)


def lose_disk(d):
    node = d['m2'].sh('ls /etc/test-units | grep storage | head -1').strip()
    before = {store['store'] for store in d.status('m1')['stores']}
    d['m2'].sh('systemctl stop ' + node)
    old = d['m2'].mount_disk(d.new_ext4())
    sh('umount -l {0}; rm {0}.image'.format(old))
    d['m2'].sh('systemctl start ' + node)
    d.until('the old disk is forgotten', lambda: before - {store['store'] for store in d.status('m1')['stores']})
    d.healthy()
    d.until('complete stripes', d.stripes_are_complete)


def corrupt_fragments(d):
    """Two fragments of each stripe of a file are damaged, which is all that the code tolerates. It is read before the scrub."""
    def fragments():
        return [file for file in fragment_files(d.disks()) if file.key.inode == inode]

    def contents():
        return {stripe.key: stripe.fragments for stripe in read_stripes(fragments())}
    inode = int(d.client('stat -c %i data/set/large'))
    before = contents()
    assert before
    for key in sorted(before):
        for file in d.random.sample([file for file in fragments() if file.key == key], 2):
            with open(file.path, 'r+b') as f:
                f.seek(d.random.randrange(os.path.getsize(file.path) // 2))
                f.write(b'corrupt')
    d.verify()
    d.admin('scrub')
    d.until('the repair of the fragments', lambda: contents() == before)
    d.healthy()


def cut_power(d):
    """All data disks lose what was not synced, when the replicas of a new file have begun to give up their bytes."""
    d.write_noise('later/large', 4 * d.file_mib)
    d.record('later')
    inode = int(d.client('stat -c %i later/large'))
    whole = replica_bytes(d.disks(), inode)
    threshold = whole * d.random.uniform(0.6, 0.95)
    d.admin('class set archive %s/later' % MOUNT)
    d.until('the migration', lambda: replica_bytes(d.disks(), inode) < threshold, 0.01)
    for disk in d.disks():
        fd = os.open(disk, os.O_RDONLY)
        fcntl.ioctl(fd, SHUTDOWN, WITHOUT_FLUSHING)
        os.close(fd)
    for host in d.hosts.values():
        host.end()
    for disk in d.disks():
        sh('umount ' + disk)
        d.until('the release of the disk', lambda: not sh('losetup -j %s.image' % disk))
        sh('mount -o loop,discard {0}.image {0}'.format(disk))
    print('the power failed with %.0f%% of the file still replicated' % (100 * replica_bytes(d.disks(), inode) / whole))
    for host in d.hosts.values():
        host.boot()
    for name in 'm1', 'c1':
        d[name].sh('mount ' + MOUNT)
    d.migrate('later')
    d.healthy()


def add_servers(d):
    for name in 'm4', 'm5':
        d.add(name, key=True).sh('tercet join m1 ' + DISKS)
    d.until('fragments on every disk', lambda: {file.disk for file in fragment_files(d.disks())} == set(d.disks()))
    d.healthy()


def change_code(d):
    old = {file.key.layout for file in fragment_files(d.disks())}
    d.admin('class edit archive --code=5+2 --wait')
    d.until('the removal of the old layout', lambda: len(d.status('m1')['layouts']) == 1)
    stripes = read_stripes(fragment_files(d.disks()))
    assert not old & {stripe.key.layout for stripe in stripes} and max(stripe.k for stripe in stripes) == 5


def drain_server(d):
    d.admin('leave', on='m4')
    assert not (left := fragment_files(d['m4'].disks)), left
    d.destroy('m4')
    d.healthy()


def back_up(d):
    d.admin('meta backup')
    shutil.copytree(d['m1'].disks['/srv/disk1'] + '/backup', d.dir + '/backup')


def rebuild(d):
    """All servers lose their system disks. After back_up(), the data disks also lose the shipped log and all later backups."""
    d.stop_writers()
    d['c1'].sh('umount ' + MOUNT)
    d.admin('meta backup')
    disks = {name: list(d[name].disks.values()) for name in d.servers()}
    for name in disks:
        d.destroy(name)
    for name in disks:
        for disk in disks[name] if os.path.exists(d.dir + '/backup') else ():
            drop_log(disk, backups=True)
            shutil.copytree(d.dir + '/backup', disk + '/backup')
        d.add(name, disks[name], key=True)
    command = 'rebuild %s %s' % (','.join(disks), DISKS)
    for name in [name for name in disks if d[name].attempt('tercet ' + command)[0] != 0]:  # A host without a backup needs the others.
        d.admin(command, on=name)
    d.admin(command + ' --yes')
    d.accept_restore('m1')
    d.admin('mount m1 ' + MOUNT, on='c1')
    assert d.status('m1').get('deletions_paused')
    print(d.admin('class resume --yes'))
    for _ in range(2):
        d.admin('scrub')
    d.admin('damaged list')
    d.healthy()


PLOTS = {
    'life': [make_data, fill, add_class, delete_bulk, lose_disk, corrupt_fragments, cut_power, add_servers, change_code, drain_server,
             rebuild],
    'old-backup': [make_data, back_up, add_class, lose_disk, rebuild],
}
WITH_WRITERS = add_class, lose_disk, cut_power, add_servers, change_code, drain_server


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('plot', nargs='?', choices=PLOTS, default='life')
    parser.add_argument('--long', action='store_true', help='use disks of 1 GiB and the default number of groups, and keep all data')
    parser.add_argument('--seed', type=int, default=1, help='chooses the corruption and the moment of the power cut')
    options = parser.parse_args()
    if not os.path.exists('/dev/loop-control'):
        skip('there are no loop devices', machine=True)
    with Story(options) as d:
        for step in PLOTS[options.plot]:
            if step is delete_bulk and options.long:
                continue
            began = time.monotonic()
            if options.plot == 'life' and step in WITH_WRITERS:
                d.start_writers()
            step(d)
            d.verify()
            print('ok: %s, %.0f s' % (step.__name__, time.monotonic() - began), flush=True)


main()
