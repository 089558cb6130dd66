# SPDX-License-Identifier: Apache-2.0
"""Records the checks that passed, under a digest of their inputs, in a cache that all clones share.

Only deterministic checks may use it, and failures are never recorded. If the cache is missing, corrupt or not writable, the check simply
runs. TERCET_RERUN=1 ignores the records.
"""
import contextlib
import functools
import hashlib
import json
import os
import re
import subprocess
import tempfile
import time
from typing import Any

UNUSED_SECONDS = 14 * 86400


def directory() -> str:
    base = os.environ.get('XDG_CACHE_HOME', '')
    base = base if os.path.isabs(base) else os.path.expanduser('~/.cache')
    return (os.environ.get('TERCET_CACHE') or base + '/tercet') + '/passed'


def content(path: str) -> str | None:
    """Returns the digest of a file, or None if it cannot be read."""
    with contextlib.suppress(OSError), open(path, 'rb') as f:
        return hashlib.blake2b(f.read(), digest_size=20).hexdigest()
    return None


@functools.cache
def program(path: str) -> list[Any]:
    """Identifies a program by its content, and its shared libraries by their names, sizes and modification times."""
    listing = subprocess.run(['/usr/bin/ldd', path], capture_output=True, text=True).stdout
    return [content(path), *([name, os.path.getsize(name), os.path.getmtime(name)] for name in re.findall(r'=> (/.*) \(0x', listing))]


def path_of(inputs: Any) -> str:
    return directory() + '/' + hashlib.sha256(json.dumps(inputs, sort_keys=True).encode()).hexdigest()


def find(inputs: Any) -> Any:
    """Returns what was recorded for these inputs, or None."""
    if os.environ.get('TERCET_RERUN'):
        return None
    with contextlib.suppress(OSError, ValueError), open(path_of(inputs), encoding='utf-8') as f:
        os.utime(f.name)
        return json.load(f)
    return None


def record(inputs: Any, result: Any) -> None:
    with contextlib.suppress(OSError):
        os.makedirs(directory(), exist_ok=True)
        with tempfile.NamedTemporaryFile('w', dir=directory(), delete=False) as f:
            json.dump(result, f)
        os.replace(f.name, path_of(inputs))


def delete_unused() -> None:
    with contextlib.suppress(OSError):
        for entry in os.scandir(directory()):
            if re.fullmatch('[0-9a-f]{64}', entry.name) and entry.stat().st_mtime < time.time() - UNUSED_SECONDS:
                os.remove(entry)


if __name__ == '__main__':
    delete_unused()
