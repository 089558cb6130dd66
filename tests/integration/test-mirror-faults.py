#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Mirrors under faults: killed processes, power failures, full and missing disks, a source that is lost, and invalid plans.

    test-mirror-faults.py [PART...]
"""
import ctypes
import fcntl
import json
import os
import random
import shutil
import stat
import struct
import subprocess
import sys

from cluster import BUILD, program, read, sh, skip_part, write, write_tree
from mirrors import MIB, MirrorCluster, differences, judge, put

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


def kills_receiver(c):
    m, phases = Faulty(c, 'killed'), set()
    for call, step in ('/^renameat', 1), ('linkat', 1), ('pwrite64', 5), ('utimensat', 5), ('unlinkat', 5):
        n = 1
        while m.interrupt(call, n):
            phases.add(m.recover(by_finish=n % 2))
            n += step
        assert n > 1, call
    assert phases == {'idle', 'receiving', 'detaching', 'attaching', 'finishing'}, phases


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


def cannot_apply_for_a_while(c):
    """The sender must keep the new snapshot, although a destination that is halfway to it names no snapshot."""
    m = Faulty(c, 'stuck')
    assert m.interrupt('linkat', 1) and phase(m.far) == 'attaching'
    os.rename(m.far + '/state/patch', m.far + '/state/aside')
    c.refuses('cannot complete its last run', 'mirror', 'run', 'stuck')
    os.rename(m.far + '/state/aside', m.far + '/state/patch')
    assert m.recover(by_finish=False) == 'attaching'
    assert len(os.listdir(m.source + '/.snapshots')) == 1


def full_disk(c):
    disk = c.disk('small', '-t tmpfs -o size=4M tmpfs')
    m = Faulty(c, 'full', disk + '/copy')
    sh('cp -a %s/tree %s' % (m.far, m.before))
    for size, name in (5 * MIB, 'new'), (5 * MIB, 'a'):  # The patch fits once, but not twice.
        os.rename(m.source + '/outer', m.source + '/outer-' + name)
        os.mkdir(m.source + '/outer')
        put(m.source + '/' + name, b'x' * size)
        c.refuses('No space left on device', 'mirror', 'run', 'full')
        judge(m.before, m.far + '/tree')
        sh('mount -o remount,size=%dM %s' % (13 if name == 'new' else 32, disk))
        assert c.run('full')['resumed']
        judge(m.source, m.far + '/tree')
        sh('rm -rf {1}; cp -a {0}/tree {1}'.format(m.far, m.before))
    sh('mount -o remount,size=12M ' + disk)
    put(m.source + '/too-large', b'x' * 3 * MIB)
    c.refuses('No space left on device', 'mirror', 'run', 'full')
    os.unlink(m.source + '/too-large')
    assert not c.ask('mirror', 'run', 'full', '--restart')['resumed']
    judge(m.source, m.far + '/tree')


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


# ---- a sender that sends invalid plans (src/cli/mirror/channel.h) ----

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


def bounds_memory(c):
    source, far = c.add('bounded')
    write_tree(source, {'file': 'content'})
    c.run('bounded')
    endless = opening(far) + frame(ITEMS, {1: [item(stat.S_IFLNK, new=(0, 'link'), target='x' * 4000)] * 100}) * 200
    p = subprocess.run(['prlimit', '--data=%d' % (64 << 20), program('tercet'), 'mirror', 'serve', far], input=endless,
                       stdout=subprocess.PIPE, timeout=120, check=False)
    assert p.returncode == 1 and b"half of the receiver's memory" in p.stdout, (p.returncode, p.stdout)
    judge(source, far + '/tree')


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


PARTS = [refuses_invalid_plans, bounds_memory, kills_receiver, kills_sender, loses_power, resumes, cannot_apply_for_a_while, full_disk,
         unprivileged_receiver, source_is_lost]

with MirrorCluster() as cluster:
    for part in [p for p in PARTS if p.__name__ in sys.argv[1:] or len(sys.argv) == 1]:
        part(cluster)
        print('ok:', part.__name__, flush=True)
