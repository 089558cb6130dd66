# SPDX-License-Identifier: Apache-2.0
"""Builds the container image without a container engine, as an OCI archive that also has the manifest which `docker load` expects."""
import json
import tempfile
from pathlib import Path

import address
from checkout import SOURCE, git, run
from signing import sha256

TYPE = 'application/vnd.oci.image.'


def add_blob(layout: Path, file: Path, kind: str) -> dict[str, object]:
    """Moves @file into the layout, and returns its descriptor."""
    blob = file.rename(layout / 'blobs/sha256' / sha256(file))
    return {'mediaType': TYPE + kind, 'digest': 'sha256:' + blob.name, 'size': blob.stat().st_size}


def write_json(path: Path, value: object) -> Path:
    path.write_text(json.dumps(value))
    return path


def path_of(descriptor: dict[str, object]) -> str:
    return 'blobs/' + str(descriptor['digest']).replace(':', '/')


def write(directory: Path, version: str, repository: str | None, suite: str, arch: str, packages: list[Path]) -> None:
    name = f'{address.image(repository)}:{version}'
    labels = {'title': 'Tercet', 'version': version, 'revision': git('rev-parse', 'HEAD')}
    if repository:
        labels['source'] = 'https://github.com/' + repository
    with tempfile.TemporaryDirectory(dir=directory) as work:
        layout, root, new = Path(work), Path(work, 'root.tar'), Path(work, 'new')
        (layout / 'blobs/sha256').mkdir(parents=True)
        run(SOURCE / 'packaging/release/image-root', suite, arch, root, *packages)
        platform = {'os': 'linux', 'architecture': arch}
        created = git('log', '-1', '--format=%cI')
        config = add_blob(layout, write_json(new, {
            **platform, 'created': created, 'history': [{'created': created, 'created_by': 'tools/release'}],
            'rootfs': {'type': 'layers', 'diff_ids': ['sha256:' + sha256(root)]},
            'config': {'Cmd': ['tercet', '--help'], 'Env': ['PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin'],
                       'Labels': {'org.opencontainers.image.' + key: value for key, value in labels.items()}}}), 'config.v1+json')
        run('gzip', '--no-name', root)
        layer = add_blob(layout, layout / 'root.tar.gz', 'layer.v1.tar+gzip')
        write_json(new, {'schemaVersion': 2, 'mediaType': TYPE + 'manifest.v1+json', 'config': config, 'layers': [layer]})
        manifest = add_blob(layout, new, 'manifest.v1+json')
        full_name = name if repository else 'docker.io/library/' + name  # This is how the engines expand a short name.
        names = {'io.containerd.image.name': full_name, 'org.opencontainers.image.ref.name': full_name}
        manifest.update(platform=platform, annotations=names)
        write_json(layout / 'index.json', {'schemaVersion': 2, 'manifests': [manifest]})
        write_json(layout / 'oci-layout', {'imageLayoutVersion': '1.0.0'})
        write_json(layout / 'manifest.json', [{'Config': path_of(config), 'RepoTags': [name], 'Layers': [path_of(layer)]}])
        run('tar', '--sort=name', '--owner=0', '--group=0', '--mtime=' + created, '-cf', directory / f'tercet-image-{version}-{arch}.tar',
            'blobs', 'index.json', 'manifest.json', 'oci-layout', cwd=layout)
