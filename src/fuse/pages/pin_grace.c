/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements pin_grace.h. One *round* serves all files that were waiting when it began.
 *
 *   begin ──► waiting ──► in the round: the readers' threads run, and the loop reads the device ──► ended
 *     │          ▲              │
 *     └──────► busy ◄───────────┘ A thread may be waiting for a page or a slot.
 */
#include "fuse/pages/pin_grace.h"

#include <fcntl.h>

#include "fuse/caller/running_threads.h"
#include "fuse/takeover/notify_gate.h"

#define READERS_MAX 64u
#define READER_NS (10 * NS_PER_S)  /* A thread counts as a direct reader for this long after its last sign. */
#define ROUND_NS (150 * NS_PER_MS) /* An invalidation waits no longer, because /proc may be waiting for the recall. */
#define DRAIN_LOOK_NS (NS_PER_MS / 10)
#define BUSY_LOOK_NS (10 * NS_PER_MS)
#define BUSY_LOOKS_MAX 100u /* A file that is never idle has by then served more faults than one READ needs. */

struct direct_reader {
    int tid;
    uint64_t until;
};

struct pin_graces {
    struct tc_mount *m;
    struct direct_reader readers[READERS_MAX]; /* One thread stands for its whole process. */
    uint64_t transfers;                        /* counts READs and WRITEs */
    struct pin_grace *waiting, *in_round, *busy;
    struct env_timer busy_timer;

    uint64_t round_began; /* 0 between rounds */
    struct env_job job;
    int tids[READERS_MAX];
    size_t n_tids;
    bool threads_passed;
    struct env_timer drain_timer;
};

static void round_start(struct pin_graces *s);
static void look_again(struct env_timer *timer);

static struct pin_graces *state_of(struct tc_mount *m)
{
    if (!m->graces) {
        m->graces = tc_calloc(1, sizeof(*m->graces));
        m->graces->m = m;
        m->graces->busy_timer.fn = look_again;
    }
    return m->graces;
}

static void move(struct pin_grace *g, struct pin_grace **list)
{
    if (g->list) {
        ASSERT(*g->list && (g != *g->list || g->next || g->prev == g));
        DL_DELETE(*g->list, g);
    }
    g->list = list;
    if (list)
        DL_APPEND(*list, g);
}

static void end(struct pin_graces *s, struct pin_grace *g)
{
    move(g, NULL);
    g->ended_at = env_now(s->m->env);
}

static void postpone(struct pin_graces *s, struct pin_grace *g)
{
    move(g, &s->busy);
    if (!env_timer_armed(&s->busy_timer))
        env_timer_set(s->m->env, &s->busy_timer, env_now(s->m->env) + BUSY_LOOK_NS);
}

/* ---- threads that sleep ---- */

static bool has_page_requests(const struct tc_mount *m, uint64_t ino)
{
    const struct fuse_inode_io *io;

    HASH_FIND(hh, m->io, &ino, sizeof(ino), io);
    for (const struct fop *op = io ? io->ops : NULL; op; op = op->io_next) {
        if (op->writeback || (op->paged && op->kind == FOP_READ))
            return true;
    }
    return false;
}

static bool lacks_slots(const struct tc_mount *m)
{
    return m->n_transfers >= FUSE_BACKGROUND_MAX;
}

/* Only looks that find progress count towards the limit, so a period outlasts any outage in which a thread waits. */
static void look(struct pin_graces *s, struct pin_grace *g)
{
    bool faulting = has_page_requests(s->m, g->ino), blocked = faulting || lacks_slots(s->m);

    g->busy_looks += !blocked || (faulting ? g->seen != g->page_requests : g->seen_all != s->transfers);
    g->seen = g->page_requests;
    g->seen_all = s->transfers;
    if (g->busy_looks > BUSY_LOOKS_MAX)
        end(s, g);
    else if (blocked)
        postpone(s, g);
    else
        move(g, &s->waiting);
}

static void look_again(struct env_timer *timer)
{
    struct pin_graces *s = container_of(timer, struct pin_graces, busy_timer);
    struct pin_grace *g;
    unsigned n;

    DL_COUNT(s->busy, g, n);
    while (n-- > 0)
        look(s, s->busy);
    round_start(s);
}

/* ---- threads that run ---- */

static void round_drain(struct env_timer *timer)
{
    struct pin_graces *s = container_of(timer, struct pin_graces, drain_timer);
    uint64_t now = env_now(s->m->env);

    /* The device is a queue, so on a mount that is never idle, the earlier requests have been read by the end of the round. */
    if (now < s->round_began + ROUND_NS && requests_unread(s->m)) {
        env_timer_set(s->m->env, timer, now + DRAIN_LOOK_NS);
        return;
    }
    while (s->in_round) {
        if (!s->threads_passed || s->in_round->seen != s->in_round->page_requests || lacks_slots(s->m))
            postpone(s, s->in_round);
        else
            end(s, s->in_round);
    }
    s->round_began = 0;
    round_start(s);
}

static void round_run(struct env_job *j)
{
    struct pin_graces *s = container_of(j, struct pin_graces, job);

    if (!notify_gate_enter())
        return;
    s->threads_passed = running_threads_await(s->tids, s->n_tids, s->m->dev);
    notify_gate_leave();
}

static void round_done(struct env_job *j)
{
    round_drain(&container_of(j, struct pin_graces, job)->drain_timer);
}

static void round_start(struct pin_graces *s)
{
    if (s->round_began || !s->waiting)
        return;
    s->round_began = env_now(s->m->env);
    while (s->waiting)
        move(s->waiting, &s->in_round);
    s->n_tids = 0;
    for (const struct direct_reader *r = s->readers; r < s->readers + READERS_MAX; r++) {
        if (s->round_began < r->until)
            s->tids[s->n_tids++] = r->tid;
    }
    s->threads_passed = true;
    s->job = (struct env_job){.run = round_run, .done = round_done};
    s->drain_timer.fn = round_drain;
    if (s->n_tids > 0)
        env_job_submit(s->m->env, &s->m->pages_queue, &s->job);
    else
        round_done(&s->job);
}

/* ---- interface ---- */

void pin_grace_begin(struct tc_mount *m, struct pin_grace *g)
{
    struct pin_graces *s = state_of(m);

    g->busy_looks = 0;
    look(s, g);
    round_start(s);
}

void pin_grace_cancel(struct pin_grace *g)
{
    move(g, NULL);
}

bool pin_grace_covers(const struct pin_grace *g, uint64_t time)
{
    return g->list || time <= g->ended_at;
}

bool pin_graces_running(const struct tc_mount *m)
{
    return m->graces && (m->graces->waiting || m->graces->in_round || m->graces->busy);
}

bool pin_grace_ends_soon(const struct tc_mount *m, const struct pin_grace *g)
{
    const struct pin_graces *s = m->graces;

    return g->list && g->list != &s->busy && s->n_tids > 0 && env_now(m->env) < s->round_began + ROUND_NS;
}

/* The arguments of both OPEN and CREATE begin with the flags. */
static bool opens_directly(const struct request *q)
{
    uint32_t flags = 0;

    if ((q->opcode == FUSE_OPEN || q->opcode == FUSE_CREATE) && q->len >= sizeof(struct fuse_in_header) + sizeof(flags))
        memcpy(&flags, q->raw + sizeof(struct fuse_in_header), sizeof(flags));
    return flags & O_DIRECT;
}

void pin_grace_request_arrived(struct tc_mount *m, const struct pending_request *t)
{
    int id = t->process > 0 ? t->process : t->tid;

    if (m->graces && request_is_transfer(t->q))
        m->graces->transfers++;
    if (id > 0 && (request_is_direct_read(t->q) || opens_directly(t->q)))
        state_of(m)->readers[(unsigned)id % READERS_MAX] = (struct direct_reader){id, env_now(m->env) + READER_NS};
}

void pin_graces_free(struct tc_mount *m)
{
    free(TAKE(m->graces));
}
