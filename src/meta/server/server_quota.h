/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "meta/fsm/quota.h"
#include "meta/server/server_internal.h"

#define ANY_QUOTA 0 /* for dirs_ask_back(): below whatever directory has one */

void quota_request(struct meta_server *s, const struct request *q);
bool quota_refuses(struct meta_server *s, const struct request *q); /* of a mount that knows no quotas: answered */
bool quota_waits(struct meta_op *op); /* for what is held there, before it brings something below a quota */
void quota_full(struct meta_server *s, uint64_t dir); /* a writer found no room, for others have reserved it */
void quota_dirs_unsure(struct meta_server *s); /* a directory was moved below a quota, or a session has said what it holds */
void quota_tick(struct meta_server *s, uint64_t now);
void quota_statfs(struct meta_server *s, uint64_t ino, struct statfs_res *res);
bool quota_item(struct meta_server *s, uint64_t after, struct usage_item *ret); /* the next one; its path lives in s->arena */
struct json_t *quotas_json(struct meta_server *s); /* problems, as status has them; the caller's */
