#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Measures storage classes against their targets, in the code 4+2 on three servers with two disks each. Requires root and fio.

Each case starts its own cluster, and prints each figure beside its target. Rates are compared with those of replicated data in the same
cluster. The exit status is 1 if a target is missed or a case fails. The targets apply at full size, which needs 25 GiB of disk space.
"""
import argparse
import concurrent.futures
import contextlib
import glob
import hashlib
import itertools
import math
import os
import random
import shutil
import statistics
import subprocess
import sys
import time
import traceback
from collections.abc import Callable, Iterator

import harness
from coded import CodedTercet
from fsops import MIB, lasting, run, seconds, synced_writes, write_file
from testbed import Testbed
from workload import fio, pct

import small_disks
from cluster import isolate_mounts, need_fuse, wait_until
from fragments import allocated, fragment_files, replica_bytes
from six_disks import NODES, SSDS, SixDisks

SOURCE = os.path.dirname(os.path.dirname(os.path.realpath(__file__)))
FILE_MIB = 32
A = argparse.Namespace()
missed: list[str] = []


def report(what: str, value: float, least: float = -math.inf, most: float = math.inf) -> None:
    target = f'at least {least:g}' if least > -math.inf else f'at most {most:g}' if most < math.inf else ''
    met = least <= value <= most
    print(f'  {what:78} {value:10.3f}  {target:14} {target and ("met" if met else "MISSED")}'.rstrip(), flush=True)
    if not met:
        missed.append(what)


def report_ratio(what: str, value: float, base: float, **target: float) -> None:
    report(f'{what} ({value:.1f} / {base:.1f})', value / base, **target)


def scaled(full: int, least: int = FILE_MIB) -> int:
    return max(least, round(full * A.scale))


@contextlib.contextmanager
def cluster(disk_mib: int = 0, ssd_mib: int = 0) -> Iterator[tuple[SixDisks, str]]:
    """Yields a cluster without classes, and a directory on its mount."""
    with SixDisks(disk_mib, ssd_mib, extra_conf=f'[limits]\nmemory_max={A.memory_max}M\n') as c:
        top = c.start().mount().path + '/archive'
        os.mkdir(top)
        yield c, top
        report('peak memory of a storage node, MiB', c.peak_mib(), most=A.memory_max)


def write_files(top: str, mib: int, first: int = 0) -> None:
    """The name of each file ends with its checksum."""
    for i, at in enumerate(range(0, mib, FILE_MIB), first):
        data = os.urandom(min(FILE_MIB, mib - at) * MIB)
        harness.cl.write(f'{top}/{i}-{hashlib.sha1(data).hexdigest()}', data)


def wrong_files(top: str) -> int:
    def wrong(name: str) -> bool:
        with open(f'{top}/{name}', 'rb') as f:
            return not name.endswith(hashlib.file_digest(f, 'sha1').hexdigest())
    assert os.listdir(top)
    return sum(map(wrong, os.listdir(top)))


def verify(c: SixDisks, top: str) -> None:
    c.mounts[0].umount()
    c.mounts[0].mount()
    report('files that differ', wrong_files(top), most=0)


def data_bytes(c: SixDisks) -> int:
    return replica_bytes(c.disks.values()) + allocated(file.path for file in fragment_files(c.disks))


def report_space(c: SixDisks, top: str, what: str, logical: int, most: float) -> None:
    """The target is for chunk and fragment files. At this size, the indexes are still in the journals, whose size is bounded."""
    c.migrate(top)
    with contextlib.suppress(TimeoutError):
        wait_until('the release of the space', lambda: data_bytes(c) <= most * logical, 60, 1)
    report('bytes of chunks and fragments per byte of ' + what, data_bytes(c) / logical, most=most)
    rest = allocated(path for disk in c.disks.values() for part in ('journal', 'kv') for path in glob.glob(f'{disk}/{part}/*'))
    report('journals and indexes of all nodes, MiB', rest / MIB)


def space() -> None:
    """1 GiB of incompressible files with ten snapshots and a clone"""
    with cluster() as (c, top):
        write_files(top, scaled(1024))
        for i in range(10):
            c.must('snapshot', 'create', top, f's{i}')
        c.must('clone', top, top + '-clone')
        c.add_archive()
        report_space(c, top, 'incompressible files', scaled(1024) * MIB, 1.55)
        verify(c, top + '-clone')


def overwritten() -> None:
    """1 GiB of which a tenth is overwritten in random blocks of 4 KiB, and migrated, after each of ten snapshots"""
    with cluster() as (c, top):
        blocks = scaled(1024) * 256
        write_file(top + '/file', scaled(1024))
        c.add_archive('1d')
        for i in range(10):
            c.must('class', 'edit', 'archive', '--after=0')
            c.migrate(top)
            c.must('class', 'edit', 'archive', '--after=1d')
            c.must('snapshot', 'create', top, f's{i}')
            with open(top + '/file', 'r+b', buffering=0) as f:
                for block in sorted(random.sample(range(blocks), blocks // 10)):
                    os.pwrite(f.fileno(), os.urandom(4096), 4096 * block)
                os.fsync(f.fileno())
        c.must('clone', top, top + '-clone')
        c.must('class', 'edit', 'archive', '--after=0')
        report_space(c, top, 'retained data', (blocks + blocks // 10 * 10) * 4096, 1.7)


def compression() -> None:
    """an uncompressed archive of Tercet's sources and /usr/include"""
    with cluster() as (c, top):
        run(['tar', '-cf', top + '/source.tar', '-C', SOURCE, 'src', '-C', '/usr', 'include'])
        run(['sync', top + '/source.tar'])
        c.add_archive()
        report_space(c, top, 'source code', os.path.getsize(top + '/source.tar'), 0.75)


def two_files(bed: Testbed) -> tuple[CodedTercet, str, str]:
    """Returns the filesystem with a coded and a replicated file."""
    fs = CodedTercet(bed)
    paths = fs.top + '/file', fs.path + '/file'
    for path in paths:
        write_file(path, scaled(1024))
    fs.code()
    return fs, *paths


def alternate(rate: Callable[[str], float], coded: str, replicated: str) -> tuple[float, float]:
    """The medians of three turns."""
    turns = [(rate(coded), rate(replicated)) for _ in range(scaled(3, 1))]
    return statistics.median(turn[0] for turn in turns), statistics.median(turn[1] for turn in turns)


def report_synced_writes(fs: CodedTercet, coded: str, replicated: str) -> None:
    rates = alternate(lambda path: fs.synced_write_rate(path, scaled(10, 1)), coded, replicated)
    report_ratio('synced random writes per second, coded / replicated', *rates, least=0.8)


def hdd() -> None:
    """sequential reads and synced random writes on modelled spinning disks"""
    with Testbed(spinning=True, disks=6) as bed:
        fs, coded, replicated = two_files(bed)
        rate, base = alternate(fs.read_rate, coded, replicated)
        report_ratio('sequential reads in MB/s, coded / replicated', rate, base, least=0.7)
        with fs.server_down():
            report_ratio('coded with a server down / replicated with all up', fs.read_rate(coded), base, least=0.3)
        report_synced_writes(fs, coded, replicated)


def ssd() -> None:
    """random reads and synced random writes on the machine's own disk"""
    def read_rate(path: str) -> float:
        fs.rest()
        options = '--rw=randread', '--direct=1', f'--numjobs={jobs}', f'--runtime={scaled(8, 1)}', '--time_based'
        return fio(path, os.path.getsize(path), *options)[0]['read']['iops']
    with Testbed(disks=6) as bed:
        fs, coded, replicated = two_files(bed)
        for jobs in 1, 16:
            report_ratio(f'random reads per second, depth {jobs}, coded / replicated', *alternate(read_rate, coded, replicated), least=0.4)
        report_synced_writes(fs, coded, replicated)


def traffic() -> None:
    """what the servers send over their links while a client reads"""
    def sent() -> int:
        return sum(harness.cl.traffic(host.pid)[1] for host in bed.servers)
    with Testbed('10gbit', server_links=True, disks=6) as bed:
        fs = CodedTercet(bed)
        write_file(fs.top + '/incompressible', scaled(1024))
        run(['tar', '-cf', fs.top + '/compressed', '-C', '/usr', 'include'])
        fs.remount()
        fs.code()
        for entry in list(os.scandir(fs.top)):
            fs.rest()
            before = sent()
            run(['cat', entry.path])
            report(f'bytes sent per byte read of {entry.name} data', (sent() - before) / entry.stat().st_size, most=1.1)


def latency() -> None:
    """a client's synced writes while 1 GiB of other data migrates, on modelled disks and on the machine's own"""
    for kind in 'hdd', 'ssd':
        with Testbed(spinning=kind == 'hdd', disks=6) as bed, concurrent.futures.ThreadPoolExecutor() as pool:
            fs = CodedTercet(bed)
            write_file(fs.top + '/file', scaled(1024))
            write_file(fs.path + '/busy', FILE_MIB)
            fs.rest()
            quiet = synced_writes(fs.path + '/busy', lasting(scaled(30, 2)))
            migration = pool.submit(seconds, fs.change_class, 'edit', '--after=0', '--wait')
            busy = synced_writes(fs.path + '/busy', lambda: not migration.done())
            report(f'{kind}: migration under that load, MiB/s', scaled(1024) / migration.result())
            report_ratio(f'{kind}: 99th percentile in ms, migrating / quiet', *(1000 * pct(sorted(t), 99) for t in (busy, quiet)), most=2)


def tier(c: SixDisks, after: str) -> None:
    """Leaves the SSDs with all replicas, and the hard disks with all fragments."""
    c.add_archive(after)
    c.must('class', 'edit', 'default', '--disks=ssd')
    wait_until('the drain', lambda: all(node['pgs'] == node['holder_groups'] for n, node in c.nodes().items() if n in NODES), 600, 1)


def tiering(down: bool = False) -> None:
    """10 GiB pass through SSDs of 2 GiB, and are deleted again"""
    def retained() -> int:
        return ('precious' in c.must('trash', 'list', kept)) + len(os.listdir(kept + '/.snapshots'))
    ssd_mib = scaled(2048, 260)
    with cluster(4 * ssd_mib, ssd_mib) as (c, top):
        tier(c, '7d')
        c.must('class', 'set', 'archive', top)
        c.must('trash', 'keep', top, 'off')
        os.mkdir(kept := top + '-kept')
        write_file(kept + '/precious', 4)
        c.must('snapshot', 'schedule', kept, 'weekly=2')
        os.unlink(kept + '/precious')
        before, empty = retained(), data_bytes(c)
        with c.stopped([3, 6, 9], 'meta-3') if down else contextlib.nullcontext():
            mib = scaled(10240, 2 * ssd_mib)
            report(f'{mib} MiB written through SSDs of {ssd_mib} MiB without an error, MiB/s', mib / seconds(write_files, top, mib))
            verify(c, top)
            report('evicted files and snapshots', max(0, before - retained()), most=0)
            shutil.rmtree(top)
            took = seconds(wait_until, 'free space', lambda: data_bytes(c) <= empty + 12 * MIB, 600, 1)
            report('seconds until deleted space is free', took, most=60)


def tiering_down() -> None:
    """the same with one server down"""
    tiering(down=True)


def full() -> None:
    """a cluster whose disks of 2 GiB are 93% full codes itself"""
    def use() -> float:
        return statistics.mean(100 * disk.used / (disk.used + disk.free) for disk in map(shutil.disk_usage, c.disks.values()))
    with cluster(scaled(2048, 1024)) as (c, top):
        for i in itertools.takewhile(lambda _: use() < 93, itertools.count()):
            write_files(top, 8, i)
        report('use of the disks before, %', use(), least=93)
        c.add_archive()
        c.migrate(top)
        report('use of the disks afterwards, %', use())
        report('bytes of chunks and fragments per byte', data_bytes(c) / (len(os.listdir(top)) * 8 * MIB), most=1.55)
        verify(c, top)


def outage() -> None:
    """all holders stop for five minutes, under readers and a scrub"""
    with concurrent.futures.ThreadPoolExecutor() as pool, cluster(2048, 2048) as (c, top):
        tier(c, '0')
        write_files(top, scaled(256))
        c.migrate(top)
        tops = [c.mount(name).path + '/archive' for name in 'ab']
        c.must('scrub', '--no-wait')
        with c.stopped(NODES):
            readers = [pool.submit(wrong_files, path) for path in tops]
            for n in SSDS:
                c.must('scrub', 'node', str(n), '--no-wait')
            time.sleep(scaled(300, 10))
            report('readers that did not wait', sum(reader.done() for reader in readers), most=0)
        report('files that differ for the readers', sum(reader.result(600) for reader in readers), most=0)
        c.must('scrub')
        c.must('damaged', 'list')
        c.wait_healthy(600)
        verify(c, top)


def run_test(name: str, *args: str) -> None:
    report('exit status of ' + name, abs(subprocess.run([sys.executable, f'{SOURCE}/tests/integration/{name}', *args]).returncode), most=0)


def clients() -> None:
    """fsx on a client of the previous release, mirrors, quotas, du, the trash, versions and locks"""
    run_test('erasure-coding/test-class-clients.py', f'--rounds={scaled(20, 2)}', '--fsx=' + A.fsx)


def restore() -> None:
    """a rebuild from a backup that predates the class"""
    run_test('erasure-coding/test-class-story.py', 'old-backup', *['--long'] * (A.scale >= 1))


def background() -> None:
    """the rates of migration, of the rebuild of two disks, and of a change to 3+2"""
    def measure(name: str, work: Callable[[], object]) -> None:
        cpu = harness.cpu_of(daemons)
        report(name + ', MiB of files per second', scaled(1024) / seconds(work))
        report(name + ', CPU ms per MiB on all nodes', 1000 * (harness.cpu_of(daemons) - cpu) / scaled(1024))
    with cluster() as (c, top):
        daemons = [c.storage(n) for n in NODES]
        write_files(top, scaled(1024))
        c.add_archive()
        measure('migration', lambda: c.migrate(top))
        fragments = len(fragment_files(c.disks))
        c.replace_disks([2, 5])
        measure('rebuild', lambda: wait_until('the rebuild', lambda: len(fragment_files(c.disks)) >= fragments, 1800, 0.2))
        c.wait_healthy(600)
        measure('change of code', lambda: c.must('class', 'edit', 'archive', '--code=3+2', '--wait', '--yes'))
        verify(c, top)


CASES: list[Callable[[], None]] = [space, overwritten, compression, hdd, ssd, traffic, latency, tiering, tiering_down, full, outage,
                                   clients, restore, background]


def main() -> int:
    cases = {case.__name__.replace('_', '-'): case for case in CASES}
    p = harness.parser(__doc__ + ''.join(f'\n  {name:13} {case.__doc__}' for name, case in cases.items()))
    p.add_argument('cases', nargs='*', metavar='CASE', help='default: all')
    p.add_argument('--scale', type=float, default=1, help='multiply sizes and durations by this, for a quick try')
    p.add_argument('--memory-max', type=int, default=512, metavar='MIB', help='limit of each server (default: %(default)s)')
    p.add_argument('--fsx', default='fsx', metavar='PROGRAM', help='the fsx of xfstests (default: from PATH)')
    p.parse_args(namespace=A)
    if unknown := set(A.cases) - set(cases):
        p.error('unknown cases: ' + ', '.join(sorted(unknown)))
    harness.keep_data_in(A.data)
    need_fuse()
    isolate_mounts()
    small_disks.FILESYSTEM = 'ext4'
    for name in A.cases or cases:
        print(f'{name}: {cases[name].__doc__}', flush=True)
        try:
            print(f'  (took {seconds(cases[name]):.0f} s)')
        except Exception:
            traceback.print_exc()
            missed.append(f'the case {name} failed')
    print('\n  '.join(['Missed:', *missed]) if missed else 'All targets are met.')
    return int(bool(missed))


if __name__ == '__main__':
    sys.exit(main())
