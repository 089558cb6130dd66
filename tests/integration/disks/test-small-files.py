#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Flips a bit in, empties and deletes each small file in the directories of both kinds of daemon, while another server is down.

The test finds the files itself, and fails for one that has no row in its tables. A daemon must never move its files aside meanwhile.
"""
import fnmatch
import glob
import os
import shutil
import sys

import suite
from cluster import Cluster, need_fuse, read, wait_until, write

suite.declare('heavy ram')

SERVES = 'serves'  # The daemon starts, and its vote counts.
UNNEEDED = 'unneeded'  # The same, although the file is not written again.
WAITS = 'waits'  # It cannot tell what it has lost. It serves again once the file is readable.
BULK = 'bulk'  # The file holds data or reserves space, and other tests corrupt it.

DATABASE = {'FORMAT': SERVES, 'CURRENT': SERVES, 'IDENTITY': SERVES, 'LOCK': SERVES, 'LOG*': SERVES, 'OPTIONS-*': SERVES, '*.log': SERVES,
            '*.sst': BULK}
STORAGE = {
    'lock': SERVES, 'identity.[01]': SERVES, 'map.[01]': SERVES, 'joined.[01]': SERVES, 'disk-kind.[01]': SERVES, 'holder.[01]': SERVES,
    'scrub.[01]': SERVES, 'journal/pair.[01]': SERVES, 'probe': SERVES, 'data/probe': SERVES, 'backup/meta-*': UNNEEDED,
    'backup-log/log-*': UNNEEDED, 'kv/MANIFEST-*': WAITS, **{'kv/' + name: outcome for name, outcome in DATABASE.items()},
    'data/0?/*': BULK, 'journal/*.seg': BULK, 'journal/spare-*': BULK, 'ballast/*': BULK,
}
META = {
    'lock': SERVES, 'state-[ab]': SERVES, 'base': SERVES, 'base.tmp': SERVES, 'kv-*/MANIFEST-*': SERVES,
    **{'kv-*/' + name: outcome for name, outcome in DATABASE.items()},
    'log-*/*.seg': BULK, 'log-*/spare-*': BULK, 'ballast/*': BULK, 'aside-*': BULK, 'snap-*': BULK,
}


def flip(path):
    with open(path, 'rb') as f:
        data = bytearray(f.read() or b'\0')
    data[len(data) // 2] ^= 1
    write(path, bytes(data))


def empty(path):
    os.truncate(path, 0)


def small_files(top, table):
    """Maps a glob for each file below @top to its outcome. Names with a number change with each start, so their row stands for them."""
    found = {}
    for path in filter(os.path.isfile, glob.glob(top + '/**', recursive=True)):
        name = os.path.relpath(path, top)
        row = next((row for row in table if fnmatch.fnmatch(name, row)), None)
        assert row, 'the table has no row for ' + path
        if table[row] != BULK:
            found[os.path.join(top, row if '*' in row else name)] = table[row]
    return dict(sorted(found.items()))


class Servers(Cluster):
    """Storage node 2 has a fast device, all nodes hold fragments, and server 3 is down."""

    def __init__(self):
        super().__init__(cluster_conf='pg_count=16')
        self.ssd, self.files = self.data('ssd'), {}
        os.mkdir(self.ssd)
        write(self.conf, read(self.conf).replace('[storage.2]\n', '[storage.2]\nfast=%s\n' % self.ssd))

    def fill(self):
        self.start().wait_healthy()
        self.top = self.mount().path
        for node in '123':
            self.tercet('node', 'kind', node, 'ssd')
        wait_until('the class', lambda: self.tercet('class', 'add', 'archive', '--code=2+1', '--after=0', '--yes'), 60)
        os.mkdir(self.top + '/archive')
        self.add_file('archive/', 3 << 20)
        self.tercet('class', 'set', 'archive', self.top + '/archive', '--wait', timeout=300)
        self.tercet('meta', 'backup')
        self.tercet('scrub', timeout=300)
        write(self.top + '/filler', '')
        while not all(glob.glob(top + '/kv/*.sst') for top in (self.data('storage-1'), self.half())):  # Only a checkpoint creates a table.
            with open(self.top + '/filler', 'r+b', buffering=0) as f:
                f.write(os.urandom(8 << 20))
                os.fsync(f.fileno())
        self.lose_database()
        self.wait_healthy()
        self.daemons['storage-3'].kill()
        self.daemons['meta-3'].kill()

    def lose_database(self):
        """A young server has no base record, until its database is replaced."""
        self.daemons['meta-1'].stop()
        empty(glob.glob(self.data('meta-1') + '/kv-1/MANIFEST-*')[0])
        self.daemons['meta-1'].start()
        wait_until('the base record', lambda: os.path.exists(self.data('meta-1') + '/base'), 60)

    def half(self):
        return glob.glob(self.ssd + '/store-*')[0]

    def add_file(self, directory='', size=5000):
        """With one server down, this needs the votes of all other daemons."""
        name = '/%sfile%d' % (directory, len(self.files))
        self.files[name] = os.urandom(size)
        write(self.top + name, self.files[name])

    def start_voter(self, name):
        daemon = self.daemons[name]
        daemon.start()
        if name.startswith('storage'):
            wait_until(name + ' registers', lambda: daemon.said('registered') or not daemon.alive(), 60)
            assert daemon.alive() and not daemon.said('the files stay in place')
        else:
            self.leader(60)
        self.add_file()

    def verify(self):
        client = self.mount('second')
        for name, data in self.files.items():
            with open(client.path + name, 'rb') as f:
                assert f.read() == data, name
        client.umount()


def damage_each(c, name, table, *tops, absent=()):
    daemon = c.daemons[name]
    daemon.stop()
    files = {pattern: outcome for top in tops for pattern, outcome in small_files(top, table).items()}
    unused = {row for row in table if table[row] != BULK and not any(glob.glob(os.path.join(top, row)) for top in tops)}
    assert unused == set(absent), 'the rows without a file are %s' % unused
    for pattern, outcome in files.items():
        for damage in (flip, empty, os.unlink):
            path = max(glob.glob(pattern), key=os.path.getmtime, default=None)
            assert path, pattern + ' has not been written again'
            print(name, damage.__name__, os.path.relpath(path, c.data_dir), flush=True)
            shutil.copy(path, c.dir + '/intact')
            damage(path)
            if outcome == WAITS:
                daemon.start()
                wait_until('the standby', lambda: any('Keep the old disk' in p.get('cure', '') for p in c.problems()), 60)
                daemon.stop()
                shutil.copy(c.dir + '/intact', path)
            c.start_voter(name)
            assert not glob.glob(c.data(name) + '/damaged-*/data') and not glob.glob(c.data(name) + '/aside-*/log-*')
            daemon.stop()
            if outcome == UNNEEDED and not glob.glob(pattern):
                shutil.copy(c.dir + '/intact', path)
    c.start_voter(name)
    c.verify()


@suite.case
def storage(c):
    damage_each(c, 'storage-1', STORAGE, c.data('storage-1'), absent=('probe', 'journal/pair.[01]'))


@suite.case
def fast_device(c):
    damage_each(c, 'storage-2', STORAGE, c.data('storage-2'), c.half())


@suite.case
def meta(c):
    damage_each(c, 'meta-1', META, c.data('meta-1'))


@suite.case
def outdated_copy(c):
    """A directory that really was rolled back never serves once that is known, and keeps its files while the quorum lacks them."""
    node, top = c.daemons['storage-1'], c.data('storage-1')
    node.stop()
    shutil.copytree(top, top + '.old', ignore=shutil.ignore_patterns('ballast'))
    for _ in range(2):
        c.start_voter('storage-1')
        node.stop()
    os.rename(top, top + '.own')
    os.rename(top + '.old', top)
    for _ in range(2):
        node.start()
        wait_until('the standby', lambda: node.said('waiting to be admitted'), 60)
        assert any('outdated' in p['what'] and 'Keep the old disk' in p['cure'] for p in c.problems()), c.problems()
        assert glob.glob(top + '/data/0?/*') and not glob.glob(top + '/damaged*')
        node.stop()
    os.rename(top, top + '.old')
    os.rename(top + '.own', top)
    c.start_voter('storage-1')
    c.verify()


def main():
    need_fuse()
    with Servers() as c:
        c.fill()
        storage(c)
        fast_device(c)
        meta(c)
        outdated_copy(c)
    return 0


if __name__ == '__main__':
    sys.exit(main())
