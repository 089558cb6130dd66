# SPDX-License-Identifier: Apache-2.0
"""Downloads Debian's kernels from the mirrors that this host's apt uses, without changing the host's package lists."""
import fcntl, glob, os, re, shutil, tempfile

from cluster import BUILD, write
from packages import run

RELEASES = {'6.1': 'bookworm', '6.12': 'trixie', '7.0': 'trixie-backports'}
# The cloud flavor has NVMe and ext4 built in, so it boots without an initramfs.
CLOUD = 'cloud-amd64'
KEYRING = '/usr/share/keyrings/debian-archive-keyring.gpg'


def sources(release, arch):
    """The host's main and security archives, as a sources.list for @release."""
    lines = set()
    suites = {'Debian': release, 'Debian-Security': None if release.endswith('-backports') else release + '-security'}
    for target in run('apt-get', 'indextargets', '--format', '$(REPO_URI) $(LABEL)').splitlines():
        uri, label = target.split(' ', 1)
        if suite := suites.get(label):
            lines.add('deb [arch=%s target=Packages signed-by=%s] %s %s main\n' % (arch, KEYRING, uri, suite))
    if not lines:
        raise RuntimeError('apt has no package list from a Debian mirror; run apt-get update')
    return ''.join(sorted(lines))


def choose_package(version, flavor, options):
    """The archive of backports keeps the images of superseded kernels, but not their modules. These images have FUSE built in."""
    if not RELEASES[version].endswith('-backports'):
        return re.search(r'linux-image-\d\S+', run('apt-cache', *options, 'depends', 'linux-image-' + flavor))[0]
    names = re.findall(r'(?m)^\S+-%s$' % flavor, run('apt-cache', *options, 'pkgnames', 'linux-binary-%s.' % version))
    if not names:
        raise RuntimeError('%s no longer has Linux %s' % (RELEASES[version], version))
    return max(names, key=lambda name: [int(number) for number in re.findall(r'\d+', name)])


def download(version, flavor, work):
    arch = re.search('amd64|arm64', flavor)[0]
    os.makedirs(work + '/lists/partial')
    write(work + '/sources.list', sources(RELEASES[version], arch))
    options = ['-oDir::Etc::SourceList=%s/sources.list' % work, '-oDir::Etc::SourceParts=-', '-oDir::State::Lists=%s/lists' % work,
               '-oDir::State::Status=/dev/null', '-oDir::Cache=' + work, '-oDir::Cache::pkgcache=pkgcache.bin',
               '-oAPT::Architecture=' + arch, '-oAPT::Default-Release=', '-oAcquire::Retries=3']
    run('apt-get', *options, 'update', '--error-on=any')
    run('apt-get', *options, 'download', choose_package(version, flavor, options), cwd=work)
    return glob.glob(work + '/*.deb')[0]


def fetch(version, flavor=CLOUD):
    """Returns a directory with vmlinuz and lib/modules. It is kept in the build directory."""
    kernel = '%s/linux-%s%s' % (BUILD, version, '' if flavor == CLOUD else '-' + flavor)
    with open(kernel + '.lock', 'w') as lock, tempfile.TemporaryDirectory(dir=BUILD) as work:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not os.path.exists(kernel):
            run('dpkg-deb', '-x', download(version, flavor, work), work + '/package')
            os.makedirs(work + '/kernel/lib/modules')
            shutil.copy(glob.glob(work + '/package/boot/vmlinuz-*')[0], work + '/kernel/vmlinuz')
            for modules in glob.glob(work + '/package/**/lib/modules/*', recursive=True):
                shutil.move(modules, work + '/kernel/lib/modules')
                run('/sbin/depmod', '-b', work + '/kernel', os.path.basename(modules))
            os.rename(work + '/kernel', kernel)
    return kernel
