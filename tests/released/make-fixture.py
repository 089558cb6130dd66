#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Creates the fixture that test-released.py opens with today's programs. It contains the data directories of a small cluster as the daemons
of a release leave them when they are killed, a metadata dump, and a description of the files.

    TERCET_BUILD=BUILD-OF-THE-RELEASED-COMMIT make-fixture.py FILE.tar.xz
"""
import json, os, subprocess, sys, time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', 'integration'))
from cluster import Cluster, Writer  # noqa: E402
from released import describe, make_files  # noqa: E402


def main(target: str) -> None:
    target = os.path.abspath(target)
    with Cluster(metas=1, storages=3, keys=False) as c:
        c.start()
        m = c.mount()
        make_files(m.path)
        c.tercet('meta', 'checkpoint')
        m.umount()
        c.tercet('meta', 'dump', os.path.join(c.dir, 'data', 'dump'))
        m = c.mount()
        os.remove(os.path.join(m.path, 'removed'))  # behind the checkpoint: in the log alone
        w = Writer(m.path, 0.01)
        w.start()
        w.goes_on(20)
        w.end()
        os.sync()
        time.sleep(2)
        files = describe(m.path)
        c.kill_all()
        with open(os.path.join(c.dir, 'data', 'files.json'), 'w') as f:
            json.dump(files, f, indent=0, sort_keys=True)
        subprocess.run(['tar', '--sparse', '--sort=name', '--owner=0', '--group=0', '-C', os.path.join(c.dir, 'data'), '-cJf',
                        target, '.'], check=True, env={**os.environ, 'XZ_OPT': '-9e'})


main(sys.argv[1])
