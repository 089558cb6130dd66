#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Runs the commands of docs/guide/locked-backups.md. Before the restore, every key is overwritten and deleted: by root on a mount, with
the client's S3 key, and with a key that has every right."""
import errno
import os
import shlex
import shutil
import subprocess
import time
from pathlib import Path

import suite
from cluster import BUILD, Cluster, fails_with, make_tree, need_fuse, need_root, same_tree, skip, wait_until
from manual import sections
from s3 import Client, Key, S3Gateway, make_key, users_file

suite.declare('heavy ram')

PAGE = sections('docs/guide/locked-backups.md')


class Shell:
    """Keeps the exported key between blocks. Its environment names no other endpoint or source of credentials."""

    def __init__(self, c: Cluster, gateway: S3Gateway) -> None:
        self.dir, self.gateway = c.dir, gateway
        self.env = {'PATH': os.path.abspath(BUILD) + '/tools:' + os.environ['PATH'], 'HOME': c.dir, 'TERCET_CONFIG': c.conf,
                    'AWS_EC2_METADATA_DISABLED': 'true', 'RESTIC_PASSWORD': 'test'}

    def run(self, block: str) -> Client:
        script = block.replace('http://m1:7481', self.gateway.endpoint) + 'echo; echo $AWS_ACCESS_KEY_ID $AWS_SECRET_ACCESS_KEY'
        p = subprocess.run(['bash', '-ec', script], cwd=self.dir, env=self.env, stdin=subprocess.DEVNULL, capture_output=True, text=True,
                           timeout=300)
        assert p.returncode == 0, (block, p.stdout, p.stderr)
        key = Key(*p.stdout.splitlines()[-1].split())
        self.env.update(AWS_ACCESS_KEY_ID=key.id, AWS_SECRET_ACCESS_KEY=key.secret)
        return Client(self.gateway, key)


def next_second() -> str:
    """Returns a time after every earlier change and before every later one. Listings have whole seconds."""
    second = int(time.time()) + 1
    wait_until('the next second has passed', lambda: time.time() > second + 1.1)
    return time.strftime('%Y-%m-%dT%H:%M:%SZ', time.gmtime(second))


def destroy_on_mount(top: Path, keys: list[str]) -> None:
    for path in (top / key for key in keys):
        assert fails_with(errno.EPERM, path.write_bytes, b'ransom') and fails_with(errno.EPERM, os.truncate, path, 0)
        (top / 'new').write_bytes(b'ransom')
        (top / 'new').replace(path)
        path.unlink()


def destroy_through_s3(client: Client, keys: list[str]) -> None:
    for key in keys:
        client.put('/vault/' + key, b'ransom')
        client.delete('/vault/' + key)
    versions = client.request('GET', '/vault', query={'versions': ''}).expect().xml.findall('Version')
    assert len(versions) >= 2 * len(keys)
    for v in versions:
        client.request('DELETE', '/vault/' + v.findtext('Key'), query={'versionId': v.findtext('VersionId')},
                       x_amz_bypass_governance_retention='true').expect(403, 'AccessDenied')
    assert client.request('DELETE', '/vault').status in (403, 409)


def main() -> None:
    need_fuse()
    need_root('deleting as root on a mount')
    if not all(map(shutil.which, ('aws', 'rclone', 'restic'))):
        skip('awscli, rclone and restic are needed; run tools/install-deps --tests')
    with Cluster(1, 3, cluster_conf='pg_count=16') as c:
        with open(c.conf, 'a') as f:
            f.write('[gateway]\nusers = %s\n' % users_file(c))
        governor = make_key(c.start(), 'governor', '--role=write', '--governance', '--directory=/s3')
        gateway, mount, source = S3Gateway(c).start_serving(governor), c.mount().path, c.dir + '/source'
        make_tree(source, 20)
        server, client = Shell(c, gateway), Shell(c, gateway)
        make_keys, make_bucket = PAGE['Create the bucket']
        server.run(make_keys)
        thief = client.run('export $(cat c1.env)\n')
        wait_until('the gateway knows the keys', lambda: thief.request('GET', '/').status == 200)
        server.run(make_bucket)
        client.run(PAGE['Back up'][0].replace('/home', shlex.quote(source)))

        keys, before = thief.keys('vault'), next_second()
        destroy_on_mount(Path(mount, 's3/vault'), keys[::2])
        destroy_through_s3(thief, keys)
        destroy_through_s3(Client(gateway, governor), keys)
        assert fails_with(errno.ENOTEMPTY, shutil.rmtree, mount + '/s3/vault') and thief.keys('vault') == []
        c.tercet('trash', 'empty', mount)
        thief.put('/vault/config/obstacle')  # A directory now has the name of a key.

        copy, in_place = (block.replace('2026-12-18T14:00:00Z', before) for block in PAGE['Restore after an attack'])
        server.run(copy)
        same_tree(source, c.dir + '/restored' + source)
        owner = server.run(in_place.replace('/mnt/tercet', mount))
        assert owner.keys('vault') == keys
        server.run('restic -r s3:http://m1:7481/vault restore latest --verify --target again\n')
        same_tree(source, c.dir + '/again' + source)


if __name__ == '__main__':
    main()
