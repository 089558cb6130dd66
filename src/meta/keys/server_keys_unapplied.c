/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Makes a restarted metadata server enforce the newest key list in its log, before that entry has been applied again (PROTOCOL 12.3).
 *
 * After a restart, the database is as of the last checkpoint, and the rest of the log is applied only once there is a leader. Until then,
 * the server would accept a key that has since been revoked, or connections without any key. keys_in_force() therefore returns the last
 * list in the log during that time.
 *
 * That entry may never be committed, which is harmless: nobody has received a key file for a key that it adds, and it is never allowed to
 * relax the policy for unauthenticated connections.
 */
#include "meta/keys/keys_int.h"

static void take(struct meta_server *s, uint64_t index)
{
    uint64_t term, version = keys_in_force(s).version;
    struct slice entry = replica_entry(s->replica, index, &term);
    struct cluster_keys list;
    struct command cmd;

    wire_arena_reset(&s->arena);
    if (!entry.len || wire_decode(entry, &command_schema, &s->arena, &cmd) < 0 || cmd.type != CMD_KEYS)
        return;
    if (wire_decode(slice_of(cmd.body.p, cmd.body.n), &cluster_keys_schema, &s->arena, &list) < 0 || list.version != version + 1 ||
        keylist_set(&s->keys->ahead, &list) < 0)
        return; /* The state machine will reject it too. */
    s->keys->ahead_index = index;
    s->keys->ahead_term = term;
}

void keys_unapplied_load(struct meta_server *s)
{
    struct replica_status r;

    replica_get_status(s->replica, &r);
    if (r.database_lost)
        return; /* It accepts no client keys at all. */
    for (uint64_t i = fsm_applied(s->fsm) + 1; i <= r.last; i++)
        take(s, i);
}

void keys_unapplied_expire(struct meta_server *s, uint64_t index, uint64_t term)
{
    if (s->keys->ahead.body && (index >= s->keys->ahead_index || term > s->keys->ahead_term)) /* It has been applied, or never will be. */
        keylist_fini(&s->keys->ahead);
}

struct cluster_keys keys_in_force(const struct meta_server *s)
{
    const struct cluster_keys *applied = fsm_keys(s->fsm);
    struct cluster_keys l = s->keys->ahead.body ? s->keys->ahead.list : *applied;

    l.plaintext = MAX(l.plaintext, applied->plaintext);
    return l;
}
