/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sorts the entries of a directory into the order of their S3 keys, for listings (scan.h). Directories are read in hash order, so one pass
 * reads all entries and keeps the lowest ones from a given name on, as many as fit into a memory limit. The caller asks again for the rest.
 * The lists are cached for later pages and requests, and the least recently used are evicted.
 */
#pragma once

#include "gateway/s3/protocol/fields.h"
#include "gateway/s3/protocol/list_token.h"
#include "gateway/s3/service.h"

struct s3_name {
    bool special; /* neither a regular file nor a directory */
    char text[];  /* that of a directory ends with a slash */
};

struct s3_names {
    struct s3_name **items;
    size_t n, cap;
    bool complete; /* no entry follows the last */
    uint64_t version; /* identifies the directory and its state before the pass */

    struct s3_names *next;
    struct node dir; /* before the pass */
    char *from;
    size_t bytes;
    unsigned refs; /* the cache holds none */
    uint64_t read_at;
};

/*
 * Returns a reference to a list that has the entries of @dir starting at @from, and reads the directory unless one is cached. A cached list
 * is current, or else it was read within the last minute and its version is in @seen.
 */
int s3_names_get(struct fiber *f, struct s3 *s3, const struct node *dir, const char *from, const struct s3_seen *seen,
                 struct s3_names **ret_names);
/* Accepts NULL. */
void s3_names_unref(struct s3 *s3, struct s3_names *names);

/* Returns the index of the first entry that is not below @from. */
size_t s3_names_seek(const struct s3_names *names, const char *from);
void s3_names_free_all(struct s3 *s3);
