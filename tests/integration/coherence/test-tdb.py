#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Samba's TDB library, which changes a shared mapping under fcntl locks, loses nothing when it runs on two mounts at once.

    test-tdb.py [RECORDS]

Each process stores that many records and deletes every third. Without transactions, the processes hold locks on different hash chains at
the same time, and those share pages.
"""
import ctypes
import multiprocessing.connection
import os
import shutil
import sys

import suite
from cluster import Cluster, need_fuse, read, sh, skip

suite.declare('heavy ram')

RECORDS = int(sys.argv[1]) if sys.argv[1:] else 45
TDB_NOMMAP, TDB_INSERT = 8, 2


class Datum(ctypes.Structure):
    _fields_ = [('pointer', ctypes.c_char_p), ('size', ctypes.c_size_t)]


def record(writer, n):
    return '%d-%d' % (writer, n), '%d.%d,' % (writer, n) * (1 + n * 37 % 150)


def change(path, mode, writer, barrier):
    tdb = ctypes.CDLL('libtdb.so.1')
    tdb.tdb_open.restype = ctypes.c_void_p
    db = ctypes.c_void_p(tdb.tdb_open(path.encode(), 0, TDB_NOMMAP if mode == 'unmapped' else 0, os.O_RDWR | os.O_CREAT, 0o600))
    assert db and (path in read('/proc/self/maps')) == (mode != 'unmapped')

    def call(name, *texts, flags=()):
        assert tdb[name](db, *(Datum(text.encode(), len(text)) for text in texts), *flags) == 0, (name, tdb.tdb_error(db))

    for n in range(RECORDS):
        if n % 5 == 0:
            barrier.wait(120)
        if mode == 'transactions':
            call('tdb_transaction_start')
        call('tdb_store', *record(writer, n), flags=[TDB_INSERT])
        if n % 3 == 2:
            call('tdb_delete', record(writer, n - 2)[0])
        if mode == 'transactions':
            call('tdb_transaction_commit')
    call('tdb_close')


def main():
    need_fuse()
    if not shutil.which('tdbtool'):
        skip('tdbtool is not installed: tools/install-deps --tests')
    with Cluster(metas=1) as c:
        mounts = c.start().mount('a').path, c.mount('b').path
        for mode in 'unmapped', 'transactions', 'mapped':
            paths = ['%s/%s.tdb' % (mount, mode) for mount in mounts]
            barrier = multiprocessing.Barrier(4)
            writers = [multiprocessing.Process(target=change, args=(paths[n % 2], mode, n, barrier), daemon=True) for n in range(4)]
            for p in writers:
                p.start()
            while any(p.is_alive() for p in writers) and not any(p.exitcode for p in writers):
                multiprocessing.connection.wait([p.sentinel for p in writers if p.is_alive()], 1)
            assert [p.exitcode for p in writers] == [0] * 4, (mode, [p.exitcode for p in writers])
            expected = {record(writer, n) for writer in range(4) for n in range(RECORDS) if n % 3 or n + 2 >= RECORDS}
            for path in paths:
                report = sh('tdbtool %s check' % path)
                assert 'integrity is OK and has %d records' % len(expected) in report, (mode, report)
                texts = sh('tdbdump ' + path).split('"')[1::2]
                assert set(zip(texts[::2], texts[1::2])) == expected, mode
            print('ok: %s, %d records' % (mode, len(expected)), flush=True)


if __name__ == '__main__':
    main()
