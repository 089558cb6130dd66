#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests what status, locate, explain, verify, damaged, recover and the metrics say about data that exists only in stripes."""
import errno
import json
import os
import random
import subprocess
from pathlib import Path

import suite
from cluster import fails_with, need_fuse, wait_until
from fragments import fragment_files
from six_disks import SixDisks

suite.declare()

MIB = 1 << 20
BLOCK = 4096


def ask(c, status, *args):
    result = c.tercet('--json', *map(str, args), check=False)
    assert result.returncode == status, (args, result.stdout)
    return json.loads(result.stdout)


def says(c, words, *args):
    said = c.tercet(*map(str, args), check=False).stdout
    assert words in said, (args, words, said)


def problem(c, code, words=''):
    try:
        return wait_until(code, lambda: [p for p in c.problems() if p['code'] == code and words in p['cure']], 90)[0]
    except TimeoutError:
        print(c.problems())
        raise


def create(path, size):
    path.write_bytes(random.Random(path.name).randbytes(size))
    subprocess.run(['sync', path, path.parent], check=True)
    return path


def await_stubs(c, path):
    def sealed():
        chunks = json.loads(c.tercet('--json', 'locate', str(path)).stdout)['chunks']
        return all(r['stubs'] == r['blocks'] for chunk in chunks for r in chunk['replicas'])
    wait_until('the stubs of %s' % path, sealed, 90)
    return path


def corrupt(c, path, nodes):
    for file in fragment_files({n: c.disks[n] for n in nodes}):
        if file.key.inode == path.stat().st_ino:
            with open(file.path, 'r+b') as f:
                f.write(b'corrupt!')


def unreadable_blocks(path):
    offsets = []
    with open(path, 'rb', buffering=0) as f:
        for at in range(0, path.stat().st_size, BLOCK):
            try:
                os.pread(f.fileno(), BLOCK, at)
            except OSError as e:
                assert e.errno == errno.EIO, e
                offsets.append(at)
    return offsets


@suite.step
def healthy(c, top):
    file, small = create(top / 'file', 4 * MIB), create(top / 'small', 4096)
    c.add_archive(after='1d')
    c.migrate(str(top))
    says(c, 'it is not idle until', 'locate', file)
    says(c, 'too little for a stripe', 'explain', small)
    c.must('class', 'edit', 'archive', '--after=0', '--yes', '--wait')
    storage = ask(c, 0, 'locate', await_stubs(c, file))['storage']
    stripe, = storage.pop('stripes')
    assert storage == {'class': 'archive', 'striped_bytes': 4 * MIB, 'replicated_bytes': 0, 'stored_bytes': 6 * MIB,
                       'saved_bytes': 6 * MIB, 'unreadable_bytes': 0, 'bad_fragments': 0}, storage
    assert (stripe['k'], stripe['m'], sorted(f['node'] for f in stripe['fragments'])) == (4, 2, sorted(c.disks)), stripe
    verified = ask(c, 0, 'verify', file)
    assert verified['copies_read'] == verified['blocks'] == 1024, verified
    fates = ask(c, 0, 'explain', file)['if_died']
    assert [(f['striped'], f['waits']) for f in fates] == [(4, 0)] * 6, fates
    assert not ask(c, 0, 'damaged', '--thorough')['corrupt_chunks']
    wait_until('the saving', lambda: 'archive (4+2): 4.0 MiB in 6.0 MiB of disk space, saving 6.0 MiB' in c.tercet('status').stdout)
    saved = c.must('metrics').split('tercet_class_saved_bytes{class="archive"}')[1].split()[0]
    assert round(float(saved) / MIB, 1) == 6, saved

    parity = stripe['fragments'][-1]['node']  # No read needs this fragment.
    corrupt(c, file, [parity])
    says(c, ' %d (corrupt)' % parity, 'verify', file)
    wait_until('the repair', lambda: c.tercet('verify', str(file)))


@suite.step
def machine_down(c, top):
    with c.stopped([1, 4]):
        create(top / 'late', MIB)
        explained = ask(c, 0, 'explain', top / 'file')
        assert {f['node'] for f in explained['if_died'] if 'too few fragments' in f['text']} == {2, 3, 5, 6}, explained
        verified = ask(c, 1, 'verify', top / 'file')
        assert (verified['copies_read'], verified['lost'], verified['storage']['bad_fragments']) == (1024, 0, 2), verified
        problem(c, 'migration_stalled', 'start or replace')
        says(c, 'stalled, because a storage node is down', 'locate', top / 'late')
    await_stubs(c, top / 'late')
    c.wait_healthy()


@suite.step
def lost_stripe(c, top):
    file = await_stubs(c, create(top / 'lost', MIB))
    c.must('snapshot', 'create', str(top), 'before')
    corrupt(c, file, [1, 2])
    c.storage(6).kill()
    c.new_disk(6)
    c.storage(6).start()
    ask(c, 1, 'verify', file)
    problem(c, 'node_lacks_fragments')
    says(c, 'has corrupt or missing fragments', 'ok-to-stop', 'storage.4')
    wait_until('node 1 is not ready', lambda: 'missing fragments' in c.tercet('ready', 'storage', '1', check=False).stdout)
    problem(c, 'node_empty', 'run `tercet node replace 6`, and then `tercet damaged`')
    c.must('node', 'replace', '6', '--no-wait')
    c.set_kinds([6])

    problem(c, 'stripes_unreadable', '`tercet damaged`')
    says(c, 'Some data is unavailable', 'status')
    says(c, 'tercet_stripes_unreadable 1', 'metrics')
    wait_until('the rest is protected again', lambda: 'node_lacks_fragments' not in [p['code'] for p in c.problems()], 120)
    unreadable = unreadable_blocks(top / '.snapshots/before/lost')
    assert 1 <= len(unreadable) <= 3, unreadable  # Only the first row is lost, and one to three of its lost blocks are data.
    assert ask(c, 1, 'verify', file)['lost'] == len(unreadable)
    lost = {f['path']: [(r['offset'], r['length']) for r in f['ranges'] if r['lost']] for f in ask(c, 1, 'damaged')['files']}
    assert lost == dict.fromkeys(['/d/lost', '/d/.snapshots/before/lost'], [(at, BLOCK) for at in unreadable]), (lost, unreadable)
    fails_with(errno.EIO, (top / '.snapshots/before/lost').read_bytes)

    create(file, MIB)
    lost = [f['path'] for f in ask(c, 1, 'damaged')['files']]
    assert lost == ['/d/.snapshots/before/lost'], lost
    c.must('snapshot', 'delete', str(top), 'before')
    c.wait_healthy()
    ask(c, 0, 'damaged', '--thorough')


@suite.step
def lost_nodes(c, top):
    """Three nodes take all replicas of a chunk with them, and half the fragments of every full stripe."""
    c.must('clone', str(top / 'late'), str(top / 'clone'))
    create(top.parent / 'replicated', MIB)

    def replicas(path):
        return [{r['node'] for r in chunk['replicas']} for chunk in ask(c, 0, 'locate', path)['chunks']]
    wait_until('all replicas', lambda: c.tercet('locate', str(top.parent / 'replicated')))
    others = (await_stubs(c, create(top / ('other%d' % i), MIB)) for i in range(50))
    orphan = next(path for path in others if replicas(path) != replicas(top / 'late'))
    gone, = replicas(orphan)
    for n in gone:
        c.storage(n).kill()
    c.await_state(gone, 'down')
    recover = 'recover', '--id=1', '--no-systemd', '--state=' + c.dir
    reasons = {f['path']: f['reason'] for f in ask(c, 0, *recover)['files']}
    assert (reasons['/d/late'], reasons['/d/clone'], reasons['/d/' + orphan.name]) == ('no_stripe', 'no_stripe', 'no_replica'), reasons
    assert 'no_stripe' not in (reasons.get('/replicated'), reasons.get('/d/small')), reasons
    says(c, '`tercet class resume`', *recover, '--lost=' + ','.join(map(str, gone)), '--yes-i-lose-data')
    assert problem(c, 'deletions_paused', '`tercet class resume`')['severity'] == 'warning'

    def listed():
        report = ask(c, 1, 'damaged')
        lost = {f['path'] for f in report['files'] if f['lost_bytes']}
        return report['complete'] and {'/d/late', '/d/clone'} <= lost and report
    report = wait_until('the lost files', listed, 90)
    assert '/d/' + orphan.name in report['unknown_files'] and '/d/late' not in report['unknown_files'], report


def main():
    need_fuse()
    with SixDisks(cluster_conf='pg_count=16', trash=False) as c:  # The trash would keep the damaged file.
        c.start()
        top = Path(c.mount().path) / 'd'
        os.mkdir(top)
        for step in suite.chosen(healthy, machine_down, lost_stripe, lost_nodes):
            step(c, top)
            print('ok:', step.__name__, flush=True)


if __name__ == '__main__':
    main()
