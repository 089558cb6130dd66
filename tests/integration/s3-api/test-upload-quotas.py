#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Unfinished multipart and tus uploads are held to the quotas of their destinations, at all gateways together."""
import base64
import glob
import os
import shutil
import time
from concurrent.futures import ThreadPoolExecutor

import suite
from cluster import Cluster, need_fuse, wait_until
from s3 import Client, Rig

suite.declare('ram')

PART = bytes(64 << 10)
TUS = {'Tus_Resumable': '1.0.0'}


def limit(r: Rig, path: str, parts: int) -> str:
    r.cluster.tercet('quota', 'set', path, f'--bytes={parts * len(PART)}')
    return path


def reserved(r: Rig, quota: str) -> list[str]:
    return glob.glob(f'{r.mount}/.tercet/reserved/{os.stat(quota).st_ino:016x}/*/*')


class Multipart:
    def __init__(self, client: Client, path: str) -> None:
        self.client, self.path, self.id = client, path, client.create_upload(path)
        self.query, self.etag = {'uploadId': self.id, 'partNumber': 1}, None

    def send(self, data: bytes = PART, **headers: str) -> bool:
        """Returns whether the quota has accepted the part."""
        response = self.client.request('PUT', self.path, data, self.query, **headers)
        if response.code == 'QuotaExceeded':
            return False
        self.etag = response.expect().headers['ETag'] or response.xml.findtext('ETag')
        return True

    def complete(self, client: Client) -> None:
        client.complete(self.path, self.id, {1: self.etag}).expect()

    def abort(self, client: Client) -> None:
        client.request('DELETE', self.path, query={'uploadId': self.id}).expect(204)


def tus_create(r: Rig, path: str, length: int, status: int = 201) -> str:
    metadata = 'path ' + base64.b64encode(b's3' + path.encode()).decode()
    answer = r.gateways[0].request('POST', '/uploads', Upload_Length=str(length), Upload_Metadata=metadata, **TUS)
    assert answer[0] == status, answer
    return answer[1]['Location']


def tus_send(r: Rig, url: str, offset: int, data: bytes) -> int:
    return r.gateways[1].ask('PATCH', url, data, Upload_Offset=str(offset), Content_Type='application/offset+octet-stream', **TUS)


@suite.case
def many_uploads(r: Rig) -> None:
    top = limit(r, r.bucket('many'), 4)
    r.a.put('/many/object', PART)
    uploads = [Multipart(r.clients[i % 2], f'/many/d/{i}') for i in range(5)]
    assert [u.send() for u in uploads[:4]] == [True, True, True, False]
    r.gateways[0].kill()
    r.gateways[0].start_serving(r.key)
    r.a.local.__dict__.clear()
    assert not uploads[4].send(b'', x_amz_copy_source='/many/object')
    url, _, headers = r.a.prepare('PUT', uploads[4].path, query=uploads[4].query, form='UNSIGNED-PAYLOAD')
    r.a.send('PUT', url, iter([PART]), headers).expect(403, 'QuotaExceeded')  # Its length is not announced.
    assert uploads[0].send()  # A part that is sent again counts once.
    uploads[0].abort(r.b)
    assert uploads[3].send()
    for u in uploads[1:4]:  # The first is completed by copying, and the last fills the quota exactly.
        u.complete(r.a if u is uploads[1] else r.b)
        assert r.a.get(u.path) == PART
    uploads[4].abort(r.a)
    assert reserved(r, top) == []
    assert '.tercet' not in r.cluster.tercet('trash', 'list', r.mount).stdout


@suite.case
def at_once(r: Rig) -> None:
    limit(r, r.bucket('racing'), 4)
    uploads = [Multipart(r.clients[i % 2], f'/racing/{i}') for i in range(12)]
    with ThreadPoolExecutor(len(uploads)) as pool:
        accepted = [u for u, ok in zip(uploads, pool.map(Multipart.send, uploads), strict=True) if ok]
    assert len(accepted) <= 4
    for u in uploads:  # Requests that refused each other have left nothing behind.
        if len(accepted) < 4 and u not in accepted:
            assert u.send()
            accepted.append(u)
    assert not Multipart(r.a, '/racing/more').send()


@suite.case
def broken_part(r: Rig) -> None:
    """Its data can stay in the upload's data file."""
    limit(r, r.bucket('broken'), 1)
    first = Multipart(r.a, '/broken/first')
    r.a.request('PUT', first.path, PART, first.query, content_md5=base64.b64encode(bytes(16)).decode()).expect(400, 'BadDigest')
    assert not Multipart(r.b, '/broken/second').send()
    assert first.send()


@suite.case
def overwrites(r: Rig) -> None:
    """Each object that will be replaced makes room once."""
    top = limit(r, r.bucket('full'), 2)
    for key in 'ab':
        r.a.put('/full/' + key, PART)
    uploads = [Multipart(r.a, '/full/' + key) for key in 'aba']
    assert [u.send() for u in uploads] == [True, True, False]
    for u in uploads[:2]:
        u.complete(r.a)
    uploads[2].abort(r.a)
    assert reserved(r, top) == [] and not Multipart(r.a, '/full/c').send()


@suite.case
def nested_quotas(r: Rig) -> None:
    top = limit(r, r.bucket('nested'), 3)
    for name in 'ab':
        os.mkdir(f'{top}/{name}')
        limit(r, f'{top}/{name}', 2)
    assert [Multipart(r.a, f'/nested/{name}/x/{i}').send() for i, name in enumerate('aaabb')] == [True, True, False, True, False]


@suite.case
def file_limit(r: Rig) -> None:
    r.cluster.tercet('quota', 'set', r.bucket('files'), '--files=2')
    first, url = Multipart(r.a, '/files/a'), tus_create(r, '/files/b', 1)
    before = sorted(glob.glob(r.mount + '/.tercet/s3/*'))
    r.b.request('POST', '/files/c', query={'uploads': ''}).expect(403, 'QuotaExceeded')
    tus_create(r, '/files/c', 1, 507)
    assert sorted(glob.glob(r.mount + '/.tercet/s3/*')) == before
    assert first.send() and tus_send(r, url, 0, b'x') == 204
    first.complete(r.b)


@suite.case
def unreleased(r: Rig) -> None:
    """An upload expires, or ends at a gateway of 0.4.0, which only deletes its directory."""
    top = limit(r, r.bucket('stale'), 1)
    first, second = Multipart(r.a, '/stale/first'), Multipart(r.a, '/stale/second')
    assert first.send()
    shutil.rmtree(f'{r.mount}/.tercet/s3/{first.id}')
    assert second.send()
    os.utime(f'{r.mount}/.tercet/s3/{second.id}', (0, time.time() - 8 * 86400))
    os.unlink(f'{r.mount}/.tercet/upload/' + os.path.basename(tus_create(r, '/stale/third', 1)))
    assert len(reserved(r, top)) == 2
    r.gateways[1].kill()
    r.gateways[1].start_serving(r.key)
    r.b.local.__dict__.clear()
    wait_until('the sweep', lambda: reserved(r, top) == [], 60)


@suite.case
def tus(r: Rig) -> None:
    top = limit(r, r.bucket('tus'), 3)
    assert (multipart := Multipart(r.a, '/tus/multipart')).send()
    urls = [tus_create(r, f'/tus/d/{i}', len(PART)) for i in range(3)]
    assert [tus_send(r, url, 0, PART[1:]) for url in urls] == [204, 204, 507]
    assert r.gateways[0].ask('DELETE', urls[0], **TUS) == 204
    assert [tus_send(r, urls[2], 0, PART), tus_send(r, urls[1], len(PART) - 1, PART[:1])] == [204, 204]
    multipart.complete(r.a)
    assert tus_send(r, tus_create(r, '/tus/d/1', len(PART)), 0, PART) == 204  # It replaces a file under a full quota.
    assert reserved(r, top) == [] and r.a.get('/tus/d/1') == r.a.get('/tus/d/2') == PART


@suite.case
def long_tus_upload(r: Rig) -> None:
    """It counts in pieces of 32 MiB, so one that is abandoned early does not hold its whole length."""
    r.cluster.tercet('quota', 'set', r.bucket('long'), '--bytes=40M')
    url = tus_create(r, '/long/f', 1 << 30)
    assert tus_send(r, url, 0, b'x') == 204 and Multipart(r.a, '/long/g').send()
    assert tus_send(r, url, 1, bytes(33 << 20)) == 507
    assert r.gateways[0].request('HEAD', url, **TUS)[1]['Upload-Offset'] == str(32 << 20)
    assert r.gateways[0].ask('DELETE', url, **TUS) == 204


@suite.case
def root_quota(r: Rig) -> None:
    """It counts the parts themselves, so their reservations must not count as much again."""
    data = bytes(4 << 20)
    r.cluster.tercet('quota', 'set', r.bucket('root'), '--bytes=4M')
    used = sum(os.stat(f'{top}/{name}').st_size for top, _, names in os.walk(r.mount) for name in names)
    r.cluster.tercet('quota', 'set', r.mount, f'--bytes={used + (5 << 20)}')
    upload = Multipart(r.a, '/root/f')
    assert upload.send(data)
    upload.complete(r.a)
    r.cluster.tercet('quota', 'remove', r.mount)


def main() -> None:
    need_fuse()
    with Cluster(1, 3, cluster_conf='pg_count=16') as c:
        rig = Rig(c.start())
        for case in suite.chosen(many_uploads, at_once, broken_part, overwrites, nested_quotas, file_limit, unreleased, tus,
                                 long_tus_upload, root_quota):
            print(case.__name__, flush=True)
            case(rig)


if __name__ == '__main__':
    main()
