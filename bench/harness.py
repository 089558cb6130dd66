# SPDX-License-Identifier: Apache-2.0
"""Support for benchmarks that start a cluster of their own, which they do with the integration tests' cluster.py."""
import argparse
import os
import sys
import tempfile
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.realpath(__file__)), '..', 'tests', 'integration'))
import cluster as cl  # noqa: E402


def parser(description: str | None) -> argparse.ArgumentParser:
    """Has the option --data, whose value the caller passes to keep_data_in()."""
    p = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    p.add_argument('--data', default=tempfile.gettempdir(), metavar='DIR', help='directory for the cluster (default: %(default)s)')
    return p


def keep_data_in(directory: str) -> None:
    os.environ['TMPDIR'] = tempfile.tempdir = directory


def pid_of(daemon: cl.Daemon) -> int:
    """The process that does the work. That of a mount is the child of its supervisor, except in 0.1.0, which has none."""
    return isinstance(daemon, cl.Mount) and daemon.served_by() or daemon.proc.pid


def cpu_seconds(pid: int) -> float:
    return time.clock_gettime(~pid << 3 | 2)  # the clock that clock_getcpuclockid() returns


def cpu_of(daemons: list[cl.Daemon]) -> float:
    return sum(cpu_seconds(pid_of(daemon)) for daemon in daemons)


def memory_mib(pid: int, field: str) -> float:
    """@field is VmRSS for the resident memory, or VmHWM for its peak."""
    with open(f'/proc/{pid}/status') as f:
        return next(int(line.split()[1]) for line in f if line.startswith(field + ':')) / 1024


def meta_endpoints(conf: str) -> list[str]:
    with open(conf) as f:
        sections = [section for section in f.read().split('[') if section.startswith('meta.')]
    return [line.split('=')[1].strip() for section in sections for line in section.splitlines() if line.split('=')[0].strip() == 'endpoint']
