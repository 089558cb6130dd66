# SPDX-License-Identifier: Apache-2.0
"""Shifts the wall clocks of a cluster's metadata servers, with libfake-clock, and mocks time servers."""
import os
import socket
import struct
import threading
import time

from cluster import BUILD

SHIM = os.path.join(BUILD, 'tests', 'integration', 'libfake-clock.so')
EPOCH = 2208988800  # of NTP, before that of Unix


class TimeServer(threading.Thread):
    """Answers SNTP as told: @off by so many seconds, @late by so many; @kiss: its code instead of a time."""
    def __init__(self, port, off=0.0, late=0.0, silent=False, kiss=b''):
        super().__init__(daemon=True)
        self.off, self.late, self.silent, self.kiss, self.askers = off, late, silent, kiss, []
        self.name = '127.0.0.1:%d' % port
        self.socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.socket.bind(('127.0.0.1', port))
        self.start()

    def answer(self, ask, to):
        if self.late:
            time.sleep(self.late)
        now = int((time.time() + self.off + EPOCH) * 2**32)
        head = struct.pack('!BBbb II4s', 0x24, 0 if self.kiss else 2, 6, -20, 0x100, 0x100, self.kiss or b'GPS\0')
        self.socket.sendto(head + struct.pack('!Q', now) + ask[40:48] + struct.pack('!QQ', now, now), to)

    def run(self):
        while True:
            ask, to = self.socket.recvfrom(512)
            assert len(ask) == 48 and ask[0] == 0x23, ask
            self.askers.append(to)
            if not self.silent:
                threading.Thread(target=self.answer, args=(ask, to), daemon=True).start()


class ServerClocks:
    """Create this before the cluster starts. The clocks begin at ten past an hour, so no hour ends unless the test says so."""
    def __init__(self, c):
        self.cluster = c
        self.members = [d for n, d in c.daemons.items() if n.startswith('meta')]
        for d in self.members:
            d.args = ['env', 'LD_PRELOAD=' + SHIM, 'FAKE_CLOCK=0',
                      'ASAN_OPTIONS=verify_asan_link_order=0:' + os.environ.get('ASAN_OPTIONS', '')] + d.args
        self.set(3600 - int(time.time()) % 3600 + 600)

    def set(self, seconds):
        self.seconds = seconds
        for d in self.members:
            d.args[2] = 'FAKE_CLOCK=%d' % seconds

    def now(self):
        return time.time() + self.seconds

    def advance(self, seconds):
        for member in self.members:
            member.kill()
        self.set(self.seconds + seconds)
        for member in self.members:
            member.start()

    def confirm(self):
        """Tells the cluster that the time has really passed."""
        self.cluster.leader(120)
        self.cluster.tercet('clock', 'confirm', '--yes')
