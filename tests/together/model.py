# SPDX-License-Identifier: Apache-2.0
"""What the filesystem must contain: a tree with owners, modes, snapshots, trash and quotas. This module does no I/O."""
import collections
import dataclasses
import math
import posixpath
import stat

FILE, DIRECTORY, SYMLINK = 'file', 'directory', 'symlink'
READ, WRITE, SEARCH = 4, 2, 1
S3_TAGS = 'user.tercet.s3.tags'
S3_OBJECT_ACLS = 'trusted.tercet.s3.object-acls'
SNAPSHOTS = '.snapshots'
MOST_NODES = 30     # Steps that multiply files stop here, so that comparing everything stays cheap.

User = collections.namedtuple('User', 'uid gid')
USERS = {'root': User(0, 0), 'ann': User(2001, 3001), 'bob': User(2002, 3001), 'eve': User(2003, 3003)}
ROOT = USERS['root']
Usage = collections.namedtuple('Usage', 'bytes files directories')
Quota = collections.namedtuple('Quota', 'bytes entries')
Charge = collections.namedtuple('Charge', 'directory')    # None where it is not certain which quota a deleted file counts against


def join(*parts):
    return '/'.join(part for part in parts if part)


def overlay(data, offset, new):
    return data[:offset].ljust(offset, b'\0') + new + data[offset + len(new):] if new else data


@dataclasses.dataclass(eq=False, repr=False)
class Node:
    """An inode. Hard links are several directory entries for the same Node."""
    kind: str
    mode: int
    uid: int = 0
    gid: int = 0
    data: bytes = b''
    xattrs: dict = dataclasses.field(default_factory=dict)
    children: dict = dataclasses.field(default_factory=dict)
    snapshots: dict = dataclasses.field(default_factory=dict)
    trash: list = dataclasses.field(default_factory=list)   # of Deleted, oldest first
    quota: Quota | None = None
    mtime: int | None = None        # known only after it was set explicitly
    inode: int | None = None        # learned when the node is first seen on a mount
    unsynced: bytes | None = None   # the content that a write would have produced, had its fsync not failed
    origin: 'Node | None' = None    # the node that this one is a copy of
    origin_inode: int | None = None     # and its inode number at that time
    origin_quota: Quota | None = None   # and its quota
    sharing: int = 0                # an upper bound on the copies that its data has been shared through
    barrier_above: frozenset | None = None      # of the top of a snapshot, when that was taken (barriers.py)

    def inherited_xattrs(self):
        """The attributes that an upload over this file keeps."""
        return {name: value for name, value in self.xattrs.items() if name != S3_TAGS}

    def write(self, offset, new):
        self.data, self.mtime = overlay(self.data, offset, new), None

    def truncate(self, size):
        self.data, self.mtime = self.data[:size].ljust(size, b'\0'), None

    def copy(self, copies=None):
        """Copy the subtree as a snapshot or clone does: hard links inside it remain hard links."""
        copies = {} if copies is None else copies
        if self not in copies:
            copies[self] = Node(self.kind, self.mode, self.uid, self.gid, self.data, dict(self.xattrs),
                                {name: child.copy(copies) for name, child in self.children.items()},
                                mtime=self.mtime, origin=self, origin_inode=self.inode, origin_quota=self.quota, sharing=self.sharing + 1)
        return copies[self]

    def walk(self, path=''):
        yield path, self
        for name in sorted(self.children):
            yield from self.children[name].walk(join(path, name))

    def links(self):
        """How many names each node has in this subtree."""
        return collections.Counter(node for _, node in self.walk())

    def grants(self, user, access):
        shift = 6 if user.uid == self.uid else 3 if user.gid == self.gid else 0
        return user == ROOT or (self.mode >> shift) & access == access

    def owned_by(self, user):
        return user == ROOT or user.uid == self.uid

    def admits(self, content, offset=0):
        """Whether the file may read as @content from @offset to its end. After a failed fsync, each byte is old or new."""
        old = self.data[offset:]
        if content == old or self.unsynced is None:
            return content == old
        new = self.unsynced[offset:]
        if not len(old) <= len(content) <= len(new):
            return False
        old = old.ljust(len(new), b'\0')
        for start in range(0, len(content), 4096):
            got, before, after = (data[start:min(start + 4096, len(content))] for data in (content, old, new))
            if got not in (before, after) and any(g != b and g != a for g, b, a in zip(got, before, after)):
                return False
        return True


@dataclasses.dataclass(eq=False)
class Deleted:
    """An entry in a directory's trash."""
    name: str
    node: Node
    required: bool              # False where the manual allows the trash not to keep it
    step: int                   # entries of one recursive delete have the same number
    any_content: bool = False
    whole: bool = False         # it is part of a tree that was deleted in one operation, and comes back exactly as it was
    data: bytes = b''           # the content at the time of the deletion
    one_of: tuple = ()          # pairs of a directory and an entry, including this one, of which the trash has to keep one
    name_unsure: bool = False   # a rollback may have deleted it under another name
    barrier: frozenset | None = None    # of its directory at the time of the deletion, if that is certain (barriers.py)
    barriers: frozenset = frozenset()   # all that its directory has had since just before the deletion

    def __post_init__(self):
        self.data = self.node.data

    def settled(self):
        """Whether the size is the same as at the deletion. The file may still be written through a descriptor or another name."""
        return not self.any_content and self.data is self.node.data and self.node.unsynced is None


def usage_of(nodes):
    kinds = collections.Counter(node.kind for node in nodes)
    return Usage(sum(len(node.data) for node in nodes if node.kind == FILE), kinds[FILE] + kinds[SYMLINK], kinds[DIRECTORY])


class Model:
    """Paths are relative to the root, which is ''. They may lead through DIRECTORY/.snapshots/NAME."""

    def __init__(self):
        self.root = Node(DIRECTORY, 0o777)
        self.deleted_open = {}      # of each deleted file that is still open: its Charge, or None if it was below no quota
        self.locked = {}            # of each name in the write-once directory: how it was locked, and its content
        self.barriers = {}          # of each live or deleted directory, as of the previous step
        self.earlier_barriers = {}  # and of the one before

    def trail(self, path):
        """The nodes from the root to @path. The last is None if the path does not exist."""
        nodes, names = [self.root], iter(path.split('/') if path else ())
        for name in names:
            if nodes[-1]:
                nodes.append(nodes[-1].snapshots.get(next(names)) if name == SNAPSHOTS else nodes[-1].children.get(name))
        return nodes

    def find(self, path):
        return self.trail(path)[-1]

    def parent(self, path):
        return self.find(posixpath.dirname(path))

    def paths(self, *kinds, snapshots=False):
        trees = [('', self.root)] + (self.snapshots() if snapshots else [])
        return [path for top, tree in trees for path, node in tree.walk(top) if node.kind in kinds]

    def snapshots(self):
        return [(join(path, SNAPSHOTS, name), tree) for path, node in self.root.walk() for name, tree in node.snapshots.items()]

    def names_of(self, node):
        return [path for path, other in self.root.walk() if other is node]

    def attach(self, path, node):
        self.parent(path).children[posixpath.basename(path)] = node
        return node

    def detach(self, path):
        return self.parent(path).children.pop(posixpath.basename(path))

    def create(self, path, kind, mode, user, data=b''):
        parent, node = self.parent(path), Node(kind, mode, user.uid, user.gid, data)
        if parent.mode & stat.S_ISGID:
            node.gid = parent.gid
            node.mode |= stat.S_ISGID if kind == DIRECTORY else 0
        return self.attach(path, node)

    # Permissions

    def may_reach(self, user, path):
        return all(directory.grants(user, SEARCH) for directory in self.trail(path)[:-1])

    def may_access(self, user, path, access):
        return self.may_reach(user, path) and self.find(path).grants(user, access)

    def may_change_entry(self, user, path):
        """Whether @user may create, replace or delete the directory entry @path."""
        parent, node = self.parent(path), self.find(path)
        protected = node and parent.mode & stat.S_ISVTX and not node.owned_by(user) and not parent.owned_by(user)
        return self.may_reach(user, path) and parent.grants(user, WRITE) and not protected

    def may_move(self, user, source, target):
        node = self.find(source)
        changes_dotdot = node.kind == DIRECTORY and self.parent(source) is not self.parent(target)
        return (self.may_change_entry(user, source) and self.may_change_entry(user, target)
                and (not changes_dotdot or node.grants(user, WRITE)))

    # Usage and quotas

    def usage(self, directory):
        """The least and the most that may be reported: a file that also has names elsewhere may be counted there."""
        everywhere, below = self.root.links(), directory.links()
        del below[directory]
        return usage_of([node for node in below if below[node] == everywhere[node]]), usage_of(list(below))

    def quotas(self, *paths):
        """The directories with a quota above any of @paths."""
        return {directory for path in paths for directory in self.trail(path)[:-1] if directory.quota}

    def charge(self, path):
        """@path, the last name of an open file, is about to be deleted. The file continues to count against the nearest quota."""
        above = [directory for directory in self.trail(path)[:-1] if directory.quota]
        self.deleted_open[self.find(path)] = Charge(above[-1]) if above else None

    def uncharge(self, directory):
        """@directory loses its quota, and passes its deleted files on to whichever quota is above it."""
        self.deleted_open |= {node: Charge(None) for node, charge in self.deleted_open.items() if charge == Charge(directory)}

    def charged(self, directory):
        """The least and the most that may count against the quota of @directory: its usage, and deleted files that are open."""
        least, most = self.usage(directory)
        live = self.root.links()
        surely = sum(len(node.data) for node, charge in self.deleted_open.items() if charge == Charge(directory) and node not in live)
        perhaps = sum(len(node.unsynced or node.data) for node, charge in self.deleted_open.items() if charge)
        perhaps += sum(len(node.unsynced) - len(node.data) for node in directory.links() if node.unsynced)
        return least._replace(bytes=least.bytes + surely), most._replace(bytes=most.bytes + perhaps)

    def may_exceed(self, directories, size=0, entries=0):
        """Whether @size more bytes or @entries more entries may be too much for the quota of one of @directories."""
        for directory in directories:
            used = self.charged(directory)[1]
            if size > 0 and used.bytes + size > directory.quota.bytes:
                return True
            if entries > 0 and used.files + used.directories + entries > directory.quota.entries:
                return True
        return False

    # Trash

    def all_deleted(self):
        """Every entry of the trash, including those in deleted directories."""
        directories = list(self.root.links())
        while directories:
            for entry in directories.pop().trash:
                directories.append(entry.node)
                yield entry

    def may_exceed_by_restoring(self, path, entries):
        """Whether one of @entries, with everything that was deleted below it, may be too much for a quota above @path."""
        entries = list(entries)
        for entry in entries:
            entries += entry.node.trash
        used = usage_of({entry.node for entry in entries})
        unknown = any(entry.any_content or entry.node.unsynced for entry in entries)
        return self.may_exceed(self.quotas(path), math.inf if unknown else used.bytes, used.files + used.directories)

    def straddles_quotas(self, node, path):
        """Whether @path and a name of @node are each below a quota that the other one is not below."""
        here = self.quotas(path)
        return any(there - here and here - there for there in map(self.quotas, self.names_of(node)))

    def missing_from_trash(self, directory, listed, sizes=True):
        """The first entry that @directory's trash had to keep and that is not in @listed, a list of (name, kind, size), oldest first.

        Each name's versions have to be listed in the order of their deletion. Without @sizes, any size matches.
        """
        for name in {entry.name for entry in directory.trash}:
            versions = (item for item in listed if item[0] == name)
            for entry in directory.trash:
                size = len(entry.node.data) if sizes and entry.node.kind == FILE and entry.settled() else None
                if entry.name == name and entry.required and not any(kind == entry.node.kind and size in (None, listed_size)
                                                                     for _, kind, listed_size in versions):
                    return entry
        return None

    def restorable(self, path):
        """What restoring @path may bring back, newest first. Nothing older than a required entry is acceptable."""
        found = []
        for entry in reversed(self.parent(path).trash):
            if entry.name == posixpath.basename(path):
                found.append(entry)
                if entry.required:
                    break
        return found
