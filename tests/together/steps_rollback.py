# SPDX-License-Identifier: Apache-2.0
"""Rolling a directory back to a snapshot. The model adopts the result, and then checks it against the snapshot and the report."""
import json
import os
import posixpath
import stat
import subprocess

import allowances
import barriers
from compare import KIND_OF, read_xattrs, same_tree
from model import DIRECTORY, FILE, MOST_NODES, ROOT, SNAPSHOTS, Charge, Deleted, Node, join, usage_of
from run import step
from steps_snapshots import DEEPEST_COPY, may_manage, split
from steps_space import check_quota_list
from system import acting_as
from verdict import Refused, expect, require

SPARE_SUFFIX = '.before-restore'   # of an entry that has to make way before it can be deleted
CLOSED_TOP = 'a directory above it was more private'


def command(run, user, *args):
    """Returns the report, in which the paths that were not restored are relative to the directory."""
    result = run.rig.tercet_as(user, 'snapshot', 'restore', '--json', *args, stderr=subprocess.PIPE)
    expect(result.stdout.rstrip().endswith('}'), 'tercet snapshot restore failed', result.stdout + result.stderr)
    report = json.loads(result.stdout)
    expect(result.returncode == (0 if report['complete'] else 1) and report['complete'] == (not report['missing']),
           'the exit status of a rollback contradicts its report', result.stdout)
    report['reasons'] = {}
    for item in report['missing']:      # A directory that has to stay also blocks the file of the same name.
        path = item['path'].removeprefix(report['directory']).strip('/')
        report['reasons'][path] = (report['reasons'].get(path, '') + ' ' + item['reason']).strip()
    return report


def is_at_or_below(path, above):
    return not above or (path + '/').startswith(above + '/')


def attributes(node):
    return node.kind, node.mode, node.uid, node.gid, node.xattrs, node.data


class Rollback:
    """One rollback of the directory @path to @snapshot. Create it before the command runs."""

    def __init__(self, run, mount, user, path, snapshot):
        self.run, self.model, self.user, self.path, self.snapshot = run, run.model, user, path, snapshot
        self.where, self.top = run.at(mount, path), run.model.find(path)
        self.old, self.wanted = dict(self.top.walk()), dict(snapshot.walk())
        self.children = [(node, dict(node.children)) for node in self.top.links() if node.kind == DIRECTORY]
        self.no_room_for_both = self.exceeds(*self.top.links(), *self.model.deleted_open)
        self.barriers = snapshot.barrier_above, barriers.barrier_above(self.model, path) | barriers.barrier_of([snapshot])
        self.obstacles, self.tight = self.find_obstacles(), self.is_tight()

    # What may go wrong

    def quotas(self):
        """Each quota that may stay in force: its directory, what else may count against it, and the part of the snapshot below it."""
        inside = self.model.usage(self.top)[0]
        for directory in self.model.quotas(join(self.path, 'any')):
            used = self.model.charged(directory)[1]
            yield directory, (used.bytes - inside.bytes, used.files + used.directories - inside.files - inside.directories), self.snapshot
        for path, saved in self.wanted.items():
            for live in self.top.links() if path and saved.kind == DIRECTORY else ():
                if live.quota and (live.inode == saved.origin_inode or live is self.old.get(path)):
                    if live.quota == saved.origin_quota or self.user != ROOT:
                        yield live, (0, 0), saved

    def exceeds(self, *others):
        """Whether the snapshot, together with the nodes @others, may be too much for a quota."""
        for directory, (size, entries), saved in self.quotas():
            nodes = [*saved.links(), *others]
            if size + usage_of(nodes).bytes > directory.quota.bytes or entries + len(nodes) - 1 > directory.quota.entries:
                return True
        return False

    def is_tight(self):
        links, paths = self.model.root.links(), {node.origin_inode: path for path, node in self.wanted.items()}
        hard = any(self.run.is_open(node) or links[node] > 1 or paths.get(node.inode, path) != path for path, node in self.old.items())
        hard = hard or self.model.deleted_open or any(node.sharing >= DEEPEST_COPY for node in self.wanted.values())
        return bool(hard) and self.no_room_for_both

    def find_obstacles(self):
        """Words of which an incomplete rollback has to say at least one."""
        nodes, kept = [*self.old.values(), *self.wanted.values()], {node.origin_inode for node in self.wanted.values()}
        words = ['snapshots of its own'] * any(node.snapshots and node.inode not in kept for node in self.old.values())
        foreign = [node for node in nodes if self.user != ROOT and (node.uid, node.gid) != self.user]
        words += ['only root', 'not permitted', 'permission'] * bool(foreign)
        words += ['admin key'] * (self.user != ROOT and any(node.quota or node.origin_quota for node in nodes))
        words += ['would exceed'] * self.exceeds(*foreign, *[node for node in self.old.values() if node.snapshots])
        quotas = [saved for directory, _, saved in self.quotas() if saved is not self.snapshot]
        shared = any(node.kind != DIRECTORY for one in quotas for other in quotas if one not in other.links() and other not in one.links()
                     for node in one.links() & other.links())
        words += [CLOSED_TOP] * allowances.OPENED_DIRECTORIES.covers(self.barriers[0] - self.barriers[1])
        return words + ['between two quotas'] * shared

    def check_verdict(self, plan, report):
        said = ' '.join(report['reasons'].values()).lower()
        tight = self.tight or (self.no_room_for_both and 'keeping it private in s3' in said)
        if plan['complete'] and allowances.QUOTA_IN_ROLLBACK.covers(tight and ('quota exceeded' in said or 'of its own' in said)):
            return
        expect(plan['complete'] == report['complete'], 'a dry run did not predict the rollback', (plan, report))
        expect(report['complete'] or any(words in said for words in self.obstacles), 'a rollback failed without a reason', report)

    # The result

    def adopt(self, path, known):
        """The inode numbers show which files and directories were reused."""
        status, wanted = os.lstat(join(self.where, path)), self.wanted.get(path)
        kind, node = KIND_OF[stat.S_IFMT(status.st_mode)], known.get(status.st_ino)
        if not node:
            expect(wanted and wanted.kind == kind, 'a rollback created something that is not in the snapshot', path)
            node = known[status.st_ino] = Node(kind, wanted.mode, wanted.uid, wanted.gid, wanted.data, dict(wanted.xattrs),
                                               mtime=wanted.mtime, inode=status.st_ino, sharing=wanted.sharing + 1)
        if kind == DIRECTORY:
            node.mode, node.uid, node.gid = stat.S_IMODE(status.st_mode), status.st_uid, status.st_gid
            node.xattrs = read_xattrs(join(self.where, path))
            node.children = {name: self.adopt(join(path, name), known) for name in os.listdir(join(self.where, path))}
        return node

    def adopt_trash(self):
        """A file that was renamed since the snapshot may be moved back, or exchanged with another such file, before it is replaced.

        It then enters the trash after the file that had that name.
        """
        live, now = self.model.root.links(), dict(self.top.walk())

        def place(tree, path):
            return tree.get(posixpath.dirname(path)), posixpath.basename(path)

        files = {path: node for path, node in self.old.items() if node.kind != DIRECTORY}
        homes = {node: {place(now, path) for path, saved in self.wanted.items() if saved.origin_inode == node.inode}
                 for node in files.values()}
        renamed = {node for node in homes if homes[node] - {place(self.old, path) for path in files if files[path] is node}}
        vacated = {place(self.old, path) for path, node in files.items() if node in renamed}
        entries = []
        for parent, children in reversed(self.children):
            if parent not in live:
                parent.children = {}
                self.model.uncharge(parent)
            for name, node in children.items():
                if parent.children.get(name) is node or (node.kind == DIRECTORY and node in live):
                    continue
                places = homes[node] | vacated if node in renamed else set()
                if node not in renamed or node in live:
                    places.add((parent, name))
                if node in renamed or node.kind == DIRECTORY:
                    places |= {(above, other + SPARE_SUFFIX) for above, other in places if above and other in above.children}
                required = node.kind == FILE and bool(node.data) and node not in live and node not in renamed
                entries += [(directory or parent, other, node, required, len(places) > 1) for directory, other in places]
                if node not in live and self.run.is_open(node):
                    self.model.deleted_open[node] = Charge(None)
        for entry in sorted(entries, key=lambda entry: entry[2] in renamed):
            self.add_to_trash(*entry)

    def add_to_trash(self, directory, name, node, required, name_unsure):
        for entry in directory.trash:   # An entry that may not exist cannot be told from an older one for the same file.
            entry.required &= required or entry.node is not node or entry.name != name
        directory.trash.append(Deleted(name, node, required, len(self.run.steps), name_unsure=name_unsure))

    def adopt_quotas(self, report):
        """Only root has an admin key. The top keeps its quota, and so does everything if the rollback was refused as a whole."""
        if self.user != ROOT or any('would exceed' in reason for reason in report['reasons'].values()):
            return
        for path, node in self.top.walk():
            saved = self.wanted.get(path)
            if path and saved and saved.kind == node.kind == DIRECTORY and node.quota != saved.origin_quota:
                node.quota = saved.origin_quota
                self.model.uncharge(node)
                self.run.quotas_before.pop(node, None)

    def differences(self, reported):
        now = dict(self.top.walk())
        for path in now.keys() | self.wanted.keys():
            node, saved = now.get(path), self.wanted.get(path)
            if not node or not saved or attributes(node) != attributes(saved) or (path and node.quota != saved.origin_quota):
                yield path
            elif saved.mtime is not None and path not in reported:
                node.mtime = saved.mtime

    def check_result(self, report):
        now, different, reported = dict(self.top.walk()), set(self.differences(report['reasons'])), report['reasons']
        if any('would exceed' in reason for reason in reported.values()):
            return expect(now == self.old, 'a rollback that was refused changed something', report)
        expect(not (report['restored'] > 1 and barriers.exposes(*self.barriers) and self.top.mode & 0o077), 'a rollback has exposed files',
               report)
        if CLOSED_TOP in reported.get('', ''):      # That excuses nothing below it.
            different, reported = different - {''}, {path: reason for path, reason in reported.items() if path}
        for path in different:
            extra = path not in self.wanted and any(is_at_or_below(other, path) for other in reported)
            waits = reported and path in now and path not in self.wanted and any(
                node.inode == saved.origin_inode for node in self.model.trail(join(self.path, path)) + list(now[path].links())
                for saved in self.wanted.values() if saved is not self.snapshot)
            expect(extra or waits or any(is_at_or_below(path, other) for other in reported), 'a rollback silently left a difference',
                   (path, report))
        survivors = set(now.values())
        for path, node in self.old.items():
            names = [name for name, saved in self.wanted.items()
                     if saved.kind == FILE and (name == path or saved.origin_inode == node.inode)]
            expect(node.kind != FILE or node in survivors or not names or any(name in now for name in names),
                   'a rollback deleted a file that it did not replace', (path, report))
        if report['complete']:
            pairs = {(node, self.wanted[path]) for path, node in now.items()}
            expect(len(pairs) == len(survivors) == len(self.snapshot.links()), 'wrong hard links after a rollback', report)


def roll_back(run, mount, user, path, name):
    """Returns the report."""
    model, top, where = run.model, run.model.find(path), run.at(mount, path)
    same_tree(where, top, model.root.links())
    rollback, present = Rollback(run, mount, user, path, top.snapshots[name]), top.copy()
    plan = command(run, user, '--dry-run', where, name)
    report = command(run, user, where, name)
    top.snapshots[report['undo_snapshot']] = present
    rollback.check_verdict(plan, report)
    expect(rollback.adopt('', {node.inode: node for node in top.links()}) is top, 'a rollback replaced its directory', path)
    rollback.adopt_trash()
    rollback.adopt_quotas(report)
    rollback.check_result(report)
    barriers.take_note(model)
    same_tree(where, top, model.root.links())
    same_tree(join(where, SNAPSHOTS, report['undo_snapshot']), present)
    if any(node.quota or node.origin_quota for node in [*rollback.old.values(), *rollback.wanted.values()]):
        check_quota_list(run)
    run.counts['(rollback %s%s)' % ('complete' if report['complete'] else 'incomplete', '' if user == ROOT else ' as a user')] += 1
    return report


def may_read(user, path):
    """That depends on the modes which the directories above it had when the snapshot was taken, too."""
    with acting_as(user):
        try:
            os.listdir(path)
            return True
        except PermissionError:
            return False


@step('snapshots', 5, path='snapshot', user='owner', undo=[False, False, True])
def restore_snapshot(run, mount, user, path, undo):
    model, (directory, name, _) = run.model, split(path)
    snapshot, top = run.existing(path), run.existing(directory)
    require(len(model.root.links()) - len(top.links()) + len(snapshot.links()) <= 2 * MOST_NODES)
    if not may_manage(run, user, directory):
        for options in (['--dry-run'], []):
            result = run.rig.tercet_as(user, 'snapshot', 'restore', *options, run.at(mount, directory), name)
            expect(result.returncode == 1, 'access was not denied', result.stdout)
        raise Refused('not the owner')
    if not may_read(user, run.at(mount, path)):
        user = ROOT
    taken = [roll_back(run, mount, user, directory, name)['undo_snapshot']]
    if undo and may_manage(run, user, directory):
        taken.append(roll_back(run, mount, user, directory, taken[0])['undo_snapshot'])
    for name in taken:      # Their names depend on the time, so no step can refer to them.
        os.rmdir(run.at(mount, join(directory, SNAPSHOTS, name)))
        del top.snapshots[name]
