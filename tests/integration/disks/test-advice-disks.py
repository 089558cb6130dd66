#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Follows the advice for a metadata server whose disk is frozen or whose database is corrupt, and for disks that are half full."""
import contextlib
import glob
import json
import os
import subprocess

import suite
from advice import attempt, cures, problems
from cluster import Cluster, isolate_mounts, need_fuse, read, sh, skip, wait_until, write
from six_disks import SixDisks

suite.declare()


class OwnDisk(Cluster):
    """Metadata server 2 has a filesystem of its own, which can be frozen."""

    def prepare(self):
        self.disk = self.data('meta-2')
        sh('mkdir -p {0}; mkfs.ext4 -q -b 4096 {1}/image 2G'.format(self.disk, self.dir))
        if subprocess.run(['mount', '-o', 'loop,noinit_itable', self.dir + '/image', self.disk]).returncode:
            skip('cannot mount ext4 on a loop device', machine=True)
        os.rmdir(self.disk + '/lost+found')

    def freeze(self, option):
        assert os.path.ismount(self.disk)
        subprocess.run(['fsfreeze', option, self.disk], stderr=subprocess.DEVNULL, check=option == '--freeze')

    def __exit__(self, *failure):
        self.freeze('--unfreeze')
        self.kill_all()
        sh('umount -l ' + self.disk)
        return super().__exit__(*failure)


@suite.case
def frozen(c, path):
    def follow(advice):
        advice.says('frozen')
        for other in '1', '3':
            assert c.tercet('ok-to-stop', 'meta.' + other, '--timeout=1s', check=False).returncode == 1
        c.freeze('--unfreeze')

    for leader in '1', '2':
        wait_until('the leader', lambda n=leader: c.tercet('meta', 'transfer', n, check=False) and c.leader() == 'meta-' + n, 60)
        c.freeze('--freeze')
        write(path + '/' + leader, 'written meanwhile')
        cures('server_disk_hung', c, follow, 2)
        c.wait_healthy()


def scrub_finds_corruption(c, options):
    """A compaction may discard the corrupt bytes, or find them first. In the latter case, the scrub must still show the quarantine."""
    c.tercet('meta', 'checkpoint')
    for table in glob.glob(c.disk + '/kv-*/*.sst'):
        with contextlib.suppress(FileNotFoundError), open(table, 'r+b') as f:
            os.pwrite(f.fileno(), b'XXXXXXXX', 20)
    done = c.tercet('scrub', *options, check=False, timeout=180)
    if not glob.glob(c.disk + '/aside-*'):
        return False
    assert done.returncode == 0, done  # No corruption remains.
    if options:
        members = json.loads(done.stdout)['members']
        assert [m['aside'] for m in members] == [0, 1, 0], members
        found = [m['found'] for m in members] == [0, 1, 0]
    else:
        assert '`tercet clean member 2`' in done.stdout, done.stdout
        found = 'metadata server 2: idle; 1 corrupt file found' in done.stdout
    c.wait_healthy()
    cures('server_quarantine', c, subject=2)
    assert not glob.glob(c.disk + '/aside-*')
    return found


@suite.case
def corrupt_database(c, path):
    write(path + '/file', 'kept')
    for options in [], ['--json']:
        assert any(scrub_finds_corruption(c, options) for _ in range(10)), 'the scrub never counted the corruption'
    assert read(c.mount('second').path + '/file') == 'kept'


@suite.case
def half_full():
    def follow(advice):
        assert '4+2' in advice.run() and problems(c, 'classes_suggested')
        got, said = attempt(c, advice.commands[1])
        assert got == 0, said
    with SixDisks(disk_mib=128, metas=1, cluster_conf='pg_count=16') as c:
        top = c.start().mount().path
        while c.status_of('meta-1')['capacity']['percent_full'] < 50:
            write('%s/%d' % (top, len(os.listdir(top))), os.urandom(4 << 20))
            c.wait_healthy()
        cures('classes_suggested', c, follow)


def main():
    need_fuse()
    isolate_mounts()
    with OwnDisk(cluster_conf='pg_count=16') as c:
        path = c.start().mount().path
        c.wait_healthy()
        frozen(c, path)
        corrupt_database(c, path)
    half_full()


main()
