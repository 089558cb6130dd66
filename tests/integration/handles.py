# SPDX-License-Identifier: Apache-2.0
"""File handles, as NFS servers use them."""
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
    """A descriptor, or the errno."""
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
    """Where a directory is."""
    fd = opened(mount, h)
    assert fd >= 0, os.strerror(-fd)
    try:
        return os.readlink('/proc/self/fd/%d' % fd), sorted(os.listdir(fd))
    finally:
        os.close(fd)
