# SPDX-License-Identifier: Apache-2.0
"""A real cluster for tests: daemons, disks and mounts of its own in a private directory.

Everything is started by this process and ended by pid; nothing is found by name, so several runs may share a
machine. A test that leaves its `with` block has unmounted, killed and removed what it made (kept on failure
when TERCET_KEEP is set).
"""
import atexit, contextlib, ctypes, errno, fcntl, glob, json, os, random, re, shutil, signal, socket, subprocess, sys, tempfile, threading, time

BUILD = os.environ.get('TERCET_BUILD') or os.path.join(os.path.dirname(__file__), '..', '..', 'build')
BUILD = os.path.abspath(BUILD)
SKIP = 77
OVER_BUDGET = 'a step exceeded the work budget'  # in a daemon's log
MNT_FORCE, MNT_DETACH = 1, 2
CLONE_NEWNS = 0x20000
EMULATED = bool(os.environ.get('TERCET_EMULATED'))  # tools/test-kernel sets this if it cannot use KVM
BRIEF = EMULATED or bool(os.environ.get('TERCET_BRIEF'))
# For a shell in a mount namespace of its own. That has copies of all mounts, and the daemon of a copied one does not end.
LET_GO = """awk '$3 == "fuse.tercet" { print $2 }' /proc/self/mounts | while read -r m; do umount -i -l "$(printf %b "$m")" || :; done
"""


def collect_sanitizer_reports():
    """Makes every program that the test starts write its reports into a directory, where none can be overlooked."""
    directory = tempfile.mkdtemp(prefix='tercet-sanitizer-')
    atexit.register(shutil.rmtree, directory, ignore_errors=True)
    for name in ('ASAN_OPTIONS', 'UBSAN_OPTIONS'):
        os.environ[name] = '%s:log_path=%s/report' % (os.environ.get(name, ''), directory)
    return directory


SANITIZER_REPORTS = collect_sanitizer_reports() if os.environ.get('TERCET_SANITIZED') else None


def sanitizer_reports():
    return ''.join(read(os.path.join(SANITIZER_REPORTS, name)) for name in sorted(os.listdir(SANITIZER_REPORTS)))


def program(name):
    path = os.path.join(BUILD, 'tools', name)
    if os.path.exists(path):
        return path
    raise FileNotFoundError('%s is not built in %s' % (name, BUILD))


def repeats(n):
    """How often to do the same thing again. A test that is rerun in a further configuration does it a quarter as often.

    Do not use this for a number that has to exceed a threshold in the product.
    """
    return -(-n // 4) if BRIEF else n


def skip_part(why, machine=False):
    """Reports that the test leaves something out, so that tools/test counts it as skipped.

    CI accepts that only with machine=True: the machine lacks a privilege, a device or a kernel feature. A missing
    package or a shallow clone can be fixed, and is therefore a failure there.
    """
    print('SKIP%s: %s' % (' (machine)' if machine else '', why), flush=True)


def skip(why, machine=False):
    """Ends the test as skipped."""
    skip_part(why, machine)
    sys.exit(SKIP)


def need_fuse():
    if not os.access('/dev/fuse', os.R_OK | os.W_OK):
        skip('/dev/fuse is missing or not accessible', machine=True)


def have_root(what):
    """Whether the part of a test that does @what can run. If not, it is reported as skipped."""
    if os.geteuid() != 0:
        skip_part('%s requires root' % what, machine=True)
    return os.geteuid() == 0


def need_root(what):
    if not have_root(what):
        sys.exit(SKIP)


def isolate_mounts():
    """Enters a private mount namespace, so that namespaces which other tests create get no copies of this test's mounts.

    Even a short-lived copy keeps a daemon running, and `tercet umount` reports it. Call this before any thread is started.
    """
    need_root('a mount namespace')
    assert ctypes.CDLL(None).unshare(CLONE_NEWNS) == 0
    sh('mount --make-rprivate / || exit\n' + LET_GO)


def detach_copies(path):
    """Detaches the copies of a mount that has just been unmounted from @path, which would keep its daemon running.

    Any program on the machine that creates a mount namespace gets such copies. Linux detaches them when the mount point is deleted.
    """
    with contextlib.suppress(OSError):  # The directory may be gone, or contain files.
        was = os.stat(path)
        os.rmdir(path)
        os.mkdir(path)
        os.chown(path, was.st_uid, was.st_gid)
        os.chmod(path, was.st_mode)


PORTS_FIRST, PORTS_BLOCK, PORTS_BLOCKS = 20000, 20, 600     # below the range the kernel hands out by itself
held_blocks = []


def free_ports(n):
    """Ports that stay ours while this process lives. Not of the kernel's own range: a connection of anybody (our
    daemons' among them) could be given the port of a daemon that is just being restarted. The lock on a block of
    ports keeps other runs of the tests on this machine away."""
    if n > PORTS_BLOCK:
        return free_ports(PORTS_BLOCK) + free_ports(n - PORTS_BLOCK)
    locks = os.path.join(tempfile.gettempdir(), 'tercet-test-ports')
    os.makedirs(locks, mode=0o1777, exist_ok=True)
    start = random.SystemRandom().randrange(PORTS_BLOCKS)
    for i in range(PORTS_BLOCKS):
        block = (start + i) % PORTS_BLOCKS
        try:
            f = open(os.path.join(locks, '%d-%d' % (os.geteuid(), block)), 'w')
            fcntl.flock(f, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError:
            continue
        ports = [PORTS_FIRST + block * PORTS_BLOCK + k for k in range(n)]
        try:
            for p in ports:
                with socket.socket() as s:
                    s.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                    s.bind(('127.0.0.1', p))
        except OSError:
            f.close()
            continue
        held_blocks.append(f)
        return ports
    raise RuntimeError('no free ports')


# These warnings are about the past. They last an hour, or until `tercet clean`, and the tests of the advice check them.
AFTERMATH = {'expired_early', 'node_quarantine', 'server_quarantine', 'node_repaired'}
ROUTINE = {'pgs_moving', 'holders_moving', 'node_catching_up'}  # Even as notices, these mean that data is still being copied.


def is_ongoing(problem):
    """Whether it is an error or a warning about the present, or work that has not finished."""
    return problem.get('code') in ROUTINE or problem.get('severity') != 'info' and problem.get('code') not in AFTERMATH


def wait_until(what, fn, timeout=30, every=None):
    """Most conditions run `tercet`, which costs CPU time. It polls less often on a busy machine and, without @every, in a long wait."""
    began = time.monotonic()
    end = began + timeout
    while True:
        asked = time.monotonic()
        try:
            value = fn()
        except (OSError, subprocess.SubprocessError, ValueError, KeyError, TypeError):
            value = None
        if value:
            return value
        if time.monotonic() > end:
            raise TimeoutError('%s: not within %s s' % (what, timeout))
        now = time.monotonic()
        time.sleep(max(every or min(0.05 + (now - began) / 10, 0.3), min(3 * (now - asked), 1)))


def ram_directory():
    """A new directory in memory, or None unless the test has the tag ram and the machine has memory to spare."""
    if not os.environ.get('TERCET_DATA_IN_RAM') or os.environ.get('TERCET_KEEP') or not os.access('/dev/shm', os.W_OK):
        return None
    for path in glob.glob('/dev/shm/tercet-data-*/lock'):  # A test that was killed has left its directory unlocked.
        with contextlib.suppress(OSError), open(path) as lock:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            shutil.rmtree(os.path.dirname(path))
    available = int(read('/proc/meminfo').split('MemAvailable:')[1].split()[0]) << 10
    if min(available, shutil.disk_usage('/dev/shm').free) < max(8, 3 * len(os.sched_getaffinity(0))) << 30:
        return None
    directory = tempfile.mkdtemp(prefix='tercet-data-', dir='/dev/shm')
    fcntl.flock(os.open(directory + '/new', os.O_CREAT | os.O_WRONLY, 0o600), fcntl.LOCK_EX)  # held until this process exits
    os.rename(directory + '/new', directory + '/lock')
    return directory


class Daemon:
    def __init__(self, name, args, log):
        self.name, self.args, self.log, self.proc = name, args, log, None
        self.log_began = 0

    def start(self):
        assert not self.alive(), self.name
        with open(self.log, 'ab') as out:
            self.log_began = out.tell()
            self.proc = subprocess.Popen(self.args, stdin=subprocess.DEVNULL, stdout=out, stderr=out)

    def alive(self):
        return self.proc is not None and self.proc.poll() is None

    def said(self, words):
        """Since it was started last."""
        with open(self.log, 'rb') as f:
            f.seek(self.log_began)
            return words.encode() in f.read()

    def signal(self, sig):
        """After SIGSTOP, the other threads keep serving until one has been scheduled to take the signal, so this waits for that."""
        self.proc.send_signal(sig)
        if sig == signal.SIGSTOP:
            wait_until('the stop of ' + self.name, lambda: not self.alive() or self.has_stopped_thread(), 60, every=0.001)

    def has_stopped_thread(self):
        for path in glob.glob('/proc/%d/task/*/stat' % self.proc.pid):
            with open(path) as f:
                if f.read().rpartition(')')[2].split()[0] in 'Tt':
                    return True
        return False

    def kill(self):
        if self.alive():
            self.proc.kill()
        if self.proc:
            self.proc.wait()

    def stop(self, timeout=60):
        """SIGTERM, and the time to leave in order."""
        if self.alive():
            self.proc.terminate()
            try:
                self.proc.wait(timeout)
            except subprocess.TimeoutExpired:
                self.kill()
                raise
        return self.proc.returncode if self.proc else None


class Mount(Daemon):
    def __init__(self, cluster, path, options=''):
        os.makedirs(path, exist_ok=True)
        options = ','.join(filter(None, (os.environ.get('TERCET_MOUNT_OPTIONS'), options)))
        args = [program('tercet-fuse'), *(['-o', options] if options else []), '--config=' + cluster.conf, path]
        super().__init__('mount:' + path, cluster.within(os.path.basename(path)) + args, os.path.join(cluster.dir, 'log', 'fuse-%s' % os.path.basename(path)))
        self.path = path

    def served_by(self):
        """The daemon: what was started supervises it. 0: there is none at the moment."""
        with open('/proc/%d/task/%d/children' % (self.proc.pid, self.proc.pid)) as f:
            return int((f.read().split() or [0])[-1])  # An earlier one can linger while a thread is stuck in the kernel.

    def signal(self, sig):
        for pid in filter(None, (self.proc.pid, self.served_by())):
            os.kill(pid, sig)

    def kill(self):
        """Both, as a machine does that loses power."""
        if self.alive():
            with contextlib.suppress(OSError):
                os.kill(self.proc.pid, signal.SIGSTOP)
                if self.served_by():
                    os.kill(self.served_by(), signal.SIGKILL)
        super().kill()

    def is_mounted(self):
        with open('/proc/self/mountinfo') as f:
            return any(line.split()[4] == self.path for line in f)

    def mount(self, timeout=60):
        self.start()

        def up():
            if not self.alive():
                raise RuntimeError('tercet-fuse ended, see %s:\n%s' % (self.log, open(self.log).read()[-2000:]))
            return self.is_mounted()
        wait_until('mount of %s' % self.path, up, timeout)
        return self

    def umount(self, timeout=60):
        if self.is_mounted():
            subprocess.run(['umount', self.path], check=True, timeout=timeout)
        if self.proc:
            try:
                self.proc.wait(1)
            except subprocess.TimeoutExpired:
                if not self.is_mounted():
                    detach_copies(self.path)
                self.proc.wait(timeout)
            assert self.proc.returncode == 0, 'tercet-fuse ended with %s' % self.proc.returncode

    def abort(self):
        """Whatever state it is in: gone."""
        if self.alive():
            with contextlib.suppress(ProcessLookupError):
                self.signal(signal.SIGCONT)
        # A child process would close its copies of our descriptors. On Debian's kernels, that waits for any write or fsync on them.
        if self.is_mounted() and ctypes.CDLL(None).umount2(os.fsencode(self.path), MNT_FORCE | MNT_DETACH) != 0:
            subprocess.run(['umount', '-f', '-l', self.path], stderr=subprocess.DEVNULL, timeout=30)
        self.kill()


class Cluster:
    """By default the cluster is what `tercet init` gives users: it has keys, a trash and asynchronous metadata.

    A test opts out only where its subject requires it, and says why: with keys=False, with trash=False (deleted files
    free their space at once), or with mount(options='names=synced').
    """

    def __init__(self, metas=3, storages=3, extra_conf='', cluster_conf='', keys=True, trash=True):
        self.trash = trash
        self.dir = tempfile.mkdtemp(prefix='tercet-test-')
        self.conf = os.path.join(self.dir, 'tercet.conf')
        os.makedirs(os.path.join(self.dir, 'log'))
        self.data_dir = ram_directory() or os.path.join(self.dir, 'data')
        self.prepare()
        ports = free_ports(metas + storages)
        if EMULATED and 'pg_count' not in cluster_conf:
            cluster_conf += '\npg_count=64'
        if SANITIZER_REPORTS and 'pg_count' not in cluster_conf:
            cluster_conf += '\npg_count=256'  # instrumented daemons take too long to compare 4096 placement groups
        lines = ['[cluster]', 'name=test', cluster_conf]
        self.daemons, self.mounts = {}, []
        for kind, count, base in (('meta', metas, 0), ('storage', storages, metas)):
            for i in range(1, count + 1):
                data = self.data('%s-%d' % (kind, i))
                os.makedirs(data, exist_ok=True)
                lines += ['[%s.%d]' % (kind, i), 'endpoint=' + self.endpoint('%s-%d' % (kind, i), ports[base + i - 1]), 'data=' + data, '']
                name = '%s-%d' % (kind, i)
                self.daemons[name] = Daemon(name, self.within(name) + [program('tercet-' + kind), '--config=' + self.conf, '--id=%d' % i],
                                            os.path.join(self.dir, 'log', name))
        with open(self.conf, 'w') as f:
            f.write('\n'.join(lines) + '\n' + extra_conf)
        self.key = os.path.join(self.dir, 'key') if keys else 'none'  # for programs that do not look beside the configuration
        if keys:
            self.tercet('key', 'new')

    def prepare(self):
        """Before the data directories are made: whatever they shall lie on."""

    def endpoint(self, name, port):
        return 'tcp://127.0.0.1:%d' % port

    def within(self, name):
        """What begins the command line of daemon, mount or command @name: where it runs."""
        return []

    def new_meta(self, i, start=True):
        """One more metadata member in the configuration file, with an empty directory: not of the group yet."""
        name = 'meta-%d' % i
        os.makedirs(self.data(name))
        with open(self.conf, 'a') as f:
            f.write('\n[meta.%d]\nendpoint=%s\ndata=%s\n' % (i, self.endpoint(name, free_ports(1)[0]), self.data(name)))
        self.daemons[name] = Daemon(name, self.within(name) + [program('tercet-meta'), '--config=' + self.conf, '--id=%d' % i],
                                    os.path.join(self.dir, 'log', name))
        if start:
            self.daemons[name].start()

    def __enter__(self):
        return self

    def __exit__(self, kind, value, tb):
        if kind is None:
            try:
                self.check_steps()
                if SANITIZER_REPORTS:
                    self.check_sanitizers()
            except Exception as e:
                Cluster.__exit__(self, type(e), e, e.__traceback__)
                raise
        failed = kind is not None
        for m in self.mounts:
            with contextlib.suppress(Exception):
                m.abort()
        for d in self.daemons.values():
            with contextlib.suppress(Exception):
                d.kill()
        if failed:
            self.show_logs()
        if failed and os.environ.get('TERCET_KEEP'):
            print('kept: %s' % self.dir, file=sys.stderr)
        else:
            shutil.rmtree(self.data_dir, ignore_errors=True)
            shutil.rmtree(self.dir, ignore_errors=True)
        return False

    def check_steps(self):
        """No daemon may have taken a step above the work budget, whatever the test was about."""
        for path in glob.glob(os.path.join(glob.escape(self.dir), 'log', '*')):
            with open(path, errors='replace') as f:
                lines = [line for line in f if OVER_BUDGET in line]
            assert not lines, '%s: %s' % (os.path.basename(path), lines[0])

    def check_sanitizers(self):
        """Stops whatever still runs in an orderly way, because leaks are reported only at a normal exit."""
        for m in self.mounts:
            if m.alive():
                m.umount()
        for d in reversed(self.daemons.values()):
            d.stop()
        reports = sanitizer_reports()
        assert not reports, reports

    def show_logs(self, lines=15):
        logs = os.path.join(self.dir, 'log')
        for name in sorted(os.listdir(logs)):
            with open(os.path.join(logs, name), errors='replace') as f:
                tail = f.readlines()[-lines:]
            print('---- %s ----\n%s' % (name, ''.join(tail)), file=sys.stderr)
        if SANITIZER_REPORTS:
            print(sanitizer_reports(), file=sys.stderr)

    def data(self, name):
        return os.path.join(self.data_dir, name)

    def tercet(self, *args, check=True, timeout=60):
        done = subprocess.run([*self.within('tercet'), program('tercet'), '--config=' + self.conf, *args], stdin=subprocess.DEVNULL,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=check, timeout=timeout)
        done.stdout = re.sub(r'(?m)^tercet [a-z]+: --config has no effect .*\n', '', done.stdout)  # Not every command needs it.
        return done

    format_options: tuple[str, ...] = ()  # further arguments of `tercet format`

    def formatted(self):
        """A try that gave up waiting for one slow member may have done it: the next is told so."""
        options = [o for o in self.format_options if o != '--plaintext' or self.key == 'none']
        p = self.tercet('format', *options, *([] if self.trash else ['--trash=off']), check=False)
        self.tried = getattr(self, 'tried', -1) + 1
        return p.returncode == 0 or (self.tried > 0 and 'formatted' in p.stdout and 'already' in p.stdout)

    def start(self, format=True):
        for d in self.daemons.values():
            d.start()
        if format:
            wait_until('format', self.formatted, 60, 0.2)
        return self

    def status(self):
        return json.loads(self.tercet('--json', 'status', check=False).stdout)

    def status_of(self, name):
        """What member @name ("meta-2") says of itself; None: it does not answer."""
        return next((m['status'] for m in self.status()['members'] if name == 'meta-%d' % m['id'] and m['answers']), None)

    def leader(self, timeout=30):
        """Name of the member that leads ("meta-2")."""
        return wait_until('leader', lambda: 'meta-%d' % self.status()['leader'], timeout)

    def problems(self):
        return self.status().get('problems', [])

    def wait_healthy(self, timeout=120):
        wait_until('healthy status', lambda: not [p for p in self.problems() if is_ongoing(p)], timeout, 0.3)

    def mount(self, name='mnt', options=''):
        m = Mount(self, os.path.join(self.dir, name), options)
        self.mounts.append(m)
        return m.mount()

    def empty_members(self):
        """They lose everything, and run again. Mounts and storage nodes are left alone."""
        metas = [n for n in self.daemons if n.startswith('meta-')]
        for n in metas:
            self.daemons[n].kill()
            shutil.rmtree(self.data(n))
            os.makedirs(self.data(n))
        for n in metas:
            self.daemons[n].start()
        wait_until('empty members', lambda: all(m['answers'] for m in self.status()['members']))

    def restore(self, dump):
        """Goes back to the state in @dump, although the storage nodes hold a newer one."""
        self.empty_members()
        self.tercet('meta', 'load', dump, '--as-dumped', timeout=120)
        self.accept_restore()

    def accept_restore(self):
        wait_until('the comparison after a restore', lambda: self.tercet('salvage', '--accept', check=False, timeout=120).returncode == 0,
                   180, 0.5)

    def kill_all(self):
        for m in self.mounts:
            m.abort()
        for d in self.daemons.values():
            d.kill()


def sh(cmd, timeout=300, **kw):
    """Run a shell command; its output is in the exception when it fails."""
    r = subprocess.run(cmd, shell=True, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                       timeout=timeout, **kw)
    if r.returncode:
        raise AssertionError('command failed with %d: %s\n%s' % (r.returncode, cmd, r.stdout[-3000:]))
    return r.stdout


def may_fail_with(code, call, *args):
    """Whether the call fails, for a call that may also succeed. It may fail only with the errno @code."""
    try:
        call(*args)
    except OSError as e:
        assert e.errno == code, e
        return True
    return False


def fails_with(code, call, *args):
    """Asserts that the call fails with the errno @code. It returns True, so that it can be part of a larger assertion."""
    assert may_fail_with(code, call, *args), 'expected %s, but the call succeeded' % errno.errorcode[code]
    return True


def write(path, text):
    with open(path, 'w' if isinstance(text, str) else 'wb') as f:
        f.write(text)
        f.flush()
        os.fsync(f.fileno())


def read(path):
    with open(path) as f:
        return f.read()


def traffic(pid):
    """The bytes that eth0 has received and sent in the network namespace of the process @pid."""
    counters = read('/proc/%d/net/dev' % pid).split('eth0:')[1].split()
    return int(counters[0]), int(counters[8])


def write_tree(top, files):
    """Writes and syncs @files, which maps paths below @top to their text."""
    for name, text in files.items():
        os.makedirs(os.path.dirname(os.path.join(top, name)), exist_ok=True)
        write(os.path.join(top, name), text)


def read_tree(top):
    """The text of each file below @top, by its relative path."""
    return {os.path.relpath(os.path.join(d, name), top): read(os.path.join(d, name)) for d, _, names in os.walk(top) for name in names}


def same_tree(a, b):
    sh('diff -r --no-dereference %s %s' % (a, b))


def make_tree(path, files=600, seed=1):
    """A small source tree: nested directories, many small files, some large, links, odd names, a sparse file."""
    import random
    rnd = random.Random(seed)
    os.makedirs(path)
    dirs = [path]
    for i in range(max(4, files // 30)):
        d = os.path.join(rnd.choice(dirs), 'dir%03d' % i)
        os.makedirs(d, exist_ok=True)
        dirs.append(d)
    for i in range(files):
        size = rnd.choice((0, 1, 100, 4095, 4096, 4097, 20000, 70000))
        if i % 100 == 7:
            size = rnd.choice(((1 << 20) - 1, 1 << 20, (1 << 20) + 1, 3 << 20))
        with open(os.path.join(rnd.choice(dirs), 'file%04d' % i), 'wb') as f:
            f.write(rnd.randbytes(size))
    names = [os.path.join(d, n) for d, _, ns in os.walk(path) for n in sorted(ns)]
    os.link(names[0], os.path.join(path, 'hard link'))
    os.symlink('dir000/nowhere', os.path.join(path, 'symbolic link'))
    os.chmod(names[1], 0o751)
    with open(os.path.join(path, 'sparse'), 'wb') as f:
        f.truncate(5 << 20)
        f.seek(3 << 20)
        f.write(b'in the middle')
    with open(os.path.join(path, '\xfc\xf1\xef \u65e5\u672c "quoted" \\ name'), 'w') as f:
        f.write('odd')
    return path


class Writer(threading.Thread):
    """A program that creates a file, writes and fsyncs it, over and over, and must never see an error."""

    # A separate process opens the files, so that the test's other children neither inherit them nor wait for them when they start.
    PROGRAM = '''
import os, sys
print('ready', flush=True)
while path := sys.stdin.readline().rstrip():
    try:
        with open(path, 'w') as f:
            f.write(path.rpartition('/w')[2])
            f.flush()
            os.fsync(f.fileno())
        print(0, flush=True)
    except OSError as e:
        print(e.errno, flush=True)
'''

    def __init__(self, path, pause):
        super().__init__(daemon=True)
        self.path, self.pause, self.n, self.error, self.ending = path, pause, 0, None, threading.Event()
        self.longest = 0

    def run(self):
        try:
            with subprocess.Popen([sys.executable, '-Sc', self.PROGRAM], stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as p:
                p.stdout.readline()  # Its startup must not count as a slow write.
                while not self.ending.wait(self.pause + 0.1 * EMULATED):
                    began, path = time.monotonic(), '%s/w%d' % (self.path, self.n)
                    p.stdin.write(os.fsencode(path + '\n'))
                    if error := int(p.stdout.readline()):
                        raise OSError(error, os.strerror(error), path)
                    self.longest = max(self.longest, time.monotonic() - began)
                    self.n += 1
        except (OSError, ValueError) as e:
            self.error = e

    def goes_on(self, files=2):
        """The timeout applies to each file, because it is meant to detect a hang and not a slow machine."""
        for n in range(self.n, self.n + files + 1):
            wait_until('the writer goes on', lambda: self.error or self.n > n, 60)
        assert not self.error, self.error

    def reset(self):
        longest, self.longest = self.longest, 0
        return longest

    def end(self):
        """Everything that it wrote is there."""
        self.ending.set()
        self.join(60)
        assert not self.is_alive() and not self.error, self.error
        for i in range(self.n):
            with open('%s/w%d' % (self.path, i)) as f:
                assert f.read() == str(i), i
