/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The leader's part in the trash (PROTOCOL 14). It answers requests for listings, and proposes the log entries that drop expired items.
 * Their inodes become orphans, which server_reap.c reclaims once nobody has them open.
 *
 * While users need the space (server_shortage.c), or the trash has grown too large, items are also evicted before they expire. The leader
 * evicts no more than the shortage requires, in the order that fsm_trash_evict.c chooses.
 *
 * Nothing expires or is evicted while restored metadata awaits the operator's acceptance (server_salvage.h). This file also cleans up after
 * restores that their clients have abandoned, invalidates the clients' caches when the trash changes link counts, raises the feature level
 * that the trash needs, and reports its size in the status.
 */
#include "common/base/work.h"
#include "common/store/space_reserve.h"
#include "meta/class/class.h"
#include "meta/class/migration.h"
#include "meta/restore/fsm_salvage.h"
#include "meta/server/server_expiry.h"
#include "meta/nodes/server_shortage.h"
#include "meta/trash/trash_expiry.h"

/* Entries that one log entry drops, at about eight rows each. */
#define DROPS_MAX ((uint32_t)WORK_BUDGET / (8 * WORK_ROW_UNITS))
static_assert(DROPS_MAX <= TRASH_PAIRS_MAX, "the state machine ignores the rest");
#define DUE_MS 1000u
#define TIGHT_MS 200u
#define DISMANTLE_MS 50u
#define GONE_NS (5 * NS_PER_S)          /* the longest wait for evicted data to be freed; a node that is down never reports it */
#define TOLD_NS NS_PER_S                /* for the nodes that have deleted the data to report their free space */
#define NAMES_MAX (UINT64_C(10) << 20) /* the most trash entries, which take about 4 GiB on each metadata server */
/* A remainder this small would not end a shortage, so it stays: a fraction of a storage node's capacity, or a number of names. */
#define SPARE_DIVISOR 256u
#define SPARE_BYTES_MAX (UINT64_C(64) << 20)
#define SPARE_BYTES_FULL CHUNK_SIZE /* For a node that refuses writes, anything more makes a difference. */
#define SPARE_NAMES 1000u
#define ENTRY_BYTES 400u          /* that a trash entry and its inode take on a metadata server */
#define GRANT_NS (60 * NS_PER_S)

struct trash_lead {
    struct proposal drop;
    uint64_t next;      /* when to check again */
    uint64_t until, id; /* All entries up to this one have been dropped. */
    uint64_t gc_at;     /* when entries were last dropped, or the nodes last deleted data */
    uint64_t early_at;  /* when entries were last evicted */
    uint64_t going;     /* the evicted bytes that may still be on the storage nodes */
    uint64_t cursors[2]; /* fsm_shortage.cursor, for bytes and for names */
    uint64_t names_granted, grant_at; /* entries that may still go for the metadata servers, and when more may be granted */
    struct trash_era_cursor eras[EXPIRY_ERAS_MAX];
    bool spent;         /* space is short, and the trash has nothing more to give */
};

void trash_lead_begin(struct lead *l)
{
    l->trash = tc_calloc(1, sizeof(*l->trash));
}

void trash_list(struct meta_server *s, const struct request *q)
{
    struct trash_list_res res;
    int r;

    if (!session_of(s, q))
        return;
    r = fsm_trash_list(s->fsm, q->msg, &s->arena, &res);
    server_reply(s, q->peer, q->id, q->type, r, r < 0 ? NULL : &trash_list_res_schema, r < 0 ? NULL : &res);
}

bool trash_refuses(struct meta_server *s, const struct request *q)
{
    const struct trash_req *req = q->msg;
    int r = 0;

    if (q->type == MSG_TRASH && fsm_level(s->fsm) < LEVEL_TRASH) /* Setting a retention is a deliberate first use. */
        r = req->op == TRASH_KEEP ? level_ask(s, LEVEL_TRASH) : -TC_E_VERSION;
    if (r < 0)
        server_reply(s, q->peer, q->id, q->type, r == -TC_E_AGAIN ? -TC_E_BACKPRESSURE : r, NULL, NULL);
    return r < 0;
}

void trash_space_freed(struct meta_server *s, int status TC_UNUSED)
{
    s->lead->trash->gc_at = env_now(s->env);
}

void trash_links_changed(struct meta_server *s, uint64_t ino)
{
    struct leases *leases = s->lead->leases;
    struct fsm_lease f;

    if (lease_any_ref(leases, ino))
        lease_recall_s(leases, NULL, ino, 0, fsm_is_dir(s->fsm, ino) ? RECALL_ALL : RECALL_ATTR, wire_str_of(""), env_now(s->env));
    if (fsm_lease(s->fsm, ino, &f))
        x_recall(s, NULL, ino, &f, f.dir ? RECALL_ALL : RECALL_ATTR);
    server_turn(s);
}

bool trash_can_free_space(struct meta_server *s)
{
    uint64_t names, blocks;

    fsm_trash_usage(s->fsm, &names, &blocks);
    return names && !s->lead->trash->spent;
}

/*
 * Full metadata disks cost trash entries only while users' operations are being refused, and only if the trash is large enough to end the
 * shortage. The database frees their space slowly, so the number that this takes is granted once in a while.
 */
static uint64_t names_for_metadata(struct meta_server *s, uint64_t now, uint64_t names)
{
    struct trash_lead *t = s->lead->trash;
    uint64_t reserve = space_reserve_size(s->data_total), enough = 2 * reserve;
    uint64_t needed = MAX(enough - MIN(enough, s->data_free), reserve / 4) / ENTRY_BYTES;
    uint32_t other;

    if (replica_has_room(s->replica, &other)) {
        t->names_granted = 0;
    } else if (shortage_refuses_metadata(s) && now >= t->grant_at && names >= needed + SPARE_NAMES) {
        t->names_granted = needed;
        t->grant_at = now + GRANT_NS;
    }
    return MIN(t->names_granted, (uint64_t)TRASH_PAIRS_MAX);
}

static struct fsm_shortage shortage_of_names(struct meta_server *s, uint64_t now, enum early_cause *ret_cause)
{
    uint64_t names, blocks;

    fsm_trash_usage(s->fsm, &names, &blocks);
    *ret_cause = names > NAMES_MAX ? EARLY_TRASH_LIMIT : EARLY_TRASH_METADATA;
    return (struct fsm_shortage){.names = true, .wanted = names > NAMES_MAX ? TRASH_PAIRS_MAX : names_for_metadata(s, now, names),
                                 .spare = SPARE_NAMES};
}

/* Where inodes have run out, a single block may hold one of them, and is then worth as much as a whole chunk. */
static uint64_t spare_bytes(struct meta_server *s)
{
    uint64_t spare = MIN(stores_tight_capacity(s) / SPARE_DIVISOR, SPARE_BYTES_MAX);

    for (const struct meta_store *h = s->stores; h; h = h->hh.next) {
        if (store_up(s, h->id) && (h->flags & STORE_FULL) && shortage_concerns(s, h->id))
            spare = MIN(spare, (uint64_t)SPARE_BYTES_FULL / (h->flags & STORE_FEW_FILES ? BLOCKS_PER_CHUNK : 1));
    }
    return spare;
}

bool trash_is_evictable(struct meta_server *s)
{
    return fsm_trash_exceeds(s->fsm, spare_bytes(s));
}

/* The bytes that users need on one storage node, less those that were dropped already and are still on their way out. */
static struct fsm_shortage shortage_of_bytes(struct meta_server *s, uint64_t now, uint64_t need)
{
    const struct genesis *g = fsm_genesis(s->fsm);
    struct lead *l = s->lead;
    uint64_t names, blocks, first, last, lack;
    uint32_t n_stores, with_replicas = 0;
    const struct fsm_store *st = fsm_stores(s->fsm, &n_stores);

    if (l->trash->going && reap_waits(s)) /* The deletion has not started yet. */
        l->trash->early_at = now;
    fsm_trash_usage(s->fsm, &names, &blocks);
    if (!names || reap_waits(s))
        return (struct fsm_shortage){0};
    fsm_gc_range(s->fsm, &first, &last);
    if (now > l->trash->early_at + GONE_NS || (first > last && now > MAX(l->trash->early_at, l->trash->gc_at) + TOLD_NS))
        l->trash->going = 0;
    for (uint32_t i = 0; need && i < n_stores; i++)
        with_replicas += shortage_concerns(s, st[i].store);
    lack = need * MAX(1, with_replicas / MAX(1, g->n));
    return (struct fsm_shortage){.wanted = lack > l->trash->going ? lack - l->trash->going : 0, .spare = spare_bytes(s)};
}

static uint32_t find_stalls(struct meta_server *s, struct fsm_stall out[CLASSES_MAX])
{
    const struct classes *c = fsm_classes(s->fsm);
    uint32_t n = 0;

    for (uint32_t i = 0; c && i < c->n; i++) {
        out[n] = (struct fsm_stall){c->items[i].id, migration_stalled_since(s, c->items[i].id)};
        n += out[n].since != UINT64_MAX;
    }
    return n;
}

/* A new entry may expire before a cursor, because it has a short retention or comes from a client's write-back log. */
static void cursors_rewind(struct meta_server *s)
{
    struct trash_lead *t = s->lead->trash;
    const uint64_t added = fsm_trash_earliest_added(s->fsm);

    if (added <= t->until) {
        t->until = added;
        t->id = 0;
    }
    for (struct trash_era_cursor *c = t->eras; c < t->eras + ARRAY_SIZE(t->eras); c++) {
        if (added <= c->until) {
            c->until = MAX(added, c->began);
            c->id = 0;
        }
    }
}

static uint32_t expired(struct meta_server *s, uint64_t *ret_pairs)
{
    struct trash_lead *t = s->lead->trash;
    uint64_t horizon = server_expiry_horizon(s), until = t->until, id = t->id;
    uint32_t n = fsm_trash_due(s->fsm, &until, &id, horizon, ret_pairs, DROPS_MAX);

    if (n) { /* The cursor passes an entry only once that is gone, because the proposal may be lost. */
        t->until = ret_pairs[0];
        t->id = ret_pairs[1] - 1;
    } else if (horizon > t->until && fsm_store_error(s->fsm) == 0) {
        t->until = horizon;
        t->id = 0;
    }
    return n;
}

/* The entries that were added after a jump of the clocks, and so expire before the earliest horizon reaches their deadlines. */
static uint32_t expired_by_era(struct meta_server *s, uint64_t *ret_pairs)
{
    struct expiry_view v = expiry_view(s);
    uint32_t n = 0;

    for (uint64_t i = 0; i < v.h.n && n == 0; i++) {
        const struct expiry_era *era = &v.h.eras[i];
        struct trash_era_cursor *c = &s->lead->trash->eras[i];
        uint64_t after_id = i ? era[-1].last_id : 0, horizon = MIN(expiry_of_era(era, v.now), v.limit);

        if (c->began != era->began || c->after_id != after_id || c->last_id != era->last_id)
            *c = (struct trash_era_cursor){.began = era->began, .after_id = after_id, .last_id = era->last_id, .until = era->began};
        if (horizon <= expiry_earliest(&v.h, v.now))
            continue;
        n = fsm_trash_due_in_era(s->fsm, c, horizon, ret_pairs, DROPS_MAX);
        if (n || c->until < horizon)
            s->lead->trash->next = 0;
    }
    return n;
}

static uint32_t evicted(struct meta_server *s, uint64_t now, struct fsm_shortage *need, uint64_t *ret_pairs, uint32_t max)
{
    struct lead *l = s->lead;
    uint32_t n;

    if (!need->wanted || !max)
        return 0;
    need->now = server_expiry_horizon(s);
    need->cursor = l->trash->cursors[need->names];
    n = fsm_trash_evict(s->fsm, need, ret_pairs, max);
    l->trash->cursors[need->names] = need->cursor;
    if (n ? need->freed < need->wanted : need->cursor != 0) /* The work budget has ended this round. */
        l->trash->next = now;
    if (n == 0)
        return 0;
    if (now > l->trash->early_at + GONE_NS)
        LOG_INFO("meta", "space is low: deleted files are dropped from the trash before their retention ends", "%s=%llu",
                 need->names ? "names" : "bytes", (unsigned long long)need->wanted);
    l->trash->early_at = now;
    l->trash->going += need->names ? 0 : need->freed;
    l->trash->names_granted -= need->names ? MIN(l->trash->names_granted, need->freed) : 0;
    return n;
}

/* A backlog does not wait for the next tick, so entries leave as fast as the log commits. */
static void dropped(struct meta_server *s, int status)
{
    trash_space_freed(s, status);
    if (status == 0 && server_has_lease(s))
        trash_tick(s, env_now(s->env));
}

void trash_tick(struct meta_server *s, uint64_t now)
{
    struct lead *l = s->lead;
    uint64_t pairs[2 * DROPS_MAX];
    struct cmd_trash cmd = {.rows = {pairs, 0}};
    struct fsm_shortage bytes, names;
    struct fsm_stall stalls[CLASSES_MAX];
    struct salvage_row salvage;
    enum early_cause names_cause;
    struct space_need need;
    uint32_t n;

    /* A metadata server may have been down when the cluster's level was first raised. */
    if (fsm_has_table(s->fsm) && fsm_genesis(s->fsm)->trash)
        (void)level_ask(s, LEVEL_TRASH);
    if (l->trash->drop.in_flight || now < l->trash->next || !fsm_trash_on(s->fsm))
        return;
    salvage = fsm_salvage(s->fsm);
    if (salvage_holds_data(&salvage)) { /* The files may have been restored from the trash since the metadata was saved. */
        l->trash->spent = true;
        return;
    }
    need = shortage_need(s);
    bytes = shortage_of_bytes(s, now, need.bytes);
    bytes.kinds = need.kinds;
    bytes.stalls = stalls;
    bytes.n_stalls = bytes.wanted ? find_stalls(s, stalls) : 0;
    names = shortage_of_names(s, now, &names_cause);
    cursors_rewind(s);
    n = expired(s, pairs);
    l->trash->next = now + (n == DROPS_MAX ? 0 : names.wanted || stores_tight(s) ? TIGHT_MS : DUE_MS) * NS_PER_MS;
    /* Servers that share a disk lack both. One round serves only one shortage, so that no entry is chosen twice. */
    cmd.early = evicted(s, now, &bytes, pairs + 2 * (size_t)n, DROPS_MAX - n);
    if (cmd.early) {
        cmd.cause = EARLY_TRASH_SPACE;
        cmd.node = need.node;
    } else {
        cmd.early = evicted(s, now, &names, pairs + 2 * (size_t)n, DROPS_MAX - n);
        cmd.cause = cmd.early ? names_cause : 0;
    }
    n += cmd.early;
    l->trash->spent = bytes.spent;
    if (n == 0)
        n = expired_by_era(s, pairs);
    if (n == 0 && (pairs[1] = fsm_trash_abandoned(s->fsm, server_time(s))) != 0) {
        pairs[0] = TRASH_ABANDONED;
        l->trash->next = now + DISMANTLE_MS * NS_PER_MS;
        n = 1;
    }
    cmd.rows.n = 2 * n;
    if (n)
        (void)proposal_submit(s, &l->trash->drop, CMD_TRASH, &cmd_trash_schema, &cmd, dropped);
}
