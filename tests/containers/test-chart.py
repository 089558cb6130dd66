#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Installs the Helm chart on a real Kubernetes node, and uses its volumes while everything around them is replaced or killed.

Run it with `tools/test-containers chart`.
"""
import contextlib, glob, io, json, os, re, signal, tarfile, tempfile

from cases import SOURCE, case
from chart import CHART, MIB, MOUNT_POINT, NAMESPACE, ROOT, Installation, Servers, Writer, restarts
from cluster import BUILD, read, sh, wait_until, write
from kubernetes_node import Node

VERSION = re.search(r"\bversion: '(.*)'", read(SOURCE + '/meson.build'))[1]


class Site(Installation):
    def __init__(self, node, servers, work):
        super().__init__(node, servers, work)
        self.clients = {}
        self.create_secrets()
        self.import_images()

    def import_images(self):
        """The client of the tag "next" is another file. That of "incompatible" cannot read the takeover state of the others."""
        tar = self.work + '/image.tar'
        sh('%s/packaging/container/make-rootfs %s >%s' % (SOURCE, BUILD, tar))
        with tarfile.open(tar) as t:
            program = t.getmember('./usr/bin/tercet-fuse')
            client = t.extractfile(program).read()
        self.node.import_image('tercet:' + VERSION, tar)
        self.clients[VERSION] = client
        self.clients['next'] = client + b'next'
        self.clients['incompatible'] = client.replace(b'tckeep\n', b'tcelse\n')
        for tag in 'next', 'incompatible':
            with tarfile.open(tar, 'a') as t:
                program.size = len(self.clients[tag])
                t.addfile(program, io.BytesIO(self.clients[tag]))
            self.node.import_image('tercet:' + tag, tar)

    def restarts(self, component):
        return restarts(self.pod(component))

    def processes(self, argument):
        """The IDs, as this process sees them, of the node's tercet-fuse processes whose command line has @argument."""
        found = []
        for pid in self.node.processes():
            with contextlib.suppress(OSError, UnicodeError):
                argv = read('/proc/%s/cmdline' % pid).split('\0')
                if argv[0].endswith('tercet-fuse') and argument in argv:
                    found.append(pid)
        return found

    def kill_mount(self, mount_point, count):
        pids = self.processes(mount_point)
        assert len(pids) == count, pids
        for number in signal.SIGSTOP, signal.SIGKILL:
            for pid in pids:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, number)

    def daemon(self):
        """The process that serves the mount pod's mount, which is the grandchild of a holder."""
        pids = self.processes('/host' + MOUNT_POINT)
        parents = {pid: int(read('/proc/%d/stat' % pid).rpartition(')')[2].split()[1]) for pid in pids}
        [daemon] = [pid for pid in pids if parents.get(parents[pid]) in pids]
        return daemon

    def client_tag(self):
        """The image whose client serves that mount."""
        with open('/proc/%d/exe' % self.daemon(), 'rb') as f:
            running = f.read()
        return next(tag for tag, client in self.clients.items() if client == running)


def check_values(k):
    def render(*args):
        return k.node.attempt('helm', 'template', 'tercet-csi', CHART, *args)

    with case('invalid values are refused'):
        assert 'name the metadata servers' in render().stderr
        for value in ('servers=m1 m2', 'servers=-x', 'root=k8s', 'root=/', 'root=/a/../b', 'root=/a:/b', 'server=m1', 'mount.mode=fuse',
                      'mount.path=/mnt', 'mount.path=/var/lib/tercet', 'mount.resources.limits.memory=1Gi',
                      'storageClass.parameters.mode=999', 'staticDirectories={/datasets}', 'node.maxUnavailable=0'):
            p = render('--set', 'servers=m1', '--set', value)
            assert p.returncode != 0 and re.split('[.=]', value)[0] in p.stderr, (value, p.stderr)
    with case('the API server accepts the chart with its sidecars, and the examples'):
        k.node.helm('lint', '--strict', CHART, '--set', 'servers=m1')
        text = render('--set', 'servers=m1', '--set', 'keys.nodeSecret=', '--set-json', 'storageClass.parameters={"uid": 1000000}').stdout
        assert 'uid: "1000000"' in text and 'csi-provisioner' in text and 'csi-resizer' in text and 'csi-snapshotter' not in text
        assert 'csi-snapshotter' in render('--set', 'servers=m1', '--api-versions=snapshot.storage.k8s.io/v1').stdout
        examples = ['-fpackaging/helm/examples/%s.yaml' % name for name in ('claim', 'pods', 'restore', 'clone')]
        k.node.kubectl('apply', '--dry-run=server', '--validate=strict', '-f', '-', *examples, input=text)
    with case('the API server accepts the values for replicas, priority, affinity, annotations, metrics and SELinux'):
        term = {'matchExpressions': [{'key': 'storage', 'operator': 'Exists'}]}
        pods = {'priorityClassName': '', 'podAnnotations': {'team': 'storage'},
                'affinity': {'nodeAffinity': {'requiredDuringSchedulingIgnoredDuringExecution': {'nodeSelectorTerms': [term]}}}}
        text = render('--set-json', 'node=%s,controller=%s' % (json.dumps(pods), json.dumps({**pods, 'replicas': 2})),
                      '--set', 'servers=m1,sidecars.resizer.metricsPort=9811,sidecars.seLinuxOptions.type=spc_t').stdout
        counts = {'replicas: 2': 1, '-critical': 0, 'nodeAffinity': 3, '"team"': 3, '--http-endpoint=:9811': 1, 'spc_t': 2}
        assert {word: text.count(word) for word in counts} == counts, text
        k.node.kubectl('apply', '--dry-run=server', '--validate=strict', '-f', '-', input=text)


def check_volumes(k):
    with case('two pods share a volume'):
        k.claim('shared', 1024 * MIB)
        small = k.claim('small', 8 * MIB)
        k.claim('private', 64 * MIB, uid='1000', gid='1000', mode='0750')
        k.start('one', 'shared')
        k.start('two', 'shared')
        k.start('small', 'small')
        k.start('read-only-mount', 'shared', readOnly=True)
        k.start('read-only-claim', 'shared', source={'readOnly': True})
        k.start('sub-path', 'shared', subPath='sub/path')
        k.start('owner', 'private', security={'runAsUser': 1000, 'runAsGroup': 1000})
        k.start('other-user', 'private', security={'runAsUser': 1001, 'runAsGroup': 1001})
        k.start('any-user', 'shared', security={'runAsUser': 1001, 'runAsGroup': 1001})
        k.node.wait_ready('pod', '--all')
        k.run('one', 'echo first >/data/file')
        k.run('two', 'echo second >>/data/file')
        assert k.run('one', 'cat /data/file') == 'first\nsecond\n'
    with case('a pod cannot exceed the size of its volume until that is expanded'):
        fill = 'dd if=/dev/urandom of=/data/big bs=1M count=12 conv=fsync'
        assert k.run('small', 'df -k /data').split()[-5] == '8192'
        k.refused('small', fill, 'quota exceeded')
        k.controller().ControllerExpandVolume(volume_id=small, capacity_range={'required_bytes': 64 * MIB})
        wait_until('the new size', lambda: k.run('small', 'df -k /data').split()[-5] == '65536', 60, 0.5)
        k.run('small', fill)
    with case('a pod reaches neither other volumes nor snapshots'):
        k.controller().CreateSnapshot(name='snapshot', source_volume_id=small)
        assert k.run('small', 'ls -A /data') == 'big\n' and k.run('small', 'ls /data/..') == k.run('small', 'ls /')
        k.refused('small', 'ls /data/.snapshots', 'No such file')
        k.refused('small', 'mknod /data/null c 1 3; echo >/data/null', 'Permission denied')
    with case('read-only mounts and claims'):
        for pod in 'read-only-mount', 'read-only-claim':
            assert k.run(pod, 'cat /data/file') == 'first\nsecond\n'
            k.refused(pod, 'touch /data/new', 'Read-only file system')
    with case('subPath'):
        assert k.run('sub-path', 'echo below >/data/file; ls -A /data') == 'file\n'
        assert k.run('one', 'cat /data/sub/path/file') == 'below\n'
    with case('pods that do not run as root'):
        assert k.run('owner', 'touch /data/own; stat -c %u:%g:%a /data /data/own').split() == ['1000:1000:750', '1000:1000:644']
        k.refused('other-user', 'ls /data', 'Permission denied')
        k.run('any-user', 'touch /data/by-any-user')
    with case('deleting pods removes their mounts and keeps the data'):
        k.delete('--all')
        assert k.node.mounts() == [MOUNT_POINT], k.node.mounts()
        k.start('one', 'shared')
        k.wait('one')
        assert k.run('one', 'cat /data/file') == 'first\nsecond\n'
        k.delete('one')


def check_writer(k):
    with case('a writer continues while the driver is replaced'):
        writer = Writer(k, 'writer')
        k.replace('node')
        writer.continues()
    with case('a writer continues while the chart and the client are upgraded'):
        assert k.client_tag() == VERSION
        k.node.helm('package', CHART, '--version=99.0.0', '--app-version=next', '--destination=/run')
        k.helm('upgrade', '--wait', chart='/run/tercet-csi-99.0.0.tgz')
        k.kubectl('rollout', 'status', 'daemonset')
        assert k.client_tag() == 'next'
        writer.continues()
    with case('a writer continues while the kubelet restarts, and the driver registers again'):
        k.node.restart_kubelet()
        k.start('later', 'private')
        k.wait('later')
        k.delete('later')
        writer.continues()
    with case('a writer continues while each server is killed in turn'):
        for daemon in k.servers.daemons.values():
            daemon.kill()
            writer.continues()
            daemon.start()
            k.servers.wait_healthy()
    with case('the controller recovers from the death of its mount'):
        k.kill_mount('/mnt', 2)
        wait_until('a restart', lambda: k.restarts('controller') == 1, 120, 1)
        k.wait_ready('controller')
        k.claim('afterwards', MIB)
    with case('a writer continues while the FUSE daemon crashes, and its successor has the same version'):
        os.kill(k.daemon(), signal.SIGKILL)
        writer.continues()
        assert k.client_tag() == 'next'
    with case('a writer continues while the chart is uninstalled and installed again'):
        k.node.helm('uninstall', 'tercet-csi', '-n', NAMESPACE)
        wait_until('the end of the driver', lambda: not k.pods('node') and not k.pods('controller'), 120, 1)
        writer.continues()
        k.helm('install', '--wait', '--set', 'image.tag=next,mount.imageTag=' + VERSION)
        writer.continues()
    with case('a client that cannot take over is reported, and the old one continues'):
        k.helm('upgrade', '--set', 'image.tag=incompatible')
        wait_until('the refusal', lambda: 'failed its dry run' in json.dumps(k.pods('mount')), 120, 1)
        assert k.client_tag() == 'next'
        writer.continues()
    with case('every synced write is in the file'):
        writer.finish()
    with case('unmounting the drained node completes that upgrade'):
        k.node.run('umount', '--force', '--lazy', MOUNT_POINT)
        k.kubectl('delete', 'pods', '-l', 'app.kubernetes.io/component in (mount, node)')
        k.kubectl('rollout', 'status', 'daemonset')
        k.wait_ready('node')
        assert k.client_tag() == 'incompatible' and k.node.mounts() == [MOUNT_POINT]


def check_dead_mount(k):
    with case('a restarted mount pod replaces a dead mount'):
        k.start('before', 'shared')
        k.wait('before')
        before = k.restarts('mount')
        k.kill_mount('/host' + MOUNT_POINT, 4)
        wait_until('a restart', lambda: k.restarts('mount') == before + 1, 120, 1)
        k.start('after', 'shared')
        k.wait('after')
        assert k.run('after', 'cat /data/file') == 'first\nsecond\n'
        k.refused('before', 'cat /data/file', 'not connected')
        k.delete('before', 'after')
        assert k.node.mounts() == [MOUNT_POINT], k.node.mounts()


def check_static(k):
    top = k.servers.mounts[0].path
    with case('the example gives a pod an existing directory, which outlasts its mount pod and its volume'):
        os.mkdir(top + '/datasets')
        write(top + '/datasets/file', 'existing')
        k.helm('upgrade', '--wait', image={'tag': k.client_tag()}, staticDirectories=[{'path': '/datasets', 'access': 'ro'}])
        k.node.kubectl('apply', '-fpackaging/helm/examples/static.yaml')
        k.start('static', 'datasets', security={'fsGroup': 2000})
        k.wait('static')
        k.replace('static-mount')
        assert k.run('static', 'cat /data/file') == 'existing'
        k.refused('static', 'touch /data/new', 'Read-only')
        k.delete('static')
        k.node.kubectl('delete', '-fpackaging/helm/examples/static.yaml')
        assert read(top + '/datasets/file') == 'existing' and os.stat(top + '/datasets').st_gid == 0


def check_group(k):
    with case('pods of different users share files through their fsGroup'):
        k.claim('group', 64 * MIB, mode='0700')
        for user in 1001, 1002:
            k.start('user%d' % user, 'group', security={'runAsUser': user, 'runAsGroup': user, 'fsGroup': 2000})
        k.wait('user1001', 'user1002')
        k.run('user1001', 'umask 007; echo shared >/data/file')
        assert k.run('user1002', 'cat /data/file') == 'shared\n'
        k.delete('user1001', 'user1002')


def check_host_mode(k):
    """The node has no package of Tercet, so its client runs in a chroot of the image that shares the parent of the mount point."""
    host = '/var/lib/tercet-host'
    with case('with the root unmounted, a pod does not start and nothing is written locally'):
        k.helm('upgrade', '--wait', '--set', 'mount.mode=host')
        k.kubectl('delete', 'daemonset', 'tercet-csi-mount', 'tercet-csi-static-mount', '--cascade=foreground')
        assert k.node.mounts() == []
        k.start('early', 'shared', 'touch /data/early; exec sleep 9999')
        k.wait_event('FailedMount', 'early', 'Tercet mount')
        assert k.node.get('pod', 'early')['status']['phase'] == 'Pending'
        assert os.listdir(k.node.path(MOUNT_POINT)) == []
        assert not glob.glob(k.node.path('/var/lib/kubelet/pods/*/volumes/kubernetes.io~csi/*/mount/*'))
    with case('in host mode, that pod starts once the node has mounted the root'):
        sh('mkdir {0} && tar -x -C {0} -f {1}/image.tar'.format(k.node.path(host), k.work))
        write(k.node.path(host + '/etc/tercet/key'), k.node_key)
        os.chmod(k.node.path(host + '/etc/tercet/key'), 0o600)
        for directory in '/dev', '/proc', os.path.dirname(MOUNT_POINT):
            k.node.run('mount', '--mkdir', '--bind', directory, host + directory)
        k.node.run('chroot', host, 'tercet-fuse', '%s:%s' % (','.join(k.servers.addresses()), ROOT), MOUNT_POINT, '--background',
                   '--options=snapdir=none,containers=restricted')
        k.wait('early')
        assert k.run('early', 'cat /data/file') == 'first\nsecond\n'
    with case('in host mode, a writer continues while the driver is replaced and the client is upgraded'):
        writer = Writer(k, 'host-writer')
        k.replace('node')
        writer.continues()
        before = k.processes(MOUNT_POINT)
        k.node.run('chroot', host, 'tercet', 'mount', '--upgrade', MOUNT_POINT)
        assert k.processes(MOUNT_POINT) != before
        writer.continues()
        writer.finish()


def main():
    with Node() as node, Servers(node) as servers, tempfile.TemporaryDirectory(prefix='tercet-chart-') as work:
        servers.start().mount()
        k = Site(node, servers, work)
        check_values(k)
        with case('the chart installs, creates its root and starts each pod once'):
            k.helm('install', '--wait')
            assert [k.restarts(component) for component in ('controller', 'node', 'mount')] == [0, 0, 0]
            assert os.stat(servers.mounts[0].path + ROOT).st_mode & 0o777 == 0o700
        check_volumes(k)
        check_writer(k)
        check_dead_mount(k)
        check_group(k)
        check_static(k)
        check_host_mode(k)


if __name__ == '__main__':
    main()
