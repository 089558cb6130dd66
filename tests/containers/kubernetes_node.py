# SPDX-License-Identifier: Apache-2.0
"""Starts the Kubernetes node of the script kubernetes-node, and runs commands on it.

    with Node() as node:
        node.import_tercet('tercet:0.5.0')
        node.kubectl('apply', '-k', 'packaging/kubernetes')

Commands run in the source tree, which is read-only there. The image BUSYBOX is always present. With TERCET_KEEP set, a node whose
test has failed keeps running, so that you can inspect it with `tests/containers/kubernetes-node run`. A reusable node then
keeps running in any case, and the next test adopts it. node.named('worker').boot() adds a second node.
"""
import contextlib, glob, json, os, signal, subprocess, sys, tempfile

from cases import SOURCE
from cluster import BUILD, read, wait_until

SCRIPT = SOURCE + '/tests/containers/kubernetes-node'
DIRECTORY = os.path.abspath(os.environ.get('TERCET_NODE_DIR') or BUILD + '/kubernetes-node')
ADDRESS = '10.200.0.1'
BUSYBOX = 'localhost/busybox:1'
TIMEOUT = 300


class CommandFailed(subprocess.CalledProcessError):
    def __str__(self):
        return '%s exited with status %d:\n%s%s' % (self.cmd, self.returncode, self.stdout, self.stderr)


class Node:
    directory = DIRECTORY

    def __init__(self, reusable=False):
        self.lasting = reusable and bool(os.environ.get('TERCET_KEEP'))

    def script(self, *args, **options):
        # A session of its own keeps a second Ctrl-C from interrupting the cleanup.
        return subprocess.run([SCRIPT, *args], env={**os.environ, 'TERCET_NODE_DIR': self.directory}, start_new_session=args == ('stop',),
                              **options)

    def __enter__(self):
        if self.lasting and self.running():
            return self
        if self.script('install').returncode != 0:
            sys.exit(1)
        try:
            status = self.script('start', stdout=subprocess.DEVNULL).returncode
        except BaseException:
            self.script('stop')
            raise
        if status != 0:  # The script has said why. It has cleaned up, unless the node belongs to another test.
            sys.exit(1)
        return self

    def __exit__(self, kind, error, traceback):
        failed = isinstance(error, Exception)
        try:
            if failed:
                self.print_state()
        finally:
            if self.lasting or (failed and os.environ.get('TERCET_KEEP')):
                print('The node keeps running. Stop it with: TERCET_NODE_DIR=%s %s stop' % (DIRECTORY, SCRIPT))
            else:
                self.script('stop', check=True)

    def print_state(self):
        p = self.attempt('sh', '-c', 'kubectl get pods -A -o wide; kubectl get events -A --field-selector=type=Warning | tail -n 20',
                         timeout=60)
        print(p.stdout + p.stderr, flush=True)
        for node in self, self.named('worker'):
            print(node.attempt('sh', '-c', 'tail -n 12 /var/log/containers/* /var/lib/tercet-records/*/*.server').stdout, flush=True)

    def named(self, name):
        return {'node': self, 'worker': Worker(self)}[name]

    def running(self):
        return self.attempt('true').returncode == 0

    def init(self):
        return int(read(self.directory + '/pid'))

    def cgroup(self):
        return read(self.directory + '/cgroup').strip()

    def processes(self):
        """The IDs of the node's processes, as this process sees them."""
        found = []
        for path in glob.glob(glob.escape(self.cgroup()) + '/**/cgroup.procs', recursive=True):
            with contextlib.suppress(OSError):
                found += map(int, read(path).split())
        return found

    def mounts(self):
        """The mount points of Tercet on the node."""
        return self.attempt('findmnt', '-rn', '-t', 'fuse.tercet', '-o', 'TARGET').stdout.split()

    def path(self, path):
        """Where this process finds a path of the node, with the node's mounts."""
        return '/proc/%d/root%s' % (self.init(), path)

    def attempt(self, *command, input='', timeout=TIMEOUT):
        """Returns the CompletedProcess of a command that may fail."""
        return self.script('run', *command, input=input, capture_output=True, text=True, timeout=timeout)

    def run(self, *command, **options):
        """Returns the output of a command that must succeed."""
        p = self.attempt(*command, **options)
        if p.returncode != 0:
            raise CommandFailed(p.returncode, command, p.stdout, p.stderr)
        return p.stdout

    def kubectl(self, *args, **options):
        return self.run('kubectl', *args, **options)

    def helm(self, *args, **options):
        return self.run('helm', *args, **options)

    def get(self, *args):
        """Returns the result of `kubectl get` as a dictionary."""
        return json.loads(self.kubectl('get', '-o', 'json', *args))

    def apply(self, *objects):
        self.kubectl('apply', '-f', '-', input=json.dumps({'apiVersion': 'v1', 'kind': 'List', 'items': objects}))

    def wait_ready(self, *args, timeout=TIMEOUT):
        """Waits until the pods that @args select, such as 'pod/a' or 'pod', '-l', 'app=a', exist and are ready."""
        wait_until('%s to be ready' % ' '.join(args), lambda: self.kubectl('wait', '--for=condition=Ready', '--timeout=20s', *args),
                   timeout, 1)

    def import_image(self, name, tar, *entrypoint):
        """Makes an image from the root filesystem in the file @tar."""
        with open(tar, 'rb') as f:
            self.script('image', name, *entrypoint, stdin=f, check=True)

    def import_tercet(self, *names):
        """Imports the programs of the build directory under each of these image names."""
        with tempfile.NamedTemporaryFile(suffix='.tar') as tar:
            subprocess.run([SOURCE + '/packaging/container/make-rootfs', BUILD], stdout=tar, check=True)
            for name in names:
                self.import_image(name, tar.name)

    def provide_volumes(self, count):
        """Creates local volumes for claims without a storage class."""
        self.script('volumes', str(count), stdout=subprocess.DEVNULL, check=True)

    def restart_kubelet(self):
        self.script('restart-kubelet', check=True)

    @contextlib.contextmanager
    def only_on(self, name):
        """Within the block, the scheduler can choose only this one of the two nodes."""
        other = 'worker' if name == 'node' else 'node'
        self.kubectl('cordon', other)
        try:
            yield
        finally:
            self.kubectl('uncordon', other)


class Worker(Node):
    """The second node, and the ways in which it fails."""
    directory = DIRECTORY + '/worker'

    def __init__(self, first):
        super().__init__()
        self.first = first

    def boot(self):
        """If the node is running, it first loses its processes, mounts and connections, as in a power failure."""
        self.first.script('boot-worker', check=True)

    @contextlib.contextmanager
    def partitioned(self):
        self.first.run('ip', 'link', 'set', 'worker0', 'down')
        try:
            yield
        finally:
            self.first.run('ip', 'link', 'set', 'worker0', 'up')

    @contextlib.contextmanager
    def frozen(self):
        """No process runs, but the kernel keeps the node's connections open."""
        with open(self.cgroup() + '/cgroup.freeze', 'wb', buffering=0) as f:
            try:
                f.write(b'1')
                yield
            finally:
                f.write(b'0')

    def kill_processes(self):
        """Kills everything but init's session at once, which leaves dead mounts behind. Then it starts containerd and the kubelet."""
        def all_killed():
            pids = [pid for pid in self.processes() if os.getsid(pid) != os.getsid(self.init())]
            for pid in pids:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            return not pids

        with self.frozen():
            wait_until("the end of the node's processes", all_killed, 60)
        self.script('services', check=True)
