#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Causes problems with keys, names, addresses and notifications on separate hosts, and follows the suggested action of each."""
import suite
from advice import await_status, cures, problems, reported
from cluster import wait_until
from drill import MOUNT, Drill

suite.declare('heavy')

CONF, KEY = '/etc/tercet/tercet.conf', '/etc/tercet/key'


def follower(d):
    number = 3 if d.status('m1')['id'] != 3 else 2
    return number, d['m%d' % number]


@suite.case
def client_without_access(d):
    c2 = d.add('c2')
    c2.sh('mkdir /etc/tercet; ssh m1 cat %s >%s' % (CONF, CONF))
    cures('auth_failed', c2)
    d['m1'].sh('tercet key revoke c2')
    cures('auth_failed', c2)
    d['m1'].sh('tercet key renew c2 >/run/new.key; tercet key list --key=/run/new.key; tercet key renew c2 --finish')
    cures('auth_failed', c2, lambda advice: advice.run(advice.commands[1]))
    d['m1'].sh('tercet key revoke c2')
    d.destroy('c2')


@suite.case
def overwritten_key(d):
    """A shell redirection has put a client's key in the place of the cluster key."""
    m1, m2 = d['m1'], d['m2']
    m2.take_key(m1.sh('tercet key add m2 2>/dev/null'))

    def follow(advice):
        assert problems(m1, 'node_key_file', 2)[0]['cause']['code'] == 'server_key_file'
        assert 'key file' in m1.sh('tercet ok-to-stop meta.2 --timeout=1s', 1)
        assert 'key file' in m1.sh('tercet ok-to-stop storage.2 --timeout=1s', 1)
        advice.run(on=m2)
    await_status('both daemons', lambda: problems(m1, 'node_key_file', 2) and problems(m1, 'server_key_file', 2), m1)
    cures('server_key_file', m1, follow)
    assert m2.sh('cat ' + KEY) == d.key

    m4 = d.add('m4', key=True)
    m4.sh('tercet join m1 /srv/disk1')
    m4.sh(': >' + KEY)
    cures('node_key_file', m1, lambda advice: advice.run(on=m4))
    m4.sh('systemctl restart tercet-storage@4; tercet leave')
    m1.sh('tercet key revoke m2')
    d.destroy('m4')


@suite.case
def key_of_another_cluster(d):
    """Whichever host is asked, the advice restores the key of the majority, and the good key file is not blamed."""
    m1, m2 = d['m1'], d['m2']
    assert 'shares no secret' in m2.sh('tercet key new --key=/run/other >/dev/null; tercet key install --replace </run/other')
    await_status('both daemons', lambda: problems(m1, 'server_key_file', 2) and problems(m1, 'node_down', 2), m1)

    def follow(advice):
        assert 'refuses the key that the other servers accept' in advice.what
        assert 'is not accepted' not in m1.sh('tercet status', 1)
        there = reported('auth_failed', m2)
        assert 'not authorized' in m2.sh('tercet status', 1) and there.commands[-1] == advice.commands[0], (there.text, advice.text)
        advice.run(on=m2)
    cures('server_key_file', m1, follow, 2)
    assert m2.sh('cat ' + KEY) == d.key


@suite.case
def rotation(d):
    m1, c1 = d['m1'], d['c1']
    m1.sh('tercet key rotate', 1)

    def follow(advice):
        assert 'c1' in advice.what
        assert 'tercet key renew' in advice.run(status=1)
        advice.run('tercet key rotate --ssh')
    cures('key_rotating', m1, follow)

    m1.sh('tercet key add unused >/run/unused.key')
    m1.sh('tercet key rotate --force')
    await_status('both kinds of key', lambda: len(problems(m1, 'key_retired')) == 2, m1)
    cures('key_retired', m1, lambda advice: (advice.run(), m1.sh('tercet key revoke unused')), beside='key_retired')
    c1.sh('touch %s/renewed; sync %s/renewed' % (MOUNT, MOUNT))
    m1.sh('tercet key add unused >/run/unused.key; tercet key rotate --force')
    m1.sh('tercet key renew c1 | ssh c1 tercet key install --replace')
    await_status('the client', lambda: [p['severity'] for p in problems(m1, 'key_retired')] == ['info'], m1)
    cures('key_retired', m1)
    d.key = m1.sh('cat ' + KEY)


@suite.case
def firewall(d):
    number, host = follower(d)
    c1 = d['c1']
    c1.sh('ip route add blackhole ' + host.address)
    cures('server_unreachable', c1, lambda advice: (advice.says('firewall', host.address), c1.sh('ip route del blackhole ' + host.address)))


@suite.case
def host_names(d):
    """The cluster knows one server by a name, which is missing on a client, and then wrong."""
    number, host = follower(d)
    m1, c1 = d['m1'], d['c1']

    def resolves_to(address, on=c1):
        on.sh("sed '/renamed/d' /etc/hosts >/run/hosts; echo '%s renamed' >>/run/hosts; cat /run/hosts >/etc/hosts" % address)
    for name in 'm1', 'm2', 'm3':
        resolves_to(host.address, d[name])
    c1.sh("sed -i 's/^hosts:.*/hosts: files/' /etc/nsswitch.conf")
    m1.sh('tercet meta move %d tcp://renamed:7101' % number)
    c1.sh("ssh m1 cat {0} | sed 's/{1}:7101/renamed:7101/' >{0}".format(CONF, host.address))
    cures('server_unresolved', c1, lambda advice: (advice.says('/etc/hosts'), resolves_to(host.address)), number)
    resolves_to(m1.address)
    cures('server_misdirected', c1, lambda advice: (advice.says('host name'), resolves_to(host.address)), number)
    m1.sh('tercet meta move %d tcp://%s:7101' % (number, host.address))
    c1.sh('rm ' + CONF)


@suite.case
def another_cluster(d):
    """A server of a former cluster, which had the same addresses and the same key, is started again."""
    m1, m5 = d['m1'], d.add('m5', key=True)
    number, host = follower(d)
    conf = ''.join('[meta.%d]\nendpoint = tcp://%s:%d\ndata = /srv/disk1/%d\n' % (i, m5.address, 7100 + i, i) for i in (number, 5, 6))
    conf += '[storage.1]\nendpoint = tcp://%s:7201\ndata = /srv/disk1/data\n' % m5.address
    m5.sh("printf '[cluster]\npg_count = 8\nn = 1\nw = 1\nr = 1\n%s' >%s" % (conf, CONF))
    m5.sh('systemctl start tercet-meta@%d tercet-meta@5 tercet-meta@6; tercet format' % number)
    m5.sh('systemctl stop tercet-meta@%d' % number)
    m5.sh("sed -i 's/%s:%d/%s:7101/' %s; systemctl restart tercet-meta@5 tercet-meta@6" % (m5.address, 7100 + number, host.address, CONF))
    cures('server_wrong_cluster', m1, lambda advice: (advice.says('former cluster'), m5.sh('systemctl stop tercet-meta@5 tercet-meta@6')))
    d.destroy('m5')


@suite.case
def same_address(d):
    """A new node has inherited the port of one that is down."""
    m2 = d['m2']
    m2.sh('systemctl stop tercet-storage@2')
    m2.mount_disk(at='/srv/disk2')
    m2.sh("sed -n '/^.storage.2/,/^$/p' {0} >/run/section; sed -i 's/^.storage.2/[storage.9/; s/disk1/disk2/' {0}".format(CONF))
    m2.sh('systemctl start tercet-storage@9')

    def follow(advice):
        advice.says('its own endpoint', 'start the one that is down')
        m2.sh("sed -i '/^.storage.9/,/^endpoint/s/7201/7202/' {0}; cat /run/section >>{0}".format(CONF))
        m2.sh('systemctl restart tercet-storage@9 tercet-storage@2')
    cures('node_same_address', m2, follow)


@suite.case
def notifications(d):
    m1, notify = d['m1'], '/etc/tercet/notify.conf'
    text = r"umask 077; printf '[log]\ncommand = /bin/true\ndelay = 2s\n' >" + notify
    for name in 'm1', 'm2':
        d[name].sh(text)
    cures('notify_missing', m1, lambda advice: advice.run(on=d['m3']), 3)
    d['m2'].sh('echo volume = loud >>' + notify)

    def follow(advice):
        advice.says('notify.conf')
        assert 'line 4' in advice.what
        d['m2'].sh(text)
        wait_until('a test that passes', lambda: m1.attempt(advice.command())[0] == 0, 120)
    cures('notify_failed', m1, follow, 2)


class Hosts(Drill):
    programs = (*Drill.programs, 'tercet-notify')


def main():
    with Hosts(settings='pg_count = 32\nrebuild_after_ms = 3600000') as d:
        for case in suite.chosen(client_without_access, overwritten_key, key_of_another_cluster, rotation, firewall, host_names,
                                 another_cluster, notifications, same_address):
            d.wait_healthy('m1')
            case(d)


main()
