#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests the S3 port from a page on another origin in Chromium: uploads by PUT, form and multipart, downloads, images and CORS rules."""
import base64, hashlib, hmac, http.server, json, threading, time

import suite
import s3_settings
from cluster import Cluster, skip
from s3 import Client, Signer, cors_rule, set_cors
from webdriver import Browser, installed

suite.declare('heavy ram')

PART = 5 << 20
IMAGE = b'<svg xmlns="http://www.w3.org/2000/svg" width="40" height="30"/>'
# Each script returns null if the browser blocks the request.
FETCH = '''const [url, options, size] = arguments;
return fetch(url, size ? {...options, body: 'x'.repeat(size)} : options).then(
  async response => ({status: response.status, headers: Object.fromEntries(response.headers), body: await response.text()}), () => null)'''
# A listener for the progress makes the browser send a preflight, which a form otherwise does not need.
POST_FORM = '''const [url, fields, content] = arguments, form = new FormData(), request = new XMLHttpRequest();
Object.entries(fields).forEach(([name, value]) => form.append(name, value));
form.append('file', new File([content], 'form.txt'));
return new Promise(resolve => {
  request.upload.onprogress = () => {};
  request.onloadend = () => resolve(request.status ? {status: request.status, location: request.getResponseHeader('Location')} : null);
  request.open('POST', url);
  request.send(form);
})'''
SHOW_IMAGE = '''const image = document.body.appendChild(new Image());
image.src = arguments[0];
return image.decode().then(() => image.naturalWidth, () => null)'''


class BlankPage(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.send_header('Content-Type', 'text/html')
        self.end_headers()
        self.wfile.write(b'<!doctype html><title>Application</title><body>')

    def log_message(self, *_):
        pass


class Application:
    """The page in the browser, and the server that signs its requests for one bucket."""

    def __init__(self, browser, admin, bucket, virtual):
        self.browser, self.admin, self.bucket = browser, admin, bucket
        self.signer = Client(admin.gateway, admin.key, bucket + '.localhost') if virtual else admin
        self.base, self.top = 'http://' + self.signer.host, '/' if virtual else '/%s/' % bucket

    def url(self, key):
        return self.base + self.top + key

    def fetch(self, url, method='GET', size=0, **options):
        return self.browser.run(FETCH, url, {'method': method, **options}, size)

    def presigned(self, method, key, query=None, **options):
        return self.fetch(self.base + self.signer.presign(method, self.top + key, query=query), method, **options)

    def like_an_sdk(self, method, key, body):
        url, _, headers = self.signer.prepare(method, self.top + key, body.encode())
        return self.fetch(self.base + url, method, headers=headers, body=body)

    def post_form(self, key, content):
        signer = Signer(self.admin.key)
        fields = {'key': key, 'x-amz-algorithm': 'AWS4-HMAC-SHA256', 'x-amz-credential': signer.credential, 'x-amz-date': signer.date}
        conditions = [{'bucket': self.bucket}, ['content-length-range', 1, 100], *({name: value} for name, value in fields.items())]
        expiration = time.strftime('%Y-%m-%dT%H:%M:%SZ', time.gmtime(time.time() + 600))
        policy = base64.b64encode(json.dumps({'expiration': expiration, 'conditions': conditions}).encode())
        fields.update({'policy': policy.decode(), 'x-amz-signature': hmac.digest(signer.key, policy, 'sha256').hex()})
        return self.browser.run(POST_FORM, self.url(''), fields, content)

    def stored(self, key):
        return self.admin.get('/%s/%s' % (self.bucket, key))


def transfers(app, name):
    put = app.presigned('PUT', name + '/put', body='by PUT', headers={'Content-Type': 'application/json'})
    assert put['headers']['etag'] == '"%s"' % hashlib.md5(b'by PUT').hexdigest() and app.stored(name + '/put') == b'by PUT'
    assert app.presigned('GET', name + '/put')['body'] == 'by PUT'
    assert app.presigned('GET', name + '/put', headers={'Range': 'bytes=-3'})['headers']['content-range'] == 'bytes 3-5/6'
    assert 'NoSuchKey' in app.presigned('GET', 'missing')['body']
    assert app.like_an_sdk('PUT', name + '/sdk', 'by an SDK')['status'] == 200 and app.stored(name + '/sdk') == b'by an SDK'

    assert app.post_form(name + '/form', 'by POST') == {'status': 204, 'location': app.url(name + '/form')}
    assert app.post_form(name + '/form', 'too large' * 20)['status'] == 400 and app.stored(name + '/form') == b'by POST'

    key = name + '/multipart'
    upload = {'uploadId': app.presigned('POST', key, {'uploads': ''})['body'].split('UploadId>')[1][:-2]}
    etags = [app.presigned('PUT', key, {**upload, 'partNumber': n}, size=size)['headers']['etag'] for n, size in ((1, PART), (2, 3))]
    parts = ''.join('<Part><PartNumber>%d</PartNumber><ETag>%s</ETag></Part>' % part for part in enumerate(etags, 1))
    done = app.presigned('POST', key, upload, body='<CompleteMultipartUpload>%s</CompleteMultipartUpload>' % parts,
                         headers={'Content-Type': 'application/xml'})
    assert '<Location>%s</Location>' % app.url(key) in done['body'] and app.stored(key) == b'x' * (PART + 3)


def images(app):
    """A page may show a public image, but read its content only if a rule allows that."""
    s3_settings.put_setting(app.admin, '/' + app.bucket, 'policy', json.dumps({'Version': '2012-10-17', 'Statement': [
        {'Effect': 'Allow', 'Principal': '*', 'Action': 's3:GetObject', 'Resource': 'arn:aws:s3:::%s/public/*' % app.bucket}]}))
    for key in 'public/a.svg', 'private.svg':
        app.admin.put('/%s/%s' % (app.bucket, key), IMAGE, content_type='image/svg+xml', cache_control='max-age=3600')
    assert app.browser.run(SHOW_IMAGE, app.url('public/a.svg')) == 40
    assert app.browser.run(SHOW_IMAGE, app.url('private.svg')) is None
    assert app.fetch(app.url('public/a.svg'), cache='no-store') is None
    presigned = app.base + app.signer.presign('GET', app.top + 'private.svg')
    assert app.browser.run(SHOW_IMAGE, presigned) == 40
    assert app.fetch(presigned)['body'] == IMAGE.decode()  # The image in the browser's cache has no CORS headers.
    assert app.fetch(presigned, credentials='include') is None


def rules(app, origin):
    more = {'AllowedHeader': ['*'], 'ExposeHeader': ['ETag', 'Location', 'Content-Range'], 'MaxAgeSeconds': [600]}
    set_cors(app.admin, app.bucket, cors_rule(origin, 'GET', 'PUT', 'POST', **more))
    transfers(app, 'allowed')
    assert app.fetch(app.url('public/a.svg'))['body'] == IMAGE.decode()
    assert app.presigned('DELETE', 'allowed/put') is None

    # The browser still remembers the successful preflights for the form and for allowed/sdk.
    set_cors(app.admin, app.bucket, cors_rule('https://example.com', 'GET', 'PUT', 'POST', **more))
    assert app.presigned('PUT', 'blocked', body='data') is None and app.post_form('blocked', 'data') is None
    assert app.like_an_sdk('PUT', 'allowed/sdk', 'replaced') is None and app.presigned('GET', 'allowed/put', cache='no-store') is None
    assert [app.stored(key) for key in ('blocked', 'allowed/sdk', 'allowed/put')] == [None, b'by an SDK', b'by PUT']


def main():
    if not installed():
        skip('chromium and chromedriver are not installed (Debian: chromium, chromium-driver)')
    with Cluster(1, 3, cluster_conf='pg_count=16') as c, Browser() as browser:
        admin, server = s3_settings.start_client(c.start()), http.server.ThreadingHTTPServer(('127.0.0.1', 0), BlankPage)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        origin = 'http://app.localhost:%d' % server.server_port
        browser.open(origin)
        for bucket, virtual in ('path-style', False), ('virtual-hosted', True):
            print(bucket, flush=True)
            admin.request('PUT', '/' + bucket).expect()
            app = Application(browser, admin, bucket, virtual)
            transfers(app, 'default')
            images(app)
            rules(app, origin)


if __name__ == '__main__':
    main()
