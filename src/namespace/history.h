/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Collects the versions of one file: the current one, and those in snapshots, the trash and a versioned bucket. `tercet versions` reads
 * them through a mount and the gateway through its client, so all I/O goes through the functions of a struct history_source.
 *
 * The file is searched for from several directories, which are numbered upward. Directory 0 is the deepest one on its path that exists.
 */
#pragma once

#include "namespace/versions.h"

/* The member `it` of each struct file_version. The current file has a snapshot only once an identical version is folded into it. */
struct version_place {
    const char *snapshot;
    unsigned dir;                   /* the directory from which it was found */
    struct version_place *next;     /* after history_fold(): the next older snapshot that has the same version */
    uint64_t trash_dir, trash_id;
    uint64_t version_id;            /* as S3 knows it (version_id.h), or 0 */
    bool has_row;                   /* The bucket keeps it when it is replaced. */
    bool is_marker;
    bool was_hidden;                /* as in struct trash_item */
};

/* Each function returns 0, NODATA if the caller cannot learn anything there, or any other value, which ends the collection. */
struct history_source {
    /* Sends a listing request about the directory @dir, whose inode number it fills in. @res must last until the next request. */
    int (*ask)(void *arg, unsigned dir, uint16_t type, void *req, void *res);
    /* Fills in size, mtime, ctime, has_links and the full ino of the file in a @snapshot of @dir; NULL: of the current file. */
    int (*examine)(void *arg, unsigned dir, const char *snapshot, struct file_version *ret);
    /* Computes version_id_of() for the current file. */
    int (*identify)(void *arg, uint64_t versioned_since, uint64_t *ret_id);
};

/* Set the first group of members and zero the rest. */
struct history {
    const struct history_source *source;
    void *arg;
    const char *const *paths; /* of the file, relative to each directory */
    unsigned n_dirs;
    size_t max; /* No further versions of a bucket are read once the list has this many; 0: no limit. */

    struct file_version *list; /* The snapshots of nearer directories come first. */
    size_t n;
    bool truncated;
    bool is_versioned; /* The file is in a versioned bucket. */
    uint64_t versioned_since;
    uint64_t trash_keep_s;
    bool knows_trash; /* false if the caller may not read the trash of the file's directory */
    struct wire_arena places;
};

/* Returns 0, or the result of the source's function that failed. Call history_fini() in any case. */
TC_MUST_CHECK int history_collect(struct history *h);
void history_fini(struct history *h);
/* Sorts the versions, newest first, and merges identical neighbours. */
void history_fold(struct history *h);
/* Whether it is certain that replacing the current file would lose no content. Call it before history_fold(). */
bool history_keeps_current(const struct history *h);

static inline const struct version_place *version_place_of(const struct file_version *version)
{
    return version->it;
}

/* The value of "where" in JSON. */
const char *version_where(const struct file_version *version);
