# SPDX-License-Identifier: Apache-2.0
"""Steps through libtercet. Each user has a connection, which keeps its caches across steps and faults."""
import os
import stat

from compare import same_content
from generate import LARGEST
from library import NOFOLLOW
from model import DIRECTORY, FILE, READ, SYMLINK, WRITE, join
from run import ALWAYS, payload, step
from steps_names import MOST_DIRECTORIES, move_errors, unrelated
from verdict import expect, require


@step('library', 3, ALWAYS, path='source')
def library_read(run, user, path):
    node, fs = run.existing(path, FILE), run.rig.connection(user)
    with run.call(user, run.model.may_access(user, path, READ)):
        content, status = fs.read_file(join(run.top, path)), fs.stat(join(run.top, path))
    same_content(content, node, 'wrong content in the library', path)
    got, wanted = (stat.S_IMODE(status.st_mode), status.st_uid, status.st_gid), (node.mode, node.uid, node.gid)
    expect(got == wanted, 'wrong attributes in the library', '%s: %s instead of %s' % (path, got, wanted))


@step('library', 0.7, ALWAYS, path='directory')
def library_list(run, user, path):
    node, fs = run.existing(path, DIRECTORY), run.rig.connection(user)
    with run.call(user, run.model.may_access(user, path, READ)):
        names = sorted(fs.listdir(join(run.top, path)))
    expect(names == sorted(node.children), 'wrong listing in the library', '/%s: %s instead of %s' % (path, names, sorted(node.children)))


@step('library', 3, path='target', how=['in place', 'in place', 'append', 'replace'])
def library_write(run, user, path, offset, size, seed, how):
    node, fs, data = run.entry(path, FILE), run.rig.connection(user), payload(seed, size)
    require(how != 'append' or not node or len(node.data) < LARGEST)
    flags = os.O_WRONLY | os.O_CREAT | {'append': os.O_APPEND, 'replace': os.O_TRUNC}.get(how, 0)
    permitted = run.model.may_access(user, path, WRITE) if node else run.model.may_change_entry(user, path)
    with run.call(user, permitted, [] if node else run.quota_errors([path], entries=1)):
        fd = fs.open(join(run.top, path), flags, 0o664)
    try:
        if not node:
            node = run.model.create(path, FILE, 0o664, user)
            node.inode = fs.fstat(fd).st_ino
        elif how == 'replace':
            run.truncate(node, 0)
        node.mtime, offset = None, offset if how == 'in place' else len(node.data)
        while data:
            with run.call(may_fail=run.growth_errors(node, offset + len(data))):
                written = fs.pwrite(fd, data, offset)
            node.write(offset, data[:written])
            data, offset = data[written:], offset + written
    finally:
        fs.close(fd)


@step('library', 1, path='file', size='new_size')
def library_truncate(run, user, path, size):
    node, fs = run.existing(path, FILE), run.rig.connection(user)
    require(node.unsynced is None)
    with run.call(user, run.model.may_access(user, path, WRITE), run.growth_errors(node, size)):
        fs.truncate(join(run.top, path), size)
    run.truncate(node, size)


@step('library', 0.7, path='name')
def library_mkdir(run, user, path):
    fs = run.rig.connection(user)
    run.entry(path)
    require(len(run.model.paths(DIRECTORY)) < MOST_DIRECTORIES)
    with run.call(user, run.model.may_change_entry(user, path), run.quota_errors([path], entries=1)):
        fs.mkdir(join(run.top, path), 0o777)
    run.model.create(path, DIRECTORY, 0o777, user).inode = fs.stat(join(run.top, path), NOFOLLOW).st_ino


@step('library', 1.5, ALWAYS, source='anything', path='name')
def library_rename(run, user, source, path):
    node, fs = run.existing(source), run.rig.connection(user)
    old = run.entry(path, *[DIRECTORY] if node.kind == DIRECTORY else [FILE, SYMLINK])
    require(unrelated(source, path) and old is not node and not (old and (old.children or old.snapshots or old.unsynced)))
    with run.call(user, run.model.may_move(user, source, path), move_errors(run, source, path)):
        fs.rename(join(run.top, source), join(run.top, path), 0)
    if old:
        run.delete(path)
    run.model.attach(path, run.model.detach(source))


@step('library', 1, ALWAYS, path='anything')
def library_delete(run, user, path):
    node, fs = run.existing(path), run.rig.connection(user)
    require(path and not (node.children or node.snapshots or node.unsynced))
    with run.call(user, run.model.may_change_entry(user, path)):
        (fs.rmdir if node.kind == DIRECTORY else fs.unlink)(join(run.top, path))
    run.delete(path)
