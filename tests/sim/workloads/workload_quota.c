/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The simulator's workload for a quota that is reached (PROTOCOL 15.2 to 15.5). The actors create, extend, truncate and delete sparse files
 * in one directory. The limit on bytes is large enough for a credit while the directory is nearly empty.
 *
 * The synced sizes never exceed the limit, except by data that a client held during an outage (15.8). EDQUOT is returned only by the call
 * that extends a file, and only if the files could have exceeded the limit. A file is abandoned after a call with an unknown outcome.
 * Only one actor at a time uses a file, so nobody contradicts a change, and a surviving client must still have it after a failed fsync.
 */
#include "sim/workloads/workload_quota.h"

#include <inttypes.h>
#include <stdio.h>
#include <sys/stat.h>

#include "meta/quota/quota.h"
#include "sim/workload.h"

enum { FILES = 6 };

#define LIMIT (UINT64_C(96) << 20)
#define GIVES_UP_NS (40 * NS_PER_S) /* PROTOCOL 15.3 */

struct quota_file {
    uint64_t ino; /* 0: it does not exist */
    uint64_t size;
    char name[16];
    bool busy;
    struct attempt named; /* the create or the deletion in this turn, if `cl` is set */
    struct attempt sized; /* the same for a change of the size */
    uint64_t sized_at;    /* when that was acknowledged */
};

struct quota_work {
    uint64_t dir;
    struct quota_file files[FILES];
    unsigned names;
    uint64_t least;          /* The files certainly have so many bytes that were admitted under the limit. */
    uint64_t added, removed; /* At most so many bytes were ever added, and at least so many removed. */
};

static bool has_quota(struct cluster *c, uint64_t dir)
{
    const struct member *m = cluster_leader(c);
    struct fsm_quota quota;

    return m && fsm_quota_of(meta_server_fsm(m->server), dir, &quota) && quota.dir == dir;
}

static void setup_main(struct actor *a)
{
    struct quota_work *q = a->arg;
    int r = a_make(a, INO_ROOT, "quota", S_IFDIR | 0755, true);

    q->dir = a->ino;
    r = r ? r : a_sync(a);
    if (r != 0)
        cluster_fail(a->c, "set-up of the quota: %s", tc_error_name(r));
    while (!a->c->failed && !has_quota(a->c, q->dir)) { /* The first quota takes one caching window (PROTOCOL 15.7). */
        cluster_say_quota(a->c, &(struct quota_req){.dir = q->dir, .mask = QUOTA_BYTES, .bytes = LIMIT});
        actor_sleep(a, 200 * NS_PER_MS);
    }
}

static int extend(struct actor *a, struct quota_work *q, struct quota_file *f, const struct handle *h)
{
    const uint64_t more = 1 + sim_below(&a->rng, sim_below(&a->rng, 3) ? LIMIT / 2 : BLOCK_SIZE), removed = q->removed;
    const uint64_t begun = sim_now(a->c->s);
    int r;

    q->added += more;
    r = sim_below(&a->rng, 4) ? a_write(a, h->f, "x", 1, f->size + more - 1, false) : a_truncate(a, f->ino, f->size + more);
    if (r != -TC_E_DQUOT) {
        f->size += more;
        return r;
    }
    if (q->added - removed <= LIMIT && sim_now(a->c->s) - begun < GIVES_UP_NS)
        cluster_fail(a->c, "quota: %s on client %u is refused, with at most %" PRIu64 " bytes in use", a->doing, a->cl->index,
                     q->added - removed);
    q->removed += more;
    return 0;
}

static int resize(struct actor *a, struct quota_work *q, struct quota_file *f)
{
    const uint64_t old_size = f->size;
    struct attempt attempt;
    struct handle h;
    int r = handle_open(a, &h, f->ino, TC_OPEN_WRITE);

    if (r != 0)
        return r;
    if (a->size != f->size)
        cluster_fail(a->c, "quota: client %u sees %s with %" PRIu64 " bytes instead of %" PRIu64, a->cl->index, f->name, a->size, f->size);
    ask_for_cut(a, 32);
    attempt = attempt_begin(a);
    if (h.kills != a->cl->kills) {
        r = ACTOR_KILLED;
    } else if (sim_below(&a->rng, 4)) {
        r = extend(a, q, f, &h);
    } else {
        f->size /= 2;
        q->least -= MIN(q->least, old_size - f->size);
        r = a_truncate(a, f->ino, f->size);
    }
    if (r == 0) {
        f->sized = attempt;
        f->sized_at = sim_now(a->c->s);
        attempt_acknowledged(a, &f->sized);
        r = h.kills == a->cl->kills ? a_fsync(a, h.f) : ACTOR_KILLED;
    }
    handle_close(a, &h);
    if (r == 0 && f->size < old_size)
        q->removed += old_size - f->size;
    return r;
}

/* The outages of the client while the new size was acknowledged but not synced. */
static struct exposure size_exposure(const struct actor *a, const struct quota_file *f)
{
    return exposure_of(a->c, f->sized.life, f->sized_at, sim_now(a->c->s));
}

static void name_changed(const struct actor *a, struct quota_file *f, struct attempt attempt)
{
    f->named = attempt;
    attempt_acknowledged(a, &f->named);
}

/* A call has failed. The changes that were acknowledged before it in this turn must be there, unless the protocol allows their loss. */
static void check_survival(struct actor *a, const struct quota_work *q, const struct quota_file *f)
{
    const struct attempt *first = f->named.cl ? &f->named : &f->sized;
    struct exposure x;
    int r;

    if (!first->cl || !attempt_await_outcome(a, first, q->dir))
        return;
    r = a_lookup(a, q->dir, f->name);
    if (r != 0 && r != -TC_E_NOENT && outcome_unknown(a, r, "quota"))
        return;
    if (r != (f->ino ? 0 : -TC_E_NOENT) && !(f->named.cl && attempt_may_be_lost(&f->named)))
        cluster_fail(a->c, "quota: client %u has lost the %s of %s, which nobody has contradicted: %s", a->cl->index,
                     f->ino ? "creation" : "deletion", f->name, tc_error_name(r));
    if (r != 0 || !f->sized.cl)
        return;
    x = size_exposure(a, f);
    if (a->size != f->size && !x.died && !(x.causes & OUTAGE_DISCARDS))
        cluster_fail(a->c, "quota: client %u has lost the size %" PRIu64 " of %s, which nobody has contradicted", a->cl->index, f->size,
                     f->name);
}

static int file_turn(struct actor *a, struct quota_work *q, struct quota_file *f)
{
    const uint64_t old_size = f->size;
    const uint64_t sync_errors = a->cl->sync_errors;
    const struct attempt attempt = attempt_begin(a);
    int r = 0;

    f->named = f->sized = (struct attempt){0};
    if (f->ino && sim_below(&a->rng, 4) == 0) {
        q->least -= MIN(q->least, f->size);
        r = a_unlink(a, q->dir, f->name, false);
        if (r == 0) {
            name_changed(a, f, attempt);
            r = a_fsync_dir(a, q->dir);
        }
        q->removed += r == 0 && (a->cl->sync_errors == sync_errors || !attempt_may_be_lost(&f->named)) ? f->size : 0;
        f->ino = f->size = 0;
        return r;
    }
    if (!f->ino) {
        (void)snprintf(f->name, sizeof f->name, "q%u", q->names++);
        r = a_make(a, q->dir, f->name, S_IFREG | 0644, true);
        f->ino = a->ino;
        if (r == 0)
            name_changed(a, f, attempt);
    }
    r = r ? r : resize(a, q, f);
    if (r == 0 && f->size > old_size && !(size_exposure(a, f).causes & (OUTAGE_REVOKED | OUTAGE_EXPIRED)))
        q->least += f->size - old_size;
    if (q->least > LIMIT)
        cluster_fail(a->c, "quota: the files have %" PRIu64 " bytes after client %u has extended %s", q->least, a->cl->index, f->name);
    return r;
}

static void turn(struct actor *a, struct quota_work *q)
{
    struct quota_file *f = &q->files[sim_below(&a->rng, FILES)];

    if (!f->busy) {
        int r;

        f->busy = true;
        ask_for_cut(a, 32);
        r = file_turn(a, q, f);
        if (r != 0 && !outcome_unknown(a, r, "quota"))
            cluster_fail(a->c, "quota: %s of %s on client %u: %s", a->doing, f->name, a->cl->index, tc_error_name(r));
        if (r != 0) {
            check_survival(a, q, f);
            f->ino = f->size = 0;
        }
        f->busy = false;
    }
    actor_sleep(a, sim_below(&a->rng, 300 * NS_PER_MS));
}

static void work_main(struct actor *a)
{
    while (!a->c->failed && !a->c->stopping && actor_ready(a))
        turn(a, a->arg);
}

struct quota_work *quota_work_setup(struct cluster *c)
{
    struct quota_work *q = tc_calloc(1, sizeof(*q));
    const struct actor *a = actor_new(&c->clients[0], setup_main, q);

    for (const uint64_t end = sim_now(c->s) + (60 * NS_PER_S); !a->done && !c->failed && sim_now(c->s) < end;)
        cluster_run_until(c, sim_now(c->s) + (100 * NS_PER_MS));
    if (!a->done)
        cluster_fail(c, "the quota cannot be set");
    return q;
}

void quota_work_start(struct cluster *c, struct quota_work *q)
{
    for (struct client *cl = c->clients; cl < c->clients + c->opt.n_client; cl++)
        actor_new(cl, work_main, q);
}
