# SPDX-License-Identifier: Apache-2.0
test('kernel-reboot', find_program('test-reboot.py'), args: '6.1', suite: ['integration', 'heavy'], timeout: 600,
  env: integration_env + {'MALLOC_PERTURB_': '0'}, priority: 1)
