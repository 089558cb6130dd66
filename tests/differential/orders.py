# SPDX-License-Identifier: Apache-2.0
"""Searches for an order of concurrent steps that gives the observed results in a local directory.

Linux resolves a call's paths before it locks anything, so even locally a call can act on an inode that has since been renamed or deleted.
If no serial order fits, the search therefore lets other steps run between the resolution of each path and the call itself. The last
component of a name that is created, deleted or renamed is resolved under the directory's lock, and so belongs to the call.
"""
import contextlib
import os
import shutil

import trees
from calls import Process, acting_as, attempt

ENTRY_CALLS = {'mkdir', 'mkfifo', 'symlink', 'unlink', 'rmdir', 'rename'}
PENDING = object()


def resolve(process, step, key, cleanup):
    """Returns a path through /proc that stays with what step[key] refers to now, or the name of an error."""
    def pin(path, flags):
        fd = os.open(path, os.O_PATH | flags)
        cleanup.callback(os.close, fd)
        return '/proc/self/fd/%d' % fd

    path = process.locate(step, key)
    flags = step['flags'] if step['do'] == 'open' else ''
    with acting_as(step['user']):
        if key == 'to' or step['do'] in ENTRY_CALLS or 'EXCL' in flags or ('CREAT' in flags and not os.path.exists(path)):
            return attempt(lambda: pin(os.path.dirname(path), os.O_DIRECTORY) + '/' + os.path.basename(path))
        return attempt(pin, path, os.O_NOFOLLOW if step['do'] == 'link' else 0)


def whole(process, step, _cleanup):
    yield process.perform(step)


def in_phases(process, step, cleanup):
    for key in ('path', 'to'):
        if key in step:
            step = step | {key: resolve(process, step, key, cleanup)}
            yield PENDING if step[key].startswith('/') else step[key]
    yield process.perform(step | ({'follow': True} if step['do'] == 'link' else {}))


def follow(top, histories, phases, schedule, alternatives):
    """Lets the clients take turns as in @schedule, and then continues in any order that respects real time, adding the choices that
    it does not take to @alternatives. Returns whether all results are those of the @histories."""
    with contextlib.ExitStack() as cleanup:
        queues, turns = [], []
        for history in histories:
            process = cleanup.enter_context(Process(top))
            queues.append([(call, phases(process, call.request, cleanup)) for call in history])
        while heads := {client: queue[0][0] for client, queue in enumerate(queues) if queue}:
            if len(turns) < len(schedule):
                client = schedule[len(turns)]
            else:
                client, *others = sorted(heads, key=lambda client: heads[client].end)
                alternatives += [turns + [other] for other in others if heads[other].start <= heads[client].end]
            turns.append(client)
            result = next(queues[client][0][1])
            if result is not PENDING and result != queues[client].pop(0)[0].result:
                return False
    return True


def objections(top, entries, histories, tree):
    """Returns nothing if the @histories, which are lists of linearizability.Call, can lead from the @entries to @tree. Otherwise the
    result is a list of reasons. The directory @top is created for each trial."""
    reasons = ['no order gives these results']
    for phases in (whole, in_phases):
        schedules = [[]]
        while schedules:
            trees.build(top, entries)
            if follow(top, histories, phases, schedules.pop(), schedules):
                reasons = trees.differences(tree, trees.describe(top))
            shutil.rmtree(top)
            if not reasons:
                return []
    return reasons
