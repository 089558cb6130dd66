#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Two of three machines are abandoned, and their disks return. The test follows the commands that Tercet prints, in a cluster with keys."""
import json
import os
import re
import shlex
import shutil
import subprocess
from pathlib import Path

import suite
from cluster import need_fuse, program, read, wait_until, write
from six_disks import SixDisks

suite.declare('ram')

MIB = 1 << 20
ARCHIVE, OLD, NEW = os.urandom(9 * MIB), os.urandom(MIB + 100), os.urandom(8192 + 100)
LOST = 2, 3, 5, 6


def put(path, data, offset=0):
    fd = os.open(path, os.O_WRONLY | os.O_CREAT, 0o644)
    os.pwrite(fd, data, offset)
    os.fsync(fd)
    os.close(fd)


def run(c, command, status):
    """Runs a tercet-storage command line, and returns its output."""
    words = shlex.split(command)
    assert words[0] == 'tercet-storage', command
    done = subprocess.run([program(words[0]), *words[1:]], env={**os.environ, 'TERCET_CONFIG': c.conf}, stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, text=True, timeout=180)
    assert done.returncode == status, (command, done.returncode, done.stdout)
    return done.stdout


def advised(text, directory):
    return re.search(r'`(tercet-storage --rescue=DIR)`', text)[1].replace('DIR', directory)


def damaged(c):
    return [f['path'] for f in json.loads(c.tercet('damaged', '--json', check=False).stdout)['files']]


def fragments(directory):
    return {path.name: path.read_bytes() for path in Path(directory, 'data').rglob('s*') if path.is_file()}


def lose_two_machines(c):
    """The survivor misses the last write to /notes. Returns the report of the recovery."""
    mount = c.mount()
    os.mkdir(mount.path + '/archive')
    put(mount.path + '/archive/a', ARCHIVE)
    put(mount.path + '/notes', OLD)
    c.add_archive()
    c.migrate(mount.path + '/archive')
    wait_until('the stubs', lambda: all(r['stubs'] == r['blocks'] for chunk in json.loads(
        c.tercet('locate', '--json', mount.path + '/archive/a').stdout)['chunks'] for r in chunk['replicas']), 90)
    for n in 1, 4:
        c.must('node', 'maintenance', str(n), 'on')
        c.storage(n).kill()
    put(mount.path + '/notes', NEW, MIB)
    mount.umount()
    for n in LOST:
        c.storage(n).kill()
    for n in 1, 4:
        c.storage(n).start()
    c.await_state(LOST, 'down')
    c.await_state((1, 4), 'up')
    for n in 1, 4:
        c.must('node', 'maintenance', str(n), 'off')
    assert 'still counts on this directory' in run(c, 'tercet-storage --rescue=' + c.disks[2], 1)
    return c.must('recover', '--id=1', '--no-systemd', '--state=' + c.dir, '--lost=2,3,5,6', '--yes-i-lose-data')


def refusals(c):
    empty = os.path.join(c.dir, 'empty')
    os.mkdir(empty)
    assert 'is not the data directory of a storage node' in run(c, 'tercet-storage --rescue=' + empty, 1) and not os.listdir(empty)
    assert 'in use' in run(c, 'tercet-storage --rescue=' + c.disks[1], 1)
    assert 'name a new directory' in run(c, 'tercet-storage --rescue=%s --save=%s' % (c.disks[2], c.dir), 1)
    run(c, 'tercet-storage --id=2 --rescue=' + c.disks[2], 2)
    run(c, 'tercet-storage --id=2 --save=' + empty, 2)


def node_returns(c):
    """The node is only started, and gives its fragments before it exits. It has a fast device."""
    node, before = c.storage(6), fragments(c.disks[6])
    node.start()
    assert node.proc.wait(180) == 78
    assert node.said('gave the cluster %d fragments' % len(before)) and node.said('was removed or replaced'), read(node.log)
    assert before and fragments(c.disks[6]) == before and 6 not in c.nodes()


def disk_returns(c, advice):
    """Its number and its path have a new disk by now, and the cluster has a new secret."""
    old, stale = os.path.join(c.data_dir, 'old disk'), os.path.join(c.dir, 'stale')
    os.rename(c.disks[2], old)
    os.mkdir(stale, 0o700)
    for name in 'tercet.conf', 'key':
        shutil.copy(os.path.join(c.dir, name), stale)
    c.storage(2).start()
    c.await_state([2], 'up')
    c.must('key', 'rotate')
    command = advised(advice, shlex.quote(old))
    said = run(c, '%s --config=%s/tercet.conf' % (command, stale), 1)
    assert 'Copy the configuration and the key file' in said, said
    shutil.copy(c.key, stale)
    again = re.search('afterwards run: (.*)', said)[1]
    said = run(c, '%s --save=%s/saved-2' % (again, c.dir), 0)
    assert re.search('gave the cluster [1-9]', said), said


def newer_blocks(c, top):
    """One of the third machine's disks has the last write to /notes. It is saved as tercet-storage(8) describes, and never put back."""
    ino = os.stat(top / 'notes').st_ino
    for n in 3, 6:
        done = subprocess.run([program('tercet-storage'), '--config=' + c.conf, '--rescue=' + c.disks[n]],
                              stderr=subprocess.PIPE, text=True)
        if done.returncode:
            break
    assert done.returncode == 1 and 'or that it lacks: 3. Tercet never puts them back' in done.stderr, done.stderr
    run(c, re.search('`tercet class resume`: (.*)', done.stderr)[1].replace('--save=DIR', '--save=%s/saved' % c.dir), 0)
    assert os.listdir(c.dir + '/saved') == [str(ino)] and (top / 'notes').read_bytes() == OLD.ljust(MIB + len(NEW), b'\0')
    shutil.copy(top / 'notes', c.dir + '/merged')
    subprocess.run(['dd', 'if=%s/saved/%d' % (c.dir, ino), 'of=%s/merged' % c.dir, 'bs=4096', 'conv=sparse,notrunc'], check=True)
    assert Path(c.dir, 'merged').read_bytes() == OLD[:MIB] + NEW


def replace_the_rest(c):
    for n in 3, 5, 6:
        c.new_disk(n)
        c.storage(n).start()
    c.set_kinds(LOST)
    wait_until('the end of the pause', lambda: c.tercet('class', 'resume', '--yes', check=False).returncode == 0, 180)
    c.wait_healthy(300)
    wait_until('one fragment of each stripe on each disk', lambda: {len(fragments(disk)) for disk in c.disks.values()} == {3}, 180)


def main():
    need_fuse()
    with SixDisks(metas=1, cluster_conf='pg_count=16') as c:
        os.mkdir(c.data('fast'))
        write(c.conf, read(c.conf).replace('[storage.6]\n', '[storage.6]\nfast=%s\n' % c.data('fast')))
        c.start()
        report = lose_two_machines(c)
        assert damaged(c) == ['/archive/a']
        assert advised(c.must('class', 'resume', '--dry-run'), 'x') == advised(report, 'x')
        refusals(c)
        node_returns(c)
        assert damaged(c) == ['/archive/a']
        disk_returns(c, report)
        top = Path(c.mount('again').path)
        assert (top / 'archive/a').read_bytes() == ARCHIVE and not damaged(c)
        newer_blocks(c, top)
        replace_the_rest(c)
        c.must('verify', str(top / 'archive/a'))
    print('ok')


if __name__ == '__main__':
    main()
