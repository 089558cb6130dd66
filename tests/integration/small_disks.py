# SPDX-License-Identifier: Apache-2.0
"""Small disks for the tests that fill them. A test's argument ext4, xfs or btrfs selects that filesystem instead of tmpfs.

They are formatted with the default options, as the guide does, so ext4 keeps 5% for root.
"""
import errno
import os
import shutil
import subprocess
import sys
import tempfile

from cluster import skip

MIB = 1 << 20
FILESYSTEMS = ('tmpfs', 'ext4', 'xfs', 'btrfs')
FILESYSTEM = next((word for word in sys.argv[1:] if word in FILESYSTEMS), 'tmpfs')
OTHER_ARGUMENTS = [word for word in sys.argv[1:] if word not in FILESYSTEMS]
# The space in MiB that a small filesystem takes for itself, and the smallest image that mkfs accepts.
OVERHEAD = {'ext4': 40, 'xfs': 130, 'btrfs': 90}
SMALLEST = 300


def mount(path, mib, tmpfs_options=''):
    """Mounts a disk with about @mib MiB of free space. Unmounting it frees everything."""
    if FILESYSTEM == 'tmpfs':
        subprocess.run(['mount', '-t', 'tmpfs', '-o', 'size=%dM%s' % (mib, tmpfs_options), 'tmpfs', path], check=True)
        return
    if not shutil.which('mkfs.' + FILESYSTEM):
        skip('mkfs.%s is not installed: tools/install-deps --tests' % FILESYSTEM)
    with tempfile.NamedTemporaryFile(dir=os.path.dirname(path)) as image:
        image.truncate(max(mib + OVERHEAD[FILESYSTEM], SMALLEST) * MIB)
        block_size = ['-b', '4096'] if FILESYSTEM == 'ext4' else []  # as on any disk of a real size
        subprocess.run(['mkfs.' + FILESYSTEM, '-q', *block_size, image.name], check=True, stdout=subprocess.DEVNULL)
        if subprocess.run(['mount', '-o', 'loop', image.name, path]).returncode:
            skip('cannot mount %s on a loop device' % FILESYSTEM, machine=True)
    if FILESYSTEM == 'ext4':
        os.rmdir(path + '/lost+found')


def fill(path):
    """Appends to the file until its disk takes no more."""
    with open(path, 'ab', buffering=0) as f:
        for size in MIB, 4096, 1:
            try:
                while True:
                    f.write(bytes(size))
            except OSError as e:
                assert e.errno == errno.ENOSPC, e
            if FILESYSTEM != 'tmpfs':
                os.fsync(f.fileno())  # Delayed allocation has reserved more than the data needs.
