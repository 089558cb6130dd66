# SPDX-License-Identifier: Apache-2.0
# Real daemons and real mounts. Each script declares its own runs and tags; see README.md.

executable('client-driver', 'client-driver.c', dependencies: [client_dep])
executable('relay-driver', 'programs/relay-driver.c', dependencies: [admin_dep, storage_dep])
executable('library-threads', 'programs/library-threads.c', dependencies: [libtercet_dep, threads_dep])
executable('liar', 'programs/liar.c', dependencies: [admin_dep])
executable('class-driver', 'programs/class-driver.c', dependencies: [admin_dep])
executable('notify-holder', 'programs/notify-holder.c', dependencies: [admin_dep])
executable('call-32', 'programs/call-32.c', override_options: ['b_sanitize=none'])
if have_csi
  executable('csi-driver', 'programs/csi-driver.c', dependencies: [csi_dep])
endif
foreach source : ['fake-clock.c', 'slow-sync.c', 'programs/hosts.c', 'programs/bad-readdir.c', 'programs/slow-notify.c',
    'programs/lockless-notify.c', 'programs/old-kernel.c', 'programs/old-proc.c', 'programs/die-after-reply.c']
  shared_library(import('fs').stem(source), source, override_options: ['b_sanitize=none'])
endforeach

integration_env = {'TERCET_BUILD': meson.project_build_root()}
declared = run_command(find_program('meson_tests.py'), check: false)
if declared.returncode() != 0
  error(declared.stderr())
endif
declaring = files('declarations.py')
foreach line : declared.stdout().strip().split('\n')
  fields = line.split('|')
  declaring += files(fields[1])
  suites = fields[3].split()
  serial = fields[5] == 'serial'
  if 'sanitized' not in suites or get_option('b_sanitize').contains('address')
    variables = integration_env
    foreach setting : fields[4].split()
      variable = setting.split('=')[0]
      variables += {variable: setting.replace(variable + '=', '')}
    endforeach
    test(fields[0], find_program(fields[1]), args: fields[2].split(), suite: suites, timeout: 600, env: variables,
      is_parallel: not serial, priority: serial ? -1 : 0)
  endif
endforeach
run_command('true', declaring, check: true) # Meson configures again when a file changes that was an argument of a command.

test('contest', find_program('../chaos/test-contest.py'), suite: 'tools', timeout: 60)
if not sanitized
  test('case-selection', find_program('selftest.py'), suite: 'tools', timeout: 120, env: integration_env)
endif
