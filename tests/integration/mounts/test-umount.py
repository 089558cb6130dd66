#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests `tercet umount`, and umount(8) through its helper.

Both return once all data is written, and in any case within --timeout. If the daemon keeps running because the filesystem is still in use,
they name the processes that use it.
"""
import os, shutil, signal, subprocess, sys
import suite
from cluster import Cluster, isolate_mounts, need_fuse, program, wait_until

suite.declare()

TOOLS = os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', '..', 'tools')


def umount(path, *options, tool=None):
    r = subprocess.run([*(tool or [program('tercet'), 'umount']), *options, path], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                       stderr=subprocess.STDOUT, text=True, timeout=60, check=False)
    return r.returncode, r.stdout


def write(path, size=8 << 20):
    data = os.urandom(size)
    with open(path, 'wb') as f:
        f.write(data)
    return data


def read(path):
    with open(path, 'rb') as f:
        return f.read()


def main():
    need_fuse()
    isolate_mounts()
    with Cluster() as c:
        os.makedirs(c.dir + '/bin')
        shutil.copy(TOOLS + '/umount.fuse.tercet', c.dir + '/bin')
        os.symlink(program('tercet'), c.dir + '/bin/tercet')
        helper = [c.dir + '/bin/umount.fuse.tercet']
        c.start()
        a, b = c.mount('a'), c.mount('b')

        # As umount(8) calls it. Whoever ends now takes nothing along.
        data = write(a.path + '/one')
        status, said = umount(a.path, tool=helper)
        assert (status, said) == (0, ''), (status, said)
        assert a.proc.poll() == 0 or a.proc.wait(5) == 0
        assert read(b.path + '/one') == data

        # In use: nothing happens. A process with a copy of the mount in a namespace of its own: named, and everything is written.
        a.mount()
        with open(a.path + '/one'):
            status, said = umount(a.path)
            assert status == 1 and 'cannot unmount' in said and a.is_mounted(), said
        copy = subprocess.Popen(['unshare', '-m', 'sleep', '300'])
        wait_until('a namespace', lambda: os.readlink('/proc/%d/ns/mnt' % copy.pid) != os.readlink('/proc/self/ns/mnt'))
        data = write(a.path + '/two')
        status, said = umount(a.path)
        assert status == 0 and 'process %d (sleep)' % copy.pid in said and not a.is_mounted(), (status, said)
        a.signal(signal.SIGSTOP)
        assert read(b.path + '/two') == data
        a.signal(signal.SIGCONT)
        copy.kill()
        copy.wait()
        assert a.proc.wait(60) == 0

        # Stores that take nothing: it says so in time, and the rest is written when they do.
        a.mount()
        stores = [d for name, d in c.daemons.items() if name.startswith('storage')]
        for d in stores:
            d.signal(signal.SIGSTOP)
        data = write(a.path + '/three')
        status, said = umount(a.path, '--timeout=1')
        assert status == 1 and 'still flushing' in said and not a.is_mounted(), (status, said)  # Promise: fsync-durable
        for d in stores:
            d.signal(signal.SIGCONT)
        assert a.proc.wait(60) == 0
        assert read(b.path + '/three') == data

        # Nobody answers at all.
        a.mount()
        os.listdir(a.path)
        for d in c.daemons.values():
            d.signal(signal.SIGSTOP)
        status, said = umount(a.path, '--timeout=1')
        assert not a.is_mounted(), (status, said)
        for d in c.daemons.values():
            d.signal(signal.SIGCONT)
        a.proc.wait(60)
        assert umount(a.path)[0] == 1

        # All machines shut down together. Nothing is unwritten, so neither the command nor the daemon waits for the servers.
        a.mount()
        with open(a.path + '/four', 'wb', buffering=0) as f:
            f.write(data)
            os.fsync(f.fileno())
            for d in c.daemons.values():
                d.kill()
        wait_until('the end of the leases', lambda: a.said('read leases expired'), 60)
        status, said = umount(a.path, '--timeout=25')  # With unwritten data, the daemon would wait for at least 30 s.
        assert (status, said) == (0, '') and a.proc.wait(60) == 0 and a.said('all written data is durable'), (status, said)
        for d in c.daemons.values():
            d.start()
        assert read(b.path + '/four') == data

        # What is unwritten outlasts the session, and is saved when the servers return.
        a.mount()
        with open(a.path + '/five', 'wb', buffering=0) as f:
            f.write(b'first')
            os.fsync(f.fileno())
            for d in stores:
                d.kill()
            f.write(b' second')
        for d in c.daemons.values():
            d.kill()
        status, said = umount(a.path, '--timeout=1')
        assert status == 1 and 'still flushing' in said, (status, said)
        wait_until('the daemon says that it waits', lambda: a.said('waiting for the servers'), 120)
        for d in c.daemons.values():
            d.start()
        assert a.proc.wait(120) == 0 and read(b.path + '/five') == b'first second'

        # Mount.umount(), which most tests use, does not depend on the mount namespaces that other programs have created.
        with subprocess.Popen(['unshare', '-m', 'sh', '-c', 'echo; exec cat'], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
            holder.stdout.readline()
            b.umount()
        assert read(b.mount().path + '/three') == data
        b.umount()
    return 0


if __name__ == '__main__':
    sys.exit(main())
