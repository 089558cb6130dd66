# SPDX-License-Identifier: Apache-2.0
"""Runs the programs of tests/unit in arm64 guests, or under qemu-user, which is about three times as fast but uses the host's kernel."""
import fnmatch, functools, re, shlex, subprocess, threading

from arm_guest import CPU, ArmGuest
from builds import CONTAINED, TREE, UNIT
from summary import SKIP

SLOWER = 20  # the factor for the timeouts of Meson and check
# The random tests run fewer rounds, unless the caller has chosen a number.
ROUNDS = {'TC_SEEDS': '1', 'TC_REPLICA_SEEDS': '1', 'TC_RAFT_SEEDS': '100', 'TC_FSM_RUNS': '1', 'TC_LIAR_SEEDS': '1', 'TC_LAYOUTS': '10'}
# These tests only compute, mostly with simulated disks and networks, so they gain little from an arm64 kernel.
COMPUTING = ['test-chunk-*', 'test-class-outlook', 'test-feature-level', 'test-fragment-store', 'test-fsm*', 'test-gcm', 'test-holders',
             'test-keys', 'test-layouts', 'test-meta-*', 'test-placement', 'test-quorum', 'test-raft*', 'test-replica', 'test-schedule',
             'test-shares', 'test-storage-*', 'test-stripe-codec', 'test-tls-records', 'test-writeback-log']
# Debian 13 compiles with pointer authentication and branch target identification, which could break the fibers' switches of stacks.
PROTECTING_CPU = 'max,pauth-impdef=on,sve=off,sme=off'


def verdict(where, status, output):
    """The programs report in TAP, and may exit with status 0 although a case has failed."""
    passed, plan = len(re.findall(r'(?m)^ok\b', output)), re.search(r'(?m)^1\.\.(\d+)', output)
    failures = '\n'.join(re.findall(r'(?m)^not ok\b.*', output))
    assert status == 0 and plan and int(plan[1]) == passed > 0, 'exit status %d %s\n%s\n%s' % (status, where, output[-2000:], failures)
    return '; '.join(['%d cases %s' % (passed, where), *('skipped: ' + skip['why'] for skip in SKIP.finditer(output))])


def in_guest(guest, name, environment, timeout):
    command = ['env', '-C', TREE, *map('='.join, environment.items()), './' + name]
    return verdict('in the guest', *guest.run(shlex.join(command), timeout))


def under_qemu_user(system, name, environment, timeout):
    variables = ['%s=%s' % (variable, value.replace(TREE, UNIT)) for variable, value in environment.items()]
    command = [*CONTAINED, 'env', '-i', 'TMPDIR=' + system.work, *variables, 'timeout', '--verbose', str(timeout),
               'qemu-aarch64-static', '-cpu', CPU, '-L', system.base, './' + name]
    done = subprocess.run(command, cwd=UNIT, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                          errors='replace', start_new_session=True)
    return verdict('under qemu-user', done.returncode, done.stdout)


def run(system, tests, settings, jobs, all_in_guest, report):
    settings = {**ROUNDS, 'CK_TIMEOUT_MULTIPLIER': str(SLOWER), **settings}
    runs = [(name, {**test['env'], **settings}, SLOWER * test['timeout']) for name, test in tests.items()]
    computing = {name for pattern in COMPUTING for name in fnmatch.filter(tests, pattern) if not all_in_guest}
    for_guests = iter([test for test in runs if test[0] not in computing])
    for_qemu_user = iter([test for test in runs if test[0] in computing])

    def work_through(number):
        for test in for_guests:  # A failed test may have left anything behind, so the next one gets a new guest.
            with report.on_error(test[0]), ArmGuest(system, 'unit%d' % number) as guest:
                while test and report.check(test[0], functools.partial(in_guest, guest, *test)):
                    test = next(for_guests, None)
        for test in for_qemu_user:
            report.check(test[0], functools.partial(under_qemu_user, system, *test))

    for test in runs:
        if test[0] == 'test-fiber':
            name = 'test-fiber with branch protection'
            with report.on_error(name), ArmGuest(system, 'protected', cpu=PROTECTING_CPU) as guest:
                report.check(name, functools.partial(in_guest, guest, *test))
    workers = [threading.Thread(target=work_through, args=(number,), daemon=True) for number in range(jobs)]
    for worker in workers:
        worker.start()
    for worker in workers:
        worker.join()
