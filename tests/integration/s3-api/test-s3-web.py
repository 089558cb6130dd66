#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests what web applications need from the S3 port: imported and limited access keys, CORS, and settings that survive restores."""
import errno, json, os, shutil, subprocess

import suite
import s3_settings
from cluster import Cluster, fails_with, need_fuse, need_root, program, read, wait_until, write
from s3 import CORS, Client, Key, Rig, cors_document, cors_rule, set_cors, users_file

suite.declare('sanitized ram')

APP, STRANGER = 'https://app.example.com', 'https://example.org'
# The styles of Amazon, MinIO, Garage and Ceph, and every character that an ID or a secret may have.
IMPORTED = [Key('AKIAEXAMPLEEXAMPLE00', 'k7/Qm+Zr0aLx9/TtYw3vNc5HbUe1Jd+Ps8GfRi2o'), Key('minioadmin', 'minioadmin'),
            Key('GK31c2f218a2e44f485b94239e', 'b892c066' * 8), Key('tenant$user:1/a+b=', 'c2VjcmV0: #/+=='),
            Key('#' + ''.join(chr(c) for c in range(33, 127) if chr(c) != ','), ''.join(map(chr, range(32, 127))) + '%41 é')]


def gateway_command(users, *args, secret='', status=0):
    done = subprocess.run([program('tercet'), 'gateway', '--users=' + users, *args], input=secret, capture_output=True, text=True,
                          timeout=60)
    assert done.returncode == status, (args, done.returncode, done.stderr)
    return done.stdout + done.stderr * ('--json' not in args)


class WebRig(Rig):
    """The directory /s3 is public."""

    def __init__(self, c):
        for key in IMPORTED:
            said = gateway_command(users_file(c), 's3key', key.id, '--directory=/s3', '--secret-file=-', secret=key.secret + '\n')
            assert 'AWS_SECRET' not in said
        super().__init__(c, s3_settings.PUBLIC_DIR)
        self.gateway = self.gateways[0]


@suite.case
def imported_keys(r):
    r.a.request('PUT', '/imported').expect()
    r.a.put('/imported/f', b'data')
    for key in IMPORTED:
        client = Client(r.gateway, key)
        assert client.get('/imported/f') == b'data' == client.send('GET', client.presign('GET', '/imported/f')).expect().body
        Client(r.gateway, Key(key.id, key.secret[:-1])).request('GET', '/imported/f').expect(403, 'SignatureDoesNotMatch')
    gateway_command(users_file(r.cluster), 'remove', IMPORTED[-1].id)
    wait_until('the key is refused', lambda: client.request('GET', '/').code == 'InvalidAccessKeyId', 60)


@suite.case
def editing_keys(r):
    users, secret_file = os.path.join(r.cluster.dir, 'edited.users'), os.path.join(r.cluster.dir, 'secret')

    def edit(*args, **options):
        return gateway_command(users, *args, **options)

    def buckets():
        (key,) = json.loads(edit('list', '--json'))
        assert (key['role'], key['directory']) == ('write', '/s3')
        return key.get('buckets')

    edit('s3key', 'app', '--role=write', '--directory=/s3', '--buckets=one,t:o $%,one')
    write(secret_file, b'0123456789abcdef\r\n')
    for options in ([], ['--secret-file=' + secret_file], ['--keep-secret', '--uid=1', '--gid=1']):
        assert 'only the buckets one,' in edit('s3key', 'app', *options) and buckets() == ['one', 't:o $%']
    assert edit('list').split()[5] == 'BUCKETS' and edit('list').endswith(" one,'t:o $%'\n")

    before = read(users)
    for bad in ('', 'a,', 'a, b', '*', 'a*', 'a/b', '.a', ','.join(map(str, range(257)))):
        edit('s3key', 'app', '--buckets=' + bad, status=2)
    for bad in ('', 'short', 'two lines\nof text\n', 'x' * 257, 'x' * 5000):
        edit('s3key', 'app', '--secret-file=-', secret=bad, status=2)
    edit('s3key', 'app', '--secret-file=-', secret='0123456789\0abc', status=1)
    assert 'TheSecretItself' not in edit('s3key', 'app', '--secret-file=TheSecretItself', status=1)
    edit('s3key', 'a,b', '--secret-file=' + secret_file, status=2)
    edit('s3key', 'missing', '--keep-secret', status=1)
    edit('token', 'other', '--buckets=one', status=2)
    edit('user', 'app', secret='a password\n', status=1)
    assert read(users) == before

    edit('s3key', 'app', '--keep-secret', '--all-buckets', '--uid=none')
    assert buckets() is None and read(users) == 'app:$s3$0123456789abcdef:write:/s3\n'

    write(users, before.replace('one,', 'one, '))
    assert 'is invalid' in edit('s3key', 'app', status=1)
    edit('remove', 'app')
    assert read(users) == ''


def cors_headers(response):
    """Every response says that it depends on the origin."""
    assert len(response.headers.get_all('Vary')) == 1 and response.headers['Vary'].startswith('Origin')
    return {name[len('access-control-'):].lower(): value for name, value in response.headers.items() if name.startswith('Access-Control-')}


def allowed(response):
    return cors_headers(response).get('allow-origin')


def preflight(client, url, origin=APP, method='PUT', headers=None):
    return client.send('OPTIONS', url, headers={'Origin': origin, 'Access-Control-Request-Method': method,
                                                **({'Access-Control-Request-Headers': headers} if headers else {})})


@suite.case
def without_rules(r):
    r.bucket('open')
    url = r.a.presign('PUT', '/open/f')
    answer = cors_headers(preflight(r.a, url, headers='authorization,x-amz-meta-a').expect())
    assert answer['allow-origin'] == '*' and answer['allow-headers'] == 'authorization,x-amz-meta-a' and 'PUT' in answer['allow-methods']
    for other in ('/open/f', '/missing/f', '/', url.replace('writer', 'nobody'), url.replace('/open', '/missing')):
        assert cors_headers(preflight(r.a, other, headers='authorization,x-amz-meta-a').expect()) == answer
    preflight(r.a, url, method='PATCH').expect(403, 'AccessForbidden')
    preflight(r.a, url, headers=','.join('h%d' % i for i in range(257))).expect(403, 'AccessForbidden')
    r.a.send('OPTIONS', url, headers={'Origin': APP}).expect(400, 'InvalidRequest')

    stored = r.a.send('PUT', url, b'data', {'Origin': APP}).expect()
    assert 'ETag' in cors_headers(stored)['expose-headers'] and 'allow-credentials' not in cors_headers(stored)
    for response, status in ((stored, 200), (r.b.request('GET', '/open/f', origin=APP, if_none_match=stored.headers['ETag']), 304),
                             (r.b.request('GET', '/open/f', origin=APP, range='bytes=9-'), 416),
                             (r.b.request('GET', '/missing/f', origin=APP), 404), (r.b.request('GET', '/', origin=APP), 200),
                             (r.b.request('GET', '/open', query={'website': ''}, origin=APP), 501),
                             (r.a.send('GET', url, headers={'Origin': APP}), 403), (r.a.send('GET', '/%zz', headers={'Origin': APP}), 400),
                             (r.a.send('GET', r.a.presign('GET', '/open/f', when=10 ** 9), headers={'Origin': APP}), 403)):
        assert (response.status, allowed(response)) == (status, '*')
    r.a.put('/open/public', b'data', x_amz_acl='public-read')
    assert cors_headers(r.a.request('GET', '/open/f').expect()) == {}
    for url, status in ('/open/f', 403), ('/open/public', 200), ('/open/public?X-Amz-Credential=writer&Signature=x', 200):
        response = r.a.send('GET', url, headers={'Origin': APP})
        assert (response.status, cors_headers(response)) == (status, {})


@suite.case
def with_rules(r):
    top = r.bucket('ruled')
    r.a.request('GET', '/ruled', query=CORS).expect(404, 'NoSuchCORSConfiguration')
    rules = (cors_rule('https://*.example.com', 'PUT', 'GET', AllowedHeader=['X-Amz-*', 'authorization'], ExposeHeader=['ETag'],
                       MaxAgeSeconds=[30], ID=['a &amp; b']), cors_rule('*', 'HEAD'))
    Client(r.gateway, r.reader).request('PUT', '/ruled', cors_document(*rules), CORS).expect(403, 'AccessDenied')
    set_cors(r.a, 'ruled', *rules)
    for bad, code in ((b'', 'MalformedXML'), (cors_document(cors_rule('*', 'PATCH')), 'InvalidRequest'),
                      (cors_document(*[cors_rule('*', 'GET', AllowedHeader=['x' * 200] * 4)] * 100), None)):
        response = r.a.request('PUT', '/ruled', bad, CORS)
        assert response.status == 400 and response.code == (code or response.code)
    assert ''.join(rules).encode() in r.b.request('GET', '/ruled', query=CORS).expect().body

    url = r.b.presign('PUT', '/ruled/f')
    answer = {'allow-origin': APP, 'allow-credentials': 'true', 'allow-methods': 'PUT, GET', 'expose-headers': 'ETag', 'max-age': '30'}
    for target in (url, '/ruled/f', '/ruled/f?AWSAccessKeyId=writer', Client(r.gateway, IMPORTED[3]).presign('PUT', '/ruled/f')):
        assert cors_headers(preflight(r.b, target, headers='x-amz-date').expect()) == {**answer, 'allow-headers': 'x-amz-date'}
        for other in ({'origin': STRANGER}, {'method': 'DELETE'}, {'headers': 'x-amz-date, content-type'}):
            assert cors_headers(preflight(r.b, target, **other).expect(403, 'AccessForbidden')) == {}
    preflight(Client(r.gateway, r.key, 'ruled.localhost'), '/f', STRANGER).expect(403, 'AccessForbidden')
    assert cors_headers(r.b.send('PUT', url, b'data', {'Origin': APP}).expect()) == answer
    assert cors_headers(r.b.send('GET', url, headers={'Origin': APP}).expect(403, 'SignatureDoesNotMatch')) == answer
    assert allowed(r.b.send('GET', url, headers={'Origin': STRANGER}).expect(403, 'SignatureDoesNotMatch')) is None
    assert allowed(r.b.send('GET', r.b.presign('GET', '/ruled/f'), headers={'Origin': STRANGER}).expect()) is None
    assert cors_headers(r.b.send('HEAD', r.b.presign('HEAD', '/ruled/f'), headers={'Origin': STRANGER}).expect()) == {
        'allow-origin': '*', 'allow-methods': 'HEAD'}

    os.setxattr(top, 'trusted.tercet.s3.cors', b'<CORSConfiguration><CORSRule><AllowedOrigin>*</AllowedOrigin>')
    preflight(r.b, url).expect(403, 'AccessForbidden')
    r.b.request('GET', '/ruled', query=CORS).expect(500, 'InternalError')
    for _ in range(2):
        r.a.request('DELETE', '/ruled', query=CORS).expect(204)
    assert allowed(preflight(r.b, url, STRANGER).expect()) == '*' and r.b.get('/ruled/f') == b'data'


@suite.case
def rules_that_a_preflight_cannot_find(r):
    """The bucket is outside the public directory, so only a presigned URL identifies it."""
    client = Client(r.gateway, r.other)
    client.request('PUT', '/hidden').expect()
    set_cors(client, 'hidden', cors_rule(APP, 'PUT', AllowedHeader=['authorization', 'x-amz-*']))
    preflight(client, client.presign('PUT', '/hidden/f'), STRANGER).expect(403, 'AccessForbidden')
    preflight(client, '/hidden/f', STRANGER, headers='authorization').expect()
    for method, headers in (('PUT', {'origin': STRANGER}), ('POST', {'origin': APP}), ('GET', {'origin': APP}),
                            ('PUT', {'origin': APP, 'content_type': 'image/png'})):
        client.request(method, '/hidden/f', **headers).expect(403, 'AccessForbidden')
    assert client.keys('hidden') == []
    client.put('/hidden/allowed', origin=APP, content_type='text/plain')
    client.put('/hidden/same-origin', origin='http://' + client.host)
    client.put('/hidden/proxied', origin=STRANGER, sec_fetch_site='same-origin')


@suite.case
def settings_survive(r):
    """The tests of mirrors and of restoring the metadata check the same."""
    c, top = r.cluster, r.mount + '/s3/site'
    first = s3_settings.configure(r.a, 'site')
    c.tercet('snapshot', 'create', r.mount + '/s3', 'first')
    changed = s3_settings.change(r.a, 'site')
    c.tercet('snapshot', 'create', r.mount + '/s3', 'changed')
    c.tercet('snapshot', 'restore', top, 'first')  # The tags of objects return, but neither settings nor access do.
    s3_settings.check(r.b, 'site', {**changed, **{name: {**changed[name], 'tags': first[name]['tags']} for name in s3_settings.OBJECTS}})
    c.tercet('snapshot', 'restore', r.mount + '/s3', 'changed')
    s3_settings.check(r.b, 'site', changed)

    os.rename(top, r.mount + '/original')
    c.tercet('clone', r.mount + '/s3/.snapshots/first/site', top)
    s3_settings.activate_copy(r.b, 'site', top)
    s3_settings.check(r.b, 'site', first)

    shutil.rmtree(top)
    c.tercet('trash', 'restore', top)
    s3_settings.check(r.b, 'site', first)
    r.a.delete_many('site', s3_settings.OBJECTS)
    r.a.delete('/site')
    c.tercet('trash', 'restore', top)
    s3_settings.check(r.b, 'site', first)

    # Nothing shows whether the policy and the rules were deleted before the bucket was.
    shutil.rmtree(top)
    assert 'returns without its S3 policy' in c.tercet('snapshot', 'restore', '--json', r.mount + '/s3', 'first').stdout
    closed = {name: {**first[name], 'public': False, 'acl': first['private']['acl']} for name in s3_settings.OBJECTS}
    s3_settings.check(r.b, 'site', {**first, **closed, 'policy': changed['policy'], 'lifecycle': changed['lifecycle']})


@suite.case
def only_root_changes_settings(r):
    """Not even the owner of the bucket's directory can, and a copy through the HTTP API has no settings."""
    top, name = r.bucket('owned'), 'trusted.tercet.s3.cors'
    set_cors(r.a, 'owned', cors_rule(APP, 'GET'))
    before = os.getxattr(top, name)
    os.chown(top, 65534, 65534)
    directory = os.open(top, os.O_RDONLY)
    os.seteuid(65534)
    try:
        os.setxattr(directory, 'user.allowed', b'1')
        for attempt in (lambda: os.setxattr(directory, 'trusted.tercet.s3.acl', b'public-read'), lambda: os.removexattr(directory, name)):
            assert fails_with(errno.EPERM, attempt)
    finally:
        os.seteuid(0)
        os.close(directory)
    assert os.getxattr(top, name) == before
    assert r.gateway.request('COPY', '/files/s3/owned/', Destination='/files/s3/copied/')[0] == 201
    assert os.listxattr(r.mount + '/s3/copied') == ['user.allowed']


def main():
    need_fuse()
    need_root('trusted extended attributes')
    with Cluster(1, 3, cluster_conf='pg_count=16') as c:
        rig = WebRig(c.start())
        for case in suite.chosen(imported_keys, editing_keys, without_rules, with_rules, rules_that_a_preflight_cannot_find,
                                 settings_survive, only_root_changes_settings):
            print(case.__name__, flush=True)
            case(rig)


if __name__ == '__main__':
    main()
