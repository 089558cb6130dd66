# SPDX-License-Identifier: Apache-2.0
"""Every system call that can change or delete a file. Each function takes the file's path and that of another file, which is not empty."""
import ctypes
import mmap
import os
from collections.abc import Callable

Change = Callable[[str, str], object]
AT_FDCWD, RENAME_EXCHANGE, PUNCH_HOLE_KEEP_SIZE = -100, 2, 3
libc = ctypes.CDLL(None, use_errno=True)


def checked(result: int) -> None:
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


def store(fd: int, _: str) -> None:
    with mmap.mmap(fd, 1) as mapping:
        mapping[0] ^= 1
        mapping.flush()


def copy_into(fd: int, other: str) -> None:
    with open(other, 'rb') as source:
        os.copy_file_range(source.fileno(), fd, 1 << 20, 0, 0)


THROUGH_A_DESCRIPTOR: dict[str, Callable[[int, str], object]] = {
    'write': lambda fd, _: os.pwrite(fd, b'changed', 0),
    'ftruncate': lambda fd, _: os.ftruncate(fd, 0),
    'allocate': lambda fd, _: os.posix_fallocate(fd, 0, 8 << 20),
    'punch': lambda fd, _: checked(libc.fallocate64(fd, PUNCH_HOLE_KEEP_SIZE, ctypes.c_int64(0), ctypes.c_int64(4096))),
    'copy': copy_into,
    'store': store,
}


def opening(flags: int, then: Callable[[int, str], object]) -> Change:
    def change(path: str, other: str) -> None:
        fd = os.open(path, os.O_RDWR | flags)
        try:
            then(fd, other)
        finally:
            os.close(fd)
    return change


CHANGES: dict[str, Change] = {name: opening(0, call) for name, call in THROUGH_A_DESCRIPTOR.items()} | {
    'O_TRUNC': opening(os.O_TRUNC | os.O_CREAT, lambda *_: None),
    'append': opening(os.O_APPEND, THROUGH_A_DESCRIPTOR['write']),
    'direct': opening(os.O_DIRECT, lambda fd, _: os.write(fd, mmap.mmap(-1, 4096))),
    'truncate': lambda path, _: os.truncate(path, 0),
    'touch': lambda path, _: os.utime(path, (1, 1)),
    'unlink': lambda path, _: os.unlink(path),
    'link': lambda path, other: os.link(path, other + '.link'),
    'rename': lambda path, _: os.rename(path, path + '.renamed'),
    'replace': lambda path, other: os.rename(other, path),
    'exchange': lambda path, other: checked(libc.renameat2(AT_FDCWD, other.encode(), AT_FDCWD, path.encode(), RENAME_EXCHANGE)),
}
