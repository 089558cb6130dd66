#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Runs the guide's Docker Compose commands against Podman, on the node of the script podman-node.

However the containers are stopped or replaced, files that a program has closed survive, and no dead mount remains.
"""
import contextlib, json, os, subprocess, sys

from cases import SOURCE, case
from cluster import BUILD, read, wait_until
from kubernetes_node import CommandFailed

SCRIPT = SOURCE + '/tests/containers/podman-node'
DIRECTORY = os.path.abspath(os.environ.get('TERCET_NODE_DIR') or BUILD) + '/podman-node'
ENVIRONMENT = {**os.environ, 'TERCET_NODE_DIR': DIRECTORY}
PROJECT = '/src/packaging/container'
RELEASED = 'a142fd5'
SERVERS = ['%s%d' % (kind, n) for kind in ('meta', 'storage') for n in (1, 2, 3)]
GRACE = '--timeout=45'  # Without it, Podman 4.3 restarts a container with SIGKILL.
# It reports each file once that is closed, never syncs, and continues until it gets an error.
WRITER = 'mkdir $0 && echo $$ && for ((n = 0; ; n++)); do echo $n >$0/$n || break; echo $n; sleep 0.01; done'


def script(*args, **options):
    return subprocess.run([SCRIPT, *args], env=ENVIRONMENT, start_new_session=args == ('stop',), **options)


def attempt(command, input=''):
    return script('run', 'bash', '-ec', 'cd %s; %s' % (PROJECT, command), input=input, capture_output=True, text=True, timeout=300)


def run(command, **options):
    p = attempt(command, **options)
    if p.returncode != 0:
        raise CommandFailed(p.returncode, command, p.stdout, p.stderr)
    return p.stdout


def compose(arguments, **options):
    return run('docker-compose ' + arguments, **options)


def inspect(service):
    return json.loads(run('podman inspect tercet-%s-1' % service))[0]


def is_healthy(service):
    return attempt('podman healthcheck run tercet-%s-1' % service).returncode == 0


def wait_healthy():
    for service in SERVERS + ['gateway']:
        wait_until(service + ' to be healthy', lambda: is_healthy(service), 120, 0.5)


def mounts():
    return run('cat /proc/mounts').count(' /mnt/tercet fuse.tercet ')


def wait_mounted():
    wait_until('the mount', lambda: mounts() and attempt('timeout 20 ls /mnt/tercet').returncode == 0, 120, 0.5)
    assert mounts() == 1


def up():
    compose('--profile mount up -d --no-recreate')  # With Podman 4.3, Compose finds that every container has changed.
    wait_mounted()


class Writer:
    def __init__(self, name):
        self.directory, self.log = '/mnt/tercet/' + name, DIRECTORY + '/writer.log'
        with open(self.log, 'w') as log:
            self.process = subprocess.Popen([SCRIPT, 'run', 'bash', '-c', WRITER, self.directory], env=ENVIRONMENT,
                                            stdin=subprocess.DEVNULL, stdout=log, stderr=subprocess.DEVNULL)
        self.wait_for_progress()

    def closed(self):
        return read(self.log).split()[1:]

    def wait_for_progress(self):
        before = len(self.closed())
        wait_until('the writer', lambda: len(self.closed()) > before + 50, 120)

    def stop(self):
        run('kill ' + read(self.log).split()[0])

    def check(self):
        self.process.wait(120)
        whole = set(run('cd %s; timeout 200 grep -r . || :' % self.directory).split())
        lost = [n for n in self.closed() if '%s:%s' % (n, n) not in whole]
        assert not lost, '%d of %d closed files were lost' % (len(lost), len(self.closed()))


def nothing_is_pulled():
    services = json.loads(compose('--profile mount config --format json'))['services']
    assert {service.get('pull_policy') for service in services.values()} == {'never'}


def first_start():
    compose('up -d')
    wait_healthy()
    compose('exec -T gateway tercet gateway user anna --role=admin', input='a long password\n')
    wait_until('a healthy status', lambda: 'storage3' in compose('exec -T gateway tercet status'), 90, 1)
    wait_until('a login', lambda: run('curl -fsS -u "anna:a long password" http://127.0.0.1:7480/files/'), 60, 1)


def only_the_mount_point_is_exposed():
    run('mkdir /mnt/disk; mount -t tmpfs other-disk /mnt/disk; touch /mnt/disk/private')
    up()
    assert 'other-disk' not in compose('exec -T mount bash -c \'echo "$(</proc/self/mounts)"\'')
    assert compose('exec -T mount bash -c "shopt -s nullglob; echo /host/* /mnt/*"') == '/mnt/tercet\n'
    compose('stop mount')
    run('rm /mnt/disk/private; umount /mnt/disk')


def survives(name, command):
    up()
    writer = Writer(name)
    run(command)
    if name in ('stop', 'shutdown'):
        assert [inspect(service)['State']['ExitCode'] for service in SERVERS + ['gateway', 'mount']] == [0] * 8
    if name in ('stop', 'shutdown', 'down'):
        assert mounts() == 0
        up()
    wait_mounted()
    writer.check()


def killed_mount():
    up()
    compose('kill mount')
    assert mounts() == 1 and 'not connected' in attempt('ls /mnt/tercet/').stderr
    compose('start mount')
    wait_mounted()

    pid = inspect('mount')['State']['Pid']
    run('kill -KILL %d' % pid)
    wait_until('the restart policy', lambda: inspect('mount')['State']['Pid'] not in (0, pid), 60, 0.5)
    wait_mounted()
    compose('stop mount')
    assert mounts() == 0


def live_mount_is_kept():
    """Without the lock, a second mount container behaves like that of another Compose project."""
    up()
    compose('exec -T mount rm /run/tercet-locks/mounted')
    second = attempt('timeout 60 docker-compose run -T --rm --no-deps mount')
    assert 'cannot replace' in second.stderr and mounts() == 1, second
    compose('stop mount')


def health_needs_a_quorum():
    up()
    compose('kill meta2 meta3')
    wait_until('meta1 to be unhealthy', lambda: not is_healthy('meta1'), 30, 0.5)
    compose('start meta2 meta3')
    wait_healthy()


def one_server_down():
    up()
    writer = Writer('degraded')
    compose('--profile mount stop meta1 storage1')
    writer.wait_for_progress()
    compose('restart --no-deps %s mount' % GRACE)
    wait_mounted()
    writer.check()


def new_addresses():
    """The mount is not restarted, and finds the servers again."""
    def addresses():
        return [inspect(service)['NetworkSettings']['Networks']['tercet_default']['IPAddress'] for service in SERVERS]

    up()
    before, pid, writer = addresses(), inspect('mount')['State']['Pid'], Writer('moved')
    compose('up -d --force-recreate --no-deps ' + ' '.join(SERVERS))
    wait_healthy()
    writer.wait_for_progress()
    writer.stop()
    writer.check()
    assert all(old != new for old, new in zip(before, addresses())) and inspect('mount')['State']['Pid'] == pid
    assert [inspect(service)['RestartCount'] for service in SERVERS] == [0] * 6


def cannot_flush():
    up()
    compose('kill storage1 storage2 storage3')
    ino = run('echo text >/mnt/tercet/unsaved; stat -c %i /mnt/tercet/unsaved').strip()
    compose('stop mount')
    assert inspect('mount')['State']['ExitCode'] == 1 and mounts() == 0
    assert 'were lost" ino=%s\n' % ino in run('podman logs tercet-mount-1 2>&1')


def down_without_the_profile():
    """That leaves the mount container and its key, which the next cluster must not reuse."""
    up()
    attempt('docker-compose down -v')  # It cannot delete the network.
    compose('--profile mount down')
    assert mounts() == 0
    up()
    assert run('ls /mnt/tercet') == ''


def down_deletes_everything():
    compose('--profile mount down -v')
    assert mounts() == 0 and run('podman ps -aq; podman volume ls -q; ls -A /mnt/tercet') == ''


def upgrade():
    """`up` replaces the containers of the released compose.yml, and keeps its volumes.

    Compose stops most servers together with the mount, and those of that release do not wait for it, so the guide stops the mount first.
    """
    for name in ('compose.yml', 'tercet.conf'):
        text = subprocess.check_output(['git', '-C', SOURCE, 'show', '%s:packaging/container/%s' % (RELEASED, name)], text=True)
        run('mkdir -p /run/released; cat >/run/released/' + name, input=text)
    compose('-f /run/released/compose.yml --profile mount up -d')
    wait_mounted()
    survives('upgrade', 'docker-compose stop mount; docker-compose --profile mount up -d')
    down_deletes_everything()


CASES = {
    'no service pulls its image': nothing_is_pulled,
    'the first start creates a healthy cluster': first_start,
    'the mount container sees only the mount point': only_the_mount_point_is_exposed,
    'down keeps closed files': lambda: survives('down', 'docker-compose --profile mount down'),
    'stop keeps closed files': lambda: survives('stop', 'docker-compose --profile mount stop'),
    'restart keeps closed files': lambda: survives('restart', 'docker-compose --profile mount restart ' + GRACE),
    'recreating keeps closed files': lambda: survives('recreate', 'docker-compose --profile mount up -d --force-recreate'),
    'a shutdown of the engine keeps closed files': lambda: survives('shutdown', 'podman stop --all'),
    'a killed mount starts again': killed_mount,
    'a live mount is not replaced': live_mount_is_kept,
    'a server without a quorum is unhealthy': health_needs_a_quorum,
    'the mount works and restarts with one server down': one_server_down,
    'servers with new addresses start at once': new_addresses,
    'a mount that cannot flush reports the loss': cannot_flush,
    'a new cluster works after down -v without the profile': down_without_the_profile,
    'down -v deletes everything': down_deletes_everything,
    'the released compose.yml is upgraded': upgrade,
}


@contextlib.contextmanager
def node():
    script('install', check=True)
    script('start', check=True)
    try:
        image = subprocess.check_output([SOURCE + '/packaging/container/make-rootfs', BUILD])
        script('run', 'podman', 'import', '--quiet', '-', 'docker.io/library/tercet', input=image, stdout=subprocess.DEVNULL, check=True)
        yield
    except Exception:
        print(attempt('podman ps -a; docker-compose --profile mount logs --tail=12').stdout, flush=True)
        raise
    finally:
        script('stop', check=True)


def main():
    with node():
        for name, test in CASES.items():
            with case(name):
                test()


if __name__ == '__main__':
    sys.exit(main())
