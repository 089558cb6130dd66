#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests that a shallow git clone can be configured for building, and that an installation in a custom prefix works by itself.

The installed programs must create and mount a cluster without the source and build directories. They do not contain the prefix, so the test
installs those of the build under test.
"""
import glob, os, shutil, subprocess, sys, tempfile
import suite
from cluster import BUILD, LET_GO, need_fuse, need_root, skip

suite.declare('heavy')

SOURCE = os.path.abspath(os.path.join(os.path.dirname(__file__), '..', '..', '..'))
# A machine of its own, but for its files: whatever is started ends with it.
JOB = '''set -e
mount --make-rprivate /
''' + LET_GO + '''mount -t tmpfs hidden "$1"
mount -t tmpfs hidden "$2"
ip link add lan type veth peer name other
ip addr add 10.202.0.1/24 dev lan
ip link set lan up; ip link set other up; ip link set lo up
mkdir data mnt
bin/tercet init --copies=1 --allow-system-disk --no-systemd --state=$PWD/state --config=$PWD/tercet.conf data
sbin/mount.tercet 10.202.0.1:/ $PWD/mnt -o log=$PWD/mount.log,key=$PWD/key
echo text >mnt/file
bin/tercet locate --config=$PWD/tercet.conf mnt/file
bin/tercet umount mnt
! test -e mnt/file
sbin/tercet-fuse --background --log=$PWD/mount.log -o key=$PWD/key 10.202.0.1:/ $PWD/mnt
cat mnt/file
bin/tercet umount mnt
'''


def main():
    need_fuse()
    need_root('creating namespaces')
    if not os.path.exists(SOURCE + '/.git'):
        skip('the source is not a git repository')
    work = tempfile.mkdtemp(prefix='tercet-clone-')
    try:
        subprocess.run(['git', 'clone', '-q', '--depth=1', 'file://' + SOURCE, work + '/clone'], check=True)
        for step in (['meson', 'setup', 'build', '--prefix=' + work + '/else', '-Dtests=false'],
                     ['ninja', '-C', 'build', '-n', 'install'],
                     ['meson', 'install', '-C', BUILD, '--no-rebuild', '--destdir', work + '/staged']):
            r = subprocess.run(step, cwd=work + '/clone', capture_output=True, text=True, check=False)
            assert r.returncode == 0, r.stdout[-3000:] + r.stderr
        sbin, = glob.glob(work + '/staged/**/sbin', recursive=True)
        os.rename(os.path.dirname(sbin), work + '/else')
        r = subprocess.run(['unshare', '--net', '--mount', '--pid', '--fork', '--kill-child', '--mount-proc', 'sh', '-c', JOB,
                            'job', BUILD, SOURCE], cwd=work + '/else', capture_output=True, text=True, timeout=120, check=False)
        assert r.returncode == 0 and r.stdout.endswith('text\n'), r.stdout + r.stderr
    finally:
        shutil.rmtree(work)
    return 0


if __name__ == '__main__':
    sys.exit(main())
