# SPDX-License-Identifier: Apache-2.0
test('differential-orders', find_program('test-orders.py'), suite: 'unit', timeout: 120)

cases = files('cases/cleared-append.steps', 'cases/fallocate-time.steps', 'cases/xattr-names.steps')
foreach run : [
  # program, arguments
  ['everyday', []],
  ['races', ['--rounds=8']],
  ['sequences', ['--seeds=1-4', '--degraded=11-12', '--replay', cases]],
]
  test('differential-' + run[0], find_program(run[0] + '.py'), args: run[1], suite: 'integration', timeout: 900, env: integration_env)
endforeach
