# SPDX-License-Identifier: Apache-2.0
"""The model of a versioned bucket: what each key held at each time, who may read it, and until when it is locked.

A step says what it may change, and Bucket.update() compares that with what the bucket then shows. This module does no I/O.
"""
import collections
import dataclasses
import hashlib

import allowances
from model import READ, SEARCH, USERS
from verdict import expect

KEYS = ['a', 'd/b', 'd/e/c']
DIRECTORIES = ['d', 'd/e']
ANONYMOUS = 'anonymous'
READERS = [name for name in USERS if name != 'root']
PUBLIC, PRIVATE = 'public-read', 'private'
GOVERNANCE, COMPLIANCE = 'GOVERNANCE', 'COMPLIANCE'
DAY = 86400
CLOCK_ERROR = 2     # seconds by which a default retention may differ from what the test's clock predicts

Retention = collections.namedtuple('Retention', 'mode until')
Policy = collections.namedtuple('Policy', 'prefix versions')    # It grants reading below @prefix, and perhaps of noncurrent versions.
Moment = collections.namedtuple('Moment', 'time newest unrecorded')     # the newest Version of each key, and the keys without a record
Grants = collections.namedtuple('Grants', 'acl policy')     # whether the bucket is public-read, and its Policy or None
Sighting = collections.namedtuple('Sighting', 'key directories file grants readers')    # where a content was, and who could read it


@dataclasses.dataclass(frozen=True)
class Access:
    """The attributes of a file or directory that decide who may read it."""
    inode: int
    mode: int
    uid: int = 0
    gid: int = 0
    users: tuple = ()           # the pairs of a uid and its permissions in the POSIX ACL
    group: int = 7              # the owning group's permissions in that ACL, whose mask is in the mode
    s3_acl: str | None = None

    def grants(self, user, wanted):
        mask, named = self.mode >> 3 & 7, dict(self.users)
        if user.uid == self.uid:
            return bool(self.mode >> 6 & wanted)
        if user.uid in named and mask:      # Linux ignores an ACL whose mask is empty.
            return bool(named[user.uid] & mask & wanted)
        return bool((self.group & mask if user.gid == self.gid else self.mode) & wanted)


@dataclasses.dataclass(eq=False, repr=False)
class Version:
    id: str
    data: bytes | None          # None for a delete marker
    retention: Retention | None = None
    hold: bool = False
    etag: str | None = None
    kept: bool | None = True    # False for a file without a row, which a mount changes without history; None if it may be either
    uploaded: bool = False      # through S3, so its ETag is its MD5
    adopted: bool = False       # the current step has given it its row
    withheld: set = dataclasses.field(default_factory=set)      # the names of those Grants that need not cover it
    touched: float = 0          # when its attributes were last changed while it had no row
    uncovered: bool = False     # a newer version or marker has been deleted

    def locked(self, bypass=False):
        return self.hold or bool(self.retention and not (bypass and self.retention.mode == GOVERNANCE))


def shown(data):
    return 'nothing' if data is None else '%d bytes (%s)' % (len(data), data[:4].hex())


def is_below(key, directory):
    return not directory or (key + '/').startswith(directory + '/')


@dataclasses.dataclass
class Change:
    """What one step may do to the bucket. Everything that it does not name has to stay as it is."""
    began: float = 0
    histories: dict = dataclasses.field(default_factory=dict)   # of each key: the lists of contents that its history may become
    keys: list | tuple = ()     # keys that may gain any versions, and lose a file that has no row; the step checks their content
    anywhere: bool = False      # that holds for every key, including new ones
    kept: bool | None = None    # whether a file that arrives has a row, and with that the default retention
    uploaded: bool = False
    retention: Retention | None = None      # the lock that it gets instead of the default
    hold: bool = False
    access: bool = False        # attributes or settings may change, and so may the readers
    restores: bool = False      # content returns, and has to be as private as it was
    replaces: bool = False      # it also has to be no more public than what the key held last
    inherits: bool = False      # it is a copy, which stays withheld from the same grants as the file that it replaces
    returned: bool = False      # its original, outside the bucket, has been in the trash
    symptom: str = 'a step changed a key that it did not name'


class Bucket:
    def __init__(self):
        self.histories = collections.defaultdict(list)      # of each key, newest first
        self.directories = {}       # the Access of each path that is a directory now
        self.present = {}           # the Sighting of each key that has a file now
        self.sightings = {}         # of each Version that ever was current: its last one
        self.snapshots = []         # pairs of a path and, for each key, its content and Sighting
        self.moments = []
        self.deleted = {}           # of each key whose file has been deleted and not destroyed: that Version
        self.in_trash = set()       # those of these keys for which the trash has to have that file
        self.unrecorded = set()     # keys whose last file had no row when it left
        self.thinned = set()        # keys of which a version or marker has been deleted
        self.erased_at = {}         # of each key that has lost all its rows: the number of Moments until then
        self.grants, self.object_acls = Grants(False, None), False
        self.restored = set()       # the inodes of the files that have ever returned; whatever they hold later shares that absence
        self.away = set()           # the contents that have ever been noncurrent, and the paths of directories that were deleted
        self.absent = {name: set() for name in Grants._fields}      # both sets, and the contents of snapshots, when each grant was put
        self.returned = {name: set() for name in Grants._fields}    # the inodes of the directories that were absent then, and are back
        self.locking, self.default = False, None
        self.changed_at = 0
        self.renamed_at = 0         # when an existing file last got a key without getting a row

    def current(self, key):
        history = self.histories[key]
        return history[0] if history and history[0].data is not None else None

    def content(self, key):
        return self.current(key) and self.current(key).data

    def contents(self, key):
        return [version.data for version in self.histories[key]]

    def ever_held(self, key):
        return [version.data for version, sighting in self.sightings.items() if sighting.key == key]

    def has_history(self):
        return any(version.kept for history in self.histories.values() for version in history)

    # Who may read

    def readers(self, sighting, grants):
        """Who may read the file of @sighting in a bucket with these @grants."""
        key, directories, file = sighting[:3]
        names = {name for name in READERS if file.grants(USERS[name], READ) and all(one.grants(USERS[name], SEARCH) for one in directories)}
        open_to_all = file.mode & 0o044 == 0o044 and all(one.mode & 0o011 == 0o011 for one in directories)
        by_acl = {PUBLIC: self.object_acls or self.grants.acl, PRIVATE: False, None: grants.acl and open_to_all}[file.s3_acl]
        return names | {ANONYMOUS} if by_acl or (grants.policy and key.startswith(grants.policy.prefix)) else names

    def readers_had_it_stayed(self, sighting):
        """Its directories may have been opened since. One that has been deleted keeps its last attributes."""
        live = {one.inode: one for one in self.directories.values()}
        return self.readers(sighting._replace(directories=[live.get(one.inode, one) for one in sighting.directories]), sighting.grants)

    def grant(self, name, value):
        self.grants = self.grants._replace(**{name: value})
        self.absent[name], self.returned[name] = self.away | self.in_snapshots() | self.restored, set()
        for version in {*self.sightings, *(one for history in self.histories.values() for one in history)}:
            version.withheld.discard(name)

    def note_withheld(self, change, key, sighting, last):
        """The current version of @key has just got that name. @last is the Sighting of the file that it has replaced, or None."""
        version = self.current(key)
        inodes = {sighting.file.inode, *([last.file.inode] if last and (change.restores or change.inherits) else [])}
        version.withheld.update(*(other.withheld for other, seen in self.sightings.items()
                                  if seen.file.inode in inodes or (change.restores and other.data == version.data)))
        version.withheld.update(Grants._fields if change.returned else ())
        if any(seen.file.inode == sighting.file.inode for seen in self.sightings.values()):
            above = {one.inode for one in sighting.directories}
            version.withheld.update(name for name, returned in self.returned.items() if returned & above)
        if change.restores:
            self.restored.add(sighting.file.inode)
            held = {seen.file.inode for other, seen in self.sightings.items() if other.data == version.data}
            version.withheld.update(name for name, absent in self.absent.items() if held & absent)
            version.withheld.update(name for name, contents in self.absent.items() if version.data in contents)
            if version.data in self.in_snapshots() and (self.grants.acl or version.withheld):
                version.withheld.update(Grants._fields)

    def note_directories(self, change, directories):
        """An object shares the absence of a directory that returns after it was created."""
        self.away |= {path for path, one in self.directories.items() if path not in directories or directories[path].inode != one.inode}
        for path in directories if change.restores else ():
            if path not in self.directories or self.directories[path].inode != directories[path].inode:
                for name in (name for name, absent in self.absent.items() if path in absent):
                    self.returned[name].add(directories[path].inode)
                    for version in (one for key, history in self.histories.items() if is_below(key, path) for one in history):
                        version.withheld.add(name)
        self.directories = directories

    def in_snapshots(self):
        return {content for _, files in self.snapshots for content, _ in files.values()}

    def audience(self, data):
        """Everybody who could read @data when it was last in place, or has been let into its directories since."""
        sightings = [sighting for version, sighting in self.sightings.items() if version.data == data]
        sightings += [sighting for _, files in self.snapshots for content, sighting in files.values() if content == data]
        return set().union(*(sighting.readers | self.readers_had_it_stayed(sighting) for sighting in sightings))

    # What steps predict

    def after_mount_change(self, key, data):
        """The histories that @key may have once a mount has replaced its content by @data, or deleted it (PROTOCOL 20.4)."""
        contents, old = self.contents(key), self.current(key)
        rests = [contents] if not old else [[None, *contents]] * (old.kept is not False) + [contents[1:]] * (not old.kept)
        return [[data] * (data is not None) + rest for rest in rests]

    def keep(self, key):
        if (version := self.current(key)) and not version.kept:
            version.kept = version.adopted = True

    def touch(self, key, time):
        if (version := self.current(key)) and not version.kept:
            version.touched = time

    def note_deletion(self, key):
        old = self.current(key)
        self.in_trash.discard(key)
        if old and old.data:    # The trash may drop an empty file.
            self.deleted[key] = old
            self.in_trash.update([key] * (old.kept is False))

    def destroy(self, key, version):
        history = self.histories[key]
        for older in history[history.index(version) + 1:]:
            older.uncovered = True
        history.remove(version)
        self.thinned.add(key)
        if not any(other.kept for other in history):
            self.erased_at[key] = len(self.moments)
        if self.deleted.get(key) is version:
            del self.deleted[key]

    def remember(self, time):
        self.moments.append(Moment(time, {key: history[0] for key, history in self.histories.items() if history}, set(self.unrecorded)))

    def held(self, key, moment):
        return moment.newest[key].data if key in moment.newest else None

    def has_record(self, key, moment):
        """Whether the state of @key at @moment was ever in the bucket's history."""
        version = moment.newest.get(key)
        return version.kept if version and version.data is not None else key not in moment.unrecorded

    def was_erased_since(self, key, moment):
        return any(one is moment for one in self.moments[:self.erased_at.get(key, 0)])

    def must_restore(self, key, moment):
        """Whether the history still says beyond doubt what @key held at @moment."""
        version = moment.newest.get(key)
        intact = version in self.histories[key] and not version.uncovered if version else key not in self.thinned
        must = bool(intact and self.has_record(key, moment))
        return must and not allowances.ONLY_THE_CTIME.covers(bool(version) and version.touched > moment.time)

    def check_restored(self, key, moment):
        got, wanted = self.content(key), self.held(key, moment)
        expect(got == wanted, 'a restore did not yield what the key held then',
               '%s has %s instead of %s' % (key, shown(got), shown(wanted)))

    # The comparison after each step

    def update(self, change, listed, directories, present, now):
        """@listed has the Versions that S3 shows for each key, and @present the Sighting of each file, with the readers who succeed."""
        before = {key: self.current(key) for key in {*self.histories, *listed}}
        for key in sorted(before):
            self.update_history(change, key, listed.get(key, []), now)
        was = self.present
        self.note_directories(change, directories)
        for key, sighting in present.items():
            if key not in was or was[key].file.inode != sighting.file.inode or self.current(key) is not before[key]:
                self.note_withheld(change, key, sighting, was.get(key))
                rowless = not self.current(key).kept or (change.restores and self.current(key) not in self.sightings)
                if rowless and any(seen.file.inode == sighting.file.inode for seen in self.sightings.values()):
                    self.renamed_at = now
            self.check_readers(change, key, sighting, before[key], was.get(key))
        self.present = present
        for key, old in before.items():
            if self.current(key):
                self.sightings[self.current(key)] = present[key]
                self.deleted.pop(key, None)
                self.in_trash.discard(key)
                self.unrecorded.discard(key)
            elif old and not (old.kept and old in self.histories[key]):
                self.unrecorded.add(key)
        self.away |= {version.data for version, sighting in self.sightings.items()
                      if version is not self.current(sighting.key) or sighting.file.inode in self.restored}

    def update_history(self, change, key, listed, now):
        old = self.histories[key]
        known = {version.id: version for version in old}
        new = [known.get(version.id, version) for version in listed]
        free = change.anywhere or key in change.keys
        detail = '%s has %s, and had %s' % (key, *([(one.id, shown(one.data)) for one in history] for history in (new, old)))
        expect(new == old or free or key in change.histories, change.symptom, detail)
        for version in old:
            expect(version in new or not version.kept, 'a %sversion has disappeared' % ('locked ' * version.locked()), detail)
        expect([version for version in new if version in old] == [version for version in old if version in new],
               'versions have changed their order', detail)
        if key in change.histories:
            expect([version.data for version in new] in change.histories[key], 'wrong versions', detail)
        for version, seen in zip(new, listed):
            if version not in old:
                self.admit(change, key, version, version is new[0], now)
            elif (version.adopted or (free and not version.kept)) and self.is_default(seen.retention, change, now):
                version.retention, version.kept = seen.retention, True
            expect(version.data == seen.data, 'a version has changed', '%s %s' % (key, version.id))
            expect((version.retention, version.hold) == (seen.retention, seen.hold), 'wrong lock', '%s %s has %s instead of %s' % (
                key, version.id, (seen.retention, seen.hold), (version.retention, version.hold)))
            expect(not version.uploaded or seen.etag == hashlib.md5(version.data).hexdigest(), 'lost ETag', '%s %s' % (key, version.id))
            version.adopted = False
        for version in new[1:]:
            version.kept = True
        self.histories[key] = new

    def is_default(self, lock, change, now):
        return bool(lock and lock.mode == self.default and change.began - CLOCK_ERROR <= lock.until - DAY <= now + CLOCK_ERROR)

    def admit(self, change, key, version, is_newest, now):
        """What arrives with a row has the lock that was asked for, or else the default retention. Nothing else has any other lock."""
        if version.data is None:
            return
        expect(key in change.histories or is_newest or any(other.data == version.data for other in self.sightings),
               'a version has unknown content', '%s %s' % (key, version.id))
        lock, kept = version.retention, change.kept if is_newest else None
        is_default = self.is_default(lock, change, now)
        detail = '%s has %s and the hold %s, and the default is %s' % (key, lock, version.hold, self.default)
        if change.retention:
            expect(lock == change.retention, 'an upload did not get its retention', detail)
        elif kept and self.default:
            expect(is_default, 'a new version lacks the default retention', detail)
        else:
            expect(not lock or (is_default and kept is None), 'wrong lock', detail)
        expect(version.hold == change.hold, 'wrong lock', detail)
        version.kept, version.uploaded = True if lock else kept, change.uploaded and is_newest

    def check_readers(self, change, key, sighting, old, was):
        version, permitted = self.current(key), self.readers(sighting, self.grants)
        detail = '%s can be read by %s; %s' % (key, sorted(sighting.readers), sighting)
        if change.restores:
            gained = sighting.readers - self.audience(version.data)
            owners = {name for name in gained & {*READERS} if USERS[name].uid == sighting.file.uid and not sighting.file.mode & 0o077}
            gained -= owners if allowances.OWNER_OF_A_VERSION.covers(owners) else set()
            expect(not gained, 'a restore made content readable by more people', '%s are new; %s' % (sorted(gained), detail))
        last = self.sightings.get(old or self.deleted.get(key))
        if change.replaces and last and ANONYMOUS in sighting.readers - last.readers:
            expect(ANONYMOUS in self.readers(last, self.grants), 'a restore undid a revocation', detail)
        certain = self.readers(sighting, self.grants._replace(**dict.fromkeys(version.withheld)))
        withheld = allowances.WITHHELD_FROM_GRANTS.covers(sighting.readers == certain != permitted)
        expect(sighting.readers == permitted or withheld, 'wrong readers', '%s instead of %s' % (detail, sorted(permitted)))
        if version is old and not (change.access or change.restores):
            expect(sighting == was, change.symptom, '%s instead of %s' % (sighting, was))
