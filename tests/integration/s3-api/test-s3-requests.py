#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests the unusual forms of S3 requests that applications send, and that what a URL's signature covers is enforced."""
import base64
import hashlib
import hmac

import suite
from cluster import Cluster, need_fuse
from s3 import Client, Rig, crc32

suite.declare('ram')


@suite.case
def signed_length(r: Rig) -> None:
    r.bucket('sized')
    for query in {}, {'uploadId': r.a.create_upload('/sized/f'), 'partNumber': 1}:
        url, _, headers = r.a.prepare('PUT', '/sized/f', query=query, form='UNSIGNED-PAYLOAD', content_length='10')
        for size in 10, 9, 11, 100000:
            response = r.a.send('PUT', url, b'%x\r\n%s\r\n0\r\n\r\n' % (size, bytes(size)), {**headers, 'Transfer-Encoding': 'chunked'})
            response.expect(*(() if size == 10 else (400, 'IncompleteBody')))
            assert response.headers['Connection'] == 'close' and r.b.get('/sized/f') == bytes(10)


@suite.case
def leading_slash(r: Rig) -> None:
    a = r.a
    r.bucket('slash')
    a.request('DELETE', '/slash//').expect(204)  # This names a key, and not the bucket.
    a.put('/slash//d/a', b'a')
    a.put('/slash///d/b', x_amz_copy_source='/slash//d/a')
    a.request('PUT', '/slash/d/a', x_amz_copy_source='/slash//d/a').expect(400, 'InvalidRequest')
    upload = a.create_upload('/slash//d/c')
    a.complete('/slash//d/c', upload, {1: a.put_part('/slash/d/c', upload, 1, b'c')}).expect()
    assert a.keys('slash') == ['d/a', 'd/b', 'd/c'] and a.get('/slash//d/b') == b'a'
    a.request('PUT', '/slash', b'{"Statement": [{"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", '
              b'"Resource": ["arn:aws:s3:::slash/d/a", "arn:aws:s3:::slash/*/d/b"]}]}', {'policy': ''}).expect(204)
    a.send('GET', '/slash//d/a').expect()
    a.send('GET', '/slash//d/b').expect(403, 'AccessDenied')
    a.delete('/slash//d/a')
    assert a.delete_many('slash', ['/d/b']).findtext('Deleted/Key') == '/d/b' and a.keys('slash') == ['d/c']


@suite.case
def parameters(r: Rig) -> None:
    a = r.a
    r.bucket('query')
    a.put('/query/f', b'kept', query={'x-user': '7', 'x-id': ''}, x_amz_checksum_algorithm='sha256')
    for query in {'x-user': '7'}, {'versionId': ''}, {'1700000000': ''}:
        assert a.send('GET', a.presign('GET', '/query/f', query=query)).expect().body == b'kept'
    a.request('GET', '/', query={'bucket-region': 'us-east-1'}).expect()
    for method, query in (('PUT', {'partNumber': 1}), ('PUT', {'versionId': 'null'}), ('PUT', {'Tagging': 'true'}), ('PUT', {'new': ''}),
                          ('DELETE', {'acl': 'true'}), ('DELETE', {'uploadid': '1'}), ('GET', {'torrent': ''})):
        a.request(method, '/query/f', query=query).expect(501, 'NotImplemented')
    assert a.get('/query/f') == b'kept'


@suite.case
def headers_in_the_query(r: Rig) -> None:
    a = r.a
    r.bucket('hoisted')
    stored = {'Content-Type': 'image/png', 'Cache-Control': 'max-age=60', 'Content-Disposition': 'attachment'}
    url = a.presign('PUT', '/hoisted/f', query={**stored, 'x-amz-checksum-crc32': crc32(b'')})
    a.send('PUT', url, b'data', {'Content-Type': 'text/html'}).expect()
    assert {name: a.head('/hoisted/f')[name] for name in stored} == stored
    md5, sha256 = (base64.b64encode(hashlib.new(name, b'data').digest()).decode() for name in ('md5', 'sha256'))
    for name, value, code in (('Content-MD5', md5, 'BadDigest'), ('x-amz-checksum-sha256', sha256, 'BadDigest'),
                              ('Content-Length', '4', 'IncompleteBody')):
        url = a.presign('PUT', '/hoisted/f', query={name: value})
        a.send('PUT', url, b'data').expect()
        a.send('PUT', url, b'other').expect(400, code)
    a.send('PUT', a.presign('PUT', '/hoisted/f', query={'If-None-Match': '*'}), b'other').expect(412, 'PreconditionFailed')
    assert a.get('/hoisted/f') == b'data'


@suite.case
def error_documents(r: Rig) -> None:
    r.bucket('errors')
    xml = r.a.request('GET', '/errors/a<b').expect(404, 'NoSuchKey').xml
    assert [xml.findtext(name) for name in ('BucketName', 'Key', 'Resource')] == ['errors', 'a<b', '/errors/a%3Cb']
    assert r.a.request('GET', '/errors/\1').expect(404, 'NoSuchKey').xml.find('Key') is None
    r.a.send('GET', '/errors/%').expect(400, 'InvalidURI')


@suite.case
def script_hosts(r: Rig) -> None:
    r.bucket('site')
    r.a.put('/site/index.html', b'<script></script>', content_type='text/html', x_amz_acl='public-read')
    for host, path, sandboxed in ('site.localhost', '/index.html', False), ('localhost', '/site/index.html', True):
        headers = Client(r.gateways[0], r.key, host).send('GET', path).expect().headers
        assert ('Content-Security-Policy' in headers) == sandboxed, host


@suite.case
def form_policy(r: Rig) -> None:
    r.bucket('form')
    policy = base64.b64encode(b'{"expiration": "2200-01-01T00:00:00Z", "conditions": [{"bucket": "form"}, {"key": "/a\\",]"},\n]}')
    fields = {b'key': b'/a",]', b'AWSAccessKeyId': r.key.id.encode(), b'policy': policy,
              b'signature': base64.b64encode(hmac.digest(r.key.secret.encode(), policy, 'sha1')), b'file': b'data'}
    body = b''.join(b'--b\r\nContent-Disposition: form-data; name="%s"\r\n\r\n%s\r\n' % field for field in fields.items()) + b'--b--\r\n'
    r.a.send('POST', '/form', body, {'Content-Type': 'multipart/form-data; boundary=b'}).expect(204)
    assert r.a.keys('form') == ['a",]']


@suite.case
def parts_above_the_quota(r: Rig) -> None:
    r.cluster.tercet('quota', 'set', r.bucket('quota'), '--bytes=7M')
    upload, data = r.a.create_upload('/quota/f'), bytes(5 << 20)
    r.a.put_part('/quota/f', upload, 1, data)
    first = r.a.put_part('/quota/f', upload, 1, data)  # A part that is sent again counts once.
    r.a.request('PUT', '/quota/f', data, {'uploadId': upload, 'partNumber': 2}).expect(403, 'QuotaExceeded')
    r.b.request('PUT', '/quota/f', data * 2, {'uploadId': upload, 'partNumber': 2}).expect(403, 'QuotaExceeded')
    r.a.complete('/quota/f', upload, {1: first, 2: r.a.put_part('/quota/f', upload, 2, b'end')}).expect()


CASES = [
    signed_length,
    leading_slash,
    parameters,
    headers_in_the_query,
    error_documents,
    script_hosts,
    form_policy,
    parts_above_the_quota,
]


def main() -> None:
    need_fuse()
    with Cluster(1, 3, cluster_conf='pg_count=16') as c:
        rig = Rig(c.start(), '--s3-public-dir=/s3', '--s3-script-hosts=site.localhost')
        for case in suite.chosen(*CASES):
            print(case.__name__, flush=True)
            case(rig)


if __name__ == '__main__':
    main()
