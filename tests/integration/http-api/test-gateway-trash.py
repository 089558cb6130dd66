#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Whatever the gateway deletes or replaces is in the trash under its own path, for the retention of its own directory."""
import json
import os
import shutil

import suite
from cluster import Cluster, need_fuse, read, read_tree, write, write_tree
from gateway import Gateway

suite.declare('ram')

WEEK = 7 * 86400
TREE = {'README': 'top', 'src/main.c': 'main', 'src/lib/a.c': 'a'}


def contents(top):
    return read(top) if os.path.isfile(top) else read_tree(top)


def kept_for(c, path):
    """The retention, in seconds, of each trash entry of @path."""
    entries = json.loads(c.tercet('trash', 'list', '--json', os.path.dirname(path)).stdout)['removed']
    return [round(entry['until'] - entry['removed']) for entry in entries if entry['path'] == os.path.basename(path)]


@suite.case
def deleted_directory(c, g, docs):
    write_tree(docs + '/project', TREE)
    os.mkdir(docs + '/.snapshots/above')
    assert g.ask('DELETE', '/files/docs/project?recursive') == 204 and not os.path.exists(docs + '/project')
    assert kept_for(c, docs + '/project') == [WEEK]
    assert contents(docs + '/.snapshots/above/project') == TREE
    assert g.ask('POST', '/files/docs/project?restore') == 201 and contents(docs + '/project') == TREE
    os.rmdir(docs + '/.snapshots/above')


@suite.case
def directory_with_snapshots(g, docs):
    write_tree(docs + '/snapped', TREE)
    write_tree(docs + '/other', {'f': 'other'})
    os.mkdir(docs + '/snapped/src/.snapshots/s')
    replace = {'Destination': '/files/docs/snapped', 'Overwrite': 'T'}
    for method, path, headers in ('DELETE', 'snapped?recursive', {}), ('MOVE', 'other', replace), ('COPY', 'other', replace):
        status, _, body = g.request(method, '/files/docs/' + path, **headers)
        assert (status, json.loads(body)['error']) == (409, 'has_snapshots'), (method, status, body)
        assert contents(docs + '/snapped') == TREE and contents(docs + '/other') == {'f': 'other'}


@suite.case
def replaced(c, g, docs):
    """Every combination of a file and a directory, as the source and as the destination."""
    def make(path, content):
        write(path, content) if isinstance(content, str) else write_tree(path, content)

    number = 0
    for method in 'MOVE', 'COPY':
        for new in 'new', {'f': 'new'}:
            for old in 'old', TREE:
                number += 1
                source, target = '/source%d' % number, '/target%d' % number
                make(docs + source, new)
                make(docs + target, old)
                assert g.ask(method, '/files/docs' + source, Destination='/files/docs' + target, Overwrite='T') == 204
                assert contents(docs + target) == new and kept_for(c, docs + target) == [WEEK], (method, new, old)
                c.tercet('trash', 'restore', docs + target, '--to=' + docs + target + '.back')
                assert contents(docs + target + '.back') == old, (method, new, old)


@suite.case
def failed_replacement(c, g, top):
    """The destination is deleted before the rename fails on the quota. It has to come back although the trash is off there."""
    write_tree(top + '/limited/target', TREE)
    write_tree(top + '/large', {'f': 'x' * 5000})
    c.tercet('quota', 'set', top + '/limited', '--bytes=1000')
    for method in 'MOVE', 'COPY':
        assert g.ask(method, '/files/large', Destination='/files/limited/target', Overwrite='T') == 507
        assert contents(top + '/limited/target') == TREE and contents(top + '/large') == {'f': 'x' * 5000}


@suite.case
def booleans(g, docs):
    write_tree(docs + '/flags', TREE)
    for value, status in [(word, 409) for word in ('false', 'False', '0', 'no', 'off')] + [('maybe', 400), ('null', 400)]:
        assert g.ask('DELETE', '/files/docs/flags?recursive=' + value) == status, value
    assert contents(docs + '/flags') == TREE
    for value in '', '=', '=1', '=true', '=True', '=yes':
        write_tree(docs + '/flags', TREE)
        assert g.ask('DELETE', '/files/docs/flags?recursive' + value) == 204, value
    assert g.put('/files/docs/flag', b'first') == 201 and g.put('/files/docs/flag', b'second') == 204
    assert g.ask('POST', '/files/docs/flag?restore&over=false') == 409
    for query in 'restore=false&over', 'restore=x&over', 'restore=12x&over', 'restore=-1&over', 'restore&over=2':
        assert g.ask('POST', '/files/docs/flag?' + query) in (400, 405), query
    for query in 'sha256=false', 'versions=0':
        assert g.curl('/files/docs/flag?' + query)[2] == b'second', query
    assert 'keep_seconds' not in g.json('/files/docs/?removed=false') and 'keep_seconds' in g.json('/files/docs/?removed=true')
    assert g.ask('POST', '/files/docs/flag?restore=true&over=true') == 204 and read(docs + '/flag') == 'first'


@suite.case
def snapshots_are_read_only(g, docs):
    write_tree(docs + '/frozen', TREE)
    os.mkdir(docs + '/frozen/.snapshots/s')
    inside = '/files/docs/frozen/.snapshots/s/'
    requests = [('PUT', inside + 'new', {}), ('PUT', inside + 'README', {}), ('PUT', inside + 'x/y', {}), ('MKCOL', inside + 'd', {}),
                ('DELETE', inside + 'README', {}), ('DELETE', inside + 'src?recursive', {}),
                ('PUT', '/files/docs/frozen/.snapshots/accidental/f', {}),
                ('MOVE', inside + 'README', {'Destination': '/files/docs/out'}),
                ('MOVE', '/files/docs/frozen/README', {'Destination': inside + 'in'}),
                ('COPY', '/files/docs/frozen/README', {'Destination': inside + 'in'})]
    for method, path, headers in requests:
        status, _, body = g.request(method, path, b'x' if method == 'PUT' else None, **headers)
        assert (status, json.loads(body)['error']) == (403, 'read_only'), (method, path, status, body)
    assert os.listdir(docs + '/frozen/.snapshots') == ['s'] and contents(docs + '/frozen/.snapshots/s') == TREE
    assert g.json(inside)['read_only'] and not g.json('/files/docs/frozen/')['read_only']
    os.rmdir(docs + '/frozen/.snapshots/s')
    shutil.rmtree(docs + '/frozen')


def main():
    need_fuse()
    with Cluster(metas=1) as c:
        top = c.start().mount().path
        g = Gateway(c)
        g.start_healthy()
        docs = top + '/docs'
        os.makedirs(docs)
        os.mkdir(top + '/elsewhere')
        c.tercet('trash', 'keep', top, 'off')
        c.tercet('trash', 'keep', docs, '7d')
        os.mkdir(top + '/elsewhere/.snapshots/s')
        deleted_directory(c, g, docs)
        directory_with_snapshots(g, docs)
        replaced(c, g, docs)
        failed_replacement(c, g, top)
        booleans(g, docs)
        snapshots_are_read_only(g, docs)
        print('ok')


main()
