/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The analysis behind `tercet explain`. It gets each node's reply for each chunk from replica_walk.h, which also declares these functions.
 * It records where each chunk of a file is stored and works out for each storage node what its failure would mean for the file. The file
 * could stay available, lack the space for a rebuild, block for lack of a quorum, or lose its only up-to-date replica. The result is a JSON
 * document that also has each replica's version and last scrub time. No file data is read.
 */
#include "admin/inspect/replica_walk.h"

static struct explain_node *node_of(struct explain *e, uint64_t id)
{
    for (unsigned i = 0; i < e->n_nodes; i++) {
        if (e->nodes[i].node == id)
            return &e->nodes[i];
    }
    if (e->n_nodes == EXPLAIN_NODES_MAX)
        return &e->nodes[0];
    e->nodes[e->n_nodes] = (struct explain_node){.node = id};
    return &e->nodes[e->n_nodes++];
}

/* Describes one node's replica of the chunk. */
static struct replica_view copy_of(struct explain *e, const struct replica_version *v, const struct scrub_status *scrub,
                                   const struct map_store *store)
{
    const struct status_node *n = storage_query_node(&e->c.d, store->store);
    struct replica_view view = replica_view_of(&e->c, store, v);
    char when[TIME_TEXT];

    view.answers = view.state;
    view.state = status_format(&e->c.pool, "%s", n ? n->state_text : "?");
    STATUS_SET(&view, zone, status_format(&e->c.pool, "%s", n ? n->zone : ""));
    STATUS_SET(&view, verified, scrub->verified.n ? scrub->verified.items[0] : 0);
    view.verified_text = status_format(&e->c.pool, "%s", format_time(view.verified, when));
    return view;
}

/* The free space of the nodes that could take another replica of the chunk. */
static uint64_t spare_space(const struct explain *e, const struct chunk_replicas *k)
{
    uint64_t sum = 0;

    STATUS_FOREACH(n, storage_query_leader(&e->c.d)->nodes) {
        bool spare = n->state == NODE_UP && n->admin == ADMIN_IN && !node_has_flag(n, NODE_FULL) && !node_has_flag(n, NODE_NEARLY_FULL) &&
                     !node_has_flag(n, NODE_DISK_ERROR);

        for (unsigned v = 0; v < k->n; v++)
            spare = spare && k->stores[v]->store != n->store;
        sum += spare ? n->free : 0;
    }
    return sum;
}

/* Records for each replica whether the chunk would still have a quorum and an up-to-date replica without it. */
static void conclude(struct explain *e, const struct chunk_replicas *k, const struct replica_version *v)
{
    unsigned need = MAX(k->p->quorums.w, k->p->quorums.r), up = 0;
    uint64_t be = 0, bs = 0, spare = spare_space(e, k);
    bool ok[PG_VOTERS_MAX];

    for (unsigned i = 0; i < k->n; i++) {
        ok[i] = v[i].status == 0 && !v[i].unknown;
        up += ok[i];
        if (ok[i] && (v[i].epoch > be || (v[i].epoch == be && v[i].seq > bs))) {
            be = v[i].epoch;
            bs = v[i].seq;
        }
    }
    e->waiting += up < need;
    for (unsigned i = 0; i < k->n; i++) {
        struct explain_node *x = node_of(e, k->stores[i]->node);
        const struct status_node *n = storage_query_node(&e->c.d, k->stores[i]->store);
        unsigned others = 0;

        for (unsigned o = 0; o < k->n; o++)
            others += o != i && ok[o] && v[o].epoch == be && v[o].seq == bs;
        x->chunks++;
        x->stuck += spare <= (n ? n->used - MIN(n->used, n->fragment_bytes) : 0);
        x->waits += up - ok[i] < need;
        x->lost += others == 0;
        x->only = x->only || k->p->n == 1;
    }
}

/* The same for the holders of a stripe's fragments. */
static void conclude_stripe(struct explain *e, const struct audited_stripe *st)
{
    const uint64_t at = e->chunks.n + 1;
    uint32_t intact = 0;

    STATUS_FOREACH(fragment, st->fragments)
        intact += fragment->health == FRAGMENT_IS_INTACT;
    STATUS_FOREACH(fragment, st->fragments) {
        struct explain_node *x = fragment->node ? node_of(e, fragment->node) : NULL;

        if (!x)
            continue;
        x->striped += x->striped_at != at;
        x->striped_at = at;
        if (intact - (fragment->health == FRAGMENT_IS_INTACT) < st->k) {
            x->needed += x->needed_at != at;
            x->needed_at = at;
        }
    }
}

static void on_chunk(struct replica_walk *c, const struct chunk_replicas *k)
{
    struct explain *e = container_of(c, struct explain, c);
    struct chunk_view chunk = {.index = k->index, .pg = k->pg, .pg_epoch = k->p->epoch, .moving = k->p->n_next > 0, .of_inode = k->of,
                               .has = {.moving = true, .copies = true}};

    for (unsigned i = 0; i < k->n; i++)
        *STATUS_APPEND(&c->pool, chunk.copies) = copy_of(e, &k->versions[i], &k->scrubs[i], k->stores[i]);
    conclude(e, k, k->versions);
    STATUS_FOREACH(st, k->stubs->found.stripes)
        conclude_stripe(e, st);
    *STATUS_APPEND(&c->pool, e->chunks) = chunk;
}

const char *explain_fate(const struct explain *e, const struct explain_node *x)
{
    if (e->c.storage.unreadable_bytes)
        return "part of the file would still be unreadable";
    if (x->lost && x->only)
        return "the file would be lost, because it has only one replica";
    if (x->lost)
        return "the latest writes to some chunks would be unavailable until it returns, because no other replica is up to date";
    if (x->needed)
        return "reads of some chunks would block, because their stripes would have too few fragments";
    if (x->waits)
        return "reads and writes of some chunks would block until a node returns";
    if (x->striped)
        return "the file would remain available, with less redundancy until its fragments are rebuilt on a spare or new disk";
    if (x->stuck)
        return "the file would remain available, but may lack a replica until the node is replaced, because spare capacity is short";
    return "the file would remain available, and the missing replicas would be rebuilt";
}

json_t *explain_json(const struct explain *e, const char *name)
{
    json_t *doc;
    json_t *fates = json_array();

    for (const struct explain_node *x = e->nodes; x < e->nodes + e->n_nodes; x++)
        json_array_append_new(fates, json_pack("{s:I, s:I, s:I, s:I, s:s, s:o*}", "node", (json_int_t)x->node, "chunks",
                                               (json_int_t)x->chunks, "waits", (json_int_t)MAX(x->waits, x->needed), "alone",
                                               (json_int_t)x->lost, "text", explain_fate(e, x), "striped",
                                               x->striped ? json_integer((json_int_t)x->striped) : NULL));
    doc = json_pack("{s:o, s:I, s:I, s:I, s:o, s:o}", "file", json_name(name), "inode", (json_int_t)e->c.file.ino, "size",
                    (json_int_t)e->c.file.size, "waiting", (json_int_t)e->waiting, "chunks",
                    status_write_list(chunk_view_schema(), e->chunks.items, e->chunks.n), "if_died", fates);
    return stripe_walk_json(&e->c, doc);
}

void explain_init(struct explain *e, const struct data_file *f)
{
    *e = (struct explain){.c = {.file = *f, .scrubbed = true, .chunk = on_chunk}};
}
