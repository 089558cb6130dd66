/* SPDX-License-Identifier: Apache-2.0 */
/* What an administrator can do about lost data, apart from restoring or deleting the files (see damaged.h). */
#include "admin/inspect/damaged.h"
#include "admin/query/leader.h"
#include "common/wire/messages/accept.h"
#include "common/wire/messages/losses.h"

#define STRIPE_TIMEOUT_MS 120000 /* for a round, which may wait for its turn and for slow disks */

/* Only one node has to write the stripe. The others just learn that the span has changed. */
static int offer(struct storage_query *q, struct chunk_id chunk, bool striped, struct buf *bytes)
{
    const struct map_store *nodes[PG_VOTERS_MAX];
    const unsigned n = storage_query_replicas(q, &q->map->pgs[map_pg_of(q->map, chunk.ino, chunk.index)], nodes);
    int status = 0;

    for (unsigned i = 0; i < n; i++) {
        const struct supply_blocks_req body = {.chunk = chunk, .stripes = striped, .store = nodes[i]->store};
        const struct rpc_request req = {.type = MSG_SUPPLY_BLOCKS, .cluster = q->tag, .body = &body, .payload = bytes,
                                        .stores = &body.store, .timeout_ms = striped ? STRIPE_TIMEOUT_MS : DATA_TIMEOUT_MS,
                                        .pool = &q->connections};
        struct rpc_answer answer = {0};

        if (nodes[i]->state == STORE_REPLACED || storage_query_is_down(q, body.store)) /* That is repaired from the others later. */
            continue;
        storage_query_send(q, (const char *const *)&nodes[i]->endpoint, 1, &req, &answer);
        striped = striped && answer.status < 0;
        status = status ? status : answer.status;
        rpc_answers_fini(&answer, 1);
    }
    return status;
}

int damaged_supply(struct damaged *d, const struct damaged_file *file, damaged_copy_fn *read, void *arg)
{
    struct damaged_range last = {0};
    int status = 0;

    STATUS_FOREACH(r, file->ranges) {
        for (uint64_t at = r->offset - r->offset % DATA_CHUNK_BYTES; !r->unconfirmed && at < r->offset + r->length;
             at += DATA_CHUNK_BYTES) {
            struct buf *bytes;
            int err;

            if (last.of_inode == r->of_inode && last.offset == at && last.striped >= r->striped)
                continue;
            last = (struct damaged_range){.of_inode = r->of_inode, .offset = at, .striped = r->striped};
            bytes = buf_new(DATA_CHUNK_BYTES);
            bytes->len = DATA_CHUNK_BYTES;
            err = read(arg, at, bytes->data, bytes->len);
            if (err < 0) {
                buf_unref(bytes);
                return err;
            }
            err = offer(&d->verify.c.d, (struct chunk_id){r->of_inode, (uint32_t)(at / DATA_CHUNK_BYTES)}, r->striped, bytes);
            status = status ? status : err;
            buf_unref(bytes);
        }
    }
    return status;
}

/* Joins adjacent chunks, or with @whole all those of a file. Returns false if there are too many ranges. */
static bool list_ranges(const struct damaged *d, bool whole, struct loss_list *list)
{
    struct loss_range *last = NULL;

    list->ranges.n = 0;
    for (const struct chunk_id *c = d->chunks; c < d->chunks + d->report.corrupt_chunks; c++) {
        if (last && last->ino == c->ino && (whole || last->last + 1 == c->index)) {
            last->last = MAX(last->last, c->index);
            continue;
        }
        if (list->ranges.n == LOSS_RANGES_MAX)
            return false;
        last = &list->ranges.items[list->ranges.n++];
        *last = whole ? (struct loss_range){c->ino, 0, UINT32_MAX} : (struct loss_range){c->ino, c->index, c->index};
    }
    return true;
}

int damaged_acknowledge(struct damaged *d)
{
    struct storage_query *q = &d->verify.c.d;
    struct loss_list list = {.ranges.items = status_keep(&d->verify.c.pool, tc_calloc(LOSS_RANGES_MAX, sizeof(struct loss_range)))};
    const struct leader_request req = {.type = MSG_LOSSES_ACKNOWLEDGE, .body = &list,
                                       .search.limits.until = leader_deadline(q->f->env, &q->members)};
    struct leader_reply reply;
    int r;

    if ((d->report.truncated || d->file_gaps || !list_ranges(d, false, &list)) && !list_ranges(d, true, &list))
        return -TC_E_LIMIT;
    r = leader_ask(q->f, &q->members, &req, &reply);
    leader_reply_fini(&reply);
    return r;
}
