/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: the revocation of a key whose sessions take several log entries to end (PROTOCOL 12.4).
 *
 * Clients of the key open sessions, and one of them takes over a session that was opened without a key. An operator revokes the key, and
 * adds another one to a full list, which forgets the revoked key. Each request may arrive at any time, repeatedly, or never. The leader
 * judges by its applied state while entries are in flight. Its log may refuse any entry. A new leader, which may be the same server, keeps
 * any prefix of those entries, and does not know who has asked for them.
 *
 * Checked: from the moment at which the command reports success, the key has no live session. It gains none once it is revoked, and is not
 * forgotten while it has one. A leader with nothing left to do has ended them all, even if the command is never repeated.
 *
 * Abstracted: a work budget covers one session. A request is proposed when it arrives, and a session belongs to a key only once an entry
 * says so. A list's version is left out, because only one change is in flight.
 */
#include "model/steps.h"

enum { SESSIONS_MAX = 4, LOG_MAX = 3 };
enum key { VALID, REVOKED, FORGOTTEN };
enum entry { NO_ENTRY, OPEN_SESSION, CLAIM_SESSION, REVOKE_KEY, FORGET_KEY };
enum { REPLY, RESUME, TERM, REFUSED, EXCLUSIVE, ADMIT, OPEN, CLAIM };
enum { GOAL_SEVERAL_ENTRIES, GOAL_NEW_LEADER, GOAL_FORGOTTEN, GOALS };

static const struct model_rule rules[] = {
    [REPLY] = {"reply", "the command is answered only when no session is left"},
    [RESUME] = {"resume", "the leader also repeats the entry when nobody is waiting for it"},
    [TERM] = {"term", "it looks for such sessions again in every term"},
    [REFUSED] = {"refused", "and after its log has refused the next entry"},
    [EXCLUSIVE] = {"exclusive", "no other change of keys is accepted while sessions are left"},
    [ADMIT] = {"admit", "the leader refuses the requests of a revoked or unknown key"},
    [OPEN] = {"open", "an entry that follows the revocation opens no session for the key"},
    [CLAIM] = {"claim", "nor does it transfer one to the key"},
};

struct state {
    uint8_t key, sessions, claimed; /* replicated */
    uint8_t log[LOG_MAX];
    uint8_t inherited; /* The entries in the log are from an earlier term, so the leader does not serve yet. */
    /* in the leader's memory */
    uint8_t settled;   /* It has found that no revocation is incomplete. */
    uint8_t requester; /* The command is waiting for the key list that is in flight. */
    /* for the goals */
    uint8_t repeated, interrupted;
};

static unsigned log_length(const struct state *s)
{
    return strnlen((const char *)s->log, LOG_MAX);
}

static void propose(struct state *n, enum entry e)
{
    n->log[log_length(n)] = e;
}

static bool is_changing_keys(const struct state *s)
{
    return memchr(s->log, REVOKE_KEY, LOG_MAX) || memchr(s->log, FORGET_KEY, LOG_MAX);
}

static bool is_revoking(const struct state *s)
{
    return s->key == REVOKED && s->sessions;
}

/* As revocation_continue() in server_keys.c, if sessions are left. */
static void repeat(const struct state *s, unsigned off, struct explorer *x, const char *when)
{
    if (log_length(s) < LOG_MAX)
        STEP((propose(&n, REVOKE_KEY), n.settled = 0, n.repeated = 1), "%s, and the leader repeats the revocation", when);
    STEP((n.requester = 0, n.settled = !ON(REFUSED)), "%s, and the log refuses the next entry", when);
}

/* ---- entries ---- */

static void apply_session(const struct state *s, enum entry e, unsigned off, struct explorer *x)
{
    const char *what = e == OPEN_SESSION ? "opens a session for the key" : "transfers a session to the key";

    if ((s->key == REVOKED && ON(e == OPEN_SESSION ? OPEN : CLAIM)) || s->sessions == SESSIONS_MAX || (e == CLAIM_SESSION && s->claimed))
        model_emit(x, s, "a client's entry has no effect");
    else if (s->key != VALID)
        model_violation(x, "an entry %s after its revocation", what);
    else
        STEP((n.sessions++, n.claimed |= e == CLAIM_SESSION), "an entry %s", what);
}

/* @s is the state after an entry of the revocation. */
static void revocation_applied(const struct state *s, unsigned off, struct explorer *x)
{
    if (s->inherited) {
        model_emit(x, s, "the new leader applies the revocation");
    } else if (!is_revoking(s)) {
        if (s->repeated && s->requester)
            model_goal(x, GOAL_SEVERAL_ENTRIES);
        if (s->interrupted && !s->requester)
            model_goal(x, GOAL_NEW_LEADER);
        STEP((n.settled = 1, n.requester = 0), "the revocation is applied%s", s->requester ? ", and the command reports success" : "");
    } else if (s->requester && !ON(REPLY)) {
        model_violation(x, "the command reports success while a session of the key is live");
    } else {
        repeat(s, off, x, "the revocation is applied");
    }
}

static void apply(const struct state *s, unsigned off, struct explorer *x)
{
    struct state next = *s;

    memmove(next.log, next.log + 1, LOG_MAX - 1);
    next.log[LOG_MAX - 1] = NO_ENTRY;
    if (s->log[0] == REVOKE_KEY) {
        next.key = REVOKED;
        next.sessions -= next.sessions > 0;
        revocation_applied(&next, off, x);
    } else if (s->log[0] != FORGET_KEY) {
        apply_session(&next, s->log[0], off, x);
    } else if (s->sessions) {
        model_violation(x, "the key is forgotten while it has a session, which no entry will end");
    } else {
        model_goal(x, GOAL_FORGOTTEN);
        next.key = FORGOTTEN;
        model_emit(x, &next, "the key is forgotten");
    }
}

/* ---- the leader ---- */

static void requests(const struct state *s, unsigned off, struct explorer *x)
{
    if (s->key == VALID || !ON(ADMIT)) {
        STEP(propose(&n, OPEN_SESSION), "a client asks for a session");
        STEP(propose(&n, CLAIM_SESSION), "a client uses the key in a session that has none");
    }
    if (is_changing_keys(s) || (!s->settled && ON(EXCLUSIVE)))
        return;
    if (s->key != FORGOTTEN)
        STEP((propose(&n, REVOKE_KEY), n.requester = 1), "an operator revokes the key");
    if (s->key == REVOKED)
        STEP(propose(&n, FORGET_KEY), "an operator adds a key to the full list");
}

static void tick(const struct state *s, unsigned off, struct explorer *x)
{
    if (!is_revoking(s))
        STEP(n.settled = 1, "the leader finds no incomplete revocation");
    else if (!s->settled && ON(RESUME))
        repeat(s, off, x, "a tick finds sessions of the revoked key");
    else
        model_violation(x, "the revoked key has a session, and the leader will not end it");
}

static void fail_over(struct state *n, unsigned kept, unsigned off)
{
    memset(n->log + kept, 0, LOG_MAX - kept);
    n->inherited = 1;
    n->requester = 0;
    n->settled = n->settled && !ON(TERM);
    n->interrupted |= is_revoking(n);
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;

    if (s->log[0])
        apply(s, off, x);
    else if (s->inherited)
        STEP(n.inherited = 0, "the new leader begins to serve");
    if (!s->inherited && !is_changing_keys(s))
        tick(s, off, x);
    if (!s->inherited && log_length(s) < LOG_MAX)
        requests(s, off, x);
    if (s->sessions)
        STEP(n.sessions--, "a session ends for another reason");
    for (unsigned kept = 0; kept <= log_length(s); kept++)
        STEP(fail_over(&n, kept, off), "a new term begins with %u of the entries in flight", kept);
}

int main(int argc, char **argv)
{
    return STEPS_MAIN(argc, argv, "revoked-keys", GOALS);
}
