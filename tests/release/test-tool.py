#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests tools/release in a copy of this checkout, with stand-ins for the builds. apt, GnuPG and git are the real programs."""
import hashlib
import json
import os
import re
import shutil
import subprocess
import tarfile
import tempfile
from pathlib import Path

SOURCE = Path(__file__).resolve().parents[2]
STAND_INS = {
    'tools/install-deps': '',
    'tools/portable': 'echo "${1#*=}/client-${2#*=}.tar.gz" | tee "${1#*=}/client-${2#*=}.tar.gz"',
    'packaging/release/image-root': 'tar -cf "$3" README.md',
    'tools/package': r'''out=${1#*=} version=1+deb${2#*=} arch=${3#*=}
mkdir -p "$out/p/DEBIAN"
printf 'Package: tercet\nVersion: %s\nArchitecture: %s\nMaintainer: x\nDescription: x\n' $version $arch >"$out/p/DEBIAN/control"
deb=$out/tercet_${version}_$arch.deb
dpkg-deb -b "$out/p" "$deb" >&2
echo "$deb"
eval "${FAULT:-}"''',
}


def sh(command, status=0):
    r = subprocess.run(['bash', '-ec', command], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    assert r.returncode == status and 'Traceback' not in r.stdout, (command, r.returncode, r.stdout)
    return r.stdout


def refused(command, reason, status=1):
    assert reason in (output := sh(command, status)), output
    assert not Path('build-release').exists()


def make_checkout(work):
    os.environ.update(HOME=work, XDG_DATA_HOME=work, GNUPGHOME=work, GIT_CONFIG_GLOBAL=work + '/gitconfig', LC_ALL='C.UTF-8',
                      TERCET_CACHE=work + '/cache')
    os.mkdir(work + '/a clone')
    os.chdir(work + '/a clone')
    subprocess.run(['cp', '-r', '--parents', '-t', os.getcwd(), 'meson.build', 'README.md', 'CHANGELOG.md', '.gitignore', 'debian',
                    'docs/man', 'packaging', 'tools', 'tests/tiers', 'tests/pass_cache.py'], cwd=SOURCE, check=True)
    for name, text in STAND_INS.items():
        Path(name).write_text('#!/bin/bash -e\n' + text + '\n')
        Path(name).chmod(0o755)
    version = re.match('version=(.*)', sh('tools/release --check'))[1]
    sh('tools/release --set-repository=; git init -q; git config user.name test; git config user.email test@example.org')
    sh('git add .; git commit -qm first')
    return version


def versions(version):
    for name in ('meson.build', 'debian/changelog', 'CHANGELOG.md', 'README.md', 'docs/man/tercet.1.in',
                 'packaging/helm/tercet-csi/Chart.yaml', 'packaging/kubernetes/kustomization.yaml'):
        Path(name).write_text(Path(name).read_text().replace(version, '99.0.0'))
        refused('tools/release', name + ' has 99.0.0')
        sh('git checkout .')
    refused('git tag v99.0.0; tools/release', 'tagged v99.0.0')
    sh('git tag -d v99.0.0')


def refusals():
    refused('touch stray; tools/release', '?? stray')
    refused('rm stray; tools/release --output=docs', 'exists already')
    refused('tools/release --output=out', 'part of the source')
    refused('tools/release --publish --arch=amd64', 'only to a build', 2)
    refused('tools/release --publish --check', 'not allowed', 2)
    refused('tools/release --key=', 'must not be empty', 2)
    refused('tools/release --publish', '--set-repository')
    for name in 'owner', 'https://example.org/a', 'a/b c', 'a/b.git':
        refused('tools/release --set-repository="%s"' % name, 'OWNER/NAME')
    refused('echo a/b >>packaging/release/github-repository; tools/release --check', 'README.md disagrees')
    sh('git checkout .')


def record(revision, **verdicts):
    """Writes the record of a full tier that consists of the tests "a" and "b"."""
    path = Path('../cache/trees', sh('git rev-parse %s^{tree}' % revision).strip())
    path.parent.mkdir(parents=True, exist_ok=True)
    entries = [{'expected': ['a', 'b']}, *({'test': test, 'verdict': verdict} for test, verdict in verdicts.items())]
    path.write_text('\n'.join(map(json.dumps, entries)))


def untested_trees():
    record('HEAD~', a='passed', b='passed')
    refused('tools/release --publish', 'has not been started on this tree')
    for verdicts in {}, {'b': 'failed'}, {'b': 'skipped'}:
        record('HEAD', a='passed', **verdicts)
        refused('tools/release --publish', '1 of 2 tests have not passed on this tree, such as b')
    assert sh('git tag') == ''


def publishing(version):
    """git redirects the GitHub address to a directory."""
    sh('tools/release --set-repository=Example/Tercet; git commit -qam address')
    readme = Path('README.md').read_text()
    assert 'url=https://example.github.io/Tercet\n' in readme and 'no public package' not in readme
    refused('tools/release --publish', 'no git remote')
    sh('git config url.../remote/.insteadOf git@github.com:; git remote add up git@github.com:Example/Tercet.git')
    sh('git init -q --bare ../remote/Example/Tercet.git; ln -s /bin/false .git/hooks/pre-push')
    untested_trees()
    record('HEAD', a='passed', b='passed')
    refused('tools/release --publish', 'git failed')
    assert sh('rm .git/hooks/pre-push; git tag') == ''
    refused('git tag v%s HEAD~; tools/release --publish' % version, 'another commit')
    sh('git tag -d v%s; tools/release --publish' % version)
    assert sh('git -C ../remote/Example/Tercet.git rev-list -1 v' + version) == sh('git rev-parse HEAD')
    refused('tools/release --publish', 'raise the version')


def failed_builds():
    refused('tools/release --key=README.md', 'cannot sign')
    for fault, reason in ('exit 1', 'package failed'), ('echo x >"$deb"', 'corrupt'), ('touch stray', '?? stray'):
        refused("FAULT='%s' tools/release --arch=amd64 --debian=12" % fault, reason)
    os.remove('stray')
    assert Path('../tercet/release-key.asc').stat().st_mode & 0o777 == 0o600
    refused('tools/release --new-key=../tercet/release-key.asc', 'exists already')


def apt(suite, arch, status=0):
    top = Path(tempfile.mkdtemp(dir='..')).resolve()
    for name in 'var/lib/apt/lists/partial', 'etc/apt':
        (top / name).mkdir(parents=True)
    (top / 'etc/apt/sources.list').write_text('deb [signed-by={0}/tercet.asc] copy:{0} {1} main\n'.format(top.parent / 'out', suite))
    (top / 'conf').write_text('Dir "%s"; APT::Architecture "%s"; APT::Architectures ""; APT::Sandbox::User "root";\n' % (top, arch))
    return sh('cd %s; export APT_CONFIG=$PWD/conf; apt-get update; apt-get download tercet; ls *.deb' % top, status)


def complete_build(version):
    assert 'Created the signing key' not in sh('umask 077; tools/release --output=../out')
    assert sh('find ../out ! -perm -o=r; ls -d ../out*') == '../out\n'
    sh('cd ../out; gpg --dearmor <tercet.asc >../key.gpg; gpgv --keyring ../key.gpg SHA256SUMS.asc SHA256SUMS; sha256sum -c SHA256SUMS')
    sh('grep -r "PRIVATE KEY" ../out', 1)
    assert apt('bookworm', 'amd64').endswith('tercet_1+deb12_amd64.deb\n') and apt('trixie', 'arm64').endswith('tercet_1+deb13_arm64.deb\n')
    sh('sed -i s/^Label:/Label:x/ ../out/dists/trixie/InRelease')
    assert 'not signed' in apt('trixie', 'arm64', 100)
    notes = Path('../out/RELEASE-NOTES.md').read_text()
    assert notes.startswith('# Tercet %s\n' % version) and '\n## ' not in notes and not re.search(r'\]\((?!https:)', notes), notes
    assert '  repository: ghcr.io/example/tercet\n' in sh('tar -xOf ../out/tercet-csi-%s.tgz tercet-csi/values.yaml' % version)
    with tarfile.open('../out/tercet-image-%s-arm64.tar' % version) as image:
        def blob(descriptor):
            data = image.extractfile('blobs/' + descriptor['digest'].replace(':', '/')).read()
            assert ('sha256:' + hashlib.sha256(data).hexdigest(), len(data)) == (descriptor['digest'], descriptor['size'])
            return data

        manifest = json.loads(blob(json.load(image.extractfile('index.json'))['manifests'][0]))
        assert json.loads(blob(manifest['config']))['architecture'] == 'arm64' and blob(manifest['layers'][0])


with tempfile.TemporaryDirectory() as directory:
    current = make_checkout(directory)
    versions(current)
    refusals()
    publishing(current)
    if os.geteuid():
        print('SKIP (machine): building a release requires root')
    elif not all(map(shutil.which, ('gpg', 'gpgv', 'apt-ftparchive'))):
        print('SKIP: GnuPG or apt-utils is not installed: tools/install-deps --tests')
    else:
        failed_builds()
        complete_build(current)
