# SPDX-License-Identifier: Apache-2.0
"""The operations of aged.py, in the order in which they run: first those that age the cluster, and last those that delete it."""
import dataclasses
import json
import multiprocessing
import os
import re
import shutil
from collections.abc import Callable, Iterator

from harness import cl

PER_DIRECTORY = 1000
PATIENCE = 3600  # seconds

# A name, the number of items that it handles, and a function or a shell command. An exit status other than 0 ends the benchmark.
Case = tuple[str, int, Callable[[], object] | str]

# These need a host of their own or a cluster that has been lost, or they only edit local files.
NOT_RUN = ('init, join, leave, rebuild, set-address, format, mount, meta load, meta move, meta recover, node fast, node replace, '
           'key new, key rotate, mirror serve, mirror finish, mirror settings, notify test, gateway')


@dataclasses.dataclass
class Size:
    tree: int = 700_000  # files in directories of a thousand
    wide: int = 300_000  # files in one directory
    snapshots: int = 1000
    trash: int = 200_000
    quotas: int = 1000
    depth: int = 1000
    image_mib: int = 1 << 20
    image_blocks: int = 8000

    def scaled(self, factor: float) -> 'Size':
        return Size(*(max(round(n * factor), 2) for n in dataclasses.astuple(self)))


def fill(path: str, files: int) -> None:
    """One file in fifty has data."""
    os.makedirs(path)
    directory = os.open(path, os.O_RDONLY)
    for i in range(files):
        fd = os.open(f'file-{i}', os.O_CREAT | os.O_WRONLY, 0o644, dir_fd=directory)
        if i % 50 == 0:
            os.write(fd, b'some text\n' * 100)
        os.close(fd)
    os.fsync(directory)
    os.close(directory)


def fill_tree(top: str, files: int, per_directory: int) -> None:
    with multiprocessing.Pool(2) as pool:
        pool.starmap(fill, [(f'{top}/{i}', min(per_directory, files - first)) for i, first in enumerate(range(0, files, per_directory))], 1)


class Cases:
    """Mount A ages the cluster, and mount B, which has cached nothing of it, reads it. Commands find them in $A and $B."""

    def __init__(self, cluster: cl.Cluster, size: Size) -> None:
        self.c, self.n = cluster, size
        self.a, self.b = (cluster.mount(name).path + '/top' for name in 'ab')
        self.deep = 'deep' + '/d' * size.depth
        self.env = {**os.environ, 'A': self.a, 'B': self.b, 'DEEP': self.deep, 'LOCAL': cluster.dir, 'TERCET_CONFIG': cluster.conf,
                    'PATH': os.path.dirname(cl.program('tercet')) + os.pathsep + os.environ['PATH']}
        self.files = size.tree + size.wide
        os.makedirs(self.a + '/new')
        os.mkdir(self.a + '/.snapshots/empty')

    def shell(self, command: str) -> None:
        cl.sh(f'set -eo pipefail; {{ {command}; }} >/dev/null', PATIENCE, env=self.env, executable='bash')

    def make_image(self) -> None:
        with open(self.a + '/image', 'wb') as image:
            image.truncate(self.n.image_mib << 20)
            for i in range(self.n.image_blocks):
                os.pwrite(image.fileno(), os.urandom(4096), i * self.n.image_mib // self.n.image_blocks << 20)
            os.fsync(image.fileno())

    def make_quotas(self) -> None:
        for i in range(self.n.quotas):
            fill(f'{self.a}/home/{i}', 2)
        self.shell('find $A/home -mindepth 1 -maxdepth 1 | xargs -P 4 -n 1 tercet quota set --bytes=10G')

    def make_snapshots(self) -> None:
        for i in range(self.n.snapshots):
            for path in 'changing', f'home/{i % self.n.quotas}/file-0', f'new/{i}':
                cl.write(f'{self.a}/{path}', str(i))
            os.mkdir(f'{self.a}/.snapshots/s{i}')

    def aging(self) -> Iterator[Case]:
        n = self.n
        yield 'create in many directories', n.tree, lambda: fill_tree(self.a + '/tree', n.tree, PER_DIRECTORY)
        os.mkdir(self.a + '/wide')
        os.mkdir(self.a + '/.snapshots/before-wide')
        yield 'create in one directory', n.wide, f'cd $A/wide; seq {n.wide} | xargs touch; sync .'
        yield 'create the files to delete', n.trash, lambda: fill_tree(self.a + '/deleted', n.trash, 100)
        yield 'delete into the trash', n.trash, 'find $A/deleted -type f -delete; sync $A/deleted'
        yield 'mkdir, deep', n.depth, 'cd $A; mkdir -p $DEEP; echo deep >$DEEP/file'
        yield 'write the sparse image', n.image_blocks, self.make_image
        yield 'quota set', n.quotas, self.make_quotas
        yield 'change and take snapshots', n.snapshots, self.make_snapshots

    def everyday(self) -> Iterator[Case]:
        n = self.n
        yield 'ls', n.wide, 'ls -f $B/wide'
        yield 'ls -l', n.wide, 'ls -lU $B/wide'
        yield 'find', n.tree, 'find $B/tree -name none'
        yield 'du', n.tree, 'du -s $B/tree'
        yield 'find, deep', n.depth, 'find $B/deep -name none'
        yield 'ls .snapshots', n.snapshots, 'ls $B/.snapshots'
        yield 'ls .snapshots, deep', n.snapshots, 'ls $B/$DEEP/.snapshots'
        yield 'ls before the files were created', n.wide, '[ -z "$(ls $B/.snapshots/before-wide/wide)" ]'
        yield 'ls in a snapshot', n.wide, 'ls -f $B/.snapshots/s0/wide'
        yield 'cat in every snapshot', n.snapshots, 'cat $B/.snapshots/s*/changing'
        yield 'append, deep', n.depth, 'cd $A/$DEEP; for i in $(seq 30); do echo x >>grows-$i; done; sync grows-*; sleep 5'
        yield 'grep -r', PER_DIRECTORY, 'grep -r text $B/tree/0'
        yield 'tar', PER_DIRECTORY, 'mkdir $B/untarred; tar -C $B/tree/0 -c . | tar -C $B/untarred -x'
        yield 'cp -a', PER_DIRECTORY, 'cp -a $B/tree/0 $B/copied'
        yield 'rsync', PER_DIRECTORY, 'rsync -a $B/tree/0/ $B/synced'
        yield 'chmod -R', PER_DIRECTORY, 'chmod -R g+w $B/tree/0'
        yield 'git commit', PER_DIRECTORY, 'cd $B/copied; git init -q; git add .; git -c user.name=a -c user.email=a@b commit -qm all'
        yield 'mv', 1, 'mv $A/tree $A/new/; mv $A/new/tree $A/'
        yield 'mv, deep', n.depth, 'mv $A/tree $A/$DEEP/; mv $A/$DEEP/tree $A/'
        yield 'df', 1, 'df $B'
        yield 'cp of the sparse image', n.image_blocks, 'cp --sparse=always $B/image $LOCAL/image; rm $LOCAL/image'

    def commands(self) -> Iterator[Case]:
        n = self.n
        for command in ('status || :', 'metrics', 'events', 'top --count=2', 'stats --count=2', 'tradeoffs', 'node list', 'meta list',
                        'client list', 'clock show', 'clock confirm --yes', 'clock reset --yes', 'names', 'replicas',
                        'replicas 2 --dry-run', 'ready meta 1', 'ok-to-stop storage.1 --timeout=60', 'recover', 'salvage', 'clean',
                        'damaged list', 'meta upgrade', 'snapshot policy', 'usage $B $B/tree $B/wide', 'trash keep $A/new 2d',
                        'key list', 'damaged accept --all --yes', 'mount --upgrade $LOCAL/b',
                        'node maintenance 1 on', 'node maintenance 1 off', 'snapshot schedule $A/new daily=1',
                        'snapshot schedule $A/new off', 'trash list $B/new', 'explain $B/changing'):
            yield command.removesuffix(' || :'), 1, 'tercet ' + command
        for command, items in (
                ('quota list', n.quotas), ('quota list $B/home', n.quotas), ('quota set $A/tree --files=100M', 1),
                ('quota remove $A/tree', 1), ('snapshot list $B', n.snapshots), ('snapshot list --all', n.snapshots),
                ('snapshot create $A latest', 1),
                ('snapshot diff $B s0 latest', n.snapshots), ('snapshot diff $B before-wide s0', n.wide),
                ('snapshot restore $A/new s0', n.snapshots), ('versions $B/changing', n.snapshots),
                ('versions --restore=s0 $A/changing', n.snapshots), ('trash list $B', n.trash), ('trash restore $A/deleted/0', 100),
                ('clone $A/image $A/image-clone', 1), ('clone $A/wide $A/wide-clone', n.wide), ('locate $B/changing', 1),
                ('verify $B/changing', 1), ('scrub', self.files), ('scrub $B/home', n.quotas),
                ('meta checkpoint', self.files), ('meta backup', self.files), ('meta dump /dev/null', self.files),
                ('mirror add bench $A/home $LOCAL/mirror --every=manual --no-systemd', n.quotas), ('mirror run bench', n.quotas),
                ('mirror verify bench', n.quotas), ('mirror status', 1), ('mirror remove bench --no-systemd', 1)):
            yield command.partition(' --every')[0], items, 'tercet ' + command
        # A change of the keys causes a metadata backup.
        yield 'key add, renew, revoke, plaintext', self.files, ('for verb in add renew revoke; do tercet key $verb bench; done; '
                                                                'tercet key plaintext never; tercet meta backup')

    def follower(self) -> str:
        return next(name for name in ('meta-1', 'meta-2', 'meta-3') if name != self.c.leader())

    def restart(self) -> None:
        daemon = self.c.daemons[self.follower()]
        daemon.kill()
        daemon.start()
        self.shell(f'until tercet ready meta {daemon.name[5:]}; do sleep 1; done')

    def replace(self) -> None:
        old = self.follower()
        self.c.new_meta(4)
        self.shell(f'tercet meta add 4; until tercet meta promote 4; do sleep 1; done; tercet meta remove {old[5:]}')
        self.c.daemons[old].kill()
        shutil.rmtree(self.c.data(old))
        cl.write(self.c.conf, re.sub(rf'\[meta\.{old[5:]}\][^[]*', '', cl.read(self.c.conf)))

    def add_node(self) -> None:
        os.mkdir(data := self.c.data('storage-4'))
        cl.write(self.c.conf, f'{cl.read(self.c.conf)}\n[storage.4]\nendpoint=tcp://127.0.0.1:{cl.free_ports(1)[0]}\ndata={data}\n')
        node = cl.Daemon('storage-4', [cl.program('tercet-storage'), '--config=' + self.c.conf, '--id=4'], self.c.dir + '/log/storage-4')
        self.c.daemons[node.name] = node
        node.start()
        self.shell('until tercet node add 4; do sleep 1; done')

    def remove_node(self) -> None:
        self.shell('tercet node drain 4; tercet node remove 4')
        self.c.daemons['storage-4'].kill()

    def evict(self) -> None:
        clients = json.loads(self.c.tercet('--json', 'client', 'list').stdout)['clients']
        self.c.tercet('client', 'evict', str(max(client['id'] for client in clients if client['mount'] == os.path.dirname(self.b))))

    def servers(self) -> Iterator[Case]:
        yield 'restart a metadata server', self.files, self.restart
        yield 'replace a metadata server', self.files, self.replace
        yield 'meta transfer', self.files, 'tercet meta transfer 4; tercet meta backup'  # A new server would take that backup anyway.
        yield 'node add', self.files, self.add_node
        yield 'node drain, remove', self.files, self.remove_node

    def deleting(self) -> Iterator[Case]:
        n = self.n
        # Without the pauses, the cluster could be taken for quiet before the background work has begun.
        yield 'snapshot remove, oldest', self.files, 'tercet snapshot remove $A empty; tercet snapshot remove $A before-wide; sleep 3'
        yield 'rmdir of every snapshot', n.snapshots, 'rmdir $A/.snapshots/*; sleep 3'
        yield 'trash empty', n.trash, 'tercet trash empty $A; tercet trash keep $A off'
        yield 'truncate the sparse image', n.image_blocks, f'rm $A/image-clone; truncate -s {n.image_mib // 2}M $A/image'
        yield 'rm of the sparse image', n.image_blocks, 'rm $A/image; sleep 3'
        yield 'rm in one directory', n.wide, 'find $A/wide -type f ! -name 1 -delete; [ "$(ls $B/wide)" = 1 ]'
        yield 'ls of the emptied directory', n.wide, 'rm $A/wide/1; [ -z "$(ls $B/wide)" ]'
        yield 'rm -rf', n.tree, 'rm -rf $A/tree; sync $A'
        yield 'rm -rf, deep', n.depth, 'rm -rf $A/deep; sync $A'
        yield 'client evict', 1, self.evict
        yield 'umount', self.files, 'tercet umount $LOCAL/a'
