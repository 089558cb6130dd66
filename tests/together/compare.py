# SPDX-License-Identifier: Apache-2.0
"""Compares what a mount shows with the model."""
import os
import stat

from model import DIRECTORY, FILE, S3_OBJECT_ACLS, SNAPSHOTS, SYMLINK
from verdict import Failure, expect

KIND_OF = {stat.S_IFREG: FILE, stat.S_IFDIR: DIRECTORY, stat.S_IFLNK: SYMLINK}


def read_file(path):
    with open(path, 'rb', buffering=0) as file:
        return file.readall()


def read_xattrs(path):
    """The S3 gateway's own attributes are left out. The S3 steps check their effects."""
    return {name: os.getxattr(path, name) for name in os.listxattr(path)
            if name not in ('user.tercet.s3', 'user.tercet.s3.verified', S3_OBJECT_ACLS, S3_OBJECT_ACLS + '.origin')}


def same_bytes(got, wanted, symptom, where):
    if got == wanted:
        return
    if got.startswith(wanted) or wanted.startswith(got):
        raise Failure(symptom + ' (length)', '%s: %d bytes instead of %d' % (where, len(got), len(wanted)))
    at = next(i for i, (a, b) in enumerate(zip(got, wanted)) if a != b)
    raise Failure(symptom, '%s: %d bytes, expected %d; at byte %d it has %s instead of %s' % (
        where, len(got), len(wanted), at, got[at:at + 8].hex(), wanted[at:at + 8].hex()))


def same_content(got, node, symptom, where):
    if not node.admits(got):
        same_bytes(got, node.data, symptom, where)


def same_node(path, node, links=None):
    """@links has the link count of each node. Without it, link counts and inode numbers of files are not compared."""
    def same(what, got, wanted):
        expect(got == wanted, 'wrong ' + what, '%s: %.300r instead of %.300r' % (path, got, wanted))

    status = os.lstat(path)
    same('file type', KIND_OF[stat.S_IFMT(status.st_mode)], node.kind)
    same('mode', oct(stat.S_IMODE(status.st_mode)), oct(node.mode))
    same('owner', (status.st_uid, status.st_gid), (node.uid, node.gid))
    if links:
        node.inode = node.inode or status.st_ino
        same('inode number', status.st_ino, node.inode)
    if node.kind == DIRECTORY:
        same('listing', sorted(os.listdir(path)), sorted(node.children))
        same('link count', status.st_nlink, 2 + sum(child.kind == DIRECTORY for child in node.children.values()))
    elif links:
        same('link count', status.st_nlink, links[node])
    if node.kind == SYMLINK:
        same('symlink target', os.readlink(path).encode(), node.data)
    else:
        same('extended attributes', read_xattrs(path), node.xattrs)
    if node.kind == FILE:
        same_content(read_file(path), node, 'wrong content', path)
        if node.unsynced is None:
            same('size', status.st_size, len(node.data))
        if node.mtime is not None:
            same('modification time', status.st_mtime, node.mtime)


def same_tree(top, tree, links=None):
    for path, node in tree.walk(top):
        same_node(path, node, links)


def same_filesystem(top, model):
    same_tree(top, model.root, model.root.links())
    for path, tree in model.snapshots():
        directory, name = os.path.split(os.path.join(top, path))
        expect(name in os.listdir(directory), 'wrong listing of ' + SNAPSHOTS, '%s lacks %s' % (directory, name))
        same_tree(os.path.join(top, path), tree)
