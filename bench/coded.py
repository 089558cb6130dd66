#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Compares Tercet with CephFS on data in a 4+2 erasure code, on three servers with two modelled spinning disks each. Requires root.

Each run writes one file to a new cluster and waits until it is coded. It then reads the file, reads it with one server down, replaces a
disk, and overwrites random blocks with an fsync after each. Every measurement starts with idle disks, and each read with empty caches.
README.md describes the configuration of both filesystems.
"""
import argparse
import contextlib
import glob
import json
import os
import statistics
import sys
from collections.abc import Iterable, Iterator

from filesystems import CephFS, Filesystem, Tercet
from fsops import MIB, Failed, drop_cache, lasting, read_file, run, seconds, synced_writes, write_file
from harness import cl, parser
from peers import Run, column, compare, print_table, save_run
from testbed import Testbed, stop

from fragments import fragment_files, replica_bytes

PATIENCE = 1800


class Coded(Filesystem):
    """The files in .top are erasure-coded, at the latest after code()."""

    @property
    def top(self) -> str:
        return self.path + '/coded'

    def code(self) -> float:
        """Returns the seconds that it took."""
        return 0

    def drop_server_caches(self) -> None:
        raise NotImplementedError

    def server_down(self) -> contextlib.AbstractContextManager[None]:
        """Kills the daemons of the third server. The block runs once the cluster has noticed that."""
        raise NotImplementedError

    def rebuild_disk(self) -> float:
        """Empties the second disk. Returns the seconds from the moment that its new daemon is up until all data is redundant again."""
        raise NotImplementedError

    def rest(self) -> None:
        self.remount()
        self.bed.wait_idle()
        self.drop_server_caches()

    def read_rate(self, path: str) -> float:
        self.rest()
        size = os.path.getsize(path)
        return size / 1e6 / seconds(read_file, path, size // MIB)

    def synced_write_rate(self, path: str, duration: float) -> float:
        self.rest()
        return 1 / statistics.mean(synced_writes(path, lasting(duration)))


class CodedTercet(Coded, Tercet):
    """Data has to be idle for a day, so it moves only during code()."""

    def __init__(self, bed: Testbed) -> None:
        super().__init__(bed, 'rebuild_after_ms=3600000')
        os.mkdir(self.top)
        self.change_class('add', '--code=4+2', '--after=1d', '--yes')
        self.change_class('set', self.top)

    def change_class(self, verb: str, *args: str) -> None:
        run([cl.program('tercet'), '--config=' + self.cluster.conf, 'class', verb, 'archive', *args])

    def migrate(self) -> None:
        """Ends when the replicas have given up 99% of the bytes, by the evidence of their disks."""
        files = [entry.stat() for entry in os.scandir(self.top)]
        self.change_class('edit', '--after=0')
        cl.wait_until('migration', lambda: all(replica_bytes(self.bed.disks, f.st_ino) < 0.03 * f.st_size for f in files), PATIENCE, 0.5)

    def code(self) -> float:
        took = seconds(self.migrate)
        self.change_class('set', self.top, '--wait')
        self.change_class('edit', '--after=1d')
        return took

    def drop_server_caches(self) -> None:
        for path in (path for disk in self.bed.disks for path in glob.glob(disk + '/data/*/*')):
            with contextlib.suppress(FileNotFoundError):
                drop_cache(path)

    def states(self) -> list[str]:
        return [node['state'] for node in json.loads(self.cluster.tercet('node', 'list', '--json').stdout)['nodes']]

    @contextlib.contextmanager
    def server_down(self) -> Iterator[None]:
        daemons = [self.cluster.daemons[name] for name in ('meta-3', 'storage-3', 'storage-6')]
        for daemon in daemons:
            daemon.kill()
        cl.wait_until('the failure of two nodes', lambda: self.states().count('down') == 2, 120)
        yield
        for daemon in daemons:
            daemon.start()
        self.cluster.wait_healthy(PATIENCE)

    def rebuild_disk(self) -> float:
        daemon, disk = self.cluster.daemons['storage-2'], self.bed.disks[1]
        lost = len(fragment_files({2: disk}))
        daemon.kill()
        run(['find', disk, '-mindepth', '1', '-delete'])
        daemon.start()
        cl.wait_until('the new node', lambda: 'replaced' in self.states() or self.cluster.tercet('node', 'replace', '2', '--no-wait'), 120)
        took = seconds(cl.wait_until, 'the rebuild', lambda: len(fragment_files({2: disk})) >= lost, PATIENCE, 0.5)
        return took + seconds(self.cluster.wait_healthy, PATIENCE)


class CodedCephFS(Coded, CephFS):
    """OSDs 0 to 5 have the modelled disks, and 6 to 8 keep the replicated pools on the machine's own disk."""

    def __init__(self, bed: Testbed) -> None:
        super().__init__(bed)
        for command in ('osd erasure-code-profile set coded plugin=isa k=4 m=2 crush-failure-domain=osd crush-device-class=hdd',
                        'osd pool create coded 64 64 erasure coded', 'osd pool set coded allow_ec_overwrites true',
                        'osd pool set coded min_size 4', 'fs add_data_pool bench coded', 'osd set noout', 'osd set noscrub',
                        'osd set nodeep-scrub'):
            self.ceph(*command.split())
        if self.ceph('osd', 'pool', 'get', 'metadata', 'crush_rule').split()[-1] != 'fast':
            raise Failed("CephFS's metadata is on the modelled disks")
        self.wait_for_groups('active+clean')
        os.mkdir(self.top)
        os.setxattr(self.top, 'ceph.dir.layout.pool', b'coded')

    def configure(self, fsid: str, monitor: str) -> str:
        conf = super().configure(fsid, monitor)
        self.devices = [self.bed.raw_device(disk) for disk in self.bed.disks]
        text = cl.read(conf) + ('[osd]\nadmin socket = $run_dir/$name\nosd class update on start = false\nosd recovery sleep hdd = 0\n'
                                'osd max backfills = 8\n[mgr]\nmgr stats period = 1\n')
        for i in 6, 7, 8:
            text += f'[osd.{i}]\nosd data = {self.bed.directory(f"ssd{i}")}\nbluestore debug enforce settings = ssd\n'
        return self.bed.file('ceph.conf', text)

    def format_osd(self, i: int) -> None:
        if i < len(self.devices):
            run(['find', self.bed.disks[i], '-mindepth', '1', '-delete'])
            run(['dd', 'if=/dev/zero', 'of=' + self.devices[i], 'bs=1M', 'count=4', 'conv=fsync'])
            os.symlink(self.devices[i], self.bed.disks[i] + '/block')
        super().format_osd(i)

    def add_osds(self) -> None:
        for i in range(9):
            self.format_osd(i)
        self.start_osds(range(9))
        for command in ('osd crush set-device-class hdd 0 1 2 3 4 5', 'osd crush set-device-class ssd 6 7 8',
                        'osd crush rule create-replicated fast default osd ssd', 'config set global osd_pool_default_crush_rule 1'):
            self.ceph(*command.split())

    def wait_for_groups(self, state: str) -> None:
        def reached() -> bool:
            groups = json.loads(self.ceph('pg', 'ls-by-pool', 'coded', '-f', 'json'))['pg_stats']
            return bool(groups) and all(group['state'].startswith(state) for group in groups)
        cl.wait_until('placement groups that are ' + state, reached, PATIENCE, 1)

    def drop_server_caches(self) -> None:
        for i in range(len(self.devices)):
            if self.osds[i].poll() is None:
                self.ceph('tell', f'osd.{i}', 'cache', 'drop')

    def kill_osds(self, numbers: Iterable[int]) -> None:
        for i in numbers:
            stop(self.osds[i])
            self.ceph('osd', 'down', str(i))
        self.wait_for_groups('active+undersized')

    @contextlib.contextmanager
    def server_down(self) -> Iterator[None]:
        self.kill_osds((2, 5, 8))
        yield
        self.start_osds((2, 5, 8))
        self.wait_for_groups('active+clean')

    def rebuild_disk(self) -> float:
        self.kill_osds([1])
        self.ceph('osd', 'destroy', '1', '--yes-i-really-mean-it')
        self.format_osd(1)
        self.start_osds([1])
        return seconds(self.wait_for_groups, 'active+clean')


CODED: dict[str, type[Coded]] = {'tercet': CodedTercet, 'cephfs': CodedCephFS}


def measure(fs: Coded, a: argparse.Namespace) -> Run:
    path, mb = fs.top + '/file', a.mib * MIB / 1e6
    fs.rest()
    took = seconds(write_file, path, a.mib)
    figures: Run = {'Sequential write, until fsync returns, MB/s': mb / took,
                    'Sequential write, until coded, MB/s': mb / (took + fs.code()),
                    'Sequential read, MB/s': fs.read_rate(path)}
    with fs.server_down():
        figures['Sequential read with a server down, MB/s'] = fs.read_rate(path)
    fs.rest()
    figures[f'Rebuilding a disk with {a.mib // 4} MiB, s'] = fs.rebuild_disk()
    figures['Synced random writes of 4 KiB, per second'] = fs.synced_write_rate(path, a.seconds)
    return figures


def main() -> int:
    p = parser(__doc__)
    p.add_argument('--mib', type=int, default=2048, help='size of the file (default: %(default)s)')
    p.add_argument('--seconds', type=float, default=20, help='duration of the random writes (default: %(default)s)')
    p.add_argument('--runs', type=int, default=1, help='runs on each filesystem; the table shows medians (default: 1)')
    p.add_argument('--results', metavar='DIR', help='keep the figures here; the table includes those of earlier runs with the same label')
    p.add_argument('columns', nargs='*', type=column, metavar='[LABEL=]FILESYSTEM[:BUILD]', help='default: tercet cephfs')
    a = p.parse_args()
    a.columns = a.columns or list(map(column, CODED))
    if any(kind not in CODED for _, kind, _ in a.columns):
        p.error('expected the filesystem ' + ' or '.join(CODED))

    def measure_column(label: str, kind: str) -> None:
        for _ in range(a.runs):
            with Testbed(spinning=True, disks=6) as bed:
                save_run(a.results, label, measure(CODED[kind](bed), a))
    return compare(a, measure_column, print_table)


if __name__ == '__main__':
    sys.exit(main())
