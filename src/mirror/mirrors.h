/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Stores the mirrors that this host sends: one JSON definition for each, the results of its last run and verification, a lock that
 * serializes commands on it, and its systemd timers. Errors are reported as support.h describes.
 */
#pragma once

#include "mirror/support.h"

struct mirror {
    const char *name, *source, *destination;
    const char *ssh, *after; /* the ssh command, and the command that follows each run; either may be NULL */
    uint64_t interval_s;     /* 0: it is run manually */
    uint64_t rate, keep_s; /* the limit in bytes per second (0: none), and how long the destination retains snapshots */
    uint64_t lock_s;       /* how long the destination must lock them; 0: it need not */
    bool compliance, without_versions;
    bool redefined; /* It is being added, and this host has it already. */
    json_t *doc;    /* owns the strings of a mirror that was loaded */
};

struct mirror_store {
    char *definitions, *results; /* directories */
    bool is_system;              /* They are the default ones, which the systemd units use. */
    int lock;
};

/* The store, and a lock in it, last until the process exits. */
void mirrors_open(struct mirror_store *s, const char *config_path);
/* Waits, with a note, until no other command on this host works on the mirror. */
TC_MUST_CHECK int mirrors_lock(struct mirror_store *s, const char *name);
/* Lists the names of the mirrors. The caller ends with listing_free(). */
TC_MUST_CHECK int mirrors_list(const struct mirror_store *s, struct listing *ret);
bool mirrors_has(const struct mirror_store *s, const char *name);
/* The caller releases @ret->doc. */
TC_MUST_CHECK int mirrors_load(const struct mirror_store *s, const char *name, struct mirror *ret);
TC_MUST_CHECK int mirrors_save(const struct mirror_store *s, const struct mirror *m);
TC_MUST_CHECK int mirrors_delete(const struct mirror_store *s, const char *name);

/* Returns the object in which outcome.c keeps its records, such as "run" and "verify". It is empty if there is none. */
json_t *mirrors_results(const struct mirror_store *s, const char *name);
/* Takes @results. It preserves mirror_error(). */
void mirrors_save_results(const struct mirror_store *s, const char *name, json_t *results);

/* Enables the timers of the mirror, or disables them if @interval_s is 0. */
TC_MUST_CHECK int timers_set(const char *name, uint64_t interval_s);
