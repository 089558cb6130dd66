#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests mirrors under faults: killed processes, power failures, full, emptied and missing disks, files that cannot be copied, operator
mistakes, a lost source and invalid plans.
"""
import ctypes
import fcntl
import glob
import json
import os
import random
import re
import shutil
import stat
import struct
import subprocess
import time

import suite
from bank import Bank, balances
from cluster import BUILD, program, read, sh, skip_part, wait_until, write, write_tree
from mirrors import MIB, Changes, MirrorCluster, differences, judge, put

suite.declare('heavy ram long')

EXT4_IOC_SHUTDOWN, NO_LOG_FLUSH = 0x8004587d, 2
# The receiver is killed when it is about to make the Nth of these calls, if the file "fault" says so.
FAULTY = '''[ -s {0}/fault ] || exec sh -c "$receiver"
read -r call n <{0}/fault; : >{0}/fault
eval exec strace -qq -o /dev/null -e trace=$call -e inject=$call:signal=KILL:when=$n "$receiver"'''


def phase(far):
    return json.loads(read(far + '/state/status.json'))['phase']


def change_everything(top, n):
    """Inverts two directories, swaps two files, changes a type, and creates, patches, links and deletes a file."""
    os.rename(top + '/outer/inner', top + '/spare')
    os.rename(top + '/outer', top + '/spare/inner')
    os.rename(top + '/spare', top + '/outer')
    os.rename(top + '/a', top + '/spare')
    os.rename(top + '/b', top + '/a')
    os.rename(top + '/spare', top + '/b')
    put(top + '/a', b'patch %d' % n, 5000 * n)
    os.unlink(top + '/link')
    os.link(top + '/a', top + '/link')
    if os.path.isdir(top + '/type'):
        shutil.rmtree(top + '/type')
        put(top + '/type', b'file')
    else:
        os.unlink(top + '/type')
        os.makedirs(top + '/type/below')
        put(top + '/type/below/file', b'new')
    os.chmod(top + '/b', 0o600 + n % 8)


class Faulty:
    """A mirror whose receiver can be killed, with a plain copy of what its destination held before the run."""

    def __init__(self, c, name, far=None):
        self.c, self.name, self.far, self.n, self.before = c, name, far or c.far + '/' + name, 0, '%s/%s.before' % (c.far, name)
        self.source, _ = c.add(name, c.wrapper('faulty', FAULTY.format(c.dir)), destination='here:' + self.far)
        write_tree(self.source, {'outer/inner/file': '1', 'outer/file': '2', 'a': '3', 'b': '4', 'link': '5', 'type': '6'})
        c.run(name)

    def interrupt(self, call, n):
        """Returns False if the run completed, because it makes fewer such calls."""
        sh('rm -rf {1}; cp -a {0}/tree {1}'.format(self.far, self.before))
        self.n += 1
        change_everything(self.source, self.n)
        write(self.c.dir + '/fault', '%s %d\n' % (call, n))
        return not self.c.ask('mirror', 'run', self.name, status=None)['ok']

    def recover(self, by_finish):
        """Returns the phase in which the run was interrupted."""
        found = phase(self.far)
        if found == 'receiving':
            judge(self.before, self.far + '/tree')
        elif by_finish:
            self.c.ask('mirror', 'finish', self.far)
            if found != 'idle' or differences(self.before, self.far + '/tree'):  # It is idle before the run too.
                judge(self.source, self.far + '/tree')
        assert not self.c.run(self.name)['repaired']
        judge(self.source, self.far + '/tree')
        return found


@suite.case
def kills_receiver(c):
    m, phases = Faulty(c, 'killed'), set()
    for call, step in ('/^renameat', 1), ('linkat', 1), ('pwrite64', 5), ('utimensat', 5), ('unlinkat', 5):
        n = 1
        while m.interrupt(call, n):
            phases.add(m.recover(by_finish=n % 2))
            n += step
        assert n > 1, call
    assert phases == {'idle', 'receiving', 'detaching', 'attaching', 'finishing'}, phases


@suite.case
def kills_sender(c):
    """Its writes are the greeting, the plan and the data, and its unlinkat deletes the old snapshot."""
    m = Faulty(c, 'sender')
    for n, (call, when) in enumerate((('write', 1), ('write', 2), ('write', 3), ('unlinkat', 1))):
        change_everything(m.source, n)
        p = subprocess.run(['strace', '-qq', '-o', '/dev/null', '-e', 'trace=' + call, '-e', 'inject=%s:signal=KILL:when=%d' % (call, when),
                            *c.command('mirror', 'run', 'sender')], timeout=300, check=False, capture_output=True)
        assert p.returncode == -9, p
        assert not c.run('sender')['repaired']
        judge(m.source, m.far + '/tree')
        assert len(os.listdir(m.source + '/.snapshots')) == 1


@suite.case
def loses_power(c):
    """ext4 is shut down without flushing its journal, so it loses whatever was not synced."""
    image = c.far + '/ext4.img'
    sh('truncate -s 32M {0}; mkfs.ext4 -q -I 256 -E lazy_itable_init=0 {0}'.format(image))
    try:
        disk = c.disk('ext4', '-o loop ' + image)
    except AssertionError:
        return skip_part('the kernel cannot mount ext4 from a loop device', machine=True)
    m, phases = Faulty(c, 'power', disk + '/copy'), set()
    for call, step in ('syncfs', 1), ('fsync', 5):
        n, interrupted = 1, True
        while interrupted:
            interrupted = m.interrupt(call, n)
            fd = os.open(disk, os.O_RDONLY)
            fcntl.ioctl(fd, EXT4_IOC_SHUTDOWN, struct.pack('I', NO_LOG_FLUSH))
            os.close(fd)
            # Another test's mount namespace may keep the filesystem alive, and mounting the same image would then reuse it.
            sh('umount {0} && cp {1} {1}.new && mv {1}.new {1} && mount -o loop {1} {0}'.format(disk, image))
            if not interrupted:
                judge(m.source, m.far + '/tree')
            phases.add(m.recover(by_finish=n % 2))
            n += step
    assert phases >= {'receiving', 'detaching', 'attaching'}, phases
    sh('umount ' + disk)
    c.refuses('check that its disk is mounted', 'mirror', 'run', 'power')
    assert os.listdir(disk) == []


@suite.case
def resumes(c):
    """The receiver is killed after about 60 of 80 MiB. The second run continues from a checkpoint, and sends what has changed since."""
    m = Faulty(c, 'resumed')
    piece = random.Random(1).randbytes(MIB)
    with open(m.source + '/large', 'wb') as f:
        for i in range(80):
            f.write(b'%8d' % i + piece[8:])
    assert m.interrupt('pwrite64', 62 + 2) and phase(m.far) == 'receiving'
    write(m.source + '/later', 'x')
    result = c.run('resumed')
    assert result['resumed'] and 0 < result['data_bytes'] < 80 * MIB, result  # Checkpoints also depend on the time.
    sh('diff -r %s %s/tree' % (m.source, m.far))


@suite.case
def cannot_apply_for_a_while(c):
    """The sender must keep the new snapshot, although a destination that is halfway to it names no snapshot."""
    m = Faulty(c, 'stuck')
    assert m.interrupt('linkat', 1) and phase(m.far) == 'attaching'
    os.rename(m.far + '/state/patch', m.far + '/state/aside')
    c.refuses('cannot complete its last run', 'mirror', 'run', 'stuck')
    os.rename(m.far + '/state/aside', m.far + '/state/patch')
    assert m.recover(by_finish=False) == 'attaching'
    assert len(os.listdir(m.source + '/.snapshots')) == 1


@suite.case
def abandons_resume(c):
    """The resumed run fails at the receiver, whose plan is corrupt. The same command then makes a new run."""
    m = Faulty(c, 'abandoned')
    assert m.interrupt('syncfs', 2) and phase(m.far) == 'receiving'
    write(m.far + '/state/plan', 'x' * 100)
    assert not c.run('abandoned')['resumed']
    judge(m.source, m.far + '/tree')
    assert len(os.listdir(m.source + '/.snapshots')) == 1


# ---- files that cannot be copied ----

def skipped(c, name, *prefix):
    """Makes a run that must fail, and returns what it says about each file. The whole copy must not have been compared."""
    p = subprocess.run([*prefix, *c.command('mirror', 'run', name)], capture_output=True, text=True, timeout=300, check=False)
    assert p.returncode == 1 and 'verything else was copied' in p.stderr and 'comparing' not in p.stderr, p
    return dict(re.findall(r'(\S+) was ((?:not|copied without) .*)', p.stderr))


def converges(c, name, source, far):
    result = c.run(name)
    assert not result['repaired'], result
    judge(source, far + '/tree')
    c.ask('mirror', 'finish', far)
    return result


def loop_disk(c, name, size, mkfs):
    if not shutil.which(mkfs.split()[0]):
        return skip_part('%s is not installed: tools/install-deps --tests' % mkfs.split()[0])
    sh('truncate -s {1} {0}; {2} {0} >/dev/null'.format('%s/%s.img' % (c.far, name), size, mkfs))
    try:
        return c.disk(name, '-o loop %s/%s.img' % (c.far, name))
    except AssertionError:
        return skip_part('the kernel cannot mount %s from a loop device' % name, machine=True)


@suite.case
def refused_files(c):
    """ext4 stores no file of 17 TiB, no attribute of 5000 bytes and no time after 2446, and Linux lists no 64 KiB of attribute names."""
    disk = loop_disk(c, 'refusing', '32M', 'mkfs.ext4 -q -b 4096 -I 256')
    if not disk:
        return
    far = disk + '/copy'
    source, _ = c.add('refused', destination=far)
    write_tree(source, {'work': 'monday', **{'dir/' + name: 'old' for name in ('grown', 'replaced', 'tagged', 'listed', 'sub/file')}})
    os.link(source + '/dir/grown', source + '/grown-too')
    c.run('refused')
    write_tree(source, {'work': 'tuesday', **{'dir/' + name: 'new' for name in ('huge', 'spare', 'future', 'tagged', 'new-tagged')}})
    put(source + '/dir/grown', b'new')
    for name in 'huge', 'spare', 'grown':
        os.truncate(source + '/dir/' + name, 17 << 40)
    os.rename(source + '/dir/spare', source + '/dir/replaced')
    for name in 'tagged', 'new-tagged', 'sub':
        os.setxattr(source + '/dir/' + name, 'user.large', b'x' * 5000)
    many = ['user.%0250d' % i for i in range(260)]
    for name in many:
        os.setxattr(source + '/dir/listed', name, b'')
    os.utime(source + '/dir/future', (0, 16725225600))
    expected = {'huge': 'not copied: the destination refused it (File too large)', 'grown': 'not updated', 'replaced': 'not updated',
                'tagged': 'extended attributes', 'new-tagged': 'extended attributes', 'sub': 'extended attributes',
                'future': 'modification time', 'listed': 'reading the source failed'}
    for directory in 'dir', 'renamed':
        os.rename(source + '/dir', source + '/' + directory)
        write(source + '/work', directory)
        found = skipped(c, 'refused')
        if 'grown-too' in found:  # A file with several links is named once.
            found[directory + '/grown'] = found.pop('grown-too')
        assert len(found) == len(expected) and all(words in found[directory + '/' + name] for name, words in expected.items()), found
        copy = '%s/tree/%s/' % (far, directory)
        assert read(far + '/tree/work') == directory and not os.path.exists(copy + 'huge')
        assert [read(copy + name) for name in ('grown', 'replaced', 'tagged', 'future')] == ['old', 'old', 'new', 'new']
    c.refuses('8 files were skipped', 'mirror', 'finish', far)
    assert {'renamed/' + name for name in expected} <= {d['path'] for d in c.ask('mirror', 'verify', 'refused', status=1)['differences']}
    for repaired in False, True:
        if repaired:
            os.utime(source + '/renamed/future', (0, 16725225600))
            assert list(skipped(c, 'refused')) == ['renamed/future']
            c.refuses('cannot store its modification time', 'mirror', 'verify', 'refused', '--repair')
        else:
            os.unlink(source + '/renamed/replaced')
            for name in 'huge', 'grown':
                os.truncate(source + '/renamed/' + name, 3)
            for name in 'tagged', 'new-tagged', 'sub':
                os.removexattr(source + '/renamed/' + name, 'user.large')
            for name in many[1:]:
                os.removexattr(source + '/renamed/listed', name)
        os.utime(source + '/renamed/future')
        assert converges(c, 'refused', source, far)['method'] == 'index'
    c.ask('mirror', 'verify', 'refused')


def loader_reads():
    """The dynamic loader calls pread64 this often. The sender's later calls read the source's data."""
    return int(sh('strace -qq -e trace=pread64 %s --version 2>&1 | grep -c ^pread64 || :' % program('tercet')))


def failing_reads(step=1):
    """A command prefix that makes every @step-th read of the source's data fail."""
    inject = 'inject=pread64:error=EIO:when=%d+%d' % (loader_reads() + 1, step)
    return 'strace', '-qq', '-o', '/dev/null', '-e', 'trace=pread64', '-e', inject


@suite.case
def unreadable_files(c):
    """The copy of a file that cannot be read may be the only good one, so neither a run nor a repair touches it."""
    source, far = c.add('unreadable')
    write_tree(source, {'patched': 'old' * 5000, 'same': 'old', 'deleted': 'old'})
    c.run('unreadable')
    before = os.stat(source + '/patched')
    put(source + '/patched', b'new')
    sh('fallocate -p -o 4096 -l 4096 %s/patched' % source)
    os.utime(source + '/patched', ns=(before.st_atime_ns, before.st_mtime_ns))
    os.rename(source + '/deleted', source + '/moved')
    write(source + '/new', 'new')
    for _ in range(2):
        found = skipped(c, 'unreadable', *failing_reads())
        assert sorted(found) == ['new', 'patched'] and 'reading the source failed (Input/output error)' in found['new'], found
        assert sorted(os.listdir(far + '/tree')) == ['moved', 'patched', 'same'] and read(far + '/tree/patched') == 'old' * 5000
    assert [d['path'] for d in c.ask('mirror', 'verify', 'unreadable', '--quick', status=1)['differences']] == ['new', 'patched']
    converges(c, 'unreadable', source, far)
    p = subprocess.run([*failing_reads(), *c.command('mirror', 'verify', 'unreadable', '--repair')], capture_output=True, text=True,
                       timeout=300, check=False)
    assert p.returncode == 1 and 'same: cannot be read at the source' in p.stdout and '4 files cannot be read' in p.stderr, p
    judge(source, far + '/tree')
    p = subprocess.run([*failing_reads(), *c.command('mirror', 'verify', 'unreadable')], capture_output=True, text=True, timeout=300,
                       check=False)
    assert p.returncode == 1 and 'restore from ' + far in p.stderr and '--repair' not in p.stderr, p


@suite.case
def unreadable_clone(c):
    """A file with a lost block can be moved by cloning and deleting it, as S3 clients do. Its only good copy must survive that."""
    source, far = c.add('moving')
    write_tree(source, {'file': 'good' * 5000, 'dir/file': 'also good' * 5000})
    c.run('moving')
    c.tercet('clone', source + '/file', source + '/one')
    c.tercet('clone', source + '/dir/file', source + '/two')
    sh('rm -r {0}/file {0}/dir'.format(source))
    assert sorted(skipped(c, 'moving', *failing_reads())) == ['one', 'two'] and not os.listdir(far + '/tree')
    kept = glob.glob(far + '/displaced/*/*.file') + glob.glob(far + '/displaced/*/*.dir/file')
    assert list(map(read, kept)) == ['good' * 5000, 'also good' * 5000], kept
    converges(c, 'moving', source, far)


@suite.case
def unreadable_database(c):
    """Only the database has a lost block. Its log stays as old as its copy, and one that the source has deleted is preserved."""
    source, far = c.add('bank')
    Bank(source + '/db', 'wal').move(0, 1).crash()
    c.run('bank')
    Bank(source + '/db', 'wal').run('pragma wal_checkpoint(truncate)').move(1, 5).crash()
    write(source + '/other', 'other')
    first_read = *failing_reads()[:-1], 'inject=pread64:error=EIO:when=%d' % (loader_reads() + 1)
    found = skipped(c, 'bank', *first_read)
    assert 'tercet damaged' in found['db'] and 'same SQLite database' in found['db-wal'], found
    sh('cp -a {0}/tree {0}.checked'.format(far))
    assert balances(far + '.checked/db') == {0: 900, 1: 1100} and read(far + '/tree/other') == 'other'
    assert balances(source + '/db') == {0: 900, 5: 1100}  # This deletes the log.
    assert list(skipped(c, 'bank', *failing_reads())) == ['db']
    sh('cp -a {0}/tree {0}.preserved; cp {0}/displaced/*/*.db-wal {0}.preserved/db-wal'.format(far))
    assert balances(far + '.preserved/db') == {0: 900, 1: 1100}
    converges(c, 'bank', source, far)


@suite.case
def refused_names(c):
    """Random changes, while the destination refuses the name "c" and some reads of the source fail. Once that
    ends, one incremental run must make up for everything. TERCET_SEED and TERCET_ROUNDS vary it."""
    ssh = c.wrapper('refusing-names', '''[ -e %s/refuse ] || exec sh -c "$receiver"
eval exec strace -qq -o /dev/null -P c -e trace=%%file -e inject=%%file:error=ENAMETOOLONG "$receiver"''' % c.dir)
    first = int(os.environ.get('TERCET_SEED', 1))
    for seed in range(first, first + int(os.environ.get('TERCET_ROUNDS', 1))):
        name = 'names%d' % seed
        source, far = c.add(name, ssh, destination='here:%s/%s' % (c.far, name))
        os.mkdir(source + '-outside')
        write(c.dir + '/refuse', '')
        write_tree(source, {'c/linked': '1', 'a/c': '2', 'b/file': '3'})
        os.link(source + '/c/linked', source + '/b/linked')
        os.link(source + '/a/c', source + '/b/d')
        assert sorted(skipped(c, name)) == ['a/c', 'c'] and read(far + '/tree/b/linked') + read(far + '/tree/b/d') == '12'
        changes = Changes(c, [c.top], name, name + '-outside', random.Random(seed))
        for step in 3, 1000, 2:
            changes.make(40)
            p = subprocess.run([*failing_reads(step), *c.command('mirror', 'run', name)], capture_output=True, text=True, timeout=300,
                               check=False)
            assert 'comparing' not in p.stderr and (p.returncode == 0 or 'verything else was copied' in p.stderr), p
        os.unlink(c.dir + '/refuse')
        changes.make(10)
        converges(c, name, source, far)


@suite.case
def too_many_links(c):
    ssh = c.wrapper('refusing-links', '''[ -e %s/no-links ] || exec sh -c "$receiver"
eval exec strace -qq -o /dev/null -e trace=linkat -e inject=linkat:error=EMLINK "$receiver"''' % c.dir)
    source, far = c.add('linked', ssh, destination='here:%s/linked' % c.far)
    write(source + '/file', 'old')
    c.run('linked')
    write(c.dir + '/no-links', '')
    os.link(source + '/file', source + '/another')
    for text in 'one', 'two':
        put(source + '/file', text.encode())
        found = skipped(c, 'linked')
        assert list(found) == ['another'] and 'Too many links' in found['another'] and read(far + '/tree/file') == text, found
    os.unlink(c.dir + '/no-links')
    converges(c, 'linked', source, far)


@suite.case
def xfs_and_btrfs(c):
    """XFS lists each ACL twice and limits symbolic links to 1023 bytes. Btrfs limits an attribute to less than 16 KiB."""
    for name, size, refused in ('xfs', '320M', 'symlink'), ('btrfs', '128M', 'tagged'):
        disk = loop_disk(c, name, size, 'mkfs.%s -q' % name)
        if not disk:
            continue
        far = disk + '/copy'
        source, _ = c.add(name, destination=far)
        write_tree(source, {'dir/one': '1', 'dir/two': '2', 'tagged': '3'})
        sh('setfacl -m u:7:r {0}/dir/* {0}/dir; setfacl -d -m u:8:r {0}/dir'.format(source))
        c.run(name)
        c.ask('mirror', 'verify', name)
        assert 'system.posix_acl_access' in os.listxattr(far + '/tree/dir/one')
        sh('setfacl -R -b ' + source)
        put(source + '/dir/two', b'patch', 5000)
        os.symlink('x' * 2000, source + '/symlink')
        os.setxattr(source + '/tagged', 'user.large', b'x' * 20000)
        assert list(skipped(c, name)) == [refused]
        os.unlink(source + '/' + refused)
        converges(c, name, source, far)
        c.ask('mirror', 'verify', name)
        sh('umount %s; rm %s/%s.img' % (disk, c.far, name))


@suite.case
def full_disk(c):
    """What does not fit is skipped, and the rest of the run, which may free space, is applied."""
    disk = c.disk('small', '-t tmpfs -o size=12M tmpfs')
    far = disk + '/copy'
    source, _ = c.add('full', destination=far)
    put(source + '/image', b'x' * 7 * MIB)
    c.run('full')
    put(source + '/a-large', b'x' * 30 * MIB)
    put(source + '/image', b'y' * 2 * MIB)  # The patch fits once, but not twice.
    write(source + '/small', 'small')
    found = skipped(c, 'full')
    assert sorted(found) == ['a-large', 'image'] and all('No space left on device' in text for text in found.values()), found
    assert read(far + '/tree/small') == 'small' and read(far + '/tree/image') == 'x' * 7 * MIB
    os.truncate(source + '/a-large', 8 * MIB)
    sh('mount -o remount,size=14M ' + disk)  # This is enough for the patch, but not for a second copy of the file.
    assert list(skipped(c, 'full')) == ['a-large']
    os.unlink(source + '/image')
    assert list(skipped(c, 'full')) == ['a-large']
    converges(c, 'full', source, far)


@suite.case
def killed_while_skipping(c):
    """Wherever the receiver is killed, it neither forgets a skipped file nor deletes the one that it should have replaced."""
    m = Faulty(c, 'skipping', c.disk('tight', '-t tmpfs -o size=3M tmpfs') + '/copy')
    write(m.source + '/replaced', 'old')
    c.run('skipping')
    put(m.source + '/spare', b'x' * 2 * MIB)
    os.rename(m.source + '/spare', m.source + '/replaced')
    phases = set()
    for n in range(1, 100, 2):
        assert m.interrupt('/^renameat', n)
        found = phase(m.far)
        phases.add(found)
        assert list(skipped(c, 'skipping')) == ['replaced'] and read(m.far + '/tree/replaced') == 'old'
        if found in ('finishing', 'idle') and 'attaching' in phases:
            break
    assert phases >= {'receiving', 'detaching', 'attaching'}, phases
    os.truncate(m.source + '/replaced', 10)
    converges(c, 'skipping', m.source, m.far)


# ---- slips ----

@suite.case
def emptied_copy(c):
    source, far = c.add('emptied')
    write_tree(source, {'home/%s/%d' % (user, i): user for user in ('anna', 'bert') for i in range(3)})
    c.run('emptied')
    for damage in 'rm -r tree/*', 'rm tree/home/bert/*', 'find tree -type f -delete', 'rm -r tree':
        sh('cd %s; %s' % (far, damage))
        c.refuses('holds no', 'mirror', 'finish', far)
        if damage == 'rm -r tree':
            c.refuses('its tree was deleted', 'mirror', 'run', 'emptied')
            c.add('emptied')
        assert c.ask('mirror', 'verify', 'emptied', status=1)['differences']
        assert c.run('emptied')['repaired']
        assert converges(c, 'emptied', source, far)['method'] == 'index'
    sh('rm -r %s/home' % source)
    c.run('emptied')
    converges(c, 'emptied', source, far)


@suite.case
def interrupted_refill(c):
    """The cluster reports the loss although the sender dies before it has a result, and the refill resumes like any run."""
    def failed():
        return next(x for x in c.status_of('meta-1')['snapshots']['mirrors'] if x['name'] == 'refilled')['run_failed']

    m = Faulty(c, 'refilled')
    for damage in 'rm -r %s/tree/*', 'rm -r %s/tree/outer':
        sh(damage % m.far)
        p = subprocess.run(['strace', '-qq', '-o', '/dev/null', '-e', 'trace=pread64', '-e',
                            'inject=pread64:signal=KILL:when=%d' % (loader_reads() + 1), *c.command('mirror', 'run', 'refilled')],
                           timeout=300, check=False, capture_output=True)
        assert p.returncode == -9 and failed(), p
        c.refuses('holds no complete copy', 'mirror', 'finish', m.far)
        assert converges(c, 'refilled', m.source, m.far)['resumed'] and not failed()


@suite.case
def incomplete_restore(c):
    """A source that lacks most of the copy takes it over."""
    source, far = c.add('restored')
    write_tree(source, {'kept': 'kept', 'dir/partial': 'all of it', 'dir/lost': 'lost', 'tree/below/lost': 'lost'})
    c.run('restored')
    sh('cp -a {1}/tree {1}.before; rm -r {0}/tree {0}/dir/lost; truncate -s 3 {0}/dir/partial'.format(source, far))
    c.add('restored', '--take-over')
    found = {d['path']: d['difference'] for d in c.ask('mirror', 'verify', 'restored', status=1)['differences']}
    assert found['tree'] == found['dir/lost'] == 'not in the source' and found['dir/partial'] == 'size differs', found
    judge(far + '.before', far + '/tree')
    assert len(os.listdir(source + '/.snapshots')) == 1
    said = c.tercet('mirror', 'verify', 'restored', '--repair')
    converges(c, 'restored', source, far)
    displaced, = glob.glob(far + '/displaced/*')
    assert displaced in said.stdout + (said.stderr or ''), said
    assert sh('diff -r %s.before %s || :' % (far, displaced)) == 'Only in %s.before: kept\n' % far


@suite.case
def repairs_preserve(c):
    """Each repair has a directory of its own, also for what a run that cannot be completed has taken out of the tree."""
    m = Faulty(c, 'preserving')
    for text in 'first', 'second':
        write(m.far + '/tree/a', text)
        c.ask('mirror', 'verify', 'preserving', '--repair')
    assert sorted(map(read, glob.glob(m.far + '/displaced/*/a'))) == ['first', 'second']
    assert m.interrupt('linkat', 1) and phase(m.far) == 'attaching'
    os.unlink(m.far + '/state/patch')
    c.ask('mirror', 'verify', 'preserving', '--repair')
    assert sorted(map(read, glob.glob(m.far + '/displaced/*/.tercet-unfinished-run/*'))) == ['5', '6']
    converges(c, 'preserving', m.source, m.far)


@suite.case
def source_is_recovered(c):
    """The one surviving node has missed the data of two files. Neither a run nor a repair may cost their copies."""
    source, far = c.add('recovered')
    c.daemons['storage-1'].stop()
    write_tree(source, {'kept': 'good', 'deleted': 'good'})
    c.run('recovered')
    c.mounts[0].umount()
    for name in 'storage-2', 'storage-3':
        c.daemons[name].kill()
        sh('rm -rf %s/*' % c.data(name))
    c.daemons['storage-1'].start()
    wait_until('the recovery', lambda: c.tercet('recover', '--lost=2,3', '--yes-i-lose-data', '--state=' + c.dir, check=False,
                                                timeout=180).returncode == 0, 180, 0.5)
    for name in 'storage-2', 'storage-3':
        c.daemons[name].start()
    wait_until('the rebuild', lambda: c.status_of('meta-1')['pgs']['healthy'] == 8, 180, 0.2)
    c.mounts[0].mount()
    assert read(source + '/kept') == '\0' * 4
    assert any('mirror recovered of' in p['what'] and 'restore what' in p['cure'] for p in c.problems())
    assert c.ask('mirror', 'status', 'recovered', status=1)[0]['recovered']
    os.unlink(source + '/deleted')
    c.refuses('restore the lost files from the copy', 'mirror', 'run', 'recovered')
    assert 'Restore the files that the source has lost' in c.tercet('mirror', 'verify', 'recovered', check=False).stdout
    assert read(far + '/tree/kept') == read(far + '/tree/deleted') == 'good'
    c.ask('mirror', 'verify', 'recovered', '--repair')
    assert list(map(read, glob.glob(far + '/displaced/*/*'))) == ['good', 'good']
    converges(c, 'recovered', source, far)
    assert c.ask('mirror', 'status', 'recovered')[0]['state'] == 'ok'


@suite.case
def retention(c):
    """The destination is on the same cluster. Each snapshot's name says when it was taken."""
    def take(age_s):
        os.mkdir(time.strftime(far + '/.snapshots/received.%Y-%m-%dT%H%M%SZ', time.gmtime(now - age_s)))

    def count():
        return len(glob.glob(far + '/.snapshots/received.*'))

    far, now = c.top + '/retained-copy', time.time()
    source, _ = c.add('retained', destination=far)
    for days in 100, 99, 2, 1:
        take(days * 86400)
    for keep, remaining in ('6M', 5), ('3', 5), ('172000', 5):
        c.add('retained', '--keep=' + keep, destination=far)
        c.run('retained')
        assert count() == remaining, (keep, count())

    # A run that fails still deletes what has expired, which may be what fills the destination.
    c.add('retained', '--keep=1s', '--take-over', destination=far)
    write(far + '/tree/foreign', '')
    wait_until('expiry', lambda: not c.ask('mirror', 'run', 'retained', status=1)['ok'] and count() == 1, 60, 0.5)

    # Frequent runs get spaced snapshots, so that they never reach the limit.
    c.add('retained', destination=far)
    for minutes in range(1, 95):
        take(60 * minutes)
    c.ask('mirror', 'verify', 'retained', '--repair')
    write(source + '/file', 'new')
    converges(c, 'retained', source, far)
    assert count() == 96


@suite.case
def unprivileged_receiver(c):
    os.chmod(c.dir, 0o755)
    os.makedirs(c.far + '/bin')
    shutil.copy(program('tercet'), c.far + '/bin')
    far = c.far + '/user'
    os.mkdir(far)
    os.chown(far, 1, 1)
    ssh = c.wrapper('as-user', 'PATH=%s/bin:$PATH exec setpriv --reuid=1 --regid=1 --clear-groups sh -c "$receiver"' % c.far)
    source = c.top + '/user'
    write_tree(source, {'closed/secret': 'old'})
    sh('chmod 0 {0}/closed/secret; chmod 555 {0}/closed'.format(source))
    c.refuses('--without=owners', 'mirror', 'add', 'user', source, 'here:' + far, ssh)
    c.add('user', ssh, '--without=owners', destination='here:' + far)
    for text in 'old', 'new':
        put(source + '/closed/secret', text.encode())
        write(source + '/closed/' + text, text)
        c.run('user')
        sh('diff -r %s %s/tree' % (source, far))
    c.ask('mirror', 'verify', 'user')
    os.mknod(source + '/device', 0o020600, os.makedev(1, 3))
    assert list(skipped(c, 'user')) == ['device']


# ---- a sender that sends invalid plans (src/mirror/channel.h) ----

HELLO, BEGIN, ITEMS, READY, MISMATCH, DATA, COMMIT, DONE, ERROR = 1, 3, 4, 5, 6, 8, 9, 10, 13
PATCH, LINK = 2, 4


def pack(value):
    if isinstance(value, bool):
        return b'\xc3' if value else b'\xc2'
    if isinstance(value, int):
        return b'\xcf' + struct.pack('>Q', value)
    if isinstance(value, (str, bytes)):
        return (b'\xdb' if isinstance(value, str) else b'\xc6') + struct.pack('>I', len(value)) + os.fsencode(value)
    if isinstance(value, list):
        return b'\xdc' + struct.pack('>H', len(value)) + b''.join(map(pack, value))
    return b'\xde' + struct.pack('>H', len(value)) + b''.join(bytes([key]) + pack(v) for key, v in sorted(value.items()))


def frame(kind, fields):
    xxh3 = ctypes.CDLL('libxxhash.so.0').XXH3_64bits
    xxh3.restype, xxh3.argtypes = ctypes.c_uint64, (ctypes.c_char_p, ctypes.c_size_t)
    body = pack(fields)
    header = b'TCW1' + struct.pack('<BBHIIIIQQ', 2, 0, kind, 0, len(body), 0, 0, 0, 0)
    return header + struct.pack('<Q', xxh3(header + bytes(8) + body, 48 + len(body))) + body


def item(mode, old=None, new=None, flags=0, link=0, size=0, target=''):
    fields = {5: flags, 6: link, 7: mode | 0o755, 10: size, 14: target}
    for key, place in (1, old), (3, new):
        if place:
            fields[key], fields[key + 1] = place
    return fields


def opening(far):
    status = json.loads(read(far + '/state/status.json'))
    return frame(HELLO, {1: 1, 2: status['cluster'], 3: status['directory'], 4: status['mirror']}) + frame(BEGIN, {1: {1: 99, 2: 99}})


def offer(far, items, data=()):
    """Sends a whole run. Returns the types of the answers, and all that the receiver said."""
    stream = [opening(far), frame(ITEMS, {1: [item(stat.S_IFDIR, (0, '.'), (0, '.'))] + items, 2: True}), *[frame(DATA, d) for d in data],
              frame(COMMIT, {1: '{}'})]
    p = subprocess.run([program('tercet'), 'mirror', 'serve', far], input=b''.join(stream), stdout=subprocess.PIPE, timeout=120,
                       check=False)
    assert p.returncode in (0, 1), p
    kinds, at = [], 0
    while at < len(p.stdout):
        kind, _, length = struct.unpack_from('<HII', p.stdout, at + 6)
        kinds.append(kind)
        at += 48 + length
    return kinds, p.stdout


@suite.case
def refuses_invalid_plans(c):
    source, far = c.add('guarded')
    outside = c.far + '/outside'
    write_tree(outside, {'file': 'untouched'})
    write_tree(source, {'file': 'content', 'dir/file': 'content'})
    os.symlink(outside, source + '/to-dir')
    os.symlink(outside + '/file', source + '/to-file')
    c.run('guarded')
    sh('cp -a {0} {0}.before'.format(outside))
    reg, directory, symlink = stat.S_IFREG, stat.S_IFDIR, stat.S_IFLNK
    evil = {1: 1, 3: b'evil'}
    for answer, items, data in (
            (b'invalid name', [item(directory, (0, '..'), (0, '..')), item(reg, new=(1, 'evil'))], []),
            (b'invalid name', [item(reg, new=(0, '../evil'))], []),
            (b'invalid name', [item(reg, new=(0, outside + '/evil'))], []),
            (b'contains a NUL', [item(directory, (0, '..\0'), (0, '..\0'))], []),
            (b'not in a directory', [item(symlink, new=(0, 'new'), target=outside), item(reg, new=(1, 'evil'))], []),
            (b'not in a directory', [item(directory, (0, 'dir'), (1, 'dir'))], []),
            (b'not in a directory', [item(reg, (7, 'file'))], []),
            (b'same place', [item(symlink, new=(0, 'new'), target=outside), item(directory, new=(0, 'new')), item(reg, new=(2, 'x'))], []),
            (b'invalid link', [item(reg, new=(0, 'new'), flags=LINK, link=9)], []),
            (MISMATCH, [item(directory, (0, 'to-dir'), (0, 'to-dir')), item(reg, new=(1, 'evil'))], []),
            (MISMATCH, [item(directory, (0, 'to-dir')), item(reg, (1, 'file'), (0, 'stolen'))], []),
            (MISMATCH, [item(reg, (0, 'to-file'), (0, 'to-file'), flags=PATCH, size=4)], [evil]),
            (MISMATCH, [item(directory, new=(0, 'to-dir')), item(reg, new=(1, 'evil'))], []),
            (b'does not match the plan', [item(symlink, new=(0, 'new'), target=outside + '/file', size=4)], [evil]),
            (b'does not match the plan', [item(reg, (0, 'file'), (0, 'file'), flags=PATCH, size=3)], [evil])):
        kinds, said = offer(far, items, data)
        assert kinds[-1] == ERROR and DONE not in kinds and answer in (kinds if answer == MISMATCH else said), (items, kinds, said)
        judge(source, far + '/tree')
    judge(outside + '.before', outside)
    assert offer(far, [item(reg, new=(0, 'valid'), size=4)], [evil])[0][1:] == [READY, DONE]
    assert read(far + '/tree/valid') == 'evil'


@suite.case
def bounds_memory(c):
    source, far = c.add('bounded')
    write_tree(source, {'file': 'content'})
    c.run('bounded')
    endless = opening(far) + frame(ITEMS, {1: [item(stat.S_IFLNK, new=(0, 'link'), target='x' * 4000)] * 100}) * 200
    p = subprocess.run(['prlimit', '--data=%d' % (64 << 20), program('tercet'), 'mirror', 'serve', far], input=endless,
                       stdout=subprocess.PIPE, timeout=120, check=False)
    assert p.returncode == 1 and b"half of the receiver's memory" in p.stdout, (p.returncode, p.stdout)
    judge(source, far + '/tree')


@suite.case
def source_is_lost(c):
    """This ends the cluster. Without it, a destination is exactly the old snapshot, or can be completed to the new one."""
    receiving, applying = Faulty(c, 'receiving'), Faulty(c, 'applying')
    assert receiving.interrupt('syncfs', 2) and phase(receiving.far) == 'receiving'
    assert applying.interrupt('linkat', 1) and phase(applying.far) == 'attaching'
    sh('cp -a %s %s/expected' % (applying.source, c.far))
    c.kill_all()
    for m, expected in (receiving, receiving.before), (applying, c.far + '/expected'):
        assert 'is a complete copy as of' in sh('%s/tools/tercet mirror finish %s' % (BUILD, m.far))
        judge(expected, m.far + '/tree')


PARTS = [refuses_invalid_plans, bounds_memory, kills_receiver, kills_sender, loses_power, resumes, cannot_apply_for_a_while,
         abandons_resume, refused_files, unreadable_files, unreadable_clone, unreadable_database, refused_names, too_many_links,
         xfs_and_btrfs, full_disk, killed_while_skipping, emptied_copy, interrupted_refill, incomplete_restore, repairs_preserve, retention,
         unprivileged_receiver, source_is_recovered, source_is_lost]

with MirrorCluster() as cluster:
    for part in suite.chosen(*PARTS):
        part(cluster)
        print('ok:', part.__name__, flush=True)
