/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Has workers compute the checksums of large replies. A payload consists of whole blocks, so that needs no knowledge of the request. The
 * engine then handles the reply as if the network had delayed it, and compares the checksums itself.
 */
#include "client/quorum/quorum_internal.h"

#include "common/base/block_checksum.h"

struct summed_reply {
    struct env_job job;
    struct qstore *store; /* It lives as long as the engine. */
    struct buf *head, *payload;
    struct summed_reply *prev, *next;
    uint64_t sums[];
};

static void reply_free(struct quorum *q, struct summed_reply *r)
{
    DL_DELETE(q->replies, r);
    buf_unref(r->head);
    buf_unref(r->payload);
    free(r);
}

static void sum_run(struct env_job *j)
{
    struct summed_reply *r = container_of(j, struct summed_reply, job);

    block_sums(r->payload->data, r->payload->len / BLOCK_SIZE, r->sums);
}

static void sum_done(struct env_job *j)
{
    struct summed_reply *r = container_of(j, struct summed_reply, job);
    struct quorum *q = r->store->q;

    q->summed = r;
    qstore_on_message(r->store, r->head, r->payload);
    q->summed = NULL;
    reply_free(q, r);
}

bool reply_sums_later(struct qstore *s, struct buf *head, struct buf *payload)
{
    struct quorum *q = s->q;
    struct summed_reply *r;

    if (!payload || !env_offloads(q->env, payload->len))
        return false;
    r = tc_malloc(sizeof(*r) + (payload->len / BLOCK_SIZE * sizeof(r->sums[0])));
    *r = (struct summed_reply){.job = {.run = sum_run, .done = sum_done}, .store = s, .head = buf_ref(head), .payload = buf_ref(payload)};
    DL_APPEND(q->replies, r);
    env_work_submit(q->env, &r->job);
    return true;
}

uint64_t reply_block_sum(const struct quorum *q, const uint8_t *block)
{
    size_t at;

    if (!q->summed)
        return block_sum(block);
    at = (size_t)(block - q->summed->payload->data);
    ASSERT(at % BLOCK_SIZE == 0 && at + BLOCK_SIZE <= q->summed->payload->len);
    return q->summed->sums[at / BLOCK_SIZE];
}

void reply_sums_close(struct quorum *q)
{
    for (struct summed_reply *r = q->replies, *next; r; r = next) {
        next = r->next;
        env_work_cancel(q->env, &r->job);
        reply_free(q, r);
    }
}
