#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests the S3 API through two gateways and next to a mount: objects, keys, listings, conditions, multipart uploads and bad requests."""
import base64, hashlib, os, random, signal, time
from concurrent.futures import ThreadPoolExecutor

import suite
from cluster import Cluster, need_fuse, wait_until
from gateway import send_last
from s3 import SIGNED_CHUNKS, SIGNED_TRAILER, UNSIGNED_TRAILER, Client, Key, Response, Rig, crc32, make_key, sha256, users_file

suite.declare('sanitized ram')

MIB = 1 << 20
PART = 5 * MIB
NOISE = random.Random(1).randbytes(3 * PART + 100)


def md5(data):
    return '"%s"' % hashlib.md5(data).hexdigest()


def content(path):
    with open(path, 'rb') as f:
        return f.read()


def store(path, data, mode='wb'):
    with open(path, mode) as f:
        f.write(data)


def in_parallel(fn, items):
    with ThreadPoolExecutor(16) as pool:
        return list(pool.map(fn, items))


class ObjectsRig(Rig):
    def __init__(self, c):
        self.blocked = [make_key(c, 'blocked%d' % i, '--role=write', '--directory=' + d) for i, d in enumerate(('/file', '/file/home'))]
        super().__init__(c)

    def scratch(self):
        return [name for d in ('upload', 's3') for name in os.listdir(os.path.join(self.mount, '.tercet', d))]


@suite.case
def objects(r):
    top, a, b = r.bucket('objects'), r.a, r.b
    for i, form in enumerate((None, 'UNSIGNED-PAYLOAD', SIGNED_CHUNKS, SIGNED_TRAILER, UNSIGNED_TRAILER)):
        for size in (0, 1, MIB + 1 + i):
            key, data = 'a b/+%%&<é?#%d-%d' % (i, size), NOISE[i:i + size]
            assert a.put('/objects/' + key, data, form=form) == md5(data)
            assert content(os.path.join(top, key)) == data == b.get('/objects/' + key)
            assert b.head('/objects/' + key)['ETag'] == md5(data)

    metadata = {'x-amz-meta-n%d' % i: 'value  %d' % i for i in range(50)}
    a.put('/objects/m', b'0123456789', content_type='text/x-test', cache_control='no-store', x_amz_checksum_crc32=crc32(b'0123456789'),
          **metadata)
    headers = b.head('/objects/m', x_amz_checksum_mode='ENABLED')
    assert {k: headers[k] for k in metadata} == metadata and headers['Content-Type'] == 'text/x-test'
    assert headers['x-amz-checksum-crc32'] == crc32(b'0123456789') and 'sandbox' in headers['Content-Security-Policy']
    part = b.request('GET', '/objects/m', range='bytes=2-4', x_amz_checksum_mode='ENABLED').expect(206)
    assert part.body == b'234' and part.headers['Content-Range'] == 'bytes 2-4/10' and 'x-amz-checksum-crc32' not in part.headers
    b.request('GET', '/objects/m', range='bytes=10-').expect(416, 'InvalidRange')
    b.request('GET', '/objects/m', if_none_match=headers['ETag']).expect(304)
    b.request('GET', '/objects/m', if_match='"0"').expect(412, 'PreconditionFailed')
    a.put('/objects/m', b'new')
    assert 'x-amz-meta-n1' not in b.head('/objects/m')

    assert a.send('PUT', a.presign('PUT', '/objects/p q'), b'presigned').expect().headers['ETag'] == md5(b'presigned')
    assert b.send('GET', b.presign('GET', '/objects/p q')).expect().body == b'presigned'


@suite.case
def changes_on_a_mount(r):
    path = os.path.join(r.bucket('mounted'), 'f')
    etag = r.a.put('/mounted/f', b'before', x_amz_meta_mtime='1')
    os.chmod(path, 0o600)
    assert r.b.head('/mounted/f')['ETag'] == etag
    st = os.stat(path)
    store(path, b'after!', 'r+b')
    assert 'x-amz-meta-mtime' not in r.b.head('/mounted/f')
    os.utime(path, ns=(st.st_atime_ns, st.st_mtime_ns))
    for client in r.clients:
        assert '-' in client.head('/mounted/f')['ETag'] and client.get('/mounted/f') == b'after!'
    for record in (b'', b'x', b'size: 6\r\nx: y\n', b'\xff' * 20000):
        os.setxattr(path, 'user.tercet.s3', record)
        assert r.a.get('/mounted/f') == b'after!'

    # An upload that pauses loses its write lease, and the record must still describe the finished file.
    url, body, headers = r.a.prepare('PUT', '/mounted/slow', NOISE[:2 * MIB])
    uploads = os.path.join(r.mount, '.tercet/upload')

    def with_pause():
        yield body[:MIB + 1000]
        wait_until('the first piece is written', lambda: any(len(content(os.path.join(uploads, n))) for n in os.listdir(uploads)), 60)
        yield body[MIB + 1000:]
    r.a.send('PUT', url, with_pause(), {**headers, 'content-length': str(len(body))}).expect()
    assert r.b.head('/mounted/slow')['ETag'] == md5(body)


@suite.case
def copies(r):
    top, a = r.bucket('copies'), r.a
    for name, data in (('small', b'small'), ('large', NOISE[:2 * MIB]), ('empty', b'')):
        a.put('/copies/' + name, data, x_amz_meta_a='1')
        result = a.request('PUT', '/copies/to/' + name, x_amz_copy_source='/copies/' + name).expect().xml
        headers = r.b.head('/copies/to/' + name)
        assert result.findtext('ETag') == headers['ETag'] == md5(data) and headers['x-amz-meta-a'] == '1'
        assert content(os.path.join(top, 'to', name)) == data
    store(os.path.join(top, 'mounted'), NOISE[:2 * MIB])
    etag = a.request('PUT', '/copies/clone', x_amz_copy_source='copies/mounted').expect().xml.findtext('ETag')
    assert etag == r.b.head('/copies/clone')['ETag'] and r.b.get('/copies/clone') == NOISE[:2 * MIB]

    inode = os.stat(os.path.join(top, 'small')).st_ino
    a.request('PUT', '/copies/small', x_amz_copy_source='copies/small').expect(400, 'InvalidRequest')
    a.request('PUT', '/copies/small', x_amz_copy_source='copies/small', x_amz_metadata_directive='REPLACE', x_amz_meta_a='2').expect()
    headers = r.b.head('/copies/small')
    assert (headers['x-amz-meta-a'], headers['ETag'], os.stat(os.path.join(top, 'small')).st_ino) == ('2', md5(b'small'), inode)
    a.request('PUT', '/copies/x', x_amz_copy_source='copies/small', x_amz_copy_source_if_match='"0"').expect(412, 'PreconditionFailed')


@suite.case
def directories(r):
    top, a = r.bucket('dirs'), r.a
    os.mkdir(os.path.join(top, 'shell'))
    for key in ('shell/x/y/f', 'marked/', 'marked/f'):
        a.put('/dirs/' + key)
    assert r.b.keys('dirs') == ['marked/', 'marked/f', 'shell/x/y/f'] and a.request('HEAD', '/dirs/shell/').status == 404
    for key in ('marked', 'marked/f/g', 'marked/f/'):
        a.request('PUT', '/dirs/' + key).expect(409, 'KeyConflict')
    a.request('PUT', '/dirs/data/', b'data').expect(400, 'InvalidArgument')
    a.request('DELETE', '/dirs').expect(409, 'BucketNotEmpty')
    assert len(a.delete_many('dirs', ['shell/x/y/f', 'marked/f', 'marked', 'no//such'])) == 4
    assert sorted(os.listdir(top)) == ['marked', 'shell'] and os.listdir(os.path.join(top, 'shell')) == []
    a.request('DELETE', '/dirs').expect(409, 'BucketNotEmpty')
    a.delete('/dirs/marked/')
    assert os.listdir(top) == ['shell']

    def churn(i):
        client, key = r.clients[i % 2], '/dirs/p/q/r/%d' % i
        for n in range(6):
            client.put(key, b'%d' % n)
            assert r.clients[1 - i % 2].get(key) == b'%d' % n
            client.delete(key)
    in_parallel(churn, range(8))
    assert a.keys('dirs') == []
    a.delete('/dirs')
    assert not os.path.exists(top)
    a.request('PUT', '/dirs/f').expect(404, 'NoSuchBucket')


def expected_listing(keys, prefix, delimiter, after):
    found = set()
    for key in keys:
        if key.startswith(prefix):
            at = key.find(delimiter, len(prefix)) if delimiter else -1
            found.add(key if at < 0 else key[:at + len(delimiter)])
    return sorted(key for key in found if key > after)


@suite.case
def listings(r):
    top, rng, keys = r.bucket('lists'), random.Random(2), set()
    words = ['a', 'a.b', 'a-', 'a0', 'ab', 'b', 'b b', 'é', '%', 'a!']
    while len(keys) < 60:
        key = '/'.join(rng.choices(words, k=rng.randint(1, 3))) + rng.choice(['', '', '', '/'])
        if not any((k + '/').startswith(key + '/') or (key + '/').startswith(k + '/') for k in keys):
            keys.add(key)
    in_parallel(lambda key: r.a.put('/lists/' + key), keys)
    os.symlink('a', os.path.join(top, 'link'))
    os.mkfifo(os.path.join(top, 'fifo'))
    for n in range(120):
        prefix, after = (rng.choice(sorted(keys))[:rng.choice([0, 0, 1, 2, 3, 4, 6, 20])] for _ in range(2))
        delimiter, size = rng.choice(['', '/', '/', 'b', '/a', '.']), rng.choice([1, 2, 7, 1000])
        query, found, token = {'prefix': prefix, 'delimiter': delimiter, 'max_keys': size, 'start_after': after}, [], ''
        while token is not None:
            n += 1
            page, token = r.clients[n % 2].page('lists', continuation_token=token, **query)
            assert len(page) == size or token is None, query
            found += page
        assert found == expected_listing(keys, prefix, delimiter, after), (query, found)
    assert r.a.keys('lists', prefix='/') == r.a.keys('lists', prefix='../') == []

    # A large directory that changes between pages is not read again for each of them, but a new listing sees every change.
    big, names = r.bucket('big'), ['%04d' % i for i in range(2100)]
    for name in names:
        os.mknod(os.path.join(big, name))
    passes, found, token = r.gateways[0].metric('directory_passes_total'), [], ''
    while token is not None:
        page, token = r.a.page('big', continuation_token=token, max_keys=300)
        found += page
        r.b.put('/big/!%d' % len(found))
    assert found == names and r.gateways[0].metric('directory_passes_total') - passes <= 3
    assert len(r.a.keys('big', prefix='!')) == 7

    # Two listings pass the same markers. The later one must not be given the list of the earlier one.
    def next_page(token):
        return r.a.page('big', continuation_token=token, max_keys=300)
    earlier = next_page('')[1]
    r.b.put('/big/0700-new')
    later = next_page(next_page('')[1])[1]
    r.b.put('/big/~1')
    next_page(earlier)
    assert '0700-new' in next_page(later)[0]

    # Nor may a listing that comes from another gateway, or one that starts where an earlier page happens to have ended.
    next_page('')
    r.b.put('/big/0400-new')
    assert '0400-new' in next_page(r.b.page('big', max_keys=300)[1])[0]
    last = next_page('')[0][-1]
    r.b.put('/big/0401-new')
    assert '0401-new' in r.a.page('big', start_after=last)[0]

    # Version 1 continues in the same way, and a malformed marker is just a key.
    passes, found, marker = r.gateways[0].metric('directory_passes_total'), [], '0'
    while marker:
        xml = r.a.request('GET', '/big', query={'marker': marker, 'max-keys': 300}).expect().xml
        found, marker = found + [e.text for e in xml.findall('Contents/Key')], xml.findtext('NextMarker')
        r.b.put('/big/!!%d' % len(found))
    assert found == sorted(name for name in os.listdir(big) if name > '0') and r.gateways[0].metric('directory_passes_total') - passes <= 3
    for tail in '', 'x', '1' * 15, '1' * 16, 'f' * 16 * 9:
        assert r.a.page('big', continuation_token='1000//tercet_' + tail)[0][0] == '1001'


@suite.case
def conditions(r):
    r.bucket('counter')
    created = in_parallel(lambda i: r.clients[i % 2].request('PUT', '/counter/n', b'0', if_none_match='*').status, range(16))
    assert sorted(created) == [200] + [412] * 15, created

    def count_up(i):
        client, successes = r.clients[i % 2], 0
        for _ in range(5):
            seen = client.request('GET', '/counter/n').expect()
            status = client.request('PUT', '/counter/n', b'%d' % (int(seen.body) + 1), if_match=seen.headers['ETag']).status
            assert status in (200, 412), status
            successes += status == 200
        return successes
    total = sum(in_parallel(count_up, range(16)))
    assert total >= 5 and int(r.a.get('/counter/n')) == total
    r.a.request('DELETE', '/counter/n', if_match=md5(b'0')).expect(412, 'PreconditionFailed')
    r.a.request('DELETE', '/counter/n', if_match=md5(b'%d' % total)).expect(204)
    r.a.request('PUT', '/counter/x/n', if_match='*').expect(404, 'NoSuchKey')
    assert r.a.keys('counter', delimiter='/') == []


@suite.case
def multipart(r):
    top, a, b = r.bucket('parts'), r.a, r.b
    parts = {1: NOISE[:PART + 1], 2: NOISE[PART + 1:2 * PART + 2], 3: NOISE[2 * PART + 2:2 * PART + 50]}
    whole = b''.join(parts.values())
    etag = '"%s-3"' % hashlib.md5(b''.join(hashlib.md5(p).digest() for p in parts.values())).hexdigest()

    # In place: nothing is copied, even after a rejected part and a failed attempt to complete.
    upload = a.create_upload('/parts/d/f', x_amz_meta_a='1', x_amz_checksum_algorithm='CRC32', x_amz_checksum_type='FULL_OBJECT')
    etags = {1: a.put_part('/parts/d/f', upload, 1, parts[1])}
    a.request('PUT', '/parts/d/f', parts[1], {'uploadId': upload, 'partNumber': 2},
              form=sha256(b'')).expect(400, 'XAmzContentSHA256Mismatch')
    etags.update(zip((3, 2), in_parallel(lambda n: a.put_part('/parts/d/f', upload, n, parts[n], form=UNSIGNED_TRAILER), (3, 2))))
    listed = b.request('GET', '/parts/d/f', query={'uploadId': upload, 'part-number-marker': 1}).expect().xml
    assert [(e.findtext('ETag'), int(e.findtext('Size'))) for e in listed.iter('Part')] == [(md5(parts[n]), len(parts[n])) for n in (2, 3)]
    assert b.request('GET', '/parts', query={'uploads': ''}).xml.findtext('Upload/UploadId') == upload and b.keys('parts') == []
    a.complete('/parts/d/f', upload, {**etags, 2: etags[1]}).expect(400, 'InvalidPart')
    a.complete('/parts/d/f', upload, etags, x_amz_checksum_crc32=crc32(b'')).expect(400, 'BadDigest')
    a.complete('/parts/other', upload, etags).expect(404, 'NoSuchUpload')
    for client in (a, b):  # a repeated request gets the same result
        assert client.complete('/parts/d/f', upload, etags, x_amz_checksum_crc32=crc32(whole)).expect().xml.findtext('ETag') == etag
    assert content(os.path.join(top, 'd/f')) == whole and r.gateways[0].metric('assembled_bytes_total') == 0
    headers = b.head('/parts/d/f', x_amz_checksum_mode='ENABLED')
    assert (headers['ETag'], headers['x-amz-meta-a'], headers['x-amz-checksum-crc32']) == (etag, '1', crc32(whole))
    assert b.request('GET', '/parts/d/f', query={'partNumber': 3}).expect(206).body == parts[3]

    # By copying: one part is replaced, and another is copied at the other gateway.
    upload = a.create_upload('/parts/g')
    etags = {1: a.put_part('/parts/g', upload, 1, parts[1]), 4: a.put_part('/parts/g', upload, 4, b'first')}
    etags[4] = a.put_part('/parts/g', upload, 4, b'second')
    etags[2] = b.request('PUT', '/parts/g', query={'uploadId': upload, 'partNumber': 2}, x_amz_copy_source='parts/d/f',
                         x_amz_copy_source_range='bytes=7-%d' % (PART + 6)).expect().xml.findtext('ETag')
    a.complete('/parts/g', upload, {**etags, 5: a.put_part('/parts/g', upload, 5, b'x')}).expect(400, 'EntityTooSmall')
    a.complete('/parts/g', upload, etags).expect()
    assert b.get('/parts/g') == parts[1] + whole[7:PART + 7] + b'second'

    # A part that is still being written must not reach the completed object.
    upload = a.create_upload('/parts/late')
    etags = {1: a.put_part('/parts/late', upload, 1, b'only')}
    url, body, headers = a.prepare('PUT', '/parts/late', b'late', {'uploadId': upload, 'partNumber': 2})

    def after_completion():
        wait_until('the part has started', lambda: os.listdir(os.path.join(r.mount, '.tercet/upload')), 60)
        Client(r.gateways[0], r.key).complete('/parts/late', upload, etags).expect()
        yield body
    wait_until('earlier uploads have been cleaned up', lambda: r.scratch() == [upload], 60)
    assert a.send('PUT', url, after_completion(), {**headers, 'content-length': '4'}).status in (200, 404)
    assert b.get('/parts/late') == b'only'

    upload = a.create_upload('/parts/aborted')
    a.put_part('/parts/aborted', upload, 1, b'part')
    b.request('DELETE', '/parts/aborted', query={'uploadId': upload}).expect(204)
    a.request('PUT', '/parts/aborted', b'x', {'uploadId': upload, 'partNumber': 2}).expect(404, 'NoSuchUpload')
    r.bucket('doomed')
    a.create_upload('/doomed/f')
    a.delete('/doomed')
    wait_until('no temporary files remain', lambda: not r.scratch(), 60)


@suite.case
def bad_requests(r):
    """None of them changes anything."""
    top, a, data = r.bucket('guarded'), r.a, NOISE[:150000]
    a.put('/guarded/f', b'intact')

    def tampered(form, change, **headers):
        url, body, headers = a.prepare('PUT', '/guarded/f', data, form=form, **headers)
        return a.send('PUT', url, change(body), headers)
    tampered(None, lambda b: b[:-1]).expect(400, 'XAmzContentSHA256Mismatch')
    tampered(SIGNED_CHUNKS, lambda b: b.replace(data[80000:80010], bytes(10))).expect(403, 'SignatureDoesNotMatch')
    tampered(SIGNED_CHUNKS, lambda b: b[:b.rindex(b'0;chunk')]).expect(400, 'IncompleteBody')
    tampered(SIGNED_CHUNKS, bytes, x_amz_decoded_content_length='150001').expect(400, 'IncompleteBody')
    tampered(SIGNED_CHUNKS, bytes, x_amz_decoded_content_length='149999').expect(400, 'IncompleteBody')
    tampered(SIGNED_TRAILER, lambda b: b.replace(crc32(data).encode(), b'AAAAAA==')).expect(403, 'SignatureDoesNotMatch')
    tampered(UNSIGNED_TRAILER, lambda b: b.replace(crc32(data).encode(), b'AAAAAA==')).expect(400, 'BadDigest')
    tampered(UNSIGNED_TRAILER, lambda b: b[:b.rindex(b'x-amz')]).expect(400, 'MalformedTrailerError')
    tampered(UNSIGNED_TRAILER, lambda b: b'z' + b).expect(400, 'InvalidRequest')
    tampered(None, bytes, content_md5=base64.b64encode(bytes(16)).decode()).expect(400, 'BadDigest')
    tampered(None, bytes, x_amz_meta_a='x' * 9000).expect(400, 'MetadataTooLarge')
    url, body, headers = a.prepare('PUT', '/guarded/f', data, form='UNSIGNED-PAYLOAD')
    connection = a.connect()
    connection.request('PUT', url, body[:1000], {**headers, 'content-length': str(len(body))})
    connection.close()

    for name in ('restore', 'torrent', 'renameObject', 'unheard-of'):
        for method in ('PUT', 'POST', 'DELETE'):
            assert name.encode() in a.request(method, '/guarded/f', b'<x/>', {name: ''}).expect(501, 'NotImplemented').body
    for name in ('replication', 'encryption'):
        for method in ('PUT', 'DELETE'):
            a.request(method, '/guarded', b'<x/>', {name: ''}).expect(501, 'NotImplemented')
    for name, value in (('x-amz-server-side-encryption', 'AES256'), ('x-amz-storage-class', 'GLACIER'),
                        ('x-amz-acl', 'public-read-write'),
                        ('x-amz-write-offset-bytes', '6'), ('x-amz-checksum-sha384', 'AA==')):
        assert name.encode() in a.request('PUT', '/guarded/f', b'x', **{name: value}).expect(501, 'NotImplemented').body
    for key in ('/', '/../f', 'a//b', '../f', 'a/./b', '.snapshots/s/f', 'a/.tercet/f'):
        a.request('PUT', '/guarded/' + key, b'x').expect(400, 'InvalidArgument')
    for key in ('n' * 256, 'n/' * 512 + 'n'):
        a.request('PUT', '/guarded/' + key, b'x').expect(400, 'KeyTooLongError')
    a.request('POST', '/guarded', b'<!DOCTYPE a [<!ENTITY k "f">]><Delete><Object><Key>&k;</Key></Object></Delete>',
              {'delete': ''}).expect(400, 'MalformedXML')
    a.request('DELETE', '/guarded/f', query={'versionId': '1'}).expect(404, 'NoSuchVersion')
    a.request('PUT', '/Bad_Name').expect(400, 'InvalidBucketName')
    wait_until('no temporary files remain', lambda: not r.scratch(), 60)
    assert os.listdir(top) == ['f'] and a.get('/guarded/f') == b'intact'


@suite.case
def access(r):
    top, a, g = r.bucket('private'), r.a, r.gateways[0]
    a.put('/private/f', b'secret')
    a.send('GET', '/private/f').expect(403, 'AccessDenied')
    Client(g, Key('writer', 'wrong')).request('GET', '/private/f').expect(403, 'SignatureDoesNotMatch')
    Client(g, Key('nobody', r.key.secret)).request('GET', '/private/f').expect(403, 'InvalidAccessKeyId')
    a.request('GET', '/private/f', when=time.time() - 3600).expect(403, 'RequestTimeTooSkewed')
    a.send('GET', a.presign('GET', '/private/f', 60, time.time() - 3600)).expect(403, 'AccessDenied')
    a.send('GET', a.presign('GET', '/private/f', 8 * 86400)).expect(403, 'AccessDenied')
    a.send('DELETE', a.presign('GET', '/private/f')).expect(403, 'SignatureDoesNotMatch')
    a.send('PUT', a.presign('PUT', '/private/g'), headers={'x-amz-copy-source': 'private/f'}).expect(403, 'AccessDenied')
    assert g.curl('/files/', '-u', 'writer:' + r.key.secret)[0] == g.curl('/files/', '-u', 'writer:$s3$' + r.key.secret)[0] == 401

    reader, other = Client(g, r.reader), Client(g, r.other)
    assert reader.get('/private/f') == b'secret'
    for method, query in (('PUT', {}), ('DELETE', {}), ('POST', {'uploads': ''})):
        reader.request(method, '/private/f', query=query).expect(403, 'AccessDenied')
    other.request('PUT', '/own').expect()
    os.symlink('../../s3/private', os.path.join(r.mount, 'other/own/link'))
    assert [e.text for e in other.request('GET', '/').xml.iter('Name')] == ['own']
    for path in ('private/f', '../s3/private/f', 'own/../../s3/private/f', 'own/link/f'):
        assert other.request('GET', '/' + path).status == other.request('PUT', '/own/g', x_amz_copy_source=path).status == 404, path
    upload = a.create_upload('/private/u')
    other.request('DELETE', '/own/u', query={'uploadId': upload}).expect(404, 'NoSuchUpload')
    a.request('DELETE', '/private/u', query={'uploadId': upload}).expect(204)
    assert os.listdir(top) == ['f']

    store(os.path.join(r.mount, 'file'), b'')  # It is in the way of two home directories.
    at_file, below_file = (Client(g, key) for key in r.blocked)
    at_file.request('GET', '/own/f').expect(404, 'NoSuchBucket')
    at_file.request('PUT', '/own').expect(409, 'KeyConflict')
    below_file.request('GET', '/').expect(409, 'KeyConflict')

    for mode, status in ((0o644, 403), (0o600, 200)):  # no key is valid while everyone can read the secrets
        os.chmod(users_file(r.cluster), mode)
        for client in r.clients:
            wait_until('the users file is reloaded', lambda: client.request('GET', '/').status == status, 60, 0.3)


@suite.case
def filesystem_features(r):
    top, a = r.bucket('kept'), r.a
    a.put('/kept/d/f', b'first')
    os.mkdir(os.path.join(top, '.snapshots/s'))
    a.put('/kept/d/f', b'second')
    a.delete('/kept/d/f')
    assert a.get('/kept/.snapshots/s/d/f') == b'first' and a.head('/kept/.snapshots/s/d/f')['ETag'] == md5(b'first')
    assert a.keys('kept') == [] and a.keys('kept', prefix='.snapshots/s/') == ['.snapshots/s/d/f']
    a.request('DELETE', '/kept/.snapshots/s/d/f').expect(400, 'InvalidArgument')
    a.request('DELETE', '/kept').expect(409, 'BucketNotEmpty')
    trash = r.cluster.tercet('trash', 'list', r.mount).stdout
    assert 'writer' in trash and '.tercet' not in trash, trash
    r.cluster.tercet('trash', 'restore', os.path.join(top, 'd'))
    assert a.get('/kept/d/f') == b'second' and a.head('/kept/d/f')['ETag'] == md5(b'second')

    top = r.bucket('limited')
    r.cluster.tercet('quota', 'set', top, '--bytes=1M')
    a.request('PUT', '/limited/d/f', NOISE[:2 * MIB]).expect(403, 'QuotaExceeded')
    a.request('PUT', '/limited/d/f', content_length=str(100 * MIB), expect='100-continue').expect(403, 'QuotaExceeded')
    assert os.listdir(top) == []


@suite.case
def abandoned_upload(r):
    r.bucket('abandoned')
    r.a.put('/abandoned/f', b'old')
    uploads = os.path.join(r.mount, '.tercet/upload')
    wait_until('the end of earlier uploads', lambda: not os.listdir(uploads))
    url, body, headers = r.a.prepare('PUT', '/abandoned/f', NOISE[:MIB])
    connection = r.a.connect()
    connection.request('PUT', url, body[:1000], {**headers, 'content-length': str(len(body))})
    wait_until('the temporary file', lambda: os.listdir(uploads))
    assert r.a.get('/abandoned/f') == b'old'
    send_last(connection.sock, body[1000:2000])
    connection.close()
    wait_until('the deletion of the temporary file', lambda: not os.listdir(uploads))
    assert r.b.get('/abandoned/f') == b'old'


@suite.case
def slow_copy(r):
    """The status arrives while the storage nodes are stopped, and the result follows."""
    r.bucket('slow')
    r.a.put('/slow/f', b'data')
    nodes = [d for name, d in r.cluster.daemons.items() if name.startswith('storage')]
    connection = r.a.connect()
    for node in nodes:
        node.signal(signal.SIGSTOP)
    try:
        connection.request('PUT', *r.a.prepare('PUT', '/slow/g', x_amz_copy_source='slow/f', origin='https://example.com'))
        answer = connection.getresponse()
    finally:
        for node in nodes:
            node.signal(signal.SIGCONT)
    assert Response(answer.status, answer.headers, answer.read()).expect().xml.findtext('ETag') == md5(b'data')
    assert answer.headers['Access-Control-Allow-Origin'] == '*'


@suite.case
def crashes(r):
    r.bucket('crashes')
    g, a, b = r.gateways[0], r.a, r.b
    a.put('/crashes/f', b'old', x_amz_meta_v='old')
    upload = a.create_upload('/crashes/m')
    etags = {1: a.put_part('/crashes/m', upload, 1, NOISE[:PART]), 2: a.put_part('/crashes/m', upload, 2, b'end')}
    url, body, headers = a.prepare('PUT', '/crashes/f', NOISE[:3 * MIB], x_amz_meta_v='new')
    connection = a.connect()
    connection.request('PUT', url, body[:2 * MIB], {**headers, 'content-length': str(len(body))})
    a.put('/crashes/acknowledged', b'durable', x_amz_meta_v='new')
    g.kill()
    connection.close()
    assert (b.get('/crashes/f'), b.head('/crashes/f')['x-amz-meta-v']) == (b'old', 'old')
    assert (b.get('/crashes/acknowledged'), b.head('/crashes/acknowledged')['x-amz-meta-v']) == (b'durable', 'new')
    b.complete('/crashes/m', upload, etags).expect()
    assert b.get('/crashes/m') == NOISE[:PART] + b'end'

    # A gateway that starts deletes the uploads that have been idle for a week.
    idle, recent = b.create_upload('/crashes/idle'), b.create_upload('/crashes/recent')
    os.utime(os.path.join(r.mount, '.tercet/s3', idle), (0, time.time() - 8 * 86400))
    g.start_serving(r.key)
    wait_until('the sweep', lambda: os.listdir(os.path.join(r.mount, '.tercet/s3')) == [recent], 60)


def main():
    need_fuse()
    with Cluster(1, 3, cluster_conf='pg_count=64') as c:
        rig = ObjectsRig(c.start())
        for case in suite.chosen(objects, changes_on_a_mount, copies, directories, listings, conditions, multipart, bad_requests, access,
                                 filesystem_features, abandoned_upload, slow_copy, crashes):
            print(case.__name__, flush=True)
            case(rig)
        assert rig.gateways[1].metric('requests_total{operation="ListBuckets",code="200"}') >= 1


if __name__ == '__main__':
    main()
