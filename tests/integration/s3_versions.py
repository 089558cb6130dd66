# SPDX-License-Identifier: Apache-2.0
"""Requests about the versions of S3 objects, for the tests and benchmarks."""
from collections.abc import Iterable
from typing import NamedTuple
from xml.etree.ElementTree import Element
from xml.sax.saxutils import escape

from s3 import Client, Response

ID, MARKER = 'x-amz-version-id', 'x-amz-delete-marker'


class Item(NamedTuple):
    key: str
    kind: str  # Version, DeleteMarker or CommonPrefixes
    id: str = ''
    latest: bool = False
    etag: str = ''


def set_versioning(client: Client, bucket: str, status: str = 'Enabled') -> Response:
    body = f'<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>'
    return client.request('PUT', '/' + bucket, body.encode(), {'versioning': ''})


def upload(client: Client, path: str, body: bytes = b'', **headers: str) -> str:
    """Returns the version ID."""
    return str(client.request('PUT', path, body, **headers).expect().headers.get(ID, 'null'))


def mark_deleted(client: Client, path: str) -> str:
    headers = client.request('DELETE', path).expect(204).headers
    assert headers[MARKER] == 'true'
    return str(headers[ID])


def on_version(client: Client, method: str, path: str, version: str, subresource: str = '', body: str = '', **headers: str) -> Response:
    return client.request(method, path, body.encode(), {'versionId': version, **({subresource: ''} if subresource else {})}, **headers)


def delete_versions(client: Client, bucket: str, items: Iterable[Item], **headers: str) -> Element:
    objects = ''.join(f'<Object><Key>{escape(item.key)}</Key><VersionId>{item.id}</VersionId></Object>' for item in items)
    result: Element = client.request('POST', '/' + bucket, f'<Delete>{objects}</Delete>'.encode(), {'delete': ''}, **headers).expect().xml
    return result


def list_versions(client: Client, bucket: str, page: int = 1000, **query: str) -> list[Item]:
    """Reads all pages, and places the common prefixes of each among its keys."""
    found: list[Item] = []
    while True:
        xml = client.request('GET', '/' + bucket, query={'versions': '', 'max-keys': page, **query}).expect().xml
        items = [Item(e.findtext('Key') or e.findtext('Prefix'), e.tag, e.findtext('VersionId', ''), e.findtext('IsLatest') == 'true',
                      e.findtext('ETag', '')) for e in xml if e.tag in ('Version', 'DeleteMarker', 'CommonPrefixes')]
        assert len(items) <= page
        found += sorted(items, key=lambda item: item.key)
        if xml.findtext('IsTruncated') == 'false':
            return found
        query.update({'key-marker': xml.findtext('NextKeyMarker'), 'version-id-marker': xml.findtext('NextVersionIdMarker')})
