#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""The drill of docs/guide/off-site-copies.md, with its own commands: mirror through ssh, lose every server, build a new cluster, restore,
compare and resume mirroring. Also its recipes for restic and borg."""
import json
import os
import re
import shlex
import shutil

import suite
from cluster import read, sh, skip_part, wait_until, write
from drill import GUIDE, MOUNT, Drill
from mirrors import need_xattrs, ssh_setup

suite.declare('heavy')

PAGE = 'off-site-copies.md'
HOME = MOUNT + '/home'
BACKUP = '10.202.0.9'
FILL = '''set -e; cd %s; mkdir -p home/anna/project home/web home/'tmp 100%%'
tercet key add site --dir=/home/web/site >/dev/null 2>&1
cd home; head -c 3000000 /dev/urandom >anna/project/data; echo hello >web/site/index.html; echo note >anna/note
ln anna/note anna/project/note; ln -s project/data anna/latest; truncate -s 20M anna/sparse; echo end >>anna/sparse
chown -R 1001:1001 anna; setfacl -d -m u:1002:rx anna/project; setfattr -n user.tag -v blue anna/note
tercet quota set anna --bytes=1G --soft-files=5000; tercet quota set web/site --files=100
tercet snapshot schedule anna daily=7 monthly; tercet trash keep .. 7d; tercet trash keep tmp* off''' % MOUNT


class RealSsh(Drill):
    """OpenSSH takes the place of the stand-ins, with configuration files of the test's own."""

    def fill(self):
        super().fill()
        self.sshd = ssh_setup(self.dir + '/ssh', (BACKUP, 22))
        config = self.dir + '/ssh/ssh_config'
        write(config, read(config).replace('IdentitiesOnly yes\n', 'IdentitiesOnly yes\nUser root\n').replace(
            'IdentityFile %s/ssh/user\n' % self.dir, ''))
        write(self.bin + '/test-sshd', '#!/bin/sh\n')
        # The administrator's key is used only where no other is named, as the default key of root would be.
        write(self.bin + '/ssh', f'#!/bin/sh\n[ "$1" = -i ] || set -- -i {self.dir}/ssh/user "$@"\nexec /usr/bin/ssh -F {config} "$@"\n')
        sh("sed -i 's|^SetEnv.*|SetEnv PATH=/usr/sbin:/usr/bin:/bin|' %s/ssh/sshd_config" % self.dir)

    def authorize(self, sender):
        """Installs the guide's line for authorized_keys with the key of @sender, beside the administrator's key."""
        options = re.search(r'(?m)^(restrict,command=".*") ssh-ed25519', read(os.path.join(GUIDE, PAGE))).group(1)
        write(self.dir + '/ssh/authorized_keys', read(self.dir + '/ssh/user.pub') + options + ' ' + sender.sh('cat /etc/tercet/mirror.pub'))


def describe(host):
    """Everything that has to survive."""
    listing = host.sh(r'''cd %s; find . -printf '%%p %%y %%m %%U:%%G %%n %%T@ %%l\n' | sort; find . -type f | sort | xargs -d'\n' sha256sum
                          find . | sort | xargs -d'\n' getfattr -h -d -m - -e hex''' % HOME)
    quotas = sorted((q['directory'], q['hard_bytes'], q['hard_files'], q['soft_files'])
                    for q in json.loads(host.sh('tercet quota list --json')))
    schedule = json.loads(host.sh('tercet snapshot schedule --json %s/anna' % HOME))
    retention = host.sh('tercet trash keep {0}; tercet trash keep {0}/tmp*'.format(HOME))
    return listing, quotas, schedule.get('daily'), schedule.get('monthly'), retention


def install(d):
    """Returns the first server of a new cluster, with a mount. The stand-in for systemctl has no timers, so it ignores them."""
    d.set_up(3, 0, '', '', 'pg_count = 8')
    d['m1'].sh('tercet mount m1 ' + MOUNT)
    write(d.dir + '/systemctl', '#!/bin/sh\necho "$@" >>/run/timers\n')
    d['m1'].sh('chmod +x {0}/systemctl; mount --bind {0}/systemctl /usr/sbin/systemctl'.format(d.dir))
    d.guide(PAGE, 'Set up a mirror', blocks=[0])
    d.authorize(d['m1'])
    return d['m1']


def backup_tools(d, m1):
    """The second backup must read only the file that has changed."""
    env = 'export RESTIC_PASSWORD=x RESTIC_CACHE_DIR=/run/restic BORG_BASE_DIR=/run/borg; '
    m1.sh('mkdir /srv/backup')
    for tool, block, init, option, expected in (
            ('restic', 0, 'restic init -r /srv/backup/restic', '', r'Files: +0 new, +1 changed, +4 unmodified'),
            ('borg', 1, 'borg init -e none /srv/backup/borg', ' --list --filter=AM', r'\A[AM] web/site/index.html\n\Z')):
        if not shutil.which(tool):
            skip_part('%s is not installed: tools/install-deps --tests' % tool)
            continue
        m1.sh(env + init)
        commands = re.findall(r'(?s)```sh\n(.*?)```', read(os.path.join(GUIDE, PAGE)).split('## Use restic or borg')[1])[block]
        for _ in range(2):
            m1.sh('echo more >>%s/web/site/index.html' % HOME)
            said = m1.sh(env + 'bash -e -c ' + shlex.quote(commands.replace('borg create', 'borg create' + option)) + ' 2>&1')
        assert re.search(expected, re.sub(r'(?m)^(Created|Deleted) snapshot.*\n', '', said)), said


class Site(RealSsh):
    def __init__(self):
        self.installing = False
        super().__init__()

    def set_up(self, *args):
        """The servers come later, because the backup host outlives them."""
        if self.installing:
            super().set_up(*args)
        self.installing = True


with Site() as d:
    backup = d.add('backup-host', BACKUP)
    need_xattrs(backup.disks['/srv/disk1'])
    backup.sh('mkdir /run/sshd')
    sshd = backup.start('exec ' + shlex.join(d.sshd) + ' 2>/run/units/sshd.log')
    wait_until('sshd', lambda: 'listening' in backup.attempt('cat /run/units/sshd.log')[1], 60)

    m1 = install(d)
    m1.sh(FILL)
    d.guide(PAGE, 'Set up a mirror', blocks=[1])
    assert 'enable --now tercet-mirror@home.timer tercet-mirror-verify@home.timer' in m1.sh('cat /run/timers')
    m1.sh('echo more >>{0}/anna/note; mv {0}/anna/project {0}/anna/renamed; tercet mirror run home'.format(HOME))
    assert 'matches the source' in d.guide(PAGE, 'Verify a copy', blocks=[0], on='m1')
    assert 'home: ok' in d.guide(PAGE, 'Monitor mirrors', blocks=[0], on='m1')
    before = describe(m1)
    assert len(before[1]) == 2 and before[2:4] == (7, 'all'), before

    for name in 'm1', 'm2', 'm3':
        d.destroy(name)
    m1 = install(d)
    d.flush_arp()
    said = d.guide(PAGE, 'Restore after a disaster')
    assert 'tercet key add NAME --dir=/home/web/site' in said, said
    assert describe(m1) == before, (describe(m1), before)
    m1.sh('tercet key add site --dir=/home/web/site >/dev/null')
    m1.sh('echo again >%s/anna/new; tercet mirror run home; tercet mirror verify home' % HOME)
    assert backup.sh('cat /srv/home/tree/anna/new') == 'again\n'
    print('ok: the drill', flush=True)

    m1.sh('rm %s/anna/new' % HOME)
    backup_tools(d, m1)
    print('ok: restic and borg', flush=True)
