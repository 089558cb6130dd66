#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Tests packaging/kubernetes on a real kubelet: the guide's recipe, evictions, a rolling update, and upgrades from release 0.2.0.

There is only one node, so the anti-affinity is removed, and the servers are told that the pods with the same ordinal share a machine.
"""
import json, os, re, shutil, subprocess, tempfile, textwrap

from cases import SOURCE, case
from cluster import BUILD, read, sh, wait_until, write
from kubernetes_node import TIMEOUT, Node
from released import THIRD, need_release

WORK = '/var/lib/tercet-manifests'
SERVERS = ['tercet-%s-%d' % (kind, i) for kind in ('storage', 'meta') for i in range(3)]
ONE_NODE = {'apiVersion': 'apps/v1', 'kind': 'StatefulSet', 'metadata': {'name': 'any'}, 'spec': {'template': {'spec': {
    'affinity': None, 'containers': [{'name': 'tercet', 'env': [
        {'name': 'TERCET_MACHINE', 'valueFrom': {'fieldRef': {'fieldPath': "metadata.labels['apps.kubernetes.io/pod-index']"}}}]}]}}}}
CLIENT = '''tercet-fuse -o key=/keys/key "$0:/" /mnt &
until /busybox grep -q fuse.tercet /proc/mounts; do sleep 0.2; done
[ "$1" = write ] || exec sleep infinity
for ((i = 1;; i++)); do
    echo $i | /busybox dd of=/mnt/$HOSTNAME-$i conv=fsync status=none && echo "synced $i $EPOCHREALTIME" || echo "failed $i"
    sleep 0.2
done'''


class Installation:
    def __init__(self, node, namespace, level):
        self.node, self.namespace, self.directory = node, namespace, '%s/%s' % (WORK, namespace)
        node.apply({'apiVersion': 'v1', 'kind': 'Namespace', 'metadata': {
            'name': namespace, 'labels': {'pod-security.kubernetes.io/enforce': level}}})

    def kubectl(self, *args, **options):
        return self.node.kubectl('-n', self.namespace, *args, **options)

    def get(self, *args):
        return self.node.get('-n', self.namespace, *args)

    def check_out(self, source, tag, chown=False):
        """Copies the manifests of the tree @source, with the edits that the guide asks for and those for one node."""
        top = self.node.path(self.directory)
        shutil.rmtree(top + '/base', ignore_errors=True)
        shutil.copytree(source + '/packaging/kubernetes', top + '/base')
        text = re.sub(r'newTag: "[^"]*"', 'newTag: "%s"' % tag, read(top + '/base/kustomization.yaml'))
        write(top + '/base/kustomization.yaml', text.replace('# patches:', 'patches:') if chown else text)
        os.makedirs(top + '/packaging/kubernetes', exist_ok=True)
        write(top + '/packaging/kubernetes/kustomization.yaml', json.dumps(
            {'resources': ['../../base'], 'patches': [{'patch': json.dumps(ONE_NODE), 'target': {'kind': 'StatefulSet'}}]}))

    def shell(self, commands):
        """Runs @commands as an administrator would, who has the command tercet and has selected the namespace."""
        setup = '''cd {0}; umask 022
                   kubectl() {{ command kubectl -n {1} "$@"; }}
                   tercet() {{ {2}/lib*/ld-linux*.so* --library-path "$(echo {2}/lib/*-linux-*)" {2}/bin/tercet "$@"; }}
                   '''.format(self.directory, self.namespace, WORK + '/image')
        return self.node.run('bash', '-ec', setup + commands, input='a long password\n', timeout=3 * TIMEOUT)

    def follow_recipe(self):
        section = read(SOURCE + '/docs/guide/recipes.md').split('## Servers in Kubernetes')[1].split('\n## ')[0]
        for block in re.findall(r'```sh\n(.*?)```', section, re.S):
            self.shell(textwrap.dedent(block))

    def apply_again(self):
        self.shell('kubectl delete job tercet-format --ignore-not-found; kubectl apply -k packaging/kubernetes')

    def await_rollout(self, tag):
        """Afterwards, every pod must run that image, and none may have been restarted."""
        for name in ('statefulset/tercet-meta', 'statefulset/tercet-storage', 'deployment/tercet-gateway'):
            self.kubectl('rollout', 'status', name, timeout=2 * TIMEOUT)
        wait_until('the Job', lambda: all(job['status'].get('succeeded') for job in self.get('jobs')['items']), TIMEOUT, 1)
        for pod in self.get('pods', '-l', 'app')['items']:
            if 'deletionTimestamp' not in pod['metadata']:
                assert pod['spec']['containers'][0]['image'] == 'tercet:' + tag, pod['spec']
                assert pod['status']['containerStatuses'][0]['restartCount'] == 0, pod['status']

    def tercet(self, pod, *args):
        return self.node.attempt('kubectl', '-n', self.namespace, 'exec', pod, '--', 'tercet', *args)

    def replace(self, *pods):
        """The wait of `kubectl delete` can miss the deletion of a pod whose StatefulSet reuses the name at once."""
        def uids():
            return {pod['metadata']['uid'] for pod in self.get('pods')['items'] if pod['metadata']['name'] in pods}
        old = uids()
        self.kubectl('delete', 'pod', '--wait=false', *pods)
        wait_until('the end of the old pods', lambda: not old & uids(), TIMEOUT, 1)

    def evict(self, pod, dry_run=False):
        """Returns whether the budget allows it."""
        eviction = {'apiVersion': 'policy/v1', 'kind': 'Eviction', 'metadata': {'name': pod},
                    'deleteOptions': {'dryRun': ['All'] if dry_run else []}}
        p = self.node.attempt('kubectl', 'create', '--raw', '/api/v1/namespaces/%s/pods/%s/eviction' % (self.namespace, pod), '-f', '-',
                              input=json.dumps(eviction))
        assert p.returncode == 0 or 'disruption budget' in p.stderr, p.stderr
        return p.returncode == 0

    def client(self, namespace, name, task, tag='new', host='tercet-meta-{i}.{namespace}.svc'):
        key = self.kubectl('exec', 'tercet-meta-0', '--', 'tercet', 'key', 'add', name)
        return Client(self.node, namespace, name, task, tag, key, ','.join(host.format(i=i, namespace=self.namespace) for i in range(3)))

    def delete(self):
        self.node.kubectl('delete', 'namespace', self.namespace, '--wait=false')


class Client:
    """A pod with a mount. With the task "write", it keeps creating and syncing small files."""

    def __init__(self, node, namespace, name, task, tag, key, servers):
        self.node, self.namespace, self.name = node, namespace, name
        metadata = {'name': name, 'namespace': namespace}
        mounts = [{'name': 'key', 'mountPath': '/keys'}, {'name': 'busybox', 'mountPath': '/busybox'}]
        node.apply({'apiVersion': 'v1', 'kind': 'Secret', 'metadata': metadata, 'stringData': {'key': key}},
                   {'apiVersion': 'v1', 'kind': 'Pod', 'metadata': metadata, 'spec': {
                       'restartPolicy': 'Never', 'terminationGracePeriodSeconds': 1,
                       'containers': [{'name': 'client', 'image': 'tercet:' + tag, 'command': ['bash', '-c', CLIENT, servers, task],
                                       'securityContext': {'privileged': True}, 'volumeMounts': mounts}],
                       'volumes': [{'name': 'key', 'secret': {'secretName': name, 'defaultMode': 0o400}},
                                   {'name': 'busybox', 'hostPath': {'path': '/usr/bin/busybox'}}]}})
        self.kubectl('wait', '--for=condition=Ready', '--timeout=%ds' % TIMEOUT, 'pod/' + name)  # `exec` works earlier than `logs`.
        wait_until('the mount', lambda: 'fuse.tercet' in self.kubectl('exec', name, '--', '/busybox', 'cat', '/proc/mounts'), TIMEOUT, 1)
        self.reported = 0

    def kubectl(self, *args):
        return self.node.kubectl('-n', self.namespace, *args)

    def times(self):
        log = self.kubectl('logs', self.name)
        assert not re.search(r'^failed', log, re.M), log[-3000:]
        return [float(time) for time in re.findall(r'^synced \d+ (\S+)$', log, re.M)]

    def check_progress(self):
        """Waits for further writes, and prints the longest pause since the previous call. Returns the number of files."""
        before = len(self.times())
        wait_until('further writes', lambda: len(self.times()) > before + 3, TIMEOUT, 1)
        times = self.times()
        recent = times[max(self.reported - 1, 0):]
        print('# %d synced writes, at most %.1f s apart' % (len(recent), max(b - a for a, b in zip(recent, recent[1:]))), flush=True)
        self.reported = len(times)
        return len(times)

    def check_files(self, writer, count):
        script = 'for ((i = 1; i <= %d; i++)); do read -r text </mnt/%s-$i; echo "$text"; done' % (count, writer.name)
        assert self.kubectl('exec', self.name, '--', 'bash', '-ec', script).split() == [str(i + 1) for i in range(count)]

    def delete(self):
        self.kubectl('delete', 'pod', self.name)


def daemon_of(pod):
    _, kind, ordinal = pod.split('-')
    return '%s.%d' % (kind, int(ordinal) + 1)


def evict_in_turn(site):
    """Evicts each pod as soon as its budget allows. By then, the cluster must be able to spare it."""
    for pod in SERVERS:
        wait_until('the budget of ' + pod, lambda: site.evict(pod, dry_run=True), TIMEOUT, 0.2)
        p = site.tercet('deployment/tercet-gateway', 'ok-to-stop', '--key=/etc/tercet/gateway.key', daemon_of(pod))
        assert p.returncode == 0, (pod, p.stdout, p.stderr)
        wait_until('the eviction of ' + pod, lambda: site.evict(pod), TIMEOUT, 0.2)


def stalled_server(site):
    """The port of a stalled storage node stays open. Only the two pods of its machine may be evicted, one right after the other."""
    pid = site.node.run('pgrep', '-f', '^tercet-storage --id=2').strip()
    site.node.run('kill', '-STOP', pid)
    wait_until('both budgets to close', lambda: all(b['status']['currentHealthy'] == 2 for b in site.get('pdb')['items']), TIMEOUT, 0.5)
    assert 'do not stop any other machine' in site.tercet('tercet-meta-0', 'status').stdout
    assert not any(site.evict(pod, dry_run=True) for pod in SERVERS if not pod.endswith('-1'))
    for pod in ('tercet-meta-1', 'tercet-storage-1'):
        wait_until('the eviction of ' + pod, lambda: site.evict(pod), TIMEOUT, 0.5)


def await_budgets(site):
    wait_until('both budgets to open', lambda: all(b['status']['disruptionsAllowed'] for b in site.get('pdb')['items']), TIMEOUT, 1)


def installation(node):
    site = Installation(node, 'store', 'restricted')
    with case('the recipe installs a cluster in a restricted namespace'):
        node.provide_volumes(6)
        site.check_out(SOURCE, 'new')
        site.follow_recipe()
        site.await_rollout('new')
        assert site.shell('stat -c %a key gateway.key').split() == ['600', '600']
    with case('a pod in another namespace writes and syncs'):
        writer = site.client('default', 'writer', 'write')
        writer.check_progress()
    with case('evictions wait until the cluster can spare the pod'):
        evict_in_turn(site)
        await_budgets(site)
        site.await_rollout('new')
        writer.check_progress()
    with case('a stalled server closes both budgets, except for its own machine'):
        stalled_server(site)
        await_budgets(site)
        writer.check_progress()
    with case('without a quorum nothing may be evicted, and the cluster recovers when all pods start at once'):
        site.kubectl('scale', 'statefulset/tercet-meta', '--replicas=1')
        wait_until('no pod to be ready', lambda: not any(b['status']['currentHealthy'] for b in site.get('pdb')['items']), TIMEOUT, 1)
        assert not any(site.evict(pod, dry_run=True) for pod in SERVERS[:4])
        site.replace(*SERVERS[:4])
        site.kubectl('scale', 'statefulset/tercet-meta', '--replicas=3')
        site.await_rollout('new')
        writer.check_progress()
    with case('a rolling update restarts no container, and every synced file is readable'):
        site.check_out(SOURCE, 'next')
        site.apply_again()
        site.await_rollout('next')
        reader = site.client('default', 'reader', 'read')
        reader.check_files(writer, writer.check_progress())
    reader.delete()
    writer.delete()
    site.delete()


def provide_host_paths(node, namespace):
    node.apply(*({'apiVersion': 'v1', 'kind': 'PersistentVolume', 'metadata': {'name': pod}, 'spec': {
        'accessModes': ['ReadWriteOnce'], 'capacity': {'storage': '1Ti'}, 'claimRef': {'namespace': namespace, 'name': 'data-' + pod},
        'hostPath': {'path': '%s/volumes/%s' % (WORK, pod), 'type': 'DirectoryOrCreate'}}} for pod in SERVERS))


def upgrade(node, previous, host_paths):
    site = Installation(node, 'host-paths' if host_paths else 'local-volumes', 'privileged')
    with case('an installation of release 0.2.0 on %s is upgraded under load' % site.namespace.replace('-', ' ')):
        if host_paths:
            provide_host_paths(node, site.namespace)
        else:
            node.provide_volumes(12)
        site.check_out(previous, 'previous')
        site.shell('''tercet key new --key=key; kubectl create secret generic tercet-key --from-file=key
                      tercet gateway user anna --role=admin --users=gateway.users
                      kubectl create secret generic tercet-gateway --from-file=gateway.users
                      kubectl apply -k packaging/kubernetes; kubectl wait --for=condition=complete --timeout=10m job/tercet-format
                      kubectl exec tercet-meta-0 -- tercet key add gateway --admin >gateway.key
                      kubectl create secret generic tercet-gateway-key --from-file=gateway.key''')
        writer = site.client(site.namespace, 'writer', 'write', 'previous', 'tercet-meta-{i}.tercet-meta')
        wait_until('a healthy cluster', lambda: site.tercet('tercet-meta-0', 'status').returncode == 0, TIMEOUT, 1)
        writer.check_progress()

        site.check_out(SOURCE, 'new', chown=host_paths)
        site.apply_again()
        site.await_rollout('new')
        reader = site.client('default', site.namespace, 'read')
        reader.check_files(writer, writer.check_progress())
        for member in json.loads(site.tercet('tercet-meta-0', 'status', '--json').stdout)['members']:
            assert all('.%s.svc:' % site.namespace in server['endpoint'] for server in member['status']['group']), member
    reader.delete()
    site.delete()


def prepare(node, previous):
    node.import_tercet('tercet:new', 'tercet:next')
    sh('mkdir -p {0} && {1}/packaging/container/make-rootfs {2} | tar -x -C {0}'.format(node.path(WORK + '/image'), SOURCE, BUILD))
    with tempfile.NamedTemporaryFile() as tar:
        subprocess.run([previous + '/packaging/container/make-rootfs', previous + '/build'], stdout=tar, check=True)
        node.import_image('tercet:previous', tar.name)


def main():
    previous = os.path.dirname(need_release(THIRD))
    with Node() as node:
        prepare(node, previous)
        installation(node)
        upgrade(node, previous, host_paths=False)
        upgrade(node, previous, host_paths=True)


if __name__ == '__main__':
    main()
