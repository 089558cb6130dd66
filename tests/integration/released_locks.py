# SPDX-License-Identifier: Apache-2.0
"""Support for the compatibility tests of S3 versions, object locks, write-once directories and locked snapshots. One release creates
them, and another must still have and enforce them. The retentions last 30 days, by the cluster's time.
"""
import errno
import json
import os
import subprocess
import time
from typing import Any

from cluster import Cluster, fails_with, program, read, wait_until, write
from released import tercet
from released_services import s3_client
from s3 import Client, users_file
from s3_versions import list_versions, mark_deleted, on_version, upload

MODE, UNTIL, HOLD = ('x-amz-object-lock-' + name for name in ('mode', 'retain-until-date', 'legal-hold'))
BYPASS = {'x_amz_bypass_governance_retention': 'true'}
LOCKED_FILES = ('governance/file', 'compliance/file', 'governance/held')


def history(s3: Client, bucket: str) -> list[list[Any]]:
    """Returns each version and delete marker with its content and its lock, in a form that JSON can store."""
    def details(key: str, version: str) -> list[Any]:
        got = on_version(s3, 'GET', '/%s/%s' % (bucket, key), version).expect()
        return [got.body.decode(), *map(got.headers.get, (MODE, UNTIL, HOLD))]
    return [[*item, *(details(item.key, item.id) if item.kind == 'Version' else [])] for item in list_versions(s3, bucket)]


def start_versions(c: Cluster, build: str, bucket: str) -> dict[str, Any]:
    """Creates a bucket with old versions, a delete marker and each kind of object lock. Returns what continue_versions() expects."""
    tercet(c, build, 'lock', 'policy', '--max=90d')
    key = json.loads(tercet(c, build, 'gateway', 's3key', bucket, '--json', '--role=write', '--governance', '--users=' + users_file(c)))
    top, until = '/%s/' % bucket, time.strftime('%Y-%m-%dT%H:%M:%SZ', time.gmtime(time.time() + 30 * 86400))
    with s3_client(c, build, key) as s3:
        s3.request('PUT', '/' + bucket, x_amz_bucket_object_lock_enabled='true').expect()
        ids = {'first': upload(s3, top + 'replaced', b'first'), 'second': upload(s3, top + 'replaced', b'second'),
               'hidden': upload(s3, top + 'deleted', b'hidden'), 'marker': mark_deleted(s3, top + 'deleted')}
        for name, lock in (('governance', {MODE: 'GOVERNANCE', UNTIL: until}), ('compliance', {MODE: 'COMPLIANCE', UNTIL: until}),
                           ('held', {HOLD: 'ON'})):
            ids[name] = upload(s3, top + name, name.encode(), **lock)
        upload(s3, top + 'compliance', b'above a locked version')
        seen = history(s3, bucket)
    assert len(seen) == len(ids) + 1, seen
    return {'bucket': bucket, 'key': key, 'ids': ids, 'history': seen}


def continue_versions(c: Cluster, build: str, mount: str, started: dict[str, Any], change: bool = True) -> None:
    """With @change, it also adds a version, deletes the marker, and lifts the locks that can be lifted."""
    bucket, ids = started['bucket'], started['ids']
    top = '/%s/' % bucket
    with s3_client(c, build, started['key']) as s3:
        s3.request('GET', top + 'deleted').expect(404, 'NoSuchKey')
        for name, headers in ('governance', {}), ('compliance', BYPASS), ('held', BYPASS):
            on_version(s3, 'DELETE', top + name, ids[name], **headers).expect(403, 'AccessDenied')
        for name in 'governance', 'held':
            assert fails_with(errno.EPERM, write, mount + top + name, 'changed'), name
        seen = history(s3, bucket)
        assert seen == started['history'], (seen, started['history'])
        if not change:
            return
        assert upload(s3, top + 'replaced', b'third') not in ids.values()
        for name in 'first', 'second':
            assert on_version(s3, 'GET', top + 'replaced', ids[name]).expect().body == name.encode()
        on_version(s3, 'DELETE', top + 'deleted', ids['marker']).expect(204)
        assert s3.get(top + 'deleted') == b'hidden'
        on_version(s3, 'DELETE', top + 'governance', ids['governance'], **BYPASS).expect(204)
        on_version(s3, 'PUT', top + 'held', ids['held'], 'legal-hold', '<LegalHold><Status>OFF</Status></LegalHold>').expect()
        on_version(s3, 'DELETE', top + 'held', ids['held']).expect(204)


def tree_restore_knows_its_limits(c: Cluster, build: str, path: str) -> None:
    """The bucket @path dates from before feature level 27, and so knows nothing of the files that it had without a version."""
    def restore(second: float) -> subprocess.CompletedProcess[str]:
        when = time.strftime('%Y-%m-%d %H:%M:%S UTC', time.gmtime(second))
        return subprocess.run([program('tercet'), 'versions', path, '--dry-run', '--restore=' + when], capture_output=True,
                              text=True, check=False)

    early = restore(os.stat(path + '/compliance').st_mtime)
    assert early.returncode == 1 and 'feature level 27' in early.stderr, early
    tercet(c, build, 'meta', 'upgrade')
    wait_until('a later time is restored', lambda: restore(time.time() - 1).returncode == 0)
    assert restore(os.stat(path + '/compliance').st_mtime).stderr == early.stderr


def shown_locks(c: Cluster, build: str, top: str) -> dict[str, Any]:
    paths = [top + '/' + name for name in ('governance', 'compliance', *LOCKED_FILES)]
    return {'files': json.loads(tercet(c, build, 'lock', 'show', '--json', *paths).replace(top, ''))['items'],
            'snapshots': json.loads(tercet(c, build, 'snapshot', 'list', '--json', top + '/snapshotted').replace(top, ''))}


def start_locks(c: Cluster, build: str, top: str) -> dict[str, Any]:
    """Fills the new directory @top with locked files and locked snapshots. Returns what continue_locks() expects."""
    tercet(c, build, 'lock', 'policy', '--max=90d')
    os.makedirs(top + '/snapshotted')
    write(top + '/snapshotted/file', 'in the snapshots')
    for mode, options in ('governance', []), ('compliance', ['--compliance']):
        os.mkdir(top + '/' + mode)
        tercet(c, build, 'lock', 'set', top + '/' + mode, '--keep=30d', *options)
        write('%s/%s/file' % (top, mode), mode + '/file')
        tercet(c, build, 'lock', 'file', '%s/%s/file' % (top, mode))
        tercet(c, build, 'snapshot', 'create', top + '/snapshotted', mode)
        tercet(c, build, 'snapshot', 'lock', top + '/snapshotted', mode, '--keep=30d', *options)
    write(top + '/governance/held', 'governance/held')
    tercet(c, build, 'lock', 'hold', top + '/governance/held')
    write(top + '/snapshotted/file', 'later')
    return shown_locks(c, build, top)


def files_are_locked(top: str) -> None:
    for name in LOCKED_FILES:
        path = top + '/' + name
        for change, *args in (write, 'changed'), (os.truncate, 0), (os.rename, path + '.new'), (os.unlink,):
            assert fails_with(errno.EPERM, change, path, *args), (name, change)
        assert read(path) == name


def continue_locks(c: Cluster, build: str, top: str, started: dict[str, Any]) -> None:
    """The locks are enforced, and only those in governance mode can be lifted."""
    shown, snapshots = shown_locks(c, build, top), top + '/snapshotted/.snapshots/'
    assert shown == started, (shown, started)
    files_are_locked(top)
    for mode in 'governance', 'compliance':
        assert fails_with(errno.EPERM, os.rmdir, snapshots + mode), mode
        assert read(snapshots + mode + '/file') == 'in the snapshots'
    for args in (('lock', 'remove', '--bypass-governance', top + '/compliance/file'),
                 ('snapshot', 'unlock', top + '/snapshotted', 'compliance')):
        assert 'only be extended' in tercet(c, build, *args, status=1), args
    write(top + '/compliance/new', 'new')
    tercet(c, build, 'lock', 'file', top + '/compliance/new')  # This takes the retention from the directory.
    assert fails_with(errno.EPERM, os.unlink, top + '/compliance/new')
    tercet(c, build, 'lock', 'remove', '--bypass-governance', top + '/governance/file')
    os.unlink(top + '/governance/file')
    tercet(c, build, 'snapshot', 'unlock', top + '/snapshotted', 'governance')
    os.rmdir(snapshots + 'governance')
