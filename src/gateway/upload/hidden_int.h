/* SPDX-License-Identifier: Apache-2.0 */
/* Shared by hidden.c (the file) and hidden_place.c (its name). */
#pragma once

#include "gateway/files/attributes.h"
#include "gateway/http/types.h"
#include "gateway/upload/hidden.h"

#define HIDDEN_DIR_N 2
extern char *const hidden_dir[HIDDEN_DIR_N]; /* its names, from the root */

struct hidden {
    struct files *f;
    hidden_fn *room, *done; /* done: a command is under way */
    void *arg;
    bool dropped;
    struct env_task later; /* @done, when there was nothing to do */

    struct walk own; /* to the hidden directory */
    struct tc_call *call;
    struct tc_file *file;
    uint64_t ino;
    char name[PATH_NAME_MAX + 1];
    bool made, named, keep;

    struct buf *piece; /* being gathered */
    uint64_t off, synced, syncing, expected;
    size_t writing, writing_cap; /* bytes in flight, and their buffer */
    bool wants_room;
    int failed;

    /* Being given its name. */
    struct hidden_place place;
    struct walk dir;
    struct facts target;
    struct expected expect; /* of the target, at the rename */
    bool own_type; /* user.mime_type is @type, or none */
    char type[TYPE_SIZE];
    bool renaming, dressed; /* dressed: it has an ACL */
    unsigned raced;
    struct attributes attributes; /* of the file that is replaced */
};

/* Called first in every callback. Returns false if @h was dropped and is gone, or if @status is an error, which ends the command. */
bool hidden_resume(struct hidden *h, int status);
/* A command begins, and ends. */
void hidden_begin(struct hidden *h, hidden_fn *done);
void hidden_done(struct hidden *h, int status);
