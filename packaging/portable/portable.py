# SPDX-License-Identifier: Apache-2.0
"""Builds the portable client from the working tree: an archive with the mount and the tercet command that needs only glibc 2.28 or later.
A second archive has the source of the bundled libraries whose licenses require that; publish the two together. Their paths are printed.
It runs on amd64, and needs micromamba. The compilers and libraries are kept in $TERCET_CACHE (default: ~/.cache/tercet)."""
import argparse
import fcntl
import os
import platform
import re
import shutil
import subprocess
import sys
from pathlib import Path
from typing import IO

import libraries
from libraries import LIBRARIES
from toolchain import GLIBC, MACHINES, Failure, Toolchain, run

HERE = Path(__file__).resolve().parent
SOURCE = HERE.parents[1]
OF_GLIBC = re.compile(r'lib(c|m|anl|dl|rt|pthread)\.so\.\d|ld-linux-.*')
RUNPATH = '$ORIGIN/../lib/tercet'
# glibc 2.28 still has separate libraries for getaddrinfo_a(), timers and dlopen(). ZeroMQ is written in C++.
LINK_ARGS = [f'-Wl,--enable-new-dtags,-rpath,{RUNPATH}', '-pthread', '-lanl', '-lrt', '-ldl', '-l:libstdc++.a', '-lm']


def compile_client(toolchain: Toolchain, work: Path, top: Path, log: IO[str]) -> None:
    """The paths below @work are the same in every build, so that ccache can help."""
    run(log, SOURCE / 'packaging/copy-source', work / 'source')
    cross = toolchain.cross_file(work / 'cross.ini', ['-include', f'{work}/source/packaging/portable/old_glibc.h'], LINK_ARGS)
    env = toolchain.environment()
    run(log, 'meson', 'setup', work / 'build', work / 'source', f'--cross-file={cross}', '--prefix=/', '--buildtype=plain',
        '-Db_pie=true', '-Dclient_only=true', '-Dtests=false', '-Dipsec_mb=disabled', env=env)
    run(log, 'meson', 'install', '-C', work / 'build', '--strip', f'--destdir={top}', env=env)
    (top / 'lib/tercet').mkdir(parents=True)
    for library in LIBRARIES:
        if library.shared:
            run(log, toolchain.tool('strip'), '-o', top / 'lib/tercet' / library.shared, toolchain.prefix / 'lib' / library.shared)


def check_dependencies(toolchain: Toolchain, file: Path) -> None:
    elf = subprocess.check_output([toolchain.tool('readelf'), '--dynamic', '--version-info', '--wide', file], text=True)
    bundled = [library.shared for library in LIBRARIES]
    wrong = [name for name in re.findall(r'\(NEEDED\).*\[(.*)\]', elf) if name not in bundled and not OF_GLIBC.fullmatch(name)]
    wrong += [f'glibc 2.{minor}' for minor in re.findall(r'Name: GLIBC_2\.(\d+)', elf) if int(minor) > int(GLIBC.split('.')[1])]
    wrong += [path for path in re.findall(r'\(R(?:UN)?PATH\).*\[(.*)\]', elf) if path != RUNPATH]
    if wrong:
        raise Failure(f'{file.name} is not portable, because it depends on {", ".join(wrong)}')


def add_documents(top: Path, toolchain: Toolchain, sources: Path, source_archive: str) -> None:
    documents = top / 'share/doc/tercet-client'
    shutil.copytree(toolchain.prefix / 'licenses', documents / 'licenses')
    shutil.copy(SOURCE / 'LICENSE', documents)
    shutil.copy(SOURCE / 'packaging/systemd/tercet.logrotate', documents / 'logrotate')
    rows = [f'| {each.source} | {libraries.version(sources, each)} | {each.license} | {each.shared or "linked statically"} |'
            for each in LIBRARIES]
    readme = (HERE / 'README.md.in').read_text().replace('@LIBRARIES@', '\n'.join(rows)).replace('@SOURCES@', source_archive)
    (documents / 'README.md').write_text(readme)
    (top / 'README.md').symlink_to('share/doc/tercet-client/README.md')
    shutil.copy(HERE / 'install', top)


def pack(directory: Path, archive: Path, log: IO[str]) -> None:
    """The same files always give the same archive, and it gets its name only when it is complete."""
    date = subprocess.run(['git', 'log', '-1', '--format=%ct'], cwd=SOURCE, capture_output=True, text=True).stdout.strip()
    partial = archive.with_suffix('.partial')
    run(log, 'tar', '--sort=name', '--owner=0', '--group=0', '--numeric-owner', '--mode=u+w,go=u-w', f'--mtime=@{date or 0}',
        '--force-local', '--use-compress-program=gzip -n', '-cf', partial, '-C', directory.parent, directory.name)
    partial.rename(archive)


def build(arch: str, cache: Path, output: Path, log: IO[str]) -> list[Path]:
    name = 'tercet-client-' + re.findall(r"(?m)^  version: '(.*?)'", (SOURCE / 'meson.build').read_text())[0]
    archive, source_archive = output / f'{name}-linux-{arch}.tar.gz', output / f'{name}-library-sources.tar.gz'
    toolchain, sources, work = Toolchain(cache, arch, cache / f'libraries-{arch}'), cache / 'sources', cache / 'work'
    toolchain.install(log)
    libraries.download(sources, log)
    libraries.build(sources, toolchain, log)

    shutil.rmtree(work, ignore_errors=True)
    work.mkdir()
    top = work / name
    compile_client(toolchain, work, top, log)
    for file in top / 'bin/tercet', top / 'sbin/tercet-fuse', *top.glob('lib/tercet/*'):
        check_dependencies(toolchain, file)
    add_documents(top, toolchain, sources, source_archive.name)

    published = work / f'{name}-library-sources'
    shutil.copytree(HERE, published / 'build-scripts', ignore=shutil.ignore_patterns('__pycache__'))
    for library in LIBRARIES:
        if library.needs_source:
            shutil.copytree(sources / library.source, published / library.source)
    pack(published, source_archive, log)
    pack(top, archive, log)
    shutil.rmtree(work)
    return [archive, source_archive]


def main() -> None:
    parser = argparse.ArgumentParser(prog='tools/portable', description=__doc__, allow_abbrev=False)
    parser.add_argument('--output', metavar='DIR', default=SOURCE / 'build-portable', help='default: build-portable')
    parser.add_argument('--arch', choices=list(MACHINES), default='amd64', help='default: amd64')
    args = parser.parse_args()
    default = Path(os.environ.get('XDG_CACHE_HOME') or Path.home() / '.cache', 'tercet')
    cache, output = Path(os.environ.get('TERCET_CACHE') or default).resolve() / 'portable', Path(args.output).resolve()
    if platform.machine() != 'x86_64':
        raise Failure('the compilers run only on amd64; build there, with --arch=arm64')
    if not re.fullmatch(r'[\w./+-]+', str(cache), re.ASCII):
        raise Failure(f"the libraries cannot be built in {cache}; set TERCET_CACHE to a path without spaces or special characters")
    if subprocess.run([SOURCE / 'tools/install-deps', '--release'], stdout=sys.stderr).returncode:
        raise Failure('cannot install the required packages')
    os.umask(0o022)
    for directory in cache, output:
        directory.mkdir(parents=True, exist_ok=True)
    with open(cache / 'lock', 'w') as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        with open(output / 'portable.log', 'w') as log:
            print(f'Building the portable client for {args.arch}; the full output goes to {log.name} ...', file=sys.stderr)
            print(*build(args.arch, cache, output, log), sep='\n')


if __name__ == '__main__':
    try:
        main()
    except (Failure, OSError) as error:
        sys.exit(f'portable: {error}')
    except KeyboardInterrupt:
        sys.exit(130)
