#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Changes files on a mount while both ports of a gateway send or copy them. A response delivers one version, or fails visibly."""
import contextlib, hashlib, http.client, io, mmap, os, random, shutil, socket, subprocess, tarfile, threading, zipfile

import suite
from cluster import Cluster, need_fuse
from s3 import Client, S3Gateway, make_key

suite.declare('ram')

MIB = 1 << 20


def socket_buffer_max():
    with open('/proc/sys/net/ipv4/tcp_wmem') as f:
        return int(f.read().split()[2])


FAR = socket_buffer_max() + 2 * MIB  # A gateway whose client has stalled has not read this far.
SIZE = FAR + MIB + 1234
OLD = random.Random(1).randbytes(SIZE)
NEW = OLD[::-1]


class Rig:
    def __init__(self, c):
        key = make_key(c, 'writer', '--role=write', '--directory=/s3')
        self.cluster, self.gateway = c, S3Gateway(c).start_serving(key)
        self.s3, self.mount, self.count = Client(self.gateway, key), c.mount().path, 0

    def file(self, data=OLD):
        """Creates the file "f" in a new bucket, and returns its path on the mount."""
        self.count += 1
        self.bucket = 'bucket%d' % self.count
        self.s3.request('PUT', '/' + self.bucket).expect()
        path = os.path.join(self.mount, 's3', self.bucket, 'f')
        write(path, data, 'wb')
        return path

    def downloads(self, kinds=('s3', 'http')):
        """Starts a download of the newest file in each of these ways, and lets them stall after the headers."""
        directory, started = '/files/s3/%s/' % self.bucket, []
        for kind in kinds:
            headers = {'range': 'bytes=77-'} if kind.endswith('range') else {}
            if kind.startswith('s3'):
                url, _, headers = self.s3.prepare('GET', '/%s/f' % self.bucket, **headers)
            else:
                url, headers['host'] = directory + ('f' if kind.startswith('http') else '?archive=' + kind[:3]), 'localhost'
            started.append(Download(kind, self.gateway.s3_port if kind.startswith('s3') else self.gateway.port, url, headers))
        return started


class Download:
    def __init__(self, kind, port, url, headers):
        with socket.socket() as s:
            s.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 16)
            s.settimeout(120)
            s.connect(('127.0.0.1', port))
            lines = ''.join('%s: %s\r\n' % header for header in headers.items())
            s.sendall(('GET %s HTTP/%s\r\n%s\r\n' % (url, '1.0' if '1.0' in kind else '1.1', lines)).encode())
            self.kind, self.response = kind, http.client.HTTPResponse(s)
        self.response.begin()
        assert self.response.status in (200, 206), (kind, self.response.status)
        self.start = self.response.read(20000)  # An archive has then reached its file.

    def finish(self):
        """Returns the file's content, or None if the client can tell that the response was aborted."""
        with self.response:
            try:
                body = self.start + self.response.read()
            except (http.client.IncompleteRead, ConnectionResetError):
                return None
        if self.kind.startswith('tar'):
            with tarfile.open(fileobj=io.BytesIO(body)) as archive:
                return archive.extractfile(archive.getmembers()[1]).read()
        if self.kind == 'zip':
            with zipfile.ZipFile(io.BytesIO(body)) as archive:
                return archive.read(archive.namelist()[1])
        return OLD[:77] + body if self.kind.endswith('range') else body


ALL_KINDS = ('s3', 's3 range', 'http', 'http range', 'http 1.0', 'tar', 'tar 1.0', 'zip')


def write(path, data, mode='r+b', at=0):
    with open(path, mode) as f:
        if at:
            f.seek(at)
        f.write(data)


def content(path):
    with open(path, 'rb') as f:
        return f.read()


def expect(downloads, data, why):
    for d in downloads:
        got = d.finish()
        assert got == data, (why, d.kind, 'aborted' if got is None else '%d bytes' % len(got))


# ---- Changes to data that has not been sent yet ----

def same_size(path):
    write(path, NEW, 'wb')


def smaller(path):
    write(path, NEW[:MIB], 'wb')


def larger(path):
    write(path, OLD[:FAR] + NEW[FAR:] + b'more', 'wb')


def cloned_over(path):
    write(path + '.new', NEW, 'wb')
    subprocess.run(['cp', path + '.new', path], check=True)


def mtime_restored(path):
    st = os.stat(path)
    write(path, b'new', at=FAR)
    os.utime(path, ns=(st.st_atime_ns, st.st_mtime_ns))


def overwritten_and_appended(path):
    write(path, b'new', at=FAR)
    write(path, b'more', 'ab')


def mapped(path):
    with open(path, 'r+b') as f, mmap.mmap(f.fileno(), 0) as memory:
        memory[FAR:FAR + 3] = b'new'
        memory.flush()


def punched(path):
    subprocess.run(['fallocate', '--punch-hole', '--offset=%d' % FAR, '--length=%d' % MIB, path], check=True)


def truncated_and_extended(path):
    os.truncate(path, FAR)
    os.truncate(path, SIZE)


@suite.case
def rewrites(r):
    for change in (same_size, smaller, larger, cloned_over, mtime_restored, overwritten_and_appended, mapped, punched,
                   truncated_and_extended):
        path = r.file()
        downloads = r.downloads(ALL_KINDS if change in (smaller, mtime_restored) else ('s3', 'http'))
        change(path)
        expect(downloads, None, change.__name__)
        assert r.s3.get('/%s/f' % r.bucket) == content(path)


@suite.case
def earlier_writer(r):
    """The writer has its write lease, and data that it has not flushed, when the downloads begin."""
    with open(r.file(b''), 'r+b', buffering=0) as f:
        f.write(OLD)
        downloads = r.downloads()
        os.pwrite(f.fileno(), b'new', FAR)
        expect(downloads, None, 'an earlier writer')


# ---- Changes that leave the version readable ----

@suite.case
def harmless_changes(r):
    path = r.file()
    downloads = r.downloads(ALL_KINDS)
    write(path, b'more', 'ab')
    write(path, b'this has been sent', at=100)
    os.truncate(path, SIZE + 2)
    os.utime(path)
    os.chmod(path, 0o600)
    os.rename(path, path + '.old')
    expect(downloads, OLD, 'an append, a touch and a rename')

    path = r.file()
    replaced = r.downloads()
    write(path + '.new', NEW, 'wb')
    os.rename(path + '.new', path)
    deleted = r.downloads()
    os.unlink(path)
    expect(replaced, OLD, 'a replacement')
    expect(deleted, NEW, 'an unlink')


# ---- Writers that never pause ----

@contextlib.contextmanager
def repeating(step):
    stop, failures = threading.Event(), []

    def run():
        try:
            while not stop.wait(0.0005):
                step()
        except OSError as e:
            failures.append(e)
    thread = threading.Thread(target=run)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()
    assert not failures, failures


def all_reads(r):
    """Reads the newest file in every way. Returns the contents, with None for a visible failure."""
    source, url, g = '/%s/f' % r.bucket, '/files/s3/%s/f' % r.bucket, r.gateway

    def get(request):
        try:
            status, body = request()
        except http.client.IncompleteRead:
            return None
        assert status in (200, 503), (status, body[:300])
        return body if status == 200 else None

    def s3_get():
        response = r.s3.request('GET', source)
        return response.status, response.body

    def copied(response):
        assert response.code in (None, 'SlowDown'), response.body
        return response.code is None

    found = [get(s3_get), get(lambda: g.request('GET', url)[::2])]
    found.append(r.s3.get(source + '1') if copied(r.s3.request('PUT', source + '1', x_amz_copy_source=source)) else None)
    upload = r.s3.create_upload(source + '2')
    part = r.s3.request('PUT', source + '2', query={'uploadId': upload, 'partNumber': 1}, x_amz_copy_source=source)
    if copied(part):
        r.s3.complete(source + '2', upload, {1: part.xml.findtext('ETag')}).expect()
    found.append(r.s3.get(source + '2') if copied(part) else None)
    status = g.ask('COPY', url, Destination=url + '3')
    assert status in (201, 204, 503), status
    return found + [r.s3.get(source + '3') if status != 503 else None]


@suite.case
def steady_appender(r):
    for size in 1000, 700000, 2 * MIB + 5:  # one piece, several pieces, and large enough to be cloned
        path = r.file(OLD[:size])
        with open(path, 'ab', buffering=0) as f, repeating(lambda: f.write(b'a line of the log\n')):
            found = all_reads(r)
            checksum = r.gateway.json('/files/s3/%s/f?sha256' % r.bucket)
        log = content(path)
        for i, data in enumerate(found):
            assert data and len(data) >= size and (len(data) - size) % 18 == 0 and log.startswith(data), (size, i)
        assert checksum['sha256'] == hashlib.sha256(log[:checksum['size']]).hexdigest() and checksum['etag']


@suite.case
def steady_overwriter(r):
    """The writer counts up at every 100,000th byte, from the front. No version has a higher count behind a lower one."""
    for size in 200001, 900001, 2000001:
        offsets, writes = range(0, size, 100000), iter(range(1 << 60))

        def step():
            count, i = divmod(next(writes), len(offsets))
            os.pwrite(f.fileno(), (count + 1).to_bytes(4, 'big'), offsets[i])
        with open(r.file(bytes(size + 3)), 'r+b', buffering=0) as f, repeating(step):
            found = all_reads(r)
        assert size > 256 << 10 or None not in found
        for i, data in enumerate(found):
            counts = [int.from_bytes(data[at:at + 4], 'big') for at in offsets] if data is not None else [0]
            assert counts == sorted(counts, reverse=True) and counts[0] - counts[-1] <= 1, (size, i, counts)


def main():
    need_fuse()
    with Cluster(1, 3, cluster_conf='pg_count=64') as c:
        rig = Rig(c.start())
        for case in suite.chosen(rewrites, earlier_writer, harmless_changes, steady_appender, steady_overwriter):
            print(case.__name__, flush=True)
            case(rig)
            for name in os.listdir(rig.mount + '/s3'):
                shutil.rmtree(os.path.join(rig.mount, 's3', name))


if __name__ == '__main__':
    main()
