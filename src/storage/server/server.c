/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The storage node: opening and closing, the port, taking requests in and answering them.
 *
 * A request is owned from its arrival to request_reply(), which is called exactly once for each but a valid RELAY.
 * Those that name a newer map than is durable here wait for it (PROTOCOL 4.6).
 */
#include "storage/server/server_int.h"

#include <stdio.h>

#include "common/base/log.h"
#include "common/base/steps.h"
#include "common/base/test_rules.h"
#include "common/base/work.h"
#include "common/env/vfs_tree.h"
#include "storage/background/peer_health.h"
#include "storage/background/turns.h"
#include "storage/server/server_space.h"
#include "storage/repair/refill.h"
#include "storage/stripes/stripe_format.h"
#include "storage/stripes/stripes.h"

#define STRANGER_NS (60 * NS_PER_S) /* between two log lines about one peer */
#define STANDBY_SEGMENT_BYTES (64u << 10) /* That store never holds data. */
#define WAIT_SWEEP_NS (100 * NS_PER_MS)

/* ---- answering ------------------------------------------------------------------------------------------- */

void request_free(struct request *q)
{
    struct storage_server *s = q->s;

    env_timer_cancel(s->env, &q->timer);
    if (q->type == MSG_WRITE)
        env_defer_cancel(s->env, &q->op.write.task);
    else if (q->type == MSG_READ || q->type == MSG_VERIFY || q->type == MSG_SCRUB || q->type == MSG_CHUNK_SURVEY)
        env_defer_cancel(s->env, &q->op.read.task);
    if (q->type == MSG_READ || q->type == MSG_VERIFY || q->type == MSG_CHUNK_SURVEY)
        chunk_read_op_fini(&q->op.read);
    DL_DELETE(s->requests, q);
    s->n_requests--;
    s->fenced_writes -= q->fenced;
    s->overtaken_writes -= q->overtaken;
    s->read_blocks -= q->read_blocks;
    request_turn_end(q);
    buf_unref(q->head);
    buf_unref(q->payload);
    wire_arena_fini(&q->arena);
    free(q->items);
    free(q->slots);
    free(q);
}

void request_reply(struct request *q, int status, const struct wire_schema *schema, const void *body, struct buf *payload)
{
    struct wire_header h = {.kind = WIRE_REPLY, .type = q->type, .status = tc_error_to_wire(status), .id = q->id,
                            .cluster = q->s->cluster_tag, .payload_len = payload ? payload->len : 0};

    if (q->begun && status < 0 && stats_is_failure(status))
        q->s->stats.errors++;
    /* A peer that went away, or is too slow, asks again. */
    if (q->s->fast.stopped)
        buf_unref(payload);
    else
        (void)env_send(q->s->port, q->peer, wire_encode_frame(&h, schema, body), payload);
    request_free(q);
}

static void refuse(struct storage_server *s, uint64_t peer, const struct wire_header *in, int status)
{
    struct wire_header h = {.kind = WIRE_REPLY, .type = in->type, .status = tc_error_to_wire(status), .id = in->id,
                            .cluster = s->cluster_tag};

    (void)env_send(s->port, peer, wire_encode_frame(&h, NULL, NULL), NULL);
}

/* ---- waiting for a map ----------------------------------------------------------------------------------- */

void request_wait_map(struct request *q, uint64_t epoch)
{
    struct storage_server *s = q->s;
    uint64_t now = env_now(s->env);

    if (!q->deadline)
        q->deadline = now + WAIT_MAP_NS;
    q->need = epoch;
    q->waiting = true;
    leader_want_map(s, epoch);
    if (!env_timer_armed(&s->wait_timer))
        env_timer_set(s->env, &s->wait_timer, now + WAIT_SWEEP_NS);
}

static void wait_sweep(struct env_timer *t)
{
    struct storage_server *s = container_of(t, struct storage_server, wait_timer);
    uint64_t now = env_now(s->env);
    struct request *q, *tmp;
    bool any = false;

    DL_FOREACH_SAFE(s->requests, q, tmp) {
        if (!q->waiting)
            continue;
        if (now >= q->deadline)
            request_reply(q, -TC_E_STALE_MAP, NULL, NULL, NULL);
        else
            any = true;
    }
    if (any)
        env_timer_set(s->env, t, now + WAIT_SWEEP_NS);
}

bool requests_waiting(const struct storage_server *s)
{
    const struct request *q;

    DL_FOREACH(s->requests, q) {
        if (q->waiting)
            return true;
    }
    return false;
}

void requests_map_changed(struct storage_server *s)
{
    const struct work_budget budget = work_budget();
    struct request *q, *tmp;

    DL_FOREACH(s->requests, q) {
        if (q->writing && !q->fenced && map_session_dead(s->map, q->u.write.session, q->u.write.incarnation)) {
            q->fenced = true;
            s->fenced_writes++;
        }
    }
    DL_FOREACH_SAFE(s->requests, q, tmp) {
        if (q->waiting && s->map->epoch >= q->need) {
            if (!work_left(&budget)) {
                env_timer_set(s->env, &s->dispatch_timer, env_now(s->env));
                return;
            }
            q->waiting = false;
            request_dispatch(q);
        }
    }
}

static void dispatch_fire(struct env_timer *t)
{
    requests_map_changed(container_of(t, struct storage_server, dispatch_timer));
}

/* ---- taking in --------------------------------------------------------------------------------------------- */

/* It is for a store that was at this address, or is to be: this one has no vote of that one's (PROTOCOL 6.1). */
static bool for_another(struct request *q)
{
    struct storage_server *s = q->s;
    struct stranger *who = &s->strangers[q->peer % STRANGERS_MAX];
    const uint64_t *store = request_store(q->type, &q->u);
    uint64_t now;

    if (!store || !*store || *store == s->id.store || !TC_RULE(STORE_NAMED))
        return false;
    now = env_now(s->env);
    if (who->peer != q->peer || !who->told || now - who->told >= STRANGER_NS) {
        *who = (struct stranger){q->peer, now};
        LOG_WARN("storage", "rejected a request meant for a different storage node; check for duplicate endpoints",
                 "node=%u store=%016llx asked=%016llx request=%s peer=%llx",
                 s->cfg.node, (unsigned long long)s->id.store, (unsigned long long)*store, msg_name(q->type),
                 (unsigned long long)q->peer);
    }
    return true;
}

static void on_msg(void *arg, uint64_t peer, struct buf *head, struct buf *payload)
{
    struct storage_server *s = arg;
    const struct wire_schema *schema;
    struct wire_header h;
    struct slice body;
    struct request *q;

    h = (struct wire_header){.kind = WIRE_NOTICE};
    (void)!wire_peek_header(slice_of(head->data, head->len), &h);
    if (!keys_let_in(s, peer, &h)) {
        if (h.kind == WIRE_REQUEST)
            refuse(s, peer, &h, -TC_E_PERM);
        return;
    }
    if (wire_check_frame(slice_of(head->data, head->len), &h, &body) < 0 || h.kind != WIRE_REQUEST) {
        LOG_WARN("storage", "dropped a malformed message", "len=%u", head->len);
        return;
    }
    schema = request_is_served(h.type) ? schema_of(h.type, WIRE_REQUEST) : NULL;
    if (!schema || h.payload_len != (payload ? payload->len : 0)) {
        refuse(s, peer, &h, -TC_E_BAD_MESSAGE);
        return;
    }
    if (h.cluster && s->cluster_tag && h.cluster != s->cluster_tag) {
        refuse(s, peer, &h, -TC_E_WRONG_CLUSTER);
        return;
    }
    if (s->n_requests >= REQUESTS_MAX) {
        refuse(s, peer, &h, -TC_E_BACKPRESSURE);
        return;
    }
    q = tc_calloc(1, sizeof(*q));
    q->s = s;
    q->peer = peer;
    q->id = h.id;
    q->type = h.type;
    q->head = buf_ref(head);
    q->payload = payload ? buf_ref(payload) : NULL;
    DL_APPEND(s->requests, q);
    s->n_requests++;
    if (wire_decode(body, schema, &q->arena, &q->u) < 0) {
        request_reply(q, -TC_E_BAD_MESSAGE, NULL, NULL, NULL);
        return;
    }
    step_about(0, wire_first_ino(schema, &q->u));
    if (for_another(q)) {
        request_reply(q, -TC_E_WRONG_STORE, NULL, NULL, NULL);
        return;
    }
    request_dispatch(q);
}

/* ---- peers -------------------------------------------------------------------------------------------------- */

struct rpc_link *server_peer(struct storage_server *s, uint64_t store)
{
    const struct map_store *ms = s->map ? map_store_there(s->map, store) : NULL;
    struct rpc_link *l;

    if (!ms)
        return NULL;
    for (uint32_t i = 0; i < s->n_peers; i++) {
        if (!strcmp(s->peers[i]->endpoint, ms->endpoint))
            return s->peers[i];
    }
    if (s->n_peers == LINKS_MAX || rpc_link_open(s->env, ms->endpoint, &s->cluster_tag, &l) < 0)
        return NULL;
    s->peers[s->n_peers++] = l;
    return l;
}

/* ---- opening and closing -------------------------------------------------------------------------------------- */

void server_fatal(struct storage_server *s, int err, const char *why)
{
    if (s->fatal_told)
        return;
    s->fatal_told = true;
    if (err == -TC_E_AGAIN)
        LOG_INFO("storage", "stopping in order to restart", "node=%u why=\"%s\"", s->cfg.node, why);
    else
        LOG_ERR("storage", "fatal error; this storage node is stopping", "node=%u why=\"%s\" err=%s", s->cfg.node, why, tc_error_name(err));
    if (err == -TC_E_IO) {
        s->failing = true;
        leader_last_word(s);
        failing_mark(s, why);
    }
    if (!s->cfg.fatal)
        abort();
    s->cfg.fatal(s->cfg.fatal_arg, err, why);
}

static void store_fatal(void *arg, int err, const char *why)
{
    struct storage_server *s = arg;
    struct chunk_store_stats st;

    chunk_store_stats(s->cs, &st);
    s->failing_fast = s->failing_fast || (err == -TC_E_IO && st.fast_error);
    if (err == -TC_E_DAMAGED && !TC_RULE(INDEX_SALVAGE))
        server_damaged(s, why);
    else
        server_fatal(s, err, why);
}

static void store_damaged(void *arg, const struct chunk_key *key)
{
    struct storage_server *s = arg;

    if (!s->removed)
        scrub_newly_damaged(s, key);
}

static void fragment_damaged(void *server, uint64_t ino, uint32_t span)
{
    losses_note_damage(server, ino, span * SPAN_CHUNKS, span * SPAN_CHUNKS + SPAN_CHUNKS - 1);
}

static int open_dir(struct storage_server *s)
{
    char *lock = tc_asprintf("%s/lock", s->dir);
    int r = vfs_make_dir(s->vfs, s->dir);

    if (r == 0)
        r = vfs_has_name(s->vfs, s->dir, "state-a");
    if (r == 0)
        r = vfs_has_name(s->vfs, s->dir, "state-b");
    if (r > 0) {
        LOG_ERR("storage", "the data directory belongs to a metadata server; check the configured path and the mounted disk",
                "dir=%s", s->dir);
        r = -TC_E_CONFIG; /* taken for an empty one it would be a lost disk */
    }
    if (r == 0)
        r = vfs_lock(s->vfs, lock, &s->lock);
    free(lock);
    if (r == -TC_E_LOCKED_DIR)
        LOG_ERR("storage", "data directory is in use by another process", "dir=%s", s->dir);
    else if (r < 0)
        LOG_ERR("storage", "cannot use the data directory", "dir=%s err=%s", s->dir, tc_error_name(r));
    return r;
}

static void store_hangs(void *arg)
{
    leader_tell(arg);
}

static int open_store(struct storage_server *s)
{
    struct chunk_store_options opt = {
        .dir = s->standby ? s->standby : s->dir,
        .fast_dir = s->fast.halves.half,
        .kv_open = s->cfg.kv_open,
        .kv_arg = s->cfg.kv_arg,
        .journal = s->standby ? (struct journal_options){.segment_bytes = STANDBY_SEGMENT_BYTES} : s->cfg.journal,
        .pg_count = s->map && s->map->pgs ? s->map->pg_count : 0,
        .used = s->id.start > 0,
        .reserve_bytes = s->cfg.reserve_bytes,
        .files_max = s->cfg.files_max,
        .audit = s->cfg.audit,
        .memory = s->cfg.memory,
        .damaged = store_damaged,
        .fragment_damaged = fragment_damaged,
        .damaged_arg = s,
        .fatal = store_fatal,
        .fatal_arg = s,
        .hangs = store_hangs,
        .hangs_arg = s,
        .progress = leader_repeat_beat,
        .progress_arg = s,
        .grown = node_space_grown,
        .grown_arg = s,
    };
    int r = chunk_store_open(s->env, &opt, &s->cs);

    if (r < 0)
        LOG_ERR("storage", "cannot open the chunk store", "dir=%s err=%s text=\"%s\"", s->dir, tc_error_name(r),
                tc_strerror(r));
    return r;
}

static int open_files(struct storage_server *s)
{
    int r = s->removed ? 0 : outdated_check(s); /* A rescue serves nothing, so the age of its data does no harm. */

    if (r == 0)
        r = identity_load(s);
    if (r == 0)
        r = fast_open(s);
    if (r == 0)
        r = map_load(s);
    if (r == 0)
        r = joined_load(s);
    return r == 0 ? open_store(s) : r;
}

static void forget_files(struct storage_server *s)
{
    fast_close(s);
    s->map = map_free(s->map);
    s->map_bytes = buf_unref(s->map_bytes);
    s->id = (struct identity){0};
    durable_fini(&s->id_file);
    durable_fini(&s->map_file);
    durable_fini(&s->joined_file);
    joined_fini(s);
    durable_init(&s->id_file, s->vfs, s->dir, "identity");
    durable_init(&s->map_file, s->vfs, s->dir, "map");
    durable_init(&s->joined_file, s->vfs, s->dir, "joined");
}

static int open_corrupt(struct storage_server *s)
{
    int r;

    forget_files(s);
    if (!TC_RULE(QUARANTINE_ASKS)) {
        r = aside_put(s, true);
        return r == 0 ? open_files(s) : r;
    }
    r = standby_prepare(s);
    if (r == 0)
        r = identity_load(s);
    return r == 0 ? open_store(s) : r;
}

static int open_all(struct storage_server *s)
{
    int r = open_dir(s);

    if (r == 0)
        r = standby_remove(s);
    if (r == 0)
        r = aside_put(s, false);
    if (r == 0)
        r = failing_load(s);
    if (r < 0)
        return r;
    r = open_files(s);
    if (r == -TC_E_DAMAGED)
        r = open_corrupt(s);
    if (r < 0)
        return r;
    disk_kind_open(s);
    r = env_listen(s->env, s->listen, on_msg, s, &s->port);
    if (r < 0) {
        LOG_ERR("storage", "cannot listen", "endpoint=%s err=%s", s->listen, tc_error_name(r));
        return r;
    }
    keys_map_changed(s);
    s->aside = aside_keeper_new(s->env, s->dir, "damaged");
    node_space_open(s);
    if (s->fast.vfs)
        s->fast.aside = aside_keeper_new(s->env, s->fast.halves.half, "damaged");
    scrub_open(s);
    r = refill_open(s);
    if (r < 0)
        return r;
    backups_open(s);
    log_receiver_open(s);
    stripes_open(s);
    r = recovery_open(s);
    if (r == 0 && s->map)
        stripes_map_changed(s);
    return r < 0 ? r : leader_open(s);
}

static struct storage_server *server_new(struct env *env, const struct storage_config *cfg)
{
    struct storage_server *s = tc_calloc(1, sizeof(*s));

    s->env = s->fibers.env = env;
    s->vfs = env_vfs(env);
    s->cfg = *cfg;
    storage_budget_complete(&s->cfg.memory);
    s->dir = tc_strdup(cfg->dir);
    s->listen = tc_strdup(cfg->listen);
    s->advertise = tc_strdup(cfg->advertise ? cfg->advertise : cfg->listen);
    s->zone = tc_strdup(cfg->zone ? cfg->zone : "");
    s->wait_timer.fn = wait_sweep;
    s->dispatch_timer.fn = dispatch_fire;
    pace_init(&s->pace);
    turns_open(s);
    env_queue_init(env, &s->jobs, true);
    durable_init(&s->id_file, s->vfs, s->dir, "identity");
    durable_init(&s->map_file, s->vfs, s->dir, "map");
    durable_init(&s->joined_file, s->vfs, s->dir, "joined");
    return s;
}

int server_open_files(struct env *env, const struct storage_config *cfg, struct storage_server **ret_server)
{
    struct storage_server *s = server_new(env, cfg);
    int r = open_dir(s);

    s->removed = true;
    if (r == 0)
        r = open_files(s);
    if (r < 0)
        storage_server_close(s);
    else
        *ret_server = s;
    return r;
}

int storage_server_open(struct env *env, const struct storage_config *cfg, struct storage_server **ret_server)
{
    struct storage_server *s = server_new(env, cfg);
    const int r = open_all(s);

    if (r < 0) {
        storage_server_close(s);
        return r;
    }
    LOG_INFO("storage", "serving", "node=%u store=%016llx start=%llu listen=%s map=%llu", s->cfg.node,
             (unsigned long long)s->id.store, (unsigned long long)s->id.start, s->listen,
             (unsigned long long)(s->map ? s->map->epoch : 0));
    if (s->empty && !s->standby && s->cfg.system_disk)
        LOG_WARN("storage", "the new data directory is on the root filesystem; check that the node's own disk is mounted",
                 "node=%u dir=%s", s->cfg.node, s->dir);
    *ret_server = s;
    return 0;
}

void storage_server_close(struct storage_server *s)
{
    struct request *q, *tmp;

    if (!s)
        return;
    s->closing = true;
    fibers_fini(&s->fibers);
    stripes_close(s);
    peer_health_close(s);
    refill_close(s);
    scrub_close(s);
    backups_close(s);
    node_space_close(s);
    log_receiver_close(s);
    relay_close(s);
    recovery_close(s);
    leader_close(s);
    for (uint32_t i = 0; i < s->n_peers; i++)
        rpc_link_close(s->peers[i]);
    env_port_close(s->port);
    env_timer_cancel(s->env, &s->wait_timer);
    env_timer_cancel(s->env, &s->dispatch_timer);
    chunk_store_close(s->cs);
    DL_FOREACH_SAFE(s->requests, q, tmp) {
        request_free(q);
    }
    turns_close(s);
    map_free(s->map);
    map_free(s->map_new);
    buf_unref(s->map_bytes);
    buf_unref(s->map_new_bytes);
    durable_fini(&s->kind.file);
    durable_fini(&s->id_file);
    durable_fini(&s->map_file);
    durable_fini(&s->joined_file);
    joined_fini(s);
    s->aside = aside_keeper_free(s->aside);
    s->fast.aside = aside_keeper_free(s->fast.aside);
    fast_close(s);
    vfs_close(s->lock);
    free(s->standby);
    free(s->dir);
    free(s->listen);
    free(s->advertise);
    free(s->zone);
    free(s);
}

uint32_t storage_server_busy(const struct storage_server *s)
{
    return s->busy + chunk_store_busy(s->cs);
}

void storage_server_checkpoint(struct storage_server *s)
{
    chunk_store_checkpoint(s->cs);
}

struct chunk_store *storage_server_chunks(struct storage_server *s)
{
    return s->cs;
}

const struct map *storage_server_map(const struct storage_server *s)
{
    return s->map;
}

void storage_server_status(struct storage_server *s, struct storage_status *ret_status)
{
    struct chunk_store_stats st;

    chunk_store_stats(s->cs, &st);
    *ret_status = (struct storage_status){
        .store = s->id.store,
        .start = s->id.start,
        .map_epoch = s->map ? s->map->epoch : 0,
        .registered = s->registered,
        .removed = s->removed,
        .chunks = st.chunks,
        .used = st.blocks * BLOCK_SIZE + st.fragment_bytes,
        .free = st.free,
        .behind = recovery_behind(s),
    };
}
