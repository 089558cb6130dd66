# SPDX-License-Identifier: Apache-2.0
"""PostgreSQL in a Deployment, with a writer in each pod that records every acknowledged row on the local disk of its node.

A pod on a lost node thus keeps its writer, and whatever it acknowledges after its return must be in the database too.
"""
import glob, json, os, re, shlex

from chart import EVICT_AT_ONCE, Installation, Object, is_ready, restarts, shell
from cluster import read, sh, wait_until, write
from kubernetes_node import DIRECTORY

IMAGE = 'localhost/postgres:1'
RECORDS = '/var/lib/tercet-records'
SERVER = '''exec >>/records/$HOSTNAME.server 2>&1
if [ ! -e /data/db ]; then
    initdb --data-checksums --auth=trust --locale=C /data/db
    echo 'create extension amcheck; create table t (id uuid primary key default gen_random_uuid(), body text)' |
        postgres --single -D /data/db postgres
fi
exec postgres -D /data/db -k /tmp -c checkpoint_timeout=30 -c shared_buffers=1MB -c jit=off'''
WRITER = '''trap exit TERM
while sleep 0.5; do
    while sleep 0.1; do
        [ -e /records/$HOSTNAME.idle ] || echo "insert into t (body) select repeat('x', 500) from generate_series(1, 5) returning id;"
    done | psql -Atq >>/records/$HOSTNAME.rows 2>>/records/$HOSTNAME.errors || true
done &
wait'''


def make_image(work: str) -> str:
    """Packs this machine's PostgreSQL with the node's BusyBox, and returns the archive."""
    top = max(glob.glob('/usr/lib/postgresql/*/bin/initdb')).removesuffix('/bin/initdb')
    programs = ['%s/bin/%s' % (top, name) for name in ('initdb', 'pg_amcheck', 'postgres', 'psql')]
    modules = ['%s/lib/%s.so' % (top, name) for name in ('amcheck', 'dict_snowball', 'plpgsql')]
    libraries = set(re.findall(r'(/\S+) \(0x', sh(shlex.join(['ldd', *programs]))))
    root = work + '/postgres'
    sh(shlex.join(['cp', '-a', DIRECTORY + '/root/var/lib/cluster/busybox', root]))
    sh(shlex.join(['cp', '-rL', '--parents', *programs, *modules, *libraries, top.replace('/lib/', '/share/'), root]))
    for library in libraries:
        if not library.startswith(('/lib', '/usr/lib')):  # The image has no ld.so.cache that could name other directories.
            sh(shlex.join(['ln', '-s', library, root + '/usr/lib/']))
    sh('mkdir -p etc usr/share/zoneinfo && chmod 1777 tmp && ln -s %s bin/' % shlex.join(programs), cwd=root)
    write(root + '/etc/passwd', 'postgres:x:999:999::/tmp:/bin/sh\n')
    sh('tar -c --mode=a+rX -f ../postgres.tar .', cwd=root)
    return root + '.tar'


class Database:
    """@pod is the name of the pod that serves the database. The first one runs on the worker."""

    def __init__(self, k: Installation, name: str) -> None:
        self.k, self.node, self.name, self.pod = k, k.node, name, ''
        self.records = {on: '%s/root%s/%s' % (k.node.named(on).directory, RECORDS, name) for on in ('node', 'worker')}
        for directory in self.records.values():
            os.makedirs(directory)
            os.chown(directory, 999, 999)
        k.claim(name, access='ReadWriteOnce')
        with self.node.only_on('worker'):
            self.node.apply(self.deployment())
            self.wait_replaced('worker')

    def deployment(self) -> Object:
        common = {'image': IMAGE, 'env': [{'name': 'PGHOST', 'value': '127.0.0.1'}]}
        records, data = ({'name': name, 'mountPath': '/' + name} for name in ('records', 'data'))
        pod = {'containers': [{'name': 'server', 'command': shell(SERVER), 'volumeMounts': [records, data], **common},
                              {'name': 'writer', 'command': shell(WRITER), 'volumeMounts': [records], **common}],
               'securityContext': {'runAsUser': 999, 'runAsGroup': 999},
               'tolerations': EVICT_AT_ONCE,
               'volumes': [{'name': 'data', 'persistentVolumeClaim': {'claimName': self.name}},
                           {'name': 'records', 'hostPath': {'path': '%s/%s' % (RECORDS, self.name)}}]}
        labels = {'app': self.name}
        return {'apiVersion': 'apps/v1', 'kind': 'Deployment', 'metadata': {'name': self.name},
                'spec': {'selector': {'matchLabels': labels}, 'template': {'metadata': {'labels': labels}, 'spec': pod}}}

    def recorded(self, pattern: str) -> str:
        return ''.join(read(path) for top in self.records.values() for path in glob.glob(glob.escape(top) + '/' + pattern))

    def rows(self, pod: str = '*') -> set[str]:
        return set(re.findall(r'[-0-9a-f]{36}$', self.recorded(pod + '.rows'), re.M))

    def errors(self) -> list[str]:
        """What the current pod's server and writer have complained about so far."""
        return re.findall(r'.*(?:WARNING|ERROR|FATAL|PANIC|could not).*', self.recorded(self.pod + '.server')) + \
            self.recorded(self.pod + '.errors').splitlines()

    def sql(self, statement: str) -> str:
        return self.k.run(self.pod, shlex.join(['psql', '-Atqc', statement]))

    def other_pods(self) -> list[Object]:
        return [pod for pod in self.node.get('pods', '-l', 'app=' + self.name)['items'] if pod['metadata']['name'] != self.pod]

    def successor(self, on: str) -> str:
        [pod] = wait_until('a new pod on ' + on, lambda: [p for p in self.other_pods() if p['spec']['nodeName'] == on], 180, 2)
        return pod['metadata']['name']

    def continues(self) -> None:
        before = len(self.rows(self.pod))
        wait_until('commits by ' + self.pod, lambda: len(self.rows(self.pod)) >= before + 100, 240, 0.5)

    def wait_replaced(self, on: str) -> None:
        self.pod, self.on = self.successor(on), on
        self.continues()

    def wait_alone(self) -> None:
        wait_until('the end of the former pod', lambda: not self.other_pods(), 240, 2)

    def stop_writer(self) -> None:
        write('%s/%s.idle' % (self.records[self.on], self.pod), '')
        busy = "select 1 from pg_stat_activity where query like 'insert%' and (state <> 'idle' or state_change > now() - interval '1s')"
        wait_until('an idle server', lambda: not self.sql(busy), 60, 1)
        self.sql('checkpoint')

    def set_max_unavailable(self, count: int) -> None:
        patch = {'spec': {'strategy': {'rollingUpdate': {'maxUnavailable': count}}}}
        self.node.kubectl('patch', 'deployment', self.name, '-p', json.dumps(patch))

    def crash(self) -> None:
        """Makes the server start again from its files, without a checkpoint that could cover up what another pod did to them."""
        before = restarts(self.node.get('pod', self.pod))
        self.node.attempt('kubectl', 'exec', self.pod, '--', 'kill', '-QUIT', '1')
        wait_until('a restart', lambda: restarts(pod := self.node.get('pod', self.pod)) > before and is_ready(pod), 120, 1)

    def check(self) -> None:
        self.continues()
        acknowledged = self.rows()
        lost = acknowledged - set(self.sql('select id from t').split())
        assert not lost, '%d of %d acknowledged rows are lost' % (len(lost), len(acknowledged))
        self.k.run(self.pod, 'pg_amcheck --heapallindexed --parent-check postgres')
        print('# all %d acknowledged rows are present, and pg_amcheck passes' % len(acknowledged))
