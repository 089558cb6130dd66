#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests S3 directories and buckets: a prefix ends with its last object, no request discards their settings, and headers are complete."""
import os, random, struct

import suite
from cluster import Cluster, need_fuse
from s3 import Client, Rig, make_key

suite.declare('ram')

ANY = 0xffffffff
ACL = struct.pack('<I' + 'HHI' * 5, 2, 1, 7, ANY, 2, 5, 1234, 4, 5, ANY, 16, 5, ANY, 32, 5, ANY)  # mode 755, and user 1234 may read


def settings(r):
    """Functions that give a directory a setting, by the word with which DeleteBucket refers to it."""
    tercet = r.cluster.tercet
    found = [('mode', lambda d: os.chmod(d, 0o700)), ('mode', lambda d: os.chmod(d, 0o1755)),
             ('ACL', lambda d: os.setxattr(d, 'system.posix_acl_access', ACL)),
             ('ACL', lambda d: os.setxattr(d, 'system.posix_acl_default', ACL)),
             ('extended attributes', lambda d: os.setxattr(d, 'user.project', b'x')),
             ('quota', lambda d: tercet('quota', 'set', d, '--bytes=1G')), ('quota', lambda d: tercet('quota', 'set', d, '--files=100')),
             ('trash retention', lambda d: tercet('trash', 'keep', d, 'off')),
             ('snapshot schedule', lambda d: tercet('snapshot', 'schedule', d, 'monthly=1'))]
    return found + [('owner', lambda d: os.chown(d, 1000, -1)), ('owner', lambda d: os.chown(d, -1, 1000))] * (os.getuid() == 0)


def store(path):
    os.makedirs(os.path.dirname(path), exist_ok=True)
    open(path, 'w').close()


def is_invisible(r, bucket, prefix):
    return all(client.keys(bucket, prefix=prefix[:n], delimiter=delimiter) == [] and
               client.request('HEAD', '/%s/%s' % (bucket, prefix)).status == 404
               for client in r.clients for n in (len(prefix) - 1, len(prefix)) for delimiter in ('', '/'))


@suite.case
def spared_directories(r):
    top = r.bucket('spared')
    for i, (word, change) in enumerate(settings(r)):
        key, d = '/spared/%d/inbox/' % i, '%s/%d/inbox' % (top, i)
        r.a.put(key + 'a')
        change(d)
        inode = os.stat(d).st_ino
        r.a.delete(key + 'a')
        r.b.delete(key)
        r.a.put(key)
        assert r.b.keys('spared', delimiter='/') == ['%d/' % i]
        r.b.delete(key)
        r.a.delete(key)
        assert is_invisible(r, 'spared', '%d/' % i) and os.stat(d).st_ino == inode, word
    os.mkdir(top + '/plain')
    before = sorted(os.walk(top))
    r.a.request('DELETE', '/spared').expect(409, 'BucketNotEmpty')
    assert sorted(os.walk(top)) == before
    store(top + '/0/inbox/from-mount')
    assert r.a.keys('spared', delimiter='/') == ['0/']


@suite.case
def plain_directories(r):
    """What a directory inherits is not its own, and a marker does not turn one that was made on a mount into one that is pruned."""
    top = r.bucket('plain')
    os.chmod(top, 0o2775)
    os.setxattr(top, 'system.posix_acl_default', ACL)
    r.cluster.tercet('quota', 'set', top, '--bytes=1G')
    r.cluster.tercet('trash', 'keep', top, '1d')
    for key in ('a/b/c/f', 'a/b/', 'new/'):
        r.a.put('/plain/' + key)
    assert 'system.posix_acl_access' in os.listxattr(top + '/a/b')
    for key in ('a/b/', 'a/b/c/f', 'new/'):
        r.b.delete('/plain/' + key)
    assert os.listdir(top) == []

    top = r.bucket('marked')
    os.mkdir(top + '/made')
    for key in ('made/', 'made/', 'made/f'):
        r.a.put('/marked/' + key)
    for key in ('made/', 'made/f'):
        r.b.delete('/marked/' + key)
    assert os.listdir(top) == ['made'] and os.listxattr(top + '/made') == [] and is_invisible(r, 'marked', 'made/')
    r.a.delete('/marked/made/')
    assert os.listdir(top) == []


@suite.case
def buckets(r):
    for i, (word, change) in enumerate(settings(r)):
        top = r.bucket('bucket%d' % i)
        change(top)
        refusal = r.b.request('DELETE', '/bucket%d' % i).expect(409, 'BucketNotEmpty')
        assert 'bucket bucket%d has its own %s' % (i, word) in refusal.xml.findtext('Message') and os.path.isdir(top), refusal.body

    top = r.bucket('configured')
    os.makedirs(top + '/x/y')
    if os.getuid() == 0:
        os.setxattr(top, 'trusted.tercet.s3.tags', b'a=b')
        os.setxattr(top + '/x', 'trusted.tercet.s3.tags', b'a=b')  # It is a bucket for a key whose directory is this bucket.
        r.a.request('DELETE', '/configured').expect(409, 'BucketNotEmpty')
        os.removexattr(top + '/x', 'trusted.tercet.s3.tags')
    r.a.delete('/configured')
    assert os.listxattr(r.bucket('configured')) == []


@suite.case
def other_owners(r):
    """The owner that a key with --uid gave a directory does not keep other keys from deleting it, but one that was set later does."""
    top, mapped = r.bucket('shared'), Client(r.gateways[1], r.mapped)
    for creator, deleter in (mapped, r.a), (r.a, mapped):
        for key in ('a/b/f', 'a/marked/'):
            creator.put('/shared/' + key)
        assert (os.stat(top + '/a').st_uid == 4321) == (creator is mapped)
        deleter.delete_many('shared', ['a/b/f', 'a/marked/'])
        assert os.listdir(top) == []
    mapped.put('/shared/a/f')
    if os.getuid() == 0:
        os.chown(top + '/a', 1234, -1)
        r.a.delete('/shared/a/f')
        r.a.request('DELETE', '/shared').expect(409, 'BucketNotEmpty')
        os.chown(top + '/a', 4321, -1)
        r.a.delete('/shared')


@suite.case
def key_of_a_directory(r):
    """A directory that listings do not show gives way to an object of its name, unless something would be lost with it."""
    def multipart(key):
        upload = r.a.create_upload(key)
        r.b.complete(key, upload, {1: r.a.put_part(key, upload, 1, b'data')}).expect()

    top = r.bucket('replaced')
    r.a.put('/replaced/source', b'data')
    for i, upload in enumerate((lambda key: r.a.put(key, b'data'), lambda key: r.a.put(key, b'data', if_none_match='*'), multipart,
                                lambda key: r.a.request('PUT', key, x_amz_copy_source='/replaced/source').expect())):
        os.makedirs('%s/d/%d/x/y' % (top, i))
        upload('/replaced/d/%d' % i)
        assert r.b.get('/replaced/d/%d' % i) == b'data'

    for name in 'file', 'link', 'private', 'marked', 'conditional':
        os.makedirs('%s/%s/x/y' % (top, name))
    store(top + '/file/x/f')
    os.symlink('y', top + '/link/x/l')
    os.chmod(top + '/private/x/y', 0o700)
    r.a.put('/replaced/marked/')
    before = sorted(os.walk(top))
    refusals = {name: r.b.request('PUT', '/replaced/' + name).expect(409, 'KeyConflict') for name in ('file', 'link', 'private', 'marked')}
    assert 'directory private/x/y has its own mode' in refusals['private'].xml.findtext('Message')
    r.a.request('PUT', '/replaced/conditional', if_match='"0"').expect(404, 'NoSuchKey')
    r.a.request('PUT', '/replaced/conditional', b'data', content_md5='A' * 22 + '==').expect(400, 'BadDigest')
    assert sorted(os.walk(top)) == before


def expected_listing(keys, prefix, delimiter):
    ends = {key: key.find(delimiter, len(prefix)) if delimiter else -1 for key in keys if key.startswith(prefix)}
    return sorted({key if at < 0 else key[:at + len(delimiter)] for key, at in ends.items()})


@suite.case
def prefixes(r):
    """Every listing follows from the set of objects alone, whatever directories and symbolic links lie between them."""
    top, rng, keys = r.bucket('prefixes'), random.Random(1), set()
    for i in range(60):
        d = '/'.join(rng.choices(['a', 'ab', 'abc', 'b', 'b.a', 'ca', 'cb', 'd'], k=rng.randint(1, 3)))
        os.makedirs(os.path.join(top, d), exist_ok=True)
        if i % 10 == 0:
            keys.add(d + '/')
            r.a.put('/prefixes/%s/' % d)
        elif i % 10 == 1:
            keys.add(d + '/f')
            store(os.path.join(top, d, 'f'))
        elif i % 10 == 2:
            os.symlink('f', os.path.join(top, d, 'link%d' % i))
    for i in range(300):
        os.makedirs('%s/wide/%d' % (top, i))
    for step in range(2):
        for prefix in ('', 'a', 'a/', 'ab/', 'c'):
            for delimiter in ('', '/', 'b', 'a/', '/a'):
                got = r.clients[step].keys('prefixes', prefix=prefix, delimiter=delimiter, max_keys=rng.choice([1, 2, 1000]))
                assert got == expected_listing(keys, prefix, delimiter), (prefix, delimiter, got)
        r.a.delete_many('prefixes', r.a.keys('prefixes'))
        assert r.b.keys('prefixes', delimiter='/') == []
        keys = {'wide/%s/' % os.listdir(top + '/wide')[-1]}
        r.a.put('/prefixes/' + min(keys))


@suite.case
def headers(r):
    assert r.a.request('PUT', '/headers', b'<CreateBucketConfiguration/>').expect().headers['Location'] == '/headers'
    assert r.b.head('/headers')['x-amz-bucket-region'] == 'us-east-1'
    r.a.request('PUT', '/logo.svg', b'<svg/>').expect(400, 'MalformedXML')
    assert r.a.request('HEAD', '/logo.svg').status == 404

    expires = 'Thu, 01 Jan 2099 00:00:00 GMT'
    stored = {'cache_control': 'max-age=60', 'expires': expires, 'x_amz_meta_my_name': 'a<b', 'x-amz-meta-a!': 'x', 'x_amz_tagging': 'k=v'}
    etag = r.a.put('/headers/d/f.txt', b'data', x_amz_storage_class='REDUCED_REDUNDANCY', **stored)
    r.a.put('/headers/d/', content_type='application/x-directory', **stored)
    for method, query, control in ('HEAD', {}, 'max-age=60'), ('GET', {'response-cache-control': 'no-cache'}, 'no-cache'):
        got = r.b.request(method, '/headers/d/f.txt', query=query, if_none_match=etag).expect(304).headers
        assert (got['Cache-Control'], got['Expires'], got['ETag']) == (control, expires, etag)

    common = {'cache-control': 'max-age=60', 'expires': expires, 'X-Amz-Meta-My-Name': 'a<b'}
    for prefix in '', 'd/':
        xml = r.b.request('GET', '/headers', query={'list-type': 2, 'metadata': 'true', 'prefix': prefix}).expect().xml
        assert [{e.tag: e.text for e in found} for found in xml.iter('UserMetadata')] == [
            {'content-type': kind, **common} for kind in ('application/x-directory', 'text/plain; charset=utf-8')]
        assert [e.text for e in xml.iter('UserTags')] == ['k=v'] * 2
    assert b'UserMetadata' not in r.b.request('GET', '/headers', query={'list-type': 2, 'metadata': 'false'}).expect().body


def main():
    need_fuse()
    os.umask(0o022)
    with Cluster(1, 3, cluster_conf='pg_count=64') as c:
        mapped = make_key(c, 'mapped', '--role=write', '--directory=/s3', '--uid=4321', '--gid=4321')
        rig = Rig(c.start())
        rig.mapped = mapped
        for case in suite.chosen(spared_directories, plain_directories, buckets, other_owners, key_of_a_directory, prefixes, headers):
            print(case.__name__, flush=True)
            case(rig)


if __name__ == '__main__':
    main()
