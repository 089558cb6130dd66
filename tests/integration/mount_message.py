# SPDX-License-Identifier: Apache-2.0
"""Sends requests to the metadata servers through the ioctl of a mount, as the commands and the CSI driver do."""
import fcntl
import os
import struct

BODY = 16300
IOC_MESSAGE = 3 << 30 | (12 + BODY) << 16 | ord('t') << 8 | 0xc3
OWNER, OWNER_GET = 59, 62  # message types
CLAIM, RELEASE, SHARE = 1, 2, 4
PERM, BUSY, INVAL = -4097, -4105, -4110  # of src/common/base/error.h


def pack(value):
    """As much of MessagePack as the requests need."""
    if isinstance(value, bool):
        return b'\xc3' if value else b'\xc2'
    if isinstance(value, int):
        return bytes([value]) if value < 128 else b'\xcf' + struct.pack('>Q', value)
    if isinstance(value, str):
        return bytes([0xa0 + len(value)]) + value.encode()
    if isinstance(value, list):
        return bytes([0x90 + len(value)]) + b''.join(map(pack, value))
    return bytes([0x80 + len(value)]) + b''.join(pack(k) + pack(v) for k, v in value.items())


def leading_numbers(reply):
    """Yields the values of a reply's first fields, which must be integers."""
    at = 2
    while True:
        size = 0 if reply[at] < 128 else 1 << reply[at] - 0xcc
        yield int.from_bytes(reply[at + 1:at + 1 + size], 'big') if size else reply[at]
        at += 2 + size


def send(path, kind, fields, proof=b''):
    """Returns the status and the encoded reply of a request on the directory @path."""
    body = pack({1: {1: 0, 2: 0}, **fields})
    message = bytearray(struct.pack('IIi', kind, len(body), 0) + (body + proof).ljust(BODY, b'\0'))
    fd = os.open(path, os.O_RDONLY)
    try:
        fcntl.ioctl(fd, IOC_MESSAGE, message)
    finally:
        os.close(fd)
    return struct.unpack_from('i', message, 8)[0], message[12:]


def change_owner(path, op):
    """Returns 0 or a negative error."""
    ino = serial = 0
    if op == RELEASE:
        record = leading_numbers(send(path, OWNER_GET, {2: 0})[1])
        ino, serial = next(record), next(record)
    return send(path, OWNER, {2: op, 3: ino, 4: serial})[0]
