#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests file management through the gateway: creating, moving, copying and deleting directories, symbolic links, checksums and the legacy
routes.

The operations also run concurrently, and while servers and gateways are killed.
"""
import hashlib, os, random, shutil, subprocess, sys, tempfile, threading, time
from concurrent.futures import ThreadPoolExecutor

import suite
from cluster import Cluster, need_fuse, program, sh, wait_until
from gateway import MIB, Gateway

suite.declare('ram')

ANN = ('-u', 'ann:secret')


def moved(g, source, destination, *headers, method='MOVE'):
    more = [a for h in headers for a in ('-H', h)]
    return g.curl(source, '-X', method, '-H', 'Destination: ' + destination, *more)[0]


def copied(*args):
    return moved(*args, method='COPY')


@suite.case
def moves(g):
    """MKCOL and MOVE as WebDAV wants them."""
    mkcol = ('-X', 'MKCOL')
    assert [g.curl(p, *mkcol)[0] for p in ('/files/m', '/files/m/a/', '/files/m', '/files/m/no/x')] == [201, 201, 405, 409]
    assert g.curl('/files/m/body', *mkcol, '-d', 'x')[0] == 415
    assert g.put('/files/m/f', b'one') == 201 and g.put('/files/m/a/deep/g', b'two') == 201
    assert g.curl('/files/m/f/x', *mkcol)[0] == 409
    assert moved(g, '/files/m/f', '/files/m/f%20%2B') == 201
    assert moved(g, '/files/m/f%20%2B', g.url + '/files/m/f') == 201
    assert moved(g, '/files/m/f', 'http://localhost:%d/files/m/h' % g.port) == 201
    assert g.curl('/files/m/f')[0] == 404 and g.curl('/files/m/h')[2] == b'one'
    odd = '/files/m/%FF%C3%28' + 'n' * 252  # 255 bytes that are no UTF-8
    assert moved(g, '/files/m/h', odd) == 201 and moved(g, odd, odd + 'n') == 400 and moved(g, odd, '/files/m/h') == 201
    for destination, status in (('http://127.0.0.1:1/files/x', 502), ('http://other.example/files/x', 502), ('/x', 400), ('/filesx', 400),
                                ('x', 400), ('/files/a%2Fb', 400), ('/files/a?b', 400), ('/files/../x', 400), ('/files/', 403),
                                ('/files/.tercet/x', 403),
                                ('/files/m/h', 403), ('/files/m/none/x', 409), ('/files/m/x/', 409), ('/files/m/a', 409)):
        assert moved(g, '/files/m/h', destination) == status, destination
    assert g.curl('/files/m/h', '-X', 'MOVE')[0] == 400
    assert moved(g, '/files/m/none', '/files/m/x') == 404
    assert moved(g, '/files/m/h/', '/files/m/x') == 409
    # what is there
    assert g.put('/files/m/i', b'three') == 201
    assert moved(g, '/files/m/h', '/files/m/i', 'Overwrite: F') == 412
    assert moved(g, '/files/m/h', '/files/m/i', 'Overwrite: x') == 400
    tag = g.curl('/files/m/h')[1]['etag']
    assert moved(g, '/files/m/h', '/files/m/i', 'If-Match: "other"') == 412
    assert moved(g, '/files/m/h', '/files/m/i', 'If-Match: ' + tag) == 204 and g.curl('/files/m/i')[2] == b'one'
    # whole directories, also in the place of one with something in it, and of a file
    assert moved(g, '/files/m/a/', '/files/m/b/') == 201 and g.curl('/files/m/b/deep/g')[2] == b'two'
    assert moved(g, '/files/m/b', '/files/m/b/deep/b') == 403
    assert g.put('/files/m/full/x/y', b'old') == 201
    assert moved(g, '/files/m/b', '/files/m/full') == 409
    assert moved(g, '/files/m/b', '/files/m/full', 'Overwrite: T') == 204
    assert g.curl('/files/m/full/x/')[0] == 404 and g.curl('/files/m/full/deep/g')[2] == b'two'
    assert moved(g, '/files/m/full', '/files/m/i', 'Overwrite: T') == 204 and g.curl('/files/m/i/deep/g')[2] == b'two'
    assert g.put('/files/m/f', b'last') == 201
    assert moved(g, '/files/m/f', '/files/m/i', 'Overwrite: T') == 204 and g.curl('/files/m/i')[2] == b'last'


def trash_empty(mount):
    trash = mount.path + '/.tercet/trash'
    wait_until('the trash is empty', lambda: not os.path.exists(trash) or os.listdir(trash) == [])


@suite.case
def moves_onto_a_link(g, mount):
    """A rename between two links of one file does nothing, but MOVE has to remove its source."""
    assert g.put('/files/linked/one', b'x') == 201
    os.link(mount.path + '/linked/one', mount.path + '/linked/two')
    assert moved(g, '/files/linked/one', '/files/linked/two') == 204 and os.listdir(mount.path + '/linked') == ['two']


@suite.case
def copies(g, mount):
    """A copy is like its source, belongs to the owner of its directory, and needs no more room than it."""
    d = mount.path + '/c'
    os.makedirs(d + '/src/sub/empty')
    os.chmod(d + '/src/sub', 0o710)
    big = random.Random(5).randbytes(9 * MIB + 5)
    for name, data, mode in (('big', big, 0o640), ('run.sh', b'#!/bin/sh', 0o755), ('sub/' + 'n' * 255, b'', 0o600),
                             (b'sub/\xff', b'odd', 0o4777)):
        path = os.path.join(os.fsencode(d), b'src', os.fsencode(name))
        with open(path, 'wb') as f:
            f.write(data)
        os.chmod(path, mode)
    with open(d + '/src/sparse', 'wb') as f:
        f.seek(30 * MIB)
        f.write(b'in the middle')
        f.truncate(60 * MIB)
    os.symlink('sub/../big', d + '/src/link')
    os.mkfifo(d + '/src/fifo')
    os.setxattr(d + '/src/run.sh', 'user.note', b'kept')
    for i in range(66):  # more than are read at once
        os.symlink('x', '%s/src/sub/%d' % (d, i))
    os.mkdir(d + '/to')
    os.chown(d + '/to', 1000, 1001)
    assert copied(g, '/files/c/src/', '/files/c/to/new') == 201
    assert copied(g, '/files/c/src/', '/files/c/to/new', 'Overwrite: F') == 412
    sh('diff -r --no-dereference -x fifo %s/src %s/to/new' % (d, d))

    def listed(top):
        return sh("cd %s; find . -printf '%%p %%M %%l\\n' | sort | cat -v" % top)
    assert listed(d + '/src').replace('-rwsrwxrwx', '-rwxrwxrwx') == listed(d + '/to/new')
    assert set(sh("find %s/to/new -printf '%%U %%G\\n'" % d).split('\n')) <= {'1000 1001', ''}
    assert os.getxattr(d + '/to/new/run.sh', 'user.note') == b'kept'
    os.sync()
    assert os.stat(d + '/to/new/sparse').st_blocks * 512 <= 2 * MIB
    # one file, by way of a link; in the place of another, whose owner and rights stay
    assert copied(g, '/files/c/src/link', '/files/c/one') == 201 and g.curl('/files/c/one')[2] == big
    os.chown(d + '/one', 7, 8)
    os.chmod(d + '/one', 0o604)
    tag = g.curl('/files/c/src/run.sh')[1]['etag']
    assert copied(g, '/files/c/src/run.sh', '/files/c/one', 'If-Match: "other"') == 412
    assert copied(g, '/files/c/src/run.sh', '/files/c/one', 'If-Match: ' + tag) == 204 and g.curl('/files/c/one')[2] == b'#!/bin/sh'
    s = os.stat(d + '/one')
    assert (s.st_mode & 0o7777, s.st_uid, s.st_gid) == (0o604, 7, 8), s
    # directories in the place of others
    assert copied(g, '/files/c/src/sub', '/files/c/to/new') == 409
    assert copied(g, '/files/c/src/sub', '/files/c/to/new', 'Overwrite: T', 'Depth: 0') == 204 and os.listdir(d + '/to/new') == []
    assert copied(g, '/files/c/src/sub', '/files/c/src', 'Overwrite: T') == 403
    assert copied(g, '/files/c/src', '/files/c/src') == 403 and copied(g, '/files/c/none', '/files/c/x') == 404
    for path in ('src', 'to/new', 'to'):
        assert g.curl('/files/c/%s?recursive' % path, '-X', 'DELETE')[0] == 204
    os.makedirs(d + '/small/dir')
    assert copied(g, '/files/c/small', '/files/c/small/dir/inside') == 201 and os.listdir(d + '/small/dir/inside/dir') == []
    os.symlink('..', d + '/top')
    assert copied(g, '/files/c/top', '/files/c/all') == 201 and '.tercet' not in os.listdir(d + '/all')
    # all or nothing
    os.mknod(d + '/small/dir/device', 0o20666, os.makedev(1, 3))
    assert copied(g, '/files/c/small', '/files/c/with%20device') == 409 and not os.path.exists(d + '/with device')
    trash_empty(mount)


@suite.case
def removes(g, mount):
    """A whole directory is gone at once, and soon what was in it."""
    for i in range(3):
        for n in range(9):
            assert g.put('/files/tree/%d/%d/%d' % (i, n % 3, n), b'x') == 201
    os.symlink('..', mount.path + '/tree/1/link')
    assert g.curl('/files/tree/', '-X', 'DELETE')[0] == 409
    assert g.curl('/files/tree/?recursive', '-X', 'DELETE', '-H', 'If-Match: "other"')[0] == 412
    assert g.curl('/files/tree/?recursive', '-X', 'DELETE')[0] == 204
    assert g.curl('/files/tree/')[0] == 404
    trash_empty(mount)
    tag = g.put('/files/once', b'x') and g.curl('/files/once')[1]['etag']
    assert g.curl('/files/once', '-X', 'DELETE', '-H', 'If-Match: "other"')[0] == 412
    assert g.curl('/files/once?recursive', '-X', 'DELETE', '-H', 'If-Match: ' + tag)[0] == 204


@suite.case
def links(g, mount):
    """Relative ones lead on, but not out of the root, nor to Tercet's own directory."""
    assert g.put('/files/l/real/dir/f', b'linked') == 201
    d = mount.path + '/l/'
    for name, target in (('file', 'real/dir/f'), ('dir', 'real/./dir//'), ('twice', 'dir/../dir/f'), ('loop', 'loop'), ('out', '../../etc'),
                         ('absolute', '/etc/passwd'), ('none', 'missing'), ('top', '..'), ('own', '../.tercet'),
                         ('own2', '../l/../.tercet/upload')):
        os.symlink(target, d + name)
    for path, status in (('file', 200), ('dir/f', 200), ('dir/', 200), ('twice', 200), ('top/l/file', 200), ('loop', 404), ('out', 404),
                         ('absolute', 404), ('none', 404), ('own/', 403), ('own2/', 403), ('top/.tercet/', 403), ('file/', 409)):
        got = g.curl('/files/l/' + path)
        assert got[0] == status, (path, got)
        assert status != 200 or path.endswith('/') or got[2] == b'linked'
    assert b'link_outside' in g.curl('/files/l/absolute')[2]
    assert '.tercet' not in [e['name'] for e in g.json('/files/l/top/')['entries']]
    assert g.put('/files/l/dir/new', b'x') == 201 and os.path.exists(d + 'real/dir/new')
    assert moved(g, '/files/l/dir/new', '/files/l/top/.tercet/x') == 403
    assert moved(g, '/files/l/dir/new', '/files/l/own/upload/x') == 403
    assert moved(g, '/files/l/own/upload', '/files/l/x') == 403
    assert g.curl('/files/l/top/.tercet', '-X', 'DELETE')[0] == 403
    assert g.put('/files/l/own/upload/x', b'x') == 403
    # the link itself, not what it leads to
    assert moved(g, '/files/l/dir', '/files/l/moved') == 201 and os.readlink(d + 'moved') == 'real/./dir//'
    assert g.curl('/files/l/moved?recursive', '-X', 'DELETE')[0] == 204 and g.curl('/files/l/real/dir/f')[0] == 200


@suite.case
def types(g, mount):
    """What a browser is told of the content, and what it may do with it."""
    for name, said, got, shown in (('a.txt', None, 'text/plain; charset=utf-8', True),
                                   ('a.bin', 'text/plain', 'text/plain; charset=utf-8', True),
                                   ('a.bin', 'image/svg+xml', 'image/svg+xml', False), ('a.png', 'text/html', 'text/html', False),
                                   ('a', 'application/pdf', 'application/pdf', True), ('a.pdf', None, 'application/pdf', True),
                                   ('a.jpg', 'x\r\nSet-Cookie: a=b', 'image/jpeg', True), ('a.jpg', 'x' * 5000, 'image/jpeg', True)):
        assert g.put('/files/t/' + name, b'x') in (201, 204)
        if said:
            os.setxattr(mount.path + '/t/' + name, 'user.mime_type', said.encode())
        _, headers, _ = g.curl('/files/t/' + name)
        assert headers['content-type'] == got and ('content-disposition' not in headers) == shown, (name, said, headers)
        assert 'set-cookie' not in headers
        sandbox = headers['content-security-policy'].startswith('sandbox')
        assert sandbox == (got != 'application/pdf') and headers['x-content-type-options'] == 'nosniff', headers
        assert g.curl('/files/t?recursive', '-X', 'DELETE')[0] == 204


@suite.case
def sums(g, mount):
    data = random.Random(4).randbytes(5 * MIB + 3)
    assert g.put('/files/s/%FF', data) == 201 and g.put('/files/s/empty', b'') == 201
    got = g.json('/files/s/%FF?sha256')
    etag = g.curl('/files/s/%FF')[1]['etag']
    assert got == {'path': '/s/\\xff', 'size': len(data), 'sha256': hashlib.sha256(data).hexdigest(), 'etag': etag}, got
    assert g.json('/files/s/empty?sha256')['sha256'] == hashlib.sha256().hexdigest()
    assert g.curl('/files/s/none?sha256')[0] == 404


@suite.case
def browsers(g):
    """A person who asks for a directory sees the dashboard, a program JSON."""
    assert g.put('/files/b/with%20space/f', b'x') == 201
    person = ('-H', 'Accept: text/html,application/xhtml+xml,*/*;q=0.8')
    for path in ('/files/b/with%20space/', '/files/b/with%20space'):
        status, headers, _ = g.curl(path, *person)
        assert (status, headers['location']) == (302, '/#/files/b/with%20space/'), headers
    assert g.curl('/files', *person)[1]['location'] == '/#/files/'
    assert g.curl('/files/b/with%20space/f', *person)[0] == 200


@suite.case
def old_names(g):
    """Command lines of the systems that Tercet began from, but for host and port."""
    with tempfile.TemporaryDirectory() as d:
        with open(d + '/my-test-file.txt', 'w') as f:
            f.write('one\ntwo\n')
        for line, out in (('curl -X POST --data-binary @my-test-file.txt $H/upload/my-first-file.txt', ''),
                          ('curl $H/files', '"my-first-file.txt"'), ('curl $H/upload/my-first-file.txt', 'one\ntwo\n'),
                          ('curl $H/store/my-first-file.txt', 'one\ntwo\n'), ('curl $H/files/my-first-file.txt', 'one\ntwo\n'),
                          ('curl -X DELETE $H/upload/my-first-file.txt', ''), ('curl $H/upload/my-first-file.txt', 'not_found'),
                          ('curl -F file=@my-test-file.txt $H/files', '"id": "my-test-file.txt"'),
                          ('curl $H/files/my-test-file.txt', 'one\ntwo\n'),
                          ('curl -F file=@my-test-file.txt $H/store', '"id": "my-test-file.txt"'),
                          ('curl $H/store/my-test-file.txt', 'one\ntwo\n'),
                          ('curl --data-binary @my-test-file.txt "$H/files?name=raw%20one"', ''),
                          ('curl $H/files/raw%20one', 'one\ntwo\n')):
            p = subprocess.run(line.replace('curl', 'curl -sS'), shell=True, cwd=d, env=dict(os.environ, H=g.url), capture_output=True,
                               text=True, timeout=60)
            assert p.returncode == 0 and (out in p.stdout if out else p.stdout == ''), (line, p)
    for path in ('/replicate', '/delete-content'):
        assert g.curl(path, '-d', '{}')[0] == 410


@suite.case
def own_directory(cluster, mount):
    """A user who has one never leaves it: not by a Destination, nor by a link."""
    users = os.path.join(cluster.dir, 'users')
    subprocess.run([program('tercet'), 'gateway', '--users=' + users, 'user', 'ann', '--role=write', '--directory=/home/ann'],
                   input='secret\n', text=True, check=True, timeout=60, capture_output=True)
    g = Gateway(cluster, '--users=' + users)
    g.start()
    wait_until('files are served', lambda: g.curl('/files/', *ANN)[0] == 200)
    home = mount.path + '/home/ann/'
    os.makedirs(mount.path + '/home/bob')
    for path, text in (('home/bob/private', 'x'), ('outside', 'x')):
        with open(mount.path + '/' + path, 'w') as f:
            f.write(text)
    assert g.put('/files/a/f', b'hers', *ANN) == 201 and os.path.exists(home + 'a/f')
    for name, target in (('bob', '../bob'), ('top', '../..'), ('round', '../ann/a'), ('good', 'a/../a/f')):
        os.symlink(target, home + name)
    for path, status in (('good', 200), ('bob/private', 404), ('top/outside', 404), ('top/home/ann/a/f', 404), ('round/f', 404),
                         ('../bob/private', 400)):
        assert g.curl('/files/' + path, *ANN)[0] == status, path
    for method in ('MOVE', 'COPY'):
        for source, destination, status in (('a/f', 'bob/f', 404), ('bob/private', 'mine', 404), ('a', 'b', 201), ('b/f', 'b/g', 201)):
            got = g.curl('/files/' + source, *ANN, '-X', method, '-H', 'Destination: /files/' + destination)[0]
            assert got == status, (method, source, destination, got)
        g.curl('/files/b?recursive', *ANN, '-X', 'DELETE')
        assert g.put('/files/a/f', b'hers', *ANN) in (201, 204)
    assert g.curl('/files/.tercet', *ANN, '-X', 'MKCOL')[0] == 201  # a name like any other there
    assert g.curl('/files/top?recursive', *ANN, '-X', 'DELETE')[0] == 204
    assert os.listdir(mount.path + '/home/bob') == ['private'] and os.path.exists(mount.path + '/outside')
    assert g.curl('/files/')[0] == 401
    assert g.stop() == 0


@suite.case
def rooted(cluster, mount):
    """Gateways with different roots share what is hidden, and show it nowhere."""
    os.makedirs(mount.path + '/served/sub')
    g = Gateway(cluster, '--root=/served')
    g.start()
    wait_until('files are served', lambda: g.curl('/files/')[0] == 200)
    assert g.put('/files/f', b'x') == 201 and copied(g, '/files/f', '/files/copy') == 201
    assert g.curl('/files/sub?recursive', '-X', 'DELETE')[0] == 204
    assert sorted(os.listdir(mount.path + '/served')) == ['copy', 'f']
    assert g.curl('/files/.tercet', '-X', 'MKCOL')[0] == 201  # a name like any other there
    assert g.stop() == 0


def at_once(fns):
    with ThreadPoolExecutor(len(fns)) as pool:
        return sorted(f.result() for f in [pool.submit(fn) for fn in fns])


@suite.case
def races(g):
    """Of many who move, copy or delete the same at once one is first, and nothing is lost or doubled."""
    n = 8
    for i in range(n):
        assert g.ask('PUT', '/files/r/%d/f' % i, b'%d' % i) == 201

    def move(source, destination, **headers):
        return lambda: g.ask('MOVE', source, Destination=destination, **headers)

    assert at_once([move('/files/r/0', '/files/r/new%d' % i) for i in range(n)]) == [201] + (n - 1) * [404]
    assert len(g.json('/files/r/')['entries']) == n
    assert at_once([move('/files/r/%d' % i, '/files/r/one', Overwrite='F') for i in range(1, n)]) == [201] + (n - 2) * [412]
    assert len(g.json('/files/r/')['entries']) == n
    got = at_once([move(e['href'], '/files/r/one', Overwrite='T') for e in g.json('/files/r/')['entries'] if e['name'] != 'one'])
    assert got == (n - 1) * [204], got
    assert [e['name'] for e in g.json('/files/r/')['entries']] == ['one']
    got = at_once(6 * [lambda: g.ask('COPY', '/files/r/one', Destination='/files/r/copy', Overwrite='T')])
    assert 201 in got and set(got) <= {201, 204}, got     # The name is free again between one copy's deletion and its rename.
    assert [e['name'] for e in g.json('/files/r/copy/')['entries']] == ['f']
    got = at_once(4 * [lambda: g.ask('DELETE', '/files/r/copy?recursive')] + 4 * [lambda: g.ask('MKCOL', '/files/r/d')])
    assert got == [201, 204] + 3 * [404] + 3 * [405], got
    # to and fro, replaced and removed: whatever the order, no answer is a fault
    rnd = random.Random(6)
    asks = [('PUT', '/files/r/%s', {}), ('DELETE', '/files/r/%s?recursive', {}), ('MKCOL', '/files/r/%s', {}), ('GET', '/files/r/%s', {})]
    asks += [(m, '/files/r/%s', {'Destination': '/files/r/' + to, 'Overwrite': 'T'}) for m in ('MOVE', 'COPY') for to in 'xyz']

    def one(i):
        method, path, headers = asks[i % len(asks)]
        return g.ask(method, path % 'xyz'[i // len(asks) % 3], b'x' if method == 'PUT' else None, **headers)

    order = list(range(90))
    rnd.shuffle(order)
    with ThreadPoolExecutor(8) as pool:
        assert set(pool.map(one, order)) <= {200, 201, 204, 403, 404, 405, 409}


@suite.case
def changing(g, mount):
    """A directory that changes while it is copied: what stays is there, once and whole; what is deleted is there whole, or not at all."""
    d = mount.path + '/changing'
    for i in range(12):
        os.makedirs('%s/deleted %d' % (d, i))
        for n in range(5):
            os.symlink('x', '%s/deleted %d/%d' % (d, i, n))
    for i in range(80):
        with open('%s/stays %d' % (d, i), 'w') as f:
            f.write('x' * i)
    stop = threading.Event()

    def change():
        i = 0
        while not stop.is_set():
            i += 1
            with open('%s/comes %d' % (d, i % 40), 'w') as f:
                f.write('comes')
            if i > 20:
                os.replace('%s/comes %d' % (d, (i - 20) % 40), d + '/goes')

    def delete():
        return [g.ask('DELETE', '/files/changing/deleted%%20%d?recursive' % i) for i in range(12)]

    with ThreadPoolExecutor(2) as pool:
        changer, deleter = pool.submit(change), pool.submit(delete)
        try:
            assert copied(g, '/files/changing', '/files/changed') == 201
        finally:
            stop.set()
        changer.result()
        assert deleter.result() == 12 * [204]
    names = os.listdir(mount.path + '/changed')
    assert len(set(names)) == len(names)
    for name in names:
        assert not name.startswith('deleted') or len(os.listdir('%s/changed/%s' % (mount.path, name))) == 5, name
    for i in range(80):
        assert os.stat('%s/changed/stays %d' % (mount.path, i)).st_size == i


@suite.case
def gateway_dies(g, cluster, mount):
    """What it was removing and copying is removed by another; nobody sees a part. One that is told to leave does not wait for copies."""
    d = mount.path + '/.tercet/trash/'
    for i in range(40):
        os.makedirs('%s/dies/%d/below' % (mount.path, i))
    with open(mount.path + '/dies/big', 'wb') as f:
        f.write(os.urandom(8 * MIB))
    assert copied(g, '/files/dies', '/files/dies2') == 201
    for end in (lambda: g.stop(), lambda: g.ask('DELETE', '/files/dies2?recursive') == 204 and g.kill()):
        with ThreadPoolExecutor(1) as pool:
            copy = pool.submit(lambda: subprocess.run(['curl', '-sS', '-X', 'COPY', '-H', 'Destination: /files/half',
                                                       g.url + '/files/dies'], capture_output=True, timeout=60).returncode)
            wait_until('a copy under way', lambda: copy.done() or
                       [n for n in os.listdir(d) if n.startswith('new-') and os.listdir(d + n + '/copy')], every=0.01)
            assert not end()
            copy.result()
        if os.path.exists(mount.path + '/half'):  # it was quicker
            sh('diff -r %s/dies %s/half' % (mount.path, mount.path))
            shutil.rmtree(mount.path + '/half')
        if not os.path.exists(mount.path + '/dies2'):
            break
        g.start()
        wait_until('files are served', lambda: g.curl('/files/')[0] == 200)
    for name in os.listdir(d):  # a copy that nobody has touched for a day
        os.utime(d + name, (time.time() - 2 * 86400,) * 2)
    g.start()
    wait_until('files are served', lambda: g.curl('/files/')[0] == 200)  # the trash may be empty before it listens for signals
    trash_empty(mount)
    assert g.stop() == 0
    os.rmdir(d)
    g.start()  # it must be there before disks are full
    wait_until('there is a trash', lambda: os.path.isdir(d))


@suite.case
def servers_die(g, cluster):
    """The leader, then a store, in the middle of everything: no request fails."""
    data = os.urandom(3 * MIB)
    stop = threading.Event()
    rounds = [0, 0, 0]

    def work(n):
        while not stop.is_set():
            top = '/files/k/%d/' % n
            for ask, wanted in ((('PUT', top + 'a/f', data), 201), (('MKCOL', top + 'b'), 201), (('COPY', top + 'a'), 201),
                                (('MOVE', top + 'a/f'), 201), (('GET', top + 'b/f?sha256'), 200), (('GET', top + 'copy/f'), 200),
                                (('GET', top), 200), (('DELETE', top[:-1] + '?recursive'), 204)):
                to = {'COPY': {'Destination': top + 'copy'}, 'MOVE': {'Destination': top + 'b/f'}}.get(ask[0], {})
                got = g.ask(*ask, **to)
                assert got == wanted, (ask[:2], got)
            rounds[n] += 1

    def more():
        before = list(rounds)
        wait_until('more rounds', lambda: all(a > b for a, b in zip(rounds, before)) or any(w.done() for w in workers), 120)

    with ThreadPoolExecutor(3) as pool:
        workers = [pool.submit(work, n) for n in range(3)]
        try:
            more()
            leader = cluster.daemons[cluster.leader()]
            leader.kill()
            more()
            leader.start()
            cluster.daemons['storage-1'].kill()
            more()
        finally:
            stop.set()
        for w in workers:
            w.result()


@suite.case
def without_stores(cluster):
    """No store answers: every request about data ends with 503, in time, and harms nothing."""
    conf = os.path.join(cluster.dir, 'impatient.conf')
    with open(cluster.conf) as old, open(conf, 'w') as new:
        new.write(old.read() + '[gateway]\nwait = 3s\n')
    g = Gateway(cluster, conf=conf)
    g.start()
    wait_until('files are served', lambda: g.curl('/files/')[0] == 200)
    assert g.ask('PUT', '/files/q/f', b'x' * 100000) == 201
    for n in '123':
        cluster.daemons['storage-' + n].kill()
    cold = Gateway(cluster, conf=conf)
    cold.start()
    wait_until('files are served', lambda: cold.curl('/files/')[0] == 200)
    for method, path, headers in (('GET', '/files/q/f', {}), ('GET', '/files/q/f?sha256', {}),
                                  ('COPY', '/files/q/f', {'Destination': '/files/q/copy'})):
        began = time.monotonic()
        status, got, _ = cold.curl(path, '-X', method, *[a for h in headers.items() for a in ('-H', '%s: %s' % h)])
        assert status == 503 and int(got['retry-after']) > 0, (method, path, status)
        assert time.monotonic() - began < 30, (method, path)
    assert [e['name'] for e in cold.json('/files/q/')['entries']] == ['f']  # names need no store
    for n in '123':
        cluster.daemons['storage-' + n].start()
    wait_until('it is read again', lambda: cold.ask('GET', '/files/q/f') == 200)
    wait_until('and copied', lambda: cold.ask('COPY', '/files/q/f', Destination='/files/q/copy') == 201)
    assert g.stop() == 0 and cold.stop() == 0


def main():
    need_fuse()
    with Cluster() as c:
        c.start()
        g = Gateway(c)
        g.start()
        wait_until('files are served', lambda: g.curl('/files/')[0] == 200)
        c.wait_healthy()
        mount = c.mount()
        for what, args in suite.chosen((copies, (g, mount)), (moves, (g,)), (moves_onto_a_link, (g, mount)), (removes, (g, mount)),
                                       (links, (g, mount)), (types, (g, mount)), (sums, (g, mount)), (browsers, (g,)), (old_names, (g,)),
                                       (own_directory, (c, mount)), (rooted, (c, mount)), (races, (g,)), (changing, (g, mount)),
                                       (gateway_dies, (g, c, mount)), (servers_die, (g, c)), (without_stores, (c,))):
            began = time.monotonic()
            what(*args)
            print('%s: ok (%.1f s)' % (what.__name__, time.monotonic() - began), flush=True)
        trash_empty(mount)
        mount.umount()
        assert g.stop() == 0
    return 0


sys.exit(main())
