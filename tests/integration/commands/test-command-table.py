#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Derives its cases from the table of commands. It tries every subcommand with every option of its family, on a cluster that was set up
as the guide says, and with arguments for which the subcommand would take effect. An option is obeyed or refused, and nothing changes on
any machine or in the cluster through a refused command, --check-config, --dry-run, or a subcommand that claims to change nothing.
"""
import json
import re
import subprocess

import suite
from cluster import need_fuse, program, wait_until
from machines import Lan

suite.declare()

TABLE = json.loads(subprocess.check_output([program('tercet'), 'help', '--table']))
D = '/mnt/t/d'
PLACEHOLDERS = dict(NODE='2', SERVER='2', DAEMON='storage.2', DIR=D, PATH=D, FILE=D + '/file', NAME='old', DEST='/srv/copy')
# The subcommands whose arguments do not follow from their placeholders, or that need options to take effect.
ARGUMENTS = {
    'init': '/srv/disk1', 'join': 'm1 /srv/disk1', 'rebuild': 'm1,m2,m3 /srv/disk1', 'set-address': '10.202.0.77',
    'mount': 'm1 /mnt/new', 'mount --upgrade': '/mnt/t', 'umount': '/mnt/t',
    'snapshot create': D + ' new', 'snapshot diff': D + ' old old', 'snapshot schedule': D + ' daily=3', 'snapshot policy': '--allow=root',
    'snapshot lock': D + ' old --keep=1h',
    'trash restore': D + '/deleted', 'trash keep': D + ' 9d', 'versions': D + '/file --restore=old', 'clone': D + ' /mnt/t/clone',
    'quota set': D + ' --files=77', 'mirror add': 'new %s /srv/other' % D, 'mirror settings': '/srv/copy/settings.json ' + D,
    'top': '--count=1', 'stats': '--count=1', 'node maintenance': '2 on', 'node fast': '1 /srv/disk2', 'meta add': '9 tcp://m9:7101',
    'node kind': '2 hdd', 'class edit': 'default --disks=any', 'damaged repair': D + '/file /etc/hosts',
    'meta dump': '/srv/dump', 'meta load': '/srv/dump', 'client evict': '1', 'replicas': '2', 'names': 'sync',
    'key new': '--replace', 'key install': '--replace', 'key add': 'new', 'key plaintext': 'everywhere',
    'gateway user': 'new', 'gateway token': 'new',
    'gateway s3key': 'new', 'lock set': D + ' --keep=1d', 'lock policy': '--max=1d',
}
# The machine that runs a command, if it is not the first. The fourth is a server without metadata, and the fifth is fresh.
MACHINES = {'init': 4, 'join': 4, 'leave': 3, 'set-address': 3}
# Mirrors are defined in the directory of the configuration, so that file need not be valid.
INDIRECT = {('mirror status', 'config')}
# Values for options, by the name of the option or else of its value.
VALUES = {'servers': 'm2', 'since': '1h', 'until': 'now', 'type': 'node', 'severity': 'info', 'mount': '/mnt/t', 'url': 'http://m1',
          'users': '/etc/tercet/users', 'placement': 'own', 'timeout-ms': '2000', 'state': '/var/lib/tercet', 'DIR': '/srv/disk2',
          'SECONDS': '1', 'TIME': '1h', 'ADDRESS': '10.202.0.5', 'replicas': '3', 'K+M': '2+2'}

FILES = '''find /etc/tercet /etc/fstab /etc/systemd/system /var/lib/tercet /srv /mnt /run -xdev \\( -path '/var/lib/tercet/meta*/*' \\
    -o -path '/srv/disk1/*' -o -name '*.log' \\) -prune -o -type f -printf '%p %m %s %T@\\n' -o -printf '%p %m\\n' 2>/dev/null | sort
[ -e /etc/tercet/tercet.conf ] || ls -A /srv/disk1; ls -A /srv/disk2; grep ' /mnt' /proc/mounts; ps -eo pid,comm | grep tercet; true'''
CLUSTER = '''set -e; cd /mnt/t; find . -printf '%p %m %s %T@\\n'; cat d/file; ls d/.snapshots
for line in 'trash list .' 'trash keep d' 'quota list' 'snapshot schedule d' 'snapshot policy' names 'events --type=command'; do
    tercet $line
done
tercet key list | cut -d' ' -f1; tercet node list | cut -c1-50; tercet replicas; tercet client list | grep -c active'''


def family_rows():
    for family in TABLE:
        for row in family['commands']:
            yield family, row, (family['name'] + ' ' + row['words']).strip()


def table_is_consistent():
    for family, row, name in family_rows():
        known = {option['name'] for option in family['options']}
        obeyed, tolerated = (set((row[key] or '').split()) - {'*'} for key in ('options', 'tolerates'))
        assert obeyed | tolerated - {'config', 'key'} <= known and not tolerated & set(row['obeys']), name
        assert 'dry-run' not in (tolerated if row['changes'] else obeyed), name
    for family in TABLE:
        obeyed = {name for row in family['commands'] for name in row['obeys']}
        for option in family['options']:
            assert {option['name'], option['requires'], option['excludes']} - {None} <= obeyed, (family['name'], option)


def arguments(name, row):
    required = [word.removesuffix('...') for word in (row['args'] or '').split() if not word.startswith('[')]
    optional = [D] if re.fullmatch(r'\[(DIR|PATH)\]', row['args'] or '') else []
    return ARGUMENTS[name] if name in ARGUMENTS else ' '.join([PLACEHOLDERS[word] for word in required] + optional)


def written(option):
    value = option['value'] and VALUES.get(option['name'], VALUES.get(option['value'], '1'))
    return '--' + option['name'] + ('=' + value if value else '')


def attempt(machine, line):
    p = subprocess.run(machine.args('cd /; exec tercet ' + line), stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=120)
    p.args = line
    assert p.returncode in (0, 1, 2), p
    return p


def try_subcommand(machine, family, row, name):
    line = name + ' ' + arguments(name, row)
    selectors = {other['words'].partition('--')[2] for other in family['commands']
                 if other['words'].partition('--')[0].strip() == row['words'].partition('--')[0].strip()}
    harmless = [] if row['changes'] else ['']
    if 'dry-run' in row['obeys']:
        harmless.append('--dry-run')
    else:
        assert attempt(machine, line + ' --dry-run').returncode == 2, line
    for guard in harmless:
        p = attempt(machine, line + ' ' + guard)
        assert p.returncode == 0 or name == 'rebuild', p  # There is nothing to rebuild while the cluster runs.
        for option in 'config', 'key':  # A file that is not usable is either noticed or said to be unused.
            p = attempt(machine, '%s %s --%s=/etc/hosts --json' % (line, guard, option))
            assert p.returncode != 0 or '--%s has no effect' % option in p.stderr or (name, option) in INDIRECT, p
    for option in family['options']:
        extended = '%s %s' % (line, written(option))
        p = attempt(machine, extended + ' --check-config')
        assert 'is valid' in p.stdout or (p.returncode == 2 and 'unknown option --check-config' in p.stderr), p
        if option['name'] in row['obeys']:
            for guard in harmless:
                attempt(machine, extended + ' ' + guard)
        elif option['name'] in (row['tolerates'] or '').split():
            for guard in harmless:
                assert 'has no effect' in attempt(machine, extended + ' ' + guard).stderr, extended
        elif option['name'] not in selectors:
            p = attempt(machine, extended)
            assert p.returncode == 2 and re.search('--%s (applies only to|cannot be combined)' % option['name'], p.stderr), p


def state(lan):
    return ''.join(machine.sh(FILES) for machine in lan.machines).split('\n') + lan.machines[0].sh(CLUSTER).split('\n')


def prepare(lan):
    m1 = lan.machines[0]
    m1.sh('tercet init --address=%s /srv/disk1' % m1.address)
    for machine in lan.machines[1:]:
        machine.take_key(m1.sh('cat /etc/tercet/key'))
    for machine in lan.machines[1:4]:
        machine.sh('tercet join m1 /srv/disk1')
    lan.machines[3].sh('ip addr add 10.202.0.77/24 dev eth0')
    m1.sh('mount -o remount,size=1G /run/disk2')
    lan.machines[4].sh('ip route add default dev eth0')
    m1.sh('''set -e; printf '[gateway]\\nusers = /etc/tercet/users\\n' >>/etc/tercet/tercet.conf
        tercet mount m1 /mnt/t; mkdir {0}; cd {0}; echo old >file; echo gone >deleted; sync file deleted; rm deleted
        tercet snapshot create . old; echo new >file; sync file .; tercet quota set . --files=100; tercet key add old
        tercet gateway token old; tercet mirror add old {0} /srv/copy; tercet mirror run old'''.format(D))
    wait_until('a healthy cluster', lambda: attempt(m1, 'status').returncode == 0, 120)


def changes_are_noticed(lan):
    """The same command lines do change the state when nothing holds them back."""
    rows = {name: row for _, row, name in family_rows()}
    for name in ('snapshot schedule', 'trash keep', 'trash empty', 'quota set', 'node maintenance', 'names', 'key add', 'gateway token',
                 'meta dump', 'mount'):
        before = state(lan)
        assert attempt(lan.machines[0], name + ' ' + arguments(name, rows[name])).returncode == 0, name
        assert state(lan) != before, name


def one_name_for_each_thing(m1):
    for name in ('storage.2', 'node.2', 'storage 2', 'node 2'):
        assert 'Storage node 2 is ready' in m1.sh('tercet ready ' + name)
        assert json.loads(m1.sh('tercet ok-to-stop --json --timeout=60 ' + name))['daemons'] == ['storage.2']
        assert m1.sh('tercet scrub %s | grep -o "^[a-z ]* [0-9]:"' % name) == 'storage node 2:\n'
        assert json.loads(m1.sh('tercet node maintenance %s off --json /mnt/t' % name)) == {'node': 2, 'ok': True}
        m1.sh('tercet clean ' + name)
    for name in ('meta.2', 'member.2', 'meta 2', 'member 2'):
        assert 'Metadata server 2 is ready' in m1.sh('tercet ready ' + name)
        assert json.loads(m1.sh('tercet meta move %s --json' % name))['member'] == 2
        assert 'expected a storage node' in m1.sh('tercet node drain ' + name, 2)
    assert m1.sh('tercet events --node=storage.2') == m1.sh('tercet events --node=2')
    for word, mode in (('sync', 'synced'), ('asynchronous', 'behind'), ('synced', 'synced'), ('async', 'behind')):
        assert json.loads(m1.sh('tercet names --json ' + word)) == {'names': mode}
    for line in ('meta backup', 'meta checkpoint', 'meta dump /dev/null', 'salvage', 'ready meta 1', 'ok-to-stop --timeout=60 m2'):
        for way in ('--servers=m2', '/mnt/t'):
            m1.sh('TERCET_CONFIG=/etc/tercet/none tercet %s %s' % (line, way))
    assert 'tct_' in m1.sh('tercet --uid 1000 --gid 1000 --role read gateway token early; tercet gateway remove early')
    for words in ('node 2', '2'):
        assert m1.sh('mkdir -p /run/here/node.2; cd /run/here; tercet scrub --stop ' + words).count('storage node') == 1
    m1.sh('cd /mnt; tercet explain --tradeoffs t; tercet events --node=0')
    assert 'Scrubbed' not in m1.sh('tercet scrub --stop /mnt/t')


def failures_have_codes(m1):
    for line, status, code in (('status --nonsense', 2, 'usage'), ('status --config=/etc/hosts', 1, 'bad_config'),
                               ('verify /etc/hosts', 1, 'not_tercet'), ('verify /mnt/t/none', 1, 'not_found'),
                               ('node list --key=none', 1, 'unauthorized'), ('snapshot create %s old' % D, 1, 'exists'),
                               ('replicas 1', 1, 'confirmation_required'), ('node remove 2', 1, 'refused'),
                               ('node drain 9', 1, 'not_found'), ('umount /srv', 1, 'not_tercet')):
        doc = json.loads(m1.sh('tercet %s --json 2>/dev/null' % line, status))
        assert doc['code'] == code and doc['message'], (line, doc)


def unset_variable(machine):
    """A daemon that is given by a host name is recognized as this machine's own."""
    machine.sh("echo %s own >>/etc/hosts; sed 's|//%s:|//own:|; s|^data.*meta-1.*|data = ${META}|' /etc/tercet/tercet.conf "
               ">/etc/own.conf" % (machine.address, machine.address))
    assert 'META is not set' in machine.sh('tercet recover --id=1 --no-systemd --config=/etc/own.conf --key=/etc/tercet/key', 1)


def main():
    table_is_consistent()
    need_fuse()
    with Lan(5) as lan:
        prepare(lan)
        one_name_for_each_thing(lan.machines[0])
        failures_have_codes(lan.machines[0])
        assert 'name = "a$${b}"' in lan.machines[4].sh("tercet init --dry-run --name='a${b}' /srv/disk1")
        unset_variable(lan.machines[0])
        assert 'contradicts' in lan.machines[3].sh('tercet rebuild m1,10.202.0.4 /srv/disk1 --dry-run --address=10.202.0.77', 2)
        before = state(lan)
        for family in TABLE:
            for row in family['commands']:
                name = (family['name'] + ' ' + row['words']).strip()
                try_subcommand(lan.machines[MACHINES.get(name, 0)], family, row, name)
            changed = set(state(lan)) ^ set(before)
            assert not changed, (family['name'], changed)
        changes_are_noticed(lan)


main()
