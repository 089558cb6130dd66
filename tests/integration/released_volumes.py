# SPDX-License-Identifier: Apache-2.0
"""Support for the compatibility tests of CSI volumes. Import this module before doing any work, for the reason given in csi.py."""
import contextlib, errno, os

from cluster import fails_with, read, read_tree, sh, wait_until, write, write_tree
from csi import Driver, capability, fails, grpc
from mount_message import OWNER_GET, leading_numbers, send

MIB = 1 << 20
HELD = 1  # of enum owner_state
FILES = {'file': 'in the snapshot', 'below/other': 'unchanged'}


def driver(c, build, mount, service='--controller', name='csi'):
    """The driver runs the command `tercet` of its own release."""
    return Driver(c.dir, mount + '/k8s', service, name=name, executable=build + '/tools/tercet-csi',
                  within=['env', 'PATH=%s/tools:%s' % (build, os.environ['PATH'])])


def repeated(method, **fields):
    """Like the sidecars, this repeats a call whose outcome is open."""
    def attempt():
        try:
            return [method(**fields)]
        except grpc.RpcError as e:
            if e.code().name not in ('ABORTED', 'UNAVAILABLE'):
                raise
            return None
    return wait_until(method.path, attempt, 120)[0]


def request(name, size=MIB, **fields):
    return {'name': name, 'capacity_range': {'required_bytes': size}, 'volume_capabilities': [capability()], **fields}


def data_of(mount, volume):
    return '%s/k8s/volumes/%s/data' % (mount, volume)


def start_volume(c, build, mount, name):
    """Creates a volume that differs from its snapshot. Returns what continue_volume() expects."""
    os.makedirs(mount + '/k8s', exist_ok=True)
    with driver(c, build, mount) as d:
        volume = repeated(d.CreateVolume, **request(name)).volume.volume_id
        write_tree(data_of(mount, volume), FILES)
        snapshot = repeated(d.CreateSnapshot, name=name + '-snapshot', source_volume_id=volume).snapshot.snapshot_id
    write(data_of(mount, volume) + '/file', 'later')
    return {'name': name, 'volume': volume, 'snapshot': snapshot}


def continue_volume(c, build, mount, started):
    """The driver of @build recognizes, expands, restores and deletes the volume."""
    name, volume, snapshot = started['name'], started['volume'], started['snapshot']
    data = data_of(mount, volume)
    assert read_tree(data) == FILES | {'file': 'later'}
    assert fails_with(errno.EDQUOT, os.truncate, data + '/file', 2 * MIB)
    with driver(c, build, mount) as d:
        assert repeated(d.CreateVolume, **request(name)).volume.volume_id == volume
        fails('ALREADY_EXISTS', repeated, d.CreateVolume, **request(name, 4 * MIB))
        assert [e.snapshot.snapshot_id for e in repeated(d.ListSnapshots, source_volume_id=volume).entries] == [snapshot]
        repeated(d.ControllerExpandVolume, volume_id=volume, capacity_range={'required_bytes': 4 * MIB})
        os.truncate(data + '/file', 2 * MIB)
        restored = repeated(d.CreateVolume, **request(name + '-restored', volume_content_source={'snapshot': {'snapshot_id': snapshot}}))
        repeated(d.DeleteSnapshot, snapshot_id=snapshot)
        repeated(d.DeleteVolume, volume_id=volume)
        assert not os.path.exists(data) and read_tree(data_of(mount, restored.volume.volume_id)) == FILES


@contextlib.contextmanager
def published(c, first, last, mount, started):
    """The driver of the build @first binds the volume for a pod, and that of @last takes it over. This needs isolate_mounts()."""
    pods = c.dir + '/pods'
    target = {'volume_id': started['volume'], 'target_path': pods + '/mount'}
    sh('mkdir {0} && mount -t tmpfs --make-shared tmpfs {0}'.format(pods))
    try:
        with driver(c, first, mount, '--node=worker') as d:
            repeated(d.NodePublishVolume, volume_capability=capability(), **target)
        yield
        assert read(pods + '/mount/file') == 'later'
        with driver(c, last, mount, '--node=worker') as d:
            repeated(d.NodePublishVolume, volume_capability=capability(), **target)
            repeated(d.NodeUnpublishVolume, **target)
        assert not os.listdir(pods)
    finally:
        sh('umount -l ' + pods)


# ---- what release 0.4.0 added: a ReadWriteOnce volume has an owner ----

@contextlib.contextmanager
def node(c, build, mount, name):
    """Runs the driver of the node @name. Yields a function that publishes the volume "owned". This needs isolate_mounts()."""
    pods = '%s/pods-%s' % (c.dir, name)
    sh('mkdir -p {0} && mount -t tmpfs tmpfs {0}'.format(pods))
    try:
        with driver(c, build, mount, '--node=' + name, name) as d:
            def publish():
                repeated(d.NodePublishVolume, volume_id='owned', target_path=pods + '/mount',
                         volume_capability=capability('SINGLE_NODE_WRITER'))
                return pods + '/mount'
            yield publish
    finally:
        sh('umount -l ' + pods)


def owner_serial(mount, name):
    """Asserts that the node @name holds the volume, and returns the serial number of that claim."""
    status, reply = send(data_of(mount, 'owned'), OWNER_GET, {2: 0})
    numbers = leading_numbers(reply)
    _, serial, state = next(numbers), next(numbers), next(numbers)
    assert (status, state) == (0, HELD) and name.encode() in reply, (status, state, reply.rstrip(b'\0'))
    return serial


@contextlib.contextmanager
def owning(c, build, mount):
    """Creates and publishes the volume, and yields the serial number of the claim. The node never releases it, as if it lost power."""
    os.makedirs(data_of(mount, 'owned'))
    with node(c, build, mount, 'first-owner') as publish:
        write(publish() + '/file', 'by the first owner')
        yield owner_serial(mount, 'first-owner')


def start_owned(c, build, mount):
    """Returns what take_over_owned() expects."""
    with owning(c, build, mount) as serial:
        return serial


def is_exclusive(c, build, mount, owner):
    """The owner's mount must be running, and @mount is another one."""
    with node(c, build, mount, 'rival') as publish:
        assert 'in use on node ' + owner in fails('FAILED_PRECONDITION', publish)


def take_over_owned(c, build, mount, serial):
    """The owner's mount is gone. The volume still names it, and then moves to the node of @mount."""
    assert owner_serial(mount, 'first-owner') == serial
    with node(c, build, mount, 'second-owner') as publish:
        def attempt():
            try:
                return publish()
            except grpc.RpcError as e:
                assert 'in use on node first-owner' in e.details(), e
                return None
        target = wait_until('the volume to move', attempt, 120, 0.5)
        assert read(target + '/file') == 'by the first owner'
        write(target + '/file', 'by the second owner')
    assert owner_serial(mount, 'second-owner') > serial
