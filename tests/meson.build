# SPDX-License-Identifier: Apache-2.0
check_dep = declare_dependency(dependencies: check_dep, link_args: '-Wl,--wrap=_tcase_add_test,--wrap=_mark_point',
  link_whole: static_library('check_hooks', 'unit/only-case.c', 'unit/mark-once.c', dependencies: check_dep))

# meson has glibc overwrite every block that is allocated or freed. That is wasted on tests that spend their time in other programs.
fast_malloc_env = {'MALLOC_PERTURB_': '0',
  'GLIBC_TUNABLES': 'glibc.malloc.hugetlb=1:glibc.malloc.top_pad=0x1000000:glibc.malloc.tcache_count=1000'}

# Tests start in this order. The integration tests mostly wait, and the others fill the CPU time that they leave.
subdir('integration')
subdir('together')
subdir('differential')
subdir('kernel')
subdir('sim')
subdir('unit')
subdir('fuzz')
subdir('tools')
subdir('release')
subdir('lint')
if not sanitized # The models contain none of the product's logic.
  subdir('model')
endif
subdir('powerfs')
