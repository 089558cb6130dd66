#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""`tercet class add --dry-run` describes a class without changing anything, and refuses what the leader would refuse."""
import json
import re

import suite
from classes import Classes
from cluster import Cluster, read, wait_until, write

suite.declare()


def add(c, line, status=0):
    p = c.tercet('class', 'add', *line.split(), check=False)
    assert p.returncode == status, p
    return p.stdout


def add_json(c, line, status=0):
    text = add(c, line + ' --json', status)
    return json.loads(text[text.index('{'):])


def three_machines(c):
    write(c.conf, re.sub(r'\[storage\.(\d)\]', lambda m: '%s\nzone=m%d' % (m[0], int(m[1]) % 3), read(c.conf)))
    for i in range(1, 7):
        c.daemons['storage-%d' % i].args[:0] = ['env', 'TERCET_MACHINE=m%d' % (i % 3)]


def bad_input(c):
    for name in ('', 'Upper', '1st', 'a/b', 'x' * 33):
        add(c, name + ' --dry-run', 2)
    for option in ('code=', 'code=4', 'code=4+0', 'code=0+2', 'code=6+2', 'code=4+2x', 'code=+++', 'replicas=0', 'replicas=1', 'replicas=8',
                   'code=2+1 --replicas=2', 'disks=tape', 'disks=', 'after=soon', 'after=-1', 'after=99999999d'):
        add(c, 'a --dry-run --' + option, 2)


def before_nodes_join(c):
    c.daemons['meta-1'].start()
    wait_until('format', c.formatted, 60)
    wait_until('the advice to add servers', lambda: 'only 0 of the 3' in c.tercet('class', 'add', 'a', '--dry-run', check=False).stdout)
    for i in range(1, 7):
        c.daemons['storage-%d' % i].start()


def previews(c):
    doc = add_json(c, 'a --dry-run --after=7d')
    assert (doc['k'], doc['m'], doc['after_s']) == (4, 2, 7 * 86400) and doc['suggested'] and doc['dry_run'], doc
    assert doc['machines'] == {'count': 3, 'losses_survived': 1, 'losses_survived_if_equal': 1}, doc
    assert doc['disks'] == {'count': 1, 'losses_survived': 0, 'losses_survived_if_equal': 0}, doc  # All nodes share a filesystem.
    assert doc['needs_confirmation'], doc

    def doubles():
        now = add_json(c, 'a --dry-run --code=4+2')
        return 1.98 < now['usable'] / now['usable_today'] < 2.02
    wait_until('twice the capacity of three replicas', doubles)  # Other programs change the free space.
    text = add(c, 'a --dry-run')
    assert all(words in text for words in ('4+2 (suggested)', 'one surviving machine of three', 'Nothing was changed')), text
    assert add_json(c, 'a --dry-run --replicas=3')['machines']['losses_survived'] == 2


def one_kind_of_disk(c):
    for i in range(1, 7):
        c.tercet('node', 'kind', str(i), 'ssd' if i <= 3 else 'hdd')
    wait_until('2+1 on the three SSDs', lambda: '2+1 (suggested)' in c.tercet('class', 'add', 'a', '--dry-run', '--disks=ssd').stdout)
    assert add_json(c, 'a --dry-run --disks=ssd --code=4+2', 1)['code'] == 'refused'


def failures_name_their_cause(c):
    assert 'no leader' not in add(c, 'a --dry-run --key=none', 1)
    c.daemons['storage-6'].stop()
    wait_until('a refusal that names node 6', lambda: 'node 6 does not' in c.tercet('class', 'add', 'a', '--dry-run', check=False).stdout)
    assert add_json(c, 'a --dry-run', 1)['code'] == 'unreachable'
    c.daemons['storage-6'].start()


def refusals_agree(c, classes):
    for name, k, m, status, words in (('a', 5, 2, 'QUORUM_LOST', 'needs 7 storage nodes'), ('a', 3, 1, 'QUORUM_LOST', 'at most 1 in each'),
                                      ('a', 3, 3, 'INVAL', 'factor of at least 4'), ('default', 4, 2, 'EXIST', 'already exists')):
        text = add(c, '%s --dry-run --code=%d+%d' % (name, k, m), 1)
        assert words in text, text
        classes.add(name, k, m, expect=status)
    assert add_json(c, 'a --code=2+1', 1)['code'] == 'confirmation_required'
    assert add_json(c, 'a --dry-run --yes')['dry_run']


def main():
    with Cluster(metas=1, storages=6, cluster_conf='pg_count=16') as c:
        classes = Classes(c.conf)
        bad_input(c)
        three_machines(c)
        before_nodes_join(c)

        def all_nodes_count():
            return json.loads(c.tercet('class', 'add', 'a', '--dry-run', '--json').stdout)['nodes'] == 6
        wait_until('six usable nodes', all_nodes_count, 60)
        previews(c)
        one_kind_of_disk(c)
        failures_name_their_cause(c)
        wait_until('six usable nodes', all_nodes_count, 60)
        refusals_agree(c, classes)
        assert not classes.dump()['classes']
        for _ in range(2):
            assert 'Added the class a' in add(c, 'a --yes')
        assert [(layout['k'], layout['m']) for layout in classes.dump()['layouts']] == [(4, 2)]


main()
