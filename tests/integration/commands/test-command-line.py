#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests the behavior that all subcommands share. They find the cluster by themselves, answer --json with one JSON document whatever
happens, and never pass a control character in a name to the terminal. The test has its own mount namespace, so it sees no other cluster.
"""
import ctypes
import json
import os
import re
import shutil
import signal
import subprocess

import suite
from cluster import Cluster, need_fuse, need_root, program, sh, wait_until, write
from keys import add

suite.declare()

SMALL = dict(metas=1, storages=1, cluster_conf='n=1\nw=1\nr=1\npg_count=16')
CLONE_NEWNS, MNT_DETACH = 0x20000, 2
HOSTILE = b"d\x1b[31m\nx '\xc2\x9b\xe2\x80\xae\xe9"
UNSAFE = re.compile('[\x00-\x09\x0b-\x1f\x7f-\x9f\u202a-\u202e\udc80-\udcff]|\nx ')


def run(*args, status=0, config=None, binary=None, **options):
    """Returns standard output and standard error. @status None accepts any ordinary exit status."""
    env = dict(os.environ, TERCET_CONFIG=config or '')
    p = subprocess.run([binary or program('tercet'), *args], stdin=subprocess.DEVNULL, capture_output=True, timeout=60, env=env, **options)
    assert p.returncode in ((0, 1, 2) if status is None else (status,)), p
    return p.stdout.decode(errors='surrogateescape'), p.stderr.decode(errors='surrogateescape')


def cluster_id(*args, **options):
    return json.loads(run('status', '--json', *args, status=None, **options)[0])['members'][0]['status']['cluster']


def source(c):
    return c.status()['members'][0]['endpoint'].removeprefix('tcp://') + ':/'


def mount_as_client(c, name, key):
    """A mount that knows only a server and its own key, as on a machine without a configuration."""
    m = c.mount(name)
    m.umount()
    m.args = [program('tercet-fuse'), '-o', 'allow_other,key=' + key, source(c), m.path]
    return m.mount()


def quotas(c, top, nobody):
    """`quota list DIR` shows the quotas above and below DIR, and ordinary users see those that bind them."""
    def listed(path, **options):
        return [(q['directory'], q['hard_bytes']) for q in json.loads(run('quota', 'list', path, '--json', **options)[0])]

    assert run('quota', 'list', top)[0].startswith('No quotas')
    for path, size in (('/q', '1.5T'), ('/q/a/b', '200 GB'), ('/a/b', '1M')):
        os.makedirs(top + path)
        out, err = run('quota', 'set', top + path, '--bytes=' + size, config=c.conf)
        assert out.startswith('Set the quota on') and ('as 200.0 GiB' in err) == (size == '200 GB'), (out, err)
    assert listed(top + '/q/a') == [(top + '/q', 3 << 39), (top + '/q/a/b', 200 << 30)]
    assert listed(top + '/q/a', **nobody) == [(top + '/q', 3 << 39)]
    assert len(listed(top)) == 3
    assert 'a comma can only' in run('quota', 'set', top, '--bytes=1,5T', status=2)[1]
    assert 'run as root' in run('quota', 'remove', top + '/q', status=1, **nobody)[1]


@suite.case
def finding_the_cluster(a, b):
    id_a, id_b = cluster_id('--config=' + a.conf), cluster_id('--config=' + b.conf)
    key = add(a, 'client')[0]
    assert id_a != id_b
    assert 'cannot find a cluster' in run('status', status=1)[1]
    assert cluster_id(config=a.conf) == id_a and cluster_id('--config=' + b.conf, config=a.conf) == id_b
    assert 'TERCET_CONFIG: /nowhere' in run('status', config='/nowhere', status=1)[1]
    assert 'is valid' in run('--check-config', binary=program('tercet-meta'), config=a.conf)[0]

    write('/etc/fstab', '%s %s/client tercet _netdev,key=%s 0 0\n' % (source(a), a.dir, key))
    assert cluster_id() == id_a
    write('/etc/fstab', '')

    client = mount_as_client(a, 'client', key)
    write(client.path + '/f', 'data')
    assert cluster_id() == id_a
    for command in ('usage', 'status', 'metrics', 'node list', 'meta list', 'names'):
        run(*command.split(), client.path, status=None if command == 'status' else 0)
    assert 'admin' in run('meta', 'dump', a.dir + '/dump', status=1)[1]
    for command in ('verify', 'locate', 'explain'):
        run(command, client.path + '/f')
    assert '--admin' in run('quota', 'set', client.path, '--bytes=1.5T', status=1)[1]
    run('quota', 'set', client.path, '--bytes=1.5T', config=a.conf)  # this machine's own key allows more than the mount's
    os.makedirs(a.dir + '/key-only')
    shutil.copy(add(a, 'admin', '--admin')[0], a.dir + '/key-only/key')
    run('quota', 'remove', client.path, config=a.dir + '/key-only/tercet.conf')
    assert 'is not on a Tercet mount' in run('status', a.dir, status=1)[1]

    os.chmod(a.dir, 0o755)
    shutil.copy(program('tercet'), a.dir + '/tercet')
    nobody = dict(binary=a.dir + '/tercet', user=65534, group=65534, extra_groups=[])
    assert ' 1 file ' in run('usage', client.path, **nobody)[0]
    quotas(a, client.path, nobody)
    assert 'run as root' in run('verify', client.path + '/f', status=1, **nobody)[1]
    shutil.chown(key, group=65534)
    os.chmod(key, 0o640)
    run('verify', client.path + '/f', **nobody)

    other = b.mount()
    assert 'different clusters' in run('status', status=1, cwd='/')[1]
    assert cluster_id(cwd=other.path) == id_b and cluster_id(client.path) == id_a
    assert cluster_id(other.path, config=a.conf) == id_b and cluster_id(client.path, config=b.conf) == id_a
    assert 'does not use keys' in run('key', 'list', other.path, status=1)[1]

    # Status is needed most when the mount hangs.
    port = source(b)[:-2]
    b.daemons['meta-1'].signal(signal.SIGSTOP)
    assert port in run('status', other.path + '/some/file', '--timeout-ms=200', status=1)[0]
    b.daemons['meta-1'].signal(signal.SIGCONT)
    other.umount()
    client.umount()


def commands():
    return re.findall(r'^  ([a-z-]+) ', run('--help')[0], re.M)


@suite.case
def json_always(c, top):
    for command in commands() + ['nonsense']:
        doc = json.loads(run(command, '--json', '--no-such-option', status=2, config=c.conf)[0])
        assert doc['ok'] is False and doc['error'] == 'usage' and 'unknown' in doc['message'], doc
    os.mkdir(top + '/d')
    write(top + '/d/f', 'data')
    for line in ('quota set d --files=10,000', 'quota list', 'quota remove d', 'snapshot create d s', 'snapshot list d', 'versions d/f',
                 'snapshot remove d s', 'snapshot create d s', 'snapshot delete d s',
                 'snapshot schedule d off', 'clone d e', 'trash keep d 7', 'trash list', 'trash empty .', 'usage d',
                 'verify d/f', 'locate d/f', 'explain d/f', 'scrub d', 'clean', 'key add json', 'key revoke json', 'key list', 'names',
                 'node list', 'meta checkpoint', 'meta dump %s/dump' % c.dir, 'metrics', 'tradeoffs'):
        json.loads(run(*line.split(), '--json', cwd=top, config=c.conf)[0])
    for line in ('verify no', 'snapshot list no', 'clone no e2', 'versions no', 'quota remove d', 'umount no'):
        doc = json.loads(run(*line.split(), '--json', cwd=top, config=c.conf, status=1)[0])
        assert doc['ok'] is False and doc['error'] == 'failed' and doc['message'], doc
    assert json.loads(run('node', 'drain', '9', '--json', config=c.conf, status=1)[0])['node'] == 9  # its own document, and no other


@suite.case
def hostile_names(c, top):
    name = os.fsdecode(HOSTILE)

    def safe(*args, status=None):
        said = ''.join(run(*args, status=status, cwd=top, config=c.conf))
        assert not UNSAFE.search(said), (args, said)
        return said

    for command in commands():
        safe(command, '--' + name, status=2)
        safe(command, '--config=' + name, 'a', 'b', 'c', 'd', '--nonsense', status=2)
        if command not in ('init', 'join', 'leave', 'set-address', 'mount'):
            safe(command, name)
    safe(name, status=2)
    for line in ('init --dry-run --no-systemd @', 'join --dry-run --no-systemd @ @', 'leave --dry-run @', 'mount --dry-run @ @',
                 'set-address --dry-run --no-systemd --from=@ @',
                 'status --config=@', 'status --servers=@', 'status --key=@', 'key add @', 'key revoke @', 'node drain @', 'meta load @',
                 'trash keep . @', 'trash list --since=@', 'quota set . --bytes=@', 'snapshot create @ s', 'clone @ x',
                 'versions @/x --restore=@'):
        safe(*(word.replace('@', name) for word in line.split()))
    os.mkdir(top + '/' + name)
    for file in ('f', name):
        write('%s/%s/%s' % (top, name, file), 'data')
    for line in ('snapshot create @ @', 'snapshot list @', 'snapshot list --all', 'snapshot schedule @ daily=1', 'snapshot schedule @ off',
                 'usage @ .', 'verify @/@', 'locate @/@', 'explain @/@', 'scrub @', 'clone @ @2', 'clone @/f @/g@', 'trash keep @ 1d',
                 'versions @/@', 'versions @/@ --restore=@', 'snapshot restore --dry-run @ @', 'snapshot restore @ @', 'trash list .',
                 'trash list @', 'trash restore @/g@', 'trash empty @', 'snapshot remove @ @', 'quota set @ --files=1', 'quota list',
                 'quota list @'):
        args = [word.replace('@', name) for word in line.split()]
        assert "$'" in safe(*args, status=0) or line in ('scrub @', 'trash list @'), line
    wait_until('status names the full quota', lambda: "$'" in safe('status'))
    safe('quota', 'remove', name, status=0)
    quoted = re.search(r"\$'.*'", safe('locate', name, status=1)).group()
    assert subprocess.run(['bash', '-c', 'printf %s ' + quoted], capture_output=True).stdout == HOSTILE


def isolate():
    """Enters a mount namespace without the mounts of other tests, which a command without options would otherwise find."""
    def others():
        with open('/proc/self/mounts', 'rb') as f:
            escaped = [line.split(b' ')[1] for line in f if line.split(b' ')[2] == b'fuse.tercet']
        return [re.sub(rb'\\([0-7]{3})', lambda m: bytes([int(m[1], 8)]), path) for path in escaped]

    libc = ctypes.CDLL(None)
    assert libc.unshare(CLONE_NEWNS) == 0
    sh('mount --make-rprivate /')
    for path in reversed(others()):
        libc.umount2(path, MNT_DETACH)
    assert not others(), others()


@suite.case
def many_disks(top, count):
    """set-address considers every daemon of the host, so it notices that the last of many disks is not mounted."""
    text = '[cluster]\nname = many\n[meta.1]\nendpoint = tcp://127.0.0.1:1\ndata = %s/meta\n' % top
    os.makedirs(top + '/meta')
    for i in range(1, count + 1):
        text += '[storage.%d]\nendpoint = tcp://127.0.0.1:%d\ndata = %s/%d\n' % (i, i + 1, top, i)
        if i < count:
            os.mkdir('%s/%d' % (top, i))
            write('%s/%d/identity.0' % (top, i), '')
    write(top + '/conf', text)
    said = run('set-address', '--dry-run', '--no-systemd', '--config=' + top + '/conf', '127.0.0.2', status=1)[1]
    assert 'does not hold the data of [storage.%d]' % count in said, said


def main():
    need_fuse()
    need_root('a mount namespace')
    isolate()
    with Cluster(**SMALL) as a, Cluster(keys=False, **SMALL) as b:
        os.mkdir(b.dir + '/upper')  # The test gets a private copy of /etc, without this machine's clusters.
        sh('mount -t tmpfs none {0}/upper && cd {0}/upper && mkdir u w && mount -t overlay -o lowerdir=/etc,upperdir=u,workdir=w none /etc'
           ' && umount -l {0}/upper && rm -rf /etc/tercet /etc/fstab'.format(b.dir))
        finding_the_cluster(a.start(), b.start())
        top = a.mount().path
        json_always(a, top)
        hostile_names(a, top)
        many_disks(b.dir + '/many', 1024)


main()
