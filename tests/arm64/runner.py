# SPDX-License-Identifier: Apache-2.0
"""Cross-builds the optimized arm64 packages and the unit tests, and tests them on Debian 13's arm64 kernel under QEMU.
It needs root on an amd64 host with Debian 12 or 13, and a Debian mirror. The parts are:

  cluster    an encrypted cluster of one amd64 server on the host and two arm64 servers in a guest, with a mount on each side
  aes        the warning about CPUs without AES instructions, on emulated amd64 CPUs
  unit       all unit tests, with fewer random rounds; those that only compute run under qemu-user, and the others in guests
  test-NAME  one unit test, such as test-gcm

The unit tests get all variables that start with TC_. Builds and downloads are kept in build-arm64.
The last line is "N passed, N failed".
"""
import argparse, contextlib, ctypes, fcntl, os, shutil, signal, subprocess, sys, tempfile, threading, time, traceback

TESTS = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
sys.path += [TESTS, TESTS + '/integration', TESTS + '/kernel', TESTS + '/tiers']
os.environ['TERCET_BUILD'] = os.path.dirname(TESTS) + '/build-arm64'
import aes, arm_guest, builds, mixed, unit  # noqa: E402
from cluster import BUILD, isolate_mounts, sh  # noqa: E402
from packages import SOURCE  # noqa: E402

PARTS = ['cluster', 'aes', 'unit']
CLONE_NEWNET = 0x40000000


class Reported(Exception):
    """A step has failed, and has been counted."""


class Report:
    def __init__(self):
        self.passed, self.failed, self.lock = [], [], threading.Lock()

    def fail(self, name):
        with self.lock:
            self.failed.append(name)
            print('not ok - %s\n%s' % (name, traceback.format_exc()), flush=True)

    def check(self, name, test):
        """Returns whether the function @test passed. It may return a remark."""
        began = time.monotonic()
        try:
            remark = test()
        except (Exception, SystemExit):  # A test that would be skipped has not passed.
            self.fail(name)
            return False
        with self.lock:
            self.passed.append(name)
            print('ok - %s (%d s%s)' % (name, time.monotonic() - began, ', ' + remark if remark else ''), flush=True)
        return True

    def require(self, name, test):
        """Leaves the enclosing on_error() if @test fails."""
        if not self.check(name, test):
            raise Reported

    @contextlib.contextmanager
    def on_error(self, name):
        """Counts an error outside any test, such as a guest that does not boot, as a failure of @name."""
        try:
            yield
        except Reported:
            pass
        except Exception:
            self.fail(name)


def parse_arguments():
    parser = argparse.ArgumentParser(prog='tools/test-arm64', description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('parts', nargs='*', default=PARTS, metavar='PART', help='default: ' + ' '.join(PARTS))
    parser.add_argument('--pages', choices=arm_guest.FLAVORS, default='16k', help="the page size of the guests' kernel (default: 16k)")
    parser.add_argument('--packages', metavar='DIR', help='test the packages in DIR, such as a release, instead of building them')
    parser.add_argument('--no-build', action='store_true', help='use the packages and unit tests of the previous run')
    parser.add_argument('--all-in-guest', action='store_true', help='also run the unit tests that only compute in guests')
    parser.add_argument('--jobs', type=int, default=len(os.sched_getaffinity(0)), metavar='N',
                        help='the number of unit tests that run at once (default: one per core)')
    args = parser.parse_intermixed_args()
    for part in args.parts:
        if part not in PARTS and not (part.startswith('test-') and os.path.exists('%s/unit/%s.c' % (TESTS, part))):
            parser.error("unknown part '%s'; expected %s, or a unit test such as test-gcm" % (part, ', '.join(PARTS)))
    if args.jobs < 1:
        parser.error('--jobs must be at least 1')
    if args.packages is not None and not os.path.isdir(args.packages):
        parser.error("--packages: '%s' is not a directory" % args.packages)
    if os.uname().machine != 'x86_64' or builds.DEBIAN['amd64'] not in ('12', '13'):
        parser.error('this needs an amd64 host with Debian 12 or 13; on an arm64 host, run tools/test')
    if os.geteuid():
        parser.error('run this as root, because it creates namespaces and mounts')
    return args


def prepare(args, work):
    """Does everything that needs the network. Returns the guests' system and the selected unit tests."""
    named = [part for part in args.parts if part not in PARTS]
    with_unit_tests, with_host = 'unit' in args.parts or bool(named), bool({'cluster', 'aes'} & set(args.parts))
    with_guest = with_unit_tests or 'cluster' in args.parts
    if subprocess.run([SOURCE + '/tools/install-deps', '--arm64'], stdout=sys.stderr).returncode:
        raise builds.SetupError('cannot install the required packages')
    if not shutil.which('/sbin/depmod'):
        raise builds.SetupError('depmod was not found; install the package kmod')
    packages = {}
    for arch in ['amd64'] * with_host + ['arm64'] * with_guest:
        if not (args.packages or args.no_build):
            builds.build_packages(work, arch)
        packages[arch] = builds.find_packages(os.path.abspath(args.packages or builds.PACKAGES), arch)
    if with_host:
        builds.unpack_host_programs(packages['amd64']['tercet'], work)
    tests = {}
    if with_unit_tests:
        if not args.no_build:
            builds.build_unit_tests(work)
        tests = builds.unit_tests()
        if missing := set(named) - set(tests):
            raise builds.SetupError('these unit tests have not been built: ' + ', '.join(sorted(missing)))
        if 'unit' not in args.parts:
            tests = {name: tests[name] for name in named}
    if not with_guest:
        return None, tests
    print('Preparing the guest: Linux %s with %s pages ...' % (arm_guest.VERSION, args.pages), file=sys.stderr)
    return arm_guest.System(args.pages, list(packages['arm64'].values()), with_unit_tests, work), tests


def run_parts(args, work, report):
    system, tests = prepare(args, work)
    isolate_mounts()
    assert ctypes.CDLL(None).unshare(CLONE_NEWNET) == 0
    sh('ip link set lo up')
    if 'cluster' in args.parts:
        mixed.run(system, report)
    if 'aes' in args.parts:
        aes.run(report)
    settings = {name: value for name, value in os.environ.items() if name.startswith('TC_')}
    unit.run(system, tests, settings, args.jobs, args.all_in_guest, report)


def main():
    args, report = parse_arguments(), Report()
    os.makedirs(BUILD, exist_ok=True)
    with open(BUILD + '/lock', 'w') as lock, tempfile.TemporaryDirectory(prefix='tercet-arm64-') as work:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            sys.exit('test-arm64: another run is using ' + BUILD)
        os.chmod(work, 0o755)  # apt downloads as an unprivileged user
        with report.on_error('setup'):
            try:
                run_parts(args, work, report)
            except builds.SetupError as error:
                report.failed.append('setup')
                print('test-arm64: %s' % error, file=sys.stderr)
    if report.failed:
        print('\nFailed:', *report.failed, sep='\n  ')
    print('%d passed, %d failed' % (len(report.passed), len(report.failed)))
    return int(bool(report.failed))


if __name__ == '__main__':
    for number in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
        signal.signal(number, signal.default_int_handler)
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit('test-arm64: interrupted')
