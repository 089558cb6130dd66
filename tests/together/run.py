# SPDX-License-Identifier: Apache-2.0
"""One execution of a list of steps: the model, the open files, and the rules that apply to every step."""
import collections
import contextlib
import dataclasses
import errno
import inspect
import math
import mmap
import os
import posixpath
import random
import threading
import time
import traceback

import allowances
import barriers
from model import DIRECTORY, FILE, ROOT, USERS, Deleted, Model, Node, join
from rig import AMPLE, PATIENCE
from system import acting_as
from verdict import Failure, NotApplicable, Refused, expect, require

HANG = 2 * PATIENCE     # seconds after which a step counts as hung
BLOCKED = 3     # seconds after which a step is taken to be waiting for a storage node
SURELY_KEPT = 2         # seconds; the trash may drop empty files, and rewritten content, that existed for less than one second

Kind = collections.namedtuple('Kind', 'function feature weight draws disk')
KINDS = {}


def step(feature, weight, disk=('free',), **draws):
    """Register a kind of step. @draws says how to choose each argument; @disk lists the states of the disk that it runs in."""
    def register(function):
        implied = {name: name for name in inspect.signature(function).parameters if name != 'run'}
        KINDS[function.__name__] = Kind(function, feature, weight, implied | draws, disk)
        return function
    return register


ALWAYS = ('free', 'full')


def payload(seed, size):
    return random.Random(seed).randbytes(size)


def eventually(check, may_lag):
    """check() has to pass at once, unless the allowance may_lag() says otherwise. Then it has to pass in time, without any help."""
    deadline, allowed = time.monotonic() + PATIENCE, False
    while True:
        try:
            return check()
        except Failure:
            allowed = allowed or may_lag()
            if not allowed or time.monotonic() > deadline:
                raise
            time.sleep(0.3)


@dataclasses.dataclass(eq=False)
class Handle:
    """A descriptor that stays open across steps."""
    fd: int
    node: Node
    mount: str
    last_read: bytes                    # the content when it was last read through this descriptor
    mapping: mmap.mmap | None = None
    locks: dict = dataclasses.field(default_factory=dict)
    changed_elsewhere: bool = False     # another client has changed the content since the file was opened

    def close(self):
        if self.mapping:
            self.mapping.close()
        os.close(self.fd)


class Run:
    """Works in a new directory, so that several runs can use one cluster in turn."""

    def __init__(self, rig):
        self.rig = rig
        self.model, self.handles, self.disk = Model(), {}, 'free'
        self.steps, self.footprints, self.counts = [], [], collections.Counter()
        self.first_seen = {}        # of each node: a time by which it certainly existed
        self.truncated = {}         # of each file: when it was last truncated to zero
        self.nearly_full = False    # as of the end of the previous step
        self.late_versions = {}     # of each file, for each truncate while it was open: the mounts, its version, the places of that
        self.quotas_before = {}     # of each directory with a quota: its usage before the current step
        self.started = self.hung = None
        self.wrote_on_full_disk = False     # such a write is in progress, or has failed
        self.mirrored = {}          # for each mount whose mirror has run, whether the copy is complete
        self.shelf = None           # the versioned bucket, once a step has created it
        self.top = 'run%d' % next(rig.numbers)

    def at(self, mount, path):
        return join(self.rig.clients[mount].path, self.top, path)

    def url(self, path):
        return join('/files', self.top, path)

    def existing(self, path, *kinds):
        node = self.model.find(path)
        require(node and (not kinds or node.kind in kinds))
        return node

    def entry(self, path, *kinds):
        """What a step that creates or replaces @path finds there: None, or a node of one of @kinds."""
        require(path)
        self.existing(posixpath.dirname(path), DIRECTORY)
        return self.model.find(path) and self.existing(path, *kinds or [None])

    def handle(self, slot):
        require(slot in self.handles)
        return self.handles[slot]

    def is_open(self, node):
        return any(handle.node is node for handle in self.handles.values())

    @contextlib.contextmanager
    def call(self, user=ROOT, permitted=True, may_fail=()):
        """Make system calls as @user. They must be denied unless @permitted, and may fail with the errors in @may_fail."""
        try:
            with acting_as(user):
                yield
        except OSError as error:
            if error.errno in may_fail or not permitted and error.errno in (errno.EACCES, errno.EPERM):
                raise Refused(errno.errorcode[error.errno]) from error
            raise
        expect(permitted, 'access was not denied', 'uid %d' % user.uid)

    def tercet(self, *args, user=ROOT, may_say=()):
        """Run a command. It may fail only with one of the messages in @may_say."""
        result = self.rig.tercet_as(user, *args)
        for words in may_say if result.returncode else ():
            if words in result.stdout.lower():
                raise Refused(words)
        expect(result.returncode == 0, 'tercet %s failed' % args[0], result.stdout)
        return result.stdout

    def quota_errors(self, paths, size=0, entries=0):
        """The errors that are acceptable when @size bytes and @entries entries are added at @paths."""
        return [errno.EDQUOT] if self.model.may_exceed(self.model.quotas(*paths), size, entries) else []

    def growth_errors(self, node, end):
        if node in self.model.deleted_open:
            quotas = [directory for directory in self.model.root.links() if directory.quota and self.model.deleted_open[node]]
            return [errno.EDQUOT] if self.model.may_exceed(quotas, end - len(node.data)) else []
        return self.quota_errors(self.model.names_of(node), end - len(node.data))

    def delete(self, path, whole=False):
        """Move an entry, with everything below it, to the model's trash. The gateway moves a tree there @whole, in one operation."""
        inside, everywhere = self.model.find(path).links(), self.model.root.links()
        whole = whole and all(inside[node] == everywhere[node] for node in inside)     # Otherwise it deletes entry by entry, too.
        for below, node in reversed(list(self.model.find(path).walk(path))):
            old_enough = self.started - self.first_seen.get(node, self.started) > SURELY_KEPT
            last_name = len(self.model.names_of(node)) == 1
            required = not allowances.SHORT_LIVED.covers(not (whole or old_enough or node.kind != FILE or node.data))
            self.model.parent(below).trash.append(Deleted(posixpath.basename(below), node, required, len(self.steps), whole=whole))
            if last_name and self.is_open(node):
                self.model.charge(below)
            self.model.uncharge(self.model.detach(below))

    def truncate(self, node, size, any_content=False):
        """Truncate a file in the model. Truncating it to zero leaves its previous version in the trash."""
        rewritten = self.started - self.truncated.get(node, -math.inf) < SURELY_KEPT
        if size == 0 and (node.data or any_content):
            names = self.model.names_of(node)
            required = (bool(node.data) and not allowances.SHORT_LIVED.covers(rewritten)
                        and not allowances.TRASH_GIVES_WAY.covers(self.nearly_full))
            pairs = tuple((self.model.parent(path), Deleted(posixpath.basename(path), node.copy(), required, len(self.steps), any_content))
                          for path in names)
            for directory, entry in pairs:
                directory.trash.append(entry)
            for _, entry in pairs if allowances.ONE_VERSION.covers(required and len(pairs) > 1) else ():
                entry.required, entry.one_of = False, pairs
            if writers := {handle.mount for handle in self.handles.values() if handle.node is node}:
                self.late_versions.setdefault(node, []).append((writers, node.copy(), list(pairs)))
        if size == 0:
            self.truncated[node] = time.monotonic()
        node.truncate(size)

    def play(self, steps):
        """Execute @steps, which may be a generator that looks at the model. Returns the Failure, or None."""
        finished = threading.Event()
        threading.Thread(target=self.watch, args=(finished,), daemon=True).start()
        try:
            self.started = time.monotonic()
            os.mkdir(self.at('A', ''))
            os.chmod(self.at('A', ''), self.model.root.mode)
            for one in steps:
                self.execute(one)
            return None
        except Exception as error:
            return self.explain(error)
        finally:
            for handle in self.handles.values():
                with contextlib.suppress(OSError):
                    handle.close()
            finished.set()

    def explain(self, error):
        doing = self.steps[-1]['do'] if self.steps else 'setup'
        if self.hung:
            return Failure('hang', '%s did not return within %d s' % (doing, HANG))
        if isinstance(error, Failure):
            return error
        name = errno.errorcode.get(getattr(error, 'errno', None), type(error).__name__)
        return Failure('%s failed with %s' % (doing, name), ''.join(traceback.format_exception(error, limit=-3)))

    def watch(self, finished):
        while not finished.wait(1):
            if time.monotonic() - self.started > HANG:
                self.hung = True
                return self.rig.abort()
            if allowances.TWO_REPLICAS_WITH_SPACE.covers(time.monotonic() - self.started > BLOCKED and self.may_wait_for_a_node()):
                self.rig.revive('storage')

    def may_wait_for_a_node(self):
        """The watchdog asks this while a step runs, so it must not walk the model."""
        down = any(name.startswith('storage') for name in self.rig.down.copy())
        return down and self.disk == 'full' and self.wrote_on_full_disk and KINDS[self.steps[-1]['do']].feature != 'faults'

    def execute(self, one):
        kind = KINDS[one['do']]
        if self.disk not in kind.disk:
            return
        args = {name: USERS[value] if name == 'user' else value for name, value in one.items() if name != 'do'}
        self.quotas_before = {node: self.model.charged(node)[1] for _, node in self.model.root.walk() if node.quota}
        self.steps.append(one)
        self.footprints.append((set(), set()))
        self.trace(one)
        client = self.handles[one['slot']].mount if one.get('slot') in self.handles else one.get('mount')
        watched = [(handle, handle.node.data) for handle in self.handles.values() if handle.mount != client]
        self.started = time.monotonic()
        try:
            kind.function(self, **args)
            self.counts[one['do']] += 1
        except NotApplicable:
            self.steps.pop()
            self.footprints.pop()
            return
        except Refused as refusal:
            self.counts['(%s)' % refusal] += 1
        self.trace(one)
        for handle, data in watched:
            handle.changed_elsewhere |= handle.node.data is not data
        expect(not self.rig.crashed(), 'a daemon exited', self.rig.crashed())
        self.check_quotas()
        self.take_notes()

    def trace(self, one):
        """Note which nodes the current step refers to, as a hint for the shrinker."""
        subjects, context = self.footprints[-1]
        for path in (one[key] for key in ('path', 'source') if key in one):
            *above, node = self.model.trail(path)
            subjects.update([node] if node else [])
            context.update(above)
        if one.get('slot') in self.handles:
            subjects.add(self.handles[one['slot']].node)

    def check_quotas(self):
        """No step may take a directory over its quota, or further over it."""
        for path, node in self.model.root.walk():
            if node.quota and node in self.quotas_before:
                old, new = self.quotas_before[node], self.model.charged(node)[0]
                expect(new.bytes <= max(old.bytes, node.quota.bytes)
                       and new.files + new.directories <= max(old.files + old.directories, node.quota.entries),
                       'quota exceeded', '/%s went from %s to %s with %s' % (path, old, new, node.quota))

    def take_notes(self):
        now, nearly_full = time.monotonic(), self.rig.free_space() < AMPLE
        barriers.take_note(self.model)
        live = self.model.root.links()
        self.first_seen = {node: self.first_seen.get(node, now) for node in live}
        if allowances.NEWS_OF_FREE_SPACE.covers(self.nearly_full and not nearly_full):
            self.rig.wait_for_versions()
        self.nearly_full = nearly_full
        self.model.deleted_open = {node: charge for node, charge in self.model.deleted_open.items()
                                   if self.is_open(node) and node not in live}
        if allowances.TRASH_GIVES_WAY.covers(nearly_full):
            for entry in self.model.all_deleted():
                entry.required, entry.one_of = False, ()
            if self.shelf:
                self.shelf.bucket.in_trash.clear()
