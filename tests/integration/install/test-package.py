#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests the Debian packages of this build by installing, removing and purging them on a copy of this machine's system.

They must not start or enable any service, and must keep the data. The test also checks that the configuration files in packaging/ are
valid, and that the container image has everything that its programs need.
"""
import glob, os, re, shutil, subprocess, sys, tempfile

import suite
from cluster import BUILD, LET_GO, need_root, program, skip
from packages import SOURCE, make_packages, run

suite.declare('heavy')

# An overlay of this system: what dpkg does there is gone with the namespace.
WITHIN = 'set -e\n' + LET_GO + '''
mount -t tmpfs tmpfs "$1"
mkdir "$1/upper" "$1/work" "$1/root"
mount -t overlay overlay -o lowerdir=/,upperdir="$1/upper",workdir="$1/work" "$1/root"
mount --rbind /proc "$1/root/proc"
mount -t tmpfs tmpfs "$1/root/run"
exec chroot "$1/root" bash -euc "$2" bash
'''


def test_packages(work):
    assert len(make_packages(work)) == 5
    root = work + '/machine'
    os.mkdir(root)
    said = run('unshare', '--mount', 'bash', '-c', WITHIN, 'bash', root, '''
        dpkg --no-triggers --force-depends -i %s/*.deb
        tercet --version
        tercet-csi --version
        test -d /var/lib/tercet -a -d /etc/tercet -a -x /usr/sbin/mount.tercet
        id tercet-gateway
        test -e /usr/share/man/man3/libtercet.3.gz -a -e /usr/lib/*/pkgconfig/tercet.pc
        cc /usr/share/doc/libtercet-dev/examples/tercet-put.c -o /run/tercet-put -ltercet
        /run/tercet-put / bogus file 2>&1 | grep 'invalid option'
        ! ls /etc/systemd/system/*.wants | grep tercet
        tercet-meta --check-config --config=/usr/share/doc/tercet/examples/tercet.conf
        echo kept >/var/lib/tercet/data; cp /usr/share/doc/tercet/examples/tercet.conf /etc/tercet/
        dpkg --no-triggers --force-depends -i %s/*.deb
        dpkg --no-triggers -r tercet-csi tercet-gateway tercet
        test -e /etc/tercet/tercet.conf
        dpkg --no-triggers -P tercet-csi tercet-gateway tercet
        test ! -e /etc/tercet -a ! -e /usr/sbin/tercet-meta -a ! -e /var/log/tercet
        cat /var/lib/tercet/data''' % (work, work))
    assert said.endswith('/var/lib/tercet is not empty, so it was not deleted.\nkept\n'), said


def test_removal_policy(work):
    """Removing the packages stops their units, except those that policy-rc.d protects."""
    said = run('unshare', '--mount', 'bash', '-c', WITHIN, 'bash', work + '/machine', '''
        dpkg --no-triggers --force-depends -i %s/*.deb >&2
        mkdir -p /run/systemd/system
        echo '#!/bin/sh
            [ "$1" != list-units ] || { echo tercet-meta@1.service loaded; echo tercet-storage@2.service loaded; }
            [ "$1" != stop ] || echo "$2" >>/run/stopped' >/usr/bin/systemctl
        echo '#!/bin/sh
            case $1 in tercet-meta@1.service | tercet-gateway.service) exit 101;; esac' >/usr/sbin/policy-rc.d
        chmod +x /usr/bin/systemctl /usr/sbin/policy-rc.d
        dpkg --no-triggers -r tercet-csi tercet-gateway tercet >&2
        cat /run/stopped''' % work)
    assert said.split() == ['tercet-dump.timer', 'tercet-storage@2.service'], said


def test_image(work):
    with open(work + '/image.tar', 'wb') as f:
        subprocess.run([SOURCE + '/packaging/container/make-rootfs', BUILD], stdout=f, check=True, timeout=60)
    os.mkdir(work + '/image')
    run('tar', '-C', work + '/image', '-xf', work + '/image.tar')
    for name in ('tercet', 'tercet-meta', 'tercet-notify', 'tercet-storage', 'tercet-fuse', 'tercet-gateway', 'tercet-csi', 'umount'):
        run('chroot', work + '/image', name, '--version')


def test_units():
    """Whatever a unit starts has a key in its memory: no core of it lies about."""
    units = glob.glob(SOURCE + '/packaging/systemd/*.service')
    assert units
    for unit in units:
        with open(unit) as f:
            assert '\nLimitCORE=0\n' in f.read(), unit


def main():
    test_units()
    for conf in glob.glob(SOURCE + '/packaging/**/tercet.conf', recursive=True):
        said = run(program('tercet-meta'), '--check-config', '--key=none', '--config=' + conf)
        assert re.search(' is valid: .* 3 metadata servers, 3 storage nodes', said), said
    need_root('installing packages and images')
    work = tempfile.mkdtemp(prefix='tercet-package-')
    try:
        test_image(work)
        for tool in ('dh', 'dpkg-buildpackage'):
            if not shutil.which(tool):
                skip('%s is missing: run tools/install-deps --package' % tool)
        os.mkdir(work + '/probe')
        probe = subprocess.run(['unshare', '--mount', 'bash', '-c', WITHIN, 'bash', work + '/probe', 'true'], capture_output=True)
        if probe.returncode != 0:
            skip('an overlay of the root filesystem cannot be mounted', machine=True)
        test_packages(work)
        test_removal_policy(work)
    finally:
        shutil.rmtree(work)
    return 0


if __name__ == '__main__':
    sys.exit(main())
