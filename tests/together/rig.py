# SPDX-License-Identifier: Apache-2.0
"""The system under test: a cluster configured as `tercet init` does it, two mounts, a gateway, and the means to disturb them."""
import collections
import errno
import functools
import http.client
import itertools
import json
import os
import re
import shutil
import signal
import subprocess
import threading
import time

import allowances
import keys
import library
from cluster import Cluster, Daemon, Mount, program, read, wait_until, write
from model import ROOT
from s3 import Client, S3Gateway, make_key
from system import force_unmount, launch
from verdict import expect

MIB = 1 << 20
# Seconds to wait for something that must happen. Only a failing test waits that long, so lower it to study a hang.
PATIENCE = int(os.environ.get('TOGETHER_PATIENCE', 120))
DISK_SIZE = 768 * MIB   # shared by the storage nodes
FULL = 20 * MIB         # less than the space that storage nodes reserve
AMPLE = 320 * MIB       # with this much free space, no storage node is nearly full and the trash keeps everything
KILLS_IN_A_ROW = 4      # The supervisor aborts a mount whose daemon dies more than ten times without becoming healthy,
HEALTHY_AFTER = 0.15    # which takes 0.1 seconds.


class Rig(Cluster):
    def __init__(self):
        super().__init__()
        write(self.conf, re.sub(r'\[storage\.(\d)]\n', r'\g<0>zone=z\1\n', read(self.conf)))    # A code needs several zones.
        self.classes = {}       # the number of data fragments of each
        self.numbers = itertools.count(1)
        self.down = set()       # the servers that were killed on purpose
        self.pending = None     # the timer of a fault that has been scheduled
        self.upgrade = None
        self.disturbed = False  # A daemon has been killed or replaced.
        self.kills = collections.Counter()  # of daemons, by mount
        self.reviving = threading.Lock()    # The watchdog of a run starts servers too.
        self.redundant = True   # All data is known to have three replicas.
        self.clients = {}
        self.connections = {}   # of libtercet, by user
        self.set_fast_device('fast1')

    def prepare(self):
        os.chmod(self.dir, 0o755)
        self.command = shutil.copy(program('tercet'), self.dir)     # other users may have no access to the build directory
        self.disk, self.filler = self.dir + '/disk', self.dir + '/disk/filler'
        for path in (self.dir + '/data', self.disk):
            os.mkdir(path)
            launch(subprocess.run, ['mount', '-t', 'tmpfs', '-o', 'size=%d,mode=755' % DISK_SIZE, 'tmpfs', path], check=True)

    def data(self, name):
        return os.path.join(self.disk if name.startswith('storage') else self.dir + '/data', name)

    def set_fast_device(self, name):
        """Node 1 moves its journal and index there at its next start. The directory is on the shared disk, and fills up with it."""
        line = ''
        if name != 'none':
            os.makedirs(os.path.join(self.disk, name), exist_ok=True)
            line = 'fast=%s/%s\n' % (self.disk, name)
        write(self.conf + '.new', re.sub(r'(\[storage\.1]\n)(fast=.*\n)?', lambda head: head[1] + line, read(self.conf)))
        os.rename(self.conf + '.new', self.conf)

    def boot(self):
        """Mount A uses the servers' key. Mount B and the gateway have client keys of their own."""
        launch(self.start)
        self.servers = list(self.daemons)
        os.rename('%s/%s.key' % (self.dir, self.new_key('--governance')), self.dir + '/gateway.key')
        self.s3_key = launch(make_key, self, 'together', '--role=write')
        self.gateway = S3Gateway(self, '--s3-public-dir=/')
        self.gateways = [self.gateway]
        self.start_gateway(self.gateway)
        self.key_of_b = self.new_key()
        self.clients['A'] = self.mount_with('A')
        self.clients['B'] = self.mount_with('B', self.key_of_b)

    def destroy(self, keep_logs_in=None):
        if self.pending:
            self.pending.cancel()
            self.pending.join()
        while self.connections:
            self.connections.popitem()[1].disconnect()
        self.abort()
        if keep_logs_in:
            shutil.copytree(self.dir + '/log', keep_logs_in, dirs_exist_ok=True)
        for path in (self.dir + '/data', self.disk):
            force_unmount(path)
        launch(self.__exit__, None, None, None)

    def abort(self):
        """Make every call that is blocked on the cluster fail."""
        for mount in self.mounts:
            force_unmount(mount.path)
        for process in filter(None, [*self.mounts, *self.daemons.values(), self.upgrade]):
            process.kill()

    # Access

    def tercet_as(self, user, *args, stderr=subprocess.STDOUT):
        config = ['--config=' + self.conf] if user == ROOT else []
        return launch(subprocess.run, [self.command, *config, *args], user=user.uid, group=user.gid, cwd='/', timeout=PATIENCE,
                      stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=stderr, text=True)

    def connection(self, user):
        if user not in self.connections:
            self.connections[user] = library.connect(self, 'uid=%d,gid=%d,wait=%ds' % (user.uid, user.gid, PATIENCE))
        return self.connections[user]

    def http(self, method, path, body=None, headers=None):
        connection = http.client.HTTPConnection('127.0.0.1', self.gateway.port, timeout=PATIENCE)
        try:
            try:
                connection.request(method, path, body, headers or {})
            except (BrokenPipeError, ConnectionResetError):
                pass    # The gateway can refuse an upload before it has received all of it. Its response says why.
            response = connection.getresponse()
            return response.status, response.read()
        finally:
            connection.close()

    def s3(self):
        """A new client, whose connection cannot be one to a gateway that has been killed."""
        return Client(self.gateway, self.s3_key)

    def start_gateway(self, gateway):
        launch(gateway.start)
        wait_until('the gateway is healthy', lambda: gateway.ask('GET', '/health') == 200, PATIENCE)

    def replace_second_gateway(self, *options):
        for old in self.gateways[1:]:
            self.daemons.pop(old.name).kill()
        self.gateways[1:] = [S3Gateway(self, *options)]
        self.start_gateway(self.gateways[1])
        return self.gateways[1]

    def new_key(self, *options):
        name = 'client%d' % next(self.numbers)
        result = self.tercet_as(ROOT, 'key', 'add', name, *options, stderr=subprocess.PIPE)
        expect(result.returncode == 0, 'tercet key failed', result.stderr)
        keys.key_file(self, name, result.stdout)
        return name

    def new_mount(self, name, key=None, wait=False):
        """Unless it has to @wait for the cluster, a client mounts after a few seconds without knowing what its key may do."""
        options = ['key=%s/%s.key' % (self.dir, key)] * bool(key) + ['wait=%ds' % PATIENCE] * wait + ['idmap=on'] * (name == 'B')
        self.mounts.append(Mount(self, os.path.join(self.dir, name), ','.join(options)))
        return self.mounts[-1]

    def mount_with(self, name, key=None, wait=False):
        return launch(self.new_mount(name, key, wait).mount, PATIENCE)

    # Faults

    def inject(self, fault, mount, delay_ms):
        """Schedule a fault, which hits whatever the test does @delay_ms later. A majority of each kind of server stays up."""
        self.settle()
        self.disturbed = True
        if fault in ('kill-daemon', 'upgrade-daemon'):
            client = self.clients[mount]
            os.statvfs(client.path)     # returns when the previous takeover is complete
            if fault == 'kill-daemon':
                self.kills[mount] += 1
                if allowances.CRASH_LOOP.covers(self.kills[mount] % KILLS_IN_A_ROW == 0):
                    time.sleep(HEALTHY_AFTER)
                    os.statvfs(client.path)     # returns when the daemon's timers have had their turn
                action, args = os.kill, (wait_until('the mount has a daemon', client.served_by, PATIENCE), signal.SIGKILL)
            else:
                self.upgrade = Daemon('upgrade', [program('tercet'), 'mount', '--upgrade', client.path], self.dir + '/log/upgrade')
                action, args = launch, (self.upgrade.start,)
        else:
            self.revive('meta' if fault == 'kill-leader' else 'storage')
            if fault != 'kill-leader':
                self.restore_redundancy()
            victim = launch(self.leader, PATIENCE) if fault == 'kill-leader' else fault.removeprefix('kill-')
            self.down.add(victim)
            action, args = self.daemons[victim].kill, ()
        self.pending = threading.Timer(delay_ms / 1000, action, args)
        self.pending.start()
        if not delay_ms:
            self.settle()

    def settle(self):
        """Wait until the scheduled fault has happened."""
        if self.pending:
            self.pending.join()
        upgrade, self.pending, self.upgrade = self.upgrade, None, None
        if upgrade and upgrade.proc.wait(PATIENCE) != 0:
            unsaved = os.path.exists(self.filler) and 'could not be saved' in read(self.dir + '/log/upgrade').splitlines()[-1]
            assert allowances.UPGRADE_AFTER_FAILED_WRITE.covers(unsaved), 'tercet mount --upgrade failed; see the log "upgrade"'

    def revive(self, kind=''):
        with self.reviving:
            self.settle()
            for name in sorted(name for name in self.down if name.startswith(kind)):
                launch(self.daemons[name].start)
                self.down.remove(name)

    def revive_storage(self):
        """Changes of the replication factor and of classes need the leader to have heard from every storage node."""
        self.revive('storage')
        self.wait_for_nodes('all storage nodes are up', lambda node: node['state'] == 'up')

    def set_replicas(self, *args):
        self.revive_storage()
        self.redundant = False
        result = self.tercet_as(ROOT, 'replicas', '--yes', *args)
        expect(result.returncode == 0, 'tercet replicas failed', result.stdout)

    def restore_redundancy(self):
        if not self.redundant:
            self.set_replicas('3', '--wait')
        self.redundant = True

    def crashed(self):
        return [process.name for process in [*self.daemons.values(), *self.clients.values()]
                if process.name not in self.down and not process.alive()]

    def free_space(self):
        return shutil.disk_usage(self.disk).free

    def fill_disk(self):
        """Take the space as another program would. Call it again to take what the storage nodes have released since."""
        self.restore_redundancy()
        while (excess := self.free_space() - FULL) > 0:    # In small pieces, because the storage nodes take space meanwhile.
            with open(self.filler, 'ab') as filler:
                try:
                    os.posix_fallocate(filler.fileno(), filler.tell(), min(excess, FULL))
                except OSError as error:
                    if error.errno != errno.ENOSPC:
                        raise

    def free_disk(self):
        self.revive()
        os.unlink(self.filler)
        self.wait_for_storage('the storage nodes have free space', lambda free: free > self.free_space() // 4)
        for client in self.clients.values():
            wait_until('df shows free space', lambda: shutil.disk_usage(client.path).free > 32 * MIB, PATIENCE)

    def wait_for_versions(self):
        """Wait until a truncate on each client leaves a previous version."""
        directory = 'probes%d' % next(self.numbers)
        top = os.path.join(self.clients['A'].path, directory)
        os.mkdir(top)
        os.chmod(top, 0o777)

        def kept(client):
            name = str(next(self.numbers))
            if isinstance(client, Mount):
                with open(os.path.join(client.path, directory, name), 'wb', buffering=0) as file:
                    file.write(b'old')
                    os.fsync(file.fileno())
                    file.truncate(0)
                    os.fsync(file.fileno())
            else:
                client.write_file(directory + '/' + name, b'old')
                client.truncate(directory + '/' + name, 0)
            listing = self.tercet_as(ROOT, 'trash', 'list', '--json', top, stderr=subprocess.DEVNULL)
            return any(item['path'] == name for item in json.loads(listing.stdout)['removed'])
        for client in [*self.clients.values(), *self.connections.values()]:
            wait_until('a truncate leaves a version', functools.partial(kept, client), PATIENCE, 0.2)

    def wait_for_storage(self, what, condition):
        """Wait until the leader has heard from every running storage node that its free space meets @condition."""
        self.wait_for_nodes(what, lambda node: condition(node['free']))

    def wait_for_nodes(self, what, condition):
        def reported():
            status = launch(self.status)
            nodes = next((member['status']['stores'] for member in status['members'] if member['id'] == status['leader']), [])
            return nodes and all(condition(node) for node in nodes if 'storage-%d' % node['node'] not in self.down)
        wait_until(what, reported, PATIENCE, 0.2)
