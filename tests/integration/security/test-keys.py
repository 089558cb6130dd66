#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests the key management of docs/guide/security.md.

Client keys are created, restricted, renewed and revoked, and a plaintext cluster switches to keys while files are being written. Every
mistake must produce a message that explains it.
"""
import calendar, os, shutil, signal, subprocess, tempfile, time

import suite
from cluster import BUILD, Cluster, Mount, Writer, need_fuse, program, read, wait_until, write
from gateway import Gateway
from keys import add, key_file, listed, no_mount, refused
from powerfs import PowerFs

suite.declare('ram')


def narrower_keys(c, all_may):
    """What a key may not do, its holder cannot: by the mount, and by commands."""
    reader, said = add(c, 'reader', '--read-only')
    assert said == 'Key reader may read all files.', said
    m = c.mount('reader', options='wait=120s,key=' + reader)  # only a mount that has a session knows that it is read-only
    wait_until('the file', lambda: read(m.path + '/f') == 'first')
    try:
        write(m.path + '/g', 'x')
        raise AssertionError('a key that may not write has written')
    except OSError as e:
        assert e.strerror == 'Read-only file system', e
    for verb in 'locate', 'explain', 'verify':
        said = c.tercet('--key=' + reader, verb, m.path + '/f').stdout
        assert 'PERM' not in said and 'no quorum' not in said, said
    m.umount()
    wait_until('its session ends', lambda: next(k for k in listed(c)['keys'] if k['name'] == 'reader')['session_ended'])
    refused(c, 'is not authorized', '--key=' + all_may, 'key', 'list')
    refused(c, 'a dump requires the cluster key, or a client key created with', '--key=' + all_may, 'meta', 'dump', c.dir + '/dump')
    operator, said = add(c, 'operator', '--admin')
    assert said == 'Key operator may read and write all files, and administer the cluster.', said
    c.tercet('--key=' + operator, 'node', 'list')
    elsewhere, said = add(c, 'elsewhere', '--from=192.0.2.0/24')
    no_mount(c, 'key elsewhere may only be used from 192.0.2.0/24, not from 127.0.0.1', 'key=' + elsewhere)


def life_of_a_key(c):
    web1, said = add(c, 'web1')
    assert said == 'Key web1 may read and write all files.', said
    refused(c, 'key web1 already exists', 'key', 'add', 'web1')
    m = c.mount('web1', options='key=' + web1)
    write(m.path + '/f', 'first')
    keys = listed(c)
    web1_id = next(k['id'] for k in keys['keys'] if k['name'] == 'web1')
    assert keys['plaintext'] == 'never' and [u['client'] for u in keys['mounts'] if u['key'] == web1_id], keys
    narrower_keys(c, web1)
    with open(web1) as f:
        old = key_file(c, 'old', f.read())
    add(c, 'web1', verb='renew')  # as if this file were lost on its way
    add(c, 'web1', verb='renew')  # the running mount takes the new file up
    c.mount('old', options='key=' + old).umount()
    time.sleep(11)
    c.tercet('key', 'renew', 'web1', '--finish')
    no_mount(c, 'key web1 was renewed, and this is the old file', 'key=' + old)
    write(m.path + '/f', 'second')
    r = c.tercet('key', 'revoke', 'web1')
    assert r.stdout == 'Revoked key web1 and disconnected 1 client.\n', r.stdout
    no_mount(c, 'key web1 was revoked on 20', 'key=' + web1)
    late = refusal_comes_late(c, web1)
    m.abort()  # it stands still: with another file it would go on
    again = c.mount('again', options='key=' + add(c, 'web1')[0])
    assert read(again.path + '/f') == 'second'
    again.umount()
    assert wait_until('the new key file to take effect', lambda: read(late.path + '/f'), 60) == 'second'
    late.umount()


def refusal_comes_late(c, revoked):
    """The filesystem is mounted before any server answers, as at a boot. Access must then fail instead of blocking."""
    servers = [d for name, d in c.daemons.items() if name.startswith('meta-')]
    for d in servers:
        d.signal(signal.SIGSTOP)
    late = Mount(c, c.dir + '/late', 'key=' + revoked)
    c.mounts.append(late)
    late.start()
    wait_until('the mount', late.is_mounted)
    for d in servers:
        d.signal(signal.SIGCONT)
    r = subprocess.run(['ls', late.path], stderr=subprocess.PIPE, text=True, timeout=60)
    assert 'Permission denied' in r.stderr and late.said('the key is refused'), r
    return late


def two_machines(c):
    """With one key, which the list does not leave unsaid."""
    key = add(c, 'both')[0]
    for host in 'here', 'there':
        m = Mount(c, os.path.join(c.dir, host), 'key=' + key)
        m.args = ['unshare', '--uts', 'sh', '-c', 'echo $0 >/proc/sys/kernel/hostname; exec "$@"', host, *m.args]
        c.mounts.append(m)
        os.listdir(m.mount().path)
    said = c.tercet('key', 'list').stdout
    assert any('both is used by both %s; give each host' % x in said for x in ('here and there', 'there and here')), said
    for m in c.mounts[-2:]:
        m.umount()


def gateway(c):
    """It has a key like any client, and may what that may."""
    g = Gateway(c)
    g.start()
    wait_until('its warning', lambda: "is using the servers' key" in read(c.daemons[g.name].log))
    add(c, 'gateway', '--read-only')  # it takes that file up while it runs
    wait_until('its own key', lambda: g.json('/api/v1/me').get('key_forbids'), 60, 0.5)
    wait_until('the gateway', lambda: g.curl('/files/f')[::2] == (200, b'second'))
    assert g.put('/files/g', b'x') == 403 and g.ask('COPY', '/files/f', Destination='/files/g') == 403
    assert g.json('/api/v1/me')['key_forbids'] == ['write', 'admin']
    assert g.ask('POST', '/api/v1/scrub') == 403 and g.json('/api/v1/verify/f')['lost'] == 0
    assert 'read' in next(line for line in c.tercet('key', 'list').stdout.split('\n') if line.startswith('gateway ') and ' now' in line)
    g.stop()
    c.tercet('key', 'revoke', 'gateway')
    add(c, 'gateway', '--dir=/web')
    g.start()
    wait_until('the gateway', lambda: g.put('/files/g', b'x') == 201)
    assert g.curl('/files/g')[::2] == (200, b'x') and g.curl('/files/f')[0] == 404
    wait_until('its health', lambda: g.curl('/health')[0] == 200)
    assert g.curl('/api/v1/nodes')[0] == 403 and g.curl('/metrics')[0] == 403
    assert g.put('/files/d/e/f', b'x') == 201 and g.ask('DELETE', '/files/d?recursive') == 204
    assert [e['name'] for e in g.json('/files/')['entries']] == ['g'] and g.curl('/files/.tercet/')[0] == 403
    g.stop()
    c.tercet('key', 'revoke', 'gateway')
    add(c, 'gateway')
    g.start()
    wait_until('the gateway', lambda: g.curl('/files/web/g')[::2] == (200, b'x'))
    status, _, body = g.curl('/files/web/new/h', '-T', '-', data=b'x')
    assert status == 409 and b'has its own keys' in body, body
    assert [e['name'] for e in g.json('/files/web/')['entries']] == ['g'] and g.curl('/files/web/.tercet/')[0] == 403
    g.stop()
    del c.daemons[g.name]


def mistakes(c):
    no_mount(c, 'this cluster requires a key, but none was given', 'key=none')
    refused(c, 'this cluster requires a key', '--key=none', 'node', 'list')
    refused(c, 'authentication failed: this cluster requires a key, but none was given', '--key=none', 'status')
    wrong = key_file(c, 'wrong', 'tercet-client 7.1 1 ' + 42 * 'A' + 'E\n')
    no_mount(c, 'is not accepted by the cluster at tcp://127.0.0.1:', 'key=' + wrong)
    os.chmod(wrong, 0o644)
    no_mount(c, 'refusing to use the key %s because other users can access it; run chmod o= %s' % (wrong, wrong), 'key=' + wrong)
    no_mount(c, ':1: expected a line that starts with tercet-client or tercet-server', 'key=' + key_file(c, 'nonsense', 'a key\n'))
    no_mount(c, 'cannot read /nowhere: no such file or directory', 'key=/nowhere')
    os.chmod(wrong, 0)
    no_mount(c, 'cannot read %s: permission denied; run as root, or use your own key' % wrong, 'key=' + wrong,
             ['setpriv', '--bounding-set=-dac_override,-dac_read_search'] * (os.geteuid() == 0) + [program('tercet-fuse')])
    os.chmod(wrong, 0o600)
    r = subprocess.run([program('tercet-storage'), '--config=' + c.conf, '--id=1', '--key=' + wrong], capture_output=True, text=True,
                       timeout=30)
    assert r.returncode == 78 and 'a server needs the cluster key; copy it from another server' in r.stderr, r
    refused(c, 'already exists', 'key', 'new')
    refused(c, 'cannot be combined', 'key', 'new', '--replace', '--beside')
    secret = read(c.dir + '/key')
    refused(c, 'has no effect on new', 'key', 'new', c.dir + '/other.key')
    refused(c, 'cannot be none', 'key', 'new', '--key=none')
    refused(c, 'neither --servers nor a path', 'key', 'new', '--replace', c.dir + '/other.key')
    refused(c, 'neither --servers nor a path', 'key', 'new', '--replace', '--servers=127.0.0.1')
    assert 'is valid' in c.tercet('key', 'new', '--replace', '--check-config').stdout and read(c.dir + '/key') == secret
    refused(c, 'addresses such as', 'key', 'add', 'x', '--from=')
    refused(c, 'there is no key nobody', 'key', 'revoke', 'nobody')
    refused(c, 'letters, digits', 'key', 'add', 'two words')
    refused(c, 'addresses such as', 'key', 'add', 'x', '--from=web1')
    refused(c, 'never|loopback|everywhere', 'key', 'plaintext', 'sometimes')


@suite.case
def from_the_start():
    """Sections: commands, mistakes, and a restart of everything."""
    with Cluster(keys=False) as c:
        r = c.tercet('key', 'new')
        assert r.stdout.startswith('Created the cluster key %s/key.' % c.dir) and os.stat(c.dir + '/key').st_mode & 0o777 == 0o600
        c.start(format=False)
        assert 'Every connection requires a key.' in c.tercet('format', '--wait=60', timeout=120).stdout
        life_of_a_key(c)
        if subprocess.run(['unshare', '--uts', 'sh', '-c', 'echo x >/proc/sys/kernel/hostname'], capture_output=True).returncode == 0:
            two_machines(c)
        gateway(c)
        mistakes(c)
        c.kill_all()
        c.start(format=False)
        c.mount('after').umount()  # with the servers' key
        assert {k['name']: bool(k['revoked']) for k in listed(c)['keys'] if k['name'] == 'reader'} == {'reader': False}
        last = {line.split()[0]: line.split()[-1] for line in c.tercet('key', 'list').stdout.splitlines()}
        assert last['reader'] in ('now', 'ago') and last['elsewhere'] == '-', last


@suite.case
def just_formatted():
    """The first session of a cluster is its key's, also before a storage node is there, and with a member that died at once."""
    with Cluster() as c:
        for n in 1, 2, 3:
            c.daemons['meta-%d' % n].start()
        c.tercet('format', '--wait=60', timeout=120)
        c.daemons[c.leader()].kill()
        m = c.mount()
        assert not m.said('session expired')
        subprocess.run(['mkdir', m.path + '/d'], check=True, timeout=60)
        assert not m.said('session expired')
        m.umount()


@suite.case
def kept():
    """The secret is there after a loss of power, once `tercet key new` has said so."""
    d = tempfile.mkdtemp(prefix='tercet-key-')
    disk = PowerFs(d + '/disk')
    try:
        for seed in range(10):
            home = '%s/disk/%d' % (d, seed)
            os.mkdir(home)
            for at in home, d + '/disk':
                fd = os.open(at, os.O_RDONLY)
                os.fsync(fd)
                os.close(fd)
            subprocess.run([program('tercet'), '--config=%s/tercet.conf' % home, 'key', 'new'], check=True, stdout=subprocess.DEVNULL)
            text = read(home + '/key')
            disk.lose(seed)
            assert read(home + '/key') == text
    finally:
        disk.close()
        shutil.rmtree(d)


@suite.case
def any_clock():
    """Nothing about keys looks at a date: a storage node is in 1970, a mount in 2100."""
    shim = os.path.join(BUILD, 'tests', 'integration', 'libfake-clock.so')

    def fake(daemon, year):
        seconds = calendar.timegm((year, 1, 2, 0, 0, 0)) - time.time()
        daemon.args = ['env', 'LD_PRELOAD=' + shim, 'FAKE_CLOCK=%d' % seconds, *daemon.args]

    with Cluster(keys=False) as c:
        c.tercet('key', 'new')
        fake(c.daemons['storage-1'], 1970)
        c.start()
        m = Mount(c, os.path.join(c.dir, 'later'), 'key=' + add(c, 'later')[0])
        c.mounts.append(m)
        fake(m, 2100)
        m.mount()
        write(m.path + '/f', 'text')
        assert read(m.path + '/f') == 'text'
        c.daemons['storage-2'].kill()  # so the one of 1970 is needed
        write(m.path + '/g', 'text')
        m.umount()


@suite.case
def without_then_with():
    """A running cluster in plaintext: nothing stops while it gets keys."""
    with Cluster(keys=False) as c:
        c.start()
        m = c.mount()
        w = Writer(m.path, 0.05)
        w.start()
        w.goes_on()
        refused(c, 'this cluster does not use keys', 'key', 'add', 'early')
        c.tercet('key', 'new')
        wait_until('servers and the mount take it up by themselves',
                   lambda: 'Plaintext: loopback.\n' in c.tercet('key', 'list').stdout, 60, 1)
        w.goes_on()
        c.tercet('key', 'plaintext', 'never')
        w.goes_on()
        no_mount(c, 'this cluster requires a key', 'key=none')
        for d in c.daemons.values():
            d.kill()
        c.start(format=False)
        w.goes_on()
        w.end()
        m.umount()


def main():
    need_fuse()
    kept()
    from_the_start()
    just_formatted()
    any_clock()
    without_then_with()


main()
