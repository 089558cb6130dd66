#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""A directory that another client has moved can be renamed and used, whether or not the daemon can see the caller's system call."""
import contextlib
import ctypes
import errno
import itertools
import os
import platform
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import suite
from cluster import Cluster, fails_with, have_root, may_fail_with, need_fuse, read, skip_part, write_tree

suite.declare('ram')

AT_FDCWD, RENAME_NOREPLACE, RENAME_EXCHANGE = -100, 1, 2
libc = ctypes.CDLL(None, use_errno=True)
CONFINED = {'no-ptrace': ['setpriv', '--bounding-set=-sys_ptrace', '--inh-caps=-sys_ptrace'],
            'no-pids': ['unshare', '--pid', '--fork', '--kill-child']}
# exit(-rename(argv[1], argv[2])), which needs no 32-bit C library
RENAME_I386 = """
.globl _start
_start: mov $38, %eax; mov 8(%esp), %ebx; mov 12(%esp), %ecx; int $0x80
        neg %eax; mov %eax, %ebx; mov $1, %eax; int $0x80
"""


class Confined(Cluster):
    def within(self, name):
        return CONFINED.get(name, [])


def move(a, b, name):
    """Makes a directory on @a and moves it on @b. Returns its new path on @a."""
    write_tree(a, {'old/%s/file' % name: 'text'})
    os.makedirs(b + '/new', exist_ok=True)
    os.rename('%s/old/%s' % (b, name), '%s/new/%s' % (b, name))
    return '%s/new/%s' % (a, name)


@suite.case
def moved_directories(a, b):
    """The rename is the first call that meets the directory in its new parent."""
    for n, (target, relative, in_use) in enumerate(itertools.product(('old', 'new', 'third'), (False, True), (False, True))):
        write_tree('%s/%d' % (a, n), {'old/d/file': 'text', 'new/file': '', 'third/file': ''})
        fds = {name: os.open('%s/%d/%s' % (a, n, name), os.O_RDONLY) for name in ['old', 'new', 'third'] + ['old/d'] * in_use}
        inode = os.stat('%s/%d/old/d' % (a, n)).st_ino
        os.rename('%s/%d/old/d' % (b, n), '%s/%d/new/d' % (b, n))
        if relative:
            os.rename('d', 'e', src_dir_fd=fds['new'], dst_dir_fd=fds[target])
        else:
            os.rename('%s/%d/new/d' % (a, n), '%s/%d/%s/e' % (a, n, target))
        os.rename('%s/%d/%s/e' % (a, n, target), '%s/%d/last' % (a, n))
        for top in a, b:
            assert os.stat('%s/%d/last' % (top, n)).st_ino == inode and read('%s/%d/last/file' % (top, n)) == 'text'
        assert not in_use or os.readlink('/proc/self/fd/%d' % fds['old/d']) == '%s/%d/last' % (a, n)  # Promise: moved-directory
        for fd in fds.values():
            os.close(fd)


@suite.case
def both_operands_moved(a, b):
    write_tree(a, {'x/file': 'x', 'y/file': 'y', 'p/file': '', 'q/file': ''})
    os.rename(b + '/x', b + '/p/x')
    os.rename(b + '/y', b + '/q/y')
    assert libc.renameat2(AT_FDCWD, os.fsencode(a + '/p/x'), AT_FDCWD, os.fsencode(a + '/q/y'), RENAME_EXCHANGE) == 0, ctypes.get_errno()
    assert [read(a + '/p/x/file'), read(a + '/q/y/file')] == ['y', 'x']


@suite.case
def moved_onto_known_names(a, b):
    """The kernel looks such a name up twice in one walk, both in the middle of a path and at its end."""
    write_tree(a, {'x/file': 'x', 'y/file': 'y', 'p/file': '', 'file': 'text'})
    for name in 'x', 'y':
        os.mkdir('%s/p/%s' % (a, name))
        os.rename('%s/%s' % (b, name), '%s/p/%s' % (b, name))
    os.rename(a + '/file', a + '/p/x/new')
    os.rename(a + '/p/y', a + '/z')
    assert [read(b + '/p/x/new'), read(b + '/z/file')] == ['text', 'y']


@suite.case
def after_a_refused_rename(a, b):
    path = move(a, b, 'd')
    assert libc.renameat2(AT_FDCWD, os.fsencode(path), AT_FDCWD, os.fsencode(a + '/old'), RENAME_NOREPLACE) == -1
    assert ctypes.get_errno() == errno.EEXIST
    os.rename(path, a + '/last')
    assert read(b + '/last/file') == 'text'


@suite.case
def concurrent_renames(a, b):
    paths = [move(a, b, n) for n in range(12)]
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(os.rename, paths, ['%s/%d' % (a, n) for n in range(12)]))
    assert not os.listdir(b + '/new')


@suite.case
def other_calls(a, b):
    """These calls look the directory up repeatedly without using it, as a rename does, but must get the real directory."""
    for times, flags in itertools.product((1, 2, 3), (os.O_PATH, os.O_RDONLY)):
        path = move(a, b, '%d-%d' % (times, flags))
        for _ in range(times):
            assert fails_with(errno.EINVAL, os.readlink, path)
        fd = os.open(path, flags)
        assert read(path + '/file') == read('/proc/self/fd/%d/file' % fd) == 'text' and os.readlink('/proc/self/fd/%d' % fd) == path
        os.close(fd)


@suite.case
def during_other_renames(a, b):
    """The kernel may fail to move the dentry here, and report ESTALE. A working directory that it does enter must work."""
    paths = [move(a, b, n) for n in range(12)]
    write_tree(a, {'x/file': '', 'y/other': ''})
    script = 'import os\nprint(flush=True)\nwhile True: os.rename("x/file", "y/file"); os.rename("y/file", "x/file")'
    with subprocess.Popen([sys.executable, '-c', script], cwd=a, stdout=subprocess.PIPE) as p, contextlib.ExitStack() as cleanup:
        cleanup.callback(p.kill)
        cleanup.callback(os.chdir, '/')
        p.stdout.readline()
        for path in paths:
            assert may_fail_with(errno.ESTALE, os.chdir, path) or read('file') == 'text'  # Promise: moved-directory
        assert p.poll() is None
    assert all(read(path + '/file') == 'text' for path in paths)


@suite.case
def caller_of_32_bits(program, a, b):
    if platform.machine() == 'x86_64':
        subprocess.run(['gcc', '-m32', '-nostdlib', '-static', '-xassembler', '-o', program, '-'], input=RENAME_I386, text=True, check=True)
        if not may_fail_with(errno.ENOEXEC, subprocess.check_call, [program, move(a, b, 'd'), a + '/last']):
            assert read(b + '/last/file') == 'text'
            return
    skip_part('this machine does not run i386 programs', machine=True)


need_fuse()
with Confined(metas=1) as c:
    other = c.start().mount('other').path
    for name in ['plain', *(CONFINED if have_root('confining the daemon') else ())]:
        mount = c.mount(name).path
        for test in suite.chosen(moved_directories, both_operands_moved, moved_onto_known_names, after_a_refused_rename, concurrent_renames,
                                 other_calls, during_other_renames):
            print(name, test.__name__, flush=True)
            tops = ['%s/%s-%s' % (top, name, test.__name__) for top in (mount, other)]
            os.mkdir(tops[0])
            test(*tops)
    caller_of_32_bits(c.dir + '/rename32', c.dir + '/plain', other)
