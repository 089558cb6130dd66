# SPDX-License-Identifier: Apache-2.0
# Small exhaustive models of the rules (explore.h). Fields of a state are bytes on purpose, so
# -Wconversion would ask for a cast in every assignment: it is off here and only here.
explore_lib = static_library('explore', 'explore.c', include_directories: tests_inc, dependencies: [common_dep],
  c_args: ['-Wno-conversion'])
foreach name : ['backup', 'shipping', 'rebuild', 'survivor', 'digests', 'relay', 'guard', 'device-pair', 'replication', 'narrow', 'undo',
                'notify', 'mount-holders', 'database', 'overtake', 'late-grant',
                'quorum', 'leader-lease', 'handoff', 'horizon', 'caching', 'outside', 'dentries', 'suspend', 'clocks',
                'early-write', 'exclusive-rename', 'lock-turns', 'deadlock', 'name-log', 'replace', 'writeback', 'quota', 'credit',
                'snapshots', 'snapshot-barrier', 'mirror', 'clones', 'expect', 'addresses', 'salvage', 'journal', 'evict', 'lost',
                'index-gap', 'file-gap', 'gap-restore', 'unclean-repair', 'versions', 'retention', 'owner',
                'stripe-holders', 'stripe-collect', 'stripe-recode', 'fragment-blocks', 'fragment-corruption', 'fragment-gaps',
                'layout-removal', 'layout-restore', 'returning-disk', 'class-claims', 'mtime', 'resend', 'blocked-recall',
                'lagging', 'newcomers', 'acknowledged', 'revoked-keys', 'disk-test', 'snapshot-space']
  test('model-' + name,
    executable('model-' + name, name + '.c', link_with: explore_lib,
      include_directories: include_directories('..'),
      dependencies: [common_dep, xxhash_dep], c_args: ['-Wno-conversion']),
    protocol: 'tap', suite: 'model', timeout: 300, env: fast_malloc_env)
endforeach
# This one runs the state machine's own arithmetic.
test('model-expiry',
  executable('model-expiry', 'expiry.c', '../../src/meta/fsm/expiry_horizon.c', link_with: explore_lib, include_directories: tests_inc,
    dependencies: [common_dep, xxhash_dep]),
  protocol: 'tap', suite: 'model', timeout: 300, env: fast_malloc_env)
# This one runs the client's own bounds.
test('model-size',
  executable('model-size', 'size.c', '../../src/client/inodes/size_bounds.c', link_with: explore_lib, include_directories: tests_inc,
    dependencies: [common_dep, xxhash_dep], c_args: ['-Wno-conversion']),
  protocol: 'tap', suite: 'model', timeout: 300, env: fast_malloc_env)
# This one explores the storage node's own decision.
test('model-retire',
  executable('model-retire', 'retire.c', link_with: explore_lib, include_directories: include_directories('..'),
    dependencies: [storage_dep, xxhash_dep], c_args: ['-Wno-conversion']),
  protocol: 'tap', suite: 'model', timeout: 300, env: fast_malloc_env)
test('model-promise',
  executable('model-promise', 'promise.c', link_with: explore_lib, include_directories: include_directories('..'),
    dependencies: [common_dep, xxhash_dep], c_args: ['-Wno-conversion']),
  protocol: 'tap', suite: 'model', timeout: 300, env: fast_malloc_env)
