/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the metadata leader and sends it a request, retrying across elections. leader.h states how long it waits. */
#include "admin/query/leader.h"

#include "common/auth/own_key.h"

/* A round of the search waits its full time for a server that is down, so rounds are short unless answers seem to be slow. */
static const uint64_t round_ms[] = {500, 1500, 3000, 5000};
#define ANSWER_MS 5000
#define PAUSE_NS (100 * NS_PER_MS)
#define PAUSE_MAX_NS (2 * NS_PER_S)
#define ELECTIONS 6 /* election timeouts that a deadline allows for; one election takes up to two */

/* ---- how long to wait ---- */

uint64_t leader_deadline(struct env *env, const struct tool_members *m)
{
    return env_now(env) + (LEADER_PATIENCE_MS + (m->config ? ELECTIONS * m->config->raft.election_ms : 0)) * NS_PER_MS;
}

struct leader_wait leader_wait_begin(struct env *env, const struct tool_members *m, struct leader_limits limits)
{
    return (struct leader_wait){.limits = {limits.until ? limits.until : leader_deadline(env, m),
                                           limits.outage_ms ? limits.outage_ms : LEADER_OUTAGE_MS},
                                .quorum_at = env_now(env)};
}

static bool wait_continues(struct leader_wait *w, uint64_t now, bool quorum)
{
    if (quorum)
        w->quorum_at = now;
    return now < w->limits.until && now - w->quorum_at < w->limits.outage_ms * NS_PER_MS;
}

/* Every attempt costs each server a handshake. The pauses grow, so that waiting commands do not starve the election. */
static uint64_t next_attempt(struct env *env, const struct leader_wait *w, uint64_t began)
{
    uint64_t now = env_now(env), at = now + MIN((now - began) / 3, PAUSE_MAX_NS);

    return MAX(now + PAUSE_NS, MIN(at, w->limits.until));
}

/* The servers know their number better than the configuration, which may still name lost ones. */
static bool has_quorum(const struct tool_status *s)
{
    size_t group = tool_last_group(s)->n;

    return s->leader >= 0 || tool_status_formatted(s) > (group ? group : s->n) / 2;
}

bool leader_wait_continues(struct leader_wait *w, struct env *env, const struct tool_status *s)
{
    unsigned answers = tool_status_answers(s);

    if ((answers == s->n && tool_status_formatted(s) == 0) || (answers == 0 && tool_status_refused(s)))
        return false;
    return wait_continues(w, env_now(env), has_quorum(s));
}

/* ---- finding a leader ---- */

bool leader_knows_stores(const struct meta_status *leader, void *arg TC_UNUSED)
{
    return !leader->stores_unheard;
}

/* A server that calls itself the leader may be cut off, about to step down, or still without the cluster's state. */
static bool usable(const struct meta_status *leader, const struct leader_search *search)
{
    return leader->has.members && (leader->lease || !leader->has.lease) &&
           (!search || !search->accept || search->accept(leader, search->arg));
}

/* A key that is refused in the handshake gets no answer. */
static bool locked_out(const struct tool_status *s)
{
    for (unsigned i = 0; i < s->n; i++) {
        if (s->answers[i].frame)
            return false;
    }
    return own_key_refusal() != NULL;
}

/* Whether a longer round might have found the leader. */
static bool was_too_short(const struct tool_status *s)
{
    bool named = false;

    for (unsigned i = 0; i < s->n; i++)
        named = named || s->servers[i].leader;
    return s->leader < 0 && (named || !has_quorum(s));
}

bool leader_find(struct fiber *f, struct tool_members *m, const struct leader_search *search, struct tool_status *ret)
{
    struct leader_wait wait = leader_wait_begin(f->env, m, search ? search->limits : (struct leader_limits){0});
    const uint64_t began = env_now(f->env);

    for (size_t round = 0;; tool_status_fini(ret)) {
        tool_status_query(f, m, round_ms[round], false, ret);
        if (usable(tool_leader(ret), search))
            return true;
        if ((round > 0 && locked_out(ret)) || !leader_wait_continues(&wait, f->env, ret) ||
            fiber_sleep_until(f, next_attempt(f->env, &wait, began)) < 0)
            break;
        if (was_too_short(ret))
            round = MIN(round + 1, ARRAY_SIZE(round_ms) - 1);
    }
    ret->leader = -1;
    return false;
}

bool leader_fetch(struct fiber *f, struct tool_members *m, const struct leader_search *search, struct meta_status *status)
{
    struct tool_status s;

    (void)leader_find(f, m, search, &s);
    meta_status_copy(status, tool_leader(&s));
    tool_status_fini(&s);
    return status->present;
}

/* ---- sending it a request ---- */

static void learn_leader(struct tool_members *m, struct rpc_answer *a)
{
    struct leader_msg who;

    if (wire_decode(a->body, &leader_msg_schema, &a->arena, &who) == 0 && who.endpoint.n) {
        char *endpoint = tc_asprintf("%.*s", (int)who.endpoint.n, who.endpoint.p);

        tool_members_learn(m, who.leader, endpoint);
        free(endpoint);
    }
}

/* Sends @req to @n servers from @first on, and moves the leader's answer, if there is one, into @ret. Returns how many answered at all. */
static unsigned send_to(struct fiber *f, struct tool_members *m, unsigned first, unsigned n, const struct leader_request *req,
                        struct leader_reply *ret)
{
    const struct rpc_request rpc = {.type = req->type, .body = req->body, .timeout_ms = ANSWER_MS, .enough = rpc_any_answer, .once = true};
    struct rpc_answer answers[TOOL_MEMBERS_MAX];
    unsigned heard = 0;
    bool lost = false;

    rpc_ask(f, (const char *const *)m->endpoints + first, n, &rpc, answers);
    for (struct rpc_answer *one = answers; one < answers + n; one++) {
        heard += one->frame != NULL;
        if (!one->frame) {
            lost = lost || one->sent;
        } else if (one->status == -TC_E_NOT_LEADER) {
            learn_leader(m, one);
        } else if (!ret->answered || one->status == 0 || ret->answer.status == -TC_E_NO_GENESIS) { /* from an unformatted server */
            rpc_answers_fini(&ret->answer, 1);
            ret->answer = *one;
            ret->answered = true;
            *one = (struct rpc_answer){0};
        }
    }
    ret->in_doubt = ret->in_doubt || (lost && !ret->answered);
    rpc_answers_fini(answers, n);
    return heard;
}

/* *@refused_at is the time of the first transient refusal by this leader, or 0. */
static bool refusal_may_pass(const struct leader_request *req, int status, uint64_t now, uint64_t *refused_at)
{
    if (req->transient ? !req->transient(status) : status != -TC_E_AGAIN && status != -TC_E_BACKPRESSURE)
        return false;
    if (!*refused_at)
        *refused_at = now;
    return !req->transient_ms || now - *refused_at < req->transient_ms * NS_PER_MS;
}

int leader_ask(struct fiber *f, struct tool_members *m, const struct leader_request *req, struct leader_reply *ret)
{
    struct leader_wait wait = leader_wait_begin(f->env, m, req->search.limits);
    const struct leader_search search = {wait.limits, req->search.accept, req->search.arg};
    uint64_t refused_at = 0;

    for (*ret = (struct leader_reply){0};; tool_status_fini(&ret->found)) {
        bool quorum = true, again;
        uint64_t now;

        rpc_answers_fini(&ret->answer, 1);
        ret->answered = false;
        if (leader_find(f, m, &search, &ret->found)) {
            if (tool_leader(&ret->found)->term != ret->term)
                refused_at = 0;
            ret->term = tool_leader(&ret->found)->term;
            ret->member = tool_leader(&ret->found)->id;
            (void)send_to(f, m, (unsigned)ret->found.leader, 1, req, ret);
        } else if (tool_status_refused(&ret->found) && !search.accept) {
            unsigned n = MIN(m->n, (unsigned)TOOL_MEMBERS_MAX);

            /* A key for one directory is shown no status, so all servers get the request. Only a refusal of that is worth reporting. */
            own_key_refused("");
            quorum = 2 * send_to(f, m, 0, n, req, ret) > n;
        } else {
            break;
        }
        now = env_now(f->env);
        again = ret->answered ? refusal_may_pass(req, ret->answer.status, now, &refused_at) : !(req->once && ret->in_doubt);
        if (!again || !wait_continues(&wait, now, quorum) || fiber_sleep_until(f, now + PAUSE_NS) < 0)
            break;
    }
    ret->status = ret->answered ? ret->answer.status : ret->in_doubt ? -TC_E_DEADLINE : -TC_E_UNREACHABLE;
    return ret->status;
}

void leader_reply_fini(struct leader_reply *r)
{
    rpc_answers_fini(&r->answer, 1);
    tool_status_fini(&r->found);
    *r = (struct leader_reply){.found.leader = -1};
}
