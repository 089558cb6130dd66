#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""A flipped bit in a metadata server's database costs neither its log nor its vote, so the cluster keeps its quorum."""
import glob
import os

import suite
from cluster import Cluster, need_fuse, read, wait_until, write

suite.declare('heavy')

SERVERS = ('meta-1', 'meta-2', 'meta-3')
NO_DATABASE = 'has no usable database'


def compact_logs(c, path):
    """A complete log would rebuild the database without the other servers."""
    def compacted():
        for _ in range(200):
            os.setxattr(path, 'user.filler', os.urandom(60000))
        c.tercet('meta', 'checkpoint')
        return all(c.status_of(name)['first'] > 1 for name in SERVERS)
    wait_until('compacted logs', compacted, 120)


def quarantined(c, name, what='kv'):
    return glob.glob(f'{c.data(name)}/aside-*/{what}-*')


def flip_bit(c, name, offset):
    try:
        with open(max(glob.glob(c.data(name) + '/kv-*/*.sst')), 'r+b') as f:
            os.pwrite(f.fileno(), bytes([os.pread(f.fileno(), 1, offset)[0] ^ 1]), offset)
    except (FileNotFoundError, IndexError, ValueError):
        pass  # A compaction is replacing the table.


def corrupt_and_scrub(c, names):
    for offset in range(20, 30):  # A compaction can discard the flipped bit.
        unnoticed = [name for name in names if not c.daemons[name].said('the database (kv) is corrupt')]
        if not unnoticed:
            return
        for name in unnoticed:
            flip_bit(c, name, offset)
        c.tercet('scrub', check=False)
    raise AssertionError('the scrub found nothing')


def lose_database(c, name):
    c.daemons[name].kill()
    for table in glob.glob(c.data(name) + '/kv-*/*.sst'):
        os.truncate(table, 0)
    c.daemons[name].start()


def wait_repaired(c, name):
    wait_until('a new database on ' + name, lambda: quarantined(c, name), 60)
    assert not quarantined(c, name, 'log') and not c.daemons[name].said('non-voter')


def main():
    need_fuse()
    with Cluster() as c:
        path = c.start().mount().path
        write(path + '/before', 'before')
        compact_logs(c, path + '/before')
        leader = c.leader()
        follower, third = (name for name in SERVERS if name != leader)

        corrupt_and_scrub(c, [leader, follower])
        wait_repaired(c, leader)
        wait_repaired(c, follower)
        c.wait_healthy(60)
        assert 'corrupt' in wait_until('the quarantine in status', lambda: c.status_of(leader).get('aside_why'))
        print('ok: two corrupt databases', flush=True)

        c.daemons[follower].kill()
        os.mkdir(c.data(third) + '/snap-in')  # This prevents the repair.
        lose_database(c, third)
        wait_until('the reason from ready', lambda: NO_DATABASE in c.tercet('ready', *third.split('-'), check=False).stdout)
        os.rmdir(c.data(third) + '/snap-in')
        wait_repaired(c, third)
        write(path + '/after', 'after')
        assert read(c.mount('second').path + '/before') == 'before'
        print('ok: a database that cannot be opened while another server is down', flush=True)

        c.daemons[leader].kill()
        lose_database(c, third)
        recover = ('recover', '--id=' + third[-1], '--no-systemd', '--state=' + c.dir)
        wait_until('the reason from recover', lambda: NO_DATABASE in c.tercet(*recover, check=False).stdout)
        print('ok: a survivor without a database', flush=True)


if __name__ == '__main__':
    main()
