# SPDX-License-Identifier: Apache-2.0
"""The rows of the tables in docs/guide/keeping-data.md: how to set up each protection, and how to tell that it is in effect."""
import contextlib
import errno
import json
import os
import time

from callers import tercet
from cluster import may_fail_with, read, sh, wait_until
from s3 import Client, S3Gateway, make_key
from s3_settings import put_setting
from s3_versions import list_versions, on_version, set_versioning, upload

KEY, CONTENT, CLASS = 'sub/file', 'the content', 'archive'
STRANGER, DENIED, ANONYMOUS = 2001, 2002, 'anonymous'
DAY = 86400


class Refused(Exception):
    """The product has refused an operation."""


@contextlib.contextmanager
def acting_as(uid):
    groups = os.getgroups()
    os.setgroups([])
    os.setegid(uid)
    os.seteuid(uid)
    try:
        yield
    finally:
        os.seteuid(0)
        os.setegid(0)
        os.setgroups(groups)


class Site:
    """A directory of buckets, with a gateway that lets them be public."""

    def __init__(self, c, name, locks_at_once):
        self.c, self.name, self.path, self.locks_at_once = c, name, f'{c.top}/{name}', locks_at_once
        os.mkdir(self.path)
        self.key = make_key(c, name, '--role=write', '--directory=/' + name)
        self.gateway = S3Gateway(c, '--s3-public-dir=/' + name)
        self.serve()

    def serve(self):
        self.s3 = Client(self.gateway.start_serving(self.key), self.key)


class Place:
    """A directory of a site, which is also a bucket, and the one file in it."""

    def __init__(self, site, name):
        self.site, self.name, self.versioned = site, name, False
        self.dir, self.file, self.object = f'{site.path}/{name}', f'{site.path}/{name}/{KEY}', f'/{name}/{KEY}'
        os.makedirs(os.path.dirname(self.file))

    @property
    def s3(self):
        return self.site.s3

    def enable_versioning(self):
        set_versioning(self.s3, self.name).expect()
        self.versioned = True

    def enable_object_lock(self, rule=''):
        body = f'<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>{rule}</ObjectLockConfiguration>'
        put_setting(self.s3, '/' + self.name, 'object-lock', body)

    def readers(self):
        found = {ANONYMOUS} if self.s3.send('GET', self.object).body == CONTENT.encode() else set()
        for uid in STRANGER, DENIED:
            with acting_as(uid), contextlib.suppress(PermissionError):
                assert read(self.file) == CONTENT
                found.add(uid)
        return found

    def is_locked(self):
        return may_fail_with(errno.EPERM, lambda: os.close(os.open(self.file, os.O_WRONLY)))

    def gets_default_lock(self):
        """A file from a mount is locked after an idle time, which this command cuts short."""
        self.site.c.tercet('lock', self.file, check=False)
        return self.is_locked()


class Protection:
    """give() and withdraw() change the directory, and mark() and release() the file. holds() may destroy the file."""

    words = None  # A command that drops the protection must print something that matches this.
    of_file = False
    is_lock = False

    def give(self, p):
        pass

    def withdraw(self, p):
        pass

    def mark(self, p):
        pass

    def release(self, p):
        pass

    def holds(self, p):
        raise NotImplementedError

    def gained(self, p):
        """Whether a file that had no protection has got this one from its directory. None if no directory can confer it."""
        return None if self.of_file else self.holds(p)


class Modes(Protection):
    words, of_file = 'modes', True

    def mark(self, p):
        os.chmod(p.file, 0o600)

    def holds(self, p):
        return not p.readers()


class Acls(Protection):
    words, of_file = 'ACLs', True

    def mark(self, p):
        sh(f'setfacl -m u:{DENIED}:- {p.file}')

    def holds(self, p):
        return p.readers() == {STRANGER}


class PublicAccess(Protection):
    words = 'S3.*(ACL|polic)|(ACL|polic).*S3'

    def give(self, p):
        put_setting(p.s3, '/' + p.name, 'acl', x_amz_acl='public-read')

    def withdraw(self, p):
        put_setting(p.s3, '/' + p.name, 'acl', x_amz_acl='private')

    def holds(self, p):
        return ANONYMOUS in p.readers()


class Versioning(Protection):
    words = 'was versioned|versioning'

    def give(self, p):
        p.enable_versioning()

    def withdraw(self, p):
        set_versioning(p.s3, p.name, 'Suspended').expect()

    def holds(self, p):
        """One more version must have the content after an overwrite than were noncurrent before it."""
        def noncurrent():
            return [on_version(p.s3, 'GET', p.object, v.id).expect().body for v in list_versions(p.s3, p.name)
                    if v.kind == 'Version' and not v.latest].count(CONTENT.encode())

        before = noncurrent()
        upload(p.s3, p.object, b'overwritten')
        return noncurrent() == before + 1


class DefaultRetention(Protection):
    words = '30 days in governance mode|lock settings'

    def give(self, p):
        p.enable_versioning()
        p.enable_object_lock('<Rule><DefaultRetention><Mode>GOVERNANCE</Mode><Days>30</Days></DefaultRetention></Rule>')

    def withdraw(self, p):
        p.enable_object_lock()

    def holds(self, p):
        return p.is_locked() if p.versioned and p.site.locks_at_once else p.gets_default_lock()


class WriteOnce(Protection):
    words = 'write-once|lock settings'

    def give(self, p):
        done = p.site.c.tercet('lock', 'set', p.dir, '--keep=30d', '--idle=1h', check=False)
        if 'overlaps a versioned bucket' in done.stdout:
            raise Refused(done.stdout)
        done.check_returncode()

    def withdraw(self, p):
        tercet('lock', 'unset', p.dir)

    def holds(self, p):
        return p.gets_default_lock()


class FileLock(Protection):
    """The directory has a default retention of 30 days, which must not be mistaken for the file's own lock."""

    of_file = is_lock = True

    def give(self, p):
        (DefaultRetention() if p.versioned else WriteOnce()).give(p)

    def lift_retention(self, p):
        if p.is_locked():
            tercet('lock', 'remove', '--bypass-governance', p.file)


class Locks(FileLock):
    words = 'retention until|retention dates|retentions or|Later locks'

    def mark(self, p):
        tercet('lock', p.file, '--keep=400d')

    def release(self, p):
        self.lift_retention(p)

    def holds(self, p):
        return p.is_locked() and 'can only be extended' in p.site.c.tercet('lock', p.file, '--keep=390d', check=False).stdout

    def gained(self, p):
        return DefaultRetention().holds(p)


class Holds(FileLock):
    words = 'legal hold'

    def mark(self, p):
        self.lift_retention(p)
        tercet('lock', 'hold', p.file)

    def release(self, p):
        tercet('lock', 'release', p.file)

    def holds(self, p):
        self.lift_retention(p)
        return p.is_locked()


class Quotas(Protection):
    words = '[Qq]uota'

    def give(self, p):
        p.site.c.tercet('quota', 'set', p.dir, '--bytes=1G')

    def withdraw(self, p):
        p.site.c.tercet('quota', 'remove', p.dir)

    def holds(self, p):
        return may_fail_with(errno.EDQUOT, os.truncate, p.file, 2 << 30)


class Classes(Protection):
    """This asks for the file's class. The tests in erasure-coding check that the data then moves there."""

    words = 'class'

    def give(self, p):
        p.site.c.tercet('class', 'set', CLASS, p.dir)

    def withdraw(self, p):
        p.site.c.tercet('class', 'unset', p.dir)

    def holds(self, p):
        return json.loads(tercet('class', 'get', '--json', p.file))['class'] == CLASS


class TrashSettings(Protection):
    words = 'trash retention'

    def give(self, p):
        tercet('trash', 'keep', p.dir, '30d')

    def withdraw(self, p):
        tercet('trash', 'keep', p.dir, 'inherit')

    def holds(self, p):
        current, = (v for v in list_versions(p.s3, p.name) if v.latest)
        on_version(p.s3, 'DELETE', p.object, current.id).expect(204)
        entry = max(json.loads(tercet('trash', 'list', '--json', p.dir))['removed'], key=lambda e: e['removed'])
        return round((entry['until'] - entry['removed']) / DAY) == 30


class Schedules(Protection):
    """Before holds() is called, the servers' clocks must have been advanced by more than a day."""

    words = 'schedule'

    def give(self, p):
        tercet('snapshot', 'schedule', p.dir, 'daily=2')

    def withdraw(self, p):
        tercet('snapshot', 'schedule', p.dir, 'off')

    def holds(self, p):
        def has_run():
            return json.loads(tercet('snapshot', 'schedule', '--json', p.dir)).get('next', float('inf')) > time.time() + DAY

        wait_until('the schedule', has_run, 60)
        today = time.strftime('%Y-%m-%d_%H%M', time.gmtime())
        return any(name[0].isdigit() and name > today and read(f'{p.dir}/.snapshots/{name}/{KEY}') == CONTENT
                   for name in os.listdir(p.dir + '/.snapshots'))


class PrivateDirectory(Protection):
    """A readable file in a public bucket, which only the mode of its directory protects."""

    of_file = True

    def mark(self, p):
        PublicAccess().give(p)
        os.chmod(os.path.dirname(p.file), 0o700)

    def holds(self, p):
        return not p.readers()


class PrivateObject(PrivateDirectory):
    def mark(self, p):
        PublicAccess().give(p)
        put_setting(p.s3, p.object, 'acl', x_amz_acl='private')


ROWS = {'Modes': Modes(), 'ACLs': Acls(), 'Public access': PublicAccess(), 'Versioning': Versioning(),
        'Default retention': DefaultRetention(), 'Locks': Locks(), 'Legal holds': Holds(), 'Write-once': WriteOnce(), 'Quotas': Quotas(),
        'Classes': Classes(), 'Trash settings': TrashSettings(), 'Schedules': Schedules()}
# Further ways of being private, which have no row. Every restore must keep them.
HIDDEN = {'Private directory': PrivateDirectory(), 'Private object': PrivateObject()}
