#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""The life of a storage class through `tercet class`, and the classes of S3 objects, deleted files and mirrors."""
import json
import os
import shutil
import signal
import subprocess

import suite
from cluster import have_root, need_fuse, program, read, wait_until, write
from s3 import Client, S3Gateway, make_key
from s3_versions import set_versioning
from six_disks import NODES, SixDisks

suite.declare()

DATA = os.urandom(1 << 20)


def run(c, line, status=0):
    p = c.tercet('class', *line.split(), check=False, timeout=180)
    assert p.returncode == status, p
    return p.stdout


def document(c, line, status=0):
    text = run(c, line + ' --json', status)
    return json.loads(text[text.index('{'):])


def refused(c, line, code, words):
    doc = document(c, line, 1)
    assert doc['code'] == code and words in doc['message'], (line, doc)


def listed(c, name):
    return next(k for k in document(c, 'list')['classes'] if k['name'] == name)


def store(path, data=DATA):
    os.makedirs(os.path.dirname(path), exist_ok=True)
    with open(path, 'wb') as f:
        f.write(data)
        os.fsync(f)


@suite.step
def without_classes(c, top):
    for line in ('edit a', 'edit default --after=1d', 'edit a --compress=yes', 'edit a --code=2+1 --wait --dry-run', 'remove default',
                 'remove a --into=a', 'remove a --into=B', 'set ' + top, 'set %s a' % top, 'unset', 'get'):
        run(c, line, 2)
    for line in ('edit a --after=1d', 'remove a', 'set a ' + top):
        refused(c, line, 'not_found', 'no class a')
    refused(c, 'set default ' + top, 'not_found', 'no storage classes')
    refused(c, 'edit default --disks=ssd', 'refused', 'ssd nodes')
    refused(c, 'get ' + c.dir, 'not_tercet', c.dir)
    run(c, 'edit default --disks=any')
    assert 'class default' in run(c, 'list --wait') and 'not paused' in run(c, 'resume')
    assert run(c, 'get ' + top) == 'default (inherited)\n'


@suite.step
def assignments(c, top):
    run(c, 'add cold --code=4+2 --disks=hdd --after=7d --compress=off --yes')
    store(top + '/d/sub/file')
    store(top + '/d/deleted')
    run(c, 'set default %s/d/sub' % top)
    run(c, 'set cold %s/d' % top)
    assert [run(c, 'get %s/%s' % (top, path)) for path in ('d', 'd/sub/file')] == ['cold\n', 'default (inherited)\n']
    run(c, 'unset %s/d/sub' % top)
    assert document(c, 'get %s/d/sub' % top) == {'class': 'cold', 'inherited': True}
    os.unlink(top + '/d/deleted')
    refused(c, 'set cold %s/d/sub/file' % top, 'invalid_input', 'not a directory')
    write(c.dir + '/client.key', subprocess.check_output([program('tercet'), '--config=' + c.conf, 'key', 'add', 'client'], text=True))
    os.chmod(c.dir + '/client.key', 0o600)
    refused(c, 'set cold %s --key=%s/client.key' % (top, c.dir), 'unauthorized', '--admin')
    if have_root('running a command as another user'):
        os.chmod(c.dir, 0o755)
        tercet = shutil.copy(program('tercet'), c.dir)
        assert subprocess.check_output([tercet, 'class', 'get', top + '/d'], user=65534) == b'cold\n'
        p = subprocess.run([tercet, 'class', 'unset', top + '/d'], user=65534, capture_output=True, text=True)
        assert p.returncode == 1 and 'key' in p.stderr, p


@suite.step
def bucket(c, top):
    key = make_key(c, 'writer', '--role=write', '--directory=/s3')
    gateway = S3Gateway(c).start_serving(key)
    client = Client(gateway, key)
    client.request('PUT', '/bucket').expect()
    client.put('/bucket/prefix/object')
    run(c, 'set cold %s/s3/bucket/prefix' % top)
    client.delete('/bucket/prefix/object')
    assert run(c, 'get %s/s3/bucket/prefix' % top) == 'cold\n'  # The empty directory stays for its setting.
    set_versioning(client, 'bucket').expect()
    client.put('/bucket/object', DATA)
    upload = client.create_upload('/bucket/object')
    client.complete('/bucket/object', upload, {1: client.put_part('/bucket/object', upload, 1, DATA)}).expect()
    run(c, 'set cold %s/s3/bucket' % top)
    gateway.stop()


@suite.step
def migration(c):
    with subprocess.Popen([program('tercet'), '--config=' + c.conf, 'class', 'edit', 'cold', '--after=0s', '--wait'],
                          stdout=subprocess.PIPE) as p:
        assert b'Changed the class cold' in p.stdout.readline()
        p.send_signal(signal.SIGTERM)
    text, k = run(c, 'list --wait'), listed(c, 'cold')
    assert round(k['logical'] / len(DATA), 2) == 4, k  # a file, a deleted one, and two versions of an object
    assert (k['k'], k['m'], k['disks'], k['compress']) == (4, 2, 'hdd', False), k
    assert 'cold: saves 5.9 MiB' in text, text
    assert 'survives the loss of 1 machine.' in text and k['machine_losses_survived'] == 1, (text, k)
    refused(c, 'edit cold --code=2+1', 'confirmation_required', '--yes')
    refused(c, 'remove cold', 'refused', '--into')
    assert 'not moved' not in run(c, 'add unused --replicas=2 --yes')
    run(c, 'remove unused --wait')
    assert 'not moved' in run(c, 'add copies --replicas=3 --yes') and 'copies: new data is not moved' in run(c, 'list')
    run(c, 'remove cold --into=copies --wait')
    assert listed(c, 'copies')['stored'] // len(DATA) == 4 * 3, run(c, 'list')
    events = c.tercet('events', '--type=command').stdout
    for words in ('add the storage class cold (4+2, hdd', 'class cold to /d', 'unset the storage class of /d/sub', 'it with copies'):
        assert words in events, events


@suite.step
def restored_directories(c, top):
    os.makedirs(top + '/d/sub/hot')
    run(c, 'set default %s/d/sub/hot' % top)
    os.rmdir(top + '/d/sub/hot')
    c.tercet('trash', 'restore', top + '/d/sub/hot')
    c.tercet('mirror', 'add', 'copy', top + '/d/sub', c.dir + '/copy', '--every=manual', '--no-systemd')
    c.tercet('mirror', 'run', 'copy')
    settings = json.loads(read(c.dir + '/copy/settings.json'))['directories']
    assert {d['path']: d['class'] for d in settings} == {'.': 'copies', 'hot': 'default'}, settings
    os.makedirs(top + '/back/hot')
    os.mkdir(top + '/empty')
    for name, options in ('back', []), ('empty', ['--own-keys']):  # That option comes before the files, and creates the directories.
        c.tercet('mirror', 'settings', *options, c.dir + '/copy/settings.json', top + '/' + name)
        assert [run(c, 'get %s/%s%s' % (top, name, path)) for path in ('', '/hot')] == ['copies\n', 'default\n']
    write(c.dir + '/unknown.json', json.dumps({'format': 1, 'directories': [{'path': 'a/b', 'class': 'unknown'}]}))
    p = c.tercet('mirror', 'settings', '--own-keys', c.dir + '/unknown.json', top + '/empty', check=False)
    assert p.returncode == 1 and 'no storage class unknown' in p.stdout, p


@suite.step
def rollback(c, top):
    paths = [top + '/rolled/' + name for name in ('deleted', 'changed', 'plain')]
    for path in paths:
        store(path + '/file', b'data')
    run(c, 'set copies ' + paths[0])
    run(c, 'set default ' + paths[1])
    os.mkdir(top + '/rolled/.snapshots/before')
    shutil.rmtree(paths[0])
    for path in paths[1:]:
        run(c, 'set copies ' + path)
    c.tercet('snapshot', 'restore', top + '/rolled', 'before')
    found = [run(c, 'get ' + path) for path in paths]
    assert found == ['copies\n', 'default\n', 'default (inherited)\n'], found


@suite.step
def reasons_to_stay(c, top):
    run(c, 'add coded --code=4+2 --yes')
    run(c, 'set coded %s/back/hot' % top)
    for path, reason in ('/back/file', 'as many replicas'), ('/back/hot/file', 'too little'):
        store(top + path, DATA[:200 << 10])
        said = c.tercet('locate', top + path, check=False).stdout
        assert reason in said, said


@suite.step
def latest_writes(c, top):
    run(c, 'edit coded --after=0s --wait')
    store(top + '/back/hot/latest')
    run(c, 'list --wait')
    assert listed(c, 'coded')['logical'] > len(DATA) / 2, run(c, 'list')


@suite.step
def pause(c):
    c.tercet('meta', 'dump', c.dir + '/dump')
    c.storage(6).kill()
    c.empty_members()
    said = c.tercet('meta', 'load', c.dir + '/dump', '--as-dumped', '--placement=own', timeout=120).stdout
    assert 'revive a deleted file' in said, said
    c.await_state([6], 'down')
    assert 'node 6 does not respond' in run(c, 'add other --dry-run')
    refused(c, 'resume --yes', 'unreachable', 'storage node 6 is down')
    assert 'nodes that are down, check your files' in c.tercet('status', check=False).stdout
    c.storage(6).start()
    c.await_state(NODES, 'up')
    wait_until('a complete check', lambda: 'No file is unreadable' in c.tercet('class', 'resume', '--dry-run').stdout, 120)
    refused(c, 'resume', 'confirmation_required', 'stays paused')
    assert document(c, 'list')['deletions_paused']
    run(c, 'resume --yes')
    assert not document(c, 'list')['deletions_paused']


def main():
    need_fuse()
    with SixDisks(metas=1, cluster_conf='pg_count=16') as c:
        c.start().set_kinds(NODES)
        c.wait_healthy()
        mount = c.mount(options='allow_other' if os.geteuid() == 0 else '')
        without_classes(c, mount.path)
        assignments(c, mount.path)
        bucket(c, mount.path)
        migration(c)
        restored_directories(c, mount.path)
        rollback(c, mount.path)
        reasons_to_stay(c, mount.path)
        latest_writes(c, mount.path)
        mount.umount()
        pause(c)
        if suite.selected(pause):
            with open(c.mount('again').path + '/d/sub/file', 'rb') as f:
                assert f.read() == DATA


main()
