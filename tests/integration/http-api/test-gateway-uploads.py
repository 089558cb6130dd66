#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests uploads through the gateway: the headers and limits of PUT, multipart forms from curl, and resumable uploads with the tus protocol.

Uploads must resume after a gateway, a storage node or the leader is killed. The test also downloads directories as archives.
"""
import base64, hashlib, http.client, json, os, random, socket, stat, subprocess, sys, tarfile, time, zipfile

import suite
import gateway
from cluster import BUILD, Cluster, need_fuse, wait_until
from gateway import MIB

suite.declare('ram')

TUS = {'Tus-Resumable': '1.0.0'}
PART = {**TUS, 'Content-Type': 'application/offset+octet-stream'}


class Gateway(gateway.Gateway):
    def __init__(self, cluster, env=()):
        super().__init__(cluster)
        self.args = ['env', *env, *self.args]

    def begin(self):
        self.start()
        wait_until('files are served', lambda: self.ask('GET', '/files/')[0] == 200)
        return self

    def ask(self, method, path, headers=None, body=None, timeout=120):
        """Status, headers (small letters), body."""
        c = http.client.HTTPConnection('127.0.0.1', self.port, timeout=timeout)
        try:
            c.request(method, path, body, headers or {})
            r = c.getresponse()
            return r.status, {k.lower(): v for k, v in r.getheaders()}, r.read()
        finally:
            c.close()


def hidden(mount):
    return os.listdir(mount.path + '/.tercet/upload')


def read(mount, name):
    with open(mount.path + '/' + name, 'rb') as f:
        return f.read()


# ---- PUT ----

@suite.case
def put_headers(g, mount):
    data = b'some bytes'
    digest = 'sha-256=:%s:' % base64.b64encode(hashlib.sha256(data).digest()).decode()
    assert g.ask('PUT', '/files/d', {'Repr-Digest': digest}, data)[0] == 201
    status, _, body = g.ask('PUT', '/files/d', {'Repr-Digest': digest}, b'other bytes')
    assert status == 422 and json.loads(body)['error'] == 'digest'
    assert g.ask('PUT', '/files/none', {'Repr-Digest': digest}, b'other bytes')[0] == 422
    assert read(mount, 'd') == data and not os.path.exists(mount.path + '/none')
    assert g.ask('PUT', '/files/d', {'Repr-Digest': 'md5=:AAAA:'}, data)[0] == 400
    status, headers, _ = g.ask('PUT', '/files/d', {'X-OC-Mtime': '1234567890'}, data)
    assert (status, headers['x-oc-mtime'], os.stat(mount.path + '/d').st_mtime) == (204, 'accepted', 1234567890)
    assert g.ask('PUT', '/files/d', {'X-OC-Mtime': 'yesterday'}, data)[0] == 400
    assert g.ask('PUT', '/files/d', {'Content-Range': 'bytes 0-1/9'}, data)[0] == 400


@suite.case
def attributes(g, mount):
    """Those of a replaced file are kept, but for what belongs to its content."""
    path = mount.path + '/attributes.txt'
    assert g.ask('PUT', '/files/attributes.txt', {'Content-Type': 'text/html'}, b'1')[0] == 201
    assert os.getxattr(path, 'user.mime_type') == b'text/html'
    os.setxattr(path, 'user.colour', b'red')
    assert g.ask('PUT', '/files/attributes.txt', None, b'2')[0] == 204
    assert (os.getxattr(path, 'user.colour'), os.getxattr(path, 'user.mime_type')) == (b'red', b'text/html')
    assert g.ask('PUT', '/files/attributes.txt', {'Content-Type': 'text/plain'}, b'3')[0] == 204
    assert os.listxattr(path) == ['user.colour'] and read(mount, 'attributes.txt') == b'3'


@suite.case
def too_much(g):
    """More than there is room for is refused before the client sends it."""
    with socket.create_connection(('127.0.0.1', g.port)) as s:
        s.settimeout(60)
        s.sendall(b'PUT /files/huge HTTP/1.1\r\nHost: localhost\r\nExpect: 100-continue\r\nContent-Length: %d\r\n\r\n' % (1 << 60))
        assert s.recv(1000).startswith(b'HTTP/1.1 507')
    assert g.ask('POST', '/uploads', {**TUS, 'Upload-Length': str(1 << 60), 'Upload-Metadata': metadata(path='huge')})[0] == 507


@suite.case
def limited(c, mount):
    """upload_max, whether the length is known or not, in every way in which files come."""
    with open(c.conf) as f, open(c.conf + '.limited', 'w') as out:
        out.write(f.read() + '\n[gateway]\nupload_max=1M\n')
    g = Gateway(c)
    g.args = [a.replace(c.conf, out.name) for a in g.args]
    g.begin()
    head, tail = b'--b\r\nContent-Disposition: form-data; name=f; filename=large\r\n\r\n', b'\r\n--b--'
    for size, status in ((MIB, 201), (MIB + 1, 413)):
        data = b'x' * size
        assert g.ask('PUT', '/files/limited/a', None, data)[0] == status
        assert g.ask('PUT', '/files/limited/b', None, iter([data]))[0] == status
        assert g.ask('POST', '/files/limited/', {'Content-Type': 'multipart/form-data; boundary=b'}, head + data + tail)[0] == status
        begun = g.ask('POST', '/uploads', {**TUS, 'Upload-Length': str(size), 'Upload-Metadata': metadata(path='limited/c')})
        assert begun[0] == status
        if status == 201:
            assert g.ask('DELETE', begun[1]['location'], TUS)[0] == 204
        for name in os.listdir(mount.path + '/limited'):
            os.remove('%s/limited/%s' % (mount.path, name))
    assert g.ask('OPTIONS', '/uploads')[1]['tus-max-size'] == str(MIB)
    assert g.stop() == 0


def memory(g, what):
    """MiB: VmRSS now, VmHWM at most."""
    with open('/proc/%d/status' % g.proc.pid) as f:
        return next(int(line.split()[1]) / 1024 for line in f if line.startswith(what))


@suite.case
def flat(g):
    """A large body needs no more memory than a small one."""
    before, block = memory(g, 'VmHWM'), random.Random(4).randbytes(MIB)
    assert g.ask('PUT', '/files/flat', {'Content-Length': str(200 * MIB)}, (block for _ in range(200)))[0] == 201
    assert memory(g, 'VmHWM') - before < 140, (before, memory(g, 'VmHWM'))  # what a store that lags has yet to take is kept
    status, _, body = g.ask('GET', '/files/flat')
    assert status == 200 and body == 200 * block
    assert g.ask('DELETE', '/files/flat')[0] == 204


@suite.case
def slow_clients(g, mount):
    """200 at once that send, or take, hardly anything: the gateway keeps within its memory, and others are served."""
    assert g.ask('PUT', '/files/taken', None, b'x' * 8 * MIB)[0] == 201
    before, clients = memory(g, 'VmRSS'), []
    for i in range(100):
        for head in (b'PUT /files/slow/%d HTTP/1.1\r\nContent-Length: 9000000' % i, b'GET /files/taken HTTP/1.1'):
            s = socket.create_connection(('127.0.0.1', g.port))
            s.sendall(head + b'\r\nHost: localhost\r\n\r\n' + b'x' * 100000 * head.startswith(b'PUT'))
            clients.append(s)
    wait_until('all uploads are under way', lambda: len(hidden(mount)) == 100)
    for s in clients[::2]:
        s.sendall(b'x' * 1000)
    assert g.ask('GET', '/files/taken')[0] == 200
    assert memory(g, 'VmRSS') - before < 256, (before, memory(g, 'VmRSS'))
    for s in clients:
        s.close()
    wait_until('nothing of them is left', lambda: hidden(mount) == [])


# ---- forms ----

def form(g, where, *fields):
    p = subprocess.run(['curl', '-sS', '-w', '\n%{http_code}', *[a for f in fields for a in ('-F', f)], g.url + where],
                       capture_output=True, timeout=90, check=True)
    body, _, status = p.stdout.rpartition(b'\n')
    return int(status), json.loads(body)


@suite.case
def forms(g, c, mount):
    names = {'plain': b'', 'ü "quoted" 100%.bin': random.Random(5).randbytes(3 * MIB + 17), 'lines.txt': b'\r\n--\r\n' * 5000}
    for name, data in names.items():
        with open(os.path.join(c.dir, name), 'wb') as f:
            f.write(data)
    files = ['file=@"%s"' % os.path.join(c.dir, n).replace('"', '\\"') for n in names]
    status, answer = form(g, '/files/forms/', 'note=ignored', *files)
    assert status == 201 and [a['name'] for a in answer] == list(names), (status, answer)
    for a, data in zip(answer, names.values()):
        assert a['size'] == len(data) and a['new'] and read(mount, a['id']) == data, a
        assert g.ask('GET', a['href'])[2] == data
    status, answer = form(g, '/files', 'file=@' + os.path.join(c.dir, 'plain'))
    assert status == 201 and answer['id'] == 'plain' and read(mount, 'plain') == b''
    os.mkdir(mount.path + '/forms/dir')
    status, answer = form(g, '/files/forms/', files[0], 'file=@%s/plain;filename=dir' % c.dir, files[1])
    assert status == 409 and answer['file'] == '/forms/dir' and [d['id'] for d in answer['done']] == ['forms/plain'], answer
    for field, error in (('note=x', 'no_file'), ('file=@%s/plain;filename=../x' % c.dir, 'bad_name')):
        status, answer = form(g, '/files/', field)
        assert status == 400 and answer['error'] == error, answer
    for cut in (b'', b'\r\n\r\n', b'\r\n\r\nhalf'):
        body = b'--b\r\nContent-Disposition: form-data; name=f; filename=cut' + cut
        status, _, answer = g.ask('POST', '/files/', {'Content-Type': 'multipart/form-data; boundary=b'}, body)
        assert status == 400 and json.loads(answer)['error'] == 'bad_form' and not os.path.exists(mount.path + '/cut')
    assert g.ask('POST', '/files/', {'Content-Type': 'text/plain'}, b'x')[0] == 415
    assert g.ask('POST', '/files?name=a%20b', {'Content-Type': 'text/plain'}, b'raw')[0] == 201 and read(mount, 'a b') == b'raw'


# ---- archives ----

@suite.case
def archives(g, c, mount):
    """A directory of all kinds of names comes whole, as Python, tar and unzip read it."""
    top = mount.path + '/packed'
    files = {'a': b'', 'b/c.bin': random.Random(9).randbytes(MIB + 5), 'ü/ünï €.txt': b'x' * 700, 'n' * 255: b'long',
             'b/' + 'd/' * 60 + 'deep': b'deep', 'link target': b'seen twice'}
    for name, data in files.items():
        os.makedirs(os.path.dirname('%s/%s' % (top, name)), exist_ok=True)
        with open('%s/%s' % (top, name), 'wb') as f:
            f.write(data)
        os.utime(f.name, (1234567890,) * 2)
    os.mkdir(top + '/empty')
    os.symlink('link target', top + '/link')
    os.symlink('ü' * 120, top + '/long link')
    os.mkfifo(top + '/pipe')
    os.chmod(top + '/a', 0o750)
    for kind, unpack in (('tar', ['tar', '-xf']), ('zip', ['unzip', '-q'])):
        status, headers, body = g.ask('GET', '/files/packed/?archive=' + kind)
        assert status == 200 and 'filename="packed.%s"' % kind in headers['content-disposition'], headers
        out = '%s/%s' % (c.dir, kind)
        os.mkdir(out)
        with open(out + '.' + kind, 'wb') as f:
            f.write(body)
        if kind == 'tar':
            with tarfile.open(f.name) as t:
                content = {m.name: t.extractfile(m).read() for m in t if m.isreg()}
                assert t.getmember('packed/long link').linkname == 'ü' * 120 and t.getmember('packed/a').mode == 0o750
        else:
            with zipfile.ZipFile(f.name) as z:
                assert z.testzip() is None
                content = {i.filename: z.read(i) for i in z.infolist() if stat.S_ISREG(i.external_attr >> 16)}
        assert content == {'packed/' + name: data for name, data in files.items()}
        subprocess.run([*unpack, f.name], cwd=out, check=True, timeout=60)
        subprocess.run(['diff', '-r', '--no-dereference', '-x', 'pipe', top, out + '/packed'], check=True, timeout=60)
        assert os.stat(out + '/packed/b/c.bin').st_mtime == 1234567890
    assert g.ask('GET', '/files/packed/?archive=rar')[0] == 400
    assert g.ask('GET', '/files/packed/empty/?archive=zip')[0] == g.ask('GET', '/files/?archive=tar')[0] == 200


@suite.case
def changing(g, mount):
    """If a file is truncated while it is packed, even a client of HTTP/1.0 can tell that the archive is incomplete."""
    os.mkdir(mount.path + '/changing')
    with open(mount.path + '/changing/log', 'wb') as f:
        f.write(b'x' * 16 * MIB)
    with socket.create_connection(('127.0.0.1', g.port)) as s:
        s.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 18)  # else it may grow, and take the whole file
        s.sendall(b'GET /files/changing/?archive=tar HTTP/1.0\r\nHost: localhost\r\n\r\n')
        body = bytearray()
        while len(body) < MIB:
            body += s.recv(10000)
        os.truncate(f.name, 5)
        try:
            while piece := s.recv(MIB):
                body += piece
        except ConnectionResetError:
            assert len(body) < 16 * MIB
        else:
            raise AssertionError('the response ended normally')


# ---- tus ----

def metadata(**values):
    return ','.join('%s %s' % (k, base64.b64encode(v.encode()).decode()) for k, v in values.items())


def create(g, length, path, **more):
    status, headers, body = g.ask('POST', '/uploads', {**TUS, 'Upload-Length': str(length), 'Upload-Metadata': metadata(path=path, **more)})
    assert status == 201 and headers['tus-resumable'] == '1.0.0', (status, body)
    return headers['location']


def stands_at(g, url):
    status, headers, _ = g.ask('HEAD', url, TUS)
    assert status == 200 and headers['cache-control'] == 'no-store', (status, headers)
    return int(headers['upload-offset'])


def patch(g, url, offset, data):
    return g.ask('PATCH', url, {**PART, 'Upload-Offset': str(offset)}, data)


@suite.case
def tus(g, mount):
    data = random.Random(6).randbytes(5 * MIB + 3)
    status, headers, _ = g.ask('OPTIONS', '/uploads')
    assert status == 204 and headers['tus-version'] == '1.0.0'
    assert set(headers['tus-extension'].split(',')) == {'creation', 'creation-with-upload', 'termination', 'expiration'}
    url = create(g, len(data), 'tus/ä/in parts.bin', mtime='1234567890', filetype='image/png')
    assert stands_at(g, url) == 0
    status, headers, _ = patch(g, url, 0, data[:MIB + 1])
    assert status == 204 and headers['upload-offset'] == str(MIB + 1) and headers['upload-expires'].endswith('GMT')
    assert patch(g, url, 0, data)[0] == 409
    assert patch(g, url, MIB + 1, data)[0] == 413
    assert g.ask('PATCH', url, {**TUS, 'Upload-Offset': str(MIB + 1)}, b'x')[0] == 415
    status, headers, _ = g.ask('PATCH', url, {**PART, 'Tus-Resumable': '0.2.2', 'Upload-Offset': str(MIB + 1)}, b'x')
    assert status == 412 and headers['tus-version'] == '1.0.0'
    assert not os.path.exists(mount.path + '/tus')
    status, headers, _ = g.ask('POST', url, {**PART, 'X-HTTP-Method-Override': 'PATCH', 'Upload-Offset': str(MIB + 1)}, data[MIB + 1:])
    assert status == 204 and headers['upload-offset'] == str(len(data)) and 'upload-expires' not in headers
    path = mount.path + '/tus/ä/in parts.bin'
    assert read(mount, 'tus/ä/in parts.bin') == data and os.stat(path).st_mtime == 1234567890
    assert os.getxattr(path, 'user.mime_type') == b'image/png'
    status, headers, _ = g.ask('HEAD', url, TUS)      # a client that has missed the answer learns that it is done
    assert status == 200 and headers['upload-offset'] == headers['upload-length'] == str(len(data))
    assert headers['upload-metadata'].startswith('path ')
    assert g.ask('DELETE', url, TUS)[0] == 204 and g.ask('HEAD', url, TUS)[0] == 404
    assert read(mount, 'tus/ä/in parts.bin') == data
    # creation with upload, and nothing to upload
    more = {**PART, 'Upload-Length': '5'}
    status, headers, _ = g.ask('POST', '/uploads', {**more, 'Upload-Metadata': metadata(filename='at once')}, b'abcde')
    assert status == 201 and headers['upload-offset'] == '5' and read(mount, 'at once') == b'abcde'
    status, headers, _ = g.ask('POST', '/uploads', {**more, 'Upload-Metadata': metadata(filename='at twice')}, b'abc')
    assert status == 201 and headers['upload-offset'] == '3'
    assert patch(g, headers['location'], 3, b'de')[0] == 204 and read(mount, 'at twice') == b'abcde'
    create(g, 0, 'empty')
    assert read(mount, 'empty') == b''
    # termination
    url = create(g, 9, 'ended')
    assert patch(g, url, 0, b'abc')[0] == 204 and g.ask('DELETE', url, TUS)[0] == 204
    assert g.ask('HEAD', url, TUS)[0] == patch(g, url, 3, b'def')[0] == 404
    # The excess is noticed in the middle of the body's last piece, which the gateway divides at the save point of 32 MiB.
    url, size = create(g, 32 * MIB - 1, 'excess'), 32 * MIB + 100
    chunked = {**PART, 'Upload-Offset': '0', 'Transfer-Encoding': 'chunked'}
    assert g.ask('PATCH', url, chunked, b'%x\r\n%s\r\n0\r\n\r\n' % (size, b'x' * size))[0] == 413
    assert g.ask('DELETE', url, TUS)[0] == 204


@suite.case
def tus_refusals(g, mount):
    def begin(**headers):
        """The status of a creation; "_" in names of headers is "-"."""
        return g.ask('POST', '/uploads', {**TUS, 'Upload-Length': '3', **{k.replace('_', '-'): v for k, v in headers.items()}})[0]
    x = metadata(path='x')
    for bad in ({}, {'Upload_Metadata': 'path'}, {'Upload_Metadata': 'path !!'}, {'Upload_Metadata': metadata(path='a/../b')},
                {'Upload_Metadata': x, 'Upload_Length': '-1'}, {'Upload_Metadata': x, 'Upload_Defer_Length': '1'}):
        assert begin(**bad) == 400, bad
    assert begin(Upload_Metadata=metadata(path='tus')) == 409
    assert begin(Upload_Metadata=metadata(path='empty'), If_None_Match='*') == 412
    assert g.ask('HEAD', '/uploads/nothing', TUS)[0] == g.ask('HEAD', '/uploads/' + '0' * 32, TUS)[0] == 404
    assert g.ask('PATCH', '/uploads', PART)[0] == 405
    # a name that was taken meanwhile
    only_new = {**TUS, 'Upload-Length': '3', 'Upload-Metadata': metadata(path='meanwhile'), 'If-None-Match': '*'}
    status, headers, _ = g.ask('POST', '/uploads', only_new)
    assert g.ask('PUT', '/files/meanwhile', None, b'first')[0] == 201
    assert patch(g, headers['location'], 0, b'abc')[0] == 412 and read(mount, 'meanwhile') == b'first'
    os.remove(mount.path + '/meanwhile')
    assert stands_at(g, headers['location']) == 3 and read(mount, 'meanwhile') == b'abc'


def half_sent(g, url, offset, data, length):
    """A PATCH that has sent @data of @length bytes, and stops there."""
    s = socket.create_connection(('127.0.0.1', g.port))
    s.sendall(b'PATCH %s HTTP/1.1\r\nHost: localhost\r\nTus-Resumable: 1.0.0\r\nContent-Type: application/offset+octet-stream\r\n'
              b'Upload-Offset: %d\r\nContent-Length: %d\r\n\r\n' % (url.encode(), offset, length) + data)
    return s


@suite.case
def broken_off(g, mount):
    """A client whose connection breaks, and one that comes again while its old connection still seems to be there."""
    data = random.Random(7).randbytes(6 * MIB)
    url = create(g, len(data), 'broken')
    part = mount.path + '/.tercet/upload/' + url.split('/')[-1]
    with half_sent(g, url, 0, data[:2 * MIB + 9], len(data)):
        wait_until('it comes', lambda: os.stat(part).st_size == 2 * MIB)
    at = stands_at(g, url)
    assert at == 2 * MIB + 9
    with half_sent(g, url, at, data[at:4 * MIB], len(data) - at):
        wait_until('it comes', lambda: os.stat(part).st_size == 4 * MIB)
        assert stands_at(g, url) == 4 * MIB
        assert patch(g, url, 4 * MIB, data[4 * MIB:])[0] == 204
    assert read(mount, 'broken') == data


@suite.case
def killed(g, c, mount):
    """Gateway, store and leader die in the middle: it goes on at another gateway, and what was acknowledged is there."""
    data = random.Random(8).randbytes(45 * MIB)
    url = create(g, len(data), 'killed')
    assert patch(g, url, 0, data[:MIB + 5])[0] == 204
    other = Gateway(c).begin()
    with half_sent(g, url, MIB + 5, data[MIB + 5:34 * MIB], len(data) - MIB - 5):
        g.kill()
    at = stands_at(other, url)
    assert at in (MIB + 5, 32 * MIB), at
    c.daemons['storage-2'].kill()
    assert patch(other, url, at, data[at:at + 9 * MIB])[0] == 204
    c.daemons[c.leader()].kill()
    at += 9 * MIB
    assert stands_at(other, url) == at and patch(other, url, at, data[at:])[0] == 204
    assert hashlib.sha256(read(mount, 'killed')).digest() == hashlib.sha256(data).digest()
    for d in c.daemons.values():
        if not d.alive() and d is not g:
            d.start()
    g.begin()
    assert stands_at(g, url) == len(data)
    return other


@suite.case
def given_up(g, c, mount):
    """After a day a gateway removes what nobody goes on with, and what dead ones left."""
    url = create(g, 9, 'given up')
    assert patch(g, url, 0, b'abc')[0] == 204
    for name, age in (('old', 0), ('young', -1)):
        with open('%s/.tercet/upload/%s' % (mount.path, name), 'w') as f:
            f.write('part')
            f.flush()
            os.fsync(f.fileno())
        os.utime(f.name, (time.time() - age * 86400,) * 2)
    clock = ['LD_PRELOAD=' + os.path.join(BUILD, 'tests', 'integration', 'libfake-clock.so'), 'FAKE_CLOCK=90000']
    metas = [d for name, d in c.daemons.items() if name.startswith('meta')]
    for d in metas:  # The cluster's clock has to agree.
        d.kill()
    for d in metas:
        d.args = ['env', *clock, *d.args]
        d.start()
    c.leader(120)
    c.tercet('clock', 'confirm', '--yes')
    tomorrow = Gateway(c, clock).begin()
    wait_until('only the young one is left', lambda: hidden(mount) == ['young'])
    os.remove(f.name)
    assert g.ask('HEAD', url, TUS)[0] == 404
    assert tomorrow.stop() == 0


def main():
    need_fuse()
    with Cluster() as c:
        c.start()
        g = Gateway(c).begin()
        c.wait_healthy()
        mount = c.mount()
        for what, args in suite.chosen((put_headers, (g, mount)), (attributes, (g, mount)), (too_much, (g,)), (limited, (c, mount)),
                                       (flat, (g,)), (slow_clients, (g, mount)), (forms, (g, c, mount)), (archives, (g, c, mount)),
                                       (changing, (g, mount)), (tus, (g, mount)), (tus_refusals, (g, mount)), (broken_off, (g, mount)),
                                       (killed, (g, c, mount)), (given_up, (g, c, mount))):
            began = time.monotonic()
            what(*args)
            print('%s: ok (%.1f s)' % (what.__name__, time.monotonic() - began), flush=True)
        mount.umount()
        assert g.stop() == 0
    return 0


sys.exit(main())
