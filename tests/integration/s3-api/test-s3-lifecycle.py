#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests S3 tags and lifecycle rules. Objects expire only at the gateways for which a day lasts one second."""
import email.utils, os, re, time
from urllib.parse import urlencode

import suite
from cluster import Cluster, need_fuse, read_tree, wait_until, write, write_tree
from s3 import Client, Rig, S3Gateway, make_key

suite.declare('sanitized ram')

DAY = 86400
TAGGING, LIFECYCLE = {'tagging': ''}, {'lifecycle': ''}
RULES = 'trusted.tercet.s3.lifecycle'


def tag_list(tags):
    return ''.join('<Tag><Key>%s</Key><Value>%s</Value></Tag>' % pair for pair in tags.items())


def put_tags(client, path, tags):
    return client.request('PUT', path, ('<Tagging><TagSet>%s</TagSet></Tagging>' % tag_list(tags)).encode(), TAGGING)


def tags_of(client, path):
    return {t.findtext('Key'): t.findtext('Value') for t in client.request('GET', path, query=TAGGING).expect().xml.iter('Tag')}


def days(n):
    return '<Expiration><Days>%d</Days></Expiration>' % n


def abort_after(n):
    return '<AbortIncompleteMultipartUpload><DaysAfterInitiation>%d</DaysAfterInitiation></AbortIncompleteMultipartUpload>' % n


def rule(prefix, action, conditions='', status='Enabled', name=''):
    return '<Rule><ID>%s</ID><Filter><And><Prefix>%s</Prefix>%s</And></Filter><Status>%s</Status>%s</Rule>' % (
        name, prefix, conditions, status, action)


def document(*rules):
    return ('<LifecycleConfiguration>%s</LifecycleConfiguration>' % ''.join(rules)).encode()


def put_rules(client, bucket, *rules):
    return client.request('PUT', '/' + bucket, document(*rules), LIFECYCLE)


@suite.case
def object_tags(r):
    top, a, b = r.bucket('tagged'), r.a, r.b
    tags = {'a b': '1+1=2', 'é/:@': '', 'z': '猫'}
    etag = a.put('/tagged/f', b'data', x_amz_tagging=urlencode(tags))
    before = b.head('/tagged/f')
    assert tags_of(b, '/tagged/f') == tags and before['x-amz-tagging-count'] == '3'
    largest = {'%d' % i + '猫' * 127: '猫' * 256 for i in range(10)}
    put_tags(a, '/tagged/f', largest).expect()
    after = b.request('GET', '/tagged/f').expect().headers
    assert tags_of(b, '/tagged/f') == largest and after['x-amz-tagging-count'] == '10'
    assert (after['ETag'], after['Last-Modified']) == (etag, before['Last-Modified'])

    for bad in {**largest, 'x': ''}, {'k' * 129: ''}, {'k': 'v' * 257}, {'aws:k': ''}:
        put_tags(a, '/tagged/f', bad).expect(400, 'InvalidTag')
    a.request('PUT', '/tagged/f', b'lost', x_amz_tagging='k=1&k=2').expect(400, 'InvalidTag')
    a.request('PUT', '/tagged/f', b'lost', x_amz_tagging='k=%zz').expect(400, 'InvalidArgument')
    a.request('PUT', '/tagged/f', b'', TAGGING).expect(400, 'MalformedXML')
    put_tags(Client(r.gateways[0], r.reader), '/tagged/f', {}).expect(403, 'AccessDenied')
    put_tags(a, '/tagged/missing', tags).expect(404, 'NoSuchKey')
    assert tags_of(b, '/tagged/f') == largest and b.get('/tagged/f') == b'data'

    put_tags(a, '/tagged/f', tags).expect()
    replace = {'x_amz_tagging_directive': 'REPLACE', 'x_amz_tagging': 'new=1'}
    for key, headers, expected in (('copy', {'x_amz_tagging': 'ignored=1'}, tags), ('copy', replace, {'new': '1'}),
                                   ('copy', {'x_amz_tagging_directive': 'REPLACE'}, {}),
                                   ('f', {'x_amz_metadata_directive': 'REPLACE'}, tags),
                                   ('f', {'x_amz_metadata_directive': 'REPLACE', **replace}, {'new': '1'})):
        a.request('PUT', '/tagged/' + key, x_amz_copy_source='/tagged/f', **headers).expect()
        assert tags_of(b, '/tagged/' + key) == expected, (key, headers)
    a.request('PUT', '/tagged/copy', x_amz_copy_source='/tagged/f', x_amz_tagging_directive='MERGE').expect(400, 'InvalidArgument')

    upload = a.create_upload('/tagged/parts', x_amz_tagging='k=v')
    b.complete('/tagged/parts', upload, {1: a.put_part('/tagged/parts', upload, 1, b'part')}).expect()
    assert tags_of(a, '/tagged/parts') == {'k': 'v'}
    a.request('DELETE', '/tagged/parts', query=TAGGING).expect(204)
    assert tags_of(b, '/tagged/parts') == {} and 'x-amz-tagging-count' not in b.head('/tagged/parts')

    # A write on a mount keeps the tags, and an upload replaces them.
    write(top + '/f', 'changed on a mount')
    assert b.head('/tagged/f')['x-amz-tagging-count'] == '1'
    a.put('/tagged/f', b'new')
    assert tags_of(b, '/tagged/f') == {}
    os.setxattr(top + '/f', 'user.tercet.s3.tags', b'\xff\0')
    assert tags_of(b, '/tagged/f') == {} and b.get('/tagged/f') == b'new'

    a.put('/tagged/dir/', x_amz_tagging='k=v')
    assert tags_of(b, '/tagged/dir/') == {'k': 'v'}
    a.put('/tagged/dir/')
    assert tags_of(b, '/tagged/dir/') == {}
    put_tags(a, '/tagged/dir/', tags).expect()
    a.delete('/tagged/dir/')
    assert not os.path.exists(top + '/dir')


@suite.case
def bucket_tags(r):
    def create(tags):
        body = '<CreateBucketConfiguration><Tags>%s</Tags></CreateBucketConfiguration>' % tag_list(tags)
        return r.a.request('PUT', '/labelled', body.encode())

    create({'': 'v'}).expect(400, 'InvalidTag')
    r.b.request('HEAD', '/labelled').expect(404)
    create({'team': 'web'}).expect()
    r.bucket('labelled')
    assert tags_of(r.b, '/labelled') == {'team': 'web'}
    largest = {'%02d' % i + '猫' * 126: '=' * 256 for i in range(50)}
    put_tags(r.a, '/labelled', largest).expect(200)  # minio-js accepts no other status
    put_tags(r.a, '/labelled', {**largest, 'x': ''}).expect(400, 'InvalidTag')
    assert tags_of(r.b, '/labelled') == largest
    r.a.request('DELETE', '/labelled', query=TAGGING).expect(204)
    r.b.request('GET', '/labelled', query=TAGGING).expect(404, 'NoSuchTagSet')


@suite.case
def configuration(r):
    def stored():
        return [(e.findtext('ID'), e.findtext('.//Prefix')) for e in b.request('GET', '/ruled', query=LIFECYCLE).expect().xml]

    def announces(date, n):
        at = email.utils.parsedate_to_datetime(date).timestamp()
        return at % DAY == 0 and began + n * DAY <= at <= time.time() + (n + 1) * DAY

    def expires(headers):
        return re.fullmatch('expiry-date="(.+)", rule-id="(.+)"', headers['x-amz-expiration']).groups()

    top, a, b, began = r.bucket('ruled'), r.a, r.b, time.time() - 1
    put_rules(a, 'ruled', rule('tmp/', days(30) + abort_after(2)), rule('', days(3), tag_list({'k': 'v'}), name='a "b"')).expect()
    put_rules(a, 'ruled', rule('', '<Transition><Days>1</Days></Transition>' + days(9))).expect(501, 'NotImplemented')
    put_rules(a, 'ruled', rule('', days(1), '<Suffix>.tmp</Suffix>')).expect(400, 'MalformedXML')
    put_rules(a, 'ruled', *[rule('%04d' % i, days(1)) for i in range(1000)]).expect(400, 'MaxMessageLengthExceeded')
    put_rules(Client(r.gateways[0], r.reader), 'ruled', rule('', days(1))).expect(403, 'AccessDenied')
    assert stored() == [('rule-1', 'tmp/'), ('a "b"', '')]
    assert len(b.request('GET', '/ruled', query={**LIFECYCLE, 'withUpdatedAt': 'true'}).expect().xml) == 2  # as mc asks

    date, name = expires(a.request('PUT', '/ruled/tmp/f', b'x').expect().headers)
    assert announces(date, 30) and name == 'rule-1'
    os.utime(top + '/tmp/f', (0, 0))
    assert announces(expires(b.head('/ruled/tmp/f'))[0], 30)
    put_tags(a, '/ruled/tmp/f', {'k': 'v'}).expect()
    for response in b.request('GET', '/ruled/tmp/f'), b.request('PUT', '/ruled/copy', x_amz_copy_source='/ruled/tmp/f'):
        date, name = expires(response.expect().headers)
        assert announces(date, 3) and name == 'a%20%22b%22'
    assert 'x-amz-expiration' not in a.request('PUT', '/ruled/kept', b'x').expect().headers
    created = a.request('POST', '/ruled/tmp/big', query={'uploads': ''}).expect()
    for response in created, b.request('GET', '/ruled/tmp/big', query={'uploadId': created.xml.findtext('UploadId')}):
        assert announces(response.headers['x-amz-abort-date'], 2) and response.headers['x-amz-abort-rule-id'] == 'rule-1'

    # A copy onto itself makes the object new.
    old = os.stat(top + '/tmp/f').st_ino
    a.request('PUT', '/ruled/tmp/f', x_amz_copy_source='/ruled/tmp/f', x_amz_metadata_directive='REPLACE').expect()
    assert os.stat(top + '/tmp/f').st_ino != old and tags_of(b, '/ruled/tmp/f') == {'k': 'v'}

    a.request('DELETE', '/ruled', query=LIFECYCLE).expect(204)
    b.request('GET', '/ruled', query=LIFECYCLE).expect(404, 'NoSuchLifecycleConfiguration')
    assert 'x-amz-expiration' not in b.head('/ruled/tmp/f')


@suite.case
def expiry(r):
    def only_kept():
        return a.keys('aging') == sorted(kept)

    def unfinished():
        return [e.text for e in a.request('GET', '/aging', query={'uploads': ''}).expect().xml.iter('UploadId')]

    top, a, everything = r.bucket('aging'), r.a, document(rule('', days(1)))
    doomed = ['tmp/', 'tmp/a', 'tmp/d/e/f', 'log-1', 'log-old/x', 'sized/3', 'tags/both', 'dated/past']
    kept = ['tmpfile', 'lo', 'sized/1', 'sized/5', 'tags/one', 'tags/none', 'dated/future', 'off/x', 'slow/copied']
    for key in doomed + kept:
        tags = {'tags/both': 'k=v&l=w&m=x', 'tags/one': 'k=v&l=other'}.get(key, '')
        a.put('/aging/' + key, b'x' * (int(key[-1]) if key.startswith('sized') else not key.endswith('/')), x_amz_tagging=tags)
    os.utime(top + '/slow/copied', (0, 0))
    write_tree(top, {'log-many/%d' % i: 'x' for i in range(300)})
    os.symlink('../off', top + '/log-many/link')
    r.cluster.tercet('snapshot', 'create', top, 'before')
    uploads = [a.create_upload('/aging/' + key) for key in ('up/x', 'other')]

    # Rules have no effect in the copy of a mirror, in the directory of a key that only reads, or if they are invalid.
    spared = {'/mirror/tree/bucket': everything, '/viewed/bucket': everything, '/s3/invalid': everything.replace(b'Prefix', b'Suffix')}
    write_tree(r.mount, {'mirror/state/status.json': '{}'})
    make_key(r.cluster, 'standby', '--role=write', '--directory=/mirror/tree')
    make_key(r.cluster, 'viewer', '--directory=/viewed')
    for path, rules in spared.items():
        write_tree(r.mount + path, {'f': 'x'})
        os.setxattr(r.mount + path, RULES, rules)
    write(top + '/log-last', 'x')

    put_rules(a, 'aging', rule('tmp/d/', days(1)), rule('tmp/', days(1)), rule('log-', days(1)), rule('up/', abort_after(1)),
              rule('sized/', days(1), '<ObjectSizeGreaterThan>1</ObjectSizeGreaterThan><ObjectSizeLessThan>5</ObjectSizeLessThan>'),
              rule('tags/', days(1), tag_list({'k': 'v', 'l': 'w'})), rule('off/', days(1), status='Disabled'), rule('slow/', days(DAY)),
              rule('dated/p', '<Expiration><Date>2001-01-01T00:00:00Z</Date></Expiration>'),
              rule('dated/f', '<Expiration><Date>2500-01-01T00:00:00Z</Date></Expiration>'), rule('.snapshots/before/', days(1))).expect()
    sweepers = [S3Gateway(r.cluster, '--s3-lifecycle-day=1').start_serving(r.key) for _ in range(2)]
    wait_until('the objects have expired', lambda: only_kept() and not os.path.exists(top + '/tmp'), 120)
    assert os.listdir(top + '/log-many') == ['link']
    wait_until('only the old upload is aborted', lambda: unfinished() == uploads[1:], 120)
    assert 's3:lifecycle' in r.cluster.tercet('trash', 'list', top).stdout

    # A restored file starts to age again.
    restored = time.time()
    r.cluster.tercet('trash', 'restore', top + '/log-1')
    wait_until('the restored object has expired again', lambda: not os.path.exists(top + '/log-1'), 120)
    assert time.time() >= restored + 1

    assert only_kept() and all(list(read_tree(r.mount + path)) == ['f'] for path in spared)
    assert os.path.exists(top + '/.snapshots/before/tmp/a')
    wait_until('the deletions are counted', lambda: sum(g.metric('lifecycle_expired_total') for g in sweepers) >= len(doomed) + 302)
    assert sum(g.metric('lifecycle_aborted_total') for g in sweepers) == 1
    assert any(g.said('is invalid and has no effect') for g in sweepers)
    for g in sweepers:
        assert g.stop() == 0 and not g.said('cannot apply')


@suite.case
def old_versions(r: Rig) -> None:
    def noncurrent(n: int, more: str = '') -> str:
        return '<NoncurrentVersionExpiration><NoncurrentDays>%d</NoncurrentDays>%s</NoncurrentVersionExpiration>' % (n, more)

    def history() -> dict[str, str]:
        """Each key's sizes, newest first, with a dash for a delete marker."""
        found: dict[str, str] = {}
        for e in a.request('GET', '/history', query={'versions': ''}).expect().xml:
            if e.tag in ('Version', 'DeleteMarker'):
                found[e.findtext('Key')] = found.get(e.findtext('Key'), '') + e.findtext('Size', '-')
        return found

    a = r.a
    a.request('PUT', '/history', x_amz_bucket_object_lock_enabled='true').expect()
    expected = {'old/f': '4', 'old/held': '42', 'two': '432', 'tags': '431', 'sized': '421', 'slow': '-4321', 'current': '-4321',
                'gone/held': '-4', 'other': '4321'}
    for key in *expected, 'gone/d/f':
        for size in range(1, 5):
            hold = {'x_amz_object_lock_legal_hold': 'ON'} if (key, size) in (('old/held', 2), ('gone/held', 4)) else {}
            a.put('/history/' + key, b'x' * size, x_amz_tagging='size=%d' % size, **hold)
    for key in 'slow', 'slow-lone':
        a.delete('/history/' + key)
    put_rules(a, 'history', rule('old/', noncurrent(1)), rule('two', noncurrent(1, '<NewerNoncurrentVersions>2</NewerNoncurrentVersions>')),
              rule('tags', noncurrent(1), tag_list({'size': '2'})), rule('current', days(1)), rule('gone/', days(1) + noncurrent(1)),
              rule('sized', noncurrent(1), '<ObjectSizeGreaterThan>2</ObjectSizeGreaterThan>'),
              rule('slow', noncurrent(DAY) +
                   '<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>')).expect()

    archive = r.bucket('write-once')
    r.cluster.tercet('lock', 'set', archive, '--keep=30d')
    write_tree(archive, {'locked': 'x'})
    r.cluster.tercet('lock', 'file', archive + '/locked')
    write_tree(archive, {'unlocked': 'x'})
    put_rules(a, 'write-once', rule('', days(1))).expect()

    sweeper = S3Gateway(r.cluster, '--s3-lifecycle-day=1').start_serving(r.key)
    wait_until('the versions have expired', lambda: history() == expected and os.listdir(archive) == ['locked'], 120)
    assert sweeper.stop() == 0 and not sweeper.said('cannot apply') and history() == expected


def main():
    need_fuse()
    with Cluster(1, 3, cluster_conf='pg_count=64') as c:
        rig = Rig(c.start())
        for case in suite.chosen(object_tags, bucket_tags, configuration, expiry, old_versions):
            print(case.__name__, flush=True)
            case(rig)


if __name__ == '__main__':
    main()
