/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Membership changes and checkpoints of the metadata cluster (see meta_admin.h). A change is one request to the leader, which replies when
 * it has been committed or refused.
 *
 *   ASK ──► done, or refused
 *    ▲ └── TRANSFER, or the leader removed itself ──► SUCCESSOR ──► done
 *    └────────── TRANSFER: somebody else leads ──────────────┘
 */
#include "admin/meta_admin.h"

#include "admin/leader.h"

#define SETTLE_MS 2000 /* for a new leader to hear from the others, or for another change to finish */
#define TRANSFER_MS 3000
#define ALIVE_MS 2000
#define CHECKPOINT_MS 120000

struct change {
    struct env *env;
    struct tool_members m;
    const struct meta_change_req *body;
    struct meta_change_result *ret;
    uint64_t until, given_up_at;
    bool repeated; /* an earlier transfer was accepted */
    struct leader_reply reply;
    struct tool_status successor;
    void (*done)(void *arg);
    void *arg;
};

static void finish(struct change *c, enum meta_change_end end)
{
    c->ret->end = end;
    c->ret->status = c->reply.status;
    leader_reply_fini(&c->reply);
    tool_members_fini(&c->m);
    RPC_FINISH(c);
}

/* The leader's refusal as text, which the caller frees. */
static char *answer_text(struct rpc_answer *a)
{
    struct meta_change_res res;

    if (a->body.len && wire_decode(a->body, &meta_change_res_schema, &a->arena, &res) == 0 && res.text.n)
        return tc_asprintf("%.*s", (int)res.text.n, res.text.p);
    return tc_strdup(tc_strerror(a->status));
}

/* Returns true if @status is the error that a leader returns for a change that has already been made. */
static bool done_before(const struct change *c, int status)
{
    uint32_t op = c->body->op;

    return status == (op == META_REMOVE ? -TC_E_NOENT : op == META_TRANSFER ? -TC_E_INVAL : -TC_E_EXIST);
}

static void ask(struct change *c);

/* A leader gives up a transfer that takes too long, and stays. It is then asked again. */
static bool is_successor(const struct meta_status *leader, void *arg)
{
    const struct change *c = arg;

    return leader->term > c->reply.term || (c->body->op == META_TRANSFER && env_now(c->env) >= c->given_up_at);
}

static void on_successor(void *arg)
{
    struct change *c = arg;
    uint32_t id = tool_leader(&c->successor)->id;

    tool_status_fini(&c->successor);
    if (id && c->body->op != META_TRANSFER) {
        finish(c, META_CHANGE_DONE);
    } else if (id && (c->body->member ? id == c->body->member : id != c->reply.member)) {
        c->ret->member = id;
        finish(c, META_CHANGE_DONE);
    } else if (id && env_now(c->env) < c->until) {
        c->repeated = true;
        leader_reply_fini(&c->reply);
        ask(c);
    } else {
        finish(c, META_CHANGE_NO_SUCCESSOR);
    }
}

static void on_answer(void *arg)
{
    struct change *c = arg;
    struct leader_reply *r = &c->reply;
    bool transfer = c->body->op == META_TRANSFER;

    if (r->answered && (r->in_doubt || c->repeated) && done_before(c, r->status)) {
        r->status = 0;
        finish(c, META_CHANGE_DONE);
    } else if (r->answered && r->status < 0) {
        c->ret->text = answer_text(&r->answer);
        finish(c, META_CHANGE_REFUSED);
    } else if (!r->answered && !(r->in_doubt && transfer && !c->body->member)) {
        finish(c, r->in_doubt ? META_CHANGE_NO_ANSWER : META_CHANGE_NO_LEADER);
    } else if (transfer || (c->body->op == META_REMOVE && c->body->member == r->member)) {
        struct leader_search next = {.limits.until = env_now(c->env) + META_SUCCESSOR_MS * NS_PER_MS, .accept = is_successor, .arg = c};

        c->given_up_at = env_now(c->env) + TRANSFER_MS * NS_PER_MS;
        leader_find_start(c->env, &c->m, &next, &c->successor, on_successor, c);
    } else {
        finish(c, META_CHANGE_DONE);
    }
}

/* A leader that was just elected has not heard from every follower, and may have its predecessor's change to finish. */
static bool may_settle(int status)
{
    return status == -TC_E_BUSY || status == -TC_E_UNREACHABLE || status == -TC_E_NO_QUORUM || status == -TC_E_AGAIN ||
           status == -TC_E_VERSION;
}

/* Only a transfer without a named target is unsafe to repeat, because it would move the leadership a second time. */
static void ask(struct change *c)
{
    struct leader_request req = {.type = MSG_META_CHANGE, .body = c->body, .search.limits.until = c->until,
                                 .once = c->body->op == META_TRANSFER && !c->body->member, .transient = may_settle,
                                 .transient_ms = SETTLE_MS};

    leader_ask_start(c->env, &c->m, &req, &c->reply, on_answer, c);
}

void meta_change_start(struct env *env, const struct tool_members *m, const struct meta_change_req *body, struct meta_change_result *ret,
                       void (*done)(void *arg), void *arg)
{
    struct change *c = tc_calloc(1, sizeof *c);

    *ret = (struct meta_change_result){.member = body->member};
    *c = (struct change){.env = env, .body = body, .ret = ret, .until = leader_deadline(env, m), .done = done, .arg = arg};
    tool_members_copy(m, &c->m);
    ask(c);
}

/* ---- checkpoint ---- */

STATUS_DEFINE(meta_checkpoint, META_CHECKPOINT)

struct checkpoint {
    struct env *env;
    struct tool_members m;
    struct tool_status s;
    struct meta_checkpoint_result *ret;
    struct rpc_answer *answers;
    void (*done)(void *arg);
    void *arg;
};

static void add_result(struct meta_checkpoint_result *ret, const char *endpoint, struct rpc_answer *a)
{
    struct checkpoint_res res = {0};
    int r = rpc_decode(a, &checkpoint_res_schema, &res);

    ret->good += r == 0;
    *STATUS_APPEND(&ret->pool, ret->servers) = (struct meta_checkpoint){
        .endpoint = status_format(&ret->pool, "%s", endpoint), .done = r == 0, .index = res.index, .micros = res.micros,
        .error = r < 0 ? tc_strerror(r) : NULL};
}

static void on_written(void *arg)
{
    struct checkpoint *c = arg;

    for (unsigned i = 0; i < c->s.n; i++)
        add_result(c->ret, c->m.endpoints[i], c->s.servers[i].present ? &c->answers[i] : &c->s.answers[i]);
    rpc_answers_fini(c->answers, c->s.n);
    tool_status_fini(&c->s);
    tool_members_fini(&c->m);
    free(c->answers);
    RPC_FINISH(c);
}

static void on_alive(void *arg)
{
    struct checkpoint *c = arg;
    struct rpc_request req = {.type = MSG_CHECKPOINT, .body = &(struct empty_msg){0}, .timeout_ms = CHECKPOINT_MS};
    const char **endpoints = tc_calloc(c->m.n + 1, sizeof *endpoints);

    for (unsigned i = 0; i < c->s.n; i++)
        endpoints[i] = c->s.servers[i].present ? c->m.endpoints[i] : NULL;
    c->answers = tc_calloc(c->s.n + 1, sizeof *c->answers);
    rpc_start(c->env, endpoints, c->s.n, &req, c->answers, on_written, c);
    free(endpoints);
}

void meta_checkpoint_start(struct env *env, const struct tool_members *m, struct meta_checkpoint_result *ret, void (*done)(void *arg),
                           void *arg)
{
    struct checkpoint *c = tc_calloc(1, sizeof *c);

    *ret = (struct meta_checkpoint_result){0};
    *c = (struct checkpoint){.env = env, .ret = ret, .done = done, .arg = arg};
    tool_members_copy(m, &c->m);
    tool_status_start(env, &c->m, ALIVE_MS, true, &c->s, on_alive, c);
}
