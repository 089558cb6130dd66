#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests a rolling upgrade from the first release, daemon by daemon, under a program that must never see an error.

Usage, the trash, quotas and snapshots must be refused with an explanation while a metadata server is old, and snapshots also while a
storage node is old. Afterwards all of them must work on the files from before the upgrade.
"""
import errno, json, os, shutil, subprocess, sys, time

import suite
from cluster import BUILD, Cluster, Mount, Writer, fails_with, need_fuse, program, wait_until, write
from released import FIRST, describe, differ, make_files, need_release, with_programs_of

suite.declare('ram')


def tercet(c: Cluster, *args: str) -> subprocess.CompletedProcess[str]:
    """The trash is asked through a mount, and takes no configuration."""
    if args[0] != 'trash':
        return c.tercet(*args, check=False)
    return subprocess.run([program('tercet'), *args], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=60)


def upgrade(c: Cluster, name: str, writer: Writer) -> None:
    c.daemons[name].stop()
    with_programs_of(c.daemons[name], BUILD)
    c.daemons[name].start()
    writer.goes_on()
    c.wait_healthy()


def refused(c: Cluster, words: str, *args: str) -> None:
    def says_so() -> bool:
        if os.path.dirname(c.daemons[c.leader()].args[0]) != os.path.join(BUILD, 'tools'):  # it knows none of these requests
            c.tercet('meta', 'transfer', check=False)
            return False
        p = tercet(c, *args)
        assert p.returncode == 1, (args, p.stdout)
        return words in p.stdout
    wait_until('%s: %s' % (' '.join(args), words), says_so, 60, 0.2)


def works(c: Cluster, *args: str) -> None:
    wait_until(' '.join(args), lambda: tercet(c, *args).returncode == 0, 60, 0.2)


def no_snapshots(c: Cluster, top: str, who: str) -> None:
    refused(c, who + ' runs an older version', 'snapshot', 'create', top, 'first')
    refused(c, who + ' runs an older version', 'snapshot', 'schedule', top, 'daily=1')


def all_work(c: Cluster, m: Mount, top: str) -> None:
    before = describe(top)
    works(c, 'snapshot', 'create', top, 'first')
    works(c, 'trash', 'keep', m.path, '1d')
    with open(top + '/a/size 70000', 'r+b') as f:
        f.write(b'later')
        os.fsync(f.fileno())
    there = c.mount('other').path + '/files'
    changed = describe(there)
    wait_until('age', lambda: time.time() > os.stat(top + '/a').st_ctime + 1.1)  # the trash keeps no younger file without data
    shutil.rmtree(top + '/a')
    works(c, 'trash', 'restore', top + '/a')
    differ(changed, describe(there))
    differ(before, describe(there + '/.snapshots/first'))

    def counted() -> int:
        said = json.loads(c.tercet('usage', '--json', top).stdout)[0]
        return 0 if said['counting'] else said['bytes']
    used = wait_until('usage', counted, 60, 0.2)
    assert used == sum(d.get('size', 0) for name, d in before.items() if name != 'a/b/hard link'), used
    works(c, 'quota', 'set', top, '--bytes=%d' % (used + 4))
    write(top + '/last', 'four')
    assert fails_with(errno.EDQUOT, write, top + '/more', '1'), 'the quota was passed'


def main() -> int:
    need_fuse()
    build = need_release(FIRST)
    with Cluster(keys=False) as c:
        m = Mount(c, os.path.join(c.dir, 'mnt'))
        c.mounts.append(m)
        for d in (*c.daemons.values(), m):
            with_programs_of(d, build)
        c.start()
        top = m.mount().path + '/files'
        make_files(top)
        m.umount()  # the released mount may show a time of its own writes that is a little before the committed one
        m.mount()
        before = describe(top)
        m.umount()
        with_programs_of(m, BUILD)
        os.mkdir(m.mount().path + '/w')
        writer = Writer(m.path + '/w', 0.02)
        writer.start()
        for name in ('meta-2', 'storage-2', 'meta-3', 'storage-3'):
            upgrade(c, name, writer)
        refused(c, 'server runs an older version', 'usage', top)
        refused(c, 'server runs an older version', 'quota', 'set', top, '--bytes=1G')
        refused(c, 'server runs a version that has no trash', 'trash', 'keep', top, '1d')
        no_snapshots(c, top, 'storage node 1')
        upgrade(c, 'storage-1', writer)
        no_snapshots(c, top, 'metadata server 1')
        upgrade(c, 'meta-1', writer)
        writer.end()
        differ(before, describe(top))
        all_work(c, m, top)
    print('ok')
    return 0


if __name__ == '__main__':
    sys.exit(main())
