#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Makes the same random system calls on two mounts and in a local directory, as several users, and compares every result."""
import collections
import contextlib
import itertools
import json
import os
import shutil
import stat
import sys
import time

import testbed
import system
import trees
from calls import ACCESS_ACL, USERS, Process, attempt, digest, outcome
from delays import Delays
from random_steps import TREE, WEIGHTS, Generator
from shrink import shrink

Failure = collections.namedtuple('Failure', 'steps changes lines')
READS = {'stat', 'access', 'list', 'readlink', 'getxattr', 'listxattr', 'tree', 'read_extents', 'read_blocks'}
COMMON_ERRORS = {'EACCES', 'EPERM', 'ENOENT', 'EEXIST', 'ENOTDIR', 'EISDIR', 'ENOTEMPTY', 'EINVAL', 'ENODATA', 'EBADF', 'ENAMETOOLONG'}
COVERAGE_STEPS = 4000   # A run of this length must have seen each of these errors, and each call succeed.


def comparable(step, local):
    """Excludes the calls for which posix.md states a difference, and those on which local filesystems disagree."""
    try:
        status = os.stat(local.locate(step))
    except (OSError, TypeError, KeyError):
        return True
    user = USERS[step['user']]
    if step['do'] in ('write', 'locked_append', 'truncate', 'chown') or (step['do'] == 'open' and 'TRUNC' in step['flags']):
        if status.st_mode & (stat.S_ISGID | stat.S_IXGRP) == stat.S_ISGID and user.uid and status.st_gid not in (user.gid, *user.groups):
            return False    # The kernel does not ask a FUSE daemon to clear this setgid bit.
    if step['do'] == 'chown' and step['uid'] == step['gid'] == -1 and status.st_mode & (stat.S_ISUID | stat.S_ISGID):
        return False        # Nor does it pass on a chown without IDs, which locally clears both bits.
    if step['do'] == 'truncate' and 'path' in step and stat.S_ISREG(status.st_mode) and step['length'] == status.st_size:
        return False        # ext4 and Tercet set the modification time, but tmpfs does not always.
    if step.get('name') == ACCESS_ACL and (step['do'] == 'removexattr' or step.get('acl') == '') and status.st_mode & stat.S_ISGID:
        return not user.uid or status.st_gid in (user.gid, *user.groups)    # Otherwise tmpfs clears that bit, but ext4 does not.
    if step['do'] == 'store' and local.locate(step) in local.appending:
        return testbed.MAPS_APPENDING_FILES
    return True


def read_copy(step, top, cluster):
    """The content of a file in a new snapshot or clone of the step's path. Locally there is no @cluster, and it is the original's."""
    source = copy = os.path.join(top, step['path'])
    if cluster and step['do'] == 'snapshot':
        os.mkdir(copy := '%s/.snapshots/%d' % (source, time.monotonic_ns()))
    elif cluster:
        # A child of this process would close its descriptors, which writes dirty pages back.
        system.launch(cluster.tercet, 'clone', source, copy := '%s-clone-%d' % (top, time.monotonic_ns()))
    with open(os.path.normpath(os.path.join(copy, step.get('read', ''))), 'rb') as file:
        return digest(file.read())


def perform(step, processes, cluster=None):
    process = processes[step['mount']]
    if step['do'] in ('snapshot', 'clone'):     # Only cases have these, because a snapshot can make st_blocks too low (posix.md).
        return read_copy(step, process.top, cluster)
    return attempt(trees.describe, process.top) if step['do'] in ('tree', 'pause') else process.perform(step)


class Comparison:
    def __init__(self, bed):
        self.bed, self.numbers, self.outcomes = bed, itertools.count(), collections.Counter()

    def run(self, make_steps):
        """Performs make_steps(local processes) in new trees. Returns a Failure at the first difference."""
        name, done, changes = '/%d' % next(self.numbers), [], []
        with testbed.watchdog(self.bed) as progress, contextlib.ExitStack() as stack:
            for parent in (self.bed.local, self.bed.mounts[0]):
                trees.build(parent + name, TREE)
            stack.callback(shutil.rmtree, self.bed.local + name)
            local = [stack.enter_context(Process(self.bed.local + name)) for _ in self.bed.mounts]
            mounted = [stack.enter_context(Process(mount + name)) for mount in self.bed.mounts]
            delays = stack.enter_context(Delays(self.bed, local, mounted))
            for step in itertools.chain(make_steps(local), ({'do': 'tree', 'mount': mount} for mount in (1, 0))):
                if not comparable(step, local[step['mount']]):
                    continue
                progress()
                done.append(step)
                if lines := delays.before(step):
                    return Failure(done, changes + [step], lines)
                expected = perform(step, local)
                if lines := trees.differences(perform(step, mounted, self.bed.cluster), expected):
                    return Failure(done, changes + [step], lines)
                delays.after(step, outcome(expected) == 'success')
                if outcome(expected) == 'success' and step['do'] not in READS:
                    changes.append(step)
                self.outcomes[step['do'], outcome(expected)] += 1
        return None

    def report(self, title, failure, seconds):
        def reproduce(steps):
            nonlocal failure
            again = self.run(lambda _: steps)
            failure = again or failure
            return again and again.steps

        print('FAILED: %s, step %d:' % (title, len(failure.steps)), *failure.lines, sep='\n  ', flush=True)
        end = time.monotonic() + seconds
        shrink(failure.steps, reproduce, lambda: time.monotonic() > end or not all(m.alive() for m in self.bed.cluster.mounts),
               guess=failure.changes)
        print('Steps for --replay:', *map(json.dumps, failure.steps), 'The last one gives:', *failure.lines, sep='\n', flush=True)

    def check_coverage(self):
        succeeded = {do for do, result in self.outcomes if result == 'success'}
        common = {do for do, weight in WEIGHTS.items() if weight >= 1}
        missing = (common - succeeded) | (COMMON_ERRORS - {result for _, result in self.outcomes})
        print('%d steps, %d combinations of call and errno' % (self.outcomes.total(), len(self.outcomes)))
        assert self.outcomes.total() < COVERAGE_STEPS or not missing, 'never seen: %s' % missing


def runs(bed, options):
    """Yields a title and the argument of Comparison.run() for each run."""
    for path in options.replay:
        yield path, lambda _: testbed.read_steps(path)
    for seeds in (options.seeds, options.degraded):
        if seeds and seeds is options.degraded:
            bed.cluster.degrade()
        for seed in seeds:
            generator = Generator(seed)
            yield 'seed %d' % seed, lambda local: (generator.step(local) for _ in range(options.steps))


def main():
    parser = testbed.argument_parser(__doc__)
    parser.add_argument('--seeds', type=testbed.seed_range, default=[], metavar='FIRST[-LAST]')
    parser.add_argument('--degraded', type=testbed.seed_range, default=[], metavar='FIRST[-LAST]',
                        help='further seeds, which run after the leader and a storage node have been killed')
    testbed.add_step_options(parser, steps=300)
    options = parser.parse_args()
    if not (options.seeds or options.degraded or options.replay):
        parser.error('expected --seeds, --degraded or --replay')
    failures = 0
    with testbed.started(options) as bed:
        comparison = Comparison(bed)
        for title, make_steps in runs(bed, options):
            if failure := comparison.run(make_steps):
                comparison.report(title, failure, options.shrink)
                failures += 1
                assert options.keep_going, title + ' failed'
        comparison.check_coverage()
    return 1 if failures else 0


if __name__ == '__main__':
    sys.exit(main())
