/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Asks for the usage and the quotas of a directory or the whole cluster, for `tercet usage` and `tercet quota`. For a user other than root
 * who names no key, configuration or servers, the request goes through the directory's mount, which needs no key. Otherwise, or if the
 * mount is too old for that, the context is connected and the metadata leader is asked.
 */
#pragma once

#include "cli/cluster/data.h"

/* @dir is NULL for the whole cluster. Returns 0, -TC_E_x, or an exit status after printing the reason. @res lasts until the next call. */
int usage_ask(struct context *c, const char *dir, const struct usage_req *req, struct usage_res *res);
/* Prints why a request about @dir failed with any result of usage_ask(), and returns an exit status. */
int usage_failed(const struct context *c, const char *dir, int err);
