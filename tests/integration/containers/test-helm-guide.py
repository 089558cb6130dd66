#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Runs the guide's Helm commands with a real Helm, against the chart repository of a release and a mock API server."""
import functools
import glob
import http.server
import os
import shutil
import subprocess
import sys
import tempfile
import threading
from pathlib import Path

import suite
import manual
from cluster import BUILD, skip, write
from mock_kubernetes import MockKubernetes

suite.declare('heavy')

IMAGE = 'registry.example/tercet'


class Files(http.server.SimpleHTTPRequestHandler):
    def log_message(self, *args):
        pass


def need_helm():
    """Debian has no package of it. The mock supports only the server-side apply of Helm 4."""
    directory = BUILD + '/helm'
    if not os.path.exists(directory + '/bin/helm'):
        if not shutil.which('micromamba'):
            skip('micromamba, which installs Helm, is not installed', machine=True)
        subprocess.run(['micromamba', 'create', '-q', '-y', '-p', directory, '--override-channels', '-c', 'conda-forge',
                        'kubernetes-helm>=4'], check=True)
    return directory + '/bin'


def guide_commands():
    pages = sorted(glob.glob(manual.SOURCE + '/docs/guide/*.md'))
    text = ''.join(block for page in pages for blocks in manual.sections(page).values() for block in blocks)
    return [line for line in text.replace('\\\n', ' ').splitlines() if line.startswith('helm ')]


def containers(api):
    return [c for o in api.objects.values() if 'template' in o.get('spec', {}) for c in o['spec']['template']['spec']['containers']]


def runs_version(api, version):
    own = [c for c in containers(api) if not c['image'].startswith('registry.k8s.io/')]
    assert [c['image'] for c in own] == ['%s:%s' % (IMAGE, version)] * 4, [c['image'] for c in own]
    assert {e['value'] for c in own for e in c.get('env', ()) if e['name'] == 'SERVERS'} == {'m1,m2,m3'}


def main(work):
    if not os.path.exists(manual.SOURCE + '/.git'):
        skip('a release is made from a git checkout', machine=True)
    sys.path.append(manual.SOURCE + '/packaging/release')
    import checkout
    import helm_chart
    version = checkout.value_in(helm_chart.CHART + '/Chart.yaml', r'^version: (\S+)')
    os.mkdir(work + '/repository')
    helm_chart.write(Path(work, 'repository'), version, IMAGE)
    repository = http.server.ThreadingHTTPServer(('127.0.0.1', 0), functools.partial(Files, directory=work + '/repository'))
    threading.Thread(target=repository.serve_forever, daemon=True).start()
    api = MockKubernetes()
    write(work + '/kubeconfig', api.kubeconfig())
    env = {'PATH': need_helm() + ':/usr/bin:/bin', 'HOME': work, 'KUBECONFIG': work + '/kubeconfig',
           'url': 'http://127.0.0.1:%d' % repository.server_port}

    def run(command, cwd=manual.SOURCE):
        subprocess.run(['bash', '-euc', command], cwd=cwd, env=env, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL,
                       check=True, timeout=240)

    def publish(new):
        run(f'tar -xzf tercet-csi-{version}.tgz -C ..; helm package ../tercet-csi --version={new} --app-version={new}; helm repo index .',
            work + '/repository')

    install, upgrade, uninstall = guide_commands()
    run(install)
    runs_version(api, version)
    publish('98.0.0')
    run(upgrade)
    runs_version(api, '98.0.0')
    print('ok: an upgrade changes the version of the image, and keeps its repository and the settings')

    run(upgrade + ' --set image.tag=pinned')  # The guide of earlier releases set a tag.
    runs_version(api, 'pinned')
    publish('99.0.0')
    run(upgrade)
    runs_version(api, '99.0.0')
    print('ok: a tag that was set earlier does not hold an upgrade back')

    run(uninstall)
    assert list(api.objects) == [('DaemonSet', 'tercet-csi-mount')], list(api.objects)
    print('ok: uninstalling keeps only the mounts')


with tempfile.TemporaryDirectory() as directory:
    main(directory)
