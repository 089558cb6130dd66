# SPDX-License-Identifier: Apache-2.0
"""Makes the directory of a release an apt repository, with one suite for each Debian release."""
import gzip
from pathlib import Path

from checkout import Failure, run
from signing import Gpg

SUITES = {'12': 'bookworm', '13': 'trixie'}


def write(directory: Path, suite: str, packages: dict[str, list[Path]], gpg: Gpg) -> None:
    """@packages lists the suite's files for each architecture. They are at the top of @directory."""
    top = directory / 'dists' / suite
    for arch, files in packages.items():
        index = ''.join(run('apt-ftparchive', 'packages', file.name, cwd=directory) for file in files)
        if not files or index.count(f'\nArchitecture: {arch}\n') != len(files):  # apt-ftparchive only warns about a corrupt package
            raise Failure(f'the packages for {suite} on {arch} are missing, corrupt or for another architecture')
        target = top / 'main' / f'binary-{arch}'
        target.mkdir(parents=True)
        (target / 'Packages').write_bytes(index.encode())
        (target / 'Packages.gz').write_bytes(gzip.compress(index.encode(), mtime=0))
    fields = {'Origin': 'Tercet', 'Label': 'Tercet', 'Suite': suite, 'Codename': suite, 'Components': 'main',
              'Architectures': ' '.join(packages)}
    options = [f'-oAPT::FTPArchive::Release::{name}={value}' for name, value in fields.items()]
    (top / 'Release').write_text(run('apt-ftparchive', *options, 'release', '.', cwd=top))
    gpg('--output', top / 'InRelease', '--clearsign', top / 'Release')
