#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests listing and restoring previous versions of a file from snapshots and the trash, with the command and through the gateway.

A restored file must have its former data, holes, owner, mode, times and extended attributes, and the content that it replaces must be in
the trash.
"""
import json, os, shutil, signal, subprocess, sys, time, urllib.parse
import suite
from bank import Bank, balances
from callers import tercet_as
from cluster import BUILD, Cluster, need_fuse, program, wait_until
from gateway import Gateway

suite.declare('ram')

USER = 1234


def run(*args, user=None, check=True):
    r = tercet_as(user, *args, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=120)
    assert not check or r.returncode == 0, (args, r.stdout)
    return r


def versions(path):
    return json.loads(run('versions', '--json', path).stdout)


def refused(words, *args, code=1, **kw):
    r = run('versions', *args, check=False, **kw)
    assert r.returncode == code and words in r.stdout, (args, r.returncode, r.stdout)


def write(path, data, mode='wb'):
    with open(path, mode) as f:
        f.write(data)
        f.flush()
        os.fsync(f.fileno())
    time.sleep(1.1)  # what lived for less than a second may be gone for good


def snap(d, name):
    run('snapshot', 'create', d, name)


def all_of(path):
    s = os.lstat(path)
    with open(path, 'rb') as f:
        return s.st_mode, s.st_uid, s.st_gid, s.st_mtime_ns, s.st_size, f.read(), {a: os.getxattr(path, a) for a in os.listxattr(path)}


@suite.step
def states(d):
    """Some that are alike count as one."""
    f = d + '/thesis'
    write(f, b'one')
    os.chown(f, USER, USER)
    os.chmod(f, 0o640)
    os.setxattr(f, 'user.note', b'first')
    os.utime(f, ns=(10**18, 10**18 + 5))
    before = all_of(f)
    snap(d, 's1')
    snap(d, 's2')
    write(f, b'two, longer', 'r+b')  # without a cut, only snapshots have what was there
    os.setxattr(f, 'user.note', b'second')
    snap(d, 's3')
    time.sleep(1.1)
    write(d + '/new', b'three')
    os.rename(d + '/new', f)
    v = versions(f)
    assert [(x['where'], x['same']) for x in v] == [('now', 0), ('trash', 0), ('snapshot', 0), ('snapshot', 1)], v
    assert [x['bytes'] for x in v] == [5, 11, 11, 3] and v[3]['path'] == d + '/.snapshots/s2/thesis'
    assert [x.get('snapshot') for x in v] == [None, None, 's3', 's2'], v
    out = run('versions', f).stdout
    assert 'current file' in out and 'in the trash' in out and '/s2/thesis (and 1 older identical version)' in out, out
    time.sleep(1.1)
    assert 'to its version of' in run('versions', f, '--restore', 's1').stdout
    assert all_of(f) == before, (all_of(f), before)
    v = versions(f)
    assert v[1]['where'] == 'trash' and v[1]['bytes'] == 5, v
    assert not [n for n in os.listdir(d) if n.startswith('.tercet')]
    write(f, b'four')
    assert [(x['where'], x['bytes']) for x in versions(f)[:2]] == [('now', 4), ('trash', 3)]
    when = [x['when'] for x in versions(f) if x['where'] == 'trash' and x['bytes'] == 11][0]
    then = time.strftime('%Y-%m-%d %H:%M:%S', time.gmtime(when))
    run('versions', '--restore=' + then, f)                       # out of the trash
    assert open(f, 'rb').read() == b'two, longer' and os.getxattr(f, 'user.note') == b'second'
    assert 'nothing was changed' in run('versions', '--restore=now', f).stdout
    print('ok: states')


@suite.step
def exactly_that_snapshot(d):
    """Size and modification time prove nothing, and the name of a snapshot is never a time."""
    f = d + '/lookalike'
    snap(d, '2100-01-01')
    write(f, b'good')
    was = os.stat(f)
    snap(d, 'good')
    assert [(x['where'], x['snapshot']) for x in versions(f)] == [('now', 'good')]
    write(f, b'evil', 'r+b')
    os.utime(f, ns=(was.st_atime_ns, was.st_mtime_ns))
    os.unlink(f)
    assert [x['where'] for x in versions(f)] == ['trash', 'snapshot']
    refused('does not contain this file', f, '--restore=2100-01-01')
    run('versions', f, '--restore=good')
    assert open(f, 'rb').read() == b'good'
    print('ok: exactly that snapshot')


@suite.step
def within_quota(c, d):
    """Only the result has to fit, also when the quota is full or exceeded. A restore that does not fit changes nothing."""
    q, size = d + '/quota', 600 << 10
    f = q + '/f'
    os.mkdir(q)
    for name, data in (('large', b'l' * 2 * size), ('small', b's' * size)):
        write(f, data)
        snap(q, name)
    before = all_of(f)
    write(f, b'c' * (size + 1))
    c.tercet('quota', 'set', q, '--bytes=%d' % size, '--files=1')
    refused('quota', f, '--restore=large')
    assert os.listdir(q) == ['f'] and open(f, 'rb').read() == b'c' * (size + 1)
    run('versions', f, '--restore=small')
    assert all_of(f) == before and os.listdir(q) == ['f']
    replaced = versions(f)[1]
    assert (replaced['where'], replaced['bytes']) == ('trash', size + 1), replaced
    c.tercet('quota', 'set', q, '--bytes=%d' % (size + 1))
    run('versions', f, '--restore=' + time.strftime('%Y-%m-%d %H:%M:%S', time.gmtime(replaced['when'])))
    assert open(f, 'rb').read() == b'c' * (size + 1)
    assert json.loads(c.tercet('--json', 'usage', q).stdout)[0]['bytes'] == size + 1
    print('ok: within a quota')


@suite.step
def interrupted(d):
    """A deleted file is restored under a temporary name. If that is ended in the middle, nothing is left."""
    f, gate = d + '/thesis', os.path.dirname(os.path.dirname(d)) + '/gate'
    os.rename(f, f + '.aside')
    names = sorted(os.listdir(d))
    write(gate, b'')
    env = dict(os.environ, LD_PRELOAD=BUILD + '/tests/integration/libslow-sync.so', SLOW_SYNC=gate)
    with subprocess.Popen([program('tercet'), '--config=/dev/null', 'versions', f, '--restore', 's1'], env=env) as p:
        try:
            wait_until('the copy', lambda: sorted(os.listdir(d)) != names)
        finally:
            p.terminate()
    assert p.returncode == -signal.SIGTERM, p.returncode
    assert sorted(os.listdir(d)) == names and '.tercet-restore' not in run('trash', 'list', d).stdout
    os.rename(f + '.aside', f)
    print('ok: interrupted')


@suite.step
def gone(d):
    """Of a file that is not there any more, of one whose directory is another now, of a link, of one with holes."""
    os.mkdir(d + '/sub')
    write(d + '/sub/f', b'deep')
    os.symlink('f', d + '/sub/link')
    with open(d + '/sub/holes', 'wb') as f:
        f.seek(30 << 20)
        f.write(b'end')
    snap(d, 's4')
    for name in ('f', 'link', 'holes'):
        os.unlink(d + '/sub/' + name)
        run('versions', d + '/sub/' + name, '--restore', 's4')
    assert open(d + '/sub/f').read() == 'deep' and os.readlink(d + '/sub/link') == 'f'
    with open(d + '/sub/holes', 'rb') as f:
        assert f.seek(0, os.SEEK_DATA) >= 29 << 20 and f.seek(0, os.SEEK_END) == (30 << 20) + 3
    shutil.rmtree(d + '/sub')
    refused('its directory does not exist', d + '/sub/f', '--restore', 's4')
    os.mkdir(d + '/sub')
    assert versions(d + '/sub/f')[0]['path'].endswith('/.snapshots/s4/sub/f')
    run('versions', d + '/sub/f', '--restore', 's4')
    assert open(d + '/sub/f').read() == 'deep'
    print('ok: what is gone')


@suite.step
def refusals(d):
    f = d + '/thesis'
    refused('no such file', d + '/never')
    refused('is a directory', d)
    refused('invalid time or snapshot name', f, '--restore=whenever', code=2)
    refused('is in the future', f, '--restore=2400-01-01', code=2)
    refused('no such date', f, '--restore=2026-02-30', code=2)
    refused('no version is that old', f, '--restore=1999-01-01')
    refused('inside a snapshot', d + '/.snapshots/s1/thesis')
    refused('is not on a Tercet mount', '/etc/passwd')
    refused('missing argument', code=2)
    os.chmod(d, 0o777)
    os.chmod(f, 0o644)
    snap(d, 's5')
    write(f, b'five')
    snap(d, 's6')
    old = all_of(f)
    refused('only root can give it back', f, '--restore=s5', user=USER + 1)
    assert all_of(f) == old and not [n for n in os.listdir(d) if n.startswith('.tercet')]
    run('trash', 'keep', d, 'off')
    write(f, b'nowhere else')
    refused('would be lost', f, '--restore=s1')
    assert open(f, 'rb').read() == b'nowhere else'
    os.chown(f, USER, USER)
    refused('would be lost', f, '--restore=s1', user=USER)
    assert open(f, 'rb').read() == b'nowhere else'
    os.rename(f, d + '/mine')
    run('versions', f, '--restore=s1', user=USER)
    assert open(f, 'rb').read() == b'one' and open(d + '/mine', 'rb').read() == b'nowhere else'
    run('trash', 'keep', d, 'inherit')
    print('ok: refusals')


@suite.step
def by_http(c, g, d):
    """The same for those who have no mount."""
    write(d + '/page one', b'old')
    os.setxattr(d + '/page one', 'user.note', b'x')
    os.chmod(d + '/page one', 0o600)
    os.chown(d + '/page one', USER, USER)
    snap(d, 'web 1')
    snap(d, 'web 2')
    before = all_of(d + '/page one')
    write(d + '/page one', b'newer', 'r+b')
    href = '/files/d/page%20one'

    def ask(method, path):
        status, _, body = g.curl(path, '-X', method)
        assert status < 300, (path, status, body)
        return body
    v = json.loads(ask('GET', href + '?versions'))['versions']
    assert [(x['where'], x['size']) for x in v] == [('now', 5), ('snapshot', 3)], v
    assert ask('GET', v[1]['href']) == b'old' and v[1]['snapshots'] == ['web 2', 'web 1'], v
    ask('POST', href + '?version=' + urllib.parse.quote('web 1'))
    assert open(d + '/page one', 'rb').read() == b'old' and os.getxattr(d + '/page one', 'user.note') == b'x'
    v = json.loads(ask('GET', href + '?versions'))['versions']
    lost = [x for x in v if x['where'] == 'trash' and x['size'] == 5][0]
    back = '?restore=%s&over' % lost['id']
    os.mkdir(d + '/full')
    assert g.ask('POST', href + back, If_Match='"another"') == 412
    assert g.ask('POST', href + back, If_Unmodified_Since='Fri, 18 Dec 2020 12:00:00 GMT') == 412
    assert g.ask('POST', '/files/d/full' + back) == 409
    assert open(d + '/page one', 'rb').read() == b'old' and not [n for n in os.listdir(d) if n.startswith('.tercet')]
    ask('POST', href + back)  # it is still in the trash
    assert open(d + '/page one', 'rb').read() == b'newer'
    os.unlink(d + '/page one')
    ask('POST', href + '?version=web%201')
    assert all_of(d + '/page one') == before
    assert g.ask('POST', href + '?version=none') == 404 and g.ask('GET', '/files/d/never?versions') == 404
    contents = {'empty': b'', 'large': os.urandom(9 << 20) + b'end', 'zeros': bytes(2 << 20) + b'data' + bytes(3 << 20)}
    for name, data in contents.items():
        write(d + '/' + name, data)
    snap(d, 'contents')
    for name, data in contents.items():
        before = all_of(d + '/' + name)
        write(d + '/' + name, b'changed')
        ask('POST', '/files/d/%s?version=contents' % name)
        assert open(d + '/' + name, 'rb').read() == data and all_of(d + '/' + name) == before, name
    os.mkdir(d + '/tight')
    write(d + '/tight/f', b'a' * (600 << 10))
    write(d + '/tight/setuid', b'a')
    os.chmod(d + '/tight/setuid', 0o4755)
    snap(d, 'tight')
    write(d + '/tight/f', b'b' * (600 << 10), 'r+b')
    ask('POST', '/files/d/tight/setuid?version=tight')
    assert os.stat(d + '/tight/setuid').st_mode & 0o7777 == 0o755
    c.tercet('quota', 'set', d + '/tight', '--bytes=%d' % (700 << 10))
    assert g.ask('POST', '/files/d/tight/f?version=tight', If_None_Match='*') == 412
    assert g.ask('POST', '/files/d/tight/f?version=tight') == 204 and open(d + '/tight/f', 'rb').read() == b'a' * (600 << 10)
    assert json.loads(c.tercet('--json', 'locate', d + '/tight/f').stdout)['chunks'][0].get('of_inode'), 'the data was copied'
    print('ok: through the gateway')


@suite.step
def not_its_own(g, root):
    """What the gateway keeps for itself, uploads of others among it, is shown neither in a snapshot nor in the trash."""
    os.makedirs(root + '/.tercet/upload', exist_ok=True)
    write(root + '/.tercet/upload/half', b'of somebody else')
    snap(root, 'all')
    os.unlink(root + '/.tercet/upload/half')
    assert g.ask('GET', '/files/.snapshots/all/d/page%20one') == 200
    assert g.ask('GET', '/files/.snapshots/all/.tercet/upload/half') == 403
    names = [e['name'] for e in g.json('/files/?removed')['entries']]
    assert names and not [n for n in names if n.startswith('.tercet')], names


@suite.step
def keeps_what_it_replaces(g, d):
    """Neither the command nor the gateway puts an old database beside a newer log, or discards the only copy of the current content."""
    os.mkdir(d + '/bank')
    path, href = d + '/bank/db', '/files/d/bank/db?version=opening'
    Bank(path, 'wal').close()
    snap(d + '/bank', 'opening')
    Bank(path, 'wal').move(0, 1).run('pragma wal_checkpoint(truncate)').move(1, 5).crash()
    refused('current -wal file', '--restore=opening', path)
    assert b'"journal"' in g.curl(href, '-X', 'POST')[2]
    assert balances(path) == {0: 900, 5: 1100}
    run('trash', 'keep', d + '/bank', 'off')
    assert g.ask('POST', href) == 204 and balances(path) == {}
    kept, = [name for name in os.listdir(d + '/bank') if name.startswith('db.replaced-')]
    assert balances(d + '/bank/' + kept) == {0: 900, 5: 1100}
    snap(d + '/bank', 'closing')
    assert g.ask('POST', href) == 204 and [name for name in os.listdir(d + '/bank') if 'replaced' in name] == [kept]
    print('ok: a restore keeps what it replaces')


def main():
    need_fuse()
    with Cluster() as c:
        os.chmod(c.dir, 0o755)
        m = c.start().mount('m', options='allow_other')
        run('trash', 'keep', m.path, '1d')
        d = m.path + '/d'
        os.mkdir(d)
        states(d)
        exactly_that_snapshot(d)
        within_quota(c, d)
        interrupted(d)
        gone(d)
        refusals(d)
        g = Gateway(c)
        g.start_healthy()
        by_http(c, g, d)
        keeps_what_it_replaces(g, d)
        not_its_own(g, m.path)
        c.wait_healthy()
    print('ok')


if __name__ == '__main__':
    sys.exit(main())
