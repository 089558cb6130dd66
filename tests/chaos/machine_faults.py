# SPDX-License-Identifier: Apache-2.0
"""Further faults for chaos.py, which extend those of nemesis.py: disks that are mounted late, clients that are suspended, disks that are
filled to the last byte, and metadata that is restored from a dump.

None of them may lose acknowledged data. Even the unsynced writes of a suspended client must survive.
"""
import contextlib, errno, os, signal, subprocess, time
from collections.abc import Iterator

from cluster import wait_until
from history import Wrong
from nemesis import Nemesis

Event = Iterator[float]


class Machines(Nemesis):
    def __init__(self, *args, **kw):
        super().__init__(*args, **kw, more={'absent': 3, 'nap': 3, 'restore': 1, **({'full': 2} if args[0].tmpfs else {})})

    # ---- a data disk that is not mounted when its daemon starts ----

    def hide(self, name: str) -> None:
        """Replaces the data directory of @name with an empty one, as if its disk were not mounted."""
        path = self.c.data(name)
        if os.path.ismount(path):
            subprocess.run(['umount', '-l', path], check=True)
        else:
            os.rename(path, path + '.disk')
            os.makedirs(path)

    def show(self, name: str) -> None:
        """Puts the disk back, and deletes whatever the daemon wrote below the mount point."""
        path = self.c.data(name)
        subprocess.run(['find', path, '-mindepth', '1', '-delete'], check=True)
        if os.path.isdir(path + '.disk'):
            os.rmdir(path)
            os.rename(path + '.disk', path)
        else:
            subprocess.run(['mount', '--bind', self.c.disk(name), path], check=True)

    def absent(self) -> Event:
        """Servers are killed, and restart before their disks are mounted. This affects storage nodes, and sometimes metadata servers."""
        kinds = self.stores() + (self.metas() if self.rnd.random() < 0.3 else [])
        names = self.rnd.sample(kinds, self.rnd.choice((1, 2, len(kinds))))
        self.log('disks of %s are not mounted at the start' % ' '.join(sorted(names)))
        for n in names:
            self.c.daemons[n].kill()
            self.hide(n)
        for n in names:
            self.c.daemons[n].start()
        yield self.rnd.choice((0.5, 2, 6))
        for n in names:
            self.c.daemons[n].kill()
            self.show(n)
            self.c.daemons[n].start()
        begin = time.monotonic()
        self.c.wait_whole()
        self.took('whole after disks came late', time.monotonic() - begin)

    # ---- a mount that sleeps ----

    def nap(self) -> Event:
        """A client is suspended with unsynced files, as on a laptop, while another client reads one of them."""
        m = self.rnd.choice(self.c.mounts)
        others = [o for o in self.c.mounts if o is not m]
        top = os.path.join(m.path, 'nap')
        os.makedirs(top, exist_ok=True)
        names = ['letter%d' % i for i in range(5)]
        text = os.urandom(8).hex() * self.rnd.choice((1, 500))
        for n in names:
            with open(os.path.join(top, n), 'w') as f:
                f.write(text + n)
        fd = os.open(top, os.O_RDONLY)
        os.fsync(fd)  # Sync only the directory, because asynchronous metadata may be lost when another client needs it.
        os.close(fd)
        self.log('%s sleeps, with unsaved files' % os.path.basename(m.path))
        m.signal(signal.SIGSTOP)
        begin = time.monotonic()
        if others:
            with open(os.path.join(self.rnd.choice(others).path, 'nap', names[0])) as f:
                f.read()
            self.took('waited for a mount that sleeps', time.monotonic() - begin)
        yield self.rnd.choice((1, 5, 15, 30))
        m.signal(signal.SIGCONT)
        for n in names:
            for o in [m, *others]:
                with open(os.path.join(o.path, 'nap', n)) as f:
                    got = f.read()
                if got != text + n:
                    raise Wrong('%s on %s: %d bytes after the sleep, %d were written' % (n, o.path, len(got), len(text + n)))

    # ---- with the programs at rest ----

    def restore(self) -> Event:
        """All metadata servers lose their disks, and the metadata is restored from a dump while the clients stay mounted."""
        self.c.wait_whole()
        dump = os.path.join(self.c.dir, 'dump')
        with self.c.at_rest():
            yield 3  # By now, the programs' unsynced writes have been flushed.
            self.c.tercet('meta', 'dump', dump)
            self.log('all members lose their disks')
            for n in self.metas():
                self.c.daemons[n].kill()
                self.clear(n)
            for n in self.metas():
                self.c.daemons[n].start()
            begin = time.monotonic()
            wait_until('load', lambda: self.c.tercet('meta', 'load', dump, '--as-dumped', check=False).returncode == 0, 120, 0.5)
            self.c.accept_restore()
            self.c.wait_whole()
            self.took('the metadata restored', time.monotonic() - begin)
            os.unlink(dump)

    def full(self) -> Event:
        """Another program fills all data disks. New data must be refused, but reading, truncating, renaming and deleting must work."""
        m = self.rnd.choice(self.c.mounts)
        top = os.path.join(m.path, 'full')
        with self.c.at_rest():
            os.makedirs(top, exist_ok=True)
            for n in ('kept', 'removed', 'cut'):
                with open(os.path.join(top, n), 'wb') as f:
                    f.write(n.encode() * 100000)
                    os.fsync(f.fileno())
            self.log('all disks are full')
            fillers = [self.c.data(n) + '/fill' for n in self.stores()]
            for path in fillers:
                with contextlib.suppress(OSError), open(path, 'wb', buffering=0) as f:
                    while f.write(b'f' * (1 << 20)):
                        pass
            yield self.rnd.choice((1, 5))
            begin = time.monotonic()
            self.refused(top)
            with open(os.path.join(top, 'kept'), 'rb') as f:
                if f.read() != b'kept' * 100000:
                    raise Wrong('a file differs while disks are full')
            os.truncate(os.path.join(top, 'cut'), 5)
            os.rename(os.path.join(top, 'cut'), os.path.join(top, 'cut here'))
            os.unlink(os.path.join(top, 'removed'))
            self.took('read, cut, renamed and removed on full disks', time.monotonic() - begin)
            for path in fillers:
                os.unlink(path)
            self.c.wait_whole()
            subprocess.run(['rm', '-rf', top], check=True)

    def refused(self, top: str) -> None:
        """Writes more than any reserved space holds. That must fail with ENOSPC, whether in write, fsync or close."""
        try:
            with open(os.path.join(top, 'more'), 'wb', buffering=0) as f:
                for _ in range(600):
                    f.write(os.urandom(1 << 20))
                os.fsync(f.fileno())
        except OSError as e:
            if e.errno != errno.ENOSPC:
                raise Wrong('full disks are said to be: %s' % e) from e
        else:
            raise Wrong('600 MiB went to full disks')
