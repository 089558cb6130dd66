#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests `tercet client` and the mount option fence=mount on real mounts.

With the name of a release as its argument, it evicts a mount of that release instead.
"""
import contextlib
import errno
import fcntl
import json
import mmap
import os
import signal
import subprocess
import sys

import suite
import released
from cluster import Cluster, fails_with, may_fail_with, need_fuse, program, read, read_tree, wait_until, write, write_tree
from gateway import Gateway

suite.declare('long', runs={'': '', 'fourth': 'heavy'})


class Service:
    """Works like a database server: it locks one file, and writes others through descriptors, mappings and names."""

    def __init__(self, mount, other):
        name = os.path.basename(mount.path)
        self.top, self.elsewhere = f'{mount.path}/{name}', f'{other.path}/{name}'
        os.mkdir(self.top)
        write_tree(self.top, dict.fromkeys(['lock', 'data', 'mapped', 'log', 'pid'], 'synced'))
        self.fds = {file: os.open(f'{self.top}/{file}', os.O_RDWR) for file in ('lock', 'data', 'mapped', 'log')}
        fcntl.flock(self.fds['lock'], fcntl.LOCK_EX)

    def take_lock_elsewhere(self, flags):
        with open(self.elsewhere + '/lock') as f:
            fcntl.flock(f, fcntl.LOCK_EX | flags)

    def buffer_changes(self):
        os.pwrite(self.fds['data'], b'buffered', 0)
        os.ftruncate(self.fds['log'], 0)

    def names_are_read_only(self):
        pid, new = self.top + '/pid', self.top + '/new'
        for call, *args in ((os.unlink, pid), (os.rename, pid, new), (os.mkdir, new), (os.truncate, pid, 1), (os.chmod, pid, 0o600),
                            (write, new, 'late'), (write, pid, 'late'), (os.setxattr, pid, 'user.late', b'')):
            assert fails_with(errno.EROFS, call, *args), (call, args)
        assert read(pid) == 'synced'

    def is_fenced(self):
        self.names_are_read_only()
        for fd in self.fds.values():
            assert fails_with(errno.EIO, os.pwrite, fd, b'late', 0)
        with open(self.top + '/lock') as f:
            assert fails_with(errno.EROFS, fcntl.flock, f, fcntl.LOCK_EX)

    def close(self):
        for fd in self.fds.values():
            with contextlib.suppress(OSError):
                os.close(fd)


@contextlib.contextmanager
def frozen(mount):
    mount.signal(signal.SIGSTOP)
    try:
        yield
    finally:
        mount.signal(signal.SIGCONT)


def session(c, mount):
    return [s for s in json.loads(c.tercet('client', 'list', '--json').stdout)['clients'] if s['mount'] == mount.path][-1]


def evict(c, number):
    assert json.loads(c.tercet('client', 'evict', str(number), '--json', timeout=90).stdout) == {'ok': True, 'evicted': number}


def stays_fenced_until_mounted_again(c, mount, service):
    service.is_fenced()
    assert mount.said('this client is fenced')
    wait_until('the list to show the fence', lambda: session(c, mount)['state'] == 'fenced')
    wait_until('status to name the mount', lambda: mount.path + ' is read-only' in c.tercet('status', check=False).stdout)
    daemon = mount.served_by()
    os.kill(daemon, signal.SIGKILL)
    wait_until('the next daemon', lambda: mount.served_by() not in (0, daemon))
    service.is_fenced()
    service.close()
    subprocess.run([program('tercet'), 'umount', mount.path], check=True, timeout=90)
    wait_until('the daemon to exit', lambda: not mount.alive())
    mount.mount()
    write(mount.path + '/writable', 'again')


@suite.case
def lock_is_taken(c, other):
    mount = c.mount('standby', 'fence=mount')
    service = Service(mount, other)
    with mmap.mmap(service.fds['mapped'], 6) as mapping:
        mapping[:] = b'stored'
        service.buffer_changes()
        with frozen(mount):
            service.take_lock_elsewhere(0)
            before = read_tree(service.elsewhere)
        with contextlib.suppress(OSError):
            mapping.flush()
    stays_fenced_until_mounted_again(c, mount, service)
    assert read_tree(service.elsewhere) == before


@suite.case
def attributes_after_a_lost_lock(c, other):
    """With the default fence=file, the former holder cannot change the locked file in any way, even under a new daemon."""
    def is_refused():
        for call, *args in ((os.fchmod, 0o600), (os.fchown, 0, 0), (os.utime, (1, 1)), (os.setxattr, 'user.late', b''),
                            (os.removexattr, 'user.early'), (os.ftruncate, 0), (os.write, b'late')):
            assert fails_with(errno.EIO, call, service.fds['lock'], *args), call  # Promise: lost-lock

    mount = c.mount('stalled')
    service = Service(mount, other)
    os.setxattr(service.fds['lock'], 'user.early', b'')
    with frozen(mount):
        service.take_lock_elsewhere(0)
        before = os.stat(service.elsewhere + '/lock')
    is_refused()
    os.kill(mount.served_by(), signal.SIGKILL)
    is_refused()
    assert os.stat(service.elsewhere + '/lock') == before and os.listxattr(service.elsewhere + '/lock') == ['user.early']
    os.fchmod(service.fds['data'], 0o600)
    service.close()
    os.chmod(service.top + '/lock', 0o600)


@suite.case
def store_precedes_unlock(c, other):
    """Under the lock delegation, an unlock leaves the page dirty in the kernel. It must not replace what the next holder writes."""
    mount = c.mount('mapper')
    write(other.path + '/page', 'old')
    with open(mount.path + '/page', 'r+b', buffering=0) as f, mmap.mmap(f.fileno(), 3) as mapping:
        fcntl.flock(f, fcntl.LOCK_EX)
        mapping[:] = b'AAA'
        fcntl.flock(f, fcntl.LOCK_UN)
        with frozen(mount), open(other.path + '/page', 'r+b', buffering=0) as successor:
            fcntl.flock(successor, fcntl.LOCK_EX)
            successor.write(b'BBB')
            os.fsync(successor.fileno())
        fcntl.flock(f, fcntl.LOCK_EX)
        assert mapping[:] == b'BBB', mapping[:]  # Promise: lost-lock
        may_fail_with(errno.EIO, os.fsync, f.fileno())     # It fails unless the kernel had already written the page back.
        mapping[:1] = b'C'
        mapping.flush()
    assert read(other.path + '/page') == 'CBB'


@suite.case
def running_client_is_evicted(c, other):
    mount = c.mount('running')
    service = Service(mount, other)
    wait_until('the list to show the lock', lambda: session(c, mount)['locked_files'] == 1)
    listed = session(c, mount)
    assert listed['host'] == os.uname().nodename, listed
    assert mount.path in c.tercet('client', 'list', other.path).stdout
    evict(c, listed['id'])
    service.take_lock_elsewhere(fcntl.LOCK_NB)
    stays_fenced_until_mounted_again(c, mount, service)
    evict(c, listed['id'])
    write(mount.path + '/writable', 'A repeated eviction spares the new mount.')
    wait_until('the event', lambda: f'evict client session {listed["id"]}' in c.tercet('events').stdout)


@suite.case
def gateway_is_evicted(c):
    gateway = Gateway(c)
    gateway.start_healthy()
    assert gateway.ask('PUT', '/files/upload', b'early') < 300
    evict(c, max(s['id'] for s in json.loads(c.tercet('client', 'list', '--json').stdout)['clients']))
    wait_until('the health check to fail', lambda: gateway.ask('GET', '/health') == 503)
    status, _, body = gateway.request('PUT', '/files/upload', b'late')
    assert status == 403 and b'restart the gateway' in body, (status, body)
    gateway.stop()
    gateway.start_healthy()
    assert gateway.request('GET', '/files/upload')[2] == b'early'
    gateway.stop()


@suite.case
def machine_fails(c, other, build=None):
    mount = c.mount('failed')
    if build:
        mount.umount()
        released.with_programs_of(mount, build)
        mount.mount()
    number, leader = session(c, mount)['id'], c.leader()
    # The command starts early, because a new process would wait for the frozen mount when it closes the inherited descriptors.
    command = subprocess.Popen(['sh', '-c', 'read -r _ && exec "$@"', 'sh', program('tercet'), '--config=' + c.conf, 'client', 'evict',
                                str(number)], stdin=subprocess.PIPE)
    service = Service(mount, other)
    service.buffer_changes()
    with frozen(mount):
        c.daemons[leader].kill()
        c.daemons['storage-1'].kill()
        command.communicate(b'\n', timeout=90)
        assert command.returncode == 0
        service.take_lock_elsewhere(fcntl.LOCK_NB)
        before = read_tree(service.elsewhere)
    service.names_are_read_only()
    service.close()
    mount.umount()
    assert read_tree(service.elsewhere) == before


@suite.case
def bad_arguments(c):
    for args in (['evict'], ['evict', '0'], ['evict', 'x'], ['evict', '1', '2'], ['lists'], ['evict', '1', '--timeout=0']):
        assert c.tercet('client', *args, check=False).returncode == 2, args
    for options in ('fence=', 'fence=all', 'fence=mount,locks=mount'):
        refused = subprocess.run([program('tercet-fuse'), '--config=' + c.conf, '-o', options, c.conf + '.missing'], capture_output=True,
                                 text=True, timeout=60)
        assert refused.returncode == 2 and 'fence=' in refused.stderr, refused
    unknown = c.tercet('client', 'evict', '999999', check=False)
    assert unknown.returncode == 1 and 'no such session' in unknown.stdout, unknown


def main():
    need_fuse()
    build = released.need_release(released.RELEASES[sys.argv[1]]) if len(sys.argv) > 1 else None
    with Cluster() as c:
        c.start()
        other = c.mount('other')
        if not build:
            bad_arguments(c)
            running_client_is_evicted(c, other)
            gateway_is_evicted(c)
            lock_is_taken(c, other)
            attributes_after_a_lost_lock(c, other)
            store_precedes_unlock(c, other)
        machine_fails(c, other, build)


if __name__ == '__main__':
    main()
