#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""A thread that has just looked up one name of a file can rename another of its hard links by a relative path."""
import os

from cluster import Cluster, need_fuse, write

need_fuse()
with Cluster(metas=1) as c:
    first, second = c.start().mount('first').path, c.mount('second').path
    write(first + '/one', 'text')
    os.link(first + '/one', first + '/two')
    directory = os.open(second, os.O_RDONLY)
    inode = os.stat('one', dir_fd=directory).st_ino
    os.rename('two', 'three', src_dir_fd=directory, dst_dir_fd=directory)
    os.close(directory)
    assert sorted(os.listdir(first)) == ['one', 'three'] and os.stat(first + '/three').st_ino == inode
