#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""A mount's daemon exits cleanly, and loses nothing, while its notifications to the kernel are still in flight.

The main purpose is the run under AddressSanitizer, which reports whatever such a notification leaks or uses after it was freed.
"""
import os
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import suite
from cluster import BUILD, Cluster, Mount, need_fuse, read, write

suite.declare('sanitized-only ram')

ROUNDS, DIRECTORIES = 6, 20


def slow_mount(c, name):
    mount = Mount(c, os.path.join(c.dir, name))
    mount.args = ['env', 'LD_PRELOAD=%s/tests/integration/libslow-notify.so' % BUILD,
                  'ASAN_OPTIONS=%s:verify_asan_link_order=0' % os.environ.get('ASAN_OPTIONS', ''), *mount.args]
    c.mounts.append(mount)
    return mount.mount()


def cause_recalls(path, stop):
    while not stop.is_set():
        with open(path + '/log', 'a') as f:
            f.write('x')
        os.mkdir(path + '/name')
        os.rmdir(path + '/name')


def work_and_leave(leaving, staying, name, by_signal):
    """Returning the delegations of the new directories, and each recall, invalidates something in the kernel."""
    paths = ['/%s/%d' % (name, n) for n in range(DIRECTORIES)]
    for path in paths:
        os.makedirs(leaving.path + path)
        write(leaving.path + path + '/file', path)
    for path in paths:
        os.stat(leaving.path + path)
    read(leaving.path + '/shared/log')
    os.path.exists(leaving.path + '/shared/name')
    if by_signal:
        assert leaving.stop() == 0
    else:
        leaving.umount()
    assert [read(staying.path + path + '/file') for path in paths] == paths


def main():
    need_fuse()
    with Cluster() as c, ThreadPoolExecutor(1) as pool:
        staying, stop = c.start().mount('staying'), threading.Event()
        os.mkdir(staying.path + '/shared')
        write(staying.path + '/shared/log', '')
        other = pool.submit(cause_recalls, staying.path + '/shared', stop)
        try:
            for n in range(ROUNDS):
                work_and_leave(slow_mount(c, 'leaving%d' % n), staying, 'round%d' % n, n % 2)
        finally:
            stop.set()
            other.result()


if __name__ == '__main__':
    sys.exit(main())
