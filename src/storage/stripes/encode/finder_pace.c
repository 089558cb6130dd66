/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps migration out of the 99th percentile of clients' small writes (PROTOCOL 23.13). The repair pacer watches only their mean, and its
 * lowest rate still delays most of them. Unlike a rebuild, migration can afford to wait.
 */
#include "storage/stripes/encode/finder.h"

#define SMALL_WRITE_BYTES (128U << 10)
#define ACTIVE_NS NS_PER_S           /* A client that wrote so recently will write again. */
#define AFTERMATH_NS (2 * NS_PER_S)  /* A round disturbs the disks for so long after its end. */
#define WRITES_PER_DELAY 400U        /* One write in so many may be delayed. */
#define OWED_MAX (50 * WRITES_PER_DELAY)
#define TAIL_STEP UINT64_C(8)
#define PAUSE_MAX_S UINT64_C(20)
#define BACKLOG_BLOCKS_PER_S 1024U /* A small backlog pauses less, because it will soon be over. */
#define BACKLOG_BLOCKS_MIN 4096U
#define BATCH_STEP_BLOCKS 2048U
#define BATCH_BLOCKS_MAX (16 * BATCH_STEP_BLOCKS)

void finder_write_served(struct storage_server *s, uint32_t bytes, uint64_t ns)
{
    struct finder *d = s->stripes->finder;
    struct finder_pace *p = &d->pace;
    bool delayed;

    if (!d->list || bytes > SMALL_WRITE_BYTES)
        return;
    p->written_at = env_now(s->env);
    p->owed -= p->owed > 0;
    if (!p->tail_ns)
        p->tail_ns = ns;
    delayed = ns > p->tail_ns + p->tail_ns / 2 && !shift_is_own(s);
    if ((d->asking >> SPAN_READY & 1) || p->written_at < MAX(p->round_at, s->pace.copied) + AFTERMATH_NS) {
        p->owed = MIN(p->owed + (delayed ? WRITES_PER_DELAY : 0), OWED_MAX);
        return;
    }
    if (delayed) /* Some writes are that slow anyway, and waiting would not help them. */
        p->owed -= MIN(p->owed, WRITES_PER_DELAY);
    if (ns > p->tail_ns) /* These steps balance where one write in twenty takes longer. Quorums hide the rest of the tail. */
        p->tail_ns += p->tail_ns / TAIL_STEP + 1;
    else
        p->tail_ns -= p->tail_ns / (20 * TAIL_STEP);
}

bool finder_has_writers(const struct storage_server *s)
{
    const uint64_t at = s->stripes->finder->pace.written_at;

    return at && env_now(s->env) < at + ACTIVE_NS;
}

static uint64_t longest_pause_ns(const struct finder *d)
{
    const uint64_t backlog = span_list_tally(d->list, SPAN_ALL_CLASSES).blocks[SPAN_READY];

    if (d->urgent || backlog < BACKLOG_BLOCKS_MIN || !finder_has_writers(d->s))
        return 0;
    return MIN(backlog / BACKLOG_BLOCKS_PER_S, PAUSE_MAX_S) * NS_PER_S;
}

bool finder_gives_way(const struct finder *d)
{
    return longest_pause_ns(d) > 0;
}

void finder_batch_ended(struct finder *d)
{
    struct finder_pace *p = &d->pace;

    p->batch_blocks = p->owed > 2 * WRITES_PER_DELAY ? p->batch_blocks / 2 : MIN(p->batch_blocks + BATCH_STEP_BLOCKS, BATCH_BLOCKS_MAX);
}

bool finder_pauses(const struct finder *d)
{
    return d->pace.owed && env_now(d->s->env) < d->pace.round_at + longest_pause_ns(d);
}
