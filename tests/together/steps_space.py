# SPDX-License-Identifier: Apache-2.0
"""Steps for usage, quotas and full disks.

While the disk is full, only steps that are marked for it run: those that the manual says keep working, and a write of its own.
"""
import contextlib
import errno
import fcntl
import json
import os

import allowances
from compare import same_filesystem
from generate import BLOCK
from model import DIRECTORY, FILE, Quota, Usage, join, overlay
from rig import MIB
from run import eventually, payload, step
from system import closing
from verdict import Refused, expect, require

TERCET_IOC_SYNC = ord('t') << 8 | 0xc0


@step('checks', 0.3)
def check_usage(run, mount):
    paths = run.model.paths(DIRECTORY)

    def exact():
        for path, report in zip(paths, json.loads(run.tercet('usage', '--json', *[run.at(mount, path) for path in paths])), strict=True):
            got, (least, most) = Usage(*(report[key] for key in Usage._fields)), run.model.usage(run.model.find(path))
            expect(all(low <= value <= high for low, value, high in zip(least, got, most)), 'wrong usage',
                   '/%s has %s instead of %s to %s' % (path, got, least, most))
    eventually(exact, allowances.UNCOMMITTED.covers)


@step('checks', 0.3)
def check_quota_list(run):
    """Exactly the directories of the model have quotas, wherever they were moved, and also after a restore."""
    listed = {item['directory']: Quota(item['hard_bytes'], item['hard_files']) for item in json.loads(run.tercet('quota', 'list', '--json'))
              if (item['directory'] + '/').startswith('/%s/' % run.top)}
    wanted = {'/' + join(run.top, path): node.quota for path, node in run.model.root.walk() if node.quota}
    expect(listed == wanted, 'wrong quotas', '%s instead of %s' % (listed, wanted))


@step('quotas', 1.2, path='directory', spare_bytes=[1, 5000, 5000, MIB, 6 * MIB], spare_entries=[1, 3, 20])
def set_quota(run, mount, path, spare_bytes, spare_entries):
    node = run.existing(path, DIRECTORY)
    used = run.model.charged(node)[1]
    quota = Quota(used.bytes + spare_bytes, used.files + used.directories + spare_entries)
    run.tercet('quota', 'set', '--bytes=%d' % quota.bytes, '--files=%d' % quota.entries, run.at(mount, path))
    node.quota = quota


@step('quotas', 2.5, path='directory')
def remove_quota(run, mount, path):
    node = run.existing(path, DIRECTORY)
    require(node.quota)
    run.tercet('quota', 'remove', run.at(mount, path))
    node.quota = None
    run.model.uncharge(node)


@step('full-disk', 0.8)
def fill_disk(run):
    """Everything is fsynced first, so all of it has to stay readable."""
    require(run.model.paths(FILE) and not run.counts['fill_disk'])
    for path in run.model.paths(FILE):
        for mount in run.rig.clients:
            with closing(os.open(run.at(mount, path), os.O_RDONLY)) as fd:
                os.fsync(fd)
    for handle in run.handles.values():
        os.fsync(handle.fd)
    for mount in run.rig.clients:   # This includes the files in the trash.
        with closing(os.open(run.at(mount, ''), os.O_RDONLY)) as fd:
            fcntl.ioctl(fd, TERCET_IOC_SYNC)
    run.disk = 'full'
    run.rig.fill_disk()
    run.rig.wait_for_storage('the storage nodes are full', lambda free: run.rig.fill_disk() or free < MIB)


@step('full-disk', 20, ('full',), path='file', size=[100, BLOCK, 20000, MIB])
def write_on_full_disk(run, mount, path, offset, size, seed):
    """There are three correct outcomes: the write fails and changes nothing; write and fsync succeed, and the data is there;
    or fsync fails, and each byte that was written reads as old or new. All other bytes stay readable in any case."""
    node, data = run.existing(path, FILE), payload(seed, size)
    require(node.unsynced is None)
    run.rig.fill_disk()
    node.mtime = None
    failed_before, run.wrote_on_full_disk = run.wrote_on_full_disk, True
    with run.call(may_fail=[errno.ENOSPC] + run.growth_errors(node, offset + size)):
        with closing(os.open(run.at(mount, path), os.O_WRONLY)) as fd:
            node.unsynced = overlay(node.data, offset, data[:os.pwrite(fd, data, offset)])
            os.fsync(fd)
    node.data, node.unsynced = node.unsynced, None
    run.wrote_on_full_disk = failed_before


@step('full-disk', 5, ('full',))
def free_disk(run):
    """Check everything while the disk is still full. Then free it and roll back the failed writes, as a database would."""
    for mount in run.rig.clients:
        same_filesystem(run.at(mount, ''), run.model)
    run.rig.free_disk()
    run.disk = 'free'
    for path, node in run.model.root.walk():
        if node.unsynced is None:
            continue
        for handle in run.handles.values():
            if handle.node is node:     # Each descriptor may report the lost write once.
                with contextlib.suppress(Refused), run.call(may_fail=[errno.ENOSPC]):
                    os.fsync(handle.fd)
        with open(run.at('A', path), 'r+b') as file:
            file.write(node.data)
            file.truncate()
            os.fsync(file.fileno())
        node.unsynced = None
        run.truncate(node, len(node.data), any_content=True)
