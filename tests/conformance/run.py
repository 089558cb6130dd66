#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Runs pjdfstest, fsx or xfstests on a new cluster with keys and the default settings. Requires root.

  run.py pjdfstest DIR                DIR is a clone of pjdfstest in which the program has been built
  run.py fsx DIR                      DIR is a built clone of xfstests, which all users can read
  run.py xfstests DIR [NUMBER...]     runs these generic tests, or all quick ones that can apply to Tercet

Everything runs in namespaces of its own, so the suites' users and the mount helper are not installed on the machine, and the cluster's
data stays in a tmpfs. The programs come from $TERCET_BUILD or ./build. The exit status is 1 if any test fails, except for the known
failures of xfstests, or if xfstests skips more tests than usual.
"""
import argparse
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

TOP = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(TOP / 'tests/integration'))
from cluster import LET_GO, Cluster, program, read, sh  # noqa: E402
from machines import ENDS  # noqa: E402

# docs/reference/posix.md gives the reasons.
KNOWN_FAILURES = {'003', '258', '306', '394', '504', '568', '604'}
KNOWN_PASSES = 175
NEED_SPACE = {'213', '406'}  # These run first, because the other tests leave files and trash behind.
# xfstests would skip the tests with these requirements itself, but only after seconds each.
UNSUPPORTED = re.compile(r'_require_(block_device|dm_target|scsi_debug|log_writes|loop|freeze|metadata_journaling|quota|prjquota|'
                         r'cp_reflink|test_reflink|test_dedupe|scratch_(reflink|dedupe|encryption|verity|casefold|shutdown|swapfile))')
CHANGES_THE_MACHINE = re.compile(r'sysctl -w|> /proc/sys/vm/dirty|swapon|_require_hugepages')
FSX_OPTIONS = ('', '-l 16000000 -o 3000000', '-Z -R -W -r 4096 -t 4096 -w 4096', '-A -Z -R -W -r 4096 -t 4096 -w 4096')


def isolate(work):
    sh(LET_GO + f'''set -e
        ip link set lo up
        mount -t tmpfs -o size=8G,mode=755 tmpfs {work}
        for d in etc usr/sbin var/log; do
            mkdir -p {work}/upper/$d {work}/overlay/$d
            mount -t overlay -o lowerdir=/$d,upperdir={work}/upper/$d,workdir={work}/overlay/$d overlay /$d
        done
        mount -t tmpfs tmpfs /run
        # Any of these may be a symbolic link, through which a write would leave the overlays.
        rm -rf /etc/tercet /var/log/tercet /usr/sbin/df /usr/sbin/tercet* /usr/sbin/*mount*.tercet
        mkdir /run/mount /etc/tercet {work}/test {work}/scratch
        ln -s mount.tercet /usr/sbin/mount.fuse.tercet
        for user in fsgqa fsgqa2 123456-fsgqa; do
            id $user || useradd --badname --user-group --home-dir / $user
        done''')
    for path in program('tercet-fuse'), program('tercet'), TOP / 'tools/mount.tercet', TOP / 'tools/umount.fuse.tercet':
        shutil.copy(path, '/usr/sbin')
    tempfile.tempdir = work


def pjdfstest(a, mounts):
    return subprocess.run(['prove', '--recurse', a.suite / 'tests'], cwd=mount(mounts, 'test')).returncode == 0


def fsx(a, mounts):
    directory = mount(mounts, 'test')
    return all([subprocess.run([a.suite / 'ltp/fsx', '-q', '-N', '10000', '-S', str(seed), *options.split(), f'fsx{seed}'],
                               cwd=directory).returncode == 0 for seed, options in enumerate(FSX_OPTIONS, 1)])


def mount(mounts, name):
    subprocess.run(['mount', '-t', 'tercet', *mounts[name]], check=True)
    return mounts[name][1]


def applicable_tests(suite):
    for path in sorted(suite.glob('tests/generic/[0-9][0-9][0-9]')):
        text = path.read_text(errors='replace')
        if re.search(r'^_begin_fstest.* quick\b', text, re.M) and not UNSUPPORTED.search(text) and not CHANGES_THE_MACHINE.search(text):
            yield path.name


def xfstests(a, mounts):
    settings = dict(zip(('TEST_DEV', 'TEST_DIR', 'SCRATCH_DEV', 'SCRATCH_MNT'), mounts['test'] + mounts['scratch']))
    settings.update(FSTYP='fuse', FUSE_SUBTYP='.tercet', RESULT_BASE=str(a.suite / 'results'), PATH='/usr/sbin:/usr/bin')
    # xfstests compares FSTYP with the type that df prints.
    Path('/usr/sbin/df').write_text('#!/bin/bash\nset -o pipefail\n/usr/bin/df "$@" | sed "s/ fuse.tercet / fuse /"\n')
    os.chmod('/usr/sbin/df', 0o755)
    selected, log = a.tests or sorted(applicable_tests(a.suite), key=lambda test: test not in NEED_SPACE), a.suite / 'results/check.log'
    log.unlink(missing_ok=True)
    subprocess.run(['./check', '--exact-order', *('generic/' + test for test in selected)], cwd=a.suite, env=os.environ | settings)
    summary = log.read_text() if log.exists() else ''
    ran, skipped, failed = (set(re.findall(r'generic/(\d+)', ' '.join(re.findall(f'^{title}:.*', summary, re.M))))
                            for title in ('Ran', 'Not run', 'Failures'))
    passes, expected = len(ran - skipped - failed), len(set(a.tests) - KNOWN_FAILURES) if a.tests else KNOWN_PASSES
    print(f'{passes} passed, {len(failed)} failed, {len(skipped)} skipped; expected {expected} to pass')
    problems = {'Unexpected failures': failed - KNOWN_FAILURES, 'No result': set(selected) - ran - skipped}
    for title, tests in problems.items():
        if tests:
            print(f'{title}:', *sorted(tests))
    return passes >= expected and not any(problems.values())


def main():
    suites = {suite.__name__: suite for suite in (pjdfstest, fsx, xfstests)}
    p = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    p.add_argument('name', choices=suites)
    p.add_argument('suite', type=lambda text: Path(text).resolve(), metavar='DIR')
    p.add_argument('tests', nargs='*', metavar='NUMBER')
    a = p.parse_args()
    needed = a.suite / ('pjdfstest' if a.name == 'pjdfstest' else 'ltp/fsx')
    if not needed.is_file():
        p.error(f'{needed} does not exist; build the suite first')
    if a.tests and a.name != 'xfstests':
        p.error('only xfstests takes test numbers')
    if os.geteuid() != 0:
        p.error('the suites require root')
    if not (work := os.environ.pop('TERCET_CONFORMANCE_DIRECTORY', None)):
        signal.signal(signal.SIGTERM, signal.default_int_handler)
        with tempfile.TemporaryDirectory(prefix='tercet-conformance-') as work:
            command = [*ENDS, 'unshare', '--mount', '--net', '--pid', '--fork', '--kill-child', '--mount-proc',
                       'sh', '-c', '"$@"; exit', 'sh', sys.executable, '-B', *sys.argv]  # The shell reaps the orphaned daemons.
            return subprocess.run(command, env=os.environ | {'TERCET_CONFORMANCE_DIRECTORY': work}).returncode
    isolate(work)
    with Cluster() as c:
        c.start().wait_healthy()
        shutil.copy(c.key, '/etc/tercet/key')
        address, top = re.search(r'tcp://(\S+)', read(c.conf))[1], c.mount()
        # xfstests cannot handle commas in a source, so each names only one server.
        mounts = {name: (f'{address}:/{name}', f'{work}/{name}') for name in ('test', 'scratch')}
        for name in mounts:
            os.mkdir(f'{top.path}/{name}')
        top.umount()
        return int(not suites[a.name](a, mounts))


if __name__ == '__main__':
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
