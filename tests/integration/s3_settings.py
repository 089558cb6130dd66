# SPDX-License-Identifier: Apache-2.0
"""Support for the tests in which a bucket's settings, and the tags and ACLs of its objects, must survive a mirror or a restore."""
import json
import os
import random

from s3 import Client, S3Gateway, cors_rule, make_key, set_cors

PUBLIC_DIR = '--s3-public-dir=/s3'
BUCKET_SETTINGS = ('acl', 'cors', 'lifecycle', 'policy', 'publicAccessBlock', 'tagging')
# A rollback copies small files and clones large ones.
OBJECTS = {'by-acl': b'small', 'dir/by-acl': random.Random(1).randbytes(1100) * 1000, 'private': b'private', 'public/by-policy': b'policy'}


def start_client(c):
    key = make_key(c, 'writer', '--role=write', '--directory=/s3')
    return Client(S3Gateway(c, PUBLIC_DIR).start_serving(key), key)


def put_setting(client, path, name, text='', **headers):
    response = client.request('PUT', path, text.encode(), {name: ''}, **headers)
    assert response.status in (200, 204), response.body


def tagging(value):
    return '<Tagging><TagSet><Tag><Key>team</Key><Value>%s</Value></Tag></TagSet></Tagging>' % value


def configure(client, bucket):
    """Creates a bucket with every kind of setting, and returns observe()."""
    top = '/' + bucket
    client.request('PUT', top).expect()
    set_cors(client, bucket, cors_rule('https://first.example.com', 'GET'))
    put_setting(client, top, 'tagging', tagging('first'))
    put_setting(client, top, 'lifecycle', '<LifecycleConfiguration><Rule><ID>a</ID><Filter><Prefix>tmp/</Prefix></Filter>'
                '<Status>Enabled</Status><Expiration><Days>30</Days></Expiration></Rule></LifecycleConfiguration>')
    put_setting(client, top, 'policy', json.dumps({'Version': '2012-10-17', 'Statement': [
        {'Effect': 'Allow', 'Principal': '*', 'Action': 's3:GetObject', 'Resource': 'arn:aws:s3:::%s/public/*' % bucket}]}))
    put_setting(client, top, 'publicAccessBlock',
                '<PublicAccessBlockConfiguration><BlockPublicPolicy>true</BlockPublicPolicy></PublicAccessBlockConfiguration>')
    for name, data in OBJECTS.items():
        client.put(top + '/' + name, data, x_amz_tagging='team=first', content_type='text/x-test', x_amz_meta_color='blue',
                   x_amz_acl='public-read' if name.endswith('by-acl') else 'private')
    seen = observe(client, bucket)
    assert all(seen[name][0] == 200 for name in BUCKET_SETTINGS) and public_objects(seen) == set(OBJECTS) - {'private'}, seen
    return seen


def change(client, bucket):
    """Adds, changes and deletes settings without touching any content or modification time. Returns observe()."""
    top = '/' + bucket
    set_cors(client, bucket, cors_rule('https://other.example.com', 'GET'))
    put_setting(client, top, 'acl', x_amz_acl='public-read')
    for name in 'policy', 'lifecycle':
        client.request('DELETE', top, query={name: ''}).expect(204)
    put_setting(client, top + '/by-acl', 'acl', x_amz_acl='private')
    put_setting(client, top + '/private', 'tagging', tagging('other'))
    client.request('DELETE', top + '/dir/by-acl', query={'tagging': ''}).expect(204)
    seen = observe(client, bucket)
    assert seen['policy'][0] == 404 and public_objects(seen) == {'dir/by-acl'}, seen
    return seen


def observe(client, bucket):
    """What the settings are reported to be, and what they allow without a signature."""
    def setting(path, name):
        response = client.request('GET', path, query={name: ''})
        return response.status, response.code or response.body

    seen = {name: setting('/' + bucket, name) for name in BUCKET_SETTINGS}
    for name, data in OBJECTS.items():
        path = '/%s/%s' % (bucket, name)
        signed, unsigned = client.request('GET', path).expect(), client.send('GET', path, headers={'Origin': 'https://first.example.com'})
        assert signed.body == data
        seen[name] = {'public': unsigned.status == 200, 'cors': unsigned.headers['Access-Control-Allow-Origin'],
                      'acl': setting(path, 'acl'), 'tags': setting(path, 'tagging'),
                      'headers': [signed.headers[header] for header in ('Content-Type', 'x-amz-meta-color')]}
    return seen


def activate_copy(client, bucket, directory):
    """Checks that the grants and rules in the copy of a bucket have no effect, and activates them as the manual says."""
    seen = observe(client, bucket)
    assert not public_objects(seen) and seen['policy'][0] == seen['lifecycle'][0] == 404, seen
    for name in os.listxattr(directory):
        if name.startswith('trusted.tercet.s3.') and name.endswith('.origin'):
            os.removexattr(directory, name)


def public_objects(seen):
    return {name for name in OBJECTS if seen[name]['public']}


def check(client, bucket, expected):
    seen = observe(client, bucket)
    assert seen == expected, {name: (seen[name], expected[name]) for name in seen if seen[name] != expected[name]}
