# SPDX-License-Identifier: Apache-2.0
"""The real side of bucket.py: a directory beside that of the run, with the versioned bucket, its S3 keys and a gateway of its own."""
import contextlib
import datetime
import os
import posixpath
import stat
import struct
import time
from urllib.parse import quote

import allowances
from bucket import ANONYMOUS, PRIVATE, PUBLIC, READERS, Access, Bucket, Change, Retention, Sighting, Version, shown
from compare import read_file
from model import USERS, join
from rig import PATIENCE
from s3 import Client, S3Gateway, make_key
from steps_s3 import RECORD, succeeded
from system import acting_as, launch
from verdict import Refused, expect, require

NAME = 'vault'
LARGE = 100000      # Larger versions are read when they are new, and by check_bucket.
AHEAD, BEHIND = 0.06, 0.1   # seconds between a moment that the model remembers and the changes before and after it
POSIX_ACL = 'system.posix_acl_access'
ACL_OWNER, ACL_USER, ACL_GROUP, ACL_MASK, ACL_OTHER = 1, 2, 4, 16, 32
ROLES = {'governor': ['--role=write', '--governance'], 'writer': ['--role=write'], 'uploader': ['--role=upload'], 'reader': []}
INSIDE, ABOVE = 'inside', 'above'   # the keys whose directories are the bucket itself, and the root of the filesystem


def timestamp(seconds):
    return datetime.datetime.fromtimestamp(seconds, datetime.timezone.utc).isoformat(timespec='milliseconds').replace('+00:00', 'Z')


def read_access(path):
    status, names = os.lstat(path), os.listxattr(path)
    entries = list(struct.iter_unpack('<HHI', os.getxattr(path, POSIX_ACL)[4:])) if POSIX_ACL in names else []
    is_public = RECORD in names and b'acl: public-read\n' in os.getxattr(path, RECORD)
    return Access(status.st_ino, stat.S_IMODE(status.st_mode), status.st_uid, status.st_gid,
                  tuple((uid, granted) for tag, granted, uid in entries if tag == ACL_USER),
                  next((granted for tag, granted, _ in entries if tag == ACL_GROUP), 7),
                  PUBLIC if is_public else PRIVATE if RECORD + '.private' in names else None)


def can_open(user, path):
    with acting_as(user):
        try:
            os.close(os.open(path, os.O_RDONLY))
            return True
        except PermissionError:
            return False


class Shelf:
    def __init__(self, run):
        self.run, self.rig, self.bucket, self.top = run, run.rig, Bucket(), run.top + '-shelf'
        os.mkdir(self.at('A', '', ''), 0o755)
        options = {name: [*role, '--directory=/' + self.top] for name, role in ROLES.items()}
        options[INSIDE] = ['--role=write', '--directory=/%s/%s' % (self.top, NAME), '--buckets=d']
        self.keys = {name: launch(make_key, self.rig, '%s-%s' % (run.top, name), *more) for name, more in options.items()}
        self.gateway = self.rig.replace_second_gateway('--s3-public-dir=/' + self.top)

    def at(self, mount, key, bucket=NAME):
        return join(self.rig.clients[mount].path, self.top, bucket, key)

    def url(self, key, bucket=NAME):
        return join('/files', self.top, bucket, key)

    def make_parents(self, mount, key):
        if parent := posixpath.dirname(key):
            self.make_parents(mount, parent)
            if not os.path.isdir(self.at(mount, parent)):
                os.mkdir(self.at(mount, parent), 0o755)

    def send(self, who, method, key, body=b'', **options):
        """Each key has another path for the same object."""
        if who == ABOVE:
            return self.rig.s3().request(method, '/' + join(self.top, NAME, key), body, **options)
        path = '/' + (key if who == INSIDE else join(NAME, key))
        return Client(self.gateway, self.keys[who]).request(method, path, body, **options)

    def request(self, who, method, key, body=b'', permitted=True, may_fail=(), **options):
        """The request must be denied unless it is @permitted, and may fail with the codes in @may_fail."""
        response = self.send(who, method, key, body, **options)
        if response.code in may_fail or (not permitted and response.code == 'AccessDenied'):
            raise Refused(response.code)
        succeeded(response, method + ' in a versioned bucket', 204 if response.status == 204 else 200)
        expect(permitted, 'access was not denied', '%s %s with the key %s and %s' % (method, key, who, options))
        return response

    @contextlib.contextmanager
    def sweeping(self):
        """Runs a gateway for which a day lasts one second."""
        sweeper = S3Gateway(self.rig, '--s3-lifecycle-day=1')
        launch(sweeper.start)
        try:
            yield
        finally:
            self.rig.daemons.pop(sweeper.name).stop(PATIENCE)

    # Observing

    def list_versions(self, client):
        """The elements of each key, newest first."""
        listing, found = succeeded(client.request('GET', '/' + NAME, query={'versions': ''}), 'ListObjectVersions').xml, {}
        for element in (one for one in listing if one.tag in ('Version', 'DeleteMarker')):
            history = found.setdefault(element.findtext('Key'), [])
            expect((element.findtext('IsLatest') == 'true') == (not history), 'wrong IsLatest', element.findtext('Key'))
            history.append(element)
        return found

    def reader(self):
        return Client(self.gateway, self.keys['reader'])

    def read_version(self, client, key, element, thorough):
        name = element.findtext('VersionId')
        if element.tag == 'DeleteMarker':
            return Version(name, None)
        known = next((one.data for one in self.bucket.histories[key] if one.id == name and len(one.data or b'') > LARGE), None)
        method = 'HEAD' if known and not thorough else 'GET'
        response = succeeded(client.request(method, '/' + join(NAME, key), query={'versionId': name}), 'reading a version')
        data, mode = known if method == 'HEAD' else response.body, response.headers['x-amz-object-lock-mode']
        expect(int(element.findtext('Size')) == len(data), 'a version is listed with a wrong size', '%s %s' % (key, name))
        until = mode and datetime.datetime.fromisoformat(response.headers['x-amz-object-lock-retain-until-date']).timestamp()
        return Version(name, data, mode and Retention(mode, until), response.headers['x-amz-object-lock-legal-hold'] == 'ON',
                       response.headers['ETag'].strip('"'))

    def is_public(self, client, key, version=None):
        status = client.send('HEAD', quote('/' + join(NAME, key)) + ('?versionId=' + version.id if version else '')).status
        expect(status in (200, 403, 404), 'an unsigned request returned %d' % status, key)
        return status == 200

    def walk(self, mount):
        """The keys of the directories and of the files."""
        directories, files, top = [], [], self.at(mount, '')
        for path, inner, names in os.walk(top):
            directories += [os.path.relpath(join(path, name), top) for name in inner]
            files += [os.path.relpath(join(path, name), top) for name in names]
        return directories, sorted(files)

    def compare(self, change, thorough=False):
        """Looks at the bucket through S3, anonymously, and as each user on both mounts."""
        client, bucket, present = self.reader(), self.bucket, {}
        listed = {key: [self.read_version(client, key, element, thorough) for element in elements]
                  for key, elements in self.list_versions(client).items()}
        current = {key: history[0].data for key, history in listed.items() if history[0].data is not None}
        for mount in self.rig.clients:
            paths, files = self.walk(mount)
            expect(files == sorted(current), 'a mount does not show the current versions', '%s instead of %s' % (files, sorted(current)))
            for key, data in current.items():
                got = read_file(self.at(mount, key))
                expect(got == data, 'a mount does not show the current versions', '%s has %s, not %s' % (key, shown(got), shown(data)))
        directories = {path: read_access(self.at('B', path)) for path in paths}
        for key in current:
            readers = [{name for name in READERS if can_open(USERS[name], self.at(mount, key))} for mount in self.rig.clients]
            expect(readers[0] == readers[1], 'the mounts disagree about permissions', (key, readers))
            above = tuple(one for path, one in sorted(directories.items()) if key.startswith(path + '/'))
            present[key] = Sighting(key, above, read_access(self.at('B', key)), bucket.grants,
                                    readers[0] | ({ANONYMOUS} if self.is_public(client, key) else set()))
        bucket.update(change, listed, directories, present, time.time())
        for key in listed:
            expect(key in current or not self.is_public(client, key), 'a deleted object is public', key)
            for version in [one for one in bucket.histories[key][1:] if one.data is not None][:None if thorough else 1]:
                policy = bucket.grants.policy
                granted, public = bool(policy and policy.versions and key.startswith(policy.prefix)), self.is_public(client, key, version)
                withheld = allowances.WITHHELD_FROM_GRANTS.covers(granted > public and 'policy' in version.withheld)
                expect(public == granted or withheld, 'wrong readers of a noncurrent version',
                       (key, version.id, shown(version.data), policy))

    # Changing

    def remember(self):
        """Notes the present state with a time. A step that follows a fault does not wait, or the fault could never hit it."""
        bucket, steps = self.bucket, self.run.steps
        if bucket.changed_at and allowances.CLOCK_ESTIMATES.covers(steps[-2:][0]['do'] != 'inject'):
            time.sleep(max(0, bucket.changed_at + AHEAD + BEHIND - time.time()))
            bucket.remember(bucket.changed_at + AHEAD)
            bucket.changed_at = 0

    @contextlib.contextmanager
    def changing(self, tight=False, **effects):
        """Yields the Change that the step may make, and compares afterwards. If the step is refused, nothing may have changed.

        With @tight, the bucket is over its quota during the step.
        """
        self.remember()
        if tight:
            self.run.tercet('quota', 'set', '--bytes=1', self.at('A', ''))
        change, refusal = Change(time.time(), **effects), None
        try:
            yield change
            self.bucket.changed_at = time.time() if change.histories or change.keys or change.anywhere else self.bucket.changed_at
        except Refused as error:
            change, refusal = Change(symptom='a refused operation has changed the bucket'), error
        if tight:
            self.run.tercet('quota', 'remove', self.at('A', ''))
        self.compare(change)
        if refusal:
            raise refusal


def opened(run):
    """The shelf of a run, and the model of its bucket."""
    require(run.shelf)
    return run.shelf, run.shelf.bucket


def version_at(bucket, key, position):
    """A negative @position counts from the oldest version."""
    history = bucket.histories[key]
    require(-len(history) <= position < len(history))
    return history[position]
