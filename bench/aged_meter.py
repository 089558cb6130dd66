# SPDX-License-Identifier: Apache-2.0
"""Measures what an operation costs a cluster, and how it disturbs a bystander, for aged.py."""
import contextlib
import dataclasses
import glob
import os
import re
import resource
import tempfile
import time
from collections.abc import Callable

from harness import cl, cpu_of, pid_of

SAVE_PAUSE = 0.1  # between the bystander's saves, in seconds
QUIET_WINDOW = 0.4
QUIET_MARGIN = 0.15  # The cluster is quiet when it uses at most this many cores more than it does when idle.
SLOW_STEP = re.compile(r'msg="slow step".*\bcpu_ms=([\d.]+)')


@dataclasses.dataclass
class Result:
    items: int
    seconds: float
    cpu: float  # seconds of all daemons and of the operation's own processes, including the background work that it caused
    compaction: float  # the part of that in RocksDB's background threads
    wait: float  # the bystander's longest save, in seconds
    elections: int
    slow_steps: list[str]  # the log lines of steps that exceeded the limit on CPU time or the work budget


class Meter:
    def __init__(self, cluster: cl.Cluster, step_ms_max: float) -> None:
        self.cluster, self.step_ms_max = cluster, step_ms_max
        self.log_offsets: dict[str, int] = {}
        self.mount = cluster.mount('bystander')
        self.start_bystander()
        time.sleep(3)
        self.idle_cores = min(self.cores(1) for _ in range(3))

    def start_bystander(self) -> None:
        self.bystander = cl.Writer(tempfile.mkdtemp(dir=self.mount.path), SAVE_PAUSE)
        self.bystander.start()

    def daemons(self) -> list[cl.Daemon]:
        return [d for d in (*self.cluster.daemons.values(), *self.cluster.mounts) if d.alive()]

    def daemon_cpu(self) -> float:
        return cpu_of(self.daemons())

    def cpu(self) -> float:
        """A daemon that has exited is counted among the children of this process."""
        own = map(resource.getrusage, (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN))
        return self.daemon_cpu() + sum(usage.ru_utime + usage.ru_stime for usage in own)

    def compaction_cpu(self) -> dict[str, float]:
        threads = [thread for d in self.daemons() for thread in glob.glob(f'/proc/{pid_of(d)}/task/*')]
        seconds = {}
        for thread in threads:
            with contextlib.suppress(OSError):  # Other threads come and go.
                if cl.read(thread + '/comm').startswith('rocksdb:'):
                    seconds[thread] = sum(map(int, cl.read(thread + '/stat').split()[13:15])) / os.sysconf('SC_CLK_TCK')
        return seconds

    def cores(self, seconds: float) -> float:
        began, before = time.monotonic(), self.daemon_cpu()
        time.sleep(seconds)
        return (self.daemon_cpu() - before) / (time.monotonic() - began)

    def settle(self) -> None:
        deadline = time.monotonic() + 1800
        while self.cores(QUIET_WINDOW) > self.idle_cores + QUIET_MARGIN:
            if time.monotonic() > deadline:
                raise TimeoutError('the cluster is still busy half an hour after the operation')

    def new_log_lines(self) -> list[str]:
        lines = []
        for daemon in (*self.cluster.daemons.values(), *self.cluster.mounts):
            with open(daemon.log, errors='replace') as log:
                log.seek(self.log_offsets.get(daemon.log, 0))
                lines += [f'{os.path.basename(daemon.log)}: {line}' for line in log.read().splitlines()]
                self.log_offsets[daemon.log] = log.tell()
        return lines

    def is_too_slow(self, line: str) -> bool:
        step = SLOW_STEP.search(line)
        return cl.OVER_BUDGET in line or bool(step and float(step[1]) > self.step_ms_max)

    def measure(self, items: int, operation: Callable[[], object]) -> Result:
        self.new_log_lines()
        self.bystander.reset()
        compacted, began, before = self.compaction_cpu(), time.monotonic(), self.cpu()
        operation()
        seconds = time.monotonic() - began
        self.settle()
        self.bystander.goes_on(0)
        cpu = self.cpu() - before - self.idle_cores * (time.monotonic() - began)
        lines = self.new_log_lines()
        compaction = sum(now - compacted.get(thread, 0) for thread, now in self.compaction_cpu().items())
        return Result(items, seconds, max(cpu, 0), compaction, self.bystander.reset(), sum('msg="became leader"' in line for line in lines),
                      list(filter(self.is_too_slow, lines)))

    def bytes_written(self) -> int:
        """The total of the cluster's block device. The counters of processes are of no use, because they count whole folios."""
        device = os.stat(self.cluster.data_dir).st_dev
        return int(cl.read(f'/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat').split()[6]) * 512
