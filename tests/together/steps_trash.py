# SPDX-License-Identifier: Apache-2.0
"""Steps for the trash. Where the manual allows several outcomes, the model adopts the one that happened."""
import json
import os
import posixpath
import re
import stat
import subprocess
import time

import allowances
import barriers
from compare import KIND_OF, read_file, read_xattrs, same_tree
from model import DIRECTORY, FILE, MOST_NODES, READ, ROOT, SEARCH, WRITE, Deleted, join
from run import ALWAYS, SURELY_KEPT, eventually, step
from verdict import Refused, expect, require


def entries_of(directories, name):
    """The trash entries called @name in any of @directories, newest first, each with its directory."""
    pairs = [(directory, entry) for directory in directories for entry in directory.trash if entry.name == name]
    return sorted(reversed(pairs), key=lambda pair: -pair[1].step)


def deleted_directories(pairs):
    return [entry.node for _, entry in pairs if entry.node.kind == DIRECTORY]


def entries_at(model, path, surely=False):
    """As entries_of(), for the entries that had the path @path, also in deleted directories. @surely: not those that may have had it."""
    directories, pairs = [model.root], []
    for name in path.split('/'):
        pairs = [pair for pair in entries_of(directories, name) if not (surely and pair[1].name_unsure)]
        directories = [directory.children[name] for directory in directories if name in directory.children] + deleted_directories(pairs)
    return pairs


def must_return(entry, child):
    """Whether @child returns with the deleted directory @entry, unless the restore reports it."""
    return child.required and (child.step == entry.step or not entry.whole)


def identify(path, candidates, siblings=()):
    """Find the trash entry among @candidates that came back as @path, and likewise for everything below it.

    @candidates are pairs of a directory and one of its entries. A restored directory may also receive entries of @siblings, the
    other deleted directories of the same path. Returns a list of (path, directory, entry), parents first, or None if no entry fits.
    The model is not changed.
    """
    status = os.lstat(path)
    for directory, entry in candidates:
        node, found = entry.node, [(path, directory, entry)]
        if node.kind != KIND_OF[stat.S_IFMT(status.st_mode)]:
            continue
        if node.kind == DIRECTORY:
            names, sources = os.listdir(path), [node] + [other for other in siblings if other is not node]
            if any(must_return(entry, child) and child.name not in names and len(child.barriers) <= 1 for child in node.trash):
                continue
            choices = [entries_of(sources, name) for name in names]
            below = [identify(path + '/' + name, pairs, deleted_directories(pairs)) for name, pairs in zip(names, choices)]
            attributes = stat.S_IMODE(status.st_mode), status.st_uid, status.st_gid, read_xattrs(path)
            if all(below) and attributes == (node.mode, node.uid, node.gid, node.xattrs):
                return found + sum(below, [])
        elif node.inode == status.st_ino:
            return found
    # What a truncate leaves in the trash is a new inode, which only its content identifies.
    versions = [pair for pair in candidates if pair[1].node.kind == FILE and pair[1].node.inode is None]
    if versions and stat.S_ISREG(status.st_mode):
        content = read_file(path)
        equal = sorted((pair for pair in versions if pair[1].node.data == content), key=lambda pair: not pair[1].required)
        for pair in equal + [pair for pair in versions if pair[1].any_content]:
            return [(path, *pair)]
    return None


def adopt(path, node):
    """A restored directory has a new inode number. A truncated file's version may have attributes from just after the truncate."""
    status = os.lstat(path)
    if node.kind == FILE and node.inode is None:
        node.data, node.xattrs, node.mtime = read_file(path), read_xattrs(path), None
        node.mode, node.uid, node.gid = stat.S_IMODE(status.st_mode), status.st_uid, status.st_gid
    node.inode = status.st_ino


def add_place(run, path, version, places):
    """A @version that was expected in one of @places, pairs of a directory and an entry, may be kept under @path instead."""
    required = any(entry.required or entry.one_of for _, entry in places)
    places.append((run.model.parent(path), Deleted(posixpath.basename(path), version.copy(), False, len(run.steps))))
    run.model.parent(path).trash.append(places[-1][1])
    for _, entry in places:
        entry.required, entry.one_of = False, tuple(places) if required else ()


def take_restored(run, mount, path, candidates, siblings=(), caller=None, reported=()):
    """One of @candidates has been restored as @path. Find out which, and update the model. With a @caller, it was restored in place."""
    restored = identify(run.at(mount, path), candidates, siblings)
    expect(restored, 'the trash restored something else', '%s, of %d bytes, is none of %s' % (
        path, os.lstat(run.at(mount, path)).st_size,
        ['%s of %d bytes from step %d' % (entry.node.kind, len(entry.node.data), entry.step) for _, entry in candidates]))
    for where, parent, entry in restored:
        parent.trash.remove(entry)
        for other in parent.trash:      # The command may have emptied and dropped it.
            other.required &= not (where != run.at(mount, path) and other.name == entry.name and other.node.kind == DIRECTORY)
        name = os.path.relpath(where, run.at(mount, ''))
        adopt(where, run.model.attach(name, entry.node))
        now = barriers.barrier_above(run.model, name) | barriers.barrier_of([entry.node] * (entry.node.kind == DIRECTORY))
        expect(not (caller and entry.barrier and entry.node.mode & 0o077 and barriers.exposes(entry.barrier, now, caller)),
               'the trash has exposed a file', '%s from step %d' % (name, entry.step))
        for writers, version, places in run.late_versions.get(entry.node, ()):
            if allowances.LATE_VERSION.covers(writers - {mount}):
                add_place(run, name, version, places)
    for where, _, entry in restored:
        run.late_versions.pop(entry.node, None)
        left = {join(os.path.relpath(where, run.at(mount, '')), child.name) for child in entry.node.trash
                if must_return(entry, child) and child.name not in entry.node.children}
        expect(left <= set(reported), 'a restore silently left something out', left)


def quota_refusals(model, path, entries):
    """The messages with which quotas may refuse to restore one of @entries as @path."""
    crosses = any(model.straddles_quotas(entry.node, path) for entry in entries)
    return ['quota'] * model.may_exceed_by_restoring(path, entries) + ['cross-device'] * allowances.RESTORE_ACROSS_QUOTAS.covers(crosses)


def privacy_refusals(model, path, entries):
    return ['more private'] * allowances.OPENED_DIRECTORIES.covers(barriers.may_be_hidden(model, path, entries))


def compare(run, mount, path):
    same_tree(run.at(mount, path), run.model.find(path), run.model.root.links())


@step('trash', 8, source='deleted', path='place_to_restore')
def restore(run, mount, user, source, path):
    """A user other than root restores only in place: any file in a directory that they own, their own in a shared one."""
    model = run.model
    run.entry(path)
    directory, candidates = run.existing(posixpath.dirname(source), DIRECTORY), model.restorable(source)
    require(candidates)
    pairs = [(directory, entry) for entry in candidates]
    if not candidates[-1].required:     # The command then looks into deleted directories that had the same path.
        pairs += [pair for pair in entries_at(model, source) if pair[0] is not directory]
    own = len(pairs) == len(candidates) and all(
        entry.node.kind == FILE and (directory.owned_by(user) or entry.node.inode and entry.node.owned_by(user)) for entry in candidates)
    if source != path or not own or not model.may_access(user, posixpath.dirname(path), READ | WRITE | SEARCH):
        user = ROOT
    excuses = quota_refusals(model, path, [entry for _, entry in pairs])
    excuses += [] if candidates[-1].required else ['not in the trash']
    excuses += privacy_refusals(model, path, [entry for _, entry in pairs]) if source == path else []
    elsewhere = ['--to=' + run.at(mount, path)] if source != path else []
    restore_as(run, mount, path, pairs, run.at(mount, source), *elsewhere, user=user, excuses=excuses)


def restore_as(run, mount, path, pairs, *arguments, user=ROOT, excuses=()):
    """Restore one of @pairs as @path. Files of earlier directories of the same paths follow one by one, as far as quotas admit them."""
    result = run.rig.tercet_as(user, 'trash', 'restore', *arguments)
    refused = re.findall(r'^tercet trash: (\S+): (not restored: .*|.* not merged .*)', result.stdout, re.M)
    refused = [(os.path.relpath(where, run.at(mount, '')), reason) for where, reason in refused if 'Only partly' in result.stdout]
    in_place = not any(argument.startswith('--to') for argument in arguments)
    for words in excuses if result.returncode and not refused else ():
        if words in result.stdout.lower():
            expect(not os.path.lexists(run.at(mount, path)), 'a refused restore left something', path)
            raise Refused(words)
    expect(result.returncode == bool(refused), 'tercet trash failed', result.stdout)
    take_restored(run, mount, path, pairs, caller=user if in_place else None, reported=dict(refused))
    for where, reason in refused:
        entries = [entry for _, entry in entries_at(run.model, where)]
        possible = quota_refusals(run.model, where, entries)
        possible += privacy_refusals(run.model, where, entries) if in_place or 'not merged' in reason else []
        expect(any(words in reason.lower() for words in possible), 'a restore left something out for no reason', result.stdout)
    compare(run, mount, path)


@step('trash', 1, source='in_deleted_directory', path='name')
def restore_part(run, mount, source, path):
    """Restore one entry of a deleted directory somewhere else, and leave the rest in the trash."""
    run.entry(path)
    pairs = entries_at(run.model, source)
    require(pairs and not run.model.parent(source))
    excuses = quota_refusals(run.model, path, [entry for _, entry in pairs])
    excuses += [] if any(entry.required for _, entry in entries_at(run.model, source, surely=True)) else ['not in the trash']
    restore_as(run, mount, path, pairs, run.at(mount, source), '--to=' + run.at(mount, path), excuses=excuses)


@step('trash', 1, path='directory')
def restore_contents(run, mount, path):
    """Restoring an existing directory brings back the newest entry of every free name below it, unless a quota refuses it."""
    model, top = run.model, run.existing(path, DIRECTORY)
    require(len(model.root.links()) <= MOST_NODES and not any(node.unsynced for node in top.links()))
    result = run.rig.tercet_as(ROOT, 'trash', 'restore', '--json', run.at(mount, path), stderr=subprocess.DEVNULL)
    report = json.loads(result.stdout)
    missing = {os.path.relpath(item['path'], run.at(mount, '')): item['reason'].lower() for item in report.get('missing', ())}
    expect(result.returncode == (0 if report.get('complete') else 1) and not (missing and result.returncode == 0),
           'the exit status of a restore contradicts its report', result.stdout)

    def merge(where, directory, earlier):
        sources = [directory, *earlier]
        for name in sorted(os.listdir(run.at(mount, where))):
            pairs, child = entries_of(sources, name), directory.children.get(name)
            if not child:
                take_restored(run, mount, join(where, name), pairs, deleted_directories(pairs), ROOT, missing)
            elif child.kind == DIRECTORY:
                merge(join(where, name), child, deleted_directories(pairs))
            for _, entry in pairs:      # The command may have emptied and dropped it.
                entry.required &= entry.node.kind != DIRECTORY
        for entry in directory.trash:
            reported = join(where, entry.name) in missing
            expect(not entry.required or entry.name in directory.children or reported, 'a restore silently left something out',
                   '%s from step %d; %s' % (join(where, entry.name), entry.step, result.stdout))

    earlier = entries_at(model, path)
    deleted = {where: [entry for _, entry in entries_at(model, where)] for where in missing}
    merge(path, top, deleted_directories(earlier))
    for where, reason in missing.items():
        if where == (path or '.'):
            excuses = ['nothing to restore']
        else:
            excuses = ['the name is in use'] if model.find(where) else quota_refusals(model, where, deleted[where])
            excuses *= bool(deleted[where])
        excuses += privacy_refusals(model, where.removeprefix('.'), deleted[where]) if 'more private' in reason else []
        expect(any(words in reason for words in excuses), 'a restore left something out for no reason', '%s: %s' % (where, reason))
    for _, entry in earlier:
        entry.required &= entry.node.kind != DIRECTORY
    compare(run, mount, path)


def commit_truncates(run, mount):
    for handle in run.handles.values():
        if allowances.DEFERRED_TRUNCATE.covers(handle.mount != mount and handle.node in run.truncated):
            for path in run.model.names_of(handle.node):
                os.lstat(run.at(mount, path))


def list_trash(run, mount):
    """The entries of each directory of the model, oldest first."""
    commit_truncates(run, mount)
    listed = {path: [] for path in run.model.paths(DIRECTORY)}
    for item in sorted(json.loads(run.tercet('trash', 'list', '--json', run.at(mount, '')))['removed'], key=lambda item: item['id']):
        directory, item['name'] = posixpath.split(item['path'])
        expect(directory in listed, 'the trash lists an unknown directory', item)
        listed[directory].append(item)
    return listed


@step('checks', 1.5, ALWAYS)
def check_trash(run, mount):
    """Only the sizes may lag."""
    def sizes_lag():
        compare_trash(run, mount, sizes=False)
        return allowances.UNCOMMITTED.covers()
    eventually(lambda: compare_trash(run, mount), sizes_lag)


def compare_trash(run, mount, sizes=True):
    """Every version that the trash had to keep is listed under its own path, and nothing is listed that was never deleted there."""
    listed = list_trash(run, mount)
    files = {run.model.find(path): [(item['name'], item['bytes']) for item in items] for path, items in listed.items()}
    for pairs in {entry.one_of for directory in files for entry in directory.trash if entry.one_of}:
        if all(directory in files and entry in directory.trash for directory, entry in pairs):
            expect(any(name == entry.name and (size == len(entry.data) or not sizes) for directory, entry in pairs
                       for name, size in files[directory]),
                   'a version is missing from the trash', [(entry.name, 'step %d' % entry.step) for _, entry in pairs])
    for path, items in listed.items():
        directory = run.model.find(path)
        missing = run.model.missing_from_trash(directory, [(item['name'], item['type'], item['bytes']) for item in items], sizes)
        expect(not missing, 'a version is missing from the trash', missing and '%s, a %s of %d bytes from step %d; the trash has %s' % (
            join(path, missing.name), missing.node.kind, len(missing.data), missing.step,
            [(item['type'], item['bytes']) for item in items if item['name'] == missing.name]))
        for item in items:
            expect(any(entry.name == item['name'] for entry in directory.trash), 'the trash has an entry that was never deleted', item)


@step('checks', 0)
def restore_everything(run, mount):
    """The last step: restore every entry of the trash, compare it with the model, and see that no required entry is left over."""
    for path, node in run.model.root.walk():
        if node.quota:
            run.tercet('quota', 'remove', run.at(mount, path))
            node.quota = None
    run.quotas_before.clear()
    for path, items in list_trash(run, mount).items():
        directory = run.model.find(path)
        for item in reversed(items):
            target = join(path, 'restored%d' % item['id'])
            restore_as(run, mount, target, entries_of([directory], item['name']),
                       run.at(mount, item['path']), '--id=%d' % item['id'], '--to=' + run.at(mount, target))
        left = [entry for entry in directory.trash if entry.required]
        expect(not left, 'a version is missing from the trash', [(join(path, entry.name), 'step %d' % entry.step) for entry in left])


@step('trash', 0.3, path='directory')
def empty_trash(run, mount, path):
    top = run.existing(path, DIRECTORY)
    commit_truncates(run, mount)
    run.tercet('trash', 'empty', run.at(mount, path))
    for node in top.links():
        node.trash.clear()


@step('trash', 0.3)
def age(run):
    """Let everything become old enough that the trash has to keep it, and let the mounts flush by themselves."""
    time.sleep(SURELY_KEPT + 0.05)
