# SPDX-License-Identifier: Apache-2.0
"""Steps for locked files. They are copies of the model's files, in a write-once directory beside that of the run."""
import contextlib
import errno
import os

import allowances
from cluster import may_fail_with
from compare import read_file
from file_changes import CHANGES
from model import FILE
from run import ALWAYS, Run, step
from system import closing
from verdict import expect, require

NAMES = ['x', 'y']
LIFTED_BY = {'file': ['remove', '--bypass-governance'], 'hold': ['release']}


def vault(run: Run, mount: str, name: str = '') -> str:
    return os.path.join(run.rig.clients[mount].path, run.top + '-vault', name)


def check_locked(run: Run, name: str) -> None:
    for mount in run.rig.clients:
        expect(read_file(vault(run, mount, name)) == run.model.locked[name][1], 'a locked file has changed', name)


@step('write-once', 1, source='file', name=NAMES, locker='mount', how=sorted(LIFTED_BY), shared=[False, True])
def lock_copy(run: Run, mount: str, source: str, name: str, locker: str, how: str, shared: bool) -> None:
    """The copy is still open when it is locked. It has buffered data, or shares the blocks of a file that other steps change."""
    node = run.existing(source, FILE)
    require(node.data and node.unsynced is None and name not in run.model.locked)
    with contextlib.suppress(FileExistsError):
        os.mkdir(vault(run, mount))
        with open(vault(run, mount, 'other'), 'wb', buffering=0) as other:
            other.write(b'other')
            os.fsync(other.fileno())
        run.tercet('lock', 'set', vault(run, 'A'), '--keep=1d', '--idle=7d')
    with closing(os.open(vault(run, mount, name), os.O_WRONLY | os.O_CREAT | os.O_TRUNC)) as fd:
        with closing(os.open(run.at(mount, source), os.O_RDONLY)) as original:
            copied = os.copy_file_range(original, fd, len(node.data)) if shared else 0
        node.sharing += shared
        os.write(fd, node.data[copied:])
        run.tercet('lock', how, vault(run, locker, name), may_say=['try again later'] * allowances.UNCLEAN_FILE.covers(run.rig.disturbed))
        run.model.locked[name] = how, node.data
        expect(may_fail_with(errno.EPERM, os.write, fd, b'late'), 'a locked file can be written', name)
    check_locked(run, name)


@step('write-once', 2, ALWAYS, name=NAMES)
def change_locked(run: Run, mount: str, name: str) -> None:
    require(name in run.model.locked)
    for how, change in CHANGES.items():
        expect(may_fail_with(errno.EPERM, change, vault(run, mount, name), vault(run, mount, 'other')), 'a locked file can be changed', how)
    check_locked(run, name)


@step('write-once', 0.5, ALWAYS, name=NAMES)
def lift_lock(run: Run, mount: str, name: str) -> None:
    """Only the key of mount A has the governance right."""
    require(name in run.model.locked)
    check_locked(run, name)
    run.tercet('lock', *LIFTED_BY[run.model.locked[name][0]], vault(run, mount, name), may_say=['--governance'] if mount == 'B' else [])
    expect(mount == 'A', 'a lock was lifted without the governance right', name)
    del run.model.locked[name]
    os.unlink(vault(run, 'B', name))
