# SPDX-License-Identifier: Apache-2.0
"""The smallest cluster for the code 4+2: three machines with two hard disks each. Machine N has the storage nodes N and N + 3."""
import json
import os
import re
import shutil

from classes import Classes, allow_classes
from cluster import Cluster, read, wait_until, write

NODES = range(1, 7)


def machine(number):
    return 'm%d' % ((int(number) - 1) % 3 + 1)


class SixDisks(Cluster):
    def __init__(self, **options):
        allow_classes()
        super().__init__(storages=len(NODES), **options)
        write(self.conf, re.sub(r'\[storage\.(\d+)\]', lambda m: '%s\nzone=%s' % (m[0], machine(m[1])), read(self.conf)))
        self.classes = Classes(self.conf)
        self.disks = {n: self.data('storage-%d' % n) for n in NODES}

    def within(self, name):
        return ['env', 'TERCET_MACHINE=' + machine(name.split('-')[1])] if '-' in name else []

    def storage(self, n):
        return self.daemons['storage-%d' % n]

    def nodes(self):
        return {n['node']: n for n in json.loads(self.tercet('node', 'list', '--json').stdout)['nodes'] if n['state'] != 'replaced'}

    def await_state(self, numbers, state):
        wait_until('the nodes %s are %s' % (list(numbers), state),
                   lambda: set(numbers) <= {n for n, node in self.nodes().items() if node['state'] == state}, 60)

    def set_kinds(self, numbers):
        self.await_state(numbers, 'up')
        for n in numbers:
            self.tercet('node', 'kind', str(n), 'hdd')
        wait_until('the kinds', lambda: all(node.get('kind') == 'hdd' for node in self.nodes().values()), 60)

    def add_archive(self):
        self.set_kinds(NODES)
        self.wait_healthy()
        self.classes.add('archive', 4, 2, disks='hdd')

    def new_disk(self, n):
        shutil.rmtree(self.disks[n])
        os.mkdir(self.disks[n])

    def replace_disks(self, numbers):
        """Destroys all of them at once, and returns when their rebuild has begun."""
        old = {node['store'] for node in self.nodes().values()}
        for n in numbers:
            self.storage(n).kill()
        for n in numbers:
            self.new_disk(n)
            self.storage(n).start()
        for n in numbers:
            wait_until('the replacement of node %d' % n,
                       lambda: self.nodes()[n]['store'] not in old or self.tercet('node', 'replace', str(n), '--no-wait'), 120)
        self.set_kinds(numbers)
