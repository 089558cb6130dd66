#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Drills for restoring older metadata with the guide's commands, under a mount and a writer that stay up. The storage nodes
have lost their backups and their log, which test-drill-newest.py restores.

    test-drill-restore.py recover   "Recover only the metadata", from a server that was behind
    test-drill-restore.py load      "Restore a metadata dump", on reinstalled servers
"""
import json
import shlex
import sys

import suite
from cluster import read, wait_until, write
from drill import MOUNT, Drill, drop_log, guide_blocks

suite.declare('heavy', runs={'recover': '', 'load': ''})

PAGE = 'recover-metadata.md'


def in_mount(host, script, status=0):
    return host.sh('set -e; cd %s\n%s' % (MOUNT, script), status)


def status(host):
    return json.loads(host.attempt('tercet status --json 2>/dev/null')[1])


def numbered(n):
    """The guide's commands for server 1, as they are run on server @n."""
    return {'m1': 'm%d' % n, '1': str(n)}


def prepare(d):
    """Returns the writer, and a record of what it has fsynced so far."""
    d.make_files()
    d['m1'].sh('tercet mount m1 ' + MOUNT)
    in_mount(d['m1'], """mkdir work; echo first >work/file; sync work/file; tercet snapshot create work kept
        echo other | dd of=work/file conv=notrunc,fsync; tercet snapshot create work deleted-later
        echo third | dd of=work/file conv=notrunc,fsync""")
    in_mount(d['c1'], 'echo old >appended; echo old >overwritten; sync appended overwritten')
    in_mount(d['m1'], 'cat appended overwritten')  # This ends c1's write leases.
    writer = d.start_writer()
    record = d.dir + '/before'
    write(record, ''.join(line for line in read(writer.record).splitlines(True) if line.endswith('\n')))
    return writer, record


def change(d, writer):
    """The restored metadata knows nothing of this."""
    in_mount(d['c1'], 'echo new >>appended; echo new | dd of=overwritten conv=notrunc; echo new >created; sync created')
    assert in_mount(d['m1'], 'cat appended overwritten; tercet snapshot remove work deleted-later >/dev/null') == 'old\nnew\nnew\n'
    d['m1'].sh('umount ' + MOUNT)

    def nodes_have_the_map():
        s = status(d['m1'])
        leader = next((m['status'] for m in s['members'] if m['answers'] and m['status']['id'] == s['leader']), None)
        return leader and {node['map_epoch'] for node in leader['stores']} == {leader['map_epoch']}
    wait_until('the storage nodes know of the deletion', nodes_have_the_map, 120, 0.3)
    writer.continues()


def verify(d, writer, record):
    c1 = d['c1']
    said = d.accept_restore('m2')
    assert '/appended  (newer version: /lost+found/' in said and 'saved in lost+found' in said, said
    assert '/overwritten  (newer version: /lost+found/' in said, said
    d.wait_healthy('m2')
    wait_until('the mount has resumed', lambda: c1.attempt('touch %s/resumed && sync %s/resumed' % (MOUNT, MOUNT))[0] == 0, 120, 0.3)
    assert 'Input/output error' in in_mount(c1, 'LC_ALL=C sync appended', 1)
    assert in_mount(c1, 'sync appended overwritten; test ! -e created; cat appended overwritten') == 'old\nnew\n'
    assert in_mount(c1, 'ls work/.snapshots; cat work/.snapshots/kept/file work/file') == 'kept\nfirst\nthird\n'

    # The writer may get an error, but if it carries on, the file that it keeps open must have everything that it has fsynced.
    goal = read(writer.record).count('\n') + 4
    wait_until('the writer resumes or fails', lambda: writer.proc.poll() is not None or read(writer.record).count('\n') >= goal, 120)
    write(writer.record + '.stop', '')
    said = writer.proc.communicate(timeout=120)[0]
    if writer.proc.returncode == 0:
        assert MOUNT + '/writer0/open' not in d.wrong_files(writer.record)
    else:
        assert 'Errno' in said, said
    write(writer.record, read(record))

    d.start_writer()
    d.destroy('m2')
    d.verify()


def recover(d):
    heading = 'Recover only the metadata'
    writer, record = prepare(d)
    applied = max(m['status']['applied'] for m in status(d['m2'])['members'] if m['answers'])
    wait_until('m2 has caught up', lambda: status(d['m2'])['members'][1].get('status', {}).get('applied', 0) >= applied, 120, 0.3)
    d['m2'].sh('systemctl stop tercet-meta@2')
    change(d, writer)
    for n in 1, 3:
        d['m%d' % n].sh('systemctl stop tercet-meta@{0}; find /var/lib/tercet/meta-{0} -mindepth 1 -delete'.format(n))
    d['m2'].sh('systemctl start tercet-meta@2')

    said = d['m2'].sh('bash -ec ' + shlex.quote(guide_blocks(PAGE, heading)[0]), 1)
    assert 'ONLY metadata server' in said and 'To proceed' in said and 'wrong content' not in said, said
    for n in 1, 2, 3:
        d['m%d' % n].sh('systemctl stop tercet-storage@%d' % n)
        drop_log(d['m%d' % n].disks['/srv/disk1'], backups=True)
    assert 'no storage node responds' in d['m2'].sh('tercet meta recover --id=2 --yes-i-lose-data', 1)
    for n in 1, 2, 3:
        d['m%d' % n].sh('systemctl start tercet-storage@%d' % n)
    assert 'Recovery is complete' in d.guide(PAGE, heading, blocks=[1])
    for n in 1, 3:
        d.guide(PAGE, heading, blocks=[2], replace=numbered(n))
    verify(d, writer, record)


def load(d):
    heading, saved = 'Restore a metadata dump', d.dir + '/saved'
    writer, record = prepare(d)
    d['m1'].sh('mkdir ' + saved)
    d.guide('backup-and-recovery.md', 'Back up the metadata', blocks=[1], on='m1', replace={'/backup/meta-$(date +%F)': saved + '/dump'})
    change(d, writer)
    for name in 'm1', 'm2', 'm3':
        d[name].sh('cp -a /etc/tercet %s/%s' % (saved, name))
    disks = {name: d.destroy(name) for name in ('m1', 'm2', 'm3')}

    for name, disk in disks.items():
        drop_log(disk, backups=True)
        d.add(name, disk=disk).sh('cp -a %s/%s /etc/tercet; systemctl start tercet-meta@%s' % (saved, name, name[1]))
    assert 'no storage node responds' in d['m1'].sh('tercet meta load %s/dump' % saved, 1)
    for n in 1, 2, 3:
        d.guide(PAGE, heading, blocks=[0], replace=numbered(n))
    said = d.guide(PAGE, heading, blocks=[1], replace={'/backup/meta-2026-12-01': saved + '/dump'})
    assert 'snapshots in the dump were restored' in said, said
    verify(d, writer, record)


def main():
    with Drill() as d:
        {'recover': recover, 'load': load}[sys.argv[1]](d)


main()
