/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Guests are the additional clients of `sim --keys`, whose keys are revoked while they work. keyring.c creates their keys, starts and kills
 * them, and finally verifies that everything that they had synced is intact.
 */
#pragma once

#include "sim/actor.h"

enum guest_kind { GUEST_WRITER, GUEST_READER, GUEST_OF_SHARE, GUEST_KINDS };

enum { GUEST_CELL = 1024, GUEST_CELLS_MAX = 200 };

struct guest {
    struct client cl;
    char name[16]; /* of its key, and of its directory */
    enum guest_kind kind;
    uint64_t key;
    uint64_t revoke_at, kill_at; /* 0 until the key has been seen as created, and as revoked, respectively */
    bool gone;
    /* The guest's directory, and how many cells and file names it knows to be synced. */
    uint64_t dir;
    uint32_t cells, names;
    /* The attributes of the directory when the revocation was seen. They must not change afterwards. */
    uint64_t mtime;
    uint32_t nlink;
};

void guest_boot(struct guest *g, uint64_t key);
void guest_kill(struct guest *g);
/* Fails the run unless all that @g had synced is intact. @a must be allowed to read it, and @above is the parent of @g's directory. */
void guest_verify(struct actor *a, const struct guest *g, uint64_t above);
