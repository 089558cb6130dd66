# SPDX-License-Identifier: Apache-2.0
"""The checkout from which a release is made: its commit, its version numbers and its changelog."""
import re
import subprocess
from pathlib import Path

SOURCE = Path(__file__).resolve().parents[2]
# The first match in each of these files must be the version of meson.build.
VERSIONS = [
    ('debian/changelog', r'^tercet \((.*?)\)'),
    ('CHANGELOG.md', r'^## (\S+)'),
    ('README.md', r'This\s+is\s+version\s+([\d.]*\d)'),
    ('packaging/helm/tercet-csi/Chart.yaml', r'^version: (\S+)'),
    ('packaging/helm/tercet-csi/Chart.yaml', r'^appVersion: "(.*?)"'),
    ('README.md', r'/tercet-client-([\d.]*\d)-linux'),
    ('README.md', r'^tercet-client-(.*?)/install'),
    ('packaging/kubernetes/kustomization.yaml', r'^ +newTag: "(.*?)"'),
    *(('docs/man/' + page.name, r'^\.TH .*?"Tercet (.*?)"') for page in sorted(SOURCE.glob('docs/man/*.[1-8]*'))),
]


class Failure(Exception):
    """Its message is all that the user needs to see."""


def run(*command: str | Path, cwd: Path = SOURCE) -> str:
    """Returns the command's standard output. Its messages go to the user."""
    done = subprocess.run(command, cwd=cwd, stdout=subprocess.PIPE, encoding='utf-8')
    if done.returncode:
        raise Failure(f'{Path(command[0]).name} failed with exit status {done.returncode}')
    return done.stdout


def git(*arguments: str | Path) -> str:
    return run('git', *arguments).strip()


def read(name: str) -> str:
    return (SOURCE / name).read_text(encoding='utf-8')


def value_in(name: str, pattern: str) -> str:
    match = re.search(pattern, read(name), re.M)
    return match[1] if match else 'no version number'


def checked_version() -> str:
    version = value_in('meson.build', r"^  version: '(\d+\.\d+\.\d+)'")
    wrong = [f'{name} has {number}' for name, pattern in VERSIONS if (number := value_in(name, pattern)) != version]
    wrong += [f'this commit is tagged {tag}' for tag in tags() if tag != 'v' + version]
    if wrong:
        raise Failure('\n  '.join([f'the version numbers disagree. meson.build has {version}, but:', *wrong]))
    return version


def tags() -> list[str]:
    return git('tag', '--points-at', 'HEAD', 'v[0-9]*').split() if (SOURCE / '.git').exists() else []


def clean_commit() -> str:
    if not (SOURCE / '.git').exists():
        raise Failure('a release is made from a git clone; without one, use tools/package')
    if changes := run('git', '--no-optional-locks', 'status', '--porcelain', '--untracked-files=normal'):
        raise Failure('a release contains exactly one commit, so commit or remove these changes first:\n' + changes.rstrip())
    return git('rev-parse', 'HEAD')


def notes(version: str, repository: str | None) -> str:
    """Returns the newest entry of the changelog. Its relative links would lead nowhere outside the source tree."""
    revision = 'v' + version if tags() else git('rev-parse', 'HEAD')
    entry = re.split(r'(?m)^## .*\n', read('CHANGELOG.md'))[1].strip().replace('](#', '](CHANGELOG.md#')
    link = rf'[\1](https://github.com/{repository}/blob/{revision}/\2)' if repository else r'\1 (`\2`)'
    entry = re.sub(r'\[([^]]+)\]\(([^):]+)\)', link, entry)
    title = f'Tercet {version}' if tags() else f'Tercet {version}, development build of commit {revision[:7]}'
    return f'# {title}\n\n{entry}\n'
