# SPDX-License-Identifier: Apache-2.0
"""Whom the directories of the model kept out when something was deleted or a snapshot was taken (PROTOCOL 14.9). This module does no I/O.

A barrier is the set of the private directories on a path, each as its permissions, owner and group.
"""
from model import DIRECTORY, ROOT, USERS, User

ADMITS = 0o055
STRANGER = User(2999, 3999)


def barrier_of(directories):
    return frozenset((node.mode & ADMITS, node.uid, node.gid) for node in directories if node and node.mode & ADMITS != ADMITS)


def barrier_above(model, path):
    return barrier_of(model.trail(path)[:-1])


def may_search(barrier, user):
    return all(user.uid == uid or mode & (0o010 if user.gid == gid else 0o001) for mode, uid, gid in barrier)


def exposes(then, now, caller=ROOT):
    """Whether a user whom the barrier @then kept out passes the barrier @now."""
    return any(may_search(now, user) and not may_search(then, user) for user in (*USERS.values(), STRANGER) if user not in (ROOT, caller))


def survey(model):
    """The barrier above each directory, including the deleted ones."""
    above, live, deleted = {}, [(model.root, frozenset())], []
    while live or deleted:
        directory, barrier = (live or deleted).pop()
        if directory.kind == DIRECTORY and directory not in above:
            above[directory], inside = barrier, barrier | barrier_of([directory])
            live += [(child, inside) for child in directory.children.values()]
            deleted += [(entry.node, inside) for entry in directory.trash]
    return above


def take_note(model):
    """Call this after each step. It does not know in which order a step has deleted files and changed directories."""
    earlier, before, model.barriers = model.earlier_barriers, model.barriers, {}
    model.earlier_barriers = before
    for directory, above in survey(model).items():
        now = model.barriers[directory] = above | barrier_of([directory])
        for entry in directory.trash:
            if not entry.barriers and before.get(directory) == now and entry.node.inode and not entry.name_unsure:
                entry.barrier = now
            if not entry.barriers:      # Within the precision of the clocks, the deletion may seem to precede the previous step.
                entry.barriers = frozenset([earlier.get(directory, now)])
            entry.barriers |= {now, before.get(directory, now)}
        for snapshot in directory.snapshots.values():
            snapshot.barrier_above = above if snapshot.barrier_above is None else snapshot.barrier_above


def may_be_hidden(model, path, entries):
    """Whether one of @entries, or something that was deleted in it, has had another barrier than it would have at @path."""
    above, inside = barrier_above(model, path), barrier_of(model.trail(path))
    merges = model.find(path) is not None
    return any(entry.barriers - {above} or (merges and any(child.barriers - {inside} for child in entry.node.trash)) for entry in entries)
