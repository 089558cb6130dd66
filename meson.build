# SPDX-License-Identifier: Apache-2.0
project('tercet', 'c',
  version: '0.5.0',
  license: 'Apache-2.0',
  meson_version: '>=1.0',
  # Debian 12's Meson knows C23 only by its working name.
  default_options: ['c_std=gnu2x', 'warning_level=2', 'buildtype=debugoptimized', 'b_ndebug=false'])

cc = meson.get_compiler('c')
# The releases for arm64 are cross-compiled, and their compiler is one version behind; see packaging/install-gcc.
oldest_compilers = {'gcc': meson.is_cross_build() and host_machine.cpu_family() == 'aarch64' ? '15' : '16', 'clang': '22'}
if cc.get_id() not in oldest_compilers or cc.version().version_compare('<' + oldest_compilers[cc.get_id()])
  error('Tercet needs GCC 16 or Clang 22 or later, but this build directory uses', cc.get_id(), cc.version() + '.',
        'Select another compiler with CC, and a new build directory.')
endif
if get_option('c_std') not in ['gnu2x', 'gnu23']
  error('Tercet is written in C23, but this build directory uses', get_option('c_std') + '. Run meson configure -Dc_std=gnu2x in it.')
endif
add_project_arguments('-D_GNU_SOURCE', language: 'c')
add_project_arguments(cc.get_supported_arguments(
  '-Wshadow', '-Wconversion', '-Wstrict-prototypes', '-Wmissing-prototypes', '-Wvla', '-Wundef',
  '-Wno-string-conversion', # clang's; ASSERT(!"text")
  '-fzero-init-padding-bits=all', # Without this, GCC's {0} clears only the first member of a union.
  '-fno-omit-frame-pointer'), language: 'c')
if get_option('test_rules')
  add_project_arguments('-DTC_TEST_RULES_BUILD', language: 'c')
endif

fuse_dep = dependency('fuse3', version: '>=3.14') # the API version that src/fuse/fuse_internal.h selects
zmq_dep = dependency('libzmq')
msgpack_dep = dependency('msgpack-c', 'msgpack') # renamed in msgpack-c 6
check_dep = dependency('check', required: get_option('tests'))
xxhash_dep = dependency('libxxhash')
sodium_dep = dependency('libsodium')
openssl_dep = dependency('openssl', version: '>=3.0')
ipsec_mb_dep = cc.find_library('IPSec_MB', required: get_option('ipsec_mb').require(
  cc.has_header_symbol('intel-ipsec-mb.h', 'IMB_CPUFLAGS_AVX512_T2'), error_message: 'libipsec-mb 1.3 or later is needed'))
if ipsec_mb_dep.found()
  add_project_arguments('-DTC_HAVE_IPSEC_MB', language: 'c')
endif
inih_dep = dependency('inih')
jansson_dep = dependency('jansson')
crypt_dep = dependency('libcrypt')
client_only = get_option('client_only')
if client_only
  assert(not get_option('tests'), 'the tests need the servers; add -Dtests=false')
  add_project_arguments('-DTC_CLIENT_ONLY', language: 'c')
  isal_dep = []
  zstd_dep = []
  rocksdb_dep = []
else
  isal_dep = dependency('libisal')
  zstd_dep = dependency('libzstd')
  rocksdb_dep = cc.find_library('rocksdb')
  microhttpd_dep = dependency('libmicrohttpd', version: '>=0.9.71')
  gnutls_dep = dependency('gnutls') # libmicrohttpd's own
  curl_dep = dependency('libcurl') # only for tercet-notify
  expat_dep = dependency('expat')
  zlib_dep = dependency('zlib')
endif
threads_dep = dependency('threads')
math_dep = cc.find_library('m')

# Optimizing instrumented code is slow, so sanitizer builds leave it out for code in which tests spend little time.
sanitized = get_option('b_sanitize') not in ['none', '']
cold_code = sanitized ? ['optimization=0'] : []
if sanitized
  add_project_arguments('-DTC_CHECK_INVARIANTS', language: 'c')
endif

src_inc = include_directories('src')

# Lower rooms first: each directory is a static library that links only what it may use.
subdir('src/common')
subdir('src/namespace')
subdir('src/control')
subdir('src/datadir')
subdir('src/users')
subdir('src/mirror')
subdir('src/raft')
subdir('src/meta')
subdir('src/storage')
subdir('src/client')
if not client_only
  subdir('src/pathfs')
endif
subdir('src/admin')
subdir('src/fuse')
subdir('src/gateway')
subdir('src/cli')
if not client_only
  subdir('src/notify')
  subdir('src/lib')
  subdir('src/csi')
endif
subdir('tools')
if get_option('tests')
  subdir('tests')
  subdir('bench')
endif
