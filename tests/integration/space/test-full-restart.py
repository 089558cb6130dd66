#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Storage nodes start on disks that have no free inode or no free byte, and whose reserved space is gone too. They serve reads, including
those of data that is only in their journals, and deleting files makes the cluster writable again.

    test-full-restart.py [inodes] [bytes] [ext4|xfs|btrfs]

Only tmpfs runs out of inodes soon enough.
"""
import errno
import glob
import itertools
import os
import subprocess
import sys

import suite
import small_disks
from cluster import Cluster, need_fuse, need_root, sh, wait_until

suite.declare('heavy', runs={'': '', 'ext4 bytes': '', 'xfs bytes': '', 'btrfs bytes': ''})

MIB = 1 << 20
NODES = ['storage-1', 'storage-2', 'storage-3']
BLOCK = os.urandom(4096)
CHUNKS = 20  # more than there are placement groups, so that recovering a file's size lists the index
DISK_MIB = 400  # The files take 140 MiB, twice while they are in the journal, and a node keeps 64 MiB free.


def write_chunks(f, data):
    for chunk in range(1, CHUNKS + 1):
        os.pwrite(f.fileno(), data, chunk * MIB - len(data))
    os.fsync(f.fileno())


def put(path, data):
    with open(path, 'wb', buffering=0) as f:
        write_chunks(f, data)
    return True


def check(path):
    with open(path, 'rb', buffering=0) as f:
        for chunk in range(1, CHUNKS + 1):
            assert os.pread(f.fileno(), len(BLOCK), chunk * MIB - len(BLOCK)) == BLOCK, (path, chunk)


def take_everything(directory, resource):
    for piece in glob.glob(directory + '/ballast/*'):
        os.unlink(piece)
    if resource == 'bytes':
        small_disks.fill(directory + '/other')
        assert os.statvfs(directory).f_bavail <= (0 if small_disks.FILESYSTEM in ('tmpfs', 'ext4') else MIB // 4096)
        return
    try:
        for i in itertools.count():
            open('%s/other-%d' % (directory, i), 'ab').close()
    except OSError as e:
        assert e.errno == errno.ENOSPC, e
    assert os.statvfs(directory).f_favail == 0


def wait_for_space(c):
    """Btrfs needs space even to overwrite a node's identity file, so the nodes can only wait, and must lose nothing."""
    wait_until('stopped nodes', lambda: all(c.daemons[name].said('stopping until there is free space') for name in NODES))
    for name in NODES:
        os.unlink(c.data(name) + '/other')
    second = c.mount('second')
    for name in 'large-0', 'sparse', 'unclosed':
        check(second.path + '/' + name)
    second.umount()
    print('ok: the nodes wait for space')


def story(c, resource):
    first = c.start().mount()
    c.wait_healthy()
    for i in range(7):
        put('%s/large-%d' % (first.path, i), BLOCK * (256 if resource == 'bytes' else 32))
    put(first.path + '/sparse', BLOCK)
    unclosed = open(first.path + '/unclosed', 'wb', buffering=0)
    write_chunks(unclosed, BLOCK)
    # Without reserved space, the files of a dead client can be read only where all three replicas answer and agree (PROTOCOL 3.6).
    wait_until('all replicas', lambda: all(node['chunks'] == 9 * CHUNKS for node in c.status_of('meta-1')['stores']), 90)
    for name in NODES:
        c.daemons[name].kill()
    first.abort()
    try:
        unclosed.close()
    except OSError as e:
        assert e.errno in (errno.ENOTCONN, errno.ECONNABORTED), e
    for name in NODES:
        take_everything(c.data(name), resource)
        c.daemons[name].start()
    if small_disks.FILESYSTEM == 'btrfs':
        return wait_for_space(c)
    wait_until('all nodes', lambda: all(node['state'] == 'up' and 'full' in node['flags'] for node in c.status_of('meta-1')['stores']))

    second = c.mount('second', 'wait=30s')
    check(second.path + '/large-0')
    check(second.path + '/sparse')
    assert os.stat(second.path + '/unclosed').st_size == CHUNKS * MIB
    assert all(c.daemons[name].said('the database is read-only') for name in NODES)
    sh('rm %s/large-*' % second.path)
    wait_until('a write', lambda: put(second.path + '/new', BLOCK), 60, 1)
    wait_until('writable indexes', lambda: all(c.daemons[name].said('open the index for writing') for name in NODES))
    second.umount()
    second.mount()
    for name in 'sparse', 'unclosed', 'new':
        check(second.path + '/' + name)
    second.umount()
    print('ok: a restart without free', resource)


def main():
    need_fuse()
    need_root('mounting small filesystems')
    for resource in small_disks.OTHER_ARGUMENTS or (['inodes', 'bytes'] if small_disks.FILESYSTEM == 'tmpfs' else ['bytes']):
        with Cluster(1, 3, cluster_conf='pg_count=16') as c:
            try:
                for name in NODES:
                    small_disks.mount(c.data(name), DISK_MIB, ',nr_inodes=400')
                story(c, resource)
            finally:
                c.kill_all()
                for name in NODES:
                    subprocess.run(['umount', '-l', c.data(name)], stderr=subprocess.DEVNULL)
    return 0


if __name__ == '__main__':
    sys.exit(main())
