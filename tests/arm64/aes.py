# SPDX-License-Identifier: Apache-2.0
"""Runs the amd64 programs on emulated CPUs with and without AES instructions. QEMU has no arm64 CPU without them."""
import functools, os

from cluster import Cluster, read, wait_until, write
from machines import Lan
from mixed import AES_WARNING, RAFT, SETTINGS

EMULATOR = 'qemu-x86_64-static'
WITHOUT_AES, WITH_AES = 'qemu64', 'Westmere'


class EmulatedCluster(Cluster):
    def __init__(self, cpu, keys):
        self.cpu = cpu
        super().__init__(metas=1, storages=1, cluster_conf=SETTINGS + '\nn=1\nw=1\nr=1', extra_conf=RAFT, keys=keys)

    def within(self, name):
        return [EMULATOR, '-cpu', self.cpu]


def daemons(cpu, keys, warnings):
    """Encryption must also work without the instructions."""
    with EmulatedCluster(cpu, keys) as c:
        c.format_options = ('--plaintext',)
        c.start().wait_healthy()
        first, second, text = c.mount('first'), c.mount('second'), os.urandom(100000).hex()
        write(first.path + '/file', text)
        assert read(second.path + '/file') == text
        for daemon in first, *c.daemons.values():
            assert read(daemon.log).count(AES_WARNING) == warnings, '%s:\n%s' % (daemon.name, read(daemon.log))


def commands(cpu, keys, warnings):
    with Lan(2) as lan:
        first, second = lan.machines

        def check(machine, arguments):
            output = machine.sh('%s -cpu %s /usr/sbin/tercet %s' % (EMULATOR, cpu, arguments), timeout=300)
            assert output.count(AES_WARNING) == warnings, 'tercet %s:\n%s' % (arguments, output)

        check(first, 'init /srv/disk1 --replicas=1 --address=%s %s' % (first.address, '' if keys else '--plaintext'))
        wait_until('the cluster', lambda: first.sh('tercet node list'))
        if keys:
            second.take_key(first.sh('cat /etc/tercet/key'))
        check(second, 'mount m1 /mnt/tercet --dry-run')
        check(second, 'join m1 /srv/disk1 --dry-run')


def run(report):
    for name, *case in (('a warning without AES instructions', WITHOUT_AES, True, 1),
                        ('no warning with AES instructions', WITH_AES, True, 0),
                        ('no warning without encryption', WITHOUT_AES, False, 0)):
        for programs in daemons, commands:
            report.check('aes: %s: %s' % (programs.__name__, name), functools.partial(programs, *case))
