# SPDX-License-Identifier: Apache-2.0
"""The races of races.py. Each is an initial tree and a list of steps for each of the two mounts.

A call that has passed its permission check still completes after a chmod, locally too. A change of permissions is therefore always the
last step of its list, where nothing can observe that.
"""
from calls import ACCESS_ACL, DEFAULT_ACL, OTHER, OWNER, TEAM
from system import RENAME_EXCHANGE, RENAME_NOREPLACE

SHARED, STICKY = ('/', 0o777, 0, 0), ('/', 0o1777, 0, 0)
ACL = 'u::7,u:%d:7,g::5,m::7,o::7' % OTHER
FSTAT, READ = {'do': 'stat', 'fd': 0}, {'do': 'read', 'fd': 0, 'size': 50, 'offset': 0}


def step(do, path, **arguments):
    return {'do': do, 'path': path} | arguments


def opening(path, flags, mode=0o666):
    return step('open', path, flags=flags, mode=mode, keep=0)


def write(text):
    return {'do': 'write', 'fd': 0, 'text': text}


def rename(path, to, flags=0):
    return step('rename', path, to=to, flags=flags)


def by(user, *steps):
    return [{'user': user} | step for step in steps]


def both(*steps):
    return by('owner', *steps), by('other', *steps)


def entry(name, mode=0o777, owner=OWNER):
    return name, mode, owner, owner


SECRET = entry('secret', 0o600)
CASES = {
    'create-private': ([SHARED], *both(opening('a', 'RDWR|CREAT', 0o600), FSTAT)),
    'create-exclusive': ([SHARED], *both(opening('a', 'RDWR|CREAT|EXCL'), FSTAT)),
    'create-delete': ([SHARED], *both(*[step('open', 'a', flags='RDONLY|CREAT'), step('unlink', 'a')] * 4)),
    'create-rename': ([SHARED, SECRET], by('owner', rename('secret', 'a')), by('other', opening('a', 'RDWR|CREAT|TRUNC'), READ)),
    'create-symlink': ([SHARED, SECRET], by('owner', step('symlink', 'a', target='secret')), by('other', opening('a', 'RDWR|CREAT'))),
    'create-mkdir': ([SHARED], by('owner', step('mkdir', 'a')), by('other', opening('a', 'RDWR|CREAT'))),
    'create-rmdir': ([SHARED, entry('d/')], by('owner', step('rmdir', 'd')), by('other', opening('d/a', 'RDWR|CREAT'), FSTAT)),
    'create-default-acl': ([SHARED], by('root', step('setacl', '.', name=DEFAULT_ACL, acl=ACL)), by('other', step('mkdir', 'a'))),
    'open-replace': ([SHARED, SECRET, entry('a')], by('owner', rename('secret', 'a')), by('other', opening('a', 'RDWR|TRUNC'), READ)),
    'append': ([SHARED, entry('a')], *(by(user, opening('a', 'RDWR|APPEND'), write(user), write(user)) for user in ('owner', 'other'))),
    'sticky-unlink': ([STICKY, SECRET, entry('a', owner=OTHER)], by('root', rename('secret', 'a')), by('other', step('unlink', 'a'))),
    'sticky-rmdir': ([STICKY, entry('d/'), entry('e/', owner=OTHER)], by('root', rename('d', 'e')), by('other', step('rmdir', 'e'))),
    'sticky-source': ([STICKY, SECRET, entry('a', owner=OTHER)], by('root', rename('secret', 'a')), by('other', rename('a', 'b'))),
    'sticky-target': ([STICKY, SECRET, entry('a', owner=OTHER)], by('owner', rename('secret', 'b')), by('other', rename('a', 'b'))),
    'rename-same': ([SHARED, entry('a')], *both(rename('a', 'b'))),
    'rename-loop': ([SHARED, entry('d/'), entry('e/')], by('owner', rename('d', 'e/d')), by('other', rename('e', 'd/e'))),
    'exchange': ([SHARED, entry('a'), entry('b')], *both(rename('a', 'b', RENAME_EXCHANGE))),
    'link-unlink': ([SHARED, entry('a')], by('owner', step('link', 'a', to='b')), by('other', step('unlink', 'a'))),
    'xattr-create': ([SHARED, entry('a')], *both(step('setxattr', 'a', name='user.a', value='x', flags=1))),
    'chmod-chown': ([SHARED, entry('a')], by('owner', step('chmod', 'a', mode=0o4755)), by('root', step('chown', 'a', uid=0, gid=0))),
}


def random_steps(chooser, names):
    pick = chooser.choice
    user, steps = pick(['root', 'owner', 'owner', 'other']), []
    for _ in range(pick([1, 1, 2])):
        path, to = chooser.sample(names, 2)
        flags = pick(['RDWR', 'RDWR|CREAT', 'RDWR|CREAT|EXCL', 'RDWR|CREAT|TRUNC', 'RDWR|CREAT|APPEND'])
        use = [opening(path, flags, pick([0o600, 0o666])), pick([READ, write(user)])]
        steps += pick([use] * 4 + [[single] for single in (
            rename(path, to), rename(path, to), rename(path, to, RENAME_NOREPLACE), rename(path, to, RENAME_EXCHANGE),
            step('link', path, to=to), step('unlink', path), step('unlink', path), step('mkdir', path), step('rmdir', path),
            step('truncate', path, length=20), step('setxattr', path, name='user.a', value=user))])
    if chooser.random() < .2:
        steps.append(pick([step('chmod', path, mode=0o755), step('chown', path, uid=-1, gid=TEAM),
                           step('setacl', path, name=ACCESS_ACL, acl=ACL)]))
    return by(user, *steps)


def random_case(chooser):
    pick = chooser.choice
    names = pick([['a', 'b'], ['a', 'b'], ['a', 'd/a'], ['a', 'd', 'd/a']])
    entries = [pick([SHARED, SHARED, STICKY])] + ([entry('d/', pick([0o777, 0o1777, 0o2777]))] if 'd/a' in names else [])
    entries += [entry(name + pick(['', '', '/']), pick([0o711, 0o777]), pick([OWNER, OTHER]))
                for name in names if name != 'd' and chooser.random() < .7]
    return entries, random_steps(chooser, names), random_steps(chooser, names)
