#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""A mount works under resource limits, and survives a change of its libraries."""
import contextlib, os, re, shutil, signal, struct, subprocess

import suite
from cluster import Cluster, Mount, need_fuse, program, read, sh, wait_until

suite.declare()

MIB = 1 << 20


def mount_with(c, name, prefix=(), executable=None):
    m = Mount(c, os.path.join(c.dir, name))
    m.args = [*prefix, executable or m.args[0], *m.args[1:]]
    c.mounts.append(m)
    return m


def upgrade(m):
    return subprocess.run([program('tercet'), 'mount', '--upgrade', m.path], capture_output=True, text=True, timeout=120)


def crash(m):
    daemon = m.served_by()
    os.kill(daemon, signal.SIGKILL)
    wait_until('the next daemon', lambda: not m.alive() or m.served_by() not in (0, daemon))


@contextlib.contextmanager
def unsynced_file(m, other):
    """What is written before and after the body reaches another mount."""
    name = os.path.basename(m.path)
    with open(os.path.join(m.path, name), 'wb', buffering=0) as f:
        f.write(b'before')
        yield
        f.write(b', after')
    assert read(os.path.join(other.path, name)) == 'before, after'


def many_writers(m):
    """More requests at once than the smallest takeover state has room for."""
    sh('for n in $(seq 20); do dd if=/dev/zero of=%s/zeros-$n bs=1M count=2 conv=fsync status=none & done; wait' % m.path)
    for n in range(1, 21):
        assert os.path.getsize('%s/zeros-%d' % (m.path, n)) == 2 * MIB


@suite.case
def limited(c, other):
    for name, limit in (('address-space', '--as=%d' % (1000 * MIB)), ('file-size', '--fsize=%d' % (200 * MIB))):
        m = mount_with(c, name, ['prlimit', limit]).mount()
        with unsynced_file(m, other):
            crash(m)
            r = upgrade(m)
            assert r.returncode == 0, r
        many_writers(m)
        m.umount()


@suite.case
def too_limited(c, other):
    m = mount_with(c, 'no-takeover', ['prlimit', '--fsize=%d' % MIB]).mount()
    assert m.said('ulimit -f')
    with unsynced_file(m, other):
        assert 'cannot be upgraded while in use' in upgrade(m).stderr
    m.umount()
    m = mount_with(c, 'refused', ['prlimit', '--as=%d' % (300 * MIB)])
    r = subprocess.run([*m.args, '--background'], capture_output=True, text=True, timeout=60)
    assert r.returncode == 1 and 'ulimit -v' in r.stderr and not m.is_mounted(), r


def flip_in_init_reply(m, offset, bits):
    """Changes the recorded answer to INIT, as if another libfuse had made the mount. @offset is into struct fuse_init_out."""
    fds = '/proc/%d/fd/' % m.proc.pid
    path, = [fds + fd for fd in os.listdir(fds) if 'memfd:tercet-mount' in os.readlink(fds + fd)]
    reply = re.compile(rb'\x50\0{7}.{8}(\x07\0\0\0)', re.DOTALL)  # length, no error, the request's number, major version 7
    with open(path, 'r+b', buffering=0) as f:
        at = 0
        while not (found := reply.search(os.pread(f.fileno(), 16384, at))):
            at = os.lseek(f.fileno(), at + 16384, os.SEEK_DATA)
        at += found.start(1) + offset
        value, = struct.unpack('<I', os.pread(f.fileno(), 4, at))
        os.pwrite(f.fileno(), struct.pack('<I', value ^ bits), at)


def assert_refused(m, reason):
    daemon = m.served_by()
    r = upgrade(m)
    assert r.returncode == 1 and 'cannot take over this mount' in r.stderr, r
    assert m.served_by() == daemon and m.said(reason)


@suite.case
def other_libfuse(c, other):
    minor, flags, posix_locks = 4, 12, 1 << 1
    m = mount_with(c, 'libfuse').mount()
    with unsynced_file(m, other):
        flip_in_init_reply(m, minor, 1)
        r = upgrade(m)
        assert r.returncode == 0, r
        crash(m)
        os.stat(m.path + '/libfuse')
        flip_in_init_reply(m, flags, posix_locks)
        assert_refused(m, 'different FUSE features')
    m.umount()


@suite.case
def library_removed(c, other):
    """The running program can no longer be started. An upgrade to it is refused; after a crash, a newer one takes over."""
    libraries, installed = c.dir + '/lib', c.dir + '/tercet-fuse'
    os.mkdir(libraries)
    shutil.copy(program('tercet-fuse'), installed)
    soname = re.search(r'libfuse3\.so\.\d+', sh('ldd ' + installed)).group()
    m = mount_with(c, 'library', ['env', 'LD_LIBRARY_PATH=' + libraries], installed).mount()
    with unsynced_file(m, other):
        open(os.path.join(libraries, soname), 'w').close()
        assert_refused(m, soname)
        os.unlink(installed)
        with open(installed, 'w') as f:
            f.write('#!/bin/sh\nunset LD_LIBRARY_PATH\nexec %s "$@"\n' % program('tercet-fuse'))
        os.chmod(installed, 0o755)
        crash(m)
    m.umount()


def main():
    need_fuse()
    with Cluster(metas=1).start() as c:
        other = c.mount('other')
        for part in suite.chosen(limited, too_limited, other_libfuse, library_removed):
            part(c, other)
            print('ok:', part.__name__, flush=True)


main()
