#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests that no restore in place exposes a file whose directories have been opened to further users since it was saved."""
import json
import os
import signal
import stat
import subprocess

import suite
from callers import tercet, tercet_as
from cluster import Cluster, need_fuse, need_root, program, read, write
from gateway import Gateway

suite.declare('ram')

GUEST = {'user': 2000, 'group': 2000, 'extra_groups': []}
# Each keeps the guest out of a/b while a secret is saved there, and lets the guest in afterwards.
OPENINGS = {
    'mode': ('chmod 700 a/b', 'chmod 755 a/b'),
    'ancestor': ('chmod 700 a', 'chmod 755 a'),
    'group': ('chmod 750 a', 'chgrp 2000 a'),
    'owner': ('chmod 700 a', 'chown 2000 a'),
    'acl': ('chmod 750 a', 'setfacl -m u:2000:rx a'),
    'move': ('mv a was; mkdir -m700 p; mv was p/a; ln -s p/a a', 'rm a; mv p/a a'),
    'rollback': ('mkdir .snapshots/open; chmod 700 a', '"$TERCET" snapshot restore . open'),
}


def guest_reads(path):
    return subprocess.run(['cat', path], **GUEST, capture_output=True, check=False).returncode == 0


def mode(path):
    return stat.S_IMODE(os.stat(path).st_mode)


def refused(*arguments):
    said = tercet(*arguments, status=1)
    assert 'more private' in said, said
    return said


class Site:
    def __init__(self, c):
        os.chmod(c.dir, 0o755)
        self.cluster, self.files = c, Gateway(c)
        self.files.start_healthy()
        self.mount = c.mount()
        self.root = self.mount.path

    def run(self, name, script):
        """Runs @script in the directory @name, which it returns."""
        os.makedirs(d := f'{self.root}/{name}', exist_ok=True)
        subprocess.run(['sh', '-ec', 'umask 022; ' + script], cwd=d, check=True, stdout=subprocess.DEVNULL,
                       env=os.environ | {'TERCET': program('tercet')})
        return d

    def post(self, path):
        status, _, body = self.files.request('POST', '/files' + path.removeprefix(self.root))
        return status, json.loads(body or '{}')


def from_the_trash(s):
    for name, (close, reopen) in OPENINGS.items():
        d = s.run('trash-' + name, f'mkdir -p a/b; {close}; echo secret >a/b/f; rm a/b/f; {reopen}')
        for arguments in ('trash', 'restore', d + '/a/b/f'), ('trash', 'restore', d + '/a'), ('versions', d + '/a/b/f', '--restore=now'):
            refused(*arguments)
        status, body = s.post(d + '/a/b/f?restore')
        assert (status, body['error']) == (409, 'was_private') and not os.listdir(d + '/a/b'), (name, body)
        path = d + ('/a/b/f' if name == 'mode' else '/a')
        tercet('trash', 'restore', path, '--to=' + path)
        assert guest_reads(d + '/a/b/f'), name

    d = s.run('truncated', 'mkdir -m700 a; echo secret >a/f; sync a/f; exec 3>a/f; chmod 755 a; echo public >&3; exec 3>&-; sync a/f')
    item, = json.loads(tercet('trash', 'list', '--json', d))['removed']
    os.rename(d + '/a/f', d + '/a/g')
    refused('trash', 'restore', d + '/a/f', f'--id={item["id"]}')

    for name, change in {'closed-again': 'chmod 755 a; chmod 750 a', 'narrowed': 'chmod 700 a', 'renamed': 'mv a/b a/c; mv a/c a/b',
                         'other-guard': 'chmod 755 a; chmod 750 a/b', 'writable': 'chmod g+w a', 'revoked': 'setfacl -b a'}.items():
        d = s.run('trash-' + name, f'mkdir -p a/b; chmod 750 a; setfacl -m u:1000:rx a; echo secret >a/b/f; rm a/b/f; {change}')
        tercet('trash', 'restore', d + '/a/b/f')
        assert mode(d + '/a/b/f') == 0o644, name
    print('ok: a deleted file returns to its path only if that is as private as it was')


def in_deleted_trees(s):
    script = ('mkdir -p a/b; chmod 700 a; echo older >a/b/f; chmod 600 a/b/f; rm a/b/f; echo secret >a/b/f; echo own >a/b/key; '
              'chmod 600 a/b/key; rm a/b/f a/b/key; chmod 755 a; echo public >a/b/g; rm -r a')
    d = s.run('tree', script)
    assert d + '/a/b/f: not restored' in refused('trash', 'restore', d + '/a')
    assert sorted(os.listdir(d + '/a/b')) == ['g', 'key']
    os.chmod(d + '/a', 0o700)
    tercet('trash', 'restore', d + '/a')
    assert read(d + '/a/b/f') == 'secret\n'

    d = s.run('tree-by-gateway', script)
    status, body = s.post(d + '/a?restore')
    assert (status, body['error']) == (409, 'partly_private') and sorted(os.listdir(d + '/a/b')) == ['g', 'key'], body

    d = s.run('tree-elsewhere', script)
    tercet('trash', 'restore', d + '/a', f'--to={d}/new')
    assert read(d + '/new/b/f') == 'secret\n'

    d = s.run('tree-refused', 'mkdir -m700 a; mkdir small; echo secret >a/f; rm a/f; chmod 755 a; seq 9999 >a/g; sync a/g; rm -r a')
    tercet('quota', 'set', d + '/small', '--bytes=4K')
    tercet('trash', 'restore', d + '/a', f'--to={d}/small/a', status=1)
    refused('trash', 'restore', d + '/a')
    assert os.listdir(d + '/a') == ['g']

    d = s.run('database', 'mkdir -p p/a; chmod 700 p; cd p/a; echo >other; umask 077; echo >db; echo >db-wal; rm db-wal other db; '
                          'cd ..; rmdir a; chmod 755 .')
    tercet('trash', 'restore', d + '/p/a', f'--to={d}/new')
    assert sorted(os.listdir(d + '/new')) == ['db', 'db-wal', 'other']

    d = s.run('log', 'mkdir -m700 a; cd a; echo >db; chmod 600 db; echo >db-wal; rm db db-wal; chmod 755 .; echo >other; rm -r ../a')
    refused('trash', 'restore', d + '/a')
    assert os.listdir(d + '/a') == ['other']
    tercet('trash', 'restore', d + '/a', f'--to={d}/a')
    assert sorted(os.listdir(d + '/a')) == ['db', 'db-wal', 'other']

    d = s.run('earlier-log', 'mkdir -m700 a; cd a; echo >db; chmod 600 db; echo >db-wal; rm db-wal db; chmod 755 .; rmdir ../a')
    tercet('trash', 'restore', d + '/a')
    assert mode(d + '/a/db') == mode(d + '/a/db-wal') == 0o600

    d = s.run('whole', 'mkdir -p a/b; chmod 700 a; echo secret >a/b/f')
    assert s.files.ask('DELETE', '/files/whole/a/b?recursive') == 204
    os.chmod(d + '/a', 0o755)
    for path in '/a/b', '/a':
        refused('trash', 'restore', d + path)
    os.mkdir(d + '/a/b', 0o755)
    for path in '/a/b/f', '/a/b', '/a':
        refused('trash', 'restore', d + path)
    assert not os.listdir(d + '/a/b')
    tercet('trash', 'restore', d + '/a/b', f'--to={d}/a/b')
    assert os.listdir(d + '/a/b') == ['f']
    print('ok: a tree returns without what was deleted while it was private')


def among_many(s):
    """The restore takes several steps, and still knows which names it has left in the trash."""
    d = s.run('many', 'mkdir a; cd a; for f in public db-journal; do echo >$f; rm $f; done; chmod 700 .; '
                      'echo >db; rm db; for i in $(seq 600); do echo >$i; rm $i; done; chmod 755 .; rm -r ../a')
    assert s.post(d + '/a?restore')[0] == 409 and os.listdir(d + '/a') == ['public']
    refused('trash', 'restore', d + '/a')
    assert os.listdir(d + '/a') == ['public']
    print('ok: a journal stays in the trash with its private database, and older public files return')


def by_another_client(s):
    """The deletions are asynchronous, and another client opens a directory above them as soon as they have returned."""
    other = s.cluster.mount('other').path
    for n, reopen in enumerate([lambda d: os.chmod(d + '/p', 0o755), lambda d: os.rename(d + '/p/a', d + '/a')] * 4):
        d = s.run(f'race-{n}', 'mkdir -m700 p; mkdir p/a')
        os.stat(f'{other}/race-{n}/p/a')
        os.makedirs(d + '/p/a/b/c')
        for act in lambda path: write(path, 'secret'), os.unlink:
            for i in range(20):
                act(f'{d}/p/a/b/c/{i}')
        reopen(f'{other}/race-{n}')
        assert refused('trash', 'restore', d).count('more private') == 20, n

    d = s.run('paused', 'mkdir -m700 p; mkdir p/a')
    os.makedirs(d + '/p/a/b/c')
    for act in lambda path: write(path, 'secret'), os.unlink:
        for i in range(20):
            act(f'{d}/p/a/b/c/{i}')
    s.mount.signal(signal.SIGSTOP)
    try:    # The listing revokes the delegation, so that the deletions have to be sent again.
        subprocess.run(['sh', '-ec', 'chmod 755 p; mv p/a a; ls a/b/c'], cwd=other + '/paused', check=True, stdout=subprocess.DEVNULL)
    finally:
        s.mount.signal(signal.SIGCONT)
    assert not os.listdir(d + '/a/b/c')
    subprocess.run(['sync', d + '/a/b/c'], check=True)
    refused('trash', 'restore', d)
    assert not os.listdir(d + '/a/b/c')
    print('ok: a deletion on one client precedes the opening of its directory on another')


def from_snapshots(s):
    for name, (close, reopen) in OPENINGS.items():
        d = s.run('saved-' + name, f'mkdir -p a/b; {close}; echo secret | tee a/b/f >a/b/g; mkdir a/b/.snapshots/s; '
                                   f'rm a/b/f; echo public >a/b/g; {reopen}')
        assert 'more private' in tercet('versions', d + '/a/b/f', '--restore=s'), name
        assert s.post(d + '/a/b/g?version=s')[1] == {'permissions_reduced': True}, name
        for path in d + '/a/b/f', d + '/a/b/g':
            assert read(path) == 'secret\n' and not guest_reads(path), name
            os.unlink(path)
        for options in ['--dry-run'], [], []:
            said = tercet('snapshot', 'restore', d + '/a/b', 's', *options, status=0 if name == 'mode' else 1)
            assert name == 'mode' or 'a directory above it' in said, said
        assert mode(d + '/a/b/f') == 0o644 and not guest_reads(d + '/a/b/f'), name
        os.chmod(d + '/a/b', mode(d + '/a/b/.snapshots/s'))
        tercet('snapshot', 'restore', d + '/a/b', 's', status=0)

    d = s.run('attributes', 'mkdir -p a/b; chmod 700 a; echo secret >a/b/f; chown 1000 a/b; chmod 750 a/b; mkdir a/b/.snapshots/s; '
                            'rm a/b/f; chmod 755 a; chown 1001 a/b; setfacl -m u:2000:rx a/b')
    assert 'the owner 1000 and the mode 0750' in refused('snapshot', 'restore', d + '/a/b', 's')
    assert (os.stat(d + '/a/b').st_uid, mode(d + '/a/b'), os.listxattr(d + '/a/b')) == (0, 0o700, [])

    d = s.run('unchanged', 'mkdir -p a/b; chmod 750 a; echo secret >a/b/f; mkdir .snapshots/s; rm a/b/f; chmod 700 a')
    assert 'more private' not in tercet('versions', d + '/a/b/f', '--restore=s') and mode(d + '/a/b/f') == 0o644
    print('ok: a file from a snapshot is closed to other users if its path has been opened')


def by_a_user(s):
    """The owner of the tree cannot change, or cannot look into, one of its directories."""
    for name, setup in {'foreign': 'chown 1001:1000 a; chmod 770 a', 'setgid': 'chown 1000:3000 a; chmod 2770 a'}.items():
        d = s.run('user-' + name, f'mkdir a; echo secret >a/f; chown -R 1000:1000 .; {setup}; mkdir .snapshots/s; rm a/f; chmod o+rx a')
        before = mode(d + '/a')
        for options in ['--dry-run'], []:
            result = tercet_as(1000, 'snapshot', 'restore', d, 's', *options, capture_output=True)
            assert result.returncode == 1 and 'a: is more open' in result.stderr, result
        assert not os.listdir(d + '/a') and mode(d + '/a') == before, name

    d = s.run('user-colleague', 'mkdir -p p/a/b; chmod 700 p; echo >p/a/g; echo secret >p/a/b/f; chown -R 1000:1000 p; '
                                'chown -R 1001 p/a/b; rm p/a/b/f; chmod 755 p; rm -r p/a')
    assert tercet_as(1000, 'trash', 'restore', d + '/p/a', capture_output=True).returncode == 1 and not os.listdir(d + '/p/a/b')

    d = s.run('user-locked', 'mkdir -p a/b/c; chmod 700 a; echo secret >a/b/c/f; chown -R 1000:1000 .; mkdir a/b/.snapshots/s; '
                             'rm a/b/c/f; chmod 0 a/b/c; chmod 755 a')
    assert tercet_as(1000, 'snapshot', 'restore', d + '/a/b', 's', capture_output=True).returncode == 1
    assert read(d + '/a/b/c/f') == 'secret\n' and not guest_reads(d + '/a/b/c/f')
    print('ok: a user is told what could not be restored privately')


def main():
    need_fuse()
    need_root('acting as other users')
    with Cluster(1, 3, cluster_conf='pg_count=16') as c:
        c.start()
        site = Site(c)
        for step in suite.chosen(from_the_trash, in_deleted_trees, among_many, by_another_client, from_snapshots, by_a_user):
            step(site)


if __name__ == '__main__':
    main()
