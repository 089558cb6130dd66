# SPDX-License-Identifier: Apache-2.0
"""Searches for an order of concurrent steps that gives the observed results in a local directory.

Linux resolves a call's paths before it locks anything, so even locally a call can act on an inode that has since been renamed or deleted.
If no serial order fits, the search therefore lets other steps run between the resolution of each path and the call itself. The last
component of a name that is created, deleted or renamed is resolved under the directory's lock, and so belongs to the call.
"""
import contextlib
import os
import shutil
import stat

import trees
from calls import Process, acting_as, attempt

ENTRY_CALLS = {'mkdir', 'mkfifo', 'symlink', 'unlink', 'rmdir', 'rename'}
PATH_KEYS = ('path', 'to')
PENDING = object()


def resolve(process, step, key):
    """Returns a path through /proc that stays with what step[key] refers to now, or the name of an error."""
    def pin(path, flags):
        process.fds[key] = os.open(path, os.O_PATH | flags)
        return '/proc/self/fd/%d' % process.fds[key]

    path = process.locate(step, key)
    flags = step['flags'] if step['do'] == 'open' else ''
    with acting_as(step['user']):
        if key == 'to' or step['do'] in ENTRY_CALLS or 'EXCL' in flags or ('CREAT' in flags and not os.path.exists(path)):
            return attempt(lambda: pin(os.path.dirname(path), os.O_DIRECTORY) + '/' + os.path.basename(path))
        if 'CREAT' in flags and os.stat(os.path.dirname(path)).st_mode & stat.S_ISVTX:
            if error := attempt(process.open, path, 'RDONLY|CREAT'):    # fs.protected_regular does not apply through /proc.
                return error
        return attempt(pin, path, os.O_NOFOLLOW if step['do'] == 'link' else 0)


def whole(process, step):
    yield process.perform(step)


def in_phases(process, step):
    for key in filter(step.__contains__, PATH_KEYS):
        result = resolve(process, step, key)
        if not result.startswith('/'):
            break
        step = step | {key: result}
        yield PENDING
    else:
        result = process.perform(step | ({'follow': True} if step['do'] == 'link' else {}))
    for key in process.fds.keys() & PATH_KEYS:
        os.close(process.fds.pop(key))
    yield result


def state(processes):
    """Everything on which the results of further steps can depend."""
    fds = [fd for process in processes for fd in process.fds.values()]
    offsets = [{slot: attempt(os.lseek, fd, 0, os.SEEK_CUR) for slot, fd in process.fds.items()} for process in processes]
    return repr((trees.describe(processes[0].top, fds), offsets))


def follow(top, histories, phases, schedules, seen):
    """Lets the clients take turns as in the last of the @schedules, and then continues in any order that respects real time, adding the
    choices that it does not take to @schedules. Returns False at a wrong result, or at a choice that it has @seen before."""
    with contextlib.ExitStack() as cleanup:
        processes = [cleanup.enter_context(Process(top)) for _ in histories]
        queues = [[(call, phases(process, call.request)) for call in history] for process, history in zip(processes, histories)]
        schedule, turns = schedules.pop(), []
        while heads := {client: queue[0][0] for client, queue in enumerate(queues) if queue}:
            if len(turns) < len(schedule):
                client = schedule[len(turns)]
            else:
                client, *others = sorted(heads, key=lambda client: heads[client].end)
                if choices := [turns + [other] for other in others if heads[other].start <= heads[client].end]:
                    point = *map(len, queues), state(processes)
                    if point in seen:
                        return False
                    seen.add(point)
                    schedules += choices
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
        schedules, seen = [[]], set()
        while schedules:
            trees.build(top, entries)
            if follow(top, histories, phases, schedules, seen):
                reasons = trees.differences(tree, trees.describe(top))
            shutil.rmtree(top)
            if not reasons:
                return []
    return reasons
