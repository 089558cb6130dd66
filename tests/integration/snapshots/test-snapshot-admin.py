#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests the operator's view of snapshots: the list of all snapshots, whose estimates must match what a storage node frees, the problems
that status reports, and the snapshot policy.
"""
import errno
import json
import os
import re
import shlex
import subprocess
import sys

import suite
from callers import tercet_as
from cluster import Cluster, Mount, need_fuse, need_root, program, sh, skip_part, wait_until, write
from keys import add
from released import SECOND, released_build, with_programs_of

suite.declare()

USER, OTHER = 2001, 2002
MIB = 1 << 20


def listed(c, *args):
    return json.loads(c.tercet('snapshot', 'list', '--all', '--json', *args).stdout)


def policy(c, *args):
    return json.loads(c.tercet('snapshot', 'policy', '--json', *args).stdout)


def as_user(uid, *args):
    return tercet_as(uid, *args, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=60)


def take(d, name, uid=0):
    """Returns the errno of mkdir in the snapshot directory, or 0."""
    os.seteuid(uid)
    try:
        os.mkdir('%s/.snapshots/%s' % (d, name))
    except OSError as e:
        return e.errno
    finally:
        os.seteuid(0)
    return 0


def overwrite(path, at, size, times=1):
    with open(path, 'r+b' if os.path.exists(path) else 'wb', buffering=0) as f:
        for _ in range(times):
            os.pwrite(f.fileno(), os.urandom(size), at)
            os.fsync(f.fileno())


def wait_stored(c, expected):
    def stored():
        return c.status_of('meta-1')['stores'][0]['used']
    try:
        wait_until('the storage node', lambda: stored() == expected, every=0.2)
    except TimeoutError:
        raise AssertionError('the storage node holds %d bytes instead of %d' % (stored(), expected)) from None


@suite.step
def space(c, m):
    changes = {  # name: what happens between the snapshots, the MiB that deleting the first frees
        'same': (lambda f: os.chmod(f, 0o600), 0),
        'overwritten': (lambda f: overwrite(f, 0, 4 * MIB), 4),
        'deleted': (os.unlink, 4),
        'appended': (lambda f: overwrite(f, 4 * MIB, MIB), 0),
        'hot-spot': (lambda f: overwrite(f, MIB, MIB // 4, times=8), 0.25),
        'truncated': (lambda f: os.truncate(f, MIB), 3),
        'cloned': (lambda f: (c.tercet('clone', f, f + '2'), os.unlink(f)), 0),
    }
    for name, (change, _) in changes.items():
        d = m + '/' + name
        os.mkdir(d)
        overwrite(d + '/f', 0, 4 * MIB)
        take(d, 'first')
        change(d + '/f')
        take(d, 'second')
    estimates = {(s['directory'], s['name']): s['estimated_bytes'] for s in listed(c)}
    for name, (_, mib) in changes.items():
        assert (estimates['/' + name, 'first'], estimates['/' + name, 'second']) == (mib * MIB, 0), (name, estimates)
    used = int((len(changes) * 4 + 4 + 1 + 0.25) * MIB)
    for name, (_, mib) in changes.items():
        wait_stored(c, used)
        os.rmdir('%s/%s/.snapshots/first' % (m, name))
        used -= int(mib * MIB)
    wait_stored(c, used)

    d = m + '/rewritten'  # The storage node still has the truncated blocks when the new ones arrive.
    os.mkdir(d)
    for n, mib in enumerate((3, 2, 4, 1)):
        write(d + '/f', os.urandom(mib * MIB))
        take(d, str(n))
        assert os.stat('%s/.snapshots/%d/f' % (d, n)).st_blocks * 512 == mib * MIB
    assert [s['estimated_bytes'] / MIB for s in listed(c, d)] == [3, 2, 4, 0]
    for n in range(4):
        os.rmdir('%s/.snapshots/%d' % (d, n))

    d = m + '/same'  # Data that two snapshots share is freed by neither alone.
    take(d, 'third')
    os.unlink(d + '/f')
    assert [(s['estimated_bytes'], s['estimated_shared_bytes']) for s in listed(c, d)] == [(0, 0), (0, 4 * MIB)]
    assert re.search(r'^tercet_snapshot_bytes\S* 4\.?194304', c.tercet('metrics').stdout, re.M)
    for s in listed(c):
        os.rmdir('%s%s/.snapshots/%s' % (m, s['directory'], s['name']))


@suite.step
def full_disks(c, m):
    d = m + "/it's\x1b mine"
    os.mkdir(d)
    os.chown(d, USER, USER)
    for name, mib in (('small', 2), ('large one', 6)):
        overwrite(d + '/f', 0, mib * MIB)
        assert take(d, name, USER) == 0
        os.unlink(d + '/f')
    assert not [p for p in c.problems() if 'snapshot' in p['what']]
    disk = os.statvfs(c.data('storage-1'))
    with open(c.data('storage-1') + '/filler', 'wb') as f:
        os.posix_fallocate(f.fileno(), 0, disk.f_bavail * disk.f_frsize - 16 * MIB)
    named = wait_until('the snapshots in status', lambda: [p for p in c.problems() if p['what'].startswith("snapshot 'large")], every=0.3)
    os.unlink(c.data('storage-1') + '/filler')
    assert 'uid %d' % USER in named[0]['what'] and '6.0 MiB' in named[0]['what'], named
    assert '\x1b' not in named[0]['what'] + named[0]['cure'] + c.tercet('snapshot', 'list', '--all').stdout
    command = named[0]['cure'].split('`')[1].replace('MOUNT', shlex.quote(m)).replace('tercet', shlex.quote(program('tercet')), 1)
    sh(command, executable='bash')
    assert [s['name'] for s in listed(c)] == ['small']
    os.rmdir(d + '/.snapshots/small')


@suite.step
def limits(c, m):
    mine, theirs = m + '/mine', m + '/theirs'
    for d, uid in ((mine, USER), (theirs, OTHER)):
        os.makedirs(d + '/tree')
        write(d + '/tree/f', 'data')
        sh('chown -R %d:%d %s' % (uid, uid, d))
    assert [policy(c)[k] for k in ('allow', 'per_user', 'reserve')] == ['owners', None, 512]
    for bad in ('--allow=', '--allow=1,,2', '--allow=nosuchuser', '--per-user=0', '--per-user=-1', '--per-user=5000', '--reserve=x'):
        assert c.tercet('snapshot', 'policy', bad, check=False).returncode == 2, bad

    policy(c, '--per-user=2')
    assert [take(mine, 'root'), take(mine, 'a', USER), take(mine + '/tree', 'b', USER), take(theirs, 'a', OTHER)] == [0] * 4
    assert [s['uid'] for s in listed(c)] == [0, USER, USER, OTHER]
    assert c.daemons['meta-1'].said('directory=/mine/tree name=b uid=%d' % USER)
    assert take(mine, 'c', USER) == errno.EDQUOT
    assert 'per user' in as_user(USER, 'snapshot', 'schedule', mine, 'daily=3').stdout
    refused = as_user(USER, 'snapshot', 'restore', mine, 'a')
    assert refused.returncode == 1 and 'per user' in refused.stdout and 'nothing was changed' in refused.stdout, refused

    assert policy(c, '--allow=%d' % USER)['per_user'] == 2
    assert take(theirs, 'b', OTHER) == errno.EPERM
    assert 'policy' in as_user(OTHER, 'snapshot', 'create', theirs, 'b').stdout
    assert 'policy' in as_user(OTHER, 'snapshot', 'schedule', theirs, 'daily=1').stdout
    assert as_user(OTHER, 'clone', theirs + '/tree', theirs + '/clone').returncode == 0
    previous = released_build(SECOND)
    if previous:  # Its mounts do not say who asks, so the owner of the directory counts.
        old = Mount(c, c.dir + '/old', 'allow_other')
        with_programs_of(old, previous)
        c.mounts.append(old)
        old.mount()
        assert [take(old.path + '/theirs', 'b', OTHER), take(old.path + '/mine', 'c', USER)] == [errno.EPERM, errno.EDQUOT]
        old.umount()
    else:
        skip_part('this clone does not have the commit ae601a4')

    policy(c, '--allow=owners', '--per-user=unlimited', '--reserve=4000')
    c.tercet('snapshot', 'schedule', m, 'daily=91')
    assert policy(c)['reserved'] == 4091
    assert [take(mine, 'c', USER), take(mine, 'c')] == [errno.EMLINK, 0]
    said = c.tercet('status', check=False).stdout
    assert 'only root can take' in said and 'tercet snapshot remove MOUNT/mine a' in said, said

    key = add(c, 'guest', '--dir=/guest')[0]
    assert listed(c, '--key=' + key) == []
    assert c.tercet('snapshot', 'policy', '--allow=root', '--key=' + key, check=False).returncode == 1


@suite.step
def survives(c, m):
    before, owners = policy(c, '--allow=%d,%d' % (USER, OTHER), '--per-user=7'), [s['uid'] for s in listed(c)]
    c.daemons['meta-1'].stop()
    c.daemons['meta-1'].start()
    assert policy(c) == before and [s['uid'] for s in listed(c)] == owners
    c.mounts[0].umount()
    c.tercet('meta', 'dump', c.dir + '/dump')
    c.restore(c.dir + '/dump')
    assert policy(c) == before and [s['uid'] for s in listed(c)] == owners


def main():
    need_fuse()
    need_root('other users and a small disk')
    with Cluster(metas=1, storages=1, cluster_conf='n = 1\nw = 1\nr = 1', trash=False) as c:
        os.chmod(c.dir, 0o755)
        sh('mount -t tmpfs -o size=240M tmpfs ' + c.data('storage-1'))
        try:
            m = c.start().mount('m', options='allow_other').path
            for case in suite.chosen(space, full_disks, limits, survives):
                case(c, m)
                print('ok:', case.__name__, flush=True)
        finally:
            sh('umount -l ' + c.data('storage-1'))


if __name__ == '__main__':
    sys.exit(main())
