# SPDX-License-Identifier: Apache-2.0
"""Support for the compatibility tests. It provides the programs of earlier releases, creates files that use each
release's features, and describes trees so that they can be compared after an upgrade or a rollback.
"""
import errno, glob, hashlib, json, os, stat, subprocess, sys
from typing import Any

import release_cache
from cluster import BUILD, Cluster, Daemon, fails_with, read, skip, wait_until, write
from keys import key_file, refused

FIRST, SECOND, THIRD, FOURTH, PREVIOUS = 'eb08b9e', 'ae601a4', 'a142fd5', 'd21ffa7', '0c7550b'
RELEASES = {'first': FIRST, 'second': SECOND, 'third': THIRD, 'fourth': FOURTH, 'previous': PREVIOUS}  # as the arguments of tests name them
VERSIONS = {FIRST: '0.1.0', SECOND: '0.1.0', THIRD: '0.2.0', FOURTH: '0.3.0', PREVIOUS: '0.4.0'}
LEVELS = {FIRST: 1, SECOND: 16, THIRD: 20, FOURTH: 22, PREVIOUS: 26}  # the highest that each supports
PROGRAMS = ('tercet-meta', 'tercet-storage', 'tercet-fuse', 'tercet')
Files = dict[str, dict[str, Any]]


def make_files(top: str) -> None:
    """Creates a tree in @top with files of many types, sizes and attributes."""
    os.makedirs(os.path.join(top, 'a', 'b'))
    for i, size in enumerate((0, 1, 4095, 4096, 4097, 70000, (1 << 20) + 5)):
        with open(os.path.join(top, 'a', 'size %d' % size), 'wb') as f:
            f.write(bytes((i + k) % 251 for k in range(size)))
    with open(os.path.join(top, 'hole'), 'wb') as f:
        f.truncate(5 << 20)
        f.seek(3 << 20)
        f.write(b'in the middle')
    with open(os.path.join(top, 'cut'), 'wb') as f:
        f.write(b'x' * 9000)
        f.flush()
        os.fsync(f.fileno())
        f.truncate(100)
        f.truncate(5000)
    for name in ('removed', 'kept'):
        with open(os.path.join(top, name), 'w') as f:
            f.write(name)
    os.link(os.path.join(top, 'kept'), os.path.join(top, 'a', 'b', 'hard link'))
    os.symlink('../kept', os.path.join(top, 'a', 'link'))
    os.mkfifo(os.path.join(top, 'a', 'fifo'))
    os.setxattr(os.path.join(top, 'kept'), 'user.colour', b'blue\0green')
    os.chmod(os.path.join(top, 'kept'), 0o640)
    os.chown(os.path.join(top, 'kept'), 12, 34)
    os.utime(os.path.join(top, 'kept'), ns=(10 ** 18 + 1, 10 ** 18 + 2))
    os.chmod(os.path.join(top, 'a', 'b'), 0o2751)
    with open(os.path.join(top, 'a', 'Größe "日本" \\'), 'w') as f:
        f.write('odd')


def describe_one(path: str) -> dict[str, Any]:
    st = os.lstat(path)
    d: dict[str, Any] = {'mode': st.st_mode, 'uid': st.st_uid, 'gid': st.st_gid, 'links': st.st_nlink, 'mtime': st.st_mtime_ns}
    if stat.S_ISLNK(st.st_mode):
        d['target'] = os.readlink(path)
    elif stat.S_ISREG(st.st_mode):
        with open(path, 'rb') as f:
            d.update(size=st.st_size, sha256=hashlib.sha256(f.read()).hexdigest())
    if not stat.S_ISLNK(st.st_mode):
        d['xattrs'] = {n: os.getxattr(path, n).hex() for n in os.listxattr(path)}
    return d


def describe(top: str) -> dict[str, dict[str, Any]]:
    """Returns the attributes and checksum of each file and directory below @top, by relative path."""
    return {os.path.relpath(os.path.join(d, n), top): describe_one(os.path.join(d, n))
            for d, dirs, files in os.walk(top) for n in dirs + files}


def differ(want: Files, got: Files) -> None:
    wrong = {n: (want.get(n), got.get(n)) for n in want.keys() | got.keys() if want.get(n) != got.get(n)}
    assert not wrong, wrong


def with_programs_of(d: Daemon, build: str) -> None:
    at = next(i for i, a in enumerate(d.args) if os.path.basename(a).startswith('tercet-'))
    d.args[at] = os.path.join(build, 'tools', os.path.basename(d.args[at]))


def released_build(commit: str = FIRST) -> str | None:
    """Returns a build directory with the programs of a release, which is built on first use, or None if this clone lacks the commit."""
    targets = ['tools/' + name for name in PROGRAMS]
    if LEVELS[commit] >= LEVELS[SECOND]:
        targets += ['tools/tercet-gateway']
    if LEVELS[commit] >= LEVELS[THIRD]:
        targets += ['src/lib/libtercet.so.1.0.0']
    if LEVELS[commit] > LEVELS[THIRD] and os.path.exists(BUILD + '/tools/tercet-csi'):
        targets += ['tools/tercet-csi']
    if LEVELS[commit] > LEVELS[FOURTH]:
        targets += ['tools/tercet-notify']  # The release's container image needs it.
    entry = release_cache.get(commit, targets)
    # tools/test compares this line with the releases that the test declares.
    print('Using the release %s.' % {value: name for name, value in RELEASES.items()}[commit], file=sys.stderr, flush=True)
    return entry and entry + '/build'


def need_release(commit: str) -> str:
    return released_build(commit) or skip('this clone does not have the commit %s from which to build the release' % commit)


# ---- what the second release added: keys, snapshots, trash, quotas and clones ----

def run_tercet(c: Cluster, build: str, *args: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([*c.within('tercet'), os.path.join(build, 'tools', 'tercet'), '--config=' + c.conf, *args],
                          stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=120)


def tercet(c: Cluster, build: str, *args: str, status: int = 0) -> str:
    """Runs the command of @build, which must exit with @status. Returns its standard output, or the message of a failure."""
    p = run_tercet(c, build, *args)
    assert p.returncode == status, (args, p.stdout, p.stderr)
    return p.stderr if status else p.stdout


def format_with(c: Cluster, build: str) -> None:
    """The command of a release can miss a server that is still starting."""
    wait_until('the metadata servers', lambda: all(m['answers'] for m in c.status()['members']), 60)
    tercet(c, build, 'format')


def use_features(c: Cluster, build: str, top: str) -> None:
    """Fills the new directory @top. The client keys that it makes are named after that directory."""
    name = os.path.basename(top)
    make_files(top + '/files')
    tercet(c, build, 'snapshot', 'create', top + '/files', 'first')
    tercet(c, build, 'clone', top + '/files', top + '/clone')
    for path in top + '/files/a/size 70000', top + '/clone/a/size 4097':  # both then differ from the snapshot
        with open(path, 'r+b') as f:
            f.write(b'later')
            os.fsync(f.fileno())
    os.remove(top + '/files/removed')
    os.mkdir(top + '/limited')
    tercet(c, build, 'quota', 'set', top + '/limited', '--bytes=8')
    write(top + '/limited/half', 'half')
    for key in name + '-valid', name + '-revoked':
        key_file(c, key, tercet(c, build, 'key', 'add', key))
    tercet(c, build, 'key', 'revoke', name + '-revoked')


def observe(c: Cluster, build: str, top: str) -> dict[str, Any]:
    """Everything that use_features() left, as the command of @build and the mount of @top show it."""
    def listed(*args: str) -> Any:
        return json.loads(tercet(c, build, *args, '--json').replace(top, ''))
    name = os.path.basename(top)
    snapshot = top + '/files/.snapshots/first'
    return {'files': describe(top), 'snapshot': describe(snapshot) if os.path.exists(snapshot) else None,
            'snapshots': listed('snapshot', 'list', top + '/files'), 'trash': listed('trash', 'list', top),
            'quotas': {q['directory']: q['hard_bytes'] for q in listed('quota', 'list') if q['directory'].startswith('/%s/' % name)},
            'keys': {k['name']: [k['id'], k['revoked']] for k in listed('key', 'list')['keys'] if k['name'].startswith(name + '-')}}


def features_work(c: Cluster, build: str, top: str) -> None:
    """Checks that the features that use_features() set up still work. This modifies the tree."""
    name = os.path.basename(top)
    snapshot = describe(top + '/files/.snapshots/first')
    tercet(c, build, 'trash', 'restore', top + '/files/removed')
    assert read(top + '/files/removed') == 'removed'
    write(top + '/limited/rest', 'rest')
    assert fails_with(errno.EDQUOT, write, top + '/limited/more', '1'), 'the quota was exceeded'
    write(top + '/clone/kept', 'only in the clone')
    assert read(top + '/files/kept') == 'kept'
    clone = describe(top + '/clone')
    write(top + '/files/cut', 'only in the original')
    differ(clone, describe(top + '/clone'))
    differ(snapshot, describe(top + '/files/.snapshots/first'))
    tercet(c, build, '--key=%s/%s-valid.key' % (c.dir, name), 'names')
    refused(c, 'revoked', '--key=%s/%s-revoked.key' % (c.dir, name), 'names')


# ---- what release 0.3.0 added: fast devices and changes of the replication factor ----

ONE_REPLICA = 'n=1\nw=1\nr=1\n'


def add_fast_device(c: Cluster) -> None:
    """Gives it to the last storage node, whose section ends the configuration."""
    os.makedirs(c.data('fast'), exist_ok=True)
    write(c.conf, read(c.conf) + 'fast=%s\n' % c.data('fast'))


def grow_to_three_replicas(c: Cluster, build: str) -> None:
    def accepted() -> bool:
        """The change is refused until all nodes have registered."""
        return run_tercet(c, build, 'replicas', '3').returncode == 0
    wait_until('the change of the replication factor', accepted, 120)
    tercet(c, build, 'replicas', '--wait')


def check_layout(c: Cluster, build: str) -> None:
    """The configuration still says n=1. A node that could not open its fast device would not serve, or would quarantine its data."""
    replicas = json.loads(tercet(c, build, 'replicas', '--json'))
    assert replicas['n'] == 3 and not replicas['changing'], replicas
    wait_until('the node with the fast device', lambda: c.daemons['storage-3'].said('registered'), 60)
    assert glob.glob(c.data('fast/**/CURRENT'), recursive=True) and not glob.glob(c.data('storage-3/**/CURRENT'), recursive=True)
    assert not glob.glob(c.data('*/damaged*'))
