# SPDX-License-Identifier: Apache-2.0
"""Steps for snapshots, clones and previous versions."""
import os

import allowances
import barriers
from bucket import PUBLIC
from compare import same_tree
from model import DIRECTORY, FILE, MOST_NODES, SNAPSHOTS, join, usage_of
from run import step
from shelf import read_access
from verdict import Refused, expect, require

MOST_SNAPSHOTS = 4
DEEPEST_COPY, DEEPEST_CLONE = 8, 16


def split(path):
    """The directory, the snapshot's name and the path inside the snapshot."""
    directory, found, rest = path.partition(SNAPSHOTS + '/')
    require(found)
    name, _, inside = rest.partition('/')
    return directory.rstrip('/'), name, inside


def may_manage(run, user, directory):
    return run.model.may_reach(user, join(directory, 'any')) and run.model.find(directory).owned_by(user)


@step('snapshots', 4, path='new_snapshot', user='owner')
def snapshot(run, mount, user, path):
    directory, name, _ = split(path)
    node = run.existing(directory, DIRECTORY)
    require(name not in node.snapshots and len(run.model.snapshots()) < MOST_SNAPSHOTS)
    with run.call(user, may_manage(run, user, directory)):
        os.mkdir(run.at(mount, path))
    node.snapshots[name] = node.copy()


@step('snapshots', 1.5, path='snapshot')
def delete_snapshot(run, mount, user, path):
    directory, name, _ = split(path)
    run.existing(path)
    with run.call(user, may_manage(run, user, directory)):
        os.rmdir(run.at(mount, path))
    del run.model.find(directory).snapshots[name]


@step('copies', 2, source='any_source', path='name')
def clone(run, mount, source, path):
    original = run.existing(source, FILE, DIRECTORY)
    run.entry(path)
    nodes = original.links()
    require(len(nodes) + len(run.model.root.links()) <= MOST_NODES)
    excuses = ['quota'] if run.quota_errors([path], usage_of(nodes).bytes, len(nodes)) else []
    excuses += ['clones of clones'] * allowances.DEEP_CLONES.covers(any(node.sharing >= DEEPEST_CLONE for node in nodes))
    try:
        run.tercet('clone', run.at(mount, source), run.at(mount, path), may_say=excuses)
    except Refused:
        expect(not os.path.lexists(run.at(mount, path)), 'a refused clone exists', path)
        raise
    same_tree(run.at(mount, path), run.model.attach(path, original.copy()), run.model.root.links())
    for node in nodes:
        node.sharing += 1


@step('snapshots', 4, source='file_in_snapshot')
def restore_version(run, mount, source):
    directory, name, inside = split(source)
    version, path = run.existing(source, FILE), join(directory, inside)
    current, parent = run.entry(path, FILE), run.model.parent(path)
    require(run.model.parent(source).origin is parent)
    size, entries = len(version.data), 1
    in_place = run.model.parent(source).origin_inode in (None, parent.inode) and version.sharing < DEEPEST_COPY
    in_place = in_place and read_access(run.at(mount, source)).s3_acl != PUBLIC     # A copy may have to lose that (PROTOCOL 16.9).
    trail = run.model.trail(source)[:-1]
    saved = trail[trail.index(run.model.find(join(directory, SNAPSHOTS, name))):]
    then, now = saved[0].barrier_above | barriers.barrier_of(saved), barriers.barrier_above(run.model, path)
    if in_place and then <= now and current and len(run.model.names_of(current)) == 1 and not run.is_open(current):
        size, entries = size - len(current.data), 0
    excuses = ['quota'] if run.quota_errors([path], size, entries) else []
    closed = 'more private' in run.tercet('versions', run.at(mount, path), '--restore=' + name, may_say=excuses)
    if current and os.lstat(run.at(mount, path)).st_ino == current.inode:
        return expect(current.data == version.data, 'a version was not restored', source)
    expect(allowances.OPENED_DIRECTORIES.covers(then - now) if closed else not barriers.exposes(then, now),
           'a version was closed for no reason' if closed else 'a restore has exposed a version', (source, then, now))
    if current:
        run.delete(path)
    restored = run.model.attach(path, version.copy())
    restored.mode &= ~0o077 if closed else ~0
    same_tree(run.at(mount, path), restored, run.model.root.links())
