# SPDX-License-Identifier: Apache-2.0
# The shared library takes the client from the static libraries of the programs. The version script hides their symbols.
# It is never unloaded (nodelete), because its threads and its exit handler may outlive a dlclose().
libtercet = shared_library('tercet',
  files('access.c', 'attributes.c', 'connection.c', 'entries.c', 'files.c', 'path.c', 'process.c', 'settings.c'),
  dependencies: [pathfs_dep], version: '1.0.0', link_depends: 'libtercet.map', override_options: cold_code,
  link_args: ['-Wl,--version-script=' + meson.current_source_dir() / 'libtercet.map', '-Wl,-z,nodelete'],
  install: true, install_tag: 'libtercet')
libtercet_dep = declare_dependency(link_with: libtercet, include_directories: include_directories('.'))

executable('tercet-put', 'tercet-put.c', dependencies: [libtercet_dep])

install_headers('tercet.h')
install_man('../../docs/man/libtercet.3')
install_data('tercet-put.c', install_dir: get_option('datadir') / 'doc' / 'libtercet-dev' / 'examples', install_tag: 'devel')
import('pkgconfig').generate(libtercet, name: 'tercet', description: 'Access to a Tercet filesystem without a mount')
