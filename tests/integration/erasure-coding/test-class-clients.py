#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests that a migration changes nothing for mirrors, quotas, du, the trash, versions, locks and a client of release 0.3.0."""
import argparse
import errno
import fcntl
import json
import mmap
import os
import pathlib
import random
import signal
import subprocess
import time

import suite
from cluster import Mount, fails_with, need_fuse, need_root, program, read, sh, wait_until, write
from fragments import BLOCK, UNSTRIPED_BLOCKS, fragment_files, replica_bytes
from released import FOURTH, describe, need_release
from six_disks import SixDisks

suite.declare('heavy ram')

MIB = 1 << 20
FILE_BYTES = 10 * MIB  # more than a span


def noise(seed, size=2 * MIB):
    return random.Random(seed).randbytes(size)


def seal(c, top):
    """Each of two spans may keep a remainder on its three replicas."""
    c.migrate(top)
    wait_until('the replicas give up their bytes', lambda: replica_bytes(c.disks.values()) <= 2 * 3 * UNSTRIPED_BLOCKS * BLOCK, 180)


def observe(c, top):
    commands = (['quota', 'list'], ['usage', top], ['trash', 'list', top], ['versions', top + '/rewritten'], ['snapshot', 'list', top],
                ['lock', 'show', top + '/vault/locked'])
    return {'files': describe(top), 'du': sh('du -a ' + top), **{words[0]: c.must(*words, '--json') for words in commands}}


def mirror_run(c):
    """The output also has notes, such as that the copy of a locked file has no lock."""
    lines = c.must('mirror', 'run', 'copy', '--json').splitlines()
    return json.loads(''.join(line for line in lines if not line.startswith('tercet mirror: ')))


def features_stay(c, mount):
    top = mount.path + '/features'
    os.makedirs(top + '/vault')
    c.must('quota', 'set', top, '--bytes=12M')
    c.must('lock', 'set', top + '/vault', '--keep=1d')
    for name in 'plain', 'deleted', 'rewritten', 'vault/locked':
        write(top + '/' + name, noise(name))
    c.must('lock', top + '/vault/locked')
    os.unlink(top + '/deleted')
    write(top + '/rewritten', noise('new'))
    c.must('mirror', 'add', 'copy', top, c.dir + '/copy', '--every=manual')
    assert (run := mirror_run(c))['data_bytes'] >= 6 * MIB, run
    mount.umount()
    before = observe(c, mount.mount().path + '/features')
    with open(c.mount('other').path + '/features/plain', 'r+b') as holder:
        fcntl.flock(holder, fcntl.LOCK_EX)
        c.add_archive()
        seal(c, mount.path)
        mount.umount()
        with open(mount.mount().path + '/features/plain') as rival:
            assert fails_with(errno.EAGAIN, fcntl.flock, rival, fcntl.LOCK_EX | fcntl.LOCK_NB)
    for key, after in observe(c, top).items():
        assert after == before[key], (key, before[key], after)
    assert (run := mirror_run(c))['data_bytes'] == 0, run
    c.must('mirror', 'verify', 'copy')
    assert fails_with(errno.EPERM, os.unlink, top + '/vault/locked')
    c.must('trash', 'restore', top + '/deleted')
    c.must('trash', 'restore', top + '/rewritten', '--to=' + top + '/previous')
    for name, seed in ('deleted', 'deleted'), ('previous', 'rewritten'):
        assert pathlib.Path(top, name).read_bytes() == noise(seed), name
    assert fails_with(errno.EDQUOT, write, top + '/excess', noise(0, 5 * MIB))
    print('ok: quotas, du, the trash, versions and locks are unchanged, and the mirror sent no file data')


def exercise(path, model, rnd):
    """Applies the operations of fsx, at unaligned offsets, to a file and to the bytearray @model."""
    with open(path, 'r+b', buffering=0) as f:
        for operation in rnd.sample(['read', 'write', 'map', 'punch', 'truncate'] * 4, 20):
            data = rnd.randbytes(rnd.randrange(1, 200000))
            at = rnd.randrange(len(model) - len(data))
            part = slice(at, at + len(data))
            if operation == 'read':
                assert os.pread(f.fileno(), len(data), at) == model[part], part
            elif operation == 'write':
                os.pwrite(f.fileno(), data, at)
                model[part] = data
            elif operation == 'map':
                with mmap.mmap(f.fileno(), 0) as mapping:
                    assert mapping[part] == model[part], part
                    mapping[part] = model[part] = data
            elif operation == 'punch':
                sh('fallocate -p -o %d -l %d %s' % (at, len(data), path))
                model[part] = bytes(len(data))
            else:
                size = f.truncate(FILE_BYTES - len(data))
                model[:] = model[:size].ljust(size, b'\0')
            os.fsync(f.fileno())


def old_client(c, top, old, rounds):
    """Each round begins with stubs and without a cache, and the nodes migrate what it writes."""
    model, rnd = bytearray(noise(1, FILE_BYTES)), random.Random(1)
    write(old.path + '/exercised', model)
    for _ in range(rounds):
        old.umount()
        seal(c, top)
        exercise(old.mount().path + '/exercised', model, rnd)
        for path in old.path, top:
            assert pathlib.Path(path, 'exercised').read_bytes() == model, path
    print('ok: a client of release 0.3.0 changes and reads stubs')


def run_fsx(c, top, old, fsx, rounds):
    """fsx never leaves its file idle, so it is suspended after every second until the file has migrated. Another mount then writes a byte
    back unchanged, which makes the client drop its cache."""
    for options in [], ['-Z', '-r4096', '-w4096']:
        path = '/fsx%d' % len(options)
        command = [fsx, '-q', '-S1', '-N%d' % (500 * rounds), '-l%d' % FILE_BYTES, '-o500000', '-P' + c.dir, *options, old.path + path]
        with subprocess.Popen(command) as process:
            migrations = 0
            try:
                while process.poll() is None:
                    time.sleep(1)
                    process.send_signal(signal.SIGSTOP)
                    wait_until('fsx stops', lambda: process.poll() is not None or ') T ' in read('/proc/%d/stat' % process.pid), 180)
                    with open(top + path, 'r+b', buffering=0) as f:
                        os.pwrite(f.fileno(), f.read(1), 0)
                    c.migrate(top)
                    migrations += any(file.key.inode == os.stat(top + path).st_ino for file in fragment_files(c.disks))
                    process.send_signal(signal.SIGCONT)
            finally:
                process.kill()
        assert process.returncode == 0 and migrations, (command, process.returncode, migrations)
        print('ok: %s, with %d migrations' % (' '.join(command[:5] + options), migrations))


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument('--rounds', type=int, default=2, help='how long the old client works (default: %(default)s)')
    parser.add_argument('--fsx', metavar='PROGRAM', help='also run the fsx of xfstests on it, with 500 operations for each round')
    options = parser.parse_args()
    need_fuse()
    need_root('a mirror')
    with SixDisks(metas=1, cluster_conf='pg_count=16') as c:
        mount = c.start().mount()
        features_stay(c, mount)
        old = Mount(c, c.dir + '/old')
        old.args[old.args.index(program('tercet-fuse'))] = need_release(FOURTH) + '/tools/tercet-fuse'
        c.mounts.append(old)
        old_client(c, mount.path, old.mount(), options.rounds)
        if options.fsx:
            run_fsx(c, mount.path, old, options.fsx, options.rounds)


main()
