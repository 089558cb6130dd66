# SPDX-License-Identifier: Apache-2.0
"""The hardware that a benchmark runs on, modelled on one machine: clients, three servers, their network links and their disks.

Hosts are network namespaces. The calling process moves into a new one, which contains the switch and every host that has no link
of its own, so no traffic leaves the testbed. This requires root.
"""
import contextlib
import ctypes
import os
import shlex
import signal
import subprocess
import tempfile
import time
from dataclasses import dataclass, field

from fsops import Failed, run
from harness import cl

CLONE_NEWNET = 0x40000000
SWITCH_ADDRESS = '10.99.0.254'
WITH_PARENT = ['setpriv', '--pdeathsig', 'KILL']
DISK_BYTES = 4 << 30


@dataclass
class Host:
    address: str
    enter: list[str] = field(default_factory=list)  # the prefix of a command that runs on this host
    pid: int = 0  # a process in its network namespace; 0 if the host has no link of its own


def is_mounted(path: str) -> bool:
    """Unlike os.path.ismount(), this does not wait for a filesystem that hangs."""
    return any(line.split()[4] == path for line in cl.read('/proc/self/mountinfo').splitlines())


def unmount(path: str) -> None:
    if is_mounted(path) and subprocess.run(['timeout', '60', 'umount', path]).returncode:
        run(['umount', '-f', '-l', path])


def stop(process: subprocess.Popen, patience_s: float = 0) -> None:
    """Kills the process and the group that it leads, unless it exits by itself within @patience_s."""
    try:
        process.wait(patience_s)
    except subprocess.TimeoutExpired:
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()


class Testbed(contextlib.ExitStack):
    """@link limits the link of each of the @clients in each direction, with a rate as tc spells it.

    With @server_links, every server has such a link too. Tercet encrypts its connections unless @keys is false.
    @rtt_ms is added to every TCP round trip between any two processes, on the same host or not.
    .disks are the servers' data directories, which belong to the servers in turn.
    With @spinning, each is an ext4 filesystem on a modelled disk (slow-disk.c).
    With @fast, .fast is a directory on the machine's own disk that Tercet uses as its fast device.
    Leaving the `with` block stops every process that start() has started, and deletes .dir.
    """

    def __init__(self, link: str | None = None, server_links: bool = False, spinning: bool = False, prefill: bool = False,
                 fast: bool = False, clients: int = 1, keys: bool = True, rtt_ms: float = 0, disks: int = 3) -> None:
        super().__init__()
        self.link, self.spinning, self.keys = link, spinning, keys
        self.devices: list[str] = []
        with contextlib.ExitStack() as on_failure:
            on_failure.push(self)
            self.dir = os.path.realpath(self.enter_context(tempfile.TemporaryDirectory(prefix='tercet-bench-')))
            self.switch = self.make_switch()
            self.clients = [self.make_host(100 + i) if link else self.switch for i in range(clients)]
            self.servers = [self.make_host(i) if server_links else self.switch for i in (1, 2, 3)]
            self.disks = [self.directory(f'disk{i + 1}') for i in range(disks)]
            self.fast = self.directory('fast') if fast else None
            if rtt_ms:
                self.add_latency(rtt_ms)
            if spinning:
                self.make_spinning_disks(prefill)
            on_failure.pop_all()

    def directory(self, name: str) -> str:
        path = os.path.join(self.dir, name)
        os.makedirs(path, exist_ok=True)
        return path

    def file(self, name: str, text: str = '') -> str:
        path = os.path.join(self.dir, name)
        with open(path, 'w') as f:
            f.write(text)
        return path

    def start(self, host: Host, *command: str) -> subprocess.Popen:
        """Starts a daemon in its own process group, so that an interrupt does not end it before the caller has unmounted."""
        with open(os.path.join(self.dir, 'output'), 'a') as out:
            process = subprocess.Popen([*WITH_PARENT, *host.enter, *command], stdin=subprocess.DEVNULL, stdout=out, stderr=out,
                                       process_group=0)
        self.callback(stop, process)
        return process

    def wait_mounted(self, path: str, daemon: subprocess.Popen) -> None:
        cl.wait_until('the mount of ' + path, lambda: is_mounted(path) or daemon.poll() is not None, 120)
        if not is_mounted(path):
            raise Failed(f'cannot mount {path}:\n' + cl.read(os.path.join(self.dir, 'output'))[-2000:])

    def make_switch(self) -> Host:
        if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET) != 0:
            raise Failed('cannot create a network namespace: ' + os.strerror(ctypes.get_errno()))
        # The fixed MAC address keeps the bridge from adopting that of a new port.
        run('ip link set lo up && ip link add switch address 02:00:00:00:00:fe type bridge && '
            f'ip addr add {SWITCH_ADDRESS}/24 dev switch && ip link set switch up')
        return Host(SWITCH_ADDRESS)

    def make_host(self, number: int) -> Host:
        pid = self.start(self.switch, 'unshare', '--net', 'sleep', 'infinity').pid
        cl.wait_until('a network namespace', lambda: os.readlink(f'/proc/{pid}/ns/net') != os.readlink('/proc/self/ns/net'))
        host = Host(f'10.99.0.{number}', ['nsenter', f'--net=/proc/{pid}/ns/net'], pid)
        limit = f'root tbf rate {shlex.quote(str(self.link))} burst 512kb latency 20ms'
        run(f'ip link add port{number} type veth peer name eth0 netns {pid} && ip link set port{number} master switch up && '
            f'tc qdisc add dev port{number} {limit}')
        run([*host.enter, 'sh', '-ec',
             f'ip link set lo up; ip addr add {host.address}/24 dev eth0; ip link set eth0 up; tc qdisc add dev eth0 {limit}'])
        return host

    def compile_model(self, name: str, flags: str) -> str:
        """The models are compiled here, so that every build under test gets the same ones."""
        model, source = os.path.join(self.dir, name), os.path.join(os.path.dirname(os.path.realpath(__file__)), name + '.c')
        run(f'cc -O2 -o {shlex.quote(model)} {shlex.quote(source)} {flags}')
        return model

    def add_latency(self, rtt_ms: float) -> None:
        """Each host routes the TCP packets for its own addresses through delay.c, and delivers only those that come back from there."""
        model = self.compile_model('delay', '-D_GNU_SOURCE')
        for host in {host.pid: host for host in [self.switch, *self.clients, *self.servers]}.values():
            run([*host.enter, 'bash', '-ec', f"""
                ip tuntap add dev delay mode tun vnet_hdr
                ip link set delay mtu 65000 txqueuelen 10000 up
                sysctl -qw net.ipv4.{{ip_forward=1,ip_early_demux=0}}
                sysctl -qw net.ipv4.conf.{{all,delay}}.{{accept_local=1,route_localnet=1,rp_filter=0}}
                ip route add 127.0.0.0/8 dev delay src 127.0.0.1 table 7
                ip route add {host.address} dev delay src {host.address} table 7
                ip rule add pref 10 iif delay lookup local
                ip rule add pref 20 ipproto tcp lookup 7
                ip rule add pref 30 lookup local
                ip rule del pref 0"""])
            self.start(host, 'nice', '-n', '-15', model, 'delay', str(round(rtt_ms * 500)))
            run([*host.enter, 'timeout', '30', 'sh', '-c', 'until ip link show delay | grep -q "state UP"; do sleep 0.02; done'])

    def make_spinning_disks(self, prefill: bool) -> None:
        """The images of the disks are kept in memory."""
        model = self.compile_model('slow-disk', '$(pkg-config --cflags --libs fuse3)')
        for disk in self.disks:
            image = self.enter_context(tempfile.NamedTemporaryFile(prefix='tercet-bench-', dir='/dev/shm'))
            image.truncate(DISK_BYTES)
            run(['mkfs.ext4', '-q', '-F', '-E', 'lazy_itable_init=0,lazy_journal_init=0', image.name])
            if prefill:  # A virtual machine can take longer to provide a new page than the model allows for writing it.
                run(['dd', 'if=' + image.name, 'of=' + image.name, 'bs=1M', 'conv=notrunc', 'status=none'])
            served = self.file(disk + '.model')
            daemon = self.start(self.switch, model, image.name, served)
            self.callback(run, f'umount -l {shlex.quote(served)} || :')  # lazily, because the loop device lets go asynchronously
            self.wait_mounted(served, daemon)
            run(['mount', '-o', 'loop,noatime', served, disk])
            self.callback(unmount, disk)
            os.rmdir(disk + '/lost+found')
            device = os.stat(disk).st_dev
            self.devices.append(f'/sys/dev/block/{os.major(device)}:{os.minor(device)}')

    def raw_device(self, disk: str) -> str:
        """Gives up the filesystem on a modelled disk, and returns its block device."""
        device = '/dev/' + os.path.basename(os.readlink(self.devices[self.disks.index(disk)]))
        self.enter_context(open(device, 'rb'))  # The loop device disappears with its last user.
        unmount(disk)
        return device

    def wait_idle(self) -> None:
        """Waits until the modelled disks transfer less than 1 MiB in two seconds."""
        def sectors() -> int:
            return sum(int(cl.read(device + '/stat').split()[field]) for device in self.devices for field in (2, 6))

        def idle() -> bool:
            before = sectors()
            time.sleep(2)
            return sectors() - before < 2048
        cl.wait_until('idle disks', idle, 600)

    def counters(self) -> dict[str, float]:
        """What the limited links and the modelled disks have carried. Unlike times, these figures do not depend on the machine's load."""
        found: dict[str, float] = {}
        clients = [(f'client {i}' if len(self.clients) > 1 else 'client', host) for i, host in enumerate(self.clients, 1)]
        for name, host in clients + [(f'server {i}', host) for i, host in enumerate(self.servers, 1)]:
            if host.pid:
                found[name + ', MB sent'], found[name + ', MB received'] = (count / 1e6 for count in reversed(cl.traffic(host.pid)))
        for i, device in enumerate(self.devices, 1):
            stat = [int(word) for word in cl.read(device + '/stat').split()]
            found.update({f'disk {i}, MB written': stat[6] * 512 / 1e6, f'disk {i}, writes': stat[4], f'disk {i}, flushes': stat[15]})
        return found
