#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""On Debian's kernel, a server that is installed from the packages and mounts its own cluster loses nothing in a reboot.

    test-reboot.py 6.1|6.12
"""
import os, sys, tempfile

sys.path.append(os.path.dirname(os.path.abspath(__file__)) + '/../integration')
import image, kernels  # noqa: E402
from cluster import read, write_tree  # noqa: E402
from guest import Guest, need_qemu  # noqa: E402
from packages import run  # noqa: E402

# tercet init refuses 127.0.0.1.
ADDRESS = '''[Unit]
Wants=network.target
Before=network.target test-agent.service
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=ip address add 10.202.0.1/32 dev lo
[Install]
WantedBy=multi-user.target
'''
# Nothing syncs what this service writes at shutdown, so it survives only if the service, the mount and the servers stop in order.
SERVICE = '''[Unit]
RequiresMountsFor=/mnt/tercet
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStop=cp /usr/bin/cp /mnt/tercet/at-shutdown
'''


def check(guest, version):
    assert guest.sh('uname -r').startswith(version + '.')
    assert guest.sh('ls /sys/class/net') == 'lo\n'
    guest.sh('''mkdir /srv/disk1
                tercet init /srv/disk1 --copies=1 --address=10.202.0.1 --allow-system-disk
                tercet mount 10.202.0.1 /mnt/tercet
                systemctl start saves-state
                cp /usr/bin/bash /mnt/tercet/copied''')
    guest.reboot()
    guest.sh('''until mountpoint -q /mnt/tercet; do sleep 1; done
                cmp /usr/bin/bash /mnt/tercet/copied
                cmp /usr/bin/cp /mnt/tercet/at-shutdown
                echo again >/mnt/tercet/new
                tercet umount /mnt/tercet''')
    assert guest.sh('ls -A /mnt/tercet') == '', 'something wrote into the bare mount point'
    failures = [line for line in read(guest.console).splitlines() if 'FAILED' in line or 'ordering cycle' in line.lower()]
    assert not failures, failures


def main(version):
    need_qemu()
    kernel = kernels.fetch(version)
    with tempfile.TemporaryDirectory(prefix='tercet-kernel-') as work:
        root = image.make_root(work, kernel, ['iproute2'])
        write_tree(root + '/etc/systemd/system', {'saves-state.service': SERVICE, 'address.service': ADDRESS})
        run('systemctl', '--root', root, 'enable', 'address.service')
        with Guest(kernel, image.pack(root), work + '/console', memory='1G') as guest:
            try:
                check(guest, version)
            except AssertionError:
                print(guest.sh('journalctl -n 100'), file=sys.stderr)
                raise


if __name__ == '__main__':
    main(sys.argv[1])
