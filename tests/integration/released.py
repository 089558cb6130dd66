# SPDX-License-Identifier: Apache-2.0
"""What a released version leaves behind, and its programs: for the tests that today's keep what was promised."""
import fcntl, hashlib, os, shutil, stat, subprocess
from typing import Any

from cluster import BUILD, Daemon

COMMIT = 'eb08b9e'  # format version 1
PROGRAMS = ('tercet-meta', 'tercet-storage', 'tercet-fuse', 'tercet')
Files = dict[str, dict[str, Any]]


def make_files(top: str) -> None:
    """Of everything that a file can be, one."""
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
    """Each file and directory below @top, by its relative path."""
    return {os.path.relpath(os.path.join(d, n), top): describe_one(os.path.join(d, n))
            for d, dirs, files in os.walk(top) for n in dirs + files}


def differ(want: Files, got: Files) -> None:
    wrong = {n: (want.get(n), got.get(n)) for n in want.keys() | got.keys() if want.get(n) != got.get(n)}
    assert not wrong, wrong


def with_programs_of(d: Daemon, build: str) -> None:
    at = next(i for i, a in enumerate(d.args) if os.path.basename(a).startswith('tercet-'))
    d.args[at] = os.path.join(build, 'tools', os.path.basename(d.args[at]))


def make_released(there: str) -> str | None:
    if all(os.path.exists(os.path.join(there, 'build', 'tools', p)) for p in PROGRAMS):
        return os.path.join(there, 'build')
    source = subprocess.run(['git', 'archive', COMMIT], cwd=os.path.dirname(os.path.abspath(__file__)) + '/../..',
                            stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
    if source.returncode:
        return None
    shutil.rmtree(there, ignore_errors=True)
    os.makedirs(there)
    subprocess.run(['tar', '-x'], cwd=there, input=source.stdout, check=True)
    for command in (['meson', 'setup', 'build'], ['ninja', '-C', 'build', *('tools/' + p for p in PROGRAMS)]):
        subprocess.run(command, cwd=there, check=True, stdout=subprocess.DEVNULL)
    return os.path.join(there, 'build')


def released_build() -> str | None:
    """A directory like BUILD with the programs of the released commit; None: this checkout has no history of it."""
    with open(os.path.join(BUILD, 'released.lock'), 'w') as lock:  # one test makes it, others wait
        fcntl.flock(lock, fcntl.LOCK_EX)
        return make_released(os.path.join(BUILD, 'released'))
