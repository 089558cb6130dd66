/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sends key management requests to the leader (see keys.h). Adding and renewing a key are not idempotent, so after a lost reply the list of
 * keys is consulted to find out whether the request took effect.
 */
#include "admin/keys.h"

#include <stdio.h>

#include <sodium.h>

#include "admin/query/leader.h"

#define POLL_MS 200

struct keys_call {
    struct fiber *f;
    struct tool_members *m;
    uint64_t until;
    bool existed; /* the key existed before the request */
};

/* One request, into a zeroed @ret. Returns the term of the leader that was asked. An ADD may be sent again, because its name can be
 * taken only once; EXIST then leaves open who took it. */
static uint64_t ask(const struct keys_call *c, const struct key_admin_req *body, struct keys_answer *ret)
{
    struct leader_request req = {.type = MSG_KEY_ADMIN, .body = body, .search.limits.until = c->until,
                                 .once = body->op == KEY_RENEW};
    struct leader_reply reply;
    int r = leader_ask(c->f, c->m, &req, &reply);
    uint64_t term = reply.term;

    ret->status = r;
    ret->end = reply.in_doubt && body->op != KEY_LIST && body->op != KEY_ROTATE ? KEYS_NO_ANSWER : KEYS_NO_LEADER;
    if (reply.answered && !(reply.in_doubt && r == -TC_E_EXIST && !c->existed)) {
        ret->end = r < 0 ? KEYS_REFUSED : KEYS_DONE;
        ret->answer = reply.answer;
        reply.answer = (struct rpc_answer){0};
        if (ret->answer.body.len && wire_decode(ret->answer.body, &key_admin_res_schema, &ret->answer.arena, &ret->res) < 0)
            ret->res = (struct key_admin_res){0};
    }
    leader_reply_fini(&reply);
    if (r < 0 && ret->res.text.n)
        snprintf(ret->text, sizeof ret->text, "%.*s", (int)ret->res.text.n, ret->res.text.p);
    else if (r < 0)
        snprintf(ret->text, sizeof ret->text, "%s", r == -TC_E_BAD_MESSAGE ? "the metadata servers run an older version that does not "
                 "support this operation" : tc_strerror(r));
    return term;
}

/* Replaces @ret by the list of keys, with `res.key` set to the valid key called @name or zeroed. Returns the leader's term. */
static uint64_t look_up(const struct keys_call *c, struct wire_str name, struct keys_answer *ret)
{
    uint64_t term;

    keys_answer_fini(ret);
    term = ask(c, &(struct key_admin_req){.op = KEY_LIST}, ret);
    for (uint32_t i = 0; i < ret->res.keys.keys.n; i++) {
        const struct key_info *k = &ret->res.keys.keys.items[i];

        if (!k->revoked && k->name.n == name.n && memcmp(k->name.p, name.p, name.n) == 0)
            ret->res.key = *k;
    }
    return term;
}

/*
 * The answer to @body was lost in term @term. The list shows whether it took effect; an unchanged list proves the opposite only
 * when it comes from a later leader. Returns true if the request has to be sent again; otherwise @ret is the outcome.
 */
static bool was_dropped(const struct keys_call *call, const struct key_admin_req *body, const struct key_info *before, uint64_t term,
                        struct keys_answer *ret)
{
    const struct keys_call own = {.f = call->f, .m = call->m, .until = leader_deadline(call->f->env, call->m)}, *c = &own;
    const struct key_info *k = &ret->res.key;

    while (env_now(c->f->env) < c->until) {
        uint64_t now = look_up(c, body->name, ret);

        if (ret->end != KEYS_DONE)
            break;
        if (k->id == before->id && k->newest == before->newest) {
            if (now > term && env_now(c->f->env) < call->until)
                return true;
            if (now > term)
                break;
            (void)fiber_sleep_ms(c->f, POLL_MS);
            continue;
        }
        if (body->op == KEY_RENEW ? k->id != before->id : before->id || k->flags != body->flags || k->root != body->root)
            break; /* somebody else has changed it */
        /* The servers' secret yields the key that the lost answer held. With any other key the caller gets no value. */
        if (env_derive(c->f->env, k->id, k->newest, &ret->res.secret, ret->derived) == 0)
            ret->res.value = (struct wire_bin){ret->derived, sizeof ret->derived};
        return false;
    }
    ret->end = KEYS_NO_ANSWER;
    return false;
}

void keys_ask(struct fiber *f, struct tool_members *m, const struct key_admin_req *body, struct keys_answer *ret)
{
    struct keys_call c = {.f = f, .m = m, .until = leader_deadline(f->env, m)};
    struct key_info before;
    uint64_t term;

    *ret = (struct keys_answer){0};
    if (body->op != KEY_ADD && body->op != KEY_RENEW) { /* the others are idempotent */
        (void)ask(&c, body, ret);
        return;
    }
    (void)look_up(&c, body->name, ret);
    if (ret->end != KEYS_DONE)
        return;
    before = (struct key_info){.id = ret->res.key.id, .newest = ret->res.key.newest};
    c.existed = before.id != 0;
    do {
        keys_answer_fini(ret);
        term = ask(&c, body, ret);
    } while (ret->end == KEYS_NO_ANSWER && was_dropped(&c, body, &before, term, ret));
}

void keys_answer_fini(struct keys_answer *a)
{
    if (a->answer.frame) /* No one else refers to the frame. */
        sodium_memzero(a->answer.frame->data, a->answer.frame->len);
    rpc_answers_fini(&a->answer, 1);
    sodium_memzero(a, sizeof *a);
}
