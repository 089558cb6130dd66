# SPDX-License-Identifier: Apache-2.0
"""Shifts the wall clocks of a cluster's metadata servers, with libfake-clock."""
import os
import time

from cluster import BUILD

SHIM = os.path.join(BUILD, 'tests', 'integration', 'libfake-clock.so')


class ServerClocks:
    """Create this before the cluster starts. The clocks begin at ten past an hour, so no hour ends unless the test says so."""
    def __init__(self, c):
        self.cluster = c
        self.members = [d for n, d in c.daemons.items() if n.startswith('meta')]
        for d in self.members:
            d.args = ['env', 'LD_PRELOAD=' + SHIM, 'FAKE_CLOCK=0',
                      'ASAN_OPTIONS=verify_asan_link_order=0:' + os.environ.get('ASAN_OPTIONS', '')] + d.args
        self.set(3600 - int(time.time()) % 3600 + 600)

    def set(self, seconds):
        self.seconds = seconds
        for d in self.members:
            d.args[2] = 'FAKE_CLOCK=%d' % seconds

    def now(self):
        return time.time() + self.seconds

    def advance(self, seconds):
        for member in self.members:
            member.kill()
        self.set(self.seconds + seconds)
        for member in self.members:
            member.start()

    def confirm(self):
        """Tells the cluster that the time has really passed."""
        self.cluster.leader(120)
        self.cluster.tercet('clock', 'confirm', '--yes')
