#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests that a locked snapshot survives every way of deleting it, and that a mirror locks the snapshots that it receives.

With the argument "fourth", it tries a mount of release 0.3.0 instead of the mirror and the restore.
"""
import errno
import json
import os
import sys
from typing import Any

import suite
from callers import run_as, tercet
from cluster import Mount, fails_with, read, wait_until, write
from gateway import Gateway
from keys import add as add_key
from mirrors import MirrorCluster
from released import FOURTH, released_build, with_programs_of

suite.declare('ram', runs={'': '', 'fourth': 'heavy'})

USER = 1234


def refused(words: str, *args: str, status: int = 1) -> None:
    said = tercet('snapshot', *args, status=status)
    assert words in said, (args, said)


def listed(d: str) -> dict[str, Any]:
    return {s['name']: s for s in json.loads(tercet('snapshot', 'list', '--json', d))}


def schedule(d: str, *words: str) -> Any:
    return json.loads(tercet('snapshot', 'schedule', '--json', d, *words))


@suite.step
def commands(c: MirrorCluster, d: str) -> None:
    for options in ([], ['--keep=14'], ['--keep=0s'], ['--keep=1d', '--until=2100-01-01']):
        refused('expected', 'lock', d, 'kept', *options, status=2)
    refused('already passed', 'lock', d, 'kept', '--until=2020-01-01')
    refused('no such snapshot', 'lock', d, 'missing', '--keep=1d')
    refused('compliance mode is off', 'lock', d, 'kept', '--keep=1d', '--compliance')
    c.tercet('lock', 'policy', '--max=2d')
    refused('longer than', 'lock', d, 'kept', '--keep=3d', '--compliance')
    inside = c.dir + '/container'
    for args in (['lock', 'kept', '--keep=1d'], ['schedule', 'daily=1', 'lock=1d']):
        run_as(lambda a=args: refused('only root', a[0], d, *a[1:]), uid=USER)
        run_as(lambda a=args: refused('only root', a[0], inside, *a[1:]), binds=[(d, inside, 'rw')])
    tercet('snapshot', 'lock', d, 'kept', '--keep=9d')
    refused('only be extended', 'lock', d, 'kept', '--keep=1d')
    refused('is locked until', 'remove', d, 'kept')
    tercet('snapshot', 'unlock', d, 'kept')
    assert 'lock' not in listed(d)['kept']
    tercet('snapshot', 'lock', d, 'kept', '--keep=1d', '--compliance')
    refused('only be extended', 'unlock', d, 'kept')
    fails_with(errno.EPERM, os.rmdir, d + '/.snapshots/kept')
    assert 'in compliance mode' in tercet('snapshot', 'list', d)
    assert [s['lock'] for s in c.ask('snapshot', 'list', '--all')] == ['compliance']
    print('ok: the commands')


@suite.step
def schedules(c: MirrorCluster, d: str) -> None:
    os.mkdir(d + '/sub')
    os.chown(d + '/sub', USER, USER)
    os.mkdir(d + '/.snapshots/unscheduled')
    refused('whole schedule', 'schedule', d, 'lock=1d', status=2)
    refused('4095', 'schedule', d, 'hourly=1', 'lock=200d')
    assert schedule(d + '/sub', 'monthly=1', 'lock=14d')['lock_s'] == 14 * 86400
    refused('lock=off', 'schedule', d + '/sub', 'monthly=2')
    run_as(lambda: refused('only root', 'schedule', d + '/sub', 'off'), uid=USER)
    os.mkdir(d + '/.snapshots/scheduled')
    c.tercet('snapshot', 'restore', d, 'unscheduled')
    assert schedule(d + '/sub')['lock'] == 'governance'
    os.rmdir(d + '/sub')
    tercet('trash', 'restore', d + '/sub')
    assert set(schedule(d + '/sub')) == {'monthly', 'next'}
    schedule(d + '/sub', 'off')
    assert 'no longer locks its snapshots' in c.tercet('snapshot', 'restore', d, 'scheduled').stdout
    assert set(schedule(d + '/sub')) == {'monthly', 'next'}
    print('ok: the lock of a schedule is neither copied nor rolled back')


@suite.step
def governance(c: MirrorCluster, d: str) -> None:
    def mounted(name: str, *rights: str) -> Mount:
        return c.mount(name, 'wait=120s,key=' + add_key(c, name, *rights)[0])

    def events() -> list[str]:
        return [line.partition('command with key ')[2] for line in c.tercet('events').stdout.splitlines() if 'key governor:' in line]

    plain, governor = mounted('plain'), mounted('governor', '--governance')
    os.mkdir(d + '/governed')
    there, allowed = plain.path + '/d/governed', governor.path + '/d/governed'
    weaker = (['off'], ['daily=1', 'lock=off'], ['daily=1', 'lock=1d', '--compliance'], ['daily=1', 'lock=2d'],
              ['weekly=1', 'lock=2d', '--compliance'])
    schedule(allowed, 'daily=1', 'lock=1h')
    schedule(allowed, 'daily=2', 'lock=2h')
    for words in weaker:
        locked = schedule(there, 'daily=1', 'lock=2d', '--compliance')
        refused('governance right', 'schedule', there, *words)
        assert schedule(there) == locked
        assert schedule(allowed, *words) != locked
    os.mkdir(there + '/.snapshots/s')
    tercet('snapshot', 'unlock', allowed, 's')
    tercet('snapshot', 'lock', allowed, 's', '--keep=1d', '--bypass-governance')
    refused('governance right', 'unlock', there, 's')
    tercet('snapshot', 'unlock', allowed, 's')
    wait_until('the events', lambda: any('snapshot s in /d/governed' in e for e in events()))
    assert len(events()) == len(weaker) + 1 and all(governor.path in e for e in events()), events()
    assert sum('snapshot schedule of /d/governed' in e for e in events()) == len(weaker)
    schedule(allowed, 'off')
    os.rmdir(there + '/.snapshots/s')
    plain.umount()
    governor.umount()
    print('ok: the governance right')


@suite.step
def other_clients(c: MirrorCluster, d: str) -> None:
    schedule(d, 'monthly=1', 'lock=1h')
    g = Gateway(c)
    g.start_healthy()
    assert g.json('/api/v1/snapshots/d')['snapshots'][0]['lock'] == 'compliance'
    assert g.ask('DELETE', '/api/v1/snapshots/d?name=kept') == g.ask('DELETE', '/api/v1/schedule/d') == 409
    g.stop()
    build = released_build(FOURTH) if sys.argv[1:] == ['fourth'] else None
    if build:
        old = Mount(c, c.dir + '/old')
        with_programs_of(old, build)
        c.mounts.append(old)
        there = old.mount().path + '/d'
        fails_with(errno.EPERM, os.rmdir, there + '/.snapshots/kept')
        refused('older release', 'schedule', there, 'daily=1', 'lock=1d')
        tercet('snapshot', 'schedule', there, 'off', status=1, command=build + '/tools/tercet')
        assert 'older release' in tercet('versions', there + '/file')
        old.umount()
    assert 'lock' in schedule(d) and 'lock' not in schedule(d, 'monthly=1', 'lock=off')
    print('ok: other clients')


@suite.step
def mirror(c: MirrorCluster, d: str) -> None:
    copy = os.path.dirname(d) + '/copy'
    add = ('mirror', 'add', 'm', d, '--every=manual')
    c.refuses('cannot have locked snapshots', *add, f'{c.far}/m', '--lock=1d')
    c.refuses('--retention', *add, copy, '--lock=31d', status=2)
    c.refuses('longer than', *add, copy, '--lock=3d', '--compliance')
    c.refuses('forced command', *add, 'host:' + copy, '--lock=1d', c.wrapper('forced', 'exec tercet mirror serve ' + copy))
    vault = os.path.dirname(d) + '/vault'
    os.mkdir(vault)
    tercet('lock', 'set', vault, '--keep=1d')
    c.refuses('write-once directory', *add, vault)
    os.rmdir(vault)
    c.ask(*add, copy, '--lock=1d', '--compliance')
    c.run('m')
    [first] = listed(copy)
    assert listed(copy)[first]['lock'] == 'compliance'
    refused('a mirror has to delete', 'lock', d, next(name for name in listed(d) if name.startswith('mirror.')), '--keep=1d')
    c.ask(*add, copy, '--retention=1s', '--lock=1s')
    c.run('m')
    [second] = set(listed(copy)) - {first}
    wait_until('an expired lock is not shown', lambda: 'lock' not in listed(copy)[second])
    wait_until('the second snapshot is pruned', lambda: c.run('m') and second not in listed(copy), 60, 1)
    assert first in listed(copy)
    print('ok: a mirror')


@suite.step
def restore(c: MirrorCluster, d: str) -> None:
    dump = c.dir + '/dump'
    tercet('snapshot', 'lock', d, 'scheduled', '--keep=1d')
    c.tercet('meta', 'dump', dump)
    tercet('snapshot', 'unlock', d, 'scheduled')
    os.rmdir(d + '/.snapshots/scheduled')
    nodes = [name for name in c.daemons if name.startswith('storage')]
    epoch = c.status_of('meta-1')['map_epoch']
    wait_until('the nodes know of the deletion', lambda: all(s['map_epoch'] >= epoch for s in c.status_of('meta-1')['stores']))
    c.mounts[0].umount()
    for name in nodes:
        c.daemons[name].stop()
    c.empty_members()
    said = c.tercet('meta', 'load', dump, '--as-dumped', '--placement=own', check=False).stdout
    assert 'has locked snapshots' in said, said
    for name in nodes:
        c.daemons[name].start()
    c.restore(dump)
    c.mounts[0].mount()
    fails_with(errno.EPERM, os.rmdir, d + '/.snapshots/kept')
    assert read(d + '/.snapshots/kept/file') == 'precious' and 'scheduled' not in listed(d)
    print('ok: a restore of the metadata')


def main() -> None:
    with MirrorCluster() as c:
        os.chmod(c.dir, 0o755)
        d = f'{c.top}/d'
        os.mkdir(d)
        os.chown(d, USER, USER)
        write(d + '/file', 'precious')
        os.mkdir(d + '/.snapshots/kept')
        os.unlink(d + '/file')
        for step in suite.chosen(commands, schedules, governance, other_clients, *(() if sys.argv[1:] else (mirror, restore))):
            step(c, d)


if __name__ == '__main__':
    main()
