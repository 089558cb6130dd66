/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Remembers the cluster's current metadata servers on disk, and tries them when the configured ones do not answer
 * (client/server_tracker.h).
 *
 *   READING ──a file──► SEARCHING ──the client has a session──► TRACKING ◄──► WRITING
 *      └──no usable file───────────────────────────────────────────┘
 *
 * The named servers have priority, because an administrator may have installed a new cluster there on purpose. The client is redirected
 * only if it is still without a session HEAD_START_NS after a remembered server has answered. It is redirected again if more of them
 * answer later, since the first may have been removed from the cluster meanwhile.
 */
#include "client/server_tracker.h"

#include <string.h>

#include "common/base/log.h"
#include "common/wire/map.h"
#include "common/wire/rpc.h"

#define SEARCH_NS (100 * NS_PER_MS)
#define HEAD_START_NS (400 * NS_PER_MS)
#define ASK_AGAIN_NS NS_PER_S
#define TRACK_NS NS_PER_S
#define WRITE_AGAIN_NS (60 * NS_PER_S)

struct probe {
    struct server_tracker *tracker;
    const char *endpoint;
    struct net_port *port;
    uint64_t ask_at;
    bool confirmed;
};

struct server_tracker {
    struct env *env;
    struct tc_client *const *client;
    servers_moved_fn *moved;
    void *arg;
    struct server_set named;
    struct server_set in_use; /* the owner's list */
    const char *in_use_list[KNOWN_SERVERS_MAX];
    struct env_timer timer;

    /* While the job runs, the timer is not armed and these belong to the job. */
    struct env_queue jobs;
    struct env_job job;
    struct known_servers known;
    int write_status;
    char why[600];

    bool searching;
    struct probe probes[KNOWN_SERVERS_MAX];
    struct server_set confirmed;
    uint64_t redirect_at; /* 0: the owner has all confirmed servers */
    uint64_t write_at;    /* 0: the disk is up to date */
    bool warned;
};

static void tell_owner(struct server_tracker *t, const struct server_set *servers, bool reconnect)
{
    t->in_use = *servers;
    t->moved(t->arg, t->in_use_list, server_set_list(&t->in_use, t->in_use_list), reconnect);
}

/* ---- tracking ---- */

static void write_run(struct env_job *j)
{
    struct server_tracker *t = container_of(j, struct server_tracker, job);

    t->write_status = known_servers_write(&t->named, &t->known, t->why, sizeof t->why);
}

static void write_done(struct env_job *j)
{
    struct server_tracker *t = container_of(j, struct server_tracker, job);
    bool failed = t->write_status < 0 && t->write_status != -TC_E_AGAIN; /* AGAIN: another client wrote the file at the same time */
    uint64_t now = env_now(t->env);

    if (failed && !t->warned)
        LOG_WARN("client", "cannot save the current list of metadata servers; the next start depends on the configured ones",
                 "why=\"%s\"", t->why);
    t->warned = failed;
    t->write_at = failed ? now + WRITE_AGAIN_NS : t->write_status < 0 ? now : 0;
    env_timer_set(t->env, &t->timer, now + TRACK_NS);
}

static void track(struct env_timer *timer)
{
    struct server_tracker *t = container_of(timer, struct server_tracker, timer);
    const char *members[KNOWN_SERVERS_MAX];
    unsigned n = *t->client && tc_client_is_heard(*t->client) ? tc_client_members(*t->client, members, KNOWN_SERVERS_MAX) : 0;
    struct server_set current = server_set_of(members, n);
    const uint8_t *cluster = current.n > 0 ? tc_client_cluster(*t->client) : NULL;
    uint64_t now = env_now(t->env);

    if (cluster) {
        if (!server_set_equal(&current, &t->known.servers) || memcmp(cluster, t->known.cluster, sizeof t->known.cluster) != 0) {
            t->known.servers = current;
            memcpy(t->known.cluster, cluster, sizeof t->known.cluster);
            t->write_at = now;
        }
        if (!server_set_equal(&current, &t->in_use))
            tell_owner(t, &current, false);
    }
    if (!t->write_at || now < t->write_at) {
        env_timer_set(t->env, timer, now + TRACK_NS);
        return;
    }
    t->job = (struct env_job){.run = write_run, .done = write_done};
    env_job_submit(t->env, &t->jobs, &t->job);
}

/* ---- searching ---- */

/* Every reply names the server's cluster, even a refusal. */
static void on_reply(void *arg, uint64_t peer TC_UNUSED, struct buf *head, struct buf *payload)
{
    struct probe *p = arg;
    struct server_tracker *t = p->tracker;
    struct rpc_reply reply;

    if (p->confirmed || rpc_parse_reply(head, payload, &reply) < 0 || reply.header.cluster != map_cluster_tag(t->known.cluster))
        return;
    p->confirmed = true;
    server_set_add(&t->confirmed, p->endpoint);
    if (!t->redirect_at)
        t->redirect_at = env_now(t->env) + HEAD_START_NS;
}

static void ask(struct probe *p, uint64_t now)
{
    struct server_tracker *t = p->tracker;

    if (p->confirmed || now < p->ask_at || (!p->port && env_connect(t->env, p->endpoint, on_reply, p, &p->port) < 0))
        return;
    if (rpc_send_request(p->port, map_cluster_tag(t->known.cluster), 1, MSG_MAP_GET, &map_get_req_schema, &(struct map_get_req){0},
                         NULL) == 0)
        p->ask_at = now + ASK_AGAIN_NS;
}

static void search(struct env_timer *timer)
{
    struct server_tracker *t = container_of(timer, struct server_tracker, timer);
    uint64_t now = env_now(t->env);

    if (!t->searching || (*t->client && tc_client_root(*t->client))) {
        for (unsigned i = 0; i < KNOWN_SERVERS_MAX; i++)
            env_port_close(TAKE(t->probes[i].port));
        t->searching = false;
        t->known = (struct known_servers){0}; /* It may have come from a file that is not ours. */
        timer->fn = track;
        track(timer);
        return;
    }
    for (unsigned i = 0; i < t->known.servers.n; i++)
        ask(&t->probes[i], now);
    if (t->redirect_at && now >= t->redirect_at) {
        LOG_WARN("client", "the configured metadata servers do not respond; using the last known ones", "server=%s servers=%u",
                 t->confirmed.endpoints[0], t->confirmed.n);
        t->redirect_at = 0;
        tell_owner(t, &t->confirmed, true);
    }
    env_timer_set(t->env, timer, now + SEARCH_NS);
}

static void read_run(struct env_job *j)
{
    struct server_tracker *t = container_of(j, struct server_tracker, job);

    (void)known_servers_read(&t->named, &t->known);
}

static void read_done(struct env_job *j)
{
    struct server_tracker *t = container_of(j, struct server_tracker, job);

    t->searching = t->known.servers.n > 0;
    for (unsigned i = 0; i < t->known.servers.n; i++)
        t->probes[i] = (struct probe){.tracker = t, .endpoint = t->known.servers.endpoints[i]};
    search(&t->timer);
}

struct server_tracker *server_tracker_new(struct env *env, const char *const *named, unsigned n, struct tc_client *const *client,
                                          servers_moved_fn *moved, void *arg)
{
    struct server_set set = server_set_of(named, n);
    struct server_tracker *t;

    if (!known_servers_apply_to(&set))
        return NULL;
    t = tc_malloc(sizeof *t);
    *t = (struct server_tracker){.env = env, .client = client, .moved = moved, .arg = arg, .named = set, .in_use = set,
                                 .timer.fn = search, .job = {.run = read_run, .done = read_done}};
    env_queue_init(env, &t->jobs, true);
    env_job_submit(env, &t->jobs, &t->job);
    return t;
}

bool server_tracker_is_searching(const struct server_tracker *t)
{
    return t && t->searching;
}

void server_tracker_free(struct server_tracker *t)
{
    free(t);
}
