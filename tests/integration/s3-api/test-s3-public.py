#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests what an S3 request addresses and who may make it: virtual hosts, bucket policies, ACLs and keys for named buckets."""
import errno, json, os, pathlib, re, subprocess, sys

import suite
from cluster import Cluster, may_fail_with, need_fuse, program, wait_until
from s3 import Client, Rig, S3Gateway, make_key, users_file

suite.declare('sanitized ram')


@suite.case
def virtual_hosts(r):
    photos, logs = r.bucket('photos'), r.bucket('logs')
    r.bucket('with.dots')

    def at(name):
        return Client(r.gateways[0], r.key, name)

    for i, name in enumerate(('photos.localhost', 'PHOTOS.s3.example.test.', 'photos.example.test')):
        for key in 'logo%d.svg' % i, 'logs/today %d' % i, 'photos/%d' % i:
            at(name).put('/' + key, b'<svg/>')
            assert r.b.get('/photos/' + key) == at(name).get('/' + key) == b'<svg/>'
    host = at('photos.localhost')
    assert os.listdir(logs) == [] and host.keys('') == r.b.keys('photos') and len(host.keys('')) == 9
    assert host.send('GET', host.presign('GET', '/logo0.svg')).expect().body == b'<svg/>'
    host.put('/copy', x_amz_copy_source='/photos/logo0.svg')
    host.request('PUT', '/a//x', b'1').expect(400, 'InvalidArgument')
    assert at('photos.s3.localhost').get('/logo0.svg') == b'<svg/>'
    at('with.dots.localhost').put('/f', b'dots')
    assert r.b.get('/with.dots/f') == b'dots'
    log = pathlib.Path(r.cluster.dir, 'access.log')
    wait_until('the access log names the bucket', lambda: log.exists() and re.search('"PUT /f .* bucket="with.dots"', log.read_text()))
    at('missing.localhost').request('PUT', '/logs/x', b'1').expect(404, 'NoSuchBucket')
    at('created.localhost').request('PUT', '/').expect()
    r.b.head('/created')

    # These are path style: the gateway's names, names that cannot begin with a bucket, and unknown names that do not.
    for name in 'localhost', 's3.example.test', 's3.localhost', 'photos', 'store.unknown.test', 'photos.unknown.test':
        assert at(name).get('/photos/logo0.svg') == b'<svg/>', name

    # An unknown name that begins with a bucket could be either.
    for name, path in ('photos', '/logs/x'), ('photos', '/logo.svg'), ('photos', '/'), ('with.dots', '/logs/x'):
        refusal = at(name + '.unknown.test').request('PUT' if path != '/' else 'GET', path).expect(400, 'InvalidRequest')
        assert "Add unknown.test to the gateway's names" in refusal.xml.findtext('Message')
    at('missing.unknown.test').request('PUT', '/empty.txt', query={'x-id': 'PutObject'}).expect(400, 'InvalidRequest')
    assert os.listdir(logs) == [] and sorted(os.listdir(os.path.dirname(photos))) == ['created', 'logs', 'photos', 'with.dots']

    for client, path, scheme in (host, '/a b', 'http'), (r.a, '/photos/a b', 'https'):
        upload = client.create_upload(path)
        done = client.complete(path, upload, {1: client.put_part(path, upload, 1, b'part')}, x_forwarded_proto=scheme).expect()
        assert done.xml.findtext('Location') == '%s://%s%s' % (scheme, client.host, path.replace(' ', '%20'))


def statement(bucket, action='s3:GetObject', resource='/*', **more):
    return {'Effect': 'Allow', 'Principal': '*', 'Action': action, 'Resource': 'arn:aws:s3:::' + bucket + resource, **more}


def put_policy(client, bucket, *statements):
    return client.request('PUT', '/' + bucket, json.dumps({'Version': '2012-10-17', 'Statement': statements}).encode(), {'policy': ''})


def unsigned(r, url, method='GET', **headers):
    """Returns the status, from the gateway that did not make the setting."""
    return r.b.send(method, url, headers=headers).status


@suite.case
def policies(r):
    top = r.bucket('site')
    for key in 'public/a.png', 'public/old', 'secret', 'publicity', 'users/é/avatar.jpg', 'users/é/mail.txt':
        r.a.put('/site/' + key, b'data')
    assert unsigned(r, '/site/public/a.png') == 403
    put_policy(r.a, 'site', statement('site', resource='/public/*'), statement('site', resource='/users/?/*.jpg', Principal={'AWS': ['*']}),
               statement('site', 's3:ListBucket', '', Condition={'StringLike': {'s3:prefix': ['public/*']}})).expect(204)
    assert len(json.loads(r.b.request('GET', '/site', query={'policy': ''}).expect().body)['Statement']) == 3
    assert r.b.request('GET', '/site', query={'policyStatus': ''}).xml.findtext('IsPublic') == 'true'
    assert r.b.send('GET', '/site/public/a.png?v=17').expect().body == b'data'
    assert Client(r.gateways[1], None, 'site.localhost').send('GET', '/public/a.png', headers={'range': 'bytes=1-2'}).body == b'at'
    assert [e.text for e in r.b.send('GET', '/site?prefix=public/').expect().xml.iter('Key')] == ['public/a.png', 'public/old']
    os.mkdir(top + '/public/.snapshots/before')
    r.a.delete('/site/public/old')
    os.symlink('../secret', top + '/public/link')
    assert r.b.get('/site/public/.snapshots/before/old') == b'data'
    for status, urls in ((200, ['/site/users/%C3%A9/avatar.jpg']),
                         (404, ['/site/public/old', '/site/public/link', '/site/public/../secret', '/site/public/%2e%2e/secret', '/no/x']),
                         (403, ['/', '/site', '/site?prefix=publi', '/site?policy', '/site?uploads', '/site?versions&prefix=public/',
                                '/site/secret', '/site/absent', '/site/publicity', '/site/users/%C3%A9/mail.txt', '/site/public/a.png?acl',
                                '/site/public/a.png?tagging', '/site/public/a.png?response-content-type=text/html',
                                '/site/public/.snapshots/before/old', '/site/public/%2Esnapshots/before/old',
                                '/site?prefix=public/.snapshots/before/'])):
        assert {url: unsigned(r, url) for url in urls} == dict.fromkeys(urls, status)
    for method, url in ('PUT', '/site/public/a.png'), ('DELETE', '/site/public/a.png'), ('DELETE', '/site?policy'), ('PUT', '/new'):
        assert unsigned(r, url, method) == 403
    assert unsigned(r, '/site/public/a.png', authorization='nonsense') == 400
    put_policy(Client(r.gateways[0], r.reader), 'site', statement('site')).expect(403, 'AccessDenied')

    # A policy names its bucket, so it does not publish the directory under another name.
    os.rename(top, top + '2')
    assert unsigned(r, '/site2/public/a.png') == 403
    os.rename(top + '2', top)
    assert unsigned(r, '/site/public/a.png', 'HEAD') == 200
    names = ['arn:aws:s3:::site/%s' % name for name in (*range(700), 'secret')]  # Some applications name each object.
    put_policy(r.a, 'site', statement('site', Resource=names), statement('site', resource='/public/*')).expect(204)
    assert unsigned(r, '/site/secret') == 200
    r.a.request('DELETE', '/site', query={'policy': ''}).expect(204)
    assert unsigned(r, '/site/public/a.png') == 403
    r.b.request('GET', '/site', query={'policy': ''}).expect(404, 'NoSuchBucketPolicy')


@suite.case
def saved_on_windows(r):
    """A byte order mark is skipped and not stored. JSON cannot be UTF-16, whereas XML can."""
    r.bucket('windows')
    policy = json.dumps({'Statement': statement('windows')}, indent=2).replace('\n', '\r\n') + '\r\n\r\n'
    r.a.request('PUT', '/windows', policy.encode('utf-8-sig'), {'policy': ''}).expect(204)
    assert r.b.request('GET', '/windows', query={'policy': ''}).expect().body == policy.encode()
    assert b'UTF-16' in r.a.request('PUT', '/windows', policy.encode('utf-16'), {'policy': ''}).expect(400, 'MalformedPolicy').body
    for setting, text in (('cors', '<CORSConfiguration>\r\n<CORSRule><AllowedOrigin>https://tmp</AllowedOrigin>'
                           '<AllowedMethod>GET</AllowedMethod></CORSRule></CORSConfiguration>\r\n\r\n'),
                          ('lifecycle', '<LifecycleConfiguration>\r\n<Rule><Prefix>tmp</Prefix><Status>Enabled</Status>'
                           '<Expiration><Days>9</Days></Expiration></Rule></LifecycleConfiguration>\r\n\r\n')):
        for encoding in 'utf-8-sig', 'utf-16':
            r.a.request('PUT', '/windows', text.encode(encoding), {setting: ''}).expect()
            assert b'tmp</' in r.b.request('GET', '/windows', query={setting: ''}).expect().body


@suite.case
def refused_policies(r):
    top = r.bucket('strict')
    r.a.put('/strict/f', b'data')
    good = statement('strict')
    for change in ({'Effect': 'Deny'}, {'Principal': {'AWS': 'arn:aws:iam::1:root'}}, {'Action': ['s3:GetObject', 's3:PutObject']},
                   {'Action': 's3:*'}, {'NotResource': 'x'}, {'Resource': 'arn:aws:s3:::strictly/*'}, {'Resource': 'arn:aws:s3:::strict'},
                   {'Resource': 'arn:aws:s3:::strict/${aws:userid}/*'}, {'Condition': {'IpAddress': {'aws:SourceIp': '10.0.0.0/8'}}},
                   {'Condition': {'StringLike': {'s3:prefix': '*', 'aws:Referer': 'x'}}}, {'Sid': 'x' * 20480}):
        put_policy(r.a, 'strict', good, {**good, **change}).expect(400, 'MalformedPolicy')
    twice = json.dumps({'Statement': good}).replace('"Effect"', '"Effect": "Deny", "Effect"').encode()
    for body in b'', b'{}', twice, b'[' * 2047 + b']' * 2047, b'{"a":' * 4000, json.dumps({'Statement': good}).encode() + b'\0':
        r.a.request('PUT', '/strict', body, {'policy': ''}).expect(400, 'MalformedPolicy')
    assert unsigned(r, '/strict/f') == 403

    # An ordinary user who may write to the bucket can publish nothing.
    os.chmod(top, 0o777)
    os.chmod(top + '/f', 0o666)
    mount = os.open(top, os.O_RDONLY)
    script = 'import os; os.fchdir(%d); os.setuid(1000); os.setxattr("f", "user.tercet.s3", b"acl: public-read\\n"); ' % mount
    user = subprocess.run([sys.executable, '-c', script + 'os.setxattr(".", "trusted.tercet.s3.acl", b"public-read")'], pass_fds=[mount],
                          capture_output=True, timeout=60)
    os.close(mount)
    assert b'PermissionError' in user.stderr and os.getxattr(top + '/f', 'user.tercet.s3') == b'acl: public-read\n', user
    assert unsigned(r, '/strict/f') == 403


def is_public(r, path):
    """Whether it is readable without a signature, which must be what its ACL says."""
    status = unsigned(r, path)
    assert status == (200 if b'AllUsers' in r.b.request('GET', path, query={'acl': ''}).expect().body else 403), (path, status)
    return status == 200


@suite.case
def acls(r):
    top, a, public = r.bucket('media'), r.a, {'x_amz_acl': 'public-read'}
    etag = a.put('/media/open', b'1', x_amz_meta_a='b', **public)
    a.put('/media/plain', b'2')
    a.put('/media/closed', b'3', x_amz_acl='private')
    a.put('/media/copy', x_amz_copy_source='/media/open')
    a.put('/media/open-copy', x_amz_copy_source='/media/closed', **public)
    upload = a.create_upload('/media/parts', **public)
    a.complete('/media/parts', upload, {1: a.put_part('/media/parts', upload, 1, b'4')}).expect()
    keys = ['', '/open', '/plain', '/closed', '/copy', '/open-copy', '/parts']
    assert [key for key in keys if is_public(r, '/media' + key)] == ['/open', '/open-copy', '/parts']

    a.request('PUT', '/media', **public).expect(409, 'BucketAlreadyOwnedByYou')
    assert not is_public(r, '/media')
    a.request('PUT', '/media', query={'acl': ''}, **public).expect()
    a.request('PUT', '/media', x_amz_acl='private').expect()
    assert [key for key in keys if not is_public(r, '/media' + key)] == ['/closed']
    with open(top + '/closed', 'ab') as f:
        f.write(b'more')
    assert not is_public(r, '/media/closed')
    document = a.request('GET', '/media', query={'acl': ''}).body
    a.request('PUT', '/media', query={'acl': ''}, x_amz_acl='private').expect()

    a.request('PUT', '/media/open', query={'acl': ''}, x_amz_acl='private').expect()
    a.request('PUT', '/media/plain', document, {'acl': ''}).expect()
    a.put('/media/parts', b'overwritten')
    assert [key for key in keys if is_public(r, '/media' + key)] == ['/plain', '/open-copy']
    assert (r.b.head('/media/open')['ETag'], r.b.head('/media/open')['x-amz-meta-a']) == (etag, 'b')
    a.request('PUT', '/media/open', document.replace(b'>READ<', b'>WRITE<'), {'acl': ''}).expect(501, 'NotImplemented')
    for acl in 'public-read-write', 'authenticated-read':
        a.request('PUT', '/media/open', b'x', x_amz_acl=acl).expect(501, 'NotImplemented')

    a.request('PUT', '/media/open', b'x', x_amz_acl='public-ready').expect(400, 'InvalidArgument')

    a.request('PUT', '/born-public', **public).expect()
    assert is_public(r, '/born-public')
    a.delete('/born-public')
    a.request('PUT', '/born-public').expect()
    assert not is_public(r, '/born-public')


@suite.case
def private_objects(r):
    """In a public bucket, only a request for public-read publishes a private object or its data."""
    a = r.a
    a.request('PUT', '/open', x_amz_acl='public-read').expect()
    keys = ['source', 'itself', 'put', 'parts', 'http', 'marker/']
    for key in keys:
        a.put('/open/' + key, b'' if key == 'marker/' else b'data', x_amz_acl='private')
    a.put('/open/itself', x_amz_copy_source='/open/itself', x_amz_metadata_directive='REPLACE', content_type='text/x-test')
    a.put('/open/copy', x_amz_copy_source='/open/source')
    a.put('/open/put', b'new')
    a.put('/open/marker/')
    assert r.gateways[0].request('PUT', '/files/s3/open/http', b'new')[0] == 204
    for key, headers in ('parts', {}), ('new-parts', {'x_amz_acl': 'private'}):
        upload = a.create_upload('/open/' + key, **headers)
        a.complete('/open/' + key, upload, {1: a.put_part('/open/' + key, upload, 1, b'new')}).expect()
    upload = a.create_upload('/open/part-copy')
    part = a.request('PUT', '/open/part-copy', query={'uploadId': upload, 'partNumber': 1}, x_amz_copy_source='/open/source').expect()
    a.complete('/open/part-copy', upload, {1: part.xml.findtext('ETag')}).expect()
    a.put('/open/record', b'data', x_amz_acl='private')
    os.setxattr(r.mount + '/s3/open/record', 'user.tercet.s3', b'malformed')
    keys += ['copy', 'new-parts', 'part-copy', 'record']
    assert [key for key in keys if is_public(r, '/open/' + key)] == []

    a.put('/open/put', b'new', x_amz_acl='public-read')
    a.request('PUT', '/open/http', query={'acl': ''}, x_amz_acl='public-read').expect()
    a.put('/open/copy', x_amz_copy_source='/open/source', x_amz_acl='public-read')
    a.delete('/open/parts')
    a.put('/open/parts', b'unrelated')
    assert [key for key in keys if is_public(r, '/open/' + key)] == ['put', 'parts', 'http', 'copy']


@suite.case
def no_space_for_acl(r):
    """On a full disk, too, a file cannot get another attribute. The request fails, but the object is no longer public."""
    path, count, size = r.bucket('crowded') + '/f', 0, 1 << 16
    r.a.put('/crowded/f', b'data', x_amz_acl='public-read')
    while size:
        count += 1
        if may_fail_with(errno.ENOSPC, os.setxattr, path, 'user.%d' % count, bytes(size)):
            size //= 2
    r.a.request('PUT', '/crowded/f', query={'acl': ''}, x_amz_acl='private').expect(507, 'InsufficientStorage')
    assert not is_public(r, '/crowded/f')


@suite.case
def ownership(r):
    """BucketOwnerEnforced means that the bucket has no ACLs."""
    enforced, public = {'x_amz_object_ownership': 'BucketOwnerEnforced'}, {'x_amz_acl': 'public-read'}
    r.a.request('PUT', '/enforced', **enforced, **public).expect(400, 'InvalidRequest')
    r.a.request('PUT', '/enforced', **enforced).expect()
    r.b.request('PUT', '/enforced/f', **public).expect(403, 'AccessDenied')
    r.a.request('DELETE', '/enforced', query={'publicAccessBlock': ''}).expect(204)
    r.b.request('PUT', '/enforced/f', **public).expect(403, 'AccessDenied')
    r.b.request('PUT', '/enforced', query={'acl': ''}, **public).expect(403, 'AccessDenied')
    r.a.request('PUT', '/with-acls', x_amz_object_ownership='ObjectWriter', **public).expect()
    assert is_public(r, '/with-acls')


@suite.case
def confined_users(r):
    """A user who is confined to a part of a bucket does not learn the keys that its policy names elsewhere."""
    r.bucket('homes')
    patterns = ['ann/www/*', 'a*.png', '*/avatar', 'anna/*', 'bob/unguessable']
    put_policy(r.a, 'homes', *(statement('homes', resource='/' + p) for p in patterns)).expect(204)
    body = r.gateways[0].request('GET', '/api/v1/public', Authorization='Bearer ' + r.token)[2]
    assert [(b['name'], b['read']) for b in json.loads(body)['buckets']] == [('homes', patterns[:3])], body


@suite.case
def blocks(r):
    def block(*names):
        body = '<PublicAccessBlockConfiguration>%s</PublicAccessBlockConfiguration>' % ''.join('<%s>true</%s>' % (n, n) for n in names)
        return r.a.request('PUT', '/blocked', body.encode(), {'publicAccessBlock': ''})

    r.bucket('blocked')
    r.a.put('/blocked/by-acl', x_amz_acl='public-read')
    r.a.put('/blocked/by-policy')
    policy = statement('blocked', resource='/by-policy')
    put_policy(r.a, 'blocked', policy).expect(204)
    for name, statuses in ('IgnorePublicAcls', [403, 200]), ('RestrictPublicBuckets', [200, 403]), ('BlockPublicAcls', [200, 200]):
        block(name).expect()
        assert [unsigned(r, '/blocked/by-' + what) for what in ('acl', 'policy')] == statuses
    r.b.request('PUT', '/blocked/new', x_amz_acl='public-read').expect(403, 'AccessDenied')
    block('BlockPublicPolicy').expect()
    block('BlockEverything').expect(400, 'MalformedXML')
    put_policy(r.b, 'blocked', policy).expect(403, 'AccessDenied')
    assert r.b.request('GET', '/blocked', query={'publicAccessBlock': ''}).xml.findtext('BlockPublicPolicy') == 'true'
    r.a.request('DELETE', '/blocked', query={'publicAccessBlock': ''}).expect(204)
    r.b.request('GET', '/blocked', query={'publicAccessBlock': ''}).expect(404, 'NoSuchPublicAccessBlockConfiguration')


@suite.case
def other_directories(r):
    """Nothing is public outside s3_public_dir, or at a gateway without that setting."""
    r.a.request('PUT', '/shared-name', x_amz_acl='public-read').expect()
    other = Client(r.gateways[0], r.other)
    other.request('PUT', '/shared-name').expect()
    other.put('/shared-name/f', b'private')
    assert unsigned(r, '/shared-name/f') == 404
    closed = S3Gateway(r.cluster).start_serving(r.key)
    for client in other, Client(closed, r.key):
        assert b's3_public_dir' in put_policy(client, 'shared-name', statement('shared-name')).expect(403, 'AccessDenied').body
        client.request('PUT', '/shared-name/g', x_amz_acl='public-read').expect(403, 'AccessDenied')
        assert client.get('/shared-name/g') is None
    Client(closed, None).send('GET', '/shared-name').expect(403, 'AccessDenied')
    r.a.request('GET', '/shared-name', x_amz_expected_bucket_owner='writer').expect()
    r.a.request('GET', '/shared-name', x_amz_expected_bucket_owner='111122223333').expect(403, 'AccessDenied')


@suite.case
def limited_keys(r):
    r.bucket('mine')
    r.bucket('mine-not')
    r.a.put('/mine-not/f', b'secret')
    upload = r.a.create_upload('/mine-not/m')
    limited = Client(r.gateways[1], r.limited)
    limited.put('/mine/f', b'own')
    limited.request('PUT', '/mine-later').expect()
    first = limited.request('GET', '/', query={'max-buckets': 1}).expect().xml
    second = limited.request('GET', '/', query={'continuation-token': first.findtext('ContinuationToken')}).expect().xml
    assert sorted(e.text for page in (first, second) for e in page.iter('Name')) == ['mine', 'mine-later']
    for method, path in ('GET', '/mine-not'), ('GET', '/mine-not/f'), ('PUT', '/mine-not/g'), ('DELETE', '/mine-not/f'), ('PUT', '/unmade'):
        limited.request(method, path).expect(403, 'AccessDenied')
    limited.request('PUT', '/mine/copy', x_amz_copy_source='/mine-not/f').expect(403, 'AccessDenied')
    limited.request('PUT', '/mine/copy', x_amz_copy_source='/mine/../mine-not/f').expect(404, 'NoSuchKey')
    limited.request('DELETE', '/mine/m', query={'uploadId': upload}).expect(404, 'NoSuchUpload')
    Client(r.gateways[1], r.limited, 'mine-not.localhost').request('GET', '/f').expect(403, 'AccessDenied')


def main():
    need_fuse()
    with Cluster(1, 3, cluster_conf='pg_count=64') as c:
        limited = make_key(c, 'limited', '--role=write', '--directory=/s3', '--buckets=mine,mine-later')
        token = subprocess.run([program('tercet'), 'gateway', 'token', 'ann', '--directory=/s3/homes/ann', '--users=' + users_file(c)],
                               capture_output=True, check=True, timeout=60).stdout
        rig = Rig(c.start(), '--s3-public-dir=/s3', '--names=example.test,s3.example.test', '--access-log=%s/access.log' % c.dir)
        rig.limited, rig.token = limited, token.decode().strip()
        for case in suite.chosen(virtual_hosts, policies, saved_on_windows, refused_policies, acls, private_objects, no_space_for_acl,
                                 ownership, confined_users, blocks, other_directories, limited_keys):
            print(case.__name__, flush=True)
            case(rig)


if __name__ == '__main__':
    main()
