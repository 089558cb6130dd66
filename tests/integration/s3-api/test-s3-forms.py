#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests uploads from POST forms, and signature version 2 in headers and presigned URLs."""
import base64, contextlib, hashlib, hmac, json, os, random, socket, time
from email.utils import formatdate
from urllib.parse import quote, urlencode

import suite
from cluster import Cluster, need_fuse, wait_until
from gateway import send_last
from s3 import SIGNED_CHUNKS, Key, Rig, Signer, crc32, make_key, sha256

suite.declare('sanitized ram')

MIB = 1 << 20
NOISE = random.Random(1).randbytes(5 * MIB) + b'\r\n--boundar\r\n-'
FORM = {'Content-Type': 'multipart/form-data; boundary=boundary'}
END = b'--boundary--\r\n'


def sign_v2(key, text):
    return base64.b64encode(hmac.digest(key.secret.encode(), text.encode(), 'sha1')).decode()


def signed(key, bucket, fields, *conditions, version=4, lifetime=3600, exact=True):
    """Adds a policy and its signature to the fields. With `exact`, the policy also requires the value of each."""
    signer = Signer(key)
    own = {'x-amz-algorithm': 'AWS4-HMAC-SHA256', 'x-amz-credential': signer.credential, 'x-amz-date': signer.date} if version == 4 else {}
    required = [{name: value} for name, value in {'bucket': bucket, **own, **(fields if exact else {})}.items()]
    expiration = time.strftime('%Y-%m-%dT%H:%M:%S.000Z', time.gmtime(time.time() + lifetime))
    policy = base64.b64encode(json.dumps({'expiration': expiration, 'conditions': [*required, *conditions]}).encode()).decode()
    if version == 2:
        return {**fields, 'AWSAccessKeyId': key.id, 'policy': policy, 'signature': sign_v2(key, policy)}
    return {**fields, **own, 'Policy': policy, 'X-Amz-Signature': hmac.digest(signer.key, policy.encode(), 'sha256').hex()}


def part(name, data, more=''):
    return ('--boundary\r\nContent-Disposition: form-data; name="%s"%s\r\n\r\n' % (name, more)).encode() + data + b'\r\n'


def encode(fields, data=b'data', filename='f', end=END):
    return b''.join(part(name, value.encode()) for name, value in fields.items()) + part('file', data, '; filename="%s"' % filename) + end


def post(client, path, fields, *args, headers=None, **options):
    return client.send('POST', path, encode(fields, *args, **options), {**FORM, **(headers or {})})


def post_head(client, length):
    return ('POST /kept HTTP/1.1\r\nHost: %s\r\nContent-Type: %s\r\nContent-Length: %d\r\n\r\n' % (
        client.host, *FORM.values(), length)).encode()


@suite.case
def role_upload(r):
    r.bucket('role')
    key = make_key(r.cluster, 'uploader', '--role=upload', '--directory=/s3')
    wait_until('the key is accepted', lambda: post(r.a, '/role', signed(key, 'role', {'key': 'plain'})).status == 204)
    for fields in {'acl': 'public-read'}, {'tagging': '<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>'}:
        assert b'role upload' in post(r.a, '/role', signed(key, 'role', {'key': 'f', **fields})).expect(403, 'AccessDenied').body
    assert r.b.keys('role') == ['plain']


@suite.case
def uploads(r):
    r.bucket('forms')
    for version in (2, 4):
        for data in (b'', b'x', NOISE):
            fields = signed(r.key, 'forms', {'key': 'a b/é'}, ['content-length-range', len(data), len(data)], version=version)
            headers = post(r.a, '/forms', fields, data, end=part('submit', b'Upload') + END).expect(204).headers
            assert r.b.get('/forms/a b/é') == data and headers['ETag'] == '"%s"' % hashlib.md5(data).hexdigest()
            assert headers['Location'] == 'http://%s/forms/a%%20b/%%C3%%A9' % r.a.host

    stored = {'Content-Type': 'image/png', 'Cache-Control': 'no-store', 'x-amz-meta-a': 'b', 'x-amz-checksum-crc32': crc32(b'data')}
    fields = signed(r.key, 'forms', {'key': 'stored', 'acl': 'private', **stored})
    post(r.a, '/forms', fields, headers={'x-amz-meta-unsigned': '1', 'Content-Language': 'de', 'x-amz-acl': 'public-read'}).expect(204)
    headers = r.b.head('/forms/stored', x_amz_checksum_mode='ENABLED')
    assert {k: headers[k] for k in stored} == stored and 'x-amz-meta-unsigned' not in headers and 'Content-Language' not in headers
    assert b'AllUsers' not in r.b.request('GET', '/forms/stored', query={'acl': ''}).expect().body

    fields = signed(r.key, 'forms', {'key': 'in/${filename}', 'success_action_status': '201'}, ['starts-with', '$key', 'in/'],
                    {'success_action_status': '201'}, exact=False)
    host = 'forms.localhost:%d' % r.gateways[0].s3_port
    xml = post(r.a, '/', fields, filename='C:\\dir\\<a&b>.txt', headers={'host': host}).expect(201).xml
    assert [e.text for e in xml][:3] == ['http://%s/in/%%3Ca%%26b%%3E.txt' % host, 'forms', 'in/<a&b>.txt']
    assert r.b.get('/forms/in/<a&b>.txt') == b'data'

    fields = signed(r.key, 'forms', {'key': 'a&b', 'success_action_redirect': 'https://app.test/é?x=\r\nSet-Cookie: a#top'})
    headers = post(r.a, '/forms', fields).expect(303).headers
    assert headers['Location'] == 'https://app.test/%C3%A9?x=%0D%0ASet-Cookie:%20a&bucket=forms&key=a%26b&etag=' + quote(
        headers['ETag']) + '#top'


@suite.case
def refusals(r):
    top, a = r.bucket('kept'), r.a
    r.bucket('second')
    a.put('/kept/f', b'intact')
    plain = {'key': 'f'}
    for version in (2, 4):
        good = signed(r.key, 'kept', plain, version=version)
        post(a, '/second', good).expect(403, 'AccessDenied')
        post(a, '/second', {**good, 'bucket': 'kept'}).expect(403, 'AccessDenied')
        assert b'field: key' in post(a, '/kept', {**good, 'key': 'g'}).expect(403, 'AccessDenied').body
        assert b'field: acl' in post(a, '/kept', {**good, 'acl': 'public-read'}).expect(403, 'AccessDenied').body
        post(a, '/kept', {**good, 'KEY': 'g'}).expect(400, 'InvalidArgument')
        post(a, '/kept', signed(r.key, 'kept', plain, version=version, lifetime=-1)).expect(403, 'AccessDenied')
        post(a, '/kept', signed(Key(r.key.id, 'wrong'), 'kept', plain, version=version)).expect(403, 'SignatureDoesNotMatch')
    post(a, '/kept', plain).expect(403, 'AccessDenied')
    post(a, '/kept', signed(r.reader, 'kept', plain)).expect(403, 'AccessDenied')
    post(a, '/kept', signed(r.other, 'kept', plain)).expect(404, 'NoSuchBucket')
    post(a, '/kept', signed(Key('nobody', 'x'), 'kept', plain)).expect(403, 'InvalidAccessKeyId')
    post(a, '/kept?uploads', good).expect(501, 'NotImplemented')
    post(a, '/kept', good, headers={'If-None-Match': '*'}).expect(412, 'PreconditionFailed')
    post(a, '/kept', good, end=part('file', b'again') + END).expect(400, 'IncorrectNumberOfFilesInPostRequest')
    post(a, '/kept', {**good, 'x-ignore-a': 'a' * 70000}).expect(400, 'MaxPostPreDataLengthExceededError')
    for name, value, status, code in (
            ('key', 'in/../../second/f', 400, 'InvalidArgument'), ('key', '', 400, 'InvalidArgument'),
            ('key', 'd/', 400, 'InvalidArgument'), ('x-amz-meta-a', 'a\r\nb: c', 400, 'InvalidArgument'),
            ('success_action_redirect', 'javascript:1', 400, 'InvalidArgument'), ('tagging', '<Tagging>', 400, 'MalformedXML'),
            ('x-amz-checksum-crc32', crc32(b'other'), 400, 'BadDigest'), ('Content-MD5', 'A' * 22 + '==', 400, 'BadDigest'),
            ('x-amz-server-side-encryption', 'AES256', 501, 'NotImplemented')):
        post(a, '/kept', signed(r.key, 'kept', {**plain, name: value})).expect(status, code)

    ranged = signed(r.key, 'kept', plain, ['content-length-range', 2, MIB])
    post(a, '/kept', ranged, b'x').expect(400, 'EntityTooSmall')
    post(a, '/kept', ranged, NOISE[:MIB + 1]).expect(400, 'EntityTooLarge')
    a.send('POST', '/kept', iter([encode(ranged, NOISE)]), FORM).expect(400, 'EntityTooLarge')  # The length is not announced.
    post(a, '/kept', ranged, bytes(80 * MIB)).expect(400, 'EntityTooLarge')  # Like a browser, this client sends it all before it reads.

    with socket.create_connection(('127.0.0.1', r.gateways[0].s3_port), 60) as s, contextlib.suppress(ConnectionError):
        s.sendall(post_head(a, 1 << 30) + encode(plain, end=b''))
        for _ in range(256):
            s.sendall(NOISE[:MIB])
        raise AssertionError('the gateway keeps reading a form that has no signature')

    body = encode(good, NOISE[:MIB])
    for length in (0, 100, len(body) - 1000, len(body) - len(END), len(body) - 3):
        a.send('POST', '/kept', body[:length], FORM).expect(400, 'MalformedPOSTRequest')
    with socket.create_connection(('127.0.0.1', r.gateways[0].s3_port), 60) as s:
        send_last(s, post_head(a, len(body)) + body[:-1000])
        assert s.recv(100) == b''
    wait_until('no temporary files remain', lambda: not os.listdir(os.path.join(r.mount, '.tercet/upload')), 60)
    assert os.listdir(top) == ['f'] and a.get('/kept/f') == b'intact' and not a.keys('second')


@suite.case
def with_other_features(r):
    r.bucket('site')
    r.bucket('elsewhere')
    origin, tags = {'Origin': 'http://app.test'}, '<Tagging><TagSet><Tag><Key>a b</Key><Value>c+=d</Value></Tag></TagSet></Tagging>'
    fields = signed(r.limited, 'site', {'key': 'logo', 'acl': 'public-read', 'tagging': tags})
    assert post(r.a, '/site', fields, headers=origin).expect(204).headers['Access-Control-Allow-Origin'] == '*'
    assert r.b.send('GET', '/site/logo').expect().body == b'data'
    assert [e.text for e in r.b.request('GET', '/site/logo', query={'tagging': ''}).expect().xml.find('TagSet/Tag')] == ['a b', 'c+=d']
    post(r.a, '/site', {'key': 'logo'}).expect(403, 'AccessDenied')
    for refused in ({**fields, 'key': 'other'}, signed(Key(r.limited.id, 'wrong'), 'site', {'key': 'logo'}, version=2)):
        response = post(r.a, '/site', refused, headers=origin)
        assert (response.status, response.headers['Access-Control-Allow-Origin']) == (403, '*')
    post(r.a, '/elsewhere', signed(r.limited, 'elsewhere', {'key': 'k'})).expect(403, 'AccessDenied')
    r.a.send('PUT', '/elsewhere/k?' + presign_v2(r.limited, 'PUT', '/elsewhere/k')).expect(403, 'AccessDenied')
    assert not r.a.keys('elsewhere')


def presign_v2(key, method, resource, lines='', content_type='', lifetime=3600):
    """Returns the parameters of the signature. `lines` are the x-amz- headers that it covers."""
    expires = int(time.time()) + lifetime
    signature = sign_v2(key, '%s\n\n%s\n%d\n%s%s' % (method, content_type, expires, lines, resource))
    return urlencode({'AWSAccessKeyId': key.id, 'Expires': expires, 'Signature': signature})


@suite.case
def urls_v2(r):
    r.bucket('old')
    a, mismatch = r.a, (403, 'SignatureDoesNotMatch')
    a.put('/old/secret', b'secret')
    lines = 'x-amz-checksum-crc32:%s\nx-amz-meta-a:b\n' % crc32(b'data')
    bare = '/old/a%20b?' + presign_v2(r.key, 'PUT', '/old/a%20b', lines, 'text/x-test') + '&content-type=text/x-test'
    checksum = '&x-amz-checksum-crc32=' + quote(crc32(b'data'))
    url = bare + checksum + '&x-amz-meta-a=b'
    a.send('PUT', url, b'data').expect()
    a.send('PUT', bare + checksum, b'data', {'Content-Type': 'text/x-test', 'x-amz-meta-a': 'b'}).expect()
    a.send('PUT', url, b'other').expect(400, 'BadDigest')
    a.send('PUT', bare + checksum, b'data').expect(*mismatch)
    a.send('PUT', bare + checksum + '%0Ax-amz-meta-a:b', b'data').expect(400, 'InvalidArgument')
    for name, value in (('x-amz-copy-source', '/old/secret'), ('X-Amz-Acl', 'public-read')):
        a.send('PUT', '%s&%s=%s' % (url, name, value), b'data').expect(*mismatch)
        a.send('PUT', url, b'data', {name: value}).expect(*mismatch)
    a.send('PUT', url, b'data', {'Content-Type': 'text/html'}).expect(*mismatch)
    a.send('PUT', url + '&tagging', b'data').expect(*mismatch)
    a.send('PUT', url + '&retention', b'data').expect(403, 'AccessDenied')
    a.send('DELETE', url).expect(*mismatch)

    query = presign_v2(r.key, 'GET', '/old/a%20b', lifetime=365 * 86400)
    got = r.b.send('GET', '/a%20b?' + query, headers={'host': 'old.localhost'}).expect()
    assert (got.body, got.headers['Content-Type'], got.headers['x-amz-meta-a']) == (b'data', 'text/x-test', 'b')
    a.send('GET', '/a%20b?' + query, headers={'host': 'other.localhost'}).expect(*mismatch)
    a.send('GET', '/old/secret?' + query).expect(*mismatch)
    a.send('GET', '/old/a%20b?response-content-type=text/html&' + query).expect(*mismatch)
    a.send('GET', '/old/secret?' + presign_v2(r.key, 'GET', '/old/secret', lifetime=-1)).expect(403, 'AccessDenied')
    a.send('GET', '/old/?prefix=a&' + presign_v2(r.key, 'GET', '/old/')).expect(403, 'AccessDenied')

    resource = '/old/secret?response-content-disposition=attachment&response-content-type=text/plain'
    query = presign_v2(r.key, 'GET', resource)
    assert a.send('GET', resource + '&' + query).expect().headers['Content-Disposition'] == 'attachment'
    a.send('GET', resource.replace('&', '%26') + '&' + query).expect(400, 'InvalidArgument')


@suite.case
def headers_v2(r):
    def send(method, url, resource, body=b'', when=None, omit=None, **headers):
        headers = {k.replace('_', '-'): v for k, v in headers.items()}
        lines = ''.join('%s:%s\n' % item for item in sorted(headers.items()))
        headers['Date'] = formatdate(when, usegmt=True)
        text = '%s\n\n\n%s\n%s%s' % (method, '' if 'x-amz-date' in headers else headers['Date'], lines, resource)
        headers.pop(omit, None)
        return r.a.send(method, url, body, {**headers, 'Authorization': 'AWS %s:%s' % (r.key.id, sign_v2(r.key, text))})

    send('PUT', '/legacy', '/legacy/').expect()
    send('PUT', '/legacy/k', '/legacy/k', b'data', when=1, x_amz_date=formatdate(), x_amz_meta_a='b  c').expect()
    assert send('GET', '/legacy?prefix=k', '/legacy').expect().xml.findtext('Contents/Key') == 'k'
    send('GET', '/legacy/k', '/legacy/k', when=time.time() - 3600).expect(403, 'RequestTimeTooSkewed')
    old = formatdate(time.time() - 3600)  # The signed date counts, also as a parameter beside a Date that is not signed.
    send('GET', '/legacy/k?x-amz-date=' + quote(old), '/legacy/k', omit='x-amz-date', x_amz_date=old).expect(403, 'RequestTimeTooSkewed')
    send('DELETE', '/legacy?publicAccessBlock', '/legacy').expect(403, 'AccessDenied')
    send('PUT', '/legacy/k', '/legacy/k', b'0;chunk-signature=%s\r\n\r\n' % (b'0' * 64),
         x_amz_content_sha256=SIGNED_CHUNKS, x_amz_decoded_content_length='0').expect(403, 'SignatureDoesNotMatch')
    r.a.send('GET', '/legacy/k', headers={'Authorization': 'AWS nothing'}).expect(400, 'InvalidArgument')
    assert r.b.get('/legacy/k') == b'data'

    now = int(time.time())  # With version 4, boto3 sends such a date instead of x-amz-date if the application sets the header.
    signer, headers = Signer(r.key, now), {'date': formatdate(now), 'host': r.a.host}
    headers['authorization'] = 'AWS4-HMAC-SHA256 Credential=%s, SignedHeaders=date;host, Signature=%s' % (
        signer.credential, signer.request('GET', '/legacy/k', {}, headers, sha256(b'')))
    r.a.send('GET', '/legacy/k', headers=headers).expect()


def main():
    need_fuse()
    with Cluster(1, 3, cluster_conf='pg_count=64') as c:
        limited = make_key(c.start(), 'limited', '--role=write', '--directory=/s3', '--buckets=site')
        rig = Rig(c, '--s3-public-dir=/s3')
        rig.limited = limited
        for case in suite.chosen(uploads, refusals, role_upload, with_other_features, urls_v2, headers_v2):
            print(case.__name__, flush=True)
            case(rig)


if __name__ == '__main__':
    main()
