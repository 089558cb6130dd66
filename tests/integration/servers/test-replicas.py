#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests changing the replication factor of a running cluster.

    test-replicas.py [online [PGS MIB]]   1 -> 3 -> 5 -> 3 under a verifying writer while servers die, and a restore of a dump from N=1
    test-replicas.py third                with daemons, a client and a dump of release 0.2.0
    test-replicas.py narrowed             a snapshot without a node that was writing, with a node and a client of release 0.2.0
    test-replicas.py corrupt              a drain and 3 -> 1 while one node is silently corrupt
    test-replicas.py hosts                from `init --copies=1` through `join` to `rebuild` and `recover`

The first form prints the longest stall of each step, but does not judge it.
"""
import contextlib
import glob
import json
import os
import subprocess
import sys

import suite
from cluster import BUILD, Cluster, Mount, need_fuse, read_tree, wait_until, write_tree
from drill import MOUNT, Drill, drop_log
from released import THIRD, format_with, need_release, with_programs_of

suite.declare('ram', runs={'': '', 'corrupt': '', 'hosts': 'heavy', 'narrowed': 'heavy', 'third': 'heavy'})

SINGLE = 'n=1\nw=1\nr=1\npg_count=%d'
FILES = {'file%d' % i: str(i) * 3000 * i for i in range(20)}

# Overwrites and syncs a range through one mount, and compares it and another range through the other. For each line of input, it compares
# the whole file and prints the duration of the longest round since the previous line.
VERIFIER = '''
import os, random, select, sys, time
fds = [os.open(top + '/verified', os.O_RDWR | os.O_CREAT) for top in sys.argv[1:]]
model, longest = bytearray(os.urandom(8 << 20)), 0
assert os.write(fds[0], model) == len(model)
while True:
    began, data = time.monotonic(), os.urandom(random.choice([100, 4096, 150000]))
    at, elsewhere = (random.randrange(len(model) - len(data)) for _ in range(2))
    random.shuffle(fds)
    assert os.pwrite(fds[0], data, at) == len(data)
    os.fsync(fds[0])
    model[at:at + len(data)] = data
    for offset in at, elsewhere:
        assert os.pread(fds[1], len(data), offset) == model[offset:offset + len(data)]
    longest = max(longest, time.monotonic() - began)
    if select.select([0], [], [], 0.03)[0]:
        assert os.pread(fds[1], len(model) + 1, 0) == model
        if not os.read(0, 1):
            break
        print(longest, flush=True)
        longest = 0
'''


def replicas(c, *args, status=0):
    done = c.tercet('replicas', '--json', *args, check=False, timeout=400)
    assert done.returncode == status, done.stdout
    return json.JSONDecoder().raw_decode(done.stdout[done.stdout.index('{'):])[0]


def refusals(c, n):
    return {refusal['reason'] for refusal in replicas(c, str(n), status=1)['plan']['refusals']}


def await_possible(c, n):
    wait_until('the change is possible', lambda: c.tercet('replicas', str(n), '--dry-run', check=False).returncode == 0, 120)


def await_factor(c, n):
    state = replicas(c, '--wait')
    assert (state['n'], state['w'], state['r'], state['changing']) == (n, n // 2 + 1, n // 2 + 1, False), state
    assert sum(node['pgs'] for node in c.status_of(c.leader())['stores']) == n * state['pgs']


def check_command_line(c):
    for args in (['0'], ['8'], ['x'], ['3', '5'], ['--dry-run'], ['3', '--write=1'], ['3', '--write=2', '--read=1'], ['3', '--read=0'],
                 ['3', '--write=4294967298'], ['3', '--dry-run', '--wait']):
        assert replicas(c, *args, status=2)['error'] == 'usage'
    await_possible(c, 5)
    assert refusals(c, 7) == {'zones'}
    assert any('keep three replicas with `tercet replicas 3`' in problem['cure'] for problem in c.problems())
    assert 'tercet join HOST --metadata' in c.tercet('replicas', '5', '--dry-run').stdout
    wait_until('the data is counted', lambda: replicas(c, '3', '--dry-run')['plan']['copy_bytes'] >= 2 * (8 << 20))
    assert replicas(c)['n'] == 1


def online(pgs=128, mib=1):
    with Cluster(storages=5, cluster_conf=SINGLE % int(pgs)) as c:
        c.start()
        tops = [c.mount(name).path for name in 'ab']
        os.chmod(c.dir, 0o755)
        os.chmod(tops[0], 0o777)
        write_tree(tops[0] + '/tree', FILES)
        subprocess.run(['dd', 'if=/dev/urandom', 'of=%s/bulk' % tops[0], 'bs=1M', 'count=%s' % mib, 'conv=fsync', 'status=none'],
                       check=True)
        verifier = subprocess.Popen(['/usr/bin/python3', '-ISc', VERIFIER, *tops], stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0,
                                    user=65534 if os.getuid() == 0 else None)

        def verify(step):
            verifier.stdin.write(b'\n')
            print('%s: longest stall %.2f s' % (step, float(verifier.stdout.readline())), flush=True)

        def change_and_kill(node, *args):
            victims = [c.daemons[node], c.daemons[c.leader()]]
            assert replicas(c, *args)['n'] == int(args[0])
            for victim in victims:
                victim.kill()
            return victims

        verify('before')
        check_command_line(c)
        c.tercet('meta', 'dump', c.dir + '/dump')

        for victim in change_and_kill('storage-2', '3'):  # It has the only replica of some data, so it has to return.
            victim.start()
        await_factor(c, 3)
        verify('1 -> 3')

        await_possible(c, 5)
        victims = change_and_kill('storage-3', '5')
        wait_until('the node is down', lambda: any(node['state'] == 'down' for node in c.status_of(c.leader())['stores']))
        verify('3 -> 5, servers down')
        state = replicas(c)
        assert not state['changing'] or 'is down' in state['obstacle'], state
        for victim in victims:
            victim.start()
        await_factor(c, 5)
        verify('3 -> 5')

        assert '--yes' in replicas(c, '3', status=1)['message']
        victims = change_and_kill('storage-4', '3', '--yes')
        await_factor(c, 3)
        verify('5 -> 3')
        for victim in victims:
            victim.start()

        await_possible(c, 5)
        replicas(c, '5')
        assert 'STALE_EPOCH' not in c.tercet('explain', '--json', tops[0] + '/verified').stdout
        replicas(c, '3', '--yes')
        await_factor(c, 3)
        verify('3 -> 5, reversed')
        verifier.stdin.close()
        assert verifier.wait(60) == 0
        assert 'set the replication factor to 5' in c.tercet('events').stdout

        c.kill_all()
        c.start(format=False)  # The configuration still says n=1.
        await_factor(c, 3)
        c.wait_healthy()
        c.restore(c.dir + '/dump')
        await_factor(c, 3)
        c.daemons['storage-1'].kill()
        assert read_tree(c.mount('restored').path + '/tree') == FILES


def third():
    old = need_release(THIRD)
    with Cluster(metas=1, cluster_conf=SINGLE % 32) as c:
        def restart(name, build):
            c.daemons[name].stop()
            with_programs_of(c.daemons[name], build)
            c.daemons[name].start()

        for daemon in c.daemons.values():
            with_programs_of(daemon, old)
        c.start(format=False)
        format_with(c, old)
        client = Mount(c, c.dir + '/old')
        c.mounts.append(client)
        with_programs_of(client, old)
        write_tree(client.mount().path, FILES)
        client.umount()  # A restore would save a copy of each file that still had a write lease.
        c.tercet('meta', 'dump', c.dir + '/dump')
        client.mount()
        assert 'older version' in replicas(c, '3', status=1)['message']
        restart('meta-1', BUILD)
        wait_until('both refusals', lambda: refusals(c, 3) == {'version', 'clients'})
        client.umount()
        for name in 'storage-1', 'storage-2', 'storage-3':
            restart(name, BUILD)
        await_possible(c, 3)
        wait_until('every node has data', lambda: all(node['pgs'] for node in c.status_of('meta-1')['stores']))
        assert c.status_of('meta-1')['level'] == 20

        c.daemons['storage-3'].stop()  # Its groups cannot be converted, so the change stays in progress.
        assert replicas(c, '2')['changing']
        with_programs_of(c.daemons['storage-3'], old)
        c.daemons['storage-3'].start()
        client.start()
        wait_until('both rejections', lambda: c.daemons['storage-3'].said('unusable cluster map') and client.said('invalid cluster map'))
        wait_until('status names both', lambda: sum('runs an older version' in problem['what'] and 'replication' in problem['what']
                                                    for problem in c.problems()) == 2)
        restart('meta-1', BUILD)
        restart('storage-3', BUILD)
        assert replicas(c, '--wait')['n'] == 2
        wait_until('the mount', client.is_mounted)
        assert read_tree(client.path) == FILES
        client.umount()
        await_possible(c, 3)
        replicas(c, '3', '--wait')

        c.restore(c.dir + '/dump')
        await_factor(c, 3)
        c.daemons['storage-1'].kill()
        write_tree(client.mount().path, {'new': 'text'})
        assert read_tree(client.path) == FILES | {'new': 'text'}


def narrowed():
    old = need_release(THIRD)
    with Cluster(metas=1, cluster_conf='pg_count=32') as c:
        nodes = [c.daemons['storage-%d' % i] for i in (1, 2, 3)]

        def old_client(name):
            c.mounts.append(Mount(c, os.path.join(c.dir, name)))
            with_programs_of(c.mounts[-1], old)
            return c.mounts[-1].mount()

        def chunks_on_node_3():
            return next(node['chunks'] for node in c.status_of('meta-1')['stores'] if node['node'] == 3)

        def snapshot():
            return c.tercet('snapshot', 'create', reader.path, 's', check=False, timeout=120).returncode == 0

        with_programs_of(nodes[2], old)
        c.start()
        writer, reader = c.mount(), old_client('old')
        files = {'synced': 'text', 'hole': '\0' * 100}
        write_tree(writer.path, {'synced': 'text'})
        wait_until('node 3 has the synced file', lambda: chunks_on_node_3() == 1, 120)
        fd = os.open(writer.path + '/hole', os.O_WRONLY | os.O_CREAT)
        os.ftruncate(fd, 100)
        os.fsync(fd)
        for node in nodes[:2]:
            node.kill()
        os.write(fd, b'lost')
        wait_until('node 3 alone has the write', lambda: chunks_on_node_3() == 2, 120)
        nodes[2].kill()
        writer.abort()
        with contextlib.suppress(OSError):
            os.close(fd)
        for node in nodes[:2]:
            node.start()
        wait_until('a snapshot', snapshot, 120)
        assert read_tree(reader.path + '/.snapshots/s') == files
        write_tree(reader.path, {'synced': 'other text'})

        nodes[2].start()
        wait_until('node 3 has rejoined', lambda: c.status_of('meta-1')['pgs']['healthy'] == 32, 120)
        nodes[0].kill()
        reader = old_client('again')
        assert read_tree(reader.path + '/.snapshots/s') == files
        assert read_tree(reader.path) == files | {'synced': 'other text'}


def corrupt_files(c, name):
    paths = glob.glob(c.data(name) + '/data/*/*')
    for path in paths:
        with open(path, 'r+b') as f:
            byte = os.pread(f.fileno(), 1, 5000)
            os.pwrite(f.fileno(), bytes([byte[0] ^ 1]), 5000)
    return len(paths)


def corrupt():
    files = {'file%d' % i: '%04d' % i * (64 << 10) for i in range(24)}
    with Cluster(metas=1, storages=4, cluster_conf='pg_count=16') as c:
        c.start().wait_healthy()  # A node that has no map yet refuses a write, and gets it only in a comparison 30 s later.
        mount = c.mount()
        write_tree(mount.path + '/tree', files)
        mount.umount()

        def node(n):
            return next(node for node in c.status_of(c.leader())['stores'] if node['node'] == n)

        wait_until('all replicas are stored', lambda: sum(node(n)['chunks'] for n in range(1, 5)) == 3 * len(files))
        wait_until('node 1 has its files', lambda: len(glob.glob(c.data('storage-1') + '/data/*/*')) == node(1)['chunks'])
        assert corrupt_files(c, 'storage-1')
        c.tercet('node', 'drain', '4')
        assert node(4)['chunks'] == 0, 'the drain has ended before the node had retired its replicas'
        wait_until('node 1 has found corruption', lambda: node(1)['scrub']['found'])
        c.tercet('node', 'remove', '4')
        c.daemons.pop('storage-4').kill()

        assert corrupt_files(c, 'storage-2')
        await_possible(c, 1)
        replicas(c, '1', '--yes', '--wait')
        mount.mount()
        assert read_tree(mount.path + '/tree') == files
        print('ok: every file is intact with one replica')


def hosts():
    with Drill(servers=1, init='--copies=1') as d:
        d.make_files()
        assert 'tercet join' in d['m1'].sh('tercet replicas 3', status=1)
        assert '`tercet replicas 3`' in d.add('m2', key=True).sh('tercet join m1 /srv/disk1 --dry-run')
        assert 'only replica' in d['m2'].sh('tercet join m1 /srv/disk1')
        assert '    tercet replicas 3\n' in d.add('m3', key=True).sh('tercet join m1 /srv/disk1')
        plan = json.loads(d['m1'].sh('tercet replicas 3 --dry-run --json'))['plan']
        assert plan['data_bytes'] < 3.5 * 2 ** 20, plan  # The former replicas on m1 do not count.
        d['c1'].sh('tercet replicas 3', status=1)  # Its key may not administer the cluster.

        d['m3'].sh('cat /dev/zero >/srv/disk1/filler', status=1)
        wait_until('a refusal for lack of space', lambda: 'add disks' in d['m1'].attempt('tercet replicas 3 --dry-run')[1])
        d['m3'].sh('rm /srv/disk1/filler')
        wait_until('space', lambda: d['m1'].attempt('tercet replicas 3 --dry-run && tercet meta backup')[0] == 0, 60)
        print(d['m1'].sh('tercet replicas 3 --wait'))
        d.wait_healthy('m1')
        d['m1'].sh('tercet ok-to-stop --wait')

        d['c1'].end()
        disks = {name: d.destroy(name) for name in ('m1', 'm2', 'm3')}
        for name, disk in disks.items():
            drop_log(disk)
            d.add(name, disk=disk, key=True)
        d.guide('recover-metadata.md', 'Rebuild from the data disks')
        assert 'set the replication factor' not in d['m1'].sh('tercet events'), 'the backup is not from before the change'
        assert [d.status('m1')[key] for key in 'nwr'] == [3, 2, 2]
        d.accept_restore('m1')
        d.wait_healthy('m1')

        d.destroy('m1')
        d.destroy('m2')
        wait_until('a plan for the recovery', lambda: '--yes-i-lose-data' in d['m3'].attempt('tercet recover')[1], 120)
        d['m3'].sh('tercet recover --lost=1,2 --yes-i-lose-data && tercet replicas 1 --yes --wait')
        d['c1'].boot()
        d['c1'].sh('tercet mount m3 ' + MOUNT)
        d.make_files('alone', 3)
        d.verify()


if __name__ == '__main__':
    need_fuse()
    {'online': online, 'third': third, 'narrowed': narrowed,
     'corrupt': corrupt, 'hosts': hosts}[sys.argv[1] if sys.argv[1:] else 'online'](*sys.argv[2:])
