#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests what the HTTP API reports about versioned buckets and locked files, and that the dashboard shows it and keeps its promises."""
import base64
import json
import os
import shutil
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import quote

import suite
from callers import tercet
from cluster import Cluster, read, skip, wait_until, write
from dashboard import LAYOUT_FAULTS, Page
from s3 import Client, S3Gateway, make_key, users_file
from s3_versions import list_versions, mark_deleted, on_version, set_versioning, upload
from webdriver import Browser, installed

suite.declare('heavy ram')

DAY = 86400
ODD = '<img src=x onerror=localStorage.ran=1> 100%?#\u202e.txt'
SHOWN = ODD.replace('\u202e', '<U+202E>')
SVG = b'<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="30"/>'
DEFAULT_RETENTION = ('<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>'
                     '<Mode>GOVERNANCE</Mode><Days>30</Days></DefaultRetention></Rule></ObjectLockConfiguration>')
HOMES = {'inside': '/s3/settings/dir', 'tenant': '/s3/shared/tenant'}


class Site:
    def __init__(self, c):
        key = make_key(c, 'writer', '--role=write', '--directory=/s3')
        self.tokens = {name: json.loads(tercet('gateway', 'token', name, '--json', '--role=write', '--directory=' + home,
                                               '--users=' + users_file(c)))['token'] for name, home in HOMES.items()}
        self.c, self.top = c, c.mount().path
        self.gateway = S3Gateway(c).start_serving(key)
        self.s3 = Client(self.gateway, key)

    def bucket(self, name, locked=False):
        """Returns its path on the mount."""
        self.s3.request('PUT', '/' + name, x_amz_bucket_object_lock_enabled=str(locked).lower()).expect()
        if locked:
            self.s3.request('PUT', '/' + name, DEFAULT_RETENTION.encode(), {'object-lock': ''}).expect()
        else:
            set_versioning(self.s3, name).expect()
        return f'{self.top}/s3/{name}'

    def write_once(self, name):
        """Creates a write-once directory whose file `locked` has a retention, while `open` has none yet."""
        path = f'{self.top}/{name}'
        os.makedirs(path + '/dir')
        for text in 'old', 'new':
            assert self.ask('PUT', f'/files/{name}/locked', text.encode())[0] in (201, 204)
        tercet('lock', 'set', path, '--keep=36h', '--idle=1h')
        write(path + '/open', 'open')
        tercet('lock', 'file', path + '/locked')
        return path

    def ask(self, method, path, body=None, user=None, **headers):
        """Returns the status and the body, which is parsed if it is JSON."""
        if user:
            headers['Authorization'] = 'Bearer ' + self.tokens[user]
        status, got, data = self.gateway.request(method, path, body, **headers)
        return status, json.loads(data) if data and got['Content-Type'].startswith('application/json') else data

    def get(self, path, user=None):
        status, body = self.ask('GET', path, user=user)
        assert status == 200, (path, status, body)
        return body

    def refused(self, status, code, method, path, **headers):
        got = self.ask(method, path, **headers)
        assert got[0] == status and got[1]['error'] == code, (method, path, got)

    def entries(self, path):
        return {e['name']: e for e in self.get(path)['entries']}

    def pages(self, path, user=None):
        pages = [self.get(path, user)]
        while pages[-1]['next']:
            pages.append(self.get(f'{path}&after={pages[-1]["next"]}', user))
        return pages

    def deleted(self, path, user=None):
        return [e['name'] for page in self.pages(path + '?deleted', user) for e in page['entries']]

    def kept(self, path):
        """Returns the contents of the previous versions that the bucket has."""
        return [self.get(v['href']) for v in self.get(path + '?versions')['versions'] if v['where'] == 'bucket' and not v['delete_marker']]

    def history(self, bucket):
        return [(v.key, v.kind, v.id) for v in list_versions(self.s3, bucket)]


# ---- the API ----

@suite.case
def settings(s):
    d = s.bucket('settings', locked=True)
    first = upload(s.s3, '/settings/dir/key', b'first')
    upload(s.s3, '/settings/dir/key', b'second', x_amz_object_lock_legal_hold='ON')
    wanted = {'own': False, 'versioning': 'enabled', 'keeps_all_files': True, 'object_lock': True, 'write_once': False,
              'default_retention': {'mode': 'governance', 'seconds': 30 * DAY}}
    own = {**wanted, 'own': True, 'has_versions': True}
    assert s.entries('/files/s3/')['settings']['protection'] == s.get('/files/s3/settings/')['protection'] == own
    assert {'name': 'settings', 'href': '/files/s3/settings/', 'protection': own} in s.get('/api/v1/protected')['buckets']
    assert s.get('/api/v1/protected', 'inside')['buckets'] == [] and 'protection' not in s.get('/files/s3/')
    until = s.s3.head('/settings/dir/key')['x-amz-object-lock-retain-until-date'][:19] + 'Z'
    for top, user in ('/files/s3/settings/dir/', None), ('/files/', 'inside'):
        assert [s.get(top + query, user)['protection'] for query in ('', '?removed', 'key?versions')] == [wanted] * 3
        assert s.get(top, user)['entries'][0]['lock'] == {'mode': 'governance', 'until': until, 'legal_hold': True}
        now, old = s.get(top + 'key?versions', user)['versions']
        assert now['lock']['legal_hold'] and old['lock']['mode'] == 'governance' and not old['lock']['legal_hold']
        assert old['href'] == f'{top}key?version_id={first}' and s.get(old['href'], user) == b'first'
    os.mkdir(d + '/.snapshots/one')
    frozen = s.get('/files/s3/settings/.snapshots/one/dir/')
    assert 'protection' not in frozen and 'lock' not in frozen['entries'][0] and s.deleted('/files/s3/settings/.snapshots/one/') == []

    d = s.write_once('once')
    assert s.get('/files/once/dir/')['protection'] == {
        'own': False, 'versioning': None, 'keeps_all_files': False, 'object_lock': False, 'write_once': True,
        'default_retention': {'mode': 'governance', 'seconds': 36 * 3600, 'idle_seconds': 3600}}
    write(d + '/brief', 'brief')
    tercet('lock', 'file', d + '/brief', '--keep=1s')
    wait_until('the expired lock is no longer shown', lambda: 'lock' not in s.entries('/files/once/')['brief'])
    assert s.ask('DELETE', '/files/once/brief')[0] == 204
    tercet('lock', 'hold', d + '/open')
    assert s.entries('/files/once/')['open']['lock'] == {'mode': None, 'until': None, 'legal_hold': True}


@suite.case
def downloads(s):
    d, key = s.bucket('downloads'), '/files/s3/downloads/a/b'
    first = upload(s.s3, '/downloads/a/b', b'first', content_type='text/html')
    status, headers, body = s.gateway.request('GET', f'{key}?version_id={first}', Range='bytes=1-2')
    assert (status, body, headers['Content-Disposition']) == (206, b'ir', 'attachment')
    write(d + '/a/b', 'edited')
    edited = s.get(key + '?versions')['versions'][0]['version_id']
    assert [s.get(f'{key}?version_id={v}') for v in (first, edited)] == [b'first', b'edited']
    marker = mark_deleted(s.s3, '/downloads/a/b')
    shutil.rmtree(d + '/a', ignore_errors=True)
    assert s.get(f'{key}?version_id={edited}') == b'edited'
    for path in f'{key}?version_id={marker}', f'/files/s3/downloads/other?version_id={first}', '/files/s3?version_id=null':
        s.refused(404, 'no_version', 'GET', path)
    for query in 'version_id', 'version_id=x', f'version_id={first}&sha256':
        s.refused(400, 'bad_version', 'GET', f'{key}?{query}')


@suite.case
def deleted(s):
    d, top = s.bucket('deleted'), '/files/s3/deleted/'
    ids = {key: upload(s.s3, '/deleted/' + key, key.encode()) for key in ('a/b/gone', 'ab', 'back', 'buried', 'kept', 'now-dir', 'written')}
    s.s3.delete_many('deleted', [key for key in ids if key != 'kept'] + ['buried'] * 50)
    upload(s.s3, '/deleted/back', b'again')
    write(d + '/written', 'without a row')
    os.makedirs(d + '/now-dir')
    os.makedirs(d + '/a', exist_ok=True)
    found = {e['name']: e for page in s.pages(top + '?deleted') for e in page['entries']}
    assert list(found) == ['a/b/gone', 'ab', 'buried', 'now-dir']
    assert all((e['version_id'], e['size'], e['href']) == (ids[key], len(key), top + key) for key, e in found.items())
    assert s.deleted(top + 'a/') == ['b/gone'] and s.deleted('/files/s3/') == []

    never = ['many/%04d' % i for i in range(700)]
    s.s3.delete_many('deleted', never)
    s.s3.delete_many('deleted', ['many/0300'] * 1000)
    pages = s.pages(top + '?deleted')
    assert len(pages) > 1 and [e['name'] for page in pages for e in page['entries']] == sorted([*found, *never])
    s.refused(400, 'bad_after', 'GET', top + '?deleted&after=' + pages[0]['next'][:-4])
    s.refused(400, 'bad_parameter', 'GET', top + '?deleted=maybe')


@suite.case
def earlier_directory(s):
    """A user learns nothing about the keys in a previous directory of the same name, not even from a new marker or from `next`."""
    d = s.bucket('shared')
    secret = upload(s.s3, '/shared/tenant/secret', b'secret')
    shutil.rmtree(d + '/tenant')
    assert s.ask('PUT', '/files/own', b'own', 'tenant')[0] == 201
    assert s.ask('DELETE', '/files/own', user='tenant')[0] == 204
    mark_deleted(s.s3, '/shared/tenant/secret')
    s.s3.delete_many('shared', ['tenant/secret-%03d' % i for i in range(1000)])  # more than one request examines
    pages = s.pages('/files/?deleted', 'tenant')
    assert len(pages) > 1 and [e['name'] for page in pages for e in page['entries']] == ['own']
    assert all(b'secret' not in base64.urlsafe_b64decode(page['next'] + '==') + page['next'].encode() for page in pages[:-1])
    s.refused(404, 'no_version', 'GET', '/files/secret?version_id=' + secret, user='tenant')
    assert [e['name'] for e in s.get('/files/s3/shared/tenant/?deleted')['entries'][:2]] == ['own', 'secret']


@suite.case
def refusals(s):
    s.bucket('stays')
    upload(s.s3, '/stays/dir/key', b'x')
    upload(s.s3, '/stays/dir/snapshotted/key', b'x')
    os.mkdir(s.top + '/s3/stays/dir/snapshotted/.snapshots/one')
    d, before = s.write_once('guarded'), s.history('stays')
    tercet('trash', 'keep', d, 'off')
    assert s.ask('PUT', '/files/source/file', b'x')[0] == 201
    for status, code, path in ((409, 'has_snapshots', '/files/s3/stays'), (409, 'has_snapshots', '/files/s3/stays/dir'),
                               (403, 'forbidden', '/files/guarded')):
        s.refused(status, code, 'DELETE', path + '?recursive')
        for method in 'MOVE', 'COPY':
            s.refused(status, code, method, '/files/source/file', Destination=path, Overwrite='T')
    s.refused(403, 'forbidden', 'POST', '/files/guarded/locked?restore&over')
    assert s.history('stays') == before and sorted(os.listdir(d)) == ['dir', 'locked', 'open'] and read(d + '/locked') == 'new'


@suite.case
def interrupted(s):
    """A write-once directory is deleted entry by entry, and a snapshot that is taken meanwhile prevents the last step."""
    assert s.ask('PUT', '/files/replacement/file', b'x')[0] == 201
    for name, request, headers in (('interrupted', ('DELETE', '/files/interrupted?recursive'), {}),
                                   ('target', ('MOVE', '/files/replacement'), {'Destination': '/files/target', 'Overwrite': 'T'})):
        for i in range(500):
            os.makedirs(f'{s.top}/{name}/{i}')
        tercet('lock', 'set', f'{s.top}/{name}', '--keep=1d')
        with ThreadPoolExecutor() as pool:
            deletion = pool.submit(s.refused, 409, 'partly_deleted', *request, **headers)
            while not s.get(f'/files/{name}/?removed')['entries'] and not deletion.done():
                pass
            assert s.ask('POST', f'/api/v1/snapshots/{name}?name=late')[0] == 201
            deletion.result()


@suite.case
def trash(s):
    d, top = s.bucket('trash'), '/files/s3/trash/'
    old = upload(s.s3, '/trash/key', b'expired')
    upload(s.s3, '/trash/key', b'real')
    on_version(s.s3, 'DELETE', '/trash/key', old).expect(204)
    os.unlink(d + '/key')
    entry = s.entries(top + '?removed')['key']
    assert entry['version_time'] <= entry['superseded'] <= entry['removed']
    assert [v['id'] for v in s.get(top + 'key?versions')['versions'] if 'superseded' in v] == [entry['id']]
    for query in 'restore', 'restore&over':
        s.refused(404, 'not_removed', 'POST', f'{top}key?{query}')
    assert s.ask('POST', f'{top}key?restore={entry["id"]}')[0] == 201 and s.s3.get('/trash/key') == b'expired'

    write(d + '/stale', 'stale')
    os.unlink(d + '/stale')
    upload(s.s3, '/trash/stale', b'later')
    mark_deleted(s.s3, '/trash/stale')
    for query in 'restore', 'restore&over':
        s.refused(409, 'superseded', 'POST', f'{top}stale?{query}')

    upload(s.s3, '/trash/dir/key', b'x')
    assert s.ask('DELETE', top + 'dir?recursive')[0] == 204
    s.refused(409, 'objects_deleted', 'POST', top + 'dir?restore')
    assert os.listdir(d + '/dir') == [] and s.deleted(top + 'dir/') == ['key']

    private = upload(s.s3, '/trash/private/key', b'private')
    os.chmod(d + '/private', 0o700)
    shutil.rmtree(d + '/private')
    on_version(s.s3, 'DELETE', '/trash/private/key', private).expect(204)
    entry = s.entries(top + '?removed')['private%2Fkey']
    assert s.ask('POST', f'{entry["href"]}?restore={entry["id"]}') == (201, {'href': entry['href']})
    assert os.stat(d + '/private%2Fkey').st_mode & 0o77 == 0


@suite.case
def lost_protection(s):
    """Protected trees cannot be nested, so a write-once directory that returns into a bucket is an ordinary one."""
    s.s3.request('PUT', '/nested').expect()
    os.mkdir(s.top + '/s3/nested/once')
    tercet('lock', 'set', s.top + '/s3/nested/once', '--keep=1d')
    top = '/files/s3/nested/'
    assert s.ask('DELETE', top + 'once?recursive')[0] == 204
    assert s.ask('POST', top + 'once?restore') == (201, {'href': top + 'once'}) and s.get(top + 'once/')['protection']['write_once']
    assert s.ask('DELETE', top + 'once?recursive')[0] == 204
    set_versioning(s.s3, 'nested').expect()
    assert s.ask('POST', top + 'once?restore') == (201, {'href': top + 'once', 'protections_lost': 1})


@suite.case
def keeps_all_files(s):
    """Files that a mount wrote become versions when the API deletes or replaces them, even for a user without a name."""
    d, top = s.bucket('keeps'), '/files/s3/keeps/'
    for name in 'deleted', 'moved-over', 'copied-over', 'source':
        write(f'{d}/{name}', name)
    assert s.ask('DELETE', top + 'deleted')[0] == 204
    assert s.ask('COPY', top + 'source', Destination=top + 'copied-over')[0] == 204
    assert s.ask('MOVE', top + 'source', Destination=top + 'moved-over')[0] == 204
    assert all(s.kept(top + name) == [name.encode()] for name in ('deleted', 'moved-over', 'copied-over'))


@suite.case
def own_write_lease(s):
    """The gateway still has the write leases of what it has uploaded just before versioning was enabled."""
    top = '/files/s3/leased/'
    s.s3.request('PUT', '/leased').expect()
    for name in 'deleted', 'moved-over', 'source':
        assert s.ask('PUT', top + name, name.encode())[0] == 201
    set_versioning(s.s3, 'leased').expect()
    assert s.ask('DELETE', top + 'deleted')[0] == 204
    assert s.ask('MOVE', top + 'source', Destination=top + 'moved-over')[0] == 204
    assert all(s.kept(top + name) == [name.encode()] for name in ('deleted', 'moved-over'))


@suite.case
def hard_links(s):
    """A file with another name, even in the trash, can be neither a version nor locked."""
    d, top = s.bucket('links', locked=True), '/files/s3/links/'
    write(s.top + '/linked', 'linked')
    os.link(s.top + '/linked', s.top + '/link')
    s.refused(409, 'too_many', 'MOVE', '/files/linked', Destination=top + 'key')
    os.unlink(s.top + '/link')
    s.refused(409, 'too_many', 'MOVE', '/files/linked', Destination=top + 'key')
    assert os.listdir(d) == [] and s.ask('COPY', '/files/linked', Destination=top + 'key')[0] == 201
    assert s.entries(top)['key']['lock']['mode'] == 'governance'


@suite.case
def restores_are_locked(s):
    d, top = s.bucket('restores', locked=True), '/files/s3/restores/'
    for name in 'snapshot', 'trash', 'over':
        write(f'{d}/{name}', name)
    os.mkdir(d + '/.snapshots/one')
    for name in 'snapshot', 'trash', 'over':
        os.unlink(f'{d}/{name}')
    over = s.entries(top + '?removed')['over']['id']
    for name in 'snapshot', 'over':
        write(f'{d}/{name}', 'replaced')
    for name, query, status in ('snapshot', 'version=one', 204), ('trash', 'restore', 201), ('over', f'restore={over}&over', 204):
        assert s.ask('POST', f'{top}{name}?{query}')[0] == status, name
        versions = s.get(f'{top}{name}?versions')['versions']
        assert read(f'{d}/{name}') == name and versions[0]['in_bucket'] and versions[0]['lock']['mode'] == 'governance', versions
        assert s.kept(top + name) == ([b'replaced'] if status == 204 else []), (name, versions)
    assert {key for key, _, _ in s.history('restores')} == set(os.listdir(d)) == {'snapshot', 'trash', 'over'}


# ---- the dashboard ----

def look(page, name):
    """Checks the layout at two widths. With TERCET_PICTURES, it saves screenshots in that directory."""
    for width, dark in (360, True), (1280, False):
        page.b.look(width, dark)
        assert page.has('dialog[open]') or page.b.run(LAYOUT_FAULTS) == [], (name, width, page.b.run(LAYOUT_FAULTS))
        if 'TERCET_PICTURES' in os.environ:
            page.b.picture(f'{os.environ["TERCET_PICTURES"]}/{name}-{width}.png')
    assert not page.has('main img:not(.preview img)') and page.b.run('return localStorage.ran') is None


def offered(page, address):
    page.go(address, 'Download')
    return {'Rename', 'Move', 'Delete'} & set(page.texts('.actions .row button'))


def dialog(page, button, *promises):
    page.press(button)
    wait_until('dialog', lambda: page.has('dialog[open]'))
    text = page.texts('dialog[open]')[0]
    assert all(promise in text for promise in promises), text
    return text


@suite.case
def shows_locks(s, page):
    s.bucket('vault', locked=True)
    upload(s.s3, '/vault/dir/key', b'x')
    upload(s.s3, '/vault/' + ODD, b'x', x_amz_object_lock_legal_hold='ON')
    s.write_once('records')
    page.go('/', 'Versions and locks', '/s3/vault', 'Versioned, with object lock. Uploads are locked for 30 days in governance mode.')
    page.see('The last retention ends on')
    look(page, 'overview')
    assert offered(page, '/files/s3/vault') == {'Rename', 'Move'}
    page.see('Versioned, with object lock', 'A bucket cannot be deleted while it has versions.')
    look(page, 'buckets')
    assert offered(page, '/files/s3/vault/dir') == {'Delete'}
    assert offered(page, '/files/s3/vault/' + quote(ODD)) == {'Delete'}
    page.see('This is a versioned bucket with object lock', SHOWN, 'Under legal hold, and locked until')
    look(page, 'vault')
    page.go('/files/s3/vault/dir/', 'This directory is in a versioned bucket', 'Locked until', 'GMT+9 in governance mode')
    assert offered(page, '/files/records/open') == {'Rename', 'Move', 'Delete'}
    assert offered(page, '/files/records/locked') == set()
    page.press('Versions')
    page.see('Files are locked for 36 hours in governance mode once they have not changed for 1 hour.', 'cannot be replaced')
    assert 'Restore' not in page.texts('main button')
    look(page, 'records')
    page.go('/files/records', 'Download')
    dialog(page, 'Delete', 'Nothing is deleted if it contains snapshots, locked files')
    page.submit()
    page.see('“records” cannot be deleted, because it is locked or contains a locked file', 'Nothing was deleted')
    assert sorted(s.entries('/files/records/')) == ['dir', 'locked', 'open']
    dialog(page, 'Move')
    page.submit(path='/s3/vault')
    page.see('Directories cannot be moved to “/s3/vault”')
    page.b.keys('Escape')


@suite.case
def undeletes(s, page):
    d = s.bucket('photos', locked=True)
    for width in 40, 50:
        upload(s.s3, '/photos/album/picture.svg', SVG % width, content_type='image/svg+xml')
    upload(s.s3, '/photos/album/' + ODD, b'<b>text</b>')
    write(d + '/album/mounted', 'from a mount')
    page.go('/files/s3/photos/album', 'Download')
    assert 'trash' not in dialog(page, 'Delete', 'The bucket keeps the files as previous versions')
    look(page, 'delete')
    page.submit()
    page.see('Deleted “album”')
    page.go('/trash/', 'Versioned buckets list their deleted objects separately', '/s3/photos')
    page.go('/files/s3/photos/', 'This directory is empty')
    page.press('Show deleted objects')
    page.see('Deleted objects', 'album/picture.svg', 'album/mounted', 'album/' + SHOWN)
    page.press('Restore album')
    page.see('The directory “album” was restored, but objects in it are still deleted')
    page.press('Dismiss')
    page.press('Versions of album/picture.svg')
    page.see('Delete marker', 'Locked until')
    for row, width in (2, 50), (3, 40):
        page.b.call('POST', '/element/%s/click' % page.b.find(f'.versions li:nth-child({row}) button'))
        wait_until('preview', lambda width=width: page.b.run("return document.querySelector('.preview img')?.naturalWidth") == width)
        link = page.b.run('return document.querySelector(arguments[0]).getAttribute("href")', f'.versions li:nth-child({row}) a')
        assert s.get(link) == SVG % width
    look(page, 'deleted')
    page.press('Versions of album/' + SHOWN)
    page.press('Preview')
    page.see('<b>text</b>')
    for name, shown, content in (ODD, SHOWN, b'<b>text</b>'), ('mounted', 'mounted', b'from a mount'):
        text = dialog(page, 'Restore the object album/' + shown, 'will be locked for 30 days in governance mode')
        assert 'replaced' not in text
        page.submit()
        page.see(f'Restored “album/{shown}”')
        assert s.s3.get('/photos/album/' + name) == content and 'lock' in s.entries('/files/s3/photos/album/')[name]
    wait_until('one object is left', lambda: page.texts('[aria-label="Deleted objects"] tbody th') == ['album/picture.svg'])
    dialog(page, 'Restore the object album/picture.svg')
    upload(s.s3, '/photos/album/picture.svg', b'meanwhile')
    page.submit()
    page.see('was modified by someone else', 'There are no deleted objects')
    assert s.s3.get('/photos/album/picture.svg') == b'meanwhile'


@suite.case
def promises(s, page):
    d, local = s.bucket('drafts'), os.path.join(s.c.dir, 'note')
    old = upload(s.s3, '/drafts/note', b'expired')
    upload(s.s3, '/drafts/note', b'second')
    on_version(s.s3, 'DELETE', '/drafts/note', old).expect(204)
    page.go('/trash/s3/drafts/', 'Previous version of')
    look(page, 'trash')
    page.press('Restore note')
    page.see('that name is in use again', 'restore this version from its Versions tab')

    write(local, 'third')
    write(d + '/note', 'edited on a mount')
    page.go('/files/s3/drafts/', 'This is a versioned bucket.')
    page.b.type('input[type=file]', local)
    page.see('The bucket keeps the replaced files as previous versions.')
    page.press('Replace')
    wait_until('upload', lambda: read(d + '/note') == 'third')
    assert s.kept('/files/s3/drafts/note') == [b'edited on a mount', b'second']

    upload(s.s3, '/drafts/private/key', b'private')
    os.chmod(d + '/private', 0o700)
    shutil.rmtree(d + '/private')
    page.go('/trash/s3/drafts/', 'private/key')
    dialog(page, 'Restore the object private/key')
    page.submit()
    page.see('Its permissions were reduced')
    look(page, 'closed')
    assert os.stat(d + '/private/key').st_mode & 0o77 == 0

    set_versioning(s.s3, 'drafts', 'Suspended').expect()
    tercet('trash', 'keep', d, 'off')
    write(d + '/plain', 'no version')
    page.go('/files/s3/drafts/plain', 'versioning is suspended', 'Download')
    dialog(page, 'Delete', 'The bucket keeps the files that are S3 versions.',
           'The trash is turned off here, so any others cannot be restored.')
    page.submit()
    page.see('Deleted “plain”')
    s.refused(404, 'not_found', 'GET', '/files/s3/drafts/plain?versions')


def main():
    if not installed():
        skip('chromium and chromedriver are not installed (Debian: chromium, chromium-driver)')
    with Cluster(1, 3, cluster_conf='pg_count=16') as c:
        site = Site(c.start())
        for case in suite.chosen(settings, downloads, deleted, earlier_directory, refusals, interrupted, trash, lost_protection,
                                 keeps_all_files, restores_are_locked):
            case(site)
            print('ok:', case.__name__, flush=True)
        with Browser() as browser:
            browser.look(1280)
            browser.open(site.gateway.url + '/')
            for case in suite.chosen(shows_locks, undeletes, promises):
                case(site, Page(browser, site.gateway.url))
                print('ok:', case.__name__, flush=True)


if __name__ == '__main__':
    main()
