# SPDX-License-Identifier: Apache-2.0
fuse_sources = files(
  'answers.c',
  'caller.c',
  'cluster_info.c',
  'confine.c',
  'control.c',
  'early.c',
  'files.c',
  'handles.c',
  'interrupt.c',
  'invalidate.c',
  'machine.c',
  'mount.c',
  'names.c',
  'options.c',
  'order.c',
  'requests.c',
  'size.c',
  'slow.c',
  'supervise.c',
  'takeover.c',
  'trial.c',
  'views.c',
  'walk.c',
)

fuse_lib = static_library('tc_fuse', fuse_sources, dependencies: [client_dep, fuse_dep])
