# SPDX-License-Identifier: Apache-2.0
"""Class requests without the checks of `tercet class`, and the tables of layouts, through class-driver.c."""
import json
import os
import subprocess

from cluster import BUILD, wait_until

DRIVER = os.path.join(BUILD, 'tests', 'integration', 'class-driver')
DISKS = ('any', 'ssd', 'hdd')
ADD, RESUME = 1, 5


class Classes:
    """@conf is the cluster's configuration file. @wrap turns a command line into one that runs on the machine with that file.

    Each change asserts that the leader's status is @expect, such as 'QUORUM_LOST'.
    """

    def __init__(self, conf, wrap=list):
        self.conf, self.wrap = conf, wrap

    def run(self, *args):
        return json.loads(subprocess.check_output(self.wrap([DRIVER, '--config=' + self.conf, *args]), timeout=120))

    def add(self, name, k, m, expect='OK'):
        status = self.run(json.dumps({'op': ADD, 'name': name, 'k': k, 'm': m}))
        assert status == expect, (name, status)

    def resume(self, expect='OK'):
        """Repeats the request, because the leader refuses it until all nodes are up and have handed over their fragments."""
        wait_until('the answer to a resume is ' + expect, lambda: self.run(json.dumps({'op': RESUME})) == expect, 120, 0.3)

    def dump(self):
        """Returns classes (by name), layouts, nodes, default_disks and paused. Each group has epoch, holders and next (node numbers)."""
        return self.run()
