#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests setting up a cluster with one command for each machine, as documented: init, join, join and mount.

A mistake must be reported before anything is changed, and an interrupted command must succeed when it is repeated.
"""
import json
import os
import pty
import subprocess
import sys
import tempfile
import time
import suite
from cluster import need_fuse, wait_until
from machines import Lan

suite.declare()

# In the place of systemd, which would need a machine of its own: starts what the unit starts, and returns when it serves.
SYSTEMCTL = '''#!/bin/sh
[ "$1" != show ] || { cat "/run/unit-$4" 2>/dev/null || echo yes; exit 0; }
echo "$*" >> /run/systemctl
kind=${4#tercet-}; id=${kind#*@}; kind=${kind%@*}
kill -0 $(cat "/run/$4" 2>/dev/null) 2>/dev/null && [ "$2" = enable ] && exit 0
[ "$2" = enable ] || { kill $(cat "/run/$4"); rm "/run/$4"; exit 0; }
setsid tercet-$kind --config=/etc/tercet/tercet.conf --id=$id > "/run/$4.log" 2>&1 &
echo $! > "/run/$4"
until ss -Hltnp | grep -q "pid=$!,"; do sleep 0.05; done
! mkdir "$0.slow" 2>/dev/null || sleep 1.5  # once, it takes longer than a request to a daemon may
'''
TOUCHED = 'ls -d /etc/tercet /var/lib/tercet 2>/dev/null'


@suite.step
def refused(lan):
    """Each mistake has its message, and leaves the machine as it was."""
    m1, m2, m3 = lan.machines[:3]
    m1.sh('timeout -s KILL 0.1 tercet init --plaintext /srv/disk1', 137)
    said = m1.sh('tercet init --plaintext /srv/disk1')
    assert 'tercet join %s DIR' % m1.address in said and '2 more servers' in said, said
    assert m1.sh('tercet init --plaintext /srv/disk1') == said
    assert 'already belongs to cluster tercet' in m1.sh('tercet init /srv/disk2', 1)
    for other in ('--replicas=1', '--copies=5', '--name=other', '--address=10.203.0.9'):
        assert 'already created' in m1.sh('tercet init --plaintext /srv/disk1 ' + other, 1)
    assert m1.sh('tercet init --plaintext /srv/disk1 --replicas=3 --name=tercet --address=' + m1.address) == said

    join = 'tercet join m1 '
    m2.sh('ip addr add 10.203.0.2/24 dev eth0')
    slow = [(m2.start(join + '--address=10.203.0.2 /srv/disk1'), 'cannot reach tcp://10.203.0.2:7101'),
            (m3.start('tercet join %s /srv/disk1' % m2.address), 'no metadata server is running on ' + m2.address)]
    m2.sh('touch /srv/disk2/letter')
    assert 'it contains letter' in m2.sh(join + '/srv/disk2', 1)
    assert 'No such file' in m2.sh(join + '/srv/disk3', 1)
    assert 'expected the mount point' in m2.sh(join, 2)
    assert '/srv/disk1 is not a host name' in m2.sh('tercet join /srv/disk1 m1', 2)
    assert 'm2 is this host' in m2.sh('tercet mount m2 /mnt/x', 1)
    assert 'is a loopback address' in m2.sh('tercet init --address=127.0.0.1 /srv/disk1', 1)
    if os.stat(lan.dir).st_dev == os.stat('/').st_dev:
        os.mkdir(lan.dir + '/empty')
        assert 'is on the root filesystem' in m2.sh(join + lan.dir + '/empty', 1)
    for p, words in slow:
        said = p.communicate(timeout=60)[0]
        assert p.returncode == 1 and words in said, said
    m2.sh('ip addr del 10.203.0.2/24 dev eth0')
    other = m2.start("exec python3 -c 'import socket; s = socket.create_server((\"\", 7201)); print(flush=True); s.accept()'")
    other.stdout.readline()
    assert 'cannot listen on tcp://%s:7201' % m2.address in m2.sh(join + '/srv/disk1', 1)
    m2.sh('kill $(ss -Hltnp "sport = 7201" | sed "s/.*pid=//; s/,.*//")')
    other.communicate(timeout=20)
    assert '[storage.2]' in m2.sh(join + '--dry-run /srv/disk1')
    assert not m2.sh(TOUCHED + '; true') and not m3.sh(TOUCHED + '; true')


@suite.step
def hidden_dirs(lan):
    """Directories that the units hide or delete are refused, but only where systemd would run the daemons."""
    m3 = lan.machines[2]
    m3.sh('mkdir -p /run/systemd/system /srv/tmp; ln -s /var/tmp /srv/link')
    init = 'tercet init --dry-run --allow-system-disk '
    with tempfile.TemporaryDirectory(dir='/var/tmp') as private:
        for command in (init, 'tercet join m1 --dry-run --allow-system-disk '):
            for where in (private, private.replace('/var/tmp', '/srv/link'), '--state=/srv/link/new/dir /srv/disk1'):
                assert '/var/tmp is private to the daemon and deleted' in m3.sh(command + where, 1)
        for top in ('/tmp', '/home', '/root', '/usr', '/etc'):
            assert 'under the systemd units, %s is' % top in m3.sh(init + '--state=%s/state /srv/disk1' % top, 1)
        for allowed in ('--no-systemd ' + private, '--allow-hidden-dir ' + private, '--state=/tmp2/state /srv/tmp'):
            assert '[storage.1]' in m3.sh(init + allowed)
        m3.sh('echo no >/run/unit-PrivateTmp')  # the administrator has overridden the units
        assert '[storage.1]' in m3.sh(init + private)
        assert 'under the systemd units, /home is' in m3.sh(init + '--state=/home/state /srv/disk1', 1)
        m3.sh('rm -r /run/systemd /run/unit-PrivateTmp')
        assert '[storage.1]' in m3.sh(init + private)
    assert not m3.sh(TOUCHED + '; true')


@suite.step
def undone(lan):
    """A cluster that was made by mistake ends with its only machine, which can join another."""
    m4 = lan.machines[3]
    m4.sh('tercet init --plaintext /srv/disk1')
    assert 'a different cluster than m1' in m4.sh('tercet join m1 /srv/disk2', 1)
    assert '--key cannot be used here' in m4.sh('tercet key new --key=/run/spare.key >/dev/null; tercet leave --key=/run/spare.key', 2)
    m4.sh('rm /run/spare.key')
    assert 'which no longer exists' in m4.sh('tercet leave')
    assert 'may be the last replica' in m4.sh('tercet join m1 /srv/disk1', 1)
    m4.sh('rm -r /srv/disk1/*')
    assert 'not a server of any cluster' in m4.sh('tercet leave', 1)


@suite.step
def together(lan):
    """Two join at the same time, one of them is cut short again and again; then a client mounts."""
    m1, m2, m3, _, c1 = lan.machines
    join = 'tercet join m1 /srv/disk1'
    m2.sh('mkdir -p /run/systemd/system')
    p = m2.start(join)
    for seconds in ('0.05', '0.15', '0.3'):
        m3.sh('timeout -s KILL %s %s; true' % (seconds, join))
    said = m3.sh(join)
    said += p.communicate(timeout=60)[0]
    assert p.returncode == 0, said
    assert 'The cluster is ready' in said, said  # whichever ends last says so: the other may have missed a machine
    assert 'The cluster is ready' in m3.sh(join)
    assert 'and 3 metadata servers' in m2.sh(join)
    wait_until('m1 knows the others', lambda: m1.sh('grep -c "^.meta" /etc/tercet/tercet.conf') == '3\n')
    calls = m2.sh('cat /run/systemctl')
    assert '--quiet enable --now tercet-storage@' in calls and '--quiet enable --now tercet-meta@' in calls, calls
    assert 'requires --no-systemd' in m2.sh(join + ' --config=/etc/other.conf', 2)
    said = c1.sh('tercet mount m1 /mnt/office')
    assert 'Mounted /mnt/office.' in said, said
    fstab = c1.sh('cat /etc/fstab')
    assert all(m.address in fstab for m in (m1, m2, m3)) and fstab.count('\n') == 1, fstab
    c1.sh('tercet mount %s /mnt/office; umount /mnt/office; mount /mnt/office; echo text > /mnt/office/file' % m2.address)
    assert c1.sh('cat /etc/fstab') == fstab


@suite.step
def leader_dies(lan):
    """While a fourth machine joins. The same command as at first starts the dead one again."""
    m1, m2, _, m4, c1 = lan.machines
    p = m4.start('tercet join %s,%s /srv/disk1 /srv/disk2' % (m1.address, m2.address))
    time.sleep(0.1)
    m1.sh('kill -9 $(cat /var/lib/tercet/run/meta-1.pid)')
    said = p.communicate(timeout=60)[0]
    assert p.returncode == 0 and '/srv/disk2' in said and '7201, 7202' in said, said
    assert 'The cluster is ready' in m1.sh('tercet join %s' % m2.address)
    assert c1.sh('cat /mnt/office/file') == 'text\n'


@suite.step
def unmounted(lan):
    """A disk that is not mounted at a start is asked for, and nothing is begun in its place."""
    m1, _, m3, _, c1 = lan.machines
    join = 'tercet join m1 /srv/disk1'
    m3.sh('for i in /var/lib/tercet/run/storage-*.pid; do kill $(cat $i); done')
    wait_until('the daemon ended', lambda: not m3.sh('ss -Hltn "sport = 7201"'))
    m3.sh('umount /srv/disk1')
    said = m3.sh(join, 1)
    assert 'its disk is mounted' in said, said
    m3.sh('mount --bind /run/disk1 /srv/disk1')
    m3.sh(join)
    assert c1.sh('cat /mnt/office/file') == 'text\n'


@suite.step
def power_cut(lan):
    """All servers stop; the same commands as at first start them again, one after the other."""
    m1, m2, m3, m4, c1 = lan.machines
    for m in (m1, m2, m3, m4):
        m.sh('kill -9 $(cat /var/lib/tercet/run/*.pid /run/tercet-*@? 2>/dev/null); rm -f /run/tercet-*')
    assert 'waiting for a quorum' in m1.sh('tercet init /srv/disk1')
    for m in (m2, m3, m4):
        m.sh('tercet join %s /srv/disk1' % m1.address)
    assert c1.sh('cat /mnt/office/file') == 'text\n'


@suite.step
def leaves(lan):
    """A machine goes: its data first, then its part of the metadata, which another one takes over."""
    m1, m2, m3, m4, c1 = lan.machines
    said = m1.sh('tercet leave')
    assert 'has left the cluster' in said and 'tercet join ' in said, said
    assert not m1.sh('ls /var/lib/tercet/run/*.pid 2>/dev/null; true') and not m1.sh('ls /etc/tercet/tercet.conf 2>/dev/null; true')
    assert 'and 3 metadata servers' in m4.sh('tercet join %s' % m2.address)
    m3.sh('tercet join %s' % m2.address)
    assert 'Join another server first' in m4.sh('tercet leave', 1)
    assert c1.sh('cat /mnt/office/file; tercet umount /mnt/office') == 'text\n'


def type_key(m, command, key, wrong, why):
    """At a terminal the key is asked for."""
    ours, its = pty.openpty()
    said, answers = '', [wrong, key]
    with subprocess.Popen(m.args(command), stdin=its, stdout=its, stderr=its, start_new_session=True) as p:
        os.close(its)
        while True:
            try:
                more = os.read(ours, 4096)
            except OSError:  # it has ended
                break
            said += more.decode()
            if answers and said.count('input is hidden') == 3 - len(answers):
                os.write(ours, answers.pop(0).splitlines()[-1].encode() + b'\n')
    os.close(ours)
    assert p.returncode == 0 and why in said, said
    return said


def fenced_mount(server, client):
    """The command succeeds only if the mount is writable and has the requested protection."""
    command = 'tercet mount m1 /mnt/office -o fence=mount 2>&1'
    assert 'without the option fence=mount; nothing was changed' in client.sh(command, 1)
    client.sh("sed -i 's/nofail/nofail,fence=mount/' /etc/fstab")
    assert 'lacks the option fence=mount' in client.sh(command, 1)
    client.sh('tercet umount /mnt/office; %s; %s' % (command, command))
    sessions = json.loads(server.sh('tercet client list --json'))['clients']
    server.sh('tercet client evict %d' % max(session['id'] for session in sessions if session['mount'] == '/mnt/office'))
    client.sh('! touch /mnt/office/late')
    assert 'is read-only because it was evicted' in client.sh(command, 1)
    client.sh('tercet umount /mnt/office; %s; touch /mnt/office/again' % command)


@suite.step
def with_keys(lan):
    """Without --plaintext there are keys: the servers' is copied or typed, and a client gets its own."""
    m1, m2, m3, c1 = lan.machines
    said = m1.sh('tercet init /srv/disk1')
    assert 'ssh %s cat /etc/tercet/key | tercet key install' % m1.address in said and 'Authentication is disabled' not in said, said
    said = m2.sh('tercet join m1 /srv/disk1', 1)
    assert 'joining m1 requires the cluster key, and /etc/tercet/key is missing' in said, said
    m2.take_key(m1.sh('tercet key add m2 2>/dev/null'))
    for verb in 'join m1', 'init':
        assert '/etc/tercet/key holds the client key m2' in m2.sh('tercet %s /srv/disk1' % verb, 1)
    m2.sh('test ! -e /etc/tercet/tercet.conf')
    m2.take_key(m1.sh('cat /etc/tercet/key'))
    m2.sh('tercet join m1 /srv/disk1')
    secret = m1.sh('cat /etc/tercet/key')
    said = type_key(m3, 'tercet join m1 /srv/disk1', secret, 'nonsense', 'the input:1: ')
    assert 'The cluster is ready' in said and 'tercet key add NAME | ssh NAME' in said, said
    assert 'this cluster requires a key' in c1.sh('tercet mount m1 /mnt/office 2>&1', 1)
    said = type_key(c1, 'tercet mount m1 /mnt/office', m1.sh('tercet key add c1 2>/dev/null'), secret, 'That is the cluster key')
    assert 'Mounted /mnt/office.' in said, said
    c1.sh('echo text >/mnt/office/file')
    said = c1.sh('exec 3</mnt/office/file; tercet mount --upgrade --all; cat <&3')
    assert said.count('/mnt/office is now served by version') == 1 and said.endswith('text\n'), said
    fenced_mount(m1, c1)
    c1.sh('tercet umount /mnt/office')
    c1.take_key(m1.sh('tercet key add lab --dir=/lab 2>/dev/null'))
    c1.sh('mv /etc/tercet/key /etc/tercet/lab.key')
    for m in m1, m2, m3:  # whoever leads
        said = c1.sh('tercet mount %s /mnt/lab -o nodev,key=/etc/tercet/lab.key --dry-run' % m.address)
        assert '%s,%s,%s:/ /mnt/lab ' % (m1.address, m2.address, m3.address) in said, said
    assert c1.sh('tercet mount m2 /mnt/lab -o key=/etc/tercet/lab.key >/dev/null; echo x >/mnt/lab/f; ls /mnt/lab') == 'f\n'
    c1.sh('tercet umount /mnt/lab')
    m1.sh('tercet key revoke lab')
    said = c1.sh('tercet mount m1 /mnt/other -o key=/etc/tercet/lab.key', 1)
    assert 'key lab was revoked' in said and 'another program' not in said, said
    assert 'Plaintext: never.' in m2.sh('tercet key list')


def main():
    need_fuse()
    with Lan(4) as lan:
        with_keys(lan)
        print('ok: with_keys', flush=True)
    with Lan(5) as lan:
        with open(lan.bin + '/systemctl', 'w', encoding='utf-8') as f:
            f.write(SYSTEMCTL)
        os.chmod(lan.bin + '/systemctl', 0o755)
        for part in suite.chosen(refused, hidden_dirs, undone, together, leader_dies, unmounted, power_cut, leaves):
            began = time.monotonic()
            part(lan)
            print('ok: %s (%.1f s)' % (part.__name__, time.monotonic() - began), flush=True)
    return 0


if __name__ == '__main__':
    sys.exit(main())
