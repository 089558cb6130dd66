# SPDX-License-Identifier: Apache-2.0
# The simulated world. tests_inc is the include root of "sim/...".
tests_inc = include_directories('..')
fs = import('fs')
sim_lib = static_library('tc_sim', files('sim_disk.c', 'sim_env.c', 'sim_link.c', 'sim_net.c'),
  include_directories: tests_inc, dependencies: [common_dep])
sim_dep = declare_dependency(link_with: sim_lib, include_directories: tests_inc, dependencies: [common_dep])

# The whole cluster: needs every library.
cluster_sources = files('actor.c', 'checks/check_backups.c', 'checks/check_client.c', 'checks/check_leader.c',
  'cluster.c', 'command_line.c', 'damage.c', 'workloads/guests.c', 'keyring.c', 'lockers.c',
  'look.c', 'names.c', 'nemesis.c', 'nemesis_cut.c', 'faults/nemesis_full.c', 'nemesis_hurt.c', 'nemesis_members.c', 'faults/nemesis_mounts.c',
  'checks/changes.c', 'checks/excuses.c', 'faults/nemesis_evict.c',
  'faults/hardware.c', 'checks/holdings.c', 'faults/nemesis_classes.c', 'faults/nemesis_machine.c',
  'faults/nemesis_sync.c', 'kernel.c', 'faults/nemesis_host.c', 'nemesis_move.c', 'faults/nemesis_replicas.c', 'operator.c', 'registers.c', 'restore.c',
  'rules.c', 'workloads/workload_scans.c', 'workloads/workload_snapshots.c', 'workloads/workload_trash.c', 'workloads/workload_walks.c', 'turns.c', 'workload.c')
cluster_lib = static_library('tc_cluster', cluster_sources, include_directories: tests_inc,
  dependencies: [sim_dep])

if not sanitized # It tests the workloads against a fake filesystem; `sim` runs them under the sanitizers.
  test('test-models',
    executable('test-models', 'test-models.c', 'fake.c', link_with: cluster_lib, include_directories: tests_inc,
      dependencies: [check_dep, sim_dep, namespace_dep, storage_dep]),
    protocol: 'tap', suite: 'sim', timeout: 120, env: {'CK_TAP_LOG_FILE_NAME': '-', 'CK_VERBOSITY': 'silent'})
endif

# The oracles, which judge whether Tercet's own actions destroy data.
oracle_lib = static_library('oracle', 'checks/oracle.c', 'checks/oracle_probe.c', 'checks/oracle_retention.c', 'faults/kv_faults.c', 'checks/fragment_probe.c',
  'faults/stripe_faults.c', 'checks/stub_oracle.c', 'checks/stripe_oracle.c', 'checks/stripe_tidy.c', include_directories: tests_inc, dependencies: [sim_dep])

sim_exe = executable('sim', 'sim_main.c', 'sim_options.c', 'checks.c', 'checks/check_digests.c', 'check_fence.c', 'checks/check_issued.c', 'check_raft.c', 'coverage.c',
  'checks/check_losses.c', 'checks/check_sessions.c', 'workloads/restore_work.c', 'workloads/stripe_archive.c', 'workloads/stripe_work.c', 'workloads/workload_outages.c', 'workloads/workload_quota.c',
  'checks/census.c', 'checks/class_follower.c', 'workloads/class_moves.c', 'checks/protection.c', 'checks/protection_status.c', 'workloads/replica_work.c',
  link_with: [oracle_lib, cluster_lib], include_directories: tests_inc,
  dependencies: [sim_dep, meta_dep, storage_dep, client_dep, admin_dep])

scene_lib = static_library('scene', 'scene.c', 'cases/everyday.c', 'cases/stripes.c', 'cases/stripes_calls.c', link_with: oracle_lib,
  include_directories: tests_inc, dependencies: [check_dep, sim_dep])

# Scripted cases, by theme.
foreach source : ['cases/test-cases-classes',
  'cases/test-cases-backup', 'cases/test-cases-shipping', 'cases/test-cases-near', 'cases/test-cases-relay', 'cases/test-cases-slow-links',
  'cases/test-cases-replicas',
  'cases/test-cases-narrow', 'cases/test-cases-lock-turns', 'cases/test-cases-lease-turns', 'cases/test-cases-events', 'cases/test-cases-missing-disks',
  'cases/test-cases-gaps', 'cases/test-cases-stripes', 'cases/test-cases-jobs', 'cases/test-cases-encoder', 'cases/test-cases-stub-reads',
  'cases/test-cases-seal',
  'cases/test-cases-lost', 'cases/test-cases-prefetch', 'cases/test-cases-direct-reads',
  'cases/test-cases-statistics', 'cases/test-cases-reads', 'cases/test-cases-expect', 'cases/test-cases-large-directories', 'cases/test-cases-creates',
  'cases/test-cases-saves', 'cases/test-cases-class-restore', 'cases/test-cases-fragment-store',
  'cases/test-cases-failover', 'cases/test-cases-mirror', 'cases/test-cases-liveness', 'cases/test-cases-guard', 'cases/test-cases-addresses', 'cases/test-cases-follow',
  'cases/test-cases-truncate', 'cases/test-cases-writeback', 'cases/test-cases-dentries', 'cases/test-cases-snapshots', 'cases/test-cases-clones', 'test-cases',
  'cases/test-cases-former-holders', 'cases/test-cases-resend', 'cases/test-cases-blocked-recall',
  'test-cases-caching', 'cases/test-cases-clocks', 'cases/test-cases-expiry', 'cases/test-cases-write-once',
  'cases/test-cases-finder', 'cases/test-cases-late-grants',
  'cases/test-cases-class-sharing',
  'cases/test-cases-class-space',
  'test-cases-data', 'cases/test-cases-detection', 'test-cases-disks', 'cases/test-cases-session-end',
  'test-cases-faults', 'cases/test-cases-full', 'cases/test-cases-takeover', 'cases/test-cases-keys', 'test-cases-locks', 'cases/test-cases-quota',
  'cases/test-cases-retire', 'cases/test-cases-streams', 'cases/test-cases-bulk-changes',
  'cases/test-cases-replace', 'cases/test-cases-restore', 'cases/test-cases-rot', 'test-cases-rules', 'cases/test-cases-suspend', 'cases/test-cases-space',
  'cases/test-cases-retention', 'cases/test-cases-owners', 'cases/test-cases-block-counts',
  'cases/test-cases-survivor', 'cases/test-cases-batched-lookup', 'cases/test-cases-fencing', 'cases/test-cases-direct-writes', 'cases/test-cases-trash']
  cases = fs.name(source)
  test(cases,
    executable(cases, source + '.c', link_with: [scene_lib, cluster_lib], include_directories: tests_inc, override_options: cold_code,
      dependencies: [check_dep, sim_dep, meta_dep, storage_dep, client_dep]),
    protocol: 'tap', suite: 'sim', timeout: 300, # a crash in the simulated world loses a node's memory
    env: {'CK_TAP_LOG_FILE_NAME': '-', 'CK_VERBOSITY': 'silent', 'ASAN_OPTIONS': 'detect_leaks=0:abort_on_error=1'})
endforeach

# Scripted cases for the path layer.
pathfs_scene_lib = static_library('pathfs_scene', 'cases/pathfs_scene.c', c_args: '-DSWEEP_STRIDE=' + (sanitized ? '5' : '1'),
  include_directories: tests_inc, dependencies: [check_dep, sim_dep])
foreach source, layer : {'cases/test-cases-lifecycle': gateway_dep, 'cases/test-cases-pathfs': pathfs_dep, 'cases/test-cases-resolve': pathfs_dep}
  cases = fs.name(source)
  test(cases,
    executable(cases, source + '.c', link_with: [pathfs_scene_lib, scene_lib, cluster_lib], include_directories: tests_inc,
      override_options: cold_code, dependencies: [check_dep, sim_dep, meta_dep, storage_dep, layer]),
    protocol: 'tap', suite: 'sim', timeout: 300,
    env: {'CK_TAP_LOG_FILE_NAME': '-', 'CK_VERBOSITY': 'silent', 'ASAN_OPTIONS': 'detect_leaks=0:abort_on_error=1'})
endforeach

# Scripted cases that use src/admin.
foreach source : ['cases/test-cases-admin',
  'cases/test-cases-audit', 'cases/test-cases-rows', 'cases/test-cases-fragment-repair', 'cases/test-cases-holder-status', 'cases/test-cases-promises',
  'cases/test-cases-rescue', 'cases/test-cases-sites', 'cases/test-cases-file-gaps']
  cases = fs.name(source)
  test(cases,
    executable(cases, source + '.c', link_with: [scene_lib, cluster_lib], include_directories: tests_inc,
      override_options: cold_code, dependencies: [check_dep, sim_dep, meta_dep, storage_dep, client_dep, admin_dep]),
    protocol: 'tap', suite: 'sim', timeout: 300,
    env: {'CK_TAP_LOG_FILE_NAME': '-', 'CK_VERBOSITY': 'silent', 'ASAN_OPTIONS': 'detect_leaks=0:abort_on_error=1'})
endforeach

# Scripted cases that follow the advice of `tercet status`.
advice_lib = static_library('advice', 'cases/advice.c', include_directories: tests_inc, dependencies: [check_dep, sim_dep])
foreach subject : ['classes', 'files', 'holders', 'losses', 'nodes', 'servers', 'space']
  cases = 'test-cases-advice-' + subject
  test(cases,
    executable(cases, 'cases' / cases + '.c', link_with: [advice_lib, scene_lib, cluster_lib], include_directories: tests_inc,
      override_options: cold_code, dependencies: [check_dep, sim_dep, meta_dep, storage_dep, client_dep, admin_dep]),
    protocol: 'tap', suite: 'sim', timeout: 300,
    env: {'CK_TAP_LOG_FILE_NAME': '-', 'CK_VERBOSITY': 'silent', 'ASAN_OPTIONS': 'detect_leaks=0:abort_on_error=1'})
endforeach

# Sanitizer builds repeat only the first seeds of each random run.
fewer = sanitized ? ['--runs=1'] : []
fewer_varied = sanitized ? ['--runs=2'] : []

# Uploads: the gateway's handlers, without HTTP.
sim_gateway = executable('sim-gateway', 'programs/gateway_main.c', 'programs/gateway_edits.c', 'programs/fake_http.c', 'programs/seed_runner.c', link_with: cluster_lib,
  include_directories: tests_inc, dependencies: [sim_dep, meta_dep, storage_dep, client_dep, gateway_dep])
test('sim gateway', sim_gateway, args: ['--runs=5', '--time=4'] + fewer, suite: 'sim', timeout: 300,
  env: {'ASAN_OPTIONS': 'detect_leaks=0:abort_on_error=1'})
sim_gateway_names = executable('sim-gateway-names', 'programs/gateway_names.c', 'programs/fake_http.c', 'programs/seed_runner.c', link_with: cluster_lib,
  include_directories: tests_inc, dependencies: [sim_dep, meta_dep, storage_dep, client_dep, gateway_dep])
test('sim gateway names', sim_gateway_names, args: ['--runs=6', '--time=4'] + fewer_varied, suite: 'sim', timeout: 300,
  env: {'ASAN_OPTIONS': 'detect_leaks=0:abort_on_error=1'})

# Versioned directories. The wrapper checks their invariants after every log entry.
sim_versions = executable('sim-versions', 'programs/versions_main.c', 'programs/seed_runner.c', link_with: cluster_lib, link_args: '-Wl,--wrap=fsm_apply',
  include_directories: tests_inc, dependencies: [sim_dep, meta_dep, storage_dep, pathfs_dep])
test('sim versions', sim_versions, args: ['--runs=7', '--time=6'] + fewer_varied, suite: 'sim', timeout: 300,
  env: {'ASAN_OPTIONS': 'detect_leaks=0:abort_on_error=1'})

# Volumes that move between their owners.
sim_owners = executable('sim-owners', 'programs/owners_main.c', 'checks/check_losses.c', 'checks/check_sessions.c', 'programs/seed_runner.c', link_with: cluster_lib,
  include_directories: tests_inc,
  dependencies: [sim_dep, meta_dep, storage_dep, client_dep])
test('sim owners', sim_owners, args: ['--runs=5', '--time=15'] + fewer_varied, suite: 'sim', timeout: 300,
  env: {'ASAN_OPTIONS': 'detect_leaks=0:abort_on_error=1'})

# What status and ok-to-stop promise. Twenty seeds combine each layout with each group of faults.
sim_verdict = executable('sim-verdict', 'programs/verdict_main.c', 'programs/seed_runner.c', link_with: cluster_lib, include_directories: tests_inc,
  dependencies: [sim_dep, meta_dep, storage_dep, client_dep, admin_dep])
test('sim verdict', sim_verdict, args: ['--runs=20', '--time=5'] + fewer_varied, suite: 'sim', timeout: 600,
  env: {'ASAN_OPTIONS': 'detect_leaks=0:abort_on_error=1'})

# A cluster fills up and has mishaps, and the advice of status must make it healthy again.
sim_life = executable('sim-life', 'programs/life_commands.c', 'programs/life_hosts.c', 'programs/life_main.c', 'programs/life_operator.c', 'programs/life_outages.c', 'programs/life_space.c',
  'programs/life_status.c', 'programs/life_troubles.c', 'programs/life_user.c', 'programs/seed_runner.c', link_with: cluster_lib,
  include_directories: tests_inc, dependencies: [sim_dep, meta_dep, storage_dep, client_dep, admin_dep])
test('sim life', sim_life, args: ['--runs=2'] + fewer, suite: 'sim', timeout: 600, env: {'ASAN_OPTIONS': 'detect_leaks=0:abort_on_error=1'})
if not sanitized
  # Each trouble alone, without and with a storage class.
  test('sim life each', sim_life, args: ['--seed=0', '--runs=54'], suite: 'sim', timeout: 600, env: {'TC_STORY': 'each'})
endif

# The oracle for replicas, under combined faults.
sim_custody = executable('sim-custody', 'programs/custody_main.c', 'programs/custody_faults.c', 'programs/custody_work.c', link_with: [oracle_lib, cluster_lib],
  include_directories: tests_inc, dependencies: [sim_dep, meta_dep, storage_dep, client_dep])
test('sim custody', sim_custody, args: sanitized ? ['--runs=3'] : ['--runs=60', '--require-coverage'], suite: 'sim', timeout: 600,
  env: {'ASAN_OPTIONS': 'detect_leaks=0:abort_on_error=1'})
test('sim custody classes', sim_custody, args: ['--classes', '--runs=12'] + fewer_varied, suite: 'sim', timeout: 600,
  env: {'ASAN_OPTIONS': 'detect_leaks=0:abort_on_error=1'})

# A few seeds in every test run; `sim --runs=N --seed=M` is the soak. The same seeds each time: a failure replays.
foreach faults : ['none', 'all', 'net,kill-store,partition', 'kill-meta,pause,power', 'kill-client,partition,clock']
  test('sim ' + faults, sim_exe, args: [faults == 'all' ? '--runs=3' : '--runs=1', '--time=8', '--faults=' + faults] + fewer,
    suite: 'sim', timeout: 300)
endforeach
test('sim swarm', sim_exe, args: ['--swarm', '--runs=12', '--time=4', '--coverage'] + fewer_varied, suite: 'sim', timeout: 300)
test('sim kernel', sim_exe, args: ['--swarm', '--kernel', '--runs=8', '--time=4'] + fewer_varied, suite: 'sim', timeout: 300)
test('sim locks', sim_exe, args: ['--swarm', '--lockers', '--runs=6', '--time=4'] + fewer_varied, suite: 'sim', timeout: 300)
test('sim outlive', sim_exe, args: ['--outlive', '--runs=1', '--time=8', '--faults=kill-client,kill-meta,net,pause'], suite: 'sim', timeout: 300)
test('sim behind outlive', sim_exe, args: ['--behind', '--outlive', '--runs=3', '--time=6', '--faults=kill-client,kill-meta,net,pause'] + fewer, suite: 'sim', timeout: 300)
test('sim evict', sim_exe, args: ['--evict', '--kernel', '--behind', '--outlive', '--runs=3', '--time=6', '--faults=kill-client,kill-meta,net,pause'] + fewer, suite: 'sim', timeout: 300)
test('sim behind', sim_exe, args: ['--swarm', '--behind', '--runs=8', '--time=4'] + fewer_varied, suite: 'sim', timeout: 300)
test('sim scans', sim_exe, args: ['--work=scans', '--behind', '--faults=all', '--runs=4', '--time=12'] + fewer, suite: 'sim', timeout: 300)
test('sim walks', sim_exe, suite: 'sim', timeout: 300,
  args: ['--behind', '--outlive', '--work=walks', '--runs=3', '--time=14', '--faults=kill-client,kill-meta,net,pause'] + fewer)
test('sim outages', sim_exe, suite: 'sim', timeout: 300,
  args: ['--behind', '--work=outages', '--runs=8', '--time=6', '--faults=cut'] + fewer_varied)
test('sim quota', sim_exe, args: ['--swarm', '--behind', '--quota', '--runs=4', '--time=4'] + fewer, suite: 'sim', timeout: 300)
test('sim clones', sim_exe, args: ['--swarm', '--clones', '--snapshots', '--runs=4', '--time=4'] + fewer, suite: 'sim', timeout: 300)
test('sim evictions', sim_exe, suite: 'sim', timeout: 300,
  args: ['--runs=2', '--time=12', '--faults=evict,kill-meta,kill-store'] + fewer)
test('sim snapshots without a host', sim_exe, suite: 'sim', timeout: 300,
  args: ['--snapshots', '--clones', '--runs=3', '--time=12', '--stores=3', '--faults=host,kill-meta'] + fewer)
test('sim backups', sim_exe, args: ['--swarm', '--backups', '--runs=8', '--time=6'] + fewer_varied, suite: 'sim', timeout: 300)
test('sim relay', sim_exe, suite: 'sim', timeout: 300,
  args: ['--relay', '--runs=3', '--time=6', '--stores=5', '--faults=move,net,partition,pause,kill-store,kill-client'] + fewer)
test('sim distant', sim_exe, suite: 'sim', timeout: 300,
  args: ['--distant', '--relay', '--runs=3', '--time=10', '--faults=net,partition,pause,kill-store,kill-client'] + fewer)
test('sim moves', sim_exe, args: ['--runs=1', '--time=8', '--stores=5', '--faults=move'], suite: 'sim', timeout: 300)
test('sim moves and faults', sim_exe, suite: 'sim', timeout: 300,
  args: ['--runs=3', '--time=8', '--stores=5', '--faults=move,net,partition,kill-store,kill-client,kill-meta'] + fewer)
test('sim classes', sim_exe, suite: 'sim', timeout: 300,
  args: ['--runs=2', '--time=10', '--stores=7', '--clients=1', '--faults=classes,move,nodes,net,kill-store,kill-meta'] + fewer)
test('sim stripes', sim_exe, suite: 'sim', timeout: 300,
  args: ['--runs=5', '--time=8', '--stores=5', '--clients=1', '--actors=1', '--work=turns', '--snapshots', '--clones',
    '--faults=classes,rot,move,kill-store,power'] + (sanitized ? fewer : ['--coverage', '--require-coverage']))
test('sim stripes swarm', sim_exe, args: ['--swarm', '--faults=classes', '--runs=5', '--time=5'] + fewer, suite: 'sim', timeout: 300)
test('sim replicas', sim_exe, suite: 'sim', timeout: 300,
  args: ['--runs=3', '--time=6', '--stores=5', '--faults=replicas,net,partition,power,kill-store,kill-client,kill-meta'] + fewer)
test('sim rot', sim_exe, args: ['--runs=1', '--time=8', '--faults=rot,kill-store,kill-client,net,partition'], suite: 'sim',
  timeout: 300)
test('sim damage', sim_exe, args: ['--runs=2', '--time=5', '--stores=4', '--faults=damage,kill-meta,power'] + fewer, suite: 'sim',
  timeout: 300)
test('sim members', sim_exe, suite: 'sim', timeout: 300,
  args: ['--runs=2', '--time=5', '--stores=4', '--faults=members,nodes,kill-meta,kill-store,partition,net'] + fewer)
test('sim keys', sim_exe, args: ['--swarm', '--keys', '--runs=8', '--time=5'] + fewer_varied, suite: 'sim', timeout: 300)
test('sim full disks', sim_exe, args: ['--runs=1', '--time=8', '--faults=full,kill-meta,kill-store,power'], suite: 'sim', timeout: 300)
test('sim mounts', sim_exe, args: ['--runs=1', '--time=12', '--faults=mounts,kill-meta,net'], suite: 'sim', timeout: 300)
test('sim restores', sim_exe, args: ['--restores', '--behind', '--runs=3', '--time=12'] + fewer, suite: 'sim', timeout: 300)
test('sim restores and moves', sim_exe, args: ['--restores', '--runs=1', '--time=12', '--stores=5', '--faults=move,net,kill-store'],
  suite: 'sim', timeout: 300)
test('sim restores and classes', sim_exe, suite: 'sim', timeout: 300,
  args: ['--restores', '--runs=1', '--time=12', '--stores=5', '--faults=classes,move,kill-store'])
test('sim restores and replicas', sim_exe, args: ['--restores', '--runs=2', '--time=12', '--stores=5', '--faults=replicas,net,kill-store'],
  suite: 'sim', timeout: 300)
test('sim lost disks', sim_exe, args: ['--runs=3', '--time=4', '--faults=all,erase'] + fewer, suite: 'sim', timeout: 300)

# The simulators' command lines, the driver of tools/soak, and the order of random draws.
if not sanitized
  test('sim options', find_program('python3'), suite: 'sim', timeout: 600, args: ['-B', files('test-options.py', 'soak.py'),
    sim_exe, sim_custody, sim_gateway, sim_gateway_names, sim_life, sim_owners, sim_verdict, sim_versions])
  first_seed = 1000000 + 1000 * import('fs').read('../tiers/counter').strip().to_int()
  test('sim new seeds', find_program('soak.py'), suite: 'sim', timeout: 600,
    args: [meson.project_build_root(), '--first-seed=@0@'.format(first_seed), '--rounds=1', '--jobs=1'])
  test('sim soak driver', find_program('python3'), args: ['-B', files('test-soak.py')], suite: 'lint', timeout: 300)
  test('sim draw order', find_program('lint-draws.py'), args: meson.project_source_root(), suite: 'lint', protocol: 'tap', timeout: 120)
endif

# tools/test compiles its AddressSanitizer build with Clang, and the optimized one with GCC.
if get_option('b_sanitize').contains('address') and import('fs').is_dir('../../build-test')
  test('sim replay', find_program('python3'), suite: 'compilers', protocol: 'tap', timeout: 600,
    args: ['-B', files('test-replay.py'), meson.project_source_root() / 'build-test', meson.project_build_root()])
endif

# With a rule off some seed must fail, else the simulation proves nothing about it. The suite "rules" looks for seeds
# anew, "rules-known" replays those that are known.
if get_option('test_rules')
  python = import('python').find_installation('python3')
  test('rules', python, args: [files('rules.py'), sim_exe, '--full'], suite: 'rules', protocol: 'tap', timeout: 1800)
  test('rules noticed', python, args: [files('noticed.py'), meson.project_build_root() / 'tests',
    meson.project_source_root() / 'tests'], suite: 'rules-noticed', protocol: 'tap', timeout: 900)
  test('rules known', python, args: [files('rules.py'), sim_exe], suite: 'rules-known', protocol: 'tap', timeout: 900)
endif
