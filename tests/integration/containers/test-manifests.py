#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Runs the commands of the Compose file and of the Kubernetes manifests with the volumes, host names and capabilities that they declare.

    test-manifests.py compose | kubernetes | kubernetes-plaintext

No container engine is involved: each container is a chroot into the image of make-rootfs, on a private network.
tools/test-containers uses the real tools."""
import http.client, os, shlex, shutil, signal, socket, subprocess, sys, tempfile

import suite
from cluster import BUILD, LET_GO, SKIP, need_fuse, program, read, read_tree, sh, wait_until, write

suite.declare('heavy', runs={'compose': '', 'kubernetes': '', 'kubernetes-plaintext': ''})

PACKAGING = os.path.abspath(os.path.join(os.path.dirname(__file__), '../../../packaging'))
NAMESPACE = 'files'


class Engine:
    def __init__(self, work):
        self.work, self.root, self.containers, self.addresses = work, work + '/image', {}, {}
        sh('mkdir {0} && {1}/container/make-rootfs {2} | tar -x -C {0} && ip link set lo up'.format(self.root, PACKAGING, BUILD))

    def add_hosts(self, names):
        self.addresses = {name: '10.203.0.%d' % n for n, name in enumerate(names, 1)}
        for address in self.addresses.values():
            sh('ip addr add %s/32 dev lo' % address)
        write(self.root + '/etc/hosts', ''.join('%s %s\n' % (address, name) for name, address in self.addresses.items()))

    def volume(self, name):
        os.makedirs('%s/volumes/%s' % (self.work, name), exist_ok=True)
        return '%s/volumes/%s' % (self.work, name)

    def define(self, name, command, mounts, capabilities=(), hostname='random', env=(), user=None, network=()):
        """@mounts has (source, target, 'ro' or 'rw'). @user is "UID:GID", and @network a command that enters a network namespace."""
        script = ['hostname ' + hostname]
        for source, target, mode in [('/dev', '/dev', 'rw'), ('/proc', '/proc', 'rw'), *mounts]:
            sh('%s %s%s' % ('mkdir -p' if os.path.isdir(source) else 'touch', self.root, target))
            script.append('mount --rbind -o %s %s %s%s' % (mode, source, self.root, target))
        keep = ''.join(',+' + c.lower() for c in ('SYS_CHROOT', *capabilities, *(('SETUID', 'SETGID') if user else ())))
        script.append('exec setpriv --bounding-set=-all%s --inh-caps=-all env -i PATH=/usr/sbin:/usr/bin %s chroot %s %s "$@"'
                      % (keep, shlex.join(env), '--userspec=' + user if user else '', self.root))
        self.containers[name] = ([*network, 'unshare', '--mount', '--propagation=unchanged', '--uts', 'sh', '-ec', '\n'.join(script), 'sh'],
                                 command)

    def start(self, name):
        enter, command = self.containers[name]
        with open('%s/%s.log' % (self.work, name), 'ab') as log:
            return subprocess.Popen(enter + command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def run(self, name, command):
        """Like `docker compose exec` or `kubectl exec`."""
        return subprocess.run(self.containers[name][0] + shlex.split(command), stdin=subprocess.DEVNULL, capture_output=True, text=True,
                              timeout=60)

    def output(self, name, command):
        p = self.run(name, command)
        assert p.returncode == 0, (command, p.stdout, p.stderr)
        return p.stdout


def request(method, path, host, token, body=None):
    c = http.client.HTTPConnection('127.0.0.1', 7480, timeout=60)
    c.request(method, path, body, {'Host': host, 'Authorization': 'Bearer ' + token.strip()})
    return c.getresponse().status


def check_gateway(hosts, token):
    wait_until('the gateway', lambda: request('GET', '/health', 'localhost', token) == 200, 90, 0.2)
    for n, host in enumerate(hosts):
        wait_until('a login', lambda: request('GET', '/files/', 'localhost', token) == 200, 60, 0.5)
        status = request('PUT', '/files/%d' % n, host, token, b'text')
        assert status == 201, (host, status)
    assert request('GET', '/files/', 'other.example', token) == 421


def check_keys(engine, server, gateway, gateway_key):
    assert 'requires a key' in engine.run(server, 'tercet status --key=none').stdout
    assert 'gateway' in engine.output(server, 'tercet key list')
    assert 'tercet-server' not in engine.output(gateway, "bash -c 'echo \"$(<%s)\"'" % gateway_key)


def check_stop_order(services):
    """Compose must stop the clients before it stops or replaces a server, and give each container the 30 s that a flush may take."""
    servers = [name for name, service in services.items() if service['command'][0] in ('tercet-meta', 'tercet-storage')]
    assert len(servers) == 6
    for client in ('mount', 'gateway'):
        assert services[client]['depends_on'] == {name: {'condition': 'service_started', 'restart': True} for name in servers}
    for service in services.values():
        assert int(service['stop_grace_period'].removesuffix('s')) > 30 and service['pull_policy'] == 'never'
    return servers


def check_shutdown(engine, running, servers, mount_point):
    """An engine that shuts down ignores depends_on."""
    files = {str(n): 'text %d' % n for n in range(50)}
    os.mkdir(mount_point + '/closed')
    for name, text in files.items():
        with open('%s/closed/%s' % (mount_point, name), 'w') as f:
            f.write(text)
    for name in (*servers, 'gateway', 'mount'):
        running[name].terminate()
    assert [running[name].wait(60) for name in ('mount', *servers)] == [0] * 7 and not mounts_on(mount_point)
    for name in (*servers, 'mount'):
        running[name] = engine.start(name)
    wait_until('the mount', lambda: os.listdir(mount_point + '/closed'), 60)
    assert read_tree(mount_point + '/closed') == files


def check_killed_mount(engine, running, mount_point):
    def family(pid):
        return [pid] + [p for child in read('/proc/%d/task/%d/children' % (pid, pid)).split() for p in family(int(child))]

    for pid in family(running['mount'].pid):
        os.kill(pid, signal.SIGKILL)
    wait_until('a dead mount', lambda: subprocess.run(['ls', mount_point], capture_output=True).returncode)
    running['mount'] = engine.start('mount')
    wait_until('the new mount', lambda: read(mount_point + '/0') == 'text', 60)
    assert mounts_on(mount_point) == 1 and ' /host' not in read('/proc/%d/mounts' % running['mount'].pid)


def mounts_on(path):
    return read('/proc/self/mounts').count(' %s ' % path)


def compose(engine):
    services = yaml.safe_load(read(PACKAGING + '/container/compose.yml'))['services']
    servers, mount_point = check_stop_order(services), engine.volume('host') + '/tercet'
    sh('mount --bind --make-shared {0} {0}'.format(engine.volume('host')))
    engine.add_hosts(services)
    for name, service in services.items():
        mounts = []
        for volume in service['volumes']:
            source, target, *mode = volume.split(':') if isinstance(volume, str) else ('host', volume['target'])
            mounts.append((PACKAGING + '/container/' + source if '/' in source else engine.volume(source), target, *(mode or ['rw'])))
        command = [word.replace('$$', '$') for word in service.get('entrypoint', []) + service['command']]
        engine.define(name, command, mounts, service.get('cap_add', []), env=service['environment'])
    running = {name: engine.start(name) for name in services}
    assert running['format'].wait(120) == 0
    wait_until('the users file', lambda: os.path.exists(engine.volume('gateway') + '/gateway.users'))
    check_gateway(['gateway:7480', '127.0.0.1:7480'], engine.output('gateway', 'tercet gateway token test --role=admin'))
    check_keys(engine, 'meta1', 'gateway', '/keys/key')
    wait_until('the status', lambda: 'all daemons run on one machine' in engine.run('gateway', 'tercet status').stdout, 60)
    wait_until('the mount', lambda: read(mount_point + '/0') == 'text', 60)
    for name in servers:
        wait_until(name + ' to be healthy', lambda: engine.output(name, shlex.join(services[name]['healthcheck']['test'][1:])), 60)

    keys = [engine.volume(name + '-key') + '/key' for name in ('server', 'gateway', 'mount')]
    before = [read(key) for key in keys]
    assert engine.start('format').wait(120) == 0 and [read(key) for key in keys] == before
    os.unlink(keys[2])  # as if the first run had been interrupted
    assert engine.start('format').wait(120) == 0 and read(keys[2]).strip()

    check_killed_mount(engine, running, mount_point)
    check_shutdown(engine, running, servers, mount_point)


def fill_volume(path, volume, group, objects):
    """What the kubelet does. @objects maps the names of ConfigMaps and Secrets to their files."""
    spec = volume.get('projected') or volume.get('secret') or volume['configMap']
    for source in [next(iter(s.values())) for s in spec['sources']] if 'projected' in volume else [spec]:
        name = source.get('name') or source['secretName']
        assert name in objects or source.get('optional'), name
        for file, text in objects.get(name, {}).items():
            write(path + '/..new', text)
            os.chmod(path + '/..new', spec.get('defaultMode', 0o644))
            os.chown(path + '/..new', 0, group)
            os.rename(path + '/..new', '%s/%s' % (path, file))


def pod_network(engine, name, n):
    """Gives a server a network namespace with the address 10.203.1.@n. Returns the command that enters it."""
    path = '%s/%s.net' % (engine.work, name)
    sh('touch {0} && unshare --net={0} true && ip link add pod{1} up master pods type veth peer name eth0 netns {0} && '
       'nsenter --net={0} sh -c "ip link set lo up && ip link set eth0 up && ip addr add 10.203.1.{1}/24 dev eth0"'.format(path, n))
    return ['nsenter', '--net=' + path]


def define_pod(engine, name, pod, hostname, network):
    """Returns the arguments of fill_volume() for its ConfigMaps and Secrets."""
    container, security, shared = pod['containers'][0], pod['securityContext'], {v['name']: v for v in pod['volumes']}
    assert security['runAsNonRoot'] and security['runAsUser'] and security['seccompProfile'] == {'type': 'RuntimeDefault'}
    assert security['fsGroup'] == security['runAsGroup']
    mounts = [(engine.volume(name + '-' + m['name']), m['mountPath'], 'ro' if m['name'] in shared else 'rw')
              for m in container['volumeMounts']]
    for path, _, _ in mounts:
        os.chown(path, 0, security['fsGroup'])
        os.chmod(path, 0o2770)
    fields = {'metadata.namespace': NAMESPACE, 'spec.nodeName': 'node' + hostname[-1]}
    env = ['%s=%s' % (v['name'], fields[v['valueFrom']['fieldRef']['fieldPath']]) for v in container['env']]
    engine.define(name, container['command'], mounts, hostname=hostname, env=env, network=network,
                  user='%(runAsUser)d:%(runAsGroup)d' % security)
    return [(engine.volume(name + '-' + v['name']), v, security['fsGroup']) for v in shared.values()]


def kubernetes(engine, keys=True):
    at = PACKAGING + '/kubernetes/'
    kustomization = yaml.safe_load(read(at + 'kustomization.yaml'))
    everything = [r for file in kustomization['resources'] for r in yaml.safe_load_all(read(at + file))]
    resources = [r for r in everything if 'template' in r['spec']]
    users = engine.work + '/gateway.users'
    token = sh('%s gateway token test --role=admin --users=%s 2>/dev/null' % (program('tercet'), users))
    objects = {'tercet': {'tercet.conf': read(at + 'tercet.conf')}, 'tercet-gateway': {'gateway.users': read(users)}}
    if keys:
        sh('%s key new --key=%s/key' % (program('tercet'), engine.work))
        objects['tercet-key'] = {'key': read(engine.work + '/key')}

    sh('ip link add pods up type bridge && ip addr add 10.203.1.100/24 dev pods')
    services = {r['spec']['selector'].get('statefulset.kubernetes.io/pod-name'): r for r in everything if r['kind'] == 'Service'}
    volumes, probes, running = [], {}, {}
    for resource in resources:
        name, pod = resource['metadata']['name'], resource['spec']['template']['spec']
        if resource['kind'] != 'StatefulSet':
            volumes += define_pod(engine, name, pod, name + '-x7k2', [])
            continue
        for server in ('%s-%d' % (name, i) for i in range(resource['spec']['replicas'])):
            assert services[server]['spec']['publishNotReadyAddresses']
            probes[server] = shlex.join(pod['containers'][0]['readinessProbe']['exec']['command'])
            volumes += define_pod(engine, server, pod, server, pod_network(engine, server, len(probes)))
    for volume in volumes:
        fill_volume(*volume, objects)

    def publish_names(first):
        write(engine.root + '/etc/hosts', ''.join('10.203.1.%d %s.%s.svc\n' % (n, services[server]['metadata']['name'], NAMESPACE)
                                                  for n, server in enumerate(probes, first)))

    # A Service's address is not that of its pod, so a server must listen without finding its own address under its name.
    publish_names(201)
    for n, server in enumerate(probes, 1):
        running[server] = engine.start(server)
        wait_until(server, lambda: socket.create_connection(('10.203.1.%d' % n, services[server]['spec']['ports'][0]['port'])), 60).close()
    publish_names(1)
    assert engine.run('tercet-meta-0', probes['tercet-meta-0']).returncode == 1
    running.update((name, engine.start(name)) for name in engine.containers if name not in probes)
    assert running['tercet-format'].wait(120) == 0
    for server, probe in probes.items():
        wait_until(server + ' is ready', lambda: engine.run(server, probe).returncode == 0, 120)
    if keys:
        objects['tercet-gateway-key'] = {'gateway.key': engine.output('tercet-meta-0', 'tercet key add gateway --admin')}
        for volume in volumes:
            fill_volume(*volume, objects)
        check_keys(engine, 'tercet-meta-0', 'tercet-gateway', '/etc/tercet/gateway.key')
        assert not os.path.exists(engine.volume('tercet-gateway-config') + '/key')
    check_gateway(['tercet-gateway', *('tercet-gateway.' + NAMESPACE + end for end in ('', '.svc', '.svc.cluster.local'))], token)
    assert engine.start('tercet-format').wait(120) == 0

    # Applying the manifests again must work, and restarting a pod must not upgrade it.
    assert kustomization['images'][0]['newTag'] != 'latest'
    for resource in resources:
        assert resource['kind'] != 'Job' or 'ttlSecondsAfterFinished' in resource['spec']
        assert resource['spec']['template']['spec']['containers'][0]['imagePullPolicy'] == 'IfNotPresent'


SCENARIOS = {'compose': compose, 'kubernetes': kubernetes, 'kubernetes-plaintext': lambda engine: kubernetes(engine, keys=False)}


def main():
    need_fuse()
    if len(sys.argv) == 3:  # inside the namespaces, where every container ends with this process
        SCENARIOS[sys.argv[1]](Engine(sys.argv[2]))
        return 0
    if len(sys.argv) != 2 or sys.argv[1] not in SCENARIOS:
        sys.exit(__doc__)
    if os.geteuid() != 0:
        print('SKIP (machine): creating containers requires root')
        return SKIP
    work = tempfile.mkdtemp(prefix='tercet-test-')
    try:
        status = subprocess.run(['setpriv', '--pdeathsig', 'KILL', 'unshare', '--net', '--mount', '--pid', '--fork', '--kill-child',
                                 '--mount-proc', 'sh', '-c', LET_GO + 'exec "$@"', 'sh', sys.executable, *sys.argv, work]).returncode
        if status:
            subprocess.run('tail -n 8 *.log >&2', shell=True, cwd=work)
        return status
    finally:
        shutil.rmtree(work)


try:
    import yaml
except ImportError:
    print('SKIP: PyYAML is not installed: tools/install-deps --tests')
    sys.exit(SKIP)
sys.exit(main())
