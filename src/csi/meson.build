# SPDX-License-Identifier: Apache-2.0
nghttp2_dep = dependency('libnghttp2', required: get_option('csi'))
protobuf_c_dep = dependency('libprotobuf-c', version: '>=1.4', required: get_option('csi'))
protoc_c = find_program('protoc-c', required: get_option('csi'))
have_csi = nghttp2_dep.found() and protobuf_c_dep.found() and protoc_c.found()
if not have_csi
  subdir_done()
endif

# The descriptor set is for the tests' client.
csi_messages = custom_target('csi_messages', input: 'csi.proto', output: ['csi.pb-c.c', 'csi.pb-c.h', 'csi.descriptors'],
  command: [protoc_c, '--proto_path=@CURRENT_SOURCE_DIR@', '--c_out=@OUTDIR@', '--descriptor_set_out=@OUTPUT2@', '@INPUT@'])

csi_lib = static_library('tc_csi', csi_messages[0], csi_messages[1], files(
  'capability.c',
  'controller/arguments.c',
  'controller/cleanup.c',
  'controller/command.c',
  'controller/controller.c',
  'controller/copy.c',
  'controller/snapshots.c',
  'controller/survey.c',
  'controller/trash.c',
  'controller/tree.c',
  'controller/volumes.c',
  'group.c',
  'identity.c',
  'ids.c',
  'message.c',
  'node.c',
  'ownership.c',
  'registration.c',
  'request.c',
  'root.c',
  'server/call.c',
  'server/dispatch.c',
  'server/grpc.c',
  'server/job.c',
  'server/server.c',
  'sharing.c',
  'static.c',
  'stats.c',
  'target.c',
  'unowned.c',
  'volume.c',
), override_options: cold_code, dependencies: [control_dep, nghttp2_dep, protobuf_c_dep])
csi_dep = declare_dependency(link_with: csi_lib, sources: csi_messages[1],
  dependencies: [control_dep, nghttp2_dep, protobuf_c_dep])
