#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""The mount helper: servers of which only some are there, a directory as root, read-only, one clear line else."""
import contextlib, os, shutil, signal, struct, subprocess, sys
import suite
from cluster import Cluster, is_ongoing, need_fuse, program, wait_until

suite.declare('ram', subject='mounts')

HELPER = os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'tools', 'mount.tercet')


def helper(c, spec, path, options, status=0, word=''):
    """As mount(8) calls it."""
    r = subprocess.run([c.dir + '/bin/mount.tercet', spec, path, '-o', 'rw,log=%s/log/helper,key=%s,%s' % (c.dir, c.key, options)],
                       stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=60)
    assert r.returncode == status and word in r.stdout, (spec, options, r)
    assert status == 0 or len(r.stdout.splitlines()) == 1, r.stdout


class Left:
    """What a test that fails leaves mounted."""

    def __init__(self, *paths):
        self.paths = paths

    def abort(self):
        for path in self.paths * 2:
            subprocess.run(['umount', '-l', path], stderr=subprocess.DEVNULL, timeout=30, check=False)


def daemons_of(path):
    """The processes that serve a mount, the supervisor first: started in the background, with the mount point as their last argument."""
    found = {}
    for pid in filter(str.isdigit, os.listdir('/proc')):
        if not os.path.exists('/proc/%s/exe' % pid):
            continue
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # any process of the machine may end just now
            with open('/proc/%s/cmdline' % pid, 'rb') as f, open('/proc/%s/stat' % pid, 'rb') as s:
                if f.read().endswith(os.fsencode('\0%s\0' % path)):
                    found[int(pid)] = int(s.read().rsplit(b')')[-1].split()[1])
    assert len(found) > 1, (path, found)  # one that was unmounted may still be leaving
    return sorted(found, key=lambda pid: found[pid] in found)


def umount(path):
    subprocess.run(['umount', path], check=True, timeout=60)


def main():
    need_fuse()
    with Cluster() as c:
        os.makedirs(c.dir + '/bin')
        shutil.copy(HELPER, c.dir + '/bin')
        os.symlink(program('tercet-fuse'), c.dir + '/bin/tercet-fuse')
        x = c.dir + '/x'
        os.makedirs(x)
        blank = c.dir + '/with a blank'
        os.mkdir(blank)
        c.mounts.append(Left(x, blank))
        c.start()
        servers = [l.split('//')[1].strip() for l in open(c.conf) if l.startswith('endpoint=')][:3]
        helper(c, ','.join(servers) + ':/', x, '_netdev,nofail')
        os.makedirs(x + '/dir/sub')
        helper(c, ','.join(servers) + ':/', x, 'ro', 32, 'already')
        helper(c, ','.join(reversed(servers)) + ':/', x, 'ro', 32, 'already')
        helper(c, servers[1] + ':/', x, 'ro', 32, 'already')
        helper(c, ','.join(servers) + ':/dir', x, 'ro')  # something else may be mounted over it
        umount(x)
        umount(x)

        # One server is named, not always the leader: the others are learnt, and outlive it.
        for i, s in enumerate(servers):
            helper(c, '127.0.0.1:1,%s:/dir' % s, x, 'wait=30s')
            assert 'sub' in os.listdir(x)
            c.daemons['meta-%d' % (i + 1)].kill()
            open('%s/%d' % (x, i), 'w').close()
            c.daemons['meta-%d' % (i + 1)].start()
            umount(x)
            wait_until('all members', lambda: not any(map(is_ongoing, c.problems())), 30, 0.2)

        helper(c, ','.join(servers) + ':/dir', x, 'ro')
        assert sorted(os.listdir(x)) == ['0', '1', '2', 'sub']
        try:
            open(x + '/new', 'w')
            raise AssertionError('written to a read-only mount')
        except OSError as e:
            assert e.errno == 30, e
        umount(x)

        # mount -o remount: what the kernel looks at changes, the rest stays as it was, and says so.
        helper(c, ','.join(servers) + ':/dir', x, 'nosuid')
        flags = lambda: next(l.split()[5].split(',') for l in open('/proc/self/mountinfo') if l.split()[4] == x)
        assert 'nosuid' in flags() and 'nodev' not in flags(), flags()
        for mode, options in (('ro', 'ro,nosuid'), ('rw', 'nosuid,wait=30s,_netdev,allow_other')):
            r = subprocess.run([c.dir + '/bin/mount.tercet', ','.join(servers) + ':/dir', x, '-o', 'rw,remount,' + options],
                               stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=60)
            assert r.returncode == 0 and ('wait=30s' in r.stdout) == ('wait' in options), r
            assert mode in flags() and 'nosuid' in flags(), flags()
        umount(x)
        helper(c, ','.join(servers) + ':/dir', x, 'remount,ro', 32, 'no Tercet filesystem is mounted')

        # Over a mount whose daemon died: that one is taken away.
        all_of = ','.join(servers)
        helper(c, all_of + ':/dir', x, 'rw')
        for pid in daemons_of(x):
            with contextlib.suppress(ProcessLookupError):  # one that was leaving has left
                os.kill(pid, signal.SIGKILL)
        helper(c, all_of + ':/dir', x, 'rw')
        assert 'sub' in os.listdir(x)
        umount(x)
        assert not os.path.ismount(x)

        for options, flag in (('noatime,atime', 0), ('atime,noatime', os.ST_NOATIME)):
            helper(c, all_of + ':/', x, options)
            assert os.statvfs(x).f_flag & os.ST_NOATIME == flag, options
            umount(x)

        # What mount(8) and fstab add, which a filesystem need not know; and a mount point with a blank.
        helper(c, all_of + ':/', blank, 'user=alice,iversion,mand,nodiratime,nosymfollow,x-systemd.requires=a,comment=b')
        os.symlink('dir', blank + '/link')
        try:
            os.listdir(blank + '/link')
            raise AssertionError('nosymfollow, and a link was followed')
        except OSError as e:
            assert e.errno == 40, e
        with open('/proc/self/mountinfo') as f:
            device = next(l.split()[2] for l in f if l.split()[4] == blank.replace(' ', '\\040'))
        wait_until('read-ahead', lambda: open('/sys/class/bdi/%s/read_ahead_kb' % device).read() == '1024\n')
        umount(blank)
        r = subprocess.run([c.dir + '/bin/mount.tercet', all_of + ':/', x, '-s', '-o', 'rw,frobnicate,log=/dev/null,key=' + c.key], timeout=60, check=False)
        assert r.returncode == 0
        umount(x)

        # An owner who is not in the file's group sets an ACL: setgid goes, as chmod would take it. And flags are none.
        helper(c, all_of + ':/', x, 'rw')
        with open(x + '/g', 'w') as f:
            os.chown(x + '/g', 100, 100)
            os.chmod(x + '/g', 0o2755)
            acl = struct.pack('<I' + 'HHI' * 3, 2, 1, 7, 2**32 - 1, 4, 7, 2**32 - 1, 32, 7, 2**32 - 1)
            child = os.fork()
            if not child:
                os.setgroups([])
                os.setgid(101)
                os.setuid(100)
                os.setxattr(f.fileno(), 'system.posix_acl_access', acl)
                os._exit(0)
            assert os.waitpid(child, 0)[1] == 0
        assert os.stat(x + '/g').st_mode & 0o7777 == 0o777, oct(os.stat(x + '/g').st_mode)
        os.setxattr(x + '/g', 'user.name', b'value')
        assert os.getxattr(x + '/g', 'user.name') == b'value'
        assert '----' in subprocess.run(['lsattr', x + '/g'], stdout=subprocess.PIPE, text=True, timeout=60, check=True).stdout
        umount(x)

        helper(c, all_of + ':/nosuch', x, 'wait=30s', 32, '/nosuch')
        helper(c, all_of + ':/dir/0', x, 'wait=30s', 32, '/dir/0')
        helper(c, all_of + ':/', c.dir + '/none', 'wait=30s', 32, c.dir + '/none')
        helper(c, '127.0.0.1:1:/', x, 'wait=1s', 32, '127.0.0.1:1')
        helper(c, all_of, x, 'wait=1s', 1, all_of)
        for word in ('busy_poll=many', 'busy_poll=-1', 'busy_poll=', 'reads=some', 'names=late', 'wait=never', 'zone=', 'zone=' + 'x' * 64,
                     'workers=', 'workers=-1', 'workers=65'):
            helper(c, all_of + ':/', x, word, 1, word)
        helper(c, all_of + ':/', x, 'busy_poll=0,reads=leader,pages=lease,names=behind,workers=2')
        umount(x)
        helper(c, all_of + ':/', x, 'frobnicate', 1, 'frobnicate')
        helper(c, all_of + ':/', x, 'wait=1s,log=/no/such/dir/log', 32, '/no/such/dir/log')
    return 0


if __name__ == '__main__':
    sys.exit(main())
