#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Causes problems with a new cluster, its clients, quotas, locks, mirrors, clocks and restores, and follows the advice for each."""
import errno
import json
import os
import signal

import suite
from advice import attempt, cures, problems, reported
from clocks import SHIM, TimeServer
from cluster import Cluster, fails_with, free_ports, need_fuse, need_root, read, wait_until, write

suite.declare('ram')


def unformatted(c):
    cures('not_formatted', c, lambda advice: wait_until('the format', lambda: attempt(c, advice.command() + ' --plaintext')[0] == 0, 60))


@suite.case
def open_to_all(c):
    def follow(advice):
        advice.run('tercet key new')
        wait_until('the key on all daemons', lambda: attempt(c, advice.command('tercet key plaintext'))[0] == 0, 120)
    cures('auth_disabled', c, follow)


@suite.case
def quotas(c, m):
    os.mkdir(top := m.path + "/ann's files")
    write(top + '/file', bytes(8192))
    c.tercet('quota', 'set', top, '--bytes=8K')

    def raise_it(advice):
        assert fails_with(errno.EDQUOT, write, top + '/more', bytes(8192))
        advice.run('tercet quota set', MOUNT=m.path, SIZE='1M')
    cures('quota_full', c, raise_it, "/ann's files")
    write(top + '/more', bytes(8192))
    c.tercet('quota', 'set', top, '--soft=12K')
    cures('quota_soft', c, lambda advice: (advice.says('delete files'), os.unlink(top + '/more')))
    c.tercet('quota', 'set', top, '--files=2', '--soft-files=1')
    write(top + '/second', '')
    cures('quota_full', c, lambda advice: advice.run('tercet quota set', MOUNT=m.path, COUNT='100'))
    cures('quota_soft', c, lambda advice: advice.run('tercet quota set', MOUNT=m.path, COUNT='50'))
    c.tercet('quota', 'remove', top)


@suite.case
def hard_links(c, m):
    os.mkdir(top := m.path + '/records')
    write(m.path + '/outside', 'text')
    os.link(m.path + '/outside', top + '/linked')
    c.tercet('lock', 'set', top, '--keep=1d', '--idle=1s')

    def follow(advice):
        assert any('linked' in line and 'unlocked' in line for line in advice.run(DIR=top).splitlines())
        advice.says('replace them with copies')
        write(top + '/copy', read(top + '/linked'))
        os.rename(top + '/copy', top + '/linked')
    cures('lock_blocked', c, follow)


@suite.case
def clients(c):
    other = c.mount('other')
    write(other.path + '/file', 'text')
    other.signal(signal.SIGSTOP)
    cures('client_silent', c, lambda advice: (advice.says('no action is needed'), other.signal(signal.SIGCONT)))
    session, = [s for s in json.loads(c.tercet('client', 'list', '--json').stdout)['clients'] if other.path in json.dumps(s)]
    c.tercet('client', 'evict', str(session['id']))

    def follow(advice):
        advice.says('unmount it and mount it again')
        other.abort()
        write(other.mount().path + '/file', 'writable')
    cures('client_fenced', c, follow)


@suite.case
def mirrors(c, m):
    source, copy = m.path + '/home', c.dir + '/copy'
    os.mkdir(source)
    write(source + '/file', 'text')

    def add(every):
        c.tercet('mirror', 'add', 'home', source, copy, '--every=' + every, '--without=xattrs', '--no-systemd')

    def run_it(advice):
        assert 'home: ' in advice.run('tercet mirror status', status=1)
        wait_until('a recent copy', lambda: advice.run('tercet mirror run') is not None and not problems(c, 'mirror_late'), 120)
        add('manual')  # It would soon be late again.
        c.tercet('mirror', 'run', 'home')
    add('2s')
    cures('mirror_late', c, run_it, 'home')

    def mount_it(advice):
        assert 'check that its disk is mounted' in advice.run('tercet mirror status', status=1)
        os.rename(copy + '-unmounted', copy)
        advice.run('tercet mirror run')
    os.rename(copy, copy + '-unmounted')
    c.tercet('mirror', 'run', 'home', check=False)
    cures('mirror_run_failed', c, mount_it, 'home')

    def repair(advice):
        assert 'file' in advice.run(status=1)
        advice.says('add --repair')
        attempt(c, advice.command() + ' --repair')
    write(copy + '/tree/file', 'TEXT')
    c.tercet('mirror', 'verify', 'home', check=False)
    cures('mirror_verify_failed', c, repair, 'home')
    assert read(copy + '/tree/file') == 'text'
    c.tercet('mirror', 'remove', 'home', '--no-systemd')


def restart(c):
    for daemon in c.daemons.values():
        daemon.stop()
        daemon.start()


@suite.case
def clocks(c):
    def enable_ntp(advice):
        advice.says('on 127.0.0.1', '`timedatectl set-ntp true`')
        write(c.dir + '/ntp', '')
    cures('clock_unsynchronized', c, enable_ntp)

    good, refusing = TimeServer(free_ports(1)[0]), TimeServer(free_ports(1)[0], kiss=b'DENY')
    write(c.conf, read(c.conf) + '[time]\nservers = %s\n' % refusing.name)
    restart(c)

    def replace(advice):
        advice.says('replace it in the [time] section', 'restart')
        write(c.conf, read(c.conf).replace(refusing.name, good.name))
        restart(c)
        wait_until('its answer', lambda: c.status_of('meta-1')['time']['source'] == 'servers', 60)
    cures('time_server_unusable', c, replace, refusing.name)


@suite.case
def restore(c, m):
    write(m.path + '/changed', 'old')
    os.setxattr(m.path + '/changed', 'user.filler', os.urandom(60000))  # The dump takes several reads.
    c.tercet('meta', 'dump', dump := c.dir + '/dump')
    write(m.path + '/changed', 'newer')
    write(m.path + '/created', 'since')
    m.umount()
    c.empty_members()
    load = reported('not_formatted', c).command('tercet meta load', FILE=dump) + ' --as-dumped'
    for n in range(1, 100):  # The command is killed at each read of the dump in turn, until it has begun to load it.
        attempt(c, 'strace -o /dev/null -P %s -e inject=read,pread64:signal=KILL:when=%d %s' % (dump, n, load))
        if not problems(c, 'not_formatted'):
            break
    cures('metadata_loading', c, lambda advice: attempt(c, advice.command(FILE=dump) + ' --as-dumped'))
    wait_until('the comparison', lambda: c.tercet('salvage', check=False).returncode == 0, 120)

    def follow(advice):
        assert 'changed' in advice.run('tercet salvage')
        advice.run('tercet salvage --accept')
    cures('restore_pending', c, follow)


class WithoutNtp(Cluster):
    def within(self, name):
        preload = ['LD_PRELOAD=' + SHIM, 'ASAN_OPTIONS=verify_asan_link_order=0:' + os.environ.get('ASAN_OPTIONS', '')]
        return ['env', *preload, 'FAKE_NTP=%s/ntp' % self.dir] if '-' in name else []


def main():
    need_fuse()
    need_root('locking files')
    with WithoutNtp(metas=1, cluster_conf='pg_count=16', keys=False) as c:  # One of the problems is that it has no keys.
        unformatted(c.start(format=False))
        open_to_all(c)
        m = c.mount()
        quotas(c, m)
        hard_links(c, m)
        clients(c)
        mirrors(c, m)
        clocks(c)
        restore(c, m)


main()
