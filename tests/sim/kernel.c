/* SPDX-License-Identifier: Apache-2.0 */
/* The simulated kernel of `sim --kernel`: a small cache of read results, and invalidations that complete after a random delay. */
#include "sim/kernel.h"

#include "client/inodes/inodes.h"

#define CACHED_MAX 64
#define NOTIFY_NS (300 * NS_PER_US) /* on average */

struct cached_read {
    uint64_t ino, off;
    size_t asked;
    struct buf *data; /* NULL: unused */
};

struct notification {
    struct env_timer timer;
    struct kernel *k;
    uint64_t ino; /* 0: it drops no pages */
    void (*done)(void *arg);
    tc_size_fn *size_updated;
    void (*size_done)(void *arg, bool timed_out);
    void (*expired)(void *arg, bool succeeded);
    void *arg;
    struct notification *prev, *next;
};

struct kernel {
    struct env *env;
    struct sim_rng rng;
    struct cached_read cached[CACHED_MAX];
    uint64_t stamp; /* rises whenever pages are dropped: a read that overlaps that is not cached */
    struct notification *pending;
};

/* Drops the cached pages of @ino, or of all files if that is 0. */
static void drop_pages(struct kernel *k, uint64_t ino)
{
    k->stamp++;
    for (unsigned n = 0; n < CACHED_MAX; n++) {
        if (!ino || k->cached[n].ino == ino)
            k->cached[n].data = buf_unref(k->cached[n].data);
    }
}

static void size_update_ends(struct notification *n)
{
    uint64_t luck = sim_below(&n->k->rng, 8);
    bool timed_out = luck <= 1, lags = luck == 1 || luck == 2;

    if (lags)
        n->size_updated(n->arg, true);
    if (!timed_out)
        n->size_updated(n->arg, false);
    n->size_done(n->arg, timed_out);
}

static void notification_ends(struct env_timer *t)
{
    struct notification *n = container_of(t, struct notification, timer);

    DL_DELETE(n->k->pending, n);
    if (n->ino)
        drop_pages(n->k, n->ino);
    if (n->size_done)
        size_update_ends(n);
    else if (n->expired)
        n->expired(n->arg, sim_below(&n->k->rng, 8) > 0);
    else
        n->done(n->arg);
    free(n);
}

static struct notification *notify(struct kernel *k, void (*done)(void *arg), void *arg)
{
    struct notification *n = tc_calloc(1, sizeof(*n));

    *n = (struct notification){.timer.fn = notification_ends, .k = k, .done = done, .arg = arg};
    DL_APPEND(k->pending, n);
    env_timer_set(k->env, &n->timer, env_now(k->env) + sim_latency(&k->rng, NOTIFY_NS));
    return n;
}

static void invalidate_inode(void *arg, uint64_t ino, uint64_t off TC_UNUSED, uint64_t len, void (*done)(void *arg), void *done_arg)
{
    notify(arg, done, done_arg)->ino = len ? ino : 0;
}

static void invalidate_entry(void *arg, uint64_t parent TC_UNUSED, const char *name TC_UNUSED, void (*done)(void *arg), void *done_arg)
{
    (void)notify(arg, done, done_arg);
}

/* Some attempts behave like a kernel without this feature. */
static bool expire_entries(void *arg, uint64_t parent TC_UNUSED, uint64_t moved_from TC_UNUSED, const char *const *names TC_UNUSED,
                           unsigned n TC_UNUSED, void (*done)(void *arg, bool succeeded), void *done_arg)
{
    struct kernel *k = arg;

    if (sim_below(&k->rng, 4) == 0)
        return false;
    notify(k, NULL, done_arg)->expired = done;
    return true;
}

static void update_size(void *arg, uint64_t ino TC_UNUSED, enum tc_size_change change TC_UNUSED, tc_size_fn *updated,
                        void (*done)(void *arg, bool timed_out), void *done_arg)
{
    struct notification *n = notify(arg, NULL, done_arg);

    n->size_updated = updated;
    n->size_done = done;
}

static void kernel_boot(struct client *cl, struct env *env, struct tc_client_config *cfg)
{
    cl->kernel = tc_calloc(1, sizeof(*cl->kernel));
    cl->kernel->env = env;
    cl->kernel->rng = sim_stream(cl->c->opt.seed, 0x6b65726e + cl->index, cl->kills);
    cfg->invalidate_inode = invalidate_inode;
    cfg->invalidate_entry = invalidate_entry;
    cfg->expire_entries = expire_entries;
    cfg->update_size = update_size;
    cfg->arg = cl->kernel;
}

/* The node is dead, and so are its timers. */
static void kernel_kill(struct client *cl)
{
    struct kernel *k = TAKE(cl->kernel);
    struct notification *n, *tmp;

    if (!k)
        return;
    drop_pages(k, 0);
    DL_FOREACH_SAFE(k->pending, n, tmp)
    {
        free(n);
    }
    free(k);
}

/* A real kernel serves its pages while the client is cut off or catches up. That is a documented limit, so this one does not. */
static bool client_is_current(struct tc_client *c, const struct tc_file *f)
{
    return session_caching(&c->link) && !c->purges && !f->failed && !(f->ino->x && f->ino->x->doubt);
}

static bool kernel_read(struct actor *a, struct tc_file *f, uint64_t off, size_t len, uint64_t *ret_stamp)
{
    struct kernel *k = a->cl->kernel;

    *ret_stamp = k->stamp;
    for (unsigned n = 0; n < CACHED_MAX && client_is_current(a->cl->tc, f); n++) {
        const struct cached_read *r = &k->cached[n];

        if (r->data && r->ino == f->ino->ino && r->off == off && r->asked == len) {
            memcpy(a->data, r->data->data, r->data->len);
            a->len = r->data->len;
            return true;
        }
    }
    return false;
}

static void kernel_fill(struct actor *a, struct tc_file *f, uint64_t off, size_t len, uint64_t stamp)
{
    struct kernel *k = a->cl->kernel;
    struct cached_read *r = &k->cached[sim_below(&k->rng, CACHED_MAX)];

    if (stamp != k->stamp || a->cl->changes || !outside_caches(f))
        return;
    buf_unref(r->data);
    *r = (struct cached_read){.ino = f->ino->ino, .off = off, .asked = len, .data = buf_copy(a->data, (uint32_t)a->len)};
}

static void kernel_changes(struct client *cl, bool begins)
{
    cl->changes += begins ? 1 : -1;
    if (cl->kernel)
        drop_pages(cl->kernel, 0);
}

const struct kernel_ops sim_kernel = {kernel_boot, kernel_kill, kernel_read, kernel_fill, kernel_changes};
