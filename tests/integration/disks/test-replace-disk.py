#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""`tercet node replace` rebuilds a node on a new disk. Neither the system disk nor another daemon takes a node's place unconfirmed."""
import json
import os

import suite
from advice import await_status, cures, problems, reported
from cluster import sh, skip, wait_until
from drill import Drill

suite.declare('heavy')

CONF = '/etc/tercet/tercet.conf'
NOBODY = 'setpriv --reuid=65534 --regid=65534 --clear-groups '
WAITS = 'waiting to be admitted'


def node(d, number):
    return next((n for n in d.status('m1')['stores'] if n['node'] == number and n['state'] != 'replaced'), None)


def data_dir(host, number):
    return host.sh(r"sed -n '/^\[storage.%d\]/,/^data/s/^data *= *//p' %s" % (number, CONF)).strip()


def chunks(disk):
    return sorted(name for _, _, names in os.walk(disk + '/data') for name in names if name != 'probe')


def number_of(d, host):
    number, = [n['node'] for n in d.status('m1')['stores'] if host.address + ':' in n['endpoint']]
    return number


def retire(d, name, number):
    d.destroy(name)
    d['m1'].sh('tercet node drain {0} && tercet node remove {0}'.format(number))
    d.wait_healthy('m1')


def bare_mount_point(d):
    """A directory of the root filesystem, which stands for what lies below a disk that is not mounted."""
    d.n_disks += 1
    os.mkdir(path := '%s/bare%d' % (d.dir, d.n_disks))
    return path


def boot_without_disk(d, host, number):
    at, bare = data_dir(host, number), bare_mount_point(d)
    host.sh('systemctl stop tercet-storage@%d' % number)
    host.mount_disk(bare, at)
    host.sh('systemctl start tercet-storage@%d' % number)
    return at, bare


def refuses(d, host, arguments, code, words, prefix=''):
    before = host.sh('cat ' + CONF), node(d, 2)['store']
    said = host.sh(prefix + 'tercet node replace --json ' + arguments, 1)
    assert words in said and '"code": "%s"' % code in said.replace('":"', '": "'), (arguments, said)
    assert (host.sh('cat ' + CONF), node(d, 2)['store']) == before, arguments


def is_rebuilt(d, number, old):
    """The files are then read without one of the other nodes."""
    now = node(d, number)
    assert now['store'] != old['store'] and now['state'] == 'up' and not now['coming'], now
    d.wait_healthy('m1')
    d['m1'].sh('systemctl stop tercet-storage@1')
    d.verify()
    d['m1'].sh('systemctl start tercet-storage@1')
    d.wait_healthy('m1')


@suite.case
def wrong_directories(d):
    m2, at = d['m2'], data_dir(d['m2'], 2)
    refuses(d, m2, '2 ' + at, 'refused', 'holds the present data')
    m2.sh('ln -s %s /run/link; mkdir %s/new /run/full; touch /run/full/notes' % (at, at))
    refuses(d, m2, '2 /run/link/', 'refused', 'holds the present data')
    refuses(d, m2, '2 %s/new' % at, 'refused', 'inside the data directory of storage node 2')
    m2.sh('rmdir %s/new' % at)
    m2.mount_disk(d['m3'].disks['/srv/disk1'], '/srv/disk2')
    refuses(d, m2, '2 /srv/disk2', 'exists', 'already contains the data of a storage node')
    m2.mount_disk(bare_mount_point(d), '/srv/disk2')
    refuses(d, m2, '2 /srv/disk2', 'refused', '--allow-system-disk')
    m2.mount_disk(at='/srv/disk2')
    m2.sh('touch /srv/disk2/notes')
    refuses(d, m2, '2 /srv/disk2', 'exists', 'is not empty')
    refuses(d, m2, '2 /srv/disk2/notes', 'refused', 'is not a directory')
    m2.sh('rm /srv/disk2/notes')
    refuses(d, m2, '2 /srv/disk3', 'not_found', 'mount the disk')
    refuses(d, m2, '3 /srv/disk2', 'not_found', 'is not on this host')
    m2.sh('chmod 700 /etc/tercet')
    refuses(d, m2, '2 /srv/disk2', 'no_cluster', 'is not accessible to this user', NOBODY)
    m2.sh('chmod 755 /etc/tercet')
    refuses(d, m2, '2 /srv/disk2', 'permission_denied', 'must be run as root', NOBODY)
    assert m2.sh('ls -A /srv/disk2') == ''


@suite.case
def healthy_node(d):
    m2, old = d['m2'], wait_until('its data', lambda: (n := node(d, 2))['used'] > 1 << 20 and n)
    m2.mount_disk(d.new_disk('1M'), '/srv/disk2')
    refuses(d, m2, '2 /srv/disk2', 'no_space', 'Use a larger disk')
    m2.mount_disk(at='/srv/disk2')
    d['m3'].sh('systemctl stop tercet-storage@3')
    reported('node_down', m2, 3)
    refuses(d, m2, '2 /srv/disk2', 'refused', 'files would be unavailable')
    d['m3'].sh('systemctl start tercet-storage@3')
    d.wait_healthy('m1')
    kept = chunks(m2.disks['/srv/disk1'])
    m2.sh('tercet node replace 2 /srv/disk2')
    assert kept and set(kept) <= set(chunks(m2.disks['/srv/disk1'])) and data_dir(m2, 2) == '/srv/disk2'
    is_rebuilt(d, 2, old)
    refuses(d, m2, '2 /srv/disk2', 'refused', 'holds the present data')
    refuses(d, m2, '2 /srv/disk1', 'exists', 'already contains the data of a storage node')


@suite.case
def stopped_node(d):
    """A disk that is too small is refused while the old one is intact, and accepted with a warning once that is gone."""
    host = d.add('m9', key=True)
    host.sh('tercet join m1 /srv/disk1')
    number = number_of(d, host)
    wait_until('its data', lambda: node(d, number)['used'] > 256 << 10)
    d.wait_healthy('m1')
    host.sh('systemctl stop tercet-storage@%d' % number)
    reported('node_down', host, number)
    host.mount_disk(d.new_disk('256K'), '/srv/disk2')
    refuses(d, host, '%d /srv/disk2' % number, 'no_space', 'If the old disk has failed, unmount it')
    host.sh('umount -l /srv/disk1')
    host.sh('tercet node replace %d /srv/disk2 >/run/said 2>&1 &' % number)  # The rebuild cannot complete.
    wait_until('the new path', lambda: data_dir(host, number) == '/srv/disk2', 60)
    assert 'warning: /srv/disk2 has room for' in host.sh('cat /run/said')
    retire(d, 'm9', number)


@suite.case
def dead_disk(d):
    """The node has exited. Its new disk has the same path, and is refused for as long as the old one is needed."""
    m2, old, at = d['m2'], node(d, 2), data_dir(d['m2'], 2)
    m2.sh('systemctl stop tercet-storage@2')
    advice = reported('node_down', m2, 2)
    d['m3'].sh('systemctl stop tercet-storage@3')
    m2.mount_disk(at=at)
    refuses(d, m2, '2 ' + at, 'refused', 'keep the old disk')
    d['m3'].sh('systemctl start tercet-storage@3')
    advice.run('tercet node replace', DIR=at)  # The leader would wait for rebuild_after_ms.
    is_rebuilt(d, 2, old)


@suite.case
def unmounted_disk(d):
    m2, old = d['m2'], node(d, 2)
    at, bare = boot_without_disk(d, m2, 2)

    def follow(advice):
        advice.says('mount a new one at ' + at)
        assert '--allow-system-disk' in advice.run(status=1)
        refuses(d, m2, '2 ' + at, 'refused', '--allow-system-disk')
        m2.mount_disk(at=at)
        advice.run()
    cures('node_empty', m2, follow)
    assert not chunks(bare)
    is_rebuilt(d, 2, old)


@suite.case
def system_disk(d):
    m2, old = d['m2'], node(d, 2)
    at, bare = boot_without_disk(d, m2, 2)
    reported('node_empty', m2)
    d['m1'].sh('tercet node replace 2 --allow-system-disk')
    assert chunks(bare)
    d.wait_healthy('m1')

    def follow(advice):
        other = '/srv/disk2' if at == '/srv/disk1' else '/srv/disk1'
        m2.mount_disk(at=other)
        advice.run('tercet node replace', DIR=other)
    cures('node_system_disk', m2, follow)
    is_rebuilt(d, 2, old)


@suite.case
def duplicate(d):
    m2, other, old = d['m2'], d.add('m5', key=True), node(d, 2)
    other.sh(r"ssh m1 cat %s | sed '/^\[storage/,$d' >%s" % (CONF, CONF))
    other.sh(r"printf '[storage.2]\nendpoint = tcp://%s:7201\ndata = /srv/disk1\n' >>%s" % (other.address, CONF))
    other.sh('systemctl enable --now tercet-storage@2')
    reported('node_duplicate', m2, 2)
    assert 'is up and has its data' in m2.sh('tercet node replace 2', 1)
    m2.sh('systemctl stop tercet-storage@2')
    reported('node_empty', m2, 2).says('by mistake')
    wait_until('its refusal', lambda: WAITS in other.sh('cat /run/units/*.log'), 60)
    m2.sh('systemctl start tercet-storage@2')
    cures('node_duplicate', m2, lambda advice: (advice.says('on ' + other.address), advice.run(on=other)))
    assert node(d, 2)['store'] == old['store'] and not chunks(other.disks['/srv/disk1'])
    d.wait_healthy('m1')


@suite.case
def removed_node(d):
    """Its daemon keeps waiting through its own restart and through a change of the leader."""
    m1, m4 = d['m1'], d.add('m4', key=True)
    m4.sh('tercet join m1 /srv/disk1')

    def removed():
        return [p for p in problems(m1, 'node_empty') if 'was removed' in p['what']]

    def remove():
        m1.sh('tercet node drain 4')
        m4.sh('systemctl stop tercet-storage@4')
        m1.sh('tercet node remove 4')

    m1.sh('tercet node drain 4')
    _, bare = boot_without_disk(d, m4, 4)
    reported('node_empty', m1, 4)
    m1.sh('tercet node remove 4')
    await_status('the daemon of the removed node', removed, m1)
    leader = d.status('m1')['id']
    d['m%d' % leader].sh('systemctl restart tercet-meta@%d' % leader)
    m4.sh('systemctl restart tercet-storage@4')
    await_status('the same daemon after the restarts', removed, m1)
    assert 'root filesystem' in m1.sh('tercet node replace 4', 1) and not node(d, 4) and not chunks(bare)
    cures('node_empty', m1, lambda advice: advice.run('systemctl', on=m4))

    m4.sh('systemctl enable --now tercet-storage@4')
    cures('node_empty', m1, lambda advice: (advice.says('mount a new disk at /srv/disk1'), m4.mount_disk()))
    await_status('the new node', lambda: node(d, 4)['state'] == 'up', m1)
    remove()
    boot_without_disk(d, m4, 4)
    cures('node_empty', m1, lambda advice: advice.run('tercet node replace'))
    assert node(d, 4)['state'] == 'up'


@suite.case
def mount_point_on_a_partition(d):
    """Below the disk lies /srv, which is not the root filesystem. A command may choose it without an option, but nothing else does."""
    m1, host = d['m1'], d.add('m8', key=True)
    host.sh('mount -o remount,size=400M /srv; tercet join m1 /srv/disk1')
    number = number_of(d, host)

    def lose_disk():
        d.wait_healthy('m1')
        host.sh('systemctl stop tercet-storage@{0}; umount -l /srv/disk1; rm -rf /srv/disk1/*; systemctl start tercet-storage@{0}'
                .format(number))

    def is_up_with(megabytes):
        return (n := node(d, number)) and n['state'] == 'up' and n['capacity'] == megabytes << 20

    def follow(advice):
        advice.says('mount a new one at /srv/disk1')
        host.mount_disk()
        advice.run()
    lose_disk()
    cures('node_empty', m1, follow)
    assert is_up_with(256)

    lose_disk()
    cures('node_empty', m1)
    assert is_up_with(400)
    host.sh('systemctl stop tercet-storage@%d' % number)
    host.mount_disk()
    host.sh('tercet node replace %d /srv/disk1' % number)

    m1.sh('tercet node drain %d' % number)
    lose_disk()
    reported('node_empty', m1, number)
    m1.sh('tercet node remove %d' % number)
    await_status('the daemon of the removed node', lambda: any('was removed' in p['what'] for p in problems(m1, 'node_empty')), m1)
    assert not node(d, number)
    advice = cures('node_empty', m1, lambda advice: advice.run('tercet node replace'))
    assert 'mount a new disk at /srv/disk1' in advice.text and '--allow-system-disk' not in advice.text and is_up_with(400)
    retire(d, 'm8', number)


@suite.case
def joins_under_a_removed_id(d):
    m6 = d.add('m6', key=True)
    m6.sh('tercet join m1 /srv/disk1')
    number = number_of(d, m6)
    m6.sh('tercet leave')
    m6.mount_disk(bare_mount_point(d))
    m6.take_key(d.key)
    m6.sh('tercet join m1 /srv/disk1 --allow-system-disk')
    assert node(d, number)['state'] == 'up'


@suite.case
def ordinary_user(d):
    """A cluster that needs neither root nor systemd."""
    host = d.add('m7')
    host.mount_disk(at='/srv/disk2')
    host.sh('mkdir /run/own /srv/disk1/a /srv/disk1/b /srv/disk1/c /srv/disk1/d /srv/disk2/b; chown -R 65534 /run/own /srv/disk?')
    tercet = NOBODY + 'env TERCET_CONFIG=/run/own/tercet.conf tercet %s --no-systemd --state=/run/own'
    host.sh(tercet % 'init /srv/disk1/a /srv/disk1/b /srv/disk1/c')
    assert 'on the same filesystem' in host.sh(tercet % 'node replace 2 /srv/disk1/d', 1)
    assert 'data directory of storage node 1' in host.sh(tercet % 'node replace 2 /srv/disk1/a', 1)
    done = json.loads(host.sh(tercet % 'node replace 2 /srv/disk2/b --json').splitlines()[-1])
    assert done['end'] and done['done'] == done['of'] > 0 and 'data = /srv/disk2/b' in host.sh('cat /run/own/tercet.conf'), done


@suite.case
def abandoned_nodes():
    with Drill() as d:
        m1 = d['m1']
        d.make_files()
        d.wait_healthy('m1')
        bare = [boot_without_disk(d, d['m%d' % n], n)[1] for n in (2, 3)]
        await_status('both daemons', lambda: len(problems(m1, 'node_empty')) == 2, m1)
        m1.sh('tercet recover --lost=2,3 --yes-i-lose-data')
        for n in 2, 3:
            d['m%d' % n].sh('systemctl restart tercet-storage@%d' % n)
        await_status('their refusal', lambda: ['was removed' in p['what'] for p in problems(m1, 'node_empty')] == [True] * 2, m1)
        assert not node(d, 2) and not node(d, 3)
        for name in 'm2', 'm3':
            d[name].mount_disk()
        d.wait_healthy('m1')
        d.verify()
        assert not any(map(chunks, bare))


def main():
    with Drill(settings='pg_count = 32\nrebuild_after_ms = 3600000') as d:
        if sh('stat -c %d /') != sh('stat -c %d ' + d.dir):
            skip('the temporary directory is not on the root filesystem', machine=True)
        d.make_files()
        d.wait_healthy('m1')
        for case in suite.chosen(wrong_directories, healthy_node, dead_disk, unmounted_disk, system_disk, stopped_node,
                                 mount_point_on_a_partition, duplicate, removed_node, joins_under_a_removed_id, ordinary_user):
            case(d)
            print('ok:', case.__name__, flush=True)
    abandoned_nodes()


main()
