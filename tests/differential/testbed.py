# SPDX-License-Identifier: Apache-2.0
"""The mounts of one cluster, and the local directory that they are compared with.

Import this module first, because it makes the helpers of the other test directories available.
"""
import argparse
import collections
import contextlib
import json
import multiprocessing
import os
import re
import shutil
import signal
import sys
import tempfile
import threading

sys.path += [os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', name) for name in ('integration', 'together')]

import system  # noqa: E402
from cluster import Cluster, need_fuse, need_root, sh, skip, wait_until  # noqa: E402

HANG_SECONDS = 120
SIZE_POLL_SECONDS = 30  # A mount learns a file's new size in about 0.3 seconds. This limit only detects that it never does.
MAPS_APPENDING_FILES = tuple(map(int, re.findall(r'\d+', os.uname().release)[:2])) >= (6, 6)     # see posix.md
FULL_BYTES = 20 << 20   # less than the space that storage nodes reserve
MS_REMOUNT, PR_SET_PDEATHSIG = 32, 1
Testbed = collections.namedtuple('Testbed', 'cluster mounts local')


def seed_range(text):
    first, _, last = text.partition('-')
    return range(int(first), int(last or first) + 1)


def argument_parser(description):
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument('--local', metavar='DIR', help='compare with the filesystem of DIR instead of a tmpfs')
    parser.add_argument('--load', type=int, default=0, metavar='N', help='run N processes that only consume CPU time')
    return parser


def add_step_options(parser, steps):
    parser.add_argument('--steps', type=int, default=steps, help='steps per seed')
    parser.add_argument('--replay', nargs='+', default=[], metavar='FILE', help='perform the steps in these files first')
    parser.add_argument('--shrink', type=float, default=30, metavar='SECONDS', help='time limit for shortening a failure')
    parser.add_argument('--keep-going', action='store_true', help='continue with the next seed after a failure')


def read_steps(path):
    with open(path) as file:
        return [json.loads(line) for line in file if line.startswith('{')]


class InMemory(Cluster):
    """The storage nodes share the tmpfs @disk, which is made full by shrinking it."""

    def __init__(self, scratch, disk):
        self.scratch, self.disk, self.disk_size = scratch, disk, shutil.disk_usage(disk).total
        super().__init__(cluster_conf='pg_count=16')

    def data(self, name):
        return os.path.join(self.disk if name.startswith('storage') else self.scratch, name)

    def command(self, *arguments):
        """Runs a command that is safe to repeat, because it gives up after a few seconds on an overloaded machine."""
        return wait_until('tercet ' + ' '.join(arguments), lambda: system.launch(self.tercet, *arguments), HANG_SECONDS / 2).stdout

    def degrade(self):
        for name in (self.leader(), 'storage-1'):
            self.daemons[name].kill()

    def resize_disk(self, size):
        system.checked(system.libc.mount(None, self.disk.encode(), None, MS_REMOUNT, b'size=%d' % size))

    def shrink_disk(self):
        """Call it again to take the space that the storage nodes have released since."""
        self.resize_disk(shutil.disk_usage(self.disk).used + FULL_BYTES)

    def free_by_node(self):
        status = system.launch(self.status)
        return [node['free'] for member in status['members'] if member['id'] == status['leader'] for node in member['status']['stores']]

    def fill_disk(self):
        wait_until('the storage nodes are full', lambda: self.shrink_disk() or max(self.free_by_node()) < 1 << 20, HANG_SECONDS)

    def free_disk(self):
        self.resize_disk(self.disk_size)
        wait_until('the storage nodes have free space', lambda: min(self.free_by_node()) > FULL_BYTES, HANG_SECONDS)
        for mount in filter(lambda mount: mount.alive(), self.mounts):
            wait_until('df shows free space', lambda: shutil.disk_usage(mount.path).free > FULL_BYTES, HANG_SECONDS)


def spin():
    system.libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
    while True:
        pass


def has_xattrs(directory):
    with tempfile.TemporaryFile(dir=directory) as file, contextlib.suppress(OSError):
        os.setxattr(file.fileno(), 'user.probe', b'')
        return True
    return False


@contextlib.contextmanager
def started(options, mounts='AB'):
    need_fuse()
    need_root('acting as several users')
    system.isolate()
    with contextlib.ExitStack() as stack:
        scratch = stack.enter_context(tempfile.TemporaryDirectory(prefix='tercet-test-'))
        sh('mount -t tmpfs -o mode=755 tmpfs ' + scratch)
        stack.callback(system.force_unmount, scratch)
        sh('mkdir {0}/disk && mount -t tmpfs tmpfs {0}/disk'.format(scratch))
        parent = options.local or next(filter(has_xattrs, (scratch, '/var/tmp')), None)     # A tmpfs has them since Linux 6.6.
        if not parent:
            skip('neither a tmpfs nor /var/tmp supports extended attributes', machine=True)
        local = stack.enter_context(tempfile.TemporaryDirectory(prefix='tercet-test-', dir=parent))
        cluster = stack.enter_context(InMemory(scratch, scratch + '/disk')).start()
        for directory in (local, cluster.dir):
            os.chmod(directory, 0o755)
        paths = [cluster.mount(name, 'busy_poll=0').path for name in mounts]
        for _ in range(options.load):
            spinner = multiprocessing.get_context('fork').Process(target=spin)
            spinner.start()
            stack.callback(spinner.kill)
        yield Testbed(cluster, paths, local)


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
