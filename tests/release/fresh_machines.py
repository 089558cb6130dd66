# SPDX-License-Identifier: Apache-2.0
"""Freshly installed Debian machines with systemd and SSH, and with neither Tercet nor its dependencies."""
import os
import shlex
import subprocess

from cluster import read, write
from systemd_machines import Booted, BootedLan

SUITES = {'12': 'bookworm', '13': 'trixie'}
# The last line keeps systemd_machines.py from installing the programs of a build.
PREPARE = '''ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519
echo 'StrictHostKeyChecking accept-new' >/root/.ssh/config
systemctl --quiet mask apt-daily.timer apt-daily-upgrade.timer fstrim.timer systemd-sysctl systemd-binfmt
touch /root/booted
'''


def bootstrap(debian, work):
    root = '%s/debian-%s' % (work, debian)
    if not os.path.exists(root + '/root/booted'):
        subprocess.run(['unshare', '--mount', 'mmdebstrap', '--quiet', '--variant=minbase', '--dpkgopt=force-unsafe-io',
                        '--include=systemd-sysv,dbus,openssh-server,curl,ca-certificates', '--skip=cleanup/apt/lists',
                        '--customize-hook=chroot "$1" sh -ec ' + shlex.quote(PREPARE), SUITES[debian], root],
                       stdin=subprocess.DEVNULL, check=True)
    return root


class Fresh(Booted):
    system = None

    def begin(self, values):
        self.system = self.lan.roots[values['number'] - 1]
        super().begin(values)

    def args(self, command, network=('-n',)):
        return ['nsenter', '-t', str(self.pid), '-m', '-p', '-u', '-i', '-C', *network, '/usr/bin/env', '-i', '-C', '/root', 'HOME=/root',
                'PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin', 'DEBIAN_FRONTEND=noninteractive',
                'bash', '-eo', 'pipefail', '-c', command]

    def online(self, command, status=0):
        """Runs an installation command on the host's network, where the release is on loopback and Debian's mirror is reachable."""
        r = subprocess.run(self.args(command, ()), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                           timeout=900)
        assert r.returncode == status, '%s: %s: %d\n%s' % (self.address, command, r.returncode, r.stdout[-3000:])
        return r.stdout


class FreshLan(BootedLan):
    kind = Fresh
    programs = ()

    def __init__(self, releases, work):
        self.roots = [bootstrap(debian, work) for debian in releases]
        keys = ''.join(read(root + '/root/.ssh/id_ed25519.pub') for root in self.roots)
        for root in self.roots:
            write(root + '/root/.ssh/authorized_keys', keys)
        super().__init__(len(releases))

    def fill(self):
        pass
