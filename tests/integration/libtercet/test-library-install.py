#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests the installed libtercet: its symbols, and its example, which is built outside the checkout and runs while the leader is killed."""
import glob
import os
import random
import re
import shlex
import shutil
import subprocess

import suite
import keys
import library
from cluster import BUILD, Cluster, program, read, sh, wait_until

suite.declare()

SOURCE = os.path.abspath(os.path.join(os.path.dirname(__file__), '..', '..', '..'))
NOBODY = 65534
# The library starts no process, handles no signal, and leaves the settings of the process alone.
FORBIDDEN = re.compile(r'v?fork|clone3?|exec[lv]\w*|posix_spawnp?|system|popen|signal|sigaction|setrlimit(64)?|prctl|umask|chdir|setenv'
                       r'|mallopt|setlocale|stdout|puts|(__)?printf(_chk)?|syslog|CRYPTO_set_mem_functions')


def installed(prefix, name):
    [path] = glob.glob('%s/**/%s' % (prefix, name), recursive=True)
    return path


@suite.case
def test_symbols(prefix):
    shared = installed(prefix, 'libtercet.so')
    declared = set(re.findall(r'(?m)^\w[\w ]* \*?(tercet_\w+)\(', read(installed(prefix, 'tercet.h'))))
    exported = {line.split()[-1] for line in sh('nm -D --defined-only ' + shared).splitlines() if line.split()[1] != 'A'}
    assert len(declared) > 20 and {name.split('@@')[0] for name in exported} == declared, exported
    assert {name.replace('@@', '@') for name in exported} == set(re.findall(r'tercet_\w+@\w+', read(SOURCE + '/debian/libtercet1.symbols')))
    page = read(SOURCE + '/docs/man/libtercet.3')
    assert all(name + '(' in page for name in declared)
    imported = [line.split()[-1].split('@')[0] for line in sh('nm -D --undefined-only ' + shared).splitlines()]
    assert 'pthread_create' in imported and not list(filter(FORBIDDEN.fullmatch, imported)), imported
    dynamic = sh('readelf -d ' + shared)
    assert '[libtercet.so.1]' in dynamic and not re.search('rocksdb|fuse|microhttpd|R(UN)?PATH', dynamic), dynamic
    assert library.load().tercet_version().decode() == sh(program('tercet') + ' --version').split()[1]


def build_programs(prefix):
    environment = dict(os.environ, PKG_CONFIG_SYSROOT_DIR=prefix, PKG_CONFIG_LIBDIR=os.path.dirname(installed(prefix, 'tercet.pc')))
    flags = sh('pkg-config --cflags --libs tercet', env=environment).strip()
    assert all(flag.startswith(('-I' + prefix, '-L' + prefix)) or flag == '-ltercet' for flag in shlex.split(flags)), flags
    sh('cc -std=c99 -pedantic -Wall -Wextra -Werror %s -o tercet-put %s' % (installed(prefix, 'tercet-put.c'), flags), cwd=prefix)
    sh('cc -fsanitize=address -pthread %s/tests/integration/programs/library-exit.c -o library-exit %s' % (shlex.quote(SOURCE), flags),
       cwd=prefix)
    if shutil.which('c++'):
        sh('echo "#include <tercet.h>\nint main() { struct tercet_stat s; return tercet_stat(0, 0, &s, 0); }" |'
           'c++ -Wall -Werror -x c++ - -o linked ' + flags, cwd=prefix)


@suite.case
def test_failover(c, prefix):
    """The example has a client key, no configuration file, and no privileges."""
    key, data = keys.add(c, 'app')[0], random.Random(1).randbytes(6 << 20)
    user = {'user': NOBODY, 'group': NOBODY, 'extra_groups': []} if os.geteuid() == 0 else {}
    if user:
        os.chown(key, NOBODY, NOBODY)
    servers = ','.join(re.findall(r'\[meta\.\d\]\nendpoint=tcp://(.*)', read(c.conf)))
    with library.connect(c, 'umask=0') as fs:
        fs.mkdir('reports', 0o777)
        fs.write_file('reports/today', b'old')
        put = subprocess.Popen([prefix + '/tercet-put', servers + ':/reports', 'key=' + key, 'today'], cwd='/', **user,
                               env={'LD_LIBRARY_PATH': os.path.dirname(installed(prefix, 'libtercet.so'))},
                               stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        try:
            put.stdin.write(data[:3 << 20])     # This returns when the example has consumed most of it.
            wait_until('the temporary file', lambda: len(fs.listdir('reports')) == 2)
            assert fs.read_file('reports/today') == b'old'
            c.daemons[c.leader()].kill()
            output, _ = put.communicate(data[3 << 20:], timeout=120)
        finally:
            put.kill()
        assert (put.returncode, output) == (0, b''), output
    c.kill_all()
    c.start(format=False)
    with library.connect(c, 'wait=120s') as fs:
        assert fs.listdir('reports') == ['today'] and fs.read_file('reports/today') == data
        assert fs.stat('reports/today').st_uid == user.get('user', os.geteuid())


@suite.case
def test_sanitized_program(c, prefix):
    """A program with AddressSanitizer gets no warning from the library, and no report of a leak if exit() interrupts a call."""
    # With randomized addresses, some kernels leave no space for the sanitizer.
    fixed = ['setarch', '-R'] if subprocess.run('setarch -R true', shell=True, capture_output=True).returncode == 0 else []
    environment = {'LD_LIBRARY_PATH': os.path.dirname(installed(prefix, 'libtercet.so'))}
    child = subprocess.Popen([*fixed, prefix + '/library-exit', 'config=%s,wait=120s' % c.conf], env=environment,
                             stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, bufsize=0)
    try:
        line = child.stdout.readline()
        c.kill_all()
        output = line + child.communicate(timeout=120)[0]
    finally:
        child.kill()
    assert (child.returncode, output) == (0, b'ready\n'), (child.returncode, output)


def main():
    os.umask(0o022)
    with Cluster(cluster_conf='pg_count=16') as c:
        os.chmod(c.dir, 0o755)
        prefix = c.dir + '/installed'
        sh(shlex.join(['meson', 'install', '-C', BUILD, '--no-rebuild', '--tags=libtercet,devel', '--destdir', prefix]))
        test_symbols(prefix)
        build_programs(prefix)
        test_failover(c.start(), prefix)
        test_sanitized_program(c, prefix)


if __name__ == '__main__':
    main()
