#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests notifications against mock web and mail servers: the recipes of the guide, failing targets, and exactly one call for each change
while the leader, the quorum and finally the whole cluster are lost."""
import base64
import collections
import email
import http.server
import json
import os
import shutil
import signal
import socketserver
import ssl
import subprocess
import threading

import suite
import manual
from cluster import BUILD, Cluster, read, skip, wait_until

suite.declare()

SECRET = 'hunter2'
QUICK = 'delay = 2s\n'  # It also makes the notifiers look for tests more often.
RECIPES = 'docs/guide/monitoring.md'


class Web(http.server.BaseHTTPRequestHandler):
    calls, status, hang, hanging = [], 200, threading.Event(), threading.Event()

    def do_POST(self):
        body = self.rfile.read(int(self.headers['Content-Length'])).decode()
        if self.path == '/hang':
            Web.hanging.set()
            Web.hang.wait()
            return
        status = Web.status
        if status == 200:
            Web.calls.append((self.path, self.headers, body))
        self.send_response(status)
        self.end_headers()

    def log_message(self, *args):
        pass


class Mail(socketserver.StreamRequestHandler):
    messages = []

    def handle(self):
        self.wfile.write(b'220 mock\r\n')
        login = None
        for line in self.rfile:
            reply = {b'EHLO': b'250-mock\r\n250 AUTH PLAIN', b'QUIT': b'221 bye'}.get(line[:4], b'250 ok')
            if line.startswith(b'AUTH'):
                self.wfile.write(b'334 \r\n')
                login, reply = base64.b64decode(self.rfile.readline()).split(b'\0')[1:], b'235 ok'
            elif line.startswith(b'DATA'):
                self.wfile.write(b'354 continue\r\n')
                Mail.messages.append((login, email.message_from_bytes(b''.join(iter(self.rfile.readline, b'.\r\n')))))
            self.wfile.write(reply + b'\r\n')


def serve(handler, tls=None):
    server = socketserver.ThreadingTCPServer(('127.0.0.1', 0), handler)
    server.daemon_threads = True
    if tls:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return '127.0.0.1:%d' % server.server_address[1]


def write(path, text, mode=0o600):
    with open(os.open(path + '.new', os.O_WRONLY | os.O_CREAT | os.O_TRUNC, mode), 'w') as f:
        f.write(text)
    os.rename(path + '.new', path)


def results(c):
    p = c.tercet('notify', 'test', '--json', check=False, timeout=150)
    doc = json.JSONDecoder().raw_decode(p.stdout[p.stdout.index('{'):])[0]
    assert doc['ok'] == (p.returncode == 0) == all(r['delivered'] for r in doc['results']) and SECRET not in p.stdout, p.stdout
    return doc['results']


def configure(c, text, *names):
    """Waits until all servers have these targets, and returns the errors of a test of them."""
    def tested():
        found = results(c)
        return sorted((r['server'], r['target'] or '') for r in found) == sorted((i, n) for i in (1, 2, 3) for n in names) and found
    write(c.dir + '/notify.conf', text)
    return {(r['target'], r.get('error')) for r in wait_until('the new targets', tested, 150)}


def failures(c):
    return [p for p in c.problems() if p['code'] == 'notify_failed']


@suite.case
def recipes(c, https, smtps):
    def local(text):
        return text.replace('/etc/tercet', c.dir).replace('ntfy.sh', https).replace('mail.example.com', smtps)
    ntfy, mail = map(local, manual.sections(RECIPES, 'ini')['Notifications'])
    write(c.dir + '/notify-mail', local(manual.sections(RECIPES)['Notifications'][0]), 0o700)
    write(c.dir + '/netrc', 'default login tercet password %s\n' % SECRET)
    assert {r['error'] for r in results(c)} == {'it has no notify.conf'}
    ntfy += 'ca_file = %s/cert.pem\n%s' % (c.dir, QUICK)
    assert configure(c, ntfy + mail, 'phone', 'mail') == {('phone', None), ('mail', None)}
    _, headers, body = next(call for call in Web.calls if 'test from' in call[2])
    assert headers['X-Title'].startswith('Tercet cluster test: test from metadata server') and body.startswith(headers['X-Title']), body
    login, message = Mail.messages[0]
    assert login == [b'tercet', SECRET.encode()] and message['To'] == 'admin@example.com', (login, message)
    assert message['Subject'].startswith('Tercet cluster test: test from') and 'Sent by metadata server' in message.get_payload(), message
    print('ok: the recipes for ntfy and mail')


@suite.case
def bad_targets(c, web, https):
    text = '[tls]\nurl = https://%s/%s\n[false]\ncommand = /bin/false\n[none]\ncommand = /none\n' % (https, SECRET)
    errors = dict(configure(c, text + QUICK, 'tls', 'false', 'none'))
    assert 'certificate' in errors['tls'] and 'status 1' in errors['false'] and 'No such file' in errors['none'], errors
    write(c.dir + '/notify.conf', '[a]\nhttp://%s/?token=%s\n' % (web, SECRET))
    wait_until('the invalid file', lambda: ['line 2: unknown key' in p['what'] for p in failures(c)] == [True] * 3, 90)
    os.chmod(c.dir + '/notify.conf', 0o666)
    wait_until('the unsafe file', lambda: ['writable by other users' in p['what'] for p in failures(c)] == [True] * 3, 90)
    print('ok: certificates are verified, and bad targets and files are reported')


def told():
    """For each problem, the sequence of what the webhook was told about it."""
    history = collections.defaultdict(list)
    for doc in (json.loads(body) for path, _, body in list(Web.calls) if path == '/' + SECRET):
        for change in ('new', 'resolved'):
            for p in doc[change]:
                history[p['code'], p['subject'].get('id')].append(change)
    return history


def expect(code, subject, *changes):
    wait_until('%s of %s is %s' % (code, subject, changes[-1]), lambda: len(told()[code, subject]) >= len(changes), 150)
    for problem, history in told().items():
        assert history == (['new', 'resolved'] * len(history))[:len(history)], (problem, history)
    assert told()[code, subject] == list(changes), told()


def start_hook(c, web):
    Web.calls.clear()  # A problem may be announced as soon as the target exists.
    assert configure(c, '[hook]\nurl = http://%s/%s\n' % (web, SECRET) + QUICK, 'hook') == {('hook', None)}


@suite.case
def failovers(c, web):
    start_hook(c, web)
    Web.status = 503
    c.daemons['storage-2'].kill()
    assert 'target hook: the webhook returned HTTP status 503' in wait_until('the failure', lambda: failures(c), 90)[0]['what']
    Web.status = 200
    expect('node_down', 2, 'new')
    wait_until('the end of the failure', lambda: not failures(c), 90)
    print('ok: a failed delivery is a problem, and is repeated')

    first = c.leader()
    c.daemons[first].kill()
    expect('server_down', int(first[-1]), 'new')
    second = c.leader()
    c.daemons[second].kill()
    expect('no_quorum', None, 'new')
    expect('node_down', 2, 'new')
    print('ok: the loss of the leader and of the quorum are each reported once')

    # The survivor's memory is lost, and the other servers return with outdated ledgers.
    last, = {'meta-1', 'meta-2', 'meta-3'} - {first, second}
    wait_until('the saved ledger', lambda: 'no_quorum' in read(c.data(last) + '/notified.json'), 60)
    expect('server_down', int(second[-1]), 'new')
    c.daemons[last].stop()
    for name in (last, first, second):
        c.daemons[name].start()
    expect('no_quorum', None, 'new', 'resolved')
    expect('server_down', int(first[-1]), 'new', 'resolved')
    expect('node_down', 2, 'new')
    c.daemons['storage-2'].start()
    expect('node_down', 2, 'new', 'resolved')
    wait_until('everything is resolved', lambda: all(history[-1] == 'resolved' for history in told().values() if history), 150)
    assert not any(SECRET in read(d.log) for d in c.daemons.values())
    print('ok: each problem is resolved once after a restart of all servers')


def announced(code, subject):
    """Duplicates are allowed while something is half broken."""
    wait_until('%s of %s is announced' % (code, subject), lambda: 'new' in told()[code, subject], 180)


@suite.case
def held_lock(c, web):
    """One notifier always has the lock at one server, and another server is stopped."""
    start_hook(c, web)
    c.daemons['storage-1'].kill()
    announced('node_down', 1)
    saved = c.data('meta-1') + '/notified.json'
    target = wait_until('the saved ledger', lambda: os.path.exists(saved) and json.loads(read(saved)), 60)[0][0]
    endpoint = next(m['endpoint'] for m in c.status()['members'] if m['id'] == 1)
    with subprocess.Popen([BUILD + '/tests/integration/notify-holder', c.key, endpoint, str(target)], stdout=subprocess.PIPE) as holder:
        try:
            assert holder.stdout.readline() == b'locked\n'
            c.daemons['meta-3'].signal(signal.SIGSTOP)
            announced('server_down', 3)
        finally:
            holder.kill()
    c.daemons['meta-3'].signal(signal.SIGCONT)
    c.daemons['storage-1'].start()
    wait_until('everything is resolved', lambda: all(history[-1] == 'resolved' for history in told().values() if history), 150)
    print('ok: a lock that is never released only delays a message')


@suite.case
def frozen_disks(c, web):
    """No notifier can save its ledger after the first message."""
    start_hook(c, web)
    write(c.dir + '/gate', '')
    c.daemons['meta-3'].kill()
    announced('server_down', 3)
    c.daemons['meta-2'].kill()
    announced('server_down', 2)
    os.unlink(c.dir + '/gate')
    for name in 'meta-2', 'meta-3':
        c.daemons[name].start()
    wait_until('everything is resolved', lambda: all(history[-1] == 'resolved' for history in told().values() if history), 150)
    print('ok: a notifier keeps working while its disk is frozen')


@suite.case
def hung_target(c, web):
    write(c.dir + '/notify.conf', '[hung]\nurl = http://%s/hang\ndelay = 1s\nseverity = info\n' % web)
    c.tercet('node', 'maintenance', '1', 'on')
    assert Web.hanging.wait(90)
    c.tercet('node', 'maintenance', '1', 'off')
    assert all(m['answers'] for m in c.status()['members'])
    Web.hang.set()
    os.unlink(c.dir + '/notify.conf')
    wait_until('the notifiers exit', lambda: all(r.get('error') == 'it has no notify.conf' for r in results(c)), 90)
    print('ok: the servers work while a webhook hangs')


def main():
    if not shutil.which('openssl'):
        skip('openssl is not installed')
    with Cluster(cluster_conf='pg_count=16') as c:
        cert, key = c.dir + '/cert.pem', c.dir + '/cert.key'
        subprocess.run(['openssl', 'req', '-x509', '-newkey', 'ed25519', '-nodes', '-subj', '/CN=mock', '-addext',
                        'subjectAltName=IP:127.0.0.1', '-out', cert, '-keyout', key], check=True, capture_output=True)
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(cert, key)
        web, https, smtps = serve(Web), serve(Web, tls), serve(Mail, tls)
        os.environ.update(no_proxy='*', CURL_CA_BUNDLE=cert)  # Only the curl command reads the latter.
        for i in 1, 2, 3:
            c.daemons['meta-%d' % i].args[:0] = [
                'env', 'LD_PRELOAD=%s/tests/integration/libslow-sync.so' % BUILD, 'SLOW_SYNC=%s/gate' % c.dir,
                'ASAN_OPTIONS=verify_asan_link_order=0:' + os.environ.get('ASAN_OPTIONS', '')]
        c.start().wait_healthy()
        recipes(c, https, smtps)
        bad_targets(c, web, https)
        failovers(c, web)
        held_lock(c, web)
        frozen_disks(c, web)
        hung_target(c, web)


main()
