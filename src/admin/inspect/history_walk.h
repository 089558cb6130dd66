/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the files that a path has had, and whose data is still stored: in snapshots, in the trash, and as noncurrent versions (PROTOCOL
 * 13.24). It asks the leader, so it needs no mount, and also finds files that no mount can open. The caller finds the live files.
 *
 * A file is reported once for each content, however many names and snapshots it has.
 */
#pragma once

#include "admin/inspect/seen_set.h"
#include "admin/query/storage_query.h"

enum file_place { PLACE_LIVE, PLACE_SNAPSHOT, PLACE_TRASH, PLACE_VERSION, PLACES };

struct found_file {
    const char *path; /* It leads through the snapshot directory for a file in a snapshot, and is the former path of any other. */
    enum file_place place;
    uint64_t ino;     /* as stat(2) would report it */
    uint64_t version; /* the ID of a noncurrent version */
    struct data_file data;
};

struct history_walk {
    /* The caller sets these, zeroes the rest, and ends with history_walk_fini(). */
    struct storage_query *query;
    const char *snapdir;
    /* Returns false if the file has vanished during its check, so that another with the same content is still due. */
    bool (*file)(struct history_walk *w, const struct found_file *file);
    /* The history of @path could not be listed. VERSION means that the leader is too old for that. */
    void (*failed)(struct history_walk *w, const char *path, int status);

    struct seen_set seen;
    struct history_dir *due;      /* a stack of directories that are still to be listed */
    struct history_dir *shadowed; /* another, for history_walk_shadowed() */
    char *leader;                 /* the endpoint that has answered last */
    int fatal;                    /* After this error, no further request could succeed, so none is sent. */
};

/* Tells the walk that the caller covers the live inode @ino. Returns false if that was known. */
bool history_walk_exclude(struct history_walk *w, uint64_t ino);
/* Covers the trash and the snapshots of the live directory @dir. Each live subdirectory needs a call of its own, without @is_top. */
void history_walk_dir(struct history_walk *w, uint64_t dir, const char *path, bool is_top);
/* Covers whatever has had the relative path @rest below the live directory @dir, which is at @path. */
void history_walk_path(struct history_walk *w, uint64_t dir, const char *path, const char *rest);
/* Ends those calls with the snapshots that a nearer one of the same name hides. They come last, because no path leads to them. */
void history_walk_shadowed(struct history_walk *w);
/* Whether the leader says that the file no longer exists. The nodes then delete its data, each at its own time. */
bool history_walk_is_gone(struct history_walk *w, uint64_t ino);
void history_walk_fini(struct history_walk *w);
