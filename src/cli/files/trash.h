/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The interface between the parts of `tercet trash`, which lists, restores and permanently deletes the files that the cluster keeps for a
 * retention period after their deletion; `tercet versions` also uses it to read the trash. Every request goes through the mount, with the
 * permissions of the caller.
 *
 * A deleted directory tree may be kept whole, as one entry of the trash. Restoring only a part of it dismantles the tree, which turns its
 * contents into separate entries. To merge is to restore deleted entries into a directory that exists, without overwriting anything.
 */
#pragma once

#include "cli/tercet.h"
#include "control/mount_request.h"

#define HIDDEN_REASON "its directories were more private when it was deleted"
#define HIDDEN_ADVICE HIDDEN_REASON "; restrict them again, or use --to=PLACE, which may be the same path"

/* The options of one command. */
struct trash {
    const struct cli *cli;
    bool json;
    const char *to; /* --to, or NULL */
    uint64_t since; /* --since, in ns since 1970; 0: no limit */
    uint64_t id; /* --id; 0: none */
    uint64_t chosen; /* the entry that is restored even if a bucket has had a later version of it; 0: none */
};

/* An entry of the trash, as struct trash_item describes it. */
struct trash_entry {
    /*
     * `dir` and `id` identify the entry; `id` is 0 for a name inside a tree that is kept whole. `removed` and `until` are the times of
     * deletion and expiry, and `files` and `bytes` are the totals of a directory.
     */
    uint64_t dir, id, ino, removed, until, files, bytes;
    uint64_t btime, mtime, superseded, version_time, entered, lost_from;
    uint64_t item; /* if `id` is 0, the ID that the entry received when its tree was dismantled; 0: not known */
    uint32_t mode, owner, group;
    uint64_t acl_hash;
    /* `whole`: it is a tree that is kept whole. `replaced`: it is a previous version of the file that has its name now. */
    bool whole, replaced;
    bool before_tree; /* it was deleted before the tree that holds it was deleted whole, so it is no part of that tree */
    bool hot_journal; /* as in trash_item */
    bool in_deleted;  /* the directory that holds it is deleted too */
    bool was_hidden;  /* a directory above it was more private than the one that has its path now */
    bool is_marked;   /* the servers have found that of its own directories; they judge a file again when it is restored */
    int fd;           /* the live directory through which it was found; borrowed */
    char *path;       /* relative to the directory that was listed */
    char *by;         /* who deleted it, for people */
    char *client;     /* the client that deleted it; empty once its session has ended */
    char *user;       /* the gateway user who deleted it, or NULL */
    bool has_uid;     /* it was deleted through a mount by this uid */
    uint32_t uid;
};

struct trash_entries {
    struct trash_entry *items;
    size_t n;
    uint64_t keep;     /* retention of the directory that was listed last, in seconds */
    uint64_t withheld; /* entries of other users that are not shown */
};

/* ---- trash_find.c. These functions return what mount_request() does, unless they say otherwise. ---- */
int trash_ask_list(int fd, struct trash_list_req *req, struct trash_list_res *res);
int trash_ask_change(int fd, struct trash_req *req, struct trash_res *res);
/* Prints why a request about @path failed with @r, and returns the exit status. */
int trash_refused(const struct trash *t, const char *path, int r);
/* Appends all pages of the answer to @req. */
int trash_read(int fd, struct trash_list_req req, struct trash_entries *ret);
/* Appends the entries of the deleted directory @dir; only those called @name, unless that is NULL. */
int trash_read_deleted(const struct trash_entry *dir, const char *name, struct trash_entries *ret);
void trash_entry_free(struct trash_entry *e);
void trash_entries_free(struct trash_entries *l);
int trash_newest_first(const void *a, const void *b); /* for qsort() */
/* Returns when the last deleted version of a bucket among @n entries of one name stopped being current, or 0. Older ones are outdated. */
uint64_t trash_last_superseded(const struct trash_entry *entries, size_t n);
/* Could the live directory @fd admit users whom the deleted directory @dir, or one above that, did not? */
bool trash_would_expose(const struct trash_entry *dir, int fd);

/* The entries that a path may refer to. */
struct trash_found {
    struct trash_entries entries; /* newest first */
    char *path;                   /* absolute */
    const char *name;             /* its last component */
    unsigned missing;             /* how many trailing components of `path` lie below its deepest existing directory; at least 1 */
    int *fds;                     /* the existing directories on the path, as far as they can be opened; the deepest is last */
    size_t n_fds;
};
/*
 * Looks for @path in the trash of the deepest directory on it that exists, and in deleted directories that had the same path as one of
 * its ancestors. Finding nothing is no error. Returns an exit status, after printing the reason. Call trash_found_free() in any case.
 */
int trash_find(struct trash *t, const char *path, struct trash_found *ret);
void trash_found_free(struct trash_found *found);

/* ---- trash_merge.c ---- */

/* The outcome of restoring one path. */
struct trash_report {
    uint64_t files, bytes; /* restored */
    uint64_t entries;      /* trash entries that were restored; a whole tree counts as one */
    uint64_t older;        /* entries that stay in the trash because a newer version exists, or because they precede --since */
    uint64_t journals;     /* SQLite journals that stay in the trash because their database exists (namespace/trash_rule.h) */
    uint64_t missing;      /* the number of problems that were reported, each about something that was not restored */
    uint64_t left;         /* problems and unrestored entries; a deleted directory leaves the trash only if merging it adds none */
    uint64_t left_private; /* entries that the servers have left out of a tree, as in struct trash_res */
    bool withheld;         /* A bucket's ACL or policy leaves out a restored file. */
    bool uncounted;        /* Part of what was restored is unreadable, so `files` and `bytes` omit it. */
    bool newest;           /* The servers are recent enough to restore the newest entry of each name in a tree themselves. */
    bool whole;            /* the last entry came back as it was deleted, in one piece, and its totals have been added */
    bool dismantled;       /* The last entry was listed as part of a whole tree, which is now dismantled (PROTOCOL 14.7). */
    json_t *problems;      /* borrowed array that receives the problems with --json */
};
/* Reports that @path was not restored, or not completely. */
void trash_missing(const struct trash *t, struct trash_report *report, enum failure code, const char *path, const char *fmt, ...)
    TC_PRINTF(5, 6);
/* Restores @e as @name in the directory @fd, with everything below it. Problems below it go to @report. Returns as mount_request() does. */
int trash_restore_entry(struct trash *t, const struct trash_entry *e, int fd, const char *name, const char *path,
                        struct trash_report *report);
/* Restores what was deleted from the directory @fd and below it, and the content of @n deleted directories that had its path. */
void trash_merge(struct trash *t, int fd, const char *path, const struct trash_entry *sources, size_t n, struct trash_report *report);

/* ---- trash_restore.c ---- */
int trash_restore_paths(struct trash *t, int n, char **paths);
