/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The analysis behind `tercet locate`. It gets each storage node's reply for each chunk of a file from replica_walk.h, which also declares
 * these functions. It builds a JSON document with each replica's newest version and number of blocks, and counts the chunks whose replicas
 * differ, are corrupt or cannot be queried. It reads no file data, and stops after 65,536 chunks.
 */
#include "admin/inspect/replica_walk.h"

static void on_chunk(struct replica_walk *c, const struct chunk_replicas *k)
{
    struct locate *l = container_of(c, struct locate, c);
    struct chunk_view chunk = {.index = k->index, .pg = k->pg, .pg_epoch = k->p->epoch, .alike = k->n == k->p->n, .of_inode = k->of,
                               .has = {.alike = true, .replicas = true}};
    const struct replica_version *v = k->versions;

    for (unsigned i = 0; i < k->n; i++) {
        *STATUS_APPEND(&c->pool, chunk.replicas) = replica_view_of(c, k->stores[i], &v[i]);
        chunk.alike = chunk.alike && v[i].status == 0 && !v[i].unknown && v[i].epoch == v[0].epoch && v[i].seq == v[0].seq &&
                      v[i].blocks == v[0].blocks;
    }
    while (chunk.replicas.n < k->p->n)
        STATUS_APPEND(&c->pool, chunk.replicas)->state = "unknown store";
    l->bad += !chunk.alike;
    *STATUS_APPEND(&c->pool, l->chunks) = chunk;
}

json_t *locate_json(const struct locate *l, const char *name)
{
    json_t *doc;

    doc = json_pack("{s:o, s:I, s:I, s:o}", "file", json_name(name), "inode", (json_int_t)l->c.file.ino, "size",
                    (json_int_t)l->c.file.size, "chunks", status_write_list(chunk_view_schema(), l->chunks.items, l->chunks.n));
    return stripe_walk_json(&l->c, doc);
}

void locate_init(struct locate *l, const struct data_file *f)
{
    *l = (struct locate){.c = {.file = *f, .max = 65536, .chunk = on_chunk}};
}
