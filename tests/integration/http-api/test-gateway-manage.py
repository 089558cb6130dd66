#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests the gateway's routes that the dashboard needs beyond plain files: search, archives of a selection, snapshots, schedules and quotas.
It also checks the owners of new files and the access log. test-gateway-access.py checks the role and the CSRF protection of every route.
"""
import io, json, os, re, socket, stat, subprocess, sys, tarfile, zipfile
from urllib.parse import quote

import suite
from cluster import Cluster, program, wait_until
from gateway import Gateway
from keys import add

suite.declare('ram')

LINE = re.compile(r'127\.0\.0\.1 - (\S+) \[\d\d/\w{3}/\d{4}(?::\d\d){3} \+0000\] "([^"]*)" (\d{3}) (\d+) "([^"]*)" "([^"]*)"'
                  r'((?: \w+=(?:"[^"]*"|\d+))*)')


def add_token(users, name, *options):
    return subprocess.run([program('tercet'), 'gateway', 'token', name, '--users=' + users, *options], capture_output=True, text=True,
                          timeout=60, check=True)


class User:
    def __init__(self, users, name, *options):
        self.token = add_token(users, name, *options).stdout.strip()
        self.gateway = None

    def raw(self, method, path, body=None, **headers):
        status, _, data = self.gateway.request(method, path, body, Authorization='Bearer ' + self.token, **headers)
        return status, data

    def ok(self, method, path, body=None, **headers):
        status, data = self.raw(method, path, json.dumps(body) if isinstance(body, dict) else body, **headers)
        assert 200 <= status < 300, (method, path, status, data)
        return json.loads(data) if data.startswith(b'{') else data

    def error(self, method, path, body=None):
        status, data = self.raw(method, path, json.dumps(body) if isinstance(body, dict) else body)
        assert status >= 400, (method, path, status, data)
        return status, json.loads(data)['error']


@suite.case
def whoami(boss, anna, ben):
    assert boss.ok('GET', '/api/v1/me') == {'name': 'boss', 'role': 'admin', 'login': True, 'can_login': True, 'confined': False,
                                            'uid': None, 'gid': None}
    me = anna.ok('GET', '/api/v1/me')
    assert (me['confined'], me['uid'], me['gid']) == (True, 1234, 1235) and not ben.ok('GET', '/api/v1/me')['confined'], me


@suite.case
def owners(top, boss, anna, ben):
    def owner(path):
        st = os.lstat(os.path.join(top, path))
        return st.st_uid, st.st_gid
    anna.ok('PUT', '/files/a/b/file', 'x')
    anna.ok('MKCOL', '/files/made')
    anna.ok('POST', '/files/?name=posted', 'x')
    assert owner('home') == owner('.')
    for path in ('', 'a', 'a/b', 'a/b/file', 'made', 'posted'):
        assert owner('home/anna/' + path) == (1234, 1235), path
    for name, mode in (('shared', 0o1777), ('team', 0o2775)):
        os.mkdir(top + '/' + name)
        os.chmod(top + '/' + name, mode)
    ben.ok('COPY', '/files/home/anna/a', Destination='/files/shared/copy')
    ben.ok('PUT', '/files/shared/sub/his', 'x')
    ben.ok('PUT', '/files/team/sub/his', 'x')
    boss.ok('PUT', '/files/shared/plain', 'x')
    for path in ('copy', 'copy/b/file', 'sub', 'sub/his'):
        assert owner('shared/' + path) == (2000, 2001), path
    assert owner('team/sub/his') == (2000, owner('team')[1]) and owner('shared/plain') == owner('shared')
    assert [stat.S_IMODE(os.stat(top + '/shared/' + p).st_mode) for p in ('plain', 'sub', 'sub/his')] == [0o644, 0o755, 0o644]
    ben.ok('PUT', '/files/home/anna/posted', 'replaced')
    assert owner('home/anna/posted') == (1234, 1235)


@suite.case
def search(top, boss, anna):
    names = ['file-%04d' % i for i in range(2300)] + ['Übung.TXT', 'a b+c', 'x.y']
    os.mkdir(top + '/many')
    for name in names:
        os.mknod(os.path.join(top, 'many', name))

    def find(text):
        found, scanned, after = [], 0, ''
        while after is not None:
            page = boss.ok('GET', '/files/many/?find=' + quote(text) + after)
            assert len(page['entries']) <= 1000
            found += [e['name'] for e in page['entries']]
            scanned += page['scanned']
            after = page['next'] and '&after=' + page['next']
        assert scanned == len(names)
        return sorted(found)
    for text in ('FILE', '', '229', 'übung.txt', ' b+', '.', 'none'):
        assert find(text) == sorted(n for n in names if text.lower() in n.lower()), text
    for text in ('%zz', 'a%2Fb', 'x' * 256):
        assert boss.error('GET', '/files/many/?find=' + text) == (400, 'bad_parameter')
    assert boss.ok('GET', '/files/?find=.tercet')['entries'] == [] and anna.error('GET', '/files/many/?find=f') == (404, 'not_found')


@suite.case
def selections(boss, anna):
    for name in ('one', 'two', 'skipped', 'dir/inner', '..\\..\\up.txt', 'C:drive'):
        anna.ok('PUT', '/files/pick/' + quote(name), name)
    archive = tarfile.open(fileobj=io.BytesIO(anna.ok('GET', '/files/pick/?archive=tar&select=two&select=dir&select=one&select=two')))
    assert sorted(archive.getnames()) == ['dir', 'dir/inner', 'one', 'two'] and archive.extractfile('dir/inner').read() == b'dir/inner'
    archive = zipfile.ZipFile(io.BytesIO(anna.ok('GET', '/files/pick/?archive=zip&select=..%5C..%5Cup.txt&select=C:drive&select=gone')))
    assert sorted(archive.namelist()) == ['.._.._up.txt', 'C_drive', 'NOT-COMPLETE.txt'] and archive.testzip() is None
    assert archive.read('NOT-COMPLETE.txt') == b'gone: does not exist\n'
    for name in ('..', '..%2Fx', '', '%'):
        assert anna.error('GET', '/files/?archive=zip&select=' + name) == (400, 'bad_name'), name
    assert boss.error('GET', '/files/?archive=zip&select=.tercet') == (400, 'bad_name')
    assert anna.error('GET', '/files/?archive=zip' + '&select=a' * 1001) == (400, 'too_many')


@suite.case
def snapshots(boss, anna):
    boss.ok('POST', '/api/v1/snapshots/home?name=all')
    made = anna.ok('POST', '/api/v1/snapshots/?name=before%20lunch')
    assert made == {'name': 'before lunch', 'href': '/files/.snapshots/before%20lunch/'}
    anna.ok('PUT', '/files/pick/one', 'changed')
    assert anna.ok('GET', made['href'] + 'pick/one') == b'one'
    listed = anna.ok('GET', '/api/v1/snapshots/')
    assert [(s['name'], s['own'], s['expires']) for s in listed['snapshots']] == [('all', False, None), ('before lunch', True, None)]
    assert anna.error('POST', '/api/v1/snapshots/?name=before%20lunch') == (409, 'exists')
    assert anna.error('DELETE', '/api/v1/snapshots/?name=all') == (404, 'no_snapshot')
    assert anna.error('POST', '/api/v1/snapshots/home?name=x') == (404, 'not_found')
    assert anna.error('POST', '/api/v1/snapshots/posted?name=x') == (409, 'not_directory')
    assert anna.error('POST', '/api/v1/snapshots/.snapshots/all?name=x') == (403, 'read_only')
    for rest in ('', '?name=', '?name=..', '?name=a%2Fb', '..?name=x'):
        assert anna.error('POST', '/api/v1/snapshots/' + rest) == (400, 'bad_name'), rest
    anna.ok('DELETE', '/api/v1/snapshots/?name=before%20lunch')
    assert anna.error('GET', made['href']) == (404, 'not_found')
    for i in range(50):  # more than one page of the leader's
        boss.ok('POST', '/api/v1/snapshots/team?name=s%d' % i)
    assert [s['name'] for s in boss.ok('GET', '/api/v1/snapshots/team')['snapshots']] == ['s%d' % i for i in range(50)]


@suite.case
def snapshot_policy(c, top, boss, anna, ben):
    """Snapshots belong to the mapped uid, to which the cluster's policy applies. Only the admin role is exempt."""
    c.tercet('snapshot', 'policy', '--allow=1234', '--per-user=1')
    assert ben.error('POST', '/api/v1/snapshots/shared?name=his') == (403, 'snapshot_policy')
    anna.ok('POST', '/api/v1/snapshots/?name=hers')
    assert anna.error('POST', '/api/v1/snapshots/?name=second') == (409, 'snapshot_limit')
    assert anna.error('PUT', '/api/v1/schedule/', {'daily': 2}) == (409, 'snapshot_limit')
    boss.ok('POST', '/api/v1/snapshots/home/anna?name=backup')
    owners = {s['name']: s['uid'] for s in json.loads(c.tercet('snapshot', 'list', '--all', '--json').stdout)}
    assert (owners['hers'], owners['backup']) == (1234, 0), owners
    assert anna.error('DELETE', '/api/v1/snapshots/?name=backup') == (403, 'snapshot_policy')
    assert ben.error('DELETE', '/api/v1/snapshots/home/anna?name=hers') == (403, 'snapshot_policy')
    anna.ok('DELETE', '/api/v1/snapshots/?name=hers')
    boss.ok('DELETE', '/api/v1/snapshots/home/anna?name=backup')
    c.tercet('snapshot', 'policy', '--allow=owners', '--per-user=unlimited')


@suite.case
def deleters(c, top, anna, ben):
    """The trash names the gateway user or the uid, however the file was deleted."""
    for name in ('deleted', 'replaced', 'overwritten', 'source', 'tree/inner', 'unlinked', 'renamed', 'new'):
        anna.ok('PUT', '/files/by/' + name, 'content')
    anna.ok('DELETE', '/files/by/deleted')
    ben.ok('PUT', '/files/home/anna/by/replaced', 'other')
    anna.ok('MOVE', '/files/by/source', Destination='/files/by/overwritten')
    ben.ok('DELETE', '/files/home/anna/by/tree?recursive')
    here = top + '/home/anna/by'
    uid = 1234 if os.getuid() == 0 else os.getuid()
    subprocess.run(['sh', '-ec', 'rm unlinked; mv new renamed; echo data >brief; rm brief; sync .'], cwd=here, user=uid, timeout=60,
                   check=True)
    expected = {'deleted': 'anna', 'replaced': 'ben b', 'overwritten': 'anna', 'tree': 'ben b', 'unlinked': uid, 'renamed': uid,
                'brief': uid}
    entries = anna.ok('GET', '/files/by/?removed')['entries']
    assert {e['name']: e.get('by_user', e.get('by_uid')) for e in entries} == expected, entries
    assert all(e['by'] == e['by_user'] if 'by_user' in e else e['by'].startswith('uid %d on ' % uid) for e in entries), entries
    entries = json.loads(c.tercet('trash', 'list', '--json', here).stdout)['removed']
    assert {e['path']: e.get('by_user', e.get('by_uid')) for e in entries} == expected, entries
    assert re.search(r"anna \(gateway\) +deleted\n", c.tercet('trash', 'list', here).stdout)
    anna.ok('POST', '/files/by/deleted?restore')
    assert anna.ok('GET', '/files/by/deleted') == b'content'


@suite.case
def schedules(anna, ben):
    assert anna.ok('GET', '/api/v1/schedule/') == {'path': '/', 'schedule': None}
    schedule = anna.ok('PUT', '/api/v1/schedule/', {'hourly': 24, 'daily': 0, 'monthly': 'all'})['schedule']
    assert set(schedule) == {'hourly', 'monthly', 'next'} and (schedule['hourly'], schedule['monthly']) == (24, 'all')
    assert anna.ok('PUT', '/api/v1/schedule/', schedule)['schedule']['hourly'] == 24
    for body in ('', '[]', {'hourly': -1}, {'hourly': '3'}, {'hourly': 4096}, {'yearly': 1}):
        assert anna.error('PUT', '/api/v1/schedule/', body) == (400, 'bad_json'), body
    assert ben.error('DELETE', '/api/v1/schedule/home/anna') == (403, 'snapshot_policy')
    assert anna.ok('GET', '/api/v1/snapshots/')['schedule']['hourly'] == 24
    anna.ok('DELETE', '/api/v1/schedule/')
    assert anna.ok('GET', '/api/v1/schedule/')['schedule'] is None


@suite.case_after('owners')
def quotas(top, boss, anna):
    anna.ok('PUT', '/files/q/file', 'x' * 1000)
    wait_until('its size is counted', lambda: anna.ok('GET', '/api/v1/quota/q')['usage']['bytes'] == 1000)
    assert anna.ok('GET', '/api/v1/quota/q') == {'path': '/q', 'usage': {'bytes': 1000, 'files': 1, 'directories': 0}, 'quota': None,
                                                 'effective': None, 'available_bytes': None, 'available_files': None}
    home = boss.ok('PUT', '/api/v1/quota/home', {'hard_bytes': 50000})
    assert home['quota'] == home['effective'] and home['quota']['hard_bytes'] == 50000
    left = 50000 - home['usage']['bytes']
    os.symlink('home/anna/q', top + '/short')
    assert [boss.ok('GET', '/api/v1/quota/' + p)['effective']['path'] for p in ('home/anna/q', 'short')] == ['/home', None]
    hers = anna.ok('GET', '/api/v1/quota/q')
    assert (hers['effective'], hers['available_bytes']) == (None, left), hers  # /home covers other people's files

    boss.ok('PUT', '/api/v1/quota/home/anna', {'hard_bytes': 90000, 'hard_files': 500})
    assert boss.ok('PUT', '/api/v1/quota/home/anna', {'hard_files': None})['quota']['hard_bytes'] == 90000
    assert boss.ok('GET', '/api/v1/quota/home/anna')['effective']['path'] == '/home'
    assert sorted(q['href'] for q in boss.ok('GET', '/api/v1/quota/?below')['below']) == ['/files/home/', '/files/home/anna/']
    assert [q['path'] for q in boss.ok('GET', '/api/v1/quota/home?below')['below']] == ['/home/anna']
    assert anna.ok('GET', '/api/v1/quota/?below')['below'] == [] and 'below' not in boss.ok('GET', '/api/v1/quota/?below=false')
    hers = anna.ok('GET', '/api/v1/quota/q')
    assert (hers['quota'], hers['effective']['path'], hers['available_bytes'], hers['available_files']) == (None, '/', left, None), hers
    assert anna.error('PUT', '/files/large', 'x' * 60000) == (507, 'quota')
    assert anna.error('DELETE', '/api/v1/quota/') == (403, 'role') and anna.error('GET', '/api/v1/quota/home') == (404, 'not_found')
    for body in ({}, {'hard_bytes': -1}, {'hard_bytes': '1G'}, {'hard_bytes': 1, 'bytes': 1}):
        assert boss.error('PUT', '/api/v1/quota/home', body) == (400, 'bad_json'), body
    for path in ('home', 'home/anna'):
        boss.ok('DELETE', '/api/v1/quota/' + path)
    assert boss.error('DELETE', '/api/v1/quota/home') == (404, 'no_quota')


@suite.case
def refusals(top, users, boss):
    assert boss.error('PUT', '/files/' + 'deep/' * 2100 + 'f', 'x') == (400, 'too_deep') and not os.path.exists(top + '/deep')
    os.symlink('/etc/passwd', top + '/outside')
    assert boss.error('GET', '/api/v1/explain/outside') == (404, 'link_outside')
    for path in ('/replicate/name', '/delete-content/name'):
        assert boss.error('POST', path) == (410, 'gone')
    assert 'did you mean --directory=/home/x?' in add_token(users + '.other', 'x', '--directory=' + top + '/home/x').stderr


@suite.case
def limited_keys(c):
    """The gateway's own key limits every user, also in the new routes."""
    for name, options, snapshot in (('plain', (), 201), ('reader', ('--read-only',), 403), ('one', ('--dir=/one',), 409)):
        key = add(c, name, *options)[0]
        g = Gateway(c, '--key=' + key)
        g.start()
        wait_until('files are served', lambda: g.ask('GET', '/api/v1/quota/') == 200)
        assert ('below' in g.json('/api/v1/quota/?below')) == (name != 'one')
        status, _, body = g.request('PUT', '/api/v1/quota/', '{"hard_bytes": 1}')
        assert status == 403 and json.loads(body)['error'] == 'forbidden'
        assert g.ask('POST', '/api/v1/snapshots/?name=' + name) == snapshot and g.ask('GET', '/api/v1/snapshots/') == 200
        assert g.stop() == 0
    g = Gateway(c, '--key=none')
    g.start()
    wait_until('it names the command', lambda: b'tercet key add gateway' in g.request('GET', '/files/')[2])
    g.stop()


@suite.step
def access_log(g, path, boss, anna):
    def lines(name):
        with open(name) as f:
            found = [LINE.fullmatch(line) or line for line in f.read().splitlines()]
        assert not [line for line in found if isinstance(line, str)], found
        return [m.groups() for m in found]

    boss.ok('GET', '/api/v1/me?name=last')
    wait_until('the log is written', lambda: 'name=last' in lines(path)[-1][1])
    os.rename(path, path + '.1')
    anna.ok('PUT', '/files/logged?token=' + anna.token, 'hello', Referer='http://u:hush@h/login?key=hush', User_Agent='a "b"')
    anna.ok('MOVE', '/files/logged', Destination='/files/new%0Aline')
    anna.ok('GET', '/files/new%0Aline')
    assert g.ask('GET', '/login?key=hush') == 403 and boss.error('GET', '/api/v1/jobs/hush')[0] == 404
    with socket.create_connection(('127.0.0.1', g.port), timeout=60) as s:
        s.sendall(b'GET /"\x1b\xff HTTP/1.0\r\n\r\n')
        assert b' 404 ' in s.recv(100)
    assert g.stop() == 0
    put, move, get, link, job, odd = sorted(lines(path), key=lambda line: ('PUT', 'MOV', 'GET').index(line[1][:3]))
    assert put == ('anna', 'PUT /files/logged HTTP/1.1', '201', '0', 'http://h/login', r'a \x22b\x22', ' received=5'), put
    assert move[6] == ' target="/files/new%0Aline"' and get[:4] == ('anna', 'GET /files/new%0Aline HTTP/1.1', '200', '5'), (move, get)
    assert link[:3] == ('-', 'GET /login HTTP/1.1', '403') and job[1] == 'GET /api/v1/jobs/- HTTP/1.1', (link, job)
    assert odd[1] == r'GET /\x22\x1B\xFF HTTP/1.0', odd
    assert ('ben\\x20b', 'COPY /files/home/anna/a HTTP/1.1', '201') in [line[:3] for line in lines(path + '.1')]


def main():
    with Cluster(1, 3) as c:
        c.start()
        top = c.mount().path
        users, log = os.path.join(c.dir, 'users'), os.path.join(c.dir, 'access.log')
        boss = User(users, 'boss', '--role=admin')
        anna = User(users, 'anna', '--role=write', '--directory=/home/anna', '--uid=1234', '--gid=1235')
        ben = User(users, 'ben b', '--role=write', '--uid=2000', '--gid=2001')
        g = boss.gateway = anna.gateway = ben.gateway = Gateway(c, '--users=' + users, '--access-log=' + log)
        g.start()
        wait_until('files are served', lambda: boss.raw('GET', '/files/')[0] == 200)
        for step, *args in suite.chosen((whoami, boss, anna, ben), (owners, top, boss, anna, ben), (search, top, boss, anna),
                                        (selections, boss, anna), (snapshots, boss, anna), (snapshot_policy, c, top, boss, anna, ben),
                                        (schedules, anna, ben), (quotas, top, boss, anna), (deleters, c, top, anna, ben),
                                        (refusals, top, users, boss), (limited_keys, c), (access_log, g, log, boss, anna)):
            step(*args)
            print(step.__name__ + ': ok', flush=True)
    return 0


sys.exit(main())
