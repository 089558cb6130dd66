#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Follows the recipes of the guide with the real programs, on a server and a workstation (machines.py).

The commands and the configuration come from the page. Samba listens on the server's own loopback, and PostgreSQL on a Unix socket.
"""
import glob
import json
import re
import shlex
import shutil

import suite
from cluster import BUILD, need_fuse, read, skip_part, wait_until
from machines import PATH, Lan
from manual import SOURCE, sections

suite.declare('heavy long')

PAGE = 'docs/guide/recipes.md'
COMMANDS = sections(PAGE)
POSTGRESQL = max(glob.glob('/usr/lib/postgresql/*/bin/initdb'), default='/initdb').removesuffix('initdb')
USERS = {'anna': 52001, 'ben': 52002}


def inline(start):
    """The code in the page's running text that begins with @start."""
    return re.search('`(%s[^`]*)`' % re.escape(start), read(SOURCE + '/' + PAGE)).group(1)


def shell(script, user):
    script = '%sexport LC_ALL=C HOME=/home/%s PATH=%s:$PATH; cd /\n%s' % (PATH, user, POSTGRESQL, script)
    return 'setpriv --reuid={0} --regid={0} --init-groups bash -eo pipefail -c {1}'.format(user, shlex.quote(script))


def run(machine, script, user='root', status=0):
    return machine.sh(shell(script, user), status, timeout=300)


def prepare(server, client):
    for m in server, client:
        m.sh('for d in /var/log /var/cache /dev/shm; do mount -t tmpfs tmpfs $d; done')
        for name, number in USERS.items():
            run(m, 'sed -i /^{0}:/d /etc/passwd /etc/group\n'
                   'echo {0}:x:{1}:{1}::/home/{0}:/bin/sh >>/etc/passwd; echo {0}:x:{1}: >>/etc/group'.format(name, number))
    run(server, 'mount -o remount,size=2G /run/disk1; tercet init --copies=1 /srv/disk1')
    client.take_key(server.sh('cat /etc/tercet/key'))
    for m in server, client:
        run(m, 'tercet mount %s /mnt/tercet' % server.address)


def scheduled_snapshot(server, directory):
    """Restarts the metadata server with its clock another hour ahead, and returns the name of the snapshot that falls due."""
    def names():
        return set(run(server, 'ls %s/.snapshots' % directory).split())

    before = names()
    run(server, 'echo >>/run/hours; pid=$(cat /var/lib/tercet/run/meta-1.pid); kill $pid\n'
                'while [ -e /proc/$pid/exe ]; do sleep 0.1; done; FAKE_CLOCK=$((3600 * $(wc -l </run/hours))) '
                'LD_PRELOAD=%s/tests/integration/libfake-clock.so tercet init --copies=1 /srv/disk1' % BUILD)
    return max(wait_until('a scheduled snapshot', lambda: names() - before, 90))


@suite.case
def homes(server, client):
    block, = COMMANDS['Home directories']
    run(server, block + '\n'.join(line.replace('anna', 'ben') for line in block.splitlines() if 'anna' in line))
    run(client, inline('tercet mount '))
    assert {'nosuid', 'nodev'} <= set(run(client, 'findmnt -n -t fuse.tercet -o OPTIONS /home').split(','))
    for user in USERS:
        run(client, 'cd; mkdir .cache work; %s; echo %s | tee work/notes .cache/junk; sync work/notes' %
            (inline('tercet trash keep ~'), user), user)
    snapshot = scheduled_snapshot(server, '/mnt/tercet/home')
    for user, other in zip(USERS, reversed(USERS)):
        run(client, 'cd; rm -r work .cache/junk; tercet trash restore work; grep -x %s work/notes' % user, user)
        assert 'junk' not in run(client, 'tercet trash list ~/.cache', user)
        assert snapshot in run(client, 'cd; echo later >>work/notes; tercet versions work/notes', user)
        assert snapshot in run(client, 'ls -la ~/.snapshots', user)
        assert run(client, 'cd; cp -a .snapshots/%s/work old; cat old/notes' % snapshot, user) == user + '\n'
        assert run(client, 'cd; tercet versions work/notes --restore %s >/dev/null; cat work/notes' % snapshot, user) == user + '\n'
        assert 'quota exceeded' in run(client, 'truncate -s 201G ~/large', user, 1)
        for command in 'cat /home/{0}/work/notes', 'cat /home/.snapshots/{1}/{0}/work/notes', 'tercet trash list /home/{0}':
            assert 'Permission denied' in run(client, command.format(user, snapshot), other, 1)


@suite.case
def postgresql(server, client):
    """The FUSE daemon crashes under load. A clone taken meanwhile, and one of a snapshot, recover on another client."""
    def start(m, directory):
        run(m, 'install -d -o postgres /run/postgresql; rm -f /run/postgresql/log')
        m.sh('unshare --ipc ' + shell('pg_ctl start -t 240 -l /run/postgresql/log -o "-c listen_addresses= -c shared_buffers=16MB" -D %s '
                                      '|| ! cat /run/postgresql/log' % directory, 'postgres'), timeout=300)

    def sql(m, query):
        return int(run(m, 'psql -XAtc ' + shlex.quote(query), 'postgres'))

    def commits(m):
        return sql(m, 'select count(*) from pgbench_history')

    def more_commits():
        before = commits(server)
        wait_until('more transactions', lambda: load.poll() is not None or commits(server) > before + 20, 120, 0.5)
        assert load.poll() is None, load.stdout.read()
        return before + 20

    create, copy = COMMANDS['Databases']
    run(server, create)
    run(server, 'initdb --data-checksums --wal-segsize=1 /mnt/tercet/pg', 'postgres')
    start(server, '/mnt/tercet/pg')
    run(server, 'pgbench -iq', 'postgres')
    load = server.start(shell('until [ -e /run/enough ]; do pgbench -n -c2 -t40 -R60 >/dev/null; done', 'postgres'))
    more_commits()
    run(server, 'kill -KILL $(cat $(grep -lx tercet-fuse /proc/[0-9]*/comm | sed -E "s,([0-9]+)/comm,\\1/task/\\1/children,"))')
    committed = more_commits()
    run(server, 'grep "took over" /var/log/tercet/mount-mnt-tercet.log; tercet snapshot create /mnt/tercet/pg busy\n' + copy)
    more_commits()
    run(server, 'touch /run/enough')
    assert load.wait(120) == 0, load.stdout.read()
    run(server, 'pg_ctl stop -D /mnt/tercet/pg', 'postgres')
    run(server, copy.replace('/pg ', '/pg/.snapshots/busy ').replace('pg-copy', 'pg-restored'))
    for directory in '/mnt/tercet/pg-copy', '/mnt/tercet/pg-restored':
        start(client, directory)
        assert 'automatic recovery in progress' in client.sh('cat /run/postgresql/log')
        assert commits(client) >= committed
        columns = {'accounts': 'abalance', 'tellers': 'tbalance', 'branches': 'bbalance', 'history': 'delta'}
        assert len({sql(client, 'select sum(%s) from pgbench_%s' % (column, table)) for table, column in columns.items()}) == 1
        run(client, 'pg_ctl stop -D {0}; pg_checksums {0}'.format(directory), 'postgres')


@suite.case
def failover(server, client):
    """The recipe's mount can be evicted and mounted again. test-db-failover.py runs the database servers."""
    def sessions():
        return [s['id'] for s in json.loads(run(server, 'tercet --json client list'))['clients'] if s['mount'] == '/mnt/db']

    mount = COMMANDS['Database failover'][0]
    run(server, 'install -d -o anna /mnt/tercet/db')
    run(client, mount)
    run(client, 'flock /mnt/db/lock sync /mnt/db', 'anna')
    session, = wait_until('the session is listed', sessions)
    run(server, sections('docs/guide/mounting.md')['Evict a client'][0].replace('17', str(session)))
    run(client, 'touch /mnt/db/late && sync /mnt/db/late', 'anna', 1)
    run(client, inline('umount ') + '\n' + mount)
    assert run(client, 'cd /mnt/db; flock lock touch again; ls', 'anna').split() == ['again', 'lock']


@suite.case
def sqlite(server, client):
    """No update is lost: with a rollback journal on two clients, and in WAL mode on one."""
    run(server, 'install -d -o anna /mnt/tercet/sqlite')
    run(client, 'tercet mount m1 /mnt/alone -o ' + inline('locks='))
    for mode, top, machines in ('delete', '/mnt/tercet', (server, client)), ('wal', '/mnt/alone', (client, client)):
        sqlite3 = 'sqlite3 -bail -cmd ".timeout 200000" %s/sqlite/%s.db' % (top, mode)
        assert run(client, sqlite3 + ' "pragma journal_mode=%s; create table t(n, filler)"' % mode, 'anna') == mode + '\n'
        # Each writer waits until the other has begun, so that they overlap.
        insert = sqlite3 + ' "begin immediate; insert into t select count(*), randomblob(3000) from t; commit"'
        script = '{0}; until [ $({1} "select count(*) from t") -gt 1 ]; do sleep 0.1; done; for i in $(seq 24); do {0}; done'
        for writer in [m.start(shell(script.format(insert, sqlite3), 'anna')) for m in machines]:
            assert writer.wait(240) == 0, writer.stdout.read()
        assert run(machines[0], sqlite3 + ' "select count(distinct n) from t; pragma integrity_check"', 'anna') == '50\nok\n'


@suite.case
def images(server, client):
    """QEMU writes, discards and locks a base image and its clone. A read fails unless it finds its pattern."""
    def qemu_io(image, *commands):
        options = ['--' + option for option in inline('cache=none').split(',')]
        return shlex.join(['qemu-io', '-f', 'raw', *options, *('--cmd=' + c for c in commands), '/mnt/tercet/vm/' + image])

    def allocated(image):
        extents = json.loads(run(server, 'qemu-img map -f raw --output=json /mnt/tercet/vm/' + image))
        return sum(e['length'] for e in extents if e['data'])

    block, = COMMANDS['VM images']
    run(server, re.sub('# install the guest.*', '\n' + qemu_io('golden.img', 'write -P 1 0 8M', 'write -P 2 39G 1M'), block))
    run(client, qemu_io('web1.img', 'aio_write -P 3 512 512', 'aio_write -P 4 20G 1M', 'aio_flush', 'discard 2M 4M'))
    run(server, qemu_io('web1.img', 'read -P 1 0 512', 'read -P 3 512 512', 'read -P 1 1k 2047k', 'read -P 0 2M 4M', 'read -P 1 6M 2M',
                        'read -P 4 20G 1M', 'read -P 2 39G 1M'))
    run(client, qemu_io('golden.img', 'read -P 1 0 8M', 'read -P 0 20G 1M'))
    assert (allocated('golden.img'), allocated('web1.img')) == (9 << 20, 6 << 20)

    # The machine stays paused, and its monitor writes to the disk.
    qemu = ('qemu-system-x86_64 -S -m 16 -nodefaults -display none -monitor stdio '
            '-drive id=disk,if=virtio,format=raw,file=/mnt/tercet/vm/web1.img,' + inline('cache=none'))
    guest = client.start(shell(r'(echo qemu-io disk \"write -P 5 0 64k\"; until [ -e /run/off ]; do sleep 0.1; done; '
                               r'echo qemu-io disk \"write -P 6 0 64k\"; echo quit) | ' + qemu, 'root'))
    wait_until('the write', lambda: server.sh('head -c 65536 /mnt/tercet/vm/web1.img') == '\5' * 65536, 120)
    assert 'Is another process using the image' in run(server, qemu + ' <<<quit', status=1)
    run(server, 'tercet snapshot create /mnt/tercet/vm running')
    run(client, 'touch /run/off')
    assert guest.wait(120) == 0
    run(server, qemu_io('web1.img', 'read -P 6 0 64k') + '\n' + qemu_io('.snapshots/running/web1.img', 'read -P 5 0 64k') + ' -r')


@suite.case_after('homes')
def samba(server, client):
    """An ordinary user lists and reads previous versions, also of a deleted directory, from a server that is not on UTC."""
    def smb(commands, user='anna', status=0):
        return run(server, 'smbclient //127.0.0.1/projects -U %s%%secret -c %s' % (user, shlex.quote(commands)), user, status)

    def content(path):
        smb('get %s /dev/shm/fetched' % path)
        return server.sh('cat /dev/shm/fetched; rm /dev/shm/fetched')

    share, = sections(PAGE, 'ini')['Samba']
    config = ['[global]', 'interfaces = 127.0.0.1', 'bind interfaces only = yes', inline('smb2 leases'), share, inline('oplocks')]
    run(server, COMMANDS['Samba'][0] + 'echo %s >/etc/samba/smb.conf' % shlex.quote('\n'.join(config)))
    run(server, 'mount -t tmpfs tmpfs /var/lib/samba; mkdir -p /var/lib/samba/private /var/log/samba /run/samba\n'
                'for user in anna ben; do printf "secret\\nsecret\\n" | smbpasswd -sa $user; done; TZ=EST5 smbd -D')
    wait_until('smbd listens', lambda: ':445' in run(server, 'ss -ltn'), 60)
    run(server, 'cd /dev/shm; echo first >first; echo second >second', 'anna')
    smb('lcd /dev/shm; mkdir kept; mkdir gone; put first top; put first kept/plan; put first gone/plan; put first private')
    run(client, 'chmod 600 /mnt/tercet/projects/private', 'anna')
    snapshot = scheduled_snapshot(server, '/mnt/tercet/projects')
    version = '@GMT-%s.%s.%s-%s.%s.00' % re.fullmatch(r'(\d+)-(\d+)-(\d+)_(\d\d)(\d\d)', snapshot).groups()
    run(server, 'tercet snapshot create /mnt/tercet/projects manual')
    smb('lcd /dev/shm; put second top; deltree gone')
    run(client, 'cd /mnt/tercet/projects; test ! -e gone; echo second >kept/plan', 'anna')
    for path in 'top', 'kept', 'kept/plan':
        assert version in smb('allinfo ' + path), path
    assert content('top') == content('kept/plan') == 'second\n'
    assert 'gone' in smb('ls %s/*' % version) and 'plan' in smb('ls %s/gone/*' % version)
    smb('mkdir gone')  # as the page advises; Samba 4.17 needs this on a local filesystem too
    for path in 'top', 'kept/plan', 'gone/plan', 'private':
        assert content(version + '/' + path) == 'first\n', path
    assert 'ACCESS_DENIED' in smb('get %s/private -' % version, 'ben', 1)
    assert 'WRITE_PROTECTED' in smb('put /dev/shm/second %s/top' % version, status=1)


def main():
    need_fuse()
    assert list(COMMANDS) == ['Home directories', 'Databases', 'Database failover', 'VM images', 'Samba'], 'a recipe has no test'
    programs = {postgresql: [POSTGRESQL + 'initdb'], sqlite: ['sqlite3'], images: ['qemu-io', 'qemu-system-x86_64'],
                samba: ['smbd', 'smbclient'], homes: [], failover: []}
    with Lan(2) as lan:
        prepare(*lan.machines)
        for recipe, needed in programs.items():
            if not suite.selected(recipe):
                continue
            if all(shutil.which(name, path='/usr/sbin:/usr/bin') for name in needed):
                recipe(*lan.machines)
                print('ok:', recipe.__name__, flush=True)
            else:
                skip_part('%s needs %s: tools/install-deps --tests' % (recipe.__name__, ' and '.join(needed)))


main()
