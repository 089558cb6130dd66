#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Older states of a file, out of snapshots and the trash, are listed and come back as they were: data, holes, owner, mode, times,
attributes. What was there is in the trash then. The same through the gateway."""
import json, os, shutil, signal, subprocess, sys, time, urllib.parse
from cluster import BUILD, Cluster, need_fuse, program, wait_until
from gateway import Gateway

USER = 1234


def run(*args, user=None, check=True):
    as_user = {'user': user, 'group': user, 'extra_groups': []} if user else {}
    r = subprocess.run([program('tercet'), *args], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                       timeout=120, **as_user)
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
    assert [(x['where'], x['same']) for x in v] == [('now', 0), ('trash', 1), ('snapshot', 1)], v
    assert [x['bytes'] for x in v] == [5, 11, 3] and v[2]['path'] == d + '/.snapshots/s2/thesis'
    out = run('versions', f).stdout
    assert 'the file' in out and 'in the trash (and 1 older, the same)' in out, out
    time.sleep(1.1)
    assert 'as of' in run('versions', f, '--restore', 's1').stdout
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


def interrupted(d):
    """A restore that is ended in the middle leaves the file as it was, and nothing beside it."""
    f, gate = d + '/thesis', os.path.dirname(os.path.dirname(d)) + '/gate'
    before, names = all_of(f), sorted(os.listdir(d))
    write(gate, b'')
    env = dict(os.environ, LD_PRELOAD=BUILD + '/tests/integration/libslow-sync.so', SLOW_SYNC=gate)
    with subprocess.Popen([program('tercet'), '--config=/dev/null', 'versions', f, '--restore', 's1'], env=env) as p:
        try:
            wait_until('the copy', lambda: sorted(os.listdir(d)) != names)
        finally:
            p.terminate()
    assert p.returncode == -signal.SIGTERM, p.returncode
    assert sorted(os.listdir(d)) == names and all_of(f) == before
    print('ok: interrupted')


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
    refused('its directory is not there', d + '/sub/f', '--restore', 's4')
    os.mkdir(d + '/sub')
    assert versions(d + '/sub/f')[0]['path'].endswith('/.snapshots/s4/sub/f')
    run('versions', d + '/sub/f', '--restore', 's4')
    assert open(d + '/sub/f').read() == 'deep'
    print('ok: what is gone')


def refusals(d):
    f = d + '/thesis'
    refused('no such file', d + '/never')
    refused('is a directory', d)
    refused('is no time', f, '--restore=whenever', code=2)
    refused('nothing is kept of then', f, '--restore=1999-01-01')
    refused('in a snapshot', d + '/.snapshots/s1/thesis')
    refused('not on a mounted cluster', '/etc/passwd')
    refused('one FILE', code=2)
    os.chmod(d, 0o777)
    os.chmod(f, 0o644)
    snap(d, 's5')
    write(f, b'five')
    snap(d, 's6')
    old = all_of(f)
    refused('Only root may give it back', f, '--restore=s5', user=USER + 1)
    assert all_of(f) == old and not [n for n in os.listdir(d) if n.startswith('.tercet')]
    run('trash', 'keep', d, 'off')
    write(f, b'nowhere else')
    refused('would be lost', f, '--restore=s1')
    assert open(f, 'rb').read() == b'nowhere else'
    os.chown(f, USER, USER)
    refused('Rename the file', f, '--restore=s1', user=USER)  # the directory is root's: he does not hear what is kept there
    assert open(f, 'rb').read() == b'nowhere else'
    os.rename(f, d + '/mine')
    run('versions', f, '--restore=s1', user=USER)
    assert open(f, 'rb').read() == b'one' and open(d + '/mine', 'rb').read() == b'nowhere else'
    run('trash', 'keep', d, 'inherit')
    print('ok: refusals')


def by_http(g, d):
    """The same for those who have no mount."""
    write(d + '/page one', b'old')
    os.setxattr(d + '/page one', 'user.note', b'x')
    snap(d, 'web 1')
    write(d + '/page one', b'newer', 'r+b')
    href = '/files/d/page%20one'

    def ask(method, path):
        status, _, body = g.curl(path, '-X', method)
        assert status < 300, (path, status, body)
        return body
    v = json.loads(ask('GET', href + '?versions'))['versions']
    assert [(x['where'], x['size']) for x in v] == [('now', 5), ('snapshot', 3)], v
    assert ask('GET', v[1]['href']) == b'old'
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
    assert open(d + '/page one', 'rb').read() == b'old'
    assert g.ask('POST', href + '?version=none') == 404 and g.ask('GET', '/files/d/never?versions') == 404
    print('ok: through the gateway')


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


def main():
    need_fuse()
    with Cluster() as c:
        os.chmod(c.dir, 0o755)
        m = c.start().mount('m', options='allow_other')
        run('trash', 'keep', m.path, '1d')
        d = m.path + '/d'
        os.mkdir(d)
        states(d)
        interrupted(d)
        gone(d)
        refusals(d)
        g = Gateway(c)
        g.start()
        wait_until('gateway', lambda: g.alive() and g.ask('GET', '/health') == 200, 60)
        by_http(g, d)
        not_its_own(g, m.path)
        c.wait_healthy()
    print('ok')


if __name__ == '__main__':
    sys.exit(main())
