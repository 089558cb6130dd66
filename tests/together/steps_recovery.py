# SPDX-License-Identifier: Apache-2.0
"""Every way of restoring in the versioned bucket, except the deletion of a marker. bucket.py has the rules that they all obey."""
import json
import os

import allowances
from bucket import KEYS, is_below, shown
from model import ROOT, SNAPSHOTS, join
from run import step
from shelf import NAME, opened, timestamp, version_at
from steps_rollback import command
from steps_versions import delete_object, delete_version
from verdict import Refused, expect, require

MOST_SNAPSHOTS = 2
BACK = [1, 2, 2, 3, 3, 5, 8]


def attempt(run, *args, must=False):
    """Runs a restore that may fail unless it @must succeed. Returns its output if it has failed."""
    result = run.rig.tercet_as(ROOT, *args)
    expect(result.returncode in ((0,) if must else (0, 1)), 'tercet %s failed' % args[0], '%s: %s' % (args, result.stdout))
    return result.returncode and (result.stdout or 'no message')


def restore_one(run, *args, must=False):
    if attempt(run, *args, must=must):
        raise Refused('not restorable')


def moment_before(shelf, back):
    shelf.remember()
    require(shelf.bucket.moments)
    return shelf.bucket.moments[-min(back, len(shelf.bucket.moments))]


def contents(bucket):
    return {key: bucket.content(key) for key in bucket.present}


@step('recovery', 4, key=KEYS, back=BACK)
def restore_key_to_time(run, mount, key, back, tight):
    """It yields what the key held then, or fails. It fails only if the history has lost that."""
    shelf, bucket = opened(run)
    moment = moment_before(shelf, back)
    must = not tight and bucket.must_restore(key, moment) and bucket.held(key, moment) is not None
    with shelf.changing(tight, keys=[key], restores=True, replaces=True, kept=(must and not bucket.snapshots) or None):
        restore_one(run, 'versions', shelf.at(mount, key), '--restore=' + timestamp(moment.time), must=must)
    bucket.check_restored(key, moment)


@step('recovery', 1.5, key=KEYS, position=[1, 1, 2, -1])
def restore_key_to_version(run, mount, key, position, tight):
    shelf, bucket = opened(run)
    version = version_at(bucket, key, position)
    require(version.data is not None and version is not bucket.current(key))
    with shelf.changing(tight, histories={key: [[version.data, *bucket.contents(key)]]}, restores=True, replaces=True, kept=True):
        restore_one(run, 'versions', shelf.at(mount, key), '--restore=' + version.id, must=not tight)
        bucket.keep(key)


@step('tree-recovery', 2, directory=['', '', 'd'], back=BACK)
def restore_tree_to_time(run, mount, directory, back, tight):
    """It destroys nothing. Each key is as it was then, or the command names it or a directory above it, and leaves it as it is."""
    shelf, bucket = opened(run)
    require(not directory or directory in bucket.directories)
    restore_tree(run, mount, directory, moment_before(shelf, back), tight)


def paths_above(top, key):
    """The path of @key, and those of its directories with a slash at the end."""
    return [top + '/' + key[:end] for end in range(len(key) + 1) if end in (0, len(key)) or key[end - 1] == '/']


def restore_tree(run, mount, directory, moment, tight=False):
    shelf, bucket = opened(run)
    before = contents(bucket)
    keys = [key for key in bucket.histories if is_below(key, directory)]
    must = not tight and all(bucket.must_restore(key, moment) for key in keys) and all(version.kept for version in bucket.sightings)
    must = must and not allowances.AGE_OF_A_FILE.covers(bucket.renamed_at > moment.time)
    args = 'versions', shelf.at(mount, directory), '--restore=' + timestamp(moment.time)
    with shelf.changing(symptom='a dry run has changed the bucket'):
        attempt(run, *args, '--dry-run', must=must)
    old = {key: bucket.current(key) for key in keys}
    with shelf.changing(tight, keys=keys, restores=True, replaces=True, kept=True):
        failed = attempt(run, *args, must=must)
    for key in keys:
        expect(not old[key] or old[key] in bucket.histories[key], 'a version has disappeared', key)
        changed = bucket.content(key) != before.get(key)
        untraceable = not bucket.has_record(key, moment) or bucket.was_erased_since(key, moment)
        lost = changed and not bucket.current(key) and bucket.held(key, moment) is not None and untraceable
        named = failed and any(path + ': ' in failed for path in paths_above(shelf.at(mount, '').rstrip('/'), key))
        if not named or (changed and not allowances.NO_HISTORY_ON_MOUNTS.covers(lost)):
            bucket.check_restored(key, moment)
    run.counts['(tree restore %s)' % ('incomplete' if failed else 'complete')] += 1


@step('tree-recovery', 1.5, key=KEYS, position=[0, -1, -1])
def erase_key(run, mount, key, position):
    """Deletes a key and then all its versions, empties the trash, and tries to restore the tree as it was before."""
    shelf, bucket = opened(run)
    require(bucket.current(key) and not any(version.locked() for version in bucket.histories[key]))
    moment = moment_before(shelf, 1)
    delete_object(run, key, 'writer')
    while bucket.histories[key]:
        delete_version(run, key, position, 'writer', False)
    with shelf.changing():
        run.tercet('trash', 'empty', shelf.at(mount, ''))
        bucket.in_trash.clear()
    restore_tree(run, mount, '', moment)


@step('recovery', 3, path=KEYS + ['', '', 'd'])
def restore_from_trash(run, mount, path):
    """By path, the trash gives back the file that was deleted last, or fails. It overwrites nothing."""
    shelf, bucket = opened(run)
    require(not bucket.current(path))
    before, deleted = contents(bucket), dict(bucket.deleted)
    inodes = {one.inode for one in bucket.directories.values()}
    must = path in bucket.in_trash and all(one.inode in inodes for one in bucket.sightings[deleted[path]].directories)
    with shelf.changing(anywhere=True, restores=True):
        failed = (restore_one if path in KEYS else attempt)(run, 'trash', 'restore', shelf.at(mount, path), must=must)
    for key in sorted({*before, *bucket.present}):
        got = bucket.content(key)
        if key in before or not is_below(key, path):
            expect(got == before.get(key), 'a restore from the trash changed another file', key)
        else:
            expect(got in ([deleted[key].data] if key in deleted else bucket.ever_held(key)),
                   'the trash restored something other than the deleted file', '%s has %s' % (key, shown(got)))
    left = [key for key in bucket.deleted if is_below(key, path) and (key in bucket.in_trash or bucket.deleted[key].kept)]
    expect(failed or not left, 'a restore silently left something out', left)


@step('recovery', 2, age=[0, 0, 1, 2])
def restore_trash_entry(run, mount, age):
    """By its ID, any file returns, including a deleted version. The name of one whose directory was missing has %2F for a slash."""
    shelf, bucket = opened(run)
    items = json.loads(run.tercet('trash', 'list', '--json', shelf.at(mount, '')))['removed']
    items = sorted((item for item in items if item['type'] == 'file' and not bucket.current(item['path'])), key=lambda item: -item['id'])
    require(age < len(items))
    key = items[age]['path']
    require(key.replace('%2F', '/') in KEYS)
    with shelf.changing(keys=[key], restores=True):
        restore_one(run, 'trash', 'restore', shelf.at(mount, key), '--id=%d' % items[age]['id'], must=True)
    names = key, key.replace('%2F', '/')
    expect(any(version.data == bucket.content(key) and sighting.key in names for version, sighting in bucket.sightings.items()
               if version is not bucket.current(key)), 'the trash restored something else', (key, shown(bucket.content(key))))


@step('bucket-rollback', 1.5, top=[NAME, NAME, ''])
def snapshot_bucket(run, mount, top):
    """It is a snapshot of the bucket or of its parent. The oldest one makes way."""
    shelf, bucket = opened(run)
    path = join(top, SNAPSHOTS, 's%d' % next(run.rig.numbers))
    with shelf.changing():
        if len(bucket.snapshots) == MOST_SNAPSHOTS:
            os.rmdir(shelf.at(mount, bucket.snapshots.pop(0)[0], ''))
        os.mkdir(shelf.at(mount, path, ''))
    bucket.snapshots.append((path, {key: (bucket.content(key), sighting) for key, sighting in bucket.present.items()}))


@step('bucket-rollback', 2.5, which=[0, -1])
def roll_bucket_back(run, mount, which):
    """Each key has the content of the snapshot afterwards, and what has arrived is a version with the default retention."""
    shelf, bucket = opened(run)
    require(bucket.snapshots)
    path, files = bucket.snapshots[which]
    top, _, name = path.rpartition(SNAPSHOTS + '/')
    where = shelf.at(mount, top.rstrip('/'), '')
    with shelf.changing(anywhere=True, restores=True, replaces=True, kept=True):
        report = command(run, ROOT, where, name)
        expect(report['complete'], 'a rollback failed without a reason', report)
        os.rmdir(join(where, SNAPSHOTS, report['undo_snapshot']))
    got, wanted = contents(bucket), {key: data for key, (data, _) in files.items()}
    expect(got == wanted, 'a rollback silently left a difference', [key for key in {*got, *wanted} if got.get(key) != wanted.get(key)])
