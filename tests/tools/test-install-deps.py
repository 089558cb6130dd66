#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests that tools/install-deps checks a distribution's versions before it installs anything, and that it waits for another apt.
Stand-ins play apt and dpkg, but the real apt-get takes the locks, in a directory of its own."""
import fcntl
import re
import shutil
import subprocess
import tempfile
from pathlib import Path

SOURCE = Path(__file__).resolve().parents[2]
JAMMY = {'meson': '0.61.2-1', 'libfuse3-dev': '3.10.5-1build1', 'libssl-dev': '3.0.2-0ubuntu1', 'libmicrohttpd-dev': '0.9.75-3ubuntu1'}
NOBLE = {'meson': '1.3.2-1ubuntu1', 'libfuse3-dev': '3.14.0-5build1', 'libssl-dev': '3.0.13-0ubuntu3', 'libmicrohttpd-dev': '1:1.0.0-2.1'}
PRESENT = {'meson': '1.0.1', 'fuse3': '3.17.2', 'openssl': '3.0.20', 'libmicrohttpd': '0.9.75'}


def lookup(argument, values):
    return 'case %s in %s *) exit 1;; esac' % (argument, ' '.join('%s) echo "%s";;' % item for item in values.items()))


def run(available, present=None, installed=(), debian=True, cc='gcc 16.2.0'):
    """Returns the exit status, the output, and the arguments of apt-get install. apt knows no versions until it is updated."""
    with tempfile.TemporaryDirectory() as work:
        programs = {'id': 'echo 0', 'meson': lookup('meson', present or {}), 'pkg-config': lookup('$2', present or {})}
        programs['cc'] = lookup('$1', {'--version': cc, '-dumpversion': cc.split()[1]}) if cc else 'exit 127'
        if debian:
            policy = lookup('$2', {name: '  Candidate: ' + version for name, version in available.items()})
            programs.update({'dpkg-query': ''.join('echo "installed %s, "\n' % name for name in installed),
                             'apt-get': 'echo "$*" >>%s/calls' % work,
                             'apt-cache': 'grep -qs update %s/calls || exit 0\n%s' % (work, policy)})
        for name, text in programs.items():
            Path(work, name).write_text('#!/bin/sh\n' + text + '\n')
            Path(work, name).chmod(0o755)
        for name in 'env', 'grep', 'sed', 'sort', 'tail', 'tr':
            Path(work, name).symlink_to(shutil.which(name))
        r = subprocess.run([SOURCE / 'tools/install-deps', '--build'], env={'PATH': work}, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                           text=True)
        calls = Path(work, 'calls').read_text() if Path(work, 'calls').exists() else ''
        return r.returncode, r.stdout, ''.join(re.findall(r' install (.*)', calls)).split()


def beside_another_apt(lock, patience):
    """Holds @lock until the script says that it waits. Returns the exit status, the messages, and the commands that apt completed."""
    with tempfile.TemporaryDirectory() as work:
        for name in 'bin', 'etc/apt', 'var/lib/dpkg', 'var/lib/apt/lists/partial', 'var/cache/apt/archives/partial':
            Path(work, name).mkdir(parents=True)
        for name in 'var/lib/dpkg/status', 'calls':
            Path(work, name).touch()
        Path(work, 'conf').write_text(f'Dir "{work}"; Dir::State::status "{work}/var/lib/dpkg/status";')
        apt = f'case "$*" in *update) verb=update;; *) verb=install;; esac\n{shutil.which("apt-get")} $verb && echo $verb >>{work}/calls'
        for name, text in {'id': 'echo 0', 'cc': 'echo 16', 'dpkg-query': '', 'meson': 'exit 1', 'apt-cache': '', 'apt-get': apt}.items():
            Path(work, 'bin', name).write_text('#!/bin/sh\n' + text + '\n')
            Path(work, 'bin', name).chmod(0o755)
        environment = {'PATH': work + '/bin:/usr/bin:/bin', 'APT_CONFIG': work + '/conf', 'TERCET_APT_WAIT': patience}
        with open(Path(work, lock), 'w') as held:
            fcntl.lockf(held, fcntl.LOCK_EX)
            script = subprocess.Popen([SOURCE / 'tools/install-deps', '--build'], env=environment, stdout=subprocess.DEVNULL,
                                      stderr=subprocess.PIPE, text=True)
            messages = script.stderr.readline()
        messages += script.stderr.read()
        return script.wait(), messages, Path(work, 'calls').read_text().split()


def locks():
    for lock in 'var/lib/dpkg/lock-frontend', 'var/lib/dpkg/lock', 'var/lib/apt/lists/lock', 'var/cache/apt/archives/lock':
        status, messages, calls = beside_another_apt(lock, '600')
        assert status == 0 and calls == ['update', 'install'] and re.fullmatch(f'Waiting for another .*{lock}.*\n', messages), messages
        status, messages, calls = beside_another_apt(lock, '0')
        assert status == 1 and 'install' not in calls and re.fullmatch(f'.*still using apt.*{lock}.*\n', messages), messages
    assert beside_another_apt('var/lib/dpkg/lock', 'soon') == (2, 'install-deps: TERCET_APT_WAIT must be a number of seconds\n', [])


def main():
    if shutil.which('apt-get'):
        locks()
    else:
        print('SKIP (machine): this system has no apt')

    status, output, installs = run(JAMMY)
    assert status == 1 and not installs and 'portable client' in output, output
    assert re.findall(r'(\S+) \S+ is needed, but (\S+)', output) == [('meson', '0.61.2'), ('libfuse3-dev', '3.10.5')], output

    status, output, everything = run(NOBLE)
    assert status == 0 and everything.count('libfuse3-dev') == 1, output
    assert run(JAMMY, PRESENT)[0] == 0, 'versions that were installed by hand count'
    assert run({}, PRESENT, everything) == (0, '', [])

    old = {**PRESENT, 'fuse3': '3.9.4'}
    status, output, installs = run(JAMMY, old, everything)
    assert status == 1 and not installs and 'libfuse3-dev 3.14 is needed' in output, output
    assert run(NOBLE, old, everything)[2][-1:] == ['libfuse3-dev'], 'an old package is upgraded'

    for cc, reason in ('gcc 12', 'version 12'), ('clang 19.1.7', 'version 19.1.7'), ('', 'missing'):
        for debian in True, False:
            status, output, installs = run(NOBLE, cc=cc, debian=debian)
            assert status == 1 and not installs and f"'cc' is {reason}" in output and 'packaging/install-gcc' in output, output
    assert run(NOBLE, PRESENT, everything, cc='clang 22.1.8') == (0, '', [])

    status, output, _ = run({}, old, debian=False)
    assert status == 1 and 'but 3.9.4 is installed' in output and 'portable client' in output, output
    status, output, _ = run({}, debian=False)
    assert status == 0 and 'portable archive' in output, output

    build = (SOURCE / 'meson.build').read_text()
    required = re.findall(r"dependency\('([^']+)', version: '>=(.*?)'", build) + re.findall(r"(meson)_version: '>=(.*?)'", build)
    assert len(required) > 1 and all('%s %s,' % pair in output for pair in required), (required, output)


if __name__ == '__main__':
    main()
