#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests that an S3 object keeps its ETag, checksum and metadata for exactly as long as its content is unchanged."""
import base64, hashlib, os, random, subprocess

import suite
from cluster import Cluster, need_fuse, wait_until
from s3 import Rig, crc32

suite.declare('sanitized ram')

MIB = 1 << 20
PART = 5 * MIB
NOISE = random.Random(2).randbytes(PART + 1000)
RECORD = 'user.tercet.s3'


def md5(data):
    return '"%s"' % hashlib.md5(data).hexdigest()


def b64(data):
    return base64.b64encode(data).decode()


def put(client, key, data):
    client.put(key, data, content_type='text/x-test', x_amz_meta_a='1', x_amz_checksum_crc32=crc32(data))


def put_parts(client, key, parts, algorithm, **headers):
    upload = client.create_upload(key, x_amz_checksum_algorithm=algorithm, x_amz_meta_a='1', **headers)
    client.complete(key, upload, {i + 1: client.put_part(key, upload, i + 1, part) for i, part in enumerate(parts)}).expect()


def described(client, key):
    """Returns the headers of a response that describe the object."""
    headers = client.head(key, x_amz_checksum_mode='ENABLED')
    return {k.lower(): v for k, v in headers.items() if k.lower().startswith(('etag', 'content-type', 'x-amz-meta', 'x-amz-checksum'))}


def listed(client, bucket, **query):
    xml = client.request('GET', '/' + bucket, query=query).expect().xml
    return {e.findtext('Key'): e.findtext('ETag') for e in xml.findall('Contents')}


def touch(path):
    subprocess.run(['touch', path], check=True)


def rewrite(path):
    """Starts a new epoch without changing the content."""
    with open(path, 'r+b') as f:
        os.pwrite(f.fileno(), os.pread(f.fileno(), 1, 0), 0)


def overwrite(path, data):
    """Changes the start of the file, and restores its mtime."""
    st = os.stat(path)
    with open(path, 'r+b') as f:
        f.write(data)
    os.utime(path, ns=(st.st_atime_ns, st.st_mtime_ns))


def copy(source, target):
    subprocess.run(['cp', '-R', '--preserve=xattr,timestamps', source, target], check=True)


def bytes_read(r):
    return sum(g.metric('verified_bytes_total') for g in r.gateways)


@suite.case
def unchanged_content(r):
    top, a, tercet = r.bucket('same'), r.a, r.cluster.tercet
    put(a, '/same/d/empty', b'')
    put(a, '/same/d/small', b'small')
    put_parts(a, '/same/d/composite', [NOISE[:PART], b''], 'SHA256')
    put_parts(a, '/same/d/whole', [NOISE[:PART], NOISE[PART:]], 'CRC32', x_amz_checksum_type='FULL_OBJECT')
    names = sorted(os.listdir(top + '/d'))
    before = {name: described(a, '/same/d/' + name) for name in names}
    assert before['small']['etag'] == md5(b'small') and all(len(headers) == 5 for headers in before.values()), before

    def check(directory, client=r.b):
        assert {name: described(client, '/same/%s/%s' % (directory, name)) for name in names} == before, directory

    def each(change):
        for name in names:
            change(os.path.join(top, 'd', name))

    # Changes that take no write lease cost no reading.
    already = bytes_read(r)
    each(lambda path: os.utime(path, (1, 1)))
    each(lambda path: os.chmod(path, 0o600))
    os.rename(top + '/d', top + '/renamed')
    check('renamed')
    os.rename(top + '/renamed', top + '/d')
    assert bytes_read(r) == already

    each(touch)
    check('d')

    # The content is read once, and other gateways find the result.
    each(rewrite)
    check('d')
    assert bytes_read(r) > already
    already = bytes_read(r)
    check('d', a)
    assert bytes_read(r) == already

    each(rewrite)
    tercet('snapshot', 'create', top, 's')
    check('.snapshots/s/d')
    each(lambda path: overwrite(path, b'other'))
    assert described(a, '/same/d/small')['etag'] != before['small']['etag']
    tercet('snapshot', 'restore', top, 's')
    check('d')
    plan = tercet('snapshot', 'restore', '--dry-run', top, 's').stdout
    assert 'small' not in plan, plan

    tercet('clone', top + '/d', top + '/clone')
    assert listed(a, 'same', prefix='clone/') == {'clone/' + name: before[name]['etag'] for name in names}
    check('clone')

    os.truncate(top + '/d/small', 0)
    tercet('versions', top + '/d/small', '--restore=s')
    os.unlink(top + '/d/whole')
    tercet('trash', 'restore', top + '/d/whole')
    check('d')

    copy(top + '/d', top + '/copy')
    assert a.request('GET', '/same/copy/composite', query={'partNumber': 1}).expect(206).body == NOISE[:PART]
    a.put('/same/copy/small', b'new', if_match=before['small']['etag'])
    a.request('DELETE', '/same/copy/empty', if_match=before['empty']['etag']).expect(204)
    result = a.request('PUT', '/same/copied', x_amz_copy_source='same/copy/whole').expect().xml
    assert result.findtext('ETag') == before['whole']['etag'] and described(a, '/same/copied') == before['whole']


@suite.case
def mirrors(r):
    """Reading an object on either side must not make the mirror differ from its source."""
    top, tercet = r.bucket('source'), r.cluster.tercet
    put(r.a, '/source/f', b'data')
    before = described(r.a, '/source/f')
    rewrite(top + '/f')
    assert described(r.a, '/source/f') == before
    tercet('mirror', 'add', 'm', top, r.bucket('mirror'), '--every=manual')
    tercet('mirror', 'run', 'm')
    assert described(r.a, '/mirror/tree/f') == before
    tercet('mirror', 'verify', 'm')
    overwrite(top + '/f', b'else')
    tercet('mirror', 'run', 'm')
    assert described(r.a, '/mirror/tree/f')['etag'] != before['etag']


@suite.case
def changed_content(r):
    top, a = r.bucket('changed'), r.a
    put(a, '/changed/f', b'before')
    put_parts(a, '/changed/m', [NOISE[:PART], b'end'], 'CRC32')
    for name in 'f', 'm':
        key, path = '/changed/' + name, os.path.join(top, name)
        before = described(a, key)
        rewrite(path)
        assert described(a, key) == before
        copy(path, path + '.copy')
        for suffix in '', '.copy':
            overwrite(path + suffix, b'after!')
            for client in r.clients:
                now = described(client, key + suffix)
                assert now['etag'] != before['etag'] and sorted(now) == ['content-type', 'etag'], now
            a.request('PUT', key + suffix, b'x', if_match=before['etag']).expect(412, 'PreconditionFailed')
        assert before['etag'] not in listed(a, 'changed').values()

    # A matching MD5 is not enough if the object has a checksum too.
    put(a, '/changed/g', b'data')
    os.setxattr(top + '/g', RECORD, os.getxattr(top + '/g', RECORD).replace(crc32(b'data').encode(), crc32(b'else').encode()))
    rewrite(top + '/g')
    assert 'x-amz-checksum-crc32' not in described(a, '/changed/g')


@suite.case
def hard_links(r):
    top, a = r.bucket('links'), r.a
    put(a, '/links/a', b'data')
    before = described(a, '/links/a')
    for name, source, directive in ('b', 'a', 'COPY'), ('c', 'a', 'REPLACE'), ('d', 'd', 'REPLACE'):
        os.link(top + '/a', top + '/' + name)
        a.request('PUT', '/links/' + name, x_amz_copy_source='links/' + source, x_amz_metadata_directive=directive,
                  x_amz_meta_a='2').expect()
        now = described(r.b, '/links/' + name)
        assert (now['etag'], now['x-amz-meta-a']) == (md5(b'data'), '1' if directive == 'COPY' else '2')
        assert described(r.b, '/links/a') == before and r.b.get('/links/' + name) == b'data'


@suite.case
def headers_for_a_mounted_file(r):
    top = r.bucket('adopted')
    with open(top + '/f', 'wb') as f:
        f.write(NOISE[:MIB])
    for name in 'g', 'f':
        r.a.request('PUT', '/adopted/' + name, x_amz_copy_source='adopted/f', x_amz_metadata_directive='REPLACE', x_amz_meta_a='1').expect()
        rewrite(top + '/' + name)
        now = described(r.b, '/adopted/' + name)
        assert (now['etag'], now['x-amz-meta-a']) == (md5(NOISE[:MIB]), '1')


@suite.case
def algorithms(r):
    """The xxHash values are those of the reference implementation for "abc"."""
    top, a = r.bucket('sums'), r.a
    values = {'sha512': hashlib.sha512(b'abc').hexdigest(), 'md5': hashlib.md5(b'abc').hexdigest(), 'xxhash64': '44bc2cf5ad770999',
              'xxhash3': '78af5f94892f3950', 'xxhash128': '06b05ab6733a618578af5f94892f3950'}
    for name, value in values.items():
        key, header, value = '/sums/' + name, 'x-amz-checksum-' + name, bytes.fromhex(value)
        a.request('PUT', key, b'abd', **{header: b64(value)}).expect(400, 'BadDigest')
        a.put(key, b'abc', **{header: b64(value)})
        assert described(r.b, key)[header] == b64(value)

        # The composite checksum of one part is the checksum of its checksum.
        a.put('/sums/inner', value)
        xml = a.request('PUT', '/sums/outer', x_amz_copy_source='sums/inner', x_amz_checksum_algorithm=name.upper()).expect().xml
        put_parts(a, key, [b'abc'], name.upper())
        rewrite(top + '/' + name)
        assert described(r.b, key)[header] == xml.findtext('Checksum' + name.upper()) + '-1'
        a.request('POST', key, query={'uploads': ''}, x_amz_checksum_algorithm=name.upper(),
                  x_amz_checksum_type='FULL_OBJECT').expect(400, 'InvalidRequest')


@suite.case
def empty_upload(r):
    """As on Amazon S3, an upload needs one part, which may be empty."""
    r.bucket('nothing')
    upload = r.a.create_upload('/nothing/f')
    r.a.complete('/nothing/f', upload, {}).expect(400, 'MalformedXML')
    r.a.complete('/nothing/f', upload, {1: r.a.put_part('/nothing/f', upload, 1, b'')}).expect()
    r.a.request('PUT', '/nothing/g', x_amz_copy_source='nothing/f').expect()
    assert r.b.get('/nothing/f') == r.b.get('/nothing/g') == b''


@suite.case
def attributes(r):
    top, a = r.bucket('attributes'), r.a

    def ask(key, names='ETag, Checksum,ObjectParts,StorageClass,ObjectSize', **headers):
        return r.b.request('GET', '/attributes/' + key, query={'attributes': ''}, x_amz_object_attributes=names, **headers)

    def page(**headers):
        parts = ask('m', **headers).expect().xml.find('ObjectParts')
        assert parts.findtext('PartsCount') == '2'
        return [tuple(e.text for e in part) for part in parts.findall('Part')], parts.findtext('IsTruncated')

    put(a, '/attributes/f', b'data')
    assert {e.tag: e.text for e in ask('f').expect().xml.iter() if e.text} == {
        'ETag': md5(b'data').strip('"'), 'ChecksumCRC32': crc32(b'data'), 'ChecksumType': 'FULL_OBJECT', 'StorageClass': 'STANDARD',
        'ObjectSize': '4'}
    assert [e.tag for e in ask('f', 'ObjectSize').expect().xml] == ['ObjectSize']
    ask('missing').expect(404, 'NoSuchKey')
    for response in ask('f', ','), ask('f', 'ETag,Color'), ask('f', x_amz_max_parts='-1'):
        response.expect(400, 'InvalidArgument')

    put_parts(a, '/attributes/m', [NOISE[:PART], b'end'], 'CRC32')
    first, second = ('1', str(PART), crc32(NOISE[:PART])), ('2', '3', crc32(b'end'))
    rewrite(top + '/m')
    assert page() == ([first, second], 'false') and page(x_amz_max_parts='1') == ([first], 'true')
    assert page(x_amz_part_number_marker='1') == ([second], 'false') and page(x_amz_part_number_marker=str(2**64 - 1)) == ([], 'false')
    part = r.b.request('GET', '/attributes/m', query={'partNumber': 2}, x_amz_checksum_mode='ENABLED').expect(206)
    assert (part.body, part.headers['x-amz-checksum-crc32']) == (b'end', crc32(b'end'))
    overwrite(top + '/m', b'other')
    assert [e.tag for e in ask('m').expect().xml] == ['ETag', 'StorageClass', 'ObjectSize']


@suite.case
def large_object(r):
    """No request waits for more than 1 GiB to be read. The record has the form of release 0.2.0, and belongs to another inode."""
    path, count = r.bucket('large') + '/f', 1025
    etag = '%s-%d' % (hashlib.md5(hashlib.md5(bytes(MIB)).digest() * count).hexdigest(), count)
    with open(path, 'wb') as f:
        f.truncate(count * MIB)
    os.setxattr(path, RECORD, b'x-amz-meta-a: 1\netag: %s\nparts: %d*%d\nsize: %d\nmtime: 1\ninode: 1\nepoch: 1\n' % (
        etag.encode(), MIB, count, count * MIB))
    first = described(r.a, '/large/f')
    assert first['x-amz-meta-a'] == '1' and etag not in first['etag']
    wait_until('the check of the ETag', lambda: etag in described(r.a, '/large/f')['etag'], 300)


@suite.case
def killed_gateway(r):
    r.bucket('killed')
    objects = {'k%d' % i: NOISE[i:i + 1000 * i] for i in range(20)}
    upload = r.a.create_upload('/killed/m')
    etags = {1: r.a.put_part('/killed/m', upload, 1, b'part')}
    for name, data in objects.items():
        put(r.a, '/killed/' + name, data)
    etag = r.a.complete('/killed/m', upload, etags).expect().xml.findtext('ETag')
    r.gateways[0].kill()
    assert r.b.complete('/killed/m', upload, etags).expect().xml.findtext('ETag') == etag

    for name, data in objects.items():
        assert r.b.get('/killed/' + name) == data  # This ends the dead gateway's lease, and starts a new epoch.
        headers = described(r.b, '/killed/' + name)
        assert (headers['etag'], headers['x-amz-checksum-crc32'], headers['x-amz-meta-a']) == (md5(data), crc32(data), '1')
    assert listed(r.b, 'killed') == {'m': etag, **{name: md5(data) for name, data in objects.items()}}


def main():
    need_fuse()
    with Cluster(1, 3, cluster_conf='pg_count=64') as c:
        rig = Rig(c.start())
        for case in suite.chosen(unchanged_content, mirrors, changed_content, hard_links, headers_for_a_mounted_file, algorithms,
                                 empty_upload, attributes, large_object, killed_gateway):
            print(case.__name__, flush=True)
            case(rig)


if __name__ == '__main__':
    main()
