#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""If-Match and If-Unmodified-Since are atomic with the change that they guard, across two gateways and against a mount."""
import base64, email.utils, os, threading
from concurrent.futures import ThreadPoolExecutor

import suite
from cluster import Cluster, need_fuse, read, wait_until, write
from gateway import Gateway

suite.declare('ram')

RACERS, ROUNDS = 8, 4
TUS = {'Tus_Resumable': '1.0.0'}
PART = {'Content_Type': 'application/offset+octet-stream', **TUS}
LONG_AGO = 1000000000
LONG_AGO_DATE = email.utils.formatdate(LONG_AGO, usegmt=True)


def etag(g, path):
    return g.request('HEAD', path)[1]['ETag']


def content(g, path):
    status, _, body = g.request('GET', path)
    return body if status == 200 else status


def race(gateways, send):
    """Call send(gateway, i) from all racers at once. Returns the one that succeeded; every other must have been refused."""
    barrier = threading.Barrier(RACERS)

    def racer(i):
        barrier.wait(60)
        return send(gateways[i % len(gateways)], i)
    with ThreadPoolExecutor(RACERS) as pool:
        statuses = list(pool.map(racer, range(RACERS)))
    winners = [i for i, status in enumerate(statuses) if status in (201, 204)]
    assert len(winners) == 1 and set(statuses) <= {201, 204, 404, 412}, (send.__name__, statuses)
    return winners[0]


def tus_begin(g, path, length, **headers):
    status, answer, _ = g.request('POST', '/uploads', Upload_Length=str(length),
                                  Upload_Metadata='path ' + base64.b64encode(path.encode()).decode(), **TUS, **headers)
    return status, answer['Location']


def put(g, i, **condition):
    return g.ask('PUT', '/files/f', b'%d' % i, **condition)


def form(g, i, **condition):
    body = b'--b\r\nContent-Disposition: form-data; name="file"; filename="f"\r\n\r\n%d\r\n--b--\r\n' % i
    return g.ask('POST', '/files/', body, Content_Type='multipart/form-data; boundary=b', **condition)


def tus(g, i, **condition):
    status, location = tus_begin(g, 'f', 1, **condition)
    return g.ask('PATCH', location, b'%d' % i, Upload_Offset='0', **PART) if status == 201 else status


@suite.case
def uploads(gateways, ways=(put, form, tus)):
    g = gateways[0]
    for way in ways:
        for n in range(ROUNDS):
            assert g.ask('PUT', '/files/f', b'old', X_OC_Mtime=str(LONG_AGO)) in (201, 204)
            condition = {'If_Match': etag(g, '/files/f')} if n % 2 else {'If_Unmodified_Since': LONG_AGO_DATE}
            winner = race(gateways, lambda via, i: way(via, i, **condition))
            assert content(g, '/files/f') == b'%d' % winner, way.__name__


@suite.case
def put_against_delete_and_move(gateways):
    g = gateways[0]

    def put_delete_or_move(via, i):
        if i < 4:
            return put(via, i, If_Match=tag)
        return via.ask('DELETE' if i < 6 else 'MOVE', '/files/f', If_Match=tag, Destination='/files/moved')
    for _ in range(3 * ROUNDS):
        assert g.ask('PUT', '/files/f', b'old') in (201, 204) and g.ask('DELETE', '/files/moved') in (204, 404)
        tag = etag(g, '/files/f')
        winner = race(gateways, put_delete_or_move)
        assert content(g, '/files/f') == (b'%d' % winner if winner < 4 else 404)
        assert content(g, '/files/moved') == (b'old' if winner >= 6 else 404)


@suite.case
def weak_conditions_do_not_exclude_each_other(gateways):
    assert gateways[0].ask('PUT', '/files/f', b'old') in (201, 204)
    for condition in ({'If_Match': '*'}, {'If_Unmodified_Since': 'Fri, 31 Dec 9999 23:59:59 GMT'},
                      {'If_Unmodified_Since': 'Wed, 01 Jan 2200 00:00:00 GMT'}, {'If_None_Match': '"another"'}):
        with ThreadPoolExecutor(RACERS) as pool:
            assert set(pool.map(lambda i: put(gateways[i % 2], i, **condition), range(RACERS))) == {204}, condition


@suite.case
def versions(gateways, mount):
    g = gateways[0]
    os.mkdir(mount + '/v')
    write(mount + '/v/f', 'first')
    os.mkdir(mount + '/v/.snapshots/s')
    for _ in range(ROUNDS):
        assert g.ask('PUT', '/files/v/f', b'second') == 204
        tag = etag(g, '/files/v/f')
        race(gateways, lambda via, i: via.ask('POST', '/files/v/f?version=s', If_Match=tag))
        assert read(mount + '/v/f') == 'first'


@suite.case
def written_in_place(gateways, mount):
    """The upload begins at one gateway, a mount overwrites bytes without syncing them, and the upload ends at the other gateway."""
    write(mount + '/open', 'aaaa')
    with open(mount + '/open', 'r+b', buffering=0) as f:
        status, location = tus_begin(gateways[0], 'open', 4, If_Match=etag(gateways[0], '/files/open'))
        assert status == 201
        f.write(b'bb')
        assert gateways[1].ask('PATCH', location, b'cccc', Upload_Offset='0', **PART) == 412
        assert read(mount + '/open') == 'bbaa'
        assert gateways[0].ask('PUT', '/files/open', b'dddd', If_Match=etag(gateways[0], '/files/open')) == 204
    assert read(mount + '/open') == 'dddd'


@suite.case
def copy_is_of_the_named_version(g, mount):
    """Each write is in place and keeps the size. Whatever the timing, a copy that succeeds has the content that its ETag stood for."""
    for size in (4096, 2 << 20):  # copied, and cloned
        write(mount + '/source', 'a' * size)
        with open(mount + '/source', 'r+b', buffering=0) as f, ThreadPoolExecutor(1) as pool:
            for n in range(ROUNDS):
                before, tag = content(g, '/files/source'), etag(g, '/files/source')
                assert g.ask('COPY', '/files/source', Destination='/files/copy', If_Match=tag) in (201, 204)
                copying = pool.submit(g.ask, 'COPY', '/files/source', Destination='/files/copy', If_Match=tag)
                for _ in range(n + 1):  # vary the moment of the write
                    g.ask('HEAD', '/files/source')
                os.pwrite(f.fileno(), b'%d' % n, 0)
                assert copying.result() in (204, 412) and content(g, '/files/copy') == before


@suite.case
def other_routes(g):
    wrong = {'If_Match': '"other"'}
    assert g.ask('MKCOL', '/files/d', **wrong) == 412 and g.ask('MKCOL', '/files/d', If_None_Match='*') == 201
    assert g.ask('PUT', '/files/d/f', b'kept') == 201 and g.ask('DELETE', '/files/d/f', If_Match=etag(g, '/files/d/f')) == 204
    assert g.ask('POST', '/files/d/f?restore', **wrong) == 412 and g.ask('POST', '/files/d/f?restore', If_None_Match='*') == 201
    for path in ('/files/d/f?sha256', '/files/d/', '/files/d/?archive=tar', '/files/d/?removed'):
        assert g.ask('GET', path, **wrong) == 412 and g.ask('GET', path, If_Match='*') == 200, path
    tag = next(e['etag'] for e in g.json('/files/')['entries'] if e['name'] == 'd')
    assert g.ask('DELETE', '/files/d?recursive', **wrong) == 412 and g.ask('DELETE', '/files/d?recursive', If_Match=tag) == 204


def start_gateways(c):
    gateways = [Gateway(c), Gateway(c)]
    for g in gateways:
        g.start()
    for g in gateways:
        wait_until('a healthy gateway', lambda: g.ask('GET', '/health') == 200, 90)
    return gateways


def main():
    need_fuse()
    with Cluster(1, 3) as c:
        gateways = start_gateways(c.start())
        mount = c.mount().path
        assert gateways[0].ask('PUT', '/files/f', b'old', If_None_Match='*') == 201
        uploads(gateways)
        put_against_delete_and_move(gateways)
        weak_conditions_do_not_exclude_each_other(gateways)
        written_in_place(gateways, mount)
        copy_is_of_the_named_version(gateways[0], mount)
        other_routes(gateways[0])
        versions(gateways, mount)


if __name__ == '__main__':
    main()
