# SPDX-License-Identifier: Apache-2.0
"""Builds what the tests run, and keeps it in the build directory."""
import glob, json, os, shutil, subprocess, sys

from cluster import BUILD, read, write
from machines import ENDS
from packages import SOURCE, run

# The guest is a Debian 13 system, and the amd64 programs run on the host.
DEBIAN = {'arm64': '13', 'amd64': read('/etc/debian_version').split('.')[0] if os.path.exists('/etc/debian_version') else None}
PACKAGES = BUILD + '/packages'
UNIT = BUILD + '/unit'
# The path of the source tree in the build root, which Meson's descriptions of the tests contain. The guest uses it too.
TREE = '/build/tercet'
# All processes and mounts of a command with this prefix end with this process.
CONTAINED = [*ENDS, 'unshare', '--pid', '--fork', '--kill-child', '--mount-proc']


class SetupError(Exception):
    """Something that the tests need could not be built or found."""


def contained(work, *command):
    """Runs a command whose processes, mounts and temporary files do not outlive this run, even if it is interrupted."""
    return subprocess.run([*CONTAINED, *command], cwd=SOURCE, env={**os.environ, 'TMPDIR': work}, stdin=subprocess.DEVNULL,
                          stdout=sys.stderr, start_new_session=True).returncode == 0


def build_packages(work, arch):
    for old in glob.glob('%s/*_%s.deb' % (glob.escape(PACKAGES), arch)):
        os.remove(old)
    if not contained(work, 'tools/package', '--output=' + PACKAGES, '--debian=' + DEBIAN[arch], '--arch=' + arch):
        raise SetupError('cannot build the packages for ' + arch)


def find_packages(directory, arch):
    """Returns the paths by the names of the packages."""
    paths = glob.glob('%s/*tercet*_*deb%s*_%s.deb' % (glob.escape(directory), DEBIAN[arch], arch))
    found = {os.path.basename(path).split('_')[0]: path for path in paths}
    if 'tercet' not in found or len(found) != len(paths):
        raise SetupError('expected one version of the packages for Debian %s on %s in %s' % (DEBIAN[arch], arch, directory))
    return found


def unpack_host_programs(package, work):
    """Puts them where cluster.program() looks."""
    run('dpkg-deb', '-x', package, work + '/host')
    shutil.rmtree(BUILD + '/tools', ignore_errors=True)
    for directory in 'bin', 'sbin':
        shutil.copytree('%s/host/usr/%s' % (work, directory), BUILD + '/tools', dirs_exist_ok=True)


def build_unit_tests(work):
    top, log = work + '/build', BUILD + '/unit-build.log'
    os.mkdir(top)
    run(SOURCE + '/packaging/copy-source', top + '/tercet')
    print('Building the unit tests; the full output goes to %s ...' % log, file=sys.stderr)
    if not contained(work, 'tools/build-progress', log, 'packaging/build-root', '--debian=' + DEBIAN['arm64'], '--arch=arm64',
                     '--work=' + top, 'env', '-C', 'tercet', 'tests/arm64/build-unit-tests'):
        raise SetupError('cannot build the unit tests; %s ends with:\n%s' % (log, read(log)[-3000:]))
    keep_unit_tests(top + '/tercet')
    shutil.rmtree(top)


def keep_unit_tests(tree):
    shutil.rmtree(UNIT, ignore_errors=True)
    shutil.copytree(tree + '/tests/golden', UNIT + '/tests/golden')
    tests = {test['name']: test for test in json.loads(read(tree + '/tests.json'))
             if 'tercet:unit' in test['suite'] and '/tests/unit/' in test['cmd'][-1]}
    for name, test in tests.items():
        shutil.copy(test['cmd'][-1].replace(TREE, tree, 1), '%s/%s' % (UNIT, name))
    write(UNIT + '/tests.json', json.dumps(tests))


def unit_tests():
    """Returns Meson's descriptions of the tests, by their names."""
    if not os.path.exists(UNIT + '/tests.json'):
        raise SetupError('the unit tests have not been built yet; omit --no-build')
    return json.loads(read(UNIT + '/tests.json'))
