# SPDX-License-Identifier: Apache-2.0
"""Packages the Helm chart, and makes the directory of a release a chart repository."""
import json
import re
import tempfile
from pathlib import Path

from checkout import SOURCE, Failure, git, value_in, run
from signing import sha256

NAME = 'tercet-csi'
CHART = 'packaging/helm/' + NAME


def write(directory: Path, version: str, image: str) -> None:
    archive = directory / f'{NAME}-{version}.tgz'
    created = git('log', '-1', '--format=%cI')
    with tempfile.TemporaryDirectory() as work:
        run('cp', '--parents', '-t', work, *run('git', 'ls-files', NAME, cwd=(SOURCE / CHART).parent).splitlines(),
            cwd=(SOURCE / CHART).parent)
        values = Path(work, NAME, 'values.yaml')
        text, count = re.subn(r'(?m)^image:\n  repository: .*', f'image:\n  repository: {image}', values.read_text())
        if count != 1:
            raise Failure(f'cannot find image.repository in {CHART}/values.yaml')
        values.write_text(text)
        run('tar', '-C', work, '--sort=name', '--owner=0', '--group=0', '--mode=a+rX', '--mtime=' + created, '-czf', archive, NAME)
    entry = {'apiVersion': 'v2', 'name': NAME, 'version': version, 'appVersion': version, 'created': created, 'digest': sha256(archive),
             'description': value_in(CHART + '/Chart.yaml', '^description: (.*)'), 'urls': [archive.name]}
    (directory / 'index.yaml').write_text(json.dumps({'apiVersion': 'v1', 'entries': {NAME: [entry]}}, indent=2) + '\n')
