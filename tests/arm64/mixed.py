# SPDX-License-Identifier: Apache-2.0
"""A cluster with keys, whose server 1 runs on the amd64 host and whose servers 2 and 3 run in an arm64 guest. Both have a mount.

Every change is made both to a local directory and to the mount, and the local directory is what both mounts are compared with.
"""
import contextlib, difflib, functools, os, shlex

from arm_guest import ArmGuest
from cluster import OVER_BUDGET, Cluster, read, sh, wait_until, write
from guest import GuestError

ADDRESS = '10.203.0.%s'
# An emulated server can be silent for seconds on a busy host.
SETTINGS = 'pg_count=16\nnode_heartbeat_ms=500\nnode_suspect_ms=5000\nnode_down_ms=10000'
RAFT = '[raft]\nheartbeat_ms=200\nelection_ms=3000\n'
PATIENCE = 600
AES_WARNING = 'no AES instructions'

# The sizes surround those of a block and of a 16 KiB page. Text is compressible, and random data is not.
FILL = r'''mkdir -p a/b empty
for size in 0 1 4095 4097 16383 16384 16385 70000 300000; do head -c $size /dev/urandom >a/$size; done
for n in 1 2; do seq $((RANDOM / 2)) $((n * 5000 + 85000)) >a/b/text$n; done
echo odd >'üñï 日本 "quoted" \ name'
echo far | dd of=sparse bs=1 seek=1048575 status=none
ln a/4097 hard-link; ln -s a/nowhere symlink; mkfifo fifo; mknod device c 259 70000
chown 4000000000:70000 a/1; chmod 4751 a/1; chmod 1777 empty
setfattr -n user.binary -v 0xff80007f a/4095; setfattr -n user.ü -v text a/b
touch -d '2100-01-02 03:04:05.123456789' a/0; touch -d '1971-01-02 03:04:05.987654321' a/4095'''
CHANGE = '''dd if=a/70000 of=a/300000 bs=70000 seek=1040001 oflag=seek_bytes conv=notrunc,fsync status=none
dd if=a/16384 of=a/b/text2 bs=4096 seek=3 oflag=direct conv=notrunc status=none
cat a/4095 >>a/16383; truncate -s 5000 a/16385; truncate -s 40000 a/16385; echo new >>a/b/text1
mv a/b/text2 a/16384; mv a/b moved; rm hard-link; rmdir empty; setfattr -x user.binary a/4095; chmod 600 sparse
touch -d @1700000000.5 a/300000 a/16384 a/16383 a/16385 moved/text1'''
DESCRIBE = r'''{
    find . -mindepth 1 -type d -printf '%p %m %U %G\n' -o -printf '%p %y %m %U %G %n %s %T@ %l\n'
    find . -type c -exec stat -c '%n %t %T' {} +
    find . -type f -exec md5sum {} +
    find . -print0 | LC_ALL=C sort -z | xargs -0 getfattr -h -d -e hex | sed -n '/^#/h; /=/{G; s/\n//; p}'
} | LC_ALL=C sort'''


class GuestDaemon:
    """Replaces a Daemon of cluster.py. The guest has its configuration, its data and its log at the same paths as the host would."""

    def __init__(self, guest, args, log):
        self.guest, self.args, self.log, self.pid = guest, [os.path.basename(args[0]), *args[1:]], log, None

    def start(self):
        self.pid = int(self.guest.sh('setsid %s &>>%s & echo $!' % (shlex.join(self.args), shlex.quote(self.log))))

    def kill(self):
        if self.pid:
            self.guest.sh('kill -KILL {0}; while [ -e /proc/{0} ]; do sleep 0.1; done'.format(self.pid))
        self.pid = None


class Side:
    """The host or the guest as a client."""

    def __init__(self, name, execute, top):
        self.name, self.execute, self.local, self.mount = name, execute, top + '/local', top + '/mnt'

    def sh(self, directory, script):
        return self.execute('set -o pipefail; export LC_ALL=C.UTF-8; mkdir -p {0}; cd {0}\n{1}'.format(shlex.quote(directory), script))


class MixedCluster(Cluster):
    def __init__(self, guest):
        super().__init__(cluster_conf=SETTINGS, extra_conf=RAFT)
        self.guest, self.expected = guest, {}
        self.amd64 = Side('amd64', lambda script: sh('exec bash -ec ' + shlex.quote(script), PATIENCE), self.dir)
        self.arm64 = Side('arm64', self.in_guest, self.dir)
        self.sides = self.amd64, self.arm64
        self.guest_logs = [self.dir + '/log/fuse-arm64']
        for name, daemon in self.daemons.items():
            if not name.endswith('-1'):
                self.daemons[name] = GuestDaemon(guest, daemon.args, daemon.log)
                self.guest_logs.append(daemon.log)

    def endpoint(self, name, port):
        return 'tcp://%s:%d' % (ADDRESS % name[-1], port)

    def in_guest(self, script):
        status, output = self.guest.run(script, PATIENCE)
        assert status == 0, 'command failed with %d in the guest: %s\n%s' % (status, script, output[-3000:])
        return output

    def tercet_in_guest(self, arguments):
        """The command is repeated, because its deadlines are not meant for an emulated machine."""
        command = 'tercet --config=tercet.conf ' + arguments
        return self.arm64.sh(self.dir, '{0} || {0} || {0}'.format(command))

    def __exit__(self, *exception):
        """Fetches only the lines that Cluster reads from the guest's logs."""
        try:
            with contextlib.suppress(GuestError, OSError):
                for log in self.guest_logs if exception[0] is not KeyboardInterrupt else ():
                    write(log, self.guest.run('grep {0} {1} || :; tail -n 15 {1}'.format(shlex.quote(OVER_BUDGET), shlex.quote(log)))[1])
        finally:
            self.daemons = {name: daemon for name, daemon in self.daemons.items() if not isinstance(daemon, GuestDaemon)}
            super().__exit__(*exception)

    def mount_both(self):
        self.mount()
        GuestDaemon(self.guest, ['tercet-fuse', '--config=' + self.conf, self.arm64.mount], self.guest_logs[0]).start()
        self.arm64.sh(self.dir, 'until mountpoint -q mnt; do sleep 0.5; done')

    def remount_both(self):
        """Empties the caches of the clients."""
        self.mounts.pop().umount()
        self.arm64.sh(self.dir, 'umount mnt')
        self.mount_both()

    def create(self, side, name):
        self.expected[name] = side.sh('%s/%s' % (side.local, name), FILL + '\n' + DESCRIBE)
        side.sh(side.local, 'cp -a {0} ../mnt; find ../mnt/{0} -type f -exec sync {{}} +'.format(name))

    def verify(self, side, name, path=None):
        found = side.sh('%s/%s' % (side.mount, path or name), DESCRIBE)
        difference = difflib.unified_diff(self.expected[name].splitlines(), found.splitlines(), 'written', 'read', lineterm='', n=0)
        assert found == self.expected[name], 'the tree %s differs on %s:\n%s' % (name, side.name, '\n'.join(difference))

    def verify_all(self):
        self.remount_both()
        for side in self.sides:
            for name in self.expected:
                self.verify(side, name)

    def make_leader(self, number):
        def leads():
            self.tercet('meta', 'transfer', str(number), check=False)
            return self.status()['leader'] == number
        wait_until('server %d as the leader' % number, leads, PATIENCE, 1)


def start(c):
    c.arm64.sh(c.dir, 'mkdir -p log mnt data/{meta,storage}-{2,3}; umask 077; printf %%s %s >tercet.conf; printf %%s %s >key'
               % (shlex.quote(read(c.conf)), shlex.quote(read(c.key))))
    c.start(format=False)
    wait_until('format', c.formatted, PATIENCE, 1)
    c.wait_healthy(PATIENCE)
    c.mount_both()
    assert c.tercet_in_guest('--json node list').count('tcp://') >= 3
    without_key = c.tercet('--key=none', 'node', 'list', check=False)
    assert without_key.returncode and 'key' in without_key.stdout, without_key
    c.arm64.sh(c.dir, 'if grep %s log/*; then exit 1; fi' % shlex.quote(AES_WARNING))


def write_and_read(c, writer, reader, leader):
    """The reader has the files in its cache when they change."""
    c.make_leader(leader)
    c.create(writer, writer.name)
    c.verify(reader, writer.name)
    c.expected[writer.name] = writer.sh('%s/%s' % (writer.local, writer.name), CHANGE + '\n' + DESCRIBE)
    writer.sh('%s/%s' % (writer.mount, writer.name), CHANGE)
    c.verify(reader, writer.name)


def locks(c):
    for holder, other in c.sides, reversed(c.sides):
        holder.sh(c.dir, "setsid flock mnt/lock sh -c 'touch locked; while [ -e locked ]; do sleep 0.2; done' &>/dev/null &\n"
                         'until [ -e locked ]; do sleep 0.2; done')
        assert other.sh(c.dir, 'flock -n -E 75 mnt/lock true || echo $?') == '75\n'
        holder.sh(c.dir, 'rm locked')
        other.sh(c.dir, 'flock mnt/lock true')


def erasure_coding(c):
    """Three nodes hold the three fragments of each stripe, so the later steps must decode data that a stopped server had."""
    wait_until('the class', lambda: c.tercet('class', 'add', 'archive', '--code=2+1', '--after=0', '--yes'), PATIENCE, 1)
    c.tercet_in_guest('class set archive mnt --wait')
    for side, node in (c.amd64, 1), (c.arm64, 2), (c.arm64, 3):
        assert side.sh(c.data('storage-%d' % node), "find . -type f -name 's*-*-*-*-*-*.*'"), 'node %d has no fragments' % node
    c.verify_all()


def stop_server(c, number, next_leader):
    c.make_leader(number)
    daemons = [c.daemons['%s-%d' % (kind, number)] for kind in ('meta', 'storage')]
    for daemon in daemons:
        daemon.kill()
    c.make_leader(next_leader)
    for side in c.sides:
        c.create(side, '%s-without-%d' % (side.name, number))
    c.verify_all()
    for daemon in daemons:
        daemon.start()
    c.wait_healthy(PATIENCE)


def run(system, report):
    """The caller has a network namespace of its own. Each step needs the earlier ones, so the first failure ends the run."""
    sh('ip tuntap add tap0 mode tap && ip address add %s/24 dev tap0 && ip link set tap0 up' % (ADDRESS % 1))
    with report.on_error('cluster'), ArmGuest(system, 'cluster', tap='tap0') as guest, MixedCluster(guest) as c:
        guest.sh('for n in 2 3; do busybox ip address add %s/24 dev eth0; done; busybox ip link set eth0 up' % (ADDRESS % '$n'))
        for name, *step in (('start with keys', start),
                            ('amd64 writes and arm64 reads', write_and_read, c.amd64, c.arm64, 2),
                            ('arm64 writes and amd64 reads', write_and_read, c.arm64, c.amd64, 1),
                            ('locks', locks),
                            ('erasure coding and compression', erasure_coding),
                            ('the amd64 server fails', stop_server, 1, 3),
                            ('an arm64 server fails', stop_server, 2, 1)):
            report.require('cluster: ' + name, functools.partial(step[0], c, *step[1:]))
