#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""One server under systemd that is also a client: its disk, daemons, mounts, mirrors and applications start and stop in order."""
import shlex

import suite
from systemd_machines import BootedLan
from cluster import need_fuse, wait_until

suite.declare('heavy')

DISK = '/srv/data-1.a'  # its unit name needs escaping
# Each way to mount from a login session, by mount point.
MOUNTS = {
    '/mnt/command': 'tercet mount {0} /mnt/command',
    '/mnt/fstab': 'echo {0}:/ /mnt/fstab tercet _netdev,nofail >>/etc/fstab; systemctl daemon-reload; mount /mnt/fstab',
    '/mnt/by-hand': 'mount -t tercet {0}:/ /mnt/by-hand/',
    '/mnt/netdev': 'mount -t tercet -o _netdev {0}:/ /mnt/netdev',
}
# An application that saves its state at shutdown, after the login sessions have ended.
APPLICATION = '''[Unit]
RequiresMountsFor={0}
Before=session-0.scope session-1.scope session-2.scope session-3.scope
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStop=/bin/sh -c 'echo saved >{0}/%N'
'''
# Delays a mount until the test releases it, as a slow network would.
DELAY = '''[Unit]
DefaultDependencies=no
Before=mnt-command.mount
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/sh -c 'until [ -e /run/online ]; do sleep 0.2; done'
[Install]
WantedBy=mnt-command.mount
'''


def add_unit(m, name, text):
    m.sh('printf %%s %s >/etc/systemd/system/%s.service' % (shlex.quote(text), name))


def show(m, unit, name):
    return m.sh('systemctl show --value -p %s %s' % (name, shlex.quote(unit))).strip()


def wait_mounted(m, path):
    wait_until('the mount on ' + path, lambda: ' %s fuse.tercet ' % path in m.sh('cat /proc/mounts'), 60)


def stops_in_order(m, *units):
    """Stops the units together, as a shutdown does. Each must have stopped before the next one began to."""
    m.sh('systemctl stop ' + shlex.join(units))
    for first, second in zip(units, units[1:]):
        assert int(show(m, first, 'InactiveEnterTimestampMonotonic')) <= int(show(m, second, 'ActiveExitTimestampMonotonic')), first


@suite.step
def sessions(m):
    for i, (path, command) in enumerate(MOUNTS.items()):
        script = 'mkdir %s; %s; sleep infinity >/dev/null 2>&1 &' % (path, command.format(m.address))
        said = m.sh('systemd-run --quiet --scope --unit=session-%d sh -ec %s' % (i, shlex.quote(script)))
        assert 'warning' not in said, said
        wait_until('a network mount', lambda: 'network.target' in show(m, path, 'After') and 'local-fs' not in show(m, path, 'Before'))
        add_unit(m, 'application%d' % i, APPLICATION.format(path))
        m.sh('systemctl start application%d' % i)
    noted = m.sh('cat /run/mount/utab')
    assert 'no such file' in m.sh('mkdir /mnt/failed; mount -t tercet -o wait=60s %s:/missing /mnt/failed' % m.address, 32)
    assert m.sh('cat /run/mount/utab') == noted
    m.sh('systemctl stop session-0.scope session-1.scope; mountpoint /mnt/command && mountpoint /mnt/fstab')
    m.sh('sed -i /mnt.fstab/d /etc/fstab')
    m.reboot()
    wait_mounted(m, '/mnt/command')
    assert m.sh('cat /mnt/command/application?') == 'saved\n' * len(MOUNTS)


@suite.step
def disk(m):
    stops_in_order(m, '/mnt/command', 'tercet-storage@1', DISK)
    m.sh('systemctl start %s tercet-storage@1 /mnt/command' % DISK)


@suite.step
def mirror(m):
    """The run after a boot waits for the source, and a reload starts no further run."""
    def copied(name):
        wait_until('a run', lambda: name in m.sh('ls /srv/copy/tree') and show(m, 'tercet-mirror@home', 'ActiveState') == 'inactive', 60)

    m.sh('mkdir /mnt/command/home && touch /mnt/command/home/first && '
         'tercet mirror add home /mnt/command/home /srv/copy --every=1d --without=xattrs')
    copied('first')
    due = show(m, 'tercet-mirror@home.timer', 'NextElapseUSecMonotonic')
    m.sh('systemctl daemon-reload')
    assert show(m, 'tercet-mirror@home.timer', 'NextElapseUSecMonotonic') == due
    assert {'mnt-command.mount', 'srv-copy.mount'} <= set(show(m, 'tercet-mirror-verify@home', 'After').split())
    add_unit(m, 'late', DELAY)
    m.sh('systemctl enable late && touch /mnt/command/home/second')
    m.reboot()
    wait_until('the run is queued', lambda: show(m, 'tercet-mirror@home', 'Job'), 60)
    m.sh('systemctl stop tercet-meta@1 && touch /run/online')  # after a power failure, the mount may precede the cluster
    wait_until('the run starts', lambda: show(m, 'tercet-mirror@home', 'ActiveState') == 'activating', 60)
    m.sh('systemctl start tercet-meta@1')
    copied('second')


@suite.step
def home(m):
    """Services start, and systemd reloads, while the mount on /home has no servers."""
    def systemd_works():
        m.sh('systemctl daemon-reload && systemctl restart sandboxed')

    add_unit(m, 'sandboxed', '[Service]\nType=oneshot\nUser=nobody\nProtectHome=yes\nProtectSystem=strict\nExecStart=/bin/true\n')
    m.sh('tercet mount %s:/home /home && systemctl stop tercet-meta@1' % m.address)
    wait_until('the leases have expired', lambda: m.sh('timeout -s KILL 1 ls /home >/dev/null 2>&1 || echo blocked'), 60)
    systemd_works()
    m.sh('umount -il /home && mount /home')  # it has never connected
    systemd_works()
    # An application waits for the real permissions of its directory.
    m.sh('systemd-run --unit=waiting -r -p User=nobody -p WorkingDirectory=/home test -e first')
    wait_until('it waits', lambda: 'fuse' in m.sh('cat /proc/%s/stack || true' % show(m, 'waiting', 'MainPID')), 60)
    m.sh('systemctl start tercet-meta@1 && ls /home/first')
    wait_until('it has run', lambda: show(m, 'waiting', 'SubState') == 'exited', 60)
    m.sh('systemctl kill -s KILL "tercet-fuse-*.scope"')
    wait_until('the mount is dead', lambda: 'not connected' in m.sh('stat /home || true'), 60)
    m.sh('systemctl restart tercet-meta@1 tercet-storage@1')


def main():
    need_fuse()
    with BootedLan(1) as lan:
        m, = lan.machines
        m.sh('mkdir {0} && echo /run/disk1 {0} none bind,nofail >>/etc/fstab && mount {0} && tercet init --copies=1 {0}'.format(DISK))
        for part in suite.chosen(sessions, disk, mirror, home):
            part(m)
            print('ok:', part.__name__, flush=True)


main()
