/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The client as a whole: opening, leaving in order, freeing, counters.
 *
 * Leaving: everything dirty is flushed, X is given back, then the session is closed by an entry; each step is
 * looked at again every few milliseconds until the time allowed is up. New changes fail with ENOTCONN from the start.
 */
#include "client/inodes/discards.h"
#include "client/clock.h"
#include "client/mapped_stores.h"
#include "client/ops/ops.h"
#include "client/prefetch/prefetch.h"
#include "client/unsaved.h"
#include "client/writeback/writeback.h"

#include "common/base/log.h"
#include "common/host/takeover_memory.h"

#define SHUTDOWN_POLL_NS (5 * NS_PER_MS)

static void shutdown_tick(struct env_timer *t);

/* Nothing to write out that another session would be needed for. */
static bool leaving(struct tc_client *c)
{
    return c->leave.asked && !c->loss.saved;
}

/* Something was taken from the session while it was silent. */
static void taken(struct tc_client *c)
{
    delegation_end_all(c);
    lease_verify_all(c);
}

/* Retained data needs no step here: it is discarded when the link refuses to ask for its write lease. */
static void fenced(struct tc_client *c)
{
    for (struct inode *i = c->inodes; i; i = i->hh.next) {
        for (struct tc_file *f = i->files; f; f = f->next)
            file_fails(f, -TC_E_IO, true);
    }
}

static void session_opened(struct tc_client *c)
{
    lost_leases_retry(c);
    if (c->writeback) /* The leader records what was lost with the previous session. */
        writeback_hurry(c);
}

/* The invalidation at the end of the window would write dirty mapped pages back one by one, which can outlast the leader's margin. */
static void caching_late(struct tc_client *c)
{
    (void)tc_collect_all_stores(c, NULL, NULL);
}

static const struct link_owner link_owner = {
    .after = writeback_after,
    .restored = rollback_suspect_all,
    .session_open = session_opened,
    .session_ended = leases_session_ended,
    .fenced = fenced,
    .leaving = leaving,
    .taken = taken,
    .caching_over = lease_drop_all_s,
    .caching_late = caching_late,
    .list_wanted = lease_list,
    .caching_begins = lease_asserted,
    .recalled = lease_on_recall,
    .lock_noticed = locks_noticed,
    .counts = stats_report,
};

int tc_client_open(struct env *env, const struct tc_client_config *cfg, tc_status_fn *ready, void *arg,
                   struct tc_client **ret_client)
{
    struct tc_client *c = tc_calloc(1, sizeof(*c));
    int r;

    c->env = env;
    c->cfg = *cfg;
    c->name = tc_strdup(cfg->name ? cfg->name : "");
    c->root_path = tc_strdup(cfg->root ? cfg->root : "/");
    c->budget = budget_of(cfg->memory_max);
    c->dirty_max = c->budget.dirty;
    if (cfg->keep)
        takeover_mem_limit(cfg->keep, c->budget.kept);
    c->dirty_age = (cfg->dirty_age_ms ? cfg->dirty_age_ms : 1000) * NS_PER_MS;
    c->link = (struct link){.env = env, .client = c, .owner = &link_owner, .calls = &c->calls, .stats = &c->stats,
                            .name = c->name, .root_path = c->root_path, .stores = cfg->stores, .n_stores = cfg->n_stores,
                            .read_anywhere = cfg->read_anywhere, .ready = takeover_session_ready, .ready_arg = c, .map = map_new(),
                            .keep = cfg->keep, .resume_at = cfg->resume_at, .message_max = c->budget.message,
                            .ciphertext_max = c->budget.ciphertext, .zone = cfg->zone};
    c->ready = ready;
    c->ready_arg = arg;
    c->lock_hooks = &lock_hooks;
    c->leave.timer.fn = shutdown_tick;
    calls_init(&c->calls, c, env, &c->counts, cfg->wait_ms == UINT64_MAX ? UINT64_MAX : cfg->wait_ms * NS_PER_MS);
    lease_init(c);
    dirty_init(c);
    if (cfg->names != TC_NAMES_SYNCED || writeback_is_inherited(cfg->keep))
        writeback_init(c);
    r = meta_conn_open(&c->link, cfg->members, cfg->n_members);
    if (r < 0) {
        tc_client_free(c);
        return r;
    }
    *ret_client = c;
    takeover_begin(c);
    session_start(&c->link);
    return 0;
}

void tc_client_free(struct tc_client *c)
{
    if (!c)
        return;
    takeover_fini(c);
    session_stop(&c->link);
    quorum_close(c->link.quorum);
    c->link.quorum = NULL;
    calls_fini(&c->calls);
    fetches_drop(c);
    soughts_drop(c);
    meta_conn_close(&c->link);
    delegation_requests_drop(c);
    inodes_fini(c);
    discards_fini(c);
    prefetch_fini(c);
    outside_fini(c);
    lease_fini(c);
    dirty_fini(c);
    writeback_fini(c);
    env_timer_cancel(c->env, &c->leave.timer);
    map_free(c->link.map);
    wire_arena_fini(&c->link.arena);
    free(c->name);
    free(c->root_path);
    free(c);
}

enum tc_fence tc_client_fence(const struct tc_client *c)
{
    return c->link.fenced ? TC_FENCE_CLOSED : c->cfg.fence_on_lost_lock ? TC_FENCE_ARMED : TC_FENCE_NONE;
}

uint32_t tc_client_limits(const struct tc_client *c)
{
    return c->link.limits;
}

uint32_t tc_client_level(const struct tc_client *c)
{
    return c->link.level;
}

bool tc_client_is_heard(struct tc_client *c)
{
    return session_valid(&c->link);
}

bool tc_caching_expired(const struct tc_client *c)
{
    return env_now(c->env) >= MAX(c->link.caching_sent + CACHING_NS, c->link.inherited_until);
}

uint64_t tc_client_time(struct tc_client *c)
{
    return (uint64_t)((int64_t)env_now(c->link.env) + c->link.time_offset);
}

uint64_t tc_client_expiry_horizon(struct tc_client *c)
{
    return c->link.knows_expiry ? (uint64_t)((int64_t)env_now(c->link.env) + c->link.expiry_offset) : 0;
}

unsigned tc_client_members(const struct tc_client *c, const char **ret, unsigned max)
{
    unsigned n = 0;

    for (unsigned i = 0; i < c->link.n_members && n < max; i++) {
        if (c->link.members[i].in_map && !c->link.members[i].gone)
            ret[n++] = c->link.members[i].endpoint;
    }
    return n;
}

const uint8_t *tc_client_cluster(const struct tc_client *c)
{
    return c->link.map && !all_zeros(c->link.map->cluster, sizeof c->link.map->cluster) ? c->link.map->cluster : NULL;
}

static void await_cluster_tick(struct tc_call *call)
{
    if (tc_client_cluster(call->c) || !map_wait(&call->c->link, call, 0))
        call_finish(call, 0);
}

static const struct call_kind await_cluster_kind = {.size = sizeof(struct tc_call), .tick = await_cluster_tick, .answer = status_answer};

struct tc_call *tc_await_cluster(struct tc_client *c, tc_status_fn *fn, void *arg)
{
    struct tc_call *call = call_new(&c->calls, &await_cluster_kind, arg);

    call->fn.status = fn;
    return call_start(call);
}

uint64_t tc_client_root(const struct tc_client *c)
{
    return c->link.root;
}

/* ---- leaving -------------------------------------------------------------------------------------------------- */

static void shutdown_finish(struct tc_client *c, int status)
{
    tc_status_fn *done = c->leave.done;

    c->leave.done = NULL;
    env_timer_cancel(c->env, &c->leave.timer);
    if (status == 0)
        session_stop(&c->link);
    if (done)
        done(c->leave.arg, status);
}

static void close_done(struct rpc *r, int status, const void *res TC_UNUSED)
{
    struct tc_client *c = r->c;

    if (status != 0 && status != -TC_E_FENCED)
        LOG_WARN("client", "cannot close the session; the metadata servers will expire it", "error=%s", tc_error_name(status));
    if (c->leave.done)
        shutdown_finish(c, 0);
}

/* Invalidating the kernel's pages makes it write back those that are dirty in shared mappings. */
static void mappings_collect(struct tc_client *c)
{
    struct inode *i, *tmp;

    HASH_ITER(hh, c->inodes, i, tmp)
    {
        if (inode_has_writer(i))
            outside_discard(c, i, 0, UINT64_MAX);
    }
}

static void shutdown_tick(struct env_timer *t)
{
    struct tc_client *c = container_of(t, struct tc_client, leave.timer);
    uint64_t now = env_now(c->env);
    struct session_close_req req = {.has_ctx = true};
    struct inode *i, *tmp;

    if (now >= c->leave.deadline) {
        shutdown_finish(c, -TC_E_DEADLINE);
        return;
    }
    env_timer_set(c->env, t, now + SHUTDOWN_POLL_NS);
    if ((c->link.state == SESSION_OPENING || c->link.state == SESSION_NONE) && !c->loss.saved) {
        shutdown_finish(c, 0); /* there is nothing to leave */
        return;
    }
    if (c->leave.closing)
        return;
    DL_FOREACH_SAFE2(c->x_list, i, tmp, x_next)
    {
        if (i->dirty_blocks || i->x->rec->cut)
            (void)flush_all(c, i);
        else if (!i->n_flights && !i->writers && (!i->n_tails || now >= c->leave.started + NS_PER_S))
            lease_end_unasked(c, i);
    }
    delegation_end_all(c);
    if (c->x_list || c->loss.saved || c->commits.inflight || c->commits.queue || !writeback_idle(c) || unsaved_is_arriving(c))
        return;
    c->leave.closing = true;
    RPC(c, MSG_SESSION_CLOSE, RPC_MUTATION | RPC_URGENT, session_close_req, &req, empty_msg, close_done, c);
}

void tc_client_shutdown(struct tc_client *c, uint64_t timeout_ms, tc_status_fn *done, void *arg)
{
    uint64_t now = env_now(c->env);

    if (!c->leave.asked)
        mappings_collect(c);
    c->leave.asked = true;
    c->leave.done = done;
    c->leave.arg = arg;
    c->leave.deadline = timeout_ms >= UINT64_MAX / NS_PER_MS ? UINT64_MAX : now + timeout_ms * NS_PER_MS;
    c->leave.started = now;
    env_timer_set(c->env, &c->leave.timer, now);
}

/* ---- counters --------------------------------------------------------------------------------------------------- */

static const char *state_name(const struct tc_client *c)
{
    static const char *const names[] = {"none", "opening", "valid", "suspended", "closed"};

    return names[c->link.state];
}

char *tc_client_stats(struct tc_client *c)
{
    const struct client_stats *s = &c->stats;

    return tc_asprintf(
        "{\"session\":%lu,\"state\":\"%s\",\"caching\":%s,\"leader\":\"%s\",\"term\":%lu,\"map_epoch\":%lu,"
        "\"inodes\":%u,\"dentries\":%u,\"x_leases\":%u,\"dirty_bytes\":%lu,\"flight_bytes\":%lu,"
        "\"rpcs\":%lu,\"rpc_resends\":%lu,\"recalls\":%lu,\"keepalives\":%lu,\"commits\":%lu,\"flushes\":%lu,"
        "\"flushed_bytes\":%lu,\"reads\":%lu,\"read_bytes\":%lu,\"fetches\":%lu,\"writes\":%lu,\"write_bytes\":%lu,"
        "\"lookups\":%lu,\"lookup_hits\":%lu,\"getattrs\":%lu,\"getattr_hits\":%lu,\"expiries\":%lu,\"generations\":%lu,"
        "\"errors\":%lu,\"behind_ops\":%lu,\"behind_batches\":%lu}",
        (unsigned long)c->link.session, state_name(c), session_caching(&c->link) ? "true" : "false",
        c->link.leader_known ? c->link.members[c->link.leader].endpoint : "", (unsigned long)c->link.leader_term,
        (unsigned long)c->link.map->epoch, c->n_inodes, c->n_dentries, c->n_x, (unsigned long)c->dirty_bytes,
        (unsigned long)c->flight_bytes, (unsigned long)s->rpcs, (unsigned long)s->rpc_resends, (unsigned long)s->recalls,
        (unsigned long)s->keepalives, (unsigned long)s->commits, (unsigned long)s->flushes, (unsigned long)s->flushed_bytes,
        (unsigned long)s->reads, (unsigned long)s->read_bytes, (unsigned long)s->fetches, (unsigned long)s->writes,
        (unsigned long)s->write_bytes, (unsigned long)s->lookups, (unsigned long)s->lookup_hits, (unsigned long)s->getattrs,
        (unsigned long)s->getattr_hits, (unsigned long)s->expiries, (unsigned long)s->generations, (unsigned long)s->errors,
        (unsigned long)s->behind_ops, (unsigned long)s->behind_batches);
}
