# SPDX-License-Identifier: Apache-2.0
"""Steps through the gateway."""
import json
import os
import stat

from compare import same_content, same_node
from model import DIRECTORY, FILE, SYMLINK, Node
from run import ALWAYS, payload, step
from steps_names import move_errors, unrelated
from verdict import Refused, expect, require

INSUFFICIENT_STORAGE = 507


def request(run, method, path, status, body=None, headers=None, may_fail=()):
    got, content = run.rig.http(method, run.url(path), body, headers)
    if got in may_fail:
        raise Refused('HTTP %d' % got)
    expect(got == status, '%s returned %d' % (method, got), '%s: expected %d; %.300s' % (path, status, content))
    return content


def upload(run, method, source, path, node, body=None, headers=None):
    """A new file belongs to the owner of its directory. One that replaces another keeps that one's owner and mode."""
    old, parent = run.model.find(path), run.model.parent(path)
    may_fail = [INSUFFICIENT_STORAGE] if run.quota_errors([path], len(node.data), 1) else []
    request(run, method, source, 204 if old else 201, body, headers, may_fail)
    node.uid, node.gid, node.mode = (old.uid, old.gid, old.mode) if old else (parent.uid, parent.gid, node.mode)
    if old:
        run.delete(path)
    same_node(run.at('A', path), run.model.attach(path, node), run.model.root.links())


@step('http', 3, ALWAYS, path='source')
def http_get(run, path):
    node = run.existing(path, FILE)
    same_content(request(run, 'GET', path, 200), node, 'wrong content over HTTP', path)


@step('http', 0.7, ALWAYS, path='directory')
def http_list(run, path):
    node = run.existing(path, DIRECTORY)
    entries = json.loads(request(run, 'GET', path + '/', 200))['entries']
    names = sorted(entry['name'] for entry in entries)
    expect(names == sorted(node.children), 'wrong listing over HTTP', '/%s: %s instead of %s' % (path, names, sorted(node.children)))


@step('http', 2, path='target')
def http_put(run, path, size, seed):
    old = run.entry(path, FILE)
    mode = run.model.parent(path).mode
    node = Node(FILE, mode & (0o644 if mode & stat.S_ISVTX else 0o666), data=payload(seed, size),
                xattrs=old.inherited_xattrs() if old else {})
    upload(run, 'PUT', path, path, node, node.data)


@step('http', 1.5, path='target')
def http_copy(run, source, path):
    original, old = run.existing(source, FILE), run.entry(path, FILE)
    require(old is not original)
    node = original.copy()
    node.mtime = None
    original.sharing += 1
    upload(run, 'COPY', source, path, node, headers={'Destination': run.url(path)})


def has_snapshots(node):
    return any(below.snapshots for below in node.links())


@step('http', 1, source='anything', path='name')
def http_move(run, source, path):
    """With Overwrite: T, anything replaces anything. What a rename cannot replace goes to the trash whole."""
    node, old = run.existing(source, FILE, DIRECTORY), run.entry(path, FILE, DIRECTORY)
    require(unrelated(source, path) and old is not node)
    may_fail = [409, INSUFFICIENT_STORAGE] if move_errors(run, source, path) else []
    refused = old and has_snapshots(old)
    request(run, 'MOVE', source, 409 if refused else 204 if old else 201, None, {'Destination': run.url(path), 'Overwrite': 'T'}, may_fail)
    if refused:
        return
    if old:
        run.delete(path, whole=bool(old.children) or old.kind != node.kind)
    run.model.attach(path, run.model.detach(source))


@step('http', 1, path='anything')
def http_delete(run, path):
    node = run.existing(path, FILE, DIRECTORY, SYMLINK)
    require(path)
    request(run, 'DELETE', path + ('?recursive' if node.kind == DIRECTORY else ''), 409 if has_snapshots(node) else 204)
    if not has_snapshots(node):
        expect(not os.path.lexists(run.at('A', path)), 'a deleted entry exists', path)
        run.delete(path, whole=node.kind == DIRECTORY)
