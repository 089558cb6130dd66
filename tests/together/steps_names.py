# SPDX-License-Identifier: Apache-2.0
"""Steps that change directory entries and attributes."""
import errno
import os
import shutil
import stat
import subprocess

import allowances
import system
from model import DIRECTORY, FILE, READ, ROOT, SYMLINK, USERS, WRITE, usage_of
from run import ALWAYS, payload, step
from verdict import expect, require

MOST_DIRECTORIES = 7


def move_errors(run, source, target):
    """A move can exceed a quota that it enters, and hard links cannot be on both sides of a quota's border."""
    model, node = run.model, run.model.find(source)
    left, entered, links = model.quotas(source), model.quotas(target), model.root.links()
    errors = [errno.EXDEV] if left != entered and any(links[below] > 1 for below in node.links()) else []
    if entered - left:
        perhaps = sum(len(below.unsynced) - len(below.data) for below in node.links() if below.unsynced)
        size = usage_of(node.links()).bytes + (perhaps if allowances.SIZE_AFTER_FAILED_FSYNC.covers(perhaps) else 0)
        errors += run.quota_errors([target], size, len(node.links()))
        unrecovered = run.disk == 'full' and run.rig.down and any(below.unsynced is not None for below in node.links())
        errors += [errno.EDQUOT] * allowances.RESERVATION_AFTER_FAILED_FSYNC.covers(unrecovered)
    return errors


def unrelated(source, target):
    return source and not (target + '/').startswith(source + '/') and not (source + '/').startswith(target + '/')


@step('names', 3, path='name', mode=['777', '777', '1777', '755'])
def mkdir(run, mount, user, path, mode):
    run.entry(path)
    require(len(run.model.paths(DIRECTORY)) < MOST_DIRECTORIES)
    with run.call(user, run.model.may_change_entry(user, path), run.quota_errors([path], entries=1)):
        os.mkdir(run.at(mount, path), int(mode, 8))
    run.model.create(path, DIRECTORY, int(mode, 8), user).inode = os.lstat(run.at(mount, path)).st_ino


@step('names', 0.5, path='name')
def symlink(run, mount, user, path, seed):
    run.entry(path)
    with run.call(user, run.model.may_change_entry(user, path), run.quota_errors([path], entries=1)):
        os.symlink('nowhere%d' % seed, run.at(mount, path))
    run.model.create(path, SYMLINK, 0o777, user, b'nowhere%d' % seed).inode = os.lstat(run.at(mount, path)).st_ino


@step('names', 1.5, source='file', path='name')
def link(run, mount, user, source, path):
    model, node = run.model, run.existing(source, FILE)
    run.entry(path)
    require(node.owned_by(user) or node.grants(user, READ | WRITE))     # otherwise fs.protected_hardlinks decides
    crosses = model.quotas(path) and any(model.quotas(name) != model.quotas(path) for name in model.names_of(node))
    with run.call(user, model.may_reach(user, source) and model.may_change_entry(user, path), [errno.EXDEV] if crosses else []):
        os.link(run.at(mount, source), run.at(mount, path))
    model.attach(path, node)


@step('names', 4, ALWAYS, source='anything', path='name')
def rename(run, mount, user, source, path):
    node = run.existing(source)
    old = run.entry(path, *[DIRECTORY] if node.kind == DIRECTORY else [FILE, SYMLINK])
    require(unrelated(source, path) and old is not node and not (old and (old.children or old.snapshots or old.unsynced)))
    no_space = [errno.ENOSPC] * allowances.FAILED_WRITE_REPLACES_NOTHING.covers(node.unsynced is not None)
    with run.call(user, run.model.may_move(user, source, path), move_errors(run, source, path) + no_space):
        os.rename(run.at(mount, source), run.at(mount, path))
    if old:
        run.delete(path)
    run.model.attach(path, run.model.detach(source))


@step('names', 1, ALWAYS, source='anything', path='anything')
def exchange(run, mount, user, source, path):
    model, one, other = run.model, run.existing(source), run.existing(path)
    require(path and unrelated(source, path) and one is not other)
    with run.call(user, model.may_move(user, source, path) and model.may_move(user, path, source),
                  move_errors(run, source, path) + move_errors(run, path, source)):
        system.rename(run.at(mount, source), run.at(mount, path), system.RENAME_EXCHANGE)
    model.attach(path, one)
    model.attach(source, other)


@step('names', 3, ALWAYS, path='anything')
def delete(run, mount, user, path):
    """A directory that is not empty is deleted recursively, and only by root."""
    node = run.existing(path)
    require(path and not any(below.snapshots or below.unsynced for below in node.links()) and (user == ROOT or not node.children))
    with run.call(user, run.model.may_change_entry(user, path)):
        (shutil.rmtree if node.children else os.rmdir if node.kind == DIRECTORY else os.unlink)(run.at(mount, path))
    run.delete(path)


@step('names', 1, ALWAYS, path='directory')
def list_directory(run, mount, user, path):
    node = run.existing(path, DIRECTORY)
    with run.call(user, run.model.may_access(user, path, READ)):
        names = sorted(os.listdir(run.at(mount, path)))
    expect(names == sorted(node.children), 'wrong listing', '/%s: %s instead of %s' % (path, names, sorted(node.children)))


@step('users', 2.5, path='anything')
def chmod(run, mount, user, path, mode):
    node = run.existing(path, FILE, DIRECTORY)
    with run.call(user, run.model.may_reach(user, path) and node.owned_by(user)):
        os.chmod(run.at(mount, path), int(mode, 8))
    node.mode = int(mode, 8) & ~(0 if user == ROOT or user.gid == node.gid else stat.S_ISGID)


@step('users', 2, path='anything', owner=list(USERS))
def chown(run, mount, user, path, owner):
    node, new = run.existing(path, FILE, DIRECTORY), USERS[owner]
    keeps_own = user.uid == node.uid == new.uid
    with run.call(user, run.model.may_reach(user, path) and (user == ROOT or keeps_own)):
        os.chown(run.at(mount, path), new.uid, new.gid)
    node.uid, node.gid = new


@step('users', 1, path='directory', how=['chmod g+w', 'chmod g-w', 'chown', 'touch'], owner=list(USERS))
def change_tree(run, mount, path, how, owner, seed):
    """Runs a recursive program as root. The client batches its changes if the other mount has not cached the tree."""
    nodes, top, new, mtime = run.existing(path, DIRECTORY).links(), run.at(mount, path), USERS[owner], 10 ** 9 + seed
    commands = {'chown': ['chown', '-R', '+%d:+%d' % new, top],
                'touch': ['find', top, '-type', 'f', '-exec', 'touch', '-c', '-d', '@%d' % mtime, '{}', '+']}
    result = subprocess.run(commands.get(how, [*how.split(), '-R', top]), capture_output=True, text=True, check=False)
    expect(result.returncode == 0, 'a recursive change failed', result.stderr)
    for node in nodes:
        if how == 'chown':
            node.uid, node.gid = new
        elif how == 'touch' and node.kind == FILE:
            node.mtime = mtime
        elif how.startswith('chmod') and node.kind != SYMLINK:
            node.mode = node.mode & ~stat.S_IWGRP | (stat.S_IWGRP if '+' in how else 0)


@step('names', 1, path='file')
def set_mtime(run, mount, user, path, seed):
    node = run.existing(path, FILE)
    with run.call(user, run.model.may_reach(user, path) and node.owned_by(user)):
        os.utime(run.at(mount, path), (10 ** 9 + seed,) * 2)
    node.mtime = 10 ** 9 + seed


@step('names', 1.5, path='anything', name=['user.x', 'user.y'], size=[None, 0, 10, 3000])
def set_xattr(run, mount, user, path, name, size, seed):
    """A @size of None removes the attribute."""
    node = run.existing(path, FILE, DIRECTORY)
    require(size is not None or name in node.xattrs)
    with run.call(user, run.model.may_access(user, path, WRITE) and (node.owned_by(user) or not node.mode & stat.S_ISVTX)):
        if size is None:
            os.removexattr(run.at(mount, path), name)
            del node.xattrs[name]
        else:
            os.setxattr(run.at(mount, path), name, payload(seed, size))
            node.xattrs[name] = payload(seed, size)
