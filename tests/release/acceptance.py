# SPDX-License-Identifier: Apache-2.0
"""Tests the result of tools/release as its users would. It needs root, micromamba and a Debian mirror.

  files     verifies the checksums and their signature, and lets Helm fetch and render the chart
  install   follows the README: three fresh machines become a cluster from the apt repository, and a fourth has the portable client
  upgrade   upgrades a cluster from the previous release's packages while a client writes
  portable  runs the portable client on glibc 2.28
  image     loads the image into Podman, and runs the Compose file with it

The last line is "N passed, N failed".
"""
import argparse
import functools
import glob
import http.server
import os
import re
import shutil
import subprocess
import sys
import tempfile
import threading
import traceback

SOURCE = os.path.abspath(os.path.dirname(__file__) + '/../..')
sys.path.append(SOURCE + '/tests/integration')
from cluster import read, wait_until  # noqa: E402
from fresh_machines import SUITES, FreshLan  # noqa: E402
from manual import sections  # noqa: E402
from released import RELEASES  # noqa: E402

README = sections('README.md')
HOSTS = ('m1', 'm2', 'm3', 'c1')
HEALTHY = 'until tercet status; do sleep 1; done'
# It keeps one descriptor open throughout, and any error ends it.
WRITER = '''exec 3>/mnt/tercet/log; n=0
until [ -e stop ]; do n=$((n + 1)); echo $n >&3; sync /mnt/tercet/log; sleep 0.1; done
echo $n'''


def run(*command, **options):
    return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True, **options).stdout


class Handler(http.server.SimpleHTTPRequestHandler):
    def log_message(self, *_):
        pass


def serve(directory):
    server = http.server.ThreadingHTTPServer(('127.0.0.1', 0), functools.partial(Handler, directory=directory))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return 'http://127.0.0.1:%d' % server.server_port


class Release:
    def __init__(self, directory, work):
        self.dir, self.work, self.url = directory, work, serve(directory)
        self.version = re.match(r'# Tercet ([\d.]+)', read(directory + '/RELEASE-NOTES.md'))[1]
        self.releases = [debian for debian, suite in SUITES.items() if os.path.isdir(directory + '/dists/' + suite)]
        self.arch = run('dpkg', '--print-architecture').strip()
        self.image = '%s/tercet-image-%s-%s.tar' % (directory, self.version, self.arch)

    def install(self, machine, block):
        output = machine.online('url=%s\n%s' % (self.url, block))
        assert not re.search(r'(?m)^(W|E|Warning|Error): ', output), output


def steps(lan, heading):
    """Yields each block of a section of the README with each machine on which it runs."""
    for block in README[heading]:
        for host in re.findall(r'\b[mc]\d\b', block.split('\n')[0]):
            yield lan.machines[HOSTS.index(host)], block


def create_cluster(lan):
    for machine, block in steps(lan, 'Create the cluster'):
        machine.sh(block.replace('\ntercet status\n', '\n%s\n' % HEALTHY), timeout=300)
    lan.machines[3].sh('head -c 8M /dev/urandom | tee data >/mnt/tercet/data; sync /mnt/tercet/data')


def files(r):
    copy = r.work + '/download'
    run('cp', '-rs', r.dir, copy)
    run('bash', '-ec', sections('docs/guide/installing.md')['Verify a download'][0], cwd=copy, env={**os.environ, 'GNUPGHOME': r.work})
    listed = {line.split()[1] for line in read(r.dir + '/SHA256SUMS').splitlines()}
    assert listed == set(os.listdir(r.dir)) - {'SHA256SUMS', 'SHA256SUMS.asc', 'dists'}, listed
    run('micromamba', 'create', '-q', '-y', '-p', r.work + '/tools', '--override-channels', '-c', 'conda-forge',
        'kubernetes-helm', 'actionlint')
    chart = run(r.work + '/tools/bin/helm', 'template', 'tercet-csi', 'tercet-csi', '--repo', r.url, '--set', 'servers={m1}',
                env={'HOME': r.work})
    name = re.search(r'"RepoTags": \[(".*?")', run('tar', '-xOf', r.image, 'manifest.json'))[1]
    assert 'image: ' + name in chart, name
    subprocess.run([r.work + '/tools/bin/actionlint'], cwd=SOURCE, check=True)


def install(r):
    releases = (r.releases * 4)[:4]
    with FreshLan(releases, r.work) as lan:
        m1, _, _, client = lan.machines
        for machine, block in steps(lan, 'Install the software'):
            r.install(machine, block)
        for machine, debian in zip(lan.machines[:3], releases):
            assert 'deb' + debian in machine.sh('dpkg-query -W tercet')
        assert not re.search('tercet|fuse|zmq|rocksdb|msgpack', client.sh('dpkg-query -W'))
        create_cluster(lan)
        for machine in lan.machines[:len(r.releases)]:
            r.install(machine, 'apt install -y tercet-gateway tercet-csi libtercet-dev')
            assert machine.sh('tercet-gateway --version; tercet-csi --version').count(r.version) == 2
        assert 'No timer' in client.sh('tercet mirror add copy /mnt/tercet/project /srv/copy --every=1h')
        client.sh('tercet mirror run copy; grep -r draft /srv/copy; tercet mirror remove copy')
        client.reboot()
        client.sh('until mountpoint /mnt/tercet; do sleep 1; done; cmp data /mnt/tercet/data; ' + HEALTHY, timeout=180)
        m1.cut()
        client.sh('cp data /mnt/tercet/later; umount /mnt/tercet; mount /mnt/tercet; cmp data /mnt/tercet/later', timeout=180)


def previous_packages(r):
    """Builds them with that release's own tools/package, without optimization to save time."""
    work = r.work + '/previous'
    run('git', 'clone', '-q', '--no-checkout', SOURCE, work + '/source')
    run('git', '-C', work + '/source', 'checkout', '-q', RELEASES['previous'])
    with open(work + '/source/tools/install-deps', 'w') as f:  # The build root has the dependencies.
        f.write('#!/bin/sh\n')
    run(SOURCE + '/packaging/build-root', '--debian=' + r.releases[0], '--work=' + work, 'env', 'DEB_BUILD_OPTIONS=noopt noautodbgsym',
        'DEB_CFLAGS_SET=-O0', 'DEB_CPPFLAGS_SET=', 'DPKG_DEB_COMPRESSOR_TYPE=gzip', 'source/tools/package', '--output=/build')
    return glob.glob(work + '/*.deb')


def upgrade(r):
    old = previous_packages(r)
    with FreshLan(r.releases[:1] * 4, r.work) as lan:
        client = lan.machines[3]
        for machine in lan.machines:
            for package in old:
                shutil.copy(package, '/proc/%d/root/tmp' % machine.pid)
            machine.online('apt-get update; apt-get install -y /tmp/*.deb')
        previous = re.search(r'\d+\.\d+\.\d+', client.sh('tercet --version'))[0]
        assert previous != r.version
        create_cluster(lan)
        client.sh('tercet snapshot create /mnt/tercet/project before')
        writer = client.start(WRITER)
        wait_until('the writer', lambda: client.sh('cat /mnt/tercet/log 2>/dev/null || :'), 60)
        for machine in lan.machines:
            r.install(machine, README['Install the software'][0] + 'apt upgrade -y')
            assert machine.sh("dpkg-query -W '*tercet*'").count('\t' + r.version) == len(old)
            machine.sh('tercet mount --upgrade --all' if machine is client else
                       "tercet ok-to-stop --wait; systemctl restart 'tercet-meta@*' 'tercet-storage@*'", timeout=300)
        wait_until('the new version everywhere', lambda: '"%s' % previous not in lan.machines[0].sh('tercet status --json || :'), 120, 1)
        lan.machines[0].sh(HEALTHY + '; tercet meta upgrade; ' + HEALTHY, timeout=300)
        client.sh('touch stop')
        count = writer.communicate(timeout=120)[0]
        assert writer.returncode == 0, count
        client.sh('umount /mnt/tercet; mount /mnt/tercet; cmp data /mnt/tercet/data; seq %d | cmp - /mnt/tercet/log' % int(count))
        assert client.sh('cat /mnt/tercet/project/.snapshots/before/notes') == 'draft\n'


def portable(r):
    """That test runs its servers on the host, so they come from the package for the host's Debian release."""
    debian, build = read('/etc/debian_version').split('.')[0], r.work + '/servers'
    packages = glob.glob('%s/tercet_*deb%s*_%s.deb' % (glob.escape(r.dir), debian, r.arch))
    assert packages, 'the release has no package for this host'
    run('dpkg-deb', '-x', packages[0], build)
    run('sh', '-ec', 'mv usr/sbin tools; mv usr/bin/* tools', cwd=build)
    archives = glob.glob(glob.escape(r.dir) + '/tercet-client-*-linux-*.tar.gz')
    assert archives
    for archive in archives:
        subprocess.run([SOURCE + '/tests/portable/test-archive.py', archive], env={**os.environ, 'TERCET_BUILD': build}, check=True)


def image(r):
    def node(*command, **options):
        return run(SOURCE + '/tests/containers/podman-node', *command, env={**os.environ, 'TERCET_NODE_DIR': r.work + '/node'}, **options)

    def sh(script):
        return node('run', 'timeout', '600', 'sh', '-ec', 'cd packaging/container; ' + script, stdin=subprocess.DEVNULL)

    node('install')
    node('start')
    try:
        with open(r.image, 'rb') as archive:
            name = node('run', 'podman', 'load', '--quiet', stdin=archive).split()[-1]
        sh('podman tag %s docker.io/library/tercet' % name)
        assert 'usage' in sh('podman run --rm --network=none tercet').lower()
        sh('docker-compose --profile mount up -d; until findmnt -t fuse.tercet /mnt/tercet; do sleep 1; done')
        sh('cp /usr/bin/bash /mnt/tercet; sync /mnt/tercet/bash; cmp /usr/bin/bash /mnt/tercet/bash')
        sh('until docker-compose exec -T gateway tercet status; do sleep 1; done; docker-compose --profile mount down -v')
    finally:
        node('stop')


def main():
    parts = {part.__name__: part for part in (files, install, upgrade, portable, image)}
    parser = argparse.ArgumentParser(prog='tools/test-release', description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--release', metavar='DIR', default=SOURCE + '/build-release', help='default: build-release')
    parser.add_argument('part', nargs='*', default=list(parts))
    args = parser.parse_args()
    if set(args.part) - set(parts):
        parser.error('the parts are ' + ', '.join(parts))
    if not os.path.exists(args.release + '/SHA256SUMS'):
        parser.error('%s is not a release; tools/release builds one' % args.release)
    if os.geteuid():
        parser.error('run this as root, because it creates namespaces and mounts')
    for mode in '--release', '--containers':
        subprocess.run([SOURCE + '/tools/install-deps', mode], check=True)
    failed = 0
    with tempfile.TemporaryDirectory(prefix='tercet-release-') as work:
        release = Release(os.path.abspath(args.release), work)
        for name in args.part:
            try:
                parts[name](release)
                print('ok -', name, flush=True)
            except (Exception, SystemExit):  # A part that would be skipped has not passed.
                traceback.print_exc()
                print('not ok -', name, flush=True)
                failed += 1
    print('%d passed, %d failed' % (len(args.part) - failed, failed))
    return int(failed > 0)


if __name__ == '__main__':
    sys.exit(main())
