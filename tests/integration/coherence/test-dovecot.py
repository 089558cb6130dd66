#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Dovecot delivers to, expunges from and purges one mdbox mailbox on two mounts at once, with the settings from the guide.

    test-dovecot.py [SECONDS]

In the end the mailbox holds exactly the messages that were delivered and not expunged, and Dovecot has logged no error. Its programs run
without the master process, so nothing listens on a port.
"""
import imaplib
import itertools
import os
import pwd
import random
import re
import shlex
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import suite
from cluster import Cluster, need_fuse, need_root, read, sh, skip, write
from manual import sections

suite.declare('heavy ram')

PROGRAMS = '/usr/lib/dovecot/'
SETTINGS, = sections('docs/guide/recipes.md', 'ini')['Dovecot']
USER = pwd.getpwnam('nobody')


def message(n):
    rnd = random.Random(n)
    return b'Subject: %d\r\n\r\n' % n + b''.join(rnd.randbytes(32).hex().encode() + b'\r\n' for _ in range(rnd.choice((1, 30, 600))))


def ok(reply):
    assert reply[0] == 'OK', reply
    return reply[1]


def fetch(imap, uids):
    """The numbers of these messages, whose contents must be intact."""
    bodies = [part[1] for part in ok(imap.uid('FETCH', uids, 'BODY.PEEK[]')) if isinstance(part, tuple)]
    numbers = [int(body.split()[1]) for body in bodies]
    assert bodies == [message(n) for n in numbers], 'a message is corrupt'
    return numbers


class Host:
    def __init__(self, c, name):
        self.name, self.home = name, c.mount(name).path
        self.conf, self.log = self.home + '.conf', '%s/log/dovecot-%s' % (c.dir, name)
        write(self.conf, SETTINGS + f'base_dir = {self.home}-run\nlog_path = {self.log}\nssl = no\nstats_writer_socket_path =\n'
                                    'postmaster_address = postmaster@localhost\nmdbox_rotate_size = 256k\n')
        write(self.log, '')
        for path in self.home, self.log:
            os.chown(path, USER.pw_uid, USER.pw_gid)

    def command(self, program, *args):
        words = ['setpriv', '--reuid=%d' % USER.pw_uid, '--regid=%d' % USER.pw_gid, '--clear-groups', 'env', '-iC/', 'USER=nobody',
                 'HOME=' + self.home, 'DOVECOT_HOSTNAME=' + self.name, 'DOVECOT_HOSTDOMAIN=localhost', program, '-c', self.conf, *args]
        return 'exec %s 2>>%s' % (shlex.join(words), self.log)

    def deliver(self, n):
        subprocess.run(self.command(PROGRAMS + 'dovecot-lda'), shell=True, input=message(n), check=True, timeout=240)
        return n

    def session(self):
        imap = imaplib.IMAP4_stream(self.command(PROGRAMS + 'imap'))
        ok(imap.select())
        return imap


def rounds(until):
    """Even a slow machine does enough rounds for every kind of operation."""
    for n in itertools.takewhile(lambda n: n < 10 or time.monotonic() < until, itertools.count()):
        yield n
        time.sleep(random.uniform(0, 0.4))


def deliver(host, numbers, until):
    return [host.deliver(next(numbers)) for _ in rounds(until)]


def expunge(host, share, until):
    """Each host expunges its own third of the messages, and the last third stays."""
    expunged = []
    with host.session() as imap:
        for n in rounds(until):
            ok(imap.noop())
            if uids := ','.join(uid for uid in ok(imap.uid('SEARCH', 'ALL'))[0].decode().split() if int(uid) % 3 == share):
                expunged += fetch(imap, uids)
                ok(imap.uid('STORE', uids, '+FLAGS', r'(\Deleted)'))
                ok(imap.uid('EXPUNGE', uids))
            if n % 10 == 5:
                sh(host.command('/usr/bin/doveadm', 'purge'))
    return expunged


def main():
    seconds = int(sys.argv[1]) if sys.argv[1:] else 5
    need_fuse()
    need_root('running Dovecot as another user')
    if not os.path.exists(PROGRAMS + 'imap') or not sh('/usr/sbin/dovecot --version').startswith('2.3.'):
        skip('Dovecot 2.3 is not installed: tools/install-deps --tests')
    with Cluster(metas=1) as c:
        os.chmod(c.start().dir, 0o755)
        hosts, numbers = [Host(c, name) for name in 'ab'], itertools.count()
        delivered = [hosts[0].deliver(next(numbers)) for _ in range(3)]
        until = time.monotonic() + seconds
        with ThreadPoolExecutor(6) as pool:
            deliveries = [pool.submit(deliver, host, numbers, until) for host in hosts * 2]
            expunges = [pool.submit(expunge, host, share, until) for share, host in enumerate(hosts)]
        for host in hosts:
            complaints = re.findall(r'.*(?:Panic|Fatal|Error|fscking|rebuilding|Inconsistency).*', read(host.log))
            assert not complaints, '\n'.join(complaints[:20])
        delivered += [n for job in deliveries for n in job.result()]
        expunged = [n for job in expunges for n in job.result()]
        assert all(job.result() for job in expunges)
        for host in hosts:
            with host.session() as imap:
                assert sorted(fetch(imap, '1:*') + expunged) == sorted(delivered)
        print('ok: %d messages were delivered, %d were expunged, and the rest are intact' % (len(delivered), len(expunged)))


main()
