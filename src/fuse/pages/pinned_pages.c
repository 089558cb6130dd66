/* SPDX-License-Identifier: Apache-2.0 */
/* Implements pinned_pages.h. */
#include "fuse/pages/pinned_pages.h"

#include "client/mapped_stores.h"
#include "common/base/invariant.h"
#include "fuse/caller/proc.h"
#include "fuse/caller/system_call.h"
#include "fuse/pages/direct_reply.h"
#include "fuse/pages/pin_grace.h"
#include "fuse/takeover/mount_record.h"

#define READERS_MAX 4096u
#define REPLY_WAIT_NS NS_PER_S     /* A reply that takes longer waits for a page, perhaps behind the recall that needs the invalidation. */
#define RETRY_EXPECTED_NS NS_PER_S /* after a refused READ */
#define DELAY_MIN_NS (25 * NS_PER_MS)
#define DELAY_MAX_NS (200 * NS_PER_MS) /* Other clients wait for the invalidation. */
#define RESIZE_LOOK_NS (5 * NS_PER_MS) /* until the first look at a truncating thread; the interval then doubles */
#define RESIZE_RUNS_NS (10 * NS_PER_S) /* A thread that is still runnable after this time has left the kernel. */

/* A file that has been invalidated, truncated or written back while it was open for reading and writing. */
struct pinned_file {
    uint64_t ino;
    unsigned removals;  /* in progress */
    uint64_t removed;   /* the serial of the last one that may have removed a pinned page */
    bool written_back;  /* Pinning dirties a page, so none has been lost before the first writeback. */
    struct pin_grace grace;
    uint64_t delay;     /* of its invalidations, until @delay_ends */
    uint64_t delay_ends;
    uint64_t delay_for; /* the value of @removed when @delay was last raised */
    bool resizing;      /* from the start of a truncation until thread @resizer has returned from it */
    int resizer;
    uint64_t resize_answered_at;
    uint64_t resized; /* like @removed */
    struct env_timer resize_timer;
    struct tc_mount *m;
    UT_hash_handle hh;
};

struct pinned_reader {
    int tid;
    int process; /* 0 until it is needed */
    uint64_t since;
    uint64_t resized_ino; /* the file of its last truncation, until its next request */
};

struct pinned_pages {
    uint64_t serial;
    unsigned removals; /* in progress, of all files */
    unsigned resizes;  /* likewise */
    struct pinned_file *files;
    struct pinned_reader readers[READERS_MAX]; /* After a collision, a thread starts again from the serial 0. */
};

static struct pinned_pages *state_of(struct tc_mount *m)
{
    if (!m->pinned)
        m->pinned = tc_calloc(1, sizeof(*m->pinned));
    return m->pinned;
}

static struct pinned_reader *reader_of(const struct tc_mount *m, int tid)
{
    return &m->pinned->readers[(unsigned)tid % READERS_MAX];
}

/* Returns the thread's entry, which replaces that of any other thread. */
static struct pinned_reader *reader_get(struct tc_mount *m, int tid)
{
    struct pinned_reader *r = &state_of(m)->readers[(unsigned)tid % READERS_MAX];

    if (r->tid != tid)
        *r = (struct pinned_reader){.tid = tid};
    return r;
}

static struct pinned_file *file_find(const struct tc_mount *m, uint64_t ino)
{
    struct pinned_file *f = NULL;

    if (m->pinned)
        HASH_FIND(hh, m->pinned->files, &ino, sizeof(ino), f);
    return f;
}

static void set_resizing(struct pinned_file *f, bool resizing)
{
    f->m->pinned->resizes += (unsigned)(resizing - f->resizing);
    f->resizing = resizing;
    env_timer_cancel(f->m->env, &f->resize_timer);
}

void pinned_file_released(struct tc_mount *m, uint64_t ino)
{
    struct pinned_file *f = file_find(m, ino);

    if (!f || f->removals > 0 || tc_is_mappable(m->client, ino))
        return;
    HASH_DEL(m->pinned->files, f);
    pin_grace_cancel(&f->grace);
    set_resizing(f, false);
    free(f);
}

/* A call such as read-ahead can keep a file open beyond its RELEASE, so each new entry reconsiders the oldest one. */
static void sweep_oldest(struct tc_mount *m)
{
    struct pinned_file *f = m->pinned->files;

    if (!f)
        return;
    HASH_DEL(m->pinned->files, f);
    HASH_ADD(hh, m->pinned->files, ino, sizeof(f->ino), f);
    pinned_file_released(m, f->ino);
}

/* Returns NULL if the file cannot be mapped writable. */
static struct pinned_file *file_get(struct tc_mount *m, uint64_t ino)
{
    struct pinned_pages *s = state_of(m);
    struct pinned_file *f = file_find(m, ino);

    if (f || !tc_is_mappable(m->client, ino))
        return f;
    sweep_oldest(m);
    f = tc_calloc(1, sizeof(*f));
    f->m = m;
    f->ino = f->grace.ino = ino;
    HASH_ADD(hh, s->files, ino, sizeof(f->ino), f);
    return f;
}

void pinned_file_written_back(struct tc_mount *m, uint64_t ino)
{
    struct pinned_file *f = file_get(m, ino);

    if (!f)
        return;
    f->written_back = true;
    f->grace.page_requests++;
}

/* A previous daemon may have received the pages. */
static bool may_be_written_back(const struct pinned_file *f)
{
    return f->written_back || (f->m->kept->generation > 1 && !f->removed);
}

/* ---- invalidations ---- */

bool page_removal_may_start(struct tc_mount *m, struct page_removal *r, uint64_t ino)
{
    uint64_t now = env_now(m->env);

    if (!r->file) {
        struct pinned_file *f = file_get(m, ino);

        r->asked_at = r->asked_at ? r->asked_at : now;
        if (f && now < f->delay_ends && now < r->asked_at + f->delay)
            return false;
        r->began_at = now;
        if (!f)
            return true;
        r->file = f;
        f->removals++;
        m->pinned->removals++;
    }
    /* Replies that start from now on take this removal into account. The earlier ones must have dirtied their pages first. */
    return !direct_reply_is_sending(m, r->began_at) || now >= r->began_at + REPLY_WAIT_NS;
}

void page_removal_ended(struct tc_mount *m, struct page_removal *r, uint64_t ino)
{
    struct pinned_file *f = r->began_at ? file_get(m, ino) : NULL; /* It may have been opened meanwhile. */

    if (!f)
        return;
    if (TAKE(r->file)) {
        ASSERT(f->removals > 0 && m->pinned->removals >= f->removals);
        f->removals--;
        m->pinned->removals--;
    }
    if (may_be_written_back(f)) {
        f->removed = ++m->pinned->serial;
        pin_grace_begin(m, &f->grace);
    }
    pinned_file_released(m, ino);
}

bool page_removal_is_settling(const struct tc_mount *m, uint64_t ino)
{
    const struct pinned_file *f = file_find(m, ino);

    return f && pin_grace_ends_soon(m, &f->grace);
}

/* ---- truncations ---- */

static void resize_end(struct pinned_file *f)
{
    set_resizing(f, false);
    if (may_be_written_back(f))
        f->resized = ++f->m->pinned->serial;
}

/* A thread that is removing pages only runs or sleeps uninterruptibly. */
static bool may_be_truncating(int tid, uint64_t waited)
{
    char state = proc_state(tid);
    enum system_call_kind call = state == 'D' ? system_call_of(tid).kind : SYSCALL_UNKNOWN;

    if (call == SYSCALL_UNKNOWN || call == SYSCALL_RUNNING)
        return strchr("RD?", state) && waited < RESIZE_RUNS_NS;
    return call == SYSCALL_TRUNCATE || call == SYSCALL_WORKER;
}

static void resize_look(struct env_timer *timer)
{
    struct pinned_file *f = container_of(timer, struct pinned_file, resize_timer);
    uint64_t now = env_now(f->m->env), waited = now - f->resize_answered_at;

    if (may_be_truncating(f->resizer, waited))
        env_timer_set(f->m->env, timer, now + MIN(waited, RESIZE_RUNS_NS));
    else
        resize_end(f);
}

/* The removal itself sends only dirty pages, so any other request shows that its thread has returned. */
static void resizer_passed(struct tc_mount *m, const struct pending_request *t)
{
    struct pinned_reader *r = reader_of(m, t->tid);
    struct pinned_file *f;

    if (t->tid <= 0 || r->tid != t->tid || !r->resized_ino || request_write_in(t->q).write_flags & FUSE_WRITE_CACHE)
        return;
    f = file_find(m, r->resized_ino);
    r->resized_ino = 0;
    if (f && f->resizer == t->tid && env_timer_armed(&f->resize_timer))
        resize_end(f);
}

bool pinned_resize_may_start(struct tc_mount *m, uint64_t ino, uint64_t arrived_at)
{
    struct pinned_file *f = file_get(m, ino);
    uint64_t waited = env_now(m->env) - arrived_at;

    if (!f)
        return true;
    set_resizing(f, true);
    /* The page's holder may be waiting for its writeback, which the kernel suspends until the truncation is answered. */
    return !direct_reply_is_sending(m, arrived_at) || waited >= REPLY_WAIT_NS ||
           (waited >= RESIZE_LOOK_NS && direct_reply_is_blocked(m, arrived_at));
}

void pinned_resize_answered(struct tc_mount *m, uint64_t ino, int tid)
{
    struct pinned_file *f = file_get(m, ino); /* It may have been opened meanwhile. */

    if (!f)
        return;
    set_resizing(f, true);
    f->resizer = tid;
    reader_get(m, tid)->resized_ino = ino;
    f->resize_answered_at = env_now(m->env);
    f->resize_timer.fn = resize_look;
    env_timer_set(m->env, &f->resize_timer, f->resize_answered_at + RESIZE_LOOK_NS);
}

bool pinned_may_be_resized(const struct tc_mount *m, const struct pending_request *t, uint64_t ino)
{
    const struct pinned_file *f = file_find(m, ino);

    return f && (f->resizing || f->resized > t->pinned_since);
}

/* ---- readers ---- */

/* The thread may have exited by the time of the reply, as the workers of io_uring do during an outage. */
static void direct_read_arrived(struct tc_mount *m, struct pending_request *t)
{
    struct pinned_reader *r;

    t->arrived_at = env_now(m->env);
    if (t->tid <= 0 || !m->client || !(tc_may_have_mappings(m->client) || pin_graces_running(m)))
        return;
    r = reader_get(m, t->tid);
    r->process = r->process > 0 ? r->process : proc_process(t->tid);
    t->process = r->process;
}

/* This may be a fault of a thread that has already pinned other pages. */
static void paged_read_arrived(struct tc_mount *m, const struct pending_request *t)
{
    struct pinned_file *f = file_find(m, request_inode(m, t->q));

    if (f)
        f->grace.page_requests++;
}

void pinned_request_arrived(struct tc_mount *m, struct pending_request *t)
{
    if (m->pinned)
        resizer_passed(m, t);
    if (request_is_direct_read(t->q))
        direct_read_arrived(m, t);
    else if (m->pinned && t->q->opcode == FUSE_READ)
        paged_read_arrived(m, t);
    else if (m->pinned && (t->q->opcode == FUSE_OPEN || t->q->opcode == FUSE_CREATE))
        pinned_thread_checked(m, t->tid);
    if (m->pinned && reader_of(m, t->tid)->tid == t->tid)
        t->pinned_since = reader_of(m, t->tid)->since;
    pin_grace_request_arrived(m, t);
}

void pinned_thread_checked(struct tc_mount *m, int tid)
{
    struct pinned_reader *r;

    if (tid <= 0)
        return;
    r = reader_get(m, tid);
    r->since = m->pinned->serial;
    r->process = 0; /* The number may belong to another thread by now. */
}

bool pinned_needs_inspection(const struct tc_mount *m, const struct pending_request *t)
{
    const struct pinned_pages *s = m->pinned;

    if (t->tid <= 0)
        return false;
    return t->restored || (s && (s->removals > 0 || s->serial != t->pinned_since || (s->resizes > 0 && tc_may_have_mappings(m->client))));
}

bool pinned_may_be_lost(const struct tc_mount *m, const struct pending_request *t, uint64_t ino)
{
    const struct pinned_file *f = file_find(m, ino);

    return t->restored || (f && (f->removals > 0 || f->removed > t->pinned_since));
}

bool pinned_overlaps_removal(const struct tc_mount *m, const struct pending_request *t, uint64_t ino)
{
    const struct pinned_file *f = file_find(m, ino);

    return t->restored || (pinned_may_be_lost(m, t, ino) && (f->removals > 0 || pin_grace_covers(&f->grace, t->arrived_at)));
}

uint64_t pinned_any_overlap(const struct tc_mount *m, const struct pending_request *t)
{
    uint64_t found = 0;

    for (const struct pinned_file *f = m->pinned ? m->pinned->files : NULL; f; f = f->hh.next) {
        if (!pinned_overlaps_removal(m, t, f->ino))
            continue;
        if (f->removals == 0)
            return f->ino;
        found = f->ino;
    }
    return found;
}

bool pinned_is_being_removed(const struct tc_mount *m, uint64_t ino)
{
    const struct pinned_file *f = file_find(m, ino);

    return f && f->removals > 0;
}

void pinned_expect_retry(struct tc_mount *m, uint64_t ino)
{
    struct pinned_file *f = file_get(m, ino);
    uint64_t now = env_now(m->env);

    if (!f)
        return;
    if (now >= f->delay_ends)
        f->delay = DELAY_MIN_NS;
    else if (f->delay_for != f->removed)
        f->delay = MIN(2 * f->delay, DELAY_MAX_NS);
    f->delay_for = f->removed;
    f->delay_ends = now + RETRY_EXPECTED_NS;
}

void pinned_pages_free(struct tc_mount *m)
{
    struct pinned_file *f, *next;

    pin_graces_free(m);
    if (!m->pinned)
        return;
    f = m->pinned->files;
    HASH_CLEAR(hh, m->pinned->files);
    for (; f; f = next) {
        next = f->hh.next;
        free(f);
    }
    free(TAKE(m->pinned));
}

const char *pinned_violation(const struct tc_mount *m)
{
    const struct pinned_pages *s = m->pinned;
    unsigned removals = 0, resizes = 0;

    for (const struct pinned_file *f = s ? s->files : NULL; f; f = f->hh.next) {
        REQUIRE(f->m == m && f->removed <= s->serial && f->resized <= s->serial);
        removals += f->removals;
        resizes += f->resizing;
    }
    REQUIRE(!s || (removals == s->removals && resizes == s->resizes));
    return NULL;
}
