/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Records the session and its mutations in the takeover state, and resumes them in the next process, so that no request takes effect twice.
 * session_resume.h describes the method. This file belongs to the link layer, and knows nothing of inodes or leases.
 */
#include "client/takeover/session_resume_internal.h"

#include "client/link/link_internal.h"
#include "common/base/log.h"
#include "common/host/takeover_memory.h"
#include "namespace/ops.h"

/* No inode has this number, so committing it changes nothing, and the reply cannot be mistaken for another. */
#define NOTHING UINT64_MAX

/* A saved reply. It exists until the kernel request that it belongs to has been answered. */
struct kept_reply {
    uint64_t session, seq, behalf;
    struct kept_reply *prev, *next; /* valid only in the current process */
    uint32_t type;
    int32_t status;
    uint32_t len;
    uint8_t body[];
};

/* The mutations of the previous process, and their outcomes. */
struct resume {
    struct link *l;
    uint64_t session, first;
    unsigned n;     /* the number of mutations that were in flight */
    unsigned n_all; /* the same plus the number of saved replies */
    unsigned pending;
    void (*done)(struct tc_client *c);
    struct rpc *due; /* requests that are about to be answered from saved replies */
    struct env_task due_task;
    struct request_outcome seqs[];
};

static void decided(struct rpc *q, int status, const void *res);

static struct kept_seq *seq_at(const struct link *l, uint64_t seq)
{
    return &l->kept->seqs[seq % MUTATION_WINDOW];
}

/* ---- notes --------------------------------------------------------------------------------------------------------- */

void resume_save_session(struct link *l)
{
    struct kept_session *k = l->kept;

    if (!k)
        return;
    k->session = 0;
    memset(k->seqs, 0, sizeof(k->seqs));
    l->n_behalf = 0;
    k->root = l->root;
    k->ttl_ns = l->ttl_ns;
    k->cluster_tag = l->cluster_tag;
    k->next_seq = l->next_seq;
    k->watermark = l->watermark;
    k->level = l->level;
    resume_save_servers(l);
    atomic_signal_fence(memory_order_release);
    k->session = l->session;
}

void resume_save_servers(struct link *l)
{
    if (!l->kept)
        return;
    l->kept->incarnation = l->incarnation;
    /* The metadata servers may have changed since the mount was made. The leader is recorded first. */
    for (unsigned i = 0, n = 0; i < CLIENT_MEMBERS_MAX; i++) {
        const struct meta_member_port *m = &l->members[i < l->n_members ? (i + l->leader) % l->n_members : 0];

        if (i >= l->n_members)
            l->kept->members[n++][0] = '\0';
        else if (!m->gone && strlen(m->endpoint) < sizeof(l->kept->members[0]))
            (void)stpcpy(l->kept->members[n++], m->endpoint);
    }
}

void resume_save_caching(struct link *l, bool unanswered)
{
    struct kept_caching *k = l->kept_caching;

    if (!k)
        return;
    k->closes_at = MAX(k->closes_at, l->caching_sent + CACHING_NS);
    k->overdue = unanswered && env_now(l->env) + RPC_RESEND_NS + CACHING_LATE_NS >= k->closes_at; /* It is late by the next call. */
}

void resume_save_fenced(struct link *l)
{
    if (l->kept)
        takeover_mem_add_kind(l->kept, RECORD_FENCED);
}

bool resume_was_fenced(const struct link *l)
{
    return l->kept && takeover_mem_has_kind(l->kept, RECORD_FENCED);
}

void resume_save_request(struct link *l, const struct rpc *r)
{
    struct kept_seq *s;

    if (!l->kept)
        return;
    s = seq_at(l, r->seq);
    *s = (struct kept_seq){.type = r->type};
    if (r->behalf && ns_op_has(r->type, NS_KEEPS_REPLY) && takeover_mem_find(l->keep, r->behalf, RECORD_REQUEST)) {
        s->behalf = r->behalf;
        l->n_behalf++;
    }
    atomic_signal_fence(memory_order_release);
    l->kept->next_seq = l->next_seq;
}

/* A request that has met another client's lease has had no effect, and must be sent again. */
static bool is_outcome(int status)
{
    return status != -TC_E_LEASE_CONFLICT;
}

/* Saves a reply. @session and @seq are those under which the request was sent. */
static void reply_keep(struct link *l, uint64_t session, uint64_t seq, uint64_t behalf, uint16_t type, int status, struct slice body)
{
    struct kept_reply *k;

    if (!is_outcome(status) || !ns_op_has(type, NS_KEEPS_REPLY) || !takeover_mem_find(l->keep, behalf, RECORD_REQUEST))
        return;
    k = takeover_mem_alloc(l->keep, sizeof(*k) + body.len);
    if (!k)
        return; /* The takeover state is full, so a successor might repeat this request. */
    *k = (struct kept_reply){.session = session, .seq = seq, .behalf = behalf, .type = type, .status = status};
    k->len = (uint32_t)body.len;
    memcpy(k->body, body.data, body.len);
    takeover_mem_add_kind(k, RECORD_REPLY);
    DL_APPEND(l->replies, k);
}

/* Whether this is the reply to the request without effect, which means that the original was never applied. */
static bool is_nothing(struct link *l, int status, struct slice body)
{
    struct commit_res mine;

    return status == 0 && wire_decode(body, &commit_res_schema, &l->arena, &mine) == 0 && mine.items.n == 1 &&
           mine.items.items[0].ino == NOTHING;
}

void resume_save_reply(struct link *l, const struct rpc *r, int status, struct slice body)
{
    const struct request_outcome *d = r->arg;

    if (!l->kept || !r->mutation || status == -TC_E_FENCED)
        return;
    if (r->done != decided)
        reply_keep(l, r->session, r->seq, r->behalf, r->type, status, body);
    else if (!is_nothing(l, status, body))
        reply_keep(l, r->session, r->seq, d->behalf, (uint16_t)d->type, status, body);
}

void resume_request_finished(struct link *l, uint64_t seq)
{
    if (!l->kept)
        return;
    if (seq_at(l, seq)->behalf)
        l->n_behalf--;
    *seq_at(l, seq) = (struct kept_seq){0};
    l->kept->watermark = l->watermark;
}

void resume_caller_answered(struct link *l, uint64_t behalf)
{
    struct kept_reply *k, *tmp;

    if (!l->kept)
        return;
    DL_FOREACH_SAFE(l->replies, k, tmp)
    {
        if (k->behalf != behalf)
            continue;
        DL_DELETE(l->replies, k);
        takeover_mem_drop(l->keep, k);
    }
    for (uint64_t seq = l->watermark + 1; l->n_behalf > 0 && seq < l->next_seq; seq++) {
        struct kept_seq *s = seq_at(l, seq);

        if (s->behalf != behalf)
            continue;
        s->behalf = 0;
        l->n_behalf--;
    }
}

/* ---- the next process: the session ------------------------------------------------------------------------------------ */

/* Unless the previous process had noticed an outage, this one gets time to reach the servers, however long the mount had no daemon. */
uint64_t resume_caching_end(struct link *l)
{
    struct kept_caching *k = l->kept_caching = takeover_mem_first(l->keep, RECORD_CACHING);
    uint64_t now = env_now(l->env);

    if (k)
        return MAX(k->closes_at, k->overdue ? 0 : now + CACHING_LATE_NS);
    k = l->kept_caching = l->keep ? takeover_mem_alloc(l->keep, sizeof(*k)) : NULL;
    if (k) {
        *k = (struct kept_caching){.closes_at = now + CACHING_NS};
        takeover_mem_add_kind(k, RECORD_CACHING);
    }
    return now + CACHING_NS;
}

/* Loads the replies that the previous process had received but not yet passed on to the kernel. */
static void replies_resume(struct link *l, struct resume *r, void **list)
{
    for (; *list; list++) {
        struct kept_reply *k = *list;
        struct request_outcome *d = &r->seqs[r->n_all];
        uint64_t n = k->seq - r->first;

        if (!takeover_mem_find(l->keep, k->behalf, RECORD_REQUEST)) {
            takeover_mem_drop(l->keep, k);
            continue;
        }
        DL_APPEND(l->replies, k);
        *d = (struct request_outcome){.behalf = k->behalf, .type = k->type, .known = true, .over = k->session != r->session,
                                      .status = k->status};
        d->body = buf_copy(k->body, k->len);
        if (!d->over && n < r->n)
            r->seqs[n].behalf = 0; /* The process died before it marked this mutation as finished. */
        r->n_all++;
    }
}

bool session_resume(struct link *l)
{
    void **list;
    struct resume *r;
    unsigned n;

    if (!l->keep)
        return false;
    l->kept = takeover_mem_first(l->keep, RECORD_SESSION);
    if (!l->kept) {
        l->kept = takeover_mem_alloc(l->keep, sizeof(*l->kept));
        if (l->kept) {
            memset(l->kept, 0, sizeof(*l->kept));
            takeover_mem_add_kind(l->kept, RECORD_SESSION);
        }
        return false;
    }
    if (!l->kept->session)
        return false;
    list = takeover_mem_list(l->keep, RECORD_REPLY);
    for (n = 0; list[n]; n++)
        ;
    r = l->resume = tc_calloc(1, sizeof(*r) + (MUTATION_WINDOW + n) * sizeof(r->seqs[0]));
    r->l = l;
    r->session = l->session = l->kept->session;
    r->first = l->kept->watermark + 1;
    r->n = r->n_all = (unsigned)(l->kept->next_seq - r->first);
    for (unsigned i = 0; i < r->n; i++) {
        struct kept_seq *s = seq_at(l, r->first + i);

        r->seqs[i] = (struct request_outcome){.behalf = s->behalf, .type = s->type};
        if (!takeover_mem_find(l->keep, s->behalf, RECORD_REQUEST))
            s->behalf = 0; /* answered */
        l->n_behalf += s->behalf != 0;
    }
    replies_resume(l, r, list);
    free(list);
    l->next_seq = l->kept->next_seq;
    l->watermark = l->kept->watermark;
    l->root = l->kept->root;
    l->ttl_ns = l->kept->ttl_ns;
    l->cluster_tag = l->kept->cluster_tag;
    l->incarnation = l->kept->incarnation;
    l->level = l->kept->level;
    for (unsigned i = 0; i < CLIENT_MEMBERS_MAX && l->kept->members[i][0]; i++) {
        int at = meta_member_at(l, wire_str_of(l->kept->members[i]));

        if (i == 0 && at >= 0)
            l->leader = (unsigned)at;
    }
    l->state = SESSION_SUSPENDED; /* until a keepalive is answered */
    return true;
}

bool session_took_over(const struct link *l)
{
    return l->resume;
}

bool session_resumed(const struct link *l)
{
    return l->resume && l->resume->session == l->session;
}

/* ---- what was under way ------------------------------------------------------------------------------------------------- */

static void decide_done(struct resume *r)
{
    if (--r->pending == 0)
        r->done(r->l->client);
}

/* If the session has ended, the servers keep its replies for an hour, and MSG_FATE asks for them (PROTOCOL 2.2). */
static void fate_told(struct rpc *f, int status, const void *res)
{
    struct request_outcome *d = f->arg;
    const struct fate_res *fate = res;

    if (status == 0 && fate->items.n == 1 && fate->items.items[0].known && is_outcome(tc_error_from_wire(fate->items.items[0].status))) {
        struct slice body = slice_of(fate->items.items[0].body.p, fate->items.items[0].body.n);

        d->known = true;
        d->status = tc_error_from_wire(fate->items.items[0].status);
        d->body = buf_copy(body.data, (uint32_t)body.len);
        reply_keep(f->link, 0, 0, d->behalf, (uint16_t)d->type, d->status, body);
    }
    decide_done(f->link->resume);
}

static void fate_of(struct link *l, struct request_outcome *d)
{
    struct fate_req req = {.old_session = l->resume->session, .seqs = {&d->seq, 1}};

    d->seq = l->resume->first + (uint64_t)(d - l->resume->seqs);
    RPC_BY(l, MSG_FATE, RPC_READ, fate_req, &req, fate_res, fate_told, d);
}

static void decided(struct rpc *q, int status, const void *res)
{
    struct link *l = q->link;
    struct request_outcome *d = q->arg;
    const struct slice *body = res;

    /* The session has ended meanwhile. In a session that continues, FENCED is the original reply: the request followed a lost operation. */
    if (status == -TC_E_FENCED && !session_resumed(l)) {
        fate_of(l, d);
        return;
    }
    d->known = status == 0 ? !is_nothing(l, status, *body) : is_outcome(status);
    d->status = status;
    if (d->known && status == 0)
        d->body = buf_copy(body->data, (uint32_t)body->len);
    decide_done(l->resume);
}

void resume_resolve_requests(struct link *l, void (*done)(struct tc_client *c))
{
    static struct commit_item nothing = {.ino = NOTHING, .unwritten = true};
    struct commit_req req = {.items = {&nothing, 1}};
    struct resume *r = l->resume;
    bool same = session_resumed(l);

    r->done = done;
    r->pending = r->n + 1;
    for (unsigned i = 0; i < r->n; i++) {
        if (same)
            rpc_send_as(l, r->first + i, MSG_COMMIT, &commit_req_schema, &req, sizeof(req), decided, &r->seqs[i]);
        else
            fate_of(l, &r->seqs[i]);
    }
    decide_done(r);
}

bool resume_is_resolving(const struct rpc *r)
{
    return r->done == decided;
}

void resume_outcomes_applied(struct link *l)
{
    for (unsigned i = 0; session_resumed(l) && i < l->resume->n; i++)
        seq_finished(l, l->resume->first + i);
    rpc_pump(l);
}

const struct request_outcome *resume_outcome(const struct link *l, unsigned n)
{
    return l->resume && n < l->resume->n_all ? &l->resume->seqs[n] : NULL;
}

static void due_run(struct env_task *t)
{
    struct resume *v = container_of(t, struct resume, due_task);
    struct rpc *r, *next, *due = TAKE(v->due);

    for (r = due; r; r = next) {
        struct request_outcome *d = (struct request_outcome *)r->answer;
        void *res = NULL;

        next = r->next;
        if (d->status == 0 && r->res_schema) {
            res = tc_calloc(1, r->res_schema->size);
            if (wire_decode(slice_of(d->body->data, d->body->len), r->res_schema, &r->link->arena, res) < 0)
                memset(res, 0, r->res_schema->size);
        }
        rpc_answer(r, d->status, res);
        free(res);
    }
}

/* A request that lost a race may have been sent several times. The attempt that succeeded decides its result. */
static struct request_outcome *decided_of(const struct link *l, uint64_t behalf, uint16_t type)
{
    struct resume *v = l->resume;
    struct request_outcome *found = NULL;

    for (unsigned i = 0; v && behalf && i < v->n_all; i++) {
        struct request_outcome *d = &v->seqs[i];

        if (d->known && d->behalf == behalf && d->type == type && (!found || (found->status != 0 && d->status == 0)))
            found = d;
    }
    return found;
}

bool resume_has_reply(const struct link *l, uint16_t type)
{
    return decided_of(l, l->calls->behalf, type);
}

bool resume_replay_reply(struct rpc *r)
{
    struct request_outcome *d = decided_of(r->link, r->behalf, r->type);
    struct resume *v = r->link->resume;
    struct rpc **at;

    if (!d)
        return false;
    d->behalf = 0; /* The reply is used only once. */
    r->answer = d;
    r->next = NULL;
    for (at = &v->due; *at; at = &(*at)->next)
        ;
    *at = r;
    v->due_task.fn = due_run;
    env_defer(r->link->env, &v->due_task);
    return true;
}

void resume_fini(struct link *l)
{
    struct resume *v = TAKE(l->resume);

    if (!v)
        return;
    env_defer_cancel(l->env, &v->due_task);
    while (v->due) {
        struct rpc *r = v->due;

        v->due = r->next;
        free(r->req);
        free(r);
    }
    for (unsigned i = 0; i < v->n_all; i++)
        buf_unref(v->seqs[i].body);
    free(v);
}
