# SPDX-License-Identifier: Apache-2.0
"""The OpenPGP key that signs a release. It is one file, and the user's own keyring is never touched."""
import contextlib
import hashlib
import os
import tempfile
from pathlib import Path
from typing import Callable, Iterator

from checkout import Failure, run

Gpg = Callable[..., str]


def default_key() -> Path:
    return Path(os.environ.get('XDG_DATA_HOME') or Path.home() / '.local/share').absolute() / 'tercet/release-key.asc'


@contextlib.contextmanager
def empty_keyring() -> Iterator[Gpg]:
    with tempfile.TemporaryDirectory(prefix='tercet-gpg.') as home:
        try:
            yield lambda *arguments: run('gpg', '--homedir', home, '--batch', '--quiet', '--armor', '--digest-algo=SHA512',
                                         '--pinentry-mode=loopback', '--passphrase', '', *arguments)
        finally:
            run('gpgconf', '--homedir', home, '--kill', 'all')


def create_key(path: Path) -> None:
    """The key does not expire, because machines have no way to receive a renewed one."""
    if path.exists():
        raise Failure(f'{path} exists already; machines that trust this key would reject releases that another key has signed')
    path.parent.mkdir(parents=True, exist_ok=True)
    with empty_keyring() as gpg, tempfile.NamedTemporaryFile('w', dir=path.parent) as file:
        gpg('--quick-generate-key', 'Tercet releases', 'ed25519', 'sign', 'never')
        file.write(gpg('--export-secret-keys'))
        file.flush()
        os.fsync(file.fileno())
        os.link(file.name, path)
    print(f'Created the signing key {path}. Keep it secret and back it up, because later releases need the same key.', flush=True)


@contextlib.contextmanager
def keyring_with(path: Path) -> Iterator[Gpg]:
    """Tries the key at once, so that a wrong one does not waste a build."""
    with empty_keyring() as gpg:
        try:
            gpg('--import', path)
            gpg('--output=-', '--detach-sign', os.devnull)
        except Failure:
            raise Failure(f'cannot sign with {path}; it must be a valid secret OpenPGP key without a passphrase') from None
        yield gpg


def sha256(path: Path) -> str:
    digest = hashlib.sha256()
    with path.open('rb') as file:
        while block := file.read(1 << 20):
            digest.update(block)
    return digest.hexdigest()


def sign_directory(directory: Path, gpg: Gpg) -> None:
    """Adds the public key and signed checksums. The apt indexes in the subdirectory have signatures of their own."""
    (directory / 'tercet.asc').write_text(gpg('--export'))
    sums = ''.join(f'{sha256(path)}  {path.name}\n' for path in sorted(directory.iterdir()) if path.is_file())
    (directory / 'SHA256SUMS').write_text(sums)
    gpg('--detach-sign', directory / 'SHA256SUMS')
