# SPDX-License-Identifier: Apache-2.0
"""The build directories of tools/test, and the tests that Meson defines in them."""
import contextlib
import json
import os
import shutil
import subprocess
from pathlib import Path
from typing import Any, NamedTuple

from table import Invalid

CLANG = 'clang-22'
# A heap of huge pages saves page faults. Tests keep the default tcache, because MALLOC_PERTURB_ does not overwrite blocks in it.
HUGE_HEAP = 'glibc.malloc.hugetlb=1:glibc.malloc.top_pad=0x1000000'


class Variant(NamedTuple):
    directory: str
    options: list[str]
    compiler: dict[str, str]  # the environment of Meson and ninja
    defaults: dict[str, str]  # the environment of the tests, unless the caller has set a variable
    slower: int  # multiplies the timeouts of the tests


class Test(NamedTuple):
    variant: str
    name: str
    suites: set[str]
    meson: dict[str, Any]

    @property
    def is_repeat(self) -> bool:
        """A sanitizer build repeats tests of the optimized build. A repeat has no row, and is always in the tier "full"."""
        return self.variant == 'tsan' or (self.variant == 'asan' and not self.suites & {'sanitized', 'rules-noticed', 'compilers'})

    @property
    def title(self) -> str:
        return f'{self.variant}/{self.name}' if self.is_repeat else self.name


def linker(name: str) -> str:
    """The option that selects this linker if it is installed. The default one is several times slower."""
    return '-Dc_link_args=' + (f'-fuse-ld={name}' if shutil.which('ld.' + name) else '')


def address_sanitizer() -> Variant:
    """This build uses a second compiler where there is one, and also has the rule switches. The flags halve its compile time."""
    flags, compiler, link = '-g1 -fno-sanitize-recover=all', {}, linker('gold')
    if shutil.which(CLANG):
        flags += ' -mllvm -fast-isel'
        link = linker('lld-22')
        compiler = {'CC': 'ccache ' + CLANG if shutil.which('ccache') else CLANG,
                    'GLIBC_TUNABLES': HUGE_HEAP + ':glibc.malloc.tcache_count=1000'}
    options = ['-Db_sanitize=address,undefined', '-Db_lundef=false', '-Dtest_rules=true', '-Doptimization=1', '-Dc_args=' + flags]
    fewer_rounds = {'TC_SEEDS': '2', 'TC_REPLICA_SEEDS': '2', 'TC_RAFT_SEEDS': '200', 'TC_FSM_RUNS': '2', 'TC_WORLD_SEEDS': '3',
                    'TC_LIAR_SEEDS': '3', 'TC_LAYOUTS': '20'}
    return Variant('build-asan', [*options, link], compiler, {
        'ASAN_OPTIONS': 'detect_leaks=1:abort_on_error=1', 'UBSAN_OPTIONS': 'print_stacktrace=1:halt_on_error=1', **fewer_rounds}, 8)


VARIANTS = {
    'optimized': Variant('build-test', [linker('gold')], {}, {}, 4),
    'asan': address_sanitizer(),
    # libzmq is not instrumented.
    'tsan': Variant('build-tsan', ['-Db_sanitize=thread', '-Db_lundef=false'], {},
                    {'TSAN_OPTIONS': f'ignore_noninstrumented_modules=1:suppressions={Path(__file__).resolve().parents[1]}/tsan.supp'}, 4),
    # The search for seeds that notice a missing rule would take three times as long with AddressSanitizer.
    'rules': Variant('build-rules', ['-Dtest_rules=true', '-Doptimization=1', '-Dc_args='], {}, {}, 4),
}


def last_build(directory: str) -> int:
    """The time at which ninja last built something, or -1. Ask before configure(), because newer versions of Meson rewrite the log."""
    log = Path(directory, '.ninja_log')
    return log.stat().st_mtime_ns if log.exists() else -1


def discard_stale_outputs(directory: str, built: int, change_times: dict[str, int]) -> None:
    """ninja overlooks a source that was replaced by an older file, or edited during a build. ccache makes a new build cheap."""
    seen, before = Path(directory, 'source-times.json'), {}
    with contextlib.suppress(OSError, ValueError):
        before = json.loads(seen.read_text(encoding='utf-8'))
    changed = [name for name, time in change_times.items() if before.get(name) != time and not name.endswith('.md')]
    if any(os.lstat(name).st_mtime_ns <= built for name in changed if os.path.lexists(name)):
        if subprocess.run(['ninja', '-C', directory, '-t', 'clean'], stdout=subprocess.DEVNULL).returncode:
            raise Invalid(f'cannot clean {directory}; delete it')
    seen.write_text(json.dumps(change_times), encoding='utf-8')


def configure(name: str, strict: bool) -> None:
    """Configures an existing directory again, so that it gets the options and finds new scripts."""
    variant = VARIANTS[name]
    # Line numbers suffice for reports, and build faster than full debug information.
    options = [f'-Dwerror={str(strict).lower()}', '-Ddebug=false', '-Dc_args=-g1', *variant.options]
    exists = os.path.exists(variant.directory + '/build.ninja')
    if not exists:
        shutil.rmtree(variant.directory, ignore_errors=True)
    for mode in (['--reconfigure'], ['--wipe']) if exists else ([],):
        done = subprocess.run(['meson', 'setup', *mode, variant.directory, *options], env={**os.environ, **variant.compiler},
                              stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors='replace')
        if not done.returncode:
            os.chmod(variant.directory, 0o700)  # As in a clone below /root, so that every run notices a test that needs more.
            return
    raise Invalid('\n'.join([*done.stdout.splitlines()[-30:],
                             f'meson setup failed; the details are in {variant.directory}/meson-logs/meson-log.txt']))


def introspect(directory: str, what: str) -> list[dict[str, Any]]:
    return json.loads(Path(directory, 'meson-info', f'intro-{what}.json').read_text(encoding='utf-8'))


def tests_of(variant: str, directory: str = '') -> list[Test]:
    """The tests that run in this build, in the order in which they start."""
    tests = [Test(variant, test['name'], {suite.partition(':')[2] for suite in test['suite']}, test)
             for test in sorted(introspect(directory or VARIANTS[variant].directory, 'tests'), key=lambda test: -test['priority'])]
    searches = {'rules', 'rules-known'}
    return [test for test in tests if {'optimized': True, 'asan': not test.suites & {'lint', 'integration', *searches},
                                       'tsan': test.name in ('test-os-env', 'test-os-workers'), 'rules': test.suites & searches}[variant]]


def targets(variant: str, tests: list[Test], with_product: bool) -> list[str]:
    """The files that these tests name. The product includes the programs that cluster tests use without naming them."""
    directory = VARIANTS[variant].directory
    named = {target for test in tests for target in test.meson['depends']}

    def is_product(target: dict[str, Any]) -> bool:
        place = os.path.relpath(os.path.dirname(target['defined_in']))
        return target['build_by_default'] and (place.split('/')[0] in ('src', 'tools') or place == 'tests/integration')

    return [os.path.relpath(path, directory) for target in introspect(directory, 'targets')
            if target['id'] in named or (with_product and is_product(target)) for path in target['filename']]
