# SPDX-License-Identifier: Apache-2.0
"""Storage classes on a real cluster, through class-driver.c. Call allow_classes() before the metadata servers start."""
import json
import os
import subprocess

from cluster import BUILD, wait_until

DRIVER = os.path.join(BUILD, 'tests', 'integration', 'class-driver')
DISKS = ('any', 'ssd', 'hdd')
ADD, EDIT, REMOVE, SET, RESUME = range(1, 6)


def allow_classes():
    os.environ['TERCET_TEST_CLASSES'] = '1'


class Classes:
    """@conf is the cluster's configuration file. @wrap turns a command line into one that runs on the machine with that file.

    Each change asserts that the leader's status is @expect, such as 'QUORUM_LOST'.
    """

    def __init__(self, conf, wrap=list):
        self.conf, self.wrap = conf, wrap

    def run(self, *args):
        return json.loads(subprocess.check_output(self.wrap([DRIVER, '--config=' + self.conf, *args]), timeout=120))

    def change(self, expect, **request):
        status = self.run(json.dumps(request))
        assert status == expect, (request, status)

    def add(self, name, k, m, disks='any', after_s=0, expect='OK'):
        self.change(expect, op=ADD, name=name, k=k, m=m, disks=DISKS.index(disks), after_s=after_s)

    def edit(self, name, k=0, m=0, disks='any', after_s=0, expect='OK'):
        self.change(expect, op=EDIT, name=name, k=k, m=m, disks=DISKS.index(disks), after_s=after_s)

    def remove(self, name, into='default', expect='OK'):
        self.change(expect, op=REMOVE, name=name, into=into)

    def set(self, name, directory, expect='OK'):
        """@directory is an inode number, or a path on a mount. An empty @name makes it inherit its class again."""
        if not isinstance(directory, int):
            subprocess.run(['sync', directory], check=True)
            directory = os.stat(directory).st_ino
        self.change(expect, op=SET, name=name, ino=directory)

    def resume(self, expect='OK'):
        """Repeats the request, because the leader refuses it until all nodes are up and have handed over their fragments."""
        wait_until('the answer to a resume is ' + expect, lambda: self.run(json.dumps({'op': RESUME})) == expect, 120, 0.3)

    def dump(self):
        """Returns classes (by name), layouts, nodes, default_disks and paused. Each group has epoch, holders and next (node numbers)."""
        return self.run()
