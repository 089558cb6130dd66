# SPDX-License-Identifier: Apache-2.0
"""Takes snapshots during a run of chaos.py, and checks that each shows the tree as it was, whenever and on whichever mount it is read."""
import errno, hashlib, itertools, os, random, shutil, sqlite3, threading, traceback
from collections.abc import Sequence
from contextlib import closing
from typing import Any

from history import Wrong

KEPT = 8
ALWAYS = ('sqlite', 'fio')  # few files, overwritten in place: they are read in every snapshot
Tree = dict[str, str]


def fail(e: OSError) -> None:
    raise e


def content(path: str) -> str:
    if os.path.islink(path):
        return 'link to ' + os.readlink(path)
    if os.path.isdir(path):
        return 'directory'
    with open(path, 'rb') as f:
        return hashlib.sha256(f.read()).hexdigest()


def tree(top: str) -> Tree:
    return {os.path.relpath(os.path.join(d, n), top): content(os.path.join(d, n))
            for d, dirs, files in os.walk(top, onerror=fail) for n in dirs + files}


def same(what: str, want: Tree, got: Tree) -> None:
    wrong = [(n, want.get(n), got.get(n)) for n in sorted(want.keys() | got.keys()) if want.get(n) != got.get(n)]
    if wrong:
        raise Wrong('%s differs in %d names: %s' % (what, len(wrong), wrong[:5]))


class Keeper(threading.Thread):
    """Takes a snapshot of @mount every @seconds. For each, one of the @programs (chaos.Program) is paused, so that its files are known."""

    def __init__(self, mount: str, programs: Sequence[Any], seconds: float, seed: int, scratch: str):
        super().__init__(daemon=True)
        self.mount, self.programs, self.seconds, self.rnd, self.scratch = mount, programs, seconds, random.Random(seed), scratch
        self.kept: dict[str, dict[str, Tree]] = {}  # by snapshot and program
        self.made = self.busy = 0
        self.ending, self.error = threading.Event(), ''

    def run(self) -> None:
        try:
            for program in itertools.cycle(self.programs):
                if self.ending.wait(self.seconds):
                    return
                self.make(program)
                if len(self.kept) > KEPT:
                    self.remove(self.rnd.choice(sorted(self.kept)))
        except Exception:
            self.error = traceback.format_exc()

    def make(self, resting: Any) -> None:
        name = str(self.made)
        path = os.path.join(self.mount, '.snapshots', name)
        with resting.turn:
            before = tree(resting.path)
            try:
                os.mkdir(path)
            except OSError as e:
                if e.errno != errno.EBUSY:  # A client is not answering, or a file is waiting for a storage node that is down.
                    raise
                self.busy += 1
                return
        self.made += 1
        self.kept[name] = {p.label: tree(os.path.join(path, p.label)) for p in self.programs if p.label in ALWAYS}
        if resting.label in ALWAYS:
            same('%s in snapshot %s' % (resting.label, name), before, self.kept[name][resting.label])
        self.kept[name][resting.label] = before
        self.database(os.path.join(path, 'sqlite'))

    def database(self, path: str) -> None:
        """Checks the SQLite database in a snapshot. It uses a copy, because SQLite may have to roll back a transaction."""
        copy = os.path.join(self.scratch, 'database')
        if not os.path.exists(path + '/data.db'):
            return
        shutil.copytree(path, copy)
        with closing(sqlite3.connect(copy + '/data.db')) as db:
            said = db.execute('pragma integrity_check').fetchall()
        if said != [('ok',)]:
            raise Wrong('%s: %s' % (path, said))
        shutil.rmtree(copy)

    def verify(self, mount: str, name: str) -> int:
        for label, want in self.kept[name].items():
            path = os.path.join(mount, '.snapshots', name, label)
            same(path, want, tree(path))
        return sum(map(len, self.kept[name].values()))

    def verify_all(self, mount: str) -> int:
        """Verifies all retained snapshots through @mount, and returns the number of entries that were read."""
        return sum(self.verify(mount, name) for name in self.kept)

    def remove(self, name: str) -> None:
        self.verify(self.mount, name)
        os.rmdir(os.path.join(self.mount, '.snapshots', name))
        del self.kept[name]

    def check(self) -> None:
        if self.error:
            raise Wrong(self.error)

    def finish(self) -> str:
        self.ending.set()
        self.join(240)
        self.check()
        if self.is_alive() or not self.made:
            raise Wrong('a snapshot hangs, or none was made')
        return '%d snapshots made, %d of them kept; %d more were refused as busy' % (self.made, len(self.kept), self.busy)
