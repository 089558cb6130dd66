#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests encryption with a proxy that records and modifies the traffic between servers and mounts.

With keys, the traffic must contain no file name or data, and a modified message must not be accepted. Without keys, the proxy must find
both, which shows that it looks in the right place.
"""
import os, random, signal, socket, subprocess, threading, time

import suite
from cluster import Cluster, Mount, Writer, free_ports, need_fuse, program, read, wait_until, write
from keys import add

suite.declare()

NAME, DATA = 'a-name-that-nobody-reads', 'words that nobody reads, '


class Tap:
    """Between whoever connects to a server and the server."""

    def __init__(self, to):
        self.to, self.seen, self.spoils, self.spoilt = to, bytearray(), False, 0
        self.port = free_ports(1)[0]
        self.door = socket.create_server(('127.0.0.1', self.port), backlog=64)
        threading.Thread(target=self.let_in, daemon=True).start()

    def let_in(self):
        while True:
            try:
                a = self.door.accept()[0]
            except OSError:
                return
            try:
                b = socket.create_connection(('127.0.0.1', self.to))
            except OSError:
                a.close()
                continue
            for x, y in ((a, b), (b, a)):
                threading.Thread(target=self.carry, args=(x, y), daemon=True).start()

    def carry(self, a, b):
        try:
            while data := a.recv(1 << 16):
                self.seen += data
                if self.spoils and len(data) > 200:
                    data = bytearray(data)
                    data[random.randrange(100, len(data))] ^= 1 << random.randrange(8)
                    self.spoils, self.spoilt = False, self.spoilt + 1
                b.sendall(data)
        except OSError:
            pass
        for x in (a, b):
            try:
                x.shutdown(socket.SHUT_RDWR)
            except OSError:
                pass


class TappedCluster(Cluster):
    def prepare(self):
        self.taps = []

    def endpoint(self, name, port):
        self.taps.append(Tap(port))
        return 'tcp://127.0.0.1:%d\nlisten=tcp://127.0.0.1:%d' % (self.taps[-1].port, port)

    def found(self, words):
        return any(words.encode() in t.seen for t in self.taps)

    def __exit__(self, *why):
        for t in self.taps:
            t.door.close()
        return super().__exit__(*why)


def used(c):
    a, b = c.mount('a'), c.mount('b')
    os.mkdir('%s/%s' % (a.path, NAME))
    for size in (1, 60000):  # in units of DATA: less than a block, and more than a chunk
        write('%s/%s/%d' % (a.path, NAME, size), DATA * size)
        assert read('%s/%s/%d' % (b.path, NAME, size)) == DATA * size
    return a, b


def spoilt(c, a, b):
    """A changed byte costs a connection, and no more."""
    w = Writer(a.path, 0.01)
    w.start()
    for i in range(24):
        c.taps[i % len(c.taps)].spoils = True
        time.sleep(0.25)
    w.goes_on()
    w.end()
    assert sum(t.spoilt for t in c.taps) >= 6, [t.spoilt for t in c.taps]
    assert all(read('%s/w%d' % (b.path, i)) == str(i) for i in range(w.n))


def followed(c):
    """The daemon that follows a dead one speaks with its key, whatever became of the file, and takes up a new file as that did."""
    key, _ = add(c, 'web1')
    m = Mount(c, c.dir + '/web1')
    c.mounts.append(m)
    subprocess.run([program('tercet-fuse'), '--background', '--log=' + m.log, '--pid-file=pid', '-o', 'key=web1.key', '--config=' + c.conf,
                    m.path], cwd=c.dir, check=True, timeout=60)
    supervisor = int(read(c.dir + '/pid'))

    def kill_daemon():
        for pid in read('/proc/%d/task/%d/children' % (supervisor, supervisor)).split():
            os.kill(int(pid), signal.SIGKILL)
    try:
        os.mkdir('%s/%s-2' % (m.path, NAME))
        w = Writer('%s/%s-2' % (m.path, NAME), 0.01)
        w.start()
        for spoil in (lambda: None, lambda: write(key, 'half a li'), lambda: os.unlink(key)):
            spoil()
            kill_daemon()
            w.goes_on()
        add(c, 'web1', verb='renew')
        wait_until('the new key is taken up', lambda: m.said('reloaded the key file'), 40, 0.2)
        w.goes_on()
        w.end()
        m.umount()
    except BaseException:
        os.kill(supervisor, signal.SIGSTOP)
        kill_daemon()
        os.kill(supervisor, signal.SIGKILL)
        raise


def main():
    need_fuse()
    with TappedCluster(keys=False) as c:
        c.start()
        used(c)
        assert c.found(NAME) and c.found(DATA)
    with TappedCluster(keys=True) as c:
        c.start()
        a, b = used(c)
        spoilt(c, a, b)
        followed(c)
        assert sum(len(t.seen) for t in c.taps) > 3 * len(DATA) * 60000  # it did pass: three copies
        assert not c.found(NAME) and not c.found(DATA)
        a.umount()
        b.umount()


main()
