# SPDX-License-Identifier: Apache-2.0
"""Steps in a versioned bucket beside the directory of the run. `run.histories` has the versions of each key, newest first."""
import dataclasses
import hashlib
import os

from compare import read_file
from run import ALWAYS, expect, payload, require, step
from steps_s3 import succeeded

KEYS = ['a', 'd/b']
SIZES = [0, 1, 4097, 70000]
ENABLED = b'<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>'


@dataclasses.dataclass
class Version:
    data: bytes | None          # None for a delete marker
    id: str | None = None       # None until S3 has shown it
    kept: bool = True           # False for a file that a mount wrote, until S3 supersedes it
    uploaded: bool = False


def bucket(run):
    return run.top + '-versions'


def request(run, method, key, status=200, **options):
    return succeeded(run.rig.s3().request(method, '/%s/%s' % (bucket(run), key), **options), method + ' in a versioned bucket', status)


def on_mount(run, mount, key):
    return os.path.join(run.rig.clients[mount].path, bucket(run), key)


def history_of(run, key):
    """The first use creates the bucket, with objects that predate versioning."""
    if not run.histories:
        request(run, 'PUT', '')
        for name in KEYS:
            request(run, 'PUT', name, body=b'old')
            run.histories[name] = [Version(b'old', 'null', uploaded=True)]
        request(run, 'PUT', '', body=ENABLED, query={'versioning': ''})
    return run.histories[key]


def current(history):
    return history[0].data if history else None


def replace_on_mount(history, data):
    if current(history) is not None:
        history[:1] = [Version(None), history[0]] if history[0].kept else []
    if data is not None:
        history.insert(0, Version(data, kept=False))


@step('versions', 0.5, ALWAYS, key=KEYS, depth=[100])
def check_versions(run, key, depth):
    """The content of the newest @depth versions is read."""
    require(run.histories)
    history = run.histories[key]
    listed = [e for e in request(run, 'GET', '', query={'versions': '', 'prefix': key}).xml if e.tag in ('Version', 'DeleteMarker')]
    got = [(e.findtext('Size'), e.findtext('IsLatest') == 'true') for e in listed]
    wanted = [(None if v.data is None else str(len(v.data)), i == 0) for i, v in enumerate(history)]
    expect(got == wanted, 'wrong versions', '%s: %s instead of %s' % (key, got, wanted))
    for version, element in zip(history, listed):
        expect(version.id in (None, element.findtext('VersionId')), 'a version has changed its ID', key)
        version.id = element.findtext('VersionId')
    for version in (v for v in history[:depth] if v.data is not None):
        response = request(run, 'GET', key, query={'versionId': version.id})
        expect(response.body == version.data, 'a version has changed', '%s %s' % (key, version.id))
        expect(not version.uploaded or response.headers['ETag'] == '"%s"' % hashlib.md5(version.data).hexdigest(), 'lost ETag', key)
    for path in (on_mount(run, mount, key) for mount in 'AB'):
        expect((read_file(path) if os.path.exists(path) else None) == current(history), 'a mount does not show the current version', path)


@step('versions', 1.5, key=KEYS, size=SIZES + [None, None])
def add_version(run, key, size, seed):
    """Without a size, it is a delete marker."""
    history, data = history_of(run, key), None if size is None else payload(seed, size)
    response = request(run, 'DELETE', key, 204) if data is None else request(run, 'PUT', key, body=data)
    for version in history:
        version.kept = True
    history.insert(0, Version(data, response.headers['x-amz-version-id'], uploaded=True))
    check_versions(run, key, 2)


@step('versions', 1.5, key=KEYS, position=[0, 0, 1, 2])
def delete_version(run, key, position):
    history = history_of(run, key)
    require(position < len(history))
    request(run, 'DELETE', key, 204, query={'versionId': history.pop(position).id})
    if current(history[1:]) is not None:
        history[0].kept = True
    check_versions(run, key, 2)


@step('versions', 1.5, key=KEYS, how=['ab', 'r+b', 'wb', 'unlink', 'rename'], size=SIZES[1:])
def change_version(run, mount, key, how, size, seed):
    history, path, data = history_of(run, key), on_mount(run, mount, key), payload(seed, size)
    old, other = current(history), KEYS[key == KEYS[0]]
    require(old is not None or how == 'wb')
    os.makedirs(os.path.dirname(on_mount(run, mount, other) if how == 'rename' else path), exist_ok=True)
    if how == 'rename':
        os.rename(path, on_mount(run, mount, other))
        replace_on_mount(run.histories[other], old)
        check_versions(run, other, 3)
    elif how == 'unlink':
        os.unlink(path)
    else:
        with open(path, how, buffering=0) as file:
            file.write(data)
            os.fsync(file.fileno())
    replace_on_mount(history, data if how == 'wb' else {'ab': old + data, 'r+b': data + old[size:]}.get(how))
    check_versions(run, key, 3)
