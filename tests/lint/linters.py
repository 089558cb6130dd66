# SPDX-License-Identifier: Apache-2.0
"""How each external linter is run. Every function takes paths relative to the source root, which must be the current directory, and
returns the linter's complaints as lines. An empty list means that the linter ran to its end and found nothing."""
import functools
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor

sys.path.append(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import pass_cache  # noqa: E402

HERE = os.path.dirname(os.path.abspath(__file__))
CLANG_TIDY = 'clang-tidy-22'
TIDY = '-*,bugprone-*,clang-analyzer-*,clang-diagnostic-reserved-*,' + ','.join('-' + check for check in (
    'bugprone-reserved-identifier',  # -Wreserved-identifier does the same, without searching the system headers
    'bugprone-dangling-handle', 'clang-analyzer-*cplusplus.*', 'clang-analyzer-webkit.*',  # for C++
    'clang-analyzer-*osx.*', 'clang-analyzer-fuchsia.*', 'clang-analyzer-optin.mpi.*',  # for other platforms
    'bugprone-easily-swappable-parameters',  # most pairs of numbers
    'bugprone-narrowing-conversions', 'bugprone-misplaced-widening-cast',  # gcc's -Wconversion looks at them
    'bugprone-sizeof-expression', 'bugprone-branch-clone', 'bugprone-not-null-terminated-result',  # taken for mistakes
    'clang-analyzer-security.insecureAPI.strcpy',  # lint.py has the list of banned calls
    'clang-analyzer-security.insecureAPI.DeprecatedOrUnsafeBufferHandling',  # wants Annex K, which glibc has not
    'bugprone-casting-through-void', 'bugprone-multi-level-implicit-pointer-conversion',  # container_of() and free(list)
    'bugprone-assignment-in-if-condition', 'bugprone-inc-dec-in-conditions',  # ordinary C
    'clang-analyzer-optin.core.EnumCastOutOfRange',  # enums serve as bit masks
    'clang-analyzer-unix.StdCLibraryFunctions',  # does not know that poll() reports no events for descriptor -1
    'clang-analyzer-security.ArrayBound',  # takes container_of() for an access before the start of a member
    'bugprone-unchecked-string-to-number-conversion',  # bans atoi() and sscanf(), also for text that the kernel wrote
    'bugprone-command-processor', 'bugprone-random-generator-seed',  # tests use system() and fixed seeds
))
# The analyzer gives up on a function after this many steps, which makes it four times as fast as by default.
STEPS = ['-extra-arg=' + arg for arg in ('-Xclang', '-analyzer-config', '-Xclang', 'max-nodes=40000')]
# The analyzer does not know the builtin behind C23's va_start(), and would consider every va_list uninitialized.
VA_START = '-extra-arg=-D__builtin_c23_va_start(ap,...)=__builtin_va_start(ap,0)'
CONFIG = '--config={CheckOptions: {bugprone-unused-return-value.AllowCastToVoid: true}}'
INCLUDED = re.compile(r'^\.+ (.*)\n', re.M)  # how the compiler's option -H reports a header


def execute(command: list[str], **env: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, errors='replace', env={**os.environ, **env})


def complaints(r: subprocess.CompletedProcess[str], subject: str = '') -> list[str]:
    """A run passes only if it exits with status 0 and prints no finding, so a crash needs no recognizable message to fail."""
    lines = r.stdout.splitlines()
    if r.returncode:
        how = f'was killed by {signal.Signals(-r.returncode).name}' if r.returncode < 0 else f'exited with status {r.returncode}'
        lines += INCLUDED.sub('', r.stderr).splitlines()[-10:] + [f'{r.args[0]} {how} {subject}'.strip()]
    return lines


def run(command: list[str], paths: list[str], **env: str) -> list[str]:
    return complaints(execute(command + paths, **env)) if paths else []


def flake8(paths: list[str]) -> list[str]:
    return run(['flake8', '--max-line-length=140', '--extend-ignore=E401'], paths)


def mypy(paths: list[str]) -> list[str]:
    return run(['mypy', '--no-error-summary', '--ignore-missing-imports', '--disallow-untyped-defs', '--scripts-are-modules'], paths)


def shellcheck(paths: list[str]) -> list[str]:
    return run(['shellcheck', '--norc', '--format=gcc'], paths)


def eslint(paths: list[str]) -> list[str]:
    # Only Debian's own build of Node.js searches the directory in which Debian installs ESLint's modules.
    return run(['eslint', '--no-eslintrc', '--config', HERE + '/eslintrc.json', '--format=unix'], paths, NODE_PATH='/usr/share/nodejs')


def tsc(paths: list[str]) -> list[str]:
    return run(['tsc', '--allowJs', '--checkJs', '--noEmit', '--strict', '--noFallthroughCasesInSwitch', '--target', 'es2022',
                '--lib', 'es2022,dom,dom.iterable', '--skipDefaultLibCheck', '--pretty', 'false'], paths)


def copy_compile_commands(build: str, target: str) -> dict[str, str]:
    """Keeps one command for each file. Otherwise clang-tidy would analyze a file once for every program that contains it. Returns the
    commands by the real paths of their files."""
    with open(build + '/compile_commands.json', encoding='utf-8') as f:
        commands = {command['file']: command for command in json.load(f)}
    for command in commands.values():
        command['command'] = command['command'].replace(' -fzero-init-padding-bits=all', '')  # Clang does not know this option.
    with open(target + '/compile_commands.json', 'w', encoding='utf-8') as f:
        json.dump(list(commands.values()), f)
    return {os.path.realpath(os.path.join(build, name)): command['command'] for name, command in commands.items()}


def clang_tidy(build: str, sources: list[str], headers: list[str]) -> list[str]:
    """Checks the sources, and the headers as part of them. A header that none of them includes is checked on its own, and other
    headers are exempt. A source that has passed is checked again only if it, a header, its compile command or the linter has changed."""
    header_filter = '(^|/)(%s)$' % '|'.join(path.replace('.', r'\.') for path in headers)
    included: set[str] = set()
    options = ['--quiet', CONFIG, '-checks=' + TIDY, *STEPS, VA_START, '-extra-arg=-Wreserved-identifier', '-extra-arg=-H']
    linter = [pass_cache.program(shutil.which(CLANG_TIDY)), options, pass_cache.content(__file__)]
    began = time.time()

    @functools.cache
    def state(header: str) -> list[object]:
        return [pass_cache.content(os.path.join(build, header)), bool(re.search(header_filter, header))]

    def check(path: str) -> list[str]:
        command = commands.get(os.path.realpath(path))
        inputs = [linter, command, pass_cache.content(path)]
        known = pass_cache.find(inputs)
        if known is not None and all(state(header) == recorded for header, recorded in known.items()):
            included.update(known)
            return []
        r = execute([CLANG_TIDY, '-p', database, '-header-filter=' + header_filter, *options, path])
        used = INCLUDED.findall(r.stderr)
        included.update(used)
        # A file that was edited during this run may have been checked with other content than its digest describes.
        files = [path, *(os.path.join(build, header) for header in used)]
        if command and not complaints(r) and all(os.path.getctime(name) < began for name in files):
            pass_cache.record(inputs, {header: state(header) for header in used})
        return [line for line in complaints(r, 'on ' + path) if not line.startswith((' ', '\t')) and ' note: ' not in line]

    with tempfile.TemporaryDirectory() as database, ThreadPoolExecutor(os.cpu_count()) as pool:
        commands = copy_compile_commands(build, database)
        results = list(pool.map(check, sources))
        results += pool.map(check, [path for path in headers if not any(name.endswith('/' + path) for name in included)])
    return list(dict.fromkeys(line for lines in results for line in lines))  # Each source repeats the findings in its headers.
