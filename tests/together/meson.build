# SPDX-License-Identifier: Apache-2.0
test('together-units', find_program('test-units.py'), suite: 'unit')

# Without these libraries, the tests report asynchronous I/O as skipped.
async_io_deps = [cc.find_library('aio', has_headers: 'libaio.h', required: false), dependency('liburing', required: false)]
if async_io_deps[0].found() and async_io_deps[1].found()
  shared_library('async-io', 'async-io.c', dependencies: async_io_deps, override_options: ['b_sanitize=none'])
endif

together = find_program('together.py')
cases = []
foreach name : [
  'classes', 'eviction', 'expired-version', 'full-disk', 'killed-while-reading', 'locked-bucket', 'locked-files',
  'mapped-store', 'moved-directory', 'moved-journal', 'node-down', 'once-larger', 'opened-directory', 'past-the-end',
  'private-directory', 'recursive', 'refused-attributes', 'refused-tree-restore', 'refused-write', 'renamed-over-marker',
  'renamed-over-version', 'replace-after-restart', 'replicas', 'rollback-of-link', 'rollback-reopens', 'stale-size', 'takeover',
  'trash-roundtrip', 'trashed-links', 'unchanged-null', 'versions',
]
  cases += files('cases' / name + '.steps')
endforeach
foreach run : [
  # name, arguments, suites
  ['together', ['--balanced', '--seeds=1', '--steps=400'], ['integration']],
  ['together-cases', ['--replay', cases], ['integration']],
  ['together-seeds', ['--seeds=2-3'], ['integration', 'heavy']],
]
  test(run[0], together, args: run[1], suite: run[2], timeout: 900, env: integration_env, priority: 1) # long tests start first
endforeach
