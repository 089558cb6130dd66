/* SPDX-License-Identifier: Apache-2.0 */
/* What prefetching (prefetch.h) keeps in the client, in inodes and in directories. All of it starts zeroed. */
#pragma once

#include "common/env/env.h"

#define PREFETCH_PAUSE_NS (2 * NS_PER_S) /* What a program did before such a pause predicts nothing. */

/* Programs often visit the files and the subdirectories of a directory in separate passes, so they are tracked separately. */
enum entry_kind { ENTRY_FILE, ENTRY_DIR, ENTRY_KINDS };

struct inode_prefetch {
    uint64_t parent, cookie;   /* where it was last seen, which may be outdated; 0 if that is not known */
    struct inode *prev, *next; /* prefetcher.unused, while it has @data or @leased is set */
    uint64_t since;            /* when it joined that list */
    struct fetch *data;        /* the whole content, which no program has asked for yet */
    uint64_t read_at;
    bool leased;               /* Its read lease came with a prefetched listing, and no program has used it. */
};

/* What programs have done in and below a directory since the last pause there. */
struct dir_visit {
    uint64_t began, until;
    uint64_t descended_at;
    uint64_t last[ENTRY_KINDS]; /* the cookie of the entry that was visited last */
    unsigned seen[ENTRY_KINDS];
    unsigned searches, skips; /* for an order since a prediction last held, and the visits until the next one */
    unsigned misses; /* lookups that needed the leader */
    bool listed, child_listed;
};

struct dir_prefetch {
    struct dir_visit visit;
    uint64_t not_before; /* Its listing is not prefetched again before this time. */
    bool in_flight;
    bool unread; /* Its first page was prefetched, and no program has listed it. */
};

/* The entries of a large directory that are expected next (visit_order.h). */
struct visit_order {
    uint64_t dir; /* 0 if the slot is free */
    uint64_t used_at;
    uint64_t *inos;
    unsigned n, at;
    enum entry_kind kind;
};

struct prefetcher {
    /* prefetch_pool.c */
    struct inode *unused; /* oldest first */
    uint64_t n_unused, unused_bytes;
    uint64_t byte_credit, entry_credit;
    uint64_t active_at;
    uint64_t yields_until; /* Another client needed a prefetched lease, so none is kept before this time. */
    struct env_timer expiry;

    /* prefetch.c */
    struct env_timer plan;
    uint64_t origin; /* the directory in which a program is working */
    unsigned files_read; /* since the last pause */
    unsigned listings;   /* in flight */
    unsigned confidence; /* recent reads that found their file prefetched, less those that did not */
    unsigned files_ahead, hits; /* the files that the last plan covered, and how many have been read since */
    bool reads_origin, reads_tree;
    bool rereads; /* The kernel has dropped the pages of the file that was read last, and probably those of its neighbors. */

    struct visit_order orders[16];
};
