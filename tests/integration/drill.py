# SPDX-License-Identifier: Apache-2.0
"""Recovery drills: a cluster with keys on separate hosts, on which a test causes a failure and then runs the guide's own commands.

    with Drill() as d:                  # m1, m2 and m3 set up by init and join; c1 mounts /mnt/tercet
        d.make_files()                  # and records their checksums
        d.start_writer()
        d.destroy('m1')
        d.add('m4')                     # installed and with an empty disk, but without a key
        d.guide('operating.md', 'Replace a failed server')
        d.verify()                      # the checksums and all that the writer has fsynced, through a new mount

Hosts m1 to m9 have the addresses 10.202.0.1 to 10.202.0.9, and c1 to c9 have 10.202.0.101 and up. They run stand-ins for systemctl, ssh
and scp. Their disks are tmpfs instances in the test's own mount namespace, so a disk outlives its host and the test can look into it.
"""
import contextlib
import ctypes
import json
import os
import re
import select
import shlex
import subprocess
import sys

from cluster import LET_GO, is_ongoing, need_fuse, read, sh, skip, wait_until, write
from machines import ENDS, PATH, Lan, Machine, WithSsh

GUIDE = os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'docs', 'guide')
MOUNT = '/mnt/tercet'
CLONE_NEWNS = 0x20000

BOOT = '''set -e
for d in etc var/lib var/backups; do
    mkdir -p {system}/$d {system}/work/$d
    mount -t overlay -o lowerdir=/$d,upperdir={system}/$d,workdir={system}/work/$d overlay /$d
done
mount -t overlay -o lowerdir={bin}:/usr/sbin overlay /usr/sbin
for d in /run /mnt /srv; do mount -t tmpfs tmpfs $d; done
mkdir -p /run/systemd/system /run/mount /run/units /srv/disk1 /srv/disk2 /mnt/tercet
hostname {name}
if [ ! -e /etc/test-units ]; then
    rm -rf /etc/tercet /var/lib/tercet /var/backups/tercet
    mkdir /etc/test-units
    : >/etc/fstab
fi
'''

# Enables, starts, restarts and stops the daemons as their units do. The output of each is in /run/units/UNIT.log.
SYSTEMCTL = '''#!/usr/bin/python3 -IS
import fcntl, os, signal, socket, subprocess, sys, time
verb, *units = [word.removesuffix('.service') for word in sys.argv[1:] if not word.startswith('-')]
now = '--now' in sys.argv


def active(unit):
    with open('/run/units/%s.pid' % unit, 'a') as f:
        try:
            fcntl.flock(f, fcntl.LOCK_SH | fcntl.LOCK_NB)
            return False
        except BlockingIOError:
            return True


def supervise(unit, address):
    os.setsid()
    turn.close()
    log = os.open('/run/units/%s.log' % unit, os.O_RDWR | os.O_CREAT | os.O_APPEND)
    for fd in range(3):
        os.dup2(log, fd)
    f = open('/run/units/%s.pid' % unit, 'w')
    fcntl.flock(f, fcntl.LOCK_EX)
    print(os.getpid(), file=f, flush=True)
    program, number = unit.split('@')
    environment = {'NOTIFY_SOCKET': address}
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    while True:
        p = subprocess.Popen(['/usr/sbin/' + program, '--config=/etc/tercet/tercet.conf', '--id=' + number], env=environment)
        try:
            status = os.waitstatus_to_exitcode(os.wait()[1])
        except SystemExit:
            p.terminate()
            p.wait()
            os._exit(0)
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as s:
            s.connect_ex('\\0' + address[1:]) or s.send(b'FAILED')
        if status in (2, 78):
            os._exit(0)
        time.sleep(1)


def start(unit):
    if active(unit):
        return
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as s:
        address = '@units-%d-%s' % (os.getpid(), unit)
        s.bind('\\0' + address[1:])
        if os.fork() == 0:
            s.close()
            supervise(unit, address)
        while b'READY=1' not in (said := s.recv(4096)):
            if said == b'FAILED':
                sys.exit('Job for %s.service failed: %s' % (unit, open('/run/units/%s.log' % unit).readlines()[-1]))


def stop(unit):
    if active(unit):
        with open('/run/units/%s.pid' % unit) as f:
            os.kill(int(f.read()), signal.SIGTERM)
            fcntl.flock(f, fcntl.LOCK_SH)


if verb == 'show':
    sys.exit(1)
if verb not in ('enable', 'disable', 'start', 'stop', 'restart', 'is-active', 'daemon-reload'):
    sys.exit('the stand-in for systemctl does not know ' + verb)
turn = open('/run/units/lock', 'w')  # one job at a time
fcntl.flock(turn, fcntl.LOCK_EX)
if os.path.exists('/run/cluster-settings'):  # tercet init has written the configuration, and formats next
    subprocess.run(['sed', '-i', '/^.cluster.$/r /run/cluster-settings', '/etc/tercet/tercet.conf'], check=True)
    os.unlink('/run/cluster-settings')
for unit in units:
    if verb == 'is-active' and not active(unit):
        sys.exit(3)
    if verb == 'enable':
        open('/etc/test-units/' + unit, 'w').close()
    if verb == 'disable' and os.path.exists('/etc/test-units/' + unit):
        os.unlink('/etc/test-units/' + unit)
    if verb in ('stop', 'restart') or (verb == 'disable' and now):
        stop(unit)
    if verb in ('start', 'restart') or (verb == 'enable' and now):
        start(unit)
'''

# Creates files and appends to one that stays open. A line "PATH LENGTH SHA256" in the record means that so much of it was fsynced.
WRITER = '''
import hashlib, os, sys, time
top, record = sys.argv[1], open(sys.argv[2], 'a', buffering=1)
os.mkdir(top)
directory, log, whole, n = os.open(top, os.O_RDONLY), open(top + '/open', 'ab', buffering=0), hashlib.sha256(), 0
while not os.path.exists(sys.argv[2] + '.stop'):
    data, path = os.urandom(3000 + n % 7 * 5000), '%s/%d' % (top, n)
    with open(path, 'wb', buffering=0) as f:
        f.write(data)
        os.fsync(f.fileno())
    os.fsync(directory)
    print(path, len(data), hashlib.sha256(data).hexdigest(), file=record)
    log.write(data[:1000])
    os.fsync(log.fileno())
    whole.update(data[:1000])
    n += 1
    print(log.name, n * 1000, whole.hexdigest(), file=record)
    time.sleep(0.25)
log.close()
'''
MAKE_FILES = '''
import hashlib, os, sys
for i in range(int(sys.argv[2])):
    data, path = os.urandom(2500000 if i == 1 else i * 7919 % 70000), '%s/dir%d/file%d' % (sys.argv[1], i % 3, i)
    os.makedirs(os.path.dirname(path), exist_ok=True)
    with open(path, 'wb') as f:
        f.write(data)
        f.flush()
        os.fsync(f.fileno())
    print(path, len(data), hashlib.sha256(data).hexdigest())
'''
# Prints the files whose first LENGTH bytes do not have the recorded checksum.
CHECK = '''
import hashlib, sys
for line in open(sys.argv[1]):
    path, length, checksum = line.split()
    try:
        with open(path, 'rb') as f:
            if hashlib.sha256(f.read(int(length))).hexdigest() != checksum:
                print(path, 'differs')
    except OSError as e:
        print(path, e.strerror)
'''


def python(script, *args):
    return shlex.join(['/usr/bin/python3', '-IS', '-c', script, *map(str, args)])


def address_of(name):
    return '10.202.0.%d' % (int(name[1:]) + (100 if name[0] == 'c' else 0))


def drop_log(disk, backups=False):
    """Deletes the metadata log from the data disk of a stopped node, so that a restore goes back to a backup or an older state."""
    sh('rm -rf {0}/backup-log'.format(disk) + ' {0}/backup'.format(disk) * backups)


def guide_blocks(page, heading):
    """The ```sh blocks between @heading of docs/guide/@page and the next heading. Blocks in list items are unindented."""
    found, current = [], None
    for title, indent, language, block in re.findall(r'(?ms)^#+ ([^\n]*)|^( *)```(\w*)\n(.*?)^ *```', read(os.path.join(GUIDE, page))):
        current = title or current
        if current == heading and language == 'sh':
            found.append(re.sub('(?m)^' + indent, '', block))
    assert found, '%s has no commands under "%s"' % (page, heading)
    return found


class Host(Machine):
    """.system is the directory with its changes to /etc and /var; .disks maps its mount points to the disks' directories."""

    def __init__(self, lan, name, address, disks):
        self.lan, self.name, self.address, self.disks = lan, name, address, disks
        self.system, self.proc = lan.new_disk(), None

    def boot(self):
        """Starts the host, or restarts it after end(), with its disks and enabled daemons. It does not mount Tercet."""
        script = BOOT.format(system=self.system, bin=self.lan.bin, name=self.name)
        script += ''.join('mount --bind %s %s\n' % (disk, at) for at, disk in self.disks.items())
        self.proc = subprocess.Popen(ENDS + ['unshare', '--net', '--mount', '--uts', '--pid', '--fork', '--kill-child', '--mount-proc',
                                             '--propagation=slave', 'sh', '-c', script + 'echo up; exec sleep infinity'],
                                     stdin=subprocess.DEVNULL, stdout=subprocess.PIPE)
        with self.proc.stdout:
            if not self.proc.stdout.readline():
                skip('namespaces with overlay mounts cannot be created', machine=True)
        self.pid = int(read('/proc/%d/task/%d/children' % (self.proc.pid, self.proc.pid)))
        self.lan.connect(self)
        self.sh('setsid test-sshd >/dev/null 2>&1; for unit in $(ls /etc/test-units); do systemctl start $unit || :; done')

    def alive(self):
        return self.proc is not None and self.proc.poll() is None

    def args(self, command):
        return ['nsenter', '-t', str(self.pid), '-m', '-n', '-p', '-u', 'sh', '-c', PATH + command]

    def sh(self, command, status=0, timeout=180):
        return super().sh(command, status, timeout)

    def attempt(self, command, timeout=180):
        """The exit status and the output."""
        r = subprocess.run(self.args(command), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                           timeout=timeout, check=False)
        return r.returncode, r.stdout

    def mount_disk(self, disk=None, at='/srv/disk1'):
        """Puts @disk, or a new one, in the place of the disk at @at. Returns the old one."""
        old, self.disks[at] = self.disks.get(at), disk or self.lan.new_disk()
        self.sh('umount -l {0} 2>/dev/null; mount --bind {1} {0}'.format(at, self.disks[at]))
        return old

    def end(self):
        """A power cut: the link goes first, so its peers are told nothing."""
        if self.alive():
            self.lan.on_switch('ip link del port%s' % self.address.split('.')[-1])
            first = os.pidfd_open(self.pid)  # it is the last process of the host to exit
            super().end()
            select.select([first], [], [], 60)
            os.close(first)


class Drill(WithSsh, Lan):
    """d['m1'] is a Host. @settings are lines for [cluster]; @init and @join are further options of those commands."""

    def __init__(self, servers=3, clients=1, init='', join='', settings='pg_count = 32'):
        need_fuse()
        self.hosts, self.names, self.n_disks, self.writers = {}, {}, 0, []
        self.pool = None
        super().__init__(0)
        try:
            self.make_pool()
            self.set_up(servers, clients, init, join, settings)
        except BaseException as e:
            self.__exit__(type(e), e, None)
            raise

    def __getitem__(self, name):
        return self.hosts[name]

    def fill(self):
        super().fill()
        write(self.bin + '/systemctl', SYSTEMCTL)
        os.chmod(self.bin + '/systemctl', 0o755)

    def make_pool(self):
        """Disks that are mounted here later appear on the running hosts too."""
        if ctypes.CDLL(None).unshare(CLONE_NEWNS) != 0:
            skip('mount namespaces cannot be created', machine=True)
        pool, self.checksums = self.dir + '/disks', self.dir + '/checksums'
        sh('mount --make-rprivate /\n' + LET_GO + 'mkdir {0}; mount -t tmpfs tmpfs {0}; mount --make-shared {0}'.format(pool))
        self.pool = pool

    def set_up(self, servers, clients, init, join, settings):
        m1 = self.add('m1')
        m1.sh('echo %s >/run/cluster-settings; tercet init /srv/disk1 %s' % (shlex.quote(settings), init))
        self.key = m1.sh('cat /etc/tercet/key')
        for i in range(2, servers + 1):
            self.add('m%d' % i, key=True).sh('tercet join m1 /srv/disk1 ' + join)
        for i in range(1, clients + 1):
            client = self.add('c%d' % i)
            client.take_key(m1.sh('tercet key add c%d 2>/dev/null' % i))
            client.sh('tercet mount m1 ' + MOUNT)

        # The daemons add the later servers to their configuration files after a few seconds, and a drill may save or rely on those.
        def members(i):
            return self['m%d' % i].sh(r"grep '^\[meta\.' /etc/tercet/tercet.conf | sort || true")
        wait_until('every server lists all metadata servers', lambda: len({members(i) for i in range(1, servers + 1)}) == 1, 120, 0.5)

    def new_disk(self, size='256M'):
        self.n_disks += 1
        path = '%s/%d' % (self.pool, self.n_disks)
        sh('mkdir {0}; mount -t tmpfs -o size={1},mode=755 tmpfs {0}'.format(path, size))
        return path

    # ---- hosts ----

    def add(self, name, address=None, disk=None, key=False):
        """A newly installed host with @disk, or an empty one, at /srv/disk1. With @key, it has a copy of the cluster key."""
        assert name not in self.hosts, name
        host = self.hosts[name] = Host(self, name, address or address_of(name), {'/srv/disk1': disk or self.new_disk()})
        self.machines.append(host)
        self.publish(host)
        host.boot()
        if key:
            host.take_key(self.key)
        return host

    def destroy(self, name):
        """The host loses power and is gone. Returns its data disk, for add() or Host.mount_disk()."""
        host = self.hosts.pop(name)
        host.end()
        return host.disks['/srv/disk1']

    def change_address(self, name, address):
        """The running host loses its address and gets another, which its name resolves to from now on."""
        host = self.hosts[name]
        self.on_switch('ip link del port%s' % host.address.split('.')[-1])
        host.address = address
        self.connect(host)
        self.publish(host)
        self.flush_arp()

    def flush_arp(self):
        """Needed when an address appears on an interface whose MAC address does not follow from it."""
        for host in filter(Host.alive, self.hosts.values()):
            host.sh('ip neigh flush all')

    def connect(self, m):
        """The MAC address follows from the IP address, so that a successor is reached at once."""
        number = int(m.address.split('.')[-1])
        self.on_switch('ip link add port{0} type veth peer name eth0 address 02:00:00:00:00:{0:02x} netns {1}; '
                       'ip link set port{0} master br0 up'.format(number, m.pid))
        sh("nsenter -t %d -n sh -ec 'ip link set lo up; ip addr add %s/24 dev eth0; ip link set eth0 up'" % (m.pid, m.address))

    def publish(self, host):
        """Every /etc/hosts is as Debian's installer writes it: a host's own name is a loopback address."""
        self.names[host.name] = host.address
        for h in self.hosts.values():
            text = '127.0.0.1 localhost\n' + ''.join('%s %s\n' % ('127.0.1.1' if name == h.name else address, name)
                                                     for name, address in self.names.items())
            os.makedirs(h.system + '/etc', exist_ok=True)
            write('/proc/%d/root/etc/hosts' % h.pid if h.alive() else h.system + '/etc/hosts', text)

    # ---- the guide ----

    def guide(self, page, heading, blocks=None, on=None, replace=None):
        """Runs the commands of a section, or only the blocks with the indexes @blocks, and returns their output.

        A line "# On m2" or "# On m2 and m3" says where the lines after it run; @on is the host for lines before any such line.
        @replace maps the example's words to this cluster's, such as {'m1': 'm3'}.
        """
        said, found = '', guide_blocks(page, heading)
        for block in found if blocks is None else [found[i] for i in blocks]:
            if replace:
                block = re.sub('|'.join(r'(?<!\w)%s(?!\w)' % re.escape(word) for word in replace), lambda m: replace[m.group()], block)
            for part in filter(None, re.split(r'(?m)^(?=# On )', block)):
                names = re.findall(r'\b[mc]\d\b', part.split('\n')[0]) if part.startswith('# On ') else [on]
                assert names and all(names), 'these commands do not say where they run:\n' + part
                for name in names:
                    said += self[name].sh('bash -eo pipefail -c ' + shlex.quote(part))
        return said

    def status(self, name):
        """The leader's own status document, as that host gets it."""
        def ask():
            doc = json.loads(self[name].attempt('tercet status --json')[1])
            return next((member['status'] for member in doc['members'] if member['id'] == doc['leader']), None)
        return wait_until('a leader', ask, 60)

    def wait_healthy(self, name):
        """Until `tercet status` on that host exits with 0. Once nothing is unfinished, this runs the `tercet clean` that it suggests."""
        def healthy():
            status, output = self[name].attempt('tercet status --json 2>/dev/null')
            problems = json.loads(output).get('problems') if output.startswith('{') else None
            if problems is None or any(map(is_ongoing, problems)):
                return False
            for problem in problems:
                for command in re.findall(r'`(tercet clean \w+ \d+)`', problem['cure']) if problem['severity'] != 'info' else ():
                    self[name].attempt(command)
            return status == 0
        try:
            wait_until('a healthy cluster', healthy, 120, 0.5)
        except TimeoutError:
            print(self[name].attempt('tercet status')[1], file=sys.stderr)
            raise

    def accept_restore(self, name):
        """Follows the guide on that host. Returns the list of files that may differ."""
        wait_until('the comparison after a restore', lambda: self[name].attempt('tercet salvage')[0] == 0, 180, 0.5)
        return self.guide('after-a-restore.md', 'After a restore', on=name)

    # ---- data ----

    def make_files(self, top='files', count=20, on='c1'):
        with open(self.checksums, 'a', encoding='ascii') as f:
            f.write(self[on].sh(python(MAKE_FILES, MOUNT + '/' + top, count)))

    def start_writer(self, on='c1'):
        """Returns once the writer has fsynced something."""
        writer = Writer(self[on], 'writer%d' % len(self.writers))
        self.writers.append(writer)
        writer.continues()
        return writer

    def wrong_files(self, record, on='c1'):
        """Maps each file of @record (.checksums, or a writer's .record) that is wrong or unreadable to the reason."""
        assert read(record), record
        return dict(line.split(' ', 1) for line in self[on].sh(python(CHECK, record)).splitlines())

    def verify(self, on='c1'):
        """Writers whose hosts are still up must be making progress, without ever having seen an error. They are stopped."""
        for writer in self.writers:
            writer.stop()
        self[on].sh('umount {0} 2>/dev/null; ! findmnt {0} && mount {0}'.format(MOUNT))
        for record in [self.checksums] + [writer.record for writer in self.writers]:
            wrong = self.wrong_files(record, on)
            assert not wrong, wrong

    def __exit__(self, kind, value, tb):
        if kind:
            for host in filter(Host.alive, self.hosts.values()):
                with contextlib.suppress(Exception):
                    print('---- %s ----\n%s' % (host.name, host.attempt('tail -v -n 15 /run/units/*.log', 10)[1]), file=sys.stderr)
        self.close()
        return False

    def close(self):
        for host in self.machines:
            host.end()
        if self.pool:
            sh('umount -l ' + self.pool)
        super().close()


class Writer:
    """A program on a client that keeps writing and records what it has fsynced. It exits at its first error."""

    def __init__(self, host, name, program=WRITER):
        self.host, self.boot, self.record = host, host.proc, '%s/%s' % (host.lan.dir, name)
        write(self.record, '')
        self.proc = host.start('exec ' + python(program, MOUNT + '/' + name, self.record))

    def continues(self):
        """Waits until a file that it creates after this call has been fsynced."""
        goal = read(self.record).count('\n') + 4
        wait_until('the writer makes progress', lambda: self.proc.poll() is not None or read(self.record).count('\n') >= goal, 120)
        assert self.proc.poll() is None, self.proc.stdout.read()

    def stop(self):
        if self.boot.poll() is None and not os.path.exists(self.record + '.stop'):
            self.continues()
            write(self.record + '.stop', '')
            said = self.proc.communicate(timeout=120)[0]
            assert self.proc.returncode == 0, said
