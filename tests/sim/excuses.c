/* SPDX-License-Identifier: Apache-2.0 */
/* The outages of clients, and a ledger of what they did to each inode, which says whether a call may report a loss. See excuses.h. */
#include "sim/excuses.h"

#include <uthash.h>

struct ledger {
    uint64_t ino;
    /* Each mask has a bit for each client. */
    uint32_t altered;   /* It has created the inode, or changed its attributes. */
    uint32_t written;   /* It has changed the data. */
    uint32_t contested; /* It and another client have changed the data, one of them during an outage of the other. */
    uint64_t reported[CLIENTS_MAX]; /* when the client first reported a loss here since its last outage, or an older time */
    uint64_t directory_reported[CLIENTS_MAX]; /* the same for a loss in its directory */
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
        if (cl != a->cl && (cl->outage.causes || killed))
            l->contested |= 1U << cl->index | 1U << a->cl->index;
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

bool outage_of_another(const struct client *cl, uint64_t from, uint64_t to)
{
    for (const struct life *l = cl->c->lives; l < cl->c->lives + cl->c->n_lives; l++) {
        if (l->client != cl->index && is_struck(l, from, to))
            return true;
    }
    return false;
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
    return (struct attempt){.cl = a->cl, .life = a->cl->life, .last_life = a->cl->life, .begun = sim_now(a->c->s),
                            .names_synced = a->cl->names_synced};
}

static bool adds_name(const struct call_subject *s)
{
    return s->kind == CALL_CREATES || s->kind == CALL_NAMES;
}

void attempt_acknowledged(const struct actor *a, struct attempt *t)
{
    bool unsynced = a->cl->name_added >= t->names_synced;

    for (unsigned i = 0; i < a->c->n_actors; i++) {
        const struct actor *other = a->c->actors[i];

        unsynced = unsynced || (other->cl == a->cl && !other->done && other->calling && adds_name(&other->subject));
    }
    t->last_life = a->cl->life;
    t->follows_name = a->subject.kind == CALL_DELETES && unsynced;
}

struct exposure attempt_exposure(const struct attempt *t)
{
    return exposure_of(t->cl->c, t->life, t->begun, t->cl->c->lives[t->last_life].ended);
}

bool attempt_may_be_lost(const struct attempt *t, bool contradicted)
{
    const struct exposure x = attempt_exposure(t);

    if (!t->cl->c->opt.behind)
        return false;
    if (x.died || (x.causes & (OUTAGE_NO_RESEND | OUTAGE_EVICTED)))
        return true;
    return (x.causes & OUTAGE_REVOKED) && (contradicted || t->follows_name);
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

void excuses_call_begins(struct actor *a)
{
    if (!is_judged(a))
        return;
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
    const bool names = adds_name(&a->subject) || kind == CALL_DELETES || kind == CALL_ALTERS || kind == CALL_SYNCS_DIR;

    if ((l->written & me) && may_report(a, l, o->severe_ended))
        return true;
    if ((l->written & l->contested & me) && may_report(a, l, o->ended)) /* PROTOCOL 3.8 */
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

/* PROTOCOL 11.9 */
static bool reports_for_directory(const struct actor *a, int status)
{
    const struct outage *o = &a->cl->outage;

    if (status != -TC_E_IO || !a->subject.checks_directory || !a->c->opt.behind || !o->ended)
        return false;
    return o->causes || ledger_of(a->c, a->subject.inos[0])->directory_reported[a->cl->index] < o->ended;
}

static bool is_excused(const struct actor *a)
{
    const struct outage *o = &a->cl->outage;
    const struct call_subject *s = &a->subject;
    const bool syncs = s->kind == CALL_SYNCS || s->kind == CALL_SYNCS_DIR;

    if (!o->ended)
        return false;
    if ((o->causes & ~(unsigned)OUTAGE_REVOKED) || s->since <= o->severe_ended) /* Its requests and locks have ended with the session. */
        return true;
    if (syncs && !s->inos[0] && (a->since <= o->ended || o->failed_syncfs < files_at_risk(a))) /* syncfs reports for any file. */
        return true;
    if (syncs && a->c->opt.behind && (o->causes || a->since <= o->synced)) /* PROTOCOL 11.14 */
        return true;
    return (s->inos[0] && inode_may_report(a, ledger_of(a->c, s->inos[0]))) ||
           (s->inos[1] && inode_may_report(a, ledger_of(a->c, s->inos[1])));
}

void excuses_call_ended(struct actor *a, int status)
{
    struct outage *o = &a->cl->outage;
    const struct call_subject *s = &a->subject;
    const bool syncs = s->kind == CALL_SYNCS || s->kind == CALL_SYNCS_DIR;
    const uint64_t now = sim_now(a->c->s);

    if (!is_judged(a))
        return;
    if (adds_name(s))
        a->cl->name_added = now;
    if (syncs && status == 0)
        a->cl->names_synced = MAX(a->cl->names_synced, a->since);
    if (status == ACTOR_KILLED) {
        if (s->kind == CALL_WRITES)
            contest(a, true);
        return;
    }
    if (status == 0 && s->kind == CALL_CREATES)
        ledger_of(a->c, a->ino)->altered |= 1U << a->cl->index;
    a->excused = reports_for_directory(a, status);
    if (a->excused) {
        ledger_of(a->c, s->inos[0])->directory_reported[a->cl->index] = now;
        return;
    }
    a->excused = status < 0 && is_excused(a);
    a->cl->sync_errors += syncs && status < 0;
    if (syncs && a->since > o->ended) {
        o->synced = MIN(o->synced, now);
        o->failed_syncfs += !s->inos[0] && status < 0;
    }
    /* The error of a descriptor that has failed for good leaves the report to later ones pending (PROTOCOL 3.8). */
    if ((s->kind == CALL_READS || s->kind == CALL_WRITES) && s->since <= o->ended)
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
