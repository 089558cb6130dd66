/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: recalls that a truncation blocks (PROTOCOL 8.3).
 *
 * Two clients have read leases and dirty mapped pages of one file. Either may truncate it, and a third client may write to it. A kernel
 * cannot drop its pages while its truncation is unanswered.
 *
 * Abstracted: a request, a recall or a report of a blocked recall is repeated until it arrives, and may arrive late or many times. A new
 * leader has lost the queue and the recalls. A dead client loses its pages, and later its lease. The client's time limit is so long that it
 * expires only when nothing else can happen. The first client may have one outage that outlasts its caching window. The leader's margin
 * suffices for the steps that this client can take alone.
 *
 * Checked: no write lease is granted while another client has pages, and every call ends. A truncation fails only in an outage or if both
 * clients truncate. It then has no effect if it was refused, and precedes the client's next write if it timed out.
 */
#include "model/steps.h"

enum { MAPPERS = 2, CLIENTS = 3 };
enum { READ, WRITE, NONE };
enum { IDLE, WAITING, DONE, REFUSED, TIMED_OUT };
enum { UNASKED, ASKED, GRANTED };
enum { PURGE, OVERTAKE, REFUSE, LEASE_FIRST, REASSERT, EXPIRE_WRITE, GIVE_UP, UNKNOWN, ORDER };
enum { BOTH_TRUNCATED, ONE_REFUSED, WROTE_AFTER_TIMEOUT, GOALS };

static const struct model_rule rules[] = {
    {"purge", "a client returns its lease only when its kernel has dropped the pages"},
    {"overtake", "the leader moves the request of a blocked client to the head of the queue"},
    {"refuse", "a truncation that still blocks the recall after a time limit fails"},
    {"lease-first", "a truncation is sent only under the write lease"},
    {"reassert", "a client reasserts the read lease of a file that may have dirty pages"},
    {"expire-write", "in an outage, a client also drops the pages that it has under the write lease"},
    {"give-up", "a truncation that blocks this invalidation fails"},
    {"unknown", "a truncation that was sent times out instead of being refused"},
    {"order", "a write waits for the outcome of a truncation that has timed out"},
};

struct client {
    uint8_t call, request;
    uint8_t lease, recorded; /* as the client and the leader know it */
    uint8_t purged, recalled, reported, overtook;
    uint8_t sent, cut_off, wrote;
};

struct state {
    struct client c[CLIENTS];
    uint8_t queue[CLIENTS], n;
    uint8_t started, failed_over, died, had_outage;
};

/* Each of the following functions returns the number of steps that it has emitted. */
#define TRY(guard, ...) \
    do { \
        if (guard) { \
            STEP(__VA_ARGS__); \
            steps++; \
        } \
    } while (0)

static bool is_blocked(const struct state *s, unsigned k)
{
    return !s->c[k].purged && s->c[k].call == WAITING;
}

static unsigned place_of(const struct state *s, unsigned k)
{
    unsigned at = 0;

    while (at < s->n && s->queue[at] != k)
        at++;
    return at;
}

static void lease_ends(struct client *c)
{
    c->lease = c->recorded = NONE;
    c->recalled = 0;
    c->request = c->request == GRANTED ? UNASKED : c->request;
}

static unsigned outage_acts(const struct state *s, unsigned k, unsigned off, struct explorer *x)
{
    const struct client *c = &s->c[k];
    bool invalidates = !c->purged && (c->lease != WRITE || ON(EXPIRE_WRITE));
    unsigned steps = 0;

    TRY(invalidates && !is_blocked(s, k), n.c[k].purged = 1, "the kernel of client %u drops its expired pages", k);
    TRY(invalidates && is_blocked(s, k) && ON(GIVE_UP), n.c[k].call = c->sent && ON(UNKNOWN) ? TIMED_OUT : REFUSED,
        "client %u gives its truncation up", k);
    if (steps > 0)
        return steps;
    TRY(c->recorded != NONE, lease_ends(&n.c[k]), "the leader revokes the lease of client %u", k);
    TRY(true, n.c[k].cut_off = 0, "the outage of client %u ends", k);
    return steps;
}

static unsigned client_acts(const struct state *s, unsigned k, unsigned off, struct explorer *x)
{
    const struct client *c = &s->c[k];
    bool changes = c->call == WAITING || c->sent, writes = c->call == TIMED_OUT && !c->wrote && !(c->sent && ON(ORDER));
    unsigned steps = 0;

    if (c->sent && c->call == REFUSED)
        model_violation(x, "the truncation of client %u can take effect after it was refused", k);
    if (c->sent && c->wrote)
        model_violation(x, "the truncation of client %u can remove a later write", k);
    TRY(changes && c->lease != WRITE && c->request == UNASKED, n.c[k].request = ASKED, "client %u asks for the write lease", k);
    TRY(c->request == GRANTED, (n.c[k].request = UNASKED, n.c[k].lease = WRITE), "client %u receives the write lease", k);
    TRY(c->call == WAITING && c->lease == WRITE && !c->sent, n.c[k].sent = 1, "client %u sends its change", k);
    TRY(c->sent && c->lease == WRITE, (n.c[k].sent = 0, n.c[k].call = c->call == WAITING ? DONE : c->call), "client %u changes the file", k);
    TRY(writes, n.c[k].wrote = 1, "client %u accepts a write", k);
    TRY(c->recalled && !c->purged && !is_blocked(s, k), n.c[k].purged = 1, "the kernel of client %u drops its pages", k);
    TRY(c->recalled && c->lease != NONE && c->request != GRANTED && (c->purged || !ON(PURGE)) && !(c->lease == WRITE && changes),
        n.c[k].lease = NONE, "client %u returns its lease", k);
    TRY(c->recalled && c->lease == READ && is_blocked(s, k) && !c->reported, n.c[k].reported = 1, "client %u reports that it is blocked", k);
    return steps;
}

static void overtake(struct state *n, unsigned k)
{
    unsigned at = place_of(n, k);

    for (; at > 0 && !n->c[n->queue[at - 1]].overtook; at--)
        n->queue[at] = n->queue[at - 1];
    n->queue[at] = k;
    n->c[k].overtook = 1;
}

static void grant(struct state *n)
{
    struct client *c = &n->c[n->queue[0]];

    memmove(n->queue, n->queue + 1, --n->n);
    n->queue[n->n] = 0;
    c->request = GRANTED;
    c->recorded = WRITE;
    c->overtook = 0;
}

static unsigned leader_acts(const struct state *s, unsigned off, struct explorer *x)
{
    unsigned steps = 0, head = s->queue[0];
    bool alone = true, stale = false;

    for (unsigned k = 0; k < CLIENTS; k++) {
        const struct client *c = &s->c[k];
        bool queued = place_of(s, k) < s->n, conflicts = s->n && k != head && c->recorded != NONE;

        TRY(c->request == ASKED && !queued && !c->cut_off, n.queue[n.n++] = k, "the request of client %u arrives", k);
        TRY(conflicts && !c->recalled, n.c[k].recalled = 1, "the leader recalls the lease of client %u", k);
        TRY(c->recorded != NONE && c->lease == NONE && c->request != GRANTED && !c->cut_off, lease_ends(&n.c[k]),
            "the leader learns that the lease of client %u has ended", k);
        TRY(ON(OVERTAKE) && c->reported && c->recalled && queued && !c->overtook, overtake(&n, k), "client %u overtakes", k);
        alone = alone && !conflicts;
        stale = stale || (k != head && !c->purged);
    }
    if (s->n && alone && stale)
        model_violation(x, "client %u may write while another one has pages", head);
    if (s->n && alone && s->c[head].call == REFUSED && !ON(LEASE_FIRST))
        model_violation(x, "the truncation of client %u takes effect after it has failed", head);
    TRY(s->n && alone, grant(&n), "the leader grants the write lease to client %u", head);
    return steps;
}

/* A client that does not reassert its lease must drop its pages first. The leader proceeds without the list of a blocked one. */
static void fail_over(struct state *n, unsigned off)
{
    for (unsigned k = 0; k < CLIENTS; k++) {
        struct client *c = &n->c[k];

        if (!ON(REASSERT) && c->recorded == READ) {
            c->purged = !is_blocked(n, k);
            c->lease = c->recorded = NONE;
        }
        c->recalled = c->overtook = n->queue[k] = 0;
    }
    n->n = 0;
    n->failed_over = 1;
}

static void die(struct state *n, unsigned k)
{
    n->c[k].purged = n->died = 1;
    n->c[k].lease = NONE;
    n->c[k].sent = 0;
    n->c[k].call = n->c[k].call == REFUSED ? REFUSED : DONE;
}

static void time_passes(const struct state *s, unsigned off, struct explorer *x)
{
    bool waits = false, refuses = false;

    for (unsigned k = 0; k < CLIENTS; k++) {
        waits = waits || s->c[k].call == WAITING;
        if (k >= MAPPERS || !ON(REFUSE) || !is_blocked(s, k) || !s->c[k].recalled)
            continue;
        if (s->c[1 - k].call == IDLE)
            model_violation(x, "the truncation of client %u fails although it is the only one", k);
        STEP(n.c[k].call = REFUSED, "the truncation of client %u fails", k);
        refuses = true;
    }
    if (waits && !refuses)
        model_violation(x, "a call waits forever");
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;
    unsigned steps;

    if (!s->started) {
        STEP((n.started = 1, n.c[MAPPERS] = (struct client){.lease = NONE, .recorded = NONE, .purged = 1}), "two clients map the file");
        return;
    }
    steps = leader_acts(s, off, x);
    for (unsigned k = 0; k < CLIENTS; k++) {
        steps += s->c[k].cut_off ? outage_acts(s, k, off, x) : client_acts(s, k, off, x);
        if (s->c[k].call == IDLE)
            STEP(n.c[k].call = WAITING, "a program on client %u changes the file", k);
        if (!s->died)
            STEP(die(&n, k), "client %u dies", k);
    }
    if (!s->failed_over)
        STEP(fail_over(&n, off), "the leader changes");
    if (!s->had_outage)
        STEP((n.had_outage = n.c[0].cut_off = 1, n.c[0].lease = s->c[0].lease == WRITE ? WRITE : NONE), "an outage of client 0 begins");
    if (steps == 0)
        time_passes(s, off, x);
    if (s->c[0].call == DONE && s->c[1].call == DONE && !s->died)
        model_goal(x, BOTH_TRUNCATED);
    if (s->c[0].call == REFUSED && s->c[1].call == DONE && !s->died)
        model_goal(x, ONE_REFUSED);
    if (s->c[0].wrote)
        model_goal(x, WROTE_AFTER_TIMEOUT);
}

int main(int argc, char **argv)
{
    return STEPS_MAIN(argc, argv, "blocked-recall", GOALS);
}
