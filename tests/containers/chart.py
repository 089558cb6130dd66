# SPDX-License-Identifier: Apache-2.0
"""What the tests of the Helm chart share: the Tercet servers, the chart's installation, and pods that use its volumes.

The servers are ordinary processes in the first node's network namespace. No package provides the sidecars, so this module does the
provisioner's work: it calls the controller, and creates the PersistentVolumes.
"""
import contextlib, glob, json, os, re
from typing import Any

from cluster import Cluster, read, wait_until
from csi import Client, capability
from kubernetes_node import ADDRESS, BUSYBOX, Node

Object = dict[str, Any]
CHART = 'packaging/helm/tercet-csi'
NAMESPACE = 'tercet-csi'
ROOT = '''/a b/it's "$(SERVERS)" $$ `false`; #{{x}}'''  # This must stay text for Helm, YAML, the kubelet and the shell.
MOUNT_POINT = '/var/lib/tercet-csi/root'
MIB = 1 << 20
EVICT_AT_ONCE = [{'key': 'node.kubernetes.io/unreachable', 'effect': 'NoExecute', 'tolerationSeconds': 1}]
CSI_MODES = {'ReadWriteMany': 'MULTI_NODE_MULTI_WRITER', 'ReadWriteOnce': 'SINGLE_NODE_MULTI_WRITER',
             'ReadWriteOncePod': 'SINGLE_NODE_SINGLE_WRITER'}
# Appends the numbers from 1 through a single open file, and calls fsync on it after each. Any error ends the pod.
WRITER = '''exec 3>/data/$HOSTNAME; n=0
until [ -e /tmp/stop ]; do
    n=$((n + 1)); echo $n | dd conv=fsync status=none >&3; echo $n >/tmp/new; mv /tmp/new /tmp/count; sleep 0.2
done
exec 3>&-; touch /tmp/stopped; exec sleep 9999'''


def resource(kind: str, name: str, **spec: Any) -> Object:
    return {'apiVersion': 'v1', 'kind': kind, 'metadata': {'name': name}, 'spec': spec}


def shell(script: str) -> list[str]:
    """A container's command, in which the kubelet expands nothing."""
    return ['sh', '-ec', script.replace('$', '$$')]


def is_ready(pod: Object) -> bool:
    return any(c['type'] == 'Ready' and c['status'] == 'True' for c in pod['status'].get('conditions', []))


def restarts(pod: Object) -> int:
    return sum(c['restartCount'] for c in pod['status']['containerStatuses'])


class Servers(Cluster):
    def __init__(self, node: Node, **options: Any) -> None:
        self.node = node
        super().__init__(cluster_conf='pg_count=64', **options)

    def endpoint(self, name: str, port: int) -> str:
        return 'tcp://%s:%d' % (ADDRESS, port)

    def within(self, name: str) -> list[str]:
        return ['nsenter', '--net=/proc/%d/ns/net' % self.node.init()]

    def addresses(self) -> list[str]:
        return re.findall(r'\[meta\.\d\]\nendpoint=tcp://(.*)', read(self.conf))

    def new_key(self, *args: str) -> str:
        return re.findall(r'^tercet-client .*\n', self.tercet('key', 'add', *args).stdout, re.M)[0]


class Installation:
    def __init__(self, node: Node, servers: Servers, work: str) -> None:
        self.node, self.servers, self.work = node, servers, work

    def create_secrets(self) -> None:
        self.node_key = self.servers.new_key('nodes')
        self.node.kubectl('create', 'namespace', NAMESPACE)
        for name, key in ('controller', self.servers.new_key('controller', '--admin')), ('node', self.node_key):
            self.kubectl('create', 'secret', 'generic', 'tercet-csi-' + name, '--from-file=key=/dev/stdin', input=key)

    def kubectl(self, *args: str, **options: Any) -> str:
        return self.node.kubectl('-n', NAMESPACE, *args, **options)

    def helm(self, verb: str, *args: str, chart: str = CHART, **values: Any) -> str:
        values.update(servers=self.servers.addresses(), root=ROOT,
                      sidecars={name: {'enabled': False} for name in ('provisioner', 'resizer', 'snapshotter')})
        return self.node.helm(verb, 'tercet-csi', chart, '-n', NAMESPACE, '--timeout=280s', '-f', '-', *args, input=json.dumps(values))

    def pods(self, component: str) -> list[Object]:
        return self.node.get('pods', '-n', NAMESPACE, '-l', 'app.kubernetes.io/component=' + component)['items']

    def pod(self, component: str, on: str = '') -> Object:
        """The only pod of the component, or its only one on a node, that is not terminating."""
        [pod] = [p for p in self.pods(component) if on in ('', p['spec'].get('nodeName')) and 'deletionTimestamp' not in p['metadata']]
        return pod

    def wait_ready(self, component: str, on: str = '') -> None:
        wait_until('the %s pod' % component, lambda: is_ready(self.pod(component, on)), 300, 1)

    def replace(self, component: str, *options: str, on: str = '') -> None:
        self.kubectl('delete', 'pod', self.pod(component, on)['metadata']['name'], *options)
        self.wait_ready(component, on)

    def controller(self) -> Client:
        link = self.work + '/socket'  # The real path is too long for a socket address.
        with contextlib.suppress(FileNotFoundError):
            os.unlink(link)
        pod = wait_until('a single controller', lambda: self.pod('controller'), 120, 1)
        directory = '/var/lib/kubelet/pods/%s/volumes/kubernetes.io~empty-dir/socket' % pod['metadata']['uid']
        os.symlink(self.node.named(pod['spec']['nodeName']).path(directory), link)
        return Client(link + '/csi.sock')

    def claim(self, name: str, size: int = 1024 * MIB, access: str = 'ReadWriteMany', **parameters: str) -> str:
        volume = self.controller().CreateVolume(name=name, capacity_range={'required_bytes': size}, parameters=parameters,
                                                volume_capabilities=[capability(CSI_MODES[access])]).volume
        self.bind(name, volume.volume_id, size, access, **volume.volume_context)
        return volume.volume_id

    def bind(self, name: str, handle: str, size: int, access: str, /, **attributes: str) -> None:
        """Creates a PersistentVolume and its claim."""
        common = {'accessModes': [access], 'storageClassName': 'tercet'}
        source = {'driver': 'csi.tercet', 'volumeHandle': handle, 'volumeAttributes': attributes}
        self.node.apply(resource('PersistentVolume', name, capacity={'storage': size}, csi=source, **common),
                        resource('PersistentVolumeClaim', name, volumeName=name, resources={'requests': {'storage': size}}, **common))

    def start(self, name: str, claim: str, script: str = 'exec sleep 9999', security: Object | None = None, source: Object | None = None,
              on: str = 'node', restart: str = 'Never', **mount: Any) -> None:
        """The pod bypasses the scheduler, and stays on its node if that fails."""
        container = {'name': 'main', 'image': BUSYBOX, 'command': shell(script),
                     'volumeMounts': [{'name': 'data', 'mountPath': '/data', **mount}]}
        self.node.apply(resource('Pod', name, containers=[container], restartPolicy=restart, terminationGracePeriodSeconds=1,
                                 securityContext=security or {}, nodeName=on, tolerations=[{'operator': 'Exists'}],
                                 volumes=[{'name': 'data', 'persistentVolumeClaim': {'claimName': claim, **(source or {})}}]))

    def wait(self, *names: str) -> None:
        self.node.wait_ready(*('pod/' + name for name in names))

    def run(self, pod: str, script: str) -> str:
        return self.node.kubectl('exec', pod, '--', 'sh', '-ec', script)

    def refused(self, pod: str, script: str, message: str) -> None:
        p = self.node.attempt('kubectl', 'exec', pod, '--', 'sh', '-ec', script)
        assert p.returncode != 0 and message in p.stderr, (script, p)

    def delete(self, *pods: str) -> None:
        self.node.kubectl('delete', 'pod', *pods)

    def has_event(self, reason: str, pod: str, text: str) -> bool:
        selector = '--field-selector=reason=%s,involvedObject.name=%s' % (reason, pod)
        return any(text in e['message'] for e in self.node.get('events', '-A', selector)['items'])

    def wait_event(self, reason: str, pod: str, text: str = '') -> None:
        wait_until('%s for %s' % (reason, pod), lambda: self.has_event(reason, pod, text), 180, 1)

    def wait_refused(self, pod: str, text: str) -> None:
        """Waits until the driver has refused the pod its volume."""
        def refused() -> bool:
            found = self.has_event('FailedMount', pod, text)
            assert self.node.get('pod', pod)['status']['phase'] == 'Pending', pod + ' has started'
            return found
        wait_until('the refusal of ' + pod, refused, 180, 1)


class Writer:
    def __init__(self, k: Installation, name: str, claim: str = 'shared', on: str = 'node') -> None:
        self.k, self.name = k, name
        k.start(name, claim, WRITER, on=on)
        k.wait(name)
        wait_until('the first write', self.count, 120, 0.5)

    def count(self) -> int:
        p = self.k.node.attempt('kubectl', 'exec', self.name, '--', 'cat', '/tmp/count')
        assert 'completed pod' not in p.stderr, '%s has failed: %s' % (self.name, self.k.node.kubectl('logs', self.name))
        return int(p.stdout)

    def continues(self) -> None:
        """The second write from now must have begun after whatever the test has just done."""
        before = wait_until('the writer', self.count, 120, 0.5)
        wait_until('further writes', lambda: self.count() >= before + 2, 120, 0.5)

    def finish(self) -> None:
        """Compares the file through another mount."""
        self.k.run(self.name, 'touch /tmp/stop; until [ -e /tmp/stopped ]; do sleep 0.1; done')
        [path] = glob.glob('%s/volumes/*/data/%s' % (glob.escape(self.k.servers.mounts[0].path + ROOT), self.name))
        assert read(path) == ''.join('%d\n' % n for n in range(1, self.count() + 1))
        self.k.delete(self.name)
