#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""What the mount costs: the same small programs on Tercet, on libfuse's passthrough_ll, and on the local
directory that lies under both.

  tools/bench [--mount DIR] [--beside NAME=DIR]... [--data DIR] [--rounds N] [--size MIB] [--files N] [--only NAME,...]
              [--json]

Without --mount it starts a cluster of its own with tools/quickstart in a new directory under --data
(default: $TMPDIR or /tmp), and removes it at the end. With --mount it uses that mount, and --data is the
local directory to compare with; only a new directory in each is touched. --beside takes any other mounted
filesystem into the comparison.

Every round runs each workload on every target, one after the other and in changing order, so that noise
hits all alike; the figure is the median of the rounds. The ratio is Tercet's figure by the other's: 0.50
means half as fast. Before a read the file is dropped from the page cache of the target it is read on. Data under Tercet
and under passthrough_ll may still be cached by the file system below them; the local directory has none,
so it is read with its page cache as it is.

passthrough_ll is compiled from the example that the libfuse package ships, into a temporary directory; where
it is not installed that column is missing.
"""
import argparse, glob, gzip, json, os, shutil, signal, statistics, subprocess, sys, tempfile, time

sys.dont_write_bytecode = True
from fsops import Failed, gather
from mount_workloads import WORKLOADS, Sizes, Target

HERE = os.path.dirname(os.path.abspath(__file__))
EXAMPLES = '/usr/share/doc/libfuse3-dev/examples'


def die(text):
    print('bench: ' + text, file=sys.stderr)
    sys.exit(1)


def say(text):
    print('bench: ' + text, file=sys.stderr, flush=True)


# ---- targets ----


def wait_mounted(path, proc):
    for _ in range(100):
        if os.path.ismount(path):
            return True
        if proc.poll() is not None:
            return False
        time.sleep(0.05)
    return False


class Passthrough:
    """passthrough_ll over @under. None of it outlives stop()."""

    def __init__(self, work, under):
        self.mnt = os.path.join(work, 'passthrough-mnt')
        self.proc = None
        source = EXAMPLES + '/passthrough_ll.c'
        binary = shutil.which('passthrough_ll') or os.path.join(work, 'passthrough_ll')
        if not os.path.exists(binary):
            for path in glob.glob(EXAMPLES + '/passthrough*'):  # some packages compress them
                name = os.path.join(work, os.path.basename(path).removesuffix('.gz'))
                opener = gzip.open if path.endswith('.gz') else open
                with opener(path, 'rb') as src, open(name, 'wb') as dst:
                    dst.write(src.read())
            source = os.path.join(work, 'passthrough_ll.c')
            if not os.path.exists(source):
                raise OSError('libfuse ships no passthrough_ll.c in ' + EXAMPLES)
            flags = subprocess.run(['pkg-config', '--cflags', '--libs', 'fuse3'], capture_output=True, text=True,
                                   check=True).stdout.split()
            subprocess.run(['cc', '-O2', '-w', source, '-o', binary] + flags, check=True, capture_output=True)
        os.mkdir(self.mnt)
        self.proc = subprocess.Popen([binary, '-f', '-o', 'source=%s,cache=auto' % under, self.mnt],
                                     stdout=subprocess.DEVNULL, stderr=subprocess.PIPE)
        if not wait_mounted(self.mnt, self.proc):
            self.proc.kill()
            raise OSError('passthrough_ll did not mount: ' + self.proc.stderr.read().decode().strip())

    def stop(self):
        if self.proc:
            subprocess.run(['fusermount3', '-u', self.mnt], capture_output=True)
            try:
                self.proc.wait(5)
            except subprocess.TimeoutExpired:
                self.proc.kill()


class Cluster:
    def __init__(self, data):
        self.dir = tempfile.mkdtemp(prefix='tercet-bench-', dir=data)
        self.mnt = os.path.join(self.dir, 'mnt')
        say('starting a cluster in ' + self.dir)
        self.quickstart('start')

    def quickstart(self, verb):
        r = subprocess.run([os.path.join(HERE, '..', 'tools', 'quickstart'), verb, '--data', os.path.join(self.dir, 'data'),
                            '--mount', self.mnt], capture_output=True, text=True)
        if r.returncode:
            die('quickstart %s: %s' % (verb, (r.stderr or r.stdout).strip()[-500:]))

    def stop(self):
        self.quickstart('destroy')
        shutil.rmtree(self.dir, ignore_errors=True)


# ---- the runs and the table ----


def run(targets, names, args, sizes):
    figures = {}  # workload: {'unit': ..., target: [values]}
    for n in range(args.rounds):
        say('round %d of %d' % (n + 1, args.rounds))
        for name in names:
            for i in range(len(targets)):
                target = targets[(n + i) % len(targets)]
                try:
                    for row, unit, value in WORKLOADS[name](target, sizes):
                        figures.setdefault(row, {'unit': unit}).setdefault(target.name, []).append(value)
                except (Failed, OSError) as e:
                    die('%s on %s: %s' % (name, target.name, e))
    return figures


def table(figures, targets):
    others = [t.name for t in targets if t.name != 'tercet']
    print('%-39s %-7s %10s' % ('', '', 'tercet') + ''.join('%15s %7s' % (o, 'ratio') for o in others))
    for row, f in figures.items():
        mine = statistics.median(f['tercet'])
        line = '%-39s %-7s %10.0f' % (row, f['unit'], mine)
        for o in others:
            its = statistics.median(f[o])
            line += '%15.0f %7.3g' % (its, mine / its)
        print(line)


def as_json(figures, targets, args):
    rows = []
    for row, f in figures.items():
        medians = {t.name: statistics.median(f[t.name]) for t in targets}
        rows.append({'workload': row, 'unit': f['unit'], 'median': medians,
                     'values': {t.name: f[t.name] for t in targets},
                     'ratio': {o: medians['tercet'] / v for o, v in medians.items() if o != 'tercet'}})
    print(json.dumps({'rounds': args.rounds, 'size_mib': args.size, 'files': args.files, 'blocks': args.blocks,
                      'rows': rows}, indent=1))


def main():
    p = argparse.ArgumentParser(prog='bench', description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    p.add_argument('--mount', help='a Tercet mount to measure (default: a cluster of its own)')
    p.add_argument('--beside', action='append', default=[], metavar='NAME=DIR', help='another mount to compare with')
    p.add_argument('--data', default=os.environ.get('TMPDIR', '/tmp'), help='local directory to compare with')
    p.add_argument('--rounds', type=int, default=5)
    p.add_argument('--size', type=int, default=64, help='MiB of the sequential file')
    p.add_argument('--files', type=int, default=500)
    p.add_argument('--blocks', type=int, default=300, help='operations of 4 KiB per round')
    p.add_argument('--tree', default='/usr/include', help='real files to copy')
    p.add_argument('--only', help='of ' + ', '.join(WORKLOADS))
    p.add_argument('--json', action='store_true')
    args = p.parse_args()
    names = args.only.split(',') if args.only else list(WORKLOADS)
    for name in names:
        if name not in WORKLOADS:
            p.error("unknown workload '%s' (%s)" % (name, ', '.join(WORKLOADS)))
    for what in ('rounds', 'size', 'files', 'blocks'):
        if getattr(args, what) < 1:
            p.error('--%s must be at least 1' % what)
    if args.mount and not os.path.ismount(args.mount):
        die(args.mount + ' is not a mount')
    beside = [b.split('=', 1) for b in args.beside]
    for b in beside:
        if len(b) != 2 or b[0] in ('', 'tercet', 'local', 'passthrough_ll') or not os.path.isdir(b[1]):
            p.error('--beside wants a name of its own and a directory: ceph=/mnt/ceph')
    if not os.path.isdir(args.data):
        die(args.data + ' is not a directory')

    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # so that everything is undone
    undo = []
    try:
        work = tempfile.mkdtemp(prefix='tercet-bench-local-', dir=args.data)
        undo.append(lambda: shutil.rmtree(work, ignore_errors=True))
        local, under = os.path.join(work, 'local'), os.path.join(work, 'under')
        os.mkdir(local)
        os.mkdir(under)
        if not args.mount:
            cluster = Cluster(args.data)
            undo.append(cluster.stop)
        top = tempfile.mkdtemp(prefix='bench-', dir=args.mount or cluster.mnt)
        undo.append(lambda: shutil.rmtree(top, ignore_errors=True))
        sizes = Sizes(args.size, args.files, args.blocks, os.path.join(work, 'source'))
        gather(args.tree, args.files, sizes.source)
        targets = [Target('tercet', top, True)]
        try:
            pt = Passthrough(work, under)
            undo.append(pt.stop)
            targets.append(Target('passthrough_ll', pt.mnt, True))
        except (OSError, subprocess.CalledProcessError) as e:
            say('without passthrough_ll: %s' % e)
        for name, path in beside:
            other = tempfile.mkdtemp(prefix='bench-', dir=path)
            undo.append(lambda other=other: shutil.rmtree(other, ignore_errors=True))
            targets.append(Target(name, other, True))
        targets.append(Target('local', local, False))
        figures = run(targets, names, args, sizes)
    finally:
        for fn in reversed(undo):
            fn()
    if args.json:
        as_json(figures, targets, args)
    else:
        table(figures, targets)


if __name__ == '__main__':
    main()
