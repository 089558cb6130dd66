/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Detects and stops metadata servers that reappear after the cluster was recovered without them, which *abandoned* them (PROTOCOL 1.11).
 *
 * The recovered cluster's terms lie far above the old ones, and it never tells an old server its term. A server that asks for votes or
 * leads in a low term is therefore an abandoned one. It is told so, records that in its directory and never starts again.
 *
 * This file has both sides: the recovered servers recognize such messages and build the notice, and a server that starts without a leader
 * asks its peers for about a second whether it was abandoned.
 */
#include <stdio.h>

#include "common/env/vfs_tree.h"
#include "common/wire/messages/recovery.h"
#include "meta/replica/replica_int.h"

#define MARKER "abandoned"
#define ASK_NS (40 * NS_PER_MS)
#define ASK_TIMES 25
#define EXPLANATION                                                                                                                \
    "this metadata server was abandoned when the cluster was recovered without it. Its files are intact, and may hold changes that " \
    "the cluster lost, so keep them. To use this host again, see the backup and recovery guide"

static void save_term(struct replica *r)
{
    if (r->started && r->state.abandoned_up_to)
        replica_save_state(r, r->state_seq, r->state.term, r->state.vote);
}

void replica_set_abandoned(struct replica *r, uint64_t up_to)
{
    if (up_to <= r->state.abandoned_up_to)
        return;
    r->state.abandoned_up_to = up_to;
    save_term(r);
}

static struct buf *notice_of(const struct replica *r, struct abandoned_msg msg)
{
    struct wire_header h = {.kind = WIRE_NOTICE, .type = MSG_ABANDONED, .cluster = r->state.cluster};

    return wire_encode_frame(&h, &abandoned_msg_schema, &msg);
}

struct buf *replica_abandoned_verdict(const struct replica *r)
{
    return notice_of(r, (struct abandoned_msg){.up_to = r->state.abandoned_up_to});
}

bool replica_from_abandoned(const struct replica *r, const struct raft_msg *m)
{
    bool voter = m->type == RAFT_MSG_PREVOTE || m->type == RAFT_MSG_VOTE || m->type == RAFT_MSG_APPEND || m->type == RAFT_MSG_SNAPSHOT;

    return voter && r->state.abandoned_up_to && m->term <= r->state.abandoned_up_to;
}

bool replica_abandoned_recv(struct replica *r, const struct wire_header *h, struct slice body)
{
    struct wire_arena arena = {0};
    struct abandoned_msg msg;
    struct raft_status s;
    int err = wire_decode(body, &abandoned_msg_schema, &arena, &msg);

    wire_arena_fini(&arena);
    if (err < 0 || !r->started || r->closing || r->failed || !h->cluster || h->cluster != r->state.cluster)
        return false;
    if (!msg.up_to)
        return r->state.abandoned_up_to && msg.term <= r->state.abandoned_up_to;
    raft_get_status(r->core, &s);
    if (s.voter && s.term <= msg.up_to && r->state.abandoned_up_to < msg.up_to) {
        /* If the marker cannot be written, the next start asks again. */
        if (vfs_write_text(env_vfs(r->env), r->dir, MARKER, EXPLANATION ".\n") == 0)
            (void)!vfs_sync_dir(env_vfs(r->env), r->dir);
        replica_fail(r, -TC_E_CONFIG, EXPLANATION);
    }
    return false;
}

int replica_abandoned_check(struct replica *r, char *why, size_t why_size)
{
    if (vfs_has_name(env_vfs(r->env), r->dir, MARKER) <= 0)
        return 0;
    snprintf(why, why_size, "%s: " EXPLANATION, r->dir);
    return -TC_E_CONFIG;
}

static void ask(struct env_timer *t)
{
    struct replica *r = container_of(t, struct replica, abandoned_timer);
    struct raft_status s;

    raft_get_status(r->core, &s);
    if (r->failed || !s.voter || s.leader || ++r->abandoned_asked > ASK_TIMES)
        return;
    for (unsigned i = 0; i < r->n_peers; i++) {
        if (r->peers[i].port)
            (void)env_send(r->peers[i].port, 0, notice_of(r, (struct abandoned_msg){.term = s.term}), NULL); /* sent again */
    }
    env_timer_set(r->env, t, env_now(r->env) + ASK_NS);
}

void replica_abandoned_ask(struct replica *r)
{
    save_term(r); /* So that a term which only the database had survives its loss. */
    r->abandoned_timer.fn = ask;
    ask(&r->abandoned_timer);
}
