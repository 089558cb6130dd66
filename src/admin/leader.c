/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/leader.h"

#include "common/own_key.h"

#define TOGETHER_NS (20 * NS_PER_S)
#define LEADER_MS 3000
#define ANSWER_MS 5000
#define PAUSE_MS 100

static bool is_final(const struct rpc_answer *a)
{
    return a->frame && a->status != -TC_E_NOT_LEADER && a->status != -TC_E_AGAIN;
}

static void learn_leader(struct tool_members *m, const struct rpc_answer *a)
{
    struct wire_arena arena = {0};
    struct leader_msg who;

    if (a->status == -TC_E_NOT_LEADER && wire_decode(a->body, &leader_msg_schema, &arena, &who) == 0 && who.endpoint.n) {
        char *endpoint = tc_asprintf("%.*s", (int)who.endpoint.n, who.endpoint.p);

        tool_members_learn(m, who.leader, endpoint);
        free(endpoint);
    }
    wire_arena_fini(&arena);
}

/* A key for one directory is shown no status: so each member is asked, and the one that they name. */
static void ask_each(struct env *env, struct tool_members *m, const struct rpc_request *req, struct rpc_answer *ret)
{
    for (unsigned i = 0; i < m->n && !is_final(ret); i++) {
        rpc_answers_fini(ret, 1);
        rpc_ask(env, (const char *const *)&m->endpoints[i], 1, req, ret);
        learn_leader(m, ret);
    }
}

int leader_ask(struct env *env, struct tool_members *m, uint16_t type, const void *body, struct rpc_answer *ret)
{
    struct rpc_request req = {.type = type, .body = body, .timeout_ms = ANSWER_MS};
    uint64_t until = env_now(env) + TOGETHER_NS;
    struct tool_status s;

    *ret = (struct rpc_answer){.status = -TC_E_UNREACHABLE};
    for (;;) {
        tool_leader_ask(env, m, LEADER_MS, &s);
        if (s.leader >= 0) {
            rpc_answers_fini(ret, 1);
            rpc_ask(env, (const char *const *)&m->endpoints[s.leader], 1, &req, ret);
        } else if (tool_status_refused(&s)) {
            own_key_refused(""); /* that refusal ends nothing; one of the request does */
            ask_each(env, m, &req, ret);
        }
        tool_status_fini(&s);
        if (is_final(ret) || own_key_why() || env_now(env) >= until)
            return ret->status;
        rpc_pause(env, PAUSE_MS);
    }
}
