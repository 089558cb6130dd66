/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Membership changes and checkpoints of the metadata cluster (see meta_admin.h). A change is one request to the leader, which replies when
 * it has been committed or refused.
 */
#include "admin/meta_admin.h"

#include "admin/query/leader.h"

#define SETTLE_MS 2000 /* for a new leader to hear from the others, or for another change to finish */
#define TRANSFER_MS 3000
#define ALIVE_MS 2000
#define CHECKPOINT_MS 120000

/* The leader's refusal as text, which the caller frees. */
static char *answer_text(struct rpc_answer *a)
{
    struct meta_change_res res;

    if (a->body.len && wire_decode(a->body, &meta_change_res_schema, &a->arena, &res) == 0 && res.text.n)
        return tc_asprintf("%.*s", (int)res.text.n, res.text.p);
    return tc_strdup(tc_strerror(a->status));
}

/* Returns true if @status is the error that a leader returns for a change that has already been made. */
static bool done_before(uint32_t op, int status)
{
    return status == (op == META_REMOVE ? -TC_E_NOENT : op == META_TRANSFER ? -TC_E_INVAL : -TC_E_EXIST);
}

struct handover {
    struct env *env;
    uint64_t term, given_up_at;
};

static bool is_successor(const struct meta_status *leader, void *arg)
{
    const struct handover *h = arg;

    return leader->term > h->term || env_now(h->env) >= h->given_up_at;
}

/* The ID of the leader after that of @term, or 0. A leader gives up a @transfer that takes too long, and is then its own successor. */
static uint32_t find_successor(struct fiber *f, struct tool_members *m, uint64_t term, bool transfer)
{
    const uint64_t now = env_now(f->env);
    struct handover h = {f->env, term, transfer ? now + TRANSFER_MS * NS_PER_MS : UINT64_MAX};
    const struct leader_search search = {.limits.until = now + META_SUCCESSOR_MS * NS_PER_MS, .accept = is_successor, .arg = &h};
    struct tool_status s;
    uint32_t id = leader_find(f, m, &search, &s) ? tool_leader(&s)->id : 0;

    tool_status_fini(&s);
    return id;
}

/* A leader that was just elected has not heard from every follower, and may have its predecessor's change to finish. */
static bool may_settle(int status)
{
    return status == -TC_E_BUSY || status == -TC_E_UNREACHABLE || status == -TC_E_NO_QUORUM || status == -TC_E_AGAIN ||
           status == -TC_E_VERSION;
}

/* Only a transfer without a named target is unsafe to repeat, because it would move the leadership a second time. */
static enum meta_change_end change(struct fiber *f, struct tool_members *m, const struct meta_change_req *body, struct leader_reply *r,
                                   struct meta_change_result *ret)
{
    const bool transfer = body->op == META_TRANSFER, to_anyone = transfer && !body->member;
    const struct leader_request req = {.type = MSG_META_CHANGE, .body = body, .search.limits.until = leader_deadline(f->env, m),
                                       .once = to_anyone, .transient = may_settle, .transient_ms = SETTLE_MS};

    for (bool repeated = false;; repeated = true) {
        uint32_t id;

        leader_reply_fini(r);
        ret->status = leader_ask(f, m, &req, r);
        if (r->answered && (r->in_doubt || repeated) && done_before(body->op, r->status)) {
            ret->status = 0;
            return META_CHANGE_DONE;
        }
        if (r->answered && r->status < 0) {
            ret->text = answer_text(&r->answer);
            return META_CHANGE_REFUSED;
        }
        if (!r->answered && !(r->in_doubt && to_anyone))
            return r->in_doubt ? META_CHANGE_NO_ANSWER : META_CHANGE_NO_LEADER;
        if (!transfer && !(body->op == META_REMOVE && body->member == r->member))
            return META_CHANGE_DONE;
        id = find_successor(f, m, r->term, transfer);
        if (id && (!transfer || (to_anyone ? id != r->member : id == body->member))) {
            ret->member = transfer ? id : body->member;
            return META_CHANGE_DONE;
        }
        if (!id || env_now(f->env) >= req.search.limits.until)
            return META_CHANGE_NO_SUCCESSOR;
    }
}

struct meta_change_result meta_change_ask(struct fiber *f, const struct tool_members *m, const struct meta_change_req *body)
{
    struct meta_change_result result = {.member = body->member};
    struct leader_reply reply = {0};
    struct tool_members own;

    tool_members_copy(m, &own);
    result.end = change(f, &own, body, &reply, &result);
    leader_reply_fini(&reply);
    tool_members_fini(&own);
    return result;
}

/* ---- checkpoint ---- */

static void add_result(struct meta_checkpoint_result *ret, const char *endpoint, struct rpc_answer *a)
{
    struct checkpoint_res res = {0};
    int r = rpc_decode(a, &checkpoint_res_schema, &res);

    ret->good += r == 0;
    *STATUS_APPEND(&ret->pool, ret->servers) = (struct meta_checkpoint){
        .endpoint = status_format(&ret->pool, "%s", endpoint), .done = r == 0, .index = res.index, .micros = res.micros,
        .error = r < 0 ? tc_strerror(r) : NULL};
}

struct meta_checkpoint_result meta_checkpoint_ask(struct fiber *f, const struct tool_members *m)
{
    const struct rpc_request req = {.type = MSG_CHECKPOINT, .body = &(struct empty_msg){0}, .timeout_ms = CHECKPOINT_MS};
    struct meta_checkpoint_result result = {0};
    struct rpc_answer *answers;
    const char **alive;
    struct tool_members own;
    struct tool_status s;

    tool_members_copy(m, &own);
    tool_status_ask(f, &own, ALIVE_MS, &s);
    alive = status_keep(&result.pool, tc_calloc(s.n, sizeof *alive));
    answers = status_keep(&result.pool, tc_calloc(s.n, sizeof *answers));
    for (unsigned i = 0; i < s.n; i++)
        alive[i] = s.servers[i].present ? own.endpoints[i] : NULL;
    rpc_ask(f, alive, s.n, &req, answers);
    for (unsigned i = 0; i < s.n; i++)
        add_result(&result, own.endpoints[i], alive[i] ? &answers[i] : &s.answers[i]);
    rpc_answers_fini(answers, s.n);
    tool_status_fini(&s);
    tool_members_fini(&own);
    return result;
}
