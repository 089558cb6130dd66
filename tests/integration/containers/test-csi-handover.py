#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""A node's mount survives its pods. The chart's scripts run in mount namespaces of their own, as they do in containers.

With the argument "previous", the first mount pod is that of the previous release. With "fourth" it is that of 0.3.0, which
knows no handover."""
import contextlib, errno, fcntl, os, re, shutil, signal, subprocess, sys, threading
from collections.abc import Iterator

import suite
from cluster import BUILD, Cluster, fails_with, isolate_mounts, need_fuse, need_root, program, read, sh, wait_until, write
from released import FOURTH, PREVIOUS, need_release

suite.declare('ram', runs={'': '', 'fourth': 'heavy', 'previous': 'heavy'})

SOURCE = os.path.dirname(os.path.abspath(__file__)) + '/../../..'
CONTAINER = '''
umount -iclq "${0%/*}/volume" || true
mount -t tmpfs none /mnt; mknod /mnt/fuse c 10 229; mknod /mnt/null c 1 3; mkdir /mnt/shm; mount --rbind /dev/shm /mnt/shm
mount --move /mnt /dev; mount -t tmpfs none /mnt; mount --bind "$0" /var/lib; exec "$@"'''
TOOK_OVER = 'took over the mount'


class Node:
    def __init__(self, c: Cluster) -> None:
        self.c, self.other = c, c.mount('other').path + '/k8s'
        self.point, self.volume, self.var = c.dir + '/parent/root', c.dir + '/volume', c.dir + '/var'
        self.server = re.findall('endpoint=tcp://(.*)', read(c.conf))[0]
        self.pods: list[Pod] = []
        sh('cd %s; mkdir parent volume var; mount -t tmpfs --make-shared none parent; mount -t tmpfs -o noexec none var; '
           'mkdir var/tercet' % c.dir)

    def mounts(self) -> int:
        return read('/proc/self/mountinfo').count(' %s ' % self.point)

    def close(self) -> None:
        for pod in self.pods:
            pod.kill()
            if sys.exc_info()[0]:
                print('---- %s ----\n%s' % (pod.log, read(pod.log)[-2000:]), file=sys.stderr)
        subprocess.run(['umount', '-iclq', self.volume, os.path.dirname(self.point), self.var])


class Pod:
    def __init__(self, n: Node, *args: str, source: str = SOURCE, build: str = BUILD, **env: str) -> None:
        self.log = '%s/pod%d' % (n.c.dir, len(n.pods))
        script = ''.join(read('%s/packaging/helm/tercet-csi/scripts/%s.sh' % (source, name)) for name in ('common', 'mount'))
        env = {**os.environ, 'PATH': '%s/tools:%s' % (build, os.environ['PATH']), 'TERCET_CONFIG': n.c.conf, 'SERVERS': n.server,
               'ROOT': '/k8s', 'MOUNT_POINT': n.point, 'OPTIONS': 'snapdir=none,containers=restricted', **env}
        with open(self.log, 'w') as log:
            self.proc = subprocess.Popen(['unshare', '-m', '--propagation=unchanged', 'sh', '-ec', CONTAINER, n.var, 'bash', '-c', script,
                                          'mount.sh', *args, '--ready-file=%s.ready' % self.log],
                                         env=env, stdout=log, stderr=log, start_new_session=True)
        n.pods.append(self)

    def ready(self) -> 'Pod':
        wait_until('a ready pod', lambda: os.path.exists(self.log + '.ready') or self.proc.poll() is not None, 90)
        assert self.proc.poll() is None
        return self

    def says(self, words: str) -> None:
        wait_until(words, lambda: words in read(self.log), 90)

    def exits(self, status: int = 0) -> None:
        assert self.proc.wait(90) == status, self.proc.returncode

    def delete(self) -> None:
        self.proc.terminate()
        self.exits()

    def send(self, number: int) -> None:
        if self.proc.returncode is None:
            os.killpg(self.proc.pid, number)

    def kill(self) -> None:
        self.send(signal.SIGKILL)
        self.proc.wait(90)


class Writer(threading.Thread):
    """Appends to one open and locked file, and creates and renames others."""

    def __init__(self, directory: str) -> None:
        super().__init__(daemon=True)
        self.path, self.lines, self.done = directory + '/file', 0, threading.Event()
        self.fd = os.open(self.path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_APPEND)
        fcntl.flock(self.fd, fcntl.LOCK_EX)
        self.start()

    def run(self) -> None:
        while not self.done.wait(0.01):
            os.write(self.fd, b'%d\n' % self.lines)
            os.mkdir(self.path + '.new')
            os.rename(self.path + '.new', self.path + '.old')
            self.lines += 1

    def continues(self) -> None:
        goal = self.lines + 3
        wait_until('more writes', lambda: self.lines >= goal or not self.is_alive(), 90)
        assert self.is_alive()


@contextlib.contextmanager
def writing(n: Node) -> Iterator[Writer]:
    sh('mkdir -p {0}/v; mount -i --bind {0}/v {1}'.format(n.point, n.volume))
    w = Writer(n.volume)
    yield w
    w.continues()
    w.done.set()
    w.join()
    os.fsync(w.fd)
    with open(n.other + '/v/file') as f:
        assert f.read().split() == [str(i) for i in range(w.lines)]
        assert fails_with(errno.EAGAIN, fcntl.flock, f, fcntl.LOCK_EX | fcntl.LOCK_NB)
    os.close(w.fd)
    sh('umount -i ' + n.volume)
    assert n.mounts() == 1


@suite.step
def replacements(n: Node) -> None:
    standby, first, pod = Pod(n, '--standby'), Pod(n), Pod(n)
    for p in standby, first, pod:
        p.ready()
    assert TOOK_OVER not in read(standby.log)
    with writing(n) as w:
        first.delete()
        for end in Pod.delete, Pod.kill:
            end(pod)
            w.continues()
            pod = Pod(n).ready()
        print('a rollout with other options and servers')
        standby.delete()
        old, pod = pod, Pod(n, OPTIONS='names=sync,locks=mount,snapdir=.s', SERVERS=n.server + ',' + n.server).ready()
        old.delete()
        assert os.listdir(n.point + '/.s') == []
        print('a successor with another root changes nothing')
        wrong = Pod(n, ROOT='/elsewhere')
        wrong.exits(1)
        wrong.says('its source is')
        assert 'stands by' not in read(pod.log)
        print('both pods are deleted before their successors start')
        standby = Pod(n, '--standby').ready()
        for p in pod, standby:
            p.proc.terminate()
        wait_until('the exit of one', lambda: (pod.proc.poll(), standby.proc.poll()) != (None, None), 90)
        w.continues()
        last = Pod(n, '--standby').ready()
        pod.exits()
        standby.exits()
        print('a daemon that outlives its supervisor is killed before the next one starts')
        supervisor = child_of(last.proc.pid)
        daemon = child_of(supervisor)
        os.kill(supervisor, signal.SIGKILL)
        wait_until('a second takeover', lambda: read(last.log).count(TOOK_OVER) == 2, 90)
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            assert not os.listdir('/proc/%d/fd' % daemon)
        pod = Pod(n).ready()
    print('tercet umount ends all holders')
    subprocess.run([program('tercet'), 'umount', n.point], check=True)
    pod.exits()
    last.exits()


def child_of(pid: int) -> int:
    return int(read('/proc/%d/task/%d/children' % (pid, pid)))


@suite.step
def endings(n: Node) -> None:
    print('a forced unmount ends a mount that is in use')
    pod, standby = Pod(n).ready(), Pod(n, '--standby').ready()
    fd = os.open(n.point, os.O_PATH)
    subprocess.run([program('tercet'), 'umount', '--force', '--lazy', n.point], check=True)
    pod.exits()
    standby.exits()
    os.close(fd)
    print('a dead mount is replaced')
    Pod(n).ready().kill()
    pod, standby = Pod(n).ready(), Pod(n, '--standby', '--linger=1s').ready()
    assert n.mounts() == 1
    print('the last holder flushes and unmounts')
    pod.delete()
    fd = os.open(n.point + '/last', os.O_WRONLY | os.O_CREAT)
    os.write(fd, b'buffered')
    standby.delete()
    assert n.mounts() == 0 and read(n.other + '/last') == 'buffered' and fails_with(errno.ENOTCONN, os.write, fd, b'x')


@suite.step
def refused_key(n: Node) -> None:
    print('a successor whose key is refused keeps the mount until it gets another')
    key = n.c.dir + '/node.key'
    good, bad = (subprocess.check_output([program('tercet'), '--config=' + n.c.conf, 'key', 'add', name], text=True)
                 for name in ('node', 'revoked'))
    write(key, good)
    os.chmod(key, 0o600)
    pod, standby = (Pod(n, *args, OPTIONS='key=' + key).ready() for args in ([], ['--standby', '--linger=1s']))
    n.c.tercet('key', 'revoke', 'revoked')
    with writing(n):
        write(key, bad)
        pod.kill()
        wait_until('the refusal', lambda: 'the mount waits' in read(standby.log) or standby.proc.poll() is not None, 90)
        assert n.mounts() == 1
        write(key, good)
    standby.delete()


@suite.step
def mismatches(n: Node) -> None:
    print('a successor that does not match the mount changes nothing')
    servers = n.server + ',' + n.server
    pod = Pod(n, '--linger=1s', SERVERS=servers, ROOT='/a:x', OPTIONS='locks=mount').ready()
    Pod(n, '--standby', SERVERS=servers, ROOT='/b:x').says('its source is')
    Pod(n, '--standby', ROOT='/a:x', OPTIONS='fence=mount').says('needs a new mount')
    pod.delete()


@suite.step
def unfit_successor(n: Node) -> None:
    """The successor's program is replaced after it has started, so that its daemon would fail."""
    build, pod = n.c.dir + '/parent/unfit', Pod(n).ready()
    os.makedirs(build + '/tools')
    path = shutil.copy(program('tercet-fuse'), build + '/tools')
    os.symlink(program('tercet'), build + '/tools/tercet')
    with writing(n):
        with open(n.var + '/tercet/handover.lock', 'w') as lock:
            fcntl.lockf(lock, fcntl.LOCK_EX)
            unfit = Pod(n, build=build)
            wait_until('its wait for the lock', lambda: re.search(r'-> POSIX.* %d ' % unfit.proc.pid, read('/proc/locks')), 90)
            os.unlink(path)
            write(path, '')
        unfit.exits(1)
        unfit.says('failed its dry run')
    assert 'stands by' not in read(pod.log)


def from_previous(n: Node) -> None:
    """Both pods are upgraded and rolled back, one at a time."""
    build = need_release(PREVIOUS)
    sh('mount -o remount,exec ' + n.var)
    old = os.path.dirname(build), build
    pods = {args: Pod(n, *args, source=old[0], build=build).ready() for args in ((), ('--standby',))}
    with writing(n) as w:
        for source, programs in (SOURCE, BUILD), old:
            for args, replaced in pods.items():
                pods[args] = Pod(n, *args, source=source, build=programs).ready()
                replaced.delete()
                w.continues()
            assert TOOK_OVER in read(pods[()].log)


def from_fourth(n: Node) -> None:
    build = need_release(FOURTH)
    sh('mount -o remount,exec ' + n.var)
    old, standby = Pod(n, source=os.path.dirname(build), build=build), Pod(n, '--standby')
    wait_until('the mount', n.mounts, 90)
    with writing(n) as w:
        w.continues()
        pod = Pod(n).ready()
        old.exits(-signal.SIGKILL)
        restarted = Pod(n, source=os.path.dirname(build), build=build)
        restarted.says('Another daemon serves')
        restarted.send(signal.SIGTERM)
        standby.ready()
        pod.kill()


def main() -> None:
    need_fuse()
    need_root('mount namespaces')
    isolate_mounts()
    with Cluster(metas=1) as c, contextlib.closing(Node(c.start())) as n:
        releases = [{'fourth': from_fourth, 'previous': from_previous}[name] for name in sys.argv[1:]]
        for part in releases or (replacements, endings, refused_key, mismatches, unfit_successor):
            part(n)


if __name__ == '__main__':
    main()
