# SPDX-License-Identifier: Apache-2.0
"""Steps through the S3 API. The directory of the run is the bucket."""
import hashlib
import os
import stat
import time
from urllib.parse import quote

import allowances
from compare import same_content, same_node
from model import DIRECTORY, FILE, S3_OBJECT_ACLS, S3_TAGS, SNAPSHOTS, Node, join
from run import ALWAYS, payload, step
from s3 import SIGNED_CHUNKS, UNSIGNED_TRAILER
from verdict import Refused, expect, require

RECORD = 'user.tercet.s3'


def key_of(run, path):
    return '/' + join(run.top, path)


def succeeded(response, what, status=200):
    expect(response.status == status and not response.code, '%s returned %s' % (what, response.code or response.status),
           response.body[:300])
    return response


def tags_for(seed):
    return 'seed=%d' % seed if seed % 2 else ''


def check_unsigned(run, path, node, public):
    response = run.rig.s3().send('GET', quote(key_of(run, path)))
    expect(response.status == (200 if public else 403), 'an unsigned GetObject returned %d' % response.status, path)
    if public:
        same_content(response.body, node, 'wrong content over S3', path)


def commit(run, path, data, tags, send):
    """An object is created like any upload. `send` makes the request that gives it its name."""
    old, parent = run.model.find(path), run.model.parent(path)
    response = send()
    if response.code == 'QuotaExceeded' and run.quota_errors([path], len(data), 1):
        raise Refused(response.code)
    succeeded(response, 'an S3 upload')
    if old:
        node = Node(FILE, old.mode, old.uid, old.gid, data, old.inherited_xattrs())
        run.delete(path)
    else:
        node = Node(FILE, parent.mode & (0o644 if parent.mode & stat.S_ISVTX else 0o666), parent.uid, parent.gid, data)
    if tags:
        node.xattrs[S3_TAGS] = tags.encode()
    same_node(run.at('A', path), run.model.attach(path, node), run.model.root.links())
    return node


@step('s3', 3, ALWAYS, path='source')
def s3_get(run, path):
    """Whatever has happened to a file, an ETag that looks like an MD5 is that of its present content, and an MD5 that was uploaded
    with this content is still the ETag."""
    node, began = run.existing(path, FILE), time.monotonic()
    response = succeeded(run.rig.s3().request('GET', key_of(run, path)), 'GetObject')
    same_content(response.body, node, 'wrong content over S3', path)
    expect(response.headers['x-amz-tagging-count'] == ('1' if S3_TAGS in node.xattrs else None), 'wrong number of tags', path)
    etag = response.headers['ETag'].strip('"')
    md5, waited = hashlib.md5(response.body).hexdigest(), time.monotonic() - began
    expect('-' in etag or etag == md5, 'stale ETag', path)
    record = os.getxattr(run.at('A', path), RECORD) if RECORD in os.listxattr(run.at('A', path)) else b''
    lost = etag != md5 and b'etag: %s\n' % md5.encode() in record
    expect(not lost or allowances.SLOW_ETAG.covers(waited >= 10), 'lost ETag', path)
    check_unsigned(run, path, node,
                   b'acl: public-read\n' in record and SNAPSHOTS not in path and S3_OBJECT_ACLS in os.listxattr(run.at('A', '')))


@step('s3', 1, ALWAYS, path='directory', delimiter=['', '/'], page=[1, 3, 1000])
def s3_list(run, path, delimiter, page):
    node, prefix = run.existing(path, DIRECTORY), path + '/' if path else ''
    wanted = [key for key, below in node.walk(path) if below.kind == FILE]
    if delimiter:
        wanted = {prefix + ''.join(key[len(prefix):].partition(delimiter)[:2]) for key in wanted}
    got = run.rig.s3().keys(run.top, prefix=prefix, delimiter=delimiter, max_keys=page)
    expect(got == sorted(wanted), 'wrong listing over S3', '/%s: %s instead of %s' % (path, got, sorted(wanted)))


@step('s3', 2, path='target', form=[None, SIGNED_CHUNKS, UNSIGNED_TRAILER])
def s3_put(run, path, size, seed, form):
    run.entry(path, FILE)
    data, tags, public = payload(seed, size), tags_for(seed), seed % 3 > 0
    options = {'form': form, 'x_amz_tagging': tags, 'x_amz_acl': 'public-read' * public}
    node = commit(run, path, data, tags, lambda: run.rig.s3().request('PUT', key_of(run, path), data, **options))
    check_unsigned(run, path, node, public)


@step('s3', 1, path='target', resend=[False, True])
def s3_multipart(run, path, size, seed, resend):
    """A part that is sent twice makes the gateway assemble the object by copying."""
    run.entry(path, FILE)
    client, key, data = run.rig.s3(), key_of(run, path), payload(seed, size)

    def admitted(response, size):
        """An unfinished upload has to fit into the quotas as one file, with a part of @size bytes."""
        if response.code == 'QuotaExceeded' and (run.quota_errors([path], max(size, 1), 1) or allowances.RESERVED_IN_KIB.covers(
                run.quota_errors([path], size + 1024 * (1 + resend)))):
            raise Refused(response.code)
        return succeeded(response, 'a multipart upload')

    upload = admitted(client.request('POST', key, query={'uploads': ''}, x_amz_tagging=tags_for(seed)), 0).xml.findtext('UploadId')
    try:
        for part in [b'replaced'] * resend + [data]:
            response = client.request('PUT', key, part, query={'uploadId': upload, 'partNumber': 1})
            etag = admitted(response, len(part)).headers['ETag']
        commit(run, path, data, tags_for(seed), lambda: client.complete(key, upload, {1: etag}))
    except Refused:
        succeeded(client.request('DELETE', key, query={'uploadId': upload}), 'AbortMultipartUpload', 204)
        raise


@step('s3', 1, path='target')
def s3_copy(run, source, path):
    original = run.existing(source, FILE)
    require(run.entry(path, FILE) is not original and original.unsynced is None)
    original.sharing += 1
    node = commit(run, path, original.data, original.xattrs.get(S3_TAGS, b'').decode(),
                  lambda: run.rig.s3().request('PUT', key_of(run, path), x_amz_copy_source=key_of(run, source)))
    node.sharing = original.sharing


@step('s3', 1, path='file')
def s3_delete(run, path):
    """The directories were made on a mount, so they stay even if they become empty."""
    run.existing(path, FILE)
    require(SNAPSHOTS not in path)
    succeeded(run.rig.s3().request('DELETE', key_of(run, path)), 'DeleteObject', 204)
    run.delete(path)
