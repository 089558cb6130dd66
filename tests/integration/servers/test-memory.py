#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Every process stays within a lowered memory limit in tools/bench-memory. A server whose limit is too small to be honoured says
so and runs all the same.

    test-memory.py          creates files and lists them
    test-memory.py phases   also runs the rebuild, the restart and all other phases
    test-memory.py leases   lists more files than the metadata leader has memory for leases
    test-memory.py bursts   sends full batches of tiny writes, whose buffers can fragment a storage node's heap

The first two use files as large as those that a storage node still keeps in its database, each with a large extended attribute.
They fill the write buffers and the Raft log in a small part of the CPU time that tiny files would take.
"""
import os, subprocess, sys
import suite
from cluster import Cluster, need_fuse, read, write

suite.declare('ram', runs={'': '', 'phases': 'heavy long', 'leases': 'heavy long', 'bursts': 'heavy long'})

BENCHMARK = os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', '..', 'tools', 'bench-memory')
WORKLOADS = {
    '': ['--files=1300', '--size=60000', '--xattr=60000', '--phases=find'],
    'phases': ['--files=1300', '--size=60000', '--xattr=60000', '--chunks=1024'],
    'bursts': ['--files=1', '--chunks=60000', '--memory-max=160', '--metadata-servers=1', '--phases=bursts'],
    'leases': ['--files=50000', '--size=300', '--phases=find'],
}


def limit_too_small():
    with Cluster(extra_conf='[limits]\nmemory_max=64M\n') as c:
        m = c.start().mount()
        write(m.path + '/file', 'works')
        assert read(m.path + '/file') == 'works'
        for daemon in c.daemons.values():
            assert daemon.said('memory_max is below the minimum'), daemon.name
        m.umount()


def main():
    need_fuse()
    variant = ''.join(sys.argv[1:])
    subprocess.run([sys.executable, BENCHMARK, '--memory-max=96', *WORKLOADS[variant]], check=True)
    if variant in ('', 'phases'):
        limit_too_small()
    return 0


if __name__ == '__main__':
    sys.exit(main())
