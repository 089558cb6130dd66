#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""`tercet damaged repair` takes only the right bytes, wherever a file is, and `tercet damaged acknowledge` hides no later loss."""
import errno
import glob
import json
import os
import random
from pathlib import Path

import suite
from advice import await_status, cures, problems, reported
from cluster import fails_with, need_fuse, need_root, wait_until, write
from fragments import fragment_files
from six_disks import SixDisks

suite.declare('heavy')

BLOCK, CHUNK = 4096, 1 << 20
SIZE = CHUNK + CHUNK // 4 + 100


class Files(SixDisks):
    def create(self, name, size=SIZE):
        """Returns the file and a good copy outside the cluster."""
        path, copy = Path(self.mounts[0].path, name), Path(self.dir, name.replace('/', '-'))
        for place in path, copy:
            write(place, random.Random(name).randbytes(size))
        return path, copy

    def replicas(self, inode, at):
        """The chunk files with that byte, once all three nodes have written it from their journals."""
        found = glob.glob('%s/storage-*/data/*/[0-9a-f]*-%x-%x-0.*' % (self.data_dir, inode, at // CHUNK))
        return len(found) == 3 and all(os.path.getsize(path) > at % CHUNK for path in found) and found

    def corrupt(self, inode, *offsets):
        """Changes a byte on all three replicas, and returns the nodes of the last one."""
        for at in offsets:
            paths = wait_until('three chunk files', lambda at=at: self.replicas(inode, at), 60)
            for path in paths:
                with open(path, 'r+b') as f:
                    os.pwrite(f.fileno(), bytes([os.pread(f.fileno(), 1, at % CHUNK)[0] ^ 1]), at % CHUNK)
        self.tercet('scrub', check=False, timeout=180)
        return sorted(int(path.split('/storage-')[1].split('/')[0]) for path in paths)

    def damaged(self, *args, code=None):
        """The document of `tercet damaged ARGS --json`, which must fail with @code if there is one."""
        done = self.tercet('damaged', *map(str, args), '--json', check=False, timeout=300)
        doc = json.loads(done.stdout[done.stdout.index('{'):])  # An error message precedes the document.
        assert doc.get('code') == code and done.returncode == (2 if code == 'usage' else 1 if code else 0), done
        return doc

    def lost(self):
        return {f['path']: f['lost_bytes'] for f in json.loads(self.tercet('damaged', '--json', check=False).stdout)['files']}

    def await_lost(self, want):
        try:
            wait_until('the list of damaged files', lambda: self.lost() == want, 60)
        except TimeoutError:
            print(want, self.tercet('damaged', check=False).stdout)
            raise

    def remount(self):
        self.mounts[0].umount()
        self.mounts[0].mount()

    def is_whole(self, path, copy):
        self.remount()
        assert path.read_bytes() == copy.read_bytes(), path

    def is_sound(self):
        self.await_lost({})
        self.wait_healthy()
        await_status('the end of the loss', lambda: not problems(self, 'data_lost'), self)


@suite.case
def wrong_copies(c):
    path, copy = c.create('plain')
    good, bad = copy.read_bytes(), Path(c.dir, 'bad')
    c.damaged('repair', '/plain', copy, code='not_found')
    c.corrupt(path.stat().st_ino, BLOCK, SIZE - 1)
    c.await_lost({'/plain': BLOCK + 100})
    c.damaged('repair', '/plain', code='usage')
    c.damaged('repair', '/plain', bad, code='not_found')
    c.damaged('repair', '/plain', c.dir, code='refused')
    for content in b'', good[:BLOCK + 10], os.urandom(SIZE), good[1:]:
        bad.write_bytes(content)
        c.damaged('repair', '/plain', bad, code='incomplete')
        assert c.lost() == {'/plain': BLOCK + 100}
    c.remount()
    assert 'cannot read' in c.tercet('damaged', 'repair', '/plain', path, check=False).stdout  # The file is no copy of itself.
    bad.write_bytes(bytes(BLOCK) + good[BLOCK:CHUNK])  # Only the first lost block is right.
    c.damaged('repair', '/plain', bad, code='incomplete')
    assert c.lost() == {'/plain': 100} and fails_with(errno.EIO, path.read_bytes)

    def follow(advice):
        assert '`tercet damaged repair PATH COPY`' in advice.run(status=1)
        assert c.damaged('repair', '/plain', copy) == {'path': '/plain', 'repaired_bytes': 100}
    cures('data_lost', c, follow)
    c.damaged('repair', '/plain', copy, code='not_found')
    c.is_whole(path, copy)
    c.is_sound()


@suite.case
def unwritable_files(c):
    top = Path(c.mounts[0].path)
    for name in 'records', 'old':
        (top / name).mkdir()
    c.must('lock', 'policy', '--max=90d')
    c.must('lock', 'set', top / 'records', '--keep=90d', '--compliance')
    files = {name: c.create(name) for name in ('records/locked', 'deleted', 'old/changed')}
    c.must('lock', top / 'records/locked')
    c.must('snapshot', 'create', top / 'old', 'before')
    times = (top / 'records/locked').stat()
    for path, _ in files.values():
        c.corrupt(path.stat().st_ino, CHUNK)
    (top / 'deleted').unlink()
    write(top / 'old/changed', 'new')
    listed = {'/records/locked': 'records/locked', '/deleted': 'deleted', '/old/.snapshots/before/changed': 'old/changed'}
    c.await_lost(dict.fromkeys([*listed, '/old/changed'], BLOCK))  # The last is its previous version, in the trash.
    for shown, name in listed.items():
        assert 'readable again' in c.must('damaged', 'repair', shown, files[name][1])
    c.must('trash', 'restore', top / 'deleted')
    for shown, name in listed.items():
        c.is_whole(top / shown[1:], files[name][1])
    after = (top / 'records/locked').stat()
    assert (after.st_mtime_ns, after.st_ctime_ns) == (times.st_mtime_ns, times.st_ctime_ns)
    assert fails_with(errno.EPERM, (top / 'records/locked').unlink) and (top / 'old/changed').read_text() == 'new'
    c.is_sound()


@suite.case
def node_down(c):
    """The node that is down may have the block intact, so nothing is acknowledged. A copy is as good as ever."""
    path, copy = c.create('while-down')
    nodes = c.corrupt(path.stat().st_ino, 0)
    c.await_lost({'/while-down': BLOCK})
    with c.stopped(nodes[:1]):
        c.damaged('acknowledge', '--yes', code='unreachable')
        write(c.dir + '/bad', os.urandom(SIZE))
        c.damaged('repair', '/while-down', c.dir + '/bad', code='incomplete')
        assert c.damaged('repair', '/while-down', copy)['repaired_bytes'] == BLOCK
        c.is_whole(path, copy)
    c.is_sound()
    with c.stopped(nodes[1:2]):
        c.is_whole(path, copy)


@suite.case
def striped(c):
    top = Path(c.mounts[0].path, 'archive')
    top.mkdir()
    path, copy = c.create('archive/file', 2 * CHUNK + 100)
    c.add_archive()
    c.migrate(top)

    def sealed():
        chunks = json.loads(c.tercet('--json', 'locate', path).stdout)['chunks']
        return all(r['stubs'] == r['blocks'] for chunk in chunks for r in chunk['replicas'])
    wait_until('the stubs', sealed, 90)
    for file in fragment_files(c.disks):
        with open(file.path, 'r+b') as f:
            f.write(b'corrupt!')
    c.tercet('scrub', check=False, timeout=180)
    lost = wait_until('the lost stripe', c.lost, 60)
    assert list(lost) == ['/archive/file'], lost
    reported('stripes_unreadable', c)
    c.damaged('acknowledge', '--yes')
    await_status('the exit status 0', lambda: c.tercet('status', check=False).returncode == 0, c)
    write(c.dir + '/bad', os.urandom(2 * CHUNK + 100))
    c.damaged('repair', '/archive/file', c.dir + '/bad', code='incomplete')
    assert c.lost() == lost
    assert c.damaged('repair', '/archive/file', copy)['repaired_bytes'] == lost['/archive/file']
    c.is_whole(path, copy)
    c.is_sound()
    with c.stopped([1, 4]):
        c.is_whole(path, copy)

    # The acknowledgement does not cover a loss of the repaired stripes.
    c.wait_healthy()
    wait_until('the stubs', sealed, 90)
    for file in fragment_files(c.disks):
        with open(file.path, 'r+b') as f:
            f.write(b'corrupt!')
    c.tercet('scrub', check=False, timeout=180)
    await_status('the second loss', lambda: [p for p in problems(c, 'stripes_unreadable') if p['severity'] == 'error'], c, 60)


def is_acknowledged(c):
    def notice():
        found = problems(c, 'data_lost')
        return found and found[0]['severity'] == 'info' and c.tercet('status', check=False).returncode == 0
    await_status('the loss as a notice', notice, c)


@suite.case
def acknowledging(c):
    c.damaged('acknowledge', '--yes', code='not_found')
    (first, copy), (second, other_copy) = c.create('first'), c.create('second')
    nodes = c.corrupt(first.stat().st_ino, 0)
    assert reported('data_lost', c).problem['severity'] == 'error'
    c.must('ok-to-stop', 'storage.%d' % nodes[0], '--timeout=60s')
    assert [f['path'] for f in c.damaged('acknowledge', code='confirmation_required')['files']] == ['/first']
    assert reported('data_lost', c).problem['severity'] == 'error'
    for _ in range(2):
        assert [f['path'] for f in c.damaged('acknowledge', '--yes')['files']] == ['/first']
        is_acknowledged(c)
    c.remount()
    listing = c.tercet('damaged', check=False)
    assert fails_with(errno.EIO, first.read_bytes) and listing.returncode == 1 and 'have been acknowledged' in listing.stdout, listing

    leader = c.daemons[c.leader()]
    leader.kill()
    await_status('the notice of a new leader', lambda: [p for p in problems(c, 'data_lost') if p['severity'] == 'info'], c)
    c.mounts[0].umount()
    c.kill_all()
    for daemon in c.daemons.values():
        daemon.start()
    is_acknowledged(c)
    c.mounts[0].mount()

    # A further loss is an error again, whether it is in another file, another chunk or the same chunk.
    for path, at in (second, 0), (first, CHUNK), (first, 2 * BLOCK):
        c.corrupt(path.stat().st_ino, at)
        await_status('the new loss at %d' % at, lambda: [p for p in problems(c, 'data_lost') if p['severity'] == 'error'], c, 60)
        c.must('damaged', 'acknowledge', '--yes')
        is_acknowledged(c)

    # So is the loss of a block that was repaired after its acknowledgement.
    c.must('damaged', 'repair', '/second', other_copy)
    wait_until('the repaired chunk files', lambda: {Path(p).read_bytes() for p in c.replicas(second.stat().st_ino, 0)} ==
               {other_copy.read_bytes()[:CHUNK]}, 120)
    c.corrupt(second.stat().st_ino, 0)
    await_status('the repeated loss', lambda: [p for p in problems(c, 'data_lost') if p['severity'] == 'error'], c, 60)
    c.mounts[0].umount()
    c.kill_all()
    for daemon in c.daemons.values():
        daemon.start()
    c.mounts[0].mount()
    await_status('the loss after a restart', lambda: [p for p in problems(c, 'data_lost') if p['severity'] == 'error'], c, 60)
    for name, source in ('/first', copy), ('/second', other_copy):
        c.must('damaged', 'repair', name, source)
    c.is_whole(first, copy)
    c.is_sound()


@suite.case
def new_disk(c):
    """The lost block holds up neither the rebuild nor maintenance, and can still be repaired afterwards."""
    path, copy = c.create('rebuilt')
    nodes = c.corrupt(path.stat().st_ino, 0)
    c.await_lost({'/rebuilt': BLOCK})
    c.replace_disks(nodes[:1])
    reported('data_lost', c)
    c.must('ok-to-stop', 'storage.%d' % nodes[1], '--timeout=60s')
    c.must('damaged', 'repair', '/rebuilt', copy)
    c.is_sound()
    with c.stopped(nodes[1:2]):
        c.is_whole(path, copy)


def main():
    need_fuse()
    need_root('locking files')
    with Files(cluster_conf='pg_count=16') as c:
        c.start().mount()
        for case in suite.chosen(wrong_copies, unwritable_files, node_down, acknowledging, new_disk, striped):
            case(c)
            print('ok:', case.__name__, flush=True)


main()
