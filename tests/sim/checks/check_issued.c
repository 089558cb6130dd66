/* SPDX-License-Identifier: Apache-2.0 */
/* Tracks the highest session ID, inode number and lease epoch in the servers' replies, and requires higher ones after a restore. */
#include "sim/checks/check_issued.h"

#include <inttypes.h>

#include "common/wire/schema.h"

enum { SESSION, INODE, EPOCH, KINDS };

struct check_issued {
    struct cluster *c;
    unsigned restores;
    uint64_t highest[KINDS], before_restore[KINDS];
};

struct check_issued *check_issued_new(struct cluster *c)
{
    struct check_issued *k = tc_calloc(1, sizeof *k);

    k->c = c;
    return k;
}

void check_issued_free(struct check_issued *k)
{
    free(k);
}

/* Requiring a higher number also catches a repeat that this run happened to avoid. */
static void issued(struct check_issued *k, unsigned kind, uint64_t number)
{
    static const char *const names[KINDS] = {"session", "inode", "epoch"};

    if (number <= k->before_restore[kind])
        cluster_fail(k->c, "%s %" PRIu64 " was issued after a restore, but %" PRIu64 " had been issued before it", names[kind], number,
                     k->before_restore[kind]);
    k->highest[kind] = MAX(k->highest[kind], number);
}

void check_issued_reply(struct check_issued *k, const struct wire_header *h, struct slice body, struct wire_arena *arena)
{
    struct session_open_res session;
    struct entry_res entry;

    for (unsigned kind = 0; k->restores != k->c->restores && kind < KINDS; kind++)
        k->before_restore[kind] = k->highest[kind];
    k->restores = k->c->restores;
    if (h->status)
        return;
    if (h->type == MSG_SESSION_OPEN && wire_decode(body, &session_open_res_schema, arena, &session) == 0)
        issued(k, SESSION, session.session);
    if ((h->type != MSG_MAKE && h->type != MSG_LEASE_GET_X) || wire_decode(body, &entry_res_schema, arena, &entry) < 0)
        return;
    if (h->type == MSG_MAKE && entry.has_attr) /* The workload creates every file exclusively. */
        issued(k, INODE, entry.attr.ino);
    if (entry.has_grant && entry.grant.kind == LEASE_X && entry.grant.epoch && h->type == MSG_LEASE_GET_X)
        issued(k, EPOCH, entry.grant.epoch);
}
