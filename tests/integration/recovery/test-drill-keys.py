#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""A drill that rotates the cluster key on separate hosts with the commands of docs/guide/security.md. A writer must see no error."""
import json

import suite
from drill import MOUNT, Drill

suite.declare('heavy')

SECTION = 'security.md', 'Rotate the cluster key'
SERVERS = 'm1', 'm2', 'm3'


def secrets(host):
    return [int(line.split()[1]) for line in host.sh('grep ^tercet-server /etc/tercet/key').splitlines()]


def behind(host):
    """The keys that hold up the rotation."""
    result = json.loads(host.sh('tercet key rotate --json 2>/dev/null', 1))
    assert not result['complete'], result
    return sorted(client['key'] for client in result['clients_behind'])


def status_says(host, words):
    said = host.attempt('tercet status')[1]
    assert words in ' '.join(said.split()), said


def interrupted(d):
    """A server that is down stops the rotation before it begins, and one that cannot write its key file stops it halfway."""
    m1, m3 = d['m1'], d['m3']
    m3.sh('systemctl stop tercet-storage@3')
    assert 'storage node 3' in m1.sh('tercet key rotate', 1)
    assert secrets(m1) == [1]
    m3.sh('systemctl start tercet-storage@3; mount --bind -o ro /etc/tercet /etc/tercet')
    assert 'cannot update the key file of metadata server 3' in m1.sh('tercet key rotate', 1)
    assert [secrets(d[name]) for name in SERVERS] == [[1, 2], [1, 2], [1]]
    m3.sh('umount /etc/tercet')


def main():
    with Drill(clients=2) as d:
        m1, m2, c2 = d['m1'], d['m2'], d['c2']
        d.make_files(count=3)
        writer = d.start_writer()
        c2.sh('umount ' + MOUNT)
        m1.sh('umask 077; cp /etc/tercet/key /run/old.key; tercet key add m3 >/run/idle.key; chmod 640 /etc/tercet/key')
        interrupted(d)

        said = d.guide(*SECTION, blocks=[0], replace={'rotate': 'rotate || :', 'm1': 'm2'})
        assert 'would be locked out' in said and 'c1:' + MOUNT in said, said
        assert [secrets(d[name]) for name in SERVERS] == [[2, 1]] * 3
        assert m1.sh('stat -c %a /etc/tercet/key') + m2.sh('stat -c %a /etc/tercet/key') == '640\n600\n'
        assert 'still depend on an older one' in m1.sh('tercet key list')
        status_says(m1, 'still depend on the old secret: c1:%s, c2, m3' % MOUNT)
        writer.continues()

        # The key that is named after m3 must not replace the cluster key there.
        said = m1.sh('tercet key rotate --ssh=ssh', 1)
        assert 'renewed key on c1.' in said and 'renewed key on c2.' in said and 'could not install the renewed key on m3' in said, said
        assert secrets(d['m3']) == [2, 1]
        m1.sh('tercet meta transfer')  # The next leader has never seen c2.
        assert behind(m1) == ['m3']

        said = m1.sh('tercet key rotate --force')
        assert 'has been rotated' in said and 'locked out until' in said, said
        assert [secrets(d[name]) for name in SERVERS] == [[2]] * 3
        status_says(m1, 'secret was retired: m3')
        assert 'secret was replaced' in m1.sh('tercet key list --key=/run/old.key', 1)
        writer.continues()

        m1.sh('tercet key revoke m3')
        assert 'rotated to secret 3' in d.guide(*SECTION, blocks=[1])
        assert [secrets(d[name]) for name in SERVERS] == [[3]] * 3
        assert d.status('m1')['cluster_key'] == {'secret': 3, 'rotating': False, 'clients_behind': 0, 'clients_locked_out': 0,
                                                 'problems': []}
        c2.sh('mount ' + MOUNT)
        d.verify()


main()
