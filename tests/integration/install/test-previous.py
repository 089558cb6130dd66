#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests that today's programs are compatible with the previous release (0c7550b), using keys, snapshots, trash, quotas, clones, S3, a
mirror, libtercet, a fast device, a changed replication factor, bucket settings, CSI volumes, erasure-coded and compressed files, S3
versions, locks and the owner of a volume.

    test-previous.py data       the directories and the dump that it wrote open whole
    test-previous.py upgrade    a rolling upgrade under load, in which old and new clients meet old and new servers

With the further argument "fourth", the release is d21ffa7, which lacks the last four. With "third" it is a142fd5, which also lacks the four
before those. With "second" it is ae601a4, which also has no S3, mirrors or libtercet. Only "upgrade" needs the release's programs.
"""
import contextlib, fcntl, glob, json, os, re, shutil, subprocess, sys, time
from pathlib import Path

import suite
from cluster import BUILD, Cluster, Mount, Writer, isolate_mounts, need_fuse, need_root, program, read, wait_until, write
from released import (FOURTH, LEVELS, ONE_REPLICA, PREVIOUS, RELEASES, SECOND, VERSIONS, add_fast_device, check_layout, features_work,
                      format_with, grow_to_three_replicas, need_release, observe, use_features, with_programs_of)
from released_classes import CONTENT, add_class, continue_coded, read_without_a_node, start_coded
from released_locks import continue_locks, continue_versions, files_are_locked, start_locks, start_versions, tree_restore_knows_its_limits
from released_services import (continue_bucket, continue_mirror, continue_settings, run_linked_programs, start_bucket, start_mirror,
                               start_settings)

suite.declare(runs={'data': '', 'data second': '', 'data third': '', 'data fourth': '',
                    'upgrade': 'heavy', 'upgrade second': 'heavy', 'upgrade third': 'heavy', 'upgrade fourth': 'heavy'})

SOURCE = os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', '..')
RELEASE = RELEASES[sys.argv[2]] if sys.argv[2:] else PREVIOUS
SINCE_FOURTH = LEVELS[RELEASE] >= LEVELS[FOURTH]
isolate_mounts()  # Importing gRPC may start threads.
if SINCE_FOURTH:
    from released_volumes import continue_volume, is_exclusive, owner_serial, owning, published, start_volume, take_over_owned


class Stored(Cluster):
    """On the directories of the fixture, and at the time when it was made: the trash would have expired since."""

    def __init__(self) -> None:
        super().__init__(metas=1, keys=False, cluster_conf=ONE_REPLICA * SINCE_FOURTH)
        if SINCE_FOURTH:
            add_fast_device(self)
        for key in glob.glob(self.data('*key')):
            shutil.move(key, self.dir)

    def prepare(self) -> None:
        os.makedirs(self.data(''))
        fixture = os.path.join(SOURCE, 'tests', 'released', 'level-%d.tar.xz' % LEVELS[RELEASE])
        subprocess.run(['tar', '-C', self.data(''), '--xattrs', '-xJf', fixture], check=True)
        self.expected = json.loads(read(self.data('expected.json')))
        self.shift = self.expected['time'] + 60 - int(time.time())

    def within(self, name: str) -> list[str]:
        return ['env', 'LD_PRELOAD=' + os.path.join(BUILD, 'tests', 'integration', 'libfake-clock.so'), 'FAKE_CLOCK=%d' % self.shift]


def same(want: dict, got: dict) -> None:
    for part in want:
        assert want[part] and want[part] == got[part], (part, want[part], got[part])


def lasting(view: dict) -> dict:
    """The trash names the deleting client only while its session lasts, and the stored sessions expire while the test runs."""
    return {**view, 'trash': {**view['trash'], 'removed': [{**entry, 'by': None} for entry in view['trash']['removed']]}}


def stored_services(c: Stored, mount: str) -> None:
    for name in 's3.users', 'mirrors':
        shutil.move(c.data(name), c.dir)
    definition = c.dir + '/mirrors/copy.json'  # It has absolute paths.
    write(definition, read(definition).replace(c.expected['directory'], c.dir))
    continue_bucket(c, BUILD, c.expected['bucket'])
    continue_mirror(c, BUILD, BUILD, mount)
    print('ok: its S3 objects, unfinished upload and mirror')
    if SINCE_FOURTH:
        check_layout(c, BUILD)
        continue_settings(c, BUILD, c.expected['settings'])
        continue_volume(c, BUILD, mount, c.expected['volume'])
        print('ok: its fast device, replication factor, bucket settings and CSI volume')


def stored_protection(c: Stored, m: Mount) -> None:
    read_without_a_node(c, m, 'coded')
    continue_coded(c, BUILD, m.path + '/coded')
    print('ok: its erasure-coded and compressed files, also with a node down')
    continue_versions(c, BUILD, m.path, c.expected['versions'])
    for name, locks in c.expected['locks'].items():
        continue_locks(c, BUILD, m.path + '/' + name, locks)
    print('ok: its S3 versions, object locks, write-once directories and locked snapshots')
    take_over_owned(c, BUILD, m.path, c.expected['owned'])
    is_exclusive(c, BUILD, (rival := c.mount('rival')).path, 'second-owner')
    rival.umount()
    print('ok: the owner of its volume')


def data() -> None:
    with Stored() as c:
        seen = c.expected['seen']
        for _ in range(2):  # the second time, today's programs have written to the directories
            m = c.start(format=False).mount()
            for name in seen:
                same(lasting(seen[name]), lasting(observe(c, BUILD, m.path + '/' + name)))
            m.umount()
            for d in c.daemons.values():
                d.stop()
        c.start(format=False)
        if SINCE_FOURTH:  # The CSI driver finds the server through the mount, which reports the recorded port.
            wait_until('the new address', lambda: c.tercet('meta', 'move', '1'), 60)
        if RELEASE == FOURTH:
            wait_until('a preview of a class', lambda: c.tercet('class', 'add', 'a', '--dry-run'), 60)
            assert c.status_of('meta-1')['level'] <= LEVELS[RELEASE], 'a preview has raised the feature level'
        m.mount()
        features_work(c, BUILD, m.path + '/logged')
        if RELEASE != SECOND:
            stored_services(c, m.path)
        if RELEASE == PREVIOUS:
            stored_protection(c, m)
        m.umount()
        print('ok: the directories of', RELEASE)
        c.restore(c.data('dump'))
        m.mount()
        want = {part: value for part, value in seen['checkpointed'].items() if not part.startswith('snapshot')}  # a dump has none
        same(lasting(want), lasting(observe(c, BUILD, m.path + '/checkpointed')))
        if RELEASE == PREVIOUS:
            assert Path(m.path, 'coded/kept').read_bytes() == CONTENT
            files_are_locked(m.path + '/checkpointed-locks')
            continue_versions(c, BUILD, m.path, c.expected['versions'], change=False)
            tree_restore_knows_its_limits(c, BUILD, m.path + '/' + c.expected['versions']['bucket'])
        m.umount()
        print('ok: its dump')


def own_build() -> tuple[str, str]:
    """Version and commit, which all programs, the package and the manual pages agree on."""
    said = {subprocess.check_output([program(name), '--version'], text=True).removeprefix(name)
            for name in ('tercet', 'tercet-meta', 'tercet-storage', 'tercet-fuse', 'tercet-gateway')}
    match = re.fullmatch(r' (\S+) \(commit ([0-9a-f]{7}(?:-dirty)?)\)\n', ''.join(said))
    assert match, said
    assert read(SOURCE + '/debian/changelog').startswith('tercet (%s)' % match[1])
    for page in glob.glob(SOURCE + '/docs/man/*'):
        assert '"Tercet %s"' % match[1] in read(page), page
    return match[1], match[2]


def shows_builds(c: Cluster, upgraded: set[str]) -> None:
    """Status tells which daemons are upgraded. The leader must be, because it reports for the storage nodes."""
    def shown() -> dict[str, tuple]:
        members = [m['status'] for m in c.status()['members']]
        docs = {'meta-%d' % m['id']: m for m in members} | {'storage-%d' % s['node']: s for m in members for s in m.get('stores', [])}
        return {name: (doc.get('version'), doc.get('build_commit')) for name, doc in docs.items()}
    build = own_build()
    want = {name: build if name in upgraded else (VERSIONS[RELEASE], RELEASE) for name in c.daemons}
    wait_until('the versions %s' % want, lambda: shown() == want)
    wait_until('the versions as text', lambda: c.tercet('status', check=False).stdout.count(' %s (%s)\n' % build) == len(upgraded))


def lead(c: Cluster, name: str) -> None:
    wait_until(name + ' leads', lambda: c.leader() == name or c.tercet('meta', 'transfer', name[-1]), 60)


def upgrade_mount(c: Cluster, old: Mount, other: Mount) -> None:
    """With files that are open: one has unsaved data and a lock, one is deleted, and one is in the kernel's cache."""
    installed = c.dir + '/tercet-fuse'
    write(other.path + '/cached', 'first')
    with open(old.path + '/unsaved', 'wb+', 0) as unsaved, open(old.path + '/deleted', 'wb+', 0) as deleted, \
            open(old.path + '/cached', 'rb', 0) as cached, open(other.path + '/unsaved', 'rb+', 0) as rival:
        assert cached.read() == b'first'
        deleted.write(b'nameless')
        os.remove(old.path + '/deleted')
        fcntl.lockf(unsaved, fcntl.LOCK_EX)
        unsaved.write(b'before')
        shutil.copy(program('tercet-fuse'), installed + '.new')
        os.rename(installed + '.new', installed)
        said = subprocess.check_output([program('tercet'), 'mount', '--upgrade', old.path], text=True, timeout=120)
        before = VERSIONS[RELEASE] + (' (commit %s)' % RELEASE if RELEASE != SECOND else '')
        assert 'version %s (commit %s) (previously %s).' % (*own_build(), before) in said, said
        unsaved.write(b', after')
        assert os.pread(rival.fileno(), 100, 0) == b'before, after'
        assert os.pread(deleted.fileno(), 100, 0) == b'nameless'
        try:
            fcntl.lockf(rival, fcntl.LOCK_EX | fcntl.LOCK_NB)
            raise AssertionError('the lock was lost')
        except BlockingIOError:
            pass
        for text in 'again', 'later':
            write(other.path + '/cached', text)
            assert os.pread(cached.fileno(), 100, 0) == text.encode()


def refused_format(build: str) -> None:
    """The old command accepts a pg_count that no server can use. Today's server refuses it before it writes anything."""
    with Cluster(metas=1, cluster_conf='pg_count=64\n') as c:
        c.daemons['meta-1'].start()
        write(c.dir + '/large.conf', read(c.conf).replace('pg_count=64', 'pg_count=65536'))
        p = subprocess.run([build + '/tools/tercet', 'format', '--config=%s/large.conf' % c.dir],
                           capture_output=True, text=True, timeout=60)
        assert p.returncode == 1 and 'was not formatted: invalid' in p.stderr.lower(), p
        c.tercet('format')


def upgrade() -> None:
    build = need_release(RELEASE)
    if RELEASE == SECOND:
        refused_format(build)
    with Cluster(cluster_conf=ONE_REPLICA * SINCE_FOURTH + 'pg_count=64\n') as c, contextlib.ExitStack() as pod:
        if SINCE_FOURTH:
            add_fast_device(c)
        for d in c.daemons.values():
            with_programs_of(d, build)
        c.start(format=False)
        format_with(c, build)
        old = Mount(c, c.dir + '/old')
        old.args[0] = shutil.copy(os.path.join(build, 'tools', 'tercet-fuse'), c.dir)
        c.mounts.append(old)
        clients = {'old': (build, old.mount()), 'new': (BUILD, c.mount('new'))}

        def make(maker: str, name: str) -> dict:
            """One release uses every feature, and both see the same."""
            use_features(c, clients[maker][0], clients[maker][1].path + '/' + name)
            views = [observe(c, b, m.path + '/' + name) for b, m in clients.values()]
            same(*views)
            return views[0]

        def replace(name: str) -> None:
            c.daemons[name].stop()
            with_programs_of(c.daemons[name], BUILD)
            c.daemons[name].start()
            for w in writers:
                w.goes_on()
            c.wait_healthy()

        seen = {'by-new': make('new', 'by-new')}
        if RELEASE != SECOND:
            bucket = start_bucket(c, BUILD, 'bucket')
            start_mirror(c, build, old.path)
            continue_mirror(c, BUILD, build, old.path)
            run_linked_programs(c, build, BUILD, old.path, 'new-library')
        if SINCE_FOURTH:
            grow_to_three_replicas(c, BUILD)
            settings = start_settings(c, BUILD, old.path, 'settings')
            volume = start_volume(c, BUILD, clients['new'][1].path, 'by-new')
        if RELEASE == FOURTH:
            assert 'without storage classes' in c.tercet('class', 'add', 'a', '--dry-run', check=False).stdout
        if RELEASE == PREVIOUS:
            new = clients['new'][1]
            add_class(c, BUILD)
            start_coded(c, BUILD, new.path + '/coded')
            versions, locks = start_versions(c, BUILD, 'versions'), start_locks(c, BUILD, new.path + '/locks')
            serial = pod.enter_context(owning(c, build, old.path))
            is_exclusive(c, BUILD, new.path, 'first-owner')
        print('ok: new clients, old servers')
        writers = []
        for name, (_, m) in clients.items():
            os.mkdir(m.path + '/' + name)
            writers.append(Writer(m.path + '/' + name, 0.1))
            writers[-1].start()
        replace('storage-1')
        replace('meta-1')
        lead(c, 'meta-1')
        shows_builds(c, {'storage-1', 'meta-1'})
        seen['by-old'] = make('old', 'by-old')
        if RELEASE == PREVIOUS:
            start_coded(c, build, old.path + '/coded-mixed')
            old_versions, old_locks = start_versions(c, build, 'old-versions'), start_locks(c, build, old.path + '/old-locks')
        lead(c, 'meta-2')
        if RELEASE == PREVIOUS:
            continue_coded(c, BUILD, new.path + '/coded-mixed')
            continue_versions(c, BUILD, new.path, old_versions)
            continue_locks(c, BUILD, new.path + '/old-locks', old_locks)
        features_work(c, BUILD, clients['new'][1].path + '/by-old')
        print('ok: a mixed cluster under a new and under an old leader')
        for name in 'storage-2', 'meta-2', 'storage-3', 'meta-3':
            replace(name)
        same(seen['by-new'], observe(c, build, old.path + '/by-new'))
        seen['last'] = make('old', 'last')
        features_work(c, build, old.path + '/by-new')
        if RELEASE != SECOND:
            continue_bucket(c, build, bucket)
            continue_mirror(c, build, BUILD, old.path)
            run_linked_programs(c, build, build, old.path, 'old-library')
        if SINCE_FOURTH:
            check_layout(c, build)
            continue_settings(c, build, settings)
            continue_volume(c, build, old.path, volume)
            volume = start_volume(c, build, old.path, 'by-old')
        if RELEASE == PREVIOUS:
            continue_coded(c, build, old.path + '/coded')
            continue_versions(c, build, old.path, versions)
            continue_locks(c, build, old.path + '/locks', locks)
        print('ok: old clients, new servers')
        with published(c, build, BUILD, old.path, volume) if SINCE_FOURTH else contextlib.nullcontext():
            upgrade_mount(c, old, clients['new'][1])
        if RELEASE == PREVIOUS:
            assert owner_serial(old.path, 'first-owner') == serial
            is_exclusive(c, BUILD, new.path, 'first-owner')
            pod.close()
        for w in writers:
            w.goes_on()
            w.end()
        same(seen['last'], observe(c, BUILD, old.path + '/last'))
        features_work(c, BUILD, old.path + '/last')
        for _, m in clients.values():
            m.umount()
        print('ok: the old mount is upgraded with open files')


need_fuse()
need_root('setting the owner of a file')
for part in sys.argv[1:2] or ('data', 'upgrade'):
    {'data': data, 'upgrade': upgrade}[part]()
