#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests changing the cluster key of a running cluster, as docs/guide/security.md and tercet(1) describe it.

The key is replaced at once after a theft, rotated gradually, recreated after all copies are lost, and introduced into a plaintext cluster.
Daemons check their key file only every 10 s, so the test mostly waits, and each part runs in its own process with its own cluster.
"""
import os, re
from concurrent.futures import ProcessPoolExecutor

import suite
from cluster import Cluster, Writer, need_fuse, read, wait_until, write
from keys import add, key_file, listed, no_mount, refused

suite.declare('heavy ram')

WRONG = 'another cluster, or the cluster\'s secret was replaced'


def taken_up(daemons, change):
    """Do @change, and wait until each has the file."""
    def count(d):
        return read(d.log).count('reloaded the key file')
    before = [count(d) for d in daemons]
    change()
    wait_until('the key file is taken up', lambda: all(count(d) > n for d, n in zip(daemons, before)), 60, 0.2)


def put_secret(c, lines):
    taken_up(c.daemons.values(), lambda: os.rename(key_file(c, 'next', ''.join(lines)), c.key))


def at_work(c):
    m = c.start().mount('web1', 'key=' + add(c, 'web1')[0])
    w = Writer(m.path, 0.1)
    w.start()
    w.goes_on()
    return m, w, key_file(c, 'stolen', read(c.key)), key_file(c, 'old', read(c.dir + '/web1.key'))


def shut_out(c, m, w, stolen, old):
    """The files of before open nothing. The mount has gone on without an error."""
    refused(c, WRONG, '--key=' + stolen, 'key', 'list')
    no_mount(c, WRONG, 'key=' + old)
    w.goes_on()
    w.end()
    c.wait_healthy()
    m.umount()


@suite.case
def after_a_theft(lost=False):
    with Cluster() as c:
        m, w, stolen, old = at_work(c)
        if lost:
            os.unlink(c.key)
        taken_up(c.daemons.values(), lambda: c.tercet('key', 'new', *([] if lost else ['--replace'])))
        wait_until('the group decides again', lambda: c.tercet('key', 'plaintext', 'never'), 120, 0.2)  # which changes nothing
        taken_up([m], lambda: add(c, 'web1', verb='renew'))
        shut_out(c, m, w, stolen, old)


@suite.case
def all_copies_lost():
    after_a_theft(lost=True)


@suite.case
def without_haste():
    with Cluster() as c:
        m, w, stolen, old = at_work(c)
        taken_up(c.daemons.values(), lambda: c.tercet('key', 'new', '--beside'))
        w.goes_on()
        first, second = (line for line in read(c.key).splitlines(True) if line.startswith('tercet-server'))
        os.rename(key_file(c, 'next', second + first), c.key)
        taken_up([m], lambda: add(c, 'web1', verb='renew'))  # at once, before the leader would have looked at its file
        assert read(c.dir + '/web1.key').split()[-2] == second.split()[1]
        c.tercet('--key=' + stolen, 'key', 'list')  # no thief is shut out so far
        w.goes_on()
        wait_until('the mount uses the new secret', lambda: 'older one' not in c.tercet('key', 'list').stdout)
        put_secret(c, [second])
        shut_out(c, m, w, stolen, old)


@suite.case
def retired_too_early():
    """The old secret is deleted by hand while a mount still uses it."""
    with Cluster(metas=1) as c:
        m = c.start().mount('web1', 'key=' + add(c, 'web1')[0])
        write(m.path + '/f', 'before')
        taken_up(c.daemons.values(), lambda: c.tercet('key', 'new', '--replace'))
        wait_until('a warning', lambda: any(p['severity'] == 'warning' and 'locked out' in p['what'] for p in c.problems()))
        taken_up([m], lambda: add(c, 'web1', verb='renew'))
        write(m.path + '/f', 'afterwards')
        assert not any('retired' in p['what'] for p in c.problems()), c.problems()
        m.umount()


@suite.case
def open_to_everybody():
    with Cluster(metas=1, keys=False) as c:
        afar = c.dir + '/afar.conf'  # it is refused before anybody is spoken to
        write(afar, read(c.conf) + '[storage.4]\nendpoint=tcp://192.0.2.1:7201\ndata=/nowhere\n')
        refused(c, 'Create a key with `tercet key new`, or add --plaintext', '--config=' + afar, 'format')
        c.format_options += ('--plaintext',)
        c.daemons['storage-2'].args.append('--key=none')
        m = c.start().mount('old', 'key=none')
        write(m.path + '/f', 'before')
        assert any(p['severity'] == 'info' and 'authentication is disabled' in str(p) for p in c.problems()), c.problems()
        no_mount(c, 'has no key; copy the cluster key to it, or use key=none to connect in plaintext',
                 'key=' + key_file(c, 'early', 'tercet-client 7.1 1 %sE\n' % (42 * 'A')))
        taken_up([d for d in c.daemons.values() if d.name != 'storage-2'], lambda: c.tercet('key', 'new'))
        wait_until('one server without', lambda: listed(c)['plain_servers'] == 'storage node 2 (it has no key file)', 60, 0.2)
        write(m.path + '/f', 'meanwhile')
        without = r'onnected without a key: storage node 2 \(it has no key file\), (mount )?\S+/old\.'
        assert re.search(r'Plaintext: everywhere\. C' + without, c.tercet('key', 'list').stdout)
        r = c.tercet('key', 'plaintext', 'never', check=False)
        assert r.returncode == 1 and re.search('refused: .*' + without + ' Use --force to disconnect them', r.stdout), r.stdout
        assert c.tercet('key', 'plaintext', 'never', '--force').stdout == 'Plaintext: never.\n'
        no_mount(c, 'this cluster requires a key', 'key=none')
        new = c.mount('new', 'key=' + add(c, 'web1')[0])
        assert read(new.path + '/f') == 'meanwhile'
        assert c.tercet('key', 'plaintext', 'everywhere').stdout == 'Plaintext: everywhere.\n'  # which takes it back
        write(m.path + '/f', 'afterwards')
        assert read(new.path + '/f') == 'afterwards'
        new.umount()
        m.umount()


@suite.case
def restored():
    """A group that is loaded from a dump gives out no file again that was made since."""
    with Cluster(metas=1) as c:
        c.start()
        add(c, 'web1')
        c.tercet('meta', 'dump', c.dir + '/dump')
        lost = key_file(c, 'lost', read(add(c, 'web1', verb='renew')[0]))
        since = {read(add(c, 'since%d' % i)[0]).split()[-1] for i in range(30)}
        c.restore(c.dir + '/dump')
        assert not since & {read(add(c, 'after%d' % i)[0]).split()[-1] for i in range(5)}
        refused(c, "the file for key web1 is newer than the cluster's key list", '--key=' + lost, 'names')
        new = add(c, 'web1', verb='renew')[0]
        c.tercet('key', 'renew', 'web1', '--finish')
        c.tercet('--key=' + new, 'names')
        refused(c, 'key web1 was renewed, and this is the old file', '--key=' + lost, 'names')


def main():
    need_fuse()
    parts = after_a_theft, all_copies_lost, without_haste, retired_too_early, open_to_everybody, restored
    # With threads, a command that one part starts would briefly inherit the open files of another, and keep its mount busy.
    with ProcessPoolExecutor(len(parts)) as pool:
        for part, future in [(part, pool.submit(part)) for part in suite.chosen(*parts)]:
            future.result()
            print('ok:', part.__name__, flush=True)


if __name__ == '__main__':
    main()
