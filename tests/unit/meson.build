# SPDX-License-Identifier: Apache-2.0
# One line per test program: 'name' is built from name.c with these dependencies. A test that needs
# more (several sources, a longer timeout) writes its own executable() and test() below.
unit_tests = {
  'test-common': [namespace_dep],
  'test-space-reserve': [common_dep, sim_dep],
  'test-clocks': [common_dep, sim_dep],
  'test-config': [common_dep],
  'test-config-text': [common_dep],
  'test-units': [common_dep],
  'test-cpu-aes': [common_dep, declare_dependency(link_args: '-Wl,--wrap=cpu_aes_missing,--wrap=getauxval')],
  'test-work': [common_dep],
  'test-journal': [common_dep, sim_dep],
  'test-sim': [common_dep, sim_dep],
  'test-block-device': [common_dep],
  'test-os-env': [common_dep],
  'test-inline-jobs': [common_dep],
  'test-resolver': [common_dep],
  'test-leases': [meta_dep],
  'test-dir-policy': [meta_dep],
  'test-map': [common_dep],
  'test-placement': [meta_dep],
  'test-layouts': [meta_dep],
  'test-holders': [meta_dep],
  'test-survival': [common_dep],
  'test-class-outlook': [meta_dep, admin_dep],
  'test-pace': [storage_dep],
  'test-work-queue': [storage_dep, sim_dep],
  'test-rights': [common_dep],
  'test-direct-io': [storage_dep],
  'test-gradual-unlink': [common_dep],
  'test-gcm': [common_dep, gnutls_dep],
  'test-handshake-limit': [common_dep],
  'test-lineage': [namespace_dep],
  'test-barrier': [namespace_dep],
  'test-locks': [namespace_dep],
  'test-namespace': [namespace_dep],
  'test-stats': [common_dep],
  'test-steps': [common_dep],
  'test-takeover-memory': [common_dep, declare_dependency(link_args: ['-Wl,--wrap=sysconf,--wrap=madvise'])],
  'test-activity': [client_dep],
  'test-metrics': [admin_dep],
  'test-notify': [notify_dep],
  'test-devices': [status_dep],
  'test-tolerance': [admin_dep],
  'test-verify': [admin_dep],
  'test-quorum': [client_dep, sim_dep],
  'test-writeback-log': [client_dep, sim_dep],
  'test-call': [sim_dep],
  'test-fiber': [pathfs_dep, sim_dep],
  'test-gateway-parse': [gateway_dep],
  'test-users': [users_dep],
  'test-gateway-uploads': [gateway_dep],
  'test-s3': [gateway_dep],
  'test-s3-lifecycle': [gateway_dep],
  'test-s3-cors': [gateway_dep],
  'test-s3-forms': [gateway_dep],
  'test-archive': [gateway_dep],
}

# The time that check allows a case (4 s) is of an idle machine; meson's is the one that counts.
unit_env = {'CK_TAP_LOG_FILE_NAME': '-', 'CK_VERBOSITY': 'silent', 'CK_DEFAULT_TIMEOUT': '60'}
# A crash in the simulated world loses a node's memory, as that of a process does: no leak check there.
sim_env = unit_env + {'ASAN_OPTIONS': 'detect_leaks=0:abort_on_error=1'}
foreach name, deps : unit_tests
  test(name,
    executable(name, name + '.c', dependencies: [check_dep] + deps),
    protocol: 'tap', suite: 'unit', timeout: 180, env: sim_dep in deps ? sim_env : unit_env)
endforeach

test('test-status', executable('test-status', 'test-status.c', dependencies: [check_dep, admin_dep]),
  protocol: 'tap', suite: 'unit', timeout: 180, env: unit_env + {'TC_GOLDEN_DIR': meson.project_source_root() / 'tests' / 'golden'})

# random content for any message
wire_gen_lib = static_library('wire_gen', 'wire-gen.c', include_directories: tests_inc, dependencies: [common_dep])
test('test-wire',
  executable('test-wire', 'test-wire.c', link_with: [wire_gen_lib], include_directories: include_directories('..'),
    dependencies: [check_dep, common_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60,
  env: unit_env + {'TC_GOLDEN_DIR': meson.project_source_root() / 'tests' / 'golden'})
test('test-stripe-codec',
  executable('test-stripe-codec', 'test-stripe-codec.c', link_with: [wire_gen_lib], include_directories: tests_inc,
    link_args: '-Wl,--wrap=ec_encode_data', dependencies: [check_dep, storage_dep]),
  protocol: 'tap', suite: 'unit', timeout: 120, env: unit_env)
test('test-kv',
  executable('test-kv', 'test-kv.c', link_with: [wire_gen_lib], include_directories: include_directories('..'),
    dependencies: [check_dep, common_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)
test('test-kv-salvage',
  executable('test-kv-salvage', 'test-kv-salvage.c', link_with: [wire_gen_lib], include_directories: include_directories('..'),
    dependencies: [check_dep, common_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)

link_end_src = files('link-end.c') # the other end of a port
tls_peer_src = files('tls-peer.c') # that of a TLS connection
foreach name, other_end : {'test-tls-link-listen': link_end_src, 'test-tls-link-connect': link_end_src,
    'test-os-workers': link_end_src, 'test-secure-channel': tls_peer_src, 'test-tls-records': tls_peer_src}
  test(name,
    executable(name, name + '.c', other_end, include_directories: include_directories('..'), dependencies: [check_dep, common_dep]),
    protocol: 'tap', suite: 'unit', timeout: 180, env: unit_env)
endforeach

# a chunk store on a simulated disk
lone_store_lib = static_library('lone_store', 'lone-store.c', 'chunk-life.c', include_directories: tests_inc,
  dependencies: [check_dep, storage_dep])
foreach name : ['test-chunk-store', 'test-chunk-batch', 'test-chunk-history', 'test-chunk-growth', 'test-chunk-stubs', 'test-fragment-store']
  test(name,
    executable(name, name + '.c', link_with: [lone_store_lib], include_directories: include_directories('..'),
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
  executable('test-fsm-load', 'test-fsm-load.c', link_with: [fsm_world_lib], include_directories: include_directories('..'),
    dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)
test('test-fsm-class-restore',
  executable('test-fsm-class-restore', 'test-fsm-class-restore.c', link_with: [fsm_world_lib], include_directories: tests_inc,
    override_options: cold_code, dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 120, env: unit_env)
# batches of a write-back log
op_batch_lib = static_library('op_batch', 'op-batch.c', include_directories: tests_inc, dependencies: [meta_fsm_dep])
test('test-fsm-writeback',
  executable('test-fsm-writeback', 'test-fsm-writeback.c', link_with: [fsm_world_lib, op_batch_lib, wire_gen_lib],
    include_directories: include_directories('..'), dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)
test('test-shares',
  executable('test-shares', 'test-shares.c', link_with: [fsm_world_lib, op_batch_lib], include_directories: include_directories('..'),
    dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)

test('test-fsm-trash',
  executable('test-fsm-trash', 'test-fsm-trash.c', link_with: [fsm_world_lib, wire_gen_lib],
    include_directories: include_directories('..'), dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)
test('test-fsm-versioning',
  executable('test-fsm-versioning', 'test-fsm-versioning.c', link_with: [fsm_world_lib], include_directories: include_directories('..'),
    override_options: cold_code, dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 120, env: unit_env)
test('test-fsm-trash-cost',
  executable('test-fsm-trash-cost', 'test-fsm-trash-cost.c', link_with: [fsm_world_lib], include_directories: include_directories('..'),
    dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 120, env: unit_env)
test('test-fsm-bounds',
  executable('test-fsm-bounds', 'test-fsm-bounds.c', link_with: [fsm_world_lib], include_directories: tests_inc,
    override_options: cold_code, dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 120, env: unit_env)
test('test-fsm-cleanup',
  executable('test-fsm-cleanup', 'test-fsm-cleanup.c', link_with: [fsm_world_lib], include_directories: include_directories('..'),
    dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)
test('test-fsm-pg-rows',
  executable('test-fsm-pg-rows', 'test-fsm-pg-rows.c', link_with: [fsm_world_lib], include_directories: include_directories('..'),
    dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)
test('test-fsm-expect',
  executable('test-fsm-expect', 'test-fsm-expect.c', link_with: [fsm_world_lib], include_directories: include_directories('..'),
    dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)
test('test-fsm-retention',
  executable('test-fsm-retention', 'test-fsm-retention.c', link_with: [fsm_world_lib], include_directories: include_directories('..'),
    dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)
test('test-fsm-class-notices',
  executable('test-fsm-class-notices', 'test-fsm-class-notices.c', '../sim/checks/class_follower.c', link_with: [fsm_world_lib],
    include_directories: tests_inc, dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)
test('test-fsm-class-sharing',
  executable('test-fsm-class-sharing', 'test-fsm-class-sharing.c', link_with: [fsm_world_lib], include_directories: tests_inc,
    dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)
test('test-fsm-classes',
  executable('test-fsm-classes', 'test-fsm-classes.c', link_with: [fsm_world_lib], include_directories: include_directories('..'),
    dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)
test('test-fsm-owners',
  executable('test-fsm-owners', 'test-fsm-owners.c', link_with: [fsm_world_lib], include_directories: include_directories('..'),
    dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)
test('test-fsm-events',
  executable('test-fsm-events', 'test-fsm-events.c', link_with: [fsm_world_lib], include_directories: include_directories('..'),
    dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)
test('test-schedule',
  executable('test-schedule', 'test-schedule.c', link_with: [fsm_world_lib], include_directories: include_directories('..'),
    dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)
test('test-fsm-quota',
  executable('test-fsm-quota', 'test-fsm-quota.c', link_with: [fsm_world_lib], include_directories: include_directories('..'),
    dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)
test('test-fsm-clone',
  executable('test-fsm-clone', 'test-fsm-clone.c', link_with: [fsm_world_lib, wire_gen_lib],
    include_directories: include_directories('..'), dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 120, env: unit_env)
test('test-fsm-snapshot-work',
  executable('test-fsm-snapshot-work', 'test-fsm-snapshot-work.c', link_with: [fsm_world_lib],
    include_directories: include_directories('..'), dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 120, env: unit_env)
test('test-fsm-snapshots',
  executable('test-fsm-snapshots', 'test-fsm-snapshots.c', link_with: [fsm_world_lib, op_batch_lib, wire_gen_lib],
    include_directories: include_directories('..'), dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 120, env: unit_env)

test('test-fsm-released',
  executable('test-fsm-released', 'test-fsm-released.c', 'fsm-workload.c', link_with: [fsm_world_lib, wire_gen_lib],
    include_directories: tests_inc, dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 120, env: unit_env)

test('test-fsm-random',
  executable('test-fsm-random', 'test-fsm-random.c', link_with: [fsm_world_lib, wire_gen_lib],
    include_directories: include_directories('..'), dependencies: [check_dep, meta_fsm_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)

# three metadata servers, and clients that are scripts
meta_world_lib = static_library('meta_world', 'meta-world.c', 'row-count.c', include_directories: tests_inc,
  dependencies: [check_dep, meta_dep])
foreach name : ['test-meta-server', 'test-meta-rules', 'test-meta-writeback', 'test-meta-snapshot', 'test-meta-quota',
    'test-meta-trash', 'test-meta-cleanup', 'test-meta-bounds', 'test-feature-level', 'test-keys']
  test(name,
    executable(name, name + '.c', link_with: [meta_world_lib, op_batch_lib], include_directories: include_directories('..'),
      dependencies: [check_dep, meta_dep, sim_dep]),
    protocol: 'tap', suite: 'unit', timeout: name == 'test-meta-bounds' ? 300 : 60, env: sim_env)
endforeach
lies_src = files('lies.c') # what a client with a program of its own may send
test('test-meta-liar',
  executable('test-meta-liar', 'test-meta-liar.c', lies_src, link_with: [meta_world_lib, wire_gen_lib], include_directories: include_directories('..'),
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
  executable('test-storage-salvage', 'test-storage-salvage.c', '../sim/faults/kv_faults.c', link_with: [storage_world_lib],
    dependencies: [check_dep, storage_dep, sim_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)
test('test-storage-holders',
  executable('test-storage-holders', 'test-storage-holders.c', link_with: [storage_world_lib],
    dependencies: [check_dep, storage_dep, sim_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)
test('test-storage-fast',
  executable('test-storage-fast', 'test-storage-fast.c', link_with: [storage_world_lib],
    dependencies: [check_dep, storage_dep, sim_dep]),
  protocol: 'tap', suite: 'unit', timeout: 300, env: sim_env)
test('test-storage-kind',
  executable('test-storage-kind', 'test-storage-kind.c', link_with: [storage_world_lib],
    dependencies: [check_dep, storage_dep, sim_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)
test('test-storage-relay',
  executable('test-storage-relay', 'test-storage-relay.c', link_with: [storage_world_lib],
    dependencies: [check_dep, storage_dep, sim_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)
test('test-storage-liar',
  executable('test-storage-liar', 'test-storage-liar.c', lies_src, link_with: [storage_world_lib, wire_gen_lib], include_directories: include_directories('..'),
    dependencies: [check_dep, storage_dep, sim_dep]),
  protocol: 'tap', suite: 'unit', timeout: 120, env: sim_env)
test('test-replica',
  executable('test-replica', 'test-replica.c', dependencies: [check_dep, replica_dep, sim_dep]),
  protocol: 'tap', suite: 'unit', timeout: 120, env: sim_env)
test('test-storage-history',
  executable('test-storage-history', 'test-storage-history.c', link_with: [storage_world_lib],
    dependencies: [check_dep, storage_dep, sim_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)
test('test-storage-snapshots',
  executable('test-storage-snapshots', 'test-storage-snapshots.c', link_with: [storage_world_lib],
    dependencies: [check_dep, storage_dep, client_dep, sim_dep]),
  protocol: 'tap', suite: 'unit', timeout: 120, env: unit_env)
test('test-storage-digests',
  executable('test-storage-digests', 'test-storage-digests.c', link_with: [storage_world_lib],
    dependencies: [check_dep, storage_dep, sim_dep]),
  protocol: 'tap', suite: 'unit', timeout: 180, env: unit_env)
test('test-storage-lost',
  executable('test-storage-lost', 'test-storage-lost.c', link_with: [storage_world_lib],
    dependencies: [check_dep, storage_dep, sim_dep]),
  protocol: 'tap', suite: 'unit', timeout: 120, env: unit_env)
test('test-storage-retire',
  executable('test-storage-retire', 'test-storage-retire.c', link_with: [storage_world_lib],
    dependencies: [check_dep, storage_dep, sim_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)
test('test-storage-recovery',
  executable('test-storage-recovery', 'test-storage-recovery.c', link_with: [storage_world_lib],
    dependencies: [check_dep, storage_dep, sim_dep]),
  protocol: 'tap', suite: 'unit', timeout: 60, env: unit_env)
