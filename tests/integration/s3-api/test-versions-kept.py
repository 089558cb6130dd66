#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""The versions of a bucket outlast a restore of the metadata (`restore`), and the programs of release 0.3.0 (`fourth`)."""
import errno
import os
import sys

import suite
from cluster import Cluster, Mount, fails_with, need_fuse, wait_until, write
from released import FOURTH, need_release, with_programs_of
from s3 import Client, S3Gateway, make_key

suite.declare('ram', runs={'restore': '', 'fourth': 'heavy'})

LONGEST = '/bucket/' + '/'.join(['x' * 204] * 5)


def enable(s3):
    body = b'<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>'
    return s3.request('PUT', '/bucket', body, {'versioning': ''})


def upload(s3, *paths):
    """Returns the content by path and version ID."""
    bodies = [os.urandom(5000) for _ in paths]
    return {(path, s3.request('PUT', path, body).expect().headers['x-amz-version-id']): body for path, body in zip(paths, bodies)}


def check(s3, versions):
    for (path, version), body in versions.items():
        assert s3.request('GET', path, query={'versionId': version}).expect().body == body, (path, version)


def restore(c, s3):
    enable(s3).expect()
    versions = upload(s3, '/bucket/a', '/bucket/a', LONGEST, LONGEST)
    s3.delete(LONGEST)
    c.tercet('meta', 'dump', c.dir + '/dump')
    forgotten = upload(s3, '/bucket/a')
    s3.gateway.stop()
    c.restore(c.dir + '/dump')
    s3 = Client(s3.gateway.start_serving(s3.key), s3.key)
    mount = c.mount()
    write(mount.path + '/bucket/a', 'changed')
    versions |= upload(s3, '/bucket/a')
    check(s3, versions)
    for path, version in forgotten:
        s3.request('GET', path, query={'versionId': version}).expect(404, 'NoSuchVersion')


def fourth(c, s3):
    build = need_release(FOURTH)
    gateway, mount = S3Gateway(c), Mount(c, c.dir + '/old')
    c.mounts.append(mount)
    for program in gateway, mount:
        with_programs_of(program, build)
    top = mount.mount().path + '/bucket/'
    os.mkdir(top + 'd')  # The mount gets its delegation.
    gateway.start_serving(s3.key)
    enable(s3).expect(501, 'NotImplemented')
    wait_until('a warning', lambda: any('can publish restored' in p['what'] for p in c.problems()))
    gateway.stop()
    wait_until('versioning can be enabled', lambda: enable(s3).status == 200)
    versions = upload(s3, *('/bucket/d/' + name for name in 'abcdef'))
    # Promise: write-once
    assert fails_with(errno.EXDEV, os.rename, top + 'd', top + 'e') and fails_with(errno.EPERM, os.link, top + 'd/a', top + 'link')
    write(top + 'd/a', 'changed')
    os.unlink(top + 'd/b')
    os.rename(top + 'd/c', top + 'd/d')
    old = Client(gateway.start_serving(s3.key), s3.key)
    old.put('/bucket/d/e', b'replaced')
    old.delete('/bucket/d/f')
    wait_until('a warning', lambda: any('get no versions' in p['what'] for p in c.problems()))
    assert gateway.request('DELETE', '/files/bucket?recursive')[0] == 409
    check(s3, versions)


def main():
    need_fuse()
    with Cluster() as c:
        c.start()
        key = make_key(c, 'user', '--role=write')
        s3 = Client(S3Gateway(c).start_serving(key), key)
        s3.request('PUT', '/bucket').expect()
        {'restore': restore, 'fourth': fourth}[sys.argv[1]](c, s3)


main()
