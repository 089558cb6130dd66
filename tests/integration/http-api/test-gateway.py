#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests the gateway's basic file access on a real cluster, using curl.

It covers unusual file names, all sizes, ranges, preconditions, aborted uploads, the death of a storage node, directory listings, the status
document, and requests that must be refused.
"""
import hashlib, os, random, shutil, signal, socket, subprocess, sys, time
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import quote

import suite
from cluster import Cluster, need_fuse, program, sh, skip_part, wait_until
from gateway import MIB, Gateway, send_last

suite.declare('sanitized ram')


@suite.case
def names(g):
    odd = [b'with space', b'100%', b'a#b', b'what?', b'a+b', b'\xff\xfe.bin', b'n' * 255, 'ü日本'.encode(), b'"<img src=x>', b'a%2Fb', b'...']
    for n in odd:
        path = '/files/odd/' + quote(n, safe='')
        assert g.put(path, n) == 201, n
        assert g.put(path, n + n) == 204, n
        status, headers, body = g.curl(path)
        assert (status, body) == (200, n + n), n
        assert headers['x-content-type-options'] == 'nosniff' and headers['content-security-policy'] == "sandbox; default-src 'none'"
    entries = g.json('/files/odd/')['entries']
    assert sorted(e['href'] for e in entries) == sorted('/files/odd/' + quote(n, safe='') for n in odd), entries
    for e in entries:
        assert g.curl(e['href'], '-X', 'DELETE')[0] == 204, e
    assert g.json('/files/odd/')['entries'] == []
    for bad in ('/files/a/../b', '/files/%2e%2e', '/files/a%2Fb', '/files/a%00b', '/files/%zz', '/files/' + 'n' * 256):
        assert g.curl(bad)[0] == 400, bad
        assert g.put(bad, b'x') == 400, bad


@suite.case
def sizes(g):
    rnd = random.Random(1)
    for size in (0, 1, 4096, MIB - 1, MIB, MIB + 1, 9 * MIB + 7):
        data = rnd.randbytes(size)
        assert g.put('/files/sizes/%d' % size, data) == 201, size
        status, headers, body = g.curl('/files/sizes/%d' % size)
        assert status == 200 and body == data and int(headers['content-length']) == size, size
        # without a length
        assert g.curl('/files/sizes/%d' % size, '-T', '-', data=data[::-1])[0] == 204, size
        assert g.curl('/files/sizes/%d' % size)[2] == data[::-1], size
    assert g.put('/files/sizes/expect', b'x' * 2000, '-H', 'Expect: 100-continue') == 201


@suite.case
def ranges(g):
    data = random.Random(2).randbytes(3 * MIB)
    assert g.put('/files/r.txt', data) == 201
    for spec, part in (('0-0', data[:1]), ('5-9', data[5:10]), ('-7', data[-7:]), ('%d-' % (2 * MIB), data[2 * MIB:]),
                       ('10-99999999', data[10:])):
        status, headers, body = g.curl('/files/r.txt', '-H', 'Range: bytes=' + spec)
        assert status == 206 and body == part, spec
        assert headers['content-range'].endswith('/%d' % len(data))
    assert g.curl('/files/r.txt', '-H', 'Range: bytes=%d-' % len(data))[0] == 416
    status, headers, body = g.curl('/files/r.txt', '-H', 'Range: bytes=0-1,4-5')
    assert status == 200 and body == data
    tag = headers['etag']
    assert 'content-disposition' not in headers
    assert g.curl('/files/r.txt', '-H', 'If-None-Match: ' + tag)[::2] == (304, b'')
    assert g.curl('/files/r.txt', '-H', 'If-Modified-Since: ' + headers['last-modified'])[0] == 304
    assert g.curl('/files/r.txt', '-H', 'If-Range: ' + tag, '-H', 'Range: bytes=0-1')[0] == 206
    assert g.curl('/files/r.txt', '-I')[1]['content-length'] == str(len(data))
    assert g.put('/files/r.txt', b'', '-H', 'If-None-Match: *') == 412
    assert g.put('/files/r.txt', b'', '-H', 'If-Match: "other"') == 412
    assert g.put('/files/r.txt', b'new', '-H', 'If-Match: ' + tag) == 204
    assert g.curl('/files/r.txt', '-H', 'If-Range: ' + tag, '-H', 'Range: bytes=0-1')[0] == 200
    assert g.put('/files/r.txt', b'', '-H', 'Content-Range: bytes 0-0/9') == 400
    assert g.put('/files/page.svg', b'<svg/>') == 201
    assert g.curl('/files/page.svg')[1]['content-disposition'] == 'attachment'


@suite.case
def downloads(g, directory):
    """Programs that go on where a download broke off, and one that looks first."""
    data = random.Random(7).randbytes(2 * MIB)
    assert g.put('/files/half%20done', data) == 201
    path = os.path.join(directory, 'half done')
    for line in ('curl -sS -C - -o "%s" %s', 'wget -q -c -O "%s" %s', 'curl -sS -z "%s" -o /dev/null -w "%%{http_code}" %s | grep -x 304'):
        if line.startswith('wget') and not shutil.which('wget'):
            skip_part('wget is not installed')
            continue
        if 'grep' not in line:
            with open(path, 'wb') as f:
                f.write(data[:700000])
        sh(line % (path, g.url + '/files/half%20done'))
        with open(path, 'rb') as f:
            assert f.read() == data, line


@suite.case_after('sizes')
def refused_at_once(g):
    """Before the client is told to continue: it need not send the body."""
    for path, status in (('/files/sizes', b'409'), ('/files/a%2Fb', b'400')):
        with socket.create_connection(('127.0.0.1', g.port)) as s:
            s.settimeout(60)
            s.sendall(b'PUT %s HTTP/1.1\r\nHost: localhost\r\nExpect: 100-continue\r\nContent-Length: 9000000\r\n\r\n' % path.encode())
            assert s.recv(1000).startswith(b'HTTP/1.1 ' + status), path


@suite.case
def directories(g):
    for i in range(3):
        assert g.put('/files/d/e/%d' % i, b'x') == 201
    assert g.curl('/files/d', '-X', 'DELETE')[0] == 409
    assert g.curl('/files/d/e/0/', '-X', 'DELETE')[0] == 409
    assert g.put('/files/d/e', b'x') == 409
    assert g.put('/files/d/e/0/below', b'x') == 409
    assert g.curl('/files/none')[0] == 404
    assert g.curl('/files/d/e/?after=x')[0] == 400
    assert '.tercet' not in [e['name'] for e in g.json('/files/')['entries']]
    assert g.curl('/files/.tercet/')[0] == 403
    assert g.put('/files/.tercet/x', b'x') == 403


@suite.case
def pages(g):
    """More names than a page has."""
    with ThreadPoolExecutor(16) as pool:
        assert g.ask('MKCOL', '/files/many') == 201
        assert set(pool.map(lambda i: g.ask('MKCOL', '/files/many/%d' % i), range(1100))) == {201}
    seen, after = [], ''
    while after is not None:
        page = g.json('/files/many/' + after)
        assert len(page['entries']) <= 1000
        seen += [e['name'] for e in page['entries']]
        after = page['next'] and '?after=' + page['next']
    assert sorted(map(int, seen)) == list(range(1100))


@suite.case
def owners(g, mount):
    """Others may do with a file what they could before, and with a new one what its directory says."""
    d = mount.path + '/owned'
    os.mkdir(d)
    os.chown(d, 1000, 1001)
    os.chmod(d, 0o750)
    assert g.put('/files/owned/new', b'x') == 201
    s = os.stat(d + '/new')
    assert (s.st_mode & 0o7777, s.st_uid, s.st_gid) == (0o640, 1000, 1001), s
    os.chmod(d + '/new', 0o604)
    os.chown(d + '/new', 5, 6)
    assert g.put('/files/owned/new', b'y') == 204
    s = os.stat(d + '/new')
    assert (s.st_mode & 0o7777, s.st_uid, s.st_gid) == (0o604, 5, 6), s
    acl = 'user::rw-,user:7:rw-,group::---,mask::rw-,other::---'
    sh('setfacl --set %s %s/new' % (acl, d))
    before = sh('getfacl -cpn %s/new' % d)
    assert g.put('/files/owned/new', b'z') == 204
    assert sh('getfacl -cpn %s/new' % d) == before
    sh('setfacl -d --set user::rwx,user:7:rwx,group::---,mask::rwx,other::--- %s' % d)
    assert g.put('/files/owned/inherits', b'z') == 201
    with open(d + '/made here', 'w'):
        pass
    assert sh('getfacl -cpn %s/inherits' % d) == sh('getfacl -cpn "%s/made here"' % d)


@suite.case
def at_once(g):
    """Of many who write one name, one makes it."""
    for more, others in (((), 204), (('-H', 'If-None-Match: *'), 412)):
        with ThreadPoolExecutor(12) as pool:
            answers = list(pool.map(lambda i: g.put('/files/new/%d/one' % others, b'%x' % i * 5000, *more), range(12)))
        assert sorted(answers) == [201] + 11 * [others], answers
        body = g.curl('/files/new/%d/one' % others)[2]
        assert len(body) == 5000 and len(set(body)) == 1


def hidden(mount):
    return os.listdir(mount.path + '/.tercet/upload')


@suite.case
def vanishing(g, mount):
    for first, last in ((3000000, 0), (1000, 1000)):
        with socket.create_connection(('127.0.0.1', g.port)) as s:
            s.sendall(b'PUT /files/new/half HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9000000\r\n\r\n' + b'x' * first)
            wait_until('an upload under way', lambda: hidden(mount))
            assert g.curl('/files/new/half')[0] == 404
            send_last(s, b'x' * last)
        wait_until('the hidden file is removed', lambda: hidden(mount) == [])
        assert not os.path.exists(mount.path + '/new')


@suite.case
def refusals(g, cluster):
    assert g.curl('/files/', '-H', 'Host: evil.example')[0] == 421
    assert g.curl('/files/', '-H', 'Host: localhost:%d' % g.port)[0] == 200
    for header in ('Origin: http://evil.example', 'Sec-Fetch-Site: cross-site', 'Origin: null'):
        assert g.put('/files/x', b'x', '-H', header) == 403, header
        assert g.curl('/files/x', '-X', 'DELETE', '-H', header)[0] == 403, header
    assert g.curl('/files/x')[0] == 404
    assert g.put('/files/x', b'x', '-H', 'Origin: http://evil.example', '-H', 'X-Tercet: 1') == 201
    assert g.put('/files/x', b'x', '-H', 'Origin: ' + g.url, '-H', 'Sec-Fetch-Site: same-origin') == 204
    assert g.curl('/files/x', '-X', 'POST')[0] == 405
    assert g.curl('/nothing')[0] == 404
    for listen in ('0.0.0.0:7480', '[::]:7480', 'nonsense'):
        p = subprocess.run([program('tercet-gateway'), '--config=' + cluster.conf, '--listen=' + listen], capture_output=True, text=True,
                           timeout=20)
        assert p.returncode == 2 and len(p.stderr.splitlines()) == 1, (listen, p)


def same_shape(a, b):
    if isinstance(a, dict) and isinstance(b, dict):
        return a.keys() == b.keys() and all(same_shape(a[k], b[k]) for k in a)
    return type(a) is type(b)


@suite.case
def state(g, cluster):
    wait_until('health', lambda: g.curl('/health')[0] == 200)
    assert same_shape(g.json('/api/v1/status'), cluster.status())
    status, headers, body = g.curl('/')
    assert status == 200 and b'<title>Tercet</title>' in body and "default-src 'none'" in headers['content-security-policy']
    for path in ('/page.js', '/page.css', '/icon.svg'):
        assert g.curl(path)[0] == 200


@suite.case
def store_dies(g, cluster):
    """In the middle of an upload, at a pace: no error, and all of it is there."""
    data = random.Random(3).randbytes(12 * MIB)
    with socket.create_connection(('127.0.0.1', g.port)) as s:
        s.settimeout(60)
        s.sendall(b'PUT /files/survives HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: %d\r\n\r\n' % len(data))
        s.sendall(data[:5 * MIB])
        cluster.daemons['storage-2'].kill()
        s.sendall(data[5 * MIB:])
        assert s.recv(1000).startswith(b'HTTP/1.1 201'), 'upload with a dead store'
    assert hashlib.sha256(g.curl('/files/survives')[2]).digest() == hashlib.sha256(data).digest()
    wait_until('the problem is told', lambda: any('storage node 2' in p['what'] for p in g.json('/api/v1/status')['problems']))
    assert g.curl('/health')[0] == 200


@suite.case
def stops_during_queries(g, c):
    """The gateway is stopped while two queries wait for a metadata server. Under AddressSanitizer, abandoning them is a leak."""
    follower = c.daemons['meta-2' if c.status()['leader'] == 1 else 'meta-1']
    follower.signal(signal.SIGSTOP)
    time.sleep(1.1)  # earlier answers are reused for a second
    with socket.create_connection(('127.0.0.1', g.port)) as a, socket.create_connection(('127.0.0.1', g.port)) as b:
        a.sendall(b'GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n')
        b.sendall(b'GET /api/v1/status HTTP/1.1\r\nHost: localhost\r\n\r\n')
        assert g.curl('/files/')[0] == 200
        assert g.stop() == 0
    follower.signal(signal.SIGCONT)


def main():
    need_fuse()
    with Cluster() as c:
        c.start()
        g = Gateway(c)
        g.start()
        wait_until('files are served', lambda: g.curl('/files/')[0] == 200)
        c.wait_healthy()
        mount = c.mount()
        for what, args in suite.chosen((state, (g, c)), (names, (g,)), (sizes, (g,)), (ranges, (g,)), (downloads, (g, c.dir)),
                                       (refused_at_once, (g,)), (directories, (g,)), (pages, (g,)), (owners, (g, mount)),
                                       (vanishing, (g, mount)), (at_once, (g,)), (refusals, (g, c)), (store_dies, (g, c))):
            began = time.monotonic()
            what(*args)
            print('%s: ok (%.1f s)' % (what.__name__, time.monotonic() - began), flush=True)
        assert hidden(mount) == []
        mount.umount()
        stops_during_queries(g, c)
    return 0


sys.exit(main())
