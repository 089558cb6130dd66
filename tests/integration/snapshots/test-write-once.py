#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Locked files survive every way to delete or change them, and only those who may do so can set and lift locks (PROTOCOL 21).

With the argument `fourth`, the second mount is of release 0.3.0. tests/together/cases/locked-files.steps covers full disks.
"""
import contextlib
import errno
import json
import os
import re
import shutil
import subprocess
import sys
from typing import Any

import suite
import released
from callers import run_as, tercet
from clocks import ServerClocks
from cluster import Cluster, Mount, fails_with, need_fuse, need_root, program, read, sh, wait_until, write
from file_changes import CHANGES, THROUGH_A_DESCRIPTOR
from keys import key_file

suite.declare('ram', runs={'': '', 'fourth': 'heavy'})

YEAR = 365 * 86400
CONTENT = 'the backup\n' * 1000
USER = 2001


def refused(c: Cluster, words: str, *args: str) -> None:
    p = c.tercet(*args, check=False)
    assert p.returncode != 0 and words in p.stdout, p


def is_locked(c: Cluster, path: str) -> bool:
    return bool(lock_of(c, path)['locked'])


def lock_of(c: Cluster, path: str) -> dict[str, Any]:
    item = json.loads(c.tercet('lock', 'show', '--json', path).stdout)['items'][0]
    return {key: value for key, value in item.items() if key != 'path'}


def figures(c: Cluster) -> Any:
    return wait_until('the status', lambda: c.status_of(c.leader()).get('locks'))


def is_intact(path: str) -> None:
    """The kernel drops the page of a failed store a moment after msync has returned."""
    wait_until('the locked content', lambda: read(path) == CONTENT)


def survives(mounts: list[str]) -> None:
    for top in mounts:
        path = top + '/vault/sub/backup'
        for name, change in CHANGES.items():
            assert fails_with(errno.EPERM, change, path, top + '/other'), (top, name)  # Promise: write-once
            is_intact(path)
        assert fails_with(errno.EXDEV, os.rename, top + '/vault/sub', top + '/moved')


def lock_while_open(c: Cluster, a: str, b: str) -> None:
    """What was written before the lock is kept, although it was still buffered. Nothing can be written afterwards."""
    fd = os.open(b + '/vault/sub/backup', os.O_RDWR | os.O_TRUNC)
    os.write(fd, CONTENT.encode())
    c.tercet('lock', a + '/vault/sub/backup')
    for name, change in THROUGH_A_DESCRIPTOR.items():
        assert fails_with(errno.EPERM, change, fd, b + '/other'), name  # Promise: write-once
        wait_until('the old content after ' + name, lambda: os.pread(fd, 1 << 20, 0).decode() == CONTENT)
    with contextlib.suppress(PermissionError):  # It may report the failed store again.
        os.close(fd)


@suite.step
def commands_leave_it(c: Cluster, a: str) -> None:
    path = a + '/vault/sub/backup'
    refused(c, 'can only be extended', 'lock', 'remove', '--bypass-governance', path)
    refused(c, 'not permitted', 'versions', path, '--restore=before')
    write(a + '/vault/unlocked', 'text')
    for options in ['--dry-run'], []:
        refused(c, 'is locked', 'snapshot', 'restore', a + '/vault', 'before', *options)
    assert os.listdir(a + '/vault') == ['sub'] and os.listdir(a + '/vault/sub') == ['backup']
    c.tercet('trash', 'empty', a)
    said = c.tercet('clone', a + '/vault', a + '/copy').stdout
    assert 'write-once (30 days in compliance mode)' in said and 'neither locked nor versioned' in said and 'quotas' in said, said
    assert 'the source is locked' in c.tercet('clone', path, a + '/copy/file').stdout
    assert 'lock' not in c.tercet('clone', a + '/copy/file', a + '/copy/again').stdout.replace(a, '')
    shutil.rmtree(a + '/copy')
    assert 'no longer locked' in c.tercet('lock', 'unset', a + '/vault').stdout


def in_a_container(top: str) -> None:
    """Its root does not inherit the rights of the host's key."""
    os.chdir(top)
    for args in ['release', 'own'], ['remove', '--bypass-governance', 'own'], ['./own', '--keep=9y'], ['hold', 'foreign'], ['unset', '.']:
        assert 'outside a container' in tercet('lock', *args, status=1)
    tercet('lock', './foreign')


@suite.step
def rights(c: Cluster, a: str) -> None:
    def mounted(name: str, *options: str) -> Mount:
        text = subprocess.check_output([program('tercet'), '--config=' + c.conf, 'key', 'add', name, *options], text=True)
        return c.mount(name, 'wait=120s,key=' + key_file(c, name, text))

    def as_user(*args: str) -> int:
        return subprocess.run(args, user=USER, group=USER, cwd=a + '/shared', check=False).returncode

    plain, governor = mounted('plain'), mounted('governor', '--governance')
    command = shutil.copy(program('tercet'), c.dir)
    for name in '/shared', '/inbox':
        os.mkdir(a + name)
        os.chmod(a + name, 0o777)
        write(a + name + '/foreign', 'text')
    refused(c, '--governance', 'lock', 'set', plain.path + '/shared', '--keep=1d')
    c.tercet('lock', 'set', governor.path + '/shared', '--keep=1d')
    assert as_user('cp', 'foreign', 'own') == 0 and as_user(command, 'lock', 'own') == 0
    for args in ['./foreign'], ['./own', '--keep=9y'], ['hold', 'own'], ['remove', '--bypass-governance', 'own'], ['unset', '.']:
        assert as_user(command, 'lock', *args) == 1, args
    assert as_user('mv', '../inbox/foreign', 'moved') == 0 and os.stat(a + '/shared/moved').st_uid == USER
    c.tercet('lock', 'hold', plain.path + '/shared/own')
    run_as(lambda: in_a_container(c.dir + '/container'), binds=[(a + '/shared', c.dir + '/container', 'rw')])
    for args in ['release'], ['remove', '--bypass-governance']:
        refused(c, '--governance', 'lock', *args, plain.path + '/shared/own')
        assert fails_with(errno.EPERM, os.unlink, governor.path + '/shared/own')
        c.tercet('lock', *args, '--recursive', governor.path + '/shared')
    assert 'not write-once' in c.tercet('lock', 'unset', a + '/shared').stdout
    write(plain.path + '/shared/own', 'changed')
    wait_until('the event', lambda: 'with key governor: release the legal hold' in c.tercet('events').stdout)
    plain.umount()
    governor.umount()


@suite.step
def idle_files(c: Cluster, a: str, b: str) -> None:
    os.makedirs(b + '/logs/old')
    write(b + '/logs/old/file', 'text')
    os.link(b + '/other', b + '/logs/linked')
    c.tercet('lock', 'set', a + '/logs', '--keep=1d', '--idle=1s')
    write(b + '/new', 'text')
    os.rename(b + '/new', b + '/logs/new')
    wait_until('the locks', lambda: is_locked(c, a + '/logs/new') and is_locked(c, a + '/logs/old/file'))
    wait_until('the warning', lambda: 'lock_blocked' in [p['code'] for p in c.problems()])
    os.unlink(b + '/logs/linked')
    wait_until('an empty queue', lambda: 'lock_blocked' not in [p['code'] for p in c.problems()])
    assert 'tercet_locked_bytes %d\n' % (len(CONTENT) + 8) in c.tercet('metrics').stdout
    text = c.tercet('status', check=False).stdout
    assert 'in 3 files' in text and 'Locks expire' in text, text


@suite.step
def whole_trees(c: Cluster, a: str) -> None:
    """Both commands assemble the tree in the trash, and then give only its top a name."""
    os.makedirs(a + '/tree/sub')
    write(a + '/tree/sub/file', 'text')
    c.tercet('clone', a + '/tree', a + '/logs/cloned')
    shutil.rmtree(a + '/tree')
    c.tercet('trash', 'restore', a + '/tree', '--to=' + a + '/logs/restored')
    wait_until('the locks', lambda: all(is_locked(c, f'{a}/logs/{top}/sub/file') for top in ('cloned', 'restored')))


@suite.step
def rollbacks(c: Cluster, a: str) -> None:
    top = a + '/site'
    for name in '/deleted', '/unset':
        os.makedirs(top + name)
        write(top + name + '/file', 'text')
        c.tercet('lock', 'set', top + name, '--keep=1d', '--idle=1h')
    setting = lock_of(c, top + '/deleted')
    c.tercet('lock', top + '/deleted/file', '--keep=9d')
    c.tercet('lock', 'hold', top + '/deleted/file')
    c.tercet('snapshot', 'create', top, 'locked')
    c.tercet('lock', 'release', '--recursive', top)
    c.tercet('lock', 'remove', '--bypass-governance', top + '/deleted/file')
    c.tercet('lock', 'unset', top + '/unset')
    shutil.rmtree(top + '/deleted')
    expected = [('/deleted', 'write-once (1 day in governance mode) again'), ('/deleted/file', 'legal hold'),
                ('/deleted/file', 'governance retention'), ('/unset', 'keeps its present setting')]
    for options in ['--dry-run'], []:
        notes = json.loads(c.tercet('snapshot', 'restore', '--json', *options, top, 'locked').stdout)['protection_notes']
        assert len(notes) == len(expected), notes
        assert all(any(n['path'] == top + path and words in n['note'] for n in notes) for path, words in expected), notes
    assert lock_of(c, top + '/deleted') == setting and not lock_of(c, top + '/unset')['write_once']


@suite.step
def mirrors(c: Cluster, a: str) -> None:
    """One mirror predates the setting, and the other one starts below it."""
    def add(name: str, source: str) -> str:
        return str(c.tercet('mirror', 'add', name, source, f'{c.dir}/{name}', '--every=manual', '--without=xattrs,acls').stdout)

    records, warning = a + '/office/records', 'but not the retention dates and legal holds'
    os.makedirs(records + '/2026')
    write(records + '/2026/ledger', 'text')
    sh(f'chmod 604 {records}/2026/ledger && setfacl -m u:7:rw,g:8:- {records}/2026/ledger')
    assert warning not in add('outer', a + '/office') + c.tercet('mirror', 'run', 'outer').stdout
    c.tercet('lock', 'set', records, '--keep=60d', '--idle=1h', '--compliance')
    c.tercet('snapshot', 'schedule', a + '/office', 'monthly=1', 'lock=1d')
    assert warning in add('inner', records + '/2026')
    for name, below in ('outer', '/records'), ('inner', ''):
        restored = f'{a}/from-{name}'
        assert warning in c.tercet('mirror', 'run', name).stdout
        c.tercet('mirror', 'verify', name)
        sh(f'cp -a {c.dir}/{name}/tree {restored}')
        settings = 'mirror', 'settings', f'{c.dir}/{name}/settings.json', restored
        c.tercet('lock', 'policy', '--max=off')
        refused(c, 'tercet lock set --keep=60d --idle=3600s --compliance', *settings)
        c.tercet('lock', 'policy', '--max=90d')
        said = c.tercet(*settings).stdout
        assert 'lack the retention dates and legal holds' in said and 'add lock=1d' in said, said
        assert lock_of(c, restored + below) == lock_of(c, records)
        c.tercet('mirror', 'remove', name)
    assert os.stat(a + '/from-inner/ledger').st_mode & 0o777 == 0o600  # The ACL kept out the group and some others.


@suite.step
def wrong_clocks_and_a_restore(c: Cluster, clocks: ServerClocks, mounts: list[Mount]) -> None:
    paths = [mount.path for mount in mounts]
    held, later = paths[0] + '/logs/new', paths[0] + '/logs/old/file'
    c.tercet('lock', 'hold', held)
    saved = {path: lock_of(c, path) for path in (held, later, paths[0] + '/logs')}
    c.tercet('meta', 'dump', c.dir + '/dump')
    c.tercet('lock', 'hold', later)
    c.tercet('lock', 'set', paths[0] + '/logs', '--keep=2d')
    clocks.advance(YEAR)
    clocks.confirm()
    survives(paths)
    assert figures(c)['delay_s'] > YEAR * 0.99
    for mount in mounts:
        mount.umount()
    c.empty_members()
    said = c.tercet('meta', 'load', c.dir + '/dump', '--as-dumped', timeout=120).stdout
    assert re.search(r'reverts to its state of \d{4}-', said) and 'legal holds' in said and 'policies in S3' in said, said
    c.accept_restore()
    for mount in mounts:
        mount.mount()
    assert saved == {path: lock_of(c, path) for path in saved}
    clocks.confirm()
    survives(paths)
    clocks.advance(-YEAR)
    wait_until('the warning', lambda: 'clock_ahead' in [p['code'] for p in c.problems()])
    c.tercet('clock', 'reset', '--yes')
    survives(paths)
    locks = figures(c)
    assert locks['delay_s'] < 3600 and locks['compliance_bytes'] == len(CONTENT) and locks['max_compliance_s'] == 90 * 86400, locks


def main() -> None:
    need_fuse()
    need_root('setting locks')
    old = released.need_release(released.FOURTH) if sys.argv[1:] == ['fourth'] else None
    with Cluster(1, 3, cluster_conf='pg_count=16') as c:
        os.chmod(c.dir, 0o755)
        clocks = ServerClocks(c)
        first, second = c.start().mount('a'), Mount(c, c.dir + '/b')
        c.mounts.append(second)
        if old:
            released.with_programs_of(second, old)
        a, b = first.path, second.mount().path
        os.makedirs(b + '/vault/sub')
        write(b + '/other', 'other')
        write(b + '/vault/sub/backup', 'an earlier one')
        c.tercet('snapshot', 'create', a + '/vault', 'before')
        refused(c, 'not in a write-once directory', 'lock', a + '/other')
        refused(c, 'compliance mode is off', 'lock', 'set', a + '/vault', '--keep=30d', '--compliance')
        c.tercet('lock', 'policy', '--max=90d')
        refused(c, 'longer than', 'lock', 'set', a + '/vault', '--keep=91d', '--compliance')
        c.tercet('lock', 'set', a + '/vault', '--keep=30d', '--compliance')
        lock_while_open(c, a, b)
        assert fails_with(errno.EPERM, os.open, a + '/vault/sub/backup', os.O_WRONLY)
        commands_leave_it(c, a)
        survives([a, b])
        rights(c, a)
        idle_files(c, a, b)
        whole_trees(c, a)
        rollbacks(c, a)
        mirrors(c, a)
        wrong_clocks_and_a_restore(c, clocks, [first, second])
    print('ok')


if __name__ == '__main__':
    main()
