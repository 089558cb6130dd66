#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""ACLs, small extended attributes and symbolic links are cached, and are never stale (PROTOCOL 3.14).

It prints the requests that everyday commands send to the metadata servers, in a tree of 300 files without and with ACLs.
"""
import errno
import os
import re
import signal
import stat
import tempfile
import time

import suite
from cluster import Cluster, fails_with, need_fuse, need_root, read, sh, write, write_tree

suite.declare('ram')

AS_READER = 'setpriv --reuid=2002 --regid=2002 --clear-groups '
FILES = 300
FOR_STORAGE = {'WRITE', 'READ'}
OPENS = 'exec 3<TREE/0/0; for i in $(seq 500); do : <TREE/0/0; done'
CHANGES = ('chmod 755 .; setfacl -m u:2002:rwx,d:u:2002:rwx,d:o::- .', 'touch f; mkdir d; mkfifo p; touch d/f', 'chmod 640 f d/f',
           'chown 7 f', 'setfacl -m g:9:r f', 'setfattr -n user.a -v 1 f d', 'setfattr -n user.a -v 2 f', 'setfattr -n user.empty f',
           'setfattr -n user.large -v ' + 'x' * 600 + ' f', 'chmod 600 f', 'setfattr -x user.a f', 'setfacl -b f', 'setfacl -k d',
           'umask 027; touch d/g', 'for i in $(seq 40); do setfattr -n user.$i -v $i d; done', 'chmod 700 d',
           'for i in $(seq 40); do setfattr -x user.$i d; done', 'ln d/f h; chmod 444 h', 'mv d/g f', 'setfacl -m d:u:8:r .; touch n')


def requests(mount, command, tree):
    before = len(read(mount.log))
    sh(command.replace('TREE', f'{mount.path}/{tree}'))
    sh(f'sync {mount.path}/{tree}')
    return [kind for kind in re.findall(r'mod=trace .*?type=(\w+) .* server=', read(mount.log)[before:]) if kind not in FOR_STORAGE]


def compare(what, plain, other):
    """The size of asynchronous batches and of prefetches depends on timing, but a request for each file exceeds this bound by far."""
    print(f'{what}: {len(plain)} and {len(other)} requests', flush=True)
    assert len(other) - other.count('STREAM') < (len(plain) - plain.count('STREAM')) * 1.3 + FILES / 5, what


@suite.case
def costs(c):
    a, b = c.mounts
    with tempfile.TemporaryDirectory() as local:
        write_tree(local + '/tree', {f'{n % 10}/{n // 10}': 'content' for n in range(FILES)})
        sh(f'tar -C {local}/tree -cf {local}/tar . && mkdir {a.path}/plain {a.path}/acl && setfacl -m u:2002:rwx,d:u:2002:rwx {a.path}/acl')
        compare('tar x', *(requests(a, f'tar -C TREE -xf {local}/tar', tree) for tree in ('plain', 'acl')))
    assert 'user:2002:rwx' in sh(f'getfacl -n {a.path}/acl/9/9')
    a.umount()
    a.mount()
    compare('chown -R', *(requests(a, 'chown -R 2003 TREE', tree) for tree in ('plain', 'acl')))
    a.umount()  # It returns its leases and delegations.
    a.mount()
    for what, command in (('ls -lR', AS_READER + 'ls -lR TREE'), ('grep -r', AS_READER + 'grep -r content TREE'),
                          ('grep -r again', 'sleep 0.4; ' + AS_READER + 'grep -r content TREE'),
                          ('500 opens', f"{AS_READER}sh -c '{OPENS}'")):
        compare(what, *(requests(b, command, tree) for tree in ('plain', 'acl')))
    os.symlink('plain', a.path + '/current')
    compare('500 stats, directly and through a link',
            *(requests(b, 'for i in $(seq 500); do test -f TREE/0/0 || exit 1; done', tree) for tree in ('plain', 'current')))


def attributes(path):
    return stat.S_IMODE(os.lstat(path).st_mode), {name: os.getxattr(path, name) for name in os.listxattr(path)}


@suite.case
def changes(c):
    """Each change is seen at once on both mounts, after both have cached the previous state."""
    with tempfile.TemporaryDirectory(dir='/var/tmp') as local:
        tops = [m.path + '/changes' for m in c.mounts]
        os.mkdir(tops[0])
        for n, command in enumerate(CHANGES):
            for top in local, tops[n // 2 % 2]:
                sh(command, cwd=top)
            for name in sh('find . -mindepth 1', cwd=local).split():
                for top in tops:
                    assert attributes(f'{top}/{name}') == attributes(f'{local}/{name}'), (command, top, name)
        fails_with(errno.ENODATA, os.getxattr, tops[1] + '/d', 'user.40')


@suite.case
def revocation(c):
    a, b = (m.path + '/secret' for m in c.mounts)
    write(a, 'text')
    os.chmod(a, 0o600)
    for _ in range(10):
        sh(f'setfacl -m u:2002:r {a} && {AS_READER}cat {b} {b} && setfacl -m u:2002:-,u:2003:r {a} && ! {AS_READER}cat {b}')


@suite.case
def new_name(c):
    """The kernel keeps an inode's ACL when it finds the inode under another name, even if another daemon has told it."""
    a, b = c.mounts
    for n, (move, takeover) in enumerate((('mv', False), ('ln', False), ('mv', True))):
        sh(f'mkdir d{n} e{n} && echo secret >d{n}/f && chmod 600 d{n}/f && setfacl -m u:2002:r,u:3:r d{n}/f', cwd=a.path)
        sh(f'{AS_READER}test -r d{n}/f', cwd=b.path)
        time.sleep(0.7)  # The kernel's attributes expire.
        if takeover:
            os.kill(b.served_by(), signal.SIGKILL)
            os.statvfs(b.path)
        sh(f'setfacl -x u:2002 d{n}/f && ln d{n}/f e{n}/h && {move} d{n}/f e{n}/g', cwd=a.path)
        time.sleep(0.7)
        if takeover:  # The daemon reads the attributes for this, but the kernel does not.
            os.getxattr(f'{b.path}/e{n}/h', 'system.tercet.s3.absence')
        sh(f'! {AS_READER}cat e{n}/g', cwd=b.path)


@suite.case
def links(c):
    a, b = (m.path for m in c.mounts)
    for n, length in enumerate((1, 200, 516, 517, 4000, 3)):
        os.symlink(str(n) * length, a + '/next')
        os.rename(a + '/next', a + '/link')
        assert [os.readlink(top + '/link') for top in (a, b, b)] == [str(n) * length] * 3


def main():
    need_fuse()
    need_root('acting as other users')
    with Cluster(metas=1, extra_conf='[log]\nlevel=debug\n') as c:
        os.chmod(c.dir, 0o755)
        c.start().mount('a')
        c.mount('b')
        for case in costs, changes, revocation, new_name, links:
            case(c)


if __name__ == '__main__':
    main()
