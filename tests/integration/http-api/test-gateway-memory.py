#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""The gateway's peak resident memory stays within client_memory_max while it lists and archives a large tree.

    test-gateway-memory.py [FILES]
"""
import io, os, sys, tarfile, zipfile

import suite
from cluster import Cluster, need_fuse, wait_until
from gateway import Gateway

suite.declare('heavy ram')

FILES = int(sys.argv[1]) if len(sys.argv) > 1 else 20000
LIMIT_MIB = 48
ZIP_BYTES_PER_FILE = 100  # the central directory, which is kept until the archive ends


def check_peak(g, after, extra_bytes=0):
    with open('/proc/%d/status' % g.proc.pid) as f:
        mib = {line.split(':')[0]: int(line.split()[1]) / 1024 for line in f if line.startswith(('VmHWM', 'RssAnon'))}
    print('%s: peak %.1f MiB, heap now %.1f MiB' % (after, mib['VmHWM'], mib['RssAnon']), flush=True)
    assert mib['VmHWM'] <= LIMIT_MIB + extra_bytes / (1 << 20), 'the limit is %d MiB' % LIMIT_MIB


def count_listed(g, path):
    count, query = 0, ''
    while True:
        page = g.json(path + query)
        count += len(page['entries'])
        if page['next'] is None:
            return count
        query = '?after=' + page['next']


def main():
    need_fuse()
    with Cluster(metas=1, extra_conf='[limits]\nclient_memory_max=%dM\n' % LIMIT_MIB) as c:
        mount = c.start().mount()
        os.mkdir(mount.path + '/many')
        for n in range(FILES):
            os.close(os.open('%s/many/file-%d' % (mount.path, n), os.O_WRONLY | os.O_CREAT))
        mount.umount(600)
        g = Gateway(c)
        g.start()
        wait_until('a healthy gateway', lambda: g.ask('GET', '/health') == 200, 90)
        check_peak(g, 'start')
        assert count_listed(g, '/files/many/') == FILES
        check_peak(g, 'listing')
        with tarfile.open(fileobj=io.BytesIO(g.request('GET', '/files/many/?archive=tar')[2])) as tar:
            assert len(tar.getnames()) == FILES + 1
        check_peak(g, 'tar')
        with zipfile.ZipFile(io.BytesIO(g.request('GET', '/files/many/?archive=zip')[2])) as z:
            assert len(z.namelist()) == FILES + 1
        check_peak(g, 'zip', FILES * ZIP_BYTES_PER_FILE)


if __name__ == '__main__':
    main()
