# SPDX-License-Identifier: Apache-2.0
"""Reads stripes from the fragment files of storage nodes, as DISK_FORMAT.md describes them. It shares no code with Tercet or ISA-L."""
import collections
import contextlib
import ctypes
import functools
import glob
import io
import os
import re
import struct

BLOCK = 4096
FRAME_BLOCKS = 4
SPAN_BLOCKS = 2048
UNSTRIPED_BLOCKS = 16  # A span with no more new data than this gets no stripe for it.
NAME = re.compile('s' + '-'.join(['([0-9a-f]+)'] * 6) + r'\.[0-9a-f]+')
ZSTD = ctypes.CDLL('libzstd.so.1')

Key = collections.namedtuple('Key', 'layout group inode span number hash')
File = collections.namedtuple('File', 'key position disk path')


def multiply(a, b):
    """The product in GF(256)."""
    product = 0
    while b:
        product ^= a * (b & 1)
        a, b = a << 1 ^ 0x11d * (a >> 7), b >> 1
    return product


@functools.cache
def multiples(a):
    return bytes(multiply(a, b) for b in range(256))


def inverse(a):
    return multiples(a).index(1)


def combine(factors, rows):
    total = 0
    for factor, row in zip(factors, rows):
        total ^= int.from_bytes(row.translate(multiples(factor)), 'little')
    return total.to_bytes(len(rows[0]), 'little')


@functools.cache
def decoding_matrix(k, indexes):
    """Inverts the rows @indexes of the code, which is the identity above a Cauchy matrix."""
    unit = [bytes(i == j for j in range(k)) for i in range(k)]
    rows = [(unit[i] if i < k else bytes(inverse(i ^ j) for j in range(k))) + unit[n] for n, i in enumerate(indexes)]
    for column in range(k):
        pivot = rows.pop(next(n for n in range(column, k) if rows[n][column]))
        pivot = combine([inverse(pivot[column])], [pivot])
        rows = [combine([1, row[column]], [row, pivot]) for row in rows]
        rows.insert(column, pivot)
    return [row[k:] for row in rows]


def unpack(frame, size):
    if len(frame) == size:
        return frame
    data = ctypes.create_string_buffer(size)
    assert ZSTD.ZSTD_decompress(data, ctypes.c_size_t(size), frame, ctypes.c_size_t(len(frame))) == size, 'a frame does not decompress'
    return data.raw


class Stripe:
    """@versions has the number in the file and the version of each block. @fragments maps (disk, index in the code) to data."""

    def __init__(self, key, header):
        self.key, self.header, self.fragments = key, header, {}
        form, self.k, self.m, span, inode, _, _, runs, frames = struct.unpack_from('<HBBIQQIHH', header)
        end = 32 + 9 * (self.k + self.m)
        assert (form, inode, span, len(header)) == (1, key.inode, key.span, end + 20 * runs + 2 * frames), key
        self.frames = struct.unpack_from('<%dH' % frames, header, end + 20 * runs)
        self.positions = header[32:end:9]
        runs = struct.iter_unpack('<HHQQ', header[end:end + 20 * runs])
        self.versions = [(span * SPAN_BLOCKS + first + i, (epoch, sequence))
                         for first, count, epoch, sequence in runs for i in range(count)]

    def is_complete(self):
        """Whether every fragment exists exactly once, on a disk of its own."""
        disks, indexes = zip(*self.fragments)
        return len(set(disks)) == len(set(indexes)) == len(indexes) == self.k + self.m

    def decode(self, lost=()):
        """Returns the number, the version and the data of each block, without using the disks @lost."""
        left = {index: data for (disk, index), data in self.fragments.items() if disk not in lost}
        assert len(left) >= self.k, 'only the fragments %s of %s survive the loss of %s' % (sorted(left), self.key, lost)
        indexes = tuple(sorted(left)[:self.k])
        sources = [left[index] for index in indexes]
        if self.k == 1:
            data = sources[0]
        else:
            data = b''.join(left.get(i) or combine(row, sources) for i, row in enumerate(decoding_matrix(self.k, indexes)))
        if self.frames:
            packed = io.BytesIO(data)
            data = b''.join(unpack(packed.read(length), BLOCK * min(FRAME_BLOCKS, len(self.versions) - FRAME_BLOCKS * i))
                            for i, length in enumerate(self.frames))
        return [(number, version, data[i * BLOCK:(i + 1) * BLOCK]) for i, (number, version) in enumerate(self.versions)]


def fragment_files(disks):
    """@disks maps a name for each disk to its data directory."""
    found = []
    for disk, top in disks.items():
        for directory, _, names in os.walk(top):
            for match in filter(None, map(NAME.fullmatch, names)):
                group, *rest, position = (int(field, 16) for field in match.groups())
                found.append(File(Key(*divmod(group, 1 << 16), *rest), position, disk, os.path.join(directory, match[0])))
    return found


def allocated(paths):
    """The bytes that these files take on their disks. The nodes may be deleting some of them."""
    total = 0
    for path in paths:
        with contextlib.suppress(FileNotFoundError):
            total += os.stat(path).st_blocks * 512
    return total


def replica_bytes(disks, inode=None):
    """The space that the chunk files take in the data directories @disks, or only those of one inode."""
    paths = (path for top in disks for path in glob.glob(top + '/data/*/[0-9a-f]*-*'))
    return allocated(path for path in paths if inode in (None, int(os.path.basename(path).split('-')[1], 16)))


def split(content):
    """Returns the data and the header in a fragment's file, or None if that is still being written."""
    if not content.endswith(b'TCF1'):
        return None
    length = int.from_bytes(content[-8:-4], 'little')
    start = (len(content) - length - 8) // BLOCK * BLOCK
    return content[:start], content[start:start + length]


def read_stripes(files):
    """The nodes may be running, so this passes over files that are unfinished or gone."""
    stripes = {}
    for file in files:
        with contextlib.suppress(FileNotFoundError), open(file.path, 'rb') as f:
            if parts := split(f.read()):
                data, header = parts
                stripe = stripes.get(file.key) or stripes.setdefault(file.key, Stripe(file.key, header))
                assert stripe.header == header, file
                stripe.fragments[file.disk, stripe.positions.index(file.position)] = data
    return list(stripes.values())


def blocks_of(content):
    """Maps the numbers of a file's blocks to their data."""
    return {at // BLOCK: content[at:at + BLOCK].ljust(BLOCK, b'\0') for at in range(0, len(content), BLOCK)}
