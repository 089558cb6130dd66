#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Runs library-threads.c, in which many threads share two connections of libtercet. It prints only when it fails."""
import os
import subprocess

import suite
from cluster import BUILD, Cluster

suite.declare('ram')

with Cluster(cluster_conf='pg_count=16') as c:
    c.start()
    done = subprocess.run([os.path.join(BUILD, 'tests', 'integration', 'library-threads'), 'config=%s,wait=300s' % c.conf],
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=500)
    assert (done.returncode, done.stdout) == (0, ''), (done.returncode, done.stdout)
