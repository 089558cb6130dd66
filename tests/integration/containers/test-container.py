#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests a FUSE daemon that runs in its own pid namespace, as in a container, where it cannot see the calling processes.

Signals that do not kill the caller, such as those of timers, profilers and Go's scheduler, must not make a call fail with EINTR.
"""
import ctypes, errno, os, signal, sys
import suite
from cluster import Cluster, need_fuse

suite.declare()

libc = ctypes.CDLL(None, use_errno=True)


class Boxed(Cluster):
    def within(self, name):
        return ['unshare', '--pid', '--fork', '--kill-child'] if name == 'boxed' else []


def call(name, *args):
    if getattr(libc, name)(*args) < 0:
        e = ctypes.get_errno()
        assert e != errno.EINTR, '%s%s was interrupted' % (name, args)
        raise OSError(e, os.strerror(e), str(args))


def work(path, rounds):
    """Without Python's own calls, which begin anew after EINTR."""
    for i in range(rounds):
        d, f = ('%s/%s%d' % (path, k, i) for k in 'df')
        call('mkdir', d.encode(), 0o755)
        call('access', d.encode(), os.W_OK)
        fd = libc.open(f.encode(), os.O_CREAT | os.O_WRONLY, 0o644)
        assert fd >= 0, os.strerror(ctypes.get_errno())
        call('write', fd, b'x' * 5000, 5000)
        call('fsync', fd)
        call('close', fd)
        call('rename', f.encode(), (f + 'moved').encode())
        call('rmdir', d.encode())
        call('unlink', (f + 'moved').encode())


def main():
    need_fuse()
    with Boxed() as c:
        c.start()
        signals = []
        signal.signal(signal.SIGALRM, lambda *_: signals.append(1))
        m = c.mount('boxed')
        signal.setitimer(signal.ITIMER_REAL, 0.002, 0.002)
        try:
            work(m.path, 100)
        finally:
            signal.setitimer(signal.ITIMER_REAL, 0)
        assert signals
        assert os.listdir(m.path) == []
        m.umount()
    return 0


if __name__ == '__main__':
    sys.exit(main())
