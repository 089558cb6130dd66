#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests that `tercet key install` never loses a key, and neither do our instructions if they are run twice or on a server."""
import glob
import json
import os
import re
import shlex
import shutil
import subprocess
import tempfile

import suite
from cluster import program, read, sh, write
from drill import MOUNT, Drill, guide_blocks
from manual import SOURCE

suite.declare()

CLUSTER_KEY = 'tercet-server 1 %s\n' % ('A' * 43)
OTHER_CLUSTER_KEY = 'tercet-server 1 B%s\n' % ('A' * 42)
CLIENT_KEY = '# Tercet, cluster office: key web1. Keep this file secret.\ntercet-client 7.1 1 C%s\n' % ('A' * 42)
RENEWED_KEY = CLIENT_KEY.replace('7.1 1 C', '7.2 1 D')


def install(path, text, *options, wrapper=(), tercet=None, **how):
    """Returns the failure's code, or None."""
    done = subprocess.run([*wrapper, tercet or program('tercet'), 'key', 'install', '--json', '--key=' + path, *options],
                          input=text if isinstance(text, bytes) else text.encode(), capture_output=True, timeout=60, check=False, **how)
    assert b'A' * 20 not in done.stdout + done.stderr, done
    code = json.loads(done.stdout).get('code')
    assert done.returncode == (1 if code else 0), done
    return code


def state(top):
    return {name: (read(path), os.stat(path).st_ino, os.stat(path).st_mode) for name in os.listdir(top) for path in [top + '/' + name]}


def permissions(path):
    st = os.stat(path)
    return st.st_uid, st.st_gid, st.st_mode & 0o777


@suite.case
def bad_input(top):
    for exists in False, True:
        assert not exists or install(top + '/key', CLIENT_KEY) is None
        before = state(top)
        for text in ('', '\n', CLIENT_KEY.split('\n')[0], RENEWED_KEY[:-5], 'Welcome to m1\n' + RENEWED_KEY, RENEWED_KEY + CLUSTER_KEY,
                     RENEWED_KEY.encode('utf-16'), RENEWED_KEY + '#' * 5000):
            assert install(top + '/key', text, '--replace') == 'invalid_input' and state(top) == before, text


@suite.case
def replacing(top):
    key = top + '/key'
    assert install(key, b'\xef\xbb\xbf' + CLIENT_KEY.replace('\n', '\r\n').encode()) is None
    assert read(key) == CLIENT_KEY and permissions(key)[2] == 0o600
    before = state(top)
    assert install(key, CLIENT_KEY.split('\n')[1], '--replace') is None
    assert install(key, RENEWED_KEY) == install(key, CLUSTER_KEY) == 'exists' and state(top) == before

    os.chmod(key, 0o640)
    for text in RENEWED_KEY, CLIENT_KEY, RENEWED_KEY, CLUSTER_KEY:
        assert install(key, text, '--replace') is None and read(key).endswith(text) and permissions(key)[2] == 0o640
    assert [read(path) for path in sorted(glob.glob(key + '.old-*'))] == [CLIENT_KEY, RENEWED_KEY]
    assert permissions(key + '.old-1')[2] == 0o600

    before = state(top)
    assert install(key, CLIENT_KEY) == install(key, CLIENT_KEY, '--replace') == 'refused'
    assert install(key, OTHER_CLUSTER_KEY) == 'exists' and state(top) == before
    sh('%s key new --replace --key=%s' % (program('tercet'), key))
    assert read(key + '.old-3') == before['key'][0] != read(key) and permissions(key)[2] == 0o640


@suite.case
def unusable_files(top):
    """A shell redirection may have left an empty or a public file."""
    key = top + '/key'
    for text in '', CLIENT_KEY:
        write(key, text)
        os.chmod(key, 0o644)
        assert install(key, CLIENT_KEY) is None and permissions(key)[2] == 0o600 and os.listdir(top) == ['key']
    write(key, CLUSTER_KEY[:-3] + '\0x')
    assert install(key, CLUSTER_KEY) == 'exists' and install(key, CLUSTER_KEY, '--replace') is None
    assert read(key + '.old-1') == CLUSTER_KEY[:-3] + '\0x'
    write(key, 'x' * 5000)
    assert install(key, CLUSTER_KEY, '--replace') == install(top, CLUSTER_KEY, '--replace') == 'refused'


@suite.case
def relative_paths(top):
    for name in 'key', 'k', 'a/key', 'new/dir/key':
        assert install(name, CLIENT_KEY, cwd=top) is None and read(top + '/' + name) == CLIENT_KEY
    sh('cd %s && %s key new --key=cluster.key' % (top, program('tercet')))


@suite.case
def durable(top):
    os.mkdir(top + '/real')
    os.symlink('real/key', top + '/key')
    strace = ['strace', '-y', '-o', top + '/trace', '-E', 'ASAN_OPTIONS=detect_leaks=0', '-e', 'trace=fsync,/^rename']
    assert install(top + '/key', CLIENT_KEY, wrapper=strace) is None
    assert read(top + '/real/key') == CLIENT_KEY and os.path.islink(top + '/key')
    assert re.match(r'fsync\(\d+<.*/real/\.key\..*\nrename.*\nfsync\(\d+<.*/real>\)', read(top + '/trace')), read(top + '/trace')


@suite.case
def other_users(top):
    key, tercet = top + '/key', shutil.copy(program('tercet'), top)
    anna = dict(tercet=tercet, user=4244, group=4244, extra_groups=[4243], cwd='/')
    assert install(key, CLIENT_KEY) is None
    os.chmod(top, 0o777)
    assert install(key, RENEWED_KEY, '--replace', **anna) == 'permission_denied'
    os.chown(key, 4242, 4243)
    os.chmod(key, 0o660)
    assert install(key, RENEWED_KEY, '--replace', **anna) == 'permission_denied' and read(key) == CLIENT_KEY  # 4242 would lose it.
    assert install(key, RENEWED_KEY, '--replace') is None and permissions(key) == (4242, 4243, 0o660)
    assert install(top + '/own/key', CLIENT_KEY, **anna) is None and permissions(top + '/own/key') == (4244, 4244, 0o600)


@suite.case
def full_disk(top):
    """With space for one more file, the backup is made, but not the new key."""
    for pages, names in (1, ['key']), (2, ['key', 'key.old-1']):
        sh('mount -t tmpfs -o size=%d tmpfs %s' % (pages * os.sysconf('SC_PAGESIZE'), top))
        try:
            assert install(top + '/key', CLIENT_KEY) is None and install(top + '/key', RENEWED_KEY, '--replace') == 'no_space'
            assert read(top + '/key') == CLIENT_KEY and sorted(os.listdir(top)) == names
        finally:
            sh('umount ' + top)


def printed(said, word):
    return next(line.strip() for line in said.splitlines() if line.startswith('  ') and word in line)


def twice(host, line):
    """Returns what the second run printed. It must leave the key as the first did."""
    host.sh(line)
    key = host.sh('cat /etc/tercet/key')
    said = host.attempt(line)[1]
    assert host.sh('cat /etc/tercet/key') == key and 'tercet-' in key, line
    return said


@suite.case
def instructions():
    with Drill(servers=1, clients=0) as d:
        m1, m2, m3, c1, c2 = d['m1'], d.add('m2'), d.add('m3'), d.add('c1'), d.add('c2')
        assert 'already holds this key' in twice(m2, printed(m1.sh('tercet init /srv/disk1'), 'key install'))
        assert 'key install' in m2.sh('tercet join m1 /srv/disk1')
        twice(m3, printed(m3.sh('tercet join m1:7101 /srv/disk1', 1), 'key install'))
        for_clients = printed(m3.sh('tercet join m1 /srv/disk1'), 'key install')

        m1.sh(for_clients.replace('NAME', 'c2'))
        key = c2.sh('cat /etc/tercet/key')
        assert 'already exists' in m1.sh(for_clients.replace('NAME', 'c2'), 1) and c2.sh('cat /etc/tercet/key') == key
        m1.sh(for_clients.replace('NAME', 'm2'), 1)
        m2.sh('tercet mount m1 ' + MOUNT)

        on_client = re.search(r'(?m)^ssh .* key add .*', read(SOURCE + '/README.md')).group()
        assert 'nothing was changed' in twice(c1, on_client)
        c1.sh('tercet mount m1 ' + MOUNT)
        assert 'holds the cluster key' in m3.sh(on_client.replace('c1', 'm3'), 1)
        assert 'holds the cluster key' in m3.sh('ssh m1 tercet key renew m3 | tercet key install --replace', 1)
        assert [host.sh('cat /etc/tercet/key; ls /etc/tercet') for host in (m1, m2, m3)] == [d.key + 'key\ntercet.conf\n'] * 3

        m3.sh('mv /etc/tercet/key /run')
        assert 'this host is a server' in m3.sh('ssh m1 tercet key renew m3 | tercet key install', 1)
        m3.sh('tercet key install </run/key')

        # The gateway's key keeps its group, through which the gateway reads it.
        gateway = guide_blocks('gateway.md', 'Set up the gateway')[0].replace('tercet-gateway', '4243')
        keys = {m1.sh('sh -c %s >/dev/null 2>&1; stat -c "%%g %%a" /etc/tercet/gateway.key; cat /etc/tercet/gateway.key'
                      % shlex.quote(gateway)) for _ in range(2)}
        assert len(keys) == 1 and keys.pop().startswith('4243 640\n# Tercet')

        for_servers = printed(m1.sh('tercet key new --replace'), 'key install')
        for name in 'm2', 'm3', 'm3':
            m1.sh(for_servers.replace('HOST', name))
            assert d[name].sh('cat /etc/tercet/key /etc/tercet/key.old-*') == m1.sh('cat /etc/tercet/key') + d.key


def main():
    as_root = [other_users, full_disk] if os.geteuid() == 0 else []
    for case in suite.chosen(bad_input, replacing, unusable_files, relative_paths, durable, *as_root):
        with tempfile.TemporaryDirectory() as top:
            case(top)
    instructions()


main()
