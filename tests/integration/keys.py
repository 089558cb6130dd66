# SPDX-License-Identifier: Apache-2.0
"""Helpers for tests of client keys. They create keys, store them in files, list them, and check that a command or mount is refused."""
import json, os, subprocess

from cluster import program


def key_file(c, name, text):
    path = os.path.join(c.dir, name + '.key')
    with open(path + '.new', 'w') as f:
        os.chmod(path + '.new', 0o600)
        f.write(text)
    os.rename(path + '.new', path)
    return path


def add(c, name, *options, verb='add'):
    """Runs `tercet key add`, stores the key that it prints, and returns the path of that file and the command's standard error."""
    r = subprocess.run([program('tercet'), '--config=' + c.conf, 'key', verb, name, *options], capture_output=True, text=True, timeout=60)
    assert r.returncode == 0, r.stderr
    assert r.stdout.startswith('# Tercet, cluster test: key %s.' % name) and r.stdout.count('\n') == 2, r.stdout
    return key_file(c, name, r.stdout), r.stderr.strip()


def refused(c, why, *args):
    r = c.tercet(*args, check=False)
    assert r.returncode != 0 and why in r.stdout, (args, r.stdout)


def no_mount(c, why, options, fuse=None):
    """Checks that mounting with @options fails with a message that contains @why. @fuse replaces the start of the command line."""
    path = os.path.join(c.dir, 'none')
    os.makedirs(path, exist_ok=True)
    if not fuse:  # By default, it would mount if a slow server took 2 s to refuse.
        options = ','.join(filter(None, (options, 'wait=3600s')))
    r = subprocess.run([*(fuse or [program('tercet-fuse')]), *(['-o', options] if options else []), '--config=' + c.conf, path],
                       stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=30)
    assert r.returncode != 0 and why in r.stdout, r.stdout


def listed(c):
    r = c.tercet('key', 'list', '--json', check=False)
    assert r.returncode == 0, r.stdout
    return json.loads(r.stdout)
