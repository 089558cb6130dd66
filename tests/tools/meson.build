# SPDX-License-Identifier: Apache-2.0
# The command-line tools against stand-ins for the servers.
fake_meta = executable('fake-meta', 'fake-meta.c', dependencies: [common_dep])
test('test-status-command', find_program('test-status'), args: [tercet_exe, fake_meta],
  suite: 'tools', protocol: 'tap', timeout: 300)
test('test-quickstart', find_program('test-quickstart'), args: [tercet_exe, fake_meta, gateway_exe],
  suite: 'tools', protocol: 'tap', timeout: 120)
test('test-help', find_program('test-help'), args: [tercet_exe, files('../../src/cli/completion.bash')],
  suite: 'tools', protocol: 'tap', timeout: 120)
if not sanitized # These run none of the compiled programs.
  test('test-alerts', find_program('test-alerts.py'), suite: 'tools', timeout: 240)
  test('test-install-deps', find_program('test-install-deps.py'), suite: 'tools', timeout: 60)
  test('test-summary', find_program('test-summary.py'), suite: 'tools', timeout: 60)
  test('test-runner-imports', find_program('test-runner-imports.py'), suite: 'tools', timeout: 60)
  test('test-tiers', find_program('test-tiers.py'), suite: 'tools', timeout: 300)
  test('test-release-cache', find_program('test-release-cache.py'), suite: 'tools', timeout: 120)
endif
