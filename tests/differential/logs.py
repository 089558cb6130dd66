#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Processes on several mounts append to one log while others follow it, each in its own way.

The log must consist of whole records, in each writer's order. Every follower must read exactly the log, and must not find its end
before the bytes whose appends had returned when the read began. A seed fixes the processes and the records, but not their timing.
"""
import collections
import multiprocessing
import os
import random
import sys
import time
import traceback

import testbed
import ways
from cluster import repeats
from data_draws import FEATURES, MIB, PAGE, Draw
from data_steps import Difference, appends_at_cached_size, expect, payload, same, stops_at_cached_size

# @how holds the arguments of Descriptor.read() or write(). A process that is @late opens the log when it is already shared.
Role = collections.namedtuple('Role', 'mount flags how lock late pause')
context = multiprocessing.get_context('fork')


class Plan(Draw):
    """Appends that the kernel splits, and ways that cannot append by themselves, are drawn only if all writers take a lock."""

    def __init__(self, seed, without, count):
        super().__init__(seed, without)
        self.common_lock, self.pause = self.lock(0.3), self.random.choice([0.0003, 0.001, 0.006])
        self.writers = [self.writer(mount) for mount in (0, 0, 1, self.random.randrange(3))]
        self.followers = [self.follower(mount) for mount in (0, 0, 0, 1, self.random.randrange(3))]
        sizes = self.random.choice([[101], [101], [30, 101, 101, PAGE, 9000]])
        self.records = [[self.record(writer, index, sizes) for index in range(-(-count // 4) if self.common_lock else count)]
                        for writer in range(len(self.writers))]

    def record(self, writer, index, sizes):
        size = MIB + PAGE if self.common_lock and index == 5 and self.sometimes('large', 0.5) else self.random.choice(sizes)
        head = b'%d %d ' % (writer, index)
        return head + payload(head, size - len(head))

    def writer(self, mount):
        how = self.way(ways.WRITES if self.common_lock else ways.CALLS)
        flags = ['RDWR' if how['way'] == 'mapping' else self.random.choice(['WRONLY', 'RDWR'])]
        if how['way'] in ways.CALLS:
            if self.sometimes('RWF_APPEND', 0.25) or 'O_APPEND' in self.without:
                how['flags'] = 'APPEND'
            else:
                flags.append('APPEND')
            if not self.common_lock:
                how['segments'] = min(how['segments'], 100)
        flags = self.flags('O_', *flags, DIRECT=0.25)
        if not self.common_lock and 'APPEND' not in flags and ('DIRECT' not in flags or appends_at_cached_size(**how)):
            flags += '|APPEND'      # RWF_APPEND alone is split at pages, or not passed on.
        return Role(mount, flags, how, self.common_lock, False, self.pause)

    def follower(self, mount):
        """A writer that uses a mapping extends the log before it stores, so the followers then need the lock too."""
        how = self.way([*ways.READS, 'plain', 'plain'])
        may_append = how['way'] != 'mapping' or testbed.MAPS_APPENDING_FILES
        flags = self.flags('O_', self.random.choice(['RDONLY', 'RDWR']), DIRECT=0.2, APPEND=0.15 * may_append)
        locks = self.random.random() < 0.3 or any(writer.how['way'] == 'mapping' for writer in self.writers)
        return Role(mount, flags, how, self.common_lock if locks else None, self.random.random() < 0.3, self.pause)


class Round:
    def __init__(self, tops, name, plan):
        self.tops, self.name, self.plan = tops, name, plan
        self.total = sum(len(record) for records in plan.records for record in records)
        self.appended = context.RawArray('q', len(plan.writers))    # bytes, by writer
        self.failed = context.RawValue('b')
        self.opened = context.Barrier(len(plan.writers) + len(plan.followers))

    def open(self, role):
        top = self.tops[role.mount]
        if role.late:
            self.opened.wait(testbed.HANG_SECONDS)
            while not all(self.appended) and not self.failed.value:
                time.sleep(0.01)
        log = ways.Descriptor(os.open(os.path.join(top, self.name), ways.flag_bits('O_', role.flags)), top)
        if not role.late:
            self.opened.wait(testbed.HANG_SECONDS)
        return log

    def append(self, log, role, number):
        for record in self.plan.records[number]:
            with log.locked(role.lock):
                end = 0 if role.how['way'] in ways.CALLS else os.lseek(log.fd, 0, os.SEEK_END)
                if role.how['way'] == 'mapping':
                    os.ftruncate(log.fd, end + len(record))
                same(log.write(offset=end, data=record, **role.how), len(record), 'wrong result of an append')
            self.appended[number] += len(record)
            time.sleep(random.random() * role.pause)

    def follow(self, log, role, _):
        """posix.md lets some reads without a lock stop at an old end of the file for a moment. A mapping has no end, so fstat finds it."""
        seen, way, progress = bytearray(), role.how['way'], time.monotonic()
        while len(seen) < self.total and not self.failed.value:
            size = random.choice([PAGE, 65536, 65536])
            promised = min(size, sum(self.appended) - len(seen))
            with log.locked(role.lock):
                if way in ways.MAPPINGS:
                    size = min(size, os.fstat(log.fd).st_size - len(seen))
                    expect(size >= 0, 'the log has shrunk', 'from %d to %d bytes' % (len(seen), len(seen) + size))
                    promised = max(promised, size)
                data = log.read(offset=len(seen), size=size, **role.how)
            if data or promised <= 0:
                progress = time.monotonic()
            may_lag = stops_at_cached_size(way, role.flags) and way not in ways.MAPPINGS and not role.lock
            may_lag = may_lag and time.monotonic() < progress + testbed.SIZE_POLL_SECONDS
            # Promise: size-after-append
            expect(len(data) >= promised or may_lag, 'a read ended early', '%d of %d bytes at %d' % (len(data), promised, len(seen)))
            seen += data
            time.sleep(random.random() * role.pause + 0.02 * (way == 'copy_file_range'))    # Each copy creates a file.
        return bytes(seen)

    def work(self, job, role, number, connection):
        """Sends what a follower has read, or the text of a failure."""
        try:
            with self.open(role) as log:
                result = job(log, role, number)
        except Exception as error:
            self.failed.value = True
            result = '%s: %s' % error.args if isinstance(error, Difference) else traceback.format_exc(limit=-2)
        connection.send(result)

    def problems(self, progress):
        os.close(os.open(os.path.join(self.tops[0], self.name), os.O_CREAT | os.O_EXCL, 0o644))
        workers, results, appended = [], [], 0
        for job, roles in ((self.append, self.plan.writers), (self.follow, self.plan.followers)):
            for number, role in enumerate(roles):
                ours, theirs = context.Pipe()
                context.Process(target=self.work, args=(job, role, number, theirs), daemon=True).start()
                theirs.close()
                workers.append((role, ours))
        for role, connection in workers:
            while not connection.poll(1):
                if appended != (appended := sum(self.appended)):
                    progress()
            results.append((role, connection.recv()))
        logs = []
        for top in reversed(self.tops):
            with ways.Descriptor(os.open(os.path.join(top, self.name), os.O_RDONLY)) as log, log.locked(self.plan.common_lock):
                logs.append(log.read('plain', 0, self.total + PAGE))
        os.unlink(os.path.join(self.tops[0], self.name))
        yield from complaint('the log', check_records, logs[0], self.plan.records)
        for log in logs[1:]:
            yield from complaint('the log', same, log, logs[0], 'the mounts disagree')
        for role, result in results:
            if isinstance(result, str):
                yield '%s: %s' % (role, result)
            elif result is not None:
                yield from complaint(role, same, result, logs[0][:len(result)], 'it read bytes that are not in the log')


def check_records(log, records_by_writer):
    pending, offset = [collections.deque(records) for records in records_by_writer], 0
    while any(pending):
        queue = next((queue for queue in pending if queue and log.startswith(queue[0], offset)), None)
        expect(queue, 'a record is missing or torn', 'at %d of %d bytes is %r' % (offset, len(log), log[offset:offset + 12]))
        offset += len(queue.popleft())
    same(len(log), offset, 'wrong size of the log')


def complaint(subject, check, *arguments):
    try:
        check(*arguments)
    except Difference as difference:
        yield '%s: %s: %s' % (subject, *difference.args)


def main():
    parser = testbed.argument_parser(__doc__)
    parser.add_argument('--seeds', type=testbed.seed_range, required=True, metavar='FIRST[-LAST]')
    parser.add_argument('--records', type=int, default=repeats(120), help='records per writer, of which a quarter are written under a lock')
    parser.add_argument('--rounds', type=int, default=1, help='how often each seed is run')
    parser.add_argument('--without', nargs='+', choices=FEATURES, default=[], metavar='FEATURE', help='leave out some of: %(choices)s')
    parser.add_argument('--self-check', action='store_true', help='run in the local directory, where a failure is a fault of this test')
    options = parser.parse_args()
    failures = 0
    with testbed.started(options, mounts='ABC') as bed:
        for number, seed in enumerate(sorted([*options.seeds] * options.rounds)):
            plan = Plan(seed, options.without, options.records)
            with testbed.watchdog(bed) as progress:
                problems = list(Round([bed.local] * 3 if options.self_check else bed.mounts, str(number), plan).problems(progress))
            if problems:
                failures += 1
                print('FAILED: seed %d:' % seed, *problems, 'The writers were:', *plan.writers, sep='\n  ', flush=True)
    print('%d of %d rounds failed' % (failures, len(options.seeds) * options.rounds))
    return 1 if failures else 0


if __name__ == '__main__':
    sys.exit(main())
