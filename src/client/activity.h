/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Counts a client's load by user, program and directory for `tercet top` (PROTOCOL 19.3). The mount or the gateway owns the counters and
 * feeds them, and the client sends the largest with its keepalives. Nothing is counted unless somebody is watching, and the memory is
 * fixed.
 */
#pragma once

#include "common/env/env.h"

struct activity;
struct tc_client;

struct activity *activity_new(struct env *env);
void activity_free(struct activity *a); /* accepts NULL */
/* Makes the client report @a, which must outlive it. */
void tc_client_report_activity(struct tc_client *c, struct activity *a);

/* Records that @ino was found in the directory @parent. It is a hint, and is wanted even while nobody is watching. */
void activity_locate(struct activity *a, uint64_t ino, uint64_t parent, bool is_directory);
bool activity_watched(const struct activity *a);

struct activity_use {
    const char *user; /* NULL: the user is @uid */
    uint32_t uid, pid;
    const char *program; /* empty if it is not known */
    uint64_t ino;        /* the file or directory that was used; 0 if it is not known */
    uint64_t operations, read, written;
    uint64_t began; /* when the program began to wait for this (env_now()); 0 if it did not */
};
void activity_add(struct activity *a, const struct activity_use *use);

/* ---- for the link to the leader ---- */

void activity_watch(struct activity *a, bool watched);
/* Returns an encoded activity_report and begins the next interval, or returns NULL if none is due. */
struct buf *activity_take(struct activity *a);
