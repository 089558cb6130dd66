#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Slow, stalled and idle clients cannot block either port of the gateway, and its health checks and metrics tell when one is full."""
import contextlib, json, os, re, resource, socket

import suite
from cluster import BUILD, Cluster, wait_until
from s3 import Client, S3Gateway, make_key

suite.declare('ram')

SIZE = 8 << 20
S3_HEALTH = '/.tercet/health'


class Port:
    def __init__(self, g, key, name):
        self.g, self.name, self.client = g, name, Client(g, key)
        self.number = g.s3_port if name == 's3' else g.port

    def connect(self):
        s = socket.socket()
        s.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        s.settimeout(50)  # less than the idle timeout, which would free the port anyway
        s.connect(('127.0.0.1', self.number))
        return s

    def start(self, method, name, lines=''):
        s = self.connect()
        url = self.client.presign(method, '/bucket/' + name) if self.name == 's3' else '/files/s3/bucket/' + name
        s.sendall(('%s %s HTTP/1.1\r\nHost: 127.0.0.1:%d\r\n%s\r\n' % (method, url, self.number, lines)).encode())
        return s

    def get(self):
        with self.start('GET', 'small', 'Connection: close\r\n') as s, s.makefile('rb') as f:
            return f.read()

    def metric(self, name):
        text = self.g.request('GET', '/metrics')[2].decode()
        return float(re.search(r'^tercet_gateway_connections%s\{port="%s"\} (\S+)$' % (name, self.name), text, re.M).group(1))


class SkippingGateway(S3Gateway):
    """The test can advance its monotonic clock. It waits for the cluster for longer than any test skips."""

    def __init__(self, c, *options):
        conf = os.path.join(c.dir, 'patient.conf')
        with open(c.conf) as old, open(conf, 'w') as new:
            new.write(old.read() + '[gateway]\nwait = 600s\n[limits]\nclient_memory_max = 32M\n')
        super().__init__(c, *options, conf=conf)
        self.uptime = os.path.join(c.dir, 'uptime-%d' % self.port)
        self.skip(0)
        self.args[:0] = ['env', 'LD_PRELOAD=%s/tests/integration/libfake-clock.so' % BUILD, 'FAKE_UPTIME=' + self.uptime,
                         'ASAN_OPTIONS=verify_asan_link_order=0:' + os.environ.get('ASAN_OPTIONS', '')]

    def skip(self, seconds):
        with open(self.uptime, 'ab') as f:
            f.write(bytes(seconds))


def start(c, key, *options, kind=S3Gateway):
    g = kind(c, *options).start_serving(key)
    wait_until('a healthy gateway', lambda: health(g)[:2] == (200, 200))
    return g, [Port(g, key, name) for name in ('http', 's3')]


def health(g):
    status, _, body = g.request('GET', '/health')
    return status, Client(g, None).send('GET', S3_HEALTH).status, json.loads(body).get('overloaded')


@suite.case
def many_downloads(c, key):
    g, ports = start(c, key)
    for port in ports:
        with contextlib.ExitStack() as stack:
            for s in [stack.enter_context(port.start('GET', 'large')) for _ in range(300)]:
                assert s.recv(12) == b'HTTP/1.1 200'
            assert port.get().endswith(b'content') and health(g) == (200, 200, None) and port.metric('_busy') >= 300
    assert g.stop() == 0


@suite.case
def full_ports(c, key):
    """The uploads keep sending, so they do not count as stalled however slow this machine is."""
    g, ports = start(c, key, '--connections-max=2')
    for port, other in ports, ports[::-1]:
        wait_until('earlier requests have ended', lambda: port.metric('_busy') == other.metric('_busy') == 0)
        uploads = [port.start('PUT', '%s%d' % (port.name, i), 'Content-Length: %d\r\nExpect: 100-continue\r\n' % SIZE) for i in range(2)]
        assert all(s.recv(100).startswith(b'HTTP/1.1 100') for s in uploads)
        idle = [port.connect() for _ in range(40)]
        for s in idle[::2]:
            s.sendall(b'GET /unfinished')

        def busy(check):
            for s in uploads:
                s.sendall(bytes(SIZE // 8))
            return check()
        refusal = busy(port.get)
        assert refusal.startswith(b'HTTP/1.1 503') and b'Retry-After' in refusal, refusal
        assert (b'<Code>SlowDown</Code>' if port.name == 's3' else b'"overloaded"') in refusal, refusal
        assert busy(lambda: health(g)) == (503, 503 if port.name == 's3' else 200, port.name)
        assert busy(other.get).endswith(b'content')
        assert busy(lambda: [port.metric(name) for name in ('_busy', '_max', '_refused_total')]) == [2, 2, 1]
        for s in uploads:
            s.sendall(bytes(SIZE // 2))
            assert s.recv(100).startswith(b'HTTP/1.1 20')
        wait_until('the port is free', lambda: health(g) == (200, 200, None))
        for s in uploads + idle:
            s.close()
    assert g.said('connection limit is reached')
    assert g.stop() == 0


@suite.case
def health_path(c, key):
    """The path of the health check is a key wherever it could be one."""
    g, _ = start(c, key)
    client = Client(g, key)
    assert client.send('HEAD', S3_HEALTH).status == 200 and json.loads(client.send('GET', S3_HEALTH).body)['serves']
    client.send('GET', S3_HEALTH, headers={'host': 'bucket.localhost'}).expect(403, 'AccessDenied')
    client.request('GET', S3_HEALTH).expect(404, 'NoSuchBucket')
    assert g.stop() == 0


@suite.case
def few_descriptors(c, key):
    g = S3Gateway(c)
    g.args[:0] = ['prlimit', '--nofile=1024']
    g.start_serving(key)
    assert 256 <= Port(g, key, 's3').metric('_max') < 400 and g.said('limit on open files is too low')
    assert g.stop() == 0


@suite.case
def stalled_clients(c, key):
    """A download that is not read and an upload that only trickles give way."""
    g, ports = start(c, key, '--connections-max=1', kind=SkippingGateway)
    wait_until('earlier requests have ended', lambda: ports[1].metric('_busy') == 0)
    download, upload = ports[0].start('GET', 'large'), ports[1].start('PUT', 'trickle', 'Content-Length: %d\r\n' % SIZE)
    wait_until('both have begun', lambda: [port.metric('_busy') for port in ports] == [1, 1])

    def admits():
        upload.sendall(b'x')
        g.skip(1)
        return health(g) == (200, 200, None)
    wait_until('both count as stalled', admits, 50)
    for port in ports:
        assert port.get().endswith(b'content') and port.metric('_stalled_total') == 1
    with download, upload, contextlib.suppress(ConnectionResetError):
        assert len(download.makefile('rb').read()) < SIZE
    ports[1].client.request('HEAD', '/bucket/trickle').expect(404)
    assert g.stop() == 0


@suite.case
def paused_downloads(c, key):
    """While the port has room, a download may pause for longer than the timeout that ends a silent upload."""
    g, ports = start(c, key, kind=SkippingGateway)
    downloads = [port.start('GET', 'large', 'Connection: close\r\n') for port in ports]
    assert all(s.recv(12) == b'HTTP/1.1 200' for s in downloads)
    with ports[1].start('PUT', 'silent', 'Content-Length: 1\r\n') as upload:
        for port in ports * 10:
            g.skip(5)
            assert port.get().endswith(b'content')
        assert upload.recv(100) == b''
    for s in downloads:
        with s, s.makefile('rb') as f:
            assert f.read().endswith(b'\r\n\r\n' + bytes(SIZE))
    assert g.stop() == 0


@suite.case
def upload_budget(c, key):
    """The budget of this gateway admits 64 large uploads, on both ports together."""
    g, ports = start(c, key, kind=SkippingGateway)

    def begin(n):
        return [ports[i % 2].start('PUT', 'queued', 'Content-Length: %d\r\nExpect: 100-continue\r\n' % SIZE) for i in range(n)]

    def counts(seconds=0):
        """Returns the numbers of waiting and refused uploads, and keeps the admitted ones from stalling."""
        for s in admitted:
            s.sendall(bytes(16 << 10))
        text = g.request('GET', '/metrics')[2].decode()
        g.skip(seconds)
        return [int(n) for n in re.findall(r'^tercet_gateway_uploads_\w+ (\d+)$', text, re.M)]

    def admit(uploads):
        assert all(s.recv(100).startswith(b'HTTP/1.1 100') for s in uploads)
        return uploads

    admitted = admit(begin(64))
    first = begin(1)
    wait_until('an upload waits', lambda: counts() == [1, 0])
    later = begin(2)
    wait_until('three uploads wait', lambda: counts() == [3, 0])
    ports[1].client.put('/bucket/small', b'content')
    assert all(port.get().endswith(b'content') for port in ports)
    admitted.pop().close()
    admitted += admit(first)
    wait_until('the later ones are refused', lambda: counts(3) == [0, 2], 90)
    for s, error in zip(later, (b'"overloaded"', b'SlowDown')):
        refusal = s.makefile('rb').read()
        assert refusal.startswith(b'HTTP/1.1 503') and error in refusal, refusal
    g.skip(11)
    admitted += admit(begin(1))
    assert sum(port.metric('_stalled_total') for port in ports) >= 1
    later = begin(70)  # These are still waiting at the shutdown.
    g.request('GET', '/health')
    assert g.stop() == 0


@suite.case
def slow_small_uploads(c, key):
    """Prompt uploads overtake slow ones, of which this gateway admits 21, and a slow one does so too once its body is complete."""
    g, ports = start(c, key, kind=SkippingGateway)
    size = 100 << 10

    def waiting():
        return int(re.search(r'^tercet_gateway_uploads_waiting (\d+)$', g.request('GET', '/metrics')[2].decode(), re.M).group(1))

    def queued():
        """Each admitted upload that is aborted as stalled makes room for one that waits."""
        return waiting() + sum(port.metric('_stalled_total') for port in ports)

    slow = [ports[i % 2].start('PUT', 'slow%d' % i, 'Content-Length: %d\r\n' % size) for i in range(200)]
    for i, s in enumerate(slow):
        s.sendall(bytes((0, 1, size - 1)[i % 3]))
    wait_until('slow uploads wait', lambda: queued() >= len(slow) - 21)
    for port in ports:
        for data in b'x', os.urandom(128 << 10):
            for expect in '', 'Expect: 100-continue\r\n':
                with port.start('PUT', 'prompt', 'Content-Length: %d\r\n%s' % (len(data), expect)) as s:
                    assert not expect or s.recv(100).startswith(b'HTTP/1.1 100')
                    s.sendall(data)
                    assert s.recv(100).startswith(b'HTTP/1.1 20')
                assert ports[1].client.get('/bucket/prompt') == data
    assert queued() >= len(slow) - 21
    for s in slow[-6:]:
        s.close()
    for i in range(len(slow) - 12, len(slow) - 6):
        slow[i].sendall(bytes((size, size - 1, 1)[i % 3]))
        assert slow[i].recv(100).startswith(b'HTTP/1.1 20') and ports[1].client.get('/bucket/slow%d' % i) == bytes(size)
    assert waiting() > 0
    assert g.stop() == 0


def main():
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    with Cluster(1, 3, cluster_conf='pg_count=64') as c:
        key = make_key(c.start(), 'writer', '--role=write', '--directory=/s3')
        client = Client(S3Gateway(c).start_serving(key), key)
        client.request('PUT', '/bucket').expect()
        client.put('/bucket/large', bytes(SIZE))
        client.put('/bucket/small', b'content')
        for case in suite.chosen(many_downloads, full_ports, health_path, few_descriptors, stalled_clients, paused_downloads,
                                 upload_budget, slow_small_uploads):
            print(case.__name__, flush=True)
            case(c, key)


if __name__ == '__main__':
    main()
