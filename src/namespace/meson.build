# SPDX-License-Identifier: Apache-2.0
namespace_lib = static_library('tc_namespace', files(
  'acl.c',
  'barrier.c',
  'extras.c',
  'history.c',
  'lineage.c',
  'locks.c',
  'mirror_name.c',
  'ops.c',
  'rules.c',
  's3_access.c',
  'versions.c',
), dependencies: [common_dep])
namespace_dep = declare_dependency(link_with: namespace_lib, dependencies: [common_dep])
