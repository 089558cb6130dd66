#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests the dashboard in a real browser on a real cluster: every page at two widths, keyboard use, file operations, previews, snapshots,
quotas, hostile names and content, confined users, and what it shows while servers are down.
"""
import glob
import gzip
import io
import json
import os
import re
import sys
import time
import urllib.error
import urllib.request
import zipfile
from urllib.parse import quote

import suite
from cluster import Cluster, Daemon, free_ports, program, skip, wait_until
from dashboard import LAYOUT_FAULTS, Page
from fragments import fragment_files
from keys import add
from s3 import Client, S3Gateway, make_key
from webdriver import KEYS, Browser, installed

suite.declare('heavy ram long')

ALL_WELL = 'Available, but not redundant'  # the verdict on a cluster that runs on one machine
PAGES = {'/': ALL_WELL, '/files/': 'readme.txt', '/files/odd/': '<img', '/files/readme.txt': 'Hello', '/trash/': 'deleted.txt',
         '/snapshots/': 'Create snapshot', '/quotas/': 'Set quota', '/servers': 'Metadata servers', '/servers/2': 'Start maintenance',
         '/mounts': 'Gateway at', '/mounts/activity': 'Programs', '/speed': 'Trade-offs', '/events': 'became the leader'}
HASH = '$6$rounds=1000$tercet$ndkEnsIcPAP13pBayyfAvLIzMFac8NX7Enw5ysjlsKqACbWVOJuFQVSKR7pazSpFvA4B0nMwKs3x6QAvgkKZ//'  # of "right"
SCRIPT = "<img src=x onerror=localStorage.ran=1>"
REVERSED = 'rtl\u202etxt.exe'
SVG = b'<svg xmlns="http://www.w3.org/2000/svg" width="40" height="30"><script>localStorage.ran=1</script></svg>'
LARGE = 12000  # more entries than the dashboard loads
ZONE = 'GMT+9'  # The browser runs in Asia/Tokyo.
# Pauses and resumes the first upload, and returns whether that started a new request.
PAUSE_AND_RESUME = '''return import('/upload-queue.js').then(queue => {
  const item = queue.uploads[0], before = item.request;
  queue.pause(item);
  queue.resume(item);
  return item.request !== before;
})'''


def ask(url, method='GET', data=None, **headers):
    with urllib.request.urlopen(urllib.request.Request(url, data, headers, method=method), timeout=60) as answer:
        return answer.read()


def names(url):
    return sorted(e['name'] for e in json.loads(ask(url))['entries'])


def start_gateway(c, *more):
    port = free_ports(1)[0]
    name, url = 'gateway-%d' % port, 'http://127.0.0.1:%d' % port
    args = [program('tercet-gateway'), '--config=' + c.conf, '--listen=127.0.0.1:%d' % port, *more]
    c.daemons[name] = Daemon(name, args, os.path.join(c.dir, 'log', name))
    c.daemons[name].start()
    wait_until('files are served', lambda: ask(url + '/health') and (more or ask(url + '/files/')))
    return url


@suite.case
def looks(page):
    for width, dark in ((1280, False), (360, True)):
        page.b.look(width, dark)
        for address, what in PAGES.items():
            page.go(address, what)
            assert page.b.run(LAYOUT_FAULTS) == [], (address, width, page.b.run(LAYOUT_FAULTS))
            assert all(t.endswith(ZONE) for t in page.texts('time')), page.texts('time')
    page.b.look(1280)


@suite.case
def events(page):
    """A name that a user chose stays text, even where it looks like markup or like a command."""
    directory = quote('`ls` ' + SCRIPT) + '/'
    ask(page.url + '/files/' + directory + 'file', 'PUT', b'x')
    ask(page.url + '/api/v1/quota/' + directory, 'PUT', b'{"hard_bytes": 1000000}', **{'Content-Type': 'application/json'})
    ask(page.url + '/api/v1/quota/' + directory, 'DELETE')
    ask(page.url + '/files/' + directory + '?recursive', 'DELETE')
    page.go('/events', 'became the leader', 'remove the quota of', '`ls` ' + SCRIPT)
    assert not page.has('main img, main .command') and not page.b.run('return localStorage.ran')
    page.press('Commands')
    wait_until('only commands', lambda: 'set the quota of' in page.text() and 'became the leader' not in page.text())


@suite.case
def small(page):
    """Together below 80 KB, compressed, and a browser that has them gets a 304."""
    text, files = ask(page.url + '/').decode(), ['']
    files += re.findall(r'(?:href|src)="([a-z-]+\.[a-z]+)"', text)
    assert len(files) > 10 and sum(len(ask(page.url + '/' + f, **{'Accept-Encoding': 'gzip'})) for f in files) < 80000
    with urllib.request.urlopen(urllib.request.Request(page.url + '/page.js', headers={'Accept-Encoding': 'gzip'}), timeout=60) as answer:
        assert gzip.decompress(answer.read()) == ask(page.url + '/page.js')
        tag = answer.headers['ETag']
    try:
        ask(page.url + '/page.js', **{'Accept-Encoding': 'gzip', 'If-None-Match': tag})
    except urllib.error.HTTPError as e:
        assert e.code == 304, e
    else:
        raise AssertionError('sent again')


@suite.case
def keyboard(page):
    page.go('/', ALL_WELL)
    page.b.keys('g', 's')
    page.see('Storage nodes', 'Log lag')
    page.b.keys('g', 'f')
    page.see('readme.txt')
    page.b.keys('?')
    page.see('Keyboard shortcuts')
    page.b.keys('Escape')
    page.b.keys('/', *'read')
    wait_until('filter', lambda: 'odd' not in page.text())
    for _ in range(20):  # through whatever stands between
        page.b.keys('Tab')
        if page.b.run('return document.activeElement.textContent') == 'readme.txt':
            break
    page.b.keys(' ')
    page.see('1 selected')
    page.b.keys(' ', 'Enter')
    page.see('Download', 'Rename', 'Delete', 'Hello')
    assert '1 selected' not in page.text()


@suite.case
def uploads(page, c):
    here = os.path.join(c.dir, 'here')
    os.makedirs(here + '/folder/deep')
    os.makedirs(here + '/folder/empty/too')
    for name, text in (('field 100%.txt', 'by field'), ('folder/one', '1'), ('folder/deep/two', '2')):
        with open(os.path.join(here, name), 'w') as f:
            f.write(text)
    ask(page.url + '/files/up/first', 'PUT', b'x')
    page.go('/files/up/', 'first')
    page.b.type('input[type=file]', here + '/field 100%.txt')
    page.see('field 100%.txt')
    assert ask(page.url + '/files/up/field%20100%25.txt') == b'by field'
    data = {'items': [], 'files': [here + '/folder'], 'dragOperationsMask': 1}
    for kind in ('dragEnter', 'dragOver', 'drop'):
        page.b.devtools('Input.dispatchDragEvent', type=kind, x=400, y=400, data=data)
    page.see('folder', 'Uploaded 3 files')
    assert json.loads(ask(page.url + '/files/up/folder/empty/too/'))['entries'] == []
    assert ask(page.url + '/files/up/folder/deep/two') == b'2'


@suite.case
def scripts(page):
    """Names are text that cannot reorder anything, and what users upload never runs."""
    page.go('/files/odd/', SCRIPT, 'rtl<U+202E>txt.exe')
    page.go('/files/odd/' + quote(REVERSED), 'Download')
    page.press('Delete')
    page.see('Delete “rtl<U+202E>txt.exe”?')
    assert '\u202e' not in page.b.run('return document.documentElement.outerHTML')
    page.b.keys('Escape')
    page.go('/files/odd/' + quote(SCRIPT), 'Download')
    page.b.open(page.url + '/files/odd/page.html')
    page.b.open(page.url + '/#/files/odd/page.html')
    page.see('<script>localStorage.ran=1</script>')
    page.go('/files/odd/image.svg', 'Download')
    wait_until('image', lambda: page.b.run("return document.querySelector('.preview img').naturalWidth") == 40)
    assert page.b.run('return localStorage.ran') is None


@suite.case
def previews(page):
    ask(page.url + '/files/view/long.log', 'PUT', ('x' + 'é' * 100000 + 'END').encode())  # The limit splits a character.
    ask(page.url + '/files/view/program', 'PUT', b'\x7fELF\0\0')
    ask(page.url + '/files/view/broken.png', 'PUT', b'not an image')
    page.go('/files/view/long.log', 'Showing the first 64 KiB of 195 KiB')
    assert page.texts('.preview pre') == ['x' + 'é' * 32767]
    page.go('/files/view/program', 'no preview for this type')
    page.go('/files/view/broken.png', 'cannot be displayed')


@suite.case_after('uploads')
def resumes(page, c, name):
    """The gateway dies in the middle of a large upload, and comes back."""
    path, size = os.path.join(c.dir, 'film.mkv'), 40 << 20
    with open(path, 'wb') as f:
        f.truncate(size)
    page.go('/files/up/', 'folder')
    slow = {'offline': False, 'latency': 0, 'downloadThroughput': -1, 'uploadThroughput': 4 << 20}
    page.b.devtools('Network.emulateNetworkConditions', **slow)
    page.b.type('input[type=file]', path)
    page.see('Uploading film.mkv', 'Pause', '/s, ')
    c.daemons[name].kill()
    page.see('Retrying')
    assert page.b.run(PAUSE_AND_RESUME) is False, 'resuming an upload that waits for its next attempt started it a second time'
    c.daemons[name].start()
    page.b.devtools('Network.emulateNetworkConditions', **{**slow, 'uploadThroughput': -1})
    page.see('Uploaded “film.mkv”')
    with urllib.request.urlopen(urllib.request.Request(page.url + '/files/up/film.mkv', method='HEAD'), timeout=60) as answer:
        assert int(answer.headers['Content-Length']) == size
    page.b.logs('browser')  # tells of the connections that broke


@suite.case
def replicas(page):
    page.go('/files/readme.txt', 'Rename')
    page.press('Replicas')
    page.see('3 replicas of 1 chunk', 'stays available')
    page.press('Verify')
    page.see('all replicas match', 'Not checked: its snapshots, trash and versions')


@suite.case
def several(page):
    """Several files are downloaded, moved and deleted at once, and a partial failure is reported as one."""
    top = page.url + '/files/many/'
    for name in ('a b', 'c', 'd', 'sub/inner', 'to/c'):
        ask(top + quote(name), 'PUT', name.encode())
    page.go('/files/many/', 'a b', 'sub')
    for name in ('a b', 'c', 'sub'):
        page.press('Select ' + name)
    page.see('3 selected')
    with zipfile.ZipFile(io.BytesIO(ask(page.b.run("return document.querySelector('.selection a').href")))) as z:
        assert sorted(z.read(n) for n in z.namelist() if not n.endswith('/')) == [b'a b', b'c', b'sub/inner'], z.namelist()
    page.press('Move')
    page.submit(path='/nowhere')
    page.see('The directory “/nowhere” does not exist')
    page.press('to')
    page.submit()
    page.see('Moved 2 of 3 items', '“/many/to/c” already exists', '1 selected')
    assert names(top + 'to/') == ['a b', 'c', 'sub'] and ask(top + 'to/c') == b'to/c'
    page.go('/files/many/to/', 'a b')
    assert 'already exists' not in page.text() and 'selected' not in page.text()
    page.press('Select all rows')
    page.press('Delete')
    page.see('Delete 3 items?', 'restore them from the trash for 1 day')
    page.submit()
    page.see('Deleted 3 items', 'This directory is empty')
    page.press('Trash')
    page.see('Deleted by', 'a b')
    page.press('Restore sub')
    page.see('Restored “sub”')
    assert ask(top + 'to/sub/inner') == b'sub/inner'


@suite.case
def errors(page):
    """Errors name the file and do not mention HTTP."""
    page.go('/files/readme.txt', 'Rename')
    page.press('Rename')
    for name, text in (('odd', '“odd” already exists'), ('nodir/x', 'The directory “/nodir” does not exist'),
                       ('n' * 256, 'not a valid name')):
        page.submit(name=name)
        page.see(text)
        assert not re.search('Destination|Overwrite|MKCOL', page.text()), page.text()
    page.press('Cancel')
    page.go('/files/odd/missing/', 'The directory “missing” does not exist')
    page.press('Go to the parent directory')
    page.see('page.html')


@suite.case
def error_codes(page):
    """What the dashboard shows of an error depends on its code alone, whatever the words of its message are."""
    def explain(status, code, message, cure, name=None):
        return page.b.run('''
const [status, body, name] = arguments;
return Promise.all([import('/api.js'), import('/errors.js')]).then(([{ApiError}, {explain}]) =>
  explain(new ApiError(status, body), {name: name ?? undefined}).filter(text => text));''',
                          status, {'error': code, 'message': message, 'cure': cure}, name)

    page.go('/', ALL_WELL)
    assert explain(409, 'beside', 'restored as COPY (1)', 'rename it', 'COPY') == ['“COPY”: restored as COPY (1).', 'Rename it']
    assert explain(500, 'failed', 'a disk failed', 'look', 'a') == ['“a”: a disk failed.', 'Look']
    assert explain(400, 'bad_depth', 'any words', 'any advice') == ['The gateway refused the request (bad_depth).']
    assert explain(409, 'refused', 'no quorum', 'any advice') == ['No quorum.', 'The Servers page shows the current state.']
    assert explain(409, 'a_future_code', 'any words', 'any advice') == ['Any words.']


@suite.case
def large(page, c):
    """A directory that is too large to load says so, and the search still finds its last entry."""
    mount = c.mount()
    os.mkdir(mount.path + '/large')
    for i in range(LARGE):
        os.mknod('%s/large/file-%05d' % (mount.path, i))
    last = os.listdir(mount.path + '/large')[-2:]
    mount.umount()
    page.go('/files/large/', 'This list is partial')
    assert page.text().index('This list is partial') < page.text().index('file-0')
    page.b.type('#filter', last[0].upper())
    wait_until('search', lambda: page.texts('a.name') == last[:1])
    page.b.type('#filter', 'x')
    page.see('No name in this directory contains')
    page.go('/files/large/' + last[1], 'This file is empty')


@suite.case
def snapshots(page):
    notes = page.url + '/files/project/notes.txt'
    for name in ('first', 'second'):
        ask(notes, 'PUT', b'the %s draft' % name.encode())
        page.go('/snapshots/project/', 'Create snapshot')
        page.press('Create snapshot')
        page.submit(name=name)
        page.see('Created the snapshot “%s”' % name, 'Never')
    ask(notes, 'PUT', b'the final text')
    page.press('Create snapshot')
    page.submit(name='first')
    page.see('A snapshot named “first” already exists')
    page.press('Cancel')
    page.press('Browse first')
    page.see('read-only', 'notes.txt')
    page.press('notes.txt')
    page.see('the first draft')
    assert not {'Upload', 'Rename', 'Move', 'Delete'} & set(page.text().split())

    page.go('/files/project/notes.txt', 'the final text')
    page.press('Versions')
    page.see('Current version', '“first”', '“second”')
    assert re.search(r'\d\d:\d\d:\d\d ' + re.escape(ZONE), page.text()), page.text()
    click = "[...document.querySelectorAll('.versions li')].find(e => e.innerText.includes('“first”')).querySelector(arguments[0]).click()"
    page.b.run(click, '[aria-label^=Preview]')
    page.see('the first draft')
    page.b.run(click, '[aria-label^=Restore]')
    page.submit()
    page.see('Restored “notes.txt”')
    assert ask(notes) == b'the first draft'
    ask(notes, 'DELETE')
    page.go('/files/', 'project')
    page.b.type('#filter', 'project/notes.txt')
    page.press('Show previous versions of “/project/notes.txt”')
    page.see('in the trash', '“first”')
    page.b.run(click, '[aria-label^=Restore]')
    page.submit()
    page.see('Show previous versions')
    assert ask(notes) == b'the first draft'

    page.go('/snapshots/project/', 'No snapshots are scheduled')
    page.press('Delete second')
    page.submit()
    page.see('Deleted the snapshot “second”')
    assert names(page.url + '/files/project/.snapshots/') == ['first']
    page.press('Set schedule')
    page.submit(daily='seven')
    page.see('Daily: enter a number')
    page.submit(daily='7', monthly='all')
    page.see('keeps 7 daily and all monthly snapshots')
    page.press('Edit schedule')
    page.submit(daily='', monthly='')
    page.see('No snapshots are scheduled')

    ask(page.url + '/api/v1/snapshots/project/?name=mirror.offsite.0.added', 'POST')
    page.see('Held by mirror offsite')
    page.press('Delete mirror.offsite.0.added')
    page.see('Mirror offsite needs this snapshot')
    page.submit()
    page.see('Deleted the snapshot “mirror.offsite.0.added”')


@suite.case
def quotas(page):
    def limits():
        quota = json.loads(ask(page.url + '/api/v1/quota/home/bea'))['quota']
        return quota and (quota['hard_bytes'], quota['hard_files'])

    page.go('/quotas/home/bea/', 'no quota of its own')
    page.press('Set quota')
    page.submit(hard_bytes='200')
    page.see('“200” is not a valid size')
    page.submit(hard_bytes='1.5T', soft_bytes='2 TiB')
    page.see('cannot be higher')
    page.submit(hard_bytes='1.5T', soft_bytes='', hard_files='10,000')
    page.see('of 1.5 TiB', 'of 10,000')
    page.press('Edit quota')
    page.submit(hard_files='2k')
    page.see('of 2,000')
    assert limits() == (3 << 39, 2000)
    page.press('Edit quota')
    page.submit(hard_bytes='', hard_files='')
    page.see('no quota of its own')
    assert limits() is None


@suite.case
def acts(page):
    """Each control of the servers, as an operator would; what cannot be is refused with the reason."""
    for node, name, says in ((3, 'Start maintenance', 'can be shut down'), (3, 'End maintenance', 'node 3 is back in service'),
                             (4, 'Drain', 'is being drained'), (3, 'Drain', None),
                             (4, 'Return to service', 'node 4 is back in service'), (3, 'Scrub', 'is being scrubbed')):
        page.go('/servers/%d' % node, name)
        page.press(name)
        page.see('Equivalent command', 'tercet ')
        page.b.keys('Enter')
        if says:
            page.see(says)
        else:
            wait_until('refusal', lambda: page.has('#said .error'))
    page.go('/servers', 'Checkpoint')
    leader = json.loads(ask(page.url + '/api/v1/status'))['leader']
    page.press('Transfer leadership')
    page.see('tercet meta transfer')
    page.b.keys('Enter')
    wait_until('another leader', lambda: json.loads(ask(page.url + '/api/v1/status'))['leader'] not in (leader, None))
    page.press('Checkpoint')
    page.see('tercet meta checkpoint')
    page.b.keys('Enter')
    page.see('Checkpoint complete')
    page.b.logs('browser')  # the refusal


@suite.step
def quiet(page):
    """No console message, nobody else asked. Browsers tell of each refusal: that directories of an upload are there already is one."""
    said = [m['message'] for m in page.b.logs('browser')]
    assert all('/files/up/folder' in m and 'status of 405' in m for m in said), said
    for entry in page.b.logs('performance'):
        message = json.loads(entry['message'])['message']
        if message['method'] == 'Network.requestWillBeSent':
            url = message['params']['request']['url']
            assert url.startswith((page.url + '/', 'data:', 'blob:', 'chrome:')), url


def users_file(c):
    path = os.path.join(c.dir, 'users')
    with open(path, 'w') as f:
        f.write('anna:%s:read\nbea:%s:write:/home/bea\n' % (HASH, HASH))
    os.chmod(path, 0o600)
    return '--users=' + path


def log_in(page, name, password='right'):
    page.see('Password')
    page.b.run("document.querySelector('form').reset()")
    page.b.type('[name=name]', name)
    page.b.type('[name=password]', password + KEYS['Enter'])


@suite.case
def login(page, c):
    """A reader sees no button that would be refused."""
    inside = Page(page.b, start_gateway(c, users_file(c)))
    page.b.open(inside.url + '/login?key=0123')
    inside.see('This login link has expired')
    inside.go('/files/', 'Password')
    log_in(inside, 'anna', 'wrong')
    inside.see('password is incorrect')
    log_in(inside, 'anna')
    inside.see('readme.txt', 'anna', 'Log out')
    assert 'Upload' not in inside.text()
    page.press('anna · Log out')
    inside.see('Password')
    page.b.open(page.url + '/')


@suite.case
def confined(page, c):
    """A local visitor can still log in. A confined user then sees their own files and quota, and nothing about the cluster."""
    ask(page.url + '/api/v1/quota/home/bea', 'PUT', b'{"hard_bytes": 1048576}', **{'Content-Type': 'application/json'})
    inside = Page(page.b, start_gateway(c, users_file(c), '--local=write'))
    page.b.open(inside.url + '/')
    inside.press('Log in')
    log_in(inside, 'bea')
    inside.see('My files', 'mine.txt', 'of 1 MiB used')
    assert not {'Overview', 'Servers', 'free'} & set(inside.text().split())
    path = os.path.join(c.dir, 'big.bin')
    with open(path, 'wb') as f:
        f.truncate(2 << 20)
    page.b.type('input[type=file]', path)
    inside.see('There is no space for “big.bin” within the quota')
    inside.press('Select mine.txt')
    inside.press('Delete')
    inside.submit()
    inside.see('Deleted “mine.txt”')
    inside.go('/trash/', 'Deleted by')
    assert inside.texts('[data-name="Deleted by"]') == ['bea'], inside.text()
    inside.go('/quotas/', 'of 1 MiB')
    assert 'Edit quota' not in inside.text()
    page.b.open(page.url + '/')


@suite.case
def narrow_keys(page, c):
    """The page offers nothing that the gateway's own key may not do."""
    add(c, 'gateway', '--read-only')
    reader = Page(page.b, start_gateway(c))
    page.b.open(reader.url + '/#/files/readme.txt')
    reader.see('Replicas')
    assert not {'Upload', 'Rename', 'Delete'} & set(reader.text().split())
    reader.go('/servers/2', 'Metadata servers')
    assert 'Drain' not in reader.text()
    c.tercet('key', 'revoke', 'gateway')
    add(c, 'gateway', '--dir=/web')
    share = Page(page.b, start_gateway(c))
    ask(share.url + '/files/own.txt', 'PUT', b'x')
    page.b.open(share.url + '/')
    share.see('own.txt', 'Upload')
    share.go('/files/own.txt', 'Rename')
    assert not {'Overview', 'Servers', 'Replicas'} & set(share.text().split())
    page.b.open(page.url + '/')


@suite.case
def outage(page, c):
    """One storage node fails, then most of them, then the metadata quorum."""
    page.go('/', ALL_WELL, '3 of 3 replicas')
    assert not page.has('.badge')
    c.daemons['storage-2'].kill()
    page.see('Degraded: 1 storage node is down', 'All files are available', 'systemctl status tercet-storage@2')
    assert page.texts('.figure.warning .value')[0] == '2 of 3 replicas' and page.texts('.badge.warning') == ['Degraded']
    assert page.b.run("""const top = s => document.querySelector(s).offsetTop;
        document.querySelector('.mark span').textContent = 'a-cluster-with-a-rather-long-name';
        document.querySelector('.badge').textContent = 'Unavailable';
        document.querySelector('.tools').insertAdjacentHTML('afterbegin',
            '<button class="quiet"><span class="wide">firstname.lastname@example.org · </span>Log out</button>');
        return Math.abs(top('.tools') - top('nav')) < 20 && document.querySelector('.mark b').offsetHeight < 30"""), 'the header wraps'
    page.go('/servers', 'Down')  # A redraw undoes those changes.
    page.go('/', 'systemctl status')
    assert page.b.run("return [...document.querySelectorAll('.command code')].every(e => e.clientHeight >= 18)"), 'underscores are clipped'
    page.b.look(360)
    assert page.b.run(LAYOUT_FAULTS) == []
    assert page.b.run("return [...document.querySelectorAll('code span')].every(word => word.getClientRects().length === 1)")
    page.b.look(1280)
    page.b.devtools('Browser.grantPermissions', permissions=['clipboardReadWrite', 'clipboardSanitizedWrite'])
    page.press('Copy the command systemctl status tercet-storage@2')
    wait_until('clipboard', lambda: page.b.run('return navigator.clipboard.readText()') == 'systemctl status tercet-storage@2')
    page.go('/servers', 'Down')
    disks = page.texts('[data-name=Disk]')  # The device's name follows if the node knows it.
    assert disks[1].split('\n')[0] == '–' and len(page.texts('.disk')) == 3, disks

    for name in ('storage-3', 'storage-4'):
        c.daemons[name].kill()
    page.go('/', 'Data unavailable: 3 storage nodes are down')
    assert page.texts('.figure.error .value') == ['Data unavailable'] and page.texts('.badge.error') == ['Unavailable']

    for name in ('meta-1', 'meta-2'):
        c.daemons[name].kill()
    page.see('cluster has no quorum', '1 of 3 metadata servers is up')
    assert page.texts('.figure .value') == ['–'] * 4
    page.go('/files/odd/')
    assert 'has no quorum' in page.text()
    page.go('/servers', 'Down')
    assert page.texts('[data-name="Log lag"]') == ['–'] * 3

    for name in ('meta-1', 'meta-2', 'storage-2', 'storage-3', 'storage-4'):
        c.daemons[name].start()
    page.go('/files/odd/', 'page.html')


@suite.case
def backup(page, c):
    c.tercet('meta', 'backup')
    mirror = page.url + '/api/v1/snapshots/odd/?name=mirror.offsite.0.added'
    ask(mirror, 'POST')
    page.go('/', 'Last metadata backup', 'on 3 storage nodes', 'Mirror offsite of /odd')
    texts = page.b.run("""
const walker = document.createTreeWalker([...document.querySelectorAll('h2')].find(e => e.innerText === 'Backups').parentNode, 4), all = [];
for (const range = document.createRange(); walker.nextNode(); all.push([...range.getClientRects()])) range.selectNode(walker.currentNode);
return all.slice(1);""")
    assert all(len(lines) == 1 for lines in texts) and len({lines[0]['top'] for lines in texts}) == 2, ('not two level lines', texts)
    ask(mirror, 'DELETE')


@suite.case
def free_space(page, c):
    """The four nodes share one disk, so a third of its space is usable at most."""
    page.go('/', 'usable capacity')
    value, unit = page.texts('.figure .value')[1].split()
    disk = os.statvfs(c.data('storage-1'))
    assert 0 < float(value.replace(',', '')) * 1024 ** 'BKMGT'.index(unit[0]) < disk.f_bavail * disk.f_frsize / 2, (value, unit)


@suite.case
def trash_columns(page, c):
    """A long description of the client wraps before a size or a short path does."""
    mount = c.mount('a-mount-point-with-a-long-name')
    path = os.path.join(mount.path, 'projects/alpha/reports/report-2026.txt')
    os.makedirs(os.path.dirname(path))
    with open(path, 'wb') as f:
        f.write(bytes(5468))
    os.unlink(path)
    mount.umount()
    page.go('/trash/projects/', 'report-2026.txt', '5.34 KiB')
    assert page.wrapped('tbody th, [data-name=Size]') == [], page.wrapped('tbody th, [data-name=Size]')
    for width in 1100, 800, 1280:
        page.b.look(width)
        faults = page.b.run(LAYOUT_FAULTS)
        assert set(faults) <= {'cut: test'} and not page.wrapped('.mark b'), (width, faults)  # The cluster's name may be abbreviated.


@suite.case
def clocks(page):
    """The Servers page calls a clock synchronized only if the overview does not report the opposite."""
    page.go('/', ALL_WELL)
    unsynchronized = 'No time synchronization' in page.text()
    page.go('/servers/2', 'Clock')
    for text in page.texts('[data-name=Clock]'):
        assert ('No time synchronization' in text) == unsynchronized and not (unsynchronized and 'In sync' in text), text


@suite.case
def public_buckets(page, c):
    key = make_key(c, 'app', '--role=write', '--directory=/s3')
    gateway = S3Gateway(c, '--s3-public-dir=/s3').start_serving(key)
    s3, viewer = Client(gateway, key), Page(page.b, gateway.url)
    for bucket, acl in ('/closed', 'private'), ('/assets', 'private'), ('/downloads', 'public-read'):
        s3.request('PUT', bucket, x_amz_acl=acl).expect()
    statement = {'Effect': 'Allow', 'Principal': '*', 'Action': 's3:GetObject', 'Resource': 'arn:aws:s3:::assets/%s/*' % SCRIPT}
    s3.request('PUT', '/assets', json.dumps({'Statement': statement}).encode(), {'policy': ''}).expect(204)
    s3.put('/assets/css/site.css', x_amz_acl='public-read')
    page.b.open(viewer.url + '/')
    viewer.go('/', 'Public S3 buckets')
    assets, downloads = viewer.texts('.public dd')
    assert viewer.texts('.public dt') == ['assets', 'downloads'] and SCRIPT + '/*' in assets and 'ACL public-read' in assets, assets
    assert 'Anyone can list the whole bucket' in downloads, downloads
    viewer.go('/files/s3/assets/css/', 'in the public S3 bucket')
    viewer.go('/files/s3/closed/', 'empty')
    assert not viewer.texts('.notice')
    page.b.open(page.url + '/')
    gateway.stop()


@suite.case
def damaged(page, c):
    """A file without an intact replica is named on the overview, until the disks return the right bytes again."""
    def flip():
        for path in files:
            with open(path, 'r+b') as f:
                byte = f.read(1)[0]
                f.seek(0)
                f.write(bytes([byte ^ 1]))
        c.tercet('scrub', check=False, timeout=120)

    def new_files():
        return set(glob.glob(c.data_dir + '/storage-*/data/0*/*')) - before
    before = set(glob.glob(c.data_dir + '/storage-*/data/0*/*'))
    ask(page.url + '/files/damaged/' + quote(SCRIPT), 'PUT', os.urandom(256 << 10))
    files = wait_until('three replicas', lambda: len(new_files()) == 3 and all(map(os.path.getsize, new_files())) and new_files())
    flip()
    page.go('/', 'Damaged files', '/damaged/' + SCRIPT, '4 KiB lost', '0 to 4,095')
    for width in (360, 1280):
        page.b.look(width)
        assert page.b.run(LAYOUT_FAULTS) == [], width
    flip()
    wait_until('the list is gone', lambda: 'Damaged files' not in page.text(), 90)


@suite.case
def classes(page):
    """This has a cluster of its own, because the other steps expect one without classes."""
    with Cluster(metas=1, cluster_conf='pg_count=16') as c:
        c.start().wait_healthy()
        own = Page(page.b, start_gateway(c))
        ask(own.url + '/files/cold.bin', 'PUT', os.urandom(2 << 20))
        c.tercet('class', 'add', 'archive', '--code=2+1', '--after=0', '--yes')
        c.tercet('class', 'set', 'archive', c.mount().path, '--wait')
        own.b.open(own.url + '/')
        own.see('Storage classes', 'Up to date', '3.01 MiB')  # Each fragment also has a block for its header.
        assert own.texts('.classes tr:last-child td')[:3] == ['2 MiB', '3.01 MiB', '2.99 MiB'], own.text()
        for width in (360, 1280):
            own.b.look(width)
            assert own.b.run(LAYOUT_FAULTS) == [], (width, own.b.run(LAYOUT_FAULTS))
        own.go('/files/cold.bin', 'Replicas')
        own.press('Replicas')
        own.see('2 MiB in 1 stripe (2+1)', 'saving 3 MiB', 'stays available')
        for file in fragment_files({n: c.data('storage-%d' % n) for n in (1, 2, 3)}):  # A data fragment would stay readable.
            os.truncate(file.path, 0)
        own.press('Verify')
        own.see('2 MiB cannot be read for lack of fragments')
        own.go('/', 'stripes have lost too many fragments', '/cold.bin', '2 MiB lost')
        page.b.open(page.url + '/')


def main():
    if not installed():
        skip('chromium and chromedriver are not installed (Debian: chromium, chromium-driver)')
    with Cluster(storages=4, cluster_conf='pg_count=256\nrebuild_after_ms=3600000') as c:  # A failure stays visible.
        c.start()
        url = start_gateway(c)
        c.wait_healthy()
        ask(url + '/files/readme.txt', 'PUT', b'Hello')
        ask(url + '/files/odd/' + quote(SCRIPT), 'PUT', b'x')
        ask(url + '/files/odd/page.html', 'PUT', b'<script>localStorage.ran=1</script>', **{'Content-Type': 'text/html'})
        ask(url + '/files/odd/' + quote('A long name ' * 15), 'PUT', b'x')
        ask(url + '/files/odd/' + quote(REVERSED), 'PUT', b'x')
        ask(url + '/files/odd/image.svg', 'PUT', SVG)
        ask(url + '/files/home/bea/mine.txt', 'PUT', b'x')
        ask(url + '/files/deleted.txt', 'PUT', b'x')
        ask(url + '/files/deleted.txt', 'DELETE')
        with Browser() as b:
            b.look(1280)
            b.open(url + '/')
            page = Page(b, url)
            gateway = next(n for n in c.daemons if n.startswith('gateway'))
            for what, args in suite.chosen((small, ()), (looks, ()), (keyboard, ()), (uploads, (c,)), (scripts, ()), (previews, ()),
                                           (replicas, ()), (backup, (c,)), (free_space, (c,)), (trash_columns, (c,)), (clocks, ()),
                                           (quiet, ()), (several, ()), (errors, ()), (error_codes, ()), (large, (c,)), (snapshots, ()),
                                           (quotas, ()), (acts, ()), (events, ()), (damaged, (c,)), (resumes, (c, gateway)), (login, (c,)),
                                           (confined, (c,)), (public_buckets, (c,)), (classes, ()), (outage, (c,)),
                                           (narrow_keys, (c,))):  # last, because the first gateway also takes up the narrower key
                began = time.monotonic()
                what(page, *args)
                print('%s: ok (%.1f s)' % (what.__name__, time.monotonic() - began), flush=True)
    return 0


if __name__ == '__main__':
    sys.exit(main())
