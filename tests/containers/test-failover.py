#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Runs PostgreSQL and other pods on the chart's volumes, on two Kubernetes nodes of which one keeps failing.

Run it with `tools/test-containers failover`. TERCET_CASES selects some of the GROUPS below, separated by commas. With TERCET_KEEP, the
nodes and the servers keep running afterwards, and the next run upgrades them to the current build and chart instead of starting anew.

The control plane and the Tercet servers are on "node", so it is always "worker" that fails.
"""
import contextlib, functools, hashlib, os, shutil, subprocess, sys, tempfile, time
from collections.abc import Callable, Iterator
from typing import Any

from cases import SOURCE, case
from chart import CHART, EVICT_AT_ONCE, MIB, MOUNT_POINT, NAMESPACE, Installation, Servers, Writer, is_ready, restarts
from cluster import BUILD, read, wait_until, write_tree
from database import IMAGE, Database, make_image
from kubernetes_node import DIRECTORY, Node
from released import FOURTH, PREVIOUS, VERSIONS, need_release

ROUNDS = (1, 2, 3)
NODES = ('node', 'worker')
IN_USE = 'is in use on node'
Fault = Callable[[], contextlib.AbstractContextManager[None]]


class LastingServers(Servers):
    """Their processes and their data belong to the node, and last until it is stopped. A later run restarts them."""

    def __init__(self, node: Node) -> None:
        self.home, self.cgroup = DIRECTORY + '/root/var/lib/tercet-servers', node.cgroup() + '/servers'
        self.new = not os.path.exists(self.home)
        os.makedirs(self.cgroup, exist_ok=True)
        with open(self.cgroup + '/cgroup.kill', 'w') as f:
            f.write('1')
        wait_until('the end of the former servers', lambda: not read(self.cgroup + '/cgroup.procs'))
        super().__init__(node, keys=self.new)

    def prepare(self) -> None:
        shutil.rmtree(self.dir)
        self.dir: str = self.home
        self.conf, self.data_dir = self.home + '/tercet.conf', self.home + '/data'
        os.makedirs(self.home + '/log', exist_ok=True)

    def endpoint(self, name: str, port: int) -> str:
        return super().endpoint(name, 20000 + len(self.daemons))

    def within(self, name: str) -> list[str]:
        return ['sh', '-ec', 'echo $$ >"$0/cgroup.procs"; exec "$@"', self.cgroup, *super().within(name)]

    def __exit__(self, kind: Any, value: Any, tb: Any) -> None:
        for mount in self.mounts:
            mount.abort()
        if kind:
            self.show_logs()
        else:
            self.check_steps()


class Site(Installation):
    def __init__(self, node: Node, servers: Servers, work: str) -> None:
        super().__init__(node, servers, work)
        self.worker = node.named('worker')
        self.tag = self.import_tercet(SOURCE, BUILD)

    def import_image(self, name: str, tar: str) -> None:
        for on in NODES:
            self.node.named(on).import_image(name, tar)

    def import_tercet(self, source: str, build: str, suffix: str = '') -> str:
        """Returns the image's tag, which changes with the programs."""
        tar, digest = self.work + '/image.tar', hashlib.sha256()
        with open(tar, 'wb') as archive:
            subprocess.run([source + '/packaging/container/make-rootfs', build], stdout=archive, check=True)
        for name in 'tercet', 'tercet-csi', 'tercet-fuse':
            with open('%s/tools/%s' % (build, name), 'rb') as f:
                digest.update(f.read())
        tag = 'build-' + digest.hexdigest()[:12] + suffix
        self.import_image('tercet:' + tag, tar)
        return tag

    def install(self, tag: str = '', chart: str = CHART, **values: Any) -> None:
        values.setdefault('controller', {'nodeSelector': {'kubernetes.io/hostname': 'node'}})
        self.helm('upgrade', '--install', '--wait', chart=chart, image={'tag': tag or self.tag}, **values)

    def upgrade(self, tag: str, *options: str) -> None:
        """This is the guide's command."""
        self.node.helm('upgrade', 'tercet-csi', CHART, '-n', NAMESPACE, '--reset-then-reuse-values', '--set', 'image.tag=' + tag, *options)

    def wait_upgraded(self, component: str, on: str, tag: str) -> None:
        wait_until('the new %s pod on %s' % (component, on),
                   lambda: is_ready(pod := self.pod(component, on)) and pod['spec']['containers'][0]['image'] == 'tercet:' + tag, 240, 2)

    def uninstall(self) -> None:
        self.node.helm('uninstall', 'tercet-csi', '-n', NAMESPACE, '--ignore-not-found')
        self.kubectl('delete', 'daemonsets,pods', '--all')

    def writer(self, name: str, access: str, on: str = 'worker') -> Writer:
        """A writer with a new claim of its own name."""
        name = unique(name)
        self.claim(name, access=access)
        return Writer(self, name, name, on)

    @functools.cached_property
    def database(self) -> Database:
        with case('PostgreSQL starts on a ReadWriteOnce claim'):
            self.import_image(IMAGE, make_image(self.work))
            return Database(self, unique('postgres'))


def unique(name: str) -> str:
    """The volumes and events of earlier runs may still exist."""
    return '%s-%s' % (name, os.urandom(2).hex())


@contextlib.contextmanager
def neighbors(k: Site) -> Iterator[list[Writer]]:
    """Pods on the worker that write to other volumes, and must see no error."""
    writers = [k.writer('neighbor', access) for access in ('ReadWriteOnce', 'ReadWriteMany')]
    yield writers
    for writer in writers:
        writer.continues()
        writer.finish()


def rolling_restart(k: Site) -> None:
    """The default strategy starts the new pod first, and would wait for it forever. The rollout is then allowed to stop the old one."""
    db = k.database
    to = 'worker' if db.on == 'node' else 'node'
    with case('a rolling restart moves PostgreSQL to %s only after the old server has stopped' % to), k.node.only_on(to):
        db.set_max_unavailable(0)
        k.node.kubectl('rollout', 'restart', 'deployment', db.name)
        k.wait_refused(db.successor(to), IN_USE)
        db.set_max_unavailable(1)
        db.wait_replaced(to)
        db.wait_alone()
        db.check()


def fail_over(k: Site, name: str, fault: Fault, others: list[Writer], idle: bool = False) -> None:
    db = k.database
    with case('%s: PostgreSQL moves, its old pod returns, and other volumes keep working' % name):
        if idle:
            db.stop_writer()
        with fault():
            began = time.monotonic()
            db.wait_replaced('node')
            print('# the replacement had committed 100 rows after %.0f s' % (time.monotonic() - began))
            db.sql('checkpoint')
            errors = db.errors()
        db.wait_alone()
        assert db.errors() == errors, db.errors()
        db.crash()
        db.check()
        for writer in others:
            writer.continues()
    rolling_restart(k)


def partitions(k: Site) -> None:
    with neighbors(k) as others:
        for n in ROUNDS:
            fail_over(k, 'partition %d' % n, k.worker.partitioned, others)


def idle_partition(k: Site) -> None:
    """An idle server notices nothing, and tries to write a shutdown checkpoint when its node returns."""
    fail_over(k, 'partition of an idle server', k.worker.partitioned, [], idle=True)


def freezes(k: Site) -> None:
    with neighbors(k) as others:
        for n in ROUNDS:
            fail_over(k, 'frozen node %d' % n, k.worker.frozen, others)


def mount_pods(k: Site) -> None:
    def restart_daemon_sets() -> None:
        k.kubectl('rollout', 'restart', 'daemonset')
        k.kubectl('rollout', 'status', 'daemonset')

    def restart_servers() -> None:
        for daemon in k.servers.daemons.values():
            daemon.stop()
            daemon.start()
            k.servers.wait_healthy()

    db = k.database
    steps: dict[str, Callable[[], None]] = {'its mount pod is deleted (%d)' % n: lambda: k.replace('mount', on='worker') for n in ROUNDS}
    steps['its mount pod is deleted by force'] = lambda: k.replace('mount', '--force', on='worker')
    steps["the chart's DaemonSets are restarted together"] = restart_daemon_sets
    steps['the Tercet servers are restarted in turn'] = restart_servers
    with neighbors(k):
        errors = db.errors()
        for name, step in steps.items():
            with case('PostgreSQL sees no error while ' + name):
                step()
                db.check()
                assert db.errors() == errors, db.errors()
    with case('the volume still belongs to its node after that'):
        check_exclusive(k, db.name, 'node')


def check_exclusive(k: Site, claim: str, on: str, message: str = IN_USE) -> None:
    second = unique('second')
    k.start(second, claim, on=on)
    k.wait_refused(second, message)
    k.delete(second)


def killed_node(k: Site) -> None:
    db = k.database
    for name, fault in ('every process of the node is killed', k.worker.kill_processes), ('the node loses power', k.worker.boot):
        with case('restarted containers get working volumes after ' + name), k.node.only_on('worker'):
            pods = {unique('restarted'): '', unique('sub-path'): 'sub/path'}
            for pod, path in pods.items():
                k.claim(pod, access='ReadWriteOncePod')
                k.start(pod, pod, on='worker', restart='Always', subPath=path)
            k.wait(*pods)
            for pod in pods:
                k.run(pod, 'echo before | dd of=/data/file conv=fsync')
            fault()
            for pod in pods:
                wait_until('the volume of ' + pod, lambda: k.run(pod, 'touch /data/new; cat /data/file') == 'before\n', 180, 2)
                assert restarts(k.node.get('pod', pod)) > 0
            if db.other_pods():  # On a slow machine, the node was away for long enough to have the pod evicted.
                db.wait_replaced('worker')
                db.wait_alone()
            db.check()
            k.delete(*pods)


def access_modes(k: Site) -> None:
    with case('ReadWriteOnce admits a second pod on the same node, and none on another'):
        writer, second = k.writer('once', 'ReadWriteOnce'), unique('second')
        Writer(k, second, writer.name, 'worker').finish()
        check_exclusive(k, writer.name, 'node')
        writer.continues()
        writer.finish()
    with case('ReadWriteOncePod admits a second pod only after the first has ended'):
        writer, second = k.writer('once-pod', 'ReadWriteOncePod'), unique('second')
        check_exclusive(k, writer.name, 'worker', 'ReadWriteOncePod access mode')  # The kubelet itself refuses this one.
        k.start(second, writer.name, on='node')
        k.wait_refused(second, IN_USE)
        writer.finish()
        k.wait(second)
        k.run(second, 'rm /data/' + writer.name)
        k.delete(second)
    with case('a pod that is never evicted cannot write to its open file after its ReadWriteOncePod volume has moved'):
        writer, second = Writer(k, unique('former'), writer.name, 'worker'), writer.name
        with k.worker.partitioned():
            k.start(second, second, on='node')
            k.wait(second)
            k.run(second, 'echo moved | dd conv=fsync of=/data/' + writer.name)
        k.node.kubectl('wait', '--for=jsonpath={.status.phase}=Failed', '--timeout=180s', 'pod/' + writer.name)
        assert k.run(second, 'cat /data/' + writer.name) == 'moved\n'
        k.delete(second, writer.name)


def fs_group(k: Site) -> None:
    with case('two users on two nodes share files through fsGroup'):
        claim, pods = unique('group'), [unique(on) for on in NODES]
        k.claim(claim, mode='0750')
        for user, (pod, on) in enumerate(zip(pods, NODES), 1000):
            k.start(pod, claim, on=on, security={'runAsUser': user, 'runAsGroup': user, 'fsGroup': 2000})
        k.wait(*pods)
        k.run(pods[0], 'umask 007; mkdir /data/d; echo first >/data/d/file')
        k.run(pods[1], 'echo second >>/data/d/file')
        assert k.run(pods[0], 'cat /data/d/file; stat -c %u:%g:%a /data/d/file').split() == ['first', 'second', '1000:2000:660']
        k.delete(*pods)


def static_volumes(k: Site) -> None:
    with case("static PersistentVolumes reach existing directories within the administrator's limits, and never delete them"):
        top = k.servers.mounts[0].path
        names = {path: unique('static') for path in ('/datasets/a', '/scratch', '/private')}
        write_tree(top, {path[1:] + '/file': path for path in names})
        k.install(staticDirectories=[{'path': '/datasets', 'access': 'ro'}, {'path': '/scratch', 'access': 'rw'}])
        for path, name in names.items():
            k.bind(name, path, MIB, 'ReadOnlyMany' if path == '/datasets/a' else 'ReadWriteMany')
            k.start(name, name, on='worker')
        dataset, scratch, private = names.values()
        k.wait(dataset, scratch)
        assert k.run(dataset, 'cat /data/file') == '/datasets/a'
        k.refused(dataset, 'touch /data/new', 'Read-only file system')
        k.run(scratch, 'echo written >/data/' + scratch)
        assert read('%s/scratch/%s' % (top, scratch)) == 'written\n'
        k.wait_refused(private, 'PermissionDenied')
        k.node.kubectl('delete', 'pod,pvc,pv', *names.values())
        for path in names:
            k.controller().DeleteVolume(volume_id=path)
            assert read(top + path + '/file') == path


def wait_republished(k: Site, writer: Writer) -> None:
    """The kubelet rewrites this file before each NodePublishVolume, so a whole call lies between two changes."""
    uid = k.node.get('pod', writer.name)['metadata']['uid']
    path = k.worker.path('/var/lib/kubelet/pods/%s/volumes/kubernetes.io~csi/%s/vol_data.json' % (uid, writer.name))
    for n in range(2):
        before = os.stat(path).st_mtime_ns
        k.node.kubectl('annotate', '--overwrite', 'pod', writer.name, 'sync=%d' % n)
        wait_until('a repeated publication', lambda: os.stat(path).st_mtime_ns != before, 180, 1)


def upgrade_from(k: Site, commit: str) -> None:
    with case('writers continue through their open files while the chart and the client of %s are upgraded' % VERSIONS[commit]):
        release, chart = os.path.dirname(need_release(commit)), '/run/chart-' + commit
        shutil.copytree('%s/%s' % (release, CHART), k.node.path(chart), dirs_exist_ok=True)
        k.uninstall()
        k.install(k.import_tercet(release, release + '/build'), chart)
        writers = [k.writer('upgraded', 'ReadWriteOnce'), k.writer('upgraded', 'ReadWriteMany', 'node')]
        k.upgrade(k.tag, '--wait', '--timeout=280s')
        assert k.node.get('-n', NAMESPACE, 'deployment/tercet-csi-controller')['spec']['strategy']['type'] == 'RollingUpdate'
        for on in NODES:
            k.wait_upgraded('node', on, k.tag)
        for writer in writers:
            writer.continues()
    with case('a ReadWriteOnce volume that %s published is exclusive afterwards, and its mount pod can be deleted' % VERSIONS[commit]):
        wait_republished(k, writers[0])
        k.replace('mount', on='worker')
        check_exclusive(k, writers[0].name, 'node')
        for writer in writers:
            writer.continues()
            writer.finish()


def upgrade_from_release(k: Site) -> None:
    for commit in FOURTH, PREVIOUS:
        upgrade_from(k, commit)


def upgrade_without_node(k: Site) -> None:
    with case("an upgrade completes on one node while the controller's node is down, and on that one when it returns"):
        tag = k.import_tercet(SOURCE, BUILD, '-next')
        with k.node.only_on('worker'):
            k.install(controller={'tolerations': EVICT_AT_ONCE})
            k.wait_ready('controller', 'worker')
        writers = [k.writer('upgraded', 'ReadWriteOnce', on) for on in NODES]
        with k.worker.partitioned():
            k.wait_ready('controller', 'node')
            k.upgrade(tag)
            for component in 'controller', 'node', 'mount':
                k.wait_upgraded(component, 'node', tag)
            k.writer('meanwhile', 'ReadWriteOnce', 'node').finish()
        for component in 'node', 'mount':
            k.wait_upgraded(component, 'worker', tag)
        for writer in writers:
            writer.continues()
            writer.finish()


GROUPS = {'upgrade': upgrade_from_release, 'modes': access_modes, 'fsgroup': fs_group, 'idle': idle_partition, 'partitions': partitions,
          'freezes': freezes, 'mount-pods': mount_pods, 'killed': killed_node, 'node-down': upgrade_without_node, 'static': static_volumes}


def main() -> None:
    chosen = (os.environ.get('TERCET_CASES') or ','.join(GROUPS)).split(',')
    if not set(chosen) <= set(GROUPS):
        sys.exit('TERCET_CASES must be a list of these, separated by commas: ' + ' '.join(GROUPS))
    with Node(reusable=True) as node, LastingServers(node) as servers, tempfile.TemporaryDirectory(prefix='tercet-failover-') as work:
        with case('two nodes are ready, and neither has a route out'):
            servers.start(format=servers.new).mount()
            if not node.named('worker').running():
                node.named('worker').boot()
            for on in NODES:
                assert all(line.startswith('10.20') for line in node.named(on).run('ip', 'route').splitlines())
            k = Site(node, servers, work)
            if servers.new:
                k.create_secrets()
            node.kubectl('delete', 'deployments,pods', '--all')
            if 'upgrade' not in chosen:
                k.install()
        for name, group in GROUPS.items():
            if name in chosen:
                group(k)
        with case('deleting the pods leaves no mount of a volume'):
            node.kubectl('delete', 'deployments,pods', '--all')
            for on in NODES:
                wait_until('the unmounts on ' + on, lambda: all(path.startswith(MOUNT_POINT) for path in node.named(on).mounts()), 60, 1)


if __name__ == '__main__':
    main()
