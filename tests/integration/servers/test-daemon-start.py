#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests how daemons start in unusual environments.

It covers data directories that are missing, unreadable or on an unmounted disk, the readiness notification for systemd, and file names that
are not valid UTF-8 in the commands' JSON output.
"""
import glob, json, os, socket, subprocess, sys
import suite
from cluster import BUILD, Cluster, need_fuse, program, skip_part, wait_until

suite.declare()

PRELOAD = os.path.join(BUILD, 'tests', 'integration', 'libbad-readdir.so')


class MachineCluster(Cluster):
    """The data directories lie two levels below what is there."""

    def prepare(self):
        self.gate = self.dir + '/bad'
        self.notify = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.notify.bind(self.dir + '/notify')
        self.notify.settimeout(30)

    def data(self, name):
        return os.path.join(self.dir, 'data', name, 'deep', 'er')

    def within(self, name):
        if not name.startswith(('meta-', 'storage-')):
            return []
        return ['env', 'LD_PRELOAD=' + PRELOAD, 'BAD_READDIR=' + self.gate, 'NOTIFY_SOCKET=%s/notify' % self.dir]


def check(c, kind, *args):
    return subprocess.run([program('tercet-' + kind), '--config=' + c.conf, '--check-config', *args], stdin=subprocess.DEVNULL,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)


@suite.step
def checks(c):
    """--check-config looks at the directory of a server that is named, and makes nothing."""
    for kind in ('meta', 'storage'):
        d = c.data(kind + '-1')
        os.removedirs(d)
        os.makedirs(c.dir + '/data', exist_ok=True)
        r = check(c, kind, '--id=1')
        assert r.returncode == 0 and ' is valid: cluster test' in r.stdout and not os.path.exists(os.path.dirname(d)), r
        assert check(c, kind, '--id=77').returncode == 2
        top = os.path.join(c.dir, 'data', kind + '-1')
        with open(top, 'w', encoding='utf-8'):
            pass
        r = check(c, kind, '--id=1')
        assert r.returncode == 1 and 'is not a directory' in r.stdout, r
        assert check(c, kind).returncode == 0       # the file is good
        os.unlink(top)


@suite.step
def unmounted(c):
    """Nothing is made below a mount point of fstab that has nothing mounted."""
    if os.geteuid() != 0 or subprocess.run(['unshare', '-m', 'true'], stderr=subprocess.DEVNULL, check=False).returncode != 0:
        skip_part('testing an unmounted disk requires a mount namespace', machine=True)
        return
    top = os.path.dirname(os.path.dirname(c.data('storage-1')))
    os.makedirs(top)
    with open(c.dir + '/fstab', 'w', encoding='utf-8') as f:
        f.write('UUID=none %s ext4 nofail 0 2\n' % top)
    r = subprocess.run(['unshare', '-m', 'sh', '-c', 'mount --bind "$0"/fstab /etc/fstab && exec "$@"', c.dir, program('tercet-storage'),
                        '--config=' + c.conf, '--id=1'], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                       text=True, timeout=60, check=False)
    assert r.returncode != 0 and 'is listed in /etc/fstab but is not mounted' in r.stdout, r
    assert os.listdir(top) == []


@suite.step
def starts(c):
    """Whoever waits for the daemon is told when it serves."""
    for name in ('meta-1', 'storage-1', 'storage-2', 'storage-3'):
        c.daemons[name].start()
        assert c.notify.recv(100) == b'READY=1'
        assert os.path.isdir(c.data(name))
    wait_until('format', c.formatted, 60, 0.2)
    c.wait_healthy()


@suite.step
def unreadable(c):
    """A directory that cannot be read to its end: the daemon does not start, and puts nothing aside."""
    for name, where in (('meta-1', '/log-1'), ('meta-1', '/er'), ('storage-1', '/journal'), ('storage-1', '/er'), ('storage-1', '/kv')):
        d = c.daemons[name]
        d.stop()
        before = sorted(os.listdir(c.data(name)))
        with open(c.gate, 'w', encoding='utf-8') as f:
            f.write(where)
        d.start()
        assert d.proc.wait(60) != 0, (name, where)
        assert sorted(os.listdir(c.data(name))) == before, (name, where)
        os.unlink(c.gate)
        d.start()
        c.wait_healthy()
        assert not glob.glob(c.data(name) + '/aside-*') and not glob.glob(c.data(name) + '/damaged*')


@suite.step
def names(c):
    """A name in Latin-1 is in the documents of the tools, with its odd bytes written out."""
    m = c.mount()
    path = os.fsencode(m.path) + b'/B\xfcro'
    with open(path, 'wb') as f:
        f.write(b'x' * 5000)
        os.fsync(f.fileno())
    for verb in ('locate', 'verify', 'explain'):
        out = c.tercet(verb, '--json', os.fsdecode(path), check=False).stdout
        assert json.loads(out)['file'].endswith('/B\\xfcro'), (verb, out)
    m.umount()


def main():
    need_fuse()
    with MachineCluster(1, 3) as c:
        for part in suite.chosen(checks, unmounted, starts, unreadable, names):
            part(c)
            print('ok: %s' % part.__name__, flush=True)
    return 0


if __name__ == '__main__':
    sys.exit(main())
