#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Root runs tools/quickstart in a private home, and two ordinary users copy, list, snapshot and restore Tercet's own sources."""
import os
import re
import shlex

import suite
from cluster import BRIEF, BUILD, need_fuse
from machines import Lan

suite.declare()

SOURCE = os.path.abspath(os.path.join(os.path.dirname(__file__), '..', '..', '..'))
SHARED = '/srv/tercet-quickstart'
USERS = {'anna': 2001, 'ben': 2002}

WORK = '''
listing() { (cd $1 && find . -printf '%p %M %T@\\n' | sort); }
intact() { diff -r /srv/source $1; diff <(listing /srv/source) <(listing $1); }
cp -a /srv/source $USER
tercet snapshot create $USER first
tercet snapshot list $USER | grep first
ls -la . $USER $USER/.snapshots | grep first
rm -r $USER/fuse
echo mistake | tee -a $USER/cli/tercet.c $USER/new
tercet snapshot restore $USER first
intact $USER
rm -r $USER/lib
tercet trash list $USER | grep lib/
tercet trash restore $USER/lib
diff -r /srv/source/lib $USER/lib
echo mistake >$USER/cli/tercet.c
tercet versions $USER/cli/tercet.c --restore=first
cmp /srv/source/cli/tercet.c $USER/cli/tercet.c
'''


def quickstart(machine, arguments='', home='/srv/home', status=0):
    return machine.sh('umask 077; HOME=%s TERCET_BUILD=%s %s/tools/quickstart --no-gateway %s' % (
        home, shlex.quote(BUILD), shlex.quote(SOURCE), arguments), status, timeout=300)


def check_users(machine, advice):
    def run(user, script, status=0):
        login = 'setpriv --reuid={0} --regid={0} --clear-groups env -i USER={1} PATH=/usr/bin:/bin'.format(USERS[user], user)
        return machine.sh(login + ' bash -exo pipefail -c ' + shlex.quote(advice + '\n' + script), status, timeout=300)

    for user in USERS:
        run(user, WORK)
    run('ben', 'ls -la anna/.snapshots | grep first; cp -a anna/.snapshots/first/lib ben/copy; diff -r /srv/source/lib ben/copy')
    for command in ('mv anna mine', 'touch anna/mine', 'tercet snapshot create anna mine', 'tercet snapshot remove anna first',
                    'tercet snapshot restore anna first'):
        assert re.search('(?i)not permitted|permission|owner', run('ben', command, 1)), command


def main():
    need_fuse()
    with Lan(1) as lan:
        machine = lan.machines[0]
        machine.sh('mkdir -m 700 /srv/home; cp -r %s/src /srv/source; chmod -R u=rwX,go=rX /srv/source' % shlex.quote(SOURCE))
        if BRIEF:
            machine.sh('cd /srv/source; rm -r client common gateway meta storage')
        check_users(machine, re.search('export PATH=.*', quickstart(machine, '--keys')).group())

        # A second cluster leaves the directory of the first one alone.
        assert 'other users get no mount' in quickstart(machine, '--meta 1 --storage 1', '/srv/second')
        quickstart(machine, '--shared', '/srv/second', status=1)
        quickstart(machine, 'destroy', '/srv/second')
        machine.sh('test -d %s/mnt/anna' % SHARED)

        for arguments, shared in (('stop', False), ('', True), ('--no-shared', False), ('', False), ('--shared', True), ('destroy', False)):
            quickstart(machine, arguments)
            machine.sh(('test -d %s/mnt/anna' if shared else 'test ! -e %s') % SHARED)


if __name__ == '__main__':
    main()
