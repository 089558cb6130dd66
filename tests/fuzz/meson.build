# SPDX-License-Identifier: Apache-2.0
# One target per parser: 'name': dependencies.
fuzz_targets = {
  'sntp': [common_dep],
  'classes': [common_dep],
  'stripe-frame': [storage_dep],
  'stripe-header': [storage_dep],
  'wire': [common_dep],
  'kv': [common_dep],
  'link': [common_dep],
  'records': [common_dep],
  'config': [common_dep],
  'users': [users_dep],
  'path': [gateway_dep],
  'destination': [gateway_dep],
  'conditions': [gateway_dep],
  'journal': [common_dep, sim_dep],
  'raft': [replica_dep],
  'form': [gateway_dep],
  'tus': [gateway_dep],
  's3-chunked': [gateway_dep],
  's3-form': [gateway_dep],
  's3-form-policy': [gateway_dep],
  's3-host': [gateway_dep],
  's3-cors': [gateway_dep],
  's3-key': [gateway_dep],
  's3-lifecycle': [gateway_dep],
  's3-policy': [gateway_dep],
  's3-record': [gateway_dep],
  's3-sign': [gateway_dep],
  's3-tags': [gateway_dep],
  's3-token': [gateway_dep],
  's3-xml': [gateway_dep],
}
if have_csi
  fuzz_targets += {'grpc': [csi_dep]}
endif

runner_lib = static_library('runner', 'runner.c', include_directories: tests_inc, dependencies: [common_dep])
foreach name, deps : fuzz_targets
  test('fuzz-' + name,
    executable('fuzz-' + name, 'fuzz-' + name + '.c', link_with: [runner_lib, wire_gen_lib],
      include_directories: include_directories('..'), dependencies: deps),
    args: name == 'journal' ? ['--rounds=2000'] : [], suite: 'fuzz', timeout: 120)
endforeach
