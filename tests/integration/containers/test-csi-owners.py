#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""A ReadWriteOnce volume is on one node at a time, and a node that it has left can no longer change it.

Each of two nodes is a mount and a node service. With the argument "fourth", the test starts with the programs of release 0.3.0."""
import suite
from csi import Driver, capability, fails
import contextlib
import errno
import fcntl
import json
import mmap
import os
import re
import signal
import subprocess
import sys

import grpc
import released
from cluster import BUILD, Cluster, fails_with, isolate_mounts, may_fail_with, need_fuse, read, read_tree, sh, wait_until, write
from manual import SOURCE
from mount_message import CLAIM, INVAL, PERM, RELEASE, SHARE, change_owner

suite.declare(runs={'': '', 'fourth': 'heavy'})

ONCE, ONE_POD, MANY = 'SINGLE_NODE_MULTI_WRITER', 'SINGLE_NODE_SINGLE_WRITER', 'MULTI_NODE_MULTI_WRITER'


class Node:
    def __init__(self, c, name, options='snapdir=none,containers=restricted'):
        self.pods, self.mount = f'{c.dir}/pods/{name}', c.mount(name, options)
        self.driver = Driver(c.dir, self.mount.path, '--node=' + name, '--mount-timeout=10min', name='csi-' + name)

    def create(self, volume):
        os.makedirs(f'{self.mount.path}/volumes/{volume}/data')

    def at(self, volume, pod):
        os.makedirs(f'{self.pods}/{pod}/{volume}', exist_ok=True)
        return {'volume_id': volume, 'target_path': f'{self.pods}/{pod}/{volume}/mount'}

    def publish(self, volume, pod='pod', mode=ONCE, **fields):
        self.driver.NodePublishVolume(**self.at(volume, pod), volume_capability=capability(mode), **fields)
        return self.at(volume, pod)['target_path']

    def refused(self, *args, **fields):
        return fails('FAILED_PRECONDITION', self.publish, *args, **fields)

    def take_over(self, volume):
        def attempt():
            with contextlib.suppress(grpc.RpcError):
                return self.publish(volume)
        wait_until('the volume to move', attempt, 120, 0.5)
        return self.publish(volume)

    def unpublish(self, volume, pod='pod'):
        self.driver.NodeUnpublishVolume(**self.at(volume, pod))

    def condition(self, volume):
        return self.driver.NodeGetVolumeStats(volume_id=volume, volume_path=self.at(volume, 'pod')['target_path']).volume_condition


def synced_file(path):
    fd = os.open(path, os.O_RDWR | os.O_CREAT)
    os.write(fd, b'synced')
    os.fsync(fd)
    return fd


@suite.case
def one_node_at_a_time(a, b):
    a.create('v')
    left_open = synced_file(a.publish('v') + '/file')
    a.publish('v', 'second')
    for pod in 'pod', 'second':
        for how in {}, {'mode': ONE_POD}, {'mode': MANY}, {'readonly': True}:
            assert 'in use on node a' in b.refused('v', **how)
        a.unpublish('v', pod)
    target = b.publish('v', mode=ONE_POD)
    assert 'in use on node b' in a.refused('v', mode=ONE_POD)
    assert fails_with(errno.EROFS, os.write, left_open, b'late')
    os.close(left_open)
    assert read(target + '/file') == 'synced'


def change_owner_as(path, op, **caller):
    """run_as() forks, so it runs in an interpreter that has not loaded gRPC."""
    code = f'import callers, mount_message; print(callers.run_as(lambda: mount_message.change_owner({path!r}, {op}), **{caller!r}))'
    return int(subprocess.check_output([sys.executable, '-B', '-c', code], env=os.environ | {'PYTHONPATH': ':'.join(sys.path)}))


@suite.case
def pods_and_users_cannot_claim(c, a):
    a.create('guarded')
    target, box = a.publish('guarded'), c.dir + '/box'
    os.mkdir(box)
    os.chmod(c.dir, 0o755)
    assert change_owner_as(box, SHARE, binds=[(target, box, 'rw')]) == PERM
    assert change_owner_as(target, CLAIM, uid=2001) == PERM
    assert change_owner(target, 3) == INVAL


@suite.case
def several_access_modes(a, b):
    a.create('modes')
    a.publish('modes')
    b.refused('modes', volume_context={'shared': 'readers'})
    b.publish('modes', 'reader', readonly=True, volume_context={'shared': 'readers'})
    os.setxattr(b.mount.path + '/volumes/modes', 'user.tercet.csi.shared', b'true')
    for node in a, b, a:
        write(node.publish('modes') + '/file', 'shared')
    assert not b.condition('modes').abnormal
    os.removexattr(b.mount.path + '/volumes/modes', 'user.tercet.csi.shared')
    a.publish('modes')
    assert 'belongs to node a' in b.condition('modes').message and not a.condition('modes').abnormal


@suite.case
def readers_do_not_hold_the_volume(a, b):
    a.create('read')
    context = {'volume_context': {'shared': 'readers'}}
    views = [node.publish('read', 'reader', readonly=True, **context) for node in (a, b)]
    for node in a, b, a:
        write(node.publish('read', **context) + '/file', node.pods)
        node.unpublish('read')
        assert [read(view + '/file') for view in views] == [node.pods] * 2
    a.create('unshared')
    a.publish('unshared', 'reader', readonly=True)
    a.publish('unshared')
    a.unpublish('unshared')
    b.refused('unshared')


@suite.case
def controller_on_a_former_owner(c, a, b):
    b.create('retired')
    old = b.publish('retired')
    write(old + '/file', 'data')
    assert change_owner(old, RELEASE) == 0
    a.publish('retired')
    a.unpublish('retired')
    with Driver(c.dir, b.mount.path, '--controller', name='controller') as controller:
        controller.DeleteVolume(volume_id='retired')
        wait_until('the cleanup to wait for the old pod', lambda: controller.said('method=background'))
        assert fails_with(errno.EROFS, write, old + '/file', 'late')
        b.unpublish('retired')
        controller.DeleteVolume(volume_id='retired')
        wait_until('the deletion', lambda: not os.listdir(b.mount.path + '/deleted'))


@suite.case
def driver_dies_before_the_release(a, b):
    for volume in 'orphan', 'deleted', 'used':
        a.create(volume)
        a.publish(volume)
    a.driver.kill()
    sh(f'umount -i -l {a.pods}/pod/orphan/mount {a.pods}/pod/deleted/mount')
    os.rename(b.mount.path + '/volumes/deleted', b.mount.path + '/volumes/recovered')
    b.refused('orphan')
    a.driver.start()
    b.take_over('orphan')
    b.take_over('recovered')
    b.refused('used')


def marks(node):
    return os.listdir(node.mount.path + '/unowned') if os.path.exists(node.mount.path + '/unowned') else []


@suite.case
def volumes_of_an_earlier_driver(a, b):
    """The new driver protects them before the kubelet has repeated its calls."""
    a.driver.kill()
    volumes = 'kept', 'ended', 'vanished', 'shared', 'contested'
    for volume in volumes:
        a.create(volume)
        sh('mkdir {1} && mount --bind {0} {1}'.format(f'{a.mount.path}/volumes/{volume}/data', a.at(volume, 'pod')['target_path']))
    b.publish('contested')
    a.driver.start()
    wait_until('the marks', lambda: len(marks(b)) == len(volumes))
    b.unpublish('contested')
    for volume in volumes:
        assert 'in use on node a' in b.refused(volume)
    a.publish('kept')
    assert 'access mode allows only one' in b.refused('kept')
    for node in b, a:
        node.publish('shared', mode=MANY)
    for volume in 'ended', 'contested':
        a.unpublish(volume)
        b.publish(volume)
    assert len(marks(b)) == 1
    a.unpublish('shared')
    a.driver.kill()
    sh(f'umount -i -l {a.pods}/pod/vanished/mount')
    a.driver.start()
    b.take_over('vanished')
    assert not marks(b)


@suite.case
def machine_freezes(c, a, b):
    """The machine also runs the leader and a storage node, which do not return."""
    a.create('db')
    a.create('other')
    leader, old, other = c.leader(), a.publish('db'), a.publish('other')
    fds = {name: synced_file(f'{old}/{name}') for name in ('locked', 'buffered', 'mapped', 'replaced', 'idle')}
    neighbor, mapping = synced_file(other + '/file'), mmap.mmap(fds['mapped'], 0)
    for fd in fds['locked'], neighbor:
        fcntl.flock(fd, fcntl.LOCK_EX)
    mapping[:] = b'stored'
    for fd in fds['buffered'], neighbor:
        os.pwrite(fd, b'buffered', 0)
    a.mount.signal(signal.SIGSTOP)
    try:
        c.daemons[leader].kill()
        c.daemons['storage-1'].kill()
        new = b.take_over('db')
        with open(new + '/locked') as f:
            fcntl.flock(f, fcntl.LOCK_EX | fcntl.LOCK_NB)
        write(new + '/next', 'new')
        os.rename(new + '/next', new + '/replaced')
        before = read_tree(new)
    finally:
        a.mount.signal(signal.SIGCONT)
    for call, *args in ((os.pwrite, fds['locked'], b'late', 0), (os.ftruncate, fds['locked'], 1), (os.unlink, old + '/idle'),
                        (os.mkdir, old + '/late'), (write, old + '/idle', 'late'), (os.chmod, old, 0o700)):
        assert fails_with(errno.EROFS, call, *args), (call, args)
    assert any(may_fail_with(code, os.pwrite, fds['replaced'], b'late', 0) for code in (errno.EROFS, errno.ESTALE))
    assert read(old + '/replaced') == 'new'
    os.fsync(neighbor)
    os.close(neighbor)
    assert read(b.mount.path + '/volumes/other/data/file') == 'buffered'
    assert a.condition('db').abnormal and not a.condition('other').abnormal

    b.unpublish('db')
    for pod in 'pod', 'next':
        assert 'has taken over' in a.refused('db', pod)
    a.unpublish('db')
    back = a.publish('db', 'next')
    for fd in fds.values():
        assert any(may_fail_with(code, os.pwrite, fd, b'late', 0) for code in (errno.EIO, errno.ESTALE))
        with contextlib.suppress(OSError):
            os.close(fd)
    mapping.close()
    after = read_tree(back)
    assert after == before, (before, after)
    for name in fds:
        os.close(synced_file(f'{back}/{name}'))


def readiness(template, mount):
    """Runs the part of a pod's readiness probe that examines the mount."""
    command = re.search(r'timeout 3 tercet-csi .*\)\)', read(f'{SOURCE}/packaging/helm/tercet-csi/templates/{template}.yaml'))[0]
    env = {'PATH': f'{BUILD}/tools:{os.environ["PATH"]}', 'MOUNT_POINT': mount.path}
    return subprocess.run(['bash', '-c', command.replace('=/mnt', '=$MOUNT_POINT')], env=env, capture_output=True, text=True)


@suite.case
def evicted_owner(c, a, b):
    a.create('evicted')
    a.publish('evicted')
    assert not a.condition('evicted').abnormal and a.driver.Probe().ready.value
    assert readiness('mount', a.mount).returncode == 0 == readiness('controller', a.mount).returncode
    sessions = json.loads(c.tercet('client', 'list', '--json').stdout)['clients']
    c.tercet('client', 'evict', str(max(s['id'] for s in sessions if s['mount'] == a.mount.path)), timeout=120)
    assert a.condition('evicted').abnormal
    wait_until('the cause', lambda: 'was evicted' in a.condition('evicted').message, 60)
    wait_until('the probe', lambda: not a.driver.Probe().ready.value, 90)
    for template in 'mount', 'controller':
        assert (p := readiness(template, a.mount)).returncode == 1 and 'was evicted' in p.stderr, p
    assert b.driver.Probe().ready.value and readiness('mount', b.mount).returncode == 0
    a.unpublish('evicted')


def upgrade(c, a, b, build, programs):
    """Volumes work with older programs. One that is already published stays on its node, and gets its owner with the next call."""
    a.create('v')
    write(a.publish('v') + '/file', 'old')
    assert a.driver.said('not enforced') and not a.condition('v').abnormal
    for name, args in programs.items():
        c.daemons[name].stop()
        c.daemons[name].args = args
        c.daemons[name].start()
    c.wait_healthy()
    b.publish('v')
    b.unpublish('v')
    a.create('new')
    c.tercet('meta', 'upgrade')
    assert 'in use on node a' in b.refused('v')
    b.publish('new')
    assert 'in use on node b' in a.refused('new')
    b.unpublish('new')
    a.publish('v')
    assert 'access mode allows only one' in b.refused('v') and not marks(b)
    b.mount.umount()
    released.with_programs_of(b.mount, build)
    b.mount.mount()
    b.create('w')
    write(b.publish('w') + '/file', 'old client')
    assert b.driver.said('volume=w')
    refusal = a.refused('w')
    assert 'in use on node b' in refusal
    os.unlink(refusal.split('delete ')[-1])
    a.publish('w')


def main():
    need_fuse()
    isolate_mounts()
    build = released.need_release(released.RELEASES[sys.argv[1]]) if len(sys.argv) > 1 else None
    with Cluster(cluster_conf='pg_count=64') as c:
        programs = {name: list(d.args) for name, d in c.daemons.items() if build and name.startswith('meta')}
        for name in programs:
            released.with_programs_of(c.daemons[name], build)
        a, b = Node(c.start(), 'a'), Node(c, 'b', 'containers=restricted')
        sh(f'mkdir {c.dir}/pods && mount -t tmpfs tmpfs {c.dir}/pods')
        try:
            with a.driver, b.driver:
                if build:
                    upgrade(c, a, b, build, programs)
                    return
                one_node_at_a_time(a, b)
                pods_and_users_cannot_claim(c, a)
                several_access_modes(a, b)
                readers_do_not_hold_the_volume(a, b)
                controller_on_a_former_owner(c, a, b)
                driver_dies_before_the_release(a, b)
                volumes_of_an_earlier_driver(a, b)
                machine_freezes(c, a, b)
                evicted_owner(c, a, b)
        finally:
            sh(f'umount -i -l {c.dir}/pods')


if __name__ == '__main__':
    main()
