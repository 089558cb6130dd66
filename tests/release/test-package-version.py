#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Follows a small repository through a release, and checks with dpkg that each version of the packages upgrades the earlier ones."""
import itertools, os, pathlib, shutil, subprocess, tempfile

SOURCE = pathlib.Path(__file__).resolve().parents[2]
PREVIOUS_RELEASE = '0.3.0+20261230.113018.d21ffa7'
ENV = {'PATH': os.environ['PATH'], 'GIT_CONFIG_NOSYSTEM': '1'}
days = itertools.count(1)


def git(*args):
    subprocess.run(['git', '-c', 'user.name=test', '-c', 'user.email=test@localhost', *args], check=True, capture_output=True,
                   env=ENV | {'GIT_COMMITTER_DATE': '@%d +0000' % (1800000000 + 86400 * next(days))})


def commit(version):
    pathlib.Path('meson.build').write_text("  version: '%s',\n" % version)
    git('add', '.')
    git('commit', '--allow-empty', '-m', version)


def versions(*options):
    return [subprocess.check_output(['packaging/package-version', name, *options], env=ENV, text=True).strip()
            for name in ('deb12', 'deb13')]


def refuses(option, status, words):
    done = subprocess.run(['tools/package', option], env=ENV, capture_output=True, text=True)
    assert (done.returncode, done.stdout) == (status, '') and words in done.stderr and not os.path.exists('build-package'), done


def main():
    for script in 'packaging/package-version', 'tools/package':
        os.mkdir(os.path.dirname(script))
        shutil.copy(SOURCE / script, script)
    pathlib.Path('meson.build').write_text("  version: '0.4.0',\n")
    for option in '--debian=11', '--arch=s390x', '--output=':
        refuses(option, 2, option)
    refuses('--final', 1, 'needs a git clone')
    order = [PREVIOUS_RELEASE, '0.4.0', *versions()]
    git('init')
    git('commit', '--allow-empty', '-m', 'first')
    git('tag', 'v0.3.0')
    for _ in range(2):
        commit('0.4.0')
        order += versions()
    early, final = order[-4:-2], versions('--final')
    git('tag', '-a', '-m', 'release', 'v0.4.0')
    assert versions() == final == ['0.4.0+deb12', '0.4.0+deb13']
    git('checkout', 'HEAD^')
    assert versions() == early
    git('checkout', '-')
    pathlib.Path('untracked').touch()
    refuses('--final', 1, 'untracked')
    order += final + versions()
    for version in '0.4.0', '0.4.0', '0.4.1':
        commit(version)
        order += versions()
    for older, newer in itertools.pairwise(order + versions('--final')):
        subprocess.run(['dpkg', '--compare-versions', older, 'lt', newer], check=True)


if __name__ == '__main__':
    with tempfile.TemporaryDirectory() as directory:
        os.chdir(directory)
        main()
