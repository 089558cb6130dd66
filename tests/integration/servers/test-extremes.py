#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""A cluster works with every numeric setting at the minimum, and at the maximum, that tercet.conf(5) documents."""
import os, re, subprocess, tempfile

import suite
from cluster import Cluster, need_fuse, program, read, wait_until, write
from gateway import Gateway

suite.declare('ram')

# These depend on each other, and the longest election timeout means a wait of ten minutes for the first leader.
FIXED = {'n': 1, 'w': 1, 'r': 1, 'heartbeat_ms': 50, 'election_ms': 300}


def settings(largest, top):
    """Lines for each section, taken from the manual page, so that a new setting is covered too."""
    page = subprocess.check_output([program('gen-man')], text=True)
    sections = {}
    for section, text in re.findall(r'^\.SS \[(\w+)\S*\n(.*?)(?=^\.S[SH])', page, re.M | re.S):
        ranges = re.findall(r'^\.B (\w+)\n.* Range: ([^.]+) to ([^.]+)\.', text, re.M)
        values = {key: high if largest else low for key, low, high in ranges}
        values |= {key: 'x' * (int(n) if largest else 1) for key, n in re.findall(r'^\.B (\w+)\n.* At most (\d+) bytes\.$', text, re.M)}
        if 'fast' in values:  # It must be an existing directory.
            values['fast'] = (top + '/x').ljust(len(values['fast']), 'x')
            os.mkdir(values['fast'])
        values.pop('reserve', None)  # the maximum is more than the disk has, which rightly leaves no space
        sections[section] = ''.join('%s=%s\n' % (key, FIXED.get(key, value)) for key, value in values.items())
    return sections


def works(largest, top):
    sections = settings(largest, top)
    assert 'pg_count' in sections['cluster'] and 'zone' in sections['storage'], sections
    cluster, extra = sections.pop('cluster'), sections.pop('storage')
    extra += ''.join('[%s]\n%s' % item for item in sections.items() if item[1])
    with Cluster(metas=1, storages=1, cluster_conf=cluster, extra_conf=extra) as c:
        c.start(format=False).tercet('format')
        m = c.mount()
        write(m.path + '/file', 'data')
        m.umount()
        g = Gateway(c)
        g.start()
        wait_until('the gateway serves the file', lambda: g.curl('/files/file')[::2] == (200, b'data'), 60)
        assert read(m.mount().path + '/file') == 'data'
        m.umount()
    print('ok: the %s values' % ('largest' if largest else 'smallest'))


need_fuse()
with tempfile.TemporaryDirectory(prefix='tercet-test-') as work:
    works(False, work)
    works(True, work)
