# SPDX-License-Identifier: Apache-2.0
"""Wraps name_to_handle_at() and open_by_handle_at(), so that tests can open files by handle, as an NFS server does."""
import ctypes
import os
import struct

libc = ctypes.CDLL(None, use_errno=True)
AT_FDCWD = -100


def handle_of(path):
    h = ctypes.create_string_buffer(struct.pack('Ii', 128, 0) + bytes(128))
    mount_id = ctypes.c_int()
    if libc.name_to_handle_at(AT_FDCWD, path.encode(), h, ctypes.byref(mount_id), 0):
        e = ctypes.get_errno()
        raise OSError(e, os.strerror(e), path)
    return h


def opened(mount, h, flags=os.O_RDONLY):
    """Opens the handle @h on @mount, and returns a descriptor or a negative errno value."""
    at = os.open(mount, os.O_RDONLY)
    try:
        fd = libc.open_by_handle_at(at, h, flags)
        return fd if fd >= 0 else -ctypes.get_errno()
    finally:
        os.close(at)


def content(mount, h):
    fd = opened(mount, h)
    assert fd >= 0, os.strerror(-fd)
    with os.fdopen(fd) as f:
        return f.read()


def place(mount, h):
    """Returns the path and the sorted entries of the directory with the handle @h."""
    fd = opened(mount, h)
    assert fd >= 0, os.strerror(-fd)
    try:
        return os.readlink('/proc/self/fd/%d' % fd), sorted(os.listdir(fd))
    finally:
        os.close(fd)
