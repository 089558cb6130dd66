#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Drills for the guide's procedures after the loss of a majority of the servers or disks.

    test-survivor.py servers | disks | five
"""
import json
import os
import sys

import suite
from cluster import read, wait_until, write
from drill import MOUNT, Drill

suite.declare('heavy', runs={'servers': '', 'disks': '', 'five': ''})

PAGE = 'recover-majority.md'
RECOVER = 'Recover from the loss of a majority'
CONFIRM = 'tercet recover --lost=2,3 --yes-i-lose-data'
REPORT = '/var/lib/tercet/recovery.json'
OLD, NEW = 'seen-by-all-nodes', 'missed-by-node-01'


def refused(host, command, why):
    status, said = host.attempt(command)
    assert status == 1 and why in said, (command, status, said)


def listed(report):
    return {MOUNT + f['path']: f['reason'] for f in report['files']}


def chunks_of(disk):
    """Maps each chunk to the size of its file. Replaying the journal can give a chunk a new file, whose name has another suffix."""
    paths = [os.path.join(top, name) for top, _, names in os.walk(disk + '/data') for name in names if name != 'probe']
    return {os.path.splitext(path)[0]: os.path.getsize(path) for path in sorted(paths, key=os.path.getsize)}


def miss_a_write(d):
    """The storage node of m1 is stopped while a file is rewritten, and stays stopped."""
    d['c1'].sh('echo {1} >{0}/missed; sync {0}/missed'.format(MOUNT, OLD))
    wait_until('the write is on every replica', lambda: d['m1'].attempt('grep -rqs %s /srv/disk1' % OLD)[0] == 0, 60)
    d['m1'].sh('systemctl stop tercet-storage@1')
    d['c1'].sh('echo %s | dd of=%s/missed conv=notrunc,fsync' % (NEW, MOUNT))


def check_damage(d, report, writer, on):
    """Every file that lost an acknowledged write is listed, and every file can be read."""
    files = listed(report)
    wrong = {**d.wrong_files(writer.record, on), **d.wrong_files(d.checksums, on)}
    assert set(wrong) <= set(files) and set(wrong.values()) <= {'differs'}, (wrong, files)
    assert not d.wrong_files(d.checksums, on)
    assert MOUNT + '/writer0/open' in files and MOUNT + '/missed' in files, files
    assert d[on].sh('cat %s/missed' % MOUNT) == OLD + '\n'
    assert not any(path.endswith('/file0') for path in files), 'an empty file has nothing to lose'


def record_all(d, on):
    """From here on, the files must keep the content that they have now."""
    with open(d.checksums, 'w', encoding='ascii') as f:
        f.write(d[on].sh('find %s -type f | while read f; do echo $f $(stat -c %%s $f) $(sha256sum <$f | cut -c-64); done' % MOUNT))
    for writer in d.writers:
        write(writer.record, read(d.checksums))


def interrupted_recovery(m1):
    """The command fails between writing the metadata server's log and starting it again."""
    m1.sh('mkdir /run/fail; printf \'#!/bin/sh\\n[ $2 != enable ] && exec /usr/sbin/systemctl "$@"\\n\' >/run/fail/systemctl; '
          'chmod +x /run/fail/systemctl')
    refused(m1, 'PATH=/run/fail:$PATH ' + CONFIRM, 'run this command again')
    assert not json.loads(m1.sh('cat ' + REPORT))['complete']


def lost_servers_return(d):
    """Both lost servers and the client that knows only the old cluster start at once."""
    before = {name: chunks_of(d[name].disks['/srv/disk1']) for name in ('m2', 'm3')}
    for name in ('m2', 'm3', 'c1'):
        d[name].boot()
    d['c1'].sh('mount ' + MOUNT)
    assert d['c1'].sh('cat %s/missed' % MOUNT) == 'rewritten\n'
    d['c1'].sh('echo late >{0}/late; sync {0}/late'.format(MOUNT))
    for name in before:
        for unit in ('meta', 'storage'):
            wait_until('the %s daemon of %s exits' % (unit, name),
                       lambda: d[name].attempt('systemctl is-active tercet-%s@%s' % (unit, name[1]))[0] != 0, 120, 0.5)
        assert 'was abandoned' in d[name].attempt('systemctl start tercet-meta@' + name[1])[1]
        after = chunks_of(d[name].disks['/srv/disk1'])
        assert before[name] and all(after.get(chunk, -1) >= size for chunk, size in before[name].items()), (before[name], after)
        d[name].sh('grep -rqs %s /srv/disk1' % NEW)
    assert d['c2'].sh('cat %s/late' % MOUNT) == 'late\n'


def servers():
    with Drill(clients=2) as d:
        m1 = d['m1']
        d.make_files()
        writer = d.start_writer()
        assert 'Nothing to recover' in m1.sh('tercet recover')
        refused(m1, CONFIRM, 'still responds')
        miss_a_write(d)
        writer.continues()
        d['m2'].end()
        m1.sh('tercet key add marker')  # this needs m1, which thus has every entry that is committed from here on
        d['m3'].end()
        d['c1'].end()
        m1.sh('systemctl start tercet-storage@1')

        wait_until('m1 has no leader', lambda: 'The recovery will' in m1.attempt('tercet recover')[1], 120, 0.5)
        plan = d.guide(PAGE, RECOVER, [0])
        assert CONFIRM in plan and '/writer0/open' in plan and '/missed' in plan, plan
        refused(m1, 'tercet recover --lost=2 --yes-i-lose-data', 'storage node 3')
        m1.sh('! test -e ' + REPORT)
        interrupted_recovery(m1)
        said = d.guide(PAGE, RECOVER, [1])
        report = json.loads(m1.sh('cat ' + REPORT))
        assert report['complete'] and report['metadata']['known_until'] in said and '/missed' in said, (report, said)
        check_damage(d, report, writer, 'c2')
        assert m1.attempt('tercet status')[0] == 1

        m1.sh('sed -i \'s/"complete": true/"complete": false/\' ' + REPORT)  # as if the command had died just before its last step
        assert json.loads(m1.sh(CONFIRM + ' --json')) == report
        assert 'Nothing to recover' in m1.sh(CONFIRM)

        d.add('m4', key=True)
        d.add('m5', key=True)
        d.guide(PAGE, RECOVER, [2], replace={'m4 and m5': 'm4'})
        d['c2'].sh('cd %s; echo rewritten >missed; echo more >>writer0/open; sync missed writer0/open' % MOUNT)
        d.guide(PAGE, RECOVER, [2], replace={'m4 and m5': 'm5'})
        d.accept_restore('m1')
        d.wait_healthy('m1')
        record_all(d, 'c2')
        lost_servers_return(d)

        d.wait_healthy('m1')
        d.start_writer('c2')
        d.verify('c1')
        d.destroy('m1')
        assert not d.wrong_files(d.checksums, 'c1') and not d.wrong_files(d.writers[1].record, 'c1')


def called_off_recovery(d):
    """The command fails before it changes anything, and then the other metadata servers are brought back."""
    m1 = d['m1']
    for name in ('m2', 'm3'):
        d[name].sh('systemctl stop tercet-meta@' + name[1])
    m1.sh('mkdir /run/fail; ln -s /bin/false /run/fail/systemctl')
    wait_until('the report is saved',
               lambda: m1.attempt('PATH=/run/fail:$PATH tercet recover --yes-i-lose-data; test -e ' + REPORT)[0] == 0, 120, 0.5)
    for name in ('m2', 'm3'):
        d[name].sh('systemctl start tercet-meta@' + name[1])
    d.wait_healthy('m1')
    said = m1.sh('tercet recover')
    assert 'Nothing to recover' in said, said


def second_failure(d):
    """The last recovery died just before its last step. Its report must not pass for the recovery from the next failure."""
    m1 = d['m1']
    m1.sh('sed -i \'s/"complete": true/"complete": false/\' ' + REPORT)
    for name in ('m2', 'm3'):
        d[name].sh('systemctl stop tercet-storage@' + name[1])
    said = m1.sh('tercet recover')
    assert CONFIRM in said and 'has been recovered' not in said, said
    for name in ('m2', 'm3'):
        d[name].sh('systemctl start tercet-storage@' + name[1])
    d.wait_healthy('m1')


def disks():
    """The metadata cluster keeps its quorum, and the client stays up."""
    with Drill() as d:
        called_off_recovery(d)
        d.make_files()
        d['c1'].sh('cd %s/files; seq 1500 | xargs mkdir; sync .' % MOUNT)  # so that the scan for files at risk takes several pages
        writer = d.start_writer()
        miss_a_write(d)
        writer.continues()
        for name in ('m2', 'm3'):
            d[name].sh('systemctl stop tercet-storage@' + name[1])
            d[name].mount_disk()
        d['m1'].sh('systemctl start tercet-storage@1')
        report = json.loads(d['m1'].sh('tercet recover --json'))
        assert report['metadata'] is None and report['command'] == CONFIRM and not report['complete'], report
        d.guide(PAGE, 'Two replicas are lost')
        d.wait_healthy('m1')
        write(writer.record + '.stop', '')
        writer.proc.communicate(timeout=120)  # it may have been told of an error when its session ended
        d['c1'].sh('umount {0}; mount {0}'.format(MOUNT))
        check_damage(d, json.loads(d['m1'].sh('cat ' + REPORT)), writer, 'c1')
        record_all(d, 'c1')
        second_failure(d)
        d.start_writer()
        d.destroy('m1')
        d.verify()


class FiveServers(Drill):
    def set_up(self, *_):
        m1 = self.add('m1')
        m1.sh('echo pg_count = 32 >/run/cluster-settings')
        self.guide('capacity.md', 'Tolerate two failures', [0])
        self.key = m1.sh('cat /etc/tercet/key')
        for name in ('m2', 'm3', 'm4', 'm5'):
            self.add(name, key=True)
        self.guide('capacity.md', 'Tolerate two failures', [1])
        self.add('c1').take_key(m1.sh('tercet key add c1 2>/dev/null'))
        self['c1'].sh('tercet mount m1 ' + MOUNT)


def five():
    with FiveServers() as d:
        d.wait_healthy('m1')
        d.make_files()
        writer = d.start_writer()
        d.destroy('m1')  # it leads, unless there has been an election
        d.destroy('m2')
        writer.continues()
        d.make_files('more')
        d['c1'].sh('tercet snapshot create {0}/files before && mv {0}/files/dir0 {0}/moved && mv {0}/moved {0}/files/dir0'.format(MOUNT))
        d['c1'].sh('diff -r {0}/files/dir1 {0}/files/.snapshots/before/dir1'.format(MOUNT))
        assert 'Nothing to recover' in d['m3'].sh('tercet recover')
        d.verify()

        # A third loss leaves two servers that do not form a majority.
        d.destroy('m3')
        answers = {name: d[name].attempt('tercet recover')[1] for name in ('m4', 'm5')}
        best = next(name for name, said in answers.items() if 'would be abandoned, but still responds' in said)
        other = 'm5' if best == 'm4' else 'm4'
        d[other].sh('systemctl stop tercet-meta@' + other[1])
        d[best].sh('tercet recover --lost=1,2,3 --yes-i-lose-data')
        d.verify()


if __name__ == '__main__':
    sys.exit({'servers': servers, 'disks': disks, 'five': five}[sys.argv[1]]())
