/* SPDX-License-Identifier: Apache-2.0 */
/* The leader's part in keeping the promises of the tables (PROTOCOL 6.14): it raises them, and lowers them only on an operator's word. */
#pragma once

#include "common/wire/messages/class_admin.h"
#include "meta/feature.h"

struct plan_job;

/*
 * Judges a drain or a removal. It returns QUORUM_LOST if that would lower a promise further than the request accepts, or another error.
 * Otherwise it makes the request's entry in @out, whose list it keeps in @promises.
 */
TC_MUST_CHECK int promises_judge_departure(struct meta_server *s, const struct node_admin_req *req,
                                           struct layout_promise promises[LAYOUTS_MAX], struct node_admin_req *out);
/* Lists the promises that a class command lowers, and returns their number. That requires layouts_surveyed(). */
uint32_t promises_accepted(struct meta_server *s, const struct class_req *req, struct layout_promise out[LAYOUTS_MAX]);
bool layouts_surveyed(struct meta_server *s);
/* Records what a plan has found out about its table, and raises the promise of a layout that has come to survive more. */
void promises_take_plan(struct meta_server *s, const struct plan_job *job);
/* Whether it is known which disks the placement table may use. If not, it makes the missing plans due, and then that of the table. */
bool promises_know_layouts(struct meta_server *s);
/* Tells a node what the placement table promises. */
void promises_beat(struct meta_server *s, struct store_beat_res *res);
/* Whether some group of the layout, or of the placement table if @l is NULL, survives less than promised with all its members. */
bool layout_is_crowded(struct meta_server *s, const struct layout *l);
/* The kind of disk that the placement table may use now. A restriction yields while the data cannot leave those disks (PROTOCOL 23.16). */
uint32_t default_disks_now(struct meta_server *s);
