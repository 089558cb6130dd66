# SPDX-License-Identifier: Apache-2.0
"""Steps that grant and revoke access to the objects of the versioned bucket, and that lock them."""
import json
import os
import struct
import time

from bucket import COMPLIANCE, DIRECTORIES, GOVERNANCE, KEYS, PRIVATE, PUBLIC, READERS, Policy, Retention
from model import USERS
from run import ALWAYS, step
from shelf import ACL_GROUP, ACL_MASK, ACL_OTHER, ACL_OWNER, ACL_USER, NAME, POSIX_ACL, opened, timestamp, version_at
from verdict import expect, require

WHO = ['governor'] * 3 + ['writer'] * 3 + ['uploader', 'reader']
WRITERS = ('governor', 'writer')


@step('sharing', 1, public=[True, True, False])
def set_bucket_acl(run, public):
    shelf, bucket = opened(run)
    with shelf.changing(access=True):
        shelf.request('writer', 'PUT', '', query={'acl': ''}, x_amz_acl=PUBLIC if public else PRIVATE)
        bucket.grant('acl', public)


@step('sharing', 1, prefix=['', 'd/', 'd/e/', None, None, None], versions=[False, True], who=WHO)
def set_policy(run, prefix, versions, who):
    """Without a prefix, it deletes the policy."""
    shelf, bucket = opened(run)
    statement = {'Effect': 'Allow', 'Principal': '*', 'Action': ['s3:GetObject'] + ['s3:GetObjectVersion'] * versions,
                 'Resource': 'arn:aws:s3:::%s/%s*' % (NAME, prefix)}
    method, body = ('DELETE', '') if prefix is None else ('PUT', json.dumps({'Version': '2012-10-17', 'Statement': [statement]}))
    with shelf.changing(access=True):
        shelf.request(who, method, '', body.encode(), who in WRITERS, query={'policy': ''})
        bucket.grant('policy', None if prefix is None else Policy(prefix, versions))


@step('sharing', 1.5, key=KEYS, acl=[PUBLIC, PRIVATE], who=WHO)
def set_object_acl(run, key, acl, who):
    shelf, bucket = opened(run)
    require(bucket.current(key))
    with shelf.changing(access=True):
        shelf.request(who, 'PUT', key, permitted=who in WRITERS, query={'acl': ''}, x_amz_acl=acl)
        bucket.object_acls |= acl == PUBLIC
        bucket.touch(key, time.time())
    expect(bucket.present[key].file.s3_acl == acl, 'an ACL was not set', key)


def posix_acl(mode, user, granted):
    entries = [(ACL_OWNER, mode >> 6 & 7, 0), (ACL_USER, granted, user.uid), (ACL_GROUP, mode >> 3 & 7, 0),
               (ACL_MASK, mode >> 3 & 7 | granted, 0), (ACL_OTHER, mode & 7, 0)]
    return struct.pack('<I', 2) + b''.join(struct.pack('<HHI', *entry) for entry in entries)


@step('sharing', 4, ALWAYS, entry=DIRECTORIES * 3 + KEYS, whom=READERS,
      how=['close', 'close', 'close', 'group', 'open', 'allow', 'deny', 'chown'])
def set_permissions(run, mount, entry, how, whom):
    """`allow` closes a file or directory to all but one user, and `deny` opens it to all others. Both use a POSIX ACL."""
    shelf, bucket = opened(run)
    require(entry in bucket.directories or bucket.current(entry))
    path, user, bits = shelf.at(mount, entry), USERS[whom], 0o777 if entry in bucket.directories else 0o666
    mode = {'close': 0o700, 'allow': 0o700, 'group': 0o750}.get(how, 0o755) & bits
    with shelf.changing(access=True):
        if how == 'chown':
            os.chown(path, *user)
        elif how in ('allow', 'deny'):
            os.setxattr(path, POSIX_ACL, posix_acl(mode, user, 5 & bits if how == 'allow' else 0))
        else:
            os.chmod(path, mode)
        if entry in KEYS:
            bucket.touch(entry, time.time())
    got = bucket.directories.get(entry) or bucket.present[entry].file
    done = {'chown': (got.uid, got.gid) == user, 'allow': (user.uid, 5 & bits) in got.users, 'deny': (user.uid, 0) in got.users}
    expect(done.get(how, got.mode == mode), 'permissions were not set', (entry, got))


@step('object-lock', 0.7, mode=[GOVERNANCE, GOVERNANCE, COMPLIANCE, None, None])
def set_default_retention(run, mode):
    """It enables object lock, and changes no present version."""
    shelf, bucket = opened(run)
    if not bucket.locking:
        run.tercet('lock', 'policy', '--max=90d')
    rule = '<Rule><DefaultRetention><Mode>%s</Mode><Days>1</Days></DefaultRetention></Rule>' % mode if mode else ''
    body = '<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>%s</ObjectLockConfiguration>' % rule
    with shelf.changing():
        shelf.request('governor', 'PUT', '', body.encode(), query={'object-lock': ''})
        bucket.locking, bucket.default = True, mode


def lockable(run, key, position):
    shelf, bucket = opened(run)
    version = version_at(bucket, key, position)
    require(bucket.locking and version.data is not None)
    return shelf, version


@step('object-lock', 2, key=KEYS, position=[0, 0, 1, -1], mode=[GOVERNANCE, GOVERNANCE, COMPLIANCE], hours=[1, 48, None], who=WHO,
      bypass=[False, True])
def set_retention(run, key, position, mode, hours, who, bypass):
    """Without @hours, it sends the present retention again. Only a bypass of governance mode shortens one, or changes its mode.

    A key that only uploads may extend one, or set a first one that is not weaker than the default.
    """
    shelf, version = lockable(run, key, position)
    old = version.retention
    require(hours or old)
    new = Retention(mode, int(time.time()) + hours * 3600) if hours else old
    weakens = bool(old) and (new.mode != old.mode or new.until < old.until)
    default = shelf.bucket.default
    has_role = who in WRITERS or (who == 'uploader' and (old or not default or (hours > 24 and mode in (COMPLIANCE, default))))
    permitted = has_role and (not weakens or (old.mode == GOVERNANCE and bypass and who == 'governor'))
    body = '<Retention><Mode>%s</Mode><RetainUntilDate>%s</RetainUntilDate></Retention>' % (new.mode, timestamp(new.until))
    headers = {'x_amz_bypass_governance_retention': 'true'} if bypass and weakens else {}
    with shelf.changing():
        shelf.request(who, 'PUT', key, body.encode(), permitted, query={'retention': '', 'versionId': version.id}, **headers)
        version.retention, version.kept = new, True


@step('object-lock', 1.5, ALWAYS, key=KEYS, position=[0, 0, 1, -1], who=WHO)
def toggle_hold(run, key, position, who):
    shelf, version = lockable(run, key, position)
    body = '<LegalHold><Status>%s</Status></LegalHold>' % ('OFF' if version.hold else 'ON')
    with shelf.changing():
        shelf.request(who, 'PUT', key, body.encode(), who == 'governor' if version.hold else who in WRITERS,
                      query={'legal-hold': '', 'versionId': version.id})
        version.hold, version.kept = not version.hold, True
