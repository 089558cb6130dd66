/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the metadata leader and sends it a request, retrying across elections. leader.h states how long it waits.
 *
 *   search ──► ask ──► answered
 *     ▲ │       └── no answer, not the leader, or a transient refusal ──► pause ──┐
 *     │ └── no leader in time ──► failed                                          │
 *     └───────────────────────────────────────────────────────────────────────────┘
 */
#include "admin/leader.h"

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

struct finding {
    struct env *env;
    struct tool_members *m;
    struct leader_search search;
    struct leader_wait wait;
    uint64_t began;
    struct tool_status *ret;
    unsigned round;
    struct env_timer pause;
    void (*done)(void *arg);
    void *arg;
};

bool leader_knows_stores(const struct meta_status *leader, void *arg TC_UNUSED)
{
    return !leader->stores_unheard;
}

/* A server that calls itself the leader may be cut off, about to step down, or still without the cluster's state. */
static bool usable(const struct finding *f)
{
    const struct meta_status *leader = tool_leader(f->ret);

    return leader->has.members && (leader->lease || !leader->has.lease) &&
           (!f->search.accept || f->search.accept(leader, f->search.arg));
}

/* A key that is refused in the handshake gets no answer. */
static bool locked_out(const struct finding *f)
{
    for (unsigned i = 0; i < f->ret->n; i++) {
        if (f->ret->answers[i].frame)
            return false;
    }
    return f->round > 0 && own_key_refusal();
}

static void on_round(void *arg)
{
    struct finding *f = arg;

    if (!usable(f)) {
        if (!locked_out(f) && leader_wait_continues(&f->wait, f->env, f->ret)) {
            env_timer_set(f->env, &f->pause, next_attempt(f->env, &f->wait, f->began));
            return;
        }
        f->ret->leader = -1;
    }
    RPC_FINISH(f);
}

static void on_next_round(struct env_timer *t)
{
    struct finding *f = container_of(t, struct finding, pause);
    bool named = false;

    for (unsigned i = 0; i < f->ret->n; i++)
        named = named || f->ret->servers[i].leader;
    if (f->ret->leader < 0 && (named || !has_quorum(f->ret))) /* A longer round might have found the leader. */
        f->round = MIN(f->round + 1, (unsigned)ARRAY_SIZE(round_ms) - 1);
    tool_status_fini(f->ret);
    tool_status_start(f->env, f->m, round_ms[f->round], false, f->ret, on_round, f);
}

void leader_find_start(struct env *env, struct tool_members *m, const struct leader_search *search, struct tool_status *ret,
                       void (*done)(void *arg), void *arg)
{
    struct finding *f = tc_calloc(1, sizeof *f);

    *f = (struct finding){.env = env, .m = m, .ret = ret, .pause.fn = on_next_round, .done = done, .arg = arg};
    if (search)
        f->search = *search;
    f->began = env_now(env);
    f->wait = leader_wait_begin(env, m, f->search.limits);
    tool_status_start(env, m, round_ms[0], false, ret, on_round, f);
}

bool leader_find(struct fiber *f, struct tool_members *m, const struct leader_search *search, struct tool_status *ret)
{
    RPC_AWAIT(f, leader_find_start, f->env, m, search, ret);
    return ret->leader >= 0;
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

struct asking {
    struct env *env;
    struct tool_members *m;
    struct leader_request req;
    struct leader_reply *ret;
    struct leader_wait wait;
    struct rpc_answer answers[TOOL_MEMBERS_MAX];
    unsigned n;
    uint64_t refused_at; /* the first transient refusal of this leader; 0: none */
    struct env_timer pause;
    void (*done)(void *arg);
    void *arg;
};

static void finish(struct asking *a)
{
    struct leader_reply *ret = a->ret;

    ret->status = ret->answered ? ret->answer.status : ret->in_doubt ? -TC_E_DEADLINE : -TC_E_UNREACHABLE;
    RPC_FINISH(a);
}

static void learn_leader(struct tool_members *m, struct rpc_answer *a)
{
    struct leader_msg who;

    if (wire_decode(a->body, &leader_msg_schema, &a->arena, &who) == 0 && who.endpoint.n) {
        char *endpoint = tc_asprintf("%.*s", (int)who.endpoint.n, who.endpoint.p);

        tool_members_learn(m, who.leader, endpoint);
        free(endpoint);
    }
}

/* Moves the leader's answer, if there is one, into the reply. Returns how many servers answered at all. */
static unsigned take_answers(struct asking *a)
{
    struct leader_reply *ret = a->ret;
    unsigned heard = 0;
    bool lost = false;

    rpc_answers_fini(&ret->answer, 1);
    ret->answered = false;
    for (unsigned i = 0; i < a->n; i++) {
        struct rpc_answer *one = &a->answers[i];

        heard += one->frame != NULL;
        if (!one->frame) {
            lost = lost || one->sent;
        } else if (one->status == -TC_E_NOT_LEADER) {
            learn_leader(a->m, one);
        } else if (!ret->answered || one->status == 0 || ret->answer.status == -TC_E_NO_GENESIS) { /* from an unformatted server */
            rpc_answers_fini(&ret->answer, 1);
            ret->answer = *one;
            ret->answered = true;
            *one = (struct rpc_answer){0};
        }
    }
    ret->in_doubt = ret->in_doubt || (lost && !ret->answered);
    rpc_answers_fini(a->answers, a->n);
    return heard;
}

static bool refusal_may_pass(struct asking *a, uint64_t now)
{
    int status = a->ret->answer.status;

    if (a->req.transient ? !a->req.transient(status) : status != -TC_E_AGAIN && status != -TC_E_BACKPRESSURE)
        return false;
    if (!a->refused_at)
        a->refused_at = now;
    return !a->req.transient_ms || now - a->refused_at < a->req.transient_ms * NS_PER_MS;
}

static void on_answers(void *arg)
{
    struct asking *a = arg;
    struct leader_reply *ret = a->ret;
    uint64_t now = env_now(a->env);
    unsigned heard = take_answers(a);
    bool again = ret->answered ? refusal_may_pass(a, now) : !(a->req.once && ret->in_doubt);

    if (again && wait_continues(&a->wait, now, ret->found.leader >= 0 || 2 * heard > a->n))
        env_timer_set(a->env, &a->pause, now + PAUSE_NS);
    else
        finish(a);
}

static void on_found(void *arg)
{
    struct asking *a = arg;
    struct leader_reply *ret = a->ret;
    const struct tool_status *s = &ret->found;
    struct rpc_request req = {.type = a->req.type, .body = a->req.body, .timeout_ms = ANSWER_MS, .enough = rpc_any_answer, .once = true};
    unsigned first = 0;

    if (s->leader >= 0) {
        if (tool_leader(s)->term != ret->term)
            a->refused_at = 0;
        ret->term = tool_leader(s)->term;
        ret->member = tool_leader(s)->id;
        first = (unsigned)s->leader;
        a->n = 1;
    } else if (tool_status_refused(s) && !a->req.search.accept) {
        /* A key for one directory is shown no status, so all servers get the request. Only a refusal of that is worth reporting. */
        own_key_refused("");
        a->n = MIN(a->m->n, (unsigned)TOOL_MEMBERS_MAX);
    } else {
        ret->answered = false;
        finish(a);
        return;
    }
    rpc_start(a->env, (const char *const *)a->m->endpoints + first, a->n, &req, a->answers, on_answers, a);
}

static void on_pause(struct env_timer *t)
{
    struct asking *a = container_of(t, struct asking, pause);

    tool_status_fini(&a->ret->found);
    leader_find_start(a->env, a->m, &a->req.search, &a->ret->found, on_found, a);
}

void leader_ask_start(struct env *env, struct tool_members *m, const struct leader_request *req, struct leader_reply *ret,
                      void (*done)(void *arg), void *arg)
{
    struct asking *a = tc_calloc(1, sizeof *a);

    *ret = (struct leader_reply){0};
    *a = (struct asking){.env = env, .m = m, .req = *req, .ret = ret, .pause.fn = on_pause, .done = done, .arg = arg};
    a->wait = leader_wait_begin(env, m, req->search.limits);
    a->req.search.limits = a->wait.limits;
    leader_find_start(env, m, &a->req.search, &ret->found, on_found, a);
}

int leader_ask(struct fiber *f, struct tool_members *m, const struct leader_request *req, struct leader_reply *ret)
{
    RPC_AWAIT(f, leader_ask_start, f->env, m, req, ret);
    return ret->status;
}

void leader_reply_fini(struct leader_reply *r)
{
    rpc_answers_fini(&r->answer, 1);
    tool_status_fini(&r->found);
    *r = (struct leader_reply){.found.leader = -1};
}
