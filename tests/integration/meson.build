# SPDX-License-Identifier: Apache-2.0
# Real daemons and real mounts. A name in one of the lists stands for test-NAME.py, and further words are its arguments.
# The tests start in the order of the lists, so keep the longest ones near the top.

# tools/test runs these.
default_tests = [
  'basic',
  'two-mounts',
  'kernel-caches',
  'gateway-cluster',
  'size-races',
  'io-paths',
  'fencing',
  'interrupted-reads',
  'full-reads',
  'quota',
  'quota-exact',
  'creates',
  'fallocate-trash',
  'file-options',
  'keys',
  'mount-memory',
  'relay routes',
  'shares',
  'shared-names',
  'shared-writes',
  'permission-races',
  'trash',
  'trash-restore',
  'crash',
  'locks',
  'takeover',
  'full',
  'members',
  'elections',
  'events',
  'top',
  'notify',
  'smart',
  'extremes',
  'nodes',
  'replicas',
  'replicas corrupt',
  'lost-disk',
  'scrub',
  'damaged',
  'lost-blocks',
  'index',
  'gone',
  'restore-counters',
  'salvage',
  'meta-backup',
  'upgrade',
  'released',
  'previous data',
  'previous data second',
  'previous data third',
  'clones',
  'csi-controller',
  'snapshots',
  'snapshot-restore',
  'mirror',
  'snapshot-access',
  'snapdir',
  'confinement',
  'csi-node',
  'foreign-paths',
  'snapshot-admin',
  'schedule',
  'clock-jump',
  'versions',
  'truncate',
  's3',
  's3-etags',
  's3-forms',
  's3-requests',
  's3-roles',
  's3-web',
  's3-dirs',
  's3-reads',
  's3-public',
  's3-access',
  's3-lifecycle',
  'gateway',
  'gateway-files',
  'gateway-limits',
  'gateway-access',
  'gateway-uploads',
  'gateway-conditions',
  'gateway-http',
  'gateway-manage',
  'gateway-trash',
  'library',
  'library-errors',
  'library-install',
  'library-threads',
  'linked-renames',
  'moved-directories',
  'setup',
  'suspend',
  'slow-operations',
  'power',
  'clocks',
  'command-line',
  'edited-files',
  'command-table',
  'errors',
  'quickstart-keys',
  'quickstart-users',
  'docs readme',
  'boot',
  'container',
  'contend',
  'csi-protocol',
  'handles',
  'daemon-start',
  'mount',
  'mount-stop',
  'mount-system',
  'replace',
  'restore',
  'metadata-mode',
  'missed-dentries',
  'sparse',
  'stale-reads',
  'wiretap',
  'umount',
  'umount-paths',
  'usage',
]

# tools/test also runs these, but --full replaces each with a variant that does the same and more.
abridged_tests = ['memory', 'metrics']

# Only tools/test --full runs these: tests that need the packages of `install-deps --tests`, and long runs.
full_tests = [
  'gateway-web',
  's3-browser',
  's3-pages',
  'memory phases',
  'memory leases',
  'memory bursts',
  'auto-backup',
  'recipes',
  'db-failover postgresql',
  'db-failover mariadb',
  'dovecot',
  'tdb',
  'auto-backup second',
  'drill-clients replaced',
  'drill-clients repair',
  'drill-keys',
  'drill-rebuild moved',
  'drill-rebuild missing',
  'drill-rebuild single',
  'drill-rebuild running',
  'drill-newest lost',
  'drill-newest rolled-back',
  'drill-restore recover',
  'drill-restore load',
  'fault-tolerance',
  'near',
  'previous upgrade',
  'previous upgrade second',
  'previous upgrade third',
  'relay limits',
  'relay first',
  'relay second',
  'replicas hosts',
  'replicas narrowed',
  'replicas third',
  'rollback first',
  'rollback second',
  'rollback third',
  'rollback previous',
  'drill-servers another-address',
  'drill-servers same-address',
  'drill-servers surviving-disk',
  'drill-servers five',
  'drill-servers retire',
  'drill-addresses one',
  'drill-addresses all',
  'drill-addresses swapped',
  'life',
  'fast flushes',
  'fast halves',
  'fast moves',
  'fast full',
  'drill-fast guide',
  'drill-fast hosts',
  'drill-disks replace',
  'drill-disks corrupt',
  'drill-disks power',
  'drill-disks lost-key',
  'confinement second',
  'previous-trash',
  'fast third',
  'shared-writes third',
  'fencing d21ffa7',
  'umount-paths third',
  'csi-controller kills model',
  'mirror-faults',
  'mirror-remote',
  'mirror-drill',
  'bad-disk',
  'corrupt-meta',
  'corrupt-database',
  'broken',
  'shallow-clone',
  's3-clients faults',
  's3-clients transfers',
  'systemd',
  'systemd-order',
  'docs installing',
  'secrets',
  'rolling',
  'survivor servers',
  'survivor disks',
  'survivor five',
  'prometheus',
  'metrics promtool',
  'package',
  'full-shared',
  'full-shared ext4',
  'client',
  'meta-once',
  'meta-clocks',
  'host-names',
  'late-dns',
  'addresses',
  'directories',
  'missing-disks',
  'unreachable',
  'ready',
  'full-inodes',
  'full-restart',
  'full-restart ext4 bytes',
  'full-restart xfs bytes',
  'full-restart btrfs bytes',
  'full-reserve ext4',
  'full-reserve xfs',
  'full-reserve btrfs',
  'powerfs',
  'syscalls',
  'btrfs',
  'bench',
  'gateway-memory',
  'manifests compose',
  'manifests kubernetes',
  'manifests kubernetes-plaintext',
]

# tools/test --full repeats these with synchronous metadata, which clusters that were created by 0.1.0 use.
synced_tests = ['two-mounts', 'crash', 'takeover', 'basic', 'contend', 'replace']

# tools/test --full repeats these in the AddressSanitizer build, where any report or leak of a daemon is a failure.
sanitized_tests = ['basic', 'busy-exit', 'csi-protocol', 'gateway', 'handles', 's3', 's3-etags', 's3-forms', 's3-lifecycle', 's3-public', 's3-web']
sanitized_tests += ['csi-node']

# These scripts do not test the servers' disks, so their clusters keep their data in memory, as do the synced repeats.
ram_tests = [
  's3-reads',
  'csi-node',
  'busy-exit', 'client', 'clocks', 'clones', 'contend', 'creates', 'extremes', 'gateway', 'gateway-access', 'gateway-conditions',
  'gateway-files', 'gateway-http', 'gateway-manage', 'gateway-memory', 'gateway-trash', 'gateway-uploads', 'gateway-web',
  'handles', 'interrupted-reads', 'kernel-caches', 'keys', 'library', 'library-errors', 'library-threads', 'linked-renames',
  'locks', 'memory', 'meta-clocks', 'mirror', 'mirror-faults', 'mirror-remote', 'mount', 'mount-memory', 'takeover',
  'previous-trash', 'quota', 'quota-exact', 'replace', 'restore', 's3', 's3-clients', 's3-etags',
  'secrets', 'metadata-mode', 'shared-names',
  'shares', 'size-races', 'suspend', 'snapdir', 'snapshot-access', 'snapshot-restore', 'snapshots', 'stale-reads', 'trash-restore',
  'two-mounts', 'upgrade', 'usage', 'versions', 'replicas', 'shared-writes', 's3-web', 's3-browser',
  's3-dirs', 's3-requests', 's3-roles', 's3-pages', 'gateway-limits', 'moved-directories', 'db-failover', 'dovecot', 'tdb',
  's3-forms', 's3-lifecycle', 's3-public', 's3-access', 'mount-stop', 'missed-dentries',
]

executable('client-driver', 'client-driver.c', dependencies: [client_dep])
executable('relay-driver', 'relay-driver.c', dependencies: [admin_dep, storage_dep])
executable('library-threads', 'library-threads.c', dependencies: [libtercet_dep, threads_dep])
executable('liar', 'liar.c', dependencies: [admin_dep])
if have_csi
  executable('csi-driver', 'csi-driver.c', dependencies: [csi_dep])
endif
foreach name : ['fake-clock', 'hosts', 'bad-readdir', 'slow-sync', 'slow-notify', 'lockless-notify', 'old-kernel', 'die-after-reply']
  shared_library(name, name + '.c', override_options: ['b_sanitize=none'])
endforeach

integration_env = {'TERCET_BUILD': meson.project_build_root()}
runs = [
  # prefix of the name, tests, suites, additional environment
  ['integration-', default_tests, ['integration'], {}],
  ['integration-', abridged_tests, ['integration', 'abridged'], {}],
  ['integration-', full_tests, ['integration', 'full'], {}],
  ['integration-synced-', synced_tests, ['integration', 'full'], {'TERCET_MOUNT_OPTIONS': 'names=synced', 'TERCET_BRIEF': '1'}],
]
if get_option('b_sanitize').contains('address')
  runs += [['sanitized-', sanitized_tests, ['sanitized'], {'TERCET_SANITIZED': '1', 'TERCET_BRIEF': '1'}]]
endif
foreach run : runs
  foreach line : run[1]
    script = ''
    args = []
    foreach word : line.split()
      if script == ''
        script = 'test-' + word + '.py'
      else
        args += word
      endif
    endforeach
    in_ram = line.split()[0] in ram_tests or run[0] == 'integration-synced-' ? {'TERCET_DATA_IN_RAM': '1'} : {}
    test(run[0] + '-'.join(line.split()), find_program(script), args: args, suite: run[2], timeout: 600,
      env: integration_env + run[3] + in_ram)
  endforeach
endforeach

# This test counts elections, so it runs last and alone.
test('integration-stalls', find_program('test-stalls.py'), suite: ['integration', 'full'], timeout: 600, env: integration_env,
  is_parallel: false, priority: -1)
test('contest', find_program('../chaos/test-contest.py'), suite: 'tools', timeout: 60)
