#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests `tercet snapshot diff` and mirrors to a local directory: which changes they find, their cost, verification, and the reports of lag.

TERCET_SEED and TERCET_ROUNDS vary the random rounds.
"""
import json
import os
import random
import shutil
import subprocess

import suite
import s3_settings
from cluster import read, repeats, sh, wait_until, write, write_tree
from mirrors import BLOCK, MIB, Changes, MirrorCluster, judge, put

suite.declare('ram')


def snapshot(top, name):
    os.mkdir('%s/.snapshots/%s' % (top, name))


def both_diffs(c, top, old, new):
    """The index and the walk must agree, except in the name by which they list a changed file that has several."""
    found = []
    for method in 'index', 'walk':
        doc = c.ask('snapshot', 'diff', top, old, new, *['--walk'] * (method == 'walk'))
        assert doc['method'] == method, doc
        places, changed = set(), set()
        for e in doc['changes']:
            if e['change'] == 'changed' or e.get('changed'):
                changed.add(os.lstat('%s/.snapshots/%s/%s' % (top, new, e['path'])).st_ino)
            if e['change'] != 'changed':
                places |= {('gone', e['from'])} if e['change'] == 'renamed' else set()
                places.add(('gone' if e['change'] == 'removed' else 'new', e['path']))
        found.append((places, changed))
    assert found[0] == found[1], (old, new, found[0][0] ^ found[1][0], found[0][1] ^ found[1][1])
    return found[0]


@suite.case
def lists_changes(c):
    top = c.top + '/listed'
    write_tree(top, {'same': '1', 'edited': '1', 'deleted': '1', 'tree/a': '1', 'tree/b': '1', 'mode': '1', 'opened': '1'})
    snapshot(top, 'monday')
    before = os.stat(top + '/edited')
    put(top + '/edited', b'2')
    os.utime(top + '/edited', ns=(before.st_atime_ns, before.st_mtime_ns))
    os.close(os.open(top + '/opened', os.O_RDWR))
    os.unlink(top + '/deleted')
    os.rename(top + '/tree', top + '/moved')
    os.chmod(top + '/mode', 0o600)
    write(top + '/new\nline', '1')
    snapshot(top, 'tuesday')
    expected = "changed  ./\nremoved  deleted\nchanged  edited\nchanged  mode\nrenamed  tree/ -> moved/\nadded    $'new\\012line'\n"
    for options in [], ['--walk']:
        said = c.tercet('snapshot', 'diff', top, 'monday', 'tuesday', *options).stdout
        assert said == expected, said
    assert 'added    deleted\n' in c.tercet('snapshot', 'diff', top, 'tuesday', 'monday').stdout
    assert c.ask('snapshot', 'diff', top, 'monday', 'monday')['changes'] == []
    assert c.ask('snapshot', 'diff', top + '/moved', 'monday', 'tuesday') == {'method': 'index', 'changes': []}
    c.refuses('is in no snapshot named friday', 'snapshot', 'diff', top, 'monday', 'friday')
    c.refuses('usage: tercet snapshot diff DIR OLD NEW', 'snapshot', 'diff', top, 'monday', status=2)
    # The index shows names regardless of permissions, so other users walk.
    os.chmod(c.dir, 0o755)
    tercet = shutil.copy(c.command()[0], c.dir)
    said = subprocess.run([tercet, 'snapshot', 'diff', '--json', top, 'monday', 'tuesday'], user=1, group=1, extra_groups=[],
                          stdout=subprocess.PIPE, check=True, timeout=60).stdout
    assert json.loads(said)['method'] == 'walk' and len(json.loads(said)['changes']) == 6, said


@suite.case
def hard_links(c):
    """The only link inside the tree is gone by the time of the diff, or is in a directory that is too large for the leader to search."""
    top, outside = c.top + '/links', c.top + '/links-outside'
    write_tree(top, {'a/gone': '1'})
    os.mkdir(outside)
    os.mkdir(top + '/large')
    for i in range(2100):
        os.symlink('x', '%s/large/%d' % (top, i))
    os.link(top + '/a/gone', outside + '/gone')
    snapshot(top, 'one')
    put(outside + '/gone', b'2')
    last = os.listdir(top + '/large')[-1]
    os.chown(top + '/large/' + last, 1, 1, follow_symlinks=False)
    snapshot(top, 'two')
    os.unlink(top + '/a/gone')
    os.link(outside + '/gone', outside + '/another')
    doc = c.ask('snapshot', 'diff', top, 'one', 'two')
    assert doc['method'] == 'index' and [e['path'] for e in doc['changes']] == ['a/gone', 'large/' + last], doc


@suite.case
def random_rounds(c):
    seed, rounds = int(os.environ.get('TERCET_SEED', 1)), int(os.environ.get('TERCET_ROUNDS', 3 + repeats(5)))
    source, far = c.add('random')
    os.mkdir(c.top + '/outside')
    changes = Changes(c, [c.top, c.mount('second').path], 'random', 'outside', random.Random(seed))
    put(source + '/large', bytes(range(256)) * 8192)
    c.ask('clone', source + '/large', source + '/clone')  # From now on, copy_file_range() makes clones too.
    for n in range(rounds):
        changes.make(50)
        snapshot(source, 'round%d' % n)
        result = c.run('random')
        assert result['method'] == ('index' if n else 'walk') and not result['repaired'], result
        judge(source, far + '/tree')
        for old, new in (n - 1, n), (n - 3, n - 1):
            if old >= 0:
                both_diffs(c, source, 'round%d' % old, 'round%d' % new)
        if n >= 3:
            os.rmdir('%s/.snapshots/round%d' % (source, n - 3))
    assert c.ask('mirror', 'verify', 'random')['entries'] > 10
    assert c.run('random')['changes'] == 0
    assert sorted(os.listdir(far + '/state')) == ['held', 'lock', 'new', 'status.json'] and not os.listdir(far + '/state/held')
    assert len([name for name in os.listdir(source + '/.snapshots') if name.startswith('mirror.')]) == 1


def leader_reads(c):
    metrics = c.tercet('metrics').stdout.splitlines()
    return next(float(line.split()[-1]) for line in metrics if line.startswith('tercet_member_requests_total') and '"read"' in line)


@suite.case
def cost_follows_changes(c):
    """bench/mirror.py compares much larger trees."""
    requests = []
    for name, directories in ('few', 10), ('many', 100):
        source, _ = c.add(name)
        for d in range(directories):
            os.mkdir('%s/%d' % (source, d))
            for f in range(10):
                os.mknod('%s/%d/%d' % (source, d, f))
        c.run(name)
        for d in range(10):
            write('%s/%d/7' % (source, d), 'changed')
        before = leader_reads(c)
        assert c.run(name)['changes'] == 10
        requests.append(leader_reads(c) - before)
    assert 0 < requests[1] < 2 * requests[0], requests


@suite.case
def sends_little(c):
    source, far = c.add('image')
    os.mkdir(source + '/vm')
    image, rnd = source + '/vm/disk', random.Random(1)
    for offset in range(0, 1024 * MIB, 128 * MIB):
        put(image, rnd.randbytes(2 * MIB), offset)
    os.truncate(image, 1024 * MIB)
    assert c.run('image')['data_bytes'] == 16 * MIB
    before = os.stat(image)
    put(image, rnd.randbytes(BLOCK), 513 * MIB)
    os.utime(image, ns=(before.st_atime_ns, before.st_mtime_ns))
    result = c.run('image')
    assert result['data_bytes'] == BLOCK and result['sent_bytes'] < 100 << 10, result
    os.rename(source + '/vm', source + '/renamed')
    result = c.run('image')
    assert result['data_bytes'] == 0 and result['sent_bytes'] < 100 << 10, result
    image = source + '/renamed/disk'
    fd = os.open(image, os.O_WRONLY)
    for block in range(0, 1400, 2):  # more versions than one reply of the mount holds
        os.pwrite(fd, rnd.randbytes(BLOCK), block * BLOCK)
    os.close(fd)
    assert c.run('image')['data_bytes'] == 700 * BLOCK
    c.ask('mirror', 'verify', 'image')
    sh('cmp -n %d %s %s/tree/renamed/disk' % (8 * MIB, image, far))


def in_deep_directory(top, create):
    fd = os.open(top, os.O_RDONLY)
    for _ in range(30):
        if create:
            os.mkdir('d' * 200, dir_fd=fd)
        below = os.open('d' * 200, os.O_RDONLY, dir_fd=fd)
        os.close(fd)
        fd = below
    return fd


@suite.case
def odd_names_and_sizes(c):
    source, far = c.add('odd')
    for name in b'new\nline', b'\xff\xfe', b'-rf', b'%41', b'x' * 255:
        write(os.fsencode(source) + b'/' + name, name)
    os.mknod(source + '/device', 0o020600, os.makedev(1, 3))
    c.run('odd')
    judge(source, far + '/tree')
    put(source + '/sparse', b'middle', 1 << 39)
    os.truncate(source + '/sparse', 1 << 40)
    deep = in_deep_directory(source, True)
    for text in b'first', b'other':
        put('/proc/self/fd/%d/file' % deep, text)
        put(source + '/sparse', text, (1 << 40) - 5)
        assert not c.run('odd')['repaired']
        copy = in_deep_directory(far + '/tree', False)
        assert read('/proc/self/fd/%d/file' % copy) == text.decode()
        os.close(copy)
        with open(far + '/tree/sparse', 'rb') as f:
            assert os.pread(f.fileno(), 6, 1 << 39) == b'middle' and os.pread(f.fileno(), 9, (1 << 40) - 5) == text
            assert os.fstat(f.fileno()).st_blocks * 512 <= 8 * MIB
    os.close(deep)
    c.ask('mirror', 'verify', 'odd')
    sh('rm -rf %s/ddd*' % source)
    c.run('odd')
    assert 'd' * 200 not in os.listdir(far + '/tree')


@suite.case
def verifies_and_repairs(c):
    source, far = c.add('checked')
    c.refuses('there is no copy yet', 'mirror', 'verify', 'checked')
    write_tree(source, {name: 'content' for name in ('flipped', 'removed', 'mode', 'owner', 'xattr', 'first', 'type/a', 'lost/d/a')})
    os.link(source + '/first', source + '/second')
    os.link(source + '/flipped', source + '/flipped-too')
    os.symlink('here', source + '/symlink')
    c.run('checked')
    sh('''cd %s/tree; touch -r . ../time
          printf C | dd of=flipped conv=notrunc status=none; touch -r %s/flipped flipped
          rm -r removed lost type; touch type extra; chmod 600 mode; chown 5 owner; setfattr -n user.x -v 1 xattr
          rm second; cp -p first second; ln -sfn there symlink; touch -r ../time .; rm ../time''' % (far, source))
    expected = {'flipped': 'content differs', 'removed': 'missing', 'mode': 'mode differs', 'owner': 'owner differs', 'lost': 'missing',
                'xattr': 'ACL or extended attributes differ', 'second': 'hard links differ', 'type': 'type differs',
                'extra': 'not in the source', 'symlink': 'content differs'}
    for options in [], ['--quick']:
        found = {d['path']: d['difference'] for d in c.ask('mirror', 'verify', 'checked', *options, status=1)['differences']}
        assert found == {path: text for path, text in expected.items() if not options or path != 'flipped'}, found
    assert c.ask('mirror', 'status', 'checked', status=1)[0]['state'] == 'failed'
    assert c.ask('mirror', 'verify', 'checked', '--repair')['repaired']
    judge(source, far + '/tree')
    assert c.ask('mirror', 'status', 'checked')[0]['state'] == 'ok'

    # A run does not patch a file that was modified at the destination.
    write(far + '/tree/mode', 'modified at the destination')
    put(source + '/mode', b'C')
    assert c.run('checked')['repaired']
    judge(source, far + '/tree')

    # Without the common snapshot, the source may be older than the copy.
    for name in os.listdir(source + '/.snapshots'):
        if name.startswith('mirror.'):
            os.rmdir(source + '/.snapshots/' + name)
    os.unlink(source + '/owner')
    c.refuses('the source no longer has that snapshot', 'mirror', 'run', 'checked')
    assert os.path.exists(far + '/tree/owner')
    c.ask('mirror', 'verify', 'checked', '--repair')
    judge(source, far + '/tree')
    assert c.run('checked')['method'] == 'index'


@suite.case
def own_keys(c):
    source, far = c.add('tenants')
    for name in 'one', 'two':
        c.tercet('key', 'add', name, '--dir=/tenants/' + name)
        write_tree(source + '/' + name, {'kept': name, 'dir/edited': 'old', 'dir/deleted': name})
    os.link(source + '/two/kept', source + '/two/dir/link')
    c.run('tenants')
    judge(source, far + '/tree')
    put(source + '/two/dir/edited', b'new')
    put(source + '/two/kept', b'T')
    os.unlink(source + '/one/dir/deleted')
    os.rename(source + '/one/dir', source + '/one/renamed')
    c.daemons['meta-1'].stop()  # The new leader has to find the directory of each inode again.
    c.daemons['meta-1'].start()
    c.ask('mirror', 'verify', 'tenants')
    result = c.run('tenants')
    assert result['method'] == 'index' and result['data_bytes'] == 6, result
    judge(source, far + '/tree')
    assert [d['path'] for d in json.loads(read(far + '/settings.json'))['directories'] if d.get('own_keys')] == ['one', 'two']
    snapshot(source, 'ordinary')
    assert os.listdir(source + '/.snapshots/ordinary') == []
    assert 'their own keys were not compared' in c.tercet('snapshot', 'diff', '--walk', source, 'ordinary', 'ordinary').stdout
    c.refuses('mirror a directory above it', 'mirror', 'add', 'one', source + '/one', c.far + '/one')


def reported(c, name):
    mirror, = (m for m in c.status_of('meta-1')['snapshots']['mirrors'] if m['name'] == name)
    return mirror


@suite.case
def reports_lag(c):
    """The cluster reports a mirror that nobody runs, as when its sender is dead."""
    source, _ = c.add('slow', '--every=1s')
    wait_until('a warning', lambda: any('mirror slow of /slow has no complete copy yet' in p['what'] for p in c.problems()), 60)
    c.run('slow')
    wait_until('a warning', lambda: any('mirror slow of /slow is ' in p['what'] and p['severity'] == 'warning' for p in c.problems()), 60)
    assert ('mirror_late', {'kind': 'mirror', 'name': 'slow'}) in [(p['code'], p['subject']) for p in c.problems()]
    assert reported(c, 'slow')['late'] and reported(c, 'slow')['copied'] and reported(c, 'slow')['lag_s'] >= 3
    assert 'tercet_mirror_late{mirror="slow",directory="/slow"} 1' in c.tercet('metrics').stdout
    assert 'behind (late)' in c.tercet('status', check=False).stdout
    wait_until('mirror status', lambda: c.ask('mirror', 'status', 'slow', status=None)[0]['state'] == 'late')
    c.add('slow', '--every=1h')
    c.run('slow')
    assert not reported(c, 'slow')['late'] and not any('mirror slow' in p['what'] for p in c.problems())
    assert c.tercet('mirror', 'status', 'slow').stdout.startswith('slow: ok\n')
    c.ask('mirror', 'remove', 'slow')
    assert not any(name.startswith('mirror.') for name in os.listdir(source + '/.snapshots'))
    c.refuses('no such mirror', 'mirror', 'run', 'slow')


def shows_faults(c, name, *expected):
    """The status document, its warnings, its text, the metrics and the sender agree on what has failed."""
    mirror, local = reported(c, name), c.ask('mirror', 'status', name, status=int(bool(expected)))[0]
    warnings = ' '.join(p['what'] for p in c.problems() if p['what'].startswith('mirror %s of' % name) and p['severity'] == 'warning')
    line = next(line for line in c.tercet('status', check=False).stdout.splitlines() if name + ' of' in line and 'behind' in line)
    metrics = c.tercet('metrics').stdout
    for kind, words in ('run', 'last run failed'), ('verify', 'verification failed'):
        failed = kind in expected
        assert mirror[kind + '_failed'] == local[kind + '_failed'] == (words in warnings) == (words in line) == failed, (mirror, local)
        assert 'tercet_mirror_%s_failed{mirror="%s",directory="%s"} %d' % (kind, name, mirror['directory'], failed) in metrics


@suite.case
def reports_faults(c):
    source, far = c.add('watched')
    write(source + '/file', 'content')
    c.run('watched')
    shows_faults(c, 'watched')

    # The destination's disk is not mounted. Adding the mirror again starts no copy underneath, whether or not this host knows it.
    os.rename(far, far + '-unmounted')
    c.refuses('check that its disk is mounted', 'mirror', 'run', 'watched')
    shows_faults(c, 'watched', 'run')
    c.refuses('check that its disk is mounted', 'mirror', 'add', 'watched', source, far)
    sh('rm %s/mirrors/watched.*' % c.dir)
    c.refuses('check that its disk is mounted', 'mirror', 'add', 'watched', source, far)
    assert not os.path.exists(far)
    os.rename(far + '-unmounted', far)
    c.add('watched')
    shows_faults(c, 'watched', 'run')
    c.run('watched')

    # No run, quick verification, other sender or restart hides a failed verification.
    sh('printf C | dd of={0}/tree/file conv=notrunc status=none; touch -r {1}/file {0}/tree/file'.format(far, source))
    c.ask('mirror', 'verify', 'watched', status=1)
    for _ in 'this host', 'a host without its records':
        c.run('watched')
        c.ask('mirror', 'verify', '--quick', 'watched')
        shows_faults(c, 'watched', 'verify')
        os.unlink(c.dir + '/mirrors/watched.last')
    c.daemons['meta-1'].stop()
    c.daemons['meta-1'].start()
    c.run('watched')
    shows_faults(c, 'watched', 'verify')
    c.ask('mirror', 'verify', '--repair', 'watched')
    shows_faults(c, 'watched')

    # A file that was skipped counts as a failure in every run, although the copy is up to date otherwise.
    source, _ = c.add('partial', '--without=xattrs', destination=c.disk('small', '-t tmpfs -o size=3M tmpfs') + '/copy')
    put(source + '/large', b'x' * 4 * MIB)
    for _ in range(2):
        c.refuses('large was not copied', 'mirror', 'run', 'partial')
        shows_faults(c, 'partial', 'run')
    os.unlink(source + '/large')
    c.run('partial')
    shows_faults(c, 'partial')


@suite.case
def resists_the_owner(c):
    def as_owner(script):
        return subprocess.run(['sh', '-c', script], cwd=parent, user=1, group=1, extra_groups=[], capture_output=True, text=True,
                              timeout=60, check=False)

    def labels():
        return {s['name']: s.get('mirror') for s in c.ask('snapshot', 'list', source)}

    parent, imitation = c.top + '/owned', 'mirror.held.0.added'
    source = parent + '/data'
    os.makedirs(source)
    sh('chown -R 1:1 ' + parent)
    os.chmod(c.dir, 0o755)
    as_owner('mkdir data/.snapshots/' + imitation).check_returncode()
    c.ask('mirror', 'add', 'held', source, c.far + '/held', '--every=manual')
    assert not reported(c, 'held')['copied'] and c.ask('mirror', 'status', 'held')[0]['state'] == 'new'
    c.run('held')
    held, = set(labels()) - {imitation}
    assert labels() == {held: 'held', imitation: None} and '(held by mirror held)' in c.tercet('snapshot', 'list', source).stdout
    assert 'Operation not permitted' in as_owner('LC_ALL=C rmdir data/.snapshots/*').stderr
    assert 'only root can delete it' in as_owner('%s snapshot remove data %s' % (shutil.copy(c.command()[0], c.dir), held)).stderr
    assert as_owner('rm -rf data').returncode != 0 and labels() == {held: 'held'}
    c.run('held')

    as_owner('mkdir data/decoy && echo text >data/decoy/file && mv -T data/decoy data/.snapshots').check_returncode()
    for _ in range(2):
        c.run('held')
        assert read(c.far + '/held/tree/.snapshots/file') == 'text\n' and len(labels()) == 1
    c.ask('mirror', 'verify', 'held')
    as_owner('rm -r data/.snapshots').check_returncode()

    for script, words in ('mv data moved', 'No such file'), ('mkdir data', 'is no longer the directory that was mirrored'):
        as_owner(script).check_returncode()
        c.refuses(words, 'mirror', 'run', 'held')
        assert reported(c, 'held')['run_failed'] and reported(c, 'held')['directory'] == '/owned/moved'
    as_owner('rmdir data && mv moved data').check_returncode()
    c.run('held')
    shows_faults(c, 'held')


@suite.case
def edited_files(c):
    """A value of the wrong type is understood or named, with its file."""
    def edit(path, original, old, new):
        assert old in original, original
        write(path, original.replace(old, new))

    source, far = c.add('edited', '--keep=30d')
    path = c.dir + '/mirrors/edited.json'
    text = read(path)
    for value in '"3600"', '3600.0':
        edit(path, text, '"interval_s": 0', '"interval_s": ' + value)
        assert c.ask('mirror', 'status', 'edited')[0]['interval_s'] == 3600
    for new, words in (('"keep_s": "30d"', ': invalid keep_s "30d"'), ('"keep_s": -1', ': invalid keep_s -1'),
                       ('"keep_s": null', ': invalid keep_s null'), ('"keep_s": 1.5', ': invalid keep_s 1.5'),
                       ('"keep": 2592000', ': keep_s is missing'), ('"keep_s": 2592000, "after": ["true"]', ': invalid after'),
                       ('"keep_s": 2592000, "keep_s": 0', ', line 6: duplicate'), ('"keep_s": 2592000,', ', line 7: ')):
        edit(path, text, '"keep_s": 2592000', new)
        c.refuses(path + words, 'mirror', 'run', 'edited')
    shows_faults(c, 'edited', 'run')
    edit(path, text, '"rate"', '"afterwards": "true", "rate"')
    assert 'ignoring the unknown key afterwards' in c.tercet('mirror', 'run', 'edited').stdout
    write(path, text)

    path = far + '/state/status.json'
    text = read(path)
    edit(path, text, '"without": ""', '"without": false')
    c.refuses('state/status.json: invalid without false', 'mirror', 'run', 'edited')
    write(path, text)
    c.run('edited')

    path = far + '/settings.json'
    text = '{"format": 1, "directories": [{"path": ".", "snapshot_schedule": {"daily": "7"}}, {"path": ".", "own_keys": false}]}'
    for new, words in (('"own_keys": "true"', 'own_keys'), ('"quota": {"hard_bytes": "1G"}', 'quota.hard_bytes'), ('"quota": 5', 'quota'),
                       ('"trash_keep_seconds": "7d"', 'trash_keep_seconds')):
        edit(path, text, '"own_keys": false', new)
        c.refuses('settings.json: invalid directories[1].' + words, 'mirror', 'settings', path, source)
    assert 'daily' not in c.ask('snapshot', 'schedule', source)
    with open(path, 'w', encoding='utf-8-sig', newline='\r\n') as f:  # as Windows saves it
        f.write(text + '\n\n')
    assert 'S3 buckets stay inactive' in c.tercet('mirror', 'settings', path, source).stdout
    assert c.ask('snapshot', 'schedule', source)['daily'] == 7


@suite.case
def minutes_or_months(c):
    """6M keeps both of its released meanings, with a warning that names spellings which mean the same everywhere."""
    source, far = c.add('ambiguous')
    advice, minutes, months = 'write 6min for minutes or 6months for months', 360, 180 * 86400
    for text, keep, trash in ('6M', months, minutes), ('6m', minutes, minutes), ('6min', minutes, minutes), ('6months', months, months):
        warned = len(text) == 2
        said = c.tercet('mirror', 'add', 'ambiguous', source, far, '--every=manual', '--keep=' + text).stdout
        assert json.loads(read(c.dir + '/mirrors/ambiguous.json'))['keep_s'] == keep and (advice in said) == warned, said
        assert not warned or ('as 180 days' if keep == months else 'as 6 minutes') in said, said
        said = c.tercet('trash', 'keep', source, text).stdout
        assert c.ask('trash', 'keep', source)['keep_seconds'] == trash and (advice in said) == warned, said
        assert (advice in c.tercet('events', '--since=' + text).stdout) == warned, text
    c.tercet('mirror', 'remove', 'ambiguous')


@suite.case
def inherited_schedule(c):
    source = c.top + '/scheduled/between/home'
    os.makedirs(source)
    c.ask('snapshot', 'schedule', c.top + '/scheduled', 'daily=7', 'weekly=2')
    c.ask('snapshot', 'schedule', source, 'weekly=4')
    c.ask('mirror', 'add', 'inherited', source, c.far + '/inherited', '--every=manual')
    c.run('inherited')
    top, = json.loads(read(c.far + '/inherited/settings.json'))['directories']
    assert top['snapshot_schedule'] == {'daily': 7, 'weekly': 4}, top


@suite.case
def overlap_through_another_mount(c):
    source, other = c.top + '/nested/tree', c.mount('other').path
    os.makedirs(source + '/sub')
    bound = c.disk('bound', '--bind %s/nested/tree/sub' % other)
    for destination in other + '/nested/tree/copy', other + '/nested/tree', other + '/nested', bound + '/copy':
        c.refuses('must not contain each other', 'mirror', 'add', 'nested', source, destination)
    assert os.listdir(source) == ['sub'] and not os.listdir(bound) and not os.listdir(source + '/.snapshots')
    sh('umount ' + bound)
    c.ask('mirror', 'add', 'nested', source, other + '/nested/beside', '--every=manual')


@suite.case
def s3_buckets(c):
    """One mirror contains the bucket, and the other has it as its top. Each copy is restored with the manual's command."""
    client, bucket = s3_settings.start_client(c), c.top + '/s3/site'
    first = s3_settings.configure(client, 'site')
    c.add('s3')
    c.ask('mirror', 'add', 'site', bucket, c.far + '/site', '--every=manual')
    copies = {'s3': c.far + '/s3/tree/site', 'site': c.far + '/site/tree'}

    def restores(expected):
        for name, copy in copies.items():
            assert not c.run(name)['repaired']
            c.ask('mirror', 'verify', name, '--quick')
            os.rename(bucket, c.top + '/original')
            os.mkdir(bucket)
            sh("rsync -aHAXS --numeric-ids --modify-window=-1 -f '-x system.*' -f '-x trusted.SGI_ACL_*' %s/ %s/" % (copy, bucket))
            s3_settings.activate_copy(client, 'site', bucket)
            s3_settings.check(client, 'site', expected)
            sh('rm -r ' + bucket)
            os.rename(c.top + '/original', bucket)

    restores(first)
    restores(s3_settings.change(client, 'site'))
    client.request('DELETE', '/site', query={'cors': ''}).expect(204)  # Only the bucket's own directory changes.
    restores(s3_settings.observe(client, 'site'))
    client.gateway.stop()
    del c.daemons[client.gateway.name]


@suite.case
def bad_input(c):
    source, far = c.add('input')
    write(c.far + '/unrelated', '')
    for words, status, args in (
            ('invalid name', 2, ['add', 'a.b', source, far]), ('invalid --every', 2, ['add', 'x', source, far, '--every=soon']),
            ('invalid --without', 2, ['add', 'x', source, far, '--without=data']),
            ('--quick applies only to verify', 2, ['run', 'input', '--quick']),
            ('usage: tercet mirror add', 2, ['add', 'x', source]), ('not on a Tercet mount', 1, ['add', 'x', c.dir + '/log', far]),
            ('must not contain each other', 1, ['add', 'x', source, source + '/copy']), ('is not empty', 1, ['add', 'x', source, c.far]),
            ('belongs to another source', 1, ['add', 'x', source, far]), ('name is in use', 1, ['add', 'input', source, far + '2']),
            ('no complete copy', 1, ['finish', far]), ('is not the settings.json', 1, ['settings', far + '/state/status.json', source]),
            ('unrelated, line 1: ', 1, ['settings', c.far + '/unrelated', source])):
        c.refuses(words, 'mirror', *args, status=status)
    for code, args in (('not_tercet', [c.dir + '/log', far]), ('exists', [source, far]), ('not_found', [source + '/absent', far])):
        assert c.ask('mirror', 'add', 'x', *args, status=1)['code'] == code
    c.add('terms', '--retention=2d')
    assert json.loads(read(c.dir + '/mirrors/terms.json'))['keep_s'] == 2 * 86400
    assert '--ssh has no effect' in c.tercet('mirror', 'add', 'terms', c.top + '/terms', c.far + '/terms', '--ssh=ssh').stdout
    c.ask('mirror', 'delete', 'terms')
    assert not any(name.startswith('mirror.x') for name in os.listdir(source + '/.snapshots'))


PARTS = [lists_changes, hard_links, cost_follows_changes, sends_little, odd_names_and_sizes, verifies_and_repairs, own_keys, reports_lag,
         reports_faults, resists_the_owner, edited_files, minutes_or_months, inherited_schedule, overlap_through_another_mount, bad_input,
         s3_buckets, random_rounds]

with MirrorCluster() as cluster:
    for part in suite.chosen(*PARTS):
        part(cluster)
        print('ok:', part.__name__, flush=True)
