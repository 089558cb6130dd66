/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Stores as the leader hears them: registration, beats, gc (PROTOCOL 6). Health is memory only; what counts is an
 * entry. Where their groups go: server_placement.c.
 */
#include "meta/server/server_internal.h"
#include "meta/class/class.h"
#include "meta/class/migration.h"
#include "meta/status/server_activity.h"

#include "common/base/test_rules.h"
#include "common/base/text.h"
#include "common/base/work.h"
#include "common/store/space_marks.h"
#include "meta/jobs/job.h"
#include "meta/server/server_backup.h"
#include "meta/nodes/losses.h"
#include "meta/nodes/server_lagging.h"
#include "meta/nodes/server_promises.h"
#include "meta/nodes/server_shared_devices.h"
#include "meta/nodes/server_shortage.h"
#include "meta/nodes/server_table_plans.h"

/* A nearly full node takes groups again once this part of its disk is free. The margin keeps a cancelled move from restarting. */
#define RELIEVED_DIVISOR 16u
#define BEAT_LATE_NS (2 * NS_PER_S) /* A heartbeat may have been sent before an acknowledgement that arrived up to this much earlier. */
#define SPACE_SETTLES_NS (4 * NS_PER_S) /* for a storage node to merge its journal, delete files and measure its disk */
#define KEY_TROUBLE_MAX 512u
#define GC_TRIM_ROWS (WORK_BUDGET / WORK_ROW_UNITS) /* that one entry deletes from the queue */
#define FIND_LEADER_MS 1600 /* besides the heartbeat interval: for a storage node to try two dead servers before the new leader */

struct meta_store *store_find_health(struct meta_server *s, uint64_t id)
{
    struct meta_store *h;

    HASH_FIND(hh, s->stores, &id, sizeof(id), h);
    return h;
}

struct meta_store *health_get(struct meta_server *s, uint64_t id)
{
    struct meta_store *h = store_find_health(s, id);

    if (h)
        return h;
    h = tc_calloc(1, sizeof(*h));
    h->id = id;
    h->s = s;
    HASH_ADD(hh, s->stores, id, sizeof(h->id), h);
    return h;
}

void store_came(struct meta_server *s, uint64_t id)
{
    health_get(s, id)->came_at = env_now(s->env);
}

static void health_free(struct meta_server *s, struct meta_store *h)
{
    job_cancel(&h->reach.job);
    job_cancel(&h->shipping.job);
    HASH_DEL(s->stores, h);
    rpc_link_close(h->link);
    free(h->ready);
    free(h->migration);
    free(h->key_trouble);
    free(h);
}

void stores_free(struct meta_server *s)
{
    struct meta_store *h, *tmp;

    HASH_ITER(hh, s->stores, h, tmp)
    {
        health_free(s, h);
    }
}

bool store_up(struct meta_server *s, uint64_t id)
{
    const struct meta_store *h = store_find_health(s, id);

    return h && h->heard_at && env_now(s->env) - h->heard_at < s->cfg.store_down_ms * NS_PER_MS;
}

/* The heartbeats of a node that was up before the stall are probably waiting in the socket, so its time starts anew. */
void stores_awake(struct meta_server *s, uint64_t stalled_ns)
{
    uint64_t now = env_now(s->env);

    for (struct meta_store *h = s->stores; h; h = h->hh.next) {
        if (h->heard_at && now - h->heard_at < stalled_ns + s->cfg.store_down_ms * NS_PER_MS)
            h->came_at = now;
    }
}

/* ---- links to stores ---- */

struct rpc_link *store_link(struct meta_server *s, uint64_t id)
{
    const struct fsm_store *st = fsm_store(s->fsm, id);
    struct meta_store *h;

    if (!st || st->state == STORE_REPLACED) /* another listens there, and would refuse it */
        return NULL;
    h = health_get(s, id);
    if (!h->link && rpc_link_open(s->env, st->endpoint, &s->cluster_tag, &h->link) < 0)
        return NULL;
    h->link->patient = true;
    return strcmp(h->link->endpoint, st->endpoint) == 0 || rpc_link_move(h->link, st->endpoint) == 0 ? h->link : NULL;
}

/* ---- registration ---- */

/* It lives, or may: a new leader has not heard all. */
bool store_may_live(struct meta_server *s, uint64_t store)
{
    const struct meta_store *h = store_find_health(s, store);

    return store_up(s, store) || !s->lead || env_now(s->env) - MAX(s->lead->began, h ? h->came_at : 0) < s->cfg.store_down_ms * NS_PER_MS;
}

/* A store that lives already has this place: the newcomer is a mistake of configuration, or too early. So is the very
 * same store at another address while the first one lives: a copy of its directory, which lacks what was written since. */
static bool place_taken(struct meta_server *s, const struct store_register_req *req)
{
    const struct fsm_store *st = fsm_store(s->fsm, req->store);
    uint32_t n;

    if (st)
        return st->state != STORE_REPLACED && st->node == req->node && st->run && req->run && st->run != req->run &&
               (strlen(st->endpoint) != req->endpoint.n || memcmp(st->endpoint, req->endpoint.p, req->endpoint.n)) &&
               store_may_live(s, st->store);
    if (!req->empty)
        return false; /* removed, or replaced long ago: it is told */
    st = fsm_stores(s->fsm, &n);
    for (uint32_t i = 0; i < n; i++) {
        if (st[i].node != req->node || st[i].state == STORE_REPLACED)
            continue;
        if (store_may_live(s, st[i].store))
            return true;
    }
    return false;
}

static struct meta_op *register_op(struct meta_server *s, uint64_t store)
{
    return op_find(s, UINT64_MAX, store);
}

bool store_registering(struct meta_server *s, uint64_t id)
{
    return register_op(s, id) != NULL;
}

void store_register(struct meta_server *s, const struct request *q)
{
    const struct store_register_req *req = q->msg;
    struct meta_op *op = register_op(s, req->store);

    if (op) {
        op_join(op, q);
        return;
    }
    if (place_taken(s, req)) {
        replacement_note_duplicate(s, req);
        server_reply(s, q->peer, q->id, q->type, -TC_E_BUSY, NULL, NULL);
        return;
    }
    if (fsm_classes(s->fsm) && req->level < LEVEL_CLASSES && fsm_store(s->fsm, req->store)) /* The state machine will refuse it. */
        health_get(s, req->store)->outgrown_at = env_now(s->env);
    if (replaced_node_returns(s, q) || replacement_waits(s, q))
        return;
    op = op_new(s, OP_MUTATION, q);
    if (!op)
        return; /* it asks again */
    store_came(s, req->store);
    op->key_session = UINT64_MAX;
    op->seq = req->store;
    HASH_ADD(hh, s->lead->by_seq, key_session, OP_KEY_SIZE, op);
    mutation_start(op);
}

/* ---- beats ---- */

static void ready_take(struct meta_server *s, struct meta_store *h, const struct store_beat_req *req)
{
    uint32_t count = fsm_genesis(s->fsm)->pg_count;

    if (!h->ready) {
        h->ready = tc_calloc(count, sizeof(*h->ready));
        h->n_ready = count;
    }
    for (uint32_t i = 0; i < req->ready.n; i++) {
        if (req->ready.items[i].pg < h->n_ready)
            h->ready[req->ready.items[i].pg] = req->ready.items[i].epoch;
        else
            holder_report_take(s, h->id, &req->ready.items[i]);
    }
}

static void served_applied(struct meta_server *s, struct meta_op *op, int status)
{
    (void)status;
    struct meta_store *h = store_find_health(s, (uint64_t)(uintptr_t)op->arg);

    if (h)
        h->serving = false;
}

/* The first beat of a start says that its number is durable there. */
static void store_served(struct meta_server *s, struct meta_store *h, const struct fsm_store *st)
{
    struct store_info info = {.store = st->store,
                              .node = st->node,
                              .endpoint = wire_str_of(st->endpoint),
                              .zone = wire_str_of(st->zone),
                              .start = st->start,
                              .state = STORE_UP};

    if (st->served || h->serving)
        return;
    if (internal_propose(s, CMD_STORE_STATE, &store_info_schema, &info, served_applied,
                         (void *)(uintptr_t)st->store) == 0)
        h->serving = true;
}

/* Living stores on the disk of @h, itself counted. */
static uint32_t sharing(struct meta_server *s, const struct meta_store *h)
{
    struct meta_store *o, *tmp;
    uint32_t n = 0;

    HASH_ITER(hh, s->stores, o, tmp)
    {
        n += o == h || (h->disk && o->disk == h->disk && store_up(s, o->id));
    }
    return n;
}

/* The text reaches terminals, so it ends at the first character that is not printable. */
static void build_text_take(char out[BUILD_TEXT_SIZE], struct wire_str text)
{
    uint32_t n = 0;

    for (; n < MIN(text.n, BUILD_TEXT_SIZE - 1u) && text.p[n] > ' ' && text.p[n] <= '~'; n++)
        out[n] = text.p[n];
    out[n] = '\0';
}

void build_take(char version[BUILD_TEXT_SIZE], char commit[BUILD_TEXT_SIZE], uint32_t level, struct wire_str said_version,
                struct wire_str said_commit)
{
    if (!said_version.n && level <= LEVEL_RECOVER) {
        said_version = wire_str_of(UNNUMBERED_VERSION);
        said_commit = wire_str_of(level == LEVEL_RECOVER ? SECOND_RELEASE_COMMIT : level == LEVEL_RELEASED ? FIRST_RELEASE_COMMIT : "");
    }
    if (!said_version.n)
        return;
    build_text_take(version, said_version);
    build_text_take(commit, said_commit);
}

/* Adds the trims that follow @done to @res, which has space for GC_BATCH of them. */
static void gc_send(struct meta_server *s, uint64_t done, struct store_beat_res *res)
{
    uint64_t first, last;

    fsm_gc_range(s->fsm, &first, &last);
    res->gc.n = snapshots_of_gc(s, res->gc.items, fsm_gc(s->fsm, done, res->gc.items, GC_BATCH));
    res->gc_more = res->gc.n && res->gc.items[res->gc.n - 1].id < last;
}

void store_beat(struct meta_server *s, const struct request *q)
{
    const struct store_beat_req *req = q->msg;
    const struct fsm_store *st = fsm_store(s->fsm, req->store);
    struct store_beat_res res = {.map_epoch = fsm_map_epoch(s->fsm), .time = server_time(s),
                                 .clock = clock_for_stores(s), .beat_ms = (uint32_t)s->cfg.store_beat_ms};
    struct gc_item gc[GC_BATCH];
    struct meta_store *h;
    bool turned;

    if (!st || st->state == STORE_REPLACED || st->start != req->start || (fsm_classes(s->fsm) && req->level < LEVEL_CLASSES)) {
        res.unknown = true;
        server_reply(s, q->peer, q->id, q->type, 0, &store_beat_res_schema, &res);
        return;
    }
    if (req->has_stall)
        event_node_stall(s, st->node, &req->stall);
    h = health_get(s, req->store);
    if (!h->heard_at || env_now(s->env) - h->heard_at >= s->cfg.store_down_ms * NS_PER_MS) {
        LOG_INFO("meta", "storage node is up", "node=%u endpoint=%s", st->node, st->endpoint);
        placement_soon(s);
    }
    if (!h->heard_at || h->used != req->used)
        h->used_changed_at = env_now(s->env);
    h->heard_at = env_now(s->env);
    h->start = req->start;
    h->capacity = req->capacity;
    h->free = req->free;
    h->room = req->fast_room ? MIN(req->free, req->fast_room) : req->free;
    shortage_note_used(s, h, req->used);
    h->used = req->used;
    h->fragment_bytes = MIN(req->fragment_bytes, req->used);
    h->chunks = req->chunks;
    h->behind = req->behind;
    h->behind_groups = MIN(req->behind_groups, req->behind);
    if (req->flags & ~h->flags & STORE_DISK_ERROR)
        LOG_WARN("meta", "storage node reports disk errors", "node=%u endpoint=%s", st->node, st->endpoint);
    else if (h->flags & ~req->flags & STORE_DISK_ERROR)
        LOG_INFO("meta", "storage node no longer reports disk errors", "node=%u endpoint=%s", st->node, st->endpoint);
    turned = (req->flags ^ h->flags) & STORE_DISK_ERROR;
    h->flags = req->flags;
    h->filled = (h->flags & (STORE_FULL | STORE_NEARLY_FULL)) || (h->filled && h->free < h->capacity / RELIEVED_DIVISOR);
    h->was_full = (h->flags & STORE_FULL) || (h->was_full && h->behind);
    s->lead->space.current = false;
    h->disk = req->disk;
    h->clock = req->clock;
    h->has_clock = req->has_clock;
    h->map_epoch = req->map_epoch;
    if (!req->fenced_writes)
        h->fenced_epoch = req->map_epoch;
    h->found = req->found;
    h->repaired = req->repaired;
    h->newly_repaired = req->newly_repaired;
    h->unrepaired = req->unrepaired;
    lagging_take_beat(h, req);
    losses_beat(s, h, req);
    replacement_note_beat(s, st->node);
    for (uint32_t i = 0; i < SILENT_PEERS_MAX; i++)
        h->silent_peers[i] = i < req->silent_peers.n ? req->silent_peers.items[i] : 0;
    free(h->key_trouble);
    h->key_trouble = req->key_trouble.n ? text_to_utf8(req->key_trouble.p, MIN(req->key_trouble.n, KEY_TROUBLE_MAX)) : NULL;
    h->scrubbed = req->scrubbed;
    h->scrub_permille = req->scrub_permille;
    h->aside = req->aside;
    h->aside_bytes = req->aside_bytes;
    if (!h->backup_acked_at || h->heard_at - h->backup_acked_at >= BEAT_LATE_NS)
        h->backup = req->has_backup ? req->backup : (struct backup_info){0};
    if (!h->shipping.acked_at || h->heard_at - h->shipping.acked_at >= BEAT_LATE_NS || !backup_is_newer(&h->log.last, &req->log.last))
        h->log = req->log;
    h->level = MAX(req->level, (uint32_t)LEVEL_RELEASED);
    build_take(h->version, h->commit, h->level, req->version, req->commit);
    (void)machine_name_take(h->machine, req->machine);
    devices_from_beat(req, &h->devices);
    shared_devices_beat(s, h, st);
    layouts_beat(h, req);
    migration_take_beat(s, h, req);
    h->gc_done = req->gc_done;
    h->held_groups = req->held_groups;
    h->kept_chunks = req->kept_chunks;
    h->down = false;
    shortage_beat(s, h, req, &res);
    store_served(s, h, st);
    reachability_probe(s, h, st);
    if (req->ready.n) {
        ready_take(s, h, req);
        placement_ready(s);
    }
    reclassify_beat(s, &res);
    res.losses = fsm_losses_stamp(s->fsm);
    res.sharing = sharing(s, h);
    res.draining = st->admin == STORE_DRAIN;
    promises_beat(s, &res);
    res.gc.items = gc;
    if (!req->map_epoch || req->map_epoch >= fsm_trim_barrier(s->fsm)) /* A node without a map trims nothing. */
        gc_send(s, req->gc_done, &res);
    server_reply(s, q->peer, q->id, q->type, 0, &store_beat_res_schema, &res);
    if (turned) {
        placement_soon(s);
        placement_tick(s); /* its groups move, or what moves is called off, now */
    }
}

/* ---- gc ---- */

static void gc_tick(struct meta_server *s);

static void gc_trimmed_part(struct meta_server *s, int status)
{
    trash_space_freed(s, status);
    if (status == 0 && server_ready(s))
        gc_tick(s);
}

/* Rows that every store has done go. A store that is away keeps them, but not one whose groups are all elsewhere: it
 * drops what it has when it comes back. */
static void gc_tick(struct meta_server *s)
{
    struct pg_ready cursors[256];
    struct cmd_gc_trim cmd = {.cursors = {cursors, 0}};
    const struct fsm_store *st;
    uint64_t first, last, upto = UINT64_MAX;
    uint32_t n;

    fsm_gc_range(s->fsm, &first, &last);
    if (first > last || s->lead->gc_trim.in_flight || !fsm_has_table(s->fsm))
        return;
    st = fsm_stores(s->fsm, &n);
    for (uint32_t i = 0; i < n; i++) {
        const struct meta_store *h = store_find_health(s, st[i].store);
        uint64_t done = h && h->heard_at ? h->gc_done : st[i].gc_cursor;

        if (st[i].state == STORE_REPLACED || (!store_up(s, st[i].store) && !fsm_store_holds_groups(s->fsm, st[i].store)))
            continue;
        upto = TC_RULE(GC_ALL) || upto == UINT64_MAX ? MIN(upto, done) : MAX(upto, done);
        if (cmd.cursors.n < ARRAY_SIZE(cursors))
            cursors[cmd.cursors.n++] = (struct pg_ready){.pg = st[i].store, .epoch = done};
    }
    if (upto < first || upto == UINT64_MAX)
        return;
    upto = MIN(upto, last);
    cmd.upto = MIN(upto, first + GC_TRIM_ROWS - 1);
    (void)proposal_submit(s, &s->lead->gc_trim, CMD_GC_TRIM, &cmd_gc_trim_schema, &cmd,
                          cmd.upto < upto ? gc_trimmed_part : trash_space_freed);
}

void stores_tick(struct meta_server *s)
{
    uint64_t now = env_now(s->env);
    struct meta_store *h, *tmp;

    HASH_ITER(hh, s->stores, h, tmp)
    {
        const struct fsm_store *st = fsm_store(s->fsm, h->id);

        if (!st || st->state == STORE_REPLACED) {
            health_free(s, h);
            continue;
        }
        if (h->heard_at && !h->down && !store_may_live(s, h->id)) {
            h->down = true;
            LOG_WARN("meta", "storage node is down", "node=%u endpoint=%s", st->node, st->endpoint);
            placement_soon(s);
        }
    }
    shortage_tick(s);
    placement_tick(s);
    if (now - s->stores_swept >= s->cfg.sweep_ms * NS_PER_MS) {
        s->stores_swept = now;
        gc_tick(s);
        migration_tick(s);
        layouts_tick(s);
        reclassify_tick(s);
    }
}

static bool is_tight(struct meta_server *s, const struct meta_store *h)
{
    return h->capacity && h->free < store_tight_below(h->capacity) && store_up(s, h->id) && shortage_concerns(s, h->id);
}

bool stores_tight(struct meta_server *s)
{
    struct meta_store *h, *tmp;

    HASH_ITER(hh, s->stores, h, tmp)
    {
        if (is_tight(s, h))
            return true;
    }
    return false;
}

uint64_t stores_tight_capacity(struct meta_server *s)
{
    uint64_t least = 0;

    for (const struct meta_store *h = s->stores; h; h = h->hh.next) {
        if (h->free < store_relieved_at(h->capacity) && store_up(s, h->id) && shortage_concerns(s, h->id) &&
            (!least || h->capacity < least))
            least = h->capacity;
    }
    return least;
}

bool stores_space_is_settled(struct meta_server *s)
{
    uint64_t first, last, orphan;

    fsm_gc_range(s->fsm, &first, &last);
    for (const struct meta_store *h = s->stores; h; h = h->hh.next) {
        if (store_up(s, h->id) && ((first <= last && h->gc_done < last) || h->heard_at < h->used_changed_at + SPACE_SETTLES_NS))
            return false;
    }
    return fsm_orphans(s->fsm, 0, &orphan, 1) == 0;
}

bool stores_unheard(struct meta_server *s)
{
    const struct fsm_store *st;
    uint32_t n;

    if (env_now(s->env) - s->lead->began >= MIN(s->cfg.store_down_ms, s->cfg.store_beat_ms + FIND_LEADER_MS) * NS_PER_MS)
        return false;
    st = fsm_stores(s->fsm, &n);
    for (uint32_t i = 0; i < n; i++) {
        if (st[i].state != STORE_REPLACED && !store_up(s, st[i].store))
            return true;
    }
    return false;
}

/* Stores on one disk have its room together, and what one of them may take is gone for the others. */
void store_capacity(struct meta_server *s, uint64_t *ret_total, uint64_t *ret_free, uint64_t *ret_used)
{
    struct disk_space {
        uint64_t disk, free;
        UT_hash_handle hh;
    } *pool = tc_calloc(HASH_COUNT(s->stores) + 1, sizeof(*pool)), *disks = NULL, *end = pool, *d;

    *ret_total = *ret_free = *ret_used = 0;
    for (const struct meta_store *h = s->stores; h; h = h->hh.next) {
        *ret_used += h->used;
        HASH_FIND(hh, disks, &h->disk, sizeof(h->disk), d);
        if (d) {
            d->free = MIN(d->free, h->free);
            continue;
        }
        d = end++;
        *d = (struct disk_space){.disk = h->disk, .free = h->free};
        if (h->disk)
            HASH_ADD(hh, disks, disk, sizeof(d->disk), d);
        *ret_total += h->capacity;
    }
    for (d = pool; d < end; d++)
        *ret_free += d->free;
    HASH_CLEAR(hh, disks);
    free(pool);
}
