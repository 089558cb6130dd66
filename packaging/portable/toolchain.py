# SPDX-License-Identifier: Apache-2.0
"""A compiler that links against an old glibc. Debian has none, so it comes from conda-forge."""
import os
import shlex
import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import IO

GLIBC = '2.28'
GCC = {'amd64': '16', 'arm64': '15'}  # the same as in packaging/install-gcc
MACHINES = {'amd64': 'x86_64', 'arm64': 'aarch64'}
CONDA_PLATFORMS = {'amd64': 'linux-64', 'arm64': 'linux-aarch64'}
# These are the flags of Debian's hardened builds, and the linker may drop what the programs do not use.
CFLAGS = ['-O2', '-fPIC', '-fstack-protector-strong', '-fstack-clash-protection', '-D_FORTIFY_SOURCE=2', '-ffunction-sections',
          '-fdata-sections']
BRANCH_PROTECTION = {'amd64': '-fcf-protection', 'arm64': '-mbranch-protection=standard'}
LDFLAGS = ['-Wl,-z,relro,-z,now,--gc-sections', '-static-libgcc']


class Failure(Exception):
    """Its message is all that the user needs to see."""


def run(log: IO[str], *command: str | Path, cwd: Path | None = None, env: dict[str, str] | None = None) -> None:
    print('+', shlex.join(map(str, command)), file=log, flush=True)
    if subprocess.run(command, cwd=cwd, env=env, stdin=subprocess.DEVNULL, stdout=log, stderr=log).returncode:
        end = Path(log.name).read_text(errors='replace').splitlines()[-30:]
        raise Failure('\n'.join([f'{Path(command[0]).name} failed; the full output is in {log.name}, and ends with:', *end]))


class Toolchain:
    """It builds for @arch, with the headers and libraries that are installed below @prefix."""

    def __init__(self, cache: Path, arch: str, prefix: Path) -> None:
        self.cache, self.arch, self.prefix = cache, arch, prefix
        self.machine = MACHINES[arch]
        self.triplet = self.machine + '-conda-linux-gnu'
        self.home = cache / f'gcc-{GCC[arch]}-glibc-{GLIBC}-{arch}'
        self.sysroot = self.home / self.triplet / 'sysroot'
        self.cflags = [*CFLAGS, BRANCH_PROTECTION[arch], f'-isystem{prefix}/include']
        self.ldflags = [*LDFLAGS, f'-L{prefix}/lib']

    def install(self, log: IO[str]) -> None:
        if (self.home / '.complete').exists():
            return
        if not shutil.which('micromamba'):
            raise Failure('micromamba was not found; it is needed to get a compiler for glibc ' + GLIBC)
        shutil.rmtree(self.home, ignore_errors=True)
        platform = CONDA_PLATFORMS[self.arch]
        run(log, 'micromamba', 'create', '--yes', '--quiet', '--prefix', self.home, '--override-channels', '--channel=conda-forge',
            f'gxx_impl_{platform}={GCC[self.arch]}', f'sysroot_{platform}={GLIBC}')
        # This compiler would make every program search the compiler's own directory for libraries.
        for specs in self.home.glob(f'lib/gcc/{self.triplet}/*/specs'):
            specs.unlink()
        (self.home / '.complete').touch()

    def tool(self, name: str) -> str:
        return f'{self.home}/bin/{self.triplet}-{name}'

    def environment(self) -> dict[str, str]:
        """Nothing else is inherited, so that neither flags nor libraries of the host reach the build."""
        return {'PATH': os.environ['PATH'] + ':/usr/sbin', 'HOME': str(self.cache), 'LC_ALL': 'C.UTF-8',
                'CC': self.tool('gcc'), 'CXX': self.tool('g++'), 'AR': self.tool('ar'), 'RANLIB': self.tool('ranlib'),
                'CFLAGS': ' '.join(self.cflags), 'CXXFLAGS': ' '.join(self.cflags), 'LDFLAGS': ' '.join(self.ldflags),
                'PKG_CONFIG_LIBDIR': f'{self.prefix}/lib/pkgconfig', 'MAKEFLAGS': f'-j{len(os.sched_getaffinity(0))}',
                'CCACHE_DIR': f'{self.cache}/ccache', 'CCACHE_MAXSIZE': '1G'}

    def cross_file(self, path: Path, c_args: Sequence[str] = (), link_args: Sequence[str] = ()) -> Path:
        """Writes Meson's description of this toolchain. Programs of the host's architecture run in the emulator too."""
        emulator = [f'qemu-{self.machine}-static', '-L', str(self.sysroot), '-E', f'LD_LIBRARY_PATH={self.prefix}/lib:{self.sysroot}/lib64']
        path.write_text(f'''\
[binaries]
c = {['ccache', self.tool('gcc')]}
cpp = {['ccache', self.tool('g++')]}
ar = '{self.tool('ar')}'
strip = '{self.tool('strip')}'
pkgconfig = 'pkg-config'
exe_wrapper = {emulator}
[built-in options]
c_args = {[*self.cflags, *c_args]}
cpp_args = {self.cflags}
c_link_args = {[*self.ldflags, *link_args]}
cpp_link_args = {self.ldflags}
[properties]
needs_exe_wrapper = true
pkg_config_libdir = '{self.prefix}/lib/pkgconfig'
[host_machine]
system = 'linux'
cpu_family = '{self.machine}'
cpu = '{self.machine}'
endian = 'little'
''')
        return path
