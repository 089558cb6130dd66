/* SPDX-License-Identifier: Apache-2.0 */
/* Watches the clients' sessions after every event, and checks their leases and their access to all files after the faults. */
#include "sim/checks/check_sessions.h"

#include <inttypes.h>
#include <sys/stat.h>

#include "client/inodes/inodes.h"
#include "client/writeback/writeback.h"
#include "meta/fsm/fsm.h"
#include "sim/checks/check_losses.h"
#include "sim/checks/excuses.h"

#define LATE_NS (15 * NS_PER_S)   /* A message from the time of the faults may be delayed for 12 s. */
#define SETTLE_NS (20 * NS_PER_S) /* for an outage to end, and for a lease to be known */
#define ACCESS_NS (15 * NS_PER_S) /* for one file: an election, the revocation from a dead client and a size recovery */

static struct {
    uint64_t faults_end;
    uint64_t applied; /* the highest log index that has been examined */
    uint32_t level;   /* the feature level there */
    struct watched {
        uint64_t deaths, session;
        uint32_t incarnation, told; /* in the state machine, and as the client knows it */
        bool ended;
    } clients[CLIENTS_MAX];
} watch;

/* ---- outages ---- */

/* Returns the server that has applied the most entries, or NULL if none has got as far as an earlier one. */
static struct meta_server *foremost(struct cluster *c)
{
    struct meta_server *best = NULL;

    for (const struct member *m = c->members; m < c->members + c->n_members; m++) {
        if (m->server && meta_server_fsm(m->server) && meta_server_applied(m->server) >= (best ? meta_server_applied(best) : watch.applied))
            best = m->server;
    }
    return best;
}

static bool is_suspended(const struct client *cl)
{
    return !cl->tc || !cl->ready || !session_valid(&cl->tc->link);
}

static void servers_take(struct client *cl, enum outage_cause cause)
{
    outage_begin(cl, cause, 0);
    if (cause == OUTAGE_REVOKED && watch.level < LEVEL_POSIX)
        outage_begin(cl, OUTAGE_OLD_LEVEL, 0);
    if (watch.level < LEVEL_SLEEP)
        outage_begin(cl, OUTAGE_NO_RETAIN, 0);
    if (!cl->doomed && sim_now(cl->c->s) > watch.faults_end + LATE_NS)
        cluster_fail(cl->c, "client %u loses a lease or its session long after the faults", cl->index);
}

static void examine_session(struct client *cl, struct watched *w, struct fsm *f)
{
    struct fsm_session s;

    if (!w->session || w->ended || !fsm_session(f, w->session, &s))
        return;
    w->incarnation = s.incarnation;
    w->ended = s.state != FSM_SESSION_LIVE;
    if (w->ended)
        servers_take(cl, OUTAGE_EXPIRED);
    if (w->ended && !cl->doomed && !is_suspended(cl))
        cluster_fail(cl->c, "the session of client %u ends while it is valid", cl->index);
}

/* The client has given up a session that is still live, which is right only if that belongs to another key (PROTOCOL 12.4). */
static void session_refused(struct client *cl, struct watched *w)
{
    w->ended = true;
    outage_begin(cl, OUTAGE_EXPIRED, 0);
    if (!cl->c->opt.keys)
        cluster_fail(cl->c, "client %u gives up a session that has not ended", cl->index);
}

static bool has_recovered(const struct client *cl, const struct watched *w)
{
    struct tc_client *tc = cl->tc;

    if (is_suspended(cl) || cl->doomed || w->ended || sim_now(cl->c->s) < cl->outage.at_least_until || w->told < w->incarnation ||
        tc->loss.saved || !writeback_idle(tc))
        return false;
    for (const struct inode *i = tc->x_list; i; i = i->x_next) {
        if (i->x->doubt)
            return false;
    }
    return true;
}

static void after_step(struct cluster *c)
{
    struct meta_server *s = foremost(c);
    const bool advanced = s && meta_server_applied(s) > watch.applied;

    if (advanced) {
        watch.applied = meta_server_applied(s);
        watch.level = fsm_level(meta_server_fsm(s));
    }
    for (struct client *cl = c->clients; cl < c->clients + c->opt.n_client; cl++) {
        struct watched *w = &watch.clients[cl->index];
        const uint64_t session = cl->tc ? cl->tc->link.session : 0;
        const bool opened = session && session != w->session;

        if (cl->tc && w->session && session != w->session && w->deaths == cl->deaths && !w->ended)
            session_refused(cl, w);
        if (opened || w->deaths != cl->deaths)
            *w = (struct watched){.deaths = cl->deaths, .session = session};
        w->told = session ? cl->tc->link.incarnation : w->told;
        if (s && (advanced || opened))
            examine_session(cl, w, meta_server_fsm(s));
        /* The fence of a client that is not suspended takes nothing that it can use, and excuses nothing (PROTOCOL 3.6). */
        if (w->told < w->incarnation && !(cl->outage.causes & OUTAGE_REVOKED) && is_suspended(cl))
            servers_take(cl, OUTAGE_REVOKED);
    }
    check_losses(c, s ? meta_server_fsm(s) : NULL, advanced);
    for (struct client *cl = c->clients; cl < c->clients + c->opt.n_client; cl++) {
        if (cl->outage.causes && has_recovered(cl, &watch.clients[cl->index]))
            outage_end(cl);
    }
}

void check_sessions(struct cluster *c, uint64_t faults_end)
{
    watch.faults_end = faults_end;
    c->after_step = after_step;
}

/* ---- the whole tree ---- */

struct tree {
    struct node {
        uint64_t ino;
        uint32_t mode;
    } *nodes;
    size_t n;
};

static void tree_add(struct tree *t, uint64_t ino, uint32_t mode)
{
    t->nodes = tc_realloc(t->nodes, (t->n + 1) * sizeof(*t->nodes));
    t->nodes[t->n++] = (struct node){ino, mode};
}

/* Reads the state machine, because a client's listing would recall leases. The caller frees the nodes. */
static struct tree tree_of(struct fsm *f)
{
    struct wire_arena arena = {0};
    struct tree t = {0};

    tree_add(&t, INO_ROOT, S_IFDIR);
    for (size_t k = 0; k < t.n; k++) {
        struct readdir_res page = {.eof = !S_ISDIR(t.nodes[k].mode)};

        for (uint64_t cookie = 0; !page.eof; wire_arena_reset(&arena)) {
            ASSERT(fsm_readdir(f, 0, t.nodes[k].ino, cookie, 256, 0, false, &arena, &page) == 0);
            for (uint32_t i = 0; i < page.entries.n; i++) {
                cookie = page.entries.items[i].cookie;
                tree_add(&t, page.entries.items[i].ino, page.entries.items[i].mode);
            }
        }
    }
    wire_arena_fini(&arena);
    return t;
}

/* ---- leases ---- */

static bool knows_lease(struct tc_client *tc, uint64_t ino)
{
    const struct inode *i = inode_find(tc, ino);

    return i && (i->held & LEASE_X);
}

/* Returns an inode whose write lease or delegation the state machine attributes to @tc, which does not know that, or 0. */
static uint64_t stranded_lease(struct fsm *f, const struct tree *t, struct tc_client *tc)
{
    struct fsm_lease lease;

    for (uint64_t ino = 0; fsm_leases_of(f, tc->link.session, ino, &ino, 1);) { /* These include deleted files. */
        if (fsm_lease(f, ino, &lease) && !lease.dead && !knows_lease(tc, ino))
            return ino;
    }
    for (const struct node *n = t->nodes; n < t->nodes + t->n; n++) {
        if (S_ISDIR(n->mode) && fsm_lease(f, n->ino, &lease) && lease.session == tc->link.session && !knows_lease(tc, n->ino))
            return n->ino;
    }
    return 0;
}

/* A reply may be on its way, so a disagreement counts only if @last is set. */
static bool is_settled(struct cluster *c, bool last)
{
    struct meta_server *s = foremost(c);
    struct tree t = s ? tree_of(meta_server_fsm(s)) : (struct tree){0};
    bool settled = s;

    for (const struct client *cl = c->clients; cl < c->clients + c->opt.n_client && settled; cl++) {
        const uint64_t ino = cl->ready ? stranded_lease(meta_server_fsm(s), &t, cl->tc) : 0;

        settled = cl->ready && !ino && !cl->outage.causes;
        if (last && ino)
            cluster_fail(c, "client %u does not know that it has the write lease of inode %" PRIu64, cl->index, ino);
        else if (last && !settled)
            cluster_fail(c, "client %u does not recover from the faults", cl->index);
    }
    if (last && !s)
        cluster_fail(c, "no metadata server has the latest state after the faults");
    free(t.nodes);
    return settled;
}

bool check_sessions_settle(struct cluster *c)
{
    const uint64_t end = sim_now(c->s) + SETTLE_NS;

    while (!c->failed && !is_settled(c, sim_now(c->s) >= end))
        cluster_run_until(c, sim_now(c->s) + (500 * NS_PER_MS));
    return !c->failed;
}

/* ---- access ---- */

struct access {
    struct tree tree;
    const struct node *at;
    uint64_t since; /* when the actor came to this inode */
};

/* Writes the first byte again, so that the content stays as the models have it. */
static int use_file(struct actor *a, uint64_t ino)
{
    struct tc_file *f;
    int r = a_open(a, ino, TC_OPEN_READ | TC_OPEN_WRITE, &f);

    if (r != 0)
        return r;
    r = a_read(a, f, 0, 1);
    if (r == 0 && a->len > 0)
        r = a_write(a, f, (uint8_t[]){a->data[0]}, 1, 0, false);
    r = r ? r : a_chmod(a, ino, a->mode & 07777);
    r = r ? r : a_fsync(a, f);
    a_release(a, f, a->cl->kills);
    return r;
}

static void access_main(struct actor *a)
{
    struct access *x = a->arg;

    for (x->at = x->tree.nodes; x->at < x->tree.nodes + x->tree.n && !a->c->failed; x->at++) {
        int r;

        x->since = sim_now(a->c->s);
        do /* outcome_unknown() accepts each report of an earlier loss only once. */
            r = S_ISDIR(x->at->mode) ? a_list(a, x->at->ino) : S_ISREG(x->at->mode) ? use_file(a, x->at->ino) : a_getattr(a, x->at->ino);
        while (outcome_unknown(a, r, "the final access") && !a->c->failed);
        if (r != 0)
            cluster_fail(a->c, "client %u cannot use inode %" PRIu64 " after the faults: %s: %s", a->cl->index, x->at->ino, a->doing,
                         tc_error_name(r));
    }
}

void check_access(struct cluster *c)
{
    struct access x;

    if (!check_sessions_settle(c))
        return;
    x.tree = tree_of(meta_server_fsm(foremost(c)));
    for (struct client *cl = c->clients; cl < c->clients + c->opt.n_client && !c->failed; cl++) {
        const struct actor *a = actor_new(cl, access_main, &x);

        for (x.at = x.tree.nodes, x.since = sim_now(c->s); !a->done && !c->failed;) {
            cluster_run_until(c, sim_now(c->s) + (50 * NS_PER_MS));
            if (!a->done && sim_now(c->s) > x.since + ACCESS_NS)
                cluster_fail(c, "client %u hangs in %s of inode %" PRIu64 " after the faults", cl->index, a->doing, x.at->ino);
        }
    }
    free(x.tree.nodes);
}
