#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests that an S3 key with the role upload can neither destroy nor publish anything, and how keys get and lose the governance right."""
import base64
import json
import subprocess
import time
from datetime import UTC, datetime

import suite
from cluster import Cluster, need_fuse, program, wait_until
from s3 import Client, Rig, make_key, users_file
from s3_settings import PUBLIC_DIR, put_setting

suite.declare('ram')

DENIED = 403, 'AccessDenied'
UNTIL = 'x-amz-object-lock-retain-until-date'
TAGS = b'<Tag><Key>expire</Key><Value>now</Value></Tag>'


@suite.case
def editing_keys(r: Rig, _: Client) -> None:
    def gateway(*args: str) -> subprocess.CompletedProcess:
        return subprocess.run([program('tercet'), 'gateway', *args, '--users=' + users_file(r.cluster)], capture_output=True, timeout=60)

    for options, status, role, governance in (
            ('--role=write --governance', 0, 'write', True), ('--keep-secret --buckets=a', 0, 'write', True),
            ('--no-governance', 0, 'write', None), ('--governance', 0, 'write', True), ('--role=upload', 0, 'upload', None),
            ('--governance', 2, 'upload', None), ('--all-buckets', 0, 'upload', None)):
        assert gateway('s3key', 'edited', *options.split()).returncode == status, options
        key, = (u for u in json.loads(gateway('list', '--json').stdout) if u['name'] == 'edited')
        assert (key['role'], key.get('governance')) == (role, governance), (options, key)
    assert b'only an S3 key' in gateway('token', 'script', '--role=upload').stderr


@suite.case
def settings(r: Rig, uploader: Client) -> None:
    r.bucket('settings')
    uploader.request('PUT', '/settings').expect()
    uploader.request('PUT', '/settings', b'<CreateBucketConfiguration><Tags>%s</Tags></CreateBucketConfiguration>' % TAGS).expect(*DENIED)
    uploader.request('PUT', '/another').expect(*DENIED)
    uploader.request('DELETE', '/settings').expect(*DENIED)
    uploader.put('/settings/f')
    for method, path, names in (('PUT', '/settings', 'acl cors lifecycle policy publicAccessBlock tagging'),
                                ('DELETE', '/settings', 'cors lifecycle policy publicAccessBlock tagging'),
                                ('PUT', '/settings/f', 'acl tagging'), ('DELETE', '/settings/f', 'tagging')):
        for name in names.split():
            uploader.request(method, path, query={name: ''}).expect(*DENIED)
    basic = 'Basic ' + base64.b64encode(':'.join(uploader.key).encode()).decode()
    assert r.gateways[0].ask('DELETE', '/files/settings/f', Authorization=basic) == 401


@suite.case
def unversioned(r: Rig, uploader: Client) -> None:
    r.bucket('plain')
    upload = uploader.create_upload('/plain/f')
    parts = {1: uploader.put_part('/plain/f', upload, 1, b'part')}
    url, body, headers = uploader.prepare('PUT', '/plain/f', b'late', content_length='4', expect='100-continue')
    late = uploader.connect()
    late.request('PUT', url, None, headers)
    assert b' 100 ' in late.sock.recv(100)
    r.b.put('/plain/f', b'kept')
    late.send(body)
    assert late.getresponse().status == 403
    uploader.complete('/plain/f', upload, parts).expect(*DENIED)
    uploader.request('DELETE', '/plain/f', query={'uploadId': upload}).expect(204)
    uploader.put('/plain/copy', x_amz_copy_source='/plain/f')
    for source in '/plain/f', '/plain/copy':
        uploader.request('PUT', '/plain/f', x_amz_copy_source=source, x_amz_metadata_directive='REPLACE').expect(*DENIED)
    for method in 'PUT', 'DELETE':
        uploader.request(method, '/plain/f').expect(*DENIED)
    assert uploader.delete_many('plain', ['f']).findtext('Error/Code') == 'AccessDenied' and uploader.get('/plain/f') == b'kept'


@suite.case
def uploads_of_others(r: Rig, uploader: Client) -> None:
    r.bucket('parts')
    upload = r.a.create_upload('/parts/f')
    parts = {1: r.a.put_part('/parts/f', upload, 1, b'part')}
    uploader.request('PUT', '/parts/f', b'x', {'uploadId': upload, 'partNumber': 1}).expect(*DENIED)
    uploader.request('DELETE', '/parts/f', query={'uploadId': upload}).expect(*DENIED)
    uploader.complete('/parts/f', upload, parts).expect(*DENIED)
    r.a.complete('/parts/f', upload, parts).expect()


def retention(mode: str, days: float) -> dict[str, str]:
    until = datetime.fromtimestamp(time.time() + days * 86400, UTC).strftime('%Y-%m-%dT%H:%M:%S.000Z')
    return {'x_amz_object_lock_mode': mode, 'x_amz_object_lock_retain_until_date': until}


def locked_bucket(r: Rig, name: str, mode: str) -> None:
    r.cluster.tercet('lock', 'policy', '--max=90d')
    r.a.put('/' + name, x_amz_bucket_object_lock_enabled='true')
    r.a.put(f'/{name}/unlocked')
    put_setting(r.a, '/' + name, 'object-lock', '<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule>'
                f'<DefaultRetention><Mode>{mode}</Mode><Days>30</Days></DefaultRetention></Rule></ObjectLockConfiguration>')


@suite.case
def headers(r: Rig, uploader: Client) -> None:
    """No way of uploading can do what the separate operation may not."""
    locked_bucket(r, 'vault', 'COMPLIANCE')
    r.a.put('/vault/tagged', x_amz_tagging='expire=now')
    copy = {'x_amz_copy_source': '/vault/unlocked', 'x_amz_tagging_directive': 'REPLACE'}
    for asked in ({'x_amz_acl': 'public-read'}, {'x_amz_tagging': 'expire=now'}, {'x_amz_object_lock_legal_hold': 'ON'},
                  retention('GOVERNANCE', 60), retention('COMPLIANCE', 29)):
        uploader.request('PUT', '/vault/f', b'x', **asked).expect(*DENIED)
        uploader.request('PUT', '/vault/f', **copy, **asked).expect(*DENIED)
        uploader.request('POST', '/vault/f', query={'uploads': ''}, **asked).expect(*DENIED)
        query = {name.replace('_', '-'): value for name, value in asked.items()}
        uploader.send('PUT', uploader.presign('PUT', '/vault/f', query=query), b'x').expect(*DENIED)
    uploader.request('PUT', '/vault', x_amz_acl='public-read').expect(*DENIED)
    uploader.request('PUT', '/vault/dir/', x_amz_acl='public-read').expect(*DENIED)
    uploader.request('PUT', '/vault/f', x_amz_copy_source='/vault/tagged').expect(*DENIED)
    assert r.b.keys('vault') == ['tagged', 'unlocked']

    uploader.put('/vault/f', x_amz_copy_source='/vault/tagged', x_amz_tagging_directive='REPLACE')
    uploader.put('/vault/f', x_amz_acl='private', x_amz_tagging='', x_amz_object_lock_legal_hold='OFF')
    longer = retention('COMPLIANCE', 60)
    uploader.put('/vault/f', **longer)
    assert r.b.head('/vault/f')[UNTIL] == longer['x_amz_object_lock_retain_until_date']
    default = retention('COMPLIANCE', 30)['x_amz_object_lock_retain_until_date']
    uploader.put('/vault/slow-clock', **retention('COMPLIANCE', 29.995))
    assert r.b.head('/vault/slow-clock')[UNTIL] >= default


@suite.case
def earlier_uploads(r: Rig, _: Client) -> None:
    """A multipart upload was created while its key had the role write."""
    locked_bucket(r, 'demoted', 'GOVERNANCE')
    client = Client(r.gateways[0], make_key(r.cluster, 'demoted', '--role=write', '--directory=/s3'))
    wait_until('the key is accepted', lambda: client.request('GET', '/').status == 200)
    uploads = [client.create_upload('/demoted/f', **asked) for asked in (
        {'x_amz_acl': 'public-read'}, {'x_amz_tagging': 'a=b'}, {'x_amz_object_lock_legal_hold': 'ON'}, retention('GOVERNANCE', 1))]
    client = Client(r.gateways[0], make_key(r.cluster, 'demoted', '--role=upload'))
    wait_until('the role has changed', lambda: client.request('GET', '/').status == 200)
    default = retention('GOVERNANCE', 30)['x_amz_object_lock_retain_until_date']
    results = [client.complete('/demoted/f', upload, {1: client.put_part('/demoted/f', upload, 1, b'x')}).code for upload in uploads]
    assert results == ['AccessDenied'] * 3 + [None] and r.b.head('/demoted/f')[UNTIL] >= default, results


@suite.case
def retentions(r: Rig, uploader: Client) -> None:
    def put(path: str, mode: str, days: float) -> int:
        body = '<Retention><Mode>%s</Mode><RetainUntilDate>%s</RetainUntilDate></Retention>' % tuple(retention(mode, days).values())
        return uploader.request('PUT', path, body.encode(), {'retention': ''}).status

    locked_bucket(r, 'dates', 'COMPLIANCE')
    assert [put('/dates/unlocked', *asked) for asked in (('GOVERNANCE', 60), ('COMPLIANCE', 1), ('COMPLIANCE', 30))] == [403, 403, 200]
    r.a.put('/dates/short', **retention('GOVERNANCE', 1))
    assert put('/dates/short', 'GOVERNANCE', 2) == 200
    for client in r.a, uploader:  # A default retention has a finer resolution than S3's dates.
        client.put('/dates/f')
        shown = client.request('GET', '/dates/f', query={'retention': ''}).expect().body
        client.request('PUT', '/dates/f', shown, {'retention': ''}).expect()
        assert client.request('GET', '/dates/f', query={'retention': ''}).body == shown


def main() -> None:
    need_fuse()
    with Cluster(1, 3, cluster_conf='pg_count=16') as c:
        key = make_key(c, 'uploader', '--role=upload', '--directory=/s3')
        rig = Rig(c.start(), PUBLIC_DIR)
        for case in suite.chosen(editing_keys, settings, unversioned, uploads_of_others, headers, earlier_uploads, retentions):
            print(case.__name__, flush=True)
            case(rig, Client(rig.gateways[0], key))


if __name__ == '__main__':
    main()
