#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests that editing, copying and restoring files neither publishes S3 objects nor activates lifecycle rules."""
import errno
import json
import os
import shutil
import struct
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import suite
from cluster import Cluster, may_fail_with, need_fuse, need_root, program, wait_until
from s3 import Client, Rig, S3Gateway
from s3_settings import PUBLIC_DIR, put_setting
from s3_versions import mark_deleted, on_version, set_versioning, upload as upload_version

suite.declare('ram')

FILES = ('open', 'plain', 'by-acl', 'by-bucket', 'chmod')
SETTING = 'trusted.tercet.s3.'
BLOCK = ('<PublicAccessBlockConfiguration><IgnorePublicAcls>true</IgnorePublicAcls><RestrictPublicBuckets>true</RestrictPublicBuckets>'
         '</PublicAccessBlockConfiguration>')
RULES = '<LifecycleConfiguration><Rule><Status>Enabled</Status><Expiration><Days>9</Days></Expiration></Rule></LifecycleConfiguration>'


def shell(directory: str, command: str) -> None:
    subprocess.run(['sh', '-ec', 'umask 022; ' + command], cwd=directory, check=True, timeout=120)


def posix_acl(others: int) -> bytes:
    """Lets the group and one named user read."""
    entries = (1, 7, -1), (2, 5, 1000), (4, 5, -1), (16, 5, -1), (32, others, -1)
    return struct.pack('<I', 2) + b''.join(struct.pack('<HHi', *entry) for entry in entries)


def public(r: Rig, bucket: str) -> list[str]:
    """Returns the keys that can be read without a signature."""
    return [key for key in r.b.keys(bucket) if r.b.send('GET', f'/{bucket}/{key}').status == 200]


def set_acl(r: Rig, path: str, acl: str) -> None:
    put_setting(r.a, path, 'acl', x_amz_acl=acl)


def has_rules(client: Client, bucket: str) -> bool:
    return client.request('GET', '/' + bucket, query={'lifecycle': ''}).status == 200


@suite.case
def copied_buckets(r: Rig) -> None:
    top = r.bucket('logs')
    set_acl(r, '/logs', 'public-read')
    put_setting(r.a, '/logs', 'lifecycle', RULES)
    r.a.put('/logs/plain')
    r.a.put('/logs/open', x_amz_acl='public-read')
    shell(r.mount + '/s3', 'cp -a logs by-cp; rsync -aX logs/ by-rsync; mkdir -p ../other; cp -a logs ../other')
    r.cluster.tercet('clone', top, r.mount + '/s3/by-clone')
    for copy in 'by-cp', 'by-rsync', 'by-clone':
        assert not public(r, copy) and r.b.send('GET', '/' + copy).status == 403
        assert b'copied from another bucket' in r.b.request('GET', '/' + copy, query={'lifecycle': ''}).body
        assert 'x-amz-expiration' not in r.b.head(f'/{copy}/plain')
    assert not has_rules(Client(r.gateways[1], r.other), 'logs')

    put_setting(r.a, '/by-cp', 'lifecycle', RULES)
    assert has_rules(r.b, 'by-cp') and not public(r, 'by-cp')
    set_acl(r, '/by-rsync', 'public-read')
    assert not has_rules(r.b, 'by-rsync') and public(r, 'by-rsync') == ['open', 'plain']

    shell(r.mount + '/s3', 'mv logs renamed; mv by-clone logs')
    assert has_rules(r.b, 'renamed') and public(r, 'renamed') == ['open', 'plain']
    assert not has_rules(r.b, 'logs') and not public(r, 'logs')


def grant(r: Rig, bucket: str, kind: str, keys: str = '*') -> None:
    if kind == 'acl':
        set_acl(r, '/' + bucket, 'public-read')
    else:
        put_setting(r.a, '/' + bucket, 'policy', json.dumps({'Statement': [
            {'Effect': 'Allow', 'Principal': '*', 'Action': 's3:GetObject', 'Resource': f'arn:aws:s3:::{bucket}/{keys}'}]}))


@suite.case
def older_copies(r: Rig) -> None:
    """Nothing that root copies to a bucket's path brings back what has been revoked."""
    for i, command in enumerate(('cp -a ../saved/{0}/. {0}', 'rsync -aX {0}/.snapshots/old/ {0}/',
                                 'mv {0} ../{0}; cp -a ../saved/{0} {0}')):
        for revoked in 'deleted', 'narrowed', 'blocked':
            bucket = f'{revoked}-{i}'
            top = r.bucket(bucket)
            r.a.put(f'/{bucket}/f')
            put_setting(r.a, '/' + bucket, 'lifecycle', RULES)
            for kind in 'acl', 'policy':
                grant(r, bucket, kind)
            shell(top, 'mkdir -p .snapshots/old ../../saved; cp -a "$PWD" ../../saved')
            r.a.request('DELETE', '/' + bucket, query={'lifecycle': ''}).expect(204)
            if revoked == 'blocked':
                put_setting(r.a, '/' + bucket, 'publicAccessBlock', BLOCK)
            else:
                set_acl(r, '/' + bucket, 'private')
                grant(r, bucket, 'policy', 'other/*')
            if revoked == 'deleted':
                r.a.request('DELETE', '/' + bucket, query={'policy': ''}).expect(204)
            shell(r.mount + '/s3', command.format(bucket))
            assert not public(r, bucket) and not has_rules(r.b, bucket), bucket
            r.a.request('DELETE', '/' + bucket, query={'publicAccessBlock': ''}).expect(204)
            grant(r, bucket, 'policy')
            assert public(r, bucket) == ['f'] and not has_rules(r.b, bucket), bucket


@suite.case
def concurrent_policies(r: Rig) -> None:
    """A policy that is being replaced stays in force, whichever request wins."""
    def replace(client: Client, sid: str) -> None:
        for i in range(15):
            put_setting(client, '/busy', 'policy', json.dumps({'Statement': [
                {'Sid': f'{sid}{i}', 'Effect': 'Allow', 'Principal': '*', 'Action': 's3:GetObject', 'Resource': 'arn:aws:s3:::busy/*'}]}))

    r.bucket('busy')
    r.a.put('/busy/f')
    grant(r, 'busy', 'policy')
    with ThreadPoolExecutor() as pool:
        writer = pool.submit(replace, r.a, 'alone')
        while not writer.done():
            r.b.send('GET', '/busy/f').expect()
        for future in writer, pool.submit(replace, r.a, 'a'), pool.submit(replace, r.b, 'b'):
            future.result()
    assert public(r, 'busy') == ['f']


@suite.case
def lost_attributes(r: Rig) -> None:
    top, a = r.bucket('site'), r.a
    for key in 'earlier', 'inherited':
        a.put('/site/' + key, x_amz_acl='private')
    assert os.stat(top + '/earlier').st_mode & 0o777 == 0o644
    set_acl(r, '/site/inherited', 'public-read')
    set_acl(r, '/site', 'public-read')
    for key in 'plain', 'later', 'itself', 'chmod', 'inherited':
        a.put('/site/' + key)
    a.put('/site/put', b'a', x_amz_acl='private')
    set_acl(r, '/site/later', 'private')
    a.put('/site/itself', x_amz_copy_source='/site/itself', x_amz_metadata_directive='REPLACE', x_amz_acl='private')
    upload = a.create_upload('/site/parts', x_amz_acl='private')
    a.complete('/site/parts', upload, {1: a.put_part('/site/parts', upload, 1, b'a')}).expect()
    shell(top, 'chmod 600 chmod; mkdir -m 700 ../closed; touch ../closed/f written')
    assert public(r, 'site') == ['plain', 'written']

    shell(top, 'sed -i s/a/b/ *; gzip -k put; cp put by-cp; rsync -a put by-rsync; mv ../closed .')
    a.put('/site/copy', x_amz_copy_source='/site/put')
    a.put('/site/copy2', x_amz_copy_source='/site/closed/f')
    a.put('/site/later', b'overwritten')
    assert r.gateways[0].request('COPY', '/files/s3/site/put', Destination='/files/s3/site/by-http')[0] == 201
    assert public(r, 'site') == ['plain', 'written']
    assert b'AllUsers' not in r.b.request('GET', '/site/put', query={'acl': ''}).expect().body
    set_acl(r, '/site/put', 'public-read')
    assert public(r, 'site') == ['plain', 'put', 'written']


@suite.case
def closed_bucket_directory(r: Rig) -> None:
    """Ordinary uploads are public even if they inherit a mode that excludes others."""
    top = r.bucket('closed')
    os.chmod(top, 0o700)
    set_acl(r, '/closed', 'public-read')
    r.a.put('/closed/d/plain')
    r.a.put('/closed/d/private', x_amz_acl='private')
    shell(top, 'sed -i s/a/b/ d/private')
    assert public(r, 'closed') == ['d/plain']


@suite.case
def released_settings(r: Rig) -> None:
    """What release 0.3.0 has stored works at once, and is protected when a gateway starts."""
    top = r.bucket('released')
    r.a.put('/released/plain')
    r.a.put('/released/d/private', x_amz_acl='private')
    os.setxattr(top, SETTING + 'acl', b'public-read')
    os.setxattr(top, SETTING + 'lifecycle', RULES.encode())
    assert has_rules(r.b, 'released') and public(r, 'released') == ['plain']
    S3Gateway(r.cluster).start_serving(r.key)
    wait_until('the origins are recorded', lambda: SETTING + 'lifecycle.origin' in os.listxattr(top))
    wait_until('the private object is closed', lambda: not os.stat(top + '/d/private').st_mode & 0o007)
    shell(top, 'cp -a . ../released-copy; sed -i s/a/b/ d/private')
    assert has_rules(r.b, 'released') and public(r, 'released') == ['plain']
    assert not has_rules(r.b, 'released-copy') and not public(r, 'released-copy')


def revoke(r: Rig, bucket: str) -> str:
    """Takes the snapshot "before" of a bucket with public objects, and then closes all but "open" and "plain"."""
    top = r.bucket(bucket)
    set_acl(r, '/' + bucket, 'public-read')
    for key, acl in {'open': 'public-read', 'plain': '', 'by-acl': 'public-read', 'by-bucket': '', 'chmod': '', 'dir/f': ''}.items():
        r.a.put(f'/{bucket}/{key}', b'old', x_amz_acl=acl, content_type='text/x-old')
    for name in 'chmod', 'dir':
        os.setxattr(f'{top}/{name}', 'system.posix_acl_access', posix_acl(5))
    os.mkdir(top + '/.snapshots/before')
    for key, acl in {'open': 'public-read', 'plain': '', 'by-acl': 'private', 'by-bucket': 'private', 'chmod': ''}.items():
        r.a.put(f'/{bucket}/{key}', b'newer', x_amz_acl=acl)
    shell(top, 'chmod go= chmod dir')
    assert public(r, bucket) == ['open', 'plain']
    return top


def check_restored(r: Rig, bucket: str) -> None:
    assert {(r.b.get(f'/{bucket}/{key}'), r.b.head(f'/{bucket}/{key}')['Content-Type']) for key in FILES} == {(b'old', 'text/x-old')}
    assert public(r, bucket) == ['open', 'plain'], (bucket, public(r, bucket))
    shell(f'{r.mount}/s3/{bucket}', 'sed -i s/a/b/ by-*')
    assert public(r, bucket) == ['open', 'plain']
    set_acl(r, '/' + bucket, 'private')
    assert public(r, bucket) == ['open']


@suite.case
def rollback(r: Rig) -> None:
    r.bucket('rolled')
    put_setting(r.a, '/rolled', 'lifecycle', RULES)
    top = revoke(r, 'rolled')
    r.a.request('DELETE', '/rolled', query={'lifecycle': ''}).expect(204)
    plan, first, second = (json.loads(r.cluster.tercet('snapshot', 'restore', '--json', *options, top, 'before').stdout)
                           for options in (['--dry-run'], [], []))
    assert plan['s3_notes'] == first['s3_notes'] and second['restored'] == 0, (plan, first, second)
    assert {os.path.relpath(note['path'], top) for note in plan['s3_notes']} == {'.', 'by-acl', 'by-bucket', 'chmod', 'dir'}
    assert not has_rules(r.b, 'rolled')
    check_restored(r, 'rolled')


@suite.case
def previous_versions(r: Rig) -> None:
    def from_snapshot(path: str) -> None:
        r.cluster.tercet('versions', r.mount + path, '--restore=before')

    def from_trash(path: str) -> None:
        when = json.loads(r.cluster.tercet('versions', '--json', r.mount + path).stdout)[1]['when']
        r.cluster.tercet('versions', r.mount + path, time.strftime('--restore=%Y-%m-%d %H:%M:%S', time.gmtime(when)))

    def http_snapshot(path: str) -> None:
        assert r.gateways[0].request('POST', f'/files{path}?version=before')[0] == 204

    def http_trash(path: str) -> None:
        assert r.gateways[0].request('POST', f'/files{path}?restore&over')[0] == 204

    def http_copy(path: str) -> None:
        directory, name = os.path.split(path)
        assert r.gateways[0].request('COPY', f'/files{directory}/.snapshots/before/{name}', Destination='/files' + path)[0] == 204

    for restore in from_snapshot, from_trash, http_snapshot, http_trash, http_copy:
        bucket = restore.__name__.replace('_', '-')
        top = revoke(r, bucket)
        if bucket.endswith('trash'):
            os.rmdir(top + '/.snapshots/before')
        for key in FILES:
            restore(f'/s3/{bucket}/{key}')
        check_restored(r, bucket)


@suite.case
def default_acl(r: Rig) -> None:
    top = r.bucket('team')
    os.setxattr(top, 'system.posix_acl_default', posix_acl(0))
    set_acl(r, '/team', 'public-read')
    for key, acl in {'plain': '', 'chmod': '', 'private': 'private'}.items():
        r.a.put('/team/d/' + key, x_amz_acl=acl)
    shell(top, 'sed -i s/a/b/ d/private; chmod 600 d/chmod')
    assert public(r, 'team') == ['d/plain']


@suite.case
def restricted_later(r: Rig) -> None:
    top = r.bucket('later')
    for key in 'plain', 'chmod', 'itself', 'dir/f':
        r.a.put('/later/' + key)
    r.a.put('/later/itself', x_amz_copy_source='/later/itself', x_amz_metadata_directive='REPLACE')
    set_acl(r, '/later', 'public-read')
    shell(top, 'chmod go= chmod itself dir .')
    r.a.put('/later/new')
    assert public(r, 'later') == ['new', 'plain']


@suite.case
def published_again(r: Rig) -> None:
    """Users of a mount can read what everybody can download."""
    def modes() -> list[int]:
        return [os.stat(f'{top}/{key}').st_mode & 0o777 for key in keys]

    top, keys = r.bucket('again'), ('acl', 'put', 'itself', 'chmod')
    itself = {'x_amz_copy_source': '/again/itself', 'x_amz_metadata_directive': 'REPLACE'}
    set_acl(r, '/again', 'public-read')
    for key in keys:
        r.a.put('/again/' + key, x_amz_acl='private')
    os.chmod(top + '/chmod', 0o600)
    for key in 'acl', 'chmod':
        set_acl(r, '/again/' + key, 'public-read')
    r.a.put('/again/put', x_amz_acl='public-read')
    r.a.put('/again/itself', x_amz_acl='public-read', **itself)
    assert modes() == [0o644, 0o644, 0o644, 0o600]
    set_acl(r, '/again/acl', 'private')
    r.a.put('/again/put')
    r.a.put('/again/itself', **itself)
    assert modes() == [0o640, 0o640, 0o640, 0o600]


@suite.case
def withdrawn_and_deleted(r: Rig) -> None:
    top, keys = r.bucket('deleted'), ['d/rollback', 'http', 'versions']
    for key in keys:
        r.a.put('/deleted/' + key, b'old', x_amz_acl='public-read')
    os.mkdir(top + '/.snapshots/before')
    for key in keys:
        set_acl(r, '/deleted/' + key, 'private')
        r.a.delete('/deleted/' + key)
    r.cluster.tercet('versions', top + '/versions', '--restore=before')
    assert r.gateways[0].request('POST', '/files/s3/deleted/http?version=before')[0] == 201
    assert 'd/rollback was deleted, and returns without' in r.cluster.tercet('snapshot', 'restore', top, 'before').stdout
    assert r.b.keys('deleted') == keys and not public(r, 'deleted')


@suite.case
def restored_by_a_user(r: Rig) -> None:
    os.chmod(r.cluster.dir, 0o755)
    tercet = shutil.copy(program('tercet'), r.cluster.dir)
    for acl, mode in ('public-read', 0o600), ('private', 0o644):
        top = r.bucket('user-' + acl)
        set_acl(r, '/user-' + acl, acl)
        os.chown(top, 1000, 1000)
        script = ('mkdir d; touch a d/b; mkdir .snapshots/s; echo new >a; chmod go= a d/b d; '
                  '"$0" versions a --restore=s; "$0" snapshot restore . s')
        subprocess.run(['sh', '-ec', script, tercet], cwd=top, user=1000, group=1000, umask=0o022, check=True, timeout=120)
        assert {os.stat(f'{top}/{name}').st_mode & 0o666 for name in ('a', 'd', 'd/b')} == {mode}


@suite.case
def moved_and_linked(r: Rig) -> None:
    top = r.bucket('moved')
    set_acl(r, '/moved', 'public-read')
    shell(top, 'touch first moved plain; ln first link; mkdir .snapshots/before; mkdir -m 700 closed; mv moved closed')
    for key in 'link', 'moved':
        r.a.put('/moved/' + key, b'new', x_amz_acl='private')
    r.cluster.tercet('snapshot', 'restore', top, 'before')
    assert r.b.get('/moved/link') == r.b.get('/moved/moved') == b'' and public(r, 'moved') == ['plain']


@suite.case
def published_after_the_snapshot(r: Rig) -> None:
    top = r.bucket('opened')
    shell(top, 'mkdir d; touch d/secret; mkdir .snapshots/outer d/.snapshots/inner; rm d/secret')
    for state in 'private', 'unsealed', 'sealed':
        if state == 'unsealed':  # as an older gateway stores it
            os.setxattr(top, SETTING + 'acl', b'public-read')
        elif state == 'sealed':
            set_acl(r, '/opened', 'public-read')
        for target in (top, 'outer'), (top + '/d', 'inner'):
            output = r.cluster.tercet('snapshot', 'restore', '--dry-run', *target).stdout
            assert (output.count('can publish'), output.count('is withheld')) == (state == 'unsealed', state == 'sealed'), output


@suite.case
def withheld_from_a_snapshot(r: Rig) -> None:
    os.chmod(r.cluster.dir, 0o755)
    tercet, keys = shutil.copy(program('tercet'), r.cluster.dir), ['d/rollback', 'http', 'moved', 'replaced', 'versions']
    for kind in 'acl', 'policy':
        bucket = 'withheld-' + kind
        top = r.bucket(bucket)
        for key in 'kept', *keys[1:]:
            r.a.put(f'/{bucket}/{key}', b'secret', content_type='text/x-old')
        shell(top, 'mkdir d; echo secret >d/rollback; chown -R 1000:1000 .; mkdir .snapshots/before; rm -r d http versions; '
                   'mkdir -m 700 closed; chown 1000 closed; mv moved closed')
        r.a.put(f'/{bucket}/replaced', b'harmless')
        grant(r, bucket, kind)
        assert http_withholds(r, f'{bucket}/http?version=before')
        output = subprocess.run(['sh', '-ec', '"$0" versions versions --restore=before; "$0" snapshot restore . before', tercet], cwd=top,
                                user=1000, group=1000, check=True, timeout=120, stdout=subprocess.PIPE, stderr=subprocess.STDOUT).stdout
        assert output.count(b'is withheld') == 4 and public(r, bucket) == ['kept'], output
        assert r.b.keys(bucket) == sorted(['kept', *keys]) and r.b.head(f'/{bucket}/versions')['Content-Type'] == 'text/x-old'
        assert json.loads(r.cluster.tercet('snapshot', 'restore', '--json', top, 'before').stdout)['restored'] == 0
        check_withheld(r, bucket, kind, ['kept'], keys)
        shell(top, 'mkdir .snapshots/after; echo newer >http')
        assert 'is withheld' not in r.cluster.tercet('snapshot', 'restore', top, 'after').stdout and 'http' in public(r, bucket)
        shell(top, 'chmod o= http; rm http')  # A policy ignores modes.
        output = r.cluster.tercet('snapshot', 'restore', top, 'after').stdout
        assert ('is withheld' in output, 'http' in public(r, bucket)) == (kind == 'acl', kind == 'policy'), output


@suite.case
def withheld_from_the_trash(r: Rig) -> None:
    keys = ['cli', 'http', 'tree/d/f', 'versions']
    for kind in 'acl', 'policy':
        bucket = 'trash-' + kind
        top = r.bucket(bucket)
        for key in *keys, 'later':
            r.a.put(f'/{bucket}/{key}', b'secret')
        shell(top, 'rm -r cli http tree versions')
        grant(r, bucket, kind)
        r.a.delete(f'/{bucket}/later')
        assert [withholds(r, 'trash', 'restore', f'{top}/{name}') for name in ('cli', 'later', 'tree')] == [True, False, True]
        assert http_withholds(r, f'{bucket}/http?restore')
        when = json.loads(r.cluster.tercet('versions', '--json', top + '/versions').stdout)[0]['when']
        assert withholds(r, 'versions', top + '/versions', time.strftime('--restore=%Y-%m-%d %H:%M:%S', time.gmtime(when)))
        r.a.put(f'/{bucket}/tree/d/new')
        check_withheld(r, bucket, kind, ['later', 'tree/d/new'], keys)


@suite.case
def withheld_from_the_history(r: Rig) -> None:
    top, keys = r.bucket('history'), ['deleted', 'marker', 'replaced']
    set_versioning(r.a, 'history').expect()
    grant(r, 'history', 'policy')
    put_setting(r.a, '/history', 'publicAccessBlock', BLOCK)  # The end of a block counts as a new grant.
    first = {key: upload_version(r.a, '/history/' + key, b'secret') for key in (*keys, 'later')}
    r.a.put('/history/replaced')
    markers = {key: mark_deleted(r.a, '/history/' + key) for key in keys[:2]}
    r.a.request('DELETE', '/history', query={'publicAccessBlock': ''}).expect(204)
    r.a.delete('/history/later')
    on_version(r.a, 'DELETE', '/history/marker', markers['marker']).expect(204)
    assert [withholds(r, 'versions', f'{top}/{key}', '--restore=' + first[key]) for key in ('deleted', 'later')] == [True, False]
    assert http_withholds(r, 'history/replaced?version_id=' + first['replaced'])
    check_withheld(r, 'history', 'policy', ['later'], keys)


@suite.case
def withheld_from_a_rewind(r: Rig) -> None:
    top = r.bucket('rewound')
    set_versioning(r.a, 'rewound').expect()
    r.a.put('/rewound/d/f', b'secret')
    when = int(time.time())
    wait_until('that second is over', lambda: time.time() > when + 1.1)
    r.a.delete('/rewound/d/f')
    grant(r, 'rewound', 'acl')
    assert withholds(r, 'versions', top, time.strftime('--restore=%Y-%m-%d %H:%M:%S', time.gmtime(when)))
    assert r.b.keys('rewound') == ['d/f'] and not public(r, 'rewound')


@suite.case
def withheld_again(r: Rig) -> None:
    """What came from the trash stays withheld when it is restored from a snapshot that is newer than the grant."""
    top = r.bucket('twice-over')
    keys = [directory + name for directory in ('', 'x/d/') for name in ('copy', 'http', 'rollback', 'versions')]
    shell(top, 'mkdir -p x/d; echo secret | tee >kept ' + ' '.join(keys))
    assert r.gateways[0].request('DELETE', '/files/s3/twice-over/x?recursive')[0] == 204
    shell(top, 'rm ' + ' '.join(keys[:4]))
    grant(r, 'twice-over', 'policy')
    assert http_withholds(r, 'twice-over/x?restore') and withholds(r, 'trash', 'restore', *(f'{top}/{key}' for key in keys[:4]))
    shell(top, 'touch x/d/new; mkdir .snapshots/later; rm kept x/d/new ' + ' '.join(keys))
    for at in '', 'x/d/':
        assert withholds(r, 'versions', f'{top}/{at}versions', '--restore=later')
        assert http_withholds(r, f'twice-over/{at}http?version=later')
        assert r.gateways[0].request('COPY', f'/files/s3/twice-over/.snapshots/later/{at}copy',
                                     Destination=f'/files/s3/twice-over/{at}copy')[0] == 201
    assert not public(r, 'twice-over') and not http_withholds(r, 'twice-over/kept?version=later')
    assert withholds(r, 'snapshot', 'restore', top, 'later')
    check_withheld(r, 'twice-over', 'policy', ['kept', 'x/d/new'], keys)


@suite.case
def withheld_without_its_directory(r: Rig) -> None:
    """A tree that was deleted whole has its absence only in its top directory, but its files keep that when they leave or are cloned."""
    top, keys = r.bucket('inherited'), ['t/d/' + name for name in ('deleted', 'truncated', 'replaced', 'moved', 'sub/f')]
    for key in keys:
        r.a.put('/inherited/' + key, b'secret')
    assert r.gateways[0].request('DELETE', '/files/s3/inherited/t?recursive')[0] == 204
    grant(r, 'inherited', 'policy')
    assert withholds(r, 'trash', 'restore', top + '/t')
    shell(top + '/t/d', 'rm deleted; sleep 2.1; echo harmless >truncated; mv moved sub ../..')
    r.cluster.tercet('trash', 'restore', top + '/t/d/deleted', '--to=' + top)
    r.cluster.tercet('trash', 'restore', top + '/t/d/truncated', '--to=' + top)
    set_versioning(r.a, 'inherited').expect()
    r.a.put('/inherited/t/d/replaced', b'harmless')
    assert withholds(r, 'versions', top + '/t/d/replaced', '--restore=null')
    r.a.put('/inherited/t/d/new')
    shell(top, 'mv t/d/new .')
    assert len(r.b.keys('inherited')) == 7 and public(r, 'inherited') == ['new']


@suite.case
def moved_directories(r: Rig) -> None:
    """A rollback of the directory above the bucket also finds what was moved out of it."""
    top, keys = r.bucket('parent'), ['open/a/d/f', 'open/a/f', 'open/b/f']
    shell(top, 'mkdir -p open/a/d open/b closed; touch open/kept ' + ' '.join(keys))
    shell(r.mount + '/s3', 'mkdir .snapshots/moved .outside; mv parent/open/a parent/closed; mv parent/open/b .outside')
    grant(r, 'parent', 'policy', 'open/*')
    plan, done = (json.loads(r.cluster.tercet('snapshot', 'restore', '--json', *options, r.mount + '/s3', 'moved').stdout)
                  for options in (['--dry-run'], []))
    assert plan['moved'] == done['moved'] == len(keys), (plan['moved'], done['moved'])
    assert public(r, 'parent') == ['open/kept']
    grant(r, 'parent', 'policy', 'open/*')
    assert public(r, 'parent') == [*keys, 'open/kept']
    os.rmdir(r.mount + '/s3/.snapshots/moved')


@suite.case
def full_quota(r: Rig) -> None:
    """A version that has to be made private is not put in place, which would publish it for a moment."""
    top, old, new = r.bucket('full'), bytes(100000), b'x' * 100000
    acls = {'kept': ('public-read', 'public-read'), 'revoked': ('public-read', 'private'), 'withheld': ('', '')}
    for key, (acl, _) in acls.items():
        r.a.put('/full/' + key, old, x_amz_acl=acl)
    os.mkdir(top + '/.snapshots/before')
    for key, (_, acl) in acls.items():
        r.a.put('/full/' + key, new, x_amz_acl=acl)
    grant(r, 'full', 'acl')
    r.cluster.tercet('quota', 'set', top, '--bytes=310000')
    for key in 'revoked', 'withheld':
        assert r.cluster.tercet('versions', f'{top}/{key}', '--restore=before', check=False).returncode == 1
    result = r.cluster.tercet('snapshot', 'restore', top, 'before', check=False)
    assert result.returncode == 1 and result.stdout.count('needs space for both') == 2, result
    assert [r.b.get('/full/' + key) for key in acls] == [old, new, new]


@suite.case
def temporary_names(r: Rig) -> None:
    shell(r.bucket('temporary'), 'touch plain .tercet-restore-0123456789abcdef .tercet-restored-0123456789abcdef')
    grant(r, 'temporary', 'policy')
    assert len(r.b.keys('temporary')) == 3 and public(r, 'temporary') == ['plain']


@suite.case
def sealed_later(r: Rig) -> None:
    """An older grant counts from when a gateway seals it, and that publishes nothing."""
    top = r.bucket('older')
    shell(top, 'echo secret | tee >kept marked snapshot trash; mkdir .snapshots/before; rm snapshot trash')
    os.setxattr(top + '/marked', 'user.tercet.s3', b'acl: withheld 1\n')
    os.setxattr(top, SETTING + 'acl', b'public-read')
    S3Gateway(r.cluster).start_serving(r.key)
    wait_until('the ACL is sealed', lambda: not may_fail_with(errno.ENODATA, os.getxattr, top, SETTING + 'seal.acl'))
    assert withholds(r, 'trash', 'restore', top + '/trash') and withholds(r, 'versions', top + '/snapshot', '--restore=before')
    check_withheld(r, 'older', 'acl', ['kept'], ['marked', 'snapshot', 'trash'])


def withholds(r: Rig, *command: str) -> bool:
    return 'ACL or policy again to publish it' in r.cluster.tercet(*command).stdout


def http_withholds(r: Rig, target: str) -> bool:
    status, _, body = r.gateways[0].request('POST', '/files/s3/' + target)
    assert status in (200, 201, 204), (status, body)
    return 'withheld' in json.loads(body or '{}')


def check_withheld(r: Rig, bucket: str, kind: str, readable: list[str], withheld: list[str]) -> None:
    """Only a new upload, an object's own ACL or a repeated grant publishes the objects."""
    assert public(r, bucket) == readable, (bucket, public(r, bucket))
    copied, uploaded, published = (f'/{bucket}/{key}' for key in withheld[:3])
    assert b'AllUsers' not in r.b.request('GET', copied, query={'acl': ''}).expect().body
    r.a.put(copied, x_amz_copy_source=copied, x_amz_metadata_directive='REPLACE', x_amz_tagging_directive='REPLACE')
    r.a.put(uploaded, b'new')
    set_acl(r, published, 'public-read')
    assert public(r, bucket) == sorted(readable + withheld[1:3])
    grant(r, bucket, kind)
    assert public(r, bucket) == sorted(readable + withheld)


@suite.case
def deleted_repeatedly(r: Rig) -> None:
    top = r.bucket('markers')
    set_versioning(r.a, 'markers').expect()
    for key, acl, markers in ('open', 'public-read', 2), ('twice', 'private', 2), ('often', 'private', 33):
        first = upload_version(r.a, '/markers/' + key, b'old', x_amz_acl='public-read')
        r.a.put('/markers/' + key, b'newer', x_amz_acl=acl)
        for _ in range(markers):
            r.a.delete('/markers/' + key)
        r.cluster.tercet('versions', f'{top}/{key}', '--restore=' + first)
    assert public(r, 'markers') == ['open']


@suite.case
def refused_requests(r: Rig) -> None:
    def state() -> dict[str, object]:
        paths = [os.path.join(parent, name) for parent, dirs, files in os.walk(r.mount + '/s3') for name in dirs + files]
        return {p: (os.stat(p).st_ino, os.stat(p).st_mode, {name: os.getxattr(p, name) for name in os.listxattr(p)})
                for p in paths if '/s3/refused' in p}

    top, worm, acl = r.bucket('refused'), r.bucket('refused-worm'), {'x_amz_acl': 'public-read'}
    r.a.put('/refused-lock', x_amz_bucket_object_lock_enabled='true')
    r.bucket('refused-quota')
    r.a.put('/refused/f')
    r.a.put('/refused/deleted', bytes(200000))     # The space of the trash is not available to a quota.
    r.a.request('DELETE', '/refused/deleted').expect(204)
    shell(r.mount + '/s3', 'mkdir -p refused-lock/d/e refused-quota/d/e')
    r.cluster.tercet('quota', 'set', top + '-quota', '--bytes=1K')
    set_acl(r, '/refused-worm', 'public-read')
    r.a.put('/refused-worm/f')
    r.cluster.tercet('lock', 'set', worm, '--keep=1d')
    r.cluster.tercet('lock', 'hold', worm + '/f')
    before = state()
    for method, path, body, query, headers in (
            ('PUT', '/refused/missing', b'', {'acl': ''}, acl),
            ('PUT', '/refused/f', b'', {}, {**acl, 'if_none_match': '*'}),
            ('PUT', '/refused/d/f', b'x', {}, {**acl, 'content_md5': '1B2M2Y8AsgTpgAmY7PhCfg=='}),
            ('PUT', '/refused/g', b'', {}, {**acl, 'x_amz_copy_source': '/refused/missing'}),
            ('POST', '/refused/g', b'', {'uploads': ''}, {**acl, 'x_amz_checksum_type': 'COMPOSITE'}),
            ('PUT', '/refused-worm/f', b'', {},
             {'x_amz_acl': 'private', 'x_amz_copy_source': '/refused-worm/f', 'x_amz_metadata_directive': 'REPLACE', 'x_amz_meta_a': 'b'}),
            ('PUT', '/refused-lock/d', b'', {},
             {'x_amz_object_lock_mode': 'COMPLIANCE', 'x_amz_object_lock_retain_until_date': '2100-01-01T00:00:00Z'}),
            ('PUT', '/refused-quota/d', bytes(100000), {}, {})):
        response = r.a.request(method, path, body, query, **headers)
        assert response.status >= 400 and state() == before, (path, headers, response.body)
    url, _, headers = r.a.prepare('PUT', '/refused-quota/d', form='UNSIGNED-PAYLOAD')
    r.a.send('PUT', url, iter([bytes(100000)]), headers).expect(403, 'QuotaExceeded')     # Its length is not announced.
    assert state() == before


CASES = [
    refused_requests,
    copied_buckets,
    older_copies,
    concurrent_policies,
    lost_attributes,
    closed_bucket_directory,
    released_settings,
    rollback,
    previous_versions,
    default_acl,
    restricted_later,
    published_again,
    withdrawn_and_deleted,
    restored_by_a_user,
    moved_and_linked,
    published_after_the_snapshot,
    withheld_from_a_snapshot,
    withheld_from_the_trash,
    withheld_from_the_history,
    withheld_from_a_rewind,
    withheld_again,
    withheld_without_its_directory,
    moved_directories,
    full_quota,
    temporary_names,
    sealed_later,
    deleted_repeatedly,
]


def main() -> None:
    need_fuse()
    need_root('trusted extended attributes')
    with Cluster(1, 3, cluster_conf='pg_count=16') as c:
        rig = Rig(c.start(), PUBLIC_DIR)
        for case in suite.chosen(*CASES):
            print(case.__name__, flush=True)
            case(rig)


if __name__ == '__main__':
    main()
