# SPDX-License-Identifier: Apache-2.0
"""Builds the programs of earlier releases from the git history, and keeps them in a cache that all clones share.

An entry gets its name only when it is complete, and never changes afterwards, so using it needs no lock. It records the shared libraries
that it was linked against. If one of them changes, another entry is built, and the old one is deleted after a month without use.
"""
import contextlib, fcntl, glob, hashlib, json, os, re, shlex, shutil, subprocess, sys, tempfile, time

from cluster import BUILD, read, sh, write

SOURCE = os.path.abspath(os.path.dirname(__file__) + '/../..')
OPTIONS = ['--buildtype=plain', '-Dwarning_level=0', '-Dc_args=-O0 -w -pipe']
KEPT = ['build/src/lib/*.so', 'build/src/lib/*.so.?', 'packaging', 'src/lib', 'tests/integration/library-threads.c',
        'tests/integration/programs/library-threads.c']  # besides the targets
RECIPE = hashlib.sha256(repr((OPTIONS, KEPT)).encode()).hexdigest()[:8]
UNUSED_SECONDS = 30 * 86400


def directories() -> list[str]:
    """The cache, and the directory that is used if the cache is not writable."""
    base = os.environ.get('XDG_CACHE_HOME', '')
    base = base if os.path.isabs(base) else os.path.expanduser('~/.cache')
    return [os.path.abspath(os.environ.get('TERCET_CACHE') or base + '/tercet') + '/releases', BUILD + '/releases']


def identity(library: str) -> list[int]:
    status = os.stat(library)
    return [status.st_size, int(status.st_mtime)]


def find(commit: str, targets: list[str]) -> str | None:
    for entry in (path for top in directories() for path in sorted(glob.glob('%s/%s-%s-*' % (glob.escape(top), commit, RECIPE)))):
        with contextlib.suppress(OSError, ValueError):
            if all(identity(path) == known for path, known in json.loads(read(entry + '/libraries.json')).items()) and \
                    all(os.access('%s/build/%s' % (entry, target), os.X_OK) for target in targets):
                with contextlib.suppress(OSError):
                    os.utime(entry)
                return entry
    return None


def compile_tree(tree: str, targets: list[str]) -> None:
    options = OPTIONS + ['-Dc_link_args=-fuse-ld=gold'] * bool(shutil.which('ld.gold'))
    if "option('tests'" in read(tree + '/meson_options.txt'):
        options.append('-Dtests=false')
    if subprocess.run(['pkg-config', '--exists', 'msgpack']).returncode:  # Newer systems call it msgpack-c.
        write(tree + '/msgpack.pc', 'Name: msgpack\nDescription: alias\nVersion: 6\nRequires: msgpack-c\n')
        options.append('-Dpkg_config_path=' + tree)
    environment = {name: value for name, value in os.environ.items() if name not in ('CC', 'CFLAGS', 'CPPFLAGS', 'LDFLAGS')}
    for command in ['meson', 'setup', 'build', *options], ['ninja', '-C', 'build', *targets]:
        sh(shlex.join(command), cwd=tree, env=environment, timeout=None)


def make_entry(top: str, commit: str, archive: bytes, targets: list[str]) -> str:
    # The name is unique because the compiler of an interrupted build may still be running.
    with tempfile.TemporaryDirectory(prefix=commit + '.partial-', dir=top) as tree:
        subprocess.run(['tar', '-x'], cwd=tree, input=archive, check=True)
        compile_tree(tree, targets)
        programs = ['build/' + target for target in targets]
        libraries = re.findall(r'=> (/.*) \(0x', sh(shlex.join(['ldd', *programs]), cwd=tree))
        for path in programs + [path for pattern in KEPT for path in glob.glob(pattern, root_dir=tree)]:
            os.renames(tree + '/' + path, tree + '/entry/' + path)
        write(tree + '/entry/libraries.json', json.dumps({path: identity(path) for path in libraries}))
        sh('find entry ! -type l -exec sync {} +', cwd=tree)
        entry = '%s/%s-%s-%s' % (top, commit, RECIPE, os.urandom(4).hex())
        os.rename(tree + '/entry', entry)
    return entry


def delete_leftovers(top: str, commit: str) -> None:
    """The caller holds the lock of @commit."""
    for path in os.scandir(top):
        if path.name.startswith(commit + '.partial-') or \
                (re.fullmatch(commit + '(-[0-9a-f]{8}){2}', path.name) and path.stat().st_mtime < time.time() - UNUSED_SECONDS):
            shutil.rmtree(path, ignore_errors=True)


def writable_directory() -> str:
    cache, fallback = directories()
    with contextlib.suppress(OSError):
        os.makedirs(cache, exist_ok=True)
        if os.access(cache, os.W_OK) and not os.statvfs(cache).f_flag & os.ST_NOEXEC and shutil.disk_usage(cache).free > 256 << 20:
            return cache
    print('Cannot keep programs in %s, so %s is used. TERCET_CACHE selects another cache.' % (cache, fallback), file=sys.stderr)
    os.makedirs(fallback, exist_ok=True)
    return fallback


def get(commit: str, targets: list[str]) -> str | None:
    """Returns the entry that has the ninja @targets in build/, or None if there is none and this clone lacks the commit."""
    if entry := find(commit, targets):
        return entry
    archive = subprocess.run(['git', 'archive', commit], cwd=SOURCE, capture_output=True)
    if archive.returncode:
        return None
    top = writable_directory()
    with open(os.open('%s/%s.lock' % (top, commit), os.O_CREAT | os.O_RDONLY, 0o644)) as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        delete_leftovers(top, commit)
        return find(commit, targets) or make_entry(top, commit, archive.stdout, targets)
