#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests libtercet next to a mount: coherence, keys, bad input, outages, and that it does not disturb the process that loads it."""
import contextlib
import ctypes
import errno
import fcntl
import json
import os
import random
import re
import resource
import signal
import stat
import subprocess
import sys

import suite
import keys
import library
from cluster import Cluster, fails_with, free_ports, need_fuse, read, sh, wait_until, write
from library import Connection, connect

suite.declare('ram')

MIB = 1 << 20
CREATE = os.O_RDWR | os.O_CREAT


def refused(code, words, source, options):
    try:
        Connection(source, options)
    except OSError as error:
        assert error.errno == code and words in error.strerror, (source, options, error)
    else:
        raise AssertionError('connected to %s with %s' % (source, options))


def servers_of(c):
    return ','.join(re.findall(r'\[meta\.\d\]\nendpoint=tcp://(.*)', read(c.conf)))


def sessions(c):
    return [mount['client'] for mount in keys.listed(c)['mounts'] if ':libtercet:' in mount['client']]


def run_program(c, text, **environment):
    """Runs @text in a process of its own, with a connection named fs. Returns its exit status; it must print nothing."""
    prelude = 'import os, library\nfs = library.Connection(None, None)\n'
    done = subprocess.run([sys.executable, '-c', prelude + text], cwd=suite.TOP, capture_output=True,
                          env=dict(os.environ, TERCET_CONFIG=c.conf, **environment), timeout=120)
    assert not done.stdout and not done.stderr, done
    return done.returncode


def process_state():
    status = dict(re.findall(r'(\w+):\s+(.*)', read('/proc/self/status')))
    signals = [int(status[name], 16) & ~(3 << 31) for name in ('SigCgt', 'SigIgn', 'SigBlk')]     # glibc uses signals 32 and 33
    children = [read('/proc/self/task/%s/children' % task).split() for task in os.listdir('/proc/self/task')]
    return signals, status['Umask'], resource.getrlimit(resource.RLIMIT_CORE), sorted(sum(children, []))


def descriptors():
    return {int(name) for name in os.listdir('/proc/self/fd') if os.path.exists('/proc/self/fd/' + name)}


@suite.case
def test_guest(c):
    """The process is as it was, the library's threads take no signals, and disconnecting gives everything back."""
    hard = resource.getrlimit(resource.RLIMIT_CORE)[1]
    resource.setrlimit(resource.RLIMIT_CORE, (hard, hard))
    before, fds, tasks = process_state(), descriptors(), set(os.listdir('/proc/self/task'))
    with connect(c) as fs:
        fs.write_file('guest', b'data')
        assert process_state() == before
        new_fds, new_tasks = descriptors() - fds, set(os.listdir('/proc/self/task')) - tasks
        assert new_fds and new_tasks
        for fd in new_fds:
            with contextlib.suppress(OSError):  # The transport may have closed it meanwhile.
                assert fcntl.fcntl(fd, fcntl.F_GETFD) & fcntl.FD_CLOEXEC, os.readlink('/proc/self/fd/%d' % fd)
        for task in new_tasks:
            blocked = int(re.search(r'SigBlk:\s+(\w+)', read('/proc/self/task/%s/status' % task))[1], 16)
            assert all(blocked >> number - 1 & 1 for number in (signal.SIGPIPE, signal.SIGINT, signal.SIGTERM, signal.SIGCHLD))
        wait_until('status lists the program', lambda: any(name.endswith('[%d]' % os.getpid()) for name in sessions(c)))
    assert descriptors() == fds
    wait_until('the threads end', lambda: set(os.listdir('/proc/self/task')) == tasks)


@suite.case
def test_fork_and_exit(c, top):
    assert run_program(c, '''
import errno, cluster
fd = fs.open('forked', os.O_WRONLY | os.O_CREAT, 0o644)
fs.pwrite(fd, b'before ', 0)
if os.fork() == 0:
    for call in (lambda: fs.stat('/'), lambda: fs.pwrite(fd, b'child', 0), lambda: fs.close(fd), fs.disconnect):
        assert cluster.fails_with(errno.ENOTCONN, call)
    library.Connection(None, None).write_file('child', b'own connection')
    raise SystemExit
assert os.wait()[1] == 0
fs.pwrite(fd, b'and after', 7)     # The program exits without closing or disconnecting.
''', PYTHONWARNINGS='ignore::DeprecationWarning') == 0
    assert read(top + '/forked') == 'before and after' and read(top + '/child') == 'own connection'
    wait_until('the sessions are closed', lambda: not sessions(c))
    assert run_program(c, '''
fs.mkdir('crashed', 0o755)
fs.write_file('crashed/closed', b'kept')
fs.truncate('guest', 0)
os.kill(os.getpid(), 9)
''') == -signal.SIGKILL
    assert read(top + '/crashed/closed') == 'kept' and read(top + '/guest') == ''


@suite.case
def test_openssl_policy(c):
    """The program's OpenSSL configuration stays in force for the program, and does not stop the library."""
    write(c.dir + '/openssl.cnf', 'openssl_conf = init\n[init]\nalg_section = algorithms\n[algorithms]\ndefault_properties = fips=yes\n')
    assert run_program(c, '''
fs.write_file('policy', bytes(100000))
assert library.load().EVP_default_properties_is_fips_enabled(None) == 1
''', OPENSSL_CONF=c.dir + '/openssl.cnf') == 0


@suite.case
def test_coherence(fs, top):
    """Both sides keep the file open and cached, and nobody syncs."""
    chooser, expected = random.Random(1), bytearray()
    with fs.opened('shared', CREATE) as ours, open(top + '/shared', 'r+b', buffering=0) as file:
        sides = [(fs, ours), (os, file.fileno())]
        for _ in range(24):
            (writer, fd), offset = chooser.choice(sides), chooser.choice([0, 5, 4095, MIB - 3, len(expected)])
            data = chooser.randbytes(chooser.choice([0, 1, 5000, MIB + 77]))
            expected.extend(bytes(max(0, offset - len(expected))))
            if data:
                assert writer.pwrite(fd, data, offset) == len(data)
                expected[offset:offset + len(data)] = data
            else:
                writer.ftruncate(fd, offset)
                del expected[offset:]
            assert fs.stat('shared').st_size == len(expected)
            for reader, fd in sides:
                assert reader.pread(fd, len(expected) + 10, 0) == expected and reader.fstat(fd).st_size == len(expected)
        os.unlink(top + '/shared')
        assert fs.pread(ours, len(expected), 0) == expected and fs.fstat(ours).st_nlink == 0
    for n in range(10):
        old, new = 'name%d' % n, 'name%d' % (n + 1)
        assert fails_with(errno.ENOENT, fs.stat, new) and not os.path.exists(top + '/' + new)
        if n == 0:
            os.mkdir(top + '/' + new)
        elif n % 2:
            fs.rename(old, new, 0)
        else:
            os.rename(top + '/' + old, top + '/' + new)
        assert fs.stat(new).st_ino == os.stat(top + '/' + new).st_ino and sorted(fs.listdir('/')) == sorted(os.listdir(top))
        assert fails_with(errno.ENOENT, fs.stat, old) and not os.path.exists(top + '/' + old)


@suite.case
def test_listing(fs, top):
    """Deleting entries during a listing of several pages skips none of the others."""
    os.mkdir(top + '/many')
    names = ['%0255d' % n for n in range(1100)]
    for name in names:
        os.close(os.open('%s/many/%s' % (top, name), CREATE))
    seen = []
    with fs.opened('many') as fd:
        for entry in fs.entries(fd):
            seen.append(entry.name.decode())
            if len(seen) % 100 == 0:
                assert (entry.ino, entry.type) == (fs.stat('many/' + seen[-1]).st_ino, stat.S_IFREG)
                fs.unlink('many/' + seen[-1])
        fs.fsync(fd)
    assert sorted(seen) == names


@suite.case
def test_root(c, fs, top):
    """Neither ".." nor a symbolic link leaves the root of the connection."""
    os.makedirs(top + '/jail/sub')
    write(top + '/secret', 'outside')
    write(top + '/jail/secret', 'inside')
    os.symlink('/secret', top + '/jail/sub/absolute')
    os.symlink('../../../secret', top + '/jail/sub/relative')
    with Connection(servers_of(c).replace('127.0.0.1', 'localhost') + ':/jail', 'key=' + c.key) as jail:
        for path in ('secret', '/../secret', 'sub/../../secret', 'sub/absolute', '//sub//relative'):
            assert jail.read_file(path) == b'inside', path
    assert fs.read_file('jail/sub/absolute') == b'outside'


@suite.case
def test_features(c, fs, top):
    fs.mkdir('project', 0o777)
    c.tercet('quota', 'set', top + '/project', '--bytes=2M')
    with fs.opened('project/big', CREATE) as fd:
        assert fs.pwrite(fd, bytes(3 * MIB), 0) == 2 * MIB and fails_with(errno.EDQUOT, fs.pwrite, fd, b'x', 2 * MIB)
    assert fs.statfs('project').bytes_total == 2 * MIB
    fs.mkdir('vast', 0o777)
    c.tercet('quota', 'set', top + '/vast', '--bytes=1000T')
    fs.write_file('vast/file', bytes(MIB))
    wait_until('the usage below a quota that exceeds the cluster', lambda: fs.statfs('vast').bytes_used == MIB)
    fs.unlink('project/big')
    assert 'big' in c.tercet('trash', 'list', top + '/project').stdout

    fs.mkdir('truncated', 0o777)
    for name, truncate in (('by-path', lambda path: fs.truncate(path, 0)), ('by-open', lambda path: fs.write_file(path, b'new'))):
        with fs.opened('truncated/' + name, CREATE) as fd:
            fs.pwrite(fd, b'old', 0)
            fs.fsync(fd)
        truncate('truncated/' + name)
        assert os.stat(top + '/truncated/' + name).st_size == (0 if name == 'by-path' else 3)
    versions = json.loads(c.tercet('trash', 'list', '--json', top + '/truncated').stdout)['removed']
    assert [v.get('by_uid') for v in versions] == [os.geteuid()] * 2, versions

    fs.mkdir('home', 0o700)
    fs.mkdir('home/draft', 0o755)
    fs.write_file('home/draft/text', b'private')
    fs.mkdir('.snapshots/first', 0o755)
    fs.write_file('home/draft/text', b'public')
    fs.rename('home/draft', 'draft', 0)
    assert fs.listdir('.snapshots') == ['first'] and fs.read_file('.snapshots/first/home/draft/text') == b'private'
    assert fails_with(errno.EROFS, fs.write_file, '.snapshots/first/home/draft/text', b'')
    fs.mkdir('home/.snapshots/second', 0o755)
    fs.rename('draft', 'home/draft', 0)
    fs.mkdir('home/draft/.snapshots/third', 0o755)
    fs.rename('home/draft', 'draft', 0)
    with connect(c, 'uid=1000,gid=1001,umask=027') as user:     # Publishing a directory does not publish its history.
        assert user.read_file('draft/text') == b'public' and fails_with(errno.EACCES, user.read_file, 'draft/.snapshots/third/text')
        fs.chmod('project', 0o777)
        user.write_file('project/mine', b'')
        sh('setfacl -m u:1000:x %s/draft; setfacl -m u:1000:rx %s/home' % (top, top))
        assert fails_with(errno.EACCES, user.listdir, 'draft/.snapshots') and 'second' in user.listdir('home/.snapshots')
    made = os.stat(top + '/project/mine')
    assert (made.st_uid, made.st_gid, stat.S_IMODE(made.st_mode)) == (1000, 1001, 0o640)
    with connect(c, 'snapdir=none,memory=32M') as hidden:
        assert fails_with(errno.ENOENT, hidden.stat, '.snapshots')
    fs.rmdir('.snapshots/first')
    assert os.listdir(top + '/.snapshots') == []


@suite.case
def test_keys(c, fs):
    """Each connection of a process has its own key."""
    reader, confined, revoked = (keys.add(c, *args)[0] for args in (['reader', '--read-only'], ['app', '--dir=/share'], ['old']))
    c.tercet('key', 'revoke', 'old')
    fs.chmod('share', 0o777)
    os.rename(reader, c.dir + '/a,b.key')
    with connect(c, 'key=%s/a\\,b.key' % c.dir) as one, connect(c, 'key=' + confined) as other:
        other.write_file('note', b'hello')
        assert other.listdir('/') == ['note'] and one.read_file('share/note') == b'hello'
        assert fails_with(errno.EROFS, one.write_file, 'share/note', b'') and fails_with(errno.EROFS, one.mkdir, 'new', 0o755)
        refused(errno.EACCES, 'revoked', servers_of(c), 'key=' + revoked)
        refused(errno.EACCES, 'requires a key', servers_of(c), 'key=none')
        fs.write_file('share/note', b'again')
        assert other.read_file('note') == b'again'
    assert fails_with(errno.EXDEV, fs.rename, 'share/note', 'note', 0)


@suite.case
def test_bad_connects(c):
    config, nobody = 'config=' + c.conf, '127.0.0.1:%d' % free_ports(1)[0]
    for option in ('bogus', 'wait=', 'wait=2d', 'wait=-1', 'uid=root', 'uid=4294967295', 'gid=', 'umask=8', 'umask=1000', 'memory=1K',
                   'key=', 'snapdir=a/b', 'ro=1', '\\', 'x' * 100000):
        refused(errno.EINVAL, "invalid option '" + option[:20], nobody, option)
    for source in (nobody + ',', '127.0.0.1:0', '127.0.0.1:x:/', 'tcp://' + nobody, ','.join([nobody] * 8), '/' * 5000):
        refused(errno.EINVAL, 'invalid source', source, config)
    refused(errno.ENOENT, 'config=FILE', None, 'config=%s/missing' % c.dir)
    refused(errno.EINVAL, c.key, None, 'config=' + c.key)
    refused(errno.ENOENT, 'missing', nobody, 'key=%s/missing' % c.dir)
    refused(errno.EINVAL, 'wrong.key', nobody, 'key=' + keys.key_file(c, 'wrong', 'not a key\n'))
    refused(errno.ENOENT, "'/missing'", '/missing', config)
    refused(errno.ENOTDIR, "'/secret'", ':/secret', config)
    refused(errno.ETIMEDOUT, nobody, nobody, 'key=none,wait=fail')
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (len(descriptors()) + 4, limits[1]))
    refused(errno.EMFILE, 'open files', nobody, 'key=none')
    resource.setrlimit(resource.RLIMIT_NOFILE, limits)
    short = ctypes.create_string_buffer(b'x' * 8)
    assert library.load().tercet_connect(None, b'bogus', ctypes.byref(ctypes.c_void_p()), short, 4) == -errno.EINVAL
    assert short.raw == b'inv\0xxxx\0' and library.load().tercet_connect(None, None, None, None, 9) == -errno.EFAULT


@suite.case
def test_bad_calls(fs):
    buffer = ctypes.create_string_buffer(4096)
    closed = fs.open('secret', os.O_RDWR, 0)
    fs.close(closed)
    fs.symlink('12345', 'five')
    with fs.opened('secret', os.O_RDWR) as fd:
        for name, types in library.ARGUMENTS.items():
            good = [{ctypes.c_char_p: b'secret', ctypes.c_void_p: buffer, ctypes.c_size_t: 1}.get(kind, 0) for kind in types]
            assert getattr(library.load(), 'tercet_' + name)(None, *good) == (0 if name == 'disconnect' else -errno.EFAULT), name
            if types[:1] == (ctypes.c_int,):
                assert all(fails_with(errno.EBADF, fs.call, name, bad, *good[1:]) for bad in (-1, 0, 2, closed)), name
                good[0] = fd
            for n in (n for n, kind in enumerate(types) if kind in (ctypes.c_char_p, ctypes.c_void_p)):
                assert fails_with(errno.EFAULT, fs.call, name, *good[:n], None, *good[n + 1:]), name
        for call in (('open', 'secret', os.O_PATH, 0), ('open', '/', os.O_TMPFILE | os.O_RDWR, 0), ('open', 'secret', 3, 0),
                     ('open', 'new', os.O_CREAT | os.O_DIRECTORY, 0), ('stat', 'secret', buffer, 2), ('rename', 'secret', 'new', 3),
                     ('rename', 'secret', 'new', 4), ('pread', fd, buffer, 2 ** 63, 0), ('pwrite', fd, buffer, 2, 2 ** 63 - 1)):
            assert fails_with(errno.EINVAL, fs.call, *call), call
        assert fails_with(errno.ERANGE, fs.call, 'readlink', 'five', buffer, 5) and fs.call('readlink', 'five', buffer, 6) == 5
        assert fs.pread(fd, 100, 0) == b'outside'


@suite.case
def test_outage(c, top):
    """With wait=, calls time out while there is no cluster, and the connection works again when it returns."""
    metas = [daemon for name, daemon in c.daemons.items() if name.startswith('meta')]
    fs, leaving = (wait_until('a connection', lambda: connect(c, 'wait=2s'), 120) for _ in range(2))
    for daemon in metas:
        daemon.kill()
    assert fails_with(errno.ETIMEDOUT, fs.mkdir, 'during', 0o755)
    leaving.disconnect()
    for daemon in metas:
        daemon.start()
    wait_until('the connection recovers', lambda: fs.write_file('after', b'recovered') is None, 120)
    assert read(top + '/after') == 'recovered'
    fs.disconnect()


def main():
    need_fuse()
    os.umask(0o022)
    with Cluster(cluster_conf='pg_count=16') as c:
        top = c.start().mount().path
        test_guest(c)
        test_fork_and_exit(c, top)
        test_openssl_policy(c)
        with connect(c) as fs:
            test_coherence(fs, top)
            test_listing(fs, top)
            test_root(c, fs, top)
            test_features(c, fs, top)
            test_keys(c, fs)
            test_bad_connects(c)
            test_bad_calls(fs)
            fs.pwrite(fs.open('left open', CREATE, 0o644), b'flushed', 0)
        assert read(top + '/left open') == 'flushed'
        test_outage(c, top)


if __name__ == '__main__':
    main()
