# SPDX-License-Identifier: Apache-2.0
test('differential-orders', find_program('test-orders.py'), suite: 'unit', timeout: 120)

foreach run : [
  # program, arguments
  ['everyday', []],
]
  test('differential-' + run[0], find_program(run[0] + '.py'), args: run[1], suite: 'integration', timeout: 900, env: integration_env)
endforeach
