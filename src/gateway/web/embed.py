#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""The pages' files as a C table, each also compressed, with a tag by content: embed.py OUTPUT FILE..."""
import gzip
import hashlib
import os
import re
import sys

TYPES = {'.html': 'text/html; charset=utf-8', '.css': 'text/css; charset=utf-8', '.js': 'text/javascript; charset=utf-8',
         '.svg': 'image/svg+xml'}


def bare(text: bytes) -> bytes:
    """Strips indentation, comment lines and JSDoc annotations. No string in the dashboard may span lines or contain "/** "."""
    text = re.sub(rb'/\*\*\s.*?\*/', b'', text, flags=re.S)
    lines = [line.strip() for line in text.split(b'\n')]
    return b'\n'.join(line for line in lines if line and not line.startswith((b'//', b'/* ----'))) + b'\n'


def array(name: str, data: bytes) -> str:
    return 'static const unsigned char %s[] = {%s};\n' % (name, ','.join(map(str, data)))


def main() -> None:
    rows = []
    with open(sys.argv[1], 'w', encoding='ascii') as out:
        out.write('#include "gateway/gateway.h"\n')
        for n, path in enumerate(sys.argv[2:]):
            name = os.path.basename(path)
            with open(path, 'rb') as f:
                data = bare(f.read())
            out.write(array('plain_%d' % n, data) + array('packed_%d' % n, gzip.compress(data, 9, mtime=0)))
            rows.append('    {"/%s", "%s", "%s", {plain_%d, sizeof plain_%d}, {packed_%d, sizeof packed_%d}},\n' % (
                '' if name == 'index.html' else name, TYPES[os.path.splitext(name)[1]], hashlib.sha256(data).hexdigest()[:16], n, n, n, n))
        out.write('const struct web_file web_files[] = {\n%s};\nconst size_t n_web_files = %d;\n' % (''.join(rows), len(rows)))


main()
