# SPDX-License-Identifier: Apache-2.0
"""Runs integration tests on one of Debian's kernels, in QEMU guests with systemd and Tercet's packages. Requires root.

It installs missing packages and builds in build/, unless TERCET_BUILD names a finished build. Each test's output is kept
in kernel-results/VERSION/TEST.RESULT in the build directory. The exit status is 0 if no test failed.
"""
import argparse, glob, json, os, re, shlex, signal, subprocess, sys, tempfile, threading, time

TESTS = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
sys.path += [TESTS, TESTS + '/integration', TESTS + '/tiers']
import image, kernels, released, summary  # noqa: E402
from cluster import BUILD, SKIP, read, write  # noqa: E402
from guest import Guest, GuestError, kvm_works, need_qemu  # noqa: E402
from packages import SOURCE, run  # noqa: E402

GUEST_SOURCE, GUEST_BUILD = '/opt/tercet', '/opt/tercet/build'
# The tests use these, besides the packages that tools/install-deps installs only for them.
BASE_PACKAGES = ['curl', 'gcc', 'libc6-dev', 'openssl', 'procps', 'python3']
# A RAM disk is cheaper than an emulated one, and tmpfs has no user extended attributes before Linux 6.6.
# It never frees the blocks of deleted files, so each test gets a new one. A kernel without modules uses tmpfs.
PREPARE = '''if mountpoint -q /tmp; then umount /tmp; fi
if [ -d /sys/module/brd ]; then rmmod brd; fi
if modprobe -q brd rd_nr=1 rd_size=67108864; then
    mke2fs -q -t ext4 -O ^has_journal,^metadata_csum,^resize_inode,uninit_bg -E nodiscard,lazy_itable_init /dev/ram0
    mount -o noinit_itable /dev/ram0 /tmp
else
    mount -t tmpfs -o size=64G tmpfs /tmp
fi
chmod 1777 /tmp
echo 1 >/proc/sys/kernel/panic_on_oops
echo 1 >/proc/sys/kernel/hung_task_panic
'''


def script_of(test):
    return next(word for word in test['cmd'] if word.endswith('.py'))


def uses_mount(script):
    """Whether the script mounts, or imports a fixture that requires FUSE."""
    text = read(script)
    directories = os.path.dirname(script), TESTS + '/integration'
    modules = ['%s/%s.py' % (directory, name) for directory in directories for name in re.findall(r'(?m)^(?:from|import) (\w+)', text)]
    return '.mount(' in text or any(re.search(r'(?m)^ *need_fuse\(\)', read(path)) for path in [script, *modules] if os.path.exists(path))


def select_tests(names):
    """Meson's descriptions of the tests, by their names without "integration-"."""
    tests = {test['name'].removeprefix('integration-'): test for test in json.loads(run('meson', 'introspect', '--tests', BUILD))
             if 'tercet:integration' in test['suite']}
    if not names:
        return {name: test for name, test in tests.items()
                if 'tercet:heavy' not in test['suite'] and uses_mount(script_of(test))}
    try:
        return {name: tests[name] for name in (name.removeprefix('integration-') for name in names)}
    except KeyError as name:
        sys.exit('test-kernel: there is no integration test %s; --list shows the default ones' % name)


def command_of(test, emulated):
    environment = {**test['env'], 'PYTHONUNBUFFERED': '1', **({'TERCET_EMULATED': '1'} if emulated else {})}
    environment['TC_CASE'] = os.environ.get('TC_CASE', '')
    paths = {BUILD: GUEST_BUILD, SOURCE: GUEST_SOURCE}
    words = [re.sub('(?:^|(?<==))(%s)' % '|'.join(map(re.escape, paths)), lambda match: paths[match[0]], word)
             for word in [*map('='.join, environment.items()), *test['cmd']]]
    return 'cd %s; exec env %s' % (GUEST_BUILD, shlex.join(words))


class Results:
    """One file for each test that has run, which lets an interrupted run be resumed."""

    def __init__(self, version):
        self.directory = '%s/kernel-results/%s' % (BUILD, version)
        os.makedirs(self.directory, exist_ok=True)

    def files(self, name):
        return glob.glob('%s/%s.*' % (self.directory, name))

    def of(self, name):
        return next((path.rpartition('.')[2] for path in self.files(name)), 'not run')

    def forget(self, name):
        for path in self.files(name):
            os.remove(path)

    def record(self, name, result, output):
        write('%s/%s.%s' % (self.directory, name, result), output)


def run_test(guest, name, test, results):
    """Returns whether the guest can be used again. A failed test may have left mounts or processes behind."""
    began, cpu = time.monotonic(), guest.cpu_seconds()
    versions = guest.sh('uname -r; tercet-fuse --version')
    try:
        status, output = guest.run(PREPARE + command_of(test, guest.emulated), 4 * test['timeout'])  # as in tools/test
    except GuestError as error:
        status, output = 1, str(error)
    result, why = summary.verdict({'result': {0: 'OK', SKIP: 'SKIP'}.get(status, 'exit status %d' % status), 'stdout': output}, ci=False)
    line = '%-24s %-8s %4d s, %4d s of CPU  %s' % (name, result, time.monotonic() - began, guest.cpu_seconds() - cpu, why)
    results.record(name, result, versions + output + line + '\n')
    print(line.rstrip(), flush=True)
    return result != 'failed'


def work_through(pending, kernel, disk, console, results):
    """Takes tests from the iterator @pending, which all guests share."""
    for first in pending:
        with Guest(kernel, disk, console) as guest:
            test = first
            while test and run_test(guest, *test, results):
                test = next(pending, None)


def run_tests(version, tests, jobs, results):
    kernel = kernels.fetch(version)
    releases = []
    if any(re.search('(?m)^(from|import) released', read(script_of(test))) for test in tests.values()):
        releases = [os.path.dirname(path) for path in map(released.released_build, released.RELEASES.values()) if path]
    print('Running %d tests on Linux %s, %s' % (len(tests), version, 'with KVM' if kvm_works(kernel) else 'emulated'), flush=True)
    with tempfile.TemporaryDirectory(prefix='tercet-kernel-') as work:
        needed, to_build = (set(run(SOURCE + '/tools/install-deps', *option, '--list').split()) for option in ([], ['--build']))
        root = image.make_root(work, kernel, [*BASE_PACKAGES, *needed - to_build])
        image.add_tests(root, GUEST_SOURCE, GUEST_BUILD, releases)
        disk, pending = image.pack(root), iter(tests.items())
        workers = [threading.Thread(target=work_through, args=(pending, kernel, disk, '%s/console%d' % (work, i), results), daemon=True)
                   for i in range(jobs)]
        for worker in workers:
            worker.start()
        for worker in workers:
            worker.join()


def build():
    setup = [] if os.path.exists(BUILD + '/build.ninja') else [['meson', 'setup', BUILD]]
    for command in ['tools/install-deps', '--kernel'], *setup, ['ninja', '-C', BUILD]:
        if subprocess.run(command, cwd=SOURCE, stdout=sys.stderr).returncode:
            sys.exit('test-kernel: %s failed' % shlex.join(command))


def main():
    parser = argparse.ArgumentParser(prog='tools/test-kernel', description=__doc__)
    parser.add_argument('version', choices=kernels.RELEASES, help='the kernel of Debian 12, of Debian 13 or of its backports')
    parser.add_argument('tests', nargs='*', default=[], metavar='TEST', help='default: every default test that uses a mount')
    parser.add_argument('--jobs', type=int, default=len(os.sched_getaffinity(0)), help='the number of guests (default: one per core)')
    parser.add_argument('--arguments', type=shlex.split, help="replace the tests' arguments; TC_CASE selects one case")
    parser.add_argument('--resume', action='store_true', help='run only the tests that have failed or have not run yet')
    parser.add_argument('--list', action='store_true', help='list the tests with their latest results, and run none')
    args = parser.parse_intermixed_args()
    if args.jobs < 1:
        parser.error('--jobs must be at least 1')
    if not os.environ.get('TERCET_BUILD'):
        build()
    tests, results = select_tests(args.tests), Results(args.version)
    if args.list:
        print(*('%-24s %s' % (name, results.of(name)) for name in tests), sep='\n')
        return 0
    need_qemu()
    pending = {name: test for name, test in tests.items() if not (args.resume and results.of(name) in ('passed', 'skipped'))}
    for name, test in pending.items():
        results.forget(name)
        test['cmd'] += ['--keep-going'] * name.startswith('differential-data')
        if args.arguments is not None:
            test['cmd'][test['cmd'].index(script_of(test)) + 1:] = args.arguments
    if pending:
        run_tests(args.version, pending, args.jobs, results)
    passed, skipped = (sum(results.of(name) == result for name in tests) for result in ('passed', 'skipped'))
    failed = len(tests) - passed - skipped
    print('\nThe output of each test is in ' + results.directory)
    print('%d passed, %d failed%s' % (passed, failed, ', %d skipped' % skipped if skipped else ''))
    return 1 if failed else 0


if __name__ == '__main__':
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit('test-kernel: interrupted; continue with --resume')
