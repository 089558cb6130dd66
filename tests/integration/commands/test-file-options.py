#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests that the commands for files and mounts obey or refuse each option, and that their failures have stable codes."""
import json, os, subprocess

import suite
from cluster import Cluster, need_fuse, need_root, program, read, wait_until, write

suite.declare()


def tercet(*args, status=0):
    r = subprocess.run([program('tercet'), *args], stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=120)
    assert r.returncode == status, r
    return r.stdout


def document(*args, status=0):
    return json.loads(tercet(*args, '--json', status=status))


@suite.case
def trash_ids(top):
    def listed(*options):
        return {entry['path']: entry['id'] for entry in document('trash', 'list', top, *options)['removed']}
    os.mkdir(top + '/below')
    for name in 'secret', 'thesis', 'below/photo':
        write(top + '/' + name, name)
        os.unlink(top + '/' + name)
    wait_until('three entries in the trash', lambda: len(listed()) == 3)
    ids = listed()
    secret = '--id=%d' % ids['secret']
    assert listed(secret) == {'secret': ids['secret']}
    assert not document('trash', 'list', top + '/thesis', secret)['removed']
    for refused in (['empty', top, '--id=0'], ['empty', top, '--to=yesterday'], ['keep', top, 'off', secret],
                    ['keep', top, 'off', '--since=1h']):
        tercet('trash', *refused, status=2)
    assert document('trash', 'empty', top + '/below', secret, status=1)['code'] == 'not_found'
    assert listed() == ids
    assert document('trash', 'empty', top, secret) == {'files': 1, 'bytes': 6}
    assert document('trash', 'empty', top, secret, status=1)['code'] == 'not_found'
    assert set(listed()) == {'thesis', 'below/photo'}
    tercet('trash', 'restore', top + '/thesis')
    assert read(top + '/thesis') == 'thesis'


@suite.case
def quota_limits(top):
    tercet('quota', 'set', top, '--bytes=1M', '--files=10')
    tercet('quota', 'remove', top, '--files=0', status=2)
    tercet('quota', 'list', top, '--bytes=2M')
    assert [(q['hard_bytes'], q['hard_files']) for q in document('quota', 'list', top)] == [(1 << 20, 10)]


@suite.case
def synonyms(top):
    assert document('trash', 'retention', top, '2d') == document('trash', 'keep', top) == {'keep_seconds': 2 * 86400}
    tercet('quota', 'set', top, '--files=10')
    tercet('quota', 'delete', top)
    assert document('quota', 'list', top) == []
    tercet('snapshot', 'create', top, 'empty')
    write(top + '/new', 'new')
    tercet('snapshot', 'rollback', top, 'empty')
    assert not os.listdir(top)


@suite.case
def failure_codes(top):
    write(top + '/file', 'old')
    os.unlink(top + '/file')
    write(top + '/file', 'new')
    os.mkdir(top + '/large')
    write(top + '/large/data', 'x' * 5000)
    tercet('snapshot', 'create', top, 'taken')
    os.unlink(top + '/large/data')
    tercet('quota', 'set', top, '--bytes=1000')
    for code, *args in (('exists', 'snapshot', 'create', top, 'taken'), ('not_found', 'snapshot', 'remove', top, 'absent'),
                        ('not_found', 'snapshot', 'restore', top, 'absent'), ('not_found', 'snapshot', 'diff', top, 'taken', 'absent'),
                        ('quota_exceeded', 'snapshot', 'restore', top, 'taken'),
                        ('quota_exceeded', 'snapshot', 'restore', top, 'taken', '--dry-run'),
                        ('exists', 'trash', 'restore', top + '/file'), ('not_found', 'trash', 'restore', top + '/absent'),
                        ('not_found', 'versions', top + '/absent'), ('exists', 'clone', top + '/file', top + '/large'),
                        ('quota_exceeded', 'clone', top + '/.snapshots/taken/large', top + '/copy'),
                        ('not_found', 'quota', 'remove', top + '/large'), ('not_tercet', 'trash', 'list', os.path.dirname(__file__)),
                        ('not_tercet', 'umount', top), ('not_tercet', 'mount', '--upgrade', top)):
        doc = document(*args, status=1)
        assert doc['code'] == code and doc['message'], (args, doc)


@suite.case
def upgrade_dry_run(m):
    daemon = m.served_by()
    assert 'would be replaced' in tercet('mount', '--upgrade', '--dry-run', m.path)
    tercet('mount', '--upgrade', '-o', 'ro', m.path, status=2)
    assert m.served_by() == daemon
    tercet('mount', '--upgrade', m.path)
    assert m.served_by() != daemon


@suite.case
def fstab_entry(c):
    """Only the source of the entry changes, whatever lines surround it."""
    server, point = c.status()['members'][0]['endpoint'].removeprefix('tcp://'), c.dir + '/point'
    lines = '\n#old:/ {0} tercet ro 0 0\n  # {0}\n\n{1}:/ {0} tercet key={2} 0 0\nnone /other tmpfs defaults 0 0\n'
    write(c.dir + '/fstab', lines.format(point, 'old', c.key))
    shown = subprocess.check_output(['unshare', '-m', 'sh', '-c', 'mount --bind "$0"/fstab /etc/fstab && exec "$@"', c.dir,
                                     program('tercet'), 'mount', '--dry-run', '-o', 'key=' + c.key, server, point], text=True)
    assert lines.format(point, server, c.key) in shown and shown.count('/other') == 1, shown


def main():
    need_fuse()
    need_root('taking snapshots and setting quotas')
    with Cluster(metas=1, storages=3) as c:
        os.environ['TERCET_CONFIG'] = c.conf
        m = c.start().mount(options='names=sync')
        c.mount('asynchronous', 'names=async')
        for case in suite.chosen(trash_ids, quota_limits, synonyms, failure_codes):
            top = m.path + '/' + case.__name__
            os.mkdir(top)
            case(top)
        upgrade_dry_run(m)
        fstab_entry(c)


if __name__ == '__main__':
    main()
