/* SPDX-License-Identifier: Apache-2.0 */
/* The part of tercet-storage that runs a rescue (rescue/rescue.h), and tells the administrator its outcome. All return an exit status. */
#pragma once

#include "common/config/cli.h"

/* For --rescue. @save_dir may be NULL. */
int main_rescue(const struct cli *c, const struct config *config, const char *dir, const char *save_dir);

/* The leader has told this node that it was removed. This restarts the program, so that nothing of the node keeps running. */
int main_rescue_restart(const struct cli *c);
/* Whether this process is the result of that. */
bool main_rescue_is_due(void);
/* The status is CLI_CONFIG whatever the outcome, because the node must not be started again automatically. */
int main_rescue_removed(const struct cli *c, const struct config *config, const struct config_node *node);
