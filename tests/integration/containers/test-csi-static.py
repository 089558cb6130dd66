#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Static CSI volumes give pods existing directories, within the administrator's list, and the driver never changes or deletes them.

As with the chart, the node has one mount of the driver's root and a second one of the whole filesystem."""
import suite
from csi import Driver, capability, fails
import contextlib, errno, os, subprocess, sys
from cluster import Cluster, fails_with, isolate_mounts, need_fuse, read, sh, wait_until, write

suite.declare('ram')

MIB = 1 << 20
RULES = ('/sets:ro,/sets/scratch:rw,/work:rw,/work/a,b/final:ro,/twice:rw,/twice:ro,/srv:rw,/srv/k8s/volumes:rw,/alias:none,'
         '/home:rw,/home/secret:none,/home/secret/inner:rw,/absent:none')


class Node:
    def __init__(self, c):
        self.c, self.top, self.root, self.target = c, c.mount('admin').path, c.dir + '/root', c.dir + '/pod/mount'
        for path in ('sets/images', 'sets/scratch', 'sets2', 'work/a,b/final', 'work/mine', 'twice/sub', 'srv/k8s/volumes/v/data',
                     'srv/www', 'home/secret/inner', 'home/.snapshots/old'):
            os.makedirs('%s/%s' % (self.top, path))
        os.symlink('/srv/k8s', self.top + '/alias')
        write(self.top + '/sets/images/cat', 'meow')
        os.mkdir(c.dir + '/pod')
        os.mkdir(self.root)
        sh('mount -i --bind %s/srv/k8s %s' % (self.top, self.root))
        self.static = c.mount('static', 'containers=restricted')
        self.d = self.driver('--controller', '--static-mount=' + self.static.path, '--static-dirs=' + RULES)

    def driver(self, *options, **more):
        return Driver(self.c.dir, self.root, '--node=worker', *options, **more)

    def publish(self, path, d=None, **fields):
        (d or self.d).NodePublishVolume(**{'volume_id': path, 'target_path': self.target, 'volume_capability': capability(), **fields})

    def unpublish(self, path, d=None):
        (d or self.d).NodeUnpublishVolume(volume_id=path, target_path=self.target)
        assert not os.path.lexists(self.target)

    def stats(self, path):
        return self.d.NodeGetVolumeStats(volume_id=path, volume_path=self.target)

    @contextlib.contextmanager
    def published(self, path, d=None, **fields):
        for _ in range(2):
            self.publish(path, d, **fields)
        assert read('/proc/self/mountinfo').count(' %s ' % self.target) == 1
        yield self.target
        self.unpublish(path, d)


@suite.case
def access(n):
    for path in '/sets', '/sets/images', '/work', '/work/a,b', '/work/a,b/final', '/twice/sub':
        assert 'read-only' in fails('PERMISSION_DENIED', n.publish, path)
        with n.published(path, volume_capability=capability('MULTI_NODE_READER_ONLY')) as target:
            assert os.listdir(target) == os.listdir(n.top + path) and fails_with(errno.EROFS, write, target + '/new', '')
    for path in '/sets/scratch', '/work/mine', '/srv/www':
        before = os.stat(n.top + path)
        with n.published(path, volume_capability=capability(volume_mount_group='2000')) as target:
            write(target + '/new', path)
        after = os.stat(n.top + path)
        assert read(n.top + path + '/new') == path and (after.st_gid, after.st_mode) == (before.st_gid, before.st_mode)
    single = capability('SINGLE_NODE_SINGLE_WRITER')
    with n.published('/work/mine', volume_capability=single):
        fails('FAILED_PRECONDITION', n.publish, '/work/mine', volume_capability=single, target_path=n.target + '2')


@suite.case
def refusals(n):
    os.symlink('../home', n.top + '/sets/link')
    for code, paths in (('PERMISSION_DENIED', '/sets2 /missing /srv /srv/k8s /srv/k8s/volumes/v/data /home /home/secret/inner '
                                              '/home/.snapshots /home/.snapshots/old/secret'),
                        ('INVALID_ARGUMENT', '/sets/.. /sets/../home /sets/. /sets/ //sets /home//secret /.'),
                        ('NOT_FOUND', '/ sets /sets/missing /sets/link /sets/link/secret /sets/images/cat')):
        for path in paths.split():
            fails(code, n.publish, path, readonly=True)
    assert not os.path.exists(n.target)
    mount = '--static-mount=' + n.static.path
    for options in ([mount], ['--static-dirs=/a:ro'], ['--static-mount=relative', '--static-dirs=/a:ro'],
                    *([mount, '--static-dirs=' + rules] for rules in ('', '/a', '/a:r', '/a:ro,', 'a:ro', '/:ro', '/a/..:ro',
                                                                      ','.join(['/a:ro'] * 257)))):
        assert subprocess.run(n.driver(*options, name='unused').args, stderr=subprocess.DEVNULL, timeout=60).returncode == 2, options
    with n.driver(mount, '--static-dirs=/srv:rw', name='unlisted') as d:
        assert "driver's own" in fails('PERMISSION_DENIED', n.publish, '/srv/k8s/volumes/v/data', d)
    with n.driver(name='default') as d:
        assert 'staticDirectories' in fails('PERMISSION_DENIED', n.publish, '/sets', d, readonly=True)
        n.publish('/work/mine')
        n.unpublish('/work/mine', d)  # A pod can still end after its directory has been removed from the list.


@suite.case
def controller(n):
    for path in '/sets/images', n.top + '/sets/images', '/v':
        n.d.DeleteVolume(volume_id=path)
        any_mode = {'volume_capabilities': [capability()]}
        for call, fields in ((n.d.ControllerExpandVolume, {'volume_id': path, 'capacity_range': {'required_bytes': MIB}}),
                             (n.d.CreateSnapshot, {'name': 's', 'source_volume_id': path}),
                             (n.d.CreateVolume, {'name': 'c', 'volume_content_source': {'volume': {'volume_id': path}}, **any_mode}),
                             (n.d.ValidateVolumeCapabilities, {'volume_id': path, **any_mode})):
            assert 'static volume' in fails('INVALID_ARGUMENT', call, **fields)
    assert read(n.top + '/sets/images/cat') == 'meow' and os.listdir(n.root + '/volumes/v') == ['data']


@suite.case
def usage(n):
    def figures():
        return [(u.total, u.used) for u in n.stats('/home/team/a').usage]
    team = n.top + '/home/team'
    os.makedirs(team + '/a')
    write(team + '/neighbor', bytes(2 * MIB))
    write(team + '/a/file', bytes(MIB))
    with n.published('/home/team/a'):
        wait_until('the usage without a quota', lambda: [used for _, used in figures()] == [MIB])
        n.c.tercet('quota', 'set', team, '--bytes=8M', '--files=100')
        wait_until('the usage below a quota', lambda: figures() == [(6 * MIB, MIB), (98, 1)])
        n.c.tercet('quota', 'set', team + '/a', '--bytes=4M')
        wait_until('the usage with a quota', lambda: figures() == [(4 * MIB, MIB)])


@suite.case
def changes(n):
    with n.published('/work/mine'):
        os.rename(n.static.path + '/work/mine', n.static.path + '/work/renamed')
        assert n.stats('/work/mine').volume_condition.abnormal
    with n.published('/sets/images', readonly=True) as target:
        n.static.kill()
        n.static.abort()
        fails('UNAVAILABLE', n.publish, '/sets/images', readonly=True)
        n.static.mount()
        n.publish('/sets/images', readonly=True)
        assert read(target + '/cat') == 'meow'


def main():
    need_fuse()
    isolate_mounts()
    with Cluster(cluster_conf='pg_count=64') as c:
        n = Node(c.start())
        try:
            with n.d:
                for part in suite.chosen(access, refusals, controller, usage, changes):
                    part(n)
                    print('ok: ' + part.__name__, flush=True)
        finally:
            subprocess.run(['umount', '-i', '-l', '-q', n.root, n.target], stderr=subprocess.DEVNULL)


if __name__ == '__main__':
    sys.exit(main())
