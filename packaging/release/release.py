# SPDX-License-Identifier: Apache-2.0
"""Builds a release of the current commit into one directory, which any web server can serve: the Debian packages with a signed apt
repository, the container images, the Helm chart, the portable client, the source, checksums and the release notes. Building needs root.
docs/internals/RELEASING.md describes the procedure."""
import argparse
import os
import re
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

import address
import apt_index
import checkout
import helm_chart
import oci_image
import signing
from checkout import SOURCE, Failure, git, run

ARCHITECTURES = ['amd64', 'arm64']


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog='tools/release', description=__doc__, allow_abbrev=False)
    parser.add_argument('--output', metavar='DIR', help='a directory that does not exist yet (default: build-release)')
    parser.add_argument('--debian', action='append', choices=list(apt_index.SUITES), help='build only for this Debian release')
    parser.add_argument('--arch', action='append', choices=ARCHITECTURES, help='build only for this architecture')
    parser.add_argument('--key', metavar='FILE', help='the signing key (default: ~/.local/share/tercet/release-key.asc, which is created)')
    other = parser.add_argument_group('instead of building').add_mutually_exclusive_group()
    other.add_argument('--check', action='store_true', help='check the version numbers and the address, and print them')
    other.add_argument('--new-key', metavar='FILE', help='create a signing key')
    other.add_argument('--set-repository', metavar='OWNER/NAME', help='set the GitHub repository, and write its address into the README')
    other.add_argument('--publish', action='store_true', help='if tools/test --full has passed on this commit, tag it and push the tag, '
                       'so that GitHub builds and publishes it')
    args = parser.parse_args()
    given = {name for name, value in vars(args).items() if value not in (None, False)}
    if len(given) > 1 and given - {'output', 'debian', 'arch', 'key'}:
        parser.error('--output, --debian, --arch and --key apply only to a build')
    if '' in (args.output, args.key, args.new_key):
        parser.error('a file name must not be empty')
    return args


def collect(directory: Path, tool: str, *options: str) -> list[Path]:
    """Runs a tool that prints the paths of its results, and moves those into @directory. Its log stays beside that directory."""
    print('== tools/' + tool, *options, flush=True)
    results = run(SOURCE / 'tools' / tool, f'--output={directory.parent}', *options).splitlines()
    if not results:
        raise Failure(f'tools/{tool} built nothing')
    targets = {Path(result): directory / Path(result).name for result in results}
    for result, target in targets.items():
        if target.exists() and signing.sha256(target) != signing.sha256(result):  # The architectures share one archive of sources.
            raise Failure(f'two builds disagree about {target.name}; delete the cache of tools/{tool}, and try again')
    return [result.rename(target) for result, target in targets.items()]


def fill(directory: Path, args: argparse.Namespace, version: str, repository: str | None, gpg: signing.Gpg) -> None:
    releases, architectures = sorted(set(args.debian or apt_index.SUITES)), sorted(set(args.arch or ARCHITECTURES))
    for arch in architectures:
        collect(directory, 'portable', '--arch=' + arch)
    packages = {}
    for debian in releases:
        packages[debian] = {arch: collect(directory, 'package', '--debian=' + debian, '--arch=' + arch) for arch in architectures}
        apt_index.write(directory, apt_index.SUITES[debian], packages[debian], gpg)
    for arch, files in packages[releases[0]].items():
        print('== container image for', arch, flush=True)
        oci_image.write(directory, version, repository, apt_index.SUITES[releases[0]], arch, files)
    helm_chart.write(directory, version, address.image(repository))
    git('archive', f'--prefix=tercet-{version}/', '-o', directory / f'tercet-{version}.tar.gz', 'HEAD')
    (directory / 'RELEASE-NOTES.md').write_text(checkout.notes(version, repository), encoding='utf-8')
    signing.sign_directory(directory, gpg)


def build(args: argparse.Namespace, version: str, repository: str | None) -> None:
    """The directory gets its name only when it is complete."""
    source = checkout.clean_commit(), checkout.tags()
    output = Path(args.output or SOURCE / 'build-release').resolve()
    if output.exists():
        raise Failure(f'{output} exists already; remove it, or choose another directory with --output')
    if output.is_relative_to(SOURCE) and subprocess.run(['git', 'check-ignore', '-q', f'{output}/'], cwd=SOURCE).returncode:
        raise Failure(f'{output} would become part of the source; choose a directory that git ignores, or one outside the clone')
    if os.geteuid():
        raise Failure('only root can create the Debian systems in which the packages are built; run this with sudo')
    print(run(SOURCE / 'tools/install-deps', '--release'), end='')
    key = Path(args.key or signing.default_key()).absolute()
    if not args.key and not key.exists():
        signing.create_key(key)
    os.umask(0o022)
    with signing.keyring_with(key) as gpg:
        output.parent.mkdir(parents=True, exist_ok=True)
        work = Path(tempfile.mkdtemp(prefix=output.name + '.incomplete-', dir=output.parent))
        try:
            (work / 'release').mkdir()
            fill(work / 'release', args, version, repository, gpg)
            if (checkout.clean_commit(), checkout.tags()) != source:
                raise Failure('the checkout changed during the build; build the release again')
            (work / 'release').rename(output)
        except BaseException:
            print(f'release: the incomplete build and its logs remain in {work}', file=sys.stderr)
            raise
        run('rm', '-r', work)
    print(f'Tercet {version}{"" if checkout.tags() else " (development build)"} is in {output}. tools/test-release tests it.')


def require_full_tier() -> None:
    done = subprocess.run([sys.executable, '-B', SOURCE / 'tests/tiers/record.py', git('rev-parse', 'HEAD^{tree}')],
                          stdout=subprocess.PIPE, encoding='utf-8')
    if done.returncode:
        raise Failure(f'only a tree on which all tests have passed is published; run tools/test --full. {done.stdout.strip()}')
    print(done.stdout, end='')


def publish(version: str, repository: str | None) -> None:
    commit, tag = checkout.clean_commit(), 'v' + version
    if not repository:
        raise Failure('there is no address to publish at; run tools/release --set-repository=OWNER/NAME, and commit the result')
    url = rf'.*[@/]github\.com[:/]{re.escape(repository)}(\.git)?/?'
    remotes = [name for name in git('remote').split() if re.fullmatch(url, git('config', f'remote.{name}.url'), re.I)]
    if not remotes:
        raise Failure(f'no git remote refers to {repository} on GitHub; add one with git remote add')
    require_full_tier()
    if git('ls-remote', '--tags', remotes[0], 'refs/tags/' + tag):
        raise Failure(f'{repository} has the tag {tag} already; raise the version, or rerun its workflow if that failed')
    created = not git('tag', '--list', tag)
    if created:
        git('tag', '--annotate', '--message=Tercet ' + version, tag)
    elif git('rev-parse', tag + '^{commit}') != commit:
        raise Failure(f'the local tag {tag} names another commit; check that out, or delete the tag')
    try:
        git('push', remotes[0], 'refs/tags/' + tag)
    except Failure:
        if created:
            git('tag', '--delete', tag)
        raise
    print(f'Pushed {tag}. The release is published when its workflow has passed: https://github.com/{repository}/actions')


def main() -> None:
    args = parse_arguments()
    if args.new_key:
        signing.create_key(Path(args.new_key).absolute())
    elif args.set_repository is not None:
        address.set_repository(args.set_repository)
        print(f'Updated README.md and {address.SETTING}. Commit both.')
    else:
        version, repository = checkout.checked_version(), address.checked_repository()
        if args.check:
            print(f'version={version}\nrepository={repository or ""}\nimage={address.image(repository)}')
        elif args.publish:
            publish(version, repository)
        else:
            build(args, version, repository)


if __name__ == '__main__':
    for number in signal.SIGTERM, signal.SIGHUP:  # The temporary keyring must not be left behind.
        signal.signal(number, signal.default_int_handler)
    try:
        main()
    except (Failure, OSError) as error:
        sys.exit(f'release: {error}')
    except KeyboardInterrupt:
        sys.exit(130)
