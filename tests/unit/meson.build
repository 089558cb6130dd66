# SPDX-License-Identifier: Apache-2.0
# One line per test program: 'name' is built from name.c with these dependencies. A test that needs
# more (several sources, a longer timeout) writes its own executable() and test() below.
unit_tests = {
  'test-common': [namespace_dep],
  'common/test-space-reserve': [common_dep, sim_dep],
  'common/test-clocks': [common_dep, sim_dep],
  'test-config': [common_dep],
  'common/test-config-text': [common_dep],
  'common/test-units': [common_dep],
  'common/test-cpu-aes': [common_dep, declare_dependency(link_args: '-Wl,--wrap=cpu_aes_missing,--wrap=getauxval')],
  'common/test-work': [common_dep],
  'test-journal': [common_dep, sim_dep],
  'test-sim': [common_dep, sim_dep],
  'common/test-block-device': [common_dep],
  'common/test-tree-walk': [common_dep],
  'test-os-env': [common_dep],
  'common/test-inline-jobs': [common_dep],
  'common/test-resolver': [common_dep],
  'test-leases': [meta_dep],
  'meta/test-dir-policy': [meta_dep],
  'common/test-map': [common_dep],
  'test-placement': [meta_dep],
  'fsm/test-layouts': [meta_dep],
  'fsm/test-holders': [meta_dep],
  'common/test-survival': [common_dep],
  'admin/test-class-outlook': [meta_dep, admin_dep],
  'test-pace': [storage_dep],
  'storage/test-work-queue': [storage_dep, sim_dep],
  'common/test-rights': [common_dep],
  'storage/test-direct-io': [storage_dep],
  'common/test-gradual-unlink': [common_dep],
  'common/test-gcm': [common_dep, gnutls_dep],
  'common/test-handshake-limit': [common_dep],
  'namespace/test-lineage': [namespace_dep],
  'namespace/test-barrier': [namespace_dep],
  'test-locks': [namespace_dep],
  'namespace/test-namespace': [namespace_dep],
  'common/test-stats': [common_dep],
  'common/test-steps': [common_dep],
  'common/test-takeover-memory': [common_dep, declare_dependency(link_args: ['-Wl,--wrap=sysconf,--wrap=madvise'])],
  'client/test-activity': [client_dep],
  'admin/test-metrics': [admin_dep],
  'admin/test-notify': [notify_dep],
  'common/test-devices': [status_dep],
  'admin/test-tolerance': [admin_dep],
  'admin/test-verify': [admin_dep],
  'test-quorum': [client_dep, sim_dep],
  'client/test-writeback-log': [client_dep, sim_dep],
  'common/test-call': [sim_dep],
  'common/test-fiber': [pathfs_dep, sim_dep],
  'gateway/test-gateway-parse': [gateway_dep],
  'gateway/test-users': [users_dep],
  'gateway/test-gateway-uploads': [gateway_dep],
  'gateway/test-s3': [gateway_dep],
  'gateway/test-s3-lifecycle': [gateway_dep],
  'gateway/test-s3-cors': [gateway_dep],
  'gateway/test-s3-forms': [gateway_dep],
  'gateway/test-archive': [gateway_dep],
}

# The time that check allows a case (4 s) is of an idle machine; meson's is the one that counts.
unit_env = {'CK_TAP_LOG_FILE_NAME': '-', 'CK_VERBOSITY': 'silent', 'CK_DEFAULT_TIMEOUT': '60'}
# A crash in the simulated world loses a node's memory, as that of a process does: no leak check there.
sim_env = unit_env + {'ASAN_OPTIONS': 'detect_leaks=0:abort_on_error=1'}
foreach source, deps : unit_tests
  name = fs.name(source)
  test(name,
    executable(name, source + '.c', dependencies: [check_dep] + deps),
    protocol: 'tap', suite: 'unit', timeout: 180, env: sim_dep in deps ? sim_env : unit_env)
endforeach

test('test-status', executable('test-status', 'admin/test-status.c', dependencies: [check_dep, admin_dep]),
  protocol: 'tap', suite: 'unit', timeout: 180, env: unit_env + {'TC_GOLDEN_DIR': meson.project_source_root() / 'tests' / 'golden'})

# random content for any message
wire_gen_lib = static_library('wire_gen', 'wire-gen.c', include_directories: tests_inc, dependencies: [common_dep])
test('test-wire',
  executable('test-wire', 'test-wire.c', link_with: [wire_gen_lib], include_directories: include_directories('..'),
    dependencies: [check_dep, common_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60,
  env: unit_env + {'TC_GOLDEN_DIR': meson.project_source_root() / 'tests' / 'golden'})
test('test-stripe-codec',
  executable('test-stripe-codec', 'storage/test-stripe-codec.c', link_with: [wire_gen_lib], include_directories: tests_inc,
    link_args: '-Wl,--wrap=ec_encode_data', dependencies: [check_dep, storage_dep]),
  protocol: 'tap', suite: 'unit', timeout: 120, env: unit_env)
test('test-kv',
  executable('test-kv', 'test-kv.c', link_with: [wire_gen_lib], include_directories: include_directories('..'),
    dependencies: [check_dep, common_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)
test('test-kv-salvage',
  executable('test-kv-salvage', 'common/test-kv-salvage.c', link_with: [wire_gen_lib], include_directories: include_directories('..'),
    dependencies: [check_dep, common_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)

link_end_src = files('common/link-end.c') # the other end of a port
tls_peer_src = files('common/tls-peer.c') # that of a TLS connection
foreach source, other_end : {'common/test-tls-link-listen': link_end_src, 'common/test-tls-link-connect': link_end_src,
    'common/test-os-workers': link_end_src, 'common/test-secure-channel': tls_peer_src, 'common/test-tls-records': tls_peer_src}
  name = fs.name(source)
  test(name,
    executable(name, source + '.c', other_end, include_directories: include_directories('..'), dependencies: [check_dep, common_dep]),
    protocol: 'tap', suite: 'unit', timeout: 180, env: unit_env)
endforeach

# a chunk store on a simulated disk
lone_store_lib = static_library('lone_store', 'storage/lone-store.c', 'storage/chunk-life.c', include_directories: tests_inc,
  dependencies: [check_dep, storage_dep])
foreach source : ['test-chunk-store', 'storage/test-chunk-batch', 'storage/test-chunk-history', 'storage/test-chunk-growth', 'storage/test-chunk-stubs', 'storage/test-fragment-store']
  name = fs.name(source)
  test(name,
    executable(name, source + '.c', link_with: [lone_store_lib], include_directories: include_directories('..'),
      dependencies: [check_dep, storage_dep, sim_dep]),
    protocol: 'tap', suite: 'unit', timeout: 180, env: sim_env)
endforeach

# Raft cores on a simulated network
raft_net_lib = static_library('raft_net', 'raft-net.c', include_directories: tests_inc, dependencies: [check_dep, raft_dep])
test('test-raft-random',
  executable('test-raft-random', 'test-raft-random.c', link_with: [raft_net_lib], dependencies: [check_dep, raft_dep]),
  protocol: 'tap', suite: 'unit', timeout: 120, env: unit_env)
test('test-raft-rules',
  executable('test-raft-rules', 'test-raft-rules.c', link_with: [raft_net_lib], dependencies: [check_dep, raft_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)
test('test-raft',
  executable('test-raft', 'test-raft.c', link_with: [raft_net_lib], dependencies: [check_dep, raft_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60,
  env: unit_env + {'TC_GOLDEN_DIR': meson.project_source_root() / 'tests' / 'golden'})

# one state machine, and how to ask it
fsm_world_lib = static_library('fsm_world', 'fsm-world.c', include_directories: tests_inc,
  dependencies: [check_dep, meta_fsm_dep])
test('test-fsm',
  executable('test-fsm', 'test-fsm.c', link_with: [fsm_world_lib], include_directories: include_directories('..'),
    dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)
test('test-fsm-load',
  executable('test-fsm-load', 'fsm/test-fsm-load.c', link_with: [fsm_world_lib], include_directories: include_directories('..'),
    dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)
test('test-fsm-class-restore',
  executable('test-fsm-class-restore', 'fsm/test-fsm-class-restore.c', link_with: [fsm_world_lib], include_directories: tests_inc,
    override_options: cold_code, dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 120, env: unit_env)
# batches of a write-back log
op_batch_lib = static_library('op_batch', 'op-batch.c', include_directories: tests_inc, dependencies: [meta_fsm_dep])
test('test-fsm-writeback',
  executable('test-fsm-writeback', 'fsm/test-fsm-writeback.c', link_with: [fsm_world_lib, op_batch_lib, wire_gen_lib],
    include_directories: include_directories('..'), dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)
test('test-shares',
  executable('test-shares', 'fsm/test-shares.c', link_with: [fsm_world_lib, op_batch_lib], include_directories: include_directories('..'),
    dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)

test('test-fsm-trash',
  executable('test-fsm-trash', 'fsm/test-fsm-trash.c', link_with: [fsm_world_lib, wire_gen_lib],
    include_directories: include_directories('..'), dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)
test('test-fsm-versioning',
  executable('test-fsm-versioning', 'fsm/test-fsm-versioning.c', link_with: [fsm_world_lib], include_directories: include_directories('..'),
    override_options: cold_code, dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 120, env: unit_env)
test('test-fsm-trash-cost',
  executable('test-fsm-trash-cost', 'fsm/test-fsm-trash-cost.c', link_with: [fsm_world_lib], include_directories: include_directories('..'),
    dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 120, env: unit_env)
test('test-fsm-bounds',
  executable('test-fsm-bounds', 'fsm/test-fsm-bounds.c', link_with: [fsm_world_lib], include_directories: tests_inc,
    override_options: cold_code, dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 120, env: unit_env)
test('test-fsm-cleanup',
  executable('test-fsm-cleanup', 'fsm/test-fsm-cleanup.c', link_with: [fsm_world_lib], include_directories: include_directories('..'),
    dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)
test('test-fsm-pg-rows',
  executable('test-fsm-pg-rows', 'fsm/test-fsm-pg-rows.c', link_with: [fsm_world_lib], include_directories: include_directories('..'),
    dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)
test('test-fsm-expect',
  executable('test-fsm-expect', 'fsm/test-fsm-expect.c', link_with: [fsm_world_lib], include_directories: include_directories('..'),
    dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)
test('test-fsm-retention',
  executable('test-fsm-retention', 'fsm/test-fsm-retention.c', link_with: [fsm_world_lib], include_directories: include_directories('..'),
    dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)
test('test-fsm-class-notices',
  executable('test-fsm-class-notices', 'fsm/test-fsm-class-notices.c', '../sim/checks/class_follower.c', link_with: [fsm_world_lib],
    include_directories: tests_inc, dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)
test('test-fsm-class-sharing',
  executable('test-fsm-class-sharing', 'fsm/test-fsm-class-sharing.c', link_with: [fsm_world_lib], include_directories: tests_inc,
    dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)
test('test-fsm-classes',
  executable('test-fsm-classes', 'fsm/test-fsm-classes.c', link_with: [fsm_world_lib], include_directories: include_directories('..'),
    dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)
test('test-fsm-owners',
  executable('test-fsm-owners', 'fsm/test-fsm-owners.c', link_with: [fsm_world_lib], include_directories: include_directories('..'),
    dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)
test('test-fsm-events',
  executable('test-fsm-events', 'fsm/test-fsm-events.c', link_with: [fsm_world_lib], include_directories: include_directories('..'),
    dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)
test('test-schedule',
  executable('test-schedule', 'fsm/test-schedule.c', link_with: [fsm_world_lib], include_directories: include_directories('..'),
    dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)
test('test-fsm-quota',
  executable('test-fsm-quota', 'fsm/test-fsm-quota.c', link_with: [fsm_world_lib], include_directories: include_directories('..'),
    dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)
test('test-fsm-clone',
  executable('test-fsm-clone', 'fsm/test-fsm-clone.c', link_with: [fsm_world_lib, wire_gen_lib],
    include_directories: include_directories('..'), dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 120, env: unit_env)
test('test-fsm-snapshot-work',
  executable('test-fsm-snapshot-work', 'fsm/test-fsm-snapshot-work.c', link_with: [fsm_world_lib],
    include_directories: include_directories('..'), dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 120, env: unit_env)
test('test-fsm-snapshots',
  executable('test-fsm-snapshots', 'fsm/test-fsm-snapshots.c', link_with: [fsm_world_lib, op_batch_lib, wire_gen_lib],
    include_directories: include_directories('..'), dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 120, env: unit_env)

test('test-fsm-released',
  executable('test-fsm-released', 'fsm/test-fsm-released.c', 'fsm/fsm-workload.c', link_with: [fsm_world_lib, wire_gen_lib],
    include_directories: tests_inc, dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 120, env: unit_env)

test('test-fsm-random',
  executable('test-fsm-random', 'test-fsm-random.c', link_with: [fsm_world_lib, wire_gen_lib],
    include_directories: include_directories('..'), dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)

# three metadata servers, and clients that are scripts
meta_world_lib = static_library('meta_world', 'meta-world.c', 'fsm/row-count.c', include_directories: tests_inc,
  dependencies: [check_dep, meta_dep])
foreach source : ['test-meta-server', 'test-meta-rules', 'meta/test-meta-writeback', 'meta/test-meta-snapshot', 'meta/test-meta-quota',
    'meta/test-meta-trash', 'meta/test-meta-cleanup', 'meta/test-meta-bounds', 'meta/test-feature-level', 'meta/test-keys']
  name = fs.name(source)
  test(name,
    executable(name, source + '.c', link_with: [meta_world_lib, op_batch_lib], include_directories: include_directories('..'),
      dependencies: [check_dep, meta_dep, sim_dep]),
    protocol: 'tap', suite: 'unit', timeout: name == 'test-meta-bounds' ? 300 : 60, env: sim_env)
endforeach
lies_src = files('lies.c') # what a client with a program of its own may send
test('test-meta-liar',
  executable('test-meta-liar', 'meta/test-meta-liar.c', lies_src, link_with: [meta_world_lib, wire_gen_lib], include_directories: include_directories('..'),
    dependencies: [check_dep, meta_dep, sim_dep]),
  protocol: 'tap', suite: 'unit', timeout: 120, env: sim_env)

# storage nodes in a simulated world with a leader that is only a map
storage_world_lib = static_library('storage_world', 'storage-world.c', include_directories: tests_inc,
  dependencies: [check_dep, storage_dep])
test('test-storage-server',
  executable('test-storage-server', 'test-storage-server.c', link_with: [storage_world_lib],
    dependencies: [check_dep, storage_dep, sim_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)
test('test-storage-salvage',
  executable('test-storage-salvage', 'storage/test-storage-salvage.c', '../sim/faults/kv_faults.c', link_with: [storage_world_lib],
    dependencies: [check_dep, storage_dep, sim_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)
test('test-storage-holders',
  executable('test-storage-holders', 'storage/test-storage-holders.c', link_with: [storage_world_lib],
    dependencies: [check_dep, storage_dep, sim_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)
test('test-storage-fast',
  executable('test-storage-fast', 'storage/test-storage-fast.c', link_with: [storage_world_lib],
    dependencies: [check_dep, storage_dep, sim_dep]),
  protocol: 'tap', suite: 'unit', timeout: 300, env: sim_env)
test('test-storage-kind',
  executable('test-storage-kind', 'storage/test-storage-kind.c', link_with: [storage_world_lib],
    dependencies: [check_dep, storage_dep, sim_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)
test('test-storage-relay',
  executable('test-storage-relay', 'storage/test-storage-relay.c', link_with: [storage_world_lib],
    dependencies: [check_dep, storage_dep, sim_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)
test('test-storage-liar',
  executable('test-storage-liar', 'storage/test-storage-liar.c', lies_src, link_with: [storage_world_lib, wire_gen_lib], include_directories: include_directories('..'),
    dependencies: [check_dep, storage_dep, sim_dep]),
  protocol: 'tap', suite: 'unit', timeout: 120, env: sim_env)
test('test-replica',
  executable('test-replica', 'test-replica.c', dependencies: [check_dep, replica_dep, sim_dep]),
  protocol: 'tap', suite: 'unit', timeout: 120, env: sim_env)
test('test-storage-history',
  executable('test-storage-history', 'storage/test-storage-history.c', link_with: [storage_world_lib],
    dependencies: [check_dep, storage_dep, sim_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)
test('test-storage-snapshots',
  executable('test-storage-snapshots', 'storage/test-storage-snapshots.c', link_with: [storage_world_lib],
    dependencies: [check_dep, storage_dep, client_dep, sim_dep]),
  protocol: 'tap', suite: 'unit', timeout: 120, env: unit_env)
test('test-storage-digests',
  executable('test-storage-digests', 'storage/test-storage-digests.c', link_with: [storage_world_lib],
    dependencies: [check_dep, storage_dep, sim_dep]),
  protocol: 'tap', suite: 'unit', timeout: 180, env: unit_env)
test('test-storage-lost',
  executable('test-storage-lost', 'storage/test-storage-lost.c', link_with: [storage_world_lib],
    dependencies: [check_dep, storage_dep, sim_dep]),
  protocol: 'tap', suite: 'unit', timeout: 120, env: unit_env)
test('test-storage-retire',
  executable('test-storage-retire', 'storage/test-storage-retire.c', link_with: [storage_world_lib],
    dependencies: [check_dep, storage_dep, sim_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)
test('test-storage-recovery',
  executable('test-storage-recovery', 'test-storage-recovery.c', link_with: [storage_world_lib],
    dependencies: [check_dep, storage_dep, sim_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)
