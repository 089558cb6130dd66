#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests the unusual forms of S3 requests that applications send, and that what a URL's signature covers is enforced."""
import sys

from cluster import Cluster, need_fuse
from s3 import Rig


def signed_length(r: Rig) -> None:
    r.bucket('sized')
    for query in {}, {'uploadId': r.a.create_upload('/sized/f'), 'partNumber': 1}:
        url, _, headers = r.a.prepare('PUT', '/sized/f', query=query, form='UNSIGNED-PAYLOAD', content_length='10')
        for size in 10, 9, 11, 100000:
            response = r.a.send('PUT', url, b'%x\r\n%s\r\n0\r\n\r\n' % (size, bytes(size)), {**headers, 'Transfer-Encoding': 'chunked'})
            response.expect(*(() if size == 10 else (400, 'IncompleteBody')))
            assert response.headers['Connection'] == 'close' and r.b.get('/sized/f') == bytes(10)


def leading_slash(r: Rig) -> None:
    a = r.a
    r.bucket('slash')
    a.request('DELETE', '/slash//').expect(204)  # This names a key, and not the bucket.
    a.put('/slash//d/a', b'a')
    a.put('/slash///d/b', x_amz_copy_source='/slash//d/a')
    a.request('PUT', '/slash/d/a', x_amz_copy_source='/slash//d/a').expect(400, 'InvalidRequest')
    upload = a.create_upload('/slash//d/c')
    a.complete('/slash//d/c', upload, {1: a.put_part('/slash/d/c', upload, 1, b'c')}).expect()
    assert a.keys('slash') == ['d/a', 'd/b', 'd/c'] and a.get('/slash//d/b') == b'a'
    a.request('PUT', '/slash', b'{"Statement": [{"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", '
              b'"Resource": ["arn:aws:s3:::slash/d/a", "arn:aws:s3:::slash/*/d/b"]}]}', {'policy': ''}).expect(204)
    a.send('GET', '/slash//d/a').expect()
    a.send('GET', '/slash//d/b').expect(403, 'AccessDenied')
    a.delete('/slash//d/a')
    assert a.delete_many('slash', ['/d/b']).findtext('Deleted/Key') == '/d/b' and a.keys('slash') == ['d/c']


CASES = [
    signed_length,
    leading_slash,
]


def main() -> None:
    need_fuse()
    with Cluster(1, 3, cluster_conf='pg_count=16') as c:
        rig = Rig(c.start(), '--s3-public-dir=/s3')
        for case in CASES:
            if case.__name__ in (sys.argv[1:] or [case.__name__]):
                print(case.__name__, flush=True)
                case(rig)


if __name__ == '__main__':
    main()
