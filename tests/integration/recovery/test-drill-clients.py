#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Clients find their cluster after all of its original servers have been replaced, and `tercet mount` repairs those that cannot.

    test-drill-clients.py replaced | repair
"""
import json
import shutil
import sys

import suite
from cluster import program, wait_until
from drill import MOUNT, Drill, python

suite.declare('heavy', runs={'replaced': '', 'repair': ''})

KNOWN = '/var/lib/tercet/known-servers'
GET = '''
import sys, urllib.request
print(urllib.request.build_opener(urllib.request.ProxyHandler({})).open('http://127.0.0.1:7480' + sys.argv[1], timeout=30).read().decode())
'''


class ClientsDrill(Drill):
    def fill(self):
        super().fill()
        shutil.copy(program('tercet-gateway'), self.bin)


def cluster_of(host):
    documents = [member.get('status') or {} for member in json.loads(host.sh('tercet status --json || :'))['members']]
    return {document['cluster'] for document in documents if 'cluster' in document}


def servers_line(*hosts):
    return 'servers = ' + ','.join(host.address + ':7101' for host in hosts) + '\n'


def wait_remembered(client, *hosts):
    wait_until('the remembered servers', lambda: servers_line(*hosts) in client.attempt('cat %s/*' % KNOWN)[1], 60)


def reboot(host):
    host.end()
    host.boot()


def start_gateway(host):
    host.sh('setsid tercet-gateway >/run/units/gateway.log 2>&1 </dev/null &')


def wait_gateway(host, *hosts):
    wait_until('a file from the gateway', lambda: host.attempt(python(GET, '/files/note'))[1].strip() == 'hello', 60, 0.5)
    wait_until("the gateway's status", lambda: all(h.address in host.attempt(python(GET, '/api/v1/members'))[1] for h in hosts), 60, 0.5)


def replaced(d):
    """c1 mounts through fstab. c2 runs a gateway and c3 only commands, both with a copy of the original configuration."""
    c1, c2, c3 = d['c1'], d.add('c2', key=True), d.add('c3', key=True)
    for host in c2, c3:
        host.sh('scp -p m3:/etc/tercet/tercet.conf /etc/tercet')
    d.make_files()
    c1.sh('echo hello >%s/note' % MOUNT)
    start_gateway(c2)
    writer, fstab, cluster = d.start_writer(), c1.sh('cat /etc/fstab'), cluster_of(d['m1'])
    assert len(cluster) == 1
    c1.sh('test ! -e ' + KNOWN)
    for old, new in ('m1', 'm4'), ('m2', 'm5'), ('m3', 'm6'):
        d.add(new, key=True).sh('tercet join m3 /srv/disk1 --metadata')
        assert cluster_of(c3) == cluster
        d[old].sh('tercet leave')
        d.destroy(old)
        writer.continues()
    servers = [d[name] for name in ('m4', 'm5', 'm6')]
    assert cluster_of(c3) == cluster
    for host in c1, c2, c3:
        wait_remembered(host, *servers)
    wait_gateway(c2, *servers)
    written = c1.sh('stat -c "%i %y" ' + KNOWN + '/*')

    for host in c1, c2:
        reboot(host)
    assert cluster_of(c1) == cluster  # from fstab, before anything is mounted
    d.verify()
    assert c1.sh('cat /etc/fstab') == fstab and c1.sh('stat -c "%i %y" ' + KNOWN + '/*') == written
    start_gateway(c2)
    wait_gateway(c2, *servers)

    # Another cluster takes over an original address. It has another key, so its refusal must not end the search.
    d.add('m7', address='10.202.0.1').sh('echo pg_count = 32 >/run/cluster-settings; tercet init /srv/disk1 --copies=1')
    reboot(c1)
    assert cluster_of(c1) == cluster
    assert c1.sh('mount {0} 2>/dev/null; cat {0}/note'.format(MOUNT)) == 'hello\n'

    # A new cluster at a configured address that does accept the key has priority over the remembered one.
    m8 = d.add('m8', address='10.202.0.2', key=True)
    m8.sh('echo pg_count = 32 >/run/cluster-settings; tercet init /srv/disk1 --copies=1')
    d.destroy('m7')
    wait_until('the new cluster', lambda: cluster_of(c3) == cluster_of(m8) != cluster, 60)


def mount_fails(client):
    said = client.sh('mount -o wait=3s %s 2>&1' % MOUNT, 32)
    assert 'cannot reach the metadata leader' in said, said
    client.sh('tercet status --timeout-ms=200', 1)


def repair(d):
    m1, c1 = d['m1'], d['c1']
    d.make_files()
    writer, cluster = d.start_writer(), cluster_of(m1)

    # A working mount is kept, and a request for another directory is not reported as done.
    assert 'replacing' not in c1.sh('tercet mount m1 %s 2>&1' % MOUNT)
    assert 'is still mounted' in c1.sh('tercet mount m1:/files ' + MOUNT, 1)
    writer.continues()
    said = json.loads(c1.sh('tercet mount --upgrade --json ' + MOUNT))
    assert said['ok'] and 'is now served by' in said['output'], said
    said = json.loads(c1.sh('setpriv --reuid=65534 tercet mount --upgrade --json %s 2>/dev/null' % MOUNT, 1))
    assert 'only root or the user who mounted it' in said['message'], said

    # The client knows only an address that is gone. Its mount waits, and so does a program.
    c1.sh(r'sed -i "s/^[^ ]*/10.202.0.8:\//" /etc/fstab')
    reboot(c1)
    assert 'is not reachable yet' in c1.sh('mount %s 2>&1' % MOUNT)
    waiting = c1.start('ls ' + MOUNT)
    said = c1.sh('tercet mount 10.202.0.8 %s/' % MOUNT, 1, timeout=60)
    assert 'give another server' in said and 'tercet init' not in said, said
    assert 'never connected' in d.guide('mounting.md', 'When servers are replaced', on='c1', replace={'m4': 'm1'})
    waiting.communicate(timeout=60)
    d.verify()

    # A forced unmount of a busy mount aborts its connection, as the death of its daemon would.
    assert 'not connected' in c1.sh('cd {0}; umount -if {0} 2>/dev/null; ls {0}/files 2>&1'.format(MOUNT), 2)
    c1.sh('tercet mount m1 {0} 2>/dev/null; test -d {0}/files'.format(MOUNT))

    # The daemon hangs during an eviction, and is restarted only while the command is waiting for it.
    daemon = c1.sh('pgrep -n -x tercet-fuse').strip()
    c1.sh('kill -STOP ' + daemon)
    m1.sh('tercet client evict %d' % max(session['id'] for session in json.loads(m1.sh('tercet client list --json'))['clients']))
    with c1.start('sleep 5; kill -KILL ' + daemon):
        said = c1.sh('tercet mount m1 ' + MOUNT, 1)
    assert 'because it was evicted' in said or 'does not work' in said, said
    c1.sh('tercet umount {0}; tercet mount m1 {0} 2>/dev/null; touch {0}/writable'.format(MOUNT))

    # A line that cannot be mounted is not left behind, and systemd hears of both changes.
    fstab = c1.sh('cat /etc/fstab')
    c1.sh('printf "#!/bin/sh\\necho \\$@ >>/run/systemctl.calls\\n" >/run/spy; chmod +x /run/spy\n'
          'mount --bind /run/spy /usr/sbin/systemctl')
    assert '/etc/fstab is unchanged' in c1.sh('tercet mount m1:/missing /mnt/other -o wait=60s', 1)
    assert c1.sh('cat /etc/fstab') == fstab and c1.sh('cat /run/systemctl.calls') == 'daemon-reload\n' * 2

    # The file is rewritten if it is corrupt, and a mount works even if it cannot be written.
    remount = 'umount {0}; mount {0} 2>/dev/null; test -d {0}/files'.format(MOUNT)
    c1.sh(r'sed -i "s/^[^ ]*/m9,m1:\//" /etc/fstab; echo 10.202.0.9 m9 >>/etc/hosts; ' + remount)
    wait_remembered(c1, m1)
    c1.sh('for f in %s/*; do head -c 3000 /dev/urandom >$f; done; ' % KNOWN + remount)
    wait_until('a repaired file', lambda: c1.attempt('grep -q "^servers = 10" %s/*' % KNOWN)[0] == 0, 60)
    c1.sh('cp {0}/* /run/saved; mount -t tmpfs -o ro tmpfs {0}; '.format(KNOWN) + remount.replace('; mount ', '; mount -o log=/run/log '))
    wait_until('a warning', lambda: 'cannot save the current list' in c1.sh('cat /run/log'), 60)
    c1.sh('umount {0} {1}; sed -i "/ m1$/d" /etc/hosts'.format(KNOWN, MOUNT))

    # Now only the file leads to the cluster. If it describes another cluster, the server at its address is not used.
    assert cluster_of(c1) == cluster
    c1.sh('sed -i "s/^cluster = .*/cluster = %s/" %s/*' % ('ab' * 16, KNOWN))
    mount_fails(c1)
    c1.sh('for f in %s/*; do head -c -4 /run/saved >$f; done' % KNOWN)
    mount_fails(c1)
    c1.sh('cp /run/saved {0}/*; mount {1} 2>/dev/null; test -d {1}/files; umount {1}'.format(KNOWN, MOUNT))

    # mount(8) takes the memory limit from the configuration, and does not depend on that file being valid.
    c1.sh('scp -p %s:/etc/tercet/tercet.conf /etc/tercet; printf "[limits]\\nclient_memory_max = 77M\\n" >>/etc/tercet/tercet.conf'
          % m1.address)
    assert 'client_memory_max=77M' in c1.sh('ulimit -v 400000; mount %s 2>&1' % MOUNT, 32)
    assert 'configuration is invalid' in c1.sh('echo nonsense >/etc/tercet/tercet.conf; mount {0} 2>&1; test -d {0}/files'.format(MOUNT))


def main():
    if sys.argv[1] == 'replaced':
        with ClientsDrill() as d:
            replaced(d)
    else:
        with Drill(servers=1, init='--copies=1') as d:
            repair(d)


if __name__ == '__main__':
    main()
