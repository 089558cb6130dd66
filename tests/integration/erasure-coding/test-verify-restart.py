#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""`tercet verify` judges the fragments of a storage node correctly just after that node has restarted, and just after it has died."""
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
        for n in range(4):
            c.tercet('class', 'add', 'empty%d' % n, '--code=2+1', '--yes')
        start_coded(c, BUILD, top)
        node = c.daemons['storage-3']
        node.signal(signal.SIGSTOP)  # A request that is lost in the restart times out when the node is back.
        with subprocess.Popen([program('tercet'), '--config=' + c.conf, 'verify', top + '/kept'], stdout=subprocess.DEVNULL):
            time.sleep(3)  # The command gives up on this node after two seconds. Another node then asks it for its fragments.
            node.kill()
            node.start()
        wait_until('the node to return', lambda: node.said('registered'), 60)
        c.wait_healthy()
        done = c.tercet('verify', top + '/kept', check=False)
        assert done.returncode == 0 and 'all fragments are intact' in done.stdout, done.stdout

        # The node is not yet listed as down. Waiting for it once for each layout would exceed the command's timeout.
        node.kill()
        done = c.tercet('verify', top + '/kept', check=False)
        assert done.returncode == 1 and ': degraded,' in done.stdout and 'cannot be read' not in done.stdout, done.stdout
    print('ok')


if __name__ == '__main__':
    main()
