#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""`tercet umount` succeeds only if the written data is durable, however the mount point is spelled and whatever the kernel tells.

    test-umount-paths.py [third]

With "third", the mounts run the daemon of release 0.2.0.
"""
import contextlib
import ctypes
import os
import shutil
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import suite
from cluster import BUILD, MNT_DETACH, Cluster, Mount, isolate_mounts, need_fuse, program, read, sh, wait_until, write
from released import THIRD, need_release, with_programs_of

suite.declare(runs={'': '', 'third': 'heavy'})

LIBC = ctypes.CDLL(None)
MNT_EXPIRE = 4
OLD_KERNEL = dict(os.environ, LD_PRELOAD=BUILD + '/tests/integration/libold-kernel.so')
# How each mount point is given to the daemon and to the command.
SPELLINGS = {
    'slash': ('{}/slash/', '{}/slash'),
    'relative': ('relative', './relative//'),
    'linked': ('link', '{}/link/'),
    'moved': ('{}/moved', '{}/bound'),  # only a bind mount is left
    'hidden': ('{}/hidden', '{}/hidden'),  # the command cannot see the daemon
}


def umount(path, *options, env=OLD_KERNEL):
    hide = ['unshare', '--pid', '--fork'] if path.endswith('hidden') else []
    done = subprocess.run([*hide, program('tercet'), 'umount', *options, path], env=env, capture_output=True, text=True, timeout=120)
    return done.returncode, done.stderr


def mount(c, build, name, options=''):
    m = Mount(c, c.dir + '/' + name, options)
    with_programs_of(m, build)
    if name in SPELLINGS:
        m.args[-1] = SPELLINGS[name][0].format(c.dir)
    c.mounts.append(m)
    m.mount()
    if name == 'moved':
        sh('mkdir -p bound && mount --bind moved bound && umount -icl moved')
        m.path = c.dir + '/bound'
    write(m.path + '/' + name, 'synced')
    return m


def append(m, name):
    """Leaves data in the daemon's buffer. The write covers a whole block, so that it needs no storage node."""
    with open(m.path + '/' + name, 'r+b', buffering=0) as f:
        f.seek(4096)
        f.write(b'x' * 4096)


def signal_nodes(c, number):
    for name, daemon in c.daemons.items():
        if name.startswith('storage'):
            daemon.signal(number)


@suite.case
def spellings(c, build, reader, outage):
    mounts = {name: mount(c, build, name) for name in SPELLINGS}
    if outage:
        signal_nodes(c, signal.SIGSTOP)
    for name, m in mounts.items():
        append(m, name)
    with ThreadPoolExecutor(len(mounts)) as pool:
        results = list(pool.map(lambda name: umount(SPELLINGS[name][1].format(c.dir), *['--timeout=1'] * outage), mounts))
    for (name, m), (status, said) in zip(mounts.items(), results):
        assert status == outage and not m.is_mounted(), (name, status, said)
        found = name != 'hidden' and (name != 'moved' or build == BUILD)
        if outage:
            assert ('still flushing' if found else 'could not confirm') in said, (name, said)
        else:
            assert not said and (not found or m.proc.poll() == 0), (name, said)
    signal_nodes(c, signal.SIGCONT)
    for name, m in mounts.items():
        assert m.proc.wait(60) == 0
        assert read(reader.path + '/' + name)[4096:] == 'x' * 4096, name


@suite.case
def bystanders(c, build):
    """The search for a daemon must not enter other mounts, because unmounting them would fail with EBUSY at that moment."""
    for spelling in 'linked', 'linked/./', 'link':
        other = Mount(c, c.dir + '/linked')
        with_programs_of(other, build)
        other.args[-1] = c.dir + '/' + spelling
        c.mounts.append(other)
        other.mount()
        m = mount(c, build, 'slash')
        # The first call marks the mount. The second one unmounts it, unless something has used it in between.
        assert LIBC.umount2(other.path.encode(), MNT_EXPIRE) == -1
        assert umount(m.path) == (0, '')
        assert LIBC.umount2(other.path.encode(), MNT_EXPIRE) == 0, spelling
        assert other.proc.wait(60) == 0


@suite.case
def killed_while_flushing(c):
    """With --force, only the daemon's exit status tells whether the data was saved."""
    m = mount(c, BUILD, 'forced')
    assert umount(m.path, '--force')[0] == 0
    m = mount(c, BUILD, 'killed')
    signal_nodes(c, signal.SIGSTOP)
    append(m, 'killed')
    with ThreadPoolExecutor() as pool:
        result = pool.submit(umount, m.path, '--force')
        wait_until('the unmount', lambda: not m.is_mounted())
        m.kill()
        status, said = result.result()
    assert status == 1 and 'could not be saved' in said, (status, said)
    signal_nodes(c, signal.SIGCONT)


def minor_of(path):
    """The minor device number of the mount on @path."""
    mounts = [line.split() for line in read('/proc/self/mountinfo').splitlines()]
    return [int(fields[2].split(':')[1]) for fields in mounts if fields[4] == path][-1]


@suite.case
def reused_device(c, kind, options):
    """A filesystem that is mounted right after the unmount gets the same device number, and must not be taken for a copy."""
    m, scratch = mount(c, BUILD, 'reused-' + kind), c.dir + '/' + kind
    minor, other = minor_of(m.path), scratch + '/other'
    os.makedirs(other)
    # This umount(8) returns only when the test has deleted umount.done.
    write(scratch + '/umount', '#!/bin/sh -e\n%s "$@"; : >"$0.done"; while [ -e "$0.done" ]; do sleep 0.05; done' % shutil.which('umount'))
    os.chmod(scratch + '/umount', 0o755)
    signal_nodes(c, signal.SIGSTOP)
    append(m, 'reused-' + kind)
    with ThreadPoolExecutor() as pool, contextlib.ExitStack() as cleanup:
        result = pool.submit(umount, m.path, '--force', env=dict(OLD_KERNEL, PATH=scratch + ':' + os.environ['PATH']))
        wait_until('the unmount', lambda: os.path.exists(scratch + '/umount.done'))
        m.kill()
        while True:  # The kernel assigns the lowest free number.
            os.mkdir(path := '%s/%d' % (other, len(os.listdir(other))))
            with open('/dev/fuse', 'r+b', buffering=0) as fuse:
                assert LIBC.mount(b'other', path.encode(), kind.encode(), 0, options.format(fuse.fileno()).encode()) == 0
            cleanup.callback(LIBC.umount2, path.encode(), MNT_DETACH)
            if minor_of(path) >= minor:
                break
        os.unlink(scratch + '/umount.done')
        status, said = result.result()
    assert status == 1 and 'could not be saved' in said, (kind, status, said)
    signal_nodes(c, signal.SIGCONT)


@suite.case
def dead(c, build):
    """A mount whose daemon has died has nothing left to flush."""
    for options in [], ['--force']:
        m = mount(c, build, 'linked')
        m.kill()
        wait_until('the connection is closed', lambda: 'not connected' in sh('LC_ALL=C ls linked || true'))
        assert umount('link', *options) == (0, '') and not m.is_mounted()


@suite.case
def earlier_daemon(c, build, killed):
    """A daemon that has not finished after its unmount must not be taken for that of the next mount with its device number."""
    reused = False
    while not reused:  # Another program can take the number in between.
        earlier = mount(c, BUILD, 'slash')
        minor = minor_of(earlier.path)
        earlier.signal(signal.SIGSTOP)
        assert LIBC.umount2(earlier.path.encode(), MNT_DETACH) == 0
        m = mount(c, build, 'slash')
        reused = minor_of(m.path) == minor
        if killed:
            m.kill()
            wait_until('the connection is closed', lambda: 'not connected' in sh('LC_ALL=C ls slash || true'))
        assert umount(m.path, env=os.environ if killed else OLD_KERNEL) == (0, '')
        assert killed or m.proc.poll() == 0
        earlier.signal(signal.SIGCONT)
        assert earlier.proc.wait(60) == 0


def main():
    need_fuse()
    isolate_mounts()
    build = need_release(THIRD) if sys.argv[1:] == ['third'] else BUILD
    with Cluster(metas=1, cluster_conf='pg_count=64') as c:
        os.chdir(c.dir)
        os.symlink('linked/', 'link')
        for daemon in c.daemons.values():
            with_programs_of(daemon, build)
        reader = c.start().mount('reader')
        for outage in False, True:
            spellings(c, build, reader, outage)
        bystanders(c, build)
        dead(c, build)
        for killed in False, True:
            earlier_daemon(c, build, killed)
        if build == BUILD:
            killed_while_flushing(c)
            reused_device(c, 'fuse.tercet', 'fd={},rootmode=40000,user_id=0,group_id=0')
            reused_device(c, 'tmpfs', 'size=4k')


main()
