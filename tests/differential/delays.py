# SPDX-License-Identifier: Apache-2.0
"""Allows for the delays between mounts that docs/reference/posix.md states, and for no others, around the steps of sequences.py.

- Stores to a mapping reach the other mount after msync, or when their file has replaced another one.
- The kernel learns of another mount's chown a moment later, but without help. A step with "at_once" does not wait for that.
- The step "pause" stops the other mount until its next step. What it has not flushed by then would be invisible, so it syncs first.
"""
import contextlib
import fcntl
import os
import signal
import time

import testbed
import trees
from calls import attempt, cached

# Promise: new-owner, mapped-stores, atomic-replace
CHECKS_OWNER = {'chmod', 'chown', 'utimes', 'setacl', 'setxattr', 'removexattr', 'unlink', 'rmdir', 'rename', 'link'}


def inode_of(file):
    return attempt(lambda: (os.fstat(file) if isinstance(file, int) else os.lstat(file)).st_ino) if file is not None else None


def owners(process, step):
    """The owner and group of each operand, as the kernel has cached them. A mount does not know of descriptors with O_PATH."""
    files = [process.locate(step)] + ([process.locate(step, 'to')] if 'to' in step else [])
    return [attempt(lambda: cached(file, follow)[:2]) for file in files for follow in (True, False)
            if isinstance(file, str) or file is not None and not fcntl.fcntl(file, fcntl.F_GETFL) & os.O_PATH]


class Delays(contextlib.AbstractContextManager):
    def __init__(self, bed, local, mounted):
        self.bed, self.local, self.mounted = bed, local, mounted
        self.dirty = [set() for _ in local]     # for each mount, the local inodes to which it has stored
        self.changed_owner, self.paused, self.replacing = set(), None, set()

    def __exit__(self, *_):
        self.resume()

    def sync_stores(self, mount):
        for slot, fd in self.local[mount].fds.items():
            if inode_of(fd) in self.dirty[mount]:
                self.mounted[mount].msync(self.mounted[mount].fds[slot])
        self.dirty[mount].clear()

    def pause(self, mount):
        for fd in self.mounted[mount].fds.values():
            attempt(os.fsync, fd)
        self.paused = mount
        self.bed.cluster.mounts[mount].signal(signal.SIGSTOP)

    def resume(self):
        """A mount has dropped its outdated pages by the time that it can read a new file."""
        if self.paused is None:
            return
        mount, self.paused, name = self.paused, None, '/resumed-%d' % time.monotonic_ns()
        self.bed.cluster.mounts[mount].signal(signal.SIGCONT)
        with open(self.bed.mounts[mount ^ 1] + name, 'x') as file:
            file.write(name)
        with open(self.bed.mounts[mount] + name) as file:
            assert file.read() == name

    def await_owners(self, step):
        expected, deadline = owners(self.local[step['mount']], step), time.monotonic() + testbed.SIZE_POLL_SECONDS
        while (got := owners(self.mounted[step['mount']], step)) != expected and time.monotonic() < deadline:
            time.sleep(0.01)
        return trees.differences(got, expected, "the kernel's cached owner and group: ")

    def before(self, step):
        """Returns the lines of a failure."""
        mount, process = step['mount'], self.local[step['mount']]
        if self.paused == mount:
            self.resume()
        self.sync_stores(mount ^ 1)
        self.replacing = set()
        if step['do'] == 'rename':
            source, target = inode_of(process.locate(step)), inode_of(process.locate(step, 'to'))
            if isinstance(target, int) and target != source:
                self.replacing = {source, target} if step.get('flags') else {source}    # Only an exchange can succeed.
        waits = step['do'] in CHECKS_OWNER and mount ^ 1 in self.changed_owner and not step.get('at_once')
        return self.await_owners(step) if waits else []

    def after(self, step, succeeded):
        mount = step['mount']
        if succeeded and step['do'] == 'store':
            self.dirty[mount].add(inode_of(self.local[mount].locate(step)))
        elif succeeded and step['do'] == 'rename':
            self.dirty[mount] -= self.replacing
        elif succeeded and step['do'] == 'chown':
            self.changed_owner.add(mount)
        elif step['do'] == 'pause' and self.paused is None:
            self.pause(mount ^ 1)
