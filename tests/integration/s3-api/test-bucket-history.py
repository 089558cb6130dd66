#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests `tercet versions`, the file API, rollbacks, clones, the trash and mirrors in a versioned bucket."""
import errno
import json
import os
import shutil
from typing import Any

import suite
from callers import run_as, tercet
from cluster import fails_with, read, sh, write
from gateway import Gateway
from mirrors import MirrorCluster, judge
from s3 import Client, S3Gateway, make_key
from s3_versions import list_versions, mark_deleted, on_version, set_versioning, upload

suite.declare('ram')

USER, OTHER = 1234, 1235
PRIVATE, RECORD = 'user.tercet.s3.private', 'user.tercet.s3'


def ids(versions: Any) -> list[list[Any]]:
    return [[v['version_id'], v['delete_marker']] for v in versions if 'version_id' in v]


def shown(path: str) -> list[list[Any]]:
    return ids(json.loads(tercet('versions', '--json', path)))


def refused(words: str, path: str, *options: str) -> None:
    said = tercet('versions', path, *options, status=1)
    assert words in said, said


class Site:
    def __init__(self, c: MirrorCluster) -> None:
        os.chmod(c.dir, 0o755)
        key = make_key(c, 'writer', '--role=write')
        self.c, self.top = c, str(c.top)
        self.s3 = Client(S3Gateway(c).start_serving(key), key)
        self.files = Gateway(c)
        self.files.start_healthy()

    def bucket(self, name: str, versioned: bool = True) -> str:
        self.s3.request('PUT', '/' + name).expect()
        if versioned:
            set_versioning(self.s3, name).expect()
        return f'{self.top}/{name}'

    def lock(self, name: str) -> None:
        rule = '<Rule><DefaultRetention><Mode>GOVERNANCE</Mode><Days>30</Days></DefaultRetention></Rule>'
        body = f'<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>{rule}</ObjectLockConfiguration>'
        self.s3.request('PUT', '/' + name, body.encode(), {'object-lock': ''}).expect()

    def history(self, path: str) -> list[list[Any]]:
        """What all three interfaces list for /BUCKET/KEY."""
        _, bucket, key = path.split('/', 2)
        wanted = [[v.id, v.kind == 'DeleteMarker'] for v in list_versions(self.s3, bucket, prefix=key) if v.key == key]
        for found in (shown(self.top + path), ids(self.files.json(f'/files{path}?versions')['versions'])):
            assert found == wanted, (found, wanted)
        return wanted

    def restore(self, path: str, version: str, content: bytes, by_http: bool = False) -> None:
        before = self.history(path)
        if by_http:
            assert self.files.ask('POST', f'/files{path}?version_id={version}') in (201, 204)
        else:
            tercet('versions', self.top + path, '--restore=' + version)
        assert self.history(path)[1:] == before
        assert self.s3.get(path) == read(self.top + path).encode() == content
        old, new = on_version(self.s3, 'GET', path, version).expect(), self.s3.request('GET', path).expect()
        assert (old.body, old.headers['Content-Type']) == (new.body, new.headers['Content-Type'])


@suite.case
def same_as_s3(s: Site) -> None:
    d, key = s.bucket('same', versioned=False), '/same/a/b/key'
    upload(s.s3, key, b'before')
    set_versioning(s.s3, 'same').expect()
    tercet('trash', 'keep', d, 'off')
    assert s.history(key) == [['null', False]]
    first = upload(s.s3, key, b'first', content_type='text/x-first')
    etag = s.s3.request('GET', key).headers['ETag']
    for by_http in (False, True):
        marker = mark_deleted(s.s3, key)
        shutil.rmtree(d + '/a', ignore_errors=True)
        refused('delete marker', s.top + key, '--restore=' + marker)
        refused('has no version', s.top + key, '--restore=' + 'f' * 16)
        assert [s.files.ask('POST', f'/files{key}?version_id={v}') for v in (marker, 'x')] == [404, 400]
        assert not os.listdir(d)
        s.restore(key, first, b'first', by_http)
        assert s.s3.request('GET', key).headers['ETag'] == on_version(s.s3, 'GET', key, first).headers['ETag'] == etag
        write(s.top + key, 'from a mount')
        edited = s.history(key)[0][0]
        s.restore(key, 'null', b'before', by_http)
        s.restore(key, edited, b'from a mount', by_http)
    assert s.files.ask('POST', f'/files{key}?version_id={first}', If_Match='"other"') == 412
    set_versioning(s.s3, 'same', 'Suspended').expect()
    s.restore(key, first, b'first')
    assert 'already matches' in tercet('versions', s.top + key, '--restore=' + s.history(key)[0][0])
    set_versioning(s.s3, 'same').expect()
    s.s3.delete_many('same', ['a/b/key'] * 120)
    assert len(s.history(key)) > 120  # more than one page
    s.c.tercet('quota', 'set', d, '--files=1')
    refused('quota', s.top + key, '--restore=' + first)
    print('ok: the same history as in S3')


@suite.case
def stays_private(s: Site) -> None:
    path = s.bucket('acl') + '/key'
    public = upload(s.s3, '/acl/key', b'public')
    os.setxattr(path, RECORD, os.getxattr(path, RECORD) + b'acl: public-read\n')
    upload(s.s3, '/acl/key', b'private')
    os.setxattr(path, PRIVATE, b'1')
    os.chmod(path, 0o600)
    for _ in ('replaced', 'deleted'):
        s.restore('/acl/key', public, b'public')
        assert b'public-read' not in os.getxattr(path, RECORD) and os.getxattr(path, PRIVATE) and os.stat(path).st_mode & 0o777 == 0o600
        os.unlink(path)
    print('ok: a restore publishes nothing')


@suite.case
def permissions(s: Site) -> None:
    d = s.bucket('users')
    os.chmod(d, 0o777)

    def version(key: str, uid: int, mode: int) -> str:
        made = upload(s.s3, '/users/' + key, str(uid).encode())
        os.chown(f'{d}/{key}', uid, uid)
        os.chmod(f'{d}/{key}', mode)
        return made

    own, secret, readable = version('f', USER, 0o600), version('f', OTHER, 0o600), version('f', OTHER, 0o644)
    version('f', OTHER, 0o644)
    sh(f'setfacl -m u:{USER}:- {d}/f')
    marker = mark_deleted(s.s3, '/users/f')
    hidden, deep = version('closed/f', OTHER, 0o644), version('mine/f', USER, 0o600)
    os.chmod(d + '/closed', 0o700)
    shutil.rmtree(d + '/closed')
    shutil.rmtree(d + '/mine')

    def as_user() -> None:
        assert [v[0] for v in shown(d + '/f')] == [marker, readable, own]
        refused('has no version', d + '/f', '--restore=' + secret)
        refused('another user', d + '/f', '--restore=' + readable)
        tercet('versions', d + '/f', '--restore=' + own)
        tercet('versions', d + '/mine/f', '--restore=' + deep)
        assert read(d + '/f') == read(d + '/mine/f') == str(USER)
        refused('no such file', d + '/closed/f')
        os.mkdir(d + '/closed')
        refused('no such file', d + '/closed/f')

    run_as(as_user, uid=USER)
    os.chmod(d, 0o1777)
    run_as(lambda: refused('denied', d + '/f', '--restore=' + secret), uid=OTHER)
    inside = s.c.dir + '/container'
    run_as(lambda: refused('no such file', inside + '/f'), binds=[(d + '/closed', inside, 'rw')])
    run_as(lambda: refused('Read-only', inside + '/closed/f', '--restore=' + hidden), binds=[(d, inside, 'ro')])
    run_as(lambda: tercet('versions', inside + '/closed/f', '--restore=' + hidden), binds=[(d, inside, 'rw')])
    print('ok: users and containers')


@suite.case
def rollback(s: Site) -> None:
    """The snapshot predates versioning, so it has what cannot be done there any more."""
    d = s.bucket('back', versioned=False)
    for key in ('one', 'two', 'three', 'four', 'five', 'x/f', 'y/g', 'z/deep/h'):
        upload(s.s3, '/back/' + key, key.encode())
    os.mkdir(d + '/.snapshots/plain')
    os.link(d + '/five', d + '/link')
    os.mkdir(d + '/.snapshots/linked')
    sh('rm link; mv one t; mv two one; mv t two; mv x t; mv y x; mv t y; mv z/deep moved; mv three four', cwd=d)
    set_versioning(s.s3, 'back').expect()
    upload(s.s3, '/back/five', b'newer')
    upload(s.s3, '/back/new/key', b'new')
    os.mkdir(d + '/.snapshots/versioned')
    before = {(v.key, v.id): on_version(s.s3, 'GET', '/back/' + v.key, v.id).body for v in list_versions(s.s3, 'back')}
    for name in ('plain', 'versioned'):
        tercet('snapshot', 'restore', d, name)
        sh(f'diff -r {d}/.snapshots/{name} {d}')
    assert 'hard link' in tercet('snapshot', 'restore', d, 'linked', status=1)
    assert before == {(key, v): on_version(s.s3, 'GET', '/back/' + key, v).body for key, v in before}
    tercet('versions', d + '/five', '--restore=versioned')
    assert s.s3.get('/back/five') == b'newer'
    print('ok: rollbacks')


@suite.case
def copies(s: Site) -> None:
    d = s.bucket('copies')
    old = upload(s.s3, '/copies/dir/key', b'old')
    upload(s.s3, '/copies/dir/key', b'new')
    tercet('clone', d, s.top + '/out')
    assert shown(s.top + '/out/dir/key') == []
    os.rename(s.top + '/out/dir', s.top + '/out/renamed')
    tercet('clone', s.top + '/out', d + '/in')
    tercet('clone', d + '/dir/key', d + '/file')
    shutil.rmtree(d + '/in')
    tercet('trash', 'restore', d + '/in')
    assert s.s3.get('/copies/in/renamed/key') == s.s3.get('/copies/file') == b'new' and len(s.history('/copies/in/renamed/key')) == 1
    assert s.files.ask('DELETE', '/files/out/?recursive') in (200, 204)
    tercet('trash', 'restore', s.top + '/out', f'--to={d}/whole')
    on_version(s.s3, 'DELETE', '/copies/dir/key', old).expect(204)
    tercet('trash', 'restore', d + '/dir/key', f'--to={s.top}/dropped')
    assert s.s3.get('/copies/whole/renamed/key') == b'new' and read(s.top + '/dropped') == 'old'
    shutil.rmtree(d + '/dir')
    assert 'tercet versions' in tercet('trash', 'restore', d + '/dir', status=1)
    print('ok: clones and the trash')


@suite.case
def mirrors(s: Site) -> None:
    c, d = s.c, s.bucket('later', versioned=False)
    _, copy = c.add('later')
    assert '--without=versions' not in c.tercet('mirror', 'run', 'later').stdout
    set_versioning(s.s3, 'later').expect()
    upload(s.s3, '/later/dir/key', b'one')
    assert '--without=versions' in c.tercet('mirror', 'run', 'later').stdout
    for n, source in enumerate((s.top, d, d + '/dir')):
        c.refuses('--without=versions', 'mirror', 'add', 'other', source, f'{c.far}/{n}')
    c.refuses('in a versioned bucket', 'mirror', 'add', 'other', s.bucket('plain', versioned=False), d + '/copy')
    c.add('later', '--without=versions')
    second = upload(s.s3, '/later/dir/key', b'second')
    for _ in ('uploaded', 'uncovered'):
        assert '--without=versions' not in c.tercet('mirror', 'run', 'later').stdout
        judge(d, copy + '/tree')
        on_version(s.s3, 'DELETE', '/later/dir/key', second).expect(204)
    print('ok: mirrors')


@suite.case
def rollback_keeps_versions(s: Site) -> None:
    """What returns, what is moved back and what makes way all outlast the next write through a mount."""
    d = s.bucket('kept')
    for name in 'replaced', 'renamed':
        write(f'{d}/{name}', 'good ' + name)
    os.mkdir(d + '/.snapshots/good')
    sh('mv renamed elsewhere; printf later >replaced; printf new >new', cwd=d)
    assert 'protection_notes' not in json.loads(tercet('snapshot', 'restore', '--json', d, 'good'))
    sh('printf bad | tee replaced renamed >new', cwd=d)
    found = {on_version(s.s3, 'GET', '/kept/' + v.key, v.id).body for v in list_versions(s.s3, 'kept') if v.kind == 'Version'}
    assert found == {b'good replaced', b'good renamed', b'later', b'new', b'bad'}, found
    print('ok: a rollback adds versions')


@suite.case
def rollback_locks(s: Site) -> None:
    d = s.bucket('vault')
    s.lock('vault')
    for key in 'dir/replaced', 'held':
        upload(s.s3, '/vault/' + key, b'backup')
    tercet('lock', 'hold', d + '/held')
    for name in 'ab':
        write(f'{d}/{name}', name)
    os.mkdir(d + '/.snapshots/good')
    upload(s.s3, '/vault/dir/replaced', b'ransom')
    mark_deleted(s.s3, '/vault/held')
    sh('mv a t; mv b a; mv t b', cwd=d)
    tercet('lock', d + '/a', d + '/b')  # They can no longer be renamed.
    for options in ['--dry-run'], []:
        [note] = json.loads(tercet('snapshot', 'restore', '--json', *options, d, 'good'))['protection_notes']
        assert note['path'] == d + '/held' and 'legal hold' in note['note'], note
    sh(f'diff -r {d}/.snapshots/good {d}')
    for key in 'dir/replaced', 'held', 'a', 'b':
        assert s.s3.request('GET', '/vault/' + key).expect().headers['x-amz-object-lock-mode'] == 'GOVERNANCE'
        assert fails_with(errno.EPERM, os.open, f'{d}/{key}', os.O_WRONLY)
    print('ok: a rollback locks what it restores')


@suite.case
def lost_buckets(s: Site) -> None:
    """Only S3 can make a bucket versioned, so the commands fail until that is done."""
    d = s.bucket('lost')
    s.lock('lost')
    _, copy = s.c.add('lost', '--without=versions')
    s.c.run('lost')
    s.c.ask('mirror', 'remove', 'lost')
    said = tercet('clone', d, s.top + '/cloned')
    assert 'object lock (30 days in governance mode)' in said and 'neither locked nor versioned' in said, said
    os.mkdir(s.top + '/.snapshots/bucket')
    s.s3.request('DELETE', '/lost').expect(204)
    commands = ('snapshot', 'restore', s.top, 'bucket'), ('mirror', 'settings', copy + '/settings.json', d)
    for command in commands:
        p = s.c.tercet(*command, check=False)
        assert p.returncode == 1 and '30 days in governance mode' in p.stdout and 'put-object-lock-configuration' in p.stdout, p
    set_versioning(s.s3, 'lost').expect()
    s.lock('lost')
    for command in commands:
        s.c.tercet(*command)
    print('ok: a bucket that returns without versioning')


def main() -> None:
    with MirrorCluster() as c:
        site = Site(c)
        for step in suite.chosen(same_as_s3, stays_private, permissions, rollback, copies, mirrors, rollback_keeps_versions, rollback_locks,
                                 lost_buckets):
            step(site)


if __name__ == '__main__':
    main()
