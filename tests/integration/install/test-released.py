#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests compatibility with the first release (eb08b9e): its data stays readable, and its programs work together with today's.

1. Today's daemons open the directories that the release's daemons left when they were killed. Every file must have its content and
   attributes, also after another restart. The release's dump must load into an empty cluster and yield the same names.
2. A metadata server, a storage node and a mount of the release run in one cluster with today's. Each mount must see what the other
   writes while each metadata server fails in turn. The daemons are then upgraded one by one, under a program that must see no error.
3. Commands must print the same JSON and exit with the same status as those of the release.
4. Keys, which the release does not support, must behave as the upgrade notes in CHANGELOG.md describe.

With the argument "data", it runs the first part, which needs no build of the release. Without it, it runs the others.
"""
import json, os, stat, subprocess, sys

import suite
from cluster import Cluster, Mount, Writer, need_fuse, program, read, wait_until, write
from keys import add, key_file, listed, no_mount, refused
from released import FIRST, describe, differ, make_files, need_release, with_programs_of

suite.declare(runs={'': '', 'data': ''})

FIXTURE = os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'released', 'version-1.tar.xz')


class Old(Cluster):
    """On the directories of the fixture."""

    def prepare(self) -> None:
        os.makedirs(os.path.join(self.dir, 'data'))
        subprocess.run(['tar', '-C', os.path.join(self.dir, 'data'), '-xJf', FIXTURE], check=True)


def counted(c: Cluster, top: str) -> None:
    """Nobody had counted what is below the directories: that is done once somebody asks."""
    inodes = {s.st_ino: s for s in (os.lstat(os.path.join(d, x)) for d, dirs, files in os.walk(top) for x in dirs + files)}.values()
    want = {'bytes': sum(s.st_size for s in inodes if stat.S_ISREG(s.st_mode)), 'directories': sum(stat.S_ISDIR(s.st_mode) for s in inodes)}
    want['files'] = len(inodes) - want['directories']

    def told() -> bool:
        said = json.loads(c.tercet('usage', '--json', top).stdout)[0]
        return not said['counting'] and {k: said[k] for k in want} == want
    wait_until('directories know what is below them', told, 60, 0.2)


def opens_whole() -> None:
    with Old(metas=1, storages=3, keys=False) as c:
        with open(c.data('files.json')) as f:
            files = json.load(f)
        for _ in range(2):
            c.start(format=False)
            m = c.mount()
            differ(files, describe(m.path))
            assert json.loads(c.tercet('names', '--json').stdout) == {'names': 'synced'}  # as was promised
            counted(c, m.path)
            with open(os.path.join(m.path, 'a', 'size 4097'), 'r+b') as g:  # as it was: written, and written back
                old = g.read(1)
                g.seek(0)
                g.write(old)
                os.fsync(g.fileno())
            os.utime(os.path.join(m.path, 'a', 'size 4097'), ns=(0, files['a/size 4097']['mtime']))
            m.umount()
            for d in c.daemons.values():
                d.stop()
        print('ok: %d files of the released version' % len(files))
        dump = c.data('dump')
        with Cluster(metas=1, storages=3, keys=False) as n:
            n.start(format=False)
            n.tercet('meta', 'load', dump, '--placement=own')  # These storage nodes are new.
            m = n.mount()
            assert json.loads(n.tercet('names', '--json').stdout) == {'names': 'synced'}
            names = {os.path.relpath(os.path.join(d, x), m.path) for d, dirs, fs in os.walk(m.path) for x in dirs + fs}
            assert names == {x for x in files if not x.startswith('w')} | {'removed'}, names
            counted(n, m.path)
            print('ok: a dump of the released version')


def same(a: str, b: str) -> None:
    differ(describe(a), describe(b))


@suite.case
def beside_todays(build: str) -> None:
    with Cluster(keys=False) as c:
        for name in ('meta-1', 'storage-1'):
            with_programs_of(c.daemons[name], build)
        c.start()
        new = c.mount('new')
        old = Mount(c, os.path.join(c.dir, 'old'))
        with_programs_of(old, build)
        c.mounts.append(old)
        old.mount()
        make_files(os.path.join(old.path, 'o'))
        make_files(os.path.join(new.path, 'n'))
        same(new.path, old.path)
        writers = [Writer(m.path, 0.02) for m in (new, old)]
        os.makedirs(os.path.join(new.path, 'w'))
        for i, w in enumerate(writers):
            w.path = os.path.join(w.path, 'w', str(i))
            os.makedirs(w.path)
            w.start()
        for name in ('meta-1', 'meta-2', 'meta-3', 'storage-1', 'storage-2'):
            c.daemons[name].kill()
            for w in writers:
                w.goes_on()
            if name in ('meta-1', 'storage-1'):  # the upgrade
                with_programs_of(c.daemons[name], os.path.dirname(os.path.dirname(program('tercet'))))
            c.daemons[name].start()
            c.wait_healthy()
        for w in writers:
            w.end()
        same(os.path.join(new.path, 'n'), os.path.join(old.path, 'n'))
        old.umount()
        with_programs_of(old, os.path.dirname(os.path.dirname(program('tercet'))))
        old.mount()
        same(new.path, old.path)
        print('ok: programs of two versions in one cluster, and an upgrade')


# Text for people may be reworded, and the other values change by themselves.
UNSTABLE_KEYS = {'text', 'what', 'refused', 'verified_text', 'verified', 'micros'}


def answer(c: Cluster, build: str, *args: str) -> tuple[int, object]:
    """The exit status, and the JSON document if there is one."""
    p = subprocess.run([os.path.join(build, 'tools', 'tercet'), '--config=' + c.conf, *args], stdin=subprocess.DEVNULL,
                       capture_output=True, text=True, timeout=60)
    return p.returncode, json.loads(p.stdout) if '--json' in args and p.stdout else None


def keeps(old: object, new: object) -> bool:
    """Whether a program that reads @old finds the same in @new. The released commands list servers in no particular order."""
    if isinstance(old, dict) and isinstance(new, dict):
        return all(k in new and (k in UNSTABLE_KEYS or keeps(v, new[k])) for k, v in old.items())
    if isinstance(old, list) and isinstance(new, list):
        return len(old) == len(new) and all(any(keeps(x, y) for y in new) for x in old)
    return old == new


def compatible(old: tuple[int, object], new: tuple[int, object]) -> bool:
    return old[0] == new[0] and (old[1] is None or keeps(old[1], new[1]))


@suite.case
def says_the_same(build: str) -> None:
    with Cluster(metas=1, cluster_conf='pg_count=64\n', keys=False) as c:
        c.start()
        c.wait_healthy()
        m = c.mount()
        small, sparse = os.path.join(m.path, 'small'), os.path.join(m.path, 'sparse')
        with open(small, 'wb') as f:
            f.write(b'x' * 70000)
        with open(sparse, 'wb') as f:
            f.truncate(200 << 20)
            f.seek(150 << 20)
            f.write(b'y')
        commands = [(v, *o, f) for v in ('locate', 'explain', 'verify') for f in (small, sparse, m.path, '/etc/passwd')
                    for o in ((), ('--json',)) if (v, f) != ('verify', m.path)]  # The release refuses to verify a directory.
        commands += [('node', 'drain', '1'), ('node', 'drain', '9'), ('node', 'remove', '1'), ('node', 'drain', '1', '--cancel'),
                     ('node', 'maintenance', '1', 'off'), ('node', 'list'), ('meta', 'checkpoint'), ('meta', 'checkpoint', '--json'),
                     ('meta', 'promote', '1'), ('meta', 'remove', '9', '--json'), ('clean',), ('clean', '--json'), ('scrub', small),
                     ('scrub', 'node', '9')]
        today = os.path.dirname(os.path.dirname(program('tercet')))
        for command in commands:
            wait_until(' '.join(command), lambda: compatible(answer(c, build, *command), answer(c, today, *command)), 20)
        m.umount()
        print('ok: %d commands keep the exit status and the JSON of the released ones' % len(commands))


@suite.case
def and_keys(build: str) -> None:
    today = os.path.dirname(os.path.dirname(program('tercet')))
    with Cluster(metas=1, keys=False) as c:
        for name in ('meta-1', 'storage-1'):
            with_programs_of(c.daemons[name], build)
        c.start()
        old = Mount(c, os.path.join(c.dir, 'old'))
        with_programs_of(old, build)
        c.mounts.append(old)
        write(old.mount().path + '/f', 'before')
        no_mount(c, 'runs an older version that does not support keys',
                 'key=' + key_file(c, 'early', 'tercet-client 7.1 1 %sE\n' % (42 * 'A')))
        c.tercet('key', 'new')
        for name in ('meta-1', 'storage-1'):
            c.daemons[name].kill()
            with_programs_of(c.daemons[name], today)
            c.daemons[name].start()
            c.wait_healthy()
            if name == 'meta-1':
                refused(c, 'storage node 1 runs an older version that does not support keys', 'key', 'add', 'web1')
        wait_until('all servers have the key', lambda: c.tercet('key', 'list') and not listed(c)['plain_servers'], 60, 0.5)
        new = c.mount('new', 'key=' + add(c, 'web1')[0])
        write(old.path + '/f', 'beside keys')
        assert read(new.path + '/f') == 'beside keys'
        old.umount()
        wait_until('no more plaintext', lambda: c.tercet('key', 'plaintext', 'never'), 60, 0.5)
        no_mount(c, 'not permitted', '', old.args[:1])
        write(new.path + '/f', 'keys alone')
        new.umount()
        print('ok: released programs while a cluster gets keys')


def main() -> None:
    need_fuse()
    if sys.argv[1:] == ['data']:
        opens_whole()
        return
    build = need_release(FIRST)
    says_the_same(build)
    beside_todays(build)
    and_keys(build)


main()
