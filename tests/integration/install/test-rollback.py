#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""A cluster of a released version is upgraded completely, used, monitored and rolled back, and its data is intact.

    test-rollback.py first       from and to eb08b9e
    test-rollback.py second      from and to ae601a4
    test-rollback.py third       from and to a142fd5
    test-rollback.py fourth      from and to d21ffa7
    test-rollback.py previous    from and to 0c7550b
"""
import json
import os
import shutil
import subprocess
import sys
import time

import suite
from cluster import BUILD, Cluster, Mount, Writer, isolate_mounts, need_fuse, need_root, read, read_tree, wait_until, write, write_tree
from gateway import Gateway
from released import (FIRST, FOURTH, LEVELS, ONE_REPLICA, PREVIOUS, RELEASES, THIRD, VERSIONS, add_fast_device, check_layout, describe,
                      differ, format_with, grow_to_three_replicas, make_files, need_release, tercet, with_programs_of)
from released_classes import add_class, continue_coded, read_without_a_node, start_coded, verify_after_rollback
from released_locks import continue_locks, continue_versions, start_locks, start_versions
from released_services import continue_bucket, continue_mirror, continue_settings, start_bucket, start_mirror, start_settings

suite.declare('heavy', runs={'first': '', 'second': '', 'third': '', 'fourth': '', 'previous': ''})

PARTS = sys.argv[1:] or RELEASES
if {'fourth', 'previous'} & set(PARTS):
    isolate_mounts()  # Importing gRPC may start threads.
    from released_volumes import continue_volume, start_owned, start_volume, take_over_owned

TREE = {'top': 'one', 'below/file': 'two'}
SERVERS = ('storage-1', 'meta-1', 'storage-2', 'meta-2', 'storage-3', 'meta-3')
DASHBOARD = ('/health', '/metrics', '/api/v1/me', '/api/v1/status', '/api/v1/nodes', '/api/v1/members', '/api/v1/mounts', '/api/v1/events',
             '/api/v1/scrub', '/files/', '/files/work/', '/api/v1/quota/work', '/api/v1/quota/?below', '/files/work/?removed',
             '/api/v1/snapshots/work', '/api/v1/schedule/work', '/files/work/file?versions')


def level(c):
    return wait_until('the feature level', lambda: (c.status_of(c.leader()) or {}).get('level'))


def replace_servers(c, build, writer):
    for name in SERVERS:
        c.daemons[name].stop()
        with_programs_of(c.daemons[name], build)
        c.daemons[name].start()
        writer.goes_on()
        c.wait_healthy()


def start_writer(mount, name):
    os.mkdir(mount.path + '/' + name)
    writer = Writer(mount.path + '/' + name, 0.2)
    writer.start()
    return writer


def shows_old_servers(c, commit):
    """Under a new leader, the daemons that are not yet upgraded are named by their release."""
    c.daemons['meta-1'].stop()
    with_programs_of(c.daemons['meta-1'], BUILD)
    c.daemons['meta-1'].start()
    wait_until('meta-1 leads', lambda: c.leader() == 'meta-1' or not c.tercet('meta', 'transfer', '1', check=False), 60, 0.5)
    old = ' %s (%s)' % (VERSIONS[commit], commit)
    wait_until('five old daemons and an old client', lambda: c.tercet('status', check=False).stdout.count(old) == 6, 60, 0.5)


def shows_clients(c, commit, old, new):
    def shown():
        builds = (c.status_of(c.leader()) or {}).get('client_versions', [])
        return {name.split(':')[-1]: build.get('build_commit') for build in builds for name in build['clients']}
    wait_until('the versions of the clients', lambda: (s := shown()).get(old.path) == commit and s.get(new.path) not in (None, commit), 60)


def workload(top, other):
    """Each of these steps raised the level in an earlier release."""
    write(top + '/file', 'first')
    write(top + '/file', 'truncated')
    os.truncate(top + '/file', 5)
    os.utime(top + '/file', (time.time() + 86400,) * 2)
    subprocess.run(['cp', top + '/file', top + '/copy'], check=True, timeout=60)
    write_tree(top + '/tree', TREE)
    assert read_tree(other + '/tree') == TREE and read(other + '/copy') == 'trunc'
    os.statvfs(top)
    assert subprocess.run(['rmdir', top + '/.snapshots/none'], capture_output=True, timeout=60).returncode == 1


def through_the_gateway(c):
    gateway = Gateway(c)
    gateway.start_healthy()
    for path in DASHBOARD:
        assert gateway.ask('GET', path) in (200, 501), path
    assert gateway.ask('PUT', '/files/work/put', b'first', If_None_Match='*') == 201
    tag = gateway.request('HEAD', '/files/work/put')[1]['ETag']
    assert gateway.ask('PUT', '/files/work/put', b'second', If_Match=tag) in (200, 204)
    assert gateway.ask('PUT', '/files/work/put', b'third', If_Match=tag) == 412
    assert gateway.ask('COPY', '/files/work/put', Destination='/files/work/copied') == 201
    assert gateway.ask('PUT', '/files/work/deleted/file', b'x') == 201
    assert gateway.ask('DELETE', '/files/work/deleted?recursive') == 204
    gateway.stop()
    del c.daemons[gateway.name]


def commands(c, top):
    for args in ('names',), ('quota', 'list'), ('quota', 'remove', top), ('snapshot', 'list', top), ('key', 'list'), ('metrics',):
        assert c.tercet(*args, check=False).returncode in (0, 1), args
    c.tercet('names', json.loads(c.tercet('names', '--json').stdout)['names'])
    c.tercet('meta', 'backup')
    events = json.loads(c.tercet('events', '--json').stdout)
    assert events['events'] and events['persistent'] == (level(c) >= 19), events
    assert events['persistent'] or 'tercet meta upgrade' in events['note'], events
    refusal = c.tercet('meta', 'upgrade', '5', check=False)
    assert refusal.returncode == 2 and 'unexpected argument 5' in refusal.stdout, refusal


def undelete(c, top):
    wait_until('the trash keeps the files', lambda: time.time() > os.stat(top + '/tree').st_ctime + 2)
    shutil.rmtree(top + '/tree')
    tercet(c, BUILD, 'trash', 'restore', top + '/tree')
    assert read_tree(top + '/tree') == TREE


def main(commit):
    build, since_fourth = need_release(commit), LEVELS[commit] >= LEVELS[FOURTH]
    with Cluster(cluster_conf=ONE_REPLICA * since_fourth + 'pg_count=64\n', keys=commit != FIRST) as c:
        if since_fourth:
            add_fast_device(c)
        old = Mount(c, c.dir + '/old')
        c.mounts.append(old)
        for d in (*c.daemons.values(), old):
            with_programs_of(d, build)
        c.start(format=False)
        format_with(c, build)
        make_files(old.mount().path + '/files')
        if since_fourth:
            grow_to_three_replicas(c, build)
        if commit == PREVIOUS:
            add_class(c, build)
        writer = start_writer(old, 'writer')
        shows_old_servers(c, commit)
        released_level = level(c)
        assert released_level == LEVELS[commit]
        replace_servers(c, BUILD, writer)
        new = c.mount('new')
        shows_clients(c, commit, old, new)
        print('ok: upgraded, and status names the versions')

        top = new.path + '/work'
        os.mkdir(top)
        workload(top, old.path + '/work')
        through_the_gateway(c)
        commands(c, top)
        if commit != FIRST:
            undelete(c, top)
        if commit in (THIRD, FOURTH, PREVIOUS):
            bucket = start_bucket(c, BUILD, 'bucket')
            start_mirror(c, BUILD, new.path)
        if since_fourth:
            settings = start_settings(c, BUILD, new.path, 'settings')
            volume = start_volume(c, BUILD, new.path, 'volume')
        if commit == PREVIOUS:
            start_coded(c, BUILD, new.path + '/coded')
            versions, locks = start_versions(c, BUILD, 'versions'), start_locks(c, BUILD, new.path + '/locks')
            serial = start_owned(c, BUILD, (owner := c.mount('owner')).path)
            owner.abort()
        assert level(c) == released_level
        print('ok: using and monitoring the cluster leaves the feature level at %d' % released_level)

        before = {name: describe(new.path + '/' + name) for name in ('files', 'work')}
        new.umount()
        replace_servers(c, build, writer)
        writer.end()
        with_programs_of(new, build)
        new.mount()
        for name, files in before.items():
            differ(files, describe(new.path + '/' + name))
        for name in before['work']:
            if os.path.isfile(top + '/' + name):
                tercet(c, build, 'verify', top + '/' + name)
        if commit in (THIRD, FOURTH, PREVIOUS):
            continue_bucket(c, build, bucket)
            continue_mirror(c, build, build, new.path)
        if since_fourth:
            check_layout(c, build)
            continue_settings(c, build, settings)
            continue_volume(c, build, new.path, volume)
        if commit == PREVIOUS:
            read_without_a_node(c, new, 'coded')
            continue_coded(c, build, new.path + '/coded', verify_after_rollback)
            continue_versions(c, build, new.path, versions)
            continue_locks(c, build, new.path + '/locks', locks)
            take_over_owned(c, build, new.path, serial)
        write(top + '/after', 'rolled back')
        assert read(old.path + '/work/after') == 'rolled back'
        new.umount()
        old.umount()
        print('ok: rolled back to %s with the data intact' % commit)


need_fuse()
need_root('setting the owner of a file')
for part in PARTS:
    main(RELEASES[part])
