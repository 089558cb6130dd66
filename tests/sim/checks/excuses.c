/* SPDX-License-Identifier: Apache-2.0 */
/* The outages of clients, and a ledger of what they did to each inode, which says whether a call may report a loss. See excuses.h. */
#include "sim/checks/excuses.h"

#include <string.h>
#include <uthash.h>

struct ledger {
    uint64_t ino;
    uint64_t created_in; /* the directory, or 0 */
    /* Each mask has a bit for each client. */
    uint32_t altered;   /* It has created the inode, or changed its attributes. */
    uint32_t written;   /* It has changed the data. */
    uint32_t locked;    /* It has asked for a lock. */
    uint64_t reported[CLIENTS_MAX]; /* when the client first reported a loss here since its last outage, or an older time */
    uint64_t directory_reported[CLIENTS_MAX]; /* the same for a loss in its directory */
    struct inode_losses {
        uint64_t last;  /* when the client last lost its data, or an operation on it or in it */
        uint64_t below; /* the same for an attribute change below it */
        uint64_t contested; /* when it and another client last changed the data, one of them during an outage of the other */
        struct checkpoint changed, synced;
    } losses[CLIENTS_MAX];
    UT_hash_handle hh;
};

static struct ledger *ledger_of(struct cluster *c, uint64_t ino)
{
    struct ledger *l;

    HASH_FIND(hh, c->ledger, &ino, sizeof ino, l);
    if (!l) {
        l = tc_calloc(1, sizeof(*l));
        l->ino = ino;
        HASH_ADD(hh, c->ledger, ino, sizeof ino, l);
    }
    return l;
}

void excuses_free(struct cluster *c)
{
    struct ledger *l = c->ledger;

    HASH_CLEAR(hh, c->ledger);
    while (l) {
        struct ledger *next = l->hh.next;

        free(l);
        l = next;
    }
}

/* Guests (guests.h) have numbers beyond those of the cluster's clients, and judge their calls themselves. */
static bool is_judged(const struct actor *a)
{
    return a->c->after_step && a->cl->index < a->c->opt.n_client;
}

/* The call of @a changes a file's data. If its client is killed, it may take effect during any later outage. */
static void contest(const struct actor *a, bool killed)
{
    struct ledger *l = ledger_of(a->c, a->subject.inos[0]);

    l->written |= 1U << a->cl->index;
    for (const struct client *cl = a->c->clients; cl < a->c->clients + a->c->opt.n_client; cl++) {
        const uint64_t until = sim_now(a->c->s) + (killed ? UNANSWERED_NS : 0);

        if (cl == a->cl || !(cl->outage.causes || killed))
            continue;
        l->losses[cl->index].contested = MAX(l->losses[cl->index].contested, until);
        l->losses[a->cl->index].contested = MAX(l->losses[a->cl->index].contested, until);
    }
}

void outage_begin(struct client *cl, enum outage_cause cause, uint64_t ns)
{
    struct cluster *c = cl->c;

    if (!(cl->outage.causes & cause))
        cluster_log(c, "client %u life %u: outage with cause %u", cl->index, cl->life, cause);
    cl->outage.causes |= cause;
    cl->outage.at_least_until = MAX(cl->outage.at_least_until, sim_now(c->s) + ns);
    cl->outage.ended = UINT64_MAX;
    c->lives[cl->life].outage |= cause;
    c->lives[cl->life].struck = MIN(c->lives[cl->life].struck, sim_now(c->s));
    for (unsigned i = 0; i < c->n_actors; i++) {
        if (is_judged(c->actors[i]) && c->actors[i]->calling && c->actors[i]->subject.kind == CALL_WRITES)
            contest(c->actors[i], false);
    }
}

void outage_end(struct client *cl)
{
    struct outage *o = &cl->outage;

    o->ended = cl->c->lives[cl->life].ended = sim_now(cl->c->s);
    if (o->causes != OUTAGE_REVOKED)
        o->severe_ended = o->ended;
    o->causes = 0;
    o->synced = UINT64_MAX;
    o->failed_syncfs = 0;
    cluster_log(cl->c, "client %u life %u: the outage is over", cl->index, cl->life);
    client_new_life(cl);
}

static bool is_struck(const struct life *l, uint64_t from, uint64_t to)
{
    return (l->lost || l->outage) && l->struck <= to && l->ended >= from;
}

struct exposure exposure_of(const struct cluster *c, uint32_t life, uint64_t from, uint64_t to)
{
    const struct life *first = &c->lives[life];
    struct exposure x = {.began = UINT64_MAX};

    for (const struct life *l = first; l < c->lives + c->n_lives; l++) {
        if (l->client != first->client || l->process != first->process || !is_struck(l, from, to))
            continue;
        x.causes |= l->outage;
        x.died = l->lost;
        x.began = MIN(x.began, l->struck);
        x.ended = l->ended;
    }
    return x;
}

struct attempt attempt_begin(const struct actor *a)
{
    return (struct attempt){.cl = a->cl, .life = a->cl->life, .last_life = a->cl->life, .begun = sim_now(a->c->s)};
}

void attempt_acknowledged(const struct actor *a, struct attempt *t)
{
    t->last_life = a->cl->life;
    t->acknowledged = sim_now(a->c->s);
    t->ino = a->subject.inos[0];
    t->name = a->subject.name;
}

struct exposure attempt_exposure(const struct attempt *t)
{
    return exposure_of(t->cl->c, t->life, t->begun, t->cl->c->lives[t->last_life].ended);
}

bool attempt_may_be_lost(const struct attempt *t)
{
    return t->cl->c->opt.behind && (attempt_exposure(t).died || operation_was_lost(t->cl, t->ino, t->name, t->begun, t->acknowledged));
}

bool attempt_await_outcome(struct actor *a, const struct attempt *t, uint64_t dir)
{
    while (actor_ready(a) && life_same_process(a->c, t->life, a->cl->life)) {
        const int r = a_fsync_dir(a, dir);

        if (r == 0)
            return life_same_process(a->c, t->life, a->cl->life);
        if (!outcome_unknown(a, r, "fsync"))
            cluster_fail(a->c, "fsync of directory %llu on client %u: %s", (unsigned long long)dir, a->cl->index, tc_error_name(r));
        actor_sleep(a, 10 * NS_PER_MS);
    }
    return false;
}

/* ---- real losses ---- */

static void loses(struct client *cl, uint64_t ino)
{
    cl->losses.first = cl->losses.first ? cl->losses.first : sim_now(cl->c->s);
    if (ino)
        ledger_of(cl->c, ino)->losses[cl->index].last = sim_now(cl->c->s);
}

void excuses_operation_lost(struct client *cl, const struct recorded_change *op)
{
    cl->losses.operation = sim_now(cl->c->s);
    for (size_t k = 0; k < ARRAY_SIZE(op->dirs); k++) {
        loses(cl, op->dirs[k]);
        loses(cl, op->inos[k]);
    }
    for (uint64_t dir = op->names[0] ? 0 : op->dirs[0]; dir; dir = ledger_of(cl->c, dir)->created_in) /* PROTOCOL 11.14 */
        ledger_of(cl->c, dir)->losses[cl->index].below = cl->losses.operation;
}

void excuses_data_unsent(struct client *cl, uint64_t ino)
{
    const struct ledger *l = ledger_of(cl->c, ino);
    const struct inode_losses *x = &l->losses[cl->index];
    const bool locked = l->locked & 1U << cl->index;
    const unsigned causes = cl->outage.causes;

    if (x->contested > x->synced.begun || (causes & OUTAGE_DISCARDS) || (locked && (causes & OUTAGE_EXPIRED))) /* PROTOCOL 3.8, 9.3 */
        loses(cl, ino);
}

bool inode_may_have_lost(const struct client *cl, uint64_t ino, uint64_t since)
{
    return ledger_of(cl->c, ino)->losses[cl->index].last >= since;
}

/* Whether the client's process had a loss at the time @lost, and no call like @s had got past it when that of @a began. */
static bool is_unreported(const struct actor *a, uint64_t lost, const struct checkpoint *s)
{
    const uint64_t first = a->cl->losses.first;

    return first && lost >= first && (s->begun <= lost || a->subject.since <= s->ended);
}

static bool has_loss(const struct actor *a, const struct ledger *l)
{
    const struct inode_losses *x = &l->losses[a->cl->index];

    return is_unreported(a, x->last, &x->changed) && is_unreported(a, x->last, &x->synced);
}

static bool has_loss_below(const struct actor *a)
{
    const struct inode_losses *x = &ledger_of(a->c, a->subject.inos[0])->losses[a->cl->index];

    return a->subject.kind == CALL_SYNCS_DIR && is_unreported(a, x->below, &x->synced);
}

static bool has_any_loss(const struct actor *a)
{
    const struct ledger *l = a->c->ledger;

    while (l && !has_loss(a, l))
        l = l->hh.next;
    return l;
}

/* Like has_loss(), for the directory of the call's file. If the client no longer knows that, any lost operation counts. */
static bool directory_has_loss(const struct actor *a)
{
    return a->subject.directory ? has_loss(a, ledger_of(a->c, a->subject.directory)) : a->cl->losses.operation != 0;
}

/* A request that could delete something fails if it was sent behind an operation that is then lost (PROTOCOL 11.4). */
static bool follows_loss(const struct actor *a)
{
    const struct call_subject *s = &a->subject;

    return (s->kind == CALL_DELETES || s->names[1] || (s->kind == CALL_WRITES && s->checks_directory)) &&
           a->since <= a->cl->losses.operation;
}

static void record_checkpoint(const struct actor *a)
{
    const struct call_subject *s = &a->subject;
    const struct checkpoint call = {a->since, sim_now(a->c->s)};
    const bool syncs = s->kind == CALL_SYNCS || s->kind == CALL_SYNCS_DIR;

    if (syncs)
        a->cl->losses.synced = call;
    for (size_t k = 0; k < ARRAY_SIZE(s->inos) && s->inos[k] && (syncs || s->name); k++) {
        struct inode_losses *x = &ledger_of(a->c, s->inos[k])->losses[a->cl->index];

        *(syncs ? &x->synced : &x->changed) = (struct checkpoint){s->since, call.ended};
    }
}

/* ---- calls ---- */

static void record_change(struct actor *a)
{
    struct call_subject *s = &a->subject;
    struct recorded_change *x;

    s->recorded = true;
    s->change = change_begin(a->cl);
    x = &a->c->changes[s->change];
    for (size_t k = 0; k < ARRAY_SIZE(s->names) && s->names[k]; k++) {
        x->dirs[k] = s->inos[k];
        x->names[k] = name_key(s->inos[k], s->names[k], strlen(s->names[k]));
    }
    s->name = x->names[0];
    x->inos[0] = s->name ? s->linked : s->inos[0];
    x->takes_name = s->kind == CALL_DELETES || s->names[1];
    x->writes = s->kind == CALL_WRITES;
}

void excuses_call_begins(struct actor *a)
{
    if (!is_judged(a))
        return;
    if (a->c->opt.behind && (a->subject.names[0] || a->subject.kind == CALL_WRITES || a->subject.kind == CALL_ALTERS))
        record_change(a);
    if (a->subject.locks)
        ledger_of(a->c, a->subject.inos[0])->locked |= 1U << a->cl->index;
    if (a->subject.kind == CALL_WRITES)
        contest(a, false);
    if (a->subject.kind == CALL_ALTERS)
        ledger_of(a->c, a->subject.inos[0])->altered |= 1U << a->cl->index;
}

static bool reports_loss(int status)
{
    return status == -TC_E_IO || status == -TC_E_FENCED || status == -TC_E_LEASE_LOST || status == -TC_E_SESSION_EXPIRED ||
           status == -TC_E_SESSION_UNKNOWN || status == -TC_E_NOSPC;
}

static void change_ended(const struct actor *a, int status)
{
    struct recorded_change *x = &a->c->changes[a->subject.change];

    x->ended = sim_now(a->c->s) + (status == ACTOR_KILLED ? UNANSWERED_NS : 0);
    x->state = status == 0 || status == ACTOR_KILLED || reports_loss(status) ? CHANGE_APPLIED : CHANGE_FAILED;
}

/* Whether an outage that @ended then may still be reported on this inode: once, and to whatever had begun by then (PROTOCOL 4.5). */
static bool may_report(const struct actor *a, const struct ledger *l, uint64_t ended)
{
    const uint64_t reported = l->reported[a->cl->index];

    return ended && (reported < ended || a->subject.since <= reported);
}

static bool inode_may_report(const struct actor *a, const struct ledger *l)
{
    const struct outage *o = &a->cl->outage;
    const enum call_effect kind = a->subject.kind;
    const uint32_t me = 1U << a->cl->index;
    const bool names = a->subject.names[0] || kind == CALL_ALTERS || kind == CALL_SYNCS_DIR;

    if (!has_loss(a, l) && !follows_loss(a) && !(kind == CALL_ALTERS && directory_has_loss(a)))
        return false;
    if ((l->written & me) && may_report(a, l, o->severe_ended))
        return true;
    if ((l->written & me) && l->losses[a->cl->index].contested && may_report(a, l, o->ended)) /* PROTOCOL 3.8 */
        return true;
    return a->c->opt.behind && (names || (l->altered & me)) && may_report(a, l, o->ended); /* PROTOCOL 11.9 */
}

static unsigned files_at_risk(const struct actor *a)
{
    unsigned n = 0;

    for (const struct ledger *l = a->c->ledger; l; l = l->hh.next)
        n += inode_may_report(a, l);
    return n;
}

/* It reports for any file, and so do all calls of syncfs that are waiting with it. */
static bool syncfs_may_report(const struct actor *a)
{
    const struct outage *o = &a->cl->outage;

    return a->since <= MAX(o->ended, o->syncfs_failed) ? has_any_loss(a) : o->failed_syncfs < files_at_risk(a);
}

/* PROTOCOL 11.9 */
static bool reports_for_directory(const struct actor *a, int status)
{
    const struct outage *o = &a->cl->outage;

    if (status != -TC_E_IO || !a->subject.checks_directory || !a->c->opt.behind || !o->ended)
        return false;
    if (!directory_has_loss(a) && !follows_loss(a))
        return false;
    return o->causes || ledger_of(a->c, a->subject.inos[0])->directory_reported[a->cl->index] < o->ended;
}

static bool is_excused(const struct actor *a)
{
    const struct outage *o = &a->cl->outage;
    const struct losses *losses = &a->cl->losses;
    const struct call_subject *s = &a->subject;
    const bool syncs = s->kind == CALL_SYNCS || s->kind == CALL_SYNCS_DIR;

    if (!o->ended)
        return false;
    if ((o->causes & ~(unsigned)OUTAGE_REVOKED) || s->since <= o->severe_ended) /* Its requests and locks have ended with the session. */
        return true;
    if (s->kind == CALL_DELETES && !s->inos[0])
        return follows_loss(a);
    if (syncs && !s->inos[0] && syncfs_may_report(a))
        return true;
    if (syncs && is_unreported(a, losses->operation, &losses->synced) && (o->causes || a->since <= o->synced)) /* PROTOCOL 11.14 */
        return true;
    return has_loss_below(a) || (s->inos[0] && inode_may_report(a, ledger_of(a->c, s->inos[0]))) ||
           (s->inos[1] && inode_may_report(a, ledger_of(a->c, s->inos[1])));
}

/* Whether an earlier fsync of the same client is still running, and may have taken the report of a lost operation (PROTOCOL 11.14). */
static bool follows_failing_sync(const struct actor *a)
{
    if (!is_unreported(a, a->cl->losses.operation, &a->cl->losses.synced))
        return false;
    for (unsigned i = 0; i < a->c->n_actors; i++) {
        const struct actor *other = a->c->actors[i];

        if (other != a && other->cl == a->cl && !other->done && other->calling && other->since <= a->since &&
            (other->subject.kind == CALL_SYNCS || other->subject.kind == CALL_SYNCS_DIR))
            return true;
    }
    return false;
}

void excuses_call_ended(struct actor *a, int status)
{
    struct outage *o = &a->cl->outage;
    const struct call_subject *s = &a->subject;
    const bool syncs = s->kind == CALL_SYNCS || s->kind == CALL_SYNCS_DIR;
    const uint64_t now = sim_now(a->c->s);

    if (status == 0 && s->kind == CALL_CREATES)
        ledger_of(a->c, a->ino)->created_in = s->inos[0];
    if (!is_judged(a))
        return;
    if (s->recorded)
        change_ended(a, status);
    if (status == 0) {
        a->cl->sync_errors += syncs && follows_failing_sync(a);
        record_checkpoint(a);
    }
    if (s->kind == CALL_WRITES)
        contest(a, status == ACTOR_KILLED);
    if (status == ACTOR_KILLED)
        return;
    /* If this truncation has taken effect, its client cannot tell that from another client's write (PROTOCOL 3.8). */
    if (s->kind == CALL_WRITES && s->checks_directory && (status == -TC_E_FENCED || status == -TC_E_SESSION_EXPIRED) &&
        (o->causes & OUTAGE_EXPIRED))
        loses(a->cl, s->inos[0]);
    if (status == 0 && s->kind == CALL_CREATES)
        ledger_of(a->c, a->ino)->altered |= 1U << a->cl->index;
    a->excused = reports_for_directory(a, status);
    if (a->excused) {
        ledger_of(a->c, s->inos[0])->directory_reported[a->cl->index] = now;
        return;
    }
    a->excused = status < 0 && is_excused(a);
    a->cl->sync_errors += syncs && status < 0;
    if (s->kind == CALL_SYNCS_DIR && status == -TC_E_IO && a->since > o->ended) /* It has reported all that there was. */
        record_checkpoint(a);
    if (syncs && a->since > o->ended) {
        o->synced = MIN(o->synced, now);
        if (!s->inos[0] && status < 0) {
            o->failed_syncfs += a->since > o->syncfs_failed;
            o->syncfs_failed = now;
        }
    }
    /* The error of a descriptor that has failed for good leaves the report to later ones pending (PROTOCOL 3.8). */
    if ((s->kind == CALL_READS || s->kind == CALL_WRITES) && s->since <= o->ended)
        return;
    if (s->names[0] && a->since <= o->ended) /* So does a request that has failed with its session, or behind a lost operation. */
        return;
    for (size_t k = 0; k < ARRAY_SIZE(s->inos) && reports_loss(status) && !o->causes; k++) {
        uint64_t *reported = &ledger_of(a->c, s->inos[k])->reported[a->cl->index];

        /* A change, an fsync of its directory and the next fsync of anything each report a lost metadata operation. */
        if (*reported < o->ended && !(a->c->opt.behind && syncs && a->since <= o->synced))
            *reported = now;
    }
}

bool outcome_unknown(struct actor *a, int status, const char *what)
{
    if (status == ACTOR_KILLED)
        return true;
    if (!reports_loss(status) || (status == -TC_E_NOSPC && !a->c->disks_were_full))
        return false;
    if (!a->excused)
        cluster_fail(a->c, "%s on client %u: %s in %s of inode %llu, which no outage explains", what, a->cl->index, tc_error_name(status),
                     a->doing, (unsigned long long)a->subject.inos[0]);
    return true;
}
