#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""The gateway follows the standards that its clients rely on: HTTP, TLS, tus, zip and tar."""
import base64, contextlib, email.utils, gzip, hashlib, http.client, io, os, random, socket, ssl, struct
import tarfile, warnings, zipfile, zlib

import suite
from cluster import Cluster, need_fuse, sh, wait_until, write
from gateway import Gateway, send_last

suite.declare('ram')

CONNECTIONS_MAX = 64


def connect(g):
    return http.client.HTTPConnection('127.0.0.1', g.port, timeout=40)  # below the 60 s after which idle connections close anyway


def send(connection, method, path, *headers, body=b''):
    """@headers are (name, value) pairs, so that a name can be repeated."""
    connection.putrequest(method, path, skip_accept_encoding=True)
    for name, value in (*headers, ('Content-Length', str(len(body)))):
        connection.putheader(name, value)
    connection.endheaders(body)
    answer = connection.getresponse()
    answer.read()
    return answer


def status_of(g, *request, **more):
    with contextlib.closing(connect(g)) as connection:
        return send(connection, *request, **more).status


@suite.case
def date_formats(c, g, mount):
    assert g.ask('PUT', '/files/dated', b'kept', X_OC_Mtime='784111778') == 201
    for form in ('Sun, 06 Nov 1994 08:49:%d GMT', 'Sunday, 06-Nov-94 08:49:%d GMT', 'Sun Nov  6 08:49:%d 1994'):
        assert g.ask('PUT', '/files/dated', b'new', If_Unmodified_Since=form % 37) == 412, form
        assert [g.ask('GET', '/files/dated', If_Modified_Since=form % s) for s in (37, 38)] == [200, 304], form
    assert g.ask('PUT', '/files/dated', b'new', If_Unmodified_Since='Sun, 20 Jul 1969 20:17:40 GMT') == 412


@suite.case
def repeated_headers(c, g, mount):
    assert g.ask('PUT', '/files/r', b'kept') == 201
    tag = g.request('HEAD', '/files/r')[1]['ETag']
    assert status_of(g, 'PUT', '/files/r', ('If-None-Match', '"a"'), ('If-None-Match', '"b"'), ('if-none-match', tag), body=b'new') == 412
    assert status_of(g, 'GET', '/files/r', ('If-Match', '"a"'), ('If-Match', tag)) == 200
    digest = 'sha-256=:%s:' % base64.b64encode(hashlib.sha256(b'other').digest()).decode()
    assert status_of(g, 'PUT', '/files/r', ('Repr-Digest', 'md5=:AAAA:'), ('Repr-Digest', digest), body=b'new') == 422
    assert status_of(g, 'MOVE', '/files/r', ('Destination', '/files/a'), ('Destination', '/files/b')) == 400
    assert status_of(g, 'COPY', '/files/r', ('Destination', '/files/a'), ('Destination', '/files/a')) == 201
    assert status_of(g, 'MOVE', '/files/a', ('Destination', '/files/r'), ('Overwrite', 'T'), ('Overwrite', 'F')) == 400
    assert g.request('HEAD', '/files/r')[1]['ETag'] == tag


@suite.case
def not_modified(c, g, mount):
    assert g.ask('PUT', '/files/n', b'0123456789') == 201
    for path in ('/files/n', '/'):
        length = g.request('GET', path)[1]['Content-Length']
        with socket.create_connection(('127.0.0.1', g.port), 40) as s, s.makefile('rb') as stream:
            s.sendall(b'GET %s HTTP/1.1\r\nHost: localhost\r\nIf-None-Match: *\r\nConnection: close\r\n\r\n' % path.encode())
            assert stream.readline().split()[1] == b'304'
            assert http.client.parse_headers(stream)['Content-Length'] in (None, length) and stream.read() == b'', path


@suite.case
def ranges(c, g, mount):
    assert g.ask('PUT', '/files/ten', b'0123456789') == g.ask('PUT', '/files/empty', b'') == 201
    for wanted in ('bytes=2-4', 'bytes=50-'):
        status, headers, _ = g.request('HEAD', '/files/ten', Range=wanted)
        assert (status, headers['Content-Length'], headers['Content-Range']) == (200, '10', None)
    assert g.ask('GET', '/files/empty', Range='bytes=-5') == 200 and g.ask('GET', '/files/empty', Range='bytes=0-') == 416


@suite.case
def future_mtime(c, g, mount):
    assert g.ask('PUT', '/files/future', b'x', X_OC_Mtime=str(1 << 33)) == 201
    headers = g.request('GET', '/files/future')[1]
    assert len(headers.get_all('Date')) == 1
    assert email.utils.parsedate_to_datetime(headers['Last-Modified']) <= email.utils.parsedate_to_datetime(headers['Date'])


@suite.case
def encoded_bodies(c, g, mount):
    packed = gzip.compress(b'text')
    tus = {'Tus_Resumable': '1.0.0', 'Upload_Length': str(len(packed)), 'Upload_Metadata': 'path ZQ==',
           'Content_Type': 'application/offset+octet-stream'}
    for method, path, more in (('PUT', '/files/e', {}), ('POST', '/files?name=e', {}), ('POST', '/uploads', tus)):
        status, headers, _ = g.request(method, path, packed, Content_Encoding='gzip', **more)
        assert (status, headers['Accept-Encoding']) == (415, 'identity'), path
    assert g.ask('PUT', '/files/e', b'%x\r\n%s\r\n0\r\n\r\n' % (len(packed), packed), Transfer_Encoding='gzip, chunked') in (400, 501)
    assert g.ask('PUT', '/files/e', b'text', Content_Encoding='identity') == 201


@suite.case
def tus_details(c, g, mount):
    creation = {'Upload_Length': '0', 'Upload_Metadata': 'path dHVz'}
    upload = '/uploads/' + '0' * 32
    for wanted, method, path, more in ((201, 'POST', '/uploads/', creation), (404, 'HEAD', '/uploads/malformed', {}),
                                       (404, 'HEAD', upload, {}), (405, 'PUT', upload, {}), (405, 'POST', upload, {}),
                                       (415, 'PATCH', upload, {}), (204, 'OPTIONS', '/uploads', {}),
                                       (412, 'POST', '/uploads', {**creation, 'If_None_Match': '*'})):
        status, headers, _ = g.request(method, path, Tus_Resumable='1.0.0', **more)
        assert (status, headers.get_all('Tus-Resumable')) == (wanted, ['1.0.0']), (method, path, status)


def unzip_as_stream(data):
    """Read from the front without the central directory, by the rules of Java's ZipInputStream."""
    files = {}
    while data[:4] == b'PK\3\4':
        flags, method, crc, packed, size, name_len, extra_len = struct.unpack('<6xHH4xIIIHH', data[:30])
        name, data = data[30:30 + name_len].decode(), data[30 + name_len + extra_len:]
        if flags & 8:
            assert method == zipfile.ZIP_DEFLATED, 'only deflated entries can have a data descriptor'
            inflater = zlib.decompressobj(-15)
            files[name], rest = inflater.decompress(data), inflater.unused_data
            assert (packed, size) == (len(data) - len(rest), len(files[name]))
            assert rest[:16] == struct.pack('<4sIII', b'PK\7\10', zlib.crc32(files[name]), packed, size)
            data = rest[16:]
        else:
            files[name], data = data[:size], data[size:]
            assert crc == zlib.crc32(files[name])
    assert data[:4] == b'PK\1\2'
    return files


@suite.case
def zip_streams(c, g, mount):
    files = {'z/%d' % size: random.Random(size).randbytes(size) for size in (0, 1, 65534, 65535, 65536, 2 * 65535, 700000)}
    for name, data in files.items():
        assert g.ask('PUT', '/files/' + name, data) == 201
    data = g.request('GET', '/files/z/?archive=zip')[2]
    with zipfile.ZipFile(io.BytesIO(data)) as z:
        assert unzip_as_stream(data) == {name: z.read(name) for name in z.namelist()} == {'z/': b'', **files}


@suite.case
def links_in_archives(c, g, mount):
    os.mkdir(mount + '/l')
    os.symlink('target', mount + '/l/link')
    if os.geteuid() == 0:  # otherwise the owner is not root already
        os.lchown(mount + '/l/link', 1234, 5678)
    os.utime(mount + '/l/link', (1500000000, 1500000000), follow_symlinks=False)
    st = os.lstat(mount + '/l/link')
    with tarfile.open(fileobj=io.BytesIO(g.request('GET', '/files/l/?archive=tar')[2])) as tar:
        link = tar.getmember('l/link')
    assert (link.linkname, link.mtime, link.uid, link.gid) == ('target', 1500000000, st.st_uid, st.st_gid)
    with zipfile.ZipFile(io.BytesIO(g.request('GET', '/files/l/?archive=zip')[2])) as z:
        assert z.getinfo('l/link').date_time == (2017, 7, 14, 2, 40, 0)


@suite.case
def tar_names(c, g, mount):
    names = [os.fsdecode(name) for name in (b't/resum\xe9', b't/resum\xe9' + b'e' * 120, b't/resum\xc3\xa9')]
    os.mkdir(mount + '/t')
    for name in names:
        write(mount + '/' + name, 'x')
    os.symlink(names[1], mount + '/t/link')
    os.utime(mount + '/' + names[0], (1 << 33, 1 << 33))  # too late for the basic header
    with tarfile.open(fileobj=io.BytesIO(g.request('GET', '/files/t/?archive=tar')[2])) as tar:
        assert sorted(tar.getnames()) == sorted(['t', 't/link', *names]) and tar.getmember('t/link').linkname == names[1]
        for member in tar:
            is_utf8 = not any('\udc80' <= ch <= '\udcff' for ch in ''.join(member.pax_headers.values()))
            assert member.pax_headers.get('hdrcharset') == (None if is_utf8 else 'BINARY'), member.pax_headers
        assert tar.getmember(names[0]).mtime == 1 << 33


@suite.case
def idle_connections(c, g, mount):
    with contextlib.ExitStack() as stack:
        busy = stack.enter_context(contextlib.closing(connect(g)))
        busy.putrequest('PUT', '/files/slow')
        busy.putheader('Content-Length', '2')
        busy.endheaders(b'a')
        for i in range(2 * CONNECTIONS_MAX):
            connection = stack.enter_context(contextlib.closing(connect(g)))
            if i % 2:
                assert send(connection, 'GET', '/api/v1/me').status == 200
            else:
                connection.connect()  # as a browser does that connects ahead of need
        assert status_of(g, 'GET', '/api/v1/me') == 200
        assert g.said('closing an idle connection')
        busy.send(b'b')
        assert busy.getresponse().status == 201, 'a request in progress is never closed'


@suite.case
def half_closed_connections(c, g, mount):
    """The gateway answers a complete request, and closes the connection without waiting for the idle timeout."""
    for last, answer in ((b'GET /api', b''), (b'GET /api/v1/me HTTP/1.1\r\nHost: localhost\r\n\r\n', b'HTTP/1.1 200')):
        with contextlib.closing(connect(g)) as connection:
            assert send(connection, 'GET', '/api/v1/me').status == 200
            send_last(connection.sock, last)
            with connection.sock.makefile('rb') as rest:
                assert rest.read()[:12] == answer


@suite.case
def tls_versions(c, _, mount):
    def accepts(version, ciphers='ALL'):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        context.set_ciphers(ciphers + ':@SECLEVEL=0')
        with warnings.catch_warnings():
            warnings.simplefilter('ignore', DeprecationWarning)
            context.minimum_version = context.maximum_version = version
        with socket.create_connection(('127.0.0.1', g.port), 40) as plain:
            try:
                context.wrap_socket(plain).close()
            except (ssl.SSLError, ConnectionError):
                return False
        return True
    sh('openssl req -x509 -newkey rsa:2048 -nodes -days 2 -subj /CN=test -keyout tls.key -out tls.crt', cwd=c.dir)
    g = Gateway(c, '--tls-cert=%s/tls.crt' % c.dir, '--tls-key=%s/tls.key' % c.dir)
    g.start()
    wait_until('TLS 1.3', lambda: accepts(ssl.TLSVersion.TLSv1_3), 90)
    assert not accepts(ssl.TLSVersion.TLSv1) and not accepts(ssl.TLSVersion.TLSv1_1)
    assert accepts(ssl.TLSVersion.TLSv1_2, 'ECDHE+AESGCM') and accepts(ssl.TLSVersion.TLSv1_2, 'ECDHE+CHACHA20')
    assert not accepts(ssl.TLSVersion.TLSv1_2, 'ALL:-ECDHE+AESGCM:-ECDHE+CHACHA20')


CHECKS = (date_formats, repeated_headers, not_modified, ranges, future_mtime, encoded_bodies, tus_details, zip_streams, links_in_archives,
          tar_names, idle_connections, half_closed_connections, tls_versions)


def main():
    need_fuse()
    with Cluster(1, 3) as c:
        c.start()
        g = Gateway(c, '--connections-max=%d' % CONNECTIONS_MAX)
        g.start()
        mount = c.mount().path
        wait_until('a healthy gateway', lambda: g.ask('GET', '/health') == 200, 90)
        for check in suite.chosen(*CHECKS):
            check(c, g, mount)
            print('ok', check.__name__, flush=True)
        assert g.stop() == 0


if __name__ == '__main__':
    main()
