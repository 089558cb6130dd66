# SPDX-License-Identifier: Apache-2.0
"""The smallest cluster for the code 4+2: three machines with two hard disks each. Machine N has the storage nodes N and N + 3."""
import contextlib
import json
import os
import re
import shutil
import subprocess

import small_disks
from cluster import Cluster, read, wait_until, write

NODES = range(1, 7)
SSDS = range(7, 10)


def machine(number):
    return 'm%d' % ((int(number) - 1) % 3 + 1)


def set_zones(conf):
    write(conf, re.sub(r'\[storage\.(\d+)\]', lambda m: '%s\nzone=%s' % (m[0], machine(m[1])), read(conf)))


class SixDisks(Cluster):
    """With @disk_mib, each disk is a filesystem of that size. With @ssd_mib, machine N also has the SSD N + 6 for the class default."""

    def __init__(self, disk_mib=0, ssd_mib=0, **options):
        self.sizes = dict.fromkeys(NODES, disk_mib) | dict.fromkeys(SSDS if ssd_mib else (), ssd_mib)
        super().__init__(storages=len(self.sizes), **options)
        set_zones(self.conf)
        self.disks = {n: self.data('storage-%d' % n) for n in self.sizes}

    def __exit__(self, *failure):
        self.kill_all()
        for path in filter(os.path.ismount, self.disks.values()):
            subprocess.run(['umount', '-l', path], check=True)
        return super().__exit__(*failure)

    def start(self, format=True):
        for n in self.disks:
            self.new_disk(n)
        super().start(format)
        self.set_kinds(self.disks)
        self.wait_healthy()
        return self

    def must(self, *args, timeout=600):
        """Returns the output of a command that has to succeed."""
        result = self.tercet(*args, check=False, timeout=timeout)
        assert result.returncode == 0, (args, result.stdout)
        return result.stdout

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
        kinds = {n: 'ssd' if n in SSDS else 'hdd' for n in numbers}
        for n, kind in kinds.items():
            self.must('node', 'kind', str(n), kind)
        wait_until('the kinds', lambda: kinds.items() <= {(n, node.get('kind')) for n, node in self.nodes().items()}, 60)

    def add_archive(self, after='0'):
        self.must('class', 'add', 'archive', '--code=4+2', '--disks=hdd', '--after=' + after, '--yes')

    def migrate(self, directory):
        self.must('class', 'set', 'archive', directory, '--wait', timeout=3600)

    def peak_mib(self):
        """The most memory that any running storage node has used."""
        running = [self.storage(n).proc.pid for n in self.disks if self.storage(n).alive()]
        return max(int(read('/proc/%d/status' % pid).split('VmHWM:')[1].split()[0]) for pid in running) / 1024

    @contextlib.contextmanager
    def stopped(self, numbers, *others):
        """Kills these storage nodes and the @others, and starts them again after the block. Nothing is rebuilt meanwhile."""
        daemons = [*map(self.storage, numbers), *(self.daemons[name] for name in others)]
        for n in numbers:
            self.must('node', 'maintenance', str(n), 'on')
        for daemon in daemons:
            daemon.kill()
        self.await_state(numbers, 'down')
        yield
        for daemon in daemons:
            daemon.start()
        self.await_state(numbers, 'up')
        for n in numbers:
            self.must('node', 'maintenance', str(n), 'off')

    def new_disk(self, n):
        if os.path.ismount(self.disks[n]):
            subprocess.run(['umount', self.disks[n]], check=True)
        shutil.rmtree(self.disks[n])
        os.mkdir(self.disks[n])
        if self.sizes[n]:
            small_disks.mount(self.disks[n], self.sizes[n])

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
