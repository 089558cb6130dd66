#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests keys that are confined to one directory, which is called a share (docs/guide/security.md).

A mount with such a key shows only that directory, and renames and links across its border fail as they do between filesystems. A client
that sends its own requests for other inodes must be refused too.
"""
import errno, fcntl, json, os, shutil, subprocess, sys, time

import suite
from cluster import BUILD, Cluster, need_fuse, program, read, wait_until, write

suite.declare('ram')

SCRATCH_S = 1.5  # what was there for less than a second need not be kept
# What a server does for anybody whom it lets in at all: these name no inode.
FOR_ALL = {'KEEPALIVE', 'MAP_GET', 'FATE', 'WHO_LEADS', 'SESSION_CLOSE'}
READS = FOR_ALL | {'STATFS', 'LEASE_LIST', 'LOOKUP', 'GETATTR', 'READDIR', 'READLINK', 'GETXATTR', 'LISTXATTR',
                   'LEASE_GET_READ', 'LEASE_RELEASE', 'RECALL_ACK', 'TRASH_LIST', 'SNAPSHOT_LIST', 'LOCK_LOOK',
                   'LOCK', 'LOCK_END', 'READ', 'CHUNK_SEEK', 'STATUS', 'STORE_STATUS', 'SCRUB', 'USAGE', 'SNAPSHOT_SURVEY',
                   'SNAPSHOT_DIFF', 'VERSION_LIST', 'RETENTION_GET', 'OWNER_GET', 'STRIPE_READ'}


def add(c, name, *options):
    r = subprocess.run([program('tercet'), '--config=' + c.conf, 'key', 'add', name, *options], capture_output=True, text=True, timeout=60)
    assert r.returncode == 0, r.stderr
    path = os.path.join(c.dir, name + '.key')
    with open(path, 'w', opener=lambda p, flags: os.open(p, flags, 0o600)) as f:
        f.write(r.stdout)
    return path, r.stderr.strip()


def refused(c, why, *args):
    r = c.tercet(*args, check=False)
    assert r.returncode != 0 and why in r.stdout, (args, r.stdout)


def fails(number, fn, *args):
    try:
        fn(*args)
    except OSError as e:
        assert e.errno == number, e
        return
    raise AssertionError('%s%s did not fail' % (fn.__name__, args))


def inside(m):
    """Whatever a program does in a mount of its own."""
    os.makedirs(m + '/a/b')
    write(m + '/a/f', 'text')
    os.rename(m + '/a/f', m + '/a/b/f')
    os.link(m + '/a/b/f', m + '/g')
    os.symlink('g', m + '/s')
    os.setxattr(m + '/g', 'user.x', b'1')
    assert os.getxattr(m + '/a/b/f', 'user.x') == b'1' and read(m + '/s') == 'text' and os.stat(m + '/g').st_nlink == 2
    with open(m + '/g', 'r+') as f:
        fcntl.lockf(f, fcntl.LOCK_EX)
        fcntl.flock(f, fcntl.LOCK_SH)
        f.truncate(2)
    assert os.statvfs(m).f_blocks > 0 and sorted(os.listdir(m)) == ['a', 'g', 's']
    assert os.path.samestat(os.stat(m), os.stat(m + '/a/..'))
    os.unlink(m + '/a/b/f')
    shutil.rmtree(m + '/a')
    assert read(m + '/g') == 'te'


def border(all_, web1):
    """The whole tree, in which the directory is one of many."""
    assert read(all_ + '/home/web1/g') == 'te'
    write(all_ + '/outside', 'o')
    for a, b in (('/outside', '/home/web1/o'), ('/home/web1/g', '/g'), ('/home/web1/g', '/home/web2/g')):
        fails(errno.EXDEV, os.rename, all_ + a, all_ + b)  # Promise: exdev
        fails(errno.EXDEV, os.link, all_ + a, all_ + b)
    shutil.move(all_ + '/outside', all_ + '/home/web1/o')  # copies, as mv does
    wait_until('the copy', lambda: read(web1 + '/o') == 'o')
    os.rename(all_ + '/home/web1', all_ + '/web1')  # its key goes with it
    write(web1 + '/o', 'still')
    wait_until('the same', lambda: read(all_ + '/web1/o') == 'still')


def trash_and_clones(c, all_, web1):
    """They work within the directory, and bring nothing over its border."""
    write(all_ + '/far', 'far')
    for name in 'removed', 'kept':
        write(web1 + '/' + name, name)
    c.tercet('clone', web1 + '/kept', web1 + '/clone')
    assert read(web1 + '/clone') == 'kept'
    for a, b in (('/far', '/home/web1/copy'), ('/home/web1/kept', '/copy')):
        assert 'copied' in c.tercet('clone', all_ + a, all_ + b).stdout and read(all_ + b) == read(all_ + a)
    os.mkdir(all_ + '/tree')
    for a, b in (('/tree', '/home/web1/x'), ('/home/web1', '/x')):
        refused(c, 'its own keys', 'clone', all_ + a, all_ + b)
    time.sleep(SCRATCH_S)
    os.unlink(all_ + '/far')
    os.unlink(web1 + '/removed')
    said = c.tercet('trash', 'list', web1).stdout
    assert ' removed\n' in said and ' far\n' not in said, said
    refused(c, 'cross-device', 'trash', 'restore', all_ + '/far', '--to=' + all_ + '/home/web1/x')
    refused(c, 'cross-device', 'trash', 'restore', all_ + '/home/web1/removed', '--to=' + all_ + '/x')
    c.tercet('trash', 'restore', web1 + '/removed')
    assert read(web1 + '/removed') == 'removed' and not os.path.exists(web1 + '/x') and not os.path.exists(all_ + '/x')


def restored(c, all_):
    """The directory itself comes back from the trash as another one: it needs a new key."""
    write(all_ + '/home/web2/f', 'text')
    time.sleep(SCRATCH_S)
    shutil.rmtree(all_ + '/home/web2')
    c.tercet('trash', 'restore', all_ + '/home/web2')
    assert 'gone, was /home/web2' in c.tercet('key', 'list').stdout
    c.tercet('key', 'revoke', 'web2')
    m = c.mount('web2', options='key=' + add(c, 'web2', '--dir=/home/web2')[0])
    assert read(m.path + '/f') == 'text'
    m.umount()


def ends(c):
    return [line.split('=')[1] for line in read(c.conf).split('\n') if line.startswith('endpoint=')]


def lies(c, key, ino):
    """What it was not refused."""
    leader = int(c.leader().split('-')[1])
    r = subprocess.run([os.path.join(BUILD, 'tests', 'integration', 'liar'), key, str(ino), ends(c)[leader - 1], ends(c)[3]],
                       stdout=subprocess.PIPE, text=True, check=True, timeout=300)
    said = dict(line.split() for line in r.stdout.splitlines())
    assert said.pop('session') == ('PERM' if key == 'none' else 'OK'), said
    said.pop("root")
    return {name for name, status in said.items() if status not in ('PERM', 'ACCES')}


def number_again():
    """A restore loses a directory with keys, and the next one gets its number: the stores still have the chunks of the first."""
    with Cluster() as c:
        c.start()
        before = c.mount('before', options='key=' + add(c, 'before', '--dir=/before')[0])
        write(before.path + '/f', 'kept')
        before.umount()
        c.tercet('meta', 'dump', c.dir + '/dump')
        m = c.mount('lost', options='key=' + add(c, 'lost', '--dir=/lost')[0])
        write(m.path + '/f', 'secret')
        ino = os.stat(m.path + '/f').st_ino
        m.umount()
        c.restore(c.dir + '/dump')
        key = add(c, 'next', '--dir=/next')[0]
        m = c.mount('next', options='key=' + key)
        write(m.path + '/f', 'own')
        assert os.stat(m.path + '/f').st_ino >> 44 == ino >> 44
        heard = lies(c, key, ino)
        assert heard == FOR_ALL, heard ^ FOR_ALL
        before = c.mount('again', options='key=' + add(c, 'again', '--dir=/before')[0])
        assert read(before.path + '/f') == 'kept' and read(m.path + '/f') == 'own'


def main():
    need_fuse()
    number_again()
    with Cluster() as c:
        c.start()
        whole = c.mount('all').path
        refused(c, 'directory /home does not exist in the cluster', 'key', 'add', 'web1', '--dir=/home/web1')
        os.mkdir(whole + '/home')
        refused(c, '/home is an ordinary directory', 'key', 'add', 'web1', '--dir=/home')
        refused(c, 'expected an absolute path', 'key', 'add', 'web1', '--dir=home')
        refused(c, 'cannot be combined', 'key', 'add', 'web1', '--dir=/home/web1', '--admin')
        key, said = add(c, 'web1', '--dir=/home/web1/')
        assert said == 'Key web1 may read and write /home/web1. This directory is excluded from snapshots.', said
        add(c, 'web2', '--dir=/home/web2')
        refused(c, 'inside a directory that already has its own keys', 'key', 'add', 'x', '--dir=/home/web1/x')
        m = c.mount('web1', options='key=' + key)
        inside(m.path)
        assert ' in 2 files' in wait_until('its usage', lambda: (s := c.tercet('--key=' + key, 'usage', m.path).stdout).count(' in ') and s)
        for verb in (('verify', m.path + '/g'), ('node', 'list'), ('names',), ('names', 'behind'), ('meta', 'dump', c.dir + '/x'),
                     ('format',)):
            said = c.tercet('--key=' + key, *verb, check=False).stdout
            assert 'is not authorized' in said and 'lead' not in said and 'respond' not in said, said
        behind = c.mount('behind', options='names=behind,key=%s' % key)
        os.mkdir(behind.path + '/dir')
        inside(behind.path + '/dir')
        wait_until('names written behind', lambda: os.path.exists(m.path + '/dir/g'))
        shutil.rmtree(behind.path + '/dir')
        behind.umount()
        reader, said = add(c, 'reader', '--dir=/home/web1', '--read-only')
        assert said == 'Key reader may read /home/web1. This directory is excluded from snapshots.', said
        r = c.mount('reader', options='key=' + reader)
        assert read(r.path + '/g') == 'te'
        fails(errno.EROFS, write, r.path + '/g', 'x')
        r.umount()
        c.tercet('snapshot', 'create', whole + '/home', 'now')
        assert os.listdir(whole + '/home/.snapshots/now') == []
        for verb in ('create', m.path, 'x'), ('create', whole + '/home/web1', 'x'), ('schedule', whole + '/home/web1', 'daily'):
            refused(c, 'has its own keys; such directories are excluded from snapshots', 'snapshot', *verb)
        listed = {k['name']: k['dir'] for k in json.loads(c.tercet('key', 'list', '--json').stdout)['keys']}
        assert listed == {'web1': '/home/web1', 'web2': '/home/web2', 'reader': '/home/web1'}, listed
        trash_and_clones(c, whole, m.path)
        restored(c, whole)
        border(whole, m.path)
        assert 'moved, was /home/web1' in c.tercet('key', 'list').stdout
        for path in '/home/web2', '/nothing':  # alike, or it would tell which names there are
            r = subprocess.run([program('tercet-fuse'), '-o', 'key=' + key, '%s:%s' % (ends(c)[0].removeprefix('tcp://'), path),
                                c.dir + '/reader'], capture_output=True, text=True, timeout=60)
            assert r.returncode == 1 and r.stderr.endswith("directory '%s' in the cluster: no such file or directory\n" % path), r
        outside = os.stat(whole + '/home').st_ino
        for ino in 1, outside, os.stat(whole + '/home/web2').st_ino:
            heard = lies(c, key, ino)
            assert heard == FOR_ALL, heard ^ FOR_ALL
        plain, _ = add(c, 'plain', '--read-only')
        heard = lies(c, plain, outside)
        assert heard == READS, heard ^ READS
        assert lies(c, 'none', outside) == set()
        c.tercet('key', 'revoke', 'web1')
        m.abort()


if __name__ == '__main__':
    sys.exit(main())
