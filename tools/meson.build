# SPDX-License-Identifier: Apache-2.0
tercet_exe = executable('tercet', cli_sources, override_options: cold_code,
  dependencies: [admin_dep, client_dep, common_dep, control_dep, mirror_dep, users_dep, meta_fsm_dep, replica_dep, datadir_dep, jansson_dep, sodium_dep,
    xxhash_dep],
  link_whole: build_lib, install: true)

cached_pid = files('../src/common/env/cached_pid.c')
executable('tercet-fuse', '../src/fuse/main.c', cached_pid, link_with: fuse_lib, link_whole: build_lib,
  dependencies: [client_dep, fuse_dep], install: true, install_dir: get_option('sbindir'))
install_data('mount.tercet', 'umount.fuse.tercet', install_dir: get_option('sbindir'), install_mode: 'rwxr-xr-x')
install_symlink('mount.fuse.tercet', pointing_to: 'mount.tercet', install_dir: get_option('sbindir'))
install_data('../src/cli/completion.bash', rename: 'tercet', install_dir: get_option('datadir') / 'bash-completion' / 'completions')
install_data('../src/cli/completion.zsh', rename: '_tercet', install_dir: get_option('datadir') / 'zsh' / 'site-functions')
install_man('../docs/man/mount.tercet.8', '../docs/man/tercet-fuse.8')
gen_man = executable('gen-man', '../src/cli/gen-man.c', dependencies: [common_dep])
custom_target('tercet.conf.5', output: 'tercet.conf.5', command: gen_man, capture: true,
  install: true, install_dir: get_option('mandir') / 'man5')
# This is a target of its own so that Meson runs the program in an emulator when it cross-compiles.
command_table = custom_target('commands.json', output: 'commands.json', command: [tercet_exe, 'help', '--table'], capture: true)
man_of_table = [find_program('man-of-table.py'), command_table, files('../docs/man/tercet.1.in')]
custom_target('tercet.1', output: 'tercet.1', capture: true, command: man_of_table, install: true,
  install_dir: get_option('mandir') / 'man1')
foreach verb : ['top', 'stats', 'tradeoffs', 'metrics']
  custom_target('tercet-' + verb + '.1', output: 'tercet-' + verb + '.1', capture: true,
    command: man_of_table + [verb], install: true, install_dir: get_option('mandir') / 'man1')
endforeach
if client_only
  subdir_done()
endif

# The daemons stand here, behind the libraries they are made of.
executable('tercet-meta', '../src/meta/main.c', cached_pid, dependencies: [meta_dep], link_whole: build_lib, install: true,
  install_dir: get_option('sbindir'))
executable('tercet-storage', '../src/storage/main.c', '../src/storage/main_rescue.c', cached_pid, dependencies: [storage_dep],
  link_whole: build_lib, install: true, install_dir: get_option('sbindir'))
executable('tercet-notify', '../src/notify/main.c', dependencies: [notify_dep], link_whole: build_lib, install: true,
  install_dir: get_option('sbindir'))
gateway_exe = executable('tercet-gateway', '../src/gateway/main.c', dependencies: [gateway_dep], link_whole: build_lib, install: true,
  install_dir: get_option('sbindir'))
if have_csi
  executable('tercet-csi', '../src/csi/main.c', dependencies: [csi_dep], link_whole: build_lib, install: true,
    install_dir: get_option('sbindir'))
  install_man('../docs/man/tercet-csi.8')
endif
executable('tercet-generator', '../src/cli/setup/systemd_generator.c', dependencies: [common_dep, jansson_dep], link_whole: build_lib,
  install: true, install_dir: 'lib/systemd/system-generators')

foreach name : ['tercet-meta', 'tercet-storage']
  configure_file(input: '../packaging/systemd' / name + '@.service', output: name + '@.service',
    configuration: {'sbindir': get_option('prefix') / get_option('sbindir')},
    install_dir: 'lib/systemd/system')
endforeach
configure_file(input: '../packaging/systemd/tercet-gateway.service', output: 'tercet-gateway.service',
  configuration: {'sbindir': get_option('prefix') / get_option('sbindir')}, install_dir: 'lib/systemd/system')
install_data('../packaging/systemd/tercet-gateway.logrotate', rename: 'tercet-gateway', install_dir: get_option('sysconfdir') / 'logrotate.d')
install_data('../packaging/systemd/tercet-gateway.sysusers', rename: 'tercet-gateway.conf', install_dir: 'lib/sysusers.d')
configure_file(input: '../packaging/systemd/tercet-dump.service', output: 'tercet-dump.service',
  configuration: {'bindir': get_option('prefix') / get_option('bindir')}, install_dir: 'lib/systemd/system')
install_data('../packaging/systemd/tercet-dump.timer', install_dir: 'lib/systemd/system')
foreach name : ['tercet-mirror@', 'tercet-mirror-verify@']
  configure_file(input: '../packaging/systemd' / name + '.service', output: name + '.service',
    configuration: {'bindir': get_option('prefix') / get_option('bindir')}, install_dir: 'lib/systemd/system')
  install_data('../packaging/systemd' / name + '.timer', install_dir: 'lib/systemd/system')
endforeach
install_data('../packaging/systemd/tercet-smart.service', '../packaging/systemd/tercet-smart.timer', install_dir: 'lib/systemd/system')
install_data('../packaging/systemd/tercet.tmpfiles', rename: 'tercet.conf', install_dir: 'lib/tmpfiles.d')
install_data('../packaging/systemd/tercet.logrotate', rename: 'tercet', install_dir: get_option('sysconfdir') / 'logrotate.d')
install_data('../packaging/tercet.conf', install_dir: get_option('datadir') / 'doc' / 'tercet' / 'examples')
install_man('../docs/man/tercet-meta.8', '../docs/man/tercet-storage.8', '../docs/man/tercet-notify.8', '../docs/man/tercet-gateway.8')
