/* SPDX-License-Identifier: Apache-2.0 */
/* The part of a replica walk that follows stubs to their stripes, and sums up how the file is stored (see replica_walk.h). */
#include "admin/class_outlook.h"
#include "admin/inspect/replica_walk.h"
#include "admin/inspect/stripe_scan.h"
#include "admin/report.h"
#include "common/wire/classes.h"

#define SMALL_BYTES (UINT64_C(64) << 10) /* Less than this gets no stripe (PROTOCOL 23.7). */
#define CODED_BYTES (4 * SMALL_BYTES)    /* Less than this would only be copied. */
#define RECENT_STRIPES 256U              /* among which those of the current span are looked for */
#define SILENCE_NS (3 * NS_PER_S)        /* Another node needs up to a second each to reconnect and to repeat its probe. */
#define ASK_AGAIN_MS 200

/* Any node can answer, and the replicas that have just done so are known to be up. */
static int ask(struct replica_walk *c, const struct chunk_replicas *k, struct chunk_stripes_req *req, struct chunk_stripes_res *out)
{
    int r = -TC_E_UNREACHABLE;

    req->barrier = c->d.map->epoch;
    req->down = storage_query_down(&c->d);
    for (unsigned i = 0, tries = 0; i < k->n && r < 0; i++) {
        if (k->versions[i].status < 0)
            continue;
        do
            r = storage_query_call(&c->d, k->stores[i], MSG_CHUNK_STRIPES, req, out);
        while (stripe_scan_retry(c->d.f, r, &tries));
    }
    return r;
}

static bool is_down(const struct storage_query *d, uint32_t node)
{
    for (uint32_t i = 0; i < d->map->n_stores; i++) {
        if (d->map->stores[i].node == node && storage_query_is_down(d, d->map->stores[i].store))
            return true;
    }
    return false;
}

static bool may_be_transient(const struct storage_query *d, const struct chunk_stripes_res *res)
{
    STATUS_FOREACH(st, res->stripes) {
        STATUS_FOREACH(x, st->fragments) {
            if (x->health == FRAGMENT_IS_SILENT && !is_down(d, x->node))
                return true;
        }
    }
    return memchr(res->health.p, STRIPE_IS_UNAVAILABLE, res->health.n) != NULL;
}

/*
 * The node that answers may not have noticed yet that a holder is back, so a silence counts only if it lasts. A walk waits for that only
 * once, because a real outage would otherwise delay every chunk. Returns whether there is an answer.
 */
static bool ask_for_stripes(struct replica_walk *c, const struct chunk_replicas *k, struct chunk_stripes_req *req,
                            struct chunk_stripes_res *out)
{
    struct fiber *f = c->d.f;

    for (const size_t mark = fiber_mark(f);; fiber_release(f, mark)) {
        if (ask(c, k, req, out) < 0 || out->health.n != DATA_CHUNK_BLOCKS)
            return false;
        if (!may_be_transient(&c->d, out))
            return true;
        if (!c->patient_until)
            c->patient_until = env_now(f->env) + SILENCE_NS;
        if (env_now(f->env) >= c->patient_until || fiber_sleep_ms(f, ASK_AGAIN_MS) < 0)
            return true;
    }
}

static void take_versions(const struct replica_version *v, const struct chunk_replicas *k, struct chunk_stubs *out)
{
    uint32_t b = 0;

    STATUS_FOREACH(run, v->res.items.items[0].runs) {
        for (uint32_t i = 0; i < run->count && b < DATA_CHUNK_BLOCKS; i++, b++) {
            uint64_t *newest = out->versions[b];

            if (!data_layer_shows(k->layer, (uint64_t)k->index * DATA_CHUNK_BYTES + (uint64_t)b * BLOCK_SIZE, run->vepoch))
                continue;
            if (run->vepoch > newest[0] || (run->vepoch == newest[0] && run->vseq > newest[1])) {
                newest[0] = run->vepoch;
                newest[1] = run->vseq;
                out->stub[b] = out->replicated[b] = false;
            }
            if (run->kind == RUN_DATA && run->vepoch == newest[0] && run->vseq == newest[1])
                (run->stub ? out->stub : out->replicated)[b] = true;
        }
    }
}

static void add_stripe(struct replica_walk *c, const struct chunk_replicas *k, const struct audited_stripe *st)
{
    static const char *const fragment_words[] = {"missing", "corrupt", "unavailable", "ok"};
    static const char *const stripe_words[] = {"lost", "unavailable", "degraded", "ok"};
    struct stripe_view_list *all = &c->storage.stripes;
    struct stripe_view *view;

    for (size_t i = all->n - MIN(all->n, (size_t)RECENT_STRIPES); i < all->n; i++) {
        if (all->items[i].id == st->id) {
            all->items[i].last_chunk = k->index;
            return;
        }
    }
    view = STATUS_APPEND(&c->pool, *all);
    *view = (struct stripe_view){.id = st->id, .first_chunk = k->index, .last_chunk = k->index, .k = st->k, .m = st->fragments.n - st->k,
                                 .class = status_format(&c->pool, "%.*s", (int)st->class_name.n, st->class_name.p),
                                 .stored_bytes = (uint64_t)st->fragment_bytes * st->fragments.n,
                                 .state = stripe_words[st->health % ARRAY_SIZE(stripe_words)]};
    STATUS_FOREACH(x, st->fragments) {
        *STATUS_APPEND(&c->pool, view->fragments) = (struct fragment_view){.node = x->node,
                                                                           .state = fragment_words[x->health % ARRAY_SIZE(fragment_words)]};
        c->storage.bad_fragments += x->health != FRAGMENT_IS_INTACT;
    }
    c->storage.stored_bytes += view->stored_bytes;
}

void stripe_walk_ask(struct replica_walk *c, const struct chunk_replicas *k)
{
    const struct stripe_view_list *all = &c->storage.stripes;
    uint64_t verified[RECENT_STRIPES];
    struct chunk_stripes_req req = {.ino = k->layer->ino, .index = k->index, .verify = c->data || c->confirm,
                                    .verified.items = verified, .versions = {(uint64_t *)k->stubs->versions, 2 * DATA_CHUNK_BLOCKS}};
    struct chunk_stripes_res res = {0};
    bool answered;

    if (!k->stubs->n)
        return;
    for (; req.verify && req.verified.n < MIN(all->n, (size_t)RECENT_STRIPES); req.verified.n++)
        verified[req.verified.n] = all->items[all->n - 1 - req.verified.n].id;
    answered = ask_for_stripes(c, k, &req, &res);
    for (uint32_t b = 0; b < DATA_CHUNK_BLOCKS; b++) {
        if (!k->stubs->stub[b] || k->stubs->replicated[b])
            continue;
        k->stubs->health[b] = answered ? res.health.p[b] : STRIPE_IS_UNAVAILABLE;
        k->stubs->unreadable += k->stubs->health[b] < STRIPE_IS_DEGRADED;
    }
    k->stubs->answered = answered;
    if (answered)
        k->stubs->found = res;
}

/* Says why the file's own replicated blocks are not in a stripe. */
static const char *why_replicated(struct replica_walk *c, const struct status_class *class)
{
    const uint64_t idle_at = c->storage.mtime + class->after_s * NS_PER_S;
    const struct meta_status *leader = storage_query_leader(&c->d);
    const bool copies_help = class_copies_help(leader, class->m, class->disks);
    char when[TIME_TEXT];

    if (class->k == 1 && !copies_help)
        return "its class would keep as many replicas on the same disks";
    if (c->storage.own_bytes <= (copies_help ? SMALL_BYTES : CODED_BYTES - BLOCK_SIZE))
        return "it is too little for a stripe";
    if (idle_at > leader->clock && !class->urgent)
        return status_format(&c->pool, "it is not idle until %s", format_time(idle_at, when));
    if (class->stalled)
        return status_format(&c->pool, "migration is stalled, because %s", class_stall_of(class).cause);
    if (class->waits & (STATUS_BIT(CLASS_WAIT_HOLDER_DOWN) | STATUS_BIT(CLASS_WAIT_HOLDERS_FULL)))
        return status_format(&c->pool, "migration waits, because %s", class_stall_of(class).cause);
    return "it is waiting for its turn, or is too scattered for a stripe";
}

/* This is the same for two files if they show the same block versions in this layer, and the replicas are in the same state. */
static uint64_t content_key(const struct replica_walk *c, const struct chunk_replicas *k)
{
    uint64_t key = seen_hash(SEEN_KEY(0, k->layer->ino, k->index), k->stubs->versions, sizeof k->stubs->versions);

    for (const struct replica_version *v = k->versions; v < k->versions + k->n; v++)
        key = SEEN_KEY(key, (uint64_t)v->status, v->unknown);
    return seen_hash(key, c->hidden, sizeof c->hidden);
}

void stripe_walk_versions(const struct replica_walk *c, struct chunk_replicas *k)
{
    struct chunk_stubs *stubs = k->stubs = fiber_alloc(c->d.f, sizeof(*stubs), NULL);

    memset(stubs->health, STRIPE_IS_INTACT, sizeof stubs->health);
    for (const struct replica_version *v = k->versions; v < k->versions + k->n; v++) {
        if (v->status == 0)
            take_versions(v, k, stubs);
    }
    if (c->seen)
        stubs->key = content_key(c, k);
    for (uint32_t b = 0; b < DATA_CHUNK_BLOCKS; b++) {
        stubs->shown[b] = stubs->versions[b][0] && !c->hidden[b];
        stubs->stub[b] = stubs->stub[b] && stubs->shown[b];
        if (!stubs->stub[b])
            stubs->versions[b][0] = stubs->versions[b][1] = 0;
        stubs->n += stubs->stub[b];
    }
}

void stripe_walk_add(struct replica_walk *c, const struct chunk_replicas *k)
{
    const struct chunk_stubs *stubs = k->stubs;
    struct file_storage *sum = &c->storage;
    struct chunk_stripes_res res = {0};

    for (const struct replica_version *v = k->versions; v < k->versions + k->n; v++) {
        if (v->status == 0 && v->blocks > v->stubs && !k->of)
            sum->mtime = MAX(sum->mtime, v->res.items.items[0].mtime);
    }
    for (uint32_t b = 0; b < DATA_CHUNK_BLOCKS; b++) {
        const uint64_t replicated = stubs->shown[b] && stubs->replicated[b] && !stubs->stub[b] ? BLOCK_SIZE : 0;

        c->hidden[b] = c->hidden[b] || stubs->shown[b];
        sum->replicated_bytes += replicated;
        sum->own_bytes += k->of ? 0 : replicated;
        sum->stored_bytes += replicated * k->p->n;
    }
    sum->striped_bytes += (uint64_t)stubs->n * BLOCK_SIZE;
    sum->unreadable_bytes += (uint64_t)stubs->unreadable * BLOCK_SIZE;
    sum->unchecked_chunks += (c->data || c->confirm) && stubs->n && !stubs->answered && !k->known;
    STATUS_FOREACH(st, stubs->found.stripes)
        add_stripe(c, k, st);
    if (!sum->present && storage_query_leader(&c->d)->layouts.n && ask(c, k, &(struct chunk_stripes_req){.ino = c->file.ino}, &res) == 0)
        sum->class_id = res.class_id;
    sum->present = sum->present || stubs->n || storage_query_leader(&c->d)->layouts.n;
}

void stripe_walk_end(struct replica_walk *c)
{
    struct file_storage *sum = &c->storage;
    const uint64_t as_replicas = (sum->striped_bytes + sum->replicated_bytes) * c->d.map->n;

    if (!sum->unreadable_bytes)
        STATUS_SET(sum, saved_bytes, sum->striped_bytes ? as_replicas - MIN(as_replicas, sum->stored_bytes) : 0);
    STATUS_FOREACH(class, storage_query_leader(&c->d)->classes) {
        if (class->id != sum->class_id)
            continue;
        sum->class = status_format(&c->pool, "%s", class->name);
        sum->waiting = sum->own_bytes && class->id != CLASS_DEFAULT ? why_replicated(c, class) : NULL;
    }
}

json_t *stripe_walk_json(const struct replica_walk *c, json_t *doc)
{
    if (c->storage.present)
        json_object_set_new(doc, "storage", status_write(file_storage_schema(), &c->storage, STATUS_ALWAYS));
    return doc;
}
