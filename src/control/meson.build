# SPDX-License-Identifier: Apache-2.0
control_lib = static_library('tc_control', files(
  'mount_path.c',
  'mount_request.c',
  'snapshot_lock.c',
), override_options: cold_code, dependencies: [status_dep])
control_dep = declare_dependency(link_with: control_lib, dependencies: [status_dep])
