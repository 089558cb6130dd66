#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Copied, cloned, restored, renamed and uploaded files reach their directory's class without a scrub, and `class get` tells the truth."""
import json
import os
import shutil
import subprocess

import suite
from cluster import have_root, need_fuse, program, wait_until
from gateway import Gateway
from s3 import Client, S3Gateway, make_key
from six_disks import NODES, SixDisks

suite.declare()

DATA = os.urandom(2 << 20)
STRONG, WEAK = {'class': 'strong', 'k': 4, 'm': 2}, {'class': 'weak', 'k': 2, 'm': 1}


def store(path):
    os.makedirs(os.path.dirname(path), exist_ok=True)
    with open(path, 'wb') as f:
        f.write(DATA)
        os.fsync(f)


def copy(source, target):
    """Copies as `cp` does. A refused clone is completed by the kernel or the mount."""
    with open(source, 'rb') as f, open(target, 'wb') as g:
        while os.copy_file_range(f.fileno(), g.fileno(), len(DATA)):
            pass
        os.fsync(g)


def wait(c, top):
    subprocess.check_call(['sync', '-f', top])
    c.tercet('class', 'list', '--wait', timeout=180)


def otherwise(c, path):
    doc = json.loads(c.tercet('class', 'get', '--json', path).stdout)
    with open(path, 'rb') as f:
        assert doc['data_checked'] and f.read() == DATA, doc
    return doc['stored_otherwise']


def is_shared(c, path):
    return any('of_inode' in chunk for chunk in json.loads(c.tercet('locate', '--json', path).stdout)['chunks'])


@suite.step
def renames(c, top):
    store(top + '/plain/file')
    store(top + '/plain/tree/sub/file')
    wait(c, top)
    os.rename(top + '/plain/file', top + '/weak/file')
    os.rename(top + '/plain/tree', top + '/strong/tree')
    wait(c, top)
    assert otherwise(c, top + '/weak/file') == otherwise(c, top + '/strong/tree/sub/file') == []
    os.rename(top + '/weak/file', top + '/plain/file')
    assert otherwise(c, top + '/plain/file') == [WEAK]
    said = c.tercet('class', 'get', top + '/plain/file').stdout
    assert said.startswith('default (inherited)\nSome of its data is stored in the class weak, as 2+1.\n') and 'reflink' in said, said


@suite.step
def copies(c, top):
    store(top + '/plain/original')
    copy(top + '/plain/original', top + '/strong/copy')
    wait(c, top)
    assert is_shared(c, top + '/strong/copy') and otherwise(c, top + '/strong/copy') == [{'class': 'default', 'k': 1, 'm': 2}]
    os.rename(top + '/plain/original', top + '/weak/original')
    wait(c, top)
    assert otherwise(c, top + '/strong/copy') == [] and otherwise(c, top + '/weak/original') == [STRONG]
    copy(top + '/strong/copy', top + '/plain/replicated')
    assert otherwise(c, top + '/plain/replicated') == []


@suite.step
def copies_over_http(c, top):
    store(top + '/strong/http/file')
    gateway = Gateway(c)
    gateway.start_healthy()
    for name in 'plain', 'weak':
        for source, target in ('http', 'http'), ('http/file', 'one'):
            assert gateway.ask('COPY', '/files/strong/' + source, Destination='/files/%s/%s' % (name, target)) == 201
    gateway.stop()
    shared = [is_shared(c, top + path) for path in ('/plain/http/file', '/plain/one', '/weak/http/file', '/weak/one')]
    assert shared == [False, False, True, True], shared


@suite.step
def clones_and_links(c, top):
    store(top + '/weak/tree/file')
    store(top + '/weak/linked')
    wait(c, top)
    c.tercet('clone', top + '/weak/tree', top + '/strong/clone')
    os.link(top + '/weak/linked', top + '/strong/link')
    wait(c, top)
    assert otherwise(c, top + '/strong/clone/file') == otherwise(c, top + '/strong/link') == []
    os.unlink(top + '/strong/link')
    wait(c, top)
    assert otherwise(c, top + '/weak/linked') == []
    assert '1 file in it may share erasure-coded data' in c.tercet('clone', top + '/strong/clone', top + '/plain/clone').stdout
    subprocess.check_call(['cp', '--reflink=never', top + '/plain/clone/file', top + '/plain/again'])
    assert otherwise(c, top + '/plain/clone/file') == [STRONG] and otherwise(c, top + '/plain/again') == []


@suite.step
def restores(c, top):
    for name in 'rolled/file', 'rolled/deleted', 'trashed':
        store(top + '/strong/' + name)
    os.mkdir(top + '/strong/rolled/.snapshots/before')
    os.truncate(top + '/strong/rolled/file', 1)
    c.tercet('snapshot', 'restore', top + '/strong/rolled', 'before')
    os.unlink(top + '/strong/rolled/deleted')
    os.unlink(top + '/strong/trashed')
    c.tercet('trash', 'restore', top + '/strong/trashed')
    c.tercet('trash', 'empty', top + '/strong/rolled')
    c.tercet('class', 'set', 'weak', top, '--wait', timeout=180)  # All nodes examine their data again.
    for name in 'rolled/file', 'rolled/.snapshots/before/deleted', 'trashed':
        assert otherwise(c, top + '/strong/' + name) == [], name


@suite.step
def rollbacks_into_default(c, top):
    for i, (source, target) in enumerate((('file', 'sub/moved'), ('file', 'coded/file'), ('sub', 'coded/sub'), ('sub', None))):
        path = '%s/plain/back%d/' % (top, i)
        store(path + 'file')
        store(path + 'sub/file')
        os.mkdir(path + 'coded')
        c.tercet('class', 'set', 'weak', path + 'coded')
        os.mkdir(path + '.snapshots/before')
        if target:
            os.rename(path + source, path + target)
        else:
            c.tercet('class', 'set', 'weak', path + source)
        said = c.tercet('snapshot', 'restore', path, 'before').stdout
        assert ('already erasure-coded' in said) == (i > 0), said


@suite.step
def objects(c, top):
    key = make_key(c, 'writer', '--role=write', '--directory=/s3')
    gateway = S3Gateway(c).start_serving(key)
    client = Client(gateway, key)
    for name, bucket in ('weak', 'weak'), ('strong', 'strong'), ('default', 'plain'):
        client.request('PUT', '/' + bucket).expect()
        c.tercet('class', 'set', name, top + '/s3/' + bucket)
    upload = client.create_upload('/weak/object')
    parts = {1: client.put_part('/weak/object', upload, 1, DATA)}
    wait(c, top)  # The nodes now take the upload for one that is not complete.
    client.complete('/weak/object', upload, parts).expect()
    wait(c, top)
    assert otherwise(c, top + '/s3/weak/object') == []
    client.request('PUT', '/strong/object', x_amz_copy_source='/weak/object').expect()
    wait(c, top)
    assert is_shared(c, top + '/s3/strong/object') and otherwise(c, top + '/s3/strong/object') == []
    client.request('PUT', '/plain/new/object', x_amz_copy_source='/strong/object').expect()
    client.request('PUT', '/plain/shared', x_amz_copy_source='/plain/new/object').expect()
    assert otherwise(c, top + '/s3/plain/new/object') == [] and is_shared(c, top + '/s3/plain/shared')
    gateway.stop()


@suite.step
def without_a_key(c, top):
    store(top + '/strong/public')
    if have_root('running a command as another user'):
        os.chmod(c.dir, 0o755)
        p = subprocess.run([shutil.copy(program('tercet'), c.dir), 'class', 'get', '--json', top + '/strong/public'], user=65534,
                           capture_output=True, text=True, check=True)
        assert json.loads(p.stdout) == {'class': 'strong', 'inherited': True, 'data_checked': False} and 'not all data' in p.stderr, p


@suite.step
def lost_and_found(c, top):
    c.tercet('class', 'set', 'weak', top)
    c.tercet('meta', 'dump', c.dir + '/dump')
    for name in 'strong', 'plain':
        store('%s/%s/lost' % (top, name))
    strong, plain = (os.stat('%s/%s/lost' % (top, name)).st_ino for name in ('strong', 'plain'))
    wait(c, top)
    c.mounts[0].umount()
    c.empty_members()
    c.tercet('meta', 'load', c.dir + '/dump', '--as-dumped', timeout=120)
    top = c.mount('restored').path
    wait_until('lost+found', lambda: all(os.path.exists('%s/lost+found/inode-%d' % (top, ino)) for ino in (strong, plain)))
    wait_until('the end of the pause', lambda: c.tercet('class', 'resume', '--yes', check=False).returncode == 0, 120)
    wait(c, top)
    assert c.tercet('class', 'get', top + '/lost+found').stdout == 'default\n'
    assert otherwise(c, '%s/lost+found/inode-%d' % (top, strong)) == [STRONG]
    assert otherwise(c, '%s/lost+found/inode-%d' % (top, plain)) == []


def main():
    need_fuse()
    with SixDisks(metas=1, cluster_conf='pg_count=16') as c:
        c.start().set_kinds(NODES)
        c.wait_healthy()
        top = c.mount(options='allow_other' if os.geteuid() == 0 else '').path
        for name, code in ('strong', '4+2'), ('weak', '2+1'):
            c.tercet('class', 'add', name, '--code=' + code, '--after=0', '--yes')
        for name, directory in ('strong', 'strong'), ('weak', 'weak'), ('default', 'plain'):
            os.mkdir(top + '/' + directory)
            c.tercet('class', 'set', name, top + '/' + directory)
        for step in renames, copies, copies_over_http, clones_and_links, restores, rollbacks_into_default, objects, without_a_key:
            step(c, top)
        lost_and_found(c, top)


main()
