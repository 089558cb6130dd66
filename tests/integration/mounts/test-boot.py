#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests mounting before the servers are running, as after a power failure.

The mount must succeed at once and report which servers do not answer. Programs that use it wait for the servers, but can be killed, and the
waiting mount can be unmounted.
"""
import errno, os, shutil, signal, subprocess, sys
import suite
from cluster import Cluster, need_fuse, program, wait_until

suite.declare()

TOOLS = os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', '..', 'tools')


def mount(c, spec, path, options='_netdev,nofail'):
    """As mount(8) calls the helper. Returns what it says."""
    os.makedirs(path, exist_ok=True)
    r = subprocess.run([c.dir + '/bin/mount.tercet', spec, path, '-o', 'rw,log=%s/log/%s,%s' % (c.dir, os.path.basename(path), options)],
                       stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=60)
    assert r.returncode == 0, r
    return r.stdout


def mounted(path):
    return any(line.split()[4] == path for line in open('/proc/self/mountinfo'))


def waits(p):
    """It has reached the mount, and is held there."""
    wait_until('a process in the mount', lambda: 'fuse' in open('/proc/%d/stack' % p.pid).read(), 30)
    assert p.poll() is None


def main():
    need_fuse()
    with Cluster(keys=False) as c:  # a mount without a configuration finds no key
        os.makedirs(c.dir + '/bin')
        shutil.copy(TOOLS + '/mount.tercet', c.dir + '/bin')
        os.symlink(program('tercet-fuse'), c.dir + '/bin/tercet-fuse')
        x, y = c.dir + '/x', c.dir + '/y'
        servers = ','.join(line.split('//')[1].strip() for line in open(c.conf) if line.startswith('endpoint=tcp'))
        servers = ','.join(servers.split(',')[:3])
        try:
            said = mount(c, servers + ':/', x)
            assert said.count('refused') == 3 and x in said and len(said.splitlines()) == 1, said

            # One is killed, and gone; signals that are no end are none for one that waits.
            victim = subprocess.Popen(['stat', x], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
            waits(victim)
            victim.kill()
            victim.wait(30)

            # Either way of giving up, with nobody there to ask.
            subprocess.run(['umount', x], check=True, timeout=60)
            mount(c, servers + ':/', x)
            subprocess.run([program('tercet'), 'umount', x], check=True, timeout=60)
            assert not mounted(x)

            # The filesystem is there when the servers are: of the mounted directory, too, once it exists.
            mount(c, servers + ':/', x)
            mount(c, servers + ':/later', y)
            maker = subprocess.Popen(['mkdir', x + '/made'])
            waits(maker)
            maker.send_signal(signal.SIGCONT)
            c.start()
            assert maker.wait(60) == 0
            assert os.listdir(x) == ['made']

            def absent():
                try:
                    os.listdir(y)
                    return False
                except OSError as e:
                    return e.errno == errno.ENOENT
            wait_until('a directory that is not there is said not to be', absent, 30)
            os.mkdir(x + '/later')
            os.mkdir(x + '/later/sub')
            wait_until('the directory', lambda: os.listdir(y) == ['sub'], 30)
            assert os.stat(y).st_ino == os.stat(x + '/later').st_ino
            for path in (y, x):  # A daemon that still had something to flush would wait for these servers forever.
                subprocess.run([program('tercet'), 'umount', path], check=True, timeout=90)
        finally:
            for path in (x, y):
                if mounted(path):
                    subprocess.run(['umount', '-l', path], check=False, timeout=60)
    return 0


if __name__ == '__main__':
    sys.exit(main())
