# SPDX-License-Identifier: Apache-2.0
# Measurements of single parts; built with everything else, run by hand.
executable('env-rtt', 'env-rtt.c', dependencies: [common_dep])
executable('zmq-floor', 'zmq-floor.c', dependencies: [zmq_dep])
executable('bench-storage', 'bench-storage.c', link_with: [storage_world_lib], include_directories: include_directories('../tests/unit'),
  dependencies: [check_dep, storage_dep, sim_dep])
executable('bench-meta', 'bench-meta.c', dependencies: [client_dep])
executable('bench-namespace', 'bench-namespace.c', 'namespace-mount.c', 'namespace-restart.c',
  dependencies: [meta_fsm_dep, replica_dep, threads_dep])
executable('bench-batch', 'bench-batch.c', link_with: [op_batch_lib], include_directories: include_directories('../tests'),
  dependencies: [meta_fsm_dep])
executable('bench-fsm', 'bench-fsm.c', link_with: [fsm_world_lib], include_directories: include_directories('../tests'),
  dependencies: [check_dep, meta_fsm_dep])
executable('delay', 'delay.c')
executable('slow-disk', 'slow-disk.c', dependencies: [fuse_dep])
executable('fill-index', 'fill-index.c', dependencies: [storage_dep])
executable('bench-history', 'bench-history.c', dependencies: [storage_dep])
