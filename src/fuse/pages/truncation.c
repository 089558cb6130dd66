/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tracks the threads that may still be truncating the kernel's page cache after a size update, including those of previous daemons, and
 * invalidates the affected pages when they have finished (truncation.h).
 */
#include "fuse/pages/truncation.h"

#include <signal.h>
#include <unistd.h>

#include "common/host/takeover_memory.h"

#define POLL_NS (5 * NS_PER_MS)

struct truncation_record {
    uint64_t ino, size;
    int32_t pid, tid;
};

struct truncation {
    struct tc_mount *m;
    struct truncation_record record;
    struct truncation_record *kept; /* NULL if the takeover state is full */
    bool late;
    struct env_timer poll; /* armed while the thread of a previous daemon exists */
    struct truncation *prev, *next;
};

static struct truncation *truncation_new(struct tc_mount *m, const struct truncation_record *record, struct truncation_record *kept)
{
    struct truncation *t = tc_malloc(sizeof(*t));

    *t = (struct truncation){.m = m, .record = *record, .kept = kept};
    DL_APPEND(m->truncations, t);
    return t;
}

struct truncation *truncation_begin(struct tc_mount *m, uint64_t ino, uint64_t size, int tid)
{
    struct truncation_record record = {.ino = ino, .size = size, .pid = getpid(), .tid = tid};
    struct truncation_record *kept = takeover_mem_alloc(m->keep, sizeof(*kept));

    if (kept) {
        *kept = record;
        takeover_mem_add_kind(kept, RECORD_TRUNCATION);
    }
    return truncation_new(m, &record, kept);
}

void truncation_set_late(struct truncation *t)
{
    t->late = true;
}

void truncations_overtaken(struct tc_mount *m, uint64_t ino, uint64_t end)
{
    struct truncation *t;

    DL_FOREACH(m->truncations, t)
    {
        t->late = t->late || (t->record.ino == ino && end > t->record.size);
    }
}

static void truncation_forget(void *arg)
{
    struct truncation *t = arg;

    if (t->kept)
        takeover_mem_drop(t->m->keep, t->kept);
    DL_DELETE(t->m->truncations, t);
    free(t);
}

void truncation_end(struct truncation *t)
{
    ASSERT(!env_timer_armed(&t->poll));
    if (t->late)
        invalidate_inode(t->m, t->record.ino, t->record.size, UINT64_MAX, truncation_forget, t);
    else
        truncation_forget(t);
}

bool truncation_is_late(const struct tc_mount *m, uint64_t ino)
{
    const struct truncation *t;

    DL_FOREACH(m->truncations, t)
    {
        if (t->late && t->record.ino == ino)
            return true;
    }
    return false;
}

/* An invalidation needs the client, which exists once the root is known. */
static void poll_thread(struct env_timer *timer)
{
    struct truncation *t = container_of(timer, struct truncation, poll);

    if (!t->m->root || tgkill(t->record.pid, t->record.tid, 0) == 0)
        env_timer_set(t->m->env, timer, env_now(t->m->env) + POLL_NS);
    else
        truncation_end(t);
}

void truncations_adopt(struct tc_mount *m)
{
    void **list = takeover_mem_list(m->keep, RECORD_TRUNCATION);

    for (void **r = list; *r; r++) {
        struct truncation *t = truncation_new(m, *r, *r);

        t->late = true;
        t->poll.fn = poll_thread;
        env_timer_set(m->env, &t->poll, env_now(m->env));
    }
    free(list);
}

bool truncation_is_adopted(const struct tc_mount *m, int tid)
{
    const struct truncation *t;

    DL_FOREACH(m->truncations, t)
    {
        if (t->record.tid == tid && env_timer_armed(&t->poll))
            return true;
    }
    return false;
}

void truncations_free(struct tc_mount *m)
{
    struct truncation *t, *next;

    DL_FOREACH_SAFE(m->truncations, t, next)
    {
        free(t);
    }
}
