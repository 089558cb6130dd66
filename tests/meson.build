# SPDX-License-Identifier: Apache-2.0
check_dep = declare_dependency(dependencies: check_dep, link_args: '-Wl,--wrap=_tcase_add_test,--wrap=_mark_point',
  link_whole: static_library('check_hooks', 'unit/only-case.c', 'unit/mark-once.c', dependencies: check_dep))

# Tests start in this order. The integration tests mostly wait, and the others fill the CPU time that they leave.
subdir('integration')
subdir('together')
subdir('differential')
subdir('kernel')
subdir('sim')
subdir('unit')
subdir('fuzz')
subdir('tools')
subdir('lint')
if not sanitized # The models contain none of the product's logic.
  subdir('model')
endif
subdir('powerfs')
