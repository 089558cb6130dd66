# SPDX-License-Identifier: Apache-2.0
"""Two mounts of one cluster, and the local directory that they are compared with.

Import this module first, because it makes the helpers of the other test directories available.
"""
import argparse
import collections
import contextlib
import os
import sys
import tempfile
import threading

sys.path += [os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', name) for name in ('integration', 'together')]

import system  # noqa: E402
from cluster import LET_GO, Cluster, need_fuse, need_root, sh, skip  # noqa: E402

HANG_SECONDS = 120
Testbed = collections.namedtuple('Testbed', 'cluster mounts local')


def seed_range(text):
    first, _, last = text.partition('-')
    return range(int(first), int(last or first) + 1)


def argument_parser(description):
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument('--local', metavar='DIR', help='compare with the filesystem of DIR instead of a tmpfs')
    return parser


def has_xattrs(directory):
    with tempfile.TemporaryFile(dir=directory) as file, contextlib.suppress(OSError):
        os.setxattr(file.fileno(), 'user.probe', b'')
        return True
    return False


@contextlib.contextmanager
def started(local=None):
    need_fuse()
    need_root('acting as several users')
    system.checked(system.libc.unshare(system.CLONE_NEWNS))
    sh('mount --make-rprivate /\n' + LET_GO)
    os.umask(0o022)
    with contextlib.ExitStack() as stack:
        scratch = stack.enter_context(tempfile.TemporaryDirectory(prefix='tercet-test-'))
        sh('mount -t tmpfs -o mode=755 tmpfs ' + scratch)
        stack.callback(system.force_unmount, scratch)

        class InMemory(Cluster):
            def data(self, name):
                return os.path.join(scratch, name)

        parent = local or next(filter(has_xattrs, (scratch, '/var/tmp')), None)     # A tmpfs has them since Linux 6.6.
        if not parent:
            skip('neither a tmpfs nor /var/tmp supports extended attributes', machine=True)
        local = stack.enter_context(tempfile.TemporaryDirectory(prefix='tercet-test-', dir=parent))
        cluster = stack.enter_context(InMemory(cluster_conf='pg_count=16')).start()
        for directory in (local, cluster.dir):
            os.chmod(directory, 0o755)
        yield Testbed(cluster, [cluster.mount(name, 'busy_poll=0').path for name in 'AB'], local)


@contextlib.contextmanager
def watchdog(bed):
    """Turns a hang into a failure of the call that hangs, by killing the mounts' daemons. Yields a function that reports progress."""
    progress, finished = threading.Event(), threading.Event()

    def watch():
        while not finished.wait(HANG_SECONDS):
            if not progress.is_set():
                print('HANG: no result after %d seconds' % HANG_SECONDS, flush=True)
                for mount in bed.cluster.mounts:
                    mount.kill()
            progress.clear()

    threading.Thread(target=watch).start()
    try:
        yield progress.set
    finally:
        finished.set()
