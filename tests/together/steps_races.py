# SPDX-License-Identifier: Apache-2.0
"""Steps in which both mounts and the gateway work on the same data at the same moment, optionally during a fault.

There is one thread for each mount, because the manual allows a read on the writer's own mount to see an unfinished write.
"""
import concurrent.futures
import contextlib
import errno
import os
import posixpath
import random
import shutil
import threading
import time

import system
from compare import read_file, same_bytes
from generate import BLOCK, LARGEST
from linearizability import Call, describe, linearizable
from model import FILE, SNAPSHOTS, join
from run import payload, step
from steps_handles import set_lock
from system import closing
from verdict import expect, require

CLIENTS = 'A', 'B', 'gateway'
CALLS = 8           # by each client in one race
COUNTER_LOCK = 9    # a byte that toggle_lock never locks


def race(run, fault, seed, plans, perform):
    """Each client calls perform(client, request) for the requests in its plan. Returns the history of each client."""
    if fault:
        run.rig.inject(fault, 'AB'[seed % 2], 1 + seed % 20)
    barrier = threading.Barrier(len(plans))

    def work(client):
        history = []
        barrier.wait()
        for request in plans[client]:
            start = time.monotonic()
            result = perform(client, request)
            history.append(Call(start, time.monotonic(), request, result))
        return history
    with concurrent.futures.ThreadPoolExecutor(len(plans)) as pool:
        histories = list(pool.map(work, plans))
    run.counts['(overlapping calls)'] += sum(bool(overlapping(call, histories)) for history in histories for call in history)
    return histories


def overlapping(call, histories):
    return [other for history in histories for other in history if other is not call and other.start < call.end and call.start < other.end]


@contextlib.contextmanager
def descriptors(run, path, flags=os.O_RDWR):
    """A descriptor on each mount. One that has been open for long is preferred."""
    with contextlib.ExitStack() as stack:
        held = {h.mount: h.fd for h in run.handles.values() if h.node is run.model.find(path) and flags == os.O_RDWR}
        yield {mount: held.get(mount) or stack.enter_context(closing(os.open(run.at(mount, path), flags))) for mount in 'AB'}


def get_range(run, path, offset, size):
    status, content = run.rig.http('GET', run.url(path), headers={'Range': 'bytes=%d-%d' % (offset, offset + size - 1)})
    expect(status == 206, 'GET returned %d' % status, content[:300])
    return content


def apply_to_blocks(blocks, request):
    match request:
        case 'write', index, value:
            return blocks[:index] + (value,) + blocks[index + 1:], None
        case 'read', index:
            return blocks, blocks[index]
    return blocks, blocks   # A snapshot sees all blocks at one moment.


@step('races', 1.2, path='file', fault='maybe_fault', snapshots=[False, True])
def race_blocks(run, path, seed, fault, snapshots):
    """Reads and writes of two blocks of a file, and snapshots of its directory, must be linearizable."""
    node, dice = run.existing(path, FILE), random.Random(seed)
    require(len(node.data) >= 2 * BLOCK)
    offsets = [0, (len(node.data) // BLOCK - 1) * BLOCK]
    contents = [node.data[offset:offset + BLOCK] for offset in offsets]     # A value is an index into this list.

    def value_of(content):
        return contents.index(content) if content in contents else 'never written: %d bytes, %s' % (len(content), content[:8].hex())

    def new_request(client):
        if client == 'gateway' or dice.random() < 0.5:
            return 'read', dice.randrange(2)
        contents.append(dice.randbytes(BLOCK))
        return 'write', dice.randrange(2), len(contents) - 1

    def snapshot_at(mount, name):
        return run.at(mount, join(posixpath.dirname(path), SNAPSHOTS, name))

    def perform(client, request):
        match request:
            case 'write', index, value:
                expect(os.pwrite(fds[client], contents[value], offsets[index]) == BLOCK, 'short write', path)
            case 'read', index if client == 'gateway':
                return value_of(get_range(run, path, offsets[index], BLOCK))
            case 'read', index:
                return value_of(os.pread(fds[client], BLOCK, offsets[index]))
            case 'snapshot', name:
                os.mkdir(snapshot_at(client, name))

    def with_snapshot_content(call):
        if call.request[0] != 'snapshot':
            return call
        top = snapshot_at('A', call.request[1])
        with closing(os.open(join(top, posixpath.basename(path)), os.O_RDONLY)) as fd:
            seen = tuple(value_of(os.pread(fd, BLOCK, offset)) for offset in offsets)
        os.rmdir(top)
        return call._replace(result=seen)

    initial = tuple(map(value_of, contents))
    plans = {client: [new_request(client) for _ in range(CALLS)] for client in CLIENTS}
    for mount in 'AB' if snapshots else '':
        plans[mount].insert(dice.randrange(CALLS), ('snapshot', 'race%d%s' % (len(run.steps), mount)))
    with descriptors(run, path) as fds:
        histories = race(run, fault, seed, plans, perform)
        final = race(run, None, seed, dict.fromkeys(CLIENTS, [('read', 0), ('read', 1)]), perform)
    histories = [[with_snapshot_content(call) for call in history] + end for history, end in zip(histories, final)]
    expect(linearizable(histories, initial, apply_to_blocks), 'reads and writes are not linearizable', describe(histories))
    for offset, call in zip(offsets, final[0]):
        node.write(offset, contents[call.result])


@step('races', 1, path='file', fault='maybe_fault')
def race_counter(run, path, seed, fault):
    """Both mounts increment a counter under a lock. No increment may be lost, and the gateway never sees it go back."""
    node = run.existing(path, FILE)
    require(len(node.data) >= 8)
    first = int.from_bytes(node.data[:8], 'little')

    def count(content):
        return (int.from_bytes(content, 'little') - first) % 2 ** 64

    def encode(value):
        return ((first + value) % 2 ** 64).to_bytes(8, 'little')

    def perform(client, request):
        if request == 'read':
            return count(get_range(run, path, 0, 8))
        set_lock(fds[client], COUNTER_LOCK, 'exclusive', wait=True)
        try:
            value = count(os.pread(fds[client], 8, 0))
            os.pwrite(fds[client], encode(value + 1), 0)
        finally:
            set_lock(fds[client], COUNTER_LOCK, None)
        return value

    with descriptors(run, path) as fds:
        histories = race(run, fault, seed, {client: ['read' if client == 'gateway' else 'add'] * CALLS for client in CLIENTS}, perform)
    expect(linearizable(histories, 0, lambda value, request: (value + (request == 'add'), value)), 'lost update', describe(histories))
    node.write(0, encode(2 * CALLS))


@step('races', 0.8, path='file', fault='maybe_fault', size=[16, 1000, BLOCK + 1])
def race_appends(run, path, seed, size, fault):
    """Both mounts append records. Each is in the file once, whole and in order, and the gateway reads only prefixes."""
    node = run.existing(path, FILE)
    require(len(node.data) < LARGEST // 4 and not run.growth_errors(node, len(node.data) + 2 * CALLS * size))
    records = [payload(seed + number, size) for number in range(2 * CALLS)]
    downloads = []

    def perform(client, number):
        if client == 'gateway':
            downloads.append(run.rig.http('GET', run.url(path))[1])
        else:
            expect(os.write(fds[client], records[number]) == size, 'short write', path)

    with descriptors(run, path, os.O_WRONLY | os.O_APPEND) as fds:
        histories = race(run, fault, seed, {'A': range(CALLS), 'B': range(CALLS, 2 * CALLS), 'gateway': range(3)}, perform)
    content = read_file(run.at('AB'[seed % 2], path))
    appends = sorted(histories[0] + histories[1], key=lambda call: content.find(records[call.request], len(node.data)))
    same_bytes(content, node.data + b''.join(records[call.request] for call in appends), 'wrong content after appends', path)
    expect(all(early.start <= late.end for i, early in enumerate(appends) for late in appends[i:]), 'appends out of order', path)
    for download, call in zip(downloads, histories[2]):
        least = len(node.data) + size * sum(append.end < call.start for append in appends)
        same_bytes(download, content[:max(least, len(download))], 'wrong content over HTTP during appends', path)
    node.write(0, content)


def apply_to_names(state, request):
    files, result = dict(state), 'ok'
    match request:
        case 'create', name, _ if name in files:
            result = 'exists'
        case 'create' | 'replace', name, content:
            files[name] = content
        case _, name, *_ if name not in files:
            result = 'missing'
        case 'read', name:
            result = files[name]
        case 'delete', name:
            del files[name]
        case 'rename', name, new_name:
            files[new_name] = files.pop(name)
    return frozenset(files.items()), result


def name_request_on_mount(top, request):
    verb, name, *rest = request
    try:
        if verb == 'read':
            return read_file(join(top, name)).decode()
        if verb == 'delete':
            os.unlink(join(top, name))
        elif verb == 'rename':
            os.rename(join(top, name), join(top, rest[0]))
        else:
            with open(join(top, rest[0]), 'x') as file:
                file.write(rest[0])
            system.rename(join(top, rest[0]), join(top, name), system.RENAME_NOREPLACE if verb == 'create' else 0)
    except (FileNotFoundError, FileExistsError) as error:
        return 'missing' if error.errno == errno.ENOENT else 'exists'
    return 'ok'


def name_request_over_http(rig, top, request):
    verb, name, *rest = request
    method = {'read': 'GET', 'delete': 'DELETE', 'rename': 'MOVE'}.get(verb, 'PUT')
    headers = {'If-None-Match': '*'} if verb == 'create' else {'Destination': join(top, rest[0])} if verb == 'rename' else {}
    status, content = rig.http(method, join(top, name), rest[0] if method == 'PUT' else None, headers)
    return {200: content.decode(), 201: 'ok', 204: 'ok', 404: 'missing', 412: 'exists'}.get(status, '%d %s' % (status, content))


@step('races', 1.2, fault='maybe_fault')
def race_names(run, seed, fault):
    """Creating, replacing, renaming, deleting and reading two names must be linearizable. They are outside the model's tree."""
    dice, arena = random.Random(seed), '%s-race%d' % (run.top, len(run.steps))

    def new_request(client, number):
        name, other = dice.sample('xy', 2)
        content = '%s%d' % (client, number)
        return dice.choice([('create', name, content), ('replace', name, content), ('rename', name, other),
                            ('delete', name), ('read', name)])

    def perform(client, request):
        if client == 'gateway':
            return name_request_over_http(run.rig, '/files/' + arena, request)
        return name_request_on_mount(join(run.rig.clients[client].path, arena), request)

    def lost_the_race_twice(call):
        """The kernel repeats a path walk once if the file vanishes under it, and then gives up with ENOENT."""
        return call.result == 'missing' and sum(other.result == 'ok' for other in overlapping(call, histories)) >= 2

    top = join(run.rig.clients['AB'[seed % 2]].path, arena)
    os.mkdir(top)
    histories = race(run, fault, seed, {client: [new_request(client, n) for n in range(CALLS)] for client in CLIENTS}, perform)
    final = race(run, None, seed, dict.fromkeys(CLIENTS, [('read', 'x'), ('read', 'y')]), perform)
    judged = [[call for call in history if client == 'gateway' or not lost_the_race_twice(call)] + end
              for client, history, end in zip(CLIENTS, histories, final)]
    expect(linearizable(judged, frozenset(), apply_to_names), 'metadata operations are not linearizable', describe(judged))
    shutil.rmtree(top)
