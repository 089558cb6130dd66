/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The leader's compatibility checks for clones, which are files that share the blocks of another file (PROTOCOL 16.7).
 *
 * An older storage node would overwrite the shared blocks, and an older client would read zeros. Clones are therefore enabled only when
 * every storage node has reported a recent release and no older client is active. An older client that connects later gets no lease on a
 * clone. A client below LEVEL_RETENTION gets none on a clone of a clone whose chain of sources (*bases*) is longer than it can read.
 *
 * clone_refuses() admits or refuses the requests that need clones: CLONE, CLONE_TREE, and a TRASH request that restores a file from a
 * snapshot. It also answers a client that only asks whether clones are available, which may raise the feature level. Finally,
 * version_lost_log() logs why no previous version was kept of a truncated file.
 */
#include "meta/server/server_internal.h"

/* Until a session's first keepalive, the state machine knows at most that it supports LEVEL_SLEEP. */
static bool is_unknown(const struct meta_session *x)
{
    return !x->level || x->level == LEVEL_SLEEP;
}

static bool mount_too_old(struct meta_server *s)
{
    struct meta_session *x, *tmp;

    HASH_ITER(hh, s->lead->sessions, x, tmp)
    {
        if (!is_unknown(x) && x->level < LEVEL_CLONES && !session_silent(s, x))
            return true;
    }
    return false;
}

void clones_tick(struct meta_server *s)
{
    if (fsm_level(s->fsm) < LEVEL_CLONES || fsm_clones_on(s->fsm) || !fsm_has_table(s->fsm) || !stores_keep_generations(s) ||
        mount_too_old(s))
        return;
    (void)proposal_submit(s, &s->lead->clones_on, CMD_CLONES, &empty_msg_schema, &(struct empty_msg){0}, NULL);
}

/* Prepares the use of clones. Returns 0, AGAIN if the client should retry, or VERSION if a server or client is too old. */
static int clones_ask(struct meta_server *s)
{
    int r;

    if (mount_too_old(s))
        return -TC_E_VERSION;
    if (fsm_clones_on(s->fsm))
        return 0;
    r = generations_require(s, LEVEL_CLONES);
    return r == -TC_E_OPNOTSUPP ? -TC_E_VERSION : -TC_E_AGAIN;
}

bool clone_refuses(struct meta_server *s, const struct request *q)
{
    bool question = q->type == MSG_CLONE && ((const struct clone_req *)q->msg)->len == 0;
    bool version = q->type == MSG_TRASH && ((const struct trash_req *)q->msg)->version;
    int r;

    if (q->type != MSG_CLONE && q->type != MSG_CLONE_TREE && !version)
        return false;
    r = question || fsm_clones_on(s->fsm) ? clones_ask(s) : -TC_E_VERSION; /* A plain cp must not raise the feature level. */
    if (r < 0)
        server_reply(s, q->peer, q->id, q->type, r == -TC_E_AGAIN ? -TC_E_BACKPRESSURE : r, NULL, NULL);
    else if (question)
        server_reply(s, q->peer, q->id, q->type, 0, &entry_res_schema, &(struct entry_res){0});
    return r < 0 || question;
}

int clone_unreadable(struct meta_server *s, const struct meta_session *x, uint64_t ino)
{
    if (!x || x->level >= LEVEL_RETENTION || fsm_clone_depth(s->fsm, ino) <= (x->level >= LEVEL_CLONES ? BASES_COPY_MAX : 0))
        return 0;
    return is_unknown(x) ? -TC_E_BACKPRESSURE : -TC_E_OPNOTSUPP;
}

int clone_unwritable(const struct meta_op *op)
{
    const struct setattr_req *set = op->msg;

    if (op->type != MSG_LEASE_GET_X && !(op->type == MSG_SETATTR && (set->mask & SET_SIZE) && set->size))
        return 0;
    return clone_unreadable(op->s, lead_session(op->s, op->session), op->inos[0]);
}

void version_lost_log(uint64_t ino, enum fsm_refusal why)
{
    static const char *const reasons[] = {
        [REFUSAL_CLIENT] = "a storage node is nearly full, or the client had not flushed the file",
        [REFUSAL_NO_CLONES] = "clones are not enabled yet",
        [REFUSAL_NO_PATH] = "the file is deleted, or its directory is not known yet",
        [REFUSAL_UNCLEAN] = "failed writes have not been reconciled yet",
        [REFUSAL_WRITER] = "another client is writing the file",
        [REFUSAL_DEPTH] = "its chain of clones is too long",
        [REFUSAL_STATES] = "too many of its versions are in use",
        [REFUSAL_PACE] = "it is truncated too often",
    };

    LOG_WARN("meta", "no previous version was kept of a truncated file", "ino=%lu reason=\"%s\"", (unsigned long)ino, reasons[why]);
}
