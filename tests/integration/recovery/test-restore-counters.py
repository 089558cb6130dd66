#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests restoring metadata that is older than what the storage nodes have seen (PROTOCOL 1.10).

The state comes from a recovered metadata server that was behind, or from a dump that is loaded a second time. No inode number, version or
other identifier that was issued after that state may be issued again.
"""
import os
import shutil
from concurrent.futures import ProcessPoolExecutor

import suite
from cluster import Cluster, Mount, need_fuse, read, wait_until, write
from keys import add, key_file, listed, refused

suite.declare()

# Without backups the storage nodes hold no newer metadata, which a restore would use.
NO_BACKUPS = '[backup]\ninterval = 0\n'


def put(path: str, text: str, mode: str = 'w') -> int:
    with open(path, mode) as f:
        f.write(text)
        f.flush()
        os.fsync(f.fileno())
        return os.fstat(f.fileno()).st_ino


def leader(c: Cluster) -> dict:
    def said() -> dict:
        s = c.status()
        return next((m['status'] for m in s['members'] if m['answers'] and m['status']['id'] == s['leader']), {})
    return wait_until('a leader', said, 60)


def stores_follow(c: Cluster) -> None:
    wait_until("the stores have the leader's map", lambda: {s['map_epoch'] for s in leader(c)['stores']} == {leader(c)['map_epoch']}, 60)


def lost_life(c: Cluster, m: Mount, name: str) -> set[int]:
    """What the next state will not know: higher versions of an old file, new files, maps. Returns the new inodes."""
    for i in range(5):
        put(m.path + '/old', 'lost %d' % i, 'r+')
        m.umount()
        m.mount()
        add(c, '%s%d' % (name, i))
    return {put('%s/%s%d' % (m.path, name, i), 'secret' * 1000) for i in range(20)}


def goes_on(c: Cluster, given: set[int]) -> None:
    """With a new key, which the stores have to hear of."""
    m = c.mount('next', 'key=' + add(c, 'next')[0])
    put(m.path + '/old', 'newest', 'r+')
    for i in range(20):
        assert put('%s/new%d' % (m.path, i), '') not in given, 'an inode of the lost state'
        os.truncate('%s/new%d' % (m.path, i), 6000)
    m.umount()
    m.mount()
    assert read(m.path + '/old') == 'newest'
    assert all(read('%s/new%d' % (m.path, i)) == '\0' * 6000 for i in range(20))
    m.umount()
    stores_follow(c)


def snapshots_go_on(c: Cluster, top: str) -> None:
    put(top + '/cloned', 'c' * 10, 'r+')
    c.tercet('snapshot', 'create', top, 'after')
    c.tercet('clone', top + '/.snapshots/then/large', top + '/copy')
    other = c.mount('other')
    assert read(other.path + '/.snapshots/after/cloned')[:11] == 'c' * 10 + 'a'
    assert set(read(other.path + '/copy')) == set(read(other.path + '/clone')) == {'a'}
    other.umount()
    for name in 'then', 'after':
        os.rmdir(top + '/.snapshots/' + name)


@suite.case
def recovered() -> None:
    with Cluster(trash=False, extra_conf=NO_BACKUPS) as c:  # deleted files must reach the garbage collection
        m = c.start().mount()
        put(m.path + '/old', 'before')
        put(m.path + '/garbage', 'x' * (12 << 20))
        add(c, 'web1')
        put(m.path + '/removed', 'before')
        put(m.path + '/cloned', 'a' * (2 << 20))
        put(m.path + '/large', 'a' * (2 << 20))
        c.tercet('snapshot', 'create', m.path, 'then')
        put(m.path + '/large', 'b' * (2 << 20), 'r+')
        c.tercet('clone', m.path + '/cloned', m.path + '/clone')
        stays = c.mount('stays')
        assert read(stays.path + '/old') == 'before'
        wait_until('all members have it', lambda: len({x['status']['applied'] for x in c.status()['members']}) == 1)
        c.daemons['meta-3'].kill()
        os.unlink(m.path + '/removed')
        given = lost_life(c, m, 'lost')
        ended = key_file(c, 'ended', read(add(c, 'web1', verb='renew')[0]))
        m.umount()
        c.daemons['meta-1'].kill()
        c.daemons['meta-2'].kill()
        c.tercet('meta', 'recover', '--id=3', '--yes-i-lose-data')
        c.daemons['meta-3'].start()
        goes_on(c, given)
        assert read(add(c, 'web1', verb='renew')[0]) != read(ended)
        assert read(stays.path + '/old') == 'newest' and not os.path.exists(stays.path + '/lost0')
        assert read(stays.path + '/.snapshots/then/old') == 'before'
        put(stays.path + '/removed', 'from a backup')  # the stores had been told that it is gone
        snapshots_go_on(c, stays.path)
        c.accept_restore()
        chunks = leader(c)['stores'][0]['chunks']
        os.unlink(stays.path + '/garbage')
        wait_until('garbage is collected', lambda: leader(c)['stores'][0]['chunks'] <= chunks - 8, 60)
        stays.umount()


@suite.case
def restored_twice() -> None:
    with Cluster(metas=1, keys=True) as c:
        m = c.start().mount()
        put(m.path + '/old', 'before')
        m.umount()
        c.tercet('meta', 'dump', c.dir + '/dump')
        c.restore(c.dir + '/dump')
        given = lost_life(c, m.mount(), 'lost')
        m.umount()
        c.restore(c.dir + '/dump')
        goes_on(c, given)


def all_there(c: Cluster, m: Mount) -> None:
    m.mount()
    assert all(read('%s/f%d' % (m.path, i)) == str(i) * 5000 for i in range(40))
    m.umount()
    c.accept_restore()
    c.wait_healthy(60)
    assert [s['state'] for s in leader(c)['stores']] == ['up'] * 6


def wrong_and_back(c: Cluster, m: Mount) -> None:
    """The older dump is forced in while no node runs. Its map is then the newest, and must not count against the newer dump."""
    c.empty_members()
    for n in range(1, 7):
        c.daemons['storage-%d' % n].kill()
    refused(c, 'no storage node responds', 'meta', 'load', c.dir + '/dump')
    c.tercet('meta', 'load', c.dir + '/dump', '--placement=own', timeout=120)
    c.tercet('meta', 'dump', c.dir + '/wrong')
    c.empty_members()
    c.tercet('meta', 'load', c.dir + '/wrong', '--placement=own', timeout=120)  # one leap more than the nodes have seen
    for n in 1, 2, 3:
        c.daemons['storage-%d' % n].start()
    stores_follow(c)
    c.empty_members()
    for n in 4, 5, 6:
        c.daemons['storage-%d' % n].start()
    refused(c, 'from an earlier restore, which does not include node', 'meta', 'load', c.dir + '/newer')
    c.tercet('meta', 'load', c.dir + '/newer', '--placement=own', timeout=120)
    all_there(c, m)


@suite.case
def data_has_moved() -> None:
    """To storage nodes that the dump does not know."""
    with Cluster(metas=1, storages=6, cluster_conf='pg_count=256', extra_conf=NO_BACKUPS) as c:
        late = {n: c.daemons.pop(n) for n in ('storage-4', 'storage-5', 'storage-6')}
        whole = read(c.conf)
        write(c.conf, whole[:whole.index('[storage.4]')] + NO_BACKUPS)
        m = c.start().mount()
        for i in range(40):
            put('%s/f%d' % (m.path, i), str(i) * 5000)
        m.umount()
        for n in 1, 2, 3:  # A write needs only two replicas. The third catches up when its node restarts, or at the next comparison.
            c.daemons['storage-%d' % n].kill()
            c.daemons['storage-%d' % n].start()
        wait_until('every chunk has three replicas', lambda: [s['chunks'] for s in leader(c)['stores']] == [40] * 3, 120, 0.5)
        c.tercet('meta', 'dump', c.dir + '/dump')
        write(c.conf, whole)
        c.daemons.update(late)
        for name, d in late.items():
            d.start()
            wait_until('it takes its part', lambda n=name[-1]: c.tercet('node', 'add', n, timeout=200), 200, 0.5)
        wait_until('the old copies are gone', lambda: sum(s['chunks'] for s in leader(c)['stores']) == 3 * 40, 200, 0.5)
        c.tercet('meta', 'dump', c.dir + '/newer')
        c.empty_members()
        away = [c.daemons['storage-%d' % n] for n in range(2, 7)]
        for d in away:
            d.kill()
        refused(c, 'too few of them respond to locate the data; nothing was changed', 'meta', 'load', c.dir + '/dump')
        for d in away:
            d.start()
        wait_until('enough answer', lambda: c.tercet('meta', 'load', c.dir + '/dump', timeout=120), 120, 0.5)
        all_there(c, m)
        wrong_and_back(c, m)


@suite.case
def put_back() -> None:
    """A member's directory from a copy: status says so, and the cure of earlier releases still works."""
    with Cluster(metas=1, keys=True) as c:
        m = c.start().mount()
        put(m.path + '/old', 'before')
        m.umount()
        c.daemons['meta-1'].kill()
        shutil.copytree(c.data('meta-1'), c.dir + '/copy')
        c.daemons['meta-1'].start()
        given = lost_life(c, m.mount(), 'lost')
        m.umount()
        c.daemons['meta-1'].kill()
        shutil.rmtree(c.data('meta-1'))
        os.rename(c.dir + '/copy', c.data('meta-1'))
        c.daemons['meta-1'].start()
        wait_until('status says so', lambda: any('the metadata is out of date' in p['what'] for p in c.problems()), 60)
        c.tercet('meta', 'dump', c.dir + '/dump')
        c.restore(c.dir + '/dump')
        goes_on(c, given)
        assert [k['name'] for k in listed(c)['keys']] == ['next']


def main() -> None:
    need_fuse()
    parts = recovered, restored_twice, data_has_moved, put_back
    # With threads, a command that one part starts would briefly inherit the open files of another, and keep its mount busy.
    with ProcessPoolExecutor(len(parts)) as pool:
        for part, future in [(part, pool.submit(part)) for part in suite.chosen(*parts)]:
            future.result()
            print('ok:', part.__name__)


if __name__ == '__main__':
    main()
