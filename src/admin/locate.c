/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The analysis behind `tercet locate`. It gets each storage node's reply for each chunk of a file from replica_walk.h, which also declares
 * these functions. It builds a JSON document with each replica's newest version and number of blocks, and counts the chunks whose replicas
 * differ, are corrupt or cannot be queried. It reads no file data, and stops after 65,536 chunks.
 */
#include <string.h>

#include "admin/replica_walk.h"

static json_t *replica_of(const struct rpc_answer *a, const struct map_store *store)
{
    struct replica_version v = replica_version_of(a);
    json_t *o = json_pack("{s:I, s:s, s:s}", "node", (json_int_t)store->node, "endpoint", store->endpoint, "state",
                          v.status == 0 ? "ok" : tc_error_name(v.status));

    if (v.status == 0)
        json_object_update_new(o, json_pack("{s:I, s:I, s:[I,I]}", "blocks", (json_int_t)v.blocks, "damaged", (json_int_t)v.unknown,
                                            "version", (json_int_t)v.epoch, (json_int_t)v.seq));
    return o;
}

static void on_chunk(struct replica_walk *c, const struct chunk_replicas *k)
{
    struct locate *l = container_of(c, struct locate, c);
    json_t *replicas = json_array(), *first = NULL;
    bool alike = true;

    for (unsigned i = 0; i < k->p->n; i++) {
        json_t *o = i < k->n ? replica_of(&k->answers[i], k->stores[i]) : json_pack("{s:s}", "state", "unknown store");

        json_array_append_new(replicas, o);
        first = first ? first : o;
        alike = alike && strcmp(json_text(o, "state", ""), "ok") == 0 && json_u64(o, "damaged", 0) == 0 &&
                json_equal(json_object_get(o, "version"), json_object_get(first, "version")) &&
                json_equal(json_object_get(o, "blocks"), json_object_get(first, "blocks"));
    }
    l->bad += !alike;
    replicas = json_pack("{s:I, s:I, s:I, s:b, s:o}", "index", (json_int_t)k->index, "pg", (json_int_t)k->pg, "pg_epoch",
                         (json_int_t)k->p->epoch, "alike", alike, "replicas", replicas);
    json_array_append_new(l->chunks, chunk_add_owner(k, replicas));
}

json_t *locate_json(const struct locate *l, const char *name)
{
    return json_pack("{s:o, s:I, s:I, s:O}", "file", json_name(name), "inode", (json_int_t)l->c.file.ino, "size",
                     (json_int_t)l->c.file.size, "chunks", l->chunks);
}

struct locate *locate_new(const struct data_file *f)
{
    struct locate *l = tc_calloc(1, sizeof *l);

    l->c = (struct replica_walk){.file = *f, .max = 65536, .chunk = on_chunk};
    l->chunks = json_array();
    return l;
}

void locate_free(struct locate *l)
{
    replica_walk_fini(&l->c);
    json_decref(l->chunks);
    free(l);
}
