/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Applying an entry: decode, exactly once, operate, one batch (fsm.h, fsm_int.h).
 */
#include "meta/fsm/fsm_int.h"
#include "meta/class/class.h"
#include "meta/fsm/fsm_evict.h"

#include "common/base/steps.h"
#include "common/base/test_rules.h"
#include "common/wire/messages/class_notices.h"
#include "meta/events/events.h"
#include "meta/fsm/fsm_expiry.h"
#include "meta/nodes/fsm_replication.h"
#include "meta/nodes/losses.h"
#include "meta/owners/owners.h"
#include "meta/restore/fsm_recovery.h"
#include "meta/restore/fsm_salvage.h"
#include "meta/retention/retention.h"
#include "meta/versions/protected_tree.h"
#include "meta/versions/versions.h"
#include "namespace/ops.h"

#include <sodium.h>

/* ---- opening --------------------------------------------------------------------------------- */

int fsm_open(struct kv *kv, struct fsm **ret_fsm)
{
    struct fsm *f;
    int r;

    ASSERT(sodium_init() >= 0);
    f = tc_calloc(1, sizeof(*f));
    f->kv = kv;
    f->cache_max = FSM_CACHE_INODES;
    f->batch = kv_batch_new(kv);
    keys_open(f);
    quota_open(f);
    retention_open(f);
    snapshots_open(f);
    trash_open(f);
    r = meta_load(f);
    if (r == 0)
        r = queues_load(f);
    if (r == 0)
        r = expiry_load(f);
    if (r == 0)
        r = retention_load(f);
    if (r == 0)
        r = cluster_load(f);
    if (r == 0)
        r = session_load(f);
    if (r == 0)
        r = stream_load(f);
    if (r == 0)
        r = locks_load(f);
    if (r == 0)
        r = trash_load(f);
    if (r == 0)
        r = snapshots_load(f);
    if (r == 0)
        r = schedule_load(f);
    if (r == 0)
        r = quota_load(f);
    if (r < 0) {
        fsm_close(f);
        return r == -TC_E_NOENT ? -TC_E_DAMAGED : r;
    }
    usage_preload(f);
    *ret_fsm = f;
    return 0;
}

struct fsm *fsm_close(struct fsm *f)
{
    if (!f)
        return NULL;
    session_unload(f);
    queues_unload(f);
    inode_cache_drop(f);
    cluster_unload(f);
    keys_close(f);
    quota_close(f);
    retention_close(f);
    snapshots_close(f);
    trash_close(f);
    wire_arena_fini(&f->arena);
    kv_batch_free(f->batch);
    free(f->early);
    free(f);
    return NULL;
}

uint64_t fsm_applied(const struct fsm *f)
{
    return f->applied;
}

uint64_t fsm_applied_term(const struct fsm *f)
{
    return f->applied_term;
}

uint32_t fsm_level(const struct fsm *f)
{
    return MAX((uint32_t)f->level, (uint32_t)LEVEL_RELEASED);
}

uint64_t fsm_term_floor(const struct fsm *f)
{
    return f->term_floor;
}

uint64_t fsm_clock(const struct fsm *f)
{
    return f->clock;
}

int fsm_store_error(const struct fsm *f)
{
    return f->store_error;
}

bool fsm_loading(const struct fsm *f)
{
    return f->loading;
}

bool fsm_formatted(const struct fsm *f)
{
    return f->formatted;
}

void fsm_test_cookie_mask(struct fsm *f, uint64_t mask)
{
    f->cookie_mask = mask;
}

void fsm_test_snapshots(struct fsm *f)
{
    f->test_snapshots = true;
}

void fsm_test_tiny_stripes(struct fsm *f)
{
    f->tiny_stripes = true;
}

/* ---- results --------------------------------------------------------------------------------- */

void fsm_result_fini(struct fsm_result *r)
{
    buf_unref(r->body);
    free(r->effects);
    *r = (struct fsm_result){0};
}

struct fsm_effect *effect_add(struct fsm *f, enum fsm_effect_kind kind, uint64_t ino,
                              uint64_t session)
{
    struct fsm_result *res = f->res;

    f->changes++;
    if (res->n_effects == res->cap_effects) {
        res->cap_effects = res->cap_effects ? 2 * res->cap_effects : 8;
        res->effects = tc_realloc(res->effects, res->cap_effects * sizeof(*res->effects));
    }
    res->effects[res->n_effects] =
        (struct fsm_effect){.kind = kind, .ino = ino, .session = session};
    return &res->effects[res->n_effects++];
}

void fsm_reply(struct fsm *f, const struct wire_schema *schema, const void *body)
{
    ASSERT(!f->res->body);
    f->res->body = wire_encode(schema, body);
}

/* ---- mutations of clients -------------------------------------------------------------------- */

#define MUTATION_REQUEST(message, request, ...) struct request request;
union mutation {
    struct session_close_req ctx; /* every one begins with its context */
    NS_OPS(MUTATION_REQUEST)
};
static_assert(offsetof(union mutation, make_req.ctx) == 0 && offsetof(union mutation, commit_req.ctx) == 0,
              "context first");

static int op_close(struct fsm *f, const struct session_close_req *m)
{
    return op_session_close(f, session_find(f, m->ctx.session));
}

static int mutate(struct fsm *f, uint32_t type, const union mutation *m)
{
#define APPLY_WRITEBACK(message, request, name, ...) \
    case MSG_##message: \
        return op_##name(f, &m->request, NULL);
#define APPLY(message, request, name, ...) \
    case MSG_##message: \
        return op_##name(f, &m->request);
    switch (type) {
        NS_WRITEBACK_OPS(APPLY_WRITEBACK)
        NS_LEADER_OPS(APPLY)
    default:
        return -TC_E_BAD_MESSAGE;
    }
}

/* The check of PROTOCOL 2.1. True: go on; else the result is complete. */
static bool once(struct fsm *f, const struct session *s, const struct req_ctx *ctx)
{
    struct fsm_result *res = f->res;
    uint64_t watermark;

    if (!s) {
        res->status = -TC_E_SESSION_UNKNOWN;
        return false;
    }
    if (!TC_RULE(FSM_ONCE) || !TC_RULE(EXACTLY_ONCE))
        return s->state == FSM_SESSION_LIVE && ctx->seq > MAX(s->watermark, ctx->watermark);
    if (ctx->seq == 0 && f->res->type == MSG_COMMIT) /* the leader's own, for a holder that disowns its X */
        return s->state == FSM_SESSION_LIVE;
    if (reply_kept(s, ctx->seq)) {
        (void)reply_load(f, s->id, ctx->seq,
                         res); /* a failure sets io_error, and the entry is given up */
        return false;
    }
    watermark = MAX(s->watermark, ctx->watermark);
    if (ctx->seq <= watermark && TC_RULE(WATERMARK)) {
        res->ignored = true;
        res->status = -TC_E_DUPLICATE;
        return false;
    }
    if (s->state != FSM_SESSION_LIVE) {
        res->status = -TC_E_SESSION_EXPIRED;
        return false;
    }
    if (ctx->seq > watermark && ctx->seq - watermark > FSM_SEQ_WINDOW) {
        res->ignored = true;
        res->status = -TC_E_BACKPRESSURE;
        return false;
    }
    if (fsm_stream_after(f, s->id, ctx->after) == -TC_E_AGAIN) { /* the leader holds it until then */
        res->ignored = true;
        res->status = -TC_E_BACKPRESSURE;
        return false;
    }
    return true;
}

static void apply_mutation(struct fsm *f, const struct command *cmd,
                           const struct wire_schema *schema)
{
    struct slice body = slice_of(cmd->body.p, cmd->body.n);
    union mutation m = {0};
    struct session *s;
    int r = wire_decode(body, schema, &f->arena, &m);

    /* Malformed, but it may still say whose it is: then the refusal is kept like any other. */
    if (r < 0 && wire_decode(body, &session_close_req_schema, &f->arena, &m.ctx) < 0) {
        f->res->status = r;
        return;
    }
    f->res->session = m.ctx.ctx.session;
    f->res->seq = m.ctx.ctx.seq;
    step_about(m.ctx.ctx.session, wire_first_ino(schema, &m));
    s = session_find(f, m.ctx.ctx.session);
    if (cmd->type == MSG_STREAM && r == 0 ? !stream_once(f, s, &m.stream_req) : !once(f, s, &m.ctx.ctx))
        return;
    session_belongs(f, s);
    if (r == 0)
        r = fsm_stream_after(f, s->id, m.ctx.ctx.after);
    if (r == 0)
        r = owner_check(f, s, cmd->type, &m);
    f->res->status = r < 0 ? r : mutate(f, cmd->type, &m);
    /* A refusal changes nothing, except that a restore undoes its earlier steps when a quota refuses it (PROTOCOL 14.7). */
    ASSERT(f->res->status == 0 || (!f->res->body && (!f->dirty || (cmd->type == MSG_TRASH && f->res->status == -TC_E_DQUOT))));
    if (m.ctx.ctx.seq)
        reply_save(f, s, m.ctx.ctx.seq, m.ctx.ctx.watermark);
}

/* ---- commands of the leader ------------------------------------------------------------------ */

/* It never falls: rows of the higher level may be there. */
static int op_level(struct fsm *f, const struct cmd_level *cmd)
{
    if (cmd->level > LEVEL_NOW) { /* an older program was put in: it must not go on */
        f->io_error = -TC_E_VERSION;
        return -TC_E_VERSION;
    }
    usage_level(f, cmd->level);
    f->level = MAX(f->level, cmd->level);
    if (!f->loading) /* The end of the load does this. */
        protected_trees_begin_tracing(f);
    return 0;
}

/* clang-format off */
/*    command               applied by */
#define ORDERS(X) \
    X(MSG_SESSION_OPEN,     op_session_open) \
    X(CMD_SESSION_EXPIRE,   op_session_expire) \
    X(CMD_SESSION_FORGET,   op_session_forget) \
    X(CMD_CLIENT_EVICT,     op_client_evict) \
    X(CMD_REAP,             op_reap) \
    X(CMD_SIZE_RECOVERED,   op_size_recovered) \
    X(CMD_RECONCILED,       op_reconciled) \
    X(CMD_PG_UPDATE,        op_pg_update) \
    X(CMD_STORE_STATE,      op_store_state) \
    X(CMD_GC_TRIM,          op_gc_trim) \
    X(CMD_MEMBERS,          op_members) \
    X(CMD_STORE_REGISTER,   op_store_register) \
    X(MSG_STORE_REGISTER,   op_store_register) \
    X(CMD_ABANDON_NODES,    op_abandon_nodes) \
    X(CMD_SALVAGE,          op_salvage) \
    X(CMD_LOSSES,           op_losses) \
    X(CMD_REPLICATION,      op_replication) \
    X(CMD_CLASS,            op_class) \
    X(CMD_LAYOUTS,          op_layouts) \
    X(CMD_RECLASSIFY,       op_reclassify) \
    X(CMD_STORE_ADMIN,      op_store_admin) \
    X(CMD_LOAD,             op_load) \
    X(CMD_LEVEL,            op_level) \
    X(CMD_EVENTS,           op_events) \
    X(CMD_KEYS,             op_keys) \
    X(CMD_TRASH,            op_trash_due) \
    X(CMD_SNAPSHOT_SWEEP,   op_snapshot_sweep) \
    X(CMD_SETTINGS,         op_settings) \
    X(CMD_USAGE,            op_usage) \
    X(CMD_SCHEDULE,         op_schedule) \
    X(CMD_QUOTA,            op_quota) \
    X(CMD_QUOTA_RELEASE,    op_quota_release) \
    X(CMD_CLOCK,            op_clock) \
    X(CMD_RETENTION_POLICY, op_retention_policy) \
    X(CMD_WRITE_ONCE,       op_write_once) \
    X(CMD_CLONES,           op_clones) \
    X(CMD_RECOVER,          op_recover)
/* clang-format on */

static void obey(struct fsm *f, const struct command *cmd)
{
    struct slice body = slice_of(cmd->body.p, cmd->body.n);
    int r;

#define ORDER_APPLY(type, apply) \
    case type: { \
        type##_body o; \
\
        step_rename(STEP_ENTRY, strchr(#type, '_') + 1); \
        r = wire_decode(body, schema_of(type, WIRE_REQUEST), &f->arena, &o); \
        f->res->status = r < 0 ? r : apply(f, &o); \
        break; \
    }
    switch (cmd->type) {
        ORDERS(ORDER_APPLY)
    case CMD_TICK:
        break;
    default: /* of a newer program: every member skips it alike */
        f->res->status = -TC_E_BAD_MESSAGE;
        break;
    }
}

/* ---- one entry ------------------------------------------------------------------------------- */

static void apply_command(struct fsm *f, const struct command *cmd)
{
    const struct wire_schema *schema = ns_op_find(cmd->type) ? schema_of((uint16_t)cmd->type, WIRE_REQUEST) : NULL;
    uint64_t clock_before = f->clock;

    f->res->type = cmd->type;
    if (schema)
        step_rename(STEP_ENTRY, msg_name(cmd->type));
    f->clock = TC_RULE(FSM_CLOCK) ? MAX(f->clock, cmd->time) : cmd->time;
    f->now = f->clock;
    if (cmd->elapsed && f->formatted && !f->loading)
        expiry_account(f, clock_before, cmd->elapsed - 1);
    f->term = cmd->term ? cmd->term : f->applied_term;
    f->expected = cmd->expected;
    f->asker = cmd->key;
    if (cmd->type == CMD_GENESIS)
        f->res->status = op_genesis(f, slice_of(cmd->body.p, cmd->body.n));
    else if (!f->formatted ||
             (f->loading && cmd->type != CMD_LOAD && cmd->type != CMD_TICK && cmd->type != CMD_LEVEL))
        f->res->status = -TC_E_NO_GENESIS;
    else if (schema)
        apply_mutation(f, cmd, schema);
    else
        obey(f, cmd);
}

int fsm_apply(struct fsm *f, uint64_t index, uint64_t term, struct slice entry,
              struct fsm_result *ret)
{
    struct command cmd;
    int r;

    ASSERT(!f->failed);
    ASSERT(index > f->applied);
    ASSERT(!f->dirty && !f->map_dirty && !ret->body && !ret->n_effects);
    f->io_error = 0;
    inode_cache_trim(f);
    wire_arena_reset(&f->arena);
    f->res = ret;
    f->index = index;
    f->applied_term = term;
    if (entry.len) {
        r = wire_decode(entry, &command_schema, &f->arena, &cmd);
        if (r < 0)
            ret->status = r;
        else
            apply_command(f, &cmd);
    }
    map_finish(f);
    reclassify_finish(f);
    usage_finish(f);
    inode_flush(f);
    if (f->past)
        preimages_applied(f);
    f->applied = index;
    meta_save(f);
    f->res = NULL;
    r = f->io_error;
    if (r == 0)
        r = kv_write(f->kv, f->batch);
    if (r < 0)
        f->failed = true;
    return r;
}
