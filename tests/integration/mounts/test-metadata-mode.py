#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests `tercet names`, which switches a cluster between asynchronous and synchronous metadata.

Running mounts must follow the setting, unless a mount option overrides it.
"""
import json, os, subprocess, sys

import suite
from cluster import Cluster, need_fuse, program, wait_until

suite.declare('ram')

NAMES = 100


def entries(c, m, counter=[0]):
    """Log entries that so many new names cost."""
    counter[0] += 1
    d = '%s/d%d' % (m.path, counter[0])
    os.mkdir(d)
    before = c.status_of(c.leader())['last']
    for i in range(NAMES):
        os.mkdir('%s/%d' % (d, i))
    return c.status_of(c.leader())['last'] - before


def behind(c, m):
    """Many to an entry; a slow machine may need several tries, and a mount a moment."""
    wait_until('names written behind', lambda: entries(c, m) < NAMES / 2, 60)


def synced(c, m):
    wait_until('names synced', lambda: entries(c, m) >= NAMES, 60)
    for _ in range(3):
        assert entries(c, m) >= NAMES


def main():
    need_fuse()
    os.environ.pop('TERCET_MOUNT_OPTIONS', None)
    with Cluster() as c:
        c.start()
        assert json.loads(c.tercet('names', '--json').stdout) == {'names': 'behind'}  # as in each new one
        m, always, never = c.mount('a'), c.mount('b', 'names=behind'), c.mount('c', 'dirsync')
        for word, follows in ('synced', synced), ('behind', behind), ('synced', synced):
            assert c.tercet('names', word).stdout.startswith(word + ':')
            assert json.loads(c.tercet('names', '--json').stdout) == {'names': word}
            assert c.status_of(c.leader())['names'] == word
            follows(c, m)  # Promise: async-metadata, sync-metadata
            behind(c, always)
            synced(c, never)
        r = c.tercet('names', 'sometimes', check=False)
        assert r.returncode == 2 and 'usage: tercet names [async|sync]' in r.stdout, r.stdout
        r = subprocess.run([program('tercet-fuse'), '-o', 'names=never', '--config=' + c.conf, m.path], stderr=subprocess.PIPE, text=True)
        assert r.returncode == 2 and 'invalid option names=never: expected async or behind' in r.stderr, r.stderr
    return 0


if __name__ == '__main__':
    sys.exit(main())
