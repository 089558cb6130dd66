# SPDX-License-Identifier: Apache-2.0
"""Steps that compare everything, disturb the cluster, or change its keys. None of them may change what clients see."""
import errno
import os

from cluster import wait_until
from compare import same_filesystem, same_node
from model import ROOT, SNAPSHOTS
from rig import PATIENCE
from run import ALWAYS, step
from steps_handles import read_held, release
from system import launch
from verdict import Failure, Refused, expect, require


@step('checks', 3, ALWAYS, path='any_source')
def check(run, mount, path):
    same_node(run.at(mount, path), run.existing(path), None if SNAPSHOTS in path else run.model.root.links())


@step('checks', 0.5, ALWAYS)
def check_all(run, mount):
    for slot in run.handles:    # These go first, because opening a file by name can refresh the kernel's cache.
        read_held(run, slot, 1)
    same_filesystem(run.at(mount, ''), run.model)


@step('faults', 3.5, ALWAYS, delay_ms=[0, 0, 1, 3, 10, 30, 100])
def inject(run, fault, mount, delay_ms):
    run.rig.inject(fault, mount, delay_ms)
    run.counts['(%s)' % fault.rstrip('-123')] += 1


@step('faults', 1.5, ALWAYS)
def revive(run):
    run.rig.settle()
    require(run.rig.down)
    run.rig.revive()


@step('replicas', 0.5, factor=[1, 1, 2, 3], wait=[False, False, True])
def change_replicas(run, factor, wait):
    """Unless it waits, the following steps run during the change. The rig returns to three replicas before a storage node fails."""
    if factor == 1 and run.rig.classes:
        result = run.rig.tercet_as(ROOT, 'replicas', '--yes', '1')
        expect(result.returncode != 0 and 'needs at least 2 replicas' in result.stdout, 'one replica was not refused', result.stdout)
        raise Refused('too few replicas')
    run.rig.set_replicas(str(factor), *['--wait'] * wait)


@step('faults', 0.4, device=['fast1', 'fast2', 'none'])
def move_journal(run, device):
    """The following steps run while node 1 moves its journal and index, and may kill it meanwhile."""
    run.rig.inject('kill-storage-1', None, 0)
    run.rig.set_fast_device(device)
    run.rig.revive('storage')


def unmount(run, mount):
    run.rig.settle()
    for slot in [slot for slot, handle in run.handles.items() if handle.mount == mount]:
        release(run, slot)
    launch(run.rig.clients[mount].umount, PATIENCE)


@step('faults', 0.2)
def remount(run, mount):
    unmount(run, mount)
    launch(run.rig.clients[mount].mount, PATIENCE)


@step('faults', 0.3, how=['kill servers', 'kill gateway', 'stop everything'])
def restart(run, how):
    """When only the servers are killed, the mounts keep their open files, locks and unflushed data."""
    rig = run.rig
    rig.revive()
    rig.disturbed = True
    mounts = list(rig.clients) if how == 'stop everything' else []
    servers = [] if how == 'kill gateway' else [rig.daemons[name] for name in rig.servers]
    gateways = [] if how == 'kill servers' else rig.gateways
    for mount in mounts:
        unmount(run, mount)
    for gateway in gateways:
        gateway.kill()
    for server in servers:
        server.stop(PATIENCE) if how == 'stop everything' else server.kill()
    for server in servers:
        launch(server.start)
    for gateway in gateways:
        rig.start_gateway(gateway)
    for mount in mounts:
        launch(rig.clients[mount].mount, PATIENCE)


@step('keys', 0.3)
def replace_key(run):
    """Give mount B a new key and revoke the old one, which must then be refused."""
    rig = run.rig
    old, rig.key_of_b = rig.key_of_b, rig.new_key()
    unmount(run, 'B')
    run.tercet('key', 'revoke', old)
    revoked = rig.new_mount('revoked', old, wait=True)
    launch(revoked.start)
    wait_until('the revoked key is refused', lambda: revoked.said('was revoked') or revoked.is_mounted(), PATIENCE)
    expect(not revoked.is_mounted(), 'a revoked key can mount', old)
    revoked.kill()
    rig.clients['B'] = rig.mount_with('B', rig.key_of_b)


@step('keys', 0.3)
def read_only_client(run):
    """A third client with a read-only key and empty caches sees everything and can change nothing."""
    rig = run.rig
    client = rig.mount_with('read-only', rig.new_key('--read-only'), wait=True)
    top = os.path.join(client.path, run.top)
    try:
        same_filesystem(top, run.model)
        try:
            os.mkdir(top + '/forbidden')
            raise Failure('a read-only key can write', top)
        except OSError as error:
            if error.errno != errno.EROFS:
                raise
    finally:
        launch(client.umount, PATIENCE)
