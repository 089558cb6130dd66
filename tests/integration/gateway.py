# SPDX-License-Identifier: Apache-2.0
"""Starts tercet-gateway for a test cluster, and sends requests to it with curl or, for many concurrent requests, with http.client."""
import http.client, json, os, socket, subprocess

from cluster import Daemon, free_ports, program, wait_until

MIB = 1 << 20


def send_last(s, data):
    """Sends @data and the end of the stream in one TCP segment, so that the gateway gets a single event for both."""
    s.sendall(data, socket.MSG_MORE)
    s.shutdown(socket.SHUT_WR)


class Gateway(Daemon):
    def __init__(self, cluster, *options, conf=None):
        self.port = free_ports(1)[0]
        self.url = 'http://127.0.0.1:%d' % self.port
        super().__init__('gateway-%d' % self.port, [program('tercet-gateway'), '--config=' + (conf or cluster.conf),
                                                    '--listen=127.0.0.1:%d' % self.port, *options],
                         os.path.join(cluster.dir, 'log', 'gateway-%d' % self.port))
        cluster.daemons[self.name] = self

    def start_healthy(self):
        self.start()
        wait_until('the gateway is healthy', lambda: self.alive() and self.ask('GET', '/health') == 200, 60)

    def curl(self, path, *args, data=None):
        """Returns the status, the headers with lower-case names, and the body."""
        p = subprocess.run(['curl', '-sS', '-i', '--path-as-is', '--max-time', '60', *args, self.url + path], input=data or b'',
                           capture_output=True, timeout=90)
        if p.returncode == 7:
            raise ConnectionError(p.stderr)
        assert p.returncode == 0, (path, args, p.stderr)
        rest = p.stdout
        while True:
            head, _, rest = rest.partition(b'\r\n\r\n')
            if not head.startswith(b'HTTP/1.1 100'):
                break
        lines = head.decode('latin-1').split('\r\n')
        return int(lines[0].split()[1]), {k.lower(): v for k, v in (line.split(': ', 1) for line in lines[1:])}, rest

    def put(self, path, data, *args):
        return self.curl(path, '-T', '-', '-H', 'Content-Length: %d' % len(data), '-H', 'Transfer-Encoding:', *args, data=data)[0]

    def json(self, path):
        status, _, body = self.curl(path)
        assert status == 200, (path, status, body)
        return json.loads(body)

    def ask(self, method, path, body=None, **headers):
        """Like request(), but returns only the status."""
        return self.request(method, path, body, **headers)[0]

    def request(self, method, path, body=None, **headers):
        """Returns the status, the headers and the body. An underscore in the name of a request header stands for a hyphen."""
        c = http.client.HTTPConnection('127.0.0.1', self.port, timeout=90)
        try:
            c.request(method, path, body, {k.replace('_', '-'): v for k, v in headers.items()})
            answer = c.getresponse()
            return answer.status, answer.headers, answer.read()
        finally:
            c.close()
