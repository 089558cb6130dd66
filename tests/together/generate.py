# SPDX-License-Identifier: Apache-2.0
"""Chooses steps from a seed. A step is a JSON object that names everything it needs, so replaying it needs no seed."""
import posixpath
import random

from bucket import COMPLIANCE, GOVERNANCE, PRIVATE, PUBLIC
from model import DIRECTORY, FILE, SNAPSHOTS, SYMLINK, USERS, join
from rig import MIB
from run import KINDS

BLOCK = 4096
LARGEST = 4 * MIB
SLOTS = range(4)
ESSENTIAL = ('data', 'names', 'checks')
# These features act in the bucket of the feature `versions`, and share its emphasis.
IN_THE_BUCKET = ('bucket-rollback', 'lifecycle', 'object-lock', 'other-routes', 'recovery', 'roles', 'sharing', 'tree-recovery')
READERS = ('read_held', 'copy_held', 'use_mapping')
FAULTS = ['kill-daemon'] * 3 + ['upgrade-daemon'] * 2 + ['kill-leader', 'kill-storage-1', 'kill-storage-2', 'kill-storage-3']


def optional_features():
    return sorted({kind.feature for kind in KINDS.values()} - set(ESSENTIAL))


def generate(run, seed, count, only=(), without=()):
    """Each seed has its own emphasis, because some faults show only when other features do not interfere."""
    profile = random.Random(seed)
    emphasis = {feature: profile.choice([0, 1, 1, 1, 3]) for feature in optional_features()}
    if only:
        emphasis = {feature: int(feature in only) for feature in emphasis}
    emphasis |= dict.fromkeys(without, 0) | dict.fromkeys(ESSENTIAL, 1)
    emphasis |= {feature: min(emphasis[feature], 1) * emphasis['versions'] for feature in IN_THE_BUCKET}
    most_files, large = profile.choice([2, 4, 8]), profile.choice([0.1, 0.3, 0.6])
    for attempt in range(count * 20):
        if len(run.steps) >= count:
            break
        # With a generator for each attempt, an outcome that depends on timing does not shift all later choices.
        draw = Draw('%d/%d' % (seed, attempt), run, emphasis, most_files, large)
        kinds = {name: kind.weight * emphasis[kind.feature] for name, kind in sorted(KINDS.items()) if run.disk in kind.disk}
        if draw.outdated_slots():   # Look soon, before another step happens to refresh the kernel's cache.
            kinds |= {name: kinds[name] * 5 for name in READERS if name in kinds}
        if emphasis['replicas'] and len(run.steps) < count // 2:    # The first class rules out a single replica for good.
            kinds.pop('define_class', None)
        if run.model.paths(FILE) and not run.counts['(ENOSPC)']:
            kinds.pop('free_disk', None)
        name = draw.random.choices(list(kinds), list(kinds.values()))[0]
        if KINDS[name].feature in ('versions', *IN_THE_BUCKET) and not run.shelf:
            name = 'make_bucket'
        draws = sorted(KINDS[name].draws.items(), key=lambda item: item[1] == 'owner')      # It depends on the path.
        yield {'do': name} | {argument: draw.argument(how) for argument, how in draws}
    yield from ({'do': 'free_disk'}, {'do': 'revive'}, {'do': 'check_all', 'mount': 'A'}, {'do': 'remount', 'mount': 'B'},
                {'do': 'check_all', 'mount': 'B'}, {'do': 'check_usage', 'mount': 'B'}, {'do': 'check_quota_list'},
                {'do': 'check_trash', 'mount': 'B'}, {'do': 'check_stripes'}, {'do': 'check_bucket'},
                {'do': 'restore_everything', 'mount': 'A'})


class Draw:
    """Chooses the arguments of one step. An argument is drawn by the method of the same name unless @step names another."""

    def __init__(self, seed, run, emphasis, most_files, large):
        self.random, self.run, self.model, self.emphasis = random.Random(seed), run, run.model, emphasis
        self.crowded = len(self.model.paths(FILE)) >= most_files
        self.large = self.random.random() < large
        self.handle = self.deleted_path = None
        self.subject = None     # the node chosen last; offsets and sizes are drawn around its end

    def argument(self, how):
        return self.random.choice(how) if isinstance(how, list) else getattr(self, how)()

    def pick(self, paths):
        path = self.random.choice(paths or ['a'])
        self.subject = self.model.find(path)
        return path

    def mount(self):
        return self.random.choice('AB')

    def user(self):
        return self.random.choice(list(USERS)) if self.random.random() < 0.25 * self.emphasis['users'] else 'root'

    def owner(self):
        """Often the owner of the directory that was chosen last, because other users can do little with its snapshots."""
        owners = [name for name, user in USERS.items() if self.subject and user.uid == self.subject.uid]
        return owners[0] if owners and self.random.random() < 0.6 else self.user()

    def seed(self):
        return self.random.randrange(10 ** 6)

    def fault(self):
        return self.random.choice(FAULTS)

    def maybe_fault(self):
        return self.sometimes('faults', 0.4, FAULTS)

    def sometimes(self, feature, chance, choices, otherwise=None):
        return self.random.choice(choices) if self.emphasis[feature] and self.random.random() < chance else otherwise

    def maybe_public(self):
        return self.sometimes('sharing', 0.6, [True], False)

    def maybe_acl(self):
        return self.sometimes('sharing', 0.25, [PUBLIC, PRIVATE])

    def maybe_retention(self):
        return self.sometimes('object-lock', 0.5, [GOVERNANCE, GOVERNANCE, COMPLIANCE])

    def maybe_lock(self):
        return self.sometimes('object-lock', 0.25, [GOVERNANCE, COMPLIANCE, 'hold'])

    def tight(self):
        return self.sometimes('quotas', 0.08, [True], False)

    def file(self):
        """Files that are open are preferred, because that is where caches can be wrong."""
        held = [path for handle in self.run.handles.values() for path in self.model.names_of(handle.node)]
        return self.pick(self.model.paths(FILE) + held * 2)

    def directory(self):
        return self.pick(self.model.paths(DIRECTORY))

    def anything(self):
        return self.pick(self.model.paths(FILE, DIRECTORY, SYMLINK))

    def source(self):
        return self.pick(self.model.paths(FILE, snapshots=self.random.random() < 0.4))

    def any_source(self):
        return self.pick(self.model.paths(FILE, DIRECTORY, SYMLINK, snapshots=self.random.random() < 0.4))

    def name(self):
        return self.pick([join(self.directory(), self.random.choice('abcde'))])

    def target(self):
        return self.file() if self.model.paths(FILE) and (self.crowded or self.random.random() < 0.4) else self.name()

    def snapshot(self):
        return self.pick([path for path, _ in self.model.snapshots()])

    def new_snapshot(self):
        return join(self.directory(), SNAPSHOTS, 's%d' % self.seed())

    def file_in_snapshot(self):
        return self.pick([path for path in self.model.paths(FILE, snapshots=True) if SNAPSHOTS in path])

    def deleted(self):
        self.deleted_path = self.pick([join(path, entry.name) for path, node in self.model.root.walk() for entry in node.trash[-4:]])
        return self.deleted_path

    def in_deleted_directory(self):
        return self.pick([join(path, entry.name, inside.name) for path, node in self.model.root.walk() for entry in node.trash
                          for inside in entry.node.trash])

    def place_to_restore(self):
        if self.model.find(self.deleted_path):
            return join(posixpath.dirname(self.deleted_path), self.random.choice('fgh'))
        return self.deleted_path if self.random.random() < 0.8 else self.name()

    def free_slot(self):
        return self.random.choice([slot for slot in SLOTS if slot not in self.run.handles] or SLOTS)

    def outdated_slots(self):
        return [slot for slot, handle in self.run.handles.items() if handle.last_read != handle.node.data]

    def slot(self):
        slot = self.random.choice([*self.run.handles, *self.outdated_slots() * 6] or [0])
        self.handle = self.run.handles.get(slot)
        self.subject = self.handle and self.handle.node
        return slot

    def beyond(self):
        """A read that ends between the new and the old end of a file gives the kernel no reason to ask for the size."""
        lost = len(self.handle.last_read) - len(self.subject.data) if self.handle else 0
        return self.random.choice([lost // 2, lost - 1, lost - 1, 8 * MIB] if lost > 1 else [1, BLOCK, MIB, 8 * MIB])

    def offset(self):
        end = len(self.subject.data) if self.subject else 0
        places = [0, BLOCK, end, end, end // 2, self.random.randrange(end + 1)] + [MIB, 2 * MIB, 3 * MIB] * self.large
        return min(LARGEST, max(0, self.random.choice(places) + self.random.choice([0, 0, 0, -1, 1, -100, -BLOCK])))

    def size(self):
        return self.random.choice([MIB, MIB + 5000, 3 * MIB + 100] if self.large else [1, 100, BLOCK, BLOCK + 1, 3 * BLOCK, 70000])

    def new_size(self):
        return self.random.choice([0, self.offset(), self.offset(), len(self.subject.data) // 2 if self.subject else 0])

    def mode(self):
        if self.subject and self.subject.kind == DIRECTORY:
            return self.random.choice(['777', '1777', '2777', '2770', '775', '755', '711', '700'])
        return self.random.choice(['666', '664', '644', '640', '600', '444', '755'])
