#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests the CSI controller service on a real cluster. A second mount, with the options of a node, stands for the pods.

    test-csi-controller.py [CASE...]

The cases "kills" and "model" run only if they are named, and TC_SEED varies the latter. Each case ends by deleting all volumes and
snapshots, after which no directory, snapshot or quota may remain."""
import errno, fcntl, glob, itertools, json, os, random, shutil, signal, sys, time

import suite
from csi import Driver, capability, fails, grpc
from cluster import (Cluster, Mount, fails_with, isolate_mounts, make_tree, need_fuse, need_root, program, read, read_tree, same_tree,
                     sh, wait_until, write)

suite.declare(runs={'': '', 'kills model': 'heavy'})

MIB = 1 << 20


class Controller(Driver):
    """Like the sidecars, this repeats a change whose outcome is open, as it can be during a failover or on a slow machine."""

    def __getattr__(self, name):
        method = super().__getattr__(name)

        def repeated(**fields):
            for _ in range(100):
                try:
                    return method(**fields)
                except grpc.RpcError as e:
                    if e.code().name not in ('ABORTED', 'UNAVAILABLE'):
                        raise
                    print('repeating %s: %s' % (name, e.details()), flush=True)
                    time.sleep(0.2)
            return method(**fields)
        repeated.future = method.future
        return repeated if name.startswith(('Create', 'Delete', 'ControllerExpand')) else method


class Rig(Cluster):
    def prepare(self):
        self.data_dir = self.dir + '/data'
        os.mkdir(self.data_dir)
        sh('mount -t tmpfs -o size=1G tmpfs ' + self.data_dir)

    def __exit__(self, *exception):
        if self.d:
            self.d.__exit__(*exception)
        sh('umount -l ' + self.data_dir)
        return super().__exit__(*exception)

    d = None

    def begin(self):
        self.root = self.start().mount('controller').path + '/k8s'
        os.mkdir(self.root)
        self.node = self.mount('node', 'snapdir=none')
        self.pods = self.node.path + '/k8s'
        self.d = Controller(self.dir, self.root, '--controller').start()

    def path(self, volume):
        return '%s/volumes/%s/data' % (self.pods, volume)

    def volumes(self):
        paths = [os.path.dirname(data) for data in glob.glob(self.root + '/volumes/*/data')]
        return {os.path.basename(path): int(os.getxattr(path, 'user.tercet.csi.size')) for path in paths}

    def snapshots(self, **fields):
        return [e.snapshot.snapshot_id for e in self.d.ListSnapshots(**fields).entries]

    def json(self, *command):
        return json.loads(self.tercet(*command, '--json').stdout)

    def is_tidy(self):
        """Whether the cluster holds exactly what the volumes and the listed snapshots need."""
        volumes, snapshots = self.volumes(), [e.snapshot for e in self.d.ListSnapshots().entries]
        return (not os.listdir(self.root + '/creating') and not os.listdir(self.root + '/deleted') and
                set(os.listdir(self.root + '/volumes')) == {*volumes, *(s.source_volume_id for s in snapshots)} and
                sorted(os.listdir(self.root + '/snapshots')) == [s.snapshot_id for s in snapshots] and
                len(self.json('snapshot', 'list', '--all')) == len(snapshots) and
                sorted(q['hard_bytes'] for q in self.json('quota', 'list')) == sorted(volumes.values()))

    def settle(self):
        """Any deletion starts the cleanup job, which would otherwise wait for its period."""
        wait_until('the cleanup', lambda: self.d.DeleteVolume(volume_id='absent') is not None and self.is_tidy(), 120, 0.05)

    def empty(self):
        for volume in self.volumes():
            self.d.DeleteVolume(volume_id=volume)
        for snapshot in self.snapshots():
            self.d.DeleteSnapshot(snapshot_id=snapshot)
        self.settle()
        assert not self.volumes() and not self.snapshots()


def request(name, size=8 * MIB, snapshot=None, volume=None, **fields):
    source = {'snapshot': {'snapshot_id': snapshot}} if snapshot else {'volume': {'volume_id': volume}} if volume else None
    return {'name': name, 'capacity_range': {'required_bytes': size}, 'volume_capabilities': [capability()],
            'volume_content_source': source, **fields}


def create(r, *args, **fields):
    return r.d.CreateVolume(**request(*args, **fields)).volume.volume_id


def quota(path):
    st = os.statvfs(path)
    return st.f_blocks * st.f_frsize


@suite.case
def sizes(r):
    first = r.d.CreateVolume(**request('a', parameters={'csi.storage.k8s.io/pvc/name': 'claim'}))
    assert (first.volume.volume_id, first.volume.capacity_bytes) == ('a', 8 * MIB) and r.d.CreateVolume(**request('a')) == first
    assert r.d.CreateVolume(**request('a', MIB)) == first
    for other in (request('a', 9 * MIB), request('a', capacity_range={'limit_bytes': MIB}), request('a', parameters={'uid': '1'}),
                  request('a', volume='a')):
        fails('ALREADY_EXISTS', r.d.CreateVolume, **other)

    with open(r.path('a') + '/file', 'wb', buffering=0) as f:
        assert f.write(bytes(8 * MIB)) == 8 * MIB and fails_with(errno.EDQUOT, f.write, b'x')
        for size in 16 * MIB, 16 * MIB, 12 * MIB:
            grown = r.d.ControllerExpandVolume(volume_id='a', capacity_range={'required_bytes': size})
            assert (grown.capacity_bytes, grown.node_expansion_required) == (16 * MIB, False)
        assert f.write(bytes(8 * MIB)) == 8 * MIB and fails_with(errno.EDQUOT, f.write, b'x')
    fails('OUT_OF_RANGE', r.d.ControllerExpandVolume, volume_id='a', capacity_range={'limit_bytes': MIB})

    create(r, 'default', capacity_range=None)
    create(r, 'limited', capacity_range={'limit_bytes': MIB})
    create(r, 'huge', (1 << 63) - 1)
    assert r.volumes() == {'a': 16 * MIB, 'default': 1 << 30, 'limited': MIB, 'huge': (1 << 63) - 1}
    write(r.path('huge') + '/file', 'text')
    assert sorted(q['hard_files'] for q in r.json('quota', 'list'))[:3] == [10000, 10000, 262144]
    assert 0 < r.d.GetCapacity().available_capacity < 1 << 30


@suite.case
def parameters(r):
    create(r, 'plain')
    create(r, 'owned', parameters={'uid': '1234', 'gid': '55', 'mode': '2770', 'trash': '12h'})
    create(r, 'scratch', parameters={'trash': 'off'})
    create(r, 'minutes', parameters={'trash': '6m'})
    create(r, 'months', parameters={'trash': '6months'})
    found = {v: (st.st_uid, st.st_gid, st.st_mode & 0o7777, r.json('trash', 'keep', r.path(v))['keep_seconds'])
             for v in r.volumes() for st in [os.stat(r.path(v))]}
    assert found == {'plain': (0, 0, 0o777, 0), 'owned': (1234, 55, 0o2770, 43200), 'scratch': (0, 0, 0o777, 0),
                     'minutes': (0, 0, 0o777, 360), 'months': (0, 0, 0o777, 180 * 86400)}, found
    assert os.stat(r.pods + '/volumes').st_mode & 0o77 == 0


@suite.case
def bad_requests(r):
    block = {'block': {}, 'access_mode': {'mode': 'SINGLE_NODE_WRITER'}}
    wrong = [{'uid': '-1'}, {'uid': '4294967295'}, {'gid': 'staff'}, {'gid': ''}, {'mode': '888'}, {'mode': '17777'}, {'mode': ''},
             {'trash': '2y'}, {'trash': '7'}, {'trash': '6M'}, {'trash': '--help'}, {'replicas': '2'}]
    for fields in [{'name': ''}, {'volume_capabilities': []}, {'volume_capabilities': [capability(), block]}, {'size': -1},
                   {'volume_content_source': {}}, {'volume_content_source': {'snapshot': {}}}, {'mutable_parameters': {'a': 'b'}},
                   {'accessibility_requirements': {}}, {'name': 'a\x1b'}, {'name': '\x85'}, *({'parameters': p} for p in wrong)]:
        fails('INVALID_ARGUMENT', r.d.CreateVolume, **request(**{'name': 'a', **fields}))
    fails('OUT_OF_RANGE', r.d.CreateVolume, **request('a', capacity_range={'required_bytes': 2, 'limit_bytes': 1}))
    for call in (r.d.DeleteVolume, r.d.ControllerExpandVolume, r.d.ValidateVolumeCapabilities, r.d.CreateSnapshot, r.d.DeleteSnapshot):
        fails('INVALID_ARGUMENT', call)
    fails('INVALID_ARGUMENT', r.d.ListSnapshots, max_entries=-1)
    fails('ABORTED', r.d.ListSnapshots, starting_token='5')
    assert not r.volumes()

    create(r, 'a')
    os.mkdir(r.root + '/data')
    r.d.CreateSnapshot(name='s', source_volume_id='a')
    for unknown in 'b', '..', '.', 'a/', './a', '../volumes/a', '../snapshots/s', '/':
        fails('NOT_FOUND', r.d.CreateVolume, **request('new', volume=unknown))
        fails('NOT_FOUND', r.d.CreateVolume, **request('new', snapshot=unknown))
        fails('NOT_FOUND', r.d.CreateSnapshot, name='new', source_volume_id=unknown)
        fails('NOT_FOUND', r.d.ControllerExpandVolume, volume_id=unknown, capacity_range={'required_bytes': MIB})
        fails('NOT_FOUND', r.d.ValidateVolumeCapabilities, volume_id=unknown, volume_capabilities=[capability()])
        r.d.DeleteVolume(volume_id=unknown)
        r.d.DeleteSnapshot(snapshot_id=unknown)
    os.rmdir(r.root + '/data')
    assert list(r.volumes()) == ['a'] and r.snapshots() == ['s']
    fails('INVALID_ARGUMENT', r.d.CreateSnapshot, name='\x7f', source_volume_id='a')
    fails('INVALID_ARGUMENT', r.d.CreateSnapshot, name='t', source_volume_id='a', parameters={'uid': '1'})
    fails('INVALID_ARGUMENT', r.d.ControllerExpandVolume, volume_id='a', capacity_range={'required_bytes': MIB}, volume_capability=block)
    assert r.d.ValidateVolumeCapabilities(volume_id='a', volume_capabilities=[capability()]).HasField('confirmed')
    refused = r.d.ValidateVolumeCapabilities(volume_id='a', volume_capabilities=[block])
    assert not refused.HasField('confirmed') and refused.message
    assert r.d.GetCapacity(volume_capabilities=[block]).available_capacity == 0


@suite.case
def names_and_pages(r):
    names = ['../x', '-rf', 'two\nlines', '\xa0\u65e5\u672c', 'x' * 127, 'x' * 128, 'a~b']
    ids = [create(r, name) for name in names]
    ids.append(create(r, ids[0]))
    snapshots = [r.d.CreateSnapshot(name=name, source_volume_id=v).snapshot.snapshot_id for name, v in zip(names, ids)]
    assert len(set(ids)) == 8 and len(set(snapshots)) == 7
    assert set(r.volumes()) == set(ids)
    for size in 1, 4:
        pages = [r.d.ListSnapshots(max_entries=size)]
        while pages[-1].next_token:
            pages.append(r.d.ListSnapshots(max_entries=size, starting_token=pages[-1].next_token))
        assert [e.snapshot.snapshot_id for page in pages for e in page.entries] == sorted(snapshots)
        assert all(0 < len(page.entries) <= size for page in pages)
    assert r.snapshots(source_volume_id=ids[1]) == r.snapshots(snapshot_id=snapshots[1]) == [snapshots[1]]
    assert not r.snapshots(source_volume_id=ids[1], snapshot_id=snapshots[2])


@suite.case
def snapshots_and_clones(r):
    original = make_tree(r.dir + '/original', 40)
    os.mkdir(original + '/.snapshots')
    create(r, 'a', 64 * MIB, parameters={'uid': '7', 'mode': '0750'})
    sh('cp -a %s %s/tree' % (original, r.path('a')))  # Nothing is synced: the snapshot must collect it from the pod's mount.
    taken = r.d.CreateSnapshot(name='s', source_volume_id='a').snapshot
    assert (taken.snapshot_id, taken.source_volume_id, taken.size_bytes, taken.ready_to_use) == ('s', 'a', 64 * MIB, True)
    write(r.path('a') + '/later', 'later')
    r.d.ControllerExpandVolume(volume_id='a', capacity_range={'required_bytes': 80 * MIB})
    assert taken.creation_time.seconds > 0 and r.d.CreateSnapshot(name='s', source_volume_id='a').snapshot == taken

    fails('OUT_OF_RANGE', r.d.CreateVolume, **request('clone', 64 * MIB, volume='a'))
    clone = r.d.CreateVolume(**request('clone', 96 * MIB, volume='a')).volume
    assert clone.content_source.volume.volume_id == 'a' and quota(r.path('clone')) == 96 * MIB
    same_tree(r.path('a'), r.path('clone'))
    write(r.path('clone') + '/later', 'changed')
    assert read(r.path('a') + '/later') == 'later'
    fails('ALREADY_EXISTS', r.d.CreateSnapshot, name='s', source_volume_id='clone')

    r.d.DeleteVolume(volume_id='a')
    r.settle()
    assert list(r.volumes()) == ['clone'] and r.d.CreateVolume(**request('clone', 96 * MIB, volume='a')).volume == clone
    assert r.d.ListSnapshots().entries[0].snapshot == r.d.CreateSnapshot(name='s', source_volume_id='a').snapshot == taken
    assert not os.listdir(r.path(create(r, 'a')))
    fails('OUT_OF_RANGE', r.d.CreateVolume, **request('restored', MIB, snapshot='s'))
    restored = r.path(create(r, 'restored', 0, snapshot='s'))
    r.d.DeleteSnapshot(snapshot_id='s')
    r.settle()
    assert os.listdir(restored) == ['tree'] and quota(restored) == 64 * MIB
    assert (os.stat(restored).st_uid, os.stat(restored).st_mode & 0o777) == (7, 0o750)
    same_tree(original, restored + '/tree')
    same_tree(original, r.path('clone') + '/tree')

    r.d.CreateSnapshot(name='lost', source_volume_id='a')
    os.rmdir(os.path.realpath(r.root + '/snapshots/lost'))
    assert not r.snapshots()
    r.d.CreateSnapshot(name='lost', source_volume_id='clone')


@suite.case
def deletion(r):
    """Whatever a pod leaves is deleted, and nothing else."""
    write(r.path(create(r, 'other', parameters={'trash': '7d'})) + '/file', 'text')
    top = r.path(create(r, 'a'))
    os.symlink('../../other/data', top + '/link')
    os.symlink(r.root + '/volumes/other/data', top + '/absolute')
    os.mkfifo(top + '/fifo')
    os.makedirs(top + '/sub/.snapshots/stored')
    os.mkdir(top + '/closed', 0)
    fd = os.open(top, os.O_RDONLY)
    for _ in range(300):
        os.mkdir('d' * 200, dir_fd=fd)
        parent, fd = fd, os.open('d' * 200, os.O_RDONLY, dir_fd=fd)
        os.close(parent)
    os.close(fd)
    os.mkdir(r.root + '/volumes/a/data/.snapshots/outer')
    os.mkdir(r.root + '/volumes/a/data/closed/.snapshots/inner')
    with open(top + '/open', 'w'):
        r.d.DeleteVolume(volume_id='a')
        assert not os.path.exists(top)
        wait_until('the cleanup that the deletion starts', r.is_tidy, 120, 0.05)
    assert read_tree(r.path('other')) == {'file': 'text'}

    r.d.DeleteVolume(volume_id='other')
    r.settle()
    path = max((e for e in r.json('trash', 'list', r.root + '/deleted')['removed'] if 'other~' in e['path']), key=lambda e: e['removed'])
    assert path['until'] > path['removed'] + 6 * 86400
    r.tercet('trash', 'restore', os.path.join(r.root, 'deleted', path['path']), '--to=' + r.root + '/recovered')
    assert read_tree(r.root + '/recovered') == {'file': 'text'}
    assert r.json('trash', 'keep', r.root + '/recovered')['keep_seconds'] == 86400  # It no longer counted toward the limit on retentions.
    shutil.rmtree(r.root + '/recovered')


def claim(name, namespace='shop', **more):
    return {'csi.storage.k8s.io/pvc/namespace': namespace, 'csi.storage.k8s.io/pvc/name': name, **more}


def trash(r, path):
    return sorted(e['path'] for e in r.json('trash', 'list', path)['removed'])


def deleted_entry(r, volume):
    r.d.DeleteVolume(volume_id=volume)
    r.settle()
    entry, = (name for name in trash(r, r.root + '/deleted') if name.startswith(volume + '~'))
    return entry


def inventory(top):
    paths = [top, *(os.path.join(parent, name) for parent, dirs, files in os.walk(top) for name in dirs + files)]
    return {path[len(top):]: (st.st_mode, st.st_uid, st.st_nlink, st.st_size, st.st_mtime_ns, os.listxattr(path, follow_symlinks=False),
                              os.path.isfile(path) and read(path)) for path in paths for st in [os.lstat(path)]}


def populate(top):
    sh('cd %s && mkdir -p db void %s && echo x >db/table && ln db/table hard && ln -s absent link && mkfifo fifo && chown 7 . db && '
       'for n in 1 2 3 4 5 6; do for f in $n-journal $n-wal $n; do echo $f >db/$f; done; done && touch empty' % (top, 'd/' * 40))
    for n in range(1, 7):
        write('%s/db/%d-wal-journal' % (top, n), 'The name of its database looks like that of a journal.')
    os.setxattr(top + '/hard', 'user.note', b'text')


@suite.case
def recovery(r):
    """A deleted volume comes back as it was, and becomes the content of the next claim with the chosen name."""
    for volume, more in ('usual', {}), ('hourly', {'trash': '1h'}):
        top = r.path(create(r, volume, parameters=claim('db-0', **more)))
        sh('cd %s && mkdir db gone && echo x | tee db/dropped gone/file label >db/table && rm -r db/dropped gone label' % top)
        populate(top)
        before = inventory(top)
        entry = deleted_entry(r, volume)
        assert entry.endswith('~shop~db-0'), entry
        os.makedirs(r.root + '/import/shop', exist_ok=True)
        r.tercet('trash', 'restore', r.root + '/deleted/' + entry, '--to=' + r.root + '/import/shop/db-0')
        assert not os.listdir(r.path(create(r, 'stranger', parameters=claim('db-0', 'other'))))
        assert not os.listdir(r.path(create(r, 'invalid', parameters=claim('../shop/db-0'))))
        for _ in range(2):
            top = r.path(create(r, 'new-' + volume, 9 * MIB, parameters=claim('db-0')))
            assert inventory(top) == before, [(k, v, before.get(k)) for k, v in inventory(top).items() if v != before.get(k)]
        assert quota(top) == 9 * MIB and not os.listdir(r.root + '/import/shop')

    os.symlink('../../volumes/stranger/data', r.root + '/import/shop/link')
    assert 'not a directory' in fails('FAILED_PRECONDITION', r.d.CreateVolume, **request('link', parameters=claim('link')))
    os.symlink('../volumes/stranger', r.root + '/import/linked')
    assert 'symbolic link' in fails('FAILED_PRECONDITION', r.d.CreateVolume, **request('link', parameters=claim('data', 'linked')))
    os.mkdir(r.root + '/import/shop/small')
    write(r.root + '/import/shop/small/file', 'x' * 9000)
    assert os.listdir(r.path(create(r, 'small', 4096, snapshot='gone', parameters=claim('small')))) == ['file']
    assert '~' + 'n' * 63 + '~ccc' in deleted_entry(r, create(r, 'v' * 127, parameters=claim('c' * 253, 'n' * 63)))
    write(r.path(create(r, 'unkept', parameters=claim('scratch', trash='off'))) + '/file', 'text')
    assert deleted_entry(r, 'unkept').endswith('~shop~scratch+inexact')

    r.d.stop()  # An earlier release has deleted half of a volume, which must stay in the trash.
    sh('cd %s/deleted && mkdir half~0 && echo x | tee half~0/a >half~0/b && rm half~0/a' % r.root)
    r.d.start()
    assert trash(r, r.root + '/deleted/' + deleted_entry(r, 'half')) == ['a', 'b']


@suite.case
def trash_limits(r):
    def churn(volume):
        sh('cd %s && mkdir sub && cd sub && for n in 1 2 3 4 5 6; do head -c 30000 /dev/zero >$n; sync $n; rm $n; done' % r.path(volume))

    def retention():
        r.d.stop()
        r.d.start()
        wait_until('the cleanup', lambda: not r.d.children(), 120, 0.05)
        return r.json('trash', 'keep', r.path('plain'))['keep_seconds']
    churn(create(r, 'plain', 80000))
    churn(create(r, 'retaining', 80000, parameters={'trash': '1h'}))
    sh('cd %s && for job in 1 2 3; do mkdir -p $job/out && for size in 25000 25000 1; do head -c $size /dev/zero >new && sync new && '
       'mv new $job/out/state; done && rm -r $job; done' % r.path(create(r, 'jobs', 80000, parameters={'trash': '1h'})))
    r.tercet('trash', 'keep', r.root + '/volumes', '2h')
    assert retention() == 7200
    assert trash(r, r.path('jobs')) == ['2', '3']  # The listed size of a directory omits the previous versions in it.
    assert trash(r, r.path('plain')) == [] and trash(r, r.path('retaining')) == ['sub/4', 'sub/5', 'sub/6']
    r.tercet('trash', 'keep', r.root + '/volumes', 'inherit')  # as earlier releases left it
    assert retention() == 0


@suite.case
def long_chain(r):
    """A source that has reached the limit on clones of clones is copied."""
    top = r.path(create(r, 'a'))
    sh('cd %s/volumes/a/data && mkdir 0 && head -c 100000 /dev/zero >0/file' % r.root)
    for n in range(16):
        r.tercet('clone', '%s/%d' % (top, n), '%s/%d' % (top, n + 1))
        sh('echo %d >>%s/%d/file' % (n, top, n + 1))
    populate(top)
    r.d.CreateSnapshot(name='s', source_volume_id='a')
    for copy in create(r, 'restored', snapshot='s'), create(r, 'clone', volume='a'):
        assert inventory(r.path(copy)) == inventory(top) and quota(r.path(copy)) == 8 * MIB
    sh('cd {0} && mkdir -p upper/{1} lower/{1} && mv lower upper/{1}'.format(top, ('d' * 200 + '/') * 11))
    fails('INTERNAL', r.d.CreateVolume, **request('failed', volume='a'))  # Kubernetes repeats this call for as long as the claim exists.
    r.settle()
    assert not any(e['bytes'] for e in r.json('trash', 'list', r.root + '/deleted')['removed'] if e['path'].startswith('failed~'))
    os.makedirs(top + '/db/.snapshots/stored')
    assert '.snapshots' in fails('FAILED_PRECONDITION', r.d.CreateVolume, **request('refused', volume='a'))
    r.settle()


@suite.case
def access_modes(r):
    def context(*modes):
        return dict(r.d.CreateVolume(**request('a', volume_capabilities=[capability(m) for m in modes])).volume.volume_context)
    rwo, rox, rwx = 'SINGLE_NODE_MULTI_WRITER', 'MULTI_NODE_READER_ONLY', 'MULTI_NODE_MULTI_WRITER'
    assert context(rwx) == context(rwx, rox) == {}  # The context would override a later change of the PersistentVolume to ReadOnlyMany.
    assert context(rwo, rwx) == context(rox, rwo, rwx) == {'shared': 'true'}
    assert context(rwo) == context(rox) == {} and context(rwo, rox) == {'shared': 'readers'}
    assert 'first' in fails('INVALID_ARGUMENT', context, rox, rwo)
    with Driver(r.dir, r.pods, '--node=n', name='publisher') as node:
        for shared, readonly, writable in ('true', False, True), ('true', True, False), ('false', False, False):
            target = {'volume_id': 'a', 'target_path': r.dir + '/target'}
            node.NodePublishVolume(**target, volume_capability=capability(rox), readonly=readonly, volume_context={'shared': shared})
            assert os.access(r.dir + '/target', os.W_OK) == writable
            node.NodeUnpublishVolume(**target)


@suite.case
def overtaken(r):
    """A controller stalls in an expansion and loses its lock, and another one expands the volume further."""
    create(r, 'a')
    os.mkdir(r.dir + '/slow')
    os.mkfifo(r.dir + '/gate')
    write(r.dir + '/slow/tercet', '#!/bin/sh\n[ ! -e {0}/gate ] || read line <{0}/gate\nexec {1} "$@"\n'.format(r.dir, program('tercet')))
    os.chmod(r.dir + '/slow/tercet', 0o755)
    with Driver(r.dir, r.mount('stalled').path + '/k8s', '--controller', name='slow', within=['env', 'PATH=' + r.dir + '/slow']) as d:
        late = d.ControllerExpandVolume.future(volume_id='a', capacity_range={'required_bytes': 9 * MIB})
        with open(r.dir + '/gate', 'w'):
            os.unlink(r.dir + '/gate')
            os.unlink(r.root + '/locks')
            r.d.ControllerExpandVolume(volume_id='a', capacity_range={'required_bytes': 10 * MIB})
        assert late.result().capacity_bytes == 10 * MIB
    assert r.volumes() == {'a': 10 * MIB} and r.is_tidy()


@suite.case
def late_snapshot(r):
    """The servers finish a snapshot that waits for a pod's mount, even after its call was killed and a new driver has cleaned up."""
    write(r.path(create(r, 'a')) + '/file', 'text')
    r.node.signal(signal.SIGSTOP)
    try:
        killed = r.d.CreateSnapshot.future(name='s', source_volume_id='a')
        wait_until('the link', lambda: os.listdir(r.root + '/snapshots') or os.listdir(r.root + '/creating'), 120, 0.05)
        r.d.kill()
        killed.cancel()
        r.d.start()
        wait_until('the cleanup', lambda: not r.d.children(), 120, 0.05)
    finally:
        r.node.signal(signal.SIGCONT)
    r.d.CreateSnapshot(name='s', source_volume_id='a')
    r.settle()


@suite.case
def races(r):
    """Two controllers, each with a mount of its own, get conflicting calls at once."""
    mount = r.mount('second').path
    os.mkdir(r.root + '-locked')
    with Driver(r.dir, mount + '/k8s', '--controller', name='second') as second, \
            Driver(r.dir, mount + '/k8s-locked', '--controller', name='locked') as third, open(r.root + '-locked/locks', 'w') as locks:
        fcntl.lockf(locks, fcntl.LOCK_EX)
        locked = third.CreateVolume.future(**request('a'))  # This waits for a few seconds.

        def race(*calls):
            pending = [getattr(d, method).future(**fields) for (method, fields), d in zip(calls, itertools.cycle((r.d, second)))]
            return [p.exception().code().name if p.exception() else 'OK' for p in pending]

        for n in range(3):
            v, s = 'v%d' % n, 's%d' % n
            codes = race(*[('CreateVolume', request(v, parameters={'uid': str(uid)})) for uid in range(6)])
            assert set(codes) <= {'OK', 'ABORTED', 'ALREADY_EXISTS'}, codes
            assert [uid for uid, code in enumerate(codes) if code == 'OK'] == [os.stat(r.path(v)).st_uid], codes
            grow = [('ControllerExpandVolume', {'volume_id': v, 'capacity_range': {'required_bytes': size * MIB}}) for size in (10, 9)]
            codes = race(*grow)
            assert set(codes) <= {'OK', 'ABORTED'} and r.volumes()[v] == (10 if codes[0] == 'OK' else 9) * MIB, codes
            write(r.path(v) + '/file', 'text')
            codes = race(*[('CreateSnapshot', {'name': s, 'source_volume_id': v})] * 4)
            assert set(codes) <= {'OK', 'ABORTED'} and (s in r.snapshots() or 'OK' not in codes), codes
            r.d.CreateSnapshot(name=s, source_volume_id=v)
            calls = [('CreateVolume', request('clone%d' % n, 0, volume=v)), ('DeleteVolume', {'volume_id': v}),
                     ('CreateVolume', request('restored%d' % n, 0, snapshot=s)), ('DeleteSnapshot', {'snapshot_id': s})]
            codes = race(*calls[::(-1) ** n])[::(-1) ** n]
            assert set(codes) <= {'OK', 'ABORTED', 'NOT_FOUND'}, codes
            for name, code in zip(('clone%d' % n, 'restored%d' % n), codes[::2]):
                assert read_tree(r.path(name)) == ({'file': 'text'} if code == 'OK' else {}), (name, codes)
        r.settle()
        fails('ABORTED', locked.result)


def interrupted(r, steps, attempt):
    """Calls @attempt with a driver whose processes die, or get an error, at one system call. It does so for each of them in turn."""
    trace, count = r.dir + '/trace', 0
    for step, fault in steps:
        for n in itertools.count({'mkdir': 5, 'ioctl': 3}.get(step, 1)):  # The earlier ones only check the mount and the layout.
            strace = ['strace', '-D', '-f', '-qq', '-b', 'execve', '-o', trace, '-e', 'trace=' + step, '-e',
                      'inject=%s:error=EIO%s:when=%d' % (step, fault, n)]
            with Driver(r.dir, r.root, '--controller', name='traced', within=strace) as d:
                attempt(d)
                wait_until('the end of the calls', lambda: not d.children(), 60, 0.01)
                tracee = '\n%d+++killed' % d.proc.pid
                d.kill()
            wait_until('the end of the trace', lambda: tracee in '\n' + read(trace).replace(' ', ''), 60, 0.01)
            if not any(words in read(trace) for words in ('INJECTED', '= ?')):
                break
            count += 1
            yield
        yield
    assert count >= len(steps), count


def succeeds(call, **fields):
    try:
        return call(**fields) is not None
    except grpc.RpcError:
        return False


def kills(r):
    def kill_at(*steps):
        return [(step, ':signal=KILL') for step in steps]

    def whole(volume):
        return read_tree(r.path(volume)) == {'sub/file': 'text'}

    def source():
        os.makedirs(r.path(create(r, 'source')) + '/sub', exist_ok=True)
        write(r.path('source') + '/sub/file', 'text')

    results = []
    source()
    fresh = request('a', parameters={'uid': '5', 'trash': '1h'})
    for fields, steps in ((fresh, kill_at('mkdir', 'chown', 'chmod', 'ioctl', 'setxattr', 'renameat2') + [('setxattr', ''), ('ioctl', '')]),
                          (request('a', volume='source'), kill_at('ioctl', 'renameat2'))):
        for n, _ in enumerate(interrupted(r, steps, lambda d: results.append(succeeds(d.CreateVolume, **fields)))):
            assert 'a' in r.volumes() or not results[-1]
            if n % 2 or 'a' in r.volumes():  # Otherwise the caller gives up, which must leave nothing behind either.
                r.d.CreateVolume(**fields)
                assert quota(r.path('a')) == 8 * MIB and (os.stat(r.path('a')).st_uid == 5 if fields is fresh else whole('a'))
            r.settle()
            r.d.DeleteVolume(volume_id='a')
    assert results.count(False) >= 16, results

    def grow(size):
        return {'volume_id': 'source', 'capacity_range': {'required_bytes': size}}

    def expand(d):
        succeeds(d.ControllerExpandVolume, **grow(r.volumes()['source'] + MIB))
    for _ in interrupted(r, kill_at('setxattr', 'ioctl'), expand):
        r.d.ControllerExpandVolume(**grow(max(q['hard_bytes'] for q in r.json('quota', 'list'))))
        r.settle()

    snapshot = {'name': 's', 'source_volume_id': 'source'}
    for _ in interrupted(r, kill_at('symlink', 'ioctl', 'mkdir'), lambda d: succeeds(d.CreateSnapshot, **snapshot)):
        r.d.CreateSnapshot(**snapshot)
        r.settle()
        assert r.snapshots() == ['s'] and read(r.root + '/snapshots/s/data/sub/file') == 'text'
        r.d.DeleteSnapshot(snapshot_id='s')

    def delete(d):
        r.settle()
        r.d.stop()  # Only the traced driver may clean up.
        succeeds(d.DeleteVolume, volume_id='source')
        wait_until('the first cleanup', lambda: not d.children(), 60, 0.01)
        succeeds(d.DeleteSnapshot, snapshot_id='s')
    r.d.DeleteVolume(volume_id='source')
    source()
    r.d.CreateSnapshot(**snapshot)
    for _ in interrupted(r, kill_at('renameat2', 'ioctl', 'unlinkat', 'rmdir'), delete):
        r.d.start()
        assert not r.volumes() or whole('source')
        r.empty()
        source()
        r.d.CreateSnapshot(**snapshot)
    kept = [e for e in r.json('trash', 'list', r.root + '/deleted')['removed'] if e['path'].startswith('source~') and 'files' in e]
    assert kept and all(e['files'] == 1 and '+' not in e['path'] for e in kept), kept


@suite.case
def wrong_mounts(r):
    os.mkdir(r.dir + '/local')
    sh('umask 077; %s --config=%s key add ordinary >%s/ordinary.key' % (program('tercet'), r.conf, r.dir))
    ordinary = Mount(r, r.dir + '/ordinary', 'key=' + r.dir + '/ordinary.key')
    ordinary.args[-2] = r.status()['members'][0]['endpoint'].removeprefix('tcp://') + ':/'  # The configuration has the servers' key.
    r.mounts.append(ordinary.mount())
    for root, code, reason in ((r.dir + '/local', 'UNAVAILABLE', 'Tercet mount'), (r.pods, 'FAILED_PRECONDITION', 'snapdir'),
                               (ordinary.path + '/k8s', 'FAILED_PRECONDITION', 'admin key')):
        with Driver(r.dir, root, '--controller', name='wrong') as d:
            assert reason in fails(code, d.CreateVolume, **request('a'))
    assert not os.listdir(r.dir + '/local') and not r.volumes()


@suite.case
def command_failures(r):
    """The gRPC code follows from the code of the command that failed, whatever its message says."""
    create(r, 'a')
    write(r.path('a') + '/file', 'x' * MIB)
    r.tercet('quota', 'set', r.root, '--bytes=1500K')
    assert 'quota' in fails('RESOURCE_EXHAUSTED', r.d.CreateVolume, **request('b', 0, volume='a'))
    r.tercet('quota', 'remove', r.root)

    os.mkdir(r.dir + '/bin')
    with Driver(r.dir, r.root, '--controller', name='mocked', within=['env', 'PATH=' + r.dir + '/bin']) as d:
        def refusal(code, script):
            write(r.dir + '/bin/tercet', '#!%s\nimport json, os, sys\n%s\n' % (sys.executable, script))
            os.chmod(r.dir + '/bin/tercet', 0o755)
            return fails(code, d.ControllerExpandVolume, volume_id='a', capacity_range={'required_bytes': 9 * MIB})
        for name, code in dict(limit_reached='RESOURCE_EXHAUSTED', no_space='RESOURCE_EXHAUSTED', try_again='ABORTED',
                               no_leader='UNAVAILABLE', own_keys='FAILED_PRECONDITION', failed='INTERNAL', unknown='INTERNAL').items():
            script = 'print(json.dumps({"output": "x" * 300000, "code": "%s"})); sys.exit("try again " * 30000)' % name
            assert refusal(code, script).startswith('try again')
        assert 'ended unexpectedly' in refusal('INTERNAL', 'os.kill(os.getpid(), 9)')
        assert refusal('INTERNAL', 'print("{"); sys.exit("no space left")') == 'no space left'


def life_cycle(r):
    write(r.path(create(r, 'a')) + '/file', 'text')
    r.d.CreateSnapshot(name='s', source_volume_id='a')
    r.d.ControllerExpandVolume(volume_id='a', capacity_range={'required_bytes': 9 * MIB})
    for copy in create(r, 'restored', snapshot='s'), create(r, 'clone', 0, volume='a'):
        assert read_tree(r.path(copy)) == {'file': 'text'}


@suite.case
def server_down(r):
    victims = [r.daemons[r.leader()], r.daemons['storage-1']]
    for daemon in victims:
        daemon.kill()
    life_cycle(r)
    r.empty()
    for daemon in victims:
        daemon.start()


@suite.case
def full_disks(r):
    """The servers refuse new files below 16 MiB. Leaving a little less than that spares their reserved space, which deletion needs."""
    def refused():
        st, n = os.statvfs(r.data_dir), next(numbers)
        with open(filler, 'ab') as f:
            os.posix_fallocate(f.fileno(), f.tell(), max(st.f_bavail * st.f_frsize - 12 * MIB, 1))
        requests = request('new%d' % n), request('clone%d' % n, 0, volume='a')
        return all(r.d.CreateVolume.future(**fields).code().name == 'RESOURCE_EXHAUSTED' for fields in requests)
    life_cycle(r)
    filler, numbers = r.data_dir + '/filler', itertools.count()
    wait_until('the refusal of new volumes', refused, 120, 0.2)
    r.empty()
    os.unlink(filler)
    wait_until('a new volume', lambda: succeeds(r.d.CreateVolume, **request('refused')), 60, 0.2)


def model(r):
    """Compares random calls and writes with a model, while the driver is killed and servers fail. Names are often reused."""
    def call(expected, method, **fields):
        # A clone that is killed keeps a temporary snapshot of its source for two minutes, which is too long to wait for.
        if rnd.random() < 0.2 and 'volume' not in (fields.get('volume_content_source') or {}):
            getattr(r.d, method).future(**fields)
            time.sleep(rnd.random() / 20)
            r.d.kill()
            r.d.start()
        if expected == 'OK':
            getattr(r.d, method)(**fields)
        else:
            fails(expected, getattr(r.d, method), **fields)
        outcomes.add((method, expected))
        return expected == 'OK'

    def create_volume(v, s):
        origin = rnd.choice([{}, {'snapshot': s}, {'volume': rnd.choice('abcd')}])
        source = snapshots.get(s) if 'snapshot' in origin else volumes.get(origin['volume']) if origin else {'size': MIB, 'files': {}}
        expected = ('OK' if volumes[v]['origin'] == origin else 'ALREADY_EXISTS') if v in volumes else 'OK' if source else 'NOT_FOUND'
        if call(expected, 'CreateVolume', **request(v, 0 if origin else MIB, **origin)) and v not in volumes:
            volumes[v] = {**source, 'origin': origin}

    def create_snapshot(v, s):
        expected = ('OK' if snapshots[s]['of'] == v else 'ALREADY_EXISTS') if s in snapshots else 'OK' if v in volumes else 'NOT_FOUND'
        if call(expected, 'CreateSnapshot', name=s, source_volume_id=v) and s not in snapshots:
            snapshots[s] = {**volumes[v], 'of': v}

    def delete_volume(v, s):
        call('OK', 'DeleteVolume', volume_id=v)
        volumes.pop(v, None)

    def delete_snapshot(v, s):
        call('OK', 'DeleteSnapshot', snapshot_id=s)
        snapshots.pop(s, None)

    def expand(v, s):
        size = rnd.randint(1, 8) * MIB
        if call('OK' if v in volumes else 'NOT_FOUND', 'ControllerExpandVolume', volume_id=v, capacity_range={'required_bytes': size}):
            volumes[v]['size'] = max(volumes[v]['size'], size)

    def append(v, s):
        if v in volumes:
            name, text = rnd.choice('xyz'), '%x' % rnd.getrandbits(40000)
            with open('%s/%s' % (r.path(v), name), 'a') as f:
                f.write(text)
            volumes[v]['files'] = {**volumes[v]['files'], name: volumes[v]['files'].get(name, '') + text}

    rnd, volumes, snapshots, outcomes = random.Random(int(os.environ.get('TC_SEED', 1))), {}, {}, set()
    for victim in None, 'storage-2', r.leader():
        if victim:
            r.daemons[victim].kill()
        for _ in range(50):
            step, = rnd.choices([create_volume, create_snapshot, delete_volume, delete_snapshot, expand, append], [6, 3, 2, 1, 1, 6])
            step(rnd.choice('abcd'), rnd.choice('stu'))
            assert r.volumes() == {v: state['size'] for v, state in volumes.items()} and r.snapshots() == sorted(snapshots)
        r.settle()
        for path, state in [*((r.path(v), volumes[v]) for v in volumes),
                            *((r.root + '/snapshots/%s/data' % s, snapshots[s]) for s in snapshots)]:
            assert read_tree(path) == state['files'], path
    for daemon in r.daemons.values():
        if not daemon.alive():
            daemon.start()
    assert len(outcomes) >= 9, outcomes


@suite.case
def storage_classes(r):
    def make(name, parameters, **more):
        r.d.CreateVolume(name=name, volume_capabilities=[capability()], parameters=parameters, **more)
        return r.json('class', 'get', r.path(name))['class']

    def capacity(name):
        return r.d.GetCapacity(parameters={'class': name}).available_capacity

    assert capacity('default') > capacity('cold') == 0
    fails('INVALID_ARGUMENT', make, 'a', {'class': '--wait'})
    assert 'no class cold' in fails('INTERNAL', make, 'a', {'class': 'cold'})
    wait_until('the class', lambda: r.tercet('class', 'add', 'cold', '--replicas=2', '--yes'), 60)
    wait_until('two replicas leave more space than three', lambda: capacity('cold') > 1.2 * capacity('default'), 60)
    assert make('a', {'class': 'cold'}) == make('a', {'class': 'cold'}) == 'cold'
    fails('ALREADY_EXISTS', make, 'a', {})
    snapshot = r.d.CreateSnapshot(name='s', source_volume_id='a').snapshot.snapshot_id
    assert make('restored', {'class': 'cold'}, volume_content_source={'snapshot': {'snapshot_id': snapshot}}) == 'cold'
    assert make('clone', {}, volume_content_source={'volume': {'volume_id': 'a'}}) == 'default'
    r.tercet('class', 'remove', 'cold')


def main():
    need_fuse()
    need_root('changing owners and mounting a tmpfs')
    isolate_mounts()
    with Rig(cluster_conf='pg_count=64') as r:
        r.begin()
        default = (sizes, parameters, bad_requests, names_and_pages, snapshots_and_clones, deletion, late_snapshot, races,
                   access_modes, overtaken, long_chain, trash_limits, recovery,
                   storage_classes, wrong_mounts, command_failures, server_down, full_disks)
        for case in [globals()[name] for name in sys.argv[1:]] or suite.chosen(*default):
            print(case.__name__, flush=True)
            case(r)
            r.empty()


if __name__ == '__main__':
    main()
