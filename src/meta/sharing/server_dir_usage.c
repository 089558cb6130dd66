/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The leader's records of how directories are used (server_dir_usage.h). They form a set-associative cache of less than 1 MiB. A new record
 * replaces the one in its set that is needed for the shortest time, so a pass over a large tree does not displace the shared directories.
 */
#include "meta/sharing/server_dir_usage.h"

#define SETS 509u
#define WAYS 8u

struct dir_usage_set {
    uint64_t dirs[WAYS];
    struct dir_usage usage[WAYS];
};

static struct dir_usage *usage_find(const struct lead *l, uint64_t dir)
{
    struct dir_usage_set *set = l->dir_usage ? &l->dir_usage[dir % SETS] : NULL;

    for (unsigned k = 0; set && k < WAYS; k++) {
        if (set->dirs[k] == dir)
            return &set->usage[k];
    }
    return NULL;
}

static struct dir_usage *usage_add(struct lead *l, uint64_t dir)
{
    struct dir_usage_set *set;
    unsigned victim = 0;

    if (!l->dir_usage)
        l->dir_usage = tc_calloc(SETS, sizeof(*set));
    set = &l->dir_usage[dir % SETS];
    for (unsigned k = 1; k < WAYS; k++) {
        if (dir_usage_needed_until(&set->usage[k]) < dir_usage_needed_until(&set->usage[victim]))
            victim = k;
    }
    set->dirs[victim] = dir;
    set->usage[victim] = (struct dir_usage){0};
    return &set->usage[victim];
}

static unsigned list_readers(const struct lead *l, uint64_t dir, uint64_t except, struct dir_user out[DIR_READERS_MAX])
{
    unsigned n = 0;

    for (const struct lease_ref *r = lease_refs_of(l->leases, dir); r && n < DIR_READERS_MAX; r = r->next) {
        if ((lease_kinds(r) & LEASE_S) && r->session->id != except)
            out[n++] = (struct dir_user){r->session->id, r->given_at};
    }
    return n;
}

enum dir_mode dir_usage_event(struct meta_server *s, uint64_t dir, enum dir_event_kind kind, uint64_t session)
{
    struct dir_user readers[DIR_READERS_MAX];
    struct dir_event e = {.kind = kind, .session = session, .readers = readers};
    struct dir_usage *u = usage_find(s->lead, dir);

    if (!u && dir_event_starts_record(kind))
        u = usage_add(s->lead, dir);
    if (kind >= DIR_MAY_DELEGATE)
        e.n_readers = list_readers(s->lead, dir, session, readers);
    return dir_policy(u ? u : &(struct dir_usage){0}, &e, env_now(s->env));
}

uint32_t dir_usage_read(struct meta_server *s, uint64_t ino, uint32_t want)
{
    return dir_usage_event(s, ino, DIR_READ, 0) == DIR_UNCACHED ? want & ~(uint32_t)LEASE_S : want;
}
