# SPDX-License-Identifier: Apache-2.0
"""As much of a Kubernetes API server as Helm needs. It stores objects, runs nothing, and reports every workload as ready."""
import base64
import http.server
import json
import re
import threading
import urllib.parse

# The kinds of each API group and version, and whether they have namespaces.
KINDS = {
    'v1': {'Secret': True, 'ServiceAccount': True, 'Pod': True},
    'apps/v1': {'DaemonSet': True, 'Deployment': True, 'ReplicaSet': True},
    'rbac.authorization.k8s.io/v1': {'Role': True, 'RoleBinding': True, 'ClusterRole': False, 'ClusterRoleBinding': False},
    'storage.k8s.io/v1': {'CSIDriver': False, 'StorageClass': False},
}
READY = {
    'observedGeneration': 1, 'conditions': [{'type': 'Available', 'status': 'True'},
                                            {'type': 'Progressing', 'status': 'True', 'reason': 'NewReplicaSetAvailable'}],
}
COUNTS = ('replicas updatedReplicas readyReplicas availableReplicas desiredNumberScheduled currentNumberScheduled updatedNumberScheduled '
          'numberAvailable numberReady').split()


def plural(kind):
    return kind.lower() + ('es' if kind.endswith('s') else 's')


def prefix(version):
    return ('apis/' if '/' in version else 'api/') + version


def discovery():
    """The fixed documents by path. The OpenAPI ones only say that the server validates fields itself."""
    groups = [{'name': v.split('/')[0], 'versions': [{'groupVersion': v, 'version': 'v1'}]} for v in KINDS if '/' in v]
    found = {'/version': {'major': '1', 'minor': '34', 'gitVersion': 'v1.34.0'}, '/api': {'kind': 'APIVersions', 'versions': ['v1']},
             '/apis': {'kind': 'APIGroupList', 'groups': groups},
             '/openapi/v3': {'paths': {prefix(v): {'serverRelativeURL': '/openapi/v3/' + prefix(v)} for v in KINDS}}}
    for version, kinds in KINDS.items():
        found['/' + prefix(version)] = {'kind': 'APIResourceList', 'groupVersion': version, 'resources': [
            {'name': plural(kind), 'kind': kind, 'namespaced': namespaced, 'verbs': ['get', 'list', 'watch', 'patch', 'delete']}
            for kind, namespaced in kinds.items()]}
        found['/openapi/v3/' + prefix(version)] = {'openapi': '3.0.0', 'paths': {'/' + kind: {'patch': {
            'x-kubernetes-group-version-kind': {'group': version.rpartition('/')[0], 'version': 'v1', 'kind': kind},
            'parameters': [{'name': 'fieldValidation', 'in': 'query'}]}} for kind in kinds}}
    return found


def fields(message, number):
    """The values of a field of a protobuf message that is a string or a message."""
    def varint():
        nonlocal message
        n = next(i for i, byte in enumerate(message) if byte < 128) + 1
        value, message = sum((byte & 127) << 7 * i for i, byte in enumerate(message[:n])), message[n:]
        return value
    found = []
    while message:
        key, size = varint(), varint()
        if key & 7 == 2:
            found += [message[:size]] * (key >> 3 == number)
            message = message[size:]
    return found


def decode(body):
    """Helm sends the Secrets that hold its releases as protobuf, and everything else as JSON."""
    if not body.startswith(b'k8s\0'):
        return json.loads(body)
    secret, = fields(body[4:], 2)
    metadata, = fields(secret, 1)
    return {'apiVersion': 'v1', 'kind': 'Secret',
            'metadata': {'name': fields(metadata, 1)[0].decode(),
                         'labels': {fields(e, 1)[0].decode(): fields(e, 2)[0].decode() for e in fields(metadata, 11)}},
            'data': {fields(e, 1)[0].decode(): base64.b64encode(fields(e, 2)[0]).decode() for e in fields(secret, 2)}}


class Handler(http.server.BaseHTTPRequestHandler):
    def reply(self, status, doc):
        body = json.dumps(doc if status < 400 else {'apiVersion': 'v1', 'kind': 'Status', 'code': status, 'reason': doc}).encode()
        self.send_response(status)
        self.send_header('Content-Type', 'application/json')
        self.end_headers()
        self.wfile.write(body)

    def listing(self, version, kind, query):
        labels = dict(term.split('=') for term in query.get('labelSelector', '').split(',') if '=' in term).items()
        items = [o for (k, _), o in self.server.objects.items() if k == kind and labels <= o['metadata'].get('labels', {}).items()]
        if 'sendInitialEvents' in query:  # The client then lists and watches separately.
            self.reply(400, 'BadRequest')
        elif 'watch' in query:
            threading.Event().wait()  # Nothing changes by itself.
        else:
            self.reply(200, {'apiVersion': version, 'kind': kind + 'List', 'metadata': {'resourceVersion': '1'}, 'items': items})

    def store(self, kind, namespace):
        new = decode(self.rfile.read(int(self.headers['Content-Length'])))
        new['metadata'].update(generation=1, resourceVersion='1', **{'namespace': namespace} if namespace else {})
        if kind in KINDS['apps/v1']:
            new['status'] = READY | dict.fromkeys(COUNTS, new['spec'].get('replicas', 1))
        self.server.objects[kind, new['metadata']['name']] = new
        self.reply(200, new)

    def do_GET(self):
        url = urllib.parse.urlsplit(self.path)
        if url.path in self.server.fixed:
            return self.reply(200, self.server.fixed[url.path])
        match = re.fullmatch(r'/apis?/(.*?v1)(?:/namespaces/([^/]+))?/(\w+)(?:/([^/]+))?', url.path)
        version, namespace, resource, name = match.groups() if match else [None] * 4
        kind = next((kind for kind in KINDS.get(version, ()) if plural(kind) == resource), None)
        if kind and self.command in ('POST', 'PUT', 'PATCH'):
            return self.store(kind, namespace)
        if kind and not name:
            return self.listing(version, kind, dict(urllib.parse.parse_qsl(url.query)))
        if (kind, name) not in self.server.objects:
            return self.reply(404, 'NotFound')
        return self.reply(200, self.server.objects.pop((kind, name)) if self.command == 'DELETE' else self.server.objects[kind, name])

    do_POST = do_PUT = do_PATCH = do_DELETE = do_GET

    def log_message(self, *args):
        pass


class MockKubernetes(http.server.ThreadingHTTPServer):
    """.objects maps (kind, name) to what was last applied."""

    def __init__(self):
        super().__init__(('127.0.0.1', 0), Handler)
        self.objects, self.fixed = {}, discovery()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def kubeconfig(self):
        return json.dumps({'apiVersion': 'v1', 'kind': 'Config', 'current-context': 'mock',
                           'clusters': [{'name': 'mock', 'cluster': {'server': 'http://127.0.0.1:%d' % self.server_port}}],
                           'contexts': [{'name': 'mock', 'context': {'cluster': 'mock'}}]})
