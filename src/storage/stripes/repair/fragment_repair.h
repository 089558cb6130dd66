/* SPDX-License-Identifier: Apache-2.0 */
/* What a member of a holder group does to have the fragments of its position (PROTOCOL 23.8). The node's recovery drives this work. */
#pragma once

#include "storage/stripes/holders.h"

/* ---- fragment_repair.c ---- */

void fragment_repair_open(struct storage_server *s); /* blocking */
void fragment_repair_close(struct storage_server *s);
void fragment_repair_map_changed(struct storage_server *s);
void fragment_repair_tick(struct storage_server *s);
/* Whether this node is a new holder of @group, and has finished copying it under the present epoch. */
bool holder_has_copied(const struct storage_server *s, uint64_t group);
/* Whether this node has had a gap in any group of @layout at or after the env_now() time @since. */
bool holder_had_gap(const struct storage_server *s, uint64_t layout, uint64_t since);
/* Records that fragment_is_salvaged() holds. Returns false if the group has too many such fragments. */
bool fragment_note_salvaged(struct storage_server *s, const struct fragment_key *key);

enum { SALVAGED_MAX = 256 }; /* in a group; further stripes count as if a repair could still succeed */

struct salvaged_stripes {
    uint32_t n;
    struct stripe_id of[SALVAGED_MAX];
};

struct fragment_totals {
    uint64_t groups;          /* that are still to be copied, or have a gap */
    uint64_t due;             /* fragments that have been listed and wait to be copied or rebuilt */
    uint64_t done;            /* how many of both have been finished since the node started */
    uint64_t found, repaired; /* corrupt fragments and placeholders, since the node started */
    uint32_t damaged;         /* those that it has now, as far as it has counted them */
    uint32_t unrepaired;      /* those whose repair has failed */
    uint32_t lacking;         /* those of them whose stripes are not salvaged */
};

struct fragment_totals fragment_repair_totals(const struct storage_server *s);

/* ---- fragment_repair_group.c ---- */

enum pass_kind {
    PASS_COPY,   /* A new holder gets every fragment of its position. */
    PASS_GAP,    /* A member records a placeholder for each row that it lacks. */
    PASS_REPAIR, /* Either of them restores its corrupt fragments and placeholders. */
};

struct group_pass {
    struct holder_group *g;
    struct fragment_totals *totals; /* The pass updates `due`, `done` and `repaired`. */
    enum pass_kind kind;
    uint8_t position;
    bool persistent;               /* Repairs of the group have been failing for longer than an encoder waits for a PUT. */
    bool cannot_salvage;           /* One attempt has failed, so the others would probably fail too. */
    struct fragment_key confirmed; /* The intact fragments before this key have been read or written under this epoch. */
};

/* Goes through the group's stripes once. Returns 0 if it has left nothing to do. */
TC_MUST_CHECK int group_pass_run(struct group_pass *p);
/* Counts this node's corrupt fragments and placeholders at its position, without asking any other node. @out gets the salvaged ones. */
TC_MUST_CHECK int group_count_damage(const struct group_pass *p, uint32_t *ret_n, struct salvaged_stripes *out);
