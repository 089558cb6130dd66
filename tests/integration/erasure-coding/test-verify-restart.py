#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""A request that was lost in the restart of a storage node times out when that node is back. Its fragments must still verify."""
import signal
import subprocess
import time

import suite
from cluster import BUILD, Cluster, need_fuse, program, wait_until
from released_classes import add_class, start_coded

suite.declare('ram')


def main() -> None:
    need_fuse()
    with Cluster(1, 3, cluster_conf='pg_count=16') as c:
        top = c.start().mount().path + '/coded'
        add_class(c, BUILD)
        start_coded(c, BUILD, top)
        node = c.daemons['storage-3']
        node.signal(signal.SIGSTOP)
        with subprocess.Popen([program('tercet'), '--config=' + c.conf, 'verify', top + '/kept'], stdout=subprocess.DEVNULL):
            time.sleep(3)  # The command gives up on this node after two seconds. Another node then asks it for its fragments.
            node.kill()
            node.start()
        wait_until('the node to return', lambda: node.said('registered'), 60)
        c.wait_healthy()
        done = c.tercet('verify', top + '/kept', check=False)
        assert done.returncode == 0 and 'all fragments are intact' in done.stdout, done.stdout
    print('ok')


if __name__ == '__main__':
    main()
