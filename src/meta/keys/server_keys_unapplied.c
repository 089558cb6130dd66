/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The list of keys that a member had before it started (PROTOCOL 12.3). Its store is as of the last checkpoint, and the log behind
 * that is applied only once somebody leads. Until then a revoked key would open it again, and so would no key at all. So the last list
 * in the log counts meanwhile.
 *
 * That list may never be committed. Then nobody got a file for what it adds, and it opens nothing to those without a key.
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
        return; /* the state machine will not take it either */
    s->keys->ahead_index = index;
    s->keys->ahead_term = term;
}

void keys_unapplied_load(struct meta_server *s)
{
    for (uint64_t i = fsm_applied(s->fsm) + 1; i <= replica_last(s->replica); i++)
        take(s, i);
}

void keys_unapplied_expire(struct meta_server *s, uint64_t index, uint64_t term)
{
    if (s->keys->ahead.body && (index >= s->keys->ahead_index || term > s->keys->ahead_term)) /* applied, or it never will be */
        keylist_fini(&s->keys->ahead);
}

struct cluster_keys keys_in_force(const struct meta_server *s)
{
    const struct cluster_keys *applied = fsm_keys(s->fsm);
    struct cluster_keys l = s->keys->ahead.body ? s->keys->ahead.list : *applied;

    l.plaintext = MAX(l.plaintext, applied->plaintext);
    return l;
}
