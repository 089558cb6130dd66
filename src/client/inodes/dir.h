/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Cached pages of a directory listing. A page holds the entries of one READDIR reply. dir.c caches pages while the directory's lease is
 * held, and readdir.c fetches them and answers from them. Pages are reference-counted, so a call can finish with a page that the cache has
 * dropped. A *cookie* is a position in the listing.
 */
#pragma once

#include "client/inodes/inodes.h"

struct page_entry {
    UT_hash_handle hh; /* in dir.listed, while the page is cached and the entry is not removed */
    struct wire_str name;
    uint64_t cookie, ino;
    uint32_t mode;
    bool removed; /* This client has deleted the entry since the page was read. */
};

struct dirpage {
    struct dirpage *prev, *next;         /* dir.pages */
    struct dirpage *all_prev, *all_next; /* tc_client.pages, oldest first */
    struct dir *of;                      /* the directory, while the page is cached */
    uint64_t cost;                       /* bytes that it counts against the memory limit while it is cached */
    unsigned refs;
    uint64_t start, last; /* the cookie from which it was read, and that of its last entry */
    bool current; /* The directory's lease still covers it. */
    bool eof;
    /* Counts the single requests about its names, from which batch_lookup.c decides to fetch the page again with attributes. */
    struct asked_names asked;
    unsigned n;
    struct page_entry *entries;
    char *names;
};

/* Sets *@ret_at to the index at which a listing continues from @cookie. Returns false if that position is not in @p. */
bool dirpage_position(const struct dirpage *p, uint64_t cookie, unsigned *ret_at);
/* Returns the cached page of @d that contains @cookie, with the index in *@ret_at, or NULL. No reference is taken. */
struct dirpage *dirpage_find(struct tc_client *c, struct inode *d, uint64_t cookie, unsigned *ret_at);
/* Returns the cached page that contains @name, or NULL. No reference is taken. */
struct dirpage *dirpage_of_name(struct inode *d, const char *name);
void dirpage_keep(struct inode *d, struct dirpage *p); /* Caches @p under the directory's lease, with its own reference. */
void dirpage_unref(struct dirpage *p);
