# SPDX-License-Identifier: Apache-2.0
"""Draws steps for sequences.py. It looks at the local tree, so that most steps refer to something that exists.

No path can leave the tree: symbolic links only lead downwards, and ".." only follows a name.
"""
import fcntl
import os
import random
import stat

import trees
from calls import ACCESS_ACL, DEFAULT_ACL, OTHER, OWNER, TEAM, USERS
from system import KEEP_SIZE, PUNCH_HOLE, RENAME_EXCHANGE, RENAME_NOREPLACE

TREE = [('/', 0o777, 0, 0), ('a', 0o664, OWNER, TEAM), ('b', 0o6777, OWNER, OWNER),
        ('home/', 0o750, OWNER, OWNER), ('home/a', 0o600, OWNER, OWNER), ('home/b/', 0o777, OTHER, OTHER),
        ('sticky/', 0o1777, 0, 0), ('sticky/a', 0o666, OWNER, OWNER), ('setgid/', 0o2777, OWNER, TEAM), ('setgid/a', 0o666, OTHER, TEAM)]
NAMES = ['a', 'b', 'c', 'd']
MODES = [0, 0o444, 0o600, 0o640, 0o666, 0o666, 0o711, 0o755, 0o770, 0o777, 0o777, 0o1777, 0o2666, 0o2777, 0o4777, 0o6775]
FLAGS = {'CREAT': .4, 'EXCL': .15, 'TRUNC': .2, 'APPEND': .3, 'DIRECTORY': .05, 'NOFOLLOW': .1, 'SYNC': .05, 'DSYNC': .05, 'NOATIME': .05,
         'PATH': .05}
OFFSETS = [0, 0, 1, 7, 100, 4095, 4096, 9000, 70000, (1 << 20) - 2]
XATTRS = ['user.a'] * 5 + ['user.b', 'trusted.a', 'security.a', 'user.', 'unknown.a']
SLOTS = 3
WEIGHTS = {'open': 14, 'close': 1, 'write': 10, 'read': 6, 'seek': 3, 'set_append': 1, 'fallocate': 2, 'fsync': 1, 'truncate': 4,
           'stat': 10, 'access': 2, 'list': 3, 'mkdir': 4, 'mkfifo': 1, 'rmdir': 3, 'unlink': 4, 'rename': 8, 'link': 3, 'symlink': 2,
           'readlink': 1, 'chmod': 5, 'chown': 4, 'utimes': 5, 'setxattr': 4, 'setacl': 5, 'getxattr': 3, 'listxattr': 2,
           'removexattr': 2, 'tree': 1, 'store': 6, 'msync': 1, 'read_extents': 2, 'read_blocks': 2, 'pause': .3}
AFTER_STORE = ['read_extents', 'read_blocks', 'utimes', 'rename', 'truncate', 'fallocate', 'write', 'chmod']
AFTER_CHOWN = ['chmod', 'chown', 'utimes', 'setacl']


class Generator(random.Random):
    def __init__(self, seed):
        super().__init__(seed)
        self.switch_rate = self.choice([.05, .3, .5])   # A mount that works alone for a while is granted delegations.
        self.mount, self.recent = 0, ['a']
        self.process = None
        self.planned = [{'do': 'setacl', 'mount': 0, 'user': 'root', 'path': path, 'name': name, 'acl': self.acl()}
                        for path in ('.', 'setgid', 'sticky') for name in (DEFAULT_ACL, ACCESS_ACL) if self.chance(.2)]

    def chance(self, probability):
        return self.random() < probability

    def existing(self, kind=None):
        return self.choice([name for name, status in trees.walk(self.process.top) if not kind or kind(status.st_mode)] or NAMES)

    def path(self, kind=None, new=.05):
        if self.chance(new):
            path = os.path.normpath(self.existing(stat.S_ISDIR) + '/' + self.choice(NAMES))
        else:
            path = self.choice(self.recent) if self.chance(.45) else self.existing(kind)
        self.recent = self.recent[-2:] + [path]
        if path != '.' and self.chance(.08):
            path += self.choice(['/', '/.', '/..', '/a', '/../a', '/' + 'n' * 255, '/' + 'n' * 256])
        return path

    def slot(self, kind=None):
        slots = [slot for slot, fd in self.process.fds.items() if not kind or kind(os.fstat(fd).st_mode)]
        return self.choice(slots) if slots else None

    def mappable(self):
        slots = [slot for slot, fd in self.process.fds.items() if fcntl.fcntl(fd, fcntl.F_GETFL) & os.O_ACCMODE == os.O_RDWR]
        return {'fd': self.choice(slots) if slots else None}

    def name(self, kind=None, new=.05):
        at = self.slot(stat.S_ISDIR)
        return {'at': at, 'path': self.choice(NAMES)} if at is not None and self.chance(.25) else {'path': self.path(kind, new)}

    def two_names(self, kind, new):
        first = self.name(kind)
        return first | {'to': self.choice(NAMES) if 'at' in first else self.path(new=new)}

    def descriptor(self):
        return {'fd': self.slot(stat.S_ISREG if self.chance(.9) else None)}

    def file(self, kind=None, nofollow=.2):
        if self.process.fds and self.chance(.3):
            return {'fd': self.slot()}
        return self.name(kind) | ({'follow': False} if self.chance(nofollow) else {})

    def acl(self):
        named = [entry for entry in ('u:%d' % OTHER, 'g:%d' % TEAM) if self.chance(.6)]
        entries = sorted(['u:', 'g:', 'o:'] + named + (['m:'] if named or self.chance(.3) else []), key=lambda e: 'ugmo'.index(e[0]))
        return '' if self.chance(.05) else ','.join('%s:%d' % (entry, self.choice([0, 4, 5, 6, 7, 7, 7])) for entry in entries)

    def opening(self):
        if self.chance(.15):
            return self.name(stat.S_ISDIR) | {'flags': 'RDONLY'}
        flags = [self.choice(['RDONLY', 'WRONLY', 'RDWR', 'RDWR'])] + [flag for flag, rate in FLAGS.items() if self.chance(rate)]
        if 'CREAT' in flags and 'DIRECTORY' in flags:   # The result is unspecified before Linux 6.4, and EINVAL since.
            flags.remove('DIRECTORY')
        return self.name(stat.S_ISREG, .5 if 'CREAT' in flags else .05) | {'flags': '|'.join(flags), 'mode': self.choice(MODES)}

    def arguments(self, do):
        pick = self.choice
        match do:
            case 'open':
                return self.opening() | {'keep': pick([None, *range(SLOTS)])}
            case 'close' | 'fsync':
                return self.descriptor()
            case 'msync' | 'read_extents' | 'read_blocks':
                return self.mappable()
            case 'store':
                return self.mappable() | {'user': 'root', 'text': '%03d' % self.randrange(1000), 'repeat': pick([1, 1500, 30000]),
                                          'offset': pick(OFFSETS)}
            case 'write':
                return self.descriptor() | {'text': '%03d' % self.randrange(1000), 'repeat': pick([0, 1, 1, 1, 5, 1500, 30000]),
                                            'offset': pick([None, pick(OFFSETS)])}
            case 'read':
                return self.descriptor() | {'size': pick([5, 5000, 2 << 20]), 'offset': pick([None, 0, pick(OFFSETS)])}
            case 'seek':
                return self.descriptor() | {'offset': pick([0, 0, -2, 10]), 'whence': pick([os.SEEK_SET, os.SEEK_CUR, os.SEEK_END])}
            case 'set_append':
                return self.descriptor() | {'on': self.chance(.5)}
            case 'fallocate':
                return self.descriptor() | {'mode': pick([0, KEEP_SIZE, KEEP_SIZE | PUNCH_HOLE]), 'offset': pick(OFFSETS),
                                            'size': pick([1, 5000])}
            case 'truncate':
                return self.file(stat.S_ISREG, 0) | {'length': pick(OFFSETS)}
            case 'stat' | 'listxattr':
                return self.file()
            case 'access':
                return self.name() | {'mode': self.randrange(8)}
            case 'list':
                return self.file(stat.S_ISDIR, 0)
            case 'mkdir' | 'mkfifo':
                return self.name(new=.8) | {'mode': pick(MODES + [0o777] * 8)}
            case 'rmdir' | 'unlink' | 'readlink':
                return self.name({'rmdir': stat.S_ISDIR, 'readlink': stat.S_ISLNK}.get(do))
            case 'rename':
                return self.two_names(None, .4) | {'flags': pick([0, 0, RENAME_NOREPLACE, RENAME_EXCHANGE])}
            case 'link':
                return self.two_names(stat.S_ISREG, .8) | {'follow': self.chance(.3)}
            case 'symlink':
                return self.name(new=.8) | {'target': pick(NAMES + ['home/a', 'sticky', 'a/'])}
            case 'chmod':
                return self.file(nofollow=0) | {'mode': pick(MODES)}
            case 'chown':
                return self.file() | {'uid': pick([-1, -1, 0, OWNER, OTHER]), 'gid': pick([-1, OWNER, OTHER, TEAM])}
            case 'utimes':
                times = ['now', 'omit', self.randrange(trees.OLD_NS)]
                return self.file() | {'atime': pick(times), 'mtime': pick(times + times[-1:] * 2)}
            case 'setxattr':
                return self.file() | {'name': pick(XATTRS), 'value': pick(['', 'x', 'y' * 200]),
                                      'flags': pick([0, 0, os.XATTR_CREATE, os.XATTR_REPLACE])}
            case 'setacl':
                name = pick([ACCESS_ACL, DEFAULT_ACL])
                return self.file(stat.S_ISDIR if name == DEFAULT_ACL else None, 0) | {'name': name, 'acl': self.acl()}
            case 'getxattr' | 'removexattr':
                return self.file() | {'name': pick(XATTRS + [ACCESS_ACL, DEFAULT_ACL] * 3)}
        return {}

    def path_of(self, slot):
        return os.path.relpath(os.readlink('/proc/self/fd/%d' % self.process.fds[slot]), os.path.realpath(self.process.top))

    def arguments_through(self, do, slot):
        return {key: value for key, value in self.arguments(do).items() if key not in ('at', 'path', 'follow')} | {'fd': slot}

    def plan_after_store(self, slot):
        """Another call on the file while its pages are dirty, and perhaps a look from the other mount."""
        do = self.choice(AFTER_STORE)
        arguments = {'path': self.path_of(slot), 'to': self.existing(stat.S_ISREG)} if do == 'rename' else self.arguments_through(do, slot)
        if do == 'write':
            arguments['offset'] = self.choice(OFFSETS)
        self.planned = [{'do': do, 'mount': self.mount, 'user': 'root'} | arguments]
        self.planned += [{'do': 'tree', 'mount': self.mount ^ 1, 'user': 'root'}] * self.chance(.4)

    def plan_handover(self, slot):
        """The other mount gives an open file to another owner or group, and then a user changes it through the descriptor."""
        do, owner = self.choice(AFTER_CHOWN), {'uid': self.choice([-1, OWNER, OTHER]), 'gid': self.choice([OWNER, OTHER, TEAM])}
        self.planned = [{'do': 'chown', 'mount': self.mount ^ 1, 'user': 'root', 'path': self.path_of(slot)} | owner,
                        {'do': do, 'mount': self.mount, 'user': self.choice(['owner', 'other'])} | self.arguments_through(do, slot)]

    def step(self, processes):
        if self.planned:
            return self.planned.pop(0)
        self.mount ^= self.chance(self.switch_rate)
        self.process = processes[self.mount]
        do = self.choices(list(WEIGHTS), WEIGHTS.values())[0]
        arguments = self.arguments(do)
        if arguments.get('fd', 0) is None:
            do, arguments = 'open', self.arguments('open')
        if do == 'store' and self.chance(.8):
            self.plan_after_store(arguments['fd'])
        elif self.process.fds and self.chance(.04):
            self.plan_handover(self.slot())
        if do == 'write' and arguments['offset'] is None and fcntl.fcntl(self.process.fds[arguments['fd']], fcntl.F_GETFL) & os.O_APPEND:
            do = 'locked_append'
        return {'do': do, 'mount': self.mount, 'user': self.choice([*USERS, 'root', 'owner'])} | arguments
