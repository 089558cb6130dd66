# SPDX-License-Identifier: Apache-2.0
"""Starts the Kubernetes node of the script kubernetes-node, and runs commands on it.

    with Node() as node:
        node.import_tercet('tercet:0.4.0')
        node.kubectl('apply', '-k', 'packaging/kubernetes')

Commands run in the source tree, which is read-only there. The image BUSYBOX is always present. With TERCET_KEEP set, a node whose
test has failed keeps running, so that you can inspect it with `tests/containers/kubernetes-node run`.
"""
import json, os, subprocess, sys, tempfile

from cases import SOURCE
from cluster import BUILD, wait_until

SCRIPT = SOURCE + '/tests/containers/kubernetes-node'
DIRECTORY = os.path.abspath(os.environ.get('TERCET_NODE_DIR') or BUILD + '/kubernetes-node')
ADDRESS = '10.200.0.1'
BUSYBOX = 'localhost/busybox:1'
TIMEOUT = 300


class CommandFailed(subprocess.CalledProcessError):
    def __str__(self):
        return '%s exited with status %d:\n%s%s' % (self.cmd, self.returncode, self.stdout, self.stderr)


def script(*args, **options):
    # A session of its own keeps a second Ctrl-C from interrupting the cleanup.
    return subprocess.run([SCRIPT, *args], env={**os.environ, 'TERCET_NODE_DIR': DIRECTORY}, start_new_session=args == ('stop',), **options)


class Node:
    def __enter__(self):
        if script('install').returncode != 0:
            sys.exit(1)
        try:
            status = script('start', stdout=subprocess.DEVNULL).returncode
        except BaseException:
            script('stop')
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
            if failed and os.environ.get('TERCET_KEEP'):
                print('The node keeps running. Stop it with: TERCET_NODE_DIR=%s %s stop' % (DIRECTORY, SCRIPT))
            else:
                script('stop', check=True)

    def print_state(self):
        p = self.attempt('sh', '-c', 'kubectl get pods -A -o wide; kubectl get events -A --field-selector=type=Warning | tail -n 20;'
                         'tail -n 12 /var/log/containers/*', timeout=60)
        print(p.stdout + p.stderr, flush=True)

    def path(self, path):
        """Where this process finds a path of the node, with the node's mounts."""
        with open(DIRECTORY + '/pid') as f:
            return '/proc/%d/root%s' % (int(f.read()), path)

    def attempt(self, *command, input='', timeout=TIMEOUT):
        """Returns the CompletedProcess of a command that may fail."""
        return script('run', *command, input=input, capture_output=True, text=True, timeout=timeout)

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
            script('image', name, *entrypoint, stdin=f, check=True)

    def import_tercet(self, *names):
        """Imports the programs of the build directory under each of these image names."""
        with tempfile.NamedTemporaryFile(suffix='.tar') as tar:
            subprocess.run([SOURCE + '/packaging/container/make-rootfs', BUILD], stdout=tar, check=True)
            for name in names:
                self.import_image(name, tar.name)

    def provide_volumes(self, count):
        """Creates local volumes for claims without a storage class."""
        script('volumes', str(count), stdout=subprocess.DEVNULL, check=True)

    def restart_kubelet(self):
        script('restart-kubelet', check=True)
