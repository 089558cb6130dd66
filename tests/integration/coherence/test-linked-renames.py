#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Renames of hard links succeed after a lookup of another link, and fail if another client has moved the link first."""
import ctypes, errno, os, time
from concurrent.futures import ThreadPoolExecutor

import suite
from cluster import Cluster, may_fail_with, need_fuse, repeats, write

suite.declare('ram')

AT_FDCWD, RENAME_NOREPLACE = -100, 1
libc = ctypes.CDLL(None, use_errno=True)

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

    # An earlier rename was repeated and ended in the kernel. The source now has an outdated dentry, so it is looked up twice.
    for name in 'source', 'link':
        write(first + '/' + name, name)
    os.stat(second + '/source')
    time.sleep(0.5)  # An expired dentry is not invalidated.
    os.unlink(first + '/source')
    os.link(first + '/link', first + '/source')
    os.stat(second + '/one')
    assert libc.renameat2(AT_FDCWD, os.fsencode(second + '/three'), AT_FDCWD, os.fsencode(second + '/link'), RENAME_NOREPLACE) == -1
    assert ctypes.get_errno() == errno.EEXIST
    time.sleep(0.5)
    os.stat(second + '/link')
    os.rename(second + '/source', second + '/target')
    assert sorted(os.listdir(first)) == ['link', 'one', 'target', 'three']

    # Both clients move one link onto an existing file. The slower kernel can find the same inode under both names, and must not succeed.
    def rename_fails(top, delay):
        time.sleep(delay)
        return may_fail_with(errno.ENOENT, os.rename, top + '/source', top + '/target')

    with ThreadPoolExecutor(2) as pool:
        for n in range(repeats(400)):
            os.unlink(first + '/target')
            os.close(os.open(first + '/target', os.O_CREAT))
            os.link(first + '/one', first + '/source')
            os.stat(second + '/target')
            assert sum(pool.map(rename_fails, (first, second), (0, n % 40 / 20000))) == 1, n
