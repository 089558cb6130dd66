#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Measures the peak resident memory of every process of a cluster that holds many small files.

  tools/bench-memory [--files N] [--size BYTES] [--xattr BYTES] [--chunks N] [--writers N] [--no-keys] [--metadata-servers N]
                     [--memory-max MIB] [--client-memory-max MIB] [--phases A,B] [--data DIR]

The benchmark starts three metadata servers, three storage nodes and a mount in DIR ($TMPDIR or /tmp by default), configured as
`tercet init` configures them. It always creates the files, and then runs these phases:

  find      runs `find -ls` over all files from a new mount
  rebuild   erases a storage node and waits until it is rebuilt
  restart   kills all servers, which replay their journals and compare their replicas when they start again
  snapshot  erases a metadata server and waits until it has caught up from the leader
  scrub     runs `tercet scrub`
  delete    deletes all files into the trash
  purge     empties the trash and waits until the storage nodes have freed the space
  bursts    writes a few bytes into each of --chunks chunks of sparse files. To the storage nodes these are small files that arrive in
            full batches, which creating files achieves only on a fast and idle machine.

After each phase it prints the peak resident memory (VmHWM) of each process during that phase, in MiB, and the CPU time that all of
them used. A peak above the configured limit is marked with "!" and makes the exit status 1.
"""
import argparse
import multiprocessing
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from typing import Any

from harness import cl, cpu_seconds, memory_mib

FILES_PER_DIRECTORY = 1000
CHUNKS_PER_BURST = 1024
DEFAULT_LIMITS_MIB = {'memory_max': 512, 'client_memory_max': 256}


def reset_peak(pid: int) -> None:
    with open(f'/proc/{pid}/clear_refs', 'w') as f:
        f.write('5')


def fill_directory(path: str, files: int, size: int, xattr: int) -> None:
    os.mkdir(path)
    directory = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    for i in range(files):
        fd = os.open(f'file-{i:04}', os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o644, dir_fd=directory)
        if os.write(fd, os.urandom(size)) != size:
            raise OSError(f'short write in {path}')
        if xattr:
            os.setxattr(fd, 'user.benchmark', os.urandom(min(xattr, 64)).ljust(xattr))  # Compressing random bytes would be slow.
        os.close(fd)
    os.close(directory)


class Benchmark:
    def __init__(self, cluster: cl.Cluster, files: int, size: int, xattr: int, chunks: int, writers: int, limits: dict[str, int]) -> None:
        self.cluster, self.files, self.size, self.xattr, self.limits = cluster, files, size, xattr, limits
        self.chunks, self.writers = chunks, writers
        self.mount = cluster.start().mount()
        self.top = os.path.join(self.mount.path, 'tree')
        self.patience = 600 + files / 50  # seconds; only a cluster that is stuck takes so long
        self.cpu_before: dict[int, float] = {}
        self.exceeded: list[str] = []

    def processes(self) -> dict[str, int]:
        """The pid of each process by name. A mount is a daemon and the small process that supervises it."""
        pids = {name: daemon.proc.pid for name, daemon in self.cluster.daemons.items()}
        return {**pids, 'mount': self.mount.served_by(), 'supervisor': self.mount.proc.pid}

    def limit_of(self, name: str) -> int:
        return self.limits['memory_max' if name in self.cluster.daemons else 'client_memory_max']

    def print_row(self, title: str, cells: list[str]) -> None:
        print(f'{title:<9}' + ''.join(f'{cell:>11}' for cell in cells), flush=True)

    def print_heading(self) -> None:
        print(f'{self.files} files of {self.size} bytes; peak resident memory in MiB')
        self.print_row('phase', [*self.processes(), 'seconds', 'CPU seconds'.rjust(13)])
        self.print_row('limit', [f'{self.limit_of(name)} ' for name in self.processes()])

    def measure(self, phase: str, work: Callable[[], None]) -> None:
        """Each peak is reset when it has been read, so that whatever happens between two phases counts for the second."""
        began = time.monotonic()
        work()
        cells, cpu = [], 0.0
        for name, pid in self.processes().items():
            peak, used = memory_mib(pid, 'VmHWM'), cpu_seconds(pid)
            reset_peak(pid)
            cpu += used - self.cpu_before.get(pid, 0)
            self.cpu_before[pid] = used
            over = peak > self.limit_of(name)
            cells.append(f'{peak:.0f}' + ('!' if over else ' '))
            if over:
                self.exceeded.append(f'{name} reached {peak:.0f} MiB in phase {phase}; its limit is {self.limit_of(name)} MiB')
        self.print_row(phase, [*cells, f'{time.monotonic() - began:.0f}', f'{cpu:.1f}'.rjust(13)])

    def leader_status(self) -> dict[str, Any]:
        def ask() -> dict[str, Any] | None:
            status = self.cluster.status()
            return next((member['status'] for member in status['members'] if member['id'] == status['leader']), None)
        return cl.wait_until('the status of the leader', ask, self.patience)

    def wait_for(self, what: str, condition: Callable[[dict[str, Any]], bool]) -> None:
        def reached() -> bool:
            for name, daemon in {**self.cluster.daemons, 'the mount': self.mount}.items():
                if not daemon.alive():
                    raise RuntimeError(f'{name} has exited')
            return condition(self.leader_status())
        cl.wait_until(what, reached, self.patience, min(0.3 + self.files / 200000, 5))

    def wait_for_replicas(self, files: int, only: int = 0) -> None:
        """Waits until the cluster is healthy and each storage node, or @only one, holds the data of exactly so many files."""
        def complete(status: dict[str, Any]) -> bool:
            nodes = [node for node in status['stores'] if node['state'] == 'up']
            return (len(nodes) == 3 and status['pgs']['healthy'] == status['pgs']['total']
                    and all(node['chunks'] == files and not node['behind'] for node in nodes if only in (0, node['node'])))
        self.wait_for(f'{files} chunks on each storage node', complete)

    def erase(self, name: str) -> None:
        self.cluster.daemons[name].kill()
        shutil.rmtree(self.cluster.data(name))
        os.makedirs(self.cluster.data(name))

    def fill_directories(self, writer: int) -> None:
        for first in range(writer * FILES_PER_DIRECTORY, self.files, self.writers * FILES_PER_DIRECTORY):
            path = f'{self.top}/dir-{first // FILES_PER_DIRECTORY:05}'
            fill_directory(path, min(FILES_PER_DIRECTORY, self.files - first), self.size, self.xattr)

    def create(self) -> None:
        os.mkdir(self.top)
        writers = [multiprocessing.Process(target=self.fill_directories, args=(i,), daemon=True) for i in range(self.writers)]
        for writer in writers:
            writer.start()
        for writer in writers:
            writer.join(self.patience)
            if writer.exitcode != 0:
                raise RuntimeError('the files could not be created')
        # A write is complete on two of its three replicas. The third may get it only with the next periodic comparison.
        self.wait_for('all files on disk', lambda status: status['bytes'] >= self.files * self.size)

    def find(self) -> None:
        self.mount.umount(self.patience)
        self.mount.mount()
        listed = int(cl.sh('set -o pipefail; find . -type f -ls | wc -l', self.patience, cwd=self.top, executable='bash'))
        if listed != self.files:
            raise RuntimeError(f'find listed {listed} of {self.files} files')

    def rebuild(self) -> None:
        old = next(node['store'] for node in self.leader_status()['stores'] if node['node'] == 3)
        self.erase('storage-3')
        self.cluster.daemons['storage-3'].start()
        self.wait_for('the new storage node', lambda status: all(n['store'] != old or n['state'] == 'replaced' for n in status['stores']))
        self.wait_for_replicas(self.files, only=3)

    def restart(self) -> None:
        for daemon in self.cluster.daemons.values():
            daemon.kill()
        self.cluster.start(format=False)
        self.wait_for_replicas(self.files)

    def snapshot(self) -> None:
        leader = self.leader_status()
        follower, committed = 'meta-2' if leader['id'] == 3 else 'meta-3', leader['commit']
        self.erase(follower)
        self.cluster.daemons[follower].start()
        self.wait_for('the new metadata server', lambda _: self.cluster.status_of(follower)['applied'] >= committed)

    def scrub(self) -> None:
        self.cluster.tercet('scrub', '--rate=4096', timeout=self.patience)

    def delete(self) -> None:
        subprocess.run(['rm', '-r', self.top], check=True, timeout=self.patience)
        self.wait_for('all files in the trash', lambda status: status['trash']['names'] >= self.files)

    def purge(self) -> None:
        self.cluster.tercet('trash', 'empty', self.mount.path, timeout=self.patience)
        self.wait_for_replicas(0)

    def bursts(self) -> None:
        for first in range(0, self.chunks, CHUNKS_PER_BURST):
            with open(f'{self.mount.path}/sparse-{first}', 'wb', buffering=0) as f:
                for chunk in range(min(CHUNKS_PER_BURST, self.chunks - first)):
                    os.pwrite(f.fileno(), os.urandom(300), chunk << 20)
                os.fsync(f.fileno())


PHASES = ['find', 'rebuild', 'restart', 'snapshot', 'scrub', 'delete', 'purge', 'bursts']


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--files', type=int, default=300000, help='number of files (default: %(default)s)')
    parser.add_argument('--size', type=int, default=300, help='bytes in each file, at most 1 MiB (default: %(default)s)')
    parser.add_argument('--xattr', type=int, default=0, metavar='BYTES', help='give each file an extended attribute of this size')
    parser.add_argument('--chunks', type=int, default=300000, help='chunks that the phase bursts writes (default: %(default)s)')
    parser.add_argument('--writers', type=int, default=4, help='processes that create the files (default: %(default)s)')
    parser.add_argument('--no-keys', action='store_true', help='run without encryption, as tools/quickstart does')
    parser.add_argument('--metadata-servers', type=int, choices=(1, 3), default=3, help='one saves CPU time (default: %(default)s)')
    parser.add_argument('--memory-max', type=int, metavar='MIB', help='limit of each server, instead of the default')
    parser.add_argument('--client-memory-max', type=int, metavar='MIB', help='limit of the mount, instead of the default')
    parser.add_argument('--phases', default=','.join(PHASES), help='phases to run after the files are created (default: all)')
    parser.add_argument('--data', metavar='DIR', help='directory for the cluster')
    args = parser.parse_args()
    phases = [phase for phase in args.phases.split(',') if phase]
    if not set(phases) <= set(PHASES) or ('purge' in phases and 'delete' not in phases):
        parser.error(f'--phases takes some of {",".join(PHASES)}; purge needs delete')
    if 'snapshot' in phases and args.metadata_servers == 1:
        parser.error('the phase snapshot needs three metadata servers; leave it out of --phases')
    if min(args.files, args.chunks, args.writers) < 1 or not 1 <= args.size <= 1 << 20 or not 0 <= args.xattr <= 1 << 16:
        parser.error('--files, --chunks and --writers must be positive, --size between 1 and 1048576, and --xattr at most 65536')
    cl.need_fuse()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit('bench-memory: terminated'))  # removes the cluster on the way out
    tempfile.tempdir = args.data
    chosen = {key: getattr(args, key) for key in DEFAULT_LIMITS_MIB if getattr(args, key)}
    limits = '[limits]\n' + ''.join(f'{key}={mib}M\n' for key, mib in chosen.items())
    with cl.Cluster(args.metadata_servers, extra_conf=limits, keys=not args.no_keys) as cluster:
        benchmark = Benchmark(cluster, args.files, args.size, args.xattr, args.chunks, args.writers, {**DEFAULT_LIMITS_MIB, **chosen})
        benchmark.print_heading()
        for phase in ['create', *(phase for phase in PHASES if phase in phases)]:
            benchmark.measure(phase, getattr(benchmark, phase))
        benchmark.mount.umount(benchmark.patience)
    for line in benchmark.exceeded:
        print(f'bench-memory: {line}', file=sys.stderr)
    return 1 if benchmark.exceeded else 0


if __name__ == '__main__':
    sys.exit(main())
