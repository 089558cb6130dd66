#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests the gateway's authentication and authorization.

It tries every route with every role, and covers passwords, tokens, cookies, single-use login links, foreign hosts and cross-site requests,
malformed users files, the login throttle, 256 concurrent connections, users who are confined to a directory, and TLS certificates.
"""
import base64, glob, http.client, io, json, os, re, signal, socket, ssl, subprocess, sys, tarfile, time
from concurrent.futures import ThreadPoolExecutor

import suite
from cluster import Cluster, Daemon, free_ports, program, sh, wait_until

suite.declare('ram')

HERE = os.path.dirname(os.path.abspath(__file__))
ROLES = ('none', 'read', 'write', 'admin')


class Answer:
    def __init__(self, response):
        self.status, self.headers, body = response.status, response.headers, response.read()
        self.body = body
        try:
            self.doc = json.loads(body)
        except ValueError:
            self.doc = {}

    def __repr__(self):
        return '%d %r' % (self.status, self.body[:300])


def basic(name, password):
    return {'Authorization': 'Basic ' + base64.b64encode(('%s:%s' % (name, password)).encode()).decode()}


class Gateway(Daemon):
    def __init__(self, cluster, name='gateway', within=(), wait=True, **options):
        self.port = free_ports(1)[0]
        args = [*within, program('tercet-gateway'), '--config=' + cluster.conf, '--listen=127.0.0.1:%d' % self.port]
        args += ['--%s=%s' % (k.replace('_', '-'), v) for k, v in options.items()]
        super().__init__(name, args, os.path.join(cluster.dir, 'log', name))
        cluster.daemons[name] = self
        self.start()
        if wait:
            wait_until('it answers', lambda: self.ask('/health').status == 200)

    def accepts_connections(self):
        with socket.socket() as s:
            return s.connect_ex(('127.0.0.1', self.port)) == 0

    def ask(self, path, headers=None, method='GET', data=None, source='127.0.0.1'):
        c = http.client.HTTPConnection('127.0.0.1', self.port, timeout=60, source_address=(source, 0))
        try:
            c.request(method, path, data, headers or {})
            return Answer(c.getresponse())
        finally:
            c.close()

    def status(self, *args, **more):
        return self.ask(*args, **more).status

    def login(self, name, password):
        """The cookie, as a header."""
        a = self.ask('/login', {'Content-Type': 'application/json'}, 'POST', json.dumps({'name': name, 'password': password}))
        assert a.status == 200 and a.doc['name'] == name, a
        cookie = a.headers['Set-Cookie']
        assert 'HttpOnly' in cookie and 'SameSite=Strict' in cookie and 'Max-Age=43200' in cookie, cookie
        return {'Cookie': cookie.split(';')[0]}

    def logged(self, text):
        with open(self.log) as f:
            return text in f.read()


class Users:
    """The users file, written by the command and by htpasswd."""

    def __init__(self, cluster):
        self.path = os.path.join(cluster.dir, 'users')

    def tercet(self, *args, data='', code=0):
        p = subprocess.run([program('tercet'), 'gateway', '--users=' + self.path, *args], input=data, capture_output=True, text=True,
                           timeout=60)
        assert p.returncode == code, (args, p)
        return p.stdout.strip() if code == 0 else p.stderr

    def read(self):
        with open(self.path, encoding='latin-1') as f:
            return f.read()

    def write(self, text):
        with open(self.path, 'w', encoding='latin-1') as f:
            f.write(text)


def commands(u):
    """What is typed wrong changes nothing; comments and lines that are not understood stay."""
    u.tercet('user', 'reader', data='r-secret\n')
    u.tercet('user', 'writer', '--role=write', data='w-secret\n')
    u.tercet('user', 'boss', '--role=admin', data='b-secret\n')
    u.write('# ours\n' + u.read() + 'broken:\n')
    assert os.stat(u.path).st_mode & 0o7 == 0
    if os.access('/usr/bin/htpasswd', os.X_OK):
        sh('htpasswd -bB %s other o-secret' % u.path)
    else:
        u.tercet('user', 'other', data='o-secret\n')
    before = u.read()
    for args, data in ((('user', 'new'), ''), (('user', 'new', '--role=king'), 'x\n'), (('user', 'a:b'), 'x\n'), (('user', 'x\ny'), 'x\n'),
                       (('user', 'new', '--directory=home'), 'x\n'), (('user',), ''), (('link', 'x', '--role=read'), ''),
                       (('user', 'new', '--gid=5'), 'x\n'), (('user', 'new', '--uid=-1'), 'x\n'),
                       (('user', 'new', '--uid=3999999'), 'x\n')):
        assert len(u.tercet(*args, data=data, code=2).splitlines()) == 1, args
    for args in (('remove', 'nobody'), ('link', 'nobody'), ('token', 'boss')):
        u.tercet(*args, code=1)
    assert u.read() == before
    u.tercet('user', 'other', '--role=write')
    assert ':5: the password hash is missing' in u.tercet('list', code=1)
    u.write(u.read().replace('broken:\n', ''))
    listed = {e['name']: e for e in json.loads(u.tercet('list', '--json'))}
    assert listed['other'] == {'name': 'other', 'role': 'write', 'by': 'password', 'directory': '/'} and '# ours' in u.read()


@suite.case
def edits(c):
    """A file from another system is edited correctly, a mapping is kept until it is removed, and a short password gets a warning."""
    u = Users(c)
    u.path += '.edited'
    u.tercet('token', 'a')
    line = u.read().strip()
    u.write('\xef\xbb\xbf%s # first\r%s\r' % (line, 'b' + line[1:]))
    u.tercet('token', 'a', '--uid=root', '--directory=/x #1')
    u.tercet('remove', 'b')
    u.tercet('token', 'a', '--role=write')
    assert re.fullmatch(r'# first\na:[^:]+:write:0:0:/x #1/\n', u.read()), u.read()
    u.tercet('token', 'a', '--uid=none')
    assert json.loads(u.tercet('list', '--json')) == [{'name': 'a', 'role': 'write', 'by': 'token', 'directory': '/x #1'}]
    assert 'warning: the password' in sh('echo short | %s gateway user c --users=%s 2>&1' % (program('tercet'), u.path))


def routes():
    """Every address of the source with its role. What acts is asked about something that does not exist."""
    found = []
    for path in glob.glob(HERE + '/../../../src/gateway/**/*.c', recursive=True):
        with open(path) as f:
            found += re.findall(r'\{"([A-Z]+)", "(/[^"]*)", ROLE_([A-Z]+), ', f.read())
    assert len(found) > 10
    return [(m, p + ('none' if p.endswith('/') and p != '/' else ''), ROLES.index(r.lower())) for m, p, r in found if p != '/logout']


@suite.case
def every_route(g, cookies):
    for method, path, needs in routes():
        for role, name in enumerate((None, 'reader', 'writer', 'boss')):
            headers = {**cookies[name], 'X-Tercet': '1'} if name else {}
            if (method, path) == ('POST', '/api/v1/tradeoffs') and role >= needs:  # it measures for seconds
                continue
            a = g.ask(path, headers, method)
            where = (method, path, ROLES[role], a)
            if role >= needs:
                assert a.doc.get('error') not in ('login', 'role'), where
            elif role == 0:
                assert a.status == 401 and a.headers['WWW-Authenticate'].startswith('Basic ') and a.doc['error'] == 'login', where
            else:
                assert a.status == 403 and a.doc['error'] == 'role' and ROLES[needs] in a.doc['message'], where
            if needs > 0:
                assert g.status(path, {**headers, 'Host': 'evil.example'}, method) == 421, where
            if name and needs > 0 and method != 'GET':
                assert g.ask(path, cookies[name], method).doc.get('error') == 'no_header', where


@suite.case
def logins(g, u):
    """Each way to say who one is."""
    assert g.ask('/api/v1/me', basic('boss', 'b-secret')).doc.items() >= {'name': 'boss', 'role': 'admin', 'login': True}.items()
    assert g.ask('/api/v1/me', basic('other', 'o-secret')).doc['role'] == 'write'
    for wrong in (basic('boss', 'B-secret'), basic('nobody', 'x'), basic('', ''), basic('broken', ''), {'Authorization': 'Basic ???'},
                  {'Authorization': 'Bearer x'}, {'Authorization': 'Digest x'}, {'Cookie': 'tercet_%d=x.y.z' % g.port}):
        assert g.status('/api/v1/me', wrong, source='127.0.0.10') == 401, wrong
    # a page's script gets no window of the browser's
    for headers in ({'Sec-Fetch-Mode': 'cors'}, {'X-Tercet': '1'}):
        a = g.ask('/api/v1/me', headers)
        assert a.status == 401 and a.headers['WWW-Authenticate'].startswith('Bearer')
    assert g.status('/health') == 200 and g.ask('/health').doc == {'serves': True, 'fault_tolerant': False}

    token = u.tercet('token', 'prometheus')
    assert token not in u.read()
    wait_until('the token works', lambda: g.ask('/api/v1/me', {'Authorization': 'Bearer ' + token}).doc.get('name') == 'prometheus')
    assert g.status('/api/v1/me', basic('prometheus', token)) == 200
    u.tercet('remove', 'prometheus')
    wait_until('the token is revoked', lambda: g.status('/api/v1/me', {'Authorization': 'Bearer ' + token}) == 401)
    for _ in range(12):  # a program that was forgotten is no guess
        assert g.status('/api/v1/me', {'Authorization': 'Bearer ' + token}) == 401

    for form in ('name=boss&password=b-secret', 'password=b%2Dsecret&name=boss'):
        assert g.status('/login', method='POST', data=form, source='127.0.0.9') == 200, form
    for form in ('', '{', '{"name": 1}', 'name=boss', 'x' * 100000):
        assert g.status('/login', method='POST', data=form, source='127.0.0.9') == 400, form[:20]
    assert g.ask('/login', method='POST', data='name=boss&password=no', source='127.0.0.9').status == 401


@suite.case
def cookies_and_pages(g, other, u):
    """A page of another site can do nothing with the cookie; it is good at every gateway, and ends."""
    cookie = g.login('writer', 'w-secret')
    assert g.status('/files/by-page', cookie, 'PUT', 'x') == 403
    for site in ('cross-site', 'same-site'):
        assert g.status('/files/by-page', {**cookie, 'X-Tercet': '1', 'Sec-Fetch-Site': site}, 'PUT', 'x') == 403
    assert g.status('/login', {'Origin': 'http://evil.example'}, 'POST', 'name=writer&password=w-secret') == 403
    assert g.status('/files/by-page', {**cookie, 'X-Tercet': '1', 'Sec-Fetch-Site': 'same-origin'}, 'PUT', 'x') == 201
    value = cookie['Cookie'].split('=', 1)[1]
    there = {'Cookie': 'tercet_%d=%s' % (other.port, value)}
    assert other.ask('/api/v1/me', there).doc['name'] == 'writer'
    assert g.status('/logout', {**cookie, 'X-Tercet': '1'}, 'POST') == 204
    assert g.status('/api/v1/me', cookie) == 401
    u.tercet('user', 'writer', data='w-secret2\n')
    wait_until('another password ends sessions', lambda: other.status('/api/v1/me', there) == 401)
    wait_until('the old one is refused', lambda: g.status('/api/v1/me', basic('writer', 'w-secret')) == 401)
    u.tercet('user', 'writer', data='w-secret\n')
    wait_until('the password counts', lambda: g.status('/api/v1/me', basic('writer', 'w-secret'), source='127.0.0.7') == 200)


@suite.case
def links(g, u, c):
    url = u.tercet('link', 'boss', '--url=http://127.0.0.1:%d/' % g.port)
    path = url[url.index('/login'):]
    assert g.ask(path, method='HEAD').headers['Set-Cookie'] is None
    a = g.ask(path)
    assert a.status == 303 and a.headers['Location'] == '/', a
    assert g.ask('/api/v1/me', {'Cookie': a.headers['Set-Cookie'].split(';')[0]}).doc['name'] == 'boss'
    assert g.ask(path).doc['error'] == 'old_link'
    assert g.ask(path, {'Accept': 'text/html'}).headers['Location'] == '/?link=expired'
    assert g.status(path, {'Cookie': a.headers['Set-Cookie'].split(';')[0]}) == 303  # clicked again by who is in
    assert g.ask(path[:-1]).doc['error'] == 'old_link'
    assert u.tercet('link', 'boss') != u.tercet('link', 'boss')
    with open(c.conf) as f:
        conf = f.read()
    with open(c.conf, 'a') as f:
        f.write('\n[gateway]\nusers = %s\nlisten = 0.0.0.0:81\n' % u.path)
    assert c.tercet('gateway', 'link', 'boss').stdout.startswith('http://127.0.0.1:81/login?key=')
    assert c.tercet('gateway', 'link', 'boss', '--users=' + u.path).stdout.startswith('http://127.0.0.1:81/login?key=')
    with open(c.conf, 'w') as f:
        f.write(conf)


@suite.case
def links_during_startup(c, u):
    """A link works if it was created after the port opened, however slowly the gateway starts. An older one may have been used."""
    old = u.tercet('link', 'boss')
    stop_at_listen = ('strace', '-D', '-qq', '-o', '/dev/null', '-e', 'trace=listen', '-e', 'inject=listen:signal=STOP')
    g = Gateway(c, 'starting', within=stop_at_listen, wait=False, users=u.path)
    wait_until('the port is open', g.accepts_connections)
    new = u.tercet('link', 'boss')
    wait_until('the gateway resumes', lambda: g.signal(signal.SIGCONT) or g.logged('listening'))
    assert g.status(new[new.index('/login'):]) == 303
    assert g.ask(old[old.index('/login'):]).doc['error'] == 'old_link'
    g.kill()  # The leak checker, which runs at a regular exit, does not work in a traced process.


@suite.case
def broken_file(g, u):
    """A broken line opens no door, and the others count. A file that is gone changes nothing."""
    good = u.read()
    line = next(s for s in good.splitlines() if s.startswith('other:'))
    u.write(good.replace(line, 'other::admin') + 'eve:secret:admin\neve\n\n:x:admin\n')
    n = good.splitlines().index(line) + 1
    last = len(good.splitlines()) + 4
    wait_until('the lines are named', lambda: g.logged('line=%d why="the password hash is missing' % n) and g.logged('line=%d why' % last))
    for who in (('other', ''), ('other', 'o-secret'), ('eve', 'secret'), ('eve', ''), ('', 'x')):
        assert g.status('/files/', basic(*who), source='127.0.0.3') == 401, who
    assert g.status('/files/', basic('reader', 'r-secret')) == 200
    os.rename(u.path, u.path + '.away')
    wait_until('it is told', lambda: g.logged('the users file cannot be read'))
    assert g.status('/files/', basic('reader', 'r-secret')) == 200
    os.rename(u.path + '.away', u.path)
    u.write(good)
    wait_until('all is well', lambda: g.status('/files/', basic('other', 'o-secret')) == 200)


@suite.case
def guessing(g, cookie):
    """Ten a minute, then that address waits; whoever is in stays in, and others come in."""
    with ThreadPoolExecutor(30) as pool:
        answers = list(pool.map(lambda i: g.status('/files/', basic('boss', 'guess %d' % i), source='127.0.0.4'), range(30)))
    assert answers.count(401) == 10 and set(answers) <= {401, 429, 503}, answers
    a = g.ask('/files/', basic('boss', 'b-secret'), source='127.0.0.4')
    assert a.status == 429 and a.headers['Retry-After'] == '60', a
    assert g.status('/files/', {'Authorization': 'Bearer tct_x'}, source='127.0.0.4') == 429
    assert g.status('/files/', cookie, source='127.0.0.4') == 200
    assert g.status('/files/', basic('boss', 'b-secret'), source='127.0.0.5') == 200
    assert g.logged('blocking this address for a minute" address=127.0.0.4\n')


@suite.case
def many(g):
    """256 connections with one password: hashed once, all answered. Then each sends a file."""
    def put(i):
        return g.status('/files/many/%d' % i, basic('writer', 'w-secret'), 'PUT', b'%d' % i, source='127.0.0.6')
    with ThreadPoolExecutor(250) as pool:
        assert set(pool.map(put, range(250))) == {201}
    with open('/proc/%d/status' % g.proc.pid) as f:
        peak = int(re.search(r'VmHWM:\s+(\d+)', f.read()).group(1))
    assert peak < 800 << 10, peak


@suite.case
def slow_hash(g, u):
    """While a password takes its time others are served; who left meanwhile harms nobody."""
    u.write(u.read() + 'slow:$2y$12$V7s6h6SrC8JxM4pEAB2RK.XNve99DGE.jcHOVKxUHmH4GGals4Eoy\n')  # bcrypt of s-secret, cost 12
    wait_until('the file is read', lambda: g.logged('users=%d' % len(json.loads(u.tercet('list', '--json')))))
    cookie = g.login('boss', 'b-secret')
    with ThreadPoolExecutor(1) as pool:
        slow = pool.submit(g.status, '/files/', basic('slow', 's-secret'))
        done = 0
        while not slow.done():
            assert g.status('/api/v1/me', cookie) == 200
            done += 1
        assert slow.result() == 200 and done >= 5, done
    for _ in range(3):
        with socket.create_connection(('127.0.0.1', g.port)) as s:
            s.sendall(b'PUT /files/left HTTP/1.1\r\nHost: localhost\r\nContent-Length: 5\r\nAuthorization: %s\r\n\r\nab'
                      % basic('slow', 'wrong')['Authorization'].encode())
    with socket.create_connection(('127.0.0.1', g.port)) as s:  # refused before the body is asked for
        s.settimeout(60)
        s.sendall(b'PUT /files/x HTTP/1.1\r\nHost: localhost\r\nContent-Length: 5000000\r\nExpect: 100-continue\r\n'
                  b'Authorization: %s\r\n\r\n'
                  % basic('reader', 'r-secret')['Authorization'].encode())
        assert s.recv(1000).startswith(b'HTTP/1.1 403')
    assert g.status('/files/left', cookie) == 404


def links_out(c, g, anna):
    """A link that leads out of a user's directory leads nowhere."""
    mount = c.mount()
    for name, to in (('up', '..'), ('out', '../../secret'), ('far', '/secret'), ('in', 'a/b'), ('round', 'a/../../anna/a/b')):
        os.symlink(to, mount.path + '/home/anna/' + name)
    for path in ('up/annas', 'out', 'far', 'round'):
        assert g.status('/files/' + path, anna) in (403, 404, 409), path
        assert g.status('/files/' + path, anna, 'PUT', 'z') in (403, 404, 409), path
    assert g.ask('/files/in', anna).body == b'y'
    for name in ('up', 'out', 'far', 'in', 'round'):
        os.unlink(mount.path + '/home/anna/' + name)
    with open(mount.path + '/secret') as f:
        assert f.read() == 'x'
    mount.umount()


@suite.case
def directories(c, g, u):
    """A user's directory is all there is, whatever he sends."""
    boss = basic('boss', 'b-secret')
    for path in ('/files/secret', '/files/home/annas', '/files/home/anna/hers'):
        assert g.status(path, boss, 'PUT', 'x') == 201
    u.tercet('user', 'anna', '--role=write', '--directory=/home/anna', data='a-secret\n')
    u.tercet('user', 'new', '--role=write', '--directory=/home/new/one', data='n-secret\n')
    u.tercet('user', 'lost', '--directory=/home/none', data='l-secret\n')
    anna, new, lost = basic('anna', 'a-secret'), basic('new', 'n-secret'), basic('lost', 'l-secret')
    wait_until('the last of them', lambda: g.ask('/files/', lost, source='127.0.0.8').doc['error'] == 'no_directory')

    def names(who, path='/files/'):
        return [e['name'] for e in g.ask(path, who).doc['entries']]
    assert names(anna) == ['hers'] and names(new) == []
    assert g.ask('/files/', lost).doc['error'] == 'no_directory'
    for path in ('/files/secret', '/files/home/anna/hers', '/files/../annas', '/files/%2e%2e/annas',
                 '/files/..%2fannas', '/files//home/annas'):
        assert g.status(path, anna) in (400, 404), path
    moved = {**anna, 'Destination': 'http://127.0.0.1:%d/files/home/annas' % g.port}
    assert g.status('/files/hers', moved, 'MOVE') in (404, 409)  # home is none of hers
    moved['Destination'] = '/files/annas'
    assert g.status('/files/hers', moved, 'MOVE') == 201
    assert names(boss, '/files/home/anna/') == ['annas'] and g.ask('/files/home/annas', boss).body == b'x'
    assert g.status('/files/a/b', anna, 'PUT', 'y') == 201 and g.ask('/files/home/anna/a/b', boss).body == b'y'
    archive = tarfile.open(fileobj=io.BytesIO(g.ask('/files/?archive=tar', anna).body))
    assert sorted(os.path.basename(n) for n in archive.getnames() if n.strip('./')) == ['a', 'annas', 'b'], archive.getnames()
    for path in ('/api/v1/explain/secret', '/api/v1/verify/home/annas'):
        assert g.status(path, anna) == 404, path
    if os.access('/dev/fuse', os.R_OK | os.W_OK):
        links_out(c, g, anna)
    assert g.status('/files/a?recursive', anna, 'DELETE') == 204


@suite.case
def certificates(c, u):
    """HTTPS, and a renewed certificate without a restart."""
    cert, key = c.dir + '/cert.pem', c.dir + '/key.pem'

    def make(name):
        sh('openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 2 -subj /CN=%s -keyout %s.new -out %s.new'
           % (name, key, cert))
        os.rename(key + '.new', key)
        os.rename(cert + '.new', cert)
        with open(cert) as f:
            return ssl.PEM_cert_to_DER_cert(f.read())

    def served():
        context = ssl.create_default_context()
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        with socket.create_connection(('127.0.0.1', port), timeout=30) as s, context.wrap_socket(s) as t:
            t.sendall(b'GET /health HTTP/1.0\r\n\r\n')
            assert t.recv(100).startswith(b'HTTP/1.1 ')
            return t.getpeercert(True)
    port = free_ports(1)[0]
    first = make('one')
    d = Daemon('tls', [program('tercet-gateway'), '--config=' + c.conf, '--listen=127.0.0.1:%d' % port, '--users=' + u.path,
                       '--tls-cert=' + cert, '--tls-key=' + key], c.dir + '/log/tls')
    c.daemons['tls'] = d
    d.start()
    wait_until('HTTPS', lambda: served() == first)
    second = make('two')
    wait_until('the new certificate', lambda: served() == second)
    sh('curl -skf -u reader:r-secret -c %s/jar https://127.0.0.1:%d/api/v1/me' % (c.dir, port))
    assert 'Secure' in sh('curl -skfi -d "name=reader&password=r-secret" https://127.0.0.1:%d/login' % port)
    assert d.stop() == 0


@suite.case
def refusals(c, u):
    """What cannot work is said at once, in one line; --check-config says it without starting anything."""
    def check(*args):
        p = subprocess.run([program('tercet-gateway'), '--config=' + c.conf, '--check-config', *args], capture_output=True, text=True,
                           timeout=30)
        return p.returncode, p.stdout + p.stderr
    assert check('--users=' + u.path)[0] == 0, check('--users=' + u.path)
    good = u.read()
    u.write(good + 'x:y\n')
    assert check('--users=' + u.path)[0] == 1 and '%s:%d: the hash' % (u.path, good.count('\n') + 1) in check('--users=' + u.path)[1]
    assert 'cluster' not in check('--users=' + u.path)[1].replace(c.dir, '')  # no verdict on the rest precedes the error
    u.write(good)
    assert check('--listen=0.0.0.0:7480')[0] == 2 and check('--users=/none')[0] == 78
    listen, taken = ('--listen=127.0.0.1:%d' % port for port in (free_ports(1)[0], c.daemons['gateway'].port))
    for args, code, words in ((('--listen=0.0.0.0:7480',), 2, 'without a users file'), (('--listen=[::]:7480',), 2, 'without a users file'),
                              (('--users=/none',), 78, '/none cannot be read'), (('--tls-cert=/none',), 2, 'must be set together'),
                              (('--tls-cert=' + u.path, '--tls-key=' + u.path), 78, 'not a certificate'),
                              (('--root=x',), 2, 'absolute path'), (('--users=' + u.path, taken), 1, 'cannot listen')):
        p = subprocess.run([program('tercet-gateway'), '--config=' + c.conf, listen, *args], capture_output=True, text=True, timeout=30)
        said = [s for s in p.stderr.splitlines() if 'level=info' not in s]
        assert p.returncode == code and len(said) == 1 and words in said[0], (args, p)


def main():
    with Cluster(1, 3) as c:
        c.start()
        u = Users(c)
        commands(u)
        edits(c)
        g, other = Gateway(c, users=u.path, names='files.example, nas'), Gateway(c, 'other', users=u.path)
        wait_until('files are served', lambda: g.status('/files/', basic('reader', 'r-secret')) == 200)
        assert g.status('/health', {'Host': 'NAS:80'}) == 200 and other.status('/health', {'Host': 'nas'}) == 421
        assert other.status('/health', {'Host': socket.gethostname()}) == 200
        cookies = {name: g.login(name, name[0] + '-secret') for name in ('reader', 'writer', 'boss')}
        steps = ((every_route, (g, cookies)), (logins, (g, u)), (links, (g, u, c)), (cookies_and_pages, (g, other, u)),
                 (broken_file, (g, u)), (guessing, (g, cookies['reader'])), (many, (g,)), (directories, (c, g, u)), (slow_hash, (g, u)),
                 (certificates, (c, u)), (refusals, (c, u)), (links_during_startup, (c, u)))
        for what, args in suite.chosen(*steps):
            began = time.monotonic()
            what(*args)
            print('%s: ok (%.1f s)' % (what.__name__, time.monotonic() - began), flush=True)
        assert g.stop() == 0 and other.stop() == 0
    return 0


sys.exit(main())
