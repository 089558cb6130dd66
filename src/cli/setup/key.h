/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The interface between the parts of `tercet key`. cmd_key.c creates the cluster key, which all servers share, adds, lists, renews and
 * revokes the keys of clients, and sets where connections without a key are accepted. key_install.c writes key files, and key_rotate.c
 * replaces the secret of the cluster key without downtime.
 *
 * Functions that return an int return 0, or an exit status after printing the reason.
 */
#pragma once

#include <stdio.h>

#include "admin/keys.h"
#include "cli/tercet.h"

/* ---- cmd_key.c ---- */

/* Sends @req to the leader and explains any failure. Call keys_answer_fini() in any case. */
int key_ask(struct context *c, const struct key_admin_req *req, struct keys_answer *a);
/* Writes the key file in the answer to KEY_ADD or KEY_RENEW. */
void key_print(FILE *f, const struct keys_answer *a);

/* ---- key_install.c ---- */

#define KEY_BACKUP_SUFFIX ".old-" /* followed by a number */

/* Creates a key file durably. With @replace it may exist, and is then backed up. */
int key_write(const struct cli *cli, const char *path, const char *text, bool replace);
/* Installs the key on standard input. @for_daemons says that a server on this host reads @path. */
int key_install(const struct cli *cli, const char *path, bool replace, bool for_daemons);

/* ---- key_rotate.c ---- */

/* @ssh is the command of --ssh, or NULL. */
int key_rotate(struct context *c, const char *ssh, bool force);
/* One line for each client in the answer to KEY_LIST that does not use the current secret. */
void key_print_behind(const struct keys_answer *a);
