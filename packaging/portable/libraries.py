# SPDX-License-Identifier: Apache-2.0
"""The libraries that the portable client bundles. They are built from Debian's source packages, so they have its security fixes.

Libraries under the LGPL are shared, so that users can replace them. All others are linked into the programs.
"""
import shutil
import tempfile
import time
from pathlib import Path
from typing import IO, NamedTuple

from toolchain import Toolchain, run

SUITE = 'trixie'
MAX_AGE_S = 7 * 86400


class Library(NamedTuple):
    source: str  # the name of Debian's source package
    license: str
    license_files: str
    build: str  # a shell script that runs in the source tree, with the functions of PRELUDE
    shared: str = ''  # the file name, if it is not linked into the programs

    @property
    def needs_source(self) -> bool:
        """Whether its license requires that its source is published with the programs."""
        return self.license.startswith(('LGPL', 'MPL'))


PRELUDE = '''
with_meson() {
    meson setup out --cross-file="$CROSS_FILE" --prefix="$PREFIX" --libdir=lib --buildtype=plain "$@"
    meson install -C out
}
with_cmake() {
    cmake -B out -G Ninja -DCMAKE_SYSTEM_NAME=Linux -DCMAKE_SYSTEM_PROCESSOR="$MACHINE" -DCMAKE_INSTALL_PREFIX="$PREFIX" \\
        -DCMAKE_INSTALL_LIBDIR=lib -DCMAKE_BUILD_TYPE=None -DCMAKE_POLICY_VERSION_MINIMUM=3.5 -DBUILD_SHARED_LIBS=OFF "$@"
    ninja -C out install
}
with_autotools() {
    autoreconf --force --install
    ./configure --host="$MACHINE-linux-gnu" --prefix="$PREFIX" --disable-dependency-tracking "$@"
    make install
}
'''
LIBRARIES = [
    Library('fuse3', 'LGPL-2.1', 'LICENSE LGPL2.txt',
            'with_meson --bindir=/usr/bin -Dutils=false -Dexamples=false -Dtests=false -Ddisable-mtab=true', 'libfuse3.so.4'),
    Library('jansson', 'MIT', 'LICENSE', 'with_cmake -DJANSSON_BUILD_DOCS=OFF -DJANSSON_EXAMPLES=OFF -DJANSSON_WITHOUT_TESTS=ON'),
    Library('libinih', 'BSD-3-Clause', 'LICENSE.txt', 'with_meson --default-library=static -Dwith_INIReader=false'),
    Library('libsodium', 'ISC', 'LICENSE', 'with_autotools --disable-shared'),
    # Without the obsolete interfaces, its name differs from that of the libcrypt which the system's NSS modules may load.
    Library('libxcrypt', 'LGPL-2.1-or-later', 'LICENSING COPYING.LIB',
            'with_autotools --disable-static --disable-obsolete-api --disable-werror', 'libcrypt.so.2'),
    Library('msgpack-c', 'BSL-1.0', 'COPYING LICENSE_1_0.txt NOTICE', 'with_cmake -DMSGPACK_BUILD_EXAMPLES=OFF'),
    Library('openssl', 'Apache-2.0', 'LICENSE.txt', '''
            ./Configure linux-$MACHINE --prefix="$PREFIX" --libdir=lib --openssldir=/nonexistent no-shared no-apps no-tests no-docs \\
                no-{aria,bf,camellia,cast,cmp,cms,comp,ct,dso,dtls,ec2m,engine,idea,legacy,module,ocsp,quic,rc2,rc4,seed,sm2,sm3,sm4,srp,ts}
            make build_libs
            make install_dev'''),
    Library('uthash', 'BSD-1-Clause', 'LICENSE', 'cp src/ut*.h "$PREFIX/include"'),
    Library('xxhash', 'BSD-2-Clause', 'LICENSE', 'make install_libxxhash.a install_libxxhash.includes install_libxxhash.pc'),
    Library('zeromq3', 'MPL-2.0', 'LICENSE', '''
            LDFLAGS+=' -static-libstdc++'
            with_cmake -D{BUILD_SHARED,BUILD_TESTS,ENABLE_{CURVE,DRAFTS,WS},WITH_{DOCS,LIBBSD,LIBSODIUM,PERF_TOOL,TLS}}=OFF'''),
]


def download(directory: Path, log: IO[str]) -> None:
    """Fills @directory with one subdirectory for each source package, and with the kernel's headers. apt verifies the signatures."""
    if directory.exists() and time.time() - directory.stat().st_mtime < MAX_AGE_S and \
            all((directory / library.source).exists() for library in LIBRARIES):
        return
    with tempfile.TemporaryDirectory(dir=directory.parent) as name:
        work = Path(name)
        (work / 'lists/partial').mkdir(parents=True)
        (work / 'sources.list').write_text(''.join(
            f'{kind} [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] http://deb.debian.org/{archive} main\n'
            for kind in ('deb', 'deb-src') for archive in (f'debian {SUITE}', f'debian-security {SUITE}-security')))
        apt = ['apt-get', '-q', f'-oDir::Etc::SourceList={work}/sources.list', '-oDir::Etc::SourceParts=-', f'-oDir::Cache={work}',
               f'-oDir::State::Lists={work}/lists', '-oDir::State::Status=/dev/null', '-oDir::Etc::Preferences=-',
               '-oDir::Etc::PreferencesParts=-', '-oAPT::Default-Release=', '-oAPT::Sandbox::User=root', '-oAcquire::Retries=3']
        run(log, *apt, '--error-on=any', 'update')
        for library in LIBRARIES:
            (work / 'new' / library.source).mkdir(parents=True)
            run(log, *apt, 'source', '--download-only', '--only-source', library.source, cwd=work / 'new' / library.source)
        run(log, *apt, 'download', 'linux-libc-dev', cwd=work / 'new')
        shutil.rmtree(directory, ignore_errors=True)
        (work / 'new').rename(directory)


def description(sources: Path, library: Library) -> Path:
    return next((sources / library.source).glob('*.dsc'))


def version(sources: Path, library: Library) -> str:
    return description(sources, library).stem.split('_')[1]


def has_text(path: Path, text: str) -> bool:
    return path.exists() and path.read_text() == text


def install_kernel_headers(sources: Path, toolchain: Toolchain, log: IO[str]) -> None:
    """The toolchain's own headers are as old as its glibc. The client uses newer system calls where the running kernel has them."""
    with tempfile.TemporaryDirectory(dir=toolchain.cache) as work:
        run(log, 'dpkg-deb', '--extract', next(sources.glob('linux-libc-dev_*.deb')), work)
        for directory in 'linux', 'asm-generic', toolchain.machine + '-linux-gnu/asm':
            shutil.copytree(Path(work, 'usr/include', directory), toolchain.prefix / 'include' / Path(directory).name)


def build_one(library: Library, sources: Path, toolchain: Toolchain, log: IO[str]) -> None:
    with tempfile.TemporaryDirectory(dir=toolchain.cache) as work:
        tree, licenses = Path(work, library.source), toolchain.prefix / 'licenses' / library.source
        run(log, 'dpkg-source', '--extract', '--no-copy', description(sources, library), tree)
        licenses.mkdir(parents=True, exist_ok=True)
        for file in *(tree / name for name in library.license_files.split()), *tree.glob('debian/copyright'):
            shutil.copy(file, licenses)
        run(log, 'bash', '-ec', PRELUDE + library.build, cwd=tree, env={
            **toolchain.environment(), 'PREFIX': str(toolchain.prefix), 'MACHINE': toolchain.machine,
            'CROSS_FILE': str(toolchain.cross_file(Path(work, 'cross.ini')))})


def build(sources: Path, toolchain: Toolchain, log: IO[str]) -> None:
    """Installs the libraries below the toolchain's prefix, and their licenses in its directory `licenses`, unless they are current."""
    prefix = toolchain.prefix
    recipe = repr([PRELUDE, toolchain.cflags, toolchain.ldflags, toolchain.home, [description(sources, each).name for each in LIBRARIES]])
    if not has_text(prefix / '.recipe', recipe):
        shutil.rmtree(prefix, ignore_errors=True)
        install_kernel_headers(sources, toolchain, log)
        (prefix / '.recipe').write_text(recipe)
    for library in LIBRARIES:
        stamp = prefix / ('.' + library.source)
        if not has_text(stamp, repr(library)):
            build_one(library, sources, toolchain, log)
            stamp.write_text(repr(library))
