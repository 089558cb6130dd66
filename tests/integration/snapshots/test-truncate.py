#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Truncating a file to zero keeps a previous version in the trash, under the file's path and with the content that it really had."""
import errno, json, os, random, subprocess, sys
import suite
from cluster import Cluster, fails_with, need_fuse, sh, skip_part, wait_until, write
from released import SECOND, released_build, with_programs_of

suite.declare()

MIB = 1 << 20


def content(path):
    with open(path, 'rb') as f:
        return f.read()


def put(path, data, flags=os.O_TRUNC, sync=True):
    fd = os.open(path, os.O_WRONLY | os.O_CREAT | flags, 0o644)
    os.write(fd, data)
    if sync:
        os.fsync(fd)
    os.close(fd)


def kept(c, path):
    """Restores all versions of @path that the trash has. Returns their contents, oldest first."""
    listed = json.loads(c.tercet('versions', '--json', path).stdout)
    ids = sorted(v['id'] for v in listed if v['where'] == 'trash')
    for n in ids:
        c.tercet('trash', 'restore', path, '--id=%d' % n, '--to=%s.%d' % (path, n))
    return [content('%s.%d' % (path, n)) for n in ids]


def truncate(path):
    put(path, b'')


@suite.case
def true_content(c, a, b):
    put(a + '/resized', b'o' * 30000)
    assert content(b + '/resized') == b'o' * 30000
    fd = os.open(a + '/resized', os.O_WRONLY)
    os.write(fd, b'n' * 20000)
    os.ftruncate(fd, 20000)
    os.close(fd)
    truncate(a + '/resized')
    assert kept(c, a + '/resized') == [b'n' * 20000]

    for i in range(1, 6):
        put(a + '/synced', b'%d' % i * i)
    assert kept(c, a + '/synced') == [b'%d' % i * i for i in range(1, 5)]
    assert [os.stat(b + '/' + name).st_blocks for name in os.listdir(b) if name.startswith('synced')] == [8] * 5
    for size in (4 * MIB, 3 * MIB):  # tar --sparse takes a file without blocks for a hole
        put(a + '/rewritten', b'x' * size)
        assert os.stat(b + '/rewritten').st_blocks == size // 512

    for i in range(1, 7):
        put((a, b)[i % 2] + '/turns', b'%d' % i * i, sync=False)
    truncate(b + '/turns')
    assert kept(c, a + '/turns') == [b'%d' % i * i for i in range(1, 7)]

    # The second client makes the first one commit a part. Whatever is kept after that must be whole.
    put(a + '/quick', b'first')
    put(a + '/quick', b'x' * 5000, sync=False)
    os.stat(b + '/quick')
    put(a + '/quick', b'y' * 9000, flags=0, sync=False)
    truncate(a + '/quick')
    assert kept(c, a + '/quick') == [b'first', b'y' * 9000]
    print('ok: true content')


@suite.case
def held_open(c, a):
    """The client holds the truncate back while the file is open. Its name changes in that time."""
    for name, change in (('deleted', os.unlink), ('renamed', lambda path: os.rename(path, a + '/elsewhere'))):
        put(a + '/' + name, b'before')
        with open(a + '/' + name, 'wb'):
            change(a + '/' + name)
        assert kept(c, a + '/' + name)[:1] == [b'before'], name
    put(a + '/idle', b'before')
    with open(a + '/idle', 'wb'):
        c.tercet('trash', 'restore', a + '/idle', '--to=' + a + '/idle.back')
    assert content(a + '/idle.back') == b'before'
    print('ok: held open')


@suite.case
def names_the_user(c, a):
    """The trash says who truncated the file, whether the client sent the truncate at once or held it back."""
    uid = 1234 if os.getuid() == 0 else os.getuid()
    names = ['by-descriptor', 'by-open', 'by-path']
    os.mkdir(a + '/who')
    for name in names:
        put(a + '/who/' + name, b'before')
        os.chmod(a + '/who/' + name, 0o666)
    subprocess.run(['sh', '-ec', """truncate -s 0 by-descriptor; echo new >by-open; perl -e 'truncate "by-path", 0 or die'"""],
                   cwd=a + '/who', user=uid, timeout=60, check=True)
    entries = json.loads(c.tercet('trash', 'list', '--json', a + '/who').stdout)['removed']
    assert {e['path']: e.get('by_uid') for e in entries} == dict.fromkeys(names, uid), entries
    print('ok: names the user')


@suite.case
def deep_copies(c, a, b):
    os.makedirs(a + '/deep/below')
    data = random.Random(1).randbytes(MIB)
    put(a + '/v0', data)
    for i in range(1, 9):
        c.tercet('clone', '%s/v%d' % (a, i - 1), '%s/v%d' % (a, i))
        put('%s/v%d' % (a, i), b'edit', flags=os.O_APPEND)
    data += b'edit' * 8
    os.rename(a + '/v8', a + '/deep/below/f')
    c.tercet('clone', a + '/deep', a + '/deep0')
    truncate(a + '/deep/below/f')
    assert kept(c, b + '/deep/below/f') == [data] and content(b + '/deep0/below/f') == data
    wait_until('all replicas', lambda: c.tercet('verify', b + '/deep0/below/f', check=False).returncode == 0)
    for i in range(8):
        put('%s/deep%d/below/f' % (a, i), b'edit', flags=os.O_APPEND)
        r = c.tercet('clone', '%s/deep%d' % (a, i), '%s/deep%d' % (a, i + 1), check=False)
        assert r.returncode == (i == 7), (i, r.stdout)
    assert a + '/deep7/below/f' in r.stdout, r.stdout
    assert content(b + '/deep7/below/f') == data + b'edit' * 8
    print('ok: deep copies')
    return data


@suite.case_after('deep_copies')
def previous_release(c, build, data):
    """Its mounts read eight bases. They must get an error for a longer chain, not zeros."""
    m = c.mount('old')
    m.umount()
    with_programs_of(m, build)
    m.mount()
    assert content(m.path + '/v7') == data[:-4]
    assert fails_with(errno.EOPNOTSUPP, content, m.path + '/deep0/below/f')
    put(m.path + '/by-old', b'old client')
    truncate(m.path + '/by-old')
    assert kept(c, c.dir + '/a/by-old') == [b'old client']
    print('ok: a mount of the previous release')


@suite.case
def verified_blocks(c, a):
    """A snapshot makes the storage nodes keep blocks that are no part of the file any more."""
    def blocks(name):
        return json.loads(c.tercet('--json', 'verify', a + '/verified/' + name, check=False).stdout)['blocks']
    os.mkdir(a + '/verified')
    for name in ('shorter', 'regrown'):
        put(a + '/verified/' + name, b'x' * MIB)
    c.tercet('snapshot', 'create', a + '/verified', 's')
    sh('cp shorter copy && truncate -s 5000 shorter regrown && truncate -s 1M regrown', cwd=a + '/verified')
    put(a + '/verified/copy', b'y' * 8192, flags=0)
    assert [blocks(name) for name in ('shorter', 'regrown', 'copy')] == [2, 2, 256]
    print('ok: verify')


@suite.case
def logged(c, a):
    with open(a + '/gone', 'wb', buffering=0) as f:
        f.write(b'data')
        os.fsync(f.fileno())
        os.stat(c.dir + '/b/gone')
        os.unlink(a + '/gone')
        c.tercet('trash', 'list', a)
        f.truncate(0)
        os.fsync(f.fileno())
    wait_until('the log message', lambda: c.daemons[c.leader()].said('no previous version was kept'))
    print('ok: logged')


def main():
    need_fuse()
    build = released_build(SECOND)
    with Cluster(metas=1) as c:
        a, b = c.start().mount('a').path, c.mount('b').path
        write(a + '/first', 'x')
        c.tercet('clone', a + '/first', a + '/second')  # waits until the new cluster can keep versions; mount b may not have heard yet
        true_content(c, a, b)
        held_open(c, a)
        names_the_user(c, a)
        data = deep_copies(c, a, b)
        verified_blocks(c, a)
        logged(c, a)
        if build:
            previous_release(c, build, data)
        else:
            skip_part('this clone does not have the commit ae601a4')
    print('ok')


if __name__ == '__main__':
    sys.exit(main())
