#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Storage nodes on subvolumes of one btrfs filesystem count its space once, and separate filesystems still add up."""
import os, shutil, subprocess, sys, tempfile

import suite
from cluster import SKIP, Cluster, sh, wait_until

suite.declare('heavy')


def check(first, second):
    class OnBtrfs(Cluster):
        def data(self, name):
            return {'storage-1': first + '/1', 'storage-2': first + '/2', 'storage-3': second + '/3'}.get(name) or super().data(name)

    sh('btrfs subvolume create %s/1 && btrfs subvolume create %s/2' % (first, first))
    assert os.stat(first + '/1').st_dev != os.stat(first + '/2').st_dev
    with OnBtrfs(1, 3) as c:
        c.start()

        def all_reported():
            status = c.status_of('meta-1')
            return len([s for s in status['stores'] if s['free']]) == 3 and status  # The capacity is known before the first heartbeat.
        status = wait_until('three storage nodes', all_reported, 60, 0.2)
        size = {s['node']: s['capacity'] for s in status['stores']}
        assert status['capacity']['total'] == size[1] + size[3], (status['capacity'], size)


def main():
    if os.geteuid() != 0 or not shutil.which('mkfs.btrfs'):
        print('SKIP: needs root and mkfs.btrfs: tools/install-deps --tests')
        return SKIP
    with tempfile.TemporaryDirectory(prefix='tercet-test-') as work:
        mounted = []
        try:
            for path in (work + '/first', work + '/second'):
                sh('mkdir {0} && truncate -s 2G {0}.img && mkfs.btrfs -q {0}.img'.format(path))
                if subprocess.run(['mount', '-o', 'loop', path + '.img', path]).returncode != 0:
                    print('SKIP (machine): the kernel cannot mount btrfs from a loop device')
                    return SKIP
                mounted.append(path)
            check(*mounted)
        finally:
            for path in mounted:
                subprocess.run(['umount', '-l', path], check=True)
    return 0


sys.exit(main())
