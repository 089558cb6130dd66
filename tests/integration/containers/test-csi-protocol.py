#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Tests the gRPC server of tercet-csi without a cluster: its command line, sockets, limits, locks, cancellation and child processes.

Most cases run it with the handlers of csi-driver.c, which block for as long as the test wants. Well-formed calls come from Debian's gRPC
library, and the others from the few lines of HTTP/2 below.
"""
import contextlib, ctypes, fcntl, os, signal, socket, stat, struct, subprocess, tempfile, urllib.parse

import suite
from csi import Client, Driver, capability, fails, grpc
from cluster import BUILD, SANITIZER_REPORTS, program, read, sanitizer_reports, wait_until, write

suite.declare('sanitized')

MIB = 1 << 20
CHILDREN, WAITING, CONNECTIONS = 8, 256, 384
DATA, HEADERS, RST_STREAM, SETTINGS, PING, CONTINUATION = 0, 1, 3, 4, 6, 9
END_STREAM, END_HEADERS = 1, 4
PROBE, DELETE, CREATE = '/csi.v1.Identity/Probe', '/csi.v1.Controller/DeleteVolume', '/csi.v1.Controller/CreateVolume'
STATS, LIST = '/csi.v1.Node/NodeGetVolumeStats', '/csi.v1.Controller/ListSnapshots'
NGHTTP2 = ctypes.CDLL('libnghttp2.so.14')


def varint(n):
    return bytes([n]) if n < 128 else bytes([n & 127 | 128]) + varint(n >> 7)


def field(number, value):
    return varint(number << 3 | 2) + varint(len(value)) + value


def framed(message, flag=0):
    return struct.pack('>BI', flag, len(message)) + message


class Header(ctypes.Structure):
    _fields_ = [('name', ctypes.c_char_p), ('value', ctypes.c_char_p), ('rest', ctypes.c_size_t * 3)]


class Raw:
    """An HTTP/2 connection that sends whatever it is told to. It never extends the server's flow-control window."""

    def __init__(self, path):
        self.socket, self.inflater, self.last, self.answers = socket.socket(socket.AF_UNIX), ctypes.c_void_p(), -1, {}
        self.socket.connect(path)
        self.socket.settimeout(120)
        self.input = self.socket.makefile('rb')
        assert NGHTTP2.nghttp2_hd_inflate_new(ctypes.byref(self.inflater)) == 0
        self.socket.sendall(b'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n')
        self.send(SETTINGS, 0, 0, b'')

    def close(self):
        self.input.close()
        self.socket.close()

    def send(self, kind, flags, stream, payload):
        self.socket.sendall(struct.pack('>I', len(payload))[1:] + struct.pack('>BBI', kind, flags, stream) + payload)

    def begin(self, path, body=b'', end=True, headers=()):
        headers = {':method': 'POST', ':scheme': 'http', ':path': path, ':authority': '/var/lib/kubelet/csi.sock',
                   'content-type': 'application/grpc', 'te': 'trailers', **dict(headers)}
        self.last += 2
        self.send(HEADERS, END_HEADERS, self.last,
                  b''.join(b'\0%c%b%c%b' % (len(k), k.encode(), len(v), v.encode()) for k, v in headers.items()))
        self.send(DATA, END_STREAM * end, self.last, body)
        return self.last

    def decode(self, block):
        while True:
            header, flags = Header(), ctypes.c_int()
            used = NGHTTP2.nghttp2_hd_inflate_hd2(self.inflater, ctypes.byref(header), ctypes.byref(flags), block,
                                                  ctypes.c_size_t(len(block)), 1)
            assert used >= 0
            block = block[used:]
            if flags.value & 2:
                yield header.name.decode(), header.value.decode('ascii')
            if flags.value & 1:
                NGHTTP2.nghttp2_hd_inflate_end_headers(self.inflater)
                return

    def receive(self):
        """Reads one frame and returns its type, or None if the connection has ended."""
        try:
            head = self.input.read(9)
        except ConnectionResetError:
            return None
        if not head:
            return None
        kind, _, stream = struct.unpack('>BBI', head[3:])
        payload = self.input.read(int.from_bytes(head[:3], 'big'))
        answer = self.answers.setdefault(stream, {'body': b''})
        if kind == HEADERS:
            answer.update(self.decode(payload))
        elif kind == DATA:
            answer['body'] += payload
        elif kind == RST_STREAM:
            answer['reset'] = int.from_bytes(payload, 'big')
        return kind

    def answer(self, stream, key='grpc-status'):
        while key not in self.answers.get(stream, ()):
            assert self.receive() is not None, 'the server closed the connection'
        return self.answers[stream]

    def code(self, stream):
        number = int(self.answer(stream)['grpc-status'])
        return next(code.name for code in grpc.StatusCode if code.value[0] == number)

    def call(self, *args, **options):
        return self.code(self.begin(*args, **options))

    def sync(self):
        """Returns once the server has processed everything that was sent so far."""
        assert self.call(PROBE, framed(b'')) == 'OK'

    def ping(self):
        self.send(PING, 0, 0, bytes(8))
        while (kind := self.receive()) != PING:
            assert kind is not None, 'the server closed the connection'

    def wait_for_end(self):
        while self.receive() is not None:
            pass


class Server(Driver):
    def __init__(self, work):
        super().__init__(work, work, executable=BUILD + '/tests/integration/csi-driver')
        self.work = work
        write(work + '/events', '')

    def start(self):
        runs = len(self.pids('end', 'background'))
        super().start()
        wait_until('the first background job', lambda: len(self.pids('end', 'background')) > runs, every=0.01)
        self.wait_idle()
        return self

    def wait_idle(self):
        wait_until('the end of all children', lambda: not self.children(), every=0.01)

    def pids(self, event, name):
        return [int(line.split()[2]) for line in read(self.work + '/events').splitlines() if line.startswith('%s %s' % (event, name))]

    def wait_begun(self, name, count=1):
        wait_until('the handler of ' + name, lambda: len(self.pids('begin', name)) >= count, every=0.01)
        return self.pids('begin', name)[-1]

    @contextlib.contextmanager
    def blocked(self):
        with open(self.work + '/gate', 'w') as gate:
            fcntl.flock(gate, fcntl.LOCK_EX)
            yield

    def memory(self):
        """The driver's resident size, and its children's shares of the memory that is not backed by files."""
        def size(pid, *names):
            return sum(int(line.split()[1]) << 10 for line in read('/proc/%d/smaps_rollup' % pid).splitlines() if line.startswith(names))
        return size(self.proc.pid, 'Rss:') + sum(size(pid, 'Pss_Anon:', 'Pss_Shmem:') for pid in self.children())


def wait_dead(pid):
    def dead():
        try:
            return read('/proc/%d/stat' % pid).rpartition(')')[2].split()[0] == 'Z'
        except (FileNotFoundError, ProcessLookupError):
            return True
    wait_until('the end of process %d' % pid, dead, every=0.01)


@suite.case
def test_command_line(work):
    def run(*args, **env):
        p = subprocess.run([program('tercet-csi'), *args], capture_output=True, text=True, timeout=60,
                           env={**{k: v for k, v in os.environ.items() if k != 'CSI_ENDPOINT'}, **env})
        return p.returncode, p.stderr

    good = ['--endpoint=%s/csi.sock' % work, '--root=' + work, '--controller']
    for args, says in ((good[1:], 'required'), (good[:2], 'no service'), (good + ['x'], 'unexpected'), (good + ['--root=k8s'], 'absolute'),
                       (good + ['--endpoint=tcp://127.0.0.1:1'], 'Unix socket'), (good + ['--node='], '--node'),
                       *((good + ['--name=' + name], '--name') for name in ('', 'a_b', 'a.', '-a', 'a' * 64))):
        status, error = run(*args)
        assert status == 2 and says in error, (args, error)
    write(work + '/file', 'kept')
    for path, says in (('/file', 'not a socket'), ('/missing/csi.sock', 'No such file'), ('/' + 'x' * 108, 'too long')):
        status, error = run(*good[1:], CSI_ENDPOINT='unix://' + work + path)
        assert status == 1 and says in error, error
    assert read(work + '/file') == 'kept'

    with Driver(work, work, '--controller', '--name=other.example', within=['sh', '-c', 'umask 0; exec "$@"', 'sh']) as d:
        assert stat.S_IMODE(os.stat(d.socket).st_mode) == 0o600
        status, error = run(*good)
        assert status == 1 and 'another process is listening' in error, error
        d.kill()
        assert os.path.exists(d.socket)
        d.start()
        # These bytes follow from the field numbers in the specification, and not from our csi.proto.
        raw, version = Raw(d.socket), subprocess.check_output([program('tercet-csi'), '--version']).split()[1]
        for method, response in (('Probe', field(1, b'\x08\x01')), ('GetPluginInfo', field(1, b'other.example') + field(2, version)),
                                 ('GetPluginCapabilities', field(1, field(1, b'\x08\x01')) + field(1, field(2, b'\x08\x01')))):
            assert raw.answer(raw.begin('/csi.v1.Identity/' + method, framed(b'')))['body'] == framed(response), method
        fails('UNIMPLEMENTED', d.NodeGetInfo)
        # A driver whose socket was deleted leaves that of its successor alone.
        os.unlink(d.socket)
        with Driver(work, work, '--controller') as successor:
            assert d.stop() == 0
            assert successor.listens()
    assert not os.path.exists(d.socket)


@suite.case
def test_malformed_calls(work):
    with Server(work) as d:
        raw, empty = Raw(d.socket), framed(b'')
        for code, path, body, headers in (
            ('OK', PROBE, empty, {'content-type': 'application/grpc+proto', 'grpc-timeout': '99999999H'}),
            ('OK', PROBE, empty, {'grpc-encoding': 'gzip'}),
            ('UNIMPLEMENTED', '/csi.v1.Node/NodeStageVolume', empty, {}),
            ('UNIMPLEMENTED', PROBE + '\0x', empty, {}),
            ('UNIMPLEMENTED', PROBE, b'', {}),
            ('UNIMPLEMENTED', PROBE, empty + empty, {}),
            ('UNIMPLEMENTED', PROBE, framed(b'x', 1), {'grpc-encoding': 'gzip'}),
            ('INTERNAL', PROBE, framed(b'', 1), {}),
            ('INTERNAL', PROBE, framed(b'', 2), {}),
            ('INTERNAL', PROBE, empty[:3], {}),
            ('INTERNAL', DELETE, framed(field(1, b'abc'))[:-1], {}),
            ('RESOURCE_EXHAUSTED', PROBE, b'\0\xff\xff\xff\xff', {}),
            *(('INTERNAL', PROBE, empty, {'grpc-timeout': text}) for text in ('', '5', 'S', '-1S', '1s', '1SS', '123456789S')),
            *(('INTERNAL', DELETE, framed(message), {}) for message in (b'\xff', b'\x0a\x05a', b'\x08\x01', b'\0\0', b'\x0b',
                                                                        b'\x8a\x80\x80\x80\x10\x01a')),
            ('INVALID_ARGUMENT', DELETE, framed(field(1, b'a\0b')), {}),
            ('INVALID_ARGUMENT', DELETE, framed(field(1, b'a\xff')), {}),
            ('INVALID_ARGUMENT', CREATE, framed(field(4, field(1, b'mode') + field(2, b'7\0'))), {}),
            ('INVALID_ARGUMENT', CREATE, framed(field(2, b'') * 2), {}),
            ('INVALID_ARGUMENT', CREATE, framed(field(3, b'') * 4097), {}),
            ('OK', CREATE, framed(field(3, b'') * 4096), {}),
            ('OK', CREATE, framed(field(99, b'\0\xff' * 200) + b'\x79' + bytes(8) + b'\x7d' + bytes(4) + b'\x78\x80\x01'), {}),
            ('DEADLINE_EXCEEDED', DELETE, framed(field(1, b'late')), {'grpc-timeout': '0n'}),
        ):
            assert raw.call(path, body, headers=headers) == code, (code, path, body[:40], headers, raw.answers[raw.last])
        assert not d.pids('begin', 'a') and not d.pids('begin', 'late')
        assert raw.answer(raw.begin(PROBE, empty, headers={':method': 'GET'}))[':status'] == '405'
        assert raw.answer(raw.begin(PROBE, empty, headers={'content-type': 'application/grpc-web'}))[':status'] == '415'
        assert raw.call('/grpc.reflection.v1.ServerReflection/ServerReflectionInfo', end=False) == 'UNIMPLEMENTED'

        stream = raw.begin(DELETE, end=False)
        for byte in framed(field(1, b'pieces')):
            raw.send(DATA, 0, stream, bytes([byte]))
        raw.send(DATA, END_STREAM, stream, b'')
        assert raw.code(stream) == 'OK' and d.pids('end', 'pieces')

        with contextlib.suppress(BrokenPipeError, ConnectionResetError):
            for kind in HEADERS, CONTINUATION, CONTINUATION:
                raw.send(kind, 0, raw.last + 2, b'\0\1a\1b' * 3000)
        raw.wait_for_end()
        with socket.socket(socket.AF_UNIX) as s:
            s.connect(d.socket)
            s.sendall(b'GET / HTTP/1.1\r\nHost: localhost\r\n\r\n')
            while s.recv(4096):
                pass

        assert 'without an answer' in fails('INTERNAL', d.DeleteVolume, volume_id='silent')
        second = Client(work + '/second.sock')
        second.NotifyRegistrationStatus(error='x' * 5000)
        fails('UNIMPLEMENTED', second.DeleteVolume, volume_id='a')
        fails('UNIMPLEMENTED', d.NotifyRegistrationStatus)
        fails('UNIMPLEMENTED', d.CreateVolume.stub, d.CreateVolume.request(name='x' * 128), compression=grpc.Compression.Gzip)


@suite.case
def test_size_limits(work):
    with Server(work) as d:
        for name, fields in (
            ('name', lambda n: {'name': 'x' * (128 + n)}),
            ('snapshot_id', lambda n: {'volume_content_source': {'snapshot': {'snapshot_id': 'é' * 64 + 'x' * n}}}),
            ('parameters', lambda n: {'parameters': {'a': 'x' * 2047, 'b': 'x' * (2047 + n)}, 'secrets': {'a': 'x' * 4000}}),
            ('secrets', lambda n: {'secrets': {'password': 'hunter2!' * 511 + 'x' * n}}),
            ('mount_flags', lambda n: {'volume_capabilities': [capability(mount_flags=['x' * 2048, 'x' * (2048 + n)])] * 2}),
        ):
            d.CreateVolume(**fields(0))
            assert fails('INVALID_ARGUMENT', d.CreateVolume, **fields(1)).startswith(name + ' is larger')
        assert 'secrets is larger' in read(d.log) and 'hunter2' not in read(d.log)
        assert 1000 < len(fails('NOT_FOUND', d.NodeUnpublishVolume, target_path='/' * 4095)) <= 1024
        fails('INVALID_ARGUMENT', d.NodeUnpublishVolume, target_path='/' * 4096)

        create = d.channel.unary_unary(CREATE)
        for _ in range(8):  # more than the server can buffer at once
            create(field(15, bytes(MIB - 4)))
            assert len(d.ListSnapshots(max_entries=MIB - 4).next_token) == MIB - 4
        fails('RESOURCE_EXHAUSTED', create, field(15, bytes(MIB - 3)))
        fails('RESOURCE_EXHAUSTED', d.ListSnapshots, max_entries=MIB - 3)


@suite.case
def test_text(work):
    with Server(work) as d:
        text, raw = ' 100%41 "é\\\n\x1b[2J\u202e ', Raw(d.socket)
        shown = ' 100%41 "é\\\\x0a\\x1b[2J\\xe2\\x80\\xae '
        assert fails('NOT_FOUND', d.NodeUnpublishVolume, target_path=text) == shown
        sent = raw.answer(raw.begin('/csi.v1.Node/NodeUnpublishVolume', framed(field(2, text.encode()))))['grpc-message']
        assert sent == sent.strip() and urllib.parse.unquote(sent) == shown
        assert 'error=" 100%41 \\x22é\\x5c\\x0a\\x1b[2J\\xe2\\x80\\xae "\n' in read(d.log)
        d.DeleteVolume(volume_id='a"\x1b')
        assert 'method=DeleteVolume subject="a\\x22\\x1b"' in read(d.log)
        assert set(fails('NOT_FOUND', d.NodeUnpublishVolume, target_path='€' * 1000)) == {'€'}


@suite.case
def test_cancellation(work):
    """A handler that holds a lock outlives its client, and keeps the lock. One without a lock is killed."""
    with Server(work) as d:
        for how in 'reset', 'disconnect':
            with d.blocked():
                raw = Raw(d.socket)
                streams = [raw.begin(DELETE, framed(field(1, how.encode()))), raw.begin(STATS, framed(field(1, b'stats-' + how.encode())))]
                d.wait_begun(how)
                query = d.wait_begun('stats-' + how)
                fails('ABORTED', d.DeleteVolume, volume_id=how)
                for stream in streams if how == 'reset' else ():
                    raw.send(RST_STREAM, 0, stream, struct.pack('>I', 8))
                if how == 'disconnect':
                    raw.close()
                wait_dead(query)
                fails('ABORTED', d.DeleteVolume, volume_id=how)
            d.wait_idle()
            assert len(d.pids('end', how)) == 1 and not d.pids('end', 'stats')
            d.DeleteVolume(volume_id=how)
        with d.blocked():
            assert Raw(d.socket).call(STATS, framed(field(1, b'stats')), headers={'grpc-timeout': '50m'}) == 'DEADLINE_EXCEEDED'
            d.wait_idle()


@suite.case
def test_killed_processes(work):
    with Server(work) as d:
        with d.blocked():
            call = d.DeleteVolume.future(volume_id='parent')
            command = d.wait_begun('command')
            os.kill(d.wait_begun('parent'), signal.SIGKILL)
            assert 'killed by signal 9' in fails('UNAVAILABLE', call.result)
            assert not os.path.exists('/proc/%d' % command)

            call, handler = d.DeleteVolume.future(volume_id='unkillable'), d.wait_begun('unkillable')
            d.wait_begun('keeper')
            os.kill(handler, signal.SIGKILL)
            wait_until('the handler to be reaped', lambda: not os.path.exists('/proc/%d' % handler), every=0.01)
            fails('ABORTED', d.DeleteVolume, volume_id='unkillable')
        fails('UNAVAILABLE', call.result)

        with d.blocked():
            call = d.DeleteVolume.future(volume_id='parent')
            family = d.wait_begun('parent', 2), d.wait_begun('command', 2)
            d.kill()
            for pid in family:
                wait_dead(pid)
            fails('UNAVAILABLE', call.result)


@suite.case
def test_background(work):
    """Requests during a run lead to exactly one more."""
    with Server(work) as d:
        with d.blocked():
            d.DeleteVolume(volume_id='wake')
            running = d.wait_begun('background', 2)
            for _ in range(3):
                d.DeleteVolume(volume_id='wake')
            assert d.children() == [running]
        d.wait_begun('background', 3)
        d.wait_idle()
        d.Probe()
        assert len(d.pids('end', 'background')) == 3 and not d.children()


@suite.case
def test_overload(work):
    """Each queue and buffer is filled while handlers block. Probes and other methods are still served, and memory stays bounded."""
    with Server(work) as d:
        with d.blocked():
            # Like the kubelet, these calls have a connection each.
            callers = [Raw(d.socket) for _ in range(CHILDREN + WAITING)]
            for n, raw in enumerate(callers):
                raw.begin(DELETE, framed(field(1, b'v%d' % n) + field(15, bytes(2000))))
                raw.sync()
            d.wait_begun('v', CHILDREN)
            assert 'too many calls' in fails('UNAVAILABLE', d.DeleteVolume, volume_id='more')
            fails('ABORTED', d.DeleteVolume, volume_id='v100')
            d.CreateVolume()
            queries = [d.NodeGetVolumeStats.future(volume_id='stats') for _ in range(CHILDREN)]
            d.wait_begun('stats', CHILDREN)
            # A waiting call that is cancelled never runs, and frees its place and its lock.
            callers[100].send(RST_STREAM, 0, 1, struct.pack('>I', 8))
            callers[100].sync()
            assert callers[100].call(DELETE, framed(field(1, b'v100')), headers={'grpc-timeout': '1m'}) == 'DEADLINE_EXCEEDED'
            del callers[100]

            idle = [Raw(d.socket) for _ in range(CONNECTIONS - len(callers) + 10)]
            idle[-1].sync()
            idle[0].wait_for_end()

            hog = Raw(d.socket)
            large = [hog.begin(CREATE, struct.pack('>BI', 0, MIB), end=False) for _ in range(7)]
            assert hog.code(large[6]) == 'UNAVAILABLE'
            assert hog.call(LIST, framed(b'\x08' + varint(MIB - 4))) == 'UNAVAILABLE'
            for stream in large[:6]:  # The server reads this at once, so the flow-control window is never exceeded.
                for _ in range(MIB >> 14):
                    hog.send(DATA, 0, stream, bytes(1 << 14))
                    hog.sync()
            for raw, count in (idle[-2], 500), (idle[-1], 300):
                for _ in range(count):
                    raw.begin(CREATE, framed(bytes(2048))[:10], end=False)
                    raw.ping()
            assert idle[-1].answer(idle[-1].last, 'reset')['reset'] == 7  # REFUSED_STREAM
            Raw(d.socket).sync()
            assert len(d.children()) == 2 * CHILDREN
            if not SANITIZER_REPORTS:
                print('%.1f MiB with all queues full' % (d.memory() / MIB))
                assert d.memory() < 32 * MIB
        for query in queries:
            query.result()
        assert {raw.code(1) for raw in callers} == {'OK'}
        assert len(d.pids('end', 'v')) == len(callers) and not d.pids('begin', 'v100')


@suite.case
def test_client_that_does_not_read(work):
    with Server(work) as d:
        raw = Raw(d.socket)
        raw.socket.settimeout(0.2)
        with contextlib.suppress(TimeoutError, BrokenPipeError, ConnectionResetError):
            for _ in range(100000):
                raw.begin(PROBE, framed(b''))
            raise AssertionError('the server keeps reading')
        d.Probe()


@suite.case
def test_stop(work):
    with Server(work) as d:
        raw = Raw(d.socket)
        with d.blocked():
            d.DeleteVolume(volume_id='wake')
            background = d.wait_begun('background', 2)
            streams = [raw.begin(DELETE, framed(field(1, b'v%d' % n))) for n in range(CHILDREN + 1)]
            d.wait_begun('v', CHILDREN)
            raw.sync()
            d.signal(signal.SIGTERM)
            assert raw.code(streams[-1]) == 'UNAVAILABLE'
            # The handlers stay blocked, and so are killed after the grace period.
            assert {raw.code(stream) for stream in streams} == {'UNAVAILABLE'}
            assert d.proc.wait(60) == 0
            for pid in background, *d.pids('begin', 'v'):
                wait_dead(pid)
        assert not os.path.exists(d.socket) and not os.path.exists(work + '/second.sock')

        # A running call gets its answer. The driver is suspended while the handler finishes, so the grace period cannot run out.
        d.start()
        with d.blocked():
            call, handler = d.DeleteVolume.future(volume_id='last'), d.wait_begun('last')
            d.signal(signal.SIGSTOP)
            d.signal(signal.SIGTERM)
        wait_dead(handler)
        d.signal(signal.SIGCONT)
        call.result()
        assert d.proc.wait(60) == 0


def main():
    for name, test in list(globals().items()):
        if name.startswith('test_') and suite.selected(test):
            with tempfile.TemporaryDirectory(prefix='tercet-csi-') as work:
                test(work)
            print('ok', name[5:], flush=True)
    assert not (SANITIZER_REPORTS and sanitizer_reports()), sanitizer_reports()


if __name__ == '__main__':
    main()
