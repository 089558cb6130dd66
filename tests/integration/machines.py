# SPDX-License-Identifier: Apache-2.0
"""Simulated machines on a private network, for tests that run an administrator's commands. They require root.

Each machine is a set of namespaces with its own IP address, processes, /etc, /var/lib, /run and data disks, and has Tercet's programs
installed. Everything that it writes there disappears with it.
"""
import contextlib
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from cluster import LET_GO, need_root, program, skip, wait_until, write

TOOLS = os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'tools')
ENDS = ['setpriv', '--pdeathsig', 'KILL']   # A command with this prefix dies with this process.
# What is written stays in a tmpfs. The last line says that nothing of the real machine can be written any more.
PREPARE = '''set -e
mount --make-rprivate /
{let_go}mount -t tmpfs tmpfs {dir}/own
for d in etc var/lib; do
    mkdir -p {dir}/own/$d {dir}/own/scratch/$d
    mount -t overlay -o lowerdir=/$d,upperdir={dir}/own/$d,workdir={dir}/own/scratch/$d overlay /$d
done
mount -t overlay -o lowerdir={bin}:/usr/sbin overlay /usr/sbin
mount -t tmpfs tmpfs /run
mount -t tmpfs tmpfs /mnt
mount -t tmpfs tmpfs /srv
mkdir -p /srv/disk1 /srv/disk2 /run/mount /run/disk1 /run/disk2
for d in disk1 disk2; do
    mount -t tmpfs -o size=256M tmpfs /run/$d
    mount --bind /run/$d /srv/$d
done
rm -rf /etc/tercet /var/lib/tercet
printf '127.0.0.1 localhost\n127.0.1.1 m{number}\n{hosts}' > /etc/hosts
: > /etc/fstab
'''

# Stand-ins for sshd, ssh and scp, which exist only on the machines' private network.
STAND_INS = {
    'test-sshd': '''#!/usr/bin/python3
import os, socket, subprocess
server = socket.create_server(('', 22))
if os.fork():
    os._exit(0)
while True:
    with server.accept()[0] as peer:
        command, _, given = peer.makefile('rb').read().partition(b'\\n')
        done = subprocess.run(command, shell=True, input=given, stdout=subprocess.PIPE)
        peer.sendall(bytes([done.returncode]) + done.stdout)
''',
    'ssh': '''#!/usr/bin/python3
import socket, sys
given = b'' if sys.stdin.isatty() else sys.stdin.buffer.read()
peer = socket.create_connection((sys.argv[1], 22))
peer.sendall(' '.join(sys.argv[2:]).encode() + b'\\n' + given)
peer.shutdown(socket.SHUT_WR)
reply = peer.makefile('rb').read()
sys.stdout.buffer.write(reply[1:])
sys.exit(reply[0])
''',
    'scp': '''#!/bin/bash
set -eo pipefail
[ "$1" = -p ]
for source in "${@:2:$#-2}"; do
    path=${source#*:}
    ssh "${source%%:*}" tar -C "${path%/*}" -c "${path##*/}" | tar -C "${!#}" -xp
done
''',
}
PATH = 'export PATH=/usr/sbin:/usr/bin:/sbin:/bin\n'  # the stand-ins and Tercet's programs are in /usr/sbin


class Machine:
    def __init__(self, lan, number):
        self.lan, self.address = lan, '10.202.0.%d' % number
        self.dir = '%s/m%d' % (lan.dir, number)
        os.makedirs(self.dir + '/own')
        hosts = ''.join('10.202.0.%d m%d\\n' % (i, i) for i in range(1, 10) if i != number)   # as Debian's installer has them
        self.begin({'dir': self.dir, 'bin': lan.bin, 'number': number, 'hosts': hosts, 'let_go': LET_GO})

    def begin(self, values):
        with open(self.dir + '/prepare', 'w', encoding='utf-8') as f:
            f.write(PREPARE.format(**values))
        command = 'sh %s/prepare && touch %s/ready && exec sleep infinity' % (self.dir, self.dir)
        self.proc = subprocess.Popen(ENDS + ['unshare', '--net', '--mount', '--pid', '--fork', '--kill-child', '--mount-proc', 'sh', '-c',
                                             command])
        wait_until('a machine', lambda: os.path.exists(self.dir + '/ready') or self.proc.poll() is not None, 20)
        if self.proc.poll() is not None:
            skip('namespaces with overlay mounts cannot be created', machine=True)
        with open('/proc/%d/task/%d/children' % (self.proc.pid, self.proc.pid), encoding='ascii') as f:
            self.pid = int(f.read().split()[0])
        self.lan.connect(self)

    def args(self, command):
        return ['nsenter', '-t', str(self.pid), '-m', '-n', '-p', 'env', 'PATH=/usr/sbin:' + os.environ['PATH'], 'sh', '-c', command]

    def sh(self, command, status=0, timeout=60):
        """Runs @command on the machine and returns its output. It must exit with @status."""
        r = subprocess.run(self.args(command), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                           timeout=timeout, check=False)
        assert r.returncode == status, '%s: %s: %d\n%s' % (self.address, command, r.returncode, r.stdout)
        return r.stdout

    def take_key(self, text):
        """Installs @text as the machine's key file."""
        self.sh("umask 077; mkdir -p /etc/tercet; cat >/etc/tercet/key <<'END'\n%sEND" % text)

    def start(self, command):
        return subprocess.Popen(self.args(command), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    def end(self):
        """Kills all processes of the machine, as a power failure would."""
        if self.proc.poll() is None:
            self.proc.send_signal(signal.SIGKILL)
        self.proc.wait()


class Lan:
    """A network of @n machines that are connected by a bridge."""
    kind = Machine
    programs = ('tercet', 'tercet-meta', 'tercet-storage', 'tercet-fuse')

    def __init__(self, n):
        need_root('creating namespaces')
        self.dir, self.machines = tempfile.mkdtemp(prefix='tercet-test-'), []
        self.bin = self.dir + '/sbin'
        os.makedirs(self.bin)
        for name in self.programs:
            shutil.copy(program(name), self.bin)
        shutil.copy(TOOLS + '/mount.tercet', self.bin)
        shutil.copy(TOOLS + '/umount.fuse.tercet', self.bin)
        self.fill()
        try:
            self.switch = subprocess.Popen(ENDS + ['unshare', '--net', 'sleep', 'infinity'])
            wait_until('the switch', lambda: os.readlink('/proc/%d/ns/net' % self.switch.pid) != os.readlink('/proc/self/ns/net'))
            self.on_switch('ip link add br0 type bridge; ip link set br0 up')
            for i in range(1, n + 1):
                self.machines.append(self.kind(self, i))
        except BaseException:
            self.close()
            raise

    def fill(self):
        """Subclasses override this to install further files for the machines."""

    def connect(self, m):
        port = 'port' + m.address.split('.')[-1]
        self.on_switch('ip link del %s 2>/dev/null || true; ip link add %s type veth peer name eth0 netns %d; '
                       'ip link set %s master br0 up' % (port, port, m.pid, port))
        subprocess.run(['nsenter', '-t', str(m.pid), '-n', 'sh', '-ec', 'ip link set lo up; ip addr add %s/24 dev eth0; '
                        'ip link set eth0 up' % m.address], check=True)

    def on_switch(self, command):
        subprocess.run(['nsenter', '-t', str(self.switch.pid), '-n', 'sh', '-ec', command], check=True)

    def __enter__(self):
        return self

    def __exit__(self, kind, value, tb):
        if kind:
            for m in self.machines:
                with contextlib.suppress(Exception):
                    print(m.address, m.sh('tail -n 5 /var/lib/tercet/run/*.log', timeout=10), file=sys.stderr)
        self.close()
        return False

    def close(self):
        for m in self.machines:
            m.end()
        self.switch.kill()
        self.switch.wait()
        shutil.rmtree(self.dir, ignore_errors=True)


class WithSsh:
    def fill(self):
        super().fill()
        for name, text in STAND_INS.items():
            write(self.bin + '/' + name, text)
            os.chmod(self.bin + '/' + name, 0o755)
