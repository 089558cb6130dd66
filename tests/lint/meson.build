# SPDX-License-Identifier: Apache-2.0
test('lint', find_program('python3'),
  args: [files('lint.py'), meson.project_source_root(), raft_lib.full_path()],
  depends: [raft_lib, client_lib], suite: 'lint', protocol: 'tap', timeout: 60)
test('lint of new files', find_program('python3'),
  args: ['-B', files('new.py'), meson.project_source_root(), meson.project_build_root()],
  suite: 'lint', protocol: 'tap', timeout: 900, env: fast_malloc_env)
test('test-linters', find_program('test-new.py'), suite: 'lint', timeout: 120)
test('test-reuse', find_program('test-reuse.py'), suite: 'lint', timeout: 60)
test('reference pages', find_program('python3'),
  args: [files('reference.py'), meson.project_source_root()],
  suite: 'lint', protocol: 'tap')
test('promises of the POSIX page', find_program('python3'),
  args: [files('promises.py'), meson.project_source_root()],
  suite: 'lint', protocol: 'tap')
test('group iterator', find_program('python3'),
  args: [files('groups.py'), meson.project_source_root()],
  suite: 'lint', protocol: 'tap', timeout: 60)
test('tiers', find_program('python3'), args: ['-B', files('tiers.py'), meson.project_build_root()], suite: 'lint', protocol: 'tap')
