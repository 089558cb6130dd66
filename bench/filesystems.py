# SPDX-License-Identifier: Apache-2.0
"""Sets up each of the compared filesystems on a testbed, with three replicas and a FUSE mount on each client.

The testbed stops them again.
"""
import contextlib
import glob
import json
import os
import re
import shutil
import signal
import subprocess
import uuid
from collections.abc import Iterable

from fsops import Failed, run
from harness import cl
from six_disks import set_zones
from testbed import WITH_PARENT, Host, Testbed, stop, unmount


def output(*command: str) -> str:
    return subprocess.run(command, capture_output=True, text=True, check=True, timeout=120).stdout


class Filesystem:
    """A subclass starts its servers, sets .client to the command that serves a mount point in the foreground, and calls mount().

    .paths are the mount points of the testbed's clients, and .path is the first of them.
    """
    title = ''  # the heading of its column, if that is not the name of the class
    programs: tuple[str, ...] = ()
    packages = ''  # the Debian packages that contain the programs

    def __init__(self, bed: Testbed) -> None:
        self.bed, self.paths = bed, [bed.directory(f'mnt{i}') for i in range(1, len(bed.clients) + 1)]
        self.path = self.paths[0]
        self.client: list[str] = []
        self.environment = {'MOUNT': self.path}

    @classmethod
    def check_installed(cls) -> None:
        if not all(map(shutil.which, cls.programs)):
            raise Failed(f'{cls.__name__} is not installed; run: apt-get install {cls.packages}')

    def mount(self) -> None:
        self.daemons = {path: self.bed.start(host, *self.client, path) for host, path in zip(self.bed.clients, self.paths)}
        for daemon in self.daemons.values():
            self.bed.callback(stop, daemon, 5)
        for path in self.paths:
            self.bed.callback(unmount, path)
        for path, daemon in self.daemons.items():
            self.bed.wait_mounted(path, daemon)
            os.statvfs(path)

    def remount(self) -> None:
        for path, daemon in self.daemons.items():
            unmount(path)
            stop(daemon, 60)
        self.mount()


class Local(Filesystem):
    """The first server's disk without any network or replication, as a limit."""

    def __init__(self, bed: Testbed) -> None:
        super().__init__(bed)
        self.path = self.environment['MOUNT'] = bed.disks[0]
        self.paths = [self.path] * len(bed.clients)

    def remount(self) -> None:
        pass


class TercetCluster(cl.Cluster):
    """Each server runs a metadata server and a storage node for each of its disks. With keys, Tercet encrypts its connections."""

    def __init__(self, bed: Testbed, settings: str) -> None:
        self.bed = bed
        super().__init__(storages=len(bed.disks), keys=bed.keys, cluster_conf=settings)
        if len(bed.disks) > len(bed.servers):
            set_zones(self.conf)

    def host(self, name: str) -> Host:
        return self.bed.servers[(int(name[-1]) - 1) % len(self.bed.servers)]

    def endpoint(self, name: str, port: int) -> str:
        return 'tcp://%s:%d' % (self.host(name).address if self.bed.link else '127.0.0.1', port)

    def within(self, name: str) -> list[str]:
        return WITH_PARENT + (self.host(name).enter if name.startswith(('meta-', 'storage-')) else [])

    def data(self, name: str) -> str:
        return self.bed.disks[int(name[-1]) - 1] if name.startswith('storage-') else super().data(name)


class Tercet(Filesystem):
    """The programs are those in cl.BUILD. @settings are further lines for [cluster]."""

    def __init__(self, bed: Testbed, settings: str = '') -> None:
        super().__init__(bed)
        self.cluster = bed.enter_context(TercetCluster(bed, settings))
        if bed.fast:
            cl.write(self.cluster.conf, re.sub(r'\[storage\.\d]\n', lambda head: f'{head[0]}fast={bed.fast}\n', cl.read(self.cluster.conf)))
        self.cluster.start().wait_healthy()
        options = os.environ.get('TERCET_MOUNT_OPTIONS')
        self.client = [cl.program('tercet-fuse'), *(['-o', options] if options else []), '--config=' + self.cluster.conf]
        self.environment['TERCET_CONFIG'] = self.cluster.conf
        self.mount()


class MooseFS(Filesystem):
    """On spinning disks it syncs chunks when it closes them, and its change log; by default it syncs neither."""
    programs = ('mfsmaster', 'mfschunkserver', 'mfsmount', 'mfscli')
    packages = 'moosefs-master moosefs-chunkserver moosefs-client moosefs-cli'
    always_syncs = False

    def __init__(self, bed: Testbed) -> None:
        super().__init__(bed)
        master, sync = bed.servers[0].address, int(self.always_syncs or bed.spinning)
        shutil.copy('/var/lib/mfs/metadata.mfs.empty', bed.directory('master') + '/metadata.mfs')
        conf = self.configure('master', EXPORTS_FILENAME=bed.file('exports', '* / rw,alldirs,admin,maproot=0:0\n'),
                              TOPOLOGY_FILENAME=bed.file('topology'), CHANGELOG_SAVE_MODE=2 * sync)
        bed.start(bed.servers[0], 'mfsmaster', '-f', '-c', conf, 'start')
        cl.wait_until('the MooseFS master', lambda: 'avail space' in output('mfscli', '-H', master, '-SIG', '-p'), 60)
        for i, (host, disk) in enumerate(zip(bed.servers, bed.disks)):
            conf = self.configure(f'chunkserver{i}', HDD_CONF_FILENAME=bed.file(f'disks{i}', disk + '\n'), MASTER_HOST=master,
                                  CSSERV_LISTEN_HOST=host.address, CSSERV_LISTEN_PORT=9422 + i, HDD_FSYNC_BEFORE_CLOSE=sync)
            bed.start(host, 'mfschunkserver', '-f', '-c', conf, 'start')
        cl.wait_until('three MooseFS chunkservers', lambda: self.servers_with_space(master) == 3, 120, 0.5)
        self.client = ['mfsmount', '-f', '-H', master]
        self.mount()
        run([*bed.clients[0].enter, 'mfssetgoal', '-r', '3', self.path])
        run([*bed.clients[0].enter, 'mfssettrashtime', '-r', '0', self.path])

    def configure(self, name: str, **settings: object) -> str:
        settings.update(WORKING_USER='root', WORKING_GROUP='root', DATA_PATH=self.bed.directory(name))
        return self.bed.file(name + '.cfg', ''.join(f'{key} = {value}\n' for key, value in settings.items()))

    @staticmethod
    def servers_with_space(master: str) -> int:
        rows = [line.split('\t') for line in output('mfscli', '-H', master, '-SCS', '-p').splitlines()]
        return sum(any(cell.isdigit() and int(cell) > 1 << 30 for cell in row) for row in rows)


class SyncedMooseFS(MooseFS):
    """MooseFS in its safest configuration. It still answers an application's fsync before it has synced the chunk."""
    title = 'MooseFS, synced'
    always_syncs = True


class CephFS(Filesystem):
    """One monitor, manager and MDS, and three OSDs with BlueStore in a file. Unless the disks spin, BlueStore uses its SSD settings."""
    programs = ('ceph', 'ceph-mon', 'ceph-mgr', 'ceph-osd', 'ceph-mds', 'ceph-fuse', 'monmaptool')
    packages = 'ceph-mon ceph-mgr ceph-osd ceph-mds ceph-fuse ceph-common'

    def __init__(self, bed: Testbed) -> None:
        super().__init__(bed)
        first, fsid = bed.servers[0], str(uuid.uuid4())
        monitor = f'[v2:{first.address}:3300,v1:{first.address}:6789]'
        self.conf = self.configure(fsid, monitor)
        run(['monmaptool', '--create', '--addv', 'a', monitor, '--fsid', fsid, bed.dir + '/monmap'])
        run(['ceph-mon', '-c', self.conf, '--mkfs', '-i', 'a', '--monmap', bed.dir + '/monmap'])
        bed.start(first, 'ceph-mon', '-f', '-c', self.conf, '-i', 'a')
        bed.start(first, 'ceph-mgr', '-f', '-c', self.conf, '-i', 'a')
        self.osds: dict[int, subprocess.Popen] = {}
        self.add_osds()
        self.ceph('osd', 'pool', 'create', 'metadata', '16')
        self.ceph('osd', 'pool', 'create', 'data', '32')
        self.ceph('fs', 'new', 'bench', 'metadata', 'data')
        bed.start(first, 'ceph-mds', '-f', '-c', self.conf, '-i', 'a')
        cl.wait_until('a healthy CephFS', self.ready, 180, 1)
        self.client = ['ceph-fuse', '-f', '-c', self.conf, '--id', 'admin']
        self.mount()

    def add_osds(self) -> None:
        for i in range(len(self.bed.disks)):
            self.format_osd(i)
        self.start_osds(range(len(self.bed.disks)))

    def format_osd(self, i: int) -> None:
        osd_uuid = str(uuid.uuid4())
        self.ceph('osd', 'new', osd_uuid, str(i))
        run(['ceph-osd', '-c', self.conf, '-i', str(i), '--mkfs', '--osd-uuid', osd_uuid])

    def start_osds(self, numbers: Iterable[int]) -> None:
        for i in numbers:
            host = self.bed.servers[i % len(self.bed.servers)]
            self.osds[i] = self.bed.start(host, 'ceph-osd', '-c', self.conf, '-i', str(i), '-f', '--public-addr', host.address,
                                          '--cluster-addr', host.address)
        cl.wait_until('the Ceph OSDs', lambda: json.loads(self.ceph('osd', 'stat', '-f', 'json'))['num_up_osds'] == len(self.osds), 300, 1)

    def configure(self, fsid: str, monitor: str) -> str:
        bed = self.bed
        settings = {
            'fsid': fsid, 'mon host': monitor, 'mon initial members': 'a', 'auth allow insecure global id reclaim': 'false',
            'auth cluster required': 'none', 'auth service required': 'none', 'auth client required': 'none',
            'osd pool default size': 3, 'osd pool default min size': 2, 'osd pool default pg autoscale mode': 'off',
            'osd crush chooseleaf type': 0, 'osd memory target': '2G', 'mds cache memory limit': '1G',
            'bluestore block size': '3G' if bed.spinning else '20G', 'bluestore block create': 'true',
            'bluestore debug enforce settings': 'hdd' if bed.spinning else 'ssd',
            'run dir': bed.directory('run'), 'admin socket': '', 'log file': bed.dir + '/$type.$id.log',
            'mon cluster log file': bed.dir + '/cluster.log', 'crash dir': bed.directory('crash'),
            'mon data': bed.directory('mon'), 'mgr data': bed.directory('mgr'), 'mds data': bed.directory('mds')}
        return bed.file('ceph.conf', '[global]\n' + ''.join(f'{key} = {value}\n' for key, value in settings.items()) +
                        ''.join(f'[osd.{i}]\nosd data = {disk}\n' for i, disk in enumerate(bed.disks)))

    def ceph(self, *words: str) -> str:
        return output('ceph', '-c', self.conf, *words)

    def ready(self) -> bool:
        status = json.loads(self.ceph('status', '-f', 'json'))
        clean = sum(state['count'] for state in status['pgmap']['pgs_by_state'] if state['state_name'].startswith('active+clean'))
        return clean >= max(48, status['pgmap']['num_pgs']) and any(mds['status'] == 'up:active' for mds in status['fsmap']['by_rank'])


class GlusterFS(Filesystem):
    """One volume of three bricks, and one management daemon for each host."""
    programs = ('gluster', 'glusterd', 'glusterfs')
    packages = 'glusterfs-server glusterfs-client'

    def __init__(self, bed: Testbed) -> None:
        super().__init__(bed)
        hosts = list({host.address: host for host in bed.servers}.values())
        bed.callback(self.kill_bricks)
        for i, host in enumerate(hosts):
            home = bed.directory(f'glusterd{i}')
            options = {'working-directory': home, 'run-directory': bed.directory(f'run{i}'), 'glusterd-sockfile': home + '/socket',
                       'transport-type': 'socket', 'transport.address-family': 'inet', 'transport.socket.bind-address': host.address,
                       'transport.socket.keepalive-time': 10, 'transport.socket.keepalive-interval': 2, 'ping-timeout': 0,
                       'event-threads': 1, 'max-port': 60999}
            volfile = bed.file(f'glusterd{i}.vol', 'volume management\ntype mgmt/glusterd\n' +
                               ''.join(f'option {key} {value}\n' for key, value in options.items()) + 'end-volume\n')
            bed.start(host, 'glusterd', '--no-daemon', '--volfile=' + volfile, f'--log-file={home}/log', f'--pid-file={home}/pid')
            cl.wait_until('glusterd', lambda: self.gluster('pool', 'list', on=i), 60)
        for host in hosts[1:]:
            self.gluster('peer', 'probe', host.address)
        cl.wait_until('the GlusterFS peers', lambda: self.gluster('peer', 'status').count('Peer in Cluster (Conn') == len(hosts) - 1, 60)
        self.gluster('volume', 'create', 'bench', 'replica', '3', *(f'{h.address}:{d}' for h, d in zip(bed.servers, bed.disks)), 'force')
        self.gluster('volume', 'start', 'bench')
        self.client = ['glusterfs', '--no-daemon', '--volfile-server=' + hosts[0].address, '--volfile-id=bench',
                       f'--log-file={bed.dir}/client.log']
        self.mount()

    def gluster(self, *words: str, on: int = 0) -> str:
        return output('gluster', '--mode=script', f'--glusterd-sock={self.bed.dir}/glusterd{on}/socket', *words)

    def kill_bricks(self) -> None:
        """The bricks and the self-heal daemons detach from glusterd and outlive it."""
        for pid in {word for path in glob.glob(self.bed.dir + '/run?/**/*.pid', recursive=True) for word in cl.read(path).split()}:
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                if self.bed.dir in cl.read(f'/proc/{pid}/cmdline'):
                    os.kill(int(pid), signal.SIGKILL)
                    cl.wait_until('the end of a brick', lambda: not glob.glob(f'/proc/{pid}/task/*/fd/*'))


FILESYSTEMS: dict[str, type[Filesystem]] = {'tercet': Tercet, 'moosefs': MooseFS, 'moosefs-synced': SyncedMooseFS, 'cephfs': CephFS,
                                            'glusterfs': GlusterFS, 'local': Local}
