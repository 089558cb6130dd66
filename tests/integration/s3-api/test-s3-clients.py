#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests the S3 API with the real clients that are found on the PATH.

    test-s3-clients.py transfers [CLIENT...]   each uploads a tree and downloads it again, over HTTP and HTTPS; rclone also moves a bucket
    test-s3-clients.py faults                  restic and rclone work while a storage node, the leader and the gateway are killed

Versions of one client send different things, so also run it with current versions in front of the PATH, and with mc and s5cmd.
"""
import gzip, os, random, shutil, subprocess, sys, threading, time
from concurrent.futures import ThreadPoolExecutor

import suite
from cluster import Cluster, need_fuse, same_tree, sh, skip, wait_until
from s3 import Client, S3Gateway, make_key

suite.declare('heavy ram', runs={'faults': '', 'transfers': ''})

MIB = 1 << 20
PACKAGES = {'aws': 'awscli', 'rclone': 'rclone', 'restic': 'restic', 's3cmd': 's3cmd'}
FILES = {'empty': 0, 'one': 1, 'a b/c+d%20&<é.txt': 1000, 'a b/deep/er/medium': 5 * MIB + 1, 'large': 17 * MIB}


class Clients:
    """Runs clients with an environment that names only this gateway, so they look for no other endpoint or credentials."""

    def __init__(self, cluster, gateway, key):
        self.url, self.key, self.ca = gateway.endpoint, key, os.path.join(cluster.dir, 'tls.pem')
        self.tls, self.host = gateway.tls, gateway.endpoint.split('//')[1]
        self.env = {
            'PATH': os.environ['PATH'], 'HOME': os.path.join(cluster.dir, 'home'), 'LC_ALL': 'C.UTF-8',
            'AWS_ACCESS_KEY_ID': key.id, 'AWS_SECRET_ACCESS_KEY': key.secret, 'AWS_DEFAULT_REGION': 'us-east-1', 'AWS_REGION': 'us-east-1',
            'AWS_EC2_METADATA_DISABLED': 'true', 'RESTIC_PASSWORD': 'test', 'MC_UPDATE': 'off',
            'MC_HOST_t': self.url.replace('//', '//%s:%s@' % key),
            'RCLONE_CONFIG': '/dev/null', 'RCLONE_CONFIG_T_TYPE': 's3', 'RCLONE_CONFIG_T_PROVIDER': 'Other',
            'RCLONE_CONFIG_T_ENDPOINT': self.url, 'RCLONE_CONFIG_T_ENV_AUTH': 'false',
            'RCLONE_CONFIG_T_ACCESS_KEY_ID': key.id, 'RCLONE_CONFIG_T_SECRET_ACCESS_KEY': key.secret,
        } | ({'SSL_CERT_FILE': self.ca} if self.tls else {})
        os.makedirs(self.env['HOME'], exist_ok=True)

    def run(self, *args):
        p = subprocess.run(args, env=self.env, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                           timeout=500)
        assert p.returncode == 0, (args, p.stdout[-3000:])
        return p.stdout

    def aws(self, *args):
        return self.run('aws', '--endpoint-url', self.url, *['--ca-bundle', self.ca] * self.tls, 's3', *args)

    def rclone(self, *args):
        return self.run('rclone', '--s3-upload-cutoff=6M', *args)

    def restic(self, bucket, *args):
        return self.run('restic', '--no-cache', '-r', 's3:%s/%s' % (self.url, bucket), *args)

    def s3cmd(self, *args):
        return self.run('s3cmd', '--config=/dev/null', '--host=' + self.host, '--host-bucket=' + self.host, '--region=us-east-1',
                        '--access_key=' + self.key.id, '--secret_key=' + self.key.secret,
                        *(['--ssl', '--ca-certs=' + self.ca] if self.tls else ['--no-ssl']), *args)


def fill(top, files, seed=1):
    rng = random.Random(seed)
    for name, size in files.items():
        os.makedirs(os.path.dirname(os.path.join(top, name)), exist_ok=True)
        with open(os.path.join(top, name), 'wb') as f:
            f.write(rng.randbytes(size))


def with_aws(c, bucket, source, back):
    c.aws('sync', source, 's3://' + bucket)
    assert c.aws('sync', source, 's3://' + bucket) == '', 'a second sync must send nothing'
    c.aws('sync', 's3://' + bucket, back)


def with_rclone(c, bucket, source, back):
    c.rclone('sync', source, 't:' + bucket)
    assert 'could not be checked' not in c.rclone('check', source, 't:' + bucket)
    c.rclone('copy', 't:' + bucket, 't:%s-copy' % bucket)
    c.rclone('copy', 't:%s-copy' % bucket, back)
    c.rclone('purge', 't:%s-copy' % bucket)


def with_s3cmd(c, bucket, source, back):
    c.s3cmd('sync', source + '/', 's3://%s/' % bucket)
    assert 'WARNING' not in c.s3cmd('sync', 's3://%s/' % bucket, back + '/')
    assert 'FULL_CONTROL' in c.s3cmd('info', 's3://%s/one' % bucket)


def with_restic(c, bucket, source, back):
    c.restic(bucket, 'init')
    c.restic(bucket, 'backup', source)
    c.restic(bucket, 'restore', 'latest', '--target', back + '.restic')
    os.rename(back + '.restic' + source, back)


def with_mc(c, bucket, source, back):
    c.run('mc', 'mirror', source, 't/' + bucket)
    c.run('mc', 'mirror', 't/' + bucket, back)


def with_s5cmd(c, bucket, source, back):
    c.run('s5cmd', '--endpoint-url', c.url, 'cp', '--part-size', '5', source + '/', 's3://%s/' % bucket)
    c.run('s5cmd', '--endpoint-url', c.url, 'cp', 's3://%s/*' % bucket, back + '/')


def transfers(c, key, names):
    sh('cd %s && openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout tls.key -out tls.pem -subj /CN=test '
       '-addext subjectAltName=IP:127.0.0.1 -days 2 2>&1' % c.dir)
    source, mount = os.path.join(c.dir, 'source'), c.mount().path
    fill(source, FILES)
    for name in FILES:  # Listings have whole seconds, so a file that is uploaded in the second of its creation looks newer than its object.
        os.utime(os.path.join(source, name), (time.time() - 60,) * 2)
    for options in ([], ['--tls-cert=%s/tls.pem' % c.dir, '--tls-key=%s/tls.key' % c.dir]):
        gateway = S3Gateway(c, *options).start_serving(key)
        for name in names:
            bucket = '%s-%s' % (name, 'https' if options else 'http')
            print(bucket, flush=True)
            back = os.path.join(c.dir, bucket)
            os.mkdir(back)
            Client(gateway, key).request('PUT', '/' + bucket).expect()
            globals()['with_' + name](Clients(c, gateway, key), bucket, source, back)
            same_tree(source, back)
            if name != 'restic':
                same_tree(source, os.path.join(mount, 's3', bucket))
            shutil.rmtree(back)


def moves_a_bucket(c, key, old_key):
    """Runs the manual's commands for moving a bucket here from another S3 server, which a second gateway with its own directory plays."""
    new, old = (Client(S3Gateway(c).start_serving(k), k) for k in (key, old_key))
    clients = Clients(c, new.gateway, key)
    clients.env.update({name.replace('_T_', '_OLD_'): value for name, value in Clients(c, old.gateway, old_key).env.items()
                        if name.startswith('RCLONE_CONFIG_T_')})
    headers = {'content-type': 'text/x-test', 'cache-control': 'no-store', 'content-disposition': 'attachment', 'content-language': 'de',
               'content-encoding': 'gzip', 'x-amz-meta-color': 'blue'}
    objects = {name: gzip.compress(random.Random(size).randbytes(size), 0) for name, size in FILES.items() if size < 17 * MIB}
    objects['in parts'] = gzip.compress(bytes(7 * MIB), 0)
    old.request('PUT', '/moved').expect()
    for name, data in {**objects, 'deleted': objects['one']}.items():
        old.put('/moved/' + name, data, **headers)
    clients.rclone('sync', '--metadata', 'old:moved', 't:moved')

    objects['one'] = objects['empty']  # The application is still running, so a second run follows once it has been stopped.
    old.put('/moved/one', objects['one'], **headers)
    old.delete('/moved/deleted')
    clients.rclone('sync', '--metadata', 'old:moved', 't:moved')
    assert '%d matching files' % len(objects) in clients.rclone('check', '--download', 'old:moved', 't:moved')
    assert new.keys('moved') == sorted(objects)
    for name, data in objects.items():
        response = new.request('GET', '/moved/' + name).expect()
        assert response.body == data and {header: response.headers[header] for header in headers} == headers, name


def faults(c, key):
    gateway = S3Gateway(c).start_serving(key)
    clients, finished = Clients(c, gateway, key), threading.Event()
    clients.restic('restic', 'init')

    def keep_copying(name, copy):
        """Every round has new data, and every command must succeed."""
        source, rounds = os.path.join(c.dir, name), 0
        while not finished.is_set():
            rounds += 1
            fill(source, {'large': 11 * MIB} | {'d%d/f%d' % (i % 3, i + rounds): 50000 for i in range(10)}, rounds)
            copy(source)
        return source

    def wait_for_upload():
        before = gateway.metric('received_bytes_total')
        wait_until('an upload', lambda: any(w.done() for w in workers) or gateway.metric('received_bytes_total') > before + MIB, 300, 0.3)

    with ThreadPoolExecutor(2) as pool:
        workers = [pool.submit(keep_copying, 'restic', lambda source: clients.restic('restic', 'backup', '--limit-upload=2048', source)),
                   pool.submit(keep_copying, 'rclone', lambda source: clients.rclone('sync', '--bwlimit=2M', source, 't:rclone'))]
        try:
            for victim in ('storage-2', c.leader(), gateway.name):  # the servers stay down
                wait_for_upload()
                print('killing', victim, flush=True)
                c.daemons[victim].kill()
                if victim == gateway.name:
                    gateway.start_serving(key)
            wait_for_upload()
        finally:
            finished.set()
        backed_up, synced = (w.result() for w in workers)
    clients.rclone('check', '--download', synced, 't:rclone')
    clients.restic('restic', 'unlock', '--remove-all')  # restic can leave a lock behind when the request that deletes it fails
    clients.restic('restic', 'forget', '--keep-last=1', '--prune')
    clients.restic('restic', 'check', '--read-data')
    clients.restic('restic', 'restore', 'latest', '--target', c.dir + '/restored')
    same_tree(backed_up, c.dir + '/restored' + backed_up)


def main():
    case, names = sys.argv[1], sys.argv[2:] or list(PACKAGES)
    need_fuse()
    for name in names:
        if not shutil.which(name):
            skip('%s is not installed' % PACKAGES.get(name, name))
    with Cluster(3 if case == 'faults' else 1, 3, cluster_conf='pg_count=64') as c:
        key = make_key(c.start(), 'client', '--role=write', '--directory=/s3')
        if case == 'faults':
            faults(c, key)
        else:
            old_key = make_key(c, 'old', '--role=write', '--directory=/old')
            transfers(c, key, names)
            if 'rclone' in names:
                moves_a_bucket(c, key, old_key)


if __name__ == '__main__':
    main()
