#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Rules of the source that a compiler does not check: layers, determinism, form, spelling. TAP on stdout.

    lint.py SOURCE-ROOT RAFT-LIBRARY

The client's library is taken from the same build directory.
"""
import os, re, shutil, subprocess, sys

root, raft_lib = sys.argv[1:3]
client_lib = os.path.join(os.path.dirname(raft_lib), '../client/libtc_client.a')
os.chdir(root)

ARCHITECTURE = 'docs/internals/ARCHITECTURE.md'


def read_layers():
    """Maps each directory of src to those that it may include, which the diagram of the source tree shows."""
    with open(ARCHITECTURE, encoding='utf-8') as f:
        rows = re.findall(r'^(?: |\d) +(\w+) -+> (.*)$', f.read().partition('\n## Source tree\n')[2], re.M)
    return {'common': {'common'}, **{name: {name, *re.findall(r'\w+', below)} for name, below in rows}}


LAYERS = read_layers()
# These dependencies are confined to one folder. Disaster recovery runs the metadata state machine on a stopped server's database.
ONLY_FROM = {('cli', 'meta'): 'src/cli/recovery'}
# What the files of one folder share among themselves. Others include its other headers.
PRIVATE = re.compile(r'_(int|internal|impl)\.h$')
# The subfolders of these share the private headers of their parent.
SPLIT_SUBJECTS = ('src/fuse', 'src/storage/stripes')
# Backups, repair and striping are work of the storage server, on its state.
PRIVATE_TOO = {'src/storage/' + work: {'storage/server/server_int.h'}
               for work in ('background', 'backup', 'repair', 'stripes', 'stripes/encode')}
PRIVATE_TOO['src/storage/stripes'].add('storage/stripes/read/reader_int.h')
PRIVATE_TOO['src/client/takeover'] = {'client/link/link_internal.h'}
# Each feature of the metadata server extends both the state machine and the server.
for feature in 'class', 'clone', 'events', 'keys', 'nodes', 'owners', 'quota', 'restore', 'retention', 'snapshot', 'trash', 'versions':
    PRIVATE_TOO['src/meta/' + feature] = {'meta/fsm/fsm_int.h', 'meta/server/server_internal.h'}
# These folders hold one subject of the metadata server each, and work on its state.
for subject in 'backup', 'clients', 'jobs', 'sharing', 'status':
    PRIVATE_TOO['src/meta/' + subject] = {'meta/server/server_internal.h'}
# Parts of src/client, lowest first; operations are at the top. None includes a header of a higher one or uses its symbols.
CLIENT = ('src/client/quorum', 'src/client', 'src/client/link', 'src/client/inodes', 'src/client/ops')
# The files of a feature belong to the part 'inodes', except for these.
CLIENT_FEATURES = {'takeover/session_resume': 'link', 'takeover/session_resume_internal': 'link', 'takeover/takeover': 'ops',
                   'prefetch/prefetch': 'ops', 'writeback/bulk_change': 'ops',
                   'writeback/delegation_request': 'ops', 'writeback/local_ops': 'ops', 'writeback/batch_lookup': 'ops'}
# What a feature of the client keeps in shared structures: members that only its own folder may use, and those that others may only read.
CLIENT_MEMBERS = {
    'src/client/writeback': re.compile(r'->(delegation|claims)\b|->sole\['
                                       r'|->making *(=[^=]|\+\+)'),
    'src/client/takeover': re.compile(r'->lasting(_chunks|_locks)?\b|\b(c->kept|f->kept|file->kept)\b'
                                      r'|(\bl->|link\.|link->)(kept|resume|replies|n_behalf)\b'),
}
# The states of an inode's lease, which only lease_state.c assigns. The member 'own' of an extent is a boolean.
LEASE_STATE = re.compile(r'->((held|getting|phase|ask|claiming) *([-+|&^]?=[^=]|\+\+|--)|own *= *OWN_)')
# The front ends reach names and inode references only through src/pathfs.
ABOVE_PATHFS = ('gateway', 'lib')
DIRECT_LOOKUP = re.compile(r'\btc_(lookup\w*|refer|forget|readdir|readlink|make)\b')
RAFT_COMMON = {'common/base/base.h', 'common/base/error.h', 'common/base/test_rules.h'}

# All that the Raft core may call outside itself: memory, and the report of a failed assertion.
RAFT_SYMBOLS = re.compile(r'^(tc_(assert_fail|malloc|calloc|realloc|strdup|test_value)|free|mem(cpy|move|set|cmp)|snprintf'
                          r'|__snprintf_chk|__stack_chk_fail|__asan_\w+|__ubsan_\w+|_GLOBAL_OFFSET_TABLE_)$')

# Logic sees time, randomness, threads and files only through env.h (locks are
# needed by its jobs); a main() may do as it likes.
LOGIC = ('namespace', 'raft', 'meta', 'datadir', 'storage', 'users', 'client', 'pathfs', 'admin', 'gateway')
IMPURE = re.compile(r'(?<![\w.>])(time|clock_gettime|gettimeofday|rand|random|srand|srandom|drand48|getrandom'
                    r'|randombytes_\w+|sleep|usleep|nanosleep|pthread_create|fopen|open|openat|pread|pwrite|fsync'
                    r'|fdatasync|getpid)\(')
BANNED = re.compile(r'(?<![\w.>])(sprintf|vsprintf|gets|strtok|alloca|system|popen|tmpnam|mktemp|strncat)\(')

# Status documents are read through the structs of src/common/status, so that a misspelled key is a compile error. Only these files, which
# handle other JSON or use objects as sets, may look up a key. Even they may not do so in the member `json` of a parsed struct.
KEY_READ = re.compile(r'\b(json_(u64|text|object_getn?|unpack\w*))\(([^,]*)')
KEY_READERS = (
    'src/common/base/json_any.h', 'src/common/status/',
    'src/mirror/', 'src/cli/mirror/', 'src/cli/setup/systemd_generator.c',  # the files and messages of mirrors
    'src/cli/recovery/cmd_recover.c', 'src/cli/recovery/cmd_salvage.c', 'src/cli/recovery/recover_report.c',  # the saved report
    'src/cli/cluster/cmd_ok_to_stop.c', 'src/cli/setup/join_replace.c', 'src/meta/status/server_uptime.c',  # sets
    'src/gateway/auth/', 'src/gateway/files/', 'src/gateway/s3/', 'src/gateway/upload/',  # request bodies and policies
    'src/gateway/administration/cluster_files.c',
    'src/notify/',  # the saved ledger and the problems in it
    'src/csi/controller/command.c',  # the output of commands
)

# Another thread's files in /proc can wait for that thread, so the FUSE daemon reads them only through src/fuse/caller/proc.c. libfuse's
# fuse_req_getgroups() reads one too. The other files named here run in the supervisor and the holder, which serve no requests.
FOREIGN_PROC = re.compile(r'"[^"]*(?<![\w.])/proc\b(?!/(self|thread-self|sys)\b)[^"]*"|\bfuse_req_getgroups\(')
PROC_READERS = ('src/fuse/caller/proc.c', 'src/fuse/takeover/held_mount.c', 'src/fuse/takeover/supervise.c')

LINE_MAX = 140  # the style asks for 100; this is where it hurts
FILE_MAX = 1000
FOLDER_MAX = 40
# These folders also have this many files of the first release, which keep their places.
FOLDER_EXTRA = {'src/client/inodes': 14, 'src/meta/fsm': 17, 'src/storage/chunks': 14}

problems = {}
dependencies = set()  # the pairs of components in which the first includes a header of the second


def complain(check, where, what):
    problems.setdefault(check, []).append(f'{where}: {what}')


def sources(*tops):
    for top in tops:
        for base, dirs, files in os.walk(top):
            dirs.sort()
            for name in sorted(files):
                if name.endswith(('.c', '.h')):
                    yield os.path.join(base, name)


def without_comments(text):
    """Comments and strings blanked, lines kept."""
    def blank(m):
        return re.sub(r'[^\n]', ' ', m.group(0)) if m.group(0)[0] == '/' else '""'
    return re.sub(r'/\*.*?\*/|//[^\n]*|"(?:\\.|[^"\\\n])*"', blank, text, flags=re.S)


def is_part_of(folder, owner):
    return folder == owner or (owner in SPLIT_SUBJECTS and os.path.dirname(folder) == owner)


def check_layers(path, text):
    room = path.split('/')[1]
    for n, line in enumerate(text.split('\n'), 1):
        m = re.match(r'\s*#\s*include\s+"([^"]+)"', line)
        if not m:
            continue
        target = m.group(1)
        top = target.split('/')[0] if '/' in target else room
        folder = os.path.dirname(path)
        dependencies.add((room, top))
        if top not in LAYERS[room] or ONLY_FROM.get((room, top), folder) != folder:
            complain('layers', f'{path}:{n}', f'{folder} may not include {target}')
        owner = 'src/' + os.path.dirname(target)
        if PRIVATE.search(target) and '/' in target and not is_part_of(folder, owner) and target not in PRIVATE_TOO.get(folder, ()):
            complain('layers', f'{path}:{n}', f'{target} is private to its folder')
        if room == 'raft' and top == 'common' and target not in RAFT_COMMON:
            complain('layers', f'{path}:{n}', f'the Raft core may not include {target}')


def check_tree():
    """The diagram has no arrow that the source lacks, and its arrows all point to later rows."""
    rows = [*list(LAYERS)[1:], 'common']
    for room, below in LAYERS.items():
        for target in sorted(below - {room}):
            if (room, target) not in dependencies:
                complain('layers', ARCHITECTURE, f'src/{room} does not use src/{target}')
            elif rows.index(target) < rows.index(room):
                complain('layers', ARCHITECTURE, f'src/{room} uses src/{target}, which is above it')
    for folder, _, files in os.walk('src'):
        if len(files) > FOLDER_MAX + FOLDER_EXTRA.get(folder, 0):
            complain('layers', folder, f'has {len(files)} files; group some of them by subject')


def client_part(path):
    folder = os.path.dirname(path)
    return CLIENT.index(folder if folder in CLIENT else 'src/client/' + CLIENT_FEATURES.get(path[len('src/client/'):-2], 'inodes'))


def check_client_parts(path, text):
    part = client_part(path)
    for n, line in enumerate(text.split('\n'), 1):
        m = re.match(r'\s*#\s*include\s+"(client/[^"]+)"', line)
        if m and client_part('src/' + m.group(1)) > part:
            complain('layers', f'{path}:{n}', f'{m.group(1)} belongs to a higher part of src/client')
        if LEASE_STATE.search(line) and not path.startswith(('src/client/quorum/', 'src/client/inodes/lease_state.c')):
            complain('layers', f'{path}:{n}', 'only lease_state.c assigns the state of a lease')
        for folder, members in CLIENT_MEMBERS.items():
            m = members.search(line)
            if m and os.path.dirname(path) != folder:
                complain('layers', f'{path}:{n}', f'{m.group(0)} is private to {folder}')


def check_client_calls():
    """Every part includes client.h, which declares the operations, so only the object files show who calls them."""
    paths = {path[len('src/client/'):].replace('/', '_') + '.o': path for path in sources('src/client') if path.endswith('.c')}
    defined, used, path = {}, [], None
    for line in subprocess.run(['nm', '-g', client_lib], capture_output=True, text=True).stdout.split('\n'):
        words = line.split()
        if line.endswith('.o:'):
            path = paths.get(os.path.basename(line[:-1]))
        elif path and len(words) == 2:
            used.append((path, words[1]))
        elif path and len(words) == 3:
            defined[words[2]] = path
    for path in sorted(set(paths.values()) - set(defined.values())):
        complain('layers', path, f'has no symbols in {client_lib}; build it first')
    for path, name in used:
        if name in defined and client_part(defined[name]) > client_part(path):
            complain('layers', path, f'uses {name} of {defined[name]}, which belongs to a higher part of src/client')


def check_lookups(path, code):
    if path.split('/')[1] not in ABOVE_PATHFS:
        return
    for n, line in enumerate(code.split('\n'), 1):
        m = DIRECT_LOOKUP.search(line)
        if m:
            complain('layers', f'{path}:{n}', f'{m.group(0)} bypasses src/pathfs')


def check_places(path, code):
    if not path.startswith('src/storage/chunks/') or path.endswith(('/chunk_place.c', '/chunk_rows.c')):
        return
    for n, line in enumerate(code.split('\n'), 1):
        if re.search(r'(\.|->)place\b', line):
            complain('layers', f'{path}:{n}', "only chunk_place.c may look at a block's place")


def check_key_reads(path, code):
    for n, line in enumerate(code.split('\n'), 1):
        for m in KEY_READ.finditer(line):
            if not path.startswith(KEY_READERS) or (re.search(r'(\.|->)json$', m.group(3)) and not path.startswith('src/common/')):
                complain('layers', f'{path}:{n}', f'{m.group(1)}() reads JSON by key; use a field table (common/status/table.h)')


def check_proc(path, text):
    if not path.startswith(('src/fuse/', 'src/client/')) or path in PROC_READERS:
        return
    for n, line in enumerate(text.split('\n'), 1):
        if m := FOREIGN_PROC.search(line):
            complain('layers', f'{path}:{n}', f'{m.group(0)} bypasses fuse/caller/proc.h, and can deadlock the mount')


def check_purity(path, code):
    if path.split('/')[1] not in LOGIC or path.endswith('/main.c'):
        return
    for n, line in enumerate(code.split('\n'), 1):
        m = IMPURE.search(line)
        if m:
            complain('determinism', f'{path}:{n}', f'{m.group(1)}() by-passes env.h')


def check_form(path, text, code):
    lines = text.split('\n')
    if 'SPDX-License-Identifier: Apache-2.0' not in lines[0]:
        complain('form', path, 'the first line must be the SPDX licence')
    tests = not path.startswith('src/')
    if len(lines) > FILE_MAX and not tests and path != 'src/common/wire/schema.h': # that is one table
        complain('form', path, f'{len(lines)} lines: a file does one thing')
    if path.endswith('.h') and '#pragma once' not in text:
        complain('form', path, 'no #pragma once')
    for n, line in enumerate(lines, 1):
        if len(line) > LINE_MAX + (40 if tests else 0):
            complain('form', f'{path}:{n}', f'{len(line)} columns')
        if '\t' in line or line != line.rstrip():
            complain('form', f'{path}:{n}', 'a tab, or a blank at the end')
    for n, line in enumerate(code.split('\n'), 1):
        m = BANNED.search(line)
        if m and path.startswith('src/'):
            complain('banned calls', f'{path}:{n}', f'{m.group(1)}()')


def check_raft_symbols():
    if not os.path.exists(raft_lib):
        complain('symbols of the Raft library', raft_lib, 'is not there')
        return
    own, used = set(), set()
    for line in subprocess.run(['nm', raft_lib], capture_output=True, text=True).stdout.split('\n'):
        words = line.split()
        if len(words) == 2 and words[0] == 'U':
            used.add(words[1])
        elif len(words) == 3:
            own.add(words[2])
    for name in sorted(used - own):
        if not RAFT_SYMBOLS.match(name):
            complain('symbols of the Raft library', name, 'is not on the list of what the core may call')


def check_spelling():
    if not shutil.which('codespell'):
        return
    pages = ('README.md', 'CHANGELOG.md', 'CONTRIBUTING.md', 'SECURITY.md')
    tops = [t for t in ('src', 'tests', 'tools', 'bench', 'docs', *pages, 'meson.build') if os.path.exists(t)]
    out = subprocess.run(['codespell', '--ignore-words-list=acces,upto,inflight,inout,fo,fro,ans,buro,iif,wronly,sme', *tops],
                         capture_output=True, text=True).stdout
    for line in out.split('\n'):
        if line:
            complain('spelling', *line.split(': ', 1))


def check_syncs():
    """Each call that makes something durable is in the table that says which test would miss it."""
    with open('docs/internals/testing/power-loss.md', encoding='utf-8') as f:
        rows = [line.split('|')[1] for line in f if line.startswith('|')]
    sites = subprocess.run([sys.executable, 'tests/powerfs/sync-sites.py', '--list'], capture_output=True, text=True).stdout.split('\n')
    if len(sites) < 10:
        complain('syncs', 'tests/powerfs/sync-sites.py', 'finds none')
    for site in filter(None, sites):
        file, function, _ = site.split(':', 2)
        if not any(re.search(r'\b%s\b' % re.escape(file), row) and f'`{function}`' in row for row in rows):
            complain('syncs', f'{file}, {function}', 'not in the table of docs/internals/testing/power-loss.md')
    for path in sources('src'): # those that the switch, and so the table, does not reach
        with open(path, encoding='utf-8') as f:
            code = without_comments(f.read())
        if os.path.basename(path) != 'vfs_posix.c' and not path.startswith(('src/cli/', 'src/csi/', 'src/mirror/')):
            for m in re.finditer(r'(?<![\w.>])(fsync|fdatasync|sync_file_range|syncfs|sync)\(|\bO_D?SYNC\b(?=.*open)', code):
                complain('syncs', f'{path}:{code.count(chr(10), 0, m.start()) + 1}', 'by-passes vfs_sync()')


def check_with(check, script):
    """Runs a script that prints one complaint per line."""
    out = subprocess.run([sys.executable, script], capture_output=True, text=True)
    for line in out.stdout.split('\n'):
        if line:
            complain(check, *line.split(': ', 1))
    if out.stderr:
        complain(check, script, out.stderr.split('\n')[-2])


def main():
    for path in sources('src', 'tests', 'bench'):
        with open(path, encoding='utf-8') as f:
            text = f.read()
        code = without_comments(text)
        if path.startswith('src/'):
            check_layers(path, text)
            if path.startswith('src/client/'):
                check_client_parts(path, text)
            check_lookups(path, code)
            check_places(path, code)
            check_key_reads(path, code)
            check_proc(path, text)
            check_purity(path, code)
        check_form(path, text, code)
    check_tree()
    check_client_calls()
    check_raft_symbols()
    check_spelling()
    check_syncs()
    check_with('docs', 'tests/lint/docs.py')
    check_with('advice', 'tests/lint/advice.py')
    checks = ['layers', 'determinism', 'form', 'banned calls', 'symbols of the Raft library', 'spelling', 'syncs', 'docs', 'advice']
    for n, check in enumerate(checks, 1):
        bad = problems.get(check, [])
        skipped = check == 'spelling' and not shutil.which('codespell')
        print('not ok' if bad else 'ok', n, '-', check + (' # SKIP codespell is not installed' if skipped else ''))
        for p in bad[:50]:
            print('#', p)
    print(f'1..{len(checks)}')
    return 1 if problems else 0


sys.exit(main())
