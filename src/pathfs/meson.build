# SPDX-License-Identifier: Apache-2.0
pathfs_lib = static_library('tc_pathfs',
  files('calls.c', 'copy.c', 'pathfs.c', 'publish.c', 'reader.c', 'remove.c', 'resolve.c', 'retention.c', 'versions.c', 'walk.c',
        'writer.c'),
  override_options: cold_code, dependencies: [client_dep])
pathfs_dep = declare_dependency(link_with: pathfs_lib, dependencies: [client_dep])
