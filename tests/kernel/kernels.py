# SPDX-License-Identifier: Apache-2.0
"""Downloads Debian's kernels from the mirrors that this host's apt uses, without changing the host's package lists."""
import fcntl, glob, os, re, shutil, tempfile

from cluster import BUILD, write
from packages import run

RELEASES = {'6.1': 'bookworm', '6.12': 'trixie'}
# The cloud flavor has NVMe and ext4 built in, so it boots without an initramfs.
METAPACKAGE = 'linux-image-cloud-amd64'
KEYRING = '/usr/share/keyrings/debian-archive-keyring.gpg'


def sources(release):
    """The host's main and security archives, as a sources.list for @release."""
    lines = set()
    for target in run('apt-get', 'indextargets', '--format', '$(REPO_URI) $(LABEL)').splitlines():
        uri, label = target.split(' ', 1)
        if suite := {'Debian': release, 'Debian-Security': release + '-security'}.get(label):
            lines.add('deb [arch=amd64 target=Packages signed-by=%s] %s %s main\n' % (KEYRING, uri, suite))
    if not lines:
        raise RuntimeError('apt has no package list from a Debian mirror; run apt-get update')
    return ''.join(sorted(lines))


def download(release, work):
    os.makedirs(work + '/lists/partial')
    write(work + '/sources.list', sources(release))
    options = ['-oDir::Etc::SourceList=%s/sources.list' % work, '-oDir::Etc::SourceParts=-', '-oDir::State::Lists=%s/lists' % work,
               '-oDir::State::Status=/dev/null', '-oDir::Cache=' + work, '-oDir::Cache::pkgcache=pkgcache.bin',
               '-oAPT::Default-Release=', '-oAcquire::Retries=3']
    run('apt-get', *options, 'update', '--error-on=any')
    package = re.search(r'linux-image-\d\S+', run('apt-cache', *options, 'depends', METAPACKAGE))[0]
    run('apt-get', *options, 'download', package, cwd=work)
    return glob.glob(work + '/*.deb')[0]


def fetch(version):
    """Returns a directory with vmlinuz and lib/modules. It is kept in the build directory."""
    kernel = '%s/linux-%s' % (BUILD, version)
    with open(kernel + '.lock', 'w') as lock, tempfile.TemporaryDirectory(dir=BUILD) as work:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not os.path.exists(kernel):
            run('dpkg-deb', '-x', download(RELEASES[version], work), work + '/package')
            modules, = glob.glob(work + '/package/**/lib/modules', recursive=True)
            release, = os.listdir(modules)
            os.renames(modules, work + '/kernel/lib/modules')
            shutil.copy('%s/package/boot/vmlinuz-%s' % (work, release), work + '/kernel/vmlinuz')
            run('/sbin/depmod', '-b', work + '/kernel', release)
            os.rename(work + '/kernel', kernel)
    return kernel
