# SPDX-License-Identifier: Apache-2.0
"""Runs a part of a test in a child process, as another user or in a container that has only some directories of a mount."""
import ctypes
import functools
import os
import pickle
import signal
import subprocess
import traceback
from cluster import program, sh

CLONE_NEWNS = 0x20000


@functools.cache
def executable():
    """A descriptor of the command, because other users may be unable to reach the build directory."""
    return os.open(program('tercet'), os.O_RDONLY)


def enter_container(binds):
    """Leaves this process with no Tercet mounts but @binds, which are (source, target, options)."""
    assert ctypes.CDLL(None).unshare(CLONE_NEWNS) == 0
    sh('mount --make-rprivate /')
    with open('/proc/self/mounts') as f:
        copies = [line.split()[1] for line in f if line.split()[2].startswith('fuse.')]
    for source, target, options in binds:
        os.makedirs(target, exist_ok=True)
        sh('mount -i --bind -o %s %s %s' % (options, source, target))
    subprocess.run(['umount', '-i', '-l', '-c', *copies], stderr=subprocess.DEVNULL)


def run_as(fn, uid=0, groups=(), binds=()):
    """Returns what @fn returns in the child."""
    executable()    # The child may be unable to open it.
    r, w = os.pipe()
    pid = os.fork()
    if pid == 0:
        try:
            signal.alarm(240)
            if binds:
                enter_container(binds)
            if uid:
                os.setgroups(groups)
                os.setgid(uid)
                os.setuid(uid)
            result = True, fn()
        except BaseException:
            result = False, traceback.format_exc()
        with os.fdopen(w, 'wb') as f:
            pickle.dump(result, f)
        os._exit(0)
    os.close(w)
    with os.fdopen(r, 'rb') as f:
        ok, value = pickle.load(f)
    os.waitpid(pid, 0)
    assert ok, value
    return value


def tercet_as(uid, *args, groups=(), command=None, **options):
    """Runs the command, or the copy at @command, as another user. @uid None keeps the user."""
    ids = {} if uid is None else {'user': uid, 'group': uid, 'extra_groups': list(groups)}
    return subprocess.run([command or '/proc/self/fd/%d' % executable(), *args], pass_fds=[executable()], text=True, **ids, **options)


def tercet(*args, status=0, command=None):
    """The output of the command, which gets no configuration, as in a container."""
    r = tercet_as(None, *args, command=command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=120)
    assert r.returncode == status, (args, r.returncode, r.stdout)
    return r.stdout
