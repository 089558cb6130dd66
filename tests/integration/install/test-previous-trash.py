#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""What the release ae601a4 left in the trash and in /.tercet/trash can be restored after an upgrade.

The gateway keeps deleted directories before the upgrade is finalized, too, and `tercet meta upgrade` finalizes it.
"""
import json
import os
import time

import suite
from cluster import BUILD, Cluster, Mount, need_fuse, read_tree, wait_until, write, write_tree
from gateway import Gateway
from released import SECOND, format_with, need_release, tercet, with_programs_of

suite.declare('heavy ram')

TREE = {'README': 'top', 'src/main.c': 'main', 'src/lib/a.c': 'a'} | {'many/%d' % i: str(i) for i in range(70)}
OLD_ENOUGH = 1.1    # seconds; below feature level 18 the trash may drop younger files


def use_previous_release(c, build, gateway):
    mount = Mount(c, c.dir + '/old')
    with_programs_of(mount, build)
    c.mounts.append(mount)
    top = mount.mount().path
    for name in 'interrupted', 'shredded', 'snapped', 'abandoned', 'later':
        write_tree(top + '/' + name, TREE)
    os.mkdir(top + '/snapped/.snapshots/s')
    time.sleep(OLD_ENOUGH)
    for number, name in enumerate(TREE):    # An rm -rf during which another program creates a file.
        os.unlink(top + '/interrupted/' + name)
        if number == 40:
            write(top + '/interrupted/many/lock', '')
            os.unlink(top + '/interrupted/many/lock')
    for name in 'many', 'src/lib', 'src', '':
        os.rmdir(top + '/interrupted/' + name)
    gateway.start_healthy()
    assert gateway.ask('DELETE', '/files/shredded?recursive') == 204
    wait_until('the directory is shredded', lambda: not os.listdir(top + '/.tercet/trash'))
    gateway.stop()
    os.rename(top + '/abandoned', top + '/.tercet/trash/' + 32 * 'a')   # as after a DELETE at a gateway that then crashed
    os.rename(top + '/snapped', top + '/.tercet/trash/' + 32 * 'b')
    mount.umount()


def replace(c, name):
    c.daemons[name].stop()
    with_programs_of(c.daemons[name], BUILD)
    c.daemons[name].start()
    c.wait_healthy()


def level(c):
    return c.status_of(c.leader())['level']


def is_reminded(c):
    return 'tercet meta upgrade' in c.tercet('status', check=False).stdout


def restore_hidden_trash(c, top):
    """That release kept each directory of a deleted tree under a random name. Together they have every file."""
    hidden = top + '/.tercet/trash'
    entries = json.loads(tercet(c, BUILD, 'trash', 'list', '--json', hidden))['removed']
    pieces = {}
    for number, entry in enumerate(entry for entry in entries if '/' not in entry['path']):
        tercet(c, BUILD, 'trash', 'restore', hidden + '/' + entry['path'], '--to=%s/piece%d' % (top, number))
        pieces[entry['path']] = read_tree('%s/piece%d' % (top, number))
    assert pieces.pop(32 * 'a') == TREE
    assert {name: text for piece in pieces.values() for name, text in piece.items()} == {os.path.basename(n): t for n, t in TREE.items()}
    os.rename(hidden + '/' + 32 * 'b', top + '/snapped')
    assert read_tree(top + '/snapped/.snapshots/s') == TREE
    if read_tree(top + '/snapped') != TREE:  # The gateway went on deleting it before the upgrade was finalized.
        tercet(c, BUILD, 'trash', 'restore', top + '/snapped')
    assert read_tree(top + '/snapped') == TREE


def main():
    need_fuse()
    build = need_release(SECOND)
    with Cluster(cluster_conf='pg_count=64\n') as c:
        gateway = Gateway(c)
        del c.daemons[gateway.name]
        for daemon in [*c.daemons.values(), gateway]:
            with_programs_of(daemon, build)
        c.start(format=False)
        c.daemons[gateway.name] = gateway
        format_with(c, build)
        use_previous_release(c, build, gateway)

        for name in 'storage-1', 'storage-2', 'storage-3', 'meta-1', 'meta-2':
            replace(c, name)
        refusal = c.tercet('meta', 'upgrade', check=False)
        assert refusal.returncode == 1 and 'older version' in refusal.stdout + (refusal.stderr or ''), refusal
        assert not is_reminded(c)
        replace(c, 'meta-3')
        top = c.mount().path
        with_programs_of(gateway, BUILD)
        gateway.start_healthy()
        assert gateway.ask('DELETE', '/files/later?recursive') == 204 and not os.path.exists(top + '/later')
        wait_until('the abandoned directory is deleted', lambda: os.listdir(top + '/.tercet/trash') == [32 * 'b'])
        wait_until('the directory with snapshots is logged', lambda: gateway.said(32 * 'b'))
        assert level(c) == 16
        wait_until('status suggests finalizing the upgrade', lambda: is_reminded(c))
        print('ok: a deletion does not finalize the upgrade')

        for _ in range(2):
            tercet(c, BUILD, 'meta', 'upgrade')
        assert level(c) == 27 and not is_reminded(c)
        assert gateway.ask('POST', '/files/later?restore') == 201 and read_tree(top + '/later') == TREE
        tercet(c, BUILD, 'trash', 'restore', top + '/interrupted')
        assert read_tree(top + '/interrupted') == TREE
        restore_hidden_trash(c, top)
        print('ok: everything that ae601a4 kept is restored')


main()
