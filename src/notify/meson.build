# SPDX-License-Identifier: Apache-2.0
notify_lib = static_library('tc_notify', files(
  'deliver.c',
  'message.c',
  'notifier.c',
  'targets.c',
  'watch.c',
), override_options: cold_code, dependencies: [admin_dep, curl_dep, xxhash_dep])
notify_dep = declare_dependency(link_with: notify_lib, dependencies: [admin_dep, curl_dep])
