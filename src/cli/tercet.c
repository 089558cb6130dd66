/* SPDX-License-Identifier: Apache-2.0 */
/* The command `tercet`: the list of its families of subcommands (dispatch/command.h), in the order of the help. */
#include "cli/tercet.h"

#include <unistd.h>

#include "common/auth/own_key.h"

extern const struct family init_command, join_command, leave_command, rebuild_command, set_address_command, format_command, mount_command,
    umount_command;
extern const struct family snapshot_command, mirror_command, trash_command, versions_command, clone_command, usage_command, quota_command,
    lock_command;
extern const struct family status_command, ok_to_stop_command, ready_command, events_command, top_command, stats_command, metrics_command,
    tradeoffs_command, notify_command;
extern const struct family node_command, meta_command, client_command, recover_command, salvage_command, replicas_command, names_command,
    class_command, clock_command, key_command, gateway_command;
extern const struct family scrub_command, damaged_command, verify_command, locate_command, explain_command, clean_command;

#define FAMILIES(...) ((const struct family *const[]){__VA_ARGS__, NULL})

const struct chapter chapters[] = {
    {"Setting up", FAMILIES(&init_command, &join_command, &leave_command, &rebuild_command, &set_address_command, &format_command,
                            &mount_command, &umount_command)},
    {"Files and directories", FAMILIES(&snapshot_command, &mirror_command, &trash_command, &versions_command, &clone_command,
                                       &usage_command, &quota_command, &lock_command)},
    {"Monitoring", FAMILIES(&status_command, &ok_to_stop_command, &ready_command, &events_command, &notify_command, &top_command,
                            &stats_command, &metrics_command, &tradeoffs_command)},
    {"Cluster administration", FAMILIES(&node_command, &meta_command, &client_command, &recover_command, &salvage_command,
                                        &replicas_command, &class_command, &names_command, &clock_command, &key_command, &gateway_command)},
    {"Data integrity", FAMILIES(&scrub_command, &damaged_command, &verify_command, &locate_command, &explain_command, &clean_command)},
    {0},
};

int main(int argc, char **argv)
{
    int status;

    log_setup(LOG_LEVEL_ERR, STDERR_FILENO);
    json_output_begin(argc, argv);
    status = command_dispatch(argc, argv);
    if (status && own_key_refusal())
        (void)cli_fail(&(struct cli){.program = "tercet", .argv = argv}, FAIL_KEY, "%s", own_key_refusal());
    json_output_end(status);
    return status;
}
