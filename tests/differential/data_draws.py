# SPDX-License-Identifier: Apache-2.0
"""Draws the steps of data.py from a seed. Each scenario is a generator, which may look at the state that the previous step left."""
import itertools
import random

import ways
from data_steps import OBSERVER

PAGE, MIB = 4096, 1 << 20
LARGEST = 4 * MIB   # A file that has grown beyond this is truncated.
SLOTS = 6
FEATURES = (*ways.READS, 'O_APPEND', 'O_DIRECT', 'O_DSYNC', 'RWF_APPEND', 'RWF_DSYNC', 'set_flags', 'locks', 'large')
WEIGHTS = {'write': 36, 'read': 36, 'truncate': 5, 'allocate': 1, 'punch': 2, 'stat': 2, 'fsync': 2, 'drop_pages': 1, 'set_flags': 2,
           'close': 8}


class Draw:
    """The choices that data.py and logs.py have in common. @without lists the FEATURES that are never chosen."""

    def __init__(self, seed, without):
        self.random, self.without = random.Random(seed), {*without, *ways.unavailable()}

    def sometimes(self, feature, chance):
        return self.random.random() < chance and feature not in self.without

    def allowed(self, features):
        return [feature for feature in features if feature not in self.without]

    def flags(self, prefix, *always, **chances):
        return '|'.join([*always, *(name for name, chance in chances.items() if self.sometimes(prefix + name, chance))])

    def way(self, choices):
        way = self.random.choice(self.allowed(choices))
        if way not in ways.CALLS:
            return {'way': way}
        return {'way': way, 'segments': self.random.choice([0, 0, 0, 3, 3, 300]), 'skew': self.random.choice([0, 0, 512, 1])}

    def lock(self, chance):
        return self.random.choice(ways.LOCKS) if self.sometimes('locks', chance) else None


class Scenarios(Draw):
    def __init__(self, seed, without, run):
        super().__init__(seed, without)
        self.run = run
        self.large, self.direct = self.random.choice([0.03, 0.1, 0.3]), self.random.choice([0.2, 0.5])
        self.stay = self.random.choice([0, 0.5, 0.8])   # the chance that a step is kept on the mount of the previous one
        self.mount = 0

    def size(self):
        large = self.sometimes('large', self.large)
        return self.random.choice([MIB, MIB + PAGE, MIB + 1, 2 * MIB + 5000] if large else [1, 101, 101, PAGE, PAGE + 1, 3 * PAGE, 140000])

    def offset(self, slot):
        end = slot.file.size()
        place = self.random.choice([0, end, end, end - end % PAGE, slot.known_size, self.random.randrange(end + 1)])
        if slot.file.limit and slot.file.limit < 2 * LARGEST and self.random.random() < 0.2:
            place = slot.file.limit
        return max(0, place + self.random.choice([0, 0, 0, 0, -1, -100, -100, -PAGE, 1, 5000]))

    def open(self, number, mount):
        access = self.random.choice(['RDWR', 'RDWR', 'RDWR', 'RDONLY', 'WRONLY'])
        return {'do': 'open', 'keep': number, 'mount': mount, 'file': 'a',
                'flags': self.flags('O_', access, APPEND=0.25, DIRECT=self.direct, DSYNC=0.05)}

    def arguments(self, do, slot):
        if do in ('close', 'fsync', 'drop_pages'):
            return {}
        if do == 'set_flags':
            return {'flags': self.flags('O_', APPEND=0.4, DIRECT=0.4)}
        if do == 'stat':
            return {'seek': self.random.random() < 0.5}
        step = {'user': self.random.choice(['root', 'owner']), 'lock': self.lock(0.1)}
        if do == 'truncate':
            return step | {'size': self.offset(slot)}
        step |= {'offset': self.offset(slot), 'size': self.size()}
        if do == 'read':
            step |= self.way(ways.READS)
        elif do == 'write':
            step |= self.way([*ways.WRITES, 'mapping', 'mapping']) | {'seed': self.random.randrange(10 ** 6)}
            if step['way'] in ways.CALLS:
                step['flags'] = self.flags('RWF_', APPEND=0.2, DSYNC=0.05)
            elif step['way'] == 'mapping' and (lock := self.lock(0.5)):
                step |= {'lock': lock, 'msync': False}
        return step

    def step(self, mounts=(0, 1)):
        if self.random.random() >= self.stay:
            self.mount = self.random.choice(mounts)
        number = self.random.randrange(self.mount, SLOTS, 2)
        if not (slot := self.run.slots.get(number)):
            return self.open(number, self.mount)
        if slot.file.size() > LARGEST and 'RDONLY' not in slot.flags and not self.run.full:
            return {'do': 'truncate', 'slot': number, 'size': self.size()}
        weights = {do: WEIGHTS[do] for do in self.allowed(WEIGHTS)}
        weights |= {'write': 3} if 'RDONLY' in slot.flags else {'read': 3} if 'WRONLY' in slot.flags else {}
        do = self.random.choices(list(weights), list(weights.values()))[0]
        return {'do': do, 'slot': number} | {key: value for key, value in self.arguments(do, slot).items()
                                             if value or key not in ('lock', 'segments', 'skew')}

    def shared(self, count):
        """One mount has the file to itself at first, so some descriptors are older than the sharing."""
        alone = self.random.choice([0, 5, 15])
        for number in self.random.sample(range(SLOTS), self.random.randrange(1, SLOTS)):
            yield self.open(number, number % 2)
        for index in range(count):
            yield self.step([0]) if index < alone else self.step()
            if self.random.random() < 0.03:
                yield {'do': 'check', 'mount': OBSERVER}

    def quota(self, count):
        self.large, self.direct, self.stay = 0.25, 0.5, 0
        for index, step in enumerate(self.shared(count)):
            yield step
            if index % 40 == 0:
                yield {'do': 'set_quota', 'file': 'a', 'spare': self.random.choice([5000, 200000, MIB + 5000, 3 * MIB, 200 * MIB])}

    def full_disk(self, count):
        yield from self.shared(count // 4)
        yield {'do': 'fill_disk'}
        yield from (self.step() for _ in range(count // 2))
        yield from ({'do': 'check', 'mount': OBSERVER}, {'do': 'free_disk'})
        yield from (self.step() for _ in range(count // 4))

    def lost_lock(self, _):
        """A stall takes 11 seconds, so a single one serves a file for each kind of change, with and without O_DIRECT."""
        changes = [*self.allowed([*ways.WRITES, 'mapping']), 'truncate', 'allocate', 'punch']
        plans = list(enumerate(itertools.product(changes, [0, 1])))
        for number, (change, direct) in plans:
            access = 'RDWR' if change == 'mapping' else self.random.choice(['RDWR', 'WRONLY'])
            flags = self.flags('O_', access, DIRECT=direct, APPEND=0.3 * (change in ways.CALLS))
            yield {'do': 'open', 'keep': number, 'mount': 0, 'file': 'f%d' % number, 'flags': flags}
            yield {'do': 'hold_lock', 'slot': number, 'kind': self.random.choice(ways.LOCKS)}
            yield {'do': 'write', 'slot': number, 'way': 'plain', 'offset': 0, 'size': self.random.choice([5000, 2 * PAGE]), 'seed': number}
            yield {'do': 'fsync', 'slot': number}
        for number, _ in plans:     # These are still in the kernel or in the daemon when it stalls.
            if self.random.random() < 0.5:
                yield {'do': 'write', 'slot': number, 'offset': 10, 'size': 100, 'seed': 0, 'msync': False} | self.way(['mapping', 'plain'])
        yield {'do': 'lose_locks', 'mount': 0, 'size': 70000, 'seed': self.random.randrange(10 ** 6)}
        for number, (change, _) in self.random.sample(plans * 2, 2 * len(plans)):
            step = {'do': change, 'slot': number, 'size': self.size()}
            if change != 'truncate':
                step['offset'] = self.offset(self.run.slots[number])
            yield step | ({'do': 'write', 'seed': number} | self.way([change]) if change in ways.WRITES else {})
        yield from ({'do': 'close', 'slot': number} for number, _ in plans)
