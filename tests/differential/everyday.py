#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Runs ls, find, du, tar, cp, rsync and getfacl as several users, on a mount and locally, and compares their output and their copies.

The local counterpart of a snapshot, and of a tree that was restored from the trash, is the tree as it was.
"""
import collections
import json
import os
import re
import shutil
import subprocess
import time

import testbed
import trees
from callers import tercet_as
from calls import ACCESS_ACL, DEFAULT_ACL, OTHER, OWNER, TEAM, USERS, acting_as, encode_acl
from cluster import wait_until

CALLERS = ('root', 'owner', 'other')
TREE = [(name, mode, OWNER, gid) for name, mode, gid in (
    ('/', 0o755, OWNER), ('file', 0o644, OWNER), ('private', 0o600, OWNER), ('program', 0o6755, TEAM), ('granted', 0o600, OWNER),
    ('denied', 0o644, OWNER), ('sparse', 0o644, OWNER), ('large', 0o444, OWNER), ('\xe9 "odd"\\name', 0o644, OWNER),
    ('closed/', 0o700, OWNER), ('closed/file', 0o644, OWNER), ('no-search/', 0o744, OWNER), ('no-search/file', 0o644, OWNER),
    ('no-list/', 0o711, OWNER), ('no-list/file', 0o644, OWNER), ('team/', 0o2770, TEAM), ('team/file', 0o664, TEAM),
    ('empty/', 0o555, OWNER), ('sticky/', 0o1777, OWNER))] + [('sticky/guest', 0o600, OTHER, OTHER)]
READERS = [
    'ls -laR --full-time "$1"',
    'find "$1" -printf "%p %M %U %G %T@ %l\\n" -readable -print',
    'du --inodes -al "$1"',
    'du --inodes -s "$1"',
    'find "$1" -type f -exec du -bl {} +',
    'getfacl -Rn "$1"',
    'getfattr -Rhd -m - "$1"',
]
COPIERS = [
    'cp -a "$1" "$2"',
    'rsync -aHAX "$1/" "$2"',
    'tar -C "$1" --acls --xattrs --sort=name -cSf "$2.tar" .; echo $?; mkdir "$2"; tar -C "$2" --acls --xattrs -xpf "$2.tar"',
]


def build(top):
    trees.build(top, TREE)
    os.link(top + '/file', top + '/team/hard')
    os.symlink('file', top + '/link')
    os.symlink('nowhere', top + '/dangling')
    os.mkfifo(top + '/fifo')
    os.truncate(top + '/sparse', 200000)
    with open(top + '/large', 'ab') as file:    # cp clones a file of this size.
        file.write(bytes(range(251)) * 4200)
    for name, kind, bits in (('granted', ACCESS_ACL, 4), ('denied', ACCESS_ACL, 0), ('team', ACCESS_ACL, 5), ('team', DEFAULT_ACL, 7)):
        os.setxattr(top + '/' + name, kind, encode_acl('u::7,u:%d:%d,g::5,m::7,o::%d' % (OTHER, bits, 0 if bits else 4)))
    for name in ('.', 'file', 'private', 'large', 'team'):
        for space in ('user', 'trusted'):
            os.setxattr(top + '/' + name, space + '.note', name.encode())
    for name, _ in trees.walk(top):
        os.utime(top + '/' + name, ns=(trees.OLD_NS, trees.OLD_NS), follow_symlinks=False)


def normalize(line):
    """Drops what is specific to each filesystem from the output of ls: block counts, the parent, and the size and link count of a
    directory. sequences.py compares the link counts of ordinary directories."""
    line = re.sub(r'^total \d+$|^d.* \.\.$', '', ' '.join(line.split()))
    return re.sub(r'^(d\S{9,10}) \d+( \S+ \S+) \d+', r'\1\2', line)


def run(user, command, directory, *arguments):
    """The exit status and how often each line was printed, because the order of directory entries is unspecified."""
    who = USERS[user]
    done = subprocess.run(['sh', '-c', command, 'sh', *arguments], cwd=directory, user=who.uid, group=who.gid,
                          extra_groups=who.groups, umask=who.umask, env={'PATH': '/usr/bin:/bin', 'LC_ALL': 'C'},
                          stdin=subprocess.DEVNULL, capture_output=True, text=True)
    assert user != 'root' or (done.returncode, done.stderr) == (0, ''), (command, directory, done.stderr)
    lines, heading = collections.Counter(done.stderr.replace(directory, '').splitlines()), ''
    for line in done.stdout.splitlines():
        heading = line if line.startswith('# file: ') or line.endswith(':') else heading
        lines[heading, normalize(line)] += bool(line)
    return {'exit status': done.returncode} | {key: count for key, count in lines.items() if count}


def expect_equal(got, expected, title):
    lines = trees.differences(got, expected, '\n  ')
    assert not lines, title + ':' + ''.join(lines)


def compare_tools(bed, directory, path, commands=(*READERS, *COPIERS)):
    """Runs the @commands in @directory on @path. Copies are written through one mount, and examined through the other."""
    for user in CALLERS:
        for command in commands:
            results = []
            copy = '/copies/%d' % len(os.listdir(bed.local + '/copies'))
            for top, examined in (bed.mounts, [bed.local] * 2):
                with testbed.watchdog(bed):
                    results.append(run(user, command, top + directory, path, os.path.relpath(copy, directory)))
                    if command in COPIERS:
                        results[-1]['copy'] = trees.describe(examined + copy)
            expect_equal(*results, '%s runs %s on %s/%s' % (user, command, directory, path))


def check_snapshots(bed):
    """The snapshot is taken by the owner on the other mount, and the tree changes afterwards."""
    top = bed.mounts[1] + '/project'
    build(top)
    with acting_as('owner'):
        os.mkdir(top + '/.snapshots/first')
    shutil.rmtree(top + '/team')
    os.truncate(top + '/large', 7)
    os.chmod(top + '/private', 0o666)
    os.removexattr(top + '/denied', ACCESS_ACL)
    assert os.stat(top + '/.snapshots').st_nlink == 1, 'a link count of 2 would tell programs that it has no subdirectories'

    trees.build(bed.local + '/project', TREE[:1] + [('.snapshots/', 0o755, OWNER, OWNER)])
    build(bed.local + '/project/.snapshots/first')
    for directory in (top, bed.local + '/project/.snapshots'):      # Only the ACL admits the other user.
        os.setxattr(directory, ACCESS_ACL, encode_acl('u::7,u:%d:5,g::5,m::5,o::0' % OTHER))
    modified = os.stat(top + '/.snapshots').st_mtime_ns
    os.utime(bed.local + '/project/.snapshots', ns=(modified, modified))
    compare_tools(bed, '/project', '.snapshots')


def trash(user, *arguments):
    return tercet_as(USERS[user].uid, 'trash', *arguments, capture_output=True)


def check_trash(bed):
    """The trash is no directory, so its listing is compared with the local one, and the tools list what is restored from it."""
    top = bed.mounts[1] + '/home/tree'
    wait_until('empty files are old enough for the trash', lambda: time.time() > os.stat(top).st_ctime + 2)
    shutil.rmtree(top)
    for user in CALLERS:
        for path in ('/home/tree', '/home/tree/closed', '/home/tree/sticky'):
            done = trash(user, 'list', '--json', bed.mounts[0] + path)
            if user == 'other':     # The trash of a directory is only for those who may write there.
                assert done.returncode == 1 and 'removed' not in json.loads(done.stdout), done
            else:
                assert sorted(entry['path'] for entry in json.loads(done.stdout)['removed']) == sorted(os.listdir(bed.local + path)), done
    assert trash('other', 'restore', top).returncode == 1 and not os.path.exists(top)
    done = trash('owner', 'restore', top)
    assert done.returncode == 0, done
    expect_equal(trees.describe(bed.mounts[0] + '/home/tree'), trees.describe(bed.local + '/home/tree'), 'the restored tree')
    compare_tools(bed, '/home', 'tree', READERS)


def main():
    with testbed.started(testbed.argument_parser(__doc__).parse_args()) as bed:
        for top in (bed.local, bed.mounts[1]):
            trees.build(top + '/copies', [('/', 0o1777, 0, 0)])
            trees.build(top + '/home', TREE[:1])
            build(top + '/home/tree')
        compare_tools(bed, '/home', 'tree')
        check_trash(bed)
        check_snapshots(bed)


if __name__ == '__main__':
    main()
