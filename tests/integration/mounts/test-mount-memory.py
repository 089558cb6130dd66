#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""A mount's peak resident memory stays within client_memory_max, and what it evicts to get there stays coherent.

    test-mount-memory.py [FILES [LIMIT_MIB]]
"""
import concurrent.futures, errno, os, signal, struct, sys

import suite
from cluster import Cluster, need_fuse, read, sh, wait_until, write

suite.declare('ram')

FILES = int(sys.argv[1]) if len(sys.argv) > 1 else 20000
LIMIT_MIB = int(sys.argv[2]) if len(sys.argv) > 2 else 48
ACL = 'system.posix_acl_access'


def check_peak(mount, after):
    with open('/proc/%d/status' % mount.served_by()) as f:
        mib = {line.split(':')[0]: int(line.split()[1]) / 1024 for line in f if line.startswith(('VmHWM', 'Rss'))}
    print('%s: peak %.1f MiB; now %.1f heap, %.1f shared, %.1f code'
          % (after, mib['VmHWM'], mib['RssAnon'], mib['RssShmem'], mib['RssFile']), flush=True)
    assert mib['VmHWM'] <= LIMIT_MIB, 'the limit is %d MiB' % LIMIT_MIB


def content(n):
    return b'%0300d' % n


def create(directory):
    os.mkdir(directory)
    for n in range(FILES):
        fd = os.open('%s/file-%d' % (directory, n), os.O_WRONLY | os.O_CREAT)
        if n % 4 == 0:
            os.write(fd, content(n))
        os.close(fd)


def scan(directory):
    """find goes by inode number, which takes a round trip for most files of a directory that is larger than the cache."""
    command = 'find %s -type f -ls' if len(sys.argv) > 1 else 'ls -lUn %s | grep ^-'
    assert int(sh(command % directory + ' | wc -l', timeout=3600)) == FILES


def stream(path, piece):
    with open(path, 'wb', buffering=0) as f:
        for _ in range((LIMIT_MIB << 19) // piece):
            f.write(b'x' * piece)
        os.fsync(f.fileno())
    assert os.path.getsize(path) == (LIMIT_MIB << 19) // piece * piece


def streams(directory):
    """Each size of write fills another part of the takeover state."""
    with concurrent.futures.ThreadPoolExecutor() as pool:
        list(pool.map(lambda piece: stream('%s/stream-%d' % (directory, piece), piece), (1 << 14, 1 << 17, 1 << 20)))


def acl_of(fd):
    try:
        return os.getxattr('/proc/self/fd/%d' % fd, ACL)
    except OSError as e:
        assert e.errno == errno.ENODATA, e
        return None


def main():
    need_fuse()
    with Cluster(metas=1, extra_conf='[limits]\nclient_memory_max=%dM\n' % LIMIT_MIB).start() as c:
        a, b = c.mount('a'), c.mount('b')

        # The kernel caches these for mount A, whose daemon then has to evict them.
        write(a.path + '/written', 'old')
        for name in ('read', 'open', 'acl'):
            write(b.path + '/' + name, 'old')
        os.mkdir(a.path + '/directory')
        assert read(a.path + '/read') == 'old'
        opened, with_acl = os.open(a.path + '/open', os.O_RDONLY), os.open(a.path + '/acl', os.O_PATH)
        directory = os.open(a.path + '/directory', os.O_PATH)
        assert os.pread(opened, 3, 0) == b'old' and acl_of(with_acl) is None

        create(a.path + '/many')
        check_peak(a, 'creating')
        scan(b.path + '/many')
        check_peak(b, 'scanning on another mount')
        cached_max = (LIMIT_MIB - 28) * 1024  # two mounts, with inodes of over 1 KiB in under half of what is not fixed
        wait_until('the leases of evicted inodes are released', lambda: c.status_of('meta-1')['leases'] < cached_max * 3 // 4)

        for name in ('written', 'read', 'open'):
            with open(b.path + '/' + name, 'r+') as f:  # the same size: nothing but an invalidation drops the page
                f.write('new')
        acl = struct.pack('<I' + 'HHi' * 5, 2, 1, 6, -1, 2, 4, 1234, 4, 4, -1, 16, 4, -1, 32, 4, -1)
        os.setxattr(b.path + '/acl', ACL, acl)
        write(b.path + '/directory/made', 'new')
        assert read(a.path + '/written') == read(a.path + '/read') == 'new' and os.pread(opened, 3, 0) == b'new'
        assert acl_of(with_acl) == acl
        assert os.stat('made', dir_fd=directory).st_size == 3
        for fd in (opened, with_acl, directory):
            os.close(fd)
        for n in range(0, FILES, FILES // 50 * 4):
            for mount in (a, b):
                assert read('%s/many/file-%d' % (mount.path, n)).encode() == content(n), n

        scan(a.path + '/many')
        streams(a.path)
        check_peak(a, 'large writes')
        c.daemons['storage-1'].signal(signal.SIGSTOP)
        streams(a.path)
        c.daemons['storage-1'].signal(signal.SIGCONT)
        check_peak(a, 'large writes while a storage node hangs')
        sh('cat %s/stream-* >/dev/null' % b.path)
        check_peak(b, 'large reads')

        daemon = a.served_by()
        os.kill(daemon, signal.SIGKILL)
        wait_until('the next daemon', lambda: a.served_by() not in (0, daemon))
        assert read(a.path + '/read') == 'new'
        check_peak(a, 'a takeover')


main()
