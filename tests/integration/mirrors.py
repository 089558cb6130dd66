# SPDX-License-Identifier: Apache-2.0
"""Support for the tests of mirrors: a cluster with a disk for destinations, a comparison of source and copy (judge()), a generator of
random changes, and an sshd on loopback.
"""
import errno
import json
import os
import shlex
import shutil
import socket
import subprocess

from cluster import Cluster, Daemon, free_ports, need_fuse, need_root, program, read, sh, skip, wait_until, write

BLOCK = 4096
MIB = 1 << 20


def differences(source, copy, options='-naHAXci --modify-window=-1'):
    """What rsync would change in @copy."""
    command = ['rsync', *options.split(), '--delete', '--numeric-ids', source + '/', copy + '/']
    return subprocess.run(command, stdout=subprocess.PIPE, check=True, timeout=300).stdout.decode(errors='replace')


def judge(source, copy):
    found = differences(source, copy) + differences(copy, source)  # Only the second direction sees a hard link that should not be there.
    assert not found, '%s differs from %s:\n%s' % (copy, source, found)


def put(path, data, offset=0):
    fd = os.open(path, os.O_WRONLY | os.O_CREAT, 0o644)
    try:
        os.pwrite(fd, data, offset)
    finally:
        os.close(fd)


def has_xattrs(directory):
    try:
        os.setxattr(directory, 'user.probe', b'1')
        os.removexattr(directory, 'user.probe')
    except OSError:
        return False
    return True


def need_xattrs(directory):
    if not has_xattrs(directory):
        skip('tmpfs has no user extended attributes on this kernel', machine=True)


class MirrorCluster(Cluster):
    """.top is a mount, and .far is a private filesystem for destinations."""

    def __init__(self):
        need_fuse()
        need_root('a mirror')
        super().__init__(metas=1, cluster_conf='pg_count=8')
        self.disks, self.top, self.far = [], None, None

    def __enter__(self):
        try:
            self.far = self.disk('far', '-t tmpfs -o size=2G,mode=755 tmpfs')
            if not has_xattrs(self.far):  # before Linux 6.6
                sh('mkfs.ext4 -q {0}/image 2G'.format(self.far))
                os.rmdir(self.disk('far', '-o loop,noinit_itable %s/image' % self.far) + '/lost+found')
            self.top = self.start().mount().path
        except BaseException as e:
            self.__exit__(type(e), e, None)
            raise
        return self

    def __exit__(self, kind, value, tb):
        for path in self.disks:
            subprocess.run(['umount', '-l', path], stderr=subprocess.DEVNULL, check=False)
        return super().__exit__(kind, value, tb)

    def disk(self, name, how):
        path = os.path.join(self.dir, name)
        os.makedirs(path, exist_ok=True)
        self.disks.append(path)
        sh('mount %s %s' % (how, path))
        return path

    def command(self, *args):
        return [program('tercet'), '--config=' + self.conf, *args]

    def ask(self, *args, status=0):
        """The document that the command prints with --json."""
        p = subprocess.run(self.command('--json', *args), stdin=subprocess.DEVNULL, capture_output=True, timeout=300, check=False)
        assert status is None or p.returncode == status, (args, p.returncode, p.stdout, p.stderr)
        return json.loads(p.stdout)

    def refuses(self, words, *args, status=1):
        message = self.ask(*args, status=status)['message']
        assert words in message, message

    def add(self, name, *options, destination=None):
        """Creates the directory @name and a mirror of it. Returns the source and the local destination."""
        source, local = os.path.join(self.top, name), os.path.join(self.far, name)
        os.makedirs(source, exist_ok=True)
        self.ask('mirror', 'add', name, source, destination or local, '--every=manual', *options)
        return source, local

    def run(self, name):
        return self.ask('mirror', 'run', name)

    def wrapper(self, name, text):
        """A script that takes the place of ssh, and starts the receiver on this host. $receiver is the command for that."""
        path = os.path.join(self.dir, name)
        write(path, '#!/bin/sh\nfor receiver; do :; done\nPATH=%s:$PATH\n%s\n' % (os.path.dirname(program('tercet')), text))
        os.chmod(path, 0o755)
        return '--ssh=' + path


class Changes:
    """Random changes in @source and in @outside, which exchange files and trees. Each is made through one of the @mounts."""

    # The paths are chosen from an outdated listing.
    EXPECTED = (errno.ENOENT, errno.EEXIST, errno.ENOTDIR, errno.EISDIR, errno.ENOTEMPTY, errno.EINVAL, errno.ELOOP, errno.EPERM)

    def __init__(self, cluster, mounts, source, outside, rnd):
        self.c, self.mounts, self.tops, self.rnd = cluster, mounts, (source, source, source, outside), rnd
        self.mount, self.files, self.dirs, self.others = mounts[0], [], [], []
        self.kinds = [self.create] * 4 + [self.mkdir] * 3 + [self.overwrite, self.rename, self.link, self.move_tree] * 2 + [
            self.truncate, self.truncate_and_grow, self.punch, self.clone, self.swap, self.change_type, self.unlink, self.delete_tree,
            self.restore, self.special, self.chmod, self.chown, self.xattr, self.acl, self.touch, self.snapshot]

    def look(self):
        self.files, self.dirs, self.others = [], [], []
        for top in sorted(set(self.tops)):
            for base, dirs, names in os.walk(os.path.join(self.mounts[0], top)):
                dirs.sort()
                for name in dirs + sorted(names):
                    path = os.path.join(base, name)
                    kind = self.others if os.path.islink(path) else self.dirs if name in dirs else self.files if os.path.isfile(path) \
                        else self.others
                    kind.append(os.path.relpath(path, self.mounts[0]))

    def make(self, count):
        for i in range(count):
            if i % 10 == 0:
                self.look()
            self.mount = self.rnd.choice(self.mounts)
            try:
                self.rnd.choice(self.kinds)()
            except OSError as e:
                assert e.errno in self.EXPECTED, e

    def pick(self, paths):
        return os.path.join(self.mount, self.rnd.choice(paths or ['nothing']))

    def file(self):
        """A path that is a regular file now. Opening a FIFO would block."""
        path = self.pick(self.files)
        if os.path.islink(path) or not os.path.isfile(path):
            raise FileNotFoundError(errno.ENOENT, path)
        return path

    def anything(self):
        return self.pick(self.files + self.dirs + self.others)

    def place(self):
        return os.path.join(self.pick(self.dirs + list(self.tops)), self.rnd.choice('abcdefgh'))

    def free_place(self):
        path = self.place()
        if os.path.lexists(path):
            raise FileExistsError(errno.EEXIST, path)
        return path

    def length(self):
        return self.rnd.choice((0, 1, 100, BLOCK - 1, BLOCK, BLOCK + 1, 20000, MIB + 5000))

    def create(self):
        put(self.free_place(), self.rnd.randbytes(self.length()))

    def mkdir(self):
        os.mkdir(self.place())

    def overwrite(self):
        """Half of the time, neither the size nor the modification time gives the change away."""
        path = self.file()
        before = os.stat(path)
        put(path, self.rnd.randbytes(self.rnd.choice((1, 100, BLOCK, 9000))), self.rnd.randrange(before.st_size + 1))
        if self.rnd.random() < 0.5:
            os.truncate(path, before.st_size)
            os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))

    def truncate(self):
        os.truncate(self.file(), self.length())

    def truncate_and_grow(self):
        path = self.file()
        size = os.stat(path).st_size
        os.truncate(path, self.rnd.randrange(size + 1))
        os.truncate(path, size + self.rnd.choice((0, 5000)))

    def punch(self):
        path = self.file()
        sh('fallocate -p -o %d -l %d %s' % (self.rnd.randrange(os.stat(path).st_size + 1), self.length() + 1, path))

    def clone(self):
        """It makes a new clone, or turns an existing file into one."""
        source, target = self.file(), self.file() if self.rnd.random() < 0.5 else self.free_place()
        if not (os.path.exists(target) and os.path.samefile(source, target)):
            with open(source, 'rb') as a, open(target, 'wb') as b:
                os.copy_file_range(a.fileno(), b.fileno(), 1 << 30)

    def rename(self):
        os.rename(self.pick(self.files + self.others), self.place())

    def move_tree(self):
        os.rename(self.pick(self.dirs), self.place())

    def link(self):
        os.link(self.pick(self.files + self.others), self.place(), follow_symlinks=False)

    def swap(self):
        a, b, spare = self.anything(), self.anything(), os.path.join(self.mount, self.tops[0], 'spare%d' % self.rnd.randrange(1000))
        os.rename(a, spare)
        os.rename(b, a)
        os.rename(spare, b)

    def change_type(self):
        path = self.anything()
        if os.path.isdir(path) and not os.path.islink(path):
            shutil.rmtree(path)
            os.symlink('missing', path)
        else:
            os.unlink(path)
            os.mkdir(path)

    def unlink(self):
        os.unlink(self.pick(self.files + self.others))

    def delete_tree(self):
        path = self.pick(self.dirs)
        if os.path.isdir(path) and not os.path.islink(path):
            shutil.rmtree(path)

    def restore(self):
        top = os.path.join(self.mount, self.rnd.choice(self.tops))
        deleted = sorted(entry['path'] for entry in self.c.ask('trash', 'list', top)['removed'])
        if deleted:
            self.c.tercet('trash', 'restore', os.path.join(top, self.rnd.choice(deleted)), check=False)  # Its name may be taken.

    def special(self):
        self.rnd.choice((os.mkfifo, lambda path: os.symlink('missing-%d' % self.rnd.randrange(9), path)))(self.place())

    def file_or_dir(self):
        path = self.pick(self.files + self.dirs)
        if not os.path.isdir(path):
            return self.file()
        return path

    def chmod(self):
        os.chmod(self.file_or_dir(), self.rnd.randrange(0o10000))

    def chown(self):
        os.chown(self.anything(), self.rnd.randrange(3), self.rnd.randrange(3), follow_symlinks=False)

    def xattr(self):
        path, name = self.file_or_dir(), self.rnd.choice(('user.a', 'user.b', 'trusted.c'))
        if name in os.listxattr(path) and self.rnd.random() < 0.5:
            os.removexattr(path, name)
        else:
            os.setxattr(path, name, self.rnd.randbytes(self.rnd.choice((0, 10, 500))))

    def acl(self):
        path = self.file_or_dir()
        sh('setfacl %s %s' % (self.rnd.choice(['-b', '-m u:7:rw', '-m g:8:r'] + ['-d -m u:9:rwx'] * os.path.isdir(path)), path))

    def touch(self):
        os.utime(self.anything(), ns=(0, self.rnd.randrange(2 * 10 ** 18)), follow_symlinks=False)

    def snapshot(self):
        path = os.path.join(self.mount, self.rnd.choice(self.tops + ('.',)), '.snapshots', 'between%d' % self.rnd.randrange(2))
        try:
            os.mkdir(path)
        except FileExistsError:
            os.rmdir(path)


def ssh_setup(directory, listen):
    """Writes keys and configuration files for an sshd at the (address, port) @listen. Returns its command line."""
    if not os.path.exists('/usr/sbin/sshd') or not os.path.exists('/usr/bin/ssh'):
        skip('OpenSSH is not installed: tools/install-deps --tests')
    os.makedirs(directory)
    for key in 'host', 'user':
        sh("ssh-keygen -q -t ed25519 -N '' -f %s/%s" % (directory, key))
    write(directory + '/authorized_keys', '')
    write(directory + '/known_hosts', 'test-host ' + read(directory + '/host.pub'))
    write(directory + '/sshd_config', f'ListenAddress {listen[0]}:{listen[1]}\nHostKey {directory}/host\nPidFile none\nStrictModes no\n'
          f'AuthorizedKeysFile {directory}/authorized_keys\nUsePAM yes\nKbdInteractiveAuthentication no\nPasswordAuthentication no\n'
          f'SetEnv PATH={os.path.dirname(program("tercet"))}:/usr/bin:/bin\n')
    write(directory + '/ssh_config', f'HostName {listen[0]}\nPort {listen[1]}\nHostKeyAlias test-host\nIdentityFile {directory}/user\n'
          f'IdentitiesOnly yes\nIdentityAgent none\nUserKnownHostsFile {directory}/known_hosts\nBatchMode yes\nLogLevel ERROR\n'
          'KexAlgorithms curve25519-sha256\n')
    return ['/usr/sbin/sshd', '-D', '-e', '-f', directory + '/sshd_config']


class Sshd:
    """An sshd on loopback that ends with the cluster. Every host name leads to it if the mirror has the option .option."""

    def __init__(self, cluster):
        self.dir, port = cluster.dir + '/ssh', free_ports(1)[0]
        cluster.daemons['sshd'] = Daemon('sshd', ssh_setup(self.dir, ('127.0.0.1', port)), cluster.dir + '/log/sshd')
        os.makedirs('/run/sshd', exist_ok=True)  # sshd confines its unprivileged child to this empty directory.
        cluster.daemons['sshd'].start()
        wait_until('sshd', lambda: socket.create_connection(('127.0.0.1', port)).close() or True, 60)
        self.option = '--ssh=ssh -F %s/ssh_config' % self.dir

    def authorize(self, *forced_command):
        options = 'restrict,command="%s" ' % shlex.join(forced_command) if forced_command else ''
        write(self.dir + '/authorized_keys', options + read(self.dir + '/user.pub'))
