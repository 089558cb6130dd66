/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The analysis behind `tercet explain`. It gets each node's reply for each chunk from replica_walk.h, which also declares these functions.
 * It records where each chunk of a file is stored and works out for each storage node what its failure would mean for the file. The file
 * could stay available, lack the space for a rebuild, block for lack of a quorum, or lose its only up-to-date replica. The result is a JSON
 * document that also has each replica's version and last scrub time. No file data is read.
 */
#include "admin/replica_walk.h"

#include <string.h>

#include "admin/status_documents.h"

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
static json_t *copy_of(struct explain *e, const struct replica_version *v, const json_t *scrub, const struct map_store *store)
{
    const json_t *s = storage_query_node(&e->c.d, store->store);
    json_int_t verified = json_integer_value(json_array_get(json_object_get(scrub, "verified"), 0));
    char when[32];
    json_t *o;

    o = json_pack("{s:I, s:s, s:o, s:s, s:s, s:I, s:s}", "node", (json_int_t)store->node, "endpoint", store->endpoint, "zone",
                  json_name(json_text(s, "zone", "")), "state", json_text(s, "state", "?"), "answers",
                  v->status == 0 ? "ok" : tc_error_name(v->status), "verified", verified, "verified_text",
                  format_time((uint64_t)verified, when));
    if (v->status == 0)
        json_object_update_new(o, json_pack("{s:I, s:I, s:[I,I]}", "blocks", (json_int_t)v->blocks, "damaged", (json_int_t)v->unknown,
                                            "version", (json_int_t)v->epoch, (json_int_t)v->seq));
    return o;
}

/* The free space of the nodes that could take another replica of the chunk. */
static uint64_t spare_space(const struct explain *e, const struct chunk_replicas *k)
{
    const json_t *s;
    uint64_t sum = 0;
    size_t i;

    json_array_foreach(json_object_get(storage_query_leader(&e->c.d), "stores"), i, s) {
        bool spare = strcmp(json_text(s, "state", ""), "up") == 0 && strcmp(json_text(s, "admin", "in"), "in") == 0 &&
                     !node_has_flag(s, "full") && !node_has_flag(s, "nearly_full") && !node_has_flag(s, "disk_error");

        for (unsigned v = 0; v < k->n; v++)
            spare = spare && k->stores[v]->store != strtoull(json_text(s, "store", ""), NULL, 16);
        sum += spare ? json_u64(s, "free", 0) : 0;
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
        unsigned others = 0;

        for (unsigned o = 0; o < k->n; o++)
            others += o != i && ok[o] && v[o].epoch == be && v[o].seq == bs;
        x->chunks++;
        x->stuck += spare <= json_u64(storage_query_node(&e->c.d, k->stores[i]->store), "used", 0);
        x->waits += up - ok[i] < need;
        x->lost += others == 0;
        x->only = x->only || k->p->n == 1;
    }
}

static void on_chunk(struct replica_walk *c, const struct chunk_replicas *k)
{
    struct explain *e = container_of(c, struct explain, c);
    struct replica_version v[PG_VOTERS_MAX];
    json_t *copies = json_array();

    for (unsigned i = 0; i < k->n; i++) {
        v[i] = replica_version_of(&k->answers[i]);
        json_array_append_new(copies, copy_of(e, &v[i], k->scrubs[i], k->stores[i]));
    }
    conclude(e, k, v);
    copies = json_pack("{s:I, s:I, s:I, s:b, s:o}", "index", (json_int_t)k->index, "pg", (json_int_t)k->pg, "pg_epoch",
                       (json_int_t)k->p->epoch, "moving", k->p->n_next > 0, "copies", copies);
    json_array_append_new(e->chunks, chunk_add_owner(k, copies));
}

const char *explain_fate(const struct explain_node *x)
{
    if (x->lost && x->only)
        return "the file would be lost, because it has only one replica";
    if (x->lost)
        return "the latest writes to some chunks would be unavailable until it returns, because no other replica is up to date";
    if (x->waits)
        return "reads and writes of some chunks would block until a node returns";
    if (x->stuck)
        return "the file would remain available, but may lack a replica until the node is replaced, because spare capacity is short";
    return "the file would remain available, and the missing replicas would be rebuilt";
}

json_t *explain_json(const struct explain *e, const char *name)
{
    json_t *fates = json_array();

    for (unsigned k = 0; k < e->n_nodes; k++)
        json_array_append_new(fates, json_pack("{s:I, s:I, s:I, s:I, s:s}", "node", (json_int_t)e->nodes[k].node, "chunks",
                                               (json_int_t)e->nodes[k].chunks, "waits", (json_int_t)e->nodes[k].waits, "alone",
                                               (json_int_t)e->nodes[k].lost, "text", explain_fate(&e->nodes[k])));
    return json_pack("{s:o, s:I, s:I, s:I, s:O, s:o}", "file", json_name(name), "inode", (json_int_t)e->c.file.ino, "size",
                     (json_int_t)e->c.file.size, "waiting", (json_int_t)e->waiting, "chunks", e->chunks, "if_died", fates);
}

struct explain *explain_new(const struct data_file *f)
{
    struct explain *e = tc_calloc(1, sizeof *e);

    e->c = (struct replica_walk){.file = *f, .scrubbed = true, .chunk = on_chunk};
    e->chunks = json_array();
    return e;
}

void explain_free(struct explain *e)
{
    replica_walk_fini(&e->c);
    json_decref(e->chunks);
    free(e);
}
