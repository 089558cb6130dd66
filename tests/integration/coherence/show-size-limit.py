#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Shows which system calls of this kernel report the end of a file without asking the mount (docs/internals/FUSE.md 3.6).

The daemon is stopped, and each call is made at the end of an open file whose attributes have expired. A call that returns has sent no
request, so no filesystem could have told it about an append on another machine. This is a demonstration and not a test.
"""
import os, signal, tempfile, threading
import suite  # noqa: F401
import caches
from cluster import Cluster, need_fuse


def by_read(source, target, offset):
    return len(os.pread(source, 1, offset))


def main():
    need_fuse()
    with Cluster() as c, tempfile.TemporaryFile() as local:
        mount = c.start().mount()
        caches.put(mount.path + '/f', b'x' * 100)
        source, target = os.open(mount.path + '/f', os.O_RDONLY), os.open(mount.path + '/copy', os.O_WRONLY | os.O_CREAT)
        calls = {caches.by_copy_file_range: target, caches.by_sendfile: local.fileno(), caches.by_splice: local.fileno(), by_read: None}
        threads = {call: threading.Thread(target=call, args=(source, to, 100)) for call, to in calls.items()}
        mount.signal(signal.SIGSTOP)
        for call, thread in threads.items():
            thread.start()
            thread.join(1)
            print('%-16s %s' % (call.__name__[3:], 'asks the mount' if thread.is_alive() else 'does not ask'))
        mount.signal(signal.SIGCONT)
        for thread in threads.values():
            thread.join()
        os.close(source)
        os.close(target)


if __name__ == '__main__':
    main()
