# SPDX-License-Identifier: Apache-2.0
"""Builds and compares directory trees."""
import os
import stat

from calls import attributes, digest

OLD_NS = 9 * 10 ** 17 + 123456789


def build(top, entries):
    """@entries are (name, mode, uid, gid). The name of a directory ends in a slash, and a file contains its name."""
    paths = [os.path.normpath(top + '/' + entry[0]) for entry in entries]
    for path, (name, mode, uid, gid) in zip(paths, entries):
        if name.endswith('/'):
            os.mkdir(path)
        else:
            with open(path, 'wb', buffering=0) as file:
                file.write(name.encode())
        os.chown(path, uid, gid)
        os.chmod(path, mode)
    for path in paths:
        os.utime(path, ns=(OLD_NS, OLD_NS))


def walk(top, name='.'):
    """Yields the relative path and the status of @top and everything below it, in a fixed order."""
    status = os.lstat(os.path.join(top, name))
    yield name, status
    if stat.S_ISDIR(status.st_mode):
        for child in sorted(os.listdir(os.path.join(top, name))):
            yield from walk(top, os.path.normpath(name + '/' + child))


def describe_inode(path, status, follow=False):
    facts = attributes(status)
    for key in sorted(os.listxattr(path, follow_symlinks=follow)):
        facts[key] = os.getxattr(path, key, follow_symlinks=follow)
    if stat.S_ISREG(status.st_mode):
        with open(path, 'rb', buffering=0) as file:
            facts['content'] = digest(file.read())
    elif stat.S_ISLNK(status.st_mode):
        facts['target'] = os.readlink(path)
    return facts


def describe(top, descriptors=()):
    """Maps each name below @top, and the index of each of the @descriptors, to what is known of its inode."""
    inodes = [(name, os.path.join(top, name), status, False) for name, status in walk(top)]
    inodes += [(index, '/proc/self/fd/%d' % fd, os.fstat(fd), True) for index, fd in enumerate(descriptors)]
    first_names = {}
    return {name: describe_inode(path, status, follow) | {'same inode as': first_names.setdefault(status.st_ino, name)}
            for name, path, status, follow in inodes}


def differences(got, expected, prefix=''):
    """One line for each difference between two results, which may be nested dictionaries."""
    if isinstance(got, dict) and isinstance(expected, dict):
        return [line for key in got | expected for line in differences(got.get(key), expected.get(key), '%s%s: ' % (prefix, key))]
    return [] if got == expected else ['%s%r on Tercet, %r locally' % (prefix, got, expected)]
