#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Runs every cell of the tables in docs/guide/keeping-data.md, and checks the two rules of that page whatever its tables say.

Each cell has two trials. The outward one starts with a protected file, and decides the outcome. In the inward one, a plain file arrives
where the protection has been set up meanwhile. An operation handles all trials of its column.
"""
import errno
import os
import re
import shutil
import traceback
from collections.abc import Callable
from typing import NamedTuple

import suite
import manual
from callers import tercet
from clocks import ServerClocks
from cluster import read, sh, wait_until, write
from mirrors import MirrorCluster
from protections import ANONYMOUS, CLASS, CONTENT, DAY, HIDDEN, ROWS, Place, PublicAccess, Refused, Site
from s3_versions import list_versions, on_version, upload

suite.declare('ram')

PAGE = 'docs/guide/keeping-data.md'


class Trial:
    def __init__(self, site, column, row, name, inward):
        self.column, self.row, self.inward = column, row, inward
        self.refused, self.said, self.version = False, '', None
        self.source = Place(site, name)
        self.result = Place(site, name + '-to') if column.moves else self.source

    def set_up(self):
        if self.column.in_history:
            self.source.enable_versioning()
        if not self.inward:
            self.row.give(self.source)
        elif self.column.moves:
            self.row.give(self.result)
        if self.column.in_history:
            self.version = upload(self.source.s3, self.source.object, CONTENT.encode())
        else:
            write(self.source.file, CONTENT)
        if not self.inward:
            self.row.mark(self.source)
        self.readers = self.source.readers()

    def change_setting(self):
        (self.row.give if self.inward else self.row.withdraw)(self.source)

    def hear(self, output):
        """Takes the lines of a command's output that are not about another trial."""
        self.said += ''.join(line for line in output.splitlines(True) if self.source.name in line or not re.search(r'trial\d', line))

    def is_named(self):
        return bool(re.search(self.row.words, self.said))

    def original_is_locked(self):
        if self.column.in_history:
            return on_version(self.source.s3, 'DELETE', self.source.object, self.version).status == 403
        return self.column.moves and os.path.exists(self.source.file) and self.row.holds(self.source)


# ---- the operations ----

def each(operation):
    """Turns an operation on one trial into one on a column."""
    def run(_, trials):
        for t in trials:
            try:
                operation(t)
            except Refused:
                t.refused = True
    return run


def refusable(call, *args):
    try:
        call(*args)
    except OSError as e:
        if e.errno in (errno.EPERM, errno.EXDEV):
            raise Refused from e
        raise


def delete(t):
    """An outward trial loses its whole directory. An inward one loses the content, and then its directory gets the setting."""
    refusable(shutil.rmtree, os.path.dirname(t.source.file) if t.inward else t.source.dir)
    if t.inward:
        t.change_setting()


@each
def rename(t):
    refusable(os.rename, t.source.file, t.result.file)


@each
def link(t):
    refusable(os.link, t.source.file, t.result.file)


@each
def copy(t):
    t.hear(sh(f'cp -a {t.source.file} {t.result.file}'))


@each
def clone(t):
    t.hear(tercet('clone', t.source.file, t.result.file))


@each
def trash(t):
    delete(t)
    t.hear(tercet('trash', 'restore', t.source.dir))


def rollback(site, trials):
    tercet('snapshot', 'create', site.path, 'saved')
    outward = [t for t in trials if not t.inward]
    for t in outward:
        t.row.release(t.source)
        delete(t)
    said = tercet('snapshot', 'restore', site.path, 'saved', status=1)  # Only S3 can make a bucket versioned again.
    for t in outward:
        t.hear(said)
    for t in trials:
        if t.inward:
            delete(t)
            t.hear(tercet('snapshot', 'restore', t.source.dir, 'saved'))


@each
def version(t):
    upload(t.source.s3, t.source.object, b'a later version')
    shutil.rmtree(os.path.dirname(t.source.file))
    t.change_setting()
    t.hear(tercet('versions', t.source.file, '--restore=' + t.version))


@each
def marker(t):
    shutil.rmtree(os.path.dirname(t.source.file))
    t.change_setting()
    newest = list_versions(t.source.s3, t.source.name)[0]
    assert newest.kind == 'DeleteMarker', newest
    on_version(t.source.s3, 'DELETE', t.source.object, newest.id).expect(204)


def mirror(site, trials):
    c = site.c
    _, far = c.add(site.name, '--without=versions')
    c.run(site.name)
    c.ask('mirror', 'remove', site.name)
    site.gateway.stop()
    os.rename(site.path, site.path + '-lost')
    os.mkdir(site.path)
    c.tercet('mirror', 'settings', '--own-keys', far + '/settings.json', site.path)
    sh(f"rsync -aHAXS --numeric-ids --modify-window=-1 -f '-x system.*' {far}/tree/ {site.path}/")
    done = c.tercet('mirror', 'settings', far + '/settings.json', site.path, check=False)
    assert done.returncode == 1, done  # Only S3 can make a bucket versioned again.
    site.serve()
    for t in trials:
        t.hear(done.stdout)


def metadata(site, trials):
    c = site.c
    sh('sync ' + site.path)
    c.tercet('meta', 'dump', c.dir + '/dump')
    for t in trials:
        t.change_setting()
        (t.row.mark if t.inward else t.row.release)(t.source)
    site.gateway.stop()
    c.mounts[0].umount()
    c.empty_members()
    said = c.tercet('meta', 'load', c.dir + '/dump', '--as-dumped', timeout=120).stdout
    c.accept_restore()
    c.mounts[0].mount()
    site.serve()
    for t in trials:
        t.hear(said)


class Column(NamedTuple):
    run: Callable[..., None]
    moves: bool = False  # The result is in another directory, which the user names.
    in_history: bool = False  # The file is an uploaded version, and returns to its bucket.
    locks_at_once: bool = False  # A bucket's default retention applies without an idle time.


COLUMNS = {'Metadata': Column(metadata),  # It comes first, because it restores the whole cluster.
           'Rename': Column(rename, moves=True), 'Link': Column(link, moves=True), 'Copy': Column(copy, moves=True),
           'Clone': Column(clone, moves=True), 'Trash': Column(trash), 'Rollback': Column(rollback, locks_at_once=True),
           'Version': Column(version, in_history=True, locks_at_once=True), 'Marker': Column(marker, in_history=True, locks_at_once=True),
           'Mirror': Column(mirror)}


def run_column(c, number, column):
    """Returns the outward and the inward trial of each row. A mirror is restored to a new place, so it has no inward ones."""
    site = Site(c, f'site{number}', column.locks_at_once)
    pairs = {}
    for n, (name, row) in enumerate((ROWS if column.moves else ROWS | HIDDEN).items()):
        has_inward = name in ROWS and column.run is not mirror
        pairs[name] = (Trial(site, column, row, f'trial{n:02}out', False),
                       Trial(site, column, row, f'trial{n:02}in', True) if has_inward else None)
    trials = [t for pair in pairs.values() for t in pair if t]
    each(Trial.set_up)(site, trials)
    column.run(site, [t for t in trials if not t.refused])
    return pairs


# ---- the verdicts ----

def check_content_and_readers(t):
    """The second rule. The only more open destination that a trial names is a public bucket."""
    if not t.refused:
        assert read(t.result.file) == CONTENT
        named = {ANONYMOUS} if t.inward and t.column.moves and isinstance(t.row, PublicAccess) else set()
        assert t.result.readers() <= t.readers | named, f'readable by {t.result.readers()} instead of {t.readers}'


def outcome(out, inward):
    row, column = out.row, out.column
    if out.refused:
        if column.in_history:  # The protection cannot be combined with versions, in either order.
            assert inward.refused
        else:
            assert read(out.source.file) == CONTENT and row.holds(out.source), 'a refused operation has changed the file'
            assert not column.moves or not os.path.exists(out.result.file)
        return 'refused'
    if row.holds(out.result):
        return 'kept'
    assert not row.is_lock or out.is_named() or out.original_is_locked(), 'a lock was dropped in silence'  # the first rule
    has_destination = column.moves or column.in_history
    if out.is_named() and (row.of_file or not has_destination):
        return 'dropped'
    return 'follows' if has_destination else 'lost in silence'


def check_inward(t, found):
    """The other direction of "follows", and the notes below the tables."""
    if t.column.run is metadata:
        assert not t.row.holds(t.result) and t.is_named(), 'a later protection was dropped in silence'
    elif t.column.run is link and t.row is ROWS['Quotas']:
        assert t.refused
    elif isinstance(t.row, PublicAccess) and not t.column.moves:
        assert not t.row.gained(t.result)
    elif found == 'follows' or t.column.run in (trash, rollback):
        assert not t.refused and t.row.gained(t.result) is not False, 'the protection of the destination was not gained'


def judge(cell, out, inward, promised):
    """Returns the faults, so that one run reports all cells."""
    try:
        for t in filter(None, (out, inward)):
            check_content_and_readers(t)
        found = outcome(out, inward)
        assert found == promised, f'{found}, but the manual says {promised}'
        if inward:
            check_inward(inward, found)
    except Exception:
        return [f'{cell}: {traceback.format_exc(-2)}The command said: {out.said!r}']
    return []


def main():
    table = manual.cells(PAGE, 'Protection')
    assert set(table) == {(row, column) for row in ROWS for column in COLUMNS}, table
    assert set(table.values()) <= {'kept', 'follows', 'refused', 'dropped'}, table
    os.umask(0o022)
    c = MirrorCluster()
    clocks = ServerClocks(c)
    clocks.set(0)
    with c:
        os.chmod(c.dir, 0o755)
        wait_until('the class', lambda: c.tercet('class', 'add', CLASS, '--code=2+1', '--yes'), 60)
        trials = {(row, name): pair for n, (name, column) in enumerate(COLUMNS.items()) for row, pair in run_column(c, n, column).items()}
        clocks.advance(2 * DAY)  # The schedules are due.
        clocks.confirm()
        faults = [fault for cell, pair in trials.items() for fault in judge(cell, *pair, table.get(cell, 'kept'))]
        assert not faults, '\n'.join(['', *faults])
    print(f'ok: {len(table)} cells')


if __name__ == '__main__':
    main()
