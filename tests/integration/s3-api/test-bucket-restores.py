#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests that a restore in a versioned bucket gives what the key held, as private as it was, and that no way in avoids its protection."""
import json
import os
import shutil
import stat
import struct
import subprocess
import time

import suite
from callers import tercet, tercet_as
from cluster import Cluster, need_fuse, need_root, read, wait_until, write
from gateway import Gateway
from s3 import Client, S3Gateway, make_key
from s3_versions import list_versions, mark_deleted, on_version, set_versioning, upload

suite.declare('ram')

GUEST = {'user': 2000, 'group': 2000, 'extra_groups': []}
MODE = 'x-amz-object-lock-mode'
DEFAULT = ('<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention><Mode>GOVERNANCE</Mode>'
           '<Days>30</Days></DefaultRetention></Rule></ObjectLockConfiguration>')


def moment():
    """Returns a time after every earlier change and before every later one. A time on the command line stands for its whole second."""
    second = int(time.time() + 0.1)
    wait_until('that second has passed', lambda: time.time() > second + 1.1)
    return time.strftime('%Y-%m-%d %H:%M:%S UTC', time.gmtime(second))


def tree(top):
    return {os.path.relpath(os.path.join(d, name), top): read(os.path.join(d, name)) for d, _, names in os.walk(top) for name in names}


def mode(path):
    return stat.S_IMODE(os.stat(path).st_mode)


def refused(words, *arguments):
    said = tercet(*arguments, status=1)
    assert words in said, said


def trash_id(path):
    return '--id=%d' % json.loads(tercet('trash', 'list', '--json', path))['removed'][0]['id']


class Site:
    def __init__(self, c):
        key = make_key(c, 'writer', '--role=write', '--directory=/s3')
        self.keys = {name: make_key(c, name, '--role=write', *options) for name, options in
                     (('inner', ['--directory=/s3/ways']), ('outer', []))}
        self.c, self.gateway = c, S3Gateway(c, '--s3-public-dir=/s3').start_serving(key)
        self.s3 = Client(self.gateway, key)
        self.files = Gateway(c)
        self.files.start_healthy()
        self.root = c.mount().path
        self.top = self.root + '/s3'

    def bucket(self, name, locked=False, **headers):
        self.s3.request('PUT', '/' + name, **headers).expect()
        set_versioning(self.s3, name).expect()
        if locked:
            self.s3.request('PUT', '/' + name, DEFAULT.encode(), {'object-lock': ''}).expect()
        return f'{self.top}/{name}'

    def drop(self, path, version):
        on_version(self.s3, 'DELETE', path, version).expect(204)

    def is_public(self, path):
        return self.s3.send('GET', path).status == 200

    def contents(self, bucket, key):
        """Of all versions of the key, newest first, with their lock modes."""
        found = [on_version(self.s3, 'GET', f'/{bucket}/{key}', v.id).expect() for v in list_versions(self.s3, bucket, prefix=key)
                 if v.key == key and v.kind == 'Version']
        return [(r.body, r.headers.get(MODE)) for r in found]


@suite.case
def deleted_versions(s):
    d = s.bucket('dumps')
    path, versions, times = d + '/a/db', [], []
    for night in range(3):
        versions.append(upload(s.s3, '/dumps/a/db', b'%d' % night))
        times.append(moment())
    s.drop('/dumps/a/db', versions[0])
    assert 'Would restore' in tercet('versions', path, '--restore=' + times[1], '--dry-run') and read(path) == '2'
    tercet('versions', path, '--restore=' + times[1])
    assert read(path) == '1'
    s.drop('/dumps/a/db', versions[1])
    tercet('trash', 'empty', d, trash_id(path))
    refused('has been deleted', 'versions', path, '--restore=' + times[1])
    os.unlink(path)
    refused('only earlier versions', 'trash', 'restore', path)
    refused('nothing to restore', 'trash', 'restore', d)
    os.rmdir(d + '/a')
    refused('kept as versions', 'trash', 'restore', d + '/a')
    assert os.listdir(d + '/a') == []
    tercet('versions', path, '--restore=' + times[0])
    assert read(path) == '0'

    os.mkdir(d + '/b')
    write(d + '/b/key', 'from a mount')
    os.unlink(d + '/b/key')
    upload(s.s3, '/dumps/b/key', b'later')
    os.unlink(d + '/b/key')
    refused('only earlier versions', 'trash', 'restore', d + '/b/key')
    os.rmdir(d + '/b')
    refused('kept as versions', 'trash', 'restore', d + '/b')
    assert os.listdir(d + '/b') == []
    tercet('trash', 'restore', d + '/b/key', trash_id(d + '/b/key'))
    assert read(d + '/b/key') == 'from a mount'
    print('ok: a deleted version is never passed off as a later one')


@suite.case
def every_way_in(s):
    d = s.bucket('ways', locked=True)
    os.mkdir(d + '/host')
    inner, outer = (Client(s.gateway, s.keys[name]) for name in ('inner', 'outer'))
    below = Gateway(s.c, '--root=/s3/ways/host')
    below.start_healthy()

    def by_http(method, key, body):
        assert s.files.ask('PUT', '/files/source', body) in (201, 204)
        return s.files.ask(method, '/files/source', Destination='/files/s3/ways/host/' + key)

    ways = {'inner': lambda key, body: inner.put('/host/' + key, body),
            'outer': lambda key, body: outer.put('/s3/ways/host/' + key, body),
            'put': lambda key, body: s.files.ask('PUT', '/files/s3/ways/host/' + key, body),
            'below': lambda key, body: below.ask('PUT', '/files/' + key, body),
            'copy': lambda key, body: by_http('COPY', key, body),
            'move': lambda key, body: by_http('MOVE', key, body)}
    for key, put in ways.items():
        write(f'{d}/host/{key}', 'mount')
        put(key, b'first')
        put(key, b'second')
        inner.delete('/host/' + key)
        found = s.contents('ways', 'host/' + key)
        assert found == [(b'second', 'GOVERNANCE'), (b'first', 'GOVERNANCE'), (b'mount', None)], (key, found)
    write(d + '/host/deleted', 'mount')
    assert below.ask('DELETE', '/files/deleted') == 204 and s.contents('ways', 'host/deleted') == [(b'mount', None)]
    os.symlink('nowhere', d + '/host/link')
    assert by_http('MOVE', 'link', b'file') == 204 and s.contents('ways', 'host/link') == [(b'file', 'GOVERNANCE')]
    inner.request('PUT', '/host/' + '/'.join(['x' * 204] * 5), b'too long for a version').expect(400, 'KeyTooLongError')
    print('ok: every upload becomes a locked version')


@suite.case
def refused_deletions(s):
    uploaded, written, records = s.bucket('uploaded'), s.bucket('written'), s.root + '/archive/records'
    os.makedirs(records)
    tercet('lock', 'set', records, '--keep=1d')
    for n in range(20):
        upload(s.s3, f'/uploaded/{n % 4}/{n}', b'data')
        write(f'{written}/{n}', 'data')
        write(f'{records}/{n}', 'data')
    tercet('lock', records + '/7')
    os.mkdir(s.root + '/source')
    before = [tree(d) for d in (uploaded, written, records)]
    for path, status in (('s3/uploaded', 409), ('s3/written', 409), ('s3', 409), ('archive', 403), ('archive/records', 403)):
        assert s.files.ask('DELETE', f'/files/{path}?recursive') == status, path
        assert s.files.ask('MOVE', '/files/source', Destination='/files/' + path, Overwrite='T') == status, path
        assert [tree(d) for d in (uploaded, written, records)] == before, path
    write(s.root + '/large', 'x' * 100000)
    s.c.tercet('quota', 'set', uploaded, '--bytes=10K')
    assert s.files.ask('MOVE', '/files/large', Destination='/files/s3/uploaded/0', Overwrite='T') == 507 and tree(uploaded) == before[0]
    assert s.files.ask('DELETE', '/files/s3/uploaded/0?recursive') == 204
    assert s.contents('uploaded', '0/4') == [(b'data', None)]
    print('ok: a refused deletion deletes nothing')


@suite.case
def private_directories(s):
    d = s.bucket('site', x_amz_acl='public-read')

    def delete(name, closed=True):
        version = upload(s.s3, f'/site/{name}/sub/file', b'secret')
        os.chmod(f'{d}/{name}', 0o700 if closed else 0o755)
        assert s.is_public(f'/site/{name}/sub/file') != closed
        shutil.rmtree(f'{d}/{name}')
        return version, list_versions(s.s3, 'site', prefix=name + '/')[0].id

    for name, closed in (('open', False), ('marker', True)):
        s.drop(f'/site/{name}/sub/file', delete(name, closed)[1])
        assert s.is_public(f'/site/{name}/sub/file') != closed and mode(f'{d}/{name}/sub/file') == (0o600 if closed else 0o644)

    version, _ = delete('known')
    tercet('versions', d + '/known/sub/file', '--restore=' + version)
    assert (mode(d + '/known'), mode(d + '/known/sub/file')) == (0o700, 0o644)

    version, _ = delete('forgotten')
    tercet('trash', 'empty', d)
    assert 'stricter mode' in tercet('versions', d + '/forgotten/sub/file', '--restore=' + version)

    version = upload(s.s3, '/site/earlier/sub/file', b'once public')
    delete('earlier')
    tercet('trash', 'empty', d)
    assert 'stricter mode' in tercet('versions', d + '/earlier/sub/file', '--restore=' + version)

    s.drop('/site/expired/sub/file', delete('expired')[0])
    entry, = (e for e in json.loads(tercet('trash', 'list', '--json', d))['removed'] if 'superseded' in e)
    tercet('trash', 'restore', f'{d}/{entry["path"]}', f'--id={entry["id"]}')
    assert [key for key in s.s3.keys('site') if s.is_public('/site/' + key.replace('%', '%25'))] == ['open/sub/file']

    home = s.root + '/home'
    os.makedirs(home + '/sub')
    write(home + '/sub/file', 'secret')
    os.chmod(home, 0o700)
    shutil.rmtree(home)
    os.makedirs(home + '/sub')
    for path in (home, home + '/sub', home + '/sub/file'):
        refused('more private', 'trash', 'restore', path)
    os.chmod(home, 0o700)
    os.chown(home, 1234, 0)
    refused('more private', 'trash', 'restore', home)
    os.chown(home, 0, 0)
    tercet('trash', 'restore', home)
    assert tree(home) == {'sub/file': 'secret'}
    print('ok: what was in a private directory stays private')


@suite.case
def replaced_directories(s):
    """Somebody has created a more open directory in the place of a private one."""
    os.chmod(s.c.dir, 0o755)
    d = s.root + '/team'
    for name, bits in ('', 0o777), ('/home', 0o700), ('/unlisted', 0o711), ('/opened', 0o700):
        os.mkdir(d + name)
        os.chmod(d + name, bits)
        write(d + name + '/file', 'secret')
    subprocess.run(['chown', '-R', '1000:1000', d], check=True)
    os.mkdir(d + '/.snapshots/saved')
    for name in '/home', '/unlisted':
        shutil.rmtree(d + name)
        os.mkdir(d + name)
        os.chmod(d + name, 0o777)
    os.unlink(d + '/opened/file')
    os.chmod(d + '/opened', 0o755)

    assert 'more private' in tercet('versions', d + '/opened/file', '--restore=saved') and mode(d + '/opened/file') == 0o600
    os.chown(d + '/unlisted', 1000, 1000)
    refused('more private', 'trash', 'restore', d + '/unlisted')
    for options in ['--dry-run'], []:
        result = tercet_as(1000, 'snapshot', 'restore', d, 'saved', *options, capture_output=True)
        assert result.returncode == 1 and 'home: is more open' in result.stderr and not os.listdir(d + '/home'), result
    assert (mode(d + '/unlisted'), tree(d + '/unlisted')) == (0o711, {'file': 'secret'})
    assert 'more private' in tercet('versions', d + '/home/file', '--restore=saved') and mode(d + '/home/file') == 0o600

    d = s.bucket('unlisted')
    version = upload(s.s3, '/unlisted/sub/file', b'secret')
    os.chmod(d + '/sub', 0o711)
    shutil.rmtree(d + '/sub')
    os.mkdir(d + '/sub', 0o755)
    assert 'stricter mode' in tercet('versions', d + '/sub/file', '--restore=' + version)

    d = s.bucket('reopened')
    upload(s.s3, '/reopened/sub/file', b'public')
    os.mkdir(d + '/.snapshots/open')
    os.chown(d + '/sub', 1000, 1000)
    os.chmod(d + '/sub', 0o700)
    version = upload(s.s3, '/reopened/sub/file', b'secret')
    os.chmod(d + '/sub/file', 0o644)
    before = mode(d + '/.snapshots/open/sub')
    tercet('snapshot', 'restore', d, 'open')    # It opens the directory only after it has replaced the file.
    assert mode(d + '/sub') == before and 'stricter mode' in tercet('versions', d + '/sub/file', '--restore=' + version)
    print('ok: no restore puts a private file into a more open directory')


def guest_reads(path):
    return subprocess.run(['cat', path], **GUEST, capture_output=True, check=False).returncode == 0


def access_set(path, uid, gid, bits, guest=None):
    """The user @guest is admitted by an ACL."""
    entries = [(1, 7, -1), *([(2, 5, guest), (16, 5, -1)] if guest else []), (4, 5, -1), (32, 0, -1)]
    os.setxattr(path, 'system.posix_acl_access', struct.pack('<I', 2) + b''.join(struct.pack('<HHi', *one) for one in sorted(entries)))
    os.chown(path, uid, gid)
    os.chmod(path, bits)


@suite.case
def changed_audiences(s):
    """A secret is uploaded where user 2000 has no access, and a rollback gives its directories back to that user."""
    os.chmod(s.c.dir, 0o755)
    opened, closed = (0, 0, 0o755), (0, 0, 0o700)
    cases = {'group': {'/sub': ((0, 2000, 0o750), (0, 1000, 0o750))}, 'owner': {'/sub': ((2000, 0, 0o700), (1000, 0, 0o700))},
             'acl': {'/sub': ((0, 0, 0o750, 2000), (0, 0, 0o750))}, 'mode': {'/sub': ((0, 0, 0o705), (0, 0, 0o750))},
             'top': {'': ((0, 2000, 0o750), (0, 0, 0o755)), '/sub': (opened, closed)},
             'only-top': {'': (opened, closed)}, 'with-top': {path: (opened, (0, 0, 0o750)) for path in ('', '/sub')},
             'top-owner': {'': ((2000, 0, 0o700),) * 2, '/sub': (opened, closed)},
             'top-acl': {'': ((0, 0, 0o750, 2000),) * 2, '/sub': (opened, (0, 0, 0o750))}}

    for name, directories in cases.items():
        d = s.bucket('audience-' + name)
        upload(s.s3, f'/audience-{name}/sub/file', b'harmless')
        for path, (saved, _) in directories.items():
            access_set(d + path, *saved)
        os.mkdir(d + '/.snapshots/before')
        for path, (_, live) in directories.items():
            access_set(d + path, *live)
        version = upload(s.s3, f'/audience-{name}/sub/file', b'secret')
        assert not guest_reads(d + '/sub/file'), name
        tercet('snapshot', 'restore', d, 'before')
        assert guest_reads(d + '/sub/file'), name
        tercet('versions', d + '/sub/file', '--restore=' + version)
        assert read(d + '/sub/file') == 'secret' and not guest_reads(d + '/sub/file'), name

    d = s.bucket('published', x_amz_acl='public-read')
    upload(s.s3, '/published/sub/file', b'public')
    access_set(d + '/sub', 1000, 1000, 0o711)
    os.mkdir(d + '/.snapshots/before')
    access_set(d + '/sub', 2000, 2000, 0o711)
    tercet('snapshot', 'restore', d, 'before')
    assert (mode(d + '/sub'), os.stat(d + '/sub').st_uid) == (0o711, 1000) and s.is_public('/published/sub/file')
    print('ok: a version stays private when a rollback gives its directory to other users')


@suite.case
def unfinished_rollbacks(s):
    """What waits to be moved, replaced or deleted stays private, even if that never happens."""
    os.chmod(s.c.dir, 0o755)

    def prepared(name, before, after):
        os.mkdir(d := f'{s.root}/{name}')
        subprocess.run(['sh', '-ec', f'{before}; mkdir .snapshots/saved; {after}'], cwd=d, check=True)
        return d

    delay = 'for i in $(seq 100); do echo >%s/$i; done'
    for name, before, after, path in (
            ('moved', 'mkdir -m700 z; mkdir a', f'mv a z/; {delay % "z/a"}; echo secret >z/a/f', 'a/f'),
            ('waiting', 'mkdir a m; mkdir -m700 z; echo secret >z/f', f'chmod 700 a; mv z/f a/; {delay % "m"}', 'a/f'),
            ('exchanged', 'mkdir -m700 a; mkdir m z; echo >a/f; echo secret >a/g', f'mv a/f z/f; mv a/g a/f; {delay % "m"}', 'z/f')):
        d = prepared(name, before, after)
        with subprocess.Popen(['sh', '-c', 'while :; do grep -s secret "$0"; done', f'{d}/{path}'], **GUEST, stdout=subprocess.PIPE) as spy:
            try:
                tercet('snapshot', 'restore', d, 'saved', status=0)
            finally:
                spy.kill()
            assert not spy.stdout.read(), name
        assert tree(d) == tree(d + '/.snapshots/saved') and mode(d + '/a') == mode(d + '/.snapshots/saved/a'), name

    for name, before, after in (
            ('leftover', 'mkdir a; chown -R 1000:1000 .', 'chmod 700 a; echo secret >a/f; chown 1001 a/f'),
            ('regrouped', 'mkdir -m750 a; echo secret >a/f; chown -R 1000:1000 .; chgrp 3000 a', 'chmod 700 a; chgrp 2000 a; rm a/f')):
        d = prepared(name, before, after)
        result = tercet_as(1000, 'snapshot', 'restore', d, 'saved', capture_output=True)
        assert result.returncode == 1 and read(d + '/a/f') == 'secret\n' and not guest_reads(d + '/a/f'), (name, result)

    d = prepared('colleague', 'mkdir -p a/x b; chown -R 1000:1000 .; chown 1001 a/x; chmod -R 2770 .', 'mv a/x b/')
    assert tercet_as(1000, 'snapshot', 'restore', d, 'saved').returncode == 0 and os.stat(d + '/a/x').st_uid == 1001
    d = prepared('tight', 'mkdir -m700 z; head -c 6M /dev/urandom >f', 'mv f z/; echo secret >>z/f')
    tercet('quota', 'set', d, '--bytes=10M')
    tercet('snapshot', 'restore', d, 'saved', status=0)
    assert os.path.getsize(d + '/f') == 6 << 20 and not os.listdir(d + '/z')
    print('ok: a rollback exposes nothing that it has not finished with')


@suite.case
def whole_tree(s):
    d = s.bucket('vault', locked=True)
    refused('versioning was enabled only', 'versions', d, '--restore=2001-01-01')
    for n in range(120):
        upload(s.s3, f'/vault/data/{n % 3}/{"long" * 50}{n}', b'%d' % n)
    for key in ('same', 'replaced', 'renamed', 'edited', 'file', 'dir/key', 'gone', 'private/key'):
        upload(s.s3, '/vault/' + key, key.encode())
    mark_deleted(s.s3, '/vault/gone')
    os.chmod(d + '/private', 0o700)
    write(d + '/from-mount', 'untouched')
    then, when = tree(d), moment()

    shutil.rmtree(d + '/data')
    shutil.rmtree(d + '/private')
    s.s3.delete_many('vault', ['file', 'dir/key', 'renamed', 'edited'])
    for key in ('replaced', 'gone', 'file/inside', 'dir', 'new/key'):
        upload(s.s3, '/vault/' + key, b'ransom')
    write(d + '/edited', 'ransom')
    write(d + '/note', 'ransom')
    attacked, later = tree(d), moment()

    def restore(path, to, *options, status=0):
        result = json.loads(tercet('versions', path, '--json', '--restore=' + to, *options, status=status).splitlines()[-1])
        return result['restored'], result['deleted'], result['unchanged']

    assert restore(d, when, '--dry-run') == (126, 5, 2) and tree(d) == attacked
    assert restore(d + '/data/1', when) == (40, 0, 0) and os.listdir(d + '/data') == ['1']
    assert restore(d, when) == (86, 5, 42) and tree(d) == then
    assert mode(d + '/private') == 0o700 and not os.path.exists(d + '/new')
    assert s.contents('vault', 'replaced')[0] == (b'replaced', 'GOVERNANCE')
    assert restore(d, when) == (0, 0, 128)
    restore(d, later)
    assert tree(d) == attacked

    d = s.bucket('gaps')
    old = {key: upload(s.s3, '/gaps/' + key, b'old') for key in ('kept', 'expired')}
    upload(s.s3, '/gaps/middle', b'oldest')
    old['middle'] = upload(s.s3, '/gaps/middle', b'old')
    for key in ('changed', 'deleted'):
        write(f'{d}/{key}', 'old')
    when = moment()
    for key in old:
        upload(s.s3, '/gaps/' + key, b'new')
    for key in ('expired', 'middle'):
        s.drop('/gaps/' + key, old[key])
    tercet('trash', 'empty', d)
    with open(d + '/changed', 'a') as f:
        f.write('er')
    os.unlink(d + '/deleted')
    said = tercet('versions', d, '--restore=' + when, status=1)
    assert 'Only partly restored' in said and all(f'/gaps/{key}: ' in said for key in ('expired', 'middle', 'changed', 'deleted')), said
    assert tree(d) == {'kept': 'old', 'expired': 'new', 'middle': 'new', 'changed': 'older'}
    print('ok: a whole tree returns to a time, or the command says what is missing')


@suite.case
def doubtful_history(s):
    """Whatever the history cannot prove is reported, and left as it is."""
    d = s.bucket('doubt')
    for key in ('undeleted', 'renamed', 'saved', 'backdated'):
        write(f'{d}/{key}', 'old')
    upload(s.s3, '/doubt/above-marker', b'oldest')
    mark_deleted(s.s3, '/doubt/above-marker')
    dropped = upload(s.s3, '/doubt/above-marker', b'old')
    upload(s.s3, '/doubt/object', b'old')
    set_versioning(s.s3, 'doubt', 'Suspended').expect()
    upload(s.s3, '/doubt/null', b'old')
    write(s.root + '/outside', 'old')
    when = moment()

    upload(s.s3, '/doubt/null', b'new')
    set_versioning(s.s3, 'doubt').expect()
    s.drop('/doubt/above-marker', dropped)
    upload(s.s3, '/doubt/above-marker', b'new')
    os.unlink(d + '/undeleted')
    tercet('trash', 'restore', d + '/undeleted')
    tercet('trash', 'empty', d)
    for key in ('renamed', 'object'):
        os.rename(f'{d}/{key}', f'{d}/{key}.locked')
    os.rename(s.root + '/outside', d + '/outside')
    write(d + '/temporary', 'new')
    os.rename(d + '/temporary', d + '/saved')
    before = os.stat(d + '/backdated')
    with open(d + '/backdated', 'r+') as f:
        f.write('new')
    os.utime(d + '/backdated', ns=(before.st_atime_ns, before.st_mtime_ns))
    mark_deleted(s.s3, '/doubt/backdated')
    result = json.loads(tercet('versions', d, '--json', '--restore=' + when, status=1).splitlines()[-1])
    left = {'undeleted': 'old', 'renamed.locked': 'old', 'saved': 'new', 'above-marker': 'new', 'null': 'new'}
    assert {os.path.basename(p['path']) for p in result['problems']} == {*left, 'backdated', ''}, result      # The last is for the trash.
    assert tree(d) == {**left, 'object': 'old'}
    refused('no such directory', 'versions', d + '/typo/', '--restore=' + when)

    d = s.bucket('edits')
    upload(s.s3, '/edits/a/b/key', b'AAAA')
    first = moment()
    shutil.rmtree(d + '/a')
    tercet('versions', d + '/a/.//b/', '--restore=' + first)
    with open(d + '/a/b/key', 'r+') as f:
        f.write('BBBB')
        os.fsync(f.fileno())
    second = moment()
    for to, content in ((first, 'AAAA'), (second, 'BBBB')):
        tercet('versions', d, '--restore=' + to, status=0)
        assert tree(d) == {'a/b/key': content}
    print('ok: a restore to a time claims only what the history proves')


def overwrite_unnoticed(file):
    before = os.fstat(file.fileno())
    os.pwrite(file.fileno(), b'new', 0)
    os.utime(file.fileno(), ns=(before.st_atime_ns, before.st_mtime_ns))
    os.fsync(file.fileno())


@suite.case
def files_without_rows(s):
    """Files from before versioning can change, and any file from a mount can be moved away, without leaving a version."""
    d = s.top + '/rowless'
    s.s3.request('PUT', '/rowless').expect()
    for name in 'opened', 'linked', 'truncated', 'intact':
        write(f'{d}/{name}', 'old')
    for name in 'linked', 'truncated', 'intact':
        os.link(f'{d}/{name}', f'{s.root}/link-{name}')
    other = s.bucket('snapshotted')
    write(other + '/file', 'old')
    os.mkdir(other + '/.snapshots/early')
    for name in 'file', 'current', 'deleted', 'truncated', 'saved':
        write(f'{other}/{name}', 'lost')
    moment()
    with open(d + '/opened', 'r+') as opened:
        os.pwrite(opened.fileno(), b'old', 0)
        os.fsync(opened.fileno())
        set_versioning(s.s3, 'rowless').expect()
        for name in 'out', 'back', 'gone/below', 'taken', 'emptied', 'purged/below':
            os.makedirs(f'{d}/{name}')
            write(f'{d}/{name}/file', 'old')
        os.mkdir(d + '/symlink')
        os.symlink('target', d + '/symlink/link')
        when = moment()
        overwrite_unnoticed(opened)
    with open(d + '/linked', 'r+') as linked:
        overwrite_unnoticed(linked)
    os.truncate(d + '/truncated', 1)
    os.utime(d + '/truncated', (1, 1))
    for name in 'linked', 'truncated', 'intact':
        os.unlink(f'{s.root}/link-{name}')
    for name in 'out', 'back', 'gone/below':
        os.rename(f'{d}/{name}/file', f'{s.root}/moved-{name[:3]}')
    os.rename(s.root + '/moved-bac', d + '/back/file')
    os.rmdir(d + '/gone/below')
    os.rename(d + '/symlink/link', s.root + '/moved-link')
    for name in 'taken', 'emptied':
        os.unlink(f'{d}/{name}/file')
    shutil.rmtree(d + '/purged/below')
    tercet('trash', 'restore', d + '/taken/file', '--to=' + s.root + '/taken')
    for name in 'emptied', 'purged':
        tercet('trash', 'empty', f'{d}/{name}')

    result = json.loads(tercet('versions', d, '--json', '--restore=' + when, status=1).splitlines()[-1])
    reported = {os.path.relpath(p['path'], d) for p in result['problems']}
    assert ('opened' in reported) == (read(d + '/opened') == 'new'), result     # If its write lease had ended, it has become a version.
    assert reported - {'opened'} == {'linked', 'truncated', 'out', 'back', 'back/file', 'gone', 'gone/below', 'symlink', 'taken',
                                     'emptied', 'purged'}, result
    assert (result['unchanged'], result['deleted']) == (1, 0), result
    os.mkdir(d + '/gone/below')
    refused('has since left it', 'versions', d + '/gone/below/', '--restore=' + when)

    for name in 'file', 'current', 'deleted', 'truncated', 'saved':
        with open(f'{other}/{name}', 'r+') as f:
            overwrite_unnoticed(f)
    os.mkdir(other + '/.snapshots/late')
    os.unlink(other + '/deleted')
    os.truncate(other + '/truncated', 0)
    write(other + '/saved', 'last')
    for name in 'file', 'current', 'deleted', 'truncated', 'saved':
        refused('no version', 'versions', f'{other}/{name}', '--restore=' + when)
    print('ok: a restore to a time reports what has changed without a version')


@suite.case
def erased_keys(s):
    """A key can lose its whole history, and the trash need not have any of it."""
    d = s.bucket('erased')
    rows = {name: [upload(s.s3, f'/erased/{name}/key', b'old')]
            for name in ('oldest-first', 'newest-first', 'replaced', 'no-trash', 'pruned/below', 'expired')}
    rows['expired'].append(mark_deleted(s.s3, '/erased/expired/key'))
    first_marker = mark_deleted(s.s3, '/erased/hole/key')
    rows['hole'] = [upload(s.s3, '/erased/hole/key', b'old')]
    for name in 'mount', 'expired':
        os.makedirs(f'{d}/{name}', exist_ok=True)
    for name in os.listdir(d):
        write(f'{d}/{name}/other', 'old')
    for name in 'no-trash', 'mount':
        tercet('trash', 'keep', f'{d}/{name}', '0')
    when = moment()

    for name in 'oldest-first', 'newest-first', 'pruned/below', 'hole':
        rows[name].append(mark_deleted(s.s3, f'/erased/{name}/key'))
    rows['newest-first'].reverse()
    rows['replaced'].append(upload(s.s3, '/erased/replaced/key', b'new'))
    for name, versions in rows.items():
        for version in versions:
            s.drop(f'/erased/{name}/key', version)
    upload(s.s3, '/erased/hole/key', b'new')
    s.drop('/erased/hole/key', first_marker)
    os.unlink(d + '/mount/other')
    tercet('trash', 'empty', d)

    result = json.loads(tercet('versions', d, '--json', '--restore=' + when, status=1).splitlines()[-1])
    reported = {os.path.relpath(p['path'], d) for p in result['problems']}
    assert reported == {'oldest-first', 'newest-first', 'replaced', 'no-trash', 'pruned', 'mount', 'hole/key'}, result
    assert read(d + '/hole/key') == 'new'
    tercet('versions', d, '--restore=' + moment(), status=0)
    print('ok: a restore to a time reports the directory of a key that has left no trace')


@suite.case
def deleted_directories(s):
    """What a directory has lost is still reported after it was deleted, created again or restored, and nothing else is."""
    top = {name: s.bucket(name) for name in ('recreated', 'returns', 'taken', 'renamed', 'unfinished', 'intact')}
    for name in 'recreated', 'returns':
        upload(s.s3, f'/{name}/a/lost', b'old')
        upload(s.s3, f'/{name}/a/kept', b'old')
    for name in 'taken', 'renamed', 'unfinished':
        os.mkdir(top[name] + '/a')
        write(top[name] + '/a/lost', 'old')
    expired = upload(s.s3, '/intact/a/b/key', b'older')
    upload(s.s3, '/intact/a/b/key', b'old')
    when = moment()

    for name in 'recreated', 'returns', 'taken', 'renamed':
        shutil.rmtree(top[name] + '/a')
    upload(s.s3, '/recreated/a/kept', b'new')
    for name in 'recreated', 'returns':
        for row in reversed(list_versions(s.s3, name, prefix='a/lost')):
            s.drop(f'/{name}/a/lost', row.id)
    tercet('trash', 'empty', top['returns'], trash_id(top['returns']))
    tercet('trash', 'restore', top['taken'] + '/a/lost', '--to=' + s.root + '/taken-out')
    tercet('trash', 'restore', top['renamed'] + '/a', '--to=' + top['renamed'] + '/b')
    temporary = top['unfinished'] + '/a/.tercet-restore-0123456789abcdef'
    os.rename(top['unfinished'] + '/a/lost', temporary)
    os.unlink(temporary)
    s.drop('/intact/a/b/key', expired)
    for name in '/later', '/a/b/later':
        write(top['intact'] + name, 'new')
        os.unlink(top['intact'] + name)
    mark_deleted(s.s3, '/intact/a/b/key')
    for name in 'recreated', 'intact':
        tercet('trash', 'empty', top[name])

    for path in top['recreated'], top['returns'] + '/a/', top['returns'] + '/a/', top['taken'], top['renamed'], top['unfinished']:
        refused('has since left it', 'versions', path, '--restore=' + when)
    tercet('versions', top['intact'], '--restore=' + when, status=0)
    assert tree(top['intact']) == {'a/b/key': 'old'}
    print('ok: a restore to a time reports the losses of deleted directories')


@suite.case
def settings_return(s):
    def setting(path):
        return json.loads(tercet('lock', 'show', '--json', path))['items'][0]

    top = s.root + '/company'
    os.makedirs(top + '/records/2026')
    tercet('lock', 'set', top + '/records', '--keep=1d', '--idle=1h')
    write(top + '/records/2026/ledger', 'data')
    before = setting(top + '/records')
    for deleted in (top + '/records', top):
        shutil.rmtree(deleted)
        tercet('trash', 'restore', deleted)
        assert setting(top + '/records') == before
    shutil.rmtree(top + '/records')
    os.mkdir(top + '/records')
    assert 'versioned or write-once' in tercet('trash', 'restore', top + '/records')

    d = s.bucket('empty', locked=True)
    os.rmdir(d)
    tercet('trash', 'restore', d)
    upload(s.s3, '/empty/key', b'data')
    assert s.contents('empty', 'key') == [(b'data', 'GOVERNANCE')]
    os.rmdir(s.bucket('nested'))
    refused('no longer versioned', 'trash', 'restore', s.top + '/nested', '--to=' + d)
    print('ok: a directory returns from the trash with its protection, or the command says so')


def main():
    need_fuse()
    need_root('restoring a whole tree')
    with Cluster(1, 3, cluster_conf='pg_count=16') as c:
        c.start()
        site = Site(c)
        for step in suite.chosen(deleted_versions, every_way_in, refused_deletions, private_directories, replaced_directories,
                                 changed_audiences, unfinished_rollbacks, whole_tree, doubtful_history, files_without_rows, erased_keys,
                                 deleted_directories, settings_return):
            step(site)


if __name__ == '__main__':
    main()
