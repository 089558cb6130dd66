#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""The CSI node service binds volumes for pods, keeps the pods inside them, and ends every call even without servers or a live mount.

The test plays the kubelet, whose directory is a shared mount, and the driver runs in a mount namespace of its own. Volumes are created by
hand through a second mount."""
import suite
from csi import Client, Driver, capability, fails
import contextlib, errno, json, os, shutil, signal, struct, subprocess, sys, time
from cluster import Cluster, fails_with, isolate_mounts, may_fail_with, need_fuse, program, read, sh, skip_part, wait_until, write

suite.declare('sanitized ram')

NODE_OPTIONS = 'snapdir=none,containers=restricted'
MIB = 1 << 20
# What containerd gives root in a container by default.
CAPABILITIES = ('chown', 'dac_override', 'fowner', 'fsetid', 'kill', 'setgid', 'setuid', 'setpcap', 'net_bind_service', 'net_raw',
                'sys_chroot', 'mknod', 'audit_write', 'setfcap')


def mounts(below):
    """The mount points at and below a path, each with its set of options."""
    rows = [line.split() for line in read('/proc/self/mountinfo').splitlines()]
    found = [(row[4].replace('\\040', ' '), set(row[5].split(',')) - {'relatime'}) for row in rows]
    return [(path, options) for path, options in found if (path + '/').startswith(below + '/')]


class Node:
    def __init__(self, c):
        self.c, self.pods = c, c.dir + '/kubelet/pods'
        self.admin = c.mount('admin').path + '/k8s'
        os.makedirs(self.admin + '/volumes')
        self.mount = c.mount('node', NODE_OPTIONS + ',suid,dev')
        self.root = self.mount.path + '/k8s'
        os.makedirs(self.pods)
        os.mkdir(c.dir + '/box')
        sh('mount -t tmpfs --make-shared tmpfs ' + self.pods)
        self.d = self.driver(within=['unshare', '--mount', '--propagation=unchanged'])

    def driver(self, *options, root=None, timeout='10min', **more):
        return Driver(self.c.dir, root or self.root, '--node=worker', '--mount-timeout=' + timeout, *options, **more)

    def volume(self, name, size=None):
        data = '%s/volumes/%s/data' % (self.admin, name)
        os.makedirs(data)
        if size:
            self.c.tercet('quota', 'set', data, '--bytes=%d' % size)
        return data

    def at(self, pod, volume):
        """The arguments that name the volume's target in a pod's directory."""
        os.makedirs('%s/%s' % (self.pods, pod), exist_ok=True)
        return {'volume_id': volume, 'target_path': '%s/%s/mount' % (self.pods, pod)}

    def publish(self, at, d=None, **fields):
        (d or self.d).NodePublishVolume(**{'volume_capability': capability(), **at, **fields})
        return at['target_path']

    def unpublish(self, at, d=None):
        (d or self.d).NodeUnpublishVolume(**at)
        assert not mounts(at['target_path']) and not os.path.lexists(at['target_path'])

    def stats(self, at, d=None):
        return (d or self.d).NodeGetVolumeStats(volume_id=at['volume_id'], volume_path=at['target_path'])

    def pod(self, target, *command):
        """The command line of a container that has the volume as its working directory, but no other Tercet mount and no key."""
        setup = '''others=$(awk '$3 == "fuse.tercet" { print $2 }' /proc/self/mounts)
            mount -i --bind "$1" "$2" && umount -i -l -c $others && mount --bind /dev/null "$3" && cd "$2" && shift 3 && exec "$@"'''
        return ['unshare', '--mount', '--pid', '--kill-child', '--mount-proc', 'sh', '-c', setup, 'sh', target, self.c.dir + '/box',
                self.c.key, 'setpriv', '--bounding-set=-all,+' + ',+'.join(CAPABILITIES), '--inh-caps=-all', *command]

    def run(self, target, *command):
        r = subprocess.run(self.pod(target, *command), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=120)
        return r.returncode, r.stdout


@suite.case
def registration(n):
    assert n.d.NodeGetInfo().node_id == 'worker'
    assert sorted(c.rpc.type for c in n.d.NodeGetCapabilities().capabilities) == [2, 4, 5, 6]
    path = n.c.dir + '/registration.sock'
    for options in (['--registration=' + path], ['--registration=' + path, '--kubelet-endpoint=relative'], ['--mount-timeout=0']):
        assert subprocess.run(n.driver(*options, name='unused').args, stderr=subprocess.DEVNULL, timeout=60).returncode == 2
    with n.driver('--registration=' + path, '--kubelet-endpoint=/plugins/csi.sock', '--name=other.tercet', name='registered') as d:
        kubelet = Client(path)
        info = kubelet.GetInfo()
        assert (info.type, info.name, info.endpoint) == ('CSIPlugin', 'other.tercet', '/plugins/csi.sock')
        assert info.supported_versions == ['1.0.0']
        kubelet.NotifyRegistrationStatus(error='first line\nsecond line')
        kubelet.NotifyRegistrationStatus(plugin_registered=True)
        assert d.said('could not register') and d.said('has registered') and not d.said('\nsecond line')
        fails('UNIMPLEMENTED', kubelet.NodeGetInfo)
        kubelet.channel.close()
        n.volume('registered')
        at = n.at('registered', 'registered')
        assert 'Bidirectional' in fails('FAILED_PRECONDITION', n.publish, at, d, target_path=n.c.dir + '/private')
        n.publish(at, d)
        n.unpublish(at, d)
    assert not os.path.exists(path)


@suite.case
def publishing(n):
    at = n.at('a pod', 'new')
    for _ in range(2):  # The node's mount caches that the volume does not exist.
        fails('NOT_FOUND', n.publish, at)
    assert not os.path.exists(at['target_path'])
    data = n.volume('new', 8 * MIB)
    for _ in range(2):
        target = n.publish(at)
        assert mounts(n.pods + '/a pod') == [(target, {'rw', 'nosuid', 'nodev'})]
    n.publish(at, target_path=target.replace('/a pod/', '//a pod/./') + '/')
    write(target + '/file', bytes(MIB))
    wait_until('the usage', lambda: [(u.unit, u.total, u.used, u.available) for u in n.stats(at).usage][0] == (1, 8 * MIB, MIB, 7 * MIB))
    assert not n.stats(at).volume_condition.abnormal and len(n.stats(at).usage) == 1
    n.c.tercet('quota', 'set', data, '--files=5000')
    wait_until('the file quota', lambda: [(u.unit, u.total) for u in n.stats(at).usage] == [(1, 8 * MIB), (2, 5000)])

    n.volume('other')
    for fields in ({'readonly': True}, {'volume_capability': capability(mount_flags=['noexec'])}, {'volume_id': 'other'}):
        fails('ALREADY_EXISTS', n.publish, at, **fields)
    fails('NOT_FOUND', n.stats, at | {'volume_id': 'other'})
    n.d.NodeUnpublishVolume(**at | {'volume_id': 'other'})
    assert len(mounts(target)) == 1

    second = n.at('second', 'new')
    for mode in ('SINGLE_NODE_WRITER', 'SINGLE_NODE_READER_ONLY', 'SINGLE_NODE_SINGLE_WRITER'):
        fails('FAILED_PRECONDITION', n.publish, second, volume_capability=capability(mode))
    for fields, options in (({'readonly': True, 'volume_capability': capability(mount_flags=['rw'])}, 'ro'),
                            ({'volume_capability': capability('MULTI_NODE_READER_ONLY')}, 'ro'),
                            ({'volume_capability': capability('SINGLE_NODE_MULTI_WRITER', fs_type='tercet')}, 'rw'),
                            ({'volume_capability': capability(mount_flags=['ro,noexec', 'noatime', 'nodiratime', 'nosymfollow'])},
                             'ro noexec noatime nodiratime nosymfollow')):
        for _ in range(2):
            path = n.publish(second, **fields)
            assert mounts(path) == [(path, {'nosuid', 'nodev', *options.split()})]
        assert may_fail_with(errno.EROFS, write, path + '/probe', '') == (options != 'rw')
        n.unpublish(second)

    with open(target + '/closed', 'w') as f:
        f.write('not synced')
    busy = os.open(target, os.O_RDONLY)
    for _ in range(2):
        n.unpublish(at)
    os.close(busy)
    assert read(data + '/closed') == 'not synced' and not n.d.said('may not be durable')
    fails('NOT_FOUND', n.stats, at)

    # A volume that is deleted while it is published stays abnormal, even if its name is used again.
    n.publish(at)
    n.publish(second)
    os.makedirs(n.admin + '/deleted')
    os.rename(data, n.admin + '/deleted/new.1')
    os.rmdir(n.admin + '/volumes/new')
    os.stat(n.root + '/deleted/new.1')  # The mount table now shows the new path.
    n.unpublish(second)
    assert n.stats(at).volume_condition.abnormal
    n.volume('new')
    assert n.stats(at).volume_condition.abnormal
    shutil.rmtree(n.admin + '/deleted')
    assert n.stats(at).volume_condition.abnormal
    assert os.listdir(n.publish(at)) == []
    n.unpublish(at)


@suite.case
def refusals(n):
    data, at = n.volume('good'), n.at('refused', 'good')
    target, directory = at['target_path'], n.pods + '/refused'
    os.symlink('good', n.admin + '/volumes/link')
    os.mkdir(n.admin + '/volumes/inner')
    os.symlink('../good/data', n.admin + '/volumes/inner/data')
    os.symlink('refused', n.pods + '/link')
    for volume in ('link', 'inner', '..', '../volumes/good', 'good/', '.'):
        fails('NOT_FOUND', n.publish, at, volume_id=volume)
    for path in ('', 'relative', '/', directory + '/..', directory + '/.', n.pods + '/link/mount', directory + '/' + 'x' * 256):
        fails('INVALID_ARGUMENT', n.publish, at, target_path=path)
        fails('INVALID_ARGUMENT', n.d.NodeUnpublishVolume, volume_id='good', target_path=path)
    for fields in ({'volume_id': ''}, {'volume_capability': None}, {'volume_capability': {'mount': {}}},
                   {'volume_capability': {'access_mode': {'mode': 1}}}):
        fails('INVALID_ARGUMENT', n.publish, at, **fields)
    for unsupported in ({'block': {}, 'access_mode': {'mode': 1}}, capability('MULTI_NODE_SINGLE_WRITER'), capability(99), capability(-1),
                        capability(fs_type='ext4'), capability(volume_mount_group='staff'), capability(mount_flags=['suid']),
                        capability(volume_mount_group='-1'), capability(volume_mount_group='4294967295'),
                        capability(mount_flags=['ro', 'noexec,password=hidden'])):
        assert 'hidden' not in fails('FAILED_PRECONDITION', n.publish, at, volume_capability=unsupported)
    assert 'kubeletDir' not in fails('FAILED_PRECONDITION', n.publish, at, target_path=directory + '/missing/mount')
    kubelet = n.c.dir + '/snap/kubelet'
    assert fails('FAILED_PRECONDITION', n.publish, at, target_path=kubelet + '/pods/uid/mount').endswith('kubeletDir=' + kubelet)
    n.d.NodeUnpublishVolume(volume_id='good', target_path=directory + '/missing/mount')
    fails('INVALID_ARGUMENT', n.d.NodeUnpublishVolume, target_path=target)
    fails('INVALID_ARGUMENT', n.d.NodeGetVolumeStats, volume_id='good')
    fails('NOT_FOUND', n.d.NodeGetVolumeStats, volume_id='good', volume_path='relative')
    assert os.listdir(directory) == []

    # The driver neither follows nor removes what it did not create.
    write(data + '/precious', '')
    published = n.publish(n.at('neighbour', 'good'))
    for create in (lambda: os.symlink(published, target), lambda: write(target, '')):
        create()
        fails('FAILED_PRECONDITION', n.publish, at)
        n.d.NodeUnpublishVolume(**at)
        os.unlink(target)
    assert len(mounts(n.pods)) == 2
    n.volume('single')
    single = n.at('single', 'single')
    os.makedirs(data + '/volumes/single/data')  # A pod's subPath can look like another volume.
    sh('mkdir {1} && mount -i --bind {0}/volumes/single/data {1}'.format(published, n.pods + '/subpath'))
    n.publish(single, volume_capability=capability('SINGLE_NODE_SINGLE_WRITER'))
    sh('umount -i %s/subpath && rm -r %s/volumes' % (n.pods, data))
    n.unpublish(single)
    n.unpublish(n.at('neighbour', 'good'))
    os.mkdir(target)
    write(target + '/local', '')
    fails('FAILED_PRECONDITION', n.d.NodeUnpublishVolume, **at)
    for source in ('-t tmpfs tmpfs', '--bind ' + n.mount.path):
        sh('mount -i %s %s' % (source, target))
        fails('ALREADY_EXISTS', n.publish, at)
        fails('FAILED_PRECONDITION', n.d.NodeUnpublishVolume, **at)
        sh('umount -i ' + target)
    os.unlink(target + '/local')
    n.unpublish(at)
    assert os.listdir(data) == ['precious']

    root = n.c.dir + '/unmounted'
    os.makedirs(root + '/volumes/good/data')
    with n.driver(root=root, name='unmounted') as d:
        assert 'not on a Tercet mount' in fails('UNAVAILABLE', n.publish, at, d)
        assert os.listdir(directory) == []
        sh('mount -i --bind -o ro,noexec %s %s' % (n.root, root))
        fails('FAILED_PRECONDITION', n.publish, at, d)
        for _ in range(2):
            assert mounts(n.publish(at, d, readonly=True)) == [(target, {'ro', 'nosuid', 'nodev', 'noexec'})]
        n.unpublish(at, d)
        sh('umount -i ' + root)


@suite.case
def usage(n):
    """A volume is larger than the cluster, and another has no quota."""
    n.volume('vast', 1 << 50)
    at = n.at('vast', 'vast')
    write(n.publish(at) + '/file', bytes(MIB))
    wait_until('the usage', lambda: [(u.total, u.used) for u in n.stats(at).usage] == [(1 << 50, MIB)])
    assert 0 < n.stats(at).usage[0].available < 1 << 49
    assert sh('df --output=used --block-size=1 ' + at['target_path']).split()[1] == str(MIB)
    n.unpublish(at)
    n.volume('unlimited')
    at = n.at('vast', 'unlimited')
    n.publish(at)
    assert [u.used for u in n.stats(at).usage] == [0]
    n.unpublish(at)


@suite.case
def options(n):
    def publish(*flags):
        return n.publish(at, volume_capability=capability(mount_flags=flags))
    data, at, label = n.volume('options'), n.at('options', 'options'), 'system_u:object_r:container_file_t:s0:c1,c2'
    for flags, name in ((['ro', 'noexec,wait=5s'], 'wait'), (['relatime,sync,dev'], 'sync'), (['context='], 'context'),
                        (['context="a,ro'], 'context'), (['context="a"ro'], 'context'), (['context=a', 'context=b'], 'context')):
        assert "'%s'" % name in fails('FAILED_PRECONDITION', publish, *flags)
    for _ in range(2):
        assert mounts(publish('defaults,relatime', 'context="%s",noexec' % label))[0][1] == {'rw', 'nosuid', 'nodev', 'noexec'}
    n.unpublish(at)
    os.setxattr(data, 'security.selinux', label.encode())
    assert label in fails('FAILED_PRECONDITION', publish, 'context=system_u:object_r:nfs_t:s0')
    publish('context="%s"' % label)
    n.unpublish(at)


def group_and_mode(path):
    st = os.stat(path)
    return st.st_gid, st.st_mode & 0o7777


@suite.case
def groups(n):
    def publish(at, group, **fields):
        return n.publish(at, volume_capability=capability(volume_mount_group=str(group)), **fields)
    data, one, two = n.volume('group'), n.at('one', 'group'), n.at('two', 'group')
    os.chmod(data, 0o700)
    write(data + '/old', '')
    assert group_and_mode(publish(one, 2000, readonly=True)) == (0, 0o700)
    n.unpublish(one)
    for user, at, command in ((1001, one, 'umask 007; mkdir d; echo a >d/f; umask 077; echo >key'), (1002, two, 'echo b >>d/f')):
        subprocess.run(['setpriv', f'--reuid={user}', f'--regid={user}', '--groups=2000', 'sh', '-c', command], check=True,
                       cwd=publish(at, 2000))
    assert [group_and_mode(data + name) for name in ('', '/d/f', '/key')] == [(2000, 0o2770), (2000, 0o660), (2000, 0o600)]
    assert os.stat(data + '/old').st_gid == 0
    n.unpublish(two)
    publish(two, 3000)
    assert group_and_mode(publish(one, 2000)) == (3000, 0o2770)  # Republishing changes nothing.
    n.unpublish(one)
    n.unpublish(two)

    data, at = n.volume('database'), n.at('one', 'database')
    for before, after in ((0o700, 0o2770), (0o700, 0o2700), (0o750, 0o2750), (0o755, 0o2775)):  # It is empty only at first.
        os.chown(data, 999, 0)
        os.chmod(data, before)
        write(publish(at, 999) + '/PG_VERSION', '')
        assert group_and_mode(data) == (999, after)
        n.unpublish(at)


@suite.case
def races(n):
    def outcomes(calls):
        return [call.code().name for call in calls]

    def publish(at, mode='MULTI_NODE_MULTI_WRITER'):
        return n.d.NodePublishVolume.future(volume_capability=capability(mode), **at)
    write(n.volume('raced') + '/file', '')
    at, targets = n.at('raced', 'raced'), [n.at('raced%d' % i, 'raced') for i in range(12)]
    assert set(outcomes([publish(at) for _ in range(12)])) - {'ABORTED'} == {'OK'} and len(mounts(n.pods)) == 2
    assert set(outcomes([call for _ in range(6) for call in (n.d.NodeUnpublishVolume.future(**at), publish(at))])) <= {'OK', 'ABORTED'}
    assert len(mounts(at['target_path'])) == os.path.exists(at['target_path'])
    n.unpublish(at)
    for mode, winners in (('MULTI_NODE_MULTI_WRITER', 12), ('SINGLE_NODE_SINGLE_WRITER', 1)):
        codes = outcomes([publish(t, mode) for t in targets])
        assert sorted(codes) == ['FAILED_PRECONDITION'] * (12 - winners) + ['OK'] * winners and len(mounts(n.pods)) == 1 + winners, codes
        assert outcomes([n.d.NodeUnpublishVolume.future(**t) for t in targets]) == ['OK'] * 12 and len(mounts(n.pods)) == 1


@suite.case
def kills(n):
    """A call is killed just before each of its steps. The kubelet may then repeat it or undo it."""
    if not shutil.which('strace'):
        return skip_part('strace is not installed: tools/install-deps --tests')
    write(n.volume('killed') + '/file', '')
    at = n.at('killed', 'killed')
    for step in ('open_tree', 'mount_setattr', 'mkdirat', 'move_mount', 'umount2', 'unlinkat'):
        tracer = ['strace', '-D', '-f', '-o', '/dev/null', '-e', 'trace=' + step, '-e', 'inject=%s:signal=KILL' % step]
        with n.driver(name='traced', within=tracer) as d:
            for repeat in (True, False):
                if step in ('umount2', 'unlinkat'):
                    n.publish(at, readonly=True)
                    fails('UNAVAILABLE', d.NodeUnpublishVolume, **at)
                else:
                    fails('UNAVAILABLE', n.publish, at, d, readonly=True)
                assert [options for _, options in mounts(at['target_path'])] == [{'ro', 'nosuid', 'nodev'}] * (step == 'umount2')
                if repeat:
                    assert os.listdir(n.publish(at, readonly=True)) == ['file'] and len(mounts(at['target_path'])) == 1
                n.unpublish(at)
            d.kill()


ESCAPE = '''
import ctypes, os, sys
libc, handle = ctypes.CDLL(None, use_errno=True), ctypes.create_string_buffer(b'\\x80', 136)
here = os.open('.', os.O_RDONLY)
assert libc.name_to_handle_at(here, b'sub', handle, ctypes.byref(ctypes.c_int()), 0) == 0
assert libc.open_by_handle_at(here, handle, os.O_RDONLY) == -1
assert os.stat('..').st_dev != os.stat('.').st_dev
for name in ('.snapshots', 'sub/.snapshots', '.tercet-snapshots-of-mirror.0', '.trash'):
    assert not os.path.lexists(name), name
os.chdir('sub')
os.chroot('inner')  # The working directory is now outside the root, so that nothing but the bind stops "..".
assert os.stat('../..').st_dev != os.stat('.').st_dev
'''


def small_attributes(path):
    def acl(users):
        entries = [(1, 7, -1), *((2, 5, uid) for uid in range(users)), (4, 5, -1), (16, 5, -1), (32, 5, -1)]
        return struct.pack('<I', 2) + b''.join(struct.pack('<HHi', *entry) for entry in entries)
    assert fails_with(errno.ENOSPC, os.setxattr, path, 'user.a', bytes(4096))
    for name in 'user.a', 'user.b', 'user.a':
        os.setxattr(path, name, bytes(1800))
    os.setxattr(path, 'system.posix_acl_default', acl(1))
    assert fails_with(errno.EEXIST, os.setxattr, path, 'user.a', b'', os.XATTR_CREATE)
    for name, value in ('user.c', bytes(400)), ('user.a', bytes(2200)), ('system.posix_acl_access', acl(50)):
        assert fails_with(errno.ENOSPC, os.setxattr, path, name, value), name
    os.removexattr(path, 'user.b')
    os.setxattr(path, 'system.posix_acl_access', acl(50))
    assert os.getxattr(path, 'system.posix_acl_access') == acl(50) and os.getxattr(path, 'user.a') == bytes(1800)


@suite.case
def isolation(n):
    data, at = n.volume('tenant', 8 * MIB), n.at('tenant', 'tenant')
    os.makedirs(data + '/sub/inner')
    os.mkdir(n.admin + '/volumes/tenant/.snapshots/csi')
    write(data + '/deleted', 'old')
    os.unlink(data + '/deleted')
    target, tercet = n.publish(at), program('tercet')
    assert n.run(target, sys.executable, '-Sc', ESCAPE) == (0, '')
    assert n.run(target, 'df', '--output=size', '--block-size=1', '.')[1].split()[1] == str(8 * MIB)
    for command in ('snapshot create . mine', 'snapshot remove . csi', 'snapshot schedule . hourly=24', 'snapshot policy --per-user=1',
                    'trash keep . 100d', 'trash empty .', 'clone sub copy', 'quota set . --bytes=1G', 'quota remove .',
                    'quota set sub --bytes=1M', 'mount --upgrade .'):
        status, output = n.run(target, tercet, *command.split())
        assert status == 1, (command, output)
    assert 'deleted' in n.run(target, tercet, 'trash', 'list', '.')[1]
    assert os.listdir(n.admin + '/volumes/tenant/.snapshots') == ['csi']
    for command in ('head -c 9M /dev/zero > big && sync big', 'truncate -s 1G big', 'rm big; fallocate -l 1G big'):
        assert 'quota exceeded' in n.run(target, 'sh', '-c', command)[1], command
        assert os.stat(target + '/big').st_size <= 8 * MIB
    write(target + '/big', bytes(2 * MIB))
    assert json.loads(sh('sync big && %s clone --json big copy' % tercet, cwd=target))['shared'] == 0
    small_attributes(target + '/sub')
    assert 'Permission denied' in n.run(target, 'sh', '-c', 'mknod zero c 1 5 && head -c 1 zero')[1]
    n.unpublish(at)


WRITER = '''
import os, select, sys
fd, n = os.open('log', os.O_CREAT | os.O_WRONLY), 0
while True:
    asked = select.select([0], [], [], 0.02)[0]
    os.write(fd, b'%d\\n' % n)
    os.fsync(fd)
    n += 1
    if asked and not os.read(0, 1):
        break
    if asked:
        print(n, flush=True)
'''


@suite.case
def survival(n):
    """A pod writes through one open file while everything around it is replaced."""
    def continues(what):
        writer.stdin.write(b'?')
        count = writer.stdout.readline()
        assert count, 'the writer failed after ' + what
        return int(count)
    data, at = n.volume('written', 256 * MIB), n.at('writer', 'written')
    writer = subprocess.Popen(n.pod(n.publish(at), sys.executable, '-Sc', WRITER), stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
    try:
        continues('its start')
        n.d.kill()
        continues('the death of the driver')
        n.d.start()
        n.publish(at)
        sh('%s mount --upgrade %s' % (program('tercet'), n.mount.path))
        continues('the upgrade')
        os.kill(n.mount.served_by(), signal.SIGKILL)
        continues('the death of the FUSE daemon')
        for name in (n.c.leader(), 'storage-1'):
            n.c.daemons[name].kill()
            count = continues('the death of ' + name)
            n.c.daemons[name].start()
        writer.stdin.close()
        assert writer.wait(120) == 0
    finally:
        writer.kill()
    assert len(mounts(at['target_path'])) == 1 and n.run(at['target_path'], 'ls') == (0, 'log\n')  # A container can still start.
    n.unpublish(at)
    lines = read(data + '/log').split()
    assert len(lines) > count and lines == [str(i) for i in range(len(lines))]


@contextlib.contextmanager
def without_servers(n):
    for daemon in n.c.daemons.values():
        daemon.kill()
    yield
    for daemon in n.c.daemons.values():
        daemon.start()


@contextlib.contextmanager
def without_client(n):
    n.mount.signal(signal.SIGSTOP)
    try:
        yield
    finally:
        n.mount.signal(signal.SIGCONT)


def size_of(path):
    figures = os.statvfs(path)
    return figures.f_blocks * figures.f_frsize


@suite.case
def outages(n):
    data, at = n.volume('stalled', 256 * MIB), n.at('stalled', 'stalled')
    with n.driver(name='impatient', timeout='1s') as d:
        for name, outage in (('servers', without_servers), ('client', without_client)):
            n.volume(name)
            with open('%s/%s' % (n.publish(at), name), 'w') as f:
                f.write('not synced')
            sizes = [size_of(path) for path in (at['target_path'], n.mount.path)]
            with outage(n):
                if outage is without_servers:  # Each directory keeps its own last figures.
                    assert size_of(at['target_path']) == sizes[0] == 256 * MIB
                blocked = d.NodePublishVolume.future(volume_capability=capability(), **n.at(name, name))
                d.Probe()
                wait_until('an abnormal condition', lambda: 'does not respond' in n.stats(at, d).volume_condition.message, 60)
                n.unpublish(at, d)
                assert blocked.code().name == 'UNAVAILABLE'
                n.unpublish(n.at(name, name), d)
            assert read('%s/%s' % (data, name)) == 'not synced'
        assert d.said('may not be durable') and len(mounts(n.pods)) == 1


@suite.case
def dead_mount(n):
    data, at, other = n.volume('orphan'), n.at('orphan', 'orphan'), n.at('other', 'orphan')
    with n.driver(name='local') as d:  # It shares this namespace, so it sees the new mount.
        with open(n.publish(other, d) + '/closed', 'w') as f:
            f.write('durable once it is unpublished')
        n.unpublish(other, d)
        target = n.publish(at, d)
        n.publish(other, d)
        n.mount.kill()
        assert read(data + '/closed') == 'durable once it is unpublished'
        assert 'lost its daemon' in fails('UNAVAILABLE', n.publish, at, d)
        stats = n.stats(at, d)
        assert stats.volume_condition.abnormal and not stats.usage
        n.unpublish(other, d)
        n.mount.abort()
        fails('UNAVAILABLE', n.publish, at, d)
        n.mount.mount()
        assert n.stats(at, d).volume_condition.abnormal
        for _ in range(2):
            n.publish(at, d, volume_capability=capability('SINGLE_NODE_SINGLE_WRITER'))
            assert os.listdir(target) == ['closed'] and len(mounts(target)) == 2
        assert not n.stats(at, d).volume_condition.abnormal
        n.unpublish(at, d)


@suite.case
def republishing(n):
    """The kubelet repeats the call for as long as the pod runs, and makes the binds for subPath itself."""
    os.mkdir(n.volume('again') + '/sub')
    at, subpaths = n.at('uid/volumes/kubernetes.io~csi/pv', 'again'), n.pods + '/uid/volume-subpaths'
    with n.driver(name='again') as d:
        target = n.publish(at, d)
        for name in 'pv', 'pv2':
            sh('mkdir -p {1}/{2}/app/0 && mount -i --bind {0}/sub {1}/{2}/app/0'.format(target, subpaths, name))
        n.publish(at, d)
        assert read(d.log).count(target) == 1 and len(mounts(subpaths)) == 2
        n.mount.abort()
        n.mount.mount()
        n.publish(at, d)
        assert read(d.log).count(target) == 2 and [path for path, _ in mounts(subpaths)] == [subpaths + '/pv2/app/0']
        sh('umount -icl %s/pv2/app/0' % subpaths)
        n.unpublish(at, d)


def main():
    need_fuse()
    isolate_mounts()
    with Cluster(cluster_conf='pg_count=64') as c:
        n = Node(c.start())
        try:
            with n.d:
                for part in suite.chosen(registration, publishing, refusals, usage, options, groups, races, kills, isolation, survival,
                                         outages, dead_mount, republishing):
                    began = time.monotonic()
                    part(n)
                    print('ok: %s (%.1f s)' % (part.__name__, time.monotonic() - began), flush=True)
        finally:
            sh('umount -i -l ' + n.pods)


if __name__ == '__main__':
    sys.exit(main())
