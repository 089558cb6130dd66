#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""A thread that has just looked up one name of a file can rename another of its hard links."""
import ctypes, errno, os, time

from cluster import Cluster, need_fuse, write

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
