#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Opens uploaded files in Chromium: audio plays and a page keeps its styles, but no page can act with the dashboard's cookie."""
import http.server, io, threading, wave

import suite
from cluster import Cluster, skip, wait_until
from s3 import Client, S3Gateway, make_key
from webdriver import Browser, installed

suite.declare('heavy ram')

PAGE = '''<!doctype html><title>inert</title><style>h1 {color: rgb(1, 2, 3)}</style>
<link rel=stylesheet href="%(own)s"><link rel=stylesheet href="%(other)s/style.css">
<h1>a</h1><h2>b</h2><h3>c</h3><img src="%(other)s/image"><iframe src="%(other)s/frame"></iframe><object data="%(other)s/object"></object>
<script>document.title = 'ran'; fetch('%(other)s/script', {credentials: 'include'})</script>
<form method=post action="%(other)s/form"><button>send</button></form><a href="%(other)s/link">link</a>'''
COLORS = "return ['h1', 'h2', 'h3'].map(name => getComputedStyle(document.querySelector(name)).color)"
DURATION = "const v = document.querySelector('video'); return v.readyState >= v.HAVE_FUTURE_DATA && v.duration"


class Dashboard(http.server.BaseHTTPRequestHandler):
    """Stands in for the dashboard's port, with the same kind of cookie, and records which requests carry it."""
    seen: dict[str, bool] = {}

    def do_GET(self):
        self.seen[self.path] = 'Cookie' in self.headers
        self.send_response(200)
        self.send_header('Content-Type', 'text/css' if self.path.endswith('.css') else 'text/html')
        self.send_header('Set-Cookie', 'session=1; Path=/; HttpOnly; SameSite=Strict')
        self.end_headers()
        self.wfile.write(b'h3 {color: rgb(7, 8, 9)}')

    do_POST = do_GET

    def log_message(self, *_):
        pass


@suite.case
def audio(browser, client):
    out = io.BytesIO()
    with wave.open(out, 'wb') as w:
        w.setparams((1, 2, 8000, 0, 'NONE', ''))
        w.writeframes(bytes(32000))
    client.put('/bucket/a.wav', out.getvalue(), content_type='audio/wav')
    for url in client.gateway.endpoint + client.presign('GET', '/bucket/a.wav'), client.gateway.url + '/files/s3/bucket/a.wav':
        browser.open(url)
        wait_until('%s can be played' % url, lambda: browser.run(DURATION) == 2)


@suite.case
def pages(browser, client, other):
    """A browser uses the last of several types, so the page can claim to be audio as well."""
    client.put('/bucket/own.css', b'h2 {color: rgb(4, 5, 6)}', content_type='text/css')
    page = PAGE % {'own': client.presign('GET', '/bucket/own.css').replace('&', '&amp;'), 'other': other}
    for path in '/login', '/again':
        browser.open(other + path)
    assert Dashboard.seen['/again']
    for i, kind in enumerate(('text/html', 'audio/wav, text/html', 'video/mp4;a=b,text/html')):
        client.put('/bucket/page%d' % i, page.encode(), content_type=kind)
        browser.open(client.gateway.endpoint + client.presign('GET', '/bucket/page%d' % i))
        assert browser.run(COLORS) == ['rgb(1, 2, 3)', 'rgb(4, 5, 6)', 'rgb(7, 8, 9)']
        assert browser.run('return [document.title, origin]') == ['inert', 'null']
        for element in 'button', 'a':
            browser.call('POST', '/element/%s/click' % browser.find(element))
        wait_until('the link is followed', lambda: '/link' in Dashboard.seen)
        seen = {path: Dashboard.seen.pop(path) for path in list(Dashboard.seen)}
        uploaded = {path: cookie for path, cookie in seen.items() if path not in ('/login', '/again', '/favicon.ico')}
        assert uploaded == {'/style.css': False, '/image': False, '/link': False}, seen


def main():
    if not installed():
        skip('chromium and chromedriver are not installed (Debian: chromium, chromium-driver)')
    with Cluster(1, 3, cluster_conf='pg_count=16') as c, Browser() as browser:
        key = make_key(c.start(), 'writer', '--role=write', '--directory=/s3')
        client, server = Client(S3Gateway(c).start_serving(key), key), http.server.ThreadingHTTPServer(('127.0.0.1', 0), Dashboard)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        client.request('PUT', '/bucket').expect()
        audio(browser, client)
        pages(browser, client, 'http://127.0.0.1:%d' % server.server_port)


if __name__ == '__main__':
    main()
