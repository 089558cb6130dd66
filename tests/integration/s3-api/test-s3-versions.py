#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests S3 versioning and object lock with two gateways and a mount."""
import base64
import contextlib
import errno
import hmac
import json
import os
import time
from concurrent.futures import ThreadPoolExecutor

import suite
from cluster import Cluster, fails_with, need_fuse, read, wait_until, write
from s3 import Client, Response, Rig, Signer, make_key
from s3_settings import PUBLIC_DIR, put_setting, tagging
from s3_versions import ID, MARKER, Item, delete_versions, list_versions, mark_deleted, on_version, set_versioning, upload

suite.declare('sanitized ram')

BYPASS = {'x-amz-bypass-governance-retention': 'true'}
MODE, UNTIL, HOLD = ('x-amz-object-lock-' + name for name in ('mode', 'retain-until-date', 'legal-hold'))
DENIED = 403, 'AccessDenied'
BEGAN = time.time()


class VersionsRig(Rig):
    def __init__(self, c: Cluster) -> None:
        keys = [make_key(c, 'uploader', '--role=upload', '--directory=/s3'), make_key(c, 'above', '--role=write'),
                make_key(c, 'governor', '--role=write', '--governance', '--directory=/s3'),
                make_key(c, 'below', '--role=write', '--directory=/s3/states')]
        super().__init__(c, PUBLIC_DIR)
        self.uploader, self.above, self.governor, self.below = (Client(self.gateways[1], key) for key in keys)

    def versioned(self, name: str) -> str:
        top: str = self.bucket(name)
        set_versioning(self.a, name).expect()
        return top

    def locked(self, name: str) -> str:
        self.a.request('PUT', '/' + name, x_amz_bucket_object_lock_enabled='true').expect()
        return f'{self.mount}/s3/{name}'

    def history(self, bucket: str, key: str) -> list[bytes | None]:
        """The content of each version from the newest on, with None for a delete marker."""
        items = [item for item in list_versions(self.a, bucket, prefix=key) if item.key == key]
        assert [item.latest for item in items] == [i == 0 for i in range(len(items))], items
        return [self.content(bucket, item) if item.kind == 'Version' else None for item in items]

    def content(self, bucket: str, item: Item) -> bytes:
        response = on_version(self.b, 'GET', f'/{bucket}/{item.key}', item.id).expect()
        assert (response.headers[ID], response.headers['ETag']) == (item.id, item.etag)
        return bytes(response.body)


def in_parts(r: VersionsRig, path: str, body: bytes, **headers: str) -> str:
    """The completion is repeated at the other gateway, which must not add a version."""
    name = r.a.create_upload(path, **headers)
    parts = {1: r.a.put_part(path, name, 1, body)}
    first, second = (client.complete(path, name, parts).expect().headers[ID] for client in r.clients)
    assert first and first == second
    return str(first)


# ---- Versioning ----

@suite.case
def states(r: VersionsRig) -> None:
    r.bucket('states')
    assert ID not in r.b.request('PUT', '/states/f', b'before').expect().headers and ID not in r.b.head('/states/f')
    for method in 'GET', 'DELETE':
        on_version(r.b, method, '/states/f', '%016x' % 7).expect(404, 'NoSuchVersion')
    set_versioning(r.a, 'states', 'enabled').expect(400, 'MalformedXML')
    set_versioning(r.a, 'states').expect()
    assert r.b.request('GET', '/states', query={'versioning': ''}).xml.findtext('Status') == 'Enabled'
    assert r.b.head('/states/f')[ID] == 'null' and upload(r.b, '/states/f', b'kept') != 'null'
    assert r.history('states', 'f') == [b'kept', b'before']

    set_versioning(r.a, 'states', 'Suspended').expect()
    assert upload(r.b, '/states/f', b'null') == 'null' and r.history('states', 'f') == [b'null', b'kept']
    assert mark_deleted(r.b, '/states/f') == 'null' and r.history('states', 'f') == [None, b'kept']

    set_versioning(r.above, 's3').expect(409, 'InvalidBucketState')
    r.below.request('PUT', '/inner', x_amz_bucket_object_lock_enabled='true').expect(409, 'InvalidBucketState')
    r.below.request('GET', '/inner').expect(404, 'NoSuchBucket')
    assert b'versions' in r.b.request('DELETE', '/states').expect(409, 'BucketNotEmpty').body
    assert len(delete_versions(r.a, 'states', list_versions(r.a, 'states')).findall('Deleted')) == 2
    r.b.delete('/states')


@suite.case
def markers(r: VersionsRig) -> None:
    top, path = r.versioned('markers'), '/markers/a/b/f'
    old, new = upload(r.a, path, b'old'), upload(r.b, path, b'new')
    r.a.request('DELETE', path, if_match='"other"').expect(412, 'PreconditionFailed')
    marker = mark_deleted(r.a, path)
    assert os.listdir(top) == [] and r.b.keys('markers') == []
    for response in r.b.request('GET', path).expect(404, 'NoSuchKey'), on_version(r.b, 'HEAD', path, marker).expect(405):
        assert (response.headers[MARKER], response.headers[ID]) == ('true', marker)
    r.b.request('PUT', '/markers/copy', x_amz_copy_source=f'{path}?versionId={marker}').expect(400, 'InvalidRequest')
    on_version(r.b, 'GET', '/markers/other', old).expect(404, 'NoSuchVersion')
    on_version(r.b, 'DELETE', '/markers/other', old).expect(204)

    for obstacle in '/markers/a', path + '/below':
        version = upload(r.a, obstacle)
        on_version(r.b, 'DELETE', path, marker).expect(409, 'KeyConflict')
        assert r.history('markers', 'a/b/f') == [None, b'new', b'old']
        on_version(r.b, 'DELETE', obstacle, version).expect(204)
    assert on_version(r.b, 'DELETE', path, marker).expect(204).headers[MARKER] == 'true' and read(top + '/a/b/f') == 'new'
    on_version(r.b, 'DELETE', path, old, if_match=r.a.head(path)['ETag']).expect(412, 'PreconditionFailed')
    on_version(r.b, 'DELETE', path, new, if_match=r.a.head(path)['ETag']).expect(204)
    assert read(top + '/a/b/f') == 'old' and r.a.get(path) == b'old'
    on_version(r.b, 'DELETE', path, old).expect(204)
    assert os.listdir(top) == [] and r.a.request('GET', path).headers[MARKER] == 'false'


@suite.case
def old_versions(r: VersionsRig) -> None:
    r.versioned('old')
    first = in_parts(r, '/old/f', b'first', x_amz_meta_color='red')
    source = {'x-amz-copy-source': '/old/f?versionId=' + first}
    upload(r.b, '/old/f', x_amz_copy_source='/old/f', x_amz_metadata_directive='REPLACE', x_amz_meta_color='blue')
    upload(r.b, '/old/f', b'the third')
    assert on_version(r.a, 'PUT', '/old/f', first, 'tagging', tagging('x')).expect().headers[ID] == first
    assert 'x-amz-tagging-count' not in r.b.head('/old/f')
    assert on_version(r.b, 'GET', '/old/f', first, 'attributes', x_amz_object_attributes='ObjectSize').xml.findtext('ObjectSize') == '5'
    assert r.b.request('PUT', '/old/f', **source).expect().headers['x-amz-copy-source-version-id'] == first
    assert [r.a.head('/old/f')[name] for name in ('x-amz-meta-color', 'x-amz-tagging-count')] == ['red', '1']
    name = r.a.create_upload('/old/f')
    part = r.b.request('PUT', '/old/f', query={'uploadId': name, 'partNumber': 1}, x_amz_copy_source_range='bytes=0-2', **source)
    r.a.complete('/old/f', name, {1: part.expect().xml.findtext('ETag')}).expect()
    assert r.history('old', 'f') == [b'fir', b'first', b'the third', b'first', b'first']


@suite.case
def mounts(r: VersionsRig) -> None:
    top = r.versioned('mounts')
    version = upload(r.a, '/mounts/f', b'uploaded', x_amz_meta_color='red')
    before, verified = r.b.head('/mounts/f'), r.gateways[1].metric('verified_bytes_total')
    write(top + '/f', 'written')
    after = on_version(r.b, 'HEAD', '/mounts/f', version).expect().headers
    assert all(before[name] == after[name] for name in ('ETag', 'Last-Modified', 'x-amz-meta-color'))
    assert r.gateways[1].metric('verified_bytes_total') == verified
    assert r.history('mounts', 'f') == [b'written', None, b'uploaded']

    passing = r.b.head('/mounts/f')[ID]
    write(top + '/f', 'changed')
    os.utime(top + '/f', (1, 1))
    on_version(r.b, 'GET', '/mounts/f', passing).expect(404, 'NoSuchVersion')
    on_version(r.b, 'DELETE', '/mounts/f', passing).expect(204)
    lasting = r.b.head('/mounts/f')[ID]
    upload(r.a, '/mounts/f', b'last')
    assert on_version(r.b, 'GET', '/mounts/f', lasting).expect().body == b'changed'
    times = [e.text for e in r.b.request('GET', '/mounts', query={'versions': ''}).xml.iter('LastModified')]
    assert times == sorted(times, reverse=True), times

    write(top + '/g', 'without a row')
    on_version(r.a, 'DELETE', '/mounts/g', r.b.head('/mounts/g')[ID]).expect(204)
    assert r.history('mounts', 'g') == []
    r.cluster.tercet('snapshot', 'create', top, 's')
    assert [r.content('mounts', item) for item in list_versions(r.a, 'mounts', prefix='.snapshots/s/')] == [b'last']


@suite.case
def downloads(r: VersionsRig) -> None:
    """The object is larger than the socket buffers, so the gateway reads its end after the write."""
    top, data = r.versioned('downloads'), os.urandom(16 << 20)
    upload(r.a, '/downloads/f', data)
    with contextlib.closing(r.b.connect()) as connection:
        connection.request('GET', r.b.presign('GET', '/downloads/f'), headers={'Range': 'bytes=1000-'})
        response = connection.getresponse()
        write(top + '/f', 'truncated')
        assert response.read() == data[1000:]


def check_listings(r: VersionsRig, everything: list[Item]) -> None:
    for prefix, delimiter in ('', ''), ('', '/'), ('', '-'), ('d', '/'), ('d/', ''), ('gone/', '/'), ('n' * 200 + '/n' * 500, ''):
        expected = []
        for item in everything:
            end = item.key.find(delimiter, len(prefix)) + 1 if delimiter else 0
            if item.key.startswith(prefix):
                expected.append(Item(item.key[:end], 'CommonPrefixes') if end else item)
        for page in 1, 3, 1000:
            found = list_versions(r.b, 'listed', page, prefix=prefix, delimiter=delimiter)
            assert found == list(dict.fromkeys(expected)), (prefix, delimiter, page, found)
    for marker in 'a', 'd/', 'a' * 2000:
        assert list_versions(r.b, 'listed', 5, **{'key-marker': marker}) == [item for item in everything if item.key > marker]


@suite.case
def listings(r: VersionsRig) -> None:
    """First every file has a row, then there are directories, and finally files from a mount."""
    top = r.versioned('listed')
    everything: list[Item] = []

    def note(key: str, marker: str = '') -> None:
        headers = {ID: marker, 'ETag': ''} if marker else r.a.head('/listed/' + key)
        older = [item._replace(latest=False) if item.key == key else item for item in everything]
        everything[:] = sorted([Item(key, 'DeleteMarker' if marker else 'Version', headers[ID], True, headers['ETag']), *older],
                               key=lambda item: item.key)

    for stored, deleted, written in (('a a a-1 a-2 d0 gone/x/f z', 'gone/x/f z z never', ''), ('d/ d/f d/f d-e/g e/', 'a-2', ''),
                                     ('', '', 'a-2 a-3 b d/a e/f z zz')):
        for key in stored.split():
            upload(r.a, '/listed/' + key)
            note(key)
        for key in deleted.split():
            note(key, mark_deleted(r.a, '/listed/' + key))
        for key in written.split():
            write(f'{top}/{key}', key)
            note(key)
        passes = r.gateways[1].metric('directory_passes_total')
        check_listings(r, everything)
        assert os.path.exists(top + '/d') or r.gateways[1].metric('directory_passes_total') == passes
    r.b.request('GET', '/listed', query={'versions': '', 'key-marker': 'a', 'version-id-marker': 'x'}).expect(400, 'InvalidArgument')


@suite.case
def races(r: VersionsRig) -> None:
    top = r.versioned('races')

    def churn(i: int) -> tuple[str, str]:
        return upload(r.clients[i % 2], '/races/d/e/f', b'%d' % i), mark_deleted(r.clients[i % 2], '/races/d/e/f')

    with ThreadPoolExecutor(4) as pool:
        made = list(pool.map(churn, range(12)))
        items = list_versions(r.a, 'races')
        assert sorted(item.id for item in items) == sorted(version for pair in made for version in pair)
        assert all(made[int(r.content('races', item))][0] == item.id for item in items if item.kind == 'Version')
        assert all(len(xml.findall('Deleted')) == len(items) for xml in pool.map(lambda c: delete_versions(c, 'races', items), r.clients))
        assert list_versions(r.a, 'races') == []
        for _ in range(8):
            version = upload(r.a, '/races/f', b'uploaded')
            writing = pool.submit(write, top + '/f', 'replaced')
            for response in [pool.submit(on_version, client, 'GET', '/races/f', version) for client in r.clients * 3]:
                assert response.result().expect().body == b'uploaded'
            writing.result()


@suite.case
def dates(r: VersionsRig) -> None:
    """rclone finds the version of a given time by LastModified alone."""
    top, path = r.versioned('dates'), '/dates/f'
    write(top + '/f', 'from the future')
    os.utime(top + '/f', (BEGAN + 86400,) * 2)
    name = r.a.create_upload(path)
    parts = {1: r.a.put_part(path, name, 1, bytes(5 << 20))}
    os.mkdir(top + '/after-the-part')
    r.a.delete_many('dates', ['f'] * 16)
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda i: upload(r.clients[i % 2], path, b'data'), range(8)))
    r.a.complete(path, name, parts).expect()
    times = [e.text for e in r.b.request('GET', '/dates', query={'versions': '', 'prefix': 'f'}).xml.iter('LastModified')]
    assert times == sorted(set(times), reverse=True), times
    assert os.stat(top + '/f').st_mtime_ns > os.stat(top + '/after-the-part').st_mtime_ns


@suite.case
def obstacles(r: VersionsRig) -> None:
    """The versions of a/b cannot return while a exists, and need not if the same request deletes them."""
    r.versioned('obstacles')
    upload(r.a, '/obstacles/a/b')
    mark_deleted(r.a, '/obstacles/a/b')
    upload(r.a, '/obstacles/a')
    kept, marker, version = list_versions(r.a, 'obstacles')
    assert [e.findtext('Code') for e in delete_versions(r.b, 'obstacles', [marker])] == ['KeyConflict']
    assert [e.tag for e in delete_versions(r.b, 'obstacles', [marker, version])] == ['Deleted'] * 2
    assert list_versions(r.a, 'obstacles') == [kept]


@suite.case
def trash(r: VersionsRig) -> None:
    """A version whose directories were pruned must not pass for an earlier content of another key."""
    top = r.versioned('trash')
    for key in 'x/y/f', 'x/' + 'ä' * 127:
        version = upload(r.a, '/trash/' + key, b'deleted')
        mark_deleted(r.a, '/trash/' + key)
        on_version(r.b, 'DELETE', '/trash/' + key, version).expect(204)
    assert r.cluster.tercet('trash', 'restore', top + '/f', check=False).returncode != 0
    for name in 'x%2Fy%2Ff', 'x%2F' + 'ä' * 125:
        r.cluster.tercet('trash', 'restore', f'{top}/{name}')
        assert read(f'{top}/{name}') == 'deleted'

    expired = upload(r.a, '/trash/a%2Fb', b'expired')     # This key really contains the text.
    upload(r.a, '/trash/a%2Fb', b'real')
    on_version(r.b, 'DELETE', '/trash/a%2Fb', expired).expect(204)
    os.unlink(top + '/a%2Fb')
    assert 'only earlier versions' in r.cluster.tercet('trash', 'restore', top + '/a%2Fb', check=False).stdout
    assert not os.path.exists(top + '/a%2Fb')


@suite.case
def paging(r: VersionsRig) -> None:
    """A client that keeps the first version of each key and deletes the others must not be shown that one again."""
    top = r.bucket('paging')
    upload(r.a, '/paging/f')
    set_versioning(r.a, 'paging').expect()
    mark_deleted(r.a, '/paging/f')
    write(top + '/f', 'with a derived ID')
    for key in 'fg':
        upload(r.a, '/paging/' + key)
    for _ in range(3):
        items = list_versions(r.a, 'paging')
        page = r.a.request('GET', '/paging', query={'versions': '', 'max-keys': 2}).xml
        on_version(r.a, 'DELETE', '/paging/f', items[1].id).expect(204)
        after = {'key-marker': page.findtext('NextKeyMarker'), 'version-id-marker': page.findtext('NextVersionIdMarker')}
        assert list_versions(r.b, 'paging', **after) == items[2:]


@suite.case
def reserved(r: VersionsRig) -> None:
    """S3 could not delete the history of such a key, and nothing could then delete the bucket."""
    top = r.bucket('reserved')
    upload(r.a, '/reserved/d/f')
    os.rename(top + '/d', top + '/.tercet')
    set_versioning(r.a, 'reserved').expect()
    os.unlink(top + '/.tercet/f')
    os.rmdir(top + '/.tercet')
    r.b.delete('/reserved')


@suite.case
def unsigned(r: VersionsRig) -> None:
    def allow(action: str) -> None:
        put_setting(r.a, '/public', 'policy', json.dumps({'Statement': [
            {'Effect': 'Allow', 'Principal': '*', 'Action': action, 'Resource': 'arn:aws:s3:::public/*'}]}))

    r.bucket('public')
    upload(r.a, '/public/f', b'withdrawn')
    set_versioning(r.a, 'public').expect()
    put_setting(r.a, '/public', 'acl', x_amz_acl='public-read')
    allow('s3:GetObject')
    hidden = ['null', upload(r.a, '/public/f', b'withdrawn', x_amz_acl='public-read'), mark_deleted(r.a, '/public/f')]
    assert MARKER not in r.b.send('GET', '/public/f').expect(404, 'NoSuchKey').headers
    assert r.b.send('GET', '/public/f?versionId=' + upload(r.a, '/public/f', b'current')).expect().body == b'current'
    for url in '/public?versions', '/public?versioning', '/public/f?retention', *('/public/f?versionId=' + v for v in hidden):
        r.b.send('GET', url).expect(*DENIED)
    allow('s3:GetObjectVersion')
    assert r.b.send('GET', '/public/f?versionId=null').expect().body == b'withdrawn'


@suite.case
def upload_role(r: VersionsRig) -> None:
    r.bucket('role')
    upload(r.a, '/role/f', b'first')
    set_versioning(r.a, 'role').expect()
    for version in 'null', upload(r.uploader, '/role/f', b'second'), mark_deleted(r.uploader, '/role/f'):
        on_version(r.uploader, 'DELETE', '/role/f', version).expect(*DENIED)
    assert len(delete_versions(r.uploader, 'role', list_versions(r.uploader, 'role')).findall('Error')) == 3
    set_versioning(r.uploader, 'role', 'Suspended').expect(*DENIED)
    set_versioning(r.a, 'role', 'Suspended').expect()
    for method in 'PUT', 'DELETE':
        r.uploader.request(method, '/role/f').expect(*DENIED)
    assert r.history('role', 'f') == [None, b'second', b'first']


@suite.case
def quota(r: VersionsRig) -> None:
    r.cluster.tercet('quota', 'set', r.versioned('quota'), '--bytes=256K')
    data = bytes(100 << 10)
    first, _ = upload(r.a, '/quota/f', data), upload(r.b, '/quota/f', data)
    mark_deleted(r.a, '/quota/f')
    r.a.request('PUT', '/quota/f', data).expect(403, 'QuotaExceeded')
    on_version(r.b, 'DELETE', '/quota/f', first).expect(204)
    upload(r.a, '/quota/f', data)
    assert r.history('quota', 'f') == [data, None, data]


@suite.case
def file_api(r: VersionsRig) -> None:
    def refused(method: str, path: str, status: int, word: bytes, **headers: str) -> None:
        got, _, body = r.gateways[0].request(method, url + path, **headers)
        assert got == status and word in body, (method, path, got, body)

    top, url = r.locked('api'), '/files/s3/api'
    upload(r.a, '/api/d/f', b'held', **{HOLD: 'ON'})
    os.mkdir(top + '/e')
    write(top + '/e/f', 'target')
    for method in 'MOVE', 'COPY':
        refused(method, '/d', 409, b'versioned', Destination=url + '/e', Overwrite='T')
        assert read(top + '/e/f') == 'target'
    refused('MOVE', '/d/f', 403, b'locked', Destination=url + '/g')
    assert r.gateways[0].ask('PUT', url + '/d/f', b'new') == 204 and r.history('api', 'd/f') == [b'new', b'held']
    refused('DELETE', '?recursive', 409, b'versions')
    refused('DELETE', '', 409, b'versions')
    assert r.history('api', 'd/f')[-1] == b'held'


# ---- Object lock ----

def date(days: float) -> str:
    return time.strftime('%Y-%m-%dT%H:%M:%S.250Z', time.gmtime(BEGAN + days * 86400))


def retain(client: Client, path: str, mode: str, days: float, **headers: str) -> Response:
    body = f'<Retention><Mode>{mode}</Mode><RetainUntilDate>{date(days)}</RetainUntilDate></Retention>'
    return on_version(client, 'PUT', path, '', 'retention', body, **headers)


def configure_lock(client: Client, bucket: str, default: str) -> Response:
    rule = default and f'<Rule><DefaultRetention>{default}</DefaultRetention></Rule>'
    body = f'<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>{rule}</ObjectLockConfiguration>'
    return client.request('PUT', '/' + bucket, body.encode(), {'object-lock': ''})


@suite.case
def lock_settings(r: VersionsRig) -> None:
    r.bucket('settings')
    r.a.request('PUT', '/settings', x_amz_bucket_object_lock_enabled='true').expect(409, 'BucketAlreadyOwnedByYou')
    r.a.request('PUT', '/settings/f', **{HOLD: 'ON'}).expect(400, 'InvalidRequest')
    configure_lock(r.a, 'settings', '').expect(409, 'InvalidBucketState')
    set_versioning(r.a, 'settings').expect()
    configure_lock(r.uploader, 'settings', '').expect(*DENIED)
    configure_lock(r.a, 'settings', '<Mode>GOVERNANCE</Mode><Days>1</Days><Year>1</Year>').expect(400, 'MalformedXML')
    configure_lock(r.a, 'settings', f'<Mode>GOVERNANCE</Mode><Days>{1 << 63}</Days>').expect(400, 'InvalidRetentionPeriod')
    configure_lock(r.a, 'settings', '<Mode>GOVERNANCE</Mode><Years>1</Years>').expect()
    assert r.b.request('GET', '/settings', query={'object-lock': ''}).xml.findtext('Rule/DefaultRetention/Years') == '1'
    set_versioning(r.b, 'settings', 'Suspended').expect(409, 'InvalidBucketState')
    for headers in {MODE: 'GOVERNANCE'}, {UNTIL: date(1)}, {MODE: 'GOVERNANCE', UNTIL: date(-1)}, {HOLD: 'on'}, {HOLD + 's': 'ON'}:
        r.b.request('PUT', '/settings/f', **headers).expect(400, 'InvalidArgument')
    r.b.request('PUT', '/settings/f', **{MODE: 'GOVERNANCE', UNTIL: '9999-01-01T00:00:00Z'}).expect(400, 'InvalidRetentionPeriod')
    r.b.request('PUT', '/settings/d/', **{HOLD: 'ON'}).expect(400, 'InvalidRequest')
    assert list_versions(r.a, 'settings') == []
    upload(r.b, '/settings/f')
    assert date(364) < r.a.head('/settings/f')[UNTIL] < date(366)
    configure_lock(r.a, 'settings', '').expect()
    copy = upload(r.b, '/settings/g', x_amz_copy_source='/settings/f')
    on_version(r.a, 'GET', '/settings/g', copy, 'retention').expect(404, 'NoSuchObjectLockConfiguration')


@suite.case
def forms(r: VersionsRig) -> None:
    r.locked('forms')
    signer = Signer(r.key)
    fields = {'bucket': 'forms', 'key': 'f', HOLD: 'ON', 'x-amz-algorithm': 'AWS4-HMAC-SHA256', 'x-amz-credential': signer.credential,
              'x-amz-date': signer.date}
    policy = base64.b64encode(json.dumps({'expiration': date(1), 'conditions': [{k: v} for k, v in fields.items()]}).encode())
    fields.update({'policy': policy.decode(), 'x-amz-signature': hmac.digest(signer.key, policy, 'sha256').hex(), 'file': 'data'})
    body = ''.join(f'--B\r\nContent-Disposition: form-data; name="{k}"\r\n\r\n{v}\r\n' for k, v in fields.items()) + '--B--\r\n'
    version = r.a.send('POST', '/forms', body.encode(), {'Content-Type': 'multipart/form-data; boundary=B'}).expect(204).headers[ID]
    assert on_version(r.b, 'HEAD', '/forms/f', version).expect().headers[HOLD] == 'ON'


@suite.case
def governance(r: VersionsRig) -> None:
    top, path = r.locked('governed'), '/governed/f'
    version = in_parts(r, path, b'data', x_amz_acl='public-read', **{MODE: 'GOVERNANCE', UNTIL: date(2), HOLD: 'ON'})
    assert [r.b.head(path)[name] for name in (MODE, UNTIL, HOLD)] == ['GOVERNANCE', date(2), 'ON']
    assert MODE not in r.b.send('GET', path).expect().headers
    put_setting(r.a, path, 'acl', x_amz_acl='private')
    put_setting(r.a, path, 'tagging', tagging('locked'))
    r.b.send('GET', path).expect(*DENIED)
    assert fails_with(errno.EPERM, write, top + '/f', 'x')

    on_version(r.governor, 'DELETE', path, version, **BYPASS).expect(*DENIED)
    for client, result in (r.uploader, DENIED), (r.a, DENIED), (r.governor, (200,)):
        on_version(client, 'PUT', path, version, 'legal-hold', '<LegalHold><Status>OFF</Status></LegalHold>').expect(*result)
    retain(r.uploader, path, 'GOVERNANCE', 3).expect()
    for client, headers in (r.uploader, BYPASS), (r.a, BYPASS), (r.governor, {}):
        retain(client, path, 'GOVERNANCE', 1, **headers).expect(*DENIED)
        on_version(client, 'PUT', path, version, 'retention', '<Retention/>', **headers).expect(*DENIED)
        assert delete_versions(client, 'governed', [Item('f', 'Version', version)], **headers).findtext('Error/Code') == 'AccessDenied'
    retain(r.governor, path, 'GOVERNANCE', 1, **BYPASS).expect()
    os.unlink(top + '/f')
    assert on_version(r.a, 'GET', path, version, 'retention').xml.findtext('RetainUntilDate') == date(1)
    on_version(r.governor, 'DELETE', path, version, **BYPASS).expect(204)
    assert r.history('governed', 'f') == [None]
    governance_events(r)


def governance_events(r: VersionsRig) -> None:
    """Each override is an event, but a needless bypass is none, and a bulk delete is summarized."""
    def events(words: str) -> list[str]:
        return [line for line in r.cluster.tercet('events').stdout.splitlines() if words in line]

    r.locked('bulk')
    r.a.put('/bulk/unlocked')
    retain(r.governor, '/bulk/unlocked', 'GOVERNANCE', 1, **BYPASS).expect()
    r.a.put('/bulk/unlocked')
    on_version(r.governor, 'DELETE', '/bulk/unlocked', list_versions(r.a, 'bulk')[0].id, **BYPASS).expect(204)
    for i in range(40):
        r.a.put(f'/bulk/{i}', **{MODE: 'GOVERNANCE', UNTIL: date(1)})
    delete_versions(r.governor, 'bulk', [item for item in list_versions(r.a, 'bulk') if item.key != 'unlocked'], **BYPASS)
    wait_until('the summary', lambda: events('similar events omitted'))
    assert len(events('in /s3/bulk')) < 20 and not events('unlocked')
    for words in 'legal hold of /s3/governed/f', 'retention of /s3/governed/f', 'version of f in /s3/governed for user governor':
        assert len(events(words)) == 1, (words, events('command'))


@suite.case
def compliance(r: VersionsRig) -> None:
    def refused(code: str) -> None:
        for method, query in ('PUT', {}), ('POST', {'uploads': ''}):
            response = r.a.request(method, path, query=query, **{MODE: 'COMPLIANCE', UNTIL: date(20)})
            assert b'tercet lock policy' in response.expect(400, code).body

    top, path = r.locked('compliant'), '/compliant/f'
    refused('InvalidRequest')
    r.cluster.tercet('lock', 'policy', '--max=10d')
    refused('InvalidRetentionPeriod')
    write(top + '/f', 'from a mount')
    version = retain(r.a, path, 'COMPLIANCE', 2).expect().headers[ID]
    retain(r.governor, path, 'COMPLIANCE', 1, **BYPASS).expect(*DENIED)
    retain(r.governor, path, 'GOVERNANCE', 3, **BYPASS).expect(*DENIED)
    mark_deleted(r.b, path)
    on_version(r.governor, 'DELETE', path, version, **BYPASS).expect(*DENIED)
    assert r.history('compliant', 'f') == [None, b'from a mount']


def main() -> None:
    need_fuse()
    os.umask(0o022)
    with Cluster(1, 3, cluster_conf='pg_count=64') as c:
        rig = VersionsRig(c.start())
        for case in suite.chosen(states, markers, old_versions, mounts, downloads, listings, races, unsigned, upload_role, quota, file_api,
                                 dates, obstacles, trash, paging, reserved, lock_settings, forms, governance, compliance):
            print(case.__name__, flush=True)
            case(rig)


if __name__ == '__main__':
    main()
