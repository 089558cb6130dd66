#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests clones on real mounts. cp and `tercet clone` share data, source and clone change independently, and the space is freed in the end.
"""
import errno, json, os, random, resource, shutil, subprocess, sys
import suite
from cluster import Cluster, have_root, make_tree, need_fuse, program, read, repeats, sh, skip, wait_until, write
from released import describe, released_build

suite.declare('ram')

MIB = 1 << 20
USER = 4711


def content(path):
    with open(path, 'rb') as f:
        return f.read()


def put(path, data, at=0):
    fd = os.open(path, os.O_WRONLY | os.O_CREAT, 0o644)
    os.pwrite(fd, data, at)
    os.fsync(fd)
    os.close(fd)


def ask(c, *args):
    return json.loads(c.tercet('--json', *args).stdout)


def shared(c, path):
    """For each chunk that stores have for it: is it another file's?"""
    return ['of_inode' in k for k in json.loads(c.tercet('--json', 'locate', path, check=False).stdout)['chunks']]  # a copy may lag


def used(c):
    return c.status_of(c.leader())['capacity']['used']


def refused(c, words, *args, **kw):
    p = subprocess.run([program('tercet'), '--config=' + c.conf, 'clone', *args], capture_output=True, text=True, check=False, **kw)
    assert p.returncode == 1 and words in p.stderr, (args, p.returncode, p.stderr)


def files(c, a, b):
    data = random.Random(1).randbytes(8 * MIB + 5)
    write(a + '/first', 'x')
    for m, name in ((a, '/second'), (b, '/other')):  # so both mounts know that there may be clones, before a keepalive says so
        assert ask(c, 'clone', m + '/first', m + name)['copied'] == 1
    with open(a + '/big', 'wb') as f:
        f.write(data)
    write(a + '/copy', 'what was there')
    with open(b + '/copy', 'rb') as reader:
        assert reader.read() == b'what was there'
        sh('cp big copy', cwd=a)
        assert os.pread(reader.fileno(), len(data) + 1, 0) == data
    assert shared(c, a + '/copy').count(True) == 9, c.tercet('locate', a + '/copy', check=False).stdout  # Promise: cp-clones
    assert os.stat(b + '/copy').st_blocks == os.stat(b + '/big').st_blocks
    put(b + '/copy', b'clone', MIB - 2)
    put(a + '/big', b'source', 3 * MIB)
    assert content(a + '/copy') == data[:MIB - 2] + b'clone' + data[MIB + 3:]
    assert content(b + '/big') == data[:3 * MIB] + b'source' + data[3 * MIB + 6:]
    assert shared(c, b + '/copy')[:4] == [False, True, False, True]
    wait_until('all copies', lambda: c.tercet('verify', a + '/copy', check=False).returncode == 0)
    assert ask(c, 'verify', a + '/copy')['blocks'] >= len(data) // 4096
    assert 'shared with inode %d' % os.stat(a + '/big').st_ino in c.tercet('explain', a + '/copy').stdout

    for at in (2 * MIB, 5 << 30):
        put(a + '/sparse', data[:MIB], at)
    os.truncate(a + '/sparse', 6 << 30)
    assert os.stat(b + '/sparse').st_size == 6 << 30
    with open(b + '/sparse', 'rb') as src, open(b + '/pieces', 'wb') as dst:  # from one piece of data to the next, as cp does
        for at in (2 * MIB, 5 << 30):
            assert os.copy_file_range(src.fileno(), dst.fileno(), MIB, at, at) == MIB
        dst.truncate(6 << 30)
    assert ask(c, 'clone', b + '/sparse', b + '/holes')['shared'] == 6 << 30  # in one piece, which includes the hole at the end
    for path in a + '/pieces', b + '/holes', a + '/holes':
        assert shared(c, path) == [True, True]
        with open(path, 'rb') as f:
            assert os.pread(f.fileno(), MIB + 1, 5 << 30) == data[:MIB] + b'\0'
            assert os.lseek(f.fileno(), 3 * MIB, os.SEEK_DATA) == 5 << 30 and os.fstat(f.fileno()).st_size == 6 << 30
        assert os.stat(path).st_blocks == os.stat(a + '/sparse').st_blocks
    os.unlink(a + '/pieces')
    refused(c, 'File too large', a + '/big', a + '/limited', restore_signals=False,
            preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_FSIZE, (MIB, MIB)))

    with open(a + '/big', 'rb') as src, open(a + '/parts', 'wb') as dst:  # the second is to another place: the kernel copies it
        assert os.copy_file_range(src.fileno(), dst.fileno(), 5000, 0, 0) == 5000
        assert os.copy_file_range(src.fileno(), dst.fileno(), 5000, 1, 9000) == 5000
    assert content(b + '/parts') == data[:5000] + bytes(4000) + data[1:5001]
    out = ask(c, 'clone', a + '/big', a + '/third')
    assert (out['files'], out['shared'], out['copied']) == (1, len(data), 0), out
    print('ok: files')


def trees(c, a, b):
    top = make_tree(a + '/golden', files=repeats(400))
    os.mkfifo(top + '/fifo')
    os.setxattr(top + '/sparse', 'user.colour', b'blue')
    os.chown(top + '/sparse', 12, 34)
    was = describe(top)
    out = ask(c, 'clone', b + '/golden', b + '/test')
    assert describe(a + '/test') == was and out['files'] == repeats(400) + 4 and out['copied'] == 0, out
    assert ask(c, 'usage', a + '/test')[0]['bytes'] == ask(c, 'usage', top)[0]['bytes'] == out['shared']
    assert os.listdir(top + '/.snapshots') == []
    c.tercet('snapshot', 'create', top, 'then')
    put(top + '/sparse', b'changed', 3 * MIB)
    c.tercet('clone', top + '/.snapshots/then', top + '/inside')
    assert shared(c, top + '/.snapshots/then/sparse').count(True) > 0
    c.tercet('snapshot', 'remove', top, 'then')
    assert describe(b + '/golden/inside') == was

    refused(c, 'already exists', top, a + '/test')
    refused(c, 'No such file', a + '/nothing', a + '/new')
    refused(c, 'No such file or directory', top, a + '/nothing/new')
    refused(c, 'not on the same mount', top, b + '/new')
    refused(c, 'is not on a Tercet mount', c.dir + '/log', c.dir + '/new')
    ro = c.mount('ro', 'ro').path
    refused(c, 'Read-only file system', ro + '/golden', ro + '/new')
    os.mkdir(a + '/small')
    c.tercet('quota', 'set', a + '/small', '--bytes=1M')
    refused(c, 'would exceed a quota', top, a + '/small/new')
    assert os.listdir(a + '/small') == [] and not os.path.exists(a + '/new')
    shutil.rmtree(top)
    print('ok: trees')
    return was


def owners(c):
    m = c.mount('all', 'allow_other').path
    os.chmod(c.dir, 0o755)
    tool = shutil.copy(program('tercet'), c.dir)
    os.makedirs(m + '/home/own')
    for d in ('/home', '/home/own'):
        os.chown(m + d, USER, USER)
    for source, status in (('/test', 1), ('/home/own', 0)):
        p = subprocess.run([tool, 'clone', m + source, m + '/home/new'], user=USER, capture_output=True, text=True, check=False)
        assert p.returncode == status and ('requires root, or ownership' in p.stderr) == bool(status), p.stderr


def cuts(a, b):
    os.mkdir(a + '/kept')
    trash = program('tercet') + ' trash '
    write(b + '/kept/thesis', 'three years of work\n')
    sh('echo oops >thesis', cwd=a + '/kept')
    assert read(b + '/kept/thesis') == 'oops\n'
    sh(trash + 'restore kept/thesis --to=kept/back', cwd=a)
    assert read(b + '/kept/back') == 'three years of work\n'
    print('ok: a file that was written over')


def lost_disk(c, was):
    """The source is gone. A new disk gets what only clones still have."""
    c.daemons['storage-2'].kill()
    shutil.rmtree(c.data('storage-2'))
    os.makedirs(c.data('storage-2'))
    c.daemons['storage-2'].start()
    m = c.mount('fresh').path
    c.tercet('node', 'replace', '2', check=False)
    wait_until('copies', lambda: c.tercet('verify', m + '/test/sparse', check=False).returncode == 0, 120, 0.5)
    c.wait_healthy()
    c.daemons['storage-1'].kill()
    assert describe(m + '/test') == was
    c.daemons['storage-1'].start()
    c.wait_healthy()
    print('ok: a lost disk')


def older_mount(c, a, build):
    """It would read zeros. No clone is made beside it, and of those that there are it reads nothing."""
    m = c.mount('old')
    m.umount()
    m.args[0] = os.path.join(build, 'tools', 'tercet-fuse')
    m.mount()
    assert content(m.path + '/big') == content(a + '/big')
    for mode in ('rb', 'ab'):
        try:
            with open(m.path + '/third', mode, buffering=0) as f:
                _ = f.read(1) if mode == 'rb' else f.write(b'x')
            raise AssertionError('an older mount used a clone')
        except OSError as e:
            assert e.errno == errno.EOPNOTSUPP, e
    refused(c, 'older version', a + '/big', a + '/new')
    sh('cp big plain', cwd=a)
    assert not any(shared(c, a + '/plain')) and content(m.path + '/plain') == content(a + '/big')
    m.umount()
    print('ok: a mount of the release before')


def main():
    need_fuse()
    with Cluster() as c:
        a, b = c.start().mount('a').path, c.mount('b').path
        files(c, a, b)
        was = trees(c, a, b)
        if have_root('acting as another user'):
            owners(c)
        cuts(a, b)
        lost_disk(c, was)
        assert used(c) > 8 * MIB
        sh('rm -r ./*', cwd=a)
        c.tercet('trash', 'empty', a)
        wait_until('the room comes back', lambda: used(c) == 0, 120, 0.5)
    build = released_build()
    if not build:
        skip('this clone does not have the history from which to build the mount of 0.1.0')
    with Cluster(metas=1, keys=False) as c:  # 0.1.0 has no keys
        a = c.start().mount('a').path
        files(c, a, c.mount('b').path)
        older_mount(c, a, build)
    print('ok')


if __name__ == '__main__':
    sys.exit(main())
