# SPDX-License-Identifier: Apache-2.0
test('differential-orders', find_program('test-orders.py'), suite: 'unit', timeout: 120)
test('differential-data-rules', find_program('test-data-rules.py'), suite: 'unit')

cases = files('cases/blocks-after-truncation.steps', 'cases/changed-owner.steps', 'cases/cleared-append.steps',
              'cases/fallocate-time.steps', 'cases/mapped-stores.steps', 'cases/xattr-names.steps')
data_cases = []
foreach name : ['append-flag', 'asynchronous-read', 'refused-direct-write', 'refused-split-append', 'short-append', 'size-after-read',
                'split-append', 'store-under-lock']
  data_cases += files('cases/data-' + name + '.steps')
endforeach
foreach run : [
  # name, which starts with that of the program; arguments
  ['data', ['--load=1', '--seeds=1-4', '--quota=1-3', '--degraded=1', '--replay', data_cases]],
  ['data-failures', ['--lost-lock=1', '--full-disk=1']],
  ['everyday', []],
  ['logs', ['--load=1', '--seeds=1-5']],
  ['races', ['--rounds=8']],
  ['sequences', ['--seeds=1-4', '--degraded=11-12', '--replay', cases]],
]
  test('differential-' + run[0], find_program(run[0].split('-')[0] + '.py'), args: run[1], suite: 'integration', timeout: 900,
    env: integration_env)
endforeach
