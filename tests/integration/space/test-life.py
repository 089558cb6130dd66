#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests a cluster on small ext4 disks of unequal size as it grows, fills up and loses a disk, with the commands of docs/guide/capacity.md.

It grows from one server to three, and an ordinary user fills it. After a restart of the full cluster, and again after the loss of a
disk, the operator does only what `tercet status` suggests.
"""
import json
import re
import subprocess
import sys

import suite
from cluster import is_ongoing, read, sh, skip, wait_until, write
from drill import MOUNT, Drill, python

suite.declare('heavy long')

PAGE = 'capacity.md'
MIB = 1 << 20
FILES_PER_MIB = 4  # Small disks need small chunks for an even spread.
# Writes up to COUNT files as the user nobody, until ENOSPC, and prints those that it has synced in the format of Drill.checksums.
FILL = '''
import errno, hashlib, os, sys, time
os.setuid(65534)
for _ in range(int(sys.argv[2])):
    data, path = os.urandom(int(sys.argv[3])), '%s/%d' % (sys.argv[1], time.time_ns())
    try:
        with open(path, 'wb') as f:
            f.write(data)
            f.flush()
            os.fsync(f.fileno())
    except OSError as e:
        sys.exit(0 if e.errno == errno.ENOSPC else e)
    print(path, len(data), hashlib.sha256(data).hexdigest())
'''


class Life(Drill):
    def ext4(self, mib):
        top = self.new_disk('%dM' % (mib + 8))
        sh('cd %s && mkdir fs && truncate -s %dM image && mkfs.ext4 -q -m 0 -T default image' % (top, mib))
        if subprocess.run(['mount', '-o', 'loop', top + '/image', top + '/fs']).returncode != 0:
            skip('the kernel cannot mount ext4 from a loop device', machine=True)
        return top + '/fs'

    def set_up(self, *_):
        m1 = self.add('m1', disk=self.ext4(300))
        m1.sh('echo pg_count = 128 >/run/cluster-settings')
        self.guide(PAGE, 'Start with one server')
        self.key = m1.sh('cat /etc/tercet/key')
        for name in 'c1', 'c2':
            self.add(name, key=True).sh('tercet mount m1 ' + MOUNT)
        self['c1'].sh('mkdir -m 1777 %s/data' % MOUNT)
        write(self.checksums, '')

    def fill_with(self, mib):
        """Returns the MiB that were written."""
        lines = self['c1'].sh(python(FILL, MOUNT + '/data', int(mib * FILES_PER_MIB), MIB // FILES_PER_MIB))
        write(self.checksums, read(self.checksums) + lines)
        return lines.count('\n') / FILES_PER_MIB

    def delete(self, advice):
        mib = float(re.search(r'delete at least ([\d.]+) MiB', advice)[1])
        lines, count = read(self.checksums).splitlines(keepends=True), int(mib * FILES_PER_MIB) + 1
        self['c1'].sh('rm ' + ' '.join(line.split()[0] for line in lines[:count]))
        assert 'tercet trash empty' in advice, advice
        self['c1'].sh('tercet trash empty ' + MOUNT)
        write(self.checksums, ''.join(lines[count:]))

    def problems(self):
        return json.loads(self['m1'].attempt('tercet status --json')[1])['problems']

    def advice(self, pattern):
        """Waits for a problem that matches, and returns its suggested action."""
        problem = wait_until(pattern, lambda: next((p for p in self.problems() if re.search(pattern, p['what'])), None), 120, 0.5)
        print('%(what)s: %(cure)s' % problem, flush=True)
        return problem['cure']

    def is_well(self):
        """An uneven spread can leave a small disk above the warning level, for which status has one more suggestion."""
        def settled():
            problems = [p for p in self.problems() if is_ongoing(p)]
            status = self.status('m1')
            return not problems or (status['placement']['idle'] and not status['pgs']['degraded'] and 'excess' in status['capacity'])
        wait_until('the cluster settles', settled, 120, 0.5)
        for problem in self.problems():
            if 'delete at least' in problem['cure']:
                self.delete(problem['cure'])
        wait_until('a healthy cluster', lambda: not any(map(is_ongoing, self.problems())), 120, 0.5)
        status = self.status('m1')
        assert not status['pgs']['degraded'], status['pgs']
        for zone in {node['zone'] for node in status['stores']}:
            chunks = sum(node['chunks'] for node in status['stores'] if node['zone'] == zone)
            assert chunks >= read(self.checksums).count('\n'), (zone, chunks)
        assert self.fill_with(8) == 8


def disks_in(advice):
    return {'m' + server: int(float(mib)) + 1 for mib, server in re.findall(r'([\d.]+) MiB to 10\.202\.0\.(\d)', advice)}


@suite.step
def grow(d):
    assert d.fill_with(10) == 10
    for name in 'm2', 'm3':
        d.add(name, disk=d.ext4(360), key=True)
    d.guide(PAGE, 'Change the replication factor')
    d.is_well()
    said = d.guide(PAGE, 'See how much fits')
    assert 'HEALTHY' in said and 'stranded' in said, said
    assert 'm1' in disks_in(d.advice('stranded'))
    assert 'would be rebuilt' not in d['c1'].sh('tercet explain ' + read(d.checksums).split()[0])


@suite.step
def fill_up(d):
    promised = int(d['c2'].sh('df -m --output=avail ' + MOUNT).split()[-1])
    before = d.status('m1')['stores'][0]['used']
    d.fill_with(0.88 * promised)
    d.advice('the cluster is .* full')
    assert d.status('m1')['pgs']['full'] == 0
    d.fill_with(0.12 * promised + 20)
    d.advice('placement groups are degraded')
    d['c2'].sh('fallocate -l 4M {0}/allocated && rm {0}/allocated'.format(MOUNT))
    assert d.fill_with(400) < 400
    fitted = (d.status('m1')['stores'][0]['used'] - before) / MIB
    print('df promised %d MiB, and %d MiB fitted with three replicas' % (promised, fitted), flush=True)
    assert abs(promised / fitted - 1) <= 0.1


@suite.step
def add_disks(d):
    for name in 'm1', 'm2', 'm3':
        d[name].sh('systemctl restart $(ls /etc/test-units)')
    d.advice('the disk of storage node 3 .* full')
    for name, mib in disks_in(d.advice('the cluster is .* full')).items():
        d[name].mount_disk(d.ext4(mib), '/srv/disk2')
        d.guide(PAGE, 'When the cluster fills up', replace={'m1': name})
    d.is_well()


@suite.step
def lose_disk(d):
    """The other disk of that server is too small for the rebuild."""
    lost = max(node['node'] for node in d.status('m1')['stores'] if node['zone'] == d['m1'].address)
    d['m1'].sh('systemctl stop tercet-storage@%d' % lost)
    d.advice('the disk of storage node 1 .* full')
    d.delete(d.advice('the cluster is .* full'))
    wait_until('the rebuild completes', lambda: not d.status('m1')['pgs']['moving'], 120, 0.5)
    assert 'mount a new one, and run `tercet node replace %d DIR`' % lost in d.advice('storage node %d .* is down' % lost)
    d['m1'].mount_disk(d.ext4(500), '/srv/disk2')
    d['m1'].sh('tercet node replace %d /srv/disk2' % lost)
    d.is_well()


@suite.step
def retire_disk(d):
    d.guide(PAGE, 'Retire a small disk')
    d.is_well()
    d.destroy('m2')
    d.verify(on='c2')


def main():
    with Life() as d:
        for step in suite.chosen(grow, fill_up, add_disks, lose_disk, retire_disk):
            try:
                step(d)
            except BaseException:
                print(d['m1'].attempt('tercet status; tercet node list')[1], file=sys.stderr)
                raise
            print(step.__name__ + ': ok', flush=True)
    return 0


if __name__ == '__main__':
    sys.exit(main())
