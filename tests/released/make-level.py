#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Makes a level-N.tar.xz, which test-previous.py opens: a small cluster with keys, snapshots, trash, quotas and clones, as the
programs of a release leave it when they are killed. It also has S3 objects, bucket settings, a mirror with its destination, a CSI volume,
a fast device, a changed replication factor, erasure-coded and compressed files, a versioned bucket, locks and a volume that has an owner.
The older files were made by earlier versions of this script. The keys protect nothing else.

    TERCET_BUILD=BUILD-OF-THE-RELEASE make-level.py FILE.tar.xz
"""
import glob, json, os, shutil, subprocess, sys, time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', 'integration'))
from cluster import BUILD, Cluster, isolate_mounts, write  # noqa: E402
from released import ONE_REPLICA, add_fast_device, grow_to_three_replicas, observe, use_features  # noqa: E402
from released_classes import add_class, start_coded  # noqa: E402
from released_locks import start_locks, start_versions  # noqa: E402
from released_services import start_bucket, start_mirror, start_settings  # noqa: E402

isolate_mounts()  # Importing gRPC may start threads.
from released_volumes import start_owned, start_volume  # noqa: E402


def main(target: str) -> None:
    with Cluster(metas=1, cluster_conf=ONE_REPLICA + 'pg_count=64\n') as c:
        add_fast_device(c)
        m = c.start().mount()
        use_features(c, BUILD, m.path + '/checkpointed')
        locks = {'checkpointed-locks': start_locks(c, BUILD, m.path + '/checkpointed-locks')}
        c.tercet('meta', 'checkpoint')
        grow_to_three_replicas(c, BUILD)
        add_class(c, BUILD)
        start_coded(c, BUILD, m.path + '/coded')
        locks['logged-locks'] = start_locks(c, BUILD, m.path + '/logged-locks')
        use_features(c, BUILD, m.path + '/logged')  # this is in the log alone
        services = {'bucket': start_bucket(c, BUILD, 'bucket'), 'settings': start_settings(c, BUILD, m.path, 'settings'),
                    'volume': start_volume(c, BUILD, m.path, 'stored'), 'directory': c.dir, 'locks': locks,
                    'versions': start_versions(c, BUILD, 'versions'), 'owned': start_owned(c, BUILD, c.mount('owner').path)}
        start_mirror(c, BUILD, m.path)
        for name in 's3.users', 'mirrors':
            shutil.move(os.path.join(c.dir, name), c.data(''))
        m.umount()
        m.mount()
        seen = {name: observe(c, BUILD, m.path + '/' + name) for name in ('checkpointed', 'logged')}
        c.tercet('meta', 'dump', c.data('dump'))
        c.kill_all()
        write(c.data('expected.json'), json.dumps({'time': int(time.time()), 'seen': seen, **services}, sort_keys=True))
        for key in glob.glob(c.dir + '/*key'):
            shutil.copy(key, c.data(''))
        subprocess.run(['tar', '--sparse', '--sort=name', '--numeric-owner', '--xattrs', '--exclude=ballast', '--exclude=LOG*',
                        '-C', c.data(''), '-cJf', os.path.abspath(target), '.'], check=True, env={**os.environ, 'XZ_OPT': '-9e'})


main(sys.argv[1])
