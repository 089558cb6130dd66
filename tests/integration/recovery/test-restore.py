#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests cache coherence after a restore of the metadata.

One mount stays mounted through the restore, and two are mounted afterwards. All of them fill their caches, and each then makes changes that
the others must see. A gateway also keeps running, and must apply the restored settings of an S3 bucket.
"""
import os, sys
import suite
import s3_settings
from cluster import Cluster, need_fuse, wait_until

suite.declare('ram')


def write(path, text, mode='w'):
    with open(path, mode) as f:
        f.write(text)


def read(path):
    with open(path) as f:
        return f.read()


def look(top):
    """What a directory shows: names, types, modes, sizes, texts."""
    seen = {}
    for name in sorted(os.listdir(top)):
        s = os.stat(os.path.join(top, name))
        text = read(os.path.join(top, name)) if name.startswith('f') else ''
        seen[name] = (oct(s.st_mode), s.st_size if text else 0, text)
    return seen


def change(d):
    """The first change of each of them since the restore."""
    os.unlink(d + '/f-removed')
    assert not os.path.exists(d + '/f-removed')
    write(d + '/f-new', 'new')
    assert read(d + '/f-new') == 'new'
    write(d + '/f-grown', ' and more', 'a')
    assert read(d + '/f-grown') == 'f-grown and more'
    os.chmod(d + '/f-mode', 0o640)
    assert os.stat(d + '/f-mode').st_mode & 0o777 == 0o640
    write(d + '/tmp', 'saved anew')
    os.rename(d + '/tmp', d + '/f-saved')
    assert read(d + '/f-saved') == 'saved anew' and not os.path.exists(d + '/tmp')
    os.mkdir(d + '/made')
    assert os.listdir(d + '/made') == []


def main():
    need_fuse()
    with Cluster() as c:
        c.start()
        old = c.mount('old')
        for i in range(600):  # a log and terms far beyond those that the new group begins with
            os.mkdir('%s/d%d' % (old.path, i))
        for _ in range(4):
            c.tercet('meta', 'transfer')
        for d in ('by-old', 'by-one', 'by-two'):
            os.mkdir('%s/%s' % (old.path, d))
            for f in ('f-removed', 'f-grown', 'f-mode', 'f-saved'):
                write('%s/%s/%s' % (old.path, d, f), f)
        with open(old.path + '/by-two/f-saved') as last:
            os.fsync(last.fileno())  # a dump lacks names that are still written behind
        s3 = s3_settings.start_client(c)
        saved = s3_settings.configure(s3, 'site')
        dump = c.dir + '/dump'
        c.tercet('meta', 'dump', dump)
        s3_settings.change(s3, 'site')
        for d in ('by-old', 'by-one', 'by-two'):  # what the dump does not know
            os.chmod('%s/%s/f-mode' % (old.path, d), 0o600)
            write('%s/%s/f-lost' % (old.path, d), 'lost')
            look('%s/%s' % (old.path, d))
        c.restore(dump)
        mounts = {'by-one': c.mount('one'), 'by-two': c.mount('two'), 'by-old': old}
        c.wait_healthy(60)
        wait_until('the old mount goes on', lambda: 'f-lost' not in os.listdir(old.path + '/by-old'), 60, 0.2)
        wait_until('the gateway resumes', lambda: s3.request('GET', '/site', query={'policy': ''}).status == 200, 60, 0.2)
        s3_settings.check(s3, 'site', saved)
        for d, by in mounts.items():
            for m in mounts.values():
                assert 'f-lost' not in look('%s/%s' % (m.path, d)), (d, m.path)
            change('%s/%s' % (by.path, d))
            told = look('%s/%s' % (by.path, d))
            assert sorted(told) == ['f-grown', 'f-mode', 'f-new', 'f-saved', 'made'], told
            for m in mounts.values():
                assert look('%s/%s' % (m.path, d)) == told, (d, m.path, look('%s/%s' % (m.path, d)), told)
        for m in mounts.values():
            m.umount()
    print('ok: every mount sees every change after a restore')
    return 0


if __name__ == '__main__':
    sys.exit(main())
