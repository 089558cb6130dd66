#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Shows which system calls of this kernel report the end of a file without asking the mount (docs/internals/FUSE.md 3.6).

The daemon is stopped, and each call is made at the end of an open file whose attributes have expired. A call that returns has sent no
request, so no filesystem could have told it about an append on another machine. This is a demonstration and not a test.
"""
import fcntl, os, signal, sys, tempfile, threading
import suite
import caches
from cluster import Cluster, need_fuse

sys.path.append(os.path.join(suite.TOP, '..', 'together'))
import ways  # noqa: E402


def by_read(source, target, offset):
    return len(os.pread(source, 1, offset))


def show(name, call, *arguments):
    thread = threading.Thread(target=call, args=arguments)
    thread.start()
    thread.join(1)
    print('%-56s %s' % (name, 'asks the mount' if thread.is_alive() else 'does not ask'))
    return thread


def open_appending(path, later):
    """The daemon gives such a descriptor direct_io, without which the kernel would split its appends at every page."""
    descriptor = ways.Descriptor(os.open(path, os.O_RDWR | os.O_APPEND))
    fcntl.fcntl(descriptor.fd, fcntl.F_SETFL, ways.flag_bits('O_', later))
    return descriptor


def main():
    need_fuse()
    with Cluster() as c, tempfile.TemporaryFile() as local:
        mount = c.start().mount()
        caches.put(mount.path + '/f', b'x' * 100)
        source, target = os.open(mount.path + '/f', os.O_RDONLY), os.open(mount.path + '/copy', os.O_WRONLY | os.O_CREAT)
        calls = {caches.by_copy_file_range: target, caches.by_sendfile: local.fileno(), caches.by_splice: local.fileno(), by_read: None}
        appending = {later: open_appending(mount.path + '/f', later) for later in ('APPEND', 'APPEND|DIRECT')}
        asynchronous = [way for way in ways.ASYNCHRONOUS if way not in ways.unavailable()]
        for way in asynchronous:    # io_uring sends a POLL, but only until the daemon has refused one.
            appending['APPEND'].read(way, 0, 1)
        mount.signal(signal.SIGSTOP)
        threads = [show(call.__name__[3:], call, source, to, 100) for call, to in calls.items()]
        threads += [show('%s on RDWR|APPEND with F_SETFL %s' % (way, later), descriptor.read, way, 100, 1)
                    for later, descriptor in appending.items() for way in asynchronous]
        mount.signal(signal.SIGCONT)
        for thread in threads:
            thread.join()
        for descriptor in appending.values():
            descriptor.close()
        os.close(source)
        os.close(target)


if __name__ == '__main__':
    main()
