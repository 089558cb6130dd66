# SPDX-License-Identifier: Apache-2.0
# tools/test-release tests a real release, and is not part of CI.
if not sanitized
  test('test-release-tool', find_program('test-tool.py'), suite: 'tools', timeout: 120)
  test('test-package-version', find_program('test-package-version.py'), suite: 'tools', timeout: 60)
endif
