/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A file below /.tercet/upload, which nobody sees: written there, and given its name when all of it is durable.
 *
 *   hidden_new ──► hidden_make, or hidden_open ──► hidden_write ... ──► hidden_sync ──► hidden_place ──► hidden_drop
 *
 * One command at a time: its @done follows once, never from inside the call, and not after hidden_drop(). The one who made it
 * drops it, at any time; what has no name by then is removed, unless it is to be kept.
 */
#pragma once

#include "gateway/files/files.h"

struct hidden;
typedef void hidden_fn(void *arg, int status);

/* @room: hidden_write() takes more again; or a write has failed, then it is the last call of it. */
struct hidden *hidden_new(struct files *f, hidden_fn *room, void *arg);
/* Accepts NULL. */
void hidden_drop(struct hidden *h);

/* A new file, with a name that nobody can guess. @bytes: what is known to come; NOSPC at once if there is no room for it. */
void hidden_make(struct hidden *h, uint64_t bytes, hidden_fn *done);
/* The one that hidden_keep() left as @name: cut to @size, and written from there on. NOENT: it has its name, or is gone. */
void hidden_open(struct hidden *h, const char *name, uint64_t size, hidden_fn *done);
/* The same for a file in the directory @dir, which is elsewhere below /.tercet and is borrowed until @done. */
void hidden_open_in(struct hidden *h, const struct path *dir, const char *name, uint64_t size, hidden_fn *done);
/* It stays when it is dropped. */
void hidden_keep(struct hidden *h, bool keep);
const char *hidden_name(const struct hidden *h);
/* For attributes of one's own, as user.mime_type: they win against those of a file that is replaced. */
uint64_t hidden_ino(const struct hidden *h);
/* For a caller that writes and syncs the file itself, and therefore needs no @room. */
struct tc_file *hidden_file(const struct hidden *h);

/* How many bytes were taken. Fewer than @len: @room follows. Not while a command is under way. */
size_t hidden_write(struct hidden *h, const void *data, size_t len);
uint64_t hidden_size(const struct hidden *h); /* with all that was taken */
/* All of it is durable. More may be written afterwards. */
void hidden_sync(struct hidden *h, hidden_fn *done);

struct hidden_place {
    struct user *user; /* whose path it is; borrowed for the call */
    struct path path;  /* taken. Directories that are missing are made */
    /* May it take the place of @target (ino 0: there is none)? Asked just before the rename, again when others were quicker. False:
     * it has said why to whoever asks, and @done does not follow. NULL: of any regular file. It sets @ret_expect to what must
     * still hold at the rename, which otherwise fails with CHANGED. */
    bool (*allowed)(void *arg, const struct facts *target, struct expected *ret_expect);
    const char *type; /* as a client gave it: type_given(). NULL: that of a replaced file is kept. Borrowed for the call */
    bool has_mtime;   /* else it is that of the last write */
    uint64_t mtime;
    const struct facts *like; /* a previous version: it gets that mode and owner, and inherits nothing. Borrowed until @done */
    /* Optional: the parent directory, which the caller has found and refers to until @done. No directory is created then. */
    const struct facts *dir;
};
/*
 * Give it its name, after hidden_sync(). It gets mode, owner, ACL and attributes of the file that it replaces; if it is new:
 * new_owner(), and new_mode() without the execute bits or the directory's default ACL.
 * Status: HIDDEN_NEW, HIDDEN_REPLACED, or an error, after which it may be called again.
 */
enum { HIDDEN_REPLACED, HIDDEN_NEW };
void hidden_place(struct hidden *h, struct hidden_place *place, hidden_fn *done);
/* Only renames it, to another place below /.tercet, and replaces whatever has that name. */
void hidden_move(struct hidden *h, uint64_t dir, const char *name, hidden_fn *done);
