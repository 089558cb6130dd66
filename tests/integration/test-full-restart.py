#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Storage nodes start on disks that have no free inode or no free byte, and whose reserved space is gone too. They serve reads, including
those of data that is only in their journals, and deleting files makes the cluster writable again.

    test-full-restart.py [inodes] [bytes]
"""
import errno
import glob
import itertools
import os
import subprocess
import sys

from cluster import Cluster, need_fuse, need_root, sh, wait_until

MIB = 1 << 20
NODES = ['storage-1', 'storage-2', 'storage-3']
BLOCK = os.urandom(4096)
CHUNKS = 20  # more than there are placement groups, so that recovering a file's size lists the index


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
    try:
        for i in itertools.count():
            with open('%s/other-%d' % (directory, i if resource == 'inodes' else 0), 'ab', buffering=0) as f:
                f.write(bytes(MIB if resource == 'bytes' else 0))
    except OSError as e:
        assert e.errno == errno.ENOSPC, e
    left = os.statvfs(directory)
    assert (left.f_favail if resource == 'inodes' else left.f_bavail) == 0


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
    for resource in sys.argv[1:] or ['inodes', 'bytes']:
        with Cluster(1, 3, cluster_conf='pg_count=16') as c:
            try:
                for name in NODES:
                    sh('mount -t tmpfs -o size=270M,nr_inodes=400 tmpfs ' + c.data(name))
                story(c, resource)
            finally:
                c.kill_all()
                for name in NODES:
                    subprocess.run(['umount', '-l', c.data(name)], stderr=subprocess.DEVNULL)
    return 0


if __name__ == '__main__':
    sys.exit(main())
