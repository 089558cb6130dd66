#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Runs the commands of the README and the installation guide, extracted from the Markdown itself.

    test-docs.py readme | installing

Every ```sh block of a page is either executed or listed in NOT_RUN. A block that begins with "# On m2 and m3" runs on those
machines, one after the other; any other block runs in a checkout. The machines are namespaces (machines.py, systemd_machines.py).
"""
import re
import shlex
import sys

import suite
from systemd_machines import BootedLan
from cluster import BUILD, need_fuse
from machines import PATH, Lan, WithSsh
from manual import SOURCE, sections

suite.declare(runs={'readme': '', 'installing': 'heavy'})

HOSTS = ('m1', 'm2', 'm3', 'c1')

# The first commands of the blocks that need a package mirror, a block device or a container runtime.
# test-package.py, test-manifests.py and tools/test-release cover the packages and containers in other ways.
NOT_RUN = ('gpg --dearmor ', 'tools/install-deps', 'mkfs.ext4 ', 'cd packaging/container')


def run(machine, block, prelude=''):
    # A cluster that has just been started becomes healthy a moment later.
    script = re.sub(r'(?m)^(\S*tercet status\b.*)$', r'until \1\ndo sleep 0.5; done', block)
    return machine.sh('bash -exo pipefail -c ' + shlex.quote(PATH + prelude + script), timeout=180)


def install(kind, blocks):
    """Follows one installation on fresh machines, and checks that it leads to a replicated cluster that requires keys."""
    with kind(len(HOSTS)) as lan:
        machines = dict(zip(HOSTS, lan.machines))
        machines['m1'].sh(PATH + 'setsid test-sshd >/dev/null 2>&1')
        for block in blocks:
            hosts = re.match(r'# On (.*)', block)
            assert hosts, 'this block does not say where it runs:\n' + block
            for host in re.split(', | and ', hosts.group(1)):
                run(machines[host], block)
        client = machines['c1']
        assert 'fuse.tercet' in client.sh('findmnt /mnt/tercet')
        run(client, 'echo synced >/mnt/tercet/check; sync /mnt/tercet/check; tercet status')
        assert 'this cluster requires a key' in client.sh('tercet status --servers=m1 --key=none', 1)
        machines['m1'].end()
        assert client.sh('umount /mnt/tercet; mount /mnt/tercet; cat /mnt/tercet/check').endswith('synced\n')


class PlainLan(WithSsh, Lan):
    pass


class SystemdLan(WithSsh, BootedLan):
    pass


def quickstart(blocks):
    with Lan(1) as lan:
        prelude = 'export HOME=/srv/home TERCET_BUILD=%s\ncd /srv/checkout\n' % shlex.quote(BUILD)
        links = 'ln -s {0}/tools .; cp -a {0}/docs .; ln -s {1} build'.format(shlex.quote(SOURCE), shlex.quote(BUILD))
        lan.machines[0].sh('mkdir /srv/home /srv/checkout; cd /srv/checkout; ' + links)
        for block in blocks:
            run(lan.machines[0], block.replace('./tools/test ', './tools/test --help '), prelude)  # it would run this test again
        assert lan.machines[0].sh('ls /srv/home/tercet/mnt') == ''


def main():
    need_fuse()
    if sys.argv[1] == 'readme':
        page = sections('README.md', omit=NOT_RUN)
        quickstart(page.pop('Tercet') + page.pop('How it works'))
        del page['Install the software']  # tools/test-release runs it.
        install(PlainLan, page.pop('Create the cluster'))
    else:
        page = sections('docs/guide/installing.md', omit=NOT_RUN)
        install(SystemdLan, page.pop('Create a cluster'))
        install(SystemdLan, page.pop('Create a cluster manually'))
    assert not page, 'these sections have commands that were not run: %s' % ', '.join(page)


main()
