#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Makes a level-N.tar.xz, which test-previous.py opens: a small cluster with keys, snapshots, trash, quotas and clones, as the
programs of a release leave it when they are killed. From level 20 on, it also has S3 objects and a mirror with its destination.
The keys in it protect nothing else.

    TERCET_BUILD=BUILD-OF-THE-RELEASE make-level.py FILE.tar.xz
"""
import glob, json, os, shutil, subprocess, sys, time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', 'integration'))
from cluster import BUILD, Cluster, write  # noqa: E402
from released import observe, use_features  # noqa: E402
from released_services import start_bucket, start_mirror  # noqa: E402


def main(target: str) -> None:
    with Cluster(metas=1, cluster_conf='pg_count=64\n') as c:
        m = c.start().mount()
        use_features(c, BUILD, m.path + '/checkpointed')
        c.tercet('meta', 'checkpoint')
        use_features(c, BUILD, m.path + '/logged')  # this is in the log alone
        services = {}
        if c.status_of('meta-1')['level'] >= 20:
            services = {'bucket': start_bucket(c, BUILD, 'bucket'), 'directory': c.dir}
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
