#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests three servers under systemd, with the units as they are installed.

Each server is set up with one command. They are rebooted while one of them has a mount, and started without a disk. systemd must not keep
restarting a daemon whose failure only an operator can fix.
"""
import json
import re
import shlex
import sys
import suite
from cluster import need_fuse, read, wait_until
from manual import SOURCE
from systemd_machines import BootedLan

suite.declare('heavy')


def stores(m):
    """Node -> id of its store, of those that are up."""
    nodes = json.loads(m.sh('tercet node list --json'))['nodes']
    return {s['node']: s['store'] for s in nodes if s['state'] == 'up'}


@suite.step
def makes(m1, m2, m3):
    m1.sh('tercet init /srv/disk1 && chown daemon:daemon /etc/tercet/tercet.conf')
    for m in (m2, m3):
        m.take_key(m1.sh('cat /etc/tercet/key'))
    m2.sh('tercet join m1 /srv/disk1')
    assert 'The cluster is ready' in m3.sh('tercet join m1 /srv/disk1')
    for m in (m1, m2, m3):   # within the sandbox of the units
        wait_until('it knows the others', lambda: m.sh('grep -c "^.meta" /etc/tercet/tercet.conf') == '3\n')
    assert m1.sh('stat -c %U:%G /etc/tercet/tercet.conf') == 'daemon:daemon\n'


WEBHOOK = """import http.server as h
class Hook(h.BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(204)
        self.end_headers()
h.HTTPServer(("127.0.0.1", 8099), Hook).serve_forever()
"""


@suite.step
def notifies(m1, m2, m3):
    """Webhooks, proxies and commands work within the sandbox, and the storage nodes' timer saves what smartctl says."""
    m1.sh("systemd-run --unit=webhook /usr/bin/python3 -c '%s'" % WEBHOOK)
    m1.sh(r"printf '[a]\nurl = http://localhost:8099/\ndelay = 3s\n[b]\ncommand = /bin/cat\n' >/etc/tercet/notify.conf")
    wait_until('both targets', lambda: m1.sh('tercet notify test; :').count(': delivered') == 2, 60)
    assert m2.sh('tercet status | grep -c "has no notify.conf"; :') == '2\n'
    # The proxy setting of tercet-notify(8). Nothing listens on port 9, so the message arrives only through the proxy.
    drop_in = re.search(r'(?s)\.EX\n(\[Service].*?)\.EE', read(SOURCE + '/docs/man/tercet-notify.8'))[1]
    drop_in = drop_in.replace('https_proxy', 'http_proxy').replace('proxy.example.com:3128', '127.0.0.1:8099')
    m1.sh(r"printf '[proxied]\nurl = http://127.0.0.1:9/\ndelay = 3s\n' >/etc/tercet/notify.conf")
    wait_until('the failure', lambda: 'the request failed' in m1.sh('tercet notify test 2>&1; :'), 60)
    m1.sh('mkdir {0}; printf %s {1} >{0}/proxy.conf; systemctl daemon-reload; systemctl restart tercet-meta@1'.format(
        '/etc/systemd/system/tercet-meta@.service.d', shlex.quote(drop_in)))
    wait_until('the delivery through the proxy', lambda: 'proxied: delivered' in m1.sh('tercet notify test; :'), 60)
    m1.sh('rm /etc/tercet/notify.conf; systemctl stop webhook; systemctl is-active tercet-smart.timer')
    m1.sh(r"""printf '#!/bin/sh\necho "$5"\n' >/usr/sbin/smartctl; chmod +x /usr/sbin/smartctl; systemctl restart tercet-smart.service""")
    disks = m1.sh('for d in /sys/block/*; do test ! -e $d/device || echo /dev/${d##*/}; done')
    assert m1.sh('cat /run/tercet-smart/*.json 2>/dev/null; :') == disks


@suite.step
def reboots(m1, m2, m3):
    """A server that has a mount writes it out before its daemons end, and comes back with all of it."""
    m3.sh('tercet mount m1 /mnt/office')
    m3.sh('head -c 20000000 /dev/urandom > /mnt/office/file; sha256sum < /mnt/office/file > /root/sum')
    print('down in %.1f s' % m3.reboot())
    wait_until('it is mounted', lambda: 'fuse.tercet' in m3.sh('cat /proc/mounts'), 60)
    m3.sh('sha256sum < /mnt/office/file | cmp - /root/sum')


@suite.step
def mirrors(m1, m2, m3):
    """The timer that `tercet mirror add` enables runs the mirror again and again."""
    m3.sh('mkdir /mnt/office/home; tercet mirror add home /mnt/office/home /run/copy --every=2s --without=xattrs')
    for name in 'first', 'second':
        m3.sh('touch /mnt/office/home/' + name)
        wait_until('the timer runs the mirror', lambda: name in m3.sh('ls /run/copy/tree'), 120, 1)
    m3.sh('systemctl is-active tercet-mirror-verify@home.timer && systemctl start tercet-mirror-verify@home && tercet mirror remove home')
    assert 'mirror' not in m3.sh('systemctl list-timers --no-legend; find /etc/systemd/system')


@suite.step
def unmounted(m1, m2, m3):
    before = wait_until('all are up after the reboot', lambda: len(up := stores(m1)) == 3 and up, 60)  # two were enough to read
    m2.cut()
    m2.boot(disk=False)
    wait_until('it asks for its disk', lambda: 'its disk is mounted' in m1.sh('tercet status || true'), 60)
    m2.sh('mount --bind /run/disk1 /srv/disk1')
    wait_until('it goes on with it', lambda: stores(m1) == before, 60)


@suite.step
def only_a_person(m1, m2, m3):
    m2.sh('systemctl stop tercet-storage@2; sed -i s/storage.2/storage.9/ /etc/tercet/tercet.conf')
    m2.sh('systemctl start tercet-storage@9 || true')
    show = 'systemctl show -p ActiveState,ExecMainStatus,NRestarts tercet-storage@9'
    wait_until('it ended', lambda: 'ActiveState=failed' in m2.sh(show), 60)
    assert 'ExecMainStatus=78' in m2.sh(show) and 'NRestarts=0' in m2.sh(show), m2.sh(show)


def main():
    need_fuse()
    with BootedLan(3) as lan:
        for part in suite.chosen(makes, notifies, reboots, mirrors, unmounted, only_a_person):
            part(*lan.machines)
            print('ok:', part.__name__, flush=True)
    return 0


if __name__ == '__main__':
    sys.exit(main())
