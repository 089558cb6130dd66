# SPDX-License-Identifier: Apache-2.0
datadir_lib = static_library('tc_datadir', files(
  'backup_files.c',
  'device_pair.c',
  'disk_info.c',
  'durable.c',
  'identity.c',
  'shipped_log_files.c',
), dependencies: [common_dep])
datadir_dep = declare_dependency(link_with: datadir_lib, dependencies: [common_dep])
