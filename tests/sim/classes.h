/* SPDX-License-Identifier: Apache-2.0 */
/* Storage classes in a simulated cluster (PROTOCOL 23). */
#pragma once

#include "common/wire/groups.h"
#include "common/wire/messages/class_admin.h"
#include "sim/cluster.h"

/* Sends a class command without waiting for its result. */
void cluster_say_class(struct cluster *c, const struct class_req *req);
/* Runs the cluster, and repeats the command until a leader decides it. Returns its status, or AGAIN or BUSY after 20 seconds. */
int cluster_class(struct cluster *c, const struct class_req *req);
/* Does what `tercet node kind` does, without waiting for the result. */
void cluster_say_kind(struct store *s, enum disk_kind kind);
/* Asks every storage node to begin a scrub. */
void cluster_say_scrub(struct cluster *c);

static inline struct class_req class_command(enum class_op op, const char *name, struct layout_shape shape)
{
    return (struct class_req){.op = op, .name = wire_str_of(name), .shape = shape, .has_shape = true};
}
