# SPDX-License-Identifier: Apache-2.0
"""Steps that change the keys of a versioned bucket: through S3 with several keys, through the HTTP API, and on the mounts."""
import errno
import os
import shutil
import time

from bucket import COMPLIANCE, DIRECTORIES, GOVERNANCE, KEYS, PRIVATE, PUBLIC, Change, Retention, is_below
from cluster import wait_until
from model import FILE, Node
from rig import MIB, PATIENCE
from run import ALWAYS, payload, step
from shelf import ABOVE, INSIDE, NAME, Shelf, opened, timestamp, version_at
from steps_access import set_bucket_acl, set_default_retention
from steps_data import copy_range, open_or_create
from steps_s3 import key_of
from steps_snapshots import DEEPEST_CLONE
from system import closing
from verdict import Refused, expect, require

SIZES = [16, 16, 16, 4097, 70000, MIB + 5000]
HTTP = 'http'
ENABLED = b'<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>'
EXPIRY = (b'<LifecycleConfiguration><Rule><ID>old</ID><Filter><Prefix></Prefix></Filter><Status>Enabled</Status>'
          b'<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration></Rule></LifecycleConfiguration>')


@step('versions', 0, public='maybe_public', default='maybe_retention')
def make_bucket(run, public, default):
    """Its first objects predate versioning."""
    require(not run.shelf)
    run.shelf = shelf = Shelf(run)
    shelf.request('writer', 'PUT', '')
    os.chmod(shelf.at('A', ''), 0o777)
    with shelf.changing(histories={key: [[key.encode()]] for key in KEYS[:2]}, kept=True, uploaded=True):
        for key in KEYS[:2]:
            shelf.request('writer', 'PUT', key, key.encode())
        shelf.request('writer', 'PUT', '', ENABLED, query={'versioning': ''})
    if public:
        set_bucket_acl(run, True)
    if default:
        set_default_retention(run, default)


@step('versions', 0.7, ALWAYS)
def check_bucket(run):
    """Whatever the other steps and the faults have done, the bucket is unchanged."""
    opened(run)[0].compare(Change(), thorough=True)


def http(run, method, url, body=None, refusals=(), **headers):
    status, content = run.rig.http(method, url, body, headers)
    if status in refusals:
        raise Refused('HTTP %d' % status)
    expect(status in (201, 204), '%s returned %d' % (method, status), '%s: %.300s' % (url, content))


def reaches(bucket, who, key):
    return who != INSIDE or ('d' in bucket.directories and is_below(key, 'd'))


def add_version(run, who, key, data, tight, send, renamed=False, **effects):
    """Whichever way an upload takes, it becomes a version, and so does the file that it replaces."""
    shelf, bucket = opened(run)
    require(reaches(bucket, who, key))
    if who == HTTP:
        shelf.make_parents('A', key)
    marker = [None] * bool(renamed and bucket.current(key))     # A rename adds one before its file gets a row (PROTOCOL 20.2, 20.4).
    with shelf.changing(tight, histories={key: [[data, *marker, *bucket.contents(key)]]}, kept=True, **effects):
        send({'refusals': [507] * tight} if who == HTTP else {'may_fail': ['QuotaExceeded'] * tight})
        bucket.keep(key)


def lock_headers(lock):
    """The headers that request @lock, and its Retention. That is shorter than a default."""
    if lock not in (GOVERNANCE, COMPLIANCE):
        return {'x_amz_object_lock_legal_hold': 'ON'} if lock else {}, None
    until = int(time.time()) + 7200
    return {'x_amz_object_lock_mode': lock, 'x_amz_object_lock_retain_until_date': timestamp(until)}, Retention(lock, until)


@step('versions', 7, key=KEYS, size=SIZES + [0], who=['governor', 'writer', 'writer', 'uploader'], acl='maybe_acl', lock='maybe_lock')
def upload_version(run, key, size, seed, who, acl, lock, tight):
    shelf, bucket = opened(run)
    data, acl, lock = payload(seed, size), None if who == 'uploader' else acl, lock if bucket.locking and who != 'uploader' else None
    headers, retention = lock_headers(lock)

    def send(options):
        shelf.request(who, 'PUT', key, data, **options, **headers, **{'x_amz_acl': acl} if acl else {})
        bucket.object_acls |= acl == PUBLIC
    add_version(run, who, key, data, tight, send, uploaded=True, retention=retention, hold=lock == 'hold')
    got = bucket.present[key].file.s3_acl
    expect(got == acl or (not acl and got == PRIVATE), 'an upload has a wrong ACL', '%s has %s instead of %s' % (key, got, acl))


@step('roles', 1, key=KEYS, copy=[False, True], what=['write', PUBLIC, 'hold', GOVERNANCE, COMPLIANCE])
def exceed_role(run, key, copy, what):
    """Through the headers of an upload or a copy, a role gains nothing that its calls are refused."""
    shelf, bucket = opened(run)
    require({'write': True, PUBLIC: True, 'hold': bucket.locking}.get(what, bucket.default))
    headers = {'write': {}, PUBLIC: {'x_amz_acl': PUBLIC}}.get(what, lock_headers(what)[0])
    if sources := [other for other in sorted(bucket.present) if copy and other != key and other in KEYS]:
        headers['x_amz_copy_source'] = '/%s/%s' % (NAME, sources[0])
    with shelf.changing():
        shelf.request('reader' if what == 'write' else 'uploader', 'PUT', key, permitted=False, **headers)


@step('other-routes', 3, key=KEYS, size=SIZES, who=[INSIDE, INSIDE, ABOVE, HTTP])
def upload_otherwise(run, key, size, seed, who, tight):
    shelf, bucket = opened(run)
    data = payload(seed, size)

    def send(options):
        http(run, 'PUT', shelf.url(key), data, **options) if who == HTTP else shelf.request(who, 'PUT', key, data, **options)
    add_version(run, who, key, data, tight, send, uploaded=who != HTTP)
    expect(bucket.present[key].file.s3_acl != PUBLIC, 'an upload has a wrong ACL', key)


def has_returned(run, path):
    """Whether @path, or a directory above it, has been restored from the trash."""
    absent_until = os.getxattr(run.at('A', path), 'system.tercet.s3.absence').split()[1]
    return absent_until != b'0' or ('/' in path and has_returned(run, os.path.dirname(path)))


@step('other-routes', 1, source='file', key=KEYS, who=[ABOVE, HTTP])
def copy_into_bucket(run, source, key, who):
    """The version shares the blocks of a file that other steps change."""
    shelf, node = opened(run)[0], run.existing(source, FILE)
    require(node.unsynced is None)
    node.sharing += 1

    def send(options):
        if who == HTTP:
            http(run, 'COPY', run.url(source), Destination=shelf.url(key))
        else:
            shelf.request(who, 'PUT', key, x_amz_copy_source=key_of(run, source))
    add_version(run, who, key, node.data, False, send, renamed=who == HTTP, inherits=who == HTTP,
                returned=who == HTTP and has_returned(run, source))


@step('versions', 0.7, key=KEYS, path='target')
def copy_out_of_bucket(run, mount, user, key, path):
    shelf, bucket = opened(run)
    require(bucket.current(key))
    with closing(os.open(shelf.at(mount, key), os.O_RDONLY)) as source_fd:
        fd, node = open_or_create(run, mount, user, path, os.O_WRONLY | os.O_TRUNC)
        with closing(fd):
            copy_range(run, source_fd, Node(FILE, 0, data=bucket.content(key), sharing=DEEPEST_CLONE), fd, node, 0, 0, 1 << 30)


def add_markers(run, keys, send):
    """Whichever way a gateway deletes a file, that stays as a version."""
    shelf, bucket = opened(run)
    with shelf.changing(histories={key: [[None, *bucket.contents(key)]] for key in keys}):
        send()
        for key in keys:
            bucket.keep(key)
            bucket.note_deletion(key)


@step('versions', 2.5, ALWAYS, key=KEYS, who=['writer', 'writer', 'writer', 'uploader', 'reader'])
def delete_object(run, key, who):
    add_markers(run, [key], lambda: run.shelf.request(who, 'DELETE', key, permitted=who != 'reader'))


@step('other-routes', 1.5, ALWAYS, key=KEYS, who=[INSIDE, ABOVE, HTTP])
def delete_otherwise(run, key, who):
    shelf, bucket = opened(run)
    require(bucket.current(key) and reaches(bucket, who, key))
    add_markers(run, [key], lambda: http(run, 'DELETE', shelf.url(key)) if who == HTTP else shelf.request(who, 'DELETE', key))


@step('other-routes', 0.7, directory=DIRECTORIES)
def http_delete_directory(run, directory):
    shelf, bucket = opened(run)
    require(directory in bucket.directories)
    add_markers(run, [key for key in bucket.present if is_below(key, directory)],
                lambda: http(run, 'DELETE', shelf.url(directory) + '?recursive'))
    expect(directory not in bucket.directories, 'a deleted entry exists', directory)


@step('other-routes', 1, target=['bucket', 'bucket', 'shelf', 'd'], how=['delete', 'move directory', 'move file'])
def http_remove_bucket(run, target, how):
    """A bucket with versions cannot be deleted or replaced, and no directory can be moved into it."""
    shelf, bucket = opened(run)
    require(bucket.has_history() and (target != 'd' or how == 'move directory'))
    url, spare = {'bucket': shelf.url(''), 'shelf': shelf.url('', ''), 'd': shelf.url('d')}[target], 'spare%d' % next(run.rig.numbers)
    path = os.path.join(run.rig.clients['A'].path, spare)
    os.mkdir(path) if how == 'move directory' else os.mknod(path, 0o644)
    with shelf.changing():
        if how == 'delete':
            http(run, 'DELETE', url + '?recursive', refusals=[409])
        else:
            http(run, 'MOVE', '/files/' + spare, refusals=[409], Destination=url, Overwrite='T')
        expect(False, 'an impossible request succeeded', '%s over %s' % (how, url))


@step('other-routes', 1, key=KEYS, target=KEYS)
def http_move_object(run, key, target):
    shelf, bucket = opened(run)
    moved = bucket.current(key)
    require(moved and target != key)
    shelf.make_parents('A', target)
    with shelf.changing(keys=[key, target], kept=True):
        http(run, 'MOVE', shelf.url(key), refusals=[403, 409] * moved.locked(), Destination=shelf.url(target), Overwrite='T')
        bucket.keep(target)
    expect((bucket.content(key), bucket.content(target)) == (None, moved.data), 'wrong content after a move', (key, target))


@step('versions', 4, ALWAYS, key=KEYS, position=[0, 0, 0, 1, 2, -1, -1], bypass=[False, True],
      who=['governor'] * 3 + ['writer'] * 3 + ['uploader'])
def delete_version(run, key, position, who, bypass):
    """Deleting the newest version or marker restores the one below it."""
    shelf, bucket = opened(run)
    version, history = version_at(bucket, key, position), bucket.histories[key]
    bypass = bypass and bucket.locking and (who == 'governor' or version.locked())
    permitted = who != 'uploader' and not version.locked(bypass and who == 'governor')
    headers = {'x_amz_bypass_governance_retention': 'true'} if bypass else {}
    with shelf.changing(restores=version is history[0]) as change:
        shelf.request(who, 'DELETE', key, permitted=permitted, query={'versionId': version.id}, **headers)
        bucket.destroy(key, version)
        change.histories[key] = [bucket.contents(key)]
        if version.kept is not True:
            bucket.unrecorded.add(key)
        if history[1:] and history[1].data is not None:     # Two versions cannot both be current (PROTOCOL 20.2).
            bucket.keep(key)


@step('versions', 3, ALWAYS, key=KEYS)
def undelete(run, key):
    bucket = opened(run)[1]
    require(not bucket.current(key) and bucket.histories[key])
    delete_version(run, key, 0, 'writer', False)


@step('lifecycle', 0.7)
def expire_versions(run):
    """A real sweep deletes every noncurrent version and marker that is not locked, and nothing else."""
    shelf, bucket = opened(run)
    noncurrent = {version: key for key, history in bucket.histories.items() for version in history[1:] if not version.locked()}
    below_files = {history[1] for history in bucket.histories.values() if history[1:] and not history[0].kept}  # These may be newest rows.
    require(noncurrent.keys() - below_files)

    def left():
        listed = {(key, one.findtext('VersionId')) for key, elements in shelf.list_versions(shelf.reader()).items() for one in elements}
        return {version for version, key in noncurrent.items() if (key, version.id) in listed}
    with shelf.changing():
        shelf.request('writer', 'PUT', '', EXPIRY, query={'lifecycle': ''})
        with shelf.sweeping():
            wait_until('the sweep of ' + NAME, lambda: left() <= below_files, PATIENCE, 0.3)
        for version in noncurrent.keys() - left():
            bucket.destroy(noncurrent[version], version)


@step('versions', 5, key=KEYS, how=['ab', 'r+b', 'wb', 'wb', 'unlink', 'unlink', 'rename', 'replace'], size=SIZES, sync=[False, True])
def change_version(run, mount, key, how, size, seed, sync):
    """A mount never destroys a version, and cannot write or rename a locked one."""
    shelf, bucket = opened(run)
    old, path, data, other = bucket.current(key), shelf.at(mount, key), payload(seed, size), KEYS[KEYS.index(key) - 1]
    require(old or how in ('wb', 'replace'))
    shelf.make_parents(mount, other if how == 'rename' else key)
    before = old.data if old else b''
    histories = {key: bucket.after_mount_change(key, {'wb': data, 'replace': data, 'ab': before + data,
                                                      'r+b': data + before[size:]}.get(how))}
    if how == 'rename':
        histories[other] = bucket.after_mount_change(other, before)
    locked = bool(old) and old.locked() and how not in ('unlink', 'replace')
    with shelf.changing(histories=histories, kept=False), run.call(permitted=not locked, may_fail=[errno.EPERM] * locked):
        if how == 'rename':
            os.rename(path, shelf.at(mount, other))
        elif how == 'unlink':
            os.unlink(path)
            bucket.note_deletion(key)
        else:
            written = shelf.at(mount, 'new', '') if how == 'replace' else path
            with open(written, 'wb' if how == 'replace' else how, buffering=0) as file:
                file.write(data)
                if sync:
                    os.fsync(file.fileno())
            if how == 'replace':
                os.rename(written, path)


@step('versions', 1.5, ALWAYS, directory=DIRECTORIES)
def remove_directory(run, mount, directory):
    shelf, bucket = opened(run)
    require(directory in bucket.directories)
    keys = [key for key in bucket.present if is_below(key, directory)]
    with shelf.changing(histories={key: bucket.after_mount_change(key, None) for key in keys}):
        shutil.rmtree(shelf.at(mount, directory))
        for key in keys:
            bucket.note_deletion(key)
