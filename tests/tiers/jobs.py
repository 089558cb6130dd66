# SPDX-License-Identifier: Apache-2.0
"""Runs builds and tests in parallel, each in a session of its own, and can stop at a deadline without leaving a cluster behind."""
import contextlib
import dataclasses
import math
import os
import re
import signal
import subprocess
import sys
import time
from pathlib import Path
from typing import Any, Callable

sys.path.append(str(Path(__file__).resolve().parents[1]))
import reuse  # noqa: E402

MEASURE = Path(__file__).resolve().parents[1] / 'measure.py'
SKIP_STATUS = 77
CLEANUP_SECONDS = 30  # An interrupted test has this long to remove its cluster.
REPORT_SECONDS = 15
CORE = 3  # Cluster tests mostly wait, so this many of them share a core.
Result = dict[str, Any]  # with the keys of Meson's JSON log


@dataclasses.dataclass
class Job:
    name: str
    command: list[str]
    environment: dict[str, str]
    directory: str = '.'
    after: tuple[str, ...] = ()
    timeout: float = math.inf
    background: bool = False  # It does not depend on the real clock, and runs at low priority on the CPU time that the others leave.
    weight: int = CORE
    alone: bool = False
    tap: bool = False


def outcome(job: Job, status: int, output: str) -> str:
    """A program that prints TAP may exit with 0 after a failure, or before it has run all its cases."""
    if status:
        return 'SKIP' if status == SKIP_STATUS else 'FAIL'
    if not job.tap:
        return 'OK'
    plans = re.findall(r'^1\.\.(\d+)', output, re.M)
    if len(plans) != 1 or not reuse.is_complete(output) or re.search(r'^(not ok|Bail out!)', output, re.M):
        return 'FAIL'
    return 'OK' if int(plans[0]) else 'SKIP'


class Running:
    """The output goes into files, because a daemon that outlives its test would keep a pipe open."""

    def __init__(self, job: Job, logs: Path):
        self.job, self.began = job, time.monotonic()
        self.reported = self.began
        self.stopped_at, self.stopped_for = math.inf, ''
        self.logs = [logs / (re.sub(r'[^\w,.-]+', '-', job.name) + suffix) for suffix in ('.out', '.err')]
        with open(self.logs[0], 'wb') as out, open(self.logs[1], 'wb') as err:
            self.process = subprocess.Popen([sys.executable, '-S', MEASURE, '15' if job.background else '0', *job.command],
                                            cwd=job.directory, env=job.environment, stdin=subprocess.DEVNULL, stdout=out, stderr=err,
                                            start_new_session=True)

    def signal(self, number: int) -> None:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, number)

    def stop(self, reason: str) -> None:
        """Python turns SIGINT into an exception, so a test can clean up."""
        if not self.stopped_for:
            self.stopped_at, self.stopped_for = time.monotonic(), reason
            self.signal(signal.SIGINT)

    def report_progress(self) -> None:
        self.reported = time.monotonic()
        if steps := re.findall(rb'^\[(\d+)/(\d+)\] ', self.logs[0].read_bytes(), re.M):
            print(f'{self.job.name}: {int(steps[-1][0])} of {int(steps[-1][1])} files', flush=True)

    def poll(self) -> Result | None:
        now = time.monotonic()
        if self.process.poll() is None:
            if now > self.began + self.job.timeout:
                self.stop('TIMEOUT')
            if now > self.stopped_at + CLEANUP_SECONDS:
                self.signal(signal.SIGKILL)
            if self.job.command[0] == 'ninja' and now > self.reported + REPORT_SECONDS:
                self.report_progress()
            return None
        if self.stopped_for:
            self.signal(signal.SIGKILL)
        stdout, stderr = (path.read_text(encoding='utf-8', errors='replace') for path in self.logs)
        return {'name': self.job.name, 'result': self.stopped_for or outcome(self.job, self.process.returncode, stdout),
                'stdout': stdout, 'stderr': stderr, 'duration': now - self.began}


class Scheduler:
    def __init__(self, cores: int, logs: Path, last_start: float = math.inf, deadline: float = math.inf):
        self.capacity, self.logs, self.last_start, self.deadline = cores * CORE, logs, last_start, deadline
        self.running: list[Running] = []
        self.succeeded: set[str] = set()
        self.interrupted = False

    def interrupt(self, *_: object) -> None:
        self.interrupted, self.last_start, self.deadline = True, 0, 0

    def may_start(self, job: Job) -> bool:
        if not self.succeeded.issuperset(job.after) or any(other.job.alone for other in self.running):
            return False
        if job.alone:
            return not self.running
        return job.weight + sum(other.job.weight for other in self.running if other.job.background == job.background) <= self.capacity

    def run(self, jobs: list[Job], finished: Callable[[Result], None]) -> None:
        """Starts the jobs in order. @finished never hears of one that is cut off, or that needs another which has not succeeded."""
        waiting = sorted(jobs, key=lambda job: job.alone)
        self.logs.mkdir(exist_ok=True)
        for number in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
            if signal.getsignal(number) != signal.SIG_IGN:  # as under nohup
                signal.signal(number, self.interrupt)
        try:
            while True:
                for job in list(waiting):
                    if time.monotonic() < self.last_start and self.may_start(job):
                        waiting.remove(job)
                        self.running.append(Running(job, self.logs))
                if not self.running:
                    return
                if (result := self.wait())['result'] != 'INTERRUPT':
                    self.succeeded.update([result['name']] * (result['result'] == 'OK'))
                    finished(result)
        finally:
            self.deadline = 0
            while self.running:
                self.wait()

    def wait(self) -> Result:
        while True:
            for job in self.running:
                if result := job.poll():
                    self.running.remove(job)
                    return result
                if time.monotonic() > self.deadline:
                    job.stop('INTERRUPT')
            time.sleep(0.05)
