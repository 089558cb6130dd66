#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests that the files which people edit are understood, refused or warned about, but never silently misread.

It needs no cluster.
"""
import ctypes
import json
import os
import subprocess
import sys
import tempfile

import suite
from cluster import Daemon, free_ports, program, wait_until

suite.declare()

BOM = b'\xef\xbb\xbf'
MOUNT_HELPER = os.path.join(os.path.dirname(os.path.abspath(__file__)), '../../../tools/mount.tercet')
SECRET = 'wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLE=='
UTF16 = ('utf-16', 'utf-16-le', 'utf-16-be')


def run(name, *args, stdin=b'', **variables):
    """Returns the exit status, and everything that was printed."""
    done = subprocess.run([program(name), *args], input=stdin, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=60,
                          env={**os.environ, **variables}, check=False)
    return done.returncode, done.stdout.decode(errors='replace')


def write(path, content):
    with open(path, 'wb') as f:
        f.write(content if isinstance(content, bytes) else content.encode())
    return path


def read(path):
    with open(path, 'rb') as f:
        return f.read()


def saved_on_windows(text):
    return BOM + text.replace('\n', '\r\n').encode() + b'\r\n\r\n'


def configuration(top, more=''):
    """Each daemon's directory depends on a variable of its own. Returns the option that names the file."""
    sections = ('[%s]\nendpoint = 127.0.0.1:%d\ndata = %s/${TC_%s}\n' % (name, port, top, variable)
                for name, variable, port in zip(('meta.1', 'storage.1', 'storage.2'), ('META', 'ONE', 'TWO'), free_ports(3)))
    return '--config=' + write(top + '/tercet.conf', '[cluster]\nkey = none\n' + ''.join(sections) + more)


def start_node(top, config, directory, *variables):
    node = Daemon('storage-1', ['env', *variables, program('tercet-storage'), config, '--id=1'], top + '/log')
    node.start()
    try:
        wait_until('the node has its directory', lambda: os.path.exists(directory + '/lock'))
    finally:
        node.kill()


@suite.case
def variables(top):
    """An unset variable stops only the programs that need the value, and those create nothing."""
    config = configuration(top, '[gateway]\nusers = %s/${TC_USERS}\n' % top)
    for variable, command in (('META', ['tercet-meta', '--id=1']), ('ONE', ['tercet-storage', '--id=1']), ('USERS', ['tercet-gateway']),
                              ('USERS', ['tercet-gateway', '--check-config']), ('USERS', ['tercet', 'gateway', 'token', 'anna']),
                              ('ONE', ['tercet-storage', '--id=1', '--check-config']), ('META', ['tercet', 'status', '--check-config']),
                              ('META', ['tercet', 'leave', '--dry-run', '--no-systemd']),
                              ('META', ['tercet', 'meta', 'recover', '--id=1'])):
        status, said = run(*command, config)
        assert status != 0 and 'variable TC_%s is not set' % variable in said, (command, status, said)
    assert os.listdir(top) == ['tercet.conf']
    status, said = run('tercet-storage', config, '--check-config')
    assert status == 0 and 'variable TC_TWO is not set' in said, said
    start_node(top, config, top + '/disk', 'TC_ONE=disk')


@suite.case
def literal_directory(top):
    """Release 0.3.0 created a directory with the name of the variable. Its data is still found."""
    config = configuration(top)
    os.mkdir(top + '/${TC_ONE}')
    start_node(top, config, top + '/${TC_ONE}', 'TC_ONE=disk')
    assert not os.path.exists(top + '/disk') and b'using the existing' in read(top + '/log')


@suite.case
def link_without_configuration(top):
    """With --users, the configuration supplies only the address, so neither it nor the cluster's key is required."""
    users = '--users=' + top + '/users'
    assert run('tercet', 'gateway', 'token', 'anna', users)[0] == 0
    for config in top + '/missing.conf', write(top + '/invalid.conf', '[unknown]\nkey = 1\n'):
        status, said = run('tercet', 'gateway', 'link', 'anna', users, '--config=' + config)
        assert status == 0 and 'http://127.0.0.1:7480/login?key=' in said and 'default address' in said and config in said, said
        assert json.loads(run('tercet', 'gateway', 'link', 'anna', users, '--config=' + config, '--json')[1])['url']
        assert run('tercet', 'gateway', 'link', 'anna', '--config=' + config)[0] == 1
    config = configuration(top, '[gateway]\nlisten = 127.0.0.1:81\n')
    write(top + '/tercet.conf', read(top + '/tercet.conf').replace(b'key = none', b'key = %s/missing.key' % top.encode()))
    status, said = run('tercet', 'gateway', 'link', 'anna', users, config)
    assert status == 0 and said.startswith('http://127.0.0.1:81/login?key='), said


def import_secret(top, content):
    """Returns the exit status, the messages and the stored secret."""
    users = write(top + '/users', b'')
    status, said = run('tercet', 'gateway', 's3key', 'app', '--users=' + users, '--secret-file=' + write(top + '/secret', content))
    assert SECRET not in said, said
    return status, said, read(users).decode().partition('$s3$')[2].partition(':')[0]


@suite.case
def secrets(top):
    for form in ('%s', '%s\n', '\n%s\n \n', 'AWS_SECRET_ACCESS_KEY=%s\n', 'AWS_ACCESS_KEY_ID=app\nAWS_SECRET_ACCESS_KEY=%s\n',
                 'export AWS_SECRET_ACCESS_KEY="%s"  # new\n', '[default]\naws_access_key_id = app\naws_secret_access_key = %s\n'):
        for content in form % SECRET, saved_on_windows(form % SECRET):
            status, said, stored = import_secret(top, content)
            assert (status, stored) == (0, SECRET) and 'warning' not in said, (content, said, stored)
    for content, why in (*((SECRET.encode(encoding), 'UTF-16') for encoding in UTF16), ('AWS_ACCESS_KEY_ID=application\n', 'key ID'),
                         ('aws_secret_access_key=%s\naws_secret_access_key=other\n' % SECRET, 'more than one'),
                         ('AWS_SECRET_ACCESS_KEY=${THE_SECRET}\n', 'variable')):
        status, said, stored = import_secret(top, content)
        assert status != 0 and why in said and not stored, (content, said)
    for form in '"%s"', 'MINIO_ROOT_PASSWORD=%s', '{"secret": "%s"}', '${%s}', '%s ', '%s # new':
        status, said, _ = import_secret(top, form % SECRET)
        assert status == 0 and 'warning' in said, (form, said)


@suite.case
def passwords(top):
    crypt = ctypes.CDLL('libcrypt.so.1').crypt
    crypt.restype = ctypes.c_char_p
    users = top + '/users'
    for content in b'a long password', b'a long password\r\n', saved_on_windows('a long password\n'):
        status, said = run('tercet', 'gateway', 'user', 'anna', '--users=' + users, stdin=content)
        stored = read(users).split(b':')[1]
        assert status == 0 and crypt(b'a long password', stored) == stored, (content, said)
        assert 'warning' not in said, said
    for password, why in (('a long password ', 'space'), ('a long password\u00a0', 'space'), ('"a long password"', 'quotation mark'),
                          ('# for anna', 'comment')):
        status, said = run('tercet', 'gateway', 'user', 'anna', '--users=' + users, stdin=password.encode() + b'\n')
        stored = read(users).split(b':')[1]
        assert status == 0 and crypt(password.encode(), stored) == stored and why in said and password not in said, (password, said)
    with open(write(top + '/password', '\nanother password\n'), encoding='ascii') as f:
        done = subprocess.run([program('tercet'), 'gateway', 'user', 'anna', '--users=' + users], stdin=f, capture_output=True, check=True)
        assert b'only the first' in done.stderr, done
    before = read(users)
    for encoding in UTF16:
        status, said = run('tercet', 'gateway', 'user', 'anna', '--users=' + users, stdin='a long password\n'.encode(encoding))
        assert status != 0 and 'UTF-16' in said and read(users) == before, (encoding, said)


@suite.case
def users_file(top):
    users = '--users=' + top + '/users'
    assert run('tercet', 'gateway', 'token', 'anna', '--directory=/home/anna', users)[0] == 0
    text = read(top + '/users').decode()
    write(top + '/users', saved_on_windows(text))
    assert json.loads(run('tercet', 'gateway', 'list', '--json', users)[1])[0]['directory'] == '/home/anna'
    for directory in '/home/${USER}', '/home/$USER':
        write(top + '/users', text.replace('/home/anna', directory))
        assert 'warning: variables are not expanded' in run('tercet', 'gateway', 'list', users)[1]
    for encoding in UTF16:
        write(top + '/users', text.encode(encoding))
        for command in ['list'], ['token', 'bea']:
            status, said = run('tercet', 'gateway', *command, users)
            assert status != 0 and 'UTF-16' in said and read(top + '/users') == text.encode(encoding), (encoding, command, said)


@suite.case
def users_lines(top):
    users = '--users=' + top + '/users'
    assert run('tercet', 'gateway', 'token', 'anna', users)[0] == 0
    token = read(top + '/users').decode().split(':')[1]

    def parse(line):
        write(top + '/users', '; comment: a\n\u00a0\n' + line.replace('HASH', token) + '\n')
        done = subprocess.run([program('tercet'), 'gateway', 'list', '--json', users], capture_output=True, text=True, check=True)
        (user,) = json.loads(done.stdout)
        return user['name'], user['role'], user['directory'], 'warning' in done.stderr

    for line in ('anna:"HASH":\'Write\':"/a #b" # new', 'anna:\u00a0HASH\u00a0: write\u00a0:7:"7":\u00a0\u201c/a #b\u201d ; new'):
        assert parse(line) == ('anna', 'write', '/a #b', False), line
    assert parse('anna:HASH:write ; new') == ('anna', 'write', '/', False)
    # What earlier releases accepted keeps its meaning.
    for name, directory in (';anna', '/a'), ('"anna"', '/a'), ('anna\u00a0', '/a'), ('anna', '/a ;b'), ('anna', '/a\u00a0'):
        assert parse('%s:HASH:write:%s' % (name, directory)) == (name, 'write', directory, True), (name, directory)
    assert parse('anna:$s3$0123456789 ;abcdef:write') == ('anna', 'write', '/', True)


@suite.case
def key_files(top):
    key = 'A' * 43
    plain = 'tercet-server 1 %s\n' % key
    for form in ('; note\n\u00a0Tercet-Server\t1\u00a0 %s\u00a0', 'tercet-server 1 %s # since May', '"tercet-server 1 %s" ; ' + 'x' * 300):
        said = run('tercet', 'key', 'install', '--key=' + write(top + '/key', form % key), stdin=plain.encode())[1]
        assert 'already holds this key' in said, (form, said)
    said = run('tercet', 'key', 'install', '--key=' + top + '/new', stdin=plain[:-1].encode() + b' May')[1]
    assert 'unexpected text after the key' in said, said


@suite.case
def no_break_spaces(top):
    config = '--config=' + write(top + '/tercet.conf', """\u00a0# copied from a web page
[_cluster_]_# ours
__name_=_office_# not part of it
_
[meta.1]
endpoint = m:1
data = /a
[storage.1]
endpoint = m:2
data = /b
""".replace('_', '\u00a0'))
    status, said = run('tercet', 'status', '--check-config', config)
    assert status == 0 and 'cluster office,' in said, said


@suite.case
def mirror_definitions(top):
    config = configuration(top)
    os.mkdir(top + '/mirrors')

    def attempt(content):
        write(top + '/mirrors/m.json', content)
        return run('tercet', 'mirror', 'run', 'm', config)

    text = json.dumps({'source': top + '/source', 'destination': top + '/copy', 'interval_s': 0, 'keep_s': 0}, indent=2)
    plain = attempt(text)
    assert top + '/source' in plain[1] and attempt(saved_on_windows(text)) == plain, plain
    assert all('UTF-16' in attempt(text.encode(encoding))[1] for encoding in UTF16)
    assert 'variables are not expanded' in attempt(text.replace('/copy', '/${HOST}'))[1]


@suite.case
def mount_options(top):
    """The last option is invalid, so that nothing is mounted."""
    def parse(option):
        status, said = run('tercet-fuse', configuration(top), '-o', option + ',unknown', top)
        assert status == 2, (option, said)
        return said

    for option in 'zone=${ZONE}', 'zone=$ZONE', 'zone="rack1"', 'snapdir=${NAME}', 'key=~/key', 'key=${HOME}/key':
        assert 'warning: ' + option in parse(option), option
    for option in 'zone=rack1', 'wait=5min', 'context="system_u:object_r:tmp_t:s0:c1,c2"':
        assert 'warning' not in parse(option), option
    assert 'warning: interpreting wait=5m as 5 minutes' in parse('wait=5m')
    for log, warned in (top + '/${HOST}.log', True), (top + '/mount.log', False):
        done = subprocess.run([MOUNT_HELPER, '127.0.0.1:/', top, '-f', '-o', 'log=' + log], capture_output=True, timeout=60, check=False)
        assert (b'warning: log=' in done.stderr) == warned, done


def main():
    os.umask(0o077)
    for step in suite.chosen(variables, literal_directory, link_without_configuration, secrets, passwords, users_file, users_lines,
                             key_files, no_break_spaces, mirror_definitions, mount_options):
        with tempfile.TemporaryDirectory(prefix='tercet-test-') as top:
            step(top)
        print(step.__name__ + ': ok', flush=True)
    return 0


if __name__ == '__main__':
    sys.exit(main())
