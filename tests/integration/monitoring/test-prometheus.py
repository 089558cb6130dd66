#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests monitoring with a real Prometheus that scrapes a gateway under load.

Every query of the Grafana dashboard must return data, and an alert must fire when a storage node is stopped.
"""
import json, os, re, shutil, sys, urllib.error, urllib.parse, urllib.request

import suite
from cluster import Cluster, Daemon, Writer, free_ports, have_root, need_fuse, skip, wait_until
from gateway import Gateway

suite.declare('heavy')

SOURCE = os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', '..')


class Prometheus(Daemon):
    """One of our own, on a port of its own, that asks the gateway every second; alerts do not wait."""

    def __init__(self, c, g):
        self.port = free_ports(1)[0]
        at = os.path.join(c.dir, 'prometheus')
        os.mkdir(at)
        with open(os.path.join(SOURCE, 'packaging/prometheus/tercet.rules.yml')) as f:
            rules = re.sub(r'\bfor: \w+', 'for: 0s', f.read())
        with open(at + '/rules.yml', 'w') as f:
            f.write(rules)
        with open(at + '/prometheus.yml', 'w') as f:
            f.write('global: {scrape_interval: 1s, evaluation_interval: 1s}\nrule_files: [rules.yml]\n'
                    'scrape_configs: [{job_name: tercet, static_configs: [{targets: ["127.0.0.1:%d"]}]}]\n' % g.port)
        super().__init__('prometheus', ['prometheus', '--config.file=%s/prometheus.yml' % at, '--storage.tsdb.path=%s/data' % at,
                                        '--web.listen-address=127.0.0.1:%d' % self.port], os.path.join(c.dir, 'log', 'prometheus'))
        c.daemons[self.name] = self

    def ask(self, path, **arguments):
        url = 'http://127.0.0.1:%d/api/v1/%s?%s' % (self.port, path, urllib.parse.urlencode(arguments))
        try:
            with urllib.request.urlopen(url, timeout=10) as r:
                return json.load(r)['data']
        except urllib.error.HTTPError as e:
            if e.code == 503:  # it starts
                return None
            raise AssertionError('%s: %s' % (arguments, e.read()))
        except OSError:
            return None


def rule_metrics():
    """A rule whose metric does not exist would never fire."""
    with open(os.path.join(SOURCE, 'packaging/prometheus/tercet.rules.yml')) as f:
        return sorted(set(re.findall(r'tercet_\w+(?:\{\w+="\w+"\})?', f.read())))


def queries():
    with open(os.path.join(SOURCE, 'packaging/grafana/tercet.json')) as f:
        panels = json.load(f)['panels']
    found = [t['expr'] for panel in panels for t in panel.get('targets', [])]
    assert len(found) > 30
    for q in found:  # Otherwise a panel would add up several clusters.
        assert len(re.findall(r'tercet_\w+', q)) == q.count('{job="$job",cluster="$cluster"'), q
    found = [q.replace('$job', 'tercet').replace('$cluster', '') for q in found]
    return [re.sub(r'\$(node|mount)', '.*', q.replace('$__rate_interval', '15s')) for q in found]


def main():
    need_fuse()
    if not shutil.which('prometheus'):
        skip('prometheus is not installed')
    with Cluster() as c:
        c.start()
        g = Gateway(c)
        g.start()
        p = Prometheus(c, g)
        p.start()
        c.wait_healthy()
        mount = c.mount()
        expected = queries() + rule_metrics()
        if have_root('the metrics of a mirror'):  # The cluster knows a mirror only by its snapshot.
            os.mkdir(mount.path + '/home')
            os.mkdir(mount.path + '/home/.snapshots/mirror.home.3600.added')
        else:
            expected = [name for name in expected if not name.startswith('tercet_mirror_')]
        writer = Writer(mount.path, 0.02)
        writer.start()

        def without():
            if writer.n:
                with open(mount.path + '/w0') as f:
                    f.read()
            return [q for q in expected if not (p.ask('query', query=q) or {}).get('result')]
        try:
            wait_until('data for each query', lambda: not without(), 40, 0.5)
        except TimeoutError:
            raise AssertionError('no data: %s' % without())
        c.daemons['storage-3'].kill()
        wait_until('the alert', lambda: [a for a in p.ask('alerts')['alerts'] if a['labels']['alertname'] == 'TercetStoreDown' and
                                         a['labels']['node'] == '3' and a['state'] == 'firing'], 30, 0.2)
        c.daemons['meta-2'].kill()
        wait_until('the alerts', lambda: {'TercetMemberDown', 'TercetUnhealthy'} <= {
            a['labels']['alertname'] for a in p.ask('alerts')['alerts'] if a['state'] == 'firing'}, 60, 0.2)
        writer.end()
        mount.umount()
        assert g.stop() == 0 and p.stop() == 0
    return 0


sys.exit(main())
