#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Runs test_s3.py of ceph/s3-tests against a new local cluster, and fails unless every selected test of passing.txt passes.

Many tests wait for lifecycle rules, so the suite is split among several workers. Each has its own gateway, keys and directories.
"""
import argparse
import collections
import configparser
import os
import re
import subprocess
import sys
import xml.etree.ElementTree as ET
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / 'integration'))
from cluster import Cluster  # noqa: E402
from s3 import S3Gateway, make_key  # noqa: E402

MODULE = 's3tests/functional/test_s3.py'
SAMPLE = 's3tests.conf.SAMPLE'
PASSING = HERE / 'passing.txt'
PYTEST = [sys.executable, '-m', 'pytest', '-q', '-p', 'no:cacheprovider', '-p', 'pytest_timeout', '--timeout=600', '--disable-warnings']
# boto must use neither the caller's AWS settings nor a proxy, and must not look for an instance metadata service.
ENVIRONMENT = {**{k: v for k, v in os.environ.items() if not k.startswith('AWS_') and not k.lower().endswith('_proxy')},
               'AWS_EC2_METADATA_DISABLED': 'true', 'AWS_CONFIG_FILE': os.devnull, 'AWS_SHARED_CREDENTIALS_FILE': os.devnull,
               'BOTO_CONFIG': os.devnull, 'PYTEST_DISABLE_PLUGIN_AUTOLOAD': '1',
               'BOTO_DISABLE_CRT': 'true'}  # Its signer refuses some of the invalid requests that the suite sends.


def collect(suite: Path) -> list[str]:
    listing = subprocess.run([*PYTEST, '--collect-only', MODULE], cwd=suite, env={**ENVIRONMENT, 'S3TEST_CONF': SAMPLE},
                             stdout=subprocess.PIPE, text=True)
    if listing.returncode:
        sys.exit(listing.stdout + 'cannot load the suite; docs/internals/testing/platforms.md lists the modules that it needs')
    return re.findall(r'^%s::(.+)$' % MODULE, listing.stdout, re.M)


def start_gateway(cluster: Cluster, suite: Path, worker: int) -> Path:
    """Returns the suite's configuration file for the new gateway."""
    config = configparser.RawConfigParser()
    config.read(suite / SAMPLE)
    for user in 'main', 'alt', 'tenant':
        name = '%s%d' % (user, worker)
        key = make_key(cluster, name, '--role=write', '--governance', '--directory=/' + name)
        config['s3 ' + user].update(access_key=key.id, secret_key=key.secret, user_id=name, display_name=name)
    gateway = S3Gateway(cluster, '--s3-public-dir=/main%d' % worker, '--s3-lifecycle-day=10').start_serving(key)
    config['DEFAULT'].update(host='127.0.0.1', port=str(gateway.s3_port))
    path = Path(cluster.dir, 's3tests-%d.conf' % worker)
    with path.open('w') as f:
        config.write(f)
    return path


def read_report(path: Path, verbose: bool) -> dict[str, str]:
    """A test also counts as failed if its buckets could not be deleted afterwards."""
    results = {}
    for case in ET.parse(path).iter('testcase'):
        name, faults = case.attrib['name'], case.findall('failure') + case.findall('error')
        results[name] = 'failed' if faults else 'passed' if case.find('skipped') is None else 'skipped'
        if faults and verbose:
            print('---- %s\n%s' % (name, faults[0].text))
    return results


def run(suite: Path, tests: list[str], jobs: int, verbose: bool) -> dict[str, str]:
    with Cluster(1, 3, cluster_conf='pg_count=16') as cluster:
        cluster.start()
        configs = [start_gateway(cluster, suite, i) for i in range(jobs)]
        cluster.tercet('lock', 'policy', '--max=200y')
        workers = [subprocess.Popen([*PYTEST, '--tb=native', '--junit-xml=%s.xml' % config, *(MODULE + '::' + t for t in tests[i::jobs])],
                                    cwd=suite, env={**ENVIRONMENT, 'S3TEST_CONF': str(config)}, stdout=subprocess.DEVNULL)
                   for i, config in enumerate(configs)]
        for worker in workers:
            worker.wait()
        assert all(daemon.alive() for daemon in cluster.daemons.values()), 'a daemon has exited'
        return {name: result for config in configs for name, result in read_report(Path('%s.xml' % config), verbose).items()}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument('suite', type=Path, help='a checkout of ceph/s3-tests')
    parser.add_argument('pattern', nargs='?', default='', help='run only the tests whose names match this regular expression')
    parser.add_argument('--listed', action='store_true', help='run only tests that are in passing.txt')
    parser.add_argument('--update', action='store_true', help='add the tests that pass to passing.txt')
    parser.add_argument('--jobs', type=int, default=4, help='the number of workers (default: 4)')
    parser.add_argument('--verbose', action='store_true', help='print the traceback of each failure')
    args = parser.parse_args()
    if not (args.suite / MODULE).is_file():
        parser.error('%s does not exist' % (args.suite / MODULE))
    if args.jobs < 1:
        parser.error('--jobs must be at least 1')
    listed = set(PASSING.read_text().splitlines())
    tests = [t for t in collect(args.suite) if re.search(args.pattern, t) and (t in listed or not args.listed)]
    if not tests:
        parser.error('no test is selected')
    results = run(args.suite, tests, min(args.jobs, len(tests)), args.verbose)
    passed = {t for t in results if results[t] == 'passed'}
    lost = {t for t in listed - passed if re.search(args.pattern, t)}
    for label, names in ('new', passed - listed), ('LOST', lost):
        for name in sorted(names):
            print(label, name)
    counts = collections.Counter(results.get(t, 'not run') for t in tests)
    print('%d tests: %s; %d lost' % (len(tests), ', '.join('%d %s' % (n, what) for what, n in sorted(counts.items())), len(lost)))
    if args.update:
        PASSING.write_text(''.join(t + '\n' for t in sorted(listed | passed)))
    return 1 if lost else 0


if __name__ == '__main__':
    sys.exit(main())
