# SPDX-License-Identifier: Apache-2.0
users_lib = static_library('tc_users', files(
  'guesses.c',
  'hash.c',
  'path.c',
  's3_key.c',
  'session.c',
  'users.c',
), dependencies: [common_dep, crypt_dep])
users_dep = declare_dependency(link_with: users_lib, dependencies: [common_dep, crypt_dep])
