/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The session with the metadata group, its keepalives, the caching right, and the cluster map.
 *
 *   NONE ─► OPENING ─► VALID ◄──► SUSPENDED        SUSPENDED: no keepalive answered for the TTL
 *              ▲         │            │
 *              └─────────┴── expired ─┘  the leader said so: dirty data is dropped, a new session opened
 *
 * Keepalives are not repeated: each sending has an id of its own, so that an answer says which one it answers,
 * and validity runs from the sending of that (PROTOCOL 2.4). An unanswered one is followed after 150 ms by
 * another, to the next member too.
 *
 * A new caching generation (PROTOCOL 3.1) shows in a keepalive's answer. We enter it by dropping all S, outside
 * caches included, and then sending the complete list; until that is answered nothing is cached. Names outside cannot
 * be dropped, they run out. A new leader need not wait for that: while our right runs, the list asserts the S that covers them.
 */
#include "client/link/link_internal.h"
#include "client/takeover/session_resume.h"

#include "client/activity.h"
#include "common/base/log.h"
#include "common/base/test_rules.h"

#define VOID_AHEAD_NS (30 * NS_PER_S) /* more than a keepalive reply is delayed, and less than any reset of the cluster time */
#define STORES_HEARD_NS (2 * NS_PER_S) /* by a new leader */

static void session_tick(struct env_timer *t);
static void map_tick(struct env_timer *t);
static void keepalive_send(struct link *l, bool again);

/* ---- validity ---------------------------------------------------------------------------------------------------- */

bool session_reads_only(const struct link *l)
{
    return l->limits & KEY_NO_WRITE;
}

bool session_valid(struct link *l)
{
    return l->state == SESSION_VALID && (env_now(l->env) < l->alive_sent + l->ttl_ns || !TC_RULE(EXPIRY));
}

bool session_caching(struct link *l)
{
    return l->state == SESSION_VALID && l->gen_term && !l->listing &&
           (env_now(l->env) < l->caching_sent + CACHING_NS || !TC_RULE(CACHING_RIGHT));
}

bool session_right(const struct link *l)
{
    return l->state == SESSION_VALID && env_now(l->env) < l->caching_sent + CACHING_NS;
}

uint64_t session_time(struct link *l)
{
    uint64_t t = (uint64_t)((int64_t)env_now(l->env) + l->time_offset);

    if (t <= l->last_time)
        t = l->last_time + 1;
    l->last_time = t;
    return t;
}

/* Was @time issued by a wrong clock, from which the cluster time has since been set back (PROTOCOL 9.9)? */
static bool time_is_void(struct link *l, uint64_t time)
{
    return l->time_was_reset && time > (uint64_t)((int64_t)env_now(l->env) + l->time_offset) + VOID_AHEAD_NS;
}

void session_see_ctime(struct link *l, uint64_t ctime)
{
    if (!time_is_void(l, ctime))
        l->last_time = MAX(l->last_time, ctime);
}

static void time_take(struct link *l, const struct keepalive_res *res, uint64_t now)
{
    l->time_offset = (int64_t)res->time - (int64_t)now; /* never ahead: the group would lower what a commit says */
    l->expiry_offset = (int64_t)(res->time - MIN(res->expiry_lag, res->time)) - (int64_t)now;
    l->knows_expiry = true;
    l->time_was_reset = res->time_was_reset;
    if (time_is_void(l, l->last_time))
        l->last_time = 0;
}

void session_see_term(struct link *l, uint64_t term)
{
    if (term > l->term_seen)
        l->term_seen = term;
}

void session_followed(struct link *l)
{
    l->told_at = 0; /* this one has not heard what we counted */
    resume_save_servers(l);
    /* A new leader waits for our list before anything that may conflict goes on. */
    if (l->state == SESSION_VALID || l->state == SESSION_SUSPENDED)
        keepalive_send(l, false);
}

void session_look(struct link *l)
{
    if (l->state == SESSION_VALID && !l->ka_outstanding)
        keepalive_send(l, false);
}

bool session_revalidate(struct link *l, struct tc_call *call)
{
    if (session_valid(l))
        return false;
    call_wait(call, &l->session_wq);
    return true;
}

/* ---- opening -------------------------------------------------------------------------------------------------------- */

static void ready_answer(struct link *l, int status)
{
    tc_status_fn *ready = l->ready;

    l->ready = NULL;
    env_timer_cancel(l->env, &l->ready_timer);
    if (ready)
        ready(l->ready_arg, status);
}

static void ready_timeout(struct env_timer *t)
{
    ready_answer(container_of(t, struct link, ready_timer), -TC_E_DEADLINE);
}

static void session_open_done(struct rpc *r, int status, const void *res);

static void session_open(struct link *l)
{
    struct session_open_req req = {.nonce = l->nonce, .client = wire_str_of(l->name), .root = wire_str_of(l->root_path),
                                   .previous = l->previous, .level = LEVEL_NOW};

    l->state = SESSION_OPENING;
    l->open_sent = env_now(l->env);
    lost_watch(l);
    RPC_BY(l, MSG_SESSION_OPEN, RPC_NO_SESSION, session_open_req, &req, session_open_res, session_open_done, l);
}

static void limits_set(struct link *l, uint32_t limits)
{
    l->limits = limits | (l->fenced ? KEY_NO_WRITE : 0);
    if (l->quorum)
        quorum_reads_only(l->quorum, session_reads_only(l));
}

void session_fence_client(struct link *l, const char *why)
{
    if (l->fenced)
        return;
    l->fenced = true;
    resume_save_fenced(l);
    LOG_ERR("client", "this client is fenced: open files fail, unflushed changes are discarded, and it is read-only until it is "
            "unmounted or restarted", "why=\"%s\"", why);
    limits_set(l, l->limits);
    l->owner->fenced(l->client);
}

static void session_open_done(struct rpc *r, int status, const void *res)
{
    struct link *l = r->link;
    const struct session_open_res *s = res;
    uint64_t now = env_now(l->env);

    if (l->state != SESSION_OPENING)
        return;
    if (status != 0) {
        if (status != l->refused)
            LOG_WARN("client", "session refused; retrying", "error=%s%s", tc_error_name(status),
                     status == -TC_E_PERM ? " why=\"this cluster requires a key, or a different key\"" : "");
        l->refused = status;
        if (l->ready && status != -TC_E_SESSION_EXPIRED && status != -TC_E_SESSION_UNKNOWN) {
            l->state = SESSION_NONE;
            ready_answer(l, status);
            return;
        }
        l->nonce = env_random(l->env) | 1;
        env_timer_set(l->env, &l->session_timer, now + NS_PER_S);
        return;
    }
    l->refused = 0;
    if (s->evicted)
        session_fence_client(l, "an administrator has evicted it");
    l->session = s->session;
    l->incarnation = s->incarnation;
    l->ttl_ns = MIN((uint64_t)s->ttl_ms * NS_PER_MS, TC_RULE(RIGHT_TO_X) ? CACHING_NS : UINT64_MAX);
    if (l->root && l->root != s->root)
        LOG_ERR("client",
                "the root directory of this mount has changed, for example because its key is now restricted to a directory; remount it",
                "was=%lu is=%lu",
                (unsigned long)l->root, (unsigned long)s->root);
    l->root = s->root;
    l->level = MAX(s->level, (uint32_t)LEVEL_RELEASED);
    limits_set(l, s->read_only ? KEY_NO_WRITE : 0); /* the others come with the keepalive below */
    l->state = SESSION_VALID;
    l->alive_sent = l->open_sent;
    if (s->time)
        l->time_offset = (int64_t)s->time - (int64_t)now;
    l->gen_term = l->gen_n = l->want_gen_term = l->want_gen_n = l->held_term = 0;
    l->listing = l->right_was = false;
    l->caching_sent = 0;
    resume_save_session(l);
    LOG_INFO("client", "session open", "session=%lu", (unsigned long)l->session);
    if (l->previous && s->map_epoch >= l->session_map_epoch + MAP_LEAP / 2)
        l->owner->restored(l->client);
    l->session_map_epoch = s->map_epoch;
    map_need(l, MAX(s->map_epoch, 1));
    keepalive_send(l, false);
    rpc_session_valid(l);
    l->owner->session_open(l->client);
    waitq_wake(&l->session_wq);
    if (l->quorum)
        quorum_session_changed(l->quorum, false);
    ready_answer(l, 0);
}

void session_start(struct link *l)
{
    l->session_timer.fn = session_tick;
    l->ready_timer.fn = ready_timeout;
    l->map_timer.fn = map_tick;
    l->nonce = env_random(l->env) | 1;
    l->incarnation = 1;
    l->inherited_until = resume_caching_end(l);
    if (l->calls->wait_ns != UINT64_MAX)
        env_timer_set(l->env, &l->ready_timer, env_now(l->env) + l->calls->wait_ns);
    l->time_offset = (int64_t)env_realtime(l->env) - (int64_t)env_now(l->env);
    if (session_resume(l))
        env_timer_set(l->env, &l->session_timer, MAX(env_now(l->env), l->resume_at));
    else
        session_open(l);
    if (resume_was_fenced(l))
        session_fence_client(l, "it was fenced before this daemon took over");
}

void session_stop(struct link *l)
{
    l->state = SESSION_CLOSED;
    env_timer_cancel(l->env, &l->session_timer);
    env_timer_cancel(l->env, &l->ready_timer);
    env_timer_cancel(l->env, &l->map_timer);
    lost_stop(l);
}

/* ---- the end of a session ------------------------------------------------------------------------------------------- */

void session_ended(struct link *l)
{
    uint64_t old = l->session;

    if (l->state != SESSION_VALID && l->state != SESSION_SUSPENDED)
        return;
    LOG_ERR("client", "session expired; opening a new one", "session=%lu", (unsigned long)old);
    l->stats->expiries++;
    l->state = SESSION_NONE;
    l->previous = old;
    l->session = 0;
    l->gen_term = l->gen_n = 0;
    l->listing = false;
    memset(l->ka, 0, sizeof(l->ka)); /* late answers would be taken for the next session's */
    l->ka_outstanding = false;
    l->leader_term = l->term_seen = 0; /* a restored group may begin anew; late answers bear old ids */
    l->owner->session_ended(l->client);
    rpc_session_expired(l, old);
    if (l->owner->leaving(l->client))
        return;
    l->nonce = env_random(l->env) | 1;
    session_open(l);
}

/* ---- keepalives ------------------------------------------------------------------------------------------------------ */

/* The leader waits only 0.2 s longer than the caching window lasts, so the invalidations must begin as soon as that closes. */
static void tick_at(struct link *l, uint64_t at)
{
    uint64_t now = env_now(l->env), closes = l->caching_sent + CACHING_NS, suspends = l->alive_sent + l->ttl_ns;

    at = closes > now ? MIN(at, closes) : at;
    env_timer_set(l->env, &l->session_timer, suspends > now ? MIN(at, suspends) : at);
}

static void keepalive_send(struct link *l, bool again)
{
    struct ka_sent *k = &l->ka[l->ka_head++ % KA_RING];
    uint64_t now = env_now(l->env);

    *k = (struct ka_sent){.id = UINT64_C(1) << 63 | ++l->ka_id, .sent_at = now, .gen_term = l->gen_term, .gen_n = l->gen_n,
                          .caching = l->gen_term && !l->listing};
    if (!again)
        l->ka_last_sent = now;
    l->ka_last_try = now;
    l->ka_outstanding = true;
    meta_send_keepalive(l, k->id, false);
    if (again && l->n_members > 1)
        meta_send_keepalive(l, k->id, true);
    if (again) {
        lost_watch(l);
        resume_save_caching(l, true);
    }
    tick_at(l, now + RPC_RESEND_NS);
}

/* With @suspended, the write leases have just become unusable too. */
static void check_right(struct link *l, bool suspended)
{
    bool right = session_caching(l) || (l->right_was && session_right(l));

    if (suspended || (l->right_was && !right)) {
        /* Outside caches must not outlive the right. S is asked for again when there is one. */
        LOG_INFO("client", "read leases expired; invalidating caches", "session=%lu", (unsigned long)l->session);
        l->owner->caching_over(l->client, false);
        if (l->listing)
            l->owner->list_wanted(l->client);
    }
    l->right_was = right;
}

static void session_tick(struct env_timer *t)
{
    struct link *l = container_of(t, struct link, session_timer);
    uint64_t now = env_now(l->env);
    bool suspends = l->state == SESSION_VALID && !session_valid(l);

    if (l->state == SESSION_OPENING) {
        session_open(l);
        return;
    }
    if (l->state != SESSION_VALID && l->state != SESSION_SUSPENDED)
        return;
    if (suspends) {
        LOG_WARN("client",
                 "client suspended: the metadata cluster did not answer within the session timeout; operations wait until it does",
                 "session=%lu",
                 (unsigned long)l->session);
        l->state = SESSION_SUSPENDED;
        calls_suspended(l->calls);
    }
    check_right(l, suspends);
    if (session_caching(l) && now + CACHING_LATE_NS >= l->caching_sent + CACHING_NS && l->late_sent != l->caching_sent) {
        l->late_sent = l->caching_sent;
        l->owner->caching_late(l->client);
    }
    if (l->ka_outstanding && now >= l->ka_last_try + RPC_RESEND_NS)
        keepalive_send(l, true);
    else if (now >= l->ka_last_sent + KEEPALIVE_NS)
        keepalive_send(l, false);
    else
        tick_at(l, MIN(now + RPC_RESEND_NS, l->ka_last_sent + KEEPALIVE_NS));
}

static void generation_enter(struct link *l, const struct keepalive_res *res)
{
    uint64_t term = res->gen_term, n = res->gen_n;

    LOG_DEBUG("client", "entering caching generation", "term=%lu n=%lu", (unsigned long)term, (unsigned long)n);
    l->stats->generations++;
    l->want_gen_term = term;
    l->want_gen_n = n;
    l->listing = true;
    l->gen_term = l->gen_n = 0;
    l->right_was = res->takes_s && n == 1 && term != l->held_term && session_right(l);
    session_see_term(l, term);
    if (TC_RULE(GENERATION))
        l->owner->caching_over(l->client, l->right_was);
    l->owner->list_wanted(l->client);
}

void session_listed(struct link *l, int status)
{
    l->listing = false;
    if (status != 0) {
        l->want_gen_term = l->want_gen_n = 0; /* the next keepalive tells again */
        return;
    }
    l->gen_term = l->held_term = l->want_gen_term;
    l->gen_n = l->want_gen_n;
    l->owner->caching_begins(l->client);
    keepalive_send(l, false);
}

void session_on_keepalive(struct link *l, uint64_t id, int status, const struct keepalive_res *res)
{
    struct ka_sent *k = NULL;
    uint64_t now = env_now(l->env);
    bool newer;

    for (unsigned n = 0; n < KA_RING; n++) {
        if (l->ka[n].id == id)
            k = &l->ka[n];
    }
    if (!k || (l->state != SESSION_VALID && l->state != SESSION_SUSPENDED))
        return;
    if (status == -TC_E_SESSION_EXPIRED || status == -TC_E_SESSION_UNKNOWN) {
        session_ended(l);
        return;
    }
    if (status == -TC_E_PERM || (status == 0 && res->keys_only)) /* from then on whoever lets it speak without one is no server */
        env_keys_only(l->env);
    if (status != 0 || res->gen_term < l->term_seen)
        return;
    l->ka_outstanding = false;
    l->alive_sent = MAX(l->alive_sent, k->sent_at);
    if (res->incarnation > l->incarnation) {
        l->incarnation = res->incarnation;
        l->owner->taken(l->client); /* before the session is valid again */
        resume_save_servers(l);
    }
    if (res->time)
        time_take(l, res, now);
    l->session_map_epoch = MAX(l->session_map_epoch, res->map_epoch);
    if (res->map_epoch)
        map_need(l, res->map_epoch);
    if (l->tight && res->gen_term != l->tight_term)
        l->tight_until = now + STORES_HEARD_NS;
    l->tight_term = res->gen_term;
    l->tight = res->tight || now < l->tight_until;
    l->trash = res->trash;
    l->clones = res->clones;
    l->watched = res->watched;
    if (l->activity)
        activity_watch(l->activity, res->watched);
    limits_set(l, res->limits | (l->limits & KEY_NO_WRITE)); /* a session never begins to write */
    l->level = MAX(res->level, (uint32_t)LEVEL_RELEASED);
    if (l->state == SESSION_SUSPENDED) {
        if (!(now < l->alive_sent + l->ttl_ns))
            return;
        LOG_INFO("client", "session resumed", "session=%lu", (unsigned long)l->session);
        l->state = SESSION_VALID;
        rpc_session_valid(l);
        if (l->quorum)
            quorum_session_changed(l->quorum, false);
        ready_answer(l, 0); /* it was resumed */
    }
    newer = res->gen_term > l->want_gen_term || (res->gen_term == l->want_gen_term && res->gen_n > l->want_gen_n);
    if (newer && res->gen_term)
        generation_enter(l, res);
    else if (res->want_list && !l->listing && res->gen_term == l->want_gen_term && res->gen_n == l->want_gen_n)
        generation_enter(l, res);
    else if (res->caching && k->caching && !l->listing && res->gen_term == l->gen_term && res->gen_n == l->gen_n &&
             k->gen_term == l->gen_term && k->gen_n == l->gen_n)
        l->caching_sent = MAX(l->caching_sent, TC_RULE(RIGHT_FROM_SEND) ? k->sent_at : now);
    resume_save_caching(l, false);
    l->right_was = l->right_was || session_caching(l);
    waitq_wake(&l->session_wq);
}

/* ---- the map ------------------------------------------------------------------------------------------------------------ */

static bool owner_session(void *arg, uint64_t *ret_session, uint32_t *ret_incarnation)
{
    struct link *l = arg;

    *ret_session = l->session;
    *ret_incarnation = l->incarnation;
    return session_valid(l) && !l->n_doubts;
}

static struct map *owner_map(void *arg)
{
    return ((struct link *)arg)->map;
}

/* A store finds the map wrong: one look whether there is a newer one; the keepalives tell of later ones. */
static void owner_look_map(void *arg)
{
    struct link *l = arg;

    if (!l->map_getting && !env_timer_armed(&l->map_timer))
        env_timer_set(l->env, &l->map_timer, MAX(env_now(l->env), l->map_asked + MAP_LOOK_NS));
}

void map_take(struct link *l, const struct cluster_map *m)
{
    uint64_t before = l->map->epoch;
    int e;

    if (m->cluster.n == 16) {
        e = map_apply(l->map, m);
        if (e == -TC_E_STALE_MAP)
            l->map_whole = true;
        else if (e < 0)
            LOG_WARN("client", "rejected an invalid cluster map", "error=%s", tc_error_name(e));
        else
            l->map_whole = false;
        meta_conn_learn(l, m);
        resume_save_servers(l);
    }
    if (!l->quorum && l->map->epoch) {
        struct quorum_owner owner = {owner_session, owner_map, owner_look_map, l};

        if (!l->cluster_tag)
            l->cluster_tag = map_cluster_tag(l->map->cluster);
        e = quorum_open(l->env, &owner, l->cluster_tag, &l->quorum);
        ASSERT(e == 0);
        quorum_count(l->quorum, l->calls->counts);
        quorum_set_zone(l->quorum, l->zone);
        quorum_limit_messages(l->quorum, l->message_max, l->ciphertext_max);
        quorum_reads_only(l->quorum, session_reads_only(l));
    }
    if (l->quorum && l->map->epoch != before)
        quorum_map_changed(l->quorum);
    waitq_wake(&l->map_wq);
}

static void map_done(struct rpc *r, int status, const void *res)
{
    struct link *l = r->link;
    bool had_table = l->map->pgs;
    uint64_t before = l->map->epoch;

    l->map_getting = false;
    if (status == 0)
        map_take(l, res);
    if (l->map->epoch > before) /* While groups are moving, one map follows another, so the next look may come sooner. */
        l->map_asked -= MIN(l->map_asked, MAP_LOOK_NS - MAP_RETRY_NS);
    /* A new cluster raises its feature level just before it makes its first placement table, and only a keepalive reports the level. */
    if (!had_table && l->map->pgs && l->state == SESSION_VALID && l->session_map_epoch < l->map->epoch)
        keepalive_send(l, false);
    if (l->map->epoch < l->map_want || !l->map->pgs)
        env_timer_set(l->env, &l->map_timer, env_now(l->env) + MAP_RETRY_NS);
}

static void map_tick(struct env_timer *t)
{
    struct link *l = container_of(t, struct link, map_timer);
    struct map_get_req req = {.have = l->map_whole ? 0 : l->map->epoch};

    if (l->map_getting || l->state == SESSION_CLOSED)
        return;
    l->map_getting = true;
    l->map_asked = env_now(l->env);
    RPC_BY(l, MSG_MAP_GET, RPC_NO_SESSION | RPC_NO_CTX, map_get_req, &req, cluster_map, map_done, l);
}

void map_need(struct link *l, uint64_t epoch)
{
    if (epoch > l->map_want)
        l->map_want = epoch;
    if (l->map->epoch >= l->map_want && l->map->pgs)
        return;
    if (!l->map_getting && (!env_timer_armed(&l->map_timer) || l->map_timer.at > env_now(l->env) + MAP_RETRY_NS))
        env_timer_set(l->env, &l->map_timer, 0);
}

bool map_ready(struct link *l, uint64_t barrier)
{
    return l->quorum && l->map->pgs && l->map->epoch >= barrier;
}

bool map_wait(struct link *l, struct tc_call *call, uint64_t barrier)
{
    if (map_ready(l, barrier))
        return false;
    map_need(l, barrier);
    call_wait(call, &l->map_wq);
    return true;
}
