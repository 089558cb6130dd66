# SPDX-License-Identifier: Apache-2.0
"""Makes the Debian packages from the build under test, without compiling it again."""
import fcntl, glob, json, os, re, shutil, subprocess

from cluster import BUILD, read, write

SOURCE = os.path.abspath(os.path.join(os.path.dirname(__file__), '..', '..'))


def run(*args, **kw):
    p = subprocess.run(args, capture_output=True, text=True, timeout=300, **kw)
    assert p.returncode == 0, '%s: %s' % (' '.join(args), p.stdout[-2000:] + p.stderr[-2000:])
    return p.stdout


def make_packages(work):
    """Puts the packages into @work. Several tests need them, so they are made again only if their contents have changed."""
    tree = work + '/tercet'
    os.mkdir(tree)
    for name in ('debian', 'docs', 'README.md'):
        run('cp', '-a', os.path.join(SOURCE, name), tree)
    run('meson', 'install', '-C', BUILD, '--no-rebuild', '--destdir', work + '/installed')
    options = json.loads(run('meson', 'introspect', BUILD, '--buildoptions'))
    prefix = next(o['value'] for o in options if o['name'] == 'prefix')
    os.mkdir(tree + '/ready')
    shutil.move(work + '/installed' + prefix, tree + '/ready/usr')
    shutil.move(tree + '/ready/usr/etc' if os.path.isdir(tree + '/ready/usr/etc') else work + '/installed/etc', tree + '/ready/etc')
    for unit in glob.glob(tree + '/ready/usr/lib/systemd/system/*.service'):
        write(unit, re.sub(re.escape(prefix) + '(?=/s?bin/tercet)', '/usr', read(unit)))
    with open(tree + '/debian/rules', 'a') as f:
        f.write('\noverride_dh_auto_configure override_dh_auto_build override_dh_dwz override_dh_strip_nondeterminism: ;\n'
                'override_dh_auto_install:\n\tmv ready debian/tmp\noverride_dh_builddeb:\n\tdh_builddeb -- -Zgzip -z1\n')
    digest = run('bash', '-o', 'pipefail', '-c', 'tar -c --sort=name --mtime=@0 . | sha256sum', cwd=tree).split()[0]
    cached = '%s/packages/%s' % (BUILD, digest)
    with open(BUILD + '/packages.lock', 'w') as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not os.path.exists(cached):
            run('debian/rules', 'binary', cwd=tree, env=dict(os.environ, DEB_BUILD_OPTIONS='noautodbgsym'))
            shutil.rmtree(BUILD + '/packages', ignore_errors=True)
            run('install', '-D', '-m', '644', '-t', cached + '.new', *glob.glob(work + '/*.deb'))
            os.rename(cached + '.new', cached)
        return [shutil.copy(deb, work) for deb in glob.glob(cached + '/*.deb')]
