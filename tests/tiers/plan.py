# SPDX-License-Identifier: Apache-2.0
"""Turns a selection of tests into the jobs that build and run them."""
import functools
import math
import os
import random
import subprocess
import sys

import builds
import table
from builds import VARIANTS, Test
from jobs import CORE, Job

COMPUTING = {'sim', 'model', 'fuzz', 'lint', 'rules', 'rules-known', 'compilers'}  # These suites do not depend on the real clock.
BUILD_RELEASE = 'import released, sys; released.released_build(released.RELEASES[sys.argv[1]])'


def build_step(variant: str) -> str:
    return f'{table.STEP}{variant} build'


def ninja(name: str, variant: str, targets: list[str], cores: int, after: tuple[str, ...] = ()) -> Job:
    """Only the optimized build is urgent, because the cluster tests wait for it."""
    return Job(name, ['ninja', '-C', VARIANTS[variant].directory, '-j', str(cores), *targets],
               {**os.environ, **VARIANTS[variant].compiler, 'NINJA_STATUS': '[%f/%t] '}, after=after,
               background=variant != 'optimized', weight=cores * CORE)


def is_deterministic(test: Test) -> bool:
    """Whether its result follows from its command line alone; see reuse.py."""
    is_built = test.meson['cmd'][0].startswith(os.path.abspath(VARIANTS[test.variant].directory) + '/')
    return test.variant == 'rules' or (is_built and bool(test.suites & {'sim', 'model', 'fuzz'}))


@functools.cache
def if_available(wrapper: str) -> list[str]:
    """The words of this wrapper command, or none if it does not work on this machine or for this user."""
    return [] if subprocess.run(['sh', '-c', wrapper + ' true'], capture_output=True).returncode else wrapper.split()


def test_job(test: Test, after: tuple[str, ...]) -> Job:
    variant, command = VARIANTS[test.variant], test.meson['cmd']
    background = bool(test.suites & COMPUTING)
    slower = 16 if background else variant.slower
    environment = {'MALLOC_PERTURB_': str(random.randint(1, 255)), **variant.defaults, **os.environ, 'CK_TIMEOUT_MULTIPLIER': str(slower)}
    if background and test.variant != 'asan':
        environment['GLIBC_TUNABLES'] = builds.HUGE_HEAP
    if is_deterministic(test):
        command = [sys.executable, '-B', '-S', os.path.abspath('tests/reuse.py'), *command]
    # With randomized addresses, some kernels leave no space for ThreadSanitizer.
    if test.variant == 'tsan':
        command = [*if_available('setarch -R'), *command]
    # Without a configuration, `tercet` opens every mount that it can see, which would make another test's umount fail.
    if test.suites & {'integration', 'sanitized'}:
        command = [*if_available('unshare --mount'), *command]
    return Job(test.title, command, {**environment, **test.meson['env']}, test.meson['workdir'] or variant.directory, after,
               timeout=test.meson['timeout'] * slower or math.inf, background=background,
               weight=CORE if background or test.variant != 'optimized' else 1, alone=not test.meson['is_parallel'],
               tap=test.meson['protocol'] == 'tap')


def jobs_for(tests: list[Test], rows: table.Table, cores: int) -> list[Job]:
    """The quick tier needs only a part of the optimized build. Everything else waits for all of it."""
    if not tests:
        return []
    quick = [test for test in tests if test.title in rows and rows[test.title].tier == 'quick']
    jobs = [ninja(table.QUICK_BUILD, 'optimized', builds.targets('optimized', quick, with_product=True), cores)]
    if len(quick) < len(tests):
        jobs.append(ninja(table.OTHER_BUILD, 'optimized', ['all'], cores, (table.QUICK_BUILD,)))
    built = (jobs[-1].name,)

    # The compatibility tests would build the releases themselves, but several of them would then wait for the compiler.
    releases = {test.title: sorted(rows[test.title].needs - table.VARIANTS) if test.title in rows else [] for test in tests}
    environment = {**os.environ, 'TERCET_BUILD': VARIANTS['optimized'].directory, 'PYTHONPATH': 'tests/integration'}
    jobs += [Job(table.release_step(name), [sys.executable, '-B', '-c', BUILD_RELEASE, name], environment, after=built,
                 weight=cores * CORE) for name in sorted(set().union(*releases.values()))]
    for variant in 'asan', 'tsan', 'rules':
        if users := [test for test in tests if test.variant == variant]:
            targets = ['all'] if variant == 'asan' else builds.targets(variant, users, with_product=False)
            jobs.append(ninja(build_step(variant), variant, targets, cores, built))

    def computing_cost(test: Test) -> float:
        return rows[test.name].seconds if test.suites & COMPUTING and test.name in rows else 0

    for test in sorted(tests, key=computing_cost, reverse=True):  # The others keep Meson's order, in which long tests come first.
        own_build = [build_step(test.variant)] * (test.variant != 'optimized')
        jobs.append(test_job(test, (*built, *own_build, *map(table.release_step, releases[test.title]))))
    return jobs
