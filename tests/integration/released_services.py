# SPDX-License-Identifier: Apache-2.0
"""Support for the compatibility tests of S3 objects, bucket settings, mirrors and programs that use libtercet. One release creates
them, and another must be able to continue with them.
"""
import ast
import contextlib
import glob
import json
import os
import shlex
import subprocess
import time

import s3_settings
from cluster import BUILD, read, sh, write
from mirrors import MIB, judge, put
from released import THIRD, make_files, tercet, with_programs_of
from s3 import Client, Key, S3Gateway, crc32, make_key, users_file

PARTS = {1: bytes(range(256)) * (5 * MIB // 256), 2: b'the last part'}
OBJECTS = {'plain': b'plain', 'empty': b'', 'folder/': b'', 'a/b/Größe 日本': b'nested', 'multipart': b''.join(PARTS.values())}
HEADERS = ('ETag', 'Last-Modified', 'Content-Type', 'Cache-Control', 'x-amz-meta-color', 'x-amz-checksum-crc32')


@contextlib.contextmanager
def s3_client(c, build, key, *options):
    """Runs a gateway of @build. Requests are signed with the cluster's time, which is in the past for stored data."""
    class ShiftedClient(Client):
        def prepare(self, *args, **options):
            return super().prepare(*args, when=time.time() + getattr(c, 'shift', 0), **options)

    gateway = S3Gateway(c, *options)
    with_programs_of(gateway, build)
    gateway.args[:0] = c.within(gateway.name)
    gateway.start_healthy()
    yield ShiftedClient(gateway, Key(key['access_key_id'], key['secret_access_key']))
    gateway.stop()
    del c.daemons[gateway.name]


def object_headers(s3, bucket):
    return {name: list(map(s3.head('/%s/%s' % (bucket, name), x_amz_checksum_mode='ENABLED').get, HEADERS)) for name in s3.keys(bucket)}


def start_bucket(c, build, bucket):
    """Creates a key, objects and an unfinished upload. Returns what continue_bucket() expects."""
    key = json.loads(tercet(c, build, 'gateway', 's3key', bucket, '--json', '--role=write', '--users=' + users_file(c)))
    top = '/%s/' % bucket
    with s3_client(c, build, key) as s3:
        s3.request('PUT', '/' + bucket).expect()
        for name, data in OBJECTS.items():
            if name != 'multipart':
                s3.put(top + name, data, content_type='text/x-test', cache_control='no-store', x_amz_meta_color='blue',
                       x_amz_checksum_crc32=crc32(data))
        upload = s3.create_upload(top + 'multipart', x_amz_meta_color='green')
        s3.complete(top + 'multipart', upload, {n: s3.put_part(top + 'multipart', upload, n, part) for n, part in PARTS.items()}).expect()
        upload = s3.create_upload(top + 'unfinished', x_amz_meta_color='red')
        etag = s3.put_part(top + 'unfinished', upload, 1, PARTS[1])
        return {'bucket': bucket, 'key': key, 'headers': object_headers(s3, bucket), 'upload': upload, 'etag': etag}


def continue_bucket(c, build, started):
    top, upload = '/%s/' % started['bucket'], started['upload']
    limited = make_key(c, 'limited', '--buckets=another')
    with s3_client(c, build, started['key']) as s3:
        # Release 0.2.0 cannot enforce the limit, so it must not know the key.
        refusal = 'InvalidAccessKeyId' if THIRD in sh('tools/tercet --version', cwd=build) else 'AccessDenied'
        type(s3)(s3.gateway, limited).request('GET', top + 'plain').expect(403, refusal)
        headers = object_headers(s3, started['bucket'])
        assert headers == started['headers'] and all(headers['plain']), (headers, started['headers'])
        assert {name: s3.get(top + name) for name in headers} == OBJECTS
        assert s3.request('GET', top + 'multipart', query={'partNumber': 2}).expect(206).body == PARTS[2]
        s3.complete(top + 'unfinished', upload, {1: started['etag'], 2: s3.put_part(top + 'unfinished', upload, 2, PARTS[2])}).expect()
        assert s3.get(top + 'unfinished') == OBJECTS['multipart'] and s3.head(top + 'unfinished')['x-amz-meta-color'] == 'red'
        s3.put(top + 'plain', b'replaced', if_match=headers['plain'][0])


def start_settings(c, build, mount, bucket):
    """Creates a bucket with every kind of setting. Returns what continue_settings() expects, in a form that JSON can store."""
    os.makedirs(mount + '/s3', exist_ok=True)
    key = json.loads(tercet(c, build, 'gateway', 's3key', bucket, '--json', '--role=write', '--directory=/s3', '--users=' + users_file(c)))
    with s3_client(c, build, key, s3_settings.PUBLIC_DIR) as s3:
        return {'bucket': bucket, 'key': key, 'seen': repr(s3_settings.configure(s3, bucket))}


def continue_settings(c, build, started):
    with s3_client(c, build, started['key'], s3_settings.PUBLIC_DIR) as s3:
        s3_settings.check(s3, started['bucket'], ast.literal_eval(started['seen']))
        s3_settings.change(s3, started['bucket'])


def set_receiver(c, build):
    """Writes the script that takes the place of ssh, and starts the receiver of @build on this host."""
    write(c.dir + '/ssh', '#!/bin/sh\nfor receiver; do :; done\nPATH=%s/tools:$PATH exec sh -c "$receiver"\n' % shlex.quote(build))
    os.chmod(c.dir + '/ssh', 0o755)


def start_mirror(c, build, mount):
    """Makes the first copy, and leaves a change for the next run."""
    make_files(mount + '/mirrored')
    set_receiver(c, build)
    tercet(c, build, 'mirror', 'add', 'copy', mount + '/mirrored', 'localhost:' + c.data('copy'), '--every=manual', '--ssh=%s/ssh' % c.dir)
    tercet(c, build, 'mirror', 'run', 'copy')
    os.rename(mount + '/mirrored/a', mount + '/mirrored/renamed')


def continue_mirror(c, sender, receiver, mount):
    """The run sends only the changes, and the copy needs no repair."""
    put(mount + '/mirrored/renamed/size %d' % (MIB + 5), os.urandom(16), 70000)
    set_receiver(c, receiver)
    result = json.loads(tercet(c, sender, 'mirror', 'run', 'copy', '--json'))
    assert result['method'] == 'index' and not result['repaired'] and 0 < result['data_bytes'] < MIB // 16, result
    judge(mount + '/mirrored', c.data('copy/tree'))
    tercet(c, sender, 'mirror', 'verify', 'copy')


def run_linked_programs(c, release, library, mount, name):
    """Builds two programs from the sources, header and libtercet of @release, and runs them with the libtercet of @library."""
    os.mkdir(mount + '/' + name)
    environment = dict(os.environ, LD_LIBRARY_PATH=library + '/src/lib', LD_BIND_NOW='1')
    runs = [('src/lib/tercet-put.c', ['/' + name, 'config=' + c.conf, 'file'])]
    if library == BUILD:
        [threads] = glob.glob('tests/integration/**/library-threads.c', root_dir=os.path.dirname(release), recursive=True)
        runs.append((threads, ['config=%s,wait=300s' % c.conf]))
    for source, args in runs:
        linked = c.dir + '/linked'
        sh('cc -D_GNU_SOURCE -pthread -I../src/lib ../%s -Lsrc/lib -ltercet -o %s' % (source, linked), cwd=release)
        assert library + '/src/lib/libtercet.so.1 ' in sh('ldd ' + linked, env=environment)
        subprocess.run([linked, *args], input=b'through the library', env=environment, check=True, timeout=500)
    assert read('%s/%s/file' % (mount, name)) == 'through the library'
