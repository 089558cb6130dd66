#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests the cache of release builds on a small repository, whose only program needs a shared library."""
import glob, os, shutil, sys, tempfile
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)) + '/../integration')
import release_cache  # noqa: E402
from cluster import sh, write_tree  # noqa: E402


def get():
    entry = release_cache.get('HEAD', ['program'])
    sh(entry + '/build/program')
    return entry


def check(top, compiler):
    if not (child := os.fork()):
        compiler.side_effect = lambda *_: os._exit(0)
        get()
    os.waitpid(child, 0)
    assert glob.glob(top + '/xdg/tercet/releases/*partial*')
    with ThreadPoolExecutor(4) as pool:
        first, = set(pool.map(lambda _: get(), range(4)))
    assert compiler.call_count == 1 and not glob.glob(top + '/xdg/tercet/releases/*partial*')
    print('ok: concurrent users build once, and clean up after an interrupted build')

    os.utime(top + '/libneeded.so', (1, 1))
    second = get()
    assert second != first and os.path.exists(first)
    os.utime(first, (1, 1))
    os.remove(second + '/build/program')
    assert get() != second and not os.path.exists(first)
    print('ok: a changed library or a missing program causes a build, and unused entries expire')

    os.environ['TERCET_CACHE'] = top + '/main.c/cache'
    fallback = get()
    assert fallback.startswith(top + '/fallback/')
    assert release_cache.get('0000000', ['program']) is None
    shutil.rmtree(top + '/.git')
    assert get() == fallback
    print('ok: an unwritable cache, and a tree without history')


def main():
    with tempfile.TemporaryDirectory() as top:
        write_tree(top, {'main.c': 'int needed(void); int main(void) { return needed(); }', 'needed.c': 'int needed(void) { return 0; }'})
        sh('git init -q && git add . && git -c user.name=test -c user.email=test@localhost -c commit.gpgsign=false commit -qm test && '
           'cc -shared -fPIC -o libneeded.so needed.c', cwd=top)
        os.environ.update(XDG_CACHE_HOME=top + '/xdg', TERCET_CACHE='')
        command = 'mkdir build && cc -o build/program main.c -L{0} -Wl,-rpath,{0} -lneeded'.format(top)
        compiler = mock.Mock(side_effect=lambda tree, _: sh(command, cwd=tree))
        with mock.patch.multiple(release_cache, SOURCE=top, BUILD=top + '/fallback', compile_tree=compiler):
            check(top, compiler)


main()
