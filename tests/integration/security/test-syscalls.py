#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Every system call that the daemons make under load passes the filter of their systemd unit.

A blocked call only returns EPERM, and the daemons tolerate that for some calls, so running them under systemd does not reveal it."""
import functools, os, re, shutil, subprocess, sys

import suite
from cluster import SKIP, Cluster, free_ports, need_fuse, read, sh, wait_until
from gateway import MIB, Gateway

suite.declare('heavy')

UNITS = os.path.join(os.path.dirname(os.path.abspath(__file__)), '../../../packaging/systemd')
# Settings that block calls whatever SystemCallFilter= allows; see systemd.exec(5).
IMPLIED = {'ProtectClock': ['@clock'], 'PrivateDevices': ['@raw-io'], 'ProtectKernelModules': ['@module'], 'ProtectKernelLogs': ['syslog'],
           'ProtectHostname': ['sethostname', 'setdomainname']}
# The unit of each traced daemon, and calls that prove that the workload reached the code behind them.
TRACED = {'meta-1': ('tercet-meta@.service', {'fdatasync', 'clock_adjtime'}),
          'storage-1': ('tercet-storage@.service', {'fdatasync', 'clock_adjtime', 'mincore'}),
          'gateway': ('tercet-gateway.service', {'accept4'})}


@functools.cache
def expand(name):
    if not name.startswith('@'):
        return frozenset([name])
    listing = subprocess.run(['systemd-analyze', '--no-pager', 'syscall-filter', name], capture_output=True, text=True, check=True).stdout
    return frozenset().union(*map(expand, re.findall(r'(?m)^ +(@?[\w-]+)$', listing)))


def allowed_by(unit):
    allowed, blocked = set(expand('@default')), set()
    for key, value in re.findall(r'(?m)^(\w+)=(.*)$', read(os.path.join(UNITS, unit))):
        if key == 'SystemCallFilter':
            (blocked if value.startswith('~') else allowed).update(*map(expand, value.lstrip('~').split()))
        elif key in IMPLIED and value == 'true':
            blocked.update(*map(expand, IMPLIED[key]))
    return allowed - blocked


def workload(c, gateway):
    mount = c.mount()
    sh('head -c %d /dev/urandom >big && sync big && cp big clone && mkdir dir && echo x >dir/small && rm clone' % (8 * MIB), cwd=mount.path)
    status, _, body = gateway.curl('/files/big')
    assert status == 200 and len(body) == 8 * MIB
    assert gateway.put('/files/uploaded', body) == 201
    sh('cmp big uploaded', cwd=mount.path)
    for path in ('/metrics', '/health', '/', '/files/dir/?zip'):
        assert gateway.curl(path)[0] == 200, path
    c.tercet('snapshot', 'create', mount.path, 'one')
    c.tercet('verify', mount.path + '/big')
    c.tercet('meta', 'dump', c.dir + '/dump')
    mount.umount()


def main():
    need_fuse()
    for tool in ('strace', 'systemd-analyze'):
        if not shutil.which(tool):
            print('SKIP: %s is not installed: tools/install-deps --tests' % tool)
            return SKIP
    # With one replica every read reaches the traced node. Nothing answers at the time server's port.
    with Cluster(1, 1, cluster_conf='n=1\nw=1\nr=1', extra_conf='[time]\nservers = localhost:%d\n' % free_ports(1)[0]) as c:
        gateway = Gateway(c)
        daemons = {'gateway': c.daemons.pop(gateway.name), **c.daemons}
        for name, daemon in daemons.items():
            # With -D the daemon stays our child and gets our signals. Stopping it at every allowed call would be too slow on a busy host.
            unit, expected = TRACED[name]
            untraced = ','.join('?' + call for call in sorted(allowed_by(unit) - expected))
            daemon.args = ['strace', '-D', '-f', '--seccomp-bpf', '-e', 'trace=!' + untraced, '-qq', '-c', '-U', 'name',
                           '-o', '%s/%s.calls' % (c.dir, name)] + daemon.args
        c.start()
        c.daemons[gateway.name] = gateway
        gateway.start()
        wait_until('the gateway', lambda: gateway.ask('GET', '/health') == 200, 60)
        workload(c, gateway)
        blocked = {}
        for name, daemon in daemons.items():
            unit, expected = TRACED[name]
            assert daemon.stop() == 0, name
            summary = wait_until('the summary of strace', lambda: re.search(r'(?s)-\n(.*)\n-+\ntotal', read('%s/%s.calls' % (c.dir, name))))
            calls = set(summary[1].split())
            assert expected <= calls, '%s did not call %s' % (name, expected - calls)
            blocked[unit] = sorted(calls - allowed_by(unit))
        assert not any(blocked.values()), 'blocked: %s' % blocked
    return 0


sys.exit(main())
