#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests that editing, copying and restoring files neither publishes S3 objects nor activates lifecycle rules."""
import os
import subprocess
import sys

from cluster import Cluster, need_fuse, need_root, wait_until
from s3 import Client, Rig, S3Gateway
from s3_settings import PUBLIC_DIR, put_setting

SETTING = 'trusted.tercet.s3.'
RULES = '<LifecycleConfiguration><Rule><Status>Enabled</Status><Expiration><Days>9</Days></Expiration></Rule></LifecycleConfiguration>'


def shell(directory: str, command: str) -> None:
    subprocess.run(['sh', '-ec', 'umask 022; ' + command], cwd=directory, check=True, timeout=120)


def public(r: Rig, bucket: str) -> list[str]:
    """Returns the keys that can be read without a signature."""
    return [key for key in r.b.keys(bucket) if r.b.send('GET', f'/{bucket}/{key}').status == 200]


def set_acl(r: Rig, path: str, acl: str) -> None:
    put_setting(r.a, path, 'acl', x_amz_acl=acl)


def has_rules(client: Client, bucket: str) -> bool:
    return client.request('GET', '/' + bucket, query={'lifecycle': ''}).status == 200


def copied_buckets(r: Rig) -> None:
    top = r.bucket('logs')
    set_acl(r, '/logs', 'public-read')
    put_setting(r.a, '/logs', 'lifecycle', RULES)
    r.a.put('/logs/plain')
    r.a.put('/logs/open', x_amz_acl='public-read')
    shell(r.mount + '/s3', 'cp -a logs by-cp; rsync -aX logs/ by-rsync; mkdir -p ../other; cp -a logs ../other')
    r.cluster.tercet('clone', top, r.mount + '/s3/by-clone')
    for copy in 'by-cp', 'by-rsync', 'by-clone':
        assert not public(r, copy) and r.b.send('GET', '/' + copy).status == 403
        assert b'copied from another bucket' in r.b.request('GET', '/' + copy, query={'lifecycle': ''}).body
        assert 'x-amz-expiration' not in r.b.head(f'/{copy}/plain')
    assert not has_rules(Client(r.gateways[1], r.other), 'logs')

    put_setting(r.a, '/by-cp', 'lifecycle', RULES)
    assert has_rules(r.b, 'by-cp') and not public(r, 'by-cp')
    set_acl(r, '/by-rsync', 'public-read')
    assert not has_rules(r.b, 'by-rsync') and public(r, 'by-rsync') == ['open', 'plain']

    shell(r.mount + '/s3', 'mv logs renamed; mv by-clone logs')
    for bucket in 'renamed', 'logs':
        assert has_rules(r.b, bucket) and public(r, bucket) == ['open', 'plain']


def released_settings(r: Rig) -> None:
    """What release 0.3.0 has stored works at once, and is protected when a gateway starts."""
    top = r.bucket('released')
    r.a.put('/released/plain')
    os.setxattr(top, SETTING + 'acl', b'public-read')
    os.setxattr(top, SETTING + 'lifecycle', RULES.encode())
    assert has_rules(r.b, 'released') and public(r, 'released') == ['plain']
    S3Gateway(r.cluster).start_serving(r.key)
    wait_until('the origins are recorded', lambda: SETTING + 'lifecycle.origin' in os.listxattr(top))
    shell(top, 'cp -a . ../released-copy')
    assert has_rules(r.b, 'released') and public(r, 'released') == ['plain']
    assert not has_rules(r.b, 'released-copy') and not public(r, 'released-copy')


def main() -> None:
    need_fuse()
    need_root('trusted extended attributes')
    with Cluster(1, 3, cluster_conf='pg_count=16') as c:
        rig = Rig(c.start(), PUBLIC_DIR)
        for case in (copied_buckets, released_settings):
            if case.__name__ in (sys.argv[1:] or [case.__name__]):
                print(case.__name__, flush=True)
                case(rig)


if __name__ == '__main__':
    main()
