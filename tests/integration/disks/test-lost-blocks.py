#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""A block that no replica has intact gives EIO, and its file can be overwritten or deleted (PROTOCOL 4.13)."""
import errno, glob, json, mmap, os, subprocess, sys
import suite
from cluster import Cluster, fails_with, have_root, may_fail_with, need_fuse, wait_until

suite.declare()

BLOCK, SIZE = 4096, 1 << 20
AT = 100 * BLOCK
NAMES = ['read', 'block', 'copy', 'truncate', 'punch', 'rename', 'delete', 'away']
DATA = {name: os.urandom(SIZE) for name in NAMES}
NOBODY = {'user': 65534, 'group': 65534, 'extra_groups': []}


def put(path, data, flags=os.O_CREAT | os.O_TRUNC, at=0):
    fd = os.open(path, os.O_WRONLY | flags)
    try:
        assert os.pwrite(fd, data, at) == len(data)
        os.fsync(fd)
    finally:
        os.close(fd)


def get(path, at=0, size=SIZE, flags=0):
    fd = os.open(path, os.O_RDONLY | flags)
    try:
        with mmap.mmap(-1, size) as buffer:
            done = 0
            while done < size and (n := os.preadv(fd, [memoryview(buffer)[done:]], at + done)):
                done += n
            return buffer[:done]
    finally:
        os.close(fd)


def is_lost(path, flags=0):
    try:
        fd = os.open(path, os.O_RDONLY | flags)
        return may_fail_with(errno.EIO, os.preadv, fd, [mmap.mmap(-1, BLOCK)], AT)
    finally:
        os.close(fd)


def flip(c, name, nodes):
    """Corrupts the file's block at AT, or undoes that."""
    for node in nodes:
        files = glob.glob(c.data('storage-%d' % node) + '/data/0*/*')
        path, = [p for p in files if get(p, 0, BLOCK) == DATA[name][:BLOCK]]
        put(path, bytes([get(path, AT, 1)[0] ^ 1]), 0, AT)


def on_all_nodes(c):
    files = glob.glob(c.data_dir + '/storage-*/data/0*/*')
    return sum(os.path.getsize(p) == SIZE for p in files) == 3 * len(NAMES)


def reads(c, top, user):
    path, data = top + '/read', DATA['read']
    for flags in (0, os.O_DIRECT):
        assert is_lost(path, flags)
        assert get(path, 0, AT, flags) == data[:AT] and get(path, AT + BLOCK, SIZE, flags) == data[AT + BLOCK:]
    cat = subprocess.run(['cat', path], capture_output=True, timeout=120, **user)
    assert cat.returncode == 1 and data.startswith(cat.stdout) and len(cat.stdout) <= AT, cat.stderr
    touch = 'import mmap, sys; f = open(sys.argv[1], "rb"); mmap.mmap(f.fileno(), 0, prot=mmap.PROT_READ)[%d]' % AT
    assert subprocess.run([sys.executable, '-c', touch, path], timeout=120, cwd=c.dir).returncode == -7  # SIGBUS
    with open(path, 'rb') as f:
        assert os.lseek(f.fileno(), AT, os.SEEK_DATA) == AT and os.lseek(f.fileno(), 0, os.SEEK_HOLE) == SIZE
    assert is_lost(top + '/.snapshots/before/read')
    flip(c, 'read', [2])
    wait_until('the block is readable again', lambda: not is_lost(path), 60)
    assert get(path) == data


def ways_out(one, other, user):
    for name in NAMES[1:-1]:
        assert is_lost(other + '/' + name), name
    fd = os.open(one + '/block', os.O_WRONLY)
    os.pwrite(fd, b'kept', 10)
    assert fails_with(errno.EIO, os.pwrite, fd, b'part', AT + 10)
    os.fsync(fd)
    assert get(other + '/block', 10, 4) == b'kept'
    os.pwrite(fd, DATA['block'][:AT + BLOCK], 0)
    os.fsync(fd)
    os.close(fd)

    def run(*args):
        subprocess.run(args, check=True, timeout=120, cwd=one, **user)

    put(one + '/backup', DATA['copy'])
    run('cp', 'backup', 'copy')
    run('sync', 'copy')
    run('truncate', '-s', str(AT), 'truncate')
    run('truncate', '-s', str(SIZE), 'truncate')
    run('fallocate', '--punch-hole', '-o', str(AT), '-l', str(BLOCK), 'punch')
    run('mv', '-f', 'backup', 'rename')
    run('rm', 'delete')
    assert get(other + '/block') == DATA['block']
    assert get(other + '/copy') == get(other + '/rename') == DATA['copy']
    assert get(other + '/truncate') == DATA['truncate'][:AT] + bytes(SIZE - AT)
    assert get(other + '/punch') == DATA['punch'][:AT] + bytes(BLOCK) + DATA['punch'][AT + BLOCK:]
    assert not os.path.exists(other + '/delete')
    assert is_lost(other + '/.snapshots/before/copy')


def waits_for_a_silent_node(c, top):
    c.daemons['storage-3'].kill()
    flip(c, 'away', [1, 2])
    with open(c.dir + '/away', 'wb') as out, subprocess.Popen(['cat', top + '/away'], stdout=out) as cat:
        wait_until('the node is down', lambda: 'down' in [s['state'] for s in c.status_of('meta-1')['stores']], 60)
        assert cat.poll() is None
        c.daemons['storage-3'].start()
        assert cat.wait(120) == 0
    assert get(c.dir + '/away') == DATA['away']


def unrepaired(c):
    return sum(s['scrub']['unrepaired'] for s in c.status_of('meta-1')['stores'])


def a_node_with_a_last_resort_stays():
    """The corruption could be a read error that passes, so the drained node may have the only good replica (PROTOCOL 6.12)."""
    with Cluster(metas=1, storages=4, cluster_conf='pg_count=16', trash=False) as c:
        path = c.start().mount().path + '/read'
        put(path, DATA['read'])

        def replicas():
            return [n for n in (1, 2, 3, 4) for p in glob.glob(c.data('storage-%d' % n) + '/data/0*/*') if os.path.getsize(p) == SIZE]

        def kept():
            return sum(s.get('kept_chunks', 0) for s in c.status_of('meta-1')['stores'])

        wait_until('the chunk is on three nodes', lambda: len(replicas()) == 3, 60)
        nodes = replicas()
        flip(c, 'read', nodes)
        drained = c.tercet('node', 'drain', str(nodes[0]), timeout=180).stdout
        assert kept() == 1 and 'keeps 1 chunk' in drained, drained
        removal = c.tercet('node', 'remove', str(nodes[0]), check=False)
        assert removal.returncode == 1 and 'keeps 1 chunk' in removal.stdout, removal.stdout
        os.unlink(path)
        wait_until('the node has deleted the chunk', lambda: kept() == 0, 180)
        c.tercet('node', 'remove', str(nodes[0]))


def main():
    need_fuse()
    user = NOBODY if have_root('the commands of another user') else {}
    with Cluster(metas=1, cluster_conf='pg_count=16', trash=False) as c:  # The trash would keep the damaged files.
        c.start()
        os.chmod(c.dir, 0o755)
        options = 'allow_other' if user else ''
        writer = c.mount('one', options)
        os.chmod(writer.path, 0o777)
        for name, data in DATA.items():
            put(writer.path + '/' + name, data)
            os.chmod(writer.path + '/' + name, 0o666)
        c.tercet('snapshot', 'create', writer.path, 'before')
        writer.umount()
        wait_until('the chunks are on all nodes', lambda: on_all_nodes(c), 60)
        for name in NAMES[:-1]:
            flip(c, name, [1, 2, 3])
        one, other = writer.mount().path, c.mount('other', options).path
        reads(c, other, user)
        ways_out(one, other, user)
        waits_for_a_silent_node(c, c.mount('fresh').path)  # The other mounts may have prefetched the file.
        assert unrepaired(c) > 0, json.dumps(c.status())
        c.tercet('snapshot', 'remove', one, 'before')
        wait_until('the damage is cleared', lambda: unrepaired(c) == 0, 120)
    a_node_with_a_last_resort_stays()


main()
