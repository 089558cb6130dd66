#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests that an S3 key with the role upload can destroy nothing, and how keys get and lose the governance right."""
import base64
import json
import subprocess

import suite
from cluster import Cluster, need_fuse, program
from s3 import Client, Rig, make_key, users_file

suite.declare('ram')

DENIED = 403, 'AccessDenied'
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


def main() -> None:
    need_fuse()
    with Cluster(1, 3, cluster_conf='pg_count=16') as c:
        key = make_key(c, 'uploader', '--role=upload', '--directory=/s3')
        rig = Rig(c.start())
        for case in suite.chosen(editing_keys, settings, unversioned, uploads_of_others):
            print(case.__name__, flush=True)
            case(rig, Client(rig.gateways[0], key))


if __name__ == '__main__':
    main()
